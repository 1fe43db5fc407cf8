//! Records are replayed from the quarantine into the operator that had refused them.

use std::cell::Cell;

use gear_core::api::{Process, ProcessContext, States};
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::task::{QuarantineGroup, ReplayCounts, encode_quarantine};
use gear_core::dsl::Stream;
use gear_core::protocol::message::Replayed;
use gear_core::time::{EventTime, seconds};

use crate::rig::{Drain, Plane, Restore, Rig, drain, encoded, upsert};

thread_local! {
    static HEALED: Cell<bool> = const { Cell::new(false) };
}

fn refuse(number: u64) {
    assert!(number % 10 != 3 || HEALED.get(), "{number} is refused");
}

/// Operators in a chain behind a keyed one, some of which refuse.
fn plane() -> Plane {
    plane_into(drain())
}

fn plane_into(sink: Drain<u64>) -> Plane {
    Plane::of::<u64>(true, |stream: Stream<u64>| {
        let counted =
            stream.key_by(|number: &u64| *number).fold("sum", 0_u64, |sum, number: u64| {
                *sum += number;
                refuse(number);
            });
        let counted = counted.updates().map("number", |(number, _): (u64, u64)| {
            assert!(number % 10 != 4 || HEALED.get(), "{number} is refused");
            number
        });
        counted.sink("out", sink);
    })
}

fn started() -> Rig {
    started_in(&plane())
}

