//! A task begins with the manifests of its chains. It reads nothing else before it is ready.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use super::import::{ImportSource, RunImport};
use super::{LsmBackend, SpillingState};
use crate::common::fault::Fault;
use crate::dataplane::flow::logic::Logic;
use crate::dataplane::flow::state::lsm::{ByClock, EVENT, LsmTree, Manifest, WALL};

/// What the manifests have said that a task has read so far.
pub(super) struct RestoredManifests {
    tree: LsmTree,
    /// The key groups of each.
    groups: Vec<Range<u32>>,
    done: ByClock<i64>,
    /// The snapshot of the last one.
    types: Vec<u8>,
}

impl SpillingState {
    /// Takes a manifest whose snapshot the operator has restored.
    pub(crate) fn restore(&mut self, mut manifest: Manifest, logic: &mut dyn Logic) {
        let Some(cache) = logic.cache() else { return };
        let manifests = self.manifests.get_or_insert_with(|| {
            let (tree, done) = (LsmTree::new([i64::MIN; 2]), [i64::MAX; 2]);
            Box::new(RestoredManifests { tree, groups: Vec::new(), done, types: Vec::new() })
        });
        if manifest.has_pages {
            cache.expect_pages();
        }
        manifests.groups.push(manifest.groups.clone());
        manifests.done = [EVENT, WALL].map(|clock| manifests.done[clock].min(manifest.done[clock]));
        manifests.types = core::mem::take(&mut manifest.snapshot);
        if let Some((expiry, history)) = cache.lazy_expiry().zip(manifest.history.take()) {
            expiry.restore(history);
        }
        let own = cache.residents().all_hashes();
        manifests.tree.restore(manifest, own);
        if self.bug == Some(Fault::IgnorePartRange) {
            manifests.tree.widen_spans(own);
        }
    }

    /// All chains have been read. True if the state is in an LSM tree.
    pub(crate) fn finish_restore(&mut self, logic: &mut dyn Logic) -> bool {
        let has_gap = logic.has_gap_to_repair();
        let (Some(manifests), Some(cache)) = (self.manifests.take(), logic.cache()) else {
            return self.backend.is_some();
        };
        let RestoredManifests { mut tree, groups, done, types } = *manifests;
        tree.drop_unreferenced_files();
        cache.begin_lsm(self.bug);
        cache.residents().is_starting = true;
        let mut backend = if cache.converts() || has_gap {
            let source = Some(ImportSource { tree, types, next: Some(0) });
            LsmBackend::new(
                LsmTree::new([i64::MIN; 2]),
                Some(RunImport { source, ..RunImport::default() }),
            )
        } else {
            groups.into_iter().for_each(|groups| cache.residents().set_absent(groups));
            // After scaling, another chain may have had a small state. No sorted run has its
            // entries, and its clocks may have been behind those of the manifests.
            let import = (cache.entries() > 0)
                .then(|| RunImport { has_others: true, ..RunImport::default() });
            for (clock, done) in done.into_iter().enumerate() {
                tree.seek_timers(clock, if import.is_some() { i64::MIN } else { done });
            }
            LsmBackend::new(tree, import)
        };
        // The first step goes back to the restored clocks, which would hide these seeded bugs.
        let trusts_manifest =
            matches!(self.bug, Some(Fault::WakesDoneAhead | Fault::HeadAfterBarrier));
        if trusts_manifest {
            backend.timers.asked = [i64::MIN; 2];
        }
        self.backend = Some(Box::new(backend));
        true
    }
}
