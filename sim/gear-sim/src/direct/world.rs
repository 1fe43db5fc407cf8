//! The event queue: the processes, their store and disk, and the faults.

use std::collections::BTreeMap;

use gear_connectors::driver::services;
use gear_connectors::kafka::model::ProducerFaults;
use gear_connectors::model::ModelDisk;
use gear_core::app::{EarlierRuns, Failure, NextRun, Outcome, RerunRefusal};
use gear_core::cluster::host::Faults;
use gear_core::dataplane::checkpoint::record::{FOLDER, Record, number_of};
use gear_core::dataplane::executor::Activity;
use gear_core::effect::{Effect, IoError, IoRequest, Place, StoreReply, StoreRequest};
use gear_core::id::{ExecutorId, TaskId, Token};
use gear_core::protocol::message::{Input, Message};
use gear_core::time::{Time, WallTime};

use super::backfill::Backfill;
use super::config::Config;
use super::crashes::Ambush;
use super::disk::Disk;
use super::guard::catch;
use super::process::{Process, built};
use super::store::Store;
use super::trace;
use crate::cluster::{Brokers, FaultKind, Paced};
use crate::oracle::channels::Channels;
use crate::oracle::commits::Commits;
use crate::random::{Part, Random};
use crate::steps::{CommitStep, Crashes};
use crate::trace::Trace;
use crate::workload::logs::Programs;

/// An event in the queue.
#[derive(Debug)]
pub(super) enum Event {
    /// A process starts.
    Begin,
    /// A machine gets an input.
    Hear { place: Place, input: Input },
    /// An executor takes its turn.
    Turn { executor: usize },
    /// A deadline of the app master is due.
    Timeout,
    /// A request reaches the store.
    Store { place: Place, token: Token, request: StoreRequest },
    /// The disk carries out a request. The task gets the answer at `answer`.
    Disk { task: TaskId, place: Place, token: Token, request: IoRequest, answer: Time },
    /// The disk answers, which makes the change durable.
    Settled { task: TaskId, place: Place, token: Token, change: u64 },
    /// A transaction has reached its timeout.
    Expire { id: String, number: u64 },
    /// The user asks for a stop.
    Stop,
    /// A process that was thought dead really dies.
    Lay,
    /// The input gets another partition.
    Grow,
    /// Checks whether a job that never ends has processed its whole input.
    Look,
    /// Ends such a job, some time after that.
    Leave,
    /// A program writes to a log that the job follows.
    Write,
}

/// The process, its services, and everything that the simulator counts.
pub(crate) struct World<'c, F: Faults> {
    pub(super) config: &'c Config,
    /// The budget and the manners of the sources, if the job reads history.
    pub(super) backfill: Option<&'c Backfill>,
    pub(crate) now: Time,
    pub(super) queue: BTreeMap<(Time, u64), (u64, Event)>,
    sequence: u64,
    pub(super) processes: Vec<Process<F>>,
    /// The latest process. Earlier ones may still run as zombies.
    pub(super) current: u64,
    pub(crate) store: Store,
    pub(crate) disk: Disk,
    /// The Kafka of a job that reads and writes topics.
    pub(crate) brokers: Option<Brokers>,
    /// What the sources read.
    pub(super) files: ModelDisk,
    /// The programs whose logs the job follows.
    pub(super) programs: Option<Programs>,
    /// When one of the logs changed last, or a process started.
    pub(super) last_change: Time,
    /// The process that the user has stopped for good.
    pub(super) leaves: Option<u64>,
    pub(super) random: Random,
    /// Draws what retention removes. It is separate, so that retention does not change the other
    /// draws.
    pub(super) removals: Random,
    /// Draws when new partitions appear.
    pub(super) additions: Random,
    pub(crate) trace: Trace,
    pub(crate) commits: Commits,
    channels: Channels,
    /// After which steps of a commit processes were lost.
    pub(super) crashes_at: Crashes,
    /// The step of a commit after which the next process is lost.
    pub(super) ambush: Ambush,
    /// Effects until the next crash; `None` if there are no more crashes.
    pub(super) crash_in: Option<u64>,
    pub(super) crashes: u64,
    stops: u64,
    disk_failures: u64,
    /// How many epochs had committed when the sources that wait now began to.
    pub(super) waits_since: Option<u64>,
    /// How many records the sources had read when that last changed, the epochs, and the time.
    pub(super) last_read: (u64, u64, Time),
    /// The time of the last fault.
    pub(crate) last_fault: Time,
    pub(crate) fired: BTreeMap<&'static str, u64>,
    pub(crate) rare: BTreeMap<&'static str, u64>,
    pub(crate) events: u64,
    pub(crate) violations: Vec<String>,
    fx: Vec<Effect>,
    /// How the last process ended, if no other one will be started.
    pub(crate) finished: Option<Outcome>,
}

