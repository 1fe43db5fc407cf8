//! What is collected while a job is described: processors, edges, and the model.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;

use crate::api::operator::StateScope;
use crate::api::record::{Record, type_name};
use crate::common::collect::CollectMap;
use crate::common::dag::{
    Edge, Graph, GraphWarning, Kind, Partitioner, Port, Processor, TABLE_INPUT,
};
use crate::dataplane::flow::logic::{Factory, Logic, TaskInfo};
use crate::dsl::app::{RecordType, SinkInfo, SourceInfo};
use crate::dsl::checks::StreamFacts;
pub use crate::dsl::error::JobError;
use crate::dsl::model::{Model, ModelNode, ModelOp};
use crate::dsl::sequential::OrderedSource;
use crate::dsl::stream::port;
use crate::dsl::table::DraftTable;
use crate::id::ProcessorId;

pub(crate) type SharedBuilder = Rc<RefCell<JobBuilder>>;

#[derive(Default)]
pub(crate) struct JobBuilder {
    pub(crate) parallelism: u32,
    pub(super) slots: Vec<Option<(Processor, Factory)>>,
    edges: Vec<DraftEdge>,
    pub(crate) sources: Vec<SourceInfo>,
    pub(crate) sinks: Vec<SinkInfo>,
    /// With `--replace-rows`, the places of the sinks that follow it.
    pub(super) replaced_places: Option<Vec<String>>,
    /// Only a test has one.
    pub(super) replacer: Option<Rc<dyn super::Replacer>>,
    pub(crate) records: Vec<RecordType>,
    pub(crate) states: Vec<(ProcessorId, StateScope)>,
    pub(crate) model: Model,
    pub(crate) errors: Vec<JobError>,
    pub(crate) warnings: Vec<GraphWarning>,
    /// For the last processor of an operator, an earlier one that has as many tasks.
    pub(crate) same_parallelism: BTreeMap<ProcessorId, ProcessorId>,
    /// The tables of processors.
    pub(crate) tables: BTreeMap<ProcessorId, DraftTable>,
    /// The sources whose records have an order.
    pub(super) sequential: BTreeMap<ProcessorId, OrderedSource>,
    /// The processors that have one task, so that they keep the order of such a source.
    pub(super) in_order: BTreeSet<ProcessorId>,
    /// The complete processors whose number of tasks was set.
    pub(super) with_own_parallelism: BTreeSet<ProcessorId>,
    /// The operators whose records replace rows in a sink, with no state between.
    pub(super) before_upserts: BTreeSet<String>,
    /// The uids of the processors that ask a service.
    pub(super) asking: Vec<String>,
    /// The processors that compare event times, also without watermarks.
    pub(super) time_readers: Vec<ProcessorId>,
    /// The indexes in the model of the operators that set event times.
    pub(super) sets_times: BTreeSet<usize>,
    pub(super) facts: StreamFacts,
    /// The names that the author has given to operators.
    pub(crate) given: BTreeSet<String>,
    names: BTreeSet<String>,
}

/// How records reach a processor.
#[derive(Clone, Debug)]
pub(crate) struct UpstreamLink {
    pub(crate) from: ProcessorId,
    pub(crate) output: u32,
    pub(crate) connect: EdgeChoice,
}

/// How an edge chooses among its channels, as far as the author has set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EdgeChoice {
    /// Forward if both sides have the same parallelism, otherwise in turn.
    Auto,
    Chosen(Partitioner),
}

#[derive(Debug)]
struct DraftEdge {
    upstream: UpstreamLink,
    to: ProcessorId,
    input: u32,
    timed: bool,
    /// Its records have event times, which it carries only if it is `timed`.
    has_times: bool,
}

/// A processor that is being described.
#[derive(Clone, Debug)]
pub(crate) struct DraftProcessor {
    pub(crate) id: ProcessorId,
    pub(crate) uid: String,
    pub(crate) kind: Kind,
    pub(crate) operators: Vec<String>,
    pub(crate) input: Option<Port>,
    pub(crate) extra: Vec<Port>,
    pub(crate) upstream: Vec<UpstreamLink>,
    /// The operators of the chain whose dead letters have an output port of their own.
    pub(crate) dead_letters: Vec<(String, u32)>,
    pub(crate) parallelism: Option<u32>,
    pub(crate) timed: bool,
    /// Its records may have event times.
    pub(crate) has_times: bool,
    /// The job has said that no record replaces another one for the next operator.
    pub(crate) is_append_only: bool,
    /// The index of the stream in the model.
    pub(crate) node: (usize, u32),
}

