//! Consumers of the cluster in memory.

use std::collections::VecDeque;

use gear_core::api::driver::{Client, Driver};
use gear_core::common::collect::CollectMap;

use super::{ModelCluster, State, unreachable};
use crate::common::random::SplitMix;
use crate::kafka::error::KafkaError;
use crate::kafka::port::{
    Batch, CONSUMERS, Consumer, Consumers, Entry, Event, Fetch, FoundOffset, OffsetSpec, Parts,
    Request, TopicPartition,
};
use crate::kafka::settings::ClientSettings;

/// How many records a batch may have.
const BATCH_RECORDS_MAX: u64 = 5;

/// Creates consumers of an in-memory cluster.
///
/// The seed determines what they return and when. They may return nothing or only a few records,
/// but never anything that a real consumer would not return.
#[derive(Clone, Debug)]
pub struct ModelConsumers {
    cluster: ModelCluster,
    random: SplitMix,
    mixes: bool,
    is_prompt: bool,
}

impl ModelConsumers {
    /// Consumers of this cluster.
    #[must_use]
    pub const fn new(cluster: ModelCluster, seed: u64) -> Self {
        Self { cluster, random: SplitMix(seed), mixes: false, is_prompt: false }
    }

    /// Sets whether batches may have records of several partitions.
    #[must_use]
    pub const fn mixing(mut self, mixes: bool) -> Self {
        self.mixes = mixes;
        self
    }

    /// Lets consumers return a record whenever one waits, as a client does that has fetched ahead.
    #[must_use]
    pub const fn prompt(mut self) -> Self {
        self.is_prompt = true;
        self
    }
}

impl Driver for ModelConsumers {
    fn name(&self) -> &str {
        CONSUMERS
    }

    fn client(&self) -> Option<Client> {
        Some(Box::new(Box::new(self.clone()) as Box<dyn Consumers>))
    }
}

impl Consumers for ModelConsumers {
    fn partitions(
        &mut self,
        _: &ClientSettings,
        topics: &[String],
    ) -> Result<Vec<u32>, KafkaError> {
        // A real consumer waits until the brokers are back.
        let state = self.cluster.state();
        topics.iter().map(|topic| state.known(topic)).collect()
    }

    fn consumer(&mut self, settings: &ClientSettings) -> Result<Box<dyn Consumer>, KafkaError> {
        Ok(Box::new(ModelConsumer {
            cluster: self.cluster.clone(),
            random: SplitMix(self.random.next()),
            committed: settings.get("isolation.level") != Some("read_uncommitted"),
            asked: VecDeque::new(),
            round: 0,
            reads: Vec::new(),
            ends: false,
            mixes: self.mixes,
            is_prompt: self.is_prompt,
            later: None,
            pause: None,
            topics_seen: 0,
            lost: self.cluster.state().lost,
        }))
    }
}

struct ModelConsumer {
    cluster: ModelCluster,
    random: SplitMix,
    committed: bool,
    asked: VecDeque<Request>,
    round: u64,
    reads: Vec<Reading>,
    ends: bool,
    mixes: bool,
    is_prompt: bool,
    /// An event that came up while a batch was filled; it follows the batch.
    later: Option<Event>,
    /// The round and the partitions of a pause that has not taken effect yet.
    pause: Option<(u64, Vec<u32>)>,
    /// How many topics there had been when this client last gave their ids.
    topics_seen: u64,
    /// How often clients had lost all brokers when this one was created.
    lost: u64,
}

struct Reading {
    fetch: Fetch,
    reported: Reported,
    is_paused: bool,
}

/// What was last reported for a partition. Each report is sent only once, until the next record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reported {
    Nothing,
    End,
    Trouble,
    Lost,
}

impl Consumer for ModelConsumer {
    fn ask(&mut self, request: Request) {
        self.asked.push_back(request);
    }

