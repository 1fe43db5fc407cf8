//! How the records of a batch are staged, and how they become files.
//!
//! Each record is its folder (only if records choose one), and then its bytes. Both have their
//! length before them, in four bytes.

use std::collections::BTreeMap;
use std::io::Write as _;

use serde::{Deserialize, Serialize};

use crate::files::sink::state::Names;
use crate::kit::Batch;
use crate::versioned;
pub(crate) use rows::Pack;

const TAG: u8 = b'W';
const VERSION: u8 = 1;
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

/// Takes a folder or a record from the front.
#[inline]
fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, behind) = rest.split_first_chunk::<LEN_BYTES>()?;
    let (taken, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = behind;
    Some(taken)
}

/// The path and the records of a file.
pub(super) type File<'a> = (String, Vec<&'a [u8]>);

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
        Self { names, is_divided: false, header: Vec::new(), packing }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        versioned::encode(TAG, VERSION, self).expect("postcard encodes texts and bytes")
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        versioned::decode(TAG, VERSION, WHAT, bytes)
    }

    /// The files of a batch.
    pub(super) fn files<'a>(&self, batch: &Batch<'a>) -> Result<Vec<File<'a>>, String> {
        let (mut rest, mut folders) = (batch.bytes, BTreeMap::<&[u8], Vec<&[u8]>>::new());
        while !rest.is_empty() {
            let folder = if self.is_divided { take(&mut rest) } else { Some(&[][..]) };
            let taken = folder.zip(take(&mut rest));
            let (folder, record) = taken.ok_or_else(|| versioned::damaged(WHAT))?;
            folders.entry(folder).or_default().push(record);
        }
        let file = |(folder, records): (&[u8], _)| {
            let mut names = self.names.clone();
            if self.is_divided {
                names.prefix = format!("{}/{}", String::from_utf8_lossy(folder), names.prefix);
            }
            (names.whole(batch.id), records)
        };
        Ok(folders.into_iter().map(file).collect())
    }

    /// The content of a file.
    pub(super) fn pack(
        &self,
        path: &str,
        records: &[&[u8]],
        pack: Option<Pack>,
    ) -> Result<Vec<u8>, String> {
        let Packing { compression, schema } = &self.packing;
        if let Some(schema) = schema {
            let below = path.strip_prefix(&self.names.folder).filter(|_| self.is_divided);
            return rows::pack(schema.as_ref()?, below.unwrap_or(""), *compression, records, pack);
        }
        let text = self.text(records)?;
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
    pub(super) fn text(&self, records: &[&[u8]]) -> Result<Vec<u8>, String> {
        if let Some(schema) = &self.packing.schema {
            return rows::as_json(schema.as_ref()?, records);
        }
        let len = self.header.len() + records.iter().map(|record| record.len()).sum::<usize>();
        let mut text = Vec::with_capacity(len);
        text.extend_from_slice(&self.header);
        records.iter().for_each(|record| text.extend_from_slice(record));
        Ok(text)
    }
}

/// The process lacks the driver that a sink of Parquet brings.
const NO_PACKER: &str = "output for Parquet waits, and no sink of this job can write it. If the \
    job was changed, run its earlier version until the files are written. A connector that wraps \
    the sink must pass on its `driver`";

/// Rows that are staged as values of Avro.
#[cfg(feature = "rows")]
pub(super) mod rows {
    use super::{Compression, NO_PACKER, versioned};
    pub(crate) use crate::formats::avro::plan::Plan;
    use crate::formats::avro::typed::Typed;
    use crate::formats::avro::value;

    /// Makes a file of rows, without the columns that the folders of a path have.
    pub(crate) type Pack =
        fn(&Typed, &str, Option<Compression>, &[&[u8]]) -> Result<Vec<u8>, String>;

    /// What the files have.
    #[derive(serde::Serialize)]
    pub(crate) struct Columns {
        pub(crate) typed: Typed,
        /// The release 137cd92b has saved only the schema, and ignores what follows it.
        pub(crate) omits_partitions: bool,
    }

    impl Columns {
        pub(crate) fn encode(&self) -> Vec<u8> {
            postcard::to_allocvec(self).expect("postcard encodes a schema")
        }

        pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
            let (typed, rest) = postcard::take_from_bytes(bytes)
                .map_err(|_| versioned::damaged("a staged schema"))?;
            Ok(Self { typed, omits_partitions: rest == [1] })
        }
    }

    pub(super) fn pack(
        schema: &[u8],
        path: &str,
        compression: Option<Compression>,
        rows: &[&[u8]],
        pack: Option<Pack>,
    ) -> Result<Vec<u8>, String> {
        let Columns { typed, omits_partitions } = Columns::decode(schema)?;
        pack.ok_or(NO_PACKER)?(&typed, if omits_partitions { path } else { "" }, compression, rows)
    }

    pub(super) fn as_json(schema: &[u8], rows: &[&[u8]]) -> Result<Vec<u8>, String> {
        let (plan, mut text) = (Columns::decode(schema)?.typed.plan(), Vec::new());
        for row in rows {
            let row = value::decode::<serde_json::Value>(&plan, row, false);
            text.extend(row.map_err(|error| error.to_string())?.to_string().bytes().chain([b'\n']));
        }
        Ok(text)
    }
}

#[cfg(not(feature = "rows"))]
pub(super) mod rows {
    pub(crate) type Pack = std::convert::Infallible;
    pub(crate) type Plan = std::convert::Infallible;

    pub(super) fn pack(
        schema: &[u8],
        _: &str,
        _: Option<super::Compression>,
        rows: &[&[u8]],
        _: Option<Pack>,
    ) -> Result<Vec<u8>, String> {
        as_json(schema, rows)
    }

    pub(super) fn as_json(_: &[u8], _: &[&[u8]]) -> Result<Vec<u8>, String> {
        Err(super::NO_PACKER.into())
    }
}
