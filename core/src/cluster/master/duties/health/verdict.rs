//! Which hosts the results of one round of checks blame.
//!
//! A host is blamed only if others succeed where it fails. If all fail, moving work would not help.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use crate::id::NodeId;
use crate::protocol::control::Address;

/// What a host can fail to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CheckedResource {
    Store,
    /// The ports of jobs: its own from other hosts, or those of other hosts.
    Ports,
}

/// The answers of one round. A node that has not answered is missing.
#[derive(Clone, Debug, Default)]
pub(super) struct RoundResults {
    pub(super) store: BTreeMap<NodeId, Result<(), String>>,
    /// By the node that has dialled, and the one whose probe port was dialled.
    pub(super) ports: BTreeMap<(NodeId, NodeId), Result<(), String>>,
}

/// What a round says about a host and a resource. Each text says what has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HostVerdict {
    /// It fails, and another host does not.
    Broken(String),
    /// It fails, and so do the others.
    AllFail(String),
}

/// The verdicts of a round. Hosts that pass have none.
pub(super) type HostVerdicts = BTreeMap<(NodeId, CheckedResource), HostVerdict>;

impl RoundResults {
    /// The hosts in `blamed` are known to have trouble with ports, so a failure between one of them
    /// and another host says nothing about the other one.
    #[inline]
    pub(super) fn judge(
        &self,
        blamed: &BTreeSet<NodeId>,
        probe_ports: &BTreeMap<NodeId, Address>,
    ) -> HostVerdicts {
        let mut verdicts = HostVerdicts::new();
        let one_passes = self.store.values().any(Result::is_ok);
        for (node, result) in &self.store {
            let Err(error) = result else { continue };
            let verdict = match one_passes {
                true => HostVerdict::Broken(format!(
                    "{node} cannot reach the checkpoint store ({error}), although others can"
                )),
                false => HostVerdict::AllFail(format!(
                    "no host that was checked reaches the checkpoint store ({error}), so no work \
                     moves: check the store, its address and the credentials"
                )),
            };
            verdicts.insert((*node, CheckedResource::Store), verdict);
        }
        let mut left = self.ports.clone();
        left.retain(|(from, to), _| !(blamed.contains(from) && blamed.contains(to)));
        let mut known = blamed.iter().copied();
        while let Some(node) = known.next().or_else(|| most_failing(&left)) {
            let is_own = |(from, to): &(NodeId, NodeId)| *from == node || *to == node;
            let mut own = left.iter().filter(|(pair, _)| is_own(pair));
            let failed = own.find_map(|(pair, result)| Some((*pair, result.clone().err()?)));
            let has_control_group =
                left.iter().any(|((_, to), result)| *to != node && result.is_ok());
            if let Some(((from, to), error)) = failed {
                let at = probe_ports.get(&to).cloned().unwrap_or_default();
                let what = format!("{from} cannot reach the job ports of {to} at {at} ({error})");
                if !has_control_group && !blamed.contains(&node) {
                    let text = format!(
                        "{what}, and no other host does better, so no work moves: open the ports \
                         of jobs between all hosts, see --job-ports"
                    );
                    for node in left.keys().flat_map(|(from, to)| [*from, *to]) {
                        verdicts.insert(
                            (node, CheckedResource::Ports),
                            HostVerdict::AllFail(text.clone()),
                        );
                    }
                    break;
                }
                verdicts.insert((node, CheckedResource::Ports), HostVerdict::Broken(what));
            }
            left.retain(|pair, _| !is_own(pair));
        }
        verdicts
    }
}

/// The host that explains the most failures. Of two, it is the one that is not reached: firewalls
/// mostly guard what comes in.
fn most_failing(ports: &BTreeMap<(NodeId, NodeId), Result<(), String>>) -> Option<NodeId> {
    let mut failures: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
    for ((from, to), _) in ports.iter().filter(|(_, result)| result.is_err()) {
        failures.entry(*from).or_default().0 += 1;
        let (all, incoming) = failures.entry(*to).or_default();
        (*all, *incoming) = (*all + 1, *incoming + 1);
    }
    failures.into_iter().max_by_key(|(_, counts)| *counts).map(|(node, _)| node)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// The hosts that are broken, if these many check each other.
    fn broken(hosts: u64, blamed: &[u64], fails: impl Fn(u64, u64) -> bool) -> Vec<u64> {
        let mut results = RoundResults::default();
        for (from, to) in (1..=hosts).flat_map(|from| (1..=hosts).map(move |to| (from, to))) {
            if from != to {
                let result = if fails(from, to) { Err("no answer".into()) } else { Ok(()) };
                results.ports.insert((NodeId(from), NodeId(to)), result);
            }
        }
        let blamed = blamed.iter().copied().map(NodeId).collect();
        let verdicts = results.judge(&blamed, &BTreeMap::new()).into_iter();
        let broken = verdicts.filter(|(_, verdict)| matches!(verdict, HostVerdict::Broken(_)));
        broken.map(|((node, _), _)| node.0).collect()
    }

    #[test]
    fn the_fewest_hosts_are_blamed_that_explain_all_failures() {
        assert_eq!(broken(3, &[], |_, to| to == 1), [1], "a firewall for what comes in");
        assert_eq!(broken(3, &[], |from, _| from == 2), [2], "one for what goes out");
        assert_eq!(broken(4, &[], |_, to| to <= 2), [1, 2]);
        assert_eq!(broken(3, &[], |_, to| to <= 2), [1, 2]);
        assert_eq!(broken(2, &[], |_, to| to == 1), [1]);
        assert_eq!(broken(3, &[], |from, to| from + to == 3), [2], "one link");
        assert_eq!(broken(3, &[1], |from, to| from + to == 3), [1], "the same host as before");
        assert_eq!(broken(3, &[1], |_, _| false), [0; 0]);
    }

    #[test]
    fn no_host_is_blamed_if_all_fail() {
        assert_eq!(broken(3, &[], |_, _| true), [0; 0]);
        let mut results = RoundResults::default();
        results.store.extend([1, 2].map(|node| (NodeId(node), Err("denied".into()))));
        let judged = |results: &RoundResults| results.judge(&BTreeSet::new(), &BTreeMap::new());
        assert!(matches!(
            judged(&results)[&(NodeId(1), CheckedResource::Store)],
            HostVerdict::AllFail(_)
        ));
        results.store.insert(NodeId(3), Ok(()));
        assert!(matches!(
            judged(&results)[&(NodeId(1), CheckedResource::Store)],
            HostVerdict::Broken(_)
        ));
    }
}
