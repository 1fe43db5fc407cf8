//! How records leave the quarantine: they are given to their operators again, or dropped.
//!
//! The record of each epoch lists the objects in the quarantine. So an object leaves the quarantine
//! with the epoch that contains the effects of its records, or it stays. After a roll-back, a task
//! gets its orders again. A task takes an object only once in each attempt, however many requests
//! name it.
//!
//! Requests end with their app master. If another one takes over running tasks, they forget the
//! objects that they have not begun. What they have begun leaves the quarantine with the first
//! epoch of the new app master, which looks at the quarantine only after that.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::master::{AppRun, send};
use super::requests::MasterAction;
use super::tasks::DeployedTasks;
use crate::common::fault::{Fault, Faults};
use crate::common::limits::{REPLAY_DEADLINE, REPLAY_OBJECTS_MAX};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::dataplane::checkpoint::quarantine::QuarantineIndex;
use crate::dataplane::checkpoint::requests::{RetryPolicy, StoreCalls};
use crate::dataplane::checkpoint::retention::QUARANTINE;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::task::{QuarantineGroup, decode_quarantine};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, TaskId, Token};
use crate::protocol::message::{Message, ReplayCounts};
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// Separates the tokens of replays from those of the log, the collector and savepoints.
const LANE: u64 = 4;
/// Objects whose records are counted at the same time: each is in memory as a whole.
const COUNTS_AT_ONCE: usize = 4;

/// What a user wants to do with the quarantined records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuarantineRequest {
    /// Give them to the operators that have refused them.
    Replay,
    /// Forget them.
    Drop,
}

/// The result of a [`QuarantineRequest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct QuarantineResult {
    /// The epoch with which the last of the objects left the quarantine; none if no object left it.
    pub epoch: Option<Epoch>,
    /// Objects that have left. Records that were refused again are in new objects.
    pub objects: u64,
    /// The results of the records that were replayed.
    pub counts: ReplayCounts,
    /// Records that were late for an operator while these were replayed. They are in the
    /// quarantine.
    pub became_late: u64,
    /// Records that were dropped, without those in objects that could not be read.
    pub dropped: u64,
    /// There are more objects than one request takes: ask again.
    pub more: bool,
}

/// The answer to the request with this number.
pub type QuarantineReply = (u64, QuarantineRequest, Result<QuarantineResult, String>);

/// What a request does, and with which group of records; none means with all.
pub(crate) type RequestKind = (QuarantineRequest, Option<QuarantineGroup>);

/// The requests of an app master about the quarantine.
#[derive(Clone, Debug)]
pub(super) struct ReplayRequests {
    requests: StoreCalls<ReplayCall>,
    open: Option<OpenRequest>,
    replies: Vec<QuarantineReply>,
    /// Attempts whose objects were all deleted, according to the last list: see
    /// [`QuarantineIndex::emptied`].
    emptied: BTreeMap<String, Epoch>,
    /// The last object that a request has looked at, if there are more. The same request continues
    /// behind it: objects can stay where they are.
    looked: Option<(RequestKind, String)>,
    /// What tasks may still do for a request that was not complete in time.
    late: Option<LateOrders>,
    /// Tasks can repeat the results of earlier requests up to this epoch: its barrier may have
    /// passed them before they knew of the commit. Or objects are merged with it.
    repeats: Epoch,
    /// True until the first epoch of this app master has committed, if it has taken tasks over.
    /// That epoch has the results of requests to earlier app masters.
    follows: bool,
}

/// The orders of a request that was not complete in time.
#[derive(Clone, Debug)]
struct LateOrders {
    kind: RequestKind,
    /// The task of each object, and the attempt in which it got its orders.
    orders: BTreeMap<String, (TaskId, Attempt)>,
}

#[derive(Clone, Debug)]
enum ReplayCall {
    List,
    /// Count the records of this object.
    Count(String, UntakenObject),
}

