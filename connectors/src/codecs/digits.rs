//! Reads decimal digits eight at a time (SWAR). A loop over single digits would branch on their
//! number, which the processor cannot predict.

use crate::codecs::scan::block_at;

/// A number of this many digits always fits into a `u64`.
pub(crate) const DIGITS_THAT_FIT: usize = 19;
/// A number of this many digits is exact as an `f64`.
const EXACT_DIGITS: usize = 15;
const TENS: [u64; EXACT_DIGITS + 1] = {
    let (mut tens, mut at) = ([1; EXACT_DIGITS + 1], 1);
    while at <= EXACT_DIGITS {
        tens[at] = 10 * tens[at - 1];
        at += 1;
    }
    tens
};

/// The digits at an offset of a text.
#[derive(Clone, Copy, Default)]
pub(crate) struct Digits {
    /// It wraps around if there are more than [`DIGITS_THAT_FIT`].
    pub(crate) value: u64,
    pub(crate) len: usize,
}

impl Digits {
    #[inline(always)]
    pub(crate) fn at(bytes: &[u8], at: usize) -> Self {
        let mut digits = Self::default();
        loop {
            let word = block_at(bytes, at + digits.len) as u64 ^ 0x3030_3030_3030_3030;
            let others = (word.wrapping_add(0x7676_7676_7676_7676) | word) & 0x8080_8080_8080_8080;
            let len = others.trailing_zeros() as usize / 8;
            let word = word << (32 - 4 * len) << (32 - 4 * len);
            let word = (word.wrapping_mul(10) + (word >> 8)) & 0x00ff_00ff_00ff_00ff;
            let word = (word.wrapping_mul(100) + (word >> 16)) & 0x0000_ffff_0000_ffff;
            let word = word.wrapping_mul(10_000).wrapping_add(word >> 32) & 0xffff_ffff;
            digits.value = digits.value.wrapping_mul(TENS[len]).wrapping_add(word);
            digits.len += len;
            if len < 8 {
                return digits;
            }
        }
    }

    /// The nearest float, if one division gives it (Clinger's fast path).
    #[inline(always)]
    pub(crate) fn with_fraction(self, fraction: Self) -> Option<f64> {
        if self.len + fraction.len > EXACT_DIGITS {
            return None;
        }
        let ten = TENS[fraction.len];
        Some((self.value * ten + fraction.value).cast_signed() as f64 / ten.cast_signed() as f64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn digits_have_the_value_that_rust_reads(
            before in ".{0,20}",
            whole in "[0-9]{1,19}",
            fraction in "[0-9]{0,9}",
            behind in "([/:e\u{b0}].{0,20})?",
        ) {
            let text = format!("{before}{whole}.{fraction}{behind}");
            let digits = Digits::at(text.as_bytes(), before.len());
            prop_assert_eq!((digits.value, digits.len), (whole.parse().unwrap(), whole.len()));
            let more = Digits::at(text.as_bytes(), before.len() + whole.len() + 1);
            let is_short = whole.len() + fraction.len() <= EXACT_DIGITS;
            let expected = format!("{whole}.{fraction}").parse().ok().filter(|_| is_short);
            prop_assert_eq!(digits.with_fraction(more), expected);
        }
    }
}
