//! Which partition keeps a window open.
//!
//! A window gives its result when event time has reached its end. Event time is that of the slowest
//! source before the window, and that has the time of its slowest partition. So the way from a
//! window that gives nothing to the cause leads over the graph to one partition. The same is true
//! for joins and `.in_order`, which have results for each time.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::TaskFigures;
use crate::api::source::{
    FOLLOWS_CLOCK, IDLE_PARTITIONS, SILENT_SINCE, UNANSWERED_SINCE, WAITS_FOR_END,
};
use crate::api::window::{NEXT_RESULT, WINDOW_END, WINDOW_KEYS};
use crate::common::dag::Edge;
use crate::common::dag::graph::timed_upstream;
use crate::id::{ProcessorId, TaskId};
use crate::time::{Duration, EventTime, WallTime};

const SECOND: Duration = Duration::from_secs(1);

/// What keeps event time from reaching the end of a window. If several sources come before the
/// window, the first one in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HeldBy {
    /// The source has no watermarks: event time waits for its end.
    NoWatermarks,
    /// The source has not found out what a silent partition holds, or whether there are new ones.
    Unanswered,
    /// The partition has not had a record of this time.
    Partition,
    /// The source has the time of the machine's clock.
    Clock,
    /// All partitions of the source are idle.
    Idle,
    /// The source has read records that are not processed yet.
    Processing,
}

/// A window that waits for event time, and what it waits for. Or the first result that waits, in a
/// join or `.in_order`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldWindow {
    /// The name of the processor with the window.
    pub processor: String,
    /// Its task in which the window ends first.
    pub task: TaskId,
    /// False for a join or `.in_order`.
    pub is_window: bool,
    /// The end of the window, or the time of the result, in whole seconds.
    pub end: EventTime,
    /// How many keys have a value in it; none for sessions, which end for each key by itself.
    pub keys: Option<u64>,
    /// What it waits for.
    pub by: HeldBy,
    /// The source that holds event time back.
    pub source: String,
    /// Its partition with the lowest event time; none if all are idle or have no watermarks.
    pub partition: Option<String>,
    /// When the last record of the partition came, or the request without an answer, in whole
    /// seconds; none if no record helps, but only its end.
    pub since: Option<WallTime>,
}

impl HeldWindow {
    /// True if the window has been over for this time by the machine's clock, and no record has
    /// come for as long that could close it.
    #[must_use]
    pub fn is_overdue(&self, wall: WallTime, span: Duration) -> bool {
        let is_silent = matches!(self.by, HeldBy::Unanswered | HeldBy::Partition | HeldBy::Idle);
        let since = self.since.map_or(self.end.0, |since| since.0.max(self.end.0));
        is_silent && WallTime(since) + span <= wall
    }

    /// The beginning of a sentence that continues with what it waits for.
    #[must_use]
    pub fn waits_for(&self) -> String {
        let Self { processor, end, .. } = self;
        if self.is_window {
            format!("{processor}: the window until {end} waits for")
        } else {
            format!("{processor}: results of {end} wait for")
        }
    }
}

impl fmt::Display for HeldWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, .. } = self;
        write!(f, "{} ", self.waits_for())?;
        let [result_comes, it_comes] = match self.is_window {
            true => ["its result comes", "it comes"],
            false => ["these results come", "they come"],
        };
        match self.by {
            // A join may read a table without watermarks to its end.
            HeldBy::NoWatermarks if !self.is_window => {
                write!(f, "the end of {source}, which has no watermarks")
            }
            HeldBy::NoWatermarks => write!(
                f,
                "the end of {source}, which has no watermarks: call .timed(...) or \
                 .watermarks(...) after that source, too"
            ),
            HeldBy::Unanswered => {
                match &self.partition {
                    Some(partition) => write!(f, "the records of the idle partition {partition}")?,
                    None => write!(f, "a list of the files or partitions")?,
                }
                write!(
                    f,
                    " of {source}, which the source has asked for at {}: {result_comes} when it \
                     has read them. The job's warnings name a server that does not answer, an \
                     open transaction, or a file that cannot be read",
                    self.since.unwrap_or_default()
                )
            }
            HeldBy::Partition => {
                let partition = self.partition.as_deref().unwrap_or_default();
                let Some(since) = self.since else {
                    return write!(
                        f,
                        "the end of the partition {partition} of {source}, which is read in any \
                         order. If it never ends, remove .in_any_order(), and raise the bound of \
                         the watermarks"
                    );
                };
                write!(
                    f,
                    "the partition {partition} of {source}, which had its last record at {since}: \
                     {result_comes} with the next one. If other partitions go on without this \
                     one, add .idle_after(...) to the watermarks of {source}"
                )
            }
            HeldBy::Clock => write!(f, "the clock of the machine on which {source} runs"),
            HeldBy::Idle => write!(
                f,
                "a later record, because all partitions of {source} are idle: {result_comes} \
                 with that, or at the end of the input. Without either, {it_comes} after the time \
                 that .advance_after(...) sets in the watermarks of {source}"
            ),
            HeldBy::Processing => {
                write!(f, "records that {source} has read and that are not processed yet")
            }
        }
    }
}

