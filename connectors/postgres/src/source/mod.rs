//! The source: a snapshot of the tables, and then their changes by logical replication.
//!
//! The slot that keeps the changes exists before the snapshot begins. The snapshot reads each table
//! in the order of its key, and after a crash it continues behind the last key, as of a later place
//! in the log. So each range of keys has its *cut*, and a change is dropped if it has committed
//! before the cut of its key: the snapshot has it. Before a snapshot continues, the source catches
//! up with the changes of the ranges that it has read, so that all ranges are as of one moment.

mod advice;
mod catalog;
mod columns;
mod decoder;
mod definition;
mod history;
mod kept;
mod keyless;
mod membership;
mod mirror;
mod pgoutput;
mod position;
mod publication;
mod row;
mod server;
mod slot;
mod snapshot;
mod snapshot_lock;
mod stream;
mod warnings;
mod watch;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::mirror::MirrorRecord;
use gear_connectors::internal::{Shape, fields_without_column};
use gear_connectors::kit::{self, Failure, KitSource, Output, Reader};
use gear_core::api::Owned;
use gear_core::time::EventTime;
use serde::de::DeserializeOwned;

use super::error::{self, again, stop};
use super::{Change, Database};
use columns::SentColumn;
use history::StreamGap;
use kept::{ResyncTurns, SlotState};
pub use mirror::{MirrorReader, MirrorSource};
pub use position::Position;
use publication::{Publication, PublishedTable};
use row::{ColumnValues, MappedColumn};
use server::SourceServer;
use snapshot_lock::SnapshotLock;
use stream::WalStream;
use warnings::LastingWarnings;

type DecodeFn<Out> =
    dyn Fn(Change<ColumnValues<'_>>, EventTime) -> Result<Out, String> + Send + Sync;

/// Finds fields of a type that have none of the columns which pass.
type FieldSearchFn<Found> = fn(&dyn Fn(&str) -> bool) -> Found;

/// The source of a job, or that of a mirror.
trait ChangeReader<Out>: Reader<Position = Position, Out = Out> {}

impl<R: Reader<Position = Position>> ChangeReader<R::Out> for R {}

/// What stands for the job's type in a mirror.
struct MirroredType<Out> {
    /// The columns that the catalog had when the read began, by their exact names.
    columns: BTreeMap<String, SentColumn>,
    record: fn(MirrorRecord) -> Out,
}

/// A table that the job reads.
struct SourceTable<Out> {
    name: String,
    decode: Box<DecodeFn<Out>>,
    /// See [`ColumnValues::misfit`].
    misfit: Box<dyn Fn(ColumnValues<'_>) -> Option<usize> + Send + Sync>,
    /// A field that needs a column.
    lacking: FieldSearchFn<Option<&'static str>>,
    without_column: FieldSearchFn<Vec<&'static str>>,
    shape: Shape,
    has_aliases: bool,
    mirrored: Option<MirroredType<Out>>,
    warnings: LastingWarnings,
    /// Says that kept rows do not fit the type.
    misfit_warning: Once,
    /// Says that old rows were neither sent nor kept.
    old_row_warning: Once,
}

impl<Out> SourceTable<Out> {
    /// The name under which the job's type takes one of these columns, if it does.
    fn field<'a>(&self, column: &'a str, columns: &[SentColumn]) -> Option<&'a str> {
        match &self.mirrored {
            Some(mirrored) => mirrored.columns.contains_key(column).then_some(column),
            None => columns::field(self.shape, column, columns),
        }
    }

    /// True if columns of these names fill one field, which may have aliases.
    fn is_same_field(&self, one: &str, other: &str) -> bool {
        let others = |field: &str| (self.without_column)(&|name| name == field);
        let fields = self.field(one, &[]).zip(self.field(other, &[]));
        fields.is_some_and(|(one, other)| {
            one == other || self.has_aliases && others(one) == others(other)
        })
    }

    /// The record for a change at this time. The error says why a row does not decode.
    #[inline]
    fn record(
        &self,
        change: Change<ColumnValues<'_>>,
        at: i64,
        position: &mut Position,
    ) -> Result<Out, String> {
        let decoded = (self.decode)(change, EventTime(position.next_time(at)));
        decoded.map_err(|reason| format!("a row of `{}`: {reason}", self.name))
    }
}

