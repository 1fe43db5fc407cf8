//! The simulator finds bugs in the engine, and the same seeds pass without them.

use gear_connectors::common::faults;
use gear_core::cluster::host::Fault;
use gear_sim::direct::Options;
use gear_sim::scenario;
use gear_sim::seeded::Bug;

use crate::bug::{self, OUTPUT};

/// Each bug must be found within this many seeds.
const SEEDS: u64 = 1_000;

fn in_the_engine(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..SEEDS, |seed| {
        scenario::run("embedded", seed, &Options::default())
    });
}

bugs! {
    Fault, in_the_engine;
    snapshot_before_alignment: SnapshotBeforeAlignment, 93, OUTPUT;
    commit_before_record: CommitBeforeRecord, 52, OUTPUT;
    forget_state_on_restore: ForgetStateOnRestore, 2, OUTPUT;
    report_before_stored: ReportBeforeStored, 1, "which is missing";
    follow_any_jump: FollowAnyJump, 524, OUTPUT;
    report_before_written: ReportBeforeWritten, 6, "the job failed:";
    forget_earlier_slices: ForgetEarlierSlices, 10_001, "the job failed:";
    forget_prepared_output: ForgetPreparedOutput, 2, OUTPUT;
    forget_timers: ForgetTimers, 2, OUTPUT;
    forget_questions: ForgetQuestions, 10_026, "quarantine:";
    forget_event_time: ForgetEventTime, 255, OUTPUT;
    pass_before_clock: PassBeforeClock, 10_527, OUTPUT;
    forget_merged_changes: ForgetMergedChanges, 443, OUTPUT;
    forget_emitted: ForgetEmitted, 10_106, OUTPUT;
    pass_without_asking: PassWithoutAsking, 297, OUTPUT;
    pass_silent_channels: PassSilentChannels, 26, OUTPUT;
}

fn in_rare_seeds(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..20 * SEEDS, |seed| {
        scenario::run("embedded", seed, &Options::default())
    });
}

bugs! {
    Fault, in_rare_seeds;
    forget_early_counts: ForgetEarlyCounts, 11_416, OUTPUT;
    confuse_partners: ConfusePartners, 3_435, OUTPUT;
    forget_clock: ForgetClock, 363, OUTPUT;
    forget_session_ends: ForgetSessionEnds, 433, OUTPUT;
    forget_tombstones: ForgetTombstones, 10_039, OUTPUT;
    forget_slides: ForgetSlides, 10_039, OUTPUT;
    lose_small_credits: LoseSmallCredits, 10_024, "liveness:";
}

fn in_backfills(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..SEEDS, |seed| {
        scenario::run("backfill", seed, &Options::default())
    });
}

bugs! {
    Fault, in_backfills;
    unread_does_not_count: UnreadDoesNotCount, 3, "backfill:";
    ended_task_counts: EndedTaskCounts, 1, "backfill:";
    forget_second_pass: ForgetSecondPass, 16, "the job failed:";
}

fn in_disorder(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..SEEDS, |seed| {
        scenario::run("disorder", seed, &Options::default())
    });
}

bugs! {
    Fault, in_disorder;
    drop_late_records: DropLateRecords, 29, OUTPUT;
}

fn in_logs(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..SEEDS, |seed| scenario::run("logs", seed, &Options::default()));
}

bugs! {
    faults::Fault, in_logs;
    follow_name: FollowName, 4, OUTPUT;
    overlook_truncation: OverlookTruncation, 20, OUTPUT;
    leave_rest_of_rotated: LeaveRestOfRotated, 4, "quarantine:";
    begin_at_end: BeginAtEnd, 0, OUTPUT;
    take_renamed_for_new: TakeRenamedForNew, 43, "quarantine:";
    compare_file_systems: CompareFileSystems, 0, OUTPUT;
    overlook_copies: OverlookCopies, 20, OUTPUT;
    take_highest_for_youngest: TakeHighestForYoungest, 20, "the job failed:";
    overlook_numbered: OverlookNumbered, 10_084, OUTPUT;
}
