//! A job that reads much more history than fits into its memory budget: its input, and what has to
//! be true while it runs.
//!
//! No result may lack a record here, so the model knows the whole output. If the input has
//! stragglers, the job either takes a second pass, or fails after it has committed.

use std::sync::Arc;

use gear_core::api::source::{PAUSED_PARTITIONS, TimeOrder};
use gear_core::app::{Failure, Guarantee};
use gear_core::clock::Watermarks;
use gear_core::cluster::host::Faults;
use gear_core::time::{Duration, Time};

use super::config::Config;
use super::world::World;
use crate::cluster::Reads;
use crate::random::{Part, Random, mix};
use crate::workload::Row;
use crate::workload::history::Manner;
use crate::workload::plan::{Op, Plan, Step};
use crate::workload::source::{Entry, Gate, Pace, PartitionData, Rows};

/// The memory budget of each executor in bytes. The whole input would take about ten times as much.
const BUDGET: usize = 300_000;
/// A budget under which there never is pressure.
const AMPLE: usize = 1 << 30;
/// The event times of each source spread over this many microseconds, not counting a gap.
const SPAN: u64 = 400_000;
/// A gap in the event times: a year.
const GAP: i64 = 31_556_952_000_000;
/// This many rows at the beginning of a file are always among its samples.
const SAMPLED: usize = 32;
/// Of 1,000 turns, those after which the job is judged. That takes longer than a time slice.
const LOOKS: u64 = 100;
/// A stall ends at this time if nothing waits for it. The user has been warned by then.
const STALL_MAX: Time = Time(8_000_000_000);

/// What a seed decides about such a job.
#[derive(Clone, Debug)]
pub(super) struct Backfill {
    /// How each source reads.
    pub(super) manners: Vec<Manner>,
    /// The memory budget of each executor.
    pub(super) budget: usize,
    /// The most bytes of state that all executors may hold together; none if the input is such that
    /// it cannot be read in the order of its time.
    state_max: Option<u64>,
    /// The most records that a source reads in one time slice.
    records_per_turn: usize,
    /// Some rows come long after their time, at places that no probe reads.
    has_stragglers: bool,
}

/// How the rows of a source are spread over its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    /// Each file has the times behind those of another one.
    Consecutive,
    /// A few files cover the same time, each with another density.
    Overlapping,
}

/// The rows of one source in the order of their times, within the bound.
fn draw_rows(random: &mut Random, first_id: u64, count: u64, bound: u64, gap: u64) -> Vec<Row> {
    let row = |number: u64| {
        let (id, base) = (first_id + number, number * SPAN / count);
        let time = (1_000 + base - random.below(bound + 1)) as i64;
        // Few rows have the same key, so that each one takes state.
        (id, mix(id) % 4_096, if base > gap { time + GAP } else { time }, "x".repeat(100))
    };
    (0..count).map(row).collect()
}

fn split(random: &mut Random, rows: Vec<Row>, layout: Layout) -> Vec<Vec<Row>> {
    if layout == Layout::Consecutive {
        let size = rows.len().div_ceil(random.pick(&[1, 2, 5, 30, 150]) as usize);
        return rows.chunks(size).map(<[Row]>::to_vec).collect();
    }
    let mut files = vec![Vec::new(); random.between(1, 4) as usize];
    for row in rows {
        // Each file has about a quarter of the rows of the one before.
        let place = (mix(!row.0).trailing_zeros() as usize / 2).min(files.len() - 1);
        files[place].push(row);
    }
    files
}

/// Takes a file out of the order of time, in a way that its probes must notice. False if it stays
/// as it is.
fn disorder(random: &mut Random, file: &mut Vec<Row>, bound: u64) -> bool {
    let mut other = file.clone();
    match random.below(3) {
        0 => other.sort_by_key(|row| mix(row.0 ^ 7)),
        1 => other.sort_by_key(|row| row.1 % (file.len() as u64 / 8 + 1)),
        // Only the last place shows this.
        _ => other.rotate_left(file.len() / 20),
    }
    let (Some(first), Some(last)) = (other.first(), other.last()) else { return false };
    let breaks = |row: &Row| row.2 < first.2 - bound as i64;
    let is_noticed = other.iter().take(SAMPLED).any(breaks) || breaks(last);
    if is_noticed {
        *file = other;
    }
    is_noticed
}

