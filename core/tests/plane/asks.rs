//! Operators that ask a service: the order of answers, what fails, and what is asked again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use gear_core::api::DeadLetter;
use gear_core::common::limits::ASKED_BYTES_MAX;
use gear_core::dataplane::task::StepOutcome;
use gear_core::dsl::Stream;
use gear_core::effect::{Answering, IoRequest, Question};
use gear_core::protocol::message::Item;
use gear_core::time::{Duration, millis, seconds};

use crate::at_most_once::at_most_once;
use crate::rig::{Plane, Restore, Rig, drain, restore};

async fn double(number: u64) -> Result<u64, String> {
    if number == 13 { Err("it is thirteen".to_owned()) } else { Ok(number * 2) }
}

pub(crate) fn in_order() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| numbers.ask("a", double).sink("out", drain()))
}

fn unordered() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).unordered().sink("out", drain());
    })
}

/// Gives these numbers to the task, each with itself as its event time.
pub(crate) fn give(rig: &mut Rig, numbers: &[u64]) {
    let records: Vec<_> = numbers.iter().map(|number| (*number as i64, *number)).collect();
    rig.batch(0, &records);
    rig.settle();
}

fn question(rig: &Rig, place: usize) -> Question {
    match &rig.asked[place].1 {
        IoRequest::Ask(question) => question.clone(),
        other => panic!("{other:?}"),
    }
}

/// The numbers about which the service is being asked.
pub(crate) fn asked(rig: &Rig) -> Vec<u64> {
    let number = |place| {
        let content = question(rig, place).content;
        u64::from_le_bytes(content[..].try_into().expect("a number was asked about"))
    };
    (0..rig.asked.len()).map(number).collect()
}

/// The service answers the request at this place.
pub(crate) fn reply(rig: &mut Rig, place: usize) {
    let answer = question(rig, place).answer_now();
    let request = rig.asked.remove(place);
    rig.asked.insert(0, request);
    rig.answer(answer);
    rig.settle();
    assert_eq!(rig.failed, None);
}

/// All requests under way fail, as if the service did not run.
fn fail(rig: &mut Rig) {
    fail_first(rig.asked.len(), rig);
}

/// The same for this number of requests, the oldest first.
pub(crate) fn fail_first(count: usize, rig: &mut Rig) {
    for _ in 0..count {
        let error = question(rig, 0).failed("connection refused".to_owned());
        rig.answer(Err(error));
        rig.settle();
    }
}

pub(crate) fn wait(rig: &mut Rig, span: Duration) {
    rig.now = rig.now + span;
    rig.settle();
}

/// How many records were quarantined up to this epoch.
pub(crate) fn refused(rig: &mut Rig, epoch: u64) -> usize {
    rig.barrier(0, epoch, None);
    rig.settle();
    rig.all_quarantined().len()
}

pub(crate) fn numbers(rig: &mut Rig) -> Vec<u64> {
    rig.records::<u64>(0).into_iter().map(|(_, number)| number).collect()
}

#[test]
fn answers_keep_the_order_of_the_records_unless_the_author_does_not_need_it() {
    let mut rig = in_order().task("a", 1);
    give(&mut rig, &[1, 2, 3]);
    assert_eq!(asked(&rig), [1, 2, 3]);
    reply(&mut rig, 2);
    reply(&mut rig, 1);
    assert_eq!(numbers(&mut rig), []);
    reply(&mut rig, 0);
    assert_eq!(rig.records::<u64>(0), [(1, 2), (2, 4), (3, 6)]);

    let mut rig = unordered().task("a", 1);
    give(&mut rig, &[1, 2, 3]);
    reply(&mut rig, 2);
    assert_eq!(numbers(&mut rig), [6]);
    reply(&mut rig, 0);
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), [2, 4]);
}

#[test]
fn only_so_much_is_asked_at_once() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).at_once(2).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 2, 3]);
    assert_eq!(asked(&rig), [1, 2]);
    reply(&mut rig, 1);
    assert_eq!(asked(&rig), [1, 3]);
}

