//! What the statistics of a file say about its unread rows.

use std::sync::Arc;

use parquet::data_type::{Int64Type, Int96, Int96Type};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::*;

#[derive(Clone, Debug, Serialize, Deserialize, Record)]
struct Timed {
    at: Option<EventTime>,
}

#[derive(Clone, Debug, Serialize, Deserialize, Record)]
struct Counted {
    at: i64,
}

struct NoSamples;

impl<T: Record> Samples<T> for NoSamples {
    fn take(&mut self, _: u32, _: Meta, _: T::View<'_>) -> bool {
        panic!("statistics need no rows")
    }
}

/// A file of the library with one column, and a row group for each list.
fn groups(column: &str, statistics: EnabledStatistics, groups: &[&[i64]]) -> Vec<u8> {
    let schema = Arc::new(parse_message_type(&format!("message m {{ {column}; }}")).unwrap());
    let properties = WriterProperties::builder().set_statistics_enabled(statistics).build();
    let mut file = SerializedFileWriter::new(Vec::new(), schema, properties.into()).unwrap();
    for values in groups {
        let mut group = file.next_row_group().unwrap();
        let mut chunk = group.next_column().unwrap().unwrap();
        if column.contains("int96") {
            let day = |day: &i64| Int96::from(vec![0, 0, 2_440_588 + *day as u32]);
            let days = Vec::from_iter(values.iter().map(day));
            chunk.typed::<Int96Type>().write_batch(&days, None, None).unwrap();
        } else {
            chunk.typed::<Int64Type>().write_batch(values, None, None).unwrap();
        }
        chunk.close().and_then(|()| group.close()).unwrap();
    }
    file.into_inner().unwrap()
}

/// The earliest time in microseconds after the probe and after each row, and the warning.
fn promises<T: Owned + DeserializeOwned>(
    source: &ParquetSource<T>,
    file: Vec<u8>,
) -> (Vec<Option<i64>>, Option<String>) {
    let mut disk = ModelDisk::new(0);
    disk.put("in/a", file);
    let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&[Partition::new(&names[0])], cx).unwrap();
    assert_eq!(reader.probe(0, &mut NoSamples, cx), Probed::Done);
    let (mut found, warning) = (vec![reader.earliest(0)], reader.notice());
    loop {
        match reader.advance(cx).unwrap() {
            Advance::Record => found.push(reader.earliest(0)),
            Advance::End => break,
            _ => {}
        }
    }
    (found.into_iter().map(|it| it.map(|at| at.0)).collect(), warning)
}

fn timed(name: &str) -> ParquetSource<Timed> {
    parquet_source(["in"]).assume_utc().time_column(name)
}

#[test]
fn the_earliest_time_is_that_of_all_row_groups_that_are_left_in_each_unit() {
    let rows: [&[i64]; 4] = [&[2_000, -1_001], &[9_000], &[4_000, 3_000], &[8_000]];
    let left = [-1_001_i64, -1_001, -1_001, 3_000, 3_000, 3_000, 8_000];
    for (unit, times, by) in
        [("MILLIS,true", 1_000, 1), ("MICROS,false", 1, 1), ("NANOS,true", 1, 1_000)]
    {
        let column = format!("required int64 AT (TIMESTAMP({unit}))");
        let found = promises(&timed("at"), groups(&column, EnabledStatistics::Chunk, &rows));
        assert_eq!(
            found,
            (left.map(|it| Some((it * times).div_euclid(by))).into(), None),
            "{unit}"
        );
    }
    let source = parquet_source::<Counted>(["in"]).time_column_with("at", EventTime::from_seconds);
    let (found, _) = promises(&source, groups("required int64 at", EnabledStatistics::Page, &rows));
    assert_eq!(found, left.map(|it| Some(it * 1_000_000)));
}

#[test]
fn nulls_do_not_count_in_the_files_of_the_sink() {
    let rows = [None, Some(7), Some(5)].map(|at| Timed { at: at.map(EventTime) });
    assert_eq!(promises(&timed("at"), file(&rows, None)), (vec![Some(5); 4], None));
}

#[test]
fn a_file_without_usable_statistics_promises_nothing_and_says_why() {
    let (micros, with) = ("required int64 at (TIMESTAMP(MICROS,true))", EnabledStatistics::Chunk);
    for (name, column, statistics, says) in [
        ("at", micros, EnabledStatistics::None, "it has no statistics"),
        ("at", "required int96 at", with, "`INT96`"),
        ("time", micros, with, "no such column"),
        ("at", "required int64 at", with, "`.time_column_with(..)`"),
    ] {
        let (found, warning) = promises(&timed(name), groups(column, statistics, &[&[5], &[6]]));
        assert!(found.iter().all(|it| it.is_none_or(|at| at == i64::MIN)), "{found:?}");
        assert!(warning.as_ref().is_some_and(|it| it.contains(says)), "{warning:?}");
    }
}

#[test]
fn files_that_overlap_in_time_are_read_in_turn_unless_their_row_groups_are_tiny() {
    for (rows, expected) in [(3_000, &[0, 1, 0, 1][..]), (3, &[0, 1])] {
        let mut disk = ModelDisk::new(0);
        for (name, first) in [("in/a", 0), ("in/b", 1)] {
            let group = |group: i64| Vec::from_iter(group * rows..(group + 1) * rows);
            let both: [&[i64]; 2] = [&group(first), &group(first + 2)];
            disk.put(name, groups("required int64 at", EnabledStatistics::Chunk, &both));
        }
        let source = parquet_source::<Counted>(["in"]).time_column_with("at", EventTime);
        let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
        let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
        reader.open(&Vec::from_iter(names.iter().map(|it| Partition::new(it))), cx).unwrap();
        let (mut earliest, mut read) = ([EventTime(0), EventTime(rows)], Vec::new());
        loop {
            for (partition, known) in (0..).zip(&mut earliest) {
                *known = reader.earliest(partition).unwrap_or(*known);
            }
            let order = if earliest[0] < earliest[1] { [0, 1] } else { [1, 0] };
            reader.set_order(ReadOrder::first(&order));
            match reader.advance(cx).unwrap() {
                Advance::Record => read.push(reader.current().0.partition),
                Advance::End => break,
                _ => {}
            }
        }
        assert_eq!(read.len() as i64, 4 * rows);
        read.dedup();
        assert_eq!(read, expected);
    }
}
