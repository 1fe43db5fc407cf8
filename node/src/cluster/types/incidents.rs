//! What has happened to apps and nodes.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// What has happened lately, as far as the nodes remember it: each one forgets everything when it
/// restarts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Incidents {
    /// The incidents, the newest first; at most 1,000.
    pub incidents: Vec<Incident>,
    /// The nodes that did not answer, each with the reason.
    pub missing: Vec<String>,
}

/// Something that has happened.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Incident {
    /// When, in seconds since 1970.
    pub at: f64,
    /// What kind of incident it is.
    pub kind: IncidentKind,
    /// The node on which it happened; for an action, the node that got the request.
    pub node: String,
    /// The address of that node; missing if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The app; null if it is not about one.
    pub app: Option<u64>,
    /// The process that has ended.
    pub process: Option<String>,
    /// Who did it: the name of a token, or `anybody` if none was needed.
    pub by: Option<String>,
    /// What happened, or why.
    pub text: String,
    /// True if a process has ended as planned: with its app, or because its work has moved.
    pub planned: bool,
}

/// The kind of an incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IncidentKind {
    /// A process of an app has ended.
    Exit,
    /// Tasks were rolled back to the last committed epoch.
    RollBack,
    /// A user has changed something.
    Action,
    /// A master became the leader.
    Leader,
    /// An app with a range of executors has decided about its size.
    Autoscaling,
    /// A kind that this version does not know.
    #[default]
    #[serde(other)]
    Unknown,
}

/// Which incidents to return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct IncidentsQuery {
    /// The number or name of an app; by default the incidents of all apps and nodes.
    #[serde(default)]
    pub app: Option<String>,
}
