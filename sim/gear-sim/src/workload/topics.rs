//! Topics of Kafka as the sources and sinks of a job. Production's connectors read and write them
//! in a cluster in memory. At the end, a reader of committed records finds the output there.

use std::collections::{BTreeMap, BTreeSet};

use gear_connectors::common::faults::Faults;
use gear_connectors::kafka::model::{Log, ModelCluster, ModelRecord};
use gear_connectors::kafka::sink::SEGMENT_BYTES;
use gear_connectors::kafka::{self, TopicPartition, WhenGone, read_up_to};
use gear_core::api::{Record as _, Ref};
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, FromInput, Stream};
use gear_core::time::Duration;

use super::build::Built;
use super::pace::Pace;
use super::source::{Entry, PartitionData, Rows};
use super::{Row, encode, event_time};
use crate::cluster::Brokers;
use crate::direct::Store;
use crate::oracle::commits::Commits;
use crate::oracle::gone::Outcome;
use crate::oracle::output;
use crate::oracle::topics::ordered;
use crate::random::{Part, Random, mix};

/// The address of the cluster, as clients use it.
const BROKERS: &str = "model";
/// The most bytes of ballast in a record of a topic, because the model's topics refuse large
/// records.
const BALLAST_MAX: usize = 5_000;
/// The ids of transactions by other producers than the job's begin here.
const FOREIGN: u64 = 1 << 32;
/// The time between two searches for new partitions.
const DISCOVER_EVERY: Duration = Duration::from_millis(20);
/// The prefix of the topics that a job reads.
const SOURCE: &str = "source-";
/// The id of rows that no reader may see.
const UNSEEN: u64 = u64::MAX;

type Plain = Stream<Row, FromInput<Row>>;

/// The partitions of the input from which retention has removed records.
pub(crate) type Overtaken = BTreeMap<TopicPartition, Met>;

/// What retention has removed from a partition, and what the job has reported about it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Met {
    /// All records that readers of committed records could ever see in the partition: offsets and
    /// values.
    pub records: Vec<(u64, Vec<u8>)>,
    /// The offsets of the records that were removed before an epoch had read them.
    pub unread: BTreeSet<u64>,
    /// The gaps that the job has reported: from which offset to which one.
    pub told: Vec<(u64, u64)>,
}

/// How a job uses topics for its sources and sinks.
#[derive(Clone, Copy, Debug)]
pub struct Topics {
    seed: u64,
    /// How many bytes of output a task keeps in memory.
    memory: usize,
    /// How many bytes of output an object of the checkpoint store holds.
    segment: usize,
    /// The cluster ends a transaction after this time.
    pub timeout: Duration,
    /// What the job does if its position is gone.
    pub when_gone: WhenGone,
    /// Retention also removes records that the job has not read.
    pub overtaken: bool,
    /// The input gets more partitions while the job runs. Such a job never ends by itself.
    pub grows: bool,
    /// How fast sources read.
    pub pace: Pace,
    /// Records that a source gets together come from several partitions.
    pub mixes: bool,
    read: fn(&Self, &mut App<()>, usize, Watermarks) -> Plain,
    write: fn(&Self, Plain, &str),
}

impl Topics {
    /// Draws the topics of a seed. The connectors have the bugs `F`.
    #[must_use]
    pub fn draw<F: Faults>(seed: u64) -> Self {
        let mut random = Part::Topics.random(seed);
        let (when_gone, overtaken) = draw_gone(&mut Part::WhenGone.random(seed));
        let memory = random.pick(&[0, 200, 2_000, 1 << 26]);
        let timeout = random.pick(&[60, 300, 1_000, 60_000]);
        Self {
            seed,
            memory,
            segment: Part::SegmentBytes.random(seed).pick(&[1, 500, SEGMENT_BYTES]),
            timeout: Duration::from_millis(timeout),
            when_gone,
            overtaken,
            grows: false,
            pace: Pace::draw(&mut Part::SourcePace.random(seed)),
            mixes: Part::MixedFetches.random(seed).permille(400),
            read: read::<F>,
            write: write::<F>,
        }
    }

