//! Refuses a job whose results would be wrong, or would never come, as far as its graph shows that.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::sync::atomic::Ordering;

use crate::common::dag::{Graph, GraphWarning, LATE_OUTPUT, Partitioner};
use crate::dataplane::flow::operators::join::interval::Partners;
use crate::dataplane::flow::operators::window::Spans;
use crate::dataplane::flow::operators::window::gaps::Bounds;
use crate::dsl::app::SourceInfo;
use crate::dsl::builder::{DraftProcessor, EdgeChoice, JobBuilder, JobError, UpstreamLink};
use crate::dsl::model::{Model, ModelNode, ModelOp};
use crate::time::Duration;

/// What the checks know about the streams of a job, beyond its model. The numbers are indexes in
/// that model.
#[derive(Default)]
pub(super) struct StreamFacts {
    half_timed: Vec<HalfTimed>,
    /// The streams whose event time does not move before they end.
    standing: BTreeSet<usize>,
    /// The operators that wait for the event time of a stream, each with that stream.
    waiting: Vec<(String, usize)>,
    /// The operators that emit the value of a key after each record, as far as the model does not
    /// know what they do.
    updating: BTreeSet<usize>,
    /// The operators without state that pass on one record for each, so they choose among none.
    pub(super) one_to_one: BTreeSet<usize>,
    /// The aggregates that need not ever emit their values.
    pub(super) silent: BTreeSet<usize>,
    /// The streams without event time that a union with a timed one has made part of it.
    pub(super) timeless: BTreeSet<usize>,
    /// The operators that change event times behind a source with watermarks.
    pub(super) changes_times: BTreeSet<usize>,
}

/// A union of which only one side has watermarks.
struct HalfTimed {
    /// Its index in the model.
    union: usize,
    /// The name of the stream without watermarks, and its index in the model.
    without: (String, usize),
}

impl JobBuilder {
    /// Notes that a union has watermarks only on one side: `without` is the other one.
    pub(crate) fn note_half_timed(&mut self, union: (usize, u32), without: (String, usize)) {
        self.facts.half_timed.push(HalfTimed { union: union.0, without });
    }

    /// Refuses an operator that waits for the event time of a stream, if that has none or never
    /// moves. A join is also refused if its own second input has none: it would find no partners.
    pub(crate) fn check_time(&mut self, name: &str, stream: &DraftProcessor, is_join: bool) {
        self.check_watermarks(name, stream, is_join);
        self.facts.waiting.push((name.to_string(), stream.node.0));
    }

    /// As [`Self::check_time`], for an operator whose results do not wait for the watermarks.
    pub(crate) fn check_watermarks(&mut self, name: &str, stream: &DraftProcessor, is_join: bool) {
        if !stream.timed {
            self.errors.push(JobError::WindowWithoutTime(name.to_string()));
        }
        let before = self.and_before(stream.node.0);
        for HalfTimed { union, without } in &self.facts.half_timed {
            if !before.contains(union) {
                continue;
            }
            let is_endless = self.endless_source(without.1).is_some();
            let is_refused = is_endless || is_join && *union == stream.node.0;
            let (window, without) = (name.to_string(), without.0.clone());
            let union = self.model.nodes[*union].name.clone();
            if is_refused {
                self.errors.push(JobError::HalfTimed { window, union, without });
            } else {
                self.warnings.push(GraphWarning::HalfTimed { window, union, without });
            }
        }
    }

    /// Notes that the event time of a stream does not move before the stream ends.
    pub(crate) fn note_standing(&mut self, stream: (usize, u32)) {
        self.facts.standing.insert(stream.0);
    }

    /// Refuses the operators that wait for an event time which never moves. Early results can be
    /// all that is wanted of a window, and a job asks for these only after it has made the window.
    pub(super) fn check_standing(&mut self) {
        for (operator, stream) in core::mem::take(&mut self.facts.waiting) {
            let is_early = |node: &ModelNode| match node.op {
                ModelOp::Window { firings, .. } | ModelOp::Sessions { firings, .. } => {
                    firings && node.name == operator
                }
                _ => false,
            };
            let before = self.and_before(stream);
            let mut standing = before.intersection(&self.facts.standing);
            if let Some(source) = standing.find_map(|node| self.endless_source(*node))
                && !self.model.nodes.iter().any(is_early)
            {
                let error = JobError::TimeNeverMoves { operator, source_name: source.to_string() };
                if !self.errors.contains(&error) {
                    self.errors.push(error);
                }
            }
        }
    }

