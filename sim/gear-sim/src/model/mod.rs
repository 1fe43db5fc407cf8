//! The reference: one thread takes one record after the other, without partitions, watermarks or
//! snapshots. It runs only the functions of the job, and nothing else of the engine.

mod foreign;
mod joins;
mod known;
mod ordered;
mod windows;

use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::{DeadLetter, Record as _, Ref};
use gear_core::dataplane::flow::operators::join::interval::Partners;
use gear_core::dataplane::flow::operators::window::Spans;
use gear_core::dsl::{Content, Model, ModelAggregate, ModelNode, ModelOp, ModelScan};
use gear_core::time::EventTime;

use crate::direct::catch;
use crate::workload::late::Reported;
pub use known::Known;
pub(crate) use known::{ByHand, Workload};
pub use windows::starts;

/// The encoded key of a record.
type Key = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

/// The last time before the end of the input. Joins that wait for a clock take later records for
/// records of this time.
const LAST: EventTime = EventTime(i64::MAX - 1);

/// A record: its event time, and its bytes.
pub type Record = (EventTime, Vec<u8>);

/// What the model says of a job.
#[derive(Clone, Debug, Default)]
pub struct Expected {
    /// The rows of each sink.
    pub sinks: BTreeMap<String, Vec<Vec<u8>>>,
    /// Every quarantined record: the operator that refused it, and its bytes.
    pub quarantined: Vec<(String, Vec<u8>)>,
    /// What the windows with a late output read.
    pub windows: BTreeMap<String, WindowInput>,
}

/// What an operator of windows read.
#[derive(Clone, Debug)]
pub struct WindowInput {
    /// Its records, poison excepted.
    pub records: Vec<Record>,
    /// Its windows.
    pub spans: Spans,
}

/// Runs a job over all that its sources hold. No operator gets the records that it has reported as
/// `late`. These are removed from there.
///
/// # Errors
/// The operators written by hand of which nothing is known.
pub(crate) fn interpret_without(
    model: &Model,
    known: &dyn Known,
    late: &mut Reported,
) -> Result<Expected, String> {
    interpret_nodes(model, known, late).map(|(expected, _)| expected)
}

/// What one operator emits, by port.
pub(crate) type Ports = BTreeMap<u32, Vec<Record>>;

/// The same, with the output of each operator.
pub(crate) fn interpret_nodes(
    model: &Model,
    known: &dyn Known,
    late: &mut Reported,
) -> Result<(Expected, Vec<Ports>), String> {
    let mut expected = Expected::default();
    let mut outputs: Vec<Ports> = Vec::new();
    for node in &model.nodes {
        let mut input: Vec<Record> = Vec::new();
        for (from, port) in &node.inputs {
            input.extend(outputs[*from].get(port).into_iter().flatten().cloned());
        }
        let is_as_of = matches!(node.op, ModelOp::Join { partners: Partners::AsOf { .. }, .. });
        let operator = node.operator();
        // A row of its table is late only if it changes nothing. So the model keeps it, and notices
        // if it would have.
        input.retain(|(at, bytes)| !late.take(operator, *at, bytes) || is_as_of && bytes[0] == 1);
        let mut run = Run { node, expected: &mut expected, ports: BTreeMap::new() };
        match &node.op {
            ModelOp::Source => run.source(known.source(&node.name)?),
            ModelOp::Arrival => {
                let records = known.arrived(input).ok_or(
                    "the model does not know at which times the records were read, and these are \
                     their event times",
                )?;
                records.into_iter().for_each(|record| run.emit(0, record));
            }
            ModelOp::Step(step) => {
                for (at, bytes) in input {
                    let mut emitted = Vec::new();
                    let mut emit = |port, at, bytes| emitted.push((port, (at, bytes)));
                    match catch(|| step(at, &bytes, &mut emit)).flatten() {
                        Ok(()) => emitted.into_iter().for_each(|(port, it)| run.emit(port, it)),
                        Err(reason) => run.put_aside((at, bytes), &reason),
                    }
                }
            }
            ModelOp::Aggregate { aggregate, updates } => {
                let updates = updates.load(std::sync::atomic::Ordering::Relaxed);
                run.aggregate(aggregate, updates, input);
            }
            ModelOp::Changes(aggregate) => run.aggregate(aggregate, false, input),
            ModelOp::Distinct { key } => {
                let mut seen = BTreeSet::new();
                input.into_iter().filter(|(_, bytes)| seen.insert(key(bytes))).for_each(|record| {
                    run.emit(0, record);
                });
            }
            ModelOp::Window { aggregate, spans, firings } => {
                run.window(aggregate, spans, *firings, input, late);
            }
            ModelOp::Sessions { aggregate, bounds, firings } => {
                let results = windows::sessions(aggregate, *bounds, *firings, input);
                results.into_iter().for_each(|record| run.emit(0, record));
            }
            ModelOp::Join { key, partners, kind } => {
                let results = joins::join(&**key, partners, *kind, input, operator, late);
                results.into_iter().for_each(|record| run.emit(0, record));
            }
            ModelOp::Foreign { primary, foreign, other, time_to_live, kind } => {
                let tables = foreign::Tables::new([&**primary, &**other], *time_to_live, input);
                tables.join(&**foreign, *kind).into_iter().for_each(|record| run.emit(0, record));
            }
            ModelOp::Scan { key, step } => run.scan(&**key, step, input),
            ModelOp::Union | ModelOp::InOrder => {
                if matches!(node.op, ModelOp::InOrder) {
                    input.sort_by_key(|(at, _)| *at);
                }
                input.into_iter().for_each(|record| run.emit(0, record));
            }
            ModelOp::Sink => {
                let rows = input.into_iter().map(|(_, bytes)| bytes).collect();
                run.expected.sinks.insert(node.name.clone(), rows);
            }
            ModelOp::Opaque => {
                let ByHand { emitted, put_aside } = known
                    .by_hand(&node.name, input)
                    .ok_or_else(|| format!("the model knows nothing of `{}`", node.name))?;
                emitted.into_iter().for_each(|record| run.emit(0, record));
                for (record, reason) in put_aside {
                    run.put_aside(record, &reason);
                }
            }
        }
        outputs.push(run.ports);
    }
    Ok((expected, outputs))
}

