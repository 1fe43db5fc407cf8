//! The state and the timers of a process: encoded values by name and key, and how to undo a change.
//!
//! Undoing costs no more than the change did. An append is undone by the length of the list before
//! it; a value that is replaced or removed is moved aside, or copied if it is small.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::key::{Key, Scoped};
use crate::api::process::{KeyedStates, Timer, is_bookkeeping};
use crate::api::record::Ref;
use crate::flow::state::growth::Blob;
use crate::flow::state::{Cursor, EntryId, SnapshotError, SnapshotReader, Table};
use crate::time::{EventTime, WallTime};

/// A value of more bytes is moved aside when it is replaced, instead of copied: that allocates
/// memory for the new value.
const COPIED_BYTES_MAX: usize = 256;
const FIRST_ENTRY: EntryId = EntryId { group: 0, index: 0 };

type StateKey<K> = Scoped<(u16, Ref<[u8]>), K>;
type TimerKey<K> = Scoped<(i64, bool), K>;

/// A timer that is due: whether it is one of the wall clock, its time, and its entry.
pub(crate) type DueTimer = (bool, i64, EntryId);

/// The states and timers of all keys, and what the present call has changed in them.
pub(crate) struct Tables<K: Key> {
    pub(crate) states: Table<StateKey<K>, Blob>,
    pub(crate) timers: Table<TimerKey<K>, bool>,
    /// Timers by kind and time.
    pub(crate) due: BTreeSet<DueTimer>,
    undo: Vec<Undo>,
    /// The small values that were replaced, one behind the other.
    copied: Vec<u8>,
}

/// How to undo one change. Undone in reverse order, since each relies on what was before it.
enum Undo {
    Inserted(EntryId),
    /// The value is the end of `copied`, from here on.
    Copied(EntryId, usize),
    Moved(EntryId, Vec<u8>),
    /// The length before an append.
    Appended(EntryId, usize),
    Removed(EntryId, Blob),
    TimerSet(DueTimer),
    TimerCleared(DueTimer),
}

impl<K: Key> Tables<K> {
    pub(crate) fn new(groups: Range<u32>, total: u32) -> Self {
        Self {
            states: Table::new(groups.clone(), total),
            timers: Table::new(groups, total),
            due: BTreeSet::new(),
            undo: Vec::new(),
            copied: Vec::new(),
        }
    }

    /// Takes the states from an object. There is a conversion for each of those that it has.
    pub(crate) fn restore(
        &mut self,
        object: &SnapshotReader<'_>,
        section: &str,
        conversions: &[Conversion],
    ) -> Result<(), SnapshotError> {
        if conversions.iter().all(Conversion::is_same) {
            return self.states.restore(object, section);
        }
        self.states.restore_with(object, section, |((state, field), _), value| {
            match conversions.get(usize::from(*state)) {
                Some(conversion) if !conversion.is_same() && !is_bookkeeping(field) => {
                    let (mut input, mut converted) = (value.bytes.as_slice(), Vec::new());
                    // A list has several.
                    while !input.is_empty() {
                        conversion.apply(&mut input, &mut converted)?;
                    }
                    Ok(Blob::new(converted))
                }
                _ => Ok(value),
            }
        })
    }

    /// Removes all values of these states.
    pub(crate) fn forget(&mut self, states: &[u16]) {
        let mut ids = Vec::new();
        self.states.for_each(|id, ((state, _), _), _| {
            if states.contains(&state) {
                ids.push(id);
            }
        });
        ids.into_iter().for_each(|id| _ = self.states.remove_id(id));
    }

    /// After a restore: finds the timers in their table.
    pub(crate) fn find_timers(&mut self) {
        let mut cursor = Cursor::default();
        while let Some((id, ((at, wall), _), _)) = self.timers.next_entry(&mut cursor) {
            self.due.insert((wall, at, id));
        }
    }

    /// Another call begins; the one before cannot be undone any more.
    #[inline]
    pub(crate) fn begin(&mut self) {
        self.undo.clear();
        self.copied.clear();
    }

