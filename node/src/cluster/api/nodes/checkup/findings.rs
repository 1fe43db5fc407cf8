//! What is wrong in a cluster, by the check-ups of its nodes.

use std::collections::BTreeMap;

use crate::cluster::types::{CheckedNode, Finding, NodeCheckup, PeerCheckup, Reach, Severity};

/// A clock that is further off than this is reported, in seconds. A time server keeps clocks within
/// milliseconds, and the measurement errs by half a round trip.
const OFFSET_SECONDS_MAX: f64 = 1.0;
/// Certificates are reported from as many days before their end as the log of a node warns.
const CERTIFICATE_DAYS_MIN: f64 = 14.0;
const AUTHORITY_DAYS_MIN: f64 = 60.0;
/// Maximum number of nodes that a sentence names.
const NAMED_MAX: usize = 5;

/// All findings, errors first. `no_leader` says why no leader of the masters has answered.
pub(super) fn all(nodes: &[CheckedNode], no_leader: Option<String>) -> Vec<Finding> {
    let checkups: Vec<&NodeCheckup> = nodes.iter().filter_map(|it| it.checkup.as_ref()).collect();
    let mut found = Vec::new();
    found.extend(no_leader.map(|reason| {
        let advice =
            "make sure that a majority of the masters runs, and that they reach each other";
        error(Vec::new(), reason, advice)
    }));
    for node in nodes {
        found.extend(ways_to(node, &checkups));
    }
    found.extend(stores(&checkups));
    for checkup in &checkups {
        found.extend(clock(checkup).into_iter().chain(certificates(checkup)));
    }
    found.extend(versions(nodes));
    found.sort_by_key(|it| it.severity);
    found
}

fn error(nodes: Vec<String>, what: String, advice: &str) -> Finding {
    Finding { severity: Severity::Error, nodes, what, advice: advice.into() }
}

fn warning(nodes: Vec<String>, what: String, advice: &str) -> Finding {
    Finding { severity: Severity::Warning, ..error(nodes, what, advice) }
}

/// The addresses of nodes, for a sentence.
pub(crate) fn listed<'a>(addresses: impl IntoIterator<Item = &'a String>) -> String {
    let all: Vec<&str> = addresses.into_iter().map(String::as_str).collect();
    match all.split_at_checked(NAMED_MAX) {
        Some((named, more)) if !more.is_empty() => {
            format!("{} and {} more", named.join(", "), more.len())
        }
        _ => all.join(", "),
    }
}

/// What keeps other nodes from this one.
fn ways_to(to: &CheckedNode, all: &[&NodeCheckup]) -> Vec<Finding> {
    let views: Vec<(&String, &PeerCheckup)> = all
        .iter()
        .filter_map(|it| Some((&it.address, it.peers.iter().find(|peer| peer.node == to.node)?)))
        .collect();
    let (host, nodes) = (&to.address, || vec![to.node.clone()]);
    let is_gone = |peer: &PeerCheckup| peer.node_port.error.is_some() && peer.rest.error.is_some();
    let silent = |reason: &str| {
        let advice = "start its node, and look at its log and its firewall. If it will not return, \
                      remove it with `gear-node forget`";
        error(nodes(), format!("{host} does not answer: {reason}"), advice)
    };
    if let Some(reason) = &to.error
        && views.iter().all(|(_, peer)| is_gone(peer))
    {
        return vec![silent(reason)];
    }
    let failed = |way: fn(&PeerCheckup) -> Option<&Reach>, what: &str, advice: &str| {
        let failures = views.iter().filter_map(|(from, peer)| {
            let reach = way(peer)?;
            Some((*from, &reach.address, reach.error.as_ref()?))
        });
        let failures: Vec<_> = failures.collect();
        let (_, address, reason) = failures.first()?;
        let from = listed(failures.iter().map(|it| it.0));
        Some(error(nodes(), format!("{from} cannot {what} {host} ({address}: {reason})"), advice))
    };
    let job_ports = match to.checkup.as_ref().and_then(|it| it.job_ports.as_ref()) {
        Some(range) => format!("let the TCP ports {range} through the firewalls between them"),
        None => "start the node with --job-ports, such as 7500-7599, and let these TCP ports \
                 through the firewalls between them"
            .into(),
    };
    let port = "let this TCP port through the firewalls between them, and give all nodes \
                certificates of one authority";
    let packets = "give all machines and switches between them the same MTU, and let ICMP through";
    let mut found: Vec<Finding> = [
        failed(|it| Some(&it.node_port), "reach the node port of", port),
        failed(|it| Some(&it.rest), "reach the REST API of", port),
        failed(|it| it.job_port.as_ref(), "reach the job ports of", &job_ports),
        failed(|it| it.large_packets.as_ref(), "receive large packets from", packets),
    ]
    .into_iter()
    .flatten()
    .collect();
    let deaf = views.iter().filter(|(_, peer)| peer.suspected && peer.node_port.error.is_none());
    let deaf = listed(deaf.map(|it| it.0));
    if !deaf.is_empty() {
        let advice = "let UDP through at the port of --listen, and give all nodes one cluster key";
        found.push(error(nodes(), format!("{deaf} cannot hear the gossip of {host}"), advice));
    }
    if let Some(reason) = to.error.as_ref().filter(|_| found.is_empty()) {
        found.push(silent(reason));
    }
    found
}

