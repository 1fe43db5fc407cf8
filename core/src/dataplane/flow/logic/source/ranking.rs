//! The partitions of a source task in the order of their watermarks.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::clock::PartitionClocks;
use crate::time::EventTime;

/// The place of a partition in the order of reading: its watermark, then its number.
pub(super) type PartitionRank = (EventTime, u32);

/// The partitions that are neither idle nor done, lowest watermark first. To move one takes
/// logarithmic time, so a task can have thousands.
#[derive(Debug, Default)]
pub(super) struct PartitionRanking {
    ranks: BTreeSet<PartitionRank>,
    /// The watermark by which each partition is in `ranks`.
    watermarks: Vec<Option<EventTime>>,
}

impl PartitionRanking {
    /// Moves a partition to where its clock says.
    pub(super) fn update(&mut self, partition: u32, clocks: &PartitionClocks) {
        self.watermarks.resize(clocks.count() as usize, None);
        let Some(known) = self.watermarks.get_mut(partition as usize) else { return };
        let now = clocks.rank(partition);
        if *known == now {
            return;
        }
        if let Some(before) = core::mem::replace(known, now) {
            self.ranks.remove(&(before, partition));
        }
        self.ranks.extend(now.map(|at| (at, partition)));
    }

    pub(super) fn first(&self) -> Option<PartitionRank> {
        self.ranks.first().copied()
    }

    pub(super) fn last(&self) -> Option<PartitionRank> {
        self.ranks.last().copied()
    }

    pub(super) fn of(&self, partition: u32) -> Option<PartitionRank> {
        Some(((*self.watermarks.get(partition as usize)?)?, partition))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = PartitionRank> {
        self.ranks.iter().copied()
    }
}
