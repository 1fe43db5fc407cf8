//! The voters, and what a majority of them is.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::common::collect::CollectMap;
use crate::id::{Incarnation, NodeId};
use crate::protocol::control::Address;

/// Most voters of a cluster. Each update waits for a majority of them.
pub const VOTERS_MAX: usize = 9;

/// A master that votes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voter {
    /// Its data folder. The votes of another folder do not count, so an empty disk cannot vote in
    /// place of a lost one.
    pub folder: Incarnation,
    /// Where its node listens.
    pub address: Address,
}

/// A master with one of its data folders. Its votes and acknowledgements only count for this
/// folder, because a node can lose its folder and get another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VoterIdentity {
    pub(super) node: NodeId,
    pub(super) folder: Incarnation,
}

/// The voters. During a change, this includes the voters before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voters {
    current: BTreeMap<NodeId, Voter>,
    /// The voters before the change; empty if the voters are not changing. During a change, each
    /// decision also needs a majority of these.
    before: BTreeMap<NodeId, Voter>,
}

impl Voters {
    /// These voters, without a change.
    #[must_use]
    pub const fn new(current: BTreeMap<NodeId, Voter>) -> Self {
        Self { current, before: BTreeMap::new() }
    }

    /// The change from these voters to `next`. During it, each decision needs a majority of both.
    pub(super) fn towards(&self, next: BTreeMap<NodeId, Voter>) -> Self {
        assert!(
            !self.is_changing(),
            "a change of the voters begins after the last one is complete"
        );
        Self { current: next, before: self.current.clone() }
    }

    /// The voters after the change is complete.
    pub(super) fn settled(&self) -> Self {
        Self::new(self.current.clone())
    }

    /// The voters. During a change, these are the new ones.
    #[must_use]
    pub const fn current(&self) -> &BTreeMap<NodeId, Voter> {
        &self.current
    }

    /// The addresses of all masters that may lead. During a change, these are the old and the new
    /// voters.
    #[must_use]
    pub fn addresses(&self) -> BTreeMap<NodeId, Address> {
        let all = self.before.iter().chain(&self.current);
        all.map(|(node, voter)| (*node, voter.address.clone())).collect_map()
    }

    /// True if the voters are changing.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        !self.before.is_empty()
    }

    /// True if this node votes with this folder.
    #[must_use]
    pub fn contains(&self, node: NodeId, folder: Incarnation) -> bool {
        self.members().any(|member| member == (node, folder))
    }

    /// All voters. During a change, these are the old and the new ones, and some may appear twice.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Incarnation)> {
        self.current.iter().chain(&self.before).map(|(node, voter)| (*node, voter.folder))
    }

    /// True if `has` is true for a majority. During a change, this needs a majority of the old and
    /// of the new voters.
    pub(crate) fn is_quorum(&self, has: impl Fn(NodeId, Incarnation) -> bool) -> bool {
        let majority = |set: &BTreeMap<NodeId, Voter>| {
            let count = set.iter().filter(|(node, voter)| has(**node, voter.folder)).count();
            count * 2 > set.len()
        };
        majority(&self.current) && (self.before.is_empty() || majority(&self.before))
    }

    /// The highest value that a majority has reached; none if there is no majority.
    pub fn reached<T: Ord + Copy>(
        &self,
        value: impl Fn(NodeId, Incarnation) -> Option<T>,
    ) -> Option<T> {
        let values = self.members().filter_map(|(node, folder)| value(node, folder));
        values.filter(|least| self.is_quorum(|n, f| value(n, f) >= Some(*least))).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(folders: &[(u64, u64)]) -> BTreeMap<NodeId, Voter> {
        let voter = |folder| Voter { folder: Incarnation(folder), address: Address::default() };
        folders.iter().map(|(node, folder)| (NodeId(*node), voter(*folder))).collect()
    }

    #[test]
    fn a_majority_is_more_than_half() {
        for (voters, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            let all: alloc::vec::Vec<_> = (0..voters).map(|node| (node, 0)).collect();
            let voters = Voters::new(set(&all));
            assert!(voters.is_quorum(|node, _| node.0 < needed));
            assert!(!voters.is_quorum(|node, _| node.0 < needed - 1));
            let reached = voters.reached(|node, _| Some(node.0 + 1));
            assert_eq!(reached, Some(all.len() as u64 - needed + 1));
        }
        assert!(
            !Voters::default().is_quorum(|_, _| true),
            "an empty set of voters has no majority"
        );
        assert_eq!(Voters::default().reached(|_, _| Some(1)), None);
    }

    #[test]
    fn while_they_change_both_majorities_are_needed() {
        let old = Voters::new(set(&[(1, 0), (2, 0), (3, 0)]));
        let both = old.towards(set(&[(1, 0), (2, 0), (3, 0), (4, 7)]));
        assert!(!both.is_quorum(|node, _| node.0 <= 2));
        assert!(both.is_quorum(|node, _| node.0 <= 2 || node.0 == 4));
        assert!(both.is_changing() && !both.settled().is_changing());
        // The new folder of a node does not vote for its old one.
        let both = old.towards(set(&[(1, 9), (2, 0), (3, 0)]));
        assert!(!both.is_quorum(|node, folder| node.0 != 3 && folder.0 == 9 || node.0 == 2));
        assert!(both.is_quorum(|node, folder| node.0 != 1 && folder.0 == 0));
    }
}
