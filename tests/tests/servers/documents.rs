//! The commands of the pages that need Kafka, HDFS, S3 or tables work as they are written there.

use std::time::Duration;

use gear_tests::documents::{self, Page, Site};
use gear_tests::services::{Kind, lease_of};

/// On the slowest machine; usually it is a tenth of it.
const TEST_MAX: Duration = Duration::from_secs(600);
const PROGRAMS: [(&str, &str); 7] = [
    ("bin gear-node", env!("CARGO_BIN_EXE_node_program")),
    ("bin gear-mirror", env!("CARGO_BIN_EXE_mirror_program")),
    ("example word_count", env!("CARGO_BIN_EXE_job_word_count")),
    ("example hdfs_word_count", env!("CARGO_BIN_EXE_job_hdfs_word_count")),
    ("example kafka_counts", env!("CARGO_BIN_EXE_job_kafka_counts")),
    ("example kafka_hdfs", env!("CARGO_BIN_EXE_job_kafka_to_hdfs")),
    ("example kafka_lines", env!("CARGO_BIN_EXE_job_kafka_lines")),
];

#[test]
fn every_command_that_needs_servers_works() {
    follow_pages(Kind::Usual);
}

#[test]
fn every_command_that_needs_tables_works() {
    follow_pages(Kind::Tables);
}

fn follow_pages(kind: Kind) {
    let pages = documents::pages().unwrap_or_else(|error| panic!("{error}"));
    let services = lease_of(kind, TEST_MAX);
    let site = Site::with_servers(&PROGRAMS, &services);
    let has_tables = |page: &Page| page.commands().any(|it| it.0.text.contains("up --tables"));
    let is_due = |page: &&Page| page.needs_servers() && has_tables(page) == (kind == Kind::Tables);
    let pages = pages.iter().filter(is_due);
    let failures: Vec<_> = pages.filter_map(|page| site.run(page).err()).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
