//! What a source needs of its server: settings, tables and the slot. It asks on a connection of its
//! own, because one that replicates takes no queries.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use gear_connectors::kit::{Failure, Reporter};
use gear_core::api::Owned;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio::task::{AbortHandle, JoinSet};

use super::advice::Adviser;
use super::catalog::Catalog;
use super::definition::Difference;
use super::position::{Key, Lsn, Origin, Position};
use super::publication::{Publication, Published, changed_publication};
use super::watch::Watch;
use super::{Changes, slot};
use crate::connection::{Connection, Scope, settings};
use crate::copy;
use crate::error::{Error, Result, stop, unexpected};
use crate::table::{Column, number};

const VERSION_MIN: u32 = 150_000;
/// From this version on, a standby can keep a copy of the slot.
const VERSION_WITH_FAILOVER: u32 = 170_000;
const SLOT_BYTES_MAX: usize = 63;
/// A snapshot can take hours, and must not lack rows that a policy hides. A successor waits for the
/// slot until the server has given up a silent process.
const REPLICATION_SETTINGS: &str = "SET idle_in_transaction_session_timeout = 0; \
    SET row_security = off; SET lock_timeout = '60s'; SET wal_sender_timeout = '20s'";
/// The remedy if changes are missing.
pub(super) const BEGIN_AGAIN: &str = "to begin with a new snapshot, drop the slot with \
    `pg_drop_replication_slot`, empty the copies, because a snapshot has no deletes, and start the \
    job with new state (`--fresh`, or a new app)";
const NEEDS_LOGICAL: &str = "ALTER SYSTEM SET wal_level = logical /* and restart the server. On \
    RDS, set rds.logical_replication to 1 in the parameter group instead */";
const NEEDS_REPLICATION: &str = "run `ALTER ROLE .. REPLICATION` for the job's user, or on RDS \
    `GRANT rds_replication TO ..`";
pub(super) const WAITS_FOR_WRITERS: &str = "creating a slot waits for the transactions that are \
    open; `pg_stat_activity` shows them";

pub(super) struct Server<'a, Out> {
    pub(super) changes: &'a Changes<Out>,
    /// One for each table of `changes`.
    pub(super) tables: Vec<Published>,
    /// For each table: true if its catalog has to be compared with the position.
    pub(super) is_altered: Arc<[AtomicBool]>,
    publication: Publication,
    connection: Connection,
    /// If the server is a standby: a connection that tells its timeline, and the one that it had.
    standby: Option<(Connection, u32)>,
    version: u32,
    reporter: Reporter,
    watch: JoinSet<Result<Infallible>>,
}

impl<'a, Out: Owned> Server<'a, Out> {
    pub(super) async fn open(changes: &'a Changes<Out>, reporter: Reporter) -> Result<Self> {
        let is_valid = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
        if !(1..=SLOT_BYTES_MAX).contains(&changes.slot.len())
            || !changes.slot.bytes().all(is_valid)
        {
            return stop("the name of a slot has up to 63 small letters, digits and `_`");
        }
        let mut connection = Connection::open(&changes.database, false).await?;
        let sql = "SELECT current_setting('server_version_num')";
        let [version] = connection.row(sql).await?.ok_or_else(unexpected)?;
        let version = number(&version)?;
        if version < VERSION_MIN || changes.tables.is_empty() {
            return stop("the source needs PostgreSQL 15 or later, and at least one `.table(..)`");
        }
        let publication = Publication::find(&mut connection, &changes.publication).await?;
        let mut tables = Vec::<Published>::new();
        for wanted in &changes.tables {
            let published = Published::find(&mut connection, &publication, &wanted.name).await?;
            if tables.iter().any(|other| other.table.oid == published.table.oid) {
                return stop(format_args!("the table `{}` is named twice", wanted.name));
            }
            tables.push(published);
        }
        let is_altered = tables.iter().map(|_| AtomicBool::new(true)).collect();
        let (watch, standby) = (JoinSet::new(), None);
        Ok(Self {
            changes,
            tables,
            is_altered,
            publication,
            connection,
            standby,
            version,
            reporter,
            watch,
        })
    }

