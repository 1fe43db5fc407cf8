//! What tells a file apart from others, also on another machine.
//!
//! An identity is a hash of the file's inode and creation time. Its last bits are those of the
//! file system's number: two file systems can have the same inodes, and NFS does not always tell
//! when a file was created. But a file system can have another number on another machine, or after
//! a restart. So these bits count only between files that one machine sees at the same time.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use gear_core::api::FileInfo;

use crate::hdfs::is_hdfs;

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
    // On HDFS, an identity is the same everywhere.
    let is_same = if is_hdfs(&file.path) {
        saved == file.identity
    } else {
        elsewhere(file.identity).contains(&saved)
    };
    is_same || saved == earlier(file)
}

/// True if one of these positions is in a file, which is not on HDFS.
pub(crate) fn is_among(saved: &BTreeSet<u64>, file: &FileInfo) -> bool {
    saved.contains(&earlier(file)) || saved.range(elsewhere(file.identity)).next().is_some()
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
