//! From a hash to the slot of an entry in its group.
//!
//! A look-up mostly waits for memory. So what it reads of the index is in one cache line, whose
//! address follows from the hash: it can be requested before it is needed.

use alloc::boxed::Box;
use core::mem;

use hashbrown::HashTable;

use crate::protocol::batch::prefetch;

/// Entries below this slot are near: a line has the bits for them. With 1,024 groups, that is
/// enough for a billion keys. A look-up of any other entry waits for memory four times in a row.
const NEAR: usize = 1 << (u16::BITS as usize + HIGH_BITS);
/// The bits of a slot that a line keeps apart from the lower 16.
const HIGH_BITS: usize = 4;
const HIGH_MASK: u64 = (1 << HIGH_BITS) - 1;

/// Slots in a line.
const WIDTH: usize = 16;
/// Entries for each line at which the index gets more lines. Then 2 % of them do not fit into their
/// line.
const CROWDED: usize = 12;
/// Entries for each line after that.
const SPREAD: usize = 8;
/// The tag of a slot that is not used.
const FREE: u8 = 0;

/// The slots of a group's entries by the hashes of their keys.
#[derive(Debug, Default)]
pub(super) struct HashIndex {
    /// The hash chooses the line. Entries that are near are in their line, unless it is full.
    lines: Box<[IndexLine]>,
    /// All other entries.
    far: Option<Box<HashTable<u32>>>,
}

/// What a look-up reads: one cache line.
#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
struct IndexLine {
    /// A byte of the hash for each slot, the first one in the lowest bits.
    tags: u128,
    /// The high bits of each slot, the first one in the lowest bits.
    high: u64,
    /// The other bits of each slot.
    low: [u16; WIDTH],
    /// Entries that belong to this line and are in the other table.
    far: u32,
}

const _: () = assert!(size_of::<IndexLine>() == 64, "a look-up reads one cache line of the index");

impl IndexLine {
    const EMPTY: Self = Self { tags: 0, high: 0, low: [0; WIDTH], far: 0 };

    /// The slot with this number.
    #[inline(always)]
    fn slot(&self, number: usize) -> u32 {
        let high = (self.high >> (HIGH_BITS * number)) & HIGH_MASK;
        ((high as u32) << u16::BITS) | u32::from(self.low[number])
    }

    /// Which slots have this tag, as the highest bit of a byte for each of them.
    #[inline(always)]
    fn match_tag(&self, tag: u8) -> u128 {
        const LOW: u128 = u128::from_ne_bytes([0x7f; WIDTH]);
        let half = u64::from(tag) * u64::from_ne_bytes([1; 8]);
        let other = self.tags ^ ((u128::from(half) << 64) | u128::from(half));
        // The sum sets the highest bit of a byte if one of its lower bits is set. It never reaches
        // the next byte.
        !(((other & LOW) + LOW) | other | LOW)
    }

    /// Adds a slot. False if the line is full.
    #[inline]
    fn put(&mut self, tag: u8, slot: u32) -> bool {
        let free = self.match_tag(FREE);
        if free != 0 {
            let number = first_match(free);
            self.tags |= u128::from(tag) << (8 * number);
            self.high &= !(HIGH_MASK << (HIGH_BITS * number));
            self.high |= u64::from(slot >> u16::BITS) << (HIGH_BITS * number);
            self.low[number] = slot as u16;
        }
        free != 0
    }

    /// Removes a slot. False if the line does not have it.
    #[inline]
    fn remove(&mut self, tag: u8, slot: u32) -> bool {
        let mut found = self.match_tag(tag);
        while found != 0 && self.slot(first_match(found)) != slot {
            found &= found - 1;
        }
        if found != 0 {
            self.tags &= !(0xff << (8 * first_match(found)));
        }
        found != 0
    }

    /// The slots that are used.
    fn used_slots(&self) -> impl Iterator<Item = u32> {
        let tags = self.tags.to_le_bytes().into_iter().enumerate();
        tags.filter(|(_, tag)| *tag != FREE).map(|(number, _)| self.slot(number))
    }
}

