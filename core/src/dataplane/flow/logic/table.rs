//! The one task through which the changes of a table pass to all tasks of an operator.
//!
//! Only this task saves the table. Its readers roll back with it, so they begin with empty copies,
//! and it sends them its rows before anything else. So their number can change freely. The first
//! item that is neither a batch nor a watermark tells them that their copies are complete.

use alloc::string::{String, ToString};

use crate::api::key::Key;
use crate::api::record::{Meta, Owned};
use crate::dataplane::flow::chain::push::{Guard, Quarantined, ReplayOutcome};
use crate::dataplane::flow::logic::{Assignment, Cx, Logic, SnapshotOrder, SnapshotOutline, Work};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::saved::OTHER_KIND;
use crate::dataplane::flow::state::{Cursor, SnapshotReader, SnapshotWriter, Table};
use crate::id::Epoch;
use crate::time::EventTime;

/// The section of a snapshot that has the rows.
const ROWS: &str = "table";

/// Keeps a table, and passes its changes on.
pub(crate) struct TableLogic<K: Key, V: Owned> {
    rows: Table<K, V>,
    outputs: Outputs,
    /// How far the restored rows have been sent; none after the last one.
    unsent: Option<Cursor>,
    /// True if the readers need not wait until the sources have read the first contents.
    is_complete: bool,
}

impl<K: Key + Owned, V: Owned> TableLogic<K, V> {
    /// `waits` is true if the readers wait, at each start, for the changes that the sources have.
    pub(crate) fn new(key_groups: u32, waits: bool, outputs: Outputs) -> Self {
        let rows = Table::new(0..key_groups, key_groups);
        Self { rows, outputs, unsent: Some(Cursor::default()), is_complete: !waits }
    }
}

fn send<K: Owned, V: Owned>(outputs: &mut Outputs, change: &(K, Option<V>)) {
    outputs.begin_record();
    outputs.push::<(K, Option<V>)>(0, 0, Meta::at(EventTime::MIN), change);
}

impl<K: Key + Owned, V: Owned> Logic for TableLogic<K, V> {
    fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    /// A table has no part in event time.
    fn advance_to(&mut self, _: EventTime) -> Option<EventTime> {
        None
    }

    fn reached(&self, _: EventTime) -> EventTime {
        EventTime::MIN
    }

    /// New readers need its rows, which only a task that starts sends.
    fn goes_on(&self) -> bool {
        false
    }

    fn start(&mut self, _: &Assignment, _: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    fn drain(&mut self, _: &mut Cx<'_>) -> Result<bool, String> {
        while let Some(cursor) = &mut self.unsent {
            if !self.outputs.has_room() {
                return Ok(false);
            }
            match self.rows.next_entry(cursor) {
                Some((_, key, value)) => send(&mut self.outputs, &(key, Some(value.clone()))),
                None => self.unsent = None,
            }
        }
        // The task passes it on when all of its sources have said that they are loaded.
        if self.is_complete {
            self.outputs.loaded();
        }
        Ok(true)
    }

    fn work(&mut self, work: &mut Work, _: &mut Cx<'_>) -> Result<(), String> {
        let mut reader = work.batch.reader(work.cursor);
        while self.outputs.has_room()
            && let Some((_, change)) =
                reader.next::<(K, Option<V>)>().map_err(|malformed| malformed.to_string())?
        {
            send(&mut self.outputs, &change);
            let (hash, (key, value)) = (K::hash(&change.0, 0), change);
            // A value that is replaced in its place would keep the size of the one before.
            self.rows.remove(hash, &key);
            if let Some(value) = value {
                self.rows.get_or_insert_with(hash, &key, || value);
            }
            work.cursor = work.batch.len() - reader.remaining();
        }
        Ok(())
    }

    fn rerun(
        &mut self,
        _: Option<&mut Work>,
        panic: String,
        _: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<(), String> {
        Err(panic)
    }

    /// It runs no function of the job, so it has refused nothing.
    fn replay(
        &mut self,
        _: &Quarantined,
        _: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        Ok(ReplayOutcome::Missing)
    }

    fn restore(&mut self, object: &SnapshotReader<'_>, epoch: Epoch) -> Result<(), String> {
        object.section(ROWS).ok_or(OTHER_KIND)?;
        self.rows.restore(object, ROWS).map_err(|error| error.to_string())?;
        self.rows.restored(epoch);
        Ok(())
    }

    fn continues_chain(&self) -> bool {
        self.rows.continues_chain()
    }

    fn restored(&mut self, epoch: Epoch) {
        self.rows.restored(epoch);
    }

    /// It also saves the table at the end of its input, because its readers still need it.
    fn begin_snapshot(
        &mut self,
        order: SnapshotOrder,
        _: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        // Sources begin no epoch before they have read the first contents.
        self.is_complete = true;
        self.rows.begin_snapshot(order.epoch, order.base);
        Ok(SnapshotOutline { state: true, ..SnapshotOutline::default() })
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.rows.write_snapshot(ROWS, entries, out)
    }

    fn committed(&mut self, epoch: Epoch, _: &mut Cx<'_>) -> Result<(), String> {
        self.rows.committed(epoch);
        Ok(())
    }

    fn state_bytes(&self) -> usize {
        self.rows.allocated()
    }
}
