//! Upserts without servers. Files and row groups are tiny here, so that each test has several.

mod expiry;
mod history;
pub(crate) mod lake;
mod partitions;
mod seeded;

use std::cell::Cell;
use std::collections::BTreeMap;

use gear_connectors::formats::debezium::Change;
use gear_connectors::kit::{Failure, Writer as _};
use gear_core::api::Record;
use gear_core::time::EventTime;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::lake::{Lake, wait};
use super::Bug;
use crate::commit::{Mark, Transactions, random};
use crate::entry::{PATH_ID, POSITION_DELETES};
use crate::metadata::Metadata;
use crate::target::{Sealed, Target};
use crate::tests::is_full;
use crate::{Table, UpsertWriter, rest};

thread_local!(pub(crate) static BUG: Cell<Option<Bug>> = const { Cell::new(None) });

#[derive(Clone, Debug, Serialize, Deserialize, Record)]
struct Item {
    name: String,
    id: i64,
}

fn item(id: i64, name: &str) -> Item {
    Item { name: name.into(), id }
}

fn inserts(ids: impl IntoIterator<Item = i64>, name: &str) -> Vec<Change<Item>> {
    ids.into_iter().map(|id| Change::Insert(item(id, name))).collect()
}

fn table(key: &[&str]) -> Table {
    rest("http://localhost").table("a.b").key(key.iter().copied())
}

fn items() -> UpsertWriter<Change<Item>> {
    table(&["id"]).apply::<Item>().into_writer().unwrap()
}

