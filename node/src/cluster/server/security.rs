//! The security options of a node, and what follows from them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use serde::Deserialize;

use super::config::Config;
use crate::cluster::api::Peers;
use crate::cluster::client::Token;
use crate::cluster::security::tls::{self, TlsError};
use crate::cluster::security::tokens::read_secret;
use crate::cluster::security::{
    Access, CertificateExpiry, ClusterKey, Exposure, ExposureError, Listening, LocalSecrets,
    LocalSecretsError, NodeToken, OwnError, OwnerToken, TokenError, TokenFile, own, unhex,
};

/// Minimum length of a cluster key in bytes, which makes guessing it impossible.
const KEY_BYTES_MIN: usize = 16;

/// Certificates, keys and tokens of a node.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct SecurityOptions {
    /// Certificate of the cluster's authority (CA); `gear-node cert` creates it
    #[arg(long, env = "GEAR_NODE_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,

    /// Certificate of this node
    #[arg(long, env = "GEAR_NODE_CERT", value_name = "FILE")]
    pub cert: Option<PathBuf>,

    /// Private key of the certificate; other users must not be able to read the file
    #[arg(long, env = "GEAR_NODE_KEY", value_name = "FILE")]
    pub key: Option<PathBuf>,

    /// Secret key that all nodes of the cluster share; other users must not be able to read the
    /// file [default: secrets/cluster.key in the data folder, if it exists]
    #[arg(long, env = "GEAR_NODE_CLUSTER_KEY", value_name = "FILE")]
    pub cluster_key: Option<PathBuf>,

    /// File with the tokens for REST; `gear-node token` creates it [default: secrets/tokens.json in
    /// the data folder]
    #[arg(long, env = "GEAR_NODE_TOKENS", value_name = "FILE")]
    pub tokens: Option<PathBuf>,
}

impl SecurityOptions {
    /// These options, with those of `other` where these are not set.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            ca: self.ca.or(other.ca),
            cert: self.cert.or(other.cert),
            key: self.key.or(other.key),
            cluster_key: self.cluster_key.or(other.cluster_key),
            tokens: self.tokens.or(other.tokens),
        }
    }

    fn files(&self) -> Result<Option<tls::Files>, SecurityError> {
        match (&self.ca, &self.cert, &self.key) {
            (None, None, None) => Ok(None),
            (Some(ca), Some(cert), Some(key)) => Ok(Some(tls::Files {
                authority: ca.clone(),
                certificate: cert.clone(),
                key: key.clone(),
            })),
            _ => Err(SecurityError::Partly),
        }
    }
}

