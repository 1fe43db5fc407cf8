//! What the simulated cluster runs, and what the oracles see of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gear_connectors::kafka::model::ModelCluster;
use gear_connectors::model::ModelDisk;
use gear_core::app::capture::Capture;
use gear_core::cluster::host::process::Process;
use gear_core::cluster::master::state::State;
use gear_core::id::{
    AppId, AppTerm, Attempt, Epoch, Incarnation, MasterTerm, NodeId, RequestId, TaskId,
};
use gear_core::protocol::control::{
    Address, AppOutcome, AppSpec, Demand, DesiredState, LaunchOrder, Resources,
};
use gear_core::protocol::link::{LinkFigures, ReceiverFigures, SenderFigures};
use gear_core::protocol::metrics::AppFigures;
use gear_core::time::{Duration, EventTime, Time, WallTime};

use super::brokers::Brokers;
use super::simulation::Timeline;
use crate::direct::Store;
use crate::oracle::commits::Commits;
use crate::oracle::voids::Stamps;
use crate::random::Random;
use crate::workload::CALENDAR;
use crate::workload::pace::Pace;

/// A process, and what can be seen of it from outside.
pub trait Subject: Process {
    /// The state of the process, at a time of its own clock. Called after every step, so it must be
    /// cheap.
    fn look(&self, now: Time) -> Look;

    /// The stamps of everything in a master's state that a majority has on disk. `None` if the
    /// master does not lead.
    fn stamps(&self, now: Time) -> Option<Stamps> {
        let _ = now;
        None
    }

    /// The state that a majority has on disk. `None` unless this is the leader.
    fn masters_state(&self, _now: Time) -> Option<&State> {
        None
    }

    /// The metrics of an app master, and the executors that it asks for.
    fn app_status(&self, _now: Time) -> Option<(AppFigures, Option<Demand>)> {
        None
    }

    /// What a master knows about the apps, as far as a majority has it on disk. `None` if it does
    /// not lead.
    fn known(&self, now: Time) -> Option<BTreeMap<AppId, KnownApp>> {
        let _ = now;
        None
    }

    /// What a master knows about the cluster. `None` if it does not lead.
    fn cluster(&self, now: Time) -> Option<KnownCluster> {
        let _ = now;
        None
    }

    /// The voters that a node knows.
    fn masters(&self) -> Option<&BTreeMap<NodeId, Address>> {
        None
    }

    /// The data folder with which a node's master votes. `None` if it does not vote.
    fn folder(&self) -> Option<Incarnation> {
        None
    }

    /// How often a node's master has come back after its disk had failed. It then knows only what
    /// it had stored.
    fn returns(&self) -> u32 {
        0
    }

    /// When a node's master reads its disk again, if that has failed, by the clock of its machine.
    /// `None` if it never does.
    fn reads_disk_at(&self) -> Option<Time> {
        None
    }

    /// The answers that a client got since the last call.
    fn answers(&mut self) -> Vec<Answer> {
        Vec::new()
    }

    /// A description of the current state, for the report of a run that does not end.
    fn describe(&mut self, now: Time) -> String {
        format!("{:?}", self.look(now))
    }

    /// The counts of all channels that have an end in this process.
    fn channels(&self) -> Channels {
        Channels::default()
    }

    /// The state of an executor's tasks.
    fn tasks(&mut self) -> Vec<TaskLook> {
        Vec::new()
    }

    /// As `Executor::take_table_digests`.
    fn tables(&mut self) -> Vec<(String, Attempt, Epoch, u64)> {
        Vec::new()
    }
}

/// The state of a process, in short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Look {
    /// There is nothing to show.
    #[default]
    Nothing,
    /// A node.
    Node(NodeLook),
    /// An app master.
    App(AppLook),
    /// An executor.
    Executor(ExecutorLook),
    /// A client, with the number of answers that it has got.
    Client(u64),
}

/// What a client learned from an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// An app was accepted.
    Submitted {
        /// The request.
        id: RequestId,
        /// The app's id.
        app: AppId,
        /// What was submitted.
        spec: Box<AppSpec>,
    },
    /// A wish was acknowledged: it must not be forgotten.
    Wished {
        /// The app.
        app: AppId,
        /// What was asked for.
        wish: DesiredState,
    },
    /// The app had ended before the wish reached it.
    TooLate {
        /// The app.
        app: AppId,
    },
    /// The list of all apps.
    Read {
        /// The answer is marked as stale: the apps may have changed since.
        stale: bool,
    },
    /// An answer that breaks a rule.
    Wrong(String),
}

