//! The epochs in flight. The coordinator starts them by a clock, collects the parts of the tasks,
//! and has them appended in order.
//!
//! It has four kinds of methods: getters; `handle_*` for messages of the tasks, the log and the
//! clock; calls that start, pause and roll back ([`Coordinator::run`], [`Coordinator::pause`],
//! [`Coordinator::roll_back`]); and `next_timeout`. The methods return [`CoordinatorStep`]s, which
//! the app master has to carry out. Messages may arrive twice, late and in any order.

mod held;
mod sinks;
mod spacing;
#[cfg(test)]
mod tests;

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::pace::EpochRampUp;
use crate::api::sink::ObjectRef;
use crate::common::collect::CollectMap;
use crate::common::limits::{EPOCH_INTERVAL_DEFAULT, EPOCHS_UNCOMMITTED_MAX, LAST_EPOCH_WAIT};
use crate::id::{Epoch, TaskId};
use crate::protocol::message::{EpochStart, TaskSnapshot};
use crate::time::{Duration, Time};

use sinks::SinkAcks;
use spacing::EpochSpacing;

/// An epoch older than this many intervals is reported to the user.
const AGE_INTERVALS: u32 = 10;
/// But not a younger one than this. With a short interval, each slow sync would be reported.
const AGE_MIN: Duration = Duration::from_secs(1);

/// Collects the epochs of one run of an app.
#[derive(Clone, Debug)]
pub struct Coordinator {
    interval: Option<Duration>,
    /// The time until the first epoch, if that is not the interval.
    first_wait: Option<Duration>,
    /// Set if epochs follow each other quickly after a start.
    pace: Option<EpochRampUp>,
    tasks: BTreeMap<TaskId, TaskProgress>,
    /// How many of them have not finished.
    unfinished: UnfinishedTasks,
    /// The sink tasks that acknowledge commits.
    sinks: SinkAcks,
    /// Highest epoch that all sinks had made visible before this run.
    sinks_before: Epoch,
    /// The most epochs that have not committed.
    open_max: usize,
    /// As [`LAST_EPOCH_WAIT`].
    last_wait: Duration,
    /// The epochs that have not committed, oldest first. Between the last committed epoch and the
    /// first of these, some may have been given up. Their numbers are not used again.
    flights: VecDeque<EpochInFlight>,
    /// The last epoch that was started.
    started: Epoch,
    /// The last epoch that is in the log; 0 if none.
    committed: Epoch,
    /// When the next epoch is due; none if no clock starts epochs.
    due: Option<Time>,
    spacing: EpochSpacing,
    running: bool,
    /// True while no epoch starts by itself.
    held: bool,
    stop_asked: bool,
    /// True while the log writes the oldest epoch.
    appending: bool,
    /// How the app ends, as soon as its last epoch commits.
    ending: Option<AppEnding>,
    /// True once the end has been announced.
    over: bool,
}

/// The state of a task.
#[derive(Clone, Debug)]
struct TaskProgress {
    source: bool,
    /// The last epoch whose barrier the task forwarded, and its snapshot for all later epochs.
    finished: Option<(Epoch, TaskSnapshot)>,
}

/// Counts the tasks that have not finished, so that a message needs no look at all of them.
#[derive(Clone, Copy, Debug)]
struct UnfinishedTasks {
    tasks: usize,
    sources: usize,
}

impl UnfinishedTasks {
    fn of(tasks: &BTreeMap<TaskId, TaskProgress>) -> Self {
        let all = tasks.values().filter(|member| member.finished.is_none());
        Self { tasks: all.clone().count(), sources: all.filter(|member| member.source).count() }
    }
}

#[derive(Clone, Debug)]
struct EpochInFlight {
    start: EpochStart,
    at: Time,
    snapshots: BTreeMap<TaskId, TaskSnapshot>,
    /// When the last of them arrived.
    reported_at: Time,
    /// All tasks before this one have reported or ended, so that each report needs no search from
    /// the first task on.
    complete_before: TaskId,
    /// True if the user has been told how old the epoch is.
    aged: bool,
}

