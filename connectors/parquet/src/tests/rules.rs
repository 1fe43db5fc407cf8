//! The rules of all typed sources, as one table of cases over the formats. They are tested here
//! because this package has all of them.

use gear_connectors::formats::{avro, csv, debezium, json};
use gear_connectors::internal::Doubts;
use gear_core::api::source::{Source, SourceConnector};
use serde_json::Value;

use super::*;

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Record)]
struct Visit {
    id: i64,
    user_id: Option<i64>,
    at: Option<EventTime>,
}

/// A record or why it is refused, and the warnings.
type Outcome = (Result<Visit, String>, String);

fn of_file(
    source: &impl SourceConnector<Source: Source<Out = Visit>>,
    content: Vec<u8>,
) -> Outcome {
    let mut disk = ModelDisk::new(0);
    disk.put("a", content);
    let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&[Partition::new(&names[0])], cx).unwrap();
    let found = loop {
        match reader.advance(cx) {
            Ok(Advance::Record) => break Ok(reader.current().1),
            Ok(Advance::Malformed { reason, .. }) | Err(reason) => break Err(reason),
            Ok(other) => assert_ne!(other, Advance::End),
        }
    };
    (found, std::iter::from_fn(|| reader.notice()).collect())
}

/// What each format makes of a row.
fn outcomes<R: Serialize + DeserializeOwned>(row: R) -> [(&'static str, Outcome); 5] {
    let (object, typed) = (serde_json::to_value(&row).unwrap(), Typed::of::<R>().unwrap());
    let (names, values): (Vec<_>, Vec<_>) =
        object.as_object().unwrap().iter().map(|it| (&**it.0, it.1.to_string())).unzip();
    let table = format!("{}\n{}\n", names.join(","), values.join(","));
    let schema = avro::Schema::parse(&typed.json(&mut BTreeMap::new()).to_string()).unwrap();
    let (mut value, mut doubts) = (Vec::new(), Doubts::default());
    encode(schema.plan(), &row, &mut value);
    gear_connectors::internal::begin_record();
    let of_avro = schema.decode(&value).map_err(|it| it.to_string());
    let of_avro = gear_connectors::internal::check_times().and(of_avro);
    doubts.lacks(&schema.plan().lacking::<Visit>(), "");
    let envelope = Value::from_iter([("op", "c".into()), ("after", object.clone())]).to_string();
    let change = debezium::decode::<Visit>(Some(envelope.as_bytes())).map_err(|it| it.to_string());
    [
        ("Parquet", of_file(&parquet_source(["a"]), file(&[row], None))),
        ("Avro", (of_avro, std::iter::from_fn(|| doubts.take()).collect())),
        ("CSV", of_file(&csv::source::<Visit>(["a"]), table.into())),
        ("JSON", of_file(&json::source::<Visit>(["a"]), object.to_string().into())),
        ("Debezium", (change.map(|it| it.unwrap().row().clone()), String::new())),
    ]
}

/// A row with these columns.
macro_rules! row {
    ($($name:ident: $type:ty = $value:expr),*) => {{
        #[derive(Serialize, Deserialize)]
        #[allow(non_snake_case, reason = "other programs have named the columns")]
        struct Row { $($name: $type),* }
        outcomes(Row { $($name: $value),* })
    }};
}

const MICROS: i64 = 1_795_161_600_123_000;

#[test]
fn what_is_unambiguous_is_read_without_a_warning() {
    let visit = Visit { id: 1, user_id: Some(7), at: Some(EventTime(MICROS)) };
    for (number, outcomes) in [
        row!(ID: i64 = 1, USER_ID: i64 = 7, At: i64 = MICROS),
        row!(id: i32 = 1, userId: Option<i64> = Some(7), at: EventTime = EventTime(MICROS)),
        row!(id: i64 = 1, userId: i64 = 8, user_id: i64 = 7, at: i64 = MICROS),
        row!(id: f32 = 1.0, user_id: Option<f64> = Some(7.0), at: i64 = MICROS),
    ]
    .into_iter()
    .enumerate()
    {
        for (format, outcome) in outcomes {
            assert_eq!(outcome, (Ok(visit.clone()), String::new()), "{format}, case {number}");
        }
    }
}

#[test]
fn a_float_that_is_not_certain_to_be_an_integer_is_refused() {
    for float in [7.5, 1e300] {
        for (format, (found, _)) in row!(id: f64 = float) {
            assert!(found.is_err(), "{format} has {found:?} for {float}");
        }
    }
}

#[test]
fn a_time_in_another_unit_is_refused() {
    for number in [20_777, MICROS / 1_000_000, MICROS / 1_000, -400_000_000_000, MICROS * 1_000] {
        for (format, (found, _)) in row!(id: i64 = 1, user_id: i64 = 7, at: i64 = number) {
            let said = found.expect_err(format);
            assert!(
                said.contains(&number.to_string()) && said.contains("unit"),
                "{format}: {said}"
            );
        }
    }
}

#[test]
fn an_optional_field_without_a_column_is_told() {
    // In JSON, a missing key is a way to write null.
    for (format, (found, said)) in &row!(id: i64 = 1, customer: i64 = 7, at: i64 = MICROS)[..3] {
        assert!(found.is_ok() && said.contains("user_id"), "{format}: {found:?}, {said}");
    }
}

#[test]
fn the_rules_of_names_also_hold_inside_a_column() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(rename_all = "UPPERCASE")]
    struct Written {
        id: i64,
        user_id: i64,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Day<T> {
        visits: Vec<Option<T>>,
    }
    let (plan, mut value) = (Typed::of::<Day<Written>>().unwrap().plan(), Vec::new());
    encode(&plan, &Day { visits: vec![Some(Written { id: 1, user_id: 7 })] }, &mut value);
    let expected = Day { visits: vec![Some(Visit { id: 1, user_id: Some(7), at: None })] };
    assert_eq!(gear_connectors::internal::avro::decode(&plan, &value, false), Ok(expected));
    assert_eq!(plan.lacking::<Day<Visit>>(), ["visits.at"]);
}
