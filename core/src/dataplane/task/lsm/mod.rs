//! A task whose keyed state is large: it keeps the state in an [LSM
//! tree](crate::dataplane::flow::state::lsm) in the checkpoint store, and only the keys that are in
//! use in memory.
//!
//! A step of the task does the first of these that is needed:
//!
//! 1. It writes a slice of a flush or a compaction, unless a record can get nearer (`writes`).
//! 2. It imports entries of other sorted runs, as after a change of the parallelism (`import`).
//! 3. It gives the operator what the last load has brought (`loads`).
//! 4. It evicts keys if the memory is short (`memory`), and splits or pins large ones.
//! 5. It loads the keys whose timers are due (`timer_entries`), in turns with step 6.
//! 6. It loads the keys of the next records.
//! 7. It lets the operator take these records. If all keys may fit, a pass loads more meanwhile.
//!
//! At the end of the input, a final pass gives the operator all keys, range by range.
//! `core/docs/large-state.md` has the rules that keep the results exact.

mod backlog;
mod import;
mod large_values;
mod limits;
mod loads;
mod memory;
mod pages;
mod reading;
mod restore;
mod steps;
mod throttle;
mod timer_entries;
mod turns;
mod uploads;
mod writes;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::backlog::HeldWatermark;
use self::import::RunImport;
use self::large_values::LargeKeyWatch;
use self::limits::LsmLimits;
use self::loads::RangePass;
use self::memory::Eviction;
use self::reading::SstFetch;
use self::restore::RestoredManifests;
use self::throttle::WriteThrottle;
use self::timer_entries::TakenTimers;
use self::turns::LoadTurns;
use self::uploads::SstUploads;
use self::writes::{ActiveFlush, LastManifest};
use super::snapshot::TaskSnapshots;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::logic::Logic;
use crate::dataplane::flow::state::Cache;
use crate::dataplane::flow::state::lsm::{Compaction, LsmTree};
use crate::id::Epoch;
use crate::protocol::metrics::Stopwatch;
use crate::request::BlockingRanges;
use crate::time::{Time, WallTime};

/// What a task keeps for a state that is large, or may become so.
pub(super) struct SpillingState {
    limits: LsmLimits,
    /// The memory of its executor; 0 if that has no limit.
    budget: usize,
    /// The driver can read ranges.
    is_allowed: bool,
    /// How the driver reads pages, if it does.
    store: Option<Arc<dyn BlockingRanges>>,
    manifests: Option<Box<RestoredManifests>>,
    /// None while the state is small.
    backend: Option<Box<LsmBackend>>,
    uploads: SstUploads,
    /// How long records have waited for state.
    waited: Stopwatch,
    held: Option<HeldWatermark>,
    has_warned_of_spilling: bool,
    has_warned_of_large_keys: bool,
    /// A seeded bug.
    bug: Option<Fault>,
}

/// A state in an LSM tree.
struct LsmBackend {
    tree: LsmTree,
    /// No sorted run has the entries in memory, whether they have changed or not.
    needs_full: bool,
    flush: Option<ActiveFlush>,
    /// The entries that the last flush has written.
    last_flush: usize,
    last_manifest: Option<LastManifest>,
    compactions: Vec<(Compaction, SstFetch)>,
    throttle: WriteThrottle,
    import: Option<RunImport>,
    load: SstFetch,
    /// The most keys of the next load.
    keys_at_once: usize,
    timers: TakenTimers,
    turns: LoadTurns,
    pass: RangePass,
    eviction: Eviction,
    large_keys: LargeKeyWatch,
    /// Keys that were loaded for records and timer entries.
    loads: u64,
    /// What the records have needed in the last step, if it has come that far.
    last_next: Option<LoadDecision>,
    /// The present step has done something beside its records, and there may be more.
    has_worked: bool,
}

/// What has to happen before the task takes its next record, watermark or barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoadDecision {
    /// Nothing.
    Record,
    /// The operator does what is due, and then the task asks again.
    Again,
    /// The store has to answer, or a flush or compaction has to get further.
    Waits,
}

/// Where a task stands when its operator has nothing due.
#[derive(Clone, Copy, Debug)]
struct StepPosition {
    /// The time up to which timers of the wall clock have run.
    wall: WallTime,
    /// The task is behind the last barrier of a stop. It stores nothing then, because no snapshot
    /// of this attempt would list it.
    rests: bool,
    /// Its inputs have ended.
    is_end: bool,
    /// What comes next must not overtake a timer of event time.
    awaits_timers: bool,
    /// An epoch waits for the task, which has a backlog of those.
    has_barrier: bool,
}

/// What a state in an LSM tree uses of its task.
struct LsmContext<'a> {
    logic: &'a mut dyn Logic,
    snapshots: &'a mut TaskSnapshots,
    uploads: &'a mut SstUploads,
    limits: LsmLimits,
    budget: usize,
    reads_pages: bool,
    bug: Option<Fault>,
}

