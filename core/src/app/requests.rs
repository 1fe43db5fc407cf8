//! What users and the process of an app master request from it: savepoints, replays of the
//! quarantine, another parallelism, and the handover to the next version.
//!
//! The app master checks here that requests do not get in each other's way, and passes each to the
//! part that owns its state. A part appends its own effects. If it needs more from the app master,
//! it returns a [`MasterAction`], whose effects come after its own.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::fleet::ExecutorFleet;
use super::replays::RequestKind;
use super::scale::{ENDS, ScaledApp};
use super::{AppMaster, Failure, Guarantee, RescaleResult, SavepointResult, Stage};
use super::{QuarantineReply, QuarantineRequest};
use crate::common::fault::Faults;
use crate::dataplane::checkpoint::coordinator;
use crate::dataplane::checkpoint::record::{EpochRecord, TaskKey};
use crate::dataplane::task::QuarantineGroup;
use crate::effect::Effect;
use crate::protocol::control::{Reason, ReasonKind};
use crate::protocol::message::Message;
use crate::time::Time;

/// Why a request is refused before the log has been read.
pub(super) const STARTING: &str = "the app is still starting: try again when it runs";

/// Something that the app master has to do for one of its parts.
pub(super) enum MasterAction {
    /// Start an epoch as soon as the coordinator allows it.
    StartEpoch,
    /// Carry out these steps of the coordinator.
    Coordinate(Vec<coordinator::CoordinatorStep>),
    /// Write to the log that these tasks are about to be deployed.
    RecordAttempt(BTreeSet<TaskKey>),
    /// Make this epoch of a savepoint the first one of the log.
    Adopt(Box<EpochRecord>),
    /// End the app.
    Fail(Failure),
}

impl<F: Faults> AppMaster<F> {
    pub(super) fn carry_out(
        &mut self,
        now: Time,
        step: Option<MasterAction>,
        out: &mut Vec<Effect>,
    ) {
        match step {
            None => {}
            Some(MasterAction::StartEpoch) => self.start_epoch_now(now, out),
            Some(MasterAction::Coordinate(steps)) => self.perform_steps(steps, out),
            Some(MasterAction::RecordAttempt(tasks)) => self.write_attempt(tasks, out),
            Some(MasterAction::Adopt(record)) => {
                let adopted = self.savepoints.adopt_epoch(*record, &self.plan, &mut self.log, out);
                adopted.unwrap_or_else(|failure| self.fail(failure, out));
            }
            Some(MasterAction::Fail(failure)) => self.fail(failure, out),
        }
    }

    /// Makes a savepoint of the next epoch. [`Self::savepoints_made`] returns the result under `id`
    /// within [`SAVEPOINT_DEADLINE`](crate::common::limits::SAVEPOINT_DEADLINE).
    pub(crate) fn make_savepoint(
        &mut self,
        now: Time,
        id: u64,
        name: String,
        out: &mut Vec<Effect>,
    ) {
        self.savepoints.begin_savepoint(now, id, name, self.stage(), out);
    }

    /// The savepoints that were finished or have failed since the last call.
    pub(crate) fn savepoints_made(&mut self) -> Vec<SavepointResult> {
        self.savepoints.take_made()
    }

    /// Replays or drops the quarantined records. [`Self::quarantine_replies`] returns the answer
    /// under `id` within [`REPLAY_DEADLINE`](crate::common::limits::REPLAY_DEADLINE).
    pub fn leave_quarantine(
        &mut self,
        now: Time,
        id: u64,
        leave: QuarantineRequest,
        out: &mut Vec<Effect>,
    ) {
        self.take_out(now, id, (leave, None), out);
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
        self.take_out(now, id, (leave, Some(group)), out);
    }

