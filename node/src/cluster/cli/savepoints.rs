//! Savepoints of an app.

use clap::Args;
use serde::Serialize;

use super::apps::path;
use super::lines::Lines;
use super::output::{Output, bytes, count, table};
use super::{CliError, CliResult};
use crate::cluster::api::SAVEPOINT_TIME_MAX;
use crate::cluster::client::Client;
use crate::cluster::types::{AppSummary, SavepointInfo, SavepointRequest, SavepointTaken};

/// Savepoints of an app.
#[derive(Args, Debug)]
pub(super) struct Savepoint {
    /// Number or name of the app; if the masters do not know it, its folder in the checkpoint store
    #[arg(value_name = "ID")]
    app: String,
    /// Name of the savepoint to take; without a name, lists the savepoints of the app. If the app
    /// has ended, the savepoint keeps its last epoch
    name: Option<String>,
    /// Delete the savepoint of this name instead
    #[arg(long, requires = "name")]
    delete: bool,
}

/// Deletes the state of an app.
#[derive(Args, Debug)]
pub(super) struct Delete {
    /// Number or name of the app; if the masters do not know it, its folder in the checkpoint store
    #[arg(value_name = "ID")]
    app: String,

    /// Also delete quarantined records, and committed output that may not have been delivered
    #[arg(long)]
    discard_output: bool,
}

/// An app that has stopped, with the savepoint of its last epoch.
#[derive(Serialize)]
pub(super) struct Stopped<'a> {
    #[serde(flatten)]
    pub(super) summary: &'a AppSummary,
    pub(super) savepoint: &'a SavepointTaken,
}

pub(super) async fn savepoint(client: &Client, what: &Savepoint, mut out: Output<'_>) -> CliResult {
    let app = path(&what.app);
    if let Some(name) = what.name.as_ref().filter(|_| what.delete) {
        gear_core::dataplane::checkpoint::savepoint::check_name(name)
            .map_err(|error| CliError::Usage(error.to_string()))?;
        let client = client.clone().within(SAVEPOINT_TIME_MAX);
        return out.done(&client.delete(&format!("{app}/savepoints/{name}")).await?);
    }
    if let Some(name) = &what.name {
        let taken = take(client, &app, name).await?;
        return out.show(&taken, || describe(&taken));
    }
    let list = list(client, &app).await?;
    let row = |it: &SavepointInfo| {
        let from = if it.complete { &*it.from } else { "not complete: take it again" };
        vec![it.name.clone(), count(it.objects), bytes(it.bytes), from.to_owned()]
    };
    out.show(&list, || table(&["NAME", "OBJECTS#", "SIZE#", "FROM"], list.iter().map(row)))
}

pub(super) async fn delete(client: &Client, what: &Delete, mut out: Output<'_>) -> CliResult {
    let client = client.clone().within(SAVEPOINT_TIME_MAX);
    let state = format!("{}/state?discard_output={}", path(&what.app), what.discard_output);
    out.done(&client.delete(&state).await?)
}

async fn list(client: &Client, app: &str) -> CliResult<Vec<SavepointInfo>> {
    Ok(client.get(&format!("{app}/savepoints")).await?)
}

/// Takes a savepoint of the app at this path.
pub(super) async fn take(client: &Client, app: &str, name: &str) -> CliResult<SavepointTaken> {
    let client = client.clone().within(SAVEPOINT_TIME_MAX);
    let request = SavepointRequest { name: name.to_owned() };
    Ok(client.post(&format!("{app}/savepoints"), &request).await?)
}

/// Makes sure that a savepoint can get this name, before the app stops for it.
pub(super) async fn check_free(client: &Client, app: &str, name: &str) -> CliResult {
    let usage = |error: gear_core::dataplane::checkpoint::savepoint::SavepointError| {
        CliError::Usage(format!("--savepoint: {error}"))
    };
    gear_core::dataplane::checkpoint::savepoint::check_name(name).map_err(usage)?;
    if list(client, app).await?.iter().any(|it| it.name == name && it.complete) {
        let what = format!("the app has a savepoint `{name}` already: choose another name");
        return Err(CliError::Usage(what));
    }
    Ok(())
}

pub(super) fn describe(taken: &SavepointTaken) -> Lines {
    let line = format!(
        "savepoint `{}` holds epoch {}; start an app from it with `gear-node submit --from {} \
         PATH`",
        taken.name, taken.epoch, taken.from
    );
    Lines::from(line) + &Lines::message(&taken.note)
}