/// One operator at work.
struct Run<'a> {
    node: &'a ModelNode,
    expected: &'a mut Expected,
    ports: Ports,
}

impl Run<'_> {
    fn emit(&mut self, port: u32, record: Record) {
        self.ports.entry(port).or_default().push(record);
    }

    fn put_aside(&mut self, (at, bytes): Record, reason: &str) {
        let Some(port) = self.node.dead_letters else {
            self.expected.quarantined.push((self.node.name.clone(), bytes));
            return;
        };
        self.emit_letter(port, at, ["", ""], &self.node.reads, &bytes, reason);
    }

    fn emit_letter(
        &mut self,
        port: u32,
        at: EventTime,
        [partition, position]: [&str; 2],
        record_type: &str,
        bytes: &[u8],
        reason: &str,
    ) {
        let operator = &self.node.name;
        let letter = DeadLetter { operator, reason, partition, position, at, record_type, bytes };
        let mut encoded = Vec::new();
        DeadLetter::encode(&letter, &mut encoded);
        self.emit(port, (at, encoded));
    }

    fn source(&mut self, contents: Vec<Content>) {
        for content in contents {
            match content {
                Content::Record(at, bytes) => self.emit(0, (at, bytes)),
                Content::Malformed { partition, position, bytes, reason } => {
                    let Some(port) = self.node.dead_letters else {
                        self.expected.quarantined.push((self.node.name.clone(), bytes));
                        continue;
                    };
                    let mut encoded = Vec::new();
                    Ref::<[u8]>::encode(&bytes.as_slice(), &mut encoded);
                    let place = [partition.as_str(), position.as_str()];
                    self.emit_letter(port, EventTime::MIN, place, "bytes", &encoded, &reason);
                }
            }
        }
    }

    fn aggregate(&mut self, aggregate: &ModelAggregate, updates: bool, input: Vec<Record>) {
        let mut values: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        for (at, bytes) in input {
            let key = (aggregate.key)(&bytes);
            let before = values.get(&key);
            match catch(|| added(aggregate, before, &bytes)) {
                Ok(value) => {
                    if updates {
                        self.emit(0, (at, pair(&key, &value)));
                    }
                    values.insert(key, value);
                }
                Err(reason) => self.put_aside((at, bytes), &reason),
            }
        }
        if !updates {
            for (key, value) in values {
                self.emit(0, (EventTime::MAX, pair(&key, &value)));
            }
        }
    }

    fn scan(&mut self, key: &Key, step: &ModelScan, input: Vec<Record>) {
        let mut states: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        for (at, bytes) in input {
            let key = key(&bytes);
            match catch(|| step(states.get(&key).map(Vec::as_slice), &bytes)) {
                Ok((state, emitted)) => {
                    states.insert(key, state);
                    emitted.into_iter().for_each(|bytes| self.emit(0, (at, bytes)));
                }
                Err(reason) => self.put_aside((at, bytes), &reason),
            }
        }
    }

    fn window(
        &mut self,
        aggregate: &ModelAggregate,
        spans: &Spans,
        firings: bool,
        input: Vec<Record>,
        reported: &mut Reported,
    ) {
        // By window and key.
        let mut values: BTreeMap<(_, Vec<u8>), Vec<u8>> = BTreeMap::new();
        for (at, bytes) in &input {
            let (key, windows) = ((aggregate.key)(bytes), starts(spans, at.0));
            let is_behind = reported.behind.has(&self.node.name, *at, bytes)
                && reported.is_kept(&self.node.name, *at, bytes);
            for window in &windows {
                // A record that is not late is in the last of its windows. If it was behind the
                // clock, it is in each other one whose result has it.
                let may_miss = is_behind && Some(window) != windows.last();
                if may_miss && !reported.seen.take(&self.node.name, EventTime(window.0), bytes) {
                    continue;
                }
                let place = (*window, key.clone());
                let value = added(aggregate, values.get(&place), bytes);
                values.insert(place, value);
            }
        }
        for ((window, key), value) in values {
            self.emit(0, windows::result(&key, window, &(aggregate.show)(&value), firings));
        }
        let read = WindowInput { records: input, spans: spans.clone() };
        self.expected.windows.insert(self.node.name.clone(), read);
    }
}

fn added(aggregate: &ModelAggregate, before: Option<&Vec<u8>>, record: &[u8]) -> Vec<u8> {
    match before {
        None => (aggregate.first)(record),
        Some(value) => (aggregate.add)(value, record),
    }
}

fn pair(key: &[u8], value: &[u8]) -> Vec<u8> {
    [key, value].concat()
}