    /// Stops with all statements that are missing, so that one start finds them. A table that
    /// would give wrong rows is refused, unless the job has read it before: then it only warns.
    pub(super) async fn check_ready(&mut self, after: Option<&Position>) -> Result<()> {
        let sql = "SELECT 1 WHERE current_setting('wal_level') <> 'logical'";
        let mut missing = Vec::new();
        missing.extend(self.connection.query(sql).await?.first().map(|_| NEEDS_LOGICAL.to_owned()));
        if !self.publication.exists {
            missing
                .push(format!("CREATE PUBLICATION {}", escape_identifier(&self.publication.name)));
        }
        let (known, oids) = (after.map(|it| &*it.origin.tables).unwrap_or_default(), self.oids());
        for (published, wanted) in self.tables.iter_mut().zip(&self.changes.tables) {
            let is_new = known.iter().all(|table| table.name != wanted.name);
            if is_new && let Some(defect) = published.defects(wanted, &oids).first() {
                return stop(defect);
            }
            let (connection, publication) = (&mut self.connection, &self.publication);
            let mut adviser = Adviser { connection, publication, version: self.version };
            missing.extend(adviser.statements(published).await?);
            published.keep_sent(wanted)?;
        }
        if !missing.is_empty() {
            return stop(format_args!("the database is not ready; run: {};", missing.join("; ")));
        }
        Ok(())
    }

    fn oids(&self) -> Vec<u32> {
        self.tables.iter().map(|it| it.table.oid).collect()
    }

    /// True if the catalog of a table is not as it was at the last look.
    pub(super) async fn has_changed(&mut self, index: usize) -> Result<bool> {
        Ok(self.catalog(index).await? != self.tables[index].catalog)
    }

    async fn catalog(&mut self, index: usize) -> Result<Catalog> {
        let (oid, name) = (self.tables[index].table.oid, &self.changes.tables[index].name);
        Catalog::read(&mut self.connection, oid, name).await
    }

    /// Compares the catalog with the position, for the tables that may be altered and whose
    /// snapshot has begun. Stops or warns if their rows have changed unseen. True if the position
    /// has new definitions.
    pub(super) async fn compare_altered(&mut self, origin: &mut Arc<Origin>) -> Result<bool> {
        let mut has_news = false;
        for index in 0..self.tables.len() {
            let is_altered = &self.is_altered[index];
            let has_begun = |oid| origin.tables.iter().any(|it| it.oid == oid);
            if is_altered.load(Ordering::Relaxed) && has_begun(self.tables[index].table.oid) {
                is_altered.store(false, Ordering::Relaxed);
                has_news |= self.compare(index, origin).await?;
            }
        }
        Ok(has_news)
    }

    #[cold]
    async fn compare(&mut self, index: usize, origin: &mut Arc<Origin>) -> Result<bool> {
        let (now, oids) = (self.catalog(index).await?, self.oids());
        let earlier = std::mem::replace(&mut self.tables[index].catalog, now);
        let (published, wanted) = (&self.tables[index], &self.changes.tables[index]);
        let (catalog, name) = (&published.catalog, &wanted.name);
        if catalog.members.is_empty() || catalog.named.is_some_and(|it| it != catalog.oid()) {
            return replaced(name);
        }
        let new = published.definition(wanted);
        let known = origin.definitions.0.iter().position(|it| it.oid == new.oid);
        let old = known.map(|index| &origin.definitions.0[index]);
        if let Some(old) = old {
            let columns: Vec<_> = old.columns.iter().map(|it| it.sent.clone()).collect();
            for difference in old.differences(&new, |it| wanted.field(it, &columns).is_some()) {
                let (Difference::Breaking(what) | Difference::Doubtful(what)) = &difference;
                if matches!(difference, Difference::Breaking(_))
                    && !self.changes.ignores_schema_changes
                {
                    return stop(changed_schema(name, what));
                }
                self.reporter.warn(format_args!("the table `{name}` {what}"));
            }
            let warnings = catalog.partition_warnings(&mut self.connection, old, &earlier).await?;
            warnings.into_iter().for_each(|warning| self.reporter.warn(warning));
        }
        let (connection, publication) = (&mut self.connection, &self.publication);
        let mut adviser = Adviser { connection, publication, version: self.version };
        let mut lasting = published.defects(wanted, &oids);
        lasting.extend(published.gaps(wanted, publication));
        lasting.extend(adviser.identity_warning(catalog).await?);
        wanted.warn_once(lasting, &self.reporter);
        if old == Some(&new) {
            return Ok(false);
        }
        let definitions = &mut Arc::make_mut(origin).definitions.0;
        match known {
            Some(index) => definitions[index] = new,
            None => definitions.push(new),
        }
        Ok(true)
    }

