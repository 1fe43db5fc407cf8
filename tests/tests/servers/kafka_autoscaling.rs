//! An app with a range of executors counts words from Kafka to Kafka, with a function that sleeps
//! for a millisecond, while its input rises from 500 to 3,000 records a second.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gear_core::id::AppId;
use gear_tests::cluster::Cluster;
use gear_tests::kafka::committed;
use gear_tests::kafka::feeder::{Feeder, Pace};
use gear_tests::process::Room;
use gear_tests::rest;
use gear_tests::services::lease;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_kafka_words");
const WORDS_IN: &str = "autoscaling-words";
const COUNTS_OUT: &str = "autoscaling-counts";
const PARTITIONS: u32 = 12;
const VOCABULARY: u64 = 1_000;
/// With a request for each record, the broker and the feeder take one of two slow cores. A sleep
/// then lasts 2 ms, and no size within the range is enough.
const LINGER: Duration = Duration::from_millis(100);

#[test]
fn an_app_grows_with_its_input_and_keeps_its_size_through_changes() {
    let services = lease(Duration::from_secs(300));
    [WORDS_IN, COUNTS_OUT].iter().for_each(|topic| services.topic(topic, PARTITIONS, &[]));
    let (mut cluster, room, brokers) =
        (Cluster::start(NODE, 1, 1), Room::new(NODE), services.brokers());
    let at = cluster.serves(0);
    let run = |command: &str, more: &[&str]| {
        room.run(&[&[command, "--cluster", &at.to_string()], more].concat())
    };
    let job = ["--brokers", brokers, "--from", WORDS_IN, "--to", COUNTS_OUT, "--sleep-micros=1000"];
    let submit = |range| run("submit", &[&[JOB, "--executors", range, "--"], &job[..]].concat());
    assert!(submit("8..1").err.contains("is reversed"));
    assert!(submit("1..2000").err.contains("1 to 1024"));
    let _ = submit("1..8").ok();
    cluster.wait_for_epochs(AppId(1), 1);
    let feed = |rate| {
        let word = |it: u64, out: &mut Vec<u8>| out.extend(format!("w{}", it % VOCABULARY).bytes());
        Feeder::start_batched(
            brokers,
            WORDS_IN,
            Pace { partitions: PARTITIONS, rate },
            LINGER,
            word,
        )
    };
    let low = feed(500);
    cluster.wait_for_epochs(AppId(1), 10);

    let (high, began) = (feed(2_500), Instant::now());
    // The count is that of the last snapshots, so it is up to two seconds old.
    let read = || rest::metric(at, "gear_app_source_records_total") as u64;
    cluster.wait_for("a step", |it| it.app(AppId(1)).executors.len() > 1);
    cluster.wait_for("the end of the lag", |_| {
        read() + 6_000 >= low.first_after(Instant::now()) + high.first_after(Instant::now())
    });
    let (took, shown) = (began.elapsed(), run("app", &["1"]).ok().out);
    println!("it has caught up after {took:.0?}\n{shown}");
    assert!(shown.contains("is running") && shown.contains("instead of 1: input comes"), "{shown}");
    let fed = [low.stop(), high.stop()];
    let grown = cluster.app(AppId(1));
    assert_eq!((grown.restarts, rest::metric(at, "gear_app_recoveries_total") as u64), (0, 0));
    assert_eq!(rest::metric(at, "gear_nodes_wanted") as u64, 2);

    assert!(run("scale", &["1", "counts=2"]).err.contains("scales itself within 1..8"));
    let _ = run("update", &[&["1", "--", "--epoch-interval=500ms"], &job[..]].concat()).ok();
    let size = |cluster: &mut Cluster, app| {
        let spec = cluster.app(AppId(app)).spec;
        (spec.executors as usize, spec.range().map(|it| it.max))
    };
    assert_eq!(size(&mut cluster, 2), (grown.executors.len(), Some(8)));
    let _ = run("scale", &["2", "--executors=1..3"]).ok();
    let _ = run("scale", &["3", "--executors=3"]).ok();
    assert_eq!([3, 4].map(|app| size(&mut cluster, app)), [(3, Some(3)), (3, None)]);

    cluster.wait_for("all records", |_| {
        committed(brokers, COUNTS_OUT).len() as u64 >= fed.iter().sum()
    });
    let _ = run("stop", &["4"]).ok();
    let times =
        |word| fed.iter().map(|all| (all + VOCABULARY - 1 - word) / VOCABULARY).sum::<u64>();
    let counts = |word| (1..=times(word)).map(move |count| format!("w{word}\t{count}"));
    let expected: BTreeSet<String> = (0..VOCABULARY).flat_map(counts).collect();
    let mut found = committed(brokers, COUNTS_OUT);
    found.sort();
    assert!(found.iter().eq(&expected), "{} of {}: {:?}", found.len(), expected.len(), &found[..3]);
}
