//! What the searches need of `wide::u8x16`, for x86-64. That crate would add eight seconds of
//! processor time to the first build of each job.

use std::ops::BitOr;

use safe_arch::{cmp_eq_mask_i8_m128i, m128i, min_u8_m128i, move_mask_i8_m128i};

#[derive(Clone, Copy)]
pub(super) struct Block(m128i);

impl Block {
    #[inline(always)]
    pub(super) fn from_array(bytes: [u8; 16]) -> Self {
        Self(bytes.into())
    }

    #[inline(always)]
    pub(super) fn splat(byte: u8) -> Self {
        Self(safe_arch::set_splat_i8_m128i(byte.cast_signed()))
    }

    #[inline(always)]
    pub(super) fn simd_eq(self, other: Self) -> Self {
        Self(cmp_eq_mask_i8_m128i(self.0, other.0))
    }

    #[cfg_attr(not(feature = "json"), expect(dead_code))]
    #[inline(always)]
    pub(super) fn min(self, other: Self) -> Self {
        Self(min_u8_m128i(self.0, other.0))
    }

    #[inline(always)]
    pub(super) fn to_bitmask(self) -> u32 {
        move_mask_i8_m128i(self.0).cast_unsigned()
    }
}

impl BitOr for Block {
    type Output = Self;

    #[inline(always)]
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
