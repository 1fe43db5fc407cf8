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

use super::master::{AppMaster, send};
use crate::checkpoint::plan::Guarantee;
use crate::checkpoint::quarantine::QuarantineIndex;
use crate::checkpoint::requests::{Patience, Requests};
use crate::checkpoint::retention::QUARANTINE;
use crate::effect::Effect;
use crate::fault::{Fault, Faults};
use crate::flow::chain::push::Quarantined;
use crate::id::{Attempt, Epoch, TaskId, Token};
use crate::limits::{REPLAY_DEADLINE, REPLAY_OBJECTS_MAX};
use crate::message::{Message, ReplayCounts};
use crate::request::{StoreReply, StoreRequest};
use crate::task::{QuarantineGroup, decode_quarantine};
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
    /// Records that were dropped, without those in objects that could not be read.
    pub dropped: u64,
    /// There are more objects than one request takes: ask again.
    pub more: bool,
}

/// The answer to the request with this number.
pub type QuarantineReply = (u64, QuarantineRequest, Result<QuarantineResult, String>);

/// What a request does, and with which group of records; none means with all.
type Kind = (QuarantineRequest, Option<QuarantineGroup>);

/// The requests of an app master about the quarantine.
#[derive(Clone, Debug)]
pub(super) struct Replays {
    requests: Requests<Purpose>,
    asked: Option<Asked>,
    replies: Vec<QuarantineReply>,
    /// Attempts whose objects were all deleted, according to the last list: see
    /// [`QuarantineIndex::emptied`].
    emptied: BTreeMap<String, Epoch>,
    /// The last object that a request has looked at, if there are more. The same request continues
    /// behind it: objects can stay where they are.
    looked: Option<(Kind, String)>,
    /// What tasks may still do for a request that was not complete in time.
    late: Option<Late>,
    /// Tasks can repeat the results of earlier requests up to this epoch: its barrier may have
    /// passed them before they knew of the commit.
    repeats: Epoch,
    /// True until the first epoch of this app master has committed, if it has taken tasks over.
    /// That epoch has the results of requests to earlier app masters.
    follows: bool,
}

/// The orders of a request that was not complete in time.
#[derive(Clone, Debug)]
struct Late {
    kind: Kind,
    /// The task of each object, and the attempt in which it got its orders.
    orders: BTreeMap<String, (TaskId, Attempt)>,
}

#[derive(Clone, Debug)]
enum Purpose {
    List,
    /// Count the records of this object.
    Count(String, Why),
}

/// What happens to an object that no task takes. If a request drops all of its records, it leaves
/// in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    /// It stays, because its task has ended.
    Ended,
    /// It stays, because the job has no processor of this name.
    Missing,
    /// It leaves as soon as it is counted.
    Dropped,
}

#[derive(Clone, Debug)]
struct Asked {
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
    orders: BTreeMap<String, Order>,
    /// The attempt in which each of these tasks got its orders.
    told: BTreeMap<TaskId, Option<Attempt>>,
    to_count: VecDeque<(String, Why)>,
    /// The objects that the next appended epoch drops, or that the last one has dropped.
    drops: BTreeSet<String>,
    left: QuarantineResult,
}

impl Asked {
    const fn kind(&self) -> Kind {
        (self.leave, self.group)
    }
}

#[derive(Clone, Copy, Debug)]
struct Order {
    task: TaskId,
    /// True if the task has processed the object.
    done: bool,
}

impl Replays {
    pub(super) fn new() -> Self {
        Self {
            requests: Requests::new(LANE),
            asked: None,
            replies: Vec::new(),
            emptied: BTreeMap::new(),
            looked: None,
            late: None,
            repeats: Epoch(0),
            follows: false,
        }
    }

    /// This app master has taken over tasks that run.
    pub(super) const fn follow(&mut self) {
        self.follows = true;
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        let deadline = self.asked.as_ref().map(|asked| asked.deadline);
        [self.requests.next_timeout(), deadline].into_iter().flatten().min()
    }

