//! Tests of the reader with the in-memory cluster.

mod access;
mod ends;
mod history;
mod lag;
mod paused;
mod recreated;
mod unread;

use std::collections::BTreeMap;

use gear_core::api::Record;
use gear_core::api::source::{Advance, ReadOrder, Source, SourceConnector, SourceContext};
use gear_core::effect::IoErrorKind;
use gear_core::protocol::message::Partition;
use gear_core::time::{EventTime, Time, WallTime, millis};

use super::reader::PATIENCE;
use super::{KafkaReader, KafkaSource, Shape, Start, WhenGone, Whole, source};
use crate::common::faults::{Faults, NoFaults};
use crate::common::random::SplitMix;
use crate::kafka::model::{ModelCluster, ModelConsumers, ModelRecord};
use crate::model::ModelDisk;

fn port(cluster: &ModelCluster, seed: u64) -> ModelDisk {
    let mut disk = ModelDisk::new(seed);
    let consumers = ModelConsumers::new(cluster.clone(), seed);
    disk.offer_kafka(consumers.mixing(seed % 2 == 1));
    disk
}

/// A task with everything that it has read, and the part of it that a crash would keep.
struct Task<S: Shape, F: Faults = NoFaults> {
    source: KafkaSource<S, F>,
    port: ModelDisk,
    now: Time,
    reader: KafkaReader<S, F>,
    names: Vec<String>,
    given: Vec<(String, String)>,
    aside: Vec<String>,
    notices: Vec<String>,
    ended: Vec<String>,
    committed: (Vec<Partition>, usize),
    /// The job runs at most once, and an epoch has committed.
    skips: bool,
}

impl<S: Shape, F: Faults> Task<S, F> {
    fn new(source: KafkaSource<S, F>, cluster: &ModelCluster, seed: u64) -> Self {
        let mut port = port(cluster, seed);
        let names = source.partitions(&mut port).unwrap();
        let new = |name| Partition { name, position: None, done: false };
        let partitions: Vec<_> = names.into_iter().map(new).collect();
        let mut task = Self {
            reader: source.source(),
            source,
            port,
            now: Time::ZERO,
            names: Vec::new(),
            given: Vec::new(),
            aside: Vec::new(),
            notices: Vec::new(),
            ended: Vec::new(),
            committed: (partitions, 0),
            skips: false,
        };
        task.crash().unwrap();
        task
    }

    /// Restores the last epoch.
    fn crash(&mut self) -> Result<(), String> {
        let (partitions, given) = self.committed.clone();
        self.given.truncate(given);
        self.names = partitions.iter().map(|it| it.name.clone()).collect();
        self.reader = self.source.source();
        if self.skips {
            assert!(self.reader.skip_to_end());
        }
        let mut cx = SourceContext { now: self.now, wall: WallTime(0), files: &mut self.port };
        self.reader.open(&partitions, &mut cx)
    }

    fn epoch(&mut self) {
        self.committed = (self.reader.positions(), self.given.len());
    }

    fn step(&mut self) -> Result<Advance, String> {
        let mut cx = SourceContext { now: self.now, wall: WallTime(0), files: &mut self.port };
        let advance = self.reader.advance(&mut cx);
        self.notices.extend(std::iter::from_fn(|| self.reader.notice()));
        match advance.as_ref().map_err(Clone::clone)? {
            Advance::Record => {
                let (meta, view) = self.reader.current();
                let name = self.names[meta.partition as usize].clone();
                let mut bytes = Vec::new();
                S::Out::encode(&view, &mut bytes);
                let value = match crate::kafka::Message::decode(&mut bytes.as_slice()) {
                    Ok(message) => message.text().unwrap_or_default().to_owned(),
                    Err(_) => String::from_utf8_lossy(&bytes[1..]).into_owned(),
                };
                self.given.push((name, value));
            }
            Advance::Wait(until) => self.now = self.now.max(*until) + millis(1),
            Advance::NewPartition(name) => self.names.push(name.clone()),
            Advance::PartitionEnd(number) => {
                self.ended.push(self.names[*number as usize].clone());
            }
            Advance::Malformed { position, reason, bytes, .. } => {
                self.aside.push(format!("{position} {reason} ({} bytes)", bytes.len()));
            }
            Advance::End => {}
        }
        advance
    }

