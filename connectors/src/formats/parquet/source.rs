//! The source for files of Parquet. A partition is a range of a file, so a job starts without
//! reading any footer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use gear_core::api::record::Meta;
use gear_core::api::source::{
    Advance, Partition, Source, SourceConnector, SourceContext, TimeOrder, begins_at,
};
use gear_core::api::{FileInfo, Files, Owned};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::{Duration, EventTime, WallTime};
use serde::de::DeserializeOwned;

use super::file::{Pause, Position, RANGE_BYTES, Range};
use crate::files::MALFORMED_BYTES_KEPT;
use crate::files::sink::own_folders::leave_out;
use crate::files::source::typed::guarded;
use crate::formats::avro::value;
use crate::versioned;

const TAG: u8 = b'Q';
const VERSION: u8 = 1;
/// Interval between looks for the answer of a server.
const POLL: Duration = Duration::from_millis(10);

/// Reads files of Parquet as records of the type `T`. Each pattern is a file, a folder or a glob.
///
/// Fields find their columns by name, and other columns are not read. A folder such as `day=7` in a
/// file's path gives its value to a field `day` that the file lacks. Timestamps, dates, decimals
/// and UUIDs are converted [as for Avro](crate::formats::avro::Schema). A row that the type does
/// not accept is quarantined. A file that is damaged, or lacks a column without a default, ends the
/// job.
pub fn parquet_source<T: Owned + DeserializeOwned>(
    patterns: impl IntoIterator<Item = impl Into<String>>,
) -> ParquetSource<T> {
    let patterns = patterns.into_iter().map(Into::into).collect();
    ParquetSource { patterns, assumes_utc: false, records: PhantomData }
}

/// A source for files of Parquet; made by [`parquet_source`].
pub struct ParquetSource<T> {
    patterns: Vec<String>,
    assumes_utc: bool,
    records: PhantomData<fn() -> T>,
}

impl<T> ParquetSource<T> {
    /// Takes timestamps without a zone, which pandas and DuckDB write by default, for times in UTC.
    #[must_use]
    pub const fn assume_utc(mut self) -> Self {
        self.assumes_utc = true;
        self
    }

    /// The files, each once. Some programs leave empty ones.
    fn list(&self, files: &mut dyn Files) -> Result<Vec<FileInfo>, IoError> {
        let lists = self.patterns.iter().map(|pattern| files.list(pattern));
        let mut found = lists.collect::<Result<Vec<_>, _>>()?.concat();
        leave_out(&self.patterns, &mut found);
        found.sort_by(|one, other| one.path.cmp(&other.path));
        found.dedup_by(|one, other| one.path == other.path);
        if let Some(pipe) = found.iter().find(|file| file.len == crate::fs::ONCE) {
            let reason = "Parquet cannot be read from a pipe, because its schema is at its end";
            return Err(crate::fs::io_error(&pipe.path, reason, IoErrorKind::Other));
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

fn encode(position: &Position) -> Vec<u8> {
    versioned::encode(TAG, VERSION, position).expect("postcard encodes numbers")
}

/// The file of a partition, the index of its range, and its position.
fn decode(partition: &Partition) -> Result<(&str, u64, Position), String> {
    let what = format!("the position of `{}`", partition.name);
    let saved = partition.position.as_deref().unwrap_or_default();
    let position = versioned::decode(TAG, VERSION, &what, saved)?;
    let parts = partition.name.rsplit_once('#');
    let parts = parts.and_then(|(path, index)| Some((path, index.parse().ok()?, position)));
    parts.ok_or_else(|| versioned::damaged(&what))
}

impl<T: Owned + DeserializeOwned> SourceConnector for ParquetSource<T> {
    type Source = ParquetReader<T>;

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        let ranges = |FileInfo { path, len, .. }| {
            let position = encode(&Position { len, ..Position::default() });
            let indexes = 0..len.div_ceil(RANGE_BYTES);
            indexes.map(move |index| begins_at(&format!("{path}#{index}"), &position))
        };
        Ok(self.list(files)?.into_iter().flat_map(ranges).collect())
    }

    fn source(&self) -> ParquetReader<T> {
        ParquetReader {
            assumes_utc: self.assumes_utc,
            partitions: Vec::new(),
            number: 0,
            range: None,
            row: Vec::new(),
            record: Cell::new(None),
            bytes: 0,
            is_refused: false,
        }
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

    fn time_order(&self) -> TimeOrder {
        TimeOrder::Unsorted
    }

    fn changed(
        &self,
        read: &[Partition],
        _: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        let read = read.iter().filter_map(|partition| decode(partition).ok());
        let lens: BTreeMap<_, _> = read.map(|(path, _, position)| (path, position.len)).collect();
        Ok(self.list(files)?.iter().find_map(|file| match lens.get(&*file.path) {
            None => Some(format!("{} is new", file.path)),
            Some(len) => (*len != file.len).then(|| format!("{} has changed", file.path)),
        }))
    }
}

/// Reads the partitions of a [`ParquetSource`] that one task has, one after the other.
pub struct ParquetReader<T> {
    assumes_utc: bool,
    partitions: Vec<Partition>,
    /// The partition that is being read. Those before it are done.
    number: usize,
    range: Option<(Range, Position)>,
    row: Vec<u8>,
    /// The current record, until the engine takes it.
    record: Cell<Option<T>>,
    /// The bytes of the ranges that are done.
    bytes: u64,
    is_refused: bool,
}

impl<T> fmt::Debug for ParquetReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParquetReader").field("number", &self.number).finish_non_exhaustive()
    }
}

#[inline]
fn record<T: DeserializeOwned>(range: &Range, row: &[u8]) -> Result<T, String> {
    let decoded = guarded(|| value::decode(&range.assembly().plan, row, false))?;
    decoded.map_err(|error| match error {
        // The byte in a row means nothing to the user.
        crate::formats::Error::At { place, what } => match place.split_once('(') {
            Some((_, field)) => format!("the column `{}`: {what}", field.trim_end_matches(')')),
            None => what,
        },
        error => error.to_string(),
    })
}

impl<T: Owned + DeserializeOwned> ParquetReader<T> {
    #[cold]
    fn without_row(&mut self, pause: Pause, cx: &SourceContext<'_>) -> Result<Advance, String> {
        let (range, position) = self.range.as_ref().expect("a range has paused");
        match pause {
            Pause::Busy => Ok(Advance::Wait(cx.now)),
            Pause::Io(error) if error.kind == IoErrorKind::Unavailable => {
                Ok(Advance::Wait(cx.now + POLL))
            }
            Pause::Io(error) => Err(error.to_string()),
            Pause::Refused(reason) => {
                self.is_refused = true;
                Err(format!("the file `{}` cannot be read: {reason}", range.path.escape_debug()))
            }
            Pause::End => {
                let partition = &mut self.partitions[self.number];
                (partition.position, partition.done) = (Some(encode(position)), true);
                self.bytes += range.bytes_read();
                self.range = None;
                Ok(Advance::PartitionEnd(self.number as u32))
            }
        }
    }