/// As in the kit, what is appended for a refused record stays.
fn stage<T: Record>(writer: &UpsertWriter<T>, records: &[T::View<'_>]) -> Vec<u8> {
    let mut staged = Vec::new();
    for refused in records.iter().filter_map(|it| writer.encode(it, &mut staged).err()) {
        assert_eq!(refused.clone().keep_output(), refused);
    }
    staged
}

fn try_deliver<T: Record>(
    lake: &Lake,
    writer: &UpsertWriter<T>,
    records: &[T::View<'_>],
) -> Result<(), Failure> {
    wait(deliver_as(&random().to_string(), lake, &writer.target, writer, records))
}

/// Delivers the first batch of a start. `writer` may be of an earlier version than `target`.
async fn deliver_as<T: Record>(
    start: &str,
    catalog: &impl Transactions,
    target: &Target,
    writer: &UpsertWriter<T>,
    records: &[T::View<'_>],
) -> Result<(), Failure> {
    let mark = &Mark::new(start.into(), 1, None);
    let (layout, staged) = (&writer.layout(), &stage(writer, records));
    target.deliver_to(catalog, Sealed { mark, uuid: Some("u"), layout, staged }, None).await
}

#[track_caller]
fn deliver<T: Record>(lake: &Lake, writer: &UpsertWriter<T>, records: &[T::View<'_>]) {
    try_deliver(lake, writer, records).unwrap();
    assert_eq!(writer.take_warnings(), [""; 0]);
}

#[test]
fn the_last_change_of_a_key_counts_also_if_it_repeats_an_insert_or_changes_the_key() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    deliver(&lake, &writer, &[inserts(1..5, "a"), inserts([1, 1], "b")].concat());
    let changes = [
        Change::Update { old: Some(item(2, "a")), new: item(7, "moved") },
        Change::Update { old: None, new: item(3, "c") },
        Change::Delete(item(3, "")),
        Change::Delete(item(4, "")),
        Change::Insert(item(4, "back")),
        Change::Delete(item(99, "")),
    ];
    deliver(&lake, &writer, &changes);
    assert_eq!(
        lake.lines(),
        [r#"{name: "b", id: 1}"#, r#"{name: "back", id: 4}"#, r#"{name: "moved", id: 7}"#]
    );
    deliver(&lake, &writer, &[1, 4, 7].map(|id| Change::Delete(item(id, ""))));
    assert!(lake.entries().is_empty());
}

#[test]
fn rows_that_exchange_their_keys_give_one_warning_unless_the_lost_one_comes_again() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    let moved =
        |from, to, name| Change::Update { old: Some(item(from, name)), new: item(to, name) };
    let exchange = |then| [moved(1, 2, "a"), moved(2, 1, "b"), then, Change::Insert(item(3, "c"))];
    deliver(&lake, &writer, &exchange(moved(2, 2, "a")));
    assert_eq!(lake.lines().len(), 3);
    for warnings in [1, 0] {
        try_deliver(&lake, &writer, &exchange(Change::Delete(item(4, "")))).unwrap();
        let said = writer.take_warnings();
        assert!(said.len() == warnings && said.iter().all(|it| it.contains("key `id` of `a.b`")));
    }
}

#[test]
fn a_batch_that_a_release_has_staged_is_delivered() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/released/1bc25d99");
    let read = |part| std::fs::read(format!("{folder}/upserts.{part}")).unwrap();
    let (writer, lake) = (items(), Lake::new(&items().target));
    deliver(&lake, &writer, &inserts(1..4, "old"));
    let mark = &Mark::new("released".into(), 1, None);
    let sealed = Sealed { mark, uuid: Some("u"), layout: &read("layout"), staged: &read("batch") };
    wait(writer.target.deliver_to(&lake, sealed, None)).unwrap();
    assert_eq!(
        lake.lines(),
        [r#"{name: "changed", id: 1}"#, r#"{name: "moved", id: -7}"#, r#"{name: "new", id: 4}"#]
    );
}

#[test]
fn a_value_that_does_not_fit_deletes_its_key_and_an_old_row_needs_only_its_key() {
    let writer =
        table(&["id"]).column("name", "decimal(5, 2)").apply::<Item>().into_writer().unwrap();
    let lake = Lake::new(&writer.target);
    deliver(&lake, &writer, &inserts(1..6, "1.5"));
    let changes = [
        Change::Update { old: Some(item(1, "1.5")), new: item(1, "NaN") },
        Change::Update { old: Some(item(2, "1.5")), new: item(3, "1000") },
        Change::Delete(item(4, "")),
        Change::Update { old: Some(item(5, "NaN")), new: item(6, "2") },
    ];
    let refused = changes.each_ref().map(|it| writer.encode(it, &mut Vec::new()).is_err());
    assert_eq!(refused, [true, true, false, false]);
    deliver(&lake, &writer, &changes);
    assert_eq!(lake.lines(), ["{name: 2.00, id: 6}"]);
}

#[test]
fn keys_of_each_type_find_their_rows() {
    type Row = (Option<i64>, bool, String, EventTime);
    type Text = fn(i64) -> String;
    let kinds: [(&str, Text); 6] = [
        // Parquet cuts its bounds after 64 bytes.
        ("", |n| format!("{}{n}", "é".repeat(40))),
        ("", |n| "\0".repeat((n + 15) as usize)),
        ("uuid", |n| format!("{:02x}000000-0000-4000-8000-000000000000", n as u8)),
        ("date", |n| format!("{}-01-01", 1970 + n)),
        ("decimal(4, 2)", |n| format!("{n}.28")),
        ("decimal(30, 2)", |n| format!("{n}{}", "0".repeat(20))),
    ];
    for ((kind, text), key) in kinds
        .into_iter()
        .flat_map(|it| [(it, &["f2"][..]), (it, &["f3", "f2"]), (it, &["f1", "f2"])])
    {
        let table = if kind.is_empty() { table(key) } else { table(key).column("f2", kind) };
        let writer = table.apply::<Row>().into_writer().unwrap();
        let lake = Lake::new(&writer.target);
        let row = |n: i64| (Some(n), n % 2 == 0, text(n), EventTime(n % 3));
        deliver(&lake, &writer, &Vec::from_iter((-15..15).map(row).map(Change::Insert)));
        for (gone, left) in [(-15..-14, 29), (14..15, 28), (-5..5, 18), (-14..14, 0)] {
            deliver(&lake, &writer, &Vec::from_iter(gone.map(row).map(Change::Delete)));
            assert_eq!(lake.scan().len(), left, "{kind} {key:?}");
        }
    }
}

#[test]
fn a_change_reads_only_files_that_can_have_its_key_and_each_has_its_own_deletes() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    deliver(&lake, &writer, &inserts(0..10, "a"));
    std::fs::remove_file(&lake.entries()[0].data_file.file_path).unwrap();
    deliver(&lake, &writer, &inserts((10..20).chain([-1]), "a"));
    let second = lake.entries().remove(0).data_file.file_path;
    for id in [-1, 19] {
        deliver(&lake, &writer, &[Change::Delete(item(id, ""))]);
    }
    let deletes = lake.entries().into_iter().map(|it| it.data_file);
    let [file] = &Vec::from_iter(deletes.filter(|it| it.content == POSITION_DELETES))[..] else {
        panic!()
    };
    assert_eq!((file.record_count, file.bounds(PATH_ID)), (2, Some([second.as_bytes(); 2])));
    assert!(try_deliver(&lake, &writer, &inserts([9], "b")).is_err());
}

#[test]
fn files_manifests_and_deleted_rows_stay_few() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    for batch in 0..60 {
        deliver(&lake, &writer, &inserts([batch * 7 % 50, batch * 13 % 50], "a"));
        let rows: usize =
            lake.metadata().present().unwrap().summary["total-records"].parse().unwrap();
        assert!(lake.entries().len() <= 10 && lake.manifests().len() <= 6 && rows < 72, "{batch}");
    }
    assert_eq!(lake.scan().len(), 50);
}

#[test]
fn rows_keep_their_values_when_columns_are_renamed_widened_moved_dropped_and_added() {
    #[derive(Clone, Debug, Serialize, Deserialize, Record)]
    struct Wide {
        gone: i32,
        id: i32,
        price: String,
        size: Option<f32>,
        lines: Vec<Option<Item>>,
        tags: BTreeMap<String, Vec<i32>>,
    }
    #[derive(Clone, Debug, Serialize, Deserialize, Record)]
    struct Narrow {
        id: i32,
    }
    let old =
        table(&["id"]).column("price", "decimal(4, 2)").upsert::<Wide>().into_writer().unwrap();
    let wide = |id| {
        let tags = [("a".into(), vec![]), ("b".into(), vec![1, 2])].into();
        let lines = vec![None, Some(item(7, "x"))];
        Wide { gone: 5, id, price: "-1.5".into(), size: Some(0.5), lines, tags }
    };
    let lake = Lake::new(&old.target);
    deliver(&lake, &old, &[wide(-1), wide(2), wide(3)]);
    lake.alter(|columns| {
        columns[0]["id"] = json!(50);
        (columns[1]["name"], columns[1]["type"]) = (json!("key"), json!("long"));
        (columns[2]["type"], columns[3]["type"]) = (json!("decimal(30, 2)"), json!("double"));
        columns[4]["type"]["element"]["fields"][0]["name"] = json!("title");
        columns.iter_mut().for_each(|it| it["required"] = json!(false));
        columns.swap(1, 3);
    });
    let new = table(&["id"]).clear_other_columns().apply::<Narrow>().into_writer().unwrap();
    deliver(&lake, &new, &[Change::Delete(Narrow { id: -1 }), Change::Insert(Narrow { id: 3 })]);
    let rest = r#"lines: [null, {title: "x", id: 7}], tags: {"a" -> [], "b" -> [1, 2]}}"#;
    let kept = format!("{{gone: null, size: 0.5, price: -1.50, key: 2, {rest}");
    assert_eq!(lake.lines(), [&kept, "{key: 3}"]);
    deliver(&lake, &old, &[wide(3)]);
    assert_eq!(lake.lines(), [format!("{{gone: 5, key: 3, price: -1.50, size: 0.5, {rest}"), kept]);

    // A batch of the old version still waits when a column is dropped.
    lake.alter(|columns| _ = columns.split_off(4));
    let (mark, staged) = (&Mark::new("old".into(), 1, None), &stage(&old, &[wide(2)]));
    let sealed = Sealed { mark, uuid: None, layout: &old.layout(), staged };
    wait(new.target.deliver_to(&lake, sealed, None)).unwrap();
    assert_eq!(lake.lines()[0], "{gone: 5, key: 2, price: -1.50, size: 0.5}");
    assert!(lake.scan().len() == 2 && new.take_warnings()[0].contains("`tags`"));
}

#[test]
fn a_waiting_batch_gives_no_advice_to_add_a_field_that_the_job_has_now() {
    let old = table(&["f0"]).upsert::<(i64, i64)>().into_writer().unwrap();
    let new = table(&["f0"]).upsert::<(i64, i64, Option<i64>)>().into_writer().unwrap();
    let lake = Lake::new(&new.target);
    wait(deliver_as("old", &lake, &new.target, &old, &[(1, 2)])).unwrap();
    assert_eq!((lake.scan().len(), new.take_warnings()), (1, vec![]));
}

#[test]
fn an_imported_file_is_read_by_the_name_mapping_and_may_have_null_or_repeated_keys() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    lake.alter(|columns| columns[1]["required"] = json!(false));
    let rows = [Some(1), None, Some(2), Some(1), Some(2)].map(|id| (id, "old".to_owned()));
    lake.edit("append", lake.store(&[], &rows), [].into());
    let said = try_deliver(&lake, &writer, &inserts([1], "new")).unwrap_err().to_string();
    assert!(said.contains("no name mapping"), "{said}");
    let mapping = json!([{"field-id": 2, "names": ["f0"]}, {"field-id": 1, "names": ["f1"]}]);
    lake.table.borrow_mut()["properties"]["schema.name-mapping.default"] =
        mapping.to_string().into();
    deliver(&lake, &writer, &inserts([1], "new"));
    let line = |(name, id)| format!("{{name: \"{name}\", id: {id}}}");
    assert_eq!(lake.lines(), [("new", "1"), ("old", "2"), ("old", "2"), ("old", "null")].map(line));
}

