//! Manifests, which list data files, and the list of a snapshot's manifests, as in format 2 of
//! Iceberg's specification. Most readers find fields by their ids, but some by their names.

use gear_connectors::internal::avro::{Typed, put_bytes, put_long};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::container;
use super::data::{Column, DataFile};
use super::entry::{ADDED, DATA, DELETED, EXISTING, Entry};
use super::metadata::Metadata;
use super::partition::{Part, Partition};
use super::scalar::Scalar;

fn record(name: &str, fields: impl IntoIterator<Item = Value>) -> Value {
    json!({"type": "record", "name": name, "fields": fields.into_iter().collect::<Value>()})
}

fn field(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"field-id": id, "name": name, "type": kind.into()})
}

fn optional(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"field-id": id, "name": name, "type": ["null", kind.into()], "default": null})
}

/// A map from the ids of columns. Its values have the id that follows that of its keys.
fn by_column(id: i32, name: &str, key: i32, kind: &str) -> Value {
    let entry = [field(key, "key", "int"), field(key + 1, "value", kind)];
    let items = record(&format!("k{key}_v{}", key + 1), entry);
    optional(id, name, json!({"type": "array", "logicalType": "map", "items": items}))
}

fn put_optional<T>(value: Option<T>, out: &mut Vec<u8>, put: impl FnOnce(T, &mut Vec<u8>)) {
    put_long(value.is_some().into(), out);
    if let Some(value) = value {
        put(value, out);
    }
}

/// Writes an array that could be null.
fn put_array<T>(items: Option<&[T]>, out: &mut Vec<u8>, put: impl Fn(&T, &mut Vec<u8>)) {
    put_optional(items, out, |items, out| {
        put_long(items.len() as i64, out);
        items.iter().for_each(|item| put(item, out));
        out.extend((!items.is_empty()).then_some(0));
    });
}

