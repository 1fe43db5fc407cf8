//! What the executors of a new version read before they listen.
//!
//! They start while the version before runs on, and the masters tell that version to stop only when
//! they listen. By then, most of the state that they will get has been stored. So they read it
//! first. When the version before has stopped, only its last changes are left to be read.
//!
//! Meanwhile they look into the log from time to time. If the version before has ended, their own
//! app master waits for them, so they listen at once.
//!
//! This may go wrong in any way: a record of the log may be void, or the tasks may get other
//! places. [`PreparedState`] says why the result of the app does not depend on it.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::sink::ObjectRef;
use crate::app::{EXECUTORS_WAIT, seat_among};
use crate::cluster::master::duties::{START_PATIENCE, lowest_inherited_term};
use crate::common::dag::Kind;
use crate::common::limits::{
    READ_AHEAD_BYTES_MIN, READ_AHEAD_LOOK_INTERVAL, READ_AHEAD_LOOK_MAX, READ_AHEAD_MAX,
    READ_AHEAD_OBJECTS_MAX, READ_AHEAD_ROUNDS_MAX,
};
use crate::dataplane::checkpoint::record::{
    EpochRecord, FOLDER, Record, TaskKey, number_of, object_name,
};
use crate::dataplane::checkpoint::retention::is_sst_file;
use crate::dataplane::executor::{PreparedState, Program};
use crate::id::{AppTerm, LogNumber, TaskId, Token};
use crate::protocol::control::{LaunchOrder, Role};
use crate::request::{StoreReply, StoreRequest};
use crate::time::{Duration, Time};

const _: () = assert!(
    READ_AHEAD_LOOK_INTERVAL.as_secs() + READ_AHEAD_LOOK_MAX.as_secs() < EXECUTORS_WAIT.as_secs()
        && READ_AHEAD_MAX.as_secs() < START_PATIENCE.as_secs(),
    "reading ahead delays neither the app master nor the masters"
);
/// The last epoch is among the newest records of the log. Others are those of its app master's
/// start, and of tasks that were deployed again.
const RECORDS_MAX: usize = 16;
/// A task that has been begun gets new objects if there are this many. Some stores take a while for
/// each, however small it is.
const OBJECTS_MIN: usize = 4;

/// Reads the state of the tasks that an executor will probably get.
///
/// A driver calls [`Self::request`] until there is nothing more to request. Then it waits for an
/// answer, as long as [`Self::patience`] says.
pub struct ReadAhead {
    program: Arc<Program>,
    /// The executor's seat, and the number of seats.
    seat: (usize, usize),
    /// A record with this term or a higher one is from the executor's own version.
    own_terms: AppTerm,
    /// The bytes that its tasks can hold; 0 for no limit.
    memory: usize,
    /// Objects of a task that have fewer bytes together are left to the task, if they are few.
    least: u64,
    state: PreparedState,
    /// Tasks that have to read their state themselves.
    failed: BTreeSet<TaskId>,
    /// The number of requests so far.
    requests: u64,
    look: ReadAheadStep,
    /// When it made the last request to the log.
    asked: Time,
    /// The objects to request. Those of a task are in the order of its chain.
    left: VecDeque<(TaskId, ObjectRef)>,
    /// Those that were requested, in the same order.
    open: VecDeque<OpenObject>,
    /// How often it has found out what there is to read.
    rounds: u32,
    end: Time,
    /// True if the executor has to listen now.
    is_done: bool,
}

/// What it does in the log. The next item of a list is its last one.
#[derive(Debug)]
enum ReadAheadStep {
    /// It lists the records at this time, or earlier if it has nothing else to do.
    Due(Time),
    Listing(Token),
    /// It reads one of these records next.
    Next(Vec<LogNumber>),
    /// It reads a record, and then perhaps one of these older ones.
    Reading(Token, Vec<LogNumber>),
}

/// An object that was requested.
struct OpenObject {
    token: Token,
    task: TaskId,
    object: ObjectRef,
    reply: Option<StoreReply>,
}

impl ReadAhead {
    /// What the executor with this order reads. None if its app does not continue from the state of
    /// another one, or replaces only a part of it.
    #[must_use]
    pub fn new(now: Time, order: &LaunchOrder, program: &Arc<Program>) -> Option<Self> {
        let Role::Executor(executor) = order.process.role else { return None };
        let spec = &order.spec;
        let own_terms = lowest_inherited_term(order.process.app, spec)?;
        // The first executors of a version have the numbers from 1 on. Later ones replace them.
        let (seat, seats) = ((executor.0 as usize).checked_sub(1)?, spec.executors as usize);
        (seat < seats && spec.part.is_none()).then(|| Self {
            program: Arc::clone(program),
            seat: (seat, seats),
            own_terms,
            memory: usize::try_from(spec.executor.memory).unwrap_or(usize::MAX),
            least: READ_AHEAD_BYTES_MIN,
            state: PreparedState::new(Arc::clone(program)),
            failed: BTreeSet::new(),
            requests: 0,
            look: ReadAheadStep::Due(now),
            asked: now,
            left: VecDeque::new(),
            open: VecDeque::new(),
            rounds: 0,
            end: now + READ_AHEAD_MAX,
            is_done: false,
        })
    }

