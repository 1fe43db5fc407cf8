//! Sources: where records come from. A source has partitions that can be replayed from a position.

mod names;
mod order;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;

use serde::{Deserialize, Serialize};

use self::names::BEGINS_AT;
pub use self::names::{ARRIVALS, WHOLE_SOURCE, begins_at, growing, grows};
pub(crate) use self::names::{called, group, is_real_partition};
pub use self::order::{Probed, ReadOrder, Samples, TimeOrder};
use crate::api::driver::Driver;
use crate::api::files::{FileInfo, Files};
use crate::api::record::{Meta, Record};
use crate::id::Epoch;
use crate::request::IoError;
use crate::time::{EventTime, Time, WallTime};

/// A source as a job names it. It knows its partitions, and creates the readers.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a source",
    label = "not a source",
    note = "for files, write `files::source([\"in/*.txt\"])`"
)]
pub trait SourceConnector: Send + Sync + 'static {
    /// Reads the partitions of one task.
    type Source: Source;

    /// The names of the partitions that exist now. Called before the tasks start.
    ///
    /// A name made by [`growing`] stands for all partitions of its group that appear later. Its
    /// reader finds them itself ([`Advance::NewPartition`]). As soon as an epoch contains such a
    /// name, new names of its group that this method returns are ignored, so that no partition is
    /// read twice.
    ///
    /// A name made by [`begins_at`] also has the position at which the partition begins.
    ///
    /// # Errors
    /// [`IoError`], for the user.
    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError>;

    /// A reader for one task.
    fn source(&self) -> Self::Source;

    /// The driver that gives its readers their client. Each process that runs the job registers it.
    /// A connector that wraps another one returns the driver of that one.
    fn driver(&self) -> Option<Arc<dyn Driver>> {
        None
    }

    /// The kind of connector, such as `kafka`. An update is refused if a source of another kind
    /// would get what this one has saved, so keep the word from one version to the next. `None` if
    /// the connector ignores what others have saved, or checks that itself.
    fn kind(&self) -> Option<&'static str> {
        None
    }

    /// True if it also reads partitions that appear after the first start.
    fn discovers(&self) -> bool {
        false
    }

    /// True if it is known to end. If it also [rewinds](Self::rewinds), a job gives the results of
    /// a batch run over its records, in whatever order they are, or fails.
    fn is_bounded(&self) -> bool {
        !self.discovers() && self.time_order() != TimeOrder::Stream
    }

    /// True if it is known never to end. A job is then refused if it waits for that end.
    fn is_endless(&self) -> bool {
        self.discovers()
    }

    /// True if its readers have a [`Source::snapshot_time`].
    #[doc(hidden)]
    fn has_timed_snapshot(&self) -> bool {
        false
    }

    /// Called first if the job has the option `--replace-rows`.
    #[doc(hidden)]
    fn expect_replacement(&self) {}

    /// Called first if it is the table of a join as of a time, which needs the time of each change.
    #[doc(hidden)]
    fn expect_as_of_join(&self) {}

    /// True if it can return to a position. If not, the job cannot be exactly once.
    fn rewinds(&self) -> bool {
        true
    }

    /// True if it reads standard input. The processes of a cluster do not have one.
    fn reads_stdin(&self) -> bool {
        false
    }

    /// True if it reads from a server or another process by itself, without [`Files`] or a
    /// [`Driver`]. A harness and a simulated cluster then refuse it, unless the test replaces it
    /// with `.input(..)`.
    fn needs_server(&self) -> bool {
        false
    }

    /// False if none of its records has an event time of its own. Watermarks then need
    /// [`Stream::event_time`](crate::dsl::Stream::event_time) before them, and a job without it is
    /// warned.
    fn has_event_time(&self) -> bool {
        true
    }

    /// How the records of its partitions are ordered by event time. The engine decides by this
    /// which partition is read first, and whether one that is far ahead waits for the others.
    fn time_order(&self) -> TimeOrder {
        TimeOrder::Stream
    }

    /// True if its records have one order: that within each partition, and then that of the names
    /// of the partitions. If they are the changes of a table, one task then reads them in this
    /// order, so a source with several partitions has to follow [`Source::set_order`].
    fn is_sequential(&self) -> bool {
        false
    }

    /// As [`Self::is_sequential`], but only for readers that know nothing of event time, such as
    /// a sink that upserts. Joins and totals still read it with all tasks.
    fn can_read_in_order(&self) -> bool {
        self.is_sequential()
    }

    /// True if it decodes its input to a type of the job. A job fails at its end if such a source
    /// has refused all of its records: the type or an option is then wrong.
    fn is_typed(&self) -> bool {
        false
    }

    /// How the input has changed since these partitions were read to their ends, at the time
    /// `finished`: the end of a sentence, for the user. `None` if it has not changed, or if the
    /// source cannot know that. Called when a job that has finished is started again, and at the
    /// end of a job in one process, where `finished` is the highest time.
    ///
    /// # Errors
    /// [`IoError`], for the user.
    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        let _ = (read, finished, files);
        Ok(None)
    }

    /// True if its input is what was there when the job started, as for a topic that is read to
    /// its end. What comes later counts only once the job has ended with all output visible.
    #[doc(hidden)]
    fn ends_at_start(&self) -> bool {
        false
    }

    /// The partitions of new input, if [`Self::changed`] has found no other change. Otherwise
    /// empty.
    #[doc(hidden)]
    fn added(
        &self,
        _read: &[Partition],
        _finished: WallTime,
        _: &mut dyn Files,
    ) -> Result<Vec<String>, IoError> {
        Ok(Vec::new())
    }

    /// Lets partitions know what others have seen, by a change of their positions. Called with all
    /// partitions of an epoch before tasks continue from it, if the source discovers partitions.
    /// Each task has saved its positions at a moment of its own, so one of them may already have
    /// noticed a change of the input, and another one not.
    ///
    /// Only the tasks that continue from the epoch get the changed positions. On a cluster, others
    /// may run on, and know what they have seen since. The epoch itself stays as it was saved.
    fn reconcile(&self, partitions: &mut [Partition]) {
        let _ = partitions;
    }

    /// Where the input of these saved partitions is, and whether the source still reads there.
    /// `None` if they have read nothing, or if the source cannot tell.
    #[doc(hidden)]
    fn earlier_place(&self, _saved: &[Partition]) -> Option<EarlierPlace> {
        None
    }

    /// The files that it reads from a distributed file system: a cluster can run the job on the
    /// machines that have them. Empty if it reads no such files, or if they cannot be listed.
    fn distributed_files(&self, files: &mut dyn Files) -> Vec<FileInfo> {
        let _ = files;
        Vec::new()
    }

    /// How many bytes the source will read, if it knows: for a progress bar.
    fn total_bytes(&self, files: &mut dyn Files) -> Option<u64> {
        let _ = files;
        None
    }
}

