//! Makes a column chunk of staged pages: it compresses them, and adds the dictionary, the
//! statistics and the page index.

use std::borrow::Cow;
use std::io::Write as _;

use bytes::Bytes;
use gear_connectors::internal::Compression;
use parquet::basic::{self, BoundaryOrder, Encoding, PageType, Type as Physical};
use parquet::column::page::{CompressedPage, Page, PageWriter as _};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::Result;
use parquet::file::metadata::{
    ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder, PageEncodingStats,
};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

use super::block::{StagedChunk, StagedPage, damaged, entries_of};
use super::bounds::{Bound, ValueKind};
use super::dictionary::{DictionaryUse, plain_values};
use crate::hybrid::{HybridDecoder, padded};
use crate::pages::wrong;

/// The levels that the crate `parquet` has by default.
const GZIP_LEVEL: u32 = 6;
const ZSTD_LEVEL: i32 = 1;

pub(super) enum Compressor {
    Snappy(Box<snap::raw::Encoder>),
    Gzip,
    Zstd(zstd::bulk::Compressor<'static>),
}

impl Compressor {
    pub(super) fn new(compression: Option<Compression>) -> Result<Self> {
        Ok(match compression {
            None => Self::Snappy(snap::raw::Encoder::new().into()),
            Some(Compression::Gzip) => Self::Gzip,
            Some(Compression::Zstd) => Self::Zstd(zstd::bulk::Compressor::new(ZSTD_LEVEL)?),
        })
    }

    fn codec(&self) -> basic::Compression {
        match self {
            Self::Snappy(_) => basic::Compression::SNAPPY,
            Self::Gzip => basic::Compression::GZIP(basic::GzipLevel::default()),
            Self::Zstd(_) => basic::Compression::ZSTD(basic::ZstdLevel::default()),
        }
    }

