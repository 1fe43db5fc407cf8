//! The timer entries of all SST files, in the order of time.
//!
//! A timer entry says: load the key of this hash at this time. The operator then finds its timer or
//! window in memory. A timer entry that is out of date costs only a load, so timer entries need no
//! tombstones.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::entry::{ByClock, EVENT, WALL};
use super::read::{BlockRange, ReadCoverage, SstContent, SstRead};
use super::sst::timers_in;
use super::{LsmTree, RunId, SstFile};

/// The search for the earliest timer entries holds this many for each key that it gives. Several
/// sorted runs can have the same one.
const CANDIDATES_PER_KEY: usize = 8;

/// The time and the hash up to which timer entries have been taken. Millions can have the same
/// time.
pub(super) type TimerPosition = ByClock<Option<(i64, u64)>>;

/// How far the timer entries of an SST file have been read.
pub(super) struct TimerCursor {
    /// What is left of the blocks that were read.
    timers: VecDeque<(i64, u64)>,
    /// With no more than this many left, the next block is read together with those of other SST
    /// files.
    low: usize,
    next_block: usize,
}

impl TimerCursor {
    pub(super) fn allocated(&self) -> usize {
        self.timers.capacity() * size_of::<(i64, u64)>()
    }
}

/// What the timer entries of the SST files need.
pub(crate) enum TimerWork {
    Nothing,
    /// Some timer entries may be due, and have to be read.
    Unread(SstRead),
    /// The keys of these hashes have to be loaded, each for an event time. They are sorted by that,
    /// and those of the wall clock have the lowest one.
    Keys(Vec<(i64, u64)>),
}

impl SstFile {
    /// The next block of timer entries to read, if the index is in memory.
    fn next_block(&self, clock: usize, done: i64) -> Option<usize> {
        let from_start = || Some(self.index.as_ref()?.timers[clock].block_of(&done));
        self.cursors[clock].as_ref().map(|cursor| cursor.next_block).or_else(from_start)
    }

    /// The first time in that block; none behind the last one.
    fn next_block_time(&self, clock: usize, done: i64) -> Option<i64> {
        let block = self.next_block(clock, done)?;
        self.index.as_ref()?.timers[clock].firsts.get(block).copied()
    }

    /// No timer entry that is left is earlier; none if none is left.
    fn next_timer(&self, clock: usize, done: i64) -> Option<i64> {
        let has_more = |last| last > done && Some((last, self.hull.1)) > self.taken[clock];
        let (first, _) = self.info.timers[clock].filter(|(_, last)| has_more(*last))?;
        let Some(cursor) = &self.cursors[clock] else { return Some(first.max(done + 1)) };
        cursor.timers.front().map(|(at, _)| *at).or_else(|| self.next_block_time(clock, done))
    }

    pub(super) fn take_timers(&mut self, clock: usize, number: usize, block: &[u8], done: i64) {
        // Otherwise the clock has gone back since the block was requested.
        if self.next_block(clock, done) == Some(number) {
            let hull = self.hull.0..=self.hull.1;
            let timers = timers_in(block).filter(|(at, hash)| *at > done && hull.contains(hash));
            let timers = timers.filter(|timer| Some(*timer) > self.taken[clock]);
            let rest = self.cursors[clock].take().into_iter().flat_map(|it| it.timers);
            let mut timers: VecDeque<_> = rest.chain(timers).collect();
            timers.shrink_to_fit();
            let low = timers_in(block).count() / 2;
            self.cursors[clock] = Some(TimerCursor { timers, low, next_block: number + 1 });
        }
    }
}

impl LsmTree {
    /// The timer entries up to these times have run.
    pub(crate) const fn timers_done(&self) -> ByClock<i64> {
        self.done
    }

    /// No timer entry of the wall clock that is left is earlier.
    pub(crate) fn next_wall_timer(&self) -> Option<i64> {
        Some(self.next_timers[WALL]).filter(|at| *at < i64::MAX)
    }

    /// No timer entry of event time that is left is earlier.
    pub(crate) const fn next_event_timer(&self) -> i64 {
        self.next_timers[EVENT]
    }

    pub(super) fn find_next_timers(&mut self) {
        self.next_timers = [EVENT, WALL].map(|clock| {
            let files = self.files.iter().flatten();
            let times = files.filter_map(|file| file.next_timer(clock, self.done[clock]));
            times.min().unwrap_or(i64::MAX)
        });
    }

    /// The timer entries that a compaction of these sorted runs up to the hash `last` need not
    /// repeat. Each would cost a load that gives no result.
    pub(super) fn taken_from(&self, inputs: &[RunId], last: u64) -> TimerPosition {
        let runs = self.runs.iter().filter(|run| inputs.contains(&run.id));
        let spans = runs.flat_map(|it| it.spans.iter().take_while(move |it| it.first <= last));
        [EVENT, WALL].map(|clock| {
            let of_ssts = spans.clone().map(|span| self.file(span.file)).filter_map(|file| {
                let (first, _) = file.info.timers[clock]?;
                Some(file.taken[clock].max(first.checked_sub(1).map(|at| (at, u64::MAX))))
            });
            of_ssts.min().flatten()
        })
    }

