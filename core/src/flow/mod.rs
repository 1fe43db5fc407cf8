//! The data plane: closed loops over batches of records.
//!
//! A task drives one [`logic`]: a source, a sink, or one of the [`operators`], which keep their
//! keys in [`state`]. Its records run through a [`chain`] into the task's [`outputs`].

pub mod chain;
pub mod logic;
pub mod operators;
pub mod outputs;
pub mod state;

pub use crate::batch;

// The paths that these modules had in earlier releases.
#[doc(hidden)]
pub use self::{
    chain::{push, segment, stages, tail},
    logic::{sink, source},
    operators::aggregate::{self, combined, mergeable as merging},
    operators::join::interval as join,
    operators::window::{self, gaps as session, triggers as early},
    operators::{low_level as operator, process},
    outputs::dead_letters as letters,
};
