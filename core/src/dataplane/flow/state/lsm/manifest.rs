//! The manifest: the last object of a snapshot in an LSM tree. It says which SST files count for
//! which hashes.
//!
//! It has the magic "GSNP", the version as u16, and one block with a [`Manifest`] in postcard's
//! format.

use alloc::vec::Vec;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use super::entry::{ByClock, put_block, take_block};
use super::sst::SstInfo;
use super::{HashRange, LsmTree, SortedRun};
use crate::common::collect::CollectMap;
use crate::dataplane::flow::state::SnapshotError;
use crate::dataplane::flow::state::lsm::lazy_expiry::ExpiryHistory;

/// The format of SST files and manifests. No release wrote the formats before it.
pub const LSM_VERSION: u16 = 5;
/// The format of a manifest whose SST files may have the pages of large keys.
pub const PAGES_VERSION: u16 = 6;
/// With entries that share their keys, a manifest's format is this much higher.
const SHARED_KEYS: u16 = 2;
/// Each format of manifests. The number tells a reader which features the SST files have.
pub const LSM_FORMATS: [u16; 4] =
    [LSM_VERSION, PAGES_VERSION, LSM_VERSION + SHARED_KEYS, PAGES_VERSION + SHARED_KEYS];
/// What SST files begin with.
pub(super) const HEADER: [u8; 6] = header(false, false);

const fn header(has_pages: bool, shares_keys: bool) -> [u8; 6] {
    let version = if has_pages { PAGES_VERSION } else { LSM_VERSION };
    [b'G', b'S', b'N', b'P', (version + if shares_keys { SHARED_KEYS } else { 0 }) as u8, 0]
}

/// What [`header`] has got for an object that begins like this.
fn features(beginning: &[u8]) -> Option<(bool, bool)> {
    let all = [(false, false), (true, false), (false, true), (true, true)];
    all.into_iter().find(|(pages, keys)| beginning.starts_with(&header(*pages, *keys)))
}

/// True if an object of a chain that begins like this is an SST file or a manifest.
#[must_use]
pub fn is_lsm(beginning: &[u8]) -> bool {
    features(beginning).is_some()
}

/// True if this is the name of an SST file of a large state. SST files are read in
/// [ranges](crate::request::Ranges); the last object of their chain says which of them count.
#[must_use]
pub fn is_sst_file(name: &str) -> bool {
    let last = name.strip_prefix("state/").and_then(|name| name.rsplit_once('/'));
    let epoch = last.and_then(|(_, last)| last.split_once("-e"));
    epoch.is_some_and(|(_, epoch)| epoch.contains('-'))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// A snapshot whose keyed tables are empty: it has their types, and all else that the operator
    /// saves.
    #[serde(with = "serde_bytes")]
    pub(crate) snapshot: Vec<u8>,
    /// The key groups of the task that wrote it.
    pub(crate) groups: Range<u32>,
    /// The timer entries up to these times have run.
    pub(crate) done: ByClock<i64>,
    files: Vec<SstInfo>,
    /// The oldest first. A span names its SST file by its index in `files`.
    runs: Vec<Vec<HashRange>>,
    /// Only for a task whose keys expire lazily.
    pub(crate) history: Option<ExpiryHistory>,
    /// The header says these.
    #[serde(skip)]
    pub(crate) has_pages: bool,
    #[serde(skip)]
    shares_keys: bool,
}

impl Manifest {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let malformed = |what| SnapshotError::Malformed { at: HEADER.len(), what };
        let (has_pages, shares_keys) = features(bytes).ok_or(SnapshotError::NotASnapshot)?;
        let mut rest = &bytes[HEADER.len()..];
        let block = take_block(&mut rest).filter(|_| rest.is_empty());
        let block = block.ok_or(malformed("its list of SST files is damaged"))?;
        let manifest = postcard::from_bytes(block).ok().filter(Self::is_consistent);
        let manifest = manifest.ok_or(malformed("its list of SST files contradicts itself"))?;
        Ok(Self { has_pages, shares_keys, ..manifest })
    }

    fn is_consistent(&self) -> bool {
        let is_in_sst = |span: &HashRange| {
            let hashes = self.files.get(span.file).map(|file| file.hashes);
            hashes.is_some_and(|(first, last)| [first, span.first, span.last, last].is_sorted())
        };
        let is_sorted =
            |spans: &Vec<HashRange>| spans.is_sorted_by(|one, next| one.last < next.first);
        self.files.iter().all(|file| file.filter < file.index && file.index < file.object.len)
            && self.runs.iter().all(is_sorted)
            && self.runs.iter().flatten().all(is_in_sst)
    }
}

impl LsmTree {
    /// The manifest of the present sorted runs.
    pub(crate) fn encode_manifest(
        &self,
        groups: Range<u32>,
        snapshot: Vec<u8>,
        done: ByClock<i64>,
        history: Option<ExpiryHistory>,
    ) -> Vec<u8> {
        let (mut files, mut indexes) = (Vec::new(), Vec::new());
        for file in &self.files {
            indexes.push(files.len());
            files.extend(file.as_ref().map(|file| SstInfo::clone(&file.info)));
        }
        let spans = |run: &SortedRun| {
            run.spans.iter().map(|span| HashRange { file: indexes[span.file], ..*span }).collect()
        };
        let runs = self.runs.iter().map(spans).collect();
        let Self { has_pages, shares_keys, .. } = *self;
        let manifest =
            Manifest { snapshot, groups, done, files, runs, history, has_pages, shares_keys };
        let mut bytes = header(has_pages, shares_keys).to_vec();
        put_block(&postcard::to_vec(&manifest).expect("invariant: it has only lists"), &mut bytes);
        bytes
    }

    /// Adds what a manifest has of the hashes from `first` to `last`. The manifests of one epoch
    /// have different hashes, so their sorted runs can be put together in any way that keeps their
    /// order.
    pub(crate) fn restore(&mut self, manifest: Manifest, (first, last): (u64, u64)) {
        self.shares_keys |= manifest.shares_keys;
        // Tasks share SST files after scaling, so two manifests can name the same one.
        let known = self.files.iter().enumerate();
        let known =
            known.filter_map(|(slot, it)| Some((it.as_ref()?.info.object.name.clone(), slot)));
        let known = known.collect_map();
        let slots = manifest.files.into_iter().map(|info| match known.get(&info.object.name) {
            Some(slot) => *slot,
            None => self.insert(info),
        });
        let slots: Vec<usize> = slots.collect();
        for (index, spans) in manifest.runs.into_iter().enumerate() {
            if index == self.runs.len() {
                let id = self.new_run();
                self.runs.push(SortedRun::new(id));
            }
            let own = spans.into_iter().filter(|span| span.first <= last && first <= span.last);
            let spans = &mut self.runs[index].spans;
            spans.extend(own.map(|span| HashRange {
                file: slots[span.file],
                first: span.first.max(first),
                last: span.last.min(last),
            }));
            spans.sort_by_key(|span| span.first);
        }
    }

    /// Lets each SST file count for all of its hashes from `first` to `last`: a seeded bug.
    pub(crate) fn widen_spans(&mut self, (first, last): (u64, u64)) {
        for span in self.runs.iter_mut().flat_map(|run| &mut run.spans) {
            let hashes = self.files[span.file].as_ref().map_or((first, last), |it| it.info.hashes);
            (span.first, span.last) = (hashes.0.max(first), hashes.1.min(last));
        }
        for run in &mut self.runs {
            run.spans.dedup_by(|next, one| next.first <= one.last);
        }
    }
}
