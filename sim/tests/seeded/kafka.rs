//! The simulator finds bugs in the sources and sinks for Kafka. Each is found within a limited
//! number of seeds, and the same seeds pass without it.

use gear_connectors::common::faults;
use gear_core::cluster::host;
use gear_sim::report::Options;
use gear_sim::scenario;
use gear_sim::seeded::Bug;

use crate::bug::{self, OUTPUT};

/// Each bug must be found within this many seeds. That is a few times what the slowest one took
/// when it was measured.
const SEEDS: u64 = 1_500;

fn in_kafka(bug: Bug, known: u64, rule: &str) {
    bug::found_in("kafka", bug, known, rule, 0..SEEDS);
}

fn in_kafka_embedded(bug: Bug, known: u64, rule: &str) {
    bug::found(bug, known, rule, 0..SEEDS, |seed| {
        scenario::run("kafka-embedded", seed, &Options::default())
    });
}

bugs! {
    faults::Fault, in_kafka;
    produce_before_record: ProduceBeforeRecord, 0, "has produced output of";
    take_unknown_for_committed: TakeUnknownForCommitted, 196, "gone:";
    leave_out_epoch_number: LeaveOutEpochNumber, 15, "order:";
    look_before_fence: LookBeforeFence, 138, "has produced up to";
    produce_newest_first: ProduceNewestFirst, 96, "liveness:";
    collect_before_produced: CollectBeforeProduced, 143, "liveness:";
    wait_for_uncommitted: WaitForUncommitted, 7, "liveness:";
    forget_part: ForgetPart, 138, "has produced up to";
    end_unheard: EndUnheard, 1311, OUTPUT;
    latest_when_gone: LatestWhenGone, 45, "gone:";
    begin_anew_out_of_range: BeginAnewOutOfRange, 225, "order:";
    earliest_for_latest: EarliestForLatest, 407, "gone:";
    earliest_for_fail: EarliestForFail, 225, "gone:";
    pass_untold: PassUntold, 347, "gone:";
    positions_of_fetched: PositionsOfFetched, 127, "gone:";
    end_for_position: EndForPosition, 0, "gone:";
}

// These run in one process. Only there does the parallelism change, which leaves ids of tasks that
// do not exist any more. New partitions appear there too, and sooner than on a cluster.
bugs! {
    faults::Fault, in_kafka_embedded;
    fence_own_id_only: FenceOwnIdOnly, 26, "gone:";
    find_partitions_again: FindPartitionsAgain, 179, "order:";
}

bugs! {
    host::Fault, in_kafka;
    commit_before_record: CommitBeforeRecord, 4, "has produced output of";
}

fn in_growing(bug: Bug, known: u64, rule: &str) {
    bug::found_in("topics-grow", bug, known, rule, 0..SEEDS);
}

// To find `DealAgain`, some regions must run on while others roll back, after partitions were
// added. This does not happen in the first 1,500 seeds of `kafka`.
bugs! {
    host::Fault, in_growing;
    deal_again: DealAgain, 0, "order:";
}
