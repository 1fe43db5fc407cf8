//! What a seed decides: the job, its input and the faults. Each kind of fault is off in some runs,
//! so that it cannot hide what another kind would show.

use std::sync::Arc;

use gear_connectors::common::faults::Faults;
use gear_core::app::Guarantee;
use gear_core::clock::Watermarks;
use gear_core::time::{Duration, Time};

use crate::random::{Part, Random, mix};
use crate::workload::logs::Logs;
use crate::workload::pace::Pace;
use crate::workload::pauses::Pauses;
use crate::workload::plan::Plan;
use crate::workload::source::{self, Entry, Gate, PartitionData, Rows};
use crate::workload::topics::{Topics, shortened};

/// One run, fully decided before it begins.
#[derive(Clone, Debug)]
pub struct Config {
    /// The seed.
    pub seed: u64,
    /// The job.
    pub plan: Plan,
    /// The input of each source.
    pub sources: Vec<Rows>,
    /// How far watermarks follow behind the records.
    pub watermarks: Watermarks,
    /// The length of a window.
    pub window: Duration,
    /// For how long after its end a window still accepts records.
    pub lateness: Duration,
    /// The number of key groups.
    pub key_groups: u32,
    /// The number of executors and the parallelism of each process, in the order of the starts.
    pub shapes: Vec<(u32, u32)>,
    /// The time between epochs. If `None`, only the last epoch is taken.
    pub epoch_interval: Option<Duration>,
    /// A sink closes its file at this many bytes.
    pub roll: u64,
    /// Some sinks are not transactional.
    pub plain: bool,
    /// What the output can be after failures.
    pub guarantee: Guarantee,
    /// The processes behind the first one have the next version of the job.
    pub changes: bool,
    /// The topics, if the job reads from Kafka and writes to Kafka.
    pub topics: Option<Topics>,
    /// The logs, if the job follows some.
    pub logs: Option<Logs>,
    /// Faults.
    pub faults: FaultPlan,
    /// How long things take.
    pub slow: Slow,
}

/// How long things take at most, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Slow {
    /// A message between the app master and an executor, or two executors.
    pub message: u64,
    /// An executor's time slice.
    pub turn: u64,
    /// A request to the store, and its answer.
    pub store: u64,
    /// A request to the disk, and its answer.
    pub disk: u64,
}

/// Which faults happen, and how often.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultPlan {
    /// How often the process crashes.
    pub crashes: u64,
    /// The greatest number of effects between two crashes.
    pub crash_effects: u64,
    /// Of 1,000 crashes, those in which the old process runs on for a while.
    pub zombies: u64,
    /// How often the user asks for a stop.
    pub stops: u64,
    /// Of 1,000 requests to the store, those that fail without any effect.
    pub store_failures: u64,
    /// Of 1,000, those that take effect, but are answered with a failure.
    pub store_lost_replies: u64,
    /// Of 1,000 answers, those that come twice.
    pub duplicates: u64,
    /// Of 1,000 requests, those that take a hundred times as long.
    pub stragglers: u64,
    /// Of 1,000 turns of an executor, those in which only one of its tasks runs.
    pub single_turns: u64,
    /// How often the disk refuses a request, which stops the job.
    pub disk_failures: u64,
    /// The parallelism and the number of executors change at restarts.
    pub rescale: bool,
    /// Of 1,000 requests to producers, those that are not carried out.
    pub broker_refuses: u64,
    /// Of 1,000, those that are carried out, but whose answer is lost.
    pub broker_lost_replies: u64,
    /// Of 1,000, those before or after which the producer breaks.
    pub producer_breaks: u64,
    /// Of 1,000 crashes, those after which old records of the input are removed.
    pub retention: u64,
}

/// Of 1,000 jobs from Kafka to Kafka, this many have topics that get more partitions.
const GROWING: u64 = 150;
/// The time between the epochs of such a job, if the seed gave it none.
const GROWING_INTERVAL: Duration = Duration::from_millis(20);

/// Of 1,000 jobs, this many have sinks that are not transactional.
const PLAIN: u64 = 250;
/// Of 1,000 jobs without state, this many run at least once.
const AT_LEAST_ONCE: u64 = 500;
/// Of 1,000 jobs, this many run in processing time.
const ARRIVING: u64 = 100;
/// Of 1,000 jobs whose input keeps its bound, this many have pauses in it, and idle partitions.
const PAUSING: u64 = 300;
/// Of 1,000 jobs, this many have another version after the first restart.
const CHANGING: u64 = 250;