    /// Reads small states, too. For tests, whose states are small.
    #[must_use]
    pub fn of_any_size(self) -> Self {
        Self { least: 0, ..self }
    }

    /// The next request to the checkpoint store; none if there is nothing more to request now.
    /// Several can be open. Call [`Self::answer`] with their answers, in any order.
    pub fn request(&mut self, now: Time) -> Option<(Token, StoreRequest)> {
        self.is_done |= now >= self.end;
        if self.is_done {
            return None;
        }
        let token = Token(self.requests);
        let is_idle = self.is_idle();
        let request = match &mut self.look {
            ReadAheadStep::Due(at) if is_idle || *at <= now => {
                (self.look, self.asked) = (ReadAheadStep::Listing(token), now);
                StoreRequest::List { prefix: FOLDER.to_string() }
            }
            ReadAheadStep::Next(records) => {
                let Some(number) = records.pop() else {
                    self.is_done = true;
                    return None;
                };
                let older = core::mem::take(records);
                (self.look, self.asked) = (ReadAheadStep::Reading(token, older), now);
                StoreRequest::Get { name: object_name(number) }
            }
            ReadAheadStep::Due(_) | ReadAheadStep::Listing(_) | ReadAheadStep::Reading(..) => {
                self.next_object(token)?
            }
        };
        self.requests += 1;
        Some((token, request))
    }

    /// How long to wait for an answer; none if the executor has to listen now.
    #[must_use]
    pub fn patience(&self, now: Time) -> Option<Duration> {
        let next = match self.look {
            ReadAheadStep::Due(at) => at,
            _ => self.asked + READ_AHEAD_LOOK_MAX,
        };
        (!self.is_done).then(|| next.min(self.end).since(now))
    }

    /// This time has passed without an answer. If the log cannot be read, the executor may be
    /// awaited.
    pub fn handle_timeout(&mut self, now: Time) {
        let is_late = now >= self.asked + READ_AHEAD_LOOK_MAX;
        self.is_done |= is_late && !matches!(self.look, ReadAheadStep::Due(_));
    }

    /// The answer to a request.
    pub fn answer(&mut self, now: Time, token: Token, reply: StoreReply) {
        let next = ReadAheadStep::Due(now + READ_AHEAD_LOOK_INTERVAL);
        match core::mem::replace(&mut self.look, next) {
            ReadAheadStep::Listing(asked) if asked == token => self.choose_records(&reply),
            ReadAheadStep::Reading(asked, older) if asked == token => self.on_record(&reply, older),
            look => {
                self.look = look;
                if let Some(open) = self.open.iter_mut().find(|it| it.token == token) {
                    open.reply = Some(reply);
                }
                while let Some(open) = self.next_read() {
                    self.read(open);
                }
            }
        }
    }

    /// What was read.
    #[must_use]
    pub fn finish(self) -> PreparedState {
        self.state
    }

    fn is_idle(&self) -> bool {
        self.left.is_empty() && self.open.is_empty()
    }

    /// True if the executor may hold this many bytes more.
    fn has_room(&self, bytes: u64) -> bool {
        self.memory == 0 || self.state.allocated() as u64 + bytes <= self.memory as u64
    }

    /// Requests the next object, unless enough of them are on their way.
    fn next_object(&mut self, token: Token) -> Option<StoreRequest> {
        let (_, next) = self.left.front()?;
        let bytes: u64 = self.open.iter().map(|it| it.object.len).sum();
        let is_full = self.open.len() >= READ_AHEAD_OBJECTS_MAX || !self.has_room(bytes + next.len);
        if is_full && !self.open.is_empty() {
            return None;
        }
        let (task, object) = self.left.pop_front()?;
        let name = object.name.clone();
        self.open.push_back(OpenObject { token, task, object, reply: None });
        Some(StoreRequest::Get { name })
    }

    /// Takes the list of the log's records: the last epoch is one of the newest.
    fn choose_records(&mut self, reply: &StoreReply) {
        let StoreReply::Names(names) = reply else {
            self.is_done = true;
            return;
        };
        let mut numbers: Vec<_> = names.iter().filter_map(|name| number_of(name)).collect();
        numbers.sort_unstable();
        self.look =
            ReadAheadStep::Next(numbers.split_off(numbers.len().saturating_sub(RECORDS_MAX)));
    }

