//! The quarantined records that a task takes again, one object at a time.
//!
//! The task processes them between two batches, and all records of an object between the same two
//! barriers. So the object leaves the quarantine with the epoch that has the effects of its
//! records.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use super::snapshot::TaskSnapshots;
use super::store::ObjectFetch;
use super::{QuarantineGroup, RunState, Task, World, decode_quarantine_with_layouts};
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::chain::push::{Quarantined, ReplayOutcome};
use crate::dataplane::flow::outputs::layouts::Layouts;
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::protocol::message::{Message, ReplayCounts, Replayed};
use crate::request::{Place, StoreReply};
use crate::time::Time;

/// The objects that a task has to take again, and the results of those that it has taken.
#[derive(Default)]
pub(super) struct ReplayQueue {
    /// The objects that this attempt has to take, and those that it has taken. A second order for
    /// one of them changes nothing.
    known: BTreeSet<String>,
    queue: VecDeque<(String, Option<ReplayFilter>)>,
    reading: Option<ReplayFetch>,
    at_hand: Option<AtHand>,
    /// The results in the open epoch.
    done: Vec<Replayed>,
    /// The results in epochs that are not known to be committed. If an epoch is given up, its
    /// results join those of the next.
    uncommitted: BTreeMap<Epoch, Vec<Replayed>>,
}

/// The records that are taken out of an object. All others return to the quarantine.
#[derive(Clone, Copy)]
struct ReplayFilter {
    group: QuarantineGroup,
    /// True if they are deleted.
    drops: bool,
}

struct ReplayFetch {
    object: String,
    only: Option<ReplayFilter>,
    fetch: ObjectFetch,
}

struct AtHand {
    object: String,
    only: Option<ReplayFilter>,
    entries: VecDeque<Quarantined>,
    layouts: Layouts,
    counts: ReplayCounts,
    /// The records that return to the quarantine.
    back: Vec<Quarantined>,
}

impl ReplayQueue {
    /// Adds the objects that this attempt does not know yet.
    fn add_objects(&mut self, objects: Vec<String>, only: Option<ReplayFilter>) {
        let new = objects.into_iter().filter(|object| self.known.insert(object.clone()));
        self.queue.extend(new.map(|object| (object, only)));
    }

    /// Forgets the objects of which no record was processed, and returns them. They stay in the
    /// quarantine, so a user may ask for them again.
    fn forget_orders(&mut self) -> Vec<String> {
        let reading = self.reading.take().map(|reading| reading.object);
        let at_hand = self.at_hand.take_if(|it| it.counts.given() == 0).map(|it| it.object);
        let queued = self.queue.drain(..).map(|(object, _)| object);
        let objects: Vec<String> = reading.into_iter().chain(at_hand).chain(queued).collect();
        for object in &objects {
            self.known.remove(object);
        }
        objects
    }

    /// True if no object is left to take, and the results of all others have committed.
    pub(super) fn is_idle(&self) -> bool {
        let has_more = self.reading.is_some() || self.at_hand.is_some() || !self.queue.is_empty();
        !has_more && self.done.is_empty() && self.uncommitted.is_empty()
    }

    /// True if there is a record for the logic.
    pub(super) const fn is_at_hand(&self) -> bool {
        self.at_hand.is_some()
    }

    /// When the read of an object is repeated.
    pub(super) fn next_retry(&self) -> Option<Time> {
        self.reading.as_ref()?.fetch.next_retry()
    }

    /// Requests the next object. Objects are read one at a time, because each can be large.
    pub(super) fn read(&mut self, now: Time, tokens: &mut TaskSnapshots, fx: &mut Vec<Effect>) {
        if self.at_hand.is_some() {
            return;
        }
        if self.reading.is_none() {
            let Some((object, only)) = self.queue.pop_front() else { return };
            self.reading = Some(ReplayFetch { object, only, fetch: ObjectFetch::default() });
        }
        if let Some(ReplayFetch { object, fetch, .. }) = &mut self.reading {
            fetch.send(now, object, || tokens.new_token(), fx);
        }
    }

    /// Handles an answer of the store; false if it was for another request.
    pub(super) fn on_reply(&mut self, token: Token, reply: &StoreReply, now: Time) -> bool {
        let Some(mut reading) = self.reading.take_if(|it| it.fetch.owns_token(token)) else {
            return false;
        };
        if !reading.fetch.ends_with(now, reply) {
            self.reading = Some(reading);
            return true;
        }
        let entries = match reply {
            StoreReply::Bytes(bytes) => decode_quarantine_with_layouts(bytes).ok(),
            _ => None,
        };
        let counts = ReplayCounts { damaged: entries.is_none().into(), ..ReplayCounts::default() };
        let (ReplayFetch { object, only, .. }, (entries, layouts)) =
            (reading, entries.unwrap_or_default());
        let entries = entries.into();
        self.at_hand = Some(AtHand { object, only, entries, layouts, counts, back: Vec::new() });
        true
    }

    /// The results for an epoch whose snapshot begins.
    pub(super) fn capture_results(&mut self, epoch: Epoch) -> Vec<Replayed> {
        assert!(self.at_hand.as_ref().is_none_or(|it| it.counts.given() == 0), "whole objects");
        let done = core::mem::take(&mut self.done);
        if !done.is_empty() {
            self.uncommitted.insert(epoch, done);
        }
        self.uncommitted.values().flatten().cloned().collect()
    }

    pub(super) fn on_committed(&mut self, epoch: Epoch) {
        self.uncommitted.retain(|other, _| *other > epoch);
    }
}

impl<F: Faults> Task<F> {
    /// The order to take these quarantine objects again.
    pub fn replay(&mut self, objects: Vec<String>, fx: &mut Vec<Effect>) {
        self.order_replays(objects, None, fx);
    }