    fn compress(&mut self, page: &[u8]) -> Result<Bytes> {
        Ok(Bytes::from(match self {
            Self::Snappy(encoder) => encoder.compress_vec(page)?,
            Self::Gzip => {
                let level = flate2::Compression::new(GZIP_LEVEL);
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
                encoder.write_all(page).and_then(|()| encoder.finish())?
            }
            Self::Zstd(encoder) => encoder.compress(page)?,
        }))
    }
}

/// The body of a page with its values in place of their ids. `None` if it is damaged.
fn without_ids(page: &StagedPage<'_>, entries: &[&[u8]]) -> Option<Vec<u8>> {
    let (levels, [width, ids @ ..]) = page.body.split_at_checked(page.values_at as usize)? else {
        return None;
    };
    let (mut body, mut decoded) = (levels.to_vec(), Vec::new());
    HybridDecoder::new(Bytes::copy_from_slice(ids), (*width).into())?
        .read(page.values as usize, &mut decoded)?;
    for id in decoded {
        body.extend_from_slice(entries.get(id as usize)?);
    }
    Some(body)
}

/// Only now is it known whether the dictionary pays: a value may first repeat in a late page.
fn use_of_dictionary(chunk: &StagedChunk<'_>, entries: usize, entry_bytes: usize) -> DictionaryUse {
    let pages = || chunk.iter().map(|(_, page)| page).filter(|page| page.new_entries.is_some());
    let values = pages().map(|page| page.values as usize).sum();
    let id_bytes = pages().map(|it| it.body.len().saturating_sub(it.values_at as usize)).sum();
    DictionaryUse { values, id_bytes, entries, entry_bytes }
}

/// The bytes of a chunk, and what the footer says about it.
pub(super) fn write(
    column: &ColumnDescPtr,
    chunk: &StagedChunk<'_>,
    compressor: &mut Compressor,
) -> Result<(Bytes, ColumnCloseResult)> {
    let (kind, plain) = (ValueKind::of(column), entries_of(chunk));
    let entries = Vec::from_iter(plain_values(kind, &plain));
    let has_dictionary = use_of_dictionary(chunk, entries.len(), plain.len()).pays();
    let mut out = TrackedWrite::new(Vec::new());
    let (mut writer, mut offsets) =
        (SerializedPageWriter::new(&mut out), OffsetIndexBuilder::new());
    let (mut counts, mut uncompressed) = (Vec::<PageEncodingStats>::new(), 0);
    let mut put = |page: Page, len: usize| {
        let (page_type, encoding) = (page.page_type(), page.encoding());
        match counts.last_mut().filter(|it| (it.page_type, it.encoding) == (page_type, encoding)) {
            Some(last) => last.count += 1,
            None => counts.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
        let written = writer.write_page(CompressedPage::new(page, len));
        written.inspect(|it| uncompressed += it.uncompressed_size)
    };
    let mut data_start = 0;
    if has_dictionary {
        let (buf, num_values) = (compressor.compress(&plain)?, entries.len() as u32);
        let (encoding, is_sorted) = (Encoding::PLAIN, false);
        let page = Page::DictionaryPage { buf, num_values, encoding, is_sorted };
        data_start = put(page, plain.len())?.bytes_written;
    }
    for (rows, page) in chunk {
        let (encoding, body) = match page.new_entries {
            None => (Encoding::PLAIN, Some(Cow::Borrowed(page.body))),
            Some(_) if has_dictionary => (Encoding::RLE_DICTIONARY, Some(page.body.into())),
            Some(_) => (Encoding::PLAIN, without_ids(page, &entries).map(Cow::Owned)),
        };
        let Some(body) = body else { return wrong(damaged()) };
        let page = Page::DataPage {
            buf: compressor.compress(&body)?,
            num_values: page.levels,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        let written = put(page, body.len())?;
        offsets.append_row_count((*rows).into());
        offsets.append_offset_and_size(written.offset as i64, written.compressed_size as i32);
    }
    let bytes = Bytes::from(out.into_inner()?);
    let metadata = ColumnChunkMetaData::builder(column.clone())
        .set_compression(compressor.codec())
        .set_encodings(counts.iter().map(|it| it.encoding).chain([Encoding::RLE]).collect())
        .set_dictionary_page_offset(
            counts.first().filter(|it| it.page_type == PageType::DICTIONARY_PAGE).map(|_| 0),
        )
        .set_page_encoding_stats(counts)
        .set_num_values(chunk.iter().map(|(_, page)| i64::from(page.levels)).sum())
        .set_total_compressed_size(bytes.len() as i64)
        .set_total_uncompressed_size(uncompressed as i64)
        .set_data_page_offset(data_start as i64)
        .set_statistics(statistics(column, chunk))
        .build()?;
    let closed = ColumnCloseResult {
        bytes_written: bytes.len() as u64,
        rows_written: chunk.iter().map(|(rows, _)| u64::from(*rows)).sum(),
        metadata,
        bloom_filter: None,
        column_index: column_index(column, chunk)?,
        offset_index: Some(offsets.build()),
    };
    Ok((bytes, closed))
}

fn nulls(page: &StagedPage<'_>) -> u32 {
    page.levels.saturating_sub(page.values)
}

fn statistics(column: &ColumnDescPtr, chunk: &StagedChunk<'_>) -> Statistics {
    let (kind, pages) = (ValueKind::of(column), || chunk.iter().map(|(_, page)| page));
    let side = |side: usize| pages().filter_map(move |page| Some(&page.bounds.as_ref()?[side]));
    let compare = |one: &&Bound, other: &&Bound| kind.compare(&one.bytes, &other.bytes);
    let bounds = [side(0).min_by(compare), side(1).max_by(compare)];
    let [min_is_exact, max_is_exact] = bounds.map(|it| it.is_some_and(|it| it.is_exact));
    let null_count = Some(pages().map(|it| u64::from(nulls(it))).sum());
    let nan_count = kind.is_float().then(|| pages().map(|it| u64::from(it.nans)).sum());
    macro_rules! of {
        ($convert:expr) => {{
            let [min, max] = bounds.map(|it| it.map(|it| &it.bytes[..]).map($convert));
            ValueStatistics::new(min, max, None, null_count, false)
                .with_min_is_exact(min_is_exact)
                .with_max_is_exact(max_is_exact)
                .with_nan_count(nan_count)
                .with_backwards_compatible_min_max(column.sort_order().is_signed())
                .into()
        }};
    }
    match column.physical_type() {
        Physical::BOOLEAN => of!(|it| it == [1]),
        Physical::INT32 => of!(|it| i32::from_le_bytes(padded(it, 0))),
        Physical::INT64 | Physical::INT96 => of!(|it| i64::from_le_bytes(padded(it, 0))),
        Physical::FLOAT => of!(|it| f32::from_le_bytes(padded(it, 0))),
        Physical::DOUBLE => of!(|it| f64::from_le_bytes(padded(it, 0))),
        Physical::BYTE_ARRAY => of!(ByteArray::from),
        Physical::FIXED_LEN_BYTE_ARRAY => of!(|it| FixedLenByteArray::from(it.to_vec())),
    }
}

/// `None` if a page has only NaN, for which the specification has no bounds.
fn column_index(
    column: &ColumnDescPtr,
    chunk: &StagedChunk<'_>,
) -> Result<Option<ColumnIndexMetaData>> {
    let (kind, mut index) =
        (ValueKind::of(column), ColumnIndexBuilder::new(column.physical_type()));
    for (_, page) in chunk {
        let [min, max] = match page.bounds.clone() {
            Some(bounds) => bounds.map(|it| it.bytes),
            None if page.values == 0 => Default::default(),
            None => return Ok(None),
        };
        let nans = kind.is_float().then_some(page.nans.into());
        index.append(page.values == 0, min, max, nulls(page).into(), nans);
    }
    let all = Vec::from_iter(chunk.iter().filter_map(|(_, page)| page.bounds.as_ref()));
    let follows = |one: &[Bound; 2], other: &[Bound; 2]| {
        one.iter().zip(other).all(|(one, other)| kind.compare(&one.bytes, &other.bytes).is_le())
    };
    if all.is_sorted_by(|one, other| follows(one, other)) {
        index.set_boundary_order(BoundaryOrder::ASCENDING);
    } else if all.is_sorted_by(|one, other| follows(other, one)) {
        index.set_boundary_order(BoundaryOrder::DESCENDING);
    }
    index.build().map(Some)
}
