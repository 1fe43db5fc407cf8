//! A worker: it runs the processes that the leader of the masters orders, and reports their state.
//!
//! Call `handle` with [`WorkerInput::Start`] first, then with every other input. After each call,
//! `next_timeout` returns when [`WorkerInput::Timeout`] is due.
//!
//! A worker makes no decisions of its own. Orders and reports are complete, so a lost message is
//! only a delay. Without masters, everything continues as it was last ordered.

#[cfg(test)]
mod properties;
mod start;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

pub use self::start::exit_without_input;
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::common::limits::HEARTBEAT_INTERVAL;
use crate::id::{Incarnation, MasterTerm, NodeId};
use crate::protocol::control::{
    Address, LaunchOrder, ProcessId, ProcessState, Reason, Resources, WorkerOrders, WorkerReport,
};
use crate::request::{Level, Notice};
use crate::scheduler::PROCESSES_PER_WORKER_MAX;
use crate::time::{Duration, Time};

/// If a process still runs this long after it was told to exit, the worker kills it again and shows
/// a notice.
pub(crate) const KILL_PATIENCE: Duration = Duration::from_secs(5);

/// The identity of a worker, and the resources that it offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerConfig {
    /// Its node.
    pub node: NodeId,
    /// Its life.
    pub incarnation: Incarnation,
    /// Where its node listens.
    pub address: Address,
    /// The resources that its processes can use together.
    pub capacity: Resources,
    /// The labels that its operator has set.
    pub labels: BTreeMap<String, String>,
}

/// An input of a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerInput {
    /// Begin.
    Start,
    /// A master says which processes have to run.
    Orders {
        /// The master's node.
        from: NodeId,
        /// All of these processes.
        orders: WorkerOrders,
    },
    /// A child process listens.
    ChildRunning {
        /// The child.
        process: ProcessId,
        /// Its address.
        address: Address,
    },
    /// A child process has ended, or could not be launched.
    ChildExited {
        /// The child.
        process: ProcessId,
        /// The reason, for the user.
        reason: Reason,
    },
    /// The deadline that `next_timeout` gave has come.
    Timeout,
}

/// A request of a worker to its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerEffect {
    /// Send this report to every master.
    Report(WorkerReport),
    /// Launch a child process; answered by `ChildRunning` or `ChildExited`.
    Spawn(LaunchOrder),
    /// End a child process at once; answered by `ChildExited`.
    Kill(ProcessId),
    /// Show this to the user.
    Notice(Notice),
}

/// A deadline of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerTimer {
    /// The next report is due.
    Report,
    /// The worker checks whether a process has ended that it has killed.
    Kill,
}

/// Runs processes on one node.
#[derive(Clone, Debug)]
pub struct Worker<F: Faults = NoFaults> {
    config: WorkerConfig,
    /// The last orders that the worker followed.
    heard: Option<LastOrders>,
    /// The masters that vote, according to the last orders.
    voters: BTreeMap<NodeId, Address>,
    children: BTreeMap<ProcessId, LaunchedProcess>,
    /// The number of the last report.
    number: u64,
    /// When the next report is due; none before the start.
    report_at: Option<Time>,
    /// True if the user has been told that there are more orders than a worker can run.
    warned: bool,
    faults: PhantomData<F>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LastOrders {
    from: NodeId,
    term: MasterTerm,
    number: u64,
}

#[derive(Clone, Debug)]
struct LaunchedProcess {
    /// Its name when it was launched, by which the driver knows it.
    launched: ProcessId,
    token: u64,
    state: ProcessState,
    /// When to check whether it has ended; none unless it was killed.
    ending: Option<Time>,
}

impl<F: Faults> Worker<F> {
    /// A worker that runs nothing until it gets orders.
    #[must_use]
    pub fn new(config: WorkerConfig) -> Self {
        Self {
            config,
            heard: None,
            voters: BTreeMap::new(),
            children: BTreeMap::new(),
            number: 0,
            report_at: None,
            warned: false,
            faults: PhantomData,
        }
    }

