//! Chooses the worker that runs a process, or explains why the process waits.
//!
//! This module decides which workers are possible, by the same rules for every strategy: labels,
//! resources and priorities. A [`Strategy`] then chooses the best of them, and users can add their
//! own. The same workers and requests give the same result, whatever the order of the workers.

mod explain;
#[cfg(test)]
mod properties;
mod strategies;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;

#[doc(inline)]
pub use crate::id::{AppId, NodeId};
#[doc(inline)]
pub use crate::protocol::control::Resources;
pub use strategies::{LocalityFirst, Pack, Spread};

/// Most processes on a worker. Each is a process of the operating system with its own connections,
/// and each report names all of them.
pub const PROCESSES_PER_WORKER_MAX: u32 = 1_024;

/// A worker, as the scheduler sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// Its node.
    pub node: NodeId,
    /// All resources that it offers.
    pub capacity: Resources,
    /// The resources of its processes. This is more than the capacity if the capacity was reduced.
    pub used: Resources,
    /// The labels that its operator has set.
    pub labels: BTreeMap<String, String>,
    /// The number of its processes, by app.
    pub processes: BTreeMap<AppId, u32>,
    /// Binaries that its node has, by their identifiers.
    pub binaries: BTreeSet<Vec<u8>>,
    /// True if it is drained, and gets no more processes.
    pub drains: bool,
}

impl Candidate {
    /// The resources that are not in use.
    #[must_use]
    pub fn free(&self) -> Resources {
        difference(self.capacity, self.used)
    }

    /// The number of processes of all apps.
    #[must_use]
    pub fn process_count(&self) -> u32 {
        self.processes.values().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Adds a process of an app.
    pub fn occupy(&mut self, app: AppId, resources: Resources) {
        self.used = sum(self.used, resources);
        let count = self.processes.entry(app).or_default();
        *count = count.saturating_add(1);
    }

    fn has_labels(&self, request: &Request) -> bool {
        request.labels.iter().all(|(name, value)| self.labels.get(name) == Some(value))
    }

    /// True if the request could run here if the worker were empty.
    pub(crate) fn could_ever_run(&self, request: &Request) -> bool {
        !self.drains && self.has_labels(request) && covers(self.capacity, request.resources)
    }

    pub(crate) fn has_room(&self, request: &Request) -> bool {
        !self.drains
            && covers(self.free(), request.resources)
            && self.process_count() < PROCESSES_PER_WORKER_MAX
    }
}

/// True if both slots and memory suffice.
#[must_use]
pub fn covers(offered: Resources, needed: Resources) -> bool {
    offered.slots >= needed.slots && offered.memory >= needed.memory
}

/// The resources of both together.
pub(crate) fn sum(one: Resources, other: Resources) -> Resources {
    Resources {
        slots: one.slots.saturating_add(other.slots),
        memory: one.memory.saturating_add(other.memory),
    }
}

/// What is left of the first resources without the others. Nothing is less than 0.
pub(crate) fn difference(one: Resources, other: Resources) -> Resources {
    Resources {
        slots: one.slots.saturating_sub(other.slots),
        memory: one.memory.saturating_sub(other.memory),
    }
}

/// Processes of an app that need workers. All of them are alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The app.
    pub app: AppId,
    /// The number of processes.
    pub count: u32,
    /// The resources of each process.
    pub resources: Resources,
    /// Labels that their workers must have.
    pub labels: BTreeMap<String, String>,
    /// Identifies the binary that they run.
    pub binary: Vec<u8>,
    /// The name of the strategy.
    pub strategy: String,
    /// If there is not enough room for all requests, the one with the higher priority goes first.
    /// Among equal ones, the older app does.
    pub priority: i32,
    /// Workers that are used only if no other has room, because something has failed there.
    pub avoid: BTreeSet<NodeId>,
    /// How many bytes of the job's input each node has on its disks. Nodes without an entry have
    /// none, or it is not known.
    pub input: BTreeMap<NodeId, u64>,
}

/// The result of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The workers for the processes that were placed, one for each process.
    pub placed: Vec<NodeId>,
    /// Why the other processes wait, in words; none if all were placed.
    pub waiting: Option<String>,
}

/// How well a worker suits a process. The lowest cost is best. The first number counts most.
pub type Cost = [u64; 4];

