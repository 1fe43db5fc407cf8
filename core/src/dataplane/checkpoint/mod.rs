#![doc = include_str!("ALGORITHM.md")]

pub mod coordinator;
pub mod history;
pub mod log;
mod pace;
pub mod plan;
pub mod quarantine;
pub(crate) mod read_out;
pub mod record;
pub mod recovery;
pub(crate) mod repeated_input;
pub(crate) mod requests;
pub mod retention;
pub mod savepoint;
mod unread;

pub use coordinator::Coordinator;
pub use log::{Log, LogError, LogEvent};
pub use quarantine::QuarantineIndex;
pub use record::{EpochRecord, Identity, Record, TaskKey};
pub(crate) use requests::LANES;
pub use retention::Retention;