    /// Reads to the end, or until nothing has arrived for so long that delayed records would have
    /// come.
    fn drain(&mut self) -> Result<bool, String> {
        let mut quiet = self.now + 4 * PATIENCE;
        while self.now < quiet {
            match self.step()? {
                Advance::End => return Ok(true),
                Advance::Wait(_) => {}
                _ => quiet = self.now + 4 * PATIENCE,
            }
        }
        Ok(false)
    }

    fn values(&self) -> Vec<&str> {
        self.given.iter().map(|(_, value)| value.as_str()).collect()
    }

    fn by_partition(&self) -> BTreeMap<String, Vec<String>> {
        let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in &self.given {
            all.entry(name.clone()).or_default().push(value.clone());
        }
        all
    }
}

fn cluster(partitions: u32, values: &[(u32, i64, &str)]) -> ModelCluster {
    let cluster = ModelCluster::new();
    cluster.create("t", partitions);
    for &(partition, timestamp, value) in values {
        cluster.append("t", partition, ModelRecord::new("k", value, timestamp));
    }
    cluster
}

fn topic() -> KafkaSource<Whole> {
    source("model", ["t"])
}

#[test]
fn a_time_is_the_first_record_at_or_after_it_and_all_behind_that() {
    let values = [(0, 10, "a"), (0, 30, "b"), (0, 20, "c"), (1, 5, "x"), (1, 19, "y")];
    let cluster = cluster(2, &values);
    // 20,000 ms exactly, and one microsecond more.
    for (time, expected) in [(20_000, ["b", "c"].as_slice()), (20_001, &["b", "c"]), (30_001, &[])]
    {
        let mut task = Task::new(topic().from(Start::At(EventTime(time))), &cluster, 1);
        task.drain().unwrap();
        assert_eq!(task.values(), expected, "{time}");
        task.epoch();
        task.crash().unwrap();
        // Later records do not count as the first one at or after the time if they are older.
        for (timestamp, value) in [(19, "old"), (31, "new"), (3, "behind")] {
            let record = ModelRecord::new("k", value, timestamp);
            cluster.append("t", 0, record.clone());
            cluster.append("t", 1, record);
        }
        task.drain().unwrap();
        let given = task.by_partition();
        let late = |name: &str| {
            let values = given.get(name).cloned().unwrap_or_default();
            values.into_iter().filter(|it| it.len() > 1).collect::<Vec<_>>()
        };
        // Once a record was at or after the time, all later records count.
        let all = ["old", "new", "behind"].as_slice();
        let from_new = &["new", "behind"].as_slice();
        assert_eq!(late("t#0"), if expected.is_empty() { *from_new } else { all }, "{time}");
        assert_eq!(late("t#1"), *from_new, "{time}");
        cluster.delete("t");
        cluster.create("t", 2);
        for &(partition, timestamp, value) in &values {
            cluster.append("t", partition, ModelRecord::new("k", value, timestamp));
        }
    }
}

#[test]
fn it_begins_at_the_end_or_where_it_is_told() {
    let cluster = cluster(1, &[(0, 1, "a"), (0, 2, "b"), (0, 3, "c")]);
    let offsets = Start::Offsets([(("t".to_owned(), 0), 2)].into());
    for (start, expected) in [
        (Start::Earliest, ["a", "b", "c", "d"].as_slice()),
        (Start::Latest, &["d"]),
        (offsets, &["c", "d"]),
    ] {
        let mut task = Task::new(topic().from(start.clone()), &cluster, 2);
        task.drain().unwrap();
        cluster.append("t", 0, ModelRecord::new("k", "d", 4));
        task.drain().unwrap();
        assert_eq!(task.values(), expected, "{start:?}");
        cluster.with("t", 0, |log| log.lose_from(3));
    }
}

