//! Retention: brokers remove the oldest records of a topic, whether or not they have been read.

use std::collections::BTreeMap;

use gear_connectors::kafka::model::Log;
use gear_connectors::kafka::{TopicPartition, WhenGone, read_up_to};
use gear_core::id::AppId;
use gear_core::protocol::message::Partition;

use super::brokers::Brokers;
use super::world::World;
use crate::oracle::gone::Said;
use crate::random::Random;
use crate::workload::topics::{self, Met};

/// The rare states in which the position of a source is gone, one for each choice of the job.
const FAILED: &str = "a job failed whose position is gone";
const WENT_ON: &str = "a source whose position is gone went on with the first record";
const SKIPPED: &str = "a source whose position is gone went on at the end";
/// The rare state in which retention is faster than the job.
const UNREAD: &str = "retention removed what no epoch had read";
/// In this many of 1,000 partitions, records are removed.
const CHOSEN: u64 = 700;
/// In this many of 1,000 of them, retention removes unread records, if the job allows for that.
const OVERTAKEN: u64 = 500;
/// This many of 1,000 removals remove as much as they may.
const WHOLE: u64 = 500;

/// The rare state in which retention is slower than the job.
const READ: &str = "retention removed only what an epoch had read";

/// What a call of [`Brokers::remove_oldest`] has removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removed {
    /// Any record.
    pub(crate) any: bool,
    /// A record that no committed epoch had read.
    pub(crate) unread: bool,
}

impl Removed {
    /// The rare state that was reached, if anything was removed.
    pub(crate) fn state(self) -> Option<&'static str> {
        self.any.then_some(if self.unread { UNREAD } else { READ })
    }
}

impl Brokers {
    /// Removes the oldest records of some partitions of the input. `read` holds the positions of
    /// the last epoch, and `shown` says how many thousandths of the input are available.
    pub(crate) fn remove_oldest(
        &mut self,
        read: &[Partition],
        shown: u64,
        random: &mut Random,
    ) -> Removed {
        let read: BTreeMap<TopicPartition, u64> = read.iter().filter_map(read_up_to).collect();
        let cluster = self.cluster().clone();
        let mut removed = Removed::default();
        let inputs = cluster.topics().into_iter().filter(|(it, _)| topics::is_input(it));
        let all = inputs.flat_map(|(topic, count)| (0..count).map(move |it| (topic.clone(), it)));
        for (topic, partition) in all {
            let (chosen, overtakes) = (random.permille(CHOSEN), random.permille(OVERTAKEN));
            let (whole, part) = (random.permille(WHOLE), random.below(1_000));
            if !chosen {
                continue;
            }
            let overtakes = overtakes && self.topics.overtaken;
            let of = TopicPartition { topic: topic.clone(), partition };
            let position = read.get(&of).copied().unwrap_or(0);
            let met = self.overtaken.entry(of).or_insert_with(|| Met {
                records: cluster.with(&topic, partition, records),
                ..Met::default()
            });
            let (any, unread) = cluster.with(&topic, partition, |log| {
                let last = if overtakes {
                    // Records that readers have not seen yet are too young to be removed.
                    log.stable().min(log.end() * shown / 1_000).max(position)
                } else {
                    position
                };
                let first = log.start().min(last);
                let before = if whole { last } else { first + (last - first) * part / 1_000 };
                let from = position.max(log.start());
                let there = log.read(from, usize::MAX, true).unwrap_or_default();
                let unread = there.records.into_iter().take_while(|(offset, _)| *offset < before);
                let unread: Vec<u64> = unread.map(|(offset, _)| offset).collect();
                let any = before > log.start();
                log.remove_before(before);
                (any, unread)
            });
            removed.any |= any;
            removed.unread |= !unread.is_empty();
            met.unread.extend(unread);
        }
        removed
    }

    /// Judges a message to the user. Returns the rare state if the message says that a position is
    /// gone.
    ///
    /// # Errors
    /// If the job did not do what its author chose for this case.
    pub(crate) fn told(&mut self, text: &str) -> Result<Option<&'static str>, String> {
        let Some(said) = Said::parse(text) else { return Ok(None) };
        let said = said?;
        let Said { of, read, next } = &said;
        let (start, end) = self.cluster().bounds(&of.topic, of.partition);
        said.judge(self.topics.when_gone, start, end)?;
        let told = next.map(|next| (*read, next));
        self.overtaken.entry(of.clone()).or_default().told.extend(told);
        Ok(Some(match self.topics.when_gone {
            WhenGone::Fail => FAILED,
            WhenGone::Earliest => WENT_ON,
            WhenGone::Latest => SKIPPED,
        }))
    }
}

/// The records of a log that readers of committed records see.
fn records(log: &mut Log) -> Vec<(u64, Vec<u8>)> {
    let read = log.read(log.start(), usize::MAX, true).unwrap_or_default();
    let records = read.records.into_iter();
    records.map(|(offset, record)| (offset, record.value.unwrap_or_default())).collect()
}

impl World<'_> {
    /// Judges a message of an app to the user.
    pub(crate) fn app_told(&mut self, app: AppId, text: &str) {
        let home = self.home(app);
        let services = self.services.get_mut(&home);
        let Some(brokers) = services.and_then(|services| services.brokers.as_mut()) else { return };
        match brokers.told(text) {
            Ok(None) => {}
            Ok(Some(state)) => {
                if brokers.topics.when_gone == WhenGone::Fail {
                    self.watch.updates.outcomes.may_fail(app);
                }
                self.seen(state);
            }
            Err(violation) => self.wrong(format!("{app}: {violation}")),
        }
    }

    /// Removes old records from the topics of an app. False if there was nothing to remove.
    pub(crate) fn retain(&mut self, random: &mut Random) -> bool {
        let homes: Vec<_> = self.services.keys().copied().collect();
        if homes.is_empty() {
            return false;
        }
        let home = homes[random.place(homes.len())];
        let services = self.services.get_mut(&home).expect("it was just listed");
        let Some(brokers) = &mut services.brokers else { return false };
        let removed = brokers.remove_oldest(services.commits.partitions(), self.fed, random);
        self.trace.write(self.now, || format!("retention in the topics of {home}: {removed:?}"));
        if let Some(state) = removed.state() {
            self.seen(state);
        }
        removed.any
    }
}
