//! The library that a Gear job is written with.
//!
//! A job is a function that describes streams. [`main`] gives it a command line and runs it:
//!
//! ```no_run
//! use gear_node::prelude::*;
//!
//! fn main() -> std::process::ExitCode {
//!     gear_node::main("shout", job)
//! }
//!
//! fn job(app: &mut App) -> Result<()> {
//!     app.source("lines", stdin::lines())
//!         .map("shout", |line: &str| line.to_uppercase())
//!         .sink("out", stdout::lines::<String>());
//!     Ok(())
//! }
//! ```
//!
//! `cargo run --release` runs it in one process, and `--help` lists the options that every job has.
//! `gear-node submit` runs the same program on a cluster. In a test, a [`testing::Harness`] runs it
//! step by step. [`JobMain`] adds more to the program, and [`run()`] runs a job inside another one.
//!
//! | To write | Read |
//! |---|---|
//! | a job | [`prelude`], and [`Stream`](prelude::Stream) for the operators |
//! | its input and output | [`connectors`] |
//! | a source or a sink of your own | [`connectors::kit`] |
//! | an operator of your own | [`core::api`] |
//! | a test | [`testing`], and the package `gear-sim` for a simulated cluster |
//!
//! If a job fails, it prints the reason on standard error, and what to do. Started again, it
//! continues from its last epoch, which is a checkpoint.
//!
//! Features add what not every job needs:
//! * `kafka`, `kafka-tls` and `hdfs`: connectors.
//! * `avro`, `csv`, `parquet` and `protobuf`: formats of records. JSON is always available.
//! * `postgres` and `iceberg`: tables.
//! * `zstd`: files that are written in this compression.
//! * `registry`: Avro with a schema registry.
//! * `s3`, `gcs`, `azure` and `hdfs`: files, and checkpoint stores.
//!
//! The feature `server` adds the parts of the program `gear-node`: REST, gossip, the command line
//! and everything else that the nodes of a cluster need and its jobs do not.

#[cfg(feature = "server")]
mod cluster;
pub mod connectors;
mod dashboard;
mod job;
mod runtime;

/// Needs the feature `server`.
#[cfg(feature = "server")]
pub use cluster::cli;
#[doc(inline)]
pub use gear_core as core;
#[doc(inline)]
pub use gear_core::app::{Guarantee, Outcome};
#[doc(inline)]
pub use gear_core::id::TaskId;
#[doc(inline)]
pub use gear_core::protocol::metrics::Figures;
pub use job::command::{JobMain, NoOptions, build, main, main_with};
pub use job::embedded::{RunError, run};
#[doc(hidden)]
pub use job::options::parse_duration;
pub use job::options::{BadRecord, Explain, GuaranteeOption, Result, RuntimeOptions};
pub use job::report::Report;
pub use job::testing;
pub use runtime::clock::now;
pub use runtime::drivers::guard::CatchPanic;
pub use runtime::drivers::store;
pub use runtime::metrics::{Counter, Gauge, Histogram, Sample, counter, gauge, histogram};
pub use runtime::quarantine::refused::RefusedRecords;

/// The decoders of untrusted input, for the fuzz targets.
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod decoders {
    pub use crate::cluster::api::bodies::{savepoint, submission, voting};
    pub use crate::dashboard::state::state_of_object;
}

/// Everything that the author of a job needs, for one `use` line.
pub mod prelude {
    pub use gear_connectors::formats::access_log;
    /// Needs the feature `avro`.
    #[cfg(feature = "avro")]
    pub use gear_connectors::formats::avro;
    /// Needs the feature `csv`.
    #[cfg(feature = "csv")]
    pub use gear_connectors::formats::csv;
    /// Needs the feature `protobuf`.
    #[cfg(feature = "protobuf")]
    pub use gear_connectors::formats::protobuf;
    pub use gear_connectors::formats::{debezium, json};
    /// Needs the feature `hdfs`, except in simulations.
    pub use gear_connectors::hdfs;
    pub use gear_connectors::{blackhole, collect, generate, kit, socket, stdin, stdout};
    pub use gear_core::api::{
        Calendar, DeadLetter, Either, Firing, Key, ListState, MapState, Operator, OperatorContext,
        Owned, Process, ProcessContext, Record, Ref, Serde, StateScope, States, TableProcess,
        ValueState, Window,
    };
    pub use gear_core::clock::Watermarks;
    #[doc(inline)]
    pub use gear_core::common::dag::Partitioner;
    pub use gear_core::dsl::{
        AsOf, Days, Flow, GraphBuilder, LocalTime, Months, Records, Session, Sliding, Stream,
        TimeWindows, Tumbling, Weeks, Within,
    };
    pub use gear_core::time::{
        Duration, EventTime, WallTime, days, hours, millis, minutes, seconds,
    };

    pub use crate::connectors::files;
    /// Needs the feature `iceberg`.
    #[cfg(feature = "iceberg")]
    pub use crate::connectors::iceberg;
    /// Needs the feature `kafka`, except in simulations.
    pub use crate::connectors::kafka;
    /// Needs the feature `postgres`.
    #[cfg(feature = "postgres")]
    pub use crate::connectors::postgres;
    /// Needs the feature `registry`.
    #[cfg(feature = "registry")]
    pub use crate::connectors::registry::{self, AvroMessages, AvroValues};
    pub use crate::{NoOptions, Result, counter, gauge, histogram, now};

    /// The description of a job, which its function gets; `O` are the job's own options.
    pub type App<O = NoOptions> = gear_core::dsl::App<O>;
}
