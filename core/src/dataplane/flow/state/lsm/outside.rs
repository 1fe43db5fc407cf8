//! Reads a state in an LSM tree without its task, and without its types.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{LsmTree, Manifest, ReadCoverage, SstRead, TableKind, for_each_key};
use crate::dataplane::flow::state::SnapshotError;
use crate::dataplane::flow::state::pages::{PageKind, PageName, TAIL};
use crate::request::Ranges;

/// Bytes that are read at a time.
const READ_BYTES: u64 = 4 << 20;

/// An entry that has a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalEntry {
    /// It belongs to the section of the timers.
    pub is_timer: bool,
    /// The encoded key.
    pub key: Vec<u8>,
    /// The encoded value, and behind it what was added to it, as in the objects of a chain.
    pub values: Vec<Vec<u8>>,
    /// A large entry is found in several parts, which have the order of this number.
    pub part: u64,
    /// False if the next part does not add to this value, but stands beside it.
    pub is_continued: bool,
}

/// Reads the entries of a range of hashes: call [`Self::request`] and [`Self::answer`] in turns.
pub struct ExternalReader {
    tree: LsmTree,
    snapshot: Vec<u8>,
    /// The hashes that are left.
    left: Option<(u64, u64)>,
    read: Option<SstRead>,
}

impl ExternalReader {
    /// Reads the hashes from `first` to `last` of the state with this manifest, which is the last
    /// object of its chain.
    ///
    /// # Errors
    /// If these bytes are not a manifest.
    pub fn open(manifest: &[u8], first: u64, last: u64) -> Result<Self, SnapshotError> {
        let mut manifest = Manifest::decode(manifest)?;
        let (mut tree, snapshot) =
            (LsmTree::new(manifest.done), core::mem::take(&mut manifest.snapshot));
        tree.restore(manifest, (first, last));
        tree.drop_unreferenced_files();
        Ok(Self { tree, snapshot, left: (first <= last).then_some((first, last)), read: None })
    }

    /// A snapshot with the types and the meta data of the state. Its keyed tables are empty.
    #[must_use]
    pub fn snapshot(&self) -> &[u8] {
        &self.snapshot
    }

    /// What the store has to read next; none at the end.
    pub fn request(&mut self) -> Option<Ranges> {
        loop {
            let read = self.tree.read_range(None, self.left?, READ_BYTES);
            if let Some(ranges) = read.ranges(false) {
                self.read = Some(read);
                return Some(ranges);
            }
            self.skip_covered(&read.covers);
        }
    }

    fn skip_covered(&mut self, covers: &ReadCoverage) {
        if let (ReadCoverage::Range(_, read), Some((_, last))) = (covers, self.left) {
            self.left = (*read < last).then(|| (read + 1, last));
        }
    }

    /// Takes the bytes of the last request, and gives their entries.
    ///
    /// # Errors
    /// Which SST file is damaged.
    pub fn answer(&mut self, bytes: Vec<u8>) -> Result<Vec<ExternalEntry>, String> {
        let Some(read) = self.read.take() else { return Ok(Vec::new()) };
        let answer = self.tree.take_answer(read, bytes)?;
        let mut found = Vec::new();
        let decoded = for_each_key(&answer.entries()?, &mut |entries| {
            let values = entries.iter().map(|entry| entry.value.to_vec()).collect();
            let Some(first) = entries.first().filter(|it| !it.is_tombstone()) else {
                return Ok(());
            };
            let in_root = |kind| PageName { kind, number: TAIL, key: first.key };
            let PageName { kind, number, key } = match first.table {
                TableKind::Values => in_root(PageKind::Part),
                TableKind::Timers => in_root(PageKind::Timer),
                TableKind::Pages => PageName::decode(first.key)?,
            };
            found.extend((kind != PageKind::Counts).then(|| ExternalEntry {
                is_timer: kind == PageKind::Timer,
                key: key.into(),
                values,
                part: number,
                is_continued: kind == PageKind::Part && number != TAIL,
            }));
            Ok(())
        });
        decoded.map_err(|malformed| malformed.to_string())?;
        self.skip_covered(answer.covers());
        Ok(found)
    }
}
