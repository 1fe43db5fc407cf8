//! Tells a connection that has gone silent from a statement that takes long.
//!
//! A proxy or a firewall can forget a connection and still answer the kernel's probes. A time limit
//! would end the sort of a large table too. So a second connection asks what the session is doing.

use std::pin::Pin;
use std::time::Duration;

use crate::Database;
use crate::connection::PgConnection;
use crate::error::{Error, Result, again};

/// After this silence, the server is asked about the session.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(25);
/// How long an answer may still be under way when its session has finished.
pub(crate) const SILENCE_STEP: Duration = Duration::from_secs(5);

/// Counts for how long a connection has been waited for in vain.
pub(crate) struct SilenceWatch {
    database: Database,
    /// The server's process for this connection.
    process: u32,
    waited: Duration,
    /// The server has said that it has nothing more to send, or has not answered.
    is_abandoned: bool,
}

impl SilenceWatch {
    pub(crate) const fn new(database: Database, process: u32) -> Self {
        Self { database, process, waited: Duration::ZERO, is_abandoned: false }
    }

    /// Bytes have arrived.
    pub(crate) const fn end(&mut self) {
        (self.waited, self.is_abandoned) = (Duration::ZERO, false);
    }

    /// Nothing has arrived in this time. Fails if nothing ever will.
    pub(crate) async fn add(&mut self, time: Duration) -> Result<()> {
        self.waited += time;
        if self.is_abandoned && self.waited >= SILENCE_STEP {
            return again("the connection has gone silent; a proxy or a firewall may have lost it");
        } else if self.waited >= SILENCE_MAX {
            let asked = tokio::time::timeout(SILENCE_MAX, self.is_working()).await;
            // A server that refuses a further connection is there, and may be busy.
            self.is_abandoned = !matches!(asked, Ok(Ok(true) | Err(Error::Server { .. })));
            self.waited = Duration::ZERO;
        }
        Ok(())
    }

    /// The future is boxed, because it waits for a connection itself.
    fn is_working(&self) -> Pin<Box<dyn Future<Output = Result<bool>> + Send + '_>> {
        let sql = format!(
            "SELECT 1 FROM pg_stat_activity \
             WHERE pid = {} AND coalesce(wait_event, '') NOT IN ('ClientRead', 'ClientWrite')",
            self.process
        );
        Box::pin(async move {
            Ok(!PgConnection::open(&self.database, false).await?.query(&sql).await?.is_empty())
        })
    }
}
