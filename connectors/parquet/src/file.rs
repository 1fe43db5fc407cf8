//! Reads the rows of a range of a file. A row group belongs to the range that has its first byte.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_connectors::driver::schemes::capabilities;
use gear_connectors::formats::Error;
use gear_connectors::internal::{self, Lender, avro};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::EventTime;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetStatisticsPolicy, RowGroupMetaData};
use serde::{Deserialize, Serialize};

use super::assembly::Assembly;
use super::columns::Column;
use super::flat::Row;
use super::time_column::{GroupTimes, TimeColumn};

/// The largest size of a range. Those of a file have the same size. It is part of the meaning of
/// saved positions.
pub(crate) const RANGE_BYTES: u64 = 32 * 1_024 * 1_024;
/// The largest footer, in bytes: enough for 100 columns in 5,000 row groups.
pub(crate) const FOOTER_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// The most bytes of a row group's columns that a task reads into memory, as the file has them.
pub(crate) const GROUP_BYTES_MAX: u64 = 1_024 * 1_024 * 1_024;
/// The most bytes that are read, and the most rows that are decoded, in one step.
const STEP_BYTES: usize = 8 * 1_024 * 1_024;
pub(crate) const STEP_ROWS: u64 = 1_024;
/// A range reads this many times its footer before it yields to an earlier one.
const BYTES_PER_FOOTER_BYTE: u64 = 16;
/// The length of the footer, and four letters.
pub(crate) const TAIL_BYTES: u64 = 8;

/// How far a range is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The length of the file, and the CRC32C of its footer once that is read. They tell the file
    /// from another one with its name, on any machine.
    pub(crate) len: u64,
    pub(crate) footer: Option<u32>,
    pub(crate) group: u32,
    /// The rows of the group that the job has got.
    pub(crate) rows: u64,
    /// What the listing has said of a file on a server, such as a hash of an object's ETag.
    pub(crate) version: Option<u64>,
}

impl Position {
    /// The position in a listed file that has not been read.
    pub(crate) fn begin(file: &FileInfo) -> Self {
        let version = capabilities(&file.path).is_remote.then_some(file.identity ^ file.version);
        Self { len: file.len, version, ..Self::default() }
    }

    /// True if this is a position in a listed file. Footers on a server are not compared, because
    /// each would cost several requests.
    pub(crate) fn is_in(&self, file: &FileInfo, files: &mut dyn Files) -> bool {
        self.len == file.len
            && match (Self::begin(file).version, self.footer) {
                (Some(now), _) => self.version.is_none_or(|version| version == now),
                (None, Some(crc)) => footer_crc(file, files) == Some(crc),
                (None, None) => true,
            }
    }
}

/// The CRC32C of a local file's footer, if it can be read.
fn footer_crc(file: &FileInfo, files: &mut dyn Files) -> Option<u32> {
    let end = file.len.checked_sub(TAIL_BYTES)?;
    files.stat(&file.path).ok()?;
    let len = internal::bytes_at(&file.path, end, size_of::<u32>(), files).ok()?;
    let len = u64::from(u32::from_le_bytes(len.try_into().ok()?)).min(FOOTER_BYTES_MAX);
    let footer = internal::bytes_at(&file.path, end.checked_sub(len)?, len as usize, files).ok()?;
    Some(crc32c::crc32c(&footer))
}

/// Why a range has not returned a row.
pub(crate) enum Pause {
    /// It has done a step, and can continue at once.
    Busy,
    End,
    /// Reading has failed.
    Io(IoError),
    /// The file cannot be read, however often it is tried.
    Refused(String),
}

impl From<IoError> for Pause {
    fn from(error: IoError) -> Self {
        Self::Io(error)
    }
}

fn damaged(what: impl std::fmt::Display) -> Pause {
    let what = internal::reason(what);
    Pause::Refused(format!("it is damaged, or is not Parquet: {}", what.escape_debug()))
}

