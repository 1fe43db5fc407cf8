//! Rows of keyed state that have something to do when the clock reaches a time: sessions that end,
//! records of a join whose last possible partner is over.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{EntryHandle, PerKey, handle};
use crate::api::conversion::{Conversion, KnownType, StoredType};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::{Malformed, Record, Ref};
use crate::api::state::State;
use crate::dataplane::flow::state::clocks::GroupClocks;
use crate::dataplane::flow::state::group::EntrySlot;
use crate::dataplane::flow::state::saved::{LoadedMeta, SnapshotMeta};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::{Cursor, SnapshotError, SnapshotReader, TimePeriods};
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
    fn convert(self, _key: &K::View<'_>, _records: &Conversion) -> Result<Self, Malformed> {
        Ok(self)
    }

    /// As [`SnapshotMeta::time`].
    fn time(_key: &K::View<'_>) -> EventTime {
        EventTime::MIN
    }

    /// As [`SnapshotMeta::is_unseen`].
    fn is_unseen(&self) -> bool {
        false
    }
}

/// A row, and when it wants to be looked at next.
#[derive(Clone, Debug)]
pub(crate) struct TimedRow<V> {
    pub(crate) value: V,
    /// Only sorted runs have it. After the restore of a snapshot, it is found again.
    wake: EventTime,
}

impl<V: State> State for TimedRow<V> {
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
        self.value.growth_since(epoch).map(|value| Self { value, wake: self.wake })
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.value.grow(growth.value)
    }
}

impl<V> TimedRow<V> {
    /// A row that nothing waits for.
    pub(crate) const fn new(value: V) -> Self {
        Self { value, wake: EventTime::MAX }
    }
}

/// A store whose entries wake by event time. A row that is woken too early continues waiting.
pub(crate) type RowStore<K, V, M = ()> = PerKey<K, TimedRow<V>, M>;

impl<K: Key, V: State, M> RowStore<K, V, M> {
    /// Wakes a row when the watermark has reached this time, or at an earlier one for which it
    /// waits already.
    #[inline]
    pub(crate) fn wake_at(&mut self, row: EntryHandle, at: EventTime) {
        let before = self.value(row).wake;
        // A row that waits for the end of time is woken there, too.
        if at < before || before == EventTime::MAX {
            self.time_index.insert(Timer::Event(at), row.0);
        }
        if at < before {
            if before < EventTime::MAX {
                self.time_index.remove(Timer::Event(before), row.0);
            }
            self.value_mut(row).wake = at;
        }
    }

    /// As [`Self::wake_at`], for a row that the overdue pages of its key must not overtake.
    pub(crate) fn wake_among_pages(&mut self, row: EntryHandle, at: EventTime) {
        self.wake_at(row, at);
        if self.has_pages() && at == self.value(row).wake && at <= self.clock_of(row) {
            let hash = K::hash(&self.key(row), 0);
            self.time_index.load(Timer::Event(at), row.0, hash, &self.clocks);
        }
    }

    /// When to wake a row only to remove it, if many others are over at the same time `at`. In
    /// an LSM tree each may cost a read, so the key groups take turns over the next `micros`.
    #[inline]
    pub(crate) fn staggered_time(
        &self,
        row: EntryHandle,
        at: EventTime,
        micros: impl FnOnce() -> i64,
    ) -> EventTime {
        if self.is_lsm { self.turn_of(row.0.group, at, micros()) } else { at }
    }

