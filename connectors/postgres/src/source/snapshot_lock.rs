//! A snapshot gives way to a migration, as autovacuum does.
//!
//! Its lock only conflicts with statements such as `ALTER TABLE`, but all queries of the
//! application queue up behind one of those. `CREATE INDEX CONCURRENTLY` waits for its transaction.
//! Under back-pressure the reader stands still, so the watch ends its session. The next read goes
//! on behind the last key.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use gear_connectors::kit::Reporter;

use crate::connection::PgConnection;
use crate::error::Result;

/// The session that reads the rows of tables.
#[derive(Default)]
pub(super) struct SnapshotLock {
    /// The id of its process on the server; 0 while no snapshot runs.
    process: AtomicU32,
    has_given_way: AtomicBool,
    /// When the session ends although nothing waits for it. It keeps `VACUUM` from its work.
    deadline: Mutex<Option<Instant>>,
}

/// The session is watched until this is dropped.
pub(super) struct WatchedSession(Arc<SnapshotLock>);

impl WatchedSession {
    pub(super) fn end_at(&self, deadline: Option<Instant>) {
        *self.0.deadline() = deadline;
    }
}

impl Drop for WatchedSession {
    fn drop(&mut self) {
        self.end_at(None);
        self.0.process.store(0, Ordering::Relaxed);
    }
}

/// The name of the temporary slot of a session.
pub(super) fn slot_of(process: u32) -> String {
    format!("gear_snapshot_{process}")
}

impl SnapshotLock {
    pub(super) fn watch(self: &Arc<Self>, process: u32) -> WatchedSession {
        self.process.store(process, Ordering::Relaxed);
        WatchedSession(Arc::clone(self))
    }

    fn deadline(&self) -> MutexGuard<'_, Option<Instant>> {
        self.deadline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_given_way(&self) -> bool {
        self.has_given_way.load(Ordering::Relaxed)
    }

    /// Ends the session if another one waits for it, or if it is overdue.
    pub(super) async fn give_way(
        &self,
        connection: &mut PgConnection,
        to: &Reporter,
    ) -> Result<()> {
        let process @ 1.. = self.process.load(Ordering::Relaxed) else { return Ok(()) };
        let is_overdue = self.deadline().is_some_and(|it| it <= Instant::now());
        // The slot shows that no later session has got the number of the process.
        let sql = format!(
            "SELECT pid, pg_terminate_backend({process}) \
             FROM pg_locks, pg_replication_slots WHERE slot_name = '{}' \
               AND CASE WHEN {is_overdue} THEN true \
                 WHEN locktype IN ('relation', 'virtualxid') AND NOT granted \
                 THEN {process} = ANY (pg_blocking_pids(pid)) END LIMIT 1",
            slot_of(process)
        );
        match connection.row(&sql).await {
            Ok(None) => {}
            Ok(Some(_)) if is_overdue => {}
            Ok(Some([waiter, _])) => {
                self.has_given_way.store(true, Ordering::Relaxed);
                to.warn(format_args!(
                    "a migration (process {waiter}) waits for the snapshot, so the source lets it \
                     pass, and then reads on behind its last row"
                ));
            }
            // An administrator can withhold these functions.
            Err(error) if error.is_of_right() => self.process.store(0, Ordering::Relaxed),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
