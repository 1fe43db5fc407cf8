//! From the bytes of a file to its records: compression, encodings, lines, and headers.

pub(crate) mod access;
pub(super) mod cursor;
pub(super) mod decode;
pub(crate) mod decoded;
pub(super) mod entry;
pub(crate) mod error;
pub(crate) mod header;
pub(super) mod kind;
pub(crate) mod layout;
pub(crate) mod lines;
pub(super) mod options;
pub(super) mod preallocated;
pub(crate) mod records;
pub(crate) mod rows;
#[cfg(test)]
pub(super) mod tests;
mod utf8;
pub(super) mod warnings;
