//! Forwards requests from one node to another.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use gear_core::id::{AppId, NodeId};
use gear_net::tls::{LOOK_INTERVAL, Stamp, stamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::extract::Forwarded;
use crate::cluster::api::{Backend, KnownNode};
use crate::cluster::client::{Client, ClientError, Http, Token};
use crate::cluster::security::tls::TlsError;
use crate::cluster::types::errors::{Code, Problem};

/// How many nodes are asked at once.
const NODES_AT_ONCE: usize = 8;
/// The time limit for all nodes together, as a multiple of that for each. Without it, many nodes
/// that are down would take more time than a request has.
const ALL_NODES_TIMES: u32 = 4;

/// The other nodes.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    trusted: Arc<Mutex<Trusted>>,
    token: Option<Token>,
}

/// The connections to nodes whose certificates an authority has signed. The file of the authority
/// can change while the node runs: this is how an authority is replaced without a restart.
#[derive(Debug)]
struct Trusted {
    http: Http,
    authority: Option<PathBuf>,
    stamp: Stamp,
    /// When the file was last checked; none if it has to be checked now. A check takes place when
    /// there is a request.
    looked: Option<Instant>,
}

impl Peers {
    /// Sends this token to other nodes, and accepts certificates that the authority has signed.
    /// Without an authority, requests go without TLS.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used.
    pub(crate) fn new(token: Option<Token>, authority: Option<&Path>) -> Result<Self, TlsError> {
        // The stamp is taken first, so that a change in the meantime is noticed at the next check.
        let stamp = authority.and_then(stamp);
        let (http, looked) = (Http::new(authority)?, Some(Instant::now()));
        let authority = authority.map(Path::to_owned);
        let trusted = Arc::new(Mutex::new(Trusted { http, authority, stamp, looked }));
        Ok(Self { trusted, token })
    }

    fn lock(&self) -> MutexGuard<'_, Trusted> {
        self.trusted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connections. New ones accept certificates of the authorities that the file has now.
    fn http(&self) -> Http {
        let mut trusted = self.lock();
        if let Some(authority) = trusted.authority.clone()
            && trusted.looked.is_none_or(|at| at.elapsed() >= LOOK_INTERVAL)
        {
            trusted.looked = Some(Instant::now());
            let stamp = stamp(&authority);
            if stamp != trusted.stamp
                && let Ok(http) = Http::new(Some(&authority))
            {
                trusted.stamp = stamp;
                trusted.http = http;
            }
        }
        trusted.http.clone()
    }

    /// Checks the file of the authority at the next request.
    #[cfg(test)]
    pub(crate) fn look_again(&self) {
        self.lock().looked = None;
    }

    pub(crate) fn client(&self, at: &str) -> Client {
        self.http().at(at, self.token.clone()).hopping()
    }

    /// A client of a server that is not a node. It sends no token.
    pub(crate) fn outsider(&self, at: &str) -> Client {
        self.http().at(at, None)
    }
}

/// Sends requests to other nodes by their numbers, at the addresses that gossip knows.
pub(crate) struct OtherNodes {
    backend: Arc<dyn Backend>,
    peers: Peers,
}

impl OtherNodes {
    pub(crate) fn new(backend: Arc<dyn Backend>, peers: Peers) -> Self {
        Self { backend, peers }
    }

    pub(crate) const fn peers(&self) -> &Peers {
        &self.peers
    }

    /// The nodes that have a REST API and are not suspected to be down.
    pub(crate) fn reachable(&self) -> Vec<KnownNode> {
        let (here, mut nodes) = (self.backend.here().node, self.backend.nodes());
        nodes.retain(|it| it.node != here && !it.suspected && !it.http.is_empty());
        nodes
    }

