//! The first snapshot of a source that reads tables. For the table of a join as of a time, all that
//! a stream holds at the job's first start counts as such a snapshot too.
//!
//! Its rows come in the order of their keys, so it holds the watermark back until it is over. The
//! positions say so, and a task that is restored in a later snapshot holds nothing back.

use super::SourceLogic;
use super::feeding::TableLoad;
use crate::api::source::Source;
use crate::dataplane::flow::chain::push::Push;

/// What a source task has to do about its first snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FirstSnapshot {
    /// It is being read.
    pub(super) lasts: bool,
    /// The source is the table of a join as of a time.
    pub(super) is_joined: bool,
    /// For that join, its rows hold from the beginning of time.
    pub(super) is_backdated: bool,
}

impl FirstSnapshot {
    /// True while rows may get the earliest time.
    #[inline(always)]
    pub(super) const fn backdates(self) -> bool {
        self.lasts && self.is_backdated
    }
}

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    /// The source has been opened. `is_first` is false if it has continued behind that snapshot.
    pub(super) fn begin_first_snapshot(&mut self, is_first: bool) {
        // For files that end, the app master chooses the order.
        let is_table = self.first_snapshot.is_joined && (self.is_stream || self.discovers);
        let is_in_snapshot = is_first && (is_table || self.source.is_in_snapshot() == Some(true));
        if let Some(clocks) = self.next.clocks().filter(|it| is_in_snapshot && it.follows_records())
        {
            (0..clocks.count()).for_each(|partition| clocks.set_unsorted(partition));
            self.first_snapshot.lasts = true;
        }
        if is_first && is_table {
            self.table_load = Some(TableLoad::of((0..self.partitions.len() as u32).collect()));
        }
    }

    /// Lets the watermark follow the records as soon as the snapshot is over.
    pub(super) fn check_first_snapshot(&mut self) {
        if self.first_snapshot.lasts
            && self.table_load.is_none()
            && self.source.is_in_snapshot() != Some(true)
            && let Some(clocks) = self.next.clocks()
        {
            self.first_snapshot.lasts = false;
            clocks.release_unsorted(|_| !self.in_any_order);
            clocks.backdate(None);
        }
    }
}
