//! A client of the REST API, for the command line and for other nodes.

use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use rustls::InvalidMessage::InvalidContentType;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use url::{Host, Position, Url};

use crate::cluster::security::tls::{self, TlsError};
use crate::cluster::security::{LocalSecrets, NodeToken};
#[cfg(test)]
use crate::cluster::types::errors::Code;
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{HOP_HEADER, STALE_HEADER};

/// What `localhost` stands for. Its other address may belong to another user than the node does.
const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// Time limit for connecting.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// Time limit for a complete answer: longer than any request takes, except savepoints and
/// transfers.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);
/// Time limit for a transfer: enough for the largest binary over a slow connection.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(3_600);
/// If a client knows several nodes, and one of them is silent for this long, it also asks the next
/// one. Most answers take a few milliseconds.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// If one node cannot serve a request, the slower answer of another one is awaited for this long.
/// An answer takes less time, also if the masters first elect a leader.
const SLOW_ANSWER_MAX: Duration = Duration::from_secs(10);
/// Maximum size of an answer that is read as a whole.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Why a request to a cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The node cannot be reached.
    #[error("no cluster is reachable at {at}: {reason}")]
    Unreachable {
        /// Where.
        at: String,
        /// What went wrong.
        reason: String,
    },
    /// The cluster has refused the request.
    #[error("{0}")]
    Problem(Problem),
    /// The answer does not come from a Gear node.
    #[error(
        "{at} does not answer like a Gear node ({reason}): check that it is the REST address of a \
         node"
    )]
    Protocol {
        /// Where.
        at: String,
        /// What was wrong with the answer.
        reason: String,
    },
    /// The received data could not be stored.
    #[error("{0}")]
    Taken(String),
    /// A file cannot be read.
    #[error("{}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        error: io::Error,
    },
}

/// A token. Its debug output hides the secret.
#[derive(Clone)]
pub(crate) enum Token {
    /// The same for all nodes.
    Given(String),
    /// That of the owner of each node, if this user has started it.
    OfOwner(LocalSecrets),
    /// The one that each such node takes from the other nodes of its owner.
    OfLocalNode(LocalSecrets),
}

impl Token {
    /// The token of this text.
    #[must_use]
    pub(crate) fn new(text: &str) -> Self {
        Self::Given(text.trim().to_owned())
    }

    /// The header for a request to this URL. It is looked up for each request, because a node has
    /// another token after a restart.
    fn header(&self, url: &Url) -> Option<HeaderValue> {
        let address = || {
            let ip = match url.host()? {
                Host::Ipv4(ip) => IpAddr::V4(ip),
                Host::Ipv6(ip) => IpAddr::V6(ip),
                Host::Domain(name) => (name == "localhost").then_some(LOCALHOST)?,
            };
            Some(SocketAddr::new(ip, url.port_or_known_default()?))
        };
        let token = match self {
            Self::Given(token) => token.clone(),
            Self::OfOwner(local) => local.token(address()?)?,
            Self::OfLocalNode(local) => {
                NodeToken::of_owner(&local.token(address()?)?).secret().into()
            }
        };
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
        header.set_sensitive(true);
        Some(header)
    }
}

impl From<NodeToken> for Token {
    fn from(token: NodeToken) -> Self {
        Self::new(token.secret())
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(..)")
    }
}

/// A pool of connections that clients share.
#[derive(Clone, Debug)]
pub(crate) struct Http {
    inner: reqwest::Client,
    tls: bool,
}

impl Http {
    /// Uses TLS if an authority is given, and plain HTTP otherwise.
    ///
    /// # Errors
    /// If the authorities' certificates cannot be used.
    pub(crate) fn new(authority: Option<&Path>) -> Result<Self, TlsError> {
        let inner = reqwest::Client::builder()
            .tls_backend_preconfigured(tls::client(authority)?)
            .connect_timeout(CONNECT_TIME_MAX)
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .resolve("localhost", SocketAddr::new(LOCALHOST, 0))
            .user_agent(concat!("gear-node/", env!("CARGO_PKG_VERSION")))
            .build()
            .expect("its settings are constants but for the authorities, which were read");
        Ok(Self { inner, tls: authority.is_some() })
    }