impl DraftProcessor {
    /// Sends all records to one task, also after the processors before it were scaled.
    pub(crate) fn make_global(&mut self) {
        self.parallelism = Some(1);
        self.upstream
            .iter_mut()
            .for_each(|it| it.connect = EdgeChoice::Chosen(Partitioner::Global));
    }

    /// A processor that reads this stream of `T`, and has no operators yet.
    pub(crate) fn reader<T: Record>(
        &self,
        id: ProcessorId,
        uid: String,
        upstream: Vec<UpstreamLink>,
    ) -> Self {
        Self {
            id,
            uid,
            kind: Kind::Operator,
            operators: Vec::new(),
            input: Some(port::<T>("in")),
            extra: Vec::new(),
            dead_letters: Vec::new(),
            upstream,
            parallelism: None,
            timed: self.timed,
            has_times: self.has_times,
            is_append_only: false,
            node: self.node,
        }
    }
}

impl JobBuilder {
    pub(crate) fn new(parallelism: u32) -> Self {
        Self { parallelism, ..Self::default() }
    }

    /// Reserves a name for an operator that reads the stream `before`; a source reads none.
    pub(crate) fn claim(&mut self, name: &str, before: Option<(usize, u32)>) {
        self.given.insert(name.to_string());
        if self.names.insert(name.to_string()) {
            return;
        }
        let nodes = &self.model.nodes;
        let index = |before: Option<(usize, u32)>| match before {
            Some((node, _)) => alloc::format!("behind `{}`", nodes[node].name),
            None => "as a source".to_string(),
        };
        let first = nodes.iter().find(|node| node.name == name);
        let first = first.map(|node| index(node.inputs.first().copied()));
        let first = first.unwrap_or_else(|| "that Gear has added".to_string());
        let both = alloc::format!("`{name}`, one {first} and one {}", index(before));
        self.errors.push(JobError::DuplicateName(both));
    }

    /// A free name for a processor that its author did not name.
    pub(crate) fn invent(&mut self, wish: &str) -> String {
        let mut name = wish.to_string();
        let mut number = 1;
        while !self.names.insert(name.clone()) {
            number += 1;
            name = alloc::format!("{wish}-{number}");
        }
        name
    }

    pub(crate) fn reserve(&mut self) -> ProcessorId {
        self.slots.push(None);
        ProcessorId(self.slots.len() as u32 - 1)
    }

    /// Calls `prepare` for each new task of a processor, with what only the whole graph shows.
    pub(super) fn prepare_tasks(
        &mut self,
        processor: ProcessorId,
        prepare: impl Fn(&mut dyn Logic, &TaskInfo) + Send + Sync + 'static,
    ) {
        let Some((_, make)) = &mut self.slots[processor.0 as usize] else { return };
        let inner = Arc::clone(make);
        *make = Arc::new(move |task, outputs| {
            let mut logic = inner(task, outputs);
            prepare(&mut *logic, task);
            logic
        });
    }

    /// Tells the tasks of all sources of `--replace-rows`. Returns the places that they replace.
    pub(super) fn prepare_first_copy(&mut self) -> Vec<String> {
        for index in 0..self.sources.len() {
            self.prepare_tasks(self.sources[index].processor, |logic, _| logic.begin_first_copy());
        }
        self.replaced_places.take().unwrap_or_default()
    }

    pub(crate) fn node(
        &mut self,
        name: &str,
        inputs: Vec<(usize, u32)>,
        reads: String,
        op: ModelOp,
    ) -> (usize, u32) {
        let name = name.to_string();
        let node = ModelNode { name, inputs, reads, op, dead_letters: None, part_of: None };
        self.model.nodes.push(node);
        (self.model.nodes.len() - 1, 0)
    }

    /// Adds the node of a join whose deletions a further node takes out. That one has the `name`.
    pub(crate) fn pairs_node(
        &mut self,
        name: &str,
        inputs: Vec<(usize, u32)>,
        reads: String,
        join: ModelOp,
    ) -> (usize, u32) {
        let node = self.node(&[name, ".pairs"].concat(), inputs, reads, join);
        self.model.nodes[node.0].part_of = Some(name.to_string());
        node
    }

