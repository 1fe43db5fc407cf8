//! Event time: how sources derive it from records, and how a task follows it over its channels.
//!
//! A watermark W is a promise: no record **earlier** than W follows, except late ones. A record at
//! W is in time. A window is complete when W reaches its end, which is not part of the window.

#[doc(hidden)]
pub mod far;
#[doc(hidden)]
pub mod inputs;
mod jumps;
mod machine;
mod strategy;
mod unit;
pub mod watermarks;

pub use far::FarRecord;
pub use inputs::InputClock;
pub(crate) use watermarks::{LAST, PartitionProbe};
pub use watermarks::{PartitionClocks, Strategy, WatermarkGenerator, Watermarks};
