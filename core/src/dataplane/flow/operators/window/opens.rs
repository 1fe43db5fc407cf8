//! The windows of one key, in the order of time. A key can have millions of sessions while the
//! clock stands still, so a record must not cost more because of the others.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::api::conversion::{Conversion, EmptyState, StoredType, skip_state};
use crate::api::key::Key;
use crate::api::record::{Malformed, Record};
use crate::api::state::State;
use crate::dataplane::flow::operators::window::triggers::EmittedSoFar;
use crate::dataplane::flow::state::RowValue;
use crate::time::EventTime;

/// Up to this number of windows are in a list. Most keys have one or two, for which a tree would
/// need five times the memory.
const LISTED_MAX: usize = 16;

/// A window of a key.
#[derive(Clone, Debug)]
pub(crate) struct KeyWindow<V> {
    pub(super) first: EventTime,
    pub(super) last: EventTime,
    pub(super) records: u64,
    pub(super) emission: EmittedSoFar,
    /// None when it is over: then only its bounds are kept, so that no other session can touch it.
    pub(super) value: Option<V>,
    /// The number of the last journal that has noted a change of it. Not saved.
    pub(super) journal: u64,
}

impl<V: State> State for KeyWindow<V> {
    fn save(&self, out: &mut Vec<u8>) {
        <(EventTime, EventTime, u64)>::encode(&(self.first, self.last, self.records), out);
        self.emission.save(self.value.is_some(), out);
        if let Some(value) = &self.value {
            value.save(out);
        }
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let (first, last, records) = <(EventTime, EventTime, u64)>::decode(input)?;
        let (emission, has_value) = EmittedSoFar::load(input)?;
        let value = has_value.then(|| V::load(input)).transpose()?;
        Ok(Self { first, last, records, emission, value, journal: 0 })
    }

    fn heap_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, State::heap_bytes)
    }

    fn state_name(out: &mut String) {
        V::state_name(out);
    }
}

/// The windows of a key, in the order of time.
#[derive(Clone, Debug)]
pub(crate) struct KeyWindows<V> {
    /// Empty if `many` has the windows.
    few: Vec<KeyWindow<V>>,
    /// By the times of their first records.
    many: BTreeMap<EventTime, KeyWindow<V>>,
    /// What was due until this time is done. Not saved.
    pub(super) done: EventTime,
    /// The number of the last journal that was begun for the key. Not saved.
    pub(super) journal: u64,
}

impl<V> KeyWindows<V> {
    pub(super) const fn new() -> Self {
        Self { few: Vec::new(), many: BTreeMap::new(), done: EventTime::MIN, journal: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.few.is_empty() && self.many.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &KeyWindow<V>> {
        self.few.iter().chain(self.many.values())
    }

    pub(super) fn into_sessions(self) -> impl Iterator<Item = KeyWindow<V>> {
        self.few.into_iter().chain(self.many.into_values())
    }

    /// Bytes on the heap, without those of the values.
    pub(super) fn own_bytes(&self) -> usize {
        // The nodes of a tree are about half full.
        (self.few.capacity() + 2 * self.many.len()) * size_of::<KeyWindow<V>>()
    }

    /// The caller must not change their order, nor the beginning of a window.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut KeyWindow<V>> {
        self.few.iter_mut().chain(self.many.values_mut())
    }

    /// Where [`Self::since`] begins: in the list, and in the tree.
    fn start(&self, at: EventTime) -> (usize, EventTime) {
        let index = self.few.partition_point(|open| open.first <= at).saturating_sub(1);
        (index, self.many.range(..=at).next_back().map_or(at, |(first, _)| *first))
    }

    /// The last window that begins at this time or before, and all that follow.
    pub(super) fn since(&self, at: EventTime) -> impl Iterator<Item = &KeyWindow<V>> {
        let (index, first) = self.start(at);
        self.few[index..].iter().chain(self.many.range(first..).map(|(_, open)| open))
    }

    /// As [`Self::since`] and [`Self::iter_mut`].
    pub(super) fn since_mut(&mut self, at: EventTime) -> impl Iterator<Item = &mut KeyWindow<V>> {
        let (index, first) = self.start(at);
        self.few[index..].iter_mut().chain(self.many.range_mut(first..).map(|(_, open)| open))
    }

    /// The window that begins at this time.
    pub(super) fn get_mut(&mut self, first: EventTime) -> &mut KeyWindow<V> {
        let listed = self.few.iter_mut().find(|open| open.first == first);
        listed.or_else(|| self.many.get_mut(&first)).expect("invariant: the caller has found it")
    }

    pub(super) fn insert(&mut self, open: KeyWindow<V>) {
        if self.many.is_empty() && self.few.len() < LISTED_MAX {
            let place = self.few.partition_point(|other| other.first < open.first);
            // Most keys have one window, and a list would begin with room for four.
            self.few.reserve_exact(usize::from(self.few.is_empty()));
            return self.few.insert(place, open);
        }
        let opens = core::mem::take(&mut self.few).into_iter().chain([open]);
        self.many.extend(opens.map(|open| (open.first, open)));
    }

    /// Removes the window that begins at this time.
    pub(super) fn remove(&mut self, first: EventTime) -> Option<KeyWindow<V>> {
        match self.few.iter().position(|open| open.first == first) {
            Some(index) => Some(self.few.remove(index)),
            None => self.many.remove(&first),
        }
    }

    /// Lets the window that begins at `first` begin at `to`, which is between its neighbours.
    pub(super) fn move_start(&mut self, first: EventTime, to: EventTime) -> &mut KeyWindow<V> {
        if first != to
            && let Some(open) = self.remove(first)
        {
            self.insert(KeyWindow { first: to, ..open });
        }
        self.get_mut(to)
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&KeyWindow<V>) -> bool) {
        self.few.retain(&keeps);
        self.many.retain(|_, open| keeps(open));
    }
}

