//! Requests about the quarantine that follow each other, while epochs are in flight.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use super::scale::{ALONE, COUNT, Led, joined};
use crate::api::sink::ObjectRef;
use crate::app::merge::{MERGED_OBJECTS, READERS_WAIT};
use crate::app::{QuarantineRequest, QuarantineResult};
use crate::common::limits::REPLAY_DEADLINE;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::task::{QuarantineGroup, decode_quarantine, encode_quarantine};
use crate::id::{AppTerm, Epoch, TaskId};
use crate::protocol::message::{Input, Message, ReplayCounts, Replayed, TaskSnapshot};
use crate::request::Place;

/// The task that has quarantined a record, and the object with this record.
const TASK: TaskId = TaskId { processor: COUNT, index: 0 };
const OBJECT: &str = "quarantine/count-0/t0000000001-a1-e0000000003";

/// A record that its operator refused for this reason.
fn refused(error: &str) -> Quarantined {
    Quarantined { operator: "count".into(), error: error.into(), ..Quarantined::default() }
}

/// An app that has quarantined a record in epoch 3.
fn quarantined() -> Led {
    let mut led = Led::running();
    led.store.insert(OBJECT.into(), encode_quarantine(&[refused("it was not good")]));
    let quarantine = vec![ObjectRef { name: OBJECT.into(), len: 0, crc: 0 }];
    led.parts.insert(TASK, TaskSnapshot { quarantine, ..TaskSnapshot::default() });
    led.commit(Epoch(3));
    led.parts.clear();
    led
}

/// Lets the task say in its snapshots how many records of the object it has taken.
fn taken(led: &mut Led, replayed: u64) {
    let counts = ReplayCounts { replayed, ..ReplayCounts::default() };
    let replayed = vec![Replayed { object: OBJECT.into(), taken: replayed > 0, counts }];
    led.parts.insert(TASK, TaskSnapshot { replayed, ..TaskSnapshot::default() });
}

/// Drops all quarantined records. Returns the epoch with which the last of them left.
fn drop_all(led: &mut Led) -> Epoch {
    let replies = led.leave(QuarantineRequest::Drop, None);
    let [(7, QuarantineRequest::Drop, Ok(left))] = &replies[..] else { panic!("{replies:?}") };
    left.epoch.expect("an object has left")
}

/// Ends a task that has quarantined a record in this object. Its last snapshot is its part of every
/// later epoch.
fn end(led: &mut Led, task: TaskId, object: &str, replayed: Vec<Replayed>) {
    let bytes = encode_quarantine(&[refused("it was not good")]);
    let (len, crc) = (bytes.len() as u64, crc32c::crc32c(&bytes));
    led.store.insert(object.into(), bytes);
    let quarantine = vec![ObjectRef { name: object.into(), len, crc }];
    let (executor, attempt) = (led.tasks[&task].executor, led.tasks[&task].attempt);
    let snapshot = TaskSnapshot { attempt, quarantine, replayed, ..TaskSnapshot::default() };
    let after = led.master.status(led.now).committed.expect("it runs");
    let message = Message::Finished { task, attempt, after, snapshot };
    led.hear(Input::Message { from: Place::Executor(executor), message });
    led.commit(after.next());
}

#[test]
fn a_replay_that_takes_too_long_does_not_count_as_a_deletion() {
    let mut led = quarantined();
    assert_eq!(led.leave(QuarantineRequest::Replay, None), []);
    led.now = led.now + REPLAY_DEADLINE;
    led.hear(Input::Timeout);
    let late = led.master.quarantine_replies();
    let [(7, QuarantineRequest::Replay, Err(why))] = &late[..] else { panic!("{late:?}") };
    assert!(why.contains("was not complete"), "{why}");
    // The task has its order, and carries it out in the end.
    let refused = led.leave(QuarantineRequest::Drop, None);
    let [(7, QuarantineRequest::Drop, Err(why))] = &refused[..] else { panic!("{refused:?}") };
    assert!(why.contains("repeat that one"), "{why}");
    assert_eq!(led.leave(QuarantineRequest::Replay, None), [], "it waits for the task");
    taken(&mut led, 1);
    let next = led.master.status(led.now).committed.expect("it runs").next();
    led.commit(next);
    let replies = led.master.quarantine_replies();
    let [(7, QuarantineRequest::Replay, Ok(done))] = &replies[..] else { panic!("{replies:?}") };
    assert_eq!((done.counts.replayed, done.epoch), (1, Some(next)));
    let nothing = (7, QuarantineRequest::Drop, Ok(QuarantineResult::default()));
    assert_eq!(led.leave(QuarantineRequest::Drop, None), [nothing]);
}

