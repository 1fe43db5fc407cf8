//! File systems.

pub mod hdfs;
pub(crate) mod leftovers;
pub mod local;
pub mod model;
pub(crate) mod not_local;
mod stale_copies;
