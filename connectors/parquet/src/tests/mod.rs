//! Round trips, files of other programs (see `samples/make`), and damaged files.

mod cells;
mod follow;
mod library;
mod rules;
mod staging;
mod time_column;
mod warehouse;

use std::collections::BTreeMap;

use gear_connectors::internal::{Compression, RowFiles as _, SplitMix};
use gear_connectors::model::ModelDisk;
use gear_core::api::Owned;
use gear_core::api::record::Meta;
use gear_core::api::source::{
    Advance, Partition, Probed, ReadOrder, Samples, Source as _, SourceConnector as _,
    SourceContext,
};
use gear_core::time::{EventTime, Time, WallTime};
use proptest::prelude::*;
use serde::de::DeserializeOwned;

use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
struct Line {
    sku: Option<String>,
    sizes: Vec<Option<i16>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
enum State {
    Open,
    Paid,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
struct Order {
    #[serde(rename = "order id", alias = "id", alias = "zid")]
    id: u64,
    at: EventTime,
    state: State,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lines: Vec<Line>,
    tags: BTreeMap<String, Option<(bool, f32, f64)>>,
    blob: Option<Vec<u8>>,
}

fn order() -> impl Strategy<Value = Order> {
    let line = any::<(Option<String>, Vec<Option<i16>>)>();
    let lines = prop::collection::vec(line.prop_map(|(sku, sizes)| Line { sku, sizes }), 0..3);
    let tags = prop::collection::btree_map(".{0,3}", any::<Option<(bool, f32, f64)>>(), 0..3);
    (any::<(u64, i64, bool, Option<Vec<u8>>)>(), lines, tags).prop_map(|(plain, lines, tags)| {
        let (id, at, is_paid, blob) = plain;
        let state = if is_paid { State::Paid } else { State::Open };
        Order { id, at: EventTime(at), state, lines, tags, blob }
    })
}

fn file<T: Serialize + DeserializeOwned>(
    records: &[T],
    compression: Option<Compression>,
) -> Vec<u8> {
    let typed = Typed::of::<T>().unwrap();
    let (plan, mut rows) = (typed.plan(), vec![Vec::new(); records.len()]);
    records.iter().zip(&mut rows).for_each(|(record, row)| encode(&plan, record, row));
    let rows: Vec<&[u8]> = rows.iter().map(Vec::as_slice).collect();
    sink::ParquetFiles.file(&typed, "", compression, &[], &rows).unwrap()
}

/// Reads all records, and starts again from the positions after each `stride` of them. A record
/// that is refused is an error too.
fn read_from<T: Owned + DeserializeOwned>(
    source: &ParquetSource<T>,
    disk: &mut ModelDisk,
    stride: usize,
) -> Result<Vec<T>, String> {
    let names = source.partitions(disk).map_err(|error| error.to_string())?;
    let (mut found, mut saved) = (Vec::new(), names.iter().map(|it| Partition::new(it)).collect());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: disk };
    loop {
        let (mut reader, until) = (source.source(), found.len().saturating_add(stride));
        reader.open(Vec::as_slice(&saved), cx)?;
        while found.len() < until {
            match reader.advance(cx)? {
                Advance::Record => found.push(reader.current().1),
                Advance::Malformed { reason, .. } => return Err(reason),
                Advance::End => return Ok(found),
                _ => {}
            }
        }
        saved = reader.positions();
    }
}

fn read<T: Owned + DeserializeOwned>(file: &[u8], stride: usize) -> Result<Vec<T>, String> {
    let mut disk = ModelDisk::new(0);
    disk.put("in/shop=7/day=2026%2F11/a.parquet", file);
    read_from(&parquet_source(["in"]), &mut disk, stride)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn what_is_written_is_read_back(
        orders in prop::collection::vec(order(), 0..8),
        compression in prop::sample::select(
            &[None, Some(Compression::Gzip), Some(Compression::Zstd)],
        ),
        stride in 1_usize..9,
    ) {
        prop_assert_eq!(read::<Order>(&file(&orders, compression), stride), Ok(orders));
    }
}

#[test]
fn plain_columns_are_read_whether_or_not_the_type_takes_their_values_at_once() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
    enum Size {
        Large,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
    struct Plain {
        at: Option<EventTime>,
        page: Option<String>,
        id: i32,
        size: Option<Size>,
    }
    // The first enum makes the source change its way in the middle of a row group.
    let plain = |id: i32| Plain {
        at: (id % 2 == 0).then_some(EventTime(id.into())),
        page: (id % 3 == 0).then(|| id.to_string()),
        id,
        size: (id > 1_500 && id % 5 == 0).then_some(Size::Large),
    };
    let rows: Vec<_> = (0..2_500).map(plain).collect();
    for stride in [700, usize::MAX] {
        assert_eq!(read::<Plain>(&file(&rows, None), stride).as_ref(), Ok(&rows));
    }
}

#[test]
fn fields_get_their_own_columns_in_any_order() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
    struct Written {
        a: i64,
        b: i64,
        c: Option<i64>,
    }
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Reversed {
        c: Option<i64>,
        #[serde(skip)]
        own: i64,
        a: i64,
    }
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Renamed {
        #[serde(alias = "b")]
        z: i64,
        a: i64,
    }
    let file = file(&[Written { a: 1, b: 2, c: None }, Written { a: 4, b: 5, c: Some(6) }], None);
    let reversed = [Reversed { c: None, own: 0, a: 1 }, Reversed { c: Some(6), own: 0, a: 4 }];
    assert_eq!(read(&file, 9), Ok(reversed.to_vec()));
    assert_eq!(read(&file, 9), Ok(vec![Renamed { z: 2, a: 1 }, Renamed { z: 5, a: 4 }]));
}