/// The state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeLook {
    /// The highest term that it has promised.
    pub term: MasterTerm,
    /// It leads and serves requests.
    pub acts: bool,
    /// It leads, and still writes back what it has read.
    pub writes_back: bool,
    /// The term of the leader whose orders its worker followed last. 0 if there was none.
    pub follows: MasterTerm,
}

/// The state of an app master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppLook {
    /// Its app.
    pub app: AppId,
    /// Its term.
    pub term: AppTerm,
    /// The last committed epoch that it knows of.
    pub committed: Epoch,
    /// Its tasks run.
    pub runs: bool,
    /// Tasks are being rolled back.
    pub recovers: bool,
    /// The app master knows that the app has ended.
    pub ended: bool,
    /// How often a region was rolled back.
    pub roll_backs: u64,
    /// How many epochs have started and not committed.
    pub open: usize,
    /// How many tasks have not reported their part of the oldest of these epochs.
    pub missing: usize,
}

/// The state of an executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExecutorLook {
    /// Its app.
    pub app: AppId,
    /// The term of the app master that it obeys. 0 if there is none at the moment.
    pub term: AppTerm,
    /// It has tasks.
    pub works: bool,
}

/// What a master knows about the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownCluster {
    /// The voters and their data folders. During a change, the new voters.
    pub voters: BTreeMap<NodeId, Incarnation>,
    /// A majority has the voters on disk, and no change is under way.
    pub settled: bool,
    /// Drained workers.
    pub drains: BTreeSet<NodeId>,
}

/// What a master knows about an app.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownApp {
    /// The request that submitted it.
    pub request: RequestId,
    /// The app whose state it continues.
    pub after: Option<AppId>,
    /// What was submitted.
    pub spec: AppSpec,
    /// What its user asked for.
    pub wish: DesiredState,
    /// Whether it has had an app master, or was about to get one.
    pub began: bool,
    /// How it has ended. `None` while it runs.
    pub outcome: Option<AppOutcome>,
    /// Its last epoch that they have noted.
    pub committed: Epoch,
}

/// The state of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskLook {
    /// The task.
    pub task: TaskId,
    /// The name of its processor.
    pub uid: String,
    /// Its attempt.
    pub attempt: Attempt,
    /// The epoch from which it started.
    pub restored: Epoch,
    /// Its event time.
    pub clock: EventTime,
    /// Records that came too late for it.
    pub late: u64,
}

/// The counts of all channels that have an end in one process.
#[derive(Clone, Debug, Default)]
pub struct Channels {
    /// Of each channel on which the process sends.
    pub senders: Vec<SenderFigures>,
    /// Of each channel on which the process receives.
    pub receivers: Vec<ReceiverFigures>,
    /// Of each link of the process.
    pub links: Vec<LinkFigures>,
}

/// How a node is started.
#[derive(Clone, Debug)]
pub(crate) struct NodeStart<'a> {
    /// The node.
    pub node: NodeId,
    /// Its cluster.
    pub cluster: u64,
    /// The number of this start.
    pub incarnation: Incarnation,
    /// The seed of its random numbers.
    pub seed: u64,
    /// Where it listens.
    pub address: Address,
    /// The voters and their addresses.
    pub masters: &'a BTreeMap<NodeId, Address>,
    /// Its resources.
    pub capacity: Resources,
    /// Its disk, or the one that this disk replaces, was written before.
    pub formed: bool,
    /// It has a master even if it does not vote, because it may get a vote later.
    pub joins: bool,
}

/// How a child process is started.
#[derive(Clone, Debug)]
pub(crate) struct ChildStart<'a> {
    /// The order that its worker got.
    pub order: &'a LaunchOrder,
    /// Its cluster.
    pub cluster: u64,
    /// The number of this start.
    pub incarnation: Incarnation,
    /// Where it listens.
    pub address: Address,
    /// The voters and their addresses.
    pub masters: &'a BTreeMap<NodeId, Address>,
    /// The file system of its app.
    pub files: &'a ModelDisk,
    /// The checkpoint store of its app.
    pub store: &'a Store,
}

