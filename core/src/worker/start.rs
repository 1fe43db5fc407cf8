//! What an app master does if it cannot look at the input of its app.

use crate::control::ReasonKind;
use crate::effect::{IoErrorKind, StoreReply};
use crate::id::AppTerm;
use crate::master::duties::TERMS_PER_APP;

/// The kind of reason with which the app master of this term exits, so that the masters start
/// another one. None if it ends the app instead. `list_log` lists the commit log, if that matters.
#[must_use]
pub fn exit_without_input(
    term: AppTerm,
    error: IoErrorKind,
    list_log: impl FnOnce() -> StoreReply,
) -> Option<ReasonKind> {
    // The first app master may miss the input because of its node. The next one runs elsewhere.
    let is_first = term.0 % TERMS_PER_APP <= 1;
    let is_final = matches!(error, IoErrorKind::NotFound | IoErrorKind::Denied);
    // Each app master that finds the input writes to the log. After that, a mount may be lost.
    let is_new = || matches!(list_log(), StoreReply::Names(names) if names.is_empty());
    // A login or a right can come back.
    let kind = if error == IoErrorKind::NotFound { ReasonKind::Other } else { ReasonKind::Outage };
    (is_first || !is_final || !is_new()).then_some(kind)
}
