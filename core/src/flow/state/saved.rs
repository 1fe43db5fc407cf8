//! What an operator with state saves with each epoch.

use alloc::string::{String, ToString};

use crate::api::key::Key;
use crate::api::state::State;
use crate::flow::logic::{Captured, SnapshotOrder};
use crate::flow::state::{SnapshotReader, SnapshotWriter, Table};
use crate::id::Epoch;
use crate::time::EventTime;

/// The tables of an operator, and what else its snapshots have.
pub(crate) trait Snapshotted {
    /// The task's event time has advanced.
    fn advance(&mut self, at: EventTime) {
        let _ = at;
    }

    /// Takes an object of the restored epoch. `name` is the operator's, for messages.
    ///
    /// # Errors
    /// If it is malformed, or belongs to another kind of operator.
    fn restore(
        &mut self,
        name: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String>;

    /// As [`Logic::continues_chain`](crate::flow::logic::Logic::continues_chain).
    fn continues_chain(&self) -> bool;

    /// As [`Logic::restored`](crate::flow::logic::Logic::restored).
    fn restored(&mut self, epoch: Epoch);

    /// Comes before [`Self::begin_snapshot`] if the job runs at most once. An operator that
    /// continues from this snapshot takes everything up to this event time for done.
    fn claim(&mut self, at: EventTime) {
        let _ = at;
    }

    /// The barrier has arrived: what changes from here on belongs to the next epoch.
    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> Captured;

    /// Writes a part of the snapshot; true when it is complete.
    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool;

    /// This epoch has committed.
    fn committed(&mut self, epoch: Epoch) {
        let _ = epoch;
    }

    /// Bytes of memory.
    fn allocated(&self) -> usize;

    /// Records that came too late.
    fn late(&self) -> u64 {
        0
    }
}

/// The name of the table of an operator that has only one.
const SECTION: &str = "keys";
/// Why an operator cannot go on with what another kind of operator has saved.
pub(crate) const OTHER_KIND: &str = "the saved state is that of another kind of operator; take \
                                     that kind again, or give the operator another name and start \
                                     with --drop-state";

impl<K: Key, V: State> Snapshotted for Table<K, V> {
    fn restore(
        &mut self,
        _: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        restore(self, object, SECTION, epoch)
    }

    fn continues_chain(&self) -> bool {
        Self::continues_chain(self)
    }

    fn restored(&mut self, epoch: Epoch) {
        Self::restored(self, epoch);
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> Captured {
        begin(self, snapshot)
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        Self::write_snapshot(self, SECTION, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        Self::committed(self, epoch);
    }

    fn allocated(&self) -> usize {
        Self::allocated(self)
    }
}

/// Refuses the object of another kind of operator: it does not have this table.
pub(crate) fn check_kind(object: &SnapshotReader<'_>, section: &str) -> Result<(), String> {
    if object.section(section).is_some() { Ok(()) } else { Err(OTHER_KIND.into()) }
}

/// Takes a table's part of a snapshot object.
pub(crate) fn restore<K: Key, V: State>(
    table: &mut Table<K, V>,
    object: &SnapshotReader<'_>,
    section: &str,
    epoch: Epoch,
) -> Result<(), String> {
    check_kind(object, section)?;
    table.restore(object, section).map_err(|error| error.to_string())?;
    table.restored(epoch);
    Ok(())
}

/// Begins a table's snapshot; at the end of the stream there is nothing to keep.
pub(crate) fn begin<K: Key, V: State>(
    table: &mut Table<K, V>,
    snapshot: SnapshotOrder,
) -> Captured {
    if snapshot.last {
        return Captured::default();
    }
    table.begin_snapshot(snapshot.epoch, snapshot.base);
    Captured { state: true, ..Captured::default() }
}
