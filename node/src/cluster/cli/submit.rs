//! Submitting a job's binary.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use gear_core::protocol::control::AUTOSCALE;
use indicatif::{ProgressBar, ProgressStyle};

use super::autoscaling::Executors;
use super::lines::Lines;
use super::output::Output;
use super::versions::QUIET_MAX;
use super::{CliError, CliResult, apps};
use crate::cluster::api::Digest;
use crate::cluster::client::{Client, ClientError};
use crate::cluster::security::{hex, random};
use crate::cluster::types::{AppDetail, AppState, AppSummary, Done, SubmitRequest, Submitted};
use crate::job::options::parse_bytes;

const BAR: &str = "{spinner} uploading {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}";

/// Runs a job's binary on the cluster.
#[derive(Args, Debug)]
pub(super) struct Submit {
    /// The job's binary
    pub(super) path: PathBuf,
    /// Name of the app [default: the job's]
    #[arg(long)]
    name: Option<String>,
    /// Number of executors; each is a process with one thread for its tasks. With a range such as
    /// 2..16, the app follows its load [default: the job's parallelism, but not more than the
    /// cluster has slots]
    #[arg(long, value_name = "N")]
    executors: Option<Executors>,
    /// Slots that each executor takes [default: 1]
    #[arg(long, value_name = "N")]
    slots: Option<u32>,
    /// Memory that each executor takes, such as 2G [default: for each of its slots, what the
    /// smallest node has for one]
    #[arg(long, value_name = "BYTES")]
    memory: Option<String>,
    /// Start from the savepoint of this name; `gear-node savepoint ID` lists those of an app
    #[arg(long, value_name = "SAVEPOINT")]
    from: Option<String>,
    /// Continue from the state of an app that has ended, by its number or name, with this binary
    /// and these arguments
    #[arg(long = "continue", value_name = "ID", conflicts_with = "from")]
    pub(super) continues: Option<String>,
    /// Label that a node must have to run the app; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// How the cluster chooses nodes for the app: spread, pack or locality [default: spread]
    #[arg(long)]
    strategy: Option<String>,
    /// Priority: when slots or memory are short, apps with a higher priority get them first
    #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
    priority: i32,
    /// Wait until the app has ended; the command fails if the app fails
    #[arg(long)]
    pub(super) wait: bool,
    /// The job's own arguments
    #[arg(last = true, value_name = "ARGS")]
    arguments: Vec<String>,
}

/// A new `Idempotency-Key`, which stays the same when the request is retried.
pub(super) fn key() -> String {
    hex(&random::<16>())
}

impl Submit {
    fn request(&self, digest: Digest) -> CliResult<SubmitRequest> {
        let label = |text: &String| {
            let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
            let parts = parts.map(|(key, value)| (key.to_owned(), value.to_owned()));
            parts.ok_or_else(|| CliError::Usage(format!("--label {text}: write KEY=VALUE")))
        };
        let memory = self.memory.as_deref().map(parse_bytes).transpose();
        let range = self.executors.and_then(Executors::range).map(|it| format!("{AUTOSCALE}={it}"));
        Ok(SubmitRequest {
            binary: digest.to_string(),
            arguments: range.into_iter().chain(self.arguments.clone()).collect(),
            name: self.name.clone(),
            executors: self.executors.and_then(Executors::fixed),
            slots: self.slots,
            memory_bytes: memory
                .map_err(|reason| CliError::Usage(format!("--memory: {reason}")))?,
            labels: self.label.iter().map(label).collect::<Result<_, _>>()?,
            strategy: self.strategy.clone(),
            priority: self.priority,
            from: self.from.clone(),
        })
    }
}

/// The arguments of a job (or their values after a `=`) that are relative paths of files that exist
/// here, but perhaps not on the nodes.
fn relative_paths(arguments: &[String]) -> impl Iterator<Item = &str> {
    let values = arguments.iter().map(|it| match it.split_once('=') {
        Some((option, value)) if option.starts_with('-') => value,
        _ => it,
    });
    let is_here = |it: &&str| Path::new(it).is_relative() && Path::new(it).exists();
    values.filter(|it| !it.is_empty() && !it.starts_with('-')).filter(is_here)
}

/// A cluster knows a binary by its SHA-256. The user knows the path, so an error names that.
pub(super) fn with_path(error: ClientError, digest: Digest, path: &Path) -> ClientError {
    let ClientError::Problem(mut problem) = error else { return error };
    let digest = digest.to_string();
    let mut parts: Vec<&str> = problem.detail.split(&digest).collect();
    let last = parts.pop().unwrap_or_default();
    let mut detail = String::new();
    for part in parts {
        // Without the folder in which the node stores the binary.
        let folder = part.rfind(|it: char| it.is_whitespace() || it == '`').map_or(0, |it| it + 1);
        detail.push_str(&format!("{}{}", &part[..folder], path.display()));
    }
    problem.detail = detail + last;
    ClientError::Problem(problem)
}

/// Says which arguments of a job are paths that its processes do not find.
pub(super) fn warn_of_paths(arguments: &[String]) {
    for path in relative_paths(arguments) {
        crate::runtime::print::tell(format_args!(
            "gear-node: `{path}` is a relative path: the job's processes look for it in the \
             working folders of their nodes, not in yours; give an absolute path that all nodes \
             can reach"
        ));
    }
}

/// The digest of a job's binary.
pub(super) fn digest(path: &Path) -> Result<Digest, ClientError> {
    Digest::of_file(path).map_err(|error| ClientError::File { path: path.into(), error })
}