    /// The rows of the source with this number.
    pub(super) fn read(&self, app: &mut App<()>, number: usize, watermarks: Watermarks) -> Plain {
        (self.read)(self, app, number, watermarks)
    }

    /// Writes rows to the topic of this name.
    pub(super) fn write(&self, stream: Plain, name: &str) {
        (self.write)(self, stream, name);
    }

    /// A cluster that holds the input, and empty topics for the output.
    #[must_use]
    pub fn cluster(&self, sources: &[Rows], built: &Built) -> ModelCluster {
        let cluster = ModelCluster::new();
        cluster.set_unwritten(self.grows);
        for (number, rows) in sources.iter().enumerate() {
            let there = if self.grows { 1 } else { rows.partitions.len() };
            cluster.create(&topic(number), there as u32);
            (0..there).for_each(|partition| self.fill(&cluster, number, rows, partition));
        }
        for sink in &built.job.sinks {
            cluster.create(&sink.name, self.partitions(&sink.name));
        }
        cluster
    }

    fn fill(&self, cluster: &ModelCluster, number: usize, rows: &Rows, partition: usize) {
        let mut random = Part::Transactions.random(self.seed ^ mix(partition as u64));
        let entries = &rows.partitions[partition].entries;
        cluster.with(&topic(number), partition as u32, |log| {
            fill(log, entries, self.grows, &mut random)
        });
    }

    /// Adds a partition to the input. False if there are no more to add.
    #[must_use]
    pub fn grow(&self, cluster: &ModelCluster, sources: &[Rows], random: &mut Random) -> bool {
        let counts: BTreeMap<String, u32> = cluster.topics().into_iter().collect();
        let count = |number: usize| counts[&topic(number)] as usize;
        let short = sources.iter().enumerate();
        let short: Vec<_> = short.filter(|(at, it)| count(*at) < it.partitions.len()).collect();
        if short.is_empty() {
            return false;
        }
        let (number, rows) = short[random.place(short.len())];
        cluster.grow(&topic(number), count(number) as u32 + 1);
        self.fill(cluster, number, rows, count(number));
        true
    }

    /// True if a job that copies its input has read all of it, except for records that it may skip,
    /// and if a reader finds all of that in the output. `build` builds the job. That takes long, so
    /// it is called only once the whole input is read.
    #[must_use]
    pub(crate) fn is_through(
        &self,
        brokers: &Brokers,
        sources: &[Rows],
        build: impl FnOnce() -> Built,
        commits: &Commits,
        store: &Store,
    ) -> bool {
        let cluster = brokers.cluster();
        let counts: BTreeMap<String, u32> = cluster.topics().into_iter().collect();
        let read: BTreeMap<_, _> = commits.partitions().iter().filter_map(read_up_to).collect();
        let at_end = |(number, rows): (usize, &Rows)| {
            let topic = topic(number);
            counts[&topic] as usize == rows.partitions.len()
                && (0..counts[&topic]).all(|partition| {
                    let of = TopicPartition { topic: topic.clone(), partition };
                    let position = read.get(&of).copied();
                    let next = |log: &mut Log| log.read(position.unwrap_or(log.start()), 1, true);
                    let rest = cluster.with(&topic, partition, next);
                    rest.is_some_and(|rest| rest.records.is_empty())
                })
        };
        if !sources.iter().enumerate().all(at_end) {
            return false;
        }
        let aside = commits.quarantined(store).unwrap_or_default();
        let built = build();
        let (found, _) = found(self, cluster, &built, sources);
        let input = (sources, built.ordered.as_slice());
        let (read, _) = read_at_all(input, &brokers.overtaken, &found, &aside, false);
        let entries =
            |rows: &Rows| -> usize { rows.partitions.iter().map(|data| data.entries.len()).sum() };
        let all: usize = read.iter().map(entries).sum();
        let copied = |ordered: bool| {
            let names = built.job.sinks.iter().map(|sink| &sink.name);
            let names = names.filter(|name| built.ordered.contains(name) == ordered);
            names.map(|name| found.get(name).map_or(0, Vec::len)).sum::<usize>()
        };
        copied(true) + aside.len() >= all && copied(false) + aside.len() >= all
    }

