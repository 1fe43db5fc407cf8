//! Commands for the versions of an app.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;

use super::apps::{AppName, dated, look_until, may_pass, past, path};
use super::autoscaling::{self, Executors};
use super::lines::Lines;
use super::output::{Output, bytes, count, staleness, table};
use super::watch::{Proof, watch};
use super::{CliError, CliResult, savepoints, submit};
use crate::cluster::api::SAVEPOINT_TIME_MAX;
use crate::cluster::client::{Client, ClientError};
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{
    AppDetail, AppState, AppSummary, AutoscaleRequest, ChangePreview, QuarantineSummary,
    RollbackRequest, SavedState, ScaleRequest, Submitted, UpdateRequest, VersionInfo,
};
use crate::job::options::parse_tasks;

/// Digits of a binary's digest that tell versions apart.
const DIGITS: usize = 12;
/// The user hears what an app waits for if it has not started after this time.
pub(super) const QUIET_MAX: Duration = Duration::from_secs(30);

/// Another version of an app.
#[derive(Args, Debug)]
pub(super) struct Update {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// The new binary; without it, the app keeps the one that it has
    binary: Option<PathBuf>,
    /// Replace only these operators, and let the rest of the app run on. Name all that differ, also
    /// new ones and those that are gone
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    only: Vec<String>,
    /// First keep the state as a savepoint of this name
    #[arg(long, value_name = "NAME", conflicts_with = "dry_run")]
    savepoint: Option<String>,
    /// Return at once, without waiting for the first epoch of the new version
    #[arg(long)]
    no_wait: bool,
    /// Only say what would change, and whether it is possible
    #[arg(long)]
    dry_run: bool,
    /// Remove all arguments of the job, except those that set its parallelism
    #[arg(long, conflicts_with = "arguments")]
    no_arguments: bool,
    /// The job's new arguments; without them, the app keeps those that it has
    #[arg(last = true, value_name = "ARGS")]
    arguments: Vec<String>,
}

/// Another parallelism of an app.
#[derive(Args, Debug)]
pub(super) struct Scale {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// An operator and its number of tasks, such as count=8; can be repeated
    #[arg(value_name = "NAME=N", value_parser = parse_tasks)]
    parallelism: Vec<(String, u32)>,
    /// Number of executors; each is a process with one thread for its tasks. With a range such as
    /// 2..16, the app follows its load
    #[arg(long, value_name = "N")]
    executors: Option<Executors>,
    /// Pause autoscaling: keep an app with a range at its present size, without a restart
    #[arg(long, conflicts_with_all = ["parallelism", "executors", "dry_run"])]
    hold: bool,
    /// Let an app that is held follow its load again
    #[arg(long, conflicts_with_all = ["parallelism", "executors", "dry_run", "hold"])]
    release: bool,
    /// Return at once, without waiting for the first epoch of the new version. If the app keeps its
    /// number, the command waits all the same until the change is done
    #[arg(long)]
    no_wait: bool,
    /// Only say what would change, and whether it is possible
    #[arg(long)]
    dry_run: bool,
}

