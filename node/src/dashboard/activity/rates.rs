//! What the tasks of an app do per second, from the counters in the reports of its app master.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use gear_core::host::figures::{AppFigures, LATENCY_BOUNDS, Latency, TaskFigures};
use gear_core::id::{Attempt, TaskId};
use gear_core::time::EventTime;

use super::figures::current_tasks;

/// A rate is a mean over at least this time, and over at most twice as much. Executors report once
/// per second, so over a shorter time it would depend on the moment of the report.
const SPAN: Duration = Duration::from_secs(5);
/// A task has no rates until it has run for this long.
const SPAN_MIN: Duration = Duration::from_millis(1_500);
/// The buckets of a latency: those with a bound, and one for longer times.
const BUCKETS: usize = LATENCY_BOUNDS.len() + 1;

/// The counters of a task at one moment.
#[derive(Clone, Copy, Debug)]
struct Counters {
    at: Instant,
    records_in: u64,
    records_out: u64,
    bytes_in: u64,
    bytes_out: u64,
    blocked: Duration,
    latency: Latency,
}

impl Counters {
    const fn new(at: Instant, of: &TaskFigures) -> Self {
        Self {
            at,
            records_in: of.records_in,
            records_out: of.records_out,
            bytes_in: of.bytes_in,
            bytes_out: of.bytes_out,
            blocked: of.blocked,
            latency: of.latency,
        }
    }
}

/// The counters of a task at two earlier moments. They begin again with each attempt.
#[derive(Clone, Copy, Debug)]
struct Track {
    attempt: Attempt,
    first: Counters,
    second: Counters,
}

impl Track {
    /// Moves on, and returns the earlier counters with which to compare those of now; none if too
    /// little time has passed.
    fn advance(&mut self, now: Counters) -> Option<Counters> {
        let before = self.first;
        if now.at.duration_since(self.second.at) >= SPAN {
            self.first = mem::replace(&mut self.second, now);
        }
        (now.at.duration_since(before.at) >= SPAN_MIN).then_some(before)
    }
}

/// What the tasks of a processor do together.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessorRates {
    /// Tasks that have reported.
    pub(crate) tasks: u32,
    /// Those of them that have ended.
    pub(crate) ended: u32,
    /// Tasks whose rates are known. The rates below are sums over these.
    pub(crate) rated: u32,
    /// Records that they receive or read per second.
    pub(crate) records_in: f64,
    /// The same for the task that receives most.
    pub(crate) records_in_most: f64,
    /// Records that they send per second.
    pub(crate) records_out: f64,
    /// Bytes that they receive or read per second.
    pub(crate) bytes_in: f64,
    /// Bytes that they send per second.
    pub(crate) bytes_out: f64,
    /// Shares of the time in which they are blocked.
    pub(crate) blocked: f64,
    /// The highest of these shares.
    pub(crate) blocked_most: f64,
    /// The index of the task with this share.
    pub(crate) blocked_task: u32,
    /// Bytes that wait at the inputs of all tasks.
    pub(crate) queue_bytes: u64,
    /// The same for the task with the longest queue.
    pub(crate) queue_most_bytes: u64,
    /// Bytes of state.
    pub(crate) state_bytes: u64,
    /// Records that came too late, in the present attempts.
    pub(crate) late: u64,
    /// Quarantined records, in the present attempts.
    pub(crate) quarantined: u64,
    /// The age of the oldest output that is not visible yet.
    pub(crate) output_age: Duration,
    /// The lowest watermark of the tasks that run; none if none of them runs.
    pub(crate) watermark: Option<EventTime>,
    /// The latencies that were measured lately, by bucket.
    latency: [u64; BUCKETS],
}

impl ProcessorRates {
    fn add(&mut self, of: &TaskFigures) {
        self.tasks += 1;
        self.ended += u32::from(of.ended);
        self.queue_bytes += of.queue_bytes;
        self.queue_most_bytes = self.queue_most_bytes.max(of.queue_bytes);
        self.state_bytes += of.state_bytes;
        self.late += of.late;
        self.quarantined += of.quarantined;
        self.output_age = self.output_age.max(of.output_age);
        if !of.ended {
            let lowest = self.watermark.map_or(of.watermark, |lowest| lowest.min(of.watermark));
            self.watermark = Some(lowest);
        }
    }

    fn add_rates(&mut self, index: u32, before: &Counters, now: &Counters) {
        let seconds = now.at.duration_since(before.at).as_secs_f64();
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        let records_in = rate(now.records_in, before.records_in);
        self.rated += 1;
        self.records_in += records_in;
        self.records_in_most = self.records_in_most.max(records_in);
        self.records_out += rate(now.records_out, before.records_out);
        self.bytes_in += rate(now.bytes_in, before.bytes_in);
        self.bytes_out += rate(now.bytes_out, before.bytes_out);
        let blocked = now.blocked.saturating_sub(before.blocked).as_secs_f64() / seconds;
        let blocked = blocked.min(1.0);
        self.blocked += blocked;
        if blocked > self.blocked_most {
            (self.blocked_most, self.blocked_task) = (blocked, index);
        }
        let counts = buckets(&now.latency).zip(buckets(&before.latency));
        for (sum, (now, before)) in self.latency.iter_mut().zip(counts) {
            *sum += now.saturating_sub(before);
        }
    }

