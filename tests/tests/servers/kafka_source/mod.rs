//! The Kafka source with a real broker.

#[cfg(test)]
mod rig;

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use gear_connectors::driver::os::OsFiles;
use gear_connectors::kafka::{Start, WhenGone};
use gear_core::api::source::{Advance, Partition, ReadOrder, SourceContext};
use gear_core::api::{Record, Source as _, SourceConnector as _};
use gear_core::effect::IoErrorKind;
use gear_core::time::{EventTime, Time, WallTime};
use gear_tests::services::lease;
use gear_tests::watchdog::watch;

use rig::{Job, Task, Writer, fresh_topic, source};

/// The limit for the slowest machine; usually a test takes a tenth of it.
const TEST_MAX: Duration = Duration::from_secs(240);

#[test]
fn all_that_is_there_is_read_with_its_keys_headers_and_timestamps() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 3, &[]);
    let writer = Writer::new(&services);
    for number in 0..300 {
        writer.queue(&topic, number % 3, &format!("value {number}"), 1_000 + i64::from(number));
    }
    writer.send_whole(&topic);
    let mut task = Task::new(source(&services, &topic).until_end());
    task.read_to_end();
    let by_partition = task.by_partition();
    for partition in 0..3 {
        let expected = (0..300).filter(|number| number % 3 == partition);
        let expected: Vec<_> = expected.map(|number| format!("value {number}")).collect();
        assert_eq!(by_partition[&partition][..100], expected);
    }
    let last = task.records.iter().find(|it| it.key.as_deref() == Some("key")).unwrap();
    assert_eq!(last.headers, [("a".into(), Some("1".into())), ("b".into(), None)]);
    assert_eq!((last.at, last.value.as_deref()), (EventTime::from_millis(77_777), None));
    assert_eq!(task.records.len(), 301);
}

#[test]
fn a_topic_that_ends_with_transactions_has_grown_only_after_another_record() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 3, &[]);
    let writer = Writer::transactional(&services, &topic);
    writer.in_transaction(&topic, 0, "kept", true);
    writer.in_transaction(&topic, 1, "aborted", false);
    let mut task = Task::new(source(&services, &topic).until_end());
    task.read_to_end();
    assert_eq!((task.records.len(), task.changes()), (1, None));
    Writer::new(&services).send(&topic, 2, "new", 1);
    assert_eq!(task.changes(), Some(format!("partition 2 of `{topic}` has grown")));
}

#[test]
fn values_in_json_are_lent_to_a_struct_and_a_bad_one_is_refused() {
    #[derive(Clone, Debug, serde::Deserialize, Record)]
    struct Click<'a> {
        page: &'a str,
    }
    let services = lease(TEST_MAX);
    let (topic, writer) = (fresh_topic(&services, 1, &[]), Writer::new(&services));
    writer.send_whole(&topic);
    for value in [r#"{"page": "/"}"#, "{}", r#"{"page": "\u00e9"}"#] {
        writer.send(&topic, 0, value, 1_000);
    }
    let source = source(&services, &topic).until_end().json::<Click<'_>>();
    let (mut files, mut reader, began) = (OsFiles::default(), source.source(), Instant::now());
    let partitions = [Partition::new(&source.partitions(&mut files).unwrap()[0])];
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut files };
    reader.open(&partitions, cx).unwrap();
    let mut found = Vec::new();
    loop {
        cx.now = Time::ZERO + began.elapsed();
        match reader.advance_with(cx, |_, click| found.push(click.page.to_owned())).unwrap() {
            Advance::Malformed { reason, .. } => found.push(reason),
            Advance::Wait(until) => std::thread::sleep(until.since(cx.now)),
            Advance::End => break,
            _ => {}
        }
    }
    assert!(found.remove(0).contains("the message has no value"), "{found:?}");
    assert_eq!(found, ["/", "column 2: missing field `page`", "é"]);
}

