//! A job with a source and a sink of the kit, and with files in an object store. It is scaled and
//! updated, while its servers fail calls before and after they have taken effect.
//!
//! The source's server forgets what the job releases. The sink's server remembers only the number
//! of each writer's last batch, and must get the counts of each key in their order.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use gear_connectors::files;
use gear_connectors::kit::{self, Batch, Deliverer, Failure, Output as Pushed, Refused};
use gear_connectors::model::ModelDisk;
use gear_core::common::dag::scale;
use gear_core::dsl::{App, Job, Settings};
use gear_core::protocol::control::{AppSpec, LaunchOrder};
use gear_core::time::Duration;

use super::source_state::{self, LastValues};
use super::versions::Version;
use super::{Jobs, Output, Real, Setup, Wanted, Work};
use crate::large::with_little_memory;
use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::user::{compare, lines};

/// The scenario's name on the command line.
pub(crate) const KIT_NAME: &str = "kit";

const KEY_GROUPS: u32 = 12;
const EXECUTORS: u32 = 2;
const PARTITIONS: u64 = 3;
pub(super) const RECORDS: u64 = 120;
const KEYS: u64 = 5;
const LEDGER: &str = "ledger";

/// Both servers.
struct Servers {
    random: Random,
    /// Of 1,000 calls, those that fail.
    failing: u64,
    /// The records that each partition has so far, and the readers that wait for more.
    written: u64,
    waiting: Vec<Waker>,
    released: BTreeMap<String, u64>,
    marks: BTreeMap<String, u64>,
    ledger: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Client(Arc<Mutex<Servers>>);

impl Client {
    fn servers(&self) -> MutexGuard<'_, Servers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn wait_for_record(&self, number: u64) {
        let is_written = poll_fn(|context| {
            let mut servers = self.servers();
            if number < servers.written {
                return Poll::Ready(());
            }
            servers.waiting.push(context.waker().clone());
            Poll::Pending
        });
        is_written.await;
    }

    pub(super) fn perhaps_fail(&self) -> Result<(), Failure> {
        let Servers { random, failing, .. } = &mut *self.servers();
        if random.permille(*failing) {
            Err(Failure::again("the connection is lost"))
        } else {
            Ok(())
        }
    }
}

impl kit::Reader for Client {
    type Out = u64;
    type Position = u64;

    async fn partitions(&self) -> Result<Vec<String>, Failure> {
        Ok((0..PARTITIONS).map(|partition| partition.to_string()).collect())
    }

    async fn read(
        &self,
        partition: &str,
        after: Option<u64>,
        out: &mut Pushed<Self>,
    ) -> Result<(), Failure> {
        if after < self.servers().released.get(partition).copied() {
            return Err(Failure::stop("the job needs records that it has released"));
        }
        for number in after.map_or(0, |after| after + 1)..RECORDS {
            self.wait_for_record(number).await;
            out.push(number, partition.parse::<u64>()? * RECORDS + number).await;
            if number.is_multiple_of(16) {
                self.perhaps_fail()?;
            }
        }
        Ok(())
    }

    async fn release(&self, partition: &str, position: u64) -> Result<(), Failure> {
        let mut servers = self.servers();
        let released = servers.released.entry(partition.to_owned()).or_default();
        *released = position.max(*released);
        Ok(())
    }
}

impl kit::Writer for Client {
    type In = (u64, u64);

    fn place(&self) -> String {
        LEDGER.to_owned()
    }

    fn encode(&self, (key, count): &(u64, u64), out: &mut Vec<u8>) -> Result<(), Refused> {
        out.extend(format!("{key} {count}\n").bytes());
        Ok(())
    }

    async fn check(&self) -> Result<(), Failure> {
        self.perhaps_fail()
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        self.perhaps_fail()?;
        {
            let Servers { marks, ledger, .. } = &mut *self.servers();
            let mark = marks.entry(batch.writer()).or_default();
            if batch.number() > *mark {
                *mark = batch.number();
                ledger.extend(String::from_utf8_lossy(batch.bytes()).lines().map(str::to_owned));
            }
        }
        self.perhaps_fail()
    }
}

struct Kit {
    client: Client,
    parallelism: u32,
    interval: Duration,
    records_per_turn: usize,
    batch_bytes: u64,
    batch_after: Duration,
    roll_after: Duration,
    /// The job has a second source, which has keyed state.
    has_source_state: bool,
}

impl Kit {
    fn draw(seed: u64) -> Self {
        let mut random = Part::Kit.random(seed);
        let servers = Servers {
            failing: random.pick(&[0, 50, 300]),
            random: Random::for_part(random.next(), 0),
            written: 0,
            waiting: Vec::new(),
            released: BTreeMap::new(),
            marks: BTreeMap::new(),
            ledger: Vec::new(),
        };
        Self {
            client: Client(Arc::new(Mutex::new(servers))),
            parallelism: random.between(1, 3) as u32,
            interval: Duration::from_millis(random.pick(&[20, 100, 400])),
            records_per_turn: random.pick(&[1, 3, 50]),
            batch_bytes: random.pick(&[20, 200, 1_000_000]),
            batch_after: Duration::from_millis(random.pick(&[0, 0, 700])),
            roll_after: Duration::from_millis(random.pick(&[0, 500, 60_000])),
            has_source_state: random.permille(400),
        }
    }