    /// Undoes what the present call has changed.
    pub(crate) fn take_back(&mut self) {
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Inserted(id) => _ = self.states.remove_id(id),
                Undo::Copied(id, from) => {
                    if let Some(value) = self.states.value_mut(id) {
                        value.copy_from(&self.copied[from..]);
                    }
                    self.copied.truncate(from);
                }
                Undo::Moved(id, before) => {
                    if let Some(value) = self.states.value_mut(id) {
                        value.replace(before);
                    }
                }
                Undo::Appended(id, len) => {
                    if let Some(value) = self.states.value_mut(id) {
                        value.truncate(len);
                    }
                }
                Undo::Removed(id, value) => self.states.put_back(id, value),
                Undo::TimerSet(timer) => {
                    self.due.remove(&timer);
                    self.timers.remove_id(timer.2);
                }
                Undo::TimerCleared(timer) => {
                    self.timers.put_back(timer.2, true);
                    self.due.insert(timer);
                }
            }
        }
    }

    /// The next timer that is due at these times.
    pub(crate) fn next_due(&self, clock: EventTime, wall: WallTime) -> Option<DueTimer> {
        let event = self.due.first().filter(|(wall, at, _)| !wall && *at <= clock.0);
        event.copied().or_else(|| self.next_wall().filter(|(_, at, _)| *at <= wall.0))
    }

    /// The next timer of the wall clock.
    pub(crate) fn next_wall(&self) -> Option<DueTimer> {
        self.due.range((true, i64::MIN, FIRST_ENTRY)..).next().copied()
    }

    /// Removes a timer for good, and puts its encoded key into `key`.
    pub(crate) fn take_timer(&mut self, timer: DueTimer, key: &mut Vec<u8>) {
        key.clear();
        K::encode(&self.timers.key(timer.2).1, key);
        self.due.remove(&timer);
        self.timers.remove_id(timer.2);
    }

    pub(crate) fn allocated(&self) -> usize {
        let due = self.due.len() * size_of::<DueTimer>();
        self.states.allocated() + self.timers.allocated() + due
    }
}

/// One key's view of the tables.
pub(crate) struct AtKey<'t, K: Key> {
    pub(crate) tables: &'t mut Tables<K>,
    /// The encoded key: a view of it can be had for any lifetime.
    pub(crate) key: &'t [u8],
    pub(crate) hash: u64,
}

/// The view of an encoded key.
pub(crate) fn view<K: Key>(mut key: &[u8]) -> K::View<'_> {
    K::decode(&mut key).expect("it was encoded as a key")
}

impl<K: Key> KeyedStates for AtKey<'_, K> {
    fn read(&self, state: u16, field: &[u8]) -> Option<&[u8]> {
        let place = ((state, field), view::<K>(self.key));
        let (_, value) = self.tables.states.get(self.hash, &place)?;
        Some(&value.bytes)
    }

    fn write(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        let Tables { states, undo, copied, .. } = &mut *self.tables;
        let (id, value, inserted) =
            states.get_or_insert_with(self.hash, &place, || Blob::new(bytes.to_vec()));
        if inserted {
            undo.push(Undo::Inserted(id));
        } else if value.bytes.len() <= COPIED_BYTES_MAX {
            undo.push(Undo::Copied(id, copied.len()));
            copied.extend_from_slice(&value.bytes);
            value.copy_from(bytes);
        } else {
            undo.push(Undo::Moved(id, value.replace(bytes.to_vec())));
        }
    }

    fn append(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        let Tables { states, undo, .. } = &mut *self.tables;
        let (id, value, inserted) =
            states.get_or_insert_with(self.hash, &place, || Blob::new(bytes.to_vec()));
        if inserted {
            undo.push(Undo::Inserted(id));
        } else {
            undo.push(Undo::Appended(id, value.bytes.len()));
            value.bytes.extend_from_slice(bytes);
        }
    }

    fn remove(&mut self, state: u16, field: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        let Some((id, _)) = self.tables.states.get(self.hash, &place) else { return };
        if let Some(value) = self.tables.states.remove_id(id) {
            self.tables.undo.push(Undo::Removed(id, value));
        }
    }

    fn set_timer(&mut self, timer: Timer) {
        let (wall, at) = parts(timer);
        let place = ((at, wall), view::<K>(self.key));
        let tables = &mut *self.tables;
        let (id, _, inserted) = tables.timers.get_or_insert_with(self.hash, &place, || true);
        if inserted {
            tables.due.insert((wall, at, id));
            tables.undo.push(Undo::TimerSet((wall, at, id)));
        }
    }

    fn clear_timer(&mut self, timer: Timer) {
        let (wall, at) = parts(timer);
        let place = ((at, wall), view::<K>(self.key));
        let tables = &mut *self.tables;
        let Some((id, _)) = tables.timers.get(self.hash, &place) else { return };
        tables.timers.remove_id(id);
        tables.due.remove(&(wall, at, id));
        tables.undo.push(Undo::TimerCleared((wall, at, id)));
    }
}

