//! What an operator was told stays so until an operator asks for something else.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use gear_core::id::NodeId;

use crate::cluster::KnownCluster;

/// The values that something may have: the last acknowledged one, those that were asked for since,
/// and those that were once asked for and never acknowledged. The latter may still take effect,
/// because a copy of the request can arrive at any time.
#[derive(Clone, Debug)]
pub struct Ordered<T> {
    possible: Vec<T>,
    late: Vec<T>,
}

impl<T: PartialEq + Debug> Ordered<T> {
    /// The value before any request.
    #[must_use]
    pub fn new(first: T) -> Self {
        Self { possible: vec![first], late: Vec::new() }
    }

    /// The value, if no other one was asked for since its acknowledgement.
    #[must_use]
    pub(crate) fn settled(&self) -> Option<&T> {
        match &self.possible[..] {
            [value] => Some(value),
            _ => None,
        }
    }

    /// An operator asks for this value.
    pub fn asked(&mut self, value: T) {
        self.possible.push(value);
    }

    /// An operator got the acknowledgement of this value.
    pub fn acknowledged(&mut self, value: T) {
        self.possible = vec![value];
    }

    /// An operator gives up a request. It may still take effect at any time.
    pub(crate) fn given_up(&mut self, value: T) {
        if let Some(index) = self.possible.iter().rposition(|possible| *possible == value) {
            self.possible.remove(index);
        }
        self.late.push(value);
    }

    /// Every value that is possible at the moment.
    pub fn possible(&self) -> impl Iterator<Item = &T> {
        self.possible.iter().chain(&self.late)
    }

    fn judge(&self, what: &str, value: &T) -> Result<(), String> {
        if self.possible().any(|possible| possible == value) {
            return Ok(());
        }
        let possible: Vec<&T> = self.possible().collect();
        Err(format!("orders: {what} {value:?}, but must be one of {possible:?}"))
    }
}

/// An operator's orders about masters and workers.
#[derive(Clone, Debug)]
pub struct Orders {
    /// The voters.
    pub voters: Ordered<BTreeSet<NodeId>>,
    /// Whether each worker is drained, for the workers about which there was an order.
    pub drains: BTreeMap<NodeId, Ordered<bool>>,
}

impl Orders {
    /// The state of a cluster without any orders.
    #[must_use]
    pub fn new(voters: BTreeSet<NodeId>) -> Self {
        Self { voters: Ordered::new(voters), drains: BTreeMap::new() }
    }

    /// An operator asks to drain a worker, or to let it have work again.
    pub(crate) fn drain_asked(&mut self, node: NodeId, drains: bool) {
        self.drains.entry(node).or_insert_with(|| Ordered::new(false)).asked(drains);
    }

    /// An operator gives up such a request.
    pub(crate) fn drain_given_up(&mut self, node: NodeId, drains: bool) {
        self.drains.entry(node).or_insert_with(|| Ordered::new(false)).given_up(drains);
    }

    /// An operator got the acknowledgement of such a request.
    pub(crate) fn drain_acknowledged(&mut self, node: NodeId, drains: bool) {
        self.drains.entry(node).or_insert_with(|| Ordered::new(false)).acknowledged(drains);
    }

    /// True if the worker may be drained at the moment.
    #[must_use]
    pub(crate) fn may_drain(&self, node: NodeId) -> bool {
        self.drains.get(&node).is_some_and(|it| it.possible().any(|drains| *drains))
    }

    /// Judges what an acting leader knows.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn leader(&self, known: &KnownCluster) -> Result<(), String> {
        let voters: BTreeSet<NodeId> = known.voters.keys().copied().collect();
        self.voters.judge("the voters are", &voters)?;
        if let Some(node) = known.drains.iter().find(|node| !self.drains.contains_key(node)) {
            return Err(format!("orders: {node} is drained, but no operator asked for that"));
        }
        for (node, ordered) in &self.drains {
            let what = format!("whether {node} drains is");
            ordered.judge(&what, &known.drains.contains(node))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::Incarnation;

    use super::*;

    fn nodes(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn known(voters: &[u64], drains: &[u64]) -> KnownCluster {
        let voters = nodes(voters).into_iter().map(|node| (node, Incarnation(0))).collect();
        KnownCluster { voters, settled: true, drains: nodes(drains) }
    }

    #[test]
    fn voters_that_were_acknowledged_stay_until_others_are_asked_for() {
        let mut orders = Orders::new(nodes(&[1, 2, 3]));
        assert!(orders.leader(&known(&[1, 2], &[])).is_err(), "no operator asked for it");
        orders.voters.asked(nodes(&[1, 2]));
        orders.leader(&known(&[1, 2], &[])).expect("it may have been done");
        orders.leader(&known(&[1, 2, 3], &[])).expect("it may be lost");
        orders.voters.acknowledged(nodes(&[1, 2]));
        orders.leader(&known(&[1, 2], &[])).unwrap();
        assert!(orders.leader(&known(&[1, 2, 3], &[])).is_err(), "it was acknowledged");
        assert_eq!(orders.voters.settled(), Some(&nodes(&[1, 2])));
        orders.voters.asked(nodes(&[1]));
        assert_eq!(orders.voters.settled(), None);
        orders.voters.given_up(nodes(&[1]));
        orders.voters.asked(nodes(&[1, 4]));
        orders.voters.acknowledged(nodes(&[1, 4]));
        orders.leader(&known(&[1], &[])).expect("a copy may have come late");
        assert!(orders.leader(&known(&[1, 2], &[])).is_err(), "that was long before");
    }

    #[test]
    fn a_worker_drains_as_long_as_it_is_wanted() {
        let mut orders = Orders::new(nodes(&[1]));
        assert!(orders.leader(&known(&[1], &[2])).is_err(), "no operator asked for it");
        orders.drain_asked(NodeId(2), true);
        orders.leader(&known(&[1], &[])).unwrap();
        orders.leader(&known(&[1], &[2])).unwrap();
        orders.drain_acknowledged(NodeId(2), true);
        assert!(orders.leader(&known(&[1], &[])).is_err(), "it was acknowledged");
        assert!(orders.may_drain(NodeId(2)) && !orders.may_drain(NodeId(1)));
        orders.drain_asked(NodeId(2), false);
        orders.leader(&known(&[1], &[])).unwrap();
    }
}
