//! The job of the scenario: numbers that come at a rate, stages that take time, and a sink that
//! adds the numbers up.

use std::collections::BTreeMap;

use gear_core::api::Files;
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, Job, Settings};
use gear_core::effect::IoError;
use gear_core::flow::chain::push::Meta;
use gear_core::id::Epoch;
use gear_core::message::{Partition, Pending};
use gear_core::time::{Duration, EventTime, Time};

use super::{OVERLOAD_NAME, Phase, Plan, Shared, Stage};
use crate::random::mix;
use crate::timed::spend;

/// Records a second in each partition while they cost nothing.
const TRICKLE: f64 = 200.0;
/// A source without a record asks again after this time.
const POLL: Duration = Duration::from_millis(10);

/// A count of records, and the sum of their ids.
type Totals = (u64, u64);

/// The state of the input and of the output, and the present costs.
pub(super) struct Load {
    /// None before the first phase and after the last one.
    phase: Option<Phase>,
    /// Records that have been offered in each partition, and when that was.
    offered: Vec<f64>,
    offered_at: Time,
    /// Records a second in each partition.
    rate: f64,
    /// How far any attempt has read each partition.
    read: Vec<u64>,
    /// The partitions end where they were read to.
    has_ended: bool,
    /// The time that the slow stage has taken in all tasks together.
    pub(super) spent: Duration,
    /// What each task of the sink has committed.
    committed: BTreeMap<u32, Totals>,
}

/// The id of a record.
const fn id(partition: usize, number: u64) -> u64 {
    mix((partition as u64) << 40 | number)
}

impl Load {
    pub(super) fn new(plan: &Plan) -> Self {
        let partitions = plan.parallelism as usize;
        let mut load = Self {
            phase: None,
            offered: Vec::new(),
            offered_at: Time::ZERO,
            rate: 0.0,
            read: vec![0; partitions],
            has_ended: false,
            spent: Duration::ZERO,
            committed: BTreeMap::new(),
        };
        load.begin(plan, plan.phases.first().copied());
        load
    }

    /// Begins a phase, or ends the input. The backlog of the phase before is taken back.
    pub(super) fn begin(&mut self, plan: &Plan, phase: Option<Phase>) {
        (self.phase, self.has_ended) = (phase, phase.is_none());
        self.offered = self.read.iter().map(|read| *read as f64).collect();
        let capacity = |cost: Duration| f64::from(plan.executors) / cost.as_secs_f64();
        self.rate = match phase.map(|phase| phase.cost) {
            None => 0.0,
            Some(Duration::ZERO) => TRICKLE,
            Some(cost) => 2.0 * capacity(cost) / f64::from(plan.parallelism),
        };
    }

    /// Offers what has come until now.
    pub(super) fn offer(&mut self, now: Time) {
        let more = self.rate * now.since(self.offered_at).as_secs_f64();
        self.offered.iter_mut().for_each(|offered| *offered += more);
        self.offered_at = now;
    }

    /// Compares the committed output with the input. Returns what is wrong, and the records.
    pub(super) fn judge(&self) -> (Vec<String>, u64) {
        let add = |(count, sum): Totals, (more, id): Totals| (count + more, sum.wrapping_add(id));
        let partitions = self.read.iter().enumerate();
        let read =
            partitions.flat_map(|(place, read)| (0..*read).map(move |it| (1, id(place, it))));
        let (read, found) =
            (read.fold((0, 0), add), self.committed.values().copied().fold((0, 0), add));
        let wrong = format!("output: the sink has committed {found:?}, and the input is {read:?}");
        (Vec::from_iter((read != found).then_some(wrong)), found.0)
    }
}

impl Shared {
    /// A stage processes a record.
    fn work(&self, stage: Stage) {
        let mut load = self.load();
        if let Some(Phase { cost, .. }) = load.phase.filter(|phase| phase.slow == stage) {
            load.spent += cost;
            spend(cost);
        }
    }
}