    /// Notes that an operator reads these records.
    pub(crate) fn reads<T: Record>(&mut self) {
        self.records.push(RecordType { name: type_name::<T>(), fields: T::type_fields });
    }

    /// Begins a processor whose first operator is `name`. `before` is the end of the stream that it
    /// reads, and `upstream` says how the records reach it.
    pub(crate) fn operator<T: Record>(
        &mut self,
        name: &str,
        op: ModelOp,
        upstream: Vec<UpstreamLink>,
        before: &DraftProcessor,
    ) -> DraftProcessor {
        self.claim(name, Some(before.node));
        self.reads::<T>();
        // An operator written by hand can give times to its records.
        let has_times = before.has_times || matches!(op, ModelOp::Opaque);
        let node = self.node(name, Vec::from([before.node]), type_name::<T>(), op);
        let draft = before.reader::<T>(self.reserve(), name.to_string(), upstream);
        DraftProcessor { operators: Vec::from([name.to_string()]), has_times, node, ..draft }
    }

    /// How records reach a complete processor, apart from the changes of its table.
    pub(super) fn links_to(&self, id: ProcessorId) -> impl Iterator<Item = &UpstreamLink> {
        let edges =
            self.edges.iter().filter(move |edge| edge.to == id && edge.input != TABLE_INPUT);
        edges.map(|edge| &edge.upstream)
    }

    /// A processor since the last key of a stream whose tasks get their records in turn.
    pub(super) fn spread_before(&self, stream: &DraftProcessor) -> Option<String> {
        let tasks = stream.parallelism.unwrap_or(self.parallelism);
        let mut next: Vec<_> = stream.upstream.iter().map(|it| (it, &stream.uid, tasks)).collect();
        let mut found = BTreeSet::new();
        while let Some((upstream, reader, tasks)) = next.pop() {
            let Some((from, _)) = &self.slots[upstream.from.0 as usize] else { continue };
            let is_in_turn = match upstream.connect {
                EdgeChoice::Chosen(Partitioner::Hash) => continue,
                EdgeChoice::Chosen(Partitioner::Rebalance) => true,
                EdgeChoice::Chosen(_) => false,
                EdgeChoice::Auto => from.parallelism != tasks,
            };
            if is_in_turn && tasks > 1 {
                return Some(reader.clone());
            }
            if found.insert(upstream.from) {
                let edges = self.edges.iter().filter(|edge| edge.to == upstream.from);
                next.extend(edges.map(|edge| (&edge.upstream, &from.uid, from.parallelism)));
            }
        }
        None
    }

    /// A node of the model, and all nodes from which it gets records.
    pub(super) fn and_before(&self, node: usize) -> BTreeSet<usize> {
        let (mut found, mut next) = (BTreeSet::new(), Vec::from([node]));
        while let Some(node) = next.pop() {
            if found.insert(node) {
                next.extend(self.model.nodes[node].inputs.iter().map(|(node, _)| *node));
            }
        }
        found
    }

    /// The sources from which a stream gets its records.
    pub(super) fn sources_before(&self, node: usize) -> impl Iterator<Item = &SourceInfo> {
        let nodes = self.and_before(node).into_iter().map(move |node| &self.model.nodes[node]);
        let names = nodes.filter(|node| matches!(node.op, ModelOp::Source)).map(|node| &node.name);
        names.filter_map(move |name| self.sources.iter().find(|source| source.name == *name))
    }

    /// True if a stream never ends, or comes from a server that may always send more.
    pub(super) fn is_live(&self, node: usize) -> bool {
        self.sources_before(node).any(|it| it.connector.discovers() || it.connector.needs_server())
    }

