//! Savepoints: copies of a committed epoch under a name. They are never deleted automatically.
//!
//! A savepoint is a folder that contains the objects which the epoch's record names, under the same
//! names, and the record itself. The record is written last, and a folder without a record is not a
//! savepoint. So if a copy was interrupted, it is started again from the beginning, and overwrites
//! the existing objects with the same content.

pub mod of_ended_app;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::record::{EpochRecord, Record};
use super::requests::{RetryPolicy, StoreCalls};
use super::retention::QUARANTINE;
use crate::api::sink::ObjectRef;
use crate::common::collect::CollectMap;
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// The folder of an app's savepoints, below that of the app.
pub const FOLDER: &str = "savepoints/";
/// The name of a savepoint's record in its folder.
pub const RECORD: &str = "record";
/// The longest name of a savepoint in bytes, because it is a part of a path.
pub const NAME_BYTES_MAX: usize = 100;
/// Objects that are copied at the same time, to overlap the round trips.
const COPIES_AT_ONCE: usize = 4;

/// Why a savepoint cannot be made, or why an app cannot start from it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SavepointError {
    /// The name cannot be a part of a path.
    #[error(
        "`{name}` is not a valid name of a savepoint: use 1 to {NAME_BYTES_MAX} letters, digits, \
         `-`, `_` and `.`, and do not begin with `.`"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// The app has no epoch to copy.
    #[error("the app has committed no epoch, so there is nothing to keep: submit its job again")]
    Empty,
    /// A savepoint of this name exists.
    #[error("the savepoint `{name}` exists already: choose another name")]
    Exists {
        /// The name.
        name: String,
    },
    /// There is no savepoint in the folder.
    #[error(
        "there is no savepoint in `{folder}`, or it was not finished: list the savepoints, and \
         name one as APP-FOLDER/savepoints/NAME"
    )]
    Missing {
        /// The folder.
        folder: String,
    },
    /// An object of the savepoint cannot be used.
    #[error("`{object}` of the savepoint cannot be used: {reason}; start from another savepoint")]
    Damaged {
        /// The object.
        object: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The store has failed.
    #[error("the checkpoint store failed at `{object}`: {reason}; try again once it works")]
    Store {
        /// The object.
        object: String,
        /// The error of the store.
        reason: String,
    },
}

/// Checks whether this can be the name of a savepoint.
///
/// # Errors
/// [`SavepointError::Name`] if not.
pub fn check_name(name: &str) -> Result<(), SavepointError> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(plain);
    if is_name { Ok(()) } else { Err(SavepointError::Name { name: name.to_string() }) }
}

/// The objects that a record names: state, output and quarantined records.
fn objects(record: &EpochRecord) -> impl Iterator<Item = &ObjectRef> {
    let quarantine = record.tasks.values().flat_map(|task| &task.quarantine);
    record.objects().chain(quarantine)
}

/// The name of an object, and what was written to it.
fn written(object: &ObjectRef) -> (&str, (u64, u32)) {
    (object.name.as_str(), (object.len, object.crc))
}

#[derive(Clone, Debug)]
enum SavepointCall {
    /// Checks whether a record exists.
    Look,
    Copy {
        name: String,
        /// The length and the checksum; none if only a list of the quarantine names the object.
        written: Option<(u64, u32)>,
    },
    /// Lists the quarantine.
    List,
    Create,
    /// Reads which record exists under the name.
    ReadBack {
        /// The error of the store when it tried to create the record; none if a record exists.
        failure: Option<String>,
    },
}

/// Copies a record's objects from one folder to another. The store copies each of them, because an
/// object can hold more than the memory of this process.
#[derive(Clone, Debug)]
struct ObjectCopier {
    requests: StoreCalls<SavepointCall>,
    /// The prefix of the objects' names at the source, and at the target.
    from: String,
    to: String,
    /// The objects that are still to be copied, as in [`SavepointCall::Copy`].
    left: VecDeque<(String, Option<(u64, u32)>)>,
    /// Those of the quarantine that were copied and that no record names.
    found: Vec<ObjectRef>,
}

impl ObjectCopier {
    const fn new(requests: StoreCalls<SavepointCall>, from: String, to: String) -> Self {
        Self { requests, from, to, left: VecDeque::new(), found: Vec::new() }
    }

