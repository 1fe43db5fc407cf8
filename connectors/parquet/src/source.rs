//! The source for files of Parquet. A partition is a range of a file, so a job starts without
//! reading any footer.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use gear_connectors::formats::Decodable;
use gear_connectors::internal::{Arrivals, leave_out};
use gear_core::api::source::{EarlierPlace, Partition, SourceConnector, TimeOrder, begins_at};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::{EventTime, WallTime};

use super::file::{Position, RANGE_BYTES, ReadOptions, is_whole};
use super::follow::Following;
use super::reader::{ParquetReader, decode, encode};
use super::time_column::TimeColumn;

/// Reads files of Parquet as records of the type `T`. Each pattern is a file, a folder or a glob.
///
/// Fields find their columns by name, and other columns are not read. A folder such as `day=7` in a
/// file's path gives its value to a field `day` that the file lacks. Timestamps, dates, decimals
/// and UUIDs are converted [as for Avro](gear_connectors::formats::avro::Schema). A row that the
/// type does not accept is quarantined. A file that is damaged, or lacks a column without a
/// default, ends the job.
pub fn parquet_source<T: Decodable>(
    patterns: impl IntoIterator<Item = impl Into<String>>,
) -> ParquetSource<T> {
    let patterns = patterns.into_iter().map(Into::into).collect();
    ParquetSource {
        patterns,
        options: ReadOptions::default(),
        is_plain: false,
        follows: false,
        ignores_replaced: false,
        records: PhantomData,
    }
}

/// A source for files of Parquet; made by [`parquet_source`].
pub struct ParquetSource<T> {
    patterns: Vec<String>,
    options: ReadOptions,
    is_plain: bool,
    follows: bool,
    ignores_replaced: bool,
    records: PhantomData<fn() -> T>,
}

impl<T> ParquetSource<T> {
    /// Takes timestamps without a zone, which pandas and DuckDB write by default, for times in UTC.
    #[must_use]
    pub const fn assume_utc(mut self) -> Self {
        self.options.assumes_utc = true;
        self
    }

    /// Names the column from which the job takes its event time, so that windows close while files
    /// are still unread. The watermark then follows the statistics in the footers: it stays before
    /// the earliest time of all unread row groups. So rows can be in any order. The column is a
    /// timestamp or a date; a nested one has a name like `meta.at`.
    ///
    /// A file without such statistics causes a warning, and holds the watermark back until it has
    /// been read. If a record is earlier than its statistics say, it may be late: the job warns,
    /// and the task goes by them no more.
    #[must_use]
    pub fn time_column(mut self, name: &str) -> Self {
        self.options.time_column = Some(TimeColumn { name: name.into(), convert: None });
        self
    }

    /// As [`Self::time_column`], also for a column of plain integers. `convert` makes the time of
    /// one, and must keep their order, as `EventTime::from_millis` does.
    #[must_use]
    pub fn time_column_with(mut self, name: &str, convert: fn(i64) -> EventTime) -> Self {
        self.options.time_column = Some(TimeColumn { name: name.into(), convert: Some(convert) });
        self
    }

    /// Reads all files also if they belong to a table of Delta, Iceberg or Hudi, or to the output
    /// of Spark's streaming file sink. That is right only if no row was ever updated or deleted, no
    /// file compacted, and no write has failed.
    #[must_use]
    pub const fn as_plain_files(mut self) -> Self {
        self.is_plain = true;
        self
    }

    /// Also reads the files that appear later, each once. A local file is read when it has its
    /// footer. A file that gets other content later stops the job. One that cannot be read causes a
    /// warning, and is retried beside the others.
    #[must_use]
    pub const fn follow(mut self) -> Self {
        self.follows = true;
        self
    }

    /// Only warns if a followed file gets other content, which is then not read.
    #[must_use]
    pub const fn ignore_replaced(mut self) -> Self {
        self.ignores_replaced = true;
        self
    }

    fn arrivals(&self) -> Arrivals {
        Arrivals::new(self.patterns.clone(), Some(is_whole))
            .ignoring_replaced(self.ignores_replaced)
    }

