//! Which keys of a state in an LSM tree are in memory, and when they were used.
//!
//! A key group is *whole* if all its keys are in memory. Any other group has a set of the hashes
//! that are *present*. A hash can be present and have no entries: then it has none in the sorted
//! runs either, or they have been removed. With [`TimePeriods`], a hash stands for one period of a
//! key.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use hashbrown::HashTable;

use super::periods::TimePeriods;
use super::pins::PinnedKeys;
use super::spread_hash;
use crate::api::key::key_group;
use crate::time::EventTime;

/// A key that is used again and again outlasts this many sweeps.
pub(crate) const USES_MAX: u8 = 3;
/// A mark beside the uses: the key has a change that no sorted run has.
const IS_CHANGED: u8 = 0x80;
/// To age this many keys takes as long as to look at one entry of a table.
const AGED_PER_ENTRY: usize = 16;

/// A hash, and its uses. As bytes, it needs no padding.
type ResidentHash = ([u8; 8], u8);

#[inline(always)]
fn table_hash(hash: &[u8; 8]) -> u64 {
    spread_hash(u64::from_le_bytes(*hash))
}

/// The hashes that have to be present for a record. They are in one key group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NeededHashes {
    first: u64,
    last: u64,
    /// Its results are the same if it comes before the due timers of its key.
    pub(crate) may_overtake: bool,
}

impl NeededHashes {
    pub(crate) const NOTHING: Self = Self { first: 1, last: 0, may_overtake: true };

    pub(crate) const fn only(hash: u64) -> Self {
        Self { first: hash, last: hash, may_overtake: false }
    }

    #[inline(always)]
    const fn hashes(self) -> RangeInclusive<u64> {
        self.first..=self.last
    }
}

/// What a sweep has found in a key group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweptGroup {
    /// Its work, in entries of a table.
    pub(crate) seen: usize,
    /// The sweep has evicted keys, so the tables have to drop their entries.
    pub(crate) evicts: bool,
    /// Some keys can be evicted by a later sweep, unless they are used.
    pub(crate) has_aged: bool,
    /// Many keys that could go have changes that no sorted run has.
    pub(crate) needs_flush: bool,
}

/// Timers of event time that are due, and whose entries are not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerBacklog {
    None,
    /// The task takes its input meanwhile.
    Interrupted,
    /// The next record has to wait for them.
    Awaited,
}

/// The keys of a task that are in memory.
pub struct ResidentKeys {
    own: Range<u32>,
    total: u32,
    periods: Option<TimePeriods>,
    pub(crate) has_pages: bool,
    /// No entry that is not in memory wakes before this event time.
    pub(crate) horizon: EventTime,
    pub(crate) backlog: TimerBacklog,
    /// By key group, counted from the task's first one: none if it is whole. Empty if all are.
    groups: Vec<Option<HashTable<ResidentHash>>>,
    /// Groups that are not whole.
    partial: usize,
    len: usize,
    bytes: usize,
    /// The next records: where each ends in its batch, and what it needs.
    pub(crate) ahead: VecDeque<(usize, NeededHashes)>,
    /// The hashes that a scan needs next, and those of them that were loaded just now.
    pub(crate) wanted_range: Option<(u64, u64)>,
    pub(crate) loaded_range: Option<(u64, u64)>,
    /// What the last record has needed.
    last: NeededHashes,
    pub(crate) pins: PinnedKeys,
    /// Keys that are not in memory may have had something due at the start.
    pub(crate) is_starting: bool,
    /// The job runs at most once, so the results of that are dropped.
    pub(crate) is_at_most_once: bool,
}

impl ResidentKeys {
    /// All keys of these groups are in memory.
    pub(crate) fn new((own, total): (Range<u32>, u32), periods: Option<TimePeriods>) -> Self {
        let (groups, ahead) = (Vec::new(), VecDeque::new());
        Self {
            own,
            total,
            periods,
            has_pages: false,
            horizon: EventTime::MIN,
            backlog: TimerBacklog::None,
            groups,
            partial: 0,
            len: 0,
            bytes: 0,
            ahead,
            wanted_range: None,
            loaded_range: None,
            last: NeededHashes::NOTHING,
            pins: PinnedKeys::default(),
            is_starting: false,
            is_at_most_once: false,
        }
    }