    /// Exactly the timer entries of a clock up to this time count as done, whichever were taken
    /// before.
    pub(crate) fn seek_timers(&mut self, clock: usize, done: i64) {
        self.done[clock] = done;
        for file in self.files.iter_mut().flatten() {
            (file.cursors[clock], file.taken[clock]) = (None, None);
        }
        self.enforce_budget();
    }

    /// A clock has gone back to this time. Keys that a later time has woken may be evicted before
    /// that time comes again, so their timer entries are repeated. A backlog of earlier ones
    /// continues.
    pub(crate) fn rewind_timers(&mut self, clock: usize, now: i64) {
        let has_later = |file: &SstFile| file.taken[clock].is_some_and(|(at, _)| at > now);
        if self.done[clock] > now || self.files.iter().flatten().any(has_later) {
            self.seek_timers(clock, self.done[clock].min(now));
        }
    }

    /// The timer entries up to these times have run, whether they were taken or not.
    pub(crate) const fn skip_timers(&mut self, done: ByClock<i64>) {
        self.done = done;
    }

    pub(crate) const fn may_be_due(&self, until: ByClock<i64>) -> bool {
        self.next_timers[EVENT] <= until[EVENT] || self.next_timers[WALL] <= until[WALL]
    }

    /// What the timer entries up to these times need next: at most `keys` keys. Those of them that
    /// earlier calls have given must have run.
    pub(crate) fn due_timers(&mut self, until: ByClock<i64>, keys: usize) -> TimerWork {
        for clock in [EVENT, WALL] {
            if self.next_timers[clock] <= until[clock] && self.next_timers[clock] < i64::MAX {
                let due = self.due_by(clock, until[clock], keys);
                self.find_next_timers();
                if !matches!(due, TimerWork::Nothing) {
                    return due;
                }
            }
            self.done[clock] = self.done[clock].max(until[clock]);
        }
        TimerWork::Nothing
    }

    /// What an SST file has to read next, if few of its timer entries are in memory.
    fn timers_to_read(&self, slot: usize, clock: usize) -> Option<BlockRange> {
        let file = self.file(slot);
        let Some(index) = &file.index else { return Some(self.index_piece(slot)) };
        let is_low = file.cursors[clock].as_ref().is_none_or(|it| it.timers.len() <= it.low);
        let blocks = &index.timers[clock];
        let block = file
            .next_block(clock, self.done[clock])
            .filter(|it| is_low && *it < blocks.firsts.len())?;
        Some(self.piece(slot, blocks.bytes(block, block), SstContent::Timers { clock, block }))
    }

    /// The timer entries of all SST files are taken in one order. So a key that several sorted runs
    /// have is loaded once, and the keys of one window are read in the order of their blocks.
    fn due_by(&mut self, clock: usize, until: i64, keys: usize) -> TimerWork {
        let done = self.done[clock];
        let is_due = |file: &SstFile| file.next_timer(clock, done).is_some_and(|at| at <= until);
        let files = self.files.iter().enumerate();
        let files =
            files.filter_map(|(slot, it)| Some((slot, it.as_ref().filter(|it| is_due(it))?)));
        let has_none =
            |file: &SstFile| file.cursors[clock].as_ref().is_none_or(|it| it.timers.is_empty());
        if files.clone().any(|(_, file)| has_none(file)) {
            // Without reading ahead, some SST file would run out after each block's worth of timer
            // entries.
            let unread: Vec<_> =
                files.clone().filter_map(|(slot, _)| self.timers_to_read(slot, clock)).collect();
            if !unread.is_empty() {
                return TimerWork::Unread(SstRead::of(unread, ReadCoverage::Nothing));
            }
        }
        let (mut bound, mut timers) = ((until, u64::MAX), Vec::<(i64, u64)>::new());
        for (_, file) in files {
            let Some(TimerCursor { timers: read, .. }) = &file.cursors[clock] else { continue };
            // Its next block may have timer entries that come before those of other SST files.
            let has_more = file.next_block_time(clock, done).is_some();
            bound = read.back().filter(|_| has_more).map_or(bound, |it| bound.min(*it));
            timers.extend(read.iter().take_while(|timer| **timer <= bound).take(keys));
            if timers.len() / CANDIDATES_PER_KEY > keys {
                let half = timers.len() / 2;
                bound = bound.min(*timers.select_nth_unstable(half).1);
                timers.truncate(half + 1);
            }
        }
        timers.retain(|timer| *timer <= bound);
        timers.sort_unstable();
        timers.dedup();
        timers.truncate(keys);
        let Some(last) = timers.last() else { return TimerWork::Nothing };
        for file in self.files.iter_mut().flatten() {
            file.taken[clock] = file.taken[clock].max(Some(*last));
            if let Some(cursor) = &mut file.cursors[clock] {
                cursor.timers.drain(..cursor.timers.partition_point(|timer| timer <= last));
            }
        }
        if clock == WALL {
            timers.iter_mut().for_each(|(at, _)| *at = i64::MIN);
        }
        TimerWork::Keys(timers)
    }
}
