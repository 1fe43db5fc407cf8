//! How a cluster is formed: once, with a set of voters that one node decides and all nodes store.
//!
//! The first node decides, writes the decision to its data folder, and only then tells others. They
//! write it down before they act on it. So there is only one decision, whichever node fails at
//! whichever moment, and a node that comes back either knows it or learns the same one. Gossip only
//! transports the decision.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::common::collect::CollectMap;
use crate::common::fault::{Fault, Faults};
use crate::id::NodeId;
use crate::protocol::control::Address;
use crate::time::Duration;

/// Before a node creates a cluster, it listens to gossip for this long after its start. If it has
/// lost its data folder, the other nodes of its cluster call its address three times meanwhile.
pub const FIRST_LISTEN: Duration = Duration::from_millis(1_500);

/// The cluster of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// Its id.
    pub cluster: u64,
    /// Its voters.
    pub voters: BTreeMap<NodeId, Address>,
}

/// What gossip says about a node.
#[derive(Clone, Debug, Default)]
pub struct GossipedNode {
    /// The node.
    pub node: NodeId,
    /// The address at which others can reach it.
    pub listen: Address,
    /// Its cluster, if it knows one.
    pub cluster: Option<u64>,
    /// The voters, once it has announced them.
    pub voters: BTreeMap<NodeId, Address>,
    /// True if it has been silent for a while.
    pub suspected: bool,
}

/// A node that looks for its cluster.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The node.
    pub node: NodeId,
    /// The address at which others can reach it.
    pub listen: Address,
    /// The addresses of `--join`. If there are any, only the node at the first one may create a
    /// cluster.
    pub join: Vec<String>,
    /// Number of masters of the cluster that it would create.
    pub masters: u32,
    /// The addresses of these masters; empty if any nodes will do.
    pub voters: Vec<String>,
    /// The id of that cluster. The driver draws it.
    pub new_cluster: u64,
}

impl Candidate {
    fn is_first(&self) -> bool {
        self.join.first() == Some(&self.listen.0)
    }

    /// Whether the node may create a cluster. If its data folder is lost, it cannot know that there
    /// is one until it hears the others. With several masters, it has to hear them first. A single
    /// master does not wait for others, so only `--voters` or the absence of `--join` says that it
    /// is the first.
    fn creates(&self) -> bool {
        self.join.is_empty() || (self.is_first() && (self.masters > 1 || !self.voters.is_empty()))
    }

    /// Whether the node at this address may be one of the first voters.
    fn accepts(&self, address: &Address) -> bool {
        self.voters.is_empty() || self.voters.contains(&address.0)
    }
}

/// The next step of a node towards its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FoundingStep {
    /// Wait for news from other nodes, and show this reason to the user.
    Wait(String),
    /// Write this to the data folder, and ask again.
    Store(Membership),
    /// Tell other nodes, and start in this cluster.
    Announce(Membership),
    /// Stop, because other nodes belong to two clusters.
    TwoClusters {
        /// One of them.
        one: u64,
        /// The other.
        other: u64,
    },
}

/// Decides the next step of a node, from its data folder, from what other nodes have published, and
/// from how long it has listened to them.
#[must_use]
pub fn next_step<F: Faults>(
    me: &Candidate,
    stored: Option<&Membership>,
    heard: &[GossipedNode],
    listened: Duration,
) -> FoundingStep {
    if let Some(stored) = stored.filter(|it| !it.voters.is_empty()) {
        return FoundingStep::Announce(stored.clone());
    }
    match choose(me, heard) {
        FoundingStep::Store(new) if new.cluster != me.new_cluster => FoundingStep::Store(new),
        FoundingStep::Store(_)
            if listened < FIRST_LISTEN && !F::has(Fault::FoundWithoutListening) =>
        {
            FoundingStep::Wait("this node first checks whether its cluster exists already".into())
        }
        FoundingStep::Store(new) if F::has(Fault::AnnounceBeforeStored) => {
            FoundingStep::Announce(new)
        }
        step => step,
    }
}

