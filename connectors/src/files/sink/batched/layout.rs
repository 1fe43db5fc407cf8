//! How the records of a batch are staged, and how they become files.
//!
//! Each record is its folder (only if records choose one), and then its bytes. Both have their
//! length before them, in four bytes. No record is empty, so from version 2 on an empty one says
//! that a [block](super::blocks) follows.

use std::collections::BTreeMap;
use std::io::Write as _;

use serde::{Deserialize, Serialize};

use super::rows;
use crate::common::versioned;
use crate::files::sink::state::Names;
use crate::kit::Batch;

const TAG: u8 = b'W';
const VERSION: u8 = 1;
const VERSION_WITH_BLOCKS: u8 = 2;
const WHAT: &str = "the staged output of a file sink";
const LEN_BYTES: usize = size_of::<u32>();

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum Compression {
    Gzip,
    Zstd,
}

/// What happens to records before they are a file. By default they follow each other as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Packing {
    pub(crate) compression: Option<Compression>,
    /// For Parquet: the encoded schema of the records, or why their type has none.
    pub(crate) schema: Option<Result<Vec<u8>, String>>,
}

/// All that a delivery needs besides the records. It is saved with each batch, so that a changed
/// job makes the same files of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) names: Names,
    pub(super) is_divided: bool,
    pub(super) header: Vec<u8>,
    pub(super) packing: Packing,
    #[serde(skip)]
    pub(super) has_blocks: bool,
}

/// Appends a record that `write` makes. False if it has made nothing.
#[inline]
pub(super) fn append(
    out: &mut Vec<u8>,
    folder: Option<&str>,
    write: impl FnOnce(&mut Vec<u8>),
) -> bool {
    if let Some(folder) = folder {
        out.extend_from_slice(&(folder.len() as u32).to_le_bytes());
        out.extend_from_slice(folder.as_bytes());
    }
    out.extend_from_slice(&[0; LEN_BYTES]);
    let begin = out.len();
    write(out);
    let len = u32::try_from(out.len() - begin).expect("a record has less than 4 GiB");
    out[begin - LEN_BYTES..begin].copy_from_slice(&len.to_le_bytes());
    len > 0
}

/// Appends a block that `write` makes.
pub(super) fn append_block(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), String>,
) -> Result<(), String> {
    let mut written = Ok(());
    append(out, None, |_| {});
    append(out, None, |out| written = write(out));
    written
}

/// Takes a folder, a record or a block from the front.
#[inline]
pub(super) fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, behind) = rest.split_first_chunk::<LEN_BYTES>()?;
    let (taken, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = behind;
    Some(taken)
}

/// What a batch has for one file.
#[derive(Default)]
pub(super) struct StagedFile<'a> {
    pub(super) path: String,
    pub(super) blocks: Vec<&'a [u8]>,
    /// Those behind the last block.
    pub(super) records: Vec<&'a [u8]>,
}

impl Layout {
    pub(super) fn new(mut names: Names, packing: Packing) -> Self {
        let ending = match packing.compression.filter(|_| packing.schema.is_none()) {
            Some(Compression::Gzip) => ".gz",
            Some(Compression::Zstd) => ".zst",
            None => "",
        };
        if !names.suffix.ends_with(ending) {
            names.suffix.push_str(ending);
        }
        Self { names, is_divided: false, header: Vec::new(), packing, has_blocks: false }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let version = if self.has_blocks { VERSION_WITH_BLOCKS } else { VERSION };
        versioned::encode(TAG, version, self).expect("postcard encodes texts and bytes")
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let has_blocks = bytes.get(1) > Some(&VERSION);
        let version = if has_blocks { VERSION_WITH_BLOCKS } else { VERSION };
        Ok(Self { has_blocks, ..versioned::decode(TAG, version, WHAT, bytes)? })
    }

    /// The files of a batch.
    pub(super) fn files<'a>(&self, batch: &Batch<'a>) -> Result<Vec<StagedFile<'a>>, String> {
        let (mut rest, mut folders) = (batch.bytes, BTreeMap::<&[u8], StagedFile<'a>>::new());
        while !rest.is_empty() {
            let folder = if self.is_divided { take(&mut rest) } else { Some(&[][..]) };
            let taken = folder.zip(take(&mut rest));
            let (folder, record) = taken.ok_or_else(|| versioned::damaged(WHAT))?;
            let file = folders.entry(folder).or_default();
            if record.is_empty() && self.has_blocks {
                file.blocks.push(take(&mut rest).ok_or_else(|| versioned::damaged(WHAT))?);
                file.records.clear();
            } else {
                file.records.push(record);
            }
        }
        let file = |(folder, file): (&[u8], _)| {
            let mut names = self.names.clone();
            if self.is_divided {
                names.prefix = format!("{}/{}", String::from_utf8_lossy(folder), names.prefix);
            }
            StagedFile { path: names.whole(batch.id), ..file }
        };
        Ok(folders.into_iter().map(file).collect())
    }

    /// The content of a file.
    pub(super) fn pack(&self, file: &StagedFile<'_>) -> Result<Vec<u8>, String> {
        let Packing { compression, schema } = &self.packing;
        if let Some(schema) = schema {
            let below = file.path.strip_prefix(&self.names.folder).filter(|_| self.is_divided);
            return rows::pack(schema.as_ref()?, below.unwrap_or(""), *compression, file);
        }
        let text = self.text(file)?;
        Ok(match compression {
            None => text,
            Some(Compression::Gzip) => {
                let mut file =
                    flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(3));
                file.write_all(&text).and_then(|()| file.finish()).map_err(|it| it.to_string())?
            }
            #[cfg(feature = "zstd")]
            Some(Compression::Zstd) => {
                zstd::bulk::compress(&text, 0).map_err(|it| it.to_string())?
            }
            // An earlier version of the job has staged it.
            #[cfg(not(feature = "zstd"))]
            Some(Compression::Zstd) => {
                return Err("output for zstd waits; build the job with `gear-node/zstd`".into());
            }
        })
    }

    /// The content of a file without compression, and with rows of Parquet as lines of JSON.
    pub(super) fn text(&self, file: &StagedFile<'_>) -> Result<Vec<u8>, String> {
        if let Some(schema) = &self.packing.schema {
            return rows::as_json(schema.as_ref()?, file);
        }
        let records = &file.records;
        let len = self.header.len() + records.iter().map(|record| record.len()).sum::<usize>();
        let mut text = Vec::with_capacity(len);
        text.extend_from_slice(&self.header);
        records.iter().for_each(|record| text.extend_from_slice(record));
        Ok(text)
    }
}
