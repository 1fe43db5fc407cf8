//! A process whose keys are split into pages does what it does with ample memory.

use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_core::api::{ListState, MapState, Process, ProcessContext, States};
use gear_core::effect::StoreReply;
use gear_core::time::EventTime;

use super::script::{Script, number};
use super::store::{READS, REPLY};
use super::*;

const SET: u8 = 0;
const APPEND: u8 = 1;
const TIMER: u8 = 2;
const GET: u8 = 3;
const REMOVE: u8 = 4;
const CANCEL: u8 = 5;
const SHOW: u8 = 6;
const CLEAR: u8 = 7;
const SHORTEN: u8 = 8;
const PANIC: u8 = 9;
const LAST_TIMER: u8 = 10;
const CATCH: u8 = 11;

/// A key, what to do with its state, and a number for that.
type Order = (u64, u8, u64);
type Said = (u64, Vec<u64>);
type Context<'a> = ProcessContext<'a, Said, ()>;

#[derive(Clone)]
struct Keeper<V> {
    map: MapState<u64, V>,
    list: ListState<V>,
    make: fn(u64) -> V,
    show: fn(V) -> u64,
    has_map: bool,
}

impl<V: Owned + Clone> Keeper<V> {
    fn act(&self, (key, order, it): Order, cx: &mut Context<'_>) {
        let (value, due) = ((self.make)(it + cx.at.0 as u64), EventTime(it as i64 * 100));
        match order {
            SET => cx.map_set(self.map, &it, &value),
            APPEND => cx.append(self.list, &value),
            TIMER => cx.set_event_timer(due.max(EventTime(cx.at.0 + 1))),
            GET => cx.emit((key, cx.map_get(self.map, &it).map(self.show).into_iter().collect())),
            REMOVE => cx.map_remove(self.map, &it),
            CANCEL => cx.clear_event_timer(due),
            SHOW => {
                let values = cx.map_keys(self.map).into_iter().map(|it| cx.map_get(self.map, &it));
                cx.emit((key, values.flatten().chain(cx.list(self.list)).map(self.show).collect()));
            }
            CLEAR => {
                cx.clear_map(self.map);
                cx.clear_list(self.list);
            }
            SHORTEN => cx.set_list(self.list, cx.list(self.list).get(1..).unwrap_or_default()),
            PANIC => {
                let all = [CANCEL, CLEAR, SET, APPEND, TIMER];
                all.into_iter().for_each(|order| self.act((key, order, it), cx));
                panic!("it is refused");
            }
            LAST_TIMER => cx.set_event_timer(EventTime::MAX),
            _ => {
                let is_read = catch_unwind(AssertUnwindSafe(|| cx.map_get(self.map, &it))).is_ok();
                cx.emit((key, vec![is_read.into()]));
            }
        }
    }
}

impl<V: Owned + Clone> Process for Keeper<V> {
    type Key = u64;
    type In = Order;
    type Out = Said;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        if self.has_map {
            self.map = states.map("map")
        } else {
            states.removed("map")
        }
        self.list = states.list("list");
    }

    fn on_record(&mut self, order: Order, cx: &mut Context<'_>) {
        self.act(order, cx);
    }

    fn on_event_timer(&mut self, at: EventTime, key: u64, cx: &mut Context<'_>) {
        let it = at.0 as u64 / 100 % 100;
        let last = [PANIC, SHOW, SHOW, SHOW, SHOW, SHOW, SHOW][it as usize % 7];
        [REMOVE, APPEND, last].into_iter().for_each(|order| self.act((key, order, it), cx));
    }
}

fn keeper<V: Owned + Clone>(make: fn(u64) -> V, show: fn(V) -> u64, has_map: bool) -> Plane {
    let keeper =
        Keeper { map: MapState::default(), list: ListState::default(), make, show, has_map };
    Plane::of(true, |orders: Stream<Order>| {
        orders.key_by(|it| it.0).process("s", keeper).sink("out", drain());
    })
}

fn plain() -> Plane {
    keeper(first::Sum, |it| it.0, true)
}

fn script(seed: u64) -> Script<Order> {
    Script::new(seed, |draw, now| {
        let orders = [LAST_TIMER + 1, CANCEL + 1, TIMER + 1, TIMER + 1][number(draw, 4) as usize];
        let key = number(draw, 3);
        (now, key, (key, number(draw, orders.into()) as u8, number(draw, 50)))
    })
}

