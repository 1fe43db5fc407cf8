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

mod app;
mod ask;
mod builder;
mod chain;
mod combined;
mod early;
mod error;
mod expiring;
mod foreign;
mod join;
mod keyed;
mod low_level;
mod model;
mod sequential;
mod session;
mod stream;
mod table;
#[cfg(test)]
mod tests;
mod total;
mod window;
mod zones;

pub use crate::flow::operators::total::Amount;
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
pub use stream::Stream;
pub use table::TableStream;
pub use window::{Sliding, TimeWindows, Tumbling, WindowKind, WindowedStream};
pub use zones::{Days, LocalTime, Months, UnknownZone, Weeks, zones_version};
