//! The Kafka sink with a real broker. A consumer of committed records must read every record once
//! and in order, however often the job and the broker are killed.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_tests::kafka::{committed, log_end};
use gear_tests::process::{Dice, Input, Room};
use gear_tests::services::{Lease, lease};

use super::hdfs::Frozen;
use super::kafka_company::change;

const JOB: &str = env!("CARGO_BIN_EXE_job_kafka_out");
/// The number of keys.
const KEYS: u64 = 64;
/// The limit for the slowest machine; usually a test takes a tenth of it.
const TEST_MAX: Duration = Duration::from_secs(300);
/// Records a second. On a busy machine the tests take longer, so their jobs have to write more.
const RATE: u64 = 6_000;
const PARTITIONS: u32 = 3;

/// The job's arguments.
fn arguments(services: &Lease, topic: &str, count: u64, more: &[&str]) -> Vec<String> {
    let interval = ["--epoch-interval", "100ms"];
    let interval = if more.contains(&interval[0]) { &[][..] } else { &interval };
    let mut all: Vec<String> = ["--brokers", services.brokers(), "--topic", topic]
        .iter()
        .chain(interval)
        .chain(more)
        .copied()
        .map(str::to_owned)
        .collect();
    all.extend([format!("--count={count}"), format!("--rate={RATE}")]);
    all
}

/// Asserts that every record is there once, and in order for each key.
fn judge(services: &Lease, topic: &str, count: u64) {
    judge_from(0, services, topic, count);
}

/// The same for the keys from this one on. Records without a key do not count.
fn judge_from(first: u64, services: &Lease, topic: &str, count: u64) {
    let found = committed(services.brokers(), topic);
    let mut by_key: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for line in &found {
        let (key, value) = line.split_once('\t').unwrap_or_else(|| panic!("{line:?}"));
        by_key.entry(key).or_default().push(value.trim_end().parse().expect("it is a number"));
    }
    by_key.remove("null");
    for key in first..KEYS {
        let wanted = count / KEYS + u64::from(key < count % KEYS);
        let found = by_key.remove(&*format!("k{key}")).unwrap_or_default();
        let differs = (0..wanted).zip(&found).find(|(wanted, found)| wanted != *found);
        assert_eq!(differs, None, "k{key} of {topic}: wanted and found");
        assert_eq!(found.len() as u64, wanted, "k{key} of {topic}");
    }
    assert!(by_key.is_empty(), "{by_key:?}");
}

/// When to disturb the broker while a job runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The job has just been started.
    Started,
    /// The job is about to be killed.
    Killed,
}

/// Starts the job and kills it after a few epochs, `kills` times.
fn kill_again_and_again(
    room: &Room,
    arguments: &[String],
    kills: u32,
    mut disturb: impl FnMut(u32, Moment),
) {
    let mut dice = Dice::new();
    for round in 0..kills {
        let until = room.last_record("kafka-out") + 2 + dice.below(8);
        let mut job = room.start(arguments);
        disturb(round, Moment::Started);
        let is_under_way = job.wait_until(|| room.last_record("kafka-out") >= until);
        assert!(is_under_way, "the job ended before it was killed: {}", job.err());
        disturb(round, Moment::Killed);
        let _ = job.kill();
    }
}

#[test]
fn a_job_that_is_killed_again_and_again_leaves_each_record_once_and_in_order() {
    let services = lease(TEST_MAX);
    services.topic("killed", PARTITIONS, &[]);
    let room = Room::new(JOB);
    let arguments = |count| arguments(&services, "killed", count, &["--parallelism", "2"]);
    let input = Input::new(RATE);
    kill_again_and_again(&room, &arguments(Input::ENDLESS), 6, |_, _| {});
    let count = input.count();
    let _ = room.run(&arguments(count)).ok();
    judge(&services, "killed", count);
}

