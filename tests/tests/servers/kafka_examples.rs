//! The examples that read from Kafka, against real servers, killed again and again.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use gear_tests::process::{Dice, Room};
use gear_tests::services::{Lease, Services, lease};
use rdkafka::config::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer};

use crate::accounts;

const COUNTS: &str = env!("CARGO_BIN_EXE_job_kafka_counts");
const HDFS: &str = env!("CARGO_BIN_EXE_job_kafka_to_hdfs");
/// On the slowest machine; usually it is a tenth of it.
const TEST_MAX: Duration = Duration::from_secs(300);
/// Longer than a broker needs on the slowest machine.
const PATIENCE: Duration = Duration::from_secs(90);
/// 2026-11-20T08:00:00Z, in milliseconds.
const SINCE: i64 = 1_795_161_600_000;

/// A plain producer.
struct Writer(ThreadedProducer<DefaultProducerContext>);

impl Writer {
    fn new(services: &Services) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", services.brokers()).set("enable.idempotence", "true");
        Self(config.set("linger.ms", "1").create().expect("the settings are right"))
    }

    /// Writes a record some time soon; [`Self::flush`] waits for it.
    fn queue(&self, topic: &str, partition: i32, (key, value): (&str, &str), timestamp: i64) {
        let trace = OwnedHeaders::new().insert(Header { key: "trace", value: Some(key) });
        let record = BaseRecord::to(topic).partition(partition).key(key).payload(value);
        let mut record = Some(record.timestamp(timestamp).headers(trace));
        while let Some(next) = record.take() {
            if let Err((error, same)) = self.0.send(next) {
                assert!(error.to_string().contains("Queue full"), "{error}");
                sleep(Duration::from_millis(5));
                record = Some(same);
            }
        }
    }

    fn flush(&self) {
        self.0.flush(PATIENCE).expect("the broker takes them");
    }
}

/// A time as a post has it, so many milliseconds after [`SINCE`].
fn at(millis: i64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis((SINCE + millis).unsigned_abs());
    humantime::format_rfc3339_millis(time).to_string()
}

