//! What a simulator can change in the engine: bugs, to prove that its checks find them, and choices
//! between several right ways, so that rare ones happen often.

/// A bug that can be seeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A task takes its snapshot at the first barrier, and does not wait for its other channels.
    SnapshotBeforeAlignment,
    /// A sink commits as soon as it has prepared its output, before the epoch's record exists.
    CommitBeforeRecord,
    /// A task reports its part of an epoch before the store has confirmed its objects.
    ReportBeforeStored,
    /// A task reports its part of an epoch before the output of its sink is durable.
    ReportBeforeWritten,
    /// A task that writes its snapshot in several slices keeps only the last one.
    ForgetEarlierSlices,
    /// A restored sink does not get the output that the last epoch had prepared.
    ForgetPreparedOutput,
    /// A restored operator does not set its timers again.
    ForgetTimers,
    /// A restored operator does not ask a service again about the records that had no answer.
    ForgetQuestions,
    /// A restored task does not read the last object of each of its chains.
    ForgetStateOnRestore,
    /// The watermark of a source follows each record, however far it is ahead of the others.
    FollowAnyJump,
    /// A restored source does not know which event time it had reached.
    ForgetEventTime,
    /// A worker follows orders with a lower term, or a lower number in the same term, than it has
    /// seen.
    AcceptOldTermOrders,
    /// A leader acts on updates before a majority of the masters has them on disk.
    ActOnUnacknowledged,
    /// A leader gives the replacement of a lost executor the same id.
    ReuseExecutorIds,
    /// The masters forget which requests they have answered, so that a repeated one counts twice.
    ForgetRequestIds,
    /// When a drain or a change of voters is repeated, it is carried out again.
    RepeatOrders,
    /// After a reconnect, a link sends everything that it keeps, and accepts everything that
    /// arrives.
    ResumeWithoutDeduplication,
    /// When its connection breaks, a link forgets everything that it has written.
    LinkForgetsUnacknowledged,
    /// A link gives each credit twice.
    GrantCreditTwice,
    /// A link continues with a peer that was restarted.
    AcceptAnySession,
    /// A region that is rolled back keeps its attempt, and its executors accept this.
    ReuseAttemptOnRollBack,
    /// An executor obeys an app master although it knows a later one.
    AcceptOldAppTerm,
    /// Only the lost tasks roll back. Tasks that channels join to them continue.
    RollBackOnlyLostTasks,
    /// A new app master assumes that all tasks of its predecessor run, and does not ask the
    /// executors.
    TakeOverWithoutReports,
    /// An app master deploys tasks without a record in the commit log, so that its successor does
    /// not know about them.
    DeployUnrecorded,
    /// A master answers a vote before the promise is on its disk.
    VoteBeforeStored,
    /// A master that comes back after its disk was full does not know what it has promised.
    ForgetPromise,
    /// A leader treats an update as acknowledged as soon as one disk has it, even if it is its own.
    AcknowledgeBeforeMajority,
    /// A new leader joins the states of all terms, and not only those of the highest term that
    /// wrote one.
    JoinOlderTerms,
    /// A leader treats new voters as settled, and says so, before any majority has them on disk.
    SettleVotersBeforeMajority,
    /// A leader writes a new list of voters without an answer from them.
    AdmitSilentVoters,
    /// A leader continues to act after its lease has ended.
    IgnoreLease,
    /// A quarantined record is deleted as soon as it is in the stream again, before its epoch has
    /// committed.
    ReplayLeavesBeforeCommit,
    /// The last epoch before a stop leaves the files of sinks open, so that their output stays
    /// hidden until the same sink continues.
    HideOpenFiles,
    /// An app master gives its app another parallelism without a record in the commit log, so that
    /// its successor takes over tasks that pause, or new tasks for old ones.
    ScaleUnrecorded,
    /// A new app master does not compare how many tasks a processor was about to get with how many
    /// it leads.
    ForgetParallelism,
    /// After a failed update, the masters return to the version before it, even if that one has
    /// never worked.
    ReturnToAny,
    /// Executors that continue in the next version of their app also run what this version
    /// replaces.
    RunReplacedCode,
    /// A new version continues with the state that its executors read while the version before ran,
    /// and does not read what has changed since.
    ForgetLastChanges,
    /// Tasks work on behind the barrier at which they have to pause, and then continue with what
    /// they hold.
    WorkBehindLastBarrier,
    /// An executor lets each task continue that the app master names, whatever the task holds.
    KeepAnyTask,
    /// A task that continues in a new attempt stores its objects under the names of the old one.
    KeepOldNames,
    /// A task that continues in a new attempt stays paused.
    StayPaused,
    /// If a region rolls back alone, the partitions of its sources are dealt again. Other tasks
    /// continue with the old deal.
    DealAgain,
    /// Each new leader returns from all updates that have ever failed.
    ReturnTwice,
    /// A restored `.in_order` passes on at once what waited for the clock.
    PassBeforeClock,
    /// An object that takes the place of earlier ones has only the latest changes.
    ForgetMergedChanges,
    /// A restored window forgets what it has emitted.
    ForgetEmitted,
    /// A restored window forgets how many records have come since its last early result.
    ForgetEarlyCounts,
    /// A restored session ends a gap after its first record, and not after its last one.
    ForgetSessionEnds,
    /// A restored join takes records that had a partner for such as had none, and the other way
    /// round.
    ConfusePartners,
    /// A restored window does not know which event time its task had reached.
    ForgetClock,
    /// What a window removes leaves no tombstone, also if a snapshot has it.
    ForgetTombstones,
    /// A snapshot lacks the records that overlapping windows have not got yet.
    ForgetSlides,
    /// The credit of small batches is lost on its way back to their sender.
    LoseSmallCredits,
    /// A source that continues in a new attempt does not tell its readers how far event time is.
    KeepClockSecret,
    /// A task that continues in a new attempt reads the channels that it had before.
    KeepOldInputs,
    /// A new version begins as soon as the one before has been told to stop.
    BeginBeforeEnd,
    /// A link returns credit only in quarters of its own window, which a sender with a small window
    /// never fills.
    HoldCreditBack,
    /// Senders keep no window by delay, so only credit limits what is in flight.
    IgnoreDelay,
    /// A step takes as many records from a slow function as from a fast one.
    StepsWithoutLimit,
    /// A partition does not hold the watermark back before its first record was read.
    UnreadDoesNotCount,
    /// Sources wait for a task that has ended.
    EndedTaskCounts,
    /// The watermark of a source passes an idle partition although the source has not read it.
    PassWithoutAsking,
    /// The clock of a task follows its fastest channel, as if the others were idle.
    PassSilentChannels,
    /// The leader blocklists a host that fails a check although all others fail it too.
    ShunWithoutWitness,
    /// A record from the quarantine is replayed although its key is not in memory.
    ReplayWithoutLoad,
    /// An eviction also takes the timers of keys that stay.
    EvictTimersAlone,
    /// A key is evicted although no sorted run has its last change.
    EvictBeforeStored,
    /// A load also brings the keys that are in memory.
    LoadOverPresent,
    /// A loaded entry makes its key group look unchanged.
    LoadLowersStamp,
    /// A timer entry keeps the place that its entry had before an eviction.
    KeepStalePlace,
    /// A task that is short of memory waits for a barrier to write its changes.
    CutOnlyAtBarrier,
    /// Event time advances past the timer entries of keys that are not in memory.
    PassColdWakes,
    /// A manifest says that timer entries have run whose time has not come.
    WakesDoneAhead,
    /// A record runs before what is due for its key, which has just been loaded.
    RecordBeforeExpiry,
    /// A compaction drops tombstones although it does not read the oldest sorted run.
    DropTombstonesEarly,
    /// An SST file counts for all of its hashes, also for those that a manifest has taken from it.
    IgnorePartRange,
    /// A snapshot leaves out some of the SST files that its manifest names.
    ListPartLater,
    /// A read that has failed counts as if the store had no entries.
    FailedReadIsAbsent,
    /// A manifest has the times of timer entries of the moment at which it is written, and not of
    /// its barrier.
    HeadAfterBarrier,
    /// The changes of a table overtake each other on their way to the tasks that read it.
    BroadcastUnordered,
    /// State that is read from outside has what tasks have stored since the last commit.
    ReadUncommitted,
    /// The flush of a barrier leaves out what an interrupted flush has not reached.
    ForgetInterruptedCut,
    /// Entries in memory wake before earlier ones of their key have been loaded.
    WakeBeyondHorizon,
    /// A founder tells other nodes of its cluster without having stored it.
    AnnounceBeforeStored,
    /// A node with an empty data folder founds a cluster before it can have heard of one.
    FoundWithoutListening,
    /// The segments and writes of a sink do not shrink with its memory.
    SinksIgnoreBudget,
    /// Records wait for a whole backlog of wall-clock timers.
    TimersBeforeRecords,
    /// A task passes a watermark on while timers up to it are still to be loaded.
    WatermarkBeforeBacklog,
    /// A manifest counts the timer entries of a backlog as done.
    BacklogCountsAsDone,
    /// A timer that becomes a page also stays in its root.
    SplitKeepsBoth,
    /// A page is written or removed without being read.
    WritePageUnread,
    /// A page is read from the sorted runs although it is in memory.
    PageOverPresent,
    /// A page that cannot be read counts as absent.
    FailedPageIsAbsent,
    /// A panic also undoes the read of a page.
    UndoPageRead,
    /// Pages in memory wake before earlier ones of their key have been loaded.
    TimerBeyondHorizon,
    /// Pages wake in the last pass, which forgets what they change.
    LastPassForgetsPage,
    /// The autoscaler trusts the samples right after a step, while caches are cold.
    AutoscaleUnsettled,
    /// It keeps a step that has gained nothing.
    AutoscaleUnjudged,
    /// It shrinks without waiting whether the load returns.
    ShrinkAtOnce,
    /// It takes a task that has not reported for an idle one.
    SilenceIsIdleness,
    /// It gives executors back before their tasks have moved.
    ReleaseBeforeStep,
    /// After a take-over, it has the seats with which the app was submitted.
    SeatsFromSpec,
    /// The leader counts the executors of a step as replacements.
    StepCountsAsRestart,
    /// The leader lets an app grow into room for which another one waits.
    GrowIntoAwaitedRoom,
    /// The autoscaler counts the name that stands for later partitions of a topic.
    CountsLaterPartitions,
    /// An operator takes records whatever the rate of its service.
    AskWithoutFlowControl,
    /// Late records do not reach the quarantine.
    DropLateRecords,
    /// The tasks of a source are not told of its second pass, and take their input for sorted.
    ForgetSecondPass,
}

