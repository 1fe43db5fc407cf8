//! Makes sure that the checkpoint store is still there before a process starts.

use std::time::Duration;

use tokio::time::timeout;

use crate::runtime::drivers::store::CheckpointStore;

/// How long the store may take to answer; after that, the process waits for it itself. On a busy
/// machine, it takes seconds to see that a folder is empty, and the app would start over.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The folder of a checkpoint store as the node has found it when it started. Its disk may go away
/// while the node runs.
pub(crate) struct FoundStore {
    store: CheckpointStore,
    id: String,
}

impl FoundStore {
    /// None for a store that is not a folder: it cannot seem to be empty.
    pub(crate) fn new(store: &CheckpointStore, id: &str) -> Option<Self> {
        store.url().starts_with("file:").then(|| Self::awaited(store, id))
    }

    /// A store of any kind, which does not have this id yet.
    pub(crate) fn awaited(store: &CheckpointStore, id: &str) -> Self {
        Self { store: store.clone(), id: id.to_owned() }
    }

    /// Why processes must not start here; none if the store is there. Processes wait by themselves
    /// for one that does not answer.
    pub(crate) async fn lost(&self) -> Option<String> {
        let found = timeout(LAUNCH_TIMEOUT, self.store.id(None)).await.ok()?.ok()?;
        (found.as_deref() != Some(&*self.id)).then(|| {
            format!(
                "this node does not find the cluster's checkpoint store at {}, and the app would \
                 start over without it: mount its disk again, or restart the node with the \
                 --checkpoints of the other nodes",
                self.store.url()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    #[tokio::test]
    async fn a_folder_whose_disk_goes_away_is_noticed() {
        let place = TempDir::new().expect("there is a folder");
        let [folder, elsewhere] = ["store", "elsewhere"].map(|name| place.path().join(name));
        let store = CheckpointStore::open(&CheckpointStore::url_of(&folder)).expect("it is ours");
        store.id(Some("a")).await.expect("it gets its id");
        let found = FoundStore::new(&store, "a").expect("it is a folder");
        assert_eq!(found.lost().await, None);
        fs::rename(&folder, &elsewhere).expect("it is ours");
        for _ in 0..2 {
            let lost = found.lost().await.expect("it is not there");
            assert!(lost.contains("mount its disk"), "{lost}");
            // The folder on which the disk was mounted is there, but empty.
            fs::create_dir_all(&folder).expect("it is ours");
        }
        fs::remove_dir(&folder).expect("it is empty");
        fs::rename(&elsewhere, &folder).expect("it is ours");
        assert_eq!(found.lost().await, None);
    }
}