/// A task that has committed four records, and a fifth that was written afterwards.
fn behind(when_gone: WhenGone) -> (ModelCluster, Task<Whole>) {
    let values = [(0, 1, "a"), (0, 2, "b"), (0, 3, "c"), (0, 4, "d")];
    let cluster = cluster(1, &values);
    let mut task = Task::new(topic().when_gone(when_gone), &cluster, 3);
    task.drain().unwrap();
    task.epoch();
    for value in ["e", "f", "g"] {
        cluster.append("t", 0, ModelRecord::new("k", value, 5));
    }
    (cluster, task)
}

#[test]
fn what_retention_has_removed_stops_it_or_is_passed_and_counted() {
    for (when_gone, passed) in [
        (WhenGone::Fail, None),
        (WhenGone::Earliest, Some((2, ["g"].as_slice()))),
        (WhenGone::Latest, Some((3, &[]))),
    ] {
        // The records are removed while the task is down, or while it is reading.
        for down in [true, false] {
            let (cluster, mut task) = behind(when_gone);
            cluster.with("t", 0, |log| log.remove_before(6));
            if down {
                task.crash().unwrap();
            }
            let result = task.drain();
            match passed {
                None => {
                    let error = result.unwrap_err();
                    assert!(
                        error.contains("up to offset 4") && error.contains("Earliest"),
                        "{error}"
                    );
                    assert!(task.reader.has_failed_for_good());
                }
                Some((count, values)) => {
                    result.unwrap();
                    assert_eq!(task.values()[4..], *values);
                    let said = task.notices.join("\n");
                    assert!(said.contains(&format!("{count} offsets are skipped")), "{said}");
                }
            }
        }
    }
}

#[test]
fn a_topic_that_was_read_to_its_end_and_emptied_is_gone_on_with() {
    // The end of a transaction, committed or aborted, takes an offset but is not a record.
    for aborted in [false, true] {
        let cluster = cluster(1, &[]);
        let write = |value: &str, transaction| {
            cluster.with("t", 0, |log| {
                log.append(ModelRecord::new("k", value, 1), Some(transaction));
                log.end_transaction(transaction, true);
            });
        };
        write("a", 1);
        if aborted {
            cluster.with("t", 0, |log| {
                log.append(ModelRecord::new("k", "no", 1), Some(2));
                log.end_transaction(2, false);
            });
        }
        let mut task = Task::new(topic(), &cluster, 4);
        task.drain().unwrap();
        let lag: u64 = task
            .reader
            .figures()
            .iter()
            .filter(|it| it.name == "lag_records")
            .map(|it| it.value)
            .sum();
        assert_eq!(lag, 0, "aborted: {aborted}");
        task.epoch();
        cluster.with("t", 0, |log| log.remove_before(log.end()));
        task.crash().unwrap();
        task.drain().unwrap();
        write("b", 3);
        task.drain().unwrap();
        assert_eq!(task.values(), ["a", "b"], "aborted: {aborted}");
        assert_eq!(task.notices, [] as [String; 0]);
    }
}

#[test]
fn an_open_transaction_hides_records_but_loses_none() {
    let cluster = cluster(1, &[(0, 1, "a")]);
    cluster.with("t", 0, |log| log.append(ModelRecord::new("k", "b", 1), Some(7)));
    cluster.append("t", 0, ModelRecord::new("k", "c", 1));
    let mut task = Task::new(topic().read_uncommitted(), &cluster, 4);
    task.drain().unwrap();
    task.epoch();
    // The same job, but it now reads only what is committed.
    task.source = topic();
    task.crash().unwrap();
    task.drain().unwrap();
    assert!(task.notices[0].contains("a transaction that is still open"), "{:?}", task.notices);
    cluster.with("t", 0, |log| log.end_transaction(7, true));
    cluster.append("t", 0, ModelRecord::new("k", "d", 1));
    task.drain().unwrap();
    assert_eq!(task.values(), ["a", "b", "c", "d"]);
    // If the log is short once more, the source waits as long as the first time.
    let began = task.now;
    cluster.create("t", 1);
    let error = task.drain().unwrap_err();
    assert!(error.contains("deleted and made again"), "{error}");
    assert!(task.now.since(began) >= PATIENCE);
}

