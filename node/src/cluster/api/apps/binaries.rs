//! Endpoints for the binaries of jobs: uploads, and transfers between nodes.

use std::fmt;
use std::io;
use std::path::Path as FilePath;
use std::str::FromStr;
use std::time::Duration;

use async_trait::async_trait;
use axum::Json;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gear_core::id::NodeId;
use gear_core::protocol::control::ClusterStatus;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use crate::cluster::api::http::extract::{Forwarded, announces_more};
use crate::cluster::api::{Api, Peers};
use crate::cluster::binaries::{BINARY_BYTES_MAX, Binaries, BinaryError, BinarySource, Upload};
use crate::cluster::client::{Client, ClientError};
use crate::cluster::gossip::NodeInfo;
use crate::cluster::security::{draw, hex, unhex};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{Done, Uploaded};

pub(crate) const TAG: &str = "binaries";

/// How many binaries a node receives at once; further uploads wait.
const UPLOADS_AT_ONCE: usize = 4;
/// A transfer is aborted if nothing arrives for this long: another upload can take its place, and a
/// binary can be fetched from another node.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The name of a binary: the SHA-256 of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Digest([u8; 32]);

impl Digest {
    /// The digest of a file.
    ///
    /// # Errors
    /// What the operating system says.
    pub(crate) fn of_file(path: &FilePath) -> io::Result<Self> {
        use std::io::Read as _;
        let mut hasher = Sha256::new();
        let mut file = std::fs::File::open(path)?;
        let mut buffer = vec![0; 256 * 1024];
        loop {
            match file.read(&mut buffer) {
                Ok(0) => return Ok(Self(hasher.finalize().into())),
                Ok(count) => hasher.update(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The digest with these bytes, as the masters store it.
    #[must_use]
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// Its bytes.
    #[must_use]
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        self.0.to_vec()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

impl FromStr for Digest {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        // Only lower case is accepted, because the digest is also the name of a file.
        let is_one = text.len() == 64 && !text.bytes().any(|it| it.is_ascii_uppercase());
        let bytes = is_one.then(|| unhex(text)).flatten();
        bytes.and_then(|bytes| Self::from_bytes(&bytes)).ok_or_else(|| {
            let what = "the name of a binary is its SHA-256 in 64 lower-case hexadecimal digits";
            Problem::new(Code::BadRequest, what)
        })
    }
}

/// Fetches binaries from the nodes that have them.
pub(crate) struct PeerBinaries<F> {
    peers: Peers,
    nodes: F,
    /// A node that sends nothing for this long is given up.
    silence: Duration,
}

impl<F> fmt::Debug for PeerBinaries<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerBinaries").field("peers", &self.peers).finish_non_exhaustive()
    }
}

impl<F: Fn() -> Vec<NodeInfo> + Send + Sync + 'static> PeerBinaries<F> {
    /// Fetches from the other nodes, which `nodes` lists.
    #[must_use]
    pub(crate) const fn new(peers: Peers, nodes: F) -> Self {
        Self { peers, nodes, silence: SILENCE_MAX }
    }
}

#[async_trait]
impl<F: Fn() -> Vec<NodeInfo> + Send + Sync + 'static> BinarySource for PeerBinaries<F> {
    async fn fetch(&self, name: &str, into: &mut Upload) -> Result<(), String> {
        let path = format!("/api/v1/binaries/{name}");
        let nodes = in_order((self.nodes)());
        let mut reasons = Vec::new();
        for node in nodes.iter().filter(|it| !it.http.is_empty()) {
            let client = self.peers.client(&node.http);
            let mut begun = false;
            match copy(&client, &path, self.silence, into, &mut begun).await {
                Ok(()) => return Ok(()),
                // The part that has been written cannot be taken back, so no other node is tried.
                Err(reason) if begun => return Err(format!("node {}: {reason}", node.listen)),
                Err(reason) => reasons.push(format!("node {}: {reason}", node.listen)),
            }
        }
        if reasons.is_empty() {
            reasons.push("no other node can be reached".into());
        }
        Err(reasons.join("; "))
    }
}

