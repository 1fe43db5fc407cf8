//! Parquet. The crate `parquet` knows the footer and the headers of pages, and this package the
//! values in them. Between the columns and a job's type, each row is a value of Avro, so both
//! formats have the same conversions of times and decimals, and the same messages.
//!
//! `gear-node` offers this package as a part of its module `files`.

#![forbid(unsafe_code)]

mod alp;
mod assembly;
mod chunk_reader;
mod columns;
mod decoders;
mod deltas;
mod file;
mod flat;
mod follow;
mod footer;
#[doc(hidden)]
pub mod fuzzing;
mod hive;
mod hybrid;
mod migrate;
mod pages;
#[doc(hidden)]
pub mod read;
mod reader;
mod sink;
mod source;
mod tables;
#[cfg(test)]
mod tests;
mod time_column;
#[doc(hidden)]
pub mod write;

use gear_connectors::Format;
use gear_connectors::files::FilesSink;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::encode;
use gear_core::api::Record;
use serde::{Deserialize, Serialize};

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
/// use gear_connectors::files::Folder;
/// use gear_core::{api::Record, time::EventTime};
///
/// #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
/// struct Click {
///     at: EventTime,
///     shop: u32,
///     referrer: Option<String>,
/// }
///
/// let sink = gear_parquet::parquet::<Click>("s3://lake/clicks")
///     .folder_by(|click| Folder::new().column("store", click.shop));
/// # let _ = sink;
/// ```
pub fn parquet<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: Serialize + Deserialize<'a>,
{
    let format =
        |plan| Format::<T>::by_ref(move |view, out: &mut Vec<u8>| encode(&plan, view, out));
    FilesSink::of_rows(folder.into(), format, Typed::written::<T>(), &sink::ParquetFiles)
        .suffix(".parquet")
}
