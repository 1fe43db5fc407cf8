//! Rows of keyed state that have something to do when the clock reaches a time: sessions that end,
//! records of a join whose last possible partner is over.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::conversion::{Conversion, KnownType, StoredType};
use crate::api::key::Key;
use crate::api::record::{Malformed, Record, Ref};
use crate::api::state::State;
use crate::flow::logic::{Captured, SnapshotOrder};
use crate::flow::state::clocks::GroupClocks;
use crate::flow::state::saved::{Snapshotted, begin, restore};
use crate::flow::state::{Cursor, EntryId, SnapshotError, SnapshotReader, SnapshotWriter, Table};
use crate::id::Epoch;
use crate::time::EventTime;

const SECTION: &str = "rows";
/// Rows that are looked at to find the one that has a result next, for the metrics.
const ROWS_SEARCHED_MAX: usize = 1_000;
/// Stands between the shape of saved rows and the type of the records that they hold as bytes.
const OF_TYPE: &str = ", of type ";
/// Stands between the name of that type and its fields. Earlier builds did not save the fields.
const WITH_FIELDS: &str = " with the fields ";

/// A value of a row.
pub(crate) trait RowValue<K: Key>: State {
    /// The value with converted records, if it holds some as bytes.
    ///
    /// # Errors
    /// [`Malformed`] if they are not of the stored type.
    fn convert(self, key: &K::View<'_>, records: &Conversion) -> Result<Self, Malformed> {
        let _ = (key, records);
        Ok(self)
    }
}

/// A row, and when it wants to be looked at next.
#[derive(Clone, Debug)]
pub(crate) struct Row<V> {
    pub(crate) value: V,
    /// Not saved: found again after a restore.
    wake: EventTime,
}

impl<V: State> State for Row<V> {
    fn save(&self, out: &mut Vec<u8>) {
        self.value.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(Self::new(V::load(input)?))
    }

    fn heap_bytes(&self) -> usize {
        self.value.heap_bytes()
    }

    fn state_name(out: &mut String) {
        V::state_name(out);
    }

    fn state_fields(out: &mut String) {
        V::state_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        V::stored_state(stored)
    }

    #[inline(always)]
    fn note_epoch(&mut self, epoch: u32) {
        self.value.note_epoch(epoch);
    }

    #[inline(always)]
    fn growth_since(&self, epoch: u32) -> Option<Self> {
        self.value.growth_since(epoch).map(Self::new)
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.value.grow(growth.value)
    }
}

impl<V> Row<V> {
    /// A row that nothing waits for.
    pub(crate) const fn new(value: V) -> Self {
        Self { value, wake: EventTime::MAX }
    }
}

/// The rows of a task, the clocks of their keys, and an index of what is due.
pub(crate) struct Rows<K: Key, V: State> {
    pub(crate) table: Table<K, Row<V>>,
    pub(crate) clocks: GroupClocks,
    /// It can have entries that are out of date: a row that is woken too early goes on waiting.
    wakes: BTreeSet<(EventTime, EntryId)>,
    /// What the rows depend on, in words: the state of another shape is refused.
    shape: String,
    /// The type of the records that the rows hold as bytes.
    records: Option<KnownType>,
    /// The job runs at most once.
    at_most_once: bool,
    /// The restored rows may have had more records after their snapshot. These do not come again,
    /// but their results may have been written.
    has_gap: bool,
    saved_meta: Vec<u8>,
    /// Records that came too late.
    pub(crate) late: u64,
}

impl<K: Key, V: State> Rows<K, V> {
    pub(crate) fn new(groups: (Range<u32>, u32), shape: String) -> Self {
        Self {
            table: Table::new(groups.0.clone(), groups.1),
            clocks: GroupClocks::new(groups),
            wakes: BTreeSet::new(),
            shape,
            records: None,
            at_most_once: false,
            has_gap: false,
            saved_meta: Vec::new(),
            late: 0,
        }
    }

    /// The rows hold records of the type `R` as bytes.
    pub(crate) fn holding<R: Record>(mut self) -> Self {
        self.records = Some(KnownType::new::<R>(R::stored_type));
        self
    }

    /// The shape, and the type of the records.
    fn described(&self) -> String {
        let records = self.records.as_ref().map(|it| [OF_TYPE, &described(it)].concat());
        [self.shape.as_str(), &records.unwrap_or_default()].concat()
    }