    /// The order to take the records of a group again, or to delete them.
    pub fn replay_group(
        &mut self,
        objects: Vec<String>,
        group: QuarantineGroup,
        drops: bool,
        fx: &mut Vec<Effect>,
    ) {
        self.order_replays(objects, Some(ReplayFilter { group, drops }), fx);
    }

    fn order_replays(
        &mut self,
        objects: Vec<String>,
        only: Option<ReplayFilter>,
        fx: &mut Vec<Effect>,
    ) {
        self.replays.add_objects(objects, only);
        self.waits_until = None;
        // A task that had already finished has not restored its state.
        if self.finished_before || matches!(self.phase, RunState::Ending | RunState::Ended) {
            self.refuse_replays(fx);
        }
    }

    /// Another app master leads the app now, so the requests have ended for which the task got its
    /// orders. It only finishes the object of which it has processed a record.
    pub(crate) fn forget_replays(&mut self) {
        self.replays.forget_orders();
    }

    /// The stream has ended, so no further record can be put into it.
    pub(super) fn refuse_replays(&mut self, fx: &mut Vec<Effect>) {
        let (task, attempt) = (self.info.task, self.info.attempt);
        for object in self.replays.forget_orders() {
            let message = Message::Replayed { task, attempt, object, ended: true };
            fx.push(Effect::Send { to: Place::AppMaster, message });
        }
    }

    /// Gives one record of the current object to the logic, or closes the object after its last
    /// record.
    pub(super) fn replay_step(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let next = self.replays.at_hand.as_ref().and_then(|at_hand| at_hand.entries.front());
        if next.is_some_and(|entry| !self.logic.can_replay(entry, world.guard)) {
            if !F::has(Fault::ReplayWithoutLoad) {
                return Ok(());
            }
            if let Some(residents) = self.logic.cache().map(|cache| cache.residents()) {
                let wanted: Vec<u64> = residents.wanted_hashes().collect();
                wanted.into_iter().for_each(|hash| residents.add(hash, true));
            }
        }
        let Some(mut at_hand) = self.replays.at_hand.take() else { return Ok(()) };
        if let Some(entry) = at_hand.entries.pop_front() {
            // The record is not in a batch with which the task could resume after a pause.
            let pause = self.logic.outputs().pause.take();
            let given = self.give_again(entry, &mut at_hand, world);
            self.logic.outputs().pause = pause;
            self.logic.cache().into_iter().for_each(|cache| cache.residents().ahead.clear());
            given?;
            self.replays.at_hand = Some(at_hand);
            return Ok(());
        }
        let AtHand { object, layouts, counts, back, .. } = at_hand;
        let taken = counts.given() > 0;
        if taken {
            // Otherwise the object stays in the quarantine, with all of its records.
            self.snapshots.put_back(back);
            self.logic.outputs().layouts.adopt(&layouts);
            self.snapshots.write_quarantine_part(&self.logic.outputs().layouts);
        } else {
            // It stays in the quarantine, so a person may ask for it again.
            self.replays.known.remove(&object);
        }
        self.replays.done.push(Replayed { object: object.clone(), taken, counts });
        let (task, attempt) = (self.info.task, self.info.attempt);
        let message = Message::Replayed { task, attempt, object, ended: false };
        fx.push(Effect::Send { to: Place::AppMaster, message });
        Ok(())
    }

    fn give_again(
        &mut self,
        entry: Quarantined,
        at_hand: &mut AtHand,
        world: &mut World<'_>,
    ) -> Result<(), String> {
        let counts = &mut at_hand.counts;
        match at_hand.only {
            Some(only) if QuarantineGroup::of(&entry) != only.group => {
                at_hand.back.push(entry);
                return Ok(());
            }
            Some(ReplayFilter { drops: true, .. }) => {
                counts.replayed += 1;
                return Ok(());
            }
            _ => {}
        }
        if entry.is_late() || entry.cut {
            *if entry.is_late() { &mut counts.late } else { &mut counts.cut } += 1;
            at_hand.back.push(entry);
            return Ok(());
        }
        if self.logic.outputs().before_upserts.contains(&entry.operator) {
            counts.overtaken += 1;
            at_hand.back.push(entry);
            return Ok(());
        }
        // A later operator may have refused results of the record before: these have another
        // origin. `store_quarantined` could end the job here, which a replay should not do.
        let earlier = self.logic.outputs().take_quarantined();
        self.snapshots.add_quarantined(earlier)?;
        let (mut cx, guard) = world.cx_and_guard(&mut self.io);
        match self.logic.replay(&entry, guard, &mut cx)? {
            ReplayOutcome::Taken => {
                let mut is_refused = false;
                let mut new = Vec::new();
                for mut aside in self.logic.outputs().take_quarantined() {
                    // People look for the place where the record originally came from.
                    aside.partition.clone_from(&entry.partition);
                    aside.position.clone_from(&entry.position);
                    let same = aside.operator == entry.operator && aside.bytes == entry.bytes;
                    if same && !is_refused && !aside.is_late() {
                        is_refused = true;
                        at_hand.back.push(aside);
                    } else {
                        new.push(aside);
                    }
                }
                if is_refused {
                    counts.refused += 1;
                } else {
                    counts.replayed += 1;
                }
                return self.snapshots.add_quarantined(new);
            }
            ReplayOutcome::Missing => counts.missing += 1,
            ReplayOutcome::Changed => counts.changed += 1,
            ReplayOutcome::Elsewhere => counts.elsewhere += 1,
            ReplayOutcome::Unread => counts.unread += 1,
        }
        at_hand.back.push(entry);
        Ok(())
    }
}
