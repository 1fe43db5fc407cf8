//! The table `gear_marks`. It has the number of each writer's last batch, so that a repeat finds
//! that it has nothing to do, and the last stamp of each lineage, so that a loss is noticed. The
//! lock on a writer's row orders rivals. One more row names each job that has written to a table.

use std::time::UNIX_EPOCH;

use gear_connectors::internal::{LineagePoint, REPAIR};
use gear_connectors::kit::Batch;
use postgres_protocol::escape::escape_literal;

use crate::connection::PgConnection;
use crate::error::{Result, stop};
use crate::table::{Table, number};

pub(super) const COLUMNS: &str = "writer text PRIMARY KEY, batch bigint NOT NULL, \
    target regclass NOT NULL, at timestamptz NOT NULL DEFAULT now()";

/// The marks of one table.
pub(super) struct BatchMarks<'a> {
    pub(super) sql: String,
    table: &'a Table,
    /// The sink keeps a row for each key.
    is_copy: bool,
}

/// What the marks say about a batch.
pub(super) enum MarkStatus {
    Repeat,
    New { warning: Option<String> },
}

impl<'a> BatchMarks<'a> {
    pub(super) fn of(table: &'a Table, is_copy: bool) -> Self {
        Self { sql: table.beside("gear_marks"), table, is_copy }
    }

    /// Stops if the table has lost a batch. Returns the last stamp of the lineage.
    pub(super) async fn verify(
        &self,
        connection: &mut PgConnection,
        delivered: LineagePoint,
    ) -> Result<u64> {
        let name = delivered.name();
        let found = self.parse(connection.row(&self.select(&name)).await?)?;
        match self.loss(connection, found, delivered.stamp).await? {
            Some(_) if self.is_rotated(found.1) => Ok(delivered.stamp),
            Some(loss) => self.refuse(&loss, delivered.stamp),
            None => Ok(found.0),
        }
    }

    /// True if a mark names another table, and the sink appends: the owner of a log may rotate its
    /// table while the job is stopped.
    const fn is_rotated(&self, marked: u32) -> bool {
        !self.is_copy && marked != self.table.oid
    }

    /// The name of the mark that says that a job has written to the table.
    fn of_job(&self, job: &str) -> String {
        format!("job {job} in {}", self.table.sql)
    }