    pub(super) async fn replication(&self) -> Result<Connection> {
        let opened = Connection::open(&self.changes.database, true).await;
        let mut connection = opened.map_err(|error| match error.is(&["42501"]) {
            true => error.advise(NEEDS_REPLICATION),
            false => error,
        })?;
        connection.query(&format!("{}; {REPLICATION_SETTINGS}", settings(Scope::Session))).await?;
        Ok(connection)
    }

    /// Makes sure that the server has all that follows a position. Without one, creates the slot.
    pub(super) async fn resume(&mut self, after: Option<Position>) -> Result<Position> {
        let mut replication = self.replication().await?;
        // It can be promoted at any moment, so this is asked before its timeline.
        let is_primary =
            self.connection.query("SELECT 1 WHERE pg_is_in_recovery()").await?.is_empty();
        let identity = replication.row("IDENTIFY_SYSTEM").await?;
        let [system, timeline, end, _] = identity.ok_or_else(unexpected)?;
        let timeline = number(&timeline)?;
        let Some(mut position) = after else {
            if slot::find(&mut self.connection, &self.changes.slot).await?.is_none() {
                // A standby refuses the option.
                let can_fail_over = self.version >= VERSION_WITH_FAILOVER && is_primary;
                let failover = if can_fail_over { ", FAILOVER" } else { "" };
                let slot = escape_identifier(&self.changes.slot);
                let sql = format!(
                    "CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput (SNAPSHOT 'nothing'{failover})"
                );
                replication.query(&sql).await.map_err(|it| it.advise_on_lock(WAITS_FOR_WRITERS))?;
            }
            let slot = slot::find(&mut self.connection, &self.changes.slot).await?;
            let lsn = slot.ok_or_else(unexpected)?.confirmed;
            let origin = Arc::new(Origin { system, timeline, ..Origin::default() });
            self.standby = (!is_primary).then_some((replication, timeline));
            return Ok(Position { lsn, open: (Lsn(0), 0), at: i64::MIN, key: None, origin });
        };
        let mut is_same = system == position.origin.system;
        if is_same && timeline != position.origin.timeline {
            // Each line names a timeline, and the LSN where the server has left it.
            let sql = format!("TIMELINE_HISTORY {timeline}");
            let found = if timeline > 1 { replication.row(&sql).await? } else { None };
            let [_, history] = found.unwrap_or_default();
            let own = format!("{}\t", position.origin.timeline);
            let fork = history.lines().find_map(|it| it.strip_prefix(&own)?.split('\t').next());
            is_same = fork.and_then(|it| it.parse().ok()) >= Some(position.newest());
        }
        // Asked for an LSN beyond the end of its log, a server would skip all that comes before.
        let is_behind = number::<Lsn>(&end)? < position.newest();
        if is_same {
            self.wait_for_standby(is_behind).await?;
        }
        if !is_same || is_behind {
            return stop(format_args!(
                "this is another server, or a standby or backup that lacks changes which the job \
                 has read; {BEGIN_AGAIN}"
            ));
        }
        self.check_slot(position.lsn).await?;
        self.follow_tables(&mut position)?;
        Arc::make_mut(&mut position.origin).timeline = timeline;
        self.standby = (!is_primary).then_some((replication, timeline));
        Ok(position)
    }

    /// Makes sure that all that was received so far is of the position's timeline. The connections
    /// to a standby outlast its promotion, and would continue in the next one.
    pub(super) async fn check_timeline(&mut self) -> Result<()> {
        let Some((connection, known)) = &mut self.standby else { return Ok(()) };
        let identity = connection.row("IDENTIFY_SYSTEM").await?;
        let [_, timeline, _, _] = identity.ok_or_else(unexpected)?;
        if number::<u32>(&timeline)? == *known {
            return Ok(());
        }
        Err(Error::Other(Failure::again("the standby was promoted, or follows another server")))
    }

    /// In a failover, the job can reach the standby before that is promoted. Until then it may lack
    /// changes, and its copy of the slot cannot be read.
    async fn wait_for_standby(&mut self, is_behind: bool) -> Result<()> {
        let is_copy = if self.version >= VERSION_WITH_FAILOVER { "synced" } else { "false" };
        let sql = format!(
            "SELECT 1 WHERE pg_is_in_recovery() AND ({is_behind} OR NOT EXISTS ( \
               SELECT FROM pg_replication_slots WHERE slot_name = {} AND NOT {is_copy}))",
            escape_literal(&self.changes.slot)
        );
        if self.connection.query(&sql).await?.is_empty() {
            return Ok(());
        }
        Err(Error::Other(Failure::again("it is a standby, and has to be promoted or to catch up")))
    }

