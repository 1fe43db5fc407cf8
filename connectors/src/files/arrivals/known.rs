//! The files that have been found, as hashes of their paths and versions.
//!
//! Neither names nor times arrive in order, so only the whole set tells what is new. Each epoch
//! writes all of a position, so a large set moves to the source's state, which is incremental.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};

use gear_core::api::FileInfo;
use gear_core::dataplane::flow::state::SourceState;
use gear_core::time::Time;
use serde::{Deserialize, Serialize};

use super::{is_object, migrate};
use crate::common::random::mix;
use crate::common::versioned;
use crate::files::follow::discovery::GONE_FOR;
use crate::files::follow::facts::of_path;
use crate::fs::identity::earlier;

pub(super) const TAG: u8 = b'A';
const VERSION: u8 = 2;
pub(super) const WHAT: &str = "the list of the files that were read";
/// The first bits of a hash choose its chunk, which is the unit of storage.
const CHUNK_BITS: u32 = 10;
const ENTRY_BYTES: usize = 12;
/// Up to this many files stay in the position.
const INLINE_MAX: usize = 1_024;
/// The version of what the release 137cd92b has found.
const INHERITED: u32 = 0;

/// What a position says about the known files.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredList {
    /// The number of all known files.
    pub(super) count: usize,
    /// The chunks that the state does not have.
    pub(super) chunks: Vec<(u16, Vec<u8>)>,
    /// The patterns with which the source has looked for files; empty if they are not known.
    pub(super) patterns: Vec<String>,
}

impl StoredList {
    pub(super) fn decode(position: &[u8]) -> Result<Self, String> {
        match position.get(1) {
            Some(1) => migrate::from_v1(position),
            _ => versioned::decode(TAG, VERSION, WHAT, position),
        }
    }
}

/// What a listing shows about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listed {
    New,
    Same,
    Replaced,
}

#[derive(Debug, Default)]
pub(super) struct Known {
    versions: BTreeMap<u64, u32>,
    /// The chunks that the state does not have as they are.
    unsaved: BTreeSet<u16>,
    /// After a restart: the next chunk to load from the state, and the number of all files.
    unloaded: Option<(u16, usize)>,
    /// Since when the listings have lacked a file.
    missing: BTreeMap<u64, Time>,
}

fn version_of(file: &FileInfo) -> u32 {
    // Other files get new identities when they are restored from a backup.
    (mix(if is_object(&file.path) { earlier(file) } else { file.len }) as u32).max(INHERITED + 1)
}

const fn chunk_of(hash: u64) -> u16 {
    (hash >> (u64::BITS - CHUNK_BITS)) as u16
}

impl Known {
    /// `hashes` are paths or identities.
    pub(super) fn inherited(hashes: impl Iterator<Item = u64>) -> Self {
        let mut known = Self::default();
        hashes.for_each(|hash| known.set(hash, INHERITED));
        known
    }

    pub(super) fn restore(position: &[u8]) -> Result<Self, String> {
        let StoredList { count: len, chunks, .. } = StoredList::decode(position)?;
        let mut known = Self::default();
        for (chunk, bytes) in chunks {
            known.unsaved.insert(chunk);
            known.decode(&bytes);
        }
        known.unloaded = (known.versions.len() != len).then_some((0, len));
        Ok(known)
    }

    /// The position of a source that looks for its files with these patterns.
    pub(super) fn position(&self, patterns: &[String]) -> Vec<u8> {
        let list = StoredList {
            count: self.unloaded.map_or(self.versions.len(), |(_, len)| len),
            chunks: self.unsaved.iter().map(|it| (*it, self.encode(*it))).collect(),
            patterns: patterns.to_vec(),
        };
        versioned::encode(TAG, VERSION, &list).expect("it is plain data")
    }

    /// Loads and saves what is due. It is pending while the task fetches a part of the state.
    pub(super) fn sync(&mut self, state: Option<&mut SourceState>) -> Poll<Result<(), String>> {
        let damaged = || Err(versioned::damaged(WHAT));
        let Some(state) = state else {
            return Poll::Ready(self.unloaded.map_or(Ok(()), |_| damaged()));
        };
        let hash = |chunk: u16| SourceState::hash(&chunk.to_le_bytes());
        while let Some((chunk, len)) = self.unloaded {
            let Poll::Ready(bytes) = state.get(hash(chunk), &chunk.to_le_bytes()) else {
                state.prefetch((chunk..=chunk_of(u64::MAX)).map(hash));
                return Poll::Pending;
            };
            self.decode(bytes.filter(|_| !self.unsaved.contains(&chunk)).unwrap_or_default());
            self.unloaded = (chunk < chunk_of(u64::MAX)).then_some((chunk + 1, len));
            if self.unloaded.is_none() && self.versions.len() != len {
                return Poll::Ready(damaged());
            }
        }
        while let Some(&chunk) = self.unsaved.first().filter(|_| self.versions.len() > INLINE_MAX) {
            ready!(state.set(hash(chunk), &chunk.to_le_bytes(), Some(&self.encode(chunk))));
            self.unsaved.pop_first();
        }
        Poll::Ready(Ok(()))
    }

    fn encode(&self, chunk: u16) -> Vec<u8> {
        let first = u64::from(chunk) << (u64::BITS - CHUNK_BITS);
        let entries = self.versions.range(first..=first | (u64::MAX >> CHUNK_BITS));
        entries
            .flat_map(|(hash, it)| hash.to_le_bytes().into_iter().chain(it.to_le_bytes()))
            .collect()
    }

    fn decode(&mut self, bytes: &[u8]) {
        for [hash @ .., a, b, c, d] in bytes.as_chunks::<ENTRY_BYTES>().0.iter().copied() {
            self.versions.insert(u64::from_le_bytes(hash), u32::from_le_bytes([a, b, c, d]));
        }
    }

    fn set(&mut self, hash: u64, version: u32) {
        if self.versions.insert(hash, version) != Some(version) {
            self.unsaved.insert(chunk_of(hash));
        }
    }

    pub(super) fn judge(&self, file: &FileInfo, now: Time) -> Listed {
        let hash = of_path(&file.path);
        match self.versions.get(&hash).or_else(|| self.versions.get(&file.identity)) {
            None => Listed::New,
            Some(version) if [INHERITED, version_of(file)].contains(version) => Listed::Same,
            _ if self.missing.get(&hash).is_some_and(|it| now.since(*it) >= GONE_FOR) => {
                Listed::New
            }
            _ => Listed::Replaced,
        }
    }

    pub(super) fn insert(&mut self, file: &FileInfo) {
        let hash = of_path(&file.path);
        self.set(hash, version_of(file));
        self.missing.remove(&hash);
    }

    /// Forgets the files that complete listings have lacked for long, as after a lifecycle rule. If
    /// all are missing, their disk may just be away.
    pub(super) fn forget_missing(&mut self, listing: &[FileInfo], now: Time) {
        let listed: BTreeSet<u64> = listing.iter().map(|file| of_path(&file.path)).collect();
        self.versions.retain(|hash, version| {
            if listed.contains(hash) {
                return true;
            }
            let since = *self.missing.entry(*hash).or_insert(now);
            let stays = *version != INHERITED && (listed.is_empty() || now.since(since) < GONE_FOR);
            if !stays {
                self.missing.remove(hash);
                self.unsaved.insert(chunk_of(*hash));
            }
            stays
        });
    }
}
