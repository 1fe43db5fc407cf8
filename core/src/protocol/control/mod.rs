//! The messages of nodes, app masters and clients to the masters, and the masters' answers.
//!
//! Reports and orders are complete: each contains everything that its sender wants, and is repeated
//! until this is done. They may be lost, and may arrive twice or out of order. No message here is
//! an event that would be lost for good.

mod arguments;
mod autoscaling;
mod earlier;
pub(crate) mod health;
mod part;
mod quorum;
mod reason;
mod rivals;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub use arguments::{AUTOSCALE, DROP_STATE, JobArguments};
pub(crate) use autoscaling::ScalingAllowance;
pub use autoscaling::{AutoscaledApp, AutoscalingStatus, Decision, Demand, ExecutorRange};
pub(crate) use earlier::{EarlierVersions, FoundEpoch};
pub(crate) use health::{Complaint, HealthMessage};
pub use health::{HealthStatus, RemovalReason};
pub use part::ReplacedPart;
pub use quorum::Position;
pub(crate) use quorum::{QuorumContent, QuorumMessage, VoteClaim};
pub use reason::{Reason, ReasonKind};
pub use rivals::TargetId;

use crate::id::{
    AppId, AppTerm, Epoch, ExecutorId, Incarnation, MasterTerm, NodeId, RequestId, TaskId,
};

/// Where a process listens, as the transport writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address(pub String);

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A sender or receiver of messages in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Peer {
    /// A node: its master, if it has one, and its worker.
    Node(NodeId),
    /// The app master of one term of an app.
    AppMaster(AppId, AppTerm),
    /// An executor.
    Executor(AppId, ExecutorId),
    /// A client outside the cluster, with a number that it has drawn.
    Client(u64),
}

/// A process that a worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProcessId {
    /// The app it belongs to.
    pub app: AppId,
    /// What it does for the app.
    pub role: Role,
}

/// What a process does for its app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// Coordinates, in this term.
    AppMaster(AppTerm),
    /// Runs tasks.
    Executor(ExecutorId),
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            Role::AppMaster(term) => write!(f, "app master of {} in {term}", self.app),
            Role::Executor(executor) => write!(f, "{executor} of {}", self.app),
        }
    }
}

/// What a process needs on its worker, or what a worker offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Resources {
    /// The share of the processors, in units that the operator of the cluster chooses.
    pub slots: u32,
    /// Bytes of memory.
    pub memory: u64,
}

/// What a user submits.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AppSpec {
    /// The name of the app. Among the apps that have not ended, each name is unique.
    pub name: String,
    /// Identifies the binary by its content.
    pub binary: Vec<u8>,
    /// The job's arguments, resolved at submission.
    pub arguments: Vec<String>,
    /// The number of executors that the app wants. With a range, it begins with this many.
    pub executors: u32,
    /// The resources of each executor.
    pub executor: Resources,
    /// The resources of the app master.
    pub app_master: Resources,
    /// Labels that a worker must have.
    pub labels: BTreeMap<String, String>,
    /// The name of the strategy that places its processes.
    pub strategy: String,
    /// If there is not enough room for all apps, the one with the higher priority goes first.
    pub priority: i32,
    /// Its folder in the checkpoint store. If this is empty, the leader names a folder after the
    /// app.
    pub state: String,
    /// The savepoint from which the app starts if its own folder contains no commit log yet: a
    /// folder of the checkpoint store.
    pub from: Option<String>,
    /// The part of the app that this version replaces; none if it replaces the whole app.
    pub part: Option<ReplacedPart>,
    /// The tables, topics and remote folders to which no other app of the job may write.
    pub targets: BTreeSet<TargetId>,
}

impl AppSpec {
    /// Identifies the job: its binary, and its arguments. Commit logs depend on this number.
    #[must_use]
    pub fn job(&self) -> u64 {
        let binary = xxh3_64(&self.binary);
        let add = |hash, argument: &String| xxh3_64_with_seed(argument.as_bytes(), hash);
        self.arguments.iter().fold(binary, add)
    }
}

/// What the user wants from an app.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DesiredState {
    /// It runs.
    #[default]
    Run,
    /// It stops with one last epoch.
    Stop,
    /// It ends at once.
    Kill,
}