#[test]
fn an_epoch_waits_for_no_answer_and_after_a_crash_the_service_is_asked_again() {
    let plane = in_order();
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 2, 3, 4]);
    reply(&mut rig, 0);
    // This one has its answer, but cannot continue before the second.
    reply(&mut rig, 1);
    rig.barrier(0, 1, None);
    rig.settle();
    assert!(rig.snapshots.contains_key(&1), "the snapshot is complete");
    assert_eq!(numbers(&mut rig), [2]);

    let mut again = plane.start("a", 1, restore(1, &[&rig]));
    again.settle();
    assert_eq!(asked(&again), [2, 3, 4]);
    (0..3).for_each(|_| reply(&mut again, 0));
    assert_eq!(again.records::<u64>(0), [(2, 4), (3, 6), (4, 8)]);

    // What continued meanwhile is in the next, incremental snapshot.
    rig.committed(1);
    reply(&mut rig, 0);
    give(&mut rig, &[5]);
    rig.barrier(0, 2, Some(1));
    rig.settle();
    let again = plane.start("a", 1, restore(2, &[&rig]));
    assert_eq!(asked(&again), [4, 5]);
}

#[test]
fn with_other_tasks_each_record_is_asked_about_by_one_of_them() {
    let plane = in_order();
    let mut rig = plane.task("a", 1);
    let all: Vec<u64> = (0..50).collect();
    give(&mut rig, &all);
    rig.barrier(0, 1, None);
    rig.settle();
    let tasks = [0, 1, 2].map(|index| plane.start_one_of("a", index, 3, 1, restore(1, &[&rig])));
    assert!(tasks.iter().all(|task| !task.asked.is_empty()));
    let mut found: Vec<u64> = tasks.iter().flat_map(asked).collect();
    found.sort_unstable();
    assert_eq!(found, all);
}

#[test]
fn a_question_is_repeated_with_growing_pauses_and_then_its_record_is_quarantined() {
    let mut rig = in_order().task("a", 1);
    give(&mut rig, &[13, 2]);
    for (failures, pause) in [(1, 100), (2, 200), (3, 400)] {
        (0..rig.asked.len()).for_each(|_| reply(&mut rig, 0));
        assert!(rig.asked.is_empty());
        assert_eq!(rig.turn(), StepOutcome::Waits(Some(rig.now + millis(pause))));
        rig.now = rig.now + millis(pause);
        rig.settle();
        assert_eq!(question(&rig, 0).failures, failures);
    }
    assert_eq!(numbers(&mut rig), []);
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), [4]);
    rig.barrier(0, 1, None);
    rig.settle();
    let quarantined = rig.quarantined(&rig.snapshots[&1]);
    let told: Vec<_> =
        quarantined.iter().map(|it| (&*it.operator, &*it.error, it.at.0, &*it.bytes)).collect();
    assert_eq!(told, [("a", "it is thirteen", 13, &13_u64.to_le_bytes()[..])]);
}

#[test]
fn records_without_an_answer_go_where_the_author_says() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let (doubles, refused) = numbers.ask("a", double).retries(0).dead_letters();
        doubles.sink("out", drain());
        refused.sink("refused", drain::<DeadLetter<'static>>());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[13, 2]);
    reply(&mut rig, 0);
    reply(&mut rig, 0);
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(numbers(&mut rig), [4]);
    let mut refused = Vec::new();
    rig.each::<DeadLetter<'static>>(1, |_, letter| {
        refused.push((letter.record::<u64>(), letter.reason.to_owned()));
    });
    assert_eq!(refused, [(Some(13), "it is thirteen".to_owned())]);
    assert!(rig.all_quarantined().is_empty());
}

#[test]
fn the_user_is_told_when_a_service_fails_for_all() {
    let mut rig = in_order().task("a", 1);
    give(&mut rig, &[13; 30]);
    (0..30).for_each(|_| reply(&mut rig, 0));
    assert_eq!(rig.notices.len(), 1, "{:?}", rig.notices);
    let told = "it is thirteen; records wait here until the service answers, or for 30 seconds";
    assert!(rig.notices[0].contains(told), "{:?}", rig.notices);
}

