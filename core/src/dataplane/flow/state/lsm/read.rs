//! Which bytes of which SST files are read for some keys or for a range of hashes, and their
//! answer.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::OnceCell;
use core::ops::Range;

use super::entry::{FRAME, RawEntry, take_block};
use super::filter::SstFilter;
use super::sst::{BlockIndex, SstInfo};
use super::{HashRange, LsmTree, RunId};
use crate::request::{Blob, ObjectRanges, Ranges};

/// Blocks that a range may take of a sorted run beyond its share. Otherwise each block of a small
/// sorted run would end a range, and the next range would read a block of every sorted run again.
const SPARE_BLOCKS: usize = 2;
/// Reads in a row that may find an SST file damaged or missing. A cache may have spoilt it, or a
/// compaction may have replaced it since the read was planned.
pub(crate) const FAILURES_MAX: u32 = 4;

/// What some bytes of an SST file are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SstContent {
    Index,
    Filter,
    Timers {
        clock: usize,
        block: usize,
    },
    /// Only the entries with hashes from `first` to `last` count.
    Entries {
        first: u64,
        last: u64,
    },
}

/// Whole blocks of an SST file.
pub(crate) struct BlockRange {
    slot: usize,
    info: Arc<SstInfo>,
    bytes: Range<u64>,
    content: SstContent,
    /// The whole SST file, if the store may not have it yet.
    held: Option<Blob>,
}

/// The hashes of which a read brings every entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadCoverage {
    /// None: it brings indexes, filters or timer entries. What was wanted has to be planned again.
    Nothing,
    /// These, sorted.
    Keys(Vec<u64>),
    /// Those from the first to the last.
    Range(u64, u64),
}

/// A planned read. Entries of older sorted runs come first.
pub(crate) struct SstRead {
    pieces: Vec<BlockRange>,
    pub(crate) covers: ReadCoverage,
}

/// A read whose blocks have come, and are intact.
pub(crate) struct FetchedBlocks {
    read: SstRead,
    reply: Vec<u8>,
    /// The entries that share their keys, each with its whole key.
    expanded: OnceCell<Vec<u8>>,
}

impl SstRead {
    pub(crate) fn of(mut pieces: Vec<BlockRange>, covers: ReadCoverage) -> Self {
        pieces.retain(|piece| piece.len() > 0);
        Self { pieces, covers }
    }

    /// What the store has to read; none if everything is in memory.
    pub(crate) fn ranges(&self, is_uncached: bool) -> Option<Ranges> {
        let stored: Vec<&BlockRange> = self.pieces.iter().filter(|it| it.held.is_none()).collect();
        let objects = stored.chunk_by(|one, next| one.slot == next.slot).map(|pieces| {
            let object = &pieces[0].info.object;
            let ranges = pieces.iter().map(|piece| piece.bytes.clone()).collect();
            ObjectRanges::new(object.name.clone(), object.len, object.crc, ranges)
        });
        (!stored.is_empty()).then(|| Ranges { objects: objects.collect(), is_uncached })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().map(BlockRange::len).sum()
    }

    /// Each piece with its bytes, which are too few if the reply is cut off.
    fn pieces_with_bytes<'a>(
        &'a self,
        mut reply: &'a [u8],
    ) -> impl Iterator<Item = (&'a BlockRange, &'a [u8])> {
        self.pieces.iter().map(move |piece| {
            let bytes = match &piece.held {
                Some(all) => all.get(piece.bytes.start as usize..piece.bytes.end as usize),
                None => reply.split_off(..piece.len() as usize),
            };
            (piece, bytes.unwrap_or_default())
        })
    }
}

impl BlockRange {
    const fn len(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    fn describe_damage(&self) -> String {
        let (name, Range { start, end }) = (&self.info.object.name, &self.bytes);
        format!("{name} is damaged between its bytes {start} and {end}")
    }
}

impl FetchedBlocks {
    pub(crate) const fn covers(&self) -> &ReadCoverage {
        &self.read.covers
    }

