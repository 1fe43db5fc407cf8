//! The sinks. Rows are staged as the text of `COPY`, and one transaction delivers a batch.

mod blocked;
mod delivery;
mod line;
mod marks;
mod stale_keys;
mod upsert;

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gear_connectors::internal::avro::Plan;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::encode;
use gear_connectors::internal::{BatchLink, LineagePoint, dropped_columns, versioned};
use gear_connectors::kit::{self, Batch, Failure, KitSink, Refused, Writer};
use gear_core::api::Record;
use gear_core::api::sink::{Sink, SinkConnector};
use gear_core::common::tally::{DueWarning, Tally};
use gear_core::time::Time;
use serde::{Deserialize, Serialize};

use super::connection::PgConnection;
use super::error::{Result, stop};
use super::table::Table;
use super::{Change, Database};
use delivery::{DeliveryReport, TableDelivery};
use marks::BatchMarks;

const TAG: u8 = b'P';
const VERSION: u8 = 1;
const BATCH_BYTES: u64 = 16 * 1_024 * 1_024;
/// A table with many indexes or slow triggers can take minutes for a full batch.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Begins the line that deletes the old row of an update; the server reads it as true. Without the
/// next line it would really delete the row, and those that refer to it.
const REPLACES: &[u8; 2] = b"y\t";

/// What the rows of a batch do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum WriteMode {
    Append,
    Upsert,
    /// As `Upsert`, and each line begins with a value that is true if it deletes its key.
    Apply,
}

/// Describes the lines of a batch. It is saved with them.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LineLayout {
    mode: WriteMode,
    columns: Vec<String>,
}

impl LineLayout {
    fn decode(bytes: &[u8]) -> Result<Self> {
        versioned::decode(TAG, VERSION, "a batch's layout", bytes).or_else(stop)
    }

    /// Takes out the columns that do not pass, and returns their names and the lines without them.
    fn retain<'a>(
        &mut self,
        is_kept: impl Fn(&str) -> bool,
        lines: &'a [u8],
    ) -> (Vec<String>, Cow<'a, [u8]>) {
        let first = (self.mode == WriteMode::Apply).then_some(true);
        let kept: Vec<_> =
            first.into_iter().chain(self.columns.iter().map(|it| is_kept(it))).collect();
        let dropped: Vec<_> = self.columns.extract_if(.., |it| !is_kept(it)).collect();
        if dropped.is_empty() {
            return (dropped, lines.into());
        }
        let mut narrow = Vec::with_capacity(lines.len());
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let values = line[..line.len() - 1].split(|byte| *byte == b'\t').zip(&kept);
            let values: Vec<_> = values.filter(|(_, is_kept)| **is_kept).map(|it| it.0).collect();
            narrow.extend(values.join(&b'\t').into_iter().chain(*b"\n"));
        }
        (dropped, narrow.into())
    }
}

/// What a writer has to tell.
struct WriterWarnings {
    /// Each is told once.
    told: Vec<String>,
    untold: Vec<String>,
    rejected: Tally<String>,
    has_told_of_keys: bool,
    began: Instant,
}

impl WriterWarnings {
    fn add(&mut self, report: DeliveryReport) {
        let DeliveryReport { rejected, warnings, key_warning } = report;
        self.untold
            .extend(key_warning.filter(|_| !std::mem::replace(&mut self.has_told_of_keys, true)));
        for warning in warnings {
            if !self.told.contains(&warning) {
                self.told.push(warning.clone());
                self.untold.push(warning);
            }
        }
        rejected.into_iter().for_each(|it| self.rejected.add(it.cause, || it.reason));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Database {
    fn targets(&self) -> Vec<String> {
        lock(&self.targets).clone()
    }

    /// A sink that adds a row to this table for each record. Fields find their columns by name.
    ///
    /// Serde tells the fields of a type only to a reader, so the type also needs `Deserialize`.
    #[must_use]
    pub fn append<T: Record>(&self, table: &str) -> KitSink<TableWriter<T>>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        self.sink::<T, T>(table, WriteMode::Append, |rows, row, out| rows.write(row, out))
    }

    /// A sink that keeps the last record of each primary key in this table. All records of a key
    /// must come to one task, as they do after an operator with this key. Files that stand directly
    /// before it are read by one task, in the order of their names.
    #[must_use]
    pub fn upsert<T: Record>(&self, table: &str) -> impl SinkConnector<Sink: Sink<In = T>> + use<T>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        // The type hides `batch_after`: after scaling, an open batch could come behind newer rows.
        self.sink::<T, T>(table, WriteMode::Upsert, |rows, row, out| rows.write(row, out))
            .in_order()
    }

