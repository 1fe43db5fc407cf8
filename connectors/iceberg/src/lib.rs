//! Apache Iceberg: sinks that append to a table of a REST catalog, or keep the current row of each
//! key there, exactly once.
//!
//! ```
//! use gear_iceberg as iceberg;
//! use gear_core::{api::Record, time::EventTime};
//!
//! #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
//! struct Click {
//!     at: EventTime,
//!     page: String,
//! }
//!
//! let catalog = iceberg::rest("https://catalog.example").warehouse("lake").token_file("token");
//! let sink = catalog.table("web.clicks").create().by_day("at").append::<Click>();
//! # let _ = sink;
//! ```
//!
//! The crate `iceberg` is not used. After a conflict it applies an append again without a look at
//! the table's properties, where the sink notes which batches are there. Nor does it write deletes.

#![forbid(unsafe_code)]

mod append;
mod catalog;
mod client;
mod commit;
mod container;
mod data;
mod entry;
mod expiry;
mod lineage;
mod manifest;
mod merge;
mod metadata;
mod mirror;
mod moved_rows;
mod narrow;
mod partition;
mod replacement;
mod scalar;
mod schema;
mod staged;
mod storage;
mod target;
#[cfg(test)]
mod tests;
mod transform;
mod upsert;
mod vended;
mod writers;

use std::path::PathBuf;
use std::time::Duration;

use gear_connectors::formats::debezium::Change;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::mirror::ConnectorUser;
use gear_connectors::kit::{self, Failure, KitSink, Writer};
use gear_core::api::Record;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use mirror::{MirrorTarget, MirrorWriter};
use target::Target;
pub use writers::{TableWriter, UpsertWriter};

/// Each batch is a snapshot of the table, and has a file for each partition.
const BATCH_AGE: Duration = Duration::from_secs(60);
const BATCH_BYTES: u64 = 128 * 1_024 * 1_024;
const TIMEOUT: Duration = Duration::from_secs(600);

/// The catalog at this URL, which ends before `/v1`. Nothing is sent until the job starts.
pub fn rest(url: impl Into<String>) -> Catalog {
    let url = url.into().trim_end_matches('/').to_owned();
    let (used_by, warehouse, login, authority, location) = Default::default();
    Catalog { url, used_by, warehouse, login, authority, location, vends: false }
}

/// Where a catalog is, and how to log in; made by [`rest`].
#[derive(Clone, Debug)]
pub struct Catalog {
    url: String,
    used_by: ConnectorUser,
    warehouse: Option<String>,
    login: Option<Login>,
    authority: Option<PathBuf>,
    location: Option<String>,
    vends: bool,
}

#[derive(Clone, Debug)]
enum Login {
    Token(PathBuf),
    Client { url: String, id: String, secret: PathBuf, scope: String },
    Sigv4 { service: String, region: String },
}

impl Catalog {
    /// True if it signs its requests for this service of AWS.
    fn is_service(&self, name: &str) -> bool {
        matches!(&self.login, Some(Login::Sigv4 { service, .. }) if service == name)
    }

    /// Stops for a catalog whose tables cannot have a key.
    fn check_takes_upserts(&self) -> Result<(), Failure> {
        if !self.url.contains("/api/2.1/unity-catalog/") {
            return Ok(());
        }
        Err(Failure::stop(
            "Unity Catalog of Databricks refuses identifier fields and reads no delete files of \
             format 2, so only `.append` works there; use another catalog",
        ))
    }

    /// The warehouse, if the catalog has several.
    #[must_use]
    pub fn warehouse(mut self, name: impl Into<String>) -> Self {
        self.warehouse = Some(name.into());
        self
    }

