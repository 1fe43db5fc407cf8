//! Which records of a commit log have to be read.
//!
//! The releases have left a fence in the log for each app master, and so does one that commits no
//! epoch. There can be thousands, and to read one takes a cloud's store some tens of milliseconds.
//! But only records from the highest floor on count. So a reader begins with the last records,
//! which say where the floor is, and leaves out what is below it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::history::{Records, floor};
use super::record::object_name;
use super::requests::{RetryPolicy, StoreCalls};
use crate::effect::Effect;
use crate::id::LogNumber;
use crate::request::StoreRequest;

/// Records that are read before the reader looks whether earlier ones count. An app master that
/// dies leaves a few records just below the floor. They are among these, so the next one finds and
/// deletes them.
const RECORDS_TOGETHER: usize = 64;

/// Records that are read at the same time: enough to hide the store's latency without flooding it.
const READS_AT_ONCE: usize = 16;

/// The records of a log that a reader has listed and not read.
#[derive(Clone, Debug, Default)]
pub(super) struct UnreadRecords {
    /// Those that are read now, in their order.
    now: VecDeque<LogNumber>,
    /// Those before them, in their order.
    earlier: Vec<LogNumber>,
    /// Records below this number are left out.
    begin: LogNumber,
}

impl UnreadRecords {
    /// The store has listed these records, which are in their order. All that were listed before
    /// have been read or left out.
    pub(super) fn on_listed(&mut self, mut numbers: Vec<LogNumber>) {
        assert!(self.now.is_empty() && self.earlier.is_empty(), "one list is read at a time");
        numbers.retain(|number| *number >= self.begin);
        self.earlier = numbers;
        self.take_last();
    }

    /// Requests the next records. `read` are all that have been read, and `purpose` says what the
    /// request for a record is for. False if every record that counts has been read.
    pub(super) fn read_on<P>(
        &mut self,
        read: &Records,
        requests: &mut StoreCalls<P>,
        purpose: fn(LogNumber) -> P,
        out: &mut Vec<Effect>,
    ) -> bool {
        loop {
            while requests.len() < READS_AT_ONCE {
                let Some(number) = self.pop() else { break };
                let request = StoreRequest::Get { name: object_name(number) };
                requests.issue(purpose(number), request, RetryPolicy::Bounded, out);
            }
            if requests.len() > 0 {
                return true;
            }
            if !self.go_back(read) {
                return false;
            }
        }
    }

    /// The next record to read; none if the reader has to wait for the others first.
    fn pop(&mut self) -> Option<LogNumber> {
        self.now.pop_front()
    }

    /// Continues with earlier records. `read` are all that have been read, and no answer is
    /// missing. False if no other record counts.
    fn go_back(&mut self, read: &Records) -> bool {
        let floor = floor(read);
        if self.earlier.first().is_some_and(|first| *first < floor) {
            self.earlier.retain(|number| *number >= floor);
            self.begin = floor.max(self.begin);
        }
        self.take_last();
        !self.now.is_empty()
    }

    fn take_last(&mut self) {
        let last = self.earlier.len().saturating_sub(RECORDS_TOGETHER);
        self.now = self.earlier.split_off(last).into();
    }
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;
    use alloc::collections::BTreeMap;
    use alloc::string::String;

    use proptest::prelude::*;

    use super::super::history::{History, settle};
    use super::super::log::{Log, LogEvent};
    use super::super::record::{AttemptRecord, EpochRecord, Fence, Identity, Record, TaskKey};
    use super::*;
    use crate::id::{AppTerm, Attempt, Epoch};
    use crate::time::Time;

    fn fence(term: u64) -> Record {
        let identity = Identity::default();
        Record::Fence(Fence { term: AppTerm(term), incarnation: term, identity })
    }

    fn epoch(term: u64, epoch: u64, floor: LogNumber) -> Record {
        let (term, epoch) = (AppTerm(term), Epoch(epoch));
        Record::Epoch(EpochRecord { term, epoch, floor, ..EpochRecord::default() })
    }

    fn attempt(term: u64, count: u64) -> Record {
        let task = TaskKey { uid: "count".into(), index: 0, parallelism: 1 };
        Record::Attempt(AttemptRecord {
            term: AppTerm(term),
            attempt: Attempt(count),
            tasks: [task].into(),
            ..AttemptRecord::default()
        })
    }

    /// A log that app masters have written one after the other. Each step says what comes next, and
    /// whether an app master that commits an epoch lives until it has deleted what is below the
    /// floor.
    fn written(steps: &[(u8, bool)]) -> Records {
        let mut records = Records::new();
        let (mut term, mut last, mut committed) = (1, LogNumber(0), 0);
        for (number, (next, deletes)) in (1..).map(LogNumber).zip(steps) {
            let record = match next {
                0 => {
                    let floor = core::mem::replace(&mut last, number);
                    if *deletes {
                        records.retain(|number, record| {
                            *number >= floor || matches!(record, Ok(Record::Fence(_)))
                        });
                    }
                    committed += 1;
                    epoch(term, committed, floor)
                }
                1 => attempt(term, number.0),
                _ => {
                    term += 1;
                    fence(term)
                }
            };
            records.insert(number, Ok(record));
        }
        records
    }

    fn read(log: &Records) -> Records {
        let (mut unread, mut read) = (UnreadRecords::default(), Records::new());
        unread.on_listed(log.keys().copied().collect());
        loop {
            while let Some(number) = unread.pop() {
                read.insert(number, log[&number].clone());
            }
            if !unread.go_back(&read) {
                return read;
            }
        }
    }

    proptest! {
        #[test]
        fn what_is_left_out_says_nothing(
            steps in prop::collection::vec((0_u8..30, any::<bool>()), 0..400),
        ) {
            let log = written(&steps);
            let content = |records: &Records| History { stale: Vec::new(), ..settle(records) };
            prop_assert_eq!(content(&read(&log)), content(&log));
        }
    }

    /// Opens a log. Returns what is in it, the term of the new app master, and how many records it
    /// has read.
    fn open(store: &mut BTreeMap<String, Vec<u8>>) -> (Box<History>, AppTerm, usize) {
        let (mut log, mut out, mut reads) = (Log::new(Identity::default(), 0, None), Vec::new(), 0);
        log.start(&mut out);
        while let Some(effect) = out.pop() {
            let Effect::Store { token, request } = effect else { panic!("{effect:?}") };
            reads += usize::from(matches!(request, StoreRequest::Get { .. }));
            let reply = request.perform(store);
            match log.handle_stored(Time::ZERO, token, reply, &mut out) {
                None => {}
                Some(LogEvent::Opened(history)) => return (history, log.term(), reads),
                event => panic!("{event:?}"),
            }
        }
        panic!("it waits for nothing")
    }

    #[test]
    fn an_app_master_does_not_read_all_fences_before_it() {
        let named = |(number, record): (u64, Record)| (object_name(LogNumber(number)), record);
        let fences = (1..=1_000).map(|term| (term, fence(term)));
        let (first, second) = (epoch(1_000, 1, LogNumber(0)), epoch(1_000, 2, LogNumber(1_001)));
        let log = fences.chain([(1_001, first), (1_002, second)]).map(named);
        let mut store = log.map(|(name, record)| (name, record.encode())).collect();
        let (history, term, reads) = open(&mut store);
        let found = history.epochs.iter().map(|(number, _)| number.0);
        assert!(found.eq([1_001, 1_002]));
        assert_eq!((term, reads), (AppTerm(1_001), RECORDS_TOGETHER));
        assert_eq!(store.len(), 1_003, "its own fence is behind all others");
    }
}
