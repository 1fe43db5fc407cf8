//! The app master: opens the commit log, deploys the tasks, runs the epochs, and ends the app.
//!
//! Call `handle` with [`Input::Start`] first, then with every other input. After each call,
//! `next_timeout` returns when [`Input::Timeout`] is due. As soon as there is an `outcome`, inputs
//! change nothing.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;

use super::autoscale::Autoscaler;
use super::fleet::{EXECUTORS_WAIT, ExecutorFleet, REPLACEMENT_WAIT};
use super::handover::VersionHandover;
use super::last_check::LastCheck;
use super::late::InputOrder;
use super::merge::QuarantineMerger;
use super::outcome::{Failure, Outcome};
use super::pace::SourcePacing;
use super::plan::{AppPlan, Guarantee, Placement};
use super::probation::Probation;
use super::regions::{LastMove, Region, regions};
use super::replays::ReplayRequests;
use super::savepoints::AppSavepoints;
use super::scale::{AppParallelism, ENDS};
use super::shares::QuarantineShares;
use super::spread::SpreadTimer;
use super::tails::TailRequests;
use super::takeover::task_of_message;
use super::tasks::DeployedTasks;
use super::{epochs, notices};
use crate::api::sink::ObjectRef;
use crate::common::collect::CollectMap;
use crate::common::fault::{Faults, NoFaults, Rare};
use crate::common::limits::{EPOCHS_UNCOMMITTED_MAX, LAST_EPOCH_WAIT};
use crate::dataplane::checkpoint::coordinator::{AppEnding, Coordinator};
use crate::dataplane::checkpoint::history::History;
use crate::dataplane::checkpoint::log::{Log, LogError, LogEvent};
use crate::dataplane::checkpoint::record::{EpochRecord, Record, TaskKey, object_name};
use crate::dataplane::checkpoint::recovery::{self, RestoreChoice};
use crate::dataplane::checkpoint::repeated_input::check_input;
use crate::dataplane::checkpoint::retention::Retention;
use crate::effect::Effect;
use crate::id::{Attempt, ExecutorId, LogNumber, TaskId};
use crate::protocol::control::{FoundEpoch, Reason};
use crate::protocol::message::{ErrorKind, Input, Message, TaskReport, TaskSnapshot};
use crate::protocol::metrics::EpochFigures;
use crate::request::{Level, Notice, Place};
use crate::time::{Time, millis, seconds};

/// Leads one app.
#[derive(Clone, Debug)]
pub struct AppMaster<F: Faults = NoFaults> {
    pub(super) plan: AppPlan,
    pub(super) tasks: DeployedTasks,
    pub(super) last_move: LastMove,
    /// None if the executors are fixed.
    pub(super) fleet: Option<ExecutorFleet>,
    pub(super) log: Log,
    /// What is known after the log has been read.
    pub(super) run: Option<AppRun>,
    pub(super) savepoints: AppSavepoints,
    pub(super) replays: ReplayRequests,
    pub(super) merger: QuarantineMerger,
    /// The last check of an app that has finished.
    pub(super) last_check: Option<LastCheck>,
    pub(super) shares: QuarantineShares,
    pub(super) probation: Probation,
    pub(super) scaling: AppParallelism,
    /// None without a range of executors.
    pub(super) autoscaler: Option<Autoscaler>,
    pub(super) spreading: SpreadTimer,
    pub(super) inheritance: VersionHandover,
    pub(super) paces: SourcePacing,
    pub(super) order: InputOrder,
    pub(super) tails: TailRequests,
    pub(super) last_warning: notices::LastWarning,
    pub(super) started: bool,
    pub(super) stop_asked: bool,
    outcome: Option<Outcome>,
    faults: PhantomData<fn() -> F>,
}

