//! What a source needs of its server: settings, tables and the slot. It asks on a connection of its
//! own, because one that replicates takes no queries.

use std::convert::Infallible;
use std::sync::Arc;

use gear_connectors::kit::{Failure, Reporter};
use gear_core::api::Owned;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio::task::{AbortHandle, JoinSet};

use super::position::{Key, Lsn, Origin, Position};
use super::publication::{Published, changed_publication};
use super::watch::Watch;
use super::{Changes, slot};
use crate::connection::Connection;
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
    `pg_drop_replication_slot`, and start the job with new state (`--fresh`, or a new app)";
pub(super) const WAITS_FOR_WRITERS: &str = "creating a slot waits for the transactions that are \
    open; `pg_stat_activity` shows them";

pub(super) struct Server<'a, Out> {
    pub(super) changes: &'a Changes<Out>,
    /// One for each table of `changes`.
    pub(super) tables: Vec<Published>,
    connection: Connection,
    version: u32,
    watch: JoinSet<Result<Infallible>>,
}

impl<'a, Out: Owned> Server<'a, Out> {
    /// Stops with all statements that are missing, so that one start finds them.
    pub(super) async fn open(changes: &'a Changes<Out>) -> Result<Self> {
        let is_valid = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
        if !(1..=SLOT_BYTES_MAX).contains(&changes.slot.len())
            || !changes.slot.bytes().all(is_valid)
        {
            return stop("the name of a slot has up to 63 small letters, digits and `_`");
        }
        let mut connection = Connection::open(&changes.database, false).await?;
        let publication = escape_literal(&changes.publication);
        let sql = format!(
            "SELECT current_setting('server_version_num'), current_setting('wal_level'), \
               EXISTS (SELECT FROM pg_publication WHERE pubname = {publication})"
        );
        let [version, level, exists] = connection.row(&sql).await?.ok_or_else(unexpected)?;
        let version = number(&version)?;
        if version < VERSION_MIN || changes.tables.is_empty() {
            return stop("the source needs PostgreSQL 15 or later, and at least one `.table(..)`");
        }
        let (mut tables, mut missing) = (Vec::<Published>::new(), Vec::new());
        if level != "logical" {
            missing
                .push("ALTER SYSTEM SET wal_level = logical /* and restart the server */".into());
        }
        if exists != "t" {
            missing.push(format!("CREATE PUBLICATION {}", escape_identifier(&changes.publication)));
        }
        for wanted in &changes.tables {
            let published =
                Published::find(&mut connection, &changes.publication, wanted, &mut missing)
                    .await?;
            if tables.iter().any(|other| other.table.oid == published.table.oid) {
                return stop(format_args!("the table `{}` is named twice", wanted.name));
            }
            tables.push(published);
        }
        if !missing.is_empty() {
            return stop(format_args!("the database is not ready; run: {};", missing.join("; ")));
        }
        Ok(Self { changes, tables, connection, version, watch: JoinSet::new() })
    }

    pub(super) async fn replication(&self) -> Result<Connection> {
        let opened = Connection::open(&self.changes.database, true).await;
        let mut connection = opened.map_err(|error| match error.is(&["42501"]) {
            true => error.advise("run `ALTER ROLE .. REPLICATION` for the job's user"),
            false => error,
        })?;
        connection.query(REPLICATION_SETTINGS).await?;
        Ok(connection)
    }

