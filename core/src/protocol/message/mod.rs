//! The messages between the parts of an app, and the inputs from the driver.

mod replays;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub use self::replays::{ReplayCounts, Replayed};
pub use crate::api::sink::{ObjectRef, Pending};
pub use crate::api::source::Partition;
use crate::common::dag::Edge;
use crate::id::{AppTerm, Attempt, ChannelId, Epoch, ExecutorId, QuarantineGroup, TaskId, Token};
use crate::protocol::batch::Batch;
use crate::protocol::control::{Address, Complaint};
use crate::protocol::metrics::ProcessFigures;
use crate::protocol::pace::{PaceOrder, PaceReport};
use crate::protocol::tail::TailRecord;
use crate::request::{IoError, Place, StoreReply};
use crate::time::{EventTime, WallTime};

/// An input of a machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// Begin.
    Start,
    /// A message arrived.
    Message {
        /// The sender.
        from: Place,
        /// The message.
        message: Message,
    },
    /// The checkpoint store answered.
    Stored {
        /// The request's token.
        token: Token,
        /// The answer.
        reply: StoreReply,
    },
    /// The driver has performed a connector's request.
    IoDone {
        /// The task that sent it.
        task: TaskId,
        /// The request's token.
        token: Token,
        /// The result. It has bytes if the request was for a server.
        result: Result<Vec<u8>, IoError>,
    },
    /// The masters say which executors the app has. The list is complete, and is repeated after
    /// each change.
    Executors {
        /// The executors that were granted and not given up.
        granted: BTreeSet<ExecutorId>,
    },
    /// The link to an executor is up.
    ExecutorUp {
        /// The executor.
        executor: ExecutorId,
        /// Where it listens.
        address: Address,
    },
    /// An executor is lost, or counts as lost. Nothing more comes from it, and no later executor
    /// gets its id.
    ExecutorLost {
        /// The executor.
        executor: ExecutorId,
        /// The reason, for the user.
        reason: String,
    },
    /// The user asks for a graceful stop: one last epoch, then the end.
    Stop,
    /// The deadline that `next_timeout` gave has come.
    Timeout,
}