    #[inline(always)]
    pub(crate) const fn is_whole(&self) -> bool {
        self.partial == 0
    }

    #[inline(always)]
    pub(crate) const fn has_periods(&self) -> bool {
        self.periods.is_some()
    }

    /// True if a key may be in memory only in part. Its results have to keep the order of time, so
    /// entries do not wake beyond the horizon then.
    #[inline(always)]
    pub(crate) const fn divides_keys(&self) -> bool {
        (self.has_periods() || self.has_pages) && !self.is_whole()
    }

    /// The hash in the LSM tree of an entry with this hash of its key, and this time.
    #[inline]
    pub(crate) fn hash(&self, of_key: u64, at: impl FnOnce() -> EventTime) -> u64 {
        self.periods.map_or(of_key, |periods| periods.hash(of_key, at(), self.total))
    }

    /// The hashes of the entries that a key has for these times.
    #[inline]
    pub(crate) fn needed_hashes(
        &self,
        of_key: u64,
        times: &RangeInclusive<EventTime>,
    ) -> NeededHashes {
        let [first, last] = [times.start(), times.end()].map(|at| self.hash(of_key, || *at));
        NeededHashes { first, last, may_overtake: false }
    }

    /// The key groups of the task.
    pub(crate) fn own_groups(&self) -> Range<u32> {
        self.own.clone()
    }

    /// The number of key groups that the app has.
    pub(crate) const fn all_groups(&self) -> u32 {
        self.total
    }

    /// The lowest and the highest hash of the task.
    pub(crate) fn all_hashes(&self) -> (u64, u64) {
        self.hashes(0..self.own.len())
    }

