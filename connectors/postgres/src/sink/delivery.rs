//! The transaction that delivers a batch. It also raises the writer's *mark* to the batch's number,
//! so a repeat finds that it has nothing to do. The lock on the mark's row orders rivals.

use std::cmp::Ordering;

use gear_connectors::internal::reason;
use gear_connectors::kit::Batch;
use gear_core::escape::one_line;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::upsert::Upsert;
use super::{Layout, Mode, REPLACES};
use crate::Database;
use crate::connection::{Connection, Scope, settings};
use crate::error::{Error, Result, stop};
use crate::table::{Table, list, named, number};

/// A frozen process must lose its locks, and a commit must outlive a crash of the server.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '10s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SELECT set_config('synchronous_commit', 'on', true) \
      WHERE current_setting('synchronous_commit') = 'off'";
const MARKS: &str = "writer text PRIMARY KEY, batch bigint NOT NULL, target regclass NOT NULL, \
    at timestamptz NOT NULL DEFAULT now()";
const REJECTS: &str = "at timestamptz NOT NULL DEFAULT now(), target text NOT NULL, \
    columns text NOT NULL, line text NOT NULL, reason text NOT NULL";
const BETWEEN_COPIES: &str = "each sink commits alone, so a row can come before the one that it \
    refers to; give the database `.as_replica()`, or drop the foreign key";

/// A record that went to the table of rejects.
pub(super) struct Rejected {
    /// The server's code and constraint.
    pub(super) cause: String,
    pub(super) reason: String,
}

