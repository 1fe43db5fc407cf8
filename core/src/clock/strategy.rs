//! How watermarks follow from the records of a source, as its author says.

use alloc::boxed::Box;
use core::fmt;

use crate::common::limits::JUMP_MAX_DEFAULT;
use crate::time::{Duration, EventTime};

/// How watermarks follow from the records of a source.
///
/// One record with a wrong time does not make all others late: a record that is far ahead of the
/// others of its partition moves the watermark only if more records agree, or if the partition has
/// nothing else to say and the machine's clock agrees. [`Self::jump_max`] says how far that is. It
/// applies to [`Self::monotonic`] and [`Self::bounded`].
///
/// # The watermark of a task
/// The watermark of a task, which Gear also calls its *clock*, is the lowest watermark of all
/// partitions from which it can get records. In Flink, this is the current watermark of an
/// operator. The watermark of windows and timers never goes back, not even after a crash. A busy
/// source sends its watermark every 20 ms. If more than 64 tasks read it by key, it first reads 64
/// records for each of them, so windows can close up to a second later. When all sources have
/// ended, all windows emit their results.
///
/// So a record that is earlier than the watermark of its own partition may still be on time, if
/// another partition or the other input of a join is behind. Whether it is can differ from run to
/// run.
///
/// Both sides of a `union` need watermarks, because a source without them holds the watermark back
/// until it ends. The job warns about that. If that source is unbounded, a job with a window
/// downstream does not start; a time to live never expires, and timers do not fire. Both sides of a
/// join need watermarks, except for a table in files.
///
/// # Watermark alignment
/// Nothing waits while there is enough memory. There is *pressure* when windows, joins,
/// `.in_order(..)` and operators with event-time timers hold a quarter of an executor's budget.
/// There is also pressure when they hold a sixteenth, and half of the budget is used. The records
/// in their queues count as state already.
///
/// Under pressure, all source tasks upstream of that state compare their watermarks, also across
/// processes. Together they may be ahead of the lowest by a sixteenth of the budget. This is
/// counted in bytes and not in time, so there is no drift to configure, and a gap of years costs
/// nothing. A task that has used up its share pauses the partitions that are ahead.
///
/// - Files in time order or in any order, and Kafka, pause each partition by itself.
/// - A connector of your own pauses the task as a whole, unless it implements
///   [`Source::set_order`](crate::api::Source::set_order). So does a job that runs at most once.
/// - A pipe or a socket waits only for a partition that has records to read.
/// - Files with neither order, sources in processing time, and a table in files without watermarks
///   never wait. The others wait for them.
/// - An endless source without watermarks, and an idle or ended partition, never wait.
///
/// The partition with the lowest watermark never waits. Epochs commit while partitions are paused,
/// and a paused partition does not become idle.
///
/// **If the lowest partition has nothing to read,** the others continue until half of the budget is
/// used. So a sparse live stream does not delay a job that fits into its memory. Then they wait,
/// and after five seconds the job names the partition in a warning. With `.idle_after(..)`, they
/// continue without it.
///
/// Alignment has these limits:
///
/// - Under pressure, one task reads at a time if its partition is much larger than its share, and
///   no other one overlaps it. The operators downstream still use all cores. More `--memory` lets
///   more tasks read.
/// - Joins and sessions keep their memory for later records, so their pressure seldom ends before
///   the job does.
/// - An operator of your own keeps the keys that it has cleared until the next epoch commits. So
///   its memory grows with the keys of one epoch, though not with the length of the input.
/// - A record that breaks its bound is sometimes saved by a slower partition, which holds the
///   watermark back. If its own partition waits for that one, the record is late.
/// - The functions before `.timed` can turn one small record into much state. Gear counts the bytes
///   that a source sends, and 128 more for each record.
/// - While an app has no app master, paused partitions stay paused.
#[derive(Clone, Debug)]
pub struct Watermarks {
    pub(super) strategy: Strategy,
    /// Records have the time of their arrival.
    pub(super) is_arrival: bool,
    pub(super) idle_after: Option<Duration>,
    pub(super) advance_after: Option<Duration>,
    /// None if each record moves the watermark.
    pub(super) jump_max: Option<Duration>,
    pub(super) quarantines_future: bool,
}

/// How a watermark is computed.
#[derive(Clone, Debug, Default)]
pub enum Strategy {
    /// No watermarks: event time does not advance before the stream ends.
    #[default]
    None,
    /// The latest event time of a partition, if its event times never fall.
    Monotonic,
    /// The latest event time of a partition, minus this time: its records can be that late.
    Bounded(Duration),
    /// The author's own generator.
    Custom(Custom),
}

