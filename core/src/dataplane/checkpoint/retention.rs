//! What the checkpoint store keeps: the last committed epochs, and all objects that they name.
//!
//! It also keeps the last fences, and the records of committed epochs that are still in the
//! quarantine.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::history::History;
use super::quarantine::QuarantineIndex;
use super::record::{EpochRecord, object_name};
use super::requests::{RetryPolicy, StoreCalls};
use crate::api::sink::ObjectRef;
use crate::common::collect::CollectMap;
use crate::common::limits::{EPOCHS_RETAINED, FENCES_RETAINED};
pub use crate::dataplane::flow::state::lsm::{is_sst_file, is_sst_file as is_part};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, LogNumber, Token};
use crate::protocol::message::TaskSnapshot;
use crate::request::{Level, Notice, StoreReply, StoreRequest};
use crate::time::Time;

/// The folder for the state of the tasks. Below it, objects are named
/// `<uid>-<index>/t<term>-a<attempt>-e<epoch>`, with a number behind that for [SST
/// files](is_sst_file).
pub const STATE: &str = "state/";
/// The folder for output that waits for its epoch. Its objects are named like those of [`STATE`],
/// with a number at the end, because an epoch can have many. The epoch of an object is the one in
/// its name or a later one.
pub const OUTPUT: &str = "output/";
/// The folder for quarantined records. Its objects are named like those of [`STATE`]. A part that
/// was written before its barrier has `-p<number>` behind the attempt.
pub const QUARANTINE: &str = "quarantine/";
/// Objects that are deleted at the same time. Deleting must not delay the writes of the running
/// epoch.
const DELETES_AT_ONCE: usize = 8;
const _: () = assert!(EPOCHS_RETAINED >= 1, "the last epoch is kept");

/// Deletes the objects that an app no longer needs.
#[derive(Clone, Debug)]
pub struct Retention {
    /// The lowest term in which a running task was deployed. Later records may name the objects of
    /// these tasks.
    least: AppTerm,
    /// True if no other app master ever takes over running tasks. Then suspected objects can be
    /// deleted at once.
    alone: bool,
    recovered: Epoch,
    /// The running attempt of each task's folder, and the epoch from which it continued.
    live: BTreeMap<String, (Attempt, Epoch)>,
    requests: StoreCalls<RetentionCall>,
    /// Epochs whose records are in the log.
    kept: BTreeMap<Epoch, RetainedRecord>,
    /// Records that can be deleted as soon as the floor is above their numbers.
    stale: Vec<LogNumber>,
    /// The fences and *Closed* records of earlier app masters, in their order, and how many of them
    /// may go. Each is deleted only when the one before is gone: an app master that still finds its
    /// own fence relies on that of its successor.
    fences: VecDeque<LogNumber>,
    fences_due: usize,
    is_deleting_fence: bool,
    /// Objects that are not needed if this app master still leads. If it was fenced, it may not
    /// know all that its successor knows: the successor may let tasks continue that this one takes
    /// for lost. So these objects are deleted only after another epoch has committed, in which
    /// every task took part in the attempt that this app master knows.
    ///
    /// Objects that only a savepoint needs also wait here, until they are copied.
    suspects: BTreeSet<String>,
    doomed: VecDeque<String>,
    /// The objects in the quarantine as of the last epoch.
    aside: QuarantineIndex,
    /// Objects that have left the quarantine, and with which epoch. They are deleted when no
    /// earlier epoch is kept, so that the app can roll back to every epoch that is kept.
    left: BTreeMap<String, Epoch>,
    /// The epoch that is being copied as a savepoint.
    copied: Option<Epoch>,
    /// Attempts whose objects have left the quarantine and are deleted up to an epoch, according to
    /// the last list: see [`QuarantineIndex::emptied`].
    emptied: BTreeMap<String, Epoch>,
    /// True if objects that have left the quarantine are being deleted. A list then shows of which
    /// attempts nothing is left.
    lists_again: bool,
    /// True if the user has been told that deleting failed.
    warned: bool,
}

