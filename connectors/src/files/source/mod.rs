//! The file source. `FilesSource` has the options and names the partitions, and a `FilesReader`
//! reads those of one task.
//!
//! Imports lead one way: from here to `arrivals`, to `follow`, and to `text`.

mod changes;
pub(super) mod connector;
mod fill;
mod migrate;
mod order;
mod part;
mod parts;
mod portable;
mod position;
mod probe;
pub(super) mod reader;
mod reconcile;
mod schedule;
mod short_reads;
mod split;
mod start;
#[cfg(test)]
pub(super) mod tests;
mod turn;
#[cfg(any(feature = "csv", feature = "json"))]
pub(crate) mod typed;
