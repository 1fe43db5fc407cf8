//! Endpoints for the voters among the masters.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Path, State};
use gear_core::cluster::host::process::Answer;
use gear_core::cluster::master::quorum::VOTERS_MAX;
use gear_core::id::NodeId;
use gear_core::protocol::control::{Address, ClientRequest, Reply};
use serde_json::json;
use tokio::time::sleep;

use super::cluster::TAG;
use crate::cluster::api::http::extract::{Forwarded, Json as Body};
use crate::cluster::api::http::peers;
use crate::cluster::api::{Api, REQUEST_TIME_MAX};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{Done, NodeEntry, Voters, VotersRequest, cluster_voters, node_number};

/// How long it may take until the nodes miss one that is lost.
const MISSED_TIME_MAX: Duration = Duration::from_secs(8);
/// How long the leader may take to hear a new node. Together with the time that it gives the node
/// to catch up, this must be less than [`REQUEST_TIME_MAX`].
const HEARD_TIME_MAX: Duration = Duration::from_secs(6);
/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Lists the voters, and says which one is the leader.
#[utoipa::path(get, path = "/voters",
    operation_id = "get_voters", tag = TAG, responses(
    (status = 200, body = Voters), (status = "default", body = Problem)))]
pub(crate) async fn get(State(api): State<Api>) -> Result<Json<Voters>, Problem> {
    let status = api.cluster().await?;
    Ok(Json(Voters { voters: cluster_voters(&status), stale: status.stale }))
}

