//! Tests of transactional ids: what tells apps apart, what a restart keeps, and what is taken over
//! from the version before.

use super::by_hand::Bench;
use super::*;
use crate::kafka::sink::segment::append;
use crate::kafka::sink::state::SinkState;
use crate::kafka::sink::{Command, Mark, Reply, Session, SinkProgress, Unsure, decode, encode};

/// A saved state as the version before wrote it: the id consists of names only.
fn as_before(pending: &[Pending]) -> Vec<Pending> {
    let before = |pending: &Pending| {
        let mut state = SinkState::decode(&pending.bytes).unwrap();
        Before::ID.clone_into(&mut state.ids[0].name);
        let body = (state.epoch, state.ids);
        let bytes = crate::common::versioned::encode(b'K', 1, &body).unwrap();
        Pending { bytes, ..pending.clone() }
    };
    pending.iter().map(before).collect()
}

/// Tools that show the lag of groups leave these out, as docs/connectors/kafka.md says: their
/// offset is the number of an epoch.
#[test]
fn every_group_with_a_mark_begins_with_gear() {
    let mut bench = Bench::ready();
    bench.epoch(7, &["a"]);
    bench.commit(7);
    let id = bench.task.id();
    assert!(id.starts_with("gear."), "{id}");
    assert_eq!(bench.cluster.mark(&id, TOPIC).unwrap().epoch, 7);
}

/// A producer of the version before, which has its id and its mark from an earlier epoch.
struct Before {
    producers: ModelProducers,
    session: Session,
    lineage: u64,
    commits: u32,
}

impl Before {
    const ID: &str = "gear.app.sink.0";

    fn new(bench: &Bench, lineage: u64) -> Self {
        let session = Session { attempt: 1, number: 0 };
        let mut before = Self { producers: calm(&bench.cluster), session, lineage, commits: 0 };
        let id = Some(Self::ID.to_owned());
        let opened = before.perform(&Command::Open { session, settings: Vec::new(), id }, &[]);
        assert_eq!(opened, Reply::Done);
        assert_eq!(before.commit(0), Reply::Done);
        before
    }

    fn perform(&mut self, command: &Command, body: &[u8]) -> Reply {
        decode(&self.producers.perform(&encode(command), body).unwrap()).unwrap()
    }

    /// Sends a value in a transaction, which stays open.
    fn send(&mut self, value: &str) {
        let (mut segment, mut record) = (Vec::new(), crate::kafka::Outgoing::default());
        append(&mut segment, record.key("k").value(value));
        let (session, id, topic) = (self.session, Some(Self::ID.to_owned()), TOPIC.to_owned());
        let sent = self.perform(&Command::Send { session, id, topic, number: 0 }, &segment);
        assert_eq!(sent, Reply::Done);
    }

    /// Commits the transaction with the mark of this epoch.
    fn commit(&mut self, epoch: u64) -> Reply {
        let own = SinkProgress { epoch, segments: 0, lineage: self.lineage, attempt: 1 };
        let (session, id, topic) = (self.session, Self::ID.to_owned(), TOPIC.to_owned());
        let (mark, number) = (Mark { own, before: None }, self.commits);
        self.commits += 1;
        self.perform(&Command::Commit { session, id, topic, mark, number }, &[])
    }
}

#[test]
fn the_ids_and_marks_of_the_version_before_are_taken_over() {
    for was_committed in [false, true] {
        let mut bench = Bench::ready();
        let pending = as_before(&bench.epoch(1, &["a"]));
        let state = SinkState::decode(&pending[0].bytes).unwrap();
        // The earlier version has sent the output. Its transaction is still open, or committed.
        let mut before = Before::new(&bench, state.ids[0].lineage);
        before.send("a");
        if was_committed {
            assert_eq!(before.commit(1), Reply::Done);
        }
        bench.restart(&sink(), 2, &pending);
        assert!(bench.task.writer.is_open(), "{}", bench.failed());
        assert_eq!(bench.values(), ["a"], "committed before: {was_committed}");
        if !was_committed {
            assert!(matches!(before.commit(1), Reply::Fenced(_)));
        }
        // From now on the task has an id of its own, which survives a restart.
        let id = bench.task.id();
        assert!(id.starts_with("gear.app.sink.0."), "{id}");
        let pending = bench.epoch(2, &["b"]);
        bench.restart(&sink(), 3, &pending);
        assert_eq!((bench.values(), bench.task.id()), (vec!["a".into(), "b".into()], id));
    }
}