/// The first of the slots that [`IndexLine::match_tag`] gives.
#[inline(always)]
const fn first_match(found: u128) -> usize {
    found.trailing_zeros() as usize / 8 % WIDTH
}

/// The byte of a hash that its line keeps.
#[inline(always)]
fn tag(hash: u64) -> u8 {
    ((hash >> 32) as u8).max(FREE + 1)
}

/// The high bits of the hash choose the group, so that all of its keys share them. The hash table
/// takes its tags from the high bits, so it gets a hash with other ones there.
#[inline(always)]
const fn rotate_hash(hash: u64) -> u64 {
    hash.rotate_left(32)
}

impl HashIndex {
    /// Bytes of memory in use.
    #[inline]
    pub(super) fn allocated(&self) -> usize {
        let far = |far: &HashTable<u32>| far.allocation_size() + size_of::<HashTable<u32>>();
        size_of_val(&*self.lines) + self.far.as_deref().map_or(0, far)
    }

    /// The number of the line of a hash; 0 if there are no lines yet.
    #[inline(always)]
    fn home_line(&self, hash: u64) -> usize {
        // The lower half of the hash does not depend on the group.
        let lower = u64::from(hash as u32);
        ((lower * self.lines.len() as u64) >> 32) as usize
    }

    #[inline(always)]
    fn line(&self, hash: u64) -> Option<&IndexLine> {
        self.lines.get(self.home_line(hash))
    }