/// Why a node does not start with its security options.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecurityError {
    /// Only some of the three certificate files were given.
    #[error("--ca, --cert and --key go together: give all of them, or none")]
    Partly,
    /// The cluster key is not valid.
    #[error(
        "{} is not a cluster key: it must hold at least {KEY_BYTES_MIN} bytes in hexadecimal \
         digits; `gear-node cert init-ca` creates one", .0.display()
    )]
    Key(PathBuf),
    /// There is no cluster key to protect gossip.
    #[error(
        "other machines can reach --listen, but this node has no cluster key: give it with \
         --cluster-key; it is the file cluster.key that `gear-node cert init-ca` creates"
    )]
    NoKey,
    /// Other nodes could not fetch binaries from this one.
    #[error(
        "other machines can reach --listen {listen} but not --http {http}: nodes fetch the \
         binaries of jobs from each other over REST, so give --http an address that other nodes \
         can reach"
    )]
    Unreachable {
        /// The value of `--listen`.
        listen: SocketAddr,
        /// The value of `--http`.
        http: SocketAddr,
    },
    /// The node would be open to everybody.
    #[error(transparent)]
    Exposure(#[from] ExposureError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Other nodes would reject the certificate of this one.
    #[error(transparent)]
    Own(#[from] OwnError),
    /// A secret's file cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The secrets of the user cannot be made.
    #[error(transparent)]
    Local(#[from] LocalSecretsError),
}

/// The security configuration of a node.
#[derive(Debug)]
pub(super) struct Secured {
    pub(super) exposure: Exposure,
    pub(super) key: Option<ClusterKey>,
    tokens: TokenFile,
    /// The certificate of the options, with which REST is served.
    pub(super) files: Option<tls::Files>,
    /// The certificate for the ports of nodes and jobs: that one, or else the owner's.
    pub(super) transport: Option<tls::Files>,
    /// The secrets of the owner, if the node needs some.
    local: Option<LocalSecrets>,
    /// When the certificates expire, if there are any.
    pub(super) ends: Option<CertificateExpiry>,
}

impl Secured {
    /// Derives the configuration from a node's options and from the secrets in its data folder.
    /// What these lack on `127.0.0.1` comes from those of the `user`.
    pub(super) fn new(
        config: &Config,
        secrets: &Path,
        user: impl FnOnce() -> Result<LocalSecrets, LocalSecretsError>,
    ) -> Result<Self, SecurityError> {
        let options = &config.security;
        let (listen, http) = (config.listen, config.http);
        if http.ip().is_loopback() && !listen.ip().is_loopback() {
            return Err(SecurityError::Unreachable { listen, http });
        }
        let files = options.files()?;
        let ends = match &files {
            Some(files) => Some(own::check(files, SystemTime::now())?),
            None => None,
        };
        let own = secrets.join("cluster.key");
        let key = match &options.cluster_key {
            Some(path) => Some(cluster_key(path)?),
            None if own.exists() => Some(cluster_key(&own)?),
            None => None,
        };
        let tokens = options.tokens.clone().unwrap_or_else(|| secrets.join("tokens.json"));
        let tokens = TokenFile::at(tokens);
        let tokens_known = !tokens.list()?.is_empty();
        let exposure = Listening {
            nodes: config.listen,
            http: config.http,
            nodes_tls: files.is_some(),
            http_tls: files.is_some(),
            tokens: tokens_known,
            insecure: config.insecure,
        }
        .exposure()?;
        if exposure == Exposure::Secured && !config.listen.ip().is_loopback() && key.is_none() {
            return Err(SecurityError::NoKey);
        }
        let is_local = match exposure {
            Exposure::Loopback => true,
            Exposure::Secured => key.is_none(),
            Exposure::Insecure => false,
        };
        let local = is_local.then(user).transpose()?;
        let (own_files, own_key) = local.as_ref().map(LocalSecrets::for_nodes).transpose()?.unzip();
        let key = key.or(own_key.as_deref().map(cluster_key).transpose()?);
        let transport = files.clone().or(own_files);
        Ok(Self { exposure, key, tokens, files, transport, local, ends })
    }

    /// The secrets of the owner, if nodes call each other's REST with them, and without TLS.
    fn without_tls(&self) -> Option<&LocalSecrets> {
        self.local.as_ref().filter(|_| self.files.is_none())
    }

    /// The connections to the REST API of other nodes.
    pub(super) fn peers(&self) -> Result<Peers, SecurityError> {
        let token = match self.without_tls() {
            Some(local) => Some(Token::OfLocalNode(local.clone())),
            None => self.key.as_ref().map(|key| NodeToken::of(key).into()),
        };
        Ok(Peers::new(token, self.files.as_ref().map(|files| files.authority.as_path()))?)
    }

    /// Who may use the REST API of the node, which holds the port of `rest`.
    pub(super) fn access(
        &self,
        rest: SocketAddr,
    ) -> Result<(Access, Option<OwnerToken>), SecurityError> {
        let local = self.local.as_ref().filter(|_| self.exposure == Exposure::Loopback);
        let owner = local.map(|local| local.publish_token(rest)).transpose()?;
        let secret = owner.as_ref().map(OwnerToken::secret);
        let node = match self.without_tls() {
            Some(_) => secret.map(NodeToken::of_owner),
            None => self.key.as_ref().map(NodeToken::of),
        };
        let is_open = self.exposure == Exposure::Insecure;
        let access = Access::new(Some(self.tokens.clone()), node.as_ref(), is_open)?;
        Ok((access.with_owner(secret), owner))
    }

    /// The key for gossip; none without a cluster key.
    pub(super) fn gossip_key(&self) -> Option<[u8; 32]> {
        Some(self.key.as_ref()?.derive("gear gossip 1"))
    }
}

fn cluster_key(path: &Path) -> Result<ClusterKey, SecurityError> {
    let bytes = unhex(read_secret(path)?.trim()).filter(|it| it.len() >= KEY_BYTES_MIN);
    bytes.map(ClusterKey::new).ok_or_else(|| SecurityError::Key(path.into()))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::super::config::StartOptions;
    use super::*;
    use crate::cluster::security::Role;
    use crate::cluster::security::tokens::write_secret;

    fn config(options: StartOptions) -> Config {
        Config::resolve(options).expect("it means something")
    }

    fn secured(config: &Config, place: &TempDir) -> Result<Secured, SecurityError> {
        Secured::new(config, place.path(), || Ok(LocalSecrets::at(place.path().join("user"))))
    }

    #[test]
    fn loopback_is_closed_to_all_but_its_owner() {
        let place = TempDir::new().expect("there is a folder");
        let config = config(StartOptions::default());
        let secured = secured(&config, &place).expect("nothing is needed");
        assert!(secured.transport.is_some() && secured.files.is_none());
        let (access, owner) = secured.access(config.http).expect("the token is stored");
        let role = |token: Option<&str>| access.principal(token).map(|it| it.role);
        let owner = owner.expect("there is a token");
        assert_eq!((role(None), role(Some(owner.secret()))), (None, Some(Role::Admin)));
        assert_eq!(role(Some(NodeToken::of_owner(owner.secret()).secret())), Some(Role::Node));
        let lasting = NodeToken::of(secured.key.as_ref().expect("it has the owner's key"));
        assert_eq!(role(Some(lasting.secret())), None, "no node sends that without TLS");
    }

    #[test]
    fn beyond_loopback_it_is_refused_unless_insecure_is_said() {
        let place = TempDir::new().expect("there is a folder");
        let listen = Some("0.0.0.0:7400".to_owned());
        let half = StartOptions { listen, ..StartOptions::default() };
        let error = secured(&config(half.clone()), &place).expect_err("REST is not reached");
        assert!(error.to_string().contains("--http"), "{error}");
        let open = StartOptions { http: Some("0.0.0.0:7480".to_owned()), ..half };
        let error = secured(&config(open.clone()), &place).expect_err("it is open");
        assert!(error.to_string().contains("--insecure"), "{error}");
        let insecure = StartOptions { insecure: true, ..open };
        let said = secured(&config(insecure), &place).expect("it is wanted so");
        assert_eq!(said.exposure, Exposure::Insecure);
    }

    #[test]
    fn a_key_is_read_from_the_secrets_and_seals_gossip() {
        let place = TempDir::new().expect("there is a folder");
        let config = config(StartOptions::default());
        let of_owner = secured(&config, &place).expect("it needs none").gossip_key();
        let path = place.path().join("cluster.key");
        write_secret(&path, "ab".repeat(32).as_bytes()).expect("it is ours");
        let one = secured(&config, &place).expect("it is a key").gossip_key();
        assert!(one.is_some() && of_owner.is_some() && one != of_owner);
        write_secret(&path, "cd".repeat(32).as_bytes()).expect("it is ours");
        assert_ne!(secured(&config, &place).expect("it is a key").gossip_key(), one);
        for damage in ["", "abcd", "no key"] {
            write_secret(&path, damage.as_bytes()).expect("it is ours");
            let error = secured(&config, &place).expect_err("it is not valid");
            assert!(error.to_string().contains("init-ca"), "{error}");
        }
    }

    #[test]
    fn a_certificate_goes_with_its_key() {
        let place = TempDir::new().expect("there is a folder");
        let mut config = config(StartOptions::default());
        config.security.cert = Some("one.pem".into());
        let error = secured(&config, &place).expect_err("the rest is missing");
        assert!(matches!(error, SecurityError::Partly), "{error}");
    }
}
