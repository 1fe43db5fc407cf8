//! The changes of a table keep the order of their input, because one task reads them.
//!
//! Change logs have times in seconds, so the order has to decide between changes of one key and
//! time. With several reading tasks, each record and each row in state would need its place in the
//! input. The operators of the table still run in parallel.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::api::key::Key;
use crate::api::record::Record;
use crate::common::dag::Partitioner;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dsl::builder::{DraftProcessor, EdgeChoice, JobBuilder, JobError, UpstreamLink};
use crate::dsl::chain::Flow;
use crate::dsl::keyed::KeyedStream;
use crate::id::ProcessorId;

/// A source whose records have an order.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrderedSource {
    /// Its place in the model.
    pub(super) node: usize,
    /// One task reads it for a join or a total too, which need the order only to break ties.
    pub(super) breaks_ties: bool,
    pub(super) is_kept: bool,
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF> {
    /// Lets the records reach the next operator in the order of their input, for changes with the
    /// same time. False if that is not possible: the operator then warns at its first tie.
    pub(super) fn keep_order(&mut self) -> bool {
        let (mut builder, draft) = (self.stream.builder.borrow_mut(), &mut self.stream.draft);
        // A source of tables sends all changes in one partition, and the rows of its snapshot tie.
        let is_log =
            builder.sources_before(draft.node.0).map(|it| it.has_timed_snapshot).eq([true]);
        if is_log && self.more.is_none() && builder.spread_before(draft).is_none() {
            return true;
        }
        let path = builder.ordered_path(draft).filter(|path| {
            let breaks_ties = |it| builder.sequential.get(it).is_some_and(|it| it.breaks_ties);
            !path.has_union && path.processors.iter().any(breaks_ties)
        });
        path.filter(|_| self.more.is_none()).map(|path| builder.keep_order(path, draft)).is_some()
    }
}

/// The processors without state through which a stream gets the records of sources with an order.
#[derive(Default)]
struct OrderedPath {
    /// With these sources, and with the stream's own processor.
    processors: BTreeSet<ProcessorId>,
    has_union: bool,
    /// The author wants several tasks in one of them, or has chosen how records get there.
    is_spread: bool,
}

impl JobBuilder {
    /// None if no source with an order comes before a stream, or if one task cannot pass its
    /// records on.
    fn ordered_path(&self, stream: &DraftProcessor) -> Option<OrderedPath> {
        let mut path = OrderedPath::default();
        let upstream: Vec<_> = stream.upstream.iter().collect();
        let is_reached = self.extend_path(&mut path, stream.id, &stream.operators, &upstream);
        let is_spread = path.is_spread || stream.parallelism.is_some_and(|tasks| tasks > 1);
        (is_reached && !is_spread).then_some(path)
    }

    /// Adds a processor to a path if a source with an order reaches it, and returns true then.
    fn extend_path(
        &self,
        path: &mut OrderedPath,
        id: ProcessorId,
        operators: &[String],
        upstream: &[&UpstreamLink],
    ) -> bool {
        if path.processors.contains(&id) {
            return true;
        }
        if operators.iter().any(|name| self.model.has_clock(name)) {
            return false;
        }
        let mut is_reached = self.sequential.contains_key(&id);
        for link in upstream {
            let Some((from, _)) = &self.slots[link.from.0 as usize] else { continue };
            let links: Vec<_> = self.links_to(link.from).collect();
            if self.extend_path(path, link.from, &from.operators, &links) {
                let is_set = self.with_own_parallelism.contains(&link.from);
                let is_chosen = !matches!(
                    link.connect,
                    EdgeChoice::Auto | EdgeChoice::Chosen(Partitioner::Global)
                );
                path.is_spread |= is_chosen || is_set && from.parallelism > 1;
                is_reached = true;
            }
        }
        if is_reached {
            path.has_union |= upstream.len() > 1;
            path.processors.insert(id);
        }
        is_reached
    }