#[test]
fn a_time_is_exactly_the_first_record_at_or_after_it() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 2, &[]);
    let writer = Writer::new(&services);
    // The timestamps of partition 1 are not in order.
    for (partition, timestamp) in
        [(0, 10), (0, 20), (0, 30), (1, 10), (1, 40), (1, 20), (1, 50), (1, 19)]
    {
        writer.send(&topic, partition, &timestamp.to_string(), 1_000_000 + timestamp);
    }
    for (micros, expected) in [
        (1_000_020_000, [vec!["20", "30"], vec!["40", "20", "50", "19"]]),
        // Timestamps have milliseconds, so a time one microsecond later excludes the record.
        (1_000_020_001, [vec!["30"], vec!["40", "20", "50", "19"]]),
        (1_000_041_000, [vec![], vec!["50", "19"]]),
        (0, [vec!["10", "20", "30"], vec!["10", "40", "20", "50", "19"]]),
        (1_000_051_000, [vec![], vec![]]),
    ] {
        let since = Start::At(EventTime(micros));
        let mut task = Task::new(source(&services, &topic).from(since).until_end());
        task.read_to_end();
        let given = task.by_partition();
        for (partition, expected) in expected.iter().enumerate() {
            let given = given.get(&(partition as i32)).cloned().unwrap_or_default();
            assert_eq!(given, *expected, "partition {partition} since {micros}");
        }
    }
}

#[test]
fn it_ends_behind_aborted_transactions_and_waits_for_open_ones() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 2, &[]);
    let writer = Writer::new(&services);
    writer.send(&topic, 0, "a", 1);
    let transactions = Writer::transactional(&services, &topic);
    transactions.in_transaction(&topic, 0, "aborted", false);
    transactions.in_transaction(&topic, 1, "committed", true);
    let open = Writer::transactional(&services, &format!("{topic}-open"));
    open.begin(&topic, 1, "open");
    writer.send(&topic, 1, "behind", 1);
    let mut task = Task::new(source(&services, &topic).until_end());
    task.until(|task| task.records.len() == 2);
    writer.send(&topic, 1, "too new", 1);
    open.abort();
    task.read_to_end();
    let expected: BTreeMap<i32, Vec<String>> =
        [(0, vec!["a".into()]), (1, vec!["committed".into(), "behind".into()])].into();
    assert_eq!(task.by_partition(), expected);
}

#[test]
fn a_paused_partition_gives_nothing_and_then_each_of_its_records_once() {
    // Partition 0 has more than a task holds, so the client pauses it and drops what it fetched.
    const RECORDS: usize = 4_000;
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 2, &[]);
    let writer = Writer::new(&services);
    let filling = ".".repeat(10_000);
    for number in 0..RECORDS {
        writer.queue(&topic, 0, &format!("{number} {filling}"), 1);
    }
    writer.send(&topic, 1, "other", 1);
    // The source has to find the end of the partition behind records that it never gets.
    Writer::transactional(&services, &topic).in_transaction(&topic, 0, "aborted", false);
    let mut task = Task::new(source(&services, &topic).until_end());
    task.set_order(ReadOrder::only(&[1]));
    task.until(|task| !task.records.is_empty());
    task.quiet();
    assert_eq!(task.by_partition(), [(1, vec!["other".into()])].into());
    task.set_order(ReadOrder::only(&[0]));
    task.until(|task| task.records.len() > RECORDS / 2);
    // What the task holds when it stops is not in its positions.
    task.restart().unwrap();
    task.set_order(ReadOrder::only(&[]));
    task.quiet();
    task.set_order(ReadOrder::first(&[]));
    task.read_to_end();
    let given = task.by_partition();
    let number = |value: &String| value.split(' ').next().unwrap().parse::<usize>().unwrap();
    assert!(given[&0].iter().map(number).eq(0..RECORDS), "{} records", given[&0].len());
    assert_eq!(given[&1], ["other"]);
}