    /// The number of partitions of an output topic.
    fn partitions(&self, name: &str) -> u32 {
        1 + (mix(self.seed ^ u64::from(crc32c::crc32c(name.as_bytes()))) % 4) as u32
    }

    /// The encoded rows that a reader of committed records finds, by partition.
    #[must_use]
    pub fn rows(&self, cluster: &ModelCluster, name: &str) -> Vec<Vec<Vec<u8>>> {
        let read = |partition| {
            let read = cluster.with(name, partition, |log| log.read(0, usize::MAX, true));
            let records = read.into_iter().flat_map(|read| read.records);
            records.map(|(_, record)| record.value.unwrap_or_default()).collect()
        };
        (0..self.partitions(name)).map(read).collect()
    }
}

/// The rows in the topics of a job's sinks, by topic. Also returns violations of the order, for the
/// topics that get the rows of a source unchanged.
#[must_use]
pub fn found(
    topics: &Topics,
    cluster: &ModelCluster,
    built: &Built,
    sources: &[Rows],
) -> (output::Rows, Vec<String>) {
    let (mut found, mut violations) = (output::Rows::new(), Vec::new());
    for sink in &built.job.sinks {
        let partitions = topics.rows(cluster, &sink.name);
        if let Some(number) = built.ordered.iter().position(|name| *name == sink.name) {
            let places = places(&sources[number]);
            for partition in &partitions {
                let found = partition.iter().filter_map(|row| places.get(row).copied());
                violations.extend(ordered(&sink.name, found));
            }
        }
        let rows: Vec<Vec<u8>> = partitions.into_iter().flatten().collect();
        if !rows.is_empty() {
            found.insert(sink.name.clone(), rows);
        }
    }
    (found, violations)
}

/// The place of each row of a source: the partition, and the place in it.
fn places(rows: &Rows) -> BTreeMap<Vec<u8>, (usize, usize)> {
    let partitions = rows.partitions.iter().enumerate();
    let entries = partitions.flat_map(|(partition, data)| {
        let entries = data.entries.iter().enumerate();
        entries.map(move |(place, entry)| (value(entry), (partition, place)))
    });
    entries.collect()
}

/// The input for the model: without the records that retention removed and whose loss the job has
/// reported. Also returns what is wrong with the missing records. `part` means that the app ended
/// before it had read everything.
#[must_use]
pub(crate) fn read_at_all(
    (sources, ordered): (&[Rows], &[String]),
    overtaken: &Overtaken,
    found: &output::Rows,
    aside: &[(String, Vec<u8>)],
    part: bool,
) -> (Vec<Rows>, Vec<String>) {
    let mut violations = Vec::new();
    let mut read_of = |(number, rows): (usize, &Rows)| {
        // Each record that was read is written to a topic unchanged, or is quarantined because it
        // is not a row.
        let through = found.get(&ordered[number]).into_iter().flatten().cloned();
        let decoder = decoder(number);
        let refused = aside.iter().filter(|(operator, _)| *operator == decoder);
        let read: BTreeSet<Vec<u8>> =
            through.chain(refused.map(|(_, bytes)| bytes.clone())).collect();
        let partitions = rows.partitions.iter().enumerate().map(|(partition, data)| {
            let of = TopicPartition { topic: topic(number), partition: partition as u32 };
            let nothing = Met::default();
            let met = overtaken.get(&of).unwrap_or(&nothing);
            let (entries, wrong) = met.entries(&of, &data.entries, &read, part);
            violations.extend(wrong);
            PartitionData { name: data.name.clone(), entries }
        });
        Rows { partitions: partitions.collect::<Vec<_>>().into(), ..rows.clone() }
    };
    let read = sources.iter().enumerate().map(&mut read_of).collect();
    (read, violations)
}