/// The messages between the parts of an app.
///
/// A message of an app master contains its term. An executor that knows a higher term refuses it. A
/// message about a task contains the task's attempt, so that it is never mistaken for news of a
/// later attempt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Message {
    /// App master to executor: run these tasks.
    Deploy(Deployment),
    /// App master to executor: every task of this attempt is ready, so the sources can read.
    Run {
        /// The app master's term.
        term: AppTerm,
        /// The attempt.
        attempt: Attempt,
    },
    /// App master to the executors of sources: send the barrier of this epoch into the streams.
    StartEpoch {
        /// The app master's term.
        term: AppTerm,
        /// The epoch.
        start: EpochStart,
    },
    /// App master to executor: this epoch's record is in the commit log.
    Committed {
        /// The app master's term.
        term: AppTerm,
        /// The epoch.
        epoch: Epoch,
    },
    /// App master to executor: from now on, obey only this term or higher ones. Report what you
    /// run. Forget the orders of earlier app masters to take quarantined records again.
    TakeOver {
        /// The app master's term.
        term: AppTerm,
    },
    /// Executor to app master: the answer to `TakeOver`.
    Report {
        /// The term that asked.
        term: AppTerm,
        /// Every task of the executor.
        tasks: Vec<TaskReport>,
    },
    /// App master to executor: stop. Nothing that happens later will count.
    Shutdown {
        /// The app master's term.
        term: AppTerm,
    },
    /// Executor to app master: this task is restored and waits for `Run`.
    Ready {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
    },
    /// Executor to app master: this task's part of an epoch is stored.
    Snapshot {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The epoch.
        epoch: Epoch,
        /// The part of the epoch's record that belongs to the task.
        snapshot: TaskSnapshot,
    },
    /// Executor to app master: this task has ended. Its last snapshot is its part of every epoch
    /// later than `after`.
    Finished {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The last epoch whose barrier it forwarded; 0 if none.
        after: Epoch,
        /// The part of later epochs' records that belongs to the task.
        snapshot: TaskSnapshot,
    },
    /// App master to executor: this task has to take the records of these quarantine objects again.
    /// It takes each object only once in an attempt.
    Replay {
        /// The app master's term.
        term: AppTerm,
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The objects.
        objects: Vec<String>,
    },
    /// Executor to app master: the task has processed the records of an object, and its next
    /// snapshot will say so. Or the task has ended, and will never process them.
    Replayed {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The object.
        object: String,
        /// True if the task has ended.
        ended: bool,
    },
    /// Executor to app master: the output of this sink is visible up to and including this epoch.
    SinkCommitted {
        /// The sink's task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The epoch.
        epoch: Epoch,
    },
    /// Executor to app master: this task has failed.
    Failed {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// What happened and what to do, for the user.
        reason: String,
    },
    /// Executor to app master: the link with another executor is lost.
    PeerLost {
        /// The other executor.
        executor: ExecutorId,
        /// Why.
        reason: String,
    },
    /// Executor to app master: the metrics of the executor, for people.
    Figures(Box<ProcessFigures>),
    /// Executor to executor, against the stream: this number of bytes was processed.
    Credit {
        /// The channel.
        channel: ChannelId,
        /// The attempt of both tasks.
        attempt: Attempt,
        /// Bytes that the sender can send in addition.
        bytes: u64,
        /// The buffer of these bytes, now empty, for the sender's pool. It never leaves its
        /// process.
        #[serde(skip)]
        buffer: Vec<u8>,
    },
    /// Executor to app master: this task has failed, and the usual number of further tries does not
    /// suit the reason.
    FailedForGood {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// Whether another try can help.
        kind: ErrorKind,
        /// What happened and what to do, for the user.
        reason: String,
    },
    /// Where the watchdogs of executors listen. An executor sends the address of its own on each
    /// link, and the app master sends all of them after each deployment. A watchdog says what its
    /// executor does when it is silent.
    Pulses {
        /// The address of each.
        addresses: BTreeMap<ExecutorId, Address>,
    },
    /// App master to executor, before the `Deploy` of the same attempt: how many tasks the
    /// processors have. Without it, they have as many as the job asks for.
    Parallelism {
        /// The app master's term.
        term: AppTerm,
        /// The attempt.
        attempt: Attempt,
        /// The number of tasks of each processor, in the order of their ids.
        tasks: Vec<u32>,
        /// Paused tasks that continue with what they hold, each with its attempt until now.
        kept: BTreeMap<TaskId, Attempt>,
    },
    /// App master to the executors of sources: as `StartEpoch`, but these sources read nothing
    /// after the barrier, and no task behind them does anything. Some of them will be replaced.
    PauseEpoch {
        /// The app master's term.
        term: AppTerm,
        /// The epoch.
        start: EpochStart,
        /// The sources that pause.
        sources: Vec<TaskId>,
    },
    /// Executor to app master, before its `Report`, if another version of the app has launched it.
    Inherited {
        /// The term that asked.
        term: AppTerm,
        /// The processors that its program has.
        knows: BTreeSet<String>,
        /// The tasks that have paused with the last epoch of that version.
        tasks: Vec<PausedTask>,
    },
    /// App master to executor, before the `Deploy` of the same attempt, if another version of the
    /// app has launched it: what the app consists of now.
    Shape {
        /// The app master's term.
        term: AppTerm,
        /// The attempt.
        attempt: Attempt,
        /// The name of each processor and its number of tasks, in the order of their ids.
        processors: Vec<(String, u32)>,
        /// The streams between them.
        edges: Vec<Edge>,
    },
    /// App master to executor: as `Replay`, but only for the records of one group. All others stay
    /// in the quarantine.
    ReplayGroup {
        /// The app master's term.
        term: AppTerm,
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The objects.
        objects: Vec<String>,
        /// The group.
        group: QuarantineGroup,
        /// True if its records are deleted instead. They count as replayed in the results.
        drops: bool,
    },
    /// App master to executor: the next version of the app reads the state of these tasks in
    /// advance. So they put off full snapshots for a while.
    Successor {
        /// The app master's term.
        term: AppTerm,
    },
    /// Executor to app master: whether its memory is short, and how far its sources are in event
    /// time.
    Progress(PaceReport),
    /// App master to executor: how far its sources may be ahead of the others.
    Pace {
        /// The app master's term.
        term: AppTerm,
        /// The limits.
        order: PaceOrder,
    },
    /// Executor to app master, again and again: what it cannot reach.
    Complaints(Vec<Complaint>),
    /// Executor to executor, against the stream: what the readers of these channels have processed.
    /// A link makes it from their `Credit`.
    Receipts(Vec<Receipt>),
    /// App master to executor: send the last records of a sink.
    AskTail {
        /// The app master's term.
        term: AppTerm,
        /// The number of the request.
        id: u64,
        /// The sink's name.
        sink: String,
    },
    /// Executor to app master: the answer to `AskTail`.
    Tail {
        /// The term that asked.
        term: AppTerm,
        /// The number of the request.
        id: u64,
        /// The newest first.
        records: Vec<TailRecord>,
    },
    /// Executor to app master: this task of a bounded source, or of a `Process` with event timers,
    /// has got its first record that is behind its watermark.
    Straggler {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
        /// The place and the time of the record, for the user.
        record: String,
    },
    /// Executor to app master, every few seconds: this source task begins no epoch before it has
    /// loaded a table.
    LoadsTable {
        /// The task.
        task: TaskId,
        /// Its attempt.
        attempt: Attempt,
    },
    /// Executor to executor: an item of a channel. Between processes it is sent as a frame.
    ///
    /// It must stay the last one: serde counts it when it writes a message, but not when it reads
    /// one.
    #[serde(skip)]
    Item {
        /// The channel.
        channel: ChannelId,
        /// The attempt of both tasks.
        attempt: Attempt,
        /// The item.
        item: Item,
    },
}

