//! The harness: an app master and an executor, which each call runs until they have nothing to do.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::{
    JobPanic, RefusedRecords, Replacing, SimulatedClock, StandIns,
};
use gear_core::api::{self, Driver};
use gear_core::app::{AppMaster, Outcome, Stage};
use gear_core::common::backoff::Backoff;
use gear_core::common::limits::{
    EPOCH_INTERVAL_DEFAULT, QUESTION_BACKOFF_MAX, QUESTION_BACKOFF_MIN, SERVICE_SILENT_MAX_AT_END,
};
use gear_core::dataplane::checkpoint::record::{EpochRecord, Record};
use gear_core::dataplane::executor::{Activity, Executor};
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::flow::outputs::observer::observe_tasks;
use gear_core::dataplane::stand_in::{ErasedType, Recording};
use gear_core::dataplane::task::{Figures, World, decode_quarantine};
use gear_core::dsl::{App, Job, Settings};
use gear_core::effect::{Effect, IoError, IoRequest, Level, Notice, Place, Question};
use gear_core::id::{Epoch, ExecutorId, ProcessorId, TaskId};
use gear_core::protocol::message::Input;
use gear_core::protocol::metrics::WAITING_RECORDS;
use gear_core::time::{Duration, EventTime, Time, WallTime};

use super::store::{Store, StoreGuard};
use crate::job::command::{self, NoOptions};
use crate::job::embedded;
use crate::job::options::Result;
use crate::job::options::{BadRecord, RuntimeOptions};
use crate::runtime::drivers::requests::ServiceRequests;

/// After this many rounds a job must have nothing left to do: far more than the records of any test
/// need.
const ROUNDS_MAX: u32 = 10_000_000;
/// The name of the app.
const NAME: &str = "test";
/// The only executor.
const EXECUTOR: ExecutorId = ExecutorId(0);

/// A job that is run by hand; see the [module](super).
///
/// A method that runs the job panics if the job fails, unless its name begins with `try_`.
///
/// If the job has refused a record, the harness panics when it is dropped, unless the test has
/// chosen `BadRecord::Keep` with [`Setup::on_bad_record`], or got records from
/// [`Self::quarantined`]. The same holds for a late record that is quarantined; for those it is
/// enough to ask [`Self::late`].
///
/// If a source always has another record at once, such as a `generate::source()` that is unbounded,
/// `run` panics after 10 million rounds.
pub struct Harness {
    describe: Box<dyn Fn(u32) -> Result<Job>>,
    options: RuntimeOptions,
    pub(super) replacing: Rc<Replacing>,
    /// The savepoint of its capture.
    from: Option<String>,
    pub(super) job: Job,
    master: AppMaster,
    pub(super) executor: Executor,
    /// Messages that are not delivered yet, in order.
    mail: VecDeque<(Place, Input)>,
    pub(super) store: Arc<Store>,
    pub(super) disk: ModelDisk,
    requests: ServiceRequests,
    now: Time,
    wall: WallTime,
    /// The app master's time, which moves only when the test asks for an epoch.
    master_now: Time,
    starts: u64,
    notices: Vec<Notice>,
    pub(super) metric_names: BTreeSet<String>,
    refused: RefusedRecords,
    /// True once the test has shown that it thinks of bad records.
    expects_bad_records: Cell<bool>,
    /// True once it has asked for the quarantine. That may have been before their commit.
    has_looked: Cell<bool>,
    /// True once it has counted late records.
    has_counted_late: bool,
    /// How much time has to pass until a request is retried whose function has panicked.
    skipped_backoff: Option<Duration>,
    /// The operator and the reason of the last request that has failed.
    failed_request: Option<(Arc<str>, String)>,
    /// True once the time has been skipped for which the last records wait for a service.
    has_skipped_silence: bool,
    /// The sinks that have got records since the last start; none before the job has run.
    pub(super) fed_sinks: Option<BTreeSet<String>>,
    /// The sinks at which the test has last looked while all their records still waited.
    pub(super) seen_too_early: RefCell<BTreeSet<String>>,
}