/// How an app ends by itself, or because the user wants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppEnding {
    /// The last epoch.
    pub epoch: Epoch,
    /// True if all tasks had finished, false if the user asked for a stop.
    pub finished: bool,
}

/// Something that the app master has to do.
#[derive(Clone, Debug, PartialEq)]
pub enum CoordinatorStep {
    /// Send this to the executors of sources.
    Start(EpochStart),
    /// Append this epoch's record, then call `Coordinator::handle_appended`.
    Append(CollectedEpoch),
    /// Send the committed epoch to all executors.
    Committed(Epoch),
    /// The last epoch is committed and all sinks have made it visible.
    Over(AppEnding),
    /// Show this to the user.
    Aged(SlowEpoch),
}

/// The parts of all tasks for an epoch.
#[derive(Clone, Debug, PartialEq)]
pub struct CollectedEpoch {
    /// The epoch.
    pub epoch: Epoch,
    /// True if every task had finished before its barrier.
    pub finished: bool,
    /// True if the user had asked for a stop.
    pub stopped: bool,
    /// Highest epoch that all sinks are known to have made visible.
    pub sinks_committed: Epoch,
    /// Every task's part.
    pub tasks: BTreeMap<TaskId, TaskSnapshot>,
}

/// An epoch that takes long.
#[derive(Clone, Debug, PartialEq)]
pub struct SlowEpoch {
    /// The epoch.
    pub epoch: Epoch,
    /// How long ago it was started.
    pub age: Duration,
    /// The tasks that have not reported; empty if the epoch waits for the store.
    pub waiting: Vec<TaskId>,
}

/// What a [`Coordinator`] starts from.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// Every task, and whether it is the task of a source.
    pub tasks: Vec<(TaskId, bool)>,
    /// The sink tasks that acknowledge what they have made visible.
    pub sinks: Vec<TaskId>,
    /// Time between the starts of two epochs. With none or zero, only the last epoch is started.
    pub interval: Option<Duration>,
    /// The epoch that was restored; 0 if none.
    pub recovered: Epoch,
    /// Highest epoch that all sinks had made visible at that time.
    pub sinks_committed: Epoch,
}

impl Coordinator {
    /// A coordinator that does nothing before [`Self::run`].
    #[must_use]
    pub fn new(config: CoordinatorConfig) -> Self {
        assert!(!config.tasks.is_empty(), "an app has tasks");
        let member = |(task, source)| (task, TaskProgress { source, finished: None });
        let tasks = config.tasks.into_iter().map(member).collect_map();
        assert!(config.sinks.iter().all(|sink| tasks.contains_key(sink)));
        let mut sinks = SinkAcks::default();
        sinks.add(config.sinks, Epoch(0));
        Self {
            interval: config.interval.filter(|interval| !interval.is_zero()),
            first_wait: None,
            pace: None,
            unfinished: UnfinishedTasks::of(&tasks),
            tasks,
            sinks,
            sinks_before: config.sinks_committed,
            open_max: EPOCHS_UNCOMMITTED_MAX,
            last_wait: LAST_EPOCH_WAIT,
            flights: VecDeque::new(),
            started: config.recovered,
            committed: config.recovered,
            due: None,
            spacing: EpochSpacing::default(),
            running: false,
            held: false,
            stop_asked: false,
            appending: false,
            ending: None,
            over: false,
        }
    }

    /// A coordinator for an app that runs at most once. Its tasks do nothing that no epoch has
    /// claimed, so the first epochs follow each other quickly after each start and each roll-back.
    #[must_use]
    pub fn at_most_once(mut self) -> Self {
        self.interval.get_or_insert(EPOCH_INTERVAL_DEFAULT);
        self.pace = Some(EpochRampUp::START);
        self
    }

    /// A coordinator for an app that had finished with the recovered epoch. It only waits until all
    /// sinks have made this epoch visible. Then the app is over.
    #[must_use]
    pub fn closing(config: CoordinatorConfig) -> Self {
        let ending = AppEnding { epoch: config.recovered, finished: true };
        assert!(ending.epoch > Epoch(0), "only a committed epoch can be the last");
        Self { ending: Some(ending), ..Self::new(config) }
    }

