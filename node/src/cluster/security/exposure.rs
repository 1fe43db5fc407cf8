//! Decides whether a node may listen without certificates or tokens.

use std::net::{IpAddr, SocketAddr};

/// The addresses on which a node is to listen, and how they are secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listening {
    /// For other nodes and the processes of jobs.
    pub nodes: SocketAddr,
    /// REST.
    pub http: SocketAddr,
    /// Whether nodes authenticate each other with certificates.
    pub nodes_tls: bool,
    /// Whether REST is served over TLS.
    pub http_tls: bool,
    /// Whether there are tokens for REST.
    pub tokens: bool,
    /// Whether `--insecure` was given.
    pub insecure: bool,
}

/// How open a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// Only this machine can reach it, and the secrets of its owner close it to other users.
    Loopback,
    /// Other machines can reach it, but must authenticate.
    Secured,
    /// Everybody who can reach it has full access, because the operator gave `--insecure`.
    Insecure,
}

impl Exposure {
    /// The warning that every user of the node should see; none if there is none.
    #[must_use]
    pub(crate) const fn warning(self) -> Option<&'static str> {
        match self {
            Self::Insecure => Some(
                "INSECURE: everybody who can reach this node's ports has full access to the \
                 cluster (the node was started with --insecure)",
            ),
            Self::Loopback | Self::Secured => None,
        }
    }
}

/// Why a node refuses to listen on these addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ExposureError {
    /// Other machines could connect to the node without authentication.
    #[error(
        "other machines can reach --listen {0}, but the node has no certificates: create them with \
         `gear-node cert init-ca` and `gear-node cert node NAME --host HOST`, and give --ca, \
         --cert and --key; or use --insecure to give everybody who can reach it full access"
    )]
    NodesWithoutTls(SocketAddr),
    /// Tokens would be sent unencrypted.
    #[error(
        "other machines can reach --http {0}, but the node has no certificates: create them with \
         `gear-node cert init-ca` and `gear-node cert node NAME --host HOST`, and give --ca, \
         --cert and --key; or use --insecure to give everybody who can reach it full access"
    )]
    HttpWithoutTls(SocketAddr),
    /// There are no tokens, so users could not be authenticated.
    #[error(
        "other machines can reach --http {0}, but there are no tokens: create one with `gear-node \
         token create --role admin`; or use --insecure to give everybody who can reach it full \
         access"
    )]
    HttpWithoutTokens(SocketAddr),
}

impl Listening {
    /// How open the node is.
    ///
    /// # Errors
    /// If other machines could use it without authentication, and `--insecure` was not given.
    pub(crate) const fn exposure(self) -> Result<Exposure, ExposureError> {
        let (nodes, http) = (is_open(self.nodes), is_open(self.http));
        if self.insecure {
            // This holds even if only this machine can reach the node: the operator is to see the
            // warning.
            return Ok(Exposure::Insecure);
        }
        if nodes && !self.nodes_tls {
            return Err(ExposureError::NodesWithoutTls(self.nodes));
        }
        if http && !self.http_tls {
            return Err(ExposureError::HttpWithoutTls(self.http));
        }
        if http && !self.tokens {
            return Err(ExposureError::HttpWithoutTokens(self.http));
        }
        Ok(if nodes || http { Exposure::Secured } else { Exposure::Loopback })
    }
}

const fn is_open(address: SocketAddr) -> bool {
    match address.ip() {
        IpAddr::V4(ip) => !ip.is_loopback(),
        IpAddr::V6(ip) => !ip.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "127.0.0.1:7400";
    const OPEN: &str = "0.0.0.0:7400";

    fn listening(nodes: &str, http: &str) -> Listening {
        let address = |text: &str| text.parse().expect("an address");
        Listening {
            nodes: address(nodes),
            http: address(http),
            nodes_tls: false,
            http_tls: false,
            tokens: false,
            insecure: false,
        }
    }

    #[test]
    fn loopback_needs_no_option() {
        assert_eq!(listening(LOCAL, "[::1]:7480").exposure(), Ok(Exposure::Loopback));
        assert_eq!(Exposure::Loopback.warning(), None);
    }

    #[test]
    fn beyond_loopback_certificates_and_tokens_are_needed() {
        let nodes = listening(OPEN, LOCAL);
        assert!(matches!(nodes.exposure(), Err(ExposureError::NodesWithoutTls(_))));
        let http = listening(LOCAL, OPEN);
        assert!(matches!(http.exposure(), Err(ExposureError::HttpWithoutTls(_))));
        let tls = Listening { nodes_tls: true, http_tls: true, ..listening("[::]:7400", OPEN) };
        assert!(matches!(tls.exposure(), Err(ExposureError::HttpWithoutTokens(_))));
        let both = Listening { tokens: true, ..tls };
        assert_eq!(both.exposure(), Ok(Exposure::Secured));
        let nodes = Listening { nodes_tls: true, ..listening(OPEN, LOCAL) };
        assert_eq!(nodes.exposure(), Ok(Exposure::Secured));
    }

    #[test]
    fn insecure_is_said() {
        let insecure = Listening { insecure: true, ..listening(OPEN, OPEN) };
        assert_eq!(insecure.exposure(), Ok(Exposure::Insecure));
        assert!(Exposure::Insecure.warning().is_some_and(|it| it.contains("--insecure")));
    }

    #[test]
    fn an_error_says_what_to_do() {
        let error = listening(OPEN, LOCAL).exposure().expect_err("it is open").to_string();
        for part in ["0.0.0.0:7400", "gear-node cert", "--insecure"] {
            assert!(error.contains(part), "{error}");
        }
    }
}