    /// Takes a record of the log. `older` are the records before it.
    fn on_record(&mut self, reply: &StoreReply, older: Vec<LogNumber>) {
        let record = match reply {
            StoreReply::Bytes(bytes) => Record::decode(bytes).ok(),
            _ => None,
        };
        match record {
            // The app master of the executor's own version waits for it.
            Some(record) if record.term() >= self.own_terms => self.is_done = true,
            Some(Record::Epoch(record)) if !record.stopped && !record.finished => {
                self.plan_reads(&record);
            }
            // The version before has ended.
            Some(Record::Epoch(_) | Record::Closed(_)) => self.is_done = true,
            Some(Record::Fence(_) | Record::Attempt(_)) | None => {
                self.look = ReadAheadStep::Next(older)
            }
        }
    }

    /// Finds what is left to be read of an epoch, unless it still reads an earlier one.
    fn plan_reads(&mut self, record: &EpochRecord) {
        if !self.is_idle() {
            return;
        }
        self.rounds += 1;
        self.state.set_key_groups(record.key_groups);
        let (seat, seats) = self.seat;
        let operators = self.program.graph.with_ids().filter(|(_, it)| it.kind == Kind::Operator);
        for (id, processor) in operators {
            let parallelism = processor.parallelism;
            for index in 0..parallelism {
                let task = TaskId { processor: id, index };
                let key = TaskKey { uid: processor.uid.clone(), index, parallelism };
                if seat_among(task, parallelism, seats) != seat || self.failed.contains(&task) {
                    continue;
                }
                let Some(part) = record.tasks.get(&key) else { continue };
                if part.chain.first().is_some_and(|object| is_sst_file(&object.name)) {
                    // A state in an LSM tree is ready as soon as its manifest has been read.
                    self.state.discard_state(task);
                    continue;
                }
                let missing = self.state.missing_objects(task, &part.chain);
                let has_begun = missing.len() < part.chain.len();
                let bytes: u64 = missing.iter().map(|object| object.len).sum();
                if bytes >= self.least || (has_begun && missing.len() >= OBJECTS_MIN) {
                    self.left.extend(missing.iter().map(|object| (task, object.clone())));
                }
            }
        }
        self.is_done = self.left.is_empty() || self.rounds > READ_AHEAD_ROUNDS_MAX;
    }

    /// The next object that has come and can be read: those of a task are read in their order.
    fn next_read(&mut self) -> Option<OpenObject> {
        let is_next = |index: &usize| {
            let open = &self.open[*index];
            open.reply.is_some() && self.open.iter().take(*index).all(|it| it.task != open.task)
        };
        let index = (0..self.open.len()).find(is_next)?;
        self.open.remove(index)
    }

