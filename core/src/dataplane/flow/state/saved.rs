//! What an operator with state saves with each epoch.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::api::conversion::Conversion;
use crate::api::key::Key;
use crate::api::process::KeyLifetime;
use crate::api::record::Malformed;
use crate::api::state::State;
use crate::dataplane::flow::logic::{SnapshotOrder, SnapshotOutline};
use crate::dataplane::flow::state::clocks::GroupClocks;
use crate::dataplane::flow::state::{
    Cache, ResidentKeys, SnapshotReader, SnapshotWriter, Table, TimePeriods,
};
use crate::id::Epoch;
use crate::time::{EventTime, WallTime};

/// The state of an operator, as its loop drives it: the keyed store, or the whole of an operator
/// without keys.
pub(crate) trait OperatorState {
    /// The task's event time has advanced.
    fn advance(&mut self, _at: EventTime) {}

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

    /// As [`Logic::continues_chain`](crate::dataplane::flow::logic::Logic::continues_chain).
    fn continues_chain(&self) -> bool;

    /// As [`Logic::restored`](crate::dataplane::flow::logic::Logic::restored).
    fn restored(&mut self, epoch: Epoch);

    /// Everything has been restored.
    fn start(&mut self) {}

    /// Comes before a part of a batch is processed: what was noted of earlier records is void.
    fn begin_work(&mut self) {}

    /// Comes before each call of the operator that may have to be undone.
    fn begin_call(&mut self);

    /// As [`Logic::next_timer`](crate::dataplane::flow::logic::Logic::next_timer).
    fn next_timer(&self) -> Option<WallTime>;

    /// Comes before [`Self::begin_snapshot`] if the job runs at most once. An operator that
    /// continues from this snapshot takes everything up to this event time for done.
    fn claim(&mut self, _at: EventTime) {}

    /// The barrier has arrived: what changes from here on belongs to the next epoch.
    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> SnapshotOutline;

    /// Writes a part of the snapshot; true when it is complete.
    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool;

    /// This epoch has committed.
    fn committed(&mut self, _epoch: Epoch) {}

    /// The store as a cache of an LSM tree; none if all of its state has to be in memory.
    #[inline(always)]
    fn cache(&mut self) -> Option<&mut dyn Cache> {
        None
    }

    /// False if an LSM tree has the state.
    fn is_in_memory(&self) -> bool {
        true
    }

    /// Which keys are in memory; none if all are, and nothing waits for the others.
    #[inline(always)]
    fn absent(&mut self) -> Option<&mut ResidentKeys> {
        None
    }

    /// Bytes of memory.
    fn allocated(&self) -> usize;

    /// Records that came too late.
    fn late(&self) -> u64 {
        0
    }
}

/// Why an operator cannot continue with what another kind of operator has saved.
pub(crate) const OTHER_KIND: &str = "the saved state is that of another kind of operator; take \
                                     that kind again, or give the operator another name and start \
                                     with --drop-state";

/// What the snapshots of a keyed operator have besides its entries.
pub(crate) trait SnapshotMeta<K: Key, V>: Send {
    /// The name of the section with the entries.
    fn section(&self) -> &'static str;

    /// The message that refuses an object without this section.
    fn other_kind(&self, _operator: &str) -> String {
        OTHER_KIND.into()
    }

    /// Appends the meta data. `has_gap` says that the results of later records may be written,
    /// although these records do not come again after a restore.
    fn save(&self, _clocks: &GroupClocks, _has_gap: bool, _out: &mut Vec<u8>) {}

    /// Reads the meta data of an object, and restores the clocks in it.
    ///
    /// # Errors
    /// The message for the user, if the operator cannot continue with this state.
    fn load(
        &self,
        _operator: &str,
        _object: &SnapshotReader<'_>,
        _clocks: &mut GroupClocks,
    ) -> Result<LoadedMeta, String> {
        Ok(LoadedMeta::default())
    }

    /// False if no key ever has something to do without a record.
    fn has_wakes(&self) -> bool {
        true
    }

    /// Some if sorted runs keep the entries of a key apart by [`Self::time`]. What is due for an
    /// entry must then need no other one.
    fn periods(&self) -> Option<TimePeriods> {
        None
    }

    /// Some if the operator has quiet timers.
    fn lifetime(&self) -> Option<KeyLifetime> {
        None
    }

    /// With such a lifetime: the time of a key's last record, if this encoded entry has it.
    fn last_record(&self, _key: &[u8], _value: &[u8]) -> Result<Option<i64>, Malformed> {
        Ok(None)
    }

    /// The event time to which an entry belongs.
    fn time(&self, _key: &K::View<'_>) -> EventTime {
        EventTime::MIN
    }

    /// When an entry has something to do by event time, while the state is in an LSM tree. It must
    /// be the time for which the entry waits in the store.
    fn wake(&self, _key: &K::View<'_>, _value: &V) -> Option<EventTime> {
        None
    }

    /// A loaded value was stored with this result of [`Self::wake`].
    fn set_wake(&self, _value: &mut V, _at: EventTime) {}

    /// True if a value has something to show at the next multiple of the store's pace.
    fn is_unseen(&self, _value: &V) -> bool {
        false
    }

    /// Converts the records that a restored value holds as bytes.
    ///
    /// # Errors
    /// [`Malformed`] if they are not of the stored type.
    fn convert(&self, _: &K::View<'_>, value: V, _: &[Conversion]) -> Result<V, Malformed> {
        Ok(value)
    }

    /// False if [`Self::check`] accepts every value.
    fn has_checks(&self) -> bool {
        false
    }

    /// Decodes the records that a restored value holds as bytes, if their type can have changed
    /// unnoticed. Later, a failure would count as a panic of the job, and drop a record or a timer.
    fn check(&self, _: &K::View<'_>, _: &V) -> Result<(), Malformed> {
        Ok(())
    }
}

/// What the meta data of an object says about its entries.
#[derive(Default)]
pub(crate) struct LoadedMeta {
    /// For [`SnapshotMeta::convert`], which is called only if one of them changes anything.
    pub(crate) conversions: Vec<Conversion>,
    /// An earlier release did not save the fields of a type, so the next snapshot has to be full.
    pub(crate) lacks_fields: bool,
    /// As [`SnapshotMeta::save`] got it.
    pub(crate) has_gap: bool,
}

/// The format of an operator that saves only a value for each key.
pub(crate) struct NoMeta;

impl<K: Key, V> SnapshotMeta<K, V> for NoMeta {
    fn section(&self) -> &'static str {
        "keys"
    }

    fn has_wakes(&self) -> bool {
        false
    }
}

/// Takes a table's part of a snapshot object.
pub(crate) fn restore<K: Key, V: State>(
    table: &mut Table<K, V>,
    object: &SnapshotReader<'_>,
    section: &str,
    epoch: Epoch,
) -> Result<(), String> {
    if object.section(section).is_none() {
        return Err(OTHER_KIND.into());
    }
    table.restore_with(object, section, |_, value| Ok(value)).map_err(|error| error.to_string())?;
    table.restored(epoch);
    Ok(())
}

/// Begins a table's snapshot; at the end of the stream there is nothing to keep.
pub(crate) fn begin_table_snapshot<K: Key, V: State>(
    table: &mut Table<K, V>,
    snapshot: SnapshotOrder,
) -> SnapshotOutline {
    if snapshot.last {
        return SnapshotOutline::default();
    }
    table.begin_snapshot(snapshot.epoch, snapshot.base);
    SnapshotOutline { state: true, ..SnapshotOutline::default() }
}
