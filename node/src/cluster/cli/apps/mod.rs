//! Commands about apps.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use gear_connectors::internal::durable::ExportFile;
use gear_core::protocol::control::JobArguments;
use gear_core::protocol::metrics::SERVICE_SILENCE;
use gear_core::time::EventTime;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::autoscaling;
use super::lines::Lines;
use super::output::{Output, bytes, count, staleness, table, warning};
use super::{CliError, CliResult, savepoints};
use crate::cluster::api::SAVEPOINT_TIME_MAX;
use crate::cluster::client::{Client, ClientError, with_parameter};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    AppDetail, AppLive, AppState, AppSummary, AppView, AppWhy, Autoscaling, ClockHolder, Dag, Done,
    LogEnd, Logs as LogEnds, NodeEntry, PlacedProcess, QuarantineDropped, QuarantineGroup,
    QuarantineReplayed, QuarantineSummary, Submitted, TaskInfo,
};
use crate::dashboard::activity::SILENCE;

/// Time between two looks at an app for which a command waits.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Time between two looks at logs that are followed.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// Bytes of each log that such a look reads at most.
const FOLLOW_BYTES_MAX: u64 = 1024 * 1024;

/// Lists apps.
#[derive(Args, Debug)]
pub(super) struct Apps {
    /// Include all apps that have ended; without it, of these only those that have failed
    #[arg(long, short)]
    all: bool,
}

/// Shows an app.
#[derive(Args, Debug)]
pub(super) struct App {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// Print the app's graph in the format of Graphviz
    #[arg(long)]
    dot: bool,
}

/// Stops an app.
#[derive(Args, Debug)]
pub(super) struct Stop {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// Return at once, without waiting until the app has stopped
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Wait until the app has stopped [default]
    #[arg(long)]
    wait: bool,
    /// Keep the epoch at which the app stops, as a savepoint of this name
    #[arg(long, value_name = "NAME", conflicts_with = "no_wait")]
    savepoint: Option<String>,
    /// Succeed and do nothing if the app has ended, or is not known
    #[arg(long, conflicts_with = "savepoint")]
    if_running: bool,
}

/// The argument of a command that only names an app.
#[derive(Args, Debug)]
pub(super) struct AppName {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    pub(super) app: String,
}

/// Quarantined records of an app.
#[derive(Args, Debug)]
pub(super) struct Quarantine {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// Write the quarantined records to this file, one line of JSON each
    #[arg(long, value_name = "FILE", conflicts_with_all = ["replay", "drop"])]
    download: Option<PathBuf>,
    /// Let the operators that rejected the records process them again; each record counts once
    #[arg(long, conflicts_with = "drop", group = "change")]
    replay: bool,
    /// Delete the quarantined records
    #[arg(long, group = "change")]
    drop: bool,
    /// Replay or delete only the records with one kind of error, by the name that
    /// `gear-node quarantine ID` shows
    #[arg(long, value_name = "GROUP", requires = "change")]
    group: Option<String>,
}

/// Logs of an app.
#[derive(Args, Debug)]
pub(super) struct Logs {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// Show only the log of this process, such as executor-2
    #[arg(long, value_name = "NAME")]
    process: Option<String>,
    /// Bytes to show from the end of each log, of which a node keeps the last 12 MiB
    #[arg(long, default_value_t = 16 * 1024)]
    bytes: u64,
    /// Continue to print what the processes log, until Ctrl-C
    #[arg(long, short)]
    follow: bool,
}

/// The path of an app in the REST API.
pub(super) fn path(app: &str) -> String {
    format!("/api/v1/apps/{}", escaped(app))
}

/// A name as a part of a path.
pub(super) fn escaped(name: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(name, RESERVED).to_string()
}

pub(super) async fn list(client: &Client, what: &Apps, mut out: Output<'_>) -> CliResult {
    let mut apps: Vec<AppSummary> = client.get("/api/v1/apps").await?;
    if !what.all {
        keep_current(&mut apps);
    }
    let warning = if out.json { Lines::default() } else { warning(client).await };
    let stale = staleness(client, out.json);
    out.show(&apps, || warning + &stale + &rows(&apps))
}

