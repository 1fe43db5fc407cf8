//! Tests of how the bytes of files become records.

pub(crate) mod decoded;
mod header;
mod records;
