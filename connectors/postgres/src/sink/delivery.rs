//! The transaction that delivers a batch, together with its [marks](super::marks).

use gear_connectors::internal::{BatchLink, KeyCollisions, Replacement, reason};
use gear_connectors::kit::Batch;
use gear_core::common::escape::one_line;
use postgres_protocol::escape::escape_literal;

use super::blocked::{BlockedRows, WaitingTable};
use super::marks::{self, BatchMarks, MarkStatus};
use super::stale_keys::StaleKeys;
use super::upsert::UpsertStatements;
use super::{LineLayout, REPLACES, WriteMode};
use crate::Database;
use crate::connection::{PgConnection, SettingScope, settings};
use crate::error::{Error, Result, stop};
use crate::sqlstate::FOREIGN_KEY_VIOLATION;
use crate::table::{Table, list, named};

/// A frozen process must lose its locks, and a commit must outlive a crash of the server.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '10s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SELECT set_config('synchronous_commit', 'on', true) \
      WHERE current_setting('synchronous_commit') = 'off'";
const REJECTS: &str = "at timestamptz NOT NULL DEFAULT now(), target text NOT NULL, \
    columns text NOT NULL, line text NOT NULL, reason text NOT NULL";
const BETWEEN_COPIES: &str = "each sink commits alone, so a row can come before the one that it \
    refers to; give the database `.as_replica()`, or drop the foreign key";

/// Once this many rows wait for unique values, the others of a refused part wait with them. To find
/// each by halving takes several statements.
const SINGLED_OUT_MAX: usize = 1_000;
/// More bytes of such rows do not wait for the next batch, which would read and write them again.
const WAITING_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// What a delivery has to tell.
#[derive(Default)]
pub(super) struct DeliveryReport {
    pub(super) rejected: Vec<RejectedRecord>,
    pub(super) warnings: Vec<String>,
    /// Says that two rows have had one key of the table. The user hears that only once.
    pub(super) key_warning: Option<String>,
}

/// A record that went to the table of rejects.
pub(super) struct RejectedRecord {
    /// The server's code and constraint.
    pub(super) cause: String,
    pub(super) reason: String,
}

/// The statements for one table and one layout of lines.
pub(super) struct TableDelivery<'a> {
    database: &'a Database,
    table: &'a Table,
    layout: &'a LineLayout,
    link: BatchLink,
    columns: String,
    marks: BatchMarks<'a>,
    /// There are some while the rows of the table are replaced.
    stale: Option<StaleKeys<'a>>,
    rejects: Option<String>,
    /// Without it, lines are appended.
    upsert: Option<UpsertStatements>,
}

impl<'a> TableDelivery<'a> {
    pub(super) fn new(
        database: &'a Database,
        table: &'a Table,
        layout: &'a LineLayout,
        link: BatchLink,
    ) -> Result<Self> {
        let (is_copy, columns) = (layout.mode != WriteMode::Append, list("", &layout.columns));
        let rejects = database.rejects.as_deref().map(|name| table.beside(name));
        let (marks, stale) =
            (BatchMarks::of(table, is_copy), link.replacement.map(|_| StaleKeys::of(table)));
        let upsert =
            is_copy.then(|| UpsertStatements::new(table, layout, stale.as_ref())).transpose()?;
        Ok(Self { database, table, layout, link, columns, marks, stale, rejects, upsert })
    }

    /// Begins a transaction. All its settings end with it.
    async fn begin(&self, connection: &mut PgConnection, more: &str) -> Result<()> {
        let role = if self.database.is_replica {
            "SET LOCAL session_replication_role = replica"
        } else {
            ""
        };
        let sql = format!("{BEGIN}; {}; {role}; {more}", settings(SettingScope::Transaction));
        connection.query(&sql).await.map(drop).map_err(|error| {
            error.advise_on_right(
                "let a superuser run `GRANT SET ON PARAMETER session_replication_role TO ..` for \
                 the job's user",
            )
        })
    }

    async fn write(&self, connection: &mut PgConnection, lines: &[u8]) -> Result<()> {
        let Some(upsert) = &self.upsert else {
            let sql = format!("COPY {} ({}) FROM STDIN", self.table.sql, self.columns);
            return connection.copy_in(&sql, lines).await;
        };
        upsert.run(connection, lines).await
    }

