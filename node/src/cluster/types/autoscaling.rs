//! Apps that have a range of executors.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The range in which an app scales itself.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AutoscaleRequest {
    /// The fewest executors.
    pub(crate) min: u32,
    /// The most executors.
    pub(crate) max: u32,
}

/// What the leader knows about autoscaling.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Autoscaling {
    /// The nodes that all apps want together; null while no worker has slots.
    pub(crate) nodes_wanted: Option<u32>,
    /// The running apps that have a range of executors.
    pub(crate) apps: Vec<AutoscaledApp>,
}

/// An app that has a range of executors.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct AutoscaledApp {
    /// Its number.
    pub(crate) app: u64,
    /// The fewest executors.
    pub(crate) min: u32,
    /// The most executors.
    pub(crate) max: u32,
    /// The executors that it wants now.
    pub(crate) wanted: u32,
    /// True while an operator holds it at its size.
    pub(crate) held: bool,
    /// The last decisions that the present leader has heard, the oldest first.
    pub(crate) decisions: Vec<ScalingDecision>,
}

/// A decision of the autoscaler.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ScalingDecision {
    /// When it was made, in seconds since 1970.
    pub(crate) at: f64,
    /// What was decided, and why.
    pub(crate) text: String,
}
