use alloc::string::String;

use super::*;
use crate::clock::Watermarks;
use crate::time::seconds;

const ALLOWANCE: u64 = 100;

/// A task, and what its source was told last.
struct Reading {
    clocks: PartitionClocks,
    pacer: ReadPacer,
    sent: u64,
    told: (Vec<u32>, bool),
}

impl Reading {
    /// Its partitions have reached these times.
    fn new(order: TimeOrder, times: &[i64]) -> Self {
        let watermarks = Watermarks::monotonic().any_jump().idle_after(seconds(10));
        let mut clocks = PartitionClocks::new(watermarks, times.len() as u32, Time::ZERO);
        (0..).zip(times).for_each(|(partition, at)| clocks.on_record(partition, EventTime(*at)));
        let mut pacer = ReadPacer::new(order, true);
        pacer.refresh(&clocks);
        Self { clocks, pacer, sent: 0, told: (Vec::new(), false) }
    }

    fn limit(&mut self, others: i64, is_starved: bool, is_high: bool) {
        let (others, holder) = (EventTime(others), String::new());
        let limit = LeadLimit { others, holder, is_starved, is_high, allowance: ALLOWANCE };
        self.pacer.set_limit(Some(limit), self.sent, &self.clocks);
    }

    /// Reads a whole allowance from a partition, up to this time.
    fn read(&mut self, partition: u32, at: i64) {
        self.pacer.touch(partition);
        self.clocks.on_record(partition, EventTime(at));
        self.sent += ALLOWANCE;
        self.pacer.note(&self.clocks, self.sent);
    }

    /// False if the task waits as a whole.
    fn decide(&mut self) -> bool {
        self.pacer.decide(Time::ZERO, |order| {
            self.told = (order.partitions.to_vec(), order.pauses_others);
            true
        })
    }
}

#[test]
fn of_thousands_of_files_the_source_is_told_the_few_lowest() {
    let times: Vec<i64> = (0..10_000).rev().collect();
    let mut task = Reading::new(TimeOrder::Sorted, &times);
    task.read(9_999, 20_000);
    assert!(task.decide());
    assert_eq!(task.told, ((9_991..9_999).rev().collect(), false));
}

#[test]
fn a_stream_pauses_the_partition_that_is_ahead_but_not_an_idle_one() {
    let mut task = Reading::new(TimeOrder::Stream, &[10, 500, 11, 900]);
    let later = Time::ZERO + seconds(11);
    (0..3).for_each(|partition| task.clocks.on_batch(partition, later));
    task.clocks.advance(later);
    task.limit(i64::MAX, false, false);
    task.read(1, 600);
    assert!(task.decide());
    assert_eq!(task.told, (Vec::from([3, 0, 2]), true));
    assert!(task.pacer.paused().eq([1]));
    task.pacer.set_limit(None, task.sent, &task.clocks);
    assert!(task.pacer.is_active() && task.decide());
    assert_eq!(task.told, (Vec::new(), false));
    assert!(!task.pacer.is_active());
}

#[test]
fn an_idle_file_is_looked_at_although_another_has_a_backlog() {
    let mut task = Reading::new(TimeOrder::Sorted, &[10, 20]);
    let later = Time::ZERO + seconds(11);
    task.clocks.on_batch(0, later);
    task.clocks.advance(later);
    task.pacer.refresh(&task.clocks);
    assert!(task.decide());
    assert_eq!(task.told, (Vec::from([1, 0]), false));
}

#[test]
fn who_waits_for_a_partition_without_records() {
    let reads = |patience, is_starved, is_high| {
        let mut task = Reading::new(TimeOrder::Stream, &[50]);
        task.pacer.patience = patience;
        task.limit(10, is_starved, is_high);
        task.read(0, 60);
        task.decide()
    };
    assert!(!reads(PauseMode::ByPartition, false, false));
    assert!(reads(PauseMode::ByPartition, true, false), "the job still fits");
    assert!(!reads(PauseMode::ByPartition, true, true));
    assert!(!reads(PauseMode::Pipe, false, false));
    assert!(reads(PauseMode::Pipe, true, true), "the writer of the pipe may be what it waits for");
    assert!(reads(PauseMode::Never, false, true));
}

#[test]
fn a_task_goes_on_when_it_has_become_the_lowest() {
    let mut task = Reading::new(TimeOrder::Sorted, &[50]);
    task.limit(10, false, true);
    (60..70).for_each(|at| task.read(0, at));
    assert!(!task.decide());
    task.limit(69, false, true);
    assert!(task.decide());
    assert_eq!(task.pacer.waits_since(), None);
}