    /// Gives each processor of a path one task, and lets its sources read in order.
    fn keep_order(&mut self, path: OrderedPath, stream: &mut DraftProcessor) {
        stream.parallelism = Some(1);
        for id in path.processors {
            self.sequential.get_mut(&id).into_iter().for_each(|source| source.is_kept = true);
            self.slots[id.0 as usize].iter_mut().for_each(|(it, _)| it.parallelism = 1);
            self.in_order.insert(id);
        }
    }

    /// Every reader that keeps the last record of a key to arrive takes its stream through this.
    /// It keeps the order of the input, or refuses the job if the records can overtake each other.
    pub(super) fn order_changes(&mut self, reader: &str, stream: &mut DraftProcessor) {
        if let Some(path) = self.ordered_path(stream) {
            return self.keep_order(path, stream);
        }
        let why = match (self.spread_before(stream), self.files_before(stream.node.0)) {
            (Some(between), _) => ["the tasks of `", &between, "` get them in turn"].concat(),
            (None, Some(source)) => ["`", source, "` reads its files side by side"].concat(),
            (None, None) => return,
        };
        self.errors.push(JobError::UnorderedChanges { reader: reader.to_string(), why });
    }

    /// Notes a sink that keeps the last record of a key, and the operators without state in front
    /// of its input `node`. A record that one of them replays would come behind newer ones.
    pub(super) fn note_upsert(&mut self, sink: &str, node: usize) {
        self.before_upserts.insert(sink.to_string());
        let (mut next, mut seen) = (Vec::from([node]), BTreeSet::new());
        while let Some(index) = next.pop() {
            let node = &self.model.nodes[index];
            if !self.model.has_clock(&node.name) && seen.insert(index) {
                self.before_upserts.insert(node.operator().to_string());
                next.extend(node.inputs.iter().map(|(input, _)| *input));
            }
        }
    }

    /// Tells all tasks which operators must not replay.
    pub(super) fn prepare_upserts(&mut self) {
        let operators = alloc::sync::Arc::new(core::mem::take(&mut self.before_upserts));
        for id in (0..self.slots.len() as u32).map(ProcessorId).filter(|_| !operators.is_empty()) {
            let operators = operators.clone();
            self.prepare_tasks(id, move |logic, _| {
                logic.outputs().before_upserts = operators.clone()
            });
        }
    }

    /// A source with an order from which records come here without passing an operator with state,
    /// whose results have an order of their own.
    fn files_before(&self, node: usize) -> Option<&str> {
        let (mut next, nodes) = (Vec::from([node]), &self.model.nodes);
        let mut seen = BTreeSet::new();
        while let Some(node) = next.pop() {
            if self.sequential.values().any(|it| it.node == node && !it.is_kept) {
                return Some(&nodes[node].name);
            }
            if !self.model.has_clock(&nodes[node].name) && seen.insert(node) {
                next.extend(nodes[node].inputs.iter().map(|(input, _)| *input));
            }
        }
        None
    }

    /// The next processor that reads only streams which are kept in order, and would get their
    /// records in turn.
    fn next_in_order(&self) -> Option<ProcessorId> {
        (0..self.slots.len() as u32).map(ProcessorId).find(|id| {
            let is_kept = |it: &UpstreamLink| {
                it.connect == EdgeChoice::Auto && self.in_order.contains(&it.from)
            };
            !self.in_order.contains(id)
                && !self.with_own_parallelism.contains(id)
                && self.links_to(*id).next().is_some()
                && self.links_to(*id).all(is_kept)
        })
    }

    /// Tells the tasks of the sources whose order is kept. Their other readers get one task too, or
    /// they would lose the order that each file had before.
    pub(super) fn prepare_sequential(&mut self) {
        while let Some(id) = self.next_in_order() {
            self.slots[id.0 as usize].iter_mut().for_each(|(it, _)| it.parallelism = 1);
            self.in_order.insert(id);
        }
        let kept = self.sequential.iter().filter(|(_, source)| source.is_kept);
        for source in kept.map(|(source, _)| *source).collect::<Vec<_>>() {
            self.prepare_tasks(source, |logic, task| logic.keep_order(task.parallelism));
        }
    }
}
