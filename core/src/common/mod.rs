//! What all parts of the engine share: ids, limits, the graph of a job, and small tools.

pub mod backoff;
pub mod collect;
pub mod dag;
pub mod escape;
pub mod fault;
pub mod id;
pub mod limits;
pub(crate) mod progress;
pub mod random;
pub mod request;
pub mod tally;