    /// Present hashes in the groups that are not whole.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn allocated(&self) -> usize {
        self.bytes
    }

    #[inline(always)]
    pub(crate) fn group_index(&self, hash: u64) -> usize {
        key_group(hash, self.total).wrapping_sub(self.own.start) as usize
    }

    /// The lowest and the highest hash of some groups, counted from the task's first one.
    fn hashes(&self, groups: Range<usize>) -> (u64, u64) {
        let first = |at: usize| {
            ((u128::from(self.own.start) + at as u128) << 64).div_ceil(self.total.into())
        };
        (first(groups.start) as u64, first(groups.end).saturating_sub(1) as u64)
    }

    /// The lowest hash from this one on whose group is not whole.
    pub(crate) fn next_partial(&self, from: u64) -> Option<u64> {
        let (first, _) = self.hashes(0..1);
        let at = self.group_index(from.max(first));
        let at = at + self.groups.get(at..)?.iter().position(Option::is_some)?;
        Some(from.max(self.hashes(at..at + 1).0))
    }

    /// True if a key of this hash belongs to the task.
    pub(crate) fn owns_hash(&self, hash: u64) -> bool {
        self.group_index(hash) < self.own.len()
    }

    /// True if all state of the keys with this hash is in memory.
    #[inline]
    pub(crate) fn is_resident(&self, hash: u64) -> bool {
        let Some(Some(present)) = self.groups.get(self.group_index(hash)) else { return true };
        let hash = hash.to_le_bytes();
        present.find(table_hash(&hash), |it| it.0 == hash).is_some()
    }

    /// As [`Self::is_resident`], and the hash counts as used, up to `most` times.
    #[inline]
    pub(crate) fn use_hash(&mut self, hash: u64, most: u8) -> bool {
        let (at, hash) = (self.group_index(hash), hash.to_le_bytes());
        let Some(Some(present)) = self.groups.get_mut(at) else { return true };
        let found = present.find_mut(table_hash(&hash), |it| it.0 == hash);
        found.map(|(_, uses)| *uses += u8::from(*uses < most)).is_some()
    }

    /// How many of the next records may run during a backlog, up to `most`. A load runs the timers
    /// of a key, unless that is divided.
    pub(crate) fn pass_backlog(&mut self, most: usize, is_divided: &dyn Fn(u64) -> bool) -> usize {
        if self.backlog == TimerBacklog::None || !self.divides_keys() {
            return most;
        }
        let waits = |needed: &NeededHashes| !needed.may_overtake && is_divided(needed.first);
        let count = self.ahead.iter().take(most).position(|(_, it)| waits(it)).unwrap_or(most);
        if count == 0 {
            self.backlog = TimerBacklog::Awaited;
        }
        count
    }

    /// How many of the next records have their keys in memory, up to `most`. These count as used.
    pub(crate) fn use_next(&mut self, most: usize) -> usize {
        let mut count = 0;
        while let Some(&(_, needed)) = self.ahead.get(count).filter(|_| count < most) {
            if !needed.hashes().all(|hash| self.use_hash(hash, USES_MAX)) {
                return count;
            }
            self.pins.note_record(|hash| needed.hashes().contains(&hash));
            (count, self.last) = (count + 1, needed);
        }
        count
    }

    /// True if the next record needs a hash that is not present.
    pub(crate) fn lacks_next(&self) -> bool {
        self.ahead
            .front()
            .is_some_and(|(_, needed)| needed.hashes().any(|hash| !self.is_resident(hash)))
    }

    /// The hashes that the next records need, and that are not present.
    pub(crate) fn wanted_hashes(&self) -> impl Iterator<Item = u64> {
        self.ahead
            .iter()
            .flat_map(|(_, needed)| needed.hashes())
            .filter(|hash| !self.is_resident(*hash))
    }

    /// Changes a group, and counts what it has.
    fn change_group<R>(
        &mut self,
        at: usize,
        act: impl FnOnce(&mut Option<HashTable<ResidentHash>>) -> R,
    ) -> R {
        self.groups.resize_with(self.own.len(), || None);
        let count = |group: &Option<HashTable<ResidentHash>>| {
            group.as_ref().map_or((0, 0, 0), |it| (1, it.len(), it.allocation_size()))
        };
        let group = &mut self.groups[at];
        let before = count(group);
        let result = act(group);
        let after = count(group);
        self.partial = self.partial + after.0 - before.0;
        self.len = self.len + after.1 - before.1;
        self.bytes = self.bytes + after.2 - before.2;
        if self.is_whole() {
            // The operator continues without looking at them.
            self.ahead.clear();
            self.wanted_range = None;
        }
        result
    }

    /// A hash has been loaded. If a record waits for it, it outlasts a sweep.
    pub(crate) fn add(&mut self, hash: u64, is_wanted: bool) {
        if !self.is_resident(hash) {
            self.change_group(self.group_index(hash), |group| {
                group.as_mut().map(|it| add(it, hash, is_wanted.into()))
            });
        }
    }

    /// No key of the task's groups among these is in memory.
    pub(crate) fn set_absent(&mut self, groups: Range<u32>) {
        self.horizon = EventTime::MIN;
        for group in groups.start.max(self.own.start)..groups.end.min(self.own.end) {
            self.change_group((group - self.own.start) as usize, |it| *it = Some(HashTable::new()));
        }
    }

    /// The hashes from `first` to `last` have been loaded, and so have those before them in the
    /// group of the first.
    pub(crate) fn set_loaded(&mut self, first: u64, last: u64) {
        for at in self.group_index(first)..self.own.len() {
            if self.hashes(at..at + 1).1 > last {
                break;
            }
            self.change_group(at, |group| *group = None);
        }
    }

    /// True if a sweep of this group would only age its keys, and there are many of them.
    pub(crate) fn only_ages_many(&self, at: usize, is_urgent: bool) -> bool {
        let present = self.groups.get(at).and_then(Option::as_ref);
        present.filter(|it| it.len() > AGED_PER_ENTRY).is_some_and(|present| {
            !are_many(present.iter().filter(|it| it.1 == 0).count(), present.len(), is_urgent)
        })
    }

    /// Sweeps a group without its tables, if too few of its keys are unused for any to go.
    pub(crate) fn age_group(&mut self, at: usize, is_urgent: bool) -> Option<SweptGroup> {
        let present = self.groups.get_mut(at)?.as_mut()?;
        let (all, unused) = (present.len(), present.iter().filter(|it| it.1 == 0).count());
        if are_many(unused, all, is_urgent) {
            return None;
        }
        present.iter_mut().for_each(|(_, uses)| *uses = uses.saturating_sub(1));
        let seen = all.div_ceil(AGED_PER_ENTRY);
        Some(SweptGroup { seen, has_aged: unused < all, ..SweptGroup::default() })
    }

    /// Decides which keys of a group go: those that were not used for some sweeps. That of the next
    /// record stays, or between two batches that of the last one: a job with a single large key
    /// would load it for each batch. The tables of the group have `entries` entries, and `changed`
    /// has the hash of each that no sorted run has yet.
    pub(crate) fn sweep(
        &mut self,
        at: usize,
        entries: usize,
        changed: &[u64],
        is_urgent: bool,
    ) -> SweptGroup {
        let next = self.ahead.front().map_or(self.last, |(_, needed)| *needed);
        let stay = next.hashes().chain(self.pins.all().map(|pin| pin.hash));
        let mut stay: Vec<u64> = stay.filter(|hash| self.group_index(*hash) == at).collect();
        stay.sort_unstable();
        self.change_group(at, |group| match group {
            Some(present) => sweep(present, changed, &stay, is_urgent),
            None if 2 * changed.len() > entries => {
                SweptGroup { seen: entries, needs_flush: true, ..SweptGroup::default() }
            }
            None if entries == 0 => SweptGroup::default(),
            None => {
                let present = group.insert(HashTable::with_capacity(changed.len()));
                changed.iter().copied().chain(stay).for_each(|it| add(present, it, 1));
                SweptGroup { seen: entries, evicts: true, ..SweptGroup::default() }
            }
        })
    }
}

