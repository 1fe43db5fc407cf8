//! Endpoints that change an app while it runs: updates, rollbacks, and another parallelism.

pub(super) mod apply;
pub(super) mod autoscaling;
pub(super) mod part;
mod pause;
mod planning;
pub(super) mod preview;
pub(super) mod rollback;
pub(super) mod scaling;
pub(super) mod versions;
