//! How epochs are started and appended to the log, and how the last one ends the app.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::last_check::LastCheck;
use super::master::{AppMaster, send};
use super::notices::{self, WarningTopic};
use super::outcome::Outcome;
use crate::common::collect::CollectMap;
use crate::common::fault::Faults;
use crate::common::limits::TERMS_PER_APP;
use crate::dataplane::checkpoint::coordinator::{
    AppEnding, CollectedEpoch, Coordinator, CoordinatorConfig, CoordinatorStep,
};
use crate::dataplane::checkpoint::plan::{AppPlan, Guarantee};
use crate::dataplane::checkpoint::record::{
    AttemptRecord, ClosedRecord, EpochRecord, Record, TaskKey,
};
use crate::effect::Effect;
use crate::id::Token;
use crate::id::{AppTerm, Epoch};
use crate::protocol::message::Message;
use crate::request::StoreReply;
use crate::time::{Duration, Time, millis};

/// An app that continues from another version or from a savepoint starts its first own epoch after
/// this time, even with a longer epoch interval or none. Until this epoch commits, output is
/// missing, and the masters do not know whether the program works. It does not start at once: an
/// epoch without records would commit although the version fails at its first record.
pub(super) const FIRST_EPOCH_WAIT: Duration = millis(500);

impl<F: Faults> AppMaster<F> {
    pub(super) fn perform_steps(&mut self, steps: Vec<CoordinatorStep>, out: &mut Vec<Effect>) {
        let term = self.log.term();
        for step in steps {
            match step {
                CoordinatorStep::Start(start) => {
                    for executor in self.tasks.source_executors(&self.plan) {
                        out.push(send(executor, Message::StartEpoch { term, start }));
                    }
                }
                CoordinatorStep::Append(collected) => match self.judge_version(&collected) {
                    Ok(()) => self.append_epoch(collected, out),
                    Err(failure) => return self.fail(failure, out),
                },
                CoordinatorStep::Committed(epoch) => {
                    self.broadcast(&Message::Committed { term, epoch }, out)
                }
                CoordinatorStep::Over(ending) => self.on_over(ending, out),
                CoordinatorStep::Aged(aged) => {
                    self.last_warning.give_warning(
                        WarningTopic::Overdue,
                        notices::overdue_warning(&self.plan, &aged),
                        out,
                    );
                }
            }
        }
    }

    /// Calls the coordinator, and carries out its steps.
    pub(super) fn call_coordinator(
        &mut self,
        out: &mut Vec<Effect>,
        call: impl FnOnce(&mut Coordinator, &mut Vec<CoordinatorStep>),
    ) {
        let (Some(run), mut steps) = (&mut self.run, Vec::new()) else { return };
        call(&mut run.coordinator, &mut steps);
        self.perform_steps(steps, out);
    }

    /// Starts an epoch as soon as the coordinator allows it.
    pub(super) fn start_epoch_now(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.call_coordinator(out, |coordinator, steps| coordinator.start_epoch_now(now, steps));
    }

    /// True if the last epoch is from a savepoint, or if another version of the app has committed
    /// it. Each version has its own range of terms.
    pub(super) fn has_inherited_last_epoch(&self) -> bool {
        let version = |term: AppTerm| term.0 / TERMS_PER_APP;
        let last = self.run.as_ref().and_then(|run| run.last.as_deref());
        let is_foreign = |last: &EpochRecord| {
            last.is_from_savepoint() || version(last.term) != version(self.log.term())
        };
        self.fleet.is_some() && last.is_some_and(is_foreign)
    }

    /// Starts the first epoch of this version when [`FIRST_EPOCH_WAIT`] is over, unless the epoch
    /// interval was shorter.
    pub(super) fn start_first_epoch(&mut self, now: Time, out: &mut Vec<Effect>) {
        let is_first = self.has_inherited_last_epoch();
        let Some(run) = &mut self.run else { return };
        let is_due = run.first_epoch_at.take_if(|at| *at <= now).is_some();
        // If a region is down, the wait begins again when all of them run.
        if is_due && is_first && run.coordinator.is_running() && run.coordinator.in_flight() == 0 {
            self.start_epoch_now(now, out);
        }
    }

    fn append_epoch(&mut self, collected: CollectedEpoch, out: &mut Vec<Effect>) {
        let key = |task| self.plan.key(task).expect("only tasks of the plan are collected");
        let run = self.run.as_mut().expect("only a deployed app appends");
        let mut aside = run.last.as_ref().map(|last| last.aside.clone()).unwrap_or_default();
        for snapshot in collected.tasks.values() {
            snapshot.quarantine.iter().for_each(|object| self.merger.count(object, &aside));
            snapshot.quarantine.iter().for_each(|object| aside.put(&object.name));
            let taken = snapshot.replayed.iter().filter(|replayed| replayed.taken);
            taken.for_each(|replayed| aside.take_out(&replayed.object, collected.epoch));
        }
        self.replays.drop_with(collected.epoch, &mut aside);
        if self.replays.is_at_rest(run, &self.tasks)
            && self.merger.replace_with(collected.epoch, &mut aside, out)
        {
            self.replays.await_epoch(collected.epoch);
        }
        let parts = collected.tasks.iter().map(|(task, part)| (self.plan.folder(*task), part));
        let parts = parts.collect_map();
        run.retention.forget_deleted(&mut aside, run.attempt, &parts);
        let mut output = BTreeMap::new();
        let tasks = collected.tasks.into_iter().map(|(task, mut snapshot)| {
            let key = key(task);
            // A task that has ended names its last objects in every epoch, and they may be deleted.
            snapshot.quarantine.retain(|object| aside.holds(&object.name));
            let objects = core::mem::take(&mut snapshot.objects);
            if !objects.is_empty() {
                output.insert(key.clone(), objects);
            }
            (key, snapshot)
        });
        let tasks = tasks.collect_map();
        let record = Record::Epoch(EpochRecord {
            term: self.log.term(),
            epoch: collected.epoch,
            attempt: run.attempt,
            identity: self.plan.identity.clone(),
            dag_version: self.plan.dag_version,
            key_groups: run.key_groups,
            finished: collected.finished,
            stopped: collected.stopped,
            sinks_committed: collected.sinks_committed,
            floor: run.retention.next_floor(),
            tasks,
            aside,
            output,
        });
        self.write(record, out);
    }

