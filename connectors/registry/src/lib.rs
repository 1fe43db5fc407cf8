//! Avro in Kafka with a schema registry that speaks Confluent's protocol.
//!
//! ```no_run
//! use gear_connectors::kafka;
//! use gear_core::{api::Record, dsl::App};
//! use gear_registry::{self as registry, AvroValues};
//!
//! #[derive(Clone, Debug, serde::Deserialize, serde::Serialize, Record)]
//! struct Order {
//!     id: u64,
//!     customer: String,
//! }
//!
//! fn job(app: &mut App) {
//!     let schemas = registry::connect("https://schemas.example").password_file("gear", "secret");
//!     app.source("orders", kafka::source("broker:9092", ["orders"]).avro::<Order>(&schemas))
//!         .filter("known", |order| order.id > 0)
//!         .sink("out", registry::avro::<Order>("broker:9092", "clean", &schemas));
//! }
//! ```
//!
//! `gear-node` also offers [`avro`] and [`avro_messages`] in its module `kafka`.

#![forbid(unsafe_code)]

mod client;
mod message;
mod schemas;
mod sink;
mod source;
mod subject;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use message::{Message, Origin};
pub use sink::{avro, avro_messages};
pub use source::{AvroMessages, AvroReader, AvroSource, AvroValues, Messages, Reads, Values};

/// A registry at this URL. Nothing is sent until a record needs a schema.
pub fn connect(url: impl Into<String>) -> Registry {
    let url = url.into().trim_end_matches('/').to_owned();
    Registry {
        url,
        login: None,
        authority: None,
        registers: false,
        given: BTreeMap::new(),
        targets: Default::default(),
        has_plain_keys: false,
    }
}

/// Where a schema registry is, and how to log in; made by [`connect`].
#[derive(Clone, Debug)]
pub struct Registry {
    url: String,
    login: Option<(String, PathBuf)>,
    authority: Option<PathBuf>,
    registers: bool,
    given: BTreeMap<u32, String>,
    /// For each [`Side`].
    targets: [Target; 2],
    has_plain_keys: bool,
}

/// A part of a message that has a schema.
#[derive(Clone, Copy, Debug)]
enum Side {
    Key,
    Value,
}

impl Side {
    /// Confluent's `TopicNameStrategy`.
    fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", ["key", "value"][self as usize])
    }

    /// Confluent's clients can put the id of the schema into this header, and not before the bytes.
    const fn header(self) -> &'static str {
        ["__key_schema_id", "__value_schema_id"][self as usize]
    }
}

/// The schema that the job has chosen for a sink.
#[derive(Clone, Debug, Default)]
struct Target {
    subject: Option<String>,
    version: Option<u32>,
    /// The highest id of those that it has given.
    given: Option<u32>,
}

impl Registry {
    /// Logs in as this user, or with this API key, and with the password in a file. The file is
    /// read for each request, so the password can change while the job runs.
    #[must_use]
    pub fn password_file(mut self, user: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        self.login = Some((user.into(), path.into()));
        self
    }

    /// Trusts the authorities in this PEM file instead of those of the machine.
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Lets a sink register the schema of its type. Otherwise it writes with the latest schema of
    /// its topic's subject, and needs only the right to read.
    #[must_use]
    pub const fn register(mut self) -> Self {
        self.registers = true;
        self
    }

    /// Knows this schema without asking. A sink writes with the one that has the highest id. So a
    /// test needs no registry.
    #[must_use]
    pub fn with_schema(self, id: u32, json: impl Into<String>) -> Self {
        self.give(Side::Value, id, json.into())
    }

    /// As [`Self::with_schema`], for keys.
    #[must_use]
    pub fn with_key_schema(self, id: u32, json: impl Into<String>) -> Self {
        self.give(Side::Key, id, json.into())
    }

    fn give(mut self, side: Side, id: u32, json: String) -> Self {
        self.given.insert(id, json);
        let target = &mut self.targets[side as usize];
        target.given = target.given.max(Some(id));
        self
    }

    /// The subject of a sink's values, in place of `<topic>-value`. With Confluent's
    /// `RecordNameStrategy`, it is the full name of the record.
    #[must_use]
    pub fn subject(mut self, subject: impl Into<String>) -> Self {
        self.targets[Side::Value as usize].subject = Some(subject.into());
        self
    }

    /// The subject of a sink's keys, in place of `<topic>-key`.
    #[must_use]
    pub fn key_subject(mut self, subject: impl Into<String>) -> Self {
        self.targets[Side::Key as usize].subject = Some(subject.into());
        self
    }

    /// A sink writes its values with this version of their subject, and registers none.
    #[must_use]
    pub const fn version(mut self, version: u32) -> Self {
        self.targets[Side::Value as usize].version = Some(version);
        self
    }

    /// The same for keys. A key has the id of its schema, so with a new version it is another key
    /// to Kafka.
    #[must_use]
    pub const fn key_version(mut self, version: u32) -> Self {
        self.targets[Side::Key as usize].version = Some(version);
        self
    }

    /// The keys of a [`Message`] are not Avro. A `String` is UTF-8, as with Kafka's
    /// `StringSerializer`, a `Vec<u8>` is the bytes, and any other type is JSON, such as `42`.
    #[must_use]
    pub const fn plain_keys(mut self) -> Self {
        self.has_plain_keys = true;
        self
    }
}
