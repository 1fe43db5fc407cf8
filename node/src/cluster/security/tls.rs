//! TLS configuration of the REST API: the trusted authorities, and the node's own certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::tokens::{TokenError, read_secret};

/// The certificate files of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Files {
    /// The certificates of the trusted authorities, in PEM format.
    pub authority: PathBuf,
    /// The node's certificate, in PEM format.
    pub certificate: PathBuf,
    /// Its private key, in PEM format, readable only by its owner.
    pub key: PathBuf,
}

/// Why TLS cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is missing or damaged.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The key's file cannot be used.
    #[error(transparent)]
    Key(#[from] TokenError),
    /// The files do not belong together.
    #[error("the certificate {} cannot be used: {error}", path.display())]
    Unfit {
        /// The certificate.
        path: PathBuf,
        /// What is wrong with it.
        error: rustls::Error,
    },
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(gear_net::tls::provider())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bad = |reason: String| TlsError::File { path: path.into(), reason };
    let found = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|error| bad(error.to_string()))?;
    if found.is_empty() { Err(bad("it contains no certificate".into())) } else { Ok(found) }
}

/// The authorities in a file.
fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        let bad = |error: rustls::Error| TlsError::File {
            path: path.into(),
            reason: format!(
                "it contains a certificate that cannot be used as an authority: {error}"
            ),
        };
        roots.add(certificate).map_err(bad)?;
    }
    Ok(roots)
}

/// The certificate chain of the node, and the authorities that it trusts.
///
/// # Errors
/// If the files are missing, damaged, or the key is not that of the certificate.
pub(super) fn own(
    files: &Files,
) -> Result<(Vec<CertificateDer<'static>>, Arc<RootCertStore>), TlsError> {
    let chain = certificates(&files.certificate)?;
    let unfit = |error| TlsError::Unfit { path: files.certificate.clone(), error };
    CertifiedKey::from_der(chain.clone(), key(files)?, &provider()).map_err(unfit)?;
    Ok((chain, Arc::new(roots(&files.authority)?)))
}

/// The certificates of the authorities that a node trusts.
pub(super) fn authorities(files: &Files) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates(&files.authority)
}

/// The certificate chain that a node presents.
///
/// # Errors
/// If the file is missing or damaged.
pub(crate) fn shown(files: &Files) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates(&files.certificate)
}

fn key(files: &Files) -> Result<PrivateKeyDer<'static>, TlsError> {
    let pem = read_secret(&files.key)?;
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| TlsError::File { path: files.key.clone(), reason: error.to_string() })
}

/// The configuration of the REST server. Its clients authenticate with tokens, not with
/// certificates.
///
/// # Errors
/// If the files are missing, damaged, or do not belong together.
pub(crate) fn server(files: &Files) -> Result<ServerConfig, TlsError> {
    let chain = certificates(&files.certificate)?;
    let key = key(files)?;
    let unfit = |error| TlsError::Unfit { path: files.certificate.clone(), error };
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(unfit)?
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let mut config = config.map_err(unfit)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// The configuration of a REST client, which trusts only the authorities in a file; without a file,
/// none.
///
/// # Errors
/// If the file is missing or damaged.
pub(crate) fn client(authority: Option<&Path>) -> Result<ClientConfig, TlsError> {
    let roots = match authority {
        Some(path) => roots(path)?,
        None => RootCertStore::empty(),
    };
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::super::certificates::{init_authority, node};
    use super::*;

    fn made(folder: &Path) -> Files {
        let authority = init_authority(folder, 1).expect("it is made").certificate;
        let made = node(folder, "one", &["localhost".into()], 1).expect("it is made");
        Files { authority, certificate: made.certificate, key: made.key }
    }

    #[test]
    fn what_the_command_makes_serves() {
        let folder = TempDir::new().expect("there is a folder");
        let files = made(folder.path());
        server(&files).expect("they fit each other");
        client(Some(&files.authority)).expect("it is an authority");
        client(None).expect("it needs no authority");
    }

    #[test]
    fn damaged_and_foreign_files_are_named() {
        let folder = TempDir::new().expect("there is a folder");
        let files = made(folder.path());
        let other = TempDir::new().expect("there is a folder");
        let foreign = Files { key: made(other.path()).key, ..files.clone() };
        let error = server(&foreign).expect_err("the key is another's");
        assert!(error.to_string().contains("one.pem"), "{error}");
        fs::write(&files.certificate, "rubbish").expect("it is ours");
        let error = server(&files).expect_err("it is rubbish");
        assert!(error.to_string().contains("one.pem"), "{error}");
        let error = client(Some(&folder.path().join("none.pem"))).expect_err("it is missing");
        assert!(error.to_string().contains("none.pem"), "{error}");
    }
}
