//! From one process of the operating system to another, over loopback.

mod counted;
mod framed;
mod machine;
mod masters;
mod mesh;
mod raw;
mod tls;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use gear_connectors::driver::os::OsFiles;
use gear_core::app::{AppPlan, Placement, plan_job};
use gear_core::cluster::host::process::Process;
use gear_core::cluster::host::{AppConfig, AppProcess, ExecutorConfig, ExecutorProcess, NoFaults};
use gear_core::dataplane::checkpoint::Identity;
use gear_core::dataplane::executor::Program;
use gear_core::dataplane::task::{QuarantinePolicy, TaskOptions};
use gear_core::dsl::Job;
use gear_core::id::{AppId, AppTerm, ExecutorId, Incarnation};
use gear_core::protocol::control::{Address, AppSpec, LaunchOrder, ProcessId, Role};
use gear_core::time::{Duration, seconds};
use gear_net::runtime::{Runtime, TransportChoice, spawned};
use gear_net::shared::{Folder, Shared};
use gear_net::tcp::Tcp;
use gear_net::tls::Tls;
use gear_net::{EventLoop, Limits, Listener, Transport};

use hdrhistogram::Histogram;

use crate::growth::{self, Cost};
use crate::jobs::{self, How};
use crate::row::{Row, Target};
use crate::threads::{Hundred, parse};
use crate::{keyed, latency};
use machine::drivers;
use masters::{Led, MASTERS};

/// The argument that makes this program one end of a pair.
pub(crate) const CHILD: &str = "--wire-child";

/// What is in front of the seconds that a process has used of the processor.
const USED: &str = "used ";
/// What is in front of the most memory that a process has had, in mebibytes.
const MEMORY: &str = "memory ";
/// What is in front of what a sink has measured.
const MEASURED: &str = "measured ";

/// What is printed of the latency.
const QUANTILES: [f64; 3] = [0.5, 0.99, 0.999];

/// Tasks of each processor of the job that runs on more and more executors.
const SPREAD_TASKS: u32 = 16;

/// Exactly once, as jobs run unless they are told otherwise.
const EPOCHS: Option<Duration> = Some(seconds(1));

const LOOPBACK: &str = "127.0.0.1";

const APP: AppId = AppId(1);
const CLUSTER: u64 = 1;
const TOKEN: u64 = 1;

/// Records of a run: enough for some epochs of a second. In the environment, so that all processes
/// have the same.
pub(crate) fn records() -> u64 {
    const RECORDS: u64 = 50_000_000;
    let set = std::env::var("FIGURES_RECORDS").ok();
    set.map_or(RECORDS, |text| text.parse().expect("FIGURES_RECORDS is a number"))
}