/// Keeps the apps that have not ended, and those that have failed and were not started again.
pub(super) fn keep_current(apps: &mut Vec<AppSummary>) {
    let mut last = BTreeMap::new();
    for app in apps.iter() {
        let last = last.entry(app.name.clone()).or_insert(app.app);
        *last = app.app.max(*last);
    }
    apps.retain(|app| {
        let failed = app.state == AppState::Failed && last.get(&app.name) == Some(&app.app);
        failed || !app.state.has_ended()
    });
}

pub(super) fn rows(apps: &[AppSummary]) -> Lines {
    let row = |app: &AppSummary| {
        vec![
            app.app.to_string(),
            app.name.clone(),
            app.condition.clone(),
            count(app.committed),
            format!("{}/{}", app.executors_running, app.executors),
            app.restarts.to_string(),
            app.shown_reason(),
        ]
    };
    let head = ["ID#", "NAME", "STATE", "EPOCH#", "EXECUTORS#", "RESTARTS#", "REASON"];
    table(&head, apps.iter().map(row))
}

pub(super) async fn show(client: &Client, what: &App, mut out: Output<'_>) -> CliResult {
    if what.dot {
        let dag: Dag = client.get(&(path(&what.app) + "/dag")).await?;
        return out.show(&dag, || Lines::document(&dag.dot));
    }
    let detail: AppDetail = client.get(&path(&what.app)).await?;
    // The job's binary says where its output is. Without it, the rest is shown.
    let dag =
        if out.json { None } else { client.get::<Dag>(&(path(&what.app) + "/dag")).await.ok() };
    let view = path(&what.app) + "/view";
    let view = if out.json { None } else { client.get::<AppView>(&view).await.ok() };
    let stale = staleness(client, out.json);
    let nodes = if out.json { None } else { client.get("/api/v1/nodes").await.ok() };
    let nodes: Vec<NodeEntry> = nodes.unwrap_or_default();
    let has_range = !out.json && JobArguments::parse(&detail.spec.arguments).range().is_some();
    let scaled = if has_range { client.get("/api/v1/autoscaling").await.ok() } else { None };
    out.show(&detail, || {
        stale
            + &text(
                &detail,
                &dag.unwrap_or_default().output,
                &view.unwrap_or_default(),
                &nodes,
                scaled.as_ref(),
            )
    })
}

fn text(
    detail: &AppDetail,
    output: &BTreeMap<String, String>,
    view: &AppView,
    nodes: &[NodeEntry],
    scaled: Option<&Autoscaling>,
) -> Lines {
    let AppDetail { summary, spec, .. } = detail;
    let mut text =
        Lines::from(format!("app {} `{}` is {}", summary.app, summary.name, summary.condition));
    let mut line = |name: &str, value: String| {
        if !value.is_empty() {
            text.push(format_args!("{name:<12} {value}"));
        }
    };
    line("reason", summary.shown_reason());
    line("epoch", count(summary.committed));
    line("executors", format!("{} of {}", summary.executors_running, summary.executors));
    scaled
        .into_iter()
        .flat_map(|it| autoscaling::lines(it, summary))
        .for_each(|(name, text)| line(name, text));
    line("restarts", summary.restarts.to_string());
    line("submitted", dated(summary.submitted_at, summary.by.as_deref()));
    line("ended", dated(summary.ended_at, None));
    line("arguments", spec.arguments.join(" "));
    let labels: Vec<_> = spec.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    line("labels", labels.join(","));
    line("state", spec.state.clone());
    line("from", spec.from.clone().unwrap_or_default());
    line("binary", spec.binary.clone());
    output.iter().for_each(|(sink, location)| line("output", format!("{location} (`{sink}`)")));
    match (&detail.live, &detail.live_missing) {
        (Some(live), _) => {
            line("stage", live.stage.clone());
            let rate = view
                .records_per_second
                .map(|rate| format!(", {} per second", count(rate.round() as u64)));
            line("records", count(live.records) + &rate.unwrap_or_default());
            line("busiest", busiest(view).unwrap_or_default());
            line("service", silent_service(&live.tasks).unwrap_or_default());
            line("quarantined", count(live.quarantined));
            line("recoveries", live.recoveries.to_string());
            let audit = &live.audit;
            let (checked, gaps, twice) = (audit.checked, audit.gaps, audit.duplicates);
            let text = format!("{checked} checked, {gaps} gaps, {twice} duplicates");
            line("audit", text);
            if let Some(holder) = &live.min_clock {
                line("watermark", held_back(holder));
            }
        }
        (None, Some(why)) => line("app master", why.clone()),
        (None, None) => {}
    }
    let row = |process: &PlacedProcess| {
        let name = match process.executor {
            Some(executor) => format!("executor {executor}"),
            None => "app master".to_owned(),
        };
        let detail = process.detail.clone().unwrap_or_default();
        let node = nodes.iter().find(|it| it.node == process.node && !it.listen.is_empty());
        let node = node.map_or(&process.node, |it| &it.listen);
        vec![name, node.clone(), process.state.clone(), detail]
    };
    if !detail.processes.is_empty() {
        text.push("");
        text = text + &table(&["PROCESS", "NODE", "STATE", ""], detail.processes.iter().map(row));
    }
    if let Some(live) = detail.live.as_ref().filter(|live| !live.tasks.is_empty()) {
        text.push("");
        text = text + &tasks(live, &detail.processes);
    }
    text
}

