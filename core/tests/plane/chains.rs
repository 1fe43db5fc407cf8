//! The objects that make up the state of a task: one that is restored adds to them.

use std::collections::BTreeMap;

use gear_core::api::{Process, ProcessContext, Record, States, ValueState, Window};
use gear_core::common::limits::{SNAPSHOT_CHAIN_MAX, STORE_BACKOFF_MAX, SUCCESSOR_PATIENCE};
use gear_core::dsl::{Stream, Tumbling};
use gear_core::id::Epoch;
use gear_core::protocol::message::{Barrier, EpochStart, Item};
use gear_core::time::{Duration, EventTime, WallTime};

use crate::rig::{Plane, Rig, drain, restore};

const KEYS: u64 = 1_000;

/// Adds up numbers by key.
fn sums() -> Plane {
    Plane::of(false, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|number| number % KEYS);
        keyed.fold("s", 0_u64, |sum, number| *sum += number).updates().sink("out", drain());
    })
}

/// A task that has got one number for each key before the barrier of epoch 1.
fn with_state() -> Rig {
    let mut rig = sums().task("s", 1);
    let numbers: Vec<(i64, u64)> = (0..KEYS).map(|number| (0, number)).collect();
    rig.batch(0, &numbers);
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.failed, None);
    rig
}

#[test]
fn a_restored_task_stores_only_what_has_changed() {
    let before = with_state();
    let mut rig = sums().start("s", 1, restore(1, &[&before]));
    rig.batch(0, &[(0, 7 + KEYS)]);
    rig.barrier(0, 2, Some(1));
    rig.barrier(0, 3, Some(2));
    rig.settle();
    let chain = rig.snapshots[&2].chain.clone();
    assert_eq!((chain.len(), &chain[..1]), (2, &before.snapshots[&1].chain[..]));
    assert!(chain[1].len < chain[0].len / 10, "{chain:?}");
    assert_eq!(rig.snapshots[&3].chain, chain, "nothing has changed since");
    let mut next = sums().start("s", 1, restore(3, &[&rig]));
    next.batch::<u64>(0, &[(0, 7), (0, 8)]);
    next.end();
    assert_eq!(next.failed, None);
    let sums: Vec<(u64, u64)> = next.records(0).into_iter().map(|(_, sum)| sum).collect();
    assert_eq!(sums, [(7, 1_021), (8, 16)]);
}

#[test]
fn a_task_with_other_key_groups_than_before_stores_everything() {
    let before = with_state();
    let mut rig = sums().start_one_of("s", 0, 2, 1, restore(1, &[&before]));
    rig.barrier(0, 2, Some(1));
    rig.settle();
    let (chain, old) = (&rig.snapshots[&2].chain, &before.snapshots[&1].chain);
    assert!(chain.len() == 1 && chain[0].name != old[0].name, "{chain:?}");
}

/// Ends an epoch. Returns how many objects the state of the task consists of.
fn end_epoch(rig: &mut Rig, epoch: u64) -> usize {
    rig.barrier(0, epoch, Some(epoch - 1));
    rig.settle();
    rig.snapshots[&epoch].chain.len()
}

/// Gives the task a record, and ends the epoch.
fn change(rig: &mut Rig, epoch: u64) -> usize {
    rig.batch(0, &[(0, epoch)]);
    end_epoch(rig, epoch)
}

/// Changes the state of each key, and ends the epoch.
fn change_all(rig: &mut Rig, epoch: u64) -> usize {
    rig.batch(0, &(0..KEYS).map(|number| (0, number + KEYS)).collect::<Vec<_>>());
    end_epoch(rig, epoch)
}

#[test]
fn a_small_state_is_stored_as_a_whole_only_after_much_of_it_has_changed() {
    let mut rig = with_state();
    let whole = rig.snapshots[&1].chain.clone();
    let last = 5 * SNAPSHOT_CHAIN_MAX as u64;
    for epoch in 2..=last {
        assert!(change(&mut rig, epoch) <= SNAPSHOT_CHAIN_MAX);
        assert_eq!(rig.snapshots[&epoch].chain[..1], whole, "epoch {epoch}");
    }
    let mut next = sums().start("s", 1, restore(last, &[&rig]));
    next.batch::<u64>(0, &[(0, 2), (0, last), (0, last + 1)]);
    next.end();
    let sums: Vec<(u64, u64)> = next.records(0).into_iter().map(|(_, sum)| sum).collect();
    assert_eq!(sums, [(2, 6), (last, 3 * last), (last + 1, 2 * last + 2)]);
    let mut later = (last + 1..).take(SNAPSHOT_CHAIN_MAX);
    assert!(later.any(|epoch| change_all(&mut rig, epoch) == 1));
}

