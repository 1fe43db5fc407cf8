//! Reads the committed state of an operator from the checkpoint store, and asks no task.
//!
//! It goes through the key groups, and reads the objects that the last record of the commit log
//! names. If the app has deleted one of them meanwhile, it continues with the newest record.

mod lsm;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use self::lsm::LsmLookup;
use crate::api::key::{groups_of_task, key_group, task_of_group};
use crate::api::sink::ObjectRef;
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::dataplane::checkpoint::history::{Records, settle};
use crate::dataplane::checkpoint::record::{EpochRecord, Record};
use crate::dataplane::checkpoint::retention::STATE;
use crate::dataplane::checkpoint::savepoint;
use crate::dataplane::flow::state::entries::{ChainObject, entries};
pub use crate::dataplane::flow::state::entries::{Entry, EntryLengths, Stored};
use crate::dataplane::flow::state::lsm::{is_lsm, is_sst_file};
use crate::id::Epoch;
use crate::request::{StoreReply, StoreRequest};

/// How often in a row it begins again because objects are gone. An app deletes them only an epoch
/// after it has replaced them, so one time is usual.
const RESTARTS_MAX: u32 = 8;
/// The most bytes of a task's snapshots, or of a key group in an LSM tree, that are held at once.
const CHAIN_BYTES_MAX: u64 = 1 << 30;
/// How many names of operators an error lists.
const NAMES_MAX: usize = 30;

/// Why state cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The commit log has no epoch.
    #[error(
        "no epoch has committed yet, so the job has saved no state: try again after the first one"
    )]
    NoEpoch,
    /// The savepoint does not exist.
    #[error("the app has no complete savepoint `{0}`: `gear-node savepoint ID` lists them")]
    NoSavepoint(String),
    /// The epoch has no keyed state under this name.
    #[error("{epoch} has no state by key for `{operator}`: {why}")]
    NoState {
        /// The epoch.
        epoch: Epoch,
        /// The name.
        operator: String,
        /// Why not, or what there is instead.
        why: String,
    },
    /// The entries of an object cannot be told apart.
    #[error(
        "the state of `{operator}` has the key type `{key}` and the value type `{value}`, of which \
         only the job can decode a part: derive `Record` for its types. State that an earlier \
         version of Gear has saved can be read after the job's next epoch"
    )]
    OwnEncoding {
        /// The operator.
        operator: String,
        /// What its keys consist of.
        key: String,
        /// What its values consist of.
        value: String,
    },
    /// A task's snapshots do not fit into memory.
    #[error("a task of `{0}` has more than 1 GiB of state that can only be read as a whole")]
    TooLarge(String),
    /// An object cannot be used.
    #[error("`{object}` in the checkpoint store cannot be read: {reason}")]
    Unreadable {
        /// The object.
        object: String,
        /// What is wrong.
        reason: String,
    },
}

/// What a [`Lookup`] needs next, or has found.
#[derive(Debug)]
pub enum LookupStep<'a> {
    /// Read the commit log, and call [`Lookup::log`].
    ReadLog,
    /// Perform this request, and call [`Lookup::answer`].
    Ask(StoreRequest),
    /// One key is wanted, which has this type: call [`Lookup::only`] with its hash.
    Hash(&'a Stored),
    /// A key group.
    Group(LookupGroup<'a>),
    /// All groups have been read.
    Done,
}

/// A key group of the operator.
#[derive(Clone, Copy, Debug)]
pub struct LookupGroup<'a> {
    /// The epoch whose state it is.
    pub epoch: Epoch,
    /// What its entries consist of.
    pub stored: &'a Stored,
    operator: &'a str,
    reading: &'a ChainRead,
    number: u32,
    key_groups: u32,
}