    /// Requests from memory what a look-up of this hash reads here.
    #[inline(always)]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch::for_reading(self.lines.as_ptr().wrapping_add(self.home_line(hash)));
    }

    /// The near slot with this hash for which `matches` holds, if it is in its line.
    #[inline(always)]
    pub(super) fn find_near(&self, hash: u64, mut matches: impl FnMut(u32) -> bool) -> Option<u32> {
        let line = self.line(hash)?;
        let mut found = line.match_tag(tag(hash));
        while found != 0 {
            let slot = line.slot(first_match(found));
            if matches(slot) {
                return Some(slot);
            }
            found &= found - 1;
        }
        None
    }

    /// A near slot that may be the one with this hash. Only the index is read: the caller looks at
    /// the entry later.
    #[inline(always)]
    pub(super) fn guess_slot(&self, hash: u64) -> Option<u32> {
        self.find_near(hash, |_| true)
    }

    /// The slot with this hash for which `matches` holds.
    #[inline(always)]
    pub(super) fn find(&self, hash: u64, mut matches: impl FnMut(u32) -> bool) -> Option<u32> {
        if let Some(slot) = self.find_near(hash, &mut matches) {
            return Some(slot);
        }
        if self.line(hash)?.far == 0 {
            return None;
        }
        self.far.as_ref()?.find(rotate_hash(hash), |slot| matches(*slot)).copied()
    }

    /// Makes room for the entries below the slot `end`; `hash_of` gives the hash of any entry of
    /// the group.
    pub(super) fn reserve(&mut self, end: usize, hash_of: impl Fn(u32) -> u64) {
        let near = end.min(NEAR);
        if near <= self.lines.len() * CROWDED {
            return;
        }
        let lines = alloc::vec![IndexLine::EMPTY; near / SPREAD + 1].into_boxed_slice();
        let lines = mem::replace(&mut self.lines, lines);
        let far = self.far.take();
        // In the order of the lines, each entry and each key would be a cache miss.
        let mut is_used = alloc::vec![false; near];
        lines.iter().flat_map(IndexLine::used_slots).for_each(|slot| is_used[slot as usize] = true);
        far.iter().flat_map(|far| far.iter()).for_each(|slot| is_used[*slot as usize] = true);
        for (slot, _) in (0..).zip(is_used).filter(|(_, is_used)| *is_used) {
            self.add(hash_of(slot), slot, &hash_of);
        }
    }

    /// Adds an entry that the index does not have.
    pub(super) fn insert(&mut self, hash: u64, slot: u32, hash_of: impl Fn(u32) -> u64) {
        self.reserve(slot as usize + 1, &hash_of);
        self.add(hash, slot, &hash_of);
    }

    /// Adds an entry for which there are lines.
    fn add(&mut self, hash: u64, slot: u32, hash_of: &impl Fn(u32) -> u64) {
        let home = self.home_line(hash);
        let line = &mut self.lines[home];
        if (slot as usize) < NEAR && line.put(tag(hash), slot) {
            return;
        }
        line.far += 1;
        let far = self.far.get_or_insert_default();
        far.insert_unique(rotate_hash(hash), slot, |slot| rotate_hash(hash_of(*slot)));
    }

    /// Removes an entry that the index has.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64, slot: u32) {
        const THERE: &str = "invariant: an entry is in its group's index";
        let home = self.home_line(hash);
        let line = &mut self.lines[home];
        if (slot as usize) < NEAR && line.remove(tag(hash), slot) {
            return;
        }
        line.far -= 1;
        let far = self.far.as_mut().expect(THERE);
        far.find_entry(rotate_hash(hash), |other| *other == slot).expect(THERE).remove();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::key::Key;

    /// An index of the entries below `end`.
    fn filled(end: u32, hash_of: fn(u32) -> u64) -> HashIndex {
        let mut index = HashIndex::default();
        (0..end).for_each(|slot| index.insert(hash_of(slot), slot, hash_of));
        index
    }

    /// The hash of a key in the same one of 1,024 groups.
    fn hash(slot: u32) -> u64 {
        (u64::hash(&u64::from(slot), 0) >> 10) | (341 << 54)
    }

    #[test]
    fn each_entry_is_found_until_it_is_removed() {
        const END: u32 = NEAR as u32 + 40_000;
        let find = |index: &HashIndex, slot| index.find(hash(slot), |other| other == slot);
        let mut index = filled(END, hash);
        (0..END).for_each(|slot| assert_eq!(find(&index, slot), Some(slot)));
        (0..END).step_by(2).for_each(|slot| index.remove(hash(slot), slot));
        for slot in 0..END {
            assert_eq!(find(&index, slot), (slot % 2 == 1).then_some(slot));
        }
    }

    #[test]
    fn room_can_be_made_before_the_entries_come() {
        let mut index = HashIndex::default();
        index.reserve(1_000, hash);
        let allocated = index.allocated();
        (0..500).for_each(|slot| index.insert(hash(slot), slot, hash));
        assert_eq!(index.allocated(), allocated);
        assert_eq!(index.find(hash(77), |slot| slot == 77), Some(77));
    }

    #[test]
    fn entries_that_do_not_fit_into_their_line_are_found() {
        let mut index = filled(100, |_| 7);
        (0..100).for_each(|slot| assert_eq!(index.find(7, |other| other == slot), Some(slot)));
        assert_eq!(index.find(7, |_| false), None);
        (0..100).for_each(|slot| index.remove(7, slot));
        assert_eq!(index.find(7, |_| true), None);
        index.insert(7, 3, |_| 7);
        assert_eq!(index.guess_slot(7), Some(3));
    }

    #[test]
    fn most_guesses_are_right() {
        // The second group is one of a task with 100 million keys.
        for end in [1_000, 100_000] {
            let index = filled(end, hash);
            let right =
                (0..end).filter(|slot| index.guess_slot(hash(*slot)) == Some(*slot)).count();
            assert!(right >= end as usize / 100 * 94, "{right} of {end}");
        }
    }

    #[test]
    fn keys_of_one_group_differ_in_their_tags() {
        // The bits in which keys of the same group differ must reach the top seven bits.
        let tags = |hash: u64| rotate_hash(hash) >> 57;
        assert_ne!(tags(0xffff_0000_0000_0000), tags(0xffff_0000_8000_0000));
        assert_eq!(tags(0xffff_0000_0000_0000), tags(0x0000_0000_0000_0000));
    }
}
