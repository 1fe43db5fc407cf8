//! Runs a job in one process: executors are threads, and the app master runs on the calling thread.

mod arguments;
mod dashboard;
mod debug_text;
mod earlier;
mod error;
mod executor;
mod fresh;
mod lock;
mod mailbox;
mod master;
mod program;
mod signals;
mod slow_start;
mod store;
#[cfg(test)]
mod tests;
mod threads;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use gear_connectors::driver::Registry;
use gear_connectors::driver::schemes::AnyFiles;
use gear_core::api::files::Files;
use gear_core::api::sink::SinkTarget;
use gear_core::app::{
    AppPlan, Failure, Guarantee, NextRun, Outcome, Placement, SourceError, plan_job,
};
use gear_core::dataplane::checkpoint::record::Identity;
use gear_core::dataplane::executor::{Executor, Program};
use gear_core::dataplane::task::{QuarantinePolicy, TaskOptions};
use gear_core::dsl::Job;
use gear_core::effect::{Level, Place};
use gear_core::id::{ExecutorId, TaskId};
use gear_core::protocol::message::Input;
use gear_core::request::BlockingRanges;

use crate::job::options::{BadRecord, GuaranteeOption, RuntimeOptions};
use crate::job::report::progress::Progress;
use crate::job::report::{Report, SHOWN_KINDS_MAX};
use crate::runtime::drivers::IoThread;
use crate::runtime::drivers::clock::wall;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::guard::unwinds;
use crate::runtime::drivers::store::{CACHE_NAME, CheckpointStore, JobStore, local_runtime};
use crate::runtime::print::{self, notice};
pub(crate) use arguments::{Arguments, VaryingOption};
use dashboard::Dashboard;
use earlier::Earlier;
pub use error::RunError;
use mailbox::Mailbox;
pub(crate) use master::{TICK, warn_of_slow_call};
pub(crate) use signals::stop_on_interrupt;
use threads::Threads;

type Inbox = Mailbox<Input>;

/// How each thread sends messages to the others.
#[derive(Clone)]
struct ThreadChannels {
    master: Arc<Inbox>,
    executors: Vec<Arc<Inbox>>,
    store: store::StoreSender,
    pages: Arc<dyn BlockingRanges>,
    io: IoThread,
}

impl ThreadChannels {
    fn inbox(&self, place: Place) -> &Inbox {
        match place {
            Place::AppMaster => &self.master,
            Place::Executor(id) => &self.executors[id.0 as usize],
        }
    }
}

fn is_url(folder: &Path) -> bool {
    folder.to_string_lossy().contains("://")
}

/// The whole path of a state folder: cron and systemd start jobs in other folders than their users.
/// The URL of a folder in a checkpoint store stays as it is.
fn whole(folder: &Path) -> String {
    let path = if is_url(folder) { None } else { std::path::absolute(folder).ok() };
    path.as_deref().unwrap_or(folder).display().to_string()
}

/// Runs a job on threads of this process until it ends. `arguments` are the job's own arguments as
/// text: a state folder belongs to one job with one set of arguments.
///
/// # Errors
/// [`RunError`], for the user. It is also an error if the job has finished, and its results lack
/// quarantined records that `options` do not accept.
pub fn run(job: &Job, arguments: &str, options: &RuntimeOptions) -> Result<Report, RunError> {
    let report = run_with(job, &Arguments::whole(arguments), options)?;
    report.incomplete(options).map_or(Ok(report), |failure| Err(RunError::Failed(failure)))
}

