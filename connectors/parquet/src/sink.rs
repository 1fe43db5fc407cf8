//! What the file sink needs to know about Parquet.

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::{BlockEncoder, Compression, RowFiles};
use parquet::errors::Result;

use super::hive;
use super::read::{Projection, ids_in};
use super::write::{self, FieldId, FileWriter, as_record};

pub(crate) struct ParquetFiles;

impl RowFiles for ParquetFiles {
    fn encoder(&self, typed: &Typed) -> Option<Box<dyn BlockEncoder>> {
        Some(Box::new(write::encoder(typed).ok()?))
    }

    fn file(
        &self,
        typed: &Typed,
        path: &str,
        compression: Option<Compression>,
        blocks: &[&[u8]],
        rows: &[&[u8]],
    ) -> Result<Vec<u8>, String> {
        let writer = FileWriter::new(typed, &[], &hive::redundant(typed, path, rows), compression);
        writer.and_then(|it| finish(it, blocks, rows)).map_err(|error| error.to_string())
    }

    fn rows_of(&self, typed: &Typed, blocks: &[&[u8]]) -> Result<Vec<Vec<u8>>, String> {
        read_back(&as_record(typed), blocks).map_err(|error| error.to_string())
    }
}

fn finish(mut writer: FileWriter, blocks: &[&[u8]], rows: &[&[u8]]) -> Result<Vec<u8>> {
    writer.write(blocks, rows)?;
    writer.finish().map(|(content, _)| content)
}

fn read_back(typed: &Typed, blocks: &[&[u8]]) -> Result<Vec<Vec<u8>>> {
    let ids = Vec::from_iter((1..).take(ids_in(typed)).map(|id| FieldId { id, is_local: false }));
    let file = finish(FileWriter::new(typed, &ids, &[], None)?, blocks, &[])?;
    let (projection, mut found) = (Projection::new(&file, typed, &ids, &[])?, Vec::new());
    for group in projection.row_groups() {
        let ranges = projection.ranges(group)?.into_iter();
        let chunks = ranges.map(|it| file[it.start as usize..it.end as usize].to_vec());
        let mut rows = projection.rows(group, chunks.collect())?;
        while rows.step(|row| found.push(row.to_vec()))? {}
    }
    Ok(found)
}
