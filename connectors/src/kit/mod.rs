//! The kit: a source or a sink of your own, as a few async functions.
//!
//! A [`Writer`] encodes records and delivers batches of them. A [`Reader`] reads a partition from a
//! position. The kit has all else that exactly-once needs: it stages output until its epoch has
//! committed, saves positions, retries, and warns. [`check_sink`] and [`check_source`] test a
//! connector against its real server.
//!
//! The functions run with a tokio runtime, so most client libraries work as they are.

mod check;
mod failure;
pub(crate) mod sink;
mod source;
#[cfg(test)]
mod tests;

pub use check::{check_sink, check_source};
pub use failure::{Failure, Refused};
pub use sink::batch::Batch;
pub use sink::{Deliverer, KitSink, KitWriter, Writer, sink};
pub use source::output::Output;
pub use source::{KitReader, KitSource, Reader, source};

pub(crate) use failure::{Outage, call};

/// The password or token in a file, without the end of its line.
#[cfg(any(feature = "http", feature = "postgres"))]
pub(crate) fn secret_in(path: &std::path::Path) -> Result<String, String> {
    let text = std::fs::read_to_string(path).map_err(|it| format!("{}: {it}", path.display()))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}