/// Chooses the best of the workers that can run a process.
///
/// A strategy sees one worker at a time, including the processes that were just placed there. Two
/// calls with the same arguments have to return the same cost, so that the result depends on
/// nothing else.
pub trait Strategy: Send + Sync {
    /// The name by which apps choose it.
    fn name(&self) -> &str;

    /// The cost of a worker. Among workers with the same cost, the one with the lowest id is
    /// chosen.
    fn cost(&self, request: &Request, worker: &Candidate) -> Cost;
}

/// Knows the strategies, and chooses the workers for all requests.
#[derive(Clone)]
pub struct Scheduler {
    strategies: Vec<Arc<dyn Strategy>>,
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}

/// Two schedulers are equal if their strategies have the same names.
impl PartialEq for Scheduler {
    fn eq(&self, other: &Self) -> bool {
        self.names().eq(other.names())
    }
}

impl Eq for Scheduler {}

impl Default for Scheduler {
    fn default() -> Self {
        Self { strategies: alloc::vec![Arc::new(Spread), Arc::new(Pack), Arc::new(LocalityFirst)] }
    }
}

impl Scheduler {
    /// Adds a strategy. Every master has to have it. It replaces a strategy with the same name.
    pub fn add(&mut self, strategy: Arc<dyn Strategy>) {
        self.strategies.retain(|it| it.name() != strategy.name());
        self.strategies.push(strategy);
    }

    /// The names of the strategies.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.strategies.iter().map(|it| it.name())
    }

    /// Places as many processes as possible, and explains why the others wait. The answers are in
    /// the order of the requests. They never use more of a worker than is free.
    ///
    /// A request that waits reserves every worker that could ever run it: requests of lower
    /// priority cannot use it. Otherwise small apps would starve a large one. Requests of the same
    /// priority are not affected.
    ///
    /// # Panics
    /// If a worker is given twice.
    #[must_use]
    #[inline]
    pub fn place(&self, mut workers: Vec<Candidate>, requests: &[Request]) -> Vec<Answer> {
        workers.sort_by_key(|worker| worker.node);
        let distinct = workers.windows(2).all(|pair| pair[0].node < pair[1].node);
        assert!(distinct, "a worker is offered once");
        self.fill(&mut workers, requests)
    }

    /// Like [`Self::place`], and adds the processes to the workers. These have to be in the order
    /// of their nodes.
    #[inline]
    pub(crate) fn fill(&self, workers: &mut [Candidate], requests: &[Request]) -> Vec<Answer> {
        let mut turns: Vec<_> = (0..requests.len()).collect();
        turns.sort_by_key(|at| (Reverse(requests[*at].priority), requests[*at].app));
        let mut answers = alloc::vec![Answer::default(); requests.len()];
        let mut held: Vec<&Request> = Vec::new();
        for at in turns {
            let request = &requests[at];
            let Some(strategy) = self.strategies.iter().find(|it| it.name() == request.strategy)
            else {
                let waiting = (request.count > 0).then(|| self.unknown(&request.strategy));
                answers[at].waiting = waiting;
                continue;
            };
            answers[at] = meet(workers, &held, request, &**strategy);
            if answers[at].waiting.is_some() {
                held.push(request);
            }
        }
        answers
    }

    /// Why nothing is placed if the strategy is unknown.
    #[must_use]
    pub fn unknown(&self, strategy: &str) -> String {
        let names: Vec<_> = self.names().collect();
        format!("no strategy is called `{strategy}`; there are: {}", names.join(", "))
    }
}

/// Places as many processes of a request as there is room for. The requests in `held` are already
/// waiting.
fn meet(
    workers: &mut [Candidate],
    held: &[&Request],
    request: &Request,
    strategy: &dyn Strategy,
) -> Answer {
    let holder = |worker: &Candidate| {
        let mut higher = held.iter().filter(|it| it.priority > request.priority);
        higher.find(|it| worker.could_ever_run(it)).copied()
    };
    let mut answer = Answer::default();
    while answer.placed.len() < request.count as usize {
        let possible = workers.iter_mut().filter(|worker| {
            worker.has_labels(request) && worker.has_room(request) && holder(worker).is_none()
        });
        let best = possible.min_by_key(|worker| {
            (request.avoid.contains(&worker.node), strategy.cost(request, worker))
        });
        let Some(best) = best else {
            answer.waiting = Some(explain::waiting(workers, request, holder));
            break;
        };
        best.occupy(request.app, request.resources);
        answer.placed.push(best.node);
    }
    answer
}