impl<Out: Owned> SourceTable<Out> {
    /// Gives the job a change at this time. The error says why a row does not decode.
    #[inline]
    async fn push(
        &self,
        change: Change<ColumnValues<'_>>,
        at: i64,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<(), String> {
        let record = self.record(change, at, position)?;
        out.push(position.clone(), record).await;
        Ok(())
    }
}

/// For the fuzzer: decodes bytes as a message and as a line, and their values as several types.
#[doc(hidden)]
pub fn decode_anything(bytes: &[u8]) {
    type Column<T> = BTreeMap<String, T>;
    let mut values = str::from_utf8(bytes).map(|it| super::copy::values(it, 1)).unwrap_or_default();
    if let Some(pgoutput::PgOutputMessage::Row { old, new, .. }) = pgoutput::decode(bytes) {
        values.extend(old.into_iter().chain(new).flatten());
    }
    for values in values.chunks(1) {
        let row = ColumnValues { columns: &[MappedColumn::default()], values };
        let _ = (row.decode::<Column<Vec<Vec<Option<String>>>>>(), row.decode::<Column<Vec<u8>>>());
        let _ = (row.decode::<Column<EventTime>>(), row.decode::<Column<i64>>());
    }
}

impl Database {
    /// Reads tables of this publication: first their rows, and then their changes. Name them with
    /// [`Changes::table`].
    #[must_use]
    pub fn changes<Out: Owned>(&self, publication: &str) -> Changes<Out> {
        Changes {
            database: self.clone(),
            publication: publication.to_owned(),
            slot: String::new(),
            tables: Vec::new(),
            ignores_truncate: false,
            ignores_schema_changes: false,
            allows_partial_publication: false,
            keeps_rows: false,
            label: None,
            released: Arc::default(),
            snapshot_lock: Arc::default(),
            stream_gap: Arc::default(),
            is_gap_saved: Arc::default(),
            has_worked: AtomicBool::new(false),
            replaces_rows: AtomicBool::new(false),
            needs_change_times: AtomicBool::new(false),
        }
    }
}

/// The tables that a source reads; made by [`Database::changes`].
///
/// # Kept tables
/// The source keeps the last row of each key in its state, unless the table has no key or needs no
/// such help: see [`Self::keep_rows`]. `TRUNCATE` then deletes each row. After a lost slot, and
/// after the changes of the schema below, it reads the table again and emits the differences.
///
/// The job stops instead, and needs [`Self::read_again`], if the server lacks changes that the job
/// has, if the slot is ahead or is lost again during that read, if the table has another key, or if
/// most of its rows have got values that do not decode. For the table of a join as of a time, it
/// also stops if the slot is lost, or if that read finds a difference: its time is not known.
///
/// # Tables that are refused
/// The job stops at its start in these cases:
///
/// - The primary key is `DEFERRABLE`: no key is unique between two changes.
/// - The table or a partition is unlogged or foreign: PostgreSQL sends none of its changes.
/// - A table `INHERITS` from it, and the job does not read that one too: its rows are sent under
///   its own name.
/// - A field's column is generated, or is not in the publication's list: it is not sent, so even an
///   `Option` would always be empty.
///
/// If the job has read the table before, it only warns. It also warns about an optional field
/// without any column. A publication that leaves out a kind of change stops the job, unless it has
/// [`Self::allow_partial_publication`].
///
/// # Changes of the schema
/// PostgreSQL sends no DDL. So the source saves what the catalog says about its tables, and
/// compares that at each start and every two seconds. It also notices what happened while the job
/// was stopped. For a table that is not kept:
///
/// - A column is added, or the job's type gets a field: the job continues if all older rows have
///   null there. Otherwise it stops, because their values cause no changes.
/// - A column that the job reads gets a longer `varchar` or `numeric`, or `text`: the job goes on.
///   If the table is rewritten, as for a wider integer, it stops: `USING` could have computed other
///   values. A `VACUUM FULL` between the same two comparisons looks alike. With
///   [`Self::keep_rows`], such tables heal instead.
/// - Such a column is dropped, renamed, replaced by another one, made narrower, or converted with
///   `USING`; a label of its enum is renamed; the primary key gets other columns: the job stops,
///   unless it has `.ignore_schema_changes()`. Then it warns. A later start needs no such call.
/// - A table was taken out of the publication and added again, or gets another row filter or list
///   of columns: the same, because changes may be missing.
/// - One partition of a table is truncated, attached, detached or dropped: PostgreSQL sends no
///   changes for that. The job warns; delete or insert the rows instead.
/// - A new partition lacks `REPLICA IDENTITY FULL`, which it does not inherit: the source warns,
///   and prints the statement. The first update or delete there stops the job.
pub struct Changes<Out> {
    database: Database,
    publication: String,
    slot: String,
    tables: Vec<SourceTable<Out>>,
    ignores_truncate: bool,
    ignores_schema_changes: bool,
    allows_partial_publication: bool,
    keeps_rows: bool,
    /// The argument of `read_again`.
    label: Option<String>,
    /// The place of the log up to which the server may forget; 0 if it is unknown.
    released: Arc<AtomicU64>,
    snapshot_lock: Arc<SnapshotLock>,
    stream_gap: Arc<Mutex<Option<StreamGap>>>,
    /// The last position that was released says that the slot is lost.
    is_gap_saved: Arc<AtomicBool>,
    has_worked: AtomicBool,
    /// The rows of its snapshots replace those of copies.
    replaces_rows: AtomicBool,
    /// It is the table of a join as of a time. A resync finds changes, but not their times.
    needs_change_times: AtomicBool,
}

impl<Out: Owned> Changes<Out> {
    /// Reads a table as `T`, whose fields find their columns by name, whatever its case and its
    /// underscores. `record` makes the source's record from a change and its time.
    ///
    /// A row of the snapshot is an insert, and an update of the primary key is a delete and an
    /// insert. The time is that of the commit, raised by microseconds so that it grows with each
    /// record of the source.
    ///
    /// The job sees the rows that decode as `T`; others are quarantined. So an update that corrects
    /// a row is an insert, and one that spoils it is a delete.
    #[must_use]
    pub fn table<T: DeserializeOwned>(
        mut self,
        name: &str,
        record: impl Fn(Change<T>, EventTime) -> Out + Send + Sync + 'static,
    ) -> Self {
        let decode = move |change: Change<ColumnValues<'_>>, at| {
            Ok(record(change.try_map(ColumnValues::decode)?, at))
        };
        let (name, decode) = (name.to_owned(), Box::new(decode));
        self.tables.push(SourceTable {
            name,
            decode,
            misfit: Box::new(|row| row.misfit::<T>()),
            mirrored: None,
            lacking: Typed::lacking::<T>,
            without_column: |is_found| fields_without_column::<T>(&[], is_found),
            shape: Shape::of::<T>(),
            has_aliases: fields_without_column::<T>(&[], &|_| false).len()
                < Shape::of::<T>().fields().len(),
            warnings: LastingWarnings::default(),
            misfit_warning: Once::new(),
            old_row_warning: Once::new(),
        });
        self
    }