/// Chooses the cluster of a node whose data folder has none.
fn choose(me: &Candidate, heard: &[GossipedNode]) -> FoundingStep {
    // This holds even if the node was started to create a cluster: its data folder must have been
    // emptied, and a second cluster would compete for the nodes of the first one.
    if let Some(step) = join_heard(me, heard) {
        return step;
    }
    let others = || others(me, heard);
    // A node that starts again names its cluster at once, and the voters only when it has looked at
    // its checkpoint store. That may take seconds, and after a power cut all nodes start together.
    if let Some(node) = others().find(|it| !it.suspected && it.cluster.is_some()) {
        let reason = format!(
            "node {} belongs to a cluster, and is still starting: if this takes long, look at its \
             log",
            node.listen
        );
        return FoundingStep::Wait(reason);
    }
    if !me.creates() {
        let first = me.join.first().and_then(|it| it.rsplit_once(':')).map_or("", |(host, _)| host);
        let reason = match others().count() {
            _ if me.is_first() => "--join begins with the address of this node: to let it create \
                                   the cluster, start it with --masters 3, or without --join"
                .into(),
            0 if heard.iter().any(|it| it.node != me.node && !it.suspected) => format!(
                "another node also says that others reach it at {}: start each node with \
                 --advertise and the host name of its machine",
                me.listen
            ),
            _ if !me.voters.is_empty() => format!(
                "the node at {} creates the cluster when all nodes of --voters run",
                me.voters[0]
            ),
            0 => "no node at the addresses of --join has answered yet".into(),
            _ => format!(
                "the node that creates the cluster is still waiting for other masters; if all \
                 nodes have the same --join, only the one with --advertise {first} creates it"
            ),
        };
        return FoundingStep::Wait(reason);
    }
    let ready = || others().filter(|it| !it.suspected && me.accepts(&it.listen));
    // Of two nodes at one address, one is gone with its data folder. It must not vote, so neither
    // counts until one is suspected.
    let is_alone =
        |it: &&GossipedNode| ready().filter(|other| other.listen == it.listen).count() == 1;
    let ready = ready().filter(is_alone).map(|it| (it.node, it.listen.clone()));
    let ready = ready.collect_map();
    let wanted = me.masters as usize - 1;
    let is_missing = |at: &&str| *at != me.listen.0 && ready.values().all(|it| it.0 != *at);
    let missing: Vec<&str> = me.voters.iter().map(String::as_str).filter(is_missing).collect();
    if !missing.is_empty() {
        return FoundingStep::Wait(format!(
            "no node has answered at {} yet: start all nodes of --voters, each with --advertise \
             and its host in that list",
            missing.join(" and ")
        ));
    }
    if ready.len() < wanted {
        let reason = format!(
            "{} of {} masters are running: start {} more with --join {} (if this node has lost its \
             data folder, start it with --join and the address of another node instead)",
            ready.len() + 1,
            me.masters,
            wanted - ready.len(),
            me.listen
        );
        return FoundingStep::Wait(reason);
    }
    let mut voters = ready.into_iter().take(wanted).collect_map();
    voters.insert(me.node, me.listen.clone());
    FoundingStep::Store(Membership { cluster: me.new_cluster, voters })
}

/// The other nodes. One at the address of this node is gone: it ran here with another data folder.
fn others<'a>(me: &Candidate, heard: &'a [GossipedNode]) -> impl Iterator<Item = &'a GossipedNode> {
    heard.iter().filter(move |it| it.node != me.node && it.listen != me.listen)
}

