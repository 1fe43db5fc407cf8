//! The rules of the commit log. Epochs rise one by one, unless some are cancelled. The objects of
//! the last record exist. A record of a fenced term does not count.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::dataplane::checkpoint::record::{FOLDER, number_of};
use gear_core::dataplane::checkpoint::retention::QUARANTINE;
use gear_core::dataplane::checkpoint::{EpochRecord, QuarantineIndex, Record};
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::flow::logic::source::{as_given, claim_of, is_in_any_order};
use gear_core::dataplane::task::decode_quarantine;
use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::id::{AppTerm, Epoch, LogNumber};
use gear_core::protocol::message::{ObjectRef, Partition};

use super::at_most_once::Claims;
use super::attempts::Attempts;
use super::chains::Chains;
use super::marks::Readers;
use super::quarantine::Deleted;
use super::watermarks;
use crate::cluster::TaskLook;
use crate::direct::Store;

/// How far a commit log has come. Void records do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The highest term of a record.
    pub term: AppTerm,
    /// The number of committed epochs.
    pub epochs: u64,
    /// True if the app has stopped with the last epoch.
    pub stopped: bool,
    /// The last epoch of which all output is visible, according to the log.
    pub closed: Epoch,
    /// How often the log has said which tasks are about to run.
    pub attempts: u64,
    /// With how many epochs the numbers of tasks have changed.
    pub shapes: usize,
}

/// What the oracle has seen of the commit log.
#[derive(Clone, Debug, Default)]
pub struct Commits {
    /// Epochs may be skipped, because some are cancelled.
    gaps: bool,
    /// No operator of the job holds a watermark back.
    pub(crate) passes_watermarks_on: bool,
    term: AppTerm,
    last: Epoch,
    epochs: u64,
    /// The number of epochs that were skipped: a later one was committed instead.
    given_up: u64,
    /// Records with lower numbers do not count.
    floor: LogNumber,
    /// How far the partitions of the sources were read, according to the last record.
    partitions: Vec<Partition>,
    /// True once an epoch has committed in which a source was read in any order.
    pub(crate) has_second_pass: bool,
    /// The last epoch of which all output is visible, according to the log.
    closed: Epoch,
    /// The app has stopped with the last epoch.
    stopped: bool,
    /// How often the log has said which tasks are about to run.
    announced: u64,
    /// The objects of the last record.
    live: BTreeMap<String, Live>,
    /// The objects with quarantined records, of all epochs, each with the processor that wrote it.
    quarantine: BTreeMap<String, String>,
    /// The objects that were written into its folder, and that no epoch has held yet.
    unnamed: BTreeSet<String>,
    /// How many records each processor has refused, according to the last record.
    refused: BTreeMap<String, u64>,
    /// Which of them are still in the quarantine, according to the last record.
    aside: QuarantineIndex,
    /// The records that an operator has deleted from the quarantine.
    pub deleted: Deleted,
    /// What the attempts of tasks have committed, and from which epochs they started.
    attempts: Attempts,
    /// The objects in which the tasks have saved their state.
    chains: Chains,

    /// What a job that runs at most once may have skipped.
    claims: Claims,
    /// Which apps have read which part of the input.
    readers: Readers,
    /// The number of tasks of each processor, for epochs that differ in it from the one before.
    parallelism: BTreeMap<Epoch, BTreeMap<String, u32>>,
}

/// An object that the last record names.
#[derive(Clone, Copy, Debug)]
struct Live {
    /// Its length and its checksum.
    content: (u64, u32),
    /// The epoch of that record.
    epoch: Epoch,
}

impl Commits {
    /// Like [`Self::default`], for an app that may skip epochs while it runs.
    #[must_use]
    pub(crate) fn with_gaps() -> Self {
        Self { gaps: true, ..Self::default() }
    }

    /// The same for an app whose log begins with this epoch, because it starts from a savepoint.
    #[must_use]
    pub(crate) fn beginning_with(epoch: Epoch) -> Self {
        Self { last: Epoch(epoch.0.saturating_sub(1)), ..Self::with_gaps() }
    }