#[derive(Clone, Debug)]
struct RetainedRecord {
    number: LogNumber,
    objects: BTreeSet<String>,
    quarantine: BTreeSet<String>,
}

impl RetainedRecord {
    fn new(number: LogNumber, record: &EpochRecord) -> Self {
        let objects = record.objects().map(|object| object.name.clone()).collect();
        let quarantine = record.tasks.values().flat_map(|task| &task.quarantine);
        let quarantine = quarantine.map(|object| object.name.clone()).collect();
        Self { number, objects, quarantine }
    }
}

#[derive(Clone, Copy, Debug)]
enum RetentionCall {
    List,
    /// List the quarantine. This epoch had committed before, so the list has all of its objects.
    ListQuarantine(Epoch),
    Delete,
    DeleteFence,
}

impl Retention {
    /// Keeps the content of the log up to the recovered epoch.
    #[must_use]
    pub fn new(history: &History, recovered: Epoch) -> Self {
        let kept = history.epochs.iter().filter(|(_, record)| record.epoch <= recovered);
        let kept =
            kept.map(|(number, record)| (record.epoch, RetainedRecord::new(*number, record)));
        let last = history.epochs.iter().rfind(|(_, record)| record.epoch <= recovered);
        let aside = last.map(|(_, record)| record.aside.clone()).unwrap_or_default();
        let later = history.epochs.iter().filter(|(_, record)| record.epoch > recovered);
        let later = later.map(|(number, _)| *number);
        Self {
            least: AppTerm(0),
            alone: false,
            recovered,
            live: BTreeMap::new(),
            requests: StoreCalls::new(1),
            kept: kept.collect_map(),
            stale: history.stale.iter().copied().chain(later).collect(),
            fences: VecDeque::new(),
            fences_due: 0,
            is_deleting_fence: false,
            suspects: BTreeSet::new(),
            doomed: VecDeque::new(),
            aside,
            left: BTreeMap::new(),
            copied: None,
            emptied: BTreeMap::new(),
            lists_again: false,
            warned: false,
        }
    }

    /// Looks for objects that no record names, and that no running task will name: those of terms
    /// before `least`, the term in which the oldest running task was deployed. `alone` is true if
    /// no successor ever takes over the tasks of this app master.
    pub fn start(&mut self, least: AppTerm, alone: bool, out: &mut Vec<Effect>) {
        self.least = least;
        self.alone = alone;
        self.list(out);
    }

    /// Earlier app masters have left these fences and *Closed* records, which are in their order.
    pub(crate) fn set_fences(&mut self, fences: Vec<LogNumber>) {
        self.fences = fences.into();
    }

    /// A task runs, and has continued from the epoch `restored`. Objects that earlier attempts
    /// wrote for later epochs are not needed. `folder` is the task's folder below [`STATE`].
    pub fn deployed(&mut self, folder: String, attempt: Attempt, restored: Epoch) {
        self.live.insert(folder, (attempt, restored));
    }

    /// The record with this number says that tasks are about to be deployed.
    pub(crate) fn attempted(&mut self, number: LogNumber) {
        self.stale.push(number);
    }

    /// Looks for objects of attempts that were given up since the last call.
    pub fn list(&mut self, out: &mut Vec<Effect>) {
        for prefix in [STATE, OUTPUT] {
            let request = StoreRequest::List { prefix: prefix.to_string() };
            self.requests.issue(RetentionCall::List, request, RetryPolicy::Bounded, out);
        }
        self.list_quarantine(out);
    }

    fn list_quarantine(&mut self, out: &mut Vec<Effect>) {
        let purpose = RetentionCall::ListQuarantine(self.last_epoch());
        let request = StoreRequest::List { prefix: QUARANTINE.to_string() };
        self.requests.issue(purpose, request, RetryPolicy::Bounded, out);
    }

    /// True if this request belongs to the collector.
    #[must_use]
    pub fn owns(&self, token: Token) -> bool {
        self.requests.owns_token(token)
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        self.requests.next_timeout()
    }

