//! Where partitions end, for the lag of a source. Events would say it too late: they wait behind
//! the records that make the lag.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::connection::ConsumerEvents;
use super::fetched::Fetcher;
use super::numbers::PartitionNumbers;
use super::offsets::ask;
use crate::kafka::port::{OffsetSpec, TopicPartition};

/// The time between two looks. Autoscaling measures the growth of the lag within a few seconds.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Requests to brokers take at most one part in this many of the thread's time.
const ASKING_PART: u32 = 50;
const ASK_PAUSE_MIN: Duration = Duration::from_millis(500);
const ASK_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A task that takes events again may have to wait this long for the answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Where partitions end at least, by their numbers. The thread and its task share this.
#[derive(Clone, Default)]
pub(super) struct Ends(Arc<Mutex<BTreeMap<u32, u64>>>);

impl Ends {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if the end of a partition has moved.
    fn raise(&self, number: u32, end: u64) -> bool {
        let mut all = self.lock();
        let known = all.entry(number).or_default();
        std::mem::replace(known, end.max(*known)) < end
    }
}

/// Keeps [`Ends`] fresh.
pub(super) struct EndsWatch {
    pub(super) ends: Ends,
    look_at: Instant,
    ask_at: Instant,
}

impl EndsWatch {
    pub(super) fn new(ends: Ends) -> Self {
        Self { ends, look_at: Instant::now(), ask_at: Instant::now() + ASK_PAUSE_MIN }
    }

    /// Takes the ends that have come with fetched records. A client whose queue is full fetches
    /// nothing, so it asks the brokers if the task `is_behind`.
    pub(super) fn refresh(
        &mut self,
        fetcher: &Fetcher<ConsumerEvents>,
        numbers: &PartitionNumbers,
        is_behind: bool,
    ) {
        let now = Instant::now();
        let all = || {
            numbers
                .all
                .iter()
                .flat_map(|(topic, of)| of.iter().map(move |it| (topic, *it.0, *it.1)))
        };
        if now >= self.look_at {
            self.look_at = now + LOOK_EVERY;
            for (topic, partition, number) in all() {
                if fetcher
                    .fetched_end(topic, partition)
                    .is_some_and(|end| self.ends.raise(number, end))
                {
                    self.ask_at = self.ask_at.max(now + ASK_PAUSE_MIN);
                }
            }
        }
        if !is_behind || now < self.ask_at {
            return;
        }
        let partitions = all()
            .map(|(topic, it, _)| TopicPartition { topic: topic.clone(), partition: it as u32 });
        let partitions: Vec<_> = partitions.collect();
        let found =
            ask(fetcher.client(), OffsetSpec::Latest, &Vec::from_iter(&partitions), ASK_TIMEOUT);
        // Without an answer now, there is one next time.
        for ((.., number), end) in all().zip(found.unwrap_or_default()) {
            self.ends.raise(number, end.ok().flatten().unwrap_or(0));
        }
        self.ask_at =
            Instant::now() + (ASKING_PART * now.elapsed()).clamp(ASK_PAUSE_MIN, ASK_PAUSE_MAX);
    }
}