impl LookupGroup<'_> {
    /// Its entries.
    ///
    /// # Errors
    /// [`LookupError::OwnEncoding`] if `lengths` cannot read one of them.
    pub fn entries(&self, lengths: &dyn EntryLengths) -> Result<Vec<Entry>, LookupError> {
        if let Some(lsm) = &self.reading.lsm {
            return Ok(lsm.found.clone());
        }
        entries(&self.reading.objects, self.number, lengths).ok_or_else(|| {
            LookupError::OwnEncoding {
                operator: self.operator.into(),
                key: self.stored.key.clone(),
                value: self.stored.value.clone(),
            }
        })
    }

    /// False if the job hashes its keys in another way than `hash` does, which gets whether an
    /// entry is a timer, and its key. A key would then be looked for in the wrong group.
    pub fn is_hashed_by(
        &self,
        lengths: &dyn EntryLengths,
        hash: impl Fn(bool, &[u8]) -> Option<u64>,
    ) -> bool {
        let ChainRead { objects, lsm, .. } = self.reading;
        let found = lsm.iter().flat_map(|lsm| &lsm.found);
        let found = found.map(|entry| (self.number, entry.is_timer, entry.key.as_slice()));
        let mut keys = objects.iter().flat_map(|object| object.first_keys(lengths)).chain(found);
        keys.all(|(group, is_timer, key)| {
            hash(is_timer, key).is_some_and(|hash| key_group(hash, self.key_groups) == group)
        })
    }
}

/// The snapshots of an operator's tasks in an epoch.
#[derive(Debug)]
struct OperatorSnapshots {
    epoch: Epoch,
    key_groups: u32,
    chains: Vec<Vec<ObjectRef>>,
}

/// The chain of a task, as far as it has been read.
#[derive(Debug, Default)]
struct ChainRead {
    task: usize,
    objects: Vec<ChainObject>,
    /// Takes the place of the objects if the chain ends with a manifest.
    lsm: Option<LsmLookup>,
    /// What the last one says.
    stored: Option<Stored>,
}

impl ChainRead {
    /// The object of the chain that is needed next. SST files are never read whole.
    fn next<'a>(&self, chain: &'a [ObjectRef]) -> Option<&'a ObjectRef> {
        let mut whole = chain.iter().filter(|object| !is_sst_file(&object.name));
        whole.nth(self.objects.len()).filter(|_| self.lsm.is_none())
    }
}

/// Reads the key groups of an operator, or only that of one key.
#[derive(Debug)]
pub struct Lookup<F: Faults = NoFaults> {
    operator: String,
    savepoint: Option<String>,
    /// True until the hash of the only wanted key is known.
    lacks_hash: bool,
    hash: Option<u64>,
    snapshots: Option<OperatorSnapshots>,
    /// The groups that are left; none before their number is known.
    groups: Option<Range<u32>>,
    reading: Option<ChainRead>,
    restarts: u32,
    /// The seeded bug has yet to look for newer objects.
    lists: bool,
    faults: PhantomData<fn() -> F>,
}

impl<F: Faults> Lookup<F> {
    /// Reads from this savepoint, or else from the last epoch. `is_for_key` is true if only one key
    /// is wanted.
    ///
    /// # Errors
    /// If no savepoint can have this name.
    pub fn new(
        operator: &str,
        savepoint: Option<&str>,
        is_for_key: bool,
    ) -> Result<Self, LookupError> {
        if let Some(name) = savepoint {
            savepoint::check_name(name).map_err(|_| LookupError::NoSavepoint(name.into()))?;
        }
        Ok(Self {
            operator: operator.into(),
            savepoint: savepoint.map(String::from),
            lacks_hash: is_for_key,
            hash: None,
            snapshots: None,
            groups: None,
            reading: None,
            restarts: 0,
            lists: false,
            faults: PhantomData,
        })
    }

    /// The name of an object in the store.
    fn place(&self, name: &str) -> String {
        match &self.savepoint {
            Some(savepoint) => format!("{}{savepoint}/{name}", savepoint::FOLDER),
            None => name.into(),
        }
    }

