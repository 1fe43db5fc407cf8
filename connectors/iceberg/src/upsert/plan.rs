//! The decisions of a commit, as pure functions of a snapshot's entries.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Bug;
use crate::commit::Counts;
use crate::entry::{ADDED, ContentFile, DATA, DELETED, EQUALITY_DELETES, Entry};
use crate::manifest::Listed;

/// A manifest with fewer entries is merged into the next new one.
const ENTRIES_MIN: usize = if cfg!(test) { 2 } else { 100 };
/// A data file is rewritten when this share of its rows is deleted.
const DELETED_MAX: f64 = 0.3;
/// Or when that share times its age in commits reaches this. Each commit and each query pays for
/// the deleted rows again, and together they have then paid for the whole file (ski rental).
const DELETED_COMMITS_MAX: f64 = 2.0;
/// This many files are merged if each has less than this share of the bytes of a full one. In
/// tests, a file is mostly its footer.
const SMALL_FILES_MAX: usize = 5;
const SMALL_SHARE: f64 = if cfg!(test) { 4.0 } else { 1.0 / 3.0 };
/// One compaction rewrites this many live bytes of small files at most, and as many of sparse ones
/// or else one of them. With one budget for both, either kind could starve the other.
const COMPACTION_BYTES: f64 = 128.0 * 1_024.0 * 1_024.0;
/// And this many files, which are read one after the other.
const COMPACTION_FILES: usize = 200;

/// A manifest with its live entries. They have the status `EXISTING`, and inherit nothing.
pub(super) struct Manifest {
    pub(super) listed: Listed,
    pub(super) entries: Vec<Entry>,
}

/// A data file, and the delete files that are only for it.
pub(super) struct LiveFile<'a> {
    pub(super) data: &'a ContentFile,
    pub(super) sequence: Option<i64>,
    pub(super) deletes: Vec<&'a ContentFile>,
}

impl LiveFile<'_> {
    /// The paths of all these files, which never change. So equal paths mean equal rows.
    pub(super) fn paths(&self) -> BTreeSet<String> {
        self.deletes.iter().chain([&self.data]).map(|it| it.file_path.clone()).collect()
    }

    fn deleted_share(&self) -> f64 {
        let deleted: f64 = self.deletes.iter().map(|it| it.record_count as f64).sum();
        (deleted / self.data.record_count as f64).min(1.0)
    }

    fn is_sparse(&self, sequence: i64) -> bool {
        let (share, age) =
            (self.deleted_share(), sequence as f64 - self.sequence.unwrap_or(0) as f64);
        share >= DELETED_MAX || share * age >= DELETED_COMMITS_MAX
    }

    fn live_bytes(&self) -> f64 {
        self.data.file_size_in_bytes as f64 * (1.0 - self.deleted_share())
    }
}

/// The files of a snapshot.
#[derive(Default)]
pub(super) struct Snapshot<'a> {
    pub(super) files: BTreeMap<&'a str, LiveFile<'a>>,
    /// Delete files of other programs that may be for several data files.
    pub(super) shared: Vec<&'a Entry>,
    /// Delete files that apply to no data file.
    pub(super) dangling: Vec<&'a Entry>,
}

impl<'a> Snapshot<'a> {
    pub(super) fn of(manifests: &'a [Manifest]) -> Self {
        let entries = manifests.iter().flat_map(|it| &it.entries);
        let (data, deletes): (Vec<_>, Vec<_>) =
            entries.partition(|it| it.data_file.content == DATA);
        let mut snapshot = Self::default();
        for Entry { data_file: data, sequence_number, .. } in data {
            let file = LiveFile { data, sequence: *sequence_number, deletes: Vec::new() };
            snapshot.files.insert(&data.file_path, file);
        }
        for entry in deletes {
            match entry.data_file.referenced().map(|path| snapshot.files.get_mut(path)) {
                // A listing refuses those that apply.
                _ if entry.data_file.content == EQUALITY_DELETES => snapshot.dangling.push(entry),
                None => snapshot.shared.push(entry),
                Some(Some(file)) if file.sequence <= entry.sequence_number => {
                    file.deletes.push(&entry.data_file);
                }
                Some(_) => snapshot.dangling.push(entry),
            }
        }
        snapshot
    }

