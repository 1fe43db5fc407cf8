//! Makes the data files of a batch: one for each partition.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use gear_connectors::internal::avro::Typed;
use gear_connectors::kit::Failure;
use gear_parquet::write::{self, FieldId};
use parquet::file::metadata::ParquetMetaData;

use super::metadata::Metadata;
use super::partition::{Part, Partition};
use super::scalar::Scalar;
use super::schema::{NOT_A_STRUCT, Type, fit};
use super::staged;
use super::storage::Storage;

/// More partitions in one batch mean that a column such as an id makes them.
const PARTITIONS_MAX: usize = 10_000;
/// The files that are made before they are uploaded side by side.
const FILES_AT_ONCE: usize = 16;

type RowsByPartition<'a> = BTreeMap<Vec<Part<'a>>, Vec<&'a [u8]>>;

/// How rows of a type become files of a table.
pub(crate) struct Files {
    /// Its fields have the names of their columns.
    pub(crate) typed: Typed,
    pub(crate) ids: Vec<FieldId>,
    pub(crate) partitions: Vec<Partition>,
    /// The names of the columns without a field.
    pub(crate) omitted: Vec<String>,
    pub(crate) storage: Storage,
}

/// A file that is stored.
pub(crate) struct DataFile<'a> {
    pub(crate) url: String,
    pub(crate) partition: Vec<Part<'a>>,
    pub(crate) rows: i64,
    pub(crate) bytes: i64,
    pub(crate) columns: Vec<Column>,
}

/// What readers use to skip a file.
pub(crate) struct Column {
    pub(crate) id: i32,
    pub(crate) nulls: i64,
    pub(crate) bounds: Option<[Vec<u8>; 2]>,
}

impl Files {
    pub(crate) fn new(metadata: &Metadata, typed: &Typed) -> Result<Self, String> {
        Self::with_remedy(metadata, typed, "change the table or the job's type")
    }

    /// `remedy` says what to do if the rows do not fit the table.
    pub(crate) fn with_remedy(
        metadata: &Metadata,
        typed: &Typed,
        remedy: &str,
    ) -> Result<Self, String> {
        let schema = metadata.columns()?;
        let (Type::Struct { fields: columns }, Typed::Record(..)) = (&schema, typed) else {
            return Err(NOT_A_STRUCT.into());
        };
        let mut ids = Vec::new();
        let fitted = fit(typed, &schema, "", &mut ids);
        let typed = fitted.map_err(|reason| format!("{reason}; {remedy}"))?;
        let partitions = Partition::all(metadata.spec(), columns, typed.fields())?;
        let omitted = schema.omitted(&ids);
        Ok(Self { typed, ids, partitions, omitted, storage: metadata.storage.clone() })
    }

    /// Stores the rows of a batch in files whose URLs begin with `prefix`.
    pub(crate) async fn store<'a>(
        &self,
        mut staged: &'a [u8],
        prefix: &str,
    ) -> Result<Vec<DataFile<'a>>, Failure> {
        let next = || (!staged.is_empty()).then(|| Some(staged::take(&mut staged)?.1));
        let groups = self.split(std::iter::from_fn(next))?;
        let (mut files, mut uploads) = (Vec::new(), Vec::new());
        for (partition, rows) in groups {
            let url = format!("{prefix}-{}.parquet", files.len());
            let made = write::file(&self.typed, &self.ids, &[], None, &rows);
            let (content, footer) = made.map_err(Failure::stop)?;
            let (rows, bytes, columns) =
                (rows.len() as i64, content.len() as i64, columns(&self.typed, &footer));
            uploads.push(self.storage.create(url.clone(), content));
            files.push(DataFile { url, partition, rows, bytes, columns });
            if uploads.len() == FILES_AT_ONCE {
                try_join_all(uploads.drain(..)).await?;
            }
        }
        try_join_all(uploads).await?;
        Ok(files)
    }

    /// The rows of each partition, in their order. `None` stands for a damaged row.
    pub(crate) fn split<'a>(
        &self,
        rows: impl Iterator<Item = Option<&'a [u8]>>,
    ) -> Result<RowsByPartition<'a>, Failure> {
        let (mut groups, mut key) = (RowsByPartition::new(), Vec::new());
        for row in rows {
            let row = row.ok_or_else(staged::damaged)?;
            key.clear();
            for partition in &self.partitions {
                key.push(partition.of(self.typed.fields(), row).ok_or_else(staged::damaged)?);
            }
            match groups.get_mut(&key) {
                Some(rows) => rows.push(row),
                None => _ = groups.insert(key.clone(), vec![row]),
            }
            if groups.len() > PARTITIONS_MAX {
                return Err(Failure::stop(format_args!(
                    "one batch has rows of more than {PARTITIONS_MAX} partitions; give the table \
                     fewer partitions, and start the job again"
                )));
            }
        }
        Ok(groups)
    }
}

/// The statistics of the columns that are not nested, over all row groups. Floats get no bounds:
/// a reader would also have to know of NaN. Nor do UUIDs, which Java compares in another order.
pub(crate) fn columns(typed: &Typed, footer: &ParquetMetaData) -> Vec<Column> {
    let described = footer.file_metadata().schema_descr().columns().iter().enumerate();
    let column = |(index, column): (usize, &parquet::schema::types::ColumnDescPtr)| {
        let (_, typed) = typed.fields().iter().find(|(name, _)| name == column.name())?;
        let all = || footer.row_groups().iter().map(|group| group.column(index).statistics());
        let nulls = all().map(|it| it?.null_count_opt()).sum::<Option<u64>>()? as i64;
        let ranges = all().map(|it| Scalar::range(typed, it?));
        let range = ranges.reduce(|all, it| Some([all?[0].min(it?[0]), all?[1].max(it?[1])]))?;
        let range = range.filter(|_| *typed.required() != Typed::Uuid);
        let bounds = range.map(|it| it.map(|scalar| scalar.bound(typed)));
        Some(Column { id: column.self_type().get_basic_info().id(), nulls, bounds })
    };
    described.filter(|(_, column)| column.path().parts().len() == 1).filter_map(column).collect()
}
