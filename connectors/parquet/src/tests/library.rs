//! The crate `parquet` reads our pages and writes them again, in each of its encodings. Both files
//! must have the same rows and the same statistics.

use ::parquet::basic::{Encoding, Type as Physical};
use ::parquet::column::reader::ColumnReader;
use ::parquet::column::writer::ColumnWriter;
use ::parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use ::parquet::file::page_index::column_index::ColumnIndexMetaData;
use ::parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use ::parquet::file::reader::{FileReader as _, SerializedFileReader};
use ::parquet::file::statistics::Statistics;
use ::parquet::file::writer::SerializedFileWriter;
use bytes::Bytes;
use gear_connectors::internal::BlockEncoder as _;

use super::*;

/// With the fields of `Order`, it has each kind of column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
struct Sale {
    order: Order,
    small: i32,
    note: Option<String>,
    price: String,
    total: Option<String>,
    huge: String,
    uuid: String,
}

fn sale() -> impl Strategy<Value = Sale> {
    // Few values, so that some columns keep their dictionaries.
    let note = prop::option::of("(a{64}|xä{32}|\u{10ffff}{17}|)[a\u{7f}é\u{d7ff}]{0,3}");
    let decimal = |whole: i64| format!("{whole}.25");
    (order(), -2..3, note, any::<(i16, Option<i32>, i64, u8)>()).prop_map(
        move |(order, small, note, (price, total, huge, first))| Sale {
            order,
            small,
            note,
            price: decimal(price.into()),
            total: total.map(|it| decimal(it.into())),
            huge: decimal(huge),
            uuid: format!("{first:02x}000000-0000-4000-8000-000000000000"),
        },
    )
}

/// A file whose first blocks have `block_rows` each. The delivery encodes the other rows.
fn staged_file<T: Serialize>(typed: &Typed, records: &[T], block_rows: usize) -> Bytes {
    let (plan, mut rows) = (typed.plan(), vec![Vec::new(); records.len()]);
    records.iter().zip(&mut rows).for_each(|(record, row)| encode(&plan, record, row));
    let rows = Vec::from_iter(rows.iter().map(Vec::as_slice));
    let (mut encoder, whole) = (write::encoder(typed).unwrap(), rows.chunks_exact(block_rows));
    let blocks = Vec::from_iter(whole.clone().map(|rows| {
        let mut block = Vec::new();
        encoder.encode(rows, &mut block).map(|()| block).unwrap()
    }));
    let blocks = Vec::from_iter(blocks.iter().map(Vec::as_slice));
    let decoded = sink::ParquetFiles.rows_of(typed, &blocks).unwrap();
    assert_eq!(decoded.len(), blocks.len() * block_rows);
    sink::ParquetFiles.file(typed, "", None, &blocks, whole.remainder()).unwrap().into()
}

fn footer(file: &Bytes) -> ParquetMetaData {
    let reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional);
    reader.parse_and_finish(file).unwrap()
}

/// The same file as the crate writes it, with pages of this many rows.
fn rewritten(file: &Bytes, properties: WriterPropertiesBuilder, page_rows: usize) -> Bytes {
    let reader = SerializedFileReader::new(file.clone()).unwrap();
    let schema = reader.metadata().file_metadata().schema_descr().root_schema_ptr();
    let properties = properties.set_data_page_row_count_limit(page_rows).build().into();
    let mut out = SerializedFileWriter::new(Vec::new(), schema, properties).unwrap();
    let (from, mut to) = (reader.get_row_group(0).unwrap(), out.next_row_group().unwrap());
    for index in 0..from.num_columns() {
        let mut column = to.next_column().unwrap().unwrap();
        macro_rules! copy {
            ($($reader:ident $writer:ident)*) => {
                match (from.get_column_reader(index).unwrap(), column.untyped()) {
                    $((ColumnReader::$reader(mut from), ColumnWriter::$writer(to)) => loop {
                        let (mut definitions, mut repetitions, mut values) = Default::default();
                        let (defined, repeated) = (Some(&mut definitions), Some(&mut repetitions));
                        let read = from.read_records(page_rows, defined, repeated, &mut values);
                        if read.unwrap().0 == 0 {
                            break;
                        }
                        let [defined, repeated] = [&*definitions, &*repetitions]
                            .map(|it| Some(it).filter(|it| !it.is_empty()));
                        to.write_batch(&values, defined, repeated).unwrap();
                    })*
                    _ => unreachable!(),
                }
            };
        }
        copy! {
            BoolColumnReader BoolColumnWriter Int32ColumnReader Int32ColumnWriter
            Int64ColumnReader Int64ColumnWriter FloatColumnReader FloatColumnWriter
            DoubleColumnReader DoubleColumnWriter ByteArrayColumnReader ByteArrayColumnWriter
            FixedLenByteArrayColumnReader FixedLenByteArrayColumnWriter
        }
        column.close().unwrap();
    }
    to.close().unwrap();
    out.into_inner().unwrap().into()
}

