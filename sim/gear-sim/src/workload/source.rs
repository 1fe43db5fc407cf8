//! A source over named partitions with known content. Some of it is not a valid record.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_core::api::Files;
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::protocol::message::Partition;
use gear_core::time::{Duration, EventTime, Time};

use super::pauses::Pauses;
use super::{Row, event_time};

/// A partition and its content.
#[derive(Clone, Debug)]
pub struct PartitionData {
    /// Its name.
    pub name: String,
    /// Its content, in order.
    pub entries: Vec<Entry>,
}

/// An entry of a partition.
#[derive(Clone, Debug)]
pub enum Entry {
    /// A record.
    Row(Row),
    /// Bytes that are not a valid record.
    Malformed(Vec<u8>),
}

/// How fast a source reads.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The number of entries that it reads without a pause.
    pub burst: u64,
    /// The length of the pause.
    pub gap: Duration,
}

/// How much of the input is available. This grows while a source reads.
#[derive(Clone, Debug)]
pub struct Gate(Arc<AtomicU64>);

impl Default for Gate {
    /// Everything is available from the beginning.
    fn default() -> Self {
        Self(Arc::new(AtomicU64::new(1_000)))
    }
}

impl Gate {
    /// Makes this many thousandths of each partition available.
    pub fn open(&self, permille: u64) {
        self.0.store(permille, Ordering::Relaxed);
    }

    /// How many of these entries are available.
    pub(crate) fn of(&self, entries: usize) -> usize {
        entries * self.0.load(Ordering::Relaxed) as usize / 1_000
    }

    pub(crate) fn is_open(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= 1_000
    }
}

/// The source in the graph of a job.
#[derive(Clone, Debug)]
pub struct Rows {
    /// Everything that it will ever read.
    pub partitions: Arc<Vec<PartitionData>>,
    /// How fast it reads.
    pub pace: Pace,
    /// How much of it is available.
    pub gate: Gate,
    /// When it is written, if that is in the order of time.
    pub pauses: Option<Pauses>,
}

impl SourceConnector for Rows {
    type Source = RowReader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(self.partitions.iter().map(|partition| partition.name.clone()).collect())
    }

    fn source(&self) -> RowReader {
        let data = Arc::clone(&self.partitions);
        let (current, burst) = ((0, 0), 0);
        let (gate, pauses) = (self.gate.clone(), self.pauses);
        RowReader { data, gate, pauses, pace: self.pace, open: Vec::new(), turn: 0, current, burst }
    }
}

/// Reads the partitions of one task, one entry of each in turn.
#[derive(Debug)]
pub struct RowReader {
    data: Arc<Vec<PartitionData>>,
    gate: Gate,
    pauses: Option<Pauses>,
    pace: Pace,
    open: Vec<Open>,
    turn: usize,
    current: (usize, usize),
    burst: u64,
}

#[derive(Debug)]
struct Open {
    /// The place of the partition in the data.
    place: usize,
    /// The number of entries that were read.
    next: usize,
    done: bool,
    /// The engine waits until a read finds no further entry.
    is_asked: bool,
}

impl RowReader {
    /// True if a partition has its next entry, or its end. None while it does not answer.
    fn has_next(&self, open: &Open, now: Time) -> Option<bool> {
        let entries = &self.data[open.place].entries;
        let Some(pauses) = &self.pauses else {
            return Some(self.gate.is_open() || open.next < self.gate.of(entries.len()));
        };
        if pauses.is_cut_off((open.place * 1_000 + entries.len()) as u64, now) {
            return None;
        }
        let written = pauses.written(now, self.gate.of(1_000) as u64);
        // Some partitions end behind their last row, while others continue.
        let ends = written >= 1_000 || open.place % 2 == 1;
        Some(entries.get(open.next).map_or(ends, |next| pauses.is_written(next, written)))
    }
}

impl Source for RowReader {
    type Out = Row;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        for partition in partitions {
            let place = self.data.iter().position(|data| data.name == partition.name);
            let place = place.ok_or_else(|| format!("there is no {}", partition.name))?;
            let next = match &partition.position {
                None => 0,
                Some(bytes) => {
                    let bytes = bytes.as_slice().try_into();
                    u64::from_le_bytes(bytes.map_err(|_| "invalid position")?) as usize
                }
            };
            self.open.push(Open { place, next, done: partition.done, is_asked: false });
        }
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        if self.burst >= self.pace.burst {
            self.burst = 0;
            return Ok(Advance::Wait(cx.now + self.pace.gap));
        }
        let mut waits = false;
        for step in 0..self.open.len() {
            let number = (self.turn + step) % self.open.len();
            if self.open[number].done {
                continue;
            }
            let has_next = self.has_next(&self.open[number], cx.now);
            let open = &mut self.open[number];
            if has_next != Some(true) {
                open.is_asked &= has_next.is_none();
                waits = true;
                continue;
            }
            let Some(entry) = self.data[open.place].entries.get(open.next) else {
                open.done = true;
                return Ok(Advance::PartitionEnd(number as u32));
            };
            open.next += 1;
            self.turn = number + 1;
            self.burst += 1;
            return Ok(match entry {
                Entry::Row(_) => {
                    self.current = (number, open.next - 1);
                    Advance::Record
                }
                Entry::Malformed(bytes) => Advance::Malformed {
                    partition: number as u32,
                    position: (open.next - 1).to_string(),
                    bytes: bytes.clone(),
                    reason: "not a row".into(),
                },
            });
        }
        Ok(if waits { Advance::Wait(cx.now + self.pace.gap) } else { Advance::End })
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        partitions.iter().for_each(|number| self.open[*number as usize].is_asked = true);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        let open = &self.open[partition as usize];
        Some(open.done || !open.is_asked)
    }

    fn current(&self) -> (Meta, Row) {
        let (number, entry) = self.current;
        match &self.data[self.open[number].place].entries[entry] {
            Entry::Row(row) => {
                (Meta { at: event_time(row), partition: number as u32 }, row.clone())
            }
            Entry::Malformed(_) => (Meta::at(EventTime::MIN), Row::default()),
        }
    }

    fn positions(&self) -> Vec<Partition> {
        let position = |open: &Open| Partition {
            name: self.data[open.place].name.clone(),
            position: Some((open.next as u64).to_le_bytes().to_vec()),
            done: open.done,
        };
        self.open.iter().map(position).collect()
    }
}
