//! Makes sure that a node has the checkpoint store of its cluster.
//!
//! While the disk of a store is not mounted, its folder is empty. An app whose processes found
//! nothing there would start over, and write its output again.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use gear_connectors::internal::durable;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::FIRST_LISTEN;
use super::folder::Identity;
use super::listening::Listening;
use super::stored::StoredIdentity;
use crate::cluster::checked_json;
use crate::cluster::gossip::{Gossip, NodeInfo};
use crate::cluster::security::{hex, random};
use crate::runtime::drivers::store::{CheckpointStore, StoreError};

/// Time limit for the store. If it does not answer, the node starts all the same, because its
/// master has to vote. Jobs wait for the store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that knows others of its cluster listens for this long if none of them answers. On a busy
/// machine, all of them can stand still for seconds.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Why a node cannot use its checkpoint store.
#[derive(Debug, thiserror::Error)]
pub(super) enum WrongStore {
    /// The node has used it before, and it is empty now.
    #[error(
        "the checkpoint store {url} has lost its content, and apps would start over without it: \
         mount its disk, or correct --checkpoints. If it was emptied on purpose, start all nodes \
         with --accept-empty-store, which kills these apps"
    )]
    Empty {
        /// The store.
        url: String,
        /// The id that it had.
        id: String,
    },
    /// The other nodes use another one.
    #[error(
        "the checkpoint store {url} is not that of the other nodes, and apps would start over \
         without it: mount its disk, or correct --checkpoints. To move a cluster to another store, \
         copy the content of the old one, or stop all nodes first"
    )]
    Other {
        /// The store.
        url: String,
    },
}

/// A checkpoint store that a node has used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct UsedStore {
    url: String,
    id: String,
}

/// Opens the store with `open`, which may block: the server of a mounted folder may not answer. The
/// node then waits for it, and can still be told to end.
///
/// # Errors
/// That of `open`.
pub(super) async fn open_with(
    url: String,
    open: impl FnOnce(&str) -> Result<CheckpointStore, StoreError> + Send + 'static,
) -> Result<CheckpointStore, StoreError> {
    let name = url.clone();
    let mut opening = spawn_blocking(move || open(&name));
    let opened = match timeout(ANSWER_TIMEOUT, &mut opening).await {
        Ok(opened) => opened,
        Err(_) => {
            tracing::warn!(
                target: "gear",
                "this node waits for the checkpoint store {url}, which does not answer: look at \
                 its mount and its server"
            );
            opening.await
        }
    };
    opened.unwrap_or_else(|error| Err(StoreError::Open { url, reason: error.to_string() }))
}

/// What a node makes of the checkpoint store that it finds.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// It is the one of the cluster.
    Right,
    /// It has no id yet.
    New,
    /// It has lost its content.
    Empty,
    /// The other nodes use another one.
    Other,
}

/// Judges a store by its id. `used` is the id that it had when this node used it last, and `others`
/// has the ids of the stores that other nodes use. `is_known` is true for a store without an id
/// that has the apps of this node.
fn judge(
    found: Option<&str>,
    is_known: bool,
    used: Option<&str>,
    others: &BTreeSet<String>,
) -> Verdict {
    match found {
        Some(id) if used == Some(id) || others.is_empty() || others.contains(id) => Verdict::Right,
        None if is_known => Verdict::New,
        None if used.is_some() => Verdict::Empty,
        None if others.is_empty() => Verdict::New,
        Some(_) | None => Verdict::Other,
    }
}