    /// Lets fewer epochs be open at a time than [`EPOCHS_UNCOMMITTED_MAX`].
    pub(crate) fn limit_open(&mut self, most: usize) {
        self.open_max = most.clamp(1, EPOCHS_UNCOMMITTED_MAX);
    }

    /// Lets the last epoch before a stop wait for another time than [`LAST_EPOCH_WAIT`].
    pub(crate) fn limit_last_wait(&mut self, most: Duration) {
        self.last_wait = most;
    }

    /// Lets the first epoch wait this long instead of one interval, unless it is asked for.
    pub(crate) fn put_off_first(&mut self, wait: Option<Duration>) {
        self.first_wait = wait.filter(|_| self.interval.is_some());
    }

    /// The next epoch is due within one interval.
    pub(crate) fn shorten_wait(&mut self, now: Time) {
        if let (Some(due), Some(interval)) = (&mut self.due, self.interval) {
            *due = (*due).min(now + interval);
        }
    }

    /// The last epoch that is in the log; 0 if none.
    #[must_use]
    pub fn committed(&self) -> Epoch {
        self.committed
    }

    /// The last epoch that was started; 0 if none.
    #[must_use]
    pub fn started(&self) -> Epoch {
        self.started
    }

    /// Starts an epoch as soon as possible, even if no interval is set, because a request waits for
    /// it.
    pub(crate) fn start_epoch_now(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        self.due = Some(now);
        self.spacing.waive_distance();
        self.advance(now, out);
    }