/// An earlier version of an app.
#[derive(Args, Debug)]
pub(super) struct Rollback {
    /// Number or name of the app
    #[arg(value_name = "ID")]
    app: String,
    /// Number that the app had with this version; without it, the last other version that worked
    #[arg(long, value_name = "NUMBER")]
    to: Option<u64>,
    /// Return at once, without waiting for the first epoch of the version
    #[arg(long)]
    no_wait: bool,
    /// Only say what would change, and whether it is possible
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn update(client: &Client, what: &Update, out: Output<'_>) -> CliResult {
    let changes_arguments = what.no_arguments || !what.arguments.is_empty();
    if what.binary.is_none() && !changes_arguments {
        let text = "give the new binary, new arguments after `--`, or --no-arguments; `gear-node \
                    restart` runs the same version again";
        return Err(CliError::Usage(text.into()));
    }
    submit::warn_of_paths(&what.arguments);
    let mut request = UpdateRequest { only: what.only.clone(), ..UpdateRequest::default() };
    if changes_arguments {
        request.arguments = Some(what.arguments.clone());
    }
    let app = &what.app;
    if let Some(name) = &what.savepoint {
        savepoints::check_free(client, &path(app), name).await?;
    }
    let mut digest = None;
    if let Some(binary) = &what.binary {
        let new = submit::digest(binary)?;
        submit::upload(client, binary, new, out.json).await?;
        request.binary = Some(new.to_string());
        digest = Some((new, binary));
    }
    let changed = async {
        if let Some(name) = &what.savepoint {
            keep_state(client, app, &request, name).await?;
        }
        change(client, app, "update", &request, what.dry_run, what.no_wait, out).await
    };
    changed.await.map_err(|error| match (error, digest) {
        (CliError::Client(error), Some((digest, binary))) => {
            submit::with_path(error, digest, binary).into()
        }
        (error, _) => error,
    })
}

/// Takes a savepoint of an app, unless this update is not possible.
async fn keep_state(client: &Client, app: &str, request: &UpdateRequest, name: &str) -> CliResult {
    let path = path(app);
    let preview: ChangePreview = client.post(&format!("{path}/update/preview"), request).await?;
    if !preview.problems.is_empty() {
        return Err(CliError::Failed(preview.problems.join("\n")));
    }
    let taken = savepoints::take(client, &path, name).await?;
    crate::runtime::print::tell(format_args!(
        "gear-node: {}",
        savepoints::describe(&taken).as_str()
    ));
    Ok(())
}

pub(super) async fn scale(client: &Client, what: &Scale, out: Output<'_>) -> CliResult {
    if what.hold || what.release {
        return autoscaling::hold(client, &what.app, what.hold, out).await;
    }
    if what.parallelism.is_empty() && what.executors.is_none() {
        let text = "give an operator and its number of tasks, such as count=8, or --executors";
        return Err(CliError::Usage(text.into()));
    }
    let parallelism: BTreeMap<String, u32> = what.parallelism.iter().cloned().collect();
    if parallelism.len() < what.parallelism.len() {
        return Err(CliError::Usage("give each operator one number of tasks".into()));
    }
    if let Some(range) = what.executors.and_then(Executors::range) {
        if !parallelism.is_empty() {
            return Err(CliError::Usage("with a range of executors, leave out NAME=N".into()));
        }
        let request = AutoscaleRequest { min: range.min, max: range.max };
        return change(client, &what.app, "autoscale", &request, what.dry_run, what.no_wait, out)
            .await;
    }
    let request =
        ScaleRequest { parallelism, executors: what.executors.and_then(Executors::fixed) };
    // A running app answers when its new tasks have committed an epoch.
    let patient = client.clone().within(SAVEPOINT_TIME_MAX);
    change(&patient, &what.app, "scale", &request, what.dry_run, what.no_wait, out).await
}

pub(super) async fn rollback(client: &Client, what: &Rollback, out: Output<'_>) -> CliResult {
    let request = RollbackRequest { to: what.to };
    change(client, &what.app, "rollback", &request, what.dry_run, what.no_wait, out).await
}

/// The error with what else the user has to know. The exit code stays.
pub(super) fn with_hint(error: CliError, hint: &str) -> CliError {
    match error {
        CliError::Client(ClientError::Unreachable { at, reason }) => {
            ClientError::Unreachable { at, reason: format!("{reason}; {hint}") }.into()
        }
        CliError::Client(ClientError::Problem(problem)) => {
            let detail = format!("{problem}; {hint}");
            ClientError::Problem(Problem { detail, ..problem }).into()
        }
        CliError::Failed(text) => CliError::Failed(format!("{text}; {hint}")),
        other => other,
    }
}

/// Changes an app and shows how it has started, or only shows what the change would do.
async fn change(
    client: &Client,
    app: &str,
    action: &str,
    request: &(impl Serialize + Sync),
    dry_run: bool,
    no_wait: bool,
    out: Output<'_>,
) -> CliResult {
    let path = format!("{}/{action}", path(app));
    if dry_run {
        let preview: ChangePreview = client.post(&format!("{path}/preview"), request).await?;
        return show_preview(&preview, out);
    }
    let new = client.clone().keyed(submit::key()).post::<Submitted>(&path, request).await;
    let new = new.map_err(|error| {
        if !may_pass(&error) {
            return error.into();
        }
        let hint = format!(
            "if the cluster has got the request, it may still carry it out: look at `gear-node \
             versions {app}` and `gear-node app {app}` before you repeat the command"
        );
        with_hint(error.into(), &hint)
    })?;
    // Another parallelism does not change what the job refuses.
    let may_refuse_more = !["scale", "autoscale"].contains(&action);
    show_start(client, &new, no_wait, may_refuse_more, out).await
}

/// Shows what a change would do.
///
/// # Errors
/// If it is not possible.
fn show_preview(preview: &ChangePreview, mut out: Output<'_>) -> CliResult {
    out.show(preview, || Lines::from(verdict(preview)) + &consequences(preview))?;
    let problems = &preview.problems;
    if problems.is_empty() { Ok(()) } else { Err(CliError::Failed(problems.join("\n"))) }
}

/// What a change would do to the graph and to the state.
pub(super) fn consequences(preview: &ChangePreview) -> Lines {
    let mut text = Lines::default();
    preview.graph.iter().for_each(|line| text.push(line));
    for saved in preview.state.iter().filter(|saved| saved.kept) {
        let SavedState { processor, partitions, .. } = saved;
        let what = match partitions {
            0 => format!("{} of state", bytes(saved.bytes)),
            _ => "its positions in the input".to_owned(),
        };
        text.push(format_args!("`{processor}` continues with {what}"));
    }
    preview.notes.iter().for_each(|note| text.push(format_args!("note: {note}")));
    text
}

/// The first line of a preview. The reasons for a refusal follow as the command's error.
fn verdict(preview: &ChangePreview) -> String {
    let ChangePreview { app, name, problems, stays, .. } = preview;
    if !problems.is_empty() {
        format!("Gear would refuse this change of app {app} `{name}`")
    } else if *stays {
        format!("app {app} `{name}` would get another parallelism")
    } else {
        format!("another version would replace app {app} `{name}`")
    }
}

/// Waits for the first epoch of a new version, and shows how it has started.
async fn show_start(
    client: &Client,
    new: &Submitted,
    no_wait: bool,
    may_refuse_more: bool,
    mut out: Output<'_>,
) -> CliResult {
    let Submitted { app, name, note, .. } = new;
    let note = Lines::message(note);
    if no_wait {
        return out.show(new, || {
            let accepted = format!(
                "the cluster has accepted the change: `{name}` is app {app} now, and `gear-node \
                 versions {app}` shows whether it runs"
            );
            Lines::from(accepted) + &note
        });
    }
    let proof = if may_refuse_more { Proof::Records } else { Proof::Epoch };
    let (version, started) = first_epoch(client, new, proof, may_refuse_more).await?;
    out.show(&version, || Lines::from(started) + &note)
}

/// Waits for the first epoch of a version, and for this proof. Returns the version, and says how it
/// has started.
///
/// # Errors
/// If it has ended before, or stays in trouble.
pub(super) async fn first_epoch(
    client: &Client,
    new: &Submitted,
    proof: Proof,
    may_refuse_more: bool,
) -> CliResult<(VersionInfo, String)> {
    let Submitted { app, name, .. } = new;
    let has_started = |it: &VersionInfo| it.app == *app && (it.state.has_ended() || it.worked);
    let versions = path(&app.to_string()) + "/versions";
    let (began, is_told) = (Instant::now(), Cell::new(false));
    let is_decided = |all: &Vec<VersionInfo>| {
        let is_decided = all.iter().any(has_started);
        if !is_decided && began.elapsed() >= QUIET_MAX && !is_told.replace(true) {
            crate::runtime::print::tell(format_args!("gear-node: {}", delay(name, *app, all)));
        }
        is_decided
    };
    let proven = async {
        let all = look_until(client, &versions, is_decided).await?;
        if proof == Proof::Epoch { Ok((all, None)) } else { watch(client, *app, proof).await }
    };
    let (all, trouble) = proven.await.map_err(|error| {
        let hint = format!(
            "the cluster has accepted the change, and `gear-node versions {app}` shows whether app \
             {app} has started"
        );
        with_hint(error, &hint)
    })?;
    let version = all.iter().find(|it| it.app == *app).expect("it was just seen");
    if let Some(trouble) = trouble {
        return Err(CliError::Failed(trouble));
    }
    if version.worked && version.state != AppState::Failed || version.state == AppState::Finished {
        let mut refused = String::new();
        if may_refuse_more {
            let quarantine = path(&app.to_string()) + "/quarantine";
            // The change has succeeded, also if the quarantine cannot be read.
            let found = client.get::<QuarantineSummary>(&quarantine).await;
            let before = inherited_epoch(client, *app, &all).await;
            refused = found.map(|found| self::refused(*app, before, &found)).unwrap_or_default();
        }
        return Ok((version.clone(), success(name, version) + &refused));
    }
    Err(CliError::Failed(failure(name, version, &all)))
}

/// Says how a new version has started. The old one may have read the rest of the input before.
fn success(name: &str, version: &VersionInfo) -> String {
    let VersionInfo { app, worked, committed, .. } = version;
    if *worked {
        let epoch = count(*committed);
        let probation = match version.on_probation {
            true => "; it has accepted no records yet, so it stays on probation",
            false => "",
        };
        return format!(
            "`{name}` continues as app {app}, which has committed epoch {epoch}{probation}"
        );
    }
    format!("`{name}` had finished before app {app} could begin, so nothing is left to do")
}

/// The epoch from which a new version has continued; 0 if it has started fresh.
async fn inherited_epoch(client: &Client, new: u64, all: &[VersionInfo]) -> u64 {
    let before = all.iter().filter(|it| it.app < new).map(|it| it.committed).max();
    if let Some(epoch) = before.filter(|epoch| *epoch > 0) {
        return epoch;
    }
    // Only the app master knows the epoch of a savepoint.
    let detail = client.get::<AppDetail>(&path(&new.to_string())).await;
    detail.ok().and_then(|it| it.live).map_or(0, |live| live.recovered)
}

/// Says how many records a new version has quarantined after the epoch `before`, if there are any.
fn refused(new: u64, before: u64, found: &QuarantineSummary) -> String {
    let own = found.objects.iter().filter(|it| it.epoch > before);
    let records: u64 = own.map(|it| it.records).sum();
    if records == 0 {
        return String::new();
    }
    let records = count(records);
    format!("; it has quarantined {records} records so far: look at `gear-node quarantine {new}`")
}

/// The version that runs, or is about to, beside a new one.
fn other_version(new: u64, all: &[VersionInfo]) -> Option<&VersionInfo> {
    all.iter().rfind(|it| it.app != new && !it.state.has_ended())
}

/// Says what a new version waits for, and how the user can return from it.
fn delay(name: &str, new: u64, all: &[VersionInfo]) -> String {
    let mut text = format!("app {new} has not committed an epoch yet");
    let version = all.iter().find(|it| it.app == new);
    if let Some(version) = version.filter(|it| !it.reason.is_empty()) {
        text.push_str(&format!(": {}", version.reason));
    }
    text + &match other_version(new, all) {
        None if !all.iter().any(|it| it.worked) => String::new(),
        None => format!("; `gear-node rollback {new}` returns to the version before"),
        Some(old) if matches!(old.state, AppState::Stopping | AppState::Killing) => {
            format!("; app {} has to end first", old.app)
        }
        Some(old) => format!(
            "; `{name}` runs on as app {}, and `gear-node rollback {new}` calls the change off",
            old.app
        ),
    }
}

/// Says why a new version has ended before it has worked, and what runs now.
fn failure(name: &str, version: &VersionInfo, all: &[VersionInfo]) -> String {
    let app = version.app;
    let when = if version.worked { "at its first records" } else { "before its first epoch" };
    let mut text = format!("app {app} has {} {when}", past(version.state));
    if !version.reason.is_empty() {
        text.push_str(&format!(": {}", version.reason));
    }
    // If the new version has failed before it began, the old one runs on.
    text + &match other_version(app, all) {
        Some(now) => format!("; `{name}` continues as app {}", now.app),
        None if !all.iter().any(|it| it.worked) => String::new(),
        None => format!(
            "; `{name}` does not run now: `gear-node restart {app}` tries this version again, and \
             `gear-node rollback {app}` returns to the one before"
        ),
    }
}

pub(super) async fn list(client: &Client, what: &AppName, mut out: Output<'_>) -> CliResult {
    let all: Vec<VersionInfo> = client.get(&(path(&what.app) + "/versions")).await?;
    // Programs find the dates in the list of apps.
    let apps: Vec<AppSummary> = match out.json {
        true => Vec::new(),
        false => client.get("/api/v1/apps").await.unwrap_or_default(),
    };
    let submitted = |app: u64| {
        let found = apps.iter().find(|it| it.app == app);
        found.map(|it| dated(it.submitted_at, it.by.as_deref())).unwrap_or_default()
    };
    let row = |it: &VersionInfo| {
        vec![
            it.app.to_string(),
            it.state.to_string(),
            count(it.committed),
            if it.worked { "yes" } else { "no" }.to_owned(),
            submitted(it.app),
            it.binary.chars().take(DIGITS).collect(),
            it.executors.to_string(),
            it.arguments.join(" "),
            it.reason.clone(),
        ]
    };
    let head = [
        "ID#",
        "STATE",
        "EPOCH#",
        "WORKED",
        "SUBMITTED",
        "BINARY",
        "EXECUTORS#",
        "ARGUMENTS",
        "REASON",
    ];
    let stale = staleness(client, out.json);
    out.show(&all, || stale + &table(&head, all.iter().map(row)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::types::QuarantinedObject;
    use crate::cluster::types::errors::Code;

    fn version(app: u64, state: AppState, reason: &str) -> VersionInfo {
        let worked = app == 1;
        VersionInfo { app, state, reason: reason.into(), worked, ..VersionInfo::default() }
    }

    #[test]
    fn after_a_version_that_has_failed_the_user_knows_what_runs() {
        let failed = version(3, AppState::Failed, "a panic");
        let text = |old| failure("words", &failed, &[version(1, old, ""), failed.clone()]);
        let begin = "app 3 has failed before its first epoch: a panic; `words` ";
        assert_eq!(text(AppState::Running), format!("{begin}continues as app 1"));
        let nothing_runs = text(AppState::Stopped);
        assert!(nothing_runs.starts_with(&format!("{begin}does not run now")), "{nothing_runs}");
        assert!(nothing_runs.contains("`gear-node rollback 3`"), "{nothing_runs}");
        let never = failure("words", &failed, &[version(2, AppState::Failed, ""), failed.clone()]);
        assert!(!never.contains("rollback"), "no version has worked: {never}");
    }

    #[test]
    fn a_job_that_has_finished_meanwhile_does_not_continue() {
        let mut new = version(3, AppState::Finished, "");
        let text = success("words", &new);
        assert!(text.starts_with("`words` had finished before app 3 could begin"), "{text}");
        (new.worked, new.committed) = (true, 12);
        let text = success("words", &new);
        assert_eq!(text, "`words` continues as app 3, which has committed epoch 12");
    }

    #[test]
    fn what_a_new_version_refuses_is_told_and_nothing_older() {
        let object =
            |epoch, records| QuarantinedObject { epoch, records, ..QuarantinedObject::default() };
        let objects = vec![object(7, 5), object(8, 2_000), object(9, 1)];
        let found = QuarantineSummary { objects, ..QuarantineSummary::default() };
        let text = |before| refused(3, before, &found);
        assert!(text(7).starts_with("; it has quarantined 2,001 records so far"), "{}", text(7));
        assert_eq!(text(9), "");
    }

    #[test]
    fn a_version_that_waits_says_how_to_return_from_it() {
        for (old, advice) in [
            (AppState::Running, "`words` runs on as app 1, and `gear-node rollback 3` calls"),
            (AppState::Stopping, "app 1 has to end first"),
            (AppState::Stopped, "`gear-node rollback 3` returns"),
        ] {
            let all = [version(1, old, ""), version(3, AppState::Waiting, "no free slot")];
            let text = delay("words", 3, &all);
            assert!(text.contains(&format!("yet: no free slot; {advice}")), "{text}");
        }
    }

    #[test]
    fn a_preview_does_not_announce_a_change_that_gear_would_refuse() {
        for stays in [false, true] {
            let (name, problems) = ("words".into(), vec!["it does not fit".into()]);
            let preview = ChangePreview { app: 3, name, problems, stays, ..Default::default() };
            assert_eq!(verdict(&preview), "Gear would refuse this change of app 3 `words`");
        }
    }

    #[test]
    fn a_hint_does_not_change_the_exit_code() {
        let problem = Problem::new(Code::NotFound, "it is gone");
        let error = with_hint(ClientError::Problem(problem).into(), "look again");
        assert_eq!((error.exit_code(), error.to_string().as_str()), (5, "it is gone; look again"));
    }
}