impl Drop for Harness {
    fn drop(&mut self) {
        let is_told = self.expects_bad_records.get() || std::thread::panicking();
        // A strict job has failed with the record that it would have quarantined.
        if let Some(refused) = self.refused.worst().filter(|_| !is_told && !self.is_strict()) {
            panic!(
                "{refused}\n  if the test expects bad records, look at `quarantined()` after an \
                 epoch, or add .on_bad_record(BadRecord::Keep)"
            );
        }
        // A capture has the late records of production, and a job that fails has said why.
        let has_failed = matches!(self.master.outcome(), Some(Outcome::Failed(_)));
        let expects_late = is_told || self.has_counted_late || self.from.is_some() || has_failed;
        if let Some(late) = self.refused.first_late().filter(|_| !expects_late) {
            panic!(
                "{late}\n  if the test expects late records, look at `late(name)`, or add \
                 .on_bad_record(BadRecord::Keep)"
            );
        }
        if let Some((operator, reason)) = self.failed_request.take().filter(|_| !is_told) {
            let figures = self.executor.task_figures().into_values().flat_map(|it| it.connector);
            let mut own = figures.filter(|it| *it.of == *operator && it.name == WAITING_RECORDS);
            assert!(
                own.all(|it| it.value == 0),
                "a record still waits in `{operator}`, because its request has failed: {reason}\n  \
                 call `advance` until it is retried, or add .on_bad_record(BadRecord::Keep)"
            );
        }
        if let Some(panic) =
            self.refused.first_panic().filter(|_| !is_told && !self.has_looked.get())
        {
            panic.warn("`quarantined()` after an epoch");
        }
        self.refused.warn_if_not_repeated();
        if !has_failed && !std::thread::panicking() {
            self.check_last_looks();
        }
    }
}

/// A harness that is being set up; made by [`Harness::setup`].
pub struct Setup<O, F> {
    job_options: O,
    describe: F,
    options: RuntimeOptions,
    disk: ModelDisk,
    stand_ins: StandIns,
    wall: Option<WallTime>,
    expects_bad_records: bool,
}

impl<O: Clone + 'static, F: Fn(&mut App<O>) -> Result<()> + 'static> Setup<O, F> {
    /// Number of tasks of each processor that does not set its own; 1 by default.
    #[must_use]
    pub const fn parallelism(mut self, parallelism: u32) -> Self {
        self.options.parallelism = Some(parallelism);
        self
    }

    /// What happens to a record that cannot be decoded or whose operator panics.
    #[must_use]
    pub const fn on_bad_record(mut self, policy: BadRecord) -> Self {
        self.options.on_bad_record = policy;
        self.expects_bad_records = matches!(policy, BadRecord::Keep);
        self
    }

    /// A file that the job can read.
    #[must_use]
    pub fn file(mut self, path: &str, content: impl Into<Vec<u8>>) -> Self {
        self.disk.put(path, content);
        self
    }

    /// Replaces the source of this name by one that reads these records, and then ends. They have
    /// the type that the source yields, so its decoder does not run. A [`Recording`] can also have
    /// partitions, event times, malformed bytes, and records that borrow.
    #[must_use]
    pub fn input(mut self, source: &str, records: impl Into<Recording>) -> Self {
        self.stand_ins.recordings.insert(source.to_owned(), Arc::new(records.into()));
        self
    }

    /// Replaces the source of this name by one that reads what the test pushes, step by step.
    #[must_use]
    pub fn pushed_input<T: api::Record>(mut self, source: &str, input: &super::Input<T>) -> Self {
        self.stand_ins.sources.insert(source.to_owned(), (ErasedType::of::<T>(), input.stand_in()));
        self
    }

    /// Replaces the sink of this name by a transactional one, whose records [`Harness::output`]
    /// returns. The format and the functions of the real sink do not run.
    #[must_use]
    pub fn output(mut self, sink: &str) -> Self {
        self.stand_ins.sinks.insert(sink.to_owned());
        self
    }

