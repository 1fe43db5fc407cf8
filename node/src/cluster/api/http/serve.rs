//! The sockets of the REST API.

use std::future::{Ready, ready};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::{AddExtension, Next, map_response};
use axum::response::Response;
use axum::{Extension, Router};
use axum_server::accept::Accept;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use axum_server::{Handle, Server};
use futures_util::StreamExt as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::Layer as _;

use crate::cluster::api::{Api, routes};
use crate::cluster::security::Principal;
use crate::cluster::security::tls::{self, TlsError};
use crate::dashboard::connections::{Connection, Connections};

/// Maximum number of connections; a further one replaces the one that has been idle longest.
const CONNECTIONS_MAX: usize = 1_024;
/// Time limit for the head of a request, and between two requests of a connection: a silent client
/// must not occupy a connection.
const HEAD_TIME_MAX: Duration = Duration::from_secs(15);
/// Time limit for a TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// Time that running requests have to finish when the node shuts down.
const LAST_REQUESTS_TIME: Duration = Duration::from_secs(2);

/// The limits for the clients of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// See [`CONNECTIONS_MAX`].
    pub(crate) connections: usize,
    /// See [`HEAD_TIME_MAX`].
    pub(crate) head_time: Duration,
}

/// Why the REST API cannot be served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    /// The port is taken, or the address is another machine's.
    #[error("REST cannot be served at {at}: {error}; give another address with --http")]
    Listen {
        /// Where.
        at: SocketAddr,
        /// What the operating system says.
        error: io::Error,
    },
    /// The certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// A running REST server; dropping it stops the server.
#[derive(Debug)]
pub(crate) struct RestServer {
    address: SocketAddr,
    handle: Handle<SocketAddr>,
    certificate: Option<RustlsConfig>,
}

impl RestServer {
    /// The address on which it listens.
    #[must_use]
    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The TLS configuration, through which the certificate can be replaced for new connections.
    /// None without TLS.
    #[must_use]
    pub(crate) fn certificate(&self) -> Option<RustlsConfig> {
        self.certificate.clone()
    }

    /// Accepts no more connections, and lets running requests finish.
    pub(crate) fn end(&self) {
        self.handle.graceful_shutdown(Some(LAST_REQUESTS_TIME));
    }
}

impl Drop for RestServer {
    fn drop(&mut self) {
        self.handle.shutdown();
    }
}

/// Opens the socket of the REST API. Clients that connect wait until it is served.
///
/// # Errors
/// If the address cannot be used.
pub(crate) fn listen(at: SocketAddr) -> Result<TcpListener, ServeError> {
    let error = |error| ServeError::Listen { at, error };
    let listener = TcpListener::bind(at).map_err(error)?;
    listener.set_nonblocking(true).map_err(error)?;
    Ok(listener)
}

/// Serves the REST API on the current runtime, over TLS if certificate files are given.
///
/// # Errors
/// If the socket or the certificate cannot be used.
pub(crate) fn serve(
    api: Api,
    listener: TcpListener,
    tls: Option<&tls::Files>,
) -> Result<RestServer, ServeError> {
    let limits = Limits { connections: CONNECTIONS_MAX, head_time: HEAD_TIME_MAX };
    serve_within(api, listener, tls, limits)
}

/// Like [`serve`], with these limits.
pub(crate) fn serve_within(
    api: Api,
    listener: TcpListener,
    tls: Option<&tls::Files>,
    limits: Limits,
) -> Result<RestServer, ServeError> {
    let address = listener.local_addr().map_err(|error| {
        let at = SocketAddr::from(([0, 0, 0, 0], 0));
        ServeError::Listen { at, error }
    })?;
    let failed = |error| ServeError::Listen { at: address, error };
    let warning = api.backend().here().warning.is_some();
    let router = with_warning(routes::router(api), warning);
    let handle = Handle::new();
    let connections = Connections::new(format!("REST at {address}"), limits.connections);
    let limited = LimitedAcceptor(connections);
    let server = axum_server::from_tcp(listener).map_err(failed)?.handle(handle.clone());
    let certificate = match tls {
        None => {
            let server = bound_heads(server.acceptor(limited), limits.head_time);
            tokio::spawn(log_failure(server.serve(router.into_make_service())));
            None
        }
        Some(files) => {
            let config = RustlsConfig::from_config(Arc::new(tls::server(files)?));
            let acceptor = RustlsAcceptor::new(config.clone())
                .handshake_timeout(HANDSHAKE_TIME_MAX)
                .acceptor(limited);
            let server = bound_heads(server.acceptor(acceptor), limits.head_time);
            tokio::spawn(log_failure(server.serve(router.into_make_service())));
            Some(config)
        }
    };
    Ok(RestServer { address, handle, certificate })
}

async fn log_failure(served: impl Future<Output = io::Result<()>>) {
    if let Err(error) = served.await {
        tracing::error!(target: "gear::api", "the REST server has stopped: {error}");
    }
}

/// Limits the time for the head of a request. The server must have its acceptor already, because
/// setting one undoes the choice of HTTP/1.
fn bound_heads<A>(server: Server<SocketAddr, A>, time: Duration) -> Server<SocketAddr, A> {
    // A server that also speaks HTTP/2 first waits for the bytes that tell the two apart, and does
    // so without a time limit.
    let mut server = server.http1_only();
    let timer = hyper_util::rt::TokioTimer::new();
    server.http_builder().http1().timer(timer).header_read_timeout(time);
    server
}

/// Keeps the connection of an authenticated client open while its request is answered.
pub(crate) async fn keep_open(request: Request, next: Next) -> Response {
    let is_authenticated = request.extensions().get::<Principal>().is_some();
    let connection = request.extensions().get::<Connection>().filter(|_| is_authenticated);
    let busy = connection.map(Connection::keep);
    let response = next.run(request).await;
    if busy.is_none() || response.body().size_hint().exact().is_some() {
        return response;
    }
    // Events and downloads continue after their handler has returned.
    response.map(|body| {
        Body::from_stream(body.into_data_stream().map(move |chunk| {
            let _until_the_end = &busy;
            chunk
        }))
    })
}

/// Marks every response of a node that runs with `--insecure`.
fn with_warning(router: Router, warning: bool) -> Router {
    if !warning {
        return router;
    }
    router.layer(map_response(|mut response: Response| async {
        let insecure = HeaderValue::from_static("insecure");
        response.headers_mut().insert("x-gear-warning", insecure);
        response
    }))
}

/// Limits the number of open connections, and tells each request its connection.
#[derive(Clone, Debug)]
struct LimitedAcceptor(Connections);

impl<I, S> Accept<I, S> for LimitedAcceptor {
    type Stream = CountedStream<I>;
    type Service = AddExtension<S, Connection>;
    type Future = Ready<io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, inner: I, service: S) -> Self::Future {
        let Some(connection) = self.0.admit() else {
            return ready(Err(io::ErrorKind::ConnectionRefused.into()));
        };
        let service = Extension(connection.clone()).layer(service);
        ready(Ok((CountedStream { inner, connection }, service)))
    }
}

/// A connection that counts towards the limit, and fails when a newer one has taken its place.
#[derive(Debug)]
struct CountedStream<S> {
    inner: S,
    connection: Connection,
}

impl<S> CountedStream<S> {
    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        match self.connection.poll_evicted(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.inner).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}
