//! Upserts by merge-on-read: a batch adds its rows, and position deletes for the rows that they
//! replace. Many readers refuse equality deletes.
//!
//! Each commit looks its keys up in the snapshot that it requires. An index in the job's state
//! would be wrong after another program's compaction, and then double rows. The lookup covers all
//! partitions, so a row can move to another one, and a delete needs only its key.

mod compaction;
mod deletes;
mod file_ends;
mod key;
mod listing;
mod plan;
mod rolling;
mod scan;
#[cfg(test)]
pub(crate) mod tests;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_connectors::internal::REPAIR;
use gear_connectors::internal::avro::Typed;
use gear_connectors::kit::Failure;

pub(crate) use self::compaction::compact;
pub(crate) use self::key::Key;
use self::key::{Filter, Sorted};
pub(crate) use self::listing::Listing;
use self::plan::{Edit, Fate, LiveFile};
pub(crate) use self::rolling::MEMORY_MIN;
use self::rolling::{RollingWriter, Sizes};
use self::scan::Scan;
use crate::commit::{Attempt, Mark, Transactions, commit};
use crate::entry::ContentFile;
use crate::lineage::LastCommit;
use crate::metadata::{Metadata, REPLACEMENT};
use crate::partition::{Part, PartitionTuple};
use crate::scalar::Scalar;
use crate::staged;
use crate::target::Delivery;

/// The files, or columns of one, that are read or written side by side.
const FILES_AT_ONCE: usize = 8;

/// The seeded bugs that the tests have to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// As with an index, rows are found only where the sink has put them.
    RememberPositions,
    CallAllAppend,
    SkipEmptyCommit,
    /// A mirror gives a new column the field that has had its name.
    ReuseField,
    /// A mirror's mark has the batch, and not its part.
    ForgetPart,
}

impl Bug {
    pub(crate) fn is_seeded(self) -> bool {
        cfg_select! {
            test => tests::BUG.get() == Some(self),
            _ => false,
        }
    }
}

fn new_prefix(table: &Metadata, mark: &Mark) -> String {
    format!("{}/{}", table.folder("data"), mark.new_name())
}

/// Applies a batch. False if another process has done so meanwhile.
pub(crate) async fn upsert(
    catalog: &impl Transactions,
    delivery: &Delivery<'_>,
    key: &Key,
    listing: &mut Listing,
) -> Result<bool, Failure> {
    let Delivery { table, mark, staged, selection, .. } = *delivery;
    let sorted = |entries: Option<&Vec<usize>>| {
        let some = |it: &Vec<usize>| Sorted::of(key, staged, it.iter().copied());
        let sorted = entries.map_or_else(|| Sorted::new(key, staged), some);
        sorted.map(Sorted::deduplicated).ok_or_else(staged::damaged)
    };
    let mut changes = sorted(selection.map(|it| &it.all))?;
    let new = store_rows(delivery, &changes).await?;
    if let Some(some) = selection.filter(|it| it.replacing.len() < it.all.len()) {
        changes = sorted(Some(&some.replacing))?;
    }
    let lookup =
        Lookup { delivery, key, changes, filter: OnceCell::new(), done: RefCell::default() };
    let propose = async |attempt: &Attempt| {
        check_history(catalog, &attempt.table, mark).await?;
        let updated = listing.update(&table.storage, &attempt.manifests).await;
        if mark.removes_all_rows() {
            // Files that the new snapshot does not name are removed too, only without a record.
            if updated.is_err() {
                *listing = Listing::default();
            }
            let removed = listing.entries().map(|it| it.data_file.file_path.clone()).collect();
            let edit = Edit { added: new.clone(), removed };
            return listing.propose(attempt, &edit, edit.operation()).await.map(Some);
        }
        updated?;
        let (snapshot, names) = (listing.snapshot(), attempt.table.name_mapping());
        // The positions of shared delete files move to those of their data files.
        let mut shared = deletes::read_shared(&table.storage, &snapshot).await?;
        let obsolete = snapshot.shared.iter().chain(&snapshot.dangling);
        let removed = obsolete.map(|it| it.data_file.file_path.clone()).collect();
        let mut edit = Edit { added: new.clone(), removed };
        let edits =
            snapshot.files.iter().map(|(path, it)| lookup.delete(it, shared.remove(path), &names));
        let mut edits = stream::iter(edits).buffer_unordered(FILES_AT_ONCE);
        while let Some(more) = edits.try_next().await? {
            edit.extend(&more);
        }
        // A batch that changes nothing needs its mark too, or a stale process could apply it later.
        if Bug::SkipEmptyCommit.is_seeded() && edit.added.is_empty() && edit.removed.is_empty() {
            return Ok(None);
        }
        listing.propose(attempt, &edit, edit.operation()).await.map(Some)
    };
    commit(catalog, table, Some(mark), propose).await
}

