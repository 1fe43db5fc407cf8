//! Columns as warehouses and data frames expect them.

use serde::Deserializer;

use super::*;

fn from_millis<'de, D: Deserializer<'de>>(from: D) -> Result<EventTime, D::Error> {
    i64::deserialize(from).map(EventTime::from_millis)
}

fn from_day<'de, D: Deserializer<'de>>(from: D) -> Result<EventTime, D::Error> {
    format!("{}T00:00:00Z", String::deserialize(from)?).parse().map_err(serde::de::Error::custom)
}

fn perhaps_day<'de, D: Deserializer<'de>>(from: D) -> Result<Option<EventTime>, D::Error> {
    String::deserialize(from).map(|text| format!("{text}T00:00:00Z").parse().ok())
}

#[test]
fn columns_are_what_a_type_writes_whatever_it_reads() {
    #[derive(Clone, Debug, Serialize, Deserialize, Record)]
    struct Click {
        #[serde(deserialize_with = "from_millis", rename(deserialize = "ts"))]
        at: EventTime,
        #[serde(deserialize_with = "perhaps_day")]
        born: Option<EventTime>,
        #[serde(skip_deserializing)]
        score: u32,
    }
    #[derive(Clone, Debug, Serialize, Deserialize, Record)]
    struct Visit {
        #[serde(deserialize_with = "from_day")]
        day: EventTime,
        clicks: Vec<Click>,
    }
    let fields = [
        ("at", Typed::Time),
        ("born", Typed::Optional(Typed::Time.into())),
        ("score", Typed::Long),
    ];
    let click = Typed::Record("Click".into(), fields.map(|it| (it.0.into(), it.1)).into());
    assert_eq!(Typed::written::<Click>(), Ok(click.clone()));
    let fields = vec![("day".into(), Typed::Time), ("clicks".into(), Typed::List(click.into()))];
    assert_eq!(Typed::written::<Visit>(), Ok(Typed::Record("Visit".into(), fields)));
    assert_eq!(Typed::written::<Order>(), Typed::of::<Order>());
}

#[test]
fn a_column_is_left_to_its_folder_only_if_it_can_be_read_back() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
    struct Sale {
        price: String,
        shop: String,
        month: Option<u8>,
        at: EventTime,
    }
    let mut typed = Typed::written::<Sale>().unwrap();
    typed.declare("price", "decimal(12, 2)").unwrap();
    let null = "__HIVE_DEFAULT_PARTITION__";
    for (folder, shop, month, omitted) in [
        ("month=03/shop=a%2Fb", "a/b", Some(3), &["shop", "month"][..]),
        (&format!("shop={null}/month={null}"), "", None, &["shop", "month"]),
        ("shop=north/month=0/at=1970-01-01", "North", None, &[]),
    ] {
        let sale = Sale { price: "1.50".into(), shop: shop.into(), month, at: EventTime(7) };
        let (path, mut row, disk) = (format!("in/{folder}/a"), Vec::new(), &mut ModelDisk::new(0));
        encode(&typed.plan(), &sale, &mut row);
        assert_eq!(hive::redundant(&typed, &path, &[&row]), omitted);
        disk.put(&path, sink::ParquetFiles.file(&typed, &path, None, &[], &[&row]).unwrap());
        assert_eq!(read_from(&parquet_source(["in"]), disk, 9), Ok(vec![sale]));
    }
}

#[test]
fn floats_have_statistics_in_the_order_that_all_readers_know() {
    use parquet::basic::ColumnOrder;
    use parquet::file::metadata::ParquetMetaDataReader;
    use parquet::file::statistics::Statistics;

    let rows = [(7_u8, f64::NAN, 0.5_f32), (8, 2.5, 1.0), (9, -1.0, 0.0)];
    let file = bytes::Bytes::from(file(&rows, None));
    let footer = ParquetMetaDataReader::new().parse_and_finish(&file).unwrap();
    let orders = footer.file_metadata().column_orders().unwrap();
    assert!(orders.iter().all(|it| matches!(it, ColumnOrder::TYPE_DEFINED_ORDER(_))), "{orders:?}");
    let Some(Statistics::Double(bounds)) = footer.row_group(0).column(1).statistics() else {
        panic!("the column has no statistics");
    };
    assert_eq!((bounds.min_opt(), bounds.max_opt()), (Some(&-1.0), Some(&2.5)));
}

#[test]
fn a_folder_of_duckdb_for_null_is_null_unless_the_field_is_a_text() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Record)]
    struct Sale {
        value: u8,
        month: Option<u8>,
        shop: Option<String>,
    }
    let mut disk = ModelDisk::new(0);
    disk.put("in/month=NULL/shop=NULL/a", file(&[7_u8], None));
    let source = parquet_source::<Sale>(["in"]);
    let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&[Partition::new(&names[0])], cx).unwrap();
    while reader.advance(cx).unwrap() != Advance::Record {}
    assert_eq!(reader.current().1, Sale { value: 7, month: None, shop: Some("NULL".into()) });
    assert!(reader.notice().is_some_and(|it| it.contains("`shop` gets the text `NULL`")));
    assert_eq!(reader.notice(), None);
}

#[test]
fn a_file_that_is_replaced_by_one_of_the_same_length_has_changed() {
    for folder in ["in", "s3://bucket/in"] {
        let (mut disk, path) = (ModelDisk::new(0), format!("{folder}/a"));
        disk.put(&path, file(&[1_u8], None));
        let source = parquet_source::<u8>([folder]);
        let (names, mut reader) = (source.partitions(&mut disk).unwrap(), source.source());
        let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
        reader.open(&[Partition::new(&names[0])], cx).unwrap();
        while reader.advance(cx).unwrap() != Advance::End {}
        let read = reader.positions();
        assert_eq!(source.changed(&read, WallTime(0), &mut disk), Ok(None));

        disk.put(&path, file(&[2_u8], None));
        let changed = source.changed(&read, WallTime(0), &mut disk);
        assert_eq!(changed, Ok(Some(format!("{path} has changed"))));
        disk.put(&format!("{folder}/b"), file(&[3_u8], None));
        assert_eq!(source.added(&read, WallTime(0), &mut disk), Ok(Vec::new()));
    }
}