/// Changes the voters. A request may add or remove at most one.
#[utoipa::path(put, path = "/voters",
    operation_id = "put_voters", tag = TAG, request_body = VotersRequest, responses(
    (status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn put(
    State(api): State<Api>,
    Body(request): Body<VotersRequest>,
) -> Result<Json<Done>, Problem> {
    let known = api.backend().nodes();
    let listen = |node| known.iter().find(|it| it.node == node).map(|it| it.listen.clone());
    let voters = parse(&request, listen)?;
    let count = voters.len();
    api.execute(ClientRequest::Voters { voters }).await?;
    Ok(Json(Done { done: format!("{count} masters vote from now on") }))
}

/// Lets a master vote again after its data folder was lost: it begins a new folder, and the other
/// masters discard the promises of the old one. Refused if the folder is intact. If the whole
/// folder of its node was lost, so that the node came back as another one at the same address, that
/// one gets the vote.
#[utoipa::path(post, path = "/nodes/{node}/readmit", tag = TAG, params(("node" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn readmit(
    State(api): State<Api>,
    Path(node): Path<String>,
    forwarded: Forwarded,
) -> Result<Json<Done>, Problem> {
    let until = Instant::now() + MISSED_TIME_MAX;
    loop {
        match try_readmit(&api, &node, forwarded, until).await {
            // Another node may have begun at this address, of which this one has not heard yet.
            Err(problem)
                if !forwarded.0
                    && problem.code == Code::NodeUnreachable
                    && Instant::now() < until =>
            {
                sleep(PAUSE).await;
            }
            done => return done.map(Json),
        }
    }
}

/// The node in whose place another one has come back without a vote, at the same address; none if
/// there is no such node.
fn predecessor(nodes: &[NodeEntry], back: &NodeEntry) -> Option<NodeId> {
    let is_lost = |it: &&NodeEntry| it.suspected && it.listen == back.listen;
    let lost = nodes.iter().filter(is_lost).max_by_key(|it| it.votes);
    let lost = lost.filter(|_| !back.votes && !back.suspected);
    lost.and_then(|it| node_number(&it.node))
}

async fn try_readmit(
    api: &Api,
    name: &str,
    forwarded: Forwarded,
    until: Instant,
) -> Result<Done, Problem> {
    let entry = came_back(api, name, until).await?;
    if let Some(lost) = predecessor(&api.node_entries().await?, &entry) {
        return replace_voter(api, lost, &entry).await;
    }
    let node = node_number(&entry.node).expect("an entry has a node's number");
    if node != api.backend().here().node {
        if forwarded.0 {
            return Err(api.others().moved("the node at this address", node));
        }
        let client = api.others().client(node)?.within(REQUEST_TIME_MAX);
        let (path, body) = (format!("/api/v1/nodes/{}/readmit", node.0), json!({}));
        return client.post(&path, &body).await.map_err(|error| peers::problem(&error));
    }
    match api.backend().readmit().await {
        Answer::Reply(Reply::Done) => {
            let done = format!(
                "{} has begun a new data folder, and votes again once the leader has registered it",
                entry.name()
            );
            Ok(Done { done })
        }
        other => Err(Problem::of_answer(&other)),
    }
}

/// A node by its number or by one of its addresses. If it has come back as another node, this
/// waits until the others miss the old one.
async fn came_back(api: &Api, name: &str, until: Instant) -> Result<NodeEntry, Problem> {
    let alive = |all: &[NodeEntry]| {
        NodeEntry::named(all, name).into_iter().filter(|it| !it.suspected).count()
    };
    while alive(&api.node_entries().await?) > 1 && Instant::now() < until {
        sleep(PAUSE).await;
    }
    api.node(name, false).await
}

/// Gives a node the vote of the one that was lost with its data folder.
async fn replace_voter(api: &Api, lost: NodeId, back: &NodeEntry) -> Result<Done, Problem> {
    let node = node_number(&back.node).expect("an entry has a node's number");
    let mut voters = api.cluster().await?.voters;
    // One at a time: two changes at once could allow two majorities.
    if voters.remove(&lost).is_some() {
        api.execute(ClientRequest::Voters { voters: voters.clone() }).await?;
    }
    voters.insert(node, Address(back.listen.clone()));
    let until = Instant::now() + HEARD_TIME_MAX;
    while let Err(problem) = api.execute(ClientRequest::Voters { voters: voters.clone() }).await {
        if problem.code != Code::Refused || Instant::now() >= until {
            let what = format!(
                "the lost node no longer votes, and the new {} does not vote yet: repeat the \
                 command ({problem})",
                back.name()
            );
            return Err(Problem::new(problem.code, what));
        }
        sleep(PAUSE).await;
    }
    // The masters refuse this while they do not miss the lost node, and forget it later.
    let _ = api.execute(ClientRequest::Forget { node: lost }).await;
    let done = format!("{} votes in the place of the one whose data folder is lost", back.name());
    Ok(Done { done })
}

/// The voters of a request. For a voter without an address, `listen` gives the address.
pub(crate) fn parse(
    request: &VotersRequest,
    listen: impl Fn(NodeId) -> Option<String>,
) -> Result<BTreeMap<NodeId, Address>, Problem> {
    let bad = |what: String| Problem::new(Code::BadRequest, what);
    if request.voters.is_empty() || request.voters.len() > VOTERS_MAX {
        return Err(bad(format!("a cluster has 1 to {VOTERS_MAX} voters; an odd number is best")));
    }
    let mut voters = BTreeMap::new();
    for voter in &request.voters {
        let node = node_number(&voter.node)
            .ok_or_else(|| bad(format!("`{}` is not the number of a node", voter.node)))?;
        let address = if voter.address.is_empty() {
            let what = "has no known address: start it, or give its address as well";
            listen(node).filter(|it| !it.is_empty()).ok_or_else(|| bad(format!("{node} {what}")))?
        } else {
            voter.address.clone()
        };
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none() || address.len() > 300 {
            return Err(bad(format!("`{address}` is not an address of the form HOST:PORT")));
        }
        if voters.insert(node, Address(address)).is_some() {
            return Err(bad(format!("{node} is named twice")));
        }
    }
    Ok(voters)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::api::KnownNode;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;
    use crate::cluster::types::Voter;

    fn voters(of: &[(&str, &str)]) -> Result<BTreeMap<NodeId, Address>, Problem> {
        let voter = |&(node, address): &(&str, &str)| Voter {
            node: node.into(),
            address: address.into(),
            leads: false,
        };
        let request = VotersRequest { voters: of.iter().map(voter).collect() };
        parse(&request, |node| (node == NodeId(1)).then(|| "known:7400".into()))
    }

    #[test]
    fn an_address_that_gossip_knows_need_not_be_given() {
        let found = voters(&[("1", ""), ("2", "two:7400")]).expect("both are known");
        assert_eq!(found[&NodeId(1)].0, "known:7400");
        assert_eq!(found[&NodeId(2)].0, "two:7400");
    }

    #[tokio::test]
    async fn a_node_whose_whole_folder_was_lost_gets_the_vote_of_its_former_self() {
        let double = Arc::new(Double::new(1));
        let at = |port: u16| Address(format!("127.0.0.1:{port}"));
        let node = |node: u64, port: u16, suspected| KnownNode {
            node: NodeId(node),
            listen: at(port).0,
            suspected,
            ..KnownNode::default()
        };
        let before = [(NodeId(1), at(1)), (NodeId(2), at(2)), (NodeId(3), at(3))];
        let nodes = vec![node(1, 1, false), node(2, 2, false), node(3, 3, true), node(9, 3, false)];
        *double.nodes.lock().expect("not poisoned") = nodes;
        // The masters know its worker for a while.
        double.drained.lock().expect("not poisoned").push(NodeId(3));
        let api = api(&double, Access::everybody(), None);
        let without: BTreeMap<_, _> = before[..2].iter().cloned().collect();
        let after: BTreeMap<_, _> =
            without.clone().into_iter().chain([(NodeId(9), at(3))]).collect();
        let steps = [
            ClientRequest::Voters { voters: without.clone() },
            ClientRequest::Voters { voters: after },
            ClientRequest::Forget { node: NodeId(3) },
        ];
        // The second time, the lost node has lost its vote already.
        for (now, expected) in [(before.into(), &steps[..]), (without, &steps[1..])] {
            *double.voters.lock().expect("not poisoned") = now;
            let done = readmit(State(api.clone()), Path(at(3).0), Forwarded(false)).await;
            let done = done.expect("it votes").0.done;
            assert!(done.contains("node 127.0.0.1:3 votes in the place of"), "{done}");
            let asked = std::mem::take(&mut *double.asked.lock().expect("not poisoned"));
            assert!(asked.iter().map(|(_, request)| request).eq(expected), "{asked:?}");
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for nonsense in [
            &[] as &[(&str, &str)],
            &[("one", "a:1")],
            &[("-1", "a:1")],
            &[("2", "")],
            &[("2", "no port")],
            &[("2", "a:99999")],
            &[("1", "a:1"), ("1", "b:1")],
            &[("1", "a:1"); VOTERS_MAX + 1],
        ] {
            assert!(voters(nonsense).is_err(), "{nonsense:?}");
        }
    }
}
