//! The loop of an operator while some of its keys are not in memory.
//!
//! It first hashes the keys of the next records. It then processes the records in their order, as
//! far as their keys are present, and leaves it to the task to load the others. So an operator
//! waits only for the pages of large keys, and never sees a key without its state.

use alloc::string::{String, ToString};

use super::{ActiveCall, StatefulLogic, StatefulOperator, one_by_one};
use crate::api::record::{Meta, Record};
use crate::common::limits::KEYS_PER_LOAD;
use crate::dataplane::flow::chain::push::{Guard, Push, Quarantined, guarded, view_of};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::state::pages::PageReader;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{NeededHashes, ResidentKeys};
use crate::time::EventTime;

impl<S: StatefulOperator, P: Push<S::Out>> StatefulLogic<S, P> {
    fn residents(&mut self) -> Option<&mut ResidentKeys> {
        self.step.store_mut().cache().map(|cache| cache.residents())
    }

    pub(super) fn page_reader(&mut self) -> Option<&PageReader> {
        self.step.store_mut().cache()?.pages()?.reader.as_ref()
    }

    /// True if a panic has interrupted a move that cannot be undone.
    pub(super) fn was_moving_pages(&mut self) -> bool {
        self.step.store_mut().cache().and_then(|it| it.pages()).is_some_and(|it| it.is_moving)
    }

    /// True if the key of this record belongs to this task.
    pub(super) fn owns(&mut self, view: &<S::In as Record>::View<'_>) -> bool {
        let hash = self.step.key_hash(view);
        hash.zip(self.residents()).is_none_or(|(hash, residents)| residents.owns_hash(hash))
    }

    /// True while keys that are not in memory may have had something due at the start.
    pub(super) fn is_starting(&mut self) -> bool {
        self.residents().is_some_and(|residents| residents.is_starting)
    }

    /// Notes what a record needs that ends at this place of its batch. This runs code of the job.
    fn note_ahead(&mut self, end: usize, at: EventTime, view: &<S::In as Record>::View<'_>) {
        let (hash, times) = (self.step.key_hash(view), self.step.times(at, view));
        let may_overtake = self.step.may_overtake_timers(at);
        if let Some(residents) = self.step.store_mut().absent() {
            let mut needed =
                hash.map_or(NeededHashes::NOTHING, |it| residents.needed_hashes(it, &times));
            needed.may_overtake |= may_overtake;
            residents.ahead.push_back((end, needed));
        }
    }

    fn is_ahead(&mut self) -> bool {
        self.residents().is_some_and(|residents| !residents.ahead.is_empty())
    }

    /// Forgets the keys of the records before the cursor.
    pub(super) fn forget_done(&mut self, work: &Work) {
        if let Some(ResidentKeys { ahead, .. }) = self.residents() {
            ahead.drain(..ahead.partition_point(|(end, _)| *end <= work.cursor));
        }
    }

    /// Processes the next records whose keys are present. False if the task has to load or evict.
    #[inline(never)]
    pub(super) fn slice_of_present(
        &mut self,
        work: &mut Work,
        cx: &Cx<'_>,
    ) -> Result<bool, String> {
        if self.page_reader().is_some_and(PageReader::has_read_enough) {
            return Ok(false);
        }
        if !self.is_ahead() {
            self.running = ActiveCall::Key;
            let mut reader = work.batch.reader(work.cursor);
            for _ in 0..KEYS_PER_LOAD {
                let next = reader.next::<S::In>().map_err(|malformed| malformed.to_string())?;
                let Some((at, view)) = next else { break };
                self.note_ahead(work.batch.len() - reader.remaining(), at, &view);
            }
            self.running = ActiveCall::Other;
        }
        let most = self.emitted.slice;
        let most = self.step.store_mut().cache().map_or(most, |cache| cache.pass_backlog(most));
        self.emitted.slice = self.residents().map_or(most, |residents| residents.use_next(most));
        if self.emitted.slice == 0 {
            return Ok(false);
        }
        self.running = ActiveCall::Record;
        one_by_one(&mut self.step, work, &mut self.emitted, cx)?;
        self.forget_done(work);
        Ok(true)
    }

    /// A key function has panicked. The records before its own come first, and then it runs again.
    /// If it is at the cursor, it is repeated under the guard, and quarantined after another panic.
    pub(super) fn rerun_key(
        &mut self,
        work: &mut Work,
        guard: &mut dyn Guard,
    ) -> Result<(), String> {
        if self.is_ahead() {
            return Ok(());
        }
        let (at, view, behind) = work.batch.record_at::<S::In>(work.cursor)?;
        if let Err(panic) = guarded(guard, || self.note_ahead(behind, at, &view)) {
            self.quarantine::<S::In>(Meta { at, partition: work.channel }, &view, panic);
            work.cursor = behind;
        }
        Ok(())
    }

    /// False if the key of a record from the quarantine has to be loaded. It is the next one then.
    pub(super) fn has_key_of(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> bool {
        self.residents().into_iter().for_each(|residents| residents.ahead.clear());
        let view = view_of::<S::In>(entry).filter(|_| self.step.store_mut().absent().is_some());
        let Some(view) = view else { return true };
        guarded(guard, || self.note_ahead(usize::MAX, entry.at, &view)).is_err()
            || self.residents().is_none_or(|residents| !residents.lacks_next())
    }
}