const fn parts(timer: Timer) -> (bool, i64) {
    match timer {
        Timer::Event(at) => (false, at.0),
        Timer::Wall(at) => (true, at.0),
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::flow::state::{SnapshotWriter, has_newest_format, merge};
    use crate::id::Epoch;

    /// Bytes that the present call keeps to be undone: the work that an undo log adds to a change.
    fn kept(tables: &Tables<u64>) -> usize {
        let moved = tables.undo.iter().map(|undo| match undo {
            Undo::Moved(_, bytes) | Undo::Removed(_, Blob { bytes, .. }) => bytes.len(),
            _ => 0,
        });
        tables.copied.len() + moved.sum::<usize>()
    }

    fn at_key(tables: &mut Tables<u64>, key: u64, act: impl FnOnce(&mut AtKey<'_, u64>)) -> usize {
        tables.begin();
        let hash = u64::hash(&key, 0);
        act(&mut AtKey { tables, key: &key.to_le_bytes(), hash });
        kept(tables)
    }

    #[test]
    fn appends_to_one_key_keep_no_more_than_appends_to_many() {
        const APPENDS: u64 = 100_000;
        let work = |key: fn(u64) -> u64| -> usize {
            let mut tables = Tables::new(0..16, 16);
            let append = |number| {
                at_key(&mut tables, key(number), |at| at.append(0, &[], &number.to_le_bytes()))
            };
            (0..APPENDS).map(append).sum()
        };
        let (one, many) = (work(|_| 7), work(|number| number));
        assert!(one <= 2 * many + 1_000, "{one} bytes for one key, {many} for many");
    }

    #[test]
    fn the_memory_of_timers_includes_their_order() {
        const TIMERS: i64 = 10_000;
        let mut tables = Tables::new(0..16, 16);
        at_key(&mut tables, 7, |at| {
            (0..TIMERS).for_each(|time| at.set_timer(Timer::Event(EventTime(time))));
        });
        let with_all = tables.allocated();
        tables.due.clear();
        assert_eq!(with_all - tables.allocated(), TIMERS as usize * size_of::<DueTimer>());
    }

    /// Writes the rest of a snapshot of the states.
    fn write(tables: &mut Tables<u64>) -> Vec<u8> {
        let mut writer = SnapshotWriter::default();
        while !tables.states.write_snapshot("states", 1, &mut writer) {}
        writer.finish().bytes
    }

    #[test]
    fn an_epoch_stores_what_was_added_to_a_list_and_not_the_list() {
        const ELEMENTS: u64 = 100_000;
        let mut tables = Tables::new(0..16, 16);
        let append = |tables: &mut Tables<u64>, number: u64| {
            at_key(tables, 7, |at| at.append(0, &[], &number.to_le_bytes()));
        };
        (0..ELEMENTS).for_each(|number| append(&mut tables, number));
        tables.states.begin_snapshot(Epoch(1), None);
        let whole = write(&mut tables);
        assert!(whole.len() > ELEMENTS as usize * 8);
        assert!(!has_newest_format(&whole), "earlier builds read it");
        for epoch in 2..20 {
            append(&mut tables, epoch);
            tables.states.begin_snapshot(Epoch(epoch), Some(Epoch(epoch - 1)));
            if epoch % 2 == 0 {
                // What is kept of the list until it is written is as short.
                append(&mut tables, epoch);
            }
            let stored = write(&mut tables);
            assert!(stored.len() < 500, "{} bytes in epoch {epoch}", stored.len());
            assert!(has_newest_format(&stored), "earlier builds must refuse it");
        }
    }

    #[derive(Clone, Debug)]
    enum Change {
        /// Adds this number of bytes to the list of a key.
        Append(u64, usize),
        Replace(u64, usize),
        Remove(u64),
        /// Does all of that, and panics.
        Undone(u64, usize),
    }

    fn change() -> impl Strategy<Value = Change> {
        let (key, len) = (0..3_u64, 1..5_000_usize);
        prop_oneof![
            6 => (key.clone(), len.clone()).prop_map(|(key, len)| Change::Append(key, len)),
            1 => (key.clone(), len.clone()).prop_map(|(key, len)| Change::Replace(key, len)),
            1 => key.clone().prop_map(Change::Remove),
            1 => (key, len).prop_map(|(key, len)| Change::Undone(key, len)),
        ]
    }

    type Lists = BTreeMap<u64, Vec<u8>>;

    /// What was stored in these objects.
    fn read(objects: &[Vec<u8>]) -> (Tables<u64>, Lists) {
        let (mut tables, mut lists) = (Tables::new(0..2, 2), Lists::new());
        for object in objects {
            let object = SnapshotReader::open(object).expect("it is whole");
            tables.restore(&object, "states", &[]).expect("it is readable");
        }
        tables.states.for_each(|_, (_, key), value| {
            lists.insert(key, value.bytes.clone());
        });
        (tables, lists)
    }

    fn apply(tables: &mut Tables<u64>, lists: &mut Lists, change: &Change, fill: u8) {
        match *change {
            Change::Append(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(tables, key, |at| at.append(0, &[], &bytes));
                lists.entry(key).or_default().extend(bytes);
            }
            Change::Replace(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(tables, key, |at| at.write(0, &[], &bytes));
                lists.insert(key, bytes);
            }
            Change::Remove(key) => {
                at_key(tables, key, |at| at.remove(0, &[]));
                lists.remove(&key);
            }
            Change::Undone(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(tables, key, |at| {
                    at.append(0, &[], &bytes);
                    at.write(0, &[], &bytes);
                    at.remove(0, &[]);
                    at.append(0, &[], &bytes);
                });
                tables.take_back();
            }
        }
    }

    proptest! {
        /// Each epoch has the changes before its barrier, those while it is written, how much older
        /// its base is, and whether the task is lost afterwards.
        #[test]
        fn the_objects_of_an_epoch_hold_the_whole_lists(
            epochs in vec(
                (vec(change(), 0..6), vec(change(), 0..4), 1..6_u64, any::<bool>()),
                1..12,
            ),
        ) {
            let (mut tables, mut lists) = (Tables::new(0..2, 2), Lists::new());
            let mut chains: Vec<Vec<Vec<u8>>> = alloc::vec![Vec::new()];
            let (mut restored_from, mut fill) = (0, 0);
            for (before, meanwhile, back, is_lost) in epochs {
                let epoch = chains.len() as u64;
                for change in &before {
                    fill += 1;
                    apply(&mut tables, &mut lists, change, fill);
                }
                let base = epoch.saturating_sub(back).max(restored_from);
                let base = (base > 0).then_some(Epoch(base));
                prop_assert_eq!(tables.states.begin_snapshot(Epoch(epoch), base), base);
                let at_barrier = lists.clone();
                for change in &meanwhile {
                    fill += 1;
                    apply(&mut tables, &mut lists, change, fill);
                }
                let mut chain = base.map_or_else(Vec::new, |base| chains[base.0 as usize].clone());
                chain.push(write(&mut tables));
                let (mut next, found) = read(&chain);
                prop_assert!(found == at_barrier, "epoch {}", epoch);
                if let [first, changes @ ..] = &chain[..]
                    && !changes.is_empty()
                {
                    let merged = merge(changes.iter().map(Vec::as_slice));
                    let merged = merged.expect("they have the same tables").bytes;
                    let has_growth = changes.iter().any(|object| has_newest_format(object));
                    prop_assert_eq!(has_newest_format(&merged), has_growth);
                    let (_, found) = read(&[first.clone(), merged]);
                    prop_assert!(found == at_barrier, "epoch {}, merged", epoch);
                }
                chains.push(chain);
                if is_lost {
                    next.states.restored(Epoch(epoch));
                    (tables, lists, restored_from) = (next, at_barrier, epoch);
                }
            }
        }
    }

    #[test]
    fn a_call_is_undone_in_reverse_order() {
        let mut tables = Tables::new(0..16, 16);
        let long = [5; COPIED_BYTES_MAX + 1];
        at_key(&mut tables, 1, |at| {
            at.write(0, &[], b"short");
            at.write(1, &[], &long);
            at.append(2, &[], b"list");
            at.set_timer(Timer::Event(EventTime(5)));
        });
        at_key(&mut tables, 1, |at| {
            for round in 0..3_u8 {
                at.write(0, &[], &[round]);
                at.write(1, &[], &[round; COPIED_BYTES_MAX * 2]);
                at.append(2, &[], &[round]);
                at.append(3, &[], &[round]);
                at.clear_timer(Timer::Event(EventTime(5)));
                at.set_timer(Timer::Event(EventTime(5)));
                at.set_timer(Timer::Wall(WallTime(round.into())));
                for state in 0..4 {
                    at.remove(state, &[]);
                    at.append(state, &[], b"again");
                }
            }
            at.clear_timer(Timer::Event(EventTime(5)));
        });
        tables.take_back();
        let timer = tables.next_due(EventTime(5), WallTime(9)).expect("it was set before");
        assert_eq!((timer.0, timer.1), (false, 5));
        assert_eq!(tables.next_wall(), None);
        assert_eq!((tables.states.len(), tables.timers.len()), (3, 1));
        at_key(&mut tables, 1, |at| {
            assert_eq!(at.read(0, &[]), Some(&b"short"[..]));
            assert_eq!(at.read(1, &[]), Some(&long[..]));
            assert_eq!(at.read(2, &[]), Some(&b"list"[..]));
            assert_eq!(at.read(3, &[]), None);
        });
    }
}
