//! What a mirror knows of its kept tables: their columns in Iceberg, how far they are copied, and
//! what it has yet to tell its sink.
//!
//! A table of Iceberg equals the kept rows, converted. So whatever heals those heals the copy.
//!
//! The types here are a part of a position, so their encoding must not change.

mod follow;
mod keyless;
mod sweep;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::BTreeSet;
use std::sync::Arc;

use gear_connectors::internal::mirror::{MirrorColumn, MirrorRecord, TableEvent, TableState};
use gear_connectors::kit::Output;
use serde::{Deserialize, Serialize};

pub(crate) use self::follow::follow_mirrored;
pub(crate) use self::turns::CopyTurns;
use super::{KeptTables, ResyncPhase};
use crate::source::ChangeReader;
use crate::source::mirror::ColumnIdentity;
use crate::source::position::{Position, append, appended};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MirroredTables {
    /// One for each kept table, in the same order.
    tables: Vec<MirroredTable>,
    /// The tables of whose end the sink has not heard.
    ended: Vec<String>,
    /// The next page of the state, while a [sweep] is under way.
    sweep: Option<u64>,
    /// The options that must stay as they were at the first start.
    fixed_options: String,
    /// The columns that have had a value which only a text can hold.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(serialize_with = "append", deserialize_with = "appended")]
    text_columns: BTreeSet<ColumnIdentity>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct MirroredTable {
    /// In the order of the table. The id of each is the index of its kept column.
    columns: Arc<[MirrorColumn]>,
    /// The ids of the key's columns, in the order in which the state's keys have them.
    key: Arc<[u32]>,
    /// Kept rows of earlier generations do not count, so any number of rows goes at once.
    first_generation: u32,
    phase: CopyPhase,
    /// The state that the sink has last heard of, if it knows the table.
    announced: Option<TableState>,
    has_new_columns: bool,
    /// The rows of its last copy, and when that has ended, in seconds since 1970.
    copied: u64,
    copied_at: u64,
    /// It has no key, and has had an update or a delete since its last copy began.
    has_changed_rows: bool,
    /// See [`FoundTable::misses_changes`](crate::source::mirror::FoundTable::misses_changes).
    misses_changes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum CopyPhase {
    /// Its copy has not begun, so its changes are dropped.
    #[default]
    Waiting,
    Copying,
    /// It may also be stale, or be read again.
    Following,
    /// A resync has marked the rows that are to stay.
    Marked,
    /// The present sweep deletes the others.
    Sweeping,
}

impl KeptTables {
    #[inline]
    pub(crate) const fn is_mirror(&self) -> bool {
        self.optional.mirror.is_some()
    }

    #[inline]
    fn mirrored(&self) -> &[MirroredTable] {
        self.optional.mirror.as_ref().map_or(&[], |it| &it.tables)
    }

    fn mirror_mut(self: &mut Arc<Self>) -> &mut MirroredTables {
        Arc::make_mut(Arc::make_mut(self).optional.mirror.get_or_insert_default())
    }

    #[inline]
    pub(super) fn first_generation(&self, index: usize) -> u32 {
        self.mirrored().get(index).map_or(0, |it| it.first_generation)
    }

    pub(crate) fn fixed_options(&self) -> &str {
        self.optional.mirror.as_ref().map_or("", |it| &it.fixed_options)
    }

    pub(crate) fn fix_options(self: &mut Arc<Self>, options: String) {
        self.mirror_mut().fixed_options = options;
    }

    pub(crate) fn text_columns(&self) -> BTreeSet<ColumnIdentity> {
        self.optional.mirror.as_ref().map(|it| it.text_columns.clone()).unwrap_or_default()
    }

    pub(crate) fn set_text_columns(self: &mut Arc<Self>, columns: BTreeSet<ColumnIdentity>) {
        self.mirror_mut().text_columns = columns;
    }

    pub(crate) fn mirrored_columns(&self, index: usize) -> Arc<[MirrorColumn]> {
        Arc::clone(&self.mirrored()[index].columns)
    }

    fn state_of(&self, index: usize) -> TableState {
        let MirroredTable { phase, misses_changes, .. } = self.mirrored()[index];
        match phase {
            CopyPhase::Waiting | CopyPhase::Copying => TableState::Copying,
            CopyPhase::Following if !misses_changes && !self.is_healing(&self.tables[index]) => {
                TableState::Current
            }
            CopyPhase::Following | CopyPhase::Marked | CopyPhase::Sweeping => TableState::Stale,
        }
    }

    /// The name and the state of each table of a mirror.
    pub(crate) fn states(&self) -> impl Iterator<Item = (&str, TableState)> {
        (0..self.mirrored().len()).map(|index| (&*self.tables[index].name, self.state_of(index)))
    }

    /// True if the sink has not got the end of some copy.
    pub(crate) fn is_copying(&self) -> bool {
        self.mirrored().iter().any(|it| it.announced.is_none_or(|it| it == TableState::Copying))
    }

    /// Forgets the rows of a table, and returns the record that says so.
    fn clear(self: &mut Arc<Self>, index: usize) -> MirrorRecord {
        let table = self.table_mut(index);
        let has_rows = table.generation > 0 && !table.key.is_empty();
        table.generation += 1;
        let generation = table.generation;
        Arc::make_mut(self).has_orphans |= has_rows;
        self.mirror_mut().tables[index].first_generation = generation;
        self.announce_empty(index)
    }

    fn announce_empty(self: &mut Arc<Self>, index: usize) -> MirrorRecord {
        let state = self.state_of(index);
        let table = &mut self.mirror_mut().tables[index];
        (table.announced, table.has_new_columns) = (Some(state), false);
        let event = TableEvent::Clear(table.columns.to_vec(), state);
        MirrorRecord::event(&self.tables[index].name, &event)
    }

    /// Follows a `TRUNCATE`. A copy that has not begun needs no record.
    pub(crate) fn truncate_mirrored(self: &mut Arc<Self>, index: usize) -> Option<MirrorRecord> {
        // Its place in the copy includes equal rows that are still to come.
        if self.tables[index].key.is_empty() {
            self.cancel_read(index);
        }
        (self.mirrored()[index].phase != CopyPhase::Waiting).then(|| self.clear(index))
    }

    /// Begins a copy or a resync. The stream has reached its first cut.
    fn begin_read(self: &mut Arc<Self>, index: usize) -> Option<MirrorRecord> {
        let is_copy =
            self.mirrored()[index].phase == CopyPhase::Waiting || self.tables[index].key.is_empty();
        let clear = is_copy.then(|| {
            let table = &mut self.mirror_mut().tables[index];
            (table.phase, table.has_changed_rows) = (CopyPhase::Copying, false);
            self.clear(index)
        });
        self.begin_resync(index);
        self.resync_mut().phase = ResyncPhase::Compare;
        clear
    }

    fn is_being_read(&self, index: usize) -> bool {
        self.resync.as_ref().is_some_and(|it| it.table == self.tables[index].id)
    }

    /// The read of a table has to begin again, if one is under way.
    fn cancel_read(self: &mut Arc<Self>, index: usize) {
        if !self.is_being_read(index) {
            return;
        }
        Arc::make_mut(self).resync = None;
        self.table_mut(index).is_stale = true;
        let phase = &mut self.mirror_mut().tables[index].phase;
        if *phase == CopyPhase::Copying {
            *phase = CopyPhase::Waiting;
        }
    }

    /// `now` is in seconds since 1970.
    fn end_read(self: &mut Arc<Self>, index: usize, now: u64) {
        let rows = self.end_resync().rows;
        let table = &mut self.mirror_mut().tables[index];
        match table.phase {
            // All rows that it has were written since the copy began.
            CopyPhase::Copying => {
                (table.phase, table.copied, table.copied_at) = (CopyPhase::Following, rows, now);
            }
            _ => table.phase = CopyPhase::Marked,
        }
    }

    /// The next thing that the sink has to hear of a table.
    fn news(self: &mut Arc<Self>, index: usize) -> Option<MirrorRecord> {
        let (table, state) = (&self.mirrored()[index], self.state_of(index));
        // No snapshot may be `current` with a new field that is still empty.
        let is_due = table.announced != Some(state);
        let event = if table.announced.is_none() {
            return Some(self.announce_empty(index));
        } else if is_due && (state != TableState::Current || !table.has_new_columns) {
            let event = TableEvent::State(state, table.copied);
            self.mirror_mut().tables[index].announced = Some(state);
            event
        } else if table.has_new_columns && table.phase != CopyPhase::Waiting {
            let event = TableEvent::Columns(table.columns.to_vec());
            self.mirror_mut().tables[index].has_new_columns = false;
            event
        } else {
            return None;
        };
        Some(MirrorRecord::event(&self.tables[index].name, &event))
    }
}

/// Tells the sink what has become of the tables. An epoch can end after each record.
pub(crate) async fn announce(
    position: &mut Position,
    out: &mut Output<impl ChangeReader<MirrorRecord>>,
) {
    while position.kept.optional.mirror.as_ref().is_some_and(|it| !it.ended.is_empty()) {
        let name = position.kept.mirror_mut().ended.remove(0);
        let record = MirrorRecord::event(&name, &TableEvent::State(TableState::Ended, 0));
        out.push(position.clone(), record).await;
    }
    for index in 0..position.kept.mirrored().len() {
        while let Some(record) = position.kept.news(index) {
            out.push(position.clone(), record).await;
        }
    }
}