impl Config {
    /// Draws the configuration of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut random = Part::Job.random(seed);
        let [swarm, latest] =
            [Part::LeftOutOperators, Part::LatestOperators].map(|part| Some(part.random(seed)));
        let mut plan = Plan::draw(&mut random, false, swarm, latest);
        plan.draw_order(Part::OrderedOperators.random(seed));
        plan.draw_values(Part::WindowValues.random(seed));
        plan.draw_forgetting(Part::ExpiringState.random(seed));
        plan.draw_overlaps(Part::OverlappingWindows.random(seed));
        plan.draw_questions(Part::ServiceRequests.random(seed));
        Self::draw_for(seed, plan, random)
    }

    /// Draws a job whose operators get their input in any order, and report what is late.
    pub(super) fn draw_disorder(seed: u64) -> Self {
        let mut random = Part::Disorder.random(seed);
        let mut config = Self::draw_for(seed, Plan::draw_any(&mut random), random);
        // After a crash other records are late, so no result may be visible before its commit.
        config.plain = false;
        if !config.plan.punctual {
            // A record behind the end of its window is to be late, and not to correct a result.
            config.lateness = Duration::ZERO;
        }
        config
    }

    /// Draws all but the plan.
    fn draw_for(seed: u64, plan: Plan, mut random: Random) -> Self {
        let faults = FaultPlan::draw(&mut Part::EmbeddedFaults.random(seed));
        let bound = Duration::from_micros(random.pick(&[0, 5, 50, 400]));
        let sources = draw_sources(seed, &plan, bound, &mut random);
        let told = if plan.punctual { bound } else { bound / random.pick(&[2, 4, 1_000]) };
        let key_groups = random.pick(&[1, 3, 8, 16, 64]) as u32;
        let shape = |random: &mut Random| {
            let parallelism = random.pick(&[1, 2, 2, 3]).min(key_groups);
            (random.between(1, 3) as u32, parallelism)
        };
        let first = shape(&mut random);
        let later = (0..7).map(|_| if faults.rescale { shape(&mut random) } else { first });
        let shapes = std::iter::once(first).chain(later).collect();
        let idle = (!plan.punctual && random.permille(500)).then(|| random.between(1, 20));
        let mut watermarks = Watermarks::bounded(told);
        if let Some(millis) = idle {
            watermarks = watermarks.idle_after(Duration::from_millis(millis));
        }
        let slow = Slow {
            message: random.pick(&[1_000, 100_000, 3_000_000]),
            turn: random.pick(&[1_000, 50_000, 1_000_000]),
            store: random.pick(&[10_000, 2_000_000, 30_000_000]),
            disk: random.pick(&[10_000, 1_000_000, 10_000_000]),
        };
        let interval = random.pick(&[1, 5, 20, 20, 50, 100, 0]);
        Self {
            seed,
            sources,
            watermarks,
            window: Duration::from_micros(random.pick(&[50, 200, 1_000])),
            lateness: Duration::from_micros(random.pick(&[0, 0, 50, 300])),
            key_groups,
            shapes,
            epoch_interval: (interval > 0).then(|| Duration::from_millis(interval)),
            roll: random.pick(&[0, 0, 200, 4_000, 1 << 40]),
            plain: Part::PlainSinks.random(seed).permille(PLAIN),
            guarantee: draw_guarantee(seed, &plan),
            changes: Part::NextVersion.random(seed).permille(CHANGING),
            topics: None,
            logs: None,
            plan,
            faults,
            slow,
        }
    }

    /// In some runs, partitions are idle although no record may be late: the input is written in
    /// the order of its time, with pauses. With `is_gated`, the gate of the sources writes it.
    pub(crate) fn draw_pauses(&mut self, is_gated: bool) {
        let mut random = Part::InputPauses.random(self.seed);
        // The watermark of a silent partition may follow a wrong time.
        if !self.plan.punctual || has_wrong_times(self.seed) || !random.permille(PAUSING) {
            return;
        }
        let idle = Duration::from_millis(random.between(1, 3) * if is_gated { 10 } else { 1 });
        let pauses = Pauses::draw(&mut random, &self.sources, idle, is_gated);
        self.sources.iter_mut().for_each(|rows| rows.pauses = Some(pauses));
        self.watermarks = self.watermarks.clone().idle_after(idle);
    }

    /// As [`Self::draw_pauses`], for a job in one process.
    #[must_use]
    pub(crate) fn with_pauses(mut self) -> Self {
        self.draw_pauses(false);
        self
    }

    /// In some runs, the event time of a row is the time at which its source has read it.
    #[must_use]
    pub(crate) fn with_arrivals(mut self) -> Self {
        let is_exact = self.guarantee == Guarantee::ExactlyOnce;
        if is_exact && Part::ProcessingTime.random(self.seed).permille(ARRIVING) {
            self.watermarks = Watermarks::wall_clock();
            // A row that is read again has another time, so the output must not show the first one.
            self.plain = false;
        }
        self
    }

    /// Draws a job from Kafka to Kafka, with the bugs `F` in its connectors.
    #[must_use]
    pub(crate) fn draw_topics<F: Faults>(seed: u64) -> Self {
        let mut config = Self::draw(seed);
        config.sources = config.sources.into_iter().map(shortened).collect();
        config.topics = Some(Topics::draw::<F>(seed));
        config.guarantee = Guarantee::ExactlyOnce;
        let mut random = Part::EmbeddedBrokerFaults.random(seed);
        let mut some = |choices: &[u64]| {
            let (on, value) = (random.permille(500), random.pick(choices));
            if on { value } else { 0 }
        };
        config.faults.broker_refuses = some(&[20, 200]);
        config.faults.broker_lost_replies = some(&[20, 200]);
        config.faults.producer_breaks = some(&[20, 100]);
        config.faults.retention = some(&[300, 1_000]);
        config.grow(seed);
        config
    }

    /// Draws a job that follows logs, with the bugs `F` in its source. It copies them, because it
    /// never ends.
    #[must_use]
    pub(crate) fn draw_logs<F: Faults>(seed: u64) -> Self {
        let mut config = Self::draw(seed);
        let mut random = Part::Logs.random(seed);
        config.sources = config.sources.into_iter().map(shortened).collect();
        config.logs = Some(Logs::draw::<F>(&mut random));
        config.plan.steps.clear();
        config.epoch_interval = Some(Duration::from_millis(random.pick(&[20, 50, 200])));
        // What is visible has committed, so logs with only such lines can be removed.
        config.plain = false;
        config.guarantee = Guarantee::ExactlyOnce;
        // The processes share the model of open files.
        config.faults.zombies = 0;
        config
    }

    /// In some runs the job copies topics that get more partitions while it runs, and never ends.
    fn grow(&mut self, seed: u64) {
        let Some(topics) = self.topics.as_mut() else { return };
        topics.grows = Part::EmbeddedTopicsGrow.random(seed).permille(GROWING);
        if topics.grows {
            // Such a job never ends, so it must not have steps that emit something only at the end,
            // nor steps that need records on time: those of a new partition are late.
            self.plan.steps.clear();
            self.epoch_interval.get_or_insert(GROWING_INTERVAL);
            (self.faults.disk_failures, self.faults.retention) = (0, 0);
        }
    }

    /// How many records a source may read in this step of the run.
    #[must_use]
    pub fn records_per_turn(&self, step: u64) -> usize {
        let pace = self.topics.map_or(Pace::ALL, |topics| topics.pace);
        pace.records(step, self.slow.turn)
    }

    /// The number of executors and the parallelism of a process.
    #[must_use]
    pub fn shape(&self, process: u64) -> (u32, u32) {
        self.shapes[process as usize % self.shapes.len()]
    }

    /// The longest time after the last fault within which the job has to end.
    #[must_use]
    pub const fn patience(&self) -> Time {
        Time(600_000_000_000)
    }
}