    /// Repeats requests that are due.
    pub fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.requests.handle_timeout(now, out);
    }

    /// The floor for the next epoch's record. When that record is committed, [`EPOCHS_RETAINED`]
    /// epochs are kept, and records with lower numbers can be deleted.
    #[must_use]
    pub(crate) fn next_floor(&self) -> LogNumber {
        let oldest = self.kept.values().rev().take(EPOCHS_RETAINED - 1).next_back();
        oldest.map(|kept| kept.number).unwrap_or_default()
    }

    /// Keeps the quarantine of the epoch that is being copied as a savepoint, if there is one. Its
    /// record does not name these objects, so the copy would lack what is deleted before the store
    /// has listed them.
    pub(crate) fn keep_quarantine_of(&mut self, copied: Option<Epoch>) {
        self.copied = copied;
    }

    /// Forgets what is deleted, in the index of the epoch that is about to be appended. `parts` are
    /// those of its tasks, by their folders, and `last` is the highest attempt of any task.
    pub(crate) fn forget_deleted(
        &mut self,
        aside: &mut QuarantineIndex,
        last: Attempt,
        parts: &BTreeMap<String, &TaskSnapshot>,
    ) {
        for (by, up_to) in core::mem::take(&mut self.emptied) {
            aside.forget(&by, up_to);
        }
        let named = parts.values().flat_map(|part| &part.quarantine);
        let named = named.filter_map(|object| parse_name(&object.name, QUARANTINE));
        let named: BTreeSet<_> = named.map(|by| (by.folder, by.attempt)).collect();
        aside.forget_attempts(|object| {
            let Some(by) = parse_name(object, QUARANTINE) else { return false };
            if by.is_merged {
                return by.term < self.least;
            }
            // A task that resumes in a later attempt may still name what it wrote in this one.
            let present = parts.get(by.folder).map_or(last, |part| part.attempt);
            by.attempt < present && !named.contains(&(by.folder, by.attempt))
        });
    }

    /// An epoch has committed. Deletes what is below its floor, except what epochs in flight need:
    /// the epochs from `oldest_base` on, and the objects in `named`.
    pub(crate) fn handle_committed<'a>(
        &mut self,
        number: LogNumber,
        record: &EpochRecord,
        oldest_base: Option<Epoch>,
        named: impl Iterator<Item = &'a str>,
        out: &mut Vec<Effect>,
    ) {
        let before = self.kept.insert(record.epoch, RetainedRecord::new(number, record));
        assert!(before.is_none(), "an epoch is committed once");
        let base = oldest_base.unwrap_or(record.epoch);
        let is_old =
            |epoch: Epoch, kept: &RetainedRecord| kept.number < record.floor && epoch < base;
        let mut dropped = Vec::new();
        // In order, beginning with the oldest, because later epochs can name the objects of earlier
        // ones.
        while let Some(oldest) = self.kept.first_entry() {
            if !is_old(*oldest.key(), oldest.get()) {
                break;
            }
            dropped.push(oldest.remove());
        }
        assert!(self.kept.len() >= EPOCHS_RETAINED.min(self.kept.len() + dropped.len()));
        let protected = self.protected_objects(named);
        let mut old = core::mem::take(&mut self.suspects);
        for kept in dropped {
            self.doomed.push_back(object_name(kept.number));
            old.extend(kept.objects);
        }
        old.retain(|name| !self.kept.values().any(|kept| kept.objects.contains(name)));
        // What no record names any more may be needed for a savepoint, until that is copied.
        let (needed, doomed): (BTreeSet<String>, BTreeSet<String>) =
            old.into_iter().partition(|name| protected.contains(name));
        self.suspects = needed;
        self.doomed.extend(doomed);
        let freed = self.stale.extract_if(.., |number| *number < record.floor);
        self.doomed.extend(freed.map(object_name));
        let below = self.fences.partition_point(|number| *number < record.floor);
        self.fences_due = below.saturating_sub(FENCES_RETAINED);
        self.aside = record.aside.clone();
        let left = self.aside.taken_out(record.epoch).map(|object| (object, record.epoch));
        self.left.extend(left);
        self.collect_left(&protected);
        self.delete_on(out);
    }

    /// Handles an answer of the store.
    pub fn handle_stored<'a>(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        named: impl Iterator<Item = &'a str>,
        out: &mut Vec<Effect>,
    ) {
        let Some((purpose, reply)) = self.requests.take_answer(now, token, reply, out) else {
            return;
        };
        match (purpose, reply) {
            (RetentionCall::List, StoreReply::Names(names)) => {
                let protected = self.protected_objects(named);
                let is_orphan = |name: &String| self.is_orphan(name) && !protected.contains(name);
                let orphans: Vec<_> = names.into_iter().filter(is_orphan).collect();
                self.note_orphans(orphans);
            }
            (RetentionCall::ListQuarantine(committed), StoreReply::Names(names)) => {
                let emptied = self.aside.emptied(names.iter().map(String::as_str)).into_iter();
                self.emptied = emptied.map(|(by, up_to)| (by, up_to.min(committed))).collect_map();
                let orphans = names.iter().filter(|name| self.is_quarantine_orphan(name)).cloned();
                let orphans: Vec<String> = orphans.collect();
                self.note_orphans(orphans);
                let left = |name: &String| Some((name.clone(), self.aside.left(name)?));
                let left: Vec<_> = names.iter().filter_map(left).collect();
                self.left.extend(left);
            }
            (RetentionCall::Delete, StoreReply::Done) => {}
            (RetentionCall::DeleteFence, StoreReply::Done) => {
                self.fences.pop_front();
                (self.fences_due, self.is_deleting_fence) =
                    (self.fences_due.saturating_sub(1), false);
            }
            (_, reply) => self.warn_of_leftovers(&reply, out),
        }
        self.delete_on(out);
    }

    /// Deletes the objects that are not in the quarantine of any epoch that is kept or copied.
    fn collect_left(&mut self, protected: &BTreeSet<String>) {
        let oldest = self.kept.keys().chain(&self.copied).min().copied().unwrap_or_default();
        let is_over =
            |name: &String, with: &mut Epoch| *with <= oldest && !protected.contains(name);
        let doomed = self.doomed.len();
        let gone = self.left.extract_if(.., is_over).map(|(name, _)| name);
        self.doomed.extend(gone);
        self.lists_again |= self.doomed.len() > doomed;
    }

    fn note_orphans(&mut self, orphans: Vec<String>) {
        if self.alone {
            self.doomed.extend(orphans);
        } else {
            self.suspects.extend(orphans);
        }
    }

    /// True if nothing needs this object of state or output, unless a record or a task names it.
    fn is_orphan(&self, name: &str) -> bool {
        let state = parse_name(name, STATE);
        // A lost task may have stored it when others already ran in its place, or the store did not
        // delete it. If a task still builds on it, the next epoch names it, and it stays. Objects
        // of an app master that is alone do not wait for that epoch.
        let is_past = state.as_ref().is_some_and(|by| !self.alone && by.epoch <= self.last_epoch());
        let by = state.or_else(|| parse_name(name, OUTPUT));
        is_past || by.is_some_and(|by| by.term < self.least || self.is_given_up(&by))
    }

    /// The last committed epoch; 0 if none.
    fn last_epoch(&self) -> Epoch {
        self.kept.keys().next_back().copied().unwrap_or_default()
    }

    /// True if a task that no longer runs has written this object in an epoch that did not commit,
    /// so its records have been read again. Or an earlier app master has merged it in vain.
    fn is_quarantine_orphan(&self, name: &str) -> bool {
        let Some(by) = parse_name(name, QUARANTINE) else { return false };
        if by.is_merged {
            let has_entered = self.aside.holds(name) || self.aside.left(name).is_some();
            return by.term < self.least && !has_entered;
        }
        let kept = self.kept.get(&by.epoch);
        let is_unnamed = || kept.is_some_and(|kept| !kept.quarantine.contains(name));
        let is_past = by.term < self.least && (by.epoch > self.recovered || is_unnamed());
        (is_past || self.is_given_up(&by)) && !self.aside.holds(name)
    }

    /// True if the object was written by an attempt that was given up before the object's epoch
    /// committed.
    fn is_given_up(&self, by: &ObjectName<'_>) -> bool {
        let live = self.live.get(by.folder);
        live.is_some_and(|(attempt, restored)| by.attempt < *attempt && by.epoch > *restored)
    }

    /// Objects of epochs that were given up. They are kept if `named` contains them.
    pub fn give_up<'a>(&mut self, objects: Vec<ObjectRef>, named: impl Iterator<Item = &'a str>) {
        let protected = self.protected_objects(named);
        let names = objects.into_iter().map(|object| object.name);
        self.suspects.extend(names.filter(|name| !protected.contains(name)));
    }

    fn protected_objects<'a>(&self, named: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
        let kept = self.kept.values().flat_map(|kept| kept.objects.iter().cloned());
        kept.chain(named.map(ToString::to_string)).collect()
    }

    fn delete_on(&mut self, out: &mut Vec<Effect>) {
        // After a failure it stays set, so the next app master continues.
        if self.fences_due > 0 && !core::mem::replace(&mut self.is_deleting_fence, true) {
            let request = StoreRequest::Delete { name: object_name(self.fences[0]) };
            self.requests.issue(RetentionCall::DeleteFence, request, RetryPolicy::Bounded, out);
        }
        while self.requests.len() < DELETES_AT_ONCE {
            let Some(name) = self.doomed.pop_front() else { break };
            assert!(!self.kept.values().any(|kept| kept.objects.contains(&name)));
            let request = StoreRequest::Delete { name };
            self.requests.issue(RetentionCall::Delete, request, RetryPolicy::Bounded, out);
        }
        // If the store does not delete them, each list would find the same objects again.
        if self.lists_again && self.requests.len() == 0 && !self.warned {
            self.lists_again = false;
            self.list_quarantine(out);
        }
    }

    /// Objects that could not be deleted only cost space. The next app master tries again.
    fn warn_of_leftovers(&mut self, reply: &StoreReply, out: &mut Vec<Effect>) {
        if self.warned {
            return;
        }
        self.warned = true;
        let text = format!(
            "the checkpoint store does not delete objects that the job no longer needs \
             ({reply}): it grows until the next start of the job, which tries again"
        );
        out.push(Effect::Notice(Notice { level: Level::Warning, text }));
    }
}

