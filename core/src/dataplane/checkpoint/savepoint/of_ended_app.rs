//! A savepoint of an app that has ended: a copy of the last epoch in its log.
//!
//! No app master leads the app any more. So the node that makes the savepoint reads the log,
//! without writing to it. If the app continues meanwhile, it may delete objects that are still to
//! be copied. Each copy is checked, so the savepoint then fails and nothing is kept under its name.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{SavepointError, SavepointWriter, store_error};
use crate::dataplane::checkpoint::history::{Records, settle};
use crate::dataplane::checkpoint::record::{FOLDER, Record, number_of, object_name};
use crate::dataplane::checkpoint::requests::{RetryPolicy, StoreCalls};
use crate::dataplane::checkpoint::unread::UnreadRecords;
use crate::effect::Effect;
use crate::id::{Epoch, LogNumber, Token};
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// Separates the tokens of the log's requests from those of the copy.
const READING: u64 = 0;
const COPYING: u64 = 1;

#[derive(Clone, Debug)]
enum LastEpochCall {
    List,
    Read(LogNumber),
}

/// A savepoint of an ended app that is being made. All requests go to the app's own folder.
#[derive(Clone, Debug)]
pub struct LastEpoch {
    requests: StoreCalls<LastEpochCall>,
    records: Records,
    unread: UnreadRecords,
    is_read: bool,
    making: SavepointWriter,
}

impl LastEpoch {
    /// Starts a savepoint of this name, which has to be valid.
    pub fn begin(name: String, out: &mut Vec<Effect>) -> Self {
        let making = SavepointWriter::begin(COPYING, 0, name, out);
        let mut requests = StoreCalls::new(READING);
        let list = StoreRequest::List { prefix: FOLDER.to_string() };
        requests.issue(LastEpochCall::List, list, RetryPolicy::Bounded, out);
        let (records, unread) = (Records::new(), UnreadRecords::default());
        Self { requests, records, unread, is_read: false, making }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        self.requests.next_timeout().into_iter().chain(self.making.next_timeout()).min()
    }