/// After this many events, the run is taken for an endless loop.
pub(super) const EVENTS_MAX: u64 = 3_000_000;

impl<'c, F: Faults> World<'c, F> {
    pub(super) fn new(config: &'c Config, backfill: Option<&'c Backfill>, trace: Trace) -> Self {
        let mut random = Part::EmbeddedRun.random(config.seed);
        let crash_in =
            (config.faults.crashes > 0).then(|| random.below(config.faults.crash_effects) + 1);
        let brokers = config.topics.as_ref().map(|topics| {
            let cluster = topics.cluster(&config.sources, &built(config, backfill, 0));
            Brokers::new(cluster, *topics)
        });
        let mut files = ModelDisk::new(config.seed);
        if let Some(brokers) = &brokers {
            brokers.offer(&mut files, config.seed);
        }
        Self {
            disk: Disk::new(config.seed),
            config,
            backfill,
            now: Time::ZERO,
            queue: BTreeMap::new(),
            sequence: 0,
            processes: Vec::new(),
            current: 0,
            store: Store::default(),
            brokers,
            files,
            programs: config.logs.map(|_| Programs::new(config.seed, &config.sources)),
            last_change: Time::ZERO,
            leaves: None,
            random,
            removals: Part::EmbeddedRetention.random(config.seed),
            additions: Part::EmbeddedNewPartitions.random(config.seed),
            trace,
            commits: Commits::default(),
            channels: Channels::default(),
            crashes_at: Crashes::default(),
            ambush: Ambush::new(config),
            crash_in,
            crashes: config.faults.crashes,
            stops: config.faults.stops,
            disk_failures: config.faults.disk_failures,
            waits_since: None,
            last_read: (0, 0, Time::ZERO),
            last_fault: Time::ZERO,
            fired: BTreeMap::new(),
            rare: BTreeMap::new(),
            events: 0,
            violations: Vec::new(),
            fx: Vec::new(),
            finished: None,
        }
    }

    /// Runs until the job has finished, a rule is broken, or nothing can happen any more.
    pub(crate) fn run(&mut self) {
        self.start_process();
        self.begin_growth();
        self.begin_logs();
        self.drain();
    }

    /// What a run that starts now would do first, according to the log.
    pub(crate) fn next_run(&mut self) -> Result<NextRun, RerunRefusal> {
        let runs = self.earlier_runs();
        let job = built(self.config, self.backfill, 0).job;
        runs.next(&job, WallTime(i64::MAX), &mut self.files, &mut |_, _| Ok(None))
    }

    pub(super) fn earlier_runs(&mut self) -> EarlierRuns {
        let listed = self.store.perform(&StoreRequest::List { prefix: FOLDER.into() });
        let StoreReply::Names(names) = listed else { return EarlierRuns::default() };
        let record = |name: &String| {
            Some((number_of(name)?, Record::decode(self.store.get(name).unwrap_or_default())))
        };
        EarlierRuns::of(&names.iter().filter_map(record).collect())
    }

    /// Starts the finished job once more.
    pub(crate) fn run_again(&mut self) -> Option<Outcome> {
        self.finished = None;
        self.start_process();
        self.drain();
        self.finished.take()
    }