fn draw_guarantee(seed: u64, plan: &Plan) -> Guarantee {
    let repeats = plan.is_stateless() && Part::Guarantee.random(seed).permille(AT_LEAST_ONCE);
    if repeats { Guarantee::AtLeastOnce } else { Guarantee::ExactlyOnce }
}

impl FaultPlan {
    fn draw(random: &mut Random) -> Self {
        // Some runs have no faults. They show what the engine does when all is well.
        if random.permille(50) {
            return Self::default();
        }
        let mut some = |choices: &[u64]| {
            let on = random.permille(500);
            let value = random.pick(choices);
            if on { value } else { 0 }
        };
        let store_failures = some(&[10, 50, 150]);
        let store_lost_replies = some(&[10, 50, 100]);
        let duplicates = some(&[20, 200]);
        let stragglers = some(&[10, 100]);
        let single_turns = some(&[300, 900]);
        let zombies = some(&[200, 600]);
        let stops = some(&[1, 1, 2]);
        let disk_failures = some(&[0, 0, 1]);
        let crashes = if random.permille(850) { random.between(1, 6) } else { 0 };
        Self {
            crashes,
            crash_effects: random.pick(&[15, 60, 200, 600, 2_000]),
            zombies,
            stops,
            store_failures,
            store_lost_replies,
            duplicates,
            stragglers,
            single_turns,
            disk_failures,
            rescale: random.permille(400),
            ..Self::default()
        }
    }
}

