//! A job with two operators that read a table, one of them with keys. It is scaled and updated
//! while the table changes.
//!
//! Which change a record sees depends on the schedule. But each record must see the first contents
//! if the job waits for them, and each key must see the whole table at the end.

use std::collections::BTreeMap;
use std::sync::Arc;

use gear_connectors::files;
use gear_connectors::model::ModelDisk;
use gear_core::api::{ProcessContext, States, TableProcess, ValueState};
use gear_core::common::dag::scale;
use gear_core::dsl::{App, Job, Settings};
use gear_core::protocol::control::{AppSpec, LaunchOrder};
use gear_core::time::{Duration, EventTime};

use super::versions::Version;
use super::{Jobs, Output, Real, Setup, Wanted, Work};
use crate::large::with_little_memory;
use crate::random::{Part, Random, mix};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::user::{compare, lines};
use crate::workload::Row;
use crate::workload::source::{Entry, Gate, Pace, PartitionData, Rows};

/// The scenario's name on the command line.
pub(crate) const TABLES_NAME: &str = "tables";

const KEY_GROUPS: u32 = 12;
const EXECUTORS: u32 = 2;
/// The keys of the records, and those of the table that each partition changes.
const KEYS: u64 = 7;
/// The first contents have keys from here on, which no change touches.
const FIRST: u64 = 1_000;

type Table = BTreeMap<u64, u64>;

struct Tables {
    parallelism: u32,
    waits: bool,
    interval: Duration,
    records_per_turn: usize,
    first: Rows,
    changes: Rows,
    records: Rows,
    gate: Gate,
}

/// A source with these numbers of rows in its partitions. `key` gets the partition and a random
/// number.
fn source(random: &mut Random, sizes: &[u64], gate: &Gate, key: fn(u64, u64) -> u64) -> Rows {
    let partition = |(number, size): (u64, &u64)| {
        let row = |_| (random.next(), key(number, random.next() >> 8), 0, String::new());
        let entries = (0..*size).map(row).map(Entry::Row).collect();
        PartitionData { name: format!("part-{number}"), entries }
    };
    let partitions = Arc::new((0..).zip(sizes).map(partition).collect());
    // A pause of the source must not end the wait for the table.
    let pace = Pace { burst: [20, u64::MAX][sizes[0] as usize % 2], gap: Duration::from_millis(5) };
    Rows { partitions, pace, gate: gate.clone(), pauses: None }
}

fn rows(source: &Rows) -> impl Iterator<Item = &Row> {
    source.partitions.iter().flat_map(|it| &it.entries).filter_map(|entry| match entry {
        Entry::Row(row) => Some(row),
        Entry::Malformed(_) => None,
    })
}

/// A fifth of the changes remove their key.
fn change((id, key, ..): Row) -> (u64, Option<u64>) {
    (key, (key >= FIRST || !id.is_multiple_of(5)).then_some(id))
}

fn digest(table: &Table) -> u64 {
    table.iter().fold(0, |hash, (key, value)| mix(mix(hash ^ key) ^ value))
}

/// Counts the records of each key, and emits the count with the table at the end.
#[derive(Clone)]
struct Count {
    count: ValueState<u64>,
    waits: bool,
}

/// What a record says about the table: how much of the first contents it has, if that is certain.
fn seen(table: &Table, waits: bool) -> usize {
    if waits { table.range(FIRST..).count() } else { 0 }
}

impl TableProcess for Count {
    type Key = u64;
    type In = Row;
    type Out = String;
    type Side = ();
    type TableKey = u64;
    type TableValue = u64;

    fn open(&mut self, states: &mut States) {
        self.count = states.value("count");
    }

    fn on_record(&mut self, row: Row, table: &Table, cx: &mut ProcessContext<'_, String, ()>) {
        let count = cx.get(self.count).unwrap_or(0) + 1;
        cx.set(self.count, &count);
        cx.set_event_timer(EventTime::MAX);
        cx.emit(format!("record {} {} {}", row.0, row.2, seen(table, self.waits)));
    }

    fn on_event_timer(
        &mut self,
        _: EventTime,
        key: u64,
        table: &Table,
        cx: &mut ProcessContext<'_, String, ()>,
    ) {
        cx.emit(format!("key {key} {} {}", cx.get(self.count).unwrap_or(0), digest(table)));
    }
}

