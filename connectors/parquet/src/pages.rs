//! The pages of a column. The library allocates what a page claims to have, so the claims are
//! compared with the bytes and with limits first.

use std::sync::Arc;

use bytes::buf::Reader;
use bytes::{Buf as _, Bytes};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;

use super::hybrid::take_varint;

/// The largest page without compression, in bytes. Most programs write 1 MiB, and DuckDB up to 100.
const PAGE_BYTES_MAX: u64 = 256 * 1_024 * 1_024;

pub(crate) fn wrong<T>(what: impl Into<String>) -> Result<T> {
    Err(ParquetError::General(what.into()))
}

/// The bytes of a column in a row group, which begin at `start` in their file.
pub(crate) struct Chunk {
    start: u64,
    bytes: Bytes,
}

impl Chunk {
    fn from(&self, start: u64, len: Option<usize>) -> Result<Bytes> {
        let at = start.wrapping_sub(self.start) as usize;
        let rest = self.bytes.get(at..).and_then(|rest| rest.get(..len.unwrap_or(rest.len())));
        rest.map_or_else(
            || wrong("a page is outside its column"),
            |it| Ok(self.bytes.slice_ref(it)),
        )
    }
}

impl Length for Chunk {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Chunk {
    type T = Reader<Bytes>;

    /// The library reads the headers of pages with this. They begin with the page's type and its
    /// size, each as a field of Thrift.
    fn get_read(&self, start: u64) -> Result<Self::T> {
        let bytes = self.from(start, None)?;
        let mut header = &bytes[..];
        let mut field = || {
            header.split_off_first().filter(|tag| **tag == 0x15)?;
            take_varint(&mut header)
        };
        match field().and_then(|_| field()) {
            Some(zigzag) if zigzag / 2 <= PAGE_BYTES_MAX => Ok(bytes.reader()),
            Some(zigzag) => wrong(format!("a page claims to have {} bytes", zigzag / 2)),
            None => wrong("a page has no header"),
        }
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.from(start, Some(length))
    }
}

/// The pages of a column in a row group. Do not peek: that passes over the check of a header.
pub(crate) type Pages = SerializedPageReader<Chunk>;

pub(crate) fn of(meta: &ColumnChunkMetaData, bytes: Bytes, rows: usize) -> Result<Pages> {
    let chunk = Chunk { start: meta.byte_range().0, bytes };
    SerializedPageReader::new(Arc::new(chunk), meta, rows, None)
}