    /// True while a request is not complete.
    pub(super) const fn is_busy(&self) -> bool {
        self.asked.is_some()
    }

    /// True if a request waits for an epoch, and not for a task.
    pub(super) fn awaits_epoch(&self) -> bool {
        self.asked.as_ref().is_some_and(|asked| asked.before.is_none()) || self.awaits_commit()
    }

    /// True if every task has done its part, or if everything that is dropped is counted. The
    /// request then only waits for the commit.
    fn awaits_commit(&self) -> bool {
        let Some(asked) = &self.asked else { return false };
        let is_counted = asked.to_count.is_empty() && self.requests.len() == 0;
        let waits = !asked.orders.is_empty() || (is_counted && !asked.drops.is_empty());
        waits && asked.orders.values().all(|order| order.done)
    }

    pub(super) fn owns(&self, token: Token) -> bool {
        self.requests.owns(token)
    }

    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.requests.handle_timeout(now, out);
        if self.asked.as_ref().is_some_and(|asked| asked.deadline <= now) {
            self.keep_orders();
            self.over(&format!(
                "the request was not complete after {} s. What it has started continues, and each \
                 record still counts once: list the quarantine, and ask again for what is left",
                REPLAY_DEADLINE.as_secs()
            ));
        }
    }

    /// Remembers what the present request has ordered, because its tasks go on with that.
    fn keep_orders(&mut self) {
        let Some(asked) = &self.asked else { return };
        let kind = asked.kind();
        let told = |(object, order): (&String, &Order)| {
            let attempt = asked.told.get(&order.task).copied().flatten()?;
            Some((object.clone(), (order.task, attempt)))
        };
        let before = self.late.take().filter(|late| late.kind == kind);
        let mut orders = before.map(|late| late.orders).unwrap_or_default();
        orders.extend(asked.orders.iter().filter_map(told));
        self.late = Some(Late { kind, orders });
    }

    /// True if tasks may still do something else for an earlier request. Their results would count
    /// as those of this one.
    fn is_behind(&mut self, kind: Kind, attempts: &BTreeMap<TaskId, Attempt>) -> bool {
        let Some(late) = &mut self.late else { return false };
        // A task that was rolled back has forgotten its orders.
        late.orders.retain(|_, (task, attempt)| attempts.get(task) == Some(attempt));
        late.kind != kind && !late.orders.is_empty()
    }

    /// Ends the present request with an error.
    pub(super) fn over(&mut self, why: &str) {
        if let Some(asked) = self.asked.take() {
            // Later answers of the store belong to no request.
            self.requests = Requests::above(LANE, self.requests.issued());
            self.replies.push((asked.id, asked.leave, Err(why.to_string())));
        }
    }

    /// Removes the dropped objects from the quarantine with the epoch that is about to be appended,
    /// and forgets the objects that are deleted.
    pub(super) fn drop_with(&self, epoch: Epoch, aside: &mut QuarantineIndex) {
        self.emptied.iter().for_each(|(by, up_to)| aside.forget(by, *up_to));
        let drops = self.asked.iter().flat_map(|asked| &asked.drops);
        drops.for_each(|object| aside.take_out(object, epoch));
    }

    fn count_on(&mut self, out: &mut Vec<Effect>) {
        let Some(asked) = &mut self.asked else { return };
        while self.requests.len() < COUNTS_AT_ONCE {
            let Some((name, why)) = asked.to_count.pop_front() else { return };
            let purpose = Purpose::Count(name.clone(), why);
            self.requests.issue(purpose, StoreRequest::Get { name }, Patience::Bounded, out);
        }
    }

    /// Creates the reply if everything is done.
    fn finish(&mut self) {
        let is_over = |asked: &mut Asked| {
            asked.listed
                && asked.orders.is_empty()
                && asked.drops.is_empty()
                && asked.to_count.is_empty()
        };
        if self.requests.len() == 0
            && let Some(asked) = self.asked.take_if(is_over)
        {
            let kind = asked.kind();
            self.looked = asked.last.map(|last| (kind, last));
            self.replies.push((asked.id, asked.leave, Ok(asked.left)));
        }
    }
}

