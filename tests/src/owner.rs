//! The secrets with which the owner of a node on `127.0.0.1` reaches it.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// The value of `XDG_STATE_HOME` for a node that has another home, and the same owner.
///
/// # Panics
/// If the user has no home.
#[must_use]
pub fn state_home() -> PathBuf {
    let home = || std::env::home_dir().expect("the user has a home").join(".local/state");
    std::env::var_os("XDG_STATE_HOME").map_or_else(home, PathBuf::from)
}

fn folder() -> PathBuf {
    state_home().join("gear")
}

/// The line of HTTP with the token of the node that serves REST here; empty if it has none.
#[must_use]
pub fn authorization(at: SocketAddr) -> String {
    let path = folder().join("tokens").join(at.to_string());
    let is_held = fs::File::open(&path).is_ok_and(|file| file.try_lock_shared().is_err());
    let token = fs::read_to_string(path).ok().filter(|_| is_held);
    token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default()
}

/// TLS to the port of a node, as another node of its owner. None before the first node has started.
#[must_use]
pub fn tls(stream: TcpStream) -> Option<StreamOwned<ClientConnection, TcpStream>> {
    let nodes = folder().join("nodes");
    tls_with(stream, &nodes.join("ca.pem"), &nodes.join("node"))
}

/// The same with the certificate `name.pem` and its key `name.key`. None if they cannot be read.
#[must_use]
pub fn tls_with(
    stream: TcpStream,
    authority: &Path,
    name: &Path,
) -> Option<StreamOwned<ClientConnection, TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority).ok()?).ok()?;
    let certificate = CertificateDer::from_pem_file(name.with_extension("pem")).ok()?;
    let key = PrivateKeyDer::from_pem_file(name.with_extension("key")).ok()?;
    #[expect(deprecated, reason = "`ring` lacks post-quantum TLS, but builds soonest")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.ok()?.with_root_certificates(roots);
    let config = Arc::new(config.with_client_auth_cert(vec![certificate], key).ok()?);
    let connection = ClientConnection::new(config, "gear-node".try_into().ok()?).ok()?;
    Some(StreamOwned::new(connection, stream))
}
