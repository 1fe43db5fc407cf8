//! Keeps hot keys in memory that are large and cannot be split, such as one long value.
//!
//! Sweeps age all keys alike, so they would evict such a key as soon as a few others need room. Its
//! next record would load it again, and the job would stand still.

use alloc::vec::Vec;

/// A key stays for one record of other keys for each this many of its bytes. To load and write it
/// then takes no longer than these records have.
const BYTES_PER_RECORD: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PinnedKey {
    pub(crate) hash: u64,
    pub(crate) bytes: usize,
    /// The records of other keys since it was used.
    idle: usize,
}

/// The keys that no sweep evicts. Each takes a large part of the memory, so there are few.
#[derive(Debug, Default)]
pub(crate) struct PinnedKeys(Vec<PinnedKey>);

impl PinnedKeys {
    pub(crate) fn all(&self) -> impl Iterator<Item = PinnedKey> {
        self.0.iter().copied()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.all().map(|pin| pin.bytes).sum()
    }

    /// A record has used the hashes for which `is_used` is true.
    #[inline]
    pub(super) fn note_record(&mut self, is_used: impl Fn(u64) -> bool) {
        self.0.retain_mut(|pin| {
            pin.idle = if is_used(pin.hash) { 0 } else { pin.idle + 1 };
            pin.idle <= pin.bytes / BYTES_PER_RECORD
        });
    }

    /// Pins a key of this size, or releases it. Beyond `most` bytes in all, the idlest ones go.
    pub(crate) fn set(&mut self, hash: u64, bytes: Option<usize>, most: usize) {
        let idle = self.all().find(|pin| pin.hash == hash).map_or(0, |pin| pin.idle);
        self.0.retain(|pin| pin.hash != hash);
        self.0.splice(..0, bytes.map(|bytes| PinnedKey { hash, bytes, idle }));
        self.0.sort_by_key(|pin| pin.idle);
        while self.0.len() > 1 && self.bytes() > most {
            self.0.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_stays_until_it_is_idle_for_long_or_a_busier_one_needs_its_room() {
        let (mut pins, bytes) = (PinnedKeys::default(), 10 * BYTES_PER_RECORD);
        let hashes = |pins: &PinnedKeys| pins.all().map(|pin| pin.hash).collect::<Vec<_>>();
        (1..=2).for_each(|hash| pins.set(hash, Some(bytes), 2 * bytes));
        (0..10).for_each(|_| pins.note_record(|hash| hash == 1));
        pins.set(3, Some(bytes), 2 * bytes);
        assert_eq!(hashes(&pins), [3, 1]);
        (0..11).for_each(|_| pins.note_record(|hash| hash == 1));
        assert_eq!(hashes(&pins), [1]);
    }
}
