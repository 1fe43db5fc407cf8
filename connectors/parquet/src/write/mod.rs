//! Makes a file of staged rows. They are shredded into columns and encoded in blocks, of which each
//! column chunk is put together. The crate `parquet` writes the headers of the pages, their index,
//! and the footer.

mod block;
mod bounds;
mod chunk;
mod dictionary;
mod schema;
mod shredding;

use std::borrow::Cow;

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::{BLOCK_BYTES, BLOCK_ROWS, BlockEncoder as _, Compression};
use parquet::errors::Result;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::writer::SerializedFileWriter;

use self::block::{BlockHeader, PageEncoder, StagedChunk, damaged};
use self::chunk::Compressor;
pub use self::schema::FieldId;
pub(crate) use self::schema::{Levels, as_record};
use super::pages::wrong;
use super::read::guarded;

/// The rows of a row group have at most about this many bytes.
pub const GROUP_BYTES: usize = 32 * 1_024 * 1_024;

/// Makes the file, and returns it with its footer. `ids` is empty, or has one for each field, item,
/// key and value, before those inside it. The `omitted` fields get no columns.
pub fn file(
    typed: &Typed,
    ids: &[FieldId],
    omitted: &[&str],
    compression: Option<Compression>,
    rows: &[&[u8]],
) -> Result<(Vec<u8>, ParquetMetaData)> {
    let mut writer = FileWriter::new(typed, ids, omitted, compression)?;
    writer.write(&[], rows).and_then(|()| writer.finish())
}

/// Makes the blocks that [`FileWriter::write`] takes.
pub(crate) fn encoder(typed: &Typed) -> Result<PageEncoder> {
    schema::of(typed, &[], &[]).map(|(schema, shredder)| PageEncoder::new(shredder, &schema))
}

/// A file in memory that can get further row groups.
pub struct FileWriter {
    file: SerializedFileWriter<Vec<u8>>,
    encoder: PageEncoder,
    compressor: Compressor,
}

impl FileWriter {
    /// Begins what [`file()`] makes.
    pub fn new(
        typed: &Typed,
        ids: &[FieldId],
        omitted: &[&str],
        compression: Option<Compression>,
    ) -> Result<Self> {
        let (schema, shredder) = schema::of(typed, ids, omitted)?;
        let file = SerializedFileWriter::new(Vec::new(), schema.root_schema_ptr(), <_>::default())?;
        let encoder = PageEncoder::new(shredder, &schema);
        Ok(Self { file, encoder, compressor: Compressor::new(compression)? })
    }

    /// Adds row groups with the rows of these blocks, and then these other rows.
    pub fn write(&mut self, blocks: &[&[u8]], mut rows: &[&[u8]]) -> Result<()> {
        let mut group = Vec::new();
        blocks.iter().try_for_each(|block| self.add_block(Cow::Borrowed(block), &mut group))?;
        if !group.is_empty() && !rows.is_empty() {
            self.encoder.resume(&self.chunks(&group)?);
        }
        while !rows.is_empty() {
            let (mut bytes, mut block) = (0, Vec::new());
            let has_room = |row: &&&[u8]| {
                bytes += row.len();
                bytes - row.len() < BLOCK_BYTES
            };
            let count = rows.iter().take(BLOCK_ROWS).take_while(has_room).count();
            let own = rows.split_off(..count).expect("they were counted");
            self.encoder.encode(own, &mut block).or_else(wrong)?;
            self.add_block(block.into(), &mut group)?;
        }
        self.encoder.end_group();
        self.write_group(&group)
    }

    fn add_block<'a>(
        &mut self,
        block: Cow<'a, [u8]>,
        group: &mut Vec<Cow<'a, [u8]>>,
    ) -> Result<()> {
        if BlockHeader::of(&block).is_some_and(|(header, _)| header.begins_group) {
            self.write_group(&std::mem::take(group))?;
        }
        group.push(block);
        Ok(())
    }

    fn chunks<'a>(&self, blocks: &'a [Cow<'_, [u8]>]) -> Result<Vec<StagedChunk<'a>>> {
        let columns = self.file.schema_descr().num_columns();
        block::chunks(blocks.iter().map(|it| &**it), columns).map_or_else(|| wrong(damaged()), Ok)
    }

    fn write_group(&mut self, blocks: &[Cow<'_, [u8]>]) -> Result<()> {
        if blocks.is_empty() {
            return Ok(());
        }
        let (chunks, columns) = (self.chunks(blocks)?, self.file.schema_descr().columns().to_vec());
        let mut group = self.file.next_row_group()?;
        for (column, chunk) in columns.iter().zip(&chunks) {
            let (bytes, closed) = guarded(|| chunk::write(column, chunk, &mut self.compressor))?;
            group.append_column(&bytes, closed)?;
        }
        group.close().map(drop)
    }

    pub fn bytes(&self) -> usize {
        self.file.bytes_written()
    }

    pub fn finish(mut self) -> Result<(Vec<u8>, ParquetMetaData)> {
        let footer = self.file.finish()?;
        let mut file = std::mem::take(self.file.inner_mut());
        declare_type_order(&mut file, footer.file_metadata().schema_descr().num_columns());
        Ok((file, footer))
    }
}

/// Declares the usual order for the statistics of floats. The library always declares IEEE 754's
/// total order, for which pyarrow ignores the statistics and Polars refuses the file.
fn declare_type_order(file: &mut [u8], columns: usize) {
    // The last field of the footer lists the orders. In Thrift's compact encoding, each is the
    // header of its variant and two ends of structs. The footer's own end follows.
    const TYPE_ORDER: [u8; 3] = [0x1c, 0, 0];
    const TOTAL_ORDER: [u8; 3] = [0x2c, 0, 0];
    let end = file.len() - super::file::TAIL_BYTES as usize - 1;
    let (orders, _) = file[end - TYPE_ORDER.len() * columns..end].as_chunks_mut();
    if orders.iter().all(|order| [TYPE_ORDER, TOTAL_ORDER].contains(order)) {
        orders.fill(TYPE_ORDER);
    }
}
