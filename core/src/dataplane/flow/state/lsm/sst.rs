//! An SST file: an object with the entries of one sorted run for a range of hashes.
//!
//! ```text
//! magic "GSNP", version u16
//! blocks of entries, sorted by hash. All entries of one hash are in one block
//! blocks of timer entries by event time, then by the wall clock: time i64 and hash u64, sorted
//! one block with the filter
//! one block with the index
//! ```

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use super::entry::{ByClock, LsmEntry, RawEntry, begin_block, end_block, put_block};
use super::filter::SstFilter;
use super::manifest::HEADER;
use crate::api::record::Record;
use crate::api::sink::ObjectRef;

/// Bits of a filter for each key. Most keys that are looked for are in the oldest sorted run, which
/// is also the largest.
const BITS_IN_OLDEST: usize = 10;
const BITS_IN_OTHERS: usize = 16;
/// A block is long if a large key gives it this many times the usual length.
const LONG: usize = 4;
/// The length of a timer entry.
const TIMER_ENTRY_BYTES: usize = 16;
/// A block of timer entries has at least this many, unless blocks are shorter.
const BLOCK_TIMERS_MIN: usize = 16;
/// The most entries that share the key of one anchor. So a read is at most this many times as large
/// in memory.
const SHARERS_MAX: usize = 7;

/// What a manifest says about an SST file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SstInfo {
    pub(super) object: ObjectRef,
    pub(super) entries: u64,
    /// The lowest and the highest hash.
    pub(super) hashes: (u64, u64),
    /// The earliest and the latest timer entry.
    pub(super) timers: ByClock<Option<(i64, i64)>>,
    /// Where the filter begins. It ends where the index begins, and that ends with the object.
    pub(super) filter: u64,
    pub(super) index: u64,
}

/// Blocks that follow each other, and what each begins with.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct BlockSequence<T> {
    pub(super) firsts: Vec<T>,
    /// Where each begins, and where the last one ends.
    offsets: Vec<u64>,
}

impl<T: Ord> BlockSequence<T> {
    /// The last block that begins with this or with less; otherwise the first one.
    #[inline]
    pub(super) fn block_of(&self, wanted: &T) -> usize {
        self.firsts.partition_point(|first| first <= wanted).saturating_sub(1)
    }

    /// The bytes of the blocks from the first to the last of these.
    pub(super) fn bytes(&self, first: usize, last: usize) -> Range<u64> {
        self.offsets[first]..self.offsets[last + 1]
    }

    /// The first block that begins at least this many bytes behind the beginning of `block`.
    pub(super) fn block_after(&self, block: usize, bytes: u64) -> usize {
        let from = self.offsets[block].saturating_add(bytes.max(1));
        self.offsets.partition_point(|offset| *offset < from)
    }

    fn is_within(&self, len: u64) -> bool {
        self.offsets.len() == self.firsts.len() + 1
            && self.offsets.is_sorted()
            && self.offsets.last().is_some_and(|end| *end <= len)
            && self.firsts.is_sorted()
    }

    fn shrink_to_fit(&mut self) {
        self.firsts.shrink_to_fit();
        self.offsets.shrink_to_fit();
    }

    pub(super) fn allocated(&self) -> usize {
        size_of_val(self.firsts.as_slice()) + size_of_val(self.offsets.as_slice())
    }
}

impl BlockSequence<u64> {
    /// Makes the index sparser: neighbours are read together from now on, except for long blocks.
    /// Returns the bytes of memory that this saves.
    pub(super) fn halve(&mut self) -> usize {
        let (before, count) = (self.allocated(), self.firsts.len());
        let end = self.offsets[count];
        let longest = ((end - self.offsets[0]) / count as u64).saturating_mul(LONG as u64);
        let (mut block, mut kept) = (0, 0);
        while block < count {
            let at = self.offsets[block];
            (self.firsts[kept], self.offsets[kept]) = (self.firsts[block], at);
            let joins = self.offsets.get(block + 2).is_some_and(|end| end - at <= longest);
            (block, kept) = (block + 1 + usize::from(joins), kept + 1);
        }
        self.offsets[kept] = end;
        (self.firsts, self.offsets) = (self.firsts[..kept].into(), self.offsets[..=kept].into());
        before - self.allocated()
    }
}

/// Where the blocks of an SST file are.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct BlockIndex {
    pub(super) entries: BlockSequence<u64>,
    pub(super) timers: ByClock<BlockSequence<i64>>,
}

impl BlockIndex {
    /// The index of an SST file with this length; none if it contradicts itself.
    pub(super) fn decode(bytes: &[u8], len: u64) -> Option<Self> {
        let index: Self = postcard::from_bytes(bytes).ok()?;
        let is_right = !index.entries.firsts.is_empty()
            && index.entries.is_within(len)
            && index.timers.iter().all(|blocks| blocks.is_within(len))
            && index
                .timers
                .iter()
                .all(|blocks| blocks.offsets.is_sorted_by(|one, next| one < next));
        is_right.then_some(index)
    }

