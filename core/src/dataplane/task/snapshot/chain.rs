//! The objects that make up the state of a task: to which of them the next snapshot adds, when the
//! last ones are merged, and when a snapshot is a full one.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::api::sink::ObjectRef;
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{
    SNAPSHOT_CHAIN_BYTES, SNAPSHOT_CHAIN_LARGE_MAX, SNAPSHOT_CHAIN_MAX, SNAPSHOT_CHAIN_SPARE,
    SNAPSHOT_MERGED_BYTES,
};
use crate::dataplane::flow::state::{LastObjects, Snapshot};
use crate::id::Epoch;
use crate::request::Blob;

/// A state is written as a whole if its changes have more than this percentage of its size.
const CHANGED_PERCENT: u64 = 50;

/// What decides when a task merges objects, and when it writes its whole state.
#[derive(Clone, Copy)]
struct ChainLimits {
    /// After this many objects, the last ones are merged, or the next snapshot is a full one.
    usual: usize,
    /// As [`CHANGED_PERCENT`].
    changed: u64,
}

/// The objects that together make up a state, oldest first.
#[derive(Clone, Default)]
pub(super) struct SnapshotChain {
    pub(super) objects: Vec<ObjectRef>,
    /// The digest of everything in the last object except its tables.
    pub(super) meta: u64,
}

/// The chain to which a snapshot adds an object. It is empty if the snapshot is a full one.
#[derive(Default)]
pub(super) struct BaseChain {
    /// The object has what has changed since this epoch.
    pub(super) base: Option<Epoch>,
    /// The epoch may be forgotten while the snapshot is being written, so this is a copy.
    pub(super) chain: SnapshotChain,
    /// The chain has too many objects.
    is_long: bool,
    /// A new version of the job may be reading the chain, and would have to begin again.
    puts_off: bool,
}

/// The chains to which later snapshots can add.
pub(super) struct SnapshotChains {
    epochs: BTreeMap<Epoch, SnapshotChain>,
    /// Those of the last snapshot, if they may be merged.
    last: LastObjects,
    limits: ChainLimits,
    /// A seeded bug.
    forgets_merged: bool,
}

impl SnapshotChains {
    pub(super) fn new<F: Faults>() -> Self {
        let usual = F::choose(Rare::SnapshotChain, SNAPSHOT_CHAIN_MAX, &[1, 2]);
        let usual = ChainLimits { usual, changed: CHANGED_PERCENT };
        // In a simulator, a single change has about as many bytes as the whole state. With the
        // usual limits it would seldom be merged.
        let merges = ChainLimits { usual: 3, changed: 100_000 };
        Self {
            epochs: BTreeMap::new(),
            last: LastObjects::default(),
            limits: F::choose(Rare::LargeState, usual, &[merges]),
            forgets_merged: F::has(Fault::ForgetMergedChanges),
        }
    }

    /// The task continues from this epoch with operators that have read these objects. `last` has
    /// the contents of the last ones.
    pub(super) fn read_ahead(&mut self, epoch: Epoch, chain: SnapshotChain, last: LastObjects) {
        if self.changes_little(&chain.objects, 0) {
            self.last = last;
        }
        self.epochs.insert(epoch, chain);
    }

    /// The task has read this object of the epoch from which it continues.
    pub(super) fn on_restored(
        &mut self,
        epoch: Epoch,
        object: ObjectRef,
        meta: u64,
        content: impl FnOnce() -> Blob,
    ) {
        let chain = self.epochs.entry(epoch).or_default();
        chain.objects.push(object);
        chain.meta = meta;
        keep_contents(&mut self.last, &chain.objects, self.limits.changed, content);
    }

    /// The next snapshot has to be a full one.
    pub(super) fn clear(&mut self) {
        self.epochs.clear();
        self.last.clear();
    }

    /// Bytes of memory for the contents of objects.
    pub(super) const fn allocated(&self) -> usize {
        self.last.bytes()
    }

    /// Adds the object of a snapshot to its chain, and returns the content to store under this
    /// name. If the chain has become long, the object replaces the small ones before it.
    pub(super) fn add(&mut self, name: &str, object: Snapshot, growing: &mut BaseChain) -> Blob {
        let object = self.merge_last_objects(object, growing);
        let objects = &mut growing.chain.objects;
        let len = object.bytes.len() as u64;
        objects.push(ObjectRef { name: name.into(), len, crc: object.crc });
        // A copy, because the buffer may have the size of a full snapshot, and is used again.
        keep_contents(&mut self.last, objects, self.limits.changed, || object.bytes.clone().into());
        object.bytes.into()
    }

