//! What the tasks of an app do per second, from the counters in the reports of its app master.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use gear_core::common::collect::CollectMap;
use gear_core::id::{Attempt, ExecutorId, ProcessorId, TaskId};
use gear_core::protocol::metrics::{AppFigures, LATENCY_BOUNDS, Latency, TaskFigures};
use gear_core::time::EventTime;

use super::figures::current_tasks;

/// A rate is a mean over at least this time, and over at most twice as much.
const SPAN: Duration = Duration::from_secs(5);
/// A task has no rates until it has run for this long.
const SPAN_MIN: Duration = Duration::from_millis(1_500);
/// The same two times for the records that arrive at a task. Under back-pressure they come in
/// bursts.
const LONG_SPAN: Duration = Duration::from_secs(60);
const LONG_SPAN_MIN: Duration = Duration::from_secs(15);
/// Counters are at most about this old when they arrive: an executor and its app master each report
/// once per second. Older ones are those of a silent executor, whose rates fall to 0.
const AGE_MAX: Duration = Duration::from_secs(3);
/// Skew is noise if the busiest task receives fewer records per second.
const SKEW_RATE_MIN: f64 = 10.0;
/// A processor crowds the others on an executor if it takes more than this share of its time.
const CROWDING_MIN: f64 = 0.5;
/// The buckets of a latency: those with a bound, and one for longer times.
const BUCKETS: usize = LATENCY_BOUNDS.len() + 1;

/// The counters of a task at one moment.
#[derive(Clone, Copy, Debug)]
struct Counters {
    records_in: u64,
    records_out: u64,
    bytes_in: u64,
    bytes_out: u64,
    blocked: Duration,
    busy: Option<Duration>,
    latency: Latency,
}

impl Counters {
    fn new(of: &TaskFigures) -> Self {
        Self {
            records_in: of.records_in,
            records_out: of.records_out,
            bytes_in: of.bytes_in,
            bytes_out: of.bytes_out,
            blocked: of.blocked,
            busy: of.busy,
            latency: of.latency,
        }
    }
}

/// Records that have arrived at a task: those that it has processed, and about those that wait.
fn arrived(of: &TaskFigures) -> f64 {
    let waiting = if of.bytes_in == 0 { 0.0 } else { of.queue_bytes as f64 / of.bytes_in as f64 };
    of.records_in as f64 * (1.0 + waiting)
}

/// A value at two earlier moments.
#[derive(Clone, Copy, Debug)]
struct Earlier<T> {
    first: (Instant, T),
    second: (Instant, T),
}

impl<T: Copy> Earlier<T> {
    const fn new(at: Instant, value: T) -> Self {
        Self { first: (at, value), second: (at, value) }
    }

    /// Moves on, and returns the value with which to compare that of now, with its age. That is one
    /// to two spans, unless the first value is younger.
    fn advance(&mut self, now: Instant, value: T, span: Duration) -> (Duration, T) {
        let (at, before) = self.first;
        if now.duration_since(self.second.0) >= span {
            self.first = mem::replace(&mut self.second, (now, value));
        }
        (now.duration_since(at), before)
    }
}

/// What a task had counted earlier. It begins again with each attempt.
#[derive(Clone, Copy, Debug)]
struct Track {
    attempt: Attempt,
    /// When the last counters were read, on this node's clock and on that of their executor.
    read: (Instant, Option<Duration>),
    counters: Earlier<Counters>,
    arrived: Earlier<f64>,
}

impl Track {
    /// When these counters were read. The time of their arrival would be wrong by up to a second,
    /// and a rate by a fifth.
    fn date(&mut self, of: &TaskFigures, now: Instant) -> Instant {
        let ((before, earlier), sampled) = (self.read, of.sample.map(|it| it.at));
        let passed = sampled.zip(earlier).map(|(sampled, earlier)| sampled.saturating_sub(earlier));
        let oldest = now.checked_sub(AGE_MAX).unwrap_or(before);
        let at = passed.map_or(now, |passed| (before + passed).max(oldest).min(now + AGE_MAX));
        self.read = (at, sampled);
        at
    }
}

/// Records per second of the tasks of a processor.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spread {
    tasks: u32,
    /// Those of all tasks together.
    pub(crate) sum: f64,
    most: f64,
}

impl Spread {
    fn add(&mut self, rate: f64) {
        *self = Self { tasks: self.tasks + 1, sum: self.sum + rate, most: self.most.max(rate) };
    }

