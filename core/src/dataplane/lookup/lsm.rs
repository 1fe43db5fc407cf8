//! Reads a key group, or one key, of a state in an LSM tree.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::mem::take;

use crate::dataplane::flow::state::entries::{Entry, Stored};
use crate::dataplane::flow::state::lsm::{ExternalEntry, ExternalReader};
use crate::dataplane::flow::state::pages::TAIL;
use crate::dataplane::flow::state::{SnapshotReader, hashes_of_key};
use crate::request::Ranges;

/// About how much is read around a key that has no entry.
const SAMPLE_BYTES: u64 = 16 << 10;

/// The sorted runs of a task.
pub(super) struct LsmLookup {
    manifest: Vec<u8>,
    /// The bytes of its SST files for each key group.
    group_bytes: u64,
    pass: Option<ExternalReader>,
    /// The pass reads the neighbours of a key.
    samples: bool,
    /// What the pass has found of large entries, without their last parts.
    parts: Vec<ExternalEntry>,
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
        let types =
            |it: ExternalReader| SnapshotReader::open(it.snapshot()).map(|it| Stored::of(&it));
        let stored =
            ExternalReader::open(&manifest, 0, 0).and_then(types).map_err(|it| it.to_string())?;
        let (pass, found) = (None, Vec::new());
        Ok((
            Self {
                manifest,
                group_bytes,
                pass,
                samples: false,
                parts: Vec::new(),
                found,
                found_bytes: 0,
            },
            stored,
        ))
    }

    fn begin(&mut self, (first, last): (u64, u64)) {
        // The manifest has been checked.
        self.pass = ExternalReader::open(&self.manifest, first, last).ok();
        (self.found, self.found_bytes) = (Vec::new(), 0);
    }

    /// What has to be read next for a group, or only for a hash in it. None once all is found.
    pub(super) fn request(
        &mut self,
        group: u32,
        key_groups: u32,
        hash: Option<u64>,
    ) -> Option<Ranges> {
        let (first, last) = hashes_of(group, key_groups);
        if self.pass.is_none() {
            self.begin(hash.map_or((first, last), |hash| hashes_of_key(hash, key_groups)));
        }
        loop {
            if let Some(ranges) = self.pass.as_mut().and_then(ExternalReader::request) {
                return Some(ranges);
            }
            self.join_parts();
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
        for found in pass.answer(bytes)? {
            let values: usize = found.values.iter().map(Vec::len).sum();
            self.found_bytes += (size_of::<Entry>() + found.key.len() + values) as u64;
            if found.part == TAIL { self.found.push(entry(found)) } else { self.parts.push(found) }
        }
        Ok(())
    }

    /// Puts the parts of each large entry in front of its last one.
    fn join_parts(&mut self) {
        self.parts.sort_by(|one, next| (&one.key, one.part).cmp(&(&next.key, next.part)));
        let (parts, siblings): (Vec<_>, _) = self.parts.drain(..).partition(|it| it.is_continued);
        for Entry { key, value, .. } in self.found.iter_mut().filter(|it| !it.is_timer) {
            let own = parts[parts.partition_point(|it| it.key < *key)..].iter();
            let earlier = own.take_while(|it| it.key == *key).flat_map(|it| &it.values);
            value.splice(..0, earlier.flatten().copied());
        }
        self.found.splice(..0, siblings.into_iter().map(entry));
        // The entries of a split map lie in the order of their hashes.
        self.found.sort_by(|one, next| (one.is_timer, &one.key).cmp(&(next.is_timer, &next.key)));
    }
}

fn entry(ExternalEntry { is_timer, key, values, .. }: ExternalEntry) -> Entry {
    Entry { is_timer, key, value: values.concat() }
}