impl<V> FromIterator<KeyWindow<V>> for KeyWindows<V> {
    fn from_iter<I: IntoIterator<Item = KeyWindow<V>>>(all: I) -> Self {
        let mut opens = Self::new();
        all.into_iter().for_each(|open| opens.insert(open));
        opens
    }
}

impl<V: State> State for KeyWindows<V> {
    fn save(&self, out: &mut Vec<u8>) {
        u64::encode(&((self.few.len() + self.many.len()) as u64), out);
        self.iter().for_each(|open| open.save(out));
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let (count, mut opens) = (u64::decode(input)?, Self::new());
        opens.few.reserve_exact(LISTED_MAX.min(count as usize));
        (0..count).try_for_each(|_| KeyWindow::load(input).map(|open| opens.insert(open)))?;
        Ok(opens)
    }

    fn heap_bytes(&self) -> usize {
        self.own_bytes() + self.iter().map(State::heap_bytes).sum::<usize>()
    }

    fn state_name(out: &mut String) {
        out.push_str("sessions ");
        V::state_name(out);
    }

    fn state_fields(out: &mut String) {
        out.push_str("sessions ");
        V::state_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("sessions ")?;
        let value = V::stored_state(stored)?;
        if value.is_same() {
            return Some(Conversion::Same(skip_state::<Self>));
        }
        Some(Conversion::Other(Box::new(move |input, out| {
            let count = u64::decode(input)?;
            u64::encode(&count, out);
            (0..count).try_for_each(|_| {
                let before = *input;
                let open = KeyWindow::<EmptyState>::load(input)?;
                out.extend_from_slice(&before[..before.len() - input.len()]);
                if open.value.is_some() { value.apply(input, out) } else { Ok(()) }
            })
        })))
    }

    fn note_epoch(&mut self, epoch: u32) {
        let values = self.iter_mut().filter_map(|open| open.value.as_mut());
        values.for_each(|value| value.note_epoch(epoch));
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let mut growths = self.iter().map(|open| open.value.as_ref()?.growth_since(epoch));
        // Most values are saved as a whole, and then nothing is copied here.
        let known = growths.by_ref().enumerate().find_map(|(index, it)| Some((index, it?)));
        let (index, growth) = known?;
        let growths = (0..index).map(|_| None).chain([Some(growth)]).chain(growths);
        let opens = self.iter().zip(growths).map(|(open, growth)| {
            if growth.is_none() {
                return open.clone();
            }
            let KeyWindow { first, last, records, .. } = *open;
            let emission = EmittedSoFar { is_growth: true, ..open.emission };
            KeyWindow { first, last, records, emission, value: growth, journal: 0 }
        });
        Some(opens.collect())
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        let mut before = core::mem::replace(self, growth);
        for open in self.iter_mut().filter(|open| open.emission.is_growth) {
            open.emission.is_growth = false;
            // A session only gets longer. If it meets later ones, it adds their values to its own.
            // So it continues with the value of the first one that lies in it.
            let first = before.since_mut(open.first).find(|earlier| earlier.first >= open.first);
            let value = first.and_then(|earlier| earlier.value.take());
            let (Some(mut value), Some(added)) = (value, open.value.take()) else {
                return Err(Malformed::new("session"));
            };
            value.grow(added)?;
            open.value = Some(value);
        }
        Ok(())
    }
}

impl<K: Key, V: State> RowValue<K> for KeyWindows<V> {
    fn is_unseen(&self) -> bool {
        self.iter().any(|open| open.emission.unseen > 0)
    }
}