    fn build(&self, version: Version) -> Result<Job, String> {
        let (parallelism, _) = version.parallelism(self.parallelism, KEY_GROUPS);
        let mut app = App::new(KIT_NAME, (), Settings { parallelism, key_groups: KEY_GROUPS });
        let numbers = app.source("numbers", kit::source(self.client.clone())).fork();
        let lake = files::lines_sink::<u64>("s3://lake/numbers").with_faults::<Seeded>();
        let lake = lake.roll_bytes(10 * self.batch_bytes).roll_after(self.roll_after);
        numbers.clone().sink("lake", lake.folder_by(|number| number % 2));
        let ledger = kit::sink(self.client.clone()).with_faults::<Seeded>();
        let ledger = ledger.batch_bytes(self.batch_bytes).batch_after(self.batch_after);
        numbers.key_by(|number| number % KEYS).count("count").updates().sink(LEDGER, ledger);
        if self.has_source_state {
            let values = app.source("values", kit::source(LastValues(self.client.clone())));
            values.sink("changes", files::lines_sink::<String>("changes"));
        }
        app.finish().map_err(|errors| format!("{errors:?}"))
    }
}

impl Jobs for Kit {
    fn job(&self, _: u64) -> Result<Job, String> {
        self.build(Version::default())
    }

    fn job_for(&self, _: u64, order: &LaunchOrder) -> Result<Job, String> {
        self.build(Version::of(&order.spec))
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(self.interval)
    }
}

impl Work for Kit {
    fn specs(&self) -> Vec<AppSpec> {
        vec![AppSpec { binary: vec![7; 32], ..super::spec(KIT_NAME, EXECUTORS) }]
    }

    fn version(&self, of: &AppSpec, number: u64, scales: bool) -> Option<AppSpec> {
        Some(Version::of(of).next(number, scales).spec(of, EXECUTORS))
    }

    fn scaled(&self, spec: &AppSpec, random: &mut Random) -> Option<BTreeMap<String, u32>> {
        let mut graph = self.build(Version::of(spec)).ok()?.graph;
        let name =
            random.pick(&["numbers", "lake", "values"][..2 + usize::from(self.has_source_state)]);
        scale(&mut graph, &[(name.to_owned(), random.between(1, 4) as u32)]).ok()?;
        Some(graph.processors.into_iter().map(|it| (it.uid, it.parallelism)).collect())
    }

    fn files(&self) -> ModelDisk {
        let mut disk = ModelDisk::new(0);
        disk.offer(Deliverer::new(self.client.clone()));
        disk
    }

    fn records_per_turn(&self) -> usize {
        self.records_per_turn
    }

    fn feed(&self, permille: u64) {
        let mut servers = self.client.servers();
        servers.written = RECORDS * permille / 1_000;
        servers.waiting.drain(..).for_each(Waker::wake);
    }

    fn punctual(&self) -> bool {
        false
    }

    fn judge(&self, output: &Output<'_>) -> (Vec<String>, u64) {
        let all = PARTITIONS * RECORDS;
        let mut numbers: Vec<String> = (0..all).map(|number| number.to_string()).collect();
        if self.has_source_state {
            numbers.extend(source_state::expected());
        }
        let lake: Vec<String> = lines(output.disk, &self.files()).into_values().flatten().collect();
        let mut wrong = compare("the lake", &numbers, &lake).told;
        let ledger = self.client.servers().ledger.clone();
        for key in 0..KEYS {
            let expected: Vec<_> = (1..=all / KEYS).map(|count| format!("{key} {count}")).collect();
            let mut found = ledger.clone();
            found.retain(|line| line.starts_with(&format!("{key} ")));
            let told = compare("the ledger", &expected, &found).told;
            // After scaling, the next task of a key does not wait for a batch that was open.
            if told.is_empty() && found != expected && self.batch_after.is_zero() {
                wrong.push(format!("order: the ledger has the counts of key {key} out of order"));
            }
            wrong.extend(told);
        }
        (wrong, (lake.len() + ledger.len()) as u64)
    }
}

/// Runs a seed of a job whose connectors are made with the kit.
pub(crate) fn run_kit(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let work = Kit::draw(seed);
    let setup = Setup::draw_with_all_changes(seed, EXECUTORS + 2, &[], wanted);
    let real = Real::<Seeded>::new(&work).with_probe_ports(true);
    let run = |_| choosing(seed, || super::simulate(&setup, &real, &work, options));
    let evicts = work.has_source_state && !seed.is_multiple_of(3);
    let mut report = if evicts { with_little_memory(KIT_NAME, seed, run) } else { run(seed) };
    if !work.client.servers().released.is_empty() {
        *report.rare.entry("a server forgot records that were released").or_default() += 1;
    }
    (report.scenario, report.about) = (KIT_NAME, setup.describe());
    report.changes = wanted.arguments();
    report
}