fn started_in(plane: &Plane) -> Rig {
    HEALED.set(false);
    let mut rig = plane.task("sum", 1);
    rig.batch::<u64>(0, &[(1, 1), (2, 13), (3, 24), (4, 5)]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    rig
}

fn object(rig: &Rig) -> String {
    rig.snapshots[&1].quarantine[0].name.clone()
}

fn replayed(rig: &Rig, epoch: u64) -> Vec<Replayed> {
    rig.snapshots[&epoch].replayed.clone()
}

fn numbers(rig: &mut Rig) -> Vec<(i64, u64)> {
    rig.records::<u64>(0)
}

#[test]
fn before_an_upsert_only_an_operator_with_state_takes_its_records_again() {
    let mut rig = started_in(&plane_into(upsert()));
    assert_eq!(numbers(&mut rig).len(), 2);
    HEALED.set(true);
    rig.replay(&[&object(&rig)]);
    rig.settle();
    rig.barrier(0, 2, Some(1));
    rig.settle();
    assert_eq!(numbers(&mut rig), [(2, 13)], "the sum of 24 may have changed since");
    let counts = ReplayCounts { replayed: 1, overtaken: 1, ..ReplayCounts::default() };
    assert_eq!(replayed(&rig, 2)[0].counts, counts);
}

#[test]
fn each_goes_in_where_it_was_refused_and_leaves_once() {
    let mut rig = started();
    assert_eq!(numbers(&mut rig), [(1, 1), (4, 5)]);
    assert_eq!(rig.quarantined(&rig.snapshots[&1]).len(), 2);
    HEALED.set(true);
    let object = object(&rig);
    rig.replay(&[&object, &object]);
    rig.settle();
    rig.replay(&[&object]);
    rig.batch::<u64>(0, &[(9, 7)]);
    rig.barrier(0, 2, Some(1));
    rig.settle();
    // Each has the time that it had; the order between the inputs of a task is not fixed.
    assert_eq!(numbers(&mut rig), [(2, 13), (3, 24), (9, 7)]);
    let counts = ReplayCounts { replayed: 2, ..ReplayCounts::default() };
    assert_eq!(replayed(&rig, 2), [Replayed { object, taken: true, counts }]);
    assert!(rig.snapshots[&2].quarantine.is_empty());
    assert_eq!(rig.snapshots[&2].quarantined, 2, "it has been quarantined twice");
    // An epoch that is given up joins the next; one that is committed has said it.
    rig.barrier(0, 3, Some(1));
    rig.settle();
    assert_eq!(replayed(&rig, 3).len(), 1);
    rig.committed(3);
    rig.barrier(0, 4, Some(3));
    rig.settle();
    assert!(replayed(&rig, 4).is_empty());
}

#[test]
fn a_record_that_is_refused_again_returns_to_the_quarantine_and_changes_nothing() {
    let mut rig = started();
    let before = rig.quarantined(&rig.snapshots[&1]);
    let _ = numbers(&mut rig);
    let object = object(&rig);
    rig.replay(&[&object]);
    rig.settle();
    rig.barrier(0, 2, Some(1));
    rig.settle();
    assert!(numbers(&mut rig).is_empty());
    let counts = ReplayCounts { refused: 2, ..ReplayCounts::default() };
    assert_eq!(replayed(&rig, 2), [Replayed { object, taken: true, counts }]);
    assert_eq!(rig.quarantined(&rig.snapshots[&2]), before, "with where they came from");
    assert_eq!(rig.snapshots[&2].quarantined, 2);
}

#[test]
fn the_records_of_one_group_leave_and_all_others_stay() {
    for drops in [false, true] {
        let mut rig = started();
        HEALED.set(true);
        let _ = numbers(&mut rig);
        let object = object(&rig);
        let all = rig.quarantined(&rig.snapshots[&1]);
        let (one, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.operator == "sum");
        assert_eq!((one.len(), others.len()), (1, 1));
        rig.replay_group(&object, QuarantineGroup(0), drops);
        rig.settle();
        rig.barrier(0, 2, Some(1));
        rig.settle();
        rig.committed(2);
        let counts = ReplayCounts::default();
        let unchanged = Replayed { object: object.clone(), taken: false, counts };
        assert_eq!(replayed(&rig, 2), [unchanged], "it has no record of this group");
        rig.replay_group(&object, QuarantineGroup::of(&one[0]), drops);
        rig.settle();
        rig.barrier(0, 3, Some(2));
        rig.settle();
        let emitted = if drops { vec![] } else { vec![(2, 13)] };
        assert_eq!(numbers(&mut rig), emitted);
        let counts = ReplayCounts { replayed: 1, ..ReplayCounts::default() };
        assert_eq!(replayed(&rig, 3), [Replayed { object, taken: true, counts }]);
        assert_eq!(rig.quarantined(&rig.snapshots[&3]), others);
    }
}

#[test]
fn what_cannot_be_given_stays_and_is_counted_by_reason() {
    let mut rig = started();
    HEALED.set(true);
    let entry = |operator: &str, record: &str, cut| Quarantined {
        operator: operator.into(),
        partition: "input 0".into(),
        at: EventTime(1),
        record: record.into(),
        bytes: encoded(&33_u64),
        cut,
        error: "it was not good".into(),
        ..Quarantined::default()
    };
    let bad = [entry("sum", "u64", true), entry("sum", "i64", false), entry("gone", "u64", false)];
    let counts = ReplayCounts { cut: 1, changed: 1, missing: 1, ..ReplayCounts::default() };
    let with = |rig: &mut Rig, epoch: u64, entries: &[Quarantined], counts, taken| {
        let object = format!("quarantine/sum-0/t0000000009-a1-e{epoch:010}");
        rig.store.insert(object.clone(), encode_quarantine(entries));
        rig.replay(&[&object]);
        rig.settle();
        rig.barrier(0, epoch, Some(epoch - 1));
        rig.settle();
        rig.committed(epoch);
        assert_eq!(replayed(rig, epoch), [Replayed { object, taken, counts }]);
    };
    // The object is left as it is if none can be given, else they move to another.
    with(&mut rig, 2, &bad, counts, false);
    assert!(rig.snapshots[&2].quarantine.is_empty());
    let some = [bad.to_vec(), vec![entry("sum", "u64", false)]].concat();
    with(&mut rig, 3, &some, ReplayCounts { replayed: 1, ..counts }, true);
    assert_eq!(rig.quarantined(&rig.snapshots[&3]), bad);
    rig.replay(&["quarantine/sum-0/t0000000009-a1-e0000000099"]);
    rig.settle();
    rig.barrier(0, 4, Some(3));
    rig.settle();
    assert_eq!(replayed(&rig, 4)[0].counts.damaged, 1, "it is not there");
}

#[test]
fn a_task_does_not_replay_records_of_other_tasks_keys() {
    HEALED.set(false);
    let plane = Plane::with::<u64>(2, true, |stream: Stream<u64>| {
        let sums = stream.key_by(|number: &u64| *number).fold("sum", 0_u64, |sum, number: u64| {
            *sum += number;
            refuse(number);
        });
        sums.updates().map("number", |(number, _): (u64, u64)| number).sink("out", drain::<u64>());
    });
    HEALED.set(true);
    let mut taken = 0;
    for index in 0..2 {
        let mut rig = plane.start_one_of("sum", index, 2, 1, Restore::default());
        let entries: Vec<Quarantined> = (0..20_u64)
            .map(|number| Quarantined {
                operator: "sum".into(),
                partition: "input 0".into(),
                at: EventTime(1),
                record: "u64".into(),
                bytes: encoded(&number),
                error: "it was not good".into(),
                ..Quarantined::default()
            })
            .collect();
        let object = "quarantine/sum-0/t0000000009-a1-e0000000001";
        rig.store.insert(object.into(), encode_quarantine(&entries));
        rig.replay(&[object]);
        rig.settle();
        rig.barrier(0, 1, None);
        rig.settle();
        let counts = replayed(&rig, 1)[0].counts;
        assert_eq!(counts.replayed + counts.elsewhere, 20);
        assert_eq!(rig.quarantined(&rig.snapshots[&1]).len() as u64, counts.elsewhere);
        taken += counts.replayed;
    }
    assert_eq!(taken, 20, "each key has one task");
}

#[test]
fn a_barrier_waits_for_the_last_record_of_an_object() {
    let mut rig = started();
    HEALED.set(true);
    rig.hold_credit = true;
    let before = rig.quarantined(&rig.snapshots[&1]);
    let like = before.iter().find(|it| it.operator == "number").expect("it is quarantined");
    let many: Vec<Quarantined> = (0..100_000_u64)
        .map(|number| Quarantined {
            operator: "number".into(),
            partition: "input 0".into(),
            at: EventTime(1),
            record: like.record.clone(),
            bytes: encoded(&(number, number)),
            error: "it was not good".into(),
            ..Quarantined::default()
        })
        .collect();
    let object = "quarantine/sum-0/t0000000009-a1-e0000000002";
    rig.store.insert(object.into(), encode_quarantine(&many));
    rig.replay(&[object]);
    // The first step reads it, the next ones give its records.
    for _ in 0..10 {
        rig.step();
    }
    rig.barrier(0, 2, Some(1));
    rig.settle();
    assert!(!rig.snapshots.contains_key(&2), "there is no room for all of them");
    while !rig.snapshots.contains_key(&2) {
        rig.release();
        rig.settle();
    }
    assert_eq!(replayed(&rig, 2)[0].counts.replayed, 100_000);
}

#[test]
fn a_task_without_room_rests_until_it_can_read_the_object() {
    let mut rig = started();
    HEALED.set(true);
    let object = object(&rig);
    rig.unread = 1;
    rig.replay(&[&object]);
    // Their results are more than the channel takes.
    let many: Vec<(i64, u64)> = (0..100_000).map(|number| (9, number * 10)).collect();
    rig.hold_credit = true;
    rig.batch::<u64>(0, &many);
    let turns = rig.turns_in(seconds(10));
    assert!(rig.unread == 0 && turns < 100, "{turns} turns");
    rig.hold_credit = false;
    rig.release();
    rig.settle();
    rig.barrier(0, 2, Some(1));
    rig.settle();
    assert_eq!(replayed(&rig, 2)[0].counts.replayed, 2);
}

#[test]
fn a_task_that_has_ended_takes_nothing() {
    let mut rig = started();
    rig.end();
    let object = object(&rig);
    // The app runs on, and its user asks again.
    for _ in 0..2 {
        rig.replay(&[&object]);
        rig.settle();
    }
    assert_eq!(rig.refused, [object.clone(), object], "each request gets its answer");
}

#[test]
fn a_record_that_a_key_function_refused_does_not_pass_the_operator_before_it_again() {
    HEALED.set(false);
    let plane = Plane::with(2, true, |stream: Stream<u64>| {
        let keyed = stream.map("cents", |euros: u64| euros * 100).key_by(|cents: &u64| {
            assert!(*cents != 500 || HEALED.get(), "{cents} is refused");
            *cents
        });
        keyed.count("count").sink("out", drain());
    });
    let mut rig = plane.start_one_of("cents", 0, 2, 1, Restore::default());
    rig.batch::<u64>(0, &[(1, 5)]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    assert_eq!(numbers(&mut rig), []);
    HEALED.set(true);
    let object = object(&rig);
    rig.replay(&[&object]);
    rig.settle();
    assert_eq!(numbers(&mut rig), [(1, 500)]);
}

#[test]
fn an_object_that_stayed_can_be_replayed_again() {
    let mut rig = started();
    let object = object(&rig);
    let broken = [Quarantined { cut: true, ..rig.quarantined(&rig.snapshots[&1])[0].clone() }];
    rig.store.insert(object.clone(), encode_quarantine(&broken));
    for epoch in 2..4 {
        rig.replay(&[&object]);
        rig.settle();
        rig.barrier(0, epoch, Some(epoch - 1));
        rig.settle();
        rig.committed(epoch);
        assert_eq!(replayed(&rig, epoch).len(), 1, "in epoch {epoch}");
    }
}

/// Emits the number of a record and the next one.
#[derive(Clone)]
struct Two;

impl Process for Two {
    type Key = u64;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.emit(number);
        cx.emit(number + 1);
    }
}

#[test]
fn what_is_refused_of_one_record_does_not_get_the_origin_of_the_next() {
    let plane = Plane::of::<u64>(true, |stream: Stream<u64>| {
        let numbers = stream.key_by(|number: &u64| *number).process("two", Two);
        // After the panic, the task takes the second number only in its next step.
        let checked = numbers.try_map::<u64, _, _>("check", |number: &u64| {
            assert!(!number.is_multiple_of(10), "{number} is refused");
            Err::<u64, _>("it is refused, too")
        });
        checked.sink("out", drain::<u64>());
    });
    let mut rig = plane.task("two", 1);
    let entry = |number: u64| Quarantined {
        operator: "two".into(),
        partition: format!("file {number}"),
        record: "u64".into(),
        bytes: encoded(&number),
        ..Quarantined::default()
    };
    let object = "quarantine/two-0/t0000000009-a1-e0000000001";
    rig.store.insert(object.into(), encode_quarantine(&[entry(10), entry(20)]));
    rig.replay(&[object]);
    rig.settle();
    rig.barrier(0, 1, None);
    rig.settle();
    let counts = ReplayCounts { replayed: 2, ..ReplayCounts::default() };
    assert_eq!(replayed(&rig, 1)[0].counts, counts);
    let found = rig.quarantined(&rig.snapshots[&1]);
    let numbers = [10_u64, 11, 20, 21].map(|number| encoded(&number));
    assert!(found.iter().map(|it| &it.bytes).eq(&numbers), "{found:?}");
    let origins: Vec<&str> = found.iter().map(|it| it.partition.as_str()).collect();
    assert_eq!(origins, ["file 10", "input 0", "file 20", "input 0"]);
}
