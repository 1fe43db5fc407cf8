//! Brings the tables of a mirror's position in line with the catalog, before a read begins.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::Arc;

use gear_connectors::internal::mirror::MirrorColumn;
use gear_connectors::kit::Reporter;

use super::{CopyPhase, MirroredTable};
use crate::source::kept::follow::catalog_cause;
use crate::source::kept::{KeptColumn, KeptTable, KeptTables};
use crate::source::membership::is_republished;
use crate::source::mirror::{FoundColumn, FoundTable};
use crate::source::position::{Lsn, Position, TableSnapshot};

/// Begins the name of a kept column that gets no values any more. No real name has it.
const RETIRED: char = '\0';

/// Afterwards the kept tables have the order of `found`. The server's log ends at `end`.
pub(crate) fn follow_mirrored(
    found: &[FoundTable],
    position: &mut Position,
    end: Lsn,
    to: &Reporter,
) {
    position.kept.arrange(found);
    let origin = Arc::make_mut(&mut position.origin);
    let known = take(&mut origin.tables).into_iter().map(|it| (it.name.clone(), it));
    let mut known = BTreeMap::from_iter(known);
    for (index, table) in found.iter().enumerate() {
        let FoundTable { name, oid, membership, .. } = table;
        let was = known.remove(name);
        let is_replaced = was.as_ref().is_some_and(|it| it.oid != *oid);
        let is_republished =
            was.as_ref().is_some_and(|it| is_republished(&it.membership, membership));
        // What a table went through under another name would only confuse its copy.
        let (columns, cuts) = match was.filter(|_| !is_replaced) {
            Some(was) => (was.columns, was.cuts),
            None => (table.columns.iter().map(|it| it.sent.clone()).collect(), vec![end]),
        };
        let (membership, bounds) = (membership.clone(), Vec::new());
        origin.tables.push(TableSnapshot {
            name: name.clone(),
            oid: *oid,
            membership,
            columns,
            cuts,
            bounds,
        });
        let of_columns = position.kept.follow_columns(index, table, is_replaced);
        if let Some(what) = catalog_cause(is_replaced, is_republished).or(of_columns.as_deref()) {
            position.kept.set_stale(name, format_args!("the table `{name}` {what}"), to);
        }
    }
}

impl KeptTables {
    /// Adds the tables that are new, and ends those that are gone.
    fn arrange(self: &mut Arc<Self>, found: &[FoundTable]) {
        let mirrored = take(&mut self.mirror_mut().tables);
        let kept = Arc::make_mut(self);
        kept.counts_after.get_or_insert(Lsn(0));
        let known = take(Arc::make_mut(&mut kept.tables)).into_iter().zip(mirrored);
        let mut known = BTreeMap::from_iter(known.map(|it| (it.0.name.clone(), it)));
        let table = |FoundTable { name, .. }: &FoundTable| {
            known.remove(name).unwrap_or_else(|| {
                kept.ids += 1;
                let (name, id) = (name.clone(), kept.ids);
                let new = KeptTable { name, id, is_stale: true, ..KeptTable::default() };
                (new, MirroredTable::default())
            })
        };
        let (tables, mirrored) = found.iter().map(table).unzip();
        kept.tables = Arc::new(tables);
        kept.resync.take_if(|it| known.values().any(|(gone, _)| gone.id == it.table));
        kept.has_orphans |= !known.is_empty();
        let mirror = self.mirror_mut();
        mirror.tables = mirrored;
        let announced = known.into_iter().filter(|(_, (_, it))| it.announced.is_some());
        mirror.ended.extend(announced.map(|(name, _)| name));
    }

    /// Gives each column its kept one. That is a new one after a change of its type: a resync would
    /// find equal texts, and leave the new field of Iceberg empty. Says why the table is stale.
    fn follow_columns(
        self: &mut Arc<Self>,
        index: usize,
        found: &FoundTable,
        is_replaced: bool,
    ) -> Option<String> {
        let MirroredTable { columns: before, key: old_key, .. } = self.mirrored()[index].clone();
        // Its kept values may be some that did not fit the narrower type.
        let may_widen = !self.is_healing(&self.tables[index]);
        let table = self.table_mut(index);
        let names =
            table.columns.iter().map(|it| it.sent.name.trim_start_matches(RETIRED).to_owned());
        let (used_names, mut cause) = (BTreeSet::from_iter(names), None);
        let mut columns = Vec::new();
        for FoundColumn { sent, number, kind, is_list, place_in_key } in &found.columns {
            let earlier = before.iter().find(|it| match is_replaced {
                true => it.name == sent.name,
                false => table.columns[it.id as usize].number == *number,
            });
            let earlier = earlier.filter(|it| {
                it.is_list == *is_list
                    && (it.kind == *kind || may_widen && it.kind.widens_to(*kind))
            });
            let (name, kept) = (&sent.name, KeptColumn { sent: sent.clone(), number: *number });
            let id = earlier.map_or(table.columns.len(), |it| it.id as usize);
            match table.columns.get_mut(id) {
                Some(earlier) => *earlier = kept,
                None => table.columns.push(kept),
            }
            // The stream may still have values of the earlier column under this name.
            if earlier.is_none() && used_names.contains(name) {
                cause = Some(format!("has another type or another column under the name `{name}`"));
            }
            let (id, name, is_key) = (id as u32, name.clone(), place_in_key.is_some());
            columns.push(MirrorColumn { id, name, kind: *kind, is_list: *is_list, is_key });
        }
        for gone in before.iter().filter(|it| columns.iter().all(|own| own.id != it.id)) {
            table.columns[gone.id as usize].sent.name.insert(0, RETIRED);
        }
        let places = found
            .columns
            .iter()
            .zip(&columns)
            .filter_map(|(it, own)| Some((it.place_in_key?, own.id)));
        let key: Arc<[u32]> = BTreeMap::from_iter(places).into_values().collect();
        table.key = key.iter().map(|id| table.columns[*id as usize].clone()).collect();
        let (has_other_key, has_new_columns) = (key != old_key, *before != columns);
        // Without a key, a place in the copy is a whole row.
        if is_replaced || has_other_key || has_new_columns && key.is_empty() {
            self.cancel_read(index);
        }
        Arc::make_mut(self).has_orphans |= has_other_key && !old_key.is_empty();
        let mirrored = &mut self.mirror_mut().tables[index];
        (mirrored.columns, mirrored.key) = (columns.into(), key);
        mirrored.misses_changes = found.misses_changes;
        mirrored.has_new_columns |= has_new_columns;
        if has_other_key && replace(&mut mirrored.phase, CopyPhase::Waiting) != CopyPhase::Waiting {
            return Some("has another key".into());
        }
        cause
    }
}