fn is_the_same(seed: u64) -> bool {
    script(seed).is_the_same_whatever_the_memory::<Said>(&plain(), |it| it.0)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn maps_lists_and_timers_are_the_same_whatever_the_memory(seed: u64) {
        prop_assert!(is_the_same(seed));
    }
}

#[test]
fn stored_pages_of_a_process_are_found() {
    assert!(script(1).continues_from_fixture::<Said>(&plain(), "process"));
}

#[test]
fn the_seeded_bugs_of_pages_are_found() {
    use Fault::*;
    for bug in [
        SplitKeepsBoth,
        WritePageUnread,
        PageOverPresent,
        UndoPageRead,
        TimerBeyondHorizon,
        LastPassForgetsPage,
    ] {
        BUG.set(Some(bug));
        let seed = (0..50).find(|seed| !is_the_same(*seed));
        BUG.set(None);
        assert!(seed.is_some_and(is_the_same), "{bug:?}");
    }
}

/// Gives one key each of these orders for each of these numbers.
fn give(rig: &mut Rig, orders: &[u8], numbers: std::ops::Range<u64>) {
    for it in numbers {
        rig.batch::<Order>(0, &orders.iter().map(|order| (0, (7, *order, it))).collect::<Vec<_>>());
        rig.settle();
    }
}

/// A key with a map and a list of this many numbers, in a task that has none of it in memory.
fn restored(plane: &Plane, numbers: u64) -> Rig {
    LIMITS.set(Some(2));
    let mut rig = plain().task("s", 1);
    give(&mut rig, &[SET, APPEND], 0..numbers);
    commit(&mut rig, 1);
    assert_eq!(format(&rig, 1), PAGES_VERSION);
    plane.start("s", 1, restore(1, &[&rig]))
}

fn said(rig: &mut Rig) -> Vec<u64> {
    rig.records::<Said>(0).into_iter().flat_map(|(_, (_, numbers))| numbers).collect()
}

#[test]
fn an_append_reads_nothing_and_a_look_up_reads_one_page() {
    let mut rig = restored(&plain(), 500);
    // This also brings the filters into memory.
    give(&mut rig, &[SHOW], 0..1);
    assert!(said(&mut rig).into_iter().eq((0..500).chain(0..500)));
    READS.set(0);
    give(&mut rig, &[APPEND], 0..100);
    assert!(READS.take() <= 2, "a filter is wrong for about one page in a hundred");
    give(&mut rig, &[GET], 0..100);
    assert!((1..=100).contains(&READS.get()), "{}", READS.get());
}

/// What the key holds, and how many pages are read to show it.
fn shown(rig: &mut Rig) -> (Vec<u64>, u64) {
    READS.set(0);
    give(rig, &[SHOW], 0..1);
    (said(rig), READS.get())
}

#[test]
fn a_map_that_serves_as_a_queue_does_not_get_slower_with_its_removed_entries() {
    let mut rig = restored(&plain(), 100);
    give(&mut rig, &[CLEAR], 0..1);
    give(&mut rig, &[SET], 0..100);
    let mut reads = Vec::new();
    for round in 0..8 {
        give(&mut rig, &[SET], 100 * round + 100..100 * round + 200);
        give(&mut rig, &[REMOVE], 100 * round..100 * round + 100);
        commit(&mut rig, round + 2);
        let (values, pages) = shown(&mut rig);
        assert!(values.into_iter().eq(100 * round + 100..100 * round + 200));
        reads.push(pages);
    }
    assert!(reads.iter().all(|it| (1..300).contains(it)), "{reads:?}");
}

#[test]
fn to_go_through_a_key_or_to_clear_it_takes_reads_in_proportion_to_its_size() {
    for order in [SHOW, CLEAR, SHORTEN] {
        let [small, large] = [100, 500].map(|numbers| {
            let mut rig = restored(&plain(), numbers);
            READS.set(0);
            give(&mut rig, &[order], 0..1);
            READS.get()
        });
        assert!(small > 0 && large <= 8 * small, "order {order}: {small} and {large} reads");
    }
}

