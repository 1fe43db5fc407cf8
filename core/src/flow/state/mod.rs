//! Keyed state: tables by key group, and snapshots that do not stop their task.
//!
//! A [`Table`] holds the state of one operator in one task. Each entry has the epoch of its last
//! write, so that a snapshot finds what has changed since an earlier one. The first write to an
//! entry after a barrier keeps the old value until the snapshot's scan has written it.

pub(super) mod clocks;
pub(super) mod copies;
mod epochs;
mod group;
pub(super) mod growth;
mod index;
pub(super) mod keyed;
mod merge;
mod panes;
mod restore;
pub(super) mod saved;
mod scan;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use merge::LastObjects;
#[cfg(test)]
pub(crate) use merge::merge;
pub(crate) use panes::{Panes, WindowId};
pub use snapshot::{
    HEADER as SNAPSHOT_HEADER, SNAPSHOT_VERSION, SNAPSHOT_VERSION_SINCE, Section, Snapshot,
    SnapshotError, SnapshotReader, SnapshotWriter, has_newest_format,
};
pub(crate) use table::AHEAD;
pub use table::{Cursor, EntryId, Table};