    /// The highest rate divided by the mean; none if there is too little to compare.
    pub(crate) fn skew(self) -> Option<f64> {
        let is_comparable = self.tasks > 1 && self.most >= SKEW_RATE_MIN;
        is_comparable.then(|| self.most * f64::from(self.tasks) / self.sum)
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
    pub(crate) records_in: Spread,
    /// Records that arrive at them per second, over a longer time.
    pub(crate) arrivals: Spread,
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
    /// Shares of the time in which they work; none if they do not report it.
    pub(crate) busy: Option<f64>,
    /// The highest sum of these shares on one executor.
    pub(crate) busy_most: f64,
    /// Another processor that takes most of the time of one of their executors, after its share.
    pub(crate) crowded_by: Option<(f64, ProcessorId)>,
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

    fn add_rates(&mut self, index: u32, span: Duration, before: &Counters, now: &Counters) {
        let seconds = span.as_secs_f64();
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        self.rated += 1;
        self.records_in.add(rate(now.records_in, before.records_in));
        self.records_out += rate(now.records_out, before.records_out);
        self.bytes_in += rate(now.bytes_in, before.bytes_in);
        self.bytes_out += rate(now.bytes_out, before.bytes_out);
        let blocked = share(now.blocked.saturating_sub(before.blocked), span);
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
    pub(crate) fn latency_within(&self, share: f64, most: Option<Duration>) -> Option<f64> {
        within(self.latency.iter().copied(), share, most)
    }
}

fn buckets(of: &Latency) -> impl Iterator<Item = u64> + Clone {
    of.counts.into_iter().chain([of.longer])
}

/// The longest of the last epochs, including the one that is open. No barrier has taken longer than
/// its epoch, and a single clock has measured this.
pub(super) fn longest_epoch(of: &AppFigures) -> Option<Duration> {
    of.epochs.iter().map(|it| it.duration).chain(of.open.as_ref().map(|it| it.age)).max()
}

/// The time in seconds within which this share of the barriers came from a source to a task since
/// its attempt began; none for a source.
pub(crate) fn latency_within(of: &Latency, share: f64, most: Option<Duration>) -> Option<f64> {
    within(buckets(of), share, most)
}

/// The upper bound of the bucket that has this share of all counts together with the buckets before
/// it, or `most` if that is less: the last buckets are wide. The last one has no bound, and without
/// `most` it counts as the one before it.
fn within(
    mut counts: impl Iterator<Item = u64> + Clone,
    share: f64,
    most: Option<Duration>,
) -> Option<f64> {
    let all: u64 = counts.clone().sum();
    let wanted = (all as f64 * share).ceil().max(1.0);
    let mut found = 0;
    let bucket = counts.position(|count| {
        found += count;
        found as f64 >= wanted
    })?;
    let bound = LATENCY_BOUNDS.get(bucket).copied().map(Duration::from_micros);
    let last = Duration::from_micros(LATENCY_BOUNDS[LATENCY_BOUNDS.len() - 1]);
    Some(bound.into_iter().chain(most).min().unwrap_or(last).as_secs_f64())
}

/// The counters that the tasks of an app had lately.
#[derive(Debug, Default)]
pub(super) struct Rates {
    tracks: BTreeMap<TaskId, Track>,
}

impl Rates {
    /// Takes a report. Returns what each processor does, in the order of the graph.
    pub(super) fn take(&mut self, figures: &AppFigures, now: Instant) -> Vec<ProcessorRates> {
        let indexes = figures.processors.iter().enumerate().map(|(index, it)| (it.id, index));
        let indexes = indexes.collect_map();
        let mut all = vec![ProcessorRates::default(); figures.processors.len()];
        let mut before = mem::take(&mut self.tracks);
        let mut shares: BTreeMap<ExecutorId, BTreeMap<usize, f64>> = BTreeMap::new();
        for (executor, task, of) in current_tasks(figures) {
            let Some(&index) = indexes.get(&task.processor) else { continue };
            let (rates, counters, arrived) = (&mut all[index], Counters::new(of), arrived(of));
            let known = before.remove(&task).filter(|track| track.attempt == of.attempt);
            let mut track = known.unwrap_or(Track {
                attempt: of.attempt,
                read: (now, None),
                counters: Earlier::new(now, counters),
                arrived: Earlier::new(now, arrived),
            });
            rates.add(of);
            let read = track.date(of, now);
            let (span, earlier) = track.counters.advance(read, counters, SPAN);
            if span >= SPAN_MIN {
                rates.add_rates(task.index, span, &earlier, &counters);
                if let Some((busy, earlier)) = counters.busy.zip(earlier.busy) {
                    let share = share(busy.saturating_sub(earlier), span);
                    *rates.busy.get_or_insert(0.0) += share;
                    *shares.entry(executor).or_default().entry(index).or_default() += share;
                }
            }
            let (span, earlier) = track.arrived.advance(read, arrived, LONG_SPAN);
            if span >= LONG_SPAN_MIN {
                rates.arrivals.add((arrived - earlier).max(0.0) / span.as_secs_f64());
            }
            self.tracks.insert(task, track);
        }
        shares.values().for_each(|shares| note_shares(shares, figures, &mut all));
        all
    }
}

fn share(part: Duration, whole: Duration) -> f64 {
    part.div_duration_f64(whole).min(1.0)
}

/// Notes what share of one executor's time each processor takes, by its index in the graph. The
/// tasks of an executor take turns on one thread, so their shares add up.
fn note_shares(shares: &BTreeMap<usize, f64>, figures: &AppFigures, all: &mut [ProcessorRates]) {
    let crowding = shares.iter().find(|(_, share)| **share > CROWDING_MIN);
    for (index, share) in shares {
        let rates = &mut all[*index];
        rates.busy_most = rates.busy_most.max(share.min(1.0));
        if let Some((other, most)) = crowding.filter(|(other, _)| *other != index)
            && rates.crowded_by.is_none_or(|(known, _)| known < *most)
        {
            rates.crowded_by = Some((*most, figures.processors[*other].id));
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::protocol::metrics::{
        ExecutorSample, ProcessFigures, ProcessorFigures, ProcessorKind,
    };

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
            assert_eq!(
                (now.rated, now.records_in.sum, now.records_in.skew()),
                (2, 400.0, Some(1.5))
            );
            assert_eq!((now.blocked, now.blocked_most, now.blocked_task), (0.5, 0.5, 1));
        }
        // The counters of another attempt begin again.
        assert_eq!(take(12, 2).rated, 0);
    }

    #[test]
    fn a_rate_does_not_depend_on_how_old_a_report_is_until_its_executor_is_silent() {
        let (began, mut rates) = (Instant::now(), Rates::default());
        let mut take = |arrived: u64, sampled: u64| {
            let mut report = report(sampled, 1);
            for of in report.executors.values_mut().flat_map(|it| it.tasks.values_mut()) {
                let at = Duration::from_secs(1_000 + sampled);
                of.sample = Some(ExecutorSample { at, ..ExecutorSample::default() });
            }
            rates.take(&report, began + Duration::from_secs(arrived)).remove(0).records_in.sum
        };
        // Each third report of the app master just misses that of the executor.
        let all = (0..30).map(|second| take(second, second - u64::from(second % 3 == 1)));
        assert_eq!(all.skip(2).collect::<Vec<_>>(), [400.0; 28]);
        assert_eq!((30..45).map(|second| take(second, 29)).collect::<Vec<_>>()[14], 0.0);
    }

    #[test]
    fn latencies_are_rounded_up_to_the_bound_of_their_bucket() {
        let latency = |counts: &[(usize, u64)], longer| {
            let mut latency = Latency { longer, ..Latency::default() };
            counts.iter().for_each(|(bucket, count)| latency.counts[*bucket] = *count);
            latency
        };
        assert_eq!(latency_within(&latency(&[], 0), 0.5, None), None);
        let some = latency(&[(0, 98), (3, 1)], 1);
        assert_eq!(latency_within(&some, 0.5, None), Some(0.0001));
        assert_eq!(latency_within(&some, 0.99, None), Some(0.001));
        assert_eq!(latency_within(&some, 1.0, None), Some(60.0), "the last bucket has no bound");
    }

    #[test]
    fn a_latency_is_not_above_the_age_of_the_epochs() {
        let mut latency = Latency::default();
        // This bucket reaches from 10 to 60 seconds.
        latency.counts[15] = 1;
        let within = |of: &Latency, age| latency_within(of, 0.99, Some(Duration::from_secs(age)));
        assert_eq!((within(&latency, 44), within(&latency, 90)), (Some(44.0), Some(60.0)));
        assert_eq!(within(&Latency { longer: 1, ..Latency::default() }, 90), Some(90.0));
    }

    #[test]
    fn tasks_that_take_turns_with_even_input_have_no_lasting_skew() {
        let (began, mut rates) = (Instant::now(), Rates::default());
        let mut last = ProcessorRates::default();
        for seconds in 0..=30 {
            let mut report = report(seconds, 1);
            for (task, of) in report.executors.values_mut().flat_map(|it| &mut it.tasks) {
                // Each gets 100 records a second. The second one stands still after 15 seconds.
                of.records_in = 100 * if task.index == 0 { seconds } else { seconds.min(15) };
                of.bytes_in = 10 * of.records_in;
                of.queue_bytes = 1_000 * seconds - of.bytes_in;
            }
            last = rates.take(&report, began + Duration::from_secs(seconds)).remove(0);
        }
        assert_eq!((last.records_in.skew(), last.arrivals.skew()), (Some(2.0), Some(1.0)));
    }

    #[test]
    fn the_busy_times_of_tasks_on_one_executor_add_up() {
        let report = |seconds: u64| {
            let mut report = report(seconds, 1);
            let sink = ProcessorFigures { id: ProcessorId(4), ..report.processors[0].clone() };
            let tasks = &mut report.executors.get_mut(&ExecutorId(1)).expect("it runs").tasks;
            tasks.insert(TaskId { processor: sink.id, index: 0 }, TaskFigures::default());
            for (task, of) in tasks {
                let each = if task.processor == sink.id { 125_000 } else { 375_000 };
                of.busy = Some(Duration::from_micros(seconds * each));
            }
            report.processors.push(sink);
            report
        };
        let (began, mut rates) = (Instant::now(), Rates::default());
        rates.take(&report(0), began);
        let all = rates.take(&report(4), began + Duration::from_secs(4));
        let shares: Vec<_> = all.iter().map(|it| (it.busy_most, it.crowded_by)).collect();
        assert_eq!(shares, [(0.75, None), (0.125, Some((0.75, ProcessorId(3))))]);
    }
}
