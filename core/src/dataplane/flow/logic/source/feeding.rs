//! A source whose records become the rows of a table.
//!
//! It sends [`Item::Loaded`](crate::protocol::message::Item::Loaded) when it has read all that was
//! there at its start. That is how the table's task learns that the first contents are complete. If
//! readers wait for these, the source also begins no epoch before that: the barrier would block the
//! table's channel at each reader, until the barrier behind the waiting records has come, which it
//! never would.

use alloc::vec::Vec;

use super::SourceLogic;
use super::watermark::SourceAnswers;
use crate::api::source::Source;
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::logic::Logic;

/// What a source has to do with a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableFeeding {
    /// It feeds none.
    Nothing,
    /// It ends, and the readers of the table wait for that: an aggregate on the way emits only
    /// then.
    WholeInput,
    /// It reads what was there at its start, for which the readers of the table wait.
    FirstContents,
    /// No reader waits for it.
    Changes,
}

/// The partitions that a source has yet to read before it says that its table is loaded.
#[derive(Debug)]
pub(super) struct TableLoad {
    /// Those whose ends it has been asked for.
    asked: Vec<u32>,
    /// Those that it has opened or found since.
    pub(super) unasked: Vec<u32>,
}

impl TableLoad {
    pub(super) const fn of(partitions: Vec<u32>) -> Self {
        Self { asked: Vec::new(), unasked: partitions }
    }
}

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    /// Tells the table if its first contents are complete. False while they are not.
    pub(super) fn load_table(&mut self) -> bool {
        let Some(load) = &mut self.table_load else { return true };
        let answers = SourceAnswers::new(&self.source, &self.partitions, self.has_rested);
        while load.asked.pop_if(|partition| answers.is_read_through(*partition)).is_some() {}
        if !load.asked.is_empty() {
            return false;
        }
        if !load.unasked.is_empty() {
            load.asked = core::mem::take(&mut load.unasked);
            self.source.ask_for_ends(&load.asked);
            (self.has_rested, self.has_asked) = (false, true);
            return false;
        }
        // A followed table without any file is more likely a wrong path than an empty table.
        let is_awaited = self.holds_epochs() || self.first_snapshot.is_joined;
        let has_all_files = self.sequence.is_some() && self.discovers;
        if is_awaited && has_all_files && self.records == 0 && self.source.lacks_file() {
            return false;
        }
        self.table_load = None;
        if matches!(self.feeding, TableFeeding::FirstContents | TableFeeding::Changes) {
            self.feeding = TableFeeding::Changes;
            self.source.set_epochs_held(false);
            self.next.outputs().loaded();
        }
        true
    }
}