/// Checks the store, and returns the id that it must have. None if that is not known.
/// `is_private` is true for the store in the data folder of a node without `--checkpoints`.
///
/// # Errors
/// [`WrongStore`], for the user.
pub(super) async fn check(
    store: &CheckpointStore,
    is_private: bool,
    stored: &StoredIdentity,
    gossip: &mut Gossip,
) -> Result<Option<String>, WrongStore> {
    let (url, path) = (store.url().to_owned(), stored.folder.used_store());
    let (me, last) = (stored.identity(), read(&path));
    // The node has run with an earlier version of Gear, which gave no ids to stores.
    let is_upgraded = last.is_none() && stored.folder.masters().exists();
    let used = last.filter(|it| it.url == url).map(|it| it.id);
    // The others tell an id only when it is in the store. So this node listens before it looks:
    // otherwise it could miss the id that another node is just writing.
    let mut others = BTreeSet::new();
    if used.is_none() {
        others = ids_of_others(&me, gossip).await;
    }
    let look = async {
        let found = store.id(None).await?;
        // The store may also have been restored from a copy without its id.
        let is_known = found.is_none() && used.is_some() && store.has_apps().await?;
        Ok::<_, String>((found, is_known))
    };
    let (found, is_known) = match timeout(ANSWER_TIMEOUT, look).await {
        Ok(Ok(found)) => found,
        Ok(Err(reason)) => return Ok(unanswered(&url, &reason, used)),
        Err(_) => return Ok(unanswered(&url, "it is silent", used)),
    };
    if used.is_some() && found.is_some() && found != used {
        others = ids_of_others(&me, gossip).await;
    }
    let id = match judge(found.as_deref(), is_known, used.as_deref(), &others) {
        Verdict::Right => found,
        Verdict::New => {
            if used.is_some() {
                tracing::warn!(
                    target: "gear",
                    "the checkpoint store {url} has apps, but its id is missing: this node writes \
                     the id again. If the disk of the store is not mounted, stop this node and \
                     mount it"
                );
            }
            // Other nodes know the store by the id that it had.
            let new = used.clone().unwrap_or_else(|| hex(&random::<16>()));
            let made = timeout(ANSWER_TIMEOUT, store.id(Some(&new))).await;
            // A store that takes nothing now gets an id at a later start.
            made.ok().and_then(Result::ok).flatten()
        }
        Verdict::Empty => return Err(WrongStore::Empty { url, id: used.unwrap_or_default() }),
        // The master has to vote, which needs no store.
        Verdict::Other if is_upgraded || is_private => {
            let wrong = WrongStore::Other { url };
            tracing::warn!(target: "gear", "{wrong}. Until then this node runs no processes");
            return Ok(others.into_iter().next());
        }
        Verdict::Other => return Err(WrongStore::Other { url }),
    };
    if id != used
        && let Some(id) = id.clone()
    {
        let text = checked_json::encode(&UsedStore { url, id });
        if let Err(error) = durable::write(&path, &text, 0o644) {
            tracing::warn!(target: "gear", "{}: {error}", path.display());
        }
    }
    Ok(id)
}

/// Reports that the store could not be checked. Returns the id that it had before.
fn unanswered(url: &str, reason: &str, used: Option<String>) -> Option<String> {
    tracing::warn!(
        target: "gear",
        "the checkpoint store {url} cannot be read: {reason}; no epoch commits until it can"
    );
    used
}

/// The store that this node has used last; none if it does not know one.
fn read(path: &Path) -> Option<UsedStore> {
    let warn = |reason: &String| {
        tracing::warn!(
            target: "gear",
            "{} is damaged ({reason}), so this node cannot tell whether its checkpoint store is \
             the one that it had; it writes the file again",
            path.display()
        );
    };
    checked_json::decode(&fs::read(path).ok()?).inspect_err(warn).ok()
}

/// The ids of the stores that the other nodes of the cluster use.
async fn ids_of_others(me: &Identity, gossip: &mut Gossip) -> BTreeSet<String> {
    let mut listening = Listening::default();
    loop {
        let heard = gossip.nodes();
        let (ids, most) = (stores_of_others(me, &heard), patience(me, &heard));
        if !ids.is_empty() || listening.time() >= most {
            return ids;
        }
        listening.go_on(gossip, most).await;
    }
}

/// True if the node has heard of its cluster at this start. Later it need not have heard other
/// nodes to know the cluster.
const fn is_first_start(me: &Identity) -> bool {
    me.life <= 1
}

/// For how long a node listens if no node that answers has told the id of its store.
fn patience(me: &Identity, heard: &[NodeInfo]) -> Duration {
    if is_first_start(me) {
        return Duration::ZERO;
    }
    // While a cluster is formed, the others do not belong to it yet.
    let is_ours = |it: &&NodeInfo| it.cluster.is_none() || it.cluster == me.cluster;
    let others: Vec<_> = heard.iter().filter(|it| it.node != me.node).filter(is_ours).collect();
    let knows_others = me.voters.keys().any(|it| *it != me.node) || !me.joined.is_empty();
    let is_silent = knows_others && others.iter().all(|it| it.suspected);
    // It may be alive, and was just not heard often enough yet.
    let may_answer = others.iter().any(|it| it.suspected && !it.store.is_empty());
    if is_silent || may_answer { SILENCE_MAX } else { FIRST_LISTEN }
}

