//! Parquet. The crate `parquet` knows the file, its encodings and its compressions. Between its
//! columns and a job's type, each row is a value of Avro: a sink stages rows in this form, and a
//! source so gets the same conversions of times and decimals, and the same messages.

mod assembly;
mod columns;
mod file;
mod flat;
mod pages;
mod reader;
mod source;
#[cfg(test)]
mod tests;
pub(crate) mod write;

use gear_core::api::Record;
use serde::{Deserialize, Serialize};

use super::avro::encode::encode;
use super::avro::typed::Typed;
use super::avro::value;
use crate::files::FilesSink;
use crate::files::sink::batched::Compression;
use crate::format::Format;
pub use reader::ParquetReader;
pub use source::{ParquetSource, parquet_source};

/// Writes files of Parquet to `folder`, with a column for each field of the type. Their names end
/// with `.parquet`, and their pages are compressed with Snappy.
///
/// An `EventTime` becomes a timestamp in UTC, and an enum without data a text. Options, lists, maps
/// with texts as keys, and other structs can be nested. Serde tells the fields of a type only to a
/// reader, so the type also needs `Deserialize`. If it has no schema, the job does not start.
///
/// ```
/// use gear_connectors::files::{self, Folder};
/// use gear_core::{api::Record, time::EventTime};
///
/// #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
/// struct Click {
///     at: EventTime,
///     shop: u32,
///     referrer: Option<String>,
/// }
///
/// let sink = files::parquet::<Click>("s3://lake/clicks")
///     .folder_by(|click| Folder::new().column("store", click.shop));
/// # let _ = sink;
/// ```
pub fn parquet<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: Serialize + Deserialize<'a>,
{
    let typed = Typed::of::<T::View<'static>>();
    // Without a schema no record comes here.
    let plan = typed.as_ref().map(Typed::plan).unwrap_or_default();
    let format = Format::<T>::new(move |view, out: &mut Vec<u8>| encode(&plan, &view, out));
    let mut sink = FilesSink::new(folder.into(), format).suffix(".parquet");
    let encoded = |typed| postcard::to_allocvec(&typed).expect("postcard encodes a schema");
    sink.packing.schema = Some(typed.map(encoded));
    sink
}

fn decode(schema: &[u8]) -> Result<Typed, String> {
    postcard::from_bytes(schema).map_err(|_| crate::versioned::damaged("a staged schema"))
}

/// Makes a file of staged rows.
pub(crate) fn pack(
    schema: &[u8],
    compression: Option<Compression>,
    rows: &[&[u8]],
) -> Result<Vec<u8>, String> {
    let made = write::file(&decode(schema)?, &[], compression, rows);
    made.map(|(content, _)| content).map_err(|error| error.to_string())
}

/// Staged rows as lines of JSON.
pub(crate) fn as_json(schema: &[u8], rows: &[&[u8]]) -> Result<Vec<u8>, String> {
    let (plan, mut text) = (decode(schema)?.plan(), Vec::new());
    for row in rows {
        let row = value::decode::<serde_json::Value>(&plan, row, false);
        text.extend(row.map_err(|error| error.to_string())?.to_string().bytes().chain([b'\n']));
    }
    Ok(text)
}