#[test]
fn only_a_column_whose_values_repeat_gets_a_dictionary() {
    let rows = (0..200_000).map(|id: i64| (id, id % 5_000, (id < 500).then(|| "x".repeat(2_000))));
    let file = bytes::Bytes::from(file(&rows.collect::<Vec<_>>(), None));
    let footer = ::parquet::file::metadata::ParquetMetaDataReader::new().parse_and_finish(&file);
    let columns = footer.unwrap().row_group(0).columns().to_vec();
    let found: Vec<_> = columns.iter().map(|it| it.dictionary_page_offset().is_some()).collect();
    assert_eq!(found, [false, true, true]);
}

#[test]
fn a_restart_goes_on_at_its_row_and_refuses_another_file() {
    let numbers: Vec<u64> = (0..5_000).collect();
    for stride in [1_023, 1_024, 2_500] {
        assert_eq!(read(&file(&numbers, None), stride).as_ref(), Ok(&numbers));
    }
    let (source, mut disk) = (parquet_source::<u64>(["a"]), ModelDisk::new(0));
    disk.put("a", file(&[1_u64], None));
    let (mut reader, names) = (source.source(), source.partitions(&mut disk).unwrap());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&[Partition::new(&names[0])], cx).unwrap();
    while reader.advance(cx) != Ok(Advance::Record) {}
    disk.put("a", file(&[2_u64], None));
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    let mut next = source.source();
    next.open(&reader.positions(), cx).unwrap();
    assert!(next.advance(cx).unwrap_err().contains("has changed"));
}