/// A file, folder or pattern from which a source has read in an earlier run.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EarlierPlace {
    /// The source still names it.
    Kept(String),
    /// The source names other input in its place, which may be a copy.
    Left(String),
}

/// A named part of a source, read by one task at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Stable name, unique in the source.
    pub name: String,
    /// Where to continue, as the source encoded it. At the first start, it is the position that
    /// [`begins_at`] has put into the name; none without it.
    #[serde(with = "serde_bytes")]
    pub position: Option<Vec<u8>>,
    /// True if it has been read to its end.
    pub done: bool,
}

impl Partition {
    /// The partition that has this name in [`SourceConnector::partitions`], before it is read.
    #[must_use]
    pub fn new(name: &str) -> Self {
        let position = name.split_once(BEGINS_AT).and_then(|(_, position)| {
            position.chars().map(|byte| u8::try_from(byte).ok()).collect()
        });
        Self { name: called(name).into(), position, done: false }
    }
}

/// Reads the partitions that are assigned to one task.
///
/// Reading has two steps, so that the engine can look at a record twice: [`Self::advance`] moves to
/// the next record, and [`Self::current`] returns this record. A partition's position is the place
/// after the current record.
pub trait Source: Send + 'static {
    /// The records that it reads.
    type Out: Record;

    /// Called before [`Self::open`] if the job runs at most once, resumes after a failure, and its
    /// input grows without end ([`SourceConnector::discovers`]). A source that can skip everything
    /// that its partitions hold now returns true, and begins with the next new record. Otherwise
    /// the engine reads and drops records until [`Self::is_caught_up`].
    fn skip_to_end(&mut self) -> bool {
        false
    }

    /// Asked after [`Advance::Wait`], and after [`Self::skip_to_end`] has returned true. Return
    /// false as long as there may be more of the records that were there when the source was
    /// opened, for example because a server does not answer.
    fn is_caught_up(&self) -> bool {
        true
    }

    /// True while its records are only a part of the rows that its tables have, because it reads
    /// them for the first time or again. With `None`, that is assumed from its start until it has
    /// first read all that is there. Sinks see it as `IoQueue::is_backlog`. If a new job begins
    /// with `Some(true)`, its watermark waits for the end of that snapshot.
    fn is_in_snapshot(&self) -> Option<bool> {
        None
    }

    /// If the current record is a row of a snapshot: the time that the source has given the job
    /// with it, because it does not know since when the row holds.
    #[doc(hidden)]
    fn snapshot_time(&self) -> Option<EventTime> {
        None
    }

    /// Says whether the job begins no epoch until this source has been read through, as for a
    /// table.
    #[doc(hidden)]
    fn set_epochs_held(&mut self, _are_held: bool) {}

    /// Opens these partitions, each at its position. From then on, the number of a partition is its
    /// index in this list.
    ///
    /// # Errors
    /// The message for the user, for example that a position can no longer be read.
    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String>;

    /// Passes up to this many records of a partition without reading them, and returns how many.
    /// Called after [`Self::open`] if the job runs at most once and has to leave them out. What the
    /// source does not pass, the engine reads and drops.
    fn skip(&mut self, partition: u32, records: u64) -> u64 {
        let _ = (partition, records);
        0
    }

    /// True if this partition cannot be read again, like a pipe beside files. Asked after
    /// [`Self::open`], and only if [`SourceConnector::rewinds`] is false.
    fn is_read_once(&self, partition: u32) -> bool {
        let _ = partition;
        true
    }

    /// Gives sample records of a partition, from which the engine learns at which event time the
    /// partition begins, and whether it is in the order of its time. No position changes, and
    /// nothing counts as read: [`Self::advance`] yields the same records later.
    ///
    /// Called for [`TimeOrder::Sorted`] and `Indexed`, for one partition after the other: after
    /// [`Self::open`] and before the first [`Self::advance`]. A partition that is done, or whose
    /// event time is known from an epoch, is left out. So is one that the source finds later.
    ///
    /// Begin at the partition's position, with place 0, and give one record after the other until
    /// [`Samples::take`] returns false. If the format can be entered in the middle, do the same at
    /// about four further places that are spread evenly over the rest, the last one shortly before
    /// the end of the partition.
    ///
    /// - Give records in the order of the partition, and none twice. Leave out a place that the
    ///   samples have passed already.
    /// - Give only records of this partition, and leave out what is malformed.
    /// - A task can have thousands of partitions, so read little: a few KiB at first, and at most
    ///   about 256 KiB at one place. Then go to the next place, even if the engine wants more.
    /// - Report no error and no notice. Return [`Probed::Unknown`]: reading meets the same fault.
    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<Self::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let _ = (partition, samples, cx);
        Probed::Unknown
    }

    /// Gives all records that are left in a partition, with place 0, so that the engine learns the
    /// earliest of their times. Some that were read already may be among them. Otherwise this is
    /// like [`Self::probe`]: return [`Probed::Later`] after about 256 KiB.
    ///
    /// Called between two calls of [`Self::advance`], at most once for each partition that is not
    /// in the order of its time, and only if the job is short of memory.
    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<Self::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let _ = (partition, samples, cx);
        Probed::Unknown
    }

    /// No record behind the position of this partition has an earlier event time; `None` if that is
    /// not known without reading. For [`TimeOrder::Indexed`], the engine asks after each
    /// [`Self::probe`] and before each watermark, and keeps the latest time. If a record is earlier
    /// all the same, the job warns, and the task asks no more.
    fn earliest(&self, partition: u32) -> Option<EventTime> {
        let _ = partition;
        None
    }

    /// Says which partitions to read from now on. It holds until the next call; before the first,
    /// the source reads as it likes. Return true if the source follows such orders. One that
    /// returns false can only wait as a whole: the engine does not call [`Self::advance`] then.
    ///
    /// Take records from the first partition of the list that has some ready. The source may first
    /// finish the chunk or batch that it is in, so a reader of files changes the file when it fills
    /// its buffer. Skip numbers of partitions that have ended. A [`TimeOrder::Stream`] gets an
    /// empty list unless partitions are paused, and may read those of a list side by side.
    ///
    /// If [`ReadOrder::pauses_others`] is set and no partition of the list has a record, return
    /// [`Advance::Wait`]; never [`Advance::End`] while a paused partition has not ended. Continue
    /// looking for new partitions. The engine sees to it that a paused partition does not become
    /// idle, and that an idle one is not paused.
    ///
    /// The engine calls this between two calls of [`Self::advance`], when the order has changed.
    /// That can be every few hundred records. So only note the order, in a time that does not
    /// depend on the number of the task's partitions, and keep what was fetched for a paused one.
    /// [`Self::current`] and [`Self::positions`] must return what they did before.
    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        let _ = order;
        false
    }

    /// Moves to the next record.
    ///
    /// # Errors
    /// The message for the user: what happened and what to do. The task fails, and continues from
    /// its last epoch when it is restarted.
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String>;

    /// Moves to the next record as [`Self::advance`] does, and gives it to `take`. The engine calls
    /// this for nearly all records. Implement it if the source has to decode a record to know that
    /// it is one: it then need not keep the record for [`Self::current`].
    ///
    /// # Errors
    /// As [`Self::advance`].
    #[inline(always)]
    fn advance_with(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, <Self::Out as Record>::View<'_>),
    ) -> Result<Advance, String>
    where
        Self: Sized,
    {
        let advance = self.advance(cx);
        if matches!(advance, Ok(Advance::Record)) {
            let (meta, view) = self.current();
            take(meta, view);
        }
        advance
    }

    /// Asked after [`Self::open`] or [`Self::advance`] has failed. Return true if each further try
    /// fails too, for example because the records at a position are gone: the app then fails at
    /// once. Otherwise a cluster tries again, for minutes.
    fn has_failed_for_good(&self) -> bool {
        false
    }

    /// The record to which the last [`Advance::Record`] moved.
    fn current(&self) -> (Meta, <Self::Out as Record>::View<'_>);

    /// Decodes the bytes of an [`Advance::Malformed`] once more, because a person replays the
    /// quarantine: the job may have been corrected since. The error is the new reason. `None` if
    /// these bytes can never become a record.
    fn decode_again<'a>(
        &self,
        bytes: &'a [u8],
    ) -> Option<Result<<Self::Out as Record>::View<'a>, String>> {
        let _ = bytes;
        None
    }

    /// As [`Self::decode_again`], for a record that can also borrow from the source. The engine
    /// calls this one.
    fn decode_again_borrowed<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> Option<Result<<Self::Out as Record>::View<'a>, String>> {
        self.decode_again(bytes)
    }

    /// Every partition of the task, with its position behind the current record. A partition with
    /// an empty name is forgotten: no later task gets it.
    fn positions(&self) -> Vec<Partition>;

    /// The positions that [`Self::positions`] has just returned are those of this epoch.
    fn saved(&mut self, epoch: Epoch) {
        let _ = epoch;
    }

    /// The job will not go back to before the positions of this epoch, so a server may forget the
    /// records up to them. It is the last commit but one, because a job can fall back by one.
    fn released(&mut self, epoch: Epoch) {
        let _ = epoch;
    }

    /// The `SourceState` of a source with one partition, which may change only together with the
    /// position. This module cannot name that type, which depends on it.
    #[doc(hidden)]
    fn keyed_state(&self) -> Option<&dyn Any> {
        None
    }

    /// As [`Self::keyed_state`]. A task calls this before [`Self::open`].
    #[doc(hidden)]
    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        None
    }

    /// True if there may be records of this partition that the source has not reached yet: it reads
    /// others first, or a server does not answer. Such a partition is not silent, so it does not
    /// become idle.
    fn is_unread(&self, partition: u32) -> bool {
        let _ = partition;
        false
    }

    /// The engine wants to know when the source has given all that these partitions hold now. It
    /// asks before the watermark passes an idle partition, and before a job uses a table. For a
    /// partition that [stands for later ones](growing), it wants to know when the source has
    /// announced all that exist now.
    ///
    /// Only note the request, and send it to the server in [`Self::advance`]. It replaces the one
    /// before. The next one can follow as soon as [`Self::is_read_through`] has answered it.
    fn ask_for_ends(&mut self, partitions: &[u32]) {
        let _ = partitions;
    }

    /// For a partition of the last [`Self::ask_for_ends`]: true once the source has given all
    /// records that were written to it before that call. Only what the source has learned after
    /// that call can show this, so return false while a server does not answer. Results then wait.
    ///
    /// With `None`, the engine assumes it after the next [`Advance::Wait`], if
    /// [`Self::is_caught_up`] and [`Self::is_unread`] agree. It does not wait for later partitions.
    fn is_read_through(&self, partition: u32) -> Option<bool> {
        let _ = partition;
        None
    }

    /// When the last record of this partition was written, if the source has read all of them and
    /// knows that. Asked while memory is short: a log of last month is then idle at once, and the
    /// other partitions do not wait a whole idle time for it.
    fn silent_since(&self, partition: u32) -> Option<WallTime> {
        let _ = partition;
        None
    }

    /// True if it follows files, and has not found one yet.
    #[doc(hidden)]
    fn lacks_file(&self) -> bool {
        false
    }

    /// For stand-ins: true while a partition has a pause that stands for one of any length, so that
    /// a test need not wait for the idle time.
    #[doc(hidden)]
    fn is_cut_off(&self, _partition: u32) -> bool {
        false
    }

    /// The number that the last [`Advance::NewPartition`] has taken from a forgotten partition;
    /// `None` if it has the next free number.
    fn taken_number(&self) -> Option<u32> {
        None
    }

    /// Bytes read since it was opened, for a progress bar.
    fn bytes_read(&self) -> u64 {
        0
    }

    /// A warning for the user, although the task continues. Each one is returned once.
    fn notice(&mut self) -> Option<String> {
        None
    }

    /// Why it has put off a file that it has found since its start. A new version that has read
    /// nothing else does not work.
    #[doc(hidden)]
    fn unreadable_input(&self) -> Option<String> {
        None
    }

    /// Metrics of this connector, in addition to those of every source.
    fn figures(&self) -> Vec<ConnectorFigure> {
        Vec::new()
    }
}