    /// A client of the node that serves REST at `HOST:PORT`, with or without a scheme. If there are
    /// several of them, separated by commas, it uses the first that can be reached.
    #[must_use]
    pub(crate) fn at(&self, at: &str, token: Option<Token>) -> Client {
        let scheme = if self.tls { "https" } else { "http" };
        let node = |at: &str| {
            let base = match at.split_once("://") {
                Some(_) => at.trim_end_matches('/').to_owned(),
                None => format!("{scheme}://{at}"),
            };
            let host = base.split('/').nth(2).unwrap_or_default();
            let user = host.rsplit_once('@').map(|(user, _)| format!("{user}@"));
            NodeAddress { at: at.into(), user: user.unwrap_or_default(), base }
        };
        let mut all: Vec<_> =
            at.split(',').map(str::trim).filter(|at| !at.is_empty()).map(node).collect();
        if all.is_empty() {
            all.push(node(at));
        }
        let nodes = Nodes { all, current: AtomicUsize::new(0) };
        Client {
            http: self.inner.clone(),
            nodes: Arc::new(nodes),
            token,
            hops: false,
            within: None,
            silence: SILENCE_MAX,
            key: None,
            is_stale: Arc::default(),
        }
    }
}

/// Where a node serves REST.
#[derive(Debug)]
struct NodeAddress {
    /// The address as it was given.
    at: String,
    /// The URL below which the paths of the API are.
    base: String,
    /// The name and the password in it, with the `@` behind them; empty if it has none. A proxy in
    /// front of the node can ask for them.
    user: String,
}

/// The nodes that a client can use.
#[derive(Debug)]
struct Nodes {
    all: Vec<NodeAddress>,
    /// The one that it uses.
    current: AtomicUsize,
}

impl Nodes {
    fn current(&self) -> &NodeAddress {
        &self.all[self.current.load(Ordering::Relaxed)]
    }
}

/// Sends requests to a node.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    http: reqwest::Client,
    nodes: Arc<Nodes>,
    token: Option<Token>,
    hops: bool,
    within: Option<Duration>,
    /// Another node is also asked if one is silent for this long.
    silence: Duration,
    key: Option<String>,
    /// An answer may have been out of date.
    is_stale: Arc<AtomicBool>,
}

#[allow(clippy::missing_errors_doc, reason = "`ClientError` says why a request can fail")]
impl Client {
    /// Marks the requests as forwarded by another node.
    #[must_use]
    pub(crate) fn hopping(self) -> Self {
        Self { hops: true, ..self }
    }

    /// Sets the time limit for an answer.
    #[must_use]
    pub(crate) fn within(self, time: Duration) -> Self {
        Self { within: Some(time), ..self }
    }

    /// Sets the `Idempotency-Key`: a request that is repeated with the same key takes effect once.
    #[must_use]
    pub(crate) fn keyed(self, key: String) -> Self {
        Self { key: Some(key), ..self }
    }

    /// The address of the node.
    #[must_use]
    pub(crate) fn address(&self) -> &str {
        &self.nodes.current().at
    }

    /// Whether an answer since the last call may be out of date: then the masters have no leader.
    #[must_use]
    pub(crate) fn take_staleness(&self) -> bool {
        self.is_stale.swap(false, Ordering::Relaxed)
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        // `send` decides which node gets it. The library makes a header of the user in this URL.
        let user = &self.nodes.current().user;
        let mut request = self.http.request(method, format!("http://{user}node{path}"));
        if self.hops {
            request = request.header(HOP_HEADER, "1");
        }
        if let Some(key) = &self.key {
            request = request.header("idempotency-key", key);
        }
        request.timeout(self.within.unwrap_or(ANSWER_TIME_MAX))
    }

