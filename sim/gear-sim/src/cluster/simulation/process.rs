//! The processes of a cluster: how they are created, and how they end.

use std::collections::BTreeMap;

use gear_core::id::{AppId, Incarnation, TaskId};
use gear_core::protocol::control::{Address, LaunchOrder, Reason, Role};
use gear_core::time::Time;

use super::{Backend, Simulation};
use crate::cluster::fault::{Doom, FaultKind};
use crate::cluster::{Assembly, ChildStart, ClientStart, Look, NodeStart, Subject, Work};
use crate::random::mix;

/// The cluster's id.
pub(crate) const CLUSTER: u64 = 0x6765_6172;
/// The incarnations of children begin here, above those of nodes.
const CHILDREN: u64 = 1_000_000;

/// A process, running or gone.
pub(crate) struct Hosted<P> {
    pub(crate) machine: usize,
    /// What the process does for an app. `None` if it belongs to a node or a client.
    pub(crate) child: Option<Child>,
    /// The state machine. `None` before the launch, during a step, and after the end.
    pub(crate) subject: Option<Box<dyn Subject>>,
    pub(crate) alive: bool,
    /// What the process showed last.
    pub(crate) look: Look,
    /// The process stands still until then.
    pub(crate) paused_until: Time,
    /// When its step ends, if it is in one that takes time.
    pub(crate) busy_until: Option<Time>,
    /// The executor whose watchdog it is, if it is only a thread.
    pub(crate) watchdog_of: Option<usize>,
    /// After this many effects the process dies, alone or with its machine.
    pub(crate) trap: Option<(u64, Doom)>,
    /// How far its last record for the commit log has come.
    pub(crate) log: LogState,
    /// When the last write to the machine's disk is answered.
    pub(crate) disk_at: Time,
    /// When a task's last request to the file system is performed, and answered.
    pub(crate) io_at: BTreeMap<TaskId, (Time, Time)>,
    /// Until when requests of a task to an HDFS wait.
    pub(crate) held: BTreeMap<TaskId, Time>,
    /// For a dead process: whether requests of its tasks to the file system are still performed.
    pub(crate) zombie_io: BTreeMap<TaskId, bool>,
    pub(crate) backend: P,
}

/// A child process, as its worker knows it.
#[derive(Clone, Debug)]
pub(crate) struct Child {
    pub(crate) order: LaunchOrder,
    /// The process of the node that launched it.
    pub(crate) parent: usize,
    /// True if it was told to end before it ran.
    pub(crate) cancelled: bool,
}

/// How far an app master's last record for the commit log has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogState {
    /// No record is on its way.
    Quiet,
    /// The record has not arrived.
    Asked,
    /// The record has arrived, and the app master does not know it yet.
    Appended,
}

impl<P> Hosted<P> {
    /// True if what it would hear now has to wait.
    pub(crate) fn defers(&self, now: Time) -> bool {
        self.alive && (self.paused_until > now || self.busy_until.is_some())
    }

    /// When it hears again, if it defers.
    pub(crate) fn goes_on_at(&self) -> Time {
        self.paused_until.max(self.busy_until.unwrap_or_default())
    }

    /// What it does for its app.
    pub(crate) fn role(&self) -> Option<Role> {
        self.child.as_ref().map(|child| child.order.process.role)
    }

    pub(crate) fn is_executor(&self) -> bool {
        matches!(self.role(), Some(Role::Executor(_)))
    }

    pub(crate) fn is_app_master(&self) -> bool {
        matches!(self.role(), Some(Role::AppMaster(_)))
    }

    /// Its app. An executor may work for a later version of the one that launched it.
    pub(crate) fn app(&self) -> AppId {
        match self.look {
            Look::Executor(look) => look.app,
            _ => self.child.as_ref().map_or(AppId(0), |child| child.order.process.app),
        }
    }
}

impl<B: Backend> Simulation<B> {
    /// Reserves the number of a process that will start soon.
    pub(crate) fn add(
        &mut self,
        machine: usize,
        child: Option<Child>,
        backend: B::Process,
    ) -> usize {
        self.processes.push(Hosted {
            machine,
            child,
            subject: None,
            alive: false,
            look: Look::Nothing,
            paused_until: Time::ZERO,
            busy_until: None,
            watchdog_of: None,
            trap: None,
            log: LogState::Quiet,
            disk_at: Time::ZERO,
            io_at: BTreeMap::new(),
            held: BTreeMap::new(),
            zombie_io: BTreeMap::new(),
            backend,
        });
        self.processes.len() - 1
    }