    fn drain(&mut self) {
        while self.finished.is_none() && self.violations.is_empty() {
            let Some(((at, _), (process, event))) = self.queue.pop_first() else {
                self.stuck("no event is left");
                return;
            };
            self.now = at;
            if at > self.last_fault + self.config.patience().since(Time::ZERO) {
                self.stuck("too much time has passed since the last fault");
                return;
            }
            if self.events > EVENTS_MAX {
                self.stuck("the run does not end: too many events");
                return;
            }
            self.happen(process, event);
        }
    }

    fn stuck(&mut self, how: &str) {
        let process = &mut self.processes[self.current as usize];
        let status = process.master.status(self.now);
        let tasks: Vec<String> = process
            .executors
            .iter_mut()
            .flat_map(|executor| {
                let names: Vec<_> =
                    (0..executor.task_count()).filter_map(|at| executor.task_name(at)).collect();
                let figures = executor.figures();
                let waiting = names.into_iter().zip(figures);
                let waiting = waiting.filter(|(_, (_, figures))| !figures.ended);
                waiting.map(|(name, _)| name).collect::<Vec<_>>()
            })
            .collect();
        let now = self.now;
        let violation = format!("liveness: {how} at {now}: {status:?}; not ended: {tasks:?}");
        self.violations.push(violation);
    }

    pub(super) fn at(&mut self, at: Time, process: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((at.max(self.now), self.sequence), (process, event));
    }

    /// A random time within `most` nanoseconds from now.
    pub(super) fn soon(&mut self, most: u64) -> Time {
        Time(self.now.0 + 1 + self.random.below(most))
    }

    pub(super) fn count(&mut self, fault: &'static str) {
        *self.fired.entry(fault).or_default() += 1;
        self.last_fault = self.now;
    }

    pub(super) fn seen(&mut self, what: &'static str) {
        *self.rare.entry(what).or_default() += 1;
    }

    pub(super) fn start_process(&mut self) {
        let number = self.processes.len() as u64;
        self.files.close();
        // It may run on another machine.
        self.files.mount_again();
        self.write_meanwhile();
        self.processes.push(Process::new(self.config, self.backfill, number, &mut self.files));
        self.current = number;
        self.trace.note(self.now, "a process starts", &[number]);
        let at = self.soon(1_000_000);
        self.at(at, number, Event::Begin);
        if self.stops > 0 {
            self.stops -= 1;
            let at = self.soon(200_000_000);
            self.at(at, number, Event::Stop);
        }
    }

    pub(super) fn happen(&mut self, number: u64, event: Event) {
        let alive = self.processes[number as usize].alive;
        match event {
            // The store is another machine: it also carries out the requests of dead processes.
            Event::Store { place, token, request } => self.store(number, place, token, &request),
            Event::Expire { id, number } => {
                if self.brokers.as_ref().is_some_and(|brokers| brokers.expire(&id, number)) {
                    self.count(FaultKind::TransactionTimeout.name());
                }
            }
            Event::Grow => self.grow(),
            Event::Write => self.write(),
            Event::Look if self.programs.is_some() => self.look_for_lines(),
            Event::Leave if self.programs.is_some() => self.leave(number),
            Event::Look => self.look_whether_through(),
            Event::Leave => self.finished = Some(Outcome::Stopped { epoch: None }),
            _ if !alive => {}
            Event::Begin => self.hear(number, Place::AppMaster, Input::Start),
            Event::Hear { place, input } => self.hear(number, place, input),
            Event::Turn { executor } => self.turn(number, executor),
            Event::Timeout => {
                let process = &mut self.processes[number as usize];
                process.timeout = None;
                let due = process.master.next_timeout().is_some_and(|(at, _)| at <= self.now);
                if due {
                    self.hear(number, Place::AppMaster, Input::Timeout);
                } else {
                    self.settle_timeout(number);
                }
            }
            Event::Disk { task, place, token, request, answer } => {
                self.disk(number, task, place, token, &request, answer);
            }
            Event::Settled { task, place, token, change } => {
                self.disk.settle(change);
                let result = Ok(Vec::new());
                self.answer_disk(number, place, Input::IoDone { task, token, result });
            }
            Event::Stop => {
                self.count("stop");
                self.hear(number, Place::AppMaster, Input::Stop);
            }
            Event::Lay => {
                if self.processes[number as usize].zombie {
                    self.processes[number as usize].alive = false;
                    self.trace.note(self.now, "a zombie dies", &[number]);
                }
            }
        }
    }

