//! Upserts into tables with partitions.

use std::collections::BTreeSet;

use gear_connectors::internal::avro::Typed;

use super::*;
use crate::entry::DATA;
use crate::scalar::Scalar;

#[test]
fn a_row_moves_between_partitions_of_each_type_and_its_delete_needs_only_the_key() {
    type Row = (i64, Option<EventTime>, Option<String>, bool);
    let new = || table(&["f0"]);
    for table in [
        new().by_day("f1"),
        new().by_value("f1").by_value("f3"),
        new().by_value("f2"),
        new().column("f2", "decimal(20, 2)").by_value("f2"),
        new().column("f1", "date").by_value("f1").by_bucket("f0", 2),
    ] {
        let writer = table.apply::<Row>().into_writer().unwrap();
        let lake = Lake::new(&writer.target);
        let row = |id, day: Option<i64>| {
            let at = day.map(|day| EventTime::from_seconds(day * 86_400));
            (id, at, day.map(|day| format!("{day}.5")), day.is_some())
        };
        deliver(
            &lake,
            &writer,
            &Vec::from_iter((0..20).map(|id| Change::Insert(row(id, Some(-1))))),
        );
        for day in [None, Some(3), Some(-1)] {
            deliver(&lake, &writer, &[Change::Update { old: None, new: row(7, day) }]);
            assert_eq!(lake.scan().len(), 20);
        }
        deliver(&lake, &writer, &[7, 8].map(|id| Change::Delete(row(id, None))));
        assert_eq!(lake.scan().len(), 18);
    }
}

#[test]
fn a_compaction_keeps_partitions_apart_and_leaves_their_single_files_alone() {
    let writer = table(&["id"]).by_value("name").apply::<Item>().into_writer().unwrap();
    let lake = Lake::new(&writer.target);
    let files = || BTreeSet::from_iter(lake.entries().into_iter().map(|it| it.data_file.file_path));
    deliver(&lake, &writer, &Vec::from_iter((-9..0).flat_map(|id| inserts([id], &id.to_string()))));
    let single = files();
    for id in 0..12 {
        deliver(&lake, &writer, &[inserts([id], "a"), inserts([100 + id], "b")].concat());
    }
    assert!(files().is_superset(&single) && files().len() <= 9 + 2 * 4, "{:?}", files());
    let entries = lake.entries();
    for ((path, _), row) in lake.scan() {
        let file = entries.iter().map(|it| &it.data_file).find(|it| it.file_path == path).unwrap();
        let name = parquet::record::RowAccessor::get_string(&row, 0).unwrap();
        let found = (file.content, file.partition.get(0, &Typed::Text));
        assert_eq!(found, (DATA, Some(Scalar::Bytes(name.as_bytes()))));
    }
}

#[test]
fn rows_of_an_earlier_spec_are_replaced_although_its_column_is_gone() {
    let old = table(&["f0"]).by_value("f1").upsert::<(i64, i32)>().into_writer().unwrap();
    let lake = Lake::new(&old.target);
    deliver(&lake, &old, &Vec::from_iter((0..9).map(|id| (id, 5))));
    lake.repartition(1, "bucket[2]");
    lake.alter(|columns| (columns[1]["id"], columns[1]["required"]) = (json!(9), json!(false)));
    deliver(&lake, &old, &[(3, 6)]);
    assert!(lake.scan().len() == 9 && lake.lines().contains(&"{f0: 3, f1: 6}".to_owned()));
}