impl Fault {
    /// The bugs that spoil what an operator has restored, or what it saves.
    pub(crate) const OF_RESTORED: [Self; 8] = [
        Self::PassBeforeClock,
        Self::ForgetEmitted,
        Self::ForgetEarlyCounts,
        Self::ForgetSessionEnds,
        Self::ConfusePartners,
        Self::ForgetClock,
        Self::ForgetTombstones,
        Self::ForgetSlides,
    ];

    /// The bugs of a state in an LSM tree.
    pub(crate) const OF_LSM: &[Self] = &[
        Self::ReplayWithoutLoad,
        Self::EvictTimersAlone,
        Self::EvictBeforeStored,
        Self::LoadOverPresent,
        Self::LoadLowersStamp,
        Self::KeepStalePlace,
        Self::CutOnlyAtBarrier,
        Self::PassColdWakes,
        Self::WakesDoneAhead,
        Self::RecordBeforeExpiry,
        Self::DropTombstonesEarly,
        Self::IgnorePartRange,
        Self::ListPartLater,
        Self::FailedReadIsAbsent,
        Self::HeadAfterBarrier,
        Self::ForgetInterruptedCut,
        Self::WakeBeyondHorizon,
        Self::TimersBeforeRecords,
        Self::BacklogCountsAsDone,
        Self::SplitKeepsBoth,
        Self::WritePageUnread,
        Self::PageOverPresent,
        Self::FailedPageIsAbsent,
        Self::UndoPageRead,
        Self::TimerBeyondHorizon,
        Self::LastPassForgetsPage,
    ];
}

