//! Keyed state that a source keeps in its own task, such as the last row of each primary key.
//!
//! It is the store of the keyed operators, so it has their incremental snapshots and their LSM
//! tree. All keys belong to the first task, which has the only partition of such a source.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::task::Poll;

use super::growth::EncodedValue;
use super::lsm::{ExternalReader, is_lsm, is_sst_file};
use super::saved::{OperatorState, SnapshotMeta};
use super::{Cache, NeededHashes, PerKey, SnapshotReader};
use crate::api::key::Key;
use crate::api::record::{Malformed, Record, Ref};
use crate::api::sink::ObjectRef;
use crate::api::source::Source;
use crate::api::state::State;
use crate::common::limits::KEYS_PER_LOAD;
use crate::id::Epoch;
use crate::request::{StoreReply, StoreRequest};

/// Its own number of key groups, because it is never divided. Snapshots depend on it.
const GROUPS: u32 = 256;

type RawBytes = Ref<[u8]>;

struct OfSource;

impl SnapshotMeta<RawBytes, EncodedValue> for OfSource {
    fn section(&self) -> &'static str {
        "source"
    }

    fn has_wakes(&self) -> bool {
        false
    }
}

/// The entries of a range of hashes.
#[derive(Debug, Default)]
pub struct Page {
    /// Keys and their values.
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// The hash at which the next page begins; `None` for the last one.
    pub next: Option<u64>,
}

/// Values by key, which each epoch saves together with the position of the source.
///
/// A call is pending if its keys are not in memory. The source then returns `Advance::Wait` with
/// the present time, so that its task loads them, and calls again.
pub struct SourceState {
    pub(crate) store: PerKey<RawBytes, EncodedValue>,
    /// Until something is written or restored, it has no snapshots and no share of the memory.
    pub(crate) is_used: bool,
    /// The page that was loaded last, behind its first hash.
    page: Option<(u64, Page)>,
}

impl Default for SourceState {
    fn default() -> Self {
        Self { store: PerKey::new((0..GROUPS, GROUPS), OfSource), is_used: false, page: None }
    }
}

impl SourceState {
    pub(crate) fn of(source: &impl Source) -> Option<&Self> {
        source.keyed_state()?.downcast_ref()
    }

    /// The state of a source, if it keeps one.
    pub fn of_mut(source: &mut (impl Source + ?Sized)) -> Option<&mut Self> {
        source.keyed_state_mut().map(|state| state.downcast_mut().expect("it is a `SourceState`"))
    }

    /// The hash that goes with a key.
    #[inline]
    #[must_use]
    pub fn hash(key: &[u8]) -> u64 {
        RawBytes::hash(&key, 0)
    }

    /// The value of a key.
    pub fn get(&mut self, hash: u64, key: &[u8]) -> Poll<Option<&[u8]>> {
        let residents = self.store.residents();
        if !residents.is_whole() {
            residents.ahead.clear();
            residents.ahead.push_back((0, NeededHashes::only(hash)));
            if residents.use_next(1) == 0 {
                return Poll::Pending;
            }
        }
        Poll::Ready(self.store.get(hash, &key).map(|(_, value)| value.bytes.as_slice()))
    }

    /// Hides the cache misses of a call of [`Self::set`] that comes soon.
    #[inline]
    pub fn prepare_set(&self, hash: u64, key: &[u8]) {
        self.store.prepare_write(hash, &key);
    }

    /// Sets or removes the value of a key.
    pub fn set(&mut self, hash: u64, key: &[u8], value: Option<&[u8]>) -> Poll<()> {
        if !self.store.residents().is_resident(hash) {
            return self.get(hash, key).map(drop);
        }
        (self.is_used, self.page) = (true, None);
        if let Some(value) = value {
            let new = || EncodedValue::new(value.into());
            match self.store.get_or_insert_with(hash, &key, new) {
                (_, _, true) => {}
                (_, old, _) if old.bytes.len() == value.len() => old.copy_from(value),
                // A buffer that grows would double.
                (_, old, _) => *old = new(),
            }
        } else if let Some((entry, _)) = self.store.get(hash, &key) {
            self.store.discard(entry);
        }
        Poll::Ready(())
    }

    /// After a pending call: the same request to the store also loads these keys, which follow.
    pub fn prefetch(&mut self, hashes: impl Iterator<Item = u64>) {
        let needed = hashes.take(KEYS_PER_LOAD).map(|hash| (0, NeededHashes::only(hash)));
        self.store.residents().ahead.extend(needed);
    }

    /// The entries from this hash on, as many as one read brings. The first page begins at 0.
    pub fn page(&mut self, first: u64) -> Poll<Page> {
        if let Some((_, page)) = self.page.take().filter(|(from, _)| *from == first) {
            return Poll::Ready(page);
        }
        let (residents, last) = (self.store.residents(), first | (u64::MAX / u64::from(GROUPS)));
        if residents.next_partial(first) == Some(first) {
            residents.wanted_range = Some((first, last));
            return Poll::Pending;
        }
        Poll::Ready(self.page_in_memory((first, last)))
    }

    /// Copies the range that the task has just loaded, before any key of it can be evicted.
    pub(crate) fn keep_loaded_page(&mut self) {
        if let Some(range) = self.store.residents().loaded_range.take() {
            self.page = Some((range.0, self.page_in_memory(range)));
        }
    }

    fn page_in_memory(&self, (first, last): (u64, u64)) -> Page {
        let all = self.store.entries_near(first);
        let within = all.filter(|(key, _)| (first..=last).contains(&Self::hash(key)));
        let entries = within.map(|(key, value)| (key.into(), value.bytes.clone())).collect();
        Page { entries, next: last.checked_add(1) }
    }

    /// Reads all of a saved state into memory, for a source that runs without a task.
    pub(crate) fn restore_all(
        &mut self,
        chain: &[ObjectRef],
        objects: &mut BTreeMap<String, Vec<u8>>,
    ) -> Result<(), String> {
        for object in chain.iter().filter(|it| !is_sst_file(&it.name)) {
            let bytes = objects.get(&object.name).ok_or("an object of its state is missing")?;
            if !is_lsm(bytes) {
                let snapshot = SnapshotReader::open(bytes).map_err(|it| it.to_string())?;
                self.store.restore("", &snapshot, Epoch(0))?;
                continue;
            }
            let mut tree = ExternalReader::open(bytes, 0, u64::MAX).map_err(|it| it.to_string())?;
            while let Some(ranges) = tree.request() {
                let bytes = match StoreRequest::ReadRanges(ranges).perform(objects) {
                    StoreReply::Bytes(bytes) => bytes,
                    other => return Err(other.to_string()),
                };
                for found in tree.answer(bytes)? {
                    self.insert_encoded(&found.key, &found.values).map_err(|it| it.to_string())?;
                }
            }
        }
        Ok(())
    }

    fn insert_encoded(&mut self, mut key: &[u8], parts: &[Vec<u8>]) -> Result<(), Malformed> {
        let (key, mut value) = (RawBytes::decode(&mut key)?, EncodedValue::new(Vec::new()));
        parts.iter().try_for_each(|part| value.grow(EncodedValue::load(&mut part.as_slice())?))?;
        self.store.get_or_insert_with(Self::hash(key), &key, || value);
        Ok(())
    }
}

impl fmt::Debug for SourceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceState").finish_non_exhaustive()
    }
}
