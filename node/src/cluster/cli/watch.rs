//! Watches a version after its first epoch, which alone does not show that the version works.

use std::time::{Duration, Instant};

use super::CliResult;
use super::apps::{LOOK_EVERY, look_until, path};
use crate::cluster::client::Client;
use crate::cluster::types::{AppDetail, Halt, HaltCause, VersionInfo};

/// How long a version is watched that runs steadily. Nodes report once a second.
const STEADY_FOR: Duration = Duration::from_secs(3);
/// How long a version is watched that is in trouble. It recovers sooner from the loss of a node.
const RECOVERY_MAX: Duration = Duration::from_secs(20);
/// An epoch that has been open for this many seconds may wait for a call that never returns.
const SLOW_EPOCH_SECONDS: f64 = 1.0;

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
    /// A task has failed or warned, and has not made progress since.
    is_in_trouble: bool,
    /// An epoch is slow, so a halt may follow.
    is_slow: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Works,
    /// It stays in trouble, with a halt if not even its epochs commit.
    Fails(Option<Halt>),
}

/// Judges a version by one look after the other.
#[derive(Debug)]
struct VersionJudge {
    proof: Proof,
    /// When the present doubt began, counted from the first look.
    doubted_since: Option<Duration>,
}

impl VersionJudge {
    /// None if the version has to be watched for longer.
    fn verdict(&mut self, seen: Observation, watched: Duration) -> Option<Verdict> {
        let Observation { is_on_probation, is_in_trouble, is_slow, halt } = seen;
        if !is_on_probation && self.proof != Proof::Steady {
            return Some(Verdict::Works);
        }
        // If a version that has accepted records stalls, the cause is usually one of its servers.
        let halt = halt.filter(|it| is_on_probation || it.cause == HaltCause::Failure);
        let fails = halt.is_some() || is_on_probation && is_in_trouble;
        let is_doubted = fails || is_on_probation && is_slow;
        if !is_doubted {
            self.doubted_since = None;
            return (watched >= STEADY_FOR).then_some(Verdict::Works);
        }
        let doubted = watched.saturating_sub(*self.doubted_since.get_or_insert(watched));
        let verdict = if fails { Verdict::Fails(halt) } else { Verdict::Works };
        (doubted >= RECOVERY_MAX).then_some(verdict)
    }
}

/// Waits until a version has ended, works, or stays in trouble. Returns all versions of the
/// app, and why this one does not count as a success although it runs.
pub(super) async fn watch(
    client: &Client,
    app: u64,
    proof: Proof,
) -> CliResult<(Vec<VersionInfo>, Option<String>)> {
    let (path, began) = (path(&app.to_string()), Instant::now());
    let versions = format!("{path}/versions");
    let mut judge = VersionJudge { proof, doubted_since: None };
    loop {
        let all: Vec<VersionInfo> = look_until(client, &versions, |_| true).await?;
        let running = all.iter().find(|it| it.app == app && !it.state.has_ended());
        let Some(version) = running else { return Ok((all, None)) };
        let AppDetail { summary, live, .. } = look_until(client, &path, |_| true).await?;
        let open = live.and_then(|it| it.open);
        let seen = Observation {
            is_on_probation: version.on_probation,
            halt: summary.halt,
            is_in_trouble: version.in_trouble,
            is_slow: open.is_some_and(|it| it.age_seconds >= SLOW_EPOCH_SECONDS),
        };
        match judge.verdict(seen, began.elapsed()) {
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
            Some(Verdict::Fails(halt)) => {
                let trouble = trouble(&summary.name, version, halt);
                return Ok((all, Some(trouble)));
            }
        }
    }
}

/// Says why a version that runs is not a success, and how to return from it.
fn trouble(name: &str, version: &VersionInfo, halt: Option<Halt>) -> String {
    let VersionInfo { app, reason, on_probation, .. } = version;
    let halt = halt.map_or_else(|| "it stays in trouble".to_owned(), |it| it.to_string());
    let why = if reason.is_empty() { halt } else { format!("{halt}: {reason}") };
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
        let mut judge = VersionJudge { proof, doubted_since: None };
        let at = |second| Some((second, judge.verdict(seen, Duration::from_secs(second))?));
        (0..60).find_map(at).expect("it is decided within a minute")
    }

    #[test]
    fn a_version_without_records_is_a_success_only_while_it_runs_steadily() {
        let idle = Observation { is_on_probation: true, ..Observation::default() };
        assert_eq!(decided(idle, Proof::Records), (3, Verdict::Works));
        let slow = Observation { is_slow: true, ..idle };
        assert_eq!(decided(slow, Proof::Records), (20, Verdict::Works));
        let warns = Observation { is_in_trouble: true, ..idle };
        assert_eq!(decided(warns, Proof::Records), (20, Verdict::Fails(None)));
        for cause in [HaltCause::Failure, HaltCause::Epoch, HaltCause::Output] {
            let halt = Halt { cause, seconds: 15 };
            let halted = Observation { halt: Some(halt), ..idle };
            assert_eq!(decided(halted, Proof::Records), (20, Verdict::Fails(Some(halt))));
        }
    }

    #[test]
    fn a_version_that_has_accepted_records_fails_only_in_a_crash_loop() {
        let halt = |cause| Halt { cause, seconds: 15 };
        let halted = |cause| Observation { halt: Some(halt(cause)), ..Observation::default() };
        assert_eq!(decided(halted(HaltCause::Failure), Proof::Records), (0, Verdict::Works));
        assert_eq!(decided(halted(HaltCause::Epoch), Proof::Steady), (3, Verdict::Works));
        let looping = Verdict::Fails(Some(halt(HaltCause::Failure)));
        assert_eq!(decided(halted(HaltCause::Failure), Proof::Steady), (20, looping));
    }

    #[test]
    fn trouble_gets_its_full_time_to_pass_and_then_the_way_back_is_named() {
        let mut judge = VersionJudge { proof: Proof::Records, doubted_since: None };
        let mut look = |second, is_in_trouble| {
            let seen = Observation { is_on_probation: true, is_in_trouble, ..Default::default() };
            judge.verdict(seen, Duration::from_secs(second))
        };
        assert_eq!([look(0, true), look(1, false), look(2, true), look(21, true)], [None; 4]);
        assert_eq!(look(22, true), Some(Verdict::Fails(None)));
        let version = VersionInfo {
            app: 7,
            binary: String::new(),
            arguments: Vec::new(),
            executors: 1,
            state: crate::cluster::types::AppState::Running,
            reason: "no broker".into(),
            committed: 1,
            worked: true,
            on_probation: true,
            in_trouble: true,
        };
        let said = trouble("orders", &version, None);
        assert!(said.contains("no broker") && said.contains("`gear-node rollback 7`"), "{said}");
    }
}