    /// The master whose orders the worker followed last, and its term.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, MasterTerm)> {
        self.heard.map(|heard| (heard.from, heard.term))
    }

    /// The masters that vote, and the addresses of their nodes, according to the last orders; empty
    /// before the first.
    #[must_use]
    pub const fn voters(&self) -> &BTreeMap<NodeId, Address> {
        &self.voters
    }

    /// Every process that the next report will contain, and its state.
    pub fn processes(&self) -> impl Iterator<Item = (ProcessId, &ProcessState)> {
        self.children.iter().map(|(process, child)| (*process, &child.state))
    }

    /// When [`WorkerInput::Timeout`] is due, and for what.
    #[must_use]
    pub fn next_timeout(&self) -> Option<(Time, WorkerTimer)> {
        let report = self.report_at.map(|at| (at, WorkerTimer::Report));
        let ending = self.children.values().filter_map(|child| child.ending);
        let ending = ending.min().map(|at| (at, WorkerTimer::Kill));
        report.into_iter().chain(ending).min_by_key(|(at, _)| *at)
    }

    /// Handles an input, and appends the effects that follow from it.
    pub fn handle(&mut self, now: Time, input: WorkerInput, out: &mut Vec<WorkerEffect>) {
        let changed = match input {
            WorkerInput::Start => {
                assert!(self.report_at.is_none(), "a worker is started once");
                true
            }
            WorkerInput::Orders { from, orders } => self.on_orders(now, from, orders, out),
            WorkerInput::ChildRunning { process, address } => self.on_running(process, address),
            WorkerInput::ChildExited { process, reason } => self.on_exited(process, reason),
            WorkerInput::Timeout => {
                self.repeat_kills(now, out);
                self.report_at.is_some_and(|at| at <= now)
            }
        };
        if changed {
            self.report(now, out);
        }
    }

    fn report(&mut self, now: Time, out: &mut Vec<WorkerEffect>) {
        self.report_at = Some(now + HEARTBEAT_INTERVAL);
        self.number += 1;
        let states = self.children.iter().map(|(process, child)| (*process, child.state.clone()));
        out.push(WorkerEffect::Report(WorkerReport {
            worker: self.config.node,
            incarnation: self.config.incarnation,
            number: self.number,
            follows: self.heard.map_or(MasterTerm::default(), |heard| heard.term),
            address: self.config.address.clone(),
            capacity: self.config.capacity,
            labels: self.config.labels.clone(),
            processes: states.collect(),
        }));
    }

    /// Follows new orders; true if anything has changed.
    fn on_orders(
        &mut self,
        now: Time,
        from: NodeId,
        orders: WorkerOrders,
        out: &mut Vec<WorkerEffect>,
    ) -> bool {
        let WorkerOrders { term, number, incarnation, launch, voters } = orders;
        if incarnation != self.config.incarnation {
            return false;
        }
        let old = self.heard.is_some_and(|heard| (term, number) < (heard.term, heard.number));
        if old && !F::has(Fault::AcceptOldTermOrders) {
            return false;
        }
        self.heard = Some(LastOrders { from, term, number });
        if !voters.is_empty() {
            self.voters = voters;
        }
        let named: BTreeSet<_> = launch.iter().map(|order| order.process).collect();
        let renamed = self.rename(&launch, &named);
        let ended = self.end_unnamed(now, &named, out);
        let launched = self.launch(launch, out);
        renamed || ended || launched
    }

