//! Partitions that the engine has paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use gear_core::api::Files as _;

use super::*;
use crate::kafka::source::held::HELD_BYTES_MAX;
use crate::kafka::{Batch, ClientSettings, Consumer, Consumers, Event, KafkaError, Request};

/// A topic whose partitions each have the numbers below `count`.
fn numbers(partitions: u32, count: i64) -> ModelCluster {
    let cluster = cluster(partitions, &[]);
    for (partition, number) in (0..partitions).flat_map(|it| (0..count).map(move |at| (it, at))) {
        cluster.append("t", partition, ModelRecord::new("k", &number.to_string(), number));
    }
    cluster
}

fn counts(task: &Task<Whole>) -> Vec<(String, usize)> {
    let in_order = |values: &[String]| (0..).zip(values).all(|(at, it)| at.to_string() == *it);
    let given = task.by_partition();
    assert!(given.values().all(|values| in_order(values)), "{given:?}");
    given.into_iter().map(|(name, values)| (name, values.len())).collect()
}

#[test]
fn a_paused_partition_gives_nothing_is_not_silent_and_goes_on_where_it_was() {
    for seed in 0..6 {
        let mut task = Task::new(topic().until_end(), &numbers(2, 300), seed);
        assert!(task.reader.set_order(ReadOrder::only(&[1])));
        // Were its records still fetched, they would be too many to hold.
        assert!(!task.drain().unwrap(), "the paused partition has not ended");
        assert_eq!(counts(&task), [("t#1".to_owned(), 300)]);
        assert!(task.reader.is_unread(0));
        task.reader.set_order(ReadOrder::first(&[]));
        assert!(task.drain().unwrap());
        assert_eq!(counts(&task), [("t#0".to_owned(), 300), ("t#1".to_owned(), 300)]);
    }
}

#[test]
fn held_records_are_not_in_the_positions_although_their_end_was_reported() {
    let mut task = Task::new(topic(), &numbers(2, 3), 1);
    task.reader.set_order(ReadOrder::only(&[1]));
    task.drain().unwrap();
    task.epoch();
    task.crash().unwrap();
    task.drain().unwrap();
    assert_eq!(counts(&task), [("t#0".to_owned(), 3), ("t#1".to_owned(), 3)]);
}

/// Consumers that cannot pause. They count the batches that they have given, less those returned.
struct Plain<T>(T, Arc<AtomicUsize>);

impl Consumers for Plain<ModelConsumers> {
    fn partitions(
        &mut self,
        of: &ClientSettings,
        topics: &[String],
    ) -> Result<Vec<u32>, KafkaError> {
        self.0.partitions(of, topics)
    }

    fn consumer(&mut self, settings: &ClientSettings) -> Result<Box<dyn Consumer>, KafkaError> {
        Ok(Box::new(Plain(self.0.consumer(settings)?, Arc::clone(&self.1))))
    }
}

impl Consumer for Plain<Box<dyn Consumer>> {
    fn ask(&mut self, request: Request) {
        self.0.ask(request);
    }

    fn poll(&mut self) -> Option<Event> {
        let event = self.0.poll();
        self.1.fetch_add(usize::from(matches!(event, Some(Event::Batch(_)))), Ordering::Relaxed);
        event
    }

    fn give_back(&mut self, _: Batch) {
        let lent = self.1.fetch_sub(1, Ordering::Relaxed);
        assert!(lent > 0, "a consumer that keeps what it gets back would fill the memory");
    }
}

#[test]
fn a_consumer_that_cannot_pause_fills_no_memory() {
    let (cluster, lent) = (numbers(1, 300), Arc::default());
    let mut task = Task::new(topic(), &cluster, 1);
    let offered = task.port.service(crate::kafka::CONSUMERS).unwrap();
    *offered.downcast_mut::<Box<dyn Consumers>>().unwrap() =
        Box::new(Plain(ModelConsumers::new(cluster.clone(), 1), Arc::clone(&lent)));
    task.crash().unwrap();
    task.reader.set_order(ReadOrder::only(&[]));
    task.drain().unwrap();
    let held = 300 - counts(&task)[0].1;
    assert!(held > 0 && held * size_of::<crate::kafka::Entry>() <= HELD_BYTES_MAX, "{held}");
    task.reader.set_order(ReadOrder::first(&[]));
    task.drain().unwrap();
    cluster.append("t", 0, ModelRecord::new("k", "300", 300));
    task.drain().unwrap();
    assert_eq!(counts(&task), [("t#0".to_owned(), 301)]);
    assert_eq!(lent.load(Ordering::Relaxed), 0);
}
