//! The data plane: the operators, the tasks that run them, their state and its checkpoints.

pub mod checkpoint;
pub mod executor;
pub mod flow;
pub mod lookup;
pub mod stand_in;
pub mod task;