#[test]
fn files_are_scanned_without_being_read_and_are_then_read_in_the_order_of_the_engine() {
    struct Lowest(u64, usize);
    impl Samples<u64> for Lowest {
        fn take(&mut self, _: u32, _: Meta, number: u64) -> bool {
            *self = Self(self.0.min(number), self.1 + 1);
            true
        }
    }
    let mut disk = ModelDisk::new(0);
    for (name, first) in [("in/a", 20_000_u64), ("in/b", 10_000), ("in/c", 0)] {
        disk.put(name, file(&Vec::from_iter((first..first + 10_000).rev()), None));
    }
    let source = parquet_source::<u64>(["in"]);
    let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&Vec::from_iter(names.iter().map(|it| Partition::new(it))), cx).unwrap();
    let mut lowest = Lowest(u64::MAX, 0);
    while reader.scan(1, &mut lowest, cx) != Probed::Done {}
    assert_eq!((lowest.0, lowest.1), (10_000, 10_000));

    // Each part ends when the reader has this many records, waits, or has no more.
    let mut read = |order: ReadOrder<'_>, most: usize| {
        assert!(reader.set_order(order));
        let mut found = Vec::new();
        while found.len() < most {
            match reader.advance(cx).unwrap() {
                Advance::Record => found.push(reader.current().1),
                Advance::Wait(until) if until > Time::ZERO => break,
                Advance::End => return (found, true),
                _ => {}
            }
        }
        (found, false)
    };
    let down = |range: std::ops::Range<u64>| Vec::from_iter(range.rev());
    assert_eq!(read(ReadOrder::first(&[]), 1_500), (down(28_500..30_000), false));
    assert_eq!(read(ReadOrder::only(&[]), 1), (Vec::new(), false));
    assert_eq!(read(ReadOrder::only(&[2]), usize::MAX), (down(0..10_000), false));
    let rest = [down(10_000..20_000), down(20_000..28_500)].concat();
    assert_eq!(read(ReadOrder::first(&[2, 1]), usize::MAX), (rest, true));
}

#[test]
fn a_type_without_a_schema_is_told_by_its_field() {
    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the schemas are asked for")]
    enum Event {
        Start,
        Stop(u8),
    }
    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the schemas are asked for")]
    struct Tree<T> {
        inner: Option<T>,
    }
    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the schemas are asked for")]
    struct Node(Vec<Self>);
    #[derive(Deserialize)]
    #[expect(dead_code, reason = "only the schemas are asked for")]
    struct Flat {
        #[serde(flatten)]
        line: Line,
    }
    for (found, says) in [
        (
            Typed::of::<Tree<Tree<Event>>>(),
            "`inner.inner` is an enum whose variant `Stop` has data",
        ),
        (Typed::of::<Tree<BTreeMap<u8, u8>>>(), "`inner` is a map whose keys are not texts"),
        (Typed::of::<Tree<serde_json::Value>>(), "`inner` can be any value"),
        (Typed::of::<Node>(), "it contains itself"),
        (Typed::of::<Flat>(), "`flatten`"),
    ] {
        assert!(found.as_ref().is_err_and(|it| it.contains(says)), "{found:?}");
    }
}

const SAMPLES: [&[u8]; 4] = [
    include_bytes!("../samples/pyarrow.parquet"),
    include_bytes!("../samples/delta.parquet"),
    include_bytes!("../samples/spark.parquet"),
    include_bytes!("../samples/duckdb.parquet"),
];

#[derive(Clone, Debug, PartialEq, Deserialize, Record)]
struct Sample {
    id: u32,
    big: u64,
    name: Option<String>,
    at: EventTime,
    date: String,
    price: String,
    sizes: Vec<Vec<i8>>,
    tags: BTreeMap<String, f64>,
    home: Option<Line>,
    shop: u16,
    day: String,
}

#[test]
fn files_of_other_programs_keep_their_values() {
    let expected = |id: u32| Sample {
        id: 4_000_000_000 + id,
        big: u64::MAX - u64::from(id),
        name: (!id.is_multiple_of(3)).then(|| format!("n\u{e4}me {id}")),
        at: EventTime::from_millis(1_795_161_600_123 + i64::from(id)),
        date: "1969-12-31".into(),
        price: format!("-{id}.05"),
        sizes: vec![vec![1; id as usize % 3]; id as usize % 4],
        tags: (0..id % 3).map(|key| (key.to_string(), 0.5)).collect(),
        home: id.is_multiple_of(2).then(|| Line { sku: None, sizes: vec![None, Some(2)] }),
        shop: 7,
        day: "2026/11".into(),
    };
    for file in SAMPLES {
        assert_eq!(read(file, 17), Ok((0..40).map(expected).collect()));
    }
}