/// An app whose log has been read.
#[derive(Clone, Debug)]
pub(super) struct AppRun {
    pub(super) coordinator: Coordinator,
    pub(super) retention: Retention,
    /// The highest attempt that was given to any task.
    pub(super) attempt: Attempt,
    /// The attempt in which each task was about to run when the log was read.
    pub(super) attempted: BTreeMap<TaskKey, Attempt>,
    /// True if a record was skipped because it cannot be read. It may have been an attempt's.
    pub(super) blind: bool,
    /// The tasks for which the log has a record that they are about to be deployed.
    pub(super) recorded: BTreeSet<TaskKey>,
    pub(super) key_groups: u32,
    /// The last epoch at the time when the log was read.
    pub(super) found: FoundEpoch,
    /// True if the app has copied that epoch from a savepoint.
    pub(super) found_savepoint: bool,
    /// The record of the last committed epoch.
    pub(super) last: Option<Box<EpochRecord>>,
    pub(super) layout: AssignedBy,
    /// What executors ran when this app master began; none after it has decided which of these
    /// tasks continue.
    pub(super) reports: Option<BTreeMap<ExecutorId, Vec<TaskReport>>>,
    /// Tasks that have gone down, until the epochs in flight are given up.
    pub(super) lost: BTreeSet<TaskId>,
    /// True if tasks have run after the last epoch that was found in the log.
    pub(super) has_run: bool,
    /// How often a region has gone down.
    pub(super) roll_backs: u64,
    /// The record that is being written to the log.
    pub(super) writing: Option<Record>,
    /// How the app ends as soon as the log contains the record that all output is visible.
    pub(super) closing: Option<AppEnding>,
    /// The last counts of each task.
    pub(super) counts: BTreeMap<TaskId, RecordCounts>,
    /// The last committed epochs.
    pub(super) epochs: VecDeque<EpochFigures>,
    /// True if the app had finished, and only its sinks still have something to do.
    pub(super) only_sinks: bool,
    /// When the first epoch of this version starts at the latest.
    pub(super) first_epoch_at: Option<Time>,
}

/// Who has dealt the partitions, the state and the sink states of the last record to the tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AssignedBy {
    /// This app master.
    Own,
    /// An earlier app master, from its own list of partitions.
    Foreign,
    /// They are dealt as in the record, because this epoch committed after they were dealt.
    Record,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecordCounts {
    pub(super) records: u64,
    pub(super) quarantined: u64,
}

impl<F: Faults> AppMaster<F> {
    /// An app master that does nothing before [`Input::Start`].
    ///
    /// # Panics
    /// If the plan contradicts itself: it has no tasks, a task without a place, or two processors
    /// with one name.
    #[must_use]
    pub fn new(plan: AppPlan) -> Self {
        let tasks: Vec<TaskId> = plan.tasks().map(|(task, _)| task).collect();
        assert!(!tasks.is_empty(), "an app has tasks");
        let uids: BTreeSet<_> = plan.processors.iter().map(|processor| &processor.uid).collect();
        assert_eq!(uids.len(), plan.processors.len(), "a name means one processor");
        let (placement, fleet, regions) = match &plan.placement {
            Placement::Fixed(places) => {
                let placement = places.iter().copied().collect_map();
                assert_eq!(placement.len(), places.len(), "a task has one place");
                assert!(
                    tasks.len() == placement.len()
                        && tasks.iter().all(|task| placement.contains_key(task)),
                    "every task has a place, and what has a place is a task of the app"
                );
                // All regions begin and end together.
                let all: Vec<_> = tasks.iter().map(|task| (tasks[0], *task)).collect();
                (placement, None, regions(tasks.into_iter(), &all))
            }
            Placement::Executors { wanted, channels } => {
                let regions = regions(tasks.into_iter(), channels);
                let fleet = ExecutorFleet::new(
                    *wanted,
                    F::choose(Rare::ExecutorsWait, EXECUTORS_WAIT, &[millis(100), seconds(1)]),
                    F::choose(Rare::ReplacementWait, REPLACEMENT_WAIT, &[millis(10)]),
                );
                (BTreeMap::new(), Some(fleet), regions)
            }
        };
        let log = Log::new(plan.identity.clone(), plan.incarnation, plan.term);
        Self {
            scaling: AppParallelism::new(&plan),
            plan,
            tasks: DeployedTasks { placement, regions, ..DeployedTasks::default() },
            last_move: LastMove::default(),
            fleet,
            log,
            run: None,
            savepoints: AppSavepoints::default(),
            replays: ReplayRequests::new(),
            merger: QuarantineMerger::new(),
            last_check: None,
            shares: QuarantineShares::default(),
            probation: Probation::default(),
            autoscaler: None,
            spreading: SpreadTimer::default(),
            inheritance: VersionHandover::default(),
            paces: SourcePacing::default(),
            order: InputOrder::default(),
            tails: TailRequests::default(),
            last_warning: notices::LastWarning::default(),
            started: false,
            stop_asked: false,
            outcome: None,
            faults: PhantomData,
        }
    }

