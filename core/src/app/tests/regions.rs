//! Regions of one deployment that come up or go down independently.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::world::plan;
use crate::app::{
    AppMaster, FIRST_OUTAGE_MAX, Failure, OUTAGE_BACKOFF_MAX, Outcome, RETRY_BACKOFF_MAX,
    TASK_RETRIES_MAX,
};
use crate::common::limits::{EPOCH_INTERVAL_DEFAULT, PROGRESS_EPOCHS};
use crate::dataplane::checkpoint::log::LogError;
use crate::dataplane::checkpoint::plan::{AppPlan, Placement};
use crate::dataplane::checkpoint::record::{Record, number_of};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, ExecutorId, TaskId};
use crate::protocol::control::Address;
use crate::protocol::message::{ErrorKind, Input, Message, TaskPhase, TaskReport, TaskSnapshot};
use crate::protocol::metrics::Stage;
use crate::request::{Place, StoreReply};
use crate::time::{Time, seconds};

type Objects = BTreeMap<String, Vec<u8>>;

/// An app master whose store answers at once, and the messages that it has sent to each executor.
struct Led {
    master: AppMaster,
    term: AppTerm,
    now: Time,
    store: Objects,
    /// True if the store fails every request.
    away: bool,
    said: Vec<(ExecutorId, Message)>,
}

impl Led {
    /// The app master of a term. It finds these objects, and gets this number of executors.
    fn new(term: AppTerm, store: Objects, executors: u32) -> Self {
        Self::begin(term, store, executors, false)
    }

    fn begin(term: AppTerm, store: Objects, executors: u32, away: bool) -> Self {
        Self::lead(plan(term.0, 2), term, store, executors, away)
    }

    fn lead(mut plan: AppPlan, term: AppTerm, store: Objects, executors: u32, away: bool) -> Self {
        plan.term = Some(term);
        // Only its sources, so that each of them is a region.
        plan.processors.truncate(1);
        plan.placement = Placement::Executors { wanted: executors, channels: Vec::new() };
        let (master, now, said) = (AppMaster::new(plan), Time::ZERO, Vec::new());
        let mut led = Self { master, term, now, store, away, said };
        led.hear(Input::Start);
        let granted = (0..executors).map(ExecutorId).collect();
        led.hear(Input::Executors { granted });
        led
    }

    /// The first app master, with executors that do not run anything.
    fn first(executors: u32) -> Self {
        let mut led = Self::new(AppTerm(1), Objects::new(), executors);
        (0..executors).for_each(|executor| led.join(ExecutorId(executor), Vec::new()));
        led
    }

    /// Its successor. The executors report to it that they run what this one has deployed.
    fn successor(&self, executors: u32) -> Self {
        let mut led = Self::new(self.term.next(), self.store.clone(), executors);
        for executor in (0..executors).map(ExecutorId) {
            let (attempt, tasks) = self.given(executor);
            let report = |task| TaskReport {
                task,
                attempt,
                term: self.term,
                phase: TaskPhase::Running,
                restored: Epoch(0),
                passed: Epoch(0),
                heard: Epoch(0),
                stopped: false,
                finished: None,
            };
            led.join(executor, tasks.into_iter().map(report).collect());
        }
        led
    }

    fn join(&mut self, executor: ExecutorId, tasks: Vec<TaskReport>) {
        self.hear(Input::ExecutorUp { executor, address: Address::default() });
        self.hear_from(executor, Message::Report { term: self.term, tasks });
    }

    fn lose(&mut self, executor: ExecutorId) {
        self.hear(Input::ExecutorLost { executor, reason: "its node is lost".into() });
    }

    fn hear_from(&mut self, executor: ExecutorId, message: Message) {
        self.hear(Input::Message { from: Place::Executor(executor), message });
    }