/// A date in seconds since 1970, with who did it; empty if it is not known.
pub(super) fn dated(at: Option<u64>, by: Option<&str>) -> String {
    let Some(at) = at else { return String::new() };
    let date = EventTime::from_seconds(at as i64);
    by.map_or_else(|| date.to_string(), |by| format!("{date} by {by}"))
}

/// What holds back the watermark of an app.
fn held_back(by: &ClockHolder) -> String {
    // REST names a task by the number of its processor, such as `p0[2]`.
    let index = by.task.split_once('[').map_or(&*by.task, |(_, index)| index.trim_end_matches(']'));
    let text = format!("held back by `{}` (task {index})", by.processor);
    let silent = by.since_seconds.filter(|seconds| *seconds >= SILENCE.as_secs());
    match (&by.partition, &by.source, silent) {
        (Some(partition), Some(source), Some(seconds)) => {
            format!("{text}: partition {partition} of {source} had its last record {seconds} s ago")
        }
        _ => text,
    }
}

/// The processor that takes most of an executor's time.
fn busiest(view: &AppView) -> Option<String> {
    let known = view.processors.iter().filter_map(|it| Some((it.busy_most?, &it.name)));
    let (share, name) = known.max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some(format!("`{name}` takes up to {:.0} % of an executor's time", 100.0 * share))
}

/// The operator that has waited longest for a service that seems to be down.
fn silent_service(tasks: &[TaskInfo]) -> Option<String> {
    let figures = tasks.iter().flat_map(|task| task.connector.iter().map(move |it| (task, it)));
    let silent = figures.filter(|(_, it)| it.name == SERVICE_SILENCE && it.value > 0);
    let (task, micros) = silent.max_by_key(|(_, it)| it.value)?;
    Some(format!(
        "`{}` has had no response for {} s; `gear-node logs` has the last error",
        task.processor,
        micros.value / 1_000_000
    ))
}

fn tasks(live: &AppLive, processes: &[PlacedProcess]) -> Lines {
    let running = processes.iter().filter(|it| it.state == "running");
    let hosts: BTreeMap<u32, &str> = running
        .filter_map(|it| Some((it.executor?, it.detail.as_ref()?.rsplit_once(':')?.0)))
        .collect();
    let row = |task: &TaskInfo| {
        vec![
            format!("{} (task {})", task.processor, task.index),
            task.executor.to_string(),
            hosts.get(&task.executor).copied().unwrap_or_default().to_owned(),
            count(task.records_in),
            count(task.records_out),
            bytes(task.queue_bytes),
            bytes(task.state_bytes),
            task.busy_seconds.map(|busy| format!("{busy:.1} s")).unwrap_or_default(),
            format!("{:.1} s", task.blocked_seconds),
            task.epoch.to_string(),
        ]
    };
    let head = [
        "TASK",
        "EXECUTOR#",
        "HOST",
        "IN#",
        "OUT#",
        "QUEUE#",
        "STATE#",
        "BUSY#",
        "BLOCKED#",
        "EPOCH#",
    ];
    table(&head, live.tasks.iter().map(row))
}

