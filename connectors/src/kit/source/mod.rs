//! A source that is made of a [`Reader`].

pub(super) mod output;
pub(super) mod reporter;
mod state;
mod task;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::source::SourceConnector;
use gear_core::api::{Files, Record};
use gear_core::effect::IoError;
use gear_core::time::EventTime;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Failure, Output};
pub use task::KitReader;

/// How long a job that starts waits for the list of partitions.
const PARTITIONS_TIMEOUT: Duration = Duration::from_secs(20);

/// Reads records from a server that can send them again. [`source`] makes a source of it.
///
/// It has one duty: **a read after a position must give exactly the records behind it**, until
/// [`Self::release`] allows the server to forget them. [`check_source`](super::check_source) tests
/// that.
///
/// Its futures run on the thread of a task, so they must not block. Creating it should do no I/O.
pub trait Reader: Send + Sync + Sized + 'static {
    /// The records that it reads.
    type Out: Record;
    /// A place in a partition, such as a sequence number. Epochs save it, so keep its type.
    type Position: Clone + fmt::Debug + Serialize + DeserializeOwned + Send + 'static;

    /// Pushes the records of a partition that follow `after`, or all of them without a position.
    /// `Ok` means that the partition has ended for ever. After [`Failure::again`], the kit calls
    /// this again with the last position that was pushed.
    fn read(
        &self,
        partition: &str,
        after: Option<Self::Position>,
        out: &mut Output<Self>,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// The names of the parts that tasks can read side by side; by default there is one. Called
    /// when the job starts.
    fn partitions(&self) -> impl Future<Output = Result<Vec<String>, Failure>> {
        async { Ok(vec!["all".to_owned()]) }
    }

    /// Return true if it connects to a server. A harness and a simulated cluster then never call
    /// it, and ask for `.input(..)`. They do call a reader that has its records in memory.
    fn needs_server(&self) -> bool {
        false
    }

    /// Return true if its partitions never end. A job is then refused if it waits for their end,
    /// as `count` does without `.updates()`.
    fn is_endless(&self) -> bool {
        false
    }

    /// True if the records up to a position are only a part of the rows that the server has.
    /// `--replace-rows` deletes old rows when that is over. With `None`, it does so when the reader
    /// first waits, so rows can be missing for a while. The watermark of a new job waits for the
    /// end of its first snapshot.
    fn is_in_snapshot(&self, position: Option<&Self::Position>) -> Option<bool> {
        let _ = position;
        None
    }

    /// Return true if it answers each [`Reporter::end_request`](super::Reporter::end_request). Then
    /// a watermark passes an idle partition only after that answer, so a connection that hangs
    /// makes no record late.
    fn reports_ends(&self) -> bool {
        false
    }

    /// True if it has a [`Self::snapshot_time`].
    #[doc(hidden)]
    fn has_timed_snapshot(&self) -> bool {
        false
    }

    /// If the record before a position is a row of a snapshot: the time that it has given the job.
    #[doc(hidden)]
    fn snapshot_time(&self, _position: &Self::Position) -> Option<EventTime> {
        None
    }

    /// Called first if the job has the option `--replace-rows`.
    #[doc(hidden)]
    fn expect_replacement(&self) {}

    /// Called first if it is the table of a join as of a time, which needs the time of each change.
    #[doc(hidden)]
    fn expect_as_of_join(&self) {}

    /// True if it keeps values by key with [`Output::set_state`]. It must have one partition.
    #[doc(hidden)]
    fn keeps_state(&self) -> bool {
        false
    }

    /// The job will not read the records up to this position again, so the server may forget them.
    /// Savepoints that are older than the position may then become unusable.
    fn release(
        &self,
        partition: &str,
        position: Self::Position,
    ) -> impl Future<Output = Result<(), Failure>> + Send {
        let _ = (partition, position);
        async { Ok(()) }
    }
}

/// A source whose records count exactly once. They have no event time until the job gives them one.
pub fn source<R: Reader>(reader: R) -> KitSource<R> {
    KitSource(Arc::new(reader))
}

/// A source with a [`Reader`]; made by [`source`].
pub struct KitSource<R>(Arc<R>);

impl<R> KitSource<R> {
    /// Its reader, for [`check_source`](super::check_source); `None` while a job uses it.
    #[must_use]
    pub fn into_reader(self) -> Option<R> {
        Arc::into_inner(self.0)
    }
}

impl<R> fmt::Debug for KitSource<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KitSource").finish_non_exhaustive()
    }
}

impl<R: Reader> SourceConnector for KitSource<R> {
    type Source = KitReader<R>;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        let found = crate::kit::call(PARTITIONS_TIMEOUT, async { self.0.partitions().await });
        found.map_err(|failure| failure.into_io_error("its partitions"))
    }

    fn source(&self) -> KitReader<R> {
        KitReader::new(Arc::clone(&self.0))
    }

    fn kind(&self) -> Option<&'static str> {
        Some("kit")
    }

    fn needs_server(&self) -> bool {
        self.0.needs_server()
    }

    fn is_endless(&self) -> bool {
        self.0.is_endless()
    }

    fn has_timed_snapshot(&self) -> bool {
        self.0.has_timed_snapshot()
    }

    fn expect_replacement(&self) {
        self.0.expect_replacement();
    }

    fn expect_as_of_join(&self) {
        self.0.expect_as_of_join();
    }

    fn has_event_time(&self) -> bool {
        false
    }
}
