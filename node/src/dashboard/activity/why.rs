//! Which windows of an app give no result yet, and what they wait for.

use std::collections::BTreeMap;
use std::time::SystemTime;

use gear_core::api::source::{PAUSED_PARTITIONS, WAITS_SINCE};
use gear_core::common::collect::CollectMap;
use gear_core::common::dag::Edge;
use gear_core::id::TaskId;
use gear_core::protocol::metrics::STATE_WAITED;
use gear_core::protocol::metrics::{
    AppFigures, HeldBy, HeldWindow, Stage, TaskFigures, held_windows,
};
use gear_core::time::{Duration, WallTime};
use serde::{Deserialize, Serialize};

use super::figures::{clock_holder, current_tasks, stage_name};
use super::{ClockHolder, since_epoch};

/// A partition is silent if its last record came this long ago.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);

/// What an app waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppWhy {
    /// The answer for people: the window whose result is due first, and what it waits for.
    pub text: String,
    /// The open windows: of each processor the one that ends first.
    pub windows: Vec<OpenWindow>,
}

/// An open window.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct OpenWindow {
    /// The name of its processor.
    pub processor: String,
    /// The task of the processor in which it ends first.
    pub task: String,
    /// Its end, in microseconds since 1970.
    pub end_us: i64,
    /// How many keys have a value in it; null for sessions.
    pub keys: Option<u64>,
    /// What it waits for: a later record of the `partition`, or of any if all are `idle`; the
    /// `processing` of records that were read; an `answer` of the source's server; the `clock` of
    /// the machine; or the end of a source that has `no_watermarks`.
    pub held_by: String,
    /// The source that holds event time back.
    pub source: String,
    /// The partition of the source with the lowest event time; null if all are idle, or if the
    /// source has no watermarks.
    pub partition: Option<String>,
    /// When the last record of this partition came, in seconds since 1970.
    pub since: Option<i64>,
}

impl From<&HeldWindow> for OpenWindow {
    fn from(of: &HeldWindow) -> Self {
        let held_by = match of.by {
            HeldBy::NoWatermarks => "no_watermarks",
            HeldBy::Unanswered => "answer",
            HeldBy::Partition => "partition",
            HeldBy::Clock => "clock",
            HeldBy::Idle => "idle",
            HeldBy::Processing => "processing",
        };
        Self {
            processor: of.processor.clone(),
            task: of.task.to_string(),
            end_us: of.end.0,
            keys: of.keys,
            held_by: held_by.into(),
            source: of.source.clone(),
            partition: of.partition.clone(),
            // The time of a request is not that of a record.
            since: of.since.filter(|_| of.by != HeldBy::Unanswered).map(|it| it.0 / 1_000_000),
        }
    }
}

impl AppWhy {
    /// An answer about an app that has no windows now.
    pub(crate) const fn text(text: String) -> Self {
        Self { text, windows: Vec::new() }
    }

    /// What the windows of a running app wait for. `edges` are those of its graph.
    pub(crate) fn new(of: &AppFigures, edges: &[Edge], now: SystemTime) -> Self {
        if of.stage != Stage::Running {
            let stage = stage_name(of.stage);
            return Self::text(format!("nothing waits for event time yet: {} is {stage}", of.app));
        }
        let tasks =
            current_tasks(of).map(|(_, task, figures)| (task, figures.clone())).collect_map();
        let held = held_windows(edges, &tasks);
        let mut text = match held.iter().min_by_key(|window| window.end) {
            Some(first) => about(first, WallTime(since_epoch(now) as i64 * 1_000_000)),
            None => without_windows(clock_holder(of, now)),
        };
        text.extend(paused(&tasks));
        text.extend(waited_for_state(&tasks));
        let windows = held.iter().filter(|held| held.is_window);
        Self { text, windows: windows.map(OpenWindow::from).collect() }
    }
}

