//! Remembers what the apps did whose app masters run on this node, for charts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use gear_core::id::{AppId, AppTerm, Epoch};
use gear_core::protocol::metrics::{AppFigures, ProcessorKind, Stage};

use super::halt::Progress;
use super::rates::Rates;
use super::view::sum;
use super::{AppActivity, AppHistory, AppView, EpochInfo, Halt, ProcessorView, Rescaled};

/// Metrics of a point.
pub(crate) const POINT_METRICS: usize = 10;
/// Points of the last two minutes: a node gets one report per second.
const FINE_POINTS: usize = 120;
/// Points of the last two hours, and the time between them.
const COARSE_POINTS: usize = 480;
const COARSE_INTERVAL: Duration = Duration::from_secs(15);
/// If an app master is silent for longer, the history has a gap.
const GAP: Duration = Duration::from_secs(10);
/// An app is forgotten when its app master has been silent for this long.
const KEPT: Duration = Duration::from_secs(2 * 60 * 60);
/// Apps that are remembered after their end at most: the masters remember as many.
const ENDED_MAX: usize = 200;
/// Points of processors that are kept at most, of all apps together: 80 MB. If the processors of an
/// app do not fit, only the app itself has a history.
const POINTS_MAX: usize = 2_000_000;

/// Roll-backs of an app that are remembered, and changes of its numbers of tasks.
const ROLL_BACKS_MAX: usize = 50;

/// Tasks of an app were rolled back.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RollBack {
    /// The app.
    pub(crate) app: AppId,
    /// When the app master reported it, in seconds since 1970.
    pub(crate) at: f64,
    /// The epoch from which they continue; 0 if they start over.
    pub(crate) epoch: Epoch,
}

/// Metrics in the order of the lists of [`AppHistory`]; `NAN` stands for an unknown one.
type Point = [f32; POINT_METRICS];
const UNKNOWN: Point = [f32::NAN; POINT_METRICS];

/// What an app and its processors did at one moment.
#[derive(Debug)]
struct Row {
    /// In seconds since 1970.
    at: f64,
    app: Point,
    /// In the order of the graph; empty if this was a gap, or if there was no room for them.
    processors: Vec<Point>,
}

/// Remembers what the apps did whose app masters run on this node. It begins again when the node
/// restarts.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    apps: Mutex<BTreeMap<AppId, Recorded>>,
}

impl Recorder {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<AppId, Recorded>> {
        self.apps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a report of an app master.
    pub(crate) fn take(&self, figures: &AppFigures) {
        self.take_at(figures, Instant::now(), SystemTime::now());
    }

    fn take_at(&self, figures: &AppFigures, now: Instant, wall: SystemTime) {
        let mut apps = self.lock();
        if !apps.contains_key(&figures.app) {
            forget_ended(&mut apps, now);
        }
        let points = figures.processors.len() * (FINE_POINTS + COARSE_POINTS);
        let has_room = make_room(&mut apps, figures.app, points, now);
        let app = apps.entry(figures.app).or_insert_with(|| Recorded::new(now));
        if has_room {
            app.reserved = points;
        }
        // An app master that was replaced may still run for a moment.
        if figures.term >= app.term {
            app.take(figures, now, wall);
        }
    }

    /// What an app did when its app master last reported it; none if the app master has never done
    /// so on this node.
    pub(crate) fn view(&self, app: AppId) -> Option<AppView> {
        self.lock().get(&app).map(|it| it.view.clone())
    }

    /// Why an app made no progress when its app master last reported; none if it did.
    pub(crate) fn halt(&self, app: AppId) -> Option<Halt> {
        self.lock().get(&app)?.view.halt
    }

    /// What the apps do whose app masters have reported lately.
    pub(crate) fn activity(&self) -> Vec<AppActivity> {
        let apps = self.lock();
        let running = apps.iter().filter(|(_, app)| app.heard.elapsed() < GAP);
        let activity = |(id, app): (&AppId, &Recorded)| {
            let quarantined_at = app.quarantined_at;
            AppActivity { quarantined_at, ..AppActivity::new(*id, &app.view) }
        };
        running.map(activity).collect()
    }