    /// Starts from what `JOB --capture DIR` has saved: the state of an epoch, and the input that
    /// followed it. All sources are replaced. They end only if the real ones have, so that no
    /// window fires early; [`Harness::epoch`] commits the output. Operators first get the records
    /// that they had quarantined.
    #[must_use]
    pub fn capture(mut self, folder: impl AsRef<Path>) -> Self {
        self.stand_ins.load_capture(folder.as_ref());
        self
    }

    /// A model of a server, which stands in for the driver with the same name. The job never uses
    /// the real one.
    #[must_use]
    pub fn driver(mut self, model: impl Driver) -> Self {
        self.disk.offer(model);
        self
    }

    /// The wall-clock time at the beginning; by default 1970, or that of the capture.
    #[must_use]
    pub const fn wall(mut self, wall: WallTime) -> Self {
        self.wall = Some(wall);
        self
    }

    /// Starts the job: every task is restored and waits for records.
    ///
    /// # Errors
    /// What is wrong with the job, or why it cannot start.
    pub fn start(self) -> Result<Harness> {
        let Self { job_options, describe, options, mut disk, stand_ins, wall, .. } = self;
        let (replacing, capture) = (stand_ins.replacing(None), stand_ins.capture());
        let (replacer, key_groups) = (Rc::clone(&replacing), stand_ins.key_groups());
        let (refused, captured) = (RefusedRecords::default(), capture.cloned());
        let observer = refused.clone();
        let describe = Box::new(move |parallelism| {
            let settings = Settings { parallelism, key_groups };
            let mut job = command::build(NAME, job_options.clone(), settings, |app| {
                app.set_replacer(Rc::clone(&replacer) as _);
                describe(app)
            })?;
            captured.iter().for_each(|capture| capture.give_quarantined(&mut job));
            let observer = observer.clone();
            observe_tasks(&mut job.factories, move |_| Box::new(observer.clone()));
            Result::Ok(job)
        });
        let job = describe(options.parallelism())?;
        replacing.check(&[&job], &disk)?;
        let from = stand_ins.savepoint();
        let (master, executor) = machines(&job, &options, from.clone(), 1, &mut disk)?;
        let mut harness = Harness {
            describe,
            options,
            replacing,
            from,
            job,
            master,
            executor,
            mail: VecDeque::new(),
            store: Store::new(capture.iter().flat_map(|capture| capture.savepoint()).collect()),
            disk,
            requests: ServiceRequests::default(),
            now: Time::ZERO,
            wall: wall.or(capture.map(|capture| capture.wall)).unwrap_or(WallTime(0)),
            master_now: Time::ZERO,
            starts: 1,
            notices: Vec::new(),
            metric_names: BTreeSet::new(),
            refused,
            expects_bad_records: Cell::new(self.expects_bad_records),
            has_looked: Cell::new(false),
            has_counted_late: false,
            skipped_backoff: None,
            failed_request: None,
            has_skipped_silence: false,
            fed_sinks: None,
            seen_too_early: RefCell::default(),
        };
        harness.begin()?;
        Ok(harness)
    }
}

impl Harness {
    /// A job without options, with one task for each processor, started.
    ///
    /// # Errors
    /// What is wrong with the job, or why it cannot start.
    pub fn new(describe: impl Fn(&mut App<NoOptions>) -> Result<()> + 'static) -> Result<Self> {
        Self::setup(describe).start()
    }

    /// A job without options of its own.
    pub fn setup<F>(describe: F) -> Setup<NoOptions, F>
    where
        F: Fn(&mut App<NoOptions>) -> Result<()> + 'static,
    {
        Self::setup_with(NoOptions {}, describe)
    }

    /// A job with its options.
    pub fn setup_with<O, F>(options: O, describe: F) -> Setup<O, F>
    where
        O: Clone + 'static,
        F: Fn(&mut App<O>) -> Result<()> + 'static,
    {
        let (job_options, parallelism) = (options, Some(1));
        let options = RuntimeOptions { parallelism, threads: Some(1), ..RuntimeOptions::default() };
        let (disk, stand_ins) = (ModelDisk::new(0), StandIns::default());
        Setup {
            job_options,
            describe,
            options,
            disk,
            stand_ins,
            wall: None,
            expects_bad_records: false,
        }
    }