/// Which partition waits for which, if any is paused: a sentence that begins with a full stop. It
/// names the one that has waited longest.
fn paused(tasks: &BTreeMap<TaskId, TaskFigures>) -> Option<String> {
    let waits = tasks.values().filter_map(|task| {
        let figure = |name| task.connector.iter().find(|figure| figure.name == name);
        Some((&task.uid, figure(PAUSED_PARTITIONS)?, figure(WAITS_SINCE)?))
    });
    let all: u64 = waits.clone().map(|(_, paused, _)| paused.value).sum();
    let (source, paused, since) = waits.min_by_key(|(_, _, since)| since.value)?;
    let others = match all.saturating_sub(1) {
        0 => String::new(),
        1 => "; one more partition is paused".into(),
        more => format!("; {more} more partitions are paused"),
    };
    Some(format!(
        ". Memory is short, so the partition {} of {source}, which is ahead in event time, waits \
         for {}{others}",
        paused.of, since.of
    ))
}

/// Which task has waited longest for its state, if any has for a second: a sentence that begins
/// with a full stop.
fn waited_for_state(tasks: &BTreeMap<TaskId, TaskFigures>) -> Option<String> {
    let waits = tasks.iter().filter_map(|(id, task)| {
        let waited = task.connector.iter().find(|figure| figure.name == STATE_WAITED)?;
        Some((Duration::from_micros(waited.value).as_secs(), &task.uid, id.index))
    });
    let (seconds, name, index) = waits.max().filter(|(seconds, ..)| *seconds > 0)?;
    Some(format!(
        ". Task {index} of {name} has waited {seconds} s for its state in the checkpoint store \
         since it started; if that keeps growing, give the job more memory or a faster disk"
    ))
}

/// What the result waits for that is due first.
fn about(first: &HeldWindow, wall: WallTime) -> String {
    let HeldWindow { processor, end, source, .. } = first;
    if end.0 > wall.0 {
        return if first.is_window {
            format!(
                "nothing waits: the next result is that of {processor} for the window until {end}"
            )
        } else {
            format!("nothing waits: the next result of {processor} has the time {end}")
        };
    }
    match (first.by, &first.partition, first.since) {
        (HeldBy::Partition, Some(partition), Some(since)) if since + SILENCE > wall => format!(
            "{} the partition {partition} of {source}, which is being read: its last record came \
             at {since}",
            first.waits_for()
        ),
        _ => first.to_string(),
    }
}

/// Timers wait for event time, too.
fn without_windows(holder: Option<ClockHolder>) -> String {
    let silent = holder.and_then(|it| Some((it.source?, it.partition?, it.since_seconds?)));
    match silent {
        Some((source, partition, seconds)) if seconds >= SILENCE.as_secs() => format!(
            "no window waits, but event time does: the partition {partition} of {source} had its \
             last record {seconds} s ago"
        ),
        _ => "no window waits for event time".into(),
    }
}

#[cfg(test)]
mod tests {
    use gear_core::api::ConnectorFigure;
    use gear_core::api::source::SILENT_SINCE;
    use gear_core::api::window::{NEXT_RESULT, WINDOW_END, WINDOW_KEYS};
    use gear_core::common::dag::Partitioner;
    use gear_core::id::{ExecutorId, ProcessorId};
    use gear_core::protocol::metrics::ProcessFigures;
    use gear_core::time::EventTime;

    use super::*;
    use crate::dashboard::activity::tests::figures;

    fn task(uid: &str, connector: &[(&str, &str, u64)]) -> TaskFigures {
        let connector = connector.iter().map(|(name, of, value)| ConnectorFigure {
            name: (*name).into(),
            of: (*of).into(),
            value: *value,
        });
        let (uid, connector) = (uid.into(), connector.collect());
        TaskFigures { uid, connector, ..TaskFigures::default() }
    }