/// What the name of a task's object tells.
#[derive(Debug, PartialEq, Eq)]
struct ObjectName<'a> {
    /// The task's folder.
    folder: &'a str,
    term: AppTerm,
    attempt: Attempt,
    epoch: Epoch,
    /// The app master of that term has merged it from objects of the task.
    is_merged: bool,
}

/// The task, attempt and epoch of an object in this folder; none if the name has another form,
/// because then something else has written it.
fn parse_name<'a>(name: &'a str, folder: &str) -> Option<ObjectName<'a>> {
    let has_numbers = folder != QUARANTINE;
    let (folder, last) = name.strip_prefix(folder)?.rsplit_once('/')?;
    let (by, epoch) = last.strip_prefix('t')?.split_once("-e")?;
    let epoch = match epoch.split_once('-').filter(|_| has_numbers) {
        Some((epoch, number)) => number.parse().ok().map(|_: u64| epoch)?,
        None => epoch,
    };
    let by = by.split_once("-p").map_or(by, |(by, _part)| by);
    let (by, is_merged) = by.split_once("-m").map_or((by, false), |(by, _)| (by, true));
    // Names without an attempt are from versions that did not have attempts.
    let (term, count) = by.split_once("-a").unwrap_or((by, "0"));
    let (term, count) = (AppTerm(term.parse().ok()?), count.parse::<u32>().ok()?);
    let attempt = Attempt(Attempt::before(term).0 + u64::from(count));
    Some(ObjectName { folder, term, attempt, epoch: Epoch(epoch.parse().ok()?), is_merged })
}

