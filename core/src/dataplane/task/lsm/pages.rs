//! A task's part in the pages of large keys: when keys are split, and how calls read them.

use alloc::format;
use core::ops::Range;

use super::super::error::TaskError;
use super::super::{Task, World};
use super::reading::unreadable;
use super::{LsmBackend, LsmContext};
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::state::pages::{PageError, PageReader};
use crate::dataplane::flow::state::undecodable;
use crate::protocol::message::ErrorKind;

/// A split changes its keys, so only a flush lets them go. If one key group has large keys, this
/// fraction of all groups is split with it, and shares that flush.
const GROUPS_PER_SPLIT: usize = 16;

const NO_READER: &str = "its state has large keys in pages, and this driver cannot read them; \
                         implement `Guard::blocking_ranges`";

impl From<PageError> for TaskError {
    fn from(error: PageError) -> Self {
        match error {
            PageError::Damaged(reason) => unreadable(&reason),
            PageError::Undecodable(malformed) => undecodable(malformed).into(),
            PageError::Unavailable(reason) => Self {
                kind: ErrorKind::Unavailable,
                reason: format!(
                    "a part of a large key cannot be read from the checkpoint store: {reason}; the \
                     job can continue from its last epoch when the store answers"
                ),
            },
        }
    }
}

impl LsmBackend {
    /// True if the operator has to split keys of these groups, before anything else happens.
    pub(super) fn find_large_keys(groups: Range<usize>, cx: &mut LsmContext<'_>) -> bool {
        let limits = cx.limits.paging;
        cx.reads_pages && groups.filter(|it| cx.logic.find_large_keys(*it, limits)).count() > 0
    }

    /// The same for a group that is swept next.
    pub(super) fn splits_before_sweep(
        group: usize,
        is_urgent: bool,
        cx: &mut LsmContext<'_>,
    ) -> bool {
        let residents = cx.cache().residents();
        let all = residents.own_groups().len();
        let splits = !residents.only_ages_many(group, is_urgent)
            && Self::find_large_keys(group..group + 1, cx);
        if splits {
            Self::find_large_keys(group + 1..all.min(group + all / GROUPS_PER_SPLIT), cx);
        }
        splits
    }
}

impl<F: Faults> Task<F> {
    /// Lets the operator read pages until [`Self::take_tree_back`]. False if it has none.
    fn lend_tree(&mut self, world: &World<'_>) -> Result<bool, TaskError> {
        let Some(backend) = &mut self.large.backend else { return Ok(false) };
        if self.large.store.is_none() {
            self.large.store = world.guard.blocking_ranges();
        }
        let Some(pages) = self.logic.cache().and_then(|it| it.pages()) else { return Ok(false) };
        pages.reader = Some(PageReader {
            store: self.large.store.clone().ok_or_else(|| TaskError::lasting(NO_READER.into()))?,
            tree: core::mem::take(&mut backend.tree),
            limits: self.large.limits.paging,
            is_last_pass: backend.pass.is_at_end()
                && self.large.bug != Some(Fault::LastPassForgetsPage),
            bug: self.large.bug,
            loads: 0,
            bytes: 0,
            aside: None,
            failure: None,
        });
        Ok(true)
    }

    /// Fails if a read has failed, whatever the call has made of that.
    fn take_tree_back(&mut self) -> Result<(), TaskError> {
        let reader = self.logic.cache().and_then(|cache| cache.pages()?.reader.take());
        let Some((backend, reader)) = self.large.backend.as_mut().zip(reader) else {
            return Ok(());
        };
        backend.tree = reader.tree;
        backend.loads += reader.loads as u64;
        // Timers have paid for their pages, so only a batch takes from the turn of the records.
        backend.turns.note_load(if self.work.is_some() { reader.loads } else { 0 });
        reader.failure.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Runs code of the operator that may read pages.
    pub(in crate::dataplane::task) fn with_pages<R>(
        &mut self,
        world: &mut World<'_>,
        call: impl FnOnce(&mut Self, &mut World<'_>) -> R,
    ) -> Result<R, TaskError> {
        let is_lent = self.lend_tree(world)?;
        let result = call(self, world);
        if is_lent {
            self.take_tree_back()?;
        }
        Ok(result)
    }
}