    /// The files, each once. Some programs leave empty ones.
    fn list(&self, files: &mut dyn Files) -> Result<Vec<FileInfo>, IoError> {
        let mut found = Vec::new();
        for pattern in &self.patterns {
            let own = files.list(pattern)?;
            if !self.is_plain {
                super::tables::refuse(pattern, &own, files)?;
            }
            found.extend(own);
        }
        leave_out(&self.patterns, &mut found);
        found.sort_by(|one, other| one.path.cmp(&other.path));
        found.dedup_by(|one, other| one.path == other.path);
        if let Some(pipe) = found.iter().find(|file| file.len == gear_connectors::internal::ONCE) {
            let reason = "Parquet cannot be read from a pipe, because its schema is at its end";
            return Err(gear_connectors::internal::io_error(
                &pipe.path,
                reason,
                IoErrorKind::Other,
            ));
        }
        found.retain(|file| file.len > 0);
        Ok(found)
    }
}

impl<T> fmt::Debug for ParquetSource<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParquetSource").field("patterns", &self.patterns).finish_non_exhaustive()
    }
}

impl<T: Decodable> SourceConnector for ParquetSource<T> {
    type Source = ParquetReader<T>;

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        if self.follows {
            let names = self.arrivals().partitions(files)?;
            if !self.is_plain {
                super::tables::refuse_followed(
                    &self.patterns,
                    names.iter().map(String::as_str),
                    files,
                )?;
            }
            return Ok(names);
        }
        Ok(self.list(files)?.into_iter().flat_map(ranges).collect())
    }

    fn source(&self) -> ParquetReader<T> {
        ParquetReader::new(
            self.options.clone(),
            self.follows.then(|| Following::new(self.arrivals(), &self.patterns, self.is_plain)),
        )
    }

    fn discovers(&self) -> bool {
        self.follows
    }

    fn kind(&self) -> Option<&'static str> {
        Some("parquet")
    }

    fn has_event_time(&self) -> bool {
        false
    }

    fn is_typed(&self) -> bool {
        true
    }

    fn can_read_in_order(&self) -> bool {
        true
    }

    fn time_order(&self) -> TimeOrder {
        if self.options.time_column.is_some() { TimeOrder::Indexed } else { TimeOrder::Unsorted }
    }

    fn changed(
        &self,
        read: &[Partition],
        _: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        let read = positions(read);
        Ok(self.list(files)?.iter().find_map(|file| match read.get(&*file.path) {
            None => Some(format!("{} is new", file.path)),
            Some(at) => (!at.is_in(file, files)).then(|| format!("{} has changed", file.path)),
        }))
    }

    fn earlier_place(&self, saved: &[Partition]) -> Option<EarlierPlace> {
        self.arrivals().earlier_place(saved)
    }

    fn added(
        &self,
        read: &[Partition],
        _: WallTime,
        files: &mut dyn Files,
    ) -> Result<Vec<String>, IoError> {
        let (mut read, mut found) = (positions(read), self.list(files)?);
        let mut is_same = !self.follows;
        found.retain(|file| {
            read.remove(&*file.path)
                .inspect(|at| is_same = is_same && at.is_in(file, files))
                .is_none()
        });
        // If a file is gone, a new one may have its rows, as after an overwrite by Spark.
        Ok(found.into_iter().filter(|_| is_same && read.is_empty()).flat_map(ranges).collect())
    }
}

/// The partitions of a file.
fn ranges(file: FileInfo) -> impl Iterator<Item = String> {
    let position = encode(&Position::begin(&file));
    (0..file.len.div_ceil(RANGE_BYTES))
        .map(move |index| begins_at(&format!("{}#{index}", file.path), &position))
}

/// A position in each file that was read.
fn positions(read: &[Partition]) -> BTreeMap<&str, Position> {
    read.iter().filter_map(|it| decode(it).ok()).map(|(path, _, at)| (path, at)).collect()
}