#[cfg(test)]
mod tests {
    use super::super::record::TaskKey;
    use super::*;

    /// Commits an epoch in which a task has this state. Returns the objects of states that are
    /// deleted then.
    fn commit(retention: &mut Retention, epoch: u64, chain: &[&str]) -> Vec<String> {
        commit_during_copy(retention, epoch, chain, &[])
    }

    /// As [`commit`], while these objects are copied for a savepoint.
    fn commit_during_copy(
        retention: &mut Retention,
        epoch: u64,
        chain: &[&str],
        copied: &[&str],
    ) -> Vec<String> {
        let task = TaskKey { uid: "count".into(), index: 0, parallelism: 1 };
        let part = TaskSnapshot { chain: objects(chain), ..TaskSnapshot::default() };
        let record = EpochRecord {
            epoch: Epoch(epoch),
            floor: retention.next_floor(),
            tasks: [(task, part)].into(),
            ..EpochRecord::default()
        };
        let mut out = Vec::new();
        let named = copied.iter().copied();
        retention.handle_committed(LogNumber(epoch), &record, None, named, &mut out);
        let deleted = out.into_iter().filter_map(|effect| match effect {
            Effect::Store { request: StoreRequest::Delete { name }, .. } => Some(name),
            _ => None,
        });
        deleted.filter(|name| name.starts_with(STATE)).collect()
    }

