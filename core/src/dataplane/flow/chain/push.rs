//! How fused operators pass records on, and what happens if one of them panics.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicBool, Ordering};

pub use crate::api::record::Meta;
use crate::api::record::{Record, type_name};
use crate::api::table::TableCopy;
use crate::clock::PartitionClocks;
use crate::dataplane::flow::outputs::Outputs;
use crate::id::TaskId;
use crate::protocol::batch::Batch;
use crate::protocol::metrics::own::OwnMetrics;
use crate::request::BlockingRanges;
use crate::time::{EventTime, Time};

/// The next operator of a fused chain, down to the tail that owns the task's [`Outputs`].
///
/// The operators are nested by generics, so that a chain compiles to one loop.
pub trait Push<T: Record>: Send {
    /// Takes a record.
    fn push(&mut self, meta: Meta, view: T::View<'_>);

    /// Takes all records out of a batch at once, if no operator has to see them. False if it has
    /// taken none.
    #[doc(hidden)]
    fn push_batch(&mut self, _batch: &mut Batch) -> bool {
        false
    }

    /// Takes a record with a guard around every operator. This is for a record that has panicked
    /// without guards.
    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard);

    /// Takes a sample record, and gives `times` the event time of each record that would reach the
    /// watermarks of this chain. Nothing is emitted, counted or quarantined. Each stage that can
    /// come before the watermarks passes its results on to this method of the next one.
    fn probe(&mut self, _meta: Meta, _view: T::View<'_>, _times: &mut dyn FnMut(EventTime)) {}

    /// Gives a record from the quarantine to its operator, if that is this one or behind it.
    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome;

    /// The task's outputs, at the end of the chain.
    fn outputs(&mut self) -> &mut Outputs;

    /// The generator of watermarks in this chain, if it has one.
    fn clocks(&mut self) -> Option<&mut PartitionClocks>;

    /// The copy of a table that this operator reads. Only the first one of a chain can have one.
    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        None
    }
}

/// The partition of a record that comes out of the quarantine. Such a record says nothing about how
/// far a partition has been read.
pub(crate) const REPLAYED: u32 = u32::MAX;

/// Whether a record from the quarantine has reached its operator again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayOutcome {
    /// The operator has processed it, or quarantined it again.
    Taken,
    /// There is no operator of that name.
    Missing,
    /// The operator reads another type of records.
    Changed,
    /// Its key belongs to another task.
    Elsewhere,
    /// It is bytes that the source could not read as a record.
    Unread,
}

/// The record of a quarantine entry; none if it is of another type.
pub(crate) fn view_of<T: Record>(entry: &Quarantined) -> Option<T::View<'_>> {
    if entry.record != type_name::<T>() {
        return None;
    }
    let mut input = entry.bytes.as_slice();
    let view = T::decode(&mut input).ok()?;
    input.is_empty().then_some(view)
}

/// Gives a quarantine entry to the stage that refused its record.
#[cold]
pub(crate) fn enter_here<T: Record>(
    stage: &mut impl Push<T>,
    entry: &Quarantined,
    guard: &mut dyn Guard,
) -> ReplayOutcome {
    let Some(view) = view_of::<T>(entry) else { return ReplayOutcome::Changed };
    stage.outputs().begin_record();
    stage.push_guarded(Meta { at: entry.at, partition: REPLAYED }, view, guard);
    ReplayOutcome::Taken
}

/// Runs code that may panic. The driver implements it, since catching a panic needs `std`.
pub trait Guard {
    /// Runs `call` and gives the panic's message if it panicked.
    ///
    /// # Errors
    /// The message of the panic.
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String>;

    /// The time slice of this task begins; with `None`, the last time slice has ended. A driver can
    /// use it to name a task whose time slice takes too long.
    fn turn_of(&mut self, _task: Option<TaskId>) {}

    /// From now on, the processors have these names, in the order of their ids: the executor works
    /// for another version of the job.
    fn name_processors(&mut self, _names: Vec<String>) {}

