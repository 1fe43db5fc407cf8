//! Joins of two streams: within an interval or a window, as of a time, and by a foreign key.

pub(crate) mod as_of;
mod buffer;
pub(crate) mod foreign_key;
pub mod interval;
pub(crate) mod newest;
pub(crate) mod table;
