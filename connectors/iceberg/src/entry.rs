//! An entry of a manifest, with all that a table of format 2 has there. So the entries of other
//! programs can move to a new manifest.

use serde::{Deserialize, Serialize};

use super::data::Column;
use super::partition::PartitionTuple;

/// The status of a file: an earlier snapshot has added it, or this one adds or removes it.
pub(crate) const EXISTING: i64 = 0;
pub(crate) const ADDED: i64 = 1;
pub(crate) const DELETED: i64 = 2;
/// The content of a file.
pub(crate) const DATA: i32 = 0;
pub(crate) const POSITION_DELETES: i32 = 1;
pub(crate) const EQUALITY_DELETES: i32 = 2;
/// The ids of the columns of position deletes.
pub(crate) const PATH_ID: i32 = 2_147_483_546;
pub(crate) const POSITION_ID: i32 = 2_147_483_545;

/// What is null is inherited from the manifest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) status: i64,
    pub(crate) snapshot_id: Option<i64>,
    pub(crate) sequence_number: Option<i64>,
    pub(crate) file_sequence_number: Option<i64>,
    pub(crate) data_file: ContentFile,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OfColumn<T> {
    key: i32,
    value: T,
}

type ByColumn<T> = Option<Vec<OfColumn<T>>>;

/// A data file or a delete file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ContentFile {
    #[serde(default)]
    pub(crate) content: i32,
    pub(crate) file_path: String,
    pub(crate) file_format: String,
    pub(crate) partition: PartitionTuple,
    pub(crate) record_count: i64,
    pub(crate) file_size_in_bytes: i64,
    value_counts: ByColumn<i64>,
    null_value_counts: ByColumn<i64>,
    lower_bounds: ByColumn<Vec<u8>>,
    upper_bounds: ByColumn<Vec<u8>>,
    column_sizes: ByColumn<i64>,
    nan_value_counts: ByColumn<i64>,
    key_metadata: Option<Vec<u8>>,
    split_offsets: Option<Vec<i64>>,
    equality_ids: Option<Vec<i32>>,
    sort_order_id: Option<i32>,
    referenced_data_file: Option<String>,
}

impl ContentFile {
    pub(crate) fn of_data(url: String, rows: i64, bytes: usize, columns: &[Column]) -> Self {
        fn each<T>(all: &[Column], value: impl Fn(&Column) -> Option<T>) -> ByColumn<T> {
            Some(
                all.iter()
                    .filter_map(|it| Some(OfColumn { key: it.id, value: value(it)? }))
                    .collect(),
            )
        }
        Self {
            file_path: url,
            file_format: "PARQUET".into(),
            record_count: rows,
            file_size_in_bytes: bytes as i64,
            value_counts: each(columns, |_| Some(rows)),
            null_value_counts: each(columns, |it| Some(it.nulls)),
            lower_bounds: each(columns, |it| Some(it.bounds.as_ref()?[0].clone())),
            upper_bounds: each(columns, |it| Some(it.bounds.as_ref()?[1].clone())),
            ..Self::default()
        }
    }

    /// Deletes in one data file. Older readers know that only by bounds that have its whole path.
    pub(crate) fn of_deletes(url: String, rows: i64, bytes: usize, data_file: &str) -> Self {
        let path = Column { id: PATH_ID, nulls: 0, bounds: Some([data_file; 2].map(Vec::from)) };
        Self {
            content: POSITION_DELETES,
            referenced_data_file: Some(data_file.to_owned()),
            ..Self::of_data(url, rows, bytes, &[path])
        }
    }

    pub(crate) fn in_partition(self, partition: &PartitionTuple) -> Self {
        Self { partition: partition.clone(), ..self }
    }

    /// What all files of one manifest have in common: their spec, and whether they are deletes.
    pub(crate) fn manifest_kind(&self) -> (i32, i32) {
        (self.partition.spec, (self.content != DATA).into())
    }

    pub(crate) fn bounds(&self, column: i32) -> Option<[&[u8]; 2]> {
        let [lower, upper] = [&self.lower_bounds, &self.upper_bounds]
            .map(|all| all.as_ref()?.iter().find(|it| it.key == column));
        Some([&lower?.value, &upper?.value])
    }

    /// The data file of a delete file, if it is known to have only one.
    pub(crate) fn referenced(&self) -> Option<&str> {
        let bounds = self.bounds(PATH_ID).filter(|[lower, upper]| lower == upper);
        self.referenced_data_file.as_deref().or_else(|| str::from_utf8(bounds?[0]).ok())
    }
}
