//! What tells a file apart from others, also on another machine.
//!
//! The source asks its driver for portable identities. One has three parts, from first to last:
//!
//! - The inode.
//! - A hash of the creation time, because inodes are soon reused, and whether that time is known.
//!   One machine may know it for a file and another one not: the NFS client of Linux tells it since
//!   version 6.17. So times count only if both are known.
//! - The file system's number, because two file systems can have the same inodes. But a file system
//!   can have another number on another machine, or after a restart. So these bits count only
//!   between files that one machine sees at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use gear_core::api::{FileInfo, Files};

use crate::common::random::mix;
use crate::fs::capabilities;

/// The bits of the file system's number. A machine counts its mounts, so these are different.
const FILE_SYSTEM: u64 = 0xfff;
/// The bit which says that the creation time is known.
const HAS_TIME: u64 = FILE_SYSTEM + 1;
/// The bits of the inode.
const INODE: u64 = u64::MAX << 33;

/// The identity of a file. `created` is in nanoseconds since 1970, and 0 if it is not known.
pub(crate) fn of_inode(inode: u64, created: u64, file_system: u64) -> u64 {
    // Inodes that differ only in as many last bits as there is room for get different bits here.
    let bits = (inode ^ mix(inode >> INODE.count_ones())) << INODE.trailing_zeros();
    // The lowest identities are those of missing files.
    let bits = if bits == 0 { INODE } else { bits };
    // Without a time, these bits still tell large inodes apart.
    let time = mix(mix(inode) ^ created) & !(INODE | HAS_TIME);
    identity(bits | time | if created == 0 { 0 } else { HAS_TIME }, file_system)
}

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

/// The identities of all files with the same inode.
const fn with_inode(identity: u64) -> RangeInclusive<u64> {
    RangeInclusive::new(identity & INODE, identity | !INODE)
}

/// True if two machines can have these identities for one file.
pub(crate) fn is_same(one: u64, other: u64) -> bool {
    let has_one_time = (one ^ other) & HAS_TIME != 0;
    elsewhere(one).contains(&other)
        || has_one_time && one & INODE != 0 && with_inode(one).contains(&other)
}

/// The keys that another machine can have for the file with this identity.
pub(crate) fn same_in<V>(known: &BTreeMap<u64, V>, identity: u64) -> impl Iterator<Item = u64> {
    let keys = known.range(with_inode(identity)).map(|(key, _)| *key);
    keys.filter(move |key| is_same(*key, identity))
}

/// The identity of the file in positions that the first release of Gear wrote.
pub(crate) const fn earlier(file: &FileInfo) -> u64 {
    file.identity ^ file.version
}

/// True if a position with this identity is one in this file.
pub(crate) fn is_of(saved: u64, file: &FileInfo) -> bool {
    // An identity that is made from the path is the same on every machine.
    let is_present = if capabilities(&file.path).keeps_identity {
        is_same(saved, file.identity)
    } else {
        saved == file.identity
    };
    is_present || saved == earlier(file)
}

/// As [`is_of`], for a position that any release may have written. This can cost a request.
pub(crate) fn is_of_restored(saved: u64, file: &FileInfo, files: &mut dyn Files) -> bool {
    is_of(saved, file)
        || files.earlier_identities(file).iter().any(|it| elsewhere(saved).contains(it))
}

/// True if one of these positions is in a file that keeps its identity when it is renamed.
pub(crate) fn is_among(saved: &BTreeSet<u64>, file: &FileInfo) -> bool {
    let mut alike = saved.range(with_inode(file.identity));
    saved.contains(&earlier(file)) || alike.any(|saved| is_same(*saved, file.identity))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creation_times_count_only_if_both_are_known() {
        for inode in [0, 2, 1 << 31, u64::MAX - 7] {
            let (known, unknown) = (of_inode(inode, 1_000, 3), of_inode(inode, 0, 4));
            assert!(is_same(known, unknown) && is_same(unknown, known), "{inode}");
            assert!(!is_same(known, of_inode(inode, 1_001, 3)), "{inode} is used again");
            for created in [0, 1_000] {
                let other = of_inode(inode + 1, created, 3);
                assert!(!is_same(known, other) && !is_same(unknown, other), "{inode}");
            }
            assert!(unknown >= crate::files::follow::discovery::IDENTITY_MIN);
        }
    }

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
