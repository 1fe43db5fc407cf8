//! The pages of a column. The library allocates what a page claims to have, so the claims are
//! compared with the bytes and with limits first.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::buf::Reader;
use bytes::{Buf as _, Bytes};
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;

/// The largest page without compression, in bytes. Most programs write 1 MiB, and DuckDB up to 100.
const PAGE_BYTES_MAX: u64 = 256 * 1_024 * 1_024;
/// The most values in the pages that one step of reading opens, if memory grows with them.
const VALUES_MAX: usize = 32 * 1_024 * 1_024;

pub(crate) fn wrong<T>(what: impl Into<String>) -> Result<T> {
    Err(ParquetError::General(what.into()))
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let len = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(bytes.split_off(..len)?.iter().rfold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)))
}

/// The bytes of a column in a row group, which begin at `start` in their file.
struct Chunk {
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

/// The pages of a column in a row group.
pub(crate) struct Pages {
    pages: SerializedPageReader<Chunk>,
    column: ColumnDescPtr,
    /// The values of the pages since the reader has set this to 0.
    values: Arc<AtomicUsize>,
    /// The next page, if it was looked at. The library would pass over the check of its header.
    next: Option<Page>,
}

impl Pages {
    pub(crate) fn new(
        meta: &ColumnChunkMetaData,
        bytes: Bytes,
        rows: usize,
        values: Arc<AtomicUsize>,
    ) -> Result<Self> {
        let chunk = Chunk { start: meta.byte_range().0, bytes };
        let pages = SerializedPageReader::new(Arc::new(chunk), meta, rows, None)?;
        Ok(Self { pages, column: meta.column_descr_ptr(), values, next: None })
    }

    fn check(&self, page: &Page) -> Result<()> {
        let count = page.num_values() as usize;
        if page.is_dictionary_page() {
            // A value of a dictionary takes at least a byte.
            let fits = count <= page.buffer().len();
            return if fits {
                Ok(())
            } else {
                wrong("a dictionary claims more values than it has")
            };
        }
        let has_lengths = matches!(
            page.encoding(),
            Encoding::DELTA_BYTE_ARRAY | Encoding::DELTA_LENGTH_BYTE_ARRAY
        );
        if (has_lengths || self.column.max_rep_level() > 0)
            && self.values.fetch_add(count, Ordering::Relaxed) + count > VALUES_MAX
        {
            return wrong(format!("a few of its pages claim more than {VALUES_MAX} values"));
        }
        if has_lengths && self.lengths(page).is_none_or(|lengths| lengths > count as u64) {
            return wrong("a page claims more lengths than values");
        }
        Ok(())
    }

    /// The most lengths that a page of a delta encoding claims in one list. Texts with common
    /// prefixes have two lists.
    fn lengths(&self, page: &Page) -> Option<u64> {
        let mut rest = &page.buffer()[..];
        if let Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } = page {
            rest = rest.get(*def_levels_byte_len as usize + *rep_levels_byte_len as usize..)?;
        } else {
            let levels = [self.column.max_rep_level(), self.column.max_def_level()];
            for _ in levels.into_iter().filter(|level| *level > 0) {
                let (len, behind) = rest.split_first_chunk()?;
                rest = behind.get(u32::from_le_bytes(*len) as usize..)?;
            }
        }
        if rest.is_empty() {
            return Some(0);
        }
        let first = skip_deltas(&mut rest)?;
        let has_second = page.encoding() == Encoding::DELTA_BYTE_ARRAY;
        Some(if has_second { first.max(skip_deltas(&mut rest)?) } else { first })
    }
}

/// Passes over a list in the encoding `DELTA_BINARY_PACKED`, and returns how many numbers it has.
fn skip_deltas(rest: &mut &[u8]) -> Option<u64> {
    let [block, miniblocks, count, _first] = [(); 4].map(|()| take_varint(rest));
    let (miniblocks, count) = (miniblocks?, count?);
    let each = block?.checked_div(miniblocks).filter(|each| *each > 0)?;
    let mut left = count.saturating_sub(1);
    while left > 0 {
        take_varint(rest)?;
        for bits in rest.split_off(..usize::try_from(miniblocks).ok()?)? {
            if left > 0 {
                let len = each.checked_mul(u64::from(*bits))? / 8;
                *rest = rest.get(usize::try_from(len).ok()?..).unwrap_or_default();
                left = left.saturating_sub(each);
            }
        }
    }
    Some(count)
}

impl Iterator for Pages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Result<Page>> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        if let Some(page) = self.next.take() {
            return Ok(Some(page));
        }
        self.pages.get_next_page()?.map(|page| self.check(&page).map(|()| page)).transpose()
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.next = self.get_next_page()?;
        Ok(self.next.as_ref().map(|page| PageMetadata {
            num_rows: match page {
                Page::DataPageV2 { num_rows, .. } => Some(*num_rows as usize),
                _ => None,
            },
            num_levels: Some(page.num_values() as usize).filter(|_| page.is_data_page()),
            is_dict: page.is_dictionary_page(),
        }))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}