/// A metric of a connector, with its present value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectorFigure {
    /// What it counts, in snake case with its unit: `lag_records`.
    pub name: String,
    /// What it belongs to, for example a partition.
    pub of: String,
    /// The value.
    pub value: u64,
}

/// The metric of the partition that holds back the event time of a source's task: when it last had
/// a record, in seconds since 1970.
pub const SILENT_SINCE: &str = "silent_since_timestamp_seconds";
/// The metric of a silent partition that the watermark cannot pass, because the source has not read
/// all that it holds: when the engine asked for that, in seconds since 1970.
pub(crate) const UNANSWERED_SINCE: &str = "unanswered_since_timestamp_seconds";
/// The metric of a source's task that counts its idle partitions.
pub const IDLE_PARTITIONS: &str = "idle_partitions";
/// The metric of a source's task that counts its partitions which wait, because they are ahead in
/// event time and memory is short. It belongs to the lowest of them. Other tasks do not have it.
pub const PAUSED_PARTITIONS: &str = "paused_partitions";
/// The metric of such a task that says since when it waits, in seconds since 1970. It belongs to
/// what it waits for, in words: `the partition a.log#0-100 of clicks`.
pub const WAITS_SINCE: &str = "waits_since_timestamp_seconds";
/// The metric of a source's task with [`TimeOrder::Sorted`] and watermarks that counts the
/// partitions whose probes were not in the order of their time.
pub const UNSORTED_PARTITIONS: &str = "unsorted_partitions";
/// The metric of a source's task whose watermark waits for the end of a pipe, because the records
/// are in any order. It belongs to this partition, and its value is 1.
pub(crate) const WAITS_FOR_END: &str = "waits_for_end";
/// The metric of a source's task whose event time is that of the machine's clock. Its value is 1.
pub(crate) const FOLLOWS_CLOCK: &str = "follows_clock";
/// The metric of a task whose watermark holds no other one back: all its partitions are idle, or it
/// feeds a table that is loaded. Its value is 1; other tasks do not have it.
pub const IDLE: &str = "idle";
/// The metric of a source that says how many records it has yet to read. With it, autoscaling can
/// size a step; without it, each step doubles the executors.
pub const LAG_RECORDS: &str = "lag_records";
/// The metric of a source that counts the partitions whose server it cannot reach. With it,
/// autoscaling does not take an outage for low load.
pub const UNAVAILABLE_PARTITIONS: &str = "unavailable_partitions";

