//! Jobs whose state is larger than their memory. `flink/large/Jobs.java` has most of them.
//!
//! Record `i` has the event time `i` ms. The first `--keys` records each add a key with 100 bytes.
//! The program prints `records N` and `results N` while it runs, and never ends.

mod pauses;

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_node::core::api::Record as AnyRecord;
use gear_node::prelude::*;

/// The job prints a line each time it has passed this number of records, or of results.
const STEP: u64 = 1_024;
/// The keys that share all records of `history`, `map` and `list`.
const SENSORS: u64 = 1_000;

type Half = (u64, u64, u64, u64, u64, u64);
/// 100 bytes that cannot be compressed.
type Payload = (Half, Half, u32);
/// A key, the number of the record, and its content.
type Event = (u64, u64, Payload);

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Work {
    Fold,
    Hot,
    Count,
    Distinct,
    Expiry,
    Sessions,
    Join,
    Window,
    History,
    Map,
    List,
}

#[derive(clap::Args, Clone, Copy, Debug)]
struct Options {
    /// The job
    work: Work,

    /// Keys that have state
    #[arg(long)]
    keys: u64,

    /// The keys that get 95 % of the records of `hot`
    #[arg(long)]
    hot_keys: u64,

    /// The time to live of `distinct` and `expiry`, in milliseconds
    #[arg(long)]
    ttl: u64,
}

impl Options {
    /// The key of a record.
    fn key(self, number: u64) -> u64 {
        let Self { work, keys, hot_keys, .. } = self;
        if number < keys {
            return number;
        }
        let (dice, random) = (mix(!number) % 100, mix(number));
        let recent = number - 1 - random % (keys / 2);
        match work {
            Work::Hot if dice < 95 => random % hot_keys,
            Work::Fold | Work::Hot | Work::Count | Work::Window | Work::Map | Work::List => {
                random % keys
            }
            Work::Distinct | Work::Expiry if dice < 10 => recent,
            Work::Sessions if dice < 50 => recent,
            Work::Join if number % 2 == 1 => recent & !1,
            Work::Distinct | Work::Expiry | Work::Sessions | Work::Join | Work::History => number,
        }
    }
}

/// The finaliser of splitmix64, halved so that Java's signed numbers give the same remainders.
const fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (z ^ (z >> 31)) >> 1
}

fn payload(number: u64) -> Payload {
    let word = |place| mix(number * 16 + place);
    let half =
        |at| (word(at), word(at + 1), word(at + 2), word(at + 3), word(at + 4), word(at + 5));
    (half(0), half(6), word(12) as u32)
}

/// A key as 100 characters, like a URL.
fn text(key: u64) -> String {
    let mut text = Vec::with_capacity(100);
    for place in 0..10 {
        let word = mix(key * 16 + place);
        text.extend((0..10).map(|at| b'0' + (word >> (6 * at) & 63) as u8));
    }
    String::from_utf8(text).expect("it is ASCII")
}

/// Keeps the newest content, and counts in its last four bytes.
fn add(value: &mut Payload, (_, _, new): Event) {
    *value = (new.0, new.1, value.2.wrapping_add(1));
}

/// Adds each record to the map of its sensor, as `fold` does to a key, or appends it to a list.
#[derive(Clone, Default)]
struct Collections {
    appends: bool,
    map: MapState<u64, Payload>,
    list: ListState<Payload>,
}

impl Process for Collections {
    type Key = u64;
    type In = Event;
    type Out = bool;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        (self.map, self.list) = (states.map("map"), states.list("list"));
    }

    fn on_record(&mut self, event: Event, cx: &mut ProcessContext<'_, bool, ()>) {
        if self.appends {
            cx.append(self.list, &event.2);
        } else {
            let mut value = cx.map_get(self.map, &event.0).unwrap_or_default();
            add(&mut value, event);
            cx.map_set(self.map, &event.0, &value);
        }
        cx.emit(true);
    }
}

fn source<T: Owned>(
    app: &mut App<Options>,
    make: fn(u64, u64) -> T,
) -> Stream<T, impl Flow<Out = T> + use<T>> {
    let options = *app.options();
    let records = generate::from_fn(u64::MAX, 1, move |number| {
        if number.is_multiple_of(STEP) {
            println!("records {number}");
        }
        make(options.key(number), number)
    });
    app.source("records", records).set_parallelism(1)
}

fn drain<T: AnyRecord>(results: Stream<T, impl Flow<Out = T>>) {
    static RESULTS: AtomicU64 = AtomicU64::new(0);
    let counted = results.filter("results", |_| {
        pauses::note_result();
        let number = RESULTS.fetch_add(1, Ordering::Relaxed);
        if number.is_multiple_of(STEP) {
            println!("results {number}");
        }
        false
    });
    counted.sink("out", blackhole::sink());
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { work, keys, ttl, .. } = *app.options();
    let events = |app: &mut App<Options>| source(app, |key, number| (key, number, payload(number)));
    let timed = |app: &mut App<Options>| {
        let time = |event: &Event| EventTime::from_millis(event.1 as i64);
        events(app).timed("time", Watermarks::monotonic(), time)
    };
    let texts = |app: &mut App<Options>| source(app, |key, _| text(key)).key_by_str(|it| it);
    let (key, span, empty) = (|event: &Event| event.0, millis(keys), Payload::default());
    match work {
        Work::Fold | Work::Hot => {
            drain(events(app).key_by(key).fold("state", empty, add).updates());
        }
        Work::Count => drain(texts(app).count("state")),
        Work::Distinct => drain(texts(app).time_to_live(millis(ttl)).distinct("state")),
        Work::Expiry => drain(texts(app).time_to_live(millis(ttl)).count("state").updates()),
        Work::Sessions => {
            let sessions = timed(app).key_by(key).window(Session::gap(span));
            let join = |value: &mut Payload, later: Payload| add(value, (0, 0, later));
            drain(sessions.fold("state", empty, add, join));
        }
        Work::Join => {
            let is_left = move |event: &Event| event.1 < keys || event.1.is_multiple_of(2);
            let (left, right) = timed(app).branch("side", is_left);
            drain(left.key_by(key).join(right.key_by(key), Within::after(span)).inner("state"));
        }
        Work::Window => {
            let windows = timed(app).key_by(key).window(Tumbling::of(span));
            drain(windows.fold("state", empty, add));
        }
        Work::Map | Work::List => {
            let process = Collections { appends: matches!(work, Work::List), ..Default::default() };
            drain(events(app).key_by(|event| event.0 % SENSORS).process("state", process));
        }
        Work::History => {
            let time =
                move |it: &Event| EventTime::from_millis((it.1 + mix(it.1) % (2 * keys)) as i64);
            let unsorted = events(app).timed("time", Watermarks::bounded(2 * span), time);
            drain(
                unsorted.key_by(|event| event.0 % SENSORS).in_order("state").map("key", |it| it.0),
            );
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    gear_node::main("large", job)
}