    /// Gives an object to the operators of its task. If they cannot continue with it, they forget
    /// what they have read.
    fn read(&mut self, open: OpenObject) {
        let OpenObject { task, object, reply, .. } = open;
        if let Some(StoreReply::Bytes(bytes)) = &reply
            && self.has_room(bytes.len() as u64)
            && self.state.read(task, object, bytes)
        {
            return;
        }
        // The version before may have deleted it, because it has written a full snapshot or merged
        // the last objects.
        if reply != Some(StoreReply::Missing) {
            self.failed.insert(task);
        }
        self.state.discard_state(task);
        self.left.retain(|(other, _)| *other != task);
        self.open.retain(|it| it.task != task);
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::format;
    use alloc::string::String;

    use super::*;
    use crate::common::dag::{Graph, Processor};
    use crate::dataplane::checkpoint::record::{ClosedRecord, Fence, Identity};
    use crate::dataplane::task::{QuarantinePolicy, TaskOptions};
    use crate::id::{AppId, Epoch, ExecutorId};
    use crate::protocol::control::{AppSpec, ProcessId};
    use crate::protocol::message::TaskSnapshot;

    /// What an executor reads ahead whose app uses the state folder of app 1.
    fn ahead(app: u64, executor: u32) -> Option<ReadAhead> {
        let processor = Processor {
            uid: "count".into(),
            kind: Kind::Operator,
            operators: Vec::new(),
            parallelism: 2,
            inputs: Vec::new(),
            outputs: Vec::new(),
        };
        let graph = Graph { processors: [processor].into(), ..Graph::default() };
        let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
        let program = Arc::new(Program { graph, factories: Vec::new(), options });
        let role = Role::Executor(ExecutorId(executor));
        let process = ProcessId { app: AppId(app), role };
        let spec = AppSpec { state: "app-1".into(), executors: 2, ..AppSpec::default() };
        ReadAhead::new(Time::ZERO, &LaunchOrder { process, spec, token: 0 }, &program)
    }

    /// An epoch in which each task has a large object and a small one.
    fn epoch(stopped: bool) -> Record {
        let task = |index: u32| {
            let key = TaskKey { uid: "count".into(), index, parallelism: 2 };
            let object = |len| ObjectRef { name: format!("{index} of {len}"), len, crc: 0 };
            let chain = [object(READ_AHEAD_BYTES_MIN), object(1)].into();
            (key, TaskSnapshot { chain, ..TaskSnapshot::default() })
        };
        let (term, epoch, tasks) = (AppTerm(1), Epoch(7), (0..2).map(task).collect());
        Record::Epoch(EpochRecord { term, epoch, stopped, tasks, ..EpochRecord::default() })
    }

    fn fence(term: u64) -> Record {
        Record::Fence(Fence { term: AppTerm(term), incarnation: 1, identity: Identity::default() })
    }

    /// The first object that an executor of app 2 reads if the log has these records.
    fn first_object(records: &[Record]) -> Option<String> {
        let mut ahead = ahead(2, 2).expect("its app continues app 1");
        let named = (1..).map(|number| object_name(LogNumber(number)));
        let mut store: BTreeMap<String, Vec<u8>> =
            named.zip(records.iter().map(Record::encode)).collect();
        loop {
            let (token, request) = ahead.request(Time::ZERO)?;
            if let StoreRequest::Get { name } = &request
                && !store.contains_key(name)
            {
                return Some(name.clone());
            }
            let reply = request.perform(&mut store);
            ahead.answer(Time::ZERO, token, reply);
        }
    }

    #[test]
    fn an_executor_reads_the_large_objects_of_its_tasks() {
        let expected = Some(format!("1 of {READ_AHEAD_BYTES_MIN}"));
        assert_eq!(first_object(&[fence(1), epoch(false)]), expected);
        assert_eq!(first_object(&[fence(1), epoch(false), fence(2)]), expected);
    }

    /// A fence of the app master of app 2.
    fn own_fence() -> Record {
        fence(lowest_inherited_term(AppId(2), &AppSpec::default()).expect("it continues app 1").0)
    }

    #[test]
    fn an_executor_for_which_its_app_waits_reads_nothing_ahead() {
        assert!(ahead(1, 2).is_none(), "the folder is its own");
        assert!(ahead(2, 3).is_none(), "it replaces another one");
        let closed =
            ClosedRecord { term: AppTerm(1), epoch: Epoch(7), identity: Identity::default() };
        for last in [epoch(true), Record::Closed(closed), own_fence()] {
            assert_eq!(first_object(&[fence(1), epoch(false), last]), None);
        }
        assert_eq!(first_object(&[]), None);
    }

    #[test]
    fn an_executor_reads_several_objects_at_once_until_its_app_master_begins() {
        let mut ahead = ahead(2, 2).expect("its app continues app 1");
        let look = |ahead: &mut ReadAhead, now, record: &Record| {
            let names = StoreReply::Names([object_name(LogNumber(1))].into());
            for reply in [names, StoreReply::Bytes(record.encode())] {
                let (token, _) = ahead.request(now).expect("it looks into the log");
                ahead.answer(now, token, reply);
            }
        };
        look(&mut ahead, Time::ZERO, &epoch(false));
        let both = core::iter::from_fn(|| ahead.request(Time::ZERO)).count();
        assert_eq!((both, ahead.patience(Time::ZERO)), (2, Some(READ_AHEAD_LOOK_INTERVAL)));
        let later = Time::ZERO + READ_AHEAD_LOOK_INTERVAL;
        look(&mut ahead, later, &epoch(false));
        assert_eq!(ahead.patience(later), Some(READ_AHEAD_LOOK_INTERVAL), "it still reads");
        let last = later + READ_AHEAD_LOOK_INTERVAL;
        look(&mut ahead, last, &own_fence());
        assert_eq!((ahead.request(last), ahead.patience(last)), (None, None));
    }

    #[test]
    fn an_executor_listens_if_the_log_cannot_be_read() {
        let mut ahead = ahead(2, 2).expect("its app continues app 1");
        assert!(ahead.request(Time::ZERO).is_some());
        assert_eq!(ahead.patience(Time::ZERO), Some(READ_AHEAD_LOOK_MAX));
        ahead.handle_timeout(Time::ZERO + READ_AHEAD_LOOK_INTERVAL);
        let late = Time::ZERO + READ_AHEAD_LOOK_MAX;
        assert_eq!(ahead.patience(late), Some(Duration::ZERO));
        ahead.handle_timeout(late);
        assert_eq!(ahead.patience(late), None);
    }
}
