//! Reads and writes the manifests of a table with upserts.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_connectors::kit::Failure;

use super::plan::{Edit, Manifest, Snapshot, counts};
use super::{FILES_AT_ONCE, HAS_PARTITIONS};
use crate::commit::{Attempt, Proposal};
use crate::entry::{ADDED, DATA, DELETED, EXISTING, Entry, POSITION_DELETES};
use crate::manifest::{Format, Listed};
use crate::metadata::Metadata;
use crate::{container, storage};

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
        table: &Metadata,
        list: &[Listed],
    ) -> Result<(), Failure> {
        let files = |it: &Listed| it.added_files_count.saturating_add(it.existing_files_count);
        let live = || list.iter().filter(|it| files(it) > 0);
        if !table.spec()[0].is_null()
            || live().any(|it| it.partition_spec_id != table.default_spec_id)
        {
            return Err(Failure::stop(HAS_PARTITIONS));
        } else if live().map(files).fold(0, i64::saturating_add) > FILES_MAX {
            return Err(Failure::stop(format_args!(
                "the table has more than {FILES_MAX} files; compact it with another engine"
            )));
        }
        let known = self.manifests.drain(..).map(|it| (it.listed.manifest_path, it.entries));
        let mut known: BTreeMap<_, _> = known.collect();
        let reads = live().map(|listed| {
            let known = known.remove(&listed.manifest_path);
            async move {
                let entries = if let Some(known) = known { known } else { read(listed).await? };
                Ok::<_, Failure>(Manifest { listed: listed.clone(), entries })
            }
        });
        self.manifests = stream::iter(reads).buffered(FILES_AT_ONCE).try_collect().await?;
        Ok(())
    }

    pub(crate) fn has_rows(&self) -> bool {
        !self.snapshot().files.is_empty()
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
        entries.sort_by_key(|it| it.data_file.content);
        let (format, folder) = (Format::new(table, &[]), table.folder("metadata"));
        let kinds = entries.chunk_by(|one, other| one.data_file.content == other.data_file.content);
        let writes = kinds.flat_map(|it| it.chunks(ENTRIES_MAX)).map(|entries| {
            let url = format!("{folder}/gear-{id}-m{}.avro", manifests.len());
            let (bytes, listed) =
                format.of_entries(url.clone(), entries[0].data_file.content, entries);
            manifests.push(listed.added_by(id, sequence));
            storage::create(url, bytes)
        });
        stream::iter(writes).buffered(FILES_AT_ONCE).try_collect::<()>().await?;
        let [added, removed] = [ADDED, DELETED].map(|status| counts(&entries, status));
        Ok(Proposal { operation, manifests, added, removed })
    }
}

/// The live entries of a manifest.
async fn read(listed: &Listed) -> Result<Vec<Entry>, Failure> {
    let url = &listed.manifest_path;
    let damaged = |reason: String| Failure::stop(format_args!("{url}: {reason}; restore the file"));
    let mut entries: Vec<Entry> = container::read(&storage::read(url).await?).map_err(damaged)?;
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
        let file = &entry.data_file;
        let wrong = match file.content {
            DATA | POSITION_DELETES if file.file_format.eq_ignore_ascii_case("parquet") => continue,
            DATA | POSITION_DELETES => "files that are not Parquet",
            _ => "equality deletes",
        };
        return Err(Failure::stop(format_args!(
            "the table has {wrong}, such as {}; stop the program that writes them, and rewrite the \
             table's files, for example with Spark's `rewrite_data_files`",
            file.file_path
        )));
    }
    Ok(entries)
}
