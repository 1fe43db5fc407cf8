//! Decodes the footer of a file, which is a struct in Thrift's compact protocol.

use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader,
    ParquetStatisticsPolicy,
};

/// The ids of the fields that lead to a `ColumnMetaData`, one in each byte.
const COLUMN: u64 = 0x04_01_03;
/// From this id on, a `ColumnMetaData` has nothing that a reader of all rows needs.
const FIRST_UNNEEDED: u64 = 14;
/// The footers of the format nest far less deeply.
const DEPTH_MAX: u8 = 32;
/// The header of a dictionary page has a few numbers.
const PAGE_HEADER_BYTES_MAX: u64 = 100;

/// Dremio has put fields of its own where the format later put others. Thrift skips a field of an
/// unexpected type, but the library does not. So they get ids that it does not know.
pub(crate) fn decode(
    mut footer: Vec<u8>,
    statistics: ParquetStatisticsPolicy,
) -> Result<ParquetMetaData, ParquetError> {
    let options = ParquetMetaDataOptions::new()
        .with_column_stats_policy(statistics)
        .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
    let decode =
        |it: &[u8]| ParquetMetaDataReader::decode_metadata_with_options(it, Some(&options));
    decode(&footer).or_else(|error| {
        let hidden = Walk { bytes: &mut footer, at: 0 }.fields(0, 0);
        hidden.and_then(|()| decode(&footer).ok()).ok_or(error)
    })
}

/// Where a column really is, in a file whose footer begins at `end`.
pub(crate) fn corrected(
    column: &ColumnChunkMetaData,
    file: &ParquetMetaData,
    end: u64,
) -> Result<ColumnChunkMetaData, ParquetError> {
    // Some builds of parquet-mr write 0 for a dictionary that is not there.
    let dictionary = column.dictionary_page_offset().filter(|offset| *offset != 0);
    let builder = column.clone().into_builder().set_dictionary_page_offset(dictionary);
    if file.file_metadata().created_by() != Some("parquet-mr") {
        return builder.build();
    }
    // Its first releases, which name no version, do not count a dictionary's header (PARQUET-816).
    let (start, len) = column.byte_range();
    let all =
        file.row_groups().iter().flat_map(|group| group.columns()).map(|it| it.byte_range().0);
    let size = all.filter(|other| *other > start).fold(end, u64::min).saturating_sub(start);
    let is_short = (len..len + PAGE_HEADER_BYTES_MAX).contains(&size)
        && column.column_index_offset().is_none();
    builder.set_total_compressed_size(if is_short { size } else { len } as i64).build()
}

/// Passes all values, and renumbers the fields that are not needed. `None` means damage.
struct Walk<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl Walk<'_> {
    fn byte(&mut self) -> Option<u8> {
        self.bytes.get(self.at).copied().inspect(|_| self.at += 1)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut rest = &self.bytes[self.at..];
        let number = super::hybrid::take_varint(&mut rest)?;
        self.at = self.bytes.len() - rest.len();
        Some(number)
    }

    /// A field begins with a byte: the difference from the id before it, and its type.
    fn fields(&mut self, path: u64, depth: u8) -> Option<()> {
        let mut id = 0_u64;
        while let header @ 1.. = self.byte()? {
            let delta = u64::from(header >> 4);
            id = if delta == 0 { self.varint()? / 2 } else { id.saturating_add(delta) };
            if path == COLUMN && id >= FIRST_UNNEEDED && delta != 0 {
                self.bytes[self.at - 1] |= 0xf0;
            }
            // The type of a Boolean field is its value.
            if header & 0xf > 2 {
                self.value(header & 0xf, path << 8 | id & 0xff, depth)?;
            }
        }
        Some(())
    }

    fn value(&mut self, kind: u8, path: u64, depth: u8) -> Option<()> {
        let depth = Some(depth + 1).filter(|depth| *depth < DEPTH_MAX)?;
        let bytes = match kind {
            1..=3 => 1,
            4..=6 => return self.varint().map(drop),
            7 => 8,
            8 => self.varint()?,
            9 | 10 => {
                let header = self.byte()?;
                let count = if header >> 4 == 0xf { self.varint()? } else { (header >> 4).into() };
                return (0..count).try_for_each(|_| self.value(header & 0xf, path, depth));
            }
            12 => return self.fields(path, depth),
            _ => return None,
        };
        self.at = self.at.checked_add(bytes as usize).filter(|end| *end <= self.bytes.len())?;
        Some(())
    }
}