/// As [`run`], with the arguments of a command line.
pub(crate) fn run_with(
    job: &Job,
    arguments: &Arguments,
    options: &RuntimeOptions,
) -> Result<Report, RunError> {
    if !unwinds() {
        return Err(RunError::PanicAborts);
    }
    let name = &job.graph.name;
    let folder = state_folder(name, options);
    // Not an error, because such a folder may hold the state of an earlier run.
    if is_url(&folder) {
        let text = "--state takes no URL, so it names a folder on this machine; to keep the state \
                    in S3 or HDFS, give the URL to --checkpoints";
        notice(Level::Warning, text);
    }
    let owner = state_place(name, &folder, options);
    let registry = Registry::of(job).owned_by(&owner);
    // A job without state makes sure that it can write to its places, before it creates anything.
    if options.checkpoints.is_none() && !folder.join("log").exists() {
        check_new_output(job, &mut crate::runtime::drivers::files(&registry), None)?;
    }
    let lock = lock::StateLock::take(&folder, options.take_over)?;
    let watch = options.checkpoints.as_deref().map(slow_start::SlowStartWatch::begin);
    let store = open_store(name, &folder, options)?;
    let objects = store.objects();
    // If its address is in use, the output of the earlier runs must still be there.
    let start = |at| Dashboard::start(job, objects, at, options.threads());
    let dashboard = options.dashboard.map(start).transpose()?;
    let is_alone = !options.take_over && options.checkpoints.is_none();
    if is_alone {
        sweep(&folder);
    }
    let writes_again = options.writes_again();
    let _targets = (!writes_again).then(|| lock::lock_targets(job, &owner)).transpose()?;
    check_guarantee(job, options)?;
    if let Some(target) = &options.quarantine {
        crate::runtime::quarantine::check(target).map_err(RunError::Quarantine)?;
    }
    let mut files = crate::runtime::drivers::files(&registry);
    let start_over = |identity: &Identity, incarnation| {
        fresh::remove(objects.as_ref(), &lock, identity, incarnation).map_err(RunError::Fresh)
    };
    if options.fresh {
        let identity = arguments.identity(name);
        // A mistake in the command must not cost the output of the earlier runs.
        plan(job, identity.clone(), options, &mut files)?;
        for sink in job.sinks.iter().filter(|_| !writes_again) {
            let refused = |reason| RunError::Output { name: sink.name.clone(), reason };
            sink.connector.check_start_over(name, &sink.name).map_err(refused)?;
        }
        start_over(&identity, fresh::ASKED)?;
    }
    let mut earlier = Earlier::read(objects.as_ref())?;
    if is_alone {
        earlier.delete_idle_fences(objects.as_ref());
    }
    if earlier.runs.identity.is_none() && options.checkpoints.is_some() {
        check_new_output(job, &mut files, None)?;
    }
    let identity = match earlier.runs.identity.take() {
        // A run that has failed before its first epoch may have had a mistake in its options.
        Some(found) if is_alone && !earlier.runs.has_state && arguments.differ(&found, name) => {
            start_over(&arguments.identity(name), incarnation())?;
            arguments.identity(name)
        }
        Some(found) => {
            let store = options.checkpoints.as_ref();
            let store = store.map(|url| format!("{}/jobs/{name}", url.trim_end_matches('/')));
            arguments.adopt(found, name, &store.map_or_else(|| folder.clone(), PathBuf::from))?
        }
        None => arguments.identity(name),
    };
    let mut plan = plan(job, identity, options, &mut files)?;
    let next = earlier.next_or_added(job, &mut files, &mut plan)?;
    drop(watch);
    if let Some(source) = earlier.runs.interrupted_pipe(job).filter(|_| !options.pipe_continues) {
        return Err(RunError::InterruptedPipe(source.into()));
    }
    let has_input =
        earlier.runs.finished().is_none() || next != NextRun::Continue || plan.heirs.has_added();
    if has_input {
        program::forget(objects.as_ref())?;
    }
    match next {
        NextRun::Continue => {}
        NextRun::StartOver => start_over(&plan.identity, incarnation())?,
        NextRun::CloseThenStartOver => {
            let closing = AppPlan { incarnation: incarnation(), ..plan.clone() };
            execute(job, &registry, closing, None, &store, options, None)?;
            // If this output is in files, only the user can decide what happens to it.
            Earlier::read(objects.as_ref())?.next(job, &mut files)?;
            start_over(&plan.identity, incarnation())?;
        }
    }
    let total = total_bytes(job, &mut files);
    dashboard.iter().try_for_each(|dashboard| dashboard.announce(&folder))?;
    let ended = execute(job, &registry, plan, total, &store, options, dashboard.as_ref());
    if let Some(dashboard) = dashboard {
        dashboard.end(&ended);
    }
    let mut report = ended?;
    report.state = folder;
    if !matches!(report.outcome, Outcome::Failed(_) | Outcome::Stopped { epoch: None }) {
        job.sinks.iter().for_each(|sink| sink.connector.clean_up());
    }
    match report.outcome {
        Outcome::Finished { .. } if has_input => program::note(objects.as_ref())?,
        Outcome::Finished { .. } | Outcome::AlreadyFinished { .. } => {
            program::compare(objects.as_ref())?;
        }
        Outcome::Stopped { .. } | Outcome::Failed(_) => {}
    }
    if matches!(report.outcome, Outcome::Finished { .. }) {
        store.clear_cache();
    }
    if matches!(report.outcome, Outcome::Finished { .. })
        && let Ok(ended) = Earlier::read(objects.as_ref())
        && let Some(changes) = ended.runs.changes_meanwhile(job, &mut files)
    {
        let text = format!(
            "the input has changed since the job first started: {changes}. The result has only \
             what was there then; to read what is there now, start the job again with `--fresh`"
        );
        notice(Level::Warning, &text);
    }
    add_quarantine(&mut report, objects.as_ref(), options, &mut files)?;
    if !report.refused.is_empty() {
        print::before_quoting_records(Level::Warning);
    }
    all_refused(job, &report).map_or(Ok(report), Err)
}