#[test]
fn the_id_of_the_cluster_counts_and_not_its_address() {
    let read = |id: &str, when_gone| {
        let (cluster, mut task) = behind(when_gone);
        cluster.set_id(id);
        let moved = source("another-address", ["t"]).when_gone(when_gone);
        task.source = moved;
        task.crash().unwrap();
        let result = task.drain().map(|_| task.values()[4..].join(" "));
        // The position is now one of the new cluster.
        if result.is_ok() {
            task.epoch();
            task.crash().unwrap();
            task.drain().unwrap();
        }
        (result, task.notices.join("\n"))
    };
    assert_eq!(read("model", WhenGone::Fail), (Ok("e f g".to_owned()), String::new()));
    let error = read("other", WhenGone::Fail).0.unwrap_err();
    assert!(error.contains("the Kafka cluster with the id `model`"), "{error}");
    let (values, said) = read("other", WhenGone::Earliest);
    assert_eq!(values, Ok("a b c d e f g".to_owned()));
    assert_eq!(said.matches("the Kafka cluster with the id").count(), 1, "{said}");
}

#[test]
fn what_retention_removes_while_no_broker_answers_is_passed_and_counted() {
    let (cluster, mut task) = behind(WhenGone::Earliest);
    cluster.set_down(true);
    task.drain().unwrap();
    cluster.with("t", 0, |log| log.remove_before(6));
    cluster.set_down(false);
    task.drain().unwrap();
    assert_eq!(task.values()[4..], ["g"]);
    assert!(task.notices.join("\n").contains("2 offsets are skipped"), "{:?}", task.notices);
}

#[test]
fn the_last_record_that_was_read_may_go_without_harm() {
    let (cluster, mut task) = behind(WhenGone::Fail);
    cluster.with("t", 0, |log| log.remove_before(4));
    task.crash().unwrap();
    task.drain().unwrap();
    assert_eq!(task.values()[4..], ["e", "f", "g"]);
    let (cluster, mut task) = behind(WhenGone::Fail);
    cluster.with("t", 0, |log| log.compact(3));
    task.crash().unwrap();
    task.drain().unwrap();
    assert_eq!(task.values()[4..], ["e", "f", "g"]);
}

#[test]
fn a_topic_that_was_made_anew_is_noticed_whatever_its_length() {
    for count in [0, 2, 4, 9] {
        for when_gone in [WhenGone::Fail, WhenGone::Earliest] {
            let (cluster, mut task) = behind(when_gone);
            cluster.create("t", 1);
            let values: Vec<_> = (0..count).map(|number| format!("new {number}")).collect();
            for value in &values {
                cluster.append("t", 0, ModelRecord::new("k", value, 9));
            }
            task.crash().unwrap();
            let result = task.drain();
            if when_gone == WhenGone::Fail {
                let error = result.unwrap_err();
                assert!(error.contains("deleted and made again"), "{count}: {error}");
            } else {
                result.unwrap();
                assert_eq!(task.values()[4..], *values, "{count}");
                assert!(task.notices.join("\n").contains("offsets are skipped"));
            }
        }
    }
}

#[test]
fn a_topic_that_is_gone_or_smaller_is_an_error_after_some_patience() {
    let cluster = cluster(2, &[]);
    let mut task = Task::new(topic(), &cluster, 5);
    task.drain().unwrap();
    task.epoch();
    cluster.create("t", 1);
    let error = task.drain().unwrap_err();
    assert!(error.contains("has 1 partitions"), "{error}");
    cluster.delete("t");
    let began = task.now;
    task.crash().unwrap();
    let error = task.drain().unwrap_err();
    assert!(error.contains("there is no topic `t`"), "{error}");
    assert!(task.now.since(began) >= PATIENCE);
    // The topic is back in time.
    task.crash().unwrap();
    task.step().unwrap();
    cluster.create("t", 2);
    cluster.append("t", 0, ModelRecord::new("k", "a", 1));
    task.drain().unwrap();
    let missing = source("model", ["u"]).partitions(&mut task.port).unwrap_err();
    assert!(missing.kind == IoErrorKind::NotFound && missing.reason.contains("`u`"), "{missing}");
}

