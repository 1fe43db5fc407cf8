//! Adds a batch to a table, once.
//!
//! A property of the table has the number of each writer's last batch, its *mark*. One commit adds
//! the snapshot and raises the mark, and requires that the table has no other new snapshot. After a
//! conflict or an unknown outcome the mark is read again. A summary of the snapshot would not do:
//! it vanishes when the snapshot expires.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, SystemTime};

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::versioned::damaged;
use gear_connectors::kit::{Batch, Failure};
use serde_json::{Value, json};

use super::catalog::Session;
use super::data::Files;
use super::manifest::{self, Format, Listed};
use super::merge::Merged;
use super::metadata::Metadata;
use super::{container, narrow, storage};

/// After this many conflicts the kit warns, and the delivery begins again.
const CONFLICTS_MAX: u64 = 50;
/// The longest pause after a conflict grows by this time with each one.
const PAUSE_STEP_MILLIS: u64 = 50;

pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Adds a batch whose rows have the type `staged`. `present` is the type that the job has now. Adds
/// the names of the fields that it leaves out to `dropped`.
pub(crate) async fn append(
    session: &Session<'_>,
    batch: &Batch<'_>,
    staged: &Typed,
    present: Option<&Typed>,
    dropped: &mut Vec<String>,
) -> Result<(), Failure> {
    let mut table = session.load().await?;
    if has(&table, batch)? {
        return Ok(());
    }
    // Nothing is ever replaced or deleted, because a commit that seems lost may still succeed.
    let (name, uuid) = (format!("gear-{}-{:016x}", batch.id(), random()), table.table_uuid.clone());
    let schema = table.columns().map_err(Failure::stop)?;
    let typed = narrow::narrowed(staged, &schema, present, dropped);
    let narrow = (!dropped.is_empty()).then(|| narrow::rows(staged, &typed, batch.bytes()));
    let narrow = narrow.map(|it| it.ok_or_else(|| Failure::stop(damaged("a staged row"))));
    let (narrow, files) = (narrow.transpose()?, Files::new(&table, &typed).map_err(Failure::stop)?);
    let rows = narrow.as_deref().unwrap_or(batch.bytes());
    let stored = files.store(rows, &format!("{}/{name}", table.folder("data"))).await?;
    let (format, prefix) =
        (Format::new(&table, &files.partitions), format!("{}/{name}", table.folder("metadata")));
    let (content, new) = format.of_files(format!("{prefix}{}", format.ending()), &stored);
    storage::create(new.manifest_path.clone(), content).await?;
    let mut merged: Option<Merged> = None;
    let bytes = stored.iter().map(|file| file.bytes).sum();
    for conflicts in 0..CONFLICTS_MAX {
        // Making the files takes long, so the table is read again even before the first try.
        table = session.load().await?;
        if table.table_uuid != uuid {
            return Err(Failure::again("the table was replaced while files were written for it"));
        }
        if has(&table, batch)? {
            return Ok(());
        }
        let present = manifests(&table).await?;
        // A merge takes long enough to cause a conflict, so it is kept for the next try.
        if !merged.as_ref().is_some_and(|it| it.fits(&present)) {
            merged =
                Merged::of(&table, &format, &present, &format!("{prefix}-{conflicts}")).await?;
        }
        let change = change(&table, &new, bytes, present, merged.as_ref(), batch).await?;
        match session.commit(&change).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            // Older catalogs call it a bad request if another branch has taken the sequence number.
            Err(failure)
                if failure.is_final()
                    && session.load().await?.last_sequence_number > table.last_sequence_number => {}
            Err(failure) => return Err(failure),
        }
        let pause = random() % ((conflicts + 1) * PAUSE_STEP_MILLIS);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    Err(Failure::again("other writers keep changing the table first; give the sink fewer tasks"))
}

fn mark(batch: &Batch<'_>) -> String {
    format!("gear.{}", batch.writer())
}

