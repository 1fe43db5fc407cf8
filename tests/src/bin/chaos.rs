//! Injects failures into a cluster of real processes for as long as you like, or measures how long
//! it takes to recover.
//!
//! `cargo run -p gear-tests --bin chaos -- --minutes 30 --seed 7`

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use gear_tests::chaos::Chaos;
use gear_tests::chaos::large::Large;
use gear_tests::chaos::measure::Bench;
use gear_tests::chaos::updates::{Medium, Updates};
use gear_tests::cluster::Cluster;
use gear_tests::programs::{built_in, kept, programs};
use gear_tests::services::Services;

/// Runs a cluster of real processes, injects failures by a plan that depends only on a seed, and
/// compares the output of its job with the simulator's reference model.
#[derive(Parser)]
struct Options {
    /// Minutes of failures
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,

    /// Seed of the plan; by default a new one for each run
    #[arg(long)]
    seed: Option<u64>,

    /// Runs, each with the next seed
    #[arg(long, default_value_t = 1)]
    runs: u64,

    /// Nodes, three of which are masters
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(4..))]
    nodes: u64,

    /// Records a second from each of the job's two sources
    #[arg(long, default_value_t = 500)]
    rate: u64,

    /// Measures recovery this many times instead
    #[arg(long, value_name = "TIMES", num_args = 0..=1, default_missing_value = "5")]
    measure: Option<usize>,

    /// Mebibytes of state of the job that `--changes` changes; by default it has little
    #[arg(long, value_name = "MIB", requires = "changes")]
    state: Option<u64>,

    /// Changes the running job this many times in each way instead, and measures for how long it
    /// has no new output
    #[arg(long, value_name = "TIMES", num_args = 0..=1, default_missing_value = "5")]
    changes: Option<usize>,

    /// Updates, scales and rolls back a job this many times instead, and kills processes meanwhile
    #[arg(long, value_name = "TIMES", num_args = 0..=1, default_missing_value = "10")]
    updates: Option<usize>,

    /// Lets the job of `--updates` go from Kafka to Kafka, on a broker that this program starts
    #[arg(long, requires = "updates")]
    kafka: bool,

    /// Kills, scales and updates a job with this much memory and ten times as much state instead
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(16..))]
    large: Option<u64>,

    /// Folder with `node_program` and `job_large` for `--large`, if they are built already
    #[arg(long, value_name = "DIR", requires = "large")]
    programs: Option<PathBuf>,
}

/// Runs a job with this many bytes of memory, and prints how it went.
fn large(memory: u64, folder: Option<PathBuf>) -> ExitCode {
    let names = ["node_program", "job_large"];
    let built = folder.map_or_else(|| programs(&[], &names), |folder| built_in(&folder, &names));
    let Some([node, job]) = built.as_deref() else { return ExitCode::FAILURE };
    let (node, job) = (kept(node), job.clone());
    let cluster = Cluster::new(node, 1);
    let store = cluster.path("checkpoints");
    let report = Large { node, job, memory, text_bytes: 200 }.run(cluster, &store);
    println!("{report}");
    if report.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Starts a broker, or prints why that is not possible.
fn broker() -> Option<Services> {
    if cfg!(feature = "services") {
        Services::start().inspect_err(|error| eprintln!("{error}")).ok()
    } else {
        eprintln!("this program was built without Kafka: give cargo `--features services`");
        None
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(mebibytes) = options.large {
        return large(mebibytes << 20, options.programs);
    }
    let broker = if options.kafka { broker() } else { None };
    if options.kafka && broker.is_none() {
        return ExitCode::FAILURE;
    }
    let features: &[&str] = if options.kafka { &["services"] } else { &[] };
    let job = if options.updates.is_some() { "job_hostile" } else { "job_chaos" };
    let built = programs(features, &["node_program", job]);
    let Some([node, job]) = built.as_deref() else { return ExitCode::FAILURE };
    if let Some(times) = options.measure {
        let mut bench = Bench::start(node, job);
        println!("{}", bench.leader(times));
        println!("{}", bench.executor(times));
        println!("{}", bench.worker(times));
        return ExitCode::SUCCESS;
    }
    if let Some(times) = options.changes {
        let figures = match options.state {
            None => Bench::start(node, job).changes(times),
            Some(mebibytes) => {
                let Some(built) = programs(&[], &["job_hostile"]) else { return ExitCode::FAILURE };
                Bench::holding(mebibytes, node, &built[0]).changes_of_held(times)
            }
        };
        figures.iter().for_each(|figure| println!("{figure}"));
        return ExitCode::SUCCESS;
    }
    let first = options.seed.unwrap_or_else(|| {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        since.unwrap_or_default().as_secs()
    });
    for seed in first..first + options.runs.max(1) {
        let lasts = Duration::from_secs_f64(options.minutes.max(0.1) * 60.0);
        let report = match options.updates {
            Some(changes) => {
                let (node, job) = (node.clone(), job.clone());
                let topics = |broker: &Services| Medium::Topics {
                    brokers: broker.brokers().to_owned(),
                    name: format!("updates-{seed}"),
                };
                let medium = broker.as_ref().map_or(Medium::Files, topics);
                Updates { node, job, seed, changes, medium }.run()
            }
            None => {
                let (nodes, rate) = (options.nodes as usize, options.rate);
                Chaos { nodes, rate, ..Chaos::new(node, job, seed, lasts) }.run()
            }
        };
        println!("{report}");
        if !report.is_good() {
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}