/// Uploads a binary, unless the cluster has it already.
pub(super) async fn upload(
    client: &Client,
    path: &Path,
    digest: Digest,
    is_quiet: bool,
) -> Result<(), ClientError> {
    let binary = format!("/api/v1/binaries/{digest}");
    if client.has(&binary).await? {
        return Ok(());
    }
    let length = std::fs::metadata(path);
    let length = length.map_err(|error| ClientError::File { path: path.into(), error })?.len();
    let bar = if is_quiet { ProgressBar::hidden() } else { ProgressBar::new(length) };
    let style = ProgressStyle::with_template(BAR).expect("the template is a constant");
    bar.set_style(style);
    let moves = bar.clone();
    let sent = move |bytes| moves.inc(bytes);
    let uploaded = client.send_file::<Done>(&binary, path, sent).await;
    bar.finish_and_clear();
    uploaded.map(drop).map_err(|error| with_path(error, digest, path))
}

impl Submit {
    /// Uploads the binary. Returns its digest, and the request for the app.
    pub(super) async fn upload(
        &self,
        client: &Client,
        is_quiet: bool,
    ) -> CliResult<(Digest, SubmitRequest)> {
        let digest = digest(&self.path)?;
        let request = self.request(digest)?;
        warn_of_paths(&self.arguments);
        upload(client, &self.path, digest, is_quiet).await?;
        Ok((digest, request))
    }
}

pub(super) async fn run(client: &Client, what: &Submit, mut out: Output<'_>) -> CliResult {
    let (digest, request) = what.upload(client, out.json).await?;
    let path = match &what.continues {
        Some(app) => apps::path(app) + "/continue",
        None => "/api/v1/apps".to_owned(),
    };
    let submitted = client.clone().keyed(key()).post::<Submitted>(&path, &request).await;
    let submitted = submitted.map_err(|error| with_path(error, digest, &what.path))?;
    out.show(&submitted, || {
        let Submitted { app, name, note, .. } = &submitted;
        let head = Lines::from(format!("`{name}` is app {app}; `gear-node app {app}` shows it"));
        head + &locations(&submitted) + &Lines::message(note)
    })?;
    if what.wait {
        return apps::show_end(&ended(client, submitted.app).await?, &mut out);
    }
    Ok(())
}

/// Where the sinks of an app write.
pub(super) fn locations(app: &Submitted) -> Lines {
    app.output.iter().map(|(sink, location)| format!("output of `{sink}`: {location}")).collect()
}

/// Waits until an app has ended. Tells the user once if it lacks processes for long, because the
/// masters may wait for a machine or a disk without end.
pub(super) async fn ended(client: &Client, app: u64) -> CliResult<AppSummary> {
    let patience = RefCell::new(Patience::default());
    let has_ended = |detail: &AppDetail| {
        if let Some(notice) = patience.borrow_mut().notice(Instant::now(), &detail.summary) {
            crate::runtime::print::tell(format_args!("gear-node: {notice}"));
        }
        detail.summary.state.has_ended()
    };
    Ok(apps::look_until(client, &apps::path(&app.to_string()), has_ended).await?.summary)
}

/// Decides when a user who waits for the end of an app hears that it lacks processes.
#[derive(Default)]
struct Patience {
    /// Since when it lacks some; none if all run.
    since: Option<Instant>,
    is_told: bool,
}

impl Patience {
    /// What to tell the user now.
    fn notice(&mut self, now: Instant, app: &AppSummary) -> Option<String> {
        if app.state != AppState::Waiting || app.reason.is_empty() {
            self.since = None;
            return None;
        }
        let since = *self.since.get_or_insert(now);
        if self.is_told || now.duration_since(since) < QUIET_MAX {
            return None;
        }
        self.is_told = true;
        Some(format!("not all processes of app {} run: {}", app.app, app.reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::types::errors::{Code, Problem};

    #[test]
    fn a_refusal_names_the_binary_by_its_path() {
        let digest = Digest::of_file(Path::new("/bin/true")).expect("it is there");
        let detail = format!("`/data/binaries/{digest}` is not a job; {digest}: again");
        let error = ClientError::Problem(Problem::new(Code::BadJob, detail));
        let error = with_path(error, digest, Path::new("target/job")).to_string();
        assert_eq!(error, "`target/job` is not a job; target/job: again");
    }

    #[test]
    fn who_waits_for_an_app_that_cannot_run_hears_why_once() {
        let (mut patience, begun) = (Patience::default(), Instant::now());
        let mut told = |after: u32, state, reason: &str| {
            let reason = reason.to_owned();
            let app = AppSummary { app: 7, state, reason, ..AppSummary::default() };
            patience.notice(begun + after * QUIET_MAX, &app)
        };
        assert_eq!(told(0, AppState::Waiting, "it starts"), None);
        assert_eq!(told(1, AppState::Running, "an earlier failure"), None);
        assert_eq!(told(2, AppState::Waiting, "the disk is full"), None);
        let notice = "not all processes of app 7 run: the disk is full".to_owned();
        assert_eq!(told(3, AppState::Waiting, "the disk is full"), Some(notice));
        assert_eq!(told(4, AppState::Waiting, "the disk is full"), None);
    }

    #[test]
    fn paths_that_mean_something_else_to_the_job_are_found() {
        // The tests run in the folder of the package.
        let whole = std::env::current_dir().expect("there is one").display().to_string();
        let arguments = ["src", "--in=Cargo.toml", "--src", "nothing", "", "--count=3", &whole];
        let arguments = arguments.map(str::to_owned);
        assert!(relative_paths(&arguments).eq(["src", "Cargo.toml"]));
    }
}