pub(crate) fn rows() -> Vec<Row> {
    let latency = |name, transport: &'static str, quantile: f64, target| {
        Row::beside(name, "us", Target::AtMost(target), "a bare socket", move || {
            (
                Box::new(move || {
                    let (values, _) = pair("latency", transport, EPOCHS);
                    values[QUANTILES.iter().position(|it| *it == quantile).unwrap()]
                }),
                Box::new(move || raw::latency(quantile)),
            )
        })
    };
    vec![
        Row::against(
            "two processes, 100-byte records",
            "M records/s",
            0.75,
            "raw TCP, the best of 5 sizes of a write",
            || (Box::new(|| one_way("tcp")), Box::new(raw::best)),
        ),
        Row::against(
            "two processes that share memory, 100-byte records",
            "M records/s",
            1.5,
            "raw TCP, the best of 5 sizes of a write",
            || (Box::new(|| one_way("shared")), Box::new(raw::best)),
        ),
        Row::against(
            "two bare processes, frames as Gear's links",
            "M records/s",
            0.75,
            "raw TCP, the best of 5 sizes of a write",
            || (Box::new(framed::receive), Box::new(raw::best)),
        ),
        Row::against("two processes over io_uring", "M records/s", 1.0, "over epoll", || {
            (Box::new(|| one_way("io_uring")), Box::new(|| one_way("epoll")))
        }),
        Row::against("8 executors, all to all", "M records/s", 1.0, "over epoll", || {
            (Box::new(|| mesh::measure("io_uring", 8)), Box::new(|| mesh::measure("epoll", 8)))
        }),
        Row::against("4 executors, all to all", "M records/s", 1.0, "over epoll", || {
            (Box::new(|| mesh::measure("tcp", 4)), Box::new(|| mesh::measure("epoll", 4)))
        }),
        Row::against("two processes over mTLS", "M records/s", 0.85, "a bare rustls pair", || {
            (Box::new(|| one_way("tls")), Box::new(tls::bare))
        }),
        Row::against(
            "two processes, keyed count, 1 M keys",
            "M records/s",
            0.6,
            "plain loop, same hash",
            || (Box::new(|| keyed("tcp", None)), Box::new(|| keyed::plain(records()))),
        ),
        Row::against(
            "two processes, keyed count, epochs of 1 s",
            "M records/s",
            0.97,
            "without epochs",
            || (Box::new(|| keyed("tcp", EPOCHS)), Box::new(|| keyed("tcp", None))),
        ),
        Row::against(
            "two processes that share memory, keyed count",
            "M records/s",
            1.0,
            "over TCP",
            || (Box::new(|| keyed("shared", EPOCHS)), Box::new(|| keyed("tcp", EPOCHS))),
        ),
        latency("two processes at 50,000 records/s, p50", "tcp", 0.5, 100.0),
        latency("two processes at 50,000 records/s, p99", "tcp", 0.99, 100.0),
        latency("two processes at 50,000 records/s, p99.9", "tcp", 0.999, 5_000.0),
        latency("two processes that share memory, 50,000 records/s, p50", "shared", 0.5, 100.0),
        latency("two processes that share memory, 50,000 records/s, p99", "shared", 0.99, 100.0),
        latency(
            "two processes that share memory, 50,000 records/s, p99.9",
            "shared",
            0.999,
            5_000.0,
        ),
    ]
}

/// One end of a pair, by the arguments behind [`CHILD`].
pub(crate) fn child(arguments: &[String]) -> ExitCode {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["raw", to, size] => raw::send(to, size.parse().unwrap()),
        ["framed", to] => framed::send(to),
        ["paced", to] => raw::pace(to),
        ["tls", to, store] => tls::send(to, Path::new(store)),
        ["executor", job, transport, id, store] => {
            let id = ExecutorId(id.parse().unwrap());
            executor(job, transport, id, Path::new(store));
        }
        _ => panic!("unknown arguments {arguments:?}"),
    }
    println!("{USED}{}", jobs::cpu(libc::CLOCK_PROCESS_CPUTIME_ID).as_secs_f64());
    println!("{MEMORY}{}", jobs::peak_memory());
    ExitCode::SUCCESS
}

/// This program again, with its output to be read.
fn launch(arguments: &[&str]) -> (Child, BufReader<std::process::ChildStdout>) {
    launch_on(None, arguments)
}

/// The same in a network namespace.
fn launch_on(
    namespace: Option<&str>,
    arguments: &[&str],
) -> (Child, BufReader<std::process::ChildStdout>) {
    let program = std::env::current_exe().unwrap();
    let mut command = Command::new(if namespace.is_some() { Path::new("ip") } else { &program });
    if let Some(namespace) = namespace {
        command.args(["netns", "exec", namespace]).arg(&program);
    }
    // As nodes start the processes of jobs.
    let pages = std::env::var("GLIBC_TUNABLES");
    let pages = pages.unwrap_or_else(|_| "glibc.malloc.hugetlb=1".into());
    let mut child = command
        .env("GLIBC_TUNABLES", pages)
        .arg(CHILD)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    (child, output)
}

/// The network namespace of an executor, and its IP address there; none if it runs beside this
/// process. `FIGURES_HOSTS` in the environment lists them as `NAMESPACE=ADDRESS`, with spaces.
fn host(executor: u32) -> Option<(String, String)> {
    let hosts = std::env::var("FIGURES_HOSTS").ok()?;
    let host = hosts.split(' ').nth(executor as usize).and_then(|host| host.split_once('='));
    let (namespace, address) = host.expect("FIGURES_HOSTS has a host for each executor");
    Some((namespace.into(), address.into()))
}