    /// Completes a processor.
    pub(crate) fn finish(&mut self, draft: DraftProcessor, outputs: Vec<Port>, factory: Factory) {
        let DraftProcessor {
            id,
            uid,
            kind,
            operators,
            input,
            upstream,
            parallelism,
            timed,
            has_times,
            node,
            ..
        } = draft;
        self.sources
            .iter_mut()
            .filter(|it| it.processor == id)
            .for_each(|it| it.has_watermarks = timed);
        self.with_own_parallelism.extend(parallelism.map(|_| id));
        let parallelism = parallelism.unwrap_or(self.parallelism);
        if let Some(earlier) = self.same_parallelism.get(&id)
            && let Some((earlier, _)) = &mut self.slots[earlier.0 as usize]
        {
            earlier.parallelism = parallelism;
        }
        // Any operator or sink may read the times that a job has set.
        let timed = timed || !self.and_before(node.0).is_disjoint(&self.sets_times);
        for upstream in upstream {
            self.edges.push(DraftEdge { upstream, to: id, input: 0, timed, has_times });
        }
        let mut inputs: Vec<Port> = input.into_iter().collect();
        if let Some(DraftTable { port, upstream, .. }) = self.tables.get(&id) {
            let (upstream, timed, has_times) = (upstream.clone(), false, false);
            self.edges.push(DraftEdge { upstream, to: id, input: TABLE_INPUT, timed, has_times });
            inputs.push(port.clone());
        }
        let processor = Processor { uid, kind, operators, parallelism, inputs, outputs };
        self.slots[id.0 as usize] = Some((processor, factory));
    }

    /// Gives the first output of a complete processor another name.
    pub(crate) fn name_output(&mut self, id: ProcessorId, name: String) {
        if let Some((processor, _)) = &mut self.slots[id.0 as usize] {
            processor.outputs[0].name = name;
        }
    }

    /// Lets the times of a source without watermarks travel all the way to an operator that reads
    /// them.
    fn carry_times(&mut self) {
        let timed = self.edges.iter().filter(|edge| edge.timed);
        let mut senders: Vec<_> = timed.map(|edge| edge.upstream.from).collect();
        senders.extend(&self.time_readers);
        while let Some(sender) = senders.pop() {
            for edge in self.edges.iter_mut().filter(|it| it.to == sender && it.has_times) {
                senders.extend((!edge.timed).then_some(edge.upstream.from));
                edge.timed = true;
            }
        }
    }

    /// The graph, and what creates its tasks. Leaves out processors that were begun but have no
    /// reader.
    pub(crate) fn graph(mut self, name: &str, key_groups: u32) -> (Graph, Vec<Factory>) {
        self.carry_times();
        let senders = if self.asking.is_empty() { 0 } else { self.slots.len() as u32 };
        for id in (0..senders).map(ProcessorId) {
            let asking = self.asking.clone();
            self.prepare_tasks(id, move |logic, _| logic.outputs().asking.clone_from(&asking));
        }
        let mut numbers = Vec::new();
        let mut processors = Vec::new();
        let mut factories = Vec::new();
        for slot in self.slots {
            numbers.push(slot.is_some().then_some(ProcessorId(processors.len() as u32)));
            if let Some((processor, factory)) = slot {
                processors.push(processor);
                factories.push(factory);
            }
        }
        let number = |id: ProcessorId| numbers[id.0 as usize];
        let mut edges = Vec::new();
        for DraftEdge { upstream, to, input, timed, .. } in self.edges {
            let (Some(from), Some(to)) = (number(upstream.from), number(to)) else { continue };
            let parallelism = |id: ProcessorId| processors[id.0 as usize].parallelism;
            let partitioner = match upstream.connect {
                EdgeChoice::Chosen(partitioner) => partitioner,
                EdgeChoice::Auto if parallelism(from) == parallelism(to) => Partitioner::Forward,
                EdgeChoice::Auto => Partitioner::Rebalance,
            };
            let output = upstream.output;
            edges.push(Edge { from, output, to, input, partitioner, timed });
        }
        (Graph { name: name.to_string(), key_groups, processors, edges }, factories)
    }

    /// The operators whose state has no keys, by their final numbers.
    pub(crate) fn final_states(&self) -> BTreeMap<ProcessorId, StateScope> {
        let is_used = |(id, _): &&(ProcessorId, StateScope)| self.slots[id.0 as usize].is_some();
        let used = self.states.iter().filter(is_used);
        used.map(|(id, scope)| (self.final_number(*id), *scope)).collect_map()
    }

    /// The final number of a processor, after some of them were left out. For one of these, it is a
    /// number that no processor has.
    pub(crate) fn final_number(&self, id: ProcessorId) -> ProcessorId {
        let index = id.0 as usize;
        if self.slots[index].is_none() {
            return ProcessorId(u32::MAX);
        }
        let before = self.slots[..index].iter().filter(|slot| slot.is_some()).count();
        ProcessorId(before as u32)
    }
}
