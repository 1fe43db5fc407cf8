//! The processes of a cluster as their drivers see them: commands, metrics, and what operators can
//! do to a running app.

mod machine;
mod memory;

use gear_core::app::{QuarantineResult, Stage};
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::common::limits::TERMS_PER_APP;
use gear_core::common::limits::{BUSY_MAX, FILE_READ_MAX, GRACE};
use gear_core::dataplane::task::QuarantineGroup;
use gear_core::id::{AppId, AppTerm, Epoch, ExecutorId, NodeId, ProcessorId, TaskId};
use gear_core::protocol::control::{
    AppOutcome, AppSpec, AppStatus, ClientRequest, ClusterStatus, DesiredState, ProcessId, Reply,
    Resources, Role,
};
use gear_core::protocol::metrics::{AppFigures, ProcessorKind, RegionState};
use gear_core::time::Duration;
use machine::{Machine, REFUSED};

use crate::job::{Numbers, OUT, expected, visible};

const NUMBERS: Numbers = Numbers { partitions: 2, len: 300 };

fn spec() -> AppSpec {
    let one = Resources { slots: 1, memory: 1 << 20 };
    AppSpec {
        name: "app".into(),
        binary: b"job".to_vec(),
        executors: 2,
        executor: one,
        app_master: one,
        strategy: "spread".into(),
        ..AppSpec::default()
    }
}

fn submit(machine: &mut Machine, spec: AppSpec) -> AppId {
    match machine.request(2, ClientRequest::Submit(Box::new(spec))) {
        Reply::Submitted { app } => app,
        reply => panic!("{reply:?}"),
    }
}

fn status(machine: &mut Machine, app: AppId) -> AppStatus {
    match machine.request(2, ClientRequest::Apps) {
        Reply::Apps { stale: false, apps } => {
            apps.into_iter().find(|status| status.app == app).expect("it is known")
        }
        reply => panic!("{reply:?}"),
    }
}

fn cluster(machine: &mut Machine) -> ClusterStatus {
    match machine.request(2, ClientRequest::Cluster) {
        Reply::Cluster(status) => status,
        reply => panic!("{reply:?}"),
    }
}

/// The process of the app master that leads.
fn app_master(machine: &mut Machine, app: AppId) -> u64 {
    let end = machine.now + Duration::from_secs(40);
    loop {
        let term = status(machine, app).term;
        let process = ProcessId { app, role: Role::AppMaster(term) };
        if let Some((_, process)) = machine.child(process) {
            return process;
        }
        assert!(machine.now < end, "{app} has an app master: {:?}", machine.notices);
        machine.run(Duration::from_millis(50));
    }
}

fn figures(machine: &mut Machine, app: AppId) -> AppFigures {
    let master = app_master(machine, app);
    match machine.command(master, Command::Status) {
        Answer::Status(figures) => *figures,
        answer => panic!("{answer:?}"),
    }
}

fn runs_since(machine: &mut Machine, app: AppId, epoch: u64) -> AppFigures {
    let end = machine.now + Duration::from_secs(30);
    loop {
        let figures = figures(machine, app);
        if figures.committed >= Epoch(epoch) && figures.executors.len() == 2 {
            return figures;
        }
        assert!(machine.now < end, "it commits: {figures:?}");
        machine.run(Duration::from_millis(50));
    }
}

fn finish(machine: &mut Machine, app: AppId) {
    let end = machine.now + Duration::from_secs(50);
    let mut ended = None;
    while ended.is_none() {
        assert!(machine.now < end, "it ends: {:?}", machine.notices);
        machine.run(Duration::from_millis(200));
        ended = status(machine, app).outcome;
    }
    assert_eq!(ended, Some(AppOutcome::Finished), "{:?}", machine.notices);
}

