//! Keyed processes against a model: state of every kind, timers of both kinds, and undo.

use std::collections::BTreeMap;

use gear_core::api::key::{Key, key_group, task_of_group};
use gear_core::api::{ListState, MapState, Process, ProcessContext, States, ValueState};
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, Settings, Stream};
use gear_core::id::Epoch;
use gear_core::protocol::message::{Barrier, EpochStart, Item};
use gear_core::time::{EventTime, WallTime};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Restore, Rig, drain, endless, nothing, restore};

/// What a record asks for: `(key, [(what, argument)], panics)`.
pub(crate) type Order = (u8, Vec<(u8, u8)>, bool);
/// What a process says: `(key, what, value)`.
pub(crate) type Word = (u8, u8, Vec<u16>);

#[derive(Clone, Default)]
pub(crate) struct Obeys {
    value: ValueState<u16>,
    list: ListState<u16>,
    map: MapState<u8, u16>,
    /// One more state, for a job of which the declarations have changed.
    more: bool,
    renamed: bool,
}

impl Obeys {
    fn say(&self, key: u8, cx: &mut ProcessContext<'_, Word, u8>) {
        cx.emit((key, 0, cx.get(self.value).into_iter().collect()));
        cx.emit((key, 1, cx.list(self.list)));
        let mut map = Vec::new();
        for key in cx.map_keys(self.map) {
            map.push(key.into());
            map.push(cx.map_get(self.map, &key).expect("a key has a value"));
        }
        cx.emit((key, 2, map));
    }
}

impl Process for Obeys {
    type Key = u8;
    type In = Order;
    type Out = Word;
    type Side = u8;

    fn open(&mut self, states: &mut States) {
        self.value = states.value(if self.renamed { "worth" } else { "value" });
        self.list = states.list("list");
        self.map = states.map("map");
        if self.more {
            let _: ValueState<String> = states.value("more");
        }
    }

    fn on_record(&mut self, (key, orders, panics): Order, cx: &mut ProcessContext<'_, Word, u8>) {
        for (what, argument) in orders {
            let number = u16::from(argument);
            match what {
                0 => cx.set(self.value, &number),
                1 => cx.clear(self.value),
                2 => cx.append(self.list, &number),
                3 => cx.clear_list(self.list),
                4 => cx.map_set(self.map, &(argument % 4), &number),
                5 => cx.map_remove(self.map, &(argument % 4)),
                6 => cx.set_event_timer(EventTime(argument.into())),
                7 => cx.clear_event_timer(EventTime(argument.into())),
                8 => cx.set_wall_timer(WallTime(argument.into())),
                9 => cx.clear_wall_timer(WallTime(argument.into())),
                10 => cx.side(argument),
                _ => self.say(key, cx),
            }
        }
        assert!(!panics, "as ordered");
    }

    fn on_event_timer(&mut self, at: EventTime, key: u8, cx: &mut ProcessContext<'_, Word, u8>) {
        cx.emit((key, 3, vec![at.0 as u16]));
        cx.append(self.list, &(1_000 + at.0 as u16));
    }

    fn on_wall_timer(&mut self, at: WallTime, key: u8, cx: &mut ProcessContext<'_, Word, u8>) {
        cx.emit((key, 4, vec![at.0 as u16]));
    }
}

pub(crate) fn plane(process: Obeys) -> Plane {
    Plane::of(true, |orders: Stream<Order>| {
        let keyed = orders.key_by(|order| {
            assert!(order.0 != 99, "no key");
            order.0
        });
        let said = keyed.process("p", process);
        said.side().sink("side", drain());
        said.sink("out", drain());
    })
}

#[derive(Clone, Debug, Default)]
struct OfKey {
    value: Option<u16>,
    list: Vec<u16>,
    map: Vec<(u8, u16)>,
    timers: std::collections::BTreeSet<(bool, u8)>,
}

#[derive(Default)]
struct Model {
    keys: BTreeMap<u8, OfKey>,
    clock: Option<u8>,
    wall: u8,
    out: Vec<Word>,
    side: Vec<u8>,
    quarantined: usize,
}

