//! Takes a checkpoint store back into use that was emptied on purpose, as when a cluster on
//! Kubernetes is deleted and installed again while the volumes of its voters stay.
//!
//! No node starts a process while the store lacks its id. So the apps that would start over are
//! killed first, and the id is written last.

use std::sync::Arc;
use std::time::Duration;

use gear_core::id::Epoch;
use gear_core::protocol::control::{AppStatus, ClientRequest, DesiredState, Reply};
use tokio::time::sleep;

use super::checkpoints::stores_of_others;
use super::{Cluster, StoredIdentity};
use crate::cluster::gossip::Gossip;

/// Time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The apps that have not ended, and whose state has had an epoch.
fn bereft(all: &[AppStatus]) -> impl Iterator<Item = &AppStatus> {
    let had_state = |app: &&AppStatus| {
        all.iter().any(|it| it.spec.state == app.spec.state && it.committed > Epoch(0))
    };
    all.iter().filter(|app| app.outcome.is_none()).filter(had_state)
}

/// Returns when the store has this id again.
pub(super) async fn reset(
    cluster: Cluster,
    stored: Arc<StoredIdentity>,
    gossip: Gossip,
    id: String,
) {
    let mut said = None;
    while let Err(reason) = try_reset(&cluster, &stored, &id).await {
        if said.as_ref() != Some(&reason) {
            let url = cluster.checkpoints().url();
            tracing::warn!(
                target: "gear",
                "the checkpoint store {url} is empty, and this node starts no processes: {reason}"
            );
            said = Some(reason);
        }
        sleep(RETRY_INTERVAL).await;
    }
    gossip.publish_store(&id).await;
}

async fn try_reset(cluster: &Cluster, stored: &StoredIdentity, id: &str) -> Result<(), String> {
    // The apps come first. One that has committed in the new store has made the id visible.
    let Reply::Apps { stale: false, apps } = cluster.request(ClientRequest::Apps).await else {
        return Err("the masters have no leader yet".into());
    };
    let store = cluster.checkpoints();
    match store.id(None).await? {
        Some(found) if found == id => return Ok(()),
        Some(_) => return Err("another store is there now: start this node again".into()),
        None => {}
    }
    if !stores_of_others(&stored.identity(), &cluster.nodes()).is_empty() {
        let advice = "mount its disk here, or start them again if it was emptied while they ran";
        return Err(format!("other nodes have found its content: {advice}"));
    }
    for AppStatus { app, name, .. } in bereft(&apps) {
        if cluster.request(ClientRequest::Wish { app: *app, wish: DesiredState::Kill }).await
            != Reply::Done
        {
            return Err(format!("{app} `{name}` could not be killed yet"));
        }
        tracing::error!(
            target: "gear",
            "{app} `{name}` was killed, because the checkpoint store {} has lost its state: submit \
             the job again to start it over",
            store.url()
        );
    }
    store.id(Some(id)).await.map(drop)
}
