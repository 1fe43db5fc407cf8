//! The simulator finds bugs of a state in an LSM tree, and the same seeds pass without them.

use gear_core::cluster::host::Fault;
use gear_sim::report::Options;
use gear_sim::scenario;
use gear_sim::seeded::Bug;

use crate::bug::{self, OUTPUT};

fn in_one_process(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..3_000, |seed| {
        scenario::run("large-state", seed, &Options::default())
    });
}

bugs! {
    Fault, in_one_process;
    evict_timers_alone: EvictTimersAlone, 60, OUTPUT;
    evict_before_stored: EvictBeforeStored, 0, OUTPUT;
    load_over_present: LoadOverPresent, 42, OUTPUT;
    load_lowers_stamp: LoadLowersStamp, 9, OUTPUT;
    keep_stale_place: KeepStalePlace, 283, OUTPUT;
    cut_only_at_barrier: CutOnlyAtBarrier, 0, "liveness:";
    pass_cold_wakes: PassColdWakes, 13, OUTPUT;
    record_before_expiry: RecordBeforeExpiry, 68, OUTPUT;
    drop_tombstones_early: DropTombstonesEarly, 9, OUTPUT;
    ignore_part_range: IgnorePartRange, 40, OUTPUT;
    list_part_later: ListPartLater, 38, "the job failed:";
    failed_read_is_absent: FailedReadIsAbsent, 0, OUTPUT;
    forget_interrupted_cut: ForgetInterruptedCut, 736, OUTPUT;
    wake_beyond_horizon: WakeBeyondHorizon, 13, OUTPUT;
    watermark_before_backlog: WatermarkBeforeBacklog, 170, OUTPUT;
    write_page_unread: WritePageUnread, 68, OUTPUT;
    failed_page_is_absent: FailedPageIsAbsent, 335, OUTPUT;
    timer_beyond_horizon: TimerBeyondHorizon, 749, OUTPUT;
}
