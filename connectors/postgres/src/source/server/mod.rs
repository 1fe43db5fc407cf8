//! What a source needs of its server: settings, tables and the slot. It asks on a connection of its
//! own, because one that replicates takes no queries.

mod resume;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gear_connectors::kit::{Failure, Reporter};
use gear_core::api::Owned;
use postgres_protocol::escape::escape_literal;
use tokio::task::{AbortHandle, JoinSet};

use super::advice::{self, SetupAdviser};
use super::catalog::TableCatalog;
use super::definition::UnseenChange;
use super::kept::{self, KeptTables};
use super::mirror::TableListing;
use super::position::{Lsn, Position, PositionOrigin, PrimaryKey};
use super::publication::{Publication, PublishedTable};
use super::watch::CatalogWatch;
use super::{Changes, slot};
use crate::Database;
use crate::connection::{PgConnection, SettingScope, settings};
use crate::copy;
use crate::error::{Error, Result, again, stop, unexpected};
use crate::table::{Column, number};

const VERSION_MIN: u32 = 150_000;
/// A migration of several transactions may leave a kept table without its name, a column, its key
/// or its publication for this long.
const MIGRATION_MAX: Duration = Duration::from_secs(5);
const MIGRATION_POLL: Duration = Duration::from_millis(250);
pub(super) const SLOT_BYTES_MAX: usize = 63;
/// A snapshot can take hours, and must not lack rows that a policy hides. A successor waits for the
/// slot until the server has given up a silent process.
const REPLICATION_SETTINGS: &str = "SET idle_in_transaction_session_timeout = 0; \
    SET row_security = off; SET lock_timeout = '60s'; SET wal_sender_timeout = '20s'";
/// The remedy if changes are missing.
pub(super) const BEGIN_AGAIN: &str = "to begin with a new snapshot, start the job with \
    `--fresh`. If it upserts into tables, add `--replace-rows`, which leaves exactly its rows \
    there";
const NEEDS_REPLICATION: &str = "run `ALTER ROLE .. REPLICATION` for the job's user, or on RDS \
    `GRANT rds_replication TO ..`";
pub(super) const WAITS_FOR_WRITERS: &str = "creating a slot waits for the transactions that are \
    open; `pg_stat_activity` shows them";

/// Up to where the server can decode its log: only what is flushed.
pub(super) const END_OF_LOG: &str = "SELECT CASE WHEN pg_is_in_recovery() \
    THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";
pub(super) const NOW: &str = "(extract(epoch FROM now()) * 1000000)::bigint";

pub(super) struct SourceServer<'a, Out> {
    pub(super) changes: &'a Changes<Out>,
    /// One for each table of `changes`.
    pub(super) tables: Vec<PublishedTable>,
    /// For each table: true if its catalog has to be compared with the position.
    pub(super) is_altered: Arc<[AtomicBool]>,
    /// What the publication had when a mirror began this read.
    pub(super) listing: Option<Arc<TableListing>>,
    /// The changes that have committed before this place of the log are pushed.
    pub(super) pushed: Arc<AtomicU64>,
    publication: Publication,
    connection: PgConnection,
    /// If the server is a standby: a connection that tells its timeline, and the one that it had.
    standby: Option<(PgConnection, u32)>,
    version: u32,
    can_keep: bool,
    pub(super) reporter: Reporter,
    watch: JoinSet<Result<Infallible>>,
}

impl<'a, Out: Owned> SourceServer<'a, Out> {
    /// Connects, and makes sure that the database is ready. `can_keep` is true if the reader has
    /// state.
    pub(super) async fn open(
        changes: &'a Changes<Out>,
        reporter: &Reporter,
        after: Option<&Position>,
        can_keep: bool,
    ) -> Result<Self> {
        let (began, heals) = (Instant::now(), after.is_some_and(|it| !it.kept.tables.is_empty()));
        loop {
            let open = async {
                let mut server = Self::connect(changes, reporter.clone(), can_keep).await?;
                server.check_ready(after).await.map(|()| server)
            };
            match open.await {
                Err(Error::Other(it))
                    if it.is_final() && heals && began.elapsed() < MIGRATION_MAX =>
                {
                    tokio::time::sleep(MIGRATION_POLL).await
                }
                opened => return opened,
            }
        }
    }

