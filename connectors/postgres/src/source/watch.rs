//! Looks at what no message of the replication tells: the slot, the publication and the partitions.
//! It runs beside the reader, which stands still under back-pressure, just when the slot grows.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gear_connectors::kit::{Failure, Reporter};

use super::position::Lsn;
use super::publication::{Published, changed_publication, membership};
use super::server::BEGIN_AGAIN;
use super::slot;
use crate::connection::{Connection, columns};
use crate::error::{Error, Result, stop};

const LOOK_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Watch {
    pub(super) connection: Connection,
    pub(super) slot: String,
    pub(super) publication: String,
    pub(super) tables: Vec<Published>,
    pub(super) ignores_schema_changes: bool,
    /// Where the read has begun, and up to where it has let the server forget since then.
    pub(super) begun: Lsn,
    pub(super) released: Arc<AtomicU64>,
    pub(super) reporter: Reporter,
}

/// The partitions of a table by their ids.
type Partitions = BTreeMap<String, Partition>;

#[derive(Clone, Debug, Default)]
struct Partition {
    name: String,
    /// `TRUNCATE` gives it another file.
    file: String,
    has_full_identity: bool,
    /// It was a table of its own first, and is not empty.
    may_have_brought_rows: bool,
}

impl Watch {
    pub(super) async fn run(mut self) -> Result<Infallible> {
        let mut known: Vec<Option<Partitions>> = vec![None; self.tables.len()];
        loop {
            let slot = slot::find(&mut self.connection, &self.slot).await?;
            // It is loaded second, so it is at least what the server had heard.
            let released = Lsn(self.released.load(Ordering::Relaxed));
            self.reporter.gauge("wal_bytes", slot::check(slot, self.begun.max(released))?);
            for (published, known) in self.tables.iter().zip(&mut known) {
                let table = &published.table;
                match membership(&mut self.connection, &self.publication, table.oid).await? {
                    None => {
                        return stop(format_args!(
                            "the table {} was dropped or has left the publication, so changes may \
                             be missing; {BEGIN_AGAIN}",
                            table.sql
                        ));
                    }
                    Some(now) if now == published.membership => {}
                    // The next read notes it in the position, so that later starts know it.
                    Some(_) if self.ignores_schema_changes => {
                        let reason = format_args!("the publication of {} has changed", table.sql);
                        return Err(Error::Other(Failure::again(reason)));
                    }
                    Some(_) => return changed_publication(&table.sql),
                }
                if table.is_partitioned {
                    let now = partitions(&mut self.connection, table.oid).await?;
                    let warnings = known.iter().flat_map(|before| warnings(before, &now));
                    warnings.for_each(|warning| self.reporter.warn(warning));
                    *known = Some(now);
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// `pg_partition_tree` would wait for the lock of each partition. This locks only attached ones.
async fn partitions(connection: &mut Connection, oid: u32) -> Result<Partitions> {
    let sql = format!(
        "WITH RECURSIVE below (id, attached) AS ( \
           SELECT inhrelid, xmin::text FROM pg_inherits WHERE inhparent = {oid} UNION ALL \
           SELECT inhrelid, i.xmin::text FROM pg_inherits i JOIN below ON inhparent = id) \
         SELECT id, id::regclass, relfilenode, relreplident = 'f', \
           CASE WHEN attached <> t.xmin::text THEN pg_relation_size(id) > 0 END \
         FROM below JOIN pg_class c ON c.oid = id JOIN pg_type t ON t.oid = reltype \
         WHERE relkind = 'r'"
    );
    let partition = |row| {
        let [id, name, file, is_full, has_rows] = columns(row)?;
        let (has_full_identity, may_have_brought_rows) = (is_full == "t", has_rows == "t");
        Ok((id, Partition { name, file, has_full_identity, may_have_brought_rows }))
    };
    connection.query(&sql).await?.into_iter().map(partition).collect()
}

/// Routine maintenance looks the same in the catalog, so none of these stops the job.
fn warnings(before: &Partitions, now: &Partitions) -> Vec<String> {
    let mut warnings = Vec::new();
    for (_, Partition { name, .. }) in before.iter().filter(|(id, _)| !now.contains_key(*id)) {
        warnings.push(format!(
            "the partition {name} was detached or dropped, and the job gets no deletes for its rows"
        ));
    }
    for (id, partition @ Partition { name, .. }) in now {
        let was = before.get(id);
        if !partition.has_full_identity && was.is_none_or(|it| it.has_full_identity) {
            warnings.push(format!(
                "the job cannot read updates and deletes of a partition; before there are any, run \
                 `ALTER TABLE {name} REPLICA IDENTITY FULL`"
            ));
        }
        match was {
            None if partition.may_have_brought_rows => warnings.push(format!(
                "the partition {name} was attached, and the job gets no inserts for its old rows"
            )),
            Some(was) if was.file != partition.file => warnings.push(format!(
                "the partition {name} was rewritten or truncated; if it was truncated, the job \
                 gets no deletes for its rows"
            )),
            _ => {}
        }
    }
    warnings
}