#[test]
fn a_start_without_state_is_refused_once_the_topic_has_output_of_the_job() {
    let mut bench = Bench::ready();
    bench.epoch(1, &[]);
    bench.commit(1);
    bench.restart(&sink(), 1, &[]);
    bench.epoch(1, &["a"]);
    bench.commit(1);
    bench.restart(&sink(), 1, &[]);
    assert!(bench.failed().contains("an earlier run has written to the topic `out`"));
    bench.cluster.create("new", 1);
    bench.restart(&crate::kafka::sink("model", "new"), 1, &[]);
    assert!(bench.task.takes(), "{}", bench.failed());
    WRITES_AGAIN.set(true);
    bench.store.clear();
    bench.restart(&sink(), 1, &[]);
    bench.epoch(1, &["b"]);
    bench.commit(1);
    assert_eq!(bench.values(), ["a", "b"]);
}

#[test]
fn two_apps_of_one_program_do_not_disturb_each_other() {
    let mut one = Bench::ready();
    let mut two = Bench { cluster: one.cluster.clone(), ..Bench::new(&sink()) };
    two.clock.advance(5);
    two.restart(&sink(), 1, &[]);
    for epoch in 1..4 {
        for (bench, value) in [(&mut one, "one"), (&mut two, "two")] {
            bench.epoch(epoch, &[value]);
            bench.commit(epoch);
            assert_eq!(bench.failed(), "");
        }
    }
    assert_eq!(one.values(), ["one", "two"].repeat(3));
}

#[test]
fn an_app_from_a_savepoint_leaves_the_producer_of_the_other_app_alone() {
    for goes_on in [true, false] {
        let mut old = Bench::ready();
        let savepoint = old.epoch(1, &["a"]);
        let mut new = Bench { cluster: old.cluster.clone(), ..Bench::new(&sink()) };
        (new.store, new.clock) = (old.store.clone(), old.clock);
        new.clock.advance(9);
        // The first attempt of an app is not later than the one that made the savepoint.
        let producers = calm(&new.cluster);
        new.task = Task::open(&sink(), 0, 1, 1, producers, &savepoint, new.clock);
        if goes_on {
            new.turns_of(1_000, 9);
            old.commit(1);
        }
        new.settle();
        assert!(new.task.writer.is_open(), "{}", new.failed());
        assert_ne!(new.task.id(), old.task.id());
        assert_eq!(old.values(), ["a"], "the other app goes on: {goes_on}");
        if goes_on {
            old.epoch(2, &["b"]);
            old.commit(2);
            assert_eq!((old.failed(), old.values()), ("", vec!["a".to_owned(), "b".into()]));
        }
    }
}

#[test]
fn attempts_of_an_app_are_not_compared_with_those_of_its_savepoint() {
    for attempt in [1, 20] {
        let mut bench = Bench::ready();
        let pending = bench.epoch(1, &["a"]);
        bench.restart(&sink(), 9, &pending);
        let id = bench.task.id();
        let mut savepoint = bench.epoch(2, &["b"]);
        savepoint[0].bytes = sink().inherit(&savepoint[0].bytes, false).unwrap().unwrap();
        bench.restart(&sink(), attempt, &savepoint);
        assert_eq!((bench.failed(), bench.values()), ("", vec!["a".to_owned(), "b".into()]));
        assert_ne!(bench.task.id(), id, "attempt {attempt}");
    }
}

#[test]
fn an_app_from_a_savepoint_stops_if_any_app_has_written_to_the_topic_since() {
    for is_next_app in [false, true] {
        let mut bench = Bench::ready();
        let mut savepoint = bench.epoch(1, &["a"]);
        bench.commit(1);
        savepoint[0].bytes = sink().inherit(&savepoint[0].bytes, true).unwrap().unwrap();
        if is_next_app {
            bench.restart(&sink(), 5, &savepoint);
            assert!(bench.task.takes(), "{}", bench.failed());
        }
        bench.epoch(2, &["b"]);
        bench.commit(2);
        bench.restart(&sink(), 9, &savepoint);
        assert!(bench.failed().contains("has later output of the job"), "{}", bench.failed());
        bench.cluster.create("new", 1);
        bench.restart(&crate::kafka::sink("model", "new"), 9, &savepoint);
        assert!(bench.task.takes(), "{}", bench.failed());
        WRITES_AGAIN.set(true);
        bench.restart(&sink(), 9, &savepoint);
        WRITES_AGAIN.set(false);
        assert!(bench.task.takes(), "{}", bench.failed());
        assert_eq!(bench.values(), ["a", "b"]);
    }
}

#[test]
fn another_cluster_is_refused_whatever_its_address() {
    let mut bench = Bench::ready();
    let pending = bench.epoch(1, &["a"]);
    bench.commit(1);
    bench.restart(&crate::kafka::sink("another-address", TOPIC), 2, &pending);
    assert_eq!((bench.failed(), bench.values()), ("", vec!["a".to_owned()]));
    bench.cluster.set_id("other");
    bench.restart(&sink(), 3, &pending);
    assert!(bench.failed().contains("the Kafka cluster with the id `model`"), "{}", bench.failed());
    bench.restart(&sink().when_unsure(Unsure::Skip), 3, &pending);
    assert_eq!(bench.failed(), "");
}