    /// What an app did, or one of its processors; none if this node does not know it.
    pub(crate) fn history(&self, app: AppId, processor: Option<&str>) -> Option<AppHistory> {
        self.lock().get(&app)?.history(processor)
    }

    /// When tasks of any app were rolled back.
    pub(crate) fn roll_backs(&self) -> Vec<RollBack> {
        self.lock().values().flat_map(|app| app.roll_backs.iter().copied()).collect()
    }

    /// Says when epochs of an app were committed.
    pub(crate) fn date(&self, app: AppId, epochs: &mut [EpochInfo]) {
        if let Some(app) = self.lock().get(&app) {
            app.date(epochs);
        }
    }
}

/// Forgets the apps that ended long ago, and the first ones if too many have ended. Apps that run
/// stay, however many there are.
fn forget_ended(apps: &mut BTreeMap<AppId, Recorded>, now: Instant) {
    apps.retain(|_, app| now.duration_since(app.heard) < KEPT);
    let mut ended = Vec::new();
    for (id, app) in apps.iter_mut().filter(|(_, app)| now.duration_since(app.heard) > GAP) {
        // The counters of its tasks are only needed for the next report.
        app.rates = Rates::default();
        ended.push((app.heard, *id));
    }
    ended.sort_unstable();
    let over = ended.len().saturating_sub(ENDED_MAX);
    for (_, id) in ended.into_iter().take(over) {
        apps.remove(&id);
    }
}

/// Whether there is room for this many points of an app's processors. Apps that have ended give up
/// theirs, the first one first.
fn make_room(apps: &mut BTreeMap<AppId, Recorded>, id: AppId, points: usize, now: Instant) -> bool {
    loop {
        let others = apps.iter().filter(|(other, _)| **other != id);
        let reserved: usize = others.map(|(_, app)| app.reserved).sum();
        if reserved + points <= POINTS_MAX {
            return true;
        }
        let ended = apps.values_mut().filter(|app| now.duration_since(app.heard) > GAP);
        match ended.filter(|app| app.reserved > 0).min_by_key(|app| app.heard) {
            Some(app) => app.forget_processors(),
            None => return false,
        }
    }
}

/// What is remembered of an app.
#[derive(Debug)]
struct Recorded {
    term: AppTerm,
    /// When the app master reported last.
    heard: Instant,
    rates: Rates,
    progress: Progress,
    view: AppView,
    /// Points for which its processors have room; 0 if they have no history.
    reserved: usize,
    fine: VecDeque<Row>,
    coarse: VecDeque<Row>,
    /// Fine rows since the last coarse one, and when that was made.
    fresh: usize,
    coarse_at: Instant,
    /// When the epochs of the view were committed, in seconds since 1970.
    committed: BTreeMap<u64, f64>,
    roll_backs: VecDeque<RollBack>,
    rescaled: VecDeque<Rescaled>,
    /// The highest count of quarantined records; none until all tasks have reported theirs.
    quarantined: Option<u64>,
    /// When this count last rose, in seconds since 1970.
    quarantined_at: Option<u64>,
}

impl Recorded {
    fn new(now: Instant) -> Self {
        Self {
            term: AppTerm(0),
            heard: now,
            rates: Rates::default(),
            progress: Progress::default(),
            view: AppView::default(),
            reserved: 0,
            fine: VecDeque::new(),
            coarse: VecDeque::new(),
            fresh: 0,
            coarse_at: now,
            committed: BTreeMap::new(),
            roll_backs: VecDeque::new(),
            rescaled: VecDeque::new(),
            quarantined: None,
            quarantined_at: None,
        }
    }

    fn forget_processors(&mut self) {
        self.reserved = 0;
        for row in self.fine.iter_mut().chain(&mut self.coarse) {
            row.processors = Vec::new();
        }
    }