/// Stops unless the table has all batches before this one.
async fn check_history(
    catalog: &impl Transactions,
    table: &Metadata,
    mark: &Mark,
) -> Result<(), Failure> {
    if table.branches.reads_replacement && table.present().is_none() {
        return Err(Failure::stop(format_args!(
            "the table has lost its branch `{REPLACEMENT}`, with the first copy so far; {REPAIR}"
        )));
    }
    match mark.link {
        _ if mark.removes_all_rows() => Ok(()),
        Some(link) => LastCommit::of(table, link.previous).check(catalog, table).await,
        None => mark.check_previous(table),
    }
}

/// Stores the new rows of a batch, in the partitions that the table has now.
async fn store_rows(
    delivery: &Delivery<'_>,
    changes: &Sorted<'_>,
) -> Result<Vec<ContentFile>, Failure> {
    let Delivery { table, mark, files, memory, .. } = *delivery;
    let sizes = Sizes::within(memory);
    let store = async |parts: &[Part<'_>], rows: &mut dyn Iterator<Item = &[u8]>| {
        let mut writer = RollingWriter::new(files, new_prefix(table, mark), sizes);
        writer.write(rows).await?;
        writer.finish(&PartitionTuple::new(table.default_spec_id, parts)).await
    };
    if files.partitions.is_empty() {
        return store(&[], &mut changes.rows()).await;
    }
    let stored = sizes.write_each(
        files.split(changes.rows().map(Some))?,
        |(_, rows)| rows.iter().map(|row| row.len()).sum(),
        async |(parts, rows)| store(&parts, &mut rows.into_iter()).await,
    );
    stored.await
}

/// Deletes the rows that have the keys of a batch.
struct Lookup<'a> {
    delivery: &'a Delivery<'a>,
    key: &'a Key,
    changes: Sorted<'a>,
    /// A batch of new, ascending keys reads no file, and needs none.
    filter: OnceCell<Filter>,
    /// The edits so far, by [`LiveFile::paths`]. After a conflict, only changed files are read.
    done: RefCell<BTreeMap<BTreeSet<String>, Edit>>,
}

impl Lookup<'_> {
    /// Deletes them in one file, together with the rows at the positions `also`.
    async fn delete(
        &self,
        file: &LiveFile<'_>,
        also: Option<Vec<i64>>,
        names: &[(i32, String)],
    ) -> Result<Edit, Failure> {
        let (paths, data, storage) = (file.paths(), file.data, &self.delivery.table.storage);
        if let Some(edit) = self.done.borrow().get(&paths).filter(|_| also.is_none()) {
            return Ok(edit.clone());
        }
        let mut positions = self.find(data, names).await?;
        positions.extend(also.iter().flatten());
        let fate = match positions.is_empty() {
            true => Fate::Unchanged,
            false => Fate::of(data.record_count, deletes::read(storage, file).await?, &positions),
        };
        let edit = match fate {
            Fate::Unchanged => Edit::default(),
            Fate::Removed => Edit { added: Vec::new(), removed: paths.clone() },
            Fate::Deletes(all) => {
                let url = new_prefix(self.delivery.table, self.delivery.mark) + "-deletes.parquet";
                let removed = file.deletes.iter().map(|it| it.file_path.clone()).collect();
                Edit { added: vec![deletes::write(storage, url, data, &all).await?], removed }
            }
        };
        if also.is_none() {
            self.done.borrow_mut().insert(paths, edit.clone());
        }
        Ok(edit)
    }

    /// Their positions in a file, also of those that are deleted.
    async fn find(&self, file: &ContentFile, names: &[(i32, String)]) -> Result<Vec<i64>, Failure> {
        let bounds = |id, typed: &Typed| {
            // Java's manifests have UUIDs in another order than Parquet's row groups.
            let bounds = file.bounds(id).filter(|_| *typed.required() != Typed::Uuid)?;
            Some(bounds.map(|it| Scalar::of_bound(typed, it)))
        };
        let mut positions = Vec::new();
        if self.changes.within(bounds).is_empty()
            || Bug::RememberPositions.is_seeded() && !file.file_path.contains("/data/gear-")
        {
            return Ok(positions);
        }
        let storage = &self.delivery.table.storage;
        let scan = Scan::open(storage, file, &self.key.typed, &self.key.ids, names).await?;
        for (mut position, group) in scan.groups() {
            let bounds =
                |id, typed: &Typed| Scalar::range(typed, scan.projection.statistics(group, id)?);
            let candidates = self.changes.within(bounds);
            if candidates.is_empty() {
                continue;
            }
            let filter = self.filter.get_or_init(|| self.changes.filter());
            let mut visit = |key: &[u8]| {
                if filter.may_contain(key) && candidates.contains(key) {
                    positions.push(position);
                }
                position += 1;
            };
            let mut rows = scan.rows(group).await?;
            while scan.step(&mut rows, &mut visit)? {}
        }
        Ok(positions)
    }
}