    async fn connect(
        changes: &'a Changes<Out>,
        reporter: Reporter,
        can_keep: bool,
    ) -> Result<Self> {
        let (mut connection, version) = log_in(&changes.database, &changes.slot).await?;
        if changes.tables.is_empty() {
            return stop("the source needs at least one `.table(..)`");
        }
        let publication = Publication::find(&mut connection, &changes.publication).await?;
        let mut tables = Vec::<PublishedTable>::new();
        for wanted in &changes.tables {
            let published =
                PublishedTable::find(&mut connection, &publication, &wanted.name).await?;
            if tables.iter().any(|other| other.table.oid == published.table.oid) {
                return stop(format_args!("the table `{}` is named twice", wanted.name));
            }
            tables.push(published);
        }
        Ok(Self {
            can_keep,
            ..Self::of(changes, connection, version, publication, tables, reporter)
        })
    }

    pub(super) fn of(
        changes: &'a Changes<Out>,
        connection: PgConnection,
        version: u32,
        publication: Publication,
        tables: Vec<PublishedTable>,
        reporter: Reporter,
    ) -> Self {
        Self {
            changes,
            is_altered: tables.iter().map(|_| AtomicBool::new(true)).collect(),
            tables,
            listing: None,
            pushed: Arc::default(),
            publication,
            connection,
            standby: None,
            version,
            can_keep: true,
            reporter,
            watch: JoinSet::new(),
        }
    }

    /// Stops with all statements that are missing, so that one start finds them. A table that
    /// would give wrong rows is refused, unless the job has read it before: then it only warns.
    async fn check_ready(&mut self, after: Option<&Position>) -> Result<()> {
        let (connection, publication) = (&mut self.connection, &self.publication);
        let mut missing =
            SetupAdviser { connection, publication, version: self.version }.basics().await?;
        let (known, oids) = (after.map(|it| &*it.origin.tables).unwrap_or_default(), self.oids());
        for (published, wanted) in self.tables.iter_mut().zip(&self.changes.tables) {
            let is_new = known.iter().all(|table| table.name != wanted.name);
            if is_new && let Some(defect) = published.defects(wanted, &oids).first() {
                return stop(defect);
            }
            let (connection, publication) = (&mut self.connection, &self.publication);
            let position = after.filter(|_| !is_new);
            if let Some(position) = position {
                kept::check_key(position, &wanted.name, published, self.changes.label.as_deref())?;
            }
            published.is_kept = position.is_some_and(|it| it.kept.index_of(&wanted.name).is_some())
                || self.can_keep && self.changes.keeps(published, publication, is_new);
            let mut adviser = SetupAdviser { connection, publication, version: self.version };
            missing.extend(adviser.statements(published).await?);
            published.keep_sent(wanted)?;
        }
        advice::demand(&missing)?;
        after.map_or(Ok(()), |position| self.check_names(position))?;
        self.check_kinds(after.is_some())
    }

    /// Stops if a field of a kept table has lost its column, unless that was dropped.
    fn check_names(&self, position: &Position) -> Result<()> {
        if self.changes.ignores_schema_changes {
            return Ok(());
        }
        for (published, wanted) in self.tables.iter().zip(&self.changes.tables) {
            let PositionOrigin { tables, definitions, .. } = &*position.origin;
            let known = tables.iter().find(|it| published.is_kept && it.name == wanted.name);
            let old = known.and_then(|known| definitions.iter().find(|it| it.oid == known.oid));
            if let Some(reason) = old.and_then(|old| published.orphaned_field(wanted, old)) {
                return stop(reason);
            }
        }
        Ok(())
    }

