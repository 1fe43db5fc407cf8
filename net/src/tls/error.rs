//! Errors of certificates and handshakes, with advice for the operator.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustls::pki_types::pem;
use rustls::{AlertDescription, CertificateError, Error};

/// Why a node's certificates cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file is missing or damaged.
    #[error("{} cannot be read: {reason}; create the files with `gear-node cert`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A file contains no certificate.
    #[error("{} contains no certificate; it must hold one in PEM format", path.display())]
    NoCertificate {
        /// The file.
        path: PathBuf,
    },
    /// A certificate is not that of an authority.
    #[error("{} is not the certificate of an authority: {reason}", path.display())]
    Authority {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The certificate and the key do not belong together.
    #[error(
        "the certificate {} cannot be used with the key {}: {reason}", cert.display(), key.display()
    )]
    Unusable {
        /// The certificate.
        cert: PathBuf,
        /// The key.
        key: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl TlsError {
    pub(super) fn read(path: &Path) -> impl Fn(pem::Error) -> Self {
        let path = path.to_path_buf();
        move |error| Self::Read {
            path: path.clone(),
            reason: match error {
                pem::Error::Io(error) => error.to_string(),
                pem::Error::NoItemsFound => "it contains no key in PEM format".into(),
                other => other.to_string(),
            },
        }
    }
}

/// The error of a failed handshake or record. Its kind, `InvalidData`, distinguishes it from a
/// broken connection.
pub(super) fn failed(error: &Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, explain(error))
}

fn explain(error: &Error) -> String {
    let text = match error {
        Error::NoCertificatesPresented => {
            "the peer has no certificate; start it with one of this cluster"
        }
        Error::InvalidCertificate(wrong) => match wrong {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the peer's certificate has expired, or the clocks of the two machines differ; \
                 renew it with `gear-node cert`"
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the peer's certificate is not valid yet; compare the clocks of both machines"
            }
            CertificateError::UnknownIssuer => {
                "the peer's certificate is not signed by this cluster's authority; it belongs to \
                 another cluster"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the peer's certificate is not that of a node; create one with `gear-node cert`"
            }
            _ => return format!("the peer's certificate was rejected: {error}"),
        },
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a certificate; start this side with one"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the peer says that this side's certificate has expired; renew it with `gear-node cert`"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::DecryptError,
        ) => {
            "the peer rejected this side's certificate: it is signed by another authority, so it \
             belongs to another cluster"
        }
        Error::InvalidMessage(_) => {
            "the peer does not use TLS; start either both sides with --insecure, or neither, and \
             give both the same version of Gear"
        }
        Error::PeerIncompatible(_)
        | Error::AlertReceived(
            AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure,
        ) => return format!("the peer does not support TLS 1.3, which Gear requires: {error}"),
        _ => return format!("TLS failed: {error}"),
    };
    text.into()
}