    fn request_record(&mut self, folder: &str, out: &mut Vec<Effect>) {
        let name = [folder, RECORD].concat();
        self.requests.issue(
            SavepointCall::Look,
            StoreRequest::Get { name },
            RetryPolicy::Bounded,
            out,
        );
    }

    fn begin_copies<'a>(
        &mut self,
        objects: impl Iterator<Item = &'a ObjectRef>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let distinct = objects.map(written).collect_map();
        self.left = distinct.into_iter().map(|(name, it)| (name.to_string(), Some(it))).collect();
        self.continue_copy(out)
    }

    /// Sends as many requests as allowed; true if nothing is left to copy.
    fn continue_copy(&mut self, out: &mut Vec<Effect>) -> bool {
        while self.requests.len() < COPIES_AT_ONCE {
            let Some((name, written)) = self.left.pop_front() else { break };
            let [from, to] = [&self.from, &self.to].map(|folder| [&**folder, &*name].concat());
            let purpose = SavepointCall::Copy { name, written };
            let request = StoreRequest::Copy { from, to };
            self.requests.issue(purpose, request, RetryPolicy::Bounded, out);
        }
        self.requests.len() == 0
    }

    /// Handles the answer to a copy; true if all objects are copied.
    fn on_copied(
        &mut self,
        purpose: SavepointCall,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Result<bool, SavepointError> {
        match (purpose, reply) {
            (SavepointCall::Copy { name, written }, StoreReply::Copied { len, crc }) => {
                if written.is_none() {
                    self.found.push(ObjectRef { name, len, crc });
                } else if written != Some((len, crc)) {
                    let reason = "it is not what was written".to_string();
                    return Err(SavepointError::Damaged { object: name, reason });
                }
                Ok(self.continue_copy(out))
            }
            (SavepointCall::Copy { name: object, written: None }, StoreReply::Missing) => {
                let reason = "it has just left the quarantine: try again".to_string();
                Err(SavepointError::Store { object, reason })
            }
            (SavepointCall::Copy { name: object, .. }, StoreReply::Missing) => {
                let reason = "it is gone".to_string();
                Err(SavepointError::Damaged { object, reason })
            }
            (SavepointCall::Copy { name, .. }, reply) => Err(store_error(name, &reply)),
            (_, reply) => Err(store_error(RECORD.to_string(), &reply)),
        }
    }
}

pub(super) fn store_error(object: String, reply: &StoreReply) -> SavepointError {
    SavepointError::Store { object, reason: reply.failure() }
}

/// A savepoint that is being made.
#[derive(Clone, Debug)]
pub(crate) struct SavepointWriter {
    name: String,
    copier: ObjectCopier,
    stage: SavepointStage,
    /// The highest epoch that all sinks have made visible.
    visible: Epoch,
    /// True if the app has ended: its sinks make nothing more visible.
    ended: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum SavepointStage {
    /// Checks whether the name is free.
    Looking,
    /// The name is free, and an epoch is needed.
    Free,
    /// Waits until an epoch after this one commits.
    Waiting(Epoch),
    Copying(EpochRecord),
    /// Everything is copied. Sinks still make output of the epoch visible.
    Publishing(EpochRecord),
    Marking(EpochRecord),
    Over,
}

impl SavepointWriter {
    /// Starts. Other savepoints have already sent `issued` requests of this lane.
    pub(crate) fn begin(lane: u64, issued: u64, name: String, out: &mut Vec<Effect>) -> Self {
        let folder = format!("{FOLDER}{name}/");
        let requests = StoreCalls::continuing_after(lane, issued);
        let mut copier = ObjectCopier::new(requests, String::new(), folder.clone());
        copier.request_record(&folder, out);
        let (visible, ended) = (Epoch(0), false);
        Self { name, copier, stage: SavepointStage::Looking, visible, ended }
    }

    /// How many requests of its lane were sent.
    #[must_use]
    pub(crate) const fn issued(&self) -> u64 {
        self.copier.requests.issued()
    }

    /// True if it needs an epoch, which the caller then starts. `last` is the last epoch that was
    /// started.
    pub(crate) fn wants_epoch(&mut self, last: Epoch) -> bool {
        let wants = self.stage == SavepointStage::Free;
        if wants {
            self.stage = SavepointStage::Waiting(last);
        }
        wants
    }

    /// True if the epoch that it needs has not committed yet.
    #[must_use]
    pub(crate) fn awaits_epoch(&self) -> bool {
        matches!(self.stage, SavepointStage::Waiting(_))
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.copier.requests.next_timeout()
    }

