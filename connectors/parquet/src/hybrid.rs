//! Parquet's hybrid of run-length encoding and bit-packing, for levels and for the ids of a
//! dictionary.

use bytes::Bytes;

/// Values are packed in groups of this many. A shorter run is packed too.
const GROUP: usize = 8;

/// The bits that the numbers up to this one need.
pub(crate) const fn width_of(greatest: u32) -> u32 {
    u32::BITS - greatest.leading_zeros()
}

fn put_varint(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let len = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(bytes.split_off(..len)?.iter().rfold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)))
}

/// Appends values of `width` bits each, the lowest bit first, and fills the last group with zeros.
pub(crate) fn pack(values: &[u32], width: u32, out: &mut Vec<u8>) {
    let end = out.len() + values.len().div_ceil(GROUP) * width as usize;
    let (mut pending, mut bits) = (0_u64, 0);
    for value in values {
        pending |= u64::from(*value) << bits;
        bits += width;
        if bits >= u32::BITS {
            out.extend_from_slice(&(pending as u32).to_le_bytes());
            (pending, bits) = (pending >> u32::BITS, bits - u32::BITS);
        }
    }
    out.extend_from_slice(&pending.to_le_bytes());
    out.resize(end, 0);
}

/// Appends values of `width` bits each.
pub(crate) fn encode(values: &[u32], width: u32, out: &mut Vec<u8>) {
    let put_packed = |values: &[u32], out: &mut Vec<u8>| {
        if !values.is_empty() {
            put_varint(values.len().div_ceil(GROUP) << 1 | 1, out);
            pack(values, width, out);
        }
    };
    let (mut unwritten, mut at) = (0, 0);
    while let Some(group @ [value, ..]) = values.get(at..).and_then(<[_]>::first_chunk::<GROUP>) {
        if *group != [*value; GROUP] {
            at += GROUP;
            continue;
        }
        let count = values[at..].iter().take_while(|it| *it == value).count();
        put_packed(&values[unwritten..at], out);
        put_varint(count << 1, out);
        out.extend_from_slice(&value.to_le_bytes()[..width.div_ceil(8) as usize]);
        at += count;
        unwritten = at;
    }
    put_packed(&values[unwritten..], out);
}

/// The `N` bytes from this one on. Those behind the end are zeros.
#[inline(always)]
pub(crate) fn padded<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let rest = bytes.get(at..).unwrap_or_default();
    match rest.first_chunk() {
        Some(all) => *all,
        None => std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0)),
    }
}

#[derive(Clone, Copy)]
enum Run {
    Repeated(u32),
    /// The next value begins at this bit.
    Packed(usize),
}

/// Decodes only what it is asked for, because a few bytes can stand for billions of values.
pub(crate) struct HybridDecoder {
    bytes: Bytes,
    width: usize,
    run: Run,
    /// The values that are left in the run, and where the next run begins.
    left: usize,
    next: usize,
}

impl HybridDecoder {
    /// `None` if no value can have this width.
    pub(crate) fn new(bytes: Bytes, width: u32) -> Option<Self> {
        let run = Run::Repeated(0);
        (width <= u32::BITS).then_some(Self { bytes, width: width as usize, run, left: 0, next: 0 })
    }

    /// For what [`pack`] has written. `width` is from 1 to 32.
    pub(crate) fn of_packed(bytes: Bytes, width: u32) -> Self {
        let (next, width) = (bytes.len(), width as usize);
        Self { bytes, width, run: Run::Packed(0), left: 8 * next / width, next }
    }

    fn begin_run(&mut self) -> Option<()> {
        let mut rest = self.bytes.get(self.next..)?;
        let header = take_varint(&mut rest)?;
        let (count, start) = (usize::try_from(header >> 1).ok()?, self.bytes.len() - rest.len());
        let len;
        if header & 1 == 0 {
            len = self.width.div_ceil(8);
            let value = u32::from_le_bytes(padded(rest.get(..len)?, 0));
            (self.run, self.left) = (Run::Repeated(value), count);
        } else {
            // Some programs do not fill the last group.
            len = count.saturating_mul(self.width).min(rest.len());
            let left = (8 * len).checked_div(self.width).unwrap_or(count.saturating_mul(GROUP));
            (self.run, self.left) = (Run::Packed(8 * start), left);
        }
        self.next = start + len;
        Some(())
    }

    /// Appends the next values. `None` if there are fewer.
    pub(crate) fn read(&mut self, mut count: usize, out: &mut Vec<u32>) -> Option<()> {
        while count > 0 {
            if self.left == 0 {
                self.begin_run()?;
            }
            let (taken, width, bytes) = (count.min(self.left), self.width, &self.bytes[..]);
            match self.run {
                Run::Repeated(value) => out.resize(out.len() + taken, value),
                Run::Packed(first) => {
                    out.extend((0..taken).map(|index| {
                        let bit = first + index * width;
                        let word = u64::from_le_bytes(padded(bytes, bit / 8)) >> (bit % 8);
                        (word & ((1 << width) - 1)) as u32
                    }));
                    self.run = Run::Packed(first + taken * width);
                }
            }
            (count, self.left) = (count - taken, self.left - taken);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_example_of_the_specification_and_a_run_have_their_bytes() {
        let mut out = Vec::new();
        encode(&[(0..8).collect(), vec![5; 300], vec![1]].concat(), 3, &mut out);
        assert_eq!(out, [3, 0x88, 0xc6, 0xfa, 0xd8, 0x04, 5, 3, 1, 0, 0]);
    }

    proptest! {
        #[test]
        fn values_are_read_back_in_any_steps(
            runs in prop::collection::vec((any::<u32>(), 1_usize..20), 0..12),
            width in 0_u32..=32,
            step in 1_usize..30,
        ) {
            let run = |(value, count): (u32, _)| vec![value.unbounded_shr(32 - width); count];
            let (values, mut bytes) = (Vec::from_iter(runs.into_iter().flat_map(run)), Vec::new());
            encode(&values, width, &mut bytes);
            let mut decoder = HybridDecoder::new(bytes.into(), width).unwrap();
            let mut read = Vec::new();
            values.chunks(step).for_each(|it| decoder.read(it.len(), &mut read).unwrap());
            prop_assert_eq!(read, values);
            prop_assert_eq!(decoder.read(GROUP, &mut Vec::new()), None);
        }
    }
}