#[test]
fn results_that_a_task_repeats_do_not_count_for_the_next_request() {
    const OTHER: QuarantineGroup = QuarantineGroup(2);
    let mut led = quarantined();
    led.mute_from = Epoch(4);
    assert_eq!(led.leave(QuarantineRequest::Drop, Some(QuarantineGroup(1))), []);
    while led.master.status(led.now).in_flight < 2 {
        led.wait();
    }
    // The object has no record of this group.
    taken(&mut led, 0);
    led.take_part(Epoch(4));
    let nothing = (7, QuarantineRequest::Drop, Ok(QuarantineResult::default()));
    assert_eq!(led.master.quarantine_replies(), [nothing]);
    // The barrier of epoch 5 had passed the task before it knew of the commit.
    assert_eq!(led.leave(QuarantineRequest::Drop, Some(OTHER)), []);
    led.take_part(Epoch(5));
    assert_eq!(led.master.quarantine_replies(), []);
    let is_order =
        |it: &&Message| matches!(it, Message::ReplayGroup { group: OTHER, drops: true, .. });
    assert_eq!(led.said.iter().filter(is_order).count(), 1);
    taken(&mut led, 1);
    led.take_part(Epoch(6));
    let replies = led.master.quarantine_replies();
    let done = replies.iter().flat_map(|(_, _, result)| result);
    let dropped: Vec<u64> = done.map(|result| result.dropped).collect();
    assert_eq!(dropped, [1], "{replies:?}");
}

#[test]
fn a_savepoint_has_the_records_that_leave_the_quarantine_while_it_is_made() {
    let mut led = quarantined();
    led.late = Some(Vec::new());
    led.make_savepoint("before");
    let dropped = QuarantineResult {
        epoch: Some(Epoch(5)),
        objects: 1,
        dropped: 1,
        ..QuarantineResult::default()
    };
    let reply = (7, QuarantineRequest::Drop, Ok(dropped));
    assert_eq!(led.leave(QuarantineRequest::Drop, None), [reply]);
    // The app itself does not need the records any more.
    led.commit(Epoch(7));
    led.list_late();
    assert_eq!(led.master.savepoints_made().pop(), Some((7, Ok(Epoch(4)))));
    assert!(led.store.contains_key(&["savepoints/before/", OBJECT].concat()));
    assert!(led.store.contains_key(OBJECT));
    led.commit(Epoch(8));
    assert!(!led.store.contains_key(OBJECT), "the savepoint has its own copy");
}

#[test]
fn a_savepoint_does_not_need_what_was_dropped_of_a_task_that_has_ended() {
    const ENDED: TaskId = TaskId { processor: ALONE, index: 0 };
    const LAST: &str = "quarantine/alone-0/t0000000001-a1-e0000000003";
    let mut led = Led::running();
    end(&mut led, ENDED, LAST, Vec::new());
    led.make_savepoint("before");
    let made = led.master.savepoints_made();
    assert!(matches!(made[..], [(7, Ok(_))]), "{made:?}");
    assert!(led.store.contains_key(&["savepoints/before/", LAST].concat()));
    let epoch = drop_all(&mut led);
    led.commit(epoch.next().next());
    assert!(!led.store.contains_key(LAST), "no epoch needs it");
    led.make_savepoint("after");
    let made = led.master.savepoints_made();
    assert!(matches!(made[..], [(7, Ok(_))]), "{made:?}");
}