    /// Refuses windows with gaps that the job has not asked for: two times are easily swapped.
    pub(crate) fn check_gaps(&mut self, window: &str, spans: &Spans) {
        if let Spans::Even { windows, allows_gaps: false, .. } = spans
            && windows.size < windows.slide
            && !spans.is_empty()
        {
            let window = window.to_string();
            self.errors.push(JobError::WindowsWithGaps { window });
        }
    }

    /// Refuses a time to live of zero. It can come from an option in which 0 means "never".
    pub(crate) fn check_time_to_live(&mut self, name: &str, after: Duration) {
        if after.as_micros() == 0 {
            let operator = name.to_string();
            self.errors.push(JobError::ForgottenAtOnce { operator });
        }
    }

    /// Refuses an operator with a time to live if its stream has another time than the author
    /// may expect.
    pub(crate) fn check_expiry(&mut self, name: &str, stream: &DraftProcessor) {
        let operator = name.to_string();
        if stream.timed {
            if let Some((union, without)) = self.stopped_at(stream) {
                self.errors.push(JobError::NeverForgotten { operator, union, without });
            }
            return self.facts.waiting.push((name.to_string(), stream.node.0));
        }
        let before = self.and_before(stream.node.0);
        let time = before.intersection(&self.sets_times).next();
        let time = time.map(|node| self.model.nodes[*node].name.clone());
        self.errors.extend(time.map(|time| JobError::ForgottenByClock { operator, time }));
    }

    /// Why timers of event time are not called before the end of the input, and what to do about
    /// it; none if event time moves.
    pub(crate) fn why_timers_wait(&self, stream: &DraftProcessor) -> Option<String> {
        let (why, source) = if stream.timed {
            let (_, without) = self.stopped_at(stream)?;
            (alloc::format!("`{without}` has no watermarks"), "that source, too")
        } else {
            ("its stream has none".to_string(), "the source")
        };
        Some(alloc::format!(
            "{why}, so they are called at the end of the input; call .watermarks(...) after \
             {source}"
        ))
    }

    /// The union that stops the event time of a stream for ever, and its side that has neither
    /// watermarks nor an end.
    fn stopped_at(&self, stream: &DraftProcessor) -> Option<(String, String)> {
        let before = self.and_before(stream.node.0);
        let mut unions = self.facts.half_timed.iter().filter(|it| before.contains(&it.union));
        let stops = unions.find(|it| self.endless_source(it.without.1).is_some())?;
        Some((self.model.nodes[stops.union].name.clone(), stops.without.0.clone()))
    }

    /// Notes that an operator emits the value of a key after each record.
    pub(crate) fn note_updates(&mut self, operator: (usize, u32)) {
        self.facts.updating.insert(operator.0);
    }

    /// Refuses an aggregate that may add up records of which some come more than once.
    pub(crate) fn check_results(&mut self, aggregate: &str, stream: &DraftProcessor) {
        self.check_copies(aggregate, stream);
        if stream.is_append_only {
            return;
        }
        let aggregate = aggregate.to_string();
        if let Some(window) = self.repeated_before(stream.node) {
            self.errors.push(JobError::RepeatedResults { aggregate, window });
        } else if let Some(table) = self.table_before(stream.node) {
            self.errors.push(JobError::ReplacedValues { aggregate, table });
        }
    }

    /// Refuses a total that may not know which record of a key replaces which.
    pub(crate) fn check_total(&mut self, total: &str, stream: &DraftProcessor, by_time: bool) {
        let changes_bounds = |window: &String| {
            let mut nodes = self.model.nodes.iter();
            nodes.any(|node| node.name == *window && matches!(node.op, ModelOp::Sessions { .. }))
        };
        if let Some(window) = self.repeated_before(stream.node).filter(changes_bounds) {
            self.errors.push(JobError::ChangingWindows { total: total.to_string(), window });
        }
        if !by_time && let Some(between) = self.spread_before(stream) {
            let total = total.to_string();
            self.errors.push(JobError::OvertakingRecords { total, between });
        }
    }

