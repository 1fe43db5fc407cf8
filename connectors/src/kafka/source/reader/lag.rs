//! How far a reader is behind the ends of its partitions. People look at this first if a job seems
//! to be slow.

use std::collections::BTreeMap;

use gear_core::api::source::{ConnectorFigure, LAG_RECORDS, UNAVAILABLE_PARTITIONS};

use super::KafkaReader;
use crate::common::faults::Faults;
use crate::kafka::source::Shape;
use crate::kafka::source::decide::LastKnown;
use crate::kafka::source::part::{Part, State};
use crate::kafka::source::position::name;

/// A task with more partitions shows the lag of each topic. The engine keeps 1,000 metrics of a
/// task, which are not only these, and a sum over the partitions would leave out the others.
const SHOWN_MAX: usize = 900;

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    /// How many offsets of a partition the source has not reached yet. None if it does not know
    /// where it is, or where the partition ends.
    pub(super) fn lag(&self, number: usize, part: &Part) -> Option<u64> {
        self.lag_before(part.end?, number, part)
    }

    /// The same for a partition that ends here.
    pub(super) fn lag_before(&self, end: u64, number: usize, part: &Part) -> Option<u64> {
        // While no broker answers, the lag is as large as before.
        let (State::Reading(progress) | State::Asking(LastKnown::Read(progress))) = &part.state
        else {
            return None;
        };
        // The progress does not include the current record.
        let current = self.cursor.checked_sub(1).and_then(|at| self.batch.entries().get(at));
        let current = current.filter(|entry| entry.number as usize == number);
        let next = current.map_or(progress.next, |entry| progress.next.max(entry.offset + 1));
        Some(end.saturating_sub(next))
    }

    pub(super) fn lag_metrics(&self) -> Vec<ConnectorFigure> {
        // The output of the job may be blocked.
        let later = self.consumer.as_ref().map(|consumer| consumer.later_ends());
        let later: BTreeMap<u32, u64> = later.unwrap_or_default().into_iter().collect();
        let is_shown = self.parts.len() <= SHOWN_MAX;
        let mut lags: BTreeMap<(&str, Option<u32>), u64> = BTreeMap::new();
        for (number, part) in self.parts.iter().enumerate().filter(|(_, part)| !part.done) {
            let Some(end) = part.end.max(later.get(&(number as u32)).copied()) else { continue };
            let Some(lag) = self.lag_before(end, number, part) else { continue };
            let partition = is_shown.then_some(part.partition.partition);
            *lags.entry((part.partition.topic.as_str(), partition)).or_default() += lag;
        }
        let figure = |((topic, partition), value): ((&str, Option<u32>), u64)| {
            let of = partition.map_or_else(|| topic.to_owned(), |number| name(topic, number));
            ConnectorFigure { name: LAG_RECORDS.to_owned(), of, value }
        };
        let asks = |part: &&Part| match part.state {
            State::Later(_) => false,
            State::Asking(_) => !part.done,
            State::Reading(_) => !part.done && self.access.unreachable_at.is_some(),
        };
        let value = self.parts.iter().filter(asks).count() as u64;
        let name = UNAVAILABLE_PARTITIONS.to_owned();
        let unavailable = (value > 0).then_some(ConnectorFigure { name, of: String::new(), value });
        lags.into_iter().map(figure).chain(unavailable).collect()
    }
}