    /// Creates the tables that are missing, and tries the statements without a row. Returns
    /// warnings.
    pub(super) async fn check(&self, connection: &mut PgConnection) -> Result<Vec<String>> {
        let own = [(Some(&self.marks.sql), marks::COLUMNS), (self.rejects.as_ref(), REJECTS)];
        for (name, columns) in own.into_iter().filter_map(|(name, it)| Some((name?, it))) {
            let sql = format!("SELECT 1 WHERE to_regclass({}) IS NULL", escape_literal(name));
            if !connection.query(&sql).await?.is_empty() {
                let create = format!("CREATE TABLE IF NOT EXISTS {name} ({columns})");
                // Tasks start at the same time, and `IF NOT EXISTS` alone does not order them.
                let sql = format!("SELECT pg_advisory_xact_lock(hashtext('gear_marks')); {create}");
                let remedy =
                    format_args!("let the owner run `{create}`, and grant all rights on it");
                let remedy = remedy.to_string();
                connection.query(&sql).await.map_err(|error| error.advise(remedy))?;
            }
        }
        self.begin(connection, "").await?;
        let tried = async {
            connection
                .query(&format!("UPDATE {} SET batch = batch WHERE false", self.marks.sql))
                .await?;
            self.write(connection, &[]).await
        };
        tried
            .await
            .map_err(|it| it.advise_on_right("let the owner grant the job's user this right"))?;
        let keys = self.keys_between_copies(connection).await?;
        connection.query("ROLLBACK").await?;
        let warning = |key| {
            let table = &self.table.sql;
            format!("the foreign key `{key}` links {table} to another copy: {BETWEEN_COPIES}")
        };
        let sql = format!(
            "SELECT oid::regclass FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' \
             AND (oid = {0} OR {0} IN (SELECT relid FROM pg_partition_ancestors(oid))) LIMIT 1",
            self.table.oid
        );
        if let Some([name]) = connection.row(&sql).await? {
            return stop(format_args!(
                "the table {name} is unlogged, so a crash of the server would lose committed rows \
                 unnoticed; run `ALTER TABLE {name} SET LOGGED`"
            ));
        }
        Ok(keys.iter().map(warning).collect())
    }

    /// The foreign keys between the table and another one that sinks write, unless they are off.
    async fn keys_between_copies(&self, connection: &mut PgConnection) -> Result<Vec<String>> {
        let mut copies = format!("SELECT target::oid FROM {}", self.marks.sql);
        for name in &self.database.targets() {
            copies += &format!(" UNION (SELECT c.oid {} LIMIT 1)", named(name));
        }
        let (oid, is_replica) = (self.table.oid, self.database.is_replica);
        let sql = format!(
            "SELECT conname FROM pg_constraint WHERE contype = 'f' AND NOT {is_replica} \
             AND conrelid <> confrelid AND {oid} IN (conrelid, confrelid) \
             AND CASE conrelid WHEN {oid} THEN confrelid ELSE conrelid END IN ({copies})"
        );
        Ok(connection.query(&sql).await?.concat())
    }