    /// The store has carried out a request. Judges its effect on the log.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn observe(
        &mut self,
        request: &StoreRequest,
        reply: &StoreReply,
        store: &Store,
    ) -> Result<(), String> {
        match request {
            StoreRequest::Create { name, bytes }
                if name.starts_with(FOLDER) && *reply == StoreReply::Done =>
            {
                let record = Record::decode(bytes);
                let number = number_of(name).ok_or_else(|| format!("{name} has no number"))?;
                self.record(number, record.map_err(|error| format!("{name}: {error}"))?, store)
            }
            StoreRequest::Put { name, bytes }
                if self.live.get(name).is_some_and(|live| live.content != described(bytes)) =>
            {
                Err(format!("{name} has other content now, but the last epoch needs it"))
            }
            StoreRequest::Put { name, .. }
                if name.starts_with(QUARANTINE) && !self.quarantine.contains_key(name) =>
            {
                self.unnamed.insert(name.clone());
                Ok(())
            }
            StoreRequest::Copy { to, .. } => match (reply, self.live.get(to)) {
                (StoreReply::Copied { len, crc }, Some(live)) if live.content != (*len, *crc) => {
                    Err(format!("{to} has other content now, but the last epoch needs it"))
                }
                _ => Ok(()),
            },
            StoreRequest::Delete { name } if self.live.contains_key(name) => {
                Err(format!("{name} was deleted, but the last epoch needs it"))
            }
            StoreRequest::Delete { name }
                if self.quarantine.contains_key(name) && self.aside.holds(name) =>
            {
                Err(format!("{name} was deleted, but holds quarantined records"))
            }
            _ => Ok(()),
        }
    }

    fn record(&mut self, number: LogNumber, record: Record, store: &Store) -> Result<(), String> {
        if number < self.floor || record.term() < self.term {
            // The record is void: its app master was fenced meanwhile, or its number had been
            // freed.
            return Ok(());
        }
        self.term = record.term();
        let record = match record {
            Record::Epoch(record) => record,
            Record::Closed(closed) => {
                self.closed = closed.epoch;
                return Ok(());
            }
            Record::Attempt(_) => {
                self.announced += 1;
                return Ok(());
            }
            Record::Fence(_) => return Ok(()),
        };
        // Where regions of a running app roll back, the open epochs are cancelled and their numbers
        // skipped. A second pass does the same. Only a position says that there was one.
        let mut partitions = record.tasks.values().flat_map(|task| &task.partitions);
        let has_gaps = self.gaps
            || self.last == Epoch(0)
                && partitions.any(|it| it.position.is_none() || is_in_any_order(it));
        let follows = record.epoch == self.last.next() || has_gaps && record.epoch > self.last;
        if !follows {
            return Err(format!("{} was committed after {}", record.epoch, self.last));
        }
        self.given_up += record.epoch.0 - self.last.next().0;
        self.last = record.epoch;
        self.stopped = record.stopped;
        self.floor = self.floor.max(record.floor);
        self.epochs += 1;
        let quarantine = record.tasks.values().flat_map(|snapshot| &snapshot.quarantine);
        for object in record.objects().chain(quarantine) {
            self.names(record.epoch, object, store)?;
        }
        self.live.retain(|_, live| live.epoch == record.epoch);
        let mut refused: BTreeMap<String, u64> = BTreeMap::new();
        let mut new = Vec::new();
        for (key, snapshot) in &record.tasks {
            if snapshot.quarantined > 0 {
                *refused.entry(key.uid.clone()).or_default() += snapshot.quarantined;
            }
            for object in &snapshot.quarantine {
                if !record.aside.holds(&object.name) {
                    return Err(format!(
                        "{} names {}, which is not in its quarantine",
                        record.epoch, object.name
                    ));
                }
                let known = self.quarantine.insert(object.name.clone(), key.uid.clone());
                if known.is_none() {
                    new.push(object.name.clone());
                }
            }
        }
        new.extend(self.merged(&record, store)?);
        self.keeps(&record)?;
        if self.passes_watermarks_on {
            watermarks::judge(&record)?;
        }
        self.leave(&record, &new, &refused, store)?;
        self.refused = refused;
        self.aside = record.aside;
        let numbers = record.tasks.keys().map(|key| (key.uid.clone(), key.parallelism)).collect();
        if self.parallelism.values().next_back() != Some(&numbers) {
            self.parallelism.insert(record.epoch, numbers);
        }
        self.partitions.clear();
        for (key, snapshot) in record.tasks {
            let task = (key.uid.clone(), key.index);
            if !snapshot.partitions.is_empty() {
                let claimed = snapshot.partitions.iter().map(|it| (it.name.clone(), claim_of(it)));
                self.claims.commits(task.clone(), record.epoch, claimed);
            }
            self.has_second_pass |= snapshot.partitions.iter().any(is_in_any_order);
            for partition in snapshot.partitions.into_iter().map(as_given) {
                self.readers.commits(record.term, &key.uid, &partition);
                self.partitions.push(partition);
            }
            self.chains.commits(record.epoch, key, snapshot.chain);
            // A finished task has the same snapshot in every attempt.
            if !snapshot.finished {
                self.attempts.commits(task, snapshot.attempt, record.epoch)?;
            }
        }
        Ok(())
    }

    /// The record of an epoch names an object, which must be in the store. An object that the
    /// record before names is still there: to delete or to change it breaks a rule of
    /// [`Self::observe`].
    fn names(&mut self, epoch: Epoch, object: &ObjectRef, store: &Store) -> Result<(), String> {
        let ObjectRef { name, len, crc } = object;
        let content = (*len, *crc);
        if let Some(live) = self.live.get_mut(name).filter(|live| live.content == content) {
            live.epoch = epoch;
            return Ok(());
        }
        match store.get(name).map(described) {
            None => Err(format!("{epoch} names {name}, which is missing")),
            Some(found) if found != content => Err(format!("{epoch} names a different {name}")),
            Some(_) => {
                self.live.insert(name.clone(), Live { content, epoch });
                Ok(())
            }
        }
    }

    /// The object that enters the quarantine although no task names it. It must have exactly the
    /// records of those that leave.
    fn merged(&mut self, record: &EpochRecord, store: &Store) -> Result<Option<String>, String> {
        let EpochRecord { aside, epoch, .. } = record;
        let held = self.unnamed.extract_if(.., |name| aside.holds(name));
        let mut merged: Vec<_> = held.filter(|name| !self.quarantine.contains_key(name)).collect();
        let Some(name) = merged.pop() else { return Ok(None) };
        let (mut records, mut processor) = (Vec::new(), None);
        for left in aside.taken_out(*epoch) {
            records.extend(records_in(&left, store)?);
            processor = self.quarantine.get(&left).cloned();
        }
        let is_right = merged.is_empty() && records == records_in(&name, store)?;
        let Some(processor) = processor.filter(|_| is_right) else {
            return Err(format!("{epoch} holds {name}, which differs from the objects that leave"));
        };
        self.quarantine.insert(name.clone(), processor);
        Ok(Some(name))
    }

    /// An object stays in the quarantine until a record says that it leaves.
    fn keeps(&self, record: &EpochRecord) -> Result<(), String> {
        let EpochRecord { aside, epoch, .. } = record;
        let is_lost = |name: &&String| {
            self.aside.holds(name) && !aside.holds(name) && aside.left(name) != Some(*epoch)
        };
        match self.quarantine.keys().find(is_lost) {
            Some(name) => Err(format!("{epoch} has forgotten {name}, which was in the quarantine")),
            None => Ok(()),
        }
    }

    /// Finds out which quarantined records an operator has deleted with this epoch.
    ///
    /// The log does not have the results of replays, but `refused` counts a record only the first
    /// time. So if the `new` objects hold more records than were refused since the last epoch, the
    /// others have returned from the objects that have left.
    fn leave(
        &mut self,
        record: &EpochRecord,
        new: &[String],
        refused: &BTreeMap<String, u64>,
        store: &Store,
    ) -> Result<(), String> {
        if !self.deleted.is_chosen() {
            return Ok(());
        }
        let mut left: BTreeMap<String, Vec<Quarantined>> = BTreeMap::new();
        for name in record.aside.taken_out(record.epoch) {
            let Some(processor) = self.quarantine.get(&name) else { continue };
            left.entry(processor.clone()).or_default().extend(records_in(&name, store)?);
        }
        for (processor, records) in left {
            let is_its = |name: &&String| self.quarantine.get(*name) == Some(&processor);
            let mut entered = 0_u64;
            for name in new.iter().filter(is_its) {
                entered += records_in(name, store)?.len() as u64;
            }
            let count = |of: &BTreeMap<String, u64>| of.get(&processor).copied().unwrap_or(0);
            let fresh = count(refused).saturating_sub(count(&self.refused));
            self.deleted.left(&processor, records, entered.saturating_sub(fresh))?;
        }
        Ok(())
    }

    /// A task of the app runs. Judges its attempt.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn runs(&mut self, look: TaskLook) -> Result<(), String> {
        let task = (look.uid, look.task.index);
        self.claims.begins(&task, look.restored);
        self.attempts.begins(task, look.attempt, look.restored)
    }

    /// An operator was told that processors have these numbers of tasks since this epoch.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn scaled(&self, epoch: Epoch, tasks: &BTreeMap<String, u32>) -> Result<(), String> {
        let logged = self.parallelism.range(..=epoch).next_back().map(|(_, numbers)| numbers);
        if epoch > self.last || logged != Some(tasks) {
            return Err(format!(
                "an operator was told that {epoch} has the parallelism {tasks:?}; the log says \
                 {logged:?}"
            ));
        }
        Ok(())
    }

    /// True if a task has begun more than once.
    #[cfg(test)]
    pub(crate) fn has_restarted(&self) -> bool {
        self.attempts.has_restarted()
    }

    /// What a job that runs at most once may have skipped.
    #[must_use]
    pub const fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Which apps have read which part of the input.
    #[must_use]
    pub const fn readers(&self) -> &Readers {
        &self.readers
    }

    /// The highest term of a record that counts.
    #[must_use]
    pub const fn term(&self) -> AppTerm {
        self.term
    }

    /// How far the log has come.
    #[must_use]
    pub fn progress(&self) -> Progress {
        let Self { term, epochs, stopped, closed, announced, .. } = *self;
        let shapes = self.parallelism.len();
        Progress { term, epochs, stopped, closed, attempts: announced, shapes }
    }

    /// The last committed epoch.
    #[must_use]
    pub const fn last(&self) -> Epoch {
        self.last
    }

    /// How far the partitions of the sources were read, according to the last committed epoch.
    #[must_use]
    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// How far a source had read a partition, according to the last committed epoch.
    #[must_use]
    pub fn position(&self, source: &str, partition: &str) -> Option<&[u8]> {
        self.readers.position(source, partition)
    }

    /// True if the log says that all output of the last epoch is visible.
    #[must_use]
    pub(crate) fn is_closed(&self) -> bool {
        self.last > Epoch(0) && self.closed == self.last
    }

    /// The number of committed epochs.
    #[must_use]
    pub const fn epochs(&self) -> u64 {
        self.epochs
    }

    /// The number of skipped epochs, of which a later one was committed instead.
    #[must_use]
    pub(crate) const fn given_up(&self) -> u64 {
        self.given_up
    }

    /// How often tasks have saved their state in each of the rare ways.
    #[must_use]
    pub const fn rare(&self) -> &BTreeMap<&'static str, u64> {
        self.chains.rare()
    }

    /// All records that operators have refused as of the last epoch, each with its operator: those
    /// in the quarantine, and those that were deleted.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn quarantined(&self, store: &Store) -> Result<Vec<(String, Vec<u8>)>, String> {
        let entries = self.quarantine_entries(store)?;
        let refused = entries.into_iter().filter(|entry| !entry.is_late());
        Ok(refused.map(|entry| (entry.operator, entry.bytes)).collect())
    }

    /// As [`Self::quarantined`], with late records, and with the type and the context of each one.
    ///
    /// # Errors
    /// If they cannot be read.
    pub(crate) fn quarantine_entries(&self, store: &Store) -> Result<Vec<Quarantined>, String> {
        let mut found = self.deleted.records().to_vec();
        for name in self.quarantine.keys().filter(|name| self.aside.holds(name)) {
            found.extend(records_in(name, store)?);
        }
        Ok(found)
    }
}

