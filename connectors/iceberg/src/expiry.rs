//! Expires old snapshots, and then deletes the files that only they have reached.
//!
//! It goes by reachability. To delete what an expired snapshot has removed or added, as Iceberg's
//! incremental cleanup does, can destroy live files after a rollback or a cherry-pick.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_connectors::kit::Failure;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::commit::{LIST_ENDING, Transactions, requirements};
use super::container;
use super::entry::{DELETED, Entry};
use super::manifest::Listed;
use super::metadata::{MAIN, Metadata, Snapshot};
use super::storage::Storage;

/// The most snapshots that go after one batch, for which the next batch waits.
const SNAPSHOTS_MAX: usize = if cfg!(test) { 5 } else { 200 };
/// The most files whose deletes are tried again. Further ones stay as orphan files.
const UNDELETED_MAX: usize = 100_000;
const REQUESTS_AT_ONCE: usize = 8;
/// With it, the catalog deletes its own old files.
pub(crate) const DELETES_METADATA: &str = "write.metadata.delete-after-commit.enabled";

/// What an expiry has yet to delete. No snapshot of the table leads there any more, so after a
/// failure only this does.
#[derive(Default)]
pub(crate) struct Garbage {
    table_uuid: String,
    /// The catalog was asked to remove them.
    snapshots: Vec<Snapshot>,
    files: VecDeque<String>,
}

impl Garbage {
    /// Finds the files of the snapshots that are gone.
    async fn collect(&mut self, catalog: &impl Transactions) -> Result<(), Failure> {
        if self.snapshots.is_empty() || catalog.deletes_own_files() {
            self.snapshots.clear();
            return Ok(());
        }
        // The answer may be lost, so only the table says which snapshots are gone.
        let now = catalog.find_with_history().await?;
        if let Some(now) = now.filter(|it| it.table_uuid == self.table_uuid) {
            let gone = self.snapshots.iter().filter(|it| now.snapshot(it.snapshot_id).is_none());
            let folders = ["data", "metadata"].map(|kind| now.folder(kind) + "/");
            // A file that was imported belongs to the program that has written it.
            let is_own = |url: &String| {
                folders.iter().any(|it| url.starts_with(it)) && !url.contains("/../")
            };
            self.files.extend(unreached(gone, &now).await?.into_iter().filter(is_own));
        }
        self.snapshots.clear();
        Ok(())
    }

    /// Deletes the files. A store that is away would make each delete wait, so it gives up after a
    /// few failures, and these files come last the next time.
    async fn delete(&mut self, storage: &Storage) -> Result<(), Failure> {
        let (mut failed, mut result) = (Vec::new(), Ok(()));
        while !self.files.is_empty() && failed.len() < REQUESTS_AT_ONCE {
            let some = Vec::from_iter(self.files.drain(..self.files.len().min(REQUESTS_AT_ONCE)));
            let deleted = join_all(some.iter().map(|url| storage.delete(url))).await;
            for (url, deleted) in some.into_iter().zip(deleted).filter(|it| it.1.is_err()) {
                failed.push(url);
                result = deleted;
            }
        }
        self.files.extend(failed);
        self.files.truncate(UNDELETED_MAX);
        result
    }
}

/// Expires the snapshots that have not been current since `span` before `now_ms`. False if some of
/// them are left for the next call, which needs the same `garbage`.
pub(crate) async fn expire(
    catalog: &impl Transactions,
    span: Duration,
    now_ms: i64,
    garbage: &mut Garbage,
) -> Result<bool, Failure> {
    let removed = remove_snapshots(catalog, span, now_ms, garbage).await;
    garbage.delete(&catalog.storage()).await.and(removed)
}