/// A place at which more than one behaviour is right. Production always behaves in the usual way. A
/// simulator chooses, because errors hide in states that the usual way seldom reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rare {
    /// How many epochs may be open at a time.
    OpenEpochs,
    /// Whether the next epoch begins as soon as one has committed.
    EpochAfterCommit,
    /// After how many incremental objects a task writes a full snapshot.
    SnapshotChain,
    /// How many entries a task writes to its snapshot between two batches.
    SnapshotSlice,
    /// Whether all regions of an app roll back with one of them.
    RollBackAll,
    /// How long the app master waits before it deploys the tasks of a lost executor again.
    DeployDelay,
    /// How many bytes a link writes at once.
    LinkWrite,
    /// After how many received bytes a link acknowledges them.
    LinkAcknowledge,
    /// After which silence a link takes its peer for lost.
    LinkGrace,
    /// In how many parts of the window the receiver returns credit.
    CreditParts,
    /// The largest window of a channel.
    CreditWindow,
    /// How long an app master waits for its executors, and for what they report.
    ExecutorsWait,
    /// How long the tasks of a lost executor wait for its replacement.
    ReplacementWait,
    /// Which executors get the tasks of a region.
    Placement,
    /// Whether a task continues with the input that it has just served.
    NextInput,
    /// The largest random time for which a master without a leader waits before it stands for
    /// election.
    ElectionSpread,
    /// Whether a leader sends its whole state to a master that has missed a few updates.
    WholeState,
    /// How many bytes a task holds while it waits for a service.
    AskedBytes,
    /// How long the last epoch before a stop waits for those that are open.
    LastEpochWait,
    /// How long the leader waits until a worker reports how a process has ended.
    ExitReportWait,
    /// How long tasks may take to pause for a change of the parallelism.
    PauseDeadline,
    /// How long the new tasks may take for their first epoch.
    ScaleDeadline,
    /// How soon a task merges the changes of its state.
    LargeState,
    /// How long a master waits before it reads a disk again that has failed.
    DiskPause,
    /// How much memory the channels between the tasks of a process share.
    ChannelMemory,
    /// From how much state on sources wait for each other.
    Pressure,
    /// From which size on a state is kept in an LSM tree, and how many of its keys fit into memory.
    Layers,
    /// How long the nodes have to stay the same before the leader spreads executors again.
    RebalanceDelay,
    /// How many bytes of quarantined records a task holds until it writes them before the barrier.
    QuarantinePart,
    /// From how many small objects on the app master merges those of the quarantine.
    QuarantineMerge,
}

/// Says which bugs are active, and what the engine does where it has a choice. Production uses
/// [`NoFaults`], whose answers are constants.
pub trait Faults: Send + 'static {
    /// True if tasks note what their copy of a table holds at each barrier.
    const COMPARES_TABLES: bool = false;

    /// True if this bug is active.
    fn has(fault: Fault) -> bool;

    /// Chooses between the usual behaviour at this place and the others, which are also right.
    #[inline(always)]
    fn choose<T: Copy>(_: Rare, usual: T, _others: &[T]) -> T {
        usual
    }
}

/// No seeded bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoFaults;

impl Faults for NoFaults {
    #[inline(always)]
    fn has(_: Fault) -> bool {
        false
    }
}