#[test]
fn records_that_were_read_before_they_were_committed_are_not_missing_while_they_are_hidden() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::new(&services);
    writer.send(&topic, 0, "a", 1);
    let open = Writer::transactional(&services, &topic);
    open.begin(&topic, 0, "b");
    writer.send(&topic, 0, "c", 1);
    let mut task = Task::new(source(&services, &topic).read_uncommitted());
    task.until(|task| task.records.len() == 3);
    // For a source of committed records, the topic ends before the open transaction.
    task.change(source(&services, &topic));
    task.until(|task| !task.notices.is_empty());
    assert!(task.notices[0].contains("a transaction that is still open"), "{:?}", task.notices);
    open.commit();
    writer.send(&topic, 0, "d", 1);
    task.until(|task| task.records.len() == 4);
    assert_eq!(task.by_partition()[&0], ["a", "b", "c", "d"]);
}

#[test]
fn every_compression_of_producers_is_read() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        // A batch that does not become smaller is sent as it is.
        let value = format!("{codec} {}", "-".repeat(500));
        Writer::compressing(&services, codec).send(&topic, 0, &value, 1);
    }
    let mut task = Task::new(source(&services, &topic).until_end());
    task.read_to_end();
    let read: Vec<_> = task.by_partition().remove(&0).unwrap_or_default();
    let read: Vec<_> = read.iter().filter_map(|value| value.split(' ').next()).collect();
    assert_eq!(read, codecs);
}

#[test]
fn a_damaged_batch_ends_the_source_in_front_of_it() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::new(&services);
    for value in ["good", "damaged", "after"] {
        writer.send(&topic, 0, value, 1);
    }
    let log = services.folder().join(format!("kafka/data/{topic}-0/00000000000000000000.log"));
    let content = std::fs::read(&log).unwrap();
    let at = content.windows(7).position(|it| it == b"damaged").expect("it is in the log");
    let file = std::fs::File::options().write(true).open(&log).unwrap();
    file.write_all_at(b"D", at as u64).unwrap();
    let mut task = Task::new(source(&services, &topic));
    task.until(|task| task.records.len() == 1);
    let error = task.error();
    for says in ["cannot be read at offset 1", "Nothing after it has been read"] {
        assert!(error.contains(says), "{error}");
    }
}

#[test]
fn a_topic_that_was_read_to_its_end_and_emptied_is_gone_on_with() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::transactional(&services, &topic);
    writer.in_transaction(&topic, 0, "a", true);
    writer.in_transaction(&topic, 0, "aborted", false);
    let mut task = Task::new(source(&services, &topic));
    // The two records and the two ends of transactions take four offsets.
    task.until(|task| task.records.len() == 1 && task.lag() == 0);
    task.stop();
    writer.remove_before(&topic, 0, 4);
    task.restart().unwrap();
    writer.in_transaction(&topic, 0, "b", true);
    task.until(|task| task.records.len() == 2);
    assert_eq!(task.by_partition()[&0], ["a", "b"]);
    assert_eq!(task.notices, [] as [String; 0]);
}

#[test]
fn a_broker_that_is_killed_and_comes_back_loses_and_doubles_nothing() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 2, &[]);
    let writer = Writer::new(&services);
    for number in 0..2_000 {
        writer.queue(&topic, number % 2, &number.to_string(), 1);
    }
    writer.flush();
    let mut task = Task::new(source(&services, &topic));
    task.until(|task| task.records.len() >= 1_000);
    services.kill("kafka").unwrap();
    services.start_again("kafka").unwrap();
    let accepts = Instant::now();
    for number in 2_000..4_000 {
        writer.queue(&topic, number % 2, &number.to_string(), 1);
    }
    task.until(|task| task.records.len() > 2_000);
    println!("first record {:?} after the broker was back", accepts.elapsed());
    task.until(|task| task.records.len() >= 4_000);
    task.quiet();
    for partition in 0..2 {
        let expected = (0..4_000).filter(|number| number % 2 == partition);
        let expected: Vec<_> = expected.map(|number| number.to_string()).collect();
        assert_eq!(task.by_partition()[&partition], expected);
    }
}

