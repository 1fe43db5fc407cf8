//! Jobs that are tested as they are, with their sources and sinks replaced by name.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_node::prelude::*;
use gear_node::testing::{Harness, Input, Recording};
use gear_sim::{Cluster, Seeds};
use gear_tests::size;

use crate::accounts::failure;

#[expect(dead_code, unreachable_pub, reason = "a program that is tested from within")]
#[path = "../../../node/examples/kafka_counts.rs"]
mod kafka_counts;
#[expect(dead_code, unreachable_pub, reason = "a program that is tested from within")]
#[path = "../../../node/examples/orders.rs"]
mod orders;

fn seeds() -> Seeds {
    Seeds::first(size(8, 300))
}

/// A port to which no test may connect.
struct Server(TcpListener);

impl Server {
    fn new() -> (Self, String) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        listener.set_nonblocking(true).expect("it listens");
        let address = listener.local_addr().expect("it listens").to_string();
        (Self(listener), address)
    }

    fn assert_unused(&self) {
        assert!(self.0.accept().is_err(), "the test has connected");
    }
}

fn post(second: i64, text: &str) -> String {
    format!(r#"{{"at": "{}", "text": "{text}"}}"#, EventTime::from_seconds(second))
}

fn kafka_options(brokers: String) -> kafka_counts::Options {
    let [from, to, late, dead] = ["from", "to", "late", "dead"].map(String::from);
    kafka_counts::Options { brokers, from, to, late, dead, since: None }
}

#[test]
fn the_example_for_kafka_counts_each_word_once_in_more_partitions_than_tasks() {
    let (server, brokers) = Server::new();
    let partitions = [size(150, 3_000), 0, 20, 150, 1].map(|count| {
        let posts: Vec<_> = (0..count).map(|second| post(second, "to be or not to be")).collect();
        let values = posts.iter().map(String::as_str).chain((count == 20).then_some("not a post"));
        Recording::of::<kafka::Message<'_>>(values.map(kafka::Message::of_value))
    });
    let cluster = Cluster::with_options(kafka_options(brokers), kafka_counts::job);
    let cluster = cluster.input("records", Recording::partitions(partitions));
    let all = cluster.output("counts").output("late").output("dead").check(seeds());
    assert_eq!(all.records / all.seeds, 4 * size(3, 50) + 1);
    server.assert_unused();
}

#[test]
fn pushed_input_leaves_a_window_open_and_only_committed_output_counts() -> Result<()> {
    let ((server, brokers), input) = (Server::new(), Input::<kafka::Message<'_>>::new());
    let setup = Harness::setup_with(kafka_options(brokers), kafka_counts::job);
    let setup = setup.pushed_input("records", &input);
    let mut test = setup.output("counts").output("late").output("dead").start()?;
    let push =
        |second, text| input.push(kafka::Message::of_value(&post(second, text)), EventTime::MIN);
    let counts = |test: &Harness| -> Vec<_> {
        test.output::<(String, Window, u64)>("counts").into_iter().map(|it| (it.0, it.2)).collect()
    };
    push(1, "one one");
    test.epoch();
    push(400, "open");
    test.run();
    assert_eq!(counts(&test), []);
    test.crash_and_restore_with(3);
    test.run();
    push(2, "late");
    test.epoch();
    assert_eq!(counts(&test), [("one".into(), 2)]);
    assert_eq!(test.lines("late"), ["\"late\""]);
    let message = failure(|| test.output::<u64>("late"));
    assert_eq!(message, "the sink `late` takes `str`, but the test asks for `u64`");
    server.assert_unused();
    Ok(())
}

/// Numbers the lines of a connection in a variable, which a crash forgets.
fn forgetful(address: String) -> impl Fn(&mut App) -> Result<()> + Sync {
    move |app| {
        let total = Arc::new(AtomicU64::new(0));
        app.source("lines", socket::lines(&address))
            .map("number", move |line: &str| {
                (total.fetch_add(1, Ordering::Relaxed), line.to_owned())
            })
            .sink("out", blackhole::sink());
        Ok(())
    }
}

#[test]
fn a_missing_call_a_wrong_name_and_a_wrong_type_are_named() {
    let (server, address) = Server::new();
    let setup = || Harness::setup(forgetful(address.clone()));
    let lines = || [String::new()];
    for (setup, says) in [
        (setup(), r#"add .input("lines", records)"#),
        (setup().input("line", lines()), "no source `line`, only `lines`"),
        (setup().input("lines", [7_u8]), "`lines` yields `str`, but its input has `u8`"),
        (setup().input("lines", lines()).output("number"), "no sink `number`, only `out`"),
    ] {
        let message = setup.start().err().expect("it is refused").to_string();
        assert!(message.contains(says), "{message}");
    }
    server.assert_unused();
}

#[test]
fn any_text_and_malformed_bytes_pass_through_stand_ins() -> Result<()> {
    let (texts, (_server, address)) =
        (["", "two\nlines \0\u{1a}", &"é".repeat(300_000)], Server::new());
    let input = Recording::of::<Ref<str>>(texts).malformed([0xff], "it is not UTF-8");
    let mut test =
        Harness::setup(forgetful(address)).input("lines", input).output("out").start()?;
    test.run();
    assert!(test.output::<(u64, String)>("out").iter().map(|it| &it.1).eq(texts));
    assert_eq!(test.quarantined()[0].error, "it is not UTF-8");
    Ok(())
}

#[test]
fn a_total_in_a_variable_fails_with_few_records_and_the_printed_calls_repeat_that() {
    let ((_server, address), count) = (Server::new(), size(64, 6_000));
    let lines = (0..count).map(|number| format!("line {number}"));
    let cluster = Cluster::new(forgetful(address)).input("lines", lines).output("out");
    let message = failure(|| cluster.check(Seeds::first(100)));
    let between = |start, end| {
        message.rsplit_once(start).and_then(|it| it.1.split_once(end)).expect(&message).0
    };
    let indexes: Vec<usize> =
        serde_json::from_str(between(r#".only_records("lines", "#, ")")).unwrap();
    assert!(
        indexes.len() <= 10 && message.contains(&format!("// \"line {}\"", indexes[0])),
        "{message}"
    );
    let replay = Seeds::replay(between("replay(\"", "\""));
    let again = failure(|| cluster.only_records("lines", indexes).check(replay));
    assert!(again.contains(message.lines().last().unwrap()), "{message}\n{again}");
}

#[test]
fn unsorted_input_is_noticed_as_in_a_file() {
    let job = |app: &mut App| -> Result<()> {
        app.source("lines", files::source(["s3://bucket/in"]).in_time_order())
            .timed("time", Watermarks::monotonic(), |line| {
                EventTime::from_seconds(line.parse().unwrap())
            })
            .key_by(|_| 0_u8)
            .window(Tumbling::of(seconds(100)))
            .count("count")
            .map("counts", |(_, _, count)| count)
            .sink("out", blackhole::sink());
        Ok(())
    };
    let texts: Vec<_> = (0..1_000).map(|number| (number * 377 % 1_000).to_string()).collect();
    let unsorted = texts.iter().map(|text| (EventTime::MIN, text.as_str()));
    let cluster = Cluster::new(job).input("lines", Recording::timed::<Ref<str>>(unsorted));
    cluster.output("out").expect_lines(["100"; 10]).check(seeds());
}

#[test]
fn a_job_reads_the_simulated_time_and_an_assertion_of_a_judge_has_its_seed() {
    let job = |app: &mut App| -> Result<()> {
        let ticks = app.source("ticks", generate::from_fn(2, 1, |number| number));
        ticks.map("now", |_| now()).sink("times", blackhole::sink());
        Ok(())
    };
    let cluster = Cluster::new(job).faults(gear_sim::Faults::none()).expect_output(
        "times",
        |times: Vec<EventTime>| {
            assert!(times[0] >= times[1], "time passes after {}", times[0]);
            Ok::<_, String>(())
        },
    );
    let message = failure(|| cluster.check(Seeds::first(1)));
    assert!(
        message.contains("replay(\"0-") && message.contains("passes after 2100-01-01"),
        "{message}"
    );
}

mod tables {
    use std::collections::BTreeMap;

    use postgres::Change;

    use super::*;

    #[derive(Clone, Debug, Record)]
    struct Order {
        id: i64,
        customer: i64,
        cents: i64,
    }

    #[derive(Clone, Debug, Record)]
    struct Customer {
        id: i64,
        region: String,
    }

    #[derive(Clone, Debug, Record)]
    enum Event {
        Order(EventTime, Change<Order>),
        Customer(EventTime, Change<Customer>),
    }

    #[derive(Clone, Debug, Record)]
    struct Total {
        region: String,
        cents: i64,
    }

    #[test]
    fn the_example_for_postgresql_and_iceberg_needs_no_server_and_no_password() {
        let (server, address) = Server::new();
        let (database, catalog) =
            (format!("postgres://ann@{address}/shop"), format!("http://{address}"));
        let options = orders::Options { database, password_file: "missing".into(), catalog };
        let cluster = Cluster::with_options(options, orders::job);
        let message = failure(|| cluster.check(seeds()));
        let calls = r#"add .input("shop", records).output("history").output("totals")"#;
        assert!(message.contains(calls), "{message}");

        let at = EventTime::from_seconds;
        let customer = |id, region: &str| Customer { id, region: region.into() };
        let order = |id| Order { id, customer: id % 3, cents: 10 };
        let customers =
            (0..3).map(|id| Event::Customer(at(id), Change::Insert(customer(id, "north"))));
        let orders = (3..303).map(|id| Event::Order(at(id), Change::Insert(order(id))));
        let moved = Change::Update { old: Some(customer(1, "north")), new: customer(1, "south") };
        let last =
            [Event::Customer(at(400), moved), Event::Order(at(401), Change::Delete(order(3)))];
        let cluster = cluster.input("shop", customers.chain(orders).chain(last)).output("history");
        let cluster = cluster.expect_output("totals", |totals: Vec<Total>| {
            let table: BTreeMap<_, _> = totals.iter().map(|it| (&*it.region, it.cents)).collect();
            assert_eq!(table, [("north", 1_990), ("south", 1_000)].into());
            Ok::<_, String>(())
        });
        let all = cluster.check(seeds());
        assert_eq!(all.records / all.seeds, 301, "the lines of the history");
        server.assert_unused();
    }
}
