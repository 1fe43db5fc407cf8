//! Measures how long a job from Kafka to Kafka pauses when an executor or the broker is killed.
//!
//! `cargo run --release -p gear-tests --features measure --bin kafka_restart`
//!
//! The job runs on a cluster of three nodes. Records are appended to every partition all the time,
//! and a consumer of committed records reads the output. The pause ends when every partition has
//! output for a record that was due after the kill, so output that was already on its way does not
//! count.
//!
//! For an executor the time starts with the kill. For the broker it starts when it accepts
//! connections again, and the reference is how long a bare consumer of the job's input waits for
//! the same records.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::path::Path;
use std::process::ExitCode;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use clap::Parser;
use gear_connectors::kafka;
use gear_core::id::AppId;
use gear_tests::chaos::measure::Figure;
use gear_tests::cluster::{self, Cluster};
use gear_tests::kafka::feeder::{Feeder, Pace, number, numbered};
use gear_tests::kafka::{Broker, PATIENCE, consumer};
use gear_tests::programs::{kept, programs};
use gear_tests::services::Services;
use gear_tests::watchdog::watch;
use rdkafka::consumer::BaseConsumer;
use rdkafka::message::Message as _;

/// The number of nodes. Each is also a master.
const NODES: usize = 3;
/// The number of partitions of each topic, of tasks and of executors. Each executor reads one
/// partition.
const PARTITIONS: u32 = 2;
/// Bytes of a record's value.
const RECORD_BYTES: usize = 100;
/// The target.
const AIM: Duration = Duration::from_secs(3);
/// The time between two kills: long enough that the failure before no longer delays a restart.
const REST: Duration = Duration::from_secs(6);
/// How long a consumer waits before the time is checked.
const LOOK: Duration = Duration::from_millis(2);
/// Longer than any run takes.
const BOUND: Duration = Duration::from_secs(3_600);
/// The job's input and output.
const TOPICS: [&str; 2] = ["restart-from", "restart-to"];

/// The options.
#[derive(Debug, Parser)]
struct Arguments {
    /// Kills of an executor, and of the broker
    #[arg(long, value_name = "N", default_value_t = 7)]
    times: u32,

    /// Records a second
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    rate: u64,

    /// Time between two epochs of the job, such as 1s or 100ms
    #[arg(long, value_name = "TIME", default_value = "1s")]
    epoch_interval: String,
}

/// A running job.
struct Bench<'a> {
    services: &'a Services,
    address: &'a str,
    cluster: Cluster,
    app: AppId,
    feeder: Feeder,
    /// Consumers of the input and of the output.
    readers: [BaseConsumer; 2],
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let _watch = watch("the figures of restarts", BOUND);
    let built = programs(&["measure"], &["node_program", "job_kafka_copy"]);
    let Some([node, job]) = built.as_deref() else { return ExitCode::FAILURE };
    let Some(broker) = Broker::reach(None) else { return ExitCode::FAILURE };
    let Some(services) = broker.services() else { return ExitCode::FAILURE };
    for topic in TOPICS {
        broker.make_topic(topic, PARTITIONS as i32);
    }
    let mut bench = Bench::start(services, broker.address(), (kept(node), job), &arguments);
    let mut executor = Figure {
        what: "kill -9 of an executor to committed output",
        target: Some(AIM),
        took: Vec::new(),
    };
    let what = "kill -9 of the broker, after its return";
    let mut of_broker = Figure { what, target: Some(AIM), took: Vec::new() };
    let what = "the same, to a bare consumer's next record";
    let mut bare = Figure { what, target: Some(AIM), took: Vec::new() };
    for time in 1..=arguments.times {
        let took = bench.executor(time as usize);
        executor.took.push(took);
        let [barely, out] = bench.broker();
        of_broker.took.push(out);
        bare.took.push(barely);
        println!("{time}: executor {took:.2?}, broker {out:.2?} (a bare consumer {barely:.2?})");
    }
    println!("{executor}\n{of_broker}\n{bare}");
    ExitCode::SUCCESS
}

