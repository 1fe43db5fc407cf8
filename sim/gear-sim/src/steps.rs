//! The steps of a commit and of a change of an app, as the points at which a process is hit.

use std::collections::BTreeMap;

/// A step of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommitStep {
    /// The sources have the order to take a barrier.
    BarrierTaken,
    /// The store has a part of the state.
    StateWritten,
    /// A task has reported its part, with the output that its sink has prepared.
    PreCommit,
    /// The epoch's record is in the commit log.
    CommitWritten,
    /// A part of the output is visible.
    OutputPublished,
    /// An object that is not needed any more was deleted.
    CleanedUp,
}

impl CommitStep {
    /// All steps, in their order.
    pub const ALL: [Self; 6] = [
        Self::BarrierTaken,
        Self::StateWritten,
        Self::PreCommit,
        Self::CommitWritten,
        Self::OutputPublished,
        Self::CleanedUp,
    ];

    /// All pairs of steps after which two processes in a row can be lost.
    pub fn pairs() -> impl Iterator<Item = (Self, Self)> {
        Self::ALL.into_iter().flat_map(|first| Self::ALL.map(|second| (first, second)))
    }
}

/// How often a process was lost after one step, and the next process after another one.
pub(crate) type Pairs = BTreeMap<(CommitStep, CommitStep), u64>;

/// Notes after which steps processes are lost.
#[derive(Clone, Debug, Default)]
pub(crate) struct Crashes {
    /// The last step of the present process.
    last: Option<CommitStep>,
    /// The last step of the process before it.
    before: Option<CommitStep>,
    /// The steps after which two processes in a row were lost.
    pub pairs: Pairs,
}

impl Crashes {
    /// The last step of the present process.
    #[must_use]
    pub(crate) const fn last(&self) -> Option<CommitStep> {
        self.last
    }

    /// The process has come this far.
    pub(crate) const fn reached(&mut self, step: CommitStep) {
        self.last = Some(step);
    }

    /// The process is lost.
    pub(crate) fn crashed(&mut self) {
        if let (Some(before), Some(last)) = (self.before, self.last) {
            *self.pairs.entry((before, last)).or_default() += 1;
        }
        self.before = self.last.take();
    }

    /// The process has ended by itself.
    pub(crate) const fn ended(&mut self) {
        self.before = None;
        self.last = None;
    }
}

/// A step of a change that an operator makes to a running app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeStep {
    /// The masters have accepted another version.
    Accepted,
    /// An executor of that version has started.
    Prepared,
    /// The last epoch of the version before is in the commit log.
    Stopped,
    /// All output of the version before is visible.
    Closed,
    /// The app master of the new version has started.
    Begun,
    /// Its fence is in the commit log.
    Fenced,
    /// Its first epoch is in the commit log.
    Committed,
    /// The app gets another parallelism while it runs: the commit log says which tasks there will
    /// be.
    Announced,
    /// The epoch after which the old tasks pause is in the commit log.
    Paused,
    /// The first epoch of the new tasks is in the commit log.
    Scaled,
}

/// A process that takes part in a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// The node whose master leads.
    Leader,
    /// The app master of the version before, or of the app that gets another parallelism.
    AppMaster,
    /// An executor of the version before, or of that app.
    Executor,
    /// The app master of the new version.
    NewAppMaster,
    /// An executor of the new version.
    NewExecutor,
}

/// A step, and a process that is hit when a change comes to it.
pub type Blow = (ChangeStep, Party);

/// How often a process was hit at each step of a change.
pub(crate) type Blows = BTreeMap<Blow, u64>;

/// All steps of a change to another version, each with every process that exists then.
pub const OF_VERSIONS: &[Blow] = &[
    (ChangeStep::Accepted, Party::Leader),
    (ChangeStep::Accepted, Party::AppMaster),
    (ChangeStep::Accepted, Party::Executor),
    (ChangeStep::Prepared, Party::Leader),
    (ChangeStep::Prepared, Party::AppMaster),
    (ChangeStep::Prepared, Party::Executor),
    (ChangeStep::Prepared, Party::NewExecutor),
    (ChangeStep::Stopped, Party::Leader),
    (ChangeStep::Stopped, Party::AppMaster),
    (ChangeStep::Stopped, Party::Executor),
    (ChangeStep::Stopped, Party::NewExecutor),
    (ChangeStep::Closed, Party::Leader),
    (ChangeStep::Closed, Party::AppMaster),
    (ChangeStep::Closed, Party::Executor),
    (ChangeStep::Closed, Party::NewExecutor),
    (ChangeStep::Begun, Party::Leader),
    (ChangeStep::Begun, Party::NewAppMaster),
    (ChangeStep::Begun, Party::NewExecutor),
    (ChangeStep::Fenced, Party::Leader),
    (ChangeStep::Fenced, Party::NewAppMaster),
    (ChangeStep::Fenced, Party::NewExecutor),
    (ChangeStep::Committed, Party::Leader),
    (ChangeStep::Committed, Party::NewAppMaster),
    (ChangeStep::Committed, Party::NewExecutor),
];

/// The same for a change of the parallelism while the app runs, in which no master takes part.
pub const OF_PARALLELISM: &[Blow] = &[
    (ChangeStep::Announced, Party::AppMaster),
    (ChangeStep::Announced, Party::Executor),
    (ChangeStep::Paused, Party::AppMaster),
    (ChangeStep::Paused, Party::Executor),
    (ChangeStep::Scaled, Party::AppMaster),
    (ChangeStep::Scaled, Party::Executor),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_of_processes_in_a_row() {
        let [barrier, state, ..] = CommitStep::ALL;
        let mut crashes = Crashes::default();
        for steps in [&[barrier, state][..], &[barrier], &[], &[state]] {
            steps.iter().for_each(|step| crashes.reached(*step));
            crashes.crashed();
        }
        assert_eq!(crashes.pairs, [((state, barrier), 1)].into());
        assert_eq!(crashes.last(), None);
        crashes.reached(barrier);
        assert_eq!(crashes.last(), Some(barrier));
        crashes.ended();
        crashes.reached(state);
        crashes.crashed();
        assert_eq!(crashes.pairs.len(), 1, "the process before was not lost");
    }
}