    /// Repeats requests that are due.
    pub fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.requests.handle_timeout(now, out);
        self.making.handle_timeout(now, out);
    }

    /// Handles an answer of the store. Returns the result as soon as there is one.
    pub fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Option<Result<Epoch, SavepointError>> {
        if !self.requests.owns_token(token) {
            let over = self.making.handle_stored(now, token, reply, out);
            return over.or_else(|| self.copy_if_ready(out).err().map(Err));
        }
        let (purpose, reply) = self.requests.take_answer(now, token, reply, out)?;
        let read = self.read(purpose, reply, out).and_then(|()| self.copy_if_ready(out));
        read.err().map(Err)
    }

    fn read(
        &mut self,
        purpose: LastEpochCall,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Result<(), SavepointError> {
        match (purpose, reply) {
            (LastEpochCall::List, StoreReply::Names(names)) => {
                let mut numbers: Vec<_> = names.iter().filter_map(|name| number_of(name)).collect();
                numbers.sort_unstable();
                self.unread.on_listed(numbers);
            }
            (LastEpochCall::Read(number), StoreReply::Bytes(bytes)) => {
                self.records.insert(number, Record::decode(&bytes));
            }
            (LastEpochCall::Read(_), StoreReply::Missing) => {}
            (LastEpochCall::List, reply) => return Err(store_error(FOLDER.to_string(), &reply)),
            (LastEpochCall::Read(number), reply) => {
                return Err(store_error(object_name(number), &reply));
            }
        }
        let Self { requests, records, unread, .. } = self;
        self.is_read = !unread.read_on(records, requests, LastEpochCall::Read, out);
        Ok(())
    }

    /// Copies the last epoch once it is known and the name is found to be free.
    fn copy_if_ready(&mut self, out: &mut Vec<Effect>) -> Result<(), SavepointError> {
        if !self.is_read || !self.making.is_free() {
            return Ok(());
        }
        let history = settle(&self.records);
        let last = history.epochs.last();
        // An unreadable record behind the last epoch may have been a later one.
        let after = last.map_or(LogNumber(0), |(number, _)| *number);
        if let Some(damaged) = history.damaged.iter().find(|damaged| damaged.number > after) {
            let (object, reason) = (object_name(damaged.number), damaged.error.to_string());
            return Err(SavepointError::Damaged { object, reason });
        }
        let Some((_, record)) = last else { return Err(SavepointError::Empty) };
        let visible = record.sinks_committed.max(history.closed.unwrap_or_default());
        self.making.keep_last(record, visible, out);
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use alloc::collections::BTreeMap;

    use super::*;
    use crate::api::sink::ObjectRef;
    use crate::dataplane::checkpoint::record::{EpochRecord, TaskKey};
    use crate::id::AppTerm;
    use crate::protocol::message::TaskSnapshot;

    type Store = BTreeMap<String, Vec<u8>>;

    /// Makes a savepoint in a store that always answers.
    pub(crate) fn run(store: &mut Store, name: &str) -> Result<Epoch, SavepointError> {
        let mut out = Vec::new();
        let mut savepoint = LastEpoch::begin(name.to_string(), &mut out);
        while !out.is_empty() {
            for effect in core::mem::take(&mut out) {
                let Effect::Store { token, request } = effect else { continue };
                let reply = request.perform(store);
                if let Some(result) = savepoint.handle_stored(Time::ZERO, token, reply, &mut out) {
                    return result;
                }
            }
        }
        panic!("it waits for nothing");
    }

    /// The log of an app that was killed at epoch 7, with a record in its quarantine since epoch 5.
    fn killed() -> Store {
        let mut record =
            EpochRecord { term: AppTerm(1), epoch: Epoch(7), ..EpochRecord::default() };
        let key = TaskKey { uid: "count".into(), index: 0, parallelism: 1 };
        record.tasks.insert(key, TaskSnapshot::default());
        record.aside.put("quarantine/count-0/t1-a1-e0000000005");
        let object = |name: &str, bytes: &[u8]| (name.to_string(), bytes.to_vec());
        Store::from([
            (object_name(LogNumber(2)), Record::Epoch(record).encode()),
            object("quarantine/count-0/t1-a1-e0000000005", b"bad"),
            object("quarantine/count-0/t1-a1-e0000000009", b"not committed"),
        ])
    }

    fn epoch(store: &Store, record: &str) -> EpochRecord {
        match Record::decode(&store[record]) {
            Ok(Record::Epoch(record)) => record,
            other => panic!("it is an epoch: {other:?}"),
        }
    }

    /// The quarantined objects that the savepoint `a` names.
    fn named(store: &Store) -> Vec<String> {
        let kept = epoch(store, "savepoints/a/record");
        let objects = kept.tasks.into_values().flat_map(|task| task.quarantine);
        objects.map(|object| object.name).collect()
    }

    #[test]
    fn the_quarantine_comes_along() {
        let mut store = killed();
        assert_eq!(run(&mut store, "a"), Ok(Epoch(7)));
        let kept = epoch(&store, "savepoints/a/record");
        assert_eq!(kept.sinks_committed, Epoch(0), "some output may not be visible");
        assert_eq!(named(&store), ["quarantine/count-0/t1-a1-e0000000005"]);
        assert_eq!(store["savepoints/a/quarantine/count-0/t1-a1-e0000000005"], b"bad");
    }

    #[test]
    fn a_user_may_have_deleted_records_after_the_end() {
        let object = "quarantine/count-0/t1-a1-e0000000005";
        for is_deleted in [false, true] {
            let mut store = killed();
            let last = object_name(LogNumber(2));
            let mut record = epoch(&store, &last);
            let task = record.tasks.values_mut().next().expect("it has a task");
            let crc = crc32c::crc32c(b"bad");
            task.quarantine.push(ObjectRef { name: object.to_string(), len: 3, crc });
            store.insert(last, Record::Epoch(record).encode());
            if is_deleted {
                store.remove(object);
            }
            assert_eq!(run(&mut store, "a"), Ok(Epoch(7)));
            let expected: Vec<String> =
                if is_deleted { Vec::new() } else { [object.to_string()].into() };
            assert_eq!(named(&store), expected);
        }
    }

    #[test]
    fn a_damaged_last_record_is_named() {
        let mut store = killed();
        store.insert(object_name(LogNumber(3)), b"rubbish".to_vec());
        let before = store.len();
        let error = run(&mut store, "a").expect_err("it may have been an epoch").to_string();
        assert!(error.contains("log/0000000003"), "{error}");
        assert_eq!(store.len(), before);
    }
}
