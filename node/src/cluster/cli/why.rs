//! Says what an app waits for.

use clap::Args;

use super::CliError;
use super::apps::path;
use super::output::Output;
use crate::cluster::api::types::AppWhy;
use crate::cluster::client::Client;

/// What an app waits for.
#[derive(Args, Debug)]
pub(super) struct Why {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
}

pub(super) async fn show(client: &Client, what: &Why, mut out: Output<'_>) -> Result<(), CliError> {
    let why: AppWhy = client.get(&(path(&what.app) + "/why")).await?;
    out.show(&why, || why.text.clone())
}
