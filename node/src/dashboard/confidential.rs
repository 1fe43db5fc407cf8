//! Texts that can quote records, such as the reason of a failure, or the end of a log.
//!
//! Many answers of REST have them. So each such field is marked where it is declared, with
//! `#[serde(serialize_with = "confidential::text")]`, and no endpoint has to think of it.

use serde::{Serialize as _, Serializer};

/// What the role `viewer` gets in the place of such a text.
const HIDDEN: &str = "only the role `operator` sees the reason, because it can quote records";

tokio::task_local! {
    /// True while an answer for the role `viewer` is made.
    pub(crate) static IS_HIDDEN: bool;
}

fn shown(text: &str) -> &str {
    if IS_HIDDEN.try_get() == Ok(true) && !text.is_empty() { HIDDEN } else { text }
}

pub(crate) fn text<S: Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
    shown(text).serialize(to)
}

#[cfg(feature = "server")]
pub(crate) fn optional<S: Serializer>(text: &Option<String>, to: S) -> Result<S::Ok, S::Error> {
    text.as_deref().map(shown).serialize(to)
}

/// Hides a text in a field that can also have harmless ones.
#[cfg(feature = "server")]
pub(crate) fn hide(text: &mut String) {
    *text = shown(text).to_owned();
}