    /// Refuses a sink or an aggregate directly behind a broadcast. It also does so if the job
    /// has one task now, because the result is only wrong with more of them.
    pub(crate) fn check_copies(&mut self, operator: &str, stream: &DraftProcessor) {
        let is_copied =
            |it: &UpstreamLink| matches!(it.connect, EdgeChoice::Chosen(Partitioner::Broadcast));
        let is_direct = stream.operators.is_empty() && stream.upstream.iter().any(is_copied);
        if is_direct && stream.parallelism != Some(1) {
            let operator = operator.to_string();
            self.errors.push(JobError::RepeatedRecords { operator });
        }
    }

    /// True if a node emits one record for each that it gets.
    fn passes_all(&self, node: usize) -> bool {
        matches!(self.model.nodes[node].op, ModelOp::Union | ModelOp::InOrder)
            || self.facts.one_to_one.contains(&node)
    }

    /// The operator before a stream whose results replace each other. If an operator between can
    /// leave records out, the author may have chosen among them.
    fn table_before(&self, stream: (usize, u32)) -> Option<String> {
        let (mut found, mut next) = (BTreeSet::new(), Vec::from([stream]));
        while let Some((index, port)) = next.pop() {
            if !found.insert((index, port)) {
                continue;
            }
            let ModelNode { name, inputs, op, .. } = &self.model.nodes[index];
            let is_table = match op {
                _ if self.passes_all(index) => {
                    next.extend(inputs.iter().filter(|_| port == 0));
                    false
                }
                ModelOp::Join { partners, .. } => {
                    // Each record gets only one row of the right input of a join as of a time.
                    let sides = if matches!(partners, Partners::AsOf { .. }) { 1 } else { 2 };
                    let tagged = inputs.iter().flat_map(|both| &self.model.nodes[both.0].inputs);
                    let sides = tagged.take(sides).flat_map(|it| &self.model.nodes[it.0].inputs);
                    next.extend(sides.filter(|_| port == 0));
                    false
                }
                ModelOp::Aggregate { updates, .. } => updates.load(Ordering::Relaxed),
                ModelOp::Changes(_) | ModelOp::Foreign { .. } => true,
                _ => self.facts.updating.contains(&index),
            };
            // The other ports have late records and dead letters.
            if is_table && port == 0 {
                return Some(name.clone());
            }
        }
        None
    }

    /// The windows whose results come to a stream more than once. If each says which one it is, and
    /// an operator follows that can leave records out, the author has chosen among them.
    fn repeated_before(&self, stream: (usize, u32)) -> Option<String> {
        let (mut found, mut next) = (BTreeSet::new(), Vec::from([(stream, true)]));
        while let Some((stream, is_direct)) = next.pop() {
            if !found.insert((stream, is_direct)) {
                continue;
            }
            let ModelNode { name, inputs, op, .. } = &self.model.nodes[stream.0];
            let (firings, lateness) = match op {
                ModelOp::Step(_) | ModelOp::Union | ModelOp::InOrder => {
                    let is_direct = is_direct && self.passes_all(stream.0);
                    next.extend(inputs.iter().map(|input| (*input, is_direct)));
                    continue;
                }
                ModelOp::Window { spans, firings, .. } => (*firings, spans.lateness()),
                ModelOp::Sessions { bounds: Bounds::Gap { lateness, .. }, firings, .. } => {
                    (*firings, *lateness)
                }
                ModelOp::Sessions { firings, .. } => (*firings, Duration::ZERO),
                _ => continue,
            };
            let is_repeated = if firings { is_direct } else { !lateness.is_zero() };
            // The other ports have late records and dead letters.
            if is_repeated && stream.1 == 0 {
                return Some(name.clone());
            }
        }
        None
    }

    /// The source because of which a stream never ends: it waits for more input.
    fn endless_source(&self, node: usize) -> Option<&str> {
        let endless = self.sources_before(node).find(|source| source.is_endless);
        endless.map(|source| source.name.as_str())
    }

    /// Lets a join as of a time do without watermarks of its right input if that is a table: all of
    /// it is there when the job starts, and the join reads it before it gives a result. `both` is
    /// where the two inputs meet.
    pub(crate) fn accept_table(&mut self, both: usize) {
        let Some((right, _)) = self.model.nodes[both].inputs.last().copied() else { return };
        let is_there =
            |source: &SourceInfo| !source.connector.discovers() && source.connector.rewinds();
        if self.sources_before(right).all(is_there) {
            self.facts.half_timed.retain(|it| it.union != both || it.without.1 != right);
        }
    }

