//! Estimates for how long a change pauses an app.

use gear_core::control::{AppSpec, AppStatus, ClusterStatus, WorkerStatus};
use gear_core::dag::part::has_same_streams;
use indicatif::BinaryBytes;

use super::part::NewPart;
use crate::cluster::api::Api;
use crate::cluster::api::types::SavedState;
use crate::job::process::Description;

/// Seconds from the last epoch until tasks without state run again. This figure and the next one
/// are rounded from the slowest runs of `chaos --changes`, so that an estimate is rather too long.
const START_SECONDS: f64 = 0.1;
/// Bytes of state that an app restores in a second from a local checkpoint store.
const RESTORED_BYTES_PER_SECOND: f64 = 350.0 * 1024.0 * 1024.0;

/// Which tasks a change replaces.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Replaced<'a> {
    /// Those of the processors that get another parallelism. The processes stay.
    Scaled,
    /// Those of a part.
    Part(&'a NewPart),
    /// All, by executors that start while the old version runs.
    AllInAdvance,
    /// All, by executors that have to wait for the slots of the old version.
    AllInPause,
}

impl Replaced<'_> {
    /// True if the tasks of a processor read their state during the pause.
    fn reads_in_pause(self, uid: &str, old: Option<&Description>, new: &Description) -> bool {
        let Some(old) = old else { return true };
        let tasks = |job: &Description| {
            let graph = job.graph.as_ref()?;
            Some(graph.processor(graph.find(uid)?)?.parallelism)
        };
        let is_scaled = tasks(old) != tasks(new);
        match self {
            Self::Scaled => is_scaled,
            Self::Part(part) => part.processors.contains(uid) || has_other_streams(uid, old, new),
            // Only typed state that stays as it is can be read in advance.
            Self::AllInAdvance => {
                is_scaled || old.states.get(uid).is_none_or(|it| new.states.get(uid) != Some(it))
            }
            Self::AllInPause => true,
        }
    }

    /// The bytes of state that are read during the pause.
    pub(crate) fn bytes(
        self,
        saved: &[SavedState],
        old: Option<&Description>,
        new: &Description,
    ) -> u64 {
        let is_read = |it: &&SavedState| it.kept && self.reads_in_pause(&it.processor, old, new);
        saved.iter().filter(is_read).map(|it| it.bytes).sum()
    }
}

/// True if a processor reads or writes other streams in the new version, or if that is not known.
fn has_other_streams<'a>(uid: &str, old: &'a Description, new: &'a Description) -> bool {
    let find = |job: &'a Description| job.graph.as_ref().and_then(|it| Some((it, it.find(uid)?)));
    find(old).zip(find(new)).is_none_or(|(old, new)| !has_same_streams(old, new))
}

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

impl Api {
    /// Says when the executors start that replace all tasks of an app.
    pub(super) async fn expect_restart(
        &self,
        new: &AppSpec,
        notes: &mut Vec<String>,
    ) -> Replaced<'static> {
        let what =
            "all tasks restart: the app pauses from its last epoch until the new version runs";
        notes.push(what.into());
        let Ok(cluster @ ClusterStatus { stale: false, .. }) = self.cluster().await else {
            return Replaced::AllInPause;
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
        if some == all { Replaced::AllInAdvance } else { Replaced::AllInPause }
    }

    /// Says how long the pause is in which the tasks of an app read `bytes` of state.
    pub(super) async fn expect_pause(&self, app: &AppStatus, bytes: u64) -> String {
        let live = self.live(app, false).await.unwrap_or_default();
        estimate(live.epochs.iter().map(|it| it.duration_seconds).reduce(f64::max), bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::dag::{Edge, Partitioner};

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, keep_job, known_job};
    use crate::cluster::security::Access;

    #[test]
    fn the_pause_grows_with_epochs_and_with_the_state_that_is_read_in_it() {
        assert!(estimate(Some(0.02), 0).contains("about 0.1 s"));
        assert!(estimate(Some(4.0), 0).contains("about 4.1 s"));
        assert!(estimate(None, 0).contains("add the time of an epoch"));
        let large = estimate(Some(0.02), 1 << 30);
        assert!(large.contains("about 3.0 s") && large.contains("1.00 GiB"), "{large}");
    }

    #[tokio::test]
    async fn only_state_that_neither_stays_nor_is_read_in_advance_counts() {
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        let binary = known_job(&api, &[]);
        let job = async |argument: &str, scaled: u32, converted: u8| {
            let tasks = [("scaled", scaled), ("same", 2), ("converted", 2), ("untyped", 2)];
            keep_job(&api, binary, &[argument], &tasks);
            let job = api.describe(binary, &[argument.to_owned()]).await.expect("it is known");
            let states = [("scaled", 0), ("same", 0), ("converted", converted)];
            let states = states.map(|(uid, it)| (uid.to_owned(), vec![it])).into();
            Description { states, ..(*job).clone() }
        };
        let (old, new) = (job("--old", 2, 0).await, job("--new", 4, 1).await);
        let saved = [("scaled", 1), ("same", 10), ("converted", 100), ("untyped", 1_000)];
        let saved = saved.into_iter().chain([("gone", 10_000)]).map(|(uid, bytes)| SavedState {
            processor: uid.into(),
            bytes,
            partitions: 0,
            kept: uid != "gone",
        });
        let saved: Vec<_> = saved.collect();
        let part = NewPart { processors: ["same".to_owned()].into(), more: 1 };
        for (replaced, bytes) in [
            (Replaced::Scaled, 1),
            (Replaced::Part(&part), 10),
            (Replaced::AllInAdvance, 1_101),
            (Replaced::AllInPause, 1_111),
        ] {
            assert_eq!(replaced.bytes(&saved, Some(&old), &new), bytes, "{replaced:?}");
        }
        assert_eq!(Replaced::AllInAdvance.bytes(&saved, None, &new), 1_111);

        let mut graph = new.graph.clone().expect("it has a graph");
        let [from, to] = ["converted", "untyped"].map(|uid| graph.find(uid).expect("it is there"));
        let partitioner = Partitioner::Forward;
        graph.edges.push(Edge { from, output: 0, to, input: 0, partitioner, timed: false });
        let rewired = Description { graph: Some(graph), ..new };
        assert_eq!(Replaced::Part(&part).bytes(&saved, Some(&old), &rewired), 1_110);
    }
}
