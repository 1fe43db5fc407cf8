//! The simulator finds bugs in the machines of a cluster. Each is found within a limited number of
//! seeds, and the same seeds pass without it.

use gear_connectors::common::faults::BatchFault;
use gear_core::cluster::host::Fault;
use gear_sim::report::Options;
use gear_sim::scenario;
use gear_sim::seeded::{Bug, with_batch_fault};

use crate::bug::{self, OUTPUT};

/// Each bug must be found within this many seeds. That is a few times what the slowest one took
/// when it was measured.
const SEEDS: u64 = 1_500;

fn in_the_engine(bug: Bug, known: u64, rule: &str) {
    bug::found_in("cluster", bug, known, rule, 0..SEEDS);
}

bugs! {
    Fault, in_the_engine;
    snapshot_before_alignment: SnapshotBeforeAlignment, 7, "watermarks:";
    commit_before_record: CommitBeforeRecord, 109, OUTPUT;
    report_before_stored: ReportBeforeStored, 2, "which is missing";
    forget_state_on_restore: ForgetStateOnRestore, 5, OUTPUT;
    replay_leaves_before_commit: ReplayLeavesBeforeCommit, 6, "was deleted";
    act_on_unacknowledged: ActOnUnacknowledged, 0, "updates:";
    reuse_executor_ids: ReuseExecutorIds, 13, "liveness:";
    forget_request_ids: ForgetRequestIds, 6, "updates:";
    repeat_orders: RepeatOrders, 16, "orders:";
    resume_without_deduplication: ResumeWithoutDeduplication, 6, "audit:";
    grant_credit_twice: GrantCreditTwice, 2, "credit:";
    reuse_attempt_on_roll_back: ReuseAttemptOnRollBack, 5, "attempts:";
    roll_back_only_lost_tasks: RollBackOnlyLostTasks, 9, "panicked";
    take_over_without_reports: TakeOverWithoutReports, 4, "panicked";
    acknowledge_before_majority: AcknowledgeBeforeMajority, 8, "updates:";
    ignore_lease: IgnoreLease, 86, "reads:";
    accept_old_term_orders: AcceptOldTermOrders, 8, "fences:";
    join_older_terms: JoinOlderTerms, 245, "voids:";
    vote_before_stored: VoteBeforeStored, 2, "leaders:";
    settle_voters_before_majority: SettleVotersBeforeMajority, 193, "orders:";
}

fn in_updates(bug: Bug, known: u64, rule: &str) {
    bug::found_in("updates", bug, known, rule, 0..SEEDS);
}

bugs! {
    Fault, in_updates;
    hide_open_files: HideOpenFiles, 47, "marks:";
    return_to_any: ReturnToAny, 17, "updates:";
    forget_last_changes: ForgetLastChanges, 418, OUTPUT;
    begin_before_end: BeginBeforeEnd, 6, "outcomes:";
    return_twice: ReturnTwice, 58, "updates:";
}

fn in_parts(bug: Bug, known: u64, rule: &str) {
    bug::found_in("parts", bug, known, rule, 0..SEEDS);
}

bugs! {
    Fault, in_parts;
    run_replaced_code: RunReplacedCode, 62, "marks:";
}

fn in_overload(bug: Bug, known: u64, rule: &str) {
    bug::found_in("overload", bug, known, rule, 0..100);
}

bugs! {
    Fault, in_overload;
    hold_credit_back: HoldCreditBack, 0, "overload:";
    ignore_delay: IgnoreDelay, 0, "overload:";
    steps_without_limit: StepsWithoutLimit, 13, "overload:";
}

fn in_autoscaling(bug: Bug, known: u64, rule: &str) {
    bug::found_in("autoscaling", bug, known, rule, 0..200);
}

bugs! {
    Fault, in_autoscaling;
    autoscale_unjudged: AutoscaleUnjudged, 29, "autoscaling: SlowSink";
    shrink_at_once: ShrinkAtOnce, 36, "autoscaling: Spikes";
    silence_is_idleness: SilenceIsIdleness, 16, "autoscaling:";
    release_before_step: ReleaseBeforeStep, 14, "without a fault";
    seats_from_spec: SeatsFromSpec, 21, "tasks run on";
    counts_later_partitions: CountsLaterPartitions, 34, "autoscaling:";
    ask_without_flow_control: AskWithoutFlowControl, 127, "work for its service";
    step_counts_as_restart: StepCountsAsRestart, 3, "a restart is counted";
}

