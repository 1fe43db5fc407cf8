//! Input that is written in the order of its time, with pauses, and that cannot always be read.
//!
//! All sources of a job share one schedule. So no row is written before one that is earlier by more
//! than the bound of the watermarks, and no row may be late, however long partitions are idle.

use gear_core::time::{Duration, Time};

use super::source::{Entry, Rows};
use crate::random::{Random, mix};

/// When rows are written, and when partitions are cut off from their readers.
#[derive(Clone, Copy, Debug)]
pub struct Pauses {
    /// The earliest and the latest time of all rows.
    times: (i64, i64),
    /// The rows are written in this many bursts; none if only the gate says how far they are.
    bursts: Option<u64>,
    /// The time between two bursts, and the length of an outage.
    length: Duration,
    /// Of 1,000 such periods, those in which a partition is cut off.
    outages: u64,
    salt: u64,
}

impl Pauses {
    /// Draws pauses that are longer than `idle`. With `is_gated`, the gate of the sources writes
    /// the rows.
    pub(crate) fn draw(
        random: &mut Random,
        sources: &[Rows],
        idle: Duration,
        is_gated: bool,
    ) -> Self {
        let entries = sources.iter().flat_map(|it| it.partitions.iter()).flat_map(|it| &it.entries);
        let times = entries.filter_map(time_of);
        Self {
            times: (times.clone().min().unwrap_or(0), times.max().unwrap_or(0)),
            bursts: (!is_gated).then(|| random.between(2, 8)),
            length: idle * random.pick(&[3, 10, 20]) as u32,
            outages: random.pick(&[0, 200, 500]),
            salt: random.next(),
        }
    }

    fn period(&self, now: Time) -> u64 {
        now.0 / self.length.as_nanos() as u64
    }

    /// How many thousandths of the rows' times have been written, if the gate lets this many pass.
    pub(crate) fn written(&self, now: Time, gate: u64) -> u64 {
        self.bursts.map_or(gate, |bursts| (self.period(now) * 1_000 / bursts).min(gate))
    }

    /// True if this entry is among the written ones, provided that those before it are.
    pub(crate) fn is_written(&self, entry: &Entry, written: u64) -> bool {
        let (first, last) = self.times;
        let latest = first + (last - first) * written.min(1_000) as i64 / 1_000;
        time_of(entry).is_none_or(|time| time <= latest)
    }

    /// True while a partition, which this number stands for, gives no records and no answers.
    pub(crate) fn is_cut_off(&self, partition: u64, now: Time) -> bool {
        mix(mix(self.salt ^ partition) ^ self.period(now)) % 1_000 < self.outages
    }
}

const fn time_of(entry: &Entry) -> Option<i64> {
    match entry {
        Entry::Row(row) => Some(row.2),
        Entry::Malformed(_) => None,
    }
}