#[test]
fn a_task_that_has_ended_brings_nothing_back() {
    let mut led = quarantined();
    let (executor, attempt) = (led.tasks[&TASK].executor, led.tasks[&TASK].attempt);
    let message = Message::Failed { task: TASK, attempt, reason: "no luck".into() };
    led.hear(Input::Message { from: Place::Executor(executor), message });
    led.commit(Epoch(4));
    // The next attempt has replayed the record, and has quarantined another one.
    let attempt = led.tasks[&TASK].attempt.count();
    let last = format!("quarantine/count-0/t0000000001-a{attempt}-e0000000005");
    let counts = ReplayCounts { replayed: 1, ..ReplayCounts::default() };
    let replayed = vec![Replayed { object: OBJECT.into(), taken: true, counts }];
    end(&mut led, TASK, &last, replayed);
    let logged = led.last().aside;
    assert!(!logged.holds(OBJECT) && logged.is_out(OBJECT) && logged.holds(&last));
    let dropped = drop_all(&mut led);
    // Its snapshot still names both.
    for later in 3..6 {
        led.commit(Epoch(dropped.0 + later));
        let logged = led.last().aside;
        assert!(!logged.holds(OBJECT) && !logged.is_out(OBJECT), "its attempt is forgotten");
        assert!(!logged.holds(&last) && logged.is_out(&last), "its attempt may name it again");
    }
}

#[test]
fn a_damaged_object_is_dropped_and_does_not_count_as_kept() {
    let mut led = quarantined();
    led.store.insert(OBJECT.into(), vec![7]);
    let dropped =
        QuarantineResult { epoch: Some(Epoch(4)), objects: 1, ..QuarantineResult::default() };
    let reply = (7, QuarantineRequest::Drop, Ok(dropped));
    assert_eq!(led.leave(QuarantineRequest::Drop, None), [reply]);
}

#[test]
fn a_group_of_a_task_that_has_ended_is_dropped_unless_its_object_holds_another() {
    let group = QuarantineGroup::of(&refused("it was late"));
    let dropped = QuarantineResult {
        epoch: Some(Epoch(4)),
        objects: 1,
        dropped: 2,
        ..QuarantineResult::default()
    };
    let counts = ReplayCounts { ended: 1, ..ReplayCounts::default() };
    let kept = QuarantineResult { counts, ..QuarantineResult::default() };
    for (other, expected) in [("it was late", dropped), ("it was not good", kept)] {
        let mut led = quarantined();
        let records = [refused("it was late"), refused(other)];
        led.store.insert(OBJECT.into(), encode_quarantine(&records));
        assert_eq!(led.leave(QuarantineRequest::Drop, Some(group)), [], "it asks the task");
        let (executor, attempt) = (led.tasks[&TASK].executor, led.tasks[&TASK].attempt);
        let message = Message::Replayed { task: TASK, attempt, object: OBJECT.into(), ended: true };
        led.hear(Input::Message { from: Place::Executor(executor), message });
        let reply = (7, QuarantineRequest::Drop, Ok(expected));
        assert_eq!(led.master.quarantine_replies(), [reply]);
    }
}

#[test]
fn what_a_task_has_replayed_for_an_earlier_app_master_is_not_deleted_after_that() {
    let mut led = quarantined();
    // The task has processed the record, and its next snapshot says so.
    taken(&mut led, 1);
    let mut next = led.successor();
    next.parts.append(&mut led.parts);
    assert!(Led::given(&next.said).is_empty(), "all tasks run on");
    let nothing = (7, QuarantineRequest::Drop, Ok(QuarantineResult::default()));
    assert_eq!(next.leave(QuarantineRequest::Drop, None), [nothing]);
    assert_eq!(next.master.status(next.now).committed, Some(Epoch(4)));
}

