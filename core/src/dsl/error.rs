//! The mistakes for which a job is refused.

use alloc::string::String;

use crate::common::dag::GraphError;

/// A mistake in a job.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// Two operators have the same name. The text has this name, and where each of them is.
    #[error(
        "two operators are named {0}: the state of an operator is stored under its name, so give \
         each its own"
    )]
    DuplicateName(String),
    /// A window over records without event time.
    #[error(
        "`{0}` needs the event time of its records, and they have none: call .timed(...) or \
         .watermarks(...) after the source"
    )]
    WindowWithoutTime(String),
    /// A window behind a union of which one side has neither watermarks nor an end, or a join of
    /// which one side has no watermarks.
    #[error(
        "`{window}` needs event time, and reads `{union}`, of which `{without}` has no \
         watermarks: it would hold the clock until it ends; call .watermarks(...) or .timed(...) \
         after that source, too"
    )]
    HalfTimed {
        /// The operator that needs event time.
        window: String,
        /// The union.
        union: String,
        /// The stream without watermarks.
        without: String,
    },
    /// Watermarks that are not assigned after a source.
    #[error(
        "watermarks must be assigned after a source, where the partitions are known: move \
         .watermarks(...) up, before any key, split or union (near `{0}`)"
    )]
    WatermarksFarFromSource(String),
    /// Watermarks in a stream that has some already.
    #[error(
        "the stream of `{0}` gets watermarks twice: call .timed(...) or .watermarks(...) only \
         once, where the records have their final event time"
    )]
    SecondWatermarks(String),
    /// A window without length.
    #[error(
        "`{0}` has windows of no length or no slide: set both to at least one microsecond, and a \
         number of records to at least 1"
    )]
    EmptyWindow(String),
    /// Early results after no time or no records.
    #[error(
        "`{0}` would emit early results without a pause: set a time of at least one microsecond, \
         or at least one record"
    )]
    EmptyStep(String),
    /// A join in windows that overlap or accept late records.
    #[error(
        "`{0}` joins in windows that overlap or accept late records: take windows that follow each \
         other, without .allowed_lateness(...), and let the watermarks wait for late records"
    )]
    JoinWindows(String),
    /// An outer join as of a time.
    #[error(
        "`{0}` is an outer join as of a time: right records have no results of their own there, so \
         call .left(...), or .inner(...) for pairs only"
    )]
    OuterAsOf(String),
    /// A join as of a time that only takes records of some age, which the right ones do not have.
    #[error(
        "the records of `{0}` have no event time, so a join with .within(...) would find none of \
         them: call .event_time(...) before the key, or leave .within(...) out"
    )]
    AgeWithoutTime(String),
    /// A join of two streams, not one with a table, in which records are to delete their key.
    #[error(
        "`{0}` joins records that are near in time, so it has no table from which rows can be \
         deleted: join with AsOf::event_time(), or leave .with_deletions(...) out"
    )]
    DeletionsWithoutTable(String),
    /// `.dead_letters()` without an operator, or a second time for the same operator.
    #[error(
        "`{0}` has no dead letters: call .dead_letters() only once, directly after the operator \
         that refuses records, and before any fork, split or union"
    )]
    NoDeadLetters(String),
    /// An operator without a reader.
    #[error(
        "`{0}` does not run, because nothing reads its output: end its stream with .sink(...), and \
         with blackhole::sink() if you do not need the records"
    )]
    LeftOut(String),
    /// An operator waits for a table whose source also feeds other operators.
    #[error(
        "the job waits for `{table}`, whose source `{source_name}` also feeds `{reader}`: read \
         that input with a second source for the table, or add .without_waiting() if the first \
         records may find the table empty"
    )]
    SharedTableSource {
        /// The table.
        table: String,
        /// Its source.
        source_name: String,
        /// The other operator.
        reader: String,
    },
    /// An operator waits for a table whose rows are results that come later.
    #[error(
        "the job waits for `{table}`, but `{operator}` emits its rows only as time passes, and its \
         input never ends, so the table is never complete: make the rows with .updates(), or add \
         .without_waiting() if the first records may find the table empty"
    )]
    DelayedTable {
        /// The table.
        table: String,
        /// The operator before it that keeps results back.
        operator: String,
    },
    /// A snapshot is the table of a join as of a time, and is also counted by its time.
    #[error(
        "for `{join}`, the first snapshot of `{source_name}` holds from the beginning of time, but \
         `{reader}` needs the time at which its rows were read: give `{reader}` a second source"
    )]
    SharedSnapshot {
        /// The join.
        join: String,
        /// The source.
        source_name: String,
        /// The other operator.
        reader: String,
    },
    /// A window with an allowed lateness, before an operator that has less of it.
    #[error(
        "the corrections of `{window}` would be late for `{reader}`. A correction replaces a \
         result, so add them up with .total(...). Or remove .allowed_lateness(...), and wait \
         longer with Watermarks::bounded(...). A window that handles corrections needs at least \
         the same .allowed_lateness(...). If the operators between pass none on, read .late() of \
         `{reader}`"
    )]
    LateCorrections {
        /// The window with the allowed lateness.
        window: String,
        /// The operator that reads its results.
        reader: String,
    },
    /// New event times behind the source of a live stream, before an operator with late records.
    #[error(
        "`{operator}` changes event times that the watermarks have already followed, so records \
         can be late for `{reader}`: set the time with .timed(...) after the source; the result of \
         a window already has a time in that window; if the new times are never earlier, read \
         .late() of `{reader}`"
    )]
    TimeChangedBehindSource {
        /// The operator that sets the event times.
        operator: String,
        /// The operator for which records can be late.
        reader: String,
    },
    /// A table, a total or an upsert whose changes can overtake each other.
    #[error(
        "`{reader}` keeps the last change of a key to arrive, but the changes can lose their \
         order, because {why}: remove .rebalance(), .partition_by(...) and .set_parallelism(...) \
         between it and its source"
    )]
    UnorderedChanges {
        /// The operator or the sink, or the call that makes the table.
        reader: String,
        /// Where the order is lost.
        why: String,
    },
    /// An output that no edge reads.
    #[error(
        "nothing reads the output `{output}` of `{uid}`, so its records would be lost: end that \
         stream with .sink(...), and with blackhole::sink() if you do not need the records"
    )]
    UnreadOutput {
        /// The processor.
        uid: String,
        /// The port's name.
        output: String,
    },
    /// Keys that expire by the event time of a union of which one side has neither watermarks nor
    /// an end.
    #[error(
        "`{operator}` forgets its keys by event time, and reads `{union}`, where that stands \
         still: `{without}` has no watermarks and no end, so keys are kept, and values that wait \
         for their expiry never come; call .watermarks(...) or .timed(...) after that source, too"
    )]
    NeverForgotten {
        /// The operator with a time to live.
        operator: String,
        /// The union.
        union: String,
        /// The stream without watermarks.
        without: String,
    },
    /// Keys that expire by the machine's clock, although the job sets event times.
    #[error(
        "`{operator}` forgets its keys by the machine's clock, and not by the event times that \
         `{time}` sets, because the stream has no watermarks; call .timed(...) after the source \
         instead of .event_time(...), or move .event_time(...) behind `{operator}` if you want the \
         machine's clock"
    )]
    ForgottenByClock {
        /// The operator with a time to live.
        operator: String,
        /// The operator that sets the event times.
        time: String,
    },
    /// A time to live of zero.
    #[error(
        "`{operator}` forgets each key at once, because its time to live is 0; to keep keys, set a \
         longer time, or leave .time_to_live(...) out"
    )]
    ForgottenAtOnce {
        /// The operator with the time to live.
        operator: String,
    },
    /// Event times that are set behind the watermarks, which do not follow them.
    #[error(
        "`{operator}` sets event times, but the watermarks are computed before it and do not \
         follow them, so windows may never emit a result; call .event_time(...) before \
         .watermarks(...), or .timed(...) instead of both"
    )]
    TimeBehindWatermarks {
        /// The operator that sets the event times.
        operator: String,
    },
    /// Watermarks of records that have no event time.
    #[error(
        "the records of `{source_name}` have no event time, so its watermarks stand still, and \
         windows give no result before the input ends; call .timed(...) instead of \
         .watermarks(...), or take Watermarks::wall_clock()"
    )]
    NoEventTime {
        /// The source.
        source_name: String,
    },
    /// Event times in a stream whose records have the time at which they are read.
    #[error(
        "`{operator}` sets event times that do not count: with Watermarks::wall_clock(), a record \
         has the time at which it is read; call .watermarks(...) instead of .timed(...), or choose \
         other watermarks"
    )]
    TimeOfWallClock {
        /// The operator that sets the event times.
        operator: String,
    },
    /// An operator that needs event time, behind a source without watermarks and without an end.
    #[error(
        "`{operator}` waits for event time, which never moves: `{source_name}` has \
         Watermarks::none() and no end, so final results never come, and keys are kept; take \
         other watermarks there, such as Watermarks::bounded(...) or Watermarks::wall_clock()"
    )]
    TimeNeverMoves {
        /// The operator that needs event time.
        operator: String,
        /// The source.
        source_name: String,
    },
    /// An aggregate that waits for the end of a stream which has none.
    #[error(
        "`{aggregate}` emits its values at the end of the input, and `{source_name}` has no end; \
         add .updates() for a value after each record, or put .window(...) or .time_to_live(...) \
         before it; if you only read them with `gear-node state`, add .only_at_end()"
    )]
    NeverEmitted {
        /// The aggregate.
        aggregate: String,
        /// The source without an end.
        source_name: String,
    },
    /// An aggregate over the results of windows that emit some of them more than once.
    #[error(
        "`{aggregate}` gets some results of `{window}` more than once, because that emits early \
         results or corrections; if `{aggregate}` adds them up, call .key_by(...) with the key and \
         the window, and .total(...) in its place; or call .firings() behind `{window}`, and \
         .filter(...) to keep only those that are Firing::Last, which lack all corrections; if \
         `{aggregate}` is meant to take each result, call .append_only() after its key"
    )]
    RepeatedResults {
        /// The aggregate.
        aggregate: String,
        /// The operator with the windows.
        window: String,
    },
    /// A window of time that gets records without an event time.
    #[error(
        "`{window}` gets the records of `{origin}`, which have no event time, so they would all be \
         in one window; if `{origin}` is a source, call .timed(...) after it; if it is an \
         aggregate, put the window before it"
    )]
    RecordsWithoutTime {
        /// The operator with the windows.
        window: String,
        /// The stream of those records.
        origin: String,
    },
    /// An aggregate behind an operator whose results replace each other.
    #[error(
        "`{aggregate}` gets a new value of a key from `{table}` whenever that changes; if \
         `{aggregate}` adds them up, the values before count, too; call .key_by(...) with the key \
         of `{table}`, and .total(...) in its place, which takes the value before back; if \
         `{aggregate}` is meant to take each value, call .append_only() after its key"
    )]
    ReplacedValues {
        /// The aggregate.
        aggregate: String,
        /// The operator whose results replace each other.
        table: String,
    },
    /// A sink or an aggregate directly behind a broadcast.
    #[error(
        "`{operator}` gets as many copies of each record as there are tasks, because .broadcast() \
         stands in front of it; leave that call out, or take .rebalance() to distribute the records"
    )]
    RepeatedRecords {
        /// The sink or the aggregate.
        operator: String,
    },
    /// Windows that are shorter than the distance between two.
    #[error(
        "`{window}` has gaps between its windows, and a record in a gap belongs to no window; \
         write the longer time first, as in Sliding::of(size, slide), or add .with_gaps()"
    )]
    WindowsWithGaps {
        /// The operator with the windows.
        window: String,
    },
    /// A total over records that are distributed among tasks before it gets them.
    #[error(
        "`{total}` takes the last record of a key for the newest, but the tasks of `{between}` get \
         these records in turn, so one can overtake another; leave out .rebalance() or \
         .set_parallelism(...) there"
    )]
    OvertakingRecords {
        /// The total.
        total: String,
        /// The processor among whose tasks they are distributed.
        between: String,
    },
    /// A total over early results or corrections of windows whose bounds follow from the records.
    #[error(
        "the windows of `{window}` change their bounds with their records, so a result does not \
         replace the one before if the window is a part of the key of `{total}`; call .firings() \
         behind `{window}`, and .filter(...) to keep only those that are Firing::Last, which lack \
         all corrections"
    )]
    ChangingWindows {
        /// The total.
        total: String,
        /// The operator with the windows.
        window: String,
    },
    /// The graph is not valid.
    #[error(transparent)]
    Graph(#[from] GraphError),
}
