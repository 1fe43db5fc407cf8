//! The state and the timers of a process: encoded values by name and key, and how to undo a change.
//!
//! Undoing costs no more than the change did. An append is undone by the length of the list before
//! it; a value that is replaced or removed is moved aside, or copied if it is small.

use alloc::vec::Vec;
use core::ops::Range;

use super::paged::PagedRoot;
use crate::api::key::{Key, Scoped};
use crate::api::process::{KeyedStates, States, Timer};
use crate::api::record::Ref;
use crate::dataplane::flow::state::growth::EncodedValue;
use crate::dataplane::flow::state::pages::Pager;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{Cache, PerKey, UndoMode};

/// A value of more bytes is moved aside when it is replaced, instead of copied: that allocates
/// memory for the new value.
const COPIED_BYTES_MAX: usize = 256;

/// The number of a state, the field in it, and the key.
pub(super) type StateKey<K> = Scoped<(u16, Ref<[u8]>), K>;
pub(super) type ProcessStore<K> = PerKey<StateKey<K>, EncodedValue, PriorValue, K>;

/// What a value was before a change.
pub(crate) enum PriorValue {
    /// It is the end of the copied bytes, from here on.
    Copied(usize),
    Moved(Vec<u8>),
    /// It had this length.
    Shorter(usize),
}

/// The states and timers of all keys.
pub(super) struct NamedStates<K: Key> {
    pub(super) store: ProcessStore<K>,
    /// The small values that the present call has replaced, one behind the other.
    copied: Vec<u8>,
}

impl<K: Key> NamedStates<K> {
    pub(super) fn new(groups: (Range<u32>, u32), declared: States) -> Self {
        Self { store: ProcessStore::new(groups, declared).with_timers(), copied: Vec::new() }
    }

    /// Another call begins; the one before cannot be undone any more.
    #[inline]
    pub(super) fn begin(&mut self) {
        self.store.begin_call();
        self.copied.clear();
        self.store.drop_needless_tombstones();
        if let Some(pages) = self.store.pages() {
            pages.begin_call();
        }
    }

    /// Undoes what the present call has changed.
    pub(super) fn undo_call(&mut self) {
        let cut = |value: &mut EncodedValue, before| match before {
            PriorValue::Copied(from) => value.copy_from(self.copied.drain(from..).as_slice()),
            PriorValue::Moved(bytes) => _ = value.replace(bytes),
            PriorValue::Shorter(len) => value.truncate(len),
        };
        self.store.undo_call::<()>(None, cut, |_, _, _, _, ()| {});
        if self.store.has_pages() {
            self.store.pager().undo_call();
        }
    }
}

/// One key's view of the states.
pub(super) struct AtKey<'t, K: Key> {
    pub(super) states: &'t mut NamedStates<K>,
    /// The encoded key: a view of it can be had for any lifetime.
    pub(super) key: &'t [u8],
    pub(super) hash: u64,
}

/// The view of an encoded key.
pub(crate) fn view<K: Key>(mut key: &[u8]) -> K::View<'_> {
    K::decode(&mut key).expect("it was encoded as a key")
}

impl<K: Key> PagedRoot for AtKey<'_, K> {
    fn pager(&mut self) -> Pager<'_> {
        self.states.store.pager()
    }
}