/// All messages between processes, except those on links.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ControlMessage {
    /// Master to master.
    Quorum(QuorumMessage),
    /// Worker to every master.
    WorkerReport(WorkerReport),
    /// Leader to worker.
    WorkerOrders(WorkerOrders),
    /// App master to every master.
    AppReport(AppReport),
    /// Leader to app master.
    AppOrders(AppOrders),
    /// Client to any master.
    Request {
        /// Identifies the request, however often it is sent.
        id: RequestId,
        /// The request.
        request: ClientRequest,
    },
    /// Master to client.
    Reply {
        /// The id of the request.
        id: RequestId,
        /// The result.
        reply: Reply,
    },
    /// Tells a worker to which masters it has to report, too. The leader sends it to a worker that
    /// does not report to it. Any master sends it to a worker that reports to it, but follows an
    /// earlier leader or none.
    Voters {
        /// The masters that vote, and the addresses of their nodes.
        voters: BTreeMap<NodeId, Address>,
    },
    /// A process of an app to the watchdog of a silent executor: what does its thread do?
    AskTurn,
    /// The answer to `AskTurn`.
    Turn {
        /// The task whose turn it is; none if no call of the job runs.
        task: Option<TaskId>,
        /// For how many milliseconds this has been so.
        millis: u64,
    },
    /// Leader to app master, again and again: the app runs on while its next version prepares to
    /// take over.
    Successor,
    /// Complaints and checks.
    Health(HealthMessage),
}

/// What runs on a worker. Sent often. A master that gets no report for the grace time takes the
/// worker for lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerReport {
    /// The worker's node.
    pub worker: NodeId,
    /// Differs after each start of the worker. The processes of an earlier life are gone.
    pub incarnation: Incarnation,
    /// Rises with each report of a life. An older report that arrives later is ignored.
    pub number: u64,
    /// The term of the leader that it follows; 0 before it has heard from a leader.
    pub follows: MasterTerm,
    /// Where its node listens.
    pub address: Address,
    /// The resources that it offers.
    pub capacity: Resources,
    /// The labels that its operator has set.
    pub labels: BTreeMap<String, String>,
    /// Every process that it was ordered to run. Those that have ended stay in the report until the
    /// orders do not name them any more.
    pub processes: BTreeMap<ProcessId, ProcessState>,
}

/// The state of a process on a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessState {
    /// It has been launched.
    Starting,
    /// It listens for connections.
    Running {
        /// Its address.
        address: Address,
    },
    /// It has ended, or could not be launched.
    Exited {
        /// Why.
        reason: Reason,
    },
}

/// The processes that have to run on a worker: all of them, and no others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerOrders {
    /// The term of the leader. A worker refuses a lower term than it has seen.
    pub term: MasterTerm,
    /// Rises within the term. A worker refuses a lower number than it has seen.
    pub number: u64,
    /// The life of the worker for which the orders are.
    pub incarnation: Incarnation,
    /// The processes.
    pub launch: Vec<LaunchOrder>,
    /// The masters that vote, and the addresses of their nodes: the worker reports to them. If this
    /// is empty, nothing changes.
    pub voters: BTreeMap<NodeId, Address>,
}

/// A process that has to run, and everything that it needs to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaunchOrder {
    /// The process.
    pub process: ProcessId,
    /// Its app.
    pub spec: AppSpec,
    /// A secret of the app. A process that links with a process of the app has to know it.
    pub token: u64,
}

/// The state of an app, as its app master sees it. Sent often. A leader that gets no report for the
/// grace time takes the app master for lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppReport {
    /// The app.
    pub app: AppId,
    /// The app master's term.
    pub term: AppTerm,
    /// Rises with each report of a term. An older report that arrives later is ignored.
    pub number: u64,
    /// Executors that it has given up. The masters end and replace them.
    pub lost: Vec<ExecutorId>,
    /// The last committed epoch; 0 if none.
    pub committed: Epoch,
    /// Records that the sources had read up to that epoch. Epochs without records are not progress.
    pub records: u64,
    /// True if it is a new version whose epochs have not shown yet that it works.
    pub is_on_probation: bool,
    /// What the app master has found in the commit log. All later epochs are its own.
    pub found: FoundEpoch,
    /// What keeps the app from going on, for people; empty if nothing does.
    pub trouble: String,
    /// True if a task has failed in each try for some minutes, with an error that may pass.
    pub is_in_outage: bool,
    /// The executors that the app asks for; none unless it has a range of executors.
    pub demand: Option<Box<Demand>>,
    /// How the app has ended; none while it runs.
    pub outcome: Option<AppOutcome>,
}

