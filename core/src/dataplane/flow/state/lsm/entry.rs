//! An entry of a sorted run, and the blocks in which everything of an SST file is checked.
//!
//! ```text
//! block: length u32, CRC32C u32, content
//! entry: hash u64, length of the rest, bits u8, timers i64 (0 to 2), length of the key, key, value
//! ```
//! Integers are little endian, and lengths in an entry LEB128. The two lowest bits are the flag of
//! a snapshot's entry. Then follow one bit for the table of timers, one for each timer entry, and
//! one for the table of pages.
//!
//! The states and timers of a key all end with that key. So with the next bit, the key of an entry
//! continues with the end of that of its *anchor*: the last entry before it that has its whole key,
//! and the same hash. One byte behind the timers says where that end begins.

use alloc::vec::Vec;

use super::super::snapshot::{GROWTH, TOMBSTONE};
use crate::api::record::{Malformed, Record, put_len, take, take_len};

/// The length of what stands before the content of a block.
pub(super) const FRAME: usize = 8;
const FLAG: u8 = 0b11;
const IS_TIMER: u8 = 0b100;
const HAS_TIMER: [u8; 2] = [0b1000, 0b1_0000];
const IS_PAGE: u8 = 0b10_0000;
const SHARES_KEY: u8 = 0b100_0000;
const ENTRY: &str = "entry";

/// Something for event time, and the same for the wall clock.
pub(crate) type ByClock<T> = [T; 2];
/// The indexes in a [`ByClock`].
pub(crate) const EVENT: usize = 0;
pub(crate) const WALL: usize = 1;

/// A table of the keyed store, as its bits in an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum TableKind {
    Values = 0,
    Timers = IS_TIMER,
    Pages = IS_PAGE,
}

/// A change of one key in one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LsmEntry<'a> {
    pub(crate) hash: u64,
    pub(crate) table: TableKind,
    /// As in a snapshot: a tombstone, a value, or what was added to the value.
    pub(crate) flag: u8,
    /// When its key has to be in memory again, in microseconds.
    pub(crate) timers: ByClock<Option<i64>>,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl LsmEntry<'_> {
    pub(crate) const fn is_tombstone(&self) -> bool {
        self.flag == TOMBSTONE
    }

    pub(crate) const fn is_growth(&self) -> bool {
        self.flag == GROWTH
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.encode_sharing(None, out);
    }

    /// The key continues with that of the anchor, from the byte `shared_from` on.
    #[inline]
    pub(super) fn encode_sharing(&self, shared_from: Option<u8>, out: &mut Vec<u8>) {
        let timers = self.timers.iter().flatten();
        let key_len = (usize::BITS - (self.key.len() | 1).leading_zeros()).div_ceil(7) as usize;
        let head = 1 + 8 * timers.clone().count() + shared_from.iter().len() + key_len;
        u64::encode(&self.hash, out);
        put_len(head + self.key.len() + self.value.len(), out);
        let has_timer = |clock: usize| self.timers[clock].map_or(0, |_| HAS_TIMER[clock]);
        let shares = shared_from.map_or(0, |_| SHARES_KEY);
        out.push(self.flag | self.table as u8 | has_timer(EVENT) | has_timer(WALL) | shares);
        timers.for_each(|at| i64::encode(at, out));
        out.extend(shared_from);
        put_len(self.key.len(), out);
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
    }
}

/// An entry of which only the hash has been read. A compaction copies most entries like this.
#[derive(Clone, Copy, Debug)]
pub struct RawEntry<'a> {
    pub(crate) hash: u64,
    /// The whole entry.
    pub(crate) bytes: &'a [u8],
}

impl<'a> RawEntry<'a> {
    #[inline]
    pub(crate) fn split_off(input: &mut &'a [u8]) -> Result<Self, Malformed> {
        let all = *input;
        let hash = u64::decode(input)?;
        let len = take_len(input, ENTRY)?;
        take(input, len, ENTRY)?;
        Ok(Self { hash, bytes: &all[..all.len() - input.len()] })
    }