#[test]
fn a_silent_partition_is_read_through_only_after_its_broker_has_answered() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::transactional(&services, &topic);
    let mut task = Task::new(source(&services, &topic).discover_every(TEST_MAX));
    let is_through = |task: &Task| task.is_read_through(0) && task.is_read_through(1);
    for count in 1..=5 {
        writer.in_transaction(&topic, 0, "written before", true);
        let asked = Instant::now();
        task.ask_for_ends(&[0, 1]);
        task.until(is_through);
        println!("read through after {:?}", asked.elapsed());
        assert_eq!(task.records.len(), count);
    }
    writer.grow(&topic, 2);
    task.ask_for_ends(&[0, 1]);
    task.until(is_through);
    assert_eq!(task.partitions(), 3, "the new partition has been found");

    services.kill("kafka").unwrap();
    task.ask_for_ends(&[0, 1]);
    (0..5).for_each(|_| task.quiet());
    assert!(!task.is_read_through(0) && !task.is_read_through(1));
    services.start_again("kafka").unwrap();
    task.until(is_through);
}

#[test]
fn partitions_that_are_added_are_read_from_their_first_record_on() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::new(&services);
    writer.send(&topic, 0, "before", 1);
    let source = source(&services, &topic).from(Start::Latest);
    let mut task = Task::new(source.discover_every(Duration::from_millis(200)));
    task.until(|task| task.knows_where(0));
    writer.send(&topic, 0, "old", 1);
    writer.grow(&topic, 3);
    // A new client, which knows the added partitions.
    let writer = Writer::new(&services);
    writer.send(&topic, 2, "first", 1);
    task.until(|task| task.records.len() >= 2);
    task.restart().unwrap();
    writer.send(&topic, 1, "second", 1);
    task.until(|task| task.records.len() >= 3);
    task.quiet();
    let mut values: Vec<_> = task.records.iter().filter_map(|it| it.value.clone()).collect();
    values.sort();
    assert_eq!(values, ["first", "old", "second"]);
}

#[test]
fn a_position_that_was_removed_stops_it_or_is_passed() {
    let services = lease(TEST_MAX);
    for (when_gone, expected) in [
        (WhenGone::Fail, None),
        (WhenGone::Earliest, Some(["7", "8", "9"].as_slice())),
        (WhenGone::Latest, Some(&[])),
    ] {
        let topic = fresh_topic(&services, 1, &[]);
        let writer = Writer::new(&services);
        for number in 0..5 {
            writer.send(&topic, 0, &number.to_string(), 1);
        }
        let mut task = Task::new(source(&services, &topic).when_gone(when_gone));
        task.until(|task| task.records.len() == 5);
        task.stop();
        for number in 5..10 {
            writer.send(&topic, 0, &number.to_string(), 1);
        }
        writer.remove_before(&topic, 0, 7);
        task.restart().unwrap();
        let Some(expected) = expected else {
            let error = task.error();
            assert!(error.contains("`when_gone(WhenGone::Earliest)`"), "{error}");
            assert!(error.contains("removed up to 2 records"), "{error}");
            continue;
        };
        task.until(|task| !task.notices.is_empty());
        writer.send(&topic, 0, "new", 1);
        task.until(|task| task.records.last().is_some_and(|it| it.value.as_deref() == Some("new")));
        let values: Vec<_> = task.records[5..].iter().filter_map(|it| it.value.clone()).collect();
        assert_eq!(values[..values.len() - 1], *expected);
    }
}

#[test]
fn a_topic_that_was_made_anew_is_noticed_whatever_its_length() {
    let services = lease(TEST_MAX);
    for count in [0, 3, 8] {
        let topic = fresh_topic(&services, 2, &[]);
        let writer = Writer::new(&services);
        for number in 0..3 {
            writer.send(&topic, 0, &format!("old {number}"), 1);
        }
        let mut task = Task::new(source(&services, &topic));
        task.until(|task| task.records.len() == 3);
        task.stop();
        writer.make_anew(&topic, 2);
        for number in 0..count {
            writer.send(&topic, 0, &format!("new {number}"), 1);
        }
        task.restart().unwrap();
        let error = task.error();
        assert!(error.contains("deleted and made again"), "{count}: {error}");
    }
    let topic = fresh_topic(&services, 3, &[]);
    let writer = Writer::new(&services);
    writer.send(&topic, 2, "a", 1);
    let mut task = Task::new(source(&services, &topic));
    task.until(|task| task.records.len() == 1);
    task.stop();
    writer.make_anew(&topic, 1);
    task.restart().unwrap();
    let error = task.error();
    assert!(error.contains("has 1 partitions"), "{error}");
}