fn in_memory(bug: Bug, known: u64, rule: &str) {
    bug::found_in("memory", bug, known, rule, 0..20);
}

bugs! {
    Fault, in_memory;
    sinks_ignore_budget: SinksIgnoreBudget, 1_000_022, "memory:";
    timers_before_records: TimersBeforeRecords, 12, "progress:";
}

fn in_founding(bug: Bug, known: u64, rule: &str) {
    bug::found_in("founding", bug, known, rule, 0..SEEDS);
}

bugs! {
    Fault, in_founding;
    announce_before_stored: AnnounceBeforeStored, 7, "founding:";
    found_without_listening: FoundWithoutListening, 50, "a second cluster";
}

/// Each bug in changes of the parallelism must be found within this many seeds of `scaled`. They
/// take ten times as long as others.
const SCALED_SEEDS: u64 = 300;

fn in_scaled(bug: Bug, known: u64, rule: &str) {
    bug::found_in("scaled", bug, known, rule, 0..SCALED_SEEDS);
}

bugs! {
    Fault, in_scaled;
    scale_unrecorded: ScaleUnrecorded, 2, "no user asked for this end";
    forget_parallelism: ForgetParallelism, 10, "no user asked for this end";
    work_behind_last_barrier: WorkBehindLastBarrier, 10, OUTPUT;
    keep_any_task: KeepAnyTask, 10_202, "quarantine:";
    keep_old_names: KeepOldNames, 442, "was deleted";
    stay_paused: StayPaused, 0, "no user asked for this end";
    keep_clock_secret: KeepClockSecret, 0, "watermarks:";
    keep_old_inputs: KeepOldInputs, 0, "panicked";
}

/// Shows that the scenario that was written for a bug finds it.
fn found_by(scenario: &str, fault: Fault, known: u64, rule: &str) {
    bug::found_in(scenario, fault.into(), known, rule, 0..SEEDS);
}

#[test]
fn changes_of_a_table_that_overtake_each_other_are_found() {
    found_by("tables", Fault::BroadcastUnordered, 52, "tables:");
}

#[test]
fn a_reader_of_state_that_is_not_committed_is_found() {
    found_by("tables", Fault::ReadUncommitted, 9, "lookups:");
}

#[test]
fn a_leader_that_acknowledges_too_early_is_found() {
    found_by("dag-version-after-leader-loss", Fault::AcknowledgeBeforeMajority, 4, "updates:");
}

#[test]
fn a_leader_that_takes_a_repeated_request_for_another_is_found() {
    found_by("dag-version-after-leader-loss", Fault::ForgetRequestIds, 0, "updates:");
}

#[test]
fn an_app_master_that_deploys_what_its_successor_takes_over_is_found() {
    found_by("app-master-cut-off", Fault::DeployUnrecorded, 280, "attempts:");
}

#[test]
fn a_leader_that_moves_work_although_all_hosts_fail_is_found() {
    found_by("half-broken", Fault::ShunWithoutWitness, 0, "got no work");
}

#[test]
fn the_bugs_of_a_sink_that_delivers_batches_are_found() {
    for (fault, known, rule) in [
        (BatchFault::DeliverBeforeCommit, 4, "outcomes:"),
        (BatchFault::KeepWriterId, 5, "lost:"),
        (BatchFault::DropOpenBatch, 15, "lost:"),
        (BatchFault::ForgetUndelivered, 20, "lost:"),
    ] {
        let run = |seed| scenario::run("kit", seed, &Options::default());
        let finds =
            |seed: &u64| with_batch_fault(fault, || run(*seed)).violations.concat().contains(rule);
        let seed = [known].into_iter().chain(0..SEEDS).find(finds).expect("a seed finds it");
        println!("{fault:?}: seed {seed}");
        assert_eq!(run(seed).violations, Vec::<String>::new());
    }
}
