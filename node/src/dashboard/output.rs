//! The last records of a sink as JSON.
use gear_core::protocol::tail::TailRecord;
use serde::{Deserialize, Serialize};

use super::activity::moment;

/// The last records that have reached a sink. Their epoch may not have committed yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct SinkOutput {
    /// At most 20, the newest first.
    pub records: Vec<OutputRecord>,
}

/// A record that has reached a sink.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct OutputRecord {
    /// The index of the sink's task.
    pub task: u32,
    /// When the task got it, in microseconds since 1970.
    pub received_us: i64,
    /// Its event time, in microseconds since 1970; null if it has none.
    pub event_time_us: Option<i64>,
    /// The record, as its `Debug` shows it.
    pub text: String,
    /// True if the text is not the whole record.
    pub cut: bool,
}

impl From<Vec<TailRecord>> for SinkOutput {
    fn from(records: Vec<TailRecord>) -> Self {
        let records = records.into_iter().map(|it| OutputRecord {
            task: it.task,
            received_us: it.received.0,
            event_time_us: moment(it.at),
            text: it.text,
            cut: it.is_cut,
        });
        Self { records: records.collect() }
    }
}
