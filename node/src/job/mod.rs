//! What runs in the program of a job: its command line, and the ways to run it.
//!
//! `embedded` runs a job in one process, `process` as a process of a cluster, and `testing` step
//! by step in a test.

pub(crate) mod capture;
pub(crate) mod command;
pub(crate) mod embedded;
pub(crate) mod options;
pub(crate) mod parsed;
pub(crate) mod process;
pub(crate) mod replace_rows;
pub(crate) mod report;
pub(crate) mod savepoint;
mod targets;
pub mod testing;
