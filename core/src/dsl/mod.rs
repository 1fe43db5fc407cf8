//! The typed builder of jobs. It turns streams into a graph of plain data, and into functions that
//! create its tasks.
//!
//! The type of a [`Stream`] contains its chain of operators, so that a chain compiles to one loop.
//! The type is erased where records go to another task: at a key, a split, a union and a sink.
//! There, a virtual call costs once per batch.
//!
//! # Quarantined records
//! If an operator fails or panics for a record, the engine quarantines the record with its context,
//! and the stream continues. When you have corrected the cause, in the job or outside, run
//! `gear-node quarantine ID --replay`. It gives the record to the operator that refused it, exactly
//! once: the record leaves the quarantine with the epoch that contains its effects, and only when
//! this epoch commits. A record can be replayed if all of these are true:
//! * The operator still has its name, in the same part of the graph. Gear finds `map`, `try_map`
//!   and similar operators anywhere in the chain of the task that ran them.
//! * The operator still reads a type of the same name. A record of another type stays.
//! * The whole record was kept. A record of more than 64 KiB was cut, and stays.
//! * Its key still belongs to the task that quarantined it. After a change of the parallelism this
//!   is not true for some records. They stay until the old parallelism is back.
//! * The task has not ended. The source was able to read the record, or can
//!   [decode it again](crate::api::Source::decode_again).
//!
//! A replayed record keeps its event time, and does not move the watermark. So if its window is
//! over, it is late like any other record of that time: it counts as late, and goes to the late
//! output if there is one. Operators that depend on the order of records see it at the place where
//! it comes in now. If the operator refuses it again, it is quarantined again, with the new error.
//!
//! # Dead letters
//! [`Stream::dead_letters`] sends the records that one operator refuses to a stream of their own
//! instead. These records belong to the job, so there is nothing to replay. You can still replay a
//! record that was quarantined before its operator got dead letters. If the operator refuses it
//! again, it goes to that stream.
//!
//! What a sink refuses is always quarantined.
//!
//! # What the quarantine keeps
//! For a file, `position` is its path and the byte offset. A record without event time has the
//! lowest possible `event_time_us`.
//!
//! - `fields`: a record that is not text, as JSON: `{"user":"anna","amount":5}`. It is missing if
//!   the record was cut, if you wrote the encoding of its type by hand, or if an earlier release
//!   has quarantined a type of your own.
//! - `bytes`: the record as text: its content, or its fields. Without either, its encoding.
//! - `hex`: all bytes that were kept: the encoded record, or what the source could not read.
//!
//! Each task warns when it quarantines the first record of a kind. It repeats that with the count
//! while more come: after 10 seconds, and then at intervals that double up to an hour. When a line
//! of your code panics for the first time, a further warning names this line.
//!
//! The limit of 100,000 records for a task counts from its start, and includes replayed and deleted
//! ones. `gear-node quarantine ID --drop` also deletes records that cannot be replayed. With
//! `--group`, it leaves those of a task that has ended, or that the job no longer has, if the task
//! quarantined records with other errors in the same epoch.
//!
//! # What a panic repeats
//! A record that makes an operator panic is retried once, with a guard around each operator, to
//! find the one that panics. Other records run without these guards, at no cost. Only the input of
//! the operator that panics is quarantined: if `flat_map` made three words of a line and the next
//! operator panics at one, the other two continue downstream.
//!
//! - For an operator without state, Gear undoes what the record has emitted. It calls this operator
//!   twice, and those before it in the same processor, back to the last one with state.
//! - For a key, `fold`, `reduce` or a `Process`, it undoes the change of state, timers and what was
//!   emitted. It calls only this operator twice, and the function of `fold` also for earlier
//!   records of the same batch.
//! - For `Operator::on_record`, it undoes what was emitted, but **not** the changes of `self`. It
//!   calls only this operator twice.
//! - For the function of a sink, it undoes the bytes that were written, and calls only this
//!   function twice.
//! - For `Process::on_event_timer` and `on_wall_timer`, it undoes state, timers and what was
//!   emitted. The timer is dropped.
//!
//! So a function with side effects of its own can see a record twice. The function of `key_by` is
//! called several times for each record in any case.
//!
//! A panic in one of the other methods of `Operator` ends the task, since no record caused it. A
//! program that is built with `panic = "abort"` is refused at its start.

mod app;
mod ask;
mod builder;
mod chain;
mod checks;
mod combined;
mod corrections;
mod early;
mod error;
mod event_time;
mod expiring;
mod first_snapshot;
mod foreign;
mod join;
mod keyed;
mod low_level;
mod model;
mod sequential;
mod session;
mod stand_ins;
mod stream;
mod table;
#[cfg(test)]
mod tests;
mod total;
mod window;
mod zones;

pub use crate::dataplane::flow::operators::total::Amount;
pub use app::{
    App, Content, Job, RecordType, Settings, SinkAdmin, SinkInfo, SourceAdmin, SourceInfo,
};
pub use ask::AboutStream;
pub use builder::JobError;
pub use chain::{Flow, FromInput};
pub use expiring::ExpiringStream;
pub use foreign::{DeletingStream, ForeignStream};
pub use join::{AsOf, EitherStream, JoinedStream, Within};
pub use keyed::KeyedStream;
pub use low_level::{GraphBuilder, Node};
pub use model::{Model, ModelAggregate, ModelKey, ModelNode, ModelOp, ModelScan, ModelStep};
pub use session::{Records, Session, SessionStream};
pub use stand_ins::{Replacer, SinkStandIn, SourceStandIn};
pub use stream::Stream;
pub use table::TableStream;
pub use window::{Sliding, TimeWindows, Tumbling, WindowKind, WindowedStream};
pub use zones::{Days, LocalTime, Months, UnknownZone, Weeks, zones_version};