async fn remove_snapshots(
    catalog: &impl Transactions,
    span: Duration,
    now_ms: i64,
    garbage: &mut Garbage,
) -> Result<bool, Failure> {
    // If another program has deleted one of their manifests, these snapshots would block for ever.
    garbage.collect(catalog).await.inspect_err(|_| garbage.snapshots.clear())?;
    let Some(table) = catalog.find_with_history().await? else { return Ok(true) };
    if let Some(name) = table.ref_names().find(|name| *name != MAIN) {
        return Err(Failure::stop(format_args!(
            "it has the tag or branch `{name}`; remove that, or expire them with another engine"
        )));
    } else if table.property("gc.enabled") == Some(false) {
        return Err(Failure::stop("it has `gc.enabled=false`, so others may share its files"));
    }
    let old = due(&table, now_ms.saturating_sub(span.as_millis().try_into().unwrap_or(i64::MAX)));
    if old.is_empty() {
        return Ok(true);
    }
    // Older catalogs take only one id in an update.
    let remove =
        |it: &&Snapshot| json!({"action": "remove-snapshots", "snapshot-ids": [it.snapshot_id]});
    let mut updates = Vec::from_iter(old.iter().map(remove));
    if !table.properties.contains_key(DELETES_METADATA) {
        updates.push(json!({"action": "set-properties", "updates": {DELETES_METADATA: "true"}}));
    }
    let change = json!({"requirements": requirements(&table), "updates": updates});
    garbage.table_uuid.clone_from(&table.table_uuid);
    garbage.snapshots = old.iter().copied().cloned().collect();
    let answer = catalog.commit(&change).await;
    garbage.collect(catalog).await?;
    Ok(answer? && old.len() < SNAPSHOTS_MAX)
}

/// The oldest snapshots that no query as of `since_ms` or later can need.
fn due(table: &Metadata, since_ms: i64) -> Vec<&Snapshot> {
    let least = table.settings_of(MAIN)["min-snapshots-to-keep"].as_u64().map(|it| it as usize);
    let least = least.or(table.property("history.expire.min-snapshots-to-keep")).unwrap_or(1);
    // An old snapshot was current until its child came.
    let young = table.ancestors().take_while(|it| it.timestamp_ms > since_ms).count();
    let kept = table.ancestors().take(least.max(young + 1)).map(|it| it.snapshot_id);
    // Before a rollback or the end of a repair, it was so for longer.
    let moves = table.snapshot_log.windows(2).filter(|pair| pair[1].timestamp_ms > since_ms);
    let kept: BTreeSet<_> = kept.chain(moves.map(|pair| pair[0].snapshot_id)).collect();
    let is_due = |it: &&Snapshot| it.timestamp_ms <= since_ms && !kept.contains(&it.snapshot_id);
    let mut due = Vec::from_iter(table.snapshots.iter().filter(is_due));
    due.sort_by_key(|it| it.sequence_number);
    due.truncate(SNAPSHOTS_MAX);
    due
}

/// The files that these snapshots reach, and those of the table do not.
async fn unreached(
    expired: impl Iterator<Item = &Snapshot>,
    table: &Metadata,
) -> Result<Vec<String>, Failure> {
    let ids = BTreeSet::from_iter(table.snapshots.iter().map(|it| it.snapshot_id));
    // One of Gear's snapshots has only new files and those of its parent, so it need not be read.
    let is_covered = |it: &Snapshot| {
        it.manifest_list.ends_with(LIST_ENDING)
            && it.parent_snapshot_id.is_some_and(|parent| ids.contains(&parent))
    };
    let list = |it: &Snapshot| it.manifest_list.clone();
    let kept_lists = table.snapshots.iter().filter(|it| !is_covered(it)).map(list).collect();
    let lists = &expired.map(list).collect::<BTreeSet<_>>() - &kept_lists;
    if lists.is_empty() {
        return Ok(Vec::new());
    }
    let (mut manifests, mut kept, mut files) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    read_each(table, &kept_lists, |it: Listed| _ = kept.insert(it.manifest_path)).await?;
    read_each(table, &lists, |it: Listed| _ = manifests.insert(it.manifest_path)).await?;
    let manifests = &manifests - &kept;
    let live = |it: Entry| (it.status != DELETED).then_some(it.data_file.file_path);
    read_each(table, &manifests, |it| files.extend(live(it))).await?;
    if !files.is_empty() {
        read_each(table, &kept, |it| _ = live(it).map(|path| files.remove(&path))).await?;
    }
    Ok(files.into_iter().chain(manifests).chain(lists).collect())
}

/// Visits the values of some files of Avro.
async fn read_each<T: DeserializeOwned>(
    table: &Metadata,
    urls: &BTreeSet<String>,
    mut visit: impl FnMut(T),
) -> Result<(), Failure> {
    let reads =
        stream::iter(urls).map(async |url| table.storage.read(url).await.map(|it| (url, it)));
    let mut reads = reads.buffer_unordered(REQUESTS_AT_ONCE);
    while let Some((url, bytes)) = reads.try_next().await? {
        let values = container::read(&bytes).map_err(|it| Failure::stop(it).of(url))?;
        values.into_iter().for_each(&mut visit);
    }
    Ok(())
}
