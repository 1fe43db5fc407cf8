//! A cluster: its masters and workers, and the processes that are made of the machines of an app.

pub mod change;
pub mod crdt;
pub mod host;
pub mod master;
pub mod worker;
