//! From the bytes of a file to its records: compression, encodings, lines, and headers.

mod decode;
pub(super) mod decoded;
pub(crate) mod header;
pub(super) mod kind;
pub(crate) mod layout;
pub(crate) mod lines;
pub(crate) mod records;
pub(crate) mod stream;
#[cfg(test)]
pub(super) mod tests;
mod utf8;
pub(super) mod warnings;