/// Moves a row of the longest file far back. False if no file is long enough.
fn add_straggler(random: &mut Random, files: &mut [Vec<Row>]) -> bool {
    let longest = files.iter_mut().max_by_key(|file| file.len());
    let Some(file) = longest.filter(|file| file.len() > 4 * SAMPLED) else { return false };
    let to = 2 * SAMPLED + random.place(file.len() - 2 * SAMPLED);
    file[SAMPLED..=to].rotate_left(1);
    true
}

fn named(random: &mut Random, mut files: Vec<Vec<Row>>) -> Vec<PartitionData> {
    if random.permille(200) {
        files.insert(random.place(files.len()), Vec::new());
    }
    let (salt, malformed) = (random.permille(300).then(|| random.next()), random.permille(200));
    let entry = |row: Row| match malformed && mix(row.0 ^ 3).is_multiple_of(400) {
        true => vec![Entry::Malformed(format!("bad {}", row.0).into_bytes()), Entry::Row(row)],
        false => vec![Entry::Row(row)],
    };
    let file = |(number, rows): (u64, Vec<Row>)| PartitionData {
        // With a salt, the names say nothing about the times.
        name: format!("part-{:020}", salt.map_or(number, |salt| mix(number ^ salt))),
        entries: rows.into_iter().flat_map(entry).collect(),
    };
    (0..).zip(files).map(file).collect()
}

/// The rows of a file with statistics are in any order among this many.
const GROUP_ROWS: usize = 50;

fn draw_plan(random: &mut Random, sources: usize) -> Plan {
    let mut ops = vec![random.pick(&[Op::Sessions, Op::Tumbling, Op::InOrder, Op::Gathered])];
    if sources > 1 {
        ops = if random.permille(600) { vec![Op::Join(1)] } else { vec![Op::Union(1), ops[0]] };
    }
    let step = |op| Step { stream: 0, op, salt: random.next() & !1, own_parallelism: false };
    Plan { sources, steps: ops.into_iter().map(step).collect(), punctual: true }
}

impl Backfill {
    /// True if late records stay in the quarantine, because a source is not known to end.
    pub(super) fn may_keep_late(&self) -> bool {
        self.has_stragglers && self.manners.iter().any(|it| it.order == TimeOrder::Stream)
    }

    /// Draws a job that reads history. The faults and the shapes of its processes are those that
    /// the seed has for any job.
    pub(super) fn draw(seed: u64) -> (Config, Self) {
        let mut config = Config::draw(seed);
        let random = &mut Part::Backfill.random(seed);
        let (bound, gap) = (random.pick(&[0, 50, 400]), random.pick(&[SPAN, SPAN, SPAN / 3]));
        let count = random.between(1, 2) as usize;
        config.plan = draw_plan(random, count);
        let (mut manners, mut is_in_order) = (Vec::new(), true);
        let (stragglers, mut has_stragglers) = (&mut Part::Stragglers.random(seed), false);
        config.sources.clear();
        for number in 0..count as u64 {
            let sorted = TimeOrder::Sorted;
            let other = [TimeOrder::Any, TimeOrder::Unsorted, TimeOrder::Indexed];
            let other = other[(mix(seed) % 3) as usize];
            let order = random.pick(&[sorted, sorted, sorted, TimeOrder::Stream, other]);
            let is_stream = order == TimeOrder::Stream;
            let overlaps = is_stream || random.permille(300);
            let layout = if overlaps { Layout::Overlapping } else { Layout::Consecutive };
            let rows = if number == 0 { 8_000 } else { random.pick(&[80, 800, 4_000]) };
            let rows = draw_rows(random, (number + 1) << 20, rows, bound, gap);
            let mut files = split(random, rows, layout);
            if order == sorted && random.permille(200) {
                for file in &mut files {
                    is_in_order &= !(random.permille(500) && disorder(random, file, bound));
                }
            }
            if matches!(order, TimeOrder::Sorted | TimeOrder::Any) && stragglers.permille(300) {
                has_stragglers |= add_straggler(stragglers, &mut files);
            }
            if order == TimeOrder::Unsorted {
                files.iter_mut().for_each(|file| file.sort_by_key(|row| row.1));
            } else if order == TimeOrder::Indexed {
                let groups = files.iter_mut().flat_map(|file| file.chunks_mut(GROUP_ROWS));
                groups.for_each(|group| group.sort_by_key(|row| row.1));
            }
            let obeys = random.permille(850);
            let partitions = Arc::new(named(random, files));
            is_in_order &= order != other && (obeys || partitions.len() == 1);
            let (chunk, probes_slowly) = (random.pick(&[1, 4, 16]), random.permille(300));
            manners.push(Manner { order, obeys, chunk, probes_slowly });
            let gap = Duration::from_micros(random.pick(&[100, 3_000]));
            let pace = Pace { burst: random.pick(&[10, 100, u64::MAX]), gap };
            config.sources.push(Rows { partitions, pace, gate: Gate::default(), pauses: None });
        }
        config.watermarks = Watermarks::bounded(Duration::from_micros(bound));
        if random.permille(500) {
            config.watermarks = config.watermarks.any_jump();
        }
        if random.permille(300) {
            config.sources[random.place(count)].gate.open(random.below(500));
        } else if random.permille(400) {
            config.watermarks = config.watermarks.idle_after(Duration::from_millis(500));
        }
        (config.window, config.lateness) = (Duration::from_micros(200), Duration::ZERO);
        config.epoch_interval = Some(Duration::from_millis(random.pick(&[20, 100])));
        (config.guarantee, config.plain, config.changes) = (Guarantee::ExactlyOnce, false, false);
        config.faults.crash_effects *= random.pick(&[1, 5]);
        let budget = if random.permille(100) { AMPLE } else { BUDGET };
        let executors = config.shapes.iter().map(|(executors, _)| u64::from(*executors)).max();
        let is_in_order = is_in_order && !has_stragglers;
        let state_max = is_in_order.then_some(budget as u64 * (executors.unwrap_or(1) + 1));
        let records_per_turn = random.pick(&[8, 32]);
        (config, Self { manners, budget, state_max, records_per_turn, has_stragglers })
    }
}

