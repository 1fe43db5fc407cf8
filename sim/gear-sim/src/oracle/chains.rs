//! Counts how often tasks have saved their state in rare ways, to show that simulations reach them.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::dataplane::checkpoint::TaskKey;
use gear_core::dataplane::flow::state::lsm::is_sst_file;
use gear_core::id::Epoch;
use gear_core::protocol::message::ObjectRef;

/// The rare state in which one object has replaced the last ones of a task.
const MERGED: &str = "a task merged the last changes of its state";
/// The rare state in which a record names an object of an epoch that has not committed.
const GIVEN_UP: &str = "a state was built on an epoch that was given up";
/// The rare state in which a chain is a manifest with its SST files.
const IN_LSM: &str = "a task kept its state in an LSM tree";

/// The objects in which tasks have saved their state, according to a commit log.
#[derive(Clone, Debug, Default)]
pub(super) struct Chains {
    /// Those of each task in the last record.
    last: BTreeMap<TaskKey, Chain>,
    committed: BTreeSet<Epoch>,
    /// How often each rare state was reached.
    rare: BTreeMap<&'static str, u64>,
}

/// The objects of a task.
#[derive(Clone, Debug, Default)]
struct Chain {
    objects: Vec<ObjectRef>,
    /// One of them is of an epoch that was given up.
    has_given_up: bool,
}

impl Chains {
    /// An epoch has committed, in which a task has saved its state in these objects.
    pub(super) fn commits(&mut self, epoch: Epoch, task: TaskKey, objects: Vec<ObjectRef>) {
        self.committed.insert(epoch);
        let before = self.last.remove(&task).unwrap_or_default();
        if objects.first().is_some_and(|object| is_sst_file(&object.name)) {
            *self.rare.entry(IN_LSM).or_default() += 1;
            return;
        }
        // A full snapshot would be the only object.
        let shorter = 2..before.objects.len();
        if shorter.contains(&objects.len()) && objects[0] == before.objects[0] {
            *self.rare.entry(MERGED).or_default() += 1;
        }
        // An epoch that was given up never commits later, so only new objects are looked at.
        let (had_given_up, new) = match objects.strip_prefix(before.objects.as_slice()) {
            Some(new) => (before.has_given_up, new),
            None => (false, objects.as_slice()),
        };
        // An app that has started from a savepoint has objects of another log.
        let is_own = |epoch: &Epoch| self.committed.first().is_some_and(|first| first < epoch);
        let mut epochs = new.iter().filter_map(epoch_of).filter(is_own);
        let has_given_up = had_given_up || epochs.any(|epoch| !self.committed.contains(&epoch));
        if has_given_up {
            *self.rare.entry(GIVEN_UP).or_default() += 1;
        }
        self.last.insert(task, Chain { objects, has_given_up });
    }

    /// How often each rare state was reached.
    pub(super) const fn rare(&self) -> &BTreeMap<&'static str, u64> {
        &self.rare
    }
}

/// The epoch for which a task has written an object.
fn epoch_of(object: &ObjectRef) -> Option<Epoch> {
    let (_, epoch) = object.name.rsplit_once("-e")?;
    epoch.parse().ok().map(Epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_chains_and_objects_of_other_epochs_are_counted() {
        let task = TaskKey { uid: "sum-e1".into(), index: 0, parallelism: 1 };
        let mut chains = Chains::default();
        let mut commits = |epoch: u64, objects: &[u64]| {
            let name = |epoch: &u64| format!("state/sum-e1-0/t0000000001-a1-e{epoch:010}");
            let object = |epoch| ObjectRef { name: name(epoch), len: 1, crc: 0 };
            chains.commits(Epoch(epoch), task.clone(), objects.iter().map(object).collect());
            let count = |state: &str| chains.rare().get(state).copied().unwrap_or_default();
            (count(MERGED), count(GIVEN_UP))
        };
        assert_eq!(commits(4, &[2]), (0, 0), "epoch 2 belongs to another log");
        assert_eq!(commits(5, &[2, 5]), (0, 0));
        assert_eq!(commits(7, &[2, 5, 6, 7]), (0, 1));
        assert_eq!(commits(8, &[2, 5, 6, 7, 8]), (0, 2), "it still is");
        assert_eq!(commits(9, &[2, 9]), (1, 2));
        assert_eq!(commits(10, &[10]), (1, 2), "it is a full snapshot");
    }
}