    /// Staggers the rows that are there before the LSM tree begins. `micros` gives none for a row
    /// that wakes for more than its removal.
    pub(crate) fn stagger_all(&mut self, micros: impl Fn(K::View<'_>, &V) -> Option<i64>) {
        let mut cursor = Cursor::default();
        while let Some((id, before, micros)) = self
            .storage
            .next_entry(&mut cursor)
            .map(|(id, key, row)| (id, row.wake, micros(key, &row.value)))
        {
            let Some(micros) = micros else { continue };
            let at = self.turn_of(id.group, before, micros);
            self.time_index.remove(Timer::Event(before), id);
            self.time_index.insert(Timer::Event(at), id);
            self.value_mut(handle(id)).wake = at;
        }
    }

    fn turn_of(&self, group: u32, at: EventTime, micros: i64) -> EventTime {
        let own = self.residents.own_groups();
        let delay = i128::from(micros) * i128::from(group - own.start) / own.len() as i128;
        EventTime(at.0.saturating_add(delay as i64))
    }

    /// Lets the operator say when each restored row wakes.
    pub(crate) fn wake_restored(&mut self, wake: impl Fn(K::View<'_>, &V) -> Option<EventTime>) {
        let mut cursor = Cursor::default();
        while let Some((id, at)) =
            self.storage.next_entry(&mut cursor).map(|(id, key, row)| (id, wake(key, &row.value)))
        {
            let Some(at) = at else { continue };
            self.time_index.restore(Timer::Event(at), id, self.clocks.of_group(id.group));
            // No snapshot has the timer entry, so the row does not count as changed.
            let group = &mut self.storage.groups[(id.group - self.storage.first) as usize];
            if let EntrySlot::Live { value, .. } = group.slot_mut(id.index) {
                value.wake = at;
            }
        }
    }

    /// The next row that is due. It has to say again when it wakes.
    pub(crate) fn next_due(&mut self) -> Option<EntryHandle> {
        if let Some(id) = self.half_done.take() {
            return self.live_handle(id);
        }
        loop {
            let (at, row) = self.next_woken()?;
            // Otherwise the timer entry is that of a row that has had this slot before.
            if self.value(row).wake == at {
                self.value_mut(row).wake = EventTime::MAX;
                return Some(row);
            }
        }
    }

    /// Removes the next page that is due before any row. Returns its value, and puts its encoded
    /// key into `key`.
    #[inline]
    pub(crate) fn next_due_page(&mut self, key: &mut Vec<u8>) -> Option<V> {
        if self.has_pages() && self.half_done.is_none() {
            self.take_due_page::<K, V>(key)
        } else {
            None
        }
    }

    /// A row has too much to do for one call, so [`Self::next_due`] gives it again.
    pub(crate) const fn resume_later(&mut self, row: EntryHandle) {
        self.half_done = Some(row.0);
    }

    /// The earliest time at which a row has a result. `of` gives that of a single row.
    pub(crate) fn next_result(
        &self,
        of: impl Fn(K::View<'_>, &V) -> Option<EventTime>,
    ) -> Option<EventTime> {
        let mut first: Option<EventTime> = None;
        for (at, id) in self.time_index.event_timers().take(ROWS_SEARCHED_MAX) {
            // No row has a result before it wakes.
            if first.is_some_and(|first| first <= at) {
                break;
            }
            let Some(row) = self.storage.has(id).then(|| self.storage.value(id)).flatten() else {
                continue;
            };
            first = first.into_iter().chain(of(self.storage.key(id), &row.value)).min();
        }
        first
    }
}

/// The format of rows: what they depend on. State of another shape is refused.
pub(crate) struct RowFormat {
    words: String,
    /// The type of the records that the rows hold as bytes.
    records: Option<KnownType>,
    periods: Option<TimePeriods>,
}

impl RowFormat {
    /// Snapshots have these words, so they must never change.
    pub(crate) const fn new(words: String) -> Self {
        Self { words, records: None, periods: None }
    }

    /// The shape of rows that hold records of the type `R` as bytes.
    pub(crate) fn of_records<R: Record>(words: String) -> Self {
        Self { words, records: Some(KnownType::new::<R>(R::stored_type)), periods: None }
    }

    /// Sets [`SnapshotMeta::periods`].
    pub(crate) fn in_periods(self, periods: TimePeriods) -> Self {
        Self { periods: Some(periods), ..self }
    }

    /// The shape, and the type of the records.
    fn described(&self) -> String {
        let records = self.records.as_ref().map(|it| [OF_TYPE, &described(it)].concat());
        [self.words.as_str(), &records.unwrap_or_default()].concat()
    }

    /// What a saved description says of the type of the records. None if the rows that it describes
    /// have another shape.
    fn type_in<'a>(&self, saved: &'a str) -> Option<&'a str> {
        let rest = saved.strip_prefix(self.words.as_str())?;
        match self.records {
            Some(_) => rest.strip_prefix(OF_TYPE),
            None => rest.is_empty().then_some(rest),
        }
    }

    fn refusal(&self, operator: &str, before: &str) -> String {
        format!(
            "{operator}: the saved state has {before}, and the job now has {}; set what it had, or \
             give the operator another name and start with --drop-state",
            self.words
        )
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

impl<K: Key, V: RowValue<K>> SnapshotMeta<K, TimedRow<V>> for RowFormat {
    fn section(&self) -> &'static str {
        SECTION
    }

    fn other_kind(&self, operator: &str) -> String {
        self.refusal(operator, "an operator of another kind")
    }

    fn save(&self, clocks: &GroupClocks, has_gap: bool, out: &mut Vec<u8>) {
        clocks.save(out);
        String::encode(&self.described(), out);
        bool::encode(&has_gap, out);
    }

    fn load(
        &self,
        operator: &str,
        object: &SnapshotReader<'_>,
        clocks: &mut GroupClocks,
    ) -> Result<LoadedMeta, String> {
        let mut meta = object.meta();
        clocks.restore(&mut meta)?;
        let before = <Ref<str>>::decode(&mut meta).map_err(|malformed| malformed.to_string())?;
        let Some(saved) = self.type_in(before) else {
            return Err(self.refusal(operator, before.split(OF_TYPE).next().unwrap_or_default()));
        };
        let has_gap = bool::decode(&mut meta).map_err(|malformed| malformed.to_string())?;
        let Some(known) = &self.records else {
            return Ok(LoadedMeta { has_gap, ..LoadedMeta::default() });
        };
        let records = conversion(known, saved).map_err(|error| error.to_string())?;
        let lacks_fields = known.fields != known.name && !saved.contains(WITH_FIELDS);
        Ok(LoadedMeta { conversions: Vec::from([records]), lacks_fields, has_gap })
    }

    fn periods(&self) -> Option<TimePeriods> {
        self.periods
    }

    fn time(&self, key: &K::View<'_>) -> EventTime {
        V::time(key)
    }

    fn wake(&self, _: &K::View<'_>, row: &TimedRow<V>) -> Option<EventTime> {
        Some(row.wake)
    }

    fn set_wake(&self, row: &mut TimedRow<V>, at: EventTime) {
        row.wake = at;
    }

    fn is_unseen(&self, row: &TimedRow<V>) -> bool {
        row.value.is_unseen()
    }

    fn convert(
        &self,
        key: &K::View<'_>,
        row: TimedRow<V>,
        conversions: &[Conversion],
    ) -> Result<TimedRow<V>, Malformed> {
        conversions
            .iter()
            .try_fold(row.value, |value, it| value.convert(key, it))
            .map(TimedRow::new)
    }

    fn has_checks(&self) -> bool {
        self.records.as_ref().is_some_and(|it| it.check.is_some())
    }

    fn check(&self, key: &K::View<'_>, row: &TimedRow<V>) -> Result<(), Malformed> {
        let Some(check) = self.records.as_ref().and_then(|it| it.check) else { return Ok(()) };
        row.value.clone().convert(key, &Conversion::Same(check)).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::DeadLetter;
    use crate::dataplane::flow::logic::SnapshotOrder;
    use crate::dataplane::flow::state::SnapshotWriter;
    use crate::dataplane::flow::state::saved::OperatorState;
    use crate::id::Epoch;

    impl RowValue<u8> for u64 {}

    /// Restores rows from an object that says this of them. True if they can add to it.
    fn restored(mut rows: RowStore<u8, u64>, described: &str) -> Result<bool, String> {
        let mut before = RowStore::<u8, u64>::new((0..4, 4), RowFormat::new(described.into()));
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
        let shape = || RowFormat::of_records::<DeadLetter<'static>>("pairs".into());
        let rows = || RowStore::<u8, u64>::new((0..4, 4), shape());
        let described = shape().described();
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