/// An author's rule, with its state for one partition.
///
/// After a restart, it starts again from its initial state. Its first record is then the latest
/// event time that the partition had.
pub trait WatermarkGenerator: Send + Sync + 'static {
    /// Called for each record, so it should be cheap.
    fn on_record(&mut self, at: EventTime);

    /// No record earlier than this follows in this partition. The watermark never goes back: a
    /// lower value is ignored.
    fn watermark(&self) -> EventTime;
}

/// An author's generator, in its state before the first record.
pub struct Custom(pub(super) Box<dyn BoxedGenerator>);

/// A generator that can be cloned behind a pointer.
pub(super) trait BoxedGenerator: WatermarkGenerator {
    fn boxed_clone(&self) -> Box<dyn BoxedGenerator>;
}

impl<G: WatermarkGenerator + Clone> BoxedGenerator for G {
    fn boxed_clone(&self) -> Box<dyn BoxedGenerator> {
        Box::new(self.clone())
    }
}

impl Clone for Custom {
    fn clone(&self) -> Self {
        Self(self.0.boxed_clone())
    }
}

impl fmt::Debug for Custom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Custom(at {})", self.0.watermark())
    }
}

impl Watermarks {
    /// No watermarks: event time does not advance before the stream ends.
    ///
    /// If the input is unbounded, a window emits no final result, and the job warns about that.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// For partitions whose event times never fall: the watermark is the latest event time.
    #[must_use]
    pub fn monotonic() -> Self {
        Self::from(Strategy::Monotonic)
    }

    /// For records that come at most `lateness` (to the microsecond) out of order.
    #[must_use]
    pub fn bounded(lateness: Duration) -> Self {
        let mut watermarks = Self::from(Strategy::Bounded(lateness));
        // The latest of records in such an order can be that far ahead of the others.
        watermarks.jump_max = watermarks.jump_max.map(|span| span.max(lateness));
        watermarks
    }

    /// For windows in processing time: a record gets the time at which the source reads it, by the
    /// machine's clock. Its own event time, if it has one, does not count. Event time continues
    /// when no record comes, so each window is over when the clock says so.
    ///
    /// The source decides once what the time of a record is, and the record keeps it in windows,
    /// state and quarantine. Records that are read again after a crash get a new time: nothing of
    /// their first one is left.
    ///
    /// - A window emits its result at most a tenth of a second after its end, and no record is
    ///   late.
    /// - The watermark never goes back, not even after a restart on a machine whose clock lags. If
    ///   a machine's clock is set back, event time advances at half its pace until that clock has
    ///   caught up.
    /// - Records that a source reads at once have the same time. So in a join as of a time, a
    ///   record can get a row that was read just after it.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source, Window};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::{App, Tumbling};
    /// # use gear_core::time::minutes;
    /// # fn job<S, D>(app: &mut App, clicks: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = u64>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, Window, u64)>>,
    /// # {
    /// app.source("clicks", clicks)
    ///     .watermarks(Watermarks::wall_clock())
    ///     .key_by(|user| *user)
    ///     .window(Tumbling::of(minutes(1)))
    ///     .count("per-minute")
    ///     .sink("out", out);
    /// # }
    /// ```
    #[must_use]
    pub fn wall_clock() -> Self {
        Self { is_arrival: true, ..Self::from(Strategy::Monotonic) }
    }

    /// Uses `generator`. Each partition gets a clone of it.
    ///
    /// The generator gets every record, also one that [`Self::jump_max`] would leave out.
    #[must_use]
    pub fn custom(generator: impl WatermarkGenerator + Clone) -> Self {
        Self::from(Strategy::Custom(Custom(Box::new(generator))))
    }

    /// A partition that has had no record for this time does not hold back the others' clock.
    ///
    /// Time in which the job could not read because of back-pressure does not count as silence.
    /// Records that do not reach the watermarks do not end a silence: those that a filter before
    /// `.timed` drops, or that `.parse` refuses.
    ///
    /// - Without `.idle_after`, even a partition that has never had a record holds the watermark
    ///   back.
    /// - A partition with unread records is not silent. So a Kafka partition does not become idle
    ///   while the job is lagging, while an open transaction hides records, or before a broker has
    ///   reported the partition's end offset. The source gets that offset every two seconds, so
    ///   choose a longer `span`.
    /// - The watermark passes an idle partition only after the source has asked for its records,
    ///   and has read them. So while its server does not answer, results wait. A reader of the kit
    ///   without `reports_ends` counts as read while it is connected and gets nothing.
    /// - When an idle partition gets records again, it counts for the watermark again. Such a
    ///   record is late only if one that is later by more than the bound was written before it.
    /// - When a job resumes, after a failure or as a new version, records may have arrived in the
    ///   meantime. So a partition that was idle holds the watermark back again until the source has
    ///   looked for them, which usually takes two seconds.
    /// - If all partitions of the source are idle, it goes with the slowest source that it meets at
    ///   an operator with state, such as a join. That needs the app master.
    /// - If those are idle too, the watermark stays behind the latest record of all. The last
    ///   windows emit their results when a record with a later time arrives, or when the input
    ///   ends.
    #[must_use]
    pub fn idle_after(mut self, silence: Duration) -> Self {
        self.idle_after = Some(silence);
        self
    }

