//! Mutual TLS over another transport: both sides present a certificate that the cluster's authority
//! has signed.
//!
//! Only TLS 1.3 is supported, without session tickets, so every connection begins with a full
//! handshake. The handshake does not take place in `dial` or `accept` but in the first read or
//! write. So a silent peer cannot block a listener, and an error of the handshake is returned by
//! that read or write.

mod error;
mod session;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use gear_core::protocol::control::Address;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection,
};

pub use error::TlsError;
use session::Session;
pub use session::{TlsRead, TlsWrite};

use crate::driver::{Connection, Listener, ReadHalf, Transport, WriteHalf};

/// A name that the certificate of every node contains, besides the node's own: a process that
/// connects to an address may not know which node listens there.
pub const NODE_NAME: &str = "gear-node";

/// Minimum time between two checks whether the files have changed. A check takes place when a
/// connection begins.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The certificate files of a node, all in PEM format.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The certificates of the cluster's authority.
    pub ca: PathBuf,
    /// This node's certificate, followed by intermediate ones if there are any.
    pub cert: PathBuf,
    /// The key of this node's certificate.
    pub key: PathBuf,
}

/// Adds TLS to another transport.
#[derive(Clone, Debug)]
pub struct Tls<T> {
    inner: T,
    credentials: Credentials,
}

/// The certificates with which a process proves that it belongs to the cluster.
#[derive(Clone, Debug)]
pub struct Credentials(Arc<Mutex<CachedConfigs>>);

/// The TLS configurations for outgoing and incoming connections.
#[derive(Clone, Debug)]
struct Configs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// The configurations from the files, and when the files were last checked.
#[derive(Debug)]
struct CachedConfigs {
    files: TlsFiles,
    stamps: [Stamp; 3],
    looked: Instant,
    interval: Duration,
    configs: Configs,
}

/// Tells whether a file was replaced: its modification time, length and inode number; none if the
/// file does not exist.
pub type Stamp = Option<(i64, i64, u64, u64)>;

/// The stamp of this file.
#[must_use]
pub fn stamp(path: &Path) -> Stamp {
    let of = fs::metadata(path).ok()?;
    Some((of.mtime(), of.mtime_nsec(), of.len(), of.ino()))
}

impl TlsFiles {
    fn stamps(&self) -> [Stamp; 3] {
        [&self.ca, &self.cert, &self.key].map(|path| stamp(path))
    }
}

impl Configs {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let provider = Arc::new(provider());
        let roots = Arc::new(roots(files)?);
        let (chain, key) = (chain(files)?, key(files)?);
        let unusable = |error: &dyn std::fmt::Display| TlsError::Unusable {
            cert: files.cert.clone(),
            key: files.key.clone(),
            reason: error.to_string(),
        };
        let client = client(&provider, &roots, chain.clone(), key.clone_key());
        let client = client.map_err(|error| unusable(&error))?;
        let server = server(&provider, &roots, chain, key).map_err(|error| unusable(&error))?;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }
}

impl CachedConfigs {
    fn current(&mut self) -> Configs {
        if self.looked.elapsed() >= self.interval {
            self.looked = Instant::now();
            // The stamps are taken before the files are read, so that a change in the meantime is
            // noticed at the next check.
            let stamps = self.files.stamps();
            if stamps != self.stamps
                && let Ok(configs) = Configs::read(&self.files)
            {
                (self.stamps, self.configs) = (stamps, configs);
            }
        }
        self.configs.clone()
    }
}

/// The halves of a connection after TLS was added.
type Secured<R, W> = (TlsRead<R, W>, TlsWrite<R, W>);

impl Credentials {
    fn current(&self) -> Configs {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).current()
    }

    /// Adds TLS to a connection that this process has dialled.
    pub(crate) fn client<R: ReadHalf, W: WriteHalf>(
        &self,
        read: R,
        write: W,
    ) -> io::Result<Secured<R, W>> {
        let name = ServerName::try_from(NODE_NAME).expect("it is a name");
        let tls = ClientConnection::new(self.current().client, name);
        let tls = tls.map_err(|error| error::failed(&error))?;
        Ok(Session::split(tls.into(), read, write))
    }

    /// Adds TLS to a connection that this process has accepted.
    pub(crate) fn server<R: ReadHalf, W: WriteHalf>(
        &self,
        read: R,
        write: W,
    ) -> io::Result<Secured<R, W>> {
        let tls = ServerConnection::new(self.current().server);
        let tls = tls.map_err(|error| error::failed(&error))?;
        Ok(Session::split(tls.into(), read, write))
    }
}