#[test]
fn a_cluster_that_does_not_answer_is_waited_for_and_a_refusal_is_not() {
    let cluster = cluster(1, &[(0, 1, "a")]);
    let mut task = Task::new(topic(), &cluster, 6);
    cluster.set_down(true);
    assert!(!task.drain().unwrap());
    assert!(task.notices[0].contains("keeps trying"), "{:?}", task.notices);
    // One notice per minute, not one per attempt.
    assert_eq!(task.notices.len(), 1);
    cluster.set_down(false);
    task.drain().unwrap();
    assert_eq!(task.values(), ["a"]);
    cluster.set_refused("t", true);
    task.crash().unwrap();
    let error = task.drain().unwrap_err();
    assert!(error.contains("refuses access to the topic `t`"), "{error}");
}

#[test]
fn it_ends_where_the_partitions_ended_at_the_start() {
    for seed in 0..50 {
        let cluster = cluster(3, &[(0, 1, "a"), (0, 1, "b"), (1, 1, "c")]);
        // One partition ends with an aborted transaction, another with an open one.
        cluster.with("t", 0, |log| {
            log.append(ModelRecord::new("k", "no", 1), Some(1));
            log.end_transaction(1, false);
        });
        cluster.with("t", 1, |log| log.append(ModelRecord::new("k", "later", 1), Some(2)));
        let mut task = Task::new(topic().until_end(), &cluster, seed);
        let mut random = SplitMix(seed);
        // The end is known as soon as the first record arrives.
        while task.given.is_empty() {
            task.step().unwrap();
        }
        task.epoch();
        cluster.with("t", 1, |log| log.end_transaction(2, true));
        cluster.append("t", 0, ModelRecord::new("k", "after", 1));
        cluster.append("t", 2, ModelRecord::new("k", "after", 1));
        for _ in 0..random.below(20) {
            if random.below(3) == 0 {
                task.epoch();
            }
            task.step().unwrap();
        }
        task.crash().unwrap();
        assert!(task.drain().unwrap(), "seed {seed}");
        let expected = [("t#0", vec!["a", "b"]), ("t#1", vec!["c", "later"])];
        let expected = expected.map(|(name, values)| {
            (name.to_owned(), values.into_iter().map(str::to_owned).collect::<Vec<_>>())
        });
        assert_eq!(task.by_partition(), expected.into(), "seed {seed}");
        assert!(task.reader.positions().iter().all(|partition| partition.done));
    }
}

#[test]
fn a_job_that_runs_at_most_once_goes_on_with_what_is_new() {
    let cluster = cluster(1, &[(0, 1, "a")]);
    let mut task = Task::new(topic(), &cluster, 4);
    task.drain().unwrap();
    task.epoch();
    cluster.append("t", 0, ModelRecord::new("k", "b", 1));
    cluster.grow("t", 2);
    cluster.append("t", 1, ModelRecord::new("k", "c", 1));
    // It may have read all of these before it failed.
    (task.skips, task.given) = (true, Vec::new());
    task.committed.1 = 0;
    task.crash().unwrap();
    assert!(!task.reader.is_caught_up());
    task.drain().unwrap();
    assert!(task.reader.is_caught_up());
    assert_eq!(task.values(), [] as [&str; 0]);
    cluster.append("t", 0, ModelRecord::new("k", "d", 1));
    cluster.append("t", 1, ModelRecord::new("k", "e", 1));
    cluster.grow("t", 3);
    cluster.append("t", 2, ModelRecord::new("k", "f", 1));
    task.drain().unwrap();
    let mut values = task.values();
    values.sort_unstable();
    assert_eq!(values, ["d", "e", "f"]);
}