impl Model {
    fn order(&mut self, (key, orders, panics): &Order) {
        if *key == 99 || *panics {
            self.quarantined += 1;
            return;
        }
        let of = self.keys.entry(*key).or_default();
        for (what, argument) in orders {
            let number = u16::from(*argument);
            let at = argument % 4;
            match what {
                0 => of.value = Some(number),
                1 => of.value = None,
                2 => of.list.push(number),
                3 => of.list.clear(),
                4 => match of.map.iter_mut().find(|(key, _)| *key == at) {
                    Some((_, value)) => *value = number,
                    None => of.map.push((at, number)),
                },
                5 => of.map.retain(|(key, _)| *key != at),
                6 | 8 => _ = of.timers.insert((*what == 8, *argument)),
                7 | 9 => _ = of.timers.remove(&(*what == 9, *argument)),
                10 => self.side.push(*argument),
                _ => {
                    self.out.push((*key, 0, of.value.into_iter().collect()));
                    self.out.push((*key, 1, of.list.clone()));
                    let map = of.map.iter().flat_map(|(key, value)| [u16::from(*key), *value]);
                    self.out.push((*key, 2, map.collect()));
                }
            }
        }
    }

    fn timers(&mut self) {
        for (key, of) in &mut self.keys {
            let (clock, wall) = (self.clock, self.wall);
            let due = |&(is_wall, at): &(bool, u8)| {
                if is_wall { at <= wall } else { clock.is_some_and(|clock| at <= clock) }
            };
            for timer in of.timers.iter().copied().filter(due).collect::<Vec<_>>() {
                of.timers.remove(&timer);
                let (is_wall, at) = timer;
                self.out.push((*key, if is_wall { 4 } else { 3 }, vec![at.into()]));
                if !is_wall {
                    of.list.push(1_000 + u16::from(at));
                }
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Orders(Vec<Order>),
    Watermark(u8),
    Wall(u8),
    Snapshot { settled: bool, crash: bool },
}

fn orders() -> impl Strategy<Value = Order> {
    let key = prop_oneof![9 => 0..3_u8, 1 => Just(99)];
    (key, vec((0..13_u8, any::<u8>()), 0..8), prop::bool::weighted(0.3))
}

pub(crate) fn said(rig: &mut Rig) -> Vec<Word> {
    assert_eq!(rig.failed, None);
    rig.records::<Word>(0).into_iter().map(|(_, word)| word).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn a_process_is_its_model(
        steps in vec(prop_oneof![
            6 => vec(orders(), 1..6).prop_map(Step::Orders),
            2 => (0..60_u8).prop_map(Step::Watermark),
            2 => (0..60_u8).prop_map(Step::Wall),
            2 => (any::<bool>(), any::<bool>())
                .prop_map(|(settled, crash)| Step::Snapshot { settled, crash }),
        ], 1..30),
    ) {
        let plane = plane(Obeys::default());
        let mut rig = plane.task("p", 1);
        let mut model = Model::default();
        let mut epoch = 0;
        for step in steps {
            match step {
                Step::Orders(orders) => {
                    // One at a time, since a timer in the past is due at the end of its batch.
                    for order in orders {
                        model.order(&order);
                        rig.batch(0, &[(0, order)]);
                        rig.settle();
                        model.timers();
                    }
                }
                Step::Watermark(ahead) => {
                    let clock = model.clock.unwrap_or(0).saturating_add(ahead);
                    model.clock = Some(clock);
                    rig.watermark(0, clock.into());
                }
                Step::Wall(ahead) => {
                    model.wall = model.wall.saturating_add(ahead);
                    rig.wall = WallTime(model.wall.into());
                }
                Step::Snapshot { settled, crash } => {
                    epoch += 1;
                    let base = rig.snapshots.keys().next_back().copied();
                    rig.barrier(0, epoch, base);
                    if settled || crash {
                        rig.settle();
                        rig.committed(epoch);
                    } else {
                        // The snapshot has begun, and is written between the next steps.
                        rig.step();
                    }
                    if crash {
                        let out = std::mem::take(&mut rig.out);
                        let wall = rig.wall;
                        rig = plane.start("p", 1, restore(epoch, &[&rig]));
                        (rig.out, rig.wall) = (out, wall);
                    }
                }
            }
            rig.settle();
            model.timers();
            let (mut got, mut expected) = (said(&mut rig), std::mem::take(&mut model.out));
            got.sort();
            expected.sort();
            prop_assert_eq!(got, expected);
            let side: Vec<u8> = rig.records::<u8>(1).into_iter().map(|(_, it)| it).collect();
            prop_assert_eq!(side, std::mem::take(&mut model.side));
        }
        rig.end();
        let quarantined = rig.all_quarantined().len();
        prop_assert_eq!(quarantined, model.quarantined, "with those from before a restart");
    }
}

#[test]
fn a_key_that_panics_undoes_nothing_of_the_record_before() {
    let plane = plane(Obeys::default());
    let mut rig = plane.task("p", 1);
    let orders = [
        (0, (1, vec![(2, 5), (10, 3), (11, 0)], false)),
        (0, (99, Vec::new(), false)),
        (0, (1, vec![(11, 0)], false)),
    ];
    rig.batch::<Order>(0, &orders);
    rig.settle();
    let words = said(&mut rig);
    let lists: Vec<_> = words.iter().filter(|word| word.1 == 1).map(|word| &word.2).collect();
    assert_eq!(lists, [&[5], &[5]]);
    assert_eq!(rig.records::<u8>(1).len(), 1);
}

#[test]
fn changed_declarations_are_refused_by_name() {
    let before = plane(Obeys::default());
    let mut rig = before.task("p", 1);
    rig.batch::<Order>(0, &[(0, (1, vec![(0, 5)], false))]);
    rig.barrier(0, 1, None);
    rig.settle();
    let more = plane(Obeys { more: true, ..Obeys::default() });
    let mut grown = more.start("p", 1, restore(1, &[&rig]));
    assert_eq!(grown.failed, None, "a new state behind the others is welcome");
    grown.batch::<Order>(0, &[(0, (1, vec![(11, 0)], false))]);
    grown.barrier(0, 2, None);
    grown.settle();
    assert_eq!(said(&mut grown)[0], (1, 0, vec![5]));

    let renamed = plane(Obeys { renamed: true, ..Obeys::default() });
    let refused = renamed.start("p", 1, restore(1, &[&rig])).failed.expect("refused");
    for word in ["p: state value", "value u16", "worth", "--drop-state"] {
        assert!(refused.contains(word), "{word} is missing in: {refused}");
    }
    let refused = before.start("p", 1, restore(2, &[&grown])).failed.expect("refused");
    for word in ["p: state more", "str", "no longer declared", "--drop-state"] {
        assert!(refused.contains(word), "{word} is missing in: {refused}");
    }
}

/// Counts the records of a key. Its first version also keeps their numbers, the second one does not
/// any more, and the third one has a list of another type in that place.
#[derive(Clone, Default)]
struct Counts {
    version: u8,
    numbers: ListState<u64>,
    texts: ListState<String>,
    count: ValueState<u64>,
}

impl Process for Counts {
    type Key = u64;
    type In = u64;
    type Out = (u64, usize);
    type Side = ();

    fn open(&mut self, states: &mut States) {
        match self.version {
            1 => self.numbers = states.list("numbers"),
            2 => states.removed("numbers"),
            _ => self.texts = states.list("numbers"),
        }
        self.count = states.value("count");
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, (u64, usize), ()>) {
        let count = cx.get(self.count).unwrap_or(0) + 1;
        cx.set(self.count, &count);
        let kept = match self.version {
            1 => {
                cx.append(self.numbers, &number);
                cx.list(self.numbers).len()
            }
            2 => 0,
            _ => cx.list(self.texts).len(),
        };
        cx.emit((count, kept));
    }
}

#[test]
fn a_state_that_is_declared_as_removed_is_gone() {
    let plane = |version| {
        Plane::of(false, move |numbers: Stream<u64>| {
            let counts = Counts { version, ..Counts::default() };
            numbers.key_by(|_| 0_u64).process("c", counts).sink("out", drain());
        })
    };
    let emitted = |rig: &mut Rig| -> Vec<(u64, usize)> {
        rig.records(0).into_iter().map(|(_, counts)| counts).collect()
    };
    let mut rig = plane(1).task("c", 1);
    for (epoch, next, counts) in [(1, 2, [(1, 1), (2, 2)]), (2, 3, [(3, 0), (4, 0)])] {
        rig.batch::<u64>(0, &[(0, 5), (0, 6)]);
        rig.barrier(0, epoch, Some(epoch - 1));
        rig.settle();
        assert_eq!(emitted(&mut rig), counts);
        rig = plane(next).start("c", 1, restore(epoch, &[&rig]));
        assert_eq!(rig.failed, None);
    }
    rig.batch::<u64>(0, &[(0, 7)]);
    rig.end();
    assert_eq!(emitted(&mut rig), [(5, 0)]);
}

/// Sets its next event timer whenever one is due.
#[derive(Clone)]
struct Ticks {
    /// Not after this many; none if it never stops.
    most: Option<i64>,
}

impl Process for Ticks {
    type Key = u8;
    type In = u8;
    type Out = i64;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, _: u8, cx: &mut ProcessContext<'_, i64, ()>) {
        cx.set_event_timer(EventTime(1));
    }

    fn on_event_timer(&mut self, at: EventTime, _: u8, cx: &mut ProcessContext<'_, i64, ()>) {
        cx.emit(at.0);
        if self.most.is_none_or(|most| at.0 < most) {
            cx.set_event_timer(EventTime(at.0 + 1));
        }
    }
}

#[test]
fn timers_that_set_others_for_ever_end_the_task_at_the_end_of_the_input() {
    for (most, count) in [(Some(500), Some(500)), (None, None)] {
        let plane = Plane::of(false, |numbers: Stream<u8>| {
            numbers.key_by(|number| *number).process("ticks", Ticks { most }).sink("out", drain());
        });
        let mut rig = plane.task("ticks", 1);
        rig.batch::<u8>(0, &[(0, 1)]);
        rig.end();
        match count {
            Some(count) => assert_eq!((rig.records::<i64>(0).len(), rig.failed), (count, None)),
            None => assert!(rig.failed.expect("it ends").contains("ticks: after the end")),
        }
    }
}

/// Says how far event time has come for a key.
#[derive(Clone)]
struct Clock;

impl Process for Clock {
    type Key = u8;
    type In = u8;
    type Out = i64;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, _: u8, cx: &mut ProcessContext<'_, i64, ()>) {
        cx.emit(cx.watermark.0);
    }
}

#[test]
fn a_task_that_takes_over_others_keeps_the_event_time_of_each() {
    let plane = Plane::of(true, |keys: Stream<u8>| {
        keys.key_by(|key| *key).process("clock", Clock).sink("out", drain());
    });
    let groups = plane.job.graph.key_groups;
    let task_of = |key: u8| task_of_group(key_group(u8::hash(&key, 0), groups), 2, groups);
    let keys = [0, 1].map(|task| (0..100).find(|key| task_of(*key) == task).expect("it has keys"));
    let [slow, fast] = [(0, 50), (1, 100)].map(|(index, clock)| {
        let mut rig = plane.start_one_of("clock", index, 2, 1, Restore::default());
        rig.watermark(0, clock);
        rig.barrier(0, 1, None);
        rig.settle();
        rig
    });
    let clocks = |rig: &mut Rig| {
        rig.batch::<u8>(0, &keys.map(|key| (70, key)));
        rig.settle();
        assert_eq!(rig.failed, None);
        rig.records::<i64>(0).into_iter().map(|(_, clock)| clock).collect::<Vec<_>>()
    };
    let mut both = plane.start("clock", 1, restore(1, &[&slow, &fast]));
    assert_eq!(clocks(&mut both), [50, 100]);
    both.barrier(0, 2, None);
    both.settle();
    let mut again = plane.start("clock", 1, restore(2, &[&both]));
    assert_eq!(clocks(&mut again), [50, 100], "event time has not passed both yet");
    again.watermark(0, 80);
    assert_eq!(clocks(&mut again), [80, 100]);
    again.watermark(0, 110);
    assert_eq!(clocks(&mut again), [110, 110]);
}

#[test]
fn a_wall_timer_that_is_due_after_the_last_barrier_waits_for_the_next_start() {
    let plane = plane(Obeys::default());
    let mut rig = plane.task("p", 1);
    rig.batch::<Order>(0, &[(0, (1, vec![(8, 50)], false))]);
    let start = EpochStart { epoch: Epoch(1), base: None, stop: true };
    rig.item(0, Item::Barrier(Barrier { start, records: 1, born: WallTime(0), is_backlog: false }));
    rig.settle();
    rig.wall = WallTime(60);
    rig.settle();
    assert_eq!(said(&mut rig), []);
    let mut again = plane.start("p", 1, restore(1, &[&rig]));
    again.wall = WallTime(60);
    again.settle();
    assert_eq!(said(&mut again), [(1, 4, vec![50])]);
}

#[test]
fn timers_of_event_time_in_a_stream_without_it_are_told_once() {
    for (timed, told) in [(true, 0), (false, 1)] {
        let plane = Plane::of(timed, |orders: Stream<Order>| {
            let said = orders.key_by(|order| order.0).process("p", Obeys::default());
            said.side().sink("side", drain());
            said.sink("out", drain());
        });
        let mut rig = plane.task("p", 1);
        for _ in 0..2 {
            rig.batch::<Order>(0, &[(0, (1, vec![(6, 50), (8, 50)], false))]);
            rig.settle();
        }
        let is_about_timers = |text: &String| text.contains("it sets timers of event time");
        assert!(rig.notices.iter().all(is_about_timers), "{:?}", rig.notices);
        assert_eq!(rig.notices.len(), told);
    }
}

#[test]
fn timers_that_wait_for_a_source_without_watermarks_name_it() {
    let mut app = App::new("plane", (), Settings::default());
    let one = app.source("one", nothing::<Order>()).watermarks(Watermarks::monotonic());
    let both = one.union("both", app.source("two", endless::<Order>()));
    let said = both.key_by(|order| order.0).process("p", Obeys::default());
    said.side().sink("side", drain());
    said.sink("out", drain());
    let mut rig = Plane { job: app.finish().expect("a job") }.task("p", 1);
    rig.batch::<Order>(0, &[(0, (1, vec![(6, 50)], false))]);
    rig.settle();
    let [notice] = rig.notices.as_slice() else { panic!("{:?}", rig.notices) };
    assert!(notice.contains("it sets timers of event time, but `two` has no watermarks"));
}

#[test]
fn the_page_about_operators_has_every_call_on_the_context() {
    let source = include_str!("../../src/api/process/mod.rs");
    let page = include_str!("../../../docs/guide/custom-operators.md");
    let calls = source.split_once("> ProcessContext<'_, O, S> {\n").expect("it has calls").1;
    let calls = calls.split("\n}\n").next().unwrap_or_default();
    let calls: Vec<&str> = calls
        .lines()
        .filter_map(|line| line.strip_prefix("    pub fn ")?.split(['<', '(']).next())
        .collect();
    assert!(calls.contains(&"set_list") && calls.contains(&"clear_map"), "{calls:?}");
    let is_told = |call: &str| ["`", "("].iter().any(|end| page.contains(&format!("`{call}{end}")));
    let missing: Vec<_> = calls.into_iter().filter(|call| !is_told(call)).collect();
    assert!(missing.is_empty(), "docs/guide/custom-operators.md does not have {missing:?}");
}
