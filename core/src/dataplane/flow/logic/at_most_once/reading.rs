//! Which records a source may read before another epoch commits.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::CLAIMED_TIMES;
use crate::api::source::{Advance, Partition, Source, SourceContext};
use crate::dataplane::flow::logic::SnapshotOrder;
use crate::id::Epoch;
use crate::time::{Duration, Time};

/// The fewest records of a partition that an epoch claims.
const CLAIMED_MIN: u64 = 256;
/// The most times as much as since the epoch before that is claimed after a source had to wait for
/// an epoch: nothing shows yet how fast it is.
const CLAIMED_TIMES_MAX: u64 = 16;
/// The fewest partitions that an epoch claims although they have not been begun.
const AHEAD_MIN: usize = 4;
/// How long a source waits for an epoch before it looks again. The commit of the epoch wakes it,
/// and nothing else lets it read.
const EPOCH_WAIT: Duration = Duration::from_secs(1);
/// The most records that are dropped in one call.
const DROPPED_MAX: u32 = 4_096;
/// The claim on a partition of an input that grows without end.
const EVERYTHING: u64 = u64::MAX;

/// The records that a source may read, because epochs have claimed them.
#[derive(Debug)]
pub(crate) struct ReadClaims {
    /// The input grows without end. It is claimed as a whole.
    grows: bool,
    /// All partitions can be read again.
    rewinds: bool,
    parts: Vec<PartitionClaim>,
    /// What epochs that have not committed claim, oldest first.
    asked: VecDeque<PendingClaim>,
    /// What the source has found, and what no epoch has claimed yet.
    held: Option<HeldAdvance>,
    /// How long the source has waited for epochs since the last barrier.
    waited: ClaimWait,
    /// An epoch has claimed an input that grows.
    is_claimed: bool,
    /// What the source does with the records of a growing input that were there after a failure.
    old: BacklogHandling,
    /// An epoch says that the input has been read to its end.
    has_ended: bool,
    /// Records that were dropped since the last notice.
    dropped: u64,
}

/// The old records of an input that grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BacklogHandling {
    /// There are none, or all of them were passed.
    Passed,
    /// The source skips them itself.
    Skipped,
    /// They are read and dropped.
    Dropped,
}

#[derive(Debug)]
struct PartitionClaim {
    /// It cannot be read again, so all of it may be read, and no epoch claims anything of it.
    is_once: bool,
    /// Records that the source has moved past in this run.
    read: u64,
    /// The same at the last barrier.
    read_before: u64,
    /// Records below this number were claimed before a failure.
    drop_until: u64,
    /// Records below this number may be read.
    limit: u64,
    /// The highest limit that any epoch has asked for.
    asked: u64,
    /// The position at the limit.
    at_limit: Partition,
}

#[derive(Debug, Default)]
struct ClaimWait {
    barrier: Option<Time>,
    /// Since when it has waited, if it waits now.
    since: Option<Time>,
    before: Duration,
}

impl ClaimWait {
    fn end(&mut self, now: Time) {
        if let Some(since) = self.since.take() {
            self.before += now.since(since);
        }
    }

    /// How many times as much as since the last barrier to claim now. A source that has waited for
    /// half of the time can read twice as much.
    fn times(&mut self, now: Time) -> u64 {
        let is_waiting = self.since.is_some();
        self.end(now);
        self.since = is_waiting.then_some(now);
        let all = now.since(self.barrier.replace(now).unwrap_or(now));
        let read = all.saturating_sub(core::mem::take(&mut self.before));
        let times = all.as_nanos() * u128::from(CLAIMED_TIMES) / read.as_nanos().max(1);
        u64::try_from(times).unwrap_or(u64::MAX).clamp(CLAIMED_TIMES.into(), CLAIMED_TIMES_MAX)
    }
}

#[derive(Debug)]
struct PendingClaim {
    epoch: Epoch,
    limits: Vec<u64>,
    at_end: bool,
}

#[derive(Debug)]
struct HeldAdvance {
    found: Advance,
    /// The number of its partition; none for the end of the input.
    partition: Option<usize>,
}

impl PartitionClaim {
    const fn new(at: Partition, claimed: u64) -> Self {
        Self {
            is_once: false,
            read: 0,
            read_before: 0,
            drop_until: claimed,
            limit: claimed,
            asked: claimed,
            at_limit: at,
        }
    }
}

