//! A node that `--voters` names claims its vote, and is not ready without it. So a supervisor that
//! waits for readiness replaces the next machine only when the cluster can lose that one.

use std::time::Duration;

use gear_core::cluster::host::process::Answer;
use gear_core::protocol::control::{ClientRequest, Reason, Reply};
use tokio::time::{Instant, sleep};

use super::Cluster;
use super::cleaning::fetch_binaries;

/// Time between two claims.
const CLAIM_INTERVAL: Duration = Duration::from_millis(300);
/// Time between two checks whether the node still votes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The log says why the node does not vote if that lasts this long, and again after each such time.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Claims the vote of this node, and again whenever it has lost it. Never returns.
pub(super) async fn keep(cluster: Cluster) {
    loop {
        claim(&cluster).await;
        // The voters keep the programs of all apps, and this node's disk may be new.
        if let Reply::Apps { apps, .. } = cluster.request(ClientRequest::Apps).await {
            fetch_binaries(&cluster, &apps).await;
        }
        cluster.set_missing_vote(None);
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Reply::Cluster(status) = cluster.request(ClientRequest::Cluster).await
                && !status.stale
                && !status.voters.contains_key(&cluster.node())
            {
                break;
            }
        }
    }
}

async fn claim(cluster: &Cluster) {
    let mut told = Instant::now();
    while let Answer::Refused { reason: Reason { text: reason, .. } }
    | Answer::Reply(Reply::Refused { reason }) = cluster.claim_vote().await
    {
        let why = format!("this node is one of --voters, and waits for its vote: {reason}");
        if told.elapsed() >= WARNING_INTERVAL {
            tracing::warn!(target: "gear", "{why}");
            told = Instant::now();
        }
        cluster.set_missing_vote(Some(why));
        sleep(CLAIM_INTERVAL).await;
    }
}