    pub(super) fn allocated(&self) -> usize {
        self.entries.allocated() + self.timers.iter().map(BlockSequence::allocated).sum::<usize>()
    }
}

/// The timer entries in a block.
pub(super) fn timers_in(block: &[u8]) -> impl Iterator<Item = (i64, u64)> {
    let (timers, _) = block.as_chunks::<TIMER_ENTRY_BYTES>();
    timers.iter().filter_map(|timer| <(i64, u64)>::decode(&mut timer.as_slice()).ok())
}

/// How long SST files and their blocks are, in bytes. Both are longer if one key needs more.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SstLengths {
    pub(crate) file: usize,
    pub(crate) block: usize,
    /// The fewest bytes of a key that an entry leaves to its anchor.
    pub(crate) shared_key: usize,
}

/// Builds an SST file from entries that come in the order of their hashes.
#[derive(Default)]
pub(crate) struct SstWriter {
    bytes: Vec<u8>,
    index: BlockIndex,
    hashes: Vec<u64>,
    timers: ByClock<Vec<(i64, u64)>>,
    entries: u64,
    /// Where the key of the anchor is, and how many further entries may share it.
    anchor: Range<usize>,
    sharers_left: usize,
    shares_keys: bool,
}

/// An SST file that has no name yet.
pub(crate) struct NewSst {
    pub(super) bytes: Vec<u8>,
    pub(super) info: SstInfo,
    pub(super) index: BlockIndex,
    pub(super) filter: SstFilter,
    pub(super) shares_keys: bool,
}

/// An SST file that its writer has handed to a tree.
pub(crate) struct SstHandle(pub(super) Arc<SstInfo>);

impl SstHandle {
    pub(crate) fn object(&self) -> &ObjectRef {
        &self.0.object
    }