#[test]
fn no_record_is_to_blame_while_the_service_answers_nothing() {
    let mut rig = in_order().task("a", 1);
    let all: Vec<u64> = (1..=25).collect();
    give(&mut rig, &all);
    for pause in [100, 200, 400, 1_000, 100, 200, 400, 1_200] {
        fail(&mut rig);
        assert!(rig.asked.is_empty());
        wait(&mut rig, millis(pause));
        assert_eq!(asked(&rig), all);
    }
    assert_eq!(refused(&mut rig, 1), 0);
    // The service works again, and refuses only the 13.
    (0..25).for_each(|_| reply(&mut rig, 0));
    for pause in [100, 200, 400] {
        assert_eq!(numbers(&mut rig).last(), (pause == 100).then_some(&24));
        wait(&mut rig, millis(pause));
        reply(&mut rig, 0);
    }
    assert_eq!(numbers(&mut rig), (14..=25).map(|number| number * 2).collect::<Vec<u64>>());
    assert_eq!(refused(&mut rig, 2), 1);
    assert_eq!(rig.all_quarantined()[0].error, "it is thirteen");
}

#[test]
fn records_that_a_service_refuses_do_not_keep_it_from_the_others() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).at_once(1).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[13, 13, 13, 13, 13, 13, 2]);
    // After five records, 20 requests have failed in a row.
    for _ in 0..40 {
        while !rig.asked.is_empty() {
            reply(&mut rig, 0);
        }
        wait(&mut rig, seconds(10));
    }
    assert_eq!(numbers(&mut rig), [4]);
    assert_eq!(refused(&mut rig, 1), 6);
}

#[test]
fn a_service_with_too_few_connections_gets_no_record_quarantined() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).at_once(4).sink("out", drain());
    });
    let (mut rig, all) = (plane.task("a", 1), Vec::from_iter(100..400));
    give(&mut rig, &all);
    // The one connection stays with the request that follows an answer.
    let mut connected = 100;
    while connected < 350 {
        let place = asked(&rig).iter().position(|it| *it == connected).expect("it is under way");
        let request = rig.asked.remove(place);
        fail(&mut rig);
        rig.asked.push(request);
        let last = rig.asked.len() - 1;
        reply(&mut rig, last);
        connected = *asked(&rig).last().expect("the next record is asked about");
        wait(&mut rig, millis(50));
    }
    assert_eq!(refused(&mut rig, 1), 0);
}

#[test]
fn a_task_takes_a_burst_that_has_used_up_the_credit_of_its_sender() {
    for (window, burst) in [(512 * 1_024, 40_000), (16 * 1_024, 1_200)] {
        let mut rig = without_retries(2);
        rig.task.set_input_window(window);
        give(&mut rig, &[1, 2, 3, 4]);
        for (records, is_taken) in [(100, false), (burst, true)] {
            give(&mut rig, &(0..records).collect::<Vec<_>>());
            wait(&mut rig, Duration::from_millis(400));
            assert_eq!(rig.task.figures().records_in > 4, is_taken, "window of {window}");
        }
    }
}

#[test]
fn after_an_outage_the_oldest_records_are_asked_about_first() {
    let mut rig = without_retries(2);
    give(&mut rig, &(1..=30).collect::<Vec<_>>());
    for _ in 0..8 {
        fail(&mut rig);
        wait(&mut rig, seconds(10));
    }
    while asked(&rig).first().is_none_or(|it| *it < 10) {
        fail(&mut rig);
        wait(&mut rig, seconds(10));
    }
    reply(&mut rig, 0);
    assert_eq!(asked(&rig).last(), Some(&1));
}

/// A task that repeats no request, as long as the service works.
pub(crate) fn without_retries(at_once: usize) -> Rig {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).retries(0).at_once(at_once).sink("out", drain());
    });
    plane.task("a", 1)
}

#[test]
fn an_outage_of_any_length_quarantines_none_of_the_few_records_of_a_quiet_job() {
    for rounds in [4, 1_000] {
        let mut rig = in_order().task("a", 1);
        give(&mut rig, &[1, 2]);
        for _ in 0..rounds {
            fail(&mut rig);
            wait(&mut rig, seconds(10));
        }
        assert!(matches!(&rig.notices[..], [it] if it.contains("records wait here")));
        (0..2).for_each(|_| reply(&mut rig, 0));
        assert_eq!((numbers(&mut rig), refused(&mut rig, 1)), (vec![2, 4], 0));
    }
}

#[test]
fn a_lone_record_that_the_service_refuses_goes_when_it_has_answered_the_next_one() {
    let mut rig = without_retries(100);
    give(&mut rig, &[13]);
    reply(&mut rig, 0);
    give(&mut rig, &[2]);
    reply(&mut rig, 0);
    wait(&mut rig, seconds(1));
    reply(&mut rig, 0);
    assert_eq!((numbers(&mut rig), refused(&mut rig, 1)), (vec![4], 1));
}