    /// What the thread of an executor does now; none if this guard does not know it. A driver
    /// implements this for the executor's [watchdog](crate::cluster::host::PulseProcess), on
    /// another thread.
    fn current_turn(&self) -> Option<CurrentTurn> {
        None
    }

    /// The monotonic time at this moment, by the clock of
    /// [`World::now`](crate::dataplane::task::World::now); none if steps take no time, as in most
    /// tests. The executor reads it after each step of a task, and never for a record.
    fn now(&self) -> Option<Time> {
        None
    }

    /// True if a task moves its state to the checkpoint store when that is large, or when memory is
    /// short. Otherwise it does so only if its snapshot is of that kind.
    fn spills_state(&self) -> bool {
        false
    }

    /// How it reads ranges while the task waits. Without that, large keys are loaded as a whole.
    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        None
    }

    /// How the driver asks a task to end a time slice that takes too long; none if it never does.
    fn pause(&self) -> Option<&Pause> {
        None
    }

    /// Exchanges these metrics with those to which the functions of the job record on this thread.
    /// A second call takes them back. A simulator records nothing.
    fn swap_metrics(&mut self, _metrics: &mut Option<Box<OwnMetrics>>) {}

    /// Takes what the functions with which this task asks services have recorded.
    fn metrics_of_questions(&mut self, _task: TaskId) -> Option<OwnMetrics> {
        None
    }
}

/// Asks the task that has its turn to end it before all its input is processed. If an operator of
/// the job is slow, one batch may take minutes, and the thread can do nothing else meanwhile. The
/// driver asks on another thread.
#[derive(Clone, Debug, Default)]
pub struct Pause(Arc<AtomicBool>);

impl Pause {
    /// Asks the task that has its turn.
    pub fn ask(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Another time slice begins.
    pub fn end(&self) {
        // Most turns are short, and a read is cheaper than a write.
        if self.is_asked() {
            self.0.store(false, Ordering::Relaxed);
        }
    }

    /// True if the time slice has to end.
    #[inline(always)]
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// What the thread of an executor does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentTurn {
    /// Counts the time slices of tasks and the times between them.
    pub number: u64,
    /// The task that has its turn; none between time slices.
    pub task: Option<TaskId>,
    /// True if it waits for a file of this machine. Each read has a number of its own.
    pub reads_file: bool,
}

/// A guard that catches nothing, for tests that want to see the panic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unguarded;

impl Guard for Unguarded {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }
}

/// Runs `call` under the guard and gives its result.
///
/// # Errors
/// The message of the panic.
pub fn guarded<R>(guard: &mut dyn Guard, call: impl FnOnce() -> R) -> Result<R, String> {
    let mut call = Some(call);
    let mut result = None;
    guard.run(&mut || {
        if let Some(call) = call.take() {
            result = Some(call());
        }
    })?;
    Ok(result.expect("a call that did not panic has a result"))
}

/// A quarantined record, with what is needed to understand and to replay it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Quarantined {
    /// The operator whose input it is.
    pub operator: String,
    /// The source's partition, or the input channel, it came from.
    pub partition: String,
    /// Its position there, as the source prints it; empty if an operator refused the record.
    pub position: String,
    /// Its event time.
    pub at: EventTime,
    /// The record type of `bytes`.
    pub record: String,
    /// The encoded record, cut at [`crate::common::limits::QUARANTINED_BYTES_MAX`].
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    /// True if `bytes` was cut.
    pub cut: bool,
    /// What went wrong.
    pub error: String,
    /// Why it is in the quarantine. An object stores this before the record, and a capture has no
    /// late records.
    #[serde(skip)]
    pub cause: QuarantineCause,
}

impl Quarantined {
    /// True if it came after results that it belongs to. Such a record is never replayed.
    #[must_use]
    pub const fn is_late(&self) -> bool {
        !matches!(self.cause, QuarantineCause::Refused)
    }
}

/// Why a record is in the quarantine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum QuarantineCause {
    /// Its operator has returned an error or has panicked, or its source could not read it.
    #[default]
    Refused,
    /// It came after all results that it belongs to.
    Late,
    /// It came after some of them, and counts in the others.
    PartlyLate,
}
