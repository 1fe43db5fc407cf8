//! What an app does about records that are out of order, and about late ones.
//!
//! Input that ends has to give the results of a batch run. Most of it is in the order of its time,
//! so a job first tries that, and puts its first epoch off. If a record is behind the watermark
//! before any output is visible, all tasks start again for a *second pass*. In it, each partition
//! of the source holds the watermark back until it has been read. Once output is visible, a late
//! record of such input fails the app before its epoch commits.
//!
//! The late records of other input stay in the quarantine, and the app goes on unless most records
//! are late.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::{AppMaster, AppRun, notice};
use super::outcome::Failure;
use crate::common::dag::graph::timed_upstream;
use crate::common::fault::{Fault, Faults};
use crate::common::tally::{DueWarning, Tally};
use crate::dataplane::checkpoint::plan::{AppPlan, Guarantee, ProcessorPlan};
use crate::dataplane::flow::logic::source::is_in_any_order;
use crate::effect::Effect;
use crate::id::{ProcessorId, TaskId};
use crate::protocol::message::{QuarantineCount, TaskDeployment};
use crate::request::Level;
use crate::time::{Duration, Time};

/// A job that may need a second pass starts its first epoch after this many intervals.
const FIRST_EPOCH_INTERVALS: u32 = 10;
/// But it waits no longer than this, unless its interval is longer.
const FIRST_EPOCH_WAIT_MAX: Duration = Duration::from_secs(10);

/// What an app master knows about the order of its input.
#[derive(Clone, Debug, Default)]
pub(super) struct InputOrder {
    /// The sources that have begun a second pass.
    second_pass: BTreeSet<ProcessorId>,
    /// The first record of each source that was behind its watermark, in words.
    stragglers: BTreeMap<ProcessorId, String>,
    warnings: Tally<ProcessorId>,
}

/// The sources that decide the event time of a processor.
fn sources_of(plan: &AppPlan, processor: ProcessorId) -> impl Iterator<Item = &ProcessorPlan> {
    let before = timed_upstream(&plan.edges, processor);
    plan.processors.iter().filter(move |it| it.source && before.contains(&it.id))
}

/// The processors whose results depend on the event time of a source.
pub(super) fn clocks_behind(
    plan: &AppPlan,
    source: ProcessorId,
) -> impl Iterator<Item = &ProcessorPlan> {
    let is_behind = move |id| timed_upstream(&plan.edges, id).contains(&source);
    plan.processors.iter().filter(move |it| it.has_clock && is_behind(it.id))
}

/// True if a source that ends is only the table of joins as of a time, with input that goes on.
/// Such a job would not fail for a late row, and its present records wait for the table's end
/// anyway.
fn is_table_of_stream(plan: &AppPlan, source: &ProcessorPlan) -> bool {
    let mut met = clocks_behind(plan, source.id).flat_map(|it| sources_of(plan, it.id));
    source.is_join_table && source.is_bounded && met.any(|it| !it.is_bounded && !it.is_join_table)
}

impl InputOrder {
    fn is_any_order(&self, plan: &AppPlan, source: &ProcessorPlan) -> bool {
        plan.in_any_order && (source.is_bounded || source.is_pipe)
            || self.second_pass.contains(&source.id)
            || is_table_of_stream(plan, source)
    }

    /// The sources to which a second pass would make a difference.
    fn candidates<'a>(&'a self, plan: &'a AppPlan) -> impl Iterator<Item = ProcessorId> + 'a {
        let can_repeat = plan.can_repeat && plan.guarantee != Guarantee::AtMostOnce;
        let is_candidate = move |it: &&ProcessorPlan| {
            can_repeat
                && it.is_bounded
                && !self.is_any_order(plan, it)
                && it.has_watermarks
                && clocks_behind(plan, it.id).next().is_some()
        };
        plan.processors.iter().filter(is_candidate).map(|it| it.id)
    }

    /// How long a job without state waits for its first epoch, if not for one interval.
    pub(super) fn first_epoch_wait(&self, plan: &AppPlan) -> Option<Duration> {
        let interval = plan.epoch_interval.filter(|_| self.candidates(plan).next().is_some())?;
        Some(interval.saturating_mul(FIRST_EPOCH_INTERVALS).min(FIRST_EPOCH_WAIT_MAX).max(interval))
    }

    /// Tells the tasks of the sources that are read in any order. Their positions say so too, for
    /// later app masters.
    pub(super) fn mark_tasks<F: Faults>(&self, plan: &AppPlan, tasks: &mut [TaskDeployment]) {
        for source in plan.processors.iter().filter(|it| it.is_bounded || it.is_pipe) {
            let is_own = |it: &TaskDeployment| it.task.processor == source.id;
            let mut partitions = tasks.iter().filter(|it| is_own(it)).flat_map(|it| &it.partitions);
            let in_any_order = !F::has(Fault::ForgetSecondPass)
                && (partitions.any(is_in_any_order) || self.is_any_order(plan, source));
            tasks.iter_mut().filter(|it| is_own(it)).for_each(|it| it.in_any_order = in_any_order);
        }
    }
}

impl<F: Faults> AppMaster<F> {
    /// A source, or a `Process` with event timers, has got a record that is behind its watermark.
    pub(super) fn on_straggler(&mut self, task: TaskId, record: String, out: &mut Vec<Effect>) {
        let source = task.processor;
        if self.plan.processors.iter().any(|it| it.id == source && !it.source) {
            return self.on_record_behind_timers(task, record, out);
        }
        let record = self.order.stragglers.entry(source).or_insert(record).clone();
        // A job that reads its late records expects some.
        if !clocks_behind(&self.plan, source).any(|it| it.reads_late) {
            self.begin_second_pass(&[source], &record, out);
        }
    }

