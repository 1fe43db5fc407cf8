//! What the parts of an app and of a cluster tell each other, and how it travels as bytes.

pub mod batch;
pub mod control;
pub mod effect;
pub mod link;
pub mod message;
pub mod metrics;
pub mod pace;
pub mod tail;
pub mod wire;