    /// Makes sure that the server has all that follows a position. Without one, creates the slot.
    pub(super) async fn resume(&mut self, after: Option<Position>) -> Result<Position> {
        let mut replication = self.replication().await?;
        let identity = replication.row("IDENTIFY_SYSTEM").await?;
        let [system, timeline, end, _] = identity.ok_or_else(unexpected)?;
        let timeline = number(&timeline)?;
        let Some(mut position) = after else {
            if slot::find(&mut self.connection, &self.changes.slot).await?.is_none() {
                let failover =
                    if self.version >= VERSION_WITH_FAILOVER { ", FAILOVER" } else { "" };
                let slot = escape_identifier(&self.changes.slot);
                let sql = format!(
                    "CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput (SNAPSHOT 'nothing'{failover})"
                );
                replication.query(&sql).await.map_err(|it| it.advise_on_lock(WAITS_FOR_WRITERS))?;
            }
            let slot = slot::find(&mut self.connection, &self.changes.slot).await?;
            let lsn = slot.ok_or_else(unexpected)?.confirmed;
            let origin = Arc::new(Origin { system, timeline, tables: Vec::new() });
            return Ok(Position { lsn, open: (Lsn(0), 0), at: i64::MIN, key: None, origin });
        };
        let mut is_same = system == position.origin.system;
        if is_same && timeline != position.origin.timeline {
            // Each line names a timeline, and the place where the server has left it.
            let sql = format!("TIMELINE_HISTORY {timeline}");
            let found = if timeline > 1 { replication.row(&sql).await? } else { None };
            let [_, history] = found.unwrap_or_default();
            let own = format!("{}\t", position.origin.timeline);
            let fork = history.lines().find_map(|it| it.strip_prefix(&own)?.split('\t').next());
            is_same = fork.and_then(|it| it.parse().ok()) >= Some(position.newest());
        }
        // Asked for a place beyond the end of its log, a server would skip all that comes before.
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
        Ok(position)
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
            let place = self.changes.tables.iter().position(|wanted| wanted.name == name)?;
            Some(&self.tables[place])
        };
        let tables = &mut Arc::make_mut(&mut position.origin).tables;
        position.key.take_if(|_| tables.last().is_none_or(|it| now(&it.name).is_none()));
        tables.retain(|table| now(&table.name).is_some());
        for (Published { table, membership, .. }, known) in
            tables.iter_mut().filter_map(|it| Some((now(&it.name)?, it)))
        {
            if table.oid != known.oid {
                return stop(format_args!(
                    "the table `{}` was dropped and created again, and no change says which rows \
                     are gone; {BEGIN_AGAIN}",
                    known.name
                ));
            }
            if *membership != known.membership && !self.changes.ignores_schema_changes {
                return changed_publication(&table.sql);
            }
            known.membership.clone_from(membership);
        }
        Ok(())
    }

    /// Makes sure that the slot has all changes since this place.
    pub(super) async fn check_slot(&mut self, lsn: Lsn) -> Result<()> {
        slot::check(slot::find(&mut self.connection, &self.changes.slot).await?, lsn).map(drop)
    }

    /// Begins the [`Watch`] of a read from this place. It ends only if it fails.
    pub(super) async fn watch(&mut self, begun: Lsn, reporter: Reporter) -> Result<AbortHandle> {
        let Changes { database, publication, slot, released, .. } = self.changes;
        let watch = Watch {
            connection: Connection::open(database, false).await?,
            slot: slot.clone(),
            publication: publication.clone(),
            tables: self.tables.clone(),
            ignores_schema_changes: self.changes.ignores_schema_changes,
            begun,
            released: Arc::clone(released),
            reporter,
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
        let names: Vec<_> = (0..key.len()).map(|place| format!("k{place}")).collect();
        let own = typed(key, names.iter().cloned());
        let beyond = |bound: &Key| format!("({own} > {})::int", literal(key, bound));
        let line = |(place, values): (usize, &Vec<&str>)| {
            let values: Vec<_> = values.iter().map(|value| escape_literal(value)).collect();
            format!("({place}, {})", values.join(", "))
        };
        let sql = format!(
            "SELECT {} FROM (VALUES {}) v (n, {}) ORDER BY n",
            bounds.iter().map(beyond).collect::<Vec<_>>().join(" + "),
            keys.iter().enumerate().map(line).collect::<Vec<_>>().join(", "),
            names.join(", ")
        );
        self.connection.query(&sql).await?.iter().flatten().map(|it| number(it)).collect()
    }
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