    pub(super) fn hear(&mut self, number: u64, place: Place, input: Input) {
        self.events += 1;
        trace::input(&mut self.trace, self.now, number, place_number(place), &input);
        let (mut fx, reads) = (std::mem::take(&mut self.fx), self.reads());
        let process = &mut self.processes[number as usize];
        let mut files = Paced {
            disk: &mut self.files,
            reads,
            has_read: None,
            programs: self.programs.as_mut(),
        };
        if let Err(panic) = catch(|| process.hear(self.now, &mut files, place, input, &mut fx)) {
            self.violations.push(format!("a machine panicked: {panic}"));
            return;
        }
        self.perform(number, place, &mut fx);
        self.fx = fx;
        if !self.processes[number as usize].alive {
            return;
        }
        match place {
            Place::AppMaster => {
                self.settle_timeout(number);
                self.check_outcome(number);
            }
            Place::Executor(id) => self.settle_turn(number, id.0 as usize, None),
        }
    }

    fn turn(&mut self, number: u64, executor: usize) {
        let due = self.processes[number as usize].turns[executor];
        if due.is_none_or(|due| due > self.now) {
            return;
        }
        self.events += 1;
        let single = self.random.permille(self.config.faults.single_turns);
        let (mut fx, reads) = (std::mem::take(&mut self.fx), self.reads());
        let has_faults = self.config.faults.store_failures > 0;
        let process = &mut self.processes[number as usize];
        process.turns[executor] = None;
        let random = &mut self.random;
        let mut files = Paced {
            disk: &mut self.files,
            reads,
            has_read: None,
            programs: self.programs.as_mut(),
        };
        let random = single.then_some(random);
        let turn = || catch(|| process.turn(self.now, &mut files, executor, random, &mut fx));
        let turn = crate::pages::with_store(&mut self.store, has_faults, turn);
        let activity = match turn {
            Ok(activity) => activity,
            Err(panic) => {
                self.violations.push(format!("a machine panicked: {panic}"));
                return;
            }
        };
        if single {
            *self.fired.entry("single turn").or_default() += 1;
        }
        self.perform(number, Place::Executor(ExecutorId(executor as u32)), &mut fx);
        self.fx = fx;
        if !self.processes[number as usize].alive {
            return;
        }
        self.watch_backfill();
        match activity {
            Activity::Busy => self.settle_turn(number, executor, None),
            Activity::Idle(Some(until)) => self.settle_turn(number, executor, Some(until)),
            Activity::Idle(None) => {}
        }
    }

    /// Plans the next time slice of an executor: soon, or at a given time.
    fn settle_turn(&mut self, number: u64, executor: usize, until: Option<Time>) {
        let soon = self.soon(self.config.slow.turn);
        let at = until.map_or(soon, |until| until.max(soon));
        let settled = &mut self.processes[number as usize].turns[executor];
        if settled.is_none_or(|settled| at < settled) {
            *settled = Some(at);
            self.at(at, number, Event::Turn { executor });
        }
    }

    fn settle_timeout(&mut self, number: u64) {
        let process = &mut self.processes[number as usize];
        let Some((at, _)) = process.master.next_timeout() else { return };
        if process.timeout.is_none_or(|settled| at < settled) {
            process.timeout = Some(at);
            self.at(at, number, Event::Timeout);
        }
    }

    /// Carries out effects one after the other. The process may die between any two of them.
    fn perform(&mut self, number: u64, place: Place, fx: &mut Vec<Effect>) {
        for effect in fx.drain(..) {
            if !self.processes[number as usize].alive {
                break;
            }
            trace::effect(&mut self.trace, self.now, number, place_number(place), &effect);
            match effect {
                Effect::Send { to, message } => self.send(number, place, to, message),
                Effect::Store { token, request } => {
                    let at = self.store_time();
                    self.at(at, number, Event::Store { place, token, request });
                }
                Effect::Io { task, token, request } => {
                    self.ask_outside(number, task, place, token, request);
                }
                Effect::Notice(notice) => self.told(&notice.text),
            }
            if number == self.current {
                self.maybe_crash();
            }
        }
        fx.clear();
    }