/// The records in an object of the quarantine.
fn records_in(name: &str, store: &Store) -> Result<Vec<Quarantined>, String> {
    let bytes = store.get(name).ok_or_else(|| format!("{name} is gone"))?;
    decode_quarantine(bytes).map_err(|error| format!("{name} {error}"))
}

/// The length and the checksum of an object.
fn described(bytes: &[u8]) -> (u64, u32) {
    (bytes.len() as u64, crc32c::crc32c(bytes))
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::record::{ClosedRecord, object_name};
    use gear_core::dataplane::checkpoint::{Identity, TaskKey};
    use gear_core::dataplane::task::{QuarantineGroup, encode_quarantine};
    use gear_core::protocol::message::TaskSnapshot;

    use super::*;

    fn commit(epoch: u64, term: u64, object: Option<&str>) -> StoreRequest {
        let chain =
            object.map(|name| ObjectRef { name: name.into(), len: 1, crc: crc32c::crc32c(b"x") });
        let snapshot =
            TaskSnapshot { chain: chain.into_iter().collect(), ..TaskSnapshot::default() };
        let key = TaskKey { uid: "x".into(), index: 0, parallelism: 1 };
        let record = EpochRecord {
            epoch: Epoch(epoch),
            term: AppTerm(term),
            tasks: [(key, snapshot)].into(),
            ..EpochRecord::default()
        };
        let bytes = Record::Epoch(record).encode();
        StoreRequest::Create {
            name: object_name(LogNumber(epoch * 10 + term)),
            bytes: bytes.into(),
        }
    }

    #[test]
    fn what_was_put_aside_is_deleted_only_once_it_has_left() {
        let name = "quarantine/x-0/t0000000001-a1-e0000000001";
        let mut store = Store::default();
        store.perform(&StoreRequest::Put { name: name.into(), bytes: b"x".to_vec().into() });
        let commit = |epoch: u64, left: bool| {
            let object = ObjectRef { name: name.into(), len: 1, crc: crc32c::crc32c(b"x") };
            let mut record = EpochRecord { epoch: Epoch(epoch), ..EpochRecord::default() };
            record.aside.put(name);
            if left {
                record.aside.take_out(name, Epoch(epoch));
            } else {
                let snapshot = TaskSnapshot { quarantine: vec![object], ..TaskSnapshot::default() };
                let key = TaskKey { uid: "x".into(), index: 0, parallelism: 1 };
                record.tasks.insert(key, snapshot);
            }
            let bytes = Record::Epoch(record).encode();
            StoreRequest::Create { name: object_name(LogNumber(epoch)), bytes: bytes.into() }
        };
        // The record of an epoch that knows nothing of the object.
        let forget = |epoch: u64| {
            let record = EpochRecord { epoch: Epoch(epoch), ..EpochRecord::default() };
            let bytes = Record::Epoch(record).encode().into();
            StoreRequest::Create { name: object_name(LogNumber(epoch)), bytes }
        };
        let done = StoreReply::Done;
        let mut commits = Commits::default();
        let delete = StoreRequest::Delete { name: name.into() };
        assert_eq!(commits.observe(&commit(1, false), &done, &store), Ok(()));
        let mut early = commits.clone();
        early.live.clear();
        assert!(early.observe(&delete, &done, &store).is_err());
        let judged = early.observe(&forget(2), &done, &store);
        assert!(judged.is_err_and(|rule| rule.contains("has forgotten")));
        assert_eq!(commits.observe(&commit(2, true), &done, &store), Ok(()));
        assert_eq!(commits.observe(&delete, &done, &store), Ok(()));
        assert_eq!(commits.quarantined(&store), Ok(Vec::new()));
        assert_eq!(commits.observe(&forget(3), &done, &store), Ok(()));
        assert_eq!(commits.observe(&delete, &done, &store), Ok(()), "a request may come twice");
    }

    #[test]
    fn what_an_operator_has_deleted_was_refused_all_the_same() {
        let name = |epoch: u64| format!("quarantine/x-0/t0000000001-a1-e{epoch:010}");
        let refused = |operator: &str, byte| Quarantined {
            operator: operator.into(),
            bytes: vec![byte],
            ..Quarantined::default()
        };
        let [one, same, other] = [refused("op", 7), refused("op", 8), refused("other", 7)];
        let mut store = Store::default();
        // The only object of the quarantine leaves with this epoch, and a new one has `records`.
        let mut commit = |epoch: u64, records: &[Quarantined], quarantined: u64| {
            let bytes = encode_quarantine(records);
            let (len, crc) = described(&bytes);
            let object = ObjectRef { name: name(epoch), len, crc };
            store.perform(&StoreRequest::Put { name: name(epoch), bytes: bytes.into() });
            let mut record = EpochRecord { epoch: Epoch(epoch), ..EpochRecord::default() };
            (1..=epoch).for_each(|number| record.aside.put(&name(number)));
            (1..epoch).for_each(|number| record.aside.take_out(&name(number), Epoch(number + 1)));
            let quarantine = vec![object];
            let snapshot = TaskSnapshot { quarantine, quarantined, ..TaskSnapshot::default() };
            let key = TaskKey { uid: "x".into(), index: 0, parallelism: 1 };
            record.tasks.insert(key, snapshot);
            let bytes = Record::Epoch(record).encode().into();
            let request = StoreRequest::Create { name: object_name(LogNumber(epoch)), bytes };
            (request, store.clone())
        };
        let mut commits = Commits::default();
        commits.deleted.choose(QuarantineGroup::of(&one));
        let all = [one.clone(), other.clone()];
        let (first, store) = commit(1, &all, 2);
        assert_eq!(commits.observe(&first, &StoreReply::Done, &store), Ok(()));
        // Both were replayed and refused again, and another record was refused for the first time.
        let all = [one.clone(), other.clone(), same.clone()];
        let (replayed, store) = commit(2, &all, 3);
        assert_eq!(commits.observe(&replayed, &StoreReply::Done, &store), Ok(()));
        assert!(commits.deleted.records().is_empty());
        // The group was deleted. Meanwhile, an equal record was refused.
        let (deleted, store) = commit(3, &[other.clone(), one.clone()], 4);
        assert_eq!(commits.observe(&deleted, &StoreReply::Done, &store), Ok(()));
        assert_eq!(commits.deleted.records(), [one.clone(), same.clone()]);
        assert_eq!(commits.quarantine_entries(&store), Ok(vec![one.clone(), same, other, one]));
        let (wrong, store) = commit(4, &[], 4);
        let judged = commits.observe(&wrong, &StoreReply::Done, &store);
        assert!(judged.is_err_and(|rule| rule.contains("the operator meant 1")));
    }

    #[test]
    fn epochs_rise_one_by_one_and_void_ones_do_not_count() {
        let (store, mut commits) = (Store::default(), Commits::default());
        let done = StoreReply::Done;
        commits.observe(&commit(1, 2, None), &done, &store).unwrap();
        commits.observe(&commit(2, 1, None), &done, &store).unwrap();
        assert_eq!(commits.epochs(), 1);
        commits.observe(&commit(2, 2, None), &done, &store).unwrap();
        assert!(commits.observe(&commit(4, 2, None), &done, &store).is_err());
    }

    #[test]
    fn an_epoch_is_closed_until_the_next_one_commits() {
        let (store, mut commits) = (Store::default(), Commits::default());
        let done = StoreReply::Done;
        assert!(!commits.is_closed());
        commits.observe(&commit(1, 1, None), &done, &store).unwrap();
        assert!(!commits.is_closed());
        let closed =
            ClosedRecord { term: AppTerm(1), epoch: Epoch(1), identity: Identity::default() };
        let bytes = Record::Closed(closed).encode().into();
        let request = StoreRequest::Create { name: object_name(LogNumber(12)), bytes };
        commits.observe(&request, &done, &store).unwrap();
        assert!(commits.is_closed());
        commits.observe(&commit(2, 1, None), &done, &store).unwrap();
        assert!(!commits.is_closed());
    }

    #[test]
    fn objects_of_the_last_record_are_there_and_stay() {
        let (mut store, mut commits) = (Store::default(), Commits::default());
        let done = StoreReply::Done;
        let mut missing = commits.clone();
        assert!(missing.observe(&commit(1, 1, Some("a")), &done, &store).is_err());
        store.perform(&StoreRequest::Put { name: "a".into(), bytes: b"x".to_vec().into() });
        commits.observe(&commit(1, 1, Some("a")), &done, &store).unwrap();
        let delete = StoreRequest::Delete { name: "a".into() };
        assert!(commits.observe(&delete, &done, &store).is_err());
        let put =
            |bytes: &[u8]| StoreRequest::Put { name: "a".into(), bytes: bytes.to_vec().into() };
        commits.observe(&put(b"x"), &done, &store).expect("a request is repeated");
        assert!(commits.observe(&put(b"y"), &done, &store).is_err());
        let copy = StoreRequest::Copy { from: "b".into(), to: "a".into() };
        let (len, crc) = described(b"x");
        commits.observe(&copy, &StoreReply::Copied { len, crc }, &store).expect("it is the same");
        assert!(commits.observe(&copy, &StoreReply::Copied { len: 2, crc }, &store).is_err());
        commits.observe(&commit(2, 1, Some("a")), &done, &store).expect("it is still there");
        assert!(commits.observe(&delete, &done, &store).is_err(), "it is still needed");
        commits.observe(&commit(3, 1, None), &done, &store).unwrap();
        commits.observe(&delete, &done, &store).unwrap();
    }
}