#[test]
fn a_savepoint_outlasts_the_failure_of_a_task_in_its_epoch() {
    // Without an interval, only requests start epochs.
    let mut plan = joined(AppTerm(1), 2);
    plan.epoch_interval = None;
    let mut led = Led::begin(plan, 2, BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    led.mute_from = Epoch(1);
    led.make_savepoint("before");
    give_up_epoch(&mut led, TASK);
    led.wait();
    assert_eq!(led.master.savepoints_made().pop(), Some((7, Ok(Epoch(2)))));
}

#[test]
fn a_replay_outlasts_the_failure_of_a_task_elsewhere_in_its_epoch() {
    let before = quarantined();
    let mut plan = joined(AppTerm(2), 2);
    plan.epoch_interval = None;
    let mut led = Led::begin(plan, 2, before.store, before.tasks, BTreeMap::new());
    assert_eq!(led.leave(QuarantineRequest::Replay, None), []);
    taken(&mut led, 1);
    led.mute_from = led.master.committed().expect("it runs").next();
    let (executor, attempt) = (led.tasks[&TASK].executor, led.tasks[&TASK].attempt);
    let message = Message::Replayed { task: TASK, attempt, object: OBJECT.into(), ended: false };
    led.hear(Input::Message { from: Place::Executor(executor), message });
    // The task runs on, so it does not replay the object again.
    give_up_epoch(&mut led, TaskId { processor: ALONE, index: 0 });
    led.wait();
    let replies = led.master.quarantine_replies();
    let [(7, QuarantineRequest::Replay, Ok(done))] = &replies[..] else { panic!("{replies:?}") };
    assert_eq!((done.objects, done.counts.replayed), (1, 1));
}

/// A task fails while an epoch waits for all tasks. They take part in the next one.
fn give_up_epoch(led: &mut Led, task: TaskId) {
    assert_eq!(led.master.in_flight(), 1);
    led.mute_from = Epoch(u64::MAX);
    let (executor, attempt) = (led.tasks[&task].executor, led.tasks[&task].attempt);
    let message = Message::Failed { task, attempt, reason: "no luck".into() };
    led.hear(Input::Message { from: Place::Executor(executor), message });
    assert_eq!(led.master.in_flight(), 0, "the epoch was given up");
}

/// Commits so many epochs, in each of which the task quarantines a record with the epoch's number.
fn trickle(led: &mut Led, epochs: usize) {
    for _ in 0..epochs {
        let epoch = led.last().epoch.next();
        let name = format!("quarantine/count-0/t0000000001-a1-e{:010}", epoch.0);
        led.store.insert(name.clone(), encode_quarantine(&[refused(&format!("{}", epoch.0))]));
        let quarantine = vec![ObjectRef { name, len: 0, crc: 0 }];
        led.parts.insert(TASK, TaskSnapshot { quarantine, ..TaskSnapshot::default() });
        led.commit(epoch);
    }
    led.parts.clear();
}

/// How many objects of the quarantine the store has, and the numbers of the records that count.
fn stored(led: &Led) -> (usize, Vec<usize>) {
    let (aside, all) = (led.last().aside, led.store.iter());
    let objects: Vec<_> = all.filter(|(name, _)| name.starts_with("quarantine/")).collect();
    let held = objects.iter().filter(|(name, _)| aside.holds(name));
    let records = held.flat_map(|(_, bytes)| decode_quarantine(bytes).unwrap());
    let mut numbers: Vec<_> = records.map(|it| it.error.parse().unwrap()).collect();
    numbers.sort_unstable();
    (objects.len(), numbers)
}

#[test]
fn small_objects_are_merged_and_then_deleted_and_forgotten() {
    let mut led = Led::running();
    let first = led.last().epoch.0 as usize + 1;
    let numbers = |count| Vec::from_iter(first..first + count);
    trickle(&mut led, MERGED_OBJECTS + 9);
    assert_eq!(stored(&led), (MERGED_OBJECTS + 10, numbers(MERGED_OBJECTS + 9)));
    trickle(&mut led, MERGED_OBJECTS - 8);
    led.now = led.now + READERS_WAIT;
    trickle(&mut led, 9);
    assert_eq!(stored(&led), (12, numbers(2 * MERGED_OBJECTS + 10)));
    let bytes = postcard::to_vec(&led.last().aside).unwrap().len();
    assert!(bytes < 100, "the index takes {bytes} bytes");
}

#[test]
fn a_merge_brings_no_record_back_that_was_dropped_meanwhile() {
    let mut led = Led::running();
    trickle(&mut led, MERGED_OBJECTS);
    assert_eq!(stored(&led).0, MERGED_OBJECTS + 1, "the merged object waits for an epoch");
    let dropped = drop_all(&mut led);
    led.commit(Epoch(dropped.0 + 5));
    assert_eq!(stored(&led), (0, Vec::new()));
}