/// How manifests are written for one partition spec of a table.
pub(crate) struct Format<'a> {
    partitions: &'a [Partition],
    spec: i32,
    schema: Value,
    header: [(&'static str, String); 6],
}

/// The schema of a manifest's entries. Their files have `more` fields than an append writes.
fn entry_schema(
    partitions: &[Partition],
    avro: fn(&Partition) -> (String, Value),
    more: &[Value],
) -> Value {
    let part = |it: &Partition| {
        let (name, kind) = avro(it);
        optional(it.id, &name, kind)
    };
    let file = [
        field(134, "content", "int"),
        field(100, "file_path", "string"),
        field(101, "file_format", "string"),
        field(102, "partition", record("r102", partitions.iter().map(part))),
        field(103, "record_count", "long"),
        field(104, "file_size_in_bytes", "long"),
        by_column(109, "value_counts", 119, "long"),
        by_column(110, "null_value_counts", 121, "long"),
        by_column(125, "lower_bounds", 126, "bytes"),
        by_column(128, "upper_bounds", 129, "bytes"),
    ];
    let entry = [
        field(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        field(2, "data_file", record("r2", [&file, more].concat())),
    ];
    record("manifest_entry", entry)
}

impl<'a> Format<'a> {
    pub(crate) fn new(table: &Metadata, spec: i32, partitions: &'a [Partition]) -> Self {
        let header = [
            ("schema", table.schema().to_string()),
            ("schema-id", table.current_schema_id.to_string()),
            ("partition-spec", table.spec_of(spec).to_string()),
            ("partition-spec-id", spec.to_string()),
            ("format-version", "2".into()),
            ("content", "data".into()),
        ];
        Self { partitions, spec, schema: entry_schema(partitions, Partition::avro, &[]), header }
    }

    /// Ends the names of the manifests whose entries are encoded in this way, and of no others.
    pub(crate) fn ending(&self) -> String {
        // Names do not change the encoding. So a merge also gives older entries the present ones.
        let unnamed =
            entry_schema(self.partitions, |it| (format!("p{}", it.id), it.avro_type()), &[]);
        let schema = crc32c::crc32c(unnamed.to_string().as_bytes());
        format!("-gear-{}-{schema:08x}.avro", self.spec)
    }

    /// The manifest of new files, and its entry without a snapshot. The files inherit snapshot and
    /// sequence number from the list, so the manifest stays right after a conflict.
    pub(crate) fn of_files(&self, url: String, files: &[DataFile<'_>]) -> (Vec<u8>, Listed) {
        let content = container::write(&self.schema, &self.header, files, |file, out| {
            self.put_file(file, out);
        });
        let summary = |(index, it): (usize, &Partition)| {
            Summary::of(it, files.iter().map(|file| file.partition[index]))
        };
        let listed = Listed {
            added_files_count: files.len() as i64,
            added_rows_count: files.iter().map(|file| file.rows).sum(),
            // `Listed::added_by` lowers it to the number of the snapshot.
            min_sequence_number: i64::MAX,
            ..self.listed(url, &content, summary)
        };
        (content, listed)
    }

    /// One manifest for the files of several that have [`Self::ending`], with their contents.
    /// `None` if one is damaged.
    pub(crate) fn of_manifests(
        &self,
        url: String,
        manifests: &[Listed],
        contents: &[Vec<u8>],
    ) -> Option<(Vec<u8>, Listed)> {
        let mut entries = Vec::new();
        for (listed, content) in manifests.iter().zip(contents) {
            let blocks = container::blocks(content)?.blocks;
            if blocks.len() as i64 != listed.added_files_count + listed.existing_files_count {
                return None;
            }
            entries.extend(blocks.into_iter().map(|(_, entry)| (listed, entry)));
        }
        let mut added = Vec::new();
        put_inheriting(&mut added);
        let content =
            container::write(&self.schema, &self.header, &entries, |(from, entry), out| {
                let Some(file) = entry.strip_prefix(&*added) else { return out.extend(*entry) };
                put_long(EXISTING, out);
                for inherited in
                    [from.added_snapshot_id, from.sequence_number, from.sequence_number]
                {
                    put_optional(Some(inherited), out, put_long);
                }
                out.extend(file);
            });
        let summaries = |index| manifests.iter().map(move |it| it.partitions.as_ref()?.get(index));
        let all: Vec<Vec<&Summary>> =
            (0..self.partitions.len()).map(|it| summaries(it).collect()).collect::<Option<_>>()?;
        let summary = |(index, Partition { typed, .. }): (usize, &Partition)| {
            let all = || all[index].iter();
            let bounds = || all().flat_map(|it| [&it.lower_bound, &it.upper_bound]).flatten();
            Summary {
                contains_null: all().any(|it| it.contains_null),
                contains_nan: Some(false),
                lower_bound: bounds().min_by_key(|it| Scalar::of_bound(typed, it)).cloned(),
                upper_bound: bounds().max_by_key(|it| Scalar::of_bound(typed, it)).cloned(),
            }
        };
        let rows = |it: &Listed| it.added_rows_count + it.existing_rows_count;
        let listed = Listed {
            existing_files_count: entries.len() as i64,
            existing_rows_count: manifests.iter().map(rows).sum(),
            min_sequence_number: manifests.iter().map(|it| it.min_sequence_number).min()?,
            ..self.listed(url, &content, summary)
        };
        Some((content, listed))
    }

    /// The manifest that has these entries, all of one content.
    pub(crate) fn of_entries(
        &self,
        url: String,
        content: i32,
        entries: &[Entry],
    ) -> (Vec<u8>, Listed) {
        let offsets = json!({"type": "array", "element-id": 133, "items": "long"});
        let ids = json!({"type": "array", "element-id": 136, "items": "int"});
        let more = [
            by_column(108, "column_sizes", 117, "long"),
            by_column(137, "nan_value_counts", 138, "long"),
            optional(131, "key_metadata", "bytes"),
            optional(132, "split_offsets", offsets),
            optional(135, "equality_ids", ids),
            optional(140, "sort_order_id", "int"),
            optional(143, "referenced_data_file", "string"),
        ];
        let mut header = self.header.clone();
        let [.., (_, kind)] = &mut header;
        *kind = if content == DATA { "data" } else { "deletes" }.into();
        let encode = container::encoder(&entry_schema(&[], Partition::avro, &more));
        let schema = entry_schema(self.partitions, Partition::avro, &more);
        let bytes = container::write(&schema, &header, entries, |entry, out| {
            encode(entry, out);
            let rest = behind_partition(out).expect("the entry was just encoded").len();
            let rest = out.split_off(out.len() - rest);
            self.put_partition(|index, it| entry.data_file.partition.get(index, &it.typed), out);
            out.extend(rest);
        });
        let summary = |(index, it): (usize, &Partition)| {
            Summary::of(it, entries.iter().map(|own| own.data_file.partition.get(index, &it.typed)))
        };
        let with = |status| entries.iter().filter(move |it| it.status == status);
        let rows = |status| with(status).map(|it| it.data_file.record_count).sum();
        let sequences = with(EXISTING).filter_map(|it| it.sequence_number);
        let listed = Listed {
            content,
            min_sequence_number: sequences.min().unwrap_or(i64::MAX),
            added_files_count: with(ADDED).count() as i64,
            existing_files_count: with(EXISTING).count() as i64,
            deleted_files_count: with(DELETED).count() as i64,
            added_rows_count: rows(ADDED),
            existing_rows_count: rows(EXISTING),
            deleted_rows_count: rows(DELETED),
            ..self.listed(url, &bytes, summary)
        };
        (bytes, listed)
    }

    fn listed(
        &self,
        url: String,
        content: &[u8],
        summary: impl Fn((usize, &Partition)) -> Summary,
    ) -> Listed {
        Listed {
            manifest_path: url,
            manifest_length: content.len() as i64,
            partition_spec_id: self.spec,
            partitions: Some(self.partitions.iter().enumerate().map(summary).collect()),
            ..Listed::default()
        }
    }

    fn put_partition<'p>(&self, part: impl Fn(usize, &Partition) -> Part<'p>, out: &mut Vec<u8>) {
        for (index, partition) in self.partitions.iter().enumerate() {
            put_optional(part(index, partition), out, |it, out| it.put(&partition.typed, out));
        }
    }

    fn put_file(&self, file: &DataFile<'_>, out: &mut Vec<u8>) {
        put_inheriting(out);
        put_long(DATA.into(), out);
        put_bytes(file.url.as_bytes(), out);
        put_bytes(b"PARQUET", out);
        self.put_partition(|index, _| file.partition[index], out);
        put_long(file.rows, out);
        put_long(file.bytes, out);
        for is_nulls in [false, true] {
            put_array(Some(&file.columns), out, |Column { id, nulls, .. }, out| {
                put_long((*id).into(), out);
                put_long(if is_nulls { *nulls } else { file.rows }, out);
            });
        }
        let bounded: Vec<_> =
            file.columns.iter().filter_map(|it| Some((it.id, it.bounds.as_ref()?))).collect();
        for side in 0..2 {
            put_array(Some(&bounded), out, |(id, bounds), out| {
                put_long((*id).into(), out);
                put_bytes(&bounds[side], out);
            });
        }
    }
}

/// The fields that follow the partition, in an entry whose partition has no values.
fn behind_partition(mut entry: &[u8]) -> Option<&[u8]> {
    use Typed::{Int, Long, Optional, Text};

    let inherited = &Optional(Long.into());
    let before = [&Int, inherited, inherited, inherited, &Int, &Text, &Text];
    before.iter().try_for_each(|typed| typed.skip(&mut entry)).map(|()| entry)
}

/// Begins the entry of a new file: its snapshot and its two sequence numbers are null.
fn put_inheriting(out: &mut Vec<u8>) {
    [ADDED, 0, 0, 0].into_iter().for_each(|it| put_long(it, out));
}

/// An entry of a list. The defaults and the other names are those of format 1, which a table can
/// have had before.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) manifest_path: String,
    pub(crate) manifest_length: i64,
    pub(crate) partition_spec_id: i32,
    #[serde(default)]
    pub(crate) content: i32,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    #[serde(default)]
    min_sequence_number: i64,
    pub(crate) added_snapshot_id: i64,
    #[serde(alias = "added_data_files_count")]
    pub(crate) added_files_count: i64,
    #[serde(alias = "existing_data_files_count")]
    pub(crate) existing_files_count: i64,
    #[serde(alias = "deleted_data_files_count")]
    deleted_files_count: i64,
    pub(crate) added_rows_count: i64,
    existing_rows_count: i64,
    deleted_rows_count: i64,
    partitions: Option<Vec<Summary>>,
    key_metadata: Option<Vec<u8>>,
}

/// The values that a field of the partitions has in a manifest.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Summary {
    contains_null: bool,
    contains_nan: Option<bool>,
    lower_bound: Option<Vec<u8>>,
    upper_bound: Option<Vec<u8>>,
}