/// Each number below this one has a mebibyte of state.
const LARGE: u64 = 40;
/// A number whose state is small.
const SMALL: u64 = 100;

/// Counts how often each number has come, and emits that for the small ones.
fn large() -> Plane {
    Plane::of(false, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|number| number % KEYS);
        let counts = keyed.scan("s", String::new(), |text: &mut String, number| {
            let is_large = number < LARGE;
            text.push_str(&"x".repeat(if is_large { 1 << 20 } else { 1 }));
            (!is_large).then_some(text.len() as u64)
        });
        counts.sink("out", drain());
    })
}

/// A task that holds a large state, and has not got a barrier yet.
fn with_large_state() -> Rig {
    let mut rig = large().task("s", 1);
    rig.batch(0, &(0..LARGE).map(|number| (0, number)).collect::<Vec<_>>());
    rig
}

/// How often the small number had come up to an epoch.
fn count_at(epoch: u64, rig: &Rig) -> u64 {
    let mut next = large().start("s", 1, restore(epoch, &[rig]));
    next.batch(0, &[(0, SMALL)]);
    next.end();
    let [(_, count)] = next.records::<u64>(0)[..] else { panic!("it came once") };
    count - 1
}

#[test]
fn later_epochs_build_on_a_large_state_that_is_being_stored() {
    let mut rig = with_large_state();
    // No epoch has committed, or those that were open were given up.
    for epoch in 1..4 {
        rig.batch(0, &[(0, SMALL)]);
        rig.barrier(0, epoch, None);
    }
    rig.settle();
    assert_eq!(rig.failed, None);
    let chain = &rig.snapshots[&3].chain;
    assert!(chain.len() == 3 && chain[0].len > LARGE << 20 && chain[1].len < 10_000, "{chain:?}");
    for epoch in 1..4 {
        assert_eq!(rig.snapshots[&epoch].chain, chain[..epoch as usize]);
        assert_eq!(count_at(epoch, &rig), epoch);
    }
}

#[test]
fn an_epoch_waits_for_the_objects_of_earlier_ones_on_which_it_builds() {
    let mut rig = with_large_state();
    rig.barrier(0, 1, None);
    rig.settle();
    // The store does not take the object of epoch 2, and this epoch may be given up meanwhile.
    rig.refuses = 1;
    for epoch in 2..4 {
        rig.batch(0, &[(0, SMALL)]);
        rig.barrier(0, epoch, Some(1));
    }
    rig.settle();
    assert_eq!((rig.refuses, rig.snapshots.len()), (0, 1), "no later epoch may commit now");
    rig.now = rig.now + STORE_BACKOFF_MAX;
    rig.settle();
    assert_eq!(rig.snapshots[&3].chain.len(), 3);
    assert_eq!(count_at(3, &rig), 2);
}

/// Gives the task the small number, and ends the epoch.
fn change_little(rig: &mut Rig, epoch: u64) -> usize {
    rig.batch(0, &[(0, SMALL)]);
    end_epoch(rig, epoch)
}

#[test]
fn small_changes_of_a_large_state_are_merged() {
    let mut rig = with_large_state();
    rig.barrier(0, 1, None);
    rig.settle();
    let whole = rig.snapshots[&1].chain.clone();
    let longest = SNAPSHOT_CHAIN_MAX as u64;
    for epoch in 2..=longest {
        assert_eq!(change_little(&mut rig, epoch), epoch as usize);
    }
    assert_eq!(change_little(&mut rig, longest + 1), 2);
    assert_eq!(change_little(&mut rig, longest + 2), 3);
    assert_eq!(rig.snapshots[&(longest + 1)].chain[..1], whole);
    assert_eq!(count_at(longest + 2, &rig), longest + 1);
    // A task that is restored also merges what was there before.
    let mut next = large().start("s", 1, restore(longest + 2, &[&rig]));
    let last = 2 * longest;
    for epoch in longest + 3..last {
        assert_eq!(change_little(&mut next, epoch), (epoch + 1 - longest) as usize);
    }
    assert_eq!(change_little(&mut next, last), 2);
    assert_eq!(next.snapshots[&last].chain[..1], whole);
    assert_eq!(count_at(last, &next), last - 1);
}