    /// True if the tree has dropped it, and no read of it is under way.
    pub(crate) fn is_obsolete(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl SstWriter {
    /// True if the SST file is long enough. It can only end between two hashes.
    pub(crate) fn is_full(&self, lengths: SstLengths) -> bool {
        self.bytes.len() + TIMER_ENTRY_BYTES * self.timers.iter().map(Vec::len).sum::<usize>()
            >= lengths.file
    }

    pub(crate) fn allocated(&self) -> usize {
        let timers: usize = self.timers.iter().map(Vec::capacity).sum();
        self.bytes.capacity()
            + size_of::<u64>() * self.hashes.capacity()
            + TIMER_ENTRY_BYTES * timers
    }

    pub(crate) fn put(&mut self, entry: &LsmEntry<'_>, lengths: SstLengths) {
        if !self.begin_entry(entry, lengths) {
            entry.encode(&mut self.bytes);
            self.note_anchor(entry);
        }
    }

    /// As [`Self::put`], for an entry whose encoding is at hand.
    #[inline]
    pub(crate) fn put_encoded(
        &mut self,
        entry: &LsmEntry<'_>,
        encoded: RawEntry<'_>,
        lengths: SstLengths,
    ) {
        if !self.begin_entry(entry, lengths) {
            self.bytes.extend_from_slice(encoded.bytes);
            self.note_anchor(entry);
        }
    }

    /// The entry has just been written with its whole key.
    #[inline]
    fn note_anchor(&mut self, entry: &LsmEntry<'_>) {
        let end = self.bytes.len() - entry.value.len();
        (self.anchor, self.sharers_left) = (end - entry.key.len()..end, SHARERS_MAX);
    }

    /// Writes the entry if it can share the key of the anchor.
    fn put_sharing(&mut self, entry: &LsmEntry<'_>, fewest: usize) -> bool {
        let pairs = self.bytes[self.anchor.clone()].iter().rev().zip(entry.key.iter().rev());
        let shared = pairs.take_while(|(one, other)| one == other).count();
        let from = u8::try_from(self.anchor.len() - shared).ok().filter(|_| shared >= fewest);
        if from.is_some() {
            let key = &entry.key[..entry.key.len() - shared];
            LsmEntry { key, ..*entry }.encode_sharing(from, &mut self.bytes);
            (self.sharers_left, self.shares_keys) = (self.sharers_left - 1, true);
        }
        from.is_some()
    }

    /// True if it has written the entry, which shares its key.
    #[inline]
    fn begin_entry(&mut self, entry: &LsmEntry<'_>, lengths: SstLengths) -> bool {
        if self.hashes.last() != Some(&entry.hash) {
            let block = self.index.entries.offsets.last();
            if block.is_none_or(|at| self.bytes.len() - *at as usize >= lengths.block) {
                self.next_block(entry.hash, lengths);
            }
            self.hashes.push(entry.hash);
            self.sharers_left = 0;
        }
        self.entries += 1;
        for (timers, at) in self.timers.iter_mut().zip(entry.timers) {
            // At the end of time, a pass loads every key.
            timers.extend(at.filter(|at| *at < i64::MAX).map(|at| (at, entry.hash)));
        }
        self.sharers_left > 0 && self.put_sharing(entry, lengths.shared_key)
    }

    fn next_block(&mut self, hash: u64, lengths: SstLengths) {
        let BlockSequence { firsts, offsets } = &mut self.index.entries;
        match offsets.last() {
            Some(at) => end_block(*at as usize, &mut self.bytes),
            None => self.bytes.extend_from_slice(&HEADER),
        }
        let is_long =
            offsets.last().is_some_and(|at| self.bytes.len() - *at as usize > LONG * lengths.block);
        if let Some(last) = self.hashes.last().filter(|last| is_long && **last + 1 < hash) {
            // An empty block for the hashes in between, which would all read the long one.
            firsts.push(last + 1);
            offsets.push(self.bytes.len() as u64);
        }
        // Most flushes write little, so the room for a whole SST file is only taken when one gets
        // long.
        if self.bytes.len() > lengths.file / 16 {
            let room = lengths.file + lengths.file / 8;
            self.bytes.reserve_exact(room.saturating_sub(self.bytes.len()));
        }
        firsts.push(hash);
        offsets.push(begin_block(&mut self.bytes) as u64);
    }

    /// Completes the SST file, if it has any entry. The next one begins.
    pub(crate) fn finish(&mut self, is_oldest: bool, lengths: SstLengths) -> Option<NewSst> {
        let Self { mut bytes, mut index, hashes, mut timers, entries, shares_keys, .. } =
            core::mem::take(self);
        let range = (*hashes.first()?, *hashes.last()?);
        end_block(*index.entries.offsets.last()? as usize, &mut bytes);
        index.entries.offsets.push(bytes.len() as u64);
        for (timers, blocks) in timers.iter_mut().zip(&mut index.timers) {
            timers.sort_unstable();
            timers.dedup();
            // A task holds the index of these blocks and one of them. This minimises their sum.
            let most = timers.len().isqrt().max(BLOCK_TIMERS_MIN);
            for some in timers.chunks(most.min(2 * lengths.block.div_ceil(TIMER_ENTRY_BYTES))) {
                let at = begin_block(&mut bytes);
                some.iter().for_each(|timer| <(i64, u64)>::encode(timer, &mut bytes));
                end_block(at, &mut bytes);
                blocks.firsts.push(some[0].0);
                blocks.offsets.push(at as u64);
            }
            blocks.offsets.push(bytes.len() as u64);
            blocks.shrink_to_fit();
        }
        let filter =
            SstFilter::new(&hashes, if is_oldest { BITS_IN_OLDEST } else { BITS_IN_OTHERS });
        let filter_at = bytes.len() as u64;
        put_block(filter.bytes(), &mut bytes);
        let index_at = bytes.len() as u64;
        put_block(&postcard::to_vec(&index).expect("invariant: it has only lists"), &mut bytes);
        bytes.shrink_to_fit();
        index.entries.shrink_to_fit();
        let (len, crc) = (bytes.len() as u64, crc32c::crc32c(&bytes));
        let info = SstInfo {
            object: ObjectRef { name: Default::default(), len, crc },
            entries,
            hashes: range,
            timers: timers.map(|timers| Some((timers.first()?.0, timers.last()?.0))),
            filter: filter_at,
            index: index_at,
        };
        Some(NewSst { bytes, info, index, filter, shares_keys })
    }
}

/// The entries of a key group, in the order in which its tables have them.
#[derive(Default)]
pub struct UnsortedEntries {
    bytes: Vec<u8>,
    /// The hash of each, and where it begins.
    offsets: Vec<(u64, usize)>,
    /// The key and the value of the next entry.
    pub(crate) scratch: Vec<u8>,
}

impl UnsortedEntries {
    /// Adds an entry with the key and the value in `scratch`, where the key has this length.
    pub(crate) fn add(&mut self, entry: LsmEntry<'_>, key_len: usize) {
        let (key, value) = self.scratch.split_at(key_len);
        self.offsets.push((entry.hash, self.bytes.len()));
        LsmEntry { key, value, ..entry }.encode(&mut self.bytes);
        self.scratch.clear();
    }

    /// Adds an entry that has its key and its value.
    pub(crate) fn push(&mut self, entry: &LsmEntry<'_>) {
        self.offsets.push((entry.hash, self.bytes.len()));
        entry.encode(&mut self.bytes);
    }

    /// The entries, sorted by their hashes.
    pub(crate) fn sorted(&mut self) -> impl Iterator<Item = (LsmEntry<'_>, RawEntry<'_>)> {
        self.offsets.sort_unstable_by_key(|(hash, _)| *hash);
        self.offsets.iter().map(|(_, at)| {
            let encoded = RawEntry::split_off(&mut &self.bytes[*at..]);
            let both = encoded.and_then(|encoded| Ok((encoded.decode()?, encoded)));
            both.expect("invariant: it was encoded just now")
        })
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.offsets.clear();
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) const fn allocated(&self) -> usize {
        self.bytes.capacity() + self.offsets.capacity() * size_of::<(u64, usize)>()
    }
}