    /// Appends a record to the log.
    fn write(&mut self, record: Record, out: &mut Vec<Effect>) {
        let run = self.run.as_mut().expect("the log has been read");
        self.log.append(&record, out);
        run.writing = Some(record);
    }

    /// Writes to the log that these tasks are about to be deployed, in the next attempt or later.
    pub(super) fn write_attempt(&mut self, tasks: BTreeSet<TaskKey>, out: &mut Vec<Effect>) {
        let run = self.run.as_ref().expect("the log has been read");
        let record = Record::Attempt(AttemptRecord {
            term: self.log.term(),
            attempt: run.attempt.next(),
            identity: self.plan.identity.clone(),
            tasks,
        });
        self.write(record, out);
    }

    /// The last epoch is committed and visible.
    fn on_over(&mut self, ending: AppEnding, out: &mut Vec<Effect>) {
        let has_sinks = self.plan.processors.iter().any(|processor| processor.sink);
        let run = self.run.as_mut().expect("only a deployed app ends");
        // Without sinks, the epoch's own record is enough.
        if !(has_sinks || run.only_sinks) {
            return self.finish(ending, out);
        }
        let record = Record::Closed(ClosedRecord {
            term: self.log.term(),
            epoch: ending.epoch,
            identity: self.plan.identity.clone(),
        });
        run.closing = Some(ending);
        self.write(record, out);
    }

    /// No epoch can commit before a table is loaded, which may never happen. So an app that is
    /// asked to stop gives up what it has done since the last one, if it can do that again.
    pub(super) fn stop_without_epoch(&mut self, out: &mut Vec<Effect>) {
        let can_repeat = self.plan.can_repeat && self.plan.guarantee != Guarantee::AtMostOnce;
        let Some(run) = self.run.as_ref().filter(|_| self.stop_asked && can_repeat) else { return };
        let coordinator = &run.coordinator;
        if !coordinator.is_appending() && coordinator.visible() >= coordinator.committed() {
            let epoch = run.last.as_ref().map(|last| last.epoch);
            // Its tasks have not paused at that epoch, so no next version can take them over.
            self.inheritance.keep_executors(false);
            self.end_app(Outcome::Stopped { epoch }, out);
        }
    }

    pub(super) fn finish(&mut self, ending: AppEnding, out: &mut Vec<Effect>) {
        let epoch = ending.epoch;
        if !ending.finished {
            return self.end_app(Outcome::Stopped { epoch: Some(epoch) }, out);
        }
        let Some(run) = self.run.as_mut() else { return };
        run.closing = Some(ending);
        let last = run.last.clone();
        self.end_finished(last.as_deref(), Outcome::Finished { epoch }, out);
    }

    /// Ends an app whose `last` epoch has all of its input.
    pub(super) fn end_finished(
        &mut self,
        last: Option<&EpochRecord>,
        outcome: Outcome,
        out: &mut Vec<Effect>,
    ) {
        // A job in one process has a report of its quarantine, and judges by that.
        self.last_check = last.filter(|_| self.fleet.is_some()).and_then(|last| {
            LastCheck::begin_check(&self.plan, self.run.as_ref(), last, outcome.clone(), out)
        });
        if self.last_check.is_none() {
            self.end_app(outcome, out);
        }
    }

    /// Takes an answer for the check that stands between the last epoch and the end.
    pub(super) fn on_quarantine_read(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) {
        let Some(check) = &mut self.last_check else { return };
        if let Some(outcome) = check.handle_stored(now, token, reply, &self.plan, out) {
            self.end_app(outcome, out);
        }
    }
}

/// What the coordinator has to know about the tasks, and about the epoch from which they start.
pub(super) fn coordinator_config(
    plan: &AppPlan,
    record: Option<&EpochRecord>,
) -> CoordinatorConfig {
    let sinks = plan.tasks().filter(|(_, processor)| processor.sink);
    CoordinatorConfig {
        tasks: plan.tasks().map(|(task, processor)| (task, processor.source)).collect(),
        sinks: sinks.map(|(task, _)| task).collect(),
        interval: plan.epoch_interval,
        recovered: record.map_or(Epoch(0), |record| record.epoch),
        sinks_committed: record.map_or(Epoch(0), |record| record.sinks_committed),
    }
}
