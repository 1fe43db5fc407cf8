//! Adds a snapshot to a table, once, with optimistic concurrency.
//!
//! A property of the table has the number of each writer's last batch, its *mark*. One commit adds
//! the snapshot and raises the mark, and requires that the table has no other new snapshot. After a
//! conflict or an unknown outcome the mark is read again. A summary of the snapshot would not do:
//! it vanishes when the snapshot expires.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, SystemTime};

use gear_connectors::internal::{BatchLink, REPAIR, Replacement};
use gear_connectors::kit::Failure;
use serde_json::{Value, json};

use super::lineage::LastCommit;
use super::manifest::{self, Listed};
use super::metadata::{Branches, MAIN, Metadata, REPLACEMENT};
use super::storage::Storage;
use super::{container, lineage};

/// After this many conflicts the kit warns, and the delivery begins again.
const CONFLICTS_MAX: u64 = 50;
/// The longest pause after a conflict grows by this time with each one.
const PAUSE_STEP_MILLIS: u64 = 50;

/// Ends the name of the manifest list of each of Gear's snapshots.
pub(crate) const LIST_ENDING: &str = "-gear.avro";

pub(crate) fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}

pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// A table in its catalog.
pub(crate) trait Transactions {
    /// The table as it is now, if it exists.
    async fn find(&self) -> Result<Option<Metadata>, Failure>;

    /// The same with all snapshots, of which there can be very many.
    async fn find_with_history(&self) -> Result<Option<Metadata>, Failure> {
        self.find().await
    }

    /// With a UUID, only the table that has it is accepted.
    async fn load(&self, uuid: Option<&str>) -> Result<Metadata, Failure> {
        let table = self.find().await?.filter(|it| uuid.is_none_or(|uuid| it.table_uuid == uuid));
        table.ok_or_else(|| match uuid {
            Some(uuid) => Failure::stop(format_args!(
                "the job has written to the table with the UUID {uuid}, which was dropped or has \
                 another name, and a new one would get only later changes; restore that table, \
                 name it in the job, or {REPAIR}"
            )),
            None => {
                Failure::stop("the table does not exist; correct its name, or call `.create()`")
            }
        })
    }

    /// Changes the table. False if a requirement does not hold.
    async fn commit(&self, change: &Value) -> Result<bool, Failure>;

    /// True if the service removes the files that no snapshot has, and takes no deletes.
    fn deletes_own_files(&self) -> bool {
        false
    }

    /// Its files, as each loaded table has them.
    fn storage(&self) -> Storage {
        Storage::default()
    }

