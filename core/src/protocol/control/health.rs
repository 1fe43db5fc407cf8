//! The messages with which the leader finds a host that is half broken: processes complain about
//! what they cannot reach, and nodes check it.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Address, ProcessId, Role};
use crate::id::{AppId, AppTerm, NodeId};
use crate::time::Duration;

/// A process complains when it has waited this long for the checkpoint store, a peer or a folder.
pub(crate) const COMPLAINT_AFTER: Duration = Duration::from_secs(3);
/// Most complaints in a message. A few are enough to find the host, and a short message also passes
/// a link that drops large packets.
pub(crate) const COMPLAINTS_MAX: usize = 8;
/// A check that is not answered within this time has failed.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Users hear of a wait without an error only after this time, because a large snapshot takes long.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// Most characters of an error in a message, for the same reason as [`COMPLAINTS_MAX`].
const ERROR_CHARS_MAX: usize = 300;

/// A message about the health of hosts. All but [`Self::Checked`] are repeated while they matter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthMessage {
    /// App master to every master: what the processes of its app wait for.
    Complaints {
        /// The app.
        app: AppId,
        /// The app master's term.
        term: AppTerm,
        /// The complaints.
        complaints: Vec<Complaint>,
    },
    /// Node to every master: its probe port has this address, which is chosen like a job's.
    Witness(Address),
    /// Leader to node: try these.
    Check {
        /// Identifies the answer.
        round: u64,
        /// True if the node is to try the checkpoint store.
        store: bool,
        /// The probe ports of other nodes.
        peers: BTreeMap<NodeId, Address>,
    },
    /// Node to leader: the answer to [`Self::Check`]. Each result is an error if it has failed.
    Checked {
        /// As in the request.
        round: u64,
        /// None if the store was not tried.
        store: Option<Result<(), String>>,
        /// The result for each probe port.
        peers: BTreeMap<NodeId, Result<(), String>>,
    },
}

/// Which nodes get no work, and why processes were taken from theirs. Only the leader knows this,
/// and only since it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthStatus {
    /// The blocklisted nodes, each with the check that it has failed.
    pub shunned: BTreeMap<NodeId, String>,
    /// The processes that were last moved or given up, each with the reason.
    pub removed: Vec<(ProcessId, RemovalReason)>,
}

impl HealthStatus {
    /// What it says to people.
    pub(crate) fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        let lost = self.removed.iter_mut().filter_map(|(_, removal)| match removal {
            RemovalReason::Moved(_) | RemovalReason::Released => None,
            RemovalReason::Lost(why) => Some(why),
        });
        self.shunned.values_mut().chain(lost)
    }
}

/// Why the leader has taken a process from its node. The node only learns that it has to stop it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalReason {
    /// Its work has moved to this other node, as planned.
    Moved(NodeId),
    /// It was given up, for this reason.
    Lost(String),
    /// Its app has scaled down.
    Released,
}

/// A process of an app has waited for something for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Complaint {
    pub(crate) from: Role,
    pub(crate) target: AwaitedResource,
    pub(crate) waited: Duration,
    /// The last error; empty if there was only silence.
    pub(crate) error: String,
}

/// What a process waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum AwaitedResource {
    Store,
    /// Another process of the app, and where it listens.
    Process(Role, Address),
    /// A folder to which a sink writes.
    Folder(String),
}

impl Complaint {
    /// False while the target may only be slow.
    pub(crate) fn is_serious(&self) -> bool {
        !self.error.is_empty() || self.waited >= SLOW_AFTER
    }

    /// The complaint in words. `place` follows the name of the process that complains.
    pub(crate) fn describe(&self, place: &str) -> String {
        let (from, seconds) = (name(self.from), self.waited.as_secs());
        let error = if self.error.is_empty() { "no answer" } else { &self.error };
        format!("{from}{place} has waited {seconds} s for {} ({error})", self.target)
    }
}

impl fmt::Display for AwaitedResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store => f.write_str("the checkpoint store"),
            Self::Process(role, address) => write!(f, "{} at {address}", name(*role)),
            Self::Folder(folder) => write!(f, "the file system of `{folder}`"),
        }
    }
}

fn name(role: Role) -> String {
    match role {
        Role::AppMaster(_) => "the app master".into(),
        Role::Executor(executor) => format!("{executor}"),
    }
}

/// An error as it goes into a message. Stores put the cause at the end of a long text.
pub(crate) fn brief(error: &str) -> String {
    match error.chars().count().checked_sub(ERROR_CHARS_MAX) {
        None | Some(0) => error.into(),
        Some(more) => "...".chars().chain(error.chars().skip(more)).collect(),
    }
}