    /// The address on which a node listens; none if gossip does not know the node.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        let found = self.backend.nodes().into_iter().find(|it| it.node == node);
        found.map(|it| it.listen).filter(|it| !it.is_empty())
    }

    /// A node for people: by its address, or by its number if only that is known.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.address(node).map_or_else(|| node.to_string(), |at| format!("node {at}"))
    }

    /// The problem of a request for something that is on another node by now.
    pub(crate) fn moved(&self, what: &str, to: NodeId) -> Problem {
        let what = format!("{what} has moved to {}: try again", self.name(to));
        Problem::new(Code::NodeUnreachable, what)
    }

    pub(crate) fn client(&self, node: NodeId) -> Result<Client, Problem> {
        let found = self.backend.nodes().into_iter().find(|it| it.node == node);
        let known = found.filter(|it| !it.http.is_empty()).ok_or_else(|| {
            let advice = "check with `gear-node nodes` whether it is running";
            let what = format!("{} cannot be reached: {advice}", self.name(node));
            Problem::new(Code::NodeUnreachable, what)
        })?;
        Ok(self.peers.client(&known.http))
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        node: NodeId,
        path: &str,
    ) -> Result<T, Problem> {
        let client = self.client(node)?;
        client.get(path).await.map_err(|error| problem(&error))
    }

    /// Forwards a POST request below the path of an app to the node of its app master. A request is
    /// forwarded only once: if the app master has moved in the meantime, the client has to retry.
    pub(crate) async fn forward<T: DeserializeOwned>(
        &self,
        node: NodeId,
        app: AppId,
        Forwarded(forwarded): Forwarded,
        path: &str,
        body: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<T, Problem> {
        if forwarded {
            return Err(self.moved(&format!("the app master of {app}"), node));
        }
        let client = self.client(node)?.within(within);
        let path = format!("/api/v1/apps/{}/{path}", app.0);
        client.post(&path, body).await.map_err(|error| problem(&error))
    }

    /// Sends a GET request to these nodes, with a time limit for each of them. Those that may be
    /// down come last.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        mut nodes: Vec<KnownNode>,
        path: &str,
        within: Duration,
    ) -> Vec<(NodeId, Result<T, ClientError>)> {
        nodes.sort_by_key(|node| node.suspected);
        let until = Instant::now() + ALL_NODES_TIMES * within;
        let ask = |node: KnownNode| {
            let left = until.saturating_duration_since(Instant::now());
            let client = self.peers.client(&node.http).within(within.min(left));
            async move { (node.node, client.get::<T>(path).await) }
        };
        let asked = futures_util::stream::iter(nodes.into_iter().map(ask));
        asked.buffered(NODES_AT_ONCE).collect().await
    }
}

/// The problem that the client gets if another node has failed.
pub(crate) fn problem(error: &ClientError) -> Problem {
    match error {
        // The client has shown a valid token. It was this node's token that the other node
        // rejected.
        ClientError::Problem(problem)
            if matches!(problem.code, Code::NoToken | Code::NotAllowed) =>
        {
            Problem::new(
                Code::NodeUnreachable,
                "another node did not accept this node's cluster key: give all nodes the same \
                 cluster key",
            )
        }
        ClientError::Problem(problem) => Problem::new(problem.code, problem.detail.clone()),
        ClientError::Unreachable { at, reason } => Problem::new(
            Code::NodeUnreachable,
            format!("the node at {at} does not answer: {reason}"),
        ),
        other => Problem::new(Code::NodeUnreachable, other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;
    use crate::cluster::types::AppActivity;

    #[tokio::test]
    async fn nodes_that_are_down_delay_the_others_only_for_a_while() {
        const LIMIT: Duration = Duration::from_secs(2);
        let free: std::net::SocketAddr = "127.0.0.1:0".parse().expect("an address");
        // The system accepts connections for this listener, but nothing ever answers them.
        let silent = std::net::TcpListener::bind(free).expect("there is a port");
        let at = silent.local_addr().expect("it is bound").to_string();
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        let listener = crate::cluster::api::listen(free).expect("there is a port");
        let served = crate::cluster::api::serve(api.clone(), listener, None).expect("it is served");
        let down = |number| KnownNode {
            node: NodeId(number),
            http: at.clone(),
            suspected: true,
            ..KnownNode::default()
        };
        let mut nodes: Vec<_> = (2..=10 * NODES_AT_ONCE as u64).map(down).collect();
        let http = served.address().to_string();
        nodes.push(KnownNode { node: NodeId(1), http, ..KnownNode::default() });
        let (asked, began) = (nodes.len(), Instant::now());
        let answers = api.others().ask::<Vec<AppActivity>>(nodes, "/api/v1/activity", LIMIT).await;
        // Without a limit for all of them, it would take ten times that of one.
        assert!(began.elapsed() < 8 * LIMIT, "it took {:?}", began.elapsed());
        let found: Vec<_> = answers.iter().filter(|(_, answer)| answer.is_ok()).collect();
        assert!(answers.len() == asked && found.len() == 1 && found[0].0 == NodeId(1));
    }
}
