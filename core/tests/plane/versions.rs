//! State whose types have changed since it was saved.

use std::marker::PhantomData;

use gear_core::api::{Either, ListState, MapState, Owned, Process, ProcessContext, Record};
use gear_core::api::{States, ValueState, Window};
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::operators::join::interval::Partners;
use gear_core::dsl::{App, AsOf, Session, Settings, Stream, Tumbling, Within};
use gear_core::time::Duration;

use crate::rig::{Plane, Rig, drain, nothing, restore};

/// The first version.
mod first {
    use gear_core::api::Record;

    #[derive(Clone, Debug, PartialEq, Record)]
    pub(crate) struct Sum {
        pub(crate) total: u64,
    }
}

/// A type that has changed, although it says that it is the first version.
mod silent {
    use gear_core::api::Record;

    #[derive(Clone, Debug, PartialEq, Record)]
    pub(crate) struct Sum {
        pub(crate) total: u64,
        pub(crate) more: Vec<u64>,
    }
}

/// The second version.
#[derive(Clone, Debug, PartialEq, Record)]
#[record(version = 2, was = first::Sum)]
struct Sum {
    name: String,
    total: u64,
}

impl From<first::Sum> for Sum {
    fn from(before: first::Sum) -> Self {
        Self { name: "before".into(), total: before.total }
    }
}

/// What the tests do with any version.
trait Total: Owned + Sync {
    fn none() -> Self;
    fn add(&mut self, number: u64);
}

impl Total for first::Sum {
    fn none() -> Self {
        Self { total: 0 }
    }

    fn add(&mut self, number: u64) {
        self.total += number;
    }
}

impl Total for silent::Sum {
    fn none() -> Self {
        Self { total: 0, more: Vec::new() }
    }

    fn add(&mut self, number: u64) {
        self.total += number;
    }
}

impl Total for Sum {
    fn none() -> Self {
        Self { name: "now".into(), total: 0 }
    }

    fn add(&mut self, number: u64) {
        self.total += number;
    }
}

fn sum(name: &str, total: u64) -> Sum {
    Sum { name: name.into(), total }
}

/// Gives each number to the task, with itself as its event time.
fn give(rig: &mut Rig, numbers: &[u64]) {
    let records: Vec<_> = numbers.iter().map(|number| (*number as i64, *number)).collect();
    rig.batch(0, &records);
    rig.settle();
}

/// A task of one version gets numbers, and a task of another version continues with its state.
fn change(before: &Plane, now: &Plane, numbers: &[u64]) -> Rig {
    let mut rig = before.task("s", 1);
    give(&mut rig, numbers);
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.failed, None);
    now.start("s", 1, restore(1, &[&rig]))
}

fn folded<S: Total>() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|number| number % 10);
        keyed.fold("s", S::none(), |sum, number| sum.add(number)).updates().sink("out", drain());
    })
}

#[test]
fn a_state_of_an_earlier_version_goes_on() {
    let mut rig = change(&folded::<first::Sum>(), &folded::<Sum>(), &[1, 2, 11]);
    assert_eq!(rig.failed, None);
    give(&mut rig, &[21, 3]);
    let sums: Vec<_> = rig.records::<(u64, Sum)>(0).into_iter().map(|(_, sum)| sum).collect();
    assert_eq!(sums, [(1, sum("before", 33)), (3, sum("now", 3))]);

    // The next snapshot is of the second version, together with the first one.
    rig.barrier(0, 2, Some(1));
    rig.settle();
    assert_eq!(rig.snapshots[&2].chain.len(), 1, "a later program may not know the first type");
    let mut again = folded::<Sum>().start("s", 1, restore(2, &[&rig]));
    give(&mut again, &[2, 1]);
    let sums: Vec<_> = again.records::<(u64, Sum)>(0).into_iter().map(|(_, sum)| sum).collect();
    assert_eq!(sums, [(2, sum("before", 4)), (1, sum("before", 34))]);
}

