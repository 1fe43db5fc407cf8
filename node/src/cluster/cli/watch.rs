//! Watches a version after its first epoch, which alone does not show that the version works.

use std::time::{Duration, Instant};

use super::CliResult;
use super::apps::{look_until, path};
use crate::cluster::client::Client;
use crate::cluster::types::{AppDetail, Halt, HaltCause, VersionInfo};

/// How long a version is watched that runs steadily. Nodes report once a second.
const STEADY_FOR: Duration = Duration::from_secs(3);
/// How long a version is watched that is in trouble. It recovers sooner from the loss of a node.
const RECOVERY_MAX: Duration = Duration::from_secs(20);
/// An epoch that has been open for this many seconds may wait for a call that never returns.
const SLOW_EPOCH_SECONDS: f64 = 1.0;
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// What a command has to be sure of before it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// The version has committed an epoch.
    Epoch,
    /// It has also accepted records, or it runs steadily without any.
    Records,
    /// It is in no crash loop either, also if it has accepted records.
    Steady,
}

/// What one look at a version shows.
#[derive(Clone, Copy, Debug, Default)]
struct Observation {
    is_on_probation: bool,
    halt: Option<Halt>,
    /// An epoch is slow, or something has failed lately. A halt may follow.
    is_suspect: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Works,
    Halted(Halt),
}

impl Observation {
    /// None if the version has to be watched for longer.
    fn verdict(self, proof: Proof, watched: Duration) -> Option<Verdict> {
        if !self.is_on_probation && proof != Proof::Steady {
            return Some(Verdict::Works);
        }
        // If a version that has accepted records stalls, the cause is usually one of its servers.
        let halt = self.halt.filter(|it| self.is_on_probation || it.cause == HaltCause::Failure);
        let is_doubted = halt.is_some() || self.is_on_probation && self.is_suspect;
        let is_decided = watched >= if is_doubted { RECOVERY_MAX } else { STEADY_FOR };
        is_decided.then(|| halt.map_or(Verdict::Works, Verdict::Halted))
    }
}

/// Waits until a version has ended, works, or has been halted for long. Returns all versions of the
/// app, and why this one does not count as a success although it runs.
pub(super) async fn watch(
    client: &Client,
    app: u64,
    proof: Proof,
) -> CliResult<(Vec<VersionInfo>, Option<String>)> {
    let (path, began) = (path(&app.to_string()), Instant::now());
    let versions = format!("{path}/versions");
    loop {
        let all: Vec<VersionInfo> = look_until(client, &versions, |_| true).await?;
        let running = all.iter().find(|it| it.app == app && !it.state.has_ended());
        let Some(version) = running else { return Ok((all, None)) };
        let AppDetail { summary, live, .. } = look_until(client, &path, |_| true).await?;
        let open = live.and_then(|it| it.open);
        let is_slow = open.is_some_and(|it| it.age_seconds >= SLOW_EPOCH_SECONDS);
        let seen = Observation {
            is_on_probation: version.on_probation,
            halt: summary.halt,
            is_suspect: is_slow || !version.reason.is_empty(),
        };
        match seen.verdict(proof, began.elapsed()) {
            None => tokio::time::sleep(LOOK_EVERY).await,
            Some(Verdict::Works) => {
                if summary.halt.is_some_and(Halt::is_stall) {
                    let (name, why) = (&summary.name, summary.shown_reason());
                    crate::runtime::print::tell(format_args!(
                        "gear-node: `{name}` is stalled: {why}"
                    ));
                }
                return Ok((all, None));
            }
            Some(Verdict::Halted(halt)) => {
                let trouble = trouble(&summary.name, version, halt);
                return Ok((all, Some(trouble)));
            }
        }
    }
}

/// Says why a version that runs is not a success, and how to return from it.
fn trouble(name: &str, version: &VersionInfo, halt: Halt) -> String {
    let VersionInfo { app, reason, on_probation, .. } = version;
    let why = if reason.is_empty() { halt.to_string() } else { format!("{halt}: {reason}") };
    if *on_probation {
        return format!(
            "app {app} has accepted no records, and {why}; `{name}` runs on with this version, and \
             `gear-node rollback {app}` returns to the one before"
        );
    }
    format!(
        "app {app} has committed an epoch, but keeps failing since, and {why}; apply a corrected \
         version of `{name}`, or the one before"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many seconds a version that always looks like this gets which verdict.
    fn decided(seen: Observation, proof: Proof) -> (u64, Verdict) {
        let at = |second| Some((second, seen.verdict(proof, Duration::from_secs(second))?));
        (0..60).find_map(at).expect("it is decided within a minute")
    }

    #[test]
    fn a_version_without_records_is_a_success_only_while_it_runs_steadily() {
        let idle = Observation { is_on_probation: true, ..Observation::default() };
        assert_eq!(decided(idle, Proof::Records), (3, Verdict::Works));
        let slow = Observation { is_suspect: true, ..idle };
        assert_eq!(decided(slow, Proof::Records), (20, Verdict::Works));
        for cause in [HaltCause::Failure, HaltCause::Epoch, HaltCause::Output] {
            let halt = Halt { cause, seconds: 15 };
            let halted = Observation { halt: Some(halt), ..idle };
            assert_eq!(decided(halted, Proof::Records), (20, Verdict::Halted(halt)));
        }
    }

    #[test]
    fn a_version_that_has_accepted_records_fails_only_in_a_crash_loop() {
        let halt = |cause| Halt { cause, seconds: 15 };
        let halted = |cause| Observation { halt: Some(halt(cause)), ..Observation::default() };
        assert_eq!(decided(halted(HaltCause::Failure), Proof::Records), (0, Verdict::Works));
        assert_eq!(decided(halted(HaltCause::Epoch), Proof::Steady), (3, Verdict::Works));
        let looping = Verdict::Halted(halt(HaltCause::Failure));
        assert_eq!(decided(halted(HaltCause::Failure), Proof::Steady), (20, looping));
    }
}
