//! Makes sure that the log behind a position is still the one that the job has read.
//!
//! A disk image keeps its timeline and its slot, and soon its log is as long as the lost one. But
//! that slot is behind. So a stream begins at the last transaction that the job has got, which has
//! to come again, and no other change may follow before the position.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::decoder::WalEvent;
use super::kept::SlotState;
use super::position::{Lsn, Position};

/// Missing changes that only a stream shows. The next read acts on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamGap {
    OtherHistory,
    /// A change is older than the publication, which pgoutput looks up as of each change.
    YoungerPublication,
}

/// Where the stream for a position begins.
pub(super) fn start_of(position: &Position) -> Lsn {
    // A release has not noted up to where it has skipped the changes of a slot.
    let is_unknown = position.open.0 == Lsn(0) && position.kept.slot != SlotState::Intact;
    if is_unknown { position.lsn } else { position.open.0.min(position.lsn) }
}

/// Compares the beginning of a stream with its position.
pub(super) struct HistoryCheck {
    /// The commit that has yet to come again.
    expected: Option<Lsn>,
    until: Lsn,
    /// Until then the slot must not move, or the next start could not tell any more.
    pub(super) has_passed: Arc<AtomicBool>,
}

impl HistoryCheck {
    /// The slot has forgotten all before `confirmed`.
    pub(super) fn new(position: &Position, confirmed: Lsn) -> Self {
        let (commit, changes) = position.open;
        let expected = (changes > 0 && commit >= confirmed).then_some(commit);
        Self { expected, until: position.lsn, has_passed: Arc::default() }
    }

    /// A message is of the transaction with this commit.
    #[inline]
    pub(super) fn note(&mut self, commit: Option<Lsn>) {
        self.expected.take_if(|expected| Some(*expected) == commit);
    }

    /// True if the stream, which has reached this place with these events, is of another log.
    pub(super) fn differs(&self, reached: Lsn, events: &[WalEvent<'_>]) -> bool {
        if self.has_passed.load(Ordering::Relaxed) {
            return false;
        }
        let is_unknown =
            |it: &WalEvent<'_>| matches!(it, WalEvent::Changed(it) if it.open.0 < self.until);
        let differs = self.expected.is_some_and(|it| it < reached) || events.iter().any(is_unknown);
        let is_over = self.expected.is_none() && reached >= self.until;
        self.has_passed.store(is_over && !differs, Ordering::Relaxed);
        differs
    }
}
