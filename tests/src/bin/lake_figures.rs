//! Measures Parquet beside a plain program with the same library, and Avro with a registry beside a
//! fixed schema.
//!
//! `tests/peers/run formats` builds it as a user builds a job, and starts a broker.
//!
//! Both sides have two threads, and take turns. A figure is the median of the rounds' ratios.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use clap::Parser;
use gear_node::RuntimeOptions;
use gear_node::core::dsl::Settings;
use gear_node::prelude::*;
use parquet::basic::Compression;
use parquet::column::reader::get_typed_column_reader;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader as _, RowGroupReader, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;

const THREADS: u64 = 2;
/// The rows of a row group that the plain program writes, and those that it reads at once.
const GROUP_ROWS: u64 = 300_000;
const READ_ROWS: usize = 1_024;
const PARQUET: &str =
    "message schema { required int64 id; required int64 at (TIMESTAMP(MICROS, true));
    required int64 user; required double price; required binary page (STRING);
    required binary agent (STRING); }";
const AVRO: &str = r#"{"type": "record", "name": "Click", "fields": [{"name": "id", "type": "long"},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
    {"name": "user", "type": "long"}, {"name": "price", "type": "double"},
    {"name": "page", "type": "string"}, {"name": "agent", "type": "string"}]}"#;
const AGENTS: [&str; 2] =
    ["Mozilla/5.0 (X11; Linux x86_64) Firefox", "Mozilla/5.0 (iPhone; CPU OS 19) Safari"];

#[derive(Debug, Parser)]
struct Arguments {
    /// Brokers with an empty topic `avro`; without them Avro is left out
    #[arg(long, value_name = "HOST:PORT")]
    brokers: Option<String>,

    /// Records of about 100 bytes
    #[arg(long, value_name = "N", default_value_t = 6_000_000)]
    records: u64,

