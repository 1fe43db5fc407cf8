//! Tests of the outputs: batches that are full, panics, and idle tasks.

use alloc::vec;

use super::*;
use crate::api::record::Ref;

/// Sends `records` of 1,000 bytes as the output of one input record, after a short one.
fn emit(outputs: &mut Outputs, records: usize) {
    let meta = Meta { at: EventTime(1), partition: 0 };
    outputs.push::<Ref<str>>(0, 0, meta, &"before");
    outputs.begin_record();
    let long = "x".repeat(1_000);
    (0..records).for_each(|_| outputs.push::<Ref<str>>(0, 0, meta, &long.as_str()));
}

fn outputs() -> Outputs {
    let id = ChannelId { edge: 0, from: 0, to: 0 };
    let edge = OutputEdge { partitioner: Partitioner::Forward, channels: vec![id] };
    Outputs::new(vec![(true, vec![edge])])
}

fn sent(outputs: &mut Outputs) -> Vec<Batch> {
    outputs.flush();
    let items = core::iter::from_fn(|| outputs.take_ready());
    items.map(|(_, item)| if let Item::Batch(batch) = item { batch } else { panic!() }).collect()
}

#[test]
fn the_output_of_one_record_fits_into_many_batches() {
    let mut outputs = outputs();
    emit(&mut outputs, 1_000);
    let batches = sent(&mut outputs);
    assert!(batches.len() > 10);
    assert!(batches.iter().all(|batch| batch.len() < BATCH_BYTES + 2_000));
    assert_eq!(batches.iter().map(Batch::count).sum::<u32>(), 1_001);
}

#[test]
fn the_output_of_a_record_that_panics_is_removed_from_all_batches() {
    let mut outputs = outputs();
    emit(&mut outputs, 1_000);
    outputs.cut();
    outputs.begin_record();
    outputs.push::<Ref<str>>(0, 0, Meta { at: EventTime(2), partition: 0 }, &"after");
    let [batch] = &sent(&mut outputs)[..] else { panic!("two short records") };
    let mut reader = batch.reader(0);
    let texts = core::iter::from_fn(|| reader.next::<Ref<str>>().expect("they are texts"));
    let texts: Vec<_> = texts.map(|(_, text)| text).collect();
    assert_eq!(texts, ["before", "after"]);
}

#[test]
fn batches_that_are_passed_on_whole_keep_their_order_and_short_ones_are_joined() {
    let (mut outputs, mut numbers) = (outputs(), 0_u64..);
    let mut batch = |records, timed| {
        let mut batch = Batch::new(Vec::new(), timed);
        numbers.by_ref().take(records).for_each(|it| batch.push::<u64>(EventTime(7), &it));
        batch
    };
    for records in [10, 20, BATCH_BYTES / 16, 5, 6] {
        let mut batch = batch(records, true);
        assert!(outputs.push_batch(&mut batch) && batch.is_empty());
    }
    assert!(!outputs.push_batch(&mut batch(1, false)), "the readers need the times");
    let batches = sent(&mut outputs);
    let counts: Vec<_> = batches.iter().map(|it| it.count() as usize).collect();
    assert_eq!(counts, [30, BATCH_BYTES / 16, 11]);
    let mut expected = (0..).map(|number| (EventTime(7), number));
    for mut reader in batches.iter().map(|it| it.reader(0)) {
        while let Some(record) = reader.next::<u64>().expect("they are numbers") {
            assert_eq!(Some(record), expected.next());
        }
    }
}

#[test]
fn many_readers_get_smaller_batches() {
    let full = |readers: u32| {
        let channel = |to| ChannelId { edge: 0, from: 0, to };
        let channels = (0..readers).map(channel).collect();
        let edge = OutputEdge { partitioner: Partitioner::Hash, channels };
        let mut outputs = Outputs::new(vec![(false, vec![edge])]);
        let record = "x".repeat(1_000);
        while !outputs.has_ready() {
            outputs.begin_record();
            let meta = Meta { at: EventTime(1), partition: 0 };
            outputs.push::<Ref<str>>(0, 0, meta, &record.as_str());
        }
        let (_, Item::Batch(batch)) = outputs.take_ready().expect("it is ready") else { panic!() };
        batch.len().next_multiple_of(BATCH_BYTES_MIN) - BATCH_BYTES_MIN
    };
    assert_eq!([1, 64, 128, 1_000].map(full), [BATCH_BYTES, BATCH_BYTES, BATCH_BYTES / 2, 6_144]);
}

#[test]
fn a_batch_for_one_of_many_readers_gets_the_room_that_the_last_one_needed() {
    const READERS: u32 = 1_000;
    let channel = |to| ChannelId { edge: 0, from: 0, to };
    let channels = (0..READERS).map(channel).collect();
    let edge = OutputEdge { partitioner: Partitioner::Hash, channels };
    let mut outputs = Outputs::new(vec![(false, vec![edge])]);
    // Sends each reader a batch with this many numbers, and returns the memory for one of them.
    let allocated = |numbers: usize| {
        for lane in 0..READERS as usize {
            for _ in 0..numbers {
                outputs.begin_record();
                outputs.push::<u64>(0, lane, Meta { at: EventTime(1), partition: 0 }, &7);
            }
        }
        let bytes = outputs.allocated() / READERS as usize;
        assert_eq!(sent(&mut outputs).len(), READERS as usize);
        bytes
    };
    let [first, few, many, after_many, few_again] = [1, 1, 700, 1, 1].map(allocated);
    assert!(first < BATCH_BYTES_MIN / 3 && few < first / 3, "{first} and {few}");
    assert!((700 * 8..2 * BATCH_BYTES_MIN).contains(&many), "{many}");
    assert_eq!((after_many, few_again), (many, few));
}