#[test]
fn figures_tell_of_everything_that_runs() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 3);
    machine.run(Duration::from_millis(1_200));
    let figures = figures(&mut machine, app);
    assert_eq!((figures.app, figures.term, figures.stage), (app, AppTerm(1), Stage::Running));
    let uids: Vec<_> = figures.processors.iter().map(|it| (it.uid.as_str(), it.kind)).collect();
    assert!(uids.contains(&("plain", ProcessorKind::Source)), "{uids:?}");
    assert!(uids.contains(&("counts", ProcessorKind::Sink)), "{uids:?}");
    let tasks: u32 = figures.processors.iter().map(|it| it.parallelism).sum();
    assert_eq!(figures.placement.len(), tasks as usize);
    assert!(figures.regions.iter().all(|region| region.state == RegionState::Running));
    let in_regions: usize = figures.regions.iter().map(|region| region.tasks.len()).sum();
    assert_eq!(in_regions, tasks as usize);
    assert!(figures.epochs.iter().any(|epoch| epoch.bytes > 0));
    assert!(figures.epochs.is_sorted_by(|a, b| a.epoch < b.epoch));
    assert!(figures.min_clock.is_some() && figures.records > 0);
    assert_eq!(figures.links.len(), 2);
    assert!(figures.links.values().all(|link| link.bytes_in > 0 && link.bytes_out > 0));
    let (mut read, mut sent) = (0, 0);
    for (executor, its) in &figures.executors {
        for (task, task_figures) in &its.tasks {
            assert_eq!(figures.placement[task], *executor);
            assert!(task_figures.epoch > Epoch(0), "{task_figures:?}");
            read += u64::from(task_figures.is_source) * task_figures.records_in;
            sent += task_figures.bytes_out;
        }
    }
    assert!(read > 0 && sent > 0);
    assert!(figures.audit.checked > 0, "there are channels between the executors");
    assert_eq!((figures.audit.gaps, figures.audit.duplicates), (0, 0));
    // The executor itself reports the same.
    let executor = *figures.executors.keys().next().expect("it was just seen");
    let process = ProcessId { app, role: Role::Executor(executor) };
    let (_, process) = machine.child(process).expect("it runs");
    let Answer::Figures(own) = machine.command(process, Command::Status) else { panic!() };
    assert_eq!(own.tasks.keys().collect::<Vec<_>>(), {
        figures.executors[&executor].tasks.keys().collect::<Vec<_>>()
    });
    finish(&mut machine, app);
    assert_eq!(visible(&machine.files), expected(NUMBERS));
}

#[test]
fn an_app_whose_job_cannot_run_ends_at_once_with_the_reason() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, AppSpec { name: REFUSED.into(), ..spec() });
    machine.run(Duration::from_secs(2));
    let status = status(&mut machine, app);
    let reason = "the job cannot run: no input".to_owned();
    assert_eq!(status.outcome, Some(AppOutcome::Failed { reason }), "{:?}", machine.notices);
    assert_eq!(status.term, AppTerm(1), "there was no second try");
}

#[test]
fn whoever_is_asked_for_what_it_does_not_do_says_who_does() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 1);
    let master = app_master(&mut machine, app);
    let request = machine.command(
        master,
        Command::Request { id: gear_core::id::RequestId::default(), request: ClientRequest::Apps },
    );
    let Answer::Refused { reason } = request else { panic!("{request:?}") };
    assert!(reason.text.contains("ask a node"), "{reason}");
    let savepoint = machine.command(1, Command::Savepoint { name: "x".into() });
    let Answer::Refused { reason } = savepoint else { panic!("{savepoint:?}") };
    assert!(reason.text.contains("ask the app master"), "{reason}");
}

#[test]
fn a_node_finds_the_master_that_has_moved_and_says_when_there_is_none() {
    let mut machine = Machine::with_master_at("elsewhere", 2, NUMBERS);
    let id = gear_core::id::RequestId::default();
    let ask = || Command::Request { id, request: ClientRequest::Cluster };
    let Answer::Refused { reason } = machine.command(2, ask()) else { panic!("no master answers") };
    assert!(reason.text.contains("node 1 at elsewhere"), "{reason}");
    machine.known(2, 1);
    let Answer::Reply(Reply::Cluster(status)) = machine.command(2, ask()) else {
        panic!("it is found")
    };
    assert!(!status.stale);
    // The masters' orders have told it the address since then, as they tell every other node.
    machine.run(Duration::from_secs(1));
    let status = cluster(&mut machine);
    assert!(status.workers[&NodeId(2)].alive);
    assert_eq!(status.voters[&NodeId(1)].0, "node-1");
}