/// Keeps a text of a wanted length for each key, and emits the lengths at the end.
#[derive(Clone, Default)]
struct Texts {
    text: ValueState<String>,
}

impl Process for Texts {
    type Key = u64;
    type In = (u64, u64);
    type Out = (u64, u64);
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.text = states.value("text");
    }

    fn on_record(&mut self, (_, len): (u64, u64), cx: &mut ProcessContext<'_, (u64, u64), ()>) {
        if len == 0 {
            cx.clear(self.text);
        } else {
            cx.set(self.text, &"x".repeat(len as usize));
            cx.set_event_timer(EventTime::MAX);
        }
    }

    fn on_event_timer(
        &mut self,
        _: EventTime,
        key: u64,
        cx: &mut ProcessContext<'_, (u64, u64), ()>,
    ) {
        if let Some(text) = cx.get(self.text) {
            cx.emit((key, text.len() as u64));
        }
    }
}

fn texts() -> Plane {
    Plane::of(false, |lengths: Stream<(u64, u64)>| {
        lengths.key_by(|(key, _)| *key).process("s", Texts::default()).sink("out", drain());
    })
}

/// Gives the texts of some keys other lengths, and ends the epoch.
fn set_lengths(rig: &mut Rig, epoch: u64, lengths: &[(u64, u64)]) -> usize {
    rig.batch(0, &lengths.iter().map(|length| (0, *length)).collect::<Vec<_>>());
    end_epoch(rig, epoch)
}

/// The lengths that this number of tasks find together if they continue from an epoch.
fn lengths_at(epoch: u64, rig: &Rig, tasks: u32) -> BTreeMap<u64, u64> {
    let of_task = |index| {
        let mut next = texts().start_one_of("s", index, tasks, 1, restore(epoch, &[rig]));
        next.end();
        assert_eq!(next.failed, None);
        next.records::<(u64, u64)>(0)
    };
    (0..tasks).flat_map(of_task).map(|(_, length)| length).collect()
}

#[test]
fn merged_changes_can_be_divided_among_other_tasks() {
    let mut rig = texts().task("s", 1);
    let mut expected: BTreeMap<u64, u64> = (0..LARGE).map(|key| (key, 1 << 20)).collect();
    let all: Vec<_> = expected.iter().map(|(key, len)| (*key, *len)).collect();
    assert_eq!(set_lengths(&mut rig, 1, &all), 1);
    let last = SNAPSHOT_CHAIN_MAX as u64 + 1;
    for epoch in 2..=last {
        // This removes a text of the full snapshot, and the one that came with the epoch before.
        let changes = [(epoch, 0), (SMALL + epoch - 1, 0), (SMALL + epoch, epoch)];
        let objects = set_lengths(&mut rig, epoch, &changes);
        assert_eq!(objects, if epoch == last { 2 } else { epoch as usize });
        expected.extend(changes);
    }
    expected.retain(|_, len| *len > 0);
    for tasks in 1..3 {
        assert_eq!(lengths_at(last, &rig, tasks), expected, "{tasks} tasks");
    }
}

#[test]
fn a_large_state_that_has_shrunk_is_stored_as_a_whole() {
    let mut rig = texts().task("s", 1);
    set_lengths(&mut rig, 1, &(0..LARGE).map(|key| (key, 1 << 20)).collect::<Vec<_>>());
    set_lengths(&mut rig, 2, &(1..LARGE).map(|key| (key, 0)).collect::<Vec<_>>());
    let last = SNAPSHOT_CHAIN_MAX as u64 + 1;
    for epoch in 3..last {
        assert_eq!(set_lengths(&mut rig, epoch, &[(SMALL, epoch)]), epoch as usize);
    }
    assert_eq!(set_lengths(&mut rig, last, &[(SMALL, 1)]), 1);
    assert_eq!(lengths_at(last, &rig, 1), BTreeMap::from([(0, 1 << 20), (SMALL, 1)]));
}