#[test]
fn at_the_end_few_records_without_an_answer_are_quarantined_and_many_fail_the_job() {
    for (has_answered, records, fails) in
        [(true, 19, false), (true, 20, true), (false, 2, false), (false, 3, true)]
    {
        let mut rig = without_retries(100);
        if has_answered {
            give(&mut rig, &[2]);
            reply(&mut rig, 0);
        }
        give(&mut rig, &vec![1; records]);
        rig.end();
        for second in [0, 10, 20] {
            fail(&mut rig);
            assert!(rig.finished.is_none(), "it waits {second} s after the end");
            wait(&mut rig, seconds(10));
        }
        fail_first(if fails { 1 } else { records }, &mut rig);
        assert_eq!((rig.finished.is_none(), rig.failed.is_some()), (fails, fails));
    }
}

#[test]
fn a_question_that_was_asked_while_the_service_was_silent_does_not_count() {
    let mut rig = without_retries(100);
    give(&mut rig, &[1; 25]);
    fail_first(20, &mut rig);
    // The service works again, but four of the requests that it got before have no answer.
    wait(&mut rig, millis(500));
    reply(&mut rig, 0);
    fail(&mut rig);
    wait(&mut rig, seconds(10));
    (0..24).for_each(|_| reply(&mut rig, 0));
    assert_eq!((numbers(&mut rig), refused(&mut rig, 1)), (vec![2; 25], 0));
}

#[test]
fn a_job_that_reads_dead_letters_gets_them_also_from_a_silent_service() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let (doubles, refused) = numbers.ask("a", double).retries(0).dead_letters();
        doubles.sink("out", drain());
        refused.sink("refused", drain::<DeadLetter<'static>>());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1; 25]);
    fail(&mut rig);
    assert_eq!(refused(&mut rig, 1), 0);
    let mut letters = 0;
    rig.each::<DeadLetter<'static>>(1, |_, _| letters += 1);
    assert_eq!(letters, 25);
    assert!(rig.notices[0].contains("a record becomes a dead letter"), "{:?}", rig.notices);
}

#[test]
fn a_known_answer_shows_whether_a_silent_service_works() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let about = numbers.about(|number| number % 100);
        about.ask("a", double).retries(0).remember(10, seconds(60)).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1]);
    reply(&mut rig, 0);
    give(&mut rig, &[13; 25]);
    (0..25).for_each(|_| reply(&mut rig, 0));
    wait(&mut rig, millis(300));
    give(&mut rig, &[101, 201]);
    assert_eq!(asked(&rig), [1], "one request is enough");
    // It fails, too, but there is an answer from before.
    fail(&mut rig);
    wait(&mut rig, millis(300));
    give(&mut rig, &[301]);
    reply(&mut rig, 0);
    // The service works, so the records that wait are to blame.
    wait(&mut rig, seconds(10));
    (0..25).for_each(|_| reply(&mut rig, 0));
    // Twenty failures in a row look like another outage, so the last six need another answer.
    wait(&mut rig, millis(300));
    give(&mut rig, &[401]);
    reply(&mut rig, 0);
    wait(&mut rig, seconds(10));
    (0..6).for_each(|_| reply(&mut rig, 0));
    let pairs: Vec<_> = rig.records::<(u64, u64)>(0).into_iter().map(|(_, pair)| pair).collect();
    assert_eq!(pairs, [(1, 2), (101, 2), (201, 2), (301, 2), (401, 2)]);
    assert_eq!(refused(&mut rig, 1), 25);
}

/// The watermarks and the `Item::Loaded` that the task has sent since the last call.
fn clocks(rig: &mut Rig) -> Vec<String> {
    let mut clocks = Vec::new();
    rig.out.retain(|(_, item)| {
        match item {
            Item::Watermark(at) => clocks.push(at.0.to_string()),
            Item::Loaded => clocks.push("loaded".to_owned()),
            _ => return true,
        }
        false
    });
    clocks
}