impl Met {
    /// The entries of a partition that the job had to read, and what is wrong with those that it
    /// has not read.
    fn entries(
        &self,
        of: &TopicPartition,
        entries: &[Entry],
        read: &BTreeSet<Vec<u8>>,
        part: bool,
    ) -> (Vec<Entry>, Vec<String>) {
        // Quarantined records are known as soon as their epoch commits. The rows before them reach
        // the topic only later, so in a part of the output they may still be missing.
        let judged = |entry: &&Entry| !part || matches!(entry, Entry::Row(_));
        let bytes = |entry: &Entry| match entry {
            Entry::Row(_) => value(entry),
            Entry::Malformed(bytes) => as_bytes(bytes),
        };
        let offsets: BTreeMap<&[u8], u64> =
            self.records.iter().map(|(offset, value)| (value.as_slice(), *offset)).collect();
        let record = |(place, entry): (u64, &Entry)| {
            let offset = offsets.get(value(entry).as_slice()).copied();
            (offset.unwrap_or(place), read.contains(&bytes(entry)))
        };
        let judged: Vec<&Entry> = entries.iter().filter(judged).collect();
        let records: Vec<_> = (0..).zip(judged.iter().copied()).map(record).collect();
        let unread = records.iter().take_while(|(offset, _)| self.unread.contains(offset)).count();
        let outcome = Outcome { records, unread, told: self.told.clone(), part };
        let missing = |place: &usize| !outcome.records[*place].1 && outcome.may_miss(*place);
        let missing: BTreeSet<Vec<u8>> =
            (0..judged.len()).filter(missing).map(|place| value(judged[place])).collect();
        let entries = entries.iter().filter(|entry| !missing.contains(&value(entry))).cloned();
        (entries.collect(), outcome.judge(of))
    }
}

/// Draws what a job does if its position is gone, and whether retention removes unread records.
fn draw_gone(random: &mut Random) -> (WhenGone, bool) {
    match random.below(1_000) {
        0..350 => (WhenGone::Earliest, true),
        350..600 => (WhenGone::Latest, true),
        600..850 => (WhenGone::Fail, true),
        _ => (WhenGone::Fail, false),
    }
}

/// The topic of a source. The source has the same name.
fn topic(number: usize) -> String {
    format!("{SOURCE}{number}")
}

/// True for the topics that a job reads.
#[must_use]
pub(crate) fn is_input(topic: &str) -> bool {
    topic.starts_with(SOURCE)
}

/// The operator that decodes the rows of a source.
pub(super) fn decoder(number: usize) -> String {
    format!("decode-{number}")
}

/// A record's value, encoded as an operator gets it.
pub(crate) fn as_bytes(value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    Ref::<[u8]>::encode(&value, &mut bytes);
    bytes
}

/// The same rows, with no more ballast than a topic accepts.
#[must_use]
pub fn shortened(mut rows: Rows) -> Rows {
    let short = |entry: &Entry| match entry {
        Entry::Row((id, key, at, ballast)) => {
            Entry::Row((*id, *key, *at, ballast[..ballast.len().min(BALLAST_MAX)].to_owned()))
        }
        Entry::Malformed(bytes) => Entry::Malformed(bytes.clone()),
    };
    let partitions = rows.partitions.iter().map(|data| PartitionData {
        name: data.name.clone(),
        entries: data.entries.iter().map(short).collect(),
    });
    rows.partitions = partitions.collect::<Vec<_>>().into();
    rows
}

fn read<F: Faults>(
    topics: &Topics,
    app: &mut App<()>,
    number: usize,
    watermarks: Watermarks,
) -> Plain {
    let topic = topic(number);
    let source = kafka::source(BROKERS, [topic.as_str()]).when_gone(topics.when_gone);
    let source = match topics.grows {
        true => source.discover_every(DISCOVER_EVERY),
        false => source.until_end(),
    };
    let source = source.bytes().with_faults::<F>();
    app.source(&topic, source)
        .try_map::<Row, _, _>(&decoder(number), |bytes| row(bytes))
        .event_time(&format!("time-{number}"), event_time)
        .watermarks(watermarks)
        .fork()
}