/// The last number of a key.
#[derive(Clone, Debug, Record)]
struct Last {
    number: u64,
}

/// Counts the numbers of each key. A later version also keeps the last one.
#[derive(Clone, Default)]
struct Counts {
    keeps_last: bool,
    count: ValueState<u64>,
    last: ValueState<Last>,
}

impl Process for Counts {
    type Key = u64;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.count = states.value("count");
        if self.keeps_last {
            self.last = states.value("last");
        }
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        let count = cx.get(self.count).unwrap_or_default() + 1;
        cx.set(self.count, &count);
        if self.keeps_last {
            cx.set(self.last, &Last { number });
        }
    }
}

#[test]
fn a_task_stores_everything_if_the_fields_of_its_types_were_not_saved() {
    let counts = |keeps_last| {
        Plane::of(false, move |numbers: Stream<u64>| {
            let counts = Counts { keeps_last, ..Counts::default() };
            numbers.key_by(|number| number % KEYS).process("s", counts).sink("out", drain());
        })
    };
    let mut before = counts(false).task("s", 1);
    assert_eq!(change(&mut before, 1), 1);
    for (keeps_last, objects) in [(false, 2), (true, 1)] {
        let mut rig = counts(keeps_last).start("s", 1, restore(1, &[&before]));
        assert_eq!(change(&mut rig, 2), objects);
    }
}

#[test]
fn no_full_snapshot_is_written_between_two_versions_of_a_job() {
    let mut rig = with_state();
    let longest = SNAPSHOT_CHAIN_MAX as u64;
    for epoch in 2..=longest {
        assert_eq!(change_all(&mut rig, epoch), epoch as usize);
    }
    let start = EpochStart { epoch: Epoch(longest + 1), base: Some(Epoch(longest)), stop: true };
    rig.item(0, Item::Barrier(Barrier { start, records: 0, born: WallTime(0), is_backlog: false }));
    rig.settle();
    assert_eq!(rig.snapshots[&(longest + 1)].chain.len(), SNAPSHOT_CHAIN_MAX);
    let mut next = sums().start("s", 1, restore(longest + 1, &[&rig]));
    assert_eq!(change_all(&mut next, longest + 2), SNAPSHOT_CHAIN_MAX + 1);
    assert_eq!(change_all(&mut next, longest + 3), 1, "now there is time");
}

#[test]
fn no_full_snapshot_is_written_while_the_next_version_of_a_job_reads_the_state() {
    let mut rig = with_state();
    let longest = SNAPSHOT_CHAIN_MAX as u64;
    for epoch in 2..=longest {
        change_all(&mut rig, epoch);
    }
    rig.task.expect_successor(rig.now);
    assert_eq!(change_all(&mut rig, longest + 1), SNAPSHOT_CHAIN_MAX + 1);
    rig.now = rig.now + SUCCESSOR_PATIENCE;
    assert_eq!(change_all(&mut rig, longest + 2), 1, "that version was given up");
}

#[test]
fn a_window_with_many_records_stores_only_the_new_ones() {
    const RECORDS: u64 = 100_000;
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let windows = numbers.key_by(|_| 0_u8).window(Tumbling::of(Duration::from_secs(1)));
        windows.gather("w").sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.batch(0, &(0..RECORDS).map(|number| (0, number)).collect::<Vec<_>>());
    rig.barrier(0, 1, None);
    for epoch in 2..5 {
        rig.batch(0, &[(0, RECORDS + epoch)]);
        rig.barrier(0, epoch, Some(epoch - 1));
    }
    rig.settle();
    let stored: Vec<u64> = rig.snapshots[&4].chain.iter().map(|object| object.len).collect();
    assert!(stored.len() == 4 && stored[0] > 8 * RECORDS, "{stored:?} bytes");
    assert!(stored[1..].iter().all(|len| *len < 1_000), "{stored:?} bytes");
    let mut next = plane.start("w", 1, restore(4, &[&rig]));
    next.end();
    let results = next.records::<(u8, Window, Vec<u64>)>(0);
    let [(_, (_, _, numbers))] = results.as_slice() else { panic!("{} results", results.len()) };
    assert!(numbers.iter().copied().eq((0..RECORDS).chain(RECORDS + 2..RECORDS + 5)));
}
