//! What a node that has its cluster does about nodes of other clusters.

use std::collections::BTreeSet;

use gear_core::id::NodeId;

use super::folder::Identity;
use crate::cluster::gossip::NodeInfo;

/// The addresses of `--join` at which other nodes of this node's cluster vote or have been heard,
/// as far as they are not stored yet.
pub(crate) fn newly_joined(
    identity: &Identity,
    join: &[String],
    heard: &[NodeInfo],
) -> BTreeSet<String> {
    let own = heard.iter().filter(|it| it.cluster.is_some() && it.cluster == identity.cluster);
    let own = own.filter(|it| it.node != identity.node).map(|it| &it.listen.0);
    let addresses = own.chain(other_voters(identity)).filter(|at| join.contains(at));
    addresses.filter(|at| !identity.joined.contains(*at)).cloned().collect()
}

/// The addresses of the other voters.
fn other_voters(identity: &Identity) -> impl Iterator<Item = &String> {
    let me = identity.node;
    identity.voters.iter().filter(move |(node, _)| **node != me).map(|(_, at)| &at.0)
}

/// Judges the nodes of other clusters at the addresses of `--join`.
///
/// A node that has lost its data folder can come back with a cluster of its own. The nodes that
/// joined through it must then continue with their cluster, and with the apps that they run.
#[derive(Debug, Default)]
pub(crate) struct ForeignNodes {
    /// The nodes that were reported.
    reported: BTreeSet<NodeId>,
}

impl ForeignNodes {
    /// The nodes of other clusters, with these clusters. Each is returned once.
    ///
    /// # Errors
    /// The other cluster, if `--join` never led to the cluster of the data folder: one of the two
    /// is wrong.
    pub(crate) fn judge<'a>(
        &mut self,
        identity: &Identity,
        join: &[String],
        heard: &'a [NodeInfo],
    ) -> Result<Vec<(&'a NodeInfo, u64)>, u64> {
        self.reported.retain(|node| heard.iter().any(|it| it.node == *node));
        // One address is enough: the others may never have belonged to this cluster.
        let mut known = other_voters(identity).chain(&identity.joined);
        let leads_here = known.any(|at| join.contains(at));
        let mut foreign = Vec::new();
        for node in heard.iter().filter(|it| !it.suspected && join.contains(&it.listen.0)) {
            let Some(other) = node.cluster.filter(|it| Some(*it) != identity.cluster) else {
                continue;
            };
            if !leads_here {
                return Err(other);
            }
            if self.reported.insert(node.node) {
                foreign.push((node, other));
            }
        }
        Ok(foreign)
    }
}

/// True if the voters whose addresses no node of another cluster has taken are a majority. Without
/// one, the cluster of this node can never decide anything again.
pub(crate) fn has_majority(identity: &Identity, heard: &[NodeInfo]) -> bool {
    let is_foreign =
        |it: &&NodeInfo| !it.suspected && it.cluster.is_some() && it.cluster != identity.cluster;
    let taken: BTreeSet<_> = heard.iter().filter(is_foreign).map(|it| &it.listen).collect();
    let remaining = identity.voters.values().filter(|at| !taken.contains(at)).count();
    2 * remaining > identity.voters.len()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gear_core::protocol::control::Address;

    use super::*;

    fn at(node: u64) -> Address {
        Address(format!("host-{node}:7400"))
    }

    fn heard(node: u64, cluster: Option<u64>, voters: &[u64]) -> NodeInfo {
        let voters = voters.iter().map(|voter| (NodeId(*voter), at(*voter))).collect();
        NodeInfo { node: NodeId(node), listen: at(node), cluster, voters, ..NodeInfo::default() }
    }

    fn new(node: u64) -> Identity {
        Identity::new(NodeId(node))
    }

    #[test]
    fn a_node_stays_in_its_cluster_when_the_node_that_it_joined_creates_another_one() {
        let join = [at(1).0];
        let mut identity = Identity { cluster: Some(7), ..new(2) };
        let before = [heard(1, Some(7), &[1]), heard(2, Some(7), &[1]), heard(3, Some(7), &[1])];
        let mut nodes = ForeignNodes::default();
        assert_eq!(nodes.judge(&identity, &join, &before), Ok(Vec::new()));
        identity.joined = newly_joined(&identity, &join, &before);
        assert_eq!(identity.joined, join.clone().into());
        assert!(newly_joined(&identity, &join, &before).is_empty());

        let replaced = NodeInfo { listen: at(1), ..heard(9, Some(8), &[9]) };
        let after = [heard(2, Some(7), &[1]), replaced.clone()];
        assert_eq!(nodes.judge(&identity, &join, &after), Ok(vec![(&replaced, 8)]));
        assert_eq!(nodes.judge(&identity, &join, &after), Ok(Vec::new()), "it is reported once");
    }

    #[test]
    fn a_node_stays_in_its_cluster_if_any_address_of_join_has_led_there() {
        // The folder was written before `joined` existed, and the voter is down.
        let voters = BTreeMap::from([(NodeId(1), at(1)), (NodeId(2), at(2))]);
        let mut identity = Identity { cluster: Some(7), voters, ..new(2) };
        let join = [1, 2, 3].map(|node| at(node).0);
        identity.joined = newly_joined(&identity, &join, &[heard(2, Some(7), &[1, 2])]);
        assert_eq!(identity.joined, [at(1).0].into(), "its own address leads to any cluster");
        identity.voters = [(NodeId(2), at(2))].into();

        let replaced = NodeInfo { listen: at(1), ..heard(9, Some(8), &[9]) };
        let there = [replaced, heard(3, Some(8), &[9])];
        let judged = ForeignNodes::default().judge(&identity, &join, &there);
        assert_eq!(judged, Ok(vec![(&there[0], 8), (&there[1], 8)]));
        identity.joined.clear();
        assert_eq!(ForeignNodes::default().judge(&identity, &join, &there), Err(8));
    }

    #[test]
    fn a_cluster_is_lost_once_others_have_the_addresses_of_half_its_voters() {
        let voters = |all: &[u64]| all.iter().map(|node| (NodeId(*node), at(*node))).collect();
        let mut identity = Identity { cluster: Some(7), voters: voters(&[1, 2, 3]), ..new(2) };
        let replaced = NodeInfo { listen: at(1), ..heard(9, Some(8), &[9]) };
        let there = [heard(2, Some(7), &[1, 2, 3]), heard(3, None, &[]), replaced];
        assert!(has_majority(&identity, &there));
        identity.voters = voters(&[1, 2]);
        assert!(!has_majority(&identity, &there));
        identity.voters = voters(&[1]);
        assert!(!has_majority(&identity, &there));
        assert!(has_majority(&identity, &there[..2]));
    }

    #[test]
    fn a_data_folder_of_a_cluster_to_which_the_options_never_led_is_refused() {
        let identity = Identity { cluster: Some(7), ..new(2) };
        let there = [heard(1, Some(8), &[1]), heard(2, Some(7), &[3]), heard(3, Some(7), &[3])];
        let mut nodes = ForeignNodes::default();
        assert_eq!(nodes.judge(&identity, &[at(1).0], &there), Err(8));
        assert_eq!(nodes.judge(&identity, &[at(3).0], &there), Ok(Vec::new()));
        assert_eq!(nodes.judge(&identity, &[], &there), Ok(Vec::new()));
    }
}
