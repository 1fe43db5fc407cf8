//! The connectors of the jobs whose functions take time: numbers that come at a rate, and a sink
//! that adds them up.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_connectors::kafka::model::{ModelCluster, ModelRecord};
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::source::{Advance, LAG_RECORDS, Source, SourceConnector, SourceContext};
use gear_core::api::{ConnectorFigure, Files, Record};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::id::Epoch;
use gear_core::protocol::message::{Partition, Pending};
use gear_core::time::{Duration, EventTime, Time};

use crate::random::mix;

/// The topic that has the input if it is in Kafka.
pub(super) const TOPIC: &str = "numbers";

/// A count of numbers, and their sum.
type Totals = (u64, u64);
/// The output of an epoch, with the attempt and the index of its task.
type Transaction = ((u64, u64, u32), Totals);

const fn add((count, sum): Totals, (more, number): Totals) -> Totals {
    (count + more, sum.wrapping_add(number))
}

/// The input and the committed output.
#[derive(Default)]
pub(super) struct Ledger {
    /// Records that have been offered in each partition, and when that was.
    offered: Vec<f64>,
    offered_at: Time,
    /// Records a second in each partition.
    pub(super) rate: f64,
    /// How far any attempt has read each partition.
    read: Vec<u64>,
    has_ended: bool,
    /// The cluster that gets what is offered, if the job reads from Kafka.
    kafka: Option<ModelCluster>,
    committed: BTreeMap<(u64, u64, u32), Totals>,
}

const fn number_at(partition: usize, offset: u64) -> u64 {
    mix((partition as u64) << 40 | offset)
}

impl Ledger {
    /// Offers what has come until now.
    pub(super) fn offer(&mut self, now: Time) {
        let more = self.rate * now.since(self.offered_at).as_secs_f64();
        self.offered.iter_mut().for_each(|offered| *offered += more);
        self.offered_at = now;
        let Some(kafka) = &self.kafka else { return };
        for (partition, offered) in (0_u32..).zip(&self.offered) {
            kafka.with(TOPIC, partition, |log| {
                for offset in log.end()..*offered as u64 {
                    let value = Some((u64::from(partition) << 40 | offset).to_le_bytes().into());
                    log.append(ModelRecord { value, ..ModelRecord::default() }, None);
                }
            });
        }
    }

    /// Offers the input in a new cluster of Kafka.
    pub(super) fn move_to_kafka(&mut self) -> ModelCluster {
        let kafka = self.kafka.insert(ModelCluster::new());
        kafka.create(TOPIC, self.read.len() as u32);
        kafka.clone()
    }

    /// Notes that a job has read this value from Kafka, and returns its number.
    pub(super) fn take(&mut self, value: &[u8]) -> u64 {
        let place = u64::from_le_bytes(value.try_into().expect("the ledger has written it"));
        let (partition, offset) = ((place >> 40) as usize, place & ((1 << 40) - 1));
        self.read[partition] = self.read[partition].max(offset + 1);
        number_at(partition, offset)
    }

    /// True if the input has ended, and the sink has committed as many records.
    pub(super) fn is_through(&self) -> bool {
        let committed: u64 = self.committed.values().map(|(count, _)| count).sum();
        self.has_ended && committed >= self.offered.iter().map(|it| *it as u64).sum()
    }

    /// Takes the backlog back unless it is in Kafka, and continues at this rate. Without one, the
    /// input ends.
    pub(super) fn restart(&mut self, rate: Option<f64>) {
        if self.kafka.is_none() {
            self.offered = self.read.iter().map(|read| *read as f64).collect();
        }
        (self.rate, self.has_ended) = (rate.unwrap_or(0.0), rate.is_none());
    }

    /// The records that wait in all partitions.
    pub(super) fn backlog(&self) -> f64 {
        self.offered.iter().sum::<f64>() - self.read.iter().sum::<u64>() as f64
    }

    /// Compares the committed output with what `job` makes of the input. Returns what is wrong, and
    /// the records.
    pub(super) fn judge(&self, mut job: impl FnMut(u64) -> u64) -> (Vec<String>, u64) {
        let partitions = self.read.iter().enumerate();
        let read =
            partitions.flat_map(|(index, read)| (0..*read).map(move |it| number_at(index, it)));
        let read = read.map(|number| (1, job(number))).fold((0, 0), add);
        let found = self.committed.values().copied().fold((0, 0), add);
        let wrong = format!("output: the sink has committed {found:?}, and the input is {read:?}");
        (Vec::from_iter((read != found).then_some(wrong)), found.0)
    }
}

/// The source.
#[derive(Clone)]
pub(super) struct Numbers {
    ledger: Arc<Mutex<Ledger>>,
    /// A task without a record asks again after this time.
    poll: Duration,
    pub(super) reports_lag: bool,
}

