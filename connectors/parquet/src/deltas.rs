//! Decodes the encoding `DELTA_BINARY_PACKED`. A block has its least difference and the widths of
//! its *miniblocks*, and these have what each difference exceeds that by.

use std::ops::Range;

use bytes::Bytes;
use gear_connectors::internal::avro::take_long;

use super::hybrid::{padded, take_varint};

#[derive(Clone)]
pub(crate) struct DeltaDecoder {
    bytes: Bytes,
    miniblocks: usize,
    miniblock_len: usize,
    /// The first value is in the header.
    first: Option<i64>,
    last: i64,
    /// The values behind the present miniblock.
    later: usize,
    least: i64,
    /// Where the widths of the block's other miniblocks are.
    widths: Range<usize>,
    /// The width of the present one, the values that it has left, and the bit of the next.
    width: usize,
    left: usize,
    bit: usize,
    /// Where it ends.
    end: usize,
}

impl DeltaDecoder {
    /// `None` if the header is damaged.
    pub(crate) fn new(bytes: Bytes) -> Option<Self> {
        let mut rest = &bytes[..];
        let mut number = || usize::try_from(take_varint(&mut rest)?).ok();
        let (block_len, miniblocks, count) = (number()?, number()?, number()?);
        let miniblock_len = block_len.checked_div(miniblocks).filter(|it| *it > 0)?;
        let last = take_long(&mut rest)?;
        Some(Self {
            miniblocks,
            miniblock_len,
            first: (count > 0).then_some(last),
            last,
            later: count.saturating_sub(1),
            least: 0,
            widths: 0..0,
            width: 0,
            left: 0,
            bit: 0,
            end: bytes.len() - rest.len(),
            bytes,
        })
    }

    /// Takes a list from the front of other data.
    pub(crate) fn take(bytes: &mut Bytes) -> Option<Self> {
        let decoder = Self::new(bytes.clone())?;
        let mut passing = decoder.clone();
        while passing.later > 0 {
            passing.begin_miniblock()?;
        }
        *bytes = bytes.slice(passing.end.min(bytes.len())..);
        Some(decoder)
    }

    fn begin_miniblock(&mut self) -> Option<()> {
        if self.widths.is_empty() {
            let mut rest = self.bytes.get(self.end..)?;
            self.least = take_long(&mut rest)?;
            let start = self.bytes.len() - rest.len();
            self.widths = start..start + rest.get(..self.miniblocks)?.len();
            self.end = self.widths.end;
        }
        self.width = Some(usize::from(self.bytes[self.widths.next()?])).filter(|it| *it <= 64)?;
        self.left = Some(self.later.min(self.miniblock_len)).filter(|it| *it > 0)?;
        self.later -= self.left;
        // Some programs do not fill the last miniblock.
        self.bytes.get(self.end..)?.get(..self.left.checked_mul(self.width)?.div_ceil(8))?;
        self.bit = 8 * self.end;
        self.end = self.end.checked_add(self.miniblock_len.checked_mul(self.width)? / 8)?;
        Some(())
    }

    /// `None` behind the last value, or if the bytes are damaged.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<i64> {
        if self.left == 0 {
            if self.first.is_some() {
                return self.first.take();
            }
            self.begin_miniblock()?;
        }
        let word = u128::from_le_bytes(padded(&self.bytes, self.bit / 8)) >> (self.bit % 8);
        let excess = (word & ((1 << self.width) - 1)) as i64;
        self.last = self.last.wrapping_add(self.least).wrapping_add(excess);
        (self.left, self.bit) = (self.left - 1, self.bit + self.width);
        Some(self.last)
    }
}
