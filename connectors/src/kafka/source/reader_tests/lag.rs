//! The lag that people see when something is wrong.

use super::*;

fn lag<S: Shape>(task: &Task<S>) -> Vec<(String, u64)> {
    let lags = task.reader.figures().into_iter().filter(|it| it.name == "lag_records");
    lags.map(|figure| (figure.of, figure.value)).collect()
}

#[test]
fn partitions_are_unavailable_from_the_loss_of_the_brokers_until_records_come() {
    let cluster = cluster(2, &[(0, 1, "a")]);
    let mut task = Task::new(topic(), &cluster, 9);
    for (is_down, expected) in [(false, None), (true, Some(2)), (false, None)] {
        cluster.append("t", 0, ModelRecord::new("k", "b", 1));
        cluster.set_down(is_down);
        task.drain().unwrap();
        let figure = task.reader.figures().into_iter().find(|it| it.name != "lag_records");
        assert_eq!(figure.map(|it| it.value), expected);
    }
}

#[test]
fn the_lag_stays_while_no_broker_answers() {
    let cluster = cluster(1, &[(0, 1, "a"); 20]);
    let mut task = Task::new(topic(), &cluster, 9);
    while task.given.is_empty() {
        task.step().unwrap();
    }
    cluster.set_leaderless("t", 0, true);
    task.drain().unwrap();
    let left = vec![("t#0".to_owned(), 20 - task.given.len() as u64)];
    assert!(left[0].1 > 0 && lag(&task) == left, "{:?}", lag(&task));
    // The next client has to ask for the offsets of the partition first.
    cluster.lose_consumers();
    task.drain().unwrap();
    assert_eq!(lag(&task), left);
    assert!(task.reader.is_unread(0));
}

/// The output of the job may be blocked for hours.
#[test]
fn the_lag_grows_while_the_task_takes_no_events() {
    let cluster = cluster(1, &[(0, 1, "a")]);
    let mut task = Task::new(topic(), &cluster, 9);
    task.drain().unwrap();
    for count in 0..3 {
        assert_eq!(lag(&task), [("t#0".to_owned(), count)]);
        cluster.append("t", 0, ModelRecord::new("k", "b", 1));
    }
}

#[test]
fn a_client_with_very_many_partitions_reports_less_often() {
    let every = |source: KafkaSource<Whole>, partitions| source.plan.report_ms(partitions);
    assert_eq!([100, 10_000].map(|partitions| every(topic(), partitions)), [2_000, 5_000]);
    let bounded = || topic().until_end();
    assert_eq!([100, 10_000].map(|partitions| every(bounded(), partitions)), [100, 5_000]);
}

#[test]
fn a_task_with_very_many_partitions_shows_the_lag_of_its_topic() {
    let cluster = cluster(1_000, &[(0, 1, "a"), (7, 1, "b"), (999, 1, "c")]);
    let mut task = Task::new(topic(), &cluster, 9);
    while task.given.is_empty() {
        task.step().unwrap();
    }
    assert_eq!(lag(&task), [("t".to_owned(), 2)]);
}
