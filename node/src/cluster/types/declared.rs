//! Apps that are declared.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ChangePreview, SubmitRequest, Submitted};
use crate::job::process::InputCheck;

/// An app as it is to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApplyRequest {
    /// The app. Its field `from` counts only if the cluster has no app of its name.
    pub(crate) app: SubmitRequest,
    /// The number or name of an app that has ended. If the cluster has no app of this one's name,
    /// it continues from the state of that app.
    #[serde(default)]
    pub(crate) continues: Option<String>,
    /// True to say only what would be done.
    #[serde(default)]
    pub(crate) dry_run: bool,
}

/// What a declaration leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ApplyAction {
    /// The app is new.
    Submit,
    /// The app had ended, and continues from its state.
    Resume,
    /// Another version replaces the app.
    Update,
    /// The same, but only the numbers of tasks or executors differ.
    Scale,
    /// The app is as declared.
    Nothing,
    /// Another change is in progress: repeat the request.
    Wait,
}

/// What was done about a declaration, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Applied {
    /// What was done.
    pub(crate) action: ApplyAction,
    /// In what the declaration differs from the version before.
    pub(crate) differences: Vec<String>,
    /// The app that runs from now on. In a dry run it is the present one, or has the number 0.
    pub(crate) app: Submitted,
    /// Whether the input is still the one that the app has read. Null unless it has finished.
    pub(crate) input: Option<InputCheck>,
    /// What another version would do; only in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) preview: Option<ChangePreview>,
}