    /// The object, or one that also has what the last ones of the chain have. These are taken out.
    fn merge_last_objects(&mut self, object: Snapshot, growing: &mut BaseChain) -> Snapshot {
        let objects = &mut growing.chain.objects;
        let (count, len) = (self.last.count(objects), object.bytes.len());
        // The oldest contents would be forgotten, and their objects never merged.
        let is_full = self.last.bytes() + len > SNAPSHOT_MERGED_BYTES;
        let is_due = growing.is_long || is_full && !growing.puts_off;
        // The task does nothing else while it copies them.
        let is_small = len <= SNAPSHOT_MERGED_BYTES;
        if count == 0 || !is_due || !is_small || !self.changes_little(objects, len as u64) {
            return object;
        }
        let merged = self.last.merge(count, &object.bytes);
        // If they do not fit together, a full snapshot follows when the chain is too long.
        self.last.clear();
        let Some(merged) = merged else { return object };
        objects.truncate(objects.len() - count);
        if self.forgets_merged { object } else { merged }
    }

    /// The snapshot of this epoch was written.
    pub(super) fn insert(&mut self, epoch: Epoch, chain: SnapshotChain) {
        self.epochs.insert(epoch, chain);
    }

    /// This epoch has committed. Earlier ones cannot become a base any more.
    pub(super) fn on_committed(&mut self, epoch: Epoch) {
        self.epochs.retain(|other, _| *other >= epoch);
    }

    /// The chain to which the next snapshot adds an object. `previous` is the epoch of the last
    /// snapshot, and `committed` the last committed epoch. `puts_off` is true if a full snapshot
    /// has to wait. The state takes `memory` bytes.
    pub(super) fn next(
        &self,
        previous: Epoch,
        committed: Option<Epoch>,
        puts_off: bool,
        memory: usize,
    ) -> BaseChain {
        let Some((base, chain)) = self.base(previous, committed) else {
            return BaseChain::default();
        };
        let spare = if puts_off { SNAPSHOT_CHAIN_SPARE } else { 0 };
        let is_long = is_complete(&chain.objects, self.limits.usual, spare);
        if is_long && (has_shrunk(&chain.objects, memory) || !self.can_shorten(&chain.objects)) {
            return BaseChain::default();
        }
        BaseChain { base: Some(base), chain: chain.clone(), is_long, puts_off }
    }

    /// True if merging makes this chain so much shorter that it does not have to be done in each
    /// epoch.
    fn can_shorten(&self, objects: &[ObjectRef]) -> bool {
        let count = self.last.count(objects);
        count > 0 && count * 3 >= self.limits.usual && self.changes_little(objects, 0)
    }

    fn changes_little(&self, objects: &[ObjectRef], more: u64) -> bool {
        changes_little(objects, more, self.limits.changed)
    }

    /// The epoch on which the next snapshot can build, and its chain.
    ///
    /// The epochs behind a full snapshot start while it is being stored. If they built on the last
    /// committed epoch, each of them would need a full snapshot, too. So each snapshot adds to the
    /// one before. `ALGORITHM.md` of the checkpoints says why this is right also if the epoch
    /// before is given up.
    fn base(&self, previous: Epoch, committed: Option<Epoch>) -> Option<(Epoch, &SnapshotChain)> {
        let mut epochs = [previous].into_iter().chain(committed);
        epochs.find_map(|epoch| Some((epoch, self.epochs.get(&epoch)?)))
    }
}

/// Keeps the content of the last of these objects, if the changes have at most this percentage of
/// the size of the full snapshot.
fn keep_contents(
    last: &mut LastObjects,
    chain: &[ObjectRef],
    percent: u64,
    content: impl FnOnce() -> Blob,
) {
    match chain {
        [_, .., object] if changes_little(chain, 0, percent) => {
            last.push(&object.name, object.len as usize, content);
        }
        // The only object has the whole state, or a full snapshot will follow.
        _ => last.clear(),
    }
}

fn bytes(objects: &[ObjectRef]) -> u64 {
    objects.iter().map(|object| object.len).sum()
}

/// True if the objects behind the full snapshot, and this many bytes more, have at most this
/// percentage of its size.
fn changes_little(objects: &[ObjectRef], more: u64, percent: u64) -> bool {
    let Some((whole, changes)) = objects.split_first() else { return false };
    (bytes(changes) + more) * 100 <= whole.len * percent
}

