//! The graph as plain data, and the methods with which others read it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::common::collect::CollectMap;
use crate::id::{ChannelId, ProcessorId, TaskId};

/// A job's graph. Processors and edges are identified by their places in the lists.
///
/// A graph can come from anywhere, so its methods work for every content.
/// [`validate`](super::validate::validate) checks whether it can run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Graph {
    /// The job's name.
    pub name: String,
    /// Groups into which keys are divided, fixed with the app's first epoch.
    pub key_groups: u32,
    /// The nodes.
    pub processors: Vec<Processor>,
    /// The streams between them.
    pub edges: Vec<Edge>,
}

/// A node of the graph: fused operators, which run as one or more equal tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Processor {
    /// The stable name. It identifies the processor's state across versions of the job.
    pub uid: String,
    /// What it does with streams.
    pub kind: Kind,
    /// The names of the fused operators, in the order in which records pass them.
    pub operators: Vec<String>,
    /// The number of its tasks.
    pub parallelism: u32,
    /// Its input ports.
    pub inputs: Vec<Port>,
    /// Its output ports.
    pub outputs: Vec<Port>,
}

/// What a processor does with streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// Begins streams.
    Source,
    /// Reads and writes streams.
    Operator,
    /// Ends streams.
    Sink,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Source => "source",
            Self::Operator => "operator",
            Self::Sink => "sink",
        })
    }
}

/// The name of the output for records that came too late. A job need not read it.
pub(crate) const LATE_OUTPUT: &str = "late";
/// The input of a processor at which the changes of its table arrive.
pub(crate) const TABLE_INPUT: u32 = 1;

/// Where an edge begins or ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    /// Its name, for people.
    pub name: String,
    /// The name of the record type.
    pub record: String,
}

/// A stream from an output of a processor to an input of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The processor that writes it.
    pub from: ProcessorId,
    /// The place of the port among the writer's outputs.
    pub output: u32,
    /// The processor that reads it.
    pub to: ProcessorId,
    /// The place of the port among the reader's inputs.
    pub input: u32,
    /// Which task gets which record.
    pub partitioner: Partitioner,
    /// True if each record carries its event time.
    pub timed: bool,
}

impl Edge {
    /// The pairs of tasks that its channels connect if it has this many senders and receivers:
    /// (sender's index, receiver's index).
    ///
    /// Every sender is connected to every receiver, with two exceptions: `Forward` connects only
    /// equal indexes, and `Global` connects only to the first receiver.
    pub fn channels(
        &self,
        senders: u32,
        receivers: u32,
    ) -> impl Iterator<Item = (u32, u32)> + use<> {
        let partitioner = self.partitioner.clone();
        (0..senders)
            .flat_map(move |from| partitioner.receivers(from, receivers).map(move |to| (from, to)))
    }
}

/// Every pair of tasks that a channel of these edges joins, as (sender, receiver). `tasks` says how
/// many tasks a processor has.
pub(crate) fn joined_tasks(
    edges: &[Edge],
    tasks: impl Fn(ProcessorId) -> u32,
) -> impl Iterator<Item = (TaskId, TaskId)> {
    edges.iter().flat_map(move |edge| {
        edge.channels(tasks(edge.from), tasks(edge.to)).map(|(from, to)| {
            let from = TaskId { processor: edge.from, index: from };
            (from, TaskId { processor: edge.to, index: to })
        })
    })
}

/// Adds everything that these processors write to or read from, directly or through others.
pub(crate) fn add_connected(edges: &[Edge], found: &mut BTreeSet<ProcessorId>) {
    loop {
        let before = found.len();
        for edge in edges {
            if found.contains(&edge.from) || found.contains(&edge.to) {
                found.extend([edge.from, edge.to]);
            }
        }
        if found.len() == before {
            return;
        }
    }
}

/// The processors whose records can reach a processor.
pub(crate) fn upstream(edges: &[Edge], processor: ProcessorId) -> BTreeSet<ProcessorId> {
    let (mut found, mut next) = (BTreeSet::new(), Vec::from([processor]));
    while let Some(processor) = next.pop() {
        let readable = edges.iter().filter(|edge| edge.to == processor).map(|edge| edge.from);
        next.extend(readable.filter(|from| found.insert(*from)));
    }
    found
}