    fn take(&mut self, figures: &AppFigures, now: Instant, wall: SystemTime) {
        let rates = self.rates.take(figures, now);
        let mut view = AppView::new(figures, &rates, wall);
        if now.duration_since(self.heard) > GAP {
            // The app master may have run on another node meanwhile.
            self.progress = Progress::default();
        }
        view.halt = self.progress.take(figures, now);
        self.note_rescaled(&view);
        self.note_epochs(&view);
        self.note_quarantined(figures, view.at);
        self.date(&mut view.epochs);
        // The count begins again with each app master. When the first report comes, it is not known
        // when the earlier ones were.
        let before = if figures.term == self.term { self.view.recoveries } else { 0 };
        if figures.recoveries > before && !self.fine.is_empty() {
            let (app, at, epoch) = (figures.app, view.at, figures.committed);
            self.roll_backs.push_back(RollBack { app, at, epoch });
            if self.roll_backs.len() > ROLL_BACKS_MAX {
                self.roll_backs.pop_front();
            }
        }
        if let Some(last) = self.fine.back().filter(|_| now.duration_since(self.heard) > GAP) {
            let at = last.at + 1.0;
            self.add(Row { at, app: UNKNOWN, processors: Vec::new() });
        }
        let shown = if self.reserved > 0 { view.processors.as_slice() } else { &[] };
        let processors = shown.iter().map(|it| point(it, view.at)).collect();
        let executors = figures.placement.values().collect::<BTreeSet<_>>().len();
        self.add(Row { at: view.at, app: total(&view, executors), processors });
        if now.duration_since(self.coarse_at) >= COARSE_INTERVAL {
            self.coarse_at = now;
            self.thin_out();
        }
        (self.term, self.heard, self.view) = (figures.term, now, view);
    }

    fn add(&mut self, row: Row) {
        self.fine.push_back(row);
        self.fresh += 1;
        if self.fine.len() > FINE_POINTS {
            self.fine.pop_front();
        }
    }

    /// Adds the means of the latest fine rows to the coarse ones.
    fn thin_out(&mut self) {
        let fresh = std::mem::take(&mut self.fresh).min(self.fine.len());
        let rows: Vec<&Row> = self.fine.range(self.fine.len() - fresh..).collect();
        let Some(last) = rows.last() else { return };
        let of_processor =
            |index: usize| rows.iter().filter_map(move |row| row.processors.get(index));
        let row = Row {
            at: last.at,
            app: mean(rows.iter().map(|row| &row.app)),
            processors: (0..last.processors.len()).map(|it| mean(of_processor(it))).collect(),
        };
        self.coarse.push_back(row);
        if self.coarse.len() > COARSE_POINTS {
            self.coarse.pop_front();
        }
    }

    /// Notes the processors whose numbers of tasks differ from those in the last report.
    fn note_rescaled(&mut self, view: &AppView) {
        // An app master that still reads the log has the numbers that the job asks for.
        let has_tasks = |of: &AppView| of.processors.iter().any(|it| it.tasks > 0);
        if view.term != self.view.term || !has_tasks(&self.view) {
            return;
        }
        for (before, now) in self.view.processors.iter().zip(&view.processors) {
            let (from, to) = (before.parallelism, now.parallelism);
            if from != to {
                let processor = now.name.clone();
                self.rescaled.push_back(Rescaled { at: view.at, processor, from, to });
            }
        }
        self.rescaled.drain(..self.rescaled.len().saturating_sub(ROLL_BACKS_MAX));
    }

    /// Notes the time of the epochs that were committed since the last report.
    fn note_epochs(&mut self, view: &AppView) {
        let is_first = self.fine.is_empty();
        let new = view.epochs.iter().filter(|it| it.epoch > self.view.committed && !is_first);
        self.committed.extend(new.map(|it| (it.epoch, view.at)));
        let oldest = view.epochs.first().map_or(u64::MAX, |it| it.epoch);
        self.committed = self.committed.split_off(&oldest);
    }

    /// Notes when records were last quarantined. An app that continues has earlier ones, and its
    /// tasks report them with the first epoch.
    fn note_quarantined(&mut self, figures: &AppFigures, at: f64) {
        if matches!(figures.stage, Stage::New | Stage::Opening) {
            // The app master does not know yet whether the app continues.
            return;
        }
        let before = self.quarantined.or_else(|| match figures.recovered {
            Epoch(0) => Some(0),
            recovered => (figures.committed > recovered).then_some(figures.quarantined),
        });
        let Some(before) = before else { return };
        if figures.quarantined > before {
            self.quarantined_at = Some(at as u64);
        }
        self.quarantined = Some(figures.quarantined.max(before));
    }