#[test]
fn output_waits_for_a_broker_that_is_killed_with_and_without_the_job() {
    let services = lease(TEST_MAX);
    services.topic("waits", PARTITIONS, &[]);
    let room = Room::new(JOB);
    // Keep little output in memory, so that most of it is read from the checkpoint store for
    // sending.
    let more = ["--output-memory", "20000", "--padding", "100"];
    let arguments = |count| arguments(&services, "waits", count, &more);
    // The source continues while the broker is away.
    let input = Input::new(RATE);
    // Kill the broker together with the job. The next process first finds no broker.
    let endless = arguments(Input::ENDLESS);
    kill_again_and_again(&room, &endless, 4, |round, moment| match (round, moment) {
        (0 | 2, Moment::Killed) => services.kill("kafka").expect("it runs"),
        (1 | 3, Moment::Started) => services.start_again("kafka").expect("it starts"),
        _ => {}
    });
    // Kill only the broker.
    let mut job = room.start(&endless);
    let until = room.last_record("kafka-out") + 3;
    assert!(job.wait_until(|| room.last_record("kafka-out") >= until), "{}", job.err());
    services.kill("kafka").expect("it runs");
    services.start_again("kafka").expect("it starts");
    job.interrupt();
    assert_eq!(job.wait().code, Some(130));
    let count = input.count();
    let _ = room.run(&arguments(count)).ok();
    judge(&services, "waits", count);
}

#[test]
fn the_parallelism_may_change_between_two_starts() {
    let services = lease(TEST_MAX);
    services.topic("rescaled", PARTITIONS, &[]);
    let room = Room::new(JOB);
    let arguments =
        |count, tasks| arguments(&services, "rescaled", count, &["--parallelism", tasks]);
    let input = Input::new(RATE);
    for tasks in ["2", "1", "2"] {
        let until = room.last_record("kafka-out") + 4;
        let mut job = room.start(&arguments(Input::ENDLESS, tasks));
        assert!(job.wait_until(|| room.last_record("kafka-out") >= until), "{}", job.err());
        let _ = job.kill();
    }
    let count = input.count();
    let _ = room.run(&arguments(count, "1")).ok();
    judge(&services, "rescaled", count);
}

#[test]
fn an_epoch_that_the_broker_does_not_take_within_a_transaction_arrives_once_and_in_order() {
    const RECORDS: u64 = 24_000;
    // All records are in one epoch. The broker averages the rate over the last seconds, and this
    // many records soon exceed that allowance.
    const BYTES_PER_SECOND: u32 = 100_000;
    const TRANSACTION: Duration = Duration::from_secs(2);
    let services = lease(TEST_MAX);
    services.topic("slow", PARTITIONS, &[]);
    services.quota("slow", BYTES_PER_SECOND).expect("the broker accepts the change");
    let room = Room::new(JOB);
    let more = ["--padding", "50", "--epoch-interval", "10s", "--segment", "50000"];
    let timeout = format!("transaction.timeout.ms={}", TRANSACTION.as_millis());
    let more = [&more[..], &["--set", "client.id=slow", "--set", &timeout]].concat();
    let began = Instant::now();
    let _ = room.run(&arguments(&services, "slow", RECORDS, &more)).ok();
    let output = began.elapsed() - Duration::from_secs(RECORDS / RATE);
    assert!(output > 2 * TRANSACTION, "the broker did not limit the rate: {output:?}");
    judge(&services, "slow", RECORDS);
}

#[test]
fn a_broker_that_answers_late_gets_no_transaction_twice() {
    // They last for five seconds, so the job usually still writes at the second pause.
    const RECORDS: u64 = 5 * RATE;
    // Longer than the sink waits for other answers.
    const PAUSE: Duration = Duration::from_millis(1_500);
    let services = lease(TEST_MAX);
    services.topic("late", 1, &[]);
    let room = Room::new(JOB);
    let mut job = room.start(&arguments(&services, "late", RECORDS, &["--parallelism", "1"]));
    for _ in 0..2 {
        let until = room.last_record("kafka-out") + 2;
        if !job.wait_until(|| room.last_record("kafka-out") >= until) {
            // On a busy machine the first pause may last until the end of the input.
            break;
        }
        let frozen = Frozen::of(&services, &["kafka"]);
        sleep(PAUSE);
        drop(frozen);
    }
    let _ = job.wait().ok();
    // Consumers do not see the records of an aborted transaction, but these take offsets, too. So
    // does the marker at the end of each transaction.
    let end = log_end(services.brokers(), "late", 0);
    let most = RECORDS + room.last_record("kafka-out");
    assert!((RECORDS..=most).contains(&end.unsigned_abs()), "{end} offsets, of at most {most}");
}