#[test]
fn a_nested_column_that_is_added_while_the_job_runs_is_not_set_to_null_unasked() {
    let writer = table(&["f0"]).upsert::<(i64, Vec<Item>)>().into_writer().unwrap();
    let (lake, rows) = (Lake::new(&writer.target), [(1, vec![item(2, "a")])]);
    deliver(&lake, &writer, &rows);
    let note = json!({"id": 9, "name": "note", "required": false, "type": "string"});
    lake.alter(|all| all[1]["type"]["element"]["fields"].as_array_mut().unwrap().push(note));
    let refusal = try_deliver(&lake, &writer, &rows).unwrap_err();
    assert!(refusal.is_final() && refusal.to_string().contains("set `f1.note` to null"));
    let clears = table(&["f0"]).clear_other_columns().upsert::<(i64, Vec<Item>)>();
    deliver(&lake, &clears.into_writer().unwrap(), &rows);
}

#[test]
fn a_table_that_is_dropped_or_replaced_during_a_delivery_gets_no_commit_and_stops_the_job() {
    /// After this many loads, the table has another UUID or is gone.
    struct Replaced<'a>(&'a Lake, Cell<i32>, Option<&'a str>);
    impl Transactions for Replaced<'_> {
        async fn find(&self) -> Result<Option<Metadata>, Failure> {
            let uuid = if self.1.replace(self.1.get() - 1) > 0 { Some("u") } else { self.2 };
            self.0.table.borrow_mut()["table-uuid"] = json!(uuid);
            Ok(uuid.map(|_| self.0.metadata()))
        }

        async fn commit(&self, change: &serde_json::Value) -> Result<bool, Failure> {
            assert_eq!(self.0.metadata().table_uuid, "u");
            self.0.commit(change).await
        }
    }
    for (uuid, loads) in [Some("new"), None].into_iter().flat_map(|it| [(it, 1), (it, 2), (it, 3)])
    {
        let (writer, lake) = (items(), Lake::new(&items().target));
        deliver(&lake, &writer, &inserts([1, 2], "a"));
        let (catalog, rows) = (Replaced(&lake, loads.into(), uuid), inserts([1], "b"));
        let deliver = || deliver_as("w", &catalog, &writer.target, &writer, &rows);
        let stop = (0..2).find_map(|_| wait(deliver()).err().filter(Failure::is_final)).unwrap();
        assert!(stop.to_string().contains("only later changes"), "{stop}");
    }
}