    /// As [`Self::upsert`], for changes: it also deletes rows.
    #[must_use]
    pub fn apply<T: Record>(
        &self,
        table: &str,
    ) -> impl SinkConnector<Sink: Sink<In = Change<T>>> + use<T>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        self.sink::<T, Change<T>>(table, WriteMode::Apply, |rows, change, out| {
            // An update may have changed the key. If not, only its new row counts.
            let before = if change.after().is_some() { REPLACES } else { b"t\t" };
            for (deletes, row) in [(before, change.before()), (b"f\t", change.after())] {
                let Some(row) = row else { continue };
                out.extend(deletes);
                rows.write(row, out)?;
            }
            Ok(())
        })
        .in_order()
    }

    fn sink<T: Record, In: Record>(
        &self,
        table: &str,
        mode: WriteMode,
        write: WriteRowFn<In>,
    ) -> KitSink<TableWriter<In>>
    where
        for<'a> T::View<'a>: Serialize + Deserialize<'a>,
    {
        let rows = Typed::written::<T>().and_then(|typed| {
            let plan = typed.plan();
            match typed {
                Typed::Record(_, fields) if !fields.is_empty() => Ok(RowType { plan, fields }),
                _ => Err("its records must be structs, whose fields name the columns".to_owned()),
            }
        });
        lock(&self.targets).push(table.to_owned());
        let (told, untold, rejected, has_told_of_keys) = Default::default();
        let writer = TableWriter {
            warnings: Mutex::new(WriterWarnings {
                told,
                untold,
                rejected,
                has_told_of_keys,
                began: Instant::now(),
            }),
            database: self.clone(),
            table: table.to_owned(),
            mode,
            rows,
            write,
            idle: Mutex::default(),
            has_worked: AtomicBool::new(false),
            records: PhantomData,
        };
        kit::sink(writer).batch_bytes(BATCH_BYTES).timeout(TIMEOUT)
    }
}

type WriteRowFn<In> = fn(&RowType, &<In as Record>::View<'_>, &mut Vec<u8>) -> Result<(), String>;

/// The type of the rows.
struct RowType {
    plan: Plan,
    fields: Vec<(String, Typed)>,
}

impl RowType {
    #[inline]
    fn write(&self, row: &impl Serialize, out: &mut Vec<u8>) -> Result<(), String> {
        thread_local!(static AVRO: RefCell<Vec<u8>> = RefCell::default());
        AVRO.with_borrow_mut(|avro| {
            avro.clear();
            encode(&self.plan, row, avro);
            line::write(&self.fields, avro, out)
        })
    }

    fn has(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| name == field)
    }

    /// Finds what would make the server refuse each row.
    fn check(&self, table: &Table) -> Result<()> {
        for (name, typed) in &self.fields {
            let Some(column) = table.column(name).filter(|it| !it.is_generated) else {
                return stop(format_args!(
                    "the table lacks a column for the field `{name}`, or generates it; add the \
                     column, or give the field `#[serde(rename = \"..\")]`"
                ));
            };
            // The categories of `pg_type`. A column of text takes all.
            let (categories, fitting) = match typed.required() {
                Typed::Text => continue,
                Typed::Boolean => ("BS", "boolean"),
                Typed::Time => ("DS", "timestamptz"),
                Typed::Bytes => ("US", "bytea"),
                list @ Typed::List(_) if line::is_array(list) => ("AS", "an array"),
                Typed::List(_) | Typed::Map(_) | Typed::Record(..) => ("US", "jsonb"),
                _ => ("NUS", "a number"),
            };
            if !categories.contains(&column.category) {
                return stop(format_args!(
                    "the column `{name}` has the type {}, and its field needs {fitting}; change \
                     one of them. A `String` can be written to any column",
                    column.type_sql
                ));
            }
        }
        match table.columns.iter().find(|it| it.is_required && !self.has(&it.name)) {
            Some(column) => stop(format_args!(
                "the column `{}` cannot be null, and no field has its name; add the field, or give \
                 the column a default",
                column.name
            )),
            None => Ok(()),
        }
    }
}

/// Writes to a table; made by [`Database::append`].
pub struct TableWriter<In: Record> {
    database: Database,
    table: String,
    mode: WriteMode,
    /// A type without a schema stops the job at its start.
    rows: Result<RowType, String>,
    write: WriteRowFn<In>,
    /// At most one for each task of the process.
    idle: Mutex<Vec<PgConnection>>,
    has_worked: AtomicBool,
    warnings: Mutex<WriterWarnings>,
    records: PhantomData<fn(In)>,
}

