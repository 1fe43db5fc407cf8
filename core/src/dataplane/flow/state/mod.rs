//! Keyed state: the store of an operator, its tables, and snapshots that do not stop their task.
//!
//! Operators know only the store, `KeyedStore`. It keeps its entries in a [`Table`], or by window
//! in `PaneTables`.
//!
//! A [`Table`] holds the state of one operator in one task. Each entry has the epoch of its last
//! write, so that a snapshot finds what has changed since an earlier one. The first write to an
//! entry after a barrier keeps the old value until the snapshot's scan has written it.
//!
//! A large state is kept in an [LSM tree](lsm) instead, of which the tables hold the keys that are
//! in use.

pub(super) mod clocks;
mod copies;
pub mod entries;
mod epochs;
mod group;
pub(super) mod growth;
mod holds;
mod index;
mod keyed;
pub mod lsm;
mod merge;
mod newest;
pub(crate) mod pages;
mod panes;
mod restore;
pub(super) mod saved;
mod scan;
mod snapshot;
mod source;
mod storage;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use keyed::{
    EntryHandle, EntryWeight, HashedKey, PendingSlides, PerKey, PerWindow, RowFormat, RowStore,
    RowValue, TimedRow, UndoMode,
};
pub(crate) use lsm::cache::Cache;
pub(crate) use lsm::periods::{TimePeriods, hashes_of_key};
pub(crate) use lsm::residents::{NeededHashes, ResidentKeys, TimerBacklog};
pub(crate) use merge::LastObjects;
#[cfg(test)]
pub(crate) use merge::merge;
pub(crate) use restore::undecodable;
#[cfg(test)]
pub(crate) use snapshot::Section;
pub(crate) use snapshot::SnapshotError;
pub use snapshot::{Snapshot, SnapshotReader, SnapshotWriter};
#[doc(hidden)]
pub use source::{Page, SourceState};
pub(crate) use table::AHEAD;
pub use table::{Cursor, EntryId, Table};
