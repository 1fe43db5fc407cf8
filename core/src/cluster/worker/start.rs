//! What an app master does if it cannot look at the input of its app.

use core::fmt::Display;

use alloc::string::ToString as _;

use crate::common::limits::TERMS_PER_APP;
use crate::effect::{IoErrorKind, StoreReply};
use crate::id::AppTerm;
use crate::protocol::control::Reason;

/// The reason with which the app master of this term exits, so that the masters start
/// another one. None if it ends the app instead. `list_log` lists the commit log, if that matters.
#[must_use]
pub fn exit_without_input(
    term: AppTerm,
    error: IoErrorKind,
    text: &dyn Display,
    list_log: impl FnOnce() -> StoreReply,
) -> Option<Reason> {
    // The first app master may miss the input because of its node. The next one runs elsewhere.
    let is_first = term.0 % TERMS_PER_APP <= 1;
    let is_final = matches!(error, IoErrorKind::NotFound | IoErrorKind::Denied);
    // Each app master that finds the input writes to the log. After that, a mount may be lost.
    let is_new = || matches!(list_log(), StoreReply::Names(names) if names.is_empty());
    // A login or a right can come back.
    let may_pass = error != IoErrorKind::NotFound;
    let reason = if may_pass { Reason::outage(text) } else { text.to_string().into() };
    (is_first || !is_final || !is_new()).then_some(reason)
}
