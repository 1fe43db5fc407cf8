//! Reads the rows of a range of a file. A row group belongs to the range that has its first byte.

use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_core::api::Files;
use gear_core::effect::IoError;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::assembly::Assembly;
use super::columns::Column;

/// The largest size of a range. Those of a file have the same size. It is part of the meaning of
/// saved positions.
pub(crate) const RANGE_BYTES: u64 = 32 * 1_024 * 1_024;
/// The largest footer, in bytes: enough for 100 columns in 5,000 row groups.
const FOOTER_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// The most bytes of a row group's columns that a task reads into memory, as the file has them.
const GROUP_BYTES_MAX: u64 = 1_024 * 1_024 * 1_024;
/// The most bytes that are read, and the most rows that are decoded, in one step.
const STEP_BYTES: usize = 8 * 1_024 * 1_024;
const STEP_ROWS: u64 = 1_024;
/// The length of the footer, and four letters.
const TAIL_BYTES: u64 = 8;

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
}

/// Why a range has not returned a row.
pub(crate) enum Pause {
    /// It has done a step, and can go on at once.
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
    let what = gear_connectors::internal::reason(what);
    Pause::Refused(format!("it is damaged, or is not Parquet: {}", what.escape_debug()))
}

/// Calls the library, which panics at some damaged files.
fn guarded<T>(call: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Pause> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Err(ParquetError::General(what))) => Err(damaged(what)),
        Ok(result) => result.map_err(damaged),
        Err(_) => Err(damaged("its parts contradict each other")),
    }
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

/// What the footer says.
struct Opened {
    metadata: ParquetMetaData,
    assembly: Assembly,
}

/// A range of a file that is being read.
pub(crate) struct Range {
    pub(crate) path: String,
    index: u64,
    assumes_utc: bool,
    fetch: Fetch,
    is_seen: bool,
    footer_len: Option<u64>,
    opened: Option<Opened>,
    /// The columns of the present row group, as far as they are read.
    columns: Vec<Column>,
    /// The rows of that group which were decoded, and the number of the next one that is made.
    decoded: u64,
    next: u64,
    /// True if the last row was taken from the columns, which still stand at it.
    is_peeked: bool,
}

impl Range {
    pub(crate) fn new(path: String, index: u64, assumes_utc: bool) -> Self {
        let (fetch, columns) = (Fetch::default(), Vec::new());
        let (is_seen, footer_len, opened, decoded, next) = (false, None, None, 0, 0);
        Self {
            path,
            index,
            assumes_utc,
            fetch,
            is_seen,
            footer_len,
            opened,
            columns,
            decoded,
            next,
            is_peeked: false,
        }
    }

    pub(crate) const fn bytes_read(&self) -> u64 {
        self.fetch.total
    }

    /// How rows are made; known after the first one.
    pub(crate) fn assembly(&self) -> &Assembly {
        &self.opened.as_ref().expect("a row has been made").assembly
    }

    /// The last record, if it was taken from the columns.
    #[inline(always)]
    pub(crate) fn peeked<T: DeserializeOwned>(&self) -> Option<T> {
        let fields = self.opened.as_ref()?.assembly.flat.as_ref().filter(|_| self.is_peeked)?;
        catch_unwind(AssertUnwindSafe(|| fields.peek(&self.columns))).ok()?
    }

    /// The type has decoded a row that it did not take from the columns, as it will further ones.
    pub(crate) fn make_all_rows(&mut self) {
        self.opened.iter_mut().for_each(|it| it.assembly.flat = None);
    }

    /// Returns the record at a position, or else makes its row. Moves the position behind it.
    #[inline]
    pub(crate) fn row<T: DeserializeOwned>(
        &mut self,
        at: &mut Position,
        row: &mut Vec<u8>,
        files: &mut dyn Files,
    ) -> Result<Option<T>, Pause> {
        if std::mem::take(&mut self.is_peeked) {
            self.columns.iter_mut().for_each(Column::pass);
        }
        loop {
            if self.next == self.decoded {
                self.decode::<T>(at, files)?;
            }
            self.next += 1;
            self.is_peeked = self.next > at.rows;
            let record = self.peeked();
            if record.is_none() {
                self.is_peeked = false;
                row.clear();
                let Self { opened, columns, .. } = self;
                let made = opened.as_ref().and_then(|it| it.assembly.row(columns, row));
                let wrong = || damaged("its columns do not fit together, or a row is too large");
                made.ok_or_else(wrong)?;
            }
            if self.next > at.rows {
                at.rows = self.next;
                return Ok(record);
            }
        }
    }

    /// Decodes the next rows.
    #[cold]
    fn decode<T: DeserializeOwned>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<(), Pause> {
        if self.opened.is_none() {
            self.opened = Some(self.open::<T>(at, files)?);
        }
        let Opened { metadata, assembly } = self.opened.as_ref().expect("it has just been opened");
        let (group, rows) = loop {
            let group = metadata.row_groups().get(at.group as usize).ok_or(Pause::End)?;
            let rows = u64::try_from(group.num_rows()).map_err(|_| damaged("negative rows"))?;
            // The ranges of a file go up to its length.
            let start = guarded(|| Ok(first_byte(group)))?.min(at.len - 1);
            if at.rows < rows && start / at.len.div_ceil(at.len.div_ceil(RANGE_BYTES)) == self.index
            {
                break (group, rows);
            }
            self.columns.clear();
            (at.group, at.rows, self.decoded, self.next) = (at.group + 1, 0, 0, 0);
        };
        if let Some(leaf) = assembly.leaves.get(self.columns.len()) {
            let ranges = assembly.leaves.iter().map(|leaf| group.column(*leaf).byte_range().1);
            let bytes = guarded(|| Ok(ranges.fold(0, u64::saturating_add)))?;
            // Some builds of parquet-mr write 0 for a dictionary that is not there.
            let meta = group.column(*leaf).clone();
            let dictionary = meta.dictionary_page_offset().filter(|offset| *offset != 0);
            let meta =
                &guarded(|| meta.into_builder().set_dictionary_page_offset(dictionary).build())?;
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

    fn open<T: DeserializeOwned>(
        &mut self,
        at: &mut Position,
        files: &mut dyn Files,
    ) -> Result<Opened, Pause> {
        let replaced = || {
            let reason = "it has changed since the job began to read it; put the old file back \
                          under this name, or start over with --fresh";
            Pause::Refused(reason.to_owned())
        };
        if !self.is_seen && files.stat(&self.path)?.len != at.len {
            return Err(replaced());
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
        let metadata = guarded(|| super::footer::decode(footer))?;
        // Spark and pandas give a file without rows other types, or no columns at all.
        if metadata.row_groups().iter().all(|group| group.num_rows() == 0) {
            return Err(Pause::End);
        }
        let schema = metadata.file_metadata().schema();
        let assembly = guarded(|| Ok(Assembly::new::<T>(schema, &self.path, self.assumes_utc)))?;
        let assembly = assembly.map_err(Pause::Refused)?;
        let has_all = |group: &RowGroupMetaData| {
            assembly.leaves.last().is_none_or(|last| *last < group.num_columns())
        };
        if !metadata.row_groups().iter().all(has_all) {
            return Err(damaged("a row group lacks columns"));
        }
        Ok(Opened { metadata, assembly })
    }
}

fn first_byte(group: &RowGroupMetaData) -> u64 {
    group.columns().first().map_or(0, |column| column.byte_range().0)
}
