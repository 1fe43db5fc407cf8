//! Apache Iceberg: a sink that appends to a table of a REST catalog, exactly once.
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
//! the table's properties, where the sink notes which batches are there.

#![forbid(unsafe_code)]

mod catalog;
mod commit;
mod container;
mod data;
mod manifest;
mod merge;
mod metadata;
mod narrow;
mod partition;
mod scalar;
mod schema;
mod storage;
#[cfg(test)]
mod tests;
mod transform;

use std::fmt;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use gear_connectors::internal::avro::Plan;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::encode;
use gear_connectors::internal::{dropped_columns, http, versioned};
use gear_connectors::kit::{self, Batch, Failure, KitSink, Refused, Writer};
use gear_core::api::Record;
use serde::{Deserialize, Serialize};

use catalog::Session;

const TAG: u8 = b'I';
const VERSION: u8 = 1;
/// Each batch is a snapshot of the table, and has a file for each partition.
const BATCH_AGE: Duration = Duration::from_secs(60);
const BATCH_BYTES: u64 = 128 * 1_024 * 1_024;
const TIMEOUT: Duration = Duration::from_secs(600);

/// The catalog at this URL, which ends before `/v1`. Nothing is sent until the job starts.
pub fn rest(url: impl Into<String>) -> Catalog {
    let url = url.into().trim_end_matches('/').to_owned();
    Catalog { url, warehouse: None, login: None, authority: None }
}

/// Where a catalog is, and how to log in; made by [`rest`].
#[derive(Clone, Debug)]
pub struct Catalog {
    url: String,
    warehouse: Option<String>,
    login: Option<Login>,
    authority: Option<PathBuf>,
}

#[derive(Clone, Debug)]
enum Login {
    Token(PathBuf),
    Client { url: String, id: String, secret: PathBuf, scope: String },
}

impl Catalog {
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
}

impl Table {
    /// Creates the table and its namespace if they are missing when the job starts, with a column
    /// for each field. A table that exists keeps its columns and its partitions.
    #[must_use]
    pub const fn create(mut self) -> Self {
        self.creates = true;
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
        let typed = Typed::of::<T::View<'static>>().map(schema::signed).and_then(|mut typed| {
            self.columns.iter().try_for_each(|(it, kind)| typed.declare(it, kind))?;
            Ok(typed)
        });
        let mut plan = typed.as_ref().map(Typed::plan).unwrap_or_default();
        // One such time makes the whole table unreadable for most programs.
        plan.has_years_of_sql = true;
        let writer = TableWriter {
            table: self,
            typed,
            plan,
            dropped: Mutex::default(),
            records: PhantomData,
        };
        kit::sink(writer).batch_after(BATCH_AGE).batch_bytes(BATCH_BYTES).timeout(TIMEOUT)
    }
}

/// Appends to a table; made by [`Table::append`].
pub struct TableWriter<T> {
    table: Table,
    /// A type without a schema stops the job at its start.
    typed: Result<Typed, String>,
    plan: Plan,
    /// The fields that the last batch was written without.
    dropped: Mutex<Vec<String>>,
    records: PhantomData<fn(T)>,
}

impl<T: Record> Writer for TableWriter<T>
where
    for<'a> T::View<'a>: Serialize,
{
    type In = T;

    fn place(&self) -> String {
        let Table { catalog, name, .. } = &self.table;
        let warehouse = catalog.warehouse.as_ref().map(|it| format!("/{it}")).unwrap_or_default();
        format!("{}{warehouse}/{name}", http::shown(&catalog.url))
    }

    /// A row of Avro, behind its length.
    #[inline]
    fn encode(&self, record: &T::View<'_>, out: &mut Vec<u8>) -> Result<(), Refused> {
        let begin = out.len() + 4;
        out.extend([0; 4]);
        encode(&self.plan, record, out);
        let len = u32::try_from(out.len() - begin)?;
        out[begin - 4..begin].copy_from_slice(&len.to_le_bytes());
        Ok(())
    }

    fn layout(&self) -> Vec<u8> {
        versioned::encode(TAG, VERSION, &self.typed.as_ref().ok()).expect("postcard encodes it")
    }

    async fn check(&self) -> Result<(), Failure> {
        let typed = self.typed.as_ref().map_err(Failure::stop)?;
        let session = Session::open(&self.table, false).await?;
        if self.table.creates && session.find().await?.is_none() {
            session
                .create(schema::of(typed, &self.table.partitions).map_err(Failure::stop)?)
                .await?;
        }
        let metadata = session.load().await?;
        data::Files::new(&metadata, typed).map_err(Failure::stop)?;
        storage::probe(&metadata.folder("metadata")).await
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        let typed = versioned::decode(TAG, VERSION, "a batch's schema", batch.layout());
        let typed: Option<Typed> = typed.map_err(Failure::stop)?;
        let typed = typed.ok_or_else(|| Failure::stop(versioned::damaged("a batch's schema")))?;
        let (session, mut dropped) = (Session::open(&self.table, true).await?, Vec::new());
        commit::append(&session, batch, &typed, self.typed.as_ref().ok(), &mut dropped).await?;
        self.dropped.lock().unwrap_or_else(PoisonError::into_inner).extend(dropped);
        Ok(())
    }

    fn take_warnings(&self) -> Vec<String> {
        let dropped =
            std::mem::take(&mut *self.dropped.lock().unwrap_or_else(PoisonError::into_inner));
        Vec::from_iter(dropped_columns(&dropped, format_args!("the table `{}`", self.table.name)))
    }
}

impl<T> fmt::Debug for TableWriter<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableWriter").field("table", &self.table.name).finish_non_exhaustive()
    }
}