    /// What a saved description says of the type of the records. None if the rows that it describes
    /// have another shape.
    fn type_in<'a>(&self, saved: &'a str) -> Option<&'a str> {
        let rest = saved.strip_prefix(self.shape.as_str())?;
        match self.records {
            Some(_) => rest.strip_prefix(OF_TYPE),
            None => rest.is_empty().then_some(rest),
        }
    }

    /// Looks at a row when the clock has reached this time, or at an earlier one for which it waits
    /// already.
    #[inline]
    pub(crate) fn wake(&mut self, id: EntryId, at: EventTime) {
        // A row that waits for the end of time is looked at there, too.
        let Some(row) = self.table.value(id) else { return };
        if at < row.wake || at == EventTime::MAX {
            self.wakes.insert((at, id));
            if at < row.wake
                && let Some(row) = self.table.value_mut(id)
            {
                row.wake = at;
            }
        }
    }

    /// Removes a row that is over. If no snapshot has it, its memory is free at once: a backfill
    /// goes through millions of rows in one epoch.
    pub(crate) fn remove(&mut self, id: EntryId) {
        self.table.discard(id);
    }

    /// What waits for the clock, the earliest first.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (EventTime, EntryId)> {
        self.wakes.iter().copied()
    }

    /// The earliest time at which a row has a result. `of` gives that of a single row.
    pub(crate) fn next_result(
        &self,
        of: impl Fn(K::View<'_>, &V) -> Option<EventTime>,
    ) -> Option<EventTime> {
        let mut first: Option<EventTime> = None;
        for (at, id) in self.waiting().take(ROWS_SEARCHED_MAX) {
            // No row has a result before it is looked at.
            if first.is_some_and(|first| first <= at) {
                break;
            }
            let Some(row) = self.table.value(id) else { continue };
            first = first.into_iter().chain(of(self.table.key(id), &row.value)).min();
        }
        first
    }

    /// The next row that is due. It has to say again when it wants to be woken.
    pub(crate) fn next_due(&mut self) -> Option<EntryId> {
        while let Some((at, id)) = self.wakes.first().copied() {
            if at > self.clocks.now() {
                return None;
            }
            self.wakes.pop_first();
            if self.table.value(id).is_some() {
                if let Some(row) = self.table.value_mut(id) {
                    row.wake = EventTime::MAX;
                }
                return Some(id);
            }
        }
        None
    }

    /// Changes the restored rows if they may have had more records after their snapshot. A row is
    /// removed if `change` returns false. Comes before [`Self::start`].
    pub(crate) fn after_gap(&mut self, mut change: impl FnMut(&mut V) -> bool) {
        if core::mem::take(&mut self.has_gap) {
            self.table.retain(|row| change(&mut row.value));
        }
    }

    /// Begins after a restore: `wake` says when a row wants to be woken.
    pub(crate) fn start(&mut self, wake: impl Fn(K::View<'_>, &V) -> EventTime) {
        self.clocks.start();
        let mut cursor = Cursor::default();
        let mut found = Vec::new();
        while let Some((id, key, row)) = self.table.next_entry(&mut cursor) {
            let at = wake(key, &row.value);
            // What an earlier task may have done is due at once, although this task's clock may be
            // behind: at the start, a job that runs at most once drops the results.
            let was_due = at <= self.clocks.of_group(id.group);
            found.push((if was_due { EventTime::MIN } else { at }, id));
        }
        self.wakes.extend(found);
    }
}

/// The name of a type, and its fields if it has some.
fn described(known: &KnownType) -> String {
    let KnownType { name, fields, .. } = known;
    if fields == name { name.clone() } else { [name.as_str(), WITH_FIELDS, fields].concat() }
}

/// How to read records whose type was saved as `saved`.
fn conversion(known: &KnownType, saved: &str) -> Result<Conversion, SnapshotError> {
    let (name, fields) = match saved.split_once(WITH_FIELDS) {
        Some((name, fields)) => (name, Some(fields)),
        None => (saved, None),
    };
    known.conversion(name, fields).ok_or_else(|| SnapshotError::Type {
        section: SECTION.into(),
        part: "state",
        found: saved.into(),
        expected: described(known),
    })
}

impl<K: Key, V: RowValue<K>> Snapshotted for Rows<K, V> {
    fn advance(&mut self, at: EventTime) {
        self.clocks.advance(at);
    }

    fn restore(
        &mut self,
        name: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        let refused = |before: &str| {
            alloc::format!(
                "{name}: the saved state has {before}, and the job now has {}; set what it had, or \
                 give the operator another name and start with --drop-state",
                self.shape
            )
        };
        if object.section(SECTION).is_none() {
            return Err(refused("an operator of another kind"));
        }
        let mut meta = object.meta();
        self.clocks.restore(&mut meta)?;
        let before = <Ref<str>>::decode(&mut meta).map_err(|malformed| malformed.to_string())?;
        let Some(saved) = self.type_in(before) else {
            return Err(refused(before.split(OF_TYPE).next().unwrap_or_default()));
        };
        // The last object of a task counts. The tasks of an epoch agree.
        self.has_gap = bool::decode(&mut meta).map_err(|malformed| malformed.to_string())?;
        let has_fields = |it: &KnownType| it.fields != it.name;
        if self.records.as_ref().is_some_and(has_fields) && !saved.contains(WITH_FIELDS) {
            self.table.end_chain();
        }
        let text = |error: SnapshotError| error.to_string();
        let records = self.records.as_ref().map(|it| conversion(it, saved)).transpose();
        let Some(records) = records.map_err(text)?.filter(|it| !it.is_same()) else {
            return restore(&mut self.table, object, SECTION, epoch);
        };
        let restored = self.table.restore_with(object, SECTION, |key, row| {
            Ok(Row::new(row.value.convert(key, &records)?))
        });
        restored.map_err(text)?;
        self.table.restored(epoch);
        Ok(())
    }

    fn continues_chain(&self) -> bool {
        self.table.continues_chain()
    }

    fn restored(&mut self, epoch: Epoch) {
        self.table.restored(epoch);
    }

    fn claim(&mut self, at: EventTime) {
        self.at_most_once = true;
        self.clocks.claim(at);
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> Captured {
        self.saved_meta.clear();
        self.clocks.save(&mut self.saved_meta);
        String::encode(&self.described(), &mut self.saved_meta);
        // After a stop, no record follows before the job goes on.
        let has_gap = self.at_most_once && !snapshot.stop && !snapshot.last;
        bool::encode(&has_gap, &mut self.saved_meta);
        begin(&mut self.table, snapshot)
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        out.set_meta(&self.saved_meta);
        self.table.write_snapshot(SECTION, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        self.table.committed(epoch);
    }

    fn allocated(&self) -> usize {
        self.table.allocated() + self.wakes.len() * size_of::<(EventTime, EntryId)>()
    }

    fn late(&self) -> u64 {
        self.late
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::DeadLetter;

    impl RowValue<u8> for u64 {}

    /// Restores rows from an object that says this of them. True if they can add to it.
    fn restored(mut rows: Rows<u8, u64>, described: &str) -> Result<bool, String> {
        let mut before = Rows::<u8, u64>::new((0..4, 4), described.into());
        let order = SnapshotOrder { epoch: Epoch(1), base: None, last: false, stop: false };
        before.begin_snapshot(order);
        let mut writer = SnapshotWriter::default();
        while !before.write_snapshot(1, &mut writer) {}
        let snapshot = writer.finish();
        let object = SnapshotReader::open(&snapshot.bytes).expect("it was written just now");
        rows.restore("letters", &object, Epoch(1))?;
        Ok(rows.continues_chain())
    }

    #[test]
    fn earlier_builds_name_the_type_of_the_records_without_its_fields() {
        let rows =
            || Rows::<u8, u64>::new((0..4, 4), "pairs".into()).holding::<DeadLetter<'static>>();
        let described = rows().described();
        let begin = "pairs, of type DeadLetter with the fields {operator:str,";
        assert!(described.starts_with(begin), "{described}");
        for saved in ["pairs, of type DeadLetter", &described] {
            assert_eq!(restored(rows(), saved), Ok(saved == described), "{saved}");
        }
        for (saved, says) in [
            ("pairs, of type DeadLetter with the fields {}", "state type DeadLetter with the"),
            ("pairs, of type Order", "state type Order, but the program has DeadLetter with"),
            ("triples, of type Order", "letters: the saved state has triples, and the job now has"),
            ("pairs", "letters: the saved state has pairs, and the job now has pairs"),
        ] {
            let refused = restored(rows(), saved).expect_err("it is something else");
            assert!(refused.contains(says), "{refused}");
        }
    }
}
