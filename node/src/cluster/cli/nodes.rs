//! Commands about nodes.

use clap::Args;
use serde_json::json;

use super::CliResult;
use super::lines::Lines;
use super::output::{Output, bytes, staleness, table, warning};
use crate::cluster::client::{Client, ClientError};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{Done, NodeEntry, ShunnedNode, Voter, Voters as Voting, VotersRequest};

/// Lists nodes.
#[derive(Args, Debug)]
pub(super) struct Nodes {}

/// Shows or changes the voters.
#[derive(Args, Debug)]
pub(super) struct Voters {
    /// Let the master of this node vote, too
    #[arg(long, value_name = "NODE", conflicts_with_all = ["remove", "set", "readmit"])]
    add: Option<String>,

    /// Take the vote from the master of this node, for example because its disk is lost
    #[arg(long, value_name = "NODE", conflicts_with_all = ["set", "readmit"])]
    remove: Option<String>,

    /// The new list of all voters, by the numbers of their nodes; add or remove one at a time
    #[arg(long, value_name = "NODE[@HOST:PORT]", value_delimiter = ',')]
    set: Vec<String>,

    /// Let the master of this node vote again after its data was lost, either only its file
    /// masters.redb or the whole data folder
    #[arg(long, value_name = "NODE", conflicts_with = "set")]
    readmit: Option<String>,
}

/// The argument of a command that only names a node.
#[derive(Args, Debug)]
pub(super) struct NodeName {
    /// Host of the node, an address of it, or its number
    node: String,
}

pub(super) async fn list(client: &Client, _: &Nodes, mut out: Output<'_>) -> CliResult {
    let nodes: Vec<NodeEntry> = client.get("/api/v1/nodes").await?;
    let warning = if out.json { Lines::default() } else { warning(client).await };
    let stale = staleness(client, out.json);
    let rows = if out.json { Lines::default() } else { table_of(client, &nodes, &stale).await };
    out.show(&nodes, || warning + &stale + &rows)
}

/// The table of nodes, and why nodes are blocklisted. `stale` is not empty if no leader has
/// answered.
pub(super) async fn table_of(client: &Client, nodes: &[NodeEntry], stale: &Lines) -> Lines {
    if !stale.is_empty() {
        return rows(nodes, &[], true);
    }
    // The table is still of use if the leader is lost meanwhile.
    let shunned: Vec<ShunnedNode> = client.get("/api/v1/shunned").await.unwrap_or_default();
    rows(nodes, &shunned, false)
}

/// A stale list cannot call a worker lost: only a leader hears the workers.
fn rows(nodes: &[NodeEntry], shunned: &[ShunnedNode], is_stale: bool) -> Lines {
    let why = |node: &NodeEntry| shunned.iter().find(|it| it.node == node.node);
    let row = |node: &NodeEntry| {
        let master = match (node.leads, node.votes) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "",
        };
        let state = match (node.has_left(), node.suspected) {
            (true, _) => "left",
            (false, true) => "suspected",
            (false, false) => "alive",
        };
        let worker = match &node.worker {
            None => "",
            Some(it) if it.drains && it.processes.is_empty() => "drained",
            Some(it) if it.drains => "draining",
            Some(it) if it.alive && why(node).is_some() => "shunned",
            Some(it) if it.alive => "alive",
            Some(_) if is_stale => "unknown",
            Some(_) => "lost",
        };
        let (slots, memory) = match &node.worker {
            Some(it) => (
                format!("{}/{}", it.used.slots, it.capacity.slots),
                format!("{}/{}", bytes(it.used.memory_bytes), bytes(it.capacity.memory_bytes)),
            ),
            None => Default::default(),
        };
        vec![
            node.node.clone(),
            node.listen.clone(),
            node.http.clone(),
            state.into(),
            master.into(),
            worker.into(),
            slots,
            memory,
            node.load.map(|load| format!("{:.0} %", load * 100.0)).unwrap_or_default(),
            node.version.clone(),
        ]
    };
    let head = [
        "NODE#", "LISTENS", "REST", "STATE", "MASTER", "WORKER", "SLOTS#", "MEMORY#", "LOAD#",
        "VERSION",
    ];
    let mut text = table(&head, nodes.iter().map(row));
    for (node, shunned) in nodes.iter().filter_map(|node| Some((node, why(node)?))) {
        text.push(format_args!("{} gets no work: {}", node.name(), shunned.reason));
    }
    text
}