impl<T: Transport> Tls<T> {
    /// Secures a transport with the certificates in these files, which are checked for changes
    /// every [`LOOK_INTERVAL`].
    ///
    /// # Errors
    /// [`TlsError`] if a file cannot be read, or the files do not belong together.
    pub fn new(inner: T, files: &TlsFiles) -> Result<Self, TlsError> {
        Self::looking_every(inner, files, LOOK_INTERVAL)
    }

    /// Like [`Self::new`], with another interval between two checks.
    ///
    /// # Errors
    /// As for [`Self::new`].
    pub fn looking_every(inner: T, files: &TlsFiles, interval: Duration) -> Result<Self, TlsError> {
        let (files, stamps) = (files.clone(), files.stamps());
        let configs = Configs::read(&files)?;
        let cached = CachedConfigs { files, stamps, looked: Instant::now(), interval, configs };
        Ok(Self { inner, credentials: Credentials(Arc::new(Mutex::new(cached))) })
    }

    /// The certificates that it uses, for another transport of the same process.
    #[must_use]
    pub fn credentials(&self) -> Credentials {
        self.credentials.clone()
    }
}

/// The cryptography of these connections: that of `ring`, but AES with keys of 128 bits comes
/// first. It encrypts in 10 rounds instead of 14, and no practical attack on it is known.
#[must_use]
pub fn provider() -> CryptoProvider {
    #[expect(deprecated, reason = "`ring` lacks post-quantum TLS, but builds soonest")]
    let mut provider = ring::default_provider();
    let preferred = CipherSuite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != preferred);
    provider
}

fn roots(files: &TlsFiles) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let path = &files.ca;
    let certificates = CertificateDer::pem_file_iter(path).map_err(TlsError::read(path))?;
    for certificate in certificates {
        let certificate = certificate.map_err(TlsError::read(path))?;
        roots.add(certificate).map_err(|error| TlsError::Authority {
            path: path.clone(),
            reason: error.to_string(),
        })?;
    }
    if roots.is_empty() {
        return Err(TlsError::NoCertificate { path: path.clone() });
    }
    Ok(roots)
}

fn chain(files: &TlsFiles) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let path = &files.cert;
    let chain = CertificateDer::pem_file_iter(path).map_err(TlsError::read(path))?;
    let chain: Result<Vec<_>, _> = chain.collect();
    let chain = chain.map_err(TlsError::read(path))?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate { path: path.clone() });
    }
    Ok(chain)
}

fn key(files: &TlsFiles) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(&files.key).map_err(TlsError::read(&files.key))
}

fn client(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(Arc::clone(roots))
        .with_client_auth_cert(chain, key)?;
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}

fn server(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider))
            .build()
            .map_err(|error| rustls::Error::General(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(config)
}

impl<T: Transport> Transport for Tls<T> {
    type Listener = TlsAccepting<T>;
    type Read = TlsRead<T::Read, T::Write>;
    type Write = TlsWrite<T::Read, T::Write>;

    async fn listen(&self, at: &Address) -> io::Result<TlsAccepting<T>> {
        let inner = self.inner.listen(at).await?;
        Ok(TlsAccepting { inner, credentials: self.credentials.clone() })
    }

    async fn dial(&self, to: &Address) -> io::Result<Connection<Self>> {
        let (read, write) = self.inner.dial(to).await?;
        self.credentials.client(read, write)
    }
}

/// A listener whose connections use TLS.
#[derive(Debug)]
pub struct TlsAccepting<T: Transport> {
    inner: T::Listener,
    credentials: Credentials,
}

impl<T: Transport> Listener<Tls<T>> for TlsAccepting<T> {
    fn address(&self) -> Address {
        self.inner.address()
    }

    async fn accept(&mut self) -> io::Result<Connection<Tls<T>>> {
        let (read, write) = self.inner.accept().await?;
        self.credentials.server(read, write)
    }
}
