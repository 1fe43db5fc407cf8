//! What the nodes of a cluster need and its jobs do not: all of the feature `server`.

pub(crate) mod api;
pub(crate) mod binaries;
mod checked_json;
pub mod cli;
pub(crate) mod client;
mod disk;
pub(crate) mod gossip;
mod logs;
pub(crate) mod metrics;
mod os;
#[cfg(test)]
mod reference_tests;
pub(crate) mod security;
pub(crate) mod server;
pub(crate) mod supervisor;
pub(crate) mod types;
mod version;