#[test]
fn a_type_that_does_not_fit_is_told_by_its_column() {
    #[derive(Clone, Debug, Deserialize, Record)]
    struct Lacking {
        id: u64,
        #[serde(default)]
        count: u64,
        prize: String,
    }
    #[derive(Clone, Debug, Deserialize, Record)]
    struct Narrow {
        id: u8,
    }
    #[derive(Clone, Debug, Deserialize, Record)]
    struct Local {
        local: EventTime,
    }
    let file = SAMPLES[0];
    assert!(read::<Lacking>(file, 9).unwrap_err().contains("no column `prize`, but id, big"));
    assert!(read::<Narrow>(file, 9).unwrap_err().contains("row 1 of row group 1"));
    assert!(read::<Narrow>(file, 9).unwrap_err().contains("the column `id`"));
    assert!(read::<Local>(file, 9).unwrap_err().contains(".assume_utc()"));
    let mut disk = ModelDisk::new(0);
    disk.put("a", file);
    let found = read_from(&parquet_source::<Local>(["a"]).assume_utc(), &mut disk, 99).unwrap();
    assert_eq!(found[0].local, EventTime::from_seconds(86_400));
}

#[test]
fn a_file_that_is_cut_off_or_lies_is_refused_by_name() {
    let mut random = SplitMix(7);
    for file in SAMPLES {
        for len in [1, 7, 8, file.len() / 2, file.len() - 1] {
            let refused = read::<Sample>(&file[..len], usize::MAX).unwrap_err();
            assert!(refused.contains("a.parquet` cannot be read: it is damaged"), "{refused}");
        }
        for _ in 0..150 {
            let (mut file, at) = (file.to_vec(), random.below(file.len() as u64 - 5) as usize);
            // The largest number of Thrift, or one wrong byte.
            match random.below(2) {
                0 => file[at..at + 5].copy_from_slice(b"\xfe\xff\xff\xff\x0f"),
                _ => file[at] = random.next() as u8,
            }
            let found = read::<Sample>(&file, usize::MAX);
            assert!(found.as_ref().map_or_else(|it| it.contains("a.parquet"), |it| it.len() <= 40));
        }
    }
}

#[test]
fn narrow_floats_empty_files_and_dates_in_folders_are_read() {
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Row {
        half: f64,
        day: EventTime,
    }
    let mut disk = ModelDisk::new(0);
    for folder in ["day=2026-11-20", "DAY=20261120", "day=2026-11-20 00%3A00%3A00"] {
        disk.put(&format!("in/{folder}/a"), &include_bytes!("../samples/half.parquet")[..]);
    }
    disk.put("in/empty", file::<u8>(&[], None));
    let row = Row { half: -1.5, day: "2026-11-20T00:00:00Z".parse().unwrap() };
    assert_eq!(read_from(&parquet_source(["in"]).assume_utc(), &mut disk, 9), Ok(vec![row; 3]));
}

#[test]
fn a_flipped_bit_in_a_page_with_a_checksum_is_noticed() {
    let mut file = include_bytes!("../samples/half.parquet").to_vec();
    let value = file.windows(2).position(|it| it == half::f16::from_f32(-1.5).to_le_bytes());
    assert_eq!(read::<f32>(&file, 9), Ok(vec![-1.5]));
    file[value.unwrap()] ^= 1;
    assert!(read::<f32>(&file, 9).unwrap_err().contains("damaged"));
}

#[test]
fn the_folder_of_a_table_is_not_read_as_plain_files() {
    for (log, data, pattern) in [
        ("t/_delta_log/0.json", "t/day=1/a", "t"),
        ("t/_delta_log/0.json", "t/day=1/a", "t/day=1/*"),
        ("t/metadata/1-a.metadata.json", "t/data/day=1/a", "t/data"),
        ("t/.hoodie/hoodie.properties", "t/2026/11/a", "t/"),
        ("t/_spark_metadata/9.compact", "t/day=1/a", "t"),
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(log, &b"{}"[..]);
        disk.put(data, file(&[7_u8], None));
        let source = || parquet_source::<u8>([pattern]);
        let said = read_from(&source(), &mut disk, 9).unwrap_err();
        assert!(said.contains("it is a table of"), "{said}");
        for source in [source().as_plain_files(), parquet_source([data])] {
            assert_eq!(read_from(&source, &mut disk, 9), Ok(vec![7]));
        }
    }
}

