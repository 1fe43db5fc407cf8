//! The identity of a running node, which its data folder stores.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use gear_core::id::NodeId;

use super::Config;
use super::folder::{DataFolder, FolderError, Identity};

/// The data folder of a running node, with the identity that is stored there.
pub(super) struct StoredIdentity {
    pub(super) folder: Arc<DataFolder>,
    identity: Mutex<Identity>,
    /// True if the last write has failed and was reported.
    failing: AtomicBool,
}

impl StoredIdentity {
    /// Locks the folder, and counts this start of the node.
    pub(super) fn open(config: &Config) -> Result<Self, FolderError> {
        let folder = Arc::new(DataFolder::open(&config.data)?);
        let known = folder.identity()?;
        let mut identity =
            known.unwrap_or_else(|| Identity::new(NodeId(crate::cluster::security::draw())));
        identity.life += 1;
        folder.write_identity(&identity)?;
        Ok(Self { folder, identity: Mutex::new(identity), failing: AtomicBool::new(false) })
    }

    pub(super) fn identity(&self) -> Identity {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes the identity, and stores it durably.
    pub(super) fn change(&self, change: impl FnOnce(&mut Identity)) -> Result<(), FolderError> {
        let mut identity = self.identity.lock().unwrap_or_else(PoisonError::into_inner);
        let mut changed = identity.clone();
        change(&mut changed);
        if changed != *identity {
            self.folder.write_identity(&changed)?;
            self.failing.store(false, Ordering::Relaxed);
            *identity = changed;
        }
        Ok(())
    }

    /// Changes what the node learns again at its next look. If the data folder cannot be written,
    /// this is reported, and the node continues: the processes of apps must not end with it.
    pub(super) fn try_change(&self, change: impl FnOnce(&mut Identity)) {
        if let Err(error) = self.change(change)
            && !self.failing.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                target: "gear",
                "{error}; the node continues and tries again until it can store the change"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gear_core::protocol::control::Address;

    use super::*;

    #[test]
    fn a_node_continues_with_a_data_folder_that_takes_no_change_and_stores_it_later() {
        let place = tempfile::TempDir::new().expect("there is a folder");
        let folder = Arc::new(DataFolder::open(place.path()).expect("it is ours"));
        let (identity, failing) = (Mutex::new(Identity::new(NodeId(1))), AtomicBool::new(false));
        let stored = StoredIdentity { folder, identity, failing };
        let voters = BTreeMap::from([(NodeId(2), Address("host-2:7400".into()))]);
        let learn = || stored.try_change(|identity| identity.voters.clone_from(&voters));
        // The file cannot be written beside the old one.
        let staged = place.path().join(".identity.json.new");
        std::fs::create_dir(&staged).expect("it is ours");
        learn();
        assert!(stored.identity().voters.is_empty() && stored.failing.load(Ordering::Relaxed));
        std::fs::remove_dir(&staged).expect("it is ours");
        learn();
        let found = stored.folder.identity().expect("it can be read").expect("it is there");
        assert_eq!(found.voters, voters);
        assert!(!stored.failing.load(Ordering::Relaxed));
    }
}