impl<K: Key> KeyedStates for AtKey<'_, K> {
    fn read(&mut self, state: u16, field: &[u8]) -> Option<&[u8]> {
        let place = ((state, field), view::<K>(self.key));
        let (_, value) = self.states.store.get(self.hash, &place)?;
        Some(&value.bytes)
    }

    fn write(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        let NamedStates { store, copied } = &mut *self.states;
        let mut freed = None;
        let replace = |value: &mut EncodedValue| {
            if value.bytes.len() > COPIED_BYTES_MAX {
                freed = Some(value.bytes.capacity());
                return UndoMode::Mark(PriorValue::Moved(value.replace(bytes.to_vec())));
            }
            let from = copied.len();
            copied.extend_from_slice(&value.bytes);
            value.copy_from(bytes);
            UndoMode::Mark(PriorValue::Copied(from))
        };
        let (entry, ..) =
            store.update(self.hash, &place, || EncodedValue::new(bytes.to_vec()), replace);
        if let Some(freed) = freed {
            store.note_heap(entry, freed, bytes.len());
        }
    }

    fn append(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        let mut heap = (0, 0);
        let append = |value: &mut EncodedValue| {
            let (len, capacity) = (value.bytes.len(), value.bytes.capacity());
            value.bytes.extend_from_slice(bytes);
            heap = (capacity, value.bytes.capacity());
            UndoMode::Mark(PriorValue::Shorter(len))
        };
        let store = &mut self.states.store;
        let (entry, ..) =
            store.update(self.hash, &place, || EncodedValue::new(bytes.to_vec()), append);
        if heap.0 != heap.1 {
            store.note_heap(entry, heap.0, heap.1);
        }
    }

    fn remove(&mut self, state: u16, field: &[u8]) {
        let place = ((state, field), view::<K>(self.key));
        if let Some((entry, _)) = self.states.store.get(self.hash, &place) {
            self.states.store.remove(entry);
        }
    }

    fn set_timer(&mut self, timer: Timer) {
        self.states.store.set_timer(self.hash, view::<K>(self.key), timer, false);
    }

    fn set_quiet_timer(&mut self, timer: Timer) {
        self.states.store.set_timer(self.hash, view::<K>(self.key), timer, true);
    }

    fn clear_timer(&mut self, timer: Timer) {
        self.states.store.clear_timer(self.hash, view::<K>(self.key), timer);
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::dataplane::flow::logic::SnapshotOrder;
    use crate::dataplane::flow::state::{SnapshotReader, SnapshotWriter, merge};
    use crate::id::Epoch;
    use crate::time::{EventTime, WallTime};

    fn empty(groups: u32) -> NamedStates<u64> {
        NamedStates::new((0..groups, groups), States::default())
    }

    fn barrier(states: &mut NamedStates<u64>, epoch: u64, base: Option<Epoch>) {
        let order = SnapshotOrder { epoch: Epoch(epoch), base, last: false, stop: false };
        states.store.begin_snapshot(order);
    }

    /// Bytes that the present call keeps to be undone: the work that an undo log adds to a change.
    fn kept(states: &NamedStates<u64>) -> usize {
        let moved = |before: &PriorValue| match before {
            PriorValue::Moved(bytes) => bytes.len(),
            _ => 0,
        };
        states.copied.len() + states.store.kept_bytes(moved)
    }

    fn at_key(
        states: &mut NamedStates<u64>,
        key: u64,
        act: impl FnOnce(&mut AtKey<'_, u64>),
    ) -> usize {
        states.begin();
        let hash = u64::hash(&key, 0);
        act(&mut AtKey { states, key: &key.to_le_bytes(), hash });
        kept(states)
    }

    #[test]
    fn appends_to_one_key_keep_no_more_than_appends_to_many() {
        const APPENDS: u64 = 100_000;
        let work = |key: fn(u64) -> u64| -> usize {
            let mut states = empty(16);
            let append = |number| {
                at_key(&mut states, key(number), |at| at.append(0, &[], &number.to_le_bytes()))
            };
            (0..APPENDS).map(append).sum()
        };
        let (one, many) = (work(|_| 7), work(|number| number));
        assert!(one <= 2 * many + 1_000, "{one} bytes for one key, {many} for many");
    }

    /// Writes the rest of a snapshot of the states.
    fn write(states: &mut NamedStates<u64>) -> Vec<u8> {
        let mut writer = SnapshotWriter::default();
        while !states.store.write_snapshot(1, &mut writer) {}
        writer.finish().bytes
    }

    #[test]
    fn an_epoch_stores_what_was_added_to_a_list_and_not_the_list() {
        const ELEMENTS: u64 = 100_000;
        let mut states = empty(16);
        let append = |states: &mut NamedStates<u64>, number: u64| {
            at_key(states, 7, |at| at.append(0, &[], &number.to_le_bytes()));
        };
        (0..ELEMENTS).for_each(|number| append(&mut states, number));
        barrier(&mut states, 1, None);
        let whole = write(&mut states);
        assert!(whole.len() > ELEMENTS as usize * 8);
        for epoch in 2..20 {
            append(&mut states, epoch);
            barrier(&mut states, epoch, Some(Epoch(epoch - 1)));
            if epoch % 2 == 0 {
                // What is kept of the list until it is written is as short.
                append(&mut states, epoch);
            }
            let stored = write(&mut states);
            assert!(stored.len() < 500, "{} bytes in epoch {epoch}", stored.len());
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
    fn read(objects: &[Vec<u8>]) -> (NamedStates<u64>, Lists) {
        let (mut states, mut lists) = (empty(2), Lists::new());
        for object in objects {
            let object = SnapshotReader::open(object).expect("it is whole");
            states.store.restore("lists", &object, Epoch(0)).expect("it is readable");
        }
        for entry in states.store.restored_entries() {
            lists.insert(states.store.key(entry).1, states.store.value(entry).bytes.clone());
        }
        (states, lists)
    }

    fn apply(states: &mut NamedStates<u64>, lists: &mut Lists, change: &Change, fill: u8) {
        match *change {
            Change::Append(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(states, key, |at| at.append(0, &[], &bytes));
                lists.entry(key).or_default().extend(bytes);
            }
            Change::Replace(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(states, key, |at| at.write(0, &[], &bytes));
                lists.insert(key, bytes);
            }
            Change::Remove(key) => {
                at_key(states, key, |at| at.remove(0, &[]));
                lists.remove(&key);
            }
            Change::Undone(key, len) => {
                let bytes = alloc::vec![fill; len];
                at_key(states, key, |at| {
                    at.append(0, &[], &bytes);
                    at.write(0, &[], &bytes);
                    at.remove(0, &[]);
                    at.append(0, &[], &bytes);
                });
                states.undo_call();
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
            let (mut states, mut lists) = (empty(2), Lists::new());
            let mut chains: Vec<Vec<Vec<u8>>> = alloc::vec![Vec::new()];
            let (mut restored_from, mut fill) = (0, 0);
            for (before, meanwhile, back, is_lost) in epochs {
                let epoch = chains.len() as u64;
                for change in &before {
                    fill += 1;
                    apply(&mut states, &mut lists, change, fill);
                }
                let base = epoch.saturating_sub(back).max(restored_from);
                let base = (base > 0).then_some(Epoch(base));
                barrier(&mut states, epoch, base);
                let at_barrier = lists.clone();
                for change in &meanwhile {
                    fill += 1;
                    apply(&mut states, &mut lists, change, fill);
                }
                let mut chain = base.map_or_else(Vec::new, |base| chains[base.0 as usize].clone());
                let object = write(&mut states);
                let reader = SnapshotReader::open(&object).expect("it is whole");
                prop_assert_eq!(reader.section("states").map(|it| it.base), Some(base));
                chain.push(object);
                let (mut next, found) = read(&chain);
                prop_assert!(found == at_barrier, "epoch {}", epoch);
                if let [first, changes @ ..] = &chain[..]
                    && !changes.is_empty()
                {
                    let merged = merge(changes.iter().map(Vec::as_slice));
                    let merged = merged.expect("they have the same tables").bytes;
                    let (_, found) = read(&[first.clone(), merged]);
                    prop_assert!(found == at_barrier, "epoch {}, merged", epoch);
                }
                chains.push(chain);
                if is_lost {
                    next.store.restored(Epoch(epoch));
                    (states, lists, restored_from) = (next, at_barrier, epoch);
                }
            }
        }
    }

    #[test]
    fn a_call_is_undone_in_reverse_order() {
        let mut states = empty(16);
        let long = [5; COPIED_BYTES_MAX + 1];
        at_key(&mut states, 1, |at| {
            at.write(0, &[], b"short");
            at.write(1, &[], &long);
            at.append(2, &[], b"list");
            at.set_timer(Timer::Event(EventTime(5)));
        });
        at_key(&mut states, 1, |at| {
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
        states.undo_call();
        let store = &mut states.store;
        assert_eq!((store.restored_entries().len(), store.timer_count()), (3, 1));
        assert_eq!(store.next_timer(), None);
        store.advance(EventTime(5));
        let timer = store.take_timer(WallTime(9), &mut Vec::new());
        assert_eq!(timer, Some(Timer::Event(EventTime(5))));
        at_key(&mut states, 1, |at| {
            assert_eq!(at.read(0, &[]), Some(&b"short"[..]));
            assert_eq!(at.read(1, &[]), Some(&long[..]));
            assert_eq!(at.read(2, &[]), Some(&b"list"[..]));
            assert_eq!(at.read(3, &[]), None);
        });
    }
}
