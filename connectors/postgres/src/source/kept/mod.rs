//! Kept tables: the source has the last row of each key in its state.
//!
//! So the server need only send keys, and each old row is the row that the job got last. After
//! changes that sent no messages a table is *stale*. The source then reads it again, and gives the
//! job the differences.
//!
//! The types here are a part of a position, so their encoding must not change.

mod follow;
mod gap;
mod keeper;
mod layout;
mod mirror;
mod resync;
#[cfg(test)]
mod tests;
mod unique;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use gear_connectors::kit::Reporter;
use serde::{Deserialize, Serialize};

use super::columns::SentColumn;
use super::position::{Lsn, PrimaryKey, append, appended};

pub(super) use follow::{check_key, follow_tables, remove_obsolete_rows};
pub(super) use keeper::{KeyChange, RowBuffers, RowKeeper};
pub(super) use layout::KeptLayout;
use mirror::MirroredTables;
pub(super) use mirror::{CopyTurns, announce, follow_mirrored};
pub(super) use resync::ResyncTurns;
pub(super) use unique::UniqueColumns;

/// The remedy where the source does not heal a copy unasked.
pub(super) const CONSENT: &str = "to make the job's results follow the tables as they are now, \
    deletes included, give the source `.read_again(\"a new label\")`";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeptTables {
    pub(super) tables: Arc<Vec<KeptTable>>,
    /// How many ids tables have got.
    ids: u32,
    /// The state may have rows of tables that the job does not read.
    has_orphans: bool,
    /// In transactions after this commit, changes without whole old rows have indexes too. Released
    /// positions do not count them.
    pub(super) counts_after: Option<Lsn>,
    /// The last argument of `read_again`.
    label: Option<Arc<str>>,
    pub(super) slot: SlotState,
    /// One table is read again at a time.
    resync: Option<ResyncProgress>,
    #[serde(default, skip_serializing_if = "OptionalParts::is_empty")]
    optional: OptionalParts,
}

/// The end of a position, which most lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct OptionalParts {
    /// The ids of tables whose rows have passed through so far. The job has rows of them that are
    /// not kept, until the marking of a resync has *adopted* these without a change.
    #[serde(serialize_with = "append", deserialize_with = "appended")]
    adopting: Vec<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "append", deserialize_with = "appended")]
    mirror: Option<Arc<MirroredTables>>,
}

impl OptionalParts {
    const fn is_empty(&self) -> bool {
        self.adopting.is_empty() && self.mirror.is_none()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SlotState {
    #[default]
    Intact,
    /// The source is about to create another one. An epoch saves that first: after a crash, the new
    /// slot would look like one that another job has moved.
    Lost,
    /// Not all tables have been read again since then.
    Replaced,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeptTable {
    name: String,
    /// The keys of its rows begin with it.
    id: u32,
    key: Vec<KeptColumn>,
    /// All columns that the job has ever read. A kept row has its values in this order.
    columns: Vec<KeptColumn>,
    /// The transaction that has attached each partition.
    attached: BTreeMap<u32, u32>,
    /// How many resyncs have begun. Each write marks its row with this number.
    generation: u32,
    /// It needs a resync that has not begun.
    is_stale: bool,
    /// The next resync may empty the copies.
    has_consent: bool,
    /// Its rows are kept under an earlier primary key.
    has_old_keys: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KeptColumn {
    sent: SentColumn,
    /// `attnum`, by which it is found after a `RENAME`; 0 if the table lacks it.
    number: i16,
}

/// How far a table has been read again. It is mark and sweep first, so that deletes free the unique
/// values that other rows have now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ResyncProgress {
    table: u32,
    phase: ResyncPhase,
    /// The last key that the phase has read.
    key: Option<PrimaryKey>,
    /// What the marking has found: all rows, those that differ, and those that do not decode
    /// although the job has an earlier version of them. The comparison counts those down.
    rows: u64,
    differing: u64,
    spoiled: u64,
    /// What the job has got.
    inserts: u64,
    updates: u64,
    deletes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum ResyncPhase {
    /// The kept rows whose keys the table has get the new generation.
    #[default]
    Mark,
    /// The others are deleted, from this page of the state on.
    Sweep(u64),
    /// The rows that differ are inserted or updated.
    Compare,
    /// The entries of the [index](unique) are removed, from this page of the state on.
    Forget(u64),
}

impl KeptTables {
    /// True if the source has never kept a table.
    pub(super) const fn is_unused(&self) -> bool {
        self.counts_after.is_none()
    }

    pub(super) fn index_of(&self, name: &str) -> Option<usize> {
        self.tables.iter().position(|table| table.name == name)
    }

    /// True if all rows that the job has got of a table are kept.
    pub(super) fn can_heal(&self, name: &str) -> bool {
        self.index_of(name).is_some_and(|index| !self.is_adopting(index))
    }

    #[inline]
    fn is_adopting(&self, index: usize) -> bool {
        self.optional.adopting.contains(&self.tables[index].id)
    }

    fn table_mut(self: &mut Arc<Self>, index: usize) -> &mut KeptTable {
        &mut Arc::make_mut(&mut Arc::make_mut(self).tables)[index]
    }

    fn resync_mut(self: &mut Arc<Self>) -> &mut ResyncProgress {
        Arc::make_mut(self).resync.as_mut().expect("a table is being read again")
    }

    /// A lost slot is made up for when no table waits for a resync any more.
    fn end_resync(self: &mut Arc<Self>) -> ResyncProgress {
        let kept = Arc::make_mut(self);
        let progress = kept.resync.take().unwrap_or_default();
        if kept.stale_tables() == 0 {
            kept.slot = SlotState::Intact;
        }
        progress
    }

    /// True if the job has an argument of `read_again` that has not had its effect.
    pub(super) fn is_new_label(&self, label: Option<&str>) -> bool {
        !self.tables.is_empty() && label.is_some() && label != self.label.as_deref()
    }

    fn is_healing(&self, table: &KeptTable) -> bool {
        table.is_stale || self.resync.as_ref().is_some_and(|it| it.table == table.id)
    }

    /// How many tables are being read again, or wait for that.
    pub(super) fn stale_tables(&self) -> usize {
        self.tables.iter().filter(|table| self.is_healing(table)).count()
    }

    /// Notes that rows may have changed unseen. A resync that is under way runs to its end first:
    /// beginning again, that of a large table with hourly partitions would never end.
    pub(super) fn set_stale(self: &mut Arc<Self>, name: &str, cause: impl Display, to: &Reporter) {
        if let Some(index) = self.index_of(name).filter(|index| !self.tables[*index].is_stale) {
            self.table_mut(index).is_stale = true;
            to.warn(format_args!("{cause}; reading `{name}` again"));
        }
    }
}