impl<'a> Bench<'a> {
    fn start(
        services: &'a Services,
        address: &'a str,
        (node, job): (&'static str, &Path),
        arguments: &Arguments,
    ) -> Self {
        let mut cluster = Cluster::start(node, NODES, NODES);
        let [from, to] = TOPICS;
        let tasks = PARTITIONS.to_string();
        let called = ["--brokers", address, "--from", from, "--to", to, "--parallelism", &tasks];
        let called = [&called[..], &["--epoch-interval", &arguments.epoch_interval]].concat();
        let app = cluster.submit(job, PARTITIONS, &called);
        let pace = Pace { partitions: PARTITIONS, rate: arguments.rate };
        let feeder = Feeder::start(address, from, pace, numbered(RECORD_BYTES));
        let readers = TOPICS.map(|topic| {
            let settings = kafka::source(address, [topic]).settings();
            consumer(
                &settings.expect("no setting is reserved for the source"),
                topic,
                PARTITIONS as i32,
            )
        });
        let mut bench = Self { services, address, cluster, app, feeder, readers };
        bench.settle();
        bench
    }

    /// Waits until the job writes what is appended, and then for [`REST`].
    fn settle(&mut self) {
        for reader in &self.readers {
            let _ = first_after(&self.feeder, reader, Instant::now());
        }
        sleep(REST);
        // Skip the records of the meantime. `first_after` tells later ones by their numbers.
        for reader in &self.readers {
            while reader.poll(Duration::ZERO).is_some() {}
        }
        let status = self.cluster.app(self.app);
        assert_eq!(status.outcome, None, "{}", self.cluster.logs());
    }

    /// Kills an executor, and returns the time until all partitions have output.
    fn executor(&mut self, time: usize) -> Duration {
        let all = self.cluster.processes().into_iter();
        let executors: Vec<u32> =
            all.filter(|(_, name)| name.contains("executor ")).map(|(pid, _)| pid).collect();
        assert_eq!(executors.len(), PARTITIONS as usize, "{}", self.cluster.logs());
        let killed = Instant::now();
        cluster::kill(executors[time % executors.len()]);
        let took = first_after(&self.feeder, &self.readers[1], killed) - killed;
        self.settle();
        took
    }

    /// Kills the broker and starts it again. Returns the times from when it accepts connections
    /// until all partitions have input, and until they have output.
    fn broker(&mut self) -> [Duration; 2] {
        self.services.kill("kafka").expect("the broker could not be killed");
        let killed = Instant::now();
        let (back, came) = thread::scope(|scope| {
            let back = scope.spawn(|| self.is_back(killed));
            let readers = self.readers.each_ref();
            let feeder = &self.feeder;
            let come = readers.map(|reader| scope.spawn(|| first_after(feeder, reader, killed)));
            self.services.start_again("kafka").expect("the broker could not be started");
            let back = back.join().expect("waiting for the broker panicked");
            (back, come.map(|it| it.join().expect("a consumer panicked")))
        });
        self.settle();
        came.map(|came| came - back)
    }

    /// Waits until the broker accepts connections, and returns when it did.
    fn is_back(&self, since: Instant) -> Instant {
        loop {
            if TcpStream::connect(self.address).is_ok() {
                return Instant::now();
            }
            assert!(since.elapsed() < PATIENCE, "the broker does not accept connections");
            sleep(LOOK);
        }
    }
}

/// Returns when every partition had a record that was due after `moment`.
fn first_after(feeder: &Feeder, reader: &BaseConsumer, moment: Instant) -> Instant {
    let first = feeder.first_after(moment);
    let mut missing: BTreeSet<u64> = (0..u64::from(PARTITIONS)).collect();
    loop {
        // While the broker is away, the library reports errors again and again.
        if let Some(Ok(message)) = reader.poll(LOOK) {
            let number = message.payload().and_then(number).expect("the record has a number");
            if number >= first {
                missing.remove(&(number % u64::from(PARTITIONS)));
            }
        }
        let now = Instant::now();
        if missing.is_empty() {
            return now;
        }
        assert!(now < moment + PATIENCE, "timed out waiting for records of partitions {missing:?}");
    }
}