#[test]
fn an_app_outlasts_a_drain_of_the_node_that_it_runs_on() {
    let mut machine = Machine::new(3, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let (node, _) = *machine.children().last().expect("it runs");
    let drain = ClientRequest::Drain { node: NodeId(node), drains: true };
    assert_eq!(machine.request(2, drain), Reply::Done);
    machine.until("drained", |it| it.children().iter().all(|(on, _)| *on != node));
    machine.run(Duration::from_millis(500));
    let worker = &cluster(&mut machine).workers[&NodeId(node)];
    assert!(worker.drains && worker.alive && worker.processes.is_empty());
    assert!(status(&mut machine, app).restarts > 0);
    finish(&mut machine, app);
    assert_eq!(visible(&machine.files), expected(NUMBERS));
}

#[test]
fn an_app_leaves_a_node_on_which_it_cannot_write() {
    let mut machine = Machine::new(3, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let children = machine.children();
    let runs_tasks = |(_, process): &&(u64, ProcessId)| matches!(process.role, Role::Executor(_));
    let (node, _) = *children.iter().find(runs_tasks).expect("it runs");
    machine.read_only = Some(node);
    machine.until("the reason is shown while a task is tried again", |it| {
        status(it, app).waiting.contains("its region rolls back")
    });
    machine.until("the executor has moved", |it| {
        let children = it.children();
        let mut executors = children.iter().filter(runs_tasks);
        executors.clone().count() == 2 && executors.all(|(on, _)| *on != node)
    });
    let why = status(&mut machine, app).waiting;
    assert!(why.contains("has failed: out: the file system is read-only"), "{why}");
    finish(&mut machine, app);
    assert_eq!(visible(&machine.files), expected(NUMBERS));
}

/// The first executor of the app that runs, and its process.
fn executor(machine: &Machine) -> (ProcessId, u64) {
    let children = machine.children();
    let mut executors = children.iter().map(|(_, process)| *process);
    let process = executors.find(|it| matches!(it.role, Role::Executor(_))).expect("it runs");
    (process, machine.child(process).expect("it runs").1)
}

#[test]
fn an_executor_that_a_call_of_the_job_holds_up_is_not_lost() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let (process, id) = executor(&machine);
    let task = TaskId { processor: ProcessorId(0), index: 0 };
    machine.hold(id, Duration::from_secs(20), Some(task));
    machine.run(Duration::from_secs(19));
    assert_eq!(machine.child(process).map(|(_, id)| id), Some(id), "{:?}", machine.notices);
    let busy =
        machine.notices.iter().filter(|it| it.contains("a call of the job has held it up")).count();
    assert_eq!(busy, 2, "each peer says it once: {:?}", machine.notices);
    finish(&mut machine, app);
    assert_eq!(status(&mut machine, app).restarts, 0, "{:?}", machine.notices);
    assert_eq!(visible(&machine.files), expected(NUMBERS));
}

#[test]
fn an_executor_that_is_busy_before_it_has_links_with_others_is_not_lost() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    // The second record of the log says that the tasks are about to be deployed.
    machine.until("about to deploy", |it| {
        it.store.keys().filter(|name| name.contains("/log/")).count() == 2
    });
    let (process, id) = executor(&machine);
    let task = TaskId { processor: ProcessorId(0), index: 0 };
    machine.hold(id, Duration::from_secs(10), Some(task));
    machine.run(Duration::from_secs(9));
    assert_eq!(machine.child(process).map(|(_, id)| id), Some(id), "{:?}", machine.notices);
    finish(&mut machine, app);
    assert_eq!(status(&mut machine, app).restarts, 0, "{:?}", machine.notices);
}