    /// Delivers the lines of a batch.
    pub(super) async fn run(
        &self,
        connection: &mut PgConnection,
        batch: &Batch<'_>,
        lines: &[u8],
    ) -> Result<DeliveryReport> {
        let mut report = DeliveryReport::default();
        let session = escape_literal(&format!("gear {}", batch.writer()));
        self.begin(connection, &format!("SET LOCAL application_name = {session}")).await?;
        match self.marks.raise(connection, batch).await {
            Ok(MarkStatus::New { warning }) => report.warnings.extend(warning),
            Ok(MarkStatus::Repeat) => return connection.query("ROLLBACK").await.map(|_| report),
            Err(error) if error.is_of_lock() => {
                // A process that froze in the middle of `COPY` is not idle, so it keeps its locks.
                let sql = format!(
                    "ROLLBACK; SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                     WHERE application_name = {session} AND pid <> pg_backend_pid()"
                );
                return connection.query(&sql).await.and(Err(error));
            }
            Err(error) => return Err(error),
        }
        if self.rejects.is_some() {
            connection.query("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }
        match &self.upsert {
            Some(upsert) => self.apply(upsert, connection, lines, &mut report).await?,
            None => self.write_in_order(connection, lines, None, &mut report).await?,
        }
        connection.query("COMMIT").await.map(|_| report).map_err(advise_on_row)
    }

    /// Writes the lines of a batch that has keys.
    async fn apply(
        &self,
        upsert: &UpsertStatements,
        connection: &mut PgConnection,
        lines: &[u8],
        report: &mut DeliveryReport,
    ) -> Result<()> {
        let (waiting, mut blocked) = (WaitingTable::of(self.table), BlockedRows::default());
        let mut earlier = waiting.take(connection).await?;
        if let (Some(stale), Some(Replacement::Begins)) = (&self.stale, self.link.replacement) {
            self.marks.end_other_lineages(connection, self.link.previous).await?;
            stale.fill(connection).await?;
            earlier.clear();
        } else if let Some(stale) = &self.stale {
            stale.check(connection).await?;
        }
        for (mut layout, lines) in earlier {
            if layout == *self.layout {
                blocked.add(upsert, lines.as_bytes());
                continue;
            }
            // They are of an earlier version of the job.
            let (_, lines) = layout.retain(|it| self.table.column(it).is_some(), lines.as_bytes());
            let other = TableDelivery::new(self.database, self.table, &layout, self.link)?;
            other.write_in_order(connection, &lines, None, report).await?;
        }
        if let Some(sql) = upsert.merged_keys(self.table).filter(|_| self.stale.is_none()) {
            let found = attempt(connection, async |it| upsert.execute(it, &sql, lines).await);
            report.key_warning = found.await?.unwrap_or_default().pop().map(|keys| {
                format!(
                    "the keys {} are equal in {}, so one row has replaced the other; if the source \
                     tells them apart, give the key's columns the type and the collation of the \
                     source",
                    reason(keys.join(" and ")),
                    self.table.sql
                )
            });
        }
        if let Some(key) = upsert.lost_key(lines).map(reason) {
            let key = format_args!("the key ({key}) of {}", self.table.sql);
            report.key_warning = Some(KeyCollisions::warning(key));
        }
        self.write_in_order(connection, lines, Some(&mut blocked), report).await?;
        let ending = self.stale.as_ref().filter(|_| !self.link.is_backlog);
        let records = blocked.into_records();
        let lines = records.concat();
        if let Some(stale) = ending {
            // A foreign key would pass on the delete of a row that only waits for its update.
            upsert.mark(connection, stale, &lines).await?;
            report.warnings.extend(stale.sweep(connection).await?);
        }
        let may_wait = self.link.is_backlog && (1..=WAITING_BYTES_MAX).contains(&lines.len());
        if may_wait && waiting.put(connection, self.layout, &lines).await? {
            report.warnings.push(format!(
                "some rows for {} have unique values that other rows there still have; they wait \
                 in {} until the source has caught up",
                self.table.sql, waiting.sql
            ));
        } else if !records.is_empty() && !self.exchange(upsert, connection, records).await? {
            self.write_in_order(connection, &lines, None, report).await?;
        }
        match ending {
            Some(stale) => stale.drop_table(connection).await,
            None => Ok(()),
        }
    }

    /// Writes records that may only block each other. False if they break a constraint together.
    async fn exchange(
        &self,
        upsert: &UpsertStatements,
        connection: &mut PgConnection,
        mut records: Vec<Vec<u8>>,
    ) -> Result<bool> {
        // If each row takes the value of the next one, this order is enough.
        records.reverse();
        let (lines, ways) =
            (records.concat(), upsert.exchanges(connection, self.table, self.layout).await?);
        for before in [None].into_iter().chain(ways.iter().map(Some)) {
            let write = async |connection: &mut PgConnection| {
                if let Some(sql) = before {
                    upsert.execute(connection, sql, &lines).await?;
                }
                upsert.run(connection, &lines).await
            };
            if attempt(connection, write).await?.is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Halves lines that the server refuses, and writes the halves in their order. So a unique
    /// value can pass from one row to another, and only a single record can fail. With `blocked`,
    /// a record goes there if it fails because of another row.
    async fn write_in_order(
        &self,
        connection: &mut PgConnection,
        lines: &[u8],
        mut blocked: Option<&mut BlockedRows>,
        report: &mut DeliveryReport,
    ) -> Result<()> {
        let mut parts = vec![lines];
        while let Some(part) = parts.pop() {
            let blocked = blocked.as_deref_mut().zip(self.upsert.as_ref());
            let Err(error) = attempt(connection, async |it| self.write(it, part).await).await?
            else {
                blocked.into_iter().for_each(|(blocked, upsert)| blocked.supersede(upsert, part));
                continue;
            };
            match (self.middle(part), blocked.filter(|_| error.is_of_other_row())) {
                _ if !error.is_of_row() || part.is_empty() => return Err(error),
                (middle, Some((blocked, upsert)))
                    if middle.is_none() || blocked.len() >= SINGLED_OUT_MAX =>
                {
                    let deletes = blocked.add(upsert, part);
                    if !deletes.is_empty() {
                        Box::pin(self.write_in_order(connection, &deletes, None, report)).await?;
                    }
                }
                (Some(middle), _) => parts.extend([&part[middle..], &part[..middle]]),
                (None, _) => report
                    .rejected
                    .push(self.reject(connection, part, error).await.map_err(advise_on_row)?),
            }
        }
        Ok(())
    }

    /// Puts a record that the server has refused into the table of rejects, or stops.
    async fn reject(
        &self,
        connection: &mut PgConnection,
        record: &[u8],
        error: Error,
    ) -> Result<RejectedRecord> {
        let Error::Server { code, constraint, text } = &error else { return Err(error) };
        // Such a row is right, and only early.
        if error.is(&[FOREIGN_KEY_VIOLATION])
            && self.keys_between_copies(connection).await?.contains(constraint)
        {
            return stop(format_args!("{text}; {BETWEEN_COPIES}, and start the job again"));
        }
        let line = String::from_utf8_lossy(&record[..record.len() - 1]);
        let Some(rejects) = &self.rejects else {
            return Err(error.advise(format_args!("the row is `{}`", one_line(reason(line)))));
        };
        let values = [&self.table.sql, &self.columns, &*line, text].map(escape_literal).join(", ");
        let sql = format!("INSERT INTO {rejects} (target, columns, line, reason)");
        connection.query(&format!("{sql} VALUES ({values})")).await?;
        Ok(RejectedRecord { cause: format!("{code} {constraint}"), reason: text.clone() })
    }

    /// Where the record begins that is nearest to the middle; `None` if there is only one.
    fn middle(&self, lines: &[u8]) -> Option<usize> {
        let ends = lines.split_inclusive(|byte| *byte == b'\n').scan(0, |end, line| {
            *end += line.len();
            Some(
                (self.layout.mode != WriteMode::Apply || !line.starts_with(REPLACES))
                    .then_some(*end),
            )
        });
        let inner = ends.flatten().filter(|end| *end < lines.len());
        inner.min_by_key(|end| end.abs_diff(lines.len() / 2))
    }
}

/// Runs statements behind a savepoint. The inner error is a refusal, after which they are undone.
async fn attempt<T>(
    connection: &mut PgConnection,
    run: impl AsyncFnOnce(&mut PgConnection) -> Result<T>,
) -> Result<Result<T>> {
    connection.query("SAVEPOINT part").await?;
    let result = match run(connection).await {
        Err(error) if !error.is_of_row() && !error.is_of_right() => return Err(error),
        result => result,
    };
    let undo = if result.is_ok() { "" } else { "ROLLBACK TO part;" };
    connection.query(&format!("{undo} RELEASE part")).await.map(|_| result)
}

fn advise_on_row(error: Error) -> Error {
    let remedy = "the row and those behind it wait in the checkpoint: change the table, or give \
        the database `.rejects(\"table\")`, and start the job again";
    if error.is_of_row() { error.advise(remedy) } else { error }
}
