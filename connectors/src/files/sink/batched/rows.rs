//! Rows that are staged as values of Avro, for files of Parquet.

use std::sync::OnceLock;

use super::layout::StagedFile;
use super::{BlockEncoder, Compression, NO_PARQUET};
pub(crate) use crate::codecs::avro::plan::Plan;
use crate::codecs::avro::typed::Typed;
use crate::codecs::avro::value;
use crate::common::versioned;

/// What the package `gear-parquet` does for the sink. An error is a text for the user.
#[allow(clippy::missing_errors_doc, reason = "the trait says it for all methods")]
pub trait RowFiles: Sync {
    /// `None` if the type has no schema, which the delivery then says.
    fn encoder(&self, typed: &Typed) -> Option<Box<dyn BlockEncoder>>;

    /// Makes a file of blocks and further rows, without the columns that `path` has as folders.
    fn file(
        &self,
        typed: &Typed,
        path: &str,
        compression: Option<Compression>,
        blocks: &[&[u8]],
        rows: &[&[u8]],
    ) -> Result<Vec<u8>, String>;

    /// Decodes blocks, for a simulator.
    fn rows_of(&self, typed: &Typed, blocks: &[&[u8]]) -> Result<Vec<Vec<u8>>, String>;
}

/// Drivers and the models of disks are made without a job, so they find it here.
static ROW_FILES: OnceLock<&dyn RowFiles> = OnceLock::new();

pub(crate) fn register(files: &'static dyn RowFiles) {
    ROW_FILES.get_or_init(|| files);
}

fn row_files() -> Result<&'static dyn RowFiles, &'static str> {
    ROW_FILES.get().copied().ok_or(NO_PARQUET)
}

/// What the files have.
#[derive(serde::Serialize)]
pub(crate) struct Columns {
    pub(crate) typed: Typed,
    /// The release 137cd92b has saved only the schema, and ignores what follows it.
    pub(crate) omits_partitions: bool,
}

impl Columns {
    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("postcard encodes a schema")
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (typed, rest) =
            postcard::take_from_bytes(bytes).map_err(|_| versioned::damaged("a staged schema"))?;
        Ok(Self { typed, omits_partitions: rest == [1] })
    }
}

pub(super) fn encoder(schema: &[u8]) -> Option<Box<dyn BlockEncoder>> {
    row_files().ok()?.encoder(&Columns::decode(schema).ok()?.typed)
}

pub(super) fn pack(
    schema: &[u8],
    path: &str,
    compression: Option<Compression>,
    file: &StagedFile<'_>,
) -> Result<Vec<u8>, String> {
    let Columns { typed, omits_partitions } = Columns::decode(schema)?;
    let path = if omits_partitions { path } else { "" };
    row_files()?.file(&typed, path, compression, &file.blocks, &file.records)
}

pub(super) fn as_json(schema: &[u8], file: &StagedFile<'_>) -> Result<Vec<u8>, String> {
    let typed = Columns::decode(schema)?.typed;
    let first = match &file.blocks[..] {
        [] => Vec::new(),
        blocks => row_files()?.rows_of(&typed, blocks)?,
    };
    let (plan, mut text) = (typed.plan(), Vec::new());
    for row in first.iter().map(Vec::as_slice).chain(file.records.iter().copied()) {
        let row = value::decode::<serde_json::Value>(&plan, row, false);
        text.extend(row.map_err(|error| error.to_string())?.to_string().bytes().chain(*b"\n"));
    }
    Ok(text)
}