impl LsmContext<'_> {
    fn cache(&mut self) -> &mut dyn Cache {
        self.logic.cache().expect("invariant: only an operator with a cache has an LSM tree")
    }

    /// The sorted runs must have all changes.
    fn evict_all(&mut self) {
        self.cache().clear();
        let residents = self.cache().residents();
        residents.set_absent(residents.own_groups());
    }

    fn has_bug(&self, bug: Fault) -> bool {
        self.bug == Some(bug)
    }

    /// The first epoch whose snapshot can list what is written now.
    fn next_epoch(&self) -> Epoch {
        self.snapshots.last_epoch().next()
    }

    /// What the operator holds, in the unit of the task's share.
    fn size_in_memory(&mut self) -> usize {
        if !self.limits.counts_entries {
            return self.logic.state_bytes();
        }
        let cache = self.cache();
        cache.entries() + cache.residents().len()
    }
}

impl LsmBackend {
    fn new(tree: LsmTree, import: Option<RunImport>) -> Self {
        Self {
            timers: TakenTimers { asked: tree.timers_done(), ..TakenTimers::default() },
            tree,
            needs_full: false,
            flush: None,
            last_flush: 0,
            last_manifest: None,
            compactions: Vec::new(),
            throttle: WriteThrottle::default(),
            import,
            load: SstFetch::new(),
            keys_at_once: 1,
            turns: LoadTurns::new(),
            pass: RangePass::NEW,
            eviction: Eviction::NEW,
            large_keys: LargeKeyWatch::default(),
            loads: 0,
            last_next: None,
            has_worked: false,
        }
    }

    fn readings(&self) -> impl Iterator<Item = &SstFetch> {
        self.compactions.iter().map(|(_, reading)| reading).chain([&self.load])
    }

    fn readings_mut(&mut self) -> impl Iterator<Item = &mut SstFetch> {
        self.compactions.iter_mut().map(|(_, reading)| reading).chain([&mut self.load])
    }

    /// Bytes of filters, indexes and timer entries.
    fn bytes_of_ssts(&self) -> usize {
        let source = self.import.as_ref().and_then(|import| import.source.as_ref());
        self.tree.allocated() + source.map_or(0, |source| source.tree.allocated())
    }

    fn allocated(&self) -> usize {
        self.bytes_of_ssts()
            + self.flush.as_ref().map_or(0, ActiveFlush::allocated)
            + self.compactions.iter().map(|(compaction, _)| compaction.allocated()).sum::<usize>()
            + self.readings().map(SstFetch::allocated).sum::<usize>()
    }
}

impl SpillingState {
    pub(super) fn new<F: Faults>(has_cache: bool) -> Self {
        let limits =
            if has_cache { LsmLimits::new::<F>() } else { LsmLimits::of_share(usize::MAX) };
        Self {
            limits,
            budget: 0,
            is_allowed: limits.counts_entries,
            store: None,
            manifests: None,
            backend: None,
            uploads: SstUploads::new(),
            waited: Stopwatch::default(),
            held: None,
            has_warned_of_spilling: false,
            has_warned_of_large_keys: false,
            bug: Fault::OF_LSM.iter().copied().find(|bug| F::has(*bug)),
        }
    }

    /// Bytes of memory beside those of the operator.
    pub(super) fn allocated(&self) -> usize {
        self.backend.as_deref().map_or(0, LsmBackend::allocated) + self.uploads.allocated()
    }

    /// True while the flush of a barrier is under way.
    pub(super) fn holds_barriers(&self) -> bool {
        self.backend
            .as_ref()
            .and_then(|backend| backend.flush.as_ref())
            .is_some_and(ActiveFlush::has_barrier)
    }

    /// True if the store owes it no answer.
    pub(super) fn is_settled(&self) -> bool {
        let mut readings = self.backend.iter().flat_map(|backend| backend.readings());
        self.uploads.is_idle() && !readings.any(SstFetch::waits_for_store)
    }

    pub(super) fn next_timer(&self) -> Option<WallTime> {
        self.backend.as_ref()?.timers.next_wall
    }

    /// When the next request has to be repeated.
    pub(super) fn next_retry(&self) -> Option<Time> {
        let readings = self.backend.iter().flat_map(|backend| backend.readings());
        readings.filter_map(SstFetch::next_retry).chain(self.uploads.next_retry()).min()
    }

    /// The state in an LSM tree, if it is one, with what it uses of its task.
    fn backend_and_context<'a>(
        &'a mut self,
        logic: &'a mut dyn Logic,
        snapshots: &'a mut TaskSnapshots,
    ) -> (&'a mut Option<Box<LsmBackend>>, LsmContext<'a>) {
        let Self { limits, budget, bug, .. } = *self;
        (
            &mut self.backend,
            LsmContext {
                logic,
                snapshots,
                uploads: &mut self.uploads,
                limits,
                budget,
                reads_pages: self.store.is_some(),
                bug,
            },
        )
    }
}