#[test]
fn a_partition_that_turns_up_is_read_from_its_first_record_on_and_only_once() {
    let cluster = cluster(1, &[]);
    let mut task = Task::new(topic().from(Start::Latest), &cluster, 7);
    assert_eq!(task.names, ["t#0", "t#1+"]);
    task.drain().unwrap();
    assert_eq!(task.ended, ["t#1+"], "what gives no record holds no clock");
    cluster.grow("t", 3);
    cluster.append("t", 2, ModelRecord::new("k", "first", 1));
    task.drain().unwrap();
    assert_eq!((task.names.len(), task.values()), (4, vec!["first"]));
    task.epoch();
    cluster.grow("t", 4);
    cluster.append("t", 3, ModelRecord::new("k", "second", 1));
    task.crash().unwrap();
    task.drain().unwrap();
    assert_eq!(task.values(), ["first", "second"]);
    assert_eq!(task.names, ["t#0", "t#1+", "t#1", "t#2", "t#3"]);
    // The epoch ends after the partitions were found but before their offsets were requested: they
    // still start with the first record.
    cluster.grow("t", 5);
    cluster.append("t", 4, ModelRecord::new("k", "third", 1));
    while task.names.len() < 6 {
        task.step().unwrap();
    }
    task.epoch();
    task.crash().unwrap();
    task.drain().unwrap();
    assert_eq!(task.values(), ["first", "second", "third"]);
}

#[test]
fn values_alone_put_aside_what_is_none() {
    let cluster = cluster(1, &[(0, 1, "a"), (0, 1, "b")]);
    let none = ModelRecord { value: None, ..ModelRecord::new("k", "", 1) };
    let binary = ModelRecord { value: Some(vec![0xff; 100_000]), ..ModelRecord::new("k", "", 1) };
    cluster.append("t", 0, none);
    cluster.append("t", 0, binary);
    cluster.append("t", 0, ModelRecord::new("k", "c", 1));
    let mut task = Task::new(topic().text().until_end(), &cluster, 8);
    assert!(task.drain().unwrap());
    assert_eq!(task.values(), ["a", "b", "c"]);
    // The whole value; the quarantine cuts it.
    assert!(task.aside[0].starts_with("t#0:2 the record has no value"), "{:?}", task.aside);
    assert_eq!(task.aside[1..], ["t#0:3 the value is not UTF-8 (100000 bytes)"]);
    let mut task = Task::new(topic().bytes().until_end(), &cluster, 8);
    task.drain().unwrap();
    assert_eq!((task.given.len(), task.aside.len()), (4, 1));
}

#[test]
fn it_tells_how_far_it_is_behind() {
    let cluster = cluster(2, &[(0, 1, "a"), (0, 1, "b"), (0, 1, "c")]);
    let mut task = Task::new(topic(), &cluster, 9);
    while task.given.is_empty() {
        task.step().unwrap();
    }
    let figures = task.reader.figures();
    let lag: Vec<_> =
        figures.iter().map(|it| (it.name.as_str(), it.of.as_str(), it.value)).collect();
    assert_eq!(lag, [("lag_records", "t#0", 2), ("lag_records", "t#1", 0)]);
}

#[test]
fn what_does_not_fit_is_refused() {
    let cluster = cluster(1, &[]);
    let mut port = port(&cluster, 1);
    let own = topic().set("enable.auto.commit", "true").partitions(&mut port).unwrap_err();
    assert!(own.reason.contains("the job keeps the positions in its epochs"), "{own}");
    let none = source("model", Vec::<String>::new()).partitions(&mut port).unwrap_err();
    assert!(none.reason.contains("has no topic"), "{none}");
    let mut task = Task::new(topic(), &cluster, 1);
    let partition = |name: &str, position| Partition { name: name.into(), position, done: false };
    for (partition, part) in [
        (partition("u#0", None), "the source does not read its topic any more"),
        (partition("t#0", Some(vec![1, 2, 3])), "position in `t#0`"),
        (partition("file.txt", None), "is not a partition of a Kafka source"),
    ] {
        task.committed.0 = vec![partition];
        let error = task.crash().unwrap_err();
        assert!(error.contains(part) && task.reader.has_failed_for_good(), "{error}");
    }
    let error = topic().partitions(&mut ModelDisk::new(1)).unwrap_err();
    assert!(error.reason.contains("feature `kafka`"), "{error}");
}