fn assert_refused(rig: Rig, parts: &[&str]) {
    let error = rig.failed.expect("the types have changed");
    for part in parts {
        assert!(error.contains(part), "{part} in {error}");
    }
}

#[test]
fn other_fields_under_the_old_name_are_refused_with_what_to_do() {
    let to_do = "#[record(version = 2, was = OrderV1)]";
    let (was, is) = ("fields {total:u64}", "fields {total:u64,more:[u64]}");
    let rig = change(&folded::<first::Sum>(), &folded::<silent::Sum>(), &[1]);
    assert_refused(rig, &[was, is, to_do]);
    // The later version is known, but not how to go back.
    let rig = change(&folded::<Sum>(), &folded::<first::Sum>(), &[1]);
    assert_refused(rig, &["type Sum@v2", "has Sum:", to_do]);
    let rig = change(&kept::<first::Sum>(), &kept::<silent::Sum>(), &[1]);
    assert_refused(rig, &["state value was saved as value Sum", was, is, to_do]);
}

/// Keeps the sum of all numbers in each kind of state.
struct Keeps<S> {
    value: ValueState<S>,
    list: ListState<S>,
    map: MapState<u64, Vec<S>>,
    types: PhantomData<fn() -> S>,
}

impl<S> Clone for Keeps<S> {
    fn clone(&self) -> Self {
        Self { value: self.value, list: self.list, map: self.map, types: PhantomData }
    }
}

impl<S: Total> Process for Keeps<S> {
    type Key = ();
    type In = u64;
    type Out = Vec<S>;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.value = states.value("value");
        self.list = states.list("list");
        self.map = states.map("map");
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, Vec<S>, ()>) {
        let mut sum = cx.get(self.value).unwrap_or_else(S::none);
        sum.add(number);
        cx.set(self.value, &sum);
        cx.append(self.list, &sum);
        cx.map_set(self.map, &number, &vec![sum.clone()]);
        let mut all = vec![sum];
        all.extend(cx.list(self.list));
        for number in cx.map_keys(self.map) {
            all.extend(cx.map_get(self.map, &number).unwrap_or_default());
        }
        cx.emit(all);
    }
}

fn kept<S: Total>() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        let (value, list, map) = Default::default();
        let keeps = Keeps::<S> { value, list, map, types: PhantomData };
        numbers.key_by(|_| ()).process("s", keeps).sink("out", drain());
    })
}

#[test]
fn values_lists_and_maps_of_a_process_are_converted() {
    let mut rig = change(&kept::<first::Sum>(), &kept::<Sum>(), &[1, 2]);
    assert_eq!(rig.failed, None);
    give(&mut rig, &[3]);
    let all = [("before", 6), ("before", 1), ("before", 3), ("before", 6)];
    let all = all.iter().chain(&all[1..]).map(|(name, total)| sum(name, *total));
    assert_eq!(rig.records::<Vec<Sum>>(0), [(3, all.collect::<Vec<_>>())]);
}

#[test]
fn open_windows_and_sessions_are_converted() {
    fn windows<S: Total>() -> Plane {
        Plane::of(true, |numbers: Stream<u64>| {
            let keyed = numbers.key_by(|_| ()).window(Tumbling::of(Duration::from_micros(10)));
            let sums = keyed.fold("s", S::none(), |sum: &mut S, number| sum.add(number));
            sums.sink("out", drain());
        })
    }
    fn sessions<S: Total>() -> Plane {
        Plane::of(true, |numbers: Stream<u64>| {
            let keyed = numbers.key_by(|_| ()).window(Session::gap(Duration::from_micros(5)));
            let add = |sum: &mut S, number| sum.add(number);
            keyed.fold("s", S::none(), add, |_, _| {}).sink("out", drain());
        })
    }
    let windows = (windows::<first::Sum>(), windows::<Sum>());
    let sessions = (sessions::<first::Sum>(), sessions::<Sum>());
    for (before, now) in [windows, sessions] {
        let mut rig = change(&before, &now, &[1, 2, 12]);
        assert_eq!(rig.failed, None);
        give(&mut rig, &[3, 13]);
        rig.watermark(0, 30);
        rig.settle();
        let results = rig.records::<((), Window, Sum)>(0).into_iter();
        let sums: Vec<_> = results.map(|(_, (.., sum))| sum).collect();
        assert_eq!(sums, [sum("before", 6), sum("before", 25)]);
    }
}

