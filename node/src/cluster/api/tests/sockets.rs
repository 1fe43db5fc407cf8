//! Tests of connections, with a server on the loopback address.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::double::{Double, api};
use crate::cluster::api::http::serve::{Limits, serve_within};
use crate::cluster::api::{BODY_BYTES_MAX, RestServer, listen};
use crate::cluster::binaries::BINARY_BYTES_MAX;
use crate::cluster::security::certificates::{init_authority, node};
use crate::cluster::security::{Access, tls};

/// How long a test waits for what should happen at once.
const PATIENCE: Duration = Duration::from_secs(60);
/// No connection is closed for its silence while a test runs.
const NEVER: Duration = Duration::from_secs(3_600);

trait Socket: Read + Write {}

impl<T: Read + Write> Socket for T {}

struct Node {
    server: RestServer,
    tls: Option<Arc<ClientConfig>>,
    _runtime: Runtime,
}

impl Node {
    fn start(has_tls: bool, limits: Limits) -> Self {
        let folder = TempDir::new().expect("there is a folder");
        let files = has_tls.then(|| {
            let authority = init_authority(folder.path(), 1).expect("it is made").certificate;
            let made = node(folder.path(), "one", &["localhost".into()], 1).expect("it is made");
            tls::Files { authority, certificate: made.certificate, key: made.key }
        });
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("there is a thread");
        let server = runtime.block_on(async {
            let listener = listen(([127, 0, 0, 1], 0).into()).expect("there is a port");
            let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
            serve_within(api, listener, files.as_ref(), limits).expect("it is served")
        });
        let client = |files: tls::Files| tls::client(Some(&files.authority)).expect("it is one");
        Self { server, tls: files.map(client).map(Arc::new), _runtime: runtime }
    }

    /// A connection on which not even a handshake was sent.
    fn bare(&self) -> TcpStream {
        let stream = TcpStream::connect(self.server.address()).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("it is open");
        stream
    }

    /// A connection that is ready for a request.
    fn connect(&self) -> Box<dyn Socket> {
        let mut stream = self.bare();
        let Some(config) = &self.tls else { return Box::new(stream) };
        let name = ServerName::try_from("localhost").expect("it is a name");
        let mut client = ClientConnection::new(Arc::clone(config), name).expect("it is sound");
        client.complete_io(&mut stream).expect("the handshake succeeds");
        Box::new(StreamOwned::new(client, stream))
    }

    /// Sends the head of a request. Returns the first status that arrives, and the connection.
    fn send(&self, request: &str, headers: &str) -> (u16, Box<dyn Socket>) {
        let mut socket = self.connect();
        let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
        socket.write_all(head.as_bytes()).expect("it reads");
        socket.flush().expect("it reads");
        let mut begin = [0; 12];
        socket.read_exact(&mut begin).unwrap_or_else(|error| panic!("{request}: {error}"));
        (String::from_utf8_lossy(&begin[9..]).parse().expect("it is a status"), socket)
    }
}

/// Waits until the server closes a connection. False if it does not.
fn is_closed(mut socket: impl Read) -> bool {
    let error = socket.read_to_end(&mut Vec::new()).err().map(|error| error.kind());
    !matches!(error, Some(ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

#[test]
fn a_silent_connection_is_closed() {
    for has_tls in [false, true] {
        let limits = Limits { connections: 8, head_time: Duration::from_millis(200) };
        let node = Node::start(has_tls, limits);
        // The second one begins like HTTP/2.
        for sent in ["", "PRI * HT", "GET /health HTTP/1.1\r\n"] {
            let mut socket = node.connect();
            // On a busy machine, it may be closed already.
            let _ = socket.write_all(sent.as_bytes());
            assert!(is_closed(socket), "TLS: {has_tls}, after `{sent}`");
        }
    }
}

#[test]
fn silent_connections_keep_out_no_request() {
    for has_tls in [false, true] {
        let limits = Limits { connections: 4, head_time: NEVER };
        let node = Node::start(has_tls, limits);
        let (_, used) = node.send("GET /health", "");
        let _silent: Vec<_> = (0..4).map(|_| node.connect()).collect();
        assert!(is_closed(used), "TLS: {has_tls}");
        let (status, used) = node.send("GET /health", "");
        assert_eq!(status, 200, "TLS: {has_tls}");
        let _bare: Vec<_> = (0..4).map(|_| node.bare()).collect();
        assert!(is_closed(used), "TLS: {has_tls}");
        assert_eq!(node.send("GET /health", "").0, 200, "TLS: {has_tls}");
    }
}

#[test]
fn running_requests_keep_their_connections() {
    for has_tls in [false, true] {
        let limits = Limits { connections: 2, head_time: NEVER };
        let node = Node::start(has_tls, limits);
        let (status, _events) = node.send("GET /api/v1/events", "");
        assert_eq!(status, 200);
        let (_, idle) = node.send("GET /health", "");
        // The server answers this when the handler begins to read the body.
        let announced = "expect: 100-continue\r\ncontent-length: 9\r\n";
        let (status, _upload) = node.send("POST /api/v1/binaries", announced);
        assert_eq!(status, 100);
        assert!(is_closed(idle), "TLS: {has_tls}");
        assert!(is_closed(node.bare()), "both places are kept; TLS: {has_tls}");
    }
}

#[test]
fn a_body_that_is_too_large_is_refused_before_it_is_sent() {
    let node = Node::start(false, Limits { connections: 16, head_time: NEVER });
    let put = format!("PUT /api/v1/binaries/{}", "0".repeat(64));
    for (request, most) in [
        ("POST /api/v1/binaries", BINARY_BYTES_MAX),
        (put.as_str(), BINARY_BYTES_MAX),
        ("POST /api/v1/apps", BODY_BYTES_MAX as u64),
    ] {
        for (length, expected) in [(most, 100), (most + 1, 413)] {
            let headers = format!(
                "expect: 100-continue\r\ncontent-type: application/json\r\n\
                 content-length: {length}\r\n"
            );
            assert_eq!(node.send(request, &headers).0, expected, "{request} of {length} bytes");
        }
    }
    assert_eq!(node.send(&put, "content-length: 5000000000\r\n").0, 413);
}
