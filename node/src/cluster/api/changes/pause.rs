//! Estimates for how long a change pauses an app.

use std::collections::BTreeSet;

use gear_core::cluster::change::UpdateScope;
use gear_core::common::dag::part::going_on;
use gear_core::protocol::control::{AppSpec, AppStatus, ClusterStatus, WorkerStatus};
use indicatif::BinaryBytes;

use super::planning::Planned;
use crate::cluster::api::Api;
use crate::job::process::Description;

/// Seconds from the last epoch until tasks without state run again. This figure and the next one
/// are rounded from the slowest runs of `chaos --changes`, so that an estimate is rather too long.
const START_SECONDS: f64 = 0.1;
/// Bytes of state that an app restores in a second from a local checkpoint store.
const RESTORED_BYTES_PER_SECOND: f64 = 350.0 * 1024.0 * 1024.0;

/// Says how long the pause is, if tasks read `bytes` of state in it. `epoch` is how many seconds
/// the last epochs took, if the app reports any.
fn estimate(epoch: Option<f64>, bytes: u64) -> String {
    let seconds = epoch.unwrap_or(0.0) + START_SECONDS + bytes as f64 / RESTORED_BYTES_PER_SECOND;
    let epochs = match epoch {
        Some(epoch) => format!("the last epochs took up to {epoch:.2} s"),
        None => "add the time of an epoch, which is not known yet".to_owned(),
    };
    format!(
        "expect a pause of about {seconds:.1} s with a local checkpoint store, in which tasks read \
         {} of state; {epochs}",
        BinaryBytes(bytes)
    )
}

/// How many executors of a new version find room beside all that runs.
fn startable(cluster: &ClusterStatus, new: &AppSpec) -> u32 {
    let places = |worker: &WorkerStatus| {
        let WorkerStatus { capacity, used, .. } = worker;
        let (slots, memory) = (new.executor.slots.max(1), new.executor.memory.max(1));
        let slots = capacity.slots.saturating_sub(used.slots) / slots;
        u64::from(slots).min(capacity.memory.saturating_sub(used.memory) / memory)
    };
    let may_run = |worker: &&WorkerStatus| {
        let mut labels = new.labels.iter();
        worker.alive && !worker.drains && labels.all(|(key, it)| worker.labels.get(key) == Some(it))
    };
    let places: u64 = cluster.workers.values().filter(may_run).map(places).sum();
    new.executors.min(u32::try_from(places).unwrap_or(u32::MAX))
}

/// What to know before a part of an app is replaced by `new`, in `more` executors.
fn describe_part(new: &Description, part: &BTreeSet<String>, more: u32, notes: &mut Vec<String>) {
    let on = going_on(&new.graph, part).into_iter();
    notes.push(format!(
        "these operators keep running with their state, unless they ask a service or their streams \
         change: {}; all others restart from the last epoch",
        on.map(|uid| format!("`{uid}`")).collect::<Vec<_>>().join(", ")
    ));
    if more > 0 {
        let s = if more == 1 { "" } else { "s" };
        notes.push(format!(
            "the replaced operators need {more} more executor{s}, until the whole app is restarted \
             or replaced"
        ));
    }
}

/// Says what pauses when a running app is changed, and for how long.
pub(super) async fn describe_pause(api: &Api, app: &AppStatus, planned: &Planned) -> Vec<String> {
    let Planned { plan, old, new, .. } = planned;
    let fleeting = old.iter().flat_map(|it| &it.fleeting);
    let lost = fleeting.filter(|it| plan.replaces.restarts(it)).map(|source| {
        format!(
            "the connection of `{source}` ends, and what has come through it and was not \
             processed by then is lost, because it cannot be read again"
        )
    });
    let (mut notes, mut has_room) = (lost.collect::<Vec<String>>(), true);
    match &plan.replaces {
        UpdateScope::Tasks(_) => {
            let what = "only the changed operators and those that streams connect to them \
                        pause; no process restarts";
            notes.push(what.into());
        }
        UpdateScope::Part(part, more) => describe_part(new, part, *more, &mut notes),
        _ => has_room = expect_restart(api, &plan.spec, &mut notes).await,
    }
    let read = plan.saved.iter().filter(|it| it.kept && (it.is_read_in_pause || !has_room));
    let bytes: u64 = read.map(|it| it.left.state).sum();
    let live = api.live(app, false).await.unwrap_or_default();
    notes.push(estimate(live.epochs.iter().map(|it| it.duration_seconds).reduce(f64::max), bytes));
    notes
}

/// Says when the executors start that replace all tasks. True if all start before the pause.
async fn expect_restart(api: &Api, new: &AppSpec, notes: &mut Vec<String>) -> bool {
    let what = "all tasks restart: the app pauses from its last epoch until the new version runs";
    notes.push(what.into());
    let Ok(cluster @ ClusterStatus { stale: false, .. }) = api.cluster().await else {
        return false;
    };
    let (some, all) = (startable(&cluster, new), new.executors);
    notes.push(if some == 0 {
        format!(
            "the cluster has no free slots for the new executors, so they start during the \
             pause: to shorten it, make room for {all} more"
        )
    } else {
        format!(
            "the cluster has free slots for {some} of {all} new executors: they start before \
             the pause, and the state is in memory twice for a while"
        )
    });
    some == all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_epochs_and_with_the_state_that_is_read_in_it() {
        assert!(estimate(Some(0.02), 0).contains("about 0.1 s"));
        assert!(estimate(Some(4.0), 0).contains("about 4.1 s"));
        assert!(estimate(None, 0).contains("add the time of an epoch"));
        let large = estimate(Some(0.02), 1 << 30);
        assert!(large.contains("about 3.0 s") && large.contains("1.00 GiB"), "{large}");
    }
}