    fn begin(&mut self) -> Result<()> {
        for warning in &self.job.warnings {
            let notice = Notice { level: Level::Warning, text: warning.to_string() };
            if !self.notices.contains(&notice) {
                self.notices.push(notice);
            }
        }
        let mut fx = Vec::new();
        self.master.handle(self.master_now, Input::Start, &mut fx);
        self.perform(Place::AppMaster, fx);
        let is_under_way = |stage| matches!(stage, Stage::New | Stage::Opening | Stage::Deploying);
        while is_under_way(self.master.stage()) {
            self.round();
        }
        self.check()
    }

    /// Runs the job until it has nothing to do: it waits for input or for a timer, or has finished.
    pub fn run(&mut self) {
        self.try_run().unwrap_or_else(|error| panic!("{error}"));
    }

    /// Like [`Self::run`], but returns an error instead of panicking.
    ///
    /// # Errors
    /// Why the job has failed.
    pub fn try_run(&mut self) -> Result<()> {
        // A source that had no data looks for more only at a later time.
        self.now = self.now + Duration::from_nanos(1);
        for _ in 0..ROUNDS_MAX {
            if !self.round() {
                let Some(backoff) = self.skipped_backoff.take() else {
                    self.fed_sinks = Some(self.find_fed_sinks());
                    return self.check();
                };
                self.now = self.now + backoff;
            }
        }
        Err("the job never becomes idle: a source without data must return `Advance::Wait`".into())
    }

    /// Moves the clock forward, then runs the job: wall-clock timers fire, and partitions become
    /// idle.
    pub fn advance(&mut self, span: Duration) {
        self.now = self.now + span;
        self.wall = self.wall + span;
        self.run();
    }

    /// Runs the job, then takes and commits an epoch. Returns the epoch's number, or that of the
    /// last one if the job has finished.
    pub fn epoch(&mut self) -> u64 {
        self.run();
        let before = self.committed();
        while self.master.outcome().is_none() && self.committed() == before {
            self.master_now = self.master_now + EPOCH_INTERVAL_DEFAULT;
            self.run();
        }
        self.committed().0
    }

    /// Simulates a crash: everything that is not committed is lost, and the job restarts from its
    /// last epoch.
    pub fn crash_and_restore(&mut self) {
        self.crash_and_restore_with(self.options.parallelism());
    }

    /// Like [`Self::crash_and_restore`], with another parallelism.
    pub fn crash_and_restore_with(&mut self, parallelism: u32) {
        self.try_crash_and_restore_with(parallelism).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Like [`Self::crash_and_restore_with`], but returns an error instead of panicking.
    ///
    /// # Errors
    /// Why the job cannot continue.
    pub fn try_crash_and_restore_with(&mut self, parallelism: u32) -> Result<()> {
        self.options.parallelism = Some(parallelism);
        // The names of its metrics stay known.
        _ = self.metrics();
        self.starts += 1;
        self.mail.clear();
        self.fed_sinks = Some(BTreeSet::new());
        self.disk.crash();
        self.job = (self.describe)(parallelism)?;
        (self.master, self.executor) =
            machines(&self.job, &self.options, self.from.clone(), self.starts, &mut self.disk)?;
        self.begin()
    }

    /// True if the input has ended and all output is committed.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        let outcome = self.master.outcome();
        matches!(outcome, Some(Outcome::Finished { .. } | Outcome::AlreadyFinished { .. }))
    }

    /// The number of the last committed epoch; 0 if there is none.
    #[must_use]
    pub fn committed(&self) -> Epoch {
        match self.master.outcome() {
            Some(Outcome::AlreadyFinished { epoch }) => *epoch,
            _ => self.master.committed().unwrap_or_default(),
        }
    }

    /// The wall-clock time.
    #[must_use]
    pub const fn wall(&self) -> WallTime {
        self.wall
    }