    fn hear(&mut self, input: Input) {
        let mut ahead = VecDeque::from([input]);
        while let Some(input) = ahead.pop_front() {
            let mut effects = Vec::new();
            self.master.handle(self.now, input, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Store { token, request } => {
                        let reply = match self.away {
                            true => StoreReply::Failed { reason: "away".into(), retriable: true },
                            false => request.perform(&mut self.store),
                        };
                        ahead.push_back(Input::Stored { token, reply });
                    }
                    Effect::Send { to: Place::Executor(to), message } => {
                        self.said.push((to, message));
                    }
                    _ => {}
                }
            }
        }
    }

    /// The tasks that an executor got last, and their attempt.
    fn given(&self, executor: ExecutorId) -> (Attempt, Vec<TaskId>) {
        let mut said = self.said.iter().rev().filter(|(to, _)| *to == executor);
        let given = said.find_map(|(_, message)| match message {
            Message::Deploy(it) if !it.tasks.is_empty() => {
                Some((it.attempt, it.tasks.iter().map(|task| task.task).collect()))
            }
            _ => None,
        });
        given.expect("it was given tasks")
    }

    /// How many deployments were sent to executors.
    fn deployments(&self) -> usize {
        let gives =
            |message: &Message| matches!(message, Message::Deploy(it) if !it.tasks.is_empty());
        self.said.iter().filter(|(_, message)| gives(message)).count()
    }

    fn ready(&mut self, executor: ExecutorId) {
        let (attempt, tasks) = self.given(executor);
        for task in tasks {
            self.hear_from(executor, Message::Ready { task, attempt });
        }
    }

    /// Where each task was deployed last, and in which attempt.
    fn places(&self) -> BTreeMap<TaskId, (ExecutorId, Attempt)> {
        let mut places = BTreeMap::new();
        for (to, message) in &self.said {
            if let Message::Deploy(it) = message {
                places.extend(it.tasks.iter().map(|task| (task.task, (*to, it.attempt))));
            }
        }
        places
    }

    /// All tasks run, and an epoch commits. Each has read this many records up to then.
    fn commit(&mut self, records: impl Fn(TaskId) -> u64) {
        for (task, (executor, attempt)) in self.places() {
            self.hear_from(executor, Message::Ready { task, attempt });
        }
        self.now = self.now + EPOCH_INTERVAL_DEFAULT;
        self.hear(Input::Timeout);
        let committed = self.master.status(self.now).committed.unwrap_or_default();
        let started = self.said.iter().filter_map(|(_, message)| match message {
            Message::StartEpoch { start, .. } => Some(start.epoch),
            _ => None,
        });
        let open: BTreeSet<Epoch> = started.filter(|epoch| *epoch > committed).collect();
        for epoch in open {
            for (task, (executor, attempt)) in self.places() {
                let records = records(task);
                let snapshot = TaskSnapshot { attempt, records, ..TaskSnapshot::default() };
                self.hear_from(executor, Message::Snapshot { task, attempt, epoch, snapshot });
            }
        }
    }

    /// A task fails, and is tried again after this many seconds. By then, the next executor is
    /// there, because that of the task may have been replaced.
    fn fail(&mut self, reason: &str, next: u32, pause: u64) {
        let (task, (executor, attempt)) = self.places().pop_first().expect("it has tasks");
        self.hear_from(executor, Message::Failed { task, attempt, reason: reason.into() });
        self.join(ExecutorId(next), Vec::new());
        self.now = self.now + seconds(pause);
        self.hear(Input::Timeout);
    }

    /// True if the masters hear that a task fails in each try.
    fn is_in_outage(&self) -> bool {
        self.master.is_in_outage(self.now)
    }

    fn runs(&self, executor: ExecutorId, attempt: Attempt) -> bool {
        self.said.contains(&(executor, Message::Run { term: self.term, attempt }))
    }
}

#[test]
fn a_region_that_is_ready_does_not_wait_for_one_that_has_gone_down() {
    let [stays, goes, comes] = [0, 1, 2].map(ExecutorId);
    let mut led = Led::first(2);
    let (first, _) = led.given(stays);
    assert_eq!(first, led.given(goes).0, "they were deployed together");
    led.ready(stays);
    assert!(!led.runs(stays, first), "one of the attempt is not ready");
    led.lose(goes);
    assert!(led.runs(stays, first), "no other executor is left to wait for");
    led.hear(Input::Executors { granted: [stays, comes].into() });
    led.join(comes, Vec::new());
    led.ready(comes);
    let (second, _) = led.given(comes);
    assert!(second > first && led.runs(comes, second));
    assert_eq!(led.master.status(Time::ZERO).stage, Stage::Running);
}