/// Describes the quarantined records in the report of a run, and exports them if asked.
fn add_quarantine(
    report: &mut Report,
    objects: &dyn object_store::ObjectStore,
    options: &RuntimeOptions,
    files: &mut dyn Files,
) -> Result<(), RunError> {
    // The counts of tasks lack what an earlier run has quarantined, if that one has finished.
    if report.quarantined > 0 || report.has_finished() {
        match crate::runtime::quarantine::kinds(objects) {
            Ok(kinds) => {
                report.refused.splice(0..0, kinds);
            }
            Err(reason) if report.has_finished() => {
                return Err(RunError::Failed(Failure::UnreadQuarantine { reason }));
            }
            // No exit status depends on them, and the report has their number.
            Err(error) => {
                let text = format!("the quarantined records cannot be described: {error}");
                notice(Level::Warning, &text);
            }
        }
    }
    for refused in report.refused.iter_mut().take(SHOWN_KINDS_MAX) {
        refused.find_line(files);
    }
    if let Some(target) = &options.quarantine {
        let exported = crate::runtime::quarantine::export(objects, target);
        report.quarantine_file = exported.map_err(|error| {
            RunError::Quarantine(format!(
                "{error}; only this file is missing, and the output of the job is not affected: \
                 correct this, and start the job again without `--fresh`"
            ))
        })?;
    }
    Ok(())
}

/// The error for a job that has finished, and of which a typed source has yielded no record.
fn all_refused(job: &Job, report: &Report) -> Option<RunError> {
    let has_finished = matches!(report.outcome, Outcome::Finished { .. });
    job.sources.iter().filter(|it| has_finished && it.connector.is_typed()).find_map(|source| {
        let tasks = report.tasks.iter().filter(|(_, task, _)| task.processor == source.processor);
        let records: u64 = tasks.map(|(_, _, figures)| figures.records_in).sum();
        let kinds = report.refused.iter().filter(|it| it.operator == source.name);
        let most = kinds.clone().max_by_key(|kind| kind.count)?.to_string();
        let is_all = kinds.map(|kind| kind.count).sum::<u64>() >= records;
        is_all.then(|| RunError::AllRefused { name: source.name.clone(), records, most })
    })
}

/// Opens the store with the epochs and the commit log of a job.
pub(crate) fn open_store(
    name: &str,
    folder: &Path,
    options: &RuntimeOptions,
) -> Result<JobStore, RunError> {
    if let Some(url) = &options.checkpoints {
        return remote(url, name, folder);
    }
    let objects = crate::runtime::drivers::store::local(folder).map_err(|error| {
        // Only the start of a job makes it.
        let reason = if folder.exists() { error.to_string() } else { "it does not exist".into() };
        RunError::StateFolder { folder: folder.into(), reason }
    })?;
    Ok(JobStore::local(objects, folder))
}

/// The folders with objects in a state folder.
const STATE_PARTS: [&str; 4] = ["log", "state", "quarantine", "output"];