/// The processors that decide the event time of a processor. A table has no part in it.
pub(crate) fn timed_upstream(edges: &[Edge], processor: ProcessorId) -> BTreeSet<ProcessorId> {
    let edges: Vec<Edge> = edges.iter().filter(|it| it.input != TABLE_INPUT).cloned().collect();
    upstream(&edges, processor)
}

/// How a stream chooses the task that gets a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Partitioner {
    /// The task with the same index. Both sides have the same parallelism.
    Forward,
    /// The task to which the key's group belongs.
    Hash,
    /// One task after the other.
    Rebalance,
    /// Every task.
    Broadcast,
    /// The first task.
    Global,
    /// The task that the function of this name returns.
    Custom(String),
}

impl Partitioner {
    /// The tasks to which a sender is connected, if there are this many receivers.
    pub(crate) fn receivers(&self, from: u32, receivers: u32) -> Range<u32> {
        match self {
            Self::Forward => from.min(receivers)..from.saturating_add(1).min(receivers),
            Self::Global => 0..receivers.min(1),
            _ => 0..receivers,
        }
    }

    /// True if it computes the number of the task from each record. All readers of such a stream
    /// have the same number of tasks.
    pub(super) const fn names_a_task(&self) -> bool {
        matches!(self, Self::Hash | Self::Custom(_))
    }
}

impl fmt::Display for Partitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forward => f.write_str("forward"),
            Self::Hash => f.write_str("hash"),
            Self::Rebalance => f.write_str("rebalance"),
            Self::Broadcast => f.write_str("broadcast"),
            Self::Global => f.write_str("global"),
            Self::Custom(name) => write!(f, "custom {name}"),
        }
    }
}

/// Processors that feed each other: each feeds the next, and the last feeds the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cycle(pub Vec<ProcessorId>);

/// Comes before the encoding in the digest. So graphs of another layout never have the digest of an
/// old one.
const DIGEST_VERSION: u8 = 1;

impl Graph {
    /// The processor with this id.
    #[must_use]
    pub fn processor(&self, id: ProcessorId) -> Option<&Processor> {
        self.processors.get(id.0 as usize)
    }

    /// Every processor with its id.
    pub fn with_ids(&self) -> impl Iterator<Item = (ProcessorId, &Processor)> {
        (0..).map(ProcessorId).zip(&self.processors)
    }

    /// The id of the processor with this uid.
    #[must_use]
    pub fn find(&self, uid: &str) -> Option<ProcessorId> {
        self.with_ids().find(|(_, processor)| processor.uid == uid).map(|(id, _)| id)
    }

    /// The name of a processor in messages: its uid, or its id if it has none.
    #[must_use]
    pub fn name_of(&self, id: ProcessorId) -> String {
        match self.processor(id) {
            Some(processor) if !processor.uid.is_empty() => processor.uid.clone(),
            _ => alloc::format!("#{}", id.0),
        }
    }

    /// The edge at this place. The ids of its channels contain this number.
    #[must_use]
    pub fn edge(&self, edge: u32) -> Option<&Edge> {
        self.edges.get(edge as usize)
    }

    /// The edges that a processor reads, each with its place in the graph.
    pub fn inputs_of(&self, id: ProcessorId) -> impl Iterator<Item = (u32, &Edge)> {
        (0..).zip(&self.edges).filter(move |(_, edge)| edge.to == id)
    }

    /// The edges that a processor writes, each with its place in the graph.
    pub fn outputs_of(&self, id: ProcessorId) -> impl Iterator<Item = (u32, &Edge)> {
        (0..).zip(&self.edges).filter(move |(_, edge)| edge.from == id)
    }

    /// True if another processor reads the late records of this one.
    #[must_use]
    pub fn reads_late(&self, id: ProcessorId) -> bool {
        let port = |edge: &Edge| self.processor(id)?.outputs.get(edge.output as usize);
        self.outputs_of(id).any(|(_, edge)| port(edge).is_some_and(|it| it.name == LATE_OUTPUT))
    }

    /// The pairs of tasks that the channels of an edge connect: (sender's index, receiver's index).
    /// Empty if a processor is missing.
    pub(crate) fn channels_of_edge(&self, edge: &Edge) -> impl Iterator<Item = (u32, u32)> + use<> {
        let parallelism = |id| self.processor(id).map_or(0, |processor| processor.parallelism);
        edge.channels(parallelism(edge.from), parallelism(edge.to))
    }

