//! The quick way over cells gives what the whole row gives.

use std::fmt::Debug;

use gear_connectors::formats::Decodable;
use gear_connectors::internal::Arena;
use gear_connectors::model::ModelDisk;
use gear_core::api::Record;
use gear_core::time::EventTime;
use parquet::data_type::ByteArrayType;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use proptest::prelude::*;
use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use super::file;
use crate::file::{Pause, Position, Range};

const PATH: &str = "in/shop=7/a.parquet";

/// Calls `check` at each row.
fn each_row<T: Deserialize<'static>>(file: &[u8], mut check: impl FnMut(&Range)) {
    let disk = &mut ModelDisk::new(0);
    disk.put(PATH, file);
    let mut range = Range::new(
        PATH.to_owned(),
        Some(0),
        file::ReadOptions { assumes_utc: true, time_column: None },
    );
    let at = &mut Position { len: file.len() as u64, ..Position::default() };
    loop {
        match range.advance::<T>(at, disk) {
            Ok(()) => check(&range),
            Err(Pause::Busy) => {}
            Err(_) => return,
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
struct Row<T> {
    value: T,
    other: Option<u8>,
}

fn agrees<T: DeserializeOwned + Debug>(file: &[u8]) {
    each_row::<Row<T>>(file, |range| {
        let arena = Arena::default();
        if let Some(quickly) = range.record_by_cells::<Row<T>>(arena.lender()) {
            let wholly = range.whole_record::<Row<T>>(arena.lender()).unwrap();
            assert_eq!(format!("{quickly:?}"), format!("{wholly:?}"));
        }
    });
}

fn agrees_for_all_types<S: Serialize + DeserializeOwned>(values: Vec<S>) {
    let rows: Vec<_> = values.into_iter().map(|value| Row { value, other: Some(1) }).collect();
    let file = file(&rows, None);
    macro_rules! types {
        ($($type:ty),*) => {$(agrees::<$type>(&file); agrees::<Option<$type>>(&file);)*};
    }
    types!(u8, i64, u64, f32, f64, bool, char, String, EventTime, Vec<u8>, serde_json::Value);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn any_column_gives_any_type_the_same_value(
        numbers in prop::collection::vec((any::<i64>(), 0..64_u32), 1..8),
        texts in prop::collection::vec(prop::option::of("|a|é|7|2026-11-20T08:00:00Z"), 1..8),
    ) {
        let numbers = || numbers.iter().map(|(number, shift)| number >> shift);
        agrees_for_all_types(numbers().collect());
        agrees_for_all_types(numbers().map(|it| it as u64).collect());
        agrees_for_all_types(numbers().map(|it| (it % 3 != 0).then_some(it as i32)).collect());
        agrees_for_all_types(numbers().map(|it| it as f64 / 2.0).collect());
        agrees_for_all_types(numbers().map(|it| it as f32).collect());
        agrees_for_all_types(numbers().map(|it| it % 2 == 0).collect());
        agrees_for_all_types(numbers().map(EventTime).collect());
        agrees_for_all_types(numbers().map(|it| vec![it as i16; 2]).collect());
        agrees_for_all_types(texts);
    }
}

#[test]
fn the_columns_of_other_programs_take_the_quick_way_and_lend_their_texts() {
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Sample<'a> {
        shop: u8,
        id: u32,
        big: u64,
        name: Option<&'a str>,
        at: EventTime,
        local: i64,
        date: &'a str,
        price: f64,
        sizes: Vec<Vec<i8>>,
    }
    fn is_decodable<T: Decodable>() {}
    is_decodable::<Sample<'_>>();
    for file in [
        &include_bytes!("../samples/pyarrow.parquet")[..],
        include_bytes!("../samples/delta.parquet"),
        include_bytes!("../samples/spark.parquet"),
        include_bytes!("../samples/duckdb.parquet"),
    ] {
        let mut id = 0;
        each_row::<Sample<'_>>(file, |range| {
            let arena = Arena::default();
            let sample: Sample<'_> = range.record_by_cells(arena.lender()).unwrap();
            let name = (id % 3 != 0).then(|| format!("näme {id}"));
            assert_eq!((sample.name, sample.date), (name.as_deref(), "1969-12-31"));
            assert_eq!(
                (sample.shop, sample.id, sample.big),
                (7, 4_000_000_000 + id, !u64::from(id))
            );
            assert_eq!(range.whole_record(arena.lender()), Ok(sample));
            id += 1;
        });
        assert_eq!(id, 40);
    }
}

#[test]
fn texts_are_lent_after_their_dictionary_has_become_too_large() {
    let text = |number: usize| format!("text {number}");
    let schema = parse_message_type("message row { required binary value (STRING); }").unwrap();
    let small = WriterProperties::builder().set_dictionary_page_size_limit(100).build();
    let mut file = SerializedFileWriter::new(Vec::new(), schema.into(), small.into()).unwrap();
    let mut group = file.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let texts: Vec<_> = (0..3_000).map(|number| text(number).into_bytes().into()).collect();
    column.typed::<ByteArrayType>().write_batch(&texts, None, None).unwrap();
    column.close().and_then(|()| group.close()).unwrap();
    let mut count = 0;
    each_row::<Row<&str>>(&file.into_inner().unwrap(), |range| {
        let arena = Arena::default();
        let row: Row<&str> = range.record_by_cells(arena.lender()).unwrap();
        assert_eq!(row.value, text(count));
        count += 1;
    });
    assert_eq!(count, 3_000);
}

#[test]
fn a_decoder_that_a_person_has_written_gets_its_columns_by_name() {
    /// As in GeoJSON, a sequence has the longitude first.
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Record)]
    struct Point {
        lat: u8,
        lon: u8,
    }
    impl<'de> Deserialize<'de> for Point {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_struct("Point", &["lat", "lon"], Self::default())
        }
    }
    impl<'de> Visitor<'de> for Point {
        type Value = Self;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a point")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self, A::Error> {
            let mut next = || seq.next_element().map(Option::unwrap);
            Ok(Self { lon: next()?, lat: next()? })
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
            while let Some((key, value)) = map.next_entry::<String, u8>()? {
                *(if key == "lat" { &mut self.lat } else { &mut self.lon }) = value;
            }
            Ok(self)
        }
    }
    let points = vec![Point { lat: 52, lon: 13 }];
    assert_eq!(super::read::<Point>(&file(&points, None), 9), Ok(points));
}
