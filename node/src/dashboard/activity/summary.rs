//! An app in a few words and numbers.

use serde::{Deserialize, Serialize};

use super::{AppActivity, Halt, HaltCause};

/// The state of an app.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum AppState {
    /// Not all of its processes run yet.
    #[default]
    Waiting,
    /// All of its processes run. Its `condition` says whether it makes progress.
    Running,
    /// It is stopping after one last epoch.
    Stopping,
    /// It is being killed.
    Killing,
    /// It has processed all of its input.
    Finished,
    /// It was stopped.
    Stopped,
    /// It was killed.
    Killed,
    /// It has failed.
    Failed,
}

impl AppState {
    /// True if the app has ended, in whatever way.
    #[must_use]
    pub(crate) const fn has_ended(self) -> bool {
        matches!(self, Self::Finished | Self::Stopped | Self::Killed | Self::Failed)
    }
}

impl std::fmt::Display for AppState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Stopping => "stopping",
            Self::Killing => "killing",
            Self::Finished => "finished",
            Self::Stopped => "stopped",
            Self::Killed => "killed",
            Self::Failed => "failed",
        })
    }
}

/// An app in short, for a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppSummary {
    /// Its number.
    pub app: u64,
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: AppState,
    /// Its state for people: that of `state`, or else `starting`, `recovering` or `stalled` if it
    /// makes no progress.
    pub condition: String,
    /// Why it makes no progress, and for how long; null if it does, or if this is not known.
    pub halt: Option<Halt>,
    /// Why it waits or has failed, or why one of its processes was last restarted; otherwise empty.
    #[serde(serialize_with = "crate::dashboard::confidential::text")]
    pub reason: String,
    /// The last committed epoch; 0 if there is none.
    pub committed: u64,
    /// Executors that run.
    pub executors_running: u32,
    /// Executors that it wants.
    pub executors: u32,
    /// How many app masters and executors had to be replaced.
    pub restarts: u64,
    /// When slots or memory are short, apps with a higher priority get them first.
    pub priority: i32,
    /// When it was submitted, in seconds since 1970; for a job in one process, when that started.
    /// This and the next two are null if no node knows them.
    pub submitted_at: Option<u64>,
    /// The name of the token with which it was submitted; `anybody` if none was needed.
    pub by: Option<String>,
    /// When it has ended, within a few seconds.
    pub ended_at: Option<u64>,
    /// Records that all sources read per second. Only lists of apps have this and the next four
    /// numbers, and only while the node of the app master answers; otherwise they are null.
    pub records_per_second: Option<u64>,
    /// How many seconds the lowest watermark is behind the clock of that node.
    pub clock_lag_seconds: Option<u64>,
    /// The age in seconds of the oldest epoch that is not committed yet.
    pub epoch_age_seconds: Option<u64>,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: Option<u64>,
    /// When that node last saw their number rise, in seconds since 1970; null if it has not risen
    /// there.
    pub quarantined_at: Option<u64>,
}

impl AppSummary {
    /// Adds what the app does.
    pub(crate) fn with_activity(self, of: &AppActivity) -> Self {
        Self {
            records_per_second: of.records_per_second,
            clock_lag_seconds: of.clock_lag_seconds,
            epoch_age_seconds: of.epoch_age_seconds,
            quarantined: Some(of.quarantined),
            quarantined_at: of.quarantined_at,
            ..self
        }
        .with_halt(of.halt)
    }

    /// Adds what the node of the app master knows about the progress of the app.
    pub(crate) fn with_halt(self, halt: Option<Halt>) -> Self {
        let condition = match (self.state, halt.map(|it| (it.cause, it.is_stall()))) {
            // It has never had its processes, and the reason says why.
            (AppState::Waiting, Some((HaltCause::Start, _))) => self.state.to_string(),
            (AppState::Waiting | AppState::Running, Some((_, true))) => "stalled".into(),
            (AppState::Running, Some((HaltCause::Start, _))) => "starting".into(),
            (AppState::Waiting | AppState::Running, Some(_)) => "recovering".into(),
            (state, _) => state.to_string(),
        };
        Self { condition, halt, ..self }
    }

    /// Says that no report of the app master is known. Then only a committed epoch shows that tasks
    /// have run.
    pub(crate) fn unreported(self) -> Self {
        let is_new = self.state == AppState::Running && self.committed == 0;
        self.with_halt(is_new.then_some(Halt { cause: HaltCause::Start, seconds: 0 }))
    }

    /// Its reason, after what keeps it from making progress if that lasts too long.
    pub(crate) fn shown_reason(&self) -> String {
        let stall = self.halt.filter(|it| it.is_stall()).map(|it| it.to_string());
        let reason = Some(self.reason.clone()).filter(|it| !it.is_empty());
        stall.into_iter().chain(reason).collect::<Vec<_>>().join(": ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_app_that_makes_progress_is_called_running() {
        use AppState::{Running, Stopping, Waiting};
        use HaltCause::{Epoch, Failure, Start};
        for (state, cause, seconds, expected) in [
            (Running, None, 0, "running"),
            (Running, Some(Start), 59, "starting"),
            (Running, Some(Start), 60, "stalled"),
            (Running, Some(Failure), 14, "recovering"),
            (Running, Some(Failure), 15, "stalled"),
            (Running, Some(Epoch), 10, "stalled"),
            (Waiting, None, 0, "waiting"),
            (Waiting, Some(Start), 600, "waiting"),
            (Waiting, Some(Failure), 1, "recovering"),
            (Waiting, Some(Failure), 15, "stalled"),
            (Stopping, Some(Epoch), 10, "stopping"),
        ] {
            let halt = cause.map(|cause| Halt { cause, seconds });
            let app = AppSummary { state, ..AppSummary::default() }.with_halt(halt);
            assert_eq!((&*app.condition, app.state), (expected, state), "{halt:?}");
        }
    }
}
