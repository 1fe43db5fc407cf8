//! The parts that are the same wherever an app runs: in threads, on a cluster, or in a simulator.

mod app;
mod checks;
pub mod command;
mod complaints;
mod control;
mod executor;
mod links;
mod lost;
mod names;
mod node;
pub mod process;
mod read_ahead;
mod requests;
mod sockets;
#[cfg(test)]
mod tests;
mod watchdog;

pub use app::{AppConfig, AppProcess};
pub use executor::{ExecutorConfig, ExecutorProcess};
pub use node::{NodeConfig, NodeProcess};
pub use read_ahead::ReadAhead;
pub use watchdog::PulseProcess;

pub use crate::common::fault::{Fault, Faults, NoFaults, Rare};