    fn date(&self, epochs: &mut [EpochInfo]) {
        for epoch in epochs {
            epoch.committed_at = self.committed.get(&epoch.epoch).copied();
        }
    }

    fn history(&self, processor: Option<&str>) -> Option<AppHistory> {
        let index = |name: &str| self.view.processors.iter().position(|it| it.name == name);
        let index = match processor {
            Some(name) => Some(index(name)?),
            None => None,
        };
        let first = self.fine.front().map_or(f64::MAX, |row| row.at);
        let older = self.coarse.iter().filter(|row| row.at < first);
        let processor = processor.map(str::to_owned);
        let rescaled = self.rescaled.iter().cloned().collect();
        let mut history = AppHistory { processor, rescaled, ..AppHistory::default() };
        for row in older.chain(&self.fine) {
            let point = match index {
                Some(index) => row.processors.get(index),
                None => Some(&row.app),
            };
            history.push(row.at, point.unwrap_or(&UNKNOWN));
        }
        Some(history)
    }
}

fn known(figure: Option<f64>) -> f32 {
    figure.map_or(f32::NAN, |figure| figure as f32)
}

/// How far a watermark is behind a time in seconds since 1970.
fn lag(watermark_us: Option<i64>, at: f64) -> f32 {
    known(watermark_us.map(|micros| at - micros as f64 / 1e6))
}

/// Unknown until all tasks have loaded their state: a dip in the chart would look like a loss.
fn state_bytes(of: &ProcessorView) -> f32 {
    let is_whole = of.tasks >= of.parallelism && of.down + of.deploying == 0;
    known(is_whole.then_some(of.state_bytes as f64))
}

fn point(of: &ProcessorView, at: f64) -> Point {
    [
        known(of.records_in_per_second),
        known(of.records_out_per_second),
        known(of.bytes_in_per_second),
        known(of.blocked_most),
        of.queue_bytes as f32,
        state_bytes(of),
        lag(of.watermark_us, at),
        known(of.latency_p99_seconds),
        known(of.busy_most),
        f32::NAN,
    ]
}

/// The point of a whole app.
fn total(of: &AppView, executors: usize) -> Point {
    let all = || of.processors.iter();
    let sinks = all().filter(|it| it.is(ProcessorKind::Sink));
    let sources = all().filter(|it| it.is(ProcessorKind::Source));
    let most =
        |figure: fn(&ProcessorView) -> Option<f64>| all().filter_map(figure).reduce(f64::max);
    let clock = of.min_clock.as_ref().and_then(|it| it.event_time_us);
    [
        known(of.records_per_second),
        known(sum(sinks.map(|it| it.records_in_per_second))),
        known(sum(sources.map(|it| it.bytes_in_per_second))),
        known(most(|it| it.blocked_most)),
        all().map(|it| it.queue_bytes).sum::<u64>() as f32,
        all().map(state_bytes).sum(),
        lag(clock, of.at),
        known(most(|it| it.latency_p99_seconds)),
        known(most(|it| it.busy_most)),
        known((executors > 0).then_some(executors as f64)),
    ]
}

/// The mean of each metric over the points in which it is known.
fn mean<'a>(points: impl Iterator<Item = &'a Point>) -> Point {
    let mut sums = [(0.0, 0_u32); POINT_METRICS];
    for point in points {
        for ((sum, count), figure) in sums.iter_mut().zip(point) {
            if !figure.is_nan() {
                *sum += f64::from(*figure);
                *count += 1;
            }
        }
    }
    sums.map(|(sum, count)| if count == 0 { f32::NAN } else { (sum / f64::from(count)) as f32 })
}

#[cfg(test)]
mod tests {
    use gear_core::id::{ExecutorId, ProcessorId, TaskId};
    use gear_core::protocol::metrics::{
        EpochFigures, ProcessFigures, ProcessorFigures, ProcessorKind, TaskFigures,
    };

    use super::*;
    use crate::dashboard::activity::tests::{RUNNING, figures};

