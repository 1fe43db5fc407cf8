//! Formats of records: functions with which operators decode and sinks encode.
//!
//! Each format but [`access_log`] has its own cargo feature. Pass the decoding function to
//! `try_map`: a record that it rejects is quarantined or, with `dead_letters()`, sent to a stream
//! of its own. A type that derives `Record` and serde's (or prost's) traits can be decoded and
//! encoded:
//!
//!
//! # Limits
//! - A record that is decoded has at most 4 MiB.
//! - JSON nests up to 128 levels deep, Protocol Buffers 100, and Avro 64.
//! - A row of CSV has at most 4,096 fields, and a record of Avro 1,000,000 values.
//! - A reason is cut to 160 bytes, because the message of a library can quote the whole record.
//!
//! A record beyond a limit is refused like any other that does not decode. Sinks do not check these
//! limits, which other readers may not have.
#![cfg_attr(feature = "json", doc = "```")]
#![cfg_attr(not(feature = "json"), doc = "```ignore")]
//! use gear_connectors::files;
//! use gear_connectors::formats::json;
//! use gear_core::api::Record;
//! use gear_core::dsl::App;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, Deserialize, Serialize, Record)]
//! struct Order {
//!     id: u64,
//!     customer: String,
//! }
//!
//! fn job(app: &mut App) {
//!     app.source("lines", files::bytes_source(["orders.json"]))
//!         .try_map::<Order, _, _>("parse", |line| json::decode(line))
//!         .filter("known", |order| order.id > 0)
//!         .sink("orders", files::sink::<Order>("out", json::lines::<Order>()));
//! }
//! # job(&mut App::new("job", (), Default::default()));
//! ```
//!
//! What comes from outside is never trusted: a record is no longer than [`DECODED_BYTES_MAX`], and
//! each format bounds how deeply it nests. An error says where in the record it is, and holds no
//! more of the record than [`REASON_BYTES_MAX`].

pub mod access_log;
#[cfg(feature = "avro")]
pub mod avro;
#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
pub(crate) mod bounds;
pub(crate) mod cells;
pub mod confluent;
#[cfg(feature = "csv")]
pub mod csv;
pub mod debezium;
#[cfg(any(feature = "csv", feature = "json"))]
mod digits;
pub(crate) mod doubts;
pub(crate) mod guard;
#[cfg(feature = "json")]
pub mod json;
pub(crate) mod lending;
#[doc(hidden)]
pub(crate) mod logical;
pub(crate) mod names;
#[cfg(feature = "protobuf")]
pub mod protobuf;
#[doc(hidden)]
pub mod refusal;
pub(crate) mod shape;
#[cfg(test)]
#[cfg(any(feature = "csv", feature = "json"))]
mod tests;

#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
use bounds::bounded;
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
const OTHER_ENCODING: &str =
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
