//! Reads a key group, or one key, of a state in an LSM tree.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::mem::take;

use crate::flow::state::entries::{Entry, Stored};
use crate::flow::state::lsm::{Found, Outside};
use crate::flow::state::{SnapshotReader, hashes_of_key};
use crate::request::Ranges;

/// About how much is read around a key that has no entry.
const SAMPLE_BYTES: u64 = 16 << 10;

/// The sorted runs of a task.
pub(super) struct LsmLookup {
    manifest: Vec<u8>,
    /// The bytes of its SST files for each key group.
    group_bytes: u64,
    pass: Option<Outside>,
    /// The pass reads the neighbours of a key.
    samples: bool,
    /// The entries of the last pass.
    pub(super) found: Vec<Entry>,
    pub(super) found_bytes: u64,
}

impl core::fmt::Debug for LsmLookup {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("LsmLookup").field("found", &self.found.len()).finish_non_exhaustive()
    }
}

/// The lowest and the highest hash of a key group.
fn hashes_of(group: u32, key_groups: u32) -> (u64, u64) {
    let first = |group: u32| (u128::from(group) << 64).div_ceil(key_groups.into());
    (first(group) as u64, (first(group + 1) - 1) as u64)
}

impl LsmLookup {
    /// Checks a manifest. Also returns what it says about its state.
    pub(super) fn open(
        manifest: Vec<u8>,
        group_bytes: u64,
    ) -> Result<(Self, Option<Stored>), String> {
        let types = |it: Outside| SnapshotReader::open(it.snapshot()).map(|it| Stored::of(&it));
        let stored = Outside::open(&manifest, 0, 0).and_then(types).map_err(|it| it.to_string())?;
        let (pass, found) = (None, Vec::new());
        Ok((Self { manifest, group_bytes, pass, samples: false, found, found_bytes: 0 }, stored))
    }

    fn begin(&mut self, (first, last): (u64, u64)) {
        // The manifest has been checked.
        self.pass = Outside::open(&self.manifest, first, last).ok();
        (self.found, self.found_bytes) = (Vec::new(), 0);
    }

    /// What has to be read next for a group, or only for a hash in it. None once all is found.
    pub(super) fn request(
        &mut self,
        (group, key_groups): (u32, u32),
        hash: Option<u64>,
    ) -> Option<Ranges> {
        let (first, last) = hashes_of(group, key_groups);
        if self.pass.is_none() {
            self.begin(hash.map_or((first, last), |hash| hashes_of_key(hash, key_groups)));
        }
        loop {
            if let Some(ranges) = self.pass.as_mut().and_then(Outside::request) {
                return Some(ranges);
            }
            let was_sample = take(&mut self.samples);
            self.pass = None;
            // A key may be missing because the job hashes it in another way. Its neighbours tell.
            let hash = hash.filter(|_| self.found.is_empty() && !was_sample)?;
            let reach = (last - first) / (2 * self.group_bytes / SAMPLE_BYTES).max(1);
            let around = (hash.saturating_sub(reach), hash.saturating_add(reach));
            self.begin((around.0.max(first), around.1.min(last)));
            self.samples = true;
        }
    }

    /// Takes the bytes of the last request.
    pub(super) fn answer(&mut self, bytes: Vec<u8>) -> Result<(), String> {
        let Some(pass) = &mut self.pass else { return Ok(()) };
        for Found { is_timer, key, values } in pass.answer(bytes)? {
            let entry = Entry { is_timer, key, value: values.concat() };
            self.found_bytes += (size_of::<Entry>() + entry.key.len() + entry.value.len()) as u64;
            self.found.push(entry);
        }
        Ok(())
    }
}