    /// A `Process` decides for itself what is late, so only input that ends has a promise to keep.
    fn on_record_behind_timers(&mut self, task: TaskId, first: String, out: &mut Vec<Effect>) {
        let sources: Vec<_> = sources_of(&self.plan, task.processor).collect();
        let ends = sources.iter().all(|source| source.is_bounded);
        let reads_late =
            |it: &&ProcessorPlan| clocks_behind(&self.plan, it.id).any(|it| it.reads_late);
        if !ends || sources.iter().any(reads_late) {
            return;
        }
        let sources: Vec<_> = sources.iter().map(|source| source.id).collect();
        let uid = self.plan.uid(task).unwrap_or_default();
        if !self.begin_second_pass(&sources, &format!("in `{uid}`, {first}"), out)
            && !self.plan.keep_late
        {
            self.fail(self.late_in_bounded_input(&sources, uid, first), out);
        }
    }

    fn late_in_bounded_input(
        &self,
        sources: &[ProcessorId],
        uid: String,
        first: String,
    ) -> Failure {
        let origin = sources.iter().find_map(|source| self.order.stragglers.get(source));
        let origin = origin.map(|it| format!(" Before that, {it}.")).unwrap_or_default();
        let restart = match self.fleet {
            None => "start over with `--fresh --in-any-order`",
            Some(_) => "submit a new app with `--in-any-order` and a new place for its output",
        };
        Failure::LateInBoundedInput { uid, first, origin, restart }
    }

    /// A source has ended. The first epoch need not wait any longer if no other one is left that
    /// may need a second pass.
    pub(super) fn on_source_ended(&mut self, now: Time) {
        let Some(run) = self.run.as_mut().filter(|run| run.last.is_none()) else { return };
        let candidates: BTreeSet<_> = self.order.candidates(&self.plan).collect();
        let mut tasks = self.plan.tasks().filter(|(task, _)| candidates.contains(&task.processor));
        if tasks.all(|(task, _)| run.coordinator.has_ended(task)) {
            run.coordinator.shorten_wait(now);
        }
    }

    /// Takes the late records of a task's snapshot, and how many there were if they have been most
    /// records for too long. False if that snapshot must not commit.
    pub(super) fn accepts_late(
        &mut self,
        now: Time,
        task: TaskId,
        late: QuarantineCount,
        lasting: Option<u64>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let Some(first) = late.first else { return true };
        let uid = self.plan.uid(task).unwrap_or_default();
        let sources: Vec<_> = sources_of(&self.plan, task.processor).collect();
        let ends = sources.iter().all(|source| source.is_bounded);
        let sources: Vec<_> = sources.iter().map(|source| source.id).collect();
        // Such a job has chosen to go on without late records. These have missed only some results.
        let reads_late =
            self.plan.processors.iter().any(|it| it.id == task.processor && it.reads_late);
        if !reads_late && self.begin_second_pass(&sources, &format!("in `{uid}`, {first}"), out) {
            return false;
        }
        if self.plan.keep_late || reads_late || !ends && lasting.is_none() {
            self.warn_of_late(now, task.processor, late.count, &format!("`{uid}`: {first}"), out);
            return true;
        }
        let failure = if let Some(late) = lasting.filter(|_| !ends) {
            Failure::MostlyLate { uid, late, first }
        } else {
            self.late_in_bounded_input(&sources, uid, first)
        };
        self.fail(failure, out);
        false
    }

    fn warn_of_late(
        &mut self,
        now: Time,
        processor: ProcessorId,
        count: u64,
        example: &str,
        out: &mut Vec<Effect>,
    ) {
        self.order.warnings.add_many(processor, count, || example.into());
        while let Some(DueWarning { count, example }) = self.order.warnings.take_due(now) {
            let text = format!(
                "{example}. The quarantine keeps the late records of this operator, {count} so \
                 far. To wait longer for them, raise the time in `Watermarks::bounded(..)`. \
                 Those that are in no result go to `.late()` instead, if the job reads that"
            );
            notice(Level::Warning, text, out);
        }
    }

    /// Starts all tasks again, and has these sources read in any order. False if that changes
    /// nothing, or if output may be visible.
    fn begin_second_pass(
        &mut self,
        sources: &[ProcessorId],
        why: &str,
        out: &mut Vec<Effect>,
    ) -> bool {
        let is_new = |run: &&mut AppRun| run.last.is_none() && !run.coordinator.is_appending();
        let Some(run) = self.run.as_mut().filter(is_new) else { return false };
        let sources: Vec<_> =
            self.order.candidates(&self.plan).filter(|it| sources.contains(it)).collect();
        if sources.is_empty() {
            return false;
        }
        self.order.second_pass.extend(sources);
        let text = format!(
            "{why}. The job reads its input again, in any order, so its results will be complete. \
             To save that time, raise the time in `Watermarks::bounded(..)`, or start it with \
             `--in-any-order`"
        );
        notice(Level::Warning, text, out);
        // No task has failed, so operators must not see a recovery.
        let roll_backs = run.roll_backs;
        let all = self.tasks.attempts.keys().copied().collect();
        for region in 0..self.tasks.regions.len() {
            self.tasks.take_down::<F>(run, region, None, &all);
        }
        run.roll_backs = roll_backs;
        run.counts.clear();
        true
    }
}