/// The list of voters with which a node votes from then on, or does not. None if that is so
/// already.
///
/// A node that has lost its data folder comes back with its old addresses, but as another node: the
/// old one has the vote.
fn change_one(nodes: &[NodeEntry], name: &str, votes: bool) -> CliResult<Option<VotersRequest>> {
    let mut named = NodeEntry::named(nodes, name);
    if named.is_empty() {
        let what = format!("there is no node `{name}`: `gear-node nodes` lists all nodes");
        return Err(ClientError::Problem(Problem::new(Code::NotFound, what)).into());
    }
    named.retain(|it| it.votes != votes);
    // One that is to vote has to run. One that loses its vote may be gone.
    let Some(changed) = named.into_iter().min_by_key(|it| it.suspected == votes) else {
        return Ok(None);
    };
    let voters = nodes.iter().filter(|it| if it.node == changed.node { votes } else { it.votes });
    let voter =
        |it: &NodeEntry| Voter { node: it.node.clone(), address: it.listen.clone(), leads: false };
    Ok(Some(VotersRequest { voters: voters.map(voter).collect() }))
}

pub(super) async fn voters(client: &Client, what: &Voters, mut out: Output<'_>) -> CliResult {
    let added = what.add.iter().map(|name| (name, true));
    if let Some((name, votes)) = added.chain(what.remove.iter().map(|name| (name, false))).next() {
        let nodes: Vec<NodeEntry> = client.get("/api/v1/nodes").await?;
        let done = match change_one(&nodes, name, votes)? {
            Some(request) => client.put::<Done>("/api/v1/voters", &request).await?,
            None if votes => Done { done: format!("the master of {name} votes already") },
            None => Done { done: format!("the master of {name} has no vote") },
        };
        return out.done(&done);
    }
    if !what.set.is_empty() {
        let voter = |text: &String| {
            let (node, address) = text.split_once('@').unwrap_or((text, ""));
            Voter { node: node.into(), address: address.into(), leads: false }
        };
        let request = VotersRequest { voters: what.set.iter().map(voter).collect() };
        return out.done(&client.put("/api/v1/voters", &request).await?);
    }
    if let Some(node) = &what.readmit {
        return out.done(&client.post(&format!("/api/v1/nodes/{node}/readmit"), &json!({})).await?);
    }
    let voting: Voting = client.get("/api/v1/voters").await?;
    let row = |it: &Voter| {
        let leads = if it.leads { "leader" } else { "" };
        vec![it.node.clone(), it.address.clone(), leads.into()]
    };
    let stale = staleness(client, out.json);
    let rows = voting.voters.iter().map(row);
    out.show(&voting, || stale + &table(&["NODE#", "LISTENS", "MASTER"], rows))
}

pub(super) async fn drain(client: &Client, what: &NodeName, mut out: Output<'_>) -> CliResult {
    let done: Done = client.post(&format!("/api/v1/nodes/{}/drain", what.node), &json!({})).await?;
    out.show(&done, || format!("{}; `gear-node nodes` shows when it is drained", done.done))
}

pub(super) async fn undrain(client: &Client, what: &NodeName, mut out: Output<'_>) -> CliResult {
    out.done(&client.post(&format!("/api/v1/nodes/{}/undrain", what.node), &json!({})).await?)
}

pub(super) async fn forget(client: &Client, what: &NodeName, mut out: Output<'_>) -> CliResult {
    out.done(&client.post(&format!("/api/v1/nodes/{}/forget", what.node), &json!({})).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that is suspected if it is the old one of a machine whose disk was lost.
    fn node(number: &str, machine: u64, votes: bool, suspected: bool) -> NodeEntry {
        NodeEntry {
            node: number.into(),
            listen: format!("gear-{machine}:7400"),
            http: format!("gear-{machine}:7480"),
            votes,
            suspected,
            ..NodeEntry::default()
        }
    }

    #[test]
    fn a_machine_with_a_new_disk_gives_its_vote_to_the_new_node() {
        let voters = |nodes: &[NodeEntry], name: &str, votes| {
            let changed = change_one(nodes, name, votes).expect("there is such a node");
            changed.map(|it| it.voters.into_iter().map(|it| it.node).collect::<Vec<_>>())
        };
        let mut nodes = [
            node("1", 1, true, false),
            node("2", 2, true, false),
            node("3", 3, true, true),
            node("9", 3, false, false),
        ];
        for address in ["gear-3", "gear-3:7400", "gear-3:7480"] {
            assert_eq!(voters(&nodes, address, false), Some(vec!["1".into(), "2".into()]));
        }
        nodes[2].votes = false;
        assert_eq!(voters(&nodes, "gear-3:7400", false), None, "it may be repeated");
        let all = Some(vec!["1".into(), "2".into(), "9".into()]);
        assert_eq!(voters(&nodes, "gear-3:7400", true), all);
        nodes[3].votes = true;
        assert_eq!(voters(&nodes, "9", true), None);
        assert_eq!(voters(&nodes, "1", false), Some(vec!["2".into(), "9".into()]));
        let error = change_one(&nodes, "gear-4:7400", true).expect_err("there is no such node");
        assert_eq!(error.exit_code(), 5, "{error}");
        nodes[1].listen = "gear-1:7401".into();
        change_one(&nodes, "gear-1", false).expect_err("two nodes run on this host");
    }
}