impl Summary {
    fn of<'p>(field: &Partition, parts: impl Iterator<Item = Part<'p>> + Clone) -> Self {
        Self {
            contains_null: parts.clone().any(|part| part.is_none()),
            contains_nan: Some(false),
            lower_bound: parts.clone().flatten().min().map(|it| it.bound(&field.typed)),
            upper_bound: parts.flatten().max().map(|it| it.bound(&field.typed)),
        }
    }
}

impl Listed {
    /// The entry of a new manifest in the list of this snapshot.
    pub(crate) fn added_by(&self, added_snapshot_id: i64, sequence_number: i64) -> Self {
        let min_sequence_number = self.min_sequence_number.min(sequence_number);
        Self { added_snapshot_id, sequence_number, min_sequence_number, ..self.clone() }
    }
}

/// The list of a snapshot.
pub(crate) fn list(header: &[(&str, String)], manifests: &[Listed]) -> Vec<u8> {
    let summary = [
        field(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let summaries = json!({"type": "array", "element-id": 508, "items": record("r508", summary)});
    let entry = [
        field(500, "manifest_path", "string"),
        field(501, "manifest_length", "long"),
        field(502, "partition_spec_id", "int"),
        field(517, "content", "int"),
        field(515, "sequence_number", "long"),
        field(516, "min_sequence_number", "long"),
        field(503, "added_snapshot_id", "long"),
        field(504, "added_files_count", "int"),
        field(505, "existing_files_count", "int"),
        field(506, "deleted_files_count", "int"),
        field(512, "added_rows_count", "long"),
        field(513, "existing_rows_count", "long"),
        field(514, "deleted_rows_count", "long"),
        optional(507, "partitions", summaries),
        optional(519, "key_metadata", "bytes"),
    ];
    let schema = record("manifest_file", entry);
    container::write(&schema, header, manifests, container::encoder(&schema))
}