    /// Sends the bearer token in this file. It is read for each batch, so it can be renewed while
    /// the job runs.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.login = Some(Login::Token(path.into()));
        self
    }

    /// Gets a token for each batch from the server at `url`, with the client credentials of
    /// OAuth 2: an id, and the secret in a file.
    #[must_use]
    pub fn oauth(mut self, url: &str, id: &str, secret: impl Into<PathBuf>, scope: &str) -> Self {
        let [url, id, scope] = [url, id, scope].map(str::to_owned);
        self.login = Some(Login::Client { url, id, secret: secret.into(), scope });
        self
    }

    /// Signs each request with AWS's Signature Version 4, in place of a token. `service` is `glue`
    /// or `s3tables`. The keys come from where those of S3 do: the environment, `~/.aws`, or the
    /// role of the machine. A signed request follows no redirect.
    #[must_use]
    pub fn sigv4(mut self, service: impl Into<String>, region: impl Into<String>) -> Self {
        self.login = Some(Login::Sigv4 { service: service.into(), region: region.into() });
        self
    }

    /// The folder below which tables are created, as `FOLDER/namespace/table`. Glue needs one. In
    /// these names, signs other than `_` and `-` are escaped: a blank becomes `_x20`.
    #[must_use]
    pub fn location(mut self, folder: impl Into<String>) -> Self {
        self.location = Some(folder.into());
        self
    }

    /// Asks the catalog for the keys of each table's files on S3, with their region and endpoint.
    /// The sink renews them five minutes before they expire, and once after a refusal. It neither
    /// saves nor logs them.
    ///
    /// If the catalog sends none, the job warns and uses those of the environment. It stops if the
    /// catalog only offers remote signing, or keys for another cloud.
    #[must_use]
    pub const fn vended_credentials(mut self) -> Self {
        self.vends = true;
        self
    }

    /// Trusts the authorities in this PEM file instead of those of the machine.
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// The table `namespace.name`. Namespaces can be nested.
    #[must_use]
    pub fn table(&self, name: &str) -> Table {
        Table {
            catalog: self.clone(),
            name: name.to_owned(),
            creates: false,
            columns: Vec::new(),
            partitions: Vec::new(),
            key: Vec::new(),
            history: None,
            clears_other_columns: false,
        }
    }
}

/// A table; made by [`Catalog::table`].
#[derive(Clone, Debug)]
pub struct Table {
    catalog: Catalog,
    name: String,
    creates: bool,
    /// Fields and the types that they are converted to.
    columns: Vec<(String, String)>,
    /// Fields and their transforms, for a table that is created.
    partitions: Vec<(String, String)>,
    key: Vec<String>,
    history: Option<Duration>,
    clears_other_columns: bool,
}

impl Table {
    /// Creates the table and its namespace if they are missing when the job starts, with a column
    /// for each field. A table that exists keeps its columns and its partitions.
    #[must_use]
    pub const fn create(mut self) -> Self {
        self.creates = true;
        self
    }

    /// Expires the snapshots that have not been current for this long, also those of other
    /// programs, and deletes the files in the table's folders that only they need. Choose more than
    /// the longest query takes. Without this call, the sink deletes nothing.
    ///
    /// It happens about ten times in a span, and without commits at most once a minute.
    /// `min-snapshots-to-keep` is honoured, and
    /// `write.metadata.delete-after-commit.enabled` becomes true unless it is set. If the table
    /// has a tag, another branch or `gc.enabled=false`, the sink only warns.
    #[must_use]
    pub const fn keep_history(mut self, span: Duration) -> Self {
        self.history = Some(span);
        self
    }

    /// Converts a field to a type of Iceberg that Rust lacks: `date`, `uuid`, or a decimal such as
    /// `decimal(12, 2)`. A record whose value does not fit is quarantined.
    ///
    /// A `String` can become any of them, an `EventTime` a date in UTC, and a number a decimal. A
    /// field inside others has a path such as `lines.element.price`.
    #[must_use]
    pub fn column(mut self, field: &str, kind: &str) -> Self {
        self.columns.push((field.to_owned(), kind.to_owned()));
        self
    }

    /// A table that is created gets a partition for each value of this field.
    #[must_use]
    pub fn by_value(self, field: &str) -> Self {
        self.by(field, "identity")
    }

    /// A table that is created gets a partition for each day, in UTC, of this `EventTime`.
    #[must_use]
    pub fn by_day(self, field: &str) -> Self {
        self.by(field, "day")
    }