impl ReadClaims {
    /// Claims for a source that may read nothing yet.
    pub(crate) const fn new(grows: bool, rewinds: bool) -> Self {
        Self {
            grows,
            rewinds,
            parts: Vec::new(),
            asked: VecDeque::new(),
            held: None,
            waited: ClaimWait { barrier: None, since: None, before: Duration::ZERO },
            is_claimed: false,
            old: BacklogHandling::Passed,
            has_ended: false,
            dropped: 0,
        }
    }

    /// The source is about to open these partitions. `claimed` is what the restored epoch claims of
    /// each.
    pub(crate) fn open<S: Source>(
        &mut self,
        partitions: &[Partition],
        claimed: &[u64],
        source: &mut S,
    ) {
        let parts = partitions.iter().zip(claimed);
        self.parts = parts.map(|(at, claimed)| PartitionClaim::new(at.clone(), *claimed)).collect();
        self.is_claimed = self.grows && claimed.contains(&EVERYTHING);
        if self.is_claimed {
            self.old = if source.skip_to_end() {
                BacklogHandling::Skipped
            } else {
                BacklogHandling::Dropped
            };
        }
    }

    /// The source has opened its partitions. It passes what was claimed before, if it can.
    pub(crate) fn skip<S: Source>(&mut self, source: &mut S) {
        if self.grows {
            return;
        }
        for (number, part) in self.parts.iter_mut().enumerate().filter(|_| !self.rewinds) {
            part.is_once = source.is_read_once(number as u32);
        }
        for (number, part) in self.parts.iter_mut().enumerate().filter(|(_, it)| it.limit > 0) {
            let passed = source.skip(number as u32, part.limit).min(part.limit);
            if passed == 0 {
                continue;
            }
            self.dropped += passed;
            (part.read, part.read_before) = (passed, passed);
            if passed == part.limit
                && let Some(at) = source.positions().into_iter().nth(number)
            {
                part.at_limit = at;
            }
        }
    }

    /// As [`Source::advance`], but only up to what epochs have claimed, and without what they had
    /// claimed before a failure.
    pub(crate) fn advance<S: Source>(
        &mut self,
        source: &mut S,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        let wait = Advance::Wait(cx.now + EPOCH_WAIT);
        if self.grows && !self.is_claimed {
            return Ok(wait);
        }
        for _ in 0..DROPPED_MAX {
            let found = match self.held.take() {
                Some(held) if !self.may_continue(&held) => {
                    self.held = Some(held);
                    return Ok(wait);
                }
                Some(held) => {
                    self.waited.end(cx.now);
                    held.found
                }
                None => source.advance(cx)?,
            };
            let number = match &found {
                Advance::Record => source.current().0.partition as usize,
                Advance::Malformed { partition, .. } => *partition as usize,
                Advance::Wait(until) => {
                    // A source that is busy may have more.
                    if *until > cx.now {
                        self.pass_old(source);
                    }
                    return Ok(found);
                }
                Advance::NewPartition(name) => {
                    // An input that grows is claimed as a whole.
                    if !self.grows {
                        let at = Partition { name: name.clone(), position: None, done: false };
                        let is_once = !self.rewinds && source.is_read_once(self.parts.len() as u32);
                        self.parts.push(PartitionClaim { is_once, ..PartitionClaim::new(at, 0) });
                    }
                    return Ok(found);
                }
                Advance::End if !self.grows && !self.has_ended => {
                    self.held = Some(HeldAdvance { found, partition: None });
                    return Ok(wait);
                }
                Advance::PartitionEnd(partition) => {
                    // An epoch can claim more than a partition has.
                    if let Some(part) = self.parts.get_mut(*partition as usize) {
                        part.drop_until = part.drop_until.min(part.read);
                    }
                    return Ok(found);
                }
                Advance::End => return Ok(found),
            };
            if self.grows {
                if self.old != BacklogHandling::Dropped {
                    return Ok(found);
                }
                self.dropped += 1;
                continue;
            }
            let Some(part) = self.parts.get_mut(number).filter(|part| !part.is_once) else {
                return Ok(found);
            };
            if part.read >= part.limit {
                self.held = Some(HeldAdvance { found, partition: Some(number) });
                self.waited.since = Some(cx.now);
                return Ok(wait);
            }
            part.read += 1;
            if part.read == part.limit
                && let Some(at) = source.positions().into_iter().nth(number)
            {
                part.at_limit = at;
            }
            if part.read > part.drop_until {
                return Ok(found);
            }
            self.dropped += 1;
        }
        Ok(Advance::Wait(cx.now))
    }