    /// True if it has these data files with exactly these delete files.
    pub(super) fn has_unchanged(&self, paths: &BTreeSet<String>) -> bool {
        let present = paths.iter().filter_map(|it| self.files.get(&**it)).flat_map(LiveFile::paths);
        self.shared.is_empty() && present.collect::<BTreeSet<_>>() == *paths
    }

    /// The files that a compaction rewrites after the commit with this sequence number, in the
    /// order of their partitions. A new file has `full` bytes.
    pub(super) fn to_compact(&self, sequence: i64, full: usize) -> Vec<&LiveFile<'_>> {
        // The next batch gives each of their data files its own delete file.
        if !self.shared.is_empty() {
            return Vec::new();
        }
        let (mut sparse, mut small): (Vec<_>, Vec<_>) =
            self.files.values().partition(|it| it.is_sparse(sequence));
        sparse.sort_by(|one, other| other.deleted_share().total_cmp(&one.deleted_share()));
        small.retain(|it| it.live_bytes() < full as f64 * SMALL_SHARE);
        small.sort_by(|one, other| one.live_bytes().total_cmp(&other.live_bytes()));
        small.sort_by_key(|it| &it.data.partition);
        let partitions = small.chunk_by(|one, other| one.data.partition == other.data.partition);
        let mut tiers = Vec::from_iter(partitions.map(lowest_tier));
        // Otherwise the first partitions could use up each budget.
        tiers.sort_by_key(|tier| Reverse(tier.len()));
        let mut chosen = Vec::new();
        for kind in [tiers.concat(), sparse] {
            let mut bytes = 0.0;
            for (index, &file) in kind.iter().enumerate().take(COMPACTION_FILES) {
                if index == 0 || bytes + file.live_bytes() <= COMPACTION_BYTES {
                    bytes += file.live_bytes();
                    chosen.push(file);
                }
            }
        }
        // Keys often grow with time, so the new files get narrow bounds.
        chosen.sort_by_key(|it| (&it.data.partition, it.sequence));
        chosen
    }
}

/// Which small files of a partition to merge; they come in the order of their size. A file joins
/// only if the smaller ones have half of its bytes, so a row is merged O(log n) times.
fn lowest_tier<'s, 'f>(small: &'s [&'f LiveFile<'f>]) -> &'s [&'f LiveFile<'f>] {
    let (mut count, mut smaller) = (0, 0.0);
    for (index, file) in small.iter().enumerate().filter(|_| small.len() >= SMALL_FILES_MAX) {
        if file.live_bytes() <= 2.0 * smaller {
            count = index + 1;
        }
        smaller += file.live_bytes();
    }
    &small[..count]
}

/// What becomes of a data file in which rows are deleted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Unchanged,
    Removed,
    /// One file with these positions replaces its delete files.
    Deletes(Vec<i64>),
}

impl Fate {
    /// `deleted` has the positions so far, ascending, each once, and all inside the file.
    pub(super) fn of(rows: i64, mut deleted: Vec<i64>, more: &[i64]) -> Self {
        let before = deleted.len();
        deleted.extend(more);
        normalize(&mut deleted, rows);
        match deleted.len() {
            count if count as i64 == rows => Self::Removed,
            count if count == before => Self::Unchanged,
            _ => Self::Deletes(deleted),
        }
    }
}

/// Leaves the positions of a file with this many rows in ascending order, each once.
pub(super) fn normalize(positions: &mut Vec<i64>, rows: i64) {
    positions.retain(|it| (0..rows).contains(it));
    // This sort merges runs that are sorted already.
    positions.sort();
    positions.dedup();
}

/// The files that a snapshot adds, and the paths of those that it removes.
#[derive(Clone, Debug, Default)]
pub(super) struct Edit {
    pub(super) added: Vec<ContentFile>,
    pub(super) removed: BTreeSet<String>,
}

impl Edit {
    pub(super) fn extend(&mut self, other: &Self) {
        self.added.extend_from_slice(&other.added);
        self.removed.extend(other.removed.iter().cloned());
    }