#[test]
fn a_failed_compaction_only_warns() {
    let writer = table(&["id"]).clear_other_columns().apply::<Item>().into_writer().unwrap();
    let lake = Lake::new(&writer.target);
    deliver(&lake, &writer, &inserts([1, 2], "a"));
    lake.alter(|all| all.push(json!({"id": 9, "name": "t", "required": false, "type": "time"})));
    try_deliver(&lake, &writer, &inserts([1], "b")).unwrap();
    assert!(writer.take_warnings()[0].contains("was not compacted") && lake.scan().len() == 2);
}

#[test]
fn a_wrong_key_stops_the_job_before_it_asks_the_catalog() {
    for (table, says) in [
        (table(&[]), "`.key([\"id\"])`"),
        (table(&["id"]), "the key has `id`"),
        (table(&["f0", "f1"]), "`f1` is an `Option`"),
        (table(&["f2"]), "`f2` is a float"),
        (table(&["f3"]), "`f3` is nested"),
    ] {
        let writer = table.upsert::<(i32, Option<i32>, f64, Item)>().into_writer().unwrap();
        let failure = wait(writer.check()).unwrap_err();
        assert!(failure.is_final() && failure.to_string().contains(says), "{failure}");
    }
}

#[test]
fn a_table_whose_rows_cannot_be_replaced_stops_the_job_and_stays_as_it_is() {
    fn add(lake: &Lake, content: i32, format: &str) {
        let mut file = lake.store(&[1, 2], &[item(1, "")]);
        (file.content, file.file_format) = (content, format.into());
        lake.edit("overwrite", file, [].into());
    }
    fn set(lake: &Lake, place: &str, value: serde_json::Value) {
        *lake.table.borrow_mut().pointer_mut(place).unwrap() = json!([value]);
    }
    type Harm = fn(&Lake);
    let harms: [(Harm, &str); 5] = [
        (|lake| lake.table.borrow_mut()["table-uuid"] = json!("new"), "only later changes"),
        (|lake| [0, 2].into_iter().for_each(|it| add(lake, it, "PARQUET")), "has equality deletes"),
        (|lake| add(lake, 0, "ORC"), "not Parquet"),
        (|lake| set(lake, "/schemas/0/identifier-field-ids", json!(1)), "identifier fields `name`"),
        (|lake| lake.repartition(2, "day"), "cannot partition by `day`"),
    ];
    for (harm, says) in harms {
        let lake = Lake::new(&items().target);
        harm(&lake);
        let before = lake.table.clone();
        let failure = try_deliver(&lake, &items(), &inserts([1], "a")).unwrap_err();
        assert!(failure.is_final() && failure.to_string().contains(says), "{failure}");
        assert_eq!(lake.table, before);
    }
}

