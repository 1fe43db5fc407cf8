use super::*;
use crate::id::ProcessorId;
use crate::time::seconds;

const SOURCE: TaskId = TaskId { processor: ProcessorId(0), index: 0 };
const SINK: TaskId = TaskId { processor: ProcessorId(1), index: 0 };

fn running() -> Coordinator {
    let mut coordinator = Coordinator::new(CoordinatorConfig {
        tasks: [(SOURCE, true), (SINK, false)].into(),
        sinks: [SINK].into(),
        interval: Some(seconds(1)),
        recovered: Epoch(0),
        sinks_committed: Epoch(0),
    });
    coordinator.run(Time::ZERO, &mut Vec::new());
    coordinator
}

fn at(second: u64) -> Time {
    Time::ZERO + seconds(second)
}

fn started(steps: &[CoordinatorStep]) -> Vec<Epoch> {
    let starts = steps.iter().filter_map(|step| match step {
        CoordinatorStep::Start(start) => Some(start.epoch),
        _ => None,
    });
    starts.collect()
}

fn snapshot(coordinator: &mut Coordinator, task: TaskId, epoch: u64) -> Vec<CoordinatorStep> {
    let mut steps = Vec::new();
    let part = TaskSnapshot::default();
    coordinator.handle_snapshot(at(1), task, Epoch(epoch), part, &mut steps);
    steps
}

#[test]
fn epochs_start_by_the_clock_up_to_a_bound() {
    let mut coordinator = running();
    let mut steps = Vec::new();
    for second in 1..20 {
        coordinator.handle_timeout(at(second), &mut steps);
        // A deadline that is reported twice starts only one epoch.
        coordinator.handle_timeout(at(second), &mut steps);
    }
    let bound = EPOCHS_UNCOMMITTED_MAX as u64;
    assert_eq!(started(&steps), (1..=bound).map(Epoch).collect::<Vec<_>>());
    let aged: Vec<_> =
        steps.iter().filter(|step| matches!(step, CoordinatorStep::Aged(_))).collect();
    assert_eq!(aged.len(), 1);
    assert_eq!(coordinator.next_timeout(), None);
}

#[test]
fn epochs_are_appended_in_order_whatever_order_their_parts_come_in() {
    let mut coordinator = running();
    coordinator.handle_timeout(at(1), &mut Vec::new());
    coordinator.handle_timeout(at(2), &mut Vec::new());
    assert_eq!(snapshot(&mut coordinator, SINK, 2), []);
    assert_eq!(snapshot(&mut coordinator, SOURCE, 2), []);
    assert_eq!(snapshot(&mut coordinator, SOURCE, 1), []);
    assert_eq!(snapshot(&mut coordinator, SOURCE, 1), []);
    let steps = snapshot(&mut coordinator, SINK, 1);
    assert!(
        matches!(&steps[..], [CoordinatorStep::Append(collected)] if collected.epoch == Epoch(1))
    );
    assert_eq!(snapshot(&mut coordinator, SINK, 1), []);
    let mut steps = Vec::new();
    coordinator.handle_appended(at(2), &mut steps);
    assert_eq!(steps[0], CoordinatorStep::Committed(Epoch(1)));
    assert!(matches!(&steps[1], CoordinatorStep::Append(collected) if collected.epoch == Epoch(2)));
    assert_eq!(snapshot(&mut coordinator, SOURCE, 1), []);
}

#[test]
fn the_last_snapshot_of_a_task_stands_for_later_epochs() {
    let mut coordinator = running();
    coordinator.handle_timeout(at(1), &mut Vec::new());
    coordinator.handle_timeout(at(2), &mut Vec::new());
    let mut steps = Vec::new();
    let last = TaskSnapshot { records: 7, ..TaskSnapshot::default() };
    // The task ended after the barrier of epoch 1, and the message about its end arrives first.
    coordinator.handle_finished(at(2), SOURCE, Epoch(1), last, &mut steps);
    assert_eq!(snapshot(&mut coordinator, SINK, 1), []);
    let steps = snapshot(&mut coordinator, SOURCE, 1);
    let [CoordinatorStep::Append(first)] = &steps[..] else { panic!("{steps:?}") };
    assert!(!first.tasks[&SOURCE].finished && !first.finished);
    coordinator.handle_appended(at(2), &mut Vec::new());
    let steps = snapshot(&mut coordinator, SINK, 2);
    let [CoordinatorStep::Append(second)] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(second.tasks[&SOURCE].records, 7);
    assert!(second.tasks[&SOURCE].finished && !second.finished);
}

