//! The address of the cluster, and the token.

use std::path::PathBuf;

use clap::Args;

use super::CliResult;
use crate::cluster::client::{Client, Http, Token};
use crate::cluster::security::LocalSecrets;
use crate::cluster::security::tokens::read_secret;

/// The address of the cluster, and the token.
#[derive(Args, Clone, Debug)]
pub struct Connection {
    /// REST address of any node of the cluster. Of several, separated by commas, the first that can
    /// be reached gets the requests
    #[arg(
        long,
        env = "GEAR_CLUSTER",
        value_name = "HOST:PORT",
        default_value = crate::cluster::server::HTTP
    )]
    pub cluster: String,

    /// File with your token; other users must not be able to read it. Or set GEAR_TOKEN to the
    /// token itself. A node that you have started on 127.0.0.1 needs neither
    #[arg(long, env = "GEAR_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,

    /// The token itself. There is no option for it, because other users of the machine could read
    /// it there
    #[arg(skip)]
    pub token: Option<String>,

    /// Certificate of the cluster's authority (CA); with it, the connection uses TLS
    #[arg(long, env = "GEAR_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,
}

impl Connection {
    /// A client of the cluster.
    ///
    /// # Errors
    /// If the token's file or the authority's certificate cannot be used.
    pub(super) fn client(&self) -> CliResult<Client> {
        let token = match (&self.token_file, &self.token) {
            (Some(path), _) => Some(read_secret(path)?),
            (None, Some(token)) => Some(token.clone()),
            (None, None) => std::env::var("GEAR_TOKEN").ok().filter(|it| !it.is_empty()),
        };
        let of_owner = || LocalSecrets::of_user().ok().map(Token::OfOwner);
        let token = token.map(|text| Token::new(&text)).or_else(of_owner);
        Ok(Http::new(self.ca.as_deref())?.at(&self.cluster, token))
    }
}