    /// The time in seconds within which this share of the latest barriers came from a source.
    pub(crate) fn latency_within(&self, share: f64) -> Option<f64> {
        within(self.latency.iter().copied(), share)
    }
}

fn buckets(of: &Latency) -> impl Iterator<Item = u64> + Clone {
    of.counts.into_iter().chain([of.longer])
}

/// The time in seconds within which this share of the barriers came from a source to a task since
/// its attempt began; none for a source.
pub(crate) fn latency_within(of: &Latency, share: f64) -> Option<f64> {
    within(buckets(of), share)
}

/// The upper bound of the bucket that has this share of all counts together with the buckets before
/// it. The last bucket has no bound, and counts as the one before it.
fn within(mut counts: impl Iterator<Item = u64> + Clone, share: f64) -> Option<f64> {
    let all: u64 = counts.clone().sum();
    let wanted = (all as f64 * share).ceil().max(1.0);
    let mut found = 0;
    let bucket = counts.position(|count| {
        found += count;
        found as f64 >= wanted
    })?;
    let bound = LATENCY_BOUNDS[bucket.min(LATENCY_BOUNDS.len() - 1)];
    Some(bound as f64 / 1e6)
}

/// The counters that the tasks of an app had lately.
#[derive(Debug, Default)]
pub(super) struct Rates {
    tracks: BTreeMap<TaskId, Track>,
}

impl Rates {
    /// Takes a report. Returns what each processor does, in the order of the graph.
    pub(super) fn take(&mut self, figures: &AppFigures, now: Instant) -> Vec<ProcessorRates> {
        let places = figures.processors.iter().enumerate().map(|(place, it)| (it.id, place));
        let places: BTreeMap<_, _> = places.collect();
        let mut all = vec![ProcessorRates::default(); figures.processors.len()];
        let mut before = mem::take(&mut self.tracks);
        for (_, task, of) in current_tasks(figures) {
            let Some(&place) = places.get(&task.processor) else { continue };
            let counters = Counters::new(now, of);
            let known = before.remove(&task).filter(|track| track.attempt == of.attempt);
            let mut track =
                known.unwrap_or(Track { attempt: of.attempt, first: counters, second: counters });
            all[place].add(of);
            if let Some(before) = track.advance(counters) {
                all[place].add_rates(task.index, &before, &counters);
            }
            self.tracks.insert(task, track);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use gear_core::host::figures::{ProcessFigures, ProcessorFigures, ProcessorKind};
    use gear_core::id::{ExecutorId, ProcessorId};

    use super::*;
    use crate::dashboard::activity::tests::figures;

    /// A report of an app with two tasks, whose counters are those of `seconds` at 100 and 300
    /// records per second.
    fn report(seconds: u64, attempt: u64) -> AppFigures {
        let task = |index: u32| TaskId { processor: ProcessorId(3), index };
        let of = |index: u32| TaskFigures {
            attempt: Attempt(attempt),
            records_in: seconds * if index == 0 { 100 } else { 300 },
            blocked: Duration::from_millis(500 * seconds) * index,
            queue_bytes: 7,
            ..TaskFigures::default()
        };
        let tasks = (0..2).map(|index| (task(index), of(index))).collect();
        let executor = ProcessFigures { tasks, ..ProcessFigures::default() };
        let processor = ProcessorFigures {
            id: ProcessorId(3),
            uid: "parse".into(),
            parallelism: 2,
            kind: ProcessorKind::Operator,
        };
        AppFigures {
            processors: vec![processor],
            executors: [(ExecutorId(1), executor)].into(),
            placement: BTreeMap::new(),
            ..figures()
        }
    }

    #[test]
    fn rates_are_those_of_the_last_seconds() {
        let began = Instant::now();
        let mut rates = Rates::default();
        let mut take = |seconds: u64, attempt| {
            let now = began + Duration::from_secs(seconds);
            rates.take(&report(seconds, attempt), now).pop().expect("there is one processor")
        };
        let first = take(0, 1);
        assert_eq!((first.tasks, first.rated, first.queue_bytes), (2, 0, 14));
        assert_eq!(take(1, 1).rated, 0, "a second is too short");
        for seconds in 2..12 {
            let now = take(seconds, 1);
            assert_eq!((now.rated, now.records_in, now.records_in_most), (2, 400.0, 300.0));
            assert_eq!((now.blocked, now.blocked_most, now.blocked_task), (0.5, 0.5, 1));
        }
        // The counters of another attempt begin again.
        assert_eq!(take(12, 2).rated, 0);
    }

    #[test]
    fn latencies_are_rounded_up_to_the_bound_of_their_bucket() {
        let latency = |counts: &[(usize, u64)], longer| {
            let mut latency = Latency { longer, ..Latency::default() };
            counts.iter().for_each(|(bucket, count)| latency.counts[*bucket] = *count);
            latency
        };
        assert_eq!(latency_within(&latency(&[], 0), 0.5), None);
        let some = latency(&[(0, 98), (3, 1)], 1);
        assert_eq!(latency_within(&some, 0.5), Some(0.0001));
        assert_eq!(latency_within(&some, 0.99), Some(0.001));
        assert_eq!(latency_within(&some, 1.0), Some(60.0), "the last bucket has no bound");
    }
}