/// Two sources, of which one has sums and the other one numbers.
fn sums_and_numbers<S: Total>(join: impl FnOnce(Stream<S>, Stream<u64>)) -> Plane {
    let mut app = App::new("plane", (), Settings::default());
    let sums = app.source("sums", nothing::<S>()).watermarks(Watermarks::monotonic()).fork();
    let numbers = app.source("numbers", nothing::<u64>()).watermarks(Watermarks::monotonic());
    join(sums, numbers.fork());
    Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) }
}

/// A task of one version gets a record at 3, and a task of another version continues with its
/// state.
fn hold<T: Owned>(before: &Plane, now: &Plane, record: T) -> Rig {
    let mut rig = before.task("s", 1);
    rig.batch::<T>(0, &[(3, record)]);
    rig.settle();
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.failed, None);
    now.start("s", 1, restore(1, &[&rig]))
}

#[test]
fn records_that_a_join_holds_are_converted() {
    fn joined<S: Total>(partners: Partners) -> Plane {
        sums_and_numbers(|sums: Stream<S>, numbers| {
            let pairs = sums.key_by(|_| ()).join(numbers.key_by(|_| ()), partners);
            pairs.inner("s").sink("out", drain());
        })
    }
    let within = Within::of(Duration::from_micros(10));
    let both: [Partners; 2] = [within.into(), AsOf::event_time().into()];
    for partners in both {
        let before = joined::<first::Sum>(partners.clone());
        let held = || Either::<_, u64>::Left(first::Sum { total: 7 });
        let mut rig = hold(&before, &joined::<Sum>(partners.clone()), held());
        assert_eq!(rig.failed, None);
        rig.batch::<Either<Sum, u64>>(0, &[(2, Either::Right(5))]);
        rig.watermark(0, 30);
        rig.settle();
        assert_eq!(rig.records::<(Sum, u64)>(0), [(3, (sum("before", 7), 5))]);

        let rig = hold(&before, &joined::<silent::Sum>(partners), held());
        let types = ["state type Sum|u64", "{total:u64}", "{total:u64,more:[u64]}"];
        assert_refused(rig, &types);
    }
}

#[test]
fn rows_that_a_join_by_a_foreign_key_holds_are_converted() {
    fn joined<S: Total>() -> Plane {
        sums_and_numbers(|sums: Stream<S>, numbers| {
            let pairs = sums.key_by(|_| ()).join_foreign(numbers.key_by(|_| 7_u8), |_| 7);
            pairs.inner("s").sink("out", drain());
        })
    }
    /// What the second task of the join reads.
    type Change<S> = Either<(u8, Option<()>, Option<S>), u64>;
    let change = Change::Left((7, Some(()), Some(first::Sum { total: 7 })));
    let mut rig = hold(&joined::<first::Sum>(), &joined::<Sum>(), change);
    assert_eq!(rig.failed, None);
    rig.batch::<Change<Sum>>(0, &[(2, Change::Right(5))]);
    rig.watermark(0, 30);
    rig.settle();
    let results = rig.records::<((), gear_core::time::EventTime, bool, (Sum, u64))>(0).into_iter();
    let pairs: Vec<_> = results.map(|(at, (.., pair))| (at, pair)).collect();
    assert_eq!(pairs, [(3, (sum("before", 7), 5))]);
}
