//! The files in `.staged` that a task no longer needs, and when it may remove them.

use std::collections::BTreeMap;

use gear_core::api::sink::IoQueue;
use gear_core::effect::IoRequest;
use gear_core::id::Epoch;

/// Files that recovery has copied, leftovers of earlier starts, and receipts. Each stays until the
/// checkpoint store retains no epoch that names it, so that the job can fall back by one epoch.
#[derive(Debug, Default)]
pub(super) struct Superseded {
    /// For each path, the first epoch whose sink state does not name it; `None` before its barrier.
    files: BTreeMap<String, Option<Epoch>>,
    /// The epoch that has committed last.
    committed: Option<Epoch>,
    /// The epoch that makes all output visible, after which no other one commits.
    last: Option<Epoch>,
}

impl Superseded {
    pub(super) fn extend(&mut self, paths: impl IntoIterator<Item = String>) {
        self.files.extend(paths.into_iter().map(|path| (path, None)));
    }

    /// Takes over the files of the writer of another folder.
    pub(super) fn adopt(&mut self, other: &mut Self) {
        self.files.extend(std::mem::take(&mut other.files));
    }

    /// The sink state of this epoch is being saved.
    pub(super) fn on_barrier(&mut self, epoch: Epoch, is_last: bool) {
        self.files.values_mut().for_each(|since| _ = since.get_or_insert(epoch));
        self.last = self.last.or(is_last.then_some(epoch));
    }

    /// Removes what is due now that this epoch has committed.
    pub(super) fn on_commit(&mut self, epoch: Epoch, io: &mut IoQueue) {
        let is_last = self.last.is_some_and(|last| last <= epoch);
        let before = self.committed.replace(epoch).filter(|before| *before < epoch);
        let until = if is_last { Some(epoch) } else { before };
        for (path, _) in self.files.extract_if(.., |_, since| since.is_some() && *since <= until) {
            io.submit(IoRequest::Remove { path });
        }
    }
}