fn stores(all: &[&NodeCheckup]) -> Vec<Finding> {
    let numbers = |of: &[&NodeCheckup]| of.iter().map(|it| it.node.clone()).collect();
    let hosts = |of: &[&NodeCheckup]| listed(of.iter().map(|it| &it.address));
    let (failed, works): (Vec<&NodeCheckup>, Vec<_>) =
        all.iter().partition(|it| it.store.error.is_some());
    let mut found = Vec::new();
    if let Some(Reach { address, error: Some(reason), .. }) = failed.first().map(|it| &it.store) {
        let advice = if works.is_empty() {
            "look at the store itself, and at the keys of the nodes"
        } else {
            "other nodes can: look at the firewall, the mounts, the keys and the clock there"
        };
        let what =
            format!("{} cannot use the checkpoint store {address}: {reason}", hosts(&failed));
        found.push(error(numbers(&failed), what, advice));
    }
    let mut by_id: BTreeMap<Option<&String>, Vec<&NodeCheckup>> = BTreeMap::new();
    for checkup in works {
        by_id.entry(checkup.store_id.as_ref()).or_default().push(checkup);
    }
    let advice = "start all nodes with --checkpoints and the URL of one store, and mount its disk \
                  on each if it is a folder";
    if let Some(without) = by_id.remove(&None).filter(|_| all.len() > 1) {
        let what = format!("{} cannot find the id of a shared checkpoint store", hosts(&without));
        found.push(error(numbers(&without), what, advice));
    }
    if by_id.len() > 1 {
        let group = |it: &Vec<&NodeCheckup>| format!("{} on {}", it[0].store.address, hosts(it));
        let groups: Vec<String> = by_id.values().map(group).collect();
        let what = format!("the nodes use different checkpoint stores: {}", groups.join("; "));
        found.push(error(by_id.values().flat_map(|it| numbers(it)).collect(), what, advice));
    }
    found
}

fn clock(of: &NodeCheckup) -> Option<Finding> {
    let offset = of.clock_offset_seconds.filter(|it| it.abs() > OFFSET_SECONDS_MAX)?;
    let side = if offset > 0.0 { "ahead of" } else { "behind" };
    let what = format!("the clock of {} is {:.1} s {side} the others", of.address, offset.abs());
    let advice = "set it with a time server: stores refuse a machine whose clock is minutes off";
    Some(warning(vec![of.node.clone()], what, advice))
}

fn certificates(of: &NodeCheckup) -> impl Iterator<Item = Finding> {
    let own = "create the next one with `gear-node cert node --replace`, and copy it to the node";
    let authority = "replace the authority, as docs/operate/security.md says";
    let ends = [
        ("certificate", of.certificate_days_left, CERTIFICATE_DAYS_MIN, own),
        ("authority", of.authority_days_left, AUTHORITY_DAYS_MIN, authority),
    ];
    ends.into_iter().filter_map(|(name, days, least, advice)| {
        let days = days.filter(|it| *it < least)?;
        let (nodes, whose) = (vec![of.node.clone()], format!("the {name} of {}", of.address));
        Some(if days > 0.0 {
            warning(nodes, format!("{whose} expires in {days:.1} days"), advice)
        } else {
            error(nodes, format!("{whose} has expired"), advice)
        })
    })
}