    /// The next step.
    ///
    /// # Errors
    /// If the operator has no state by key, or too much in one piece.
    pub fn step(&mut self) -> Result<LookupStep<'_>, LookupError> {
        let (Some(snapshots), Some(groups)) = (&self.snapshots, &mut self.groups) else {
            let record = || StoreRequest::Get { name: self.place(savepoint::RECORD) };
            return Ok(if self.savepoint.is_some() {
                LookupStep::Ask(record())
            } else {
                LookupStep::ReadLog
            });
        };
        if self.lists {
            return Ok(LookupStep::Ask(StoreRequest::List { prefix: "state/".into() }));
        }
        let OperatorSnapshots { epoch, key_groups, chains } = snapshots;
        let tasks = chains.len() as u32;
        let task = loop {
            if groups.start >= groups.end {
                return Ok(LookupStep::Done);
            }
            let task = task_of_group(groups.start, tasks, *key_groups);
            if !chains[task as usize].is_empty() {
                break task as usize;
            }
            // This task has ended, and others have not.
            groups.start = groups_of_task(task, tasks, *key_groups).end;
        };
        let (chain, number) = (&chains[task], groups.start);
        let (epoch, key_groups) = (*epoch, *key_groups);
        self.reading.take_if(|reading| reading.task != task);
        let read = self.reading.get_or_insert_with(|| ChainRead { task, ..ChainRead::default() });
        let found = read.lsm.as_ref().map_or(0, |lsm| lsm.found_bytes);
        if bytes_of(chain, false).max(found) > CHAIN_BYTES_MAX {
            return Err(LookupError::TooLarge(self.operator.clone()));
        }
        if let Some(next) = read.next(chain) {
            return Ok(LookupStep::Ask(StoreRequest::Get { name: self.place(&next.name) }));
        }
        if let Some(lsm) = read.lsm.as_mut().filter(|_| !self.lacks_hash)
            && let Some(mut ranges) = lsm.request(number, key_groups, self.hash)
        {
            ranges.objects.iter_mut().for_each(|part| part.name = self.place(&part.name));
            return Ok(LookupStep::Ask(StoreRequest::ReadRanges(ranges)));
        }
        let Some(reading @ ChainRead { stored: Some(stored), .. }) = &self.reading else {
            return Err(self.no_state(epoch, "its state does not belong to keys".into()));
        };
        if self.lacks_hash {
            return Ok(LookupStep::Hash(stored));
        }
        self.groups.iter_mut().for_each(|groups| groups.start += 1);
        self.restarts = 0;
        let operator = self.operator.as_str();
        Ok(LookupStep::Group(LookupGroup { epoch, stored, operator, reading, number, key_groups }))
    }

    /// Only the group of the key with this hash is wanted.
    pub fn only(&mut self, hash: u64) {
        let group = self.snapshots.as_ref().map(|it| key_group(hash, it.key_groups));
        self.hash = Some(hash);
        (self.groups, self.lacks_hash) = (group.map(|group| group..group + 1), false);
    }

    /// The epoch that is being read.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.snapshots.as_ref().map_or(Epoch(0), |snapshots| snapshots.epoch)
    }

    /// Takes the records of the commit log.
    ///
    /// # Errors
    /// If they have no state of the operator.
    pub fn log(&mut self, records: &Records) -> Result<(), LookupError> {
        let last = settle(records).into_last_epoch().map_err(|damaged| {
            let object = crate::dataplane::checkpoint::record::object_name(damaged.number);
            LookupError::Unreadable { object, reason: damaged.error.to_string() }
        })?;
        self.lists = F::has(Fault::ReadUncommitted);
        match last {
            Some((_, record)) => self.begin(&record),
            // The records that were listed have all been deleted since.
            None if self.restarts > 0 && self.restarts < RESTARTS_MAX => {
                self.restarts += 1;
                Ok(())
            }
            None => Err(LookupError::NoEpoch),
        }
    }

    fn begin(&mut self, record: &EpochRecord) -> Result<(), LookupError> {
        let EpochRecord { epoch, key_groups, tasks, .. } = record;
        let own = tasks.iter().filter(|(key, _)| key.uid == self.operator);
        let chains: Vec<_> = own.clone().map(|(_, task)| task.chain.clone()).collect();
        if chains.iter().all(Vec::is_empty) {
            let others = tasks.iter().filter(|(_, task)| !task.chain.is_empty());
            let mut names: Vec<String> = others.map(|(key, _)| format!("`{}`", key.uid)).collect();
            names.dedup();
            names.truncate(NAMES_MAX);
            let has_ended = !chains.is_empty() && own.clone().all(|(_, task)| task.finished);
            let why = if record.finished || has_ended {
                "its input has ended, and an operator saves nothing after that".into()
            } else if names.is_empty() {
                "no operator of the job has state".into()
            } else {
                format!("the operators with state are {}", names.join(", "))
            };
            return Err(self.no_state(*epoch, why));
        }
        if chains.len() > *key_groups as usize {
            return Err(self.no_state(*epoch, "it has more tasks than key groups".into()));
        }
        // The app may have been started over with another number.
        let groups = self.groups.get_or_insert(0..*key_groups);
        groups.end = groups.end.min(*key_groups);
        self.snapshots = Some(OperatorSnapshots { epoch: *epoch, key_groups: *key_groups, chains });
        Ok(())
    }

    fn no_state(&self, epoch: Epoch, why: String) -> LookupError {
        LookupError::NoState { epoch, operator: self.operator.clone(), why }
    }

    /// Takes the answer to the last request.
    ///
    /// # Errors
    /// If the store has failed, or an object is missing or damaged. That is never taken for a key
    /// without state.
    pub fn answer(&mut self, reply: StoreReply) -> Result<(), LookupError> {
        if let StoreReply::Names(names) = &reply
            && core::mem::take(&mut self.lists)
        {
            self.add_newer(names);
            return Ok(());
        }
        if let Some(ChainRead { lsm: Some(lsm), .. }) = &mut self.reading {
            let reason = match reply {
                StoreReply::Bytes(bytes) => lsm.answer(bytes).err(),
                // A compaction may have replaced an SST file.
                StoreReply::Failed { retriable: false, .. } if self.restart() => None,
                other => Some(other.to_string()),
            };
            let object = self.place(STATE);
            return reason.map_or(Ok(()), |reason| Err(LookupError::Unreadable { object, reason }));
        }
        let wanted = self.snapshots.as_ref().zip(self.reading.as_ref());
        let wanted = wanted.and_then(|(it, read)| read.next(&it.chains[read.task])).cloned();
        let object = self.place(wanted.as_ref().map_or(savepoint::RECORD, |it| &it.name));
        let unreadable = |reason: String| LookupError::Unreadable { object, reason };
        match (reply, wanted, self.savepoint.clone()) {
            (StoreReply::Bytes(bytes), None, _) => match Record::decode(&bytes) {
                Ok(Record::Epoch(record)) => self.begin(&record),
                Ok(_) => Err(unreadable("it is not the record of an epoch".into())),
                Err(error) => Err(unreadable(error.to_string())),
            },
            (StoreReply::Bytes(bytes), Some(wanted), _) => {
                // The seeded bug knows only the names of its objects.
                if !wanted.is_intact(&bytes) && !F::has(Fault::ReadUncommitted) {
                    return Err(unreadable("it is not what was written".into()));
                }
                self.take(bytes).map_err(unreadable)
            }
            (StoreReply::Missing, None, Some(name)) => Err(LookupError::NoSavepoint(name)),
            (StoreReply::Missing, ..) if self.restart() => Ok(()),
            (StoreReply::Missing, ..) => Err(unreadable("it is missing".into())),
            (other, ..) => Err(unreadable(other.to_string())),
        }
    }

    /// Takes the next object of the chain.
    fn take(&mut self, bytes: Vec<u8>) -> Result<(), String> {
        let (Some(snapshots), Some(read)) = (&self.snapshots, &mut self.reading) else {
            return Ok(());
        };
        if is_lsm(&bytes) {
            let groups = u64::from(snapshots.key_groups) / snapshots.chains.len() as u64;
            let group_bytes = bytes_of(&snapshots.chains[read.task], true) / groups;
            let (lsm, stored) = LsmLookup::open(bytes, group_bytes)?;
            (read.objects, read.lsm, read.stored) = (Vec::new(), Some(lsm), stored);
        } else {
            let (object, stored) = ChainObject::open(bytes).map_err(|error| error.to_string())?;
            read.objects.push(object);
            read.stored = stored;
        }
        Ok(())
    }

    /// Continues with the newest epoch, because an object is gone. False if that cannot help.
    fn restart(&mut self) -> bool {
        let helps = self.savepoint.is_none() && self.restarts < RESTARTS_MAX;
        if helps {
            self.restarts += 1;
            (self.snapshots, self.reading) = (None, None);
        }
        helps
    }

    /// The seeded bug: each chain also gets what its task has stored since the last commit.
    fn add_newer(&mut self, names: &[String]) {
        for chain in self.snapshots.iter_mut().flat_map(|it| &mut it.chains) {
            let Some(last) = chain.last().map(|last| last.name.clone()) else { continue };
            let folder = last.rsplit_once("-e").map_or("", |(folder, _)| folder);
            let newer = names.iter().filter(|name| name.starts_with(folder) && **name > last);
            chain.extend(newer.map(|name| ObjectRef { name: name.clone(), len: 0, crc: 0 }));
        }
    }
}

/// The size of a chain's SST files, or of its other objects.
fn bytes_of(chain: &[ObjectRef], of_ssts: bool) -> u64 {
    let objects = chain.iter().filter(|object| is_sst_file(&object.name) == of_ssts);
    objects.fold(0, |all, object| all.saturating_add(object.len))
}