pub(super) async fn why(client: &Client, what: &AppName, mut out: Output<'_>) -> CliResult {
    let why: AppWhy = client.get(&(path(&what.app) + "/why")).await?;
    out.show(&why, || why.text.clone())
}

/// Waits until an app has ended.
async fn ended(client: &Client, app: u64) -> CliResult<AppSummary> {
    let has_ended = |detail: &AppDetail| detail.summary.state.has_ended();
    Ok(look_until(client, &path(&app.to_string()), has_ended).await?.summary)
}

/// Reads a resource until it is as wanted. Retries while the cluster cannot be reached.
pub(super) async fn look_until<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    is_wanted: impl Fn(&T) -> bool,
) -> CliResult<T> {
    let mut unreachable = 0;
    loop {
        match client.get::<T>(path).await {
            Ok(seen) if is_wanted(&seen) => return Ok(seen),
            Ok(_) => unreachable = 0,
            // A leader is being elected, or the node restarts. The masters act anyway.
            Err(error) if unreachable < 50 && may_pass(&error) => unreachable += 1,
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// True if the same request may succeed later. It may also have been carried out.
pub(super) fn may_pass(error: &ClientError) -> bool {
    match error {
        ClientError::Unreachable { .. } => true,
        ClientError::Problem(Problem { code, .. }) => {
            matches!(code, Code::NoLeader | Code::NodeUnreachable | Code::Timeout)
        }
        _ => false,
    }
}

pub(super) async fn stop(client: &Client, what: &Stop, mut out: Output<'_>) -> CliResult {
    let all: Vec<AppSummary> = client.get("/api/v1/apps").await?;
    let is_meant = |it: &&AppSummary| it.name == what.app || it.app.to_string() == what.app;
    if what.if_running && all.iter().filter(is_meant).all(|it| it.state.has_ended()) {
        return out.show(&(), || format!("`{}` does not run", what.app));
    }
    let detail: AppDetail = client.get(&path(&what.app)).await?;
    // A name also stops the version that runs on while this one prepares, and that one takes the
    // last epoch.
    let mut named = all.iter().filter(|it| it.name == what.app && !it.state.has_ended());
    let (app, has_ended) = match named.next() {
        Some(it) => (it.app, false),
        None => (detail.summary.app, detail.summary.state.has_ended()),
    };
    if let Some(name) = &what.savepoint {
        savepoints::check_free(client, &path(&app.to_string()), name).await?;
    }
    // The command may be repeated because it was interrupted before it had taken the savepoint.
    if !has_ended || what.savepoint.is_none() {
        let done: Done = client.post(&(path(&what.app) + "/stop"), &json!({})).await?;
        if what.no_wait {
            return out.done(&done);
        }
        if let Some(next) = followed_by(&what.app, &all) {
            crate::runtime::print::tell(format_args!(
                "gear-node: app {next} takes the place of app {app}; `gear-node stop {next}` ends \
                 it as well"
            ));
        }
    }
    let summary = ended(client, app).await?;
    match &what.savepoint {
        Some(name) if summary.state != AppState::Failed => {
            let taken = savepoints::take(client, &path(&app.to_string()), name).await?;
            let both = savepoints::Stopped { summary: &summary, savepoint: &taken };
            out.show(&both, || Lines::from(end_of(&summary)) + &savepoints::describe(&taken))
        }
        Some(name) => {
            out.show(&summary, || end_of(&summary))?;
            Err(CliError::Failed(format!(
                "{}; there is no savepoint `{name}`: `gear-node savepoint {app} {name}` keeps the \
                 last epoch",
                summary.reason
            )))
        }
        None => show_end(&summary, &mut out),
    }
}

/// The version that takes the place of an app which a user ends by its number. A name means both.
fn followed_by(app: &str, all: &[AppSummary]) -> Option<u64> {
    let number: u64 = app.parse().ok()?;
    let app = all.iter().find(|it| it.app == number)?;
    let is_next = |it: &&AppSummary| it.name == app.name && it.app > number;
    all.iter().filter(is_next).find(|it| !it.state.has_ended()).map(|it| it.app)
}

/// Says how an app has ended.
fn end_of(summary: &AppSummary) -> String {
    let AppSummary { app, state, committed, .. } = summary;
    // Epoch 0 could suggest that the state of a savepoint is lost.
    let note = if *committed == 0 { ": it has committed no epoch of its own" } else { "" };
    format!("app {app} has {} at epoch {committed}{note}", past(*state))
}

/// Shows how an app has ended.
///
/// # Errors
/// If the app has failed.
pub(super) fn show_end(summary: &AppSummary, out: &mut Output<'_>) -> CliResult {
    out.show(summary, || end_of(summary))?;
    match summary.state {
        AppState::Failed => Err(CliError::Failed(summary.reason.clone())),
        _ => Ok(()),
    }
}

pub(super) const fn past(state: AppState) -> &'static str {
    match state {
        AppState::Finished => "finished",
        AppState::Killed => "been killed",
        AppState::Failed => "failed",
        _ => "stopped",
    }
}

pub(super) async fn kill(client: &Client, what: &AppName, mut out: Output<'_>) -> CliResult {
    out.done(&client.delete(&path(&what.app)).await?)
}

pub(super) async fn restart(client: &Client, what: &AppName, mut out: Output<'_>) -> CliResult {
    let client = client.clone().keyed(super::submit::key());
    let new: Submitted = client.post(&(path(&what.app) + "/restart"), &json!({})).await?;
    out.show(&new, || format!("`{}` continues as app {}", new.name, new.app))
}

pub(super) async fn quarantine(
    client: &Client,
    what: &Quarantine,
    mut out: Output<'_>,
) -> CliResult {
    let path = path(&what.app) + "/quarantine";
    let of = what.group.as_deref().map(|group| format!("{path}/groups/{}", escaped(group)));
    let of = of.as_ref().unwrap_or(&path);
    if what.replay {
        let client = client.clone().within(SAVEPOINT_TIME_MAX);
        let done: QuarantineReplayed = client.post(&format!("{of}/replay"), &json!({})).await?;
        out.show(&done, || given_again(&done))?;
        return match done.late {
            0 => Ok(()),
            late => Err(CliError::Failed(format!(
                "{} records were late during the replay, so results that were out lack them. They \
                 are in quarantine again: get them with `gear-node quarantine {} --download FILE`",
                count(late),
                what.app
            ))),
        };
    }
    if what.drop {
        let client = client.clone().within(SAVEPOINT_TIME_MAX);
        let dropped: QuarantineDropped = client.post(&format!("{of}/drop"), &json!({})).await?;
        return out.show(&dropped, || forgotten(&dropped));
    }
    if let Some(file) = &what.download {
        let failed = |error: std::io::Error| {
            CliError::Failed(format!("{} cannot be written: {error}", file.display()))
        };
        let mut written = ExportFile::create(file).map_err(failed)?;
        let keep = |chunk: &[u8]| {
            std::io::Write::write_all(&mut written, chunk).map_err(|error| error.to_string())
        };
        let count = client.receive(&format!("{path}/records"), keep).await?;
        written.finish().map_err(failed)?;
        let done = Done { done: format!("{} in {}", bytes(count), file.display()) };
        return out.done(&done);
    }
    let summary: QuarantineSummary = client.get(&path).await?;
    let row = |it: &crate::cluster::types::QuarantinedObject| {
        vec![it.epoch.to_string(), count(it.records), it.object.clone()]
    };
    out.show(&summary, || {
        let least = if summary.cut { "at least " } else { "" };
        let mut head =
            Lines::from(format!("{least}{} quarantined records", count(summary.records)));
        for group in &summary.groups {
            let QuarantineGroup { id, operator, error, records } = group;
            // Further groups of an operator are listed together, and have none.
            let option = if id.is_empty() { String::new() } else { format!(" (--group {id})") };
            head.push(format_args!("{} of `{operator}`: {error}{option}", count(*records)));
        }
        let rows = summary.objects.iter().map(row);
        if summary.objects.is_empty() {
            head
        } else {
            head + &table(&["EPOCH#", "RECORDS#", "OBJECT"], rows)
        }
    })
}

fn forgotten(of: &QuarantineDropped) -> Lines {
    let done = format!("{} quarantined records deleted", count(of.records));
    Lines::from(done) + &left(&of.reasons, of.cut)
}

fn given_again(of: &QuarantineReplayed) -> Lines {
    let epoch = of.epoch.map(|epoch| format!(" with epoch {epoch}")).unwrap_or_default();
    let mut text = Lines::from(format!("{} records replayed{epoch}", count(of.replayed)));
    if of.refused > 0 {
        text.push(format_args!("{} were rejected again and stay in quarantine", count(of.refused)));
    }
    text + &left(&of.reasons, of.cut)
}

/// Why records have stayed, a line for each reason.
fn left(reasons: &BTreeMap<String, u64>, has_more: bool) -> Lines {
    let mut text = Lines::default();
    for (why, records) in reasons {
        text.push(format_args!("{} stay in quarantine: {why}", count(*records)));
    }
    if has_more {
        text.push("there are more: run the command again");
    }
    text
}

pub(super) async fn logs(client: &Client, what: &Logs, mut out: Output<'_>) -> CliResult {
    let path = |bytes: u64| {
        let path = format!("{}/logs?bytes={bytes}", path(&what.app));
        with_parameter(&path, "process", what.process.as_deref())
    };
    let mut ends: LogEnds = client.get(&path(what.bytes)).await?;
    out.show(&ends, || log_text(&ends))?;
    if !what.follow {
        return Ok(());
    }
    loop {
        tokio::time::sleep(FOLLOW_EVERY).await;
        let bytes = what.bytes.min(FOLLOW_BYTES_MAX);
        let mut next: LogEnds = match client.get(&path(bytes)).await {
            Ok(next) => next,
            Err(error) if may_pass(&error) => continue,
            Err(error) => return Err(error.into()),
        };
        let fresh = LogEnds { logs: fresh(&ends.logs, &next.logs), missing: Vec::new() };
        if !fresh.logs.is_empty() {
            out.show(&fresh, || log_text(&fresh))?;
        }
        // The logs of a node that does not answer now are compared when it answers again.
        let is_known = |log: &LogEnd| next.logs.iter().any(|it| is_same(it, log));
        let absent: Vec<_> = ends.logs.into_iter().filter(|log| !is_known(log)).collect();
        next.logs.extend(absent);
        ends = next;
    }
}

fn log_text(ends: &LogEnds) -> Lines {
    let mut text = Lines::default();
    for log in &ends.logs {
        let cut = if log.cut { " (only the end)" } else { "" };
        let node = log.address.as_ref().unwrap_or(&log.node);
        text.push(format_args!("== {} on node {node}{cut}", log.process));
        text = text + &Lines::document(&format!("{}\n", log.text));
    }
    for missing in &ends.missing {
        text.push(format_args!("== no logs from {missing}"));
    }
    text
}

fn is_same(one: &LogEnd, other: &LogEnd) -> bool {
    one.process == other.process && one.node == other.node
}

/// What the logs have now and did not have before.
fn fresh(before: &[LogEnd], now: &[LogEnd]) -> Vec<LogEnd> {
    let fresh = now.iter().filter_map(|log| {
        let known = before.iter().find(|it| is_same(it, log)).map_or("", |it| it.text.as_str());
        // Both are ends of one log that begin with a whole line, so a part of the old text from
        // some line on is the beginning of the new one.
        let lines = known.match_indices('\n').map(|(at, _)| at + 1);
        let mut parts = [0].into_iter().chain(lines).map(|at| &known[at..]);
        let text = parts.find_map(|part| log.text.strip_prefix(part)).unwrap_or(&log.text);
        let log = LogEnd { text: text.to_owned(), cut: false, ..log.clone() };
        (!log.text.is_empty()).then_some(log)
    });
    fresh.collect()
}

#[cfg(test)]
mod tests;