    /// Stops if the publication leaves out a kind of change, unless the job wants that.
    fn check_kinds(&self, has_begun: bool) -> Result<()> {
        let are_kept = self.tables.iter().all(|it| it.is_kept);
        // The catalog shows a `TRUNCATE`, and the source reads a kept table again then.
        let is_needed =
            |kind: &&&str| **kind != "truncate" || !are_kept && !self.changes.ignores_truncate;
        let lacking = self.publication.left_out.iter().find(is_needed);
        let Some(kind) = lacking.filter(|_| !self.changes.allows_partial_publication) else {
            return Ok(());
        };
        let meanwhile = match (has_begun, are_kept) {
            (false, _) => String::new(),
            (true, true) => ", and give the source `.read_again(\"a new label\")`".to_owned(),
            (true, false) => format!("; {BEGIN_AGAIN}"),
        };
        stop(format_args!(
            "the publication `{}` leaves `{kind}` out, so a copy would lack those changes. Let it \
             publish all kinds{meanwhile}. If the job is not to get them, give the source \
             `.allow_partial_publication()`",
            self.publication.name
        ))
    }

    fn oids(&self) -> Vec<u32> {
        self.tables.iter().map(|it| it.table.oid).collect()
    }

    /// Keeps others from altering a table until the transaction of `snapshot` ends. False if its
    /// catalog is not as `before` that transaction: a rewritten table would seem to be empty, and
    /// another one may have its name.
    pub(super) async fn lock(
        &mut self,
        snapshot: &mut PgConnection,
        index: usize,
        before: &TableCatalog,
    ) -> Result<bool> {
        let sql = format!("SELECT FROM {} LIMIT 0", self.tables[index].table.sql);
        let locked = snapshot.query(&sql).await;
        if self.catalog(index).await? == *before {
            return locked.map(|_| true);
        }
        self.is_altered[index].store(true, Ordering::Relaxed);
        Ok(false)
    }

    async fn catalog(&mut self, index: usize) -> Result<TableCatalog> {
        let PublishedTable { table, lookup, .. } = &self.tables[index];
        TableCatalog::read(&mut self.connection, table.oid, lookup).await
    }

    /// Compares the catalog with the position, for the tables that may be altered and whose
    /// snapshot has begun. Reports rows that may have changed unseen. True if the position
    /// has new definitions.
    pub(super) async fn compare_altered(
        &mut self,
        origin: &mut Arc<PositionOrigin>,
        kept: &mut Arc<KeptTables>,
    ) -> Result<bool> {
        let mut has_news = false;
        for index in 0..self.tables.len() {
            let is_altered = &self.is_altered[index];
            let has_begun = |oid| origin.tables.iter().any(|it| it.oid == oid);
            if is_altered.load(Ordering::Relaxed) && has_begun(self.tables[index].table.oid) {
                is_altered.store(false, Ordering::Relaxed);
                has_news |= self.compare(index, origin, kept).await?;
            }
        }
        Ok(has_news)
    }

    #[cold]
    async fn compare(
        &mut self,
        index: usize,
        origin: &mut Arc<PositionOrigin>,
        kept: &mut Arc<KeptTables>,
    ) -> Result<bool> {
        let (now, oids) = (self.catalog(index).await?, self.oids());
        let earlier = std::mem::replace(&mut self.tables[index].catalog, now);
        let (published, wanted) = (&self.tables[index], &self.changes.tables[index]);
        let (catalog, name) = (&published.catalog, &wanted.name);
        let needs_new_read = match published.is_kept {
            true => !catalog.is_like(&earlier),
            false => self.can_keep && self.changes.keeps(published, &self.publication, false),
        };
        if needs_new_read {
            // The next read begins with the table as it is then.
            return again(format_args!("the table `{name}` was altered"));
        }
        if catalog.members.is_empty() || catalog.named.is_some_and(|it| it != catalog.oid()) {
            return replaced(name);
        }
        let new = published.definition(wanted);
        let known = origin.definitions.iter().position(|it| it.oid == new.oid);
        let old = known.map(|index| &origin.definitions[index]);
        if let Some(old) = old {
            let columns: Vec<_> = old.columns.iter().map(|it| it.sent.clone()).collect();
            let mut all = old.differences(&new, |it| wanted.field(it, &columns).is_some());
            all.extend(catalog.partition_differences(&mut self.connection, old, &earlier).await?);
            all.extend(published.unlogged_load(old, &new));
            all.iter().try_for_each(|difference| self.report(index, difference, kept))?;
        }
        kept.follow_partitions(name, catalog, &self.reporter);
        if !published.is_mirrored {
            let (connection, publication) = (&mut self.connection, &self.publication);
            let mut adviser = SetupAdviser { connection, publication, version: self.version };
            let mut lasting = published.defects(wanted, &oids);
            lasting.extend(published.gaps(wanted));
            lasting.extend(adviser.identity_warning(published).await?);
            lasting.extend((self.changes.keeps_rows && !published.is_kept).then(|| format!(
            "the rows of `{name}` are not kept. That needs a key, a publication of all changes, \
             and no `.ignore_truncate()`"
        )));
            wanted.warnings.show(lasting, &self.reporter);
        }
        if old == Some(&new) {
            return Ok(false);
        }
        let definitions = &mut Arc::make_mut(origin).definitions;
        match known {
            Some(index) => definitions[index] = new,
            None => definitions.push(new),
        }
        Ok(true)
    }