#[test]
fn an_offset_of_zero_means_that_a_column_has_no_dictionary() {
    use ::parquet::file::metadata::{ParquetMetaDataReader, ParquetMetaDataWriter};

    let mut file = include_bytes!("../samples/half.parquet").to_vec();
    let footer = ParquetMetaDataReader::new().parse_and_finish(&bytes::Bytes::from(file.clone()));
    let mut footer = footer.unwrap().into_builder();
    let mut group = footer.take_row_groups().remove(0);
    let column = group.column(0).clone().into_builder().set_dictionary_page_offset(Some(0));
    group.columns_mut()[0] = column.build().unwrap();
    ParquetMetaDataWriter::new(&mut file, &footer.add_row_group(group).build()).finish().unwrap();
    assert_eq!(read::<f32>(&file, 9), Ok(vec![-1.5]));
}

#[test]
fn a_field_of_another_type_in_the_place_of_a_bloom_filter_is_skipped() {
    use ::parquet::file::metadata::{ParquetMetaDataReader, ParquetMetaDataWriter};

    let mut file = include_bytes!("../samples/half.parquet").to_vec();
    let footer = ParquetMetaDataReader::new().parse_and_finish(&bytes::Bytes::from(file.clone()));
    let mut footer = footer.unwrap().into_builder();
    let mut group = footer.take_row_groups().remove(0);
    let column = group.column(0).clone().into_builder().set_bloom_filter_length(Some(i32::MIN));
    group.columns_mut()[0] = column.build().unwrap();
    ParquetMetaDataWriter::new(&mut file, &footer.add_row_group(group).build()).finish().unwrap();
    // The integer becomes a list of one struct, as Dremio writes it.
    let at = file.windows(5).position(|it| it == b"\xff\xff\xff\xff\x0f").unwrap();
    file[at - 1] += 4;
    file[at..at + 5].copy_from_slice(b"\x1c\x15\xff\x0f\0");
    assert_eq!(read::<f32>(&file, 9), Ok(vec![-1.5]));
}

#[test]
fn a_group_in_an_old_list_is_its_item_by_the_rules_of_the_format() {
    use gear_connectors::internal::avro::Part;

    for (group, field, item) in [
        ("list", "required int32 n", "int"),
        ("other_tuple", "required int32 n", "int"),
        ("a_tuple", "required int32 n", "record"),
        ("list", "repeated int32 n", "record"),
    ] {
        let list = format!("required group a (LIST) {{ repeated group {group} {{ {field}; }} }}");
        let schema =
            ::parquet::schema::parser::parse_message_type(&format!("message m {{{list}}}"));
        let made = assembly::Assembly::new::<serde_json::Value>(&schema.unwrap(), "", false);
        let plan = made.unwrap().plan;
        let Part::Array(items) = plan.part(plan.whole()) else { panic!("{plan:?}") };
        assert_eq!(plan.part(*items).kind(), item, "{list}");
    }
}

#[test]
fn levels_whose_order_of_bits_is_unknown_are_refused() {
    let lines = [Line { sku: None, sizes: Vec::new() }];
    let mut bytes = file(&lines, None);
    assert_eq!(read::<Line>(&bytes, usize::MAX).unwrap(), lines);
    // In the header of a page, both kinds of levels have the encoding 3, in Thrift's zigzag form.
    let at = bytes.windows(4).position(|it| it == b"\x15\x06\x15\x06").unwrap();
    bytes[at + 1] = 8;
    assert!(read::<Line>(&bytes, usize::MAX).unwrap_err().contains("`BIT_PACKED`"));
}