    fn send(&mut self, number: u64, from: Place, to: Place, message: Message) {
        if let Err(violation) = self.channels.observe(number, &message) {
            self.violations.push(violation);
        }
        match &message {
            Message::Finished { .. } => self.seen("a task finished"),
            Message::StartEpoch { .. } => self.reached(number, CommitStep::BarrierTaken),
            Message::Snapshot { .. } => self.reached(number, CommitStep::PreCommit),
            _ => {}
        }
        let at = self.soon(self.config.slow.message);
        let arrivals = &mut self.processes[number as usize].arrivals;
        let last = arrivals.entry((from, to)).or_default();
        *last = at.max(*last);
        let at = *last;
        self.at(at, number, Event::Hear { place: to, input: Input::Message { from, message } });
    }

    fn store_time(&mut self) -> Time {
        let straggles = self.random.permille(self.config.faults.stragglers);
        if straggles {
            self.count("straggler");
        }
        self.soon(self.config.slow.store * if straggles { 100 } else { 1 })
    }

    fn store(&mut self, number: u64, place: Place, token: Token, request: &StoreRequest) {
        let faults = self.config.faults;
        let failed = |reason: &str| StoreReply::Failed { reason: reason.into(), retriable: true };
        let reply = if self.random.permille(faults.store_failures) {
            self.count("store failure");
            failed("the store is busy")
        } else {
            let reply = self.store.perform(request);
            let epochs = self.commits.epochs();
            if let Err(violation) = self.commits.observe(request, &reply, &self.store) {
                self.violations.push(violation);
            }
            match request {
                StoreRequest::Put { .. } => self.reached(number, CommitStep::StateWritten),
                StoreRequest::Delete { .. } => self.reached(number, CommitStep::CleanedUp),
                _ if self.commits.epochs() > epochs => {
                    self.reached(number, CommitStep::CommitWritten);
                }
                _ => {}
            }
            if self.random.permille(faults.store_lost_replies) {
                self.count("store reply lost");
                failed("the store's answer was lost")
            } else {
                reply
            }
        };
        if self.random.permille(faults.duplicates) {
            self.count("store reply twice");
            let at = self.store_time();
            let input = Input::Stored { token, reply: reply.clone() };
            self.at(at, number, Event::Hear { place, input });
        }
        let at = self.soon(self.config.slow.store);
        self.at(at, number, Event::Hear { place, input: Input::Stored { token, reply } });
    }

    pub(super) fn ask_disk(
        &mut self,
        number: u64,
        task: TaskId,
        place: Place,
        token: Token,
        request: IoRequest,
    ) {
        let (perform, answer) =
            (self.soon(self.config.slow.disk), self.soon(self.config.slow.disk));
        let disk = &mut self.processes[number as usize].disk;
        let last = disk.entry(task).or_default();
        last.0 = last.0.max(perform);
        last.1 = last.1.max(answer).max(last.0);
        let (perform, answer) = *last;
        self.at(perform, number, Event::Disk { task, place, token, request, answer });
    }

    fn disk(
        &mut self,
        number: u64,
        task: TaskId,
        place: Place,
        token: Token,
        request: &IoRequest,
        answer: Time,
    ) {
        if let IoRequest::Call { command, body, .. } = request {
            let result = self.call(number, command, body);
            let input = Input::IoDone { task, token, result };
            self.at(answer, number, Event::Hear { place, input });
            return;
        }
        let refused = self.disk_failures > 0 && self.random.permille(20);
        let result = if refused {
            self.disk_failures -= 1;
            self.count("disk refuses");
            let reason = INJECTED.into();
            let kind = gear_core::effect::IoErrorKind::Full;
            Err(IoError { path: "disk".into(), reason, kind })
        } else {
            self.disk.perform(request)
        };
        if result.is_ok() && matches!(request, IoRequest::Publish { .. }) {
            self.reached(number, CommitStep::OutputPublished);
        }
        match result {
            Ok(change) => self.at(answer, number, Event::Settled { task, place, token, change }),
            Err(error) => {
                let input = Input::IoDone { task, token, result: Err(error) };
                self.at(answer, number, Event::Hear { place, input });
            }
        }
    }

