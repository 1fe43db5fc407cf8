//! Types of other crates in records and state. Most cases are ones that a binary format for serde
//! has got wrong for its users.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::rc::Rc;

use bigdecimal::BigDecimal;
use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input, Output};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use uuid::Uuid;

trait Foreign: Serialize + DeserializeOwned + Clone + Debug + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Clone + Debug + Send + Sync + 'static> Foreign for T {}

fn bytes<T: Foreign>(value: T) -> Vec<u8> {
    let mut bytes = Vec::new();
    Serde::encode(&Serde::new(value), &mut bytes);
    bytes
}

fn read<T: Foreign>(mut bytes: &[u8]) -> std::result::Result<T, String> {
    Serde::<T>::decode(&mut bytes).map(|it| it.0).map_err(|it| it.to_string())
}

/// Compares the texts, because NaN differs from itself.
fn comes_back<T: Foreign>(value: T) {
    let expected = format!("Ok({value:?})");
    assert_eq!(format!("{:?}", read::<T>(&bytes(value))), expected);
}

fn nested(levels: usize) -> Value {
    (0..levels).fold(json!(1), |inner, _| Value::Array(vec![inner]))
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Shape {
    Point,
    #[serde(skip)]
    _Unused,
    Circle(f32),
    Pair(u8, char),
    Group {
        inner: Box<Self>,
    },
}

#[test]
fn the_attributes_of_serde_work() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Event {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        #[serde(flatten)]
        kind: Kind,
        id: Id,
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Kind {
        Login { from: IpAddr, user: Uuid, shapes: Vec<Shape>, twice: Option<Option<u8>> },
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Id {
        Number(i64),
        Name(String),
    }
    let group = Shape::Group { inner: Shape::Point.into() };
    let shapes = vec![Shape::Circle(0.1), Shape::Pair(255, 'é'), group];
    comes_back(shapes.clone());
    let (from, user) = ([10, 0, 0, 1].into(), Uuid::from_u128(7));
    let kind = Kind::Login { from, user, shapes, twice: Some(None) };
    comes_back(Event { note: None, kind: kind.clone(), id: Id::Number(-1) });
    comes_back(Event { note: Some(String::new()), kind, id: Id::Name("7".into()) });
}

#[test]
fn values_come_back_that_json_would_change() {
    comes_back([f64::NAN, f64::INFINITY, -0.0]);
    comes_back((u128::MAX, i128::MIN, i64::MIN, u64::MAX, 239, 240));
    comes_back([None, Some(None), Some(Some(Value::Null)), Some(Some(json!({ "a": [1.0, 1] })))]);
    comes_back(BTreeMap::from([((1_u8, true), ())]));
    comes_back("0.10000000000000000000001".parse::<BigDecimal>().unwrap());
    comes_back(RawValue::from_string("[1.10, {}]".into()).unwrap());
    comes_back((std::ffi::CString::new([b'x'; 100_000]).unwrap(), "é".repeat(100_000)));
    comes_back(nested(256));
    comes_back((0..256).fold(Shape::Point, |it, _| Shape::Group { inner: it.into() }));
}

#[test]
fn the_encoding_never_changes_and_damage_is_refused() {
    let value = (7, 256, -2, Some(()), [false, true], 2.0, Shape::Circle(2.0), c"b".to_owned());
    let stored = b"\x2b\xfa\x07\xf4\x02\0\x01\xf5\x01\x01\xf1\xf0\xfa\xf2\xf3\xfc\
                   \xf7\0\0\0\0\0\0\0\x40\xfb\xf8\x06Circle\xf6\0\0\0\x40\xfc\xf9\x01b\xfc";
    assert_eq!(bytes(value), stored);
    for end in 1..stored.len() {
        assert!(read::<Value>(&[&[end as u8 - 1], &stored[1..end]].concat()).is_err());
    }
    let endless = [&[0x80, 0x80, 0x04][..], &[0xfa; 1 << 16]].concat();
    assert!(read::<Value>(&endless).unwrap_err().contains("nested too deeply"));
}

#[test]
fn hash_tables_are_sorted_and_lists_keep_their_order() {
    assert_eq!(bytes(HashSet::<u8>::from_iter(0..99)), bytes(Vec::from_iter(0..99)));
    let pairs = || (0..99).zip(1..);
    assert_eq!(bytes(HashMap::<u8, u8>::from_iter(pairs())), bytes(BTreeMap::from_iter(pairs())));
    comes_back(vec![HashSet::from([2]), HashSet::from([1])]);
}

#[test]
fn the_memory_of_a_value_counts() {
    let map: HashMap<u64, String> = (0..1_000).map(|it| (it, "x".repeat(100))).collect();
    let real = map.capacity() * size_of::<(u64, String)>() + 100_000;
    let estimate = Serde::bytes_on_heap(&Serde::new(map));
    assert!((real..2 * real).contains(&estimate), "{estimate} for {real}");
}

#[test]
fn a_record_whose_result_cannot_be_serialized_is_quarantined() {
    let (input, output) = (Input::<u64>::new(), Output::new());
    let (from, to) = (input.clone(), output.clone());
    let mut test = Harness::new(move |app| {
        app.source("levels", testing::input(&from))
            .map("nest", |levels| Serde::new(nested(levels as usize)))
            .sink("out", testing::output(&to));
        Ok(())
    })
    .unwrap();
    [1, 257, 2].into_iter().for_each(|levels| input.push(levels, EventTime::MIN));
    test.epoch();
    assert_eq!(format!("{:?}", output.take()), "[[1], [[1]]]");
    let [refused] = &test.quarantined()[..] else { panic!() };
    assert!(refused.error.contains("nested more than 256 levels"), "{refused:?}");
}

#[test]
fn a_refused_record_that_cannot_be_serialized_is_quarantined_with_its_reason() {
    let input = Input::<u64>::new();
    let from = input.clone();
    let mut test = Harness::new(move |app| {
        app.source("levels", testing::input(&from))
            .map("nest", |levels| Serde::new(nested(levels as usize)))
            .map("number", |value| value.as_u64().expect("it is a number"))
            .sink("out", testing::output(&Output::new()));
        Ok(())
    })
    .unwrap();
    input.push(257, EventTime::MIN);
    test.epoch();
    let [refused] = &test.quarantined()[..] else { panic!() };
    assert!(refused.error.contains("it is a number"), "{refused:?}");
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct First {
    count: u8,
    gone: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Compatible {
    #[serde(default)]
    sum: u64,
    #[serde(alias = "count")]
    total: Option<i64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Incompatible {
    sum: u64,
}

/// Keeps each record as a value, or as the key of a map.
#[derive(Clone)]
struct Keep<T>(bool, ValueState<Serde<T>>, MapState<Serde<T>, ()>);

impl<T: Foreign> Process for Keep<T> {
    type In = Serde<T>;
    type Key = ();
    type Out = ();
    type Side = ();

    fn open(&mut self, states: &mut States) {
        (self.1, self.2) = (states.value("last"), states.map("all"));
    }

    fn on_record(&mut self, record: Serde<T>, cx: &mut ProcessContext<'_, (), ()>) {
        if self.0 { cx.map_set(self.2, &record, &()) } else { cx.set(self.1, &record) }
    }
}

fn keep<T: Foreign + Default>(app: &mut App, input: &Input<u64>, by: &str) {
    let numbers = app.source("numbers", testing::input(input)).watermarks(input.watermarks());
    let values = numbers.map("make", |_| Serde::<T>::default()).key_by(|_| ());
    match by {
        "reduce" => values.reduce("kept", |first, _| first).sink("out", blackhole::sink()),
        "in_order" => values.in_order("kept").sink("out", blackhole::sink()),
        _ => {
            let keep = Keep(by == "map", ValueState::default(), MapState::default());
            values.process("kept", keep).sink("out", blackhole::sink());
        }
    }
}

#[test]
fn a_type_that_no_longer_decodes_stops_the_job_at_its_start() {
    let changed = read::<Compatible>(&bytes(First { count: 3, gone: true })).unwrap();
    assert_eq!((changed.sum, changed.total), (0, Some(3)));
    for by in ["reduce", "in_order", "value", "map"] {
        let input = Input::new();
        let version = Rc::new(Cell::<fn(&mut App, &Input<u64>, &str)>::new(keep::<First>));
        let (from, job) = (input.clone(), Rc::clone(&version));
        let mut test = Harness::new(move |app| {
            job.get()(app, &from, by);
            Ok(())
        })
        .unwrap();
        input.push(1, EventTime(5));
        test.epoch();
        let mut restart = |job| {
            version.set(job);
            test.try_crash_and_restore_with(1).map_err(|it| it.to_string())
        };
        let error = restart(keep::<Incompatible>).expect_err(by);
        let parts = ["kept", "Incompatible` (missing field `sum`)", "#[serde(default)]"];
        assert!(parts.iter().all(|it| error.contains(it)), "{by}: {error}");
        assert_eq!(restart(keep::<First>), Ok(()), "{by}");
        // A key with other bytes would not find its value.
        assert_eq!(restart(keep::<Compatible>).is_err(), by == "map", "{by}");
    }
}

#[test]
fn a_map_without_an_order_counts_each_record_once_on_a_cluster_that_fails() {
    let job = |app: &mut App| -> Result<()> {
        let empty = Serde::new(HashMap::<Uuid, u64>::new());
        app.source("numbers", json::source::<u64>(["in.json"]))
            .key_by(|number| number % 2)
            .fold("users", empty, |all, it| {
                *all.entry(Uuid::from_u64_pair(0, it % 20)).or_default() += 1;
            })
            .map("line", |(key, all)| format!("{key} {} {}", all.len(), all.values().sum::<u64>()))
            .sink("out", files::lines_sink("out"));
        Ok(())
    };
    gear_sim::Cluster::new(job)
        .file("in.json", (0..600).map(|it| format!("{it}\n")).collect::<String>())
        .faults(gear_sim::Faults::all())
        .expect_lines(["0 10 300", "1 10 300"])
        .check(gear_sim::Seeds::first(3));
}