fn line(output: &mut impl BufRead) -> String {
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    line.trim().to_string()
}

/// The seconds that a process without a sink has used of the processor.
fn used(output: &mut impl BufRead) -> f64 {
    line(output).strip_prefix(USED).unwrap().parse().unwrap()
}

/// What a sink measures of the way of each record, in nanoseconds.
type Found = Arc<Mutex<Histogram<u64>>>;

fn found() -> Found {
    Arc::new(Mutex::new(Histogram::new(3).unwrap()))
}

fn job(name: &str, found: &Found) -> Job {
    jobs::job(How::on_threads(2), |app| match name {
        "records" => {
            app.source("records", Hundred::new(records())).sink("parse", raw::timed(parse()));
        }
        "keyed" => keyed::describe(app, records(), counted::sink(records())),
        "spread" => growth::describe(app, records(), SPREAD_TASKS, SPREAD_TASKS),
        "latency" => latency::describe(app, found),
        _ => mesh::describe(app, name.strip_prefix(mesh::JOB).unwrap().parse().unwrap()),
    })
}

fn order(role: Role) -> LaunchOrder {
    let process = ProcessId { app: APP, role };
    LaunchOrder { process, spec: AppSpec::default(), token: TOKEN }
}

/// Runs a process to its end. It listens at this IP address.
fn drive<P: Process + 'static>(
    process: P,
    transport: &str,
    store: &Path,
    ip: &str,
    listens: impl FnOnce(Address),
) {
    let usual = std::env::var("FIGURES_TRANSPORT").map(|name| name.parse().unwrap());
    let choice: TransportChoice = transport.parse().or(usual).unwrap_or_default();
    let runtime = Runtime::new(choice).unwrap();
    let sockets = runtime.sockets(Tcp::new());
    let at = Address(format!("{ip}:0"));
    match transport {
        "tls" => {
            let tls = Tls::new(sockets, &tls::files(store)).unwrap();
            runtime.block_on(run(process, tls, store, &at, listens));
        }
        "shared" => {
            let folder = Folder::open(store.with_file_name("shared")).unwrap();
            let shared = Shared::new(sockets, folder, None);
            runtime.block_on(run(process, shared, store, &at, listens));
        }
        _ => runtime.block_on(run(process, sockets, store, &at, listens)),
    }
}

async fn run<P: Process + 'static, T: Transport>(
    process: P,
    transport: T,
    store: &Path,
    at: &Address,
    listens: impl FnOnce(Address),
) {
    let listener = transport.listen(at).await.unwrap();
    listens(listener.address());
    let drivers = drivers(transport, store);
    let running = EventLoop::new(process, listener, drivers, Limits::default());
    let reason = spawned(running.run()).await;
    assert!(["finished", "the app has ended"].contains(&reason.text.as_str()), "{reason}");
}

fn executor(name: &str, transport: &str, id: ExecutorId, store: &Path) {
    let found = found();
    let Job { graph, factories, .. } = job(name, &found);
    let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
    let config = ExecutorConfig {
        cluster: CLUSTER,
        order: order(Role::Executor(id)),
        incarnation: Incarnation(u64::from(id.0) + 2),
        program: Arc::new(Program { graph, factories, options }),
        memory: 0,
    };
    let process = ExecutorProcess::<NoFaults>::new(config);
    let ip = host(id.0).map_or_else(|| LOOPBACK.into(), |(_, ip)| ip);
    drive(process, transport, store, &ip, |address| println!("{address}"));
    let found = found.lock().unwrap();
    if !found.is_empty() {
        let values = QUANTILES.map(|it| (found.value_at_quantile(it) as f64 / 1e3).to_string());
        println!("{MEASURED}{}", values.join(" "));
    }
}

/// Records from one to the other.
fn one_way(transport: &str) -> f64 {
    let (values, used) = pair("records", transport, EPOCHS);
    rate(values[0], &used)
}

