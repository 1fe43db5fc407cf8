//! The sockets of the REST API.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::http::HeaderValue;
use axum::middleware::map_response;
use axum::response::Response;
use axum_server::Handle;
use axum_server::accept::{Accept, DefaultAcceptor};
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::cluster::api::{Api, routes};
use crate::cluster::security::tls::{self, TlsError};

/// Maximum number of connections; a further one waits until another ends.
const CONNECTIONS_MAX: usize = 1_024;
/// Time limit for the head of a request, and between two requests of a connection: a silent client
/// must not occupy a connection.
const HEAD_TIME_MAX: Duration = Duration::from_secs(15);
/// Time limit for a TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// Time that running requests have to finish when the node shuts down.
const LAST_REQUESTS_TIME: Duration = Duration::from_secs(2);

/// Why the REST API cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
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
pub struct RestServer {
    address: SocketAddr,
    handle: Handle<SocketAddr>,
    certificate: Option<RustlsConfig>,
}

impl RestServer {
    /// The address on which it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The TLS configuration, through which the certificate can be replaced for new connections.
    /// None without TLS.
    #[must_use]
    pub fn certificate(&self) -> Option<RustlsConfig> {
        self.certificate.clone()
    }

    /// Accepts no more connections, and lets running requests finish.
    pub fn end(&self) {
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
pub fn listen(at: SocketAddr) -> Result<TcpListener, ServeError> {
    let error = |error| ServeError::Listen { at, error };
    let listener = TcpListener::bind(at).map_err(error)?;
    listener.set_nonblocking(true).map_err(error)?;
    Ok(listener)
}

/// Serves the REST API on the current runtime, over TLS if certificate files are given.
///
/// # Errors
/// If the socket or the certificate cannot be used.
pub fn serve(
    api: Api,
    listener: TcpListener,
    tls: Option<&tls::Files>,
) -> Result<RestServer, ServeError> {
    let address = listener.local_addr().map_err(|error| {
        let at = SocketAddr::from(([0, 0, 0, 0], 0));
        ServeError::Listen { at, error }
    })?;
    let failed = |error| ServeError::Listen { at: address, error };
    let warning = api.backend().here().warning.is_some();
    let router = with_warning(routes::router(api), warning);
    let handle = Handle::new();
    let bounded = LimitedAcceptor::new(DefaultAcceptor::new());
    let certificate = match tls {
        None => {
            let mut server = axum_server::from_tcp(listener).map_err(failed)?.acceptor(bounded);
            bound_heads(server.http_builder());
            let served = server.handle(handle.clone()).serve(router.into_make_service());
            tokio::spawn(log_failure(served));
            None
        }
        Some(files) => {
            let config = RustlsConfig::from_config(Arc::new(tls::server(files)?));
            let acceptor = RustlsAcceptor::new(config.clone())
                .handshake_timeout(HANDSHAKE_TIME_MAX)
                .acceptor(bounded);
            let mut server = axum_server::from_tcp(listener).map_err(failed)?.acceptor(acceptor);
            bound_heads(server.http_builder());
            let served = server.handle(handle.clone()).serve(router.into_make_service());
            tokio::spawn(log_failure(served));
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

fn bound_heads(
    builder: &mut hyper_util::server::conn::auto::Builder<hyper_util::rt::TokioExecutor>,
) {
    let timer = hyper_util::rt::TokioTimer::new();
    builder.http1().timer(timer).header_read_timeout(HEAD_TIME_MAX);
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

/// Limits the number of open connections.
#[derive(Clone, Debug)]
struct LimitedAcceptor<A> {
    inner: A,
    room: Arc<Semaphore>,
}

impl<A> LimitedAcceptor<A> {
    fn new(inner: A) -> Self {
        Self { inner, room: Arc::new(Semaphore::new(CONNECTIONS_MAX)) }
    }
}

impl<I, S, A> Accept<I, S> for LimitedAcceptor<A>
where
    A: Accept<I, S> + Clone + Send + 'static,
    A::Future: Send,
    A::Stream: Send,
    A::Service: Send,
    I: Send + 'static,
    S: Send + 'static,
{
    type Stream = CountedStream<A::Stream>;
    type Service = A::Service;
    type Future = BoxFuture<'static, io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, stream: I, service: S) -> Self::Future {
        let (inner, room) = (self.inner.clone(), self.room.clone());
        Box::pin(async move {
            let place = room.acquire_owned().await.map_err(io::Error::other)?;
            let (inner, service) = inner.accept(stream, service).await?;
            Ok((CountedStream { inner, _place: place }, service))
        })
    }
}

/// A connection that counts towards the limit until it is dropped.
#[derive(Debug)]
struct CountedStream<S> {
    inner: S,
    _place: OwnedSemaphorePermit,
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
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
        Pin::new(&mut self.inner).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}