/// The order in which nodes are asked for a binary. Those of masters come first, because a majority
/// of them has received it. The rest is random, so that the nodes that start an app do not all
/// fetch from the same one.
fn in_order(mut nodes: Vec<NodeInfo>) -> Vec<NodeInfo> {
    let is_master = |node: &NodeInfo| node.voters.contains_key(&node.node);
    nodes.sort_by_cached_key(|node| (node.suspected, !is_master(node), draw()));
    nodes
}

/// Copies a binary from another node, which is given up if it sends nothing for `silence`. Sets
/// `begun` as soon as a part has been written.
async fn copy(
    client: &Client,
    path: &str,
    silence: Duration,
    into: &mut Upload,
    begun: &mut bool,
) -> Result<(), String> {
    let silent = |_| format!("it has sent nothing for {} s", silence.as_secs());
    let parts = tokio::time::timeout(silence, client.stream(path)).await.map_err(silent)?;
    let mut parts = std::pin::pin!(parts.map_err(|error| error.to_string())?);
    while let Some(part) = tokio::time::timeout(silence, parts.next()).await.map_err(silent)? {
        let part = part.map_err(|error| error.to_string())?;
        *begun = true;
        into.append(part).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Copies a binary of this node to a majority of the masters' nodes, so that an app that was
/// submitted with it survives the loss of a few nodes. The others get it as soon as they can.
pub(crate) async fn spread(api: &Api, digest: Digest) -> Result<(), Problem> {
    // The description of its job may be known although the binary was removed meanwhile.
    let got = api.backend().binaries().get(&digest.to_bytes()).await;
    got.map_err(|error| problem(&error))?;
    let status: ClusterStatus = api.cluster().await?;
    let here = api.backend().here().node;
    let mut have = usize::from(status.voters.contains_key(&here));
    let majority = status.voters.len() / 2 + 1;
    let mut reasons = Vec::new();
    let begin = |&node: &NodeId| {
        let api = api.clone();
        // The copy continues if the request ends first, so that a repeated one finds it.
        tokio::spawn(async move { (node, push(&api, node, digest).await) })
    };
    let others = status.voters.keys().filter(|&&it| it != here);
    let mut copies: FuturesUnordered<_> = others.map(begin).collect();
    while have < majority {
        match copies.next().await {
            Some(Ok((_, Ok(())))) => have += 1,
            Some(Ok((node, Err(problem)))) => {
                reasons.push(format!("{}: {problem}", api.others().name(node)));
            }
            Some(Err(error)) => reasons.push(error.to_string()),
            None => break,
        }
    }
    if have >= majority {
        return Ok(());
    }
    let what = format!(
        "only {have} of {} masters' nodes have the binary, and a majority is needed ({}): \
         start the nodes that do not answer, and submit again",
        status.voters.len(),
        reasons.join("; ")
    );
    Err(Problem::new(Code::NodeUnreachable, what))
}

async fn push(api: &Api, node: NodeId, digest: Digest) -> Result<(), Problem> {
    let client = api.others().client(node)?;
    let path = format!("/api/v1/binaries/{digest}");
    let failed = |error: ClientError| crate::cluster::api::http::peers::problem(&error);
    if !client.has(&path).await.map_err(failed)? {
        let file = api.backend().binaries().path(&digest.to_string());
        let file = file.ok_or_else(|| Problem::not_found("this node no longer has the binary"))?;
        client.send_file::<Done>(&path, &file, |_| ()).await.map_err(failed)?;
    }
    Ok(())
}

/// Uploads a binary. If the node has it already, the content of the request is ignored.
#[utoipa::path(put, path = "/binaries/{sha256}",
    operation_id = "put_binary", tag = TAG, params(("sha256" = String, Path)),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn put(
    State(api): State<Api>,
    Path(sha256): Path<String>,
    forwarded: Forwarded,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Done>, Problem> {
    let (digest, is_new) = upload(&api, Some(&sha256), forwarded, &headers, body).await?;
    let has = if is_new { "has stored" } else { "already had" };
    Ok(Json(Done { done: format!("the node {has} the binary {digest}") }))
}

/// Uploads a binary whose digest the client does not know, and returns the digest.
#[utoipa::path(post, path = "/binaries", operation_id = "post_binary", tag = TAG,
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = Uploaded), (status = "default", body = Problem)))]
pub(crate) async fn post(
    State(api): State<Api>,
    forwarded: Forwarded,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Uploaded>, Problem> {
    let (digest, _) = upload(&api, None, forwarded, &headers, body).await?;
    Ok(Json(Uploaded { sha256: digest.to_string() }))
}

/// The digest of an upload, and false if the node has ignored it because it had the binary.
type Received = Result<(Digest, bool), Problem>;

/// Receives a binary, and gives it to the masters' nodes if it comes from a user.
async fn upload(
    api: &Api,
    sha256: Option<&str>,
    forwarded: Forwarded,
    headers: &HeaderMap,
    body: Body,
) -> Received {
    let mut chunks = body.into_data_stream();
    if announces_more(headers, BINARY_BYTES_MAX) {
        // To read the body would tell a client that waits with `Expect` to send it.
        if !headers.contains_key(header::EXPECT) {
            tokio::spawn(async move { pass(&mut chunks).await });
        }
        return Err(problem(&BinaryError::TooLong));
    }
    let answer = api.0.uploads.take(api.backend().binaries(), sha256, &mut chunks).await;
    // The rest is read before the answer, unless the client has stopped sending.
    if !matches!(&answer, Err(problem) if problem.code == Code::Timeout) {
        pass(&mut chunks).await;
    }
    let (digest, is_new) = answer?;
    // This may take longer than a submission may. If it fails, that tries again, and says why.
    if !forwarded.0
        && let Err(problem) = spread(api, digest).await
    {
        tracing::debug!(target: "gear", "only this node has the binary {digest}: {problem}");
    }
    Ok((digest, is_new))
}

/// Receives binaries, a few at a time.
pub(crate) struct Uploads(Semaphore);

impl Uploads {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(UPLOADS_AT_ONCE))
    }

    /// Stores an upload, which must have the digest `name` if one is given.
    async fn take(&self, to: &Binaries, name: Option<&str>, body: &mut BodyDataStream) -> Received {
        let expected = name.map(str::parse::<Digest>).transpose()?;
        let _turn = self.0.acquire().await.expect("it is never closed");
        if let Some((name, digest)) = name.zip(expected)
            && to.renew(name).await.is_some()
        {
            return Ok((digest, false));
        }
        let mut upload = to.upload().map_err(|error| problem(&error))?;
        while let Some(chunk) = next(body).await? {
            upload.append(chunk).await.map_err(|error| problem(&error))?;
        }
        // This must come before `finish`, which stores the content under its true digest.
        let came = Digest(upload.hash().map_err(|error| problem(&error))?);
        if let Some(digest) = expected.filter(|digest| *digest != came) {
            let what = format!(
                "the SHA-256 of the uploaded binary is {came}, not {digest}: send it again"
            );
            return Err(Problem::new(Code::BadBinary, what));
        }
        let finished = tokio::task::spawn_blocking(move || upload.finish()).await;
        let finished = finished.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
        finished.map_err(|error| problem(&error))?;
        Ok((came, true))
    }
}

