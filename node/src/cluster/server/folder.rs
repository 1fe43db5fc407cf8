//! The data folder of a node. Only one process can use it at a time, and it belongs to one cluster
//! for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use gear_connectors::internal::durable::{self, PRIVATE_FOLDER};
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use serde::{Deserialize, Serialize};

use crate::cluster::checked_json;
use crate::cluster::os::advice;
use crate::runtime::drivers::store::CACHE_NAME;

/// The version of the folder's layout.
const LAYOUT: u32 = 1;
const FOLDERS: [&str; 4] = ["binaries", "logs", "checkpoints", "secrets"];
const OTHER_ENTRIES: [&str; 6] =
    ["lock", "identity.json", "masters.redb", "apps.json", "store.json", CACHE_NAME];

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FolderError {
    /// Another process uses it.
    #[error(
        "the data folder {} is in use by process {holder}: stop that process, or give this node a \
         folder of its own with --data", folder.display()
    )]
    InUse {
        /// The folder.
        folder: PathBuf,
        /// The process that holds it.
        holder: String,
    },
    /// The operating system reports an error.
    #[error("the data folder {} cannot be used: {path}: {error}{}", folder.display(),
            advice(error), path = path.display())]
    Unusable {
        /// The folder.
        folder: PathBuf,
        /// The file or folder in it.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The identity in it cannot be read.
    #[error(
        "{} is damaged ({reason}), so this node has lost its identity: start it with an empty data \
         folder and --join, as a new node of the cluster", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// It is a copy, and another process uses the original.
    #[error(
        "another machine runs this node with a copy of the data folder {}, and answers at {at}: if \
         this machine was cloned, remove the folder here, and start the node with --join and the \
         address of another node; if the node has moved here, stop it there first",
        folder.display()
    )]
    Copied {
        /// The folder.
        folder: PathBuf,
        /// Where the other process serves REST.
        at: String,
    },
    /// It belongs to another cluster.
    #[error(
        "the data folder {} belongs to cluster {found:016x}, but --join leads to cluster \
         {wanted:016x}: give this node another folder with --data, or correct --join",
        folder.display()
    )]
    Foreign {
        /// The folder.
        folder: PathBuf,
        /// The cluster it belongs to.
        found: u64,
        /// The cluster at the addresses of `--join`.
        wanted: u64,
    },
}

/// The identity of a node, as stored in its data folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The version of the folder's layout.
    pub(crate) layout: u32,
    /// The id of the node, which is drawn once.
    pub(crate) node: NodeId,
    /// How often the node has been started.
    pub(crate) life: u64,
    /// The cluster; none until it is known.
    pub(crate) cluster: Option<u64>,
    /// True once the master of this node has stored something. From then on, an empty disk means
    /// that its data was lost, and the master must not vote.
    pub(crate) formed: bool,
    /// The voters, as last known; empty until they are known.
    pub(crate) voters: BTreeMap<NodeId, Address>,
    /// True if the node drains itself because it was told to end: after its next start it accepts
    /// work again. A drain that a user has requested stays in force.
    #[serde(default)]
    pub(crate) leaves: bool,
    /// The addresses of `--join` at which this node has heard nodes of its cluster.
    #[serde(default)]
    pub(crate) joined: BTreeSet<String>,
    /// The address at which others reached the REST API of this node at its last start.
    #[serde(default)]
    pub(crate) http: Option<String>,
}

impl Identity {
    /// The identity of a new node.
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            layout: LAYOUT,
            node,
            life: 0,
            cluster: None,
            formed: false,
            voters: BTreeMap::new(),
            leaves: false,
            joined: BTreeSet::new(),
            http: None,
        }
    }
}

/// A data folder that this process has locked. The lock ends with the process, even if it is
/// killed.
#[derive(Debug)]
pub(crate) struct DataFolder {
    root: PathBuf,
    _lock: File,
}

impl DataFolder {
    /// Locks a folder, and creates it if it does not exist.
    pub(crate) fn open(root: &Path) -> Result<Self, FolderError> {
        let unusable = |path: &Path, error: io::Error| FolderError::Unusable {
            folder: root.into(),
            path: path.into(),
            error,
        };
        // The master stores secrets of apps there, and jobs their state.
        let is_own = |name: &str| OTHER_ENTRIES.contains(&name);
        durable::create_private_parts(root, &FOLDERS, is_own).map_err(|it| unusable(root, it))?;
        // The path must be absolute, because child processes get paths in the folder and may have
        // another working folder.
        let root = fs::canonicalize(root).map_err(|error| unusable(root, error))?;
        let path = root.join("lock");
        let locked = lock(&path).map_err(|error| unusable(&path, error))?;
        let lock = locked.map_err(|holder| FolderError::InUse { folder: root.clone(), holder })?;
        for path in FOLDERS.map(|name| root.join(name)) {
            durable::create_folder(&path, PRIVATE_FOLDER)
                .map_err(|error| unusable(&path, error))?;
        }
        Ok(Self { root, _lock: lock })
    }

