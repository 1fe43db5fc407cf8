//! The transaction that delivers a batch. It also raises the writer's *mark* to the batch's number,
//! so a repeat finds that it has nothing to do. The lock on the mark's row orders rivals.

use std::cmp::Ordering;

use gear_connectors::kit::Batch;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{Layout, Mode, REPLACES};
use crate::connection::{Connection, Scope, settings};
use crate::error::{Error, Result, stop};
use crate::table::{Table, list, number};

/// A frozen process must lose its locks, and a commit must outlive a crash of the server.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '10s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SELECT set_config('synchronous_commit', 'on', true) \
      WHERE current_setting('synchronous_commit') = 'off'";
const MARKS: &str = "writer text PRIMARY KEY, batch bigint NOT NULL, target regclass NOT NULL, \
    at timestamptz NOT NULL DEFAULT now()";
const REJECTS: &str = "at timestamptz NOT NULL DEFAULT now(), target text NOT NULL, \
    columns text NOT NULL, line text NOT NULL, reason text NOT NULL";
/// The columns that the temporary table has besides those of the rows.
const DELETES: &str = "\"gear deletes\"";
const NUMBER: &str = "\"gear number\"";

/// The statements for one table and one layout of lines.
pub(super) struct Delivery<'a> {
    table: &'a Table,
    mode: Mode,
    columns: String,
    marks: String,
    rejects: Option<String>,
    /// Runs once in the transaction.
    prepare: String,
    /// Takes lines, and writes them to the table.
    write: String,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(table: &'a Table, layout: &Layout, rejects: Option<&str>) -> Result<Self> {
        let (target, columns) = (&table.sql, list("", &layout.columns));
        let beside = |name| format!("{}.{}", table.schema, escape_identifier(name));
        let (prepare, write) = match layout.mode {
            Mode::Append => (String::new(), format!("COPY {target} ({columns}) FROM STDIN")),
            Mode::Upsert | Mode::Apply => upsert(table, layout)?,
        };
        let (marks, rejects) = (beside("gear_marks"), rejects.map(beside));
        Ok(Self { table, mode: layout.mode, columns, marks, rejects, prepare, write })
    }

    /// Creates the tables that are missing, and tries the statements without a row.
    pub(super) async fn check(&self, connection: &mut Connection) -> Result<()> {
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
        let Self { marks, prepare, write, .. } = self;
        let sql = format!(
            "{BEGIN}; UPDATE {marks} SET batch = batch WHERE false; {prepare}; {write}; ROLLBACK"
        );
        connection.copy_in(&sql, &[]).await.map_err(|error| match error.is(&["42501"]) {
            true => error.advise("let the owner grant the job's user this right"),
            false => error,
        })
    }

    pub(super) async fn run(&self, connection: &mut Connection, batch: &Batch<'_>) -> Result<()> {
        let session = escape_literal(&format!("gear {}", batch.writer()));
        let settings = settings(Scope::Transaction);
        let sql = format!("{BEGIN}; {settings}; SET LOCAL application_name = {session}");
        connection.query(&sql).await?;
        match self.mark(connection, batch).await {
            Ok(true) => {}
            Ok(false) => return connection.query("ROLLBACK").await.map(drop),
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
        let written = match &self.rejects {
            Some(rejects) => self.write_around_rejects(connection, batch.bytes(), rejects).await,
            None => {
                let sql = format!("{}; {}; COMMIT", self.prepare, self.write);
                connection.copy_in(&sql, batch.bytes()).await
            }
        };
        written.map_err(|error| match error.is_of_row() {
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

    /// Halves the lines until each record that the server refuses is alone, and commits.
    async fn write_around_rejects(
        &self,
        connection: &mut Connection,
        lines: &[u8],
        rejects: &str,
    ) -> Result<()> {
        connection.query(&format!("SET CONSTRAINTS ALL IMMEDIATE; {}", self.prepare)).await?;
        let write = format!("SAVEPOINT part; {}; RELEASE part", self.write);
        let mut parts = vec![lines];
        while let Some(part) = parts.pop() {
            let error = match connection.copy_in(&write, part).await {
                Err(error) if error.is_of_row() => error,
                other => {
                    other?;
                    continue;
                }
            };
            connection.query("ROLLBACK TO part; RELEASE part").await?;
            if let Some(middle) = self.middle(part) {
                parts.extend([&part[middle..], &part[..middle]]);
            } else if let Error::Server { text, .. } = error {
                let line = String::from_utf8_lossy(&part[..part.len() - 1]);
                let values = [&self.table.sql, &self.columns, &*line, &text];
                let values = values.map(escape_literal).join(", ");
                let sql = format!("INSERT INTO {rejects} (target, columns, line, reason)");
                connection.query(&format!("{sql} VALUES ({values})")).await?;
            }
        }
        connection.query("COMMIT").await.map(drop)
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

/// The statements that prepare a temporary table, and that write the last line of each key.
fn upsert(table: &Table, layout: &Layout) -> Result<(String, String)> {
    let key = || table.key().iter().map(|column| &column.name);
    if table.key_len == 0 || !key().all(|name| layout.columns.contains(name)) {
        return stop("an upsert needs a primary key, and a field for each of its columns");
    }
    let (target, columns, keys) = (&table.sql, list("", &layout.columns), list("", key()));
    let prepare = format!(
        "CREATE TEMP TABLE gear_rows ON COMMIT DROP AS \
           SELECT true AS {DELETES}, {columns} FROM {target} WITH NO DATA; \
         ALTER TABLE pg_temp.gear_rows \
           ADD {NUMBER} bigint GENERATED ALWAYS AS IDENTITY (CACHE 10000)"
    );
    // One statement cannot change a row twice.
    let last = format!(
        "(SELECT DISTINCT ON ({keys}) * FROM pg_temp.gear_rows ORDER BY {keys}, {NUMBER} DESC) l"
    );
    let copy = match layout.mode {
        Mode::Apply => format!(
            "COPY pg_temp.gear_rows ({DELETES}, {columns}) FROM STDIN; \
             DELETE FROM {target} t USING {last} WHERE l.{DELETES} AND ({}) = ({})",
            list("t.", key()),
            list("l.", key())
        ),
        _ => format!("COPY pg_temp.gear_rows ({columns}) FROM STDIN"),
    };
    let others = || layout.columns.iter().filter(|name| !key().any(|it| it == *name));
    let action = match others().next() {
        None => "NOTHING".to_owned(),
        Some(_) => {
            format!("UPDATE SET ({}) = ROW({})", list("", others()), list("excluded.", others()))
        }
    };
    let write = format!(
        "{copy}; INSERT INTO {target} ({columns}) OVERRIDING SYSTEM VALUE \
           SELECT {columns} FROM {last} WHERE {DELETES} IS NOT TRUE \
           ON CONFLICT ({keys}) DO {action}; \
         TRUNCATE pg_temp.gear_rows"
    );
    Ok((prepare, write))
}