#[test]
fn an_executor_that_is_busy_when_it_has_to_end_is_replaced_soon() {
    let mut machine = Machine::new(3, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let (process, id) = executor(&machine);
    machine.read_only = machine.child(process).map(|(node, _)| node);
    machine.until("it has to end", |it| {
        it.notices.iter().any(|text| text.contains("on another node if one has room"))
    });
    let task = TaskId { processor: ProcessorId(0), index: 0 };
    machine.hold(id, BUSY_MAX, Some(task));
    let began = machine.now;
    machine.until("it is replaced", |it| it.child(process).is_none());
    assert!(machine.now.since(began) < 2 * GRACE, "{:?}", machine.notices);
    machine.read_only = None;
    finish(&mut machine, app);
    assert_eq!(visible(&machine.files), expected(NUMBERS));
}

#[test]
fn an_executor_that_hangs_or_is_busy_for_too_long_is_replaced() {
    let task = TaskId { processor: ProcessorId(0), index: 0 };
    let cases =
        [(None, false, GRACE), (Some(task), true, FILE_READ_MAX), (Some(task), false, BUSY_MAX)];
    for (task, reads_file, lives) in cases {
        let mut machine = Machine::new(2, NUMBERS);
        machine.reads_file = reads_file;
        let app = submit(&mut machine, spec());
        runs_since(&mut machine, app, 2);
        let (process, id) = executor(&machine);
        machine.hold(id, 2 * BUSY_MAX, task);
        let began = machine.now;
        while machine.child(process).is_some() {
            assert!(machine.now.since(began) < lives + 2 * GRACE, "{:?}", machine.notices);
            machine.run(Duration::from_millis(100));
        }
        assert!(machine.now.since(began) >= lives, "{:?}", machine.notices);
        finish(&mut machine, app);
        assert_eq!(visible(&machine.files), expected(NUMBERS));
    }
}

#[test]
fn a_new_app_master_does_not_count_executors_that_were_lost_before_it() {
    let mut machine = Machine::new(2, Numbers { len: 3_000, ..NUMBERS });
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let (process, id) = executor(&machine);
    machine.hold(id, 2 * BUSY_MAX, None);
    machine.until("the executor is replaced", |it| it.child(process).is_none());
    let Epoch(committed) = figures(&mut machine, app).committed;
    let before = runs_since(&mut machine, app, committed + 1);
    assert_eq!(before.restarts, 1, "{:?}", machine.notices);
    let master = app_master(&mut machine, app);
    machine.hold(master, 3 * GRACE, None);
    machine.until("the app master is replaced", |it| !it.is_running(master));
    let after = runs_since(&mut machine, app, before.committed.0 + 1);
    assert!(after.term > before.term);
    assert_eq!(after.restarts, 0, "{:?}", machine.notices);
}

#[test]
fn an_app_that_is_restarted_goes_on_where_it_was() {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 2);
    let Reply::Submitted { app: new } = machine.request(1, ClientRequest::Restart { app: old })
    else {
        panic!("it is taken")
    };
    let figures = runs_since(&mut machine, new, 1);
    assert_eq!(status(&mut machine, old).outcome, Some(AppOutcome::Stopped));
    assert!(figures.recovered > Epoch(1) && figures.term > AppTerm(1));
    finish(&mut machine, new);
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once");
}

#[test]
fn executors_of_this_version_take_groups_out_of_the_quarantine() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let master = app_master(&mut machine, app);
    for command in [
        Command::ReplayGroup { group: QuarantineGroup(1) },
        Command::DropGroup { group: QuarantineGroup(1) },
    ] {
        let answer = machine.command(master, command);
        assert_eq!(answer, Answer::Left(QuarantineResult::default()), "the quarantine is empty");
    }
    finish(&mut machine, app);
}

#[test]
fn a_sink_shows_its_last_records_while_executors_are_held_up() {
    let mut machine = Machine::new(2, NUMBERS);
    let app = submit(&mut machine, spec());
    runs_since(&mut machine, app, 2);
    let master = app_master(&mut machine, app);
    let tail = |machine: &mut Machine, sink: &str| match machine
        .command(master, Command::Tail { sink: sink.into() })
    {
        Answer::Tail(records) => Ok(records.len()),
        Answer::Refused { reason } => Err(reason),
        answer => panic!("{answer:?}"),
    };
    assert_eq!(tail(&mut machine, "counts"), Ok(20));
    for other in ["count", "nothing"] {
        assert!(tail(&mut machine, other).is_err_and(|it| it.text.contains("has no sink")));
    }
    let executors =
        machine.children().into_iter().filter(|it| matches!(it.1.role, Role::Executor(_)));
    let answers = executors.map(|(_, process)| {
        let (_, executor) = machine.child(process).expect("it runs");
        machine.hold(
            executor,
            Duration::from_secs(6),
            Some(TaskId { processor: ProcessorId(0), index: 0 }),
        );
        tail(&mut machine, "counts").map_err(|it| it.text.contains("is busy or lost"))
    });
    assert_eq!(answers.collect::<Vec<_>>(), [Ok(20), Err(true)]);
    finish(&mut machine, app);
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once");
}