    /// What an app answers after some seconds. Its source had the last record after 55 seconds.
    fn answer(windows: TaskFigures, seconds: u64) -> AppWhy {
        let id = |processor| TaskId { processor: ProcessorId(processor), index: 0 };
        let lines = TaskFigures {
            is_source: true,
            watermark: EventTime::from_seconds(50),
            ..task("lines", &[(SILENT_SINCE, "events#3", 55)])
        };
        let tasks = [(id(0), lines), (id(1), windows)].into();
        let executor = ProcessFigures { tasks, ..ProcessFigures::default() };
        let of = AppFigures { executors: [(ExecutorId(1), executor)].into(), ..figures() };
        let edge = Edge {
            from: ProcessorId(0),
            output: 0,
            to: ProcessorId(1),
            input: 0,
            partitioner: Partitioner::Hash,
            timed: true,
        };
        AppWhy::new(&of, &[edge], SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
    }

    #[test]
    fn the_answer_names_the_window_and_what_it_waits_for() {
        let minute = |seconds| {
            answer(task("per-minute", &[(WINDOW_END, "", 60), (WINDOW_KEYS, "", 7)]), seconds)
        };
        let expected = "nothing waits: the next result is that of per-minute for the window until \
                        1970-01-01T00:01:00Z";
        assert_eq!(minute(59).text, expected);
        let expected = "per-minute: the window until 1970-01-01T00:01:00Z waits for the partition \
                        events#3 of lines, which is being read: its last record came at \
                        1970-01-01T00:00:55Z";
        assert_eq!(minute(64).text, expected);
        let silent = minute(65);
        let part = "events#3 of lines, which had its last record at 1970-01-01T00:00:55Z: its ";
        assert!(silent.text.contains(part), "{}", silent.text);
        let expected = OpenWindow {
            processor: "per-minute".into(),
            task: "p1[0]".into(),
            end_us: 60_000_000,
            keys: Some(7),
            held_by: "partition".into(),
            source: "lines".into(),
            partition: Some("events#3".into()),
            since: Some(55),
        };
        assert_eq!(silent.windows, [expected]);
    }

    #[test]
    fn the_answer_names_a_task_that_waits_for_its_state() {
        let text = |micros| answer(task("totals", &[(STATE_WAITED, "", micros)]), 56).text;
        assert_eq!(text(999_999), "no window waits for event time");
        assert!(text(7_500_000).contains(". Task 0 of totals has waited 7 s for its state"));
    }

    #[test]
    fn the_results_of_a_join_wait_without_a_window() {
        let join = |seconds| answer(task("join", &[(NEXT_RESULT, "", 52)]), seconds);
        let expected = "nothing waits: the next result of join has the time 1970-01-01T00:00:52Z";
        assert_eq!(join(51), AppWhy::text(expected.into()));
        let expected = "join: results of 1970-01-01T00:00:52Z wait for the partition events#3 of \
                        lines, which is being read: its last record came at 1970-01-01T00:00:55Z";
        assert_eq!(join(60), AppWhy::text(expected.into()));
    }

    #[test]
    fn the_answer_says_which_partition_waits_for_which() {
        let holder = "the partition events#3 of lines";
        let views = task("views", &[(PAUSED_PARTITIONS, "b.log", 3), (WAITS_SINCE, holder, 58)]);
        let expected = "no window waits for event time. Memory is short, so the partition b.log of \
                        views, which is ahead in event time, waits for the partition events#3 of \
                        lines; 2 more partitions are paused";
        assert_eq!(answer(views, 60), AppWhy::text(expected.into()));
    }

    #[test]
    fn an_app_without_windows_names_the_partition_that_is_silent() {
        let join = |seconds| answer(task("join", &[]), seconds);
        assert_eq!(join(64), AppWhy::text("no window waits for event time".into()));
        let expected = "no window waits, but event time does: the partition events#3 of lines had \
                        its last record 45 s ago";
        assert_eq!(join(100), AppWhy::text(expected.into()));
    }
}
