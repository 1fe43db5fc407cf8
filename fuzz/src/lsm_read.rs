//! The manifest and the SST files of a state in an LSM tree. The input has the length of the
//! manifest as u16, the manifest, and then all SST files in the order in which they are first read.

use std::collections::BTreeMap;

use gear_core::dataplane::flow::state::lsm::ExternalReader;

/// A hostile index can make each read cover a single hash.
const READS_MAX: usize = 1_000;

/// Reads all entries. Under the fuzzer, the checksums of blocks count as right.
pub fn run(bytes: &[u8]) {
    let Some((len, rest)) = bytes.split_first_chunk() else { return };
    let Some((manifest, mut files)) = rest.split_at_checked(u16::from_le_bytes(*len).into()) else {
        return;
    };
    let Ok(mut outside) = ExternalReader::open(manifest, 0, u64::MAX) else { return };
    let mut objects = BTreeMap::new();
    for _ in 0..READS_MAX {
        let Some(request) = outside.request() else { return };
        let mut reply = Vec::new();
        for object in request.objects {
            let take = || files.split_off(..object.len as usize).unwrap_or_default();
            let content: &[u8] = objects.entry(object.name).or_insert_with(take);
            let read = |it: std::ops::Range<u64>| content.get(it.start as usize..it.end as usize);
            object.ranges.into_iter().filter_map(read).for_each(|it| reply.extend_from_slice(it));
        }
        if let Err(error) = outside.answer(reply) {
            return assert!(!error.is_empty());
        }
    }
}
