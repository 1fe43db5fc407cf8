//! What tells a file apart from others, also on another machine.
//!
//! An identity is a hash of the file's inode and creation time. Its last bits are those of the
//! file system's number: two file systems can have the same inodes, and NFS does not always tell
//! when a file was created. But a file system can have another number on another machine, or after
//! a restart. So these bits count only between files that one machine sees at the same time.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use gear_core::api::FileInfo;

use crate::files::text::cursor::Cursor;
use crate::files::text::error::ReadError;
use crate::fs::capabilities;

/// The bits of the file system's number. A machine counts its mounts, so these are different.
const FILE_SYSTEM: u64 = 0xfff;

/// The identity of the file with this hash.
pub(crate) const fn identity(file: u64, file_system: u64) -> u64 {
    (file & !FILE_SYSTEM) | (file_system & FILE_SYSTEM)
}

/// The bits of the file system's number in an identity.
pub(crate) const fn file_system(identity: u64) -> u64 {
    identity & FILE_SYSTEM
}

/// The identities that a file can have, whatever number its file system has.
pub(crate) const fn elsewhere(identity: u64) -> RangeInclusive<u64> {
    RangeInclusive::new(identity & !FILE_SYSTEM, identity | FILE_SYSTEM)
}

/// The identity of the file in positions that earlier versions of Gear wrote.
pub(crate) const fn earlier(file: &FileInfo) -> u64 {
    file.identity ^ file.version
}

/// True if a position with this identity is one in this file.
pub(crate) fn is_of(saved: u64, file: &FileInfo) -> bool {
    // An identity that is made from the path is the same on every machine.
    let is_same = if !capabilities(&file.path).keeps_identity {
        saved == file.identity
    } else {
        elsewhere(file.identity).contains(&saved)
    };
    is_same || saved == earlier(file)
}

/// True if one of these positions is in a file that keeps its identity when it is renamed.
pub(crate) fn is_among(saved: &BTreeSet<u64>, file: &FileInfo) -> bool {
    saved.contains(&earlier(file)) || saved.range(elsewhere(file.identity)).next().is_some()
}

/// Rejects a file that is not the one of the saved position. Without a saved identity, the
/// first file seen is the right one. `end` is that of a partition which is not followed.
pub(crate) fn check(
    cursor: &mut Cursor,
    info: &FileInfo,
    end: Option<u64>,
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
    if cursor.identity.is_some_and(|saved| !is_of(saved, info)) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_known_whatever_number_its_file_system_has() {
        let file = |path: &str, hash, number| {
            let identity = identity(hash, number);
            FileInfo { path: path.to_owned(), len: 1, identity, version: identity ^ 77 }
        };
        let here = file("a", 0x1234_5678, 45);
        assert_eq!(here.identity, 0x1234_502d);
        assert!(is_of(file("a", 0x1234_5678, 46).identity, &here));
        assert!(is_of(77, &here), "an earlier version has saved it");
        assert!(!is_of(file("a", 0x1234_6678, 45).identity, &here));
        assert!(is_among(&BTreeSet::from([1, 0x1234_502e]), &here));
        assert!(!is_among(&BTreeSet::from([1, 0x1234_602d]), &here));
        let remote = file("hdfs://h:1/a", 0x1234_5678, 45);
        assert!(is_of(remote.identity, &remote) && !is_of(remote.identity ^ 1, &remote));
    }
}