    /// Rows of a table may have changed unseen. A kept table becomes stale. Unless that heals it,
    /// the job stops or warns.
    pub(super) fn report(
        &self,
        index: usize,
        difference: &UnseenChange,
        kept: &mut Arc<KeptTables>,
    ) -> Result<()> {
        let name = &self.changes.tables[index].name;
        let (UnseenChange::Breaking(what) | UnseenChange::Doubtful(what, _)) = difference;
        kept.set_stale(name, format_args!("the table `{name}` {what}"), &self.reporter);
        match difference {
            _ if kept.can_heal(name) => {}
            UnseenChange::Breaking(what) if !self.changes.ignores_schema_changes => {
                return stop(changed_schema(name, what));
            }
            UnseenChange::Breaking(what) => {
                self.reporter.warn(format_args!("the table `{name}` {what}"))
            }
            UnseenChange::Doubtful(what, effect) => {
                self.reporter.warn(format_args!("the table `{name}` {what}{effect}"))
            }
        }
        Ok(())
    }

    pub(super) async fn replication(&self) -> Result<PgConnection> {
        let opened = PgConnection::open_watched(&self.changes.database, true).await;
        let mut connection = opened.map_err(|error| error.advise_on_right(NEEDS_REPLICATION))?;
        connection.query(REPLICATION_SETTINGS).await?;
        Ok(connection)
    }

    /// Makes sure that the slot has all changes since this LSN. Returns where they begin.
    pub(super) async fn check_slot(&mut self, lsn: Lsn) -> Result<Lsn> {
        let slot = slot::find(&mut self.connection, &self.changes.slot).await?;
        slot::check(slot, lsn, BEGIN_AGAIN).map(|it| it.confirmed).map_err(|it| self.or_healed(it))
    }

    /// With kept tables, the start of the next read decides whether the job has to stop.
    fn or_healed(&self, error: Error) -> Error {
        let heals = self.listing.is_some() || self.tables.iter().any(|it| it.is_kept);
        match error {
            Error::Other(it) if it.is_final() && heals => {
                Error::Other(Failure::again("the slot or the publication has changed"))
            }
            other => other,
        }
    }

    /// Up to where the server has the log of its primary, if it is a standby.
    pub(super) async fn replayed(&mut self) -> Result<Option<Lsn>> {
        let sql = "SELECT pg_last_wal_replay_lsn() WHERE pg_is_in_recovery()";
        self.connection.row(sql).await?.map(|[lsn]| number(&lsn)).transpose()
    }

    /// See [`END_OF_LOG`].
    pub(super) async fn end_of_log(&mut self) -> Result<Lsn> {
        let [end] = self.connection.row(END_OF_LOG).await?.ok_or_else(unexpected)?;
        number(&end)
    }

    /// The server's time.
    pub(super) async fn now(&mut self) -> Result<i64> {
        let [now] = self.connection.row(&format!("SELECT {NOW}")).await?.ok_or_else(unexpected)?;
        number(&now)
    }