/// What the reader of a channel has processed since its last receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub(crate) channel: ChannelId,
    /// The attempt of both tasks.
    pub(crate) attempt: Attempt,
    /// Bytes of records that the reader has processed.
    pub(crate) processed: u64,
    /// Bytes that the sender can send in addition. They differ if the receiver changes its window.
    pub(crate) credit: u64,
}

/// A task of an earlier version of the app, which has paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PausedTask {
    /// The name of its processor.
    pub uid: String,
    /// Which of the processor's tasks.
    pub index: u32,
    /// The number of the processor's tasks.
    pub parallelism: u32,
    /// Its attempt.
    pub attempt: Attempt,
}

/// Whether a task that has failed can succeed if it is tried again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The error may pass.
    #[default]
    Retry,
    /// It fails again until somebody changes the job, its input or its rights.
    Final,
    /// The program is wrong: the job or Gear.
    Defect,
    /// A server does not answer. It is tried again until it does.
    Unavailable,
}

/// The order to start an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: Epoch,
    /// The last committed epoch. A snapshot contains what has changed since the epoch before, or
    /// since this one if the task has not stored its state for that.
    pub base: Option<Epoch>,
    /// True if sources read nothing after the barrier of this epoch, because the app stops, or
    /// because tasks are replaced.
    pub stop: bool,
}

/// An item of a channel.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// Records.
    Batch(Batch),
    /// No record earlier than this follows, except late ones.
    Watermark(EventTime),
    /// The records so far are the first contents of a table. Only a table acts on this, and the
    /// tasks before it pass it on.
    Loaded,
    /// The end of an epoch.
    Barrier(Barrier),
    /// The end of the stream: nothing follows.
    End,
}

/// The mark of an epoch in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Barrier {
    /// The epoch that ends here, and what its snapshots are relative to.
    pub start: EpochStart,
    /// Records that the sender put on this channel since the last barrier. The receiver compares
    /// this number with its own.
    pub records: u64,
    /// When the first source before it sent the barrier, by the clock of that machine: only for
    /// people.
    pub born: WallTime,
    /// True if one of the sources before it is in its backlog.
    pub is_backlog: bool,
}

/// The tasks of some regions of an app that an executor has to run, and the state from which they
/// continue.
///
/// The executor drops the tasks of these regions that it ran in an earlier attempt. Its other tasks
/// continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The app master's term. The names of the tasks' objects contain it.
    pub term: AppTerm,
    /// The attempt of all tasks in this message. Messages of earlier attempts are refused from now
    /// on.
    pub attempt: Attempt,
    /// The last committed epoch; 0 if none.
    pub epoch: Epoch,
    /// The app's key groups. They are fixed with its first epoch, so the number in the job may not
    /// count.
    pub key_groups: u32,
    /// The digest of the app master's graph; none if the graph cannot differ.
    pub graph: Option<u64>,
    /// Where every task of these regions runs.
    pub placement: Vec<(TaskId, ExecutorId)>,
    /// The addresses of the executors; empty if all are in one process.
    pub addresses: BTreeMap<ExecutorId, Address>,
    /// This executor's tasks of these regions.
    pub tasks: Vec<TaskDeployment>,
}

