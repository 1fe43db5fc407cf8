//! A job with ten times as much state as its executors have memory, and a sink of the kit.
//!
//! A backfill writes keys that then expire together by the wall clock, while live records keep
//! coming. Executors enforce their budget, and each request to the store takes time. The rules:
//!
//! * Nothing stops or rolls back, unless an executor was killed.
//! * Live records are processed, and epochs commit, within the time of a fixed number of requests.
//! * Each record counts once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_connectors::generate;
use gear_connectors::kit::{self, Batch, Deliverer, Failure, Refused};
use gear_connectors::model::ModelDisk;
use gear_core::dsl::{App, Job, Settings};
use gear_core::protocol::control::AppSpec;
use gear_core::time::{Duration, Time};

use super::simulation::Ending;
use super::{AppLook, FaultKind, Faults, Jobs, Output, Planned, Real, Setup, Wanted, Work};
use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::Seeded;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "memory";

const STATE_PER_MEMORY: usize = 10;
/// What a key takes in memory besides its text, roughly.
const KEY_BYTES: usize = 200;
const INTERVAL: Duration = Duration::from_millis(500);
const TIME_TO_LIVE: Duration = Duration::from_secs(20);
/// The live records outlast the expiry of the backfill.
const LIVE_RATE: u64 = 20;
const LIVE_RECORDS: u64 = 60 * LIVE_RATE;
/// How many round trips to the store records and epochs may wait for, besides two intervals.
const RECORD_REQUESTS: u32 = 100;
const EPOCH_REQUESTS: u32 = 400;

/// What a seed decides.
#[derive(Clone, Copy, Debug)]
struct Plan {
    executors: u32,
    parallelism: u32,
    /// The budget of each executor, in bytes.
    memory: usize,
    /// The size of the text in the state of each key.
    text: usize,
    /// The sink writes that text too, so it takes memory from the state when keys expire. It also
    /// gets a burst of five times the budget at the start.
    writes_text: bool,
    /// The mean time of a request to the store with its answer.
    round_trip: Duration,
    /// When an executor is killed.
    kill: Option<Duration>,
    /// Without it the state is small. No task that evicts then excuses what the sink takes.
    has_backfill: bool,
}

impl Plan {
    fn draw(random: &mut Random) -> Self {
        let (executors, parallelism) = random.pick(&[(1, 1), (1, 1), (1, 2), (2, 2)]);
        Self {
            executors,
            parallelism,
            memory: (random.pick(&[6, 8, 12]) * parallelism / executors) as usize * (1 << 20),
            text: random.pick(&[300, 1_000, 1_000, 20_000]),
            writes_text: random.permille(500),
            round_trip: Duration::from_micros(random.pick(&[2_000, 20_000, 20_000])),
            kill: random
                .permille(300)
                .then(|| Duration::from_millis(random.between(3_000, 30_000))),
            has_backfill: random.permille(750),
        }
    }

    const fn backfill(&self) -> u64 {
        if self.has_backfill { self.keys() } else { 0 }
    }

    const fn keys(&self) -> u64 {
        (STATE_PER_MEMORY * self.memory / (self.text + KEY_BYTES)) as u64 * self.executors as u64
    }
}

/// What the job has done.
#[derive(Default)]
struct Progress {
    /// The operator has processed a record since the last look.
    has_moved: bool,
    /// How many it has processed since the last commit. A barrier may wait for a read for each.
    uncommitted: u32,
    /// It has processed the last live record.
    has_ended: bool,
    last: AppLook,
    /// When a record was last processed, and when an epoch last committed.
    since: [Time; 2],
    /// The longest waits for these.
    longest: [Duration; 2],
    /// The last batch of each writer, and the records that the delivered results have counted.
    marks: BTreeMap<String, u64>,
    counts: BTreeMap<u64, u64>,
}

#[derive(Clone)]
struct Memory {
    plan: Plan,
    progress: Arc<Mutex<Progress>>,
}

impl Memory {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn live_key(&self, number: u64) -> u64 {
        crate::random::mix(number) % self.plan.backfill().max(1)
    }
}

impl kit::Writer for Memory {
    type In = (u64, (u64, String));

    fn place(&self) -> String {
        "counts".into()
    }

    fn encode(&self, (key, (count, text)): &Self::In, out: &mut Vec<u8>) -> Result<(), Refused> {
        let text = if self.plan.writes_text { text.as_bytes() } else { &[] };
        out.extend_from_slice(&[&key.to_le_bytes(), &count.to_le_bytes(), text].concat());
        Ok(())
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        let Progress { marks, counts, .. } = &mut *self.progress();
        let mark = marks.entry(batch.writer()).or_default();
        if batch.number() > *mark {
            *mark = batch.number();
            for row in
                batch.bytes().chunks(16 + self.plan.text * usize::from(self.plan.writes_text))
            {
                let [key, count] = [0, 1].map(|at| u64::from_le_bytes(row.as_chunks().0[at]));
                *counts.entry(key).or_default() += count;
            }
        }
        Ok(())
    }
}