    /// Sends a GET request.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.json(self.request(Method::GET, path)).await
    }

    /// Sends a POST request.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<T, ClientError> {
        self.json(self.request(Method::POST, path).json(body)).await
    }

    /// Sends a PUT request.
    pub(crate) async fn put<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<T, ClientError> {
        self.json(self.request(Method::PUT, path).json(body)).await
    }

    /// Sends a DELETE request.
    pub(crate) async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.json(self.request(Method::DELETE, path)).await
    }

    /// Sends a HEAD request; tells whether the resource exists.
    pub(crate) async fn has(&self, path: &str) -> Result<bool, ClientError> {
        let response = self.send(self.request(Method::HEAD, path)).await?;
        match response.status() {
            StatusCode::NOT_FOUND => Ok(false),
            status if status.is_success() => Ok(true),
            // Without a body, the answer does not say why. The same request with GET does.
            _ => {
                let response = self.send(self.request(Method::GET, path)).await?;
                if response.status().is_success() {
                    return Ok(true);
                }
                Err(self.refused(response).await)
            }
        }
    }

    /// Uploads a file. `sent` is called with the number of bytes of each part that was read.
    pub(crate) async fn send_file<T: DeserializeOwned>(
        &self,
        path: &str,
        file: &Path,
        mut sent: impl FnMut(u64) + Send + Sync + 'static,
    ) -> Result<T, ClientError> {
        let failed = |error| ClientError::File { path: file.into(), error };
        let opened = tokio::fs::File::open(file).await.map_err(failed)?;
        let length = opened.metadata().await.map_err(failed)?.len();
        let chunks = tokio_util::io::ReaderStream::with_capacity(opened, 256 * 1024);
        let chunks = chunks.inspect(move |chunk| {
            if let Ok(chunk) = chunk {
                sent(chunk.len() as u64);
            }
        });
        let body = reqwest::Body::wrap_stream(chunks);
        let request = self.request(Method::PUT, path).timeout(TRANSFER_TIME_MAX);
        self.json(request.header(reqwest::header::CONTENT_LENGTH, length).body(body)).await
    }

    /// Downloads data and passes it to `take` as it arrives. Returns the number of bytes.
    ///
    /// # Errors
    /// See [`ClientError`]; an error of `take` becomes [`ClientError::Taken`].
    pub(crate) async fn receive(
        &self,
        path: &str,
        mut take: impl FnMut(&[u8]) -> Result<(), String> + Send,
    ) -> Result<u64, ClientError> {
        let mut chunks = std::pin::pin!(self.stream(path).await?);
        let mut count = 0;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            take(&chunk).map_err(ClientError::Taken)?;
            count += chunk.len() as u64;
        }
        Ok(count)
    }

    /// Begins to download data, and returns it in parts.
    pub(crate) async fn stream(
        &self,
        path: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>> + Send, ClientError> {
        let request = self.request(Method::GET, path).timeout(TRANSFER_TIME_MAX);
        let response = self.send(request).await?;
        if !response.status().is_success() {
            return Err(self.refused(response).await);
        }
        let parts = response.bytes_stream();
        Ok(parts.map(|part| part.map_err(|error| self.unreachable(&error))))
    }

    async fn json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ClientError> {
        let response = self.send(request).await?;
        if !response.status().is_success() {
            return Err(self.refused(response).await);
        }
        if response.headers().contains_key(STALE_HEADER) {
            self.is_stale.store(true, Ordering::Relaxed);
        }
        let bytes = self.read(response).await?;
        serde_json::from_slice(&bytes).map_err(|error| self.strange(error.to_string()))
    }

    /// Sends a request to the current node. If that cannot be reached, it has got nothing, and the
    /// next one gets the request. A half-broken node may also be silent. Then the next one gets
    /// only a GET request, which changes nothing, and the first answer counts (a hedged request).
    async fn send(&self, request: RequestBuilder) -> Result<Response, ClientError> {
        let mut request = request.build().map_err(|error| self.unreachable(&error))?;
        let path = request.url()[Position::BeforePath..].to_owned();
        let Nodes { all, current } = &*self.nodes;
        let (mut place, mut more) = (current.load(Ordering::Relaxed), all.len() - 1);
        let mut asked = FuturesUnordered::new();
        loop {
            let NodeAddress { at, base, .. } = &all[place];
            let url = Url::parse(&format!("{base}{path}")).map_err(|error| {
                let reason = format!("it is not a valid address: {error}");
                ClientError::Unreachable { at: at.clone(), reason }
            });
            *request.url_mut() = url?;
            let again = request.try_clone().filter(|_| more > 0);
            let is_harmless = again.is_some() && request.method() == Method::GET;
            // After the copy, which may go to another node.
            if let Some(token) = self.token.as_ref().and_then(|it| it.header(request.url())) {
                request.headers_mut().append(AUTHORIZATION, token);
            }
            let patience = if is_harmless { self.silence } else { Duration::MAX };
            asked.push(self.http.execute(request).map(move |answer| (place, answer)));
            while let Ok(Some((from, answer))) = timeout(patience, asked.next()).await {
                current.store(from, Ordering::Relaxed);
                match answer {
                    // A node that is still starting refuses at once, and must not win by that.
                    Ok(refusal) if refusal.status().is_server_error() => {
                        let slower = timeout(SLOW_ANSWER_MAX, asked.next()).await;
                        let Ok(Some((from, Ok(response)))) = slower else { return Ok(refusal) };
                        current.store(from, Ordering::Relaxed);
                        return Ok(response);
                    }
                    Ok(response) => return Ok(response),
                    Err(error) if error.is_connect() && again.is_some() => break,
                    Err(error) if asked.is_empty() => return Err(self.unreachable(&error)),
                    Err(_) => {}
                }
            }
            request = again.expect("the last node is waited for until all have answered");
            (place, more) = ((place + 1) % all.len(), more - 1);
        }
    }

    async fn read(&self, response: Response) -> Result<Vec<u8>, ClientError> {
        let mut bytes = Vec::new();
        let mut chunks = response.bytes_stream();
        while let Some(chunk) = chunks.next().await {
            bytes.extend_from_slice(&chunk.map_err(|error| self.unreachable(&error))?);
            if bytes.len() > ANSWER_BYTES_MAX {
                return Err(self.strange("the answer is too long".into()));
            }
        }
        Ok(bytes)
    }

    async fn refused(&self, response: Response) -> ClientError {
        let status = response.status();
        let bytes = match self.read(response).await {
            Ok(bytes) => bytes,
            Err(error) => return error,
        };
        match serde_json::from_slice(&bytes) {
            Ok(problem) => ClientError::Problem(problem),
            Err(_) => self.strange(format!("status {status}")),
        }
    }

    fn strange(&self, reason: String) -> ClientError {
        ClientError::Protocol { at: self.address().to_owned(), reason }
    }

    fn unreachable(&self, error: &reqwest::Error) -> ClientError {
        // The innermost cause says what happened; the outer errors only say that the request
        // failed.
        let mut cause: &(dyn Error + 'static) = error;
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        let has_tls = self.nodes.current().base.starts_with("https:");
        let reason = if error.is_timeout() {
            "it did not answer in time".to_owned()
        } else if error.is_builder() {
            format!("the request cannot be sent: {cause}")
        } else if error.is_decode() {
            format!("the connection ended before the whole answer had come ({cause})")
        } else if has_tls && is_not_tls(cause) {
            "it answers over plain HTTP: leave out --ca and GEAR_CA".to_owned()
        } else if !error.is_connect() && !has_tls {
            format!(
                "it does not answer over plain HTTP ({cause}): if the cluster has certificates, \
                 give that of its authority with --ca or in GEAR_CA"
            )
        } else {
            cause.to_string()
        };
        let at = if error.is_connect() {
            let all = self.nodes.all.iter().map(|it| it.at.as_str());
            all.collect::<Vec<_>>().join(", ")
        } else {
            self.address().to_owned()
        };
        ClientError::Unreachable { at, reason }
    }
}

/// True if the server has answered with something other than a TLS record.
fn is_not_tls(mut cause: &(dyn Error + 'static)) -> bool {
    // The `source` of an `io::Error` skips the error that it wraps, and there are two of them.
    while let Some(inner) = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        cause = inner;
    }
    let tls = cause.downcast_ref::<rustls::Error>();
    matches!(tls, Some(rustls::Error::InvalidMessage(InvalidContentType)))
}

/// The path with one more parameter, if that has a value.
pub(crate) fn with_parameter(path: &str, name: &str, value: Option<&str>) -> String {
    let Some(value) = value else { return path.to_owned() };
    let value: String = url::form_urlencoded::byte_serialize(value.as_bytes()).collect();
    let sign = if path.contains('?') { '&' } else { '?' };
    format!("{path}{sign}{name}={value}")
}

/// The code of the problem with which a cluster refused a request; none for other errors.
#[must_use]
#[cfg(test)]
pub(crate) fn code(error: &ClientError) -> Option<Code> {
    match error {
        ClientError::Problem(problem) => Some(problem.code),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    /// Answers the next request, and returns its head.
    fn answer(listener: &TcpListener, answer: &str) -> String {
        let (mut stream, _) = listener.accept().expect("the client connects");
        let mut head: Vec<u8> = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("the request has an end");
            head.extend(byte);
        }
        stream.write_all(answer.as_bytes()).expect("the client reads it");
        String::from_utf8(head).expect("it is text")
    }

    #[tokio::test]
    async fn another_node_is_asked_if_one_accepts_a_connection_and_never_answers() {
        let silent = TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let other = TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let at = [&silent, &other].map(|it| it.local_addr().expect("it is bound").to_string());
        let answered = std::thread::spawn(move || {
            answer(&other, "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntrue")
        });
        let client = Http::new(None).expect("no file is read").at(&at.join(","), None);
        let client = Client { silence: Duration::from_millis(50), ..client };
        assert!(client.get::<bool>("/ready").await.expect("the second node answers"));
        assert_eq!(client.address(), at[1], "the next request goes there at once");
        answered.join().expect("it does not panic");
    }

    #[tokio::test]
    async fn a_slow_answer_counts_although_another_node_was_asked_meanwhile() {
        for failure in ["", "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n"] {
            let [slow, broken] =
                [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
            let at = [&slow, &broken].map(|it| it.local_addr().expect("it is bound").to_string());
            let answered = std::thread::spawn(move || {
                answer(&broken, failure);
                answer(&slow, "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntrue")
            });
            let client = Http::new(None).expect("no file is read").at(&at.join(","), None);
            let client = Client { silence: Duration::from_millis(50), ..client };
            assert!(client.get::<bool>("/ready").await.expect("the first node answers"));
            assert_eq!(client.address(), at[0]);
            answered.join().expect("it does not panic");
        }
    }

    #[tokio::test]
    async fn a_proxy_gets_the_name_and_the_password_of_the_address() {
        let proxy = TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let at = format!("http://ada:secret@{}/gear", proxy.local_addr().expect("it is bound"));
        let asked = std::thread::spawn(move || {
            answer(&proxy, "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntrue")
        });
        let client = Http::new(None).expect("no file is read").at(&at, None);
        assert!(client.get::<bool>("/ready").await.expect("the proxy answers"));
        let asked = asked.join().expect("it does not panic");
        assert!(asked.starts_with("GET /gear/ready HTTP/1.1\r\n"), "{asked}");
        assert!(asked.contains("\r\nauthorization: Basic YWRhOnNlY3JldA==\r\n"), "{asked}");
    }

    #[tokio::test]
    async fn an_answer_that_breaks_off_does_not_look_like_a_missing_certificate() {
        let node = TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let at = node.local_addr().expect("it is bound").to_string();
        let answered = std::thread::spawn(move || {
            answer(&node, "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\ntrue")
        });
        let client = Http::new(None).expect("no file is read").at(&at, None);
        let error = client.get::<bool>("/ready").await.expect_err("96 bytes are missing");
        let error = error.to_string();
        assert!(error.contains("before the whole answer had come"), "{error}");
        assert!(!error.contains("--ca"), "{error}");
        answered.join().expect("it does not panic");
    }
}