    /// The entries that count, sorted by their hashes, and those of one hash by age.
    ///
    /// # Errors
    /// If a block has the right checksum, but no entries.
    pub(crate) fn entries(&self) -> Result<Vec<RawEntry<'_>>, String> {
        let (mut entries, mut expanded, mut places) = (Vec::new(), Vec::new(), Vec::new());
        for (piece, mut bytes) in self.read.pieces_with_bytes(&self.reply) {
            let SstContent::Entries { first, last } = piece.content else { continue };
            let mut keys = match &self.read.covers {
                ReadCoverage::Keys(keys) => Some(&keys[keys.partition_point(|key| *key < first)..]),
                _ => None,
            };
            while let Some((frame, rest)) = bytes.split_first_chunk::<FRAME>() {
                let len = u32::from_le_bytes([frame[0], frame[1], frame[2], frame[3]]);
                let mut anchor: Option<RawEntry<'_>> = None;
                let mut block;
                (block, bytes) = rest.split_at(len as usize);
                while !block.is_empty() {
                    let entry =
                        RawEntry::split_off(&mut block).map_err(|_| piece.describe_damage())?;
                    if entry.hash > last {
                        break;
                    }
                    let is_wanted = entry.hash >= first
                        && keys.as_mut().is_none_or(|keys| {
                            while keys.first().is_some_and(|key| *key < entry.hash) {
                                *keys = &keys[1..];
                            }
                            keys.first() == Some(&entry.hash)
                        });
                    if !is_wanted {
                        continue;
                    }
                    let (at, of_hash) = (expanded.len(), anchor.filter(|it| it.hash == entry.hash));
                    match of_hash.map_or(Ok(false), |it| entry.expand(it, &mut expanded)) {
                        Ok(true) => places.push((entries.len(), at..expanded.len())),
                        Ok(false) => anchor = Some(entry),
                        Err(_) => return Err(piece.describe_damage()),
                    }
                    entries.push(entry);
                }
            }
        }
        let expanded = self.expanded.get_or_init(|| expanded);
        places.into_iter().for_each(|(index, bytes)| entries[index].bytes = &expanded[bytes]);
        // This keeps the order of the sorted runs, and only merges the runs that are sorted
        // already.
        entries.sort_by_key(|entry| entry.hash);
        Ok(entries)
    }
}

impl LsmTree {
    pub(super) fn piece(&self, slot: usize, bytes: Range<u64>, content: SstContent) -> BlockRange {
        let file = self.file(slot);
        BlockRange {
            slot,
            info: Arc::clone(&file.info),
            bytes,
            content,
            held: file.content.clone(),
        }
    }

    pub(super) fn index_piece(&self, slot: usize) -> BlockRange {
        let info = &self.file(slot).info;
        self.piece(slot, info.index..info.object.len, SstContent::Index)
    }

    /// Reads the indexes and filters that these SST files lack. The filters may be as large as the
    /// memory, so each read has a limit.
    fn prepare(&self, mut slots: Vec<usize>, mut bytes: u64) -> SstRead {
        slots.sort_unstable();
        slots.dedup();
        let mut pieces = Vec::new();
        for slot in slots {
            let file = self.file(slot);
            if file.filter.is_none() && !file.is_unfiltered {
                pieces.push(self.piece(
                    slot,
                    file.info.filter..file.info.index,
                    SstContent::Filter,
                ));
            }
            pieces.extend(file.index.is_none().then(|| self.index_piece(slot)));
            bytes = bytes.saturating_sub(file.info.object.len - file.info.filter);
            if bytes == 0 {
                break;
            }
        }
        SstRead::of(pieces, ReadCoverage::Nothing)
    }

    /// False if the filters in memory show that no sorted run has this hash.
    pub(crate) fn may_have(&self, hash: u64) -> bool {
        let spans = self.runs.iter().filter_map(|run| run.span_from(hash));
        let mut files = spans.filter(|span| span.first <= hash).map(|span| self.file(span.file));
        files.any(|file| file.filter.as_ref().is_none_or(|filter| filter.may_have(hash)))
    }

    /// Reads all entries of the first of these hashes: of at least one, and of as many as need
    /// about this number of bytes.
    pub(crate) fn read_keys(&self, hashes: &[u64], bytes: u64) -> SstRead {
        // The sorted run, the hash, its index in `hashes`, the SST file and the bytes of the block.
        let mut blocks = Vec::new();
        let (mut unprepared, mut needs) = (Vec::new(), alloc::vec![0; hashes.len()]);
        let mut sorted: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        sorted.sort_unstable();
        sorted.dedup_by_key(|(hash, _)| *hash);
        let mut asked = Vec::with_capacity(sorted.len());
        for (age, run) in self.runs.iter().enumerate() {
            // The cache misses of all filters are served at the same time.
            let mut spans = run.spans.iter().peekable();
            for &(hash, number) in &sorted {
                while spans.next_if(|span| span.last < hash).is_some() {}
                if let Some(&span) = spans.peek().filter(|span| span.first <= hash) {
                    let file = self.file(span.file);
                    file.filter.iter().for_each(|filter| filter.prefetch(hash));
                    asked.push((hash, number, span, file));
                }
            }
            for (hash, number, span, file) in asked.drain(..) {
                if file.filter.as_ref().is_some_and(|filter| !filter.may_have(hash)) {
                    continue;
                }
                let has_filter = file.filter.is_some() || file.is_unfiltered;
                let Some(index) = file.index.as_ref().filter(|_| has_filter) else {
                    unprepared.push(span.file);
                    continue;
                };
                let block = index.entries.block_of(&hash);
                let block = index.entries.bytes(block, block);
                needs[number] += block.end - block.start;
                blocks.push((age, hash, number, *span, block));
            }
        }
        if !unprepared.is_empty() {
            return self.prepare(unprepared, bytes);
        }
        let (mut count, mut sum) = (0, 0);
        while count < needs.len() && sum <= bytes {
            (count, sum) = (count + 1, sum + needs[count]);
        }
        blocks.retain(|(_, _, number, ..)| *number < count);
        let (mut pieces, mut before): (Vec<BlockRange>, _) = (Vec::new(), None);
        for (age, hash, _, span, block) in blocks {
            let is_same_span = before.replace((age, span.first)) == Some((age, span.first));
            match pieces.last_mut().filter(|it| is_same_span && block.start <= it.bytes.end) {
                Some(BlockRange { bytes, content: SstContent::Entries { last, .. }, .. }) => {
                    (bytes.end, *last) = (block.end, hash);
                }
                _ => {
                    let content = SstContent::Entries { first: hash, last: hash };
                    pieces.push(self.piece(span.file, block, content));
                }
            }
        }
        let keys = sorted.iter().filter(|(_, number)| *number < count).map(|it| it.0).collect();
        SstRead::of(pieces, ReadCoverage::Keys(keys))
    }