#[test]
fn a_failure_is_not_repeated_after_the_warning_about_it() {
    let mut led = Led::first(1);
    led.ready(ExecutorId(0));
    let (task, (executor, attempt)) = led.places().pop_first().expect("it has tasks");
    let message = Message::Failed { task, attempt, reason: "the disk is full".into() };
    let (from, mut out) = (Place::Executor(executor), Vec::new());
    led.master.handle(led.now, Input::Message { from, message }, &mut out);
    let warning = out.iter().find_map(|effect| match effect {
        Effect::Notice(notice) => Some(notice.text.as_str()),
        _ => None,
    });
    assert!(warning.is_some_and(|text| text.contains("the disk is full")), "{out:?}");
    assert_eq!(led.master.last_failure(led.now, warning), None);
    let failure = led.master.last_failure(led.now, Some("an epoch is slow"));
    assert!(failure.is_some_and(|text| text.ends_with("the disk is full")), "{failure:?}");
}

#[test]
fn each_app_writes_its_own_arguments_to_the_log() {
    let first = Led::first(1);
    let mut other = plan(2, 2);
    other.identity.digest = 2;
    let mut second = Led::lead(other, AppTerm(2), first.store, 1, false);
    second.join(ExecutorId(0), Vec::new());
    let records = second.store.iter().filter(|(name, _)| number_of(name).is_some());
    let records = records.map(|(_, bytes)| Record::decode(bytes).expect("it is a record"));
    let digests: Vec<u64> = records.map(|record| record.identity().digest).collect();
    assert_eq!(digests, [1, 1, 2, 2], "each app master has written a fence and an attempt");
}

#[test]
fn an_app_master_that_was_fenced_takes_nothing_back() {
    let mut led = Led::first(2);
    (0..2).for_each(|executor| led.ready(ExecutorId(executor)));
    let successor = led.successor(2);
    assert_eq!(successor.deployments(), 0, "all of it runs and is taken over");
    led.store = successor.store;
    let before = led.deployments();
    led.lose(ExecutorId(1));
    led.hear(Input::Executors { granted: [ExecutorId(0), ExecutorId(2)].into() });
    led.join(ExecutorId(2), Vec::new());
    assert_eq!(led.deployments(), before);
    let outcome = led.master.outcome();
    let superseded = Some(&Outcome::Failed(Failure::Log(LogError::Superseded {
        app: plan(1, 2).identity.app,
        ours: AppTerm(1),
        theirs: AppTerm(2),
    })));
    assert_eq!(outcome, superseded);
}

#[test]
fn an_app_master_that_cannot_read_the_log_leaves_the_tasks_to_the_next_one() {
    let mut led = Led::begin(AppTerm(2), Objects::new(), 1, true);
    led.hear(Input::ExecutorUp { executor: ExecutorId(0), address: Address::default() });
    while led.master.outcome().is_none() {
        (led.now, _) = led.master.next_timeout().expect("it tries again");
        led.hear(Input::Timeout);
    }
    let outcome = led.master.outcome();
    let failed = matches!(outcome, Some(Outcome::Failed(Failure::Log(LogError::Store { .. }))));
    assert!(failed, "{outcome:?}");
    assert_eq!(led.said, [], "its tasks go on");
}

#[test]
fn behind_a_record_that_cannot_be_read_nothing_is_taken_over() {
    let mut led = Led::first(2);
    (0..2).for_each(|executor| led.ready(ExecutorId(executor)));
    let before = led.successor(2);
    let mut last = led.store.last_entry().expect("there is a log");
    last.get_mut().truncate(20);
    let after = led.successor(2);
    assert_eq!(before.deployments(), 0);
    assert_eq!(after.deployments(), 2);
}

