//! What a source needs of its server: settings, tables and the slot. It asks on a connection of its
//! own, because one that replicates takes no queries.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gear_connectors::kit::Output;
use gear_core::api::Owned;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::position::{Key, Lsn, Origin, Position};
use super::{Changes, Wanted};
use crate::connection::{Connection, columns};
use crate::copy;
use crate::error::{Result, stop, unexpected};
use crate::table::{Column, Table, number};

const VERSION_MIN: u32 = 150_000;
/// From this version on, a standby can keep a copy of the slot.
const VERSION_WITH_FAILOVER: u32 = 170_000;
const SLOT_BYTES_MAX: usize = 63;
/// How often the slot and the tables are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A snapshot can take hours, and must not lack rows that a policy hides. A successor waits for the
/// slot until the server has given up a silent process.
const REPLICATION_SETTINGS: &str = "SET idle_in_transaction_session_timeout = 0; \
    SET row_security = off; SET lock_timeout = '60s'; SET wal_sender_timeout = '20s'";
/// The remedy if changes are missing.
pub(super) const BEGIN_AGAIN: &str = "to begin with a new snapshot, drop the slot, and start the \
    job with new state (`--fresh`, or a new app)";
pub(super) const WAITS_FOR_WRITERS: &str = "creating a slot waits for the transactions that are \
    open; `pg_stat_activity` shows them";

/// A table as its publication shows it.
pub(super) struct Published {
    /// It has only the columns that are sent.
    pub(super) table: Table,
    /// The condition for its rows.
    pub(super) filter: String,
}

