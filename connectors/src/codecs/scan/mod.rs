//! Finds the end of a field in a record, 16 bytes at a time.
//!
//! Most fields are shorter than 32 bytes. The crate memchr chooses wider instructions at run time,
//! which is faster for whole lines, but its call takes longer than such a field. So these searches
//! are inlined, with the vector instructions that every x86-64 and ARM processor has.

#[cfg(target_arch = "x86_64")]
mod sse2;

#[cfg(target_arch = "x86_64")]
use sse2::Block;
#[cfg(not(target_arch = "x86_64"))]
use wide::u8x16 as Block;

const LANES: usize = 16;

/// The offset of the first of these three bytes from `from` on; the length of `bytes` without one.
#[inline(always)]
pub(crate) fn any_of(bytes: &[u8], from: usize, [one, two, three]: [u8; 3]) -> usize {
    let is = |block: Block, byte| block.simd_eq(Block::splat(byte));
    first(bytes, from, |block| is(block, one) | is(block, two) | is(block, three))
}

/// Calls `found` with the offset of each `delimiter` from `from` on, while it returns true. Ends at
/// the first of the `stops`, or up to 15 bytes before the end.
#[cfg(feature = "csv")]
#[inline(always)]
pub(crate) fn delimiters(
    bytes: &[u8],
    from: usize,
    delimiter: u8,
    [one, two, three]: [u8; 3],
    mut found: impl FnMut(usize) -> bool,
) {
    let is = |block: Block, byte| block.simd_eq(Block::splat(byte));
    let (blocks, _) = bytes.get(from..).unwrap_or_default().as_chunks::<LANES>();
    for (number, block) in blocks.iter().map(|block| Block::from_array(*block)).enumerate() {
        let stops = (is(block, one) | is(block, two) | is(block, three)).to_bitmask();
        let mut bits = is(block, delimiter).to_bitmask() & stops.wrapping_sub(1) & !stops;
        while bits != 0 {
            if !found(from + number * LANES + bits.trailing_zeros() as usize) {
                return;
            }
            bits &= bits - 1;
        }
        if stops != 0 {
            return;
        }
    }
}

/// The offset of the first quote, backslash or control character from `from` on: a string of JSON
/// cannot have them as they are. The length of `bytes` without one.
#[cfg(feature = "json")]
#[inline(always)]
pub(crate) fn special_in_json(bytes: &[u8], from: usize) -> usize {
    let is = |block: Block, byte| block.simd_eq(Block::splat(byte));
    let is_control = |block: Block| block.min(Block::splat(0x1f)).simd_eq(block);
    first(bytes, from, |block| is(block, b'"') | is(block, b'\\') | is_control(block))
}

/// A bit for each offset of a byte in a block.
#[inline(always)]
pub(crate) fn bitmask_of(block: &[u8; 64], byte: u8) -> u64 {
    let mut bits = 0;
    for number in 0..4 {
        let lanes = Block::from_array(block.as_chunks().0[number]);
        bits |= u64::from(lanes.simd_eq(Block::splat(byte)).to_bitmask()) << (LANES * number);
    }
    bits
}

/// The offset of the first line break from `from` on; the length of `bytes` without one.
#[inline(always)]
pub(crate) fn line_end(bytes: &[u8], mut from: usize) -> usize {
    let is_end = |block: Block| block.simd_eq(Block::splat(b'\n'));
    while let Some(blocks) = chunk::<{ 2 * LANES }>(bytes, from) {
        let ([low, high], _) = blocks.as_chunks() else { break };
        let bits = |block: &[u8; LANES]| is_end(Block::from_array(*block)).to_bitmask();
        match bits(low) | bits(high) << LANES {
            0 => from += 2 * LANES,
            bits => return from + bits.trailing_zeros() as usize,
        }
    }
    first(bytes, from, is_end)
}

/// The 16 bytes from `at` on, the first one lowest. Zeros stand for those behind the end.
#[cfg(any(feature = "csv", feature = "json"))]
#[inline(always)]
pub(crate) fn block_at(bytes: &[u8], at: usize) -> u128 {
    if let Some(block) = chunk(bytes, at) {
        return u128::from_le_bytes(*block);
    }
    std::hint::cold_path();
    match (bytes.last_chunk(), bytes.len().checked_sub(at)) {
        (_, None | Some(0)) => 0,
        (Some(last), Some(left)) => u128::from_le_bytes(*last) >> (8 * (LANES - left)),
        (None, _) => short_block(&bytes[at..]),
    }
}

#[cfg(any(feature = "csv", feature = "json"))]
#[inline(never)]
fn short_block(rest: &[u8]) -> u128 {
    u128::from_le_bytes(padded(rest))
}

/// The `N` bytes from `at` on, if there are that many.
#[inline(always)]
pub(crate) fn chunk<const N: usize>(bytes: &[u8], at: usize) -> Option<&[u8; N]> {
    bytes.get(at..at.wrapping_add(N))?.first_chunk()
}

/// The offset of the first byte from `from` on that `marks` marks.
#[inline(always)]
fn first(bytes: &[u8], mut from: usize, marks: impl Fn(Block) -> Block) -> usize {
    let found = |block: &[u8; LANES]| marks(Block::from_array(*block)).to_bitmask();
    while let Some(block) = chunk(bytes, from) {
        match found(block) {
            0 => from += LANES,
            bits => return from + bits.trailing_zeros() as usize,
        }
    }
    let rest = bytes.get(from..).unwrap_or_default();
    let bits = match bytes.last_chunk() {
        // The last block overlaps what has been searched.
        Some(block) => found(block) >> (LANES - rest.len()),
        None => found(&padded(rest)),
    };
    bytes.len().min(from + bits.trailing_zeros() as usize)
}

/// A block that begins with these bytes, of which there are fewer than 16. Words that overlap need
/// no call of `memcpy`, and no loop.
#[inline(always)]
fn padded(rest: &[u8]) -> [u8; LANES] {
    #[inline(always)]
    fn joined<const N: usize>(rest: &[u8], word: impl Fn([u8; N]) -> u128) -> Option<u128> {
        Some(word(*rest.first_chunk()?) | (word(*rest.last_chunk()?) << (8 * (rest.len() - N))))
    }
    joined(rest, |word| u64::from_le_bytes(word).into())
        .or_else(|| joined(rest, |word| u32::from_le_bytes(word).into()))
        .or_else(|| joined(rest, |word| u16::from_le_bytes(word).into()))
        .unwrap_or_else(|| rest.first().map_or(0, |byte| u128::from(*byte)))
        .to_le_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_byte_is_found_at_any_place(
            bytes in prop::collection::vec(
                prop_oneof![27 => Just(b'a'), 1 => Just(b'\n'), 3 => any::<u8>()],
                0..70,
            ),
            wanted: [u8; 3],
            from in 0_usize..72,
        ) {
            let first = |is_it: &dyn Fn(u8) -> bool| {
                (from..bytes.len()).find(|at| is_it(bytes[*at])).unwrap_or(bytes.len())
            };
            let wanted = [wanted[0], wanted[1], bytes.last().copied().unwrap_or(wanted[2])];
            prop_assert_eq!(any_of(&bytes, from, wanted), first(&|byte| wanted.contains(&byte)));
            prop_assert_eq!(line_end(&bytes, from), first(&|byte| byte == b'\n'));
            #[cfg(feature = "json")]
            prop_assert_eq!(
                special_in_json(&bytes, from),
                first(&|byte| byte < 0x20 || b"\"\\".contains(&byte))
            );
        }
    }
}
