//! The simulator finds bugs in the sources and sinks for HDFS.

use gear_connectors::common::faults;
use gear_core::cluster::host;
use gear_sim::seeded::Bug;

use crate::bug::{self, OUTPUT};

/// Each bug must be found within this many seeds. That is a few times what the slowest one took
/// when it was measured.
const SEEDS: u64 = 600;

fn in_hdfs(bug: Bug, known: u64, rule: &str) {
    bug::found_in("hdfs", bug, known, rule, 0..SEEDS);
}

bugs! {
    faults::Fault, in_hdfs;
    position_of_read_ahead: PositionOfReadAhead, 22, "quarantine:";
    cut_lines: CutLines, 8, OUTPUT;
    leave_out_sync: LeaveOutSync, 19, "liveness:";
    publish_before_record: PublishBeforeRecord, 13, "liveness:";
    remove_before_record: RemoveBeforeRecord, 30, "liveness:";
}

/// Each bug in apps that start from savepoints must be found within this many seeds. They take
/// several times as long as others.
const HEIR_SEEDS: u64 = 100;

fn in_savepoints(bug: Bug, known: u64, rule: &str) {
    bug::found_in("savepoints", bug, known, rule, 0..HEIR_SEEDS);
}

bugs! {
    faults::Fault, in_savepoints;
    inherit_open_files: InheritOpenFiles, 1, "liveness:";
}

bugs! {
    host::Fault, in_hdfs;
    commit_before_record: CommitBeforeRecord, 109, "liveness:";
}