/// How a client is started.
#[derive(Clone, Debug)]
pub struct ClientStart<'a> {
    /// The cluster.
    pub cluster: u64,
    /// The seed of its random numbers.
    pub seed: u64,
    /// The masters that it asks, and their addresses.
    pub masters: &'a BTreeMap<NodeId, Address>,
    /// The apps that it submits.
    pub specs: Vec<AppSpec>,
    /// The apps that it stops or kills later.
    pub wishes: Vec<LaterWish>,
    /// After this many of 1,000 answers, it repeats a submission.
    pub resubmit: u64,
}

/// A wish about a running app: to stop it or to kill it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaterWish {
    /// The place of the app among the submitted ones.
    pub place: usize,
    /// What is wanted.
    pub wish: DesiredState,
    /// The earliest time of the wish, counted from the beginning of the run.
    pub after: Duration,
}

/// Creates the processes of a cluster.
pub(crate) trait Assembly {
    /// The process of a node.
    fn node(&self, start: &NodeStart<'_>) -> Box<dyn Subject>;

    /// A process that a worker launches.
    ///
    /// # Errors
    /// Why it cannot be launched.
    fn child(&self, start: &ChildStart<'_>) -> Result<Box<dyn Subject>, String>;

    /// The client that submits the apps.
    fn client(&self, start: &ClientStart<'_>) -> Box<dyn Subject>;
}

/// What the cluster has to do, and how the result is judged.
pub trait Work {
    /// The apps to submit.
    fn specs(&self) -> Vec<AppSpec>;

    /// A file has become visible. True if a reader of the output has taken it away.
    fn take_output(&self, disk: &mut ModelDisk, path: &str) -> bool {
        let _ = (disk, path);
        false
    }

    /// What the user asks of the apps later, in this order.
    fn wishes(&self) -> Vec<LaterWish> {
        Vec::new()
    }

    /// Another version of an app, as an operator submits it: with other code, or with another
    /// parallelism if it `scales`. Each has another `number`. `None` if apps have no versions.
    fn version(&self, of: &AppSpec, number: u64, scales: bool) -> Option<AppSpec> {
        let _ = (of, number, scales);
        None
    }

    /// Other numbers of tasks for all processors of an app, as an operator asks for them while it
    /// runs with this spec. `None` if it cannot have them.
    fn scaled(&self, spec: &AppSpec, random: &mut Random) -> Option<BTreeMap<String, u32>> {
        let _ = (spec, random);
        None
    }

    /// False if no process of this version can do its work, so that the masters have to give it up.
    fn starts(&self, spec: &AppSpec) -> bool {
        let _ = spec;
        true
    }

    /// True if an operator starts the apps once more from their savepoints.
    fn has_heirs(&self) -> bool {
        false
    }

    /// True if an operator replays and deletes groups of quarantined records. The job refuses them
    /// each time, and at once.
    fn has_groups(&self) -> bool {
        false
    }

    /// The file system that every app gets.
    fn files(&self) -> ModelDisk;

    /// The capture from which the app starts.
    fn capture(&self) -> Option<Arc<Capture>> {
        None
    }

    /// What the calendars show when the run begins.
    fn calendar(&self) -> WallTime {
        self.capture().map_or(CALENDAR, |it| it.wall)
    }

    /// A process is about to make a step, if the run is narrated.
    fn on_step(&self, _now: Time) {}

    /// Such a run is over.
    fn on_end(&self, _timeline: &Timeline) {}

    /// Adds a partition to an app's input in Kafka. False if there are no more to add.
    fn grow(&self, cluster: &ModelCluster, random: &mut Random) -> bool {
        let _ = (cluster, random);
        false
    }

    /// True if the input of apps grows. Such apps never end.
    fn goes_on(&self) -> bool {
        false
    }

    /// True if such an app has processed its whole input.
    fn is_through(&self, output: &Output<'_>) -> bool {
        let _ = output;
        false
    }

    /// The Kafka of an app, if it uses one.
    fn brokers(&self) -> Option<Brokers> {
        None
    }

    /// How long the job's service takes for a request at this time, and whether it answers then.
    /// `None` leaves both to chance.
    fn service(&self, now: Time) -> Option<(Duration, bool)> {
        let _ = now;
        None
    }

    /// The most records that a source reads in one time slice.
    fn records_per_turn(&self) -> usize {
        usize::MAX
    }

    /// How fast sources read, within that limit.
    fn pace(&self) -> Pace {
        Pace::ALL
    }

    /// True if sources have caught up with a live stream whenever they pause.
    fn is_live(&self) -> bool {
        false
    }

    /// True if executors have a clock for their steps, and a watchdog, as in production. Their
    /// assembly has to know that, too.
    fn is_timed(&self) -> bool {
        false
    }

    /// True if the description of a run also has the commits, roll-backs and warnings of its app.
    /// Such a run tests the job, so faults begin only when its tasks start.
    fn is_narrated(&self) -> bool {
        false
    }

    /// Judges an app master, which is looked at several times a second.
    ///
    /// # Errors
    /// The rule that is broken.
    fn watch(&self, now: Time, app: &AppLook) -> Result<(), String> {
        let _ = (now, app);
        Ok(())
    }

    /// The same for any process. `local` is the time on its own clock.
    ///
    /// # Errors
    /// The rule that is broken.
    fn watch_process(&self, now: Time, local: Time, process: &dyn Subject) -> Result<(), String> {
        let _ = (now, local, process);
        Ok(())
    }

    /// A source, and a process that counts all of its records by key, if the job has these. The
    /// simulator reads the counts from the checkpoint store while the app runs.
    fn counts(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Makes this many thousandths of the input available.
    fn feed(&self, permille: u64);

    /// True if no record may be late.
    fn punctual(&self) -> bool;

    /// True if no operator of the job holds a watermark back.
    fn passes_watermarks_on(&self) -> bool {
        false
    }

    /// Judges the output of a finished app. Returns what is wrong, and the number of records.
    fn judge(&self, output: &Output<'_>) -> (Vec<String>, u64);
}

/// What an app has left behind.
pub struct Output<'a> {
    /// The app's name.
    pub app: &'a str,
    /// How it has ended. `None` if that is not known.
    pub outcome: Option<&'a AppOutcome>,
    /// The specs of all apps that have had this name. Empty if the apps have no versions.
    pub specs: BTreeMap<AppId, AppSpec>,
    /// The file system, after a loss of power.
    pub disk: &'a ModelDisk,
    /// The Kafka that it used, if any.
    pub topics: Option<&'a Brokers>,
    /// What the simulator has seen of the commit log.
    pub commits: &'a Commits,
    /// The checkpoint store.
    pub store: &'a Store,
}

impl Output<'_> {
    /// True if the app ended before it had read all of its input, so that only a part of the output
    /// exists.
    #[must_use]
    pub const fn is_part(&self) -> bool {
        !matches!(self.outcome, None | Some(AppOutcome::Finished))
    }
}

/// Judges the output of an app, and whether a user asked for the way in which it ended. Returns
/// what is wrong, and the number of records.
pub(crate) fn judged(work: &dyn Work, output: &Output<'_>) -> (Vec<String>, u64) {
    let (mut wrong, records) = work.judge(output);
    let asked = match output.outcome {
        Some(AppOutcome::Stopped) => DesiredState::Stop,
        Some(AppOutcome::Killed) => DesiredState::Kill,
        _ => return (wrong, records),
    };
    let specs = work.specs();
    let is_it = |later: &LaterWish| specs[later.place].name == output.app;
    if !work.wishes().iter().any(|later| is_it(later) && later.wish >= asked) {
        wrong.push(format!("{}: no user asked for this end: {:?}", output.app, output.outcome));
    }
    (wrong, records)
}

/// The apps that ended although no process ever ran them, except those that a user ended.
pub(crate) fn never_ran<'a>(work: &dyn Work, ran: impl Iterator<Item = &'a str>) -> Vec<String> {
    let ran: BTreeSet<&str> = ran.collect();
    let wishes = work.wishes();
    let specs = work.specs().into_iter().enumerate();
    let unseen = specs.filter(|(place, spec)| {
        !ran.contains(spec.name.as_str()) && !wishes.iter().any(|later| later.place == *place)
    });
    unseen.map(|(_, spec)| format!("{}: it has ended, but never ran", spec.name)).collect()
}
