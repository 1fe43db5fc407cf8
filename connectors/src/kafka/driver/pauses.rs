//! Pauses and resumes partitions in librdkafka.
//!
//! A pause drops the records that the library has fetched ahead. When the partition is resumed, the
//! library fetches from its position, which is behind the last record that was taken from it. Two
//! things could lose a record then, and [`Pauses`] prevents both:
//!
//! - An error in place of a record moves the position behind that record.
//! - Statistics can say that the partition was fetched to its end, although records were dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::connection::RdConsumer;
use super::numbers::PartitionNumbers;

/// If a resumed partition stays short of its end for this long, nothing is left to fetch:
/// compaction has removed its last records. The library begins to fetch within about a second.
const SHORT_FOR: Duration = Duration::from_secs(10);

/// The paused partitions of one request to fetch, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// Those that the task wants to be paused.
    wanted: BTreeSet<u32>,
    /// Those that the library has paused.
    paused: BTreeSet<u32>,
    /// Those that have been paused at any time.
    dropped: BTreeSet<u32>,
    /// Resumed partitions that are short of their end: how far they were given, and since when.
    short: BTreeMap<u32, (u64, Instant)>,
}

impl Pauses {
    pub(super) fn want(&mut self, numbers: Vec<u32>) {
        self.wanted = numbers.into_iter().collect();
    }

    /// True if the library has other partitions paused than the task wants.
    pub(super) fn is_due(&self) -> bool {
        self.wanted != self.paused
    }

    /// Tells the library. `failed_at` has the offsets of all errors that were taken from it in
    /// place of records. A partition whose position is wrong because of one is paused later.
    pub(super) fn apply(
        &mut self,
        client: &RdConsumer,
        numbers: &PartitionNumbers,
        failed_at: &BTreeMap<u32, u64>,
    ) -> KafkaResult<()> {
        let (mut pause, mut resume) = (TopicPartitionList::new(), TopicPartitionList::new());
        // Partitions that were stopped have no number, and stay paused.
        let (wanted, mut paused) = (&self.wanted, self.wanted.clone());
        for (topic, of) in &numbers.all {
            for (partition, number) in of {
                match (self.paused.contains(number), wanted.contains(number)) {
                    (true, false) => drop(resume.add_partition(topic, *partition)),
                    (false, true) => {
                        if let Some(failed) = failed_at.get(number)
                            && position(client, topic, *partition)? == Some(failed + 1)
                        {
                            paused.remove(number);
                            continue;
                        }
                        pause.add_partition(topic, *partition);
                        self.dropped.insert(*number);
                        self.short.remove(number);
                    }
                    _ => {}
                }
            }
        }
        self.paused = paused;
        if pause.count() > 0 {
            client.pause(&pause)?;
        }
        if resume.count() > 0 {
            client.resume(&resume)?;
        }
        pause.elements().iter().chain(&resume.elements()).try_for_each(|it| it.error())
    }

    /// How far a partition has been given, when the library has no more records. `offset` is how
    /// far it says that it has fetched, and `given` is its position.
    pub(super) fn reached(&mut self, number: u32, offset: u64, given: Option<u64>) -> Option<u64> {
        if !self.dropped.contains(&number) {
            return Some(offset);
        }
        let given = given?;
        if given >= offset || self.paused.contains(&number) {
            self.short.remove(&number);
        } else if self.short.get(&number).is_none_or(|(before, _)| *before != given) {
            self.short.insert(number, (given, Instant::now()));
        }
        Some(offset.min(given))
    }

    /// True if only a new client can show that a partition has been given to its end.
    pub(super) fn take_stuck(&mut self) -> bool {
        let is_stuck = self.short.values().any(|(_, since)| since.elapsed() >= SHORT_FOR);
        if is_stuck {
            self.short.clear();
        }
        is_stuck
    }
}

/// The offset from which the library would fetch a partition after a pause.
fn position(client: &RdConsumer, topic: &str, partition: i32) -> KafkaResult<Option<u64>> {
    Ok(match client.position()?.find_partition(topic, partition).map(|it| it.offset()) {
        Some(Offset::Offset(offset)) => u64::try_from(offset).ok(),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;
    use crate::kafka::driver::connection::POLL;
    use crate::kafka::driver::consumer::tests::{PATIENCE, cluster, consumer};
    use crate::kafka::port::{Consumer, Event};

    /// Takes events until the condition holds. `next` is the offset that has to come next.
    fn read(
        consumer: &mut dyn Consumer,
        next: &mut u64,
        mut is_done: impl FnMut(u64, bool) -> bool,
    ) {
        let began = Instant::now();
        loop {
            let event = consumer.poll();
            match &event {
                Some(Event::Batch(batch)) => batch.entries().iter().for_each(|entry| {
                    assert_eq!(entry.offset, std::mem::replace(next, entry.offset + 1));
                }),
                Some(Event::Reached { offset, .. }) => assert!(offset <= next, "{offset} {next}"),
                Some(Event::Ends { .. }) => {}
                Some(other) => panic!("unexpected {other:?}"),
                None => sleep(POLL),
            }
            if is_done(*next, matches!(event, Some(Event::Ends { .. }))) {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "timed out at offset {next}");
        }
    }

    #[test]
    fn records_that_a_pause_drops_come_after_it_once_and_do_not_count_as_read_before() {
        // Together they are more than the queue of events holds.
        const RECORDS: u64 = 4_500;
        let cluster = cluster(RECORDS, &"x".repeat(1_000));
        let (mut consumer, mut next) = (consumer(&cluster), 0);
        // By then the library has fetched to the end, and its statistics say so.
        let began = Instant::now();
        while consumer.later_ends().is_empty() {
            assert!(began.elapsed() < PATIENCE, "timed out waiting for a full queue");
            sleep(POLL);
        }
        consumer.pause(1, &[0]);
        let mut reports = 0;
        read(&mut *consumer, &mut next, |_, is_report| {
            reports += usize::from(is_report);
            reports == 3
        });
        assert!(0 < next && next < RECORDS, "{next} records were given");
        for _ in 0..3 {
            consumer.pause(1, &[]);
            let before = next;
            read(&mut *consumer, &mut next, |next, _| next > before || next == RECORDS);
            consumer.pause(1, &[0]);
        }
        consumer.pause(1, &[]);
        read(&mut *consumer, &mut next, |next, _| next == RECORDS);
    }

    #[test]
    fn a_partition_that_was_paused_counts_as_read_only_up_to_its_position() {
        let mut pauses = Pauses { dropped: [1].into(), ..Pauses::default() };
        assert_eq!(pauses.reached(0, 90, Some(50)), Some(90));
        assert_eq!(pauses.reached(1, 90, None), None);
        assert_eq!(pauses.reached(1, 90, Some(50)), Some(50));
        assert!(!pauses.take_stuck());
        pauses.short.insert(1, (50, Instant::now() - SHORT_FOR));
        assert_eq!(pauses.reached(1, 90, Some(50)), Some(50));
        assert!(pauses.take_stuck() && !pauses.take_stuck());
    }
}
