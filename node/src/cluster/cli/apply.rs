//! Declaring an app: the command for deployment pipelines.

use std::time::{Duration, Instant};

use clap::Args;

use super::apps::{self, may_pass};
use super::lines::Lines;
use super::output::Output;
use super::submit::{self, Submit, with_path};
use super::watch::Proof;
use super::{CliError, CliResult, versions};
use crate::cluster::client::Client;
use crate::cluster::types::{Applied, ApplyAction, ApplyRequest, Submitted};
use crate::job::process::{InputCheck, InputVerdict};

/// How long the command waits for a leader, and for another change of the app. Such a change reads
/// the state for at most 40 seconds, and then gives the old version 30 seconds to end.
const PATIENCE: Duration = Duration::from_secs(180);
/// Time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An app as it is to be.
#[derive(Args, Debug)]
pub(super) struct Apply {
    #[command(flatten)]
    app: Submit,
    /// Return at once, without waiting for the first epoch of the app
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Only say what would be done, and whether it is possible
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
}

pub(super) async fn run(client: &Client, what: &Apply, mut out: Output<'_>) -> CliResult {
    let (digest, app) = what.app.upload(client, out.json).await?;
    let request =
        ApplyRequest { app, continues: what.app.continues.clone(), dry_run: what.dry_run };
    let applied = post(client, &request).await.map_err(|error| match error {
        CliError::Client(error) => with_path(error, digest, &what.app.path).into(),
        error => error,
    })?;
    out.show(&applied, || describe(&applied, what.dry_run))?;
    if let Some(preview) = applied.preview.filter(|it| !it.problems.is_empty()) {
        return Err(CliError::Failed(preview.problems.join("\n")));
    }
    if let Some(stale) = applied.input.as_ref().and_then(|it| stale(&applied.app.name, it)) {
        // Without `--wait`, the user asks for an app and not for its results.
        if what.app.wait {
            return Err(CliError::Failed(stale));
        }
        crate::runtime::print::tell(format_args!("gear-node: {stale}"));
    }
    if what.dry_run || what.no_wait {
        return Ok(());
    }
    // Also if nothing was done: another command may just have started this version.
    let is_new = applied.action != ApplyAction::Nothing;
    let may_refuse_more = is_new && applied.action != ApplyAction::Scale;
    let (_, started) =
        versions::first_epoch(client, &applied.app, Proof::Steady, may_refuse_more).await?;
    let end = match what.app.wait {
        true => Some(submit::ended(client, applied.app.app).await?),
        false => None,
    };
    let show = |mut out: Output<'_>| {
        if is_new {
            out.show(&(), || Lines::from(started))?;
        }
        end.map_or(Ok(()), |end| apps::show_end(&end, &mut out))
    };
    // With `--json`, print only the first result: scripts expect one JSON value.
    if out.json { show(Output::new(&mut std::io::sink(), false)) } else { show(out) }
}

/// Why the results of a finished app may not be those of its present input. None if they are.
fn stale(name: &str, InputCheck { verdict, detail }: &InputCheck) -> Option<String> {
    let what = match verdict {
        InputVerdict::Same => return None,
        InputVerdict::Changed => "its input has changed since then",
        InputVerdict::Unknown => "it is not known whether its input has changed since then",
    };
    Some(format!(
        "`{name}` has finished, and {what}: {detail}. The app reads nothing more: `gear-node \
         submit` runs the job from the beginning"
    ))
}

/// Sends the declaration until the cluster has decided about it.
async fn post(client: &Client, request: &ApplyRequest) -> CliResult<Applied> {
    let until = Instant::now() + PATIENCE;
    loop {
        let failure = match client.post::<Applied>("/api/v1/apply", request).await {
            Ok(Applied { action: ApplyAction::Wait, app: Submitted { name, .. }, .. }) => {
                CliError::Failed(format!(
                    "another change of `{name}` has not ended within {} s: `gear-node versions \
                     {name}` shows what it waits for",
                    PATIENCE.as_secs()
                ))
            }
            Ok(applied) => return Ok(applied),
            Err(error) if may_pass(&error) => error.into(),
            Err(error) => return Err(error.into()),
        };
        if Instant::now() >= until {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Says what was done, or would be.
fn describe(applied: &Applied, is_dry_run: bool) -> Lines {
    let Submitted { app, name, note, .. } = &applied.app;
    let done = match applied.action {
        ApplyAction::Submit => "submitted",
        ApplyAction::Resume => "resumed from its state",
        ApplyAction::Update => "updated",
        ApplyAction::Scale => "scaled",
        ApplyAction::Nothing | ApplyAction::Wait => {
            let unchanged = format!("`{name}` is unchanged: app {app} is as declared");
            return Lines::from(unchanged) + &Lines::message(note);
        }
    };
    let mut text = Lines::from(match is_dry_run {
        true => format!("`{name}` would be {done}"),
        false => format!("`{name}` is being {done}, as app {app}"),
    });
    applied.differences.iter().for_each(|line| text.push(format_args!("~ {line}")));
    let preview = applied.preview.as_ref().map(versions::consequences).unwrap_or_default();
    text + &preview + &submit::locations(&applied.app) + &Lines::message(note)
}
