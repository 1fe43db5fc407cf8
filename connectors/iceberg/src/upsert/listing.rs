//! Reads and writes the manifests of a table with upserts.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_connectors::kit::Failure;

use super::FILES_AT_ONCE;
use super::plan::{Edit, Manifest, Snapshot, counts};
use crate::commit::{Attempt, Proposal};
use crate::container;
use crate::entry::{ADDED, DATA, DELETED, EQUALITY_DELETES, EXISTING, Entry};
use crate::manifest::{Format, Listed};
use crate::storage::Storage;

/// The entries of a new manifest. Removing one file rewrites all of them.
const ENTRIES_MAX: usize = if cfg!(test) { 4 } else { 1_000 };
/// The most files of a table. Each takes a few KB of memory.
const FILES_MAX: i64 = 200_000;

/// The manifests of the snapshot that was read last. A manifest never changes, so the next
/// snapshot costs only its new ones.
#[derive(Default)]
pub(crate) struct Listing {
    pub(super) manifests: Vec<Manifest>,
}

impl Listing {
    /// Reads the manifests of a list, and refuses a table whose rows the sink cannot replace.
    pub(crate) async fn update(
        &mut self,
        storage: &Storage,
        list: &[Listed],
    ) -> Result<(), Failure> {
        let files = |it: &Listed| it.added_files_count.saturating_add(it.existing_files_count);
        let live = || list.iter().filter(|it| files(it) > 0);
        if live().map(files).fold(0, i64::saturating_add) > FILES_MAX {
            return Err(Failure::stop(format_args!(
                "the table has more than {FILES_MAX} files; compact it with another engine"
            )));
        }
        let known = self.manifests.drain(..).map(|it| (it.listed.manifest_path, it.entries));
        let mut known: BTreeMap<_, _> = known.collect();
        let reads = live().map(|listed| {
            let known = known.remove(&listed.manifest_path);
            async move {
                let entries =
                    if let Some(known) = known { known } else { read(storage, listed).await? };
                Ok::<_, Failure>(Manifest { listed: listed.clone(), entries })
            }
        });
        self.manifests = stream::iter(reads).buffered(FILES_AT_ONCE).try_collect().await?;
        self.check_files()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.manifests.iter().flat_map(|it| &it.entries)
    }

    fn check_files(&self) -> Result<(), Failure> {
        for Entry { data_file: file, sequence_number, .. } in self.entries() {
            let is_hit = |it: &Entry| {
                it.data_file.content == DATA
                    && it.sequence_number < *sequence_number
                    && file.partition.covers(&it.data_file.partition)
            };
            let wrong = match file.content {
                EQUALITY_DELETES if self.entries().any(is_hit) => "equality deletes",
                // A rewrite of all rows leaves the last of them behind.
                EQUALITY_DELETES => continue,
                _ if file.file_format.eq_ignore_ascii_case("parquet") => continue,
                _ => "files that are not Parquet",
            };
            return Err(Failure::stop(format_args!(
                "the table has {wrong}, such as {}; stop the program that writes them, and rewrite \
                 the table's files, for example with Spark's `rewrite_data_files` and its option \
                 `rewrite-all`",
                file.file_path
            )));
        }
        Ok(())
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        Snapshot::of(&self.manifests)
    }

    /// Stores the manifests of a snapshot with this edit.
    pub(super) async fn propose(
        &self,
        attempt: &Attempt,
        edit: &Edit,
        operation: &'static str,
    ) -> Result<Proposal, Failure> {
        let Attempt { ref table, id, sequence, .. } = *attempt;
        let (mut manifests, mut entries) = edit.apply(&self.manifests, id);
        let kind = |it: &Entry| it.data_file.manifest_kind();
        entries.sort_by_cached_key(|it| (kind(it), it.data_file.partition.clone()));
        let kinds = entries.chunk_by(|one, other| kind(one) == kind(other));
        let writes = kinds.flat_map(|it| it.chunks(ENTRIES_MAX)).map(|entries| {
            let url = format!("{}/gear-{id}-m{}.avro", table.folder("metadata"), manifests.len());
            let (spec, content) = kind(&entries[0]);
            let partitions = table.partitions_of(spec).map_err(Failure::stop)?;
            let (bytes, listed) =
                Format::new(table, spec, &partitions).of_entries(url.clone(), content, entries);
            manifests.push(listed.added_by(id, sequence));
            Ok(table.storage.create(url, bytes))
        });
        stream::iter(writes).try_buffered(FILES_AT_ONCE).try_collect::<()>().await?;
        let [added, removed] = [ADDED, DELETED].map(|status| counts(&entries, status));
        Ok(Proposal { operation, manifests, added, removed })
    }
}

/// The live entries of a manifest.
async fn read(storage: &Storage, listed: &Listed) -> Result<Vec<Entry>, Failure> {
    let url = &listed.manifest_path;
    let damaged = |reason: String| Failure::stop(format_args!("{url}: {reason}; restore the file"));
    let mut entries: Vec<Entry> = container::read(&storage.read(url).await?).map_err(damaged)?;
    entries.retain(|it| it.status != DELETED);
    // A new manifest with a part of the entries would lose the other files for good.
    if entries.len() as i64 != listed.added_files_count + listed.existing_files_count {
        return Err(damaged("it does not have as many files as its snapshot says".into()));
    }
    for entry in &mut entries {
        if std::mem::replace(&mut entry.status, EXISTING) == ADDED || listed.sequence_number == 0 {
            entry.file_sequence_number.get_or_insert(listed.sequence_number);
        }
        entry.sequence_number.get_or_insert(listed.sequence_number);
        entry.snapshot_id.get_or_insert(listed.added_snapshot_id);
        entry.data_file.partition.spec = listed.partition_spec_id;
    }
    Ok(entries)
}
