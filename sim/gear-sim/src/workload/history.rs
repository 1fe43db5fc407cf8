//! A source of old files, which the engine can probe, and can tell which ones to read.

use gear_core::api::Files;
use gear_core::api::source::{
    Advance, Probed, ReadOrder, Samples, Source, SourceConnector, SourceContext, TimeOrder,
};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::protocol::message::Partition;
use gear_core::time::EventTime;

use super::source::{Entry, Rows};
use super::{Row, event_time};

/// The further places at which a partition is probed. The last one is at its end.
const PLACES: usize = 4;
/// This many entries are left at the last place.
const LAST_ENTRIES: usize = 4;

/// How a source reads its rows.
#[derive(Clone, Copy, Debug)]
pub struct Manner {
    /// What it says about their order.
    pub order: TimeOrder,
    /// It follows the engine's order of reading.
    pub obeys: bool,
    /// The entries that it reads from one partition before it can change to another.
    pub chunk: usize,
    /// It has to wait in the middle of each probe.
    pub probes_slowly: bool,
}

/// The source in the graph of a job. The gate of the rows only holds their first partition back.
#[derive(Clone, Debug)]
pub struct History {
    /// What it reads, and how fast.
    pub rows: Rows,
    /// How it reads.
    pub manner: Manner,
}

impl SourceConnector for History {
    type Source = HistoryReader;

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        self.rows.partitions(files)
    }

    fn source(&self) -> HistoryReader {
        HistoryReader {
            history: self.clone(),
            open: Vec::new(),
            current: 0,
            left: 0,
            burst: 0,
            listed: Vec::new(),
            pauses_others: false,
            probed_until: None,
        }
    }

    fn time_order(&self) -> TimeOrder {
        self.manner.order
    }
}

/// Reads the partitions of one task, a chunk at a time.
#[derive(Debug)]
pub struct HistoryReader {
    history: History,
    open: Vec<Open>,
    /// The partition of the present chunk, and how many entries of the chunk are left.
    current: usize,
    left: usize,
    burst: u64,
    listed: Vec<u32>,
    pauses_others: bool,
    /// The entry behind the samples of a probe that has been interrupted.
    probed_until: Option<usize>,
}

#[derive(Debug)]
struct Open {
    /// The place of the partition in the data.
    place: usize,
    /// The number of entries that were read.
    next: usize,
    /// Some of them were read since the source was opened.
    is_begun: bool,
    done: bool,
}

impl HistoryReader {
    fn entries(&self, number: usize) -> &[Entry] {
        &self.history.rows.partitions[self.open[number].place].entries
    }

    /// True if the partition has an entry now, or its end.
    fn is_ready(&self, number: usize) -> bool {
        let (open, gate) = (&self.open[number], &self.history.rows.gate);
        let is_held = open.place == 0 && !gate.is_open();
        !open.done && (!is_held || open.next < gate.of(self.entries(number).len()))
    }

    fn choose(&self) -> Option<usize> {
        let count = self.open.len();
        let is_stream = self.history.manner.order == TimeOrder::Stream;
        let first = if is_stream { self.current + 1 } else { 0 };
        let own = (first..first + count).map(|number| number % count);
        let own = own.filter(|it| !self.pauses_others || self.listed.contains(&(*it as u32)));
        let listed = self.listed.iter().map(|number| *number as usize).filter(|_| !is_stream);
        listed.chain(own).find(|number| self.is_ready(*number))
    }

    /// Gives samples from this entry on, and returns the entry behind them.
    fn sample(&self, number: u32, place: u32, from: usize, to: &mut dyn Samples<Row>) -> usize {
        let entries = self.entries(number as usize);
        for (next, entry) in (from + 1..).zip(&entries[from..]) {
            if let Entry::Row(row) = entry
                && !to.take(place, Meta { at: event_time(row), partition: number }, row.clone())
            {
                return next;
            }
        }
        entries.len()
    }
}

