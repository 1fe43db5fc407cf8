//! Keyed state: the store of an operator, its tables, and snapshots that do not stop their task.
//!
//! Operators know only the store, `Keyed`. It keeps its entries in a [`Table`], or by window in
//! `Panes`.
//!
//! A [`Table`] holds the state of one operator in one task. Each entry has the epoch of its last
//! write, so that a snapshot finds what has changed since an earlier one. The first write to an
//! entry after a barrier keeps the old value until the snapshot's scan has written it.
//!
//! A large state is kept in [`layers`] instead, of which the tables hold the keys that are in use.

mod cache;
pub(super) mod clocks;
mod copies;
pub mod entries;
mod epochs;
mod group;
pub(super) mod growth;
mod holds;
mod index;
mod keyed;
pub mod layers;
pub(crate) mod lazy_expiry;
mod merge;
mod newest;
mod panes;
mod periods;
mod residents;
mod restore;
pub(super) mod saved;
mod scan;
mod snapshot;
mod storage;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use cache::Cache;
pub(crate) use keyed::{
    Handle, Keep, Lookup, PerKey, PerWindow, Row, RowValue, Rows, Shape, Slides,
};
pub(crate) use merge::LastObjects;
#[cfg(test)]
pub(crate) use merge::merge;
pub(crate) use periods::{Periods, hashes_of_key};
pub(crate) use residents::{Needed, Residents};
pub(crate) use restore::undecodable;
pub use snapshot::{
    HEADER as SNAPSHOT_HEADER, SNAPSHOT_VERSION, SNAPSHOT_VERSION_SINCE, Section, Snapshot,
    SnapshotError, SnapshotReader, SnapshotWriter, has_newest_format,
};
pub(crate) use table::AHEAD;
pub use table::{Cursor, EntryId, Table};