/// Gives each column the first of these encodings that it can have.
fn encoded(footer: &ParquetMetaData, encodings: &[Encoding]) -> WriterPropertiesBuilder {
    let mut properties = WriterProperties::builder().set_dictionary_enabled(encodings.is_empty());
    for column in footer.file_metadata().schema_descr().columns() {
        use Physical::{BOOLEAN, BYTE_ARRAY, DOUBLE, FIXED_LEN_BYTE_ARRAY, FLOAT, INT32, INT64};
        let physical = column.physical_type();
        let fits = |encoding: &&Encoding| match encoding {
            Encoding::RLE => physical == BOOLEAN,
            Encoding::DELTA_BINARY_PACKED => matches!(physical, INT32 | INT64),
            Encoding::DELTA_LENGTH_BYTE_ARRAY => physical == BYTE_ARRAY,
            Encoding::DELTA_BYTE_ARRAY => matches!(physical, BYTE_ARRAY | FIXED_LEN_BYTE_ARRAY),
            Encoding::ALP => matches!(physical, FLOAT | DOUBLE),
            Encoding::BYTE_STREAM_SPLIT => !matches!(physical, BOOLEAN | BYTE_ARRAY),
            _ => true,
        };
        if let Some(encoding) = encodings.iter().find(fits) {
            properties = properties.set_column_encoding(column.path().clone(), *encoding);
        }
    }
    properties
}

const ENCODINGS: [&[Encoding]; 4] = [
    &[],
    &[Encoding::PLAIN],
    &[Encoding::RLE, Encoding::DELTA_BINARY_PACKED, Encoding::DELTA_BYTE_ARRAY, Encoding::ALP],
    &[Encoding::BYTE_STREAM_SPLIT, Encoding::DELTA_LENGTH_BYTE_ARRAY],
];

fn summary(statistics: &Statistics) -> impl PartialEq + std::fmt::Debug {
    let bounds = (statistics.min_bytes_opt(), statistics.max_bytes_opt());
    (bounds, statistics.null_count_opt())
}

/// The index without the histograms of levels, which we do not write.
fn page_bounds(index: &ColumnIndexMetaData) -> String {
    macro_rules! bounds {
        ($($kind:ident)*) => {
            match index {
                $(ColumnIndexMetaData::$kind(it) => {
                    format!("{:?}", Vec::from_iter(it.min_values_iter().zip(it.max_values_iter())))
                })*
                _ => unreachable!(),
            }
        };
    }
    let bounds = bounds!(BOOLEAN INT32 INT64 BYTE_ARRAY FIXED_LEN_BYTE_ARRAY);
    // The crate orders pages by their texts before it cuts these.
    let is_text = matches!(index, ColumnIndexMetaData::BYTE_ARRAY(_));
    let order = index.get_boundary_order().filter(|_| !is_text);
    format!("{bounds} {:?} {order:?}", index.null_counts())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_library_finds_the_same_rows_and_statistics(
        sales in prop::collection::vec(sale(), 1..40),
        block_rows in 1_usize..20,
        version in prop::sample::select(&[WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0]),
    ) {
        let mut typed = Typed::of::<Sale>().unwrap();
        let decimals = [("price", 9), ("total", 18), ("huge", 30)];
        for (field, precision) in decimals {
            typed.declare(field, &format!("decimal({precision}, 2)")).unwrap();
        }
        typed.declare("uuid", "uuid").unwrap();
        let file = staged_file(&typed, &sales, block_rows);
        let ours = footer(&file);
        prop_assert_eq!(&read::<Sale>(&file, 7).unwrap(), &sales);
        for encodings in ENCODINGS {
            let other = encoded(&ours, encodings).set_writer_version(version);
            let other = rewritten(&file, other, block_rows);
            prop_assert_eq!(&read::<Sale>(&other, 99).unwrap(), &sales);
        }
        let theirs = footer(&rewritten(&file, WriterProperties::builder(), block_rows));
        // The crate orders the zeros of floats in another way.
        let is_float = |kind| matches!(kind, Physical::FLOAT | Physical::DOUBLE);
        let columns = ours.row_group(0).columns().iter().enumerate();
        for (index, _) in columns.filter(|it| !is_float(it.1.column_type())) {
            let [ours, theirs] = [&ours, &theirs].map(|footer| {
                let pages = footer.page_index().unwrap();
                let locations = pages.offset_index(0, index).unwrap().page_locations();
                let first_rows = Vec::from_iter(locations.iter().map(|it| it.first_row_index));
                let statistics = footer.row_group(0).column(index).statistics().unwrap();
                let bounds = page_bounds(pages.column_index(0, index).unwrap());
                (summary(statistics), first_rows, bounds)
            });
            prop_assert_eq!(ours, theirs);
        }
    }
}