/// True if most of the state was removed after its full snapshot. That changes few bytes, because a
/// key that is gone has no value. But a task that is restored would have to read all of them.
fn has_shrunk(objects: &[ObjectRef], memory: usize) -> bool {
    objects.first().is_some_and(|whole| whole.len / 2 > memory as u64)
}

/// True if a full snapshot has to follow these objects, of which usually `usual` form a chain. The
/// last `spare` objects do not count, so the full snapshot is put off by as many.
fn is_complete(objects: &[ObjectRef], usual: usize, spare: usize) -> bool {
    let Some(whole) = objects.first() else { return true };
    let counted = &objects[..objects.len().saturating_sub(spare)];
    let is_little = changes_little(counted, 0, CHANGED_PERCENT);
    let large = if is_little { whole.len / SNAPSHOT_CHAIN_BYTES } else { 0 };
    let most = large.min(SNAPSHOT_CHAIN_LARGE_MAX as u64) as usize;
    counted.len() >= most.max(usual)
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;
    use crate::common::fault::NoFaults;
    use crate::dataplane::flow::state::SnapshotWriter;

    const MIB: u64 = 1 << 20;

    fn object(len: u64) -> ObjectRef {
        ObjectRef { name: String::new(), len, crc: 0 }
    }

    #[test]
    fn a_large_state_that_changes_little_is_seldom_written_as_a_whole() {
        let longest = |whole, change| {
            let mut objects = Vec::from([object(whole)]);
            while !is_complete(&objects, SNAPSHOT_CHAIN_MAX, 0) {
                objects.push(object(change));
            }
            objects.len()
        };
        assert!(is_complete(&[], SNAPSHOT_CHAIN_MAX, 4), "a chain begins with a full snapshot");
        assert_eq!(longest(10 * MIB, 1), SNAPSHOT_CHAIN_MAX);
        assert_eq!(longest(512 * MIB, MIB), 32);
        assert_eq!(longest(4_096 * MIB, MIB), SNAPSHOT_CHAIN_LARGE_MAX);
        assert_eq!(longest(512 * MIB, 100 * MIB), SNAPSHOT_CHAIN_MAX, "it changes much");
        // Only with the last object, more than half of the state has changed.
        let mut chain = Vec::from([object(512 * MIB)]);
        chain.extend((0..20).map(|_| object(10 * MIB)).chain([object(100 * MIB)]));
        assert!(is_complete(&chain, SNAPSHOT_CHAIN_MAX, 0));
        assert!(!is_complete(&chain, SNAPSHOT_CHAIN_MAX, 1), "the full snapshot is put off");
    }

    #[test]
    fn a_large_object_is_not_merged() {
        let snapshot = |bytes: usize| {
            let mut writer = SnapshotWriter::default();
            writer.set_meta(&alloc::vec![0; bytes]);
            writer.finish()
        };
        let names = |bytes: usize| {
            let mut chains = SnapshotChains::new::<NoFaults>();
            let before = snapshot(1);
            let (name, len) = (String::from("before"), before.bytes.len() as u64);
            chains.on_restored(Epoch(1), object(512 * MIB), 0, Blob::default);
            let last = ObjectRef { name, len, crc: before.crc };
            chains.on_restored(Epoch(1), last, 0, || before.bytes.into());
            let chain = chains.epochs[&Epoch(1)].clone();
            let mut growing = BaseChain { chain, is_long: true, ..BaseChain::default() };
            chains.add("next", snapshot(bytes), &mut growing);
            let objects = growing.chain.objects.into_iter();
            objects.map(|object| object.name).collect::<Vec<_>>()
        };
        assert_eq!(names(1), ["", "next"]);
        assert_eq!(names(SNAPSHOT_MERGED_BYTES), ["", "before", "next"]);
    }

    #[test]
    fn a_snapshot_builds_on_the_one_before_although_that_has_not_committed() {
        let base = |previous, committed| {
            let mut chains = SnapshotChains::new::<NoFaults>();
            for epoch in [1, 3] {
                chains.insert(Epoch(epoch), SnapshotChain { objects: [object(1)].into(), meta: 0 });
            }
            chains.next(Epoch(previous), Some(Epoch(committed)), false, 0).base
        };
        assert_eq!(base(3, 1), Some(Epoch(3)));
        // The task has passed the barrier of epoch 4 without storing its state.
        assert_eq!(base(4, 1), Some(Epoch(1)));
        assert_eq!(base(4, 4), None);
    }
}