    /// The operation of a batch's snapshot. Iceberg's compaction does not look for deletes in an
    /// `append`, and would bring their rows back.
    pub(super) fn operation(&self) -> &'static str {
        let is_data = |it: &ContentFile| it.content == DATA;
        if self.removed.is_empty() && self.added.iter().all(is_data)
            || Bug::CallAllAppend.is_seeded()
        {
            "append"
        } else if self.added.iter().any(is_data) {
            "overwrite"
        } else {
            "delete"
        }
    }

    /// The manifests that the snapshot `id` keeps, and the entries of its new ones.
    pub(super) fn apply(&self, manifests: &[Manifest], id: i64) -> (Vec<Listed>, Vec<Entry>) {
        let added = |file: &ContentFile| Entry {
            status: ADDED,
            snapshot_id: Some(id),
            data_file: file.clone(),
            ..Entry::default()
        };
        let is_removed = |it: &Entry| self.removed.contains(&it.data_file.file_path);
        let (mut kept, mut entries) = (Vec::new(), Vec::from_iter(self.added.iter().map(added)));
        for manifest in manifests {
            let kind = (manifest.listed.partition_spec_id, manifest.listed.content);
            let joins_new = manifest.entries.len() < ENTRIES_MIN
                && self.added.iter().any(|it| it.manifest_kind() == kind);
            if !joins_new && !manifest.entries.iter().any(is_removed) {
                kept.push(manifest.listed.clone());
                continue;
            }
            entries.extend(manifest.entries.iter().map(|it| match is_removed(it) {
                // The expiry of snapshots finds the files to delete by such entries.
                true => Entry { status: DELETED, snapshot_id: Some(id), ..it.clone() },
                false => it.clone(),
            }));
        }
        (kept, entries)
    }
}

/// Counts the entries with a status.
pub(super) fn counts(entries: &[Entry], status: i64) -> Counts {
    let mut counts = Counts::default();
    for Entry { data_file: file, .. } in entries.iter().filter(|it| it.status == status) {
        let (files, rows) = match file.content {
            DATA => (&mut counts.data_files, &mut counts.records),
            EQUALITY_DELETES => (&mut counts.delete_files, &mut counts.equalities),
            _ => (&mut counts.delete_files, &mut counts.positions),
        };
        *files += 1;
        *rows += file.record_count;
        counts.bytes += file.file_size_in_bytes;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB of the files to compact. Each has its MiB, and that many of 100 rows are deleted.
    fn chosen(age: i64, files: &[(usize, i64)]) -> Vec<i64> {
        let files = files.iter().enumerate().flat_map(|(index, &(size, deleted))| {
            let deletes =
                ContentFile::of_deletes(format!("d{index}"), deleted, 1, &index.to_string());
            [ContentFile::of_data(index.to_string(), 100, size << 20, &[]), deletes]
        });
        let entries = files.map(|data_file| Entry { data_file, ..Entry::default() }).collect();
        let manifests = [Manifest { listed: Listed::default(), entries }];
        Snapshot::of(&manifests)
            .to_compact(age, (f64::from(16 << 20) / SMALL_SHARE) as usize)
            .iter()
            .map(|it| it.data.file_size_in_bytes >> 20)
            .collect()
    }

    #[test]
    fn a_compaction_is_bounded_and_takes_what_pays() {
        assert_eq!(chosen(1, &[(1, 0), (1, 0), (2, 0), (50, 29)]), [0; 0]);
        assert_eq!(chosen(1, &[(15, 0), (1, 0), (1, 0), (2, 0), (1, 0)]), [1, 1, 1, 2]);
        assert_eq!(chosen(1, &[(100, 30), (101, 50), (102, 40)]), [101, 102]);
        assert_eq!(chosen(1, &[(512, 40), (513, 30)]), [512]);
        assert_eq!(chosen(50, &[(50, 0), (51, 3), (52, 5)]), [52]);
    }

    #[test]
    fn tiny_files_hide_neither_larger_tiers_nor_a_large_sparse_file() {
        let files = [(1, 0), (1, 0), (9, 0), (9, 0), (9, 0), (512, 40)];
        assert_eq!(chosen(1, &files), [1, 1, 9, 9, 9, 512]);
    }
}