    fn poll(&mut self) -> Option<Event> {
        if self.cluster.state().lost != self.lost {
            return Some(Event::Failed(unreachable()));
        }
        if let Some(batch) = self.topic_ids() {
            return Some(Event::Batch(batch));
        }
        if self.random.below(3) == 0 && !self.is_prompt {
            return None;
        }
        if let Some(event) = self.later.take() {
            return Some(event);
        }
        if let Some(request) = self.asked.pop_front() {
            let answer = self.answer(request);
            if answer.is_some() {
                return answer;
            }
        }
        self.pause_late();
        if self.reads.is_empty() {
            return None;
        }
        let cluster = self.cluster.clone();
        let mut state = cluster.state();
        let most = self.random.below(BATCH_RECORDS_MAX) as usize + 1;
        let first = self.random.below(self.reads.len() as u64) as usize;
        let count = self.reads.len();
        let mut places = (0..count).map(|step| (first + step) % count);
        let event = places.find_map(|place| self.read(place, most, &mut state))?;
        match event {
            Event::Batch(batch) if self.mixes => Some(self.mixed(batch, places, &mut state)),
            event => Some(event),
        }
    }

    fn give_back(&mut self, _: Batch) {}

    fn pause(&mut self, round: u64, numbers: &[u32]) {
        self.pause = Some((round, numbers.to_vec()));
    }

    fn cluster_id(&mut self) -> Option<String> {
        Some(self.cluster.state().id.clone())
    }

    fn later_ends(&self) -> Vec<(u32, u64)> {
        let mut state = self.cluster.state();
        let end = |Reading { fetch, .. }: &Reading| {
            let TopicPartition { topic, partition } = &fetch.partition;
            Some((fetch.number, state.visible(topic, *partition).ok()?.end()))
        };
        self.reads.iter().filter_map(end).collect()
    }
}

impl ModelConsumer {
    /// Lets a pause take effect, now or after some more records.
    fn pause_late(&mut self) {
        let is_due = |_: &mut _| self.asked.is_empty() && self.random.below(2) == 0;
        let Some((round, numbers)) = self.pause.take_if(is_due) else { return };
        for reading in self.reads.iter_mut().filter(|_| round == self.round) {
            reading.is_paused = numbers.contains(&reading.fetch.number);
        }
    }

    /// The ids of the topics that are read, if one of them may be new. As with a real client, they
    /// come before the first record of such a topic.
    fn topic_ids(&mut self) -> Option<Batch> {
        let state = self.cluster.state();
        let is_new = self.topics_seen != state.created && !self.reads.is_empty();
        if !is_new || !state.tells_topic_ids || state.down {
            return None;
        }
        self.topics_seen = state.created;
        let topics = self.reads.iter().map(|it| &it.fetch.partition.topic);
        let id = |topic: &String| Some((topic.clone(), state.topics.get(topic)?.id.to_string()));
        let mut batch = Batch::default();
        batch.clear(self.round);
        batch.set_topic_ids(topics.filter_map(id).collect_map());
        Some(batch)
    }

    /// Adds records of other partitions to a batch.
    fn mixed(
        &mut self,
        mut batch: Batch,
        places: impl Iterator<Item = usize>,
        state: &mut State,
    ) -> Event {
        for place in places {
            let most = self.random.below(BATCH_RECORDS_MAX) as usize;
            if most == 0 {
                continue;
            }
            match self.read(place, most, state) {
                Some(Event::Batch(more)) => more.entries().iter().for_each(|entry| {
                    let Parts { key, value, headers } = more.parts(entry);
                    let Entry { number, offset, timestamp, .. } = *entry;
                    batch.append(number, offset, timestamp, key, value, |out| {
                        out.extend_from_slice(headers.unwrap_or_default());
                        headers.is_some()
                    });
                }),
                Some(event) => {
                    self.later = Some(event);
                    break;
                }
                None => {}
            }
        }
        Event::Batch(batch)
    }