impl Source for HistoryReader {
    type Out = Row;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        for partition in partitions {
            let mut all = self.history.rows.partitions.iter();
            let place = all.position(|data| data.name == partition.name);
            let place = place.ok_or_else(|| format!("there is no {}", partition.name))?;
            let position = partition.position.as_deref().map_or(Ok([0; 8]), <[u8; 8]>::try_from);
            let next = u64::from_le_bytes(position.map_err(|_| "invalid position")?) as usize;
            self.open.push(Open { place, next, is_begun: false, done: partition.done });
        }
        Ok(())
    }

    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<Row>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let begin = self.open[partition as usize].next;
        let mut next = match self.probed_until.take() {
            Some(next) => next,
            None if self.history.manner.probes_slowly => {
                self.probed_until = Some(self.sample(partition, 0, begin, samples));
                return Probed::Later(cx.now + self.history.rows.pace.gap);
            }
            None => self.sample(partition, 0, begin, samples),
        };
        let rest = self.entries(partition as usize).len().saturating_sub(begin + LAST_ENTRIES);
        for place in 1..=PLACES {
            let from = next.max(begin + rest * place / PLACES);
            next = self.sample(partition, place as u32, from, samples);
        }
        Probed::Done
    }

    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<Row>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        if self.history.manner.probes_slowly && self.probed_until.take().is_none() {
            self.probed_until = Some(0);
            return Probed::Later(cx.now + self.history.rows.pace.gap);
        }
        self.sample(partition, 0, self.open[partition as usize].next, samples);
        Probed::Done
    }

    fn earliest(&self, partition: u32) -> Option<EventTime> {
        let Open { place, next, .. } = self.open[partition as usize];
        let times = self.entries(partition as usize)[next..].iter().filter_map(|it| match it {
            Entry::Row(row) => Some(event_time(row)),
            Entry::Malformed(_) => None,
        });
        // Some files have no statistics.
        times.min().filter(|_| place % 5 != 4)
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        if self.history.manner.obeys {
            (self.listed, self.pauses_others) = (order.partitions.to_vec(), order.pauses_others);
        }
        self.history.manner.obeys
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let pace = self.history.rows.pace;
        if self.burst >= pace.burst {
            self.burst = 0;
            return Ok(Advance::Wait(cx.now + pace.gap));
        }
        if self.left == 0 || !self.is_ready(self.current) {
            let Some(number) = self.choose() else {
                let has_ended = self.open.iter().all(|open| open.done);
                return Ok(if has_ended { Advance::End } else { Advance::Wait(cx.now + pace.gap) });
            };
            (self.current, self.left) = (number, self.history.manner.chunk);
        }
        let (partition, open) = (self.current as u32, &mut self.open[self.current]);
        let Some(entry) = self.history.rows.partitions[open.place].entries.get(open.next) else {
            open.done = true;
            return Ok(Advance::PartitionEnd(partition));
        };
        (open.next, open.is_begun) = (open.next + 1, true);
        (self.left, self.burst) = (self.left - 1, self.burst + 1);
        Ok(match entry {
            Entry::Row(_) => Advance::Record,
            Entry::Malformed(bytes) => Advance::Malformed {
                partition,
                position: (open.next - 1).to_string(),
                bytes: bytes.clone(),
                reason: "not a row".into(),
            },
        })
    }

    fn current(&self) -> (Meta, Row) {
        match &self.entries(self.current)[self.open[self.current].next - 1] {
            Entry::Row(row) => {
                (Meta { at: event_time(row), partition: self.current as u32 }, row.clone())
            }
            Entry::Malformed(_) => unreachable!("the engine asks only for records"),
        }
    }

    fn positions(&self) -> Vec<Partition> {
        let position = |open: &Open| Partition {
            name: self.history.rows.partitions[open.place].name.clone(),
            position: Some((open.next as u64).to_le_bytes().to_vec()),
            done: open.done,
        };
        self.open.iter().map(position).collect()
    }

    /// A stream does not say so of its paused partitions: the engine has to know that by itself.
    fn is_unread(&self, partition: u32) -> bool {
        let open = &self.open[partition as usize];
        !open.done && (!open.is_begun || self.history.manner.order != TimeOrder::Stream)
    }
}
