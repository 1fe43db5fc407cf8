//! Every limit of the engine, with its unit and its reason.

use crate::common::backoff::Backoff;
use crate::time::Duration;

/// Key groups of an app, unless set. They are fixed with its first epoch, so there must be enough
/// of them for any later growth.
pub const KEY_GROUPS_DEFAULT: u32 = 1_024;
/// Most key groups of an app: the number of a group is sent in 16 bits.
pub const KEY_GROUPS_MAX: u32 = 32_768;
/// Most processors of a graph: it is validated and drawn as a whole.
pub(crate) const PROCESSORS_MAX: usize = 1_000;
/// A batch is sent as soon as it has this many bytes. It is large enough to make the cost per batch
/// small, and small enough that the batches in flight stay in the second-level cache (1 MiB per
/// core). A batch and its header fit into one segment, as the kernel hands it to loopback or to a
/// network card (65,483 bytes). For 64 KiB and a header, the kernel makes two segments, and a bare
/// socket then carries half as much.
pub const BATCH_BYTES: usize = 48 * 1_024;
/// A task fills a batch for each reader of a stream by key. All of them together have at most this
/// size, so with more than 64 readers each batch is smaller. Otherwise twice the parallelism would
/// take four times the memory.
pub(crate) const OPEN_BATCHES_BYTES: usize = 64 * BATCH_BYTES;
/// A batch is not sent before it has this many bytes, however many readers there are.
pub(crate) const BATCH_BYTES_MIN: usize = BATCH_BYTES / 8;
/// If this much waits at a task, further batches give back the room that they do not need. Most
/// batches of a slow stream have a few records, in a buffer for a full batch. Below this limit the
/// sender fills the buffers again, which is faster.
pub const WAITING_ROOM_BYTES: usize = 256 * 1_024;
/// First size of a channel's window: the bytes in flight before the sender has to wait. Between two
/// processes, the link changes it. Within a process it stays, or is smaller if many channels share
/// the memory ([`WAITING_MEMORY_PARTS`]).
pub const CHANNEL_WINDOW_BYTES: usize = 512 * 1_024;
/// The records that wait between the tasks of a process take at most one of this number of parts of
/// its memory budget, except that each channel has room for a small batch. Those on channels from
/// other processes take another part. They can take more while their readers process the first
/// [`CHANNEL_WINDOW_BYTES`], and if `CHANNEL_WINDOW_BYTES_MIN` for each channel is more. Buffers
/// can be twice as large as their records. The rest is for state, for batches that are being
/// filled, and for what sinks write.
pub const WAITING_MEMORY_PARTS: usize = 8;
/// Smallest window of a channel: one batch is in flight while another one is being processed.
pub(crate) const CHANNEL_WINDOW_BYTES_MIN: usize = 2 * BATCH_BYTES;
/// Largest window of a channel: it keeps a link of 10 Gbit/s with a round trip of 3 ms busy. 512
/// KiB gained at most a seventh on loopback, but would limit a link with a round trip of 3 ms to
/// 170 MB/s. If many channels lead to an executor, its memory limits them to less
/// ([`WAITING_MEMORY_PARTS`]).
pub(crate) const CHANNEL_WINDOW_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// Credit is returned in quarters of the window: early enough that the sender does not stall,
/// rarely enough to stay cheap. A message for each batch would cost as much as the batch.
pub(crate) const CHANNEL_CREDIT_PARTS: u64 = 4;
/// A sender keeps as many records in flight as its reader processes within this time. So a barrier
/// waits about as long behind them.
pub(crate) const CHANNEL_IN_FLIGHT_TARGET: Duration = Duration::from_millis(100);
/// After this time in a queue, a barrier no longer waits for a service: the task takes the records
/// in front of it. They are late by then, so their sender narrows its window. If they were taken at
/// once, it would widen the window with each epoch.
pub(crate) const BARRIER_WAIT_MAX: Duration = CHANNEL_IN_FLIGHT_TARGET.saturating_mul(3);
/// The target of a task with many senders is at most this many times as long. It grows by one for
/// each [`CHANNELS_PER_STEP`] of them, because their batches would otherwise get too small.
pub(crate) const CHANNEL_TARGETS_MAX: u32 = 4;
/// Between processes, the shortest delay of a batch so far is added to the target, up to this time.
pub(crate) const CHANNEL_ROUND_TRIP_MAX: Duration = Duration::from_millis(300);
/// However slow a reader is, this many records can be in flight on a channel: it processes one
/// while the next is on its way.
pub(crate) const CHANNEL_RECORDS_MIN: u64 = 2;
/// The same for all channels to a reader together, if their senders have further readers. A sender
/// stops at its first full channel, and the other readers live on what waits for them meanwhile.
pub(crate) const READER_RECORDS_MIN: u64 = 16;
/// A sender with more readers than this fills each window with fewer batches.
pub(crate) const FEW_READERS_MAX: usize = 4;
/// A window shrinks to what its sender has used within one or two of these periods.
pub(crate) const CHANNEL_USE_PERIOD: Duration = Duration::from_secs(1);
/// A step of a task gets as many records as take this time. The other tasks of the thread wait
/// meanwhile, so it is a small part of [`CHANNEL_IN_FLIGHT_TARGET`].
pub(crate) const STEP_TARGET: Duration = Duration::from_millis(10);
/// A link writes up to this many bytes at once.
pub(crate) const TRANSMIT_BYTES: usize = 64 * 1_024;
/// A link acknowledges received data after this many bytes, unless it sends something earlier
/// anyway. The largest window returns its credit as often, so both are in one write. A separate
/// write often wakes the sender, although it cannot send more.
pub(crate) const ACKNOWLEDGE_BYTES: usize =
    CHANNEL_WINDOW_BYTES_MAX / CHANNEL_CREDIT_PARTS as usize;
