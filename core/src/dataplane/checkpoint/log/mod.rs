//! The commit log of one app, as one app master uses it: it first writes a fence, then reads the
//! log, then appends to it.
//!
//! Call [`Log::start`] once. Then pass every answer of the store to [`Log::handle_stored`], and
//! every deadline to [`Log::handle_timeout`]. After [`LogEvent::Opened`], call [`Log::append`] for
//! one record at a time. After [`LogEvent::Failed`], the log sends no further requests.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::history::{History, Records, settle};
use super::record::{FOLDER, Fence, Identity, Record, RecordError, number_of, object_name};
use super::requests::{RetryPolicy, StoreCalls};
use super::unread::UnreadRecords;
use crate::common::limits::FENCE_LIFE_MIN;
use crate::effect::Effect;
use crate::id::{AppTerm, LogNumber, Token};
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// The log of one app.
#[derive(Clone, Debug)]
pub struct Log {
    identity: Identity,
    /// Distinguishes our fence from that of another app master that chose the same term.
    incarnation: u64,
    claim: FenceReason,
    term: AppTerm,
    phase: LogPhase,
    requests: StoreCalls<LogCall>,
    /// The records that were read. Emptied when the log is open.
    records: Records,
    unread: UnreadRecords,
    /// The highest number that the store has listed. The app master that still leads may delete
    /// this record before we have read it, but our fence must stand behind it all the same.
    listed: Option<LogNumber>,
    /// The number of our fence.
    fence: Option<LogNumber>,
    /// The record that is being written, and its number.
    writing: Option<PendingAppend>,
    /// The number of the next record.
    next: LogNumber,
    /// The records before our fence, from the moment the log opens until [`Self::take_fences`].
    fences: Vec<LogNumber>,
    /// The time of the last input. No later request was sent before it.
    now: Time,
    /// No successor had written its fence before this time.
    led_at: Time,
}

/// Why the fence is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FenceReason {
    /// To lead a job in one process, where only the log decides who leads.
    Alone,
    /// To lead an app with the term that the masters have granted.
    Granted(AppTerm),
    /// To remove the job's state.
    Discard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogPhase {
    New,
    /// Reads the records that exist before our fence is written.
    Surveying,
    /// Writes our fence.
    Fencing,
    /// Reads all records again, now with our fence.
    Verifying,
    Open,
    Appending,
    Failed,
}

#[derive(Clone, Debug)]
enum LogCall {
    List,
    Read(LogNumber),
    Create,
    /// Reads which record has the number that we wanted for ours.
    ReadBack {
        /// The error of the store when it tried to create the record; none if the number was taken.
        failure: Option<String>,
    },
    /// Reads whether our fence still exists. If so, the record with this number counts.
    Confirm(LogNumber),
}

#[derive(Clone, Debug)]
struct PendingAppend {
    number: LogNumber,
    bytes: Vec<u8>,
    /// The record was not created before this time.
    since: Time,
}

/// An event for the app master.
#[derive(Clone, Debug, PartialEq)]
pub enum LogEvent {
    /// Our fence is written, and these are the records before it.
    Opened(Box<History>),
    /// The record exists, and cannot be taken back.
    Appended {
        /// Its number.
        number: LogNumber,
    },
    /// The app master has to stop.
    Failed(LogError),
}

/// Why an app master cannot use its commit log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// Another app master leads.
    #[error(
        "another app master of `{app}` has taken over (its {theirs}, ours is {ours}): this one \
         stops and commits nothing more; if two were started by mistake, stop one of them"
    )]
    Superseded {
        /// The app.
        app: String,
        /// Our term.
        ours: AppTerm,
        /// The term found.
        theirs: AppTerm,
    },
    /// Later app masters have deleted our fence, or another program has.
    #[error(
        "the record `{object}`, with which this app master has begun to lead, is gone: it stops \
         and commits nothing more. Either others have taken the app over long ago, or a person \
         or a lifecycle rule has deleted the record: then keep that away from the checkpoint \
         store, and start again"
    )]
    #[non_exhaustive]
    FenceGone {
        /// The object.
        object: String,
    },
    /// The folder holds the state of another job.
    #[error(
        "the state folder belongs to {found}, but this is {ours}: start the job with the \
         arguments it had, or give it another state folder, or discard the state with `--fresh`"
    )]
    OtherJob {
        /// Whose state it is.
        found: Box<Identity>,
        /// Who we are.
        ours: Box<Identity>,
    },
    /// A newer version of the job has written records that this one cannot read.
    #[error("the record `{object}` of the commit log cannot be read: {reason}")]
    Version {
        /// The object.
        object: String,
        /// The version of the record.
        reason: String,
    },
    /// The store has failed.
    #[error("the checkpoint store failed at `{object}`: {reason}; start again once it works")]
    Store {
        /// The object or folder.
        object: String,
        /// The error of the store.
        reason: String,
    },
    /// The number of the next record is taken by an unreadable object.
    #[error(
        "the commit log cannot continue: the name of its next record, `{object}`, is taken by an \
         object that cannot be read: {reason}; nothing was overwritten; check this object in the \
         store, then start again"
    )]
    Unreadable {
        /// The object.
        object: String,
        /// The reason.
        reason: String,
    },
}

