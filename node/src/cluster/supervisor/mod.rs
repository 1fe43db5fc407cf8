//! How a worker launches the processes of jobs, watches them, and ends them.

pub(crate) mod ask;
pub(super) mod cgroups;
mod children;
mod environment;
mod store;
mod table;

pub(crate) use ask::{check_input, input_files, misfits, output_obstacle, streams};
pub(crate) use children::{ChildConfig, Children};
pub(crate) use environment::pass_variables;
pub(crate) use store::FoundStore;
pub(crate) use table::{ChildState, ChildTable};