/// How an app has ended, as the masters store it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AppOutcome {
    /// All tasks have finished, and all output is visible.
    Finished,
    /// The user asked for a stop.
    Stopped,
    /// The user killed the app.
    Killed,
    /// The app failed.
    Failed {
        /// What happened, and what to do.
        reason: String,
    },
}

/// The executors that an app master can use, and what it has to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppOrders {
    /// The term of the leader. An app master refuses a lower term than it has seen.
    pub term: MasterTerm,
    /// Rises within the term. An app master refuses a lower number than it has seen.
    pub number: u64,
    /// The app.
    pub app: AppId,
    /// The highest term that was granted. An app master with a lower term exits.
    pub app_term: AppTerm,
    /// What the user wants.
    pub wish: DesiredState,
    /// True if a user has given it another program or other arguments than the app before had.
    pub is_new_version: bool,
    /// The app's executors, except those that were given up.
    pub executors: BTreeMap<ExecutorId, Grant>,
    /// Why the app has fewer executors than it wants, in words; empty if it has all.
    pub waiting: String,
    /// The answer to a report with a demand; none in all other orders.
    pub allowance: Option<Box<ScalingAllowance>>,
    /// The masters that vote, and the addresses of their nodes: the app master reports to them. If
    /// this is empty, nothing changes.
    pub voters: BTreeMap<NodeId, Address>,
}

/// An executor that was granted to an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The worker on which it runs.
    pub worker: NodeId,
    /// Its state.
    pub state: ProcessState,
}

/// A request of a client to the masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientRequest {
    /// Run this app.
    Submit(Box<AppSpec>),
    /// Stop or kill an app, or let it run.
    Wish {
        /// The app.
        app: AppId,
        /// What the user wants.
        wish: DesiredState,
    },
    /// Describe every app. Any master answers, and says whether the answer may be stale.
    Apps,
    /// Replace the voters. The masters refuse if more than one joins or leaves.
    Voters {
        /// All new voters, with the addresses of their nodes.
        voters: BTreeMap<NodeId, Address>,
    },
    /// Describe masters and workers. Any master answers, and says whether the answer may be stale.
    Cluster,
    /// Move everything away from a worker and give it nothing new, or let it have work again. This
    /// is done when nothing runs there, which [`ClientRequest::Cluster`] shows.
    Drain {
        /// The worker's node.
        node: NodeId,
        /// True to drain the worker, false to let it have work again.
        drains: bool,
    },
    /// Run an app again from its present state: a new app with a new id, but the same spec and
    /// state. It starts when no process of the old app runs any more. If the old app runs, it is
    /// stopped first.
    Restart {
        /// The old app.
        app: AppId,
    },
    /// Forget a worker that will not return. The masters refuse while the worker reports, and while
    /// its node votes.
    Forget {
        /// The worker's node.
        node: NodeId,
    },
    /// Replace an app by another version of it: a new app with a new id, which has the name and the
    /// state of the old one. If the old app runs, it is stopped when executors of the new one
    /// listen, as far as there is room for them. If the new app fails before it has committed an
    /// epoch, the last version that worked runs on or again.
    Update {
        /// The old app.
        app: AppId,
        /// The new version. The leader sets its name, its state and its savepoint.
        spec: Box<AppSpec>,
        /// True to ask only whether the leader would accept this now.
        only_check: bool,
    },
    /// Remember which nodes have the input of a job that is about to be submitted. This is a hint:
    /// the leader prefers these nodes for the executors, and forgets them when it stops leading.
    Input {
        /// The job, as [`AppSpec::job`] identifies it.
        job: u64,
        /// How many bytes of the input each node has on its disks.
        nodes: BTreeMap<NodeId, u64>,
    },
    /// Let the app before this one run on, and end this one, which prepares to take its place. The
    /// answer names the app that runs on. The masters refuse if this app does not prepare, or if
    /// the one before it has been told to stop.
    CallOff {
        /// The app that prepares.
        app: AppId,
    },
    /// Say which nodes are blocklisted, and why processes were moved or given up.
    Health,
    /// Say how many nodes the apps want, and what those with a range of executors have decided.
    Autoscaling,
    /// Let this master vote, in place of a lost one at its address. The masters refuse until a
    /// majority has stored that it votes.
    ClaimVote(VoteClaim),
    /// Keep an app with a range, and its later versions, at the present size, or end that.
    Hold {
        /// The app.
        app: AppId,
        /// True to hold it, false to let it follow its load again.
        holds: bool,
    },
    /// Say which running apps are held.
    Held,
}