    /// The folder.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The file with the state of this node's master.
    pub(crate) fn masters(&self) -> PathBuf {
        self.root.join("masters.redb")
    }

    /// The file with the dates of apps.
    pub(crate) fn dates(&self) -> PathBuf {
        self.root.join("apps.json")
    }

    /// The file that names the checkpoint store which this node has used.
    pub(crate) fn used_store(&self) -> PathBuf {
        self.root.join("store.json")
    }

    /// The folder with the binaries of jobs.
    pub(crate) fn binaries(&self) -> PathBuf {
        self.root.join("binaries")
    }

    /// The folder with the logs of jobs' processes.
    pub(crate) fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// The folder with copies of large states, if the checkpoint store is on the network.
    pub(crate) fn cache(&self) -> PathBuf {
        self.root.join(CACHE_NAME)
    }

    /// The default checkpoint store, for a cluster of one node.
    pub(crate) fn checkpoints(&self) -> PathBuf {
        self.root.join("checkpoints")
    }

    /// The folder with keys and tokens, which only this user can read.
    pub(crate) fn secrets(&self) -> PathBuf {
        self.root.join("secrets")
    }

    /// The stored identity; none if the folder is new.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, FolderError> {
        let path = self.root.join("identity.json");
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(FolderError::Unusable { folder: self.root.clone(), path, error });
            }
        };
        let damaged = |reason: String| FolderError::Damaged { path: path.clone(), reason };
        let identity: Identity = checked_json::decode(&text).map_err(damaged)?;
        if identity.layout == LAYOUT {
            Ok(Some(identity))
        } else {
            Err(damaged(format!(
                "its layout is version {}, and this version of Gear reads version {LAYOUT}",
                identity.layout
            )))
        }
    }

    /// Stores the identity durably; a crash leaves either the old or the new one.
    pub(crate) fn write_identity(&self, identity: &Identity) -> Result<(), FolderError> {
        let path = self.root.join("identity.json");
        let text = checked_json::encode(identity);
        durable::write(&path, &text, 0o644).map_err(|error| FolderError::Unusable {
            folder: self.root.clone(),
            path,
            error,
        })
    }
}

/// Takes the lock, or returns the number of the process that has it.
fn lock(path: &Path) -> io::Result<Result<File, String>> {
    let mut file =
        OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path)?;
    match file.try_lock() {
        Ok(()) => {
            file.set_len(0)?;
            file.rewind()?;
            write!(file, "{}", std::process::id())?;
            Ok(Ok(file))
        }
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            file.read_to_string(&mut holder)?;
            Ok(Err(holder))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn a_folder_is_one_process_s_at_a_time() {
        let place = TempDir::new().expect("there is a folder");
        let root = place.path().join("data");
        let folder = DataFolder::open(&root).expect("it can be made");
        let Err(error) = DataFolder::open(&root) else { panic!("it was taken twice") };
        let me = std::process::id().to_string();
        assert!(error.to_string().contains(&me) && error.to_string().contains("data"), "{error}");
        drop(folder);
        DataFolder::open(&root).expect("it is free again");
    }

    #[test]
    fn what_it_says_of_itself_is_kept_and_damage_is_named() {
        let place = TempDir::new().expect("there is a folder");
        let folder = DataFolder::open(place.path()).expect("it can be made");
        assert_eq!(folder.identity().expect("it can be read"), None);
        let mut identity = Identity::new(NodeId(u64::MAX));
        identity.cluster = Some(u64::MAX - 1);
        identity.voters.insert(NodeId(7), Address("127.0.0.1:7400".into()));
        folder.write_identity(&identity).expect("it can be written");
        assert_eq!(folder.identity().expect("it can be read"), Some(identity));
        let path = folder.root().join("identity.json");
        let flipped = fs::read_to_string(&path).expect("it is there").replace("7400", "7401");
        for damage in [
            &flipped,
            "",
            "{}",
            "{\"layout\": 2, \"node\": 1, \"life\": 1, \"formed\": true, \"voters\": {}}",
        ] {
            fs::write(&path, damage).expect("it can be written");
            let error = folder.identity().expect_err("it is damaged");
            assert!(error.to_string().contains("identity.json"), "{error}");
        }
    }

    #[test]
    fn what_a_node_stores_is_for_this_user_only() {
        use std::os::unix::fs::PermissionsExt as _;
        let place = TempDir::new().expect("there is a folder");
        let folder = DataFolder::open(&place.path().join("nodes/a")).expect("it can be made");
        for path in [folder.root(), &folder.secrets()] {
            let mode = fs::metadata(path).expect("it is there").permissions().mode();
            assert_eq!(mode & 0o777, 0o700, "{}", path.display());
        }
    }
}
