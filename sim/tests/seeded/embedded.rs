//! The simulator finds bugs in the engine, and the same seeds pass without them.

use gear_connectors::faults;
use gear_core::host::Fault;
use gear_sim::direct::{Options, run, run_backfill, run_logs};
use gear_sim::seeded::Bug;

use crate::bug;

/// Each bug must be found within this many seeds.
const SEEDS: u64 = 1_000;

fn in_the_engine(bug: Bug, known: u64) {
    bug::found(bug, known, 0..SEEDS, |seed| run(seed, &Options::default()));
}

bugs! {
    Fault, in_the_engine;
    snapshot_before_alignment: SnapshotBeforeAlignment, 196;
    commit_before_record: CommitBeforeRecord, 69;
    forget_state_on_restore: ForgetStateOnRestore, 0;
    report_before_stored: ReportBeforeStored, 0;
    follow_any_jump: FollowAnyJump, 3;
    report_before_written: ReportBeforeWritten, 10_023;
    forget_earlier_slices: ForgetEarlierSlices, 10_001;
    forget_prepared_output: ForgetPreparedOutput, 10_017;
    forget_timers: ForgetTimers, 10_001;
    forget_questions: ForgetQuestions, 10_026;
    forget_event_time: ForgetEventTime, 10_019;
    pass_before_clock: PassBeforeClock, 10_527;
    forget_merged_changes: ForgetMergedChanges, 10_057;
    forget_emitted: ForgetEmitted, 10_106;
    forget_session_ends: ForgetSessionEnds, 10_838;
}

fn in_rare_seeds(bug: Bug, known: u64) {
    bug::found(bug, known, 0..20 * SEEDS, |seed| run(seed, &Options::default()));
}

bugs! {
    Fault, in_rare_seeds;
    forget_early_counts: ForgetEarlyCounts, 11_416;
    confuse_partners: ConfusePartners, 11_579;
    forget_clock: ForgetClock, 10_998;
    forget_tombstones: ForgetTombstones, 10_039;
    forget_slides: ForgetSlides, 10_039;
    lose_small_credits: LoseSmallCredits, 10_024;
}

fn in_backfills(bug: Bug, known: u64) {
    bug::found(bug, known, 0..SEEDS, |seed| run_backfill(seed, &Options::default()));
}

bugs! {
    Fault, in_backfills;
    unread_does_not_count: UnreadDoesNotCount, 3;
    ended_task_counts: EndedTaskCounts, 1;
}

fn in_logs(bug: Bug, known: u64) {
    bug::found(bug, known, 0..SEEDS, |seed| run_logs(seed, &Options::default()));
}

bugs! {
    faults::Fault, in_logs;
    follow_name: FollowName, 4;
    overlook_truncation: OverlookTruncation, 16;
    leave_rest_of_rotated: LeaveRestOfRotated, 4;
    begin_at_end: BeginAtEnd, 0;
    take_renamed_for_new: TakeRenamedForNew, 43;
    compare_file_systems: CompareFileSystems, 6;
    overlook_copies: OverlookCopies, 16;
    take_highest_for_youngest: TakeHighestForYoungest, 20;
    overlook_numbered: OverlookNumbered, 10_084;
}
