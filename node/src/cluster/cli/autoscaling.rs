//! The option `--executors` with a range, what `app` shows of it, and holding its size.

use std::str::FromStr;

use gear_core::protocol::control::ExecutorRange;
use serde_json::json;

use super::CliResult;
use super::apps::{dated, path};
use super::output::Output;
use crate::cluster::client::Client;
use crate::cluster::types::{AppState, AppSummary, Autoscaling};

const DECISIONS_SHOWN: usize = 5;

#[derive(Clone, Copy, Debug)]
pub(super) enum Executors {
    Fixed(u32),
    Range(ExecutorRange),
}

impl FromStr for Executors {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains("..") {
            return text.parse().map(Self::Range);
        }
        text.parse().map(Self::Fixed).map_err(|_| "write a number, or a range such as 2..16".into())
    }
}

impl Executors {
    pub(super) const fn fixed(self) -> Option<u32> {
        if let Self::Fixed(count) = self { Some(count) } else { None }
    }

    pub(super) const fn range(self) -> Option<ExecutorRange> {
        if let Self::Range(range) = self { Some(range) } else { None }
    }
}

pub(super) async fn hold(
    client: &Client,
    app: &str,
    holds: bool,
    mut out: Output<'_>,
) -> CliResult {
    let path = path(app) + if holds { "/hold" } else { "/release" };
    out.done(&client.post(&path, &json!({})).await?)
}

/// The range of an app and its last decisions, each line with its name.
pub(super) fn lines(all: &Autoscaling, app: &AppSummary) -> Vec<(&'static str, String)> {
    let Some(app) = all.apps.iter().find(|it| it.app == app.app) else {
        let text = "paused by `update --only`; an update of the whole app resumes it";
        return Vec::from_iter(
            (app.state == AppState::Running).then(|| ("autoscaling", text.into())),
        );
    };
    let last = &app.decisions[app.decisions.len().saturating_sub(DECISIONS_SHOWN)..];
    let last =
        last.iter().map(|it| ("", format!("{}: {}", dated(Some(it.at as u64), None), it.text)));
    let range = match app.held {
        true => format!(
            "{}..{} executors, held until `gear-node scale {} --release`",
            app.min, app.max, app.app
        ),
        false => format!("{}..{} executors, wants {}", app.min, app.max, app.wanted),
    };
    [("autoscaling", range)].into_iter().chain(last).collect()
}