/// Replaces a running app by a new version: the whole app, or only what counts by key. Then the
/// executors of the old version continue.
fn update(machine: &mut Machine, old: AppId, in_part: bool) -> AppId {
    let mut spec = AppSpec { binary: b"second".to_vec(), ..spec() };
    if in_part {
        let master = app_master(machine, old);
        assert_eq!(machine.command(master, Command::Leave), Answer::Done);
        spec = spec.in_part(["count", "counts"].map(str::to_owned).into(), 1);
    }
    let request = ClientRequest::Update { app: old, spec: Box::new(spec), only_check: false };
    match machine.request(1, request) {
        Reply::Submitted { app } => app,
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn a_new_version_reads_most_of_its_state_before_the_old_one_stops() {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 3);
    let new = update(&mut machine, old, false);
    finish(&mut machine, new);
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once");
    let state = |name: &&String| name.starts_with("state/count-");
    let ahead: Vec<&String> = machine.read_ahead.iter().filter(state).collect();
    for task in ["state/count-0/", "state/count-1/"] {
        assert!(ahead.iter().any(|name| name.starts_with(task)), "{ahead:?}");
    }
    let again: Vec<_> = ahead.into_iter().filter(|name| machine.read.contains(*name)).collect();
    assert!(again.is_empty(), "its tasks go on with what was read: {again:?}");
}

#[test]
fn a_new_version_that_hangs_at_its_first_records_is_taken_back() {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 3);
    let new = update(&mut machine, old, false);
    app_master(&mut machine, new);
    while figures(&mut machine, new).stage != Stage::Running {
        machine.run(Duration::from_millis(5));
    }
    let (process, id) = executor(&machine);
    assert_eq!(process.app, new);
    machine.hold(id, 2 * BUSY_MAX, Some(TaskId { processor: ProcessorId(0), index: 0 }));
    (0..BUSY_MAX.as_secs()).for_each(|_| machine.run(Duration::from_secs(1)));
    let outcome = status(&mut machine, new).outcome;
    let hangs = matches!(&outcome, Some(AppOutcome::Failed { reason }) if reason.contains("hangs"));
    assert!(hangs, "{outcome:?}");
    finish(&mut machine, new.next());
    assert_eq!(status(&mut machine, new.next()).spec.binary, spec().binary);
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once");
}

/// Waits until a version that has replaced a part has committed an epoch, and its own executor
/// reports as well as those of the version before.
fn goes_on(machine: &mut Machine, app: AppId) -> AppFigures {
    let end = machine.now + Duration::from_secs(30);
    loop {
        let figures = figures(machine, app);
        if figures.committed > figures.recovered && figures.executors.len() == 3 {
            return figures;
        }
        assert!(machine.now < end, "it commits: {figures:?}");
        machine.run(Duration::from_millis(50));
    }
}

#[test]
fn the_executors_of_an_app_go_on_while_a_part_of_it_is_replaced() {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 2);
    let executors = |machine: &Machine| {
        let executor = |number| ProcessId { app: old, role: Role::Executor(ExecutorId(number)) };
        [1, 2].map(|number| machine.child(executor(number)))
    };
    let before = executors(&machine);
    let new = update(&mut machine, old, true);
    let figures = goes_on(&mut machine, new);
    assert!(figures.recovered > Epoch(1), "{figures:?}");
    assert_eq!(executors(&machine), before, "these processes run on: {:?}", machine.notices);
    assert_eq!(status(&mut machine, old).outcome, Some(AppOutcome::Stopped));
    finish(&mut machine, new);
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once");
}

