//! PostgreSQL: sinks that append rows or keep one row for each key, and a source of a table's rows
//! and their changes (change data capture). Each row counts exactly once.
//!
//! ```
//! use gear_postgres::{self as postgres, Change};
//! use gear_core::{api::Record, dsl::App};
//!
//! #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
//! struct Order {
//!     id: i64,
//!     customer: String,
//! }
//!
//! fn job(app: &mut App) {
//!     let shop = postgres::connect("postgres://gear@shop.example/shop").password_file("password");
//!     let copy = postgres::connect("postgres://gear@localhost/reports");
//!     let orders = shop.changes("for_gear").table("orders", |it: Change<Order>, _| it);
//!     app.source("shop", orders.slot("gear_shop")).sink("copy", copy.apply::<Order>("orders"));
//! }
//! # job(&mut App::new("job", (), Default::default()));
//! ```

#![forbid(unsafe_code)]

mod address;
mod connection;
mod copy;
mod error;
mod silence;
mod sink;
mod source;
mod sqlstate;
mod table;
mod tls;

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

pub use gear_connectors::formats::debezium::Change;
use gear_connectors::internal::mirror::ConnectorUser;
pub use sink::TableWriter;
pub use source::{Changes, Position};
#[doc(hidden)]
pub use source::{MirrorReader, MirrorSource, decode_anything};

/// The database at a URL such as `postgres://user@host:5432/name`. Nothing is sent until the job
/// starts.
///
/// The connection is encrypted and the server's certificate is verified, unless the host is this
/// machine or the URL ends with `?sslmode=disable`.
pub fn connect(url: impl AsRef<str>) -> Database {
    let address = address::ServerAddress::parse(url.as_ref());
    let authority = address.as_ref().ok().and_then(|it| it.authority.clone());
    let (password, rejects) = (None, None);
    let (used_by, targets) = Default::default();
    Database { address, used_by, password, authority, rejects, is_replica: false, targets }
}

/// Where a database is, and how to log in; made by [`connect`].
#[derive(Clone, Debug)]
pub struct Database {
    /// What is wrong with the URL stops the job at its start.
    address: Result<address::ServerAddress, address::UrlFault>,
    used_by: ConnectorUser,
    password: Option<PathBuf>,
    authority: Option<PathBuf>,
    rejects: Option<String>,
    is_replica: bool,
    /// The tables of all sinks that were made of it and of its clones.
    targets: Arc<Mutex<Vec<String>>>,
}

impl Database {
    /// Logs in with the password in this file. It is read for each connection, so the password can
    /// change while the job runs.
    #[must_use]
    pub fn password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.password = Some(path.into());
        self
    }

    /// Trusts the authorities in this PEM file instead of those of the machine.
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Lets sinks put the rows that the database refuses into this table, which they create in the
    /// schema of their own, and warn. Otherwise such a row stops the job.
    #[must_use]
    pub fn rejects(mut self, table: impl Into<String>) -> Self {
        self.rejects = Some(table.into());
        self
    }

    /// Lets sinks write as PostgreSQL's own subscribers do, with `session_replication_role` set to
    /// `replica`. The server then checks no foreign keys, cascades no deletes, and fires no
    /// ordinary triggers. Copies with foreign keys between them need this: each sink commits alone.
    #[must_use]
    pub const fn as_replica(mut self) -> Self {
        self.is_replica = true;
        self
    }
}

/// The URL without the user and the settings.
impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            Ok(it) => write!(f, "postgres://{}:{}/{}", it.host, it.port, it.database),
            Err(_) => f.write_str("postgres://"),
        }
    }
}