    /// When no partition has had a record for this time, event time resumes from the latest one at
    /// the pace of the machine's clock. So the last windows emit their results although nothing
    /// comes any more. A partition that has been silent for this time is also idle, as with
    /// [`Self::idle_after`]. If the source has gone with others, and these stand still for this
    /// time, event time also resumes from theirs.
    ///
    /// A record that comes after the silence is late if event time has passed it. An outage is not
    /// a silence: event time continues only as far as the source has found no records.
    #[must_use]
    pub fn advance_after(mut self, silence: Duration) -> Self {
        self.advance_after = Some(silence);
        self
    }

    /// A record that is ahead of all others of its partition by more than this does not move the
    /// watermark by itself. The default is half an hour, or the lateness of [`Self::bounded`] if
    /// that is longer.
    ///
    /// The same holds for a record that is more than a minute ahead of the machine's clock, while
    /// the others are not. The watermark follows such a record when one of these is true:
    ///
    /// - There are 100 such records, as in a file with a gap of days, or in test data from 2030.
    ///   Each record with an ordinary time that comes in between reduces their number by one. So if
    ///   more than half of a partition's records have a wrong time, the watermark follows them.
    /// - It is not later than the machine's clock, and the partition has been silent for 2 seconds,
    ///   or its latest event time has not changed for 10 seconds. An example is a device that was
    ///   silent for a week.
    /// - The partition has ended.
    ///
    /// The first records of a partition have no others to compare with. So its watermark begins
    /// when there are 100 of them, or when the source has read all available records. If they are
    /// all later than the machine's clock, three records and 2 seconds without another one are
    /// enough. The records that the watermark does not follow yet are saved with the position of
    /// the source, so a restart changes nothing.
    ///
    /// A partition that gets only such records becomes idle like a silent one.
    #[must_use]
    pub fn jump_max(mut self, span: Duration) -> Self {
        self.jump_max = Some(span);
        self
    }

    /// Each record moves the watermark, however far it is ahead of the others. For input in which a
    /// single record with a later time closes the windows before it.
    #[must_use]
    pub fn any_jump(mut self) -> Self {
        self.jump_max = None;
        self
    }

    /// Quarantines a record that is later than both the others of its partition, by more than
    /// [`Self::jump_max`], and the machine's clock. Without this call, such a record counts in a
    /// window of its own, which stays open until the input ends.
    ///
    /// An app fails after too many quarantined records, and one device with a wrong clock can send
    /// them. So for input without an end, call
    /// [`.dead_letters()`](crate::dsl::Stream::dead_letters) directly behind the watermarks.
    #[must_use]
    pub fn quarantine_future(mut self) -> Self {
        self.quarantines_future = true;
        self
    }

    /// How watermarks are computed.
    #[must_use]
    pub const fn strategy(&self) -> &Strategy {
        &self.strategy
    }

    /// True for [`Self::wall_clock`]: the event times that records have by themselves do not count.
    #[must_use]
    pub const fn is_wall_clock(&self) -> bool {
        self.is_arrival
    }

    /// True if watermarks follow from the event times of the records.
    pub(crate) const fn follows_records(&self) -> bool {
        !self.is_arrival && !matches!(self.strategy, Strategy::None)
    }

    /// The time without records after which a partition is idle; none if it never is.
    #[must_use]
    pub const fn idleness(&self) -> Option<Duration> {
        match (self.idle_after, self.advance_after) {
            (Some(idle), Some(advance)) if advance.as_nanos() < idle.as_nanos() => Some(advance),
            (None, advance) => advance,
            (idle, _) => idle,
        }
    }
}

impl From<Strategy> for Watermarks {
    fn from(strategy: Strategy) -> Self {
        Self {
            strategy,
            is_arrival: false,
            idle_after: None,
            advance_after: None,
            jump_max: Some(JUMP_MAX_DEFAULT),
            quarantines_future: false,
        }
    }
}

impl Default for Watermarks {
    fn default() -> Self {
        Self::from(Strategy::default())
    }
}