/// Removes what interrupted writes have left in a state folder that only this process uses.
fn sweep(folder: &Path) {
    for part in STATE_PARTS.map(|part| folder.join(part)) {
        // A leftover does no harm.
        if let Err(error) = crate::runtime::drivers::store::sweep(&part, Duration::ZERO) {
            let part = part.display();
            tracing::debug!(target: "gear", "leftovers in {part} cannot be removed: {error}");
        }
    }
}

/// Runs the app master on this thread and the executors on others, until the app has ended.
fn execute(
    job: &Job,
    registry: &Registry,
    plan: AppPlan,
    total: Option<u64>,
    store: &JobStore,
    options: &RuntimeOptions,
    dashboard: Option<&Dashboard>,
) -> Result<Report, RunError> {
    let mut threads = Threads::start(store, registry, options.threads() as usize)?;
    let program = Arc::new(program(job, options));
    let count = threads.channels.executors.len();
    let memory = usize::try_from(options.memory()).unwrap_or(usize::MAX);
    crate::runtime::drivers::allocator::set_budget(memory);
    let mut shown = Vec::new();
    for number in 0..count {
        let show = Arc::new(executor::ExecutorStatus::default());
        shown.push(Arc::clone(&show));
        let thread = spawn(number, &program, memory / count, &threads.channels, show)?;
        threads.executors.push(thread);
    }
    let progress = Progress::new(job, total, options);
    let ended = master::run(plan, &threads.channels, &shown, progress, dashboard);
    if ended.has_failed() {
        print::before_quoting_records(Level::Error);
        // A function of the job may never return, and the user has to know the reason.
        drop(threads);
    } else {
        threads.end();
    }
    master::report(ended, &shown, &job.graph)
}

fn spawn(
    number: usize,
    program: &Arc<Program>,
    memory: usize,
    channels: &ThreadChannels,
    shown: Arc<executor::ExecutorStatus>,
) -> Result<JoinHandle<()>, RunError> {
    let id = ExecutorId(number as u32);
    let program = Arc::clone(program);
    let inbox = Arc::clone(&channels.executors[number]);
    let channels = channels.clone();
    std::thread::Builder::new()
        .name(format!("gear-executor-{number}"))
        .stack_size(EXECUTOR_STACK_BYTES)
        .spawn(move || {
            let executor = Executor::new(id, program, memory);
            let task = std::panic::AssertUnwindSafe(|| {
                executor::run(executor, &channels, &inbox, &shown);
            });
            if std::panic::catch_unwind(task).is_err() {
                let reason = format!(
                    "executor {number} panicked outside of a job's operator; unless a type of the \
                     job could not be serialized, this is a defect of Gear: please report it"
                );
                let task = TaskId::default();
                let attempt = gear_core::id::Attempt::default();
                let message =
                    gear_core::protocol::message::Message::Failed { task, attempt, reason };
                let from = Place::Executor(id);
                channels.master.send(Input::Message { from, message });
            }
        })
        .map_err(RunError::Thread)
}

/// Opens a job's folder in a checkpoint store, and checks that the store does what a commit log
/// needs.
fn remote(url: &str, job: &str, state: &Path) -> Result<JobStore, RunError> {
    let store = CheckpointStore::open(url)?;
    let runtime = local_runtime().map_err(RunError::Thread)?;
    erased::block_on(&runtime, store.probe(&format!("{:016x}", incarnation())))?;
    Ok(store.running_job(job, state.join(CACHE_NAME)))
}

pub(crate) fn state_folder(name: &str, options: &RuntimeOptions) -> PathBuf {
    options.state.clone().unwrap_or_else(|| Path::new("gear-state").join(name))
}

pub(crate) fn program(job: &Job, options: &RuntimeOptions) -> Program {
    let quarantine = match options.on_bad_record {
        BadRecord::Report | BadRecord::Keep => QuarantinePolicy::Keep,
        BadRecord::Fail => QuarantinePolicy::Fail,
    };
    let align = options.guarantee() == Guarantee::ExactlyOnce;
    let program = Program {
        graph: job.graph.clone(),
        factories: job.factories.clone(),
        options: TaskOptions { align, quarantine },
    };
    match options.guarantee() {
        Guarantee::AtMostOnce => program.at_most_once(),
        Guarantee::ExactlyOnce | Guarantee::AtLeastOnce => program,
    }
}