/// The ids of the stores that `heard` nodes of the cluster use. A node counts as suspected until it
/// has been heard several times. At the first start, such a node may be the one that told of the
/// cluster, so it counts if no better one is known.
pub(super) fn stores_of_others(me: &Identity, heard: &[NodeInfo]) -> BTreeSet<String> {
    let ids = |suspected: bool| -> BTreeSet<String> {
        let others = heard.iter().filter(|it| it.node != me.node && it.cluster == me.cluster);
        let told = others.filter(|it| it.suspected == suspected && !it.store.is_empty());
        told.map(|it| it.store.clone()).collect()
    };
    let answering = ids(false);
    if answering.is_empty() && is_first_start(me) { ids(true) } else { answering }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use gear_core::id::NodeId;

    use super::*;

    #[tokio::test]
    async fn a_node_can_be_told_to_end_while_the_mount_of_its_store_does_not_answer() {
        let (answers, answered) = mpsc::channel::<()>();
        let opening = open_with("file:///mnt/gear".into(), move |url| {
            let reason = answered.recv().expect_err("it never answers").to_string();
            Err(StoreError::Open { url: url.into(), reason })
        });
        // This could not run out if the thread of the test waited for the mount.
        assert!(timeout(Duration::from_millis(20), opening).await.is_err());
        drop(answers);
    }

    /// Node 1 of cluster 8, which has been started this often.
    fn me(life: u64) -> Identity {
        Identity { cluster: Some(8), life, ..Identity::new(NodeId(1)) }
    }

    fn heard(node: u64, store: &str, suspected: bool) -> NodeInfo {
        let (node, store, cluster) = (NodeId(node), store.to_owned(), Some(8));
        NodeInfo { node, store, cluster, suspected, ..NodeInfo::default() }
    }

    #[test]
    fn a_new_node_believes_the_node_that_told_of_the_cluster_before_it_counts_as_answering() {
        let stores = |heard: &[NodeInfo], life: u64| {
            let stores = stores_of_others(&me(life), heard);
            stores.into_iter().collect::<Vec<_>>().join(" ")
        };
        let new = [heard(1, "own", false), heard(2, "a", true)];
        assert_eq!(stores(&new, 1), "a");
        assert_eq!(stores(&new, 2), "", "a node that is gone may have had another store");
        let both = [heard(2, "a", true), heard(3, "b", false)];
        assert_eq!([1, 2].map(|life| stores(&both, life)), ["b", "b"]);
    }

    #[test]
    fn a_node_that_starts_again_waits_for_others_that_stand_still() {
        let alone = [heard(1, "", false)];
        assert_eq!(patience(&me(1), &alone), Duration::ZERO);
        assert_eq!(patience(&me(2), &alone), FIRST_LISTEN);
        let joined = Identity { joined: ["host-2:7400".to_owned()].into(), ..me(2) };
        assert_eq!(patience(&joined, &alone), SILENCE_MAX);
        for (store, suspected, expected) in
            [("", false, FIRST_LISTEN), ("", true, SILENCE_MAX), ("a", true, SILENCE_MAX)]
        {
            let found = patience(&joined, &[heard(1, "", false), heard(2, store, suspected)]);
            assert_eq!(found, expected, "{store} {suspected}");
        }
        // One node answers and is starting, too. The other one may answer at any moment.
        let both = [heard(2, "", false), heard(3, "a", true)];
        assert_eq!(patience(&joined, &both), SILENCE_MAX);
        let joining = NodeInfo { cluster: None, ..heard(2, "", false) };
        assert_eq!(patience(&joined, &[joining]), FIRST_LISTEN);
    }

    #[test]
    fn a_store_is_used_only_if_it_can_be_that_of_the_cluster() {
        let alone = BTreeSet::new();
        let others = BTreeSet::from(["a".to_owned()]);
        for (found, is_known, used, others, verdict) in [
            (None, false, None, &alone, Verdict::New),
            (Some("a"), false, None, &alone, Verdict::Right),
            (Some("a"), false, Some("a"), &alone, Verdict::Right),
            (Some("a"), false, None, &others, Verdict::Right),
            // The disk is not mounted.
            (None, false, Some("a"), &alone, Verdict::Empty),
            (None, false, None, &others, Verdict::Other),
            // It was restored from a copy without an id.
            (None, true, Some("a"), &alone, Verdict::New),
            // Another disk is mounted there, or the URL has a mistake.
            (Some("b"), false, None, &others, Verdict::Other),
            // All nodes have moved to another store while they were stopped.
            (Some("b"), false, Some("a"), &alone, Verdict::Right),
        ] {
            let judged = judge(found, is_known, used, others);
            assert_eq!(judged, verdict, "{found:?} {is_known} {used:?} {others:?}");
        }
    }
}