    /// True if the source may have more to read, and waits for an epoch.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.held.is_some() || (self.grows && !self.is_claimed)
    }

    fn may_continue(&self, held: &HeldAdvance) -> bool {
        match held.partition {
            Some(number) => self.parts[number].read < self.parts[number].limit,
            None => self.has_ended,
        }
    }

    fn pass_old<S: Source>(&mut self, source: &S) {
        if source.is_caught_up() {
            self.old = BacklogHandling::Passed;
        }
    }

    /// What the epoch of this barrier claims of each partition. `partitions` are the positions of
    /// the source, and become those from which a task has to continue.
    pub(crate) fn claim<S: Source>(
        &mut self,
        order: SnapshotOrder,
        now: Time,
        partitions: &mut [Partition],
        source: &S,
    ) -> Vec<u64> {
        let is_last = order.last || order.stop;
        if self.grows {
            if self.old == BacklogHandling::Skipped {
                self.pass_old(source);
            }
            self.asked.push_back(PendingClaim {
                epoch: order.epoch,
                limits: Vec::new(),
                at_end: false,
            });
            let claim = if is_last && self.old == BacklogHandling::Passed { 0 } else { EVERYTHING };
            return partitions.iter().map(|it| if it.done { 0 } else { claim }).collect();
        }
        let held = self.held.as_ref().and_then(|held| held.partition);
        if let Some(number) = held {
            // The source has moved past this record, but the job has not read it.
            partitions[number] = self.parts[number].at_limit.clone();
        }
        if !is_last {
            self.ask(order.epoch, now, held, partitions);
        }
        let claim = |(part, partition): (&PartitionClaim, &Partition)| match partition.done {
            true => 0,
            false if is_last => part.drop_until.saturating_sub(part.read),
            false => part.asked - part.read,
        };
        self.parts.iter().zip(&*partitions).map(claim).collect()
    }

    /// Raises the limits by as much as the source probably reads until the next epoch commits.
    fn ask(&mut self, epoch: Epoch, now: Time, held: Option<usize>, partitions: &[Partition]) {
        let times = self.waited.times(now);
        let all: u64 = self.parts.iter().map(|part| part.read - part.read_before).sum();
        let is_begun = |part: &&PartitionClaim| part.read_before == 0 && part.read > 0;
        let begun = self.parts.iter().filter(is_begun).count();
        let mut ahead = AHEAD_MIN.max(begun * CLAIMED_TIMES as usize);
        for (number, part) in self.parts.iter_mut().enumerate() {
            let read = part.read - part.read_before;
            part.read_before = part.read;
            if part.is_once || partitions.get(number).is_none_or(|partition| partition.done) {
                continue;
            }
            let is_next = part.read == 0 && ahead > 0;
            ahead -= usize::from(is_next);
            let wanted = match read {
                0 if held == Some(number) || is_next => all * times,
                0 => continue,
                read => read * times,
            };
            part.asked = part.asked.max(part.read + wanted.max(CLAIMED_MIN));
        }
        let limits = self.parts.iter().map(|part| part.asked).collect();
        let at_end = self.held.as_ref().is_some_and(|held| held.partition.is_none());
        self.asked.push_back(PendingClaim { epoch, limits, at_end });
    }

    /// This epoch has committed, and with it its claims.
    pub(crate) fn committed(&mut self, epoch: Epoch) {
        while self.asked.front().is_some_and(|asked| asked.epoch <= epoch) {
            let Some(PendingClaim { limits, at_end, .. }) = self.asked.pop_front() else { return };
            self.is_claimed |= self.grows;
            self.has_ended |= at_end;
            for (part, limit) in self.parts.iter_mut().zip(limits) {
                part.limit = limit;
            }
        }
    }

    /// Says how many records were dropped, after a run of them.
    pub(crate) fn notice(&mut self, source: &str) -> Option<String> {
        let is_dropping = self.old == BacklogHandling::Dropped
            || self.parts.iter().any(|part| part.read > 0 && part.read < part.drop_until);
        if self.dropped == 0 || is_dropping {
            return None;
        }
        let dropped = core::mem::take(&mut self.dropped);
        Some(format!(
            "after a failure, the source `{source}` has skipped {dropped} records: the job runs at \
             most once, and may have processed them before"
        ))
    }
}

/// The last byte of a position that has a claim.
const WITH_CLAIM: u8 = 3;

