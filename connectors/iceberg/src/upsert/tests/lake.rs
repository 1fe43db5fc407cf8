//! A catalog in memory with one table on the disk, and a reader that follows the specification.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use futures_util::FutureExt as _;
use gear_connectors::internal::avro::{Typed, encode};
use gear_connectors::kit::Failure;
use gear_parquet::write::{self, FieldId};
use parquet::file::reader::SerializedFileReader;
use parquet::record::{Row, RowAccessor as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::commit::{Attempt, LIST_ENDING, Transactions, commit, random};
use crate::entry::{ContentFile, DATA, DELETED, Entry};
use crate::manifest::Listed;
use crate::metadata::Metadata;
use crate::target::Target;
use crate::upsert::plan::Edit;
use crate::upsert::{Key, Listing};
use crate::{container, schema};

pub(crate) struct Lake {
    folder: tempfile::TempDir,
    pub(crate) table: RefCell<Value>,
}

fn avro<T: serde::de::DeserializeOwned>(path: &str) -> Vec<T> {
    container::read(&fs::read(path).unwrap()).unwrap()
}

fn rows(entry: &Entry) -> impl Iterator<Item = Row> + use<> {
    let reader = SerializedFileReader::try_from(&*entry.data_file.file_path).unwrap();
    reader.into_iter().map(Result::unwrap)
}

impl Lake {
    /// The table that a sink would create.
    pub(crate) fn new(target: &Target) -> Self {
        let typed = target.typed.as_ref().unwrap();
        let key = Key::fields(typed, &target.table.key).unwrap();
        Self::created(schema::of(typed, &target.table.partitions, &key).unwrap())
    }

    pub(crate) fn created(mut request: Value) -> Self {
        // The sink syncs each file, which takes most of the time on a disk.
        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        fs::create_dir(folder.path().join("metadata")).unwrap();
        let mut schema = request["schema"].take();
        schema["schema-id"] = json!(0);
        let table = json!({
            "format-version": 2, "table-uuid": "u", "location": folder.path(), "last-updated-ms": 1,
            "last-column-id": schema["fields"].as_array().unwrap().len(),
            "properties": request["properties"],
            "current-schema-id": 0, "schemas": [schema], "snapshots": [],
            "default-spec-id": 0, "partition-specs": [request["partition-spec"]],
        });
        Self { folder, table: table.into() }
    }

    pub(crate) fn metadata(&self) -> Metadata {
        Metadata::deserialize(&*self.table.borrow()).unwrap()
    }

    /// Gives the table another schema, by a change of its columns.
    pub(crate) fn alter(&self, change: impl FnOnce(&mut Vec<Value>)) {
        let (mut schema, id) =
            (self.metadata().schema().clone(), self.metadata().current_schema_id + 1);
        let mut table = self.table.borrow_mut();
        change(schema["fields"].as_array_mut().unwrap());
        (schema["schema-id"], table["current-schema-id"]) = (json!(id), json!(id));
        table["schemas"].as_array_mut().unwrap().push(schema);
    }

    /// Gives new files a partition by this transform of the column with this id.
    pub(crate) fn repartition(&self, column: i32, transform: &str) {
        let (id, mut table) = (self.metadata().default_spec_id + 1, self.table.borrow_mut());
        let field = json!({
            "source-id": column, "field-id": 1010 + id, "name": "p", "transform": transform,
        });
        let spec = json!({"spec-id": id, "fields": [field]});
        table["partition-specs"].as_array_mut().unwrap().push(spec);
        table["default-spec-id"] = json!(id);
    }

    pub(crate) fn head(&self) -> i64 {
        self.metadata().present().unwrap().snapshot_id
    }

    /// Makes a tag, or rolls a branch back.
    pub(crate) fn set_ref(&self, name: &str, id: i64) {
        let update = json!({"action": "set-snapshot-ref", "ref-name": name, "snapshot-id": id});
        apply(&update, &mut self.table.borrow_mut());
    }

    pub(crate) fn manifests(&self) -> Vec<Listed> {
        self.metadata().present().map(|it| avro(&it.manifest_list)).unwrap_or_default()
    }

    /// The live entries.
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let mut all = Vec::new();
        for listed in self.manifests() {
            for mut entry in avro::<Entry>(&listed.manifest_path) {
                entry.sequence_number.get_or_insert(listed.sequence_number);
                entry.data_file.partition.spec = listed.partition_spec_id;
                all.extend((entry.status != DELETED).then_some(entry));
            }
        }
        all
    }

    /// The live rows, by their files and positions.
    pub(crate) fn scan(&self) -> BTreeMap<(String, i64), Row> {
        let (mut entries, mut live) = (self.entries(), BTreeMap::new());
        entries.sort_by_key(|it| (it.sequence_number, it.data_file.content));
        for entry in &entries {
            if entry.data_file.content == DATA {
                live.extend(
                    (0..).map(|at| (entry.data_file.file_path.clone(), at)).zip(rows(entry)),
                );
                continue;
            }
            let place = |row: Row| (row.get_string(0).unwrap().clone(), row.get_long(1).unwrap());
            let places: Vec<_> = rows(entry).map(place).collect();
            assert!(places.is_sorted() && places.len() as i64 == entry.data_file.record_count);
            let is_beside = |path: &str| {
                let mut all = entries.iter().map(|it| &it.data_file);
                all.any(|it| it.file_path == path && it.partition == entry.data_file.partition)
            };
            places.iter().filter(|it| is_beside(&it.0)).for_each(|place| _ = live.remove(place));
        }
        live
    }

    /// The live rows as sorted texts.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines: Vec<_> = self.scan().values().map(Row::to_string).collect();
        lines.sort();
        lines
    }

    /// Stores a file of another program, which has no bounds in its manifest.
    pub(crate) fn store<T: Serialize + Deserialize<'static>>(
        &self,
        ids: &[i32],
        rows: &[T],
    ) -> ContentFile {
        let (typed, mut encoded) = (Typed::of::<T>().unwrap(), vec![Vec::new(); rows.len()]);
        rows.iter().zip(&mut encoded).for_each(|(row, out)| encode(&typed.plan(), row, out));
        let ids: Vec<_> = ids.iter().map(|id| FieldId { id: *id, is_local: false }).collect();
        let encoded: Vec<_> = encoded.iter().map(Vec::as_slice).collect();
        let (bytes, _) = write::file(&typed, &ids, &[], None, &encoded).unwrap();
        let path = format!("{}/{}", self.folder.path().display(), random());
        fs::write(&path, &bytes).unwrap();
        ContentFile::of_data(path, rows.len() as i64, bytes.len(), &[])
    }

    /// A commit of another program.
    pub(crate) fn edit(
        &self,
        operation: &'static str,
        added: ContentFile,
        removed: BTreeSet<String>,
    ) {
        let (edit, mut listing) = (Edit { added: vec![added], removed }, Listing::default());
        let propose = async |attempt: &Attempt| {
            listing.update(&attempt.table.storage, &attempt.manifests).await?;
            listing.propose(attempt, &edit, operation).await.map(Some)
        };
        assert!(wait(commit(self, &self.metadata(), None, propose)).unwrap());
        // Gear knows its own snapshots by the names of their lists.
        let mut table = self.table.borrow_mut();
        let list =
            &mut table["snapshots"].as_array_mut().unwrap().last_mut().unwrap()["manifest-list"];
        let other = list.as_str().unwrap().replace(LIST_ENDING, ".avro");
        fs::rename(list.as_str().unwrap(), &other).unwrap();
        *list = other.into();
    }
}

