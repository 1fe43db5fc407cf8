//! A Bloom filter over the hashes of an SST file. All bits of a hash lie in 32 bytes, so a look-up
//! costs one cache miss.

use alloc::vec::Vec;

use crate::protocol::batch::prefetch;

const BUCKET: usize = 32;
/// Odd numbers, each of which chooses the bit of a hash in one word of its bucket. They are those
/// of Parquet's filters.
const SALTS: [u32; 8] = [
    0x47b6_137b,
    0x4497_4d91,
    0x8824_ad5b,
    0xa2b7_289d,
    0x7054_95c7,
    0x2df1_424b,
    0x9efc_4947,
    0x5c6b_fb31,
];

/// The bytes of a filter, as they are stored.
pub(super) struct SstFilter(Vec<u8>);

/// The hashes of an SST file share their highest bits, and those of a key's periods follow each
/// other. So all bits are mixed.
#[inline(always)]
pub(crate) const fn spread_hash(hash: u64) -> u64 {
    let half = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (half ^ (half >> 32)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

#[inline(always)]
fn bit(hash: u64, salt: u32) -> u32 {
    1 << ((spread_hash(hash) as u32).wrapping_mul(salt) >> 27)
}

impl SstFilter {
    pub(super) fn new(hashes: &[u64], bits_per_key: usize) -> Self {
        let buckets = (hashes.len() * bits_per_key).div_ceil(8 * BUCKET).max(1);
        let mut filter = Self(alloc::vec![0; buckets * BUCKET]);
        for &hash in hashes {
            let at = filter.bucket(hash);
            let (words, _) = filter.0[at..at + BUCKET].as_chunks_mut();
            for (word, salt) in words.iter_mut().zip(SALTS) {
                *word = (u32::from_le_bytes(*word) | bit(hash, salt)).to_le_bytes();
            }
        }
        filter
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        (!bytes.is_empty() && bytes.len().is_multiple_of(BUCKET)).then(|| Self(bytes.to_vec()))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    #[inline(always)]
    fn bucket(&self, hash: u64) -> usize {
        (((spread_hash(hash) >> 32) * (self.0.len() / BUCKET) as u64) >> 32) as usize * BUCKET
    }

    /// Requests from memory what [`Self::may_have`] reads. A bucket can lie in two cache lines.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        let bucket = self.0.as_ptr().wrapping_add(self.bucket(hash));
        prefetch::for_reading(bucket);
        prefetch::for_reading(bucket.wrapping_add(BUCKET - 1));
    }

    /// False if the SST file has no entry of this hash.
    #[inline]
    pub(super) fn may_have(&self, hash: u64) -> bool {
        let at = self.bucket(hash);
        let (words, _) = self.0[at..at + BUCKET].as_chunks();
        let missing =
            words.iter().zip(SALTS).map(|(it, salt)| !u32::from_le_bytes(*it) & bit(hash, salt));
        missing.fold(0, |all, bit| all | bit) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::key::Key;

    #[test]
    fn a_filter_knows_its_hashes_and_few_others_also_in_a_narrow_range() {
        let hashes = |keys: core::ops::Range<u64>| keys.map(|key| u64::hash(&key, 0) >> 12);
        let own: Vec<_> = hashes(0..20_000).collect();
        for (bits, most) in [(10, 400), (16, 60)] {
            let filter = SstFilter::new(&own, bits);
            assert!(own.iter().all(|hash| filter.may_have(*hash)));
            let wrong = hashes(20_000..40_000).filter(|hash| filter.may_have(*hash)).count();
            assert!(wrong < most, "{wrong} of 20,000 with {bits} bits");
        }
    }

    #[test]
    fn a_filter_tells_the_periods_of_one_key_apart() {
        for step in [2, 1_024, 7_812] {
            let own: Vec<_> = (0..20_000).map(|it| u64::hash(&7, 0) + it * step).collect();
            let filter = SstFilter::new(&own, 10);
            let wrong = own.iter().filter(|hash| filter.may_have(**hash + step / 2)).count();
            assert!(wrong < 400, "{wrong} of 20,000 that are {step} apart");
        }
    }
}