#[test]
fn what_an_app_master_was_about_to_take_back_is_not_taken_over() {
    let mut led = Led::first(2);
    (0..2).for_each(|executor| led.ready(ExecutorId(executor)));
    let before = led.successor(2);
    // This executor is cut off from the first app master, but not from the second.
    led.lose(ExecutorId(1));
    led.hear(Input::Executors { granted: [ExecutorId(0), ExecutorId(2)].into() });
    led.join(ExecutorId(2), Vec::new());
    let (taken_back, _) = led.given(ExecutorId(2));
    let after = led.successor(2);
    assert_eq!(before.deployments(), 0);
    for executor in [0, 1].map(ExecutorId) {
        assert!(after.given(executor).0 > taken_back, "what was deployed together goes together");
    }
}

#[test]
fn what_may_pass_is_tried_again_and_what_cannot_ends_the_app_at_once() {
    let failed = |message: fn(TaskId, Attempt, String) -> Message| {
        let mut led = Led::first(2);
        let (attempt, tasks) = led.given(ExecutorId(1));
        led.hear_from(ExecutorId(1), message(tasks[0], attempt, "no luck".into()));
        led.master.outcome().cloned()
    };
    let may_pass = |task, attempt, reason| Message::Failed { task, attempt, reason };
    assert_eq!(failed(may_pass), None);
    let cannot = |task, attempt, reason| Message::FailedForGood {
        task,
        attempt,
        kind: ErrorKind::Final,
        reason,
    };
    let outcome = failed(cannot);
    let Some(Outcome::Failed(Failure::Task { reason, .. })) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(reason, "no luck");
}

#[test]
fn a_task_that_keeps_failing_gets_another_executor() {
    let [stays, bad, comes] = [0, 1, 2].map(ExecutorId);
    let mut led = Led::first(2);
    let fail = |led: &mut Led, executor| {
        let (attempt, tasks) = led.given(executor);
        let reason = "the disk is read-only".into();
        led.hear_from(executor, Message::Failed { task: tasks[0], attempt, reason });
        tasks[0]
    };
    let shut = (bad, Message::Shutdown { term: AppTerm(1) });
    let task = fail(&mut led, bad);
    led.now = led.now + RETRY_BACKOFF_MAX;
    led.hear(Input::Timeout);
    assert_eq!(led.given(bad).1, [task], "the first try is on the same executor");
    assert!(!led.said.contains(&shut));
    fail(&mut led, bad);
    assert!(led.said.contains(&shut), "its process is replaced");
    led.hear(Input::Executors { granted: [stays, comes].into() });
    led.join(comes, Vec::new());
    led.now = led.now + RETRY_BACKOFF_MAX;
    led.hear(Input::Timeout);
    assert_eq!(led.given(comes).1, [task]);
    // If no executor comes instead, the others run the task.
    for _ in 0..2 {
        fail(&mut led, comes);
        led.now = led.now + RETRY_BACKOFF_MAX;
        led.hear(Input::Timeout);
        assert_eq!(led.given(comes).1, [task], "it moves again only after its fifth failure");
    }
    fail(&mut led, comes);
    led.now = led.now + RETRY_BACKOFF_MAX;
    led.hear(Input::Timeout);
    assert_eq!(led.given(stays).1, [task]);
    assert_eq!(led.master.outcome(), None);
}

#[test]
fn the_masters_hear_of_a_source_that_reads_nothing_though_epochs_commit() {
    // Whether it reads records before it fails, the seconds until it is tried again, and whether
    // the masters hear of it.
    for (reads, pause, lasts) in [(false, 30, true), (true, 30, false), (false, 600, false)] {
        let mut led = Led::first(1);
        let mut failures = 0;
        while !led.is_in_outage() && failures < 2 * TASK_RETRIES_MAX {
            failures += 1;
            for _ in 0..PROGRESS_EPOCHS {
                // The other source always reads some.
                let has_read = |task: TaskId| reads || task.index > 0;
                led.commit(|task| if has_read(task) { u64::from(failures) } else { 0 });
            }
            led.fail("its topic was deleted", failures, pause);
        }
        let expected = if lasts { TASK_RETRIES_MAX + 1 } else { 2 * TASK_RETRIES_MAX };
        assert_eq!((led.is_in_outage(), failures), (lasts, expected), "reads: {reads}, {pause} s");
        assert_eq!(led.master.outcome(), None);
    }
}