/// As much as a program's first thread has, on which the executors of a cluster run. Deeply nested
/// records need more than the usual 2 MiB when a job is built without optimization.
const EXECUTOR_STACK_BYTES: usize = 8 * 1_024 * 1_024;

/// How often a job asks whether a slow file system has listed its output folder.
const OUTPUT_POLL: Duration = Duration::from_millis(20);

/// Where the state of a job is. That names the owner of its output.
fn state_place(name: &str, state: &Path, options: &RuntimeOptions) -> String {
    match &options.checkpoints {
        Some(url) => format!("{url}, {name}"),
        None => std::path::absolute(state).unwrap_or_else(|_| state.into()).display().to_string(),
    }
}

/// Makes sure that a job without state can write to the places of its sinks. What a slow file
/// system has not answered within `most` is left out.
pub(crate) fn check_new_output(
    job: &Job,
    files: &mut AnyFiles,
    most: Option<Duration>,
) -> Result<(), RunError> {
    let began = Instant::now();
    let failed = |name: &str, reason| RunError::Output { name: name.into(), reason };
    for sink in &job.sinks {
        let mut check = || sink.connector.check(&sink.name, files);
        while !check().map_err(|reason| failed(&sink.name, reason))? {
            if most.is_some_and(|most| began.elapsed() >= most) {
                return Ok(());
            }
            std::thread::sleep(OUTPUT_POLL);
        }
        if let Some(SinkTarget::Files { folder, prefix }) = sink.connector.target() {
            let checked = gear_connectors::files::check_unstaged(&folder, &prefix, files);
            checked.map_err(|reason| failed(&sink.name, reason))?;
        }
    }
    Ok(())
}

/// A source that cannot be read a second time limits the guarantee, whatever the user asked for.
fn check_guarantee(job: &Job, options: &RuntimeOptions) -> Result<(), RunError> {
    for source in &job.sources {
        if !source.connector.rewinds() {
            if options.guarantee == Some(GuaranteeOption::ExactlyOnce) {
                return Err(RunError::NotRewindable(source.name.clone()));
            }
            let text = format!(
                "the source `{}` cannot be read a second time: a crash loses the records in flight",
                source.name
            );
            notice(Level::Warning, &text);
        }
    }
    for sink in &job.sinks {
        if !sink.connector.transactional() && options.guarantee() != Guarantee::AtMostOnce {
            let text = format!("the sink `{}` may repeat output after a crash", sink.name);
            notice(Level::Info, &text);
        }
    }
    Ok(())
}

/// The plan of a job whose executors are threads of this process.
pub(crate) fn plan(
    job: &Job,
    identity: Identity,
    options: &RuntimeOptions,
    files: &mut dyn Files,
) -> Result<AppPlan, RunError> {
    let placement = Placement::on_threads(&job.graph, options.threads());
    let planned = plan_job(job, identity, incarnation(), placement, files);
    let mut plan =
        planned.map_err(|SourceError { name, error }| RunError::Source { name, error })?;
    let interval = options.epoch_interval;
    plan.epoch_interval = (!interval.is_zero()).then_some(interval);
    plan.guarantee = options.guarantee();
    plan.drop_state = options.drop_state;
    (plan.fall_back, plan.write_again) = (options.fall_back, options.writes_again());
    (plan.keep_late, plan.in_any_order) = (options.keep_late, options.in_any_order);
    plan.keep_refused = options.on_bad_record == BadRecord::Keep;
    Ok(plan)
}

fn total_bytes(job: &Job, files: &mut dyn Files) -> Option<u64> {
    let totals: Option<Vec<u64>> =
        job.sources.iter().map(|source| source.connector.total_bytes(files)).collect();
    totals.map(|totals| totals.iter().sum())
}

/// A number that no other run of this job has. It tells which app master wrote a record of the
/// commit log.
fn incarnation() -> u64 {
    use std::hash::{BuildHasher as _, Hasher as _};
    // The hasher is keyed with entropy of the operating system.
    let mut hasher = std::collections::hash_map::RandomState::new().build_hasher();
    hasher.write_u32(std::process::id());
    hasher.write_i64(wall().0);
    hasher.finish()
}
