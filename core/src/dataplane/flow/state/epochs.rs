//! The epochs of a storage, and which tombstones it still needs.

use core::ops::Range;

use super::group::WriteStamp;
use super::snapshot::SectionHead;
use crate::api::state::State;
use crate::id::Epoch;

const TOO_MANY: &str = "invariant: a task sees fewer than 2^32 epochs";

/// Which old contents the active scan needs from the part of the table that it has not reached.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanNeeds {
    /// The epoch that ended at the barrier.
    pub(super) epoch: WriteStamp,
    /// The snapshot leaves out what was last written in this epoch or before. Without a base, it
    /// is a full one, which has no tombstones.
    pub(super) base: Option<WriteStamp>,
}

impl ScanNeeds {
    #[inline(always)]
    pub(super) const fn wants_value(self, stamp: WriteStamp) -> bool {
        stamp <= self.epoch && self.may_have_change(stamp)
    }

    #[inline(always)]
    pub(super) const fn wants_tombstone(self, stamp: WriteStamp) -> bool {
        self.base.is_some() && self.wants_value(stamp)
    }

    /// What was added to a value since the base, if nothing else has changed in it.
    #[inline(always)]
    pub(super) fn growth<V: State>(self, value: &V) -> Option<V> {
        value.growth_since(self.base?)
    }

    /// True if something with this stamp may hold a change that the snapshot has to write.
    pub(super) const fn may_have_change(self, stamp: WriteStamp) -> bool {
        match self.base {
            Some(base) => stamp > base,
            None => true,
        }
    }
}

/// Counts epochs as stamps, from the one that was restored.
pub(super) struct EpochStamps {
    /// The epoch with the stamp 0: the one that was restored, or epoch 0. Flushes have stamps, too,
    /// so after many of them it can lie before epoch 0. It wraps around then.
    pub(super) origin: Epoch,
    /// The epoch to which writes belong.
    pub(super) open: WriteStamp,
    committed: WriteStamp,
    /// The base of the last snapshot. Tombstones since then are kept.
    floor: Option<WriteStamp>,
    /// Tombstones up to here may have been freed: a snapshot with an older base has to be full.
    pub(super) forgotten: WriteStamp,
}

impl EpochStamps {
    pub(super) const fn new() -> Self {
        Self { origin: Epoch(0), open: 1, committed: 0, floor: None, forgotten: 0 }
    }

    fn stamp(&self, epoch: Epoch) -> WriteStamp {
        WriteStamp::try_from(self.since_origin(epoch).max(0)).expect(TOO_MANY)
    }

    const fn since_origin(&self, epoch: Epoch) -> i64 {
        epoch.0.wrapping_sub(self.origin.0).cast_signed()
    }

    pub(super) const fn epoch(&self, stamp: WriteStamp) -> Epoch {
        Epoch(self.origin.0.wrapping_add(stamp as u64))
    }

    /// The barrier of `epoch` has come. Gives what its snapshot has to write.
    pub(super) fn end_epoch(&mut self, epoch: Epoch, base: Option<Epoch>) -> ScanNeeds {
        assert!(epoch >= self.epoch(self.open), "{epoch} has ended before");
        assert!(base.is_none_or(|base| base < epoch), "a snapshot's base is an earlier epoch");
        let known = base.filter(|base| self.since_origin(*base) >= i64::from(self.forgotten));
        let ended = self.stamp(epoch);
        self.floor = base.map(|base| self.stamp(base));
        self.open = ended.checked_add(1).expect(TOO_MANY);
        ScanNeeds { epoch: ended, base: known.map(|base| self.stamp(base)) }
    }

    /// A flush begins. Gives what it has to write: everything, or what has changed since the last.
    pub(super) fn flush(&mut self, is_full: bool) -> ScanNeeds {
        let ended = self.open;
        self.open = ended.checked_add(1).expect(TOO_MANY);
        ScanNeeds { epoch: ended, base: (!is_full).then_some(ended - 1) }
    }

    /// Stamps count epochs again, and this one is open. Its snapshot has to be a full one.
    pub(super) const fn set_open(&mut self, epoch: Epoch) {
        self.origin = Epoch(epoch.0.wrapping_sub(self.open as u64));
    }

    pub(super) fn commit(&mut self, epoch: Epoch) {
        self.committed = self.committed.max(self.stamp(epoch).min(self.open - 1));
    }

    /// Tombstones up to here can be freed. The base of the last barrier counts as well as the last
    /// commit: the task may hear of a commit before it gets a barrier that was started without
    /// knowing of it, and the active scan needs the tombstones since its base.
    pub(super) fn tombstone_limit(&self) -> WriteStamp {
        self.floor.map_or(self.committed, |floor| floor.min(self.committed))
    }

    pub(super) fn section_head<'a>(
        &self,
        name: &'a str,
        wanted: ScanNeeds,
        groups: Range<u32>,
        total_groups: u32,
    ) -> SectionHead<'a> {
        let (epoch, base) = (self.epoch(wanted.epoch), wanted.base.map(|base| self.epoch(base)));
        SectionHead { name, epoch, base, groups, total_groups }
    }
}