/// What [`Source::advance`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advance {
    /// There is a record.
    Record,
    /// There is no record now. Ask again at this time, or when woken. The present time means that
    /// the source is busy with something that takes long.
    Wait(Time),
    /// There are bytes that are not a record. They are quarantined and skipped.
    Malformed {
        /// The number of the partition.
        partition: u32,
        /// The position in the partition, for people.
        position: String,
        /// The bytes.
        bytes: Vec<u8>,
        /// What is wrong with them.
        reason: String,
    },
    /// The source found a partition, and reads it from now on. It gets the next free number, unless
    /// [`Source::taken_number`] says otherwise.
    NewPartition(String),
    /// This partition has ended; others may continue.
    PartitionEnd(u32),
    /// There will be no further record.
    End,
}

/// What a source can use.
pub struct SourceContext<'a> {
    /// The monotonic time.
    pub now: Time,
    /// The wall-clock time.
    pub wall: WallTime,
    /// Files to read.
    pub files: &'a mut dyn Files,
}

impl SourceContext<'_> {
    /// The [client](Driver::client) that the driver with this name has made for this thread.
    ///
    /// # Errors
    /// The process has no such driver, or its client is not a `T`.
    pub fn client<T: Any>(&mut self, driver: &str) -> Result<&mut T, String> {
        self.files.client(driver)
    }
}