impl<F: Faults> AppMaster<F> {
    /// Replays or drops the quarantined records. [`Self::quarantine_replies`] returns the answer
    /// under `id` within [`REPLAY_DEADLINE`].
    pub fn leave_quarantine(
        &mut self,
        now: Time,
        id: u64,
        leave: QuarantineRequest,
        out: &mut Vec<Effect>,
    ) {
        self.take_out(now, id, leave, None, out);
    }

    /// As [`Self::leave_quarantine`], but only for the records of one group. Tasks take them out of
    /// their objects. If a task has ended, or if the job no longer has it, its records stay. But
    /// they can be dropped if their object has no records of other groups.
    pub fn leave_quarantine_group(
        &mut self,
        now: Time,
        id: u64,
        leave: QuarantineRequest,
        group: QuarantineGroup,
        out: &mut Vec<Effect>,
    ) {
        self.take_out(now, id, leave, Some(group), out);
    }

    fn take_out(
        &mut self,
        now: Time,
        id: u64,
        leave: QuarantineRequest,
        group: Option<QuarantineGroup>,
        out: &mut Vec<Effect>,
    ) {
        let is_behind = self.replays.is_behind((leave, group), &self.attempts);
        let refused = match &self.run {
            _ if self.outcome().is_some() => "the app has ended",
            None => "the app is still starting: try again when it runs",
            Some(_) if self.replays.asked.is_some() => {
                "another such request is running: try again when it is done"
            }
            Some(_) if is_behind => {
                "an earlier request about the quarantine was not complete in time, and the tasks \
                 still work on it: repeat that one to see when it is done, and then try again"
            }
            Some(_) if self.scaling.is_under_way() => {
                "the parallelism of the app is being changed: try again when this is done"
            }
            Some(_)
                if leave == QuarantineRequest::Replay
                    && self.plan.guarantee == Guarantee::AtMostOnce =>
            {
                "the app runs at most once, and after a failure it could process the records a \
                 second time: download them, and add them to its input"
            }
            Some(_) => {
                self.replays.asked = Some(Asked {
                    id,
                    leave,
                    group,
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
                return self.list_quarantine(now, out);
            }
        };
        self.replays.replies.push((id, leave, Err(refused.to_string())));
    }

    /// Lists the quarantine for a new request, as soon as no epoch in flight can have the results
    /// of an earlier one.
    pub(super) fn list_quarantine(&mut self, now: Time, out: &mut Vec<Effect>) {
        let (Some(asked), Some(run)) = (&mut self.replays.asked, &self.run) else { return };
        // Before it is known which tasks run on, they may still process records for an earlier app
        // master.
        if asked.before.is_some() || run.reports.is_some() {
            return;
        }
        if self.replays.follows || run.coordinator.committed() < self.replays.repeats {
            return self.start_epoch_now(now, out);
        }
        let before = run.last.as_ref().map(|last| last.aside.clone());
        asked.before = Some(before.unwrap_or_default());
        let request = StoreRequest::List { prefix: QUARANTINE.to_string() };
        self.replays.requests.issue(Purpose::List, request, Patience::Bounded, out);
    }

    /// The answers to requests that have ended or were refused since the last call.
    pub fn quarantine_replies(&mut self) -> Vec<QuarantineReply> {
        core::mem::take(&mut self.replays.replies)
    }

    /// The older name of [`Self::quarantine_replies`].
    #[deprecated(note = "renamed to `quarantine_replies`")]
    pub fn gone(&mut self) -> Vec<QuarantineReply> {
        self.quarantine_replies()
    }

    /// Handles an answer of the store.
    pub(super) fn on_replay_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) {
        let Some((purpose, reply)) = self.replays.requests.answer(now, token, reply, out) else {
            return;
        };
        match (purpose, reply) {
            (Purpose::List, StoreReply::Names(names)) => self.on_listed(names),
            (Purpose::List, reply) => {
                self.replays.over(&format!("the quarantine cannot be listed ({reply})"));
            }
            (Purpose::Count(object, why), reply) => {
                let records = match reply {
                    StoreReply::Bytes(bytes) => decode_quarantine(&bytes).ok(),
                    _ => None,
                };
                let Some(asked) = &mut self.replays.asked else { return };
                let group = asked.group;
                let is_meant =
                    |it: &&Quarantined| group.is_none_or(|group| QuarantineGroup::of(it) == group);
                // Without other records in it, the object can be dropped as a whole.
                let held = records.as_ref().map(Vec::len);
                let meant = records.map(|all| all.iter().filter(is_meant).count());
                let is_whole = meant.is_some() && meant == held;
                let drops = is_whole && asked.leave == QuarantineRequest::Drop;
                let why = if drops { Why::Dropped } else { why };
                let records = meant.map(|records| records as u64);
                let QuarantineResult { counts, dropped, .. } = &mut asked.left;
                match (records, why) {
                    (records, Why::Dropped) => {
                        *dropped += records.unwrap_or_default();
                        asked.drops.insert(object);
                    }
                    (Some(records), Why::Ended) => counts.ended += records,
                    (Some(records), Why::Missing) => counts.missing += records,
                    (None, _) => counts.damaged += 1,
                }
            }
        }
        self.replays.count_on(out);
        self.replays.finish();
        if self.replays.requests.len() == 0 {
            self.start_epoch_if_done(now, out);
        }
    }

    /// The content of the quarantine is known: finds the task of each object, if there is one.
    fn on_listed(&mut self, names: Vec<String>) {
        let Some(run) = &self.run else { return };
        let aside = run.last.as_ref().map(|record| &record.aside);
        let holds = |name: &String| aside.is_some_and(|aside| aside.holds(name));
        let Some(asked) = &self.replays.asked else { return };
        let Some(before) = &asked.before else { return };
        let emptied = before.emptied(names.iter().map(String::as_str));
        let mut held: Vec<String> = names.into_iter().filter(holds).collect();
        let looked = self.replays.looked.take().filter(|(kind, _)| *kind == asked.kind());
        if let Some((_, last)) = looked {
            held.retain(|name| *name > last);
        }
        held.sort_unstable();
        let more = held.len() > REPLAY_OBJECTS_MAX;
        held.truncate(REPLAY_OBJECTS_MAX);
        let last = held.last().filter(|_| more).cloned();
        let placed: Vec<_> = held.iter().map(|object| self.task_of(object)).collect();
        let Some(asked) = &mut self.replays.asked else { return };
        (asked.listed, asked.last) = (true, last);
        asked.left.more = more;
        self.replays.emptied = emptied;
        for (object, task) in held.into_iter().zip(placed) {
            match task {
                _ if asked.leave == QuarantineRequest::Drop && asked.group.is_none() => {
                    asked.to_count.push_back((object, Why::Dropped));
                }
                Some(task) => {
                    asked.told.insert(task, None);
                    asked.orders.insert(object, Order { task, done: false });
                }
                None => asked.to_count.push_back((object, Why::Missing)),
            }
        }
    }

    /// The task that takes an object. It has the index of the task that quarantined the object,
    /// modulo the present parallelism.
    fn task_of(&self, object: &str) -> Option<TaskId> {
        let (folder, _) = object.strip_prefix(QUARANTINE)?.rsplit_once('/')?;
        let (uid, index) = folder.rsplit_once('-')?;
        let index: u32 = index.parse().ok()?;
        let mut processors = self.plan.processors.iter();
        let processor = processors.find(|processor| processor.uid == uid)?;
        Some(TaskId { processor: processor.id, index: index % processor.parallelism })
    }

    /// Sends orders to running tasks that have not got them in their present attempt.
    pub(super) fn order_replays(&mut self, out: &mut Vec<Effect>) {
        let Some(mut asked) = self.replays.asked.take() else { return };
        for (&task, told) in &mut asked.told {
            let runs = self.region_of(task).is_some_and(|at| self.regions[at].is_running());
            let attempt = self.attempts.get(&task).filter(|_| runs).copied();
            let Some(attempt) = attempt.filter(|_| *told != attempt) else { continue };
            *told = Some(attempt);
            let mut objects = Vec::new();
            for (object, order) in asked.orders.iter_mut().filter(|(_, order)| order.task == task) {
                order.done = false;
                objects.push(object.clone());
            }
            if !objects.is_empty() {
                let (term, drops) = (self.log.term(), asked.leave == QuarantineRequest::Drop);
                let message = match asked.group {
                    None => Message::Replay { term, task, attempt, objects },
                    Some(group) => {
                        Message::ReplayGroup { term, task, attempt, objects, group, drops }
                    }
                };
                out.push(send(self.placement[&task], message));
            }
        }
        self.replays.asked = Some(asked);
    }

    /// A task has processed an object.
    pub(super) fn on_replayed(
        &mut self,
        now: Time,
        object: String,
        ended: bool,
        out: &mut Vec<Effect>,
    ) {
        if F::has(Fault::ReplayLeavesBeforeCommit) && !ended {
            let request = StoreRequest::Delete { name: object.clone() };
            let purpose = Purpose::Count(object.clone(), Why::Missing);
            self.replays.requests.issue(purpose, request, Patience::Bounded, out);
        }
        if let Some(late) = self.replays.late.as_mut().filter(|_| ended) {
            late.orders.remove(&object);
        }
        let Some(asked) = &mut self.replays.asked else { return };
        if ended {
            if asked.orders.remove(&object).is_some() {
                asked.to_count.push_back((object, Why::Ended));
            }
            self.replays.count_on(out);
        } else if let Some(order) = asked.orders.get_mut(&object) {
            order.done = true;
        }
        self.replays.finish();
        self.start_epoch_if_done(now, out);
    }

    /// An epoch has committed, and the objects that it removes have left the quarantine.
    pub(super) fn replays_committed(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(run) = &self.run else { return };
        let Some(record) = run.last.as_deref() else { return };
        let Replays { asked, late, repeats, follows, .. } = &mut self.replays;
        if core::mem::take(follows) {
            *repeats = run.coordinator.started();
        }
        let before = asked.as_ref().map_or(0, |asked| asked.left.objects);
        for replayed in record.tasks.values().flat_map(|task| &task.replayed) {
            let object = &replayed.object;
            let mut is_new = late.as_mut().is_some_and(|late| late.orders.remove(object).is_some());
            if let Some(asked) = asked
                && asked.orders.remove(object).is_some()
            {
                is_new = true;
                let mut counts = replayed.counts;
                if asked.leave == QuarantineRequest::Drop {
                    asked.left.dropped += core::mem::take(&mut counts.replayed);
                }
                asked.left.counts += counts;
                asked.left.objects += u64::from(replayed.taken);
            }
            if is_new {
                *repeats = run.coordinator.started();
            }
        }
        let Some(asked) = asked else { return };
        let drops = asked.drops.len();
        asked.drops.retain(|object| record.aside.holds(object));
        asked.left.objects += (drops - asked.drops.len()) as u64;
        if asked.left.objects > before {
            asked.left.epoch = Some(record.epoch);
        }
        self.replays.count_on(out);
        self.replays.finish();
        self.start_epoch_if_done(now, out);
        self.list_quarantine(now, out);
    }

    /// Starts an epoch if the request only waits for the commit.
    fn start_epoch_if_done(&mut self, now: Time, out: &mut Vec<Effect>) {
        if self.replays.awaits_commit() {
            self.start_epoch_now(now, out);
        }
    }
}