    /// Also keeps the rows of plain tables with `REPLICA IDENTITY FULL`, so that their copies heal.
    /// A job that gets this call later reads its tables once more, which causes no changes.
    #[must_use]
    pub const fn keep_rows(mut self) -> Self {
        self.keeps_rows = true;
        self
    }

    /// Reads all kept tables again, once for each new label, and gives the job the differences. It
    /// is also the consent where that could empty a copy: see [`Changes`].
    #[must_use]
    pub fn read_again(mut self, label: &str) -> Self {
        self.label = Some(label.to_owned());
        self
    }

    /// The same source with other tables, for one read of a mirror.
    fn with_tables(&self, tables: Vec<SourceTable<Out>>) -> Self {
        Self {
            tables,
            slot: self.slot.clone(),
            released: Arc::clone(&self.released),
            stream_gap: Arc::clone(&self.stream_gap),
            is_gap_saved: Arc::clone(&self.is_gap_saved),
            ..self.database.changes(&self.publication)
        }
    }

    fn stream_gap(&self) -> MutexGuard<'_, Option<StreamGap>> {
        self.stream_gap.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends a read, so that the next one heals the gap or stops the job.
    fn note_gap(&self, gap: StreamGap) -> error::Result<()> {
        *self.stream_gap() = Some(gap);
        again("the slot cannot send the changes that follow")
    }

    /// True if the source begins to keep the rows of a table. Unless that `is_new`, they have
    /// passed through so far, and the job may not have the memory for more than it must keep.
    fn keeps(&self, published: &PublishedTable, publication: &Publication, is_new: bool) -> bool {
        let PublishedTable { table, catalog, .. } = published;
        let is_full = catalog.members.get(&table.oid).is_some_and(|it| it.has_full_identity);
        // A resync would delete the rows that such a job wants to outlive their source.
        let is_archive = self.ignores_truncate || !publication.sends_all_rows();
        let has_key = table.key_len > 0 && !catalog.has_deferrable_key;
        let needs_them = table.is_partitioned || published.can_exchange_values();
        has_key && !is_archive && (self.keeps_rows || is_new && needs_them || !is_full)
    }

    /// The job gets no deletes for `TRUNCATE`, and does not stop there. The source then keeps no
    /// rows of a table whose snapshot has not begun, so that needs `REPLICA IDENTITY FULL`.
    #[must_use]
    pub const fn ignore_truncate(mut self) -> Self {
        self.ignores_truncate = true;
        self
    }