    /// The event time that all tasks of a processor have reached. A processor has the name of its
    /// first operator.
    ///
    /// # Panics
    /// If the job has no processor of this name.
    pub fn clock(&mut self, uid: &str) -> EventTime {
        self.figures(uid).into_iter().map(|figures| figures.clock).min().unwrap_or(EventTime::MIN)
    }

    /// Size of a processor's state, in bytes.
    ///
    /// # Panics
    /// If the job has no processor of this name.
    pub fn state_bytes(&mut self, uid: &str) -> u64 {
        self.figures(uid).iter().map(|figures| figures.state_bytes).sum()
    }

    /// Records that came too late for a processor, since the last start.
    ///
    /// # Panics
    /// If the job has no processor of this name.
    pub fn late(&mut self, uid: &str) -> u64 {
        self.has_counted_late = true;
        self.figures(uid).iter().map(|figures| figures.late).sum()
    }

    /// The metrics of each task of a processor.
    ///
    /// # Panics
    /// If the job has no processor of this name.
    pub fn figures(&mut self, uid: &str) -> Vec<Figures> {
        let id = self.processor(uid).unwrap_or_else(|error| panic!("{error}"));
        let all = self.executor.figures().into_iter();
        all.filter(|(task, _)| task.processor == id).map(|(_, figures)| figures).collect()
    }

    /// The processor of this name.
    pub(super) fn processor(&self, uid: &str) -> Result<ProcessorId, String> {
        let graph = &self.job.graph;
        if let Some((id, _)) = graph.with_ids().find(|(_, it)| it.uid == uid) {
            return Ok(id);
        }
        let mut processors = graph.processors.iter();
        Err(match processors.find(|it| it.operators.iter().any(|name| name == uid)) {
            Some(it) => format!("`{uid}` has no state of its own: it is fused with `{}`", it.uid),
            None => {
                let known: Vec<_> =
                    graph.processors.iter().map(|it| format!("`{}`", it.uid)).collect();
                format!("the job has no operator `{uid}`, only {}", known.join(", "))
            }
        })
    }

    /// The records that were quarantined in committed epochs.
    ///
    /// # Panics
    /// If what was stored cannot be read.
    #[must_use]
    pub fn quarantined(&self) -> Vec<Quarantined> {
        self.has_looked.set(true);
        let (Some(record), store) = (self.record(), self.store.objects()) else { return vec![] };
        let objects = store.iter().filter(|(name, _)| record.aside.holds(name));
        let decode =
            |(_, bytes): (_, &Vec<u8>)| decode_quarantine(bytes).expect("it was stored so");
        let records: Vec<_> = objects.flat_map(decode).collect();
        self.expects_bad_records.update(|it| it || !records.is_empty());
        records
    }

    /// The notices that the job has given its user so far. The warnings about its graph come first,
    /// each of them once.
    #[must_use]
    pub fn notices(&self) -> &[Notice] {
        &self.notices
    }

    /// The disk that the job reads from and writes to.
    pub const fn disk(&mut self) -> &mut ModelDisk {
        &mut self.disk
    }

    /// The record of the last committed epoch.
    pub(super) fn record(&self) -> Option<Box<EpochRecord>> {
        let store = self.store.objects();
        let log = store.iter().rev().filter(|(name, _)| name.starts_with("log/"));
        log.filter_map(|(_, bytes)| Record::decode(bytes).ok()).find_map(|record| match record {
            Record::Epoch(record) => Some(Box::new(record)),
            _ => None,
        })
    }

    const fn is_strict(&self) -> bool {
        matches!(self.options.on_bad_record, BadRecord::Fail)
    }

    /// Waits for a service, so that each run is the same. A strict test does not have to let time
    /// pass until a panic has used up its retries.
    fn ask(&mut self, task: TaskId, question: Question) -> Result<Vec<u8>, IoError> {
        let backoff = Backoff::new(QUESTION_BACKOFF_MIN, QUESTION_BACKOFF_MAX);
        let pause = (!question.is_last).then_some(backoff.pause(question.failures));
        let operator = Arc::clone(&question.operator);
        let answer = self.requests.wait(task, question);
        if let Err(error) = &answer {
            self.failed_request = Some((Arc::clone(&operator), error.reason.clone()));
        }
        if let Some(panic) = answer.as_ref().err().and_then(|it| JobPanic::take(&it.reason)) {
            let is_first = |skipped: &mut bool| !std::mem::replace(skipped, true);
            let pause = pause.or_else(|| {
                is_first(&mut self.has_skipped_silence).then_some(SERVICE_SILENT_MAX_AT_END)
            });
            self.skipped_backoff = self.skipped_backoff.max(pause.filter(|_| self.is_strict()));
            self.refused.add_request(&operator, panic.clone());
            panic.resume();
        }
        answer
    }

