//! What the model cannot learn from a job: its input, and its operators written by hand.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::dsl::Content;
use gear_core::time::EventTime;

use super::{Record, ordered};
use crate::workload::build::Built;
use crate::workload::source::{Entry, Rows};
use crate::workload::stamps::stamped;
use crate::workload::{alarms, decode, encode, event_time, is_poison, tally, topics};

/// Knows the input of sources, and the output of operators written by hand.
pub trait Known {
    /// All that a source reads.
    ///
    /// # Errors
    /// Why it cannot be known.
    fn source(&self, name: &str) -> Result<Vec<Content>, String>;

    /// The records with the times at which their source has read them; `None` if these are not
    /// known.
    fn arrived(&self, input: Vec<Record>) -> Option<Vec<Record>> {
        let _ = input;
        None
    }

    /// The output of an operator written by hand for this input; `None` if it is not known.
    fn by_hand(&self, operator: &str, input: Vec<Record>) -> Option<ByHand> {
        let _ = (operator, input);
        None
    }
}

/// What an operator written by hand has made of its input.
#[derive(Clone, Debug, Default)]
pub struct ByHand {
    /// Its output.
    pub emitted: Vec<Record>,
    /// The quarantined records, each with its reason.
    pub put_aside: Vec<(Record, String)>,
}

/// A job of the workload, and its input.
pub(crate) struct Workload<'a> {
    /// The job.
    pub built: &'a Built,
    /// What its sources read.
    pub sources: &'a [Rows],
    /// As which bytes they read an entry, if not as a row.
    pub bytes: Option<fn(&Entry) -> Vec<u8>>,
    /// When each row was read, by its id, if that is its event time.
    pub read_at: BTreeMap<u64, EventTime>,
}

impl Known for Workload<'_> {
    fn source(&self, name: &str) -> Result<Vec<Content>, String> {
        let number: usize =
            name["source-".len()..].parse().expect("the workload numbers its sources");
        let partitions = self.sources[number].partitions.iter();
        let content = |entry: &Entry| match entry {
            Entry::Row(row) if self.bytes.is_none() => {
                Content::Record(event_time(row), encode(row))
            }
            // The sources of the workload give no details, and the model needs none.
            Entry::Malformed(bytes) if self.bytes.is_none() => Content::Malformed {
                partition: String::new(),
                position: String::new(),
                bytes: bytes.clone(),
                reason: String::new(),
            },
            _ => {
                let bytes = self.bytes.map(|bytes| bytes(entry)).unwrap_or_default();
                Content::Record(EventTime::MIN, topics::as_bytes(&bytes))
            }
        };
        Ok(partitions.flat_map(|partition| &partition.entries).map(content).collect())
    }

    fn arrived(&self, input: Vec<Record>) -> Option<Vec<Record>> {
        // A row that was lost has no such time. With its own one, the model expects a row that is
        // not in the output.
        let at = |(own, bytes): Record| {
            let read = self.read_at.get(&decode(&bytes).0);
            (read.copied().unwrap_or(own), bytes)
        };
        Some(input.into_iter().map(at).collect())
    }

    fn by_hand(&self, operator: &str, input: Vec<Record>) -> Option<ByHand> {
        if self.built.stamps.iter().any(|name| name == operator) {
            let stamp = |(at, bytes): Record| (at, encode(&stamped(&decode(&bytes), at)));
            let emitted = input.into_iter().map(stamp).collect();
            return Some(ByHand { emitted, put_aside: Vec::new() });
        }
        if let Some((_, kind)) = self.built.by_time.iter().find(|(name, _)| name == operator) {
            let emitted = ordered::emitted(*kind, input);
            return Some(ByHand { emitted, put_aside: Vec::new() });
        }
        if self.built.alarms.iter().any(|name| name == operator) {
            let mut ids: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
            for (_, bytes) in input {
                let (id, key, ..) = decode(&bytes);
                ids.entry(key).or_default().push(id);
            }
            let row =
                |(key, ids): (u64, Vec<u64>)| (EventTime::MAX, encode(&alarms::counted(key, &ids)));
            let emitted = ids.into_iter().map(row).collect();
            return Some(ByHand { emitted, put_aside: Vec::new() });
        }
        let (_, salt) = self.built.tallies.iter().find(|(name, _)| name == operator)?;
        let mut made = ByHand::default();
        let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
        let mut timers = BTreeSet::new();
        for (at, bytes) in input {
            let row = decode(&bytes);
            if is_poison(&row, *salt) {
                made.put_aside.push(((at, bytes), "poison".to_owned()));
                continue;
            }
            let count = counts.entry(row.1).or_default();
            *count += 1;
            timers.insert((row.1, tally::timer_of(at.0)));
            made.emitted.push((at, encode(&tally::counted(row.1, *count))));
        }
        for (key, at) in timers {
            made.emitted.push((EventTime(at), encode(&tally::fired(key, at))));
        }
        Some(made)
    }
}