pub(super) fn build(plan: &Plan, shared: &Shared) -> Result<Job, String> {
    let settings = Settings { parallelism: plan.parallelism, key_groups: 120 };
    let mut app = App::new(OVERLOAD_NAME, (), settings);
    let [read, map, keyed] = [(); 3].map(|()| shared.clone());
    let source = app.source("numbers", Numbers(shared.clone()));
    let source = source.inspect("read", move |_| read.work(Stage::Source));
    let spread = match plan.has_watermarks {
        true => source.watermarks(Watermarks::bounded(Duration::ZERO)).rebalance(),
        false => source.rebalance(),
    };
    let is_skewed = plan.is_skewed;
    let key = move |id: &u64| if is_skewed && id.is_multiple_of(2) { 0 } else { id % 500 };
    let count = move |count: &mut u64, id: u64| {
        keyed.work(Stage::Keyed);
        *count += 1;
        Some(id)
    };
    let mapped = spread.inspect("map", move |_| map.work(Stage::Map));
    mapped.key_by(key).scan("count", 0_u64, count).sink("sum", Sum(shared.clone()));
    app.finish().map_err(|errors| format!("{errors:?}"))
}

struct Numbers(Shared);

/// Reads the one partition of a task.
struct Reader {
    shared: Shared,
    /// The partition, and the number of its next record.
    open: Option<(usize, u64)>,
    is_done: bool,
}

impl SourceConnector for Numbers {
    type Source = Reader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok((0..self.0.load().read.len()).map(|number| number.to_string()).collect())
    }

    fn source(&self) -> Reader {
        Reader { shared: self.0.clone(), open: None, is_done: false }
    }
}

impl Source for Reader {
    type Out = u64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        let [partition] = partitions else { return Err("a task has one partition".into()) };
        let place = partition.name.parse().map_err(|_| "an invalid name")?;
        let next = partition.position.as_deref().and_then(<[u8]>::first_chunk);
        self.open = Some((place, next.map_or(0, |bytes| u64::from_le_bytes(*bytes))));
        self.is_done = partition.done;
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let mut load = self.shared.load();
        let Some((place, next)) = self.open.as_mut().filter(|_| !self.is_done) else {
            return Ok(Advance::End);
        };
        if *next < load.offered[*place] as u64 {
            *next += 1;
            load.read[*place] = load.read[*place].max(*next);
            return Ok(Advance::Record);
        }
        self.is_done = load.has_ended;
        Ok(if self.is_done { Advance::PartitionEnd(0) } else { Advance::Wait(cx.now + POLL) })
    }

    fn current(&self) -> (Meta, u64) {
        let (place, next) = self.open.expect("it has read a record");
        (Meta { at: EventTime(next as i64), partition: 0 }, id(place, next - 1))
    }

    fn positions(&self) -> Vec<Partition> {
        let position = |(place, next): (usize, u64)| Partition {
            name: place.to_string(),
            position: Some(next.to_le_bytes().to_vec()),
            done: self.is_done,
        };
        self.open.map(position).into_iter().collect()
    }
}

struct Sum(Shared);

/// Its sink state has the totals of its task, and a commit makes them visible.
struct Adder {
    shared: Shared,
    task: u32,
    totals: Totals,
    prepared: Vec<(Epoch, Totals)>,
}

impl SinkConnector for Sum {
    type Sink = Adder;

    fn sink(&self, task: &SinkTask) -> Adder {
        Adder { shared: self.0.clone(), task: task.index, totals: (0, 0), prepared: Vec::new() }
    }

    fn transactional(&self) -> bool {
        true
    }
}

impl Adder {
    fn publish(&self, totals: Totals) {
        let mut load = self.shared.load();
        let committed = load.committed.entry(self.task).or_default();
        *committed = totals.max(*committed);
    }
}

impl Sink for Adder {
    type In = u64;

    fn open(&mut self, pending: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        for pending in pending {
            let ([count, sum], []) = pending.bytes.as_chunks() else {
                return Err("an invalid sink state".into());
            };
            self.totals = (u64::from_le_bytes(*count), u64::from_le_bytes(*sum));
        }
        self.publish(self.totals);
        Ok(())
    }

    fn write(&mut self, _: Meta, id: u64, _: &mut SinkContext<'_>) -> Result<(), String> {
        self.shared.work(Stage::Sink);
        self.totals = (self.totals.0 + 1, self.totals.1.wrapping_add(id));
        Ok(())
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        _: bool,
        _: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        self.prepared.push((epoch, self.totals));
        Ok([self.totals.0.to_le_bytes(), self.totals.1.to_le_bytes()].concat())
    }

    fn commit(&mut self, epoch: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        if let Some((_, totals)) = self.prepared.extract_if(.., |(of, _)| *of <= epoch).last() {
            self.publish(totals);
        }
        Ok(())
    }
}
