//! Removes the binaries and logs of apps that the masters no longer remember, so that they do not
//! fill the disk of a node that runs for long. On the node of a master, this also fetches the
//! binaries of the other apps: these nodes keep them for all others. The node of the leader also
//! removes what interrupted writes have left in the checkpoint store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use gear_core::id::AppId;
use gear_core::protocol::control::{AppStatus, ClientRequest, Reply};
use tokio::time::{MissedTickBehavior, interval};

use super::Cluster;
use crate::cluster::binaries::Binaries;
use crate::cluster::logs;
use crate::cluster::supervisor::ChildState;

/// Time between two cleanings. The first one follows the start of the node.
const CLEANING_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// Time between two looks whether a cleaning is due, or the node's master has got a vote.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// What was used within this time is kept, because a binary is uploaded before its app is
/// submitted, and the list of apps may be older than the newest app.
const UNUSED_TIME_MIN: Duration = Duration::from_secs(24 * 60 * 60);
/// A write to the checkpoint store that has stopped for longer was interrupted.
const WRITE_TIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Cleans the data folder of a node, and the checkpoint store, for as long as the node runs.
pub(super) async fn clean(cluster: Cluster) {
    // The store may not answer, so neither waits for the other.
    tokio::join!(clean_folder(cluster.clone()), sweep_store(cluster));
}

async fn clean_folder(cluster: Cluster) {
    let mut looks = interval(LOOK_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut cleaned, mut voted) = (None::<Instant>, false);
    loop {
        looks.tick().await;
        let votes = votes(&cluster);
        if votes == voted && cleaned.is_some_and(|at| at.elapsed() < CLEANING_INTERVAL) {
            continue;
        }
        // Without an answer of the leader, an app that still runs could be missing from the list.
        let Reply::Apps { stale: false, apps } = cluster.request(ClientRequest::Apps).await else {
            continue;
        };
        (cleaned, voted) = (Some(Instant::now()), votes);
        if votes {
            fetch_binaries(&cluster, &apps).await;
        }
        let this = cluster.clone();
        let cleaning = tokio::task::spawn_blocking(move || clean_once(&this, &apps));
        if let Err(error) = cleaning.await {
            tracing::warn!(target: "gear", "the data folder could not be cleaned: {error}");
        }
    }
}

/// Removes what interrupted writes have left in the checkpoint store: a process that is killed
/// while it stores its state leaves a part of that.
async fn sweep_store(cluster: Cluster) {
    let mut looks = interval(CLEANING_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let Reply::Cluster(status) = cluster.request(ClientRequest::Cluster).await else {
            continue;
        };
        // All nodes share the store, and it can have many files.
        if status.stale || status.leader != Some(cluster.node()) {
            continue;
        }
        let store = cluster.checkpoints().clone();
        let sweeping = tokio::task::spawn_blocking(move || store.sweep_apps(WRITE_TIME_MAX));
        if let Err(error) = sweeping.await.map_err(io::Error::other).flatten() {
            tracing::warn!(
                target: "gear",
                "files of interrupted writes in the checkpoint store {} cannot be removed, and \
                 this node tries again in an hour: {error}",
                cluster.checkpoints().url()
            );
        }
    }
}

/// Whether this node's master votes.
fn votes(cluster: &Cluster) -> bool {
    let me = cluster.node();
    cluster.nodes().iter().any(|it| it.node == me && it.voters.contains_key(&me))
}

/// Fetches what is missing of the apps' binaries. A master that has replaced another has none of
/// them, and the last copy could otherwise be lost with the last of the former masters.
pub(super) async fn fetch_binaries(cluster: &Cluster, apps: &[AppStatus]) {
    let (running, ended): (Vec<_>, Vec<_>) = apps.iter().partition(|it| it.outcome.is_none());
    // Of the apps with the same binary, one that runs is named.
    let wanted: BTreeMap<&[u8], &AppStatus> =
        ended.into_iter().chain(running).map(|it| (&*it.spec.binary, it)).collect();
    for (hash, app) in wanted {
        let binaries = cluster.binaries();
        if binaries.renew(&Binaries::name(hash)).await.is_none()
            && let Err(error) = binaries.get(hash).await
            && app.outcome.is_none()
        {
            tracing::warn!(
                target: "gear",
                "this node cannot fetch its copy of the binary of {} `{}`: {error}",
                app.app,
                app.name
            );
        }
    }
}

fn clean_once(cluster: &Cluster, apps: &[AppStatus]) {
    cluster.dates().keep(apps);
    let children = cluster.children().list().into_iter();
    let running = children.filter(|(_, it)| !matches!(it.state, ChildState::Exited { .. }));
    let known: BTreeSet<AppId> =
        apps.iter().map(|it| it.app).chain(running.map(|(process, _)| process.app)).collect();
    let needed: BTreeSet<String> = apps.iter().map(|it| Binaries::name(&it.spec.binary)).collect();
    let binaries = cluster.binaries().remove_unused(&needed, UNUSED_TIME_MIN);
    let logs = logs::remove_forgotten(&cluster.logs(), &known, UNUSED_TIME_MIN);
    for (what, removed) in [("binaries", binaries), ("folders with logs", logs)] {
        match removed {
            Ok(0) => {}
            Ok(many) => tracing::info!(
                target: "gear",
                "removed {what} of apps that the masters no longer remember: {many}"
            ),
            Err(error) => tracing::warn!(
                target: "gear",
                "some {what} of forgotten apps cannot be removed, and this node tries again in an \
                 hour: {error}"
            ),
        }
    }
}