/// What happens to an object that no task takes. If a request drops all of its records, it leaves
/// in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UntakenObject {
    /// It stays, because its task has ended.
    Ended,
    /// It stays, because the job has no processor of this name.
    Missing,
    /// It leaves as soon as it is counted.
    Dropped,
}

#[derive(Clone, Debug)]
struct OpenRequest {
    id: u64,
    leave: QuarantineRequest,
    /// The only records that are meant; none if all are.
    group: Option<QuarantineGroup>,
    deadline: Time,
    /// The quarantine at the time when the list was requested: the list contains all of it. None
    /// before that.
    before: Option<QuarantineIndex>,
    listed: bool,
    /// The last object of the list that this request looks at, if there are more.
    last: Option<String>,
    /// Objects whose epoch has not committed yet, each with its task and its progress.
    orders: BTreeMap<String, ReplayOrder>,
    /// The attempt in which each of these tasks got its orders.
    told: BTreeMap<TaskId, Option<Attempt>>,
    to_count: VecDeque<(String, UntakenObject)>,
    /// The objects that the next appended epoch drops, or that the last one has dropped.
    drops: BTreeSet<String>,
    left: QuarantineResult,
}

impl OpenRequest {
    const fn kind(&self) -> RequestKind {
        (self.leave, self.group)
    }

    /// Counts the records of an object that no task takes.
    fn count(&mut self, object: String, why: UntakenObject, reply: &StoreReply) {
        let records = match reply {
            StoreReply::Bytes(bytes) => decode_quarantine(bytes).ok(),
            _ => None,
        };
        let is_meant =
            |it: &&Quarantined| self.group.is_none_or(|group| QuarantineGroup::of(it) == group);
        // Without other records in it, the object can be dropped as a whole.
        let held = records.as_ref().map(Vec::len);
        let meant = records.map(|all| all.iter().filter(is_meant).count());
        let drops = meant.is_some() && meant == held && self.leave == QuarantineRequest::Drop;
        let QuarantineResult { counts, dropped, .. } = &mut self.left;
        match (
            meant.map(|records| records as u64),
            if drops { UntakenObject::Dropped } else { why },
        ) {
            (records, UntakenObject::Dropped) => {
                *dropped += records.unwrap_or_default();
                self.drops.insert(object);
            }
            (Some(records), UntakenObject::Ended) => counts.ended += records,
            (Some(records), UntakenObject::Missing) => counts.missing += records,
            (None, _) => counts.damaged += 1,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct ReplayOrder {
    task: TaskId,
    /// True if the task has processed the object.
    done: bool,
}

impl ReplayRequests {
    pub(super) fn new() -> Self {
        Self {
            requests: StoreCalls::new(LANE),
            open: None,
            replies: Vec::new(),
            emptied: BTreeMap::new(),
            looked: None,
            late: None,
            repeats: Epoch(0),
            follows: false,
        }
    }

    /// This app master has taken over tasks that run.
    pub(super) const fn on_takeover(&mut self) {
        self.follows = true;
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        let deadline = self.open.as_ref().map(|open| open.deadline);
        [self.requests.next_timeout(), deadline].into_iter().flatten().min()
    }

    /// True while a request is not complete.
    pub(super) const fn is_busy(&self) -> bool {
        self.open.is_some()
    }

    /// True if no task may take an object, or repeat the result of one that it has taken.
    pub(super) fn is_at_rest(&self, run: &AppRun, tasks: &DeployedTasks) -> bool {
        let mut orders = self.late.iter().flat_map(|late| late.orders.values());
        !(self.is_busy() || self.follows)
            && run.coordinator.committed() >= self.repeats
            && !orders.any(|(task, attempt)| tasks.is_current(*task, *attempt))
    }

    /// This epoch changes the objects of the quarantine, so a request lists them after its commit.
    pub(super) fn await_epoch(&mut self, epoch: Epoch) {
        self.repeats = self.repeats.max(epoch);
    }

    /// A task has quarantined this many late records. False unless records are being replayed.
    pub(super) fn count_late(&mut self, records: u64) -> bool {
        let open = self.open.as_mut().filter(|open| open.leave == QuarantineRequest::Replay);
        open.map(|open| open.left.became_late += records).is_some()
    }

    /// True if a request waits for an epoch, and not for a task.
    pub(super) fn awaits_epoch(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.before.is_none()) || self.awaits_commit()
    }

    /// True if every task has done its part, or if everything that is dropped is counted. The
    /// request then only waits for the commit.
    fn awaits_commit(&self) -> bool {
        let Some(open) = &self.open else { return false };
        let is_counted = open.to_count.is_empty() && self.requests.len() == 0;
        let waits = !open.orders.is_empty() || (is_counted && !open.drops.is_empty());
        waits && open.orders.values().all(|order| order.done)
    }

    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.requests.owns_token(token)
    }

    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.requests.handle_timeout(now, out);
        if self.open.as_ref().is_some_and(|open| open.deadline <= now) {
            self.keep_orders();
            self.fail_request(&format!(
                "the request was not complete after {} s. What it has started continues, and each \
                 record still counts once: list the quarantine, and ask again for what is left",
                REPLAY_DEADLINE.as_secs()
            ));
        }
    }