/// An answer of the masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The app was accepted under this id.
    Submitted {
        /// The id.
        app: AppId,
    },
    /// The request was carried out, and a majority of the masters has stored this.
    Done,
    /// Every app.
    Apps {
        /// True if the answer comes from a master that does not lead, so that it may be old.
        stale: bool,
        /// The apps.
        apps: Vec<AppStatus>,
    },
    /// The masters and the workers.
    Cluster(ClusterStatus),
    /// Ask this master later, or any other if none is named.
    NotLeader {
        /// The master that seems to lead.
        leader: Option<NodeId>,
    },
    /// The request was refused.
    Refused {
        /// The reason, and what to do.
        reason: String,
    },
    /// The answer to [`ClientRequest::Health`].
    Health(HealthStatus),
    /// The answer to [`ClientRequest::Autoscaling`].
    Autoscaling(AutoscalingStatus),
    /// The answer to [`ClientRequest::Held`].
    Held(BTreeSet<AppId>),
}

/// What the masters know about an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppStatus {
    /// The app.
    pub app: AppId,
    /// Its name.
    pub name: String,
    /// The term of its app master.
    pub term: AppTerm,
    /// What the user wants from it.
    pub wish: DesiredState,
    /// How it has ended; none while it runs.
    pub outcome: Option<AppOutcome>,
    /// The last committed epoch that the masters know.
    pub committed: Epoch,
    /// Its executors.
    pub executors: BTreeMap<ExecutorId, Grant>,
    /// Why it waits, in words, or else why one of its processes was last restarted; empty if there
    /// is nothing to say.
    pub waiting: String,
    /// What was submitted.
    pub spec: AppSpec,
    /// Its app master; none while no worker has been chosen for it.
    pub app_master: Option<Grant>,
    /// App masters and executors that have replaced others.
    pub restarts: u64,
    /// See [`AppReport::is_on_probation`]. Only the leader knows it.
    pub is_on_probation: bool,
    /// True if a task has failed or warned, and the app has not made progress since. Only the
    /// leader knows it.
    pub is_in_trouble: bool,
}

/// What the masters know about the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// True if the answer comes from a master that does not lead. It may be old, and does not know
    /// which workers are alive.
    pub stale: bool,
    /// The leader, as far as the master knows.
    pub leader: Option<NodeId>,
    /// The term of the masters.
    pub term: MasterTerm,
    /// The masters that vote, and the addresses of their nodes.
    pub voters: BTreeMap<NodeId, Address>,
    /// Updates of the shared state that a majority has on disk, in this term.
    pub updates: u64,
    /// The workers.
    pub workers: BTreeMap<NodeId, WorkerStatus>,
}

/// What the masters know about a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// Its life.
    pub incarnation: Incarnation,
    /// Where its node listens.
    pub address: Address,
    /// The resources that it offers.
    pub capacity: Resources,
    /// The resources of the processes that are placed there.
    pub used: Resources,
    /// The labels that its operator has set.
    pub labels: BTreeMap<String, String>,
    /// True if it is drained, and gets no work.
    pub drains: bool,
    /// True if the leader gets its reports; false in the answer of another master.
    pub alive: bool,
    /// The processes that are placed there or still run there, as the leader last heard.
    pub processes: BTreeMap<ProcessId, ProcessState>,
}
