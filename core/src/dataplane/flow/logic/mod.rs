//! What a task drives: the operators of one processor, behind one virtual call for each batch.

pub(crate) mod ask;
mod at_most_once;
pub mod sink;
pub mod source;
pub(crate) mod stateful;
pub(crate) mod table;

use alloc::string::String;
use alloc::vec::Vec;

use crate::api::files::Files;
use crate::api::record::Record;
use crate::api::sink::{Answered, IoQueue, ObjectRef, Pending, Waiting, describe};
use crate::api::source::{ConnectorFigure, Partition};
use crate::api::table::TableCopy;
use crate::common::fault::Fault;
use crate::dataplane::flow::chain::push::{Guard, Quarantined, ReplayOutcome, guarded, view_of};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::outputs::observer::Observation;
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::{Cache, SnapshotReader, SnapshotWriter};
use crate::id::{Attempt, Epoch, TaskId, Token};
use crate::protocol::batch::Batch;
use crate::protocol::pace::{LeadLimit, SourceClock, SourceStanding};
use crate::protocol::tail::TailRecord;
use crate::request::IoError;
use crate::time::{Duration, EventTime, Time, WallTime};

/// What an operator can use while it runs.
pub struct Cx<'a> {
    /// The monotonic time.
    pub now: Time,
    /// The wall-clock time.
    pub wall: WallTime,
    /// Files to read.
    pub files: &'a mut dyn Files,
    /// I/O of the sink.
    pub io: &'a mut IoQueue,
}

/// A batch that is being processed.
#[derive(Debug)]
pub struct Work {
    /// The records.
    pub batch: Batch,
    /// Bytes of the batch that are done. While a record is processed, this is where it begins.
    pub cursor: usize,
    /// The input port.
    pub port: u32,
    /// The number of the input channel.
    pub channel: u32,
}

impl Work {
    /// True if every record is done.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.cursor >= self.batch.len()
    }
}

/// Gives the record of a quarantine entry to an operator, as if it had come over its first channel
/// again. `owns` says whether its key belongs to this task.
///
/// # Errors
/// What went wrong, for the user: the task fails with it.
pub(crate) fn run_alone<T: Record, L: Logic>(
    logic: &mut L,
    entry: &Quarantined,
    guard: &mut dyn Guard,
    cx: &mut Cx<'_>,
    owns: impl Fn(&mut L, &T::View<'_>) -> bool,
) -> Result<ReplayOutcome, String> {
    let Some(view) = view_of::<T>(entry) else { return Ok(ReplayOutcome::Changed) };
    // If the key function panics, the operator gets the record, and quarantines it again.
    if guarded(guard, || owns(logic, &view)).is_ok_and(|owned| !owned) {
        return Ok(ReplayOutcome::Elsewhere);
    }
    let mut batch = Batch::new(Vec::new(), true);
    batch.push::<T>(entry.at, &view);
    let channel = entry.partition.strip_prefix(CHANNEL).and_then(|number| number.parse().ok());
    let mut work = Work { batch, cursor: 0, port: 0, channel: channel.unwrap_or(0) };
    match guarded(guard, || logic.work(&mut work, cx)) {
        Ok(result) => result?,
        Err(panic) => retry(logic, &entry.operator, Some(&mut work), panic, guard, cx)?,
    }
    if !work.is_done() {
        return Err("a record from the quarantine was replayed while the outputs had no room; \
                    this is a defect of Gear: please report it"
            .into());
    }
    Ok(ReplayOutcome::Taken)
}

/// Calls [`Logic::rerun`], and shows that to the observer of a test.
pub(crate) fn retry(
    logic: &mut dyn Logic,
    processor: &str,
    work: Option<&mut Work>,
    panic: String,
    guard: &mut dyn Guard,
    cx: &mut Cx<'_>,
) -> Result<(), String> {
    logic.outputs().observe(Observation::Panicked(&panic));
    let result = logic.rerun(work, panic, guard, cx);
    logic.outputs().observe_retry(processor);
    result
}

/// The name of an input channel in the quarantine; its number follows.
pub(crate) const CHANNEL: &str = "input ";

const KEEPS_NO_STATE: &str = "the operator has saved state, and its new version keeps no state; \
    take the earlier one again, or give the operator another name and start with --drop-state";

/// The result of one time slice of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollResult {
    /// It has more to read.
    More,
    /// It has nothing to read until this time, unless it is woken earlier.
    Wait(Time),
    /// It has ended.
    End,
}

