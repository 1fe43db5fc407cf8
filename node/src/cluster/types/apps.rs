//! Apps, their processes, savepoints and logs.

use std::collections::BTreeMap;

use gear_core::id::NodeId;
use gear_core::protocol::control::{
    AppOutcome, AppSpec, AppStatus, DesiredState, Grant, ProcessId, ProcessState, Role,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AppLive, AppState, AppSummary, ResourcesInfo, TaskInfo, node_text};
use crate::cluster::security::hex;

impl AppState {
    pub(crate) fn of(status: &AppStatus) -> Self {
        match (&status.outcome, status.wish) {
            (Some(AppOutcome::Finished), _) => Self::Finished,
            (Some(AppOutcome::Stopped), _) => Self::Stopped,
            (Some(AppOutcome::Killed), _) => Self::Killed,
            (Some(AppOutcome::Failed { .. }), _) => Self::Failed,
            (None, DesiredState::Stop) => Self::Stopping,
            (None, DesiredState::Kill) => Self::Killing,
            (None, DesiredState::Run) => {
                let runs = |grant: &Grant| matches!(grant.state, ProcessState::Running { .. });
                let all = status.app_master.iter().chain(status.executors.values());
                let running = all.filter(|grant| runs(grant)).count() as u64;
                let has_all = match status.spec.range() {
                    Some(range) => running > range.min.into() && status.app_master.iter().any(runs),
                    None => running == u64::from(status.spec.executors) + 1,
                };
                if has_all { Self::Running } else { Self::Waiting }
            }
        }
    }
}

impl From<&AppStatus> for AppSummary {
    fn from(of: &AppStatus) -> Self {
        let runs = |grant: &&Grant| matches!(grant.state, ProcessState::Running { .. });
        let running = of.executors.values().filter(runs).count();
        Self {
            app: of.app.0,
            name: of.name.clone(),
            state: AppState::of(of),
            reason: match &of.outcome {
                Some(AppOutcome::Failed { reason }) => reason.clone(),
                Some(_) => String::new(),
                None => of.waiting.clone(),
            },
            committed: of.committed.0,
            executors_running: u32::try_from(running).unwrap_or(u32::MAX),
            executors: of
                .spec
                .range()
                .map_or(of.spec.executors, |it| it.clamp(of.executors.len() as u32)),
            restarts: of.restarts,
            priority: of.spec.priority,
            ..Self::default()
        }
        .unreported()
    }
}

/// When an app was submitted and has ended, as far as a node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct AppDates {
    /// The app.
    pub app: u64,
    /// When it was submitted, in seconds since 1970.
    pub submitted_at: Option<u64>,
    /// The name of the token with which it was submitted.
    pub by: Option<String>,
    /// When it has ended, in seconds since 1970.
    pub ended_at: Option<u64>,
}

/// A version of an app: one of the apps that have used the same state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct VersionInfo {
    /// The number under which it runs or ran.
    pub app: u64,
    /// SHA-256 of its binary, in hexadecimal digits.
    pub binary: String,
    /// Its arguments, without consents such as `--drop-state`: they counted for this version only.
    pub arguments: Vec<String>,
    /// Executors that it wants.
    pub executors: u32,
    /// Its state.
    pub state: AppState,
    /// Why it waits or has failed; otherwise empty.
    #[serde(serialize_with = "crate::dashboard::confidential::text")]
    pub reason: String,
    /// The last committed epoch; 0 if there is none.
    pub committed: u64,
    /// True if it has committed an epoch of its own.
    pub worked: bool,
    /// True if it is new, and has not committed records yet, most of them accepted. If it fails
    /// now, the version before runs again.
    pub on_probation: bool,
    /// True if a task has failed or warned, and the version has not made progress since.
    pub in_trouble: bool,
}

/// What was submitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Spec {
    /// SHA-256 of the binary, in hexadecimal digits.
    pub binary: String,
    /// The job's arguments, with the options that were taken from the environment at submission.
    pub arguments: Vec<String>,
    /// Executors that the app wants.
    pub executors: u32,
    /// Slots and memory of each executor.
    pub executor: ResourcesInfo,
    /// Slots and memory of the app master.
    pub app_master: ResourcesInfo,
    /// Labels that a node must have to run the app.
    pub labels: BTreeMap<String, String>,
    /// How its processes are placed: `spread`, `pack` or `locality`.
    pub strategy: String,
    /// When slots or memory are short, apps with a higher priority get them first.
    pub priority: i32,
    /// Its folder in the checkpoint store.
    pub state: String,
    /// The savepoint from which it started, as a folder of the checkpoint store.
    pub from: Option<String>,
}