/// A link acknowledges received data, and reports processed data, after this time at the latest.
pub(crate) const ACKNOWLEDGE_DELAY: Duration = Duration::from_millis(20);
/// After this many missed heartbeats, a link gives up its connection and dials again.
pub(crate) const HEARTBEATS_MISSED_MAX: u32 = 3;
/// The most frames and messages that a link keeps for a peer that does not acknowledge them.
/// Watermarks and barriers need no credit. So if half of this waits, the tasks that send to the
/// peer wait, too.
pub(crate) const LINK_ENTRIES_MAX: usize = 65_536;
/// More than [`LINK_ENTRIES_MAX`] if there are many channels: each of them sends about 50
/// watermarks a second, and also the batches before them.
pub(crate) const LINK_ENTRIES_OF_CHANNEL_MAX: usize = 512;
/// The same limit for the bytes of messages: a few of the largest ones.
pub(crate) const LINK_MESSAGE_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;
/// A link is lost if this many connections in a row break because of invalid data, before anything
/// new arrives. Another try repairs data that was damaged on the way, but not a peer with a defect.
pub(crate) const LINK_BROKEN_MAX: u32 = 8;
/// Largest encoded record that a link carries to another process.
pub const RECORD_BYTES_MAX: usize = 64 * 1_024 * 1_024;
/// Largest message on a connection: a whole deployment, or the whole state of the masters. A source
/// needs about 100 bytes for each file.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1_024 * 1_024;
/// Largest message from a peer that has not said yet who it is. A hello has about 100 bytes.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 4 * 1_024;
/// Most executors of an app. Its app master has a link with each, and its orders list them all.
pub const EXECUTORS_PER_APP_MAX: u32 = 1_024;
/// After the end of the input every event timer is due at once. One timer can set another, this
/// many times on average.
pub(crate) const TIMERS_IN_A_ROW_MAX: u64 = 100_000;
/// Empty buffers that a task keeps for its next batches.
pub(crate) const POOL_BUFFERS_MAX: usize = 32;
/// A task checks its budget and the room in its outputs after this many records at the latest.
pub const RECORDS_PER_SLICE: usize = 256;
/// A source reads this many slices in one step. Then the other tasks of the thread get their turn,
/// unless it has more readers than [`CHANNELS_PER_STEP`].
pub(crate) const SLICES_PER_TURN: usize = 16;
/// In its time slice, a task does the work of one full batch for each group of this many channels.
pub(crate) const CHANNELS_PER_STEP: usize = 64;
/// Time between two watermarks of a busy source: each watermark sends the batches before it.
pub(crate) const WATERMARK_INTERVAL: Duration = Duration::from_millis(20);
/// If more tasks than this read a busy source by key, it reads [`RECORDS_PER_READER`] for each of
/// them before it sends a watermark.
pub(crate) const WATERMARK_READERS_MAX: usize = 64;
/// A busy source reads this many records for each of many readers between two watermarks. To send a
/// batch and a watermark, and to receive both, takes about as long as to process these records.
pub(crate) const RECORDS_PER_READER: usize = 64;
/// Longest time between two watermarks of a busy source, however few records it reads. By default,
/// epochs are as far apart, and each of them brings a watermark, too.
pub(crate) const WATERMARK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A probe wants this many event times from the beginning of a partition. They are enough to notice
/// shuffled records, and take a few KiB.
pub(crate) const SAMPLES_FIRST: usize = 32;
/// And this many from each further place.
pub(crate) const SAMPLES_FURTHER: usize = 8;
/// Partitions that a source probes in one time slice. Each takes a few small reads.
pub(crate) const PROBED_PER_SLICE: usize = 8;
/// A source in time order is told this many of its lowest partitions. It needs more than one only
/// if that has no record ready.
pub(crate) const READ_FIRST_MAX: usize = 8;
/// A source that pauses partitions reads at most this many others, besides the idle ones. The list
/// is made again after each slice.
pub(crate) const READ_ONLY_MAX: usize = 64;
/// Sources begin to wait for each other when state that waits for event time takes one of this
/// number of parts of an executor's budget. Tables double when they grow, and snapshots need room.
pub(crate) const PRESSURE_PARTS: usize = 4;
/// They also wait for a partition that has nothing to read when all tasks together hold one of this
/// number of parts.
pub(crate) const PRESSURE_HIGH_PARTS: usize = 2;
/// An executor measures the pressure whenever its tasks have taken one of this number of parts of
/// its budget from their inputs.
pub(crate) const PRESSURE_CHECKS: usize = 256;
/// Under pressure, all sources together may be ahead by one of this number of parts of the budget.
pub(crate) const ALLOWANCE_PARTS: usize = 16;
/// What a record takes in a window or a join besides its own bytes: its entry, its place in the
/// index, and its timer. Without this, a lead of small records would be many times too large.
pub(crate) const STATE_BYTES_PER_RECORD: u64 = 128;
/// A source under pressure sends and reports its watermark this often while it reads as much as its
/// allowance. So the answer is there before the others have to wait for it.
pub(crate) const LEAD_REPORTS: u64 = 4;
/// A source remembers at most this many event times of its lead.
pub(crate) const LEAD_STEPS_MAX: usize = 64;
/// Under pressure, an executor reports the watermarks of its sources at least this often, if they
/// have changed.
pub(crate) const PACE_INTERVAL: Duration = WATERMARK_INTERVAL;
/// And this often if they have not.
pub(crate) const PACE_REPEAT: Duration = Duration::from_millis(500);
/// Together, the source tasks that others follow report a new watermark at most this often, so that
/// the app master has time for its other work.
pub(crate) const FOLLOWED_REPORT_EVERY: Duration = Duration::from_millis(1);
/// But each of them may report this often, because windows wait for that.
pub(crate) const FOLLOWED_REPORT_EVERY_MAX: Duration = Duration::from_millis(500);
/// A source that needs this long to read a silent partition is named as the cause of a delay.
pub(crate) const UNANSWERED_AFTER: Duration = Duration::from_secs(3);
/// The user is warned when sources have waited this long for a partition that has nothing to read.
pub(crate) const STALL_NOTICE_AFTER: Duration = Duration::from_secs(5);
/// Event time that continues with the machine's clock moves in such steps, so a window closes at
/// most this much later. The watermarks of an idle job then cost almost no processor time.
pub(crate) const CLOCK_STEP: Duration = Duration::from_millis(100);
/// A record that is further ahead of all others of its partition does not move event time by
/// itself, unless the author sets another span. Half an hour is less than the error of a clock that
/// shows another time zone.
pub(crate) const JUMP_MAX_DEFAULT: Duration = Duration::from_secs(30 * 60);
/// Event time follows records that are far ahead when there are this many: more than a device with
/// a wrong clock sends in a row, and few enough to be kept with the position of the partition.
pub const JUMP_RECORDS: usize = 100;
/// This number of records is enough for the first event time of a partition if they are all later
/// than the machine's clock, and no other comes: test data, and not one wrong record.
pub(crate) const JUMP_RECORDS_FIRST: usize = 3;
/// Event time follows a record that is far ahead, but not later than the machine's clock, when the
/// partition has been silent for this time. A source that reads a backlog does not pause for so
/// long.
pub const JUMP_SILENCE: Duration = Duration::from_secs(2);
/// Event time also follows such a record when it has not moved for this time, though records came.
pub(crate) const JUMP_STANDSTILL: Duration = Duration::from_secs(10);
/// A partition that was idle before a restart is idle again after this time without a record, even
/// if the author has set a longer one. By then, a source has found what has come meanwhile, or says
/// that it has not.
pub const IDLE_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// By this much, the clocks of machines and devices may differ.
pub(crate) const CLOCK_ERROR_MAX: Duration = Duration::from_secs(60);
/// A sink can have this many bytes of writes outstanding, and fewer with little memory. Then its
/// task waits.
pub const SINK_BYTES_OUTSTANDING_MAX: usize = 8 * 1_024 * 1_024;
/// Requests to a service that a task has under way, unless set.
pub(crate) const QUESTIONS_AT_ONCE_DEFAULT: usize = 100;
/// Time in which a service has to answer a request, unless set.
pub(crate) const QUESTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// How often a request is repeated that has failed, unless set.
pub(crate) const QUESTION_RETRIES_DEFAULT: u32 = 3;
/// Wait before a request is repeated for the first time. It doubles up to
/// [`QUESTION_BACKOFF_MAX`].
pub const QUESTION_BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Longest wait before a request is repeated.
pub const QUESTION_BACKOFF_MAX: Duration = Duration::from_secs(10);
/// How long the last records of the input wait for a service that answers no request. They may all
/// be ones that the service refuses, and the end of the job waits for them.
pub const SERVICE_SILENT_MAX_AT_END: Duration = Duration::from_secs(30);
/// Bytes of the records that a task holds until a service has answered: as much as the largest
/// window of a channel. Then it takes no further ones.
pub const ASKED_BYTES_MAX: usize = CHANNEL_WINDOW_BYTES_MAX;
/// The same for records in front of a barrier. They have to be taken in before an epoch can be
/// complete, and an epoch should not wait for a service.
pub(crate) const ASKED_BYTES_BEFORE_BARRIER_MAX: usize = 4 * ASKED_BYTES_MAX;
/// Keyed entries that a snapshot writes between two batches; long ones count as several. The number
/// is small enough to keep the pauses below 1 ms. It is larger than the number of records in a
/// batch, so that a snapshot of any size ends well before the next one begins.
pub const SNAPSHOT_ENTRIES_PER_SLICE: usize = 16_384;
/// A task whose keyed state takes this many bytes keeps it in an LSM tree, even if it fits into
/// memory. A smaller one is read as a whole at a start, which takes about a tenth of a second.
pub(crate) const LSM_FROM_BYTES: usize = 64 << 20;
/// If more sorted runs wait for a compaction, a task takes no further records: each costs every
/// load.
pub(crate) const SORTED_RUNS_MAX: usize = 32;
/// What is read to load one key. A disk reads no less. Small trees with pages have shorter blocks.
pub(crate) const SST_BLOCK_BYTES: usize = 4_000;
/// The shortest and the longest objects of a sorted run. Each record of the commit log names all of
/// them, and each is built in memory.
pub(crate) const SST_BYTES_MIN: usize = 64 << 10;
pub(crate) const SST_BYTES_MAX: usize = 16 << 20;
/// The most keys that a task loads at once. A disk needs hundreds of reads at a time to be busy.
pub(crate) const KEYS_PER_LOAD: usize = 4_096;
/// Most epochs that have not committed. At this limit no further epoch starts, so the open one gets
/// older, while records flow on.
pub const EPOCHS_UNCOMMITTED_MAX: usize = 4;
/// Time between two epochs, unless set.
pub const EPOCH_INTERVAL_DEFAULT: Duration = Duration::from_secs(1);
/// Time in which an epoch has to commit if the last one before a stop is to wait for it. Most disks
/// store a snapshot of a gibibyte in this time.
pub(crate) const LAST_EPOCH_WAIT: Duration = Duration::from_secs(5);
/// Committed epochs whose objects are kept: the last, and one more to fall back to.
pub(crate) const EPOCHS_RETAINED: usize = 2;
/// Fences and *Closed* records below the floor that stay in the commit log: those of at least eight
/// app masters. An app master that was replaced stops at the fence of its successor.
pub(crate) const FENCES_RETAINED: usize = 16;
/// A fence outlives this time, because eight app masters cannot start, one after the other, and
/// commit within it. An app master that has not written for longer looks whether it still leads.
pub(crate) const FENCE_LIFE_MIN: Duration = Duration::from_secs(2);
/// Numbers of epochs that an app skips when it falls back behind a damaged record. Sinks name their
/// output by epochs, so the number of the lost one must not come again. It is unknown, but only
/// cancelled epochs lie between it and the one before.
pub const EPOCHS_SKIPPED_AT_FALL_BACK: u64 = 1_000;
/// After this many objects, a task merges the last ones, or writes a full snapshot if much of its
/// state has changed.
pub const SNAPSHOT_CHAIN_MAX: usize = 12;
/// The same for a large state that changes little. To write it as a whole takes much longer than to
/// read a few more small objects after a restart.
pub(crate) const SNAPSHOT_CHAIN_LARGE_MAX: usize = 60;
/// The last objects of a state are merged when there are too many, so that it need not be written
/// as a whole. The task keeps their contents, up to this many bytes together.
pub(crate) const SNAPSHOT_MERGED_BYTES: usize = 8 * 1_024 * 1_024;
/// A chain can be longer by this many objects while a new version of the job prepares, at the last
/// epoch before a stop, and at the first one after a start. A full snapshot would make the pause of
/// the app longer.
pub(crate) const SNAPSHOT_CHAIN_SPARE: usize = 60;
/// Time between two messages to executors that the next version of their app prepares.
pub(crate) const SUCCESSOR_INTERVAL: Duration = Duration::from_secs(1);
/// Tasks put off full snapshots for this time after such a message.
pub const SUCCESSOR_PATIENCE: Duration = Duration::from_secs(5);
/// A state that changes little may have one object in its chain for this many bytes.
pub(crate) const SNAPSHOT_CHAIN_BYTES: u64 = 16 * 1_024 * 1_024;
/// Objects of its state that a task requests at the same time. Each takes a cloud's store some tens
/// of milliseconds, however small it is.
pub(crate) const RESTORE_OBJECTS_MAX: usize = 8;
/// Bytes of the objects that a task requests while another one is on its way. There can be many
/// tasks in a process.
pub(crate) const RESTORE_BYTES_AHEAD_MAX: u64 = 4 * 1_024 * 1_024;
/// The executors of a new version read in advance what has at least this many bytes. To read less,
/// a task takes only some milliseconds.
pub(crate) const READ_AHEAD_BYTES_MIN: u64 = 4 * 1_024 * 1_024;
/// Objects that an executor reads ahead at the same time: each is in memory as a whole.
pub(crate) const READ_AHEAD_OBJECTS_MAX: usize = 4;
/// Time between two looks into the log while an executor reads ahead. If the version before has
/// ended, the new app master waits for its executors, but not for longer than
/// [`EXECUTORS_WAIT`](crate::app::EXECUTORS_WAIT).
pub(crate) const READ_AHEAD_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Time in which the checkpoint store has to answer such a look. Otherwise the executor reads
/// nothing more ahead.
pub(crate) const READ_AHEAD_LOOK_MAX: Duration = Duration::from_secs(5);
/// The longest time for which an executor reads ahead. It has to listen within
/// [`START_PATIENCE`](crate::cluster::master::duties::START_PATIENCE).
pub(crate) const READ_AHEAD_MAX: Duration = Duration::from_secs(40);
/// How often an executor finds out what the newest epoch has in addition to what it has read ahead.
/// Each time, less is left to be read.
pub(crate) const READ_AHEAD_ROUNDS_MAX: u32 = 16;
/// How often a request to the checkpoint store is tried before its failure is reported.
pub(crate) const STORE_RETRIES_MAX: u32 = 8;
/// Wait before a request to the store is repeated for the first time. It doubles up to
/// [`STORE_BACKOFF_MAX`].
pub(crate) const STORE_BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Longest wait between two tries of a store request.
pub const STORE_BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Most quarantined records of a task. Beyond this limit the app stops, and says so.
pub(crate) const QUARANTINED_RECORDS_MAX: u64 = 100_000;
/// Bytes that are kept of a quarantined record: all of one that can pass between processes. The
/// rest is cut, and the record is marked as cut.
pub const QUARANTINED_BYTES_MAX: usize = RECORD_BYTES_MAX;
/// Characters that are kept of a reason for people. An error of a job can quote a whole record, and
/// the masters repeat the reason in each answer about the app.
pub(crate) const REASON_CHARS_MAX: usize = 4_000;
/// Highest term, epoch and number in the commit log that a reader accepts. No app ever reaches it,
/// and counting on from it does not overflow.
pub(crate) const LOG_NUMBER_MAX: u64 = u64::MAX / 2;
/// A call of user code that takes longer is counted, and named in a warning.
pub const SLOW_CALL: Duration = Duration::from_millis(250);
/// A thread that looks for slow calls ten times a second finds that its process has stood still if
/// its last look was this long ago.
pub const STANDSTILL: Duration = Duration::from_millis(500);
/// An app has made progress only if this many epochs have committed after a failure. One of them
/// may have been on its way to the log, and the first one after a recovery may contain no records:
/// both happen again and again to an app that always fails at the same record.
pub const PROGRESS_EPOCHS: u64 = 3;
/// An idle app reads no records that could show its progress. So its failures are forgotten after
/// this time without another one.
pub const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// Most failures in a row of an app's processes; one more, and the app fails. With the waits
/// between them, this takes more than half a minute.
pub(crate) const RESTARTS_MAX: u32 = 16;
/// Time between two reports or heartbeats of a healthy process.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// A leader that has not heard from a majority for this time stops acting. No other leader is
/// elected earlier.
pub(crate) const LEADER_LEASE: Duration = Duration::from_secs(1);
/// A peer that is silent for this time is lost. Until then, a lost connection is only a delay.
pub const GRACE: Duration = Duration::from_secs(3);
/// If a peer is silent for this time, its watchdog is asked whether a call of the job holds it up.
/// It is less than the silence after which the connection is given up.
pub(crate) const PULSE_SILENCE: Duration = Duration::from_millis(400);
/// An executor that a call of the job holds up for this long is lost. The call may wait for a slow
/// server, and a replacement would have to make it again. A call that never returns is rare, and
/// the log of the executor names its operator.
pub const BUSY_MAX: Duration = Duration::from_secs(300);
/// A new version fails if a call takes this long before the version has accepted records. It is
/// less than [`BUSY_MAX`], because the loss of an executor does not fail a version.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(240);
/// A read of a local file that takes longer hardly ever returns, because the disk or the mount is
/// dead. The watchdog then no longer says that the executor is busy: another node may read the
/// file.
pub const FILE_READ_MAX: Duration = Duration::from_secs(30);
/// If a connection cannot be opened within this time, the process gives up and dials again.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Wait before the second try to connect. It doubles up to [`DIAL_BACKOFF_MAX`].
pub(crate) const DIAL_BACKOFF_MIN: Duration = Duration::from_millis(20);
/// Longest wait between two tries to connect.
pub(crate) const DIAL_BACKOFF_MAX: Duration = Duration::from_millis(500);
pub(crate) const DIAL_BACKOFF: Backoff = Backoff::new(DIAL_BACKOFF_MIN, DIAL_BACKOFF_MAX);
/// A connection is closed if its handshake takes longer.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// Most connections whose peers have not said who they are. Further ones are closed at once.
pub(crate) const STRANGERS_MAX: usize = 256;
/// Most different refusals that a process shows to the user in its life. Unknown peers could cause
/// any number of them.
pub(crate) const REFUSALS_TOLD_MAX: usize = 32;
/// Most messages that wait for a control connection. The oldest is dropped, because all are
/// repeated.
pub(crate) const CONTROL_QUEUE_MAX: usize = 64;
/// A longer message does not wait for a control connection, which bounds the memory of that queue.
/// Shorter messages open the connection, and the sender repeats the long one.
pub(crate) const CONTROL_QUEUED_BYTES_MAX: usize = 16 * 1_024 * 1_024;
/// After this silence on a control connection, the side that dialled sends a ping.
pub(crate) const PING_INTERVAL: Duration = Duration::from_millis(500);
/// After this silence, a control connection is dialled again, because it can break without a sign.
pub const SILENCE_MAX: Duration = Duration::from_millis(1_500);
/// Time in which a node gets an answer from the masters, even if they have to elect a leader. Then
/// the request is refused.
pub(crate) const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// If a master does not answer a request within this time, the node asks the next one. A leader
/// answers as soon as a majority of disks has stored the change.
pub(crate) const REQUEST_SILENCE: Duration = Duration::from_secs(1);
/// Wait before a request that a master has refused is sent to another one.
pub(crate) const REQUEST_RETRY: Duration = Duration::from_millis(50);
/// Time between two messages with the metrics of an executor.
pub const FIGURES_INTERVAL: Duration = Duration::from_secs(1);
/// Time in which a savepoint has to be complete, including the wait for its epoch. Then it is given
/// up.
pub const SAVEPOINT_DEADLINE: Duration = Duration::from_secs(300);
/// Time in which tasks have to pause for a change of the parallelism, including the wait for open
/// epochs. Then they continue, and the change is given up. An app that needs more tasks is slow,
/// and so are its epochs, so it gets as much time as one that is restarted.
pub const PAUSE_DEADLINE: Duration = Duration::from_secs(30);
/// Time in which the first epoch with another parallelism has to commit. Then the app returns to
/// the one before.
pub const SCALE_DEADLINE: Duration = Duration::from_secs(300);
/// Time in which a replay of the quarantine, or dropping it, has to be complete, including the
/// epoch. Then the request fails.
pub(crate) const REPLAY_DEADLINE: Duration = Duration::from_secs(120);
/// Objects of the quarantine that one request takes out. All their names are in one message.
pub(crate) const REPLAY_OBJECTS_MAX: usize = 10_000;
/// Without a leader, a status request is answered after this time from data that may be stale.
pub(crate) const STALE_PATIENCE: Duration = Duration::from_secs(1);

const _: () = assert!(BATCH_BYTES * 2 <= CHANNEL_WINDOW_BYTES, "a window holds two batches");
const _: () = assert!(CHANNEL_WINDOW_BYTES_MIN <= CHANNEL_WINDOW_BYTES);
const _: () = assert!(CHANNEL_WINDOW_BYTES <= CHANNEL_WINDOW_BYTES_MAX);
const _: () = assert!(KEY_GROUPS_DEFAULT <= KEY_GROUPS_MAX);

/// If an app continues from the state of another one, its first term is its id times this number.
/// Ids rise, so this term is higher than that of every app master that wrote to the folder's commit
/// log before, even if the masters have forgotten its app. The attempts of the two apps differ as
/// well, which matters because sinks use them in the names of what they write. An app never has
/// nearly this many app masters.
pub const TERMS_PER_APP: u64 = 4_096;