    /// Remembers what the present request has ordered, because its tasks continue with that.
    fn keep_orders(&mut self) {
        let Some(open) = &self.open else { return };
        let kind = open.kind();
        let told = |(object, order): (&String, &ReplayOrder)| {
            let attempt = open.told.get(&order.task).copied().flatten()?;
            Some((object.clone(), (order.task, attempt)))
        };
        let before = self.late.take().filter(|late| late.kind == kind);
        let mut orders = before.map(|late| late.orders).unwrap_or_default();
        orders.extend(open.orders.iter().filter_map(told));
        self.late = Some(LateOrders { kind, orders });
    }

    /// Why a request of this kind has to wait for an earlier one, if it has to.
    pub(super) fn reason_to_wait(
        &mut self,
        kind: RequestKind,
        tasks: &DeployedTasks,
    ) -> Option<&'static str> {
        if let Some(late) = &mut self.late {
            // A task that was rolled back has forgotten its orders.
            late.orders.retain(|_, (task, attempt)| tasks.is_current(*task, *attempt));
        }
        if self.is_busy() {
            return Some("another such request is running: try again when it is done");
        }
        // The results of tasks that still do something else would count as those of this request.
        let late = self.late.as_ref()?;
        (late.kind != kind && !late.orders.is_empty()).then_some(
            "an earlier request about the quarantine was not complete in time, and the tasks still \
             work on it: repeat that one to see when it is done, and then try again",
        )
    }

    /// Ends the present request with an error.
    pub(super) fn fail_request(&mut self, why: &str) {
        if let Some(open) = self.open.take() {
            // Later answers of the store belong to no request.
            self.requests = StoreCalls::continuing_after(LANE, self.requests.issued());
            self.refuse_request(open.id, open.leave, why);
        }
    }

    /// Removes the dropped objects from the quarantine with the epoch that is about to be appended,
    /// and forgets the objects that are deleted.
    pub(super) fn drop_with(&self, epoch: Epoch, aside: &mut QuarantineIndex) {
        self.emptied.iter().for_each(|(by, up_to)| aside.forget(by, *up_to));
        let drops = self.open.iter().flat_map(|open| &open.drops);
        drops.for_each(|object| aside.take_out(object, epoch));
    }

    /// Answers a request with an error.
    pub(super) fn refuse_request(&mut self, id: u64, leave: QuarantineRequest, why: &str) {
        self.replies.push((id, leave, Err(why.to_string())));
    }

    pub(super) fn take_replies(&mut self) -> Vec<QuarantineReply> {
        core::mem::take(&mut self.replies)
    }

    /// Accepts a request. [`Self::list_quarantine`] is its first step.
    pub(super) fn accept_request(&mut self, now: Time, id: u64, kind: RequestKind) {
        self.open = Some(OpenRequest {
            id,
            leave: kind.0,
            group: kind.1,
            deadline: now + REPLAY_DEADLINE,
            before: None,
            listed: false,
            last: None,
            orders: BTreeMap::new(),
            told: BTreeMap::new(),
            to_count: VecDeque::new(),
            drops: BTreeSet::new(),
            left: QuarantineResult::default(),
        });
    }

    /// Lists the quarantine for a new request, as soon as no epoch in flight can have the results
    /// of an earlier one.
    pub(super) fn list_quarantine(
        &mut self,
        run: &AppRun,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        // Before it is known which tasks run on, they may still process records for an earlier app
        // master.
        let open = self.open.as_mut().filter(|it| it.before.is_none() && run.reports.is_none())?;
        if self.follows || run.coordinator.committed() < self.repeats {
            return Some(MasterAction::StartEpoch);
        }
        open.before = Some(run.last.as_ref().map(|last| last.aside.clone()).unwrap_or_default());
        let request = StoreRequest::List { prefix: QUARANTINE.to_string() };
        self.requests.issue(ReplayCall::List, request, RetryPolicy::Bounded, out);
        None
    }

    /// Counts further objects, and creates the reply if everything is done. Asks for an epoch if
    /// the request only waits for the commit.
    fn continue_replay(&mut self, out: &mut Vec<Effect>) -> Option<MasterAction> {
        let open = self.open.as_mut()?;
        while self.requests.len() < COUNTS_AT_ONCE
            && let Some((name, why)) = open.to_count.pop_front()
        {
            let purpose = ReplayCall::Count(name.clone(), why);
            self.requests.issue(purpose, StoreRequest::Get { name }, RetryPolicy::Bounded, out);
        }
        let is_counted = self.requests.len() == 0;
        if open.listed && is_counted && open.orders.is_empty() && open.drops.is_empty() {
            self.looked = open.last.take().map(|last| (open.kind(), last));
            self.replies.push((open.id, open.leave, Ok(open.left)));
            self.open = None;
        }
        self.awaits_commit().then_some(MasterAction::StartEpoch)
    }

    /// Handles an answer of the store.
    pub(super) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        plan: &AppPlan,
        run: Option<&AppRun>,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        match self.requests.take_answer(now, token, reply, out)? {
            (ReplayCall::List, StoreReply::Names(names)) => self.on_listed(names, plan, run?),
            (ReplayCall::List, reply) => {
                self.fail_request(&format!("the quarantine cannot be listed ({reply})"))
            }
            (ReplayCall::Count(object, why), reply) => {
                self.open.as_mut()?.count(object, why, &reply)
            }
        }
        self.continue_replay(out).filter(|_| self.requests.len() == 0)
    }

    /// The content of the quarantine is known: finds the task of each object, if there is one.
    fn on_listed(&mut self, names: Vec<String>, plan: &AppPlan, run: &AppRun) {
        let aside = run.last.as_ref().map(|record| &record.aside);
        let holds = |name: &String| aside.is_some_and(|aside| aside.holds(name));
        let Some(open) = &mut self.open else { return };
        let Some(before) = &open.before else { return };
        self.emptied = before.emptied(names.iter().map(String::as_str));
        let mut held: Vec<String> = names.into_iter().filter(holds).collect();
        let looked = self.looked.take().filter(|(kind, _)| *kind == open.kind());
        if let Some((_, last)) = looked {
            held.retain(|name| *name > last);
        }
        held.sort_unstable();
        open.left.more = held.len() > REPLAY_OBJECTS_MAX;
        held.truncate(REPLAY_OBJECTS_MAX);
        open.last = held.last().filter(|_| open.left.more).cloned();
        open.listed = true;
        for object in held {
            match task_of(plan, &object) {
                _ if open.leave == QuarantineRequest::Drop && open.group.is_none() => {
                    open.to_count.push_back((object, UntakenObject::Dropped));
                }
                Some(task) => {
                    open.told.insert(task, None);
                    open.orders.insert(object, ReplayOrder { task, done: false });
                }
                None => open.to_count.push_back((object, UntakenObject::Missing)),
            }
        }
    }

    /// Sends orders to running tasks that have not got them in their present attempt.
    pub(super) fn send_orders(
        &mut self,
        tasks: &DeployedTasks,
        term: AppTerm,
        out: &mut Vec<Effect>,
    ) {
        let Some(open) = &mut self.open else { return };
        for (&task, told) in &mut open.told {
            let runs = tasks.region_of(task).is_some_and(|at| tasks.regions[at].is_running());
            let attempt = tasks.attempts.get(&task).filter(|_| runs).copied();
            let Some(attempt) = attempt.filter(|_| *told != attempt) else { continue };
            *told = Some(attempt);
            let mut objects = Vec::new();
            for (object, order) in open.orders.iter_mut().filter(|(_, order)| order.task == task) {
                order.done = false;
                objects.push(object.clone());
            }
            if !objects.is_empty() {
                let drops = open.leave == QuarantineRequest::Drop;
                let message = match open.group {
                    None => Message::Replay { term, task, attempt, objects },
                    Some(group) => {
                        Message::ReplayGroup { term, task, attempt, objects, group, drops }
                    }
                };
                out.push(send(tasks.placement[&task], message));
            }
        }
    }

    /// A task has processed an object.
    pub(super) fn handle_replayed<F: Faults>(
        &mut self,
        object: String,
        ended: bool,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        if F::has(Fault::ReplayLeavesBeforeCommit) && !ended {
            let request = StoreRequest::Delete { name: object.clone() };
            let purpose = ReplayCall::Count(object.clone(), UntakenObject::Missing);
            self.requests.issue(purpose, request, RetryPolicy::Bounded, out);
        }
        if let Some(late) = self.late.as_mut().filter(|_| ended) {
            late.orders.remove(&object);
        }
        let open = self.open.as_mut()?;
        if ended {
            if open.orders.remove(&object).is_some() {
                open.to_count.push_back((object, UntakenObject::Ended));
            }
        } else if let Some(order) = open.orders.get_mut(&object) {
            order.done = true;
        }
        self.continue_replay(out)
    }

    /// An epoch has committed, and the objects that it removes have left the quarantine.
    pub(super) fn on_committed(
        &mut self,
        run: &AppRun,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        let record = run.last.as_deref()?;
        let Self { open, late, repeats, follows, .. } = self;
        if core::mem::take(follows) {
            *repeats = run.coordinator.started();
        }
        let before = open.as_ref().map_or(0, |open| open.left.objects);
        for replayed in record.tasks.values().flat_map(|task| &task.replayed) {
            let object = &replayed.object;
            let mut is_new = late.as_mut().is_some_and(|late| late.orders.remove(object).is_some());
            if let Some(open) = open
                && open.orders.remove(object).is_some()
            {
                is_new = true;
                let mut counts = replayed.counts;
                if open.leave == QuarantineRequest::Drop {
                    open.left.dropped += core::mem::take(&mut counts.replayed);
                }
                open.left.counts += counts;
                open.left.objects += u64::from(replayed.taken);
            }
            if is_new {
                *repeats = run.coordinator.started();
            }
        }
        let open = open.as_mut()?;
        let drops = open.drops.len();
        open.drops.retain(|object| record.aside.holds(object));
        open.left.objects += (drops - open.drops.len()) as u64;
        if open.left.objects > before {
            open.left.epoch = Some(record.epoch);
        }
        self.continue_replay(out).or_else(|| self.list_quarantine(run, out))
    }
}

/// The task that takes an object. It has the index of the task that quarantined the object,
/// modulo the present parallelism.
pub(super) fn task_of(plan: &AppPlan, object: &str) -> Option<TaskId> {
    let (folder, _) = object.strip_prefix(QUARANTINE)?.rsplit_once('/')?;
    let (uid, index) = folder.rsplit_once('-')?;
    let index: u32 = index.parse().ok()?;
    let processor = plan.processors.iter().find(|processor| processor.uid == uid)?;
    Some(TaskId { processor: processor.id, index: index % processor.parallelism })
}