fn post(millis: i64, text: &str) -> String {
    format!(r#"{{"at": "{}", "text": "{text}"}}"#, at(millis))
}

/// So many records of a topic, as Kafka's own consumer shows them.
fn first(services: &Lease, topic: &str, count: usize, options: &[&str]) -> Vec<String> {
    let count = count.to_string();
    let all = [&["--max-messages", &count, "--timeout-ms", "90000"], options].concat();
    let found = services.consume(topic, &all).expect("it is read");
    found.lines().map(str::to_owned).collect()
}

/// All records of a topic that has at least `least` of them.
fn all(services: &Lease, topic: &str, least: usize, options: &[&str]) -> Vec<String> {
    services.consume_all(topic, least, options).expect("it is read")
}

/// Starts the job so many times, and kills it after a few epochs.
fn kill_again_and_again(room: &Room, app: &str, arguments: &[&str], kills: u32) {
    let mut dice = Dice::new();
    let mut killed = 0;
    for _ in 0..kills {
        let until = room.last_record(app) + 2 + dice.below(4);
        let mut job = room.start(arguments);
        if !job.wait_until(|| room.last_record(app) >= until) {
            let _ = job.wait().ok();
            break;
        }
        let _ = job.kill();
        killed += 1;
    }
    assert!(killed > 0, "nothing was killed");
}

/// Posts of half an hour, a little out of order, in two partitions; every hundredth is none.
struct Posts {
    counts: BTreeMap<String, u64>,
    dead: Vec<String>,
}

impl Posts {
    const COUNT: i64 = 120_000;
    const SPACING: i64 = 15;
    const POISON: &str = "no post";

    fn write(writer: &Writer) -> Self {
        let mut posts = Self { counts: BTreeMap::new(), dead: Vec::new() };
        for partition in 0..2 {
            for number in 0..50 {
                let old = post(number, "old");
                writer.queue("said", partition, ("old", &old), SINCE - 50 + number);
            }
        }
        let mut dice = Dice::new();
        let mut offsets = [50, 50];
        for number in 0..Self::COUNT {
            let partition = number % 2;
            let key = format!("k{number}");
            let said = number * Self::SPACING + 4_000 - dice.below(4_000) as i64;
            let word = format!("w{}", dice.below(40));
            let text = post(said, &format!("{word} all"));
            let value = if number % 100 == 7 { Self::POISON } else { &text };
            // Kafka has had each since it was said, or a little longer.
            let came = SINCE + number * Self::SPACING;
            writer.queue("said", partition as i32, (&key, value), came);
            let offset = &mut offsets[partition as usize];
            if value == Self::POISON {
                posts.dead.push(format!(
                    "trace:{key},gear.topic:said,gear.partition:{partition},gear.offset:{offset},\
                     gear.operator:parse,gear.reason:line 1 column 2: expected ident,\
                     gear.record-type:kafka.Message\t{key}\t{value}"
                ));
            } else {
                let minute = at(said / 60_000 * 60_000).replace(".000Z", "Z");
                for word in [&word, "all"] {
                    *posts.counts.entry(format!("{word}\t{minute}")).or_default() += 1;
                }
            }
            *offset += 1;
        }
        // What ends all windows.
        for partition in 0..2 {
            writer.queue("said", partition, ("end", &post(7_200_000, "end")), SINCE + 7_200_000);
        }
        writer.flush();
        posts.dead.sort();
        posts
    }
}

#[test]
fn words_per_minute_are_counted_once_and_what_is_late_or_no_post_goes_aside() {
    let services = lease(TEST_MAX);
    // Not those that the documents create.
    for topic in ["said", "said-counts", "said-late", "said-dead"] {
        services.topic(topic, 2, &[]);
    }
    let writer = Writer::new(&services);
    let posts = Posts::write(&writer);
    let room = Room::new(COUNTS);
    let arguments = ["--brokers", services.brokers(), "--since", "2026-11-20T08:00:00Z"];
    let topics = ["--from", "said", "--to", "said-counts", "--late", "said-late"];
    let more = ["--dead", "said-dead", "--epoch-interval", "50ms"];
    let arguments = [&arguments[..], &topics, &more].concat();
    kill_again_and_again(&room, "kafka-counts", &arguments, 4);
    let mut job = room.start(&arguments);
    let _ = first(&services, "said-counts", posts.counts.len(), &[]);
    // All windows are over by now, and nothing corrects them any more.
    for number in 0..3 {
        writer.queue("said", number % 2, ("late", &post(1, "too late")), SINCE + 7_200_000);
    }
    writer.flush();
    let _ = first(&services, "said-late", 6, &[]);
    assert!(!job.has_ended(), "it goes on for ever: {}", job.err());
    job.interrupt();
    let stopped = job.wait();
    assert_eq!(stopped.code, Some(130), "{stopped:?}");

    let mut counts = BTreeMap::new();
    for line in all(&services, "said-counts", posts.counts.len(), &[]) {
        let (minute, count) = line.rsplit_once(' ').expect("a count is a minute and a number");
        let before = counts.insert(minute.to_owned(), count.parse().expect("it is a number"));
        assert_eq!(before, None, "{minute} twice");
    }
    assert!(counts == posts.counts, "{} counts of {}", counts.len(), posts.counts.len());
    let with_time = ["--formatter-property", "print.timestamp=true"];
    let mut late = all(&services, "said-late", 6, &with_time);
    late.sort();
    let expected = |word| vec![format!("CreateTime:{}\tnull\t{word}", SINCE + 1); 3];
    assert_eq!(late, ["late", "too"].map(expected).concat());
    let with_headers = ["--formatter-property", "print.headers=true"];
    let mut dead = all(&services, "said-dead", posts.dead.len(), &with_headers);
    dead.sort();
    assert!(dead == posts.dead, "{} of {}: {:?}", dead.len(), posts.dead.len(), dead.first());
}

#[test]
fn each_record_is_on_hdfs_once_however_often_the_job_is_killed() {
    const RECORDS: u64 = 200_000;
    let services = lease(TEST_MAX);
    services.topic("archived", 2, &[]);
    let writer = Writer::new(&services);
    writer.queue("archived", 0, ("old", "old"), SINCE - 1);
    let mut expected = Vec::new();
    for number in 0..RECORDS {
        let (key, value) = (format!("k{}", number % 100), format!("value {number}"));
        let partition = number % 2;
        writer.queue("archived", partition as i32, (&key, &value), SINCE + number as i64);
        let offset = number / 2 + 1 - partition;
        expected.push(format!("archived\t{partition}\t{offset}\t{key}\t{value}"));
    }
    writer.flush();
    let room = Room::new(HDFS);
    let out = format!("{}/archived", services.hdfs_url());
    let arguments = ["--brokers", services.brokers(), "--topic", "archived", "--out", &out];
    let more = ["--since", "2026-11-20T08:00:00Z", "--until-end", "--epoch-interval", "50ms"];
    let arguments = [&arguments[..], &more].concat();
    kill_again_and_again(&room, "kafka-hdfs", &arguments, 3);
    let _ = room.run(&arguments).ok();
    let found = services.hdfs(&["-cat", "/archived/*.tsv"]).expect("it is there");
    let mut found: Vec<_> = found.lines().collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found.len(), expected.len());
    let differs = found.iter().zip(&expected).find(|(found, expected)| *found != expected);
    assert_eq!(differs, None, "found and expected");
}

#[test]
fn a_capture_shows_a_panic_again_when_the_broker_is_gone() {
    let (services, room) = (Services::start().expect("they start"), Room::new(accounts::PROGRAM));
    services.topic("payments", 2, &[]);
    services.topic("refunds", 2, &[]);
    let (writer, brokers) = (Writer::new(&services), services.brokers().to_owned());
    accounts::fail_and_capture(&room, &["--brokers", &brokers], move |topic, partition, line| {
        writer.queue(topic, partition, ("", line), SINCE);
        writer.flush();
    });
    drop(services);
    let options = accounts::Options { brokers: Some(brokers), ..accounts::Options::default() };
    accounts::debug(&room.path("bug"), &options);
}