    /// Refuses the windows of time that get records without one, which would all be in one window
    /// at the beginning or the end of time.
    pub(super) fn check_timeless(&mut self) {
        let is_of_time = |node: &&ModelNode| {
            matches!(
                node.op,
                ModelOp::Window { .. } | ModelOp::Sessions { bounds: Bounds::Gap { .. }, .. }
            )
        };
        let errors = self.model.nodes.iter().filter(is_of_time).filter_map(|window| {
            let origin = self.timeless_before(window)?.name.clone();
            Some(JobError::RecordsWithoutTime { window: window.name.clone(), origin })
        });
        let errors: Vec<_> = errors.collect();
        self.errors.extend(errors);
    }

    /// The operator whose records reach a window as they are, and have no event time.
    fn timeless_before(&self, window: &ModelNode) -> Option<&ModelNode> {
        let (mut found, mut next) = (BTreeSet::new(), window.inputs.clone());
        while let Some((index, port)) = next.pop() {
            let node = &self.model.nodes[index];
            if !found.insert((index, port)) || port != 0 || self.sets_times.contains(&index) {
                continue;
            }
            let is_final = matches!(node.op, ModelOp::Aggregate { .. }) && node.delays_results();
            // An endless stream without event time is refused because it has no watermarks.
            let ends = || self.endless_source(index).is_none();
            if (is_final || self.facts.timeless.contains(&index)) && ends() {
                return Some(node);
            }
            next.extend(node.inputs.iter().filter(|_| self.passes_all(index)));
        }
        None
    }

    /// Refuses the aggregates whose values never come.
    pub(super) fn check_ends(&mut self) {
        let nodes = self.model.nodes.iter().enumerate();
        let nodes = nodes.filter(|(index, _)| !self.facts.silent.contains(index));
        let waiting = nodes.filter(|(_, node)| match &node.op {
            ModelOp::Aggregate { updates, .. } => !updates.load(Ordering::Relaxed),
            _ => false,
        });
        let errors = waiting.filter_map(|(index, node)| {
            let source_name = self.endless_source(index)?.to_string();
            Some(JobError::NeverEmitted { aggregate: node.name.clone(), source_name })
        });
        let errors: Vec<_> = errors.collect();
        self.errors.extend(errors);
    }
}

/// The operators that are not in the graph because nothing reads their output. `given` are the
/// names that the author has given.
pub(super) fn left_out(model: &Model, given: &BTreeSet<String>, graph: &Graph) -> Vec<String> {
    let running: BTreeSet<&String> =
        graph.processors.iter().flat_map(|processor| &processor.operators).collect();
    let is_left_out = |node: &ModelNode| !running.contains(&node.name);
    // Where a whole chain is left out, only the reader of its last operator is missing.
    let readers = model.nodes.iter().filter(|node| is_left_out(node));
    let read: BTreeSet<usize> =
        readers.flat_map(|node| &node.inputs).map(|(node, _)| *node).collect();
    let last = model.nodes.iter().enumerate().filter(|(index, node)| {
        given.contains(&node.name) && is_left_out(node) && !read.contains(index)
    });
    last.map(|(_, node)| node.name.clone()).collect()
}

/// An error for each output whose records no operator reads and no quarantine keeps.
pub(super) fn unread_outputs(model: &Model, graph: &Graph) -> Vec<JobError> {
    let mut errors = Vec::new();
    for (id, processor) in graph.with_ids() {
        let own = model.nodes.iter().filter(|node| processor.operators.contains(&node.name));
        let read = graph.outputs_of(id).map(|(_, edge)| edge.output);
        let kept: BTreeSet<u32> = read.chain(own.filter_map(|node| node.dead_letters)).collect();
        for (number, port) in (0..).zip(&processor.outputs) {
            // An operator without a side output declares one of `()`.
            if !kept.contains(&number) && port.record != "()" && port.name != LATE_OUTPUT {
                let (uid, output) = (processor.uid.clone(), port.name.clone());
                errors.push(JobError::UnreadOutput { uid, output });
            }
        }
    }
    errors
}
