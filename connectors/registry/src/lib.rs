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
//! `gear-node` also offers [`avro`] as `kafka::avro`.

#![forbid(unsafe_code)]

mod client;
mod schemas;
mod sink;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use sink::avro;
pub use source::{AvroReader, AvroSource, AvroValues};

/// A registry at this URL. Nothing is sent until a record needs a schema.
pub fn connect(url: impl Into<String>) -> Registry {
    let url = url.into().trim_end_matches('/').to_owned();
    Registry { url, login: None, authority: None, registers: false, given: BTreeMap::new() }
}

/// Where a schema registry is, and how to log in; made by [`connect`].
#[derive(Clone, Debug)]
pub struct Registry {
    url: String,
    login: Option<(String, PathBuf)>,
    authority: Option<PathBuf>,
    registers: bool,
    given: BTreeMap<u32, String>,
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
    pub fn with_schema(mut self, id: u32, json: impl Into<String>) -> Self {
        self.given.insert(id, json.into());
        self
    }
}