/// Numbers of a source in one process, counted by key in the other one. The counts go to a sink
/// beside the source.
fn keyed(transport: &str, epochs: Option<Duration>) -> f64 {
    let (values, used) = pair("keyed", transport, epochs);
    rate(values[0], &used)
}

/// Numbers of many sources, counted by key in as many tasks, all on this number of executors.
pub(crate) fn spread(executors: u32) -> Cost {
    let Printed { used, memory, passed, .. } = run_job("spread", "shared", EPOCHS, executors);
    // They share two cores.
    let busy = used.iter().sum::<f64>() / f64::from(executors.min(2));
    Cost { rate: rate(passed, &[busy]), memory }
}

/// Runs a job in two processes; gives what the sink has measured, and the seconds that each process
/// has used of the processor.
fn pair(name: &str, transport: &str, epochs: Option<Duration>) -> (Vec<f64>, Vec<f64>) {
    let Printed { values, used, .. } = run_job(name, transport, epochs, 2);
    (values, used)
}

/// What the executors of a job have printed.
#[derive(Default)]
struct Printed {
    /// What the sinks have measured.
    values: Vec<f64>,
    /// The seconds that each executor has used of the processor.
    used: Vec<f64>,
    /// The most memory of all of them together, in mebibytes.
    memory: f64,
    /// How many seconds the job has taken.
    passed: f64,
}

/// Runs a job with a process for each executor, and its app master here.
fn run_job(name: &str, transport: &str, epochs: Option<Duration>, executors: u32) -> Printed {
    let folder = jobs::temporary();
    let store: PathBuf = folder.path().join("store");
    std::fs::create_dir_all(&store).unwrap();
    tls::make(&store);
    let mut children = Vec::new();
    let mut addresses = BTreeMap::new();
    for id in 0..executors {
        let number = id.to_string();
        let arguments = ["executor", name, transport, &number, store.to_str().unwrap()];
        let namespace = host(id).map(|(namespace, _)| namespace);
        let (child, mut output) = launch_on(namespace.as_deref(), &arguments);
        addresses.insert(ExecutorId(id), Address(line(&mut output)));
        children.push((child, output));
    }
    let config = AppConfig {
        cluster: CLUSTER,
        order: order(Role::AppMaster(AppTerm(1))),
        incarnation: Incarnation(1),
        masters: BTreeMap::from([(MASTERS, masters::address())]),
        plan: plan(&job(name, &found()), epochs, executors),
    };
    let app = Led::new(AppProcess::new(config), addresses);
    let began = Instant::now();
    drive(app, transport, &store, LOOPBACK, |_| {});
    let mut printed = Printed { passed: began.elapsed().as_secs_f64(), ..Printed::default() };
    for (mut child, output) in children {
        for line in output.lines().map(Result::unwrap) {
            if let Some(seconds) = line.strip_prefix(USED) {
                printed.used.push(seconds.parse().unwrap());
            } else if let Some(memory) = line.strip_prefix(MEMORY) {
                printed.memory += memory.parse::<f64>().unwrap();
            } else if let Some(found) = line.strip_prefix(MEASURED) {
                printed.values.extend(found.split(' ').map(|value| value.parse::<f64>().unwrap()));
            }
        }
        let status = child.wait().unwrap();
        assert!(status.success(), "an executor has ended with {status}");
    }
    printed
}

/// M records/s by the time that passed; or by what the busier of the processes has used of the
/// processor, on a machine that others use.
fn rate(passed: f64, used: &[f64]) -> f64 {
    let busier = used.iter().copied().fold(0.0, f64::max);
    let seconds = if jobs::BY_CPU.load(Ordering::Relaxed) { busier } else { passed };
    records() as f64 / seconds / 1e6
}

/// The plan of a job on this number of executors, on which neighbouring tasks sit apart.
fn plan(job: &Job, epochs: Option<Duration>, executors: u32) -> AppPlan {
    let identity = Identity { app: "wire".into(), digest: 1, arguments: String::new() };
    let placement = Placement::on_executors(&job.graph, executors);
    let mut plan = plan_job(job, identity, 1, placement, &mut OsFiles::default()).unwrap();
    plan.epoch_interval = epochs;
    plan
}