    pub(crate) fn take_out(
        &mut self,
        now: Time,
        id: u64,
        kind: RequestKind,
        out: &mut Vec<Effect>,
    ) {
        let (leave, is_at_most_once) = (kind.0, self.plan.guarantee == Guarantee::AtMostOnce);
        let why = match (self.stage(), self.replays.reason_to_wait(kind, &self.tasks)) {
            (Stage::Ended, _) => "the app has ended",
            (Stage::New | Stage::Opening, _) => STARTING,
            (_, Some(why)) => why,
            _ if self.scaling.is_under_way() => {
                "the parallelism of the app is being changed: try again when this is done"
            }
            _ if leave == QuarantineRequest::Replay && is_at_most_once => {
                "the app runs at most once, and after a failure it could process the records a \
                 second time: download them, and add them to its input"
            }
            _ => {
                self.replays.accept_request(now, id, kind);
                return self.list_quarantine(now, out);
            }
        };
        self.replays.refuse_request(id, leave, why);
    }

    pub(super) fn list_quarantine(&mut self, now: Time, out: &mut Vec<Effect>) {
        let step = self.run.as_ref().and_then(|run| self.replays.list_quarantine(run, out));
        self.carry_out(now, step, out);
    }

    /// The answers to requests that have ended or were refused since the last call.
    pub fn quarantine_replies(&mut self) -> Vec<QuarantineReply> {
        self.replays.take_replies()
    }

    /// Gives processors, by their names, other numbers of tasks. [`Self::scaled`] returns the
    /// result under `id`. The caller has checked that the job can run with these numbers.
    pub fn scale(
        &mut self,
        now: Time,
        id: u64,
        tasks: &BTreeMap<String, u32>,
        out: &mut Vec<Effect>,
    ) {
        let runs = self.run.as_ref().is_some_and(|run| run.coordinator.is_running());
        let is_elsewhere = self.fleet.is_none() || self.plan.guarantee == Guarantee::AtMostOnce;
        let under_way = "its parallelism is being changed: try again later";
        let hindrances = [
            (self.outcome().is_some() || self.stop_asked, ENDS.into()),
            (
                self.autoscaler.is_some(),
                "the app has a range of executors, and scales itself".into(),
            ),
            (self.scaling.is_under_way(), Reason::new(ReasonKind::ScalingUnderWay, under_way)),
            (self.replays.is_busy(), "quarantined records are replayed: try again later".into()),
            // Other numbers of tasks may be what lets its tasks run.
            (is_elsewhere || !runs, Reason::needs_restart()),
        ];
        let begun = match hindrances.into_iter().find(|(hinders, _)| *hinders) {
            Some((_, why)) => Err(why),
            None => {
                self.scaling.begin_change::<F>(now, id, tasks, &self.plan).map_err(Reason::from)
            }
        };
        if let Err(why) = begun {
            return self.scaling.refuse_request(id, why);
        }
        self.call_coordinator(out, |coordinator, _| coordinator.hold());
        self.continue_scaling(now, out);
    }

    pub(super) fn continue_scaling(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(run) = self.run.as_mut().filter(|_| self.scaling.is_under_way()) else { return };
        let fits = |fleet: &ExecutorFleet| {
            fleet.is_ready() && self.inheritance.can_place(fleet, &self.plan)
        };
        let can_place = self.fleet.as_ref().is_some_and(fits);
        let (plan, tasks, stop_asked) = (&mut self.plan, &mut self.tasks, self.stop_asked);
        let mut app = ScaledApp { plan, run, tasks, term: self.log.term(), can_place, stop_asked };
        let step = self.scaling.advance_change::<F>(now, &mut app, out);
        self.follow_parallelism(now, out);
        self.carry_out(now, step, out);
    }

    /// The changes of the parallelism that are complete or were given up since the last call.
    pub fn scaled(&mut self) -> Vec<RescaleResult> {
        self.scaling.take_scaled()
    }

    /// When the app stops next, its executors stay, and the next version of the app takes them
    /// over.
    pub(crate) const fn leave_executors(&mut self) {
        self.inheritance.keep_executors(true);
    }

    /// The next version of the app prepares to take over, and reads the state of the tasks.
    pub(crate) fn expect_successor(&self, out: &mut Vec<Effect>) {
        self.broadcast(&Message::Successor { term: self.log.term() }, out);
    }
}