impl From<&AppSpec> for Spec {
    fn from(of: &AppSpec) -> Self {
        Self {
            binary: hex(&of.binary),
            arguments: of.arguments.clone(),
            executors: of.executors,
            executor: of.executor.into(),
            app_master: of.app_master.into(),
            labels: of.labels.clone(),
            strategy: of.strategy.clone(),
            priority: of.priority,
            state: of.state.clone(),
            from: of.from.clone(),
        }
    }
}

/// A process and the node that it runs on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct PlacedProcess {
    /// The app.
    pub app: u64,
    /// The number of the executor; null for the app master.
    pub executor: Option<u32>,
    /// The term of the app master; null for an executor.
    pub term: Option<u64>,
    /// Its node.
    pub node: String,
    /// `starting`, `running` or `exited`.
    pub state: String,
    /// The address on which it listens, or the reason why it has exited.
    pub detail: Option<String>,
}

impl PlacedProcess {
    pub(crate) fn new(process: &ProcessId, node: NodeId, state: &ProcessState) -> Self {
        let (executor, term) = match process.role {
            Role::AppMaster(term) => (None, Some(term.0)),
            Role::Executor(executor) => (Some(executor.0), None),
        };
        let (state, detail) = match state {
            ProcessState::Starting => ("starting", None),
            ProcessState::Running { address } => ("running", Some(address.0.clone())),
            ProcessState::Exited { reason } => {
                let mut reason = reason.text.clone();
                crate::dashboard::confidential::hide(&mut reason);
                ("exited", Some(reason))
            }
        };
        let (node, state) = (node_text(node), state.into());
        Self { app: process.app.0, executor, term, node, state, detail }
    }

    fn of(status: &AppStatus, role: Role, grant: &Grant) -> Self {
        Self::new(&ProcessId { app: status.app, role }, grant.worker, &grant.state)
    }

    /// The processes of an app: its app master first.
    pub(crate) fn of_app(status: &AppStatus) -> Vec<Self> {
        let master = status.app_master.iter();
        let master = master.map(|grant| Self::of(status, Role::AppMaster(status.term), grant));
        let executors = status.executors.iter();
        let executors = executors.map(|(&id, grant)| Self::of(status, Role::Executor(id), grant));
        master.chain(executors).collect()
    }
}

/// Everything about an app.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct AppDetail {
    /// The app in short.
    pub summary: AppSummary,
    /// The term of its app master.
    pub term: u64,
    /// What was submitted.
    pub spec: Spec,
    /// Its processes, the app master first; none once it has ended.
    pub processes: Vec<PlacedProcess>,
    /// The state that its app master reports; null if that could not be asked, or the app has
    /// ended.
    pub live: Option<AppLive>,
    /// Why `live` is missing.
    pub live_missing: Option<String>,
}

/// An executor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ExecutorInfo {
    /// The process and the node that it runs on.
    pub process: PlacedProcess,
    /// Its tasks, as it last reported them to the app master.
    pub tasks: Vec<TaskInfo>,
}

/// The errors of an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct AppErrors {
    /// Why the app has failed; null if it has not.
    #[serde(serialize_with = "crate::dashboard::confidential::optional")]
    pub outcome: Option<String>,
    /// Why it waits, or why one of its processes was last restarted; null if there is no reason.
    #[serde(serialize_with = "crate::dashboard::confidential::optional")]
    pub waiting: Option<String>,
    /// Processes that have exited and have not been replaced yet.
    pub failures: Vec<AppFailure>,
}

/// A process that has exited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct AppFailure {
    /// The process.
    pub process: PlacedProcess,
    /// Why it has exited.
    #[serde(serialize_with = "crate::dashboard::confidential::text")]
    pub reason: String,
}

/// A savepoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct SavepointInfo {
    /// Its name.
    pub name: String,
    /// Its folder in the checkpoint store, as `submit --from` takes it.
    pub from: String,
    /// How many objects it has in the checkpoint store.
    pub objects: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// True if it is complete. What an interrupted copy has left is listed too; another savepoint
    /// can get its name.
    pub complete: bool,
}

/// The last lines of an app's logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Logs {
    /// One entry for each process and node.
    pub logs: Vec<LogEnd>,
    /// The nodes that did not answer, each with the reason.
    pub missing: Vec<String>,
}

/// The last lines of a process's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct LogEnd {
    /// The node that stores the log.
    pub node: String,
    /// The address of that node; missing if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The process.
    pub process: String,
    /// The text; bytes that are not UTF-8 are replaced.
    pub text: String,
    /// True if the log has more lines before these.
    pub cut: bool,
}