    /// Begins the [`CatalogWatch`] of a read from this LSN. It ends only if it fails.
    pub(super) async fn watch(&mut self, begun: Lsn) -> Result<AbortHandle> {
        let Changes { database, publication, slot, released, .. } = self.changes;
        let watch = CatalogWatch {
            connection: PgConnection::open_watched(database, false).await?,
            slot: slot.clone(),
            publication: publication.clone(),
            tables: self.tables.clone(),
            listing: self.listing.clone(),
            is_altered: Arc::clone(&self.is_altered),
            ignores_schema_changes: self.changes.ignores_schema_changes,
            begun,
            released: Arc::clone(released),
            pushed: Arc::clone(&self.pushed),
            end: None,
            snapshot_lock: Arc::clone(&self.changes.snapshot_lock),
            reporter: self.reporter.clone(),
        };
        Ok(self.watch.spawn(watch.run()))
    }

    /// The error of the watch, if it has ended.
    pub(super) fn check_watch(&mut self) -> Result<()> {
        match self.watch.try_join_next() {
            None if self.listing.as_ref().is_some_and(|it| it.is_outdated()) => {
                again("the publication has other tables")
            }
            None => Ok(()),
            Some(Ok(Err(error))) => Err(self.or_healed(error)),
            Some(Err(panic)) => stop(panic),
        }
    }

    /// For each key of a table, how many of the bounds it is beyond. Only the server knows the
    /// order of a type and a collation.
    pub(super) async fn ranges(
        &mut self,
        table: usize,
        bounds: &[PrimaryKey],
        keys: &[Vec<&str>],
    ) -> Result<Vec<usize>> {
        let key = self.tables[table].table.key();
        let names: Vec<_> = (0..key.len()).map(|index| format!("k{index}")).collect();
        let own = typed(key, names.iter().cloned());
        let beyond = |bound: &PrimaryKey| format!("({own} > {})::int", literal(key, bound));
        let line = |(index, values): (usize, &Vec<&str>)| {
            let values: Vec<_> = values.iter().map(|value| escape_literal(value)).collect();
            format!("({index}, {})", values.join(", "))
        };
        let sql = format!(
            "{}; SELECT {} FROM (VALUES {}) v (n, {}) ORDER BY n",
            settings(SettingScope::Transaction),
            bounds.iter().map(beyond).collect::<Vec<_>>().join(" + "),
            keys.iter().enumerate().map(line).collect::<Vec<_>>().join(", "),
            names.join(", ")
        );
        self.connection.query(&sql).await?.iter().flatten().map(|it| number(it)).collect()
    }
}

/// Connects to a server that a source can read. Also returns its version.
pub(super) async fn log_in(database: &Database, slot: &str) -> Result<(PgConnection, u32)> {
    let is_valid = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
    if !(1..=SLOT_BYTES_MAX).contains(&slot.len()) || !slot.bytes().all(is_valid) {
        return stop("the name of a slot has up to 63 small letters, digits and `_`");
    }
    let mut connection = PgConnection::open_watched(database, false).await?;
    let sql = "SELECT current_setting('server_version_num')";
    let [version] = connection.row(sql).await?.ok_or_else(unexpected)?;
    match number(&version)? {
        version @ VERSION_MIN.. => Ok((connection, version)),
        _ => stop("the source needs PostgreSQL 15 or later"),
    }
}

fn replaced<T>(table: &str) -> Result<T> {
    stop(format_args!(
        "the table `{table}` was dropped, or another table has got its name, and no change says \
         which rows are gone; {BEGIN_AGAIN}"
    ))
}

/// Why the job stops after a table has changed in this way.
fn changed_schema(table: &str, what: &str) -> String {
    format!(
        "the table `{table}` {what}; to go on with the rows that the job has, give the source \
         `.ignore_schema_changes()`; {BEGIN_AGAIN}"
    )
}

/// A key as a row in SQL.
pub(super) fn literal(columns: &[Column], key: &str) -> String {
    typed(
        columns,
        copy::values(key, columns.len()).iter().flatten().map(|value| escape_literal(value)),
    )
}

/// Expressions as a row with the types and collations of these columns.
fn typed(columns: &[Column], texts: impl Iterator<Item = String>) -> String {
    let cast = |(column, text): (&Column, String)| match &*column.collation_sql {
        "" => format!("{text}::{}", column.type_sql),
        collation => format!("{text}::{} COLLATE {collation}", column.type_sql),
    };
    format!("({})", columns.iter().zip(texts).map(cast).collect::<Vec<_>>().join(", "))
}