/// The open windows of an app: for each processor the one that ends first. `tasks` are those that
/// run.
#[must_use]
pub fn held_windows(edges: &[Edge], tasks: &BTreeMap<TaskId, TaskFigures>) -> Vec<HeldWindow> {
    let mut first: BTreeMap<ProcessorId, (u64, TaskId)> = BTreeMap::new();
    for (task, figures) in tasks.iter().filter(|(_, figures)| !figures.ended) {
        let next = figure(figures, WINDOW_END).or_else(|| figure(figures, NEXT_RESULT));
        if let Some((_, end)) = next {
            let earliest = first.entry(task.processor).or_insert((end, *task));
            *earliest = (end, *task).min(*earliest);
        }
    }
    let held = first.into_values().filter_map(|(end, task)| {
        let end = EventTime(moment(end).0);
        let before = timed_upstream(edges, task.processor);
        let sources = tasks
            .iter()
            .filter(|(task, it)| it.is_source && !it.ended && before.contains(&task.processor));
        let source = sources.map(|(_, it)| it).min_by_key(|it| rank(it))?;
        // The end is only known to the second. A source without credit has more to send.
        let has_read = source.watermark >= end + SECOND || source.credit_bytes == Some(0);
        let by = match rank(source).0 {
            HeldBy::NoWatermarks => HeldBy::NoWatermarks,
            _ if has_read => HeldBy::Processing,
            by => by,
        };
        let silent = figure(source, UNANSWERED_SINCE).or_else(|| figure(source, SILENT_SINCE));
        let since = silent.filter(|_| figure(source, WAITS_FOR_END).is_none());
        let of = &tasks[&task];
        let same_window = tasks.iter().filter(|(id, it)| {
            id.processor == task.processor && figure(it, WINDOW_END) == figure(of, WINDOW_END)
        });
        let keys = same_window.filter_map(|(_, it)| figure(it, WINDOW_KEYS)).map(|(_, keys)| keys);
        Some(HeldWindow {
            processor: of.uid.clone(),
            task,
            is_window: figure(of, WINDOW_END).is_some(),
            end,
            keys: keys.reduce(u64::saturating_add),
            by,
            source: source.uid.clone(),
            partition: silent.map(|(it, _)| String::from(it)).filter(|it| !it.is_empty()),
            since: since.map(|(_, since)| moment(since)),
        })
    });
    held.collect()
}

/// How a source holds event time back, the event time that it has reached, and since when it is
/// silent. Of several sources, the one with the lowest rank keeps the window open.
fn rank(source: &TaskFigures) -> (HeldBy, EventTime, u64) {
    if let Some((_, since)) = figure(source, UNANSWERED_SINCE) {
        return (HeldBy::Unanswered, source.watermark, since);
    }
    let (by, since) = match figure(source, SILENT_SINCE) {
        Some((_, since)) => (HeldBy::Partition, since),
        None if source.follows_clock() => (HeldBy::Clock, 0),
        None if figure(source, IDLE_PARTITIONS).is_some() => (HeldBy::Idle, 0),
        None => (HeldBy::NoWatermarks, 0),
    };
    (by, source.watermark, since)
}