impl Tables {
    fn draw(random: &mut Random) -> Self {
        let (gate, open) = (Gate::default(), Gate::default());
        let first = [random.pick(&[0, 3, 200]), random.pick(&[1, 50])];
        // Without changes, the table ends long before the job.
        let changes = [random.pick(&[0, 100, 300]); 3];
        Self {
            parallelism: random.between(1, 3) as u32,
            waits: random.permille(700),
            interval: Duration::from_millis(random.pick(&[20, 100, 400])),
            records_per_turn: random.pick(&[1, 3, 50]),
            first: source(random, &first, &open, |_, number| FIRST + number),
            // Only the changes of one partition have a known order.
            changes: source(random, &changes, &gate, |of, number| of * KEYS + number % KEYS),
            records: source(random, &[150, 100], &gate, |_, number| number % KEYS),
            gate,
        }
    }

    fn build(&self, version: Version) -> Result<Job, String> {
        let (parallelism, _) = version.parallelism(self.parallelism, KEY_GROUPS);
        let mut app = App::new(TABLES_NAME, (), Settings { parallelism, key_groups: KEY_GROUPS });
        let mut table = app.source("first", self.first.clone()).map("set", change).fork();
        if rows(&self.changes).next().is_some() {
            let changes = app.source("changes", self.changes.clone()).map("change", change);
            table = table.union("all", changes);
        }
        let waits = self.waits;
        let records = app.source("records", self.records.clone()).with_table(table.clone());
        let records = if waits { records } else { records.without_waiting() };
        let look = move |row: Row, table: &Table| (row.0, row.1, seen(table, waits) as i64, row.3);
        let keyed = records.map("look", look).key_by(|row| row.1).with_table(table);
        let keyed = if waits { keyed } else { keyed.without_waiting() };
        let counts = keyed.process("count", Count { count: ValueState::default(), waits });
        counts.sink("out", files::lines_sink::<String>("out"));
        app.finish().map_err(|errors| format!("{errors:?}"))
    }

    fn expected(&self) -> Vec<String> {
        let mut table = Table::new();
        for row in rows(&self.first).chain(rows(&self.changes)) {
            match change(row.clone()) {
                (key, Some(value)) => table.insert(key, value),
                (key, None) => table.remove(&key),
            };
        }
        let (seen, digest) = (seen(&table, self.waits), digest(&table));
        let records = rows(&self.records).map(|row| format!("record {} {seen} {seen}", row.0));
        let counts = crate::oracle::counted(rows(&self.records).map(|row| row.1));
        records
            .chain(counts.iter().map(|(key, count)| format!("key {key} {count} {digest}")))
            .collect()
    }
}

impl Jobs for Tables {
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

impl Work for Tables {
    fn specs(&self) -> Vec<AppSpec> {
        vec![AppSpec { binary: vec![7; 32], ..super::spec(TABLES_NAME, EXECUTORS) }]
    }

    fn version(&self, of: &AppSpec, number: u64, scales: bool) -> Option<AppSpec> {
        Some(Version::of(of).next(number, scales).spec(of, EXECUTORS))
    }

    fn scaled(&self, spec: &AppSpec, random: &mut Random) -> Option<BTreeMap<String, u32>> {
        let mut graph = self.build(Version::of(spec)).ok()?.graph;
        let name = random.pick(&["look", "count", "first", "records"]);
        scale(&mut graph, &[(name.to_owned(), random.between(1, 4) as u32)]).ok()?;
        Some(graph.processors.into_iter().map(|it| (it.uid, it.parallelism)).collect())
    }

    fn files(&self) -> ModelDisk {
        ModelDisk::new(0)
    }

    fn records_per_turn(&self) -> usize {
        self.records_per_turn
    }

    fn counts(&self) -> Option<(&'static str, &'static str)> {
        Some(("records", "count"))
    }

    fn feed(&self, permille: u64) {
        self.gate.open(permille);
    }

    fn punctual(&self) -> bool {
        true
    }

    fn judge(&self, output: &Output<'_>) -> (Vec<String>, u64) {
        let found: Vec<String> =
            lines(output.disk, &self.files()).into_values().flatten().collect();
        (compare("the output", &self.expected(), &found).told, found.len() as u64)
    }
}

/// Runs a seed of a job whose operators read a table. In a third of the seeds, the counts are kept
/// in an LSM tree.
pub(crate) fn run_tables(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let run = |seed| run(seed, wanted, options);
    if seed.is_multiple_of(3) { with_little_memory(TABLES_NAME, seed, run) } else { run(seed) }
}

fn run(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let work = Tables::draw(&mut Part::Tables.random(seed));
    let setup = Setup::draw_with_all_changes(seed, EXECUTORS + 2, &[], wanted);
    let real = Real::<Seeded>::new(&work).with_probe_ports(true);
    let mut report = choosing(seed, || super::simulate(&setup, &real, &work, options));
    report.scenario = TABLES_NAME;
    let waits = if work.waits { "waits" } else { "does not wait" };
    report.about = format!("{}; the job {waits} for its table", setup.describe());
    report.changes = wanted.arguments();
    report
}
