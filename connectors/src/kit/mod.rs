//! The kit: a source or a sink of your own, as a few async functions.
//!
//! A [`Writer`] encodes records and delivers batches of them. A [`Reader`] reads a partition from a
//! position. The kit has all else that exactly-once needs: it stages output until its epoch has
//! committed, saves positions, retries, and warns. [`check_sink`] and [`check_source`] test a
//! connector against its real server.
//!
//! The functions run with a tokio runtime, so most client libraries work as they are.

mod check;
pub(crate) mod failure;
pub(crate) mod sink;
mod source;
#[cfg(test)]
mod tests;

pub use check::{check_sink, check_source};
pub use failure::{Failure, Refused};
pub use sink::batch::Batch;
pub use sink::{Deliverer, KitSink, KitWriter, Writer, sink};
pub use source::output::Output;
pub use source::reporter::Reporter;
pub use source::{KitReader, KitSource, Reader, source};

pub(crate) use failure::{Outage, call};