    /// Creates the state machine of a child, a node or the client, which listens at `address`.
    ///
    /// # Errors
    /// Why a child cannot be launched.
    pub(crate) fn assemble(
        &self,
        assembly: &dyn Assembly,
        work: &dyn Work,
        process: usize,
        address: Address,
    ) -> Result<Box<dyn Subject>, String> {
        let Hosted { machine, child, .. } = &self.processes[process];
        let setup = &self.setup;
        let joins = setup.faults.has(FaultKind::ChangeVoters);
        let Some(there) = self.machines.get(*machine) else {
            return Ok(assembly.client(&ClientStart {
                cluster: CLUSTER,
                seed: mix(setup.seed),
                // Nodes that get a vote later are asked as well.
                masters: &Self::nodes(if joins { self.machines.len() } else { setup.masters }),
                specs: work.specs(),
                wishes: work.wishes(),
                resubmit: setup.rates.resubmit,
            }));
        };
        let incarnation = Incarnation(process as u64 + if child.is_some() { CHILDREN } else { 1 });
        let (node, seed) = (Self::node_id(*machine), mix(setup.seed ^ incarnation.0));
        let Some(Child { order, .. }) = child else {
            return Ok(assembly.node(&NodeStart {
                node,
                cluster: CLUSTER,
                incarnation,
                seed,
                address,
                masters: &there.masters,
                capacity: setup.machines[*machine],
                formed: there.disk.used,
                joins,
            }));
        };
        assembly.child(&ChildStart {
            order,
            cluster: CLUSTER,
            incarnation,
            address,
            masters: &there.masters,
            files: &self.services[&self.files_home(order.process.app)].disk,
            store: &self.services[&self.home(order.process.app)].store,
        })
    }

    /// A process begins to run.
    pub(crate) fn begin(&mut self, process: usize, subject: Box<dyn Subject>) {
        let hosted = &mut self.processes[process];
        (hosted.subject, hosted.alive) = (Some(subject), true);
        self.trace.note(self.now, "a process starts", &[process as u64, hosted.machine as u64]);
    }

    /// What the clock of a process's machine shows.
    pub(crate) fn local(&self, process: usize) -> Time {
        self.clock(self.processes[process].machine).local(self.now)
    }

    /// The running processes for which `such` is true.
    pub(crate) fn running(&self, such: impl Fn(&Hosted<B::Process>) -> bool) -> Vec<usize> {
        let is_one = |process: &usize| {
            let hosted = &self.processes[*process];
            hosted.alive && hosted.watchdog_of.is_none() && such(hosted)
        };
        (0..self.processes.len()).filter(is_one).collect()
    }

    /// The running children of a node's process.
    pub(crate) fn children(&self, parent: usize) -> Vec<usize> {
        self.running(|hosted| hosted.child.as_ref().is_some_and(|child| child.parent == parent))
    }

    /// The trap of a process has come to its last effect.
    pub(crate) fn spring(&mut self, process: usize, doom: Doom) {
        self.processes[process].trap = None;
        self.seen("a process died between two effects of one step");
        self.doom(process, doom);
    }

    /// A fault ends a process, alone or with its machine.
    pub(crate) fn doom(&mut self, process: usize, doom: Doom) {
        match doom {
            Doom::Kill => self.kill(process),
            Doom::Power(nanos) => self.power_off(self.processes[process].machine, Some(nanos)),
            Doom::Masters(nanos) => self.power_off_masters(nanos),
        }
    }

    fn kill(&mut self, process: usize) {
        let hosted = &self.processes[process];
        let who = match hosted.role() {
            _ if !hosted.alive => return,
            Some(Role::AppMaster(_)) => "an app master",
            Some(Role::Executor(_)) => "an executor",
            None => "the node",
        };
        let mut what = format!("{who} on machine {} was killed", hosted.machine);
        let subject = self.processes[process].subject.as_mut().filter(|_| self.is_narrated);
        if let Some(tasks) = subject.map(|it| it.tasks()).filter(|tasks| !tasks.is_empty()) {
            what += " with tasks of ";
            what += &super::timeline::names(tasks.iter().map(|task| task.uid.as_str()).collect());
        }
        self.timeline.push(self.now, super::Relevance::Medium, &what);
        self.end(process, "it was killed");
    }

    /// A process ends while its machine runs on. Does nothing if it is gone already.
    pub(crate) fn end(&mut self, process: usize, reason: impl Into<Reason>) {
        self.die(process, &reason.into(), false);
    }

    /// The operator ends a node whose disk has failed, so that it starts again.
    pub(crate) fn restart(&mut self, process: usize) {
        self.end(process, "its operator starts it again");
    }

    /// All processes of a machine end with its power.
    pub(crate) fn end_all(&mut self, machine: usize) {
        for process in self.running(|hosted| hosted.machine == machine) {
            self.die(process, &"its machine lost its power".into(), true);
        }
    }

    pub(crate) fn die(&mut self, process: usize, reason: &Reason, silent: bool) {
        let hosted = &mut self.processes[process];
        if !hosted.alive {
            return;
        }
        (hosted.alive, hosted.subject, hosted.trap) = (false, None, None);
        self.trace.note(self.now, "a process is gone", &[process as u64, u64::from(silent)]);
        self.trace.write(self.now, || format!("process {process}: {reason}"));
        self.died(process, silent);
        B::stop(self, process, reason, silent);
    }
}