/// A task, as its executor reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The task.
    pub task: TaskId,
    /// Its attempt.
    pub attempt: Attempt,
    /// The term of the app master that deployed it.
    pub term: AppTerm,
    /// The state of the task.
    pub phase: TaskPhase,
    /// The epoch from which it continued; 0 if none.
    pub restored: Epoch,
    /// The last epoch whose barrier it has passed: the epoch of its last snapshot. At least
    /// `restored`.
    pub passed: Epoch,
    /// The last epoch that it knows; at least `passed`.
    pub heard: Epoch,
    /// True if it has passed a barrier after which sources read nothing.
    pub stopped: bool,
    /// What it reported when it ended: the last epoch whose barrier it forwarded, and its part of
    /// every later one.
    pub finished: Option<(Epoch, TaskSnapshot)>,
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskPhase {
    /// It reads the objects of the restored epoch.
    Restoring,
    /// It waits for `Run`.
    Ready,
    /// It runs.
    Running,
    /// It has sent the end of its stream.
    Ended,
    /// It has failed.
    Failed {
        /// What happened and what to do.
        reason: String,
    },
}

/// A task, and the state from which it continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDeployment {
    /// The task.
    pub task: TaskId,
    /// True if it had ended in the restored epoch. Then it forwards the end of its stream at once.
    pub finished: bool,
    /// The partitions that a source's task reads.
    pub partitions: Vec<Partition>,
    /// Chains of state objects, each with the oldest first. The task takes its key groups from
    /// them.
    pub restore: Vec<Vec<ObjectRef>>,
    /// Output that a sink had prepared, from each old task that had any. It has to be committed
    /// again.
    pub pending: Vec<Pending>,
    /// Records that earlier tasks of this processor had read, if this task continues their count.
    pub records: u64,
    /// Records that earlier tasks of this processor had quarantined, in the same way.
    pub quarantined: u64,
    /// True if each partition of a source holds the watermark back until it has been read.
    pub in_any_order: bool,
    /// See [`IoQueue::may_write_again`](crate::api::sink::IoQueue::may_write_again).
    pub may_write_again: bool,
    /// True for the first tasks of a new version. If they fail, the version before returns.
    pub is_on_probation: bool,
}

/// The part of an epoch's record that belongs to one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSnapshot {
    /// The attempt of the task that reported this.
    pub attempt: Attempt,
    /// The task has ended its stream.
    pub finished: bool,
    /// Every partition that the task of a source reads.
    pub partitions: Vec<Partition>,
    /// The state: a full object, then the changes, oldest first.
    pub chain: Vec<ObjectRef>,
    /// The state of a sink, which describes its output; empty for any other task.
    #[serde(with = "serde_bytes")]
    pub pending: Vec<u8>,
    /// The objects that the sink state needs.
    pub objects: Vec<ObjectRef>,
    /// The task's clock at the barrier.
    pub watermark: EventTime,
    /// Records that were quarantined since the last epoch that the task knew to be committed. What
    /// it quarantined in epochs that were given up becomes a part of the next epoch.
    pub quarantine: Vec<ObjectRef>,
    /// How many records were quarantined since the task started.
    pub quarantined: u64,
    /// How many records a source has read since the app started.
    pub records: u64,
    /// The results of quarantine objects that the task has taken since the last epoch that it knew
    /// to be committed.
    pub replayed: Vec<Replayed>,
    /// What it has quarantined since its last snapshot. The log does not keep this.
    pub recent: Box<RecentQuarantine>,
}

/// How many of the recent records of a task are in the quarantine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentQuarantine {
    /// The records that it has got from other tasks.
    pub input: u64,
    /// The late ones.
    pub late: QuarantineCount,
    /// Those that it has refused.
    pub refused: QuarantineCount,
    /// Whether it waits for the first answer of a service.
    pub service: crate::request::FirstAnswer,
    /// Why it cannot read a file that it has found.
    pub unreadable: Option<String>,
}

/// How many records a task has quarantined for one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantineCount {
    /// Their number.
    pub count: u64,
    /// The error of the first one.
    pub first: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ProcessorId;
    use crate::protocol::wire::message::{decode_message, encode_message};

    #[test]
    fn the_last_messages_are_read_as_they_were_written() {
        let task = TaskId { processor: ProcessorId(1), index: 2 };
        let attempt = Attempt(7);
        let reason = "no right".into();
        let failed = Message::FailedForGood { task, attempt, kind: ErrorKind::Final, reason };
        let credit = Message::Credit {
            channel: ChannelId::default(),
            attempt,
            bytes: 5,
            buffer: Vec::new(),
        };
        let group = Message::ReplayGroup {
            term: AppTerm(3),
            task,
            attempt,
            objects: alloc::vec!["quarantine/a-0/t1-a1-e1".into()],
            group: QuarantineGroup(9),
            drops: true,
        };
        let successor = Message::Successor { term: AppTerm(3) };
        for message in [credit, failed, group, successor] {
            let bytes = encode_message(7, &message).expect("it can be encoded");
            assert_eq!(decode_message::<Message>(7, &bytes), Ok(message));
        }
    }
}