    fn check(&self) -> Result<()> {
        let Some(Outcome::Failed(failure)) = self.master.outcome() else { return Ok(()) };
        Err(match self.refused.worst().filter(|it| it.place.is_some() && self.is_strict()) {
            Some(panic) => format!("{panic}\n{failure}").into(),
            None => failure.to_string().into(),
        })
    }

    /// Delivers all messages and gives each task a time slice; false if there was nothing to do.
    fn round(&mut self) -> bool {
        let mut busy = false;
        while let Some((to, input)) = self.mail.pop_front() {
            busy = true;
            self.deliver(to, input);
        }
        if self.master.next_timeout().is_some_and(|(at, _)| at <= self.master_now) {
            busy = true;
            let mut fx = Vec::new();
            self.master.handle(self.master_now, Input::Timeout, &mut fx);
            self.perform(Place::AppMaster, fx);
        }
        if self.executor.is_stopped() {
            return busy || !self.mail.is_empty();
        }
        let mut fx = Vec::new();
        let Self { now, wall, disk, store, .. } = self;
        let simulated = SimulatedClock::show(*wall);
        let mut world =
            World { now: *now, wall: *wall, files: disk, guard: &mut StoreGuard(store) };
        let activity = self.executor.run(&mut world, &mut fx);
        drop(simulated);
        self.perform(Place::Executor(EXECUTOR), fx);
        let waits = match activity {
            Activity::Busy => false,
            Activity::Idle(until) => until.is_none_or(|until| until > self.now),
        };
        busy || !waits || !self.mail.is_empty()
    }

    fn deliver(&mut self, to: Place, input: Input) {
        let mut fx = Vec::new();
        match to {
            Place::AppMaster => self.master.handle(self.master_now, input, &mut fx),
            Place::Executor(_) => {
                let Self { now, wall, disk, store, .. } = self;
                let simulated = SimulatedClock::show(*wall);
                let mut world =
                    World { now: *now, wall: *wall, files: disk, guard: &mut StoreGuard(store) };
                self.executor.handle(input, &mut world, &mut fx);
                drop(simulated);
            }
        }
        self.perform(to, fx);
    }

    fn perform(&mut self, from: Place, fx: Vec<Effect>) {
        for effect in fx {
            match effect {
                Effect::Send { to, message } => {
                    self.mail.push_back((to, Input::Message { from, message }));
                }
                Effect::Store { token, request } => {
                    let reply = request.perform(&mut self.store.objects());
                    self.mail.push_back((from, Input::Stored { token, reply }));
                }
                Effect::Io { task, token, request } => {
                    let result = match request {
                        IoRequest::Ask(question) => self.ask(task, question),
                        request => self.disk.answer(self.starts, task, &request),
                    };
                    self.mail.push_back((from, Input::IoDone { task, token, result }));
                }
                Effect::Notice(notice) => self.notices.push(notice),
            }
        }
    }
}

/// The app master and the executor of a job, for its `start`-th start.
fn machines(
    job: &Job,
    options: &RuntimeOptions,
    from: Option<String>,
    start: u64,
    disk: &mut ModelDisk,
) -> Result<(AppMaster, Executor)> {
    let identity = embedded::Arguments::default().identity(&job.graph.name);
    let mut plan = embedded::plan(job, identity, options, disk)?;
    (plan.incarnation, plan.from) = (start, from);
    let program = Arc::new(embedded::program(job, options));
    Ok((AppMaster::new(plan), Executor::new(EXECUTOR, program, 0)))
}