    /// How the app ended; none while it runs.
    #[must_use]
    pub fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// Takes an input, and appends the effects that follow from it.
    pub fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Effect>) {
        if self.outcome.is_some() {
            return;
        }
        self.log.set_now(now);
        match input {
            Input::Start => {
                assert!(!self.started, "an app master is started once");
                self.started = true;
                self.log.start(out);
            }
            Input::Message { from, message } => self.on_message(now, from, message, out),
            Input::Stored { token, reply } => {
                if self.log.owns(token) {
                    if let Some(event) = self.log.handle_stored(now, token, reply, out) {
                        self.on_log_event(now, event, out);
                    }
                } else if self.savepoints.owns_token(token) {
                    let started = self.run.as_ref().map(|run| run.coordinator.started());
                    let step = self.savepoints.handle_stored(now, token, reply, started, out);
                    self.carry_out(now, step, out);
                } else if self.replays.owns_token(token) {
                    let (plan, run) = (&self.plan, self.run.as_ref());
                    let step = self.replays.handle_stored(now, token, reply, plan, run, out);
                    self.carry_out(now, step, out);
                } else if self.last_check.as_ref().is_some_and(|it| it.requests.owns_token(token)) {
                    self.on_quarantine_read(now, token, reply, out);
                } else if self.merger.requests.owns_token(token) {
                    if let Some(last) = self.run.as_ref().and_then(|run| run.last.as_deref()) {
                        self.merger.handle_stored(now, token, reply, last, out);
                    }
                } else if let Some(run) = &mut self.run {
                    let AppRun { coordinator, retention, .. } = run;
                    let named =
                        object_names(coordinator.named().chain(self.savepoints.pinned_objects()));
                    retention.handle_stored(now, token, reply, named, out);
                }
            }
            // Only executors send requests of connectors.
            Input::IoDone { .. } => {}
            Input::Executors { granted } => {
                if let Some(fleet) = &mut self.fleet {
                    if !fleet.is_granted() {
                        fleet.begin_wait(now);
                    }
                    fleet.set_granted(granted);
                }
            }
            Input::ExecutorUp { executor, address } => {
                let is_new =
                    self.fleet.as_mut().is_some_and(|fleet| fleet.mark_up(executor, address));
                if is_new && self.run.is_some() {
                    self.request_report(executor, out);
                }
            }
            Input::ExecutorLost { executor, reason } => self.on_lost(now, executor, &reason, out),
            Input::Stop => self.on_stop(now, out),
            Input::Timeout => self.on_timeout(now, out),
        }
        self.advance(now, out);
    }

    /// Does everything that can be done now. A second call changes nothing.
    fn advance(&mut self, now: Time, out: &mut Vec<Effect>) {
        if self.run.is_none() || !self.decide_takeover(now, out) {
            return;
        }
        if self.outcome.is_none() {
            self.run.iter_mut().for_each(AppRun::give_up_epochs);
            self.rebalance_tasks(now, out);
            self.continue_scaling(now, out);
            self.start_all_ready(out);
            self.bring_up(now, out);
        }
        if self.outcome.is_none() {
            self.resume_epochs(now, out);
            self.replays.send_orders(&self.tasks, self.log.term(), out);
        }
        if let Some(run) = &self.run {
            self.savepoints.on_visible(run.coordinator.visible(), out);
        }
    }

    fn on_stop(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.stop_asked = true;
        self.tasks.regions.iter_mut().for_each(Region::shorten_backoff);
        let is_idle = match &self.run {
            // Executors may still run tasks that an earlier app master has deployed.
            None => self.fleet.is_none(),
            Some(run) => run.reports.is_none() && run.is_at_rest(),
        };
        if is_idle {
            self.end_app(Outcome::Stopped { epoch: self.recovered() }, out);
        } else {
            self.call_coordinator(out, |coordinator, steps| coordinator.handle_stop(now, steps));
        }
    }

    fn on_message(&mut self, now: Time, from: Place, message: Message, out: &mut Vec<Effect>) {
        let (Some(run), Place::Executor(executor)) = (&mut self.run, from) else { return };
        let own = self.log.term();
        let mut message = match message {
            Message::Inherited { term, knows, tasks } if term == own => {
                return self.inheritance.add(executor, knows, tasks);
            }
            Message::Tail { term, id, records } if term == own => {
                return self.tails.add(id, executor, records);
            }
            Message::Progress(report) => {
                self.paces.add_report(&self.plan, executor, report, out);
                // Until it is known which tasks continue, the orders of the last app master stand.
                if run.reports.is_none() {
                    self.paces.answer_report(now, &self.plan, &self.tasks, own, executor, out);
                }
                return;
            }
            Message::Report { term, tasks } => return self.on_report(executor, term, tasks, out),
            message if run.reports.is_some() => return self.update_report(executor, message),
            message => message,
        };
        // Other messages are not for an app master. A sender with a defect must not end the app.
        let Some((task, attempt)) = task_of_message(&message) else { return };
        // Where tasks are never rolled back, any failure ends the app.
        let has_failed = matches!(message, Message::Failed { .. } | Message::FailedForGood { .. });
        let ends = self.fleet.is_none() && has_failed;
        if !self.tasks.is_current(task, attempt) && !ends {
            return;
        }
        if let Message::Snapshot { snapshot, .. } | Message::Finished { snapshot, .. } =
            &mut message
            && !self.accepts_snapshot(now, task, snapshot, out)
        {
            return;
        }
        let (Some(run), mut steps) = (&mut self.run, Vec::new()) else { return };
        match message {
            Message::Ready { .. } => self.on_ready(task, out),
            Message::Straggler { record, .. } => self.on_straggler(task, record, out),
            Message::LoadsTable { .. } => self.stop_without_epoch(out),
            Message::Snapshot { epoch, snapshot, .. } => {
                run.count(task, &snapshot);
                if run.coordinator.is_given_up(epoch) {
                    // The task did not know that yet. Its next snapshot may name this state again,
                    // and keeps it then. Output is different: the next epoch of a sink that runs on
                    // always names it again.
                    run.retention.give_up(snapshot.chain, object_names(run.coordinator.named()));
                    return;
                }
                run.coordinator.handle_snapshot(now, task, epoch, snapshot, &mut steps);
            }
            Message::Finished { after, snapshot, .. } => {
                run.count(task, &snapshot);
                run.coordinator.handle_finished(now, task, after, snapshot, &mut steps);
                if self.plan.processor(task.processor).is_some_and(|it| it.is_bounded) {
                    self.on_source_ended(now);
                }
            }
            Message::SinkCommitted { epoch, .. } => {
                run.coordinator.handle_sink_committed(now, task, epoch, &mut steps);
            }
            Message::Failed { reason, .. } => {
                self.on_failed(now, task, ErrorKind::Retry, reason, out)
            }
            Message::FailedForGood { kind, reason, .. } => {
                self.on_failed(now, task, kind, reason, out);
            }
            Message::Replayed { object, ended, .. } => {
                let step = self.replays.handle_replayed::<F>(object, ended, out);
                self.carry_out(now, step, out);
            }
            _ => {}
        }
        self.perform_steps(steps, out);
    }

    /// Asks an executor what it runs. From then on, the executor ignores earlier app masters.
    fn request_report(&self, executor: ExecutorId, out: &mut Vec<Effect>) {
        out.push(send(executor, Message::TakeOver { term: self.log.term() }));
    }

    fn on_log_event(&mut self, now: Time, event: LogEvent, out: &mut Vec<Effect>) {
        match event {
            LogEvent::Opened(history) => {
                self.plan.identity.clone_from(self.log.identity());
                self.on_opened(now, &history, out);
            }
            LogEvent::Appended { number } => self.on_appended(now, number, out),
            LogEvent::Failed(error) => self.fail(error.into(), out),
        }
    }

    fn on_opened(&mut self, now: Time, history: &History, out: &mut Vec<Effect>) {
        let choice = match recovery::choose(history, &self.plan) {
            Ok(choice) => choice,
            Err(error) => return self.fail(error.into(), out),
        };
        let record = choice.record.as_deref();
        let scaled = record.filter(|_| self.fleet.is_some());
        self.scaling.restore_parallelism(history, scaled, &mut self.plan, &mut self.tasks);
        if let Some(damaged) = &choice.passed_over {
            let text = format!(
                "the last record of the commit log, `{}`, is damaged ({}) and passed over",
                object_name(damaged.number),
                damaged.error
            );
            notice(Level::Warning, text, out);
        }
        let is_over =
            |record: &&EpochRecord| record.finished && record.sinks_committed >= record.epoch;
        if let Some(EpochRecord { epoch, .. }) = record.filter(is_over) {
            let (epoch, app) = (*epoch, &self.plan.identity.app);
            let text = format!("`{app}` had finished before, with {epoch}: nothing is left to do");
            notice(Level::Info, text, out);
            return self.end_finished(record, Outcome::AlreadyFinished { epoch }, out);
        }
        if let (None, Some(folder)) = (record, &self.plan.from) {
            return self.savepoints.begin_from(folder, history.clone(), out);
        }
        // A record that does not fit the job is found now, and not only when the executors are
        // there.
        let input = record.map_or(Ok(()), |record| check_input(record, &self.plan));
        match input.and_then(|()| recovery::deploy(record, &self.plan)) {
            Ok(_) => self.begin_run(now, choice, history, out),
            Err(error) => self.fail(error.into(), out),
        }
    }

    fn begin_run(
        &mut self,
        now: Time,
        choice: RestoreChoice,
        history: &History,
        out: &mut Vec<Effect>,
    ) {
        let RestoreChoice { record, passed_over } = choice;
        let found = record.as_ref().map(|it| FoundEpoch { epoch: it.epoch, term: it.term });
        let found = found.unwrap_or_default();
        let only_sinks = record.as_ref().is_some_and(|record| record.finished);
        let config = epochs::coordinator_config(&self.plan, record.as_deref());
        let mut retention = Retention::new(history, found.epoch);
        retention.set_fences(self.log.take_fences());
        if self.fleet.is_none() {
            retention.start(self.log.term(), true, out);
        }
        notices::start(&self.plan, record.as_deref(), out);
        let mut coordinator = match only_sinks {
            true => Coordinator::closing(config),
            false if self.plan.guarantee == Guarantee::AtMostOnce => {
                Coordinator::new(config).at_most_once()
            }
            false => Coordinator::new(config),
        };
        coordinator.limit_open(F::choose(Rare::OpenEpochs, EPOCHS_UNCOMMITTED_MAX, &[1, 2]));
        coordinator.limit_last_wait(F::choose(Rare::LastEpochWait, LAST_EPOCH_WAIT, &[millis(0)]));
        coordinator
            .put_off_first(self.order.first_epoch_wait(&self.plan).filter(|_| record.is_none()));
        if self.stop_asked {
            coordinator.handle_stop(now, &mut Vec::new());
        }
        self.run = Some(AppRun {
            coordinator,
            retention,
            attempt: Attempt::before(self.log.term()),
            attempted: history.attempts.clone(),
            blind: passed_over.is_some(),
            recorded: BTreeSet::new(),
            key_groups: record.as_ref().map_or(self.plan.key_groups, |record| record.key_groups),
            found,
            found_savepoint: record.as_deref().is_some_and(EpochRecord::is_from_savepoint),
            last: record,
            layout: AssignedBy::Own,
            reports: self.fleet.is_some().then(BTreeMap::new),
            lost: BTreeSet::new(),
            has_run: false,
            roll_backs: 0,
            writing: None,
            closing: None,
            counts: BTreeMap::new(),
            epochs: VecDeque::new(),
            only_sinks,
            first_epoch_at: None,
        });
        if let Some(fleet) = &mut self.fleet {
            fleet.begin_wait(now);
        }
        self.follow_parallelism(now, out);
        self.fleet
            .iter()
            .flat_map(ExecutorFleet::connected_executors)
            .for_each(|executor| self.request_report(executor, out));
    }

    fn on_appended(&mut self, now: Time, number: LogNumber, out: &mut Vec<Effect>) {
        let Some(run) = &mut self.run else {
            let history = self.savepoints.on_adopted(number);
            return self.on_opened(now, &history, out);
        };
        match run.writing.take().expect("it was being written") {
            Record::Epoch(record) => {
                let mut steps = Vec::new();
                run.note_epoch(now, &record);
                run.coordinator.handle_appended(now, &mut steps);
                let AppRun { coordinator, retention, .. } = run;
                self.savepoints.on_committed(&record, retention, out);
                let mut collected = Vec::new();
                self.merger.on_committed::<F>(now, &record, &mut collected);
                let named =
                    object_names(coordinator.named().chain(self.savepoints.pinned_objects()));
                let named = named.chain(self.merger.pinned_objects());
                let base = coordinator.oldest_base();
                retention.handle_committed(number, &record, base, named, &mut collected);
                run.last = Some(Box::new(record));
                run.layout = AssignedBy::Record;
                self.perform_steps(steps, out);
                let step = self.run.as_ref().and_then(|run| self.replays.on_committed(run, out));
                self.carry_out(now, step, out);
                if F::choose(Rare::EpochAfterCommit, false, &[true]) {
                    self.start_epoch_now(now, out);
                }
                // Requests that wait for the commit get their answer first.
                out.append(&mut collected);
            }
            Record::Closed(_) => {
                let ending = run.closing.expect("the note is written at the end");
                self.finish(ending, out);
            }
            Record::Attempt(record) => {
                run.retention.attempted(number);
                run.recorded = record.tasks;
            }
            Record::Fence(_) => unreachable!("the log writes its fence itself"),
        }
    }

    /// Ends the app before it starts, because its job cannot run anywhere.
    pub(crate) fn refuse_job(&mut self, reason: String) {
        self.outcome = Some(Outcome::Failed(Failure::Job { reason }));
    }

    /// Ends the app, because another try would end in the same way.
    pub(crate) fn give_up(&mut self, reason: String, out: &mut Vec<Effect>) {
        if self.outcome.is_none() {
            self.fail(Failure::Job { reason }, out);
        }
    }

    pub(super) fn fail(&mut self, failure: Failure, out: &mut Vec<Effect>) {
        notice(Level::Error, failure.to_string(), out);
        // The tasks on its executors belong to another app master, or to the next one.
        let why = match &failure {
            Failure::Log(error) if error.is_fenced() => Some("another app master leads the app"),
            Failure::Log(LogError::Store { .. }) if self.run.is_none() => {
                Some("the app master could not read the checkpoint store")
            }
            _ => None,
        };
        if let Some(why) = why.filter(|_| self.fleet.is_some()) {
            let why = format!("{why}: ask again");
            self.savepoints.fail_savepoint(why.as_str());
            self.replays.fail_request(&why);
            self.scaling.fail_change(&why);
            self.outcome = Some(Outcome::Failed(failure));
            return;
        }
        self.end_app(Outcome::Failed(failure), out);
    }

    pub(super) fn end_app(&mut self, outcome: Outcome, out: &mut Vec<Effect>) {
        assert!(self.outcome.is_none(), "an app ends once");
        self.savepoints.fail_savepoint(Reason::app_ended());
        self.scaling.fail_change(ENDS);
        self.replays.fail_request("the app has ended before it was done");
        let message = Message::Shutdown { term: self.log.term() };
        match &self.fleet {
            // They may run tasks that an earlier app master has left.
            Some(fleet) if !self.inheritance.keeps_executors(&outcome) => {
                out.extend(
                    fleet.connected_executors().map(|executor| send(executor, message.clone())),
                );
            }
            None if self.run.is_some() => self.broadcast(&message, out),
            _ => {}
        }
        self.outcome = Some(outcome);
    }

    /// Sends a message to every executor in use.
    pub(super) fn broadcast(&self, message: &Message, out: &mut Vec<Effect>) {
        let executors: BTreeSet<ExecutorId> = match &self.fleet {
            Some(fleet) => fleet.usable_executors().collect(),
            None => self.tasks.placement.values().copied().collect(),
        };
        out.extend(executors.into_iter().map(|executor| send(executor, message.clone())));
    }
}