#[test]
fn no_answer_makes_its_record_late() {
    let mut rig = unordered().task("a", 1);
    give(&mut rig, &[10, 20]);
    rig.watermark(0, 5);
    rig.watermark(0, 15);
    rig.settle();
    assert_eq!(clocks(&mut rig), ["5"], "the first record is not earlier than that");
    // One that is late already holds nothing back that it has not missed.
    give(&mut rig, &[1]);
    reply(&mut rig, 0);
    assert!(matches!(rig.out.first(), Some((_, Item::Batch(_)))), "the record comes first");
    assert_eq!(clocks(&mut rig), ["15"]);
    rig.watermark(0, 30);
    rig.item(0, Item::Loaded);
    rig.settle();
    reply(&mut rig, 0);
    assert_eq!(clocks(&mut rig), [""; 0]);
    reply(&mut rig, 0);
    assert_eq!(clocks(&mut rig), ["30", "loaded"]);
}

#[test]
fn a_slow_service_stops_the_input_but_not_a_barrier_that_waits_in_it() {
    let plane = Plane::of(true, |texts: Stream<String>| {
        let lengths = texts.ask("a", async |text: String| Ok::<_, String>(text.len() as u64));
        lengths.sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    let text = "x".repeat(ASKED_BYTES_MAX / 4);
    let give = |rig: &mut Rig| {
        (0..6).for_each(|at| rig.batch(0, &[(at, text.clone())]));
        rig.settle();
    };
    give(&mut rig);
    assert_eq!(rig.asked.len(), 4);
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.asked.len(), 6);
    assert!(rig.snapshots.contains_key(&1));
    give(&mut rig);
    assert_eq!(rig.asked.len(), 6);
    (0..12).for_each(|_| reply(&mut rig, 0));
    assert_eq!(numbers(&mut rig), [text.len() as u64; 12]);
}

#[test]
fn a_task_takes_records_as_fast_as_its_service_and_more_only_for_an_overdue_barrier() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).at_once(2).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    let taken = |rig: &mut Rig| rig.task.figures().records_in;
    (20..30).for_each(|number| give(&mut rig, &[number]));
    assert_eq!(taken(&mut rig), 4, "two are asked about, and two wait");
    reply(&mut rig, 0);
    assert_eq!(taken(&mut rig), 5);
    rig.barrier(0, 1, None);
    (30..40).for_each(|number| give(&mut rig, &[number]));
    wait(&mut rig, millis(200));
    assert_eq!(taken(&mut rig), 5);
    wait(&mut rig, millis(200));
    assert!(rig.snapshots.contains_key(&1));
    assert_eq!(taken(&mut rig), 10, "what is behind the barrier still waits");
    wait(&mut rig, seconds(1));
    assert_eq!(taken(&mut rig), 20, "the service has stalled");
    reply(&mut rig, 0);
    (40..50).for_each(|number| give(&mut rig, &[number]));
    (0..7).for_each(|_| reply(&mut rig, 0));
    assert_eq!(taken(&mut rig), 24, "the backlog does not stop the input");
}

#[test]
fn an_outage_quarantines_nothing_with_few_requests_at_once_but_a_bad_record_still_goes() {
    let mut rig = without_retries(1);
    (13..60).for_each(|number| give(&mut rig, &[number]));
    (0..20).for_each(|_| fail(&mut rig));
    for _ in 0..100 {
        wait(&mut rig, seconds(10));
        (0..rig.asked.len()).for_each(|_| reply(&mut rig, 0));
    }
    assert_eq!(numbers(&mut rig), (14..60).map(|it| 2 * it).collect::<Vec<_>>());
    assert_eq!(refused(&mut rig, 1), 1);
}

#[test]
fn the_last_answer_before_an_outage_does_not_blame_a_record_that_has_failed_sooner() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        numbers.ask("a", double).at_once(2).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &(20..60).collect::<Vec<_>>());
    fail_first(1, &mut rig);
    reply(&mut rig, 0);
    for round in 0..100 {
        wait(&mut rig, seconds(10));
        while !rig.asked.is_empty() {
            if round < 30 { fail(&mut rig) } else { reply(&mut rig, 0) }
        }
    }
    assert_eq!((numbers(&mut rig).len(), refused(&mut rig, 1)), (40, 0));
}

#[test]
fn the_stream_ends_when_the_last_answer_has_come() {
    let mut rig = in_order().task("a", 1);
    give(&mut rig, &[1, 2]);
    rig.end();
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), [2], "it does not wait for the end");
    assert!(rig.finished.is_none());
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), [4]);
    assert!(rig.finished.is_some());
}