/// The operators of one processor in one task.
///
/// After a call that panicked, [`Self::rerun`] makes the state consistent again and repeats the
/// record that was being processed, with a guard around every operator. A call that finds no room
/// in the outputs leaves the rest to [`Self::drain`].
///
/// An error says what went wrong, for the user, and the task fails with it.
#[allow(clippy::missing_errors_doc, reason = "the trait says it for all methods")]
pub trait Logic: Send {
    /// The task's outputs.
    fn outputs(&mut self) -> &mut Outputs;

    /// The records of this source become the rows of a table. Called before any other method.
    fn feed_table(&mut self, _feeding: source::TableFeeding) {}

    /// This source, which has this many tasks, has to read its partitions in the order of their
    /// names. Called before the task starts.
    fn keep_order(&mut self, _tasks: u32) {}

    /// This source is the table of a join as of a time. With `is_backdated`, the rows of its first
    /// snapshot hold from the beginning of time. Called before the task starts.
    fn join_as_table(&mut self, _is_backdated: bool) {}

    /// The job of this source has the option `--replace-rows`. Called before the task starts.
    fn begin_first_copy(&mut self) {}

    /// True at the first call after [`Self::begin_first_copy`].
    fn end_first_copy(&mut self) -> bool {
        false
    }

    /// See [`IoQueue::is_backlog`].
    fn is_in_backlog(&self) -> bool {
        false
    }

    /// True while a source must begin no epoch, because it reads the first contents of a table.
    fn holds_epochs(&self) -> bool {
        false
    }

