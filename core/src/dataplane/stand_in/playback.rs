//! The source that reads a [`Recording`].

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{EncodedRecord, RecordedItem, Recording};
use crate::api::files::Files;
use crate::api::record::Meta;
use crate::api::source::{
    Advance, Partition, Probed, ReadOrder, Samples, Source, SourceConnector, SourceContext,
};
use crate::common::limits::{PACE_REPEAT, SAMPLES_FURTHER};
use crate::request::IoError;
use crate::time::{Duration, Time};

/// At how many places a partition is probed behind its beginning, as a file is.
const FURTHER_PLACES: usize = 4;

/// Reads a recording.
#[derive(Clone, Debug)]
pub struct Playback {
    recording: Arc<Recording>,
    /// For how long each partition gives nothing after it is opened, and again in its middle.
    lags: Vec<Duration>,
}

impl Playback {
    /// Calls `lag` for each partition. Lags let a simulator try other orders of the input, and
    /// pauses that make partitions idle.
    pub fn new(recording: Arc<Recording>, lag: impl FnMut() -> Duration) -> Self {
        let lags = core::iter::repeat_with(lag).take(recording.partitions.len()).collect();
        Self { recording, lags }
    }
}

/// The position of a partition of which this many entries have been read.
pub(crate) fn position_of(read: u64) -> Vec<u8> {
    read.to_le_bytes().into()
}

impl SourceConnector for Playback {
    type Source = PlaybackReader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(self.recording.partitions.clone())
    }

    fn is_bounded(&self) -> bool {
        !self.recording.is_open
    }

    fn source(&self) -> PlaybackReader {
        PlaybackReader {
            recording: Arc::clone(&self.recording),
            lags: self.lags.clone(),
            parts: Vec::new(),
            heads: BTreeMap::new(),
            first: Vec::new(),
            pauses_others: false,
            current: (0, 0),
        }
    }
}

/// Reads the partitions of one task, in the order of the recording unless the engine has another.
#[derive(Debug)]
pub struct PlaybackReader {
    recording: Arc<Recording>,
    lags: Vec<Duration>,
    parts: Vec<PlayedPartition>,
    /// The partitions that have entries left, by the index of the next one.
    heads: BTreeMap<usize, u32>,
    first: Vec<u32>,
    pauses_others: bool,
    /// The partition and the index of the last entry.
    current: (u32, usize),
}

#[derive(Debug)]
struct PlayedPartition {
    name: String,
    read: u64,
    /// The indexes of the entries that are left.
    left: VecDeque<usize>,
    lag: Duration,
    ready_at: Time,
    is_cut_off: bool,
    is_done: bool,
}

impl PlaybackReader {
    fn record(&self, partition: u32, index: usize) -> Option<(Meta, &[u8])> {
        let RecordedItem::Record(at, bytes) = &self.recording.entries[index].1 else { return None };
        Some((Meta { at: *at, partition }, bytes))
    }

    fn next_entry(&mut self, now: Time) -> Option<(u32, usize)> {
        let is_ready = |it: &&u32| self.parts[**it as usize].ready_at <= now;
        let other = self.heads.values().find(is_ready).filter(|_| !self.pauses_others);
        let partition =
            *self.first.iter().find(|it| self.is_unread(**it)).or(other).filter(is_ready)?;
        let part = &mut self.parts[partition as usize];
        let index = part.left.pop_front()?;
        part.read += 1;
        let is_middle = part.read == (part.read + part.left.len() as u64) / 2;
        part.is_cut_off = is_middle && !part.lag.is_zero();
        if part.is_cut_off {
            part.ready_at = now + part.lag;
        }
        self.heads.remove(&index);
        self.heads.extend(part.left.front().map(|next| (*next, partition)));
        Some((partition, index))
    }
}

impl Source for PlaybackReader {
    type Out = EncodedRecord;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        let mut indexes = alloc::vec![Vec::new(); self.recording.partitions.len()];
        for (index, (partition, _)) in self.recording.entries.iter().enumerate() {
            indexes[*partition as usize].push(index);
        }
        let mut by_name: BTreeMap<_, _> =
            self.recording.partitions.iter().zip(indexes.into_iter().zip(&self.lags)).collect();
        for (number, Partition { name, position, done }) in (0..).zip(partitions) {
            let read = position.as_deref().map_or(Ok([0; 8]), TryInto::try_into);
            let (Ok(read), Some((all, lag))) = (read.map(u64::from_le_bytes), by_name.remove(name))
            else {
                return Err(format!(
                    "the input of the test does not continue the partition `{name}`"
                ));
            };
            let left: VecDeque<_> = all.into_iter().skip(read as usize).collect();
            self.heads.extend(left.front().map(|next| (*next, number)));
            self.parts.push(PlayedPartition {
                name: name.clone(),
                read,
                left,
                lag: *lag,
                ready_at: cx.now + *lag,
                is_cut_off: false,
                is_done: *done,
            });
        }
        Ok(())
    }

    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<EncodedRecord>,
        _: &mut SourceContext<'_>,
    ) -> Probed {
        let (left, mut next) = (&self.parts[partition as usize].left, 0);
        for place in 0..=FURTHER_PLACES {
            next = (left.len().saturating_sub(SAMPLES_FURTHER) * place / FURTHER_PLACES).max(next);
            let rest = left.range(next..).inspect(|_| next += 1);
            let mut records = rest.filter_map(|index| self.record(partition, *index));
            records.all(|(meta, bytes)| samples.take(place as u32, meta, bytes));
        }
        Probed::Done
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        (self.first, self.pauses_others) = (order.partitions.into(), order.pauses_others);
        true
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let Some((partition, index)) = self.next_entry(cx.now) else {
            let is_open = self.recording.is_open && self.parts.iter().any(|part| !part.is_done);
            if is_open || !self.heads.is_empty() {
                let later = self.parts.iter().map(|part| part.ready_at).filter(|at| *at > cx.now);
                return Ok(Advance::Wait(later.fold(cx.now + PACE_REPEAT, Time::min)));
            }
            self.parts.iter_mut().for_each(|part| part.is_done = true);
            return Ok(Advance::End);
        };
        self.current = (partition, index);
        Ok(match &self.recording.entries[index].1 {
            RecordedItem::Record(..) => Advance::Record,
            RecordedItem::Malformed { position, bytes, reason } => {
                let (position, bytes, reason) = (position.clone(), bytes.clone(), reason.clone());
                Advance::Malformed { partition, position, bytes, reason }
            }
            RecordedItem::End => {
                self.parts[partition as usize].is_done = true;
                Advance::PartitionEnd(partition)
            }
        })
    }

    fn current(&self) -> (Meta, &[u8]) {
        self.record(self.current.0, self.current.1).expect("`advance` has found a record")
    }

    fn positions(&self) -> Vec<Partition> {
        let saved = |part: &PlayedPartition| Partition {
            name: part.name.clone(),
            position: Some(position_of(part.read)),
            done: part.is_done,
        };
        self.parts.iter().map(saved).collect()
    }

    fn is_caught_up(&self) -> bool {
        self.heads.is_empty()
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        Some(!self.is_unread(partition))
    }

    fn is_cut_off(&self, partition: u32) -> bool {
        self.parts.get(partition as usize).is_some_and(|part| part.is_cut_off)
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.parts.get(partition as usize).is_some_and(|part| !part.left.is_empty())
    }
}