    fn objects(names: &[&str]) -> Vec<ObjectRef> {
        let object = |name: &&str| ObjectRef { name: (*name).into(), len: 1, crc: 0 };
        names.iter().map(object).collect()
    }

    #[test]
    fn an_object_of_an_epoch_that_was_given_up_stays_while_a_record_names_it() {
        let mut retention = Retention::new(&History::default(), Epoch(0));
        assert!(commit(&mut retention, 1, &["state/1"]).is_empty());
        let given_up = objects(&["state/1", "state/2", "state/3"]);
        retention.give_up(given_up, core::iter::empty());
        let deleted = commit(&mut retention, 4, &["state/1", "state/2", "state/4"]);
        assert_eq!(deleted, ["state/3"], "a task has built on epoch 2");
        // Now it has merged its last objects. An app can still go back to epoch 4.
        assert!(commit(&mut retention, 5, &["state/1", "state/5"]).is_empty());
        let deleted = commit(&mut retention, 6, &["state/1", "state/5"]);
        assert_eq!(deleted, ["state/2", "state/4"]);
    }

    #[test]
    fn what_only_a_savepoint_needs_is_deleted_when_it_is_copied() {
        let mut retention = Retention::new(&History::default(), Epoch(0));
        assert!(commit(&mut retention, 1, &["state/1"]).is_empty());
        for epoch in 2..5 {
            let copied = &["state/1"];
            let deleted = commit_during_copy(&mut retention, epoch, &["state/2"], copied);
            assert!(deleted.is_empty(), "epoch 1 is being copied in epoch {epoch}");
        }
        assert_eq!(commit(&mut retention, 5, &["state/2"]), ["state/1"]);
    }

    #[test]
    fn state_that_came_after_one_roll_back_is_found_after_the_next() {
        const LATE: &str = "state/count-0/t1-a1-e3";
        let mut retention = Retention::new(&History::default(), Epoch(0));
        // The second attempt resumes from epoch 2, and epoch 3 was given up.
        let chain = ["state/count-0/t1-a1-e2", "state/count-0/t1-a2-e4"];
        assert!(commit(&mut retention, 4, &chain).is_empty());
        let mut out = Vec::new();
        retention.list(&mut out);
        let Effect::Store { token, .. } = out.remove(0) else { panic!("it lists the state") };
        let open = "state/count-0/t1-a2-e5";
        let names = [chain[0], LATE, chain[1], open].map(ToString::to_string);
        let (names, named) = (StoreReply::Names(names.into()), core::iter::empty());
        retention.handle_stored(Time::ZERO, token, names, named, &mut out);
        assert_eq!(commit(&mut retention, 5, &[chain[0], chain[1], open]), [LATE]);
    }

