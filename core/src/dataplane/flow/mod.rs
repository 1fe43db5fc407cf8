//! The data plane: closed loops over batches of records.
//!
//! A task drives one [`logic`]: a source, a sink, or one of the [`operators`], which keep their
//! keys in [`state`]. Its records run through a [`chain`] into the task's [`outputs`].

pub mod chain;
pub mod logic;
pub mod operators;
pub mod outputs;
pub mod state;

pub use crate::protocol::batch;