#[test]
fn what_is_under_way_when_an_app_is_stopped_goes_on_with_it() {
    let plane = in_order();
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 2]);
    rig.stop(0, 1);
    rig.settle();
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), []);
    let again = plane.start("a", 1, restore(1, &[&rig]));
    assert_eq!(asked(&again), [1, 2]);
}

#[test]
fn a_job_that_runs_at_most_once_asks_again_only_after_a_stop() {
    let plane = at_most_once(in_order());
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 2]);
    rig.barrier(0, 1, None);
    rig.settle();
    let again = plane.start("a", 1, restore(1, &[&rig]));
    assert_eq!(asked(&again), [0; 0]);
    give(&mut rig, &[3]);
    rig.stop(0, 2);
    rig.settle();
    let again = plane.start("a", 1, restore(2, &[&rig]));
    assert_eq!(asked(&again), [1, 2, 3]);
}

#[test]
fn equal_questions_have_one_answer_for_a_time() {
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let about = numbers.about(|number| {
            assert!(*number != 7, "it is seven");
            number % 10
        });
        about.ask("a", double).remember(100, seconds(5)).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 7, 2]);
    assert_eq!(asked(&rig), [1, 2]);
    reply(&mut rig, 0);
    reply(&mut rig, 0);
    give(&mut rig, &[11, 21]);
    assert!(rig.asked.is_empty());
    let pairs: Vec<_> = rig.records::<(u64, u64)>(0).into_iter().map(|(_, pair)| pair).collect();
    assert_eq!(pairs, [(1, 2), (2, 4), (11, 2), (21, 2)]);
    rig.now = rig.now + seconds(5);
    give(&mut rig, &[31]);
    assert_eq!(asked(&rig), [1]);
    rig.barrier(0, 1, None);
    rig.settle();
    let quarantined = rig.quarantined(&rig.snapshots[&1]);
    assert_eq!(quarantined.len(), 1);
    assert_eq!(quarantined[0].error, "it is seven");
}

#[test]
fn a_connection_is_used_again_until_a_question_fails() {
    let opened = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&opened);
    let plane = Plane::of(true, move |numbers: Stream<u64>| {
        let open = move || Ok::<_, String>(count.fetch_add(1, Ordering::Relaxed) + 1);
        let ask = |number: &mut u32, record: u64| match record {
            13 => Err("it is thirteen".to_owned()),
            record => Ok(record + u64::from(*number) * 100),
        };
        numbers.ask_with("a", open, ask).sink("out", drain());
    });
    let mut rig = plane.task("a", 1);
    give(&mut rig, &[1, 2, 13, 3]);
    let mut kept = None;
    let mut answers = Vec::new();
    for place in 0..4 {
        let Answering::Call(call) = question(&rig, place).begin() else { panic!("it blocks") };
        let answer = call(&mut kept);
        answers.push(answer.map(|it| u64::from_le_bytes(it.try_into().expect("a number"))));
    }
    let failed = Err("it is thirteen".to_owned());
    assert_eq!(answers, [Ok(101), Ok(102), failed, Ok(203)]);
    assert_eq!(opened.load(Ordering::Relaxed), 2);
}

#[test]
fn an_answer_that_comes_twice_counts_once() {
    let mut rig = in_order().task("a", 1);
    give(&mut rig, &[1]);
    let late = rig.asked[0].clone();
    reply(&mut rig, 0);
    rig.asked.push(late);
    reply(&mut rig, 0);
    assert_eq!(numbers(&mut rig), [2]);
}

#[test]
fn a_record_that_has_gone_on_takes_no_memory_even_if_no_epoch_ends() {
    let mut rig = in_order().task("a", 1);
    let mut state_bytes = || {
        give(&mut rig, &[1, 2]);
        (0..2).for_each(|_| reply(&mut rig, 0));
        rig.task.figures().state_bytes
    };
    let first = state_bytes();
    assert!((0..500).all(|_| state_bytes() == first));
}

#[test]
fn a_task_without_key_groups_refuses_to_start_because_it_could_save_nothing() {
    let rig = in_order().start_one_of("a", 2, 2_000, 1, Restore::default());
    let reason = rig.failed.expect("there are 1,024 key groups");
    assert!(reason.contains("a has more tasks than the app has key groups"), "{reason}");
}