    async fn back_off(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

/// Names a batch.
pub(crate) struct Mark {
    pub(crate) writer: String,
    pub(crate) batch: u64,
    pub(crate) link: Option<BatchLink>,
    /// Counts the commits of a mirror's batch in one table. A table gets only some batches, so the
    /// stamp of the link and this number are then the mark.
    pub(crate) part: Option<u32>,
    /// The name of its job, by which a later start without state knows the rows.
    pub(crate) job: Option<String>,
}

impl Mark {
    pub(crate) const fn new(writer: String, batch: u64, link: Option<BatchLink>) -> Self {
        Self { writer, batch, link, part: None, job: None }
    }

    /// Such a commit repairs a table, so it must not depend on the table's files.
    pub(crate) fn removes_all_rows(&self) -> bool {
        self.replacement() == Some(Replacement::Begins)
    }

    const PREFIX: &str = "gear.";
    const PART: &str = "gear.mirror.part";

    fn property(&self) -> String {
        format!("{}{}", Self::PREFIX, self.writer)
    }

    /// The name of the property that says that a job has written to a table.
    pub(crate) fn of_job(job: &str) -> String {
        format!("{}job.{job}", Self::PREFIX)
    }

    /// True if the table has a batch of any job.
    pub(crate) fn is_any_in(table: &Metadata) -> bool {
        table.properties.keys().any(|name| name.starts_with(Self::PREFIX))
    }

    /// Begins the names of new files. Nothing is ever replaced or deleted, because a commit that
    /// seems lost may still succeed.
    pub(crate) fn new_name(&self) -> String {
        format!("gear-{}-{}-{:016x}", self.writer, self.batch, random())
    }

    /// True if the table has the batch.
    pub(crate) fn is_in(&self, table: &Metadata) -> bool {
        let Some(link) = self.link.filter(|_| self.part.is_some()) else {
            return table.property::<u64>(&self.property()) >= Some(self.batch);
        };
        let last = LastCommit::of(table, link.previous).stamp;
        (last, table.property(Self::PART)) >= (link.stamp, self.part)
    }

    pub(crate) fn replacement(&self) -> Option<Replacement> {
        self.link?.replacement
    }

    /// What the commit of the batch changes besides the rows.
    fn updates(&self, Attempt { table, id, sequence, .. }: &Attempt) -> Vec<Value> {
        let mut properties = BTreeMap::from([match self.part {
            Some(part) => (Self::PART.to_owned(), part.to_string()),
            None => (self.property(), self.batch.to_string()),
        }]);
        properties.extend(self.link.map(|link| lineage::property(link, *id, *sequence)));
        properties.extend(self.job.as_ref().map(|job| (Self::of_job(job), "written".into())));
        let mut updates = vec![json!({"action": "set-properties", "updates": properties})];
        let is_replaced = self.replacement().is_some() && !table.branches.writes_replacement;
        // An earlier mirror would go on writing the branch, so it loses the table at once.
        if is_replaced || self.part.is_some() && self.replacement() == Some(Replacement::Begins) {
            // Earlier jobs must not go on with rows that are not theirs.
            let all = table.properties.keys().filter(|it| it.starts_with(lineage::PREFIX));
            let others = Vec::from_iter(all.filter(|it| !properties.contains_key(*it)));
            let removal = json!({"action": "remove-properties", "removals": others});
            updates.extend(others.first().map(|_| removal));
        }
        if is_replaced {
            let removal = json!({"action": "remove-snapshot-ref", "ref-name": REPLACEMENT});
            updates.extend(table.head(REPLACEMENT).map(|_| removal));
        }
        updates
    }

    /// Stops if the table lacks the batch before, of the same start.
    pub(crate) fn check_previous(&self, table: &Metadata) -> Result<(), Failure> {
        let (name, next) = (self.property(), self.batch);
        let last = table.property::<u64>(&name).unwrap_or(0);
        if last < next - 1 {
            return Err(Failure::stop(format_args!(
                "the table was dropped and created again, or its property `{name}` was changed: it \
                 has batch {last}, and the next one is {next}. Start from an older savepoint, or \
                 set the property to {} to go on without the rows between",
                next - 1
            )));
        }
        Ok(())
    }
}

/// One try of a commit.
pub(crate) struct Attempt {
    pub(crate) table: Metadata,
    /// Those of the table's present snapshot.
    pub(crate) manifests: Vec<Listed>,
    /// The id and the sequence number of the new snapshot.
    pub(crate) id: i64,
    pub(crate) sequence: i64,
}

/// The snapshot that an attempt wants to add.
pub(crate) struct Proposal {
    pub(crate) operation: &'static str,
    pub(crate) manifests: Vec<Listed>,
    pub(crate) added: Counts,
    pub(crate) removed: Counts,
}

/// What the summary of a snapshot says about some files.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) records: i64,
    pub(crate) data_files: i64,
    pub(crate) bytes: i64,
    pub(crate) delete_files: i64,
    pub(crate) positions: i64,
    pub(crate) equalities: i64,
}

/// Commits what `propose` makes of the present table, and asks it again after each conflict. False
/// if it has nothing to propose, or if the table has the mark already. `before` is the table for
/// which files were written.
pub(crate) async fn commit(
    catalog: &impl Transactions,
    before: &Metadata,
    mark: Option<&Mark>,
    mut propose: impl AsyncFnMut(&Attempt) -> Result<Option<Proposal>, Failure>,
) -> Result<bool, Failure> {
    // The next try of the delivery finds out whether another table will do.
    let reload = async || {
        let gone = "the table was dropped or replaced while files were written for it";
        let table = catalog.find().await?.filter(|it| it.table_uuid == before.table_uuid);
        table.ok_or_else(|| Failure::again(gone))
    };
    for conflicts in 0..CONFLICTS_MAX {
        // Making the files takes long, so the table is read again even before the first try.
        let table = reload().await?;
        if mark.is_some_and(|it| it.is_in(&table)) {
            return Ok(false);
        }
        let (id, sequence) = ((random() >> 1).cast_signed(), table.last_sequence_number + 1);
        let manifests = match manifests(&table).await {
            Err(_) if mark.is_some_and(Mark::removes_all_rows) => Vec::new(),
            read => read?,
        };
        let attempt = Attempt { manifests, table, id, sequence };
        let Some(proposal) = propose(&attempt).await? else { return Ok(false) };
        match catalog.commit(&change(&attempt, &proposal, mark).await?).await {
            Ok(true) => return Ok(true),
            Ok(false) => {}
            // Older catalogs call it a bad request if another branch has taken the sequence number.
            Err(failure)
                if failure.is_final() && reload().await?.last_sequence_number >= sequence => {}
            Err(failure) => return Err(failure),
        }
        let pause = random() % ((conflicts + 1) * PAUSE_STEP_MILLIS);
        catalog.back_off(Duration::from_millis(pause)).await;
    }
    Err(Failure::again(
        "other writers keep changing the table first; let them commit less often, or give the \
         sink fewer tasks",
    ))
}

/// The manifests of the present snapshot.
pub(crate) async fn manifests(table: &Metadata) -> Result<Vec<Listed>, Failure> {
    let Some(url) = table.present().map(|it| &it.manifest_list) else { return Ok(Vec::new()) };
    let list = container::read(&table.storage.read(url).await?);
    list.map_err(|reason| Failure::stop(format_args!("{url}: {reason}")))
}

fn summary(table: &Metadata, proposal: &Proposal, mark: Option<&Mark>) -> BTreeMap<String, String> {
    let Proposal { operation, added, removed, .. } = *proposal;
    let mut summary = BTreeMap::from([("operation".to_owned(), operation.to_owned())]);
    for (what, gone, more, fewer) in [
        ("records", "deleted", added.records, removed.records),
        ("data-files", "deleted", added.data_files, removed.data_files),
        ("files-size", "removed", added.bytes, removed.bytes),
        ("delete-files", "removed", added.delete_files, removed.delete_files),
        ("position-deletes", "removed", added.positions, removed.positions),
        ("equality-deletes", "removed", added.equalities, removed.equalities),
    ] {
        let changes = [("added", more), (gone, fewer)].into_iter().filter(|it| it.1 != 0);
        summary.extend(changes.map(|(how, count)| (format!("{how}-{what}"), count.to_string())));
        let name = format!("total-{what}");
        let before =
            table.present().map_or(Some(0), |it| it.summary.get(&name)?.parse::<i64>().ok());
        let before = if mark.is_some_and(Mark::removes_all_rows) { Some(fewer) } else { before };
        summary.extend(before.map(|it| (name, it.saturating_add(more - fewer).to_string())));
    }
    summary
}

/// Stores the list of a new snapshot, and returns the request that commits it.
async fn change(
    attempt: &Attempt,
    proposal: &Proposal,
    mark: Option<&Mark>,
) -> Result<Value, Failure> {
    let Attempt { ref table, id, sequence, .. } = *attempt;
    let parent = table.present();
    let parent_id = json!(parent.map(|it| it.snapshot_id));
    let header = [
        ("snapshot-id", id.to_string()),
        ("parent-snapshot-id", parent_id.to_string()),
        ("sequence-number", sequence.to_string()),
        ("format-version", "2".into()),
    ];
    let url = format!("{}/snap-{id}{LIST_ENDING}", table.folder("metadata"));
    table.storage.create(url.clone(), manifest::list(&header, &proposal.manifests)).await?;
    // Catalogs refuse a snapshot that is much older than the table's last change.
    let mut snapshot = json!({
        "snapshot-id": id,
        "sequence-number": sequence,
        "timestamp-ms": now_ms().max(table.last_updated_ms),
        "manifest-list": url,
        "summary": summary(table, proposal, mark),
        "schema-id": table.current_schema_id,
    });
    if parent.is_some() {
        snapshot["parent-snapshot-id"] = parent_id;
    }
    let name = if table.branches.writes_replacement { REPLACEMENT } else { MAIN };
    let mut branch = table.settings_of(name).as_object().cloned().unwrap_or_default();
    let moved = [("action", "set-snapshot-ref"), ("ref-name", name), ("type", "branch")];
    branch.extend(moved.map(|(name, text)| (name.to_owned(), text.into())));
    branch.insert("snapshot-id".into(), id.into());
    let mut updates = vec![json!({"action": "add-snapshot", "snapshot": snapshot}), branch.into()];
    updates.extend(mark.into_iter().flat_map(|mark| mark.updates(attempt)));
    Ok(json!({"requirements": requirements(table), "updates": updates}))
}

/// Lets a change fail if the table has been replaced, or has another snapshot by then.
pub(crate) fn requirements(table: &Metadata) -> Value {
    let branches =
        [MAIN].into_iter().chain((table.branches != Branches::default()).then_some(REPLACEMENT));
    let is_unmoved = |name| {
        let head = table.head(name);
        json!({"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": head})
    };
    let is_same = json!({"type": "assert-table-uuid", "uuid": table.table_uuid});
    [is_same].into_iter().chain(branches.map(is_unmoved)).collect()
}