    #[inline]
    pub(crate) fn decode(self) -> Result<LsmEntry<'a>, Malformed> {
        match self.decode_sharing()? {
            (entry, None) => Ok(entry),
            _ => Err(Malformed::new(ENTRY)),
        }
    }

    /// Appends the entry with its whole key, if it shares that with `anchor`. False if it does not.
    pub(super) fn expand(self, anchor: Self, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let (entry, Some(from)) = self.decode_sharing()? else { return Ok(false) };
        let end = anchor.decode()?.key.get(from.into()..).ok_or(Malformed::new(ENTRY))?;
        LsmEntry { key: &[entry.key, end].concat(), ..entry }.encode(out);
        Ok(true)
    }

    /// The entry, and what [`LsmEntry::encode_sharing`] has got.
    #[inline]
    fn decode_sharing(self) -> Result<(LsmEntry<'a>, Option<u8>), Malformed> {
        let input = &mut { self.bytes };
        let hash = u64::decode(input)?;
        take_len(input, ENTRY)?;
        let bits = u8::decode(input)?;
        let flag = bits & FLAG;
        let table = match (bits & !(FLAG | HAS_TIMER[EVENT] | HAS_TIMER[WALL] | SHARES_KEY), flag) {
            (0, ..=GROWTH) => TableKind::Values,
            (IS_TIMER, ..=GROWTH) => TableKind::Timers,
            (IS_PAGE, ..GROWTH) => TableKind::Pages,
            _ => return Err(Malformed::new(ENTRY)),
        };
        let mut timer = |clock: usize| (bits & HAS_TIMER[clock] != 0).then(|| i64::decode(input));
        let timers = [timer(EVENT).transpose()?, timer(WALL).transpose()?];
        let shared = (bits & SHARES_KEY != 0).then(|| u8::decode(input)).transpose()?;
        let len = take_len(input, ENTRY)?;
        let key = take(input, len, ENTRY)?;
        Ok((LsmEntry { hash, table, flag, timers, key, value: input }, shared))
    }
}

/// Gives `each` what counts of every key: its last value or tombstone if there is one, and all that
/// was added since. `entries` are sorted by their hashes, and those of one hash by age.
pub(crate) fn for_each_key<'a>(
    entries: &[RawEntry<'a>],
    each: &mut dyn FnMut(&[LsmEntry<'a>]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let mut decoded = Vec::new();
    for of_hash in entries.chunk_by(|one, other| one.hash == other.hash) {
        if let [only] = of_hash {
            each(&[only.decode()?])?;
            continue;
        }
        decoded.clear();
        for entry in of_hash {
            decoded.push(entry.decode()?);
        }
        let key = |entry: &LsmEntry<'a>| (entry.table, entry.key);
        decoded.sort_by_key(key);
        for of_key in decoded.chunk_by(|one, other| key(one) == key(other)) {
            each(&of_key[of_key.iter().rposition(|it| !it.is_growth()).unwrap_or(0)..])?;
        }
    }
    Ok(())
}

/// Begins a block at the end of `out`. Gives its offset for [`end_block`].
pub(super) fn begin_block(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; FRAME]);
    out.len() - FRAME
}

/// The block that begins at `at` ends with `out`.
pub(super) fn end_block(at: usize, out: &mut [u8]) {
    let (frame, content) = out[at..].split_at_mut(FRAME);
    let len = u32::try_from(content.len()).expect("the state of one key is below 4 GiB");
    frame[..4].copy_from_slice(&len.to_le_bytes());
    frame[4..].copy_from_slice(&crc32c::crc32c(content).to_le_bytes());
}

/// Appends a block with this content.
pub(super) fn put_block(content: &[u8], out: &mut Vec<u8>) {
    let at = begin_block(out);
    out.extend_from_slice(content);
    end_block(at, out);
}

/// Takes the content of the next block; none if it is damaged. No block is empty, so zeros in place
/// of one are damage, too.
pub(super) fn take_block<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, crc) = <(u32, u32)>::decode(input).ok()?;
    let content = take(input, len as usize, "block").ok()?;
    (len > 0 && (cfg!(fuzzing) || crc32c::crc32c(content) == crc)).then_some(content)
}