impl LogError {
    /// True if this app master has lost the lead, so that another one decides how the app goes on.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        matches!(self, Self::Superseded { .. } | Self::FenceGone { .. })
    }
}

impl Log {
    /// A log that has not been read yet.
    ///
    /// `incarnation` has to differ between any two app masters of an app. `granted` is the term
    /// that the masters gave to this one; none if only the log decides who leads.
    #[must_use]
    pub fn new(identity: Identity, incarnation: u64, granted: Option<AppTerm>) -> Self {
        Self {
            identity,
            incarnation,
            claim: granted.map_or(FenceReason::Alone, FenceReason::Granted),
            term: granted.unwrap_or_default(),
            phase: LogPhase::New,
            requests: StoreCalls::new(0),
            records: Records::new(),
            unread: UnreadRecords::default(),
            listed: None,
            fence: None,
            writing: None,
            next: LogNumber(1),
            fences: Vec::new(),
            now: Time::ZERO,
            led_at: Time::ZERO,
        }
    }

    /// A log that only fences off a process that still leads, before the job's state is removed.
    ///
    /// So the records may have other arguments and another format version, and `incarnation` may
    /// have been used before. An empty log opens without a fence.
    #[must_use]
    pub fn to_discard(identity: Identity, incarnation: u64) -> Self {
        Self { claim: FenceReason::Discard, ..Self::new(identity, incarnation, None) }
    }

    /// The number of our fence, once it is written.
    #[must_use]
    pub const fn fence(&self) -> Option<LogNumber> {
        self.fence
    }

    /// The job to which the log belongs. Every record has to name it.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Our term; 0 until the log is open, unless the term was granted.
    #[must_use]
    pub fn term(&self) -> AppTerm {
        self.term
    }