#[test]
fn an_app_with_executors_of_the_version_before_gets_more_tasks_and_fewer_again() {
    let numbers = Numbers { len: 1_000, ..NUMBERS };
    let mut machine = Machine::new(2, numbers);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 2);
    let new = update(&mut machine, old, true);
    goes_on(&mut machine, new);
    let master = app_master(&mut machine, new);
    for tasks in [3, 2] {
        for uids in [["count", "counts"], ["plain", "copy"]] {
            let tasks = uids.map(|uid| (uid.to_owned(), tasks)).into();
            let scaled = machine.command(master, Command::Scale { tasks });
            assert!(matches!(scaled, Answer::Scaled { .. }), "{scaled:?}: {:?}", machine.notices);
        }
    }
    // Executors report once a second.
    machine.run(Duration::from_millis(1_200));
    let figures = figures(&mut machine, new);
    let running: usize = figures.executors.values().map(|it| it.tasks.len()).sum();
    assert_eq!(running, figures.placement.len(), "no other task is left: {figures:?}");
    finish(&mut machine, new);
    assert_eq!(visible(&machine.files), expected(numbers), "each exactly once");
}

/// Updates a running app. The app master of the old or the new version does not run for a while,
/// beginning after some time.
fn update_with_a_silent_master(is_old: bool, in_part: bool, after: Duration) {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 2);
    let master = app_master(&mut machine, old);
    let new = update(&mut machine, old, in_part);
    let master = if is_old { master } else { app_master(&mut machine, new) };
    machine.run(after);
    // It may have ended by then.
    if machine.is_running(master) {
        machine.hold(master, 3 * GRACE, None);
    }
    finish(&mut machine, new);
    assert_eq!(status(&mut machine, new).spec.binary, b"second");
    assert_eq!(visible(&machine.files), expected(NUMBERS), "each exactly once, after {after:?}");
}

#[test]
fn an_update_survives_the_app_master_of_the_old_version() {
    for (millis, in_part) in [0, 20, 50, 100, 200].into_iter().flat_map(both) {
        update_with_a_silent_master(true, in_part, Duration::from_millis(millis));
    }
}

#[test]
fn an_update_survives_the_app_master_of_the_new_version() {
    for (millis, in_part) in [0, 20, 50, 100, 200].into_iter().flat_map(both) {
        update_with_a_silent_master(false, in_part, Duration::from_millis(millis));
    }
}

/// For an update of the whole app, and for one of a part.
fn both(millis: u64) -> [(u64, bool); 2] {
    [(millis, false), (millis, true)]
}

#[test]
fn an_app_begins_from_a_savepoint_of_another() {
    let mut machine = Machine::new(2, NUMBERS);
    let old = submit(&mut machine, spec());
    runs_since(&mut machine, old, 2);
    let master = app_master(&mut machine, old);
    let made = machine.command(master, Command::Savepoint { name: "before".into() });
    let Answer::Savepoint { epoch } = made else { panic!("{made:?}") };
    let kill = ClientRequest::Wish { app: old, wish: DesiredState::Kill };
    assert_eq!(machine.request(1, kill), Reply::Done);
    machine.until("nothing runs", |it| it.children().is_empty());
    let before = machine.files.clone();
    let folder = status(&mut machine, old).spec.state;
    let from = Some(format!("{folder}/savepoints/before"));
    let new = submit(&mut machine, AppSpec { from, ..spec() });
    let figures = runs_since(&mut machine, new, epoch.0 + 1);
    assert_eq!((figures.recovered, figures.term), (epoch, AppTerm(new.0 * TERMS_PER_APP)));
    finish(&mut machine, new);
    // The new app writes again what the old one had made visible after the savepoint, and nothing
    // earlier.
    let mut fresh = machine.files.clone();
    fresh.retain(|path, _| !(path.starts_with(OUT) && before.contains_key(path)));
    let (rows, all) = (visible(&fresh), expected(NUMBERS));
    let count = |rows: &std::collections::BTreeMap<_, u64>| rows.values().sum::<u64>();
    assert!(rows.iter().all(|(row, count)| count <= &all[row]), "nothing is doubled");
    assert!(count(&rows) > 0 && count(&rows) < count(&all), "it continued from the savepoint");
    let seen = visible(&machine.files);
    assert!(all.keys().all(|row| seen.contains_key(row)), "nothing is missing");
}