impl TaskFigures {
    /// True for a source whose event time is that of the machine's clock.
    #[must_use]
    pub fn follows_clock(&self) -> bool {
        figure(self, FOLLOWS_CLOCK).is_some()
    }
}

/// A metric of a task: what it is about, and its value.
fn figure<'a>(of: &'a TaskFigures, name: &str) -> Option<(&'a str, u64)> {
    let found = of.connector.iter().find(|figure| figure.name == name)?;
    Some((&found.of, found.value))
}

fn moment(seconds: u64) -> WallTime {
    WallTime(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000))
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;

    use super::*;
    use crate::api::ConnectorFigure;
    use crate::common::dag::Partitioner;

    fn task(processor: u32, index: u32) -> TaskId {
        TaskId { processor: ProcessorId(processor), index }
    }

    fn figures(uid: &str, watermark: i64, connector: &[(&str, &str, u64)]) -> TaskFigures {
        let connector = connector.iter().map(|(name, of, value)| ConnectorFigure {
            name: (*name).to_string(),
            of: (*of).to_string(),
            value: *value,
        });
        let watermark = EventTime::from_seconds(watermark);
        TaskFigures {
            uid: uid.to_string(),
            watermark,
            connector: connector.collect(),
            ..TaskFigures::default()
        }
    }

    fn source(uid: &str, watermark: i64, partition: &str, since: u64) -> TaskFigures {
        let connector = [(SILENT_SINCE, partition, since), (IDLE_PARTITIONS, "", 0)];
        TaskFigures { is_source: true, ..figures(uid, watermark, &connector) }
    }

    /// Clicks and views go to the windows, and nothing else does.
    fn edges() -> Vec<Edge> {
        let edge = |from, to| Edge {
            from: ProcessorId(from),
            output: 0,
            to: ProcessorId(to),
            input: 0,
            partitioner: Partitioner::Hash,
            timed: true,
        };
        vec![edge(0, 2), edge(1, 2), edge(2, 3), edge(4, 5)]
    }

    #[test]
    fn a_window_waits_for_the_slowest_partition_before_it() {
        let mut tasks = BTreeMap::from([
            (task(0, 0), source("clicks", 70, "clicks#0", 990)),
            (task(0, 1), source("clicks", 50, "clicks#1", 960)),
            (task(1, 0), source("views", 60, "views#0", 100)),
            (task(2, 0), figures("merge", 50, &[])),
            (task(3, 0), figures("minutes", 50, &[(WINDOW_END, "", 120), (WINDOW_KEYS, "", 3)])),
            (task(3, 1), figures("minutes", 50, &[(WINDOW_END, "", 60), (WINDOW_KEYS, "", 7)])),
            (task(3, 2), figures("minutes", 50, &[(WINDOW_END, "", 60), (WINDOW_KEYS, "", 5)])),
            (task(4, 0), source("other", 1, "other#0", 5)),
        ]);
        let second = |seconds: i64| seconds * 1_000_000;
        let mut expected = HeldWindow {
            processor: "minutes".to_string(),
            task: task(3, 1),
            is_window: true,
            end: EventTime(second(60)),
            keys: Some(12),
            by: HeldBy::Partition,
            source: "clicks".to_string(),
            partition: Some("clicks#1".to_string()),
            since: Some(WallTime(second(960))),
        };
        assert_eq!(held_windows(&edges(), &tasks), [expected.clone()]);
        let ten = Duration::from_secs(10);
        assert!(!expected.is_overdue(WallTime(second(969)), ten));
        assert!(expected.is_overdue(WallTime(second(970)), ten));
        let text = expected.to_string();
        assert!(text.starts_with("minutes: the window until 1970-01-01T00:01:00Z waits for the "));
        assert!(text.contains("partition clicks#1 of clicks"), "{text}");

        for processor in [0, 1] {
            tasks.retain(|task, _| task.processor != ProcessorId(processor));
        }
        assert_eq!(held_windows(&edges(), &tasks), [], "all input was read");
        let idle = figures("views", 60, &[(IDLE_PARTITIONS, "", 2)]);
        tasks.insert(task(1, 0), TaskFigures { is_source: true, ..idle });
        (expected.by, expected.source) = (HeldBy::Idle, "views".to_string());
        (expected.partition, expected.since) = (None, None);
        assert_eq!(held_windows(&edges(), &tasks), [expected]);
    }

    #[test]
    fn a_window_waits_for_a_source_without_an_answer_although_others_have_records() {
        for (partition, expected) in [
            ("views#0", "for the records of the idle partition views#0 of views, which the source"),
            ("", "for a list of the files or partitions of views, which the source has asked for"),
        ] {
            let views = figures("views", 50, &[(UNANSWERED_SINCE, partition, 900)]);
            let tasks = BTreeMap::from([
                (task(0, 0), source("clicks", 990, "clicks#0", 990)),
                (task(1, 0), TaskFigures { is_source: true, ..views }),
                (task(3, 0), figures("minutes", 50, &[(WINDOW_END, "", 60)])),
            ]);
            let text = held_windows(&edges(), &tasks)[0].to_string();
            assert!(text.contains(expected) && text.contains("1970-01-01T00:15:00Z"), "{text}");
        }
    }

    #[test]
    fn a_join_waits_with_the_results_of_a_time() {
        let text = |clicks: TaskFigures| {
            let join = figures("rates", 50, &[(NEXT_RESULT, "", 50)]);
            let held = held_windows(&edges(), &[(task(0, 0), clicks), (task(3, 0), join)].into());
            let [held] = held.as_slice() else { panic!("{held:?}") };
            held.to_string()
        };
        let begin = "rates: results of 1970-01-01T00:00:50Z wait for";
        let silent = text(source("clicks", 50, "clicks#0", 40));
        let expected = "the partition clicks#0 of clicks, which had its last record at \
                        1970-01-01T00:00:40Z: these results come with the next one. If other";
        assert!(silent.starts_with(&format!("{begin} {expected}")), "{silent}");
        let pipe = [(SILENT_SINCE, "-", 40), (WAITS_FOR_END, "-", 1)];
        let pipe = text(TaskFigures { is_source: true, ..figures("clicks", 0, &pipe) });
        let expected = "the end of the partition - of clicks, which is read in any order.";
        assert!(pipe.starts_with(&format!("{begin} {expected}")), "{pipe}");
        let table = text(TaskFigures { is_source: true, ..figures("clicks", 50, &[]) });
        assert_eq!(table, format!("{begin} the end of clicks, which has no watermarks"));
    }

    #[test]
    fn a_silent_partition_is_not_named_if_the_window_waits_for_something_else() {
        let check = |clicks, views, expected: (&str, HeldBy, bool)| {
            let tasks = BTreeMap::from([
                (task(0, 0), clicks),
                (task(1, 0), views),
                (task(3, 0), figures("minutes", 50, &[(WINDOW_END, "", 60)])),
            ]);
            let held = held_windows(&edges(), &tasks);
            let [held] = held.as_slice() else { panic!("{held:?}") };
            let is_overdue = held.is_overdue(WallTime(i64::MAX), Duration::from_secs(10));
            assert_eq!((held.source.as_str(), held.by, is_overdue), expected);
        };
        let clicks = |watermark| source("clicks", watermark, "clicks#0", 100);
        let views = |watermark| source("views", watermark, "views#0", 100);
        check(clicks(50), views(55), ("clicks", HeldBy::Partition, true));
        // The processors behind the source are slow.
        let blocked = TaskFigures { credit_bytes: Some(0), ..clicks(50) };
        check(blocked, views(55), ("clicks", HeldBy::Processing, false));
        check(clicks(70), views(61), ("views", HeldBy::Processing, false));
        let by_clock = [(FOLLOWS_CLOCK, "", 1), (IDLE_PARTITIONS, "", 0)];
        let clock = |uid, at| TaskFigures { is_source: true, ..figures(uid, at, &by_clock) };
        check(clock("clicks", 55), clock("views", 56), ("clicks", HeldBy::Clock, false));
        check(clock("clicks", 65), clock("views", 66), ("clicks", HeldBy::Processing, false));
        check(clock("clicks", 55), views(50), ("views", HeldBy::Partition, true));
        let untimed = TaskFigures { is_source: true, ..figures("views", 50, &[]) };
        check(clicks(50), untimed, ("views", HeldBy::NoWatermarks, false));
    }
}