#[test]
fn equality_deletes_that_apply_to_no_file_are_dropped() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    let mut deletes = lake.store(&[1, 2], &[item(1, "")]);
    deletes.content = crate::entry::EQUALITY_DELETES;
    lake.edit("overwrite", deletes, [].into());
    lake.edit("replace", lake.store(&[1, 2], &[item(1, "rewritten")]), [].into());
    deliver(&lake, &writer, &inserts([2], "new"));
    assert_eq!(lake.lines(), [r#"{name: "new", id: 2}"#, r#"{name: "rewritten", id: 1}"#]);
    assert_eq!(lake.metadata().present().unwrap().summary["total-equality-deletes"], "0");
}

#[test]
fn a_damaged_file_causes_no_panic_and_one_that_is_cut_off_no_commit() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    deliver(&lake, &writer, &inserts(0..12, "a"));
    deliver(&lake, &writer, &inserts([3], "b"));
    let (before, files) =
        (lake.table.borrow().clone(), lake.entries().into_iter().map(|it| it.data_file.file_path));
    for path in files.chain(lake.manifests().into_iter().map(|it| it.manifest_path)) {
        let whole = std::fs::read(&path).unwrap();
        let store = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            super::file_ends::forget(&path);
        };
        for at in (0..whole.len()).rev().take(1_000).step_by(if is_full() { 1 } else { 97 }) {
            store(&whole[..at]);
            let said = try_deliver(&lake, &items(), &inserts(2..9, "c")).unwrap_err().to_string();
            assert!(said.contains(&path) && *lake.table.borrow() == before, "{said}");
            store(&[&whole[..at], &[!whole[at]], &whole[at + 1..]].concat());
            let _ = try_deliver(&lake, &items(), &inserts(2..9, "c"));
            lake.table.replace(before.clone());
        }
        store(&whole);
    }
}