/// The next part of an upload; none at its end.
async fn next(chunks: &mut BodyDataStream) -> Result<Option<Bytes>, Problem> {
    let chunk = tokio::time::timeout(SILENCE_MAX, chunks.next()).await.map_err(|_| {
        let what = format!(
            "the upload was aborted because no data arrived for {} s: send it again",
            SILENCE_MAX.as_secs()
        );
        Problem::new(Code::Timeout, what)
    })?;
    chunk.transpose().map_err(|error| {
        Problem::new(Code::BadRequest, format!("the upload was interrupted: {error}"))
    })
}

/// Reads and discards the rest of an upload: a client that is still sending when the connection
/// closes would see only a broken connection, not the answer.
async fn pass(chunks: &mut BodyDataStream) {
    let mut passed = 0;
    while passed < BINARY_BYTES_MAX {
        match next(chunks).await {
            Ok(Some(chunk)) => passed += chunk.len() as u64,
            Ok(None) | Err(_) => return,
        }
    }
}

/// The problem of a request for which this node has no binary.
pub(crate) fn problem(error: &BinaryError) -> Problem {
    let code = match error {
        BinaryError::TooLong => Code::TooLarge,
        BinaryError::Elf(_) | BinaryError::Damaged { .. } | BinaryError::Name(_) => Code::BadBinary,
        BinaryError::Missing { .. } => Code::NotFound,
        BinaryError::Full { .. } => Code::Refused,
        BinaryError::Io { .. } => Code::Internal,
    };
    Problem::new(code, error.to_string())
}