#[test]
fn an_app_that_has_worked_goes_on_after_hours_in_which_a_task_has_failed() {
    let mut led = Led::first(1);
    led.commit(|_| 1);
    let began = led.now;
    let mut failures = 0;
    while led.now.since(began) < seconds(12 * 3_600) {
        failures += 1;
        led.fail("the disk is full", failures, OUTAGE_BACKOFF_MAX.as_secs());
        assert_eq!(led.master.outcome(), None, "failure {failures}");
    }
    assert!(led.is_in_outage());
    for _ in 0..PROGRESS_EPOCHS {
        led.commit(|_| 2);
    }
    assert_eq!(led.master.last_failure(led.now, None), None);
}

#[test]
fn an_app_that_is_to_stop_does_not_wait_for_the_end_of_an_outage() {
    let mut led = Led::first(1);
    led.commit(|_| 1);
    for failures in 1..=TASK_RETRIES_MAX {
        led.fail("the disk is full", failures, OUTAGE_BACKOFF_MAX.as_secs());
    }
    led.fail("the disk is full", TASK_RETRIES_MAX + 1, 1);
    let before = led.deployments();
    led.hear(Input::Stop);
    assert_eq!(led.deployments(), before + 1, "it is tried once more without a wait");
    assert_eq!(led.master.outcome(), None);
    led.fail("the disk is full", TASK_RETRIES_MAX + 2, 1);
    let outcome = led.master.outcome();
    assert!(matches!(outcome, Some(Outcome::Failed(Failure::Task { .. }))), "{outcome:?}");
}

#[test]
fn why_a_task_has_failed_is_known_until_its_region_has_read_records() {
    let mut led = Led::first(1);
    let commit = |led: &mut Led, records: u64| {
        for _ in 0..PROGRESS_EPOCHS {
            // The other source always reads some.
            let others = led.now.0;
            led.commit(|task| if task.index > 0 { others } else { records });
        }
    };
    commit(&mut led, 5);
    assert_eq!(led.master.last_failure(led.now, None), None);
    let (task, (executor, attempt)) = led.places().pop_first().expect("it has tasks");
    let reason = "its first record is broken".into();
    led.hear_from(executor, Message::Failed { task, attempt, reason });
    led.now = led.now + RETRY_BACKOFF_MAX;
    led.hear(Input::Timeout);
    commit(&mut led, 5);
    let why = led.master.last_failure(led.now, None).expect("only epochs have committed");
    assert!(why.contains("its first record is broken"), "{why}");
    commit(&mut led, 6);
    assert_eq!(led.master.last_failure(led.now, None), None);
}

#[test]
fn a_server_that_is_away_uses_up_no_tries() {
    let executor = ExecutorId(0);
    let mut led = Led::first(1);
    led.commit(|_| 1);
    let (mut before, _) = led.given(executor);
    for _ in 0..2 * TASK_RETRIES_MAX {
        let (attempt, tasks) = led.given(executor);
        let (task, kind, reason) = (tasks[0], ErrorKind::Unavailable, "it is away".into());
        led.hear_from(executor, Message::FailedForGood { task, attempt, kind, reason });
        led.now = led.now + RETRY_BACKOFF_MAX;
        led.hear(Input::Timeout);
        let (again, _) = led.given(executor);
        assert!(again > before, "it is tried again");
        before = again;
    }
    assert_eq!(led.master.outcome(), None);
}

#[test]
fn an_app_that_has_never_worked_fails_if_a_server_stays_away() {
    let executor = ExecutorId(0);
    let mut led = Led::first(1);
    while led.master.outcome().is_none() {
        let (attempt, tasks) = led.given(executor);
        let (task, kind, reason) = (tasks[0], ErrorKind::Unavailable, "no broker".into());
        led.hear_from(executor, Message::FailedForGood { task, attempt, kind, reason });
        led.now = led.now + RETRY_BACKOFF_MAX;
        led.hear(Input::Timeout);
    }
    let Some(Outcome::Failed(failure)) = led.master.outcome() else { panic!("it has failed") };
    assert!(format!("{failure}").ends_with("no broker"), "{failure}");
    assert!(led.now <= Time::ZERO + FIRST_OUTAGE_MAX + 2 * RETRY_BACKOFF_MAX, "{}", led.now);
}
