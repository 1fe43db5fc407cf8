//! What an executor remembers of other executors that it has lost.

use alloc::collections::VecDeque;
use alloc::string::String;

use crate::cluster::master::duties::EXECUTORS_PER_APP_MAX;
use crate::id::ExecutorId;

/// Most lost executors that are remembered. An app has no more at a time, so the masters have
/// replaced those that were lost earlier.
const REMEMBERED_MAX: usize = EXECUTORS_PER_APP_MAX as usize;

/// The executors that were lost last, and why. Every new app master gets this list. To tell it of
/// all that were lost in a year would hold it up.
#[derive(Debug, Default)]
pub(super) struct LostExecutors(VecDeque<(ExecutorId, String)>);

impl LostExecutors {
    /// Adds an executor. If there are too many, the one that was lost first is forgotten.
    pub(super) fn add(&mut self, executor: ExecutorId, reason: String) {
        if self.0.len() >= REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back((executor, reason));
    }

    pub(super) fn contains(&self, executor: ExecutorId) -> bool {
        self.0.iter().any(|(lost, _)| *lost == executor)
    }

    /// All that are remembered.
    pub(super) fn list(&self) -> VecDeque<(ExecutorId, String)> {
        self.0.clone()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_that_were_lost_last_are_remembered() {
        let (mut lost, more) = (LostExecutors::default(), 5);
        let all = REMEMBERED_MAX as u32 + more;
        (0..all).for_each(|number| lost.add(ExecutorId(number), "silent".into()));
        let remembered = lost.list().into_iter().map(|(executor, _)| executor.0);
        assert!(remembered.eq(more..all));
        assert!(lost.contains(ExecutorId(more)) && !lost.contains(ExecutorId(more - 1)));
    }
}