#[test]
fn a_topic_that_is_made_anew_while_it_is_read_is_noticed() {
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 1, &[]);
    let writer = Writer::new(&services);
    let write = |count| {
        (0..count).for_each(|number| writer.queue(&topic, 0, &number.to_string(), 1));
        writer.flush();
    };
    write(3);
    let mut task = Task::new(source(&services, &topic));
    task.until(|task| task.records.len() == 3);
    writer.make_anew(&topic, 1);
    // The first records are the same as before, so only the id of the topic shows it.
    write(6);
    let error = task.error();
    assert!(error.contains("the topic was deleted and made again since"), "{error}");
}

#[test]
fn what_is_not_there_is_said_within_the_time_that_is_named() {
    let services = lease(TEST_MAX);
    let mut files = OsFiles::default();
    let began = Instant::now();
    let error = source(&services, "nowhere").partitions(&mut files).unwrap_err();
    assert_eq!(error.kind, IoErrorKind::NotFound);
    assert!(error.reason.contains("there is no topic `nowhere`"), "{error}");
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());

    let settings = source(&services, "t").set("sasl.pasword", "hunter2");
    let error = settings.partitions(&mut files).unwrap_err();
    assert!(error.reason.contains("`sasl.pasword`"), "{error}");
    assert!(!error.reason.contains("hunter2"), "{error}");
    let settings = source(&services, "t").set("sasl.mechanism", "hunter2");
    assert!(!settings.partitions(&mut files).unwrap_err().reason.is_empty());

    // This takes half a minute. Meanwhile, other tests get the servers.
    drop(services);
    let _watch = watch("a broker that does not answer", TEST_MAX);
    // A port on which no process listens.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let nobody = listener.local_addr().unwrap().to_string();
    drop(listener);
    let began = Instant::now();
    let unreachable = gear_connectors::kafka::source(nobody.clone(), ["t"]);
    let error = unreachable.partitions(&mut files).unwrap_err();
    assert!(error.reason.contains(&format!("no broker of {nobody} has answered")), "{error}");
    let took = began.elapsed();
    assert!(Duration::from_secs(25) < took && took < Duration::from_secs(60), "{took:?}");
}

#[test]
fn a_job_that_is_killed_goes_on_from_its_last_epoch() {
    const RECORDS: usize = 60_000;
    const KILLS: usize = 4;
    let services = lease(TEST_MAX);
    let topic = fresh_topic(&services, 3, &[]);
    let mut job = Job::start(&services, &topic);
    let writer = Writer::new(&services);
    for number in 0..RECORDS {
        writer.queue(&topic, number as i32 % 3, &number.to_string(), 1);
        if number % (RECORDS / KILLS) == RECORDS / KILLS / 2 {
            writer.flush();
            // Kill the job while it is working: part of the output is visible, but not all of it.
            job.has_written(number / 2);
            job.kill();
            job.start_again();
        }
    }
    writer.flush();
    job.has_written(RECORDS);
    job.kill();
    let mut lines = job.lines();
    lines.sort_by_key(|(partition, offset, _)| (*partition, *offset));
    let doubled = lines.windows(2).filter(|it| (it[0].0, it[0].1) == (it[1].0, it[1].1)).count();
    let mut values: Vec<usize> = lines.iter().map(|(.., value)| value.parse().unwrap()).collect();
    values.sort_unstable();
    let lost = (0..RECORDS).filter(|number| values.binary_search(number).is_err()).count();
    println!("{KILLS} kills, {} lines, {lost} lost, {doubled} doubled", lines.len());
    assert_eq!((lost, doubled, values.len()), (0, 0, RECORDS));
}
