//! Chains: operators without state that are fused into one loop.
//!
//! A [`segment`] runs the records of a batch through the [`stages`] of a chain, and its [`tail`]
//! puts them into the outputs. [`push`] is how each part passes a record to the next.

pub mod lookup;
pub mod push;
pub mod segment;
pub mod stages;
pub mod tail;