#[test]
fn long_columns_are_read_in_steps_in_each_encoding() {
    type Row = (i64, Option<String>, Vec<i32>, f64, bool);
    let row = |id: i64| -> Row {
        let list = (0..if id == 1_023 { 2_500 } else { id % 3 }).map(|it| (id * it) as i32);
        (
            id * id,
            (id % 7 > 1).then(|| format!("é{}", id / 2)),
            list.collect(),
            id as f64,
            id % 9 > 0,
        )
    };
    let rows = Vec::from_iter((0..3_000).map(row));
    let file = staged_file(&Typed::of::<Row>().unwrap(), &rows, 700);
    let files = ENCODINGS.map(|it| rewritten(&file, encoded(&footer(&file), it), 1_300));
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Read {
        f0: i64,
        f1: Option<String>,
        f2: Vec<i32>,
        f3: f64,
        f4: bool,
    }
    for file in files.iter().chain([&file]) {
        let found = read::<Read>(file, 1_700).unwrap().into_iter();
        assert!(found.map(|it| (it.f0, it.f1, it.f2, it.f3, it.f4)).eq(rows.iter().cloned()));
    }
}

#[test]
fn bounds_of_floats_have_both_zeros_and_no_nan() {
    let bounds = |floats: &[f64]| {
        let footer = footer(&staged_file(&Typed::Double, floats, 2));
        let Some(Statistics::Double(it)) = footer.row_group(0).column(0).statistics() else {
            panic!("{footer:?}")
        };
        let has_index = footer.page_index().and_then(|it| it.column_index(0, 0)).is_some();
        format!("{:?} {:?} {:?} {has_index}", it.min_opt(), it.max_opt(), it.nan_count_opt())
    };
    assert_eq!(bounds(&[0.0, f64::NAN, 2.0]), "Some(-0.0) Some(2.0) Some(1) true");
    assert_eq!(bounds(&[-0.0, -1.0, -f64::NAN]), "Some(-1.0) Some(0.0) Some(1) false");
    assert_eq!(bounds(&[f64::NAN]), "None None Some(1) false");
}

#[test]
fn files_are_at_most_a_tenth_larger_than_those_of_the_library() {
    let mut random = SplitMix(3);
    let row = |id: u64| {
        let (user, name) = (random.below(1 << 20), format!("customer {}", random.below(30_000)));
        (id, id % 10_007, user, name, (id / 20_000) as u8, id.is_multiple_of(11).then_some(0.5))
    };
    let rows = Vec::from_iter((0..100_000).map(row));
    let ours = Bytes::from(file(&rows, None));
    let snappy = WriterProperties::builder().set_compression(::parquet::basic::Compression::SNAPPY);
    let theirs = rewritten(&ours, snappy, 20_000);
    assert!(ours.len() < theirs.len() / 10 * 11, "{} and {}", ours.len(), theirs.len());
}

#[test]
fn a_text_is_refused_that_is_utf8_only_together_with_the_next_one() {
    let (typed, halves) = (Typed::Text, [&b"\x02\xc3"[..], b"\x02\xa4"]);
    let file = sink::ParquetFiles.file(&typed, "", None, &[], &halves).unwrap().into();
    for encodings in ENCODINGS {
        let file = rewritten(&file, encoded(&footer(&file), encodings), 9);
        assert!(read::<String>(&file, 9).unwrap_err().contains("row 1 of row group 1"));
    }
}