fn versions(nodes: &[CheckedNode]) -> Option<Finding> {
    let mut hosts: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for node in nodes.iter().filter(|it| !it.version.is_empty()) {
        hosts.entry(&node.version).or_default().push(&node.address);
    }
    let groups = hosts.into_iter().map(|(version, it)| format!("{version} on {}", listed(it)));
    let groups: Vec<String> = groups.collect();
    let what = format!("the nodes run different builds: {}", groups.join("; "));
    (groups.len() > 1).then(|| warning(Vec::new(), what, "finish the upgrade"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes that are well.
    fn cluster() -> Vec<CheckedNode> {
        let reach = |host: u64, port: u16| Reach {
            address: format!("gear-{host}:{port}"),
            ..Reach::default()
        };
        let peer = |host: u64| PeerCheckup {
            node: host.to_string(),
            address: format!("gear-{host}:7400"),
            node_port: reach(host, 7400),
            rest: reach(host, 7480),
            job_port: Some(reach(host, 7511)),
            large_packets: Some(reach(host, 7480)),
            ..PeerCheckup::default()
        };
        let node = |host: u64| {
            let PeerCheckup { node, address, .. } = peer(host);
            let checkup = NodeCheckup {
                node: node.clone(),
                address: address.clone(),
                job_ports: Some("7500-7599".into()),
                clock_offset_seconds: Some(0.2),
                certificate_days_left: Some(300.0),
                store: Reach { address: "s3://b/gear".into(), ..Reach::default() },
                store_id: Some("a".into()),
                peers: (1..=3).filter(|it| *it != host).map(peer).collect(),
                ..NodeCheckup::default()
            };
            CheckedNode { node, address, version: "1".into(), checkup: Some(checkup), error: None }
        };
        (1..=3).map(node).collect()
    }

    /// The findings if the others see the third node like this.
    fn seen(change: fn(&mut PeerCheckup), silence: Option<String>) -> Vec<Finding> {
        let mut nodes = cluster();
        nodes[..2]
            .iter_mut()
            .flat_map(|it| &mut it.checkup)
            .for_each(|it| change(&mut it.peers[1]));
        nodes[2].checkup.take_if(|_| silence.is_some());
        nodes[2].error = silence;
        all(&nodes, None)
    }

    /// The only finding if the third node has found this.
    fn found(change: fn(&mut NodeCheckup)) -> (Severity, String) {
        let mut nodes = cluster();
        change(nodes[2].checkup.as_mut().expect("it has one"));
        let [finding] = all(&nodes, None).try_into().expect("one thing is wrong");
        assert!(finding.nodes.contains(&"3".to_owned()), "{finding:?}");
        (finding.severity, finding.what)
    }

    #[test]
    fn a_cluster_that_is_well_has_no_finding() {
        assert_eq!(all(&cluster(), None), []);
    }

    #[test]
    fn a_firewall_is_one_finding_with_hosts_address_and_ports() {
        let closed = |it: &mut PeerCheckup| it.job_port.as_mut().unwrap().error = Some("no".into());
        let [finding] = seen(closed, None).try_into().expect("one thing is wrong");
        let what = "gear-1:7400, gear-2:7400 cannot reach the job ports of gear-3:7400 \
                    (gear-3:7511: no)";
        assert_eq!((finding.severity, finding.what.as_str()), (Severity::Error, what));
        assert!(finding.advice.contains("7500-7599"), "{finding:?}");
        let [finding] = seen(|it| it.suspected = true, None).try_into().expect("UDP is dropped");
        assert!(finding.what.ends_with("cannot hear the gossip of gear-3:7400"), "{finding:?}");
    }

    #[test]
    fn a_silent_node_is_called_down_only_if_nothing_of_it_answers() {
        let down = || Some("refused".into());
        let gone = |it: &mut PeerCheckup| {
            (it.node_port.error, it.rest.error) = (Some("no".into()), Some("no".into()));
        };
        let [finding] = seen(gone, down()).try_into().expect("one thing is wrong");
        assert_eq!(finding.what, "gear-3:7400 does not answer: refused");
        let small = |it: &mut PeerCheckup| {
            it.large_packets.as_mut().unwrap().error = Some("no".into());
        };
        let [finding] = seen(small, down()).try_into().expect("one thing is wrong");
        assert!(finding.what.contains("cannot receive large packets from gear-3:7400"));
    }

    #[test]
    fn stores_clocks_and_certificates_are_named_with_their_host() {
        let is = |severity, what: &str| (severity, what.to_owned());
        assert_eq!(
            found(|it| it.store.error = Some("403".into())),
            is(Severity::Error, "gear-3:7400 cannot use the checkpoint store s3://b/gear: 403")
        );
        assert!(found(|it| it.store_id = Some("b".into())).1.contains("different checkpoint"));
        assert!(found(|it| it.store_id = None).1.starts_with("gear-3:7400 cannot find the id"));
        assert_eq!(
            found(|it| it.clock_offset_seconds = Some(-90.0)),
            is(Severity::Warning, "the clock of gear-3:7400 is 90.0 s behind the others")
        );
        assert_eq!(
            found(|it| it.certificate_days_left = Some(3.0)),
            is(Severity::Warning, "the certificate of gear-3:7400 expires in 3.0 days")
        );
        assert_eq!(found(|it| it.authority_days_left = Some(-1.0)).0, Severity::Error);
    }

    #[test]
    fn a_sentence_names_only_a_few_of_many_nodes() {
        let hosts: Vec<String> = (1..=7).map(|it| it.to_string()).collect();
        assert_eq!(listed(&hosts), "1, 2, 3, 4, 5 and 2 more");
        assert_eq!(listed(&hosts[..5]), "1, 2, 3, 4, 5");
    }
}
