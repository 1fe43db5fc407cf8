//! Endpoints of the cluster and its nodes.

pub(super) mod checkpoints;
pub(super) mod checkup;
pub(super) mod cluster;
pub(super) mod events;
pub(super) mod folders;
pub(super) mod health;
pub(super) mod incidents;
pub(super) mod metrics;
mod mounts;
pub(super) mod processes;
pub(super) mod voters;