fn guarded<T>(call: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Pause> {
    super::read::guarded(call).map_err(|error| match error {
        ParquetError::General(what) => damaged(what),
        other => damaged(other),
    })
}

/// Bytes of the file that are being read.
#[derive(Default)]
struct Fetch {
    bytes: Vec<u8>,
    total: u64,
}

impl Fetch {
    /// These bytes. After a pause, ask for the same ones again.
    fn get(
        &mut self,
        path: &str,
        start: u64,
        len: u64,
        files: &mut dyn Files,
    ) -> Result<Vec<u8>, Pause> {
        let (mut filled, len) = (self.bytes.len(), len as usize);
        self.bytes.reserve_exact(len - filled);
        self.bytes.resize(len.min(filled + STEP_BYTES), 0);
        let mut read = || {
            while filled < self.bytes.len() {
                match files.read_at(path, start + filled as u64, &mut self.bytes[filled..])? {
                    0 => return Err(damaged("it has become shorter")),
                    more => filled += more,
                }
            }
            Ok(())
        };
        let result = read();
        self.bytes.truncate(filled);
        result?;
        if filled < len {
            return Err(Pause::Busy);
        }
        self.total += len as u64;
        Ok(std::mem::take(&mut self.bytes))
    }
}

/// What the job has said about its files.
#[derive(Clone, Default)]
pub(crate) struct ReadOptions {
    pub(crate) assumes_utc: bool,
    pub(crate) time_column: Option<TimeColumn>,
}

/// What the footer says.
struct Opened {
    metadata: ParquetMetaData,
    assembly: Assembly,
    times: GroupTimes,
}

/// A range of a file that is being read.
pub(crate) struct Range {
    pub(crate) path: String,
    /// `None` for all of a followed file.
    pub(crate) index: Option<u64>,
    options: ReadOptions,
    fetch: Fetch,
    is_seen: bool,
    footer_len: Option<u64>,
    opened: Option<Opened>,
    /// The columns of the present row group, as far as they are read.
    columns: Vec<Column>,
    /// The rows of that group which were decoded, and the number of the next one that is made.
    decoded: u64,
    next: u64,
    /// The converted values of the present row, and where they start.
    row: Vec<u8>,
    starts: Vec<usize>,
    /// True if its plain columns were not converted.
    is_in_columns: bool,
    /// True if the type has accepted a row only as a whole, as it will further ones.
    needs_whole_rows: Cell<bool>,
}

impl Range {
    pub(crate) fn new(path: String, index: Option<u64>, options: ReadOptions) -> Self {
        let (fetch, columns) = (Fetch::default(), Vec::new());
        let (is_seen, footer_len, opened, decoded, next) = (false, None, None, 0, 0);
        Self {
            path,
            index,
            options,
            fetch,
            is_seen,
            footer_len,
            opened,
            columns,
            decoded,
            next,
            row: Vec::new(),
            starts: Vec::new(),
            is_in_columns: false,
            needs_whole_rows: Cell::new(false),
        }
    }

    pub(crate) const fn bytes_read(&self) -> u64 {
        self.fetch.total
    }

    /// How rows are made; known after the first one.
    #[inline]
    pub(crate) fn assembly(&self) -> &Assembly {
        &self.opened.as_ref().expect("a row has been made").assembly
    }

    #[inline(always)]
    fn parts<'r>(&'r self, lender: Lender<'r>) -> Row<'r> {
        let Self { columns, row, starts, .. } = self;
        let at = (self.next.wrapping_sub(1) % STEP_ROWS) as usize;
        Row { plan: &self.assembly().plan, columns, at, converted: row, starts, lender }
    }

    /// The record of the present row, or why the type does not accept it.
    #[inline(always)]
    pub(crate) fn record<'r, V: Deserialize<'r>>(
        &'r self,
        lender: Lender<'r>,
    ) -> Result<V, String> {
        if let Some(record) = self.record_by_cells(lender) {
            return Ok(record);
        }
        self.whole_record(lender).inspect(|_| self.needs_whole_rows.set(true))
    }

    #[inline(always)]
    pub(crate) fn record_by_cells<'r, V: Deserialize<'r>>(
        &'r self,
        lender: Lender<'r>,
    ) -> Option<V> {
        let selection = self.assembly().selection.as_ref().filter(|_| self.is_in_columns)?;
        catch_unwind(AssertUnwindSafe(|| self.parts(lender).decode(selection))).unwrap_or(None)
    }

    /// Decodes the whole row as Avro.
    #[inline(never)]
    pub(crate) fn whole_record<'r, V: Deserialize<'r>>(
        &'r self,
        lender: Lender<'r>,
    ) -> Result<V, String> {
        let row = self.whole_row(lender);
        let decoded = internal::guarded(|| avro::decode_row(&self.assembly().plan, row, lender))?;
        decoded.map_err(|error| match error {
            // The byte in a row means nothing to the user.
            Error::At { place, what } => match place.split_once('(') {
                Some((_, field)) => format!("the column `{}`: {what}", field.trim_end_matches(')')),
                None => what,
            },
            error => error.to_string(),
        })
    }

    pub(crate) fn whole_row<'r>(&'r self, lender: Lender<'r>) -> &'r [u8] {
        match self.is_in_columns {
            true => {
                lender.bytes(&self.assembly().complete(&self.parts(lender)).unwrap_or_default())
            }
            false => &self.row,
        }
    }

    /// Moves to the row at a position, and the position behind it.
    #[inline(always)]
    pub(crate) fn advance<T: Deserialize<'static>>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<(), Pause> {
        loop {
            if self.next == self.decoded {
                self.decode::<T>(at, files)?;
            }
            let place = (self.next % STEP_ROWS) as usize;
            self.next += 1;
            let Self { opened, columns, row, starts, .. } = self;
            let assembly = &opened.as_ref().expect("rows have been decoded").assembly;
            let is_whole = assembly.selection.is_none() || self.needs_whole_rows.get();
            if assembly.convert(place, is_whole, columns, row, starts).is_none() {
                return Err(damaged("its columns do not fit together, or a row is too large"));
            }
            self.is_in_columns = !is_whole;
            if self.next > at.rows {
                at.rows = self.next;
                return Ok(());
            }
        }
    }

    /// Decodes the next rows.
    #[cold]
    fn decode<T: Deserialize<'static>>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<(), Pause> {
        self.open::<T>(at, files)?;
        let Opened { metadata, assembly, .. } =
            self.opened.as_ref().expect("it has just been opened");
        let (group, rows) = loop {
            let group = metadata.row_groups().get(at.group as usize).ok_or(Pause::End)?;
            let rows = u64::try_from(group.num_rows()).map_err(|_| damaged("negative rows"))?;
            if self.has(group, at.len)? && at.rows < rows {
                break (group, rows);
            }
            let was_read = self.decoded > 0;
            self.columns.clear();
            (at.group, at.rows, self.decoded, self.next) = (at.group + 1, 0, 0, 0);
            // Another range may be earlier now.
            if was_read && self.options.time_column.is_some() {
                return Err(Pause::Busy);
            }
        };
        if let Some(leaf) = assembly.leaves.get(self.columns.len()) {
            let ranges = assembly.leaves.iter().map(|leaf| group.column(*leaf).byte_range().1);
            let bytes = guarded(|| Ok(ranges.fold(0, u64::saturating_add)))?;
            let footer = at.len - TAIL_BYTES - self.footer_len.unwrap_or(0);
            let meta =
                &guarded(|| super::footer::corrected(group.column(*leaf), metadata, footer))?;
            let (start, len) = guarded(|| Ok(meta.byte_range()))?;
            if start.saturating_add(len) > at.len {
                return Err(damaged("a column is outside the file"));
            } else if bytes > GROUP_BYTES_MAX {
                return Err(Pause::Refused(format!(
                    "the columns of the type have {bytes} bytes in one row group, and a task reads \
                     up to {GROUP_BYTES_MAX}; write it with smaller row groups"
                )));
            } else if matches!(meta.compression(), Compression::BROTLI(_) | Compression::LZO) {
                let reason = "it is compressed with Brotli or LZO; write it with Snappy or zstd";
                return Err(Pause::Refused(reason.to_owned()));
            }
            let bytes = self.fetch.get(&self.path, start, len, files)?;
            self.columns.push(guarded(|| Column::new(meta, bytes.into(), rows as usize))?);
            return Err(Pause::Busy);
        }
        let count = STEP_ROWS.min(rows - self.decoded);
        guarded(|| self.columns.iter_mut().try_for_each(|column| column.read(count as usize)))?;
        self.decoded += count;
        // After a restart, these may be rows that the job has had.
        if self.decoded <= at.rows {
            self.next = self.decoded;
            return Err(Pause::Busy);
        }
        Ok(())
    }

    /// True if a row group of a file with this length belongs to the range.
    fn has(&self, group: &RowGroupMetaData, len: u64) -> Result<bool, Pause> {
        // The ranges of a file go up to its length.
        let start = guarded(|| Ok(first_byte(group)))?.min(len - 1);
        let index = start / len.div_ceil(len.div_ceil(RANGE_BYTES));
        Ok(self.index.is_none_or(|own| own == index))
    }

    /// The earliest time of the row groups from a position on, by their statistics.
    pub(crate) fn earliest(&self, at: &Position) -> Option<EventTime> {
        let Opened { metadata, times, .. } = self.opened.as_ref()?;
        let rest = metadata.row_groups().iter().zip(&times.earliest).skip(at.group as usize);
        let own = rest.filter(|(group, _)| self.has(group, at.len).unwrap_or(true));
        own.map(|(_, earliest)| *earliest).min().filter(|earliest| *earliest < EventTime::MAX)
    }

    /// True if the task may read an earlier range first: this one is between two row groups, and to
    /// read its footer again costs little beside what it has read.
    pub(crate) fn may_yield(&self) -> bool {
        self.options.time_column.is_some()
            && self.columns.is_empty()
            && self.fetch.bytes.is_empty()
            && self.footer_len.is_some_and(|len| self.fetch.total / BYTES_PER_FOOTER_BYTE > len)
    }

    /// Why the file does not have the statistics of the job's time column.
    pub(crate) fn lack_of_statistics(&self) -> Option<&'static str> {
        self.opened.as_ref()?.times.lack
    }

    /// Reads the footer, unless the range has it.
    pub(crate) fn open<T: Deserialize<'static>>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<(), Pause> {
        if self.opened.is_none() {
            self.opened = Some(self.read_footer::<T>(at, files)?);
        }
        Ok(())
    }

    fn read_footer<T: Deserialize<'static>>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<Opened, Pause> {
        let replaced = || {
            let reason = "it has changed since the job began to read it; put the old file back \
                          under this name, or start over with --fresh";
            Pause::Refused(reason.to_owned())
        };
        if !self.is_seen {
            let len = files.stat(&self.path)?.len;
            // The length of a followed file counts from the first look on.
            if at.len > 0 && at.len != len {
                return Err(replaced());
            }
            at.len = len;
        }
        self.is_seen = true;
        let end = at.len.checked_sub(TAIL_BYTES).ok_or_else(|| damaged("it is too short"))?;
        let len = match self.footer_len {
            Some(len) => len,
            None => match *self.fetch.get(&self.path, end, TAIL_BYTES, files)? {
                [a, b, c, d, b'P', b'A', b'R', b'1'] => u32::from_le_bytes([a, b, c, d]).into(),
                [.., b'P', b'A', b'R', b'E'] => {
                    return Err(Pause::Refused("it is encrypted, which Gear cannot read".into()));
                }
                _ => return Err(damaged("its end is missing; it may be cut off")),
            },
        };
        self.footer_len = Some(len);
        if len > end.min(FOOTER_BYTES_MAX) {
            return Err(damaged(format_args!("its footer claims to have {len} bytes")));
        }
        let footer = self.fetch.get(&self.path, end - len, len, files)?;
        let crc = crc32c::crc32c(&footer);
        if *at.footer.get_or_insert(crc) != crc {
            return Err(replaced());
        }
        let ReadOptions { assumes_utc, time_column } = &self.options;
        let timed = time_column.as_ref().map(|column| (column, footer.clone()));
        let metadata = guarded(|| super::footer::decode(footer, ParquetStatisticsPolicy::SkipAll))?;
        // Spark and pandas give a file without rows other types, or no columns at all.
        if metadata.row_groups().iter().all(|group| group.num_rows() == 0) {
            return Err(Pause::End);
        }
        let schema = metadata.file_metadata().schema();
        let assembly = guarded(|| Ok(Assembly::new::<T>(schema, &self.path, *assumes_utc)))?;
        let assembly = assembly.map_err(Pause::Refused)?;
        let has_all = |group: &RowGroupMetaData| {
            assembly.leaves.last().is_none_or(|last| *last < group.num_columns())
        };
        if !metadata.row_groups().iter().all(has_all) {
            return Err(damaged("a row group lacks columns"));
        }
        let times = timed.map(|(column, footer)| column.times(footer, &metadata));
        Ok(Opened { metadata, assembly, times: times.unwrap_or_default() })
    }
}

/// False for a local file without its last four letters. Most programs write Parquet in place.
pub(crate) fn is_whole(file: &FileInfo, files: &mut dyn Files) -> bool {
    let (path, mut end) = (&file.path, [0; 4]);
    let at = file.len.saturating_sub(end.len() as u64);
    let mut read = || files.stat(path).and_then(|_| files.read_at(path, at, &mut end)).is_ok();
    // A file begins with the same letters.
    capabilities(path).is_remote || at > 0 && read() && end.starts_with(b"PAR")
}

fn first_byte(group: &RowGroupMetaData) -> u64 {
    group.columns().first().map_or(0, |column| column.byte_range().0)
}
