//! Looks at what no message of the replication tells: the slot, the publication, the catalog,
//! and where the log ends. It runs beside the reader, which stands still under back-pressure, just
//! when the slot grows.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use gear_connectors::kit::{EndRequest, Reporter};

use super::catalog::{TableCatalog, fingerprints};
use super::membership::{changed_publication, membership};
use super::mirror::TableListing;
use super::position::Lsn;
use super::publication::PublishedTable;
use super::server::{BEGIN_AGAIN, END_OF_LOG};
use super::slot;
use super::snapshot_lock::SnapshotLock;
use crate::connection::PgConnection;
use crate::error::{Result, again, stop, unexpected};

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// How often in that time it looks whether a statement waits for a snapshot, and whether the job
/// asks where the log ends.
const LOOKS_AT_LOCKS: u32 = 10;

pub(super) struct CatalogWatch {
    pub(super) connection: PgConnection,
    pub(super) slot: String,
    pub(super) publication: String,
    pub(super) tables: Vec<PublishedTable>,
    pub(super) listing: Option<Arc<TableListing>>,
    /// Set for a table whose catalog has changed. The reader judges that, and saves it.
    pub(super) is_altered: Arc<[AtomicBool]>,
    pub(super) ignores_schema_changes: bool,
    /// Where the read has begun, and up to where it has let the server forget since then.
    pub(super) begun: Lsn,
    pub(super) released: Arc<AtomicU64>,
    /// How far the reader has got, and the end of the log that a request of the job waits for.
    pub(super) pushed: Arc<AtomicU64>,
    pub(super) end: Option<(EndRequest, Lsn)>,
    pub(super) snapshot_lock: Arc<SnapshotLock>,
    pub(super) reporter: Reporter,
}

impl CatalogWatch {
    pub(super) async fn run(mut self) -> Result<Infallible> {
        let mut known = BTreeMap::new();
        loop {
            let slot = slot::find(&mut self.connection, &self.slot).await?;
            // It is loaded second, so it is at least what the server had heard.
            let released = Lsn(self.released.load(Ordering::Relaxed));
            let slot = slot::check(slot, self.begun.max(released), BEGIN_AGAIN)?;
            self.reporter.gauge("wal_bytes", slot.kept_bytes);
            if let Some(listing) = &self.listing
                && listing.has_changed(&mut self.connection).await?
            {
                // The read ends when it is next polled. Until then its snapshot has to give way.
                self.tables.clear();
            }
            let oids = self.tables.iter().map(|published| published.table.oid);
            let present = fingerprints(&mut self.connection, &self.publication, oids).await?;
            for (published, is_altered) in self.tables.iter_mut().zip(&*self.is_altered) {
                let table = &published.table;
                if present.get(&table.oid).is_some_and(|it| known.get(&table.oid) == Some(it)) {
                    continue;
                }
                self.snapshot_lock.give_way(&mut self.connection, &self.reporter).await?;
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
                        return again(reason);
                    }
                    Some(_) => return changed_publication(&table.sql),
                }
                let now =
                    TableCatalog::read(&mut self.connection, table.oid, &published.lookup).await?;
                is_altered.fetch_or(now != published.catalog, Ordering::Relaxed);
                published.catalog = now;
            }
            known = present;
            for _ in 0..LOOKS_AT_LOCKS {
                tokio::time::sleep(LOOK_EVERY / LOOKS_AT_LOCKS).await;
                self.snapshot_lock.give_way(&mut self.connection, &self.reporter).await?;
                self.report_end().await?;
            }
        }
    }

    /// Tells the job when the reader has pushed all that had committed when the job asked. Silence
    /// of the replication does not show that: its connection may hang, or its server may be behind.
    async fn report_end(&mut self) -> Result<()> {
        let Some(request) = self.reporter.end_request() else { return Ok(()) };
        if self.end.is_none_or(|(known, _)| known != request) {
            let [end] = self.connection.row(END_OF_LOG).await?.ok_or_else(unexpected)?;
            self.end = Some((request, end.parse().map_err(|()| unexpected())?));
        }
        if self.end.is_some_and(|(_, end)| self.pushed.load(Ordering::Relaxed) >= end.0) {
            self.reporter.reached_end(request);
        }
        Ok(())
    }
}