#[test]
fn the_last_epoch_needs_no_barrier_and_waits_for_the_sinks() {
    let mut coordinator = running();
    let mut steps = Vec::new();
    for task in [SOURCE, SINK] {
        let last = TaskSnapshot::default();
        coordinator.handle_finished(at(0), task, Epoch(0), last, &mut steps);
    }
    let [CoordinatorStep::Append(last)] = &steps[..] else { panic!("{steps:?}") };
    assert!(last.finished && last.epoch == Epoch(1));
    let mut steps = Vec::new();
    // No sink can have made an epoch visible that has not committed.
    coordinator.handle_sink_committed(at(0), SINK, Epoch(1), &mut steps);
    coordinator.handle_appended(at(0), &mut steps);
    assert_eq!(steps, [CoordinatorStep::Committed(Epoch(1))]);
    for _ in 0..2 {
        coordinator.handle_sink_committed(at(0), SINK, Epoch(1), &mut steps);
    }
    let ending = AppEnding { epoch: Epoch(1), finished: true };
    assert_eq!(steps, [CoordinatorStep::Committed(Epoch(1)), CoordinatorStep::Over(ending)]);
}

#[test]
fn a_stop_takes_its_epoch_at_once_and_starts_no_other() {
    let mut coordinator = running();
    let mut steps = Vec::new();
    coordinator.handle_stop(at(0), &mut steps);
    coordinator.handle_stop(at(0), &mut steps);
    coordinator.handle_timeout(at(5), &mut steps);
    let start = EpochStart { epoch: Epoch(1), base: None, stop: true };
    assert_eq!(steps, [CoordinatorStep::Start(start)]);
}

#[test]
fn the_last_epoch_waits_for_open_ones_but_not_for_long() {
    let mut coordinator = running();
    coordinator.handle_timeout(at(1), &mut Vec::new());
    let mut steps = Vec::new();
    coordinator.handle_stop(at(2), &mut steps);
    assert_eq!(steps, [], "sources read on");
    assert_eq!(
        coordinator.next_timeout(),
        Some((at(1) + LAST_EPOCH_WAIT, DeadlineCause::Interval))
    );
    let mut late = coordinator.clone();
    let start = |epoch, base| EpochStart { epoch: Epoch(epoch), base, stop: true };
    late.handle_timeout(at(1) + LAST_EPOCH_WAIT, &mut steps);
    assert_eq!(steps, [CoordinatorStep::Start(start(2, None))]);
    [SOURCE, SINK].iter().for_each(|task| drop(snapshot(&mut coordinator, *task, 1)));
    let mut steps = Vec::new();
    coordinator.handle_appended(at(2), &mut steps);
    let next = CoordinatorStep::Start(start(2, Some(Epoch(1))));
    assert_eq!(steps, [CoordinatorStep::Committed(Epoch(1)), next]);
}

#[test]
fn an_epoch_for_a_request_waits_until_the_tasks_run_again() {
    let mut coordinator = running();
    // Without an interval, only requests start epochs.
    (coordinator.interval, coordinator.due) = (None, None);
    coordinator.pause();
    let mut steps = Vec::new();
    coordinator.start_epoch_now(at(1), &mut steps);
    assert_eq!(steps, []);
    coordinator.run(at(2), &mut steps);
    assert_eq!(started(&steps), [Epoch(1)]);
    assert_eq!(coordinator.next_timeout(), None, "no other epoch is due");
}

#[test]
fn a_held_coordinator_starts_only_the_epoch_that_is_asked_for() {
    let mut coordinator = running();
    let mut steps = Vec::new();
    coordinator.hold();
    coordinator.handle_timeout(at(5), &mut steps);
    coordinator.handle_stop(at(5), &mut steps);
    assert_eq!((&steps, coordinator.next_timeout()), (&Vec::new(), None));
    let start = EpochStart { epoch: Epoch(1), base: None, stop: false };
    assert_eq!(coordinator.start_held(at(5)), Some(start));
    [SOURCE, SINK].iter().for_each(|task| drop(snapshot(&mut coordinator, *task, 1)));
    coordinator.handle_appended(at(5), &mut Vec::new());
    coordinator.release(at(5), &mut steps);
    let start = EpochStart { epoch: Epoch(2), base: Some(Epoch(1)), stop: true };
    assert_eq!(steps, [CoordinatorStep::Start(start)]);
}

#[test]
fn other_tasks_take_the_place_of_those_that_were_replaced() {
    let mut coordinator = running();
    coordinator.hold();
    coordinator.start_held(at(1));
    [SOURCE, SINK].iter().for_each(|task| drop(snapshot(&mut coordinator, *task, 1)));
    coordinator.handle_appended(at(1), &mut Vec::new());
    coordinator.pause();
    let sinks: Vec<TaskId> = (0..2).map(|index| TaskId { index, ..SINK }).collect();
    let tasks = [(SOURCE, true)].into_iter().chain(sinks.iter().map(|sink| (*sink, false)));
    coordinator.replace(tasks.collect(), sinks.clone(), &[SINK.processor].into());
    assert_eq!(coordinator.visible(), Epoch(1), "nothing waits for what never had output");
    let mut steps = Vec::new();
    coordinator.run(at(2), &mut steps);
    assert_eq!(started(&steps), [Epoch(2)], "it was due before");
    for task in [SOURCE, SINK] {
        assert_eq!(snapshot(&mut coordinator, task, 2), []);
    }
    let steps = snapshot(&mut coordinator, sinks[1], 2);
    let [CoordinatorStep::Append(collected)] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(collected.tasks.len(), 3);
}