    /// Repeats requests that are due.
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.copier.requests.handle_timeout(now, out);
    }

    /// The epoch that is being copied.
    #[must_use]
    pub(crate) fn copied_epoch(&self) -> Option<&EpochRecord> {
        match &self.stage {
            SavepointStage::Copying(record) => Some(record),
            _ => None,
        }
    }

    /// The objects that must not be deleted until they are copied. The quarantine has more, which
    /// [`Retention::keep_quarantine_of`](super::Retention::keep_quarantine_of) keeps.
    pub(crate) fn named(&self) -> impl Iterator<Item = &ObjectRef> {
        self.copied_epoch().into_iter().flat_map(objects)
    }

    /// An epoch is committed.
    pub(crate) fn committed(&mut self, record: &EpochRecord, out: &mut Vec<Effect>) {
        if matches!(self.stage, SavepointStage::Waiting(after) if record.epoch > after) {
            self.copy_epoch(record, out);
        }
    }

    /// True if the name is free, and an epoch is needed.
    #[must_use]
    pub(crate) fn is_free(&self) -> bool {
        self.stage == SavepointStage::Free
    }

    /// Keeps the last epoch of an app that has ended. All sinks had made `visible` visible.
    ///
    /// # Panics
    /// If the name is not known to be free.
    pub(crate) fn keep_last(
        &mut self,
        record: &EpochRecord,
        visible: Epoch,
        out: &mut Vec<Effect>,
    ) {
        assert!(self.is_free(), "the name is free");
        (self.visible, self.ended) = (visible, true);
        self.copy_epoch(record, out);
    }

    fn copy_epoch(&mut self, record: &EpochRecord, out: &mut Vec<Effect>) {
        self.stage = SavepointStage::Copying(record.clone());
        // The record says what the quarantine holds, but not under which names. After the end of an
        // app, its user may also have deleted objects that the record names.
        let list = StoreRequest::List { prefix: QUARANTINE.to_string() };
        self.copier.requests.issue(SavepointCall::List, list, RetryPolicy::Bounded, out);
        self.copier.begin_copies(record.objects(), out);
    }

    fn on_copied(&mut self, out: &mut Vec<Effect>) {
        if let SavepointStage::Copying(mut record) =
            core::mem::replace(&mut self.stage, SavepointStage::Over)
        {
            // An app that starts from the savepoint copies what the record names.
            if let Some(task) = record.tasks.values_mut().next() {
                task.quarantine.append(&mut self.copier.found);
            }
            self.stage = SavepointStage::Publishing(record);
            self.mark_if_visible(out);
        }
    }

    /// All sinks have made this epoch visible.
    pub(crate) fn visible(&mut self, epoch: Epoch, out: &mut Vec<Effect>) {
        self.visible = self.visible.max(epoch);
        self.mark_if_visible(out);
    }

    /// Creates the record once the app has made all output up to the savepoint visible. So an app
    /// that starts from it needs nothing of this output.
    fn mark_if_visible(&mut self, out: &mut Vec<Effect>) {
        let SavepointStage::Publishing(record) = &mut self.stage else { return };
        let is_visible = self.visible >= record.epoch;
        if !is_visible && !self.ended {
            return;
        }
        if is_visible {
            record.sinks_committed = record.epoch;
        }
        let record = core::mem::take(record);
        let bytes = Record::Epoch(record.clone()).encode().into();
        self.stage = SavepointStage::Marking(record);
        let request = StoreRequest::Create { name: self.record_name(), bytes };
        self.copier.requests.issue(SavepointCall::Create, request, RetryPolicy::Bounded, out);
    }

    fn record_name(&self) -> String {
        [&*self.copier.to, RECORD].concat()
    }

    /// Handles an answer of the store. Returns the result as soon as there is one.
    pub(crate) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Option<Result<Epoch, SavepointError>> {
        let (purpose, reply) = self.copier.requests.take_answer(now, token, reply, out)?;
        let over = self.on_reply(purpose, reply, out).transpose();
        if over.is_some() {
            self.stage = SavepointStage::Over;
        }
        over
    }

