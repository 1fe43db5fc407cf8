//! Receipts tell a staged file that was published from one that was lost.
//!
//! A reader may take a file as soon as it is visible, so afterwards neither of its names exists.
//! That is also how it looks if somebody has removed the staged file, or replaced its disk. So a
//! driver leaves a receipt in `.staged` before it renames a *pending* file. The sink removes the
//! receipt when no retained epoch names the file any more.
//!
//! The name says that a file is pending, because `IoRequest::Publish` cannot get another field.
//! The releases have staged other names, and have left no receipts.

use gear_core::effect::IoError;

use super::local::damaged;

/// How the name of a pending file ends.
const PENDING: &str = ".pending";
/// How the name of a receipt begins.
const RECEIPT: &str = "receipt.";

/// The name under which to stage a file.
pub(crate) fn pending(staged: String) -> String {
    staged + PENDING
}

/// The receipt of a file; `None` unless it is pending.
pub(crate) fn receipt_of(staged: &str) -> Option<String> {
    staged.strip_suffix(PENDING).filter(|it| it.contains("/.staged/")).map(receipt)
}

/// The receipt for what has this path in `.staged`.
pub(crate) fn receipt(staged: &str) -> String {
    let (folder, name) = staged.rsplit_once('/').unwrap_or((".", staged));
    format!("{folder}/{RECEIPT}{name}")
}

/// What a receipt is for; `None` for another file.
pub(crate) fn subject_of(path: &str) -> Option<String> {
    let (folder, name) = path.rsplit_once('/')?;
    Some(format!("{folder}/{}", name.strip_prefix(RECEIPT)?))
}

/// The path of a pending file or of its receipt, without what [`pending`] and [`receipt`] add.
pub(crate) fn plain(path: &str) -> String {
    subject_of(path).unwrap_or_else(|| path.strip_suffix(PENDING).unwrap_or(path).to_owned())
}

/// The error of a pending file that is gone, and has no receipt.
pub(crate) fn lost(staged: &str, receipt: &str) -> IoError {
    let reason = format!(
        "the file has committed output and is gone, but the job has not made it visible (to go on \
         without it, create the file `{receipt}`)"
    );
    damaged(staged, reason)
}