/// Adds a claim to the position of a partition: the claim as `u64`, and whether there was a
/// position before it.
pub(crate) fn put_claim(partition: &mut Partition, claim: u64) {
    if claim == 0 {
        return;
    }
    let has_position = partition.position.is_some();
    let position = partition.position.get_or_insert_default();
    position.extend_from_slice(&claim.to_le_bytes());
    position.extend_from_slice(&[u8::from(has_position), WITH_CLAIM]);
}

/// Takes the claim away from a position; 0 if it has none.
pub(crate) fn take_claim(partition: &mut Partition) -> u64 {
    let Some(position) = &mut partition.position else { return 0 };
    let Some((rest, [claim @ .., has_position, WITH_CLAIM])) = position.split_last_chunk::<10>()
    else {
        return 0;
    };
    let (rest, has_position, claim) = (rest.len(), *has_position != 0, u64::from_le_bytes(*claim));
    position.truncate(rest);
    if !has_position {
        partition.position = None;
    }
    claim
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::collection::vec as any_vec;
    use proptest::prelude::*;

    use super::*;
    use crate::api::files::{FileInfo, Files};
    use crate::api::record::Meta;
    use crate::request::IoError;
    use crate::time::{EventTime, Time, WallTime};

    struct NoFiles;

    impl Files for NoFiles {
        fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
            Ok(Vec::new())
        }

        fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
            Ok(FileInfo { path: path.into(), len: 0, identity: 0, version: 0 })
        }

        fn read_at(&mut self, _: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
            Ok(0)
        }
    }

    /// Reads numbers from partitions of this length, one after the other or in turn.
    struct Numbers {
        len: u64,
        in_turn: bool,
        /// It passes this many records at most without reading them.
        passes: u64,
        parts: Vec<(Partition, u64)>,
        part: usize,
    }

    impl Source for Numbers {
        type Out = u64;

        fn open(&mut self, parts: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
            let next = |at: &Partition| at.position.as_ref().map_or(0, |next| u64::from(next[0]));
            self.parts = parts.iter().map(|at| (at.clone(), next(at))).collect();
            Ok(())
        }

        fn skip(&mut self, partition: u32, records: u64) -> u64 {
            let next = &mut self.parts[partition as usize].1;
            let passed = records.min(self.passes).min(self.len - *next);
            *next += passed;
            passed
        }

        fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
            for _ in 0..=self.parts.len() {
                if self.in_turn || self.parts[self.part].0.done {
                    self.part = (self.part + 1) % self.parts.len();
                }
                let (at, next) = &mut self.parts[self.part];
                if *next < self.len {
                    *next += 1;
                    return Ok(Advance::Record);
                }
                if !at.done {
                    at.done = true;
                    return Ok(Advance::PartitionEnd(self.part as u32));
                }
            }
            Ok(Advance::End)
        }

        fn current(&self) -> (Meta, u64) {
            let number = self.part as u64 * self.len + self.parts[self.part].1 - 1;
            (Meta { at: EventTime::MIN, partition: self.part as u32 }, number)
        }

        fn positions(&self) -> Vec<Partition> {
            let position = |(at, next): &(Partition, u64)| Partition {
                position: Some(vec![*next as u8]),
                ..at.clone()
            };
            self.parts.iter().map(position).collect()
        }
    }

    /// A source with its claims, and what it has given.
    struct Reader {
        source: Numbers,
        claims: ReadClaims,
        has_ended: bool,
    }

    impl Reader {
        fn open(like: (u64, bool, u64), mut partitions: Vec<Partition>) -> Self {
            let claimed: Vec<u64> = partitions.iter_mut().map(take_claim).collect();
            let (len, in_turn, passes) = like;
            let mut source = Numbers { len, in_turn, passes, parts: Vec::new(), part: 0 };
            let mut claims = ReadClaims::new(false, true);
            claims.open(&partitions, &claimed, &mut source);
            with_context(|cx| source.open(&partitions, cx)).unwrap();
            claims.skip(&mut source);
            Self { source, claims, has_ended: false }
        }

        /// Gives up to this many records.
        fn read(&mut self, most: usize, given: &mut Vec<u64>) {
            let mut left = most;
            while left > 0 && !self.has_ended {
                match with_context(|cx| self.claims.advance(&mut self.source, cx)).unwrap() {
                    Advance::Record => given.push(self.source.current().1),
                    Advance::PartitionEnd(_) => continue,
                    Advance::End => self.has_ended = true,
                    _ => return,
                }
                left -= 1;
            }
        }

        fn snapshot(&mut self, epoch: u64, stop: bool) -> Vec<Partition> {
            let order = SnapshotOrder { epoch: Epoch(epoch), base: None, last: false, stop };
            let mut partitions = self.source.positions();
            let claims = self.claims.claim(order, Time::ZERO, &mut partitions, &self.source);
            partitions.iter_mut().zip(claims).for_each(|(at, claim)| put_claim(at, claim));
            partitions
        }
    }

    fn with_context<R>(call: impl FnOnce(&mut SourceContext<'_>) -> R) -> R {
        call(&mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut NoFiles })
    }

    fn partitions(count: usize) -> Vec<Partition> {
        let new = |number| Partition { name: format!("{number}"), position: None, done: false };
        (0..count).map(new).collect()
    }

    #[derive(Clone, Debug)]
    enum Step {
        Read(usize),
        Snapshot,
        /// The last snapshot becomes a committed epoch; true if the source hears of it.
        Commit(bool),
        Crash,
        Stop,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            4 => (1..400_usize).prop_map(Step::Read),
            3 => Just(Step::Snapshot),
            3 => any::<bool>().prop_map(Step::Commit),
            1 => Just(Step::Crash),
            1 => Just(Step::Stop),
        ];
        any_vec(step, 0..80)
    }

    #[test]
    fn more_is_claimed_for_a_source_that_had_to_wait() {
        let mut waited = ClaimWait::default();
        let at = |millis| Time::ZERO + Duration::from_millis(millis);
        assert_eq!(waited.times(at(0)), 3);
        waited.since = Some(at(50));
        assert_eq!(waited.times(at(100)), 6);
        waited.end(at(160));
        assert_eq!(waited.times(at(200)), 7, "it has read for 40 ms of 100");
        assert_eq!(waited.times(at(300)), 3);
        waited.since = Some(at(300));
        assert_eq!(waited.times(at(400)), CLAIMED_TIMES_MAX);
    }

    #[test]
    fn the_user_hears_how_many_records_were_skipped() {
        for passes in [0, 30, 300] {
            let mut before = Reader::open((100, false, 0), partitions(1));
            let committed = before.snapshot(1, false);
            let mut reader = Reader::open((100, false, passes), committed);
            reader.read(usize::MAX, &mut Vec::new());
            let notice = reader.claims.notice("numbers").expect("records were skipped");
            assert!(notice.contains("`numbers` has skipped 100 records"), "{notice}");
            assert_eq!(reader.claims.notice("numbers"), None);
        }
    }

    proptest! {
        #[test]
        fn no_record_is_given_twice_and_only_a_crash_loses_any(
            len in 0..250_u64, count in 1..8_usize, in_turn: bool, passes in 0..300_u64,
            steps in steps(),
        ) {
            let like = (len, in_turn, passes);
            let mut reader = Reader::open(like, partitions(count));
            let (mut given, mut epoch, mut has_crashed) = (Vec::new(), 0, false);
            let (mut taken, mut committed) = (None, partitions(count));
            for step in steps {
                match step {
                    Step::Read(most) => reader.read(most, &mut given),
                    Step::Snapshot => {
                        epoch += 1;
                        taken = Some(reader.snapshot(epoch, false));
                    }
                    Step::Commit(is_heard) => {
                        let Some(taken) = taken.take() else { continue };
                        committed = taken;
                        if is_heard {
                            reader.claims.committed(Epoch(epoch));
                        }
                    }
                    Step::Crash => {
                        has_crashed = true;
                        taken = None;
                        reader = Reader::open(like, committed.clone());
                    }
                    Step::Stop => {
                        epoch += 1;
                        taken = None;
                        committed = reader.snapshot(epoch, true);
                        reader = Reader::open(like, committed.clone());
                    }
                }
            }
            // From here on nothing fails, and the source reads everything that is left.
            while !reader.has_ended {
                epoch += 1;
                let _ = reader.snapshot(epoch, false);
                reader.claims.committed(Epoch(epoch));
                reader.read(usize::MAX, &mut given);
            }
            let all = given.len();
            given.sort_unstable();
            given.dedup();
            prop_assert_eq!(given.len(), all, "a record was given twice");
            if !has_crashed {
                prop_assert_eq!(all as u64, len * count as u64);
            }
        }
    }
}