impl<In: Record> TableWriter<In> {
    /// Works on the table as it is now. A failure closes the connection and its transaction.
    async fn call<T>(
        &self,
        work: impl AsyncFnOnce(&mut PgConnection, &Table, &RowType) -> Result<T>,
    ) -> Result<T, Failure> {
        let called = async {
            let rows = self.rows.as_ref().or_else(stop)?;
            let idle = lock(&self.idle).pop();
            let mut connection = match idle {
                Some(connection) => connection,
                None => PgConnection::open(&self.database, false).await?,
            };
            self.has_worked.store(true, Ordering::Relaxed);
            let table = Table::find(&mut connection, &self.table).await?;
            let result = work(&mut connection, &table, rows).await?;
            lock(&self.idle).push(connection);
            Ok(result)
        };
        let called: Result<T> = called.await;
        called.map_err(|error| {
            // If the server has started again, the other connections are gone too.
            lock(&self.idle).clear();
            error.failure(self.has_worked.load(Ordering::Relaxed))
        })
    }
}

impl<In: Record> Writer for TableWriter<In> {
    type In = In;
    const HAS_LINEAGE: bool = true;
    const KNOWS_JOBS: bool = true;

    fn place(&self) -> String {
        format!("{}/{}", self.database, self.table)
    }

    #[inline]
    fn encode(&self, record: &In::View<'_>, out: &mut Vec<u8>) -> Result<(), Refused> {
        let rows = self.rows.as_ref().map_err(String::clone)?;
        Ok((self.write)(rows, record, out)?)
    }

    fn layout(&self) -> Vec<u8> {
        let fields = self.rows.iter().flat_map(|rows| &rows.fields);
        let layout =
            LineLayout { mode: self.mode, columns: fields.map(|it| it.0.clone()).collect() };
        versioned::encode(TAG, VERSION, &layout).expect("postcard encodes texts")
    }

    async fn check(&self) -> Result<(), Failure> {
        let checked = self.call(async |connection, table, rows| {
            rows.check(table)?;
            let layout = LineLayout::decode(&self.layout())?;
            let delivery =
                TableDelivery::new(&self.database, table, &layout, BatchLink::default())?;
            let warnings = delivery.check(connection).await?;
            lock(&self.warnings).add(DeliveryReport { warnings, ..Default::default() });
            Ok(())
        });
        checked.await
    }

    async fn has_earlier_rows(&self, job: &str) -> Result<bool, Failure> {
        let found = self.call(async |connection, table, _| {
            let is_exact_copy = self.mode == WriteMode::Apply;
            if !is_exact_copy && !BatchMarks::of(table, false).has_job(connection, job).await? {
                return Ok(false);
            }
            match connection.query(&format!("SELECT 1 FROM {} LIMIT 1", table.sql)).await {
                // To append needs no right to read.
                Err(error) if error.is_of_right() => Ok(true),
                rows => Ok(!rows?.is_empty()),
            }
        });
        found.await
    }

    async fn verify(&self, delivered: LineagePoint) -> Result<u64, Failure> {
        let is_copy = self.mode != WriteMode::Append;
        self.call(async |it, table, _| BatchMarks::of(table, is_copy).verify(it, delivered).await)
            .await
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        let delivered = self.call(async |connection, table, rows| {
            // Otherwise rows with a dropped column would block the job for ever.
            let is_kept = |name: &str| {
                table.column(name).is_some_and(|it| !it.is_generated) || rows.has(name)
            };
            let (mut layout, link) =
                (LineLayout::decode(batch.layout())?, batch.link().unwrap_or_default());
            let (dropped, lines) = layout.retain(is_kept, batch.bytes());
            let delivery = TableDelivery::new(&self.database, table, &layout, link)?;
            let mut report = delivery.run(connection, batch, &lines).await?;
            report.warnings.extend(dropped_columns(&dropped, &table.sql));
            lock(&self.warnings).add(report);
            if batch.number() == 1 {
                BatchMarks::of(table, false).note_job(connection, batch.job()).await?;
            }
            Ok(())
        });
        delivered.await
    }

    fn take_warnings(&self) -> Vec<String> {
        let WriterWarnings { untold, rejected, began, .. } = &mut *lock(&self.warnings);
        let rejects = self.database.rejects.as_deref().unwrap_or_default();
        while let Some(DueWarning { count, example, .. }) =
            rejected.take_due(Time::ZERO + began.elapsed())
        {
            untold.push(format!(
                "the table `{}` has refused {} so far, which `{rejects}` has instead: {example}",
                self.table,
                if count == 1 { "a row".to_owned() } else { format!("{count} rows of one kind") }
            ));
        }
        std::mem::take(untold)
    }
}

impl<In: Record> fmt::Debug for TableWriter<In> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableWriter").field("place", &self.place()).finish_non_exhaustive()
    }
}