    /// How many epochs are not yet committed.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.flights.len()
    }

    /// The oldest epoch that is not committed, with its age and the tasks it waits for.
    #[must_use]
    pub fn oldest(&self, now: Time) -> Option<SlowEpoch> {
        self.flights.front().map(|flight| self.age_of(flight, now))
    }

    /// The same, but only after [`CoordinatorStep::Aged`] has reported this epoch.
    pub(crate) fn overdue_epoch(&self, now: Time) -> Option<SlowEpoch> {
        self.flights.front().filter(|flight| flight.aged).map(|flight| self.age_of(flight, now))
    }

    /// How long ago the oldest epoch was started that is not committed.
    #[must_use]
    pub(crate) fn oldest_age(&self, now: Time) -> Option<Duration> {
        self.flights.front().map(|flight| now.since(flight.at))
    }

    /// How many tasks have not reported for the oldest epoch that is not committed.
    #[must_use]
    pub fn missing(&self) -> usize {
        let oldest = self.flights.front();
        oldest.map_or(0, |flight| self.awaited_tasks(flight, flight.complete_before).count())
    }

    /// The highest epoch that all sinks are known to have made visible.
    #[must_use]
    pub fn visible(&self) -> Epoch {
        // Without sinks there is nothing to wait for.
        self.sinks.lowest_epoch().map_or(self.committed, |epoch| self.sinks_before.max(epoch))
    }

    /// The sink tasks that have not yet made the last committed epoch visible.
    pub(crate) fn silent_sinks(&self) -> impl Iterator<Item = TaskId> {
        self.sinks.tasks_behind(self.committed)
    }

    /// The oldest committed epoch that epochs in flight still use as a base. Their incremental
    /// snapshots name its objects, so its objects and all later ones are needed.
    #[must_use]
    pub(crate) fn oldest_base(&self) -> Option<Epoch> {
        self.flights.iter().filter_map(|flight| flight.start.base).min()
    }

    /// The objects of state and output that tasks have reported for records that are not written
    /// yet.
    pub fn named(&self) -> impl Iterator<Item = &ObjectRef> {
        let open = self.flights.iter().flat_map(|flight| flight.snapshots.values());
        let last = self.tasks.values().filter_map(|member| member.finished.as_ref());
        let all = open.chain(last.map(|(_, snapshot)| snapshot));
        all.flat_map(|snapshot| snapshot.chain.iter().chain(&snapshot.objects))
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<(Time, DeadlineCause)> {
        let start = self.may_start().then(|| self.next_due()).flatten();
        let age = self.age_deadline();
        let start = start.map(|at| (at, DeadlineCause::Interval));
        start.into_iter().chain(age.map(|at| (at, DeadlineCause::Age))).min_by_key(|(at, _)| *at)
    }

    /// Every task is ready, and runs from now on.
    pub fn run(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        assert!(!self.running, "it is paused before it runs again");
        self.running = true;
        // An epoch that was due before the pause is still due, also without an interval: a request
        // waits for it.
        let wait = self.first_wait.take().or(self.interval);
        self.due = self.due.or_else(|| wait.map(|wait| now + wait));
        if let Some(pace) = &mut self.pace {
            (self.due, *pace) = (Some(now), EpochRampUp::START);
        }
        self.advance(now, out);
    }

    /// Some tasks do not run: starts no epoch, and appends none that is not being appended already.
    pub fn pause(&mut self) {
        self.running = false;
    }

    /// True between [`Self::run`] and [`Self::pause`].
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.running
    }

    /// True while a record is being written to the log. It may commit or fail.
    #[must_use]
    pub(crate) fn is_appending(&self) -> bool {
        self.appending
    }

    /// How the app ends, as soon as its last epoch commits.
    #[must_use]
    pub fn ending(&self) -> Option<AppEnding> {
        self.ending
    }

    /// Rolls these tasks back to the last committed epoch. All epochs in flight are given up,
    /// because the reports of these tasks are void. Their numbers are not used again. Returns the
    /// objects that no record will name any more, unless a task that continues still names them.
    ///
    /// # Panics
    /// If the coordinator runs, or if an epoch is being appended, because this epoch may still
    /// commit.
    pub fn roll_back(&mut self, tasks: &BTreeSet<TaskId>) -> Vec<ObjectRef> {
        assert!(!self.running && !self.appending, "an epoch is given up between two appends");
        let flights = core::mem::take(&mut self.flights);
        if self.ending.is_none() {
            for task in tasks {
                if let Some(member) = self.tasks.get_mut(task) {
                    member.finished = None;
                }
            }
            self.unfinished = UnfinishedTasks::of(&self.tasks);
        }
        let snapshots = flights.into_iter().flat_map(|flight| flight.snapshots.into_values());
        snapshots.flat_map(|snapshot| snapshot.chain.into_iter().chain(snapshot.objects)).collect()
    }

    /// Tasks know this epoch already, so no later epoch may get its number.
    pub fn skip(&mut self, epoch: Epoch) {
        self.started = self.started.max(epoch);
    }

    /// The user wants the app to stop after one last epoch.
    pub(crate) fn handle_stop(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        self.stop_asked = true;
        self.advance(now, out);
    }

    /// A deadline has come.
    pub fn handle_timeout(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        if self.age_deadline().is_some_and(|at| at <= now) {
            let flight = self.flights.front_mut().expect("it has a deadline");
            flight.aged = true;
            out.extend(self.oldest(now).map(CoordinatorStep::Aged));
        }
        self.advance(now, out);
    }

    /// True if this epoch was given up, so that what tasks store for it is not needed.
    #[must_use]
    pub fn is_given_up(&self, epoch: Epoch) -> bool {
        epoch > self.committed && !self.flights.iter().any(|flight| flight.start.epoch == epoch)
    }

    /// A task's part of an epoch is durable.
    pub(crate) fn handle_snapshot(
        &mut self,
        now: Time,
        task: TaskId,
        epoch: Epoch,
        snapshot: TaskSnapshot,
        out: &mut Vec<CoordinatorStep>,
    ) {
        let Some(member) = self.tasks.get(&task) else { return };
        if member.finished.as_ref().is_some_and(|(after, _)| *after < epoch) {
            return;
        }
        // If the epoch is not in flight, it has committed, or was given up because all tasks had
        // finished.
        let Some(flight) = self.flights.iter_mut().find(|flight| flight.start.epoch == epoch)
        else {
            return;
        };
        if let Entry::Vacant(entry) = flight.snapshots.entry(task) {
            entry.insert(snapshot);
            flight.reported_at = now;
        }
        self.advance(now, out);
    }

    /// A task has ended. `snapshot` is its part of every epoch after `after`.
    pub(crate) fn handle_finished(
        &mut self,
        now: Time,
        task: TaskId,
        after: Epoch,
        mut snapshot: TaskSnapshot,
        out: &mut Vec<CoordinatorStep>,
    ) {
        if self.ending.is_some() {
            return;
        }
        let Some(member) = self.tasks.get_mut(&task) else { return };
        snapshot.finished = true;
        // A task cannot have ended before an epoch in which it took part.
        let took_part = |flight: &&EpochInFlight| flight.snapshots.contains_key(&task);
        let last = self.flights.iter().rev().find(took_part).map(|flight| flight.start.epoch);
        if member.finished.is_none() {
            member.finished = Some((after.max(last.unwrap_or_default()), snapshot));
            self.unfinished.tasks -= 1;
            self.unfinished.sources -= usize::from(member.source);
        }
        self.advance(now, out);
    }

    /// A sink has made visible all output that it had prepared up to and including this epoch.
    pub(crate) fn handle_sink_committed(
        &mut self,
        now: Time,
        task: TaskId,
        epoch: Epoch,
        out: &mut Vec<CoordinatorStep>,
    ) {
        // Nothing becomes visible before it commits, so any other message is from another run.
        if epoch > self.committed {
            return;
        }
        if self.sinks.acknowledge(task, epoch) {
            self.advance(now, out);
        }
    }

    /// The record of the epoch that [`CoordinatorStep::Append`] asked for is in the log.
    pub(crate) fn handle_appended(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        assert!(self.appending, "an append was requested");
        self.appending = false;
        let flight = self.flights.pop_front().expect("it was being appended");
        let epoch = flight.start.epoch;
        assert!(epoch > self.committed, "epochs are committed in order");
        self.committed = epoch;
        self.spacing.on_committed(epoch, flight.reported_at);
        out.push(CoordinatorStep::Committed(epoch));
        let finished = self.is_final(epoch);
        if finished || flight.start.stop {
            self.ending = Some(AppEnding { epoch, finished });
            self.flights.clear();
        }
        self.advance(now, out);
    }

    /// Does everything that can be done now. A second call changes nothing.
    fn advance(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        self.check_invariants();
        self.spacing.on_visible(self.visible(), now);
        if let Some(ending) = self.ending {
            let is_visible = self.sinks.lowest_epoch().is_none_or(|epoch| epoch >= self.committed);
            let is_over = self.running && is_visible;
            if is_over && !self.over {
                self.over = true;
                out.push(CoordinatorStep::Over(ending));
            }
            return;
        }
        if !self.running {
            return;
        }
        self.end_if_all_finished(now);
        self.append_oldest(out);
        if !self.may_start() {
            return;
        }
        if self.next_due().is_some_and(|due| due <= now) {
            let start = self.open(now, self.stop_asked);
            let pace = self.pace.as_mut();
            let wait = self.interval.map(|it| pace.map_or(it, |pace| pace.next_wait(it)));
            self.due = wait.map(|wait| now + wait);
            out.push(CoordinatorStep::Start(start));
        }
    }

    /// When all tasks have finished, the next epoch is the last one. It needs no barrier, so it is
    /// created if it does not exist, and later epochs are dropped.
    fn end_if_all_finished(&mut self, now: Time) {
        if self.unfinished.tasks > 0 {
            return;
        }
        let is_last = |flight: &EpochInFlight| self.is_final(flight.start.epoch);
        match self.flights.iter().position(is_last) {
            Some(place) => self.flights.truncate(place + 1),
            None => {
                self.open(now, false);
            }
        }
    }

    /// When the next epoch starts. Sources read nothing behind the last one, so it waits until the
    /// open ones have committed: one of them may contain a large snapshot. An app whose epochs take
    /// long does not wait, because its user wants it to stop.
    fn next_due(&self) -> Option<Time> {
        if !self.stop_asked {
            let paced = self.flights.back().map(|newest| newest.at + self.spacing.min_distance());
            return self.due.map(|due| due.max(paced.unwrap_or(due)));
        }
        let oldest = self.flights.front();
        Some(oldest.map_or(Time::ZERO, |oldest| oldest.at + self.last_wait))
    }

    fn open(&mut self, now: Time, stop: bool) -> EpochStart {
        let epoch = self.started.next();
        let base = (self.committed > Epoch(0)).then_some(self.committed);
        let start = EpochStart { epoch, base, stop };
        self.started = epoch;
        self.flights.push_back(EpochInFlight {
            start,
            at: now,
            snapshots: BTreeMap::new(),
            reported_at: now,
            complete_before: TaskId::default(),
            aged: false,
        });
        start
    }

    fn append_oldest(&mut self, out: &mut Vec<CoordinatorStep>) {
        let Some(flight) = self.flights.front() else { return };
        let epoch = flight.start.epoch;
        if self.appending {
            return;
        }
        let missing = self.awaited_tasks(flight, flight.complete_before).next();
        if let Some(missing) = missing {
            self.flights[0].complete_before = missing;
            return;
        }
        let part = |task: &TaskId, member: &TaskProgress| match &member.finished {
            Some((after, last)) if *after < epoch => last.clone(),
            _ => flight.snapshots[task].clone(),
        };
        let tasks =
            self.tasks.iter().map(|(task, member)| (*task, part(task, member))).collect_map();
        let finished = self.is_final(epoch);
        let sinks_committed = match self.sinks.lowest_epoch() {
            Some(acknowledged) => self.sinks_before.max(acknowledged),
            // Without sinks there is nothing to wait for.
            None => epoch,
        };
        let stopped = flight.start.stop;
        out.push(CoordinatorStep::Append(CollectedEpoch {
            epoch,
            finished,
            stopped,
            sinks_committed,
            tasks,
        }));
        self.appending = true;
    }

    fn may_start(&self) -> bool {
        let reads = self.unfinished.sources > 0;
        let stops = self.flights.back().is_some_and(|flight| flight.start.stop);
        let has_room = self.flights.len() < self.open_max;
        // Without a source that reads, no task can send a barrier. The tasks will end by
        // themselves.
        let may_run = self.running && !self.held && self.ending.is_none();
        may_run && has_room && !stops && reads
    }

    /// True if every task had finished before this epoch.
    fn is_final(&self, epoch: Epoch) -> bool {
        let is_before = |(after, _): &(Epoch, TaskSnapshot)| *after < epoch;
        self.tasks.values().all(|member| member.finished.as_ref().is_some_and(is_before))
    }

    /// The tasks from `first` on that the epoch still waits for.
    fn awaited_tasks<'a>(
        &'a self,
        flight: &'a EpochInFlight,
        first: TaskId,
    ) -> impl Iterator<Item = TaskId> + 'a {
        let is_missing = move |(task, member): &(&TaskId, &TaskProgress)| {
            let epoch = flight.start.epoch;
            let has_ended = member.finished.as_ref().is_some_and(|(after, _)| *after < epoch);
            !has_ended && !flight.snapshots.contains_key(task)
        };
        self.tasks.range(first..).filter(is_missing).map(|(task, _)| *task)
    }

    fn age_of(&self, flight: &EpochInFlight, now: Time) -> SlowEpoch {
        let waiting = self.awaited_tasks(flight, TaskId::default()).collect();
        SlowEpoch { epoch: flight.start.epoch, age: now.since(flight.at), waiting }
    }

    fn age_deadline(&self) -> Option<Time> {
        let interval = self.interval?;
        let oldest = self.flights.front().filter(|flight| !flight.aged)?;
        Some(oldest.at + interval.saturating_mul(AGE_INTERVALS).max(AGE_MIN))
    }

    fn check_invariants(&self) {
        let first = self.flights.front().map(|flight| flight.start.epoch);
        assert!(first.is_none_or(|first| first > self.committed), "epochs are committed in order");
        // One more than the bound, because the last epoch needs no barrier and blocks nothing.
        assert!(self.flights.len() <= EPOCHS_UNCOMMITTED_MAX + 1);
        assert!(!self.appending || !self.flights.is_empty());
        assert!(self.sinks.highest_epoch().is_none_or(|epoch| epoch <= self.committed));
        assert!(self.started >= self.committed);
    }
}

/// What a deadline of the coordinator is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadlineCause {
    /// The next epoch is due.
    Interval,
    /// The oldest epoch is old enough to be reported to the user.
    Age,
}
