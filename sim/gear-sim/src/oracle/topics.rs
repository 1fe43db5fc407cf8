//! Exactly once in Kafka, as the broker sees it: the output of an epoch is committed only after the
//! epoch, epochs follow in order, and records keep the order of their partition.

use std::collections::BTreeMap;

use gear_connectors::kafka::sink::Mark;
use gear_core::id::Epoch;

/// The most violations that are reported for one topic.
const TOLD_MAX: usize = 5;

/// The last mark that each group of sinks has committed to each topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Marks(BTreeMap<(String, String), Mark>);

impl Marks {
    /// Judges the mark of a group after a commit. `committed` is the last committed epoch. Returns
    /// true if the mark is new.
    ///
    /// # Errors
    /// The rule that is broken.
    pub(crate) fn observe(
        &mut self,
        group: &str,
        topic: &str,
        mark: Mark,
        committed: Epoch,
    ) -> Result<bool, String> {
        let before = self.0.insert((group.to_owned(), topic.to_owned()), mark);
        if before == Some(mark) {
            return Ok(false);
        }
        if mark.last() > committed.0 {
            return Err(format!(
                "{group} has produced output of epoch {}, but only {committed} is committed",
                mark.last()
            ));
        }
        match before.filter(|before| before.lineage == mark.lineage) {
            Some(before) if reached(before) > reached(mark) => Err(format!(
                "{group} has produced up to {}, and then up to {}",
                shown(before),
                shown(mark)
            )),
            Some(before) if before.attempt > mark.attempt => Err(format!(
                "{group} has produced in attempt {:x} after attempt {:x}",
                mark.attempt, before.attempt
            )),
            _ => Ok(true),
        }
    }
}

/// How far output has been produced: the last whole epoch, and the segments of the next one.
const fn reached(mark: Mark) -> (u64, u32) {
    (mark.own.epoch, mark.own.segments)
}

fn shown(mark: Mark) -> String {
    match mark.segments {
        0 => format!("epoch {}", mark.epoch),
        segments => format!("epoch {} and {segments} segments of the next", mark.epoch),
    }
}

/// Judges the records of a partition in the order in which a reader finds them. Each is given by
/// the partition that it came from, and its place there. Records of one partition must keep their
/// order.
#[must_use]
pub fn ordered(topic: &str, found: impl Iterator<Item = (usize, usize)>) -> Vec<String> {
    let mut last: BTreeMap<usize, usize> = BTreeMap::new();
    let mut violations = Vec::new();
    for (log, place) in found {
        if let Some(before) = last.insert(log, place)
            && before >= place
            && violations.len() < TOLD_MAX
        {
            violations.push(format!(
                "order: {topic} holds record {place} of partition {log} after record {before}"
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use gear_connectors::kafka::sink::SinkProgress;

    use super::*;

    #[test]
    fn epochs_are_produced_behind_their_records_and_in_order() {
        let at = |epoch| SinkProgress { epoch, segments: 0, lineage: 1, attempt: 1 };
        let of = |own| Mark { own, before: None };
        let mark = |epoch| of(at(epoch));
        let mut marks = Marks::default();
        assert_eq!(marks.observe("g", "t", mark(1), Epoch(1)), Ok(true));
        assert_eq!(marks.observe("g", "t", mark(1), Epoch(1)), Ok(false));
        assert!(marks.clone().observe("g", "t", mark(3), Epoch(2)).is_err());
        assert_eq!(marks.observe("g", "t", mark(3), Epoch(3)), Ok(true));
        assert!(marks.clone().observe("g", "t", mark(2), Epoch(3)).is_err());
        let part = |epoch, segments| of(SinkProgress { segments, ..at(epoch) });
        assert_eq!(marks.observe("g", "t", part(3, 2), Epoch(4)), Ok(true));
        assert!(marks.clone().observe("g", "t", part(3, 1), Epoch(4)).is_err());
        assert!(marks.clone().observe("g", "t", part(4, 1), Epoch(4)).is_err());
        let older = of(SinkProgress { attempt: 0, ..at(4) });
        assert!(marks.clone().observe("g", "t", older, Epoch(4)).is_err());
        let afresh = of(SinkProgress { lineage: 2, ..at(1) });
        assert_eq!(marks.observe("g", "t", afresh, Epoch(4)), Ok(true));
    }

    #[test]
    fn each_log_keeps_its_order() {
        assert!(ordered("t", [(0, 1), (1, 1), (0, 2), (1, 5)].into_iter()).is_empty());
        assert_eq!(ordered("t", [(0, 1), (0, 1)].into_iter()).len(), 1, "twice");
        assert_eq!(ordered("t", [(0, 2), (1, 1), (0, 1)].into_iter()).len(), 1);
    }
}