/// In one of this many runs, one of [`WRONG_OF`] rows has a time in the far future. It must not
/// make any other row late.
const WRONG_RUNS: u64 = 4;
/// See [`WRONG_RUNS`].
const WRONG_OF: u64 = 20;
/// By how many microseconds such a time is wrong, at least: 20,000 years.
const WRONG_BY: i64 = 20_000 * 31_556_952 * 1_000_000;

fn has_wrong_times(seed: u64) -> bool {
    mix(seed).is_multiple_of(WRONG_RUNS)
}

/// The time that a row has instead of the true one. This uses no new random number, so it does not
/// change what else a seed plans. The row behind a wrong one is right: several wrong ones in a row
/// at the beginning of a partition could not be told from right ones.
fn told_time(seed: u64, id: u64, time: i64) -> i64 {
    let may_be_wrong = |id: u64| mix(!id).is_multiple_of(WRONG_OF);
    if has_wrong_times(seed) && may_be_wrong(id) && !may_be_wrong(id - 1) {
        time + WRONG_BY + (mix(id) >> 8) as i64
    } else {
        time
    }
}

fn draw_sources(seed: u64, plan: &Plan, bound: Duration, random: &mut Random) -> Vec<Rows> {
    let total = match random.below(20) {
        0 => 0,
        1 => 1,
        2..=12 => random.between(2, 60),
        _ => random.between(20, 300),
    };
    let keys = random.pick(&[1, 2, 7, 30, 1_000]);
    let malformed = random.pick(&[0, 0, 0, 30, 200]);
    let heavy = random.permille(15);
    let total = if heavy { total.min(40) } else { total };
    let bound = bound.as_micros() as u64;
    let mut id = 0;
    let mut rows = || {
        let partitions = random.between(1, 4);
        let share = total / partitions + 1;
        let step = random.pick(&[1, 10, 60]);
        let mut partition = |number: u64, random: &mut Random| {
            let mut base = random.below(500);
            let entries = (0..random.below(share * 2)).map(|_| {
                id += 1;
                base += random.below(step * 2);
                if random.permille(malformed) {
                    return Entry::Malformed(format!("bad {id}").into_bytes());
                }
                // About half of all records have the same key.
                let key = if random.permille(500) { 0 } else { random.below(keys) };
                let time = 1_000 + base - random.below(bound.min(base) + 1);
                let len = if heavy { mix(id) % 120_000 } else { mix(id) % 4 };
                let time = told_time(seed, id, time as i64) + plan.begin();
                Entry::Row((id, key, time, "x".repeat(len as usize)))
            });
            PartitionData { name: format!("part-{number}"), entries: entries.collect() }
        };
        let partitions = (0..partitions).map(|number| partition(number, random)).collect();
        let pace = source::Pace {
            burst: random.pick(&[1, 3, 10, 100]),
            gap: Duration::from_micros(random.pick(&[10, 500, 3_000])),
        };
        Rows { partitions: Arc::new(partitions), pace, gate: Gate::default(), pauses: None }
    };
    (0..plan.sources).map(|_| rows()).collect()
}
