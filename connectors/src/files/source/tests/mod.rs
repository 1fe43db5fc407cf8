//! Tests of the file source.

mod imports;
mod order;
mod probe;
pub(crate) mod reading;
mod scale;