    /// Forgets the tables that the job does not read any more, and makes sure that the others have
    /// been published all the time.
    fn follow_tables(&self, position: &mut Position) -> Result<()> {
        let now = |name: &str| {
            let index = self.changes.tables.iter().position(|wanted| wanted.name == name)?;
            Some(&self.tables[index])
        };
        let Origin { tables, definitions, .. } = Arc::make_mut(&mut position.origin);
        position.key.take_if(|_| tables.last().is_none_or(|it| now(&it.name).is_none()));
        tables.retain(|table| now(&table.name).is_some());
        definitions.0.retain(|it| tables.iter().any(|table| table.oid == it.oid));
        for (Published { table, membership, .. }, known) in
            tables.iter_mut().filter_map(|it| Some((now(&it.name)?, it)))
        {
            if table.oid != known.oid {
                return replaced(&known.name);
            }
            if *membership != known.membership {
                if !self.changes.ignores_schema_changes {
                    return changed_publication(&table.sql);
                }
                self.reporter.warn(format_args!(
                    "the table {} is published in another way, so changes may be missing",
                    table.sql
                ));
            }
            known.membership.clone_from(membership);
        }
        Ok(())
    }

    /// Makes sure that the slot has all changes since this LSN.
    pub(super) async fn check_slot(&mut self, lsn: Lsn) -> Result<()> {
        slot::check(slot::find(&mut self.connection, &self.changes.slot).await?, lsn).map(drop)
    }

    /// Begins the [`Watch`] of a read from this LSN. It ends only if it fails.
    pub(super) async fn watch(&mut self, begun: Lsn) -> Result<AbortHandle> {
        let Changes { database, publication, slot, released, tables, .. } = self.changes;
        let watch = Watch {
            connection: Connection::open(database, false).await?,
            slot: slot.clone(),
            publication: publication.clone(),
            tables: tables.iter().map(|it| it.name.clone()).zip(self.tables.clone()).collect(),
            is_altered: Arc::clone(&self.is_altered),
            ignores_schema_changes: self.changes.ignores_schema_changes,
            begun,
            released: Arc::clone(released),
            reporter: self.reporter.clone(),
        };
        Ok(self.watch.spawn(watch.run()))
    }

    /// The error of the watch, if it has ended.
    pub(super) fn check_watch(&mut self) -> Result<()> {
        match self.watch.try_join_next() {
            None => Ok(()),
            Some(Ok(Err(error))) => Err(error),
            Some(Err(panic)) => stop(panic),
        }
    }

    /// For each key of a table, how many of the bounds it is beyond. Only the server knows the
    /// order of a type and a collation.
    pub(super) async fn ranges(
        &mut self,
        table: usize,
        bounds: &[Key],
        keys: &[Vec<&str>],
    ) -> Result<Vec<usize>> {
        let key = self.tables[table].table.key();
        let names: Vec<_> = (0..key.len()).map(|index| format!("k{index}")).collect();
        let own = typed(key, names.iter().cloned());
        let beyond = |bound: &Key| format!("({own} > {})::int", literal(key, bound));
        let line = |(index, values): (usize, &Vec<&str>)| {
            let values: Vec<_> = values.iter().map(|value| escape_literal(value)).collect();
            format!("({index}, {})", values.join(", "))
        };
        let sql = format!(
            "{}; SELECT {} FROM (VALUES {}) v (n, {}) ORDER BY n",
            settings(Scope::Transaction),
            bounds.iter().map(beyond).collect::<Vec<_>>().join(" + "),
            keys.iter().enumerate().map(line).collect::<Vec<_>>().join(", "),
            names.join(", ")
        );
        self.connection.query(&sql).await?.iter().flatten().map(|it| number(it)).collect()
    }
}

fn replaced<T>(table: &str) -> Result<T> {
    stop(format_args!(
        "the table `{table}` was dropped, or another table has got its name, and no change says \
         which rows are gone; {BEGIN_AGAIN}"
    ))
}

/// Why the job stops after a table has changed in this way.
pub(super) fn changed_schema(table: &str, what: &str) -> String {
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
