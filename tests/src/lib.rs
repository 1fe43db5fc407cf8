//! What the tests of the whole workspace share.

pub mod chaos;
pub mod cluster;
mod control;
pub mod documents;
pub mod gaps;
pub mod history;
#[cfg(feature = "services")]
pub mod kafka;
pub mod kills;
pub mod namespaces;
pub mod owner;
pub mod process;
pub mod programs;
pub mod released;
pub mod rest;
pub mod services;
pub mod system;
pub mod watchdog;
pub mod words;

use std::fs;
use std::path::{Path, PathBuf};

pub use gear_tidy::{metadata, repository_files, root};

/// The size of a test's input: `full` if `GEAR_TEST_SIZE` is `full`, as in `.ci/long volumes`.
#[must_use]
pub fn size<T>(usual: T, full: T) -> T {
    if std::env::var("GEAR_TEST_SIZE").is_ok_and(|size| size == "full") { full } else { usual }
}

/// Tells the reader and `.ci/run` that this test has not run. The harness would hide `eprintln!`.
pub fn skip(reason: impl std::fmt::Display) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or_default());
    let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
}

/// Adds every file below a folder, in order. A running job may remove inner folders meanwhile.
///
/// # Panics
/// If a folder cannot be read.
pub fn walk_all(folder: &Path, found: &mut Vec<PathBuf>) {
    walk_entries(fs::read_dir(folder).expect("the folder is readable"), found);
}

fn walk_entries(entries: fs::ReadDir, found: &mut Vec<PathBuf>) {
    let mut paths: Vec<PathBuf> =
        entries.map(|entry| entry.expect("the folder is readable").path()).collect();
    paths.sort();
    for path in paths {
        if !path.is_dir() {
            found.push(path);
            continue;
        }
        match fs::read_dir(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            entries => walk_entries(entries.expect("the folder is readable"), found),
        }
    }
}

/// The Rust code of the documents compiles, and what can run does run.
#[cfg(doctest)]
pub mod pages {
    #[doc = include_str!("../../README.md")]
    pub struct Readme;
    #[doc = include_str!("../../docs/start/jobs.md")]
    pub struct Jobs;
    #[doc = include_str!("../../docs/guide/operators.md")]
    pub struct Operators;
    #[doc = include_str!("../../docs/guide/async-io.md")]
    pub struct AsyncIo;
    #[doc = include_str!("../../docs/guide/custom-operators.md")]
    pub struct CustomOperators;
    #[doc = include_str!("../../docs/start/recipes.md")]
    pub struct Recipes;
    #[doc = include_str!("../../docs/guide/windows.md")]
    pub struct Windows;
    #[doc = include_str!("../../docs/guide/window-results.md")]
    pub struct WindowResults;
    #[doc = include_str!("../../docs/guide/joins.md")]
    pub struct Joins;
    #[doc = include_str!("../../docs/guide/tables.md")]
    pub struct Tables;
    #[doc = include_str!("../../docs/guide/broadcast-state.md")]
    pub struct BroadcastState;
    #[doc = include_str!("../../docs/guide/metrics.md")]
    pub struct Metrics;
    #[doc = include_str!("../../docs/guide/state-evolution.md")]
    pub struct StateEvolution;
    #[doc = include_str!("../../docs/guide/bad-records.md")]
    pub struct BadRecords;
    #[doc = include_str!("../../docs/connectors/formats.md")]
    pub struct Formats;
    #[doc = include_str!("../../docs/connectors/csv.md")]
    pub struct Csv;
    #[doc = include_str!("../../docs/connectors/protobuf.md")]
    pub struct Protobuf;
    #[doc = include_str!("../../docs/connectors/avro.md")]
    pub struct Avro;
    #[doc = include_str!("../../docs/connectors/borrowing.md")]
    pub struct Borrowing;
    #[doc = include_str!("../../docs/guide/testing.md")]
    pub struct Testing;
    #[doc = include_str!("../../docs/start/coming-from.md")]
    pub struct ComingFrom;
    #[doc = include_str!("../../docs/connectors/kafka.md")]
    pub struct Kafka;
    #[doc = include_str!("../../docs/connectors/kafka-brokers.md")]
    pub struct KafkaBrokers;
    #[doc = include_str!("../../docs/connectors/folders.md")]
    pub struct Folders;
    #[doc = include_str!("../../docs/connectors/object-stores.md")]
    pub struct ObjectStores;
    #[doc = include_str!("../../docs/connectors/parquet.md")]
    pub struct Parquet;
    #[doc = include_str!("../../docs/connectors/registry.md")]
    pub struct Registry;
    #[doc = include_str!("../../docs/connectors/debezium.md")]
    pub struct Debezium;
    #[doc = include_str!("../../docs/connectors/following-buckets.md")]
    pub struct FollowingBuckets;
    #[doc = include_str!("../../docs/connectors/postgres.md")]
    pub struct Postgres;
    #[doc = include_str!("../../docs/connectors/postgres-changes.md")]
    pub struct PostgresChanges;
    #[doc = include_str!("../../docs/connectors/postgres-joins.md")]
    pub struct PostgresJoins;
    #[doc = include_str!("../../docs/connectors/iceberg.md")]
    pub struct Iceberg;
    #[doc = include_str!("../../docs/connectors/hosted-catalogs.md")]
    pub struct HostedCatalogs;
    #[doc = include_str!("../../docs/connectors/iceberg-upserts.md")]
    pub struct IcebergUpserts;
    #[doc = include_str!("../../docs/connectors/your-own.md")]
    pub struct YourOwn;
    #[doc = include_str!("../../docs/connectors/without-the-kit.md")]
    pub struct WithoutTheKit;
    #[doc = include_str!("../../docs/guide/event-time.md")]
    pub struct EventTime;
    #[doc = include_str!("../../docs/guide/reading-times.md")]
    pub struct ReadingTimes;
    #[doc = include_str!("../../docs/guide/backfill.md")]
    pub struct Backfill;
    #[doc = include_str!("../../docs/guide/state.md")]
    pub struct State;
    #[doc = include_str!("../../docs/guide/records.md")]
    pub struct Records;
    #[doc = include_str!("../../docs/guide/splitting.md")]
    pub struct Splitting;
    #[doc = include_str!("../../docs/guide/simulation.md")]
    pub struct Simulation;
    #[doc = include_str!("../../docs/guide/capture.md")]
    pub struct Capture;
    #[doc = include_str!("../../docs/guide/rehearsal.md")]
    pub struct Rehearsal;
    #[doc = include_str!("../../docs/connectors/writing-files.md")]
    pub struct WritingFiles;
    #[doc = include_str!("../../docs/connectors/files.md")]
    pub struct Files;
    #[doc = include_str!("../../docs/connectors/following-logs.md")]
    pub struct FollowingLogs;
    #[doc = include_str!("../../docs/connectors/json.md")]
    pub struct Json;
    #[doc = include_str!("../../docs/connectors/hdfs.md")]
    pub struct Hdfs;
}