/// Nothing here waits for anything outside, so it needs no runtime.
pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    let mut future = Box::pin(future);
    std::iter::repeat_with(|| future.as_mut().now_or_never()).flatten().next().unwrap()
}

impl Transactions for Lake {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        let mut table = self.metadata();
        let heads = Vec::from_iter(table.ref_names().filter_map(|name| table.head(name)));
        table.snapshots.retain(|it| heads.contains(&it.snapshot_id));
        Ok(Some(table))
    }

    async fn find_with_history(&self) -> Result<Option<Metadata>, Failure> {
        Ok(Some(self.metadata()))
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        let mut table = self.table.borrow_mut();
        let all = |it: &Value| it.as_array().unwrap().clone();
        let holds = |it: &Value| {
            let branch = it["ref"].as_str().map(|name| &table["refs"][name]);
            branch.is_none_or(|branch| branch["snapshot-id"] == it["snapshot-id"])
                && it.get("current-schema-id").is_none_or(|id| *id == table["current-schema-id"])
        };
        if !all(&change["requirements"]).iter().all(holds) {
            return Ok(false);
        }
        all(&change["updates"]).iter().for_each(|update| apply(update, &mut table));
        Ok(true)
    }
}

fn apply(update: &Value, table: &mut Value) {
    let (name, snapshot) = (update["ref-name"].as_str().unwrap_or_default(), &update["snapshot"]);
    let snapshots = table["snapshots"].as_array_mut().unwrap();
    match update["action"].as_str().unwrap() {
        "add-snapshot" => {
            snapshots.push(snapshot.clone());
            table["last-sequence-number"] = snapshot["sequence-number"].clone();
        }
        "add-schema" => {
            table["schemas"].as_array_mut().unwrap().push(update["schema"].clone());
            table["last-column-id"] = update["last-column-id"].clone();
        }
        "set-current-schema" => {
            let added = table["schemas"].as_array().unwrap().last().unwrap();
            let schema = if update["schema-id"] == -1 { added } else { update };
            table["current-schema-id"] = schema["schema-id"].clone();
        }
        "remove-snapshots" => snapshots.retain(|it| it["snapshot-id"] != update["snapshot-ids"][0]),
        "set-snapshot-ref" => table["refs"][name] = json!({"snapshot-id": update["snapshot-id"]}),
        "set-properties" => {
            for (name, value) in update["updates"].as_object().unwrap() {
                table["properties"][name] = value.clone();
            }
        }
        "remove-snapshot-ref" => _ = table["refs"].as_object_mut().unwrap().remove(name),
        "remove-properties" => {
            let names = update["removals"].as_array().unwrap();
            table["properties"]
                .as_object_mut()
                .unwrap()
                .retain(|it, _| !names.contains(&json!(it)));
        }
        other => panic!("{other}"),
    }
    table["current-snapshot-id"] = table.pointer("/refs/main/snapshot-id").cloned().into();
}
