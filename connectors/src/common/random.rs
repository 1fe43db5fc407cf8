//! Pseudorandom numbers.

pub(crate) use gear_core::common::random::GOLDEN;
pub use gear_core::common::random::mix;

/// The splitmix64 generator (Steele, Lea, Flood, 2014).
#[derive(Clone, Debug)]
pub struct SplitMix(pub u64);

impl SplitMix {
    /// The next number.
    #[inline]
    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN);
        mix(self.0)
    }

    /// A number below `bound`, or 0 if that is 0.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        below(self.next(), bound)
    }
}

/// Maps a random number to one below `bound` without a division.
#[inline]
pub(crate) const fn below(random: u64, bound: u64) -> u64 {
    ((random as u128 * bound as u128) >> 64) as u64
}