    /// Rounds
    #[arg(long, value_name = "N", default_value_t = 5)]
    rounds: u32,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
struct Click {
    id: i64,
    at: EventTime,
    user: i64,
    price: f64,
    page: String,
    agent: String,
}

fn click(id: u64) -> Click {
    let random = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
    Click {
        id: id as i64,
        at: EventTime::from_millis(1_795_161_600_000 + id as i64),
        user: (random % 1_000_000) as i64,
        price: (random % 10_000) as f64 / 100.0,
        page: format!("/shop/products/article-{}", random % 50_000),
        agent: AGENTS[(random % 2) as usize].to_owned(),
    }
}

/// How many thousands of records the readers have got.
static THOUSANDS: AtomicU64 = AtomicU64::new(0);

fn consume(click: &Click) -> bool {
    if std::hint::black_box(click).id % 1_000 == 0 {
        THOUSANDS.fetch_add(1, Ordering::Relaxed);
    }
    false
}

fn gear(job: impl Fn(&mut App) + Sync) {
    let state = tempfile::tempdir().expect("there is a folder");
    let settings = Settings { parallelism: THREADS as u32, ..Settings::default() };
    let job = gear_node::build("lake", NoOptions {}, settings, |app| {
        job(app);
        Ok(())
    });
    let (state, parallelism) = (Some(state.path().into()), Some(THREADS as u32));
    let options = RuntimeOptions { state, parallelism, quiet: true, ..RuntimeOptions::default() };
    gear_node::run(&job.expect("the job is sound"), "", &options).expect("it finishes");
}

fn drain(clicks: Stream<Click, impl Flow<Out = Click>>) {
    clicks.filter("consume", consume).sink("out", blackhole::sink());
}

fn on_threads(work: impl Fn(u64) + Sync) {
    let work = &work;
    thread::scope(|scope| (0..THREADS).for_each(|index| drop(scope.spawn(move || work(index)))));
}

fn write_column<T: DataType>(group: &mut SerializedRowGroupWriter<'_, &File>, values: Vec<T::T>) {
    let mut column = group.next_column().ok().flatten().expect("there is a column");
    column.typed::<T>().write_batch(&values, None, None).expect("it is written");
    column.close().expect("it is written");
}

fn plain_write(path: &Path, ids: std::ops::Range<u64>) {
    let schema = Arc::new(parse_message_type(PARQUET).expect("it is a schema"));
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let file = File::create(path).expect("the folder is there");
    let mut writer =
        SerializedFileWriter::new(&file, schema, properties.into()).expect("it begins");
    for first in ids.clone().step_by(GROUP_ROWS as usize) {
        let ([mut id, mut at, mut user], mut price) = ([const { Vec::new() }; 3], Vec::new());
        let [mut page, mut agent] = [const { Vec::new() }; 2];
        for click in (first..ids.end.min(first + GROUP_ROWS)).map(click) {
            id.push(click.id);
            at.push(click.at.0);
            user.push(click.user);
            price.push(click.price);
            page.push(ByteArray::from(click.page.into_bytes()));
            agent.push(ByteArray::from(click.agent.into_bytes()));
        }
        let mut group = writer.next_row_group().expect("it begins");
        [id, at, user].into_iter().for_each(|it| write_column::<Int64Type>(&mut group, it));
        write_column::<DoubleType>(&mut group, price);
        [page, agent].into_iter().for_each(|it| write_column::<ByteArrayType>(&mut group, it));
        group.close().expect("it is written");
    }
    writer.close().expect("it is written");
    file.sync_all().expect("it is written");
}

/// Gives the next values of a column at each call.
fn column<T: DataType>(
    group: &dyn RowGroupReader,
    index: usize,
) -> impl FnMut() -> Vec<T::T> + use<T> {
    let mut reader =
        get_typed_column_reader::<T>(group.get_column_reader(index).expect("it is there"));
    move || {
        let mut values = Vec::with_capacity(READ_ROWS);
        reader.read_records(READ_ROWS, None, None, &mut values).expect("it is read");
        values
    }
}

fn plain_read(path: &Path) {
    let file = SerializedFileReader::try_from(path).expect("it is Parquet");
    for group in (0..file.num_row_groups()).map(|index| file.get_row_group(index)) {
        let group = &*group.expect("it is there");
        let [mut id, mut at, mut user] = [0, 1, 2].map(|index| column::<Int64Type>(group, index));
        let mut price = column::<DoubleType>(group, 3);
        let [mut page, mut agent] = [4, 5].map(|index| column::<ByteArrayType>(group, index));
        let text = |bytes: &ByteArray| bytes.as_utf8().expect("it is a text").to_owned();
        for id in std::iter::from_fn(|| Some(id()).filter(|ids| !ids.is_empty())) {
            let (at, user, price, page, agent) = (at(), user(), price(), page(), agent());
            for (row, id) in id.into_iter().enumerate() {
                let (at, user, price) = (EventTime(at[row]), user[row], price[row]);
                consume(&Click {
                    id,
                    at,
                    user,
                    price,
                    page: text(&page[row]),
                    agent: text(&agent[row]),
                });
            }
        }
    }
}

/// Runs both in turn, and prints their rates. Each run must consume this many thousands.
fn compare(name: &str, arguments: &Arguments, thousands: u64, sides: [&dyn Fn(); 2]) {
    let rate = |side: &dyn Fn()| {
        let began = Instant::now();
        side();
        assert_eq!(THOUSANDS.swap(0, Ordering::Relaxed), thousands, "{name}: records are missing");
        arguments.records as f64 / began.elapsed().as_secs_f64() / 1e6
    };
    let rounds: Vec<[f64; 2]> = (0..arguments.rounds).map(|_| sides.map(rate)).collect();
    let of = |figure: fn(&[f64; 2]) -> f64| {
        let mut all: Vec<f64> = rounds.iter().map(figure).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let (ours, reference, ratio) = (of(|it| it[0]), of(|it| it[1]), of(|it| it[0] / it[1]));
    println!("{name}: {ours:.2} M records/s beside {reference:.2}: {ratio:.2}");
}

fn main() {
    let arguments = Arguments::parse();
    let (records, room) = (arguments.records, tempfile::tempdir().expect("there is a folder"));
    let (ours, plain) = (room.path().join("ours").display().to_string(), room.path().join("plain"));
    let file = |index| plain.join(format!("{index}.parquet"));
    fs::create_dir(&plain).expect("there is room");
    let write = || {
        let _ = fs::remove_dir_all(&ours);
        gear(|app| {
            let clicks = app.source("clicks", generate::from_fn(records, THREADS as u32, click));
            clicks.sink("out", files::parquet::<Click>(&ours));
        });
    };
    let share = |index| index * records / THREADS..(index + 1) * records / THREADS;
    let plain_write = || on_threads(|index| plain_write(&file(index), share(index)));
    compare("writing Parquet", &arguments, 0, [&write, &plain_write]);
    let read = || {
        gear(|app| drain(app.source("in", files::parquet_source([plain.display().to_string()]))));
    };
    let plain_read = || on_threads(|index| plain_read(&file(index)));
    compare("reading Parquet", &arguments, records.div_ceil(1_000), [&read, &plain_read]);

    let Some(brokers) = &arguments.brokers else { return };
    // A registry is asked once for each schema, so none has to run.
    let registry = registry::connect("http://127.0.0.1:1").with_schema(1, AVRO);
    gear(|app| {
        let clicks = app.source("clicks", generate::from_fn(records, THREADS as u32, click));
        clicks.sink("out", kafka::avro::<Click>(brokers, "avro", &registry));
    });
    let source = || kafka::source(brokers, ["avro"]).until_end();
    let by_id = || gear(|app| drain(app.source("in", source().avro(&registry))));
    let fixed = || {
        gear(|app| {
            let schemas = avro::Confluent::new(1, avro::Schema::parse(AVRO).expect("it is one"));
            let values = app.source("in", source().bytes());
            drain(values.try_map::<Click, _, _>("decode", move |value| schemas.decode(value)));
        });
    };
    compare("Avro with a registry", &arguments, records.div_ceil(1_000), [&by_id, &fixed]);
}
