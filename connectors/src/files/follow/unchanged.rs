//! Makes sure that a saved position still belongs to the file that has its name.

use gear_core::api::{FileInfo, Files};

use crate::files::text::cursor::Cursor;
use crate::files::text::error::ReadError;
use crate::fs::capabilities;
use crate::fs::identity::is_of_restored;

/// Rejects a file that is not the one of the saved position. Without a saved identity, the
/// first file seen is the right one. `end` is that of a partition which is not followed.
pub(crate) fn check(
    cursor: &mut Cursor,
    info: &FileInfo,
    end: Option<u64>,
    files: &mut dyn Files,
) -> Result<(), ReadError> {
    let (path, len, is_known) = (&cursor.path, info.len, cursor.identity.is_some());
    // A local path can be another file on another node, which may be the right one.
    let changed = |reason, is_seen| {
        if is_seen || capabilities(path).is_remote {
            ReadError::Final(reason)
        } else {
            ReadError::Failed(reason)
        }
    };
    if cursor.identity.is_some_and(|saved| !is_of_restored(saved, info, files)) {
        let reason = format!(
            "{path} was replaced by another file, and the job has read the old one only up to \
             byte {}; put the old file back under this name, or start over with --fresh",
            cursor.offset
        );
        return Err(changed(reason, cursor.is_seen));
    }
    // A file that is not followed must not change at all, so its version counts too if its
    // identity is made from its path.
    let has_version = end.is_some() && !capabilities(&info.path).keeps_identity;
    cursor.identity = Some(if has_version { info.identity ^ info.version } else { info.identity });
    // An offset in decoded text says nothing about the length of the file.
    let offset = if cursor.is_coded { 0 } else { cursor.offset };
    let known = end.unwrap_or(0).max(offset);
    if len < known {
        let reason = format!(
            "{path} shrank to {len} bytes: it had at least {known} before; restore its \
             content, or start over with --fresh"
        );
        return Err(changed(reason, is_known));
    }
    cursor.is_seen = true;
    Ok(())
}