/// Lets a job write to a topic that refuses some of its records, and asserts that only these are
/// quarantined. Returns the others.
fn put_aside(topic: &str, setting: &str, odd: &[&str]) -> Vec<String> {
    const RECORDS: u64 = 5_000;
    const ODD: u64 = 10;
    let services = lease(TEST_MAX);
    services.topic(topic, 1, &[setting]);
    let room = Room::new(JOB);
    let many = ODD.to_string();
    let more = [odd, &[many.as_str(), "--quarantine", "aside"]].concat();
    let ended = room.run(&arguments(&services, topic, RECORDS, &more)).incomplete();
    let aside = RECORDS / ODD;
    assert_eq!(ended.summary("quarantined"), aside, "{ended:?}");
    let files = room.files("aside");
    let lines = files.values().flat_map(|it| it.split_inclusive(|byte| *byte == b'\n'));
    let (name, _) = setting.split_once('=').expect("it has a value");
    let told = lines.map(String::from_utf8_lossy).filter(|it| it.contains(name));
    assert_eq!(told.count() as u64, aside, "each quarantined record must name the setting {name}");
    let found = committed(services.brokers(), topic);
    assert_eq!(found.len() as u64, RECORDS - aside);
    found
}

#[test]
fn a_record_over_the_limit_of_the_topic_is_put_aside_and_the_others_arrive() {
    let odd = ["--padding", "3000", "--padded"];
    let found = put_aside("limited", "max.message.bytes=2000", &odd);
    assert!(found.iter().all(|line| line.len() < 100), "{found:?}");
}

#[test]
fn a_record_without_a_key_is_put_aside_if_the_topic_is_compacted() {
    let found = put_aside("keyed", "cleanup.policy=compact", &["--keyless"]);
    assert!(found.iter().all(|line| line.starts_with('k')), "{found:?}");
}

#[test]
fn a_record_that_is_dated_too_far_ahead_is_put_aside_and_the_others_arrive() {
    // This is the default since Kafka 4.0.
    let _ = put_aside("dated", "message.timestamp.after.max.ms=3600000", &["--early"]);
}

#[test]
fn a_topic_that_is_changed_while_a_job_writes_loses_nothing_that_it_accepts() {
    const AHEAD: &str = "message.timestamp.after.max.ms";
    let services = lease(TEST_MAX);
    // Instead of the first key, records have none. In the second case they are also dated ahead.
    let many = KEYS.to_string();
    for (topic, odd, setting, value) in [
        ("changed", &["--keyless", &many][..], "cleanup.policy", "compact"),
        ("shortened", &["--keyless", &many, "--early", &many][..], AHEAD, "3600000"),
    ] {
        services.topic(topic, PARTITIONS, &[&format!("{AHEAD}=86400000")]);
        let room = Room::new(JOB);
        let input = Input::new(RATE);
        let until = room.last_record("kafka-out") + 3;
        let mut job = room.start(&arguments(&services, topic, Input::ENDLESS, odd));
        assert!(job.wait_until(|| room.last_record("kafka-out") >= until), "{}", job.err());
        change(&services, topic, setting, value);
        // The job does not know the change, so it notices it after an epoch has committed.
        job.wait().refused(&["committed output", setting, "nothing is lost"]);
        let (count, more) =
            (input.count(), [odd, &["--leave-out", "--on-bad-record=keep"]].concat());
        let ended = room.run(&arguments(&services, topic, count, &more)).ok();
        ended.says(&["records of committed output are left out"]);
        judge_from(1, &services, topic, count);
    }
}

#[test]
fn two_jobs_of_one_program_do_not_disturb_each_other() {
    const RECORDS: u64 = 30_000;
    let services = lease(TEST_MAX);
    let rooms = ["one", "two"].map(|topic| {
        services.topic(topic, PARTITIONS, &[]);
        (topic, Room::new(JOB))
    });
    let start =
        |(topic, room): &(&str, Room)| room.start(&arguments(&services, topic, RECORDS, &[]));
    // Both run at the same time, each with a state of its own.
    let jobs = rooms.each_ref().map(start);
    for job in jobs {
        let _ = job.wait().ok();
    }
    for (topic, _) in &rooms {
        judge(&services, topic, RECORDS);
    }
}

#[test]
fn what_is_wrong_is_said_by_name() {
    let services = lease(TEST_MAX);
    let room = Room::new(JOB);
    let ended = room.run(&arguments(&services, "nowhere", 1, &[]));
    let _ = ended.refused(&["there is no topic `nowhere`"]);
}
