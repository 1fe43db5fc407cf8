//! Topics that are deleted and made again under the same name.

use super::*;
use crate::common::faults::Fault;

struct OverlookNewTopic;

impl Faults for OverlookNewTopic {
    fn has(fault: Fault) -> bool {
        fault == Fault::OverlookNewTopic
    }
}

const OLD: [(u32, i64, &str); 3] = [(0, 1, "a"), (0, 2, "b"), (0, 3, "c")];

/// Reads to the end of a topic, which is then made again: with the same records, so that only its
/// id shows it, and with two more. The task is down meanwhile, or keeps reading.
fn made_again<F: Faults>(start: Start, when_gone: WhenGone, down: bool) -> Result<String, String> {
    let cluster = cluster(1, &OLD);
    cluster.tell_topic_ids();
    let source = topic().from(start).when_gone(when_gone).with_faults::<F>();
    let mut task = Task::new(source, &cluster, 5);
    task.drain().unwrap();
    task.epoch();
    cluster.create("t", 1);
    for (partition, timestamp, value) in OLD.into_iter().chain([(0, 4, "d"), (0, 5, "e")]) {
        cluster.append("t", partition, ModelRecord::new("k", value, timestamp));
    }
    if down {
        task.crash().unwrap();
    }
    task.drain()?;
    Ok(task.values().join(" "))
}

#[test]
fn a_topic_that_was_made_again_with_the_same_records_is_noticed() {
    for down in [false, true] {
        let read = |when_gone| made_again::<NoFaults>(Start::Earliest, when_gone, down);
        let error = read(WhenGone::Fail).unwrap_err();
        assert!(error.contains("the topic was deleted and made again since"), "{error}");
        assert_eq!(read(WhenGone::Earliest).unwrap(), "a b c a b c d e");
        // This job has not read any record yet, but it has a position.
        let new = made_again::<NoFaults>(Start::Latest, WhenGone::Earliest, down);
        assert_eq!(new.unwrap(), "a b c d e");
        // Without the id, the first three records of the new topic would be lost.
        let lost = made_again::<OverlookNewTopic>(Start::Earliest, WhenGone::Fail, down);
        assert_eq!(lost.unwrap(), "a b c d e");
    }
}

#[test]
fn a_source_with_an_end_stops_at_the_end_of_the_new_topic() {
    // The new topic is shorter or longer than the old one.
    for new in [&["n"][..], &["n", "o", "p", "q", "r"]] {
        let cluster = cluster(1, &OLD);
        cluster.tell_topic_ids();
        let mut task = Task::new(topic().until_end().when_gone(WhenGone::Earliest), &cluster, 5);
        while task.given.is_empty() {
            task.step().unwrap();
        }
        task.epoch();
        cluster.create("t", 1);
        for value in new {
            cluster.append("t", 0, ModelRecord::new("k", value, 9));
        }
        task.crash().unwrap();
        assert_eq!(task.drain(), Ok(true));
        assert_eq!(task.values(), [&["a"][..], new].concat());
    }
}