    /// Carries out a command of a process for its producers.
    fn call(&mut self, number: u64, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError> {
        let Some(brokers) = &mut self.brokers else { return Err(services::missing("kafka")) };
        let faults = self.config.faults;
        let faults = ProducerFaults {
            refused: faults.broker_refuses,
            lost: faults.broker_lost_replies,
            broken: faults.producer_breaks,
            unfenced: false,
        };
        let (process, seed) = (number as usize, self.config.seed);
        let called = brokers.call(process, seed, command, body, faults, self.commits.last());
        let timeout = brokers.topics.timeout.as_nanos() as u64;
        for kind in called.met {
            self.count(kind.name());
        }
        if let Err(violation) = called.committed {
            self.violations.push(violation);
        }
        for (id, transaction) in called.begun {
            let at = Time(self.now.0 + timeout);
            self.at(at, number, Event::Expire { id, number: transaction });
        }
        called.result
    }

    fn answer_disk(&mut self, number: u64, place: Place, input: Input) {
        if self.random.permille(self.config.faults.duplicates) {
            self.count("disk answer twice");
            let at = self.soon(self.config.slow.disk);
            self.at(at, number, Event::Hear { place, input: input.clone() });
        }
        self.hear(number, place, input);
    }

    /// An app master has ended: starts the next process, ends the run, or reports a failure.
    fn check_outcome(&mut self, number: u64) {
        let Some(outcome) = self.processes[number as usize].master.outcome().cloned() else {
            return;
        };
        self.processes[number as usize].alive = false;
        self.trace.note(self.now, "a process ends", &[number]);
        let zombie = self.processes[number as usize].zombie;
        if !zombie {
            self.crashes_at.ended();
        }
        let superseded = matches!(
            &outcome,
            Outcome::Failed(Failure::Log(error)) if error.is_fenced()
        );
        if superseded {
            self.seen("superseded");
        }
        match &outcome {
            _ if zombie => self.seen("a zombie ended by itself"),
            Outcome::Finished { .. } | Outcome::AlreadyFinished { .. } => {
                self.finished = Some(outcome);
            }
            Outcome::Stopped { .. } if self.leaves == Some(number) => {
                self.finished = Some(outcome);
            }
            Outcome::Stopped { .. } => self.start_process(),
            Outcome::Failed(failure) => {
                let lacks_page = failure.to_string().contains(crate::pages::OUTAGE);
                if lacks_page {
                    self.count("page unread");
                }
                let injected = lacks_page || failure.to_string().contains(INJECTED);
                // Two processes may both think that they lead. The fenced one may fail in any way,
                // and the job is started again.
                let term = self.processes[number as usize].master.term();
                let text = failure.to_string();
                let producer = text.contains(FENCED) && self.fired.contains_key("zombie");
                let fenced = superseded || producer || self.commits.term() > term;
                if injected || fenced {
                    self.start_process();
                } else if self.has_chosen_to_fail(&text) || self.has_met_straggler(number, failure)
                {
                    self.finished = Some(outcome);
                } else {
                    self.violations.push(format!("the job failed: {failure}"));
                }
            }
        }
    }

    /// How many processes there were.
    pub(crate) fn processes(&self) -> u64 {
        self.processes.len() as u64
    }
}

/// The text in the failure of a task whose producer was fenced, for example by a late zombie.
const FENCED: &str = "another producer has the transactional id";
/// The text in failures that the simulator has caused.
const INJECTED: &str = "the simulated disk refuses";

fn place_number(place: Place) -> u64 {
    match place {
        Place::AppMaster => 0,
        Place::Executor(id) => u64::from(id.0) + 1,
    }
}
