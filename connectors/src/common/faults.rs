//! Bugs that a simulator can seed into connectors, to prove that it finds them.

/// A bug that a simulator can seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A Kafka sink writes the output of an epoch at the barrier, before the epoch's record exists.
    ProduceBeforeRecord,
    /// A Kafka sink treats a transaction with an unknown outcome as committed.
    TakeUnknownForCommitted,
    /// A Kafka sink's transaction does not say which epoch's output it has.
    LeaveOutEpochNumber,
    /// A Kafka sink that replaces a failed producer trusts the mark that it has read before,
    /// although the failed producer could still commit.
    LookBeforeFence,
    /// A Kafka sink writes the newest of the missing epochs first.
    ProduceNewestFirst,
    /// A Kafka sink writes the output of tasks that no longer exist under its own id. It neither
    /// fences the producers of those tasks nor checks how far they came.
    FenceOwnIdOnly,
    /// A Kafka sink saves only the output of the current epoch. The output of earlier epochs that
    /// is still to be written is deleted with their records.
    CollectBeforeProduced,
    /// A Kafka sink that has reached its memory limit stops accepting records, although the waiting
    /// output belongs to an epoch that can commit only after a barrier which the sink then holds
    /// up: a deadlock.
    WaitForUncommitted,
    /// A Kafka sink that has written a part of an epoch's output starts again from its beginning.
    ForgetPart,
    /// A Kafka sink commits a transaction early because of its age, although it does not know
    /// whether the segment that it sent last is part of the transaction.
    EndUnheard,
    /// A file sink does not sync what it has written.
    LeaveOutSync,
    /// A file sink gives a file its visible name at the barrier, before the epoch's record exists.
    PublishBeforeRecord,
    /// A file sink removes a file that it has copied before any record refers to the copy.
    RemoveBeforeRecord,
    /// A file sink that starts from a savepoint takes over the open files of the savepoint's app,
    /// although it writes to another folder.
    InheritOpenFiles,
    /// A file sink adds its files to the output of another run.
    ShareFolder,
    /// The position of a file source is after all lines that it has read ahead.
    PositionOfReadAhead,
    /// A file source gives an incomplete line if the rest of the file is unavailable.
    CutLines,
    /// A source that follows a log continues at its offset in whatever file has the log's name.
    FollowName,
    /// A source that follows a log does not notice that it was truncated.
    OverlookTruncation,
    /// A source that follows a log does not look for the copy of one that was truncated, and reads
    /// the copy once more.
    OverlookCopies,
    /// A source that follows a log does not know a file again that was compressed, and reads it
    /// once more.
    OverlookCompressed,
    /// A source that follows a log takes the old file with the highest number for the youngest.
    TakeHighestForYoungest,
    /// A source that follows a log does not read old files that have a number before their
    /// extension.
    OverlookNumbered,
    /// A source that follows a log leaves a renamed file as soon as there is a new one, and does
    /// not read the rest.
    LeaveRestOfRotated,
    /// A source that follows a folder begins new files at their end.
    BeginAtEnd,
    /// A source that follows a folder does not know a file again that was renamed, and reads it
    /// once more.
    TakeRenamedForNew,
    /// A source that follows logs on another machine does not know their files again, because their
    /// file system has another number there.
    CompareFileSystems,
    /// The positions of a Kafka source are after all records that it has fetched.
    PositionsOfFetched,
    /// A Kafka source whose position is gone continues after the last record, whatever the job has
    /// chosen.
    LatestWhenGone,
    /// A Kafka source whose position is gone continues with the first record, although the job has
    /// chosen the end.
    EarliestForLatest,
    /// The same, although the job has chosen to fail.
    EarliestForFail,
    /// A Kafka source does not report that it skips records.
    PassUntold,
    /// A Kafka source whose offset is out of range starts over, as if it had read nothing.
    BeginAnewOutOfRange,
    /// The position of a Kafka source is where its partition ends, although it has not been given
    /// all records before that.
    EndForPosition,
    /// A Kafka source that continues from an epoch counts new partitions from the number that there
    /// were when the job first started, so it reads the ones found since then again.
    FindPartitionsAgain,
    /// A Kafka source does not notice that a topic was deleted and made again, and continues at its
    /// offset.
    OverlookNewTopic,
}

/// A bug that a simulator can seed into a sink that delivers batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchFault {
    /// It delivers a batch at the barrier, before the epoch's record exists.
    DeliverBeforeCommit,
    /// Each start of a task numbers its batches under the same name.
    KeepWriterId,
    /// It does not take over the batch that was open in the last epoch.
    DropOpenBatch,
    /// Its sink state leaves out the batches of earlier epochs that are still to be delivered.
    ForgetUndelivered,
}

/// The set of seeded bugs. Production uses [`NoFaults`], so the compiler removes all of them.
pub trait Faults: Send + Sync + 'static {
    /// True if this bug is seeded.
    fn has(fault: Fault) -> bool;

    /// True if this bug is seeded.
    #[inline(always)]
    #[must_use]
    fn has_batch_fault(_: BatchFault) -> bool {
        false
    }
}

/// No seeded bugs.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoFaults;

impl Faults for NoFaults {
    #[inline(always)]
    fn has(_: Fault) -> bool {
        false
    }
}