    fn on_reply(
        &mut self,
        purpose: SavepointCall,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Result<Option<Epoch>, SavepointError> {
        let exists = SavepointError::Exists { name: self.name.clone() };
        match (purpose, reply, &mut self.stage) {
            (_, _, SavepointStage::Over) => Ok(None),
            (SavepointCall::Look, StoreReply::Missing, _) => {
                self.stage = SavepointStage::Free;
                Ok(None)
            }
            (SavepointCall::Look, StoreReply::Bytes(_), _) => Err(exists),
            (SavepointCall::Create, StoreReply::Done, SavepointStage::Marking(record)) => {
                Ok(Some(record.epoch))
            }
            (
                SavepointCall::Create,
                reply @ (StoreReply::Exists | StoreReply::Failed { .. }),
                _,
            ) => {
                // It is unknown whether the request took effect. Reading the record tells.
                let failure = match reply {
                    StoreReply::Failed { reason, .. } => Some(reason),
                    _ => None,
                };
                let (purpose, name) = (SavepointCall::ReadBack { failure }, self.record_name());
                let request = StoreRequest::Get { name };
                self.copier.requests.issue(purpose, request, RetryPolicy::Bounded, out);
                Ok(None)
            }
            (
                SavepointCall::ReadBack { .. },
                StoreReply::Bytes(bytes),
                SavepointStage::Marking(record),
            ) => {
                let ours = Record::Epoch(record.clone()).encode() == bytes;
                if ours { Ok(Some(record.epoch)) } else { Err(exists) }
            }
            (SavepointCall::List, StoreReply::Names(names), SavepointStage::Copying(record)) => {
                let names = names.into_iter().filter(|name| record.aside.holds(name));
                let names: BTreeSet<String> = names.collect();
                for task in record.tasks.values_mut() {
                    task.quarantine.retain(|object| names.contains(&object.name));
                }
                let quarantine = record.tasks.values().flat_map(|task| &task.quarantine);
                let named = quarantine.map(written).collect_map();
                let held = names.iter().map(|name| (name.clone(), named.get(&**name).copied()));
                self.copier.left.extend(held);
                if self.copier.continue_copy(out) {
                    self.on_copied(out);
                }
                Ok(None)
            }
            (SavepointCall::ReadBack { failure: Some(reason) }, StoreReply::Missing, _) => {
                Err(SavepointError::Store { object: self.record_name(), reason })
            }
            (purpose, reply, _) => {
                if self.copier.on_copied(purpose, reply, out)? {
                    self.on_copied(out);
                }
                Ok(None)
            }
        }
    }
}

/// A savepoint from which an app starts. Its objects are copied into the app's own folder.
#[derive(Clone, Debug)]
pub(crate) struct SavepointRestore {
    folder: String,
    copier: ObjectCopier,
    record: Option<EpochRecord>,
}

impl SavepointRestore {
    /// Starts. `folder` is the savepoint's folder in the checkpoint store.
    pub(crate) fn begin(lane: u64, folder: &str, out: &mut Vec<Effect>) -> Self {
        let from = format!("/{folder}/");
        let mut copier = ObjectCopier::new(StoreCalls::new(lane), from.clone(), String::new());
        copier.request_record(&from, out);
        Self { folder: folder.to_string(), copier, record: None }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.copier.requests.next_timeout()
    }

    /// Repeats requests that are due.
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.copier.requests.handle_timeout(now, out);
    }

    /// Handles an answer of the store. Returns the savepoint's record as soon as all objects that
    /// it names are copied.
    pub(crate) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Option<Result<EpochRecord, SavepointError>> {
        let (purpose, reply) = self.copier.requests.take_answer(now, token, reply, out)?;
        let is_whole = match (purpose, reply) {
            (SavepointCall::Look, StoreReply::Missing) => {
                return Some(Err(SavepointError::Missing { folder: self.folder.clone() }));
            }
            (SavepointCall::Look, StoreReply::Bytes(bytes)) => match Record::decode(&bytes) {
                Ok(Record::Epoch(record)) => {
                    let is_whole = self.copier.begin_copies(objects(&record), out);
                    self.record = Some(record);
                    Ok(is_whole)
                }
                other => {
                    let reason = match other {
                        Err(error) => error.to_string(),
                        Ok(_) => "it is not the record of an epoch".to_string(),
                    };
                    let object = [&*self.copier.from, RECORD].concat();
                    Err(SavepointError::Damaged { object, reason })
                }
            },
            (purpose, reply) => self.copier.on_copied(purpose, reply, out),
        };
        match is_whole {
            Ok(false) => None,
            Ok(true) => self.record.take().map(Ok),
            Err(error) => Some(Err(error)),
        }
    }
}