    fn answer(&mut self, request: Request) -> Option<Event> {
        let mut state = self.cluster.state();
        match request {
            Request::Topics(topics) => {
                Some(Event::Topics(topics.iter().map(|topic| state.count(topic)).collect()))
            }
            Request::Offsets(requests) => {
                let committed = self.committed;
                let mut find = |(place, partitions): &(OffsetSpec, Vec<TopicPartition>)| {
                    let found = partitions.iter();
                    found.map(|it| offset(&mut state, *place, it, committed)).collect()
                };
                Some(Event::Offsets(requests.iter().map(&mut find).collect()))
            }
            Request::Fetch { round, from, ends } => {
                (self.round, self.ends, self.topics_seen) = (round, ends, 0);
                self.reads = from
                    .into_iter()
                    .map(|fetch| Reading { fetch, reported: Reported::Nothing, is_paused: false })
                    .collect();
                let end = |it: &Reading| {
                    let found = offset(&mut state, OffsetSpec::Latest, &it.fetch.partition, false);
                    Some((it.fetch.number, found.ok()??))
                };
                let ends = self.reads.iter().filter_map(end).collect();
                Some(Event::Ends { round, ends })
            }
            Request::Stop { round, number } => {
                self.reads.retain(|it| round != self.round || it.fetch.number != number);
                None
            }
        }
    }

    /// The next event of one partition.
    fn read(&mut self, place: usize, most: usize, state: &mut State) -> Option<Event> {
        let (round, ends, committed) = (self.round, self.ends, self.committed);
        let shown = state.shown();
        let Reading { fetch, reported, is_paused: false } = &mut self.reads[place] else {
            return None;
        };
        let log = match state.visible(&fetch.partition.topic, fetch.partition.partition) {
            Ok(log) => log,
            Err(error) => {
                // If the partition is lost in the meantime, that is reported after the problem is
                // over.
                let (tell, event) = match error {
                    KafkaError::Unreachable { .. } => (Reported::Trouble, Event::Trouble(error)),
                    KafkaError::Refused { .. } => (Reported::Lost, Event::Failed(error)),
                    _ => (Reported::Lost, Event::OutOfRange { round }),
                };
                let said = std::mem::replace(reported, tell);
                return (said != tell).then_some(event);
            }
        };
        if shown.hidden > 0 && fetch.offset >= shown.end(log) {
            return None;
        }
        let before = shown.written(log);
        let Some(read) = log.read_before(before, fetch.offset, most, committed) else {
            let said = std::mem::replace(reported, Reported::Lost);
            return (said != Reported::Lost).then_some(Event::OutOfRange { round });
        };
        if read.next == fetch.offset {
            let said = std::mem::replace(reported, Reported::End);
            let (number, offset) = (fetch.number, fetch.offset);
            return (said != Reported::End && ends).then_some(Event::Reached {
                round,
                number,
                offset,
            });
        }
        (fetch.offset, *reported) = (read.next, Reported::Nothing);
        let mut batch = Batch::default();
        batch.clear(round);
        for (offset, record) in &read.records {
            let headers = |out: &mut Vec<u8>| {
                out.extend_from_slice(&record.headers);
                true
            };
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            batch.append(fetch.number, *offset, record.timestamp, key, value, headers);
        }
        Some(Event::Batch(batch))
    }
}

fn offset(
    state: &mut State,
    place: OffsetSpec,
    of: &TopicPartition,
    committed: bool,
) -> FoundOffset {
    let shown = state.shown();
    let log = state.visible(&of.topic, of.partition)?;
    let written = shown.written(log);
    Ok(match place {
        OffsetSpec::Earliest => Some(log.start()),
        OffsetSpec::Latest => Some(if committed { log.stable() } else { log.end() }.min(written)),
        OffsetSpec::At(timestamp) => log.first_at(timestamp, committed).filter(|at| *at < written),
    })
}