    /// A report of an app whose source has read 100 records in each of these seconds.
    fn report(seconds: u64) -> AppFigures {
        let id = ProcessorId(0);
        let source = TaskFigures { records_in: 100 * seconds, ..TaskFigures::default() };
        let tasks = [(TaskId { processor: id, index: 0 }, source)].into();
        let executor = ProcessFigures { tasks, ..ProcessFigures::default() };
        let (uid, kind) = ("clicks".to_owned(), ProcessorKind::Source);
        AppFigures {
            processors: vec![ProcessorFigures { id, uid, parallelism: 1, kind }],
            executors: [(ExecutorId(1), executor)].into(),
            ..figures()
        }
    }

    /// The node and its clock at the first report.
    struct Node {
        recorder: Recorder,
        began: Instant,
    }

    impl Node {
        fn new() -> Self {
            Self { recorder: Recorder::default(), began: Instant::now() }
        }

        /// Takes a report this many seconds after the first one, which came in 1970.
        fn take(&self, seconds: u64, figures: &AppFigures) {
            let since = Duration::from_secs(seconds);
            self.recorder.take_at(figures, self.began + since, SystemTime::UNIX_EPOCH + since);
        }

        fn history(&self, processor: Option<&str>) -> AppHistory {
            self.recorder.history(RUNNING, processor).expect("it is known")
        }
    }

    #[test]
    fn the_last_minutes_are_fine_and_the_hours_before_are_coarse() {
        let node = Node::new();
        (0..300).for_each(|seconds| node.take(seconds, &report(seconds)));
        for processor in [None, Some("clicks")] {
            let history = node.history(processor);
            // A point every 15 seconds before the last 120.
            assert_eq!(history.at.len(), 11 + FINE_POINTS);
            assert_eq!((history.at[0], history.at[10], history.at[11]), (15.0, 165.0, 180.0));
            assert!(history.records_in_per_second.iter().all(|it| *it == Some(100.0)));
            assert_eq!(history.latency_p99_seconds, vec![None; history.at.len()]);
        }
        assert_eq!(node.recorder.history(RUNNING, Some("other")), None);
        (300..9_000).for_each(|seconds| node.take(seconds, &report(seconds)));
        // Eight of the coarse points are as young as the fine ones.
        assert_eq!(node.history(None).at.len(), COARSE_POINTS - 8 + FINE_POINTS);
    }

    #[test]
    fn another_number_of_tasks_is_marked_in_the_history() {
        let node = Node::new();
        for (seconds, parallelism) in [(0, 1), (1, 1), (2, 3), (3, 3)] {
            let mut report = report(seconds);
            report.processors[0].parallelism = parallelism;
            node.take(seconds, &report);
        }
        let expected = Rescaled { at: 2.0, processor: "clicks".into(), from: 1, to: 3 };
        assert_eq!(node.history(None).rescaled, [expected]);
        // The new tasks have not reported yet.
        assert_eq!(node.history(None).state_bytes, [Some(0.0), Some(0.0), None, None]);
    }

    #[test]
    fn a_silent_app_master_leaves_a_gap() {
        let node = Node::new();
        [0, 1, 2, 70].into_iter().for_each(|seconds| node.take(seconds, &report(seconds)));
        let history = node.history(None);
        assert_eq!(history.at, [0.0, 1.0, 2.0, 3.0, 70.0]);
        assert_eq!(history.records_in_per_second, [None, None, Some(100.0), None, Some(100.0)]);
    }

    #[test]
    fn an_app_that_runs_is_remembered_however_many_there_are() {
        let node = Node::new();
        let apps = ENDED_MAX as u64 + 50;
        let take = |seconds, app| {
            node.take(seconds, &AppFigures { app: AppId(app), ..report(seconds) });
        };
        for seconds in 0..3 {
            (0..apps).for_each(|app| take(seconds, app));
        }
        let view = |app| node.recorder.view(AppId(app));
        let rate = |app| view(app).and_then(|view| view.records_per_second);
        assert!((0..apps).all(|app| rate(app) == Some(100.0)));
        // All of them have ended when the next one begins.
        take(20, apps);
        assert!(view(49).is_none() && view(50).is_some() && view(apps).is_some());
    }

