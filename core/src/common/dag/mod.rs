//! The graph of a job: its data, its checks, its drawing, its parallelism, the differences between
//! two graphs, and the part of a job that a new version replaces.

pub mod diff;
pub mod explain;
pub mod graph;
pub mod part;
pub mod scale;
pub mod validate;

pub use diff::diff;
pub use explain::{explain_dot, explain_text};
#[cfg(test)]
pub(crate) use graph::Cycle;
pub use graph::{Edge, Graph, Kind, Partitioner, Port, Processor};
pub(crate) use graph::{LATE_OUTPUT, TABLE_INPUT};
pub use part::{PartError, part};
pub(crate) use scale::ScaleError;
pub use scale::{fit_to_range, scale};
pub(crate) use validate::GraphError;
pub use validate::{GraphWarning, validate, warnings};

#[cfg(test)]
mod tests;