    /// The copy of a table that the operators read.
    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        None
    }

    /// The job runs at most once. Called before any other method but [`Self::feed_table`].
    fn run_at_most_once(&mut self) {}

    /// The event time to which the operators advance now if the task's watermark is `at`; none if
    /// they have to wait for an epoch, or for a service that they ask.
    fn advance_to(&mut self, at: EventTime) -> Option<EventTime> {
        Some(at)
    }

    /// The event time that the output of the operators has reached if the task's watermark is `at`.
    fn reached(&self, at: EventTime) -> EventTime {
        at
    }

    /// True if the operators hold back the watermark, because they wait as in [`Self::advance_to`].
    /// Then results of the records so far are still to come.
    fn is_held_back(&self) -> bool {
        false
    }

    /// True if it can resume after a snapshot with [`SnapshotOrder::stop`].
    fn goes_on(&self) -> bool {
        true
    }

    /// Bytes of the records that it holds until a service has answered. The task takes no further
    /// records while these are too many.
    fn held_bytes(&self) -> usize {
        0
    }

    /// If further records would only wait for its service: the time from which it takes them all
    /// the same, because the service seems to be down.
    fn saturated_until(&self) -> Option<Time> {
        None
    }

    /// The metrics about its service that are times, if it asks one.
    fn service_times(&self, _now: Time) -> Option<[(&'static str, Duration); 3]> {
        None
    }

    /// Called before [`Self::start`] until it is true.
    fn may_start(&mut self, _assignment: &Assignment, _cx: &mut Cx<'_>) -> Result<bool, String> {
        Ok(true)
    }

    /// Starts the operators. All calls of [`Self::restore`] come before.
    fn start(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String>;

    /// Continues what earlier calls left unfinished; true if nothing is left.
    fn drain(&mut self, _cx: &mut Cx<'_>) -> Result<bool, String> {
        Ok(true)
    }

    /// Processes a batch, or as much of it as the outputs have room for.
    fn work(&mut self, _work: &mut Work, _cx: &mut Cx<'_>) -> Result<(), String> {
        Err("a source has no input".into())
    }

    /// Lets a source read.
    fn poll(&mut self, _cx: &mut Cx<'_>) -> Result<PollResult, String> {
        Err("only a source is polled".into())
    }

    /// Lets a source find out where its partitions begin in event time. Called before the first
    /// [`Self::poll`] until it returns none.
    fn probe(&mut self, _guard: &mut dyn Guard, _cx: &mut Cx<'_>) -> Option<PollResult> {
        None
    }

    /// True, once, if a source has found partitions that [`Self::probe`] has to look at.
    fn take_unprobed(&mut self) -> bool {
        false
    }

    /// How far a source may be ahead of the others from now on; none if it reads freely. True if
    /// [`Self::probe`] is to be called again because of that.
    fn set_limit(&mut self, _limit: Option<LeadLimit>) -> bool {
        false
    }

    /// How far a source is in event time.
    fn standing(&mut self) -> SourceStanding {
        SourceStanding::default()
    }

    /// What the tasks that follow a source need to know of it.
    fn source_clock(&self) -> SourceClock {
        SourceClock::NoWatermarks
    }

    /// The highest watermark that the records of a source have given.
    fn highest_watermark(&mut self) -> EventTime {
        EventTime::MIN
    }

    /// How far the watermark of a source may go while it follows other tasks.
    fn follow(&mut self, _target: EventTime) {}

    /// True, once, if other sources may wait for what [`Self::standing`] says now.
    fn take_news(&mut self) -> bool {
        false
    }

    /// Describes, once, the first record that was behind the watermark: of a bounded source, or of
    /// a `Process` with event timers.
    fn take_straggler(&mut self) -> Option<String> {
        None
    }

    /// True if its state gets smaller when event time advances.
    fn waits_for_clock(&self) -> bool {
        false
    }

    /// True if a source may have more to read as soon as an epoch has committed.
    fn waits_for_epoch(&self) -> bool {
        false
    }

    /// After a call panicked: repeats the record that was being processed, under the guard.
    ///
    /// # Errors
    /// `panic`, if no record was being processed.
    fn rerun(
        &mut self,
        work: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<(), String>;

    /// Gives a record from the quarantine to the operator that refused it. If that quarantines it
    /// again, it is in the outputs. It is called only when nothing is left to drain.
    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String>;

    /// Comes before [`Self::replay`]. False if the record's key has to be loaded first.
    fn can_replay(&mut self, _entry: &Quarantined, _guard: &mut dyn Guard) -> bool {
        true
    }

    /// The keyed state as a cache of an LSM tree; none if all state has to be in memory.
    fn cache(&mut self) -> Option<&mut dyn Cache> {
        None
    }

    /// Puts into the cache what the operator holds beside it, because the state changes to an LSM
    /// tree.
    fn before_layers(&mut self) {}

    /// Looks for large keys in a key group, which is counted from the task's first one. True if
    /// [`Self::drain`] will split some into pages.
    #[doc(hidden)]
    fn find_large_keys(&mut self, _group: usize, _limits: Paging) -> bool {
        false
    }

    /// True if [`Self::repair`] has to see every restored entry, although their types are the same.
    fn has_gap_to_repair(&self) -> bool {
        false
    }

    /// Changes the entries that were loaded last, if they are not right for this run.
    fn repair(&mut self) {}

    /// The task's watermark has advanced.
    fn on_watermark(&mut self, _at: EventTime, _cx: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    /// The wall-clock time of the next processing-time timer.
    fn next_timer(&self) -> Option<WallTime> {
        None
    }

    /// A processing-time timer is due.
    fn on_timer(&mut self, _cx: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    /// The last records that a sink has got, the newest first. `task` is the task's index.
    fn tail(&self, _task: u32) -> Vec<TailRecord> {
        Vec::new()
    }

    /// All inputs are empty: send partly filled buffers now.
    fn idle(&mut self, _cx: &mut Cx<'_>) {}

    /// The inputs have ended.
    fn on_end(&mut self, _cx: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Asked after a call has failed: true if each further try fails too.
    fn has_failed_for_good(&self) -> bool {
        false
    }

    /// Reads state from an object of the restored epoch. The objects of a chain come in their
    /// order. Only an operator with state has any.
    fn restore(&mut self, _object: &SnapshotReader<'_>, _epoch: Epoch) -> Result<(), String> {
        Err(KEEPS_NO_STATE.into())
    }

    /// Asked after the last call of [`Self::restore`]: true if the next snapshot can hold only what
    /// has changed since, and add to the objects that were read.
    fn continues_chain(&self) -> bool {
        false
    }

    /// What was read is the state of this epoch, and not of the one that [`Self::restore`] got.
    /// Only called if [`Self::continues_chain`].
    fn restored(&mut self, _epoch: Epoch) {}

    /// The barrier has arrived: what is written from here on belongs to the next epoch.
    fn begin_snapshot(
        &mut self,
        snapshot: SnapshotOrder,
        cx: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String>;

    /// Writes a part of the snapshot; true when it is complete.
    fn write_snapshot(&mut self, _entries: usize, _out: &mut SnapshotWriter) -> bool {
        true
    }

    /// This epoch has committed.
    fn committed(&mut self, _epoch: Epoch, _cx: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    /// An I/O request of the operator was performed, or it failed.
    fn answered(
        &mut self,
        _token: Token,
        result: Result<Vec<u8>, IoError>,
        _cx: &mut Cx<'_>,
    ) -> Result<Answered, String> {
        result.map(|_| Answered::Done).map_err(|error| describe(&error))
    }

    /// Output that is not yet visible.
    fn waiting(&self) -> Waiting {
        Waiting::default()
    }

    /// Bytes of state, for the memory budget.
    fn state_bytes(&self) -> usize {
        0
    }

    /// Records and bytes that a source has read.
    fn read(&self) -> (u64, u64) {
        (0, 0)
    }

    /// Records that arrived after their windows had closed.
    fn late(&self) -> u64 {
        0
    }

    /// A notice for the user about something that does not stop the job. Each is given once.
    fn notice(&mut self) -> Option<String> {
        None
    }

    /// See `Source::unreadable_input`.
    fn unreadable_input(&self) -> Option<String> {
        None
    }

    /// Metrics of its connector.
    fn figures(&self) -> Vec<ConnectorFigure> {
        Vec::new()
    }

    /// Metrics of event time: that of a source's partitions, or the window or result that waits for
    /// it.
    fn clock_figures(&mut self) -> Vec<ConnectorFigure> {
        Vec::new()
    }
}

/// What a task starts with.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// A source's partitions.
    pub partitions: Vec<Partition>,
    /// A sink's states of the restored epoch.
    pub pending: Vec<Pending>,
    /// Records that were read up to the restored epoch.
    pub records: u64,
    /// As [`TaskDeployment::in_any_order`](crate::protocol::message::TaskDeployment::in_any_order).
    pub in_any_order: bool,
    /// A seeded bug of a source: its watermark follows each record.
    pub follows_any_jump: bool,
    /// A seeded bug of a source: it begins without the event times that it had reached.
    pub forgets_event_time: bool,
    /// A seeded bug of an operator that asks a service: it does not ask again.
    pub forgets_questions: bool,
    /// A seeded bug that spoils what the operator has restored: one of `Fault::OF_RESTORED`.
    /// For a source, it is [`Fault::UnreadDoesNotCount`] or [`Fault::PassWithoutAsking`].
    pub spoilt: Option<Fault>,
}

/// Which snapshot is to be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotOrder {
    /// The epoch that ends here.
    pub epoch: Epoch,
    /// What has changed since this epoch is written; everything if there is none.
    pub base: Option<Epoch>,
    /// The stream ends here, so that the state is not needed any more.
    pub last: bool,
    /// The user stops the app with this epoch. The state is needed when the app continues, but no
    /// record follows before that.
    pub stop: bool,
}

/// What is known about a snapshot at its barrier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotOutline {
    /// True if [`Logic::write_snapshot`] has something to write.
    pub state: bool,
    /// True if a restore needs this object only, and not those of earlier epochs.
    pub whole: bool,
    /// A source's partitions.
    pub partitions: Vec<Partition>,
    /// A sink's state.
    pub pending: Vec<u8>,
    /// The objects that it needs.
    pub objects: Vec<ObjectRef>,
}

/// Which task a logic is made for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskInfo {
    /// The app's name.
    pub app: String,
    /// The task.
    pub task: TaskId,
    /// The processor's stable name.
    pub uid: String,
    /// The processor's parallelism.
    pub parallelism: u32,
    /// The app's key groups.
    pub key_groups: u32,
    /// Which attempt of the task this is.
    pub attempt: Attempt,
}

/// Makes the logic of one task.
pub(crate) type Factory =
    alloc::sync::Arc<dyn Fn(&TaskInfo, Outputs) -> alloc::boxed::Box<dyn Logic> + Send + Sync>;
