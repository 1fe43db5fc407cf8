//! Entries that have to be written again before the task can continue: those of sorted runs with
//! other types, those that the operator has to repair, and those that lie in the window tables.
//!
//! They come in any order, so a key may be in memory only in part. No record and no timer runs
//! meanwhile. Whenever the memory is full, a flush writes all of it, and all of it is dropped.

use alloc::string::ToString;
use alloc::vec::Vec;

use super::super::error::TaskError;
use super::reading::unreadable;
use super::{LoadDecision, LsmBackend, LsmContext};
use crate::dataplane::flow::state::lsm::{LsmTree, ReadCoverage};
use crate::dataplane::flow::state::{SnapshotReader, undecodable};

/// Sorted runs from which entries are imported.
pub(super) struct ImportSource {
    pub(super) tree: LsmTree,
    /// The snapshot that names their types.
    pub(super) types: Vec<u8>,
    /// The next hash to read; none after the last one.
    pub(super) next: Option<u64>,
}

#[derive(Default)]
pub(super) struct RunImport {
    /// None if the entries are in memory.
    pub(super) source: Option<ImportSource>,
    /// A flush waits for this many entries. Otherwise a memory that is full from the beginning
    /// would give a sorted run for each slice.
    pub(super) least: usize,
    /// The sorted runs have other entries, so those in memory cannot wait for a full flush.
    pub(super) has_others: bool,
    /// A flush has got what is in memory.
    pub(super) is_flush: bool,
    pub(super) has_all: bool,
}

impl LsmBackend {
    /// Takes a step of the import. None unless the task is importing.
    pub(super) fn import_step(
        &mut self,
        cx: &mut LsmContext<'_>,
    ) -> Result<Option<LoadDecision>, TaskError> {
        let is_behind = self.import.is_some() && self.is_behind_with_compactions(cx);
        let Some(import) = &mut self.import else { return Ok(None) };
        if self.flush.is_some() {
            return Ok(Some(LoadDecision::Waits));
        }
        if core::mem::take(&mut import.is_flush) {
            cx.evict_all();
            import.has_others = true;
            self.import.take_if(|import| import.has_all);
            return Ok(Some(LoadDecision::Again));
        }
        if is_behind {
            return Ok(Some(LoadDecision::Waits));
        }
        let slice = cx.limits.slice;
        match &mut import.source {
            None => import.has_all = cx.cache().move_entries(slice) == 0,
            Some(source) => {
                if let Some(answer) = self.load.take_answer(&mut source.tree)?
                    && let ReadCoverage::Range(_, last) = *answer.covers()
                {
                    let entries = answer.entries().map_err(|reason| unreadable(&reason))?;
                    let types = SnapshotReader::open(&source.types)
                        .map_err(|it| unreadable(&it.to_string()))?;
                    cx.cache().load(&entries, Some(&types)).map_err(undecodable)?;
                    cx.logic.repair();
                    source.next = last.checked_add(1);
                }
                if let Some(next) = source.next.filter(|_| !self.load.is_open()) {
                    let read =
                        source.tree.read_range(None, (next, u64::MAX), cx.limits.range_bytes);
                    self.load.start(read, || cx.snapshots.new_token());
                }
                import.has_all = source.next.is_none();
            }
        }
        let RunImport { least, has_others, has_all, .. } = *import;
        let is_full = self.memory_used(cx) > cx.limits.share && cx.cache().entries() > least;
        self.needs_full = true;
        self.eviction.has_evicted |= is_full;
        if is_full || has_all && has_others {
            self.import.iter_mut().for_each(|import| import.is_flush = true);
            self.begin_flush(None, cx);
        } else if has_all {
            self.import = None;
        }
        Ok(Some(self.after_load()))
    }
}