impl<F: Faults> World<'_, F> {
    /// What a source may read in this step of the run.
    pub(super) fn reads(&self) -> Reads {
        let usual = || self.config.records_per_turn(self.events);
        Reads::up_to(self.backfill.map_or_else(usual, |backfill| backfill.records_per_turn))
    }

    /// True if the job may fail in this way: it has met a straggler after its first commit, and had
    /// not begun a second pass over that source before.
    pub(super) fn has_met_straggler(&self, number: u64, failure: &Failure) -> bool {
        let Some(backfill) = self.backfill.filter(|it| it.has_stragglers) else { return false };
        let oldest = self.processes[number as usize].master.status(self.now).oldest;
        let may_be_visible =
            self.commits.epochs() > 0 || oldest.is_some_and(|epoch| epoch.waiting.is_empty());
        let had_second_pass = self.commits.has_second_pass && backfill.manners.len() == 1;
        matches!(failure, Failure::LateInBoundedInput { .. }) && may_be_visible && !had_second_pass
    }

    /// Judges the present process after a time slice, and ends a stall when its time has come.
    pub(super) fn watch_backfill(&mut self) {
        let Some(backfill) = self.backfill else { return };
        if !self.random.permille(LOOKS) {
            return;
        }
        let executors = self.processes[self.current as usize].executors.iter_mut();
        let tasks: Vec<_> = executors.flat_map(|it| it.task_figures().into_values()).collect();
        let state: u64 = tasks.iter().map(|task| task.state_bytes).sum();
        if let Some(most) = backfill.state_max.filter(|most| state > *most) {
            self.violations.push(format!("backfill: {state} bytes of state, and {most} may be"));
        }
        if let Some(task) = tasks.iter().find(|task| task.late > 0 && !backfill.has_stragglers) {
            self.violations.push(format!("backfill: records were late for `{}`", task.uid));
        }
        let mut figures = tasks.iter().flat_map(|task| &task.connector);
        let waits = figures.any(|figure| figure.name == PAUSED_PARTITIONS);
        if waits && backfill.budget == AMPLE {
            self.violations.push("backfill: a source waits although memory is ample".into());
        }
        let epochs = self.commits.epochs();
        if waits && self.waits_since.is_none() {
            self.seen("a source waited for another one");
        }
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(epochs));
        let stalled = self.config.sources.iter().find(|rows| !rows.gate.is_open());
        let read = tasks.iter().filter(|task| task.is_source).map(|task| task.records_in).sum();
        let (before, at_epoch, at) = self.last_read;
        if read != before || !waits || stalled.is_some() {
            self.last_read = (read, epochs, self.now);
        } else if epochs >= at_epoch + 10 && self.now > at + Duration::from_secs(1) {
            self.violations.push("backfill: sources wait, and none of them reads".into());
        }
        let Some(stalled) = stalled else { return };
        // If a source that waits held up its barriers, the stall would never end.
        let has_committed = self.waits_since.is_some_and(|since| epochs >= since + 5);
        if has_committed {
            self.seen("epochs committed while a source waited");
        }
        if has_committed || (!waits && self.now > STALL_MAX) {
            stalled.gate.open(1_000);
        }
    }
}
