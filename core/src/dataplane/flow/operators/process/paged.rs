//! The states of a key while some keys of the task are split into pages.
//!
//! Each entry of a split map is a page, and the root counts them. A long list is sealed into pages
//! from its front. Only its tail stays where the list was, so an append reads none of them.

use alloc::vec::Vec;

use crate::api::process::{KeyedStates, States, Timer};
use crate::api::record::{Malformed, Record, Ref};
use crate::dataplane::flow::state::EntryWeight;
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind, Pager, TAIL};

/// The numbers of the counts of a map's entries, and of a list's sealed pages with their bytes.
const OF_MAP: u64 = 1;
const OF_LIST: u64 = 2;

/// What is in the root of a key.
pub(super) trait PagedRoot: KeyedStates {
    fn pager(&mut self) -> Pager<'_>;
}

/// True for the field of an entry of a map. Those of lists and of its bookkeeping are shorter.
pub(super) const fn is_of_map(field: &[u8]) -> bool {
    field.len() > 1
}

/// What a field with this many bytes adds to its map or list.
pub(super) fn weigh(
    declared: &States,
    state: u16,
    field: &[u8],
    bytes: usize,
) -> Option<EntryWeight> {
    declared.element_of(state, field)?;
    // The lists of a map's keys are sealed each by itself.
    let list = if let [only] = field { 1 + i64::from(*only) } else { 0 };
    let collection = (i64::from(state) << 16) + list;
    Some(EntryWeight { collection, entries: is_of_map(field).into(), bytes: field.len() + bytes })
}

fn page_of(content: &[u8]) -> Page {
    let mut bytes = Vec::with_capacity(content.len() + 4);
    Ref::<[u8]>::encode(&content, &mut bytes);
    Page { bytes, wake: None }
}

/// A field that may have pages.
struct PagedField<'f> {
    state: u16,
    field: &'f [u8],
    /// The page with its value or its tail; none if that is in the root.
    tail: Option<PageId>,
    /// The counts of its sealed pages. They have the hash of the tail, and are loaded with it.
    sealed: PageId,
}

/// One key's view of the states.
pub(super) struct PagedKey<'a> {
    root: &'a mut dyn PagedRoot,
    declared: &'a States,
    key: &'a [u8],
    hash: u64,
    /// What was read last.
    joined: Vec<u8>,
    /// The key that [`Self::encode_entry`] has made last.
    entry: Vec<u8>,
}

impl<'a> PagedKey<'a> {
    pub(super) fn new(
        root: &'a mut dyn PagedRoot,
        declared: &'a States,
        key: &'a [u8],
        hash: u64,
    ) -> Self {
        Self { root, declared, key, hash, joined: Vec::new(), entry: Vec::new() }
    }

    fn encode_entry(&mut self, state: u16, field: &[u8]) {
        self.entry.clear();
        self.entry.reserve(32 + field.len() + self.key.len());
        <(u16, Ref<[u8]>)>::encode(&(state, field), &mut self.entry);
        self.entry.extend_from_slice(self.key);
    }

    fn counts_of_map(&mut self, state: u16) -> PageId {
        self.encode_entry(state, &[]);
        PageId::new(self.hash, PageKind::Counts, OF_MAP, &self.entry)
    }