    #[test]
    fn processors_for_which_there_is_no_room_take_none_from_others() {
        let node = Node::new();
        let processor = |number: u32| ProcessorFigures {
            id: ProcessorId(number),
            uid: format!("p{number}"),
            parallelism: 1,
            kind: ProcessorKind::Operator,
        };
        // Three apps with 1,000 processors have room, and a small one beside them.
        let apps = [1_000, 1_000, 1_000, 1_000, 1];
        let take = |seconds, app, processors| {
            let processors = (0..processors).map(processor).collect();
            node.take(seconds, &AppFigures { app: AppId(app), processors, ..figures() });
        };
        for seconds in 0..2 {
            (0..).zip(apps).for_each(|(app, processors)| take(seconds, app, processors));
        }
        let queue = |app, processor| {
            node.recorder.history(AppId(app), processor).expect("it is known").queue_bytes
        };
        for app in [0, 1, 2, 4] {
            assert_eq!(queue(app, Some("p0")), [Some(0.0); 2], "app {app}");
        }
        assert_eq!((queue(3, Some("p0")), queue(3, None)), (vec![None; 2], vec![Some(0.0); 2]));
        // The others have ended, and the first of them makes room.
        take(20, 3, 1_000);
        assert_eq!(queue(3, Some("p0")), [None, None, None, Some(0.0)]);
        assert_eq!(
            (queue(0, Some("p0")), queue(1, Some("p0"))),
            (vec![None; 2], vec![Some(0.0); 2])
        );
    }

    #[test]
    fn epochs_have_the_time_at_which_the_node_heard_of_them() {
        let node = Node::new();
        let report = |term: u64, epochs: std::ops::RangeInclusive<u64>| AppFigures {
            term: AppTerm(term),
            committed: Epoch(*epochs.end()),
            epochs: epochs
                .map(|epoch| EpochFigures { epoch: Epoch(epoch), ..EpochFigures::default() })
                .collect(),
            ..figures()
        };
        node.take(0, &report(2, 8..=9));
        node.take(5, &report(2, 8..=10));
        // An app master that was replaced still reports.
        node.take(6, &report(1, 8..=11));
        let view = node.recorder.view(RUNNING).expect("it is known");
        let times: Vec<_> = view.epochs.iter().map(|it| (it.epoch, it.committed_at)).collect();
        assert_eq!(times, [(8, None), (9, None), (10, Some(5.0))]);
    }

    #[test]
    fn only_new_quarantined_records_have_a_time() {
        let report = |stage, recovered, committed, quarantined| {
            let (recovered, committed) = (Epoch(recovered), Epoch(committed));
            AppFigures { stage, recovered, committed, quarantined, ..figures() }
        };
        let new = Node::new();
        for (seconds, term, recovered, committed, quarantined, expected) in [
            (1, 2, 0, 0, 0, None),
            (2, 2, 0, 1, 3, Some(2)),
            (3, 2, 0, 2, 3, Some(2)),
            // Another app master has counted none of them yet.
            (4, 3, 2, 2, 0, Some(2)),
            (5, 3, 2, 3, 3, Some(2)),
            (6, 3, 2, 4, 4, Some(6)),
        ] {
            let report = report(Stage::Running, recovered, committed, quarantined);
            new.take(seconds, &AppFigures { term: AppTerm(term), ..report });
            let activity = new.recorder.activity();
            assert_eq!(activity[0].quarantined_at, expected, "after {seconds} s");
        }
        // The app has run elsewhere before.
        let continued = Node::new();
        for (seconds, stage, recovered, committed, quarantined, expected) in [
            (1, Stage::Opening, 0, 0, 0, None),
            (2, Stage::Running, 9, 9, 5, None),
            (3, Stage::Running, 9, 10, 7, None),
            (4, Stage::Running, 9, 11, 8, Some(4)),
        ] {
            continued.take(seconds, &report(stage, recovered, committed, quarantined));
            let activity = continued.recorder.activity();
            assert_eq!(activity[0].quarantined_at, expected, "after {seconds} s");
        }
    }
}