/// The statements for one table and one layout of lines.
pub(super) struct Delivery<'a> {
    database: &'a Database,
    table: &'a Table,
    mode: Mode,
    columns: String,
    marks: String,
    rejects: Option<String>,
    /// Without it, lines are appended.
    upsert: Option<Upsert>,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(database: &'a Database, table: &'a Table, layout: &Layout) -> Result<Self> {
        let beside = |name| format!("{}.{}", table.schema, escape_identifier(name));
        let (marks, rejects) = (beside("gear_marks"), database.rejects.as_deref().map(beside));
        let upsert =
            (layout.mode != Mode::Append).then(|| Upsert::new(table, layout)).transpose()?;
        let (mode, columns) = (layout.mode, list("", &layout.columns));
        Ok(Self { database, table, mode, columns, marks, rejects, upsert })
    }

    /// Begins a transaction. All its settings end with it.
    async fn begin(&self, connection: &mut Connection, more: &str) -> Result<()> {
        let role = if self.database.is_replica {
            "SET LOCAL session_replication_role = replica"
        } else {
            ""
        };
        let sql = format!("{BEGIN}; {}; {role}; {more}", settings(Scope::Transaction));
        connection.query(&sql).await.map(drop).map_err(|error| match error.is(&["42501"]) {
            true => error.advise(
                "let a superuser run `GRANT SET ON PARAMETER session_replication_role TO ..` for \
                 the job's user",
            ),
            false => error,
        })
    }

    async fn write(&self, connection: &mut Connection, lines: &[u8]) -> Result<()> {
        let Some(upsert) = &self.upsert else {
            let sql = format!("COPY {} ({}) FROM STDIN", self.table.sql, self.columns);
            return connection.copy_in(&sql, lines).await;
        };
        upsert.run(connection, lines).await
    }

    /// Creates the tables that are missing, and tries the statements without a row. Returns
    /// warnings.
    pub(super) async fn check(&self, connection: &mut Connection) -> Result<Vec<String>> {
        let own = [(Some(&self.marks), MARKS), (self.rejects.as_ref(), REJECTS)];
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
                .query(&format!("UPDATE {} SET batch = batch WHERE false", self.marks))
                .await?;
            self.write(connection, &[]).await
        };
        tried.await.map_err(|error| match error.is(&["42501"]) {
            true => error.advise("let the owner grant the job's user this right"),
            false => error,
        })?;
        let keys = self.keys_between_copies(connection).await?;
        connection.query("ROLLBACK").await?;
        let warning = |key| {
            let table = &self.table.sql;
            format!("the foreign key `{key}` links {table} to another copy: {BETWEEN_COPIES}")
        };
        Ok(keys.iter().map(warning).collect())
    }

    /// The foreign keys between the table and another one that sinks write, unless they are off.
    async fn keys_between_copies(&self, connection: &mut Connection) -> Result<Vec<String>> {
        let mut copies = format!("SELECT target::oid FROM {}", self.marks);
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

    /// Delivers the lines of a batch, and returns the records that the server has refused.
    pub(super) async fn run(
        &self,
        connection: &mut Connection,
        batch: &Batch<'_>,
        lines: &[u8],
    ) -> Result<Vec<Rejected>> {
        let session = escape_literal(&format!("gear {}", batch.writer()));
        self.begin(connection, &format!("SET LOCAL application_name = {session}")).await?;
        match self.mark(connection, batch).await {
            Ok(true) => {}
            Ok(false) => return connection.query("ROLLBACK").await.map(|_| Vec::new()),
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
        let written = async {
            let rejected = self.write_in_order(connection, lines).await?;
            connection.query("COMMIT").await.map(|_| rejected)
        };
        written.await.map_err(|error| match error.is_of_row() {
            true => error.advise(
                "the row and those behind it wait in the checkpoint: change the table, or give the \
                 database `.rejects(\"table\")`, and start the job again",
            ),
            false => error,
        })
    }

    /// Raises the mark. False if the batch is already there.
    async fn mark(&self, connection: &mut Connection, batch: &Batch<'_>) -> Result<bool> {
        let (marks, oid, next) = (&self.marks, self.table.oid, batch.number());
        let writer = escape_literal(&batch.writer());
        let sql = format!(
            "INSERT INTO {marks} VALUES ({writer}, 0, {oid}) ON CONFLICT DO NOTHING; \
             SELECT batch, target::oid FROM {marks} WHERE writer = {writer} FOR UPDATE; \
             UPDATE {marks} SET batch = {next}, at = now() WHERE writer = {writer}"
        );
        let [mark, target] = connection.row(&sql).await?.unwrap_or_default();
        let mark: u64 = number(&mark)?;
        if number::<u32>(&target)? != oid {
            return stop(format_args!(
                "the table was dropped and created again, so it may lack earlier rows; to go on \
                 all the same, run `UPDATE {marks} SET target = {oid} WHERE writer = {writer}`"
            ));
        }
        match (mark + 1).cmp(&next) {
            Ordering::Less => stop(format_args!(
                "the database has lost rows that it had committed, or {marks} was changed: it has \
                 batch {mark} of {writer}, and the next one is {next}. Start from an older \
                 savepoint, or go on without them after `INSERT INTO {marks} VALUES ({writer}, \
                 {0}, {oid}) ON CONFLICT (writer) DO UPDATE SET batch = {0}`",
                next - 1
            )),
            order => Ok(order.is_eq()),
        }
    }

    /// Halves lines that the server refuses, and writes the halves in their order. So a unique
    /// value can pass from one row to another, and only a single record can fail.
    async fn write_in_order(
        &self,
        connection: &mut Connection,
        lines: &[u8],
    ) -> Result<Vec<Rejected>> {
        if self.rejects.is_some() {
            connection.query("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }
        let (mut parts, mut rejected, mut next) = (vec![lines], Vec::new(), "SAVEPOINT part");
        while let Some(part) = parts.pop() {
            connection.query(next).await?;
            next = "RELEASE part; SAVEPOINT part";
            let error = match self.write(connection, part).await {
                Ok(()) => continue,
                Err(error) if error.is_of_row() => error,
                Err(error) => return Err(error),
            };
            connection.query("ROLLBACK TO part").await?;
            match self.middle(part) {
                Some(middle) => parts.extend([&part[middle..], &part[..middle]]),
                None => rejected.push(self.reject(connection, part, error).await?),
            }
        }
        Ok(rejected)
    }

    /// Puts a record that the server has refused into the table of rejects, or stops.
    async fn reject(
        &self,
        connection: &mut Connection,
        record: &[u8],
        error: Error,
    ) -> Result<Rejected> {
        let Error::Server { code, constraint, text } = &error else { return Err(error) };
        // Such a row is right, and only early.
        if error.is(&["23503"]) && self.keys_between_copies(connection).await?.contains(constraint)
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
        Ok(Rejected { cause: format!("{code} {constraint}"), reason: text.clone() })
    }

    /// Where the record begins that is nearest to the middle; `None` if there is only one.
    fn middle(&self, lines: &[u8]) -> Option<usize> {
        let ends = lines.split_inclusive(|byte| *byte == b'\n').scan(0, |end, line| {
            *end += line.len();
            Some((self.mode != Mode::Apply || !line.starts_with(REPLACES)).then_some(*end))
        });
        let inner = ends.flatten().filter(|end| *end < lines.len());
        inner.min_by_key(|end| end.abs_diff(lines.len() / 2))
    }
}