/// True if the table has the batch.
fn has(table: &Metadata, batch: &Batch<'_>) -> Result<bool, Failure> {
    let (name, next) = (mark(batch), batch.number());
    let last = table.property::<u64>(&name).unwrap_or(0);
    if last < next - 1 {
        return Err(Failure::stop(format_args!(
            "the table was dropped and created again, or its property `{name}` was changed: it has \
             batch {last}, and the next one is {next}. Start from an older savepoint, or set the \
             property to {} to go on without the rows between",
            next - 1
        )));
    }
    Ok(last >= next)
}

/// The manifests of the present snapshot.
async fn manifests(table: &Metadata) -> Result<Vec<Listed>, Failure> {
    let Some(url) = table.main().map(|it| &it.manifest_list) else { return Ok(Vec::new()) };
    let list = container::read(&storage::read(url).await?);
    list.map_err(|reason| Failure::stop(format_args!("{url}: {reason}")))
}

/// Stores the list of a new snapshot, and returns the request that commits it.
async fn change(
    table: &Metadata,
    new: &Listed,
    bytes: i64,
    present: Vec<Listed>,
    merged: Option<&Merged>,
    batch: &Batch<'_>,
) -> Result<Value, Failure> {
    let (id, sequence) = ((random() >> 1).cast_signed(), table.last_sequence_number + 1);
    let (parent, mut manifests) = (table.main(), vec![new.added_by(id, sequence)]);
    manifests.extend(merged.map(|it| it.listed.added_by(id, sequence)));
    manifests.extend(present.into_iter().filter(|old| merged.is_none_or(|it| !it.replaces(old))));
    let parent_id = json!(parent.map(|it| it.snapshot_id));
    let header = [
        ("snapshot-id", id.to_string()),
        ("parent-snapshot-id", parent_id.to_string()),
        ("sequence-number", sequence.to_string()),
        ("format-version", "2".into()),
    ];
    let url = format!("{}/snap-{id}-gear.avro", table.folder("metadata"));
    storage::create(url.clone(), manifest::list(&header, &manifests)).await?;

    let mut summary = BTreeMap::from([("operation".to_owned(), "append".to_owned())]);
    let added = [
        ("records", new.added_rows_count),
        ("data-files", new.added_files_count),
        ("files-size", bytes),
    ];
    summary.extend(added.map(|(what, count)| (format!("added-{what}"), count.to_string())));
    let same = ["delete-files", "position-deletes", "equality-deletes"].map(|what| (what, 0));
    for (what, more) in added.into_iter().chain(same) {
        let name = format!("total-{what}");
        let before = parent.map_or(Some(0), |it| it.summary.get(&name)?.parse::<i64>().ok());
        summary.extend(before.map(|before| (name, before.saturating_add(more).to_string())));
    }
    // Catalogs refuse a snapshot that is much older than the table's last change.
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    let mut snapshot = json!({
        "snapshot-id": id,
        "sequence-number": sequence,
        "timestamp-ms": now.max(table.last_updated_ms),
        "manifest-list": url,
        "summary": summary,
        "schema-id": table.current_schema_id,
    });
    if parent.is_some() {
        snapshot["parent-snapshot-id"] = parent_id.clone();
    }
    let mut branch = table.branch().as_object().cloned().unwrap_or_default();
    let moved = [("action", "set-snapshot-ref"), ("ref-name", "main"), ("type", "branch")];
    branch.extend(moved.map(|(name, text)| (name.to_owned(), text.into())));
    branch.insert("snapshot-id".into(), id.into());
    Ok(json!({
        "requirements": [
            {"type": "assert-table-uuid", "uuid": table.table_uuid},
            {"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": parent_id},
        ],
        "updates": [
            {"action": "add-snapshot", "snapshot": snapshot},
            branch,
            {"action": "set-properties", "updates": {mark(batch): batch.number().to_string()}},
        ],
    }))
}