    /// A table that is created gets a partition for each hour of this `EventTime`.
    #[must_use]
    pub fn by_hour(self, field: &str) -> Self {
        self.by(field, "hour")
    }

    /// A table that is created gets a partition for each month, in UTC, of this time or date.
    #[must_use]
    pub fn by_month(self, field: &str) -> Self {
        self.by(field, "month")
    }

    /// A table that is created gets a partition for each year, in UTC, of this time or date.
    #[must_use]
    pub fn by_year(self, field: &str) -> Self {
        self.by(field, "year")
    }

    /// A table that is created gets this many partitions, by a hash of the field.
    #[must_use]
    pub fn by_bucket(self, field: &str, buckets: u32) -> Self {
        self.by(field, &format!("bucket[{buckets}]"))
    }

    /// A table that is created gets partitions by the first `width` characters of a text, or by a
    /// number that is rounded down to a multiple of `width`.
    #[must_use]
    pub fn by_truncation(self, field: &str, width: u32) -> Self {
        self.by(field, &format!("truncate[{width}]"))
    }

    fn by(mut self, field: &str, transform: &str) -> Self {
        self.partitions.push((field.to_owned(), transform.to_owned()));
        self
    }

    /// A sink that adds a row for each record. Fields find their columns by name. Each task commits
    /// once a minute or after 128 MiB; [`KitSink::batch_after`] changes that.
    ///
    /// Serde tells the fields of a type only to a reader, so the type also needs `Deserialize`.
    #[must_use]
    pub fn append<T: Record>(self) -> KitSink<TableWriter<T>>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        sink(TableWriter::new(Target::new(self, Typed::written::<T>())))
    }

    /// The fields that identify a row, for [`Self::upsert`] and [`Self::apply`]. They are integers,
    /// texts, bytes, booleans, times, dates, UUIDs or decimals, and not an `Option`. A new table
    /// has them as its identifier fields. One that has others is refused.
    #[must_use]
    pub fn key(mut self, fields: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.key = fields.into_iter().map(Into::into).collect();
        self
    }

    /// Lets [`Self::upsert`] and [`Self::apply`] set the columns to null for which the job's type
    /// has no field. Without this, such a column stops the job.
    #[must_use]
    pub const fn clear_other_columns(mut self) -> Self {
        self.clears_other_columns = true;
        self
    }

    /// A sink that keeps the last record of each [key](Self::key). It has one task, commits as
    /// [`Self::append`] does, and compacts the table.
    ///
    /// A record replaces the whole row, so each column needs a field. If a value does not fit its
    /// column, the record is quarantined, and the row of its key is deleted.
    #[must_use]
    pub fn upsert<T: Record>(self) -> KitSink<UpsertWriter<T>>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        let target = Target::new(self, Typed::written::<T>());
        let writer = UpsertWriter::new(target, |plans, row, out| plans.put(None, Some(row), out));
        sink(writer).in_order().in_one_task()
    }

    /// As [`Self::upsert`], for changes: it also deletes rows. Of an old row, only the key counts.
    #[must_use]
    pub fn apply<T: Record>(self) -> KitSink<UpsertWriter<Change<T>>>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        let mut target = Target::new(self, Typed::written::<T>());
        target.is_exact_copy = true;
        let writer = UpsertWriter::<Change<T>>::new(target, |plans, change, out| {
            plans.put(change.before(), change.after(), out)
        });
        sink(writer).in_order().in_one_task()
    }
}

fn sink<W: Writer>(writer: W) -> KitSink<W> {
    kit::sink(writer).batch_after(BATCH_AGE).batch_bytes(BATCH_BYTES).timeout(TIMEOUT)
}

/// Reads bytes as a manifest and as a list of them, for the fuzzer. True if they are one of these.
#[doc(hidden)]
#[must_use]
pub fn is_manifest(bytes: &[u8]) -> bool {
    container::read::<entry::Entry>(bytes).is_ok()
        || container::read::<manifest::Listed>(bytes).is_ok()
}
