//! The thread that serves a dashboard, as long as the job runs.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutWriter;

use super::http::{Request, Response};
use super::rest::{NOT_FOUND, Server};
use crate::dashboard::connections::{Connection, Connections};
use crate::runtime::drivers::erased;

/// Maximum number of connections; a further one replaces the one that has been idle longest. A
/// browser opens six.
pub(super) const CONNECTIONS_MAX: usize = 64;
/// Maximum size of the head of a request in bytes: a browser sends less than 1 KiB.
const HEAD_BYTES_MAX: usize = 64 * 1_024;
/// Maximum size of the body of a request in bytes. No endpoint needs one.
const BODY_BYTES_MAX: usize = 64 * 1_024;
/// How long a client may read nothing of an answer. Then its connection is closed.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);
/// Time within which a request has to arrive.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the end of the job waits until the pages have got their last event.
const GOODBYE_TIME_MAX: Duration = Duration::from_millis(500);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Answers requests until the job has ended.
pub(super) async fn serve(listener: TcpListener, server: Server) {
    let places = Connections::new("the dashboard of the job".into(), CONNECTIONS_MAX);
    let mut connections = JoinSet::new();
    let mut changes = server.changes.clone();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                // Without a place, the connection is closed.
                Ok((stream, _)) => if let Some(place) = places.admit() {
                    connections.spawn(erased::task(connection(stream, place, server.clone())));
                },
                // For example, the process has too many open files.
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
            Some(_) = connections.join_next() => {}
            () = ended(&mut changes) => break,
        }
    }
    drop(listener);
    let answered = async { while connections.join_next().await.is_some() {} };
    // The job does not wait for a page that takes longer.
    let _ = timeout(GOODBYE_TIME_MAX, answered).await;
}

/// Waits until the job has ended.
async fn ended<T>(changes: &mut watch::Receiver<T>) {
    while changes.changed().await.is_ok() {}
}

/// Serves a connection, until a newer one takes its place.
async fn connection(stream: TcpStream, place: Connection, server: Server) {
    tokio::select! {
        () = exchange(stream, place.clone(), server) => {}
        () = poll_fn(|cx| place.poll_evicted(cx)) => {}
    }
}

/// Other machines get only what needs no token.
pub(super) fn may_ask(client: IpAddr, path: &str) -> bool {
    client.to_canonical().is_loopback() || ["/health", "/ready", "/metrics"].contains(&path)
}

/// Reads one request, and answers it.
async fn exchange(stream: TcpStream, place: Connection, server: Server) {
    let Ok(client) = stream.peer_addr() else { return };
    let (mut changes, busy) = (server.changes.clone(), Arc::new(OnceLock::new()));
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let (head, body) = request.into_parts();
        let request = Request(head);
        if server.has_token(&request) {
            busy.get_or_init(|| place.keep());
        }
        answer(server.clone(), client.ip(), request, body)
            .map(|it| Ok::<_, Infallible>(*it))
            .boxed()
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES_MAX);
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIME_MAX);
    let mut stream = TimeoutWriter::new(stream);
    stream.set_timeout(Some(WRITE_TIME_MAX));
    let mut served = pin!(http.serve_connection(TokioIo::new(Box::pin(stream)), service));
    let answered = tokio::select! {
        answered = served.as_mut() => answered,
        // Browsers keep connections ready without sending anything.
        () = ended(&mut changes) => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = answered {
        // Often, the page was closed.
        tracing::debug!(target: "gear", "a request to the dashboard was not answered: {error}");
    }
}

async fn answer(server: Server, client: IpAddr, request: Request, body: Incoming) -> Response {
    if !may_ask(client, request.path()) {
        return NOT_FOUND.because(
            "other machines can only read /health, /ready and /metrics: forward the port with \
             `ssh -L` or `kubectl port-forward`",
        );
    }
    // If a part of a request is unread when its connection is closed, the answer can be lost.
    let _ = timeout(REQUEST_TIME_MAX, Limited::new(body, BODY_BYTES_MAX).collect()).await;
    server.answer(&request).await.unwrap_or_else(|refusal| refusal)
}