/// The tables of a group have to be built again for an eviction, so it waits until many keys can
/// go, unless it `is_urgent`.
const fn are_many(keys: usize, all: usize, is_urgent: bool) -> bool {
    keys > 0 && (is_urgent || 4 * keys >= all)
}

fn add(present: &mut HashTable<ResidentHash>, hash: u64, uses: u8) {
    let hash = hash.to_le_bytes();
    present
        .entry(table_hash(&hash), |it| it.0 == hash, |it| table_hash(&it.0))
        .or_insert((hash, uses));
}

fn sweep(
    present: &mut HashTable<ResidentHash>,
    changed: &[u64],
    stay: &[u64],
    is_urgent: bool,
) -> SweptGroup {
    for hash in changed.iter().map(|hash| hash.to_le_bytes()) {
        if let Some((_, uses)) = present.find_mut(table_hash(&hash), |it| it.0 == hash) {
            *uses |= IS_CHANGED;
        }
    }
    let seen = present.len();
    let must_stay = |hash: [u8; 8]| stay.binary_search(&u64::from_le_bytes(hash)).is_ok();
    let count = |wanted: u8| present.iter().filter(|it| it.1 == wanted && !must_stay(it.0)).count();
    let (unused, unstored) = (count(0), count(IS_CHANGED));
    let is_many = |keys| are_many(keys, seen, is_urgent);
    let (evicts, mut has_aged) = (is_many(unused), false);
    present.retain(|(hash, uses)| {
        let stays = !evicts || *uses > 0 || must_stay(*hash);
        *uses &= !IS_CHANGED;
        has_aged |= *uses > 0;
        *uses = uses.saturating_sub(1);
        stays
    });
    if evicts {
        present.shrink_to(present.len() + present.len() / 4, |it| table_hash(&it.0));
    }
    SweptGroup { seen, evicts, has_aged, needs_flush: unstored > unused && is_many(unstored) }
}
