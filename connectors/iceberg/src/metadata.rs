//! What the catalog says about a table.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::partition::Partition;
use super::schema::Type;
use super::storage::Storage;

/// The branch that readers see.
pub(crate) const MAIN: &str = "main";
/// The branch that exists while a first copy [replaces](super::replacement) the rows.
pub(crate) const REPLACEMENT: &str = "gear_replacement";

/// Where a commit finds its parent, and which branch it moves. By default both are `main`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Branches {
    pub(crate) reads_replacement: bool,
    pub(crate) writes_replacement: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    format_version: u32,
    pub(crate) table_uuid: String,
    location: String,
    #[serde(default)]
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) current_schema_id: i32,
    pub(crate) schemas: Vec<Value>,
    #[serde(default)]
    pub(crate) last_column_id: i32,
    pub(crate) default_spec_id: i32,
    partition_specs: Vec<Value>,
    #[serde(default)]
    sort_orders: Vec<Value>,
    #[serde(default)]
    default_sort_order_id: i32,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) snapshot_log: Vec<SnapshotLogEntry>,
    #[serde(default)]
    refs: Value,
    current_snapshot_id: Option<i64>,
    #[serde(skip)]
    pub(crate) branches: Branches,
    #[serde(skip)]
    pub(crate) storage: Storage,
}

/// When a snapshot has become the current one.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SnapshotLogEntry {
    pub(crate) snapshot_id: i64,
    pub(crate) timestamp_ms: i64,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: BTreeMap<String, String>,
}

impl Metadata {
    /// Refuses a table to which the sink cannot write.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.format_version != 2 {
            return Err(format!(
                "the table has format {}, and the sink writes format 2; for an older one, set the \
                 table's property `format-version` to 2",
                self.format_version
            ));
        }
        // A new list without the present files would take them out of the table.
        let lacks_snapshot = self.head(MAIN).is_some() && self.present().is_none();
        if lacks_snapshot || self.schema().is_null() || self.spec().is_null() {
            return Err(
                "the catalog has not sent the table's snapshot, schema or partitions".into()
            );
        }
        Ok(())
    }

    pub(crate) fn schema(&self) -> &Value {
        let found = self.schemas.iter().find(|it| it["schema-id"] == self.current_schema_id);
        found.unwrap_or(&Value::Null)
    }

    /// The ids of the columns that the table declares as its key.
    pub(crate) fn identifier_fields(&self) -> Vec<i32> {
        Vec::deserialize(&self.schema()["identifier-field-ids"]).unwrap_or_default()
    }

    /// The present columns, with the names that they have had in all schemas.
    pub(crate) fn columns(&self) -> Result<Type, String> {
        let mut columns = Type::deserialize(self.schema()).map_err(|it| it.to_string())?;
        for earlier in self.schemas.iter().flat_map(Type::deserialize) {
            columns.add_aliases(&earlier);
        }
        Ok(columns)
    }

    /// The fields of the partitions that new files get.
    pub(crate) fn spec(&self) -> &Value {
        self.spec_of(self.default_spec_id)
    }

    /// The ids of the columns by which new files are partitioned or sorted.
    pub(crate) fn ordering_columns(&self) -> Vec<i64> {
        let order = self.sort_orders.iter().find(|it| it["order-id"] == self.default_sort_order_id);
        let lists = [self.spec()].into_iter().chain(order.map(|it| &it["fields"]));
        let fields = lists.filter_map(Value::as_array).flatten();
        fields.filter_map(|it| it["source-id"].as_i64()).collect()
    }

    pub(crate) fn spec_of(&self, id: i32) -> &Value {
        let found = self.partition_specs.iter().find(|it| it["spec-id"] == id);
        found.map_or(&Value::Null, |spec| &spec["fields"])
    }

    /// The fields of a spec. An earlier one can be of a column that was dropped since.
    pub(crate) fn partitions_of(&self, spec: i32) -> Result<Vec<Partition>, String> {
        let schemas = [self.schema()].into_iter().chain(self.schemas.iter().rev());
        let columns = schemas.flat_map(|it| Vec::deserialize(&it["fields"]).unwrap_or_default());
        Partition::all(self.spec_of(spec), &Vec::from_iter(columns), &[])
    }

    pub(crate) fn on(self, branches: Branches) -> Self {
        Self { branches, ..self }
    }

    /// The id of the snapshot of a branch.
    pub(crate) fn head(&self, branch: &str) -> Option<i64> {
        match branch {
            MAIN => self.current_snapshot_id.filter(|id| *id != -1),
            _ => self.settings_of(branch)["snapshot-id"].as_i64(),
        }
    }

    /// The present snapshot of the branch that is read.
    pub(crate) fn present(&self) -> Option<&Snapshot> {
        self.snapshot(self.head(if self.branches.reads_replacement {
            REPLACEMENT
        } else {
            MAIN
        })?)
    }

    pub(crate) fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().find(|it| it.snapshot_id == id)
    }

    /// The present snapshot, its parent and so on, as far as they are known.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = &Snapshot> {
        let mut all = BTreeMap::from_iter(self.snapshots.iter().map(|it| (it.snapshot_id, it)));
        std::iter::successors(self.present(), move |it| all.remove(&it.parent_snapshot_id?))
    }

    /// The names of the branches and tags.
    pub(crate) fn ref_names(&self) -> impl Iterator<Item = &String> {
        self.refs.as_object().into_iter().flat_map(|all| all.keys())
    }

    /// The snapshot of a branch and its settings, such as how long it keeps snapshots.
    pub(crate) fn settings_of(&self, branch: &str) -> &Value {
        &self.refs[branch]
    }

    /// A property of the table, unless it is missing or malformed.
    pub(crate) fn property<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.properties.get(name)?.to_lowercase().parse().ok()
    }

    /// The ids of columns by their names, for files that were imported without ids.
    pub(crate) fn name_mapping(&self) -> Vec<(i32, String)> {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "kebab-case")]
        struct Mapped {
            field_id: Option<i32>,
            names: Vec<String>,
            fields: Option<Vec<Self>>,
        }
        let text = self.properties.get("schema.name-mapping.default");
        let mut next: Vec<Mapped> =
            text.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let mut all = Vec::new();
        while let Some(Mapped { field_id, names, fields }) = next.pop() {
            all.extend(names.into_iter().filter_map(|name| Some((field_id?, name))));
            next.extend(fields.unwrap_or_default());
        }
        all
    }

    /// Where new files of `data` or of `metadata` go.
    pub(crate) fn folder(&self, kind: &str) -> String {
        match self.properties.get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/{kind}", self.location.trim_end_matches('/')),
        }
    }
}