pub(super) struct Server<'a, Out> {
    pub(super) changes: &'a Changes<Out>,
    /// One for each table of `changes`.
    pub(super) tables: Vec<Published>,
    connection: Connection,
    version: u32,
    looked: Option<Instant>,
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
               quote_ident(current_user), \
               EXISTS (SELECT FROM pg_publication WHERE pubname = {publication})"
        );
        let [version, level, user, exists] = connection.row(&sql).await?.ok_or_else(unexpected)?;
        let version = number(&version)?;
        if version < VERSION_MIN || changes.tables.is_empty() {
            return stop("the source needs PostgreSQL 15 or later, and at least one `.table(..)`");
        }
        let mut server = Self { changes, tables: Vec::new(), connection, version, looked: None };
        let mut missing = Vec::new();
        if level != "logical" {
            missing
                .push("ALTER SYSTEM SET wal_level = logical /* and restart the server */".into());
        }
        if exists != "t" {
            missing.push(format!("CREATE PUBLICATION {}", escape_identifier(&changes.publication)));
        }
        for wanted in &changes.tables {
            let published = server.describe(wanted, &user, &mut missing).await?;
            if server.tables.iter().any(|other| other.table.oid == published.table.oid) {
                return stop(format_args!("the table `{}` is named twice", wanted.name));
            }
            server.tables.push(published);
        }
        if !missing.is_empty() {
            return stop(format_args!("the database is not ready; run: {};", missing.join("; ")));
        }
        Ok(server)
    }

    async fn describe(
        &mut self,
        wanted: &Wanted<Out>,
        user: &str,
        missing: &mut Vec<String>,
    ) -> Result<Published> {
        let mut table = Table::find(&mut self.connection, &wanted.name).await?;
        let (oid, name, publication) = (table.oid, &table.sql, &self.changes.publication);
        if table.key_len == 0 {
            return stop(format_args!("the table {name} needs a primary key; add one"));
        }
        let sql = format!(
            "SELECT format('ALTER TABLE %s REPLICA IDENTITY FULL', oid::regclass) FROM pg_class \
               WHERE relreplident <> 'f' \
               AND (oid = {oid} OR oid IN (SELECT relid FROM pg_partition_tree({oid}))); \
             SELECT {} WHERE NOT has_any_column_privilege({oid}, 'SELECT')",
            escape_literal(&format!("GRANT SELECT ON {name} TO {user}"))
        );
        missing.extend(self.connection.query(&sql).await?.into_iter().flatten());
        let sql = format!(
            "SELECT unnest(attnames), coalesce(rowfilter, 'true') {}",
            self.in_publication(&table)
        );
        let rows = self.connection.query(&sql).await?.into_iter().map(columns);
        let sent: Vec<[String; 2]> = rows.collect::<Result<_>>()?;
        let Some([_, filter]) = sent.first().cloned() else {
            let publication = escape_identifier(publication);
            if table.is_partitioned {
                missing.push(format!(
                    "ALTER PUBLICATION {publication} SET (publish_via_partition_root = true)"
                ));
            }
            missing.push(format!("ALTER PUBLICATION {publication} ADD TABLE {name}"));
            return Ok(Published { table, filter: String::new() });
        };
        let is_sent = |it: &Column| !it.is_generated && sent.iter().any(|[own, _]| *own == it.name);
        let has = |own: &str| table.column(own).is_some_and(is_sent);
        let key = table.key().iter().find(|it| !is_sent(it)).map(|it| &*it.name);
        if let Some(lacking) = key.or_else(|| (wanted.lacking)(&has)) {
            return stop(format_args!(
                "the table {name} lacks the column `{lacking}`, or does not publish it, as it \
                 never does with generated ones; change the job's type or the publication"
            ));
        }
        table.columns.retain(is_sent);
        Ok(Published { table, filter })
    }

    /// The end of a query about a table's row in the publication.
    fn in_publication(&self, table: &Table) -> String {
        format!(
            "FROM pg_publication_tables WHERE pubname = {} AND (schemaname, tablename) = (SELECT \
             nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE c.oid = {})",
            escape_literal(&self.changes.publication),
            table.oid
        )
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
        let [system, timeline, _, _] = identity.ok_or_else(unexpected)?;
        let timeline = number(&timeline)?;
        let Some(mut position) = after else {
            if self.slot().await?.is_none() {
                let failover =
                    if self.version >= VERSION_WITH_FAILOVER { ", FAILOVER" } else { "" };
                let slot = escape_identifier(&self.changes.slot);
                let sql = format!(
                    "CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput (SNAPSHOT 'nothing'{failover})"
                );
                replication.query(&sql).await.map_err(|it| it.advise_on_lock(WAITS_FOR_WRITERS))?;
            }
            let (lsn, _) = self.slot().await?.ok_or_else(unexpected)?;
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
        if !is_same {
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

    /// Forgets the tables that the job does not read any more.
    fn follow_tables(&self, position: &mut Position) -> Result<()> {
        let now = |name: &str| {
            let place = self.changes.tables.iter().position(|wanted| wanted.name == name)?;
            Some(self.tables[place].table.oid)
        };
        let tables = &mut Arc::make_mut(&mut position.origin).tables;
        position.key.take_if(|_| tables.last().is_none_or(|it| now(&it.name).is_none()));
        tables.retain(|table| now(&table.name).is_some());
        match tables.iter().find(|table| now(&table.name) != Some(table.oid)) {
            Some(table) => stop(format_args!(
                "the table `{}` was dropped and created again, and no change says which rows are \
                 gone; {BEGIN_AGAIN}",
                table.name
            )),
            None => Ok(()),
        }
    }

    /// What the slot has confirmed, and how many bytes of the log it keeps.
    async fn slot(&mut self) -> Result<Option<(Lsn, u64)>> {
        let sql = format!(
            "SELECT confirmed_flush_lsn, coalesce(greatest(0, CASE WHEN pg_is_in_recovery() \
               THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn), 0), \
               wal_status, plugin = 'pgoutput' AND database = current_database() \
             FROM pg_replication_slots WHERE slot_name = {}",
            escape_literal(&self.changes.slot)
        );
        let Some([confirmed, kept, status, fits]) = self.connection.row(&sql).await? else {
            return Ok(None);
        };
        if fits != "t" {
            return stop("the slot belongs to another database or program; choose another name");
        }
        if status == "lost" {
            return stop(format_args!(
                "the server has dropped changes that the slot kept (`max_slot_wal_keep_size`); \
                 {BEGIN_AGAIN}"
            ));
        }
        Ok(Some((number(&confirmed)?, number(&kept)?)))
    }

    /// Asked for changes that it has forgotten, the server would skip them without an error.
    /// Returns how many bytes of the log the slot keeps.
    pub(super) async fn check_slot(&mut self, lsn: Lsn) -> Result<u64> {
        match self.slot().await? {
            Some((confirmed, kept)) if confirmed <= lsn => Ok(kept),
            Some((confirmed, _)) => stop(format_args!(
                "the job has read up to {lsn}, but the slot has forgotten all before {confirmed}: \
                 this state is older than the slot, or another job uses the slot. Start from the \
                 newest state; or {BEGIN_AGAIN}"
            )),
            None => stop(format_args!(
                "the slot is gone, and with it the changes since {lsn}; {BEGIN_AGAIN}"
            )),
        }
    }

    /// From time to time, reports the size of the slot and looks at the tables: no message says
    /// that one was dropped or has left the publication.
    pub(super) async fn look(&mut self, lsn: Lsn, out: &mut Output<Changes<Out>>) -> Result<()> {
        if self.looked.is_some_and(|looked| looked.elapsed() < LOOK_EVERY) {
            return Ok(());
        }
        self.looked = Some(Instant::now());
        out.gauge("wal_bytes", self.check_slot(lsn).await?);
        for Published { table, .. } in &self.tables {
            let sql = format!("SELECT 1 {}", self.in_publication(table));
            if self.connection.query(&sql).await?.is_empty() {
                return stop(format_args!(
                    "the table {} was dropped or has left the publication, so changes may be \
                     missing; {BEGIN_AGAIN}",
                    table.sql
                ));
            }
        }
        Ok(())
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
    typed(columns, copy::values(key).iter().flatten().map(|value| escape_literal(value)))
}

/// Expressions as a row with the types and collations of these columns.
fn typed(columns: &[Column], texts: impl Iterator<Item = String>) -> String {
    let cast = |(column, text): (&Column, String)| match &*column.collation_sql {
        "" => format!("{text}::{}", column.type_sql),
        collation => format!("{text}::{} COLLATE {collation}", column.type_sql),
    };
    format!("({})", columns.iter().zip(texts).map(cast).collect::<Vec<_>>().join(", "))
}