    /// Gives executors of an app to the later version that replaces it. Such an order has the token
    /// and the number of an executor that the orders name no longer. True if there was one.
    fn rename(&mut self, launch: &[LaunchOrder], named: &BTreeSet<ProcessId>) -> bool {
        let mut changed = false;
        for order in launch {
            if self.children.contains_key(&order.process) {
                continue;
            }
            let is_it = |(process, child): &(&ProcessId, &LaunchedProcess)| {
                let runs = matches!(child.state, ProcessState::Running { .. });
                let is_same = process.role == order.process.role && child.token == order.token;
                let is_earlier = process.app < order.process.app;
                is_same && is_earlier && runs && child.ending.is_none() && !named.contains(process)
            };
            let before = self.children.iter().find(is_it).map(|(process, _)| *process);
            if let Some(child) = before.and_then(|before| self.children.remove(&before)) {
                self.children.insert(order.process, child);
                changed = true;
            }
        }
        changed
    }

    /// Kills processes that the orders do not name, and forgets those that have already ended. True
    /// if anything has changed.
    fn end_unnamed(
        &mut self,
        now: Time,
        named: &BTreeSet<ProcessId>,
        out: &mut Vec<WorkerEffect>,
    ) -> bool {
        let before = self.children.len();
        self.children.retain(|process, child| {
            named.contains(process) || !matches!(child.state, ProcessState::Exited { .. })
        });
        let mut changed = self.children.len() < before;
        for (process, child) in &mut self.children {
            if !named.contains(process) && child.ending.is_none() {
                child.ending = Some(now + KILL_PATIENCE);
                out.push(WorkerEffect::Kill(child.launched));
                changed = true;
            }
        }
        changed
    }

    /// Launches new processes. A process that was killed is not launched again: it ends, and the
    /// worker reports this. True if anything was launched.
    fn launch(&mut self, launch: Vec<LaunchOrder>, out: &mut Vec<WorkerEffect>) -> bool {
        let mut changed = false;
        for order in launch {
            if self.children.contains_key(&order.process) {
                continue;
            }
            if self.children.len() >= PROCESSES_PER_WORKER_MAX as usize {
                self.warn_full(order.process, out);
                return changed;
            }
            let (launched, token) = (order.process, order.token);
            let child =
                LaunchedProcess { launched, token, state: ProcessState::Starting, ending: None };
            self.children.insert(order.process, child);
            out.push(WorkerEffect::Spawn(order));
            changed = true;
        }
        self.warned = false;
        changed
    }

    fn warn_full(&mut self, process: ProcessId, out: &mut Vec<WorkerEffect>) {
        if !self.warned {
            self.warned = true;
            let text = format!(
                "{process} has to wait: {} already runs {PROCESSES_PER_WORKER_MAX} processes, the \
                 most that a worker can run",
                self.config.node
            );
            out.push(WorkerEffect::Notice(Notice { level: Level::Warning, text }));
        }
    }

    /// The child that was launched under this name.
    fn child(&mut self, launched: ProcessId) -> Option<&mut LaunchedProcess> {
        self.children.values_mut().find(|child| child.launched == launched)
    }

    fn on_running(&mut self, process: ProcessId, address: Address) -> bool {
        let Some(child) = self.child(process) else { return false };
        let starting = child.state == ProcessState::Starting;
        if starting {
            child.state = ProcessState::Running { address };
        }
        starting
    }

    fn on_exited(&mut self, process: ProcessId, reason: Reason) -> bool {
        let Some(child) = self.child(process) else { return false };
        if matches!(child.state, ProcessState::Exited { .. }) {
            return false;
        }
        child.state = ProcessState::Exited { reason };
        child.ending = None;
        true
    }

    fn repeat_kills(&mut self, now: Time, out: &mut Vec<WorkerEffect>) {
        for (process, child) in &mut self.children {
            if child.ending.is_none_or(|at| at > now) {
                continue;
            }
            child.ending = Some(now + KILL_PATIENCE);
            let seconds = KILL_PATIENCE.as_secs();
            let text = format!(
                "{process} still runs {seconds} s after it was told to exit; killing it again"
            );
            out.push(WorkerEffect::Notice(Notice { level: Level::Warning, text }));
            out.push(WorkerEffect::Kill(child.launched));
        }
    }
}
