//! Tests of the file source.

mod order;
mod probe;
pub(crate) mod reading;
mod scale;
