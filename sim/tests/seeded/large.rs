//! The simulator finds bugs of a state in an LSM tree, and the same seeds pass without them.

use gear_core::host::Fault;
use gear_sim::large::run;
use gear_sim::report::Options;
use gear_sim::seeded::Bug;

use crate::bug;

fn in_one_process(bug: Bug, known: u64) {
    bug::found(bug, known, 0..3_000, |seed| run(seed, &Options::default()));
}

bugs! {
    Fault, in_one_process;
    evict_timers_alone: EvictTimersAlone, 14;
    evict_before_stored: EvictBeforeStored, 0;
    load_over_present: LoadOverPresent, 38;
    load_lowers_stamp: LoadLowersStamp, 2;
    keep_stale_place: KeepStalePlace, 224;
    cut_only_at_barrier: CutOnlyAtBarrier, 0;
    pass_cold_wakes: PassColdWakes, 13;
    record_before_expiry: RecordBeforeExpiry, 13;
    drop_tombstones_early: DropTombstonesEarly, 13;
    ignore_part_range: IgnorePartRange, 2330;
    list_part_later: ListPartLater, 38;
    failed_read_is_absent: FailedReadIsAbsent, 0;
    forget_interrupted_cut: ForgetInterruptedCut, 433;
    wake_beyond_horizon: WakeBeyondHorizon, 13;
}