    /// Notes that a job has written to the table. All of its tasks share this mark, so it must not
    /// wait in the transaction of a batch.
    pub(super) async fn note_job(&self, connection: &mut PgConnection, job: &str) -> Result<()> {
        let (marks, oid, writer) = (&self.sql, self.table.oid, escape_literal(&self.of_job(job)));
        let sql = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; \
             INSERT INTO {marks} VALUES ({writer}, 1, {oid}, 'infinity') \
             ON CONFLICT (writer) DO UPDATE SET target = {oid}; COMMIT"
        );
        connection.query(&sql).await.map(drop)
    }

    /// True if a job has written to the table under any name, or to an earlier table of its name,
    /// whose rows a migration may have copied.
    pub(super) async fn has_job(&self, connection: &mut PgConnection, job: &str) -> Result<bool> {
        let [any, own] = [format!("job {job} in "), self.of_job(job)].map(|it| escape_literal(&it));
        let (marks, oid) = (&self.sql, self.table.oid);
        let missing = format!("SELECT 1 WHERE to_regclass({}) IS NULL", escape_literal(marks));
        if !connection.query(&missing).await?.is_empty() {
            return Ok(false);
        }
        let sql = format!(
            "SELECT 1 FROM {marks} \
             WHERE writer = {own} OR target = {oid} AND starts_with(writer, {any})"
        );
        Ok(!connection.query(&sql).await?.is_empty())
    }

    /// Notes a batch in its transaction, which has to be rolled back for a repeat.
    pub(super) async fn raise(
        &self,
        connection: &mut PgConnection,
        batch: &Batch<'_>,
    ) -> Result<MarkStatus> {
        let (writer, next) = (batch.writer(), batch.number());
        let mark = self.exchange(connection, &writer, next, "now()").await?;
        let (expected, found) = match batch.link() {
            Some(link) => {
                // People delete old marks by their times, and a lineage can be silent for long.
                let name = link.previous.name();
                let found = self.exchange(connection, &name, link.stamp, "'infinity'").await?;
                (link.previous.stamp, found)
            }
            None => (next - 1, mark),
        };
        match self.loss(connection, found, expected).await? {
            None if mark.0 >= next => Ok(MarkStatus::Repeat),
            None => Ok(MarkStatus::New { warning: None }),
            Some(loss) if self.is_rotated(found.1) && (mark.0, next) == (0, 1) => {
                let warning = format!("{loss}; the sink appends only later rows");
                Ok(MarkStatus::New { warning: Some(warning) })
            }
            Some(loss) => self.refuse(&loss, expected),
        }
    }

    /// Makes the other jobs stop that have written to the table, because its rows are replaced.
    pub(super) async fn end_other_lineages(
        &self,
        connection: &mut PgConnection,
        own: LineagePoint,
    ) -> Result<()> {
        let sql = format!(
            "DELETE FROM {} WHERE target = {} AND writer LIKE 'lineage-%' AND writer <> '{}'",
            self.sql,
            self.table.oid,
            own.name()
        );
        connection.query(&sql).await.map(drop)
    }

    fn select(&self, name: &str) -> String {
        format!(
            "SELECT batch, target::oid FROM {} WHERE writer = {}",
            self.sql,
            escape_literal(name)
        )
    }

    /// The value of a mark, and the id of its table.
    fn parse(&self, row: Option<[String; 2]>) -> Result<(u64, u32)> {
        row.map_or(Ok((0, self.table.oid)), |[value, oid]| Ok((number(&value)?, number(&oid)?)))
    }

    /// Locks a mark and raises it. Returns what it was.
    async fn exchange(
        &self,
        connection: &mut PgConnection,
        name: &str,
        value: u64,
        at: &str,
    ) -> Result<(u64, u32)> {
        let (marks, oid, writer) = (&self.sql, self.table.oid, escape_literal(name));
        let sql = format!(
            "INSERT INTO {marks} VALUES ({writer}, 0, {oid}) ON CONFLICT DO NOTHING; \
             {} FOR UPDATE; UPDATE {marks} SET batch = greatest(batch, {value}), \
               target = {oid}, at = {at} WHERE writer = {writer}",
            self.select(name)
        );
        self.parse(connection.row(&sql).await?)
    }

    /// The name of the mark by which a person accepts the loss of all batches up to a stamp.
    fn accepted(&self) -> String {
        format!("lineage-accepted-{}", self.table.oid)
    }

    async fn loss(
        &self,
        connection: &mut PgConnection,
        (value, oid): (u64, u32),
        expected: u64,
    ) -> Result<Option<String>> {
        let (table, marks) = (&self.table.sql, &self.sql);
        let loss = if oid != self.table.oid {
            format!(
                "the table {table} was dropped and created again, or another one has got its name, \
                 so it may lack earlier rows"
            )
        } else if value < expected {
            format!(
                "the table {table} has lost rows that the job had committed: its database was \
                 restored or has failed over, another job has replaced them, or {marks} was changed"
            )
        } else {
            return Ok(None);
        };
        let (accepted, _) = self.parse(connection.row(&self.select(&self.accepted())).await?)?;
        Ok((accepted <= expected).then_some(loss))
    }

    fn refuse<T>(&self, loss: &str, expected: u64) -> Result<T> {
        let (marks, oid, writer) = (&self.sql, self.table.oid, escape_literal(&self.accepted()));
        // One statement has to do for all tasks, whose stamps are times.
        let now = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_micros() as u64);
        let value = now.max(expected + 1);
        let repair = if self.is_copy { REPAIR } else { "start from an older savepoint" };
        stop(format_args!(
            "{loss}. To repair it, {repair}. To go on without those rows, run `INSERT INTO {marks} \
             VALUES ({writer}, {value}, {oid}, 'infinity') ON CONFLICT (writer) DO UPDATE \
             SET batch = {value}, target = {oid}`"
        ))
    }
}