    fn place<'f>(&mut self, state: u16, field: &'f [u8]) -> PagedField<'f> {
        self.encode_entry(state, field);
        let tail = is_of_map(field).then(|| self.root.pager().part(self.hash, &self.entry, TAIL));
        let hash = tail.as_ref().map_or(self.hash, |tail| tail.hash);
        let sealed = PageId::new(hash, PageKind::Counts, OF_LIST, &self.entry);
        PagedField { state, field, tail, sealed }
    }

    /// None unless the field belongs to a split map, or is a list with sealed pages.
    fn find<'f>(&mut self, state: u16, field: &'f [u8]) -> Option<PagedField<'f>> {
        self.declared.element_of(state, field)?;
        if is_of_map(field) {
            return self.is_split(state).then(|| self.place(state, field));
        }
        Some(self.place(state, field)).filter(|it| self.root.pager().counts(&it.sealed).0 > 0)
    }

    /// Appends the content of a page to `joined`. False if the page does not exist.
    fn join_page(&mut self, id: &PageId) -> bool {
        let Some(mut bytes) = self.root.pager().into_bytes(id) else { return false };
        let joined = Ref::<[u8]>::decode(&mut bytes).map(|it| self.joined.extend_from_slice(it));
        self.root.pager().or_fail(joined);
        true
    }

    /// The same for the value or the tail of a field.
    fn join_tail(&mut self, place: &PagedField<'_>) -> bool {
        if let Some(id) = &place.tail {
            return self.join_page(id);
        }
        let tail = self.root.read(place.state, place.field);
        tail.map(|tail| self.joined.extend_from_slice(tail)).is_some()
    }

    fn set_tail(&mut self, place: PagedField<'_>, bytes: Option<&[u8]>) {
        match (place.tail, bytes) {
            (None, Some(bytes)) => self.root.write(place.state, place.field, bytes),
            (None, None) => self.root.remove(place.state, place.field),
            (Some(id), _) => {
                let counts = self.counts_of_map(place.state);
                self.root.pager().set_counted(counts, id, bytes.map(page_of));
            }
        }
    }

    /// Replaces or removes all of a field.
    fn set(&mut self, place: PagedField<'_>, bytes: Option<&[u8]>) {
        let mut pager = self.root.pager();
        let (count, _) = pager.counts(&place.sealed);
        for number in 0..count {
            let id = pager.part(self.hash, place.sealed.key(), number);
            pager.set(id, None);
        }
        if count > 0 {
            pager.set_counts(place.sealed.clone(), 0, 0);
        }
        self.set_tail(place, bytes);
    }

    /// Sets the tail of a list, and seals as much of it as fills pages.
    fn seal(&mut self, place: PagedField<'_>, mut tail: &[u8]) {
        let element = self.declared.element_of(place.state, place.field);
        let (mut pager, mut rest) = (self.root.pager(), tail);
        let page_bytes = pager.limits().page_bytes;
        while let Some(element) = element.filter(|_| tail.len() >= page_bytes) {
            pager.or_fail(element(&mut rest));
            // An entry of a map keeps its last element, which is mostly its only one.
            if rest.is_empty() && place.tail.is_some() {
                break;
            }
            let full = &tail[..tail.len() - rest.len()];
            if full.len() >= page_bytes {
                let (count, bytes) = pager.counts(&place.sealed);
                let id = pager.part(self.hash, place.sealed.key(), count);
                pager.set(id, Some(page_of(full)));
                pager.set_counts(place.sealed.clone(), count + 1, bytes + full.len() as u64);
                tail = rest;
            }
        }
        self.set_tail(place, Some(tail));
    }

    /// Makes pages of a field that was taken out of the root.
    pub(super) fn split(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let place = self.place(state, field);
        self.seal(place, bytes);
    }
}

impl KeyedStates for PagedKey<'_> {
    fn read(&mut self, state: u16, field: &[u8]) -> Option<&[u8]> {
        let Some(place) = self.find(state, field) else { return self.root.read(state, field) };
        self.joined.clear();
        for number in 0..self.root.pager().counts(&place.sealed).0 {
            let id = self.root.pager().part(self.hash, place.sealed.key(), number);
            let found = self.join_page(&id).then_some(()).ok_or(Malformed::new("page of a list"));
            self.root.pager().or_fail(found);
        }
        self.join_tail(&place).then_some(&self.joined)
    }

    fn len(&mut self, state: u16, field: &[u8]) -> Option<usize> {
        let Some(place) = self.find(state, field) else { return self.root.len(state, field) };
        self.joined.clear();
        self.join_tail(&place)
            .then(|| self.root.pager().counts(&place.sealed).1 as usize + self.joined.len())
    }

    fn is_split(&mut self, map: u16) -> bool {
        let counts = self.counts_of_map(map);
        self.root.pager().counts(&counts).0 > 0
    }

    fn write(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        match self.find(state, field) {
            Some(place) => self.set(place, Some(bytes)),
            None => self.root.write(state, field, bytes),
        }
    }

    fn append(&mut self, state: u16, field: &[u8], bytes: &[u8]) {
        let page_bytes = self.root.pager().limits().page_bytes;
        let is_short = !is_of_map(field)
            && self.root.len(state, field).unwrap_or(0) + bytes.len() < page_bytes;
        let place = if is_short { None } else { self.find(state, field) };
        let Some(place) = place else { return self.root.append(state, field, bytes) };
        self.joined.clear();
        self.join_tail(&place);
        let tail = [&self.joined, bytes].concat();
        self.seal(place, &tail);
    }

    fn remove(&mut self, state: u16, field: &[u8]) {
        match self.find(state, field) {
            Some(place) => self.set(place, None),
            None => self.root.remove(state, field),
        }
    }

    fn set_timer(&mut self, timer: Timer) {
        self.root.set_timer(timer);
    }

    fn set_quiet_timer(&mut self, timer: Timer) {
        self.root.set_quiet_timer(timer);
    }

    fn clear_timer(&mut self, timer: Timer) {
        self.root.clear_timer(timer);
    }
}