impl AppRun {
    /// True if no task has run after the last committed epoch, and all output of this epoch is
    /// visible. Then a stop needs no further epoch.
    pub(super) fn is_at_rest(&self) -> bool {
        let is_visible = self.coordinator.visible() >= self.coordinator.committed();
        !self.has_run && self.coordinator.ending().is_none() && is_visible
    }

    /// Gives up the epochs in flight if a region is down. It waits while an epoch is being
    /// appended, because the region continues from this epoch if it commits.
    pub(super) fn give_up_epochs(&mut self) {
        if !self.lost.is_empty() && !self.coordinator.is_appending() {
            let objects = self.coordinator.roll_back(&core::mem::take(&mut self.lost));
            self.retention.give_up(objects, object_names(self.coordinator.named()));
        }
    }

    pub(super) fn count(&mut self, task: TaskId, snapshot: &TaskSnapshot) {
        let counts = self.counts.entry(task).or_default();
        // Snapshots may arrive out of order, and both counts only rise.
        counts.records = counts.records.max(snapshot.records);
        counts.quarantined = counts.quarantined.max(snapshot.quarantined);
    }
}

fn object_names<'a>(objects: impl Iterator<Item = &'a ObjectRef>) -> impl Iterator<Item = &'a str> {
    objects.map(|object| object.name.as_str())
}

pub(super) fn send(executor: ExecutorId, message: Message) -> Effect {
    Effect::Send { to: Place::Executor(executor), message }
}

pub(super) fn notice(level: Level, text: String, out: &mut Vec<Effect>) {
    out.push(Effect::Notice(Notice { level, text }));
}
