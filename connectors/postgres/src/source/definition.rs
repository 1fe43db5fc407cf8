//! What the catalog said about a table when the job last looked, and what a difference means.
//!
//! Logical replication sends no DDL. A migration can give all rows other values, and the stream
//! looks the same as before. So the source compares the catalog at its start, every few seconds,
//! and when the stream describes a table again.

use serde::{Deserialize, Serialize};

use super::columns::SentColumn;

/// A part of a position, so its encoding must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TableDefinition {
    pub(super) oid: u32,
    /// The columns that the job reads, and those of the primary key.
    pub(super) columns: Vec<PgAttribute>,
    /// The highest `attnum` of all columns, and of the dropped ones.
    pub(super) last_number: i16,
    pub(super) last_dropped: i16,
    /// The table itself, or its partitions, in the order of their ids.
    pub(super) heaps: Vec<HeapTable>,
}

/// A row of `pg_attribute`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PgAttribute {
    pub(super) sent: SentColumn,
    /// `attnum`, which no later column gets.
    pub(super) number: i16,
    pub(super) is_key: bool,
    /// The transaction that has last altered it.
    pub(super) xmin: u32,
    /// A hash of what can be altered without a change of values: `NOT NULL`, the default, rights.
    pub(super) settings: i32,
    /// True if the rows that are older than the column have its first default.
    pub(super) has_missing: bool,
    /// A hash of each label of the enums in its type, and of the attributes of each composite type.
    pub(super) labels: Vec<i32>,
}

/// A table or a partition that has rows of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HeapTable {
    pub(super) oid: u32,
    /// `relfilenode`. It begins as the id; `TRUNCATE` and each rewrite choose another one.
    pub(super) file: u32,
}

/// How rows may have changed unseen. The texts continue "the table ..". A kept table is read
/// again in either case.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum UnseenChange {
    /// What the job has got is out of date, so it stops.
    Breaking(String),
    /// Routine maintenance looks the same. It warns, and appends the second text, which says what
    /// the job misses.
    Doubtful(String, &'static str),
}

impl TableDefinition {
    pub(super) fn heap(&self, oid: u32) -> Option<&HeapTable> {
        self.heaps.binary_search_by_key(&oid, |it| it.oid).ok().map(|index| &self.heaps[index])
    }

    /// What has become of the columns. `matters` is true for the name of an old column that the
    /// job's present type would read.
    pub(super) fn differences(
        &self,
        new: &Self,
        matters: impl Fn(&str) -> bool,
    ) -> Vec<UnseenChange> {
        let kept = || self.heaps.iter().filter_map(|was| Some(new.heap(was.oid)?.file != was.file));
        let is_rewritten = kept().next().is_some() && kept().all(|has_moved| has_moved);
        let key = |it: &Self| {
            it.columns.iter().filter(|it| it.is_key).map(|it| it.number).collect::<Vec<_>>()
        };
        let mut found = Vec::new();
        for was in self.columns.iter().filter(|it| it.is_key || matters(&it.sent.name)) {
            found.extend(was.difference(new.column(&was.sent.name), is_rewritten));
        }
        // A migration may drop the key in one transaction, and add it again in the next one.
        if !key(new).is_empty() && !key(self).is_empty() && key(new) != key(self) {
            found.push(UnseenChange::Breaking("has another primary key".into()));
        }
        let is_new = |it: &&PgAttribute| self.column(&it.sent.name).is_none();
        for PgAttribute { sent: SentColumn { name, .. }, number, has_missing, .. } in
            new.columns.iter().filter(is_new)
        {
            let is_null_in_old_rows = *number > self.last_number
                && new.last_dropped <= self.last_number
                && !has_missing
                && !is_rewritten;
            found.extend((!is_null_in_old_rows).then(|| new_column(name)));
        }
        found
    }

    fn column(&self, name: &str) -> Option<&PgAttribute> {
        self.columns.iter().find(|it| it.sent.name == name)
    }
}

