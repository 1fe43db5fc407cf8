//! The engine asks whether the source has given all that its partitions hold.

use super::*;

/// Which of the first three partitions are read through.
fn read_through(task: &Task<Whole>) -> [bool; 3] {
    [0, 1, 2].map(|number| task.reader.is_read_through(number) == Some(true))
}

#[test]
fn what_the_source_knew_before_the_request_does_not_count() {
    let cluster = cluster(2, &[(0, 1, "a")]);
    let mut task = Task::new(topic(), &cluster, 9);
    task.drain().unwrap();
    cluster.append("t", 1, ModelRecord::new("k", "b", 2));
    cluster.set_down(true);
    task.reader.ask_for_ends(&[0, 1, 2]);
    task.drain().unwrap();
    assert_eq!(read_through(&task), [false; 3]);
    cluster.set_down(false);
    while !read_through(&task)[1] {
        task.step().unwrap();
    }
    assert_eq!(task.values(), ["a", "b"]);
    task.drain().unwrap();
    assert_eq!(read_through(&task), [true; 3]);
}

#[test]
fn the_answer_to_an_earlier_request_does_not_count() {
    for seed in 0..20 {
        let cluster = cluster(1, &[]);
        let mut task = Task::new(topic(), &cluster, seed);
        task.drain().unwrap();
        for value in 0..20 {
            cluster.append("t", 0, ModelRecord::new("k", "v", value));
            task.reader.ask_for_ends(&[0]);
            for _ in 0..value % 5 {
                task.step().unwrap();
                assert!(!read_through(&task)[0] || task.given.len() as i64 == value + 1);
            }
        }
    }
}

#[test]
fn a_new_partition_is_announced_before_the_answer() {
    let cluster = cluster(2, &[]);
    let mut task = Task::new(topic().discover_every(1_000 * PATIENCE), &cluster, 9);
    task.drain().unwrap();
    cluster.grow("t", 3);
    task.reader.ask_for_ends(&[2]);
    while !read_through(&task)[2] {
        task.step().unwrap();
    }
    assert_eq!(task.names, ["t#0", "t#1", "t#2+", "t#2"]);
    assert!(task.now < Time::ZERO + 10 * PATIENCE, "it has not waited for the next search");
}

#[test]
fn records_count_that_an_open_transaction_hides() {
    let cluster = cluster(1, &[]);
    cluster.with("t", 0, |log| log.append(ModelRecord::new("k", "a", 1), Some(7)));
    let mut task = Task::new(topic(), &cluster, 9);
    task.reader.ask_for_ends(&[0]);
    task.drain().unwrap();
    assert!(!read_through(&task)[0]);
    cluster.with("t", 0, |log| log.end_transaction(7, true));
    task.drain().unwrap();
    assert_eq!((task.values(), read_through(&task)[0]), (vec!["a"], true));
}

#[test]
fn the_user_hears_why_a_request_has_no_answer() {
    let cluster = cluster(1, &[]);
    let mut task = Task::new(topic(), &cluster, 9);
    task.drain().unwrap();
    // The consumer waits for a new leader without an error.
    cluster.set_leaderless("t", 0, true);
    task.reader.ask_for_ends(&[0]);
    task.drain().unwrap();
    assert!(task.notices.iter().any(|it| it.contains("keeps trying")), "{:?}", task.notices);
}

#[test]
fn a_finished_job_notices_that_its_topic_has_grown() {
    let cluster = cluster(2, &[(0, 1, "a")]);
    let mut task = Task::new(topic().until_end(), &cluster, 9);
    assert_eq!(task.drain(), Ok(true));
    let read = task.reader.positions();
    let mut changes = |at| task.source.changed(&read, WallTime(at), &mut task.port).unwrap();
    assert_eq!(changes(7), None);
    cluster.append("t", 1, ModelRecord::new("k", "b", 1));
    assert_eq!(changes(7).as_deref(), Some("partition 1 of `t` has grown"));
    assert!(changes(i64::MAX).is_some(), "the time does not matter");
    assert!(task.source.ends_at_start());
}