#[test]
fn the_tasks_that_have_not_reported_are_counted() {
    let mut coordinator = running();
    assert_eq!((coordinator.missing(), coordinator.oldest_age(at(1))), (0, None));
    coordinator.handle_timeout(at(1), &mut Vec::new());
    assert_eq!((coordinator.missing(), coordinator.oldest_age(at(3))), (2, Some(seconds(2))));
    for (task, missing) in [(SOURCE, 1), (SINK, 0)] {
        drop(snapshot(&mut coordinator, task, 1));
        let listed = coordinator.oldest(at(3)).expect("it has not committed").waiting;
        assert_eq!((coordinator.missing(), listed.len()), (missing, missing));
    }
}

/// Runs epochs whose snapshots and appends take these numbers of milliseconds. Returns the mean
/// time from a record to the commit of its epoch, once the first epochs have shown these times.
fn mean_latency(interval: u64, snapshot: u64, append: impl Fn(u64) -> u64) -> f64 {
    let at = |millisecond| Time::ZERO + Duration::from_millis(millisecond);
    let mut coordinator = running();
    coordinator.interval = Some(Duration::from_millis(interval));
    coordinator.due = Some(at(0));
    let (mut open, mut appended_at) = (VecDeque::<(Epoch, u64)>::new(), None);
    let (mut records, mut waited, mut covered) = (0, 0, 0);
    for now in 0..10_000 {
        let mut steps = Vec::new();
        if appended_at == Some(now) {
            coordinator.handle_appended(at(now), &mut steps);
            let (epoch, began) = open.pop_front().expect("it was open");
            coordinator.handle_sink_committed(at(now), SINK, epoch, &mut steps);
            for record in (covered..began).filter(|record| *record >= 5_000) {
                (records, waited) = (records + 1, waited + now - record);
            }
            covered = began;
        }
        for (epoch, _) in open.iter().filter(|(_, began)| began + snapshot == now) {
            for task in [SOURCE, SINK] {
                let part = TaskSnapshot::default();
                coordinator.handle_snapshot(at(now), task, *epoch, part, &mut steps);
            }
        }
        coordinator.handle_timeout(at(now), &mut steps);
        open.extend(started(&steps).into_iter().map(|epoch| (epoch, now)));
        if steps.iter().any(|step| matches!(step, CoordinatorStep::Append(_))) {
            appended_at = Some(now + append(now));
        }
    }
    waited as f64 / f64::from(records)
}

#[test]
fn a_shorter_interval_never_delays_results() {
    for (snapshot, append) in [(10, 10), (2, 20), (30, 10)] {
        let means = [80, 40, 20, 10, 5, 1].map(|it| mean_latency(it, snapshot, |_| append));
        assert!(means.is_sorted_by(|long, short| *short <= long + 0.1), "{means:?}");
        // Half of the time between two epochs, and no time in a queue.
        assert!(means[5] <= (append / 2 + snapshot + append + 1) as f64, "{means:?}");
    }
}

#[test]
fn epochs_do_not_stay_in_a_queue_after_a_slow_append() {
    let calm = mean_latency(1, 10, |_| 10);
    let after = mean_latency(1, 10, |now| if (200..215).contains(&now) { 100 } else { 10 });
    assert!(after <= calm + 0.1, "{after} instead of {calm}");
}

#[test]
fn slow_snapshots_overlap() {
    // With one epoch at a time, a record would wait 50 ms for its epoch to start.
    assert!(mean_latency(30, 100, |_| 2) <= 118.0);
}

#[test]
fn a_short_interval_does_not_make_a_young_epoch_an_old_one() {
    let mut coordinator = running();
    coordinator.interval = Some(Duration::from_millis(2));
    coordinator.limit_open(1);
    coordinator.handle_timeout(at(1), &mut Vec::new());
    assert_eq!(coordinator.next_timeout(), Some((at(2), DeadlineCause::Age)));
}

#[test]
fn the_time_of_the_sinks_counts_for_the_pace() {
    let mut coordinator = running();
    coordinator.handle_timeout(at(1), &mut Vec::new());
    snapshot(&mut coordinator, SOURCE, 1);
    snapshot(&mut coordinator, SINK, 1);
    let mut steps = Vec::new();
    coordinator.handle_appended(at(2), &mut steps);
    coordinator.handle_sink_committed(at(4), SINK, Epoch(1), &mut steps);
    assert_eq!(started(&steps), [Epoch(2)]);
    assert_eq!(coordinator.next_timeout(), Some((at(2 + 3 * 3), DeadlineCause::Interval)));
}
