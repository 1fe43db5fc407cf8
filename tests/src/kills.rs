//! A job on a cluster of real processes, beside real servers. Tests can kill each of them.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use gear_core::id::{AppId, Epoch};
use gear_core::protocol::control::{AppOutcome, ClientRequest, DesiredState, Reply};

use crate::cluster::{self, Cluster};
use crate::process::Dice;
use crate::services::Lease;

/// The number of nodes. Each is also a master.
const NODES: usize = 3;
/// The number of the job's executors.
const EXECUTORS: u32 = 2;
/// The longest wait before a kill, in milliseconds. It is a few epochs, so a kill can hit any part
/// of an epoch or of its commit.
const MOMENT_MS: u64 = 600;
/// How many epochs must commit after each kill. The first one may have been on its way before.
const EPOCHS_AFTER: u64 = 3;
/// The longest time before a killed server is started again, in milliseconds.
const AWAY_MS: u64 = 1_500;
/// How long a node and its job wait for HDFS: they give up a call that hangs soon, but wait for a
/// server that is started again.
const LIMITS: [(&str, &str); 2] =
    [("GEAR_HDFS_CALL_SECONDS", "4"), ("GEAR_HDFS_WAIT_SECONDS", "60")];

/// What is killed.
#[derive(Clone, Copy, Debug)]
pub enum Victim {
    /// A process that runs tasks.
    Executor,
    /// The process that coordinates them.
    AppMaster,
    /// A node that does not lead, with all processes that it runs.
    Worker,
    /// The leading node, with all processes that it runs.
    Leader,
    /// The broker of Kafka.
    Broker,
    /// The `NameNode` of HDFS.
    NameNode,
    /// One of the two `DataNode`s of HDFS.
    DataNode,
}

/// Servers, a cluster, and a job on it.
#[derive(Debug)]
pub struct World {
    /// The servers.
    pub services: Lease,
    /// The cluster.
    pub cluster: Cluster,
    /// The job's app.
    pub app: AppId,
    /// Chooses the moments and the targets.
    pub dice: Dice,
}

impl World {
    /// Starts a cluster and the job. The checkpoint store is at this URL, or in the cluster's
    /// folder.
    #[must_use]
    pub fn start(
        services: Lease,
        node: &'static str,
        checkpoints: Option<&str>,
        (job, arguments): (&str, &[&str]),
    ) -> Self {
        let mut cluster = Cluster::new(node, NODES);
        if let Some(url) = checkpoints {
            cluster.keep_checkpoints_at(url, &LIMITS);
        }
        cluster.start_nodes(NODES);
        let app = cluster.submit(Path::new(job), EXECUTORS, arguments);
        Self { services, cluster, app, dice: Dice::new() }
    }

    /// The last committed epoch.
    ///
    /// # Panics
    /// If the job has ended.
    pub fn committed(&mut self) -> Epoch {
        let status = self.cluster.app(self.app);
        assert_eq!(status.outcome, None, "the job must not end: {}", self.cluster.logs());
        status.committed
    }

    /// Waits until `more` epochs have committed.
    pub fn wait_for_epochs(&mut self, more: u64) {
        let stood = self.committed();
        let app = self.app;
        self.cluster.wait_for("epochs commit", |cluster| {
            let status = cluster.app(app);
            status.committed.0 >= stood.0 + more || status.outcome.is_some()
        });
        self.committed();
    }

    /// Kills something at a random moment. If the cluster does not replace it, it is started again.
    /// The job must commit before and after the kill.
    ///
    /// # Panics
    /// If the target does not run or cannot be started.
    pub fn kill(&mut self, victim: Victim) {
        self.wait_for_epochs(1);
        sleep(Duration::from_millis(self.dice.below(MOMENT_MS)));
        println!("the {victim:?} is killed");
        match victim {
            Victim::Executor => self.kill_process("executor "),
            Victim::AppMaster => self.kill_process("app master "),
            Victim::Worker | Victim::Leader => {
                let leads = self.cluster.leading();
                let node = match victim {
                    Victim::Leader => leads,
                    _ => self.worker(leads),
                };
                self.cluster.kill_node(node);
                self.cluster.start_node(node);
                self.cluster.wait_for("it is ready", |cluster| cluster.is_ready(node));
            }
            Victim::Broker => self.kill_server("kafka"),
            Victim::NameNode => self.kill_server("namenode"),
            Victim::DataNode => {
                let name = ["datanode1", "datanode2"][self.dice.below(2) as usize];
                self.kill_server(name);
            }
        }
        self.wait_for_epochs(EPOCHS_AFTER);
    }

    /// Chooses a node that does not lead, if possible one that runs processes of the job.
    fn worker(&mut self, leads: usize) -> usize {
        let others: Vec<usize> = (0..NODES).filter(|node| *node != leads).collect();
        let busy = others.iter().copied().filter(|node| !self.cluster.children(*node).is_empty());
        let busy: Vec<usize> = busy.collect();
        let among = if busy.is_empty() { others } else { busy };
        among[self.dice.below(among.len() as u64) as usize]
    }

    fn kill_process(&mut self, name: &str) {
        let mut found = Vec::new();
        // The cluster may just be replacing it.
        self.cluster.wait_for("the target runs", |cluster| {
            found = cluster.processes().into_iter().filter(|it| it.1.contains(name)).collect();
            !found.is_empty()
        });
        let (pid, _) = found[self.dice.below(found.len() as u64) as usize];
        cluster::kill(pid);
    }

    fn kill_server(&mut self, name: &str) {
        self.services.kill(name).expect("the server could not be killed");
        sleep(Duration::from_millis(self.dice.below(AWAY_MS)));
        self.services.start_again(name).expect("the server could not be started");
    }

    /// Stops the job, and waits until it has ended.
    ///
    /// # Panics
    /// If it does not end as stopped.
    pub fn stop(&mut self) {
        let wish = ClientRequest::Wish { app: self.app, wish: DesiredState::Stop };
        assert_eq!(self.cluster.request(&wish), Reply::Done);
        let outcome = self.cluster.outcome(self.app);
        assert_eq!(outcome, AppOutcome::Stopped, "{}", self.cluster.logs());
    }
}