    /// Accepts a publication that leaves out inserts, updates, deletes or `TRUNCATE`, as that of an
    /// outbox does. A copy then differs from its table, until a kept one is read again.
    #[must_use]
    pub const fn allow_partial_publication(mut self) -> Self {
        self.allows_partial_publication = true;
        self
    }

    /// Only warns when a column that the job reads is gone, replaced or converted, and when a table
    /// is published in another way. No change says what became of its rows, so otherwise that stops
    /// the job. The source remembers what it has passed, and a later start needs no such call.
    #[must_use]
    pub const fn ignore_schema_changes(mut self) -> Self {
        self.ignores_schema_changes = true;
        self
    }

    /// The source, which reads through the replication slot of this name. It creates the slot when
    /// the job first starts. No other job may use it.
    #[must_use]
    pub fn slot(mut self, name: &str) -> KitSource<Self> {
        name.clone_into(&mut self.slot);
        kit::source(self)
    }
}

impl<Out: Owned> Reader for Changes<Out> {
    type Out = Out;
    type Position = Position;

    fn needs_server(&self) -> bool {
        true
    }

    fn keeps_state(&self) -> bool {
        true
    }

    fn expect_replacement(&self) {
        self.replaces_rows.store(true, Ordering::Relaxed);
    }

    fn expect_as_of_join(&self) {
        self.needs_change_times.store(true, Ordering::Relaxed);
    }

    fn is_in_snapshot(&self, position: Option<&Position>) -> Option<bool> {
        let Some(Position { lsn, open, key, origin, kept, .. }) = position else {
            return Some(true);
        };
        let is_new =
            |wanted: &SourceTable<Out>| origin.tables.iter().all(|it| it.name != wanted.name);
        // A deferred constraint holds only at the end of a transaction.
        let is_in_transaction = *open > (*lsn, 0);
        Some(
            key.is_some()
                || is_in_transaction
                || kept.stale_tables() > 0
                || self.tables.iter().any(is_new),
        )
    }

    fn reports_ends(&self) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        true
    }

    fn has_timed_snapshot(&self) -> bool {
        true
    }

    fn snapshot_time(&self, position: &Position) -> Option<EventTime> {
        (position.key.is_some() && !position.is_catching_up).then_some(EventTime(position.at))
    }

    async fn partitions(&self) -> Result<Vec<String>, Failure> {
        Ok(vec![self.slot.clone()])
    }

    async fn read(
        &self,
        _: &str,
        after: Option<Position>,
        out: &mut Output<Self>,
    ) -> Result<(), Failure> {
        let read = async {
            let (reporter, before) =
                (out.reporter().clone(), after.as_ref().map(|it| Arc::clone(&it.kept)));
            let has_kept = before.as_ref().is_some_and(|it| !it.is_unused());
            if has_kept && !out.has_state() {
                return stop("the source has kept rows, which a connector around it cannot save");
            }
            reporter.set_behind(true);
            let mut server =
                SourceServer::open(self, &reporter, after.as_ref(), out.has_state()).await?;
            self.has_worked.store(true, Ordering::Relaxed);
            let mut position = server.resume(after, out, kept::follow_tables).await?;
            kept::remove_obsolete_rows(&mut server, &mut position, out).await?;
            if server.compare_altered(&mut position.origin, &mut position.kept).await?
                || before.is_some_and(|it| it != position.kept)
            {
                out.advance(position.clone()).await;
            }
            let watch = server.watch(position.lsn).await?;
            let read = async {
                snapshot::read(&mut server, &mut position, &watch, out).await?;
                let stream = WalStream::start(&mut server, &position, watch).await?;
                ResyncTurns::run(stream, &mut server, &mut position, out).await
            };
            let read = read.await;
            // If the watch has failed, that is why the replication has ended.
            server.check_watch().and(read)
        };
        read.await
            .map_err(|it| it.failure(self.has_worked.load(Ordering::Relaxed)).of(&self.database))
    }

    async fn release(&self, _: &str, position: Position) -> Result<(), Failure> {
        let is_gap = position.kept.slot == SlotState::Lost;
        if is_gap {
            // The log of a backup is shorter.
            self.released.store(0, Ordering::Relaxed);
        }
        self.released.fetch_max(position.lsn.0, Ordering::Relaxed);
        self.is_gap_saved.store(is_gap, Ordering::Relaxed);
        Ok(())
    }
}

impl<Out> fmt::Debug for Changes<Out> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("publication", &self.publication).finish_non_exhaustive()
    }
}