/// Downloads a binary.
#[utoipa::path(get, path = "/binaries/{sha256}",
    operation_id = "get_binary", tag = TAG, params(("sha256" = String, Path)),
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream"),
        (status = "default", body = Problem)))]
pub(crate) async fn get(
    State(api): State<Api>,
    Path(sha256): Path<String>,
) -> Result<Response, Problem> {
    let digest: Digest = sha256.parse()?;
    let Some(path) = api.backend().binaries().renew(&sha256).await else {
        return Err(Problem::not_found(format!("this node has no binary {digest}")));
    };
    let failed = |error: io::Error| Problem::new(Code::Internal, error.to_string());
    let file = tokio::fs::File::open(path).await.map_err(failed)?;
    let length = file.metadata().await.map_err(failed)?.len();
    let chunks = tokio_util::io::ReaderStream::with_capacity(file, 256 * 1024);
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
    ];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use gear_core::protocol::control::Address;

    use super::*;
    use crate::cluster::api::Backend as _;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;

    fn node(node: u64, http: String, votes: bool) -> NodeInfo {
        let voters: BTreeMap<_, _> =
            votes.then(|| (NodeId(node), Address::default())).into_iter().collect();
        NodeInfo { node: NodeId(node), http, voters, ..NodeInfo::default() }
    }

    #[test]
    fn nodes_fetch_from_different_masters() {
        let voting = |number: u64| number < 3;
        let nodes: Vec<_> =
            (0..5).map(|number| node(number, String::new(), voting(number))).collect();
        let mut first = BTreeSet::new();
        for _ in 0..200 {
            let order = in_order(nodes.clone());
            assert!(order[..3].iter().all(|it| voting(it.node.0)), "{order:?}");
            first.insert(order[0].node.0);
        }
        assert_eq!(first, BTreeSet::from([0, 1, 2]));
    }

    #[tokio::test]
    async fn a_node_that_does_not_answer_is_given_up_for_another_one() {
        // The system accepts connections for this listener, but nothing ever answers them.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let double = Arc::new(Double::new(1));
        let program = std::env::current_exe().and_then(std::fs::read).expect("it can be read");
        let mut upload = double.binaries().upload().expect("there is room");
        upload.write(&program).expect("there is room");
        let hash = upload.finish().expect("it is a program");
        let listener = crate::cluster::api::listen("127.0.0.1:0".parse().expect("an address"));
        let api = api(&double, Access::everybody(), None);
        let served = crate::cluster::api::serve(api, listener.expect("there is a port"), None);
        let served = served.expect("it is served");
        let at = silent.local_addr().expect("it is bound").to_string();
        let nodes = vec![node(2, at, true), node(1, served.address().to_string(), false)];
        let peers = Peers::new(None, None).expect("no file is read");
        let mut source = PeerBinaries::new(peers, move || nodes.clone());
        source.silence = Duration::from_secs(2);
        let here = Double::new(3);
        here.binaries().set_source(Arc::new(source));
        here.binaries().get(&hash).await.expect("the second node has it");
    }

    #[test]
    fn a_binary_has_one_name() {
        let digest = Digest(Sha256::digest(b"abc").into());
        assert_eq!(digest.to_string().parse(), Ok(digest));
        let upper = digest.to_string().to_uppercase();
        for name in ["", "..", "abc", upper.as_str(), "../../../../etc/passwd"] {
            assert!(name.parse::<Digest>().is_err(), "{name}");
        }
    }
}