impl Numbers {
    pub(super) fn new(partitions: usize, poll: Duration) -> Self {
        let (offered, read) = (vec![0.0; partitions], vec![0; partitions]);
        let ledger = Arc::new(Mutex::new(Ledger { offered, read, ..Ledger::default() }));
        Self { ledger, poll, reports_lag: false }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The sink. For each record, it calls `work` with the number of its tasks.
    pub(super) fn sum(&self, work: impl Fn(u32) + Send + Sync + 'static) -> Sum {
        Sum { numbers: self.clone(), work: Arc::new(work) }
    }
}

struct Cursor {
    partition: usize,
    next: u64,
    is_done: bool,
}

/// Reads the partitions of a task in turn.
pub(super) struct Reader {
    numbers: Numbers,
    cursors: Vec<Cursor>,
    current: usize,
}

impl SourceConnector for Numbers {
    type Source = Reader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok((0..self.ledger().read.len()).map(|number| number.to_string()).collect())
    }

    fn source(&self) -> Reader {
        Reader { numbers: self.clone(), cursors: Vec::new(), current: 0 }
    }
}

impl Source for Reader {
    type Out = u64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        for it in partitions {
            let partition = it.name.parse().map_err(|_| "an invalid name")?;
            let next = it.position.as_deref().and_then(<[u8]>::first_chunk);
            let next = next.map_or(0, |bytes| u64::from_le_bytes(*bytes));
            self.cursors.push(Cursor { partition, next, is_done: it.done });
        }
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let mut ledger = self.numbers.ledger();
        for _ in 0..self.cursors.len() {
            self.current = (self.current + 1) % self.cursors.len();
            let Cursor { partition, next, is_done } = &mut self.cursors[self.current];
            if *next < ledger.offered[*partition] as u64 {
                *next += 1;
                ledger.read[*partition] = ledger.read[*partition].max(*next);
                return Ok(Advance::Record);
            }
            if ledger.has_ended && !std::mem::replace(is_done, true) {
                return Ok(Advance::PartitionEnd(self.current as u32));
            }
        }
        let is_done = self.cursors.iter().all(|it| it.is_done);
        Ok(if is_done { Advance::End } else { Advance::Wait(cx.now + self.numbers.poll) })
    }

    fn current(&self) -> (Meta, u64) {
        let Cursor { partition, next, .. } = self.cursors[self.current];
        let meta = Meta { at: EventTime(next as i64), partition: self.current as u32 };
        (meta, number_at(partition, next - 1))
    }

    fn positions(&self) -> Vec<Partition> {
        let position = |it: &Cursor| Partition {
            name: it.partition.to_string(),
            position: Some(it.next.to_le_bytes().to_vec()),
            done: it.is_done,
        };
        self.cursors.iter().map(position).collect()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        let ledger = self.numbers.ledger();
        let value =
            self.cursors.iter().map(|it| ledger.offered[it.partition] as u64 - it.next).sum();
        let lag = ConnectorFigure { name: LAG_RECORDS.into(), of: String::new(), value };
        Vec::from_iter(self.numbers.reports_lag.then_some(lag))
    }
}

#[derive(Clone)]
pub(super) struct Sum {
    numbers: Numbers,
    work: Arc<dyn Fn(u32) + Send + Sync>,
}

/// Its sink state has the transactions that it has prepared. To commit one twice changes nothing.
pub(super) struct Adder {
    sum: Sum,
    task: SinkTask,
    totals: Totals,
    prepared: Vec<Transaction>,
}

impl SinkConnector for Sum {
    type Sink = Adder;

    fn sink(&self, task: &SinkTask) -> Adder {
        Adder { sum: self.clone(), task: task.clone(), totals: (0, 0), prepared: Vec::new() }
    }

    fn transactional(&self) -> bool {
        true
    }
}

impl Sink for Adder {
    type In = u64;

    fn open(&mut self, pending: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        for pending in pending {
            let prepared = Vec::<Transaction>::decode(&mut pending.bytes.as_slice());
            self.sum.numbers.ledger().committed.extend(prepared.map_err(|it| it.to_string())?);
        }
        Ok(())
    }

    fn write(&mut self, _: Meta, number: u64, _: &mut SinkContext<'_>) -> Result<(), String> {
        (self.sum.work)(self.task.parallelism);
        self.totals = add(self.totals, (1, number));
        Ok(())
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        _: bool,
        _: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        let (id, mut bytes) = ((epoch.0, self.task.attempt.0, self.task.index), Vec::new());
        self.prepared.push((id, std::mem::take(&mut self.totals)));
        Vec::<Transaction>::encode(&self.prepared, &mut bytes);
        Ok(bytes)
    }

    fn commit(&mut self, epoch: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        let due = self.prepared.extract_if(.., |((of, ..), _)| *of <= epoch.0);
        self.sum.numbers.ledger().committed.extend(due);
        Ok(())
    }
}