impl Jobs for Memory {
    fn job(&self, _: u64) -> Result<Job, String> {
        let mut app =
            App::new(NAME, (), Settings { parallelism: self.plan.parallelism, key_groups: 120 });
        let [keys, this] = [self.clone(), self.clone()];
        let live = move |number| (keys.live_key(number), number + 1 == LIVE_RECORDS);
        let live = app.source("live", generate::from_fn(LIVE_RECORDS, 1, live).rate(LIVE_RATE));
        let count = move |(count, text): &mut (u64, String), (_, is_last): (u64, bool)| {
            (*count, *text) = (*count + 1, "x".repeat(this.plan.text));
            let mut progress = this.progress();
            progress.has_moved = true;
            progress.uncommitted += 1;
            progress.has_ended |= is_last;
        };
        // It counts nothing, and is not slowed down by the state.
        let (records, text) =
            (self.plan.keys() / 2 * u64::from(self.plan.writes_text), self.plan.text);
        let burst =
            app.source("burst", generate::from_fn(records, 2, move |_| (0, (0, "x".repeat(text)))));
        app.source("backfill", generate::from_fn(self.plan.backfill(), 2, |key| (key, false)))
            .union("all", live)
            .key_by(|(key, _)| *key)
            .time_to_live(TIME_TO_LIVE)
            .fold("count", (0, String::new()), count)
            .union("output", burst)
            .sink("counts", kit::sink(self.clone()));
        app.finish().map_err(|errors| format!("{errors:?}"))
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    fn memory(&self) -> usize {
        self.plan.memory
    }
}

impl Work for Memory {
    fn specs(&self) -> Vec<AppSpec> {
        vec![super::spec(NAME, self.plan.executors)]
    }

    fn files(&self) -> ModelDisk {
        let mut disk = ModelDisk::new(0);
        disk.offer(Deliverer::new(self.clone()));
        disk
    }

    fn feed(&self, _: u64) {}

    fn punctual(&self) -> bool {
        false
    }

    fn is_timed(&self) -> bool {
        true
    }

    fn is_narrated(&self) -> bool {
        true
    }

    fn watch(&self, now: Time, app: &AppLook) -> Result<(), String> {
        let Progress { has_moved, uncommitted, has_ended, last, since, longest, .. } =
            &mut *self.progress();
        if app.roll_backs > self.plan.kill.is_some().into() {
            return Err("memory: tasks rolled back, although no process was killed".into());
        }
        let last = std::mem::replace(last, *app);
        // At the end of the input, all keys that are left are emitted in one epoch.
        let is_excused = !app.runs || app.roll_backs > last.roll_backs || *has_ended;
        if app.committed > last.committed {
            *uncommitted = 0;
        }
        let rules = [
            (std::mem::take(has_moved), RECORD_REQUESTS, "no record was processed"),
            (
                app.committed > last.committed,
                EPOCH_REQUESTS + *uncommitted,
                "no epoch has committed",
            ),
        ];
        for (index, (has_progress, requests, what)) in rules.into_iter().enumerate() {
            if has_progress || is_excused || since[index] == Time::ZERO {
                since[index] = now;
            }
            let waited = now.since(since[index]);
            longest[index] = longest[index].max(waited);
            if waited > 2 * INTERVAL + self.plan.round_trip * requests {
                return Err(format!("progress: {what} for {waited:?}"));
            }
        }
        Ok(())
    }

    fn judge(&self, _: &Output<'_>) -> (Vec<String>, u64) {
        let mut expected: BTreeMap<u64, u64> =
            (0..self.plan.backfill()).map(|key| (key, 1)).collect();
        (0..LIVE_RECORDS)
            .for_each(|number| *expected.entry(self.live_key(number)).or_default() += 1);
        let found = &self.progress().counts;
        let wrong =
            expected.keys().chain(found.keys()).find(|key| expected.get(key) != found.get(key));
        let wrong =
            wrong.map(|key| format!("output: key {key} has the count {:?}", found.get(key)));
        (Vec::from_iter(wrong), found.len() as u64)
    }
}

/// Runs a seed of a job whose state is far larger than its memory.
pub(crate) fn run(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let random = &mut Part::Memory.random(seed);
    let plan = Plan::draw(random);
    let calm = Wanted {
        masters: Some(1),
        workers: Some(3),
        faults: Some(Faults::none()),
        safety: plan.kill.map(|at| at + INTERVAL),
        turn: Some(Duration::from_micros(200)),
        ..wanted.clone()
    };
    let mut setup = Setup::draw(seed, plan.executors + 1, &calm);
    (setup.slow.store, setup.slow.io) =
        (plan.round_trip.as_nanos() as u64, plan.round_trip.as_nanos() as u64);
    (setup.slow.network, setup.patience) = (200_000, Duration::from_secs(1_800));
    let (kind, lasts, salt) = (FaultKind::KillExecutor, Duration::ZERO, random.next());
    setup.planned = Vec::from_iter(plan.kill.map(|at| Planned { at, kind, lasts, salt }));
    let work = Memory { plan, progress: Arc::default() };
    let real = Real::<Seeded>::new(&work).with_probe_ports(true).with_watchdogs(true);
    let mut report =
        super::simulate_until(Ending::Within(Faults::none()), &setup, &real, &work, options);
    report.fired.insert("little-memory", 1);
    report.scenario = NAME;
    report.about =
        format!("{plan:?}; longest waits: {:?}\n{}", work.progress().longest, report.about);
    report
}