    /// Reads about this number of bytes from the hash `first` on, and at most up to `last`. With
    /// `only`, just these sorted runs are read.
    pub(crate) fn read_range(
        &self,
        only: Option<&[RunId]>,
        (first, mut last): (u64, u64),
        bytes: u64,
    ) -> SstRead {
        let runs = self.runs.iter().filter(|it| only.is_none_or(|only| only.contains(&it.id)));
        let all = runs.clone().map(|run| u128::from(run.size.bytes)).sum::<u128>().max(1);
        let spans = runs.filter_map(|run| Some((*run.span_from(first)?, run.size.bytes)));
        let spans: Vec<(HashRange, u64)> = spans.filter(|(span, _)| span.first <= last).collect();
        let index = |span: &HashRange| self.file(span.file).index.as_ref().map(|it| &it.entries);
        let unprepared = spans.iter().filter(|(span, _)| index(span).is_none());
        let unprepared: Vec<_> = unprepared.map(|(span, _)| self.index_piece(span.file)).collect();
        if !unprepared.is_empty() {
            return SstRead::of(unprepared, ReadCoverage::Nothing);
        }
        for (span, size) in &spans {
            let Some(blocks) = index(span) else { continue };
            let from = first.max(span.first);
            let share = (u128::from(bytes) * u128::from(*size) / all) as u64;
            let end =
                blocks.firsts.get(blocks.block_after(blocks.block_of(&from), share) + SPARE_BLOCKS);
            last = last
                .min(span.last)
                .min(end.map_or(u64::MAX, |end| end.saturating_sub(1).max(from)));
        }
        let pieces = spans.iter().filter(|(span, _)| span.first <= last).filter_map(|(span, _)| {
            let (blocks, first) = (index(span)?, first.max(span.first));
            let bytes = blocks.bytes(blocks.block_of(&first), blocks.block_of(&last));
            Some(self.piece(span.file, bytes, SstContent::Entries { first, last }))
        });
        SstRead::of(pieces.collect(), ReadCoverage::Range(first, last))
    }

    /// Checks every block that the store has sent, and keeps indexes, filters and timer entries.
    ///
    /// # Errors
    /// Which SST file is damaged. The read has to be planned again.
    pub(crate) fn take_answer(
        &mut self,
        read: SstRead,
        reply: Vec<u8>,
    ) -> Result<FetchedBlocks, String> {
        let mut result = Ok(());
        for (piece, mut bytes) in read.pieces_with_bytes(&reply) {
            let mut is_intact = bytes.len() as u64 == piece.len();
            while is_intact && !bytes.is_empty() {
                is_intact =
                    take_block(&mut bytes).and_then(|it| self.keep_block(piece, it)).is_some();
            }
            if !is_intact {
                result = Err(piece.describe_damage());
                break;
            }
        }
        if read.covers == ReadCoverage::Nothing {
            self.enforce_budget();
        }
        result.map(|()| FetchedBlocks { read, reply, expanded: OnceCell::new() })
    }

    /// Keeps what a block says about its SST file. None if it is malformed.
    fn keep_block(&mut self, piece: &BlockRange, block: &[u8]) -> Option<()> {
        let done = self.done;
        // A compaction may have replaced it meanwhile.
        let file = self.files.get_mut(piece.slot).and_then(Option::as_mut);
        let Some(file) = file.filter(|it| Arc::ptr_eq(&it.info, &piece.info)) else {
            return Some(());
        };
        match piece.content {
            SstContent::Index => file.index = Some(BlockIndex::decode(block, piece.info.filter)?),
            SstContent::Filter => file.filter = Some(SstFilter::decode(block)?),
            SstContent::Timers { clock, block: number } => {
                file.take_timers(clock, number, block, done[clock])
            }
            SstContent::Entries { .. } => {}
        }
        Some(())
    }
}