    #[test]
    fn an_attempt_is_forgotten_when_no_later_epoch_can_name_its_objects() {
        const OBJECT: &str = "quarantine/count-0/t2-a1-e5";
        for (folder, attempt, quarantine, is_forgotten) in [
            ("count-0", 1, objects(&[]), false),
            ("count-0", 2, objects(&[]), true),
            ("count-0", 2, objects(&[OBJECT]), false),
            // The job no longer has this task.
            ("read-0", 1, objects(&[]), false),
            ("read-0", 2, objects(&[]), true),
        ] {
            let mut aside = QuarantineIndex::default();
            aside.put(OBJECT);
            aside.take_out(OBJECT, Epoch(6));
            aside.forget("quarantine/count-0/t2-a1", Epoch(5));
            let attempt = Attempt(Attempt::before(AppTerm(2)).0 + attempt);
            let part = TaskSnapshot { attempt, quarantine, ..TaskSnapshot::default() };
            let parts = BTreeMap::from([(folder.to_string(), &part)]);
            let mut retention = Retention::new(&History::default(), Epoch(0));
            retention.forget_deleted(&mut aside, attempt, &parts);
            assert_eq!(!aside.is_out(OBJECT), is_forgotten, "{folder}: {part:?}");
        }
    }

    fn orphans(least: u64, live: &[(&str, Attempt, u64)]) -> Vec<&'static str> {
        let mut retention = Retention::new(&History::default(), Epoch(7));
        retention.start(AppTerm(least), true, &mut Vec::new());
        for (folder, attempt, restored) in live {
            retention.deployed((*folder).into(), *attempt, Epoch(*restored));
        }
        let names = [
            "state/count-0/t2-e7",
            "state/a/b-0/t2-a1-e7",
            "state/count-0/t2-a5-e7",
            "state/count-0/t3-a1-e8",
            "state/count-0/t3-a2-e9",
            "state/count-0/notes.txt",
        ];
        names.into_iter().filter(|name| retention.is_orphan(name)).collect()
    }

    #[test]
    fn what_was_written_before_the_oldest_running_task_is_nobodys() {
        let names = ["state/count-0/t2-e7", "state/a/b-0/t2-a1-e7", "state/count-0/t2-a5-e7"];
        assert_eq!(orphans(3, &[]), names);
        assert!(orphans(2, &[]).is_empty());
        assert_eq!(parse_name("quarantine/count-0/t2-e7", STATE), None);
        assert_eq!(parse_name("state/count-0/t2-e7-1", STATE).map(|by| by.epoch), Some(Epoch(7)));
        assert!(is_sst_file("state/a-e1-0/t2-a1-e7-1") && !is_sst_file("state/a-e1-0/t2-a1-e7"));
        assert_eq!(parse_name("output/count-0/t2-a1-e7-x", OUTPUT), None);
        let [part, rest] = ["quarantine/a-0/t2-a1-p3-e7", "quarantine/a-0/t2-a1-e7"];
        assert_eq!(parse_name(part, QUARANTINE).unwrap(), parse_name(rest, QUARANTINE).unwrap());
        let output = parse_name("output/count-0/t2-a1-e7-12", OUTPUT);
        assert_eq!(output.map(|by| (by.term, by.epoch)), Some((AppTerm(2), Epoch(7))));
    }

    #[test]
    fn what_an_attempt_wrote_behind_the_epoch_it_was_taken_back_to_is_nobodys() {
        let third = Attempt::before(AppTerm(3));
        let now = [("count-0", third.next().next(), 7)];
        assert_eq!(orphans(2, &now), ["state/count-0/t3-a1-e8"]);
        // Epoch 8 had committed with the first attempt.
        assert!(orphans(2, &[("count-0", third.next().next(), 8)]).is_empty());
    }
}
