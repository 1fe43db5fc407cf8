//! A node that is told to end moves its work to other nodes first, which avoids unnecessary
//! roll-backs. After its next start it accepts work again.

use std::time::Duration;

use gear_core::id::NodeId;
use gear_core::protocol::control::{
    ClientRequest, ClusterStatus, ProcessState, Reply, WorkerStatus,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Cluster, StoredIdentity};

/// Time between two checks of what still runs on the node.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Time limit for one request to the masters. If it is exceeded, the next check asks again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// If no master has answered for this long, the node stops waiting, because its work cannot be
/// moved. An election takes less time.
const SILENCE_MAX: Duration = Duration::from_secs(4);

/// Whether a node has to wait before it ends.
#[derive(Debug, PartialEq, Eq)]
enum DrainState {
    /// It waits, because its work can still move to other nodes.
    CanMove,
    /// It need not wait, because nothing runs on it.
    Idle,
    /// It need not wait, because no other node accepts work.
    NoOtherNode,
}

/// Decides from the state of the cluster whether a node that is to end has to wait.
fn drain_state(status: &ClusterStatus, me: NodeId) -> DrainState {
    let has_ended = |state: &ProcessState| matches!(state, ProcessState::Exited { .. });
    let worker = status.workers.get(&me);
    if worker.is_none_or(|it| it.processes.values().all(has_ended)) {
        return DrainState::Idle;
    }
    let takes = |it: &WorkerStatus| it.alive && !it.drains && it.capacity.slots > 0;
    let mut others = status.workers.iter().filter(|(node, _)| **node != me);
    if others.any(|(_, it)| takes(it)) { DrainState::CanMove } else { DrainState::NoOtherNode }
}

/// True if the masters know the worker of a node, and its master does not vote.
fn is_plain_worker(status: &ClusterStatus, node: NodeId) -> bool {
    status.workers.contains_key(&node) && !status.voters.contains_key(&node)
}

/// The state of the cluster from its leader; none if the leader does not answer.
async fn cluster_status(cluster: &Cluster) -> Option<ClusterStatus> {
    match timeout(ANSWER_TIMEOUT, cluster.request(ClientRequest::Cluster)).await {
        Ok(Reply::Cluster(status)) if !status.stale => Some(status),
        _ => None,
    }
}

async fn drain(cluster: &Cluster, drains: bool) -> bool {
    let request = ClientRequest::Drain { node: cluster.node(), drains };
    matches!(timeout(ANSWER_TIMEOUT, cluster.request(request)).await, Ok(Reply::Done))
}

/// Moves the work of this node to other nodes. Returns when that is done, turns out to be
/// impossible, or has taken longer than `grace`.
pub(super) async fn leave(cluster: &Cluster, stored: &StoredIdentity, grace: Duration) {
    if grace.is_zero() {
        return;
    }
    let until = Instant::now() + grace;
    let (me, mut told) = (cluster.node(), false);
    let leaving = async {
        let mut heard = Instant::now();
        loop {
            match cluster_status(cluster).await.map(|status| (drain_state(&status, me), status)) {
                // The others miss a node that stops without a drain, and rightly so if it votes.
                Some((DrainState::Idle, status)) if told || !is_plain_worker(&status, me) => {
                    return "its work has moved to others";
                }
                Some((DrainState::NoOtherNode, _)) => return "no other node takes its work",
                Some((_, status)) if !told => {
                    let mine = status.workers.get(&me);
                    // A drain that a user has requested must stay in force after the next start.
                    if !mine.is_some_and(|it| it.drains)
                        && let Err(error) = stored.change(|identity| identity.leaves = true)
                    {
                        tracing::warn!(target: "gear", "{error}");
                        return "it cannot store in its data folder that it is leaving";
                    }
                    told = drain(cluster, true).await;
                    if told {
                        let seconds = grace.as_secs();
                        tracing::info!(
                            target: "gear",
                            "the node was told to end: it moves its work to other nodes, for at \
                             most {seconds} s; a second signal stops it at once"
                        );
                    }
                }
                Some(_) => {}
                None if heard.elapsed() > SILENCE_MAX => return "no master answers",
                None => {
                    sleep(LOOK_EVERY).await;
                    continue;
                }
            }
            heard = Instant::now();
            sleep(LOOK_EVERY).await;
        }
    };
    match timeout_at(until, leaving).await {
        Ok(why) => tracing::info!(target: "gear", "the node is leaving the cluster: {why}"),
        Err(_) => tracing::warn!(
            target: "gear",
            "the node is leaving the cluster, but some of its work has not moved within {} s: \
             other nodes restart it from the last epoch",
            grace.as_secs()
        ),
    }
}

/// Accepts work again, if the node has drained itself at the end of its last run. `accepts` says
/// whether the masters know this already: a later drain, which a user has requested, stays in force
/// even if the data folder cannot be written.
pub(super) async fn accept_work_again(
    cluster: &Cluster,
    stored: &StoredIdentity,
    accepts: &mut bool,
) {
    if !stored.identity().leaves {
        return;
    }
    if !*accepts {
        *accepts = drain(cluster, false).await;
    }
    if *accepts {
        stored.try_change(|identity| identity.leaves = false);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gear_core::id::{AppId, ExecutorId, Incarnation, MasterTerm};
    use gear_core::protocol::control::{Address, ProcessId, Resources, Role};

    use super::*;

    fn worker(processes: &[ProcessState]) -> WorkerStatus {
        let named = |(number, state): (usize, &ProcessState)| {
            let role = Role::Executor(ExecutorId(number.try_into().expect("they are few")));
            (ProcessId { app: AppId(1), role }, state.clone())
        };
        WorkerStatus {
            incarnation: Incarnation(1),
            address: Address::default(),
            capacity: Resources { slots: 4, memory: 1 << 30 },
            used: Resources::default(),
            labels: BTreeMap::new(),
            drains: false,
            alive: true,
            processes: processes.iter().enumerate().map(named).collect(),
        }
    }

    fn cluster(workers: Vec<WorkerStatus>) -> ClusterStatus {
        ClusterStatus {
            stale: false,
            leader: Some(NodeId(0)),
            term: MasterTerm(1),
            voters: BTreeMap::new(),
            updates: 0,
            workers: (0..).map(NodeId).zip(workers).collect(),
        }
    }

    #[test]
    fn a_node_waits_for_as_long_as_its_work_can_move() {
        let runs = [ProcessState::Starting];
        let exited = [ProcessState::Exited { reason: String::new().into() }];
        let of = |workers| drain_state(&cluster(workers), NodeId(0));
        assert_eq!(of(vec![worker(&runs), worker(&[])]), DrainState::CanMove);
        assert_eq!(of(vec![worker(&[]), worker(&runs)]), DrainState::Idle);
        assert_eq!(of(vec![worker(&exited), worker(&[])]), DrainState::Idle);
        assert_eq!(of(vec![worker(&runs)]), DrainState::NoOtherNode);
        let dead = WorkerStatus { alive: false, ..worker(&[]) };
        let drains = WorkerStatus { drains: true, ..worker(&[]) };
        let full = WorkerStatus { capacity: Resources::default(), ..worker(&[]) };
        assert_eq!(of(vec![worker(&runs), dead, drains, full]), DrainState::NoOtherNode);
    }
}
