//! A task begins with the heads of its chains. It reads nothing else before it is ready.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use super::import::{Import, Source};
use super::{Large, LsmBackend};
use crate::fault::Fault;
use crate::flow::logic::Logic;
use crate::flow::state::lsm::{ByClock, EVENT, Head, LsmTree, WALL};

/// What the heads have said that a task has read so far.
pub(super) struct Heads {
    tree: LsmTree,
    /// The key groups of each.
    groups: Vec<Range<u32>>,
    done: ByClock<i64>,
    /// The snapshot of the last one.
    types: Vec<u8>,
}

impl Large {
    /// Takes a head whose snapshot the operator has restored.
    pub(crate) fn restore(&mut self, mut head: Head, logic: &mut dyn Logic) {
        let Some(cache) = logic.cache() else { return };
        let heads = self.heads.get_or_insert_with(|| {
            let (tree, done) = (LsmTree::new([i64::MIN; 2]), [i64::MAX; 2]);
            Box::new(Heads { tree, groups: Vec::new(), done, types: Vec::new() })
        });
        heads.groups.push(head.groups.clone());
        heads.done = [EVENT, WALL].map(|clock| heads.done[clock].min(head.done[clock]));
        heads.types = core::mem::take(&mut head.snapshot);
        if let Some((expiry, history)) = cache.lazy_expiry().zip(head.history.take()) {
            expiry.restore(history);
        }
        let own = cache.residents().all_hashes();
        heads.tree.restore(head, own);
        if self.bug == Some(Fault::IgnorePartRange) {
            heads.tree.widen(own);
        }
    }

    /// All chains have been read. True if the state is in an LSM tree.
    pub(crate) fn restored(&mut self, logic: &mut dyn Logic) -> bool {
        let has_gap = logic.has_gap_to_mend();
        let (Some(heads), Some(cache)) = (self.heads.take(), logic.cache()) else {
            return self.backend.is_some();
        };
        let Heads { mut tree, groups, done, types } = *heads;
        tree.tidy();
        cache.begin_lsm(self.bug);
        cache.residents().is_starting = true;
        let backend = if cache.converts() || has_gap {
            let source = Some(Source { tree, types, next: Some(0) });
            LsmBackend::new(
                LsmTree::new([i64::MIN; 2]),
                Some(Import { source, ..Import::default() }),
            )
        } else {
            groups.into_iter().for_each(|groups| cache.residents().set_absent(groups));
            // After scaling, another chain may have had a small state. No sorted run has its
            // entries, and its clocks may have been behind those of the heads.
            let import =
                (cache.entries() > 0).then(|| Import { has_others: true, ..Import::default() });
            for (clock, done) in done.into_iter().enumerate() {
                tree.seek(clock, if import.is_some() { i64::MIN } else { done });
            }
            LsmBackend::new(tree, import)
        };
        // The first step goes back to the restored clocks, which would hide these seeded bugs.
        let trusts_head = matches!(self.bug, Some(Fault::WakesDoneAhead | Fault::HeadAfterBarrier));
        let asked = if trusts_head { [i64::MIN; 2] } else { backend.asked };
        self.backend = Some(Box::new(LsmBackend { asked, ..backend }));
        true
    }
}
