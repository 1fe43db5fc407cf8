//! The transport of a process: the one that the user chose, with TLS if there are certificates.
//! Executors also share memory with each other.

use std::path::PathBuf;

use gear_net::either::Either;
use gear_net::runtime::{Runtime, Sockets, TransportChoice};
use gear_net::shared::{Folder, Shared};
use gear_net::tcp::Tcp;
use gear_net::tls::{Tls, TlsError, TlsFiles};
use serde::{Deserialize, Serialize};

/// The transport of a process of a cluster.
pub(crate) type ProcessTransport = Shared<Network>;

/// The part of the transport that reaches other machines.
type Network = Either<Sockets, Tls<Sockets>>;

/// The folder in which an executor finds those with which it shares memory; none if it cannot.
pub(crate) fn shared_folder() -> Option<Folder> {
    let folder = Folder::of_user();
    if let Err(error) = &folder {
        let text = "this process uses TCP also on its own machine, because it cannot share memory";
        tracing::info!(target: "gear", "{text}: {error}");
    }
    folder.ok()
}

/// The transport configuration of a process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TransportConfig {
    /// The name of a transport, or `auto`.
    pub(crate) transport: String,
    /// The host at which others reach it, if it differs from the one on which it listens.
    pub(crate) advertise: Option<String>,
    /// The certificate files; without them, connections are not encrypted.
    pub(crate) certificates: Option<Certificates>,
}

/// The certificate files of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Certificates {
    /// The certificates of the authority.
    pub(crate) authority: PathBuf,
    /// The node's certificate.
    pub(crate) certificate: PathBuf,
    /// Its key.
    pub(crate) key: PathBuf,
}

/// Why the transport of a process cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    /// The transport does not exist.
    #[error("{0}")]
    Choice(String),
    /// The port is in use, or the address does not belong to this machine.
    #[cfg(feature = "server")]
    #[error(
        "--listen: {0}: stop the process that listens there, or give this node an address of its \
         own"
    )]
    Listen(std::io::Error),
    /// Its runtime cannot be created.
    #[error("{0}")]
    Runtime(#[from] std::io::Error),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl TransportConfig {
    /// Creates the runtime of this thread, and its transport.
    pub(crate) fn connect(&self) -> Result<(Runtime, ProcessTransport), TransportError> {
        let (runtime, network) = self.network()?;
        Ok((runtime, Shared::off(network)))
    }

    /// Like [`connect`](Self::connect), but shares memory with the processes of this machine that
    /// use the same folder.
    pub(crate) fn connect_sharing(
        &self,
        folder: Folder,
    ) -> Result<(Runtime, ProcessTransport), TransportError> {
        let (runtime, network) = self.network()?;
        let credentials = match &network {
            Either::A(_) => None,
            Either::B(tls) => Some(tls.credentials()),
        };
        Ok((runtime, Shared::new(network, folder, credentials)))
    }

    fn network(&self) -> Result<(Runtime, Network), TransportError> {
        let choice: TransportChoice = self.transport.parse().map_err(TransportError::Choice)?;
        let runtime = Runtime::new(choice)?;
        tracing::debug!(target: "gear", "{}", runtime.description());
        let tcp = self.advertise.clone().map_or_else(Tcp::new, Tcp::advertising);
        let sockets = runtime.sockets(tcp);
        let network = match &self.certificates {
            None => Either::A(sockets),
            Some(of) => {
                let (ca, cert, key) =
                    (of.authority.clone(), of.certificate.clone(), of.key.clone());
                Either::B(Tls::new(sockets, &TlsFiles { ca, cert, key })?)
            }
        };
        Ok((runtime, network))
    }
}