/// The step towards a cluster that other nodes belong to; none if they belong to none.
fn join_heard(me: &Candidate, heard: &[GossipedNode]) -> Option<FoundingStep> {
    let mut found: Vec<_> = others(me, heard)
        .filter(|it| !it.voters.is_empty())
        .filter_map(|it| Some((it.cluster?, it)))
        .collect();
    // Gossip remembers nodes that are gone, perhaps with their cluster, and tells of nodes that
    // `--join` does not name. Nodes that answer and that are named come first.
    let answers = |it: &GossipedNode| !it.suspected;
    let is_named = |it: &GossipedNode| me.join.contains(&it.listen.0);
    let some_answer = found.iter().any(|(_, it)| answers(it));
    if some_answer {
        found.retain(|(_, it)| answers(it));
    }
    if found.iter().any(|(_, it)| is_named(it)) {
        found.retain(|(_, it)| is_named(it));
    }
    let clusters: BTreeSet<u64> = found.iter().map(|(cluster, _)| *cluster).collect();
    let mut clusters = clusters.into_iter();
    let cluster = clusters.next()?;
    Some(match clusters.next() {
        Some(other) if some_answer => FoundingStep::TwoClusters { one: cluster, other },
        Some(_) => FoundingStep::Wait(
            "the known nodes belong to several clusters, and none of them has answered yet".into(),
        ),
        None => {
            // A list that contains this node wins over others: the node was chosen as a voter.
            let chosen = found.iter().find(|(_, it)| it.voters.contains_key(&me.node));
            let (_, node) = chosen.or(found.last())?;
            FoundingStep::Store(Membership { cluster, voters: node.voters.clone() })
        }
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::common::fault::NoFaults;

    fn at(node: u64) -> Address {
        Address(format!("host-{node}:7400"))
    }

    fn candidate(node: u64, joins: bool, masters: u32) -> Candidate {
        let join = Vec::from_iter(joins.then(|| at(1).0));
        let (listen, voters) = (at(node), Vec::new());
        Candidate { node: NodeId(node), listen, join, masters, voters, new_cluster: 0 }
    }

    fn heard(node: u64, cluster: Option<u64>, voters: &[u64]) -> GossipedNode {
        let voters = voters.iter().map(|voter| (NodeId(*voter), at(*voter))).collect();
        GossipedNode {
            node: NodeId(node),
            listen: at(node),
            cluster,
            voters,
            ..GossipedNode::default()
        }
    }

    fn begins(next_step: &FoundingStep) -> Vec<u64> {
        match next_step {
            FoundingStep::Store(Membership { cluster: 0, voters }) => {
                voters.keys().map(|node| node.0).collect()
            }
            _ => Vec::new(),
        }
    }

    #[test]
    fn one_master_begins_at_once_and_three_when_all_are_there() {
        assert_eq!(begins(&choose(&candidate(1, false, 1), &[])), [1]);
        let me = candidate(5, false, 3);
        let mut there = vec![heard(5, None, &[])];
        for other in [9, 2] {
            let FoundingStep::Wait(reason) = choose(&me, &there) else { panic!("too early") };
            assert!(reason.contains("--join host-5:7400 "), "{reason}");
            assert!(reason.contains("lost its data folder, start it with --join"), "{reason}");
            there.push(heard(other, None, &[]));
        }
        assert_eq!(begins(&choose(&me, &there)), [2, 5, 9]);
        there.push(heard(1, None, &[]));
        assert_eq!(begins(&choose(&me, &there)).len(), 3, "a fourth does not vote");
        there[1].suspected = true;
        assert_eq!(begins(&choose(&me, &there)), [1, 2, 5]);
    }

    #[test]
    fn nodes_with_the_same_options_agree_on_who_creates_the_cluster() {
        let join = [5, 2, 9].map(|node| at(node).0).to_vec();
        let step = |node, masters, there: &[GossipedNode]| {
            let me = Candidate { join: join.clone(), ..candidate(node, true, masters) };
            choose(&me, there)
        };
        let there = [2, 5, 9].map(|node| heard(node, None, &[]));
        assert_eq!(begins(&step(5, 3, &there)), [2, 5, 9]);
        for (node, masters, says) in [(2, 3, "--advertise host-5 "), (5, 1, "--masters 3")] {
            let waits = step(node, masters, &there);
            let FoundingStep::Wait(reason) = &waits else { panic!("{waits:?}") };
            assert!(reason.contains(says), "{reason}");
        }
        // The first node has lost its data folder.
        let formed = [heard(2, Some(7), &[2, 5, 9]), heard(9, Some(7), &[2, 5, 9])];
        assert!(matches!(step(5, 3, &formed), FoundingStep::Store(Membership { cluster: 7, .. })));
        assert!(matches!(step(5, 3, &[]), FoundingStep::Wait(..)));
    }

    #[test]
    fn only_the_nodes_that_the_operator_names_are_the_first_voters() {
        let named = |node, voters: &[u64]| {
            let voters: Vec<String> = voters.iter().map(|it| at(*it).0).collect();
            let masters = voters.len() as u32;
            Candidate { join: voters.clone(), voters, ..candidate(node, true, masters) }
        };
        let mut there = Vec::from([1, 2, 3, 8].map(|node| heard(node, None, &[])));
        for (node, says) in [(7, "at host-9:7400 yet"), (1, "at host-7:7400 creates")] {
            let waits = choose(&named(node, &[7, 8, 9]), &there);
            assert!(
                matches!(&waits, FoundingStep::Wait(reason) if reason.contains(says)),
                "{waits:?}"
            );
        }
        there.push(heard(9, None, &[]));
        assert_eq!(begins(&choose(&named(7, &[7, 8, 9]), &there)), [7, 8, 9]);
        assert_eq!(begins(&choose(&named(7, &[7]), &there)), [7]);
    }

    #[test]
    fn who_joins_waits_for_the_decision_and_takes_it() {
        let me = candidate(2, true, 3);
        let silent = choose(&me, &[heard(2, None, &[])]);
        assert!(matches!(silent, FoundingStep::Wait(reason) if reason.contains("--join")));
        let undecided = [heard(1, None, &[]), heard(3, None, &[]), heard(4, None, &[])];
        assert!(matches!(choose(&me, &undecided), FoundingStep::Wait(..)));
        let decided = [heard(1, Some(7), &[1, 2, 3]), heard(3, None, &[])];
        let FoundingStep::Store(Membership { cluster, voters }) = choose(&me, &decided) else {
            panic!("it does not belong")
        };
        assert_eq!((cluster, voters.len()), (7, 3));
    }

    #[test]
    fn what_the_folder_says_holds_whatever_is_heard() {
        let stored = Membership { cluster: 7, voters: [(NodeId(1), at(1))].into() };
        let more = [heard(4, None, &[]), heard(5, None, &[]), heard(6, Some(8), &[6])];
        for joins in [true, false] {
            let step =
                next_step::<NoFaults>(&candidate(1, joins, 3), Some(&stored), &more, FIRST_LISTEN);
            assert_eq!(step, FoundingStep::Announce(stored.clone()));
        }
    }

    #[test]
    fn a_second_cluster_is_not_begun_and_two_are_not_joined() {
        let there = [heard(2, Some(7), &[1, 2, 3])];
        let emptied = choose(&candidate(9, false, 1), &there);
        assert!(matches!(emptied, FoundingStep::Store(Membership { cluster: 7, .. })));
        let two = [heard(2, Some(7), &[2]), heard(3, Some(8), &[3])];
        let torn = choose(&candidate(4, true, 1), &two);
        assert_eq!(torn, FoundingStep::TwoClusters { one: 7, other: 8 });
    }

    #[test]
    fn a_second_cluster_is_not_begun_while_the_nodes_of_the_first_one_start() {
        let emptied = candidate(9, false, 1);
        let mut there = [heard(2, Some(7), &[]), heard(9, None, &[])];
        let waits = choose(&emptied, &there);
        let FoundingStep::Wait(reason) = &waits else { panic!("{waits:?}") };
        assert!(reason.contains("node host-2:7400 belongs to a cluster"), "{reason}");
        there[0].suspected = true;
        assert_eq!(begins(&choose(&emptied, &there)), [9], "that node is gone");
        there[0] = heard(2, Some(7), &[1, 2, 3]);
        let joins = choose(&emptied, &there);
        assert!(matches!(joins, FoundingStep::Store(Membership { cluster: 7, .. })));
    }

    #[test]
    fn a_node_that_is_gone_with_its_data_folder_neither_votes_nor_tells_of_its_cluster() {
        // Gossip still tells of it, as if it answered.
        let same_place = Candidate { listen: at(1), ..candidate(9, false, 1) };
        for voters in [&[1][..], &[]] {
            let step = choose(&same_place, &[heard(1, Some(7), voters)]);
            assert_eq!(begins(&step), [9]);
        }
        let back = GossipedNode { listen: at(3), ..heard(9, None, &[]) };
        let mut there = [heard(2, None, &[]), heard(3, None, &[]), back];
        let me = candidate(5, false, 3);
        assert!(matches!(choose(&me, &there), FoundingStep::Wait(..)));
        there[1].suspected = true;
        assert_eq!(begins(&choose(&me, &there)), [2, 5, 9]);
    }

    #[test]
    fn a_node_whose_address_another_machine_has_too_says_so() {
        let twin = GossipedNode { listen: at(2), ..heard(1, Some(7), &[1]) };
        let step = choose(&candidate(2, true, 1), &[twin]);
        let FoundingStep::Wait(reason) = &step else { panic!("{step:?}") };
        assert!(reason.contains("at host-2:7400: start each node with --advertise"), "{reason}");
    }

    #[test]
    fn a_cluster_that_is_gone_or_not_asked_for_keeps_no_node_from_joining() {
        let joined = |me: &Candidate, heard: &[GossipedNode]| match choose(me, heard) {
            FoundingStep::Store(Membership { cluster, .. }) => Some(cluster),
            FoundingStep::Wait(..) => None,
            other => panic!("{other:?}"),
        };
        // The first node has come back with a cluster of its own, and was started once more.
        let mut there = vec![heard(2, Some(7), &[2, 3]), heard(4, Some(8), &[4])];
        there.iter_mut().for_each(|it| it.suspected = true);
        assert_eq!(joined(&candidate(9, false, 1), &there), None, "it cannot know which one lives");
        there[0].suspected = false;
        assert_eq!(joined(&candidate(9, false, 1), &there), Some(7));
        there[1].suspected = false;
        let me = Candidate { join: vec![at(2).0], ..candidate(9, true, 1) };
        assert_eq!(joined(&me, &there), Some(7));
    }
}