    /// True if records may be appended now.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.phase == LogPhase::Open
    }

    /// True if this request belongs to the log.
    #[must_use]
    pub fn owns(&self, token: Token) -> bool {
        self.requests.owns_token(token)
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        if self.phase == LogPhase::Failed { None } else { self.requests.next_timeout() }
    }

    /// Tells the time before a call that has none. Otherwise the log confirms records more often.
    pub(crate) fn set_now(&mut self, now: Time) {
        self.now = now;
    }

    /// The fences and *Closed* records that earlier app masters have left, in their order.
    pub(crate) fn take_fences(&mut self) -> Vec<LogNumber> {
        core::mem::take(&mut self.fences)
    }

    /// Starts: reads the log, writes the fence, and reads the log again.
    pub fn start(&mut self, out: &mut Vec<Effect>) {
        assert_eq!(self.phase, LogPhase::New, "a log is started once");
        self.phase = LogPhase::Surveying;
        self.list_records(out);
    }

    /// Writes a record after all others.
    ///
    /// # Panics
    /// If the log is not open, if another record is being written, or if the record has another
    /// term than ours.
    pub fn append(&mut self, record: &Record, out: &mut Vec<Effect>) {
        assert_eq!(self.phase, LogPhase::Open, "one record at a time, once the log is open");
        assert_eq!(record.term(), self.term);
        assert!(!matches!(record, Record::Fence(_)), "the log writes its fence itself");
        self.phase = LogPhase::Appending;
        self.create_record(record.encode(), out);
    }

    /// Repeats requests that are due.
    pub fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        if self.phase != LogPhase::Failed {
            self.requests.handle_timeout(now, out);
        }
    }

    /// Handles an answer of the store.
    pub fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Option<LogEvent> {
        if self.phase == LogPhase::Failed {
            return None;
        }
        self.now = now;
        let (purpose, reply) = self.requests.take_answer(now, token, reply, out)?;
        let result = match purpose {
            LogCall::List => self.on_listed(reply, out),
            LogCall::Read(number) => self.on_read(number, reply, out),
            LogCall::Create => self.on_created(reply, out),
            LogCall::ReadBack { failure } => self.on_read_back(failure, reply, out),
            LogCall::Confirm(number) => self.on_confirmed(number, reply),
        };
        result.unwrap_or_else(|error| {
            self.phase = LogPhase::Failed;
            Some(LogEvent::Failed(error))
        })
    }

    fn list_records(&mut self, out: &mut Vec<Effect>) {
        let request = StoreRequest::List { prefix: FOLDER.to_string() };
        self.requests.issue(LogCall::List, request, RetryPolicy::Bounded, out);
    }

    fn on_listed(&mut self, reply: StoreReply, out: &mut Vec<Effect>) -> LogResult {
        let StoreReply::Names(names) = reply else {
            return Err(store_error(FOLDER, &reply));
        };
        let mut numbers: Vec<LogNumber> = names.iter().filter_map(|name| number_of(name)).collect();
        numbers.sort_unstable();
        self.listed = numbers.last().copied().max(self.listed);
        self.fences.clone_from(&numbers);
        self.records.retain(|number, _| numbers.binary_search(number).is_ok());
        numbers.retain(|number| !self.records.contains_key(number));
        self.unread.on_listed(numbers);
        self.read_on(out)
    }

    fn read_on(&mut self, out: &mut Vec<Effect>) -> LogResult {
        if self.unread.read_on(&self.records, &mut self.requests, LogCall::Read, out) {
            return Ok(None);
        }
        match self.phase {
            LogPhase::Surveying => self.write_fence(out),
            LogPhase::Verifying => self.verify_fence(out),
            phase => unreachable!("nothing is surveyed in phase {phase:?}"),
        }
    }

    fn on_read(
        &mut self,
        number: LogNumber,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> LogResult {
        match reply {
            StoreReply::Bytes(bytes) => {
                self.records.insert(number, Record::decode(&bytes));
            }
            // The app master that still leads has deleted it between our two requests.
            StoreReply::Missing => {}
            reply => return Err(store_error(&object_name(number), &reply)),
        }
        self.read_on(out)
    }

    /// Writes our fence after all records that have been read.
    fn write_fence(&mut self, out: &mut Vec<Effect>) -> LogResult {
        self.check_identity()?;
        if self.claim != FenceReason::Discard {
            self.check_versions()?;
        } else if self.last_number().is_none() {
            self.phase = LogPhase::Open;
            return Ok(Some(LogEvent::Opened(Box::default())));
        }
        let highest = self.highest_foreign_term();
        // An unreadable record may be a fence, so each counts as one more term.
        let unreadable = self.records.values().filter(|record| record.is_err()).count() as u64;
        self.term = match self.claim {
            FenceReason::Granted(granted) if granted <= highest => {
                return Err(self.superseded_error(highest));
            }
            FenceReason::Granted(granted) => granted,
            FenceReason::Alone | FenceReason::Discard => {
                AppTerm(self.term.max(highest).0 + unreadable + 1)
            }
        };
        assert!(self.term > highest);
        if let Some(last) = self.last_number() {
            self.next = last.next();
        }
        self.phase = LogPhase::Fencing;
        let fence = self.our_fence();
        self.create_record(fence.encode(), out);
        Ok(None)
    }

    /// The number of the last record that we know of, also if it has been deleted since.
    fn last_number(&self) -> Option<LogNumber> {
        self.records.last_key_value().map(|(last, _)| *last).max(self.listed)
    }

    fn our_fence(&self) -> Record {
        Record::Fence(Fence {
            term: self.term,
            incarnation: self.incarnation,
            identity: self.identity.clone(),
        })
    }

    /// A state folder belongs to one job with one set of arguments. On a cluster, it belongs to the
    /// name of the job: the masters keep every other app out of it, and a new version of the job
    /// may have other arguments.
    fn check_identity(&self) -> Result<(), LogError> {
        let is_ours = |found: &Identity| match self.claim {
            FenceReason::Granted(_) | FenceReason::Discard => found.app == self.identity.app,
            FenceReason::Alone => found.same_job(&self.identity),
        };
        match self.found_identity() {
            Some(found) if !is_ours(found) => Err(LogError::OtherJob {
                found: Box::new(found.clone()),
                ours: Box::new(self.identity.clone()),
            }),
            _ => Ok(()),
        }
    }

    /// The job to which the last record belongs.
    fn found_identity(&self) -> Option<&Identity> {
        let last = self.records.values().rev().find_map(|record| record.as_ref().ok());
        last.map(Record::identity)
    }

    /// Refuses a log whose last records have another format version. These records are not damaged,
    /// so no epoch may be committed without them. Records before the last readable epoch are not
    /// needed.
    fn check_versions(&self) -> Result<(), LogError> {
        let is_epoch = |record: &Result<_, _>| matches!(record, Ok(Record::Epoch(_)));
        let last = self.records.iter().rfind(|(_, record)| is_epoch(record));
        let begin = last.map_or(LogNumber(0), |(number, _)| number.next());
        for (number, record) in self.records.range(begin..) {
            if let Err(error @ RecordError::Version { .. }) = record {
                let (object, reason) = (object_name(*number), error.to_string());
                return Err(LogError::Version { object, reason });
            }
        }
        Ok(())
    }

    /// The highest term of all records but our own fences; 0 if there is none.
    fn highest_foreign_term(&self) -> AppTerm {
        let foreign = self.records.values().flatten().filter(|record| match record {
            Record::Fence(fence) => {
                self.claim == FenceReason::Discard || fence.incarnation != self.incarnation
            }
            Record::Epoch(_) | Record::Closed(_) | Record::Attempt(_) => true,
        });
        foreign.map(Record::term).max().unwrap_or_default()
    }

    /// Accepts our fence if no other record follows it.
    fn verify_fence(&mut self, out: &mut Vec<Effect>) -> LogResult {
        let fence = self.fence.expect("it has been created");
        if !self.records.contains_key(&fence) {
            // The fence had been written to a freed number, and a repeated deletion of this number
            // removed it.
            return self.write_fence(out);
        }
        self.check_identity()?;
        // Records that appeared before our fence after the first reading came late, and do not
        // count.
        let behind = self.records.range(fence.next()..);
        let highest = behind.flat_map(|(_, record)| record).map(Record::term).max();
        if let Some(highest) = highest.filter(|highest| *highest > self.term) {
            return Err(self.superseded_error(highest));
        }
        if self.last_number() > Some(fence) {
            // Our request took so long that the app master that still leads had written and freed
            // this number meanwhile. Such a fence does not fence anything.
            return self.write_fence(out);
        }
        assert_eq!(self.next, fence.next());
        let history = settle(&self.records);
        if history.term > self.term {
            return Err(self.superseded_error(history.term));
        }
        // Retention knows the other records that were read.
        let is_fence = |record: &Record| matches!(record, Record::Fence(_) | Record::Closed(_));
        let records = core::mem::take(&mut self.records);
        self.fences.retain(|it| *it < fence && records.get(it).into_iter().flatten().all(is_fence));
        self.phase = LogPhase::Open;
        Ok(Some(LogEvent::Opened(Box::new(history))))
    }

    fn create_record(&mut self, bytes: Vec<u8>, out: &mut Vec<Effect>) {
        assert!(self.requests.len() == 0, "the log does one thing at a time");
        let number = self.next;
        let request =
            StoreRequest::Create { name: object_name(number), bytes: bytes.clone().into() };
        self.writing = Some(PendingAppend { number, bytes, since: self.now });
        self.requests.issue(LogCall::Create, request, self.patience(), out);
    }

    /// While a job starts, its user wants to know soon that the store is down. A running job waits
    /// for the store.
    fn patience(&self) -> RetryPolicy {
        if self.phase == LogPhase::Appending { RetryPolicy::Endless } else { RetryPolicy::Bounded }
    }

    fn on_created(&mut self, reply: StoreReply, out: &mut Vec<Effect>) -> LogResult {
        let failure = match reply {
            StoreReply::Done => return self.on_written(out),
            StoreReply::Exists => None,
            // It is unknown whether the request took effect. Reading the record tells.
            StoreReply::Failed { reason, .. } => Some(reason),
            reply => return Err(store_error(FOLDER, &reply)),
        };
        let name = object_name(self.writing_number());
        let purpose = LogCall::ReadBack { failure };
        self.requests.issue(purpose, StoreRequest::Get { name }, self.patience(), out);
        Ok(None)
    }

    fn writing_number(&self) -> LogNumber {
        self.writing.as_ref().expect("a record is being written").number
    }

    fn on_read_back(
        &mut self,
        failure: Option<String>,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> LogResult {
        let number = self.writing_number();
        let object = object_name(number);
        let bytes = match (reply, failure) {
            (StoreReply::Bytes(bytes), _) => bytes,
            (StoreReply::Missing, Some(reason)) => {
                return Err(LogError::Store { object, reason });
            }
            // The app master that still leads had taken this number, and has deleted the record
            // since.
            (StoreReply::Missing, None) if self.phase == LogPhase::Fencing => {
                self.writing = None;
                self.phase = LogPhase::Surveying;
                self.list_records(out);
                return Ok(None);
            }
            // No app master deletes a record after our fence, so a person has emptied the folder.
            (StoreReply::Missing, None) => {
                let reason = "it was removed while the job ran".to_string();
                return Err(LogError::Store { object, reason });
            }
            (reply, _) => return Err(store_error(&object, &reply)),
        };
        let ours = self.writing.as_ref().is_some_and(|writing| writing.bytes == bytes);
        if ours {
            return self.on_written(out);
        }
        self.on_taken(number, &bytes, out)
    }

    /// Another record has the number that we wanted for ours.
    fn on_taken(&mut self, number: LogNumber, bytes: &[u8], out: &mut Vec<Effect>) -> LogResult {
        let record = Record::decode(bytes);
        if self.phase == LogPhase::Fencing {
            self.records.insert(number, record);
            return self.write_fence(out);
        }
        let record = record.map_err(|error| LogError::Unreadable {
            object: object_name(number),
            reason: error.to_string(),
        })?;
        if record.term() >= self.term {
            return Err(self.superseded_error(record.term()));
        }
        // It is void, because our fence comes before it.
        self.next = number.next();
        let writing = self.writing.take().expect("a record is being written");
        self.create_record(writing.bytes, out);
        Ok(None)
    }

    fn on_written(&mut self, out: &mut Vec<Effect>) -> LogResult {
        let writing = self.writing.take().expect("a record is being written");
        let number = writing.number;
        assert_eq!(number, self.next);
        self.next = number.next();
        let led_at = core::mem::replace(&mut self.led_at, writing.since);
        match self.phase {
            LogPhase::Fencing => {
                self.fence = Some(number);
                self.records.insert(number, Ok(self.our_fence()));
                self.phase = LogPhase::Verifying;
                self.list_records(out);
                Ok(None)
            }
            LogPhase::Appending => {
                let fence = self.fence.filter(|fence| *fence < number);
                let fence = fence.expect("our fence comes before every record");
                if self.now.since(led_at) < FENCE_LIFE_MIN {
                    self.phase = LogPhase::Open;
                    return Ok(Some(LogEvent::Appended { number }));
                }
                // The number may have been free only because a successor's fence was deleted. Ours
                // would have been deleted before it.
                let request = StoreRequest::Get { name: object_name(fence) };
                self.requests.issue(LogCall::Confirm(number), request, RetryPolicy::Endless, out);
                Ok(None)
            }
            phase => unreachable!("nothing is written in phase {phase:?}"),
        }
    }

    fn on_confirmed(&mut self, number: LogNumber, reply: StoreReply) -> LogResult {
        let object = object_name(self.fence.expect("the log is open"));
        match reply {
            // A damaged fence still holds its number.
            StoreReply::Bytes(bytes)
                if Record::decode(&bytes).iter().all(|it| *it == self.our_fence()) =>
            {
                self.phase = LogPhase::Open;
                Ok(Some(LogEvent::Appended { number }))
            }
            StoreReply::Bytes(_) | StoreReply::Missing => Err(LogError::FenceGone { object }),
            reply => Err(store_error(&object, &reply)),
        }
    }

    fn superseded_error(&self, theirs: AppTerm) -> LogError {
        LogError::Superseded { app: self.identity.app.clone(), ours: self.term, theirs }
    }
}

type LogResult = Result<Option<LogEvent>, LogError>;

fn store_error(object: &str, reply: &StoreReply) -> LogError {
    LogError::Store { object: object.to_string(), reason: reply.failure() }
}

#[cfg(test)]
mod tests;