pub(super) fn new_column(name: &str) -> UnseenChange {
    UnseenChange::Breaking(format!(
        "has the column `{name}`, which is new to the job, and no change has its values in older \
         rows"
    ))
}

impl PgAttribute {
    fn difference(&self, now: Option<&Self>, is_rewritten: bool) -> Option<UnseenChange> {
        let name = &self.sent.name;
        if let Some(what) = self.sent.breaking_change(now.map(|it| &it.sent), self.is_key) {
            return Some(UnseenChange::Breaking(what));
        }
        let now = now?;
        let what = if now.number != self.number {
            format!("has another column under the name `{name}`")
        } else if now.sent.type_oid == self.sent.type_oid
            && !self.labels.iter().all(|label| now.labels.contains(label))
        {
            format!(
                "has other values in `{name}`, because a label of its enum was renamed, or its \
                 composite type was altered"
            )
        } else if !is_rewritten || now.xmin == self.xmin {
            return None;
        } else if now.sent == self.sent && now.settings == self.settings {
            format!("has other values in `{name}`, which was rewritten by `ALTER TYPE .. USING`")
        } else {
            format!(
                "was rewritten, and its column `{name}` was altered, so `USING` may have computed \
                 other values"
            )
        };
        Some(UnseenChange::Breaking(what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a job stops after a change of a table with a key and one other column.
    fn verdict(change: impl FnOnce(&mut TableDefinition)) -> &'static str {
        let column = |number, name: &str| PgAttribute {
            sent: SentColumn { name: name.into(), type_oid: 23, modifier: -1 },
            number,
            is_key: number == 1,
            labels: vec![7],
            ..PgAttribute::default()
        };
        let (columns, heaps) = (vec![column(1, "id"), column(2, "n")], vec![HeapTable::default()]);
        let old = TableDefinition { columns, last_number: 3, heaps, ..TableDefinition::default() };
        let mut new = old.clone();
        change(&mut new);
        match old.differences(&new, |_| true)[..] {
            [] => "goes on",
            [UnseenChange::Breaking(_), ..] => "stops",
            ref all => panic!("{all:?}"),
        }
    }

    #[test]
    fn maintenance_goes_on_and_new_values_without_a_change_stop_the_job() {
        let rewrite = |it: &mut TableDefinition| it.heaps[0].file += 1;
        let convert = |it: &mut TableDefinition| (rewrite(it), it.columns[1].xmin += 1).0;
        let add = |it: &mut TableDefinition, number, has_missing| {
            it.columns.push(PgAttribute { number, has_missing, ..PgAttribute::default() });
        };
        assert_eq!(verdict(rewrite), "goes on", "VACUUM FULL");
        assert_eq!(verdict(|it| it.columns[1].xmin += 1), "goes on", "SET NOT NULL");
        assert_eq!(verdict(|it| it.columns[1].labels.push(8)), "goes on", "ADD VALUE");
        assert_eq!(verdict(|it| add(it, 4, false)), "goes on", "a column without a default");
        assert_eq!(verdict(|it| it.columns[0].is_key = false), "goes on", "no key for a moment");
        assert_eq!(verdict(|it| add(it, 4, true)), "stops", "a column with a default");
        assert_eq!(verdict(|it| (rewrite(it), add(it, 4, false)).0), "stops", "a volatile one");
        assert_eq!(verdict(|it| add(it, 3, false)), "stops", "a new field for an old column");
        assert_eq!(verdict(|it| (convert(it), it.columns[1].sent.type_oid = 20).0), "stops");
        assert_eq!(verdict(|it| (convert(it), it.columns[1].settings += 1).0), "stops");
        assert_eq!(verdict(convert), "stops", "USING with the same type");
        assert_eq!(verdict(|it| it.columns[1].number = 4), "stops", "a swapped column");
        assert_eq!(verdict(|it| it.columns[1].labels[0] = 8), "stops", "RENAME VALUE");
        assert_eq!(verdict(|it| it.columns[1].is_key = true), "stops", "another key");
        assert_eq!(verdict(|it| it.columns.truncate(1)), "stops", "a dropped column");
    }
}