    /// Every channel, in the order of the edges.
    pub fn channels(&self) -> impl Iterator<Item = ChannelId> {
        (0..).zip(&self.edges).flat_map(|(number, edge)| {
            self.channels_of_edge(edge).map(move |(from, to)| ChannelId { edge: number, from, to })
        })
    }

    /// Every pair of tasks that a channel joins, as (sender, receiver).
    pub(crate) fn joined_tasks(&self) -> impl Iterator<Item = (TaskId, TaskId)> {
        joined_tasks(&self.edges, move |id| self.processor(id).map_or(0, |it| it.parallelism))
    }

    /// Every task, processor by processor.
    pub fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.with_ids().flat_map(|(id, processor)| {
            (0..processor.parallelism).map(move |index| TaskId { processor: id, index })
        })
    }

    /// The processors, each after those that feed it. If several orders are possible, lower ids
    /// come first. Edges with an unknown end are ignored.
    ///
    /// # Errors
    /// A [`Cycle`] if processors feed each other.
    pub fn topological_order(&self) -> Result<Vec<ProcessorId>, Cycle> {
        self.order_without(&BTreeSet::new())
    }

    /// Cycles that have no processor in common. If the graph has any cycle, there is at least one.
    #[must_use]
    pub fn cycles(&self) -> Vec<Cycle> {
        let mut skipped = BTreeSet::new();
        let mut cycles = Vec::new();
        while let Err(cycle) = self.order_without(&skipped) {
            skipped.extend(cycle.0.iter().copied());
            cycles.push(cycle);
        }
        cycles
    }

    fn order_without(&self, skipped: &BTreeSet<ProcessorId>) -> Result<Vec<ProcessorId>, Cycle> {
        let known = |id| self.processor(id).is_some() && !skipped.contains(&id);
        let mut waits_for: BTreeMap<ProcessorId, usize> =
            self.with_ids().filter(|(id, _)| known(*id)).map(|(id, _)| (id, 0)).collect_map();
        let mut readers: BTreeMap<ProcessorId, Vec<ProcessorId>> = BTreeMap::new();
        for edge in self.edges.iter().filter(|edge| known(edge.from) && known(edge.to)) {
            readers.entry(edge.from).or_default().push(edge.to);
            *waits_for.entry(edge.to).or_default() += 1;
        }
        let mut ready: BTreeSet<ProcessorId> =
            waits_for.iter().filter(|(_, count)| **count == 0).map(|(id, _)| *id).collect();
        let mut order = Vec::with_capacity(waits_for.len());
        while let Some(id) = ready.pop_first() {
            waits_for.remove(&id);
            order.push(id);
            for reader in readers.get(&id).into_iter().flatten() {
                if let Some(count) = waits_for.get_mut(reader) {
                    *count -= 1;
                    if *count == 0 {
                        ready.insert(*reader);
                    }
                }
            }
        }
        if waits_for.is_empty() { Ok(order) } else { Err(self.cycle_among(&waits_for)) }
    }

    /// A cycle among processors that all wait for another one of them.
    fn cycle_among(&self, waiting: &BTreeMap<ProcessorId, usize>) -> Cycle {
        let mut feeder = BTreeMap::new();
        for edge in &self.edges {
            if waiting.contains_key(&edge.from) && waiting.contains_key(&edge.to) {
                feeder.entry(edge.to).or_insert(edge.from);
            }
        }
        // Goes up the stream until a processor is reached twice. This must happen, because each of
        // them has an input from another one.
        let mut path: Vec<ProcessorId> = Vec::new();
        let mut at = waiting.keys().next().copied();
        while let Some(id) = at {
            if let Some(first) = path.iter().position(|seen| *seen == id) {
                path.drain(..first);
                break;
            }
            path.push(id);
            at = feeder.get(&id).copied();
        }
        path.reverse();
        let lowest = path.iter().enumerate().min_by_key(|(_, id)| **id).map_or(0, |(at, _)| at);
        path.rotate_left(lowest);
        Cycle(path)
    }

    /// The same for equal graphs, on every machine and in every process: xxh3 over the encoding.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut bytes = alloc::vec![DIGEST_VERSION];
        bytes.extend(postcard::to_vec(self).expect("lists and numbers always encode"));
        xxh3_64(&bytes)
    }
}