fn write<F: Faults>(topics: &Topics, stream: Plain, name: &str) {
    let sink = kafka::sink_with::<Row>(BROKERS, name, |row, record| {
        record.key(row.1.to_le_bytes()).value(encode(&row));
    });
    let timeout = topics.timeout.as_millis().to_string();
    let sink = sink.memory_bytes(topics.memory).segment_bytes(topics.segment);
    let sink = sink.set("transaction.timeout.ms", timeout);
    stream.sink(name, sink.with_faults::<F>());
}

pub(super) fn row(mut bytes: &[u8]) -> Result<Row, String> {
    match Row::decode(&mut bytes) {
        Ok(row) if bytes.is_empty() => Ok(row),
        _ => Err("not a row".to_owned()),
    }
}

/// An entry as the value of a record.
pub(crate) fn value(entry: &Entry) -> Vec<u8> {
    match entry {
        Entry::Row(row) => encode(row),
        Entry::Malformed(bytes) => bytes.clone(),
    }
}

/// Fills a log as real producers do: with and without transactions, with aborted transactions in
/// between, with records that were compacted away, and sometimes with a transaction at the end that
/// never ends, if `may_hang`. A source that reads to the end would wait for that one.
fn fill(log: &mut Log, entries: &[Entry], may_hang: bool, random: &mut Random) {
    let record = |value| ModelRecord { value: Some(value), timestamp: 1, ..ModelRecord::default() };
    let unseen = || record(encode(&(UNSEEN, 0, 0, String::new())));
    let mut begun = FOREIGN;
    let mut begin = || {
        begun += 1;
        begun
    };
    let (mut open, mut doomed) = (None, None);
    for entry in entries {
        if open.is_none() && random.permille(200) {
            open = Some(begin());
        }
        if doomed.is_none() && random.permille(100) {
            let transaction = begin();
            log.append(unseen(), Some(transaction));
            doomed = Some(transaction);
        }
        if random.permille(50) {
            let offset = log.append(unseen(), None);
            log.compact(offset);
        }
        log.append(record(value(entry)), open);
        if let Some(transaction) = open.take_if(|_| random.permille(300)) {
            log.end_transaction(transaction, true);
        }
        if let Some(transaction) = doomed.take_if(|_| random.permille(500)) {
            log.end_transaction(transaction, false);
        }
    }
    for (transaction, commit) in [(open, true), (doomed, false)] {
        if let Some(transaction) = transaction {
            log.end_transaction(transaction, commit);
        }
    }
    if random.permille(200) {
        let transaction = begin();
        log.append(unseen(), Some(transaction));
        if !may_hang {
            log.end_transaction(transaction, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::source::{Gate, Pace};
    use super::*;

    #[test]
    fn what_was_passed_is_left_out_unless_it_was_read() {
        let row = |id| Entry::Row((id, 1, 1, String::new()));
        let refused = |text: &str| Entry::Malformed(text.as_bytes().to_vec());
        let entries = vec![row(1), row(2), refused("a"), refused("b"), row(3)];
        let data = PartitionData { name: "p".to_owned(), entries: entries.clone() };
        let pace = Pace { burst: 1, gap: Duration::ZERO };
        let rows =
            Rows { partitions: vec![data].into(), pace, gate: Gate::default(), pauses: None };
        let records: Vec<_> = (0..).zip(entries.iter().map(value)).collect();
        let met = Met { records, unread: (0..2).collect(), told: vec![(2, 3)] };
        let of = TopicPartition { topic: topic(0), partition: 0 };
        let overtaken = Overtaken::from([(of, met)]);
        let through = [2, 3].map(|id| value(&row(id))).to_vec();
        let found = output::Rows::from([("through".to_owned(), through)]);
        let aside = [(decoder(0), as_bytes(b"b"))];
        let ordered = ["through".to_owned()];
        let (read, wrong) = read_at_all((&[rows], &ordered), &overtaken, &found, &aside, false);
        assert_eq!(wrong, [] as [String; 0]);
        let read: Vec<_> = read[0].partitions[0].entries.iter().map(value).collect();
        assert_eq!(read, [row(2), refused("b"), row(3)].map(|entry| value(&entry)));
    }
}