#[test]
fn a_cleared_key_gets_no_old_entry_back_and_its_neighbours_lose_none() {
    let mut rig = restored(&plain(), 100);
    for (key, it) in (0..100).flat_map(|it| [(6, it), (8, it)]) {
        rig.batch::<Order>(0, &[(0, (key, SET, it))]);
        rig.settle();
    }
    give(&mut rig, &[CLEAR, SET, APPEND], 50..51);
    commit(&mut rig, 2);
    let mut rig = plain().start("s", 1, restore(2, &[&rig]));
    give(&mut rig, &[GET], 0..100);
    assert_eq!(shown(&mut rig).0, [50; 3]);
    rig.batch::<Order>(0, &[(0, (6, SHOW, 0)), (0, (8, SHOW, 0))]);
    rig.settle();
    assert!(said(&mut rig).into_iter().eq((0..100).chain(0..100)));
}

#[test]
fn a_map_and_a_list_that_are_emptied_bit_by_bit_leave_no_page() {
    let mut rig = restored(&plain(), 100);
    give(&mut rig, &[REMOVE, SHORTEN], 0..99);
    assert_eq!(shown(&mut rig).0, [99; 2]);
    give(&mut rig, &[REMOVE, SHORTEN], 99..100);
    (2..8).for_each(|epoch| commit(&mut rig, epoch));
    assert!(!has_lsm(&rig, 7), "{:?}", rig.snapshots[&7]);
}

#[test]
fn a_failed_read_fails_the_task_also_if_the_job_catches_it() {
    let away = StoreReply::Failed { reason: "it is away".into(), retriable: true };
    let outcome = |reply: &StoreReply, order| {
        let mut rig = restored(&plain(), 100);
        REPLY.set(Some(reply.clone()));
        give(&mut rig, &[order], 3..4);
        REPLY.set(None);
        assert!(rig.all_quarantined().is_empty());
        (rig.records::<Said>(0).len(), rig.failed.unwrap_or_default())
    };
    for order in [GET, CATCH] {
        for (reply, says) in [(&away, "it is away"), (&StoreReply::Bytes(vec![]), "is damaged")] {
            let (results, error) = outcome(reply, order);
            assert!(results == 0 && error.contains(says), "{results}, {error}");
        }
    }
    BUG.set(Some(Fault::FailedPageIsAbsent));
    assert_eq!(outcome(&away, GET), (1, String::new()));
}

#[test]
fn pages_of_an_earlier_type_are_converted() {
    let plane = keeper(|it| Sum(it, false), |it| it.0 + 1_000 * u64::from(it.1), true);
    let mut rig = restored(&plane, 100);
    commit(&mut rig, 2);
    let mut rig = plane.start("s", 1, restore(2, &[&rig]));
    give(&mut rig, &[APPEND, SHOW], 5..6);
    assert!(said(&mut rig).into_iter().eq((1_000..1_100).chain(1_000..1_100).chain([5])));
}

#[test]
fn a_state_that_is_cleared_or_removed_leaves_no_page() {
    for has_map in [true, false] {
        let mut rig = restored(&keeper(first::Sum, |it| it.0, has_map), 100);
        give(&mut rig, &[CLEAR], 0..1);
        (2..8).for_each(|epoch| commit(&mut rig, epoch));
        assert!(!has_lsm(&rig, 7), "{:?}", rig.snapshots[&7]);
    }
}

#[test]
fn state_that_fits_keeps_the_format_of_the_release_137cd92b_and_is_split_later() {
    always_in_lsm();
    let mut rig = plain().task("s", 1);
    give(&mut rig, &[SET, APPEND], 0..100);
    commit(&mut rig, 1);
    assert_eq!(format(&rig, 1), LSM_VERSION);
    three_keys();
    let mut rig = plain().start("s", 1, restore(1, &[&rig]));
    give(&mut rig, &[SHOW], 0..2);
    commit(&mut rig, 2);
    assert_eq!(format(&rig, 2), PAGES_VERSION);
    assert_eq!(said(&mut rig), (0..100).collect::<Vec<_>>().repeat(4));
}

#[test]
fn a_few_changed_keys_start_few_flushes_while_unchanged_ones_can_leave_the_memory() {
    LIMITS.set(Some(2));
    let mut rig = plain().task("s", 1);
    let mut files_after = |keys: std::ops::Range<u64>, changes_each: u64| {
        for key in keys {
            let order = if key % changes_each == 0 { APPEND } else { GET };
            rig.batch::<Order>(0, &[(0, (key % 1_000, order, 0))]);
            rig.settle();
        }
        rig.store.len()
    };
    let before = files_after(0..1_000, 1);
    let files = files_after(0..2_000, 20) - before;
    assert!(files < 30, "{files} files for 100 changes");
}
