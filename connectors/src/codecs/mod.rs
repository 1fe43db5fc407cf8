//! Decodes and encodes single records. It knows no connector; `formats` adds the sources and sinks
//! of files, and has the public names.

pub mod access_log;
#[cfg(feature = "avro")]
pub mod avro;
#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
pub(crate) mod bounds;
pub(crate) mod cells;
pub mod confluent;
pub mod debezium;
#[cfg(any(feature = "csv", feature = "json"))]
pub(crate) mod digits;
pub(crate) mod doubts;
pub(crate) mod format;
pub(crate) mod generic;
pub(crate) mod guard;
#[cfg(feature = "json")]
pub(crate) mod json;
pub(crate) mod lending;
#[doc(hidden)]
pub(crate) mod logical;
pub(crate) mod names;
#[cfg(feature = "protobuf")]
pub mod protobuf;
#[doc(hidden)]
pub mod refusal;
pub(crate) mod scan;
pub(crate) mod shape;
#[cfg(feature = "json")]
pub mod tombstone;

#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
pub(crate) use bounds::bounded;
#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
pub(crate) use bounds::reason;
pub use lending::Decodable;

/// Longest record that is decoded, in bytes: four times the default limit of a Kafka broker. The
/// decoded value may take a dozen times as much memory or more.
pub const DECODED_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// Longest text, in bytes, that says what is wrong with a record. The messages of the libraries may
/// quote the whole record.
pub const REASON_BYTES_MAX: usize = 160;
/// What separates the fields of a row in most files.
pub(crate) const SEPARATORS: [u8; 4] = *b",;\t|";
/// With this and a separator in the first line, programs tell spreadsheets the separator.
pub(crate) const HINT: &[u8] = b"sep=";

/// True for names of columns such as `0,1,2`, which pandas writes if the columns have none.
pub(crate) fn is_numbered<'a>(names: impl Iterator<Item = &'a [u8]>) -> bool {
    names.zip(0_u32..).all(|(name, number)| name == number.to_string().as_bytes())
}

/// What helps if a text is not UTF-8.
#[cfg(any(feature = "csv", feature = "json"))]
pub(crate) const OTHER_ENCODING: &str =
    "if it is from a file of another encoding, name that with `.encoding(..)` of the source";

/// Why a record was not decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The record is too long.
    #[error("the record has {bytes} bytes, and only up to {DECODED_BYTES_MAX} are decoded")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// Something in the record is wrong at a known place.
    #[error("{place}: {what}")]
    At {
        /// The place, in the terms of the format: a line and column, a field or a byte.
        place: String,
        /// What is wrong there.
        what: String,
    },
    /// Something in the record is wrong, and the place is unknown.
    #[error("{0}")]
    Whole(String),
    /// The record does not begin with the header of Confluent's serializers.
    #[error(
        "the record does not begin with Confluent's header (a zero byte, then the schema id in \
         four bytes)"
    )]
    NotFramed,
    /// The record was written with a schema that the job does not have.
    #[error("the record was written with schema {0}, which this job lacks; add it with `.or(..)`")]
    UnknownSchema(u32),
}

/// The byte with which `copy` of Windows ends a file that it has made of several ones.
pub(crate) const END_MARK: u8 = 0x1a;