    /// The quarantine gets the row as JSON.
    #[cold]
    fn malformed(&self, reason: &str) -> Advance {
        let (range, Position { group, rows, .. }) = self.range.as_ref().expect("it has a row");
        let json = record::<serde_json::Value>(range, &self.row);
        let mut bytes = json.map_or_else(|_| self.row.clone(), |json| json.to_string().into());
        bytes.truncate(MALFORMED_BYTES_KEPT);
        let position = format!("row {rows} of row group {}", group + 1);
        let reason = format!("{position} of `{}`: {reason}", range.path);
        Advance::Malformed { partition: self.number as u32, position, bytes, reason }
    }
}

impl<T: Owned + DeserializeOwned> Source for ParquetReader<T> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        self.partitions = partitions.to_vec();
        Ok(())
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let (range, position) = match &mut self.range {
            Some(reading) => reading,
            None => {
                let rest = self.partitions[self.number..].iter().position(|it| !it.done);
                let Some(skipped) = rest else { return Ok(Advance::End) };
                self.number += skipped;
                let (path, index, position) = decode(&self.partitions[self.number])?;
                self.range.insert((Range::new(path.into(), index, self.assumes_utc), position))
            }
        };
        let decoded = match range.row::<T>(position, &mut self.row, cx.files) {
            Ok(Some(record)) => Ok(record),
            Ok(None) => record(range, &self.row).inspect(|_| range.make_all_rows()),
            Err(pause) => return self.without_row(pause, cx),
        };
        Ok(match decoded {
            Ok(record) => {
                self.record.set(Some(record));
                Advance::Record
            }
            Err(reason) => self.malformed(&reason),
        })
    }

    #[inline]
    fn current(&self) -> (Meta, T) {
        // The engine asks a second time only after a panic, so the record is not cloned for that.
        let record = self.record.take().unwrap_or_else(|| {
            let (range, _) = self.range.as_ref().expect("it has a row");
            let again = range.peeked().or_else(|| record(range, &self.row).ok());
            again.expect("the row was decoded before")
        });
        (Meta { at: EventTime::MIN, partition: self.number as u32 }, record)
    }

    fn positions(&self) -> Vec<Partition> {
        let mut partitions = self.partitions.clone();
        if let Some((_, position)) = &self.range {
            partitions[self.number].position = Some(encode(position));
        }
        partitions
    }

    fn has_failed_for_good(&self) -> bool {
        self.is_refused
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.partitions.get(partition as usize).is_some_and(|partition| !partition.done)
    }

    fn bytes_read(&self) -> u64 {
        self.bytes + self.range.as_ref().map_or(0, |(range, _)| range.bytes_read())
    }
}
