//! How regions go down when they lose a task, and come up again from the last committed epoch.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::epochs::FIRST_EPOCH_WAIT;
use super::fleet::ExecutorFleet;
use super::handover::TaskRoom;
use super::master::{AppMaster, AssignedBy, notice, send};
use super::notices::{self, WarningTopic};
use super::outcome::Failure;
use super::regions::{LastFailure, RETRY_BACKOFF_MIN, Region, RegionPhase, TASK_RETRIES_MAX};
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::progress::ProgressMark;
use crate::dataplane::checkpoint::plan::Guarantee;
use crate::dataplane::checkpoint::read_out;
use crate::dataplane::checkpoint::record::TaskKey;
use crate::dataplane::checkpoint::recovery::{self, RecoveryError};
use crate::effect::Effect;
use crate::id::{Attempt, Epoch, ExecutorId, TaskId};
use crate::protocol::control::{Address, Reason};
use crate::protocol::message::{Deployment, ErrorKind, Message, TaskDeployment, TaskSnapshot};
use crate::request::Level;
use crate::time::Time;

impl<F: Faults> AppMaster<F> {
    /// An executor is lost for good, and its tasks with it.
    pub(super) fn on_lost(
        &mut self,
        now: Time,
        executor: ExecutorId,
        reason: &str,
        out: &mut Vec<Effect>,
    ) {
        let is_released = self.is_released(executor);
        let Some(fleet) = &mut self.fleet else {
            let reason = reason.into();
            return self.fail(Failure::Executor { executor, reason }, out);
        };
        if !fleet.mark_lost(now, executor) {
            return;
        }
        if is_released {
            return notice(
                Level::Info,
                format!("{executor} has ended, because the app has scaled in"),
                out,
            );
        }
        let Some(run) = &self.run else { return };
        self.scaling.note_trouble(&format!("{executor} is lost ({reason})"));
        self.inheritance.remove_executor(executor);
        let committed = run.coordinator.committed();
        let wait = F::choose(Rare::DeployDelay, None, &[Some(RETRY_BACKOFF_MIN)]);
        let (lost, hit) = self.take_down_all(executor, wait.map(|wait| now + wait));
        let text = format!(
            "{executor} is lost ({reason}) with {lost} tasks: {hit} of {} regions roll back to \
             {committed}",
            self.tasks.regions.len(),
        );
        notice(Level::Warning, text, out);
    }

    /// Takes the regions down that have running tasks on this executor. Returns how many tasks
    /// these are, and how many regions.
    fn take_down_all(&mut self, executor: ExecutorId, not_before: Option<Time>) -> (usize, usize) {
        let run = self.run.as_mut().expect("the log has been read");
        if let Some(reports) = &mut run.reports {
            reports.remove(&executor);
        }
        let here = self.tasks.placement.iter().filter(|(_, runs_on)| **runs_on == executor);
        let lost: BTreeSet<TaskId> = here
            .map(|(task, _)| *task)
            .filter(|task| self.tasks.attempts.contains_key(task))
            .collect();
        let hit: Vec<usize> = (0..self.tasks.regions.len())
            .filter(|index| !self.tasks.regions[*index].tasks.is_disjoint(&lost))
            .collect();
        for index in &hit {
            self.tasks.take_down::<F>(run, *index, not_before, &lost);
        }
        (lost.len(), hit.len())
    }

    /// Ends an executor on which a task keeps failing. It says why when it exits, and the masters
    /// start another one, on another node if one has room. If that takes too long, the other
    /// executors run its tasks.
    fn replace_executor(&mut self, now: Time, executor: ExecutorId, out: &mut Vec<Effect>) {
        let Some(fleet) = &mut self.fleet else { return };
        if fleet.mark_lost(now, executor) {
            self.inheritance.remove_executor(executor);
            out.push(send(executor, Message::Shutdown { term: self.log.term() }));
            self.take_down_all(executor, None);
        }
    }

    /// A task has failed. If the error may pass, the app master tries the task's region again. If
    /// this does not help for some minutes, it tells the masters, which know whether the program
    /// has ever worked. While a server is away, tries do not count.
    pub(super) fn on_failed(
        &mut self,
        now: Time,
        task: TaskId,
        kind: ErrorKind,
        reason: String,
        out: &mut Vec<Effect>,
    ) {
        let (Some(uid), Some(number)) = (self.plan.uid(task), self.tasks.region_of(task)) else {
            return;
        };
        let host = self.tasks.placement.get(&task).and_then(|it| self.address_of(*it));
        let host = host.map(|address| format!("at {address}, ")).unwrap_or_default();
        let mut failure_text = format!("{host}`{uid}` (task {}) has failed: {reason}", task.index);
        self.scaling.note_trouble(&failure_text);
        // If a new task fails before its first epoch, the tasks before it come back.
        let kind = if self.scaling.has_uncommitted_tasks(task.processor) {
            ErrorKind::Retry
        } else {
            kind
        };
        let reached = self.progress_of_region(now, task, number);
        let region = &mut self.tasks.regions[number];
        let again = match kind {
            ErrorKind::Retry => region.fail(reached),
            ErrorKind::Unavailable => region.miss_server(reached, self.stop_asked),
            ErrorKind::Final | ErrorKind::Defect => None,
        };
        let failures = region.failures();
        let is_outage = kind == ErrorKind::Retry && failures > TASK_RETRIES_MAX;
        // An app that is to stop does not wait for the end of an outage.
        let goes_on = self.fleet.is_some() && !(is_outage && self.stop_asked);
        let Some(wait) = again.filter(|_| goes_on) else {
            let failure = Failure::Task { uid, index: task.index, reason };
            return self.fail(failure, out);
        };
        let of_app = ProgressMark { records: Some(self.committed_records()), ..reached };
        let moves = kind == ErrorKind::Retry && self.last_move.allows_next(failures, of_app);
        let text = if is_outage {
            let index = task.index;
            let text = format!(
                "{host}`{uid}` (task {index}) has failed {failures} times in a row: {reason}"
            );
            failure_text = Reason::outage(text).text;
            // If the masters end the app, this is the reason that they give.
            failure_text.clone()
        } else {
            format!(
                "{failure_text}; its region rolls back to the last committed epoch in {} ms{}",
                wait.as_millis(),
                if moves { ", on another node if one has room" } else { "" }
            )
        };
        self.tasks.regions[number].last_failure =
            Some(LastFailure { task, reached, text: failure_text, is_outage });
        self.last_warning.give_warning(WarningTopic::Failure(task), text, out);
        let executor = self.tasks.placement[&task];
        let run = self.run.as_mut().expect("the log has been read");
        self.tasks.take_down::<F>(run, number, Some(now + wait), &[task].into());
        if moves {
            self.replace_executor(now, executor, out);
        }
    }

    /// Where an executor of a cluster listens, while its link is up.
    pub(crate) fn address_of(&self, executor: ExecutorId) -> Option<&Address> {
        self.fleet.as_ref()?.address(executor)
    }

    /// Why a task has failed last whose region has not made progress since. None if `warning`,
    /// the last one, is about this failure.
    pub(crate) fn last_failure(&self, now: Time, warning: Option<&str>) -> Option<&str> {
        let last = self.failures_without_progress(now).max_by_key(|failure| failure.reached.at)?;
        let topic = warning.and_then(|warning| self.last_warning.topic_of(warning));
        (topic != Some(WarningTopic::Failure(last.task))).then_some(last.text.as_str())
    }

    /// True if a task has failed in each try for some minutes, with an error that may pass.
    pub(crate) fn is_in_outage(&self, now: Time) -> bool {
        self.failures_without_progress(now).any(|failure| failure.is_outage)
    }

    fn failures_without_progress(&self, now: Time) -> impl Iterator<Item = &LastFailure> {
        self.tasks.regions.iter().enumerate().filter_map(move |(index, region)| {
            let failure = region.last_failure.as_ref()?;
            let reached = self.progress_of_region(now, failure.task, index);
            (!reached.is_progress_since(failure.reached)).then_some(failure)
        })
    }

    /// What the region at this index has reached. The records are those of the task if it is a
    /// source, and otherwise those of all sources of the region.
    fn progress_of_region(&self, now: Time, task: TaskId, index: usize) -> ProgressMark {
        let Some(run) = &self.run else { return ProgressMark::default() };
        let is_source = self.plan.processor(task.processor).is_some_and(|it| it.source);
        let tasks = self.tasks.regions[index].tasks.iter().filter(|it| !is_source || **it == task);
        let last = run.last.as_deref();
        let part = |task: &TaskId| last?.tasks.get(&self.plan.key(*task)?);
        // The epoch of a savepoint or of the version before does not show that this app can work.
        let committed = if self.is_untried_version() { Epoch(0) } else { self.committed_by_app() };
        ProgressMark {
            at: now,
            committed,
            visible: run.coordinator.visible(),
            records: Some(tasks.filter_map(part).map(|part| part.records).sum()),
        }
    }

    /// Deploys the regions that are down, as soon as it is known from which epoch and on which
    /// executors.
    pub(super) fn bring_up(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(run) = &self.run else { return };
        if !run.lost.is_empty() || run.closing.is_some() {
            return;
        }
        let is_due = |index: &usize| self.tasks.regions[*index].is_due() && self.is_needed(*index);
        let due: Vec<usize> = (0..self.tasks.regions.len()).filter(is_due).collect();
        if due.is_empty() || !self.has_executors(now, out) || !self.log_deployment(&due, out) {
            return;
        }
        if let (Some(run), Some(fleet)) = (&self.run, &self.fleet) {
            self.inheritance.keep_paused(&self.plan, run, fleet, &mut self.tasks);
        }
        match self.restore_points(&due, out) {
            Ok(tasks) => self.deploy(&due, tasks, out),
            Err(error) => self.fail(error.into(), out),
        }
    }

    /// True if there is an executor for each task.
    fn has_executors(&mut self, now: Time, out: &mut Vec<Effect>) -> bool {
        let Some(fleet) = &mut self.fleet else { return true };
        let room = self.inheritance.check_capacity(now, fleet, &self.plan);
        if let TaskRoom::After(executor) = room {
            self.replace_executor(now, executor, out);
        }
        room == TaskRoom::Enough
    }

    /// Writes to the log that these regions are about to be deployed. True as soon as the record is
    /// there. An app master that was fenced cannot write it, and so deploys nothing. If this one is
    /// fenced later, its successor reads the record, and does not take over tasks that run in an
    /// earlier attempt.
    fn log_deployment(&mut self, due: &[usize], out: &mut Vec<Effect>) -> bool {
        if self.fleet.is_none() || F::has(Fault::DeployUnrecorded) {
            // Without a fleet, no other app master takes over running tasks.
            return true;
        }
        let tasks = due.iter().flat_map(|index| &self.tasks.regions[*index].tasks);
        let tasks: BTreeSet<TaskKey> = tasks.filter_map(|task| self.plan.key(*task)).collect();
        let run = self.run.as_mut().expect("the log has been read");
        if tasks.is_subset(&run.recorded) {
            run.recorded.clear();
            return true;
        }
        if run.writing.is_none() {
            self.write_attempt(tasks, out);
        }
        false
    }

    /// True if a region has to run. At the end of the app, only the regions run whose sinks still
    /// have output to make visible.
    fn is_needed(&self, index: usize) -> bool {
        let Some(run) = &self.run else { return true };
        let mut silent = run.coordinator.silent_sinks();
        run.coordinator.ending().is_none()
            || self.fleet.is_none()
            || silent.any(|sink| self.tasks.regions[index].tasks.contains(&sink))
    }

    /// Every task, as it was at the last committed epoch. The regions `due` continue from there.
    fn restore_points(
        &self,
        due: &[usize],
        out: &mut Vec<Effect>,
    ) -> Result<Vec<TaskDeployment>, RecoveryError> {
        let run = self.run.as_ref().expect("the log has been read");
        let visible = run.coordinator.visible();
        let mut record = run.last.as_deref().cloned();
        if let Some(record) = &mut record {
            self.plan.heirs.reconcile_partitions(record);
        }
        if let Some(record) = record.as_mut().filter(|record| record.epoch <= visible) {
            self.plan.heirs.forget_visible(record);
        }
        let record = record.as_ref();
        let mut tasks = match (run.layout, record) {
            (AssignedBy::Record, Some(record)) if self.scaling.is_on_trial() => {
                recovery::rescale(record, &self.plan, |_| true)?
            }
            (AssignedBy::Record, Some(record)) if !F::has(Fault::DealAgain) => {
                recovery::redeploy(record, &self.plan)?
            }
            (AssignedBy::Own, Some(record)) => {
                recovery::rescale(record, &self.plan, |it| self.inheritance.went_on(it))?
            }
            _ => recovery::deploy(record, &self.plan)?,
        };
        if self.plan.guarantee == Guarantee::AtMostOnce
            && let Some(failed) = record.filter(|record| !record.stopped)
        {
            let mut silent = read_out::end_finished_tasks(&self.plan, failed, &mut tasks);
            silent.retain(|task| {
                self.tasks.region_of(*task).is_some_and(|index| due.contains(&index))
            });
            notices::silent(&self.plan, &silent, out);
        }
        // An app that has finished stays finished, even if its job has changed.
        let has_finished = record.is_some_and(|record| record.finished);
        tasks.iter_mut().for_each(|task| task.finished |= has_finished);
        let may_write_again = self.plan.write_again;
        let is_on_probation = self.is_untried_version();
        for task in &mut tasks {
            (task.may_write_again, task.is_on_probation) = (may_write_again, is_on_probation);
        }
        self.order.mark_tasks::<F>(&self.plan, &mut tasks);
        Ok(tasks)
    }

    fn deploy(&mut self, due: &[usize], tasks: Vec<TaskDeployment>, out: &mut Vec<Effect>) {
        let run = self.run.as_mut().expect("the log has been read");
        if !F::has(Fault::ReuseAttemptOnRollBack) || run.attempt.count() == 0 {
            run.attempt = run.attempt.next();
        }
        if run.layout == AssignedBy::Foreign {
            run.layout = AssignedBy::Own;
        }
        let (attempt, restored) = (run.attempt, run.coordinator.committed());
        let kept = core::mem::take(&mut self.tasks.kept);
        let mut named = BTreeSet::new();
        for number in due {
            let region = &mut self.tasks.regions[*number];
            let RegionPhase::Down { tasks, .. } = &region.state else { continue };
            let unready = tasks.clone();
            named.extend(&unready);
            region.set_state(RegionPhase::Deploying { unready });
        }
        let mut shares: BTreeMap<ExecutorId, Vec<TaskDeployment>> = BTreeMap::new();
        if let Some(fleet) = &self.fleet {
            // Executors that run none of these tasks also need the message: they may have run some
            // before.
            shares.extend(fleet.usable_executors().map(|executor| (executor, Vec::new())));
            let shift = F::choose(Rare::Placement, 0, &[1, 2]);
            let executor_of = |task: &TaskId| {
                let task = TaskId { index: task.index + shift, ..*task };
                self.inheritance.executor_of(fleet, &self.plan, task)
            };
            let placed = named.iter().filter(|task| !kept.contains_key(*task));
            self.tasks.placement.extend(placed.map(|task| (*task, executor_of(task))));
        }
        for task in tasks.into_iter().filter(|task| named.contains(&task.task)) {
            self.tasks.attempts.insert(task.task, attempt);
            run.retention.deployed(self.plan.folder(task.task), attempt, restored);
            if run.has_run {
                // Another task may have counted these records until now.
                let (records, quarantined) = (task.records, task.quarantined);
                let before = TaskSnapshot { records, quarantined, ..TaskSnapshot::default() };
                run.count(task.task, &before);
            }
            shares.entry(self.tasks.placement[&task.task]).or_default().push(task);
        }
        if run.has_run {
            run.retention.list(out);
        }
        for (executor, tasks) in shares {
            let deployment = self.deployment_message(attempt, named.iter().copied(), tasks);
            self.send_deployment(executor, deployment, &kept, out);
        }
    }

    /// The message that tells an executor about the regions of these tasks.
    pub(super) fn deployment_message(
        &self,
        attempt: Attempt,
        named: impl Iterator<Item = TaskId>,
        tasks: Vec<TaskDeployment>,
    ) -> Deployment {
        let run = self.run.as_ref().expect("the log has been read");
        Deployment {
            term: self.log.term(),
            attempt,
            epoch: run.coordinator.committed(),
            key_groups: run.key_groups,
            graph: self.plan.graph,
            placement: named
                .filter_map(|task| Some((task, *self.tasks.placement.get(&task)?)))
                .collect(),
            addresses: self.fleet.as_ref().map(ExecutorFleet::addresses).unwrap_or_default(),
            tasks,
        }
    }

    /// Sends a deployment to an executor, and before it what the executor cannot know from its job:
    /// the graph of this version, and the numbers of tasks. The tasks in `kept` continue with what
    /// they hold.
    pub(super) fn send_deployment(
        &self,
        to: ExecutorId,
        deployment: Deployment,
        kept: &BTreeMap<TaskId, Attempt>,
        out: &mut Vec<Effect>,
    ) {
        let Deployment { term, attempt, .. } = deployment;
        if self.inheritance.is_inherited(to) {
            let processors = self.plan.processors.iter().map(|it| (it.uid.clone(), it.parallelism));
            let (processors, edges) = (processors.collect(), self.plan.edges.clone());
            out.push(send(to, Message::Shape { term, attempt, processors, edges }));
        }
        if self.scaling.has_changed(&self.plan) || !kept.is_empty() {
            let (tasks, kept) = (self.plan.parallelism(), kept.clone());
            out.push(send(to, Message::Parallelism { term, attempt, tasks, kept }));
        }
        out.push(send(to, Message::Deploy(deployment)));
    }

    pub(super) fn on_ready(&mut self, task: TaskId, out: &mut Vec<Effect>) {
        let Some(index) = self.tasks.region_of(task) else { return };
        if let RegionPhase::Deploying { unready } = &mut self.tasks.regions[index].state {
            unready.remove(&task);
        }
        self.start_ready(self.tasks.attempts[&task], out);
    }

    /// Starts the regions that only waited for another region, which has gone down meanwhile.
    pub(super) fn start_all_ready(&mut self, out: &mut Vec<Effect>) {
        let attempt = |region: &Region| match &region.state {
            RegionPhase::Deploying { unready } if unready.is_empty() => {
                self.tasks.attempt_of(region)
            }
            _ => None,
        };
        let attempts: BTreeSet<Attempt> = self.tasks.regions.iter().filter_map(attempt).collect();
        for attempt in attempts {
            self.start_ready(attempt, out);
        }
    }

    /// Starts the regions of an attempt as soon as all of their tasks are ready.
    pub(super) fn start_ready(&mut self, attempt: Attempt, out: &mut Vec<Effect>) {
        let run = self.run.as_mut().expect("the log has been read");
        let mut starting = Vec::new();
        for (index, region) in self.tasks.regions.iter().enumerate() {
            let RegionPhase::Deploying { unready } = &region.state else { continue };
            if !region.tasks.iter().any(|task| self.tasks.is_current(*task, attempt)) {
                continue;
            }
            if !unready.is_empty() {
                return;
            }
            starting.push(index);
        }
        if starting.is_empty() {
            return;
        }
        for index in starting {
            self.tasks.regions[index].set_state(RegionPhase::Running);
        }
        // After the last epoch of a stopped app, sources read nothing, and sinks only commit.
        let has_stopped = run.coordinator.ending().is_some_and(|ending| !ending.finished);
        run.has_run = true;
        if !has_stopped {
            self.broadcast(&Message::Run { term: self.log.term(), attempt }, out);
        }
    }

    /// Lets epochs continue as soon as every region runs that has to run.
    pub(super) fn resume_epochs(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(run) = &self.run else { return };
        let waits = run.reports.is_some() || self.scaling.is_recording();
        if run.coordinator.is_running() || !run.lost.is_empty() || waits {
            return;
        }
        let runs = |index: usize| self.tasks.regions[index].is_running() || !self.is_needed(index);
        if !(0..self.tasks.regions.len()).all(runs) {
            return;
        }
        let is_first = self.has_inherited_last_epoch();
        // The epoch for which a request waits may have been given up. Without an interval, no other
        // one would start.
        let is_wanted = self.scaling.is_on_trial()
            || self.savepoints.awaits_epoch()
            || self.replays.awaits_epoch();
        let run = self.run.as_mut().expect("it was just seen");
        run.first_epoch_at = is_first.then(|| now + FIRST_EPOCH_WAIT);
        let mut steps = Vec::new();
        let is_ending = run.coordinator.ending().is_some();
        let epoch = run.coordinator.committed();
        run.coordinator.run(now, &mut steps);
        if is_wanted && run.coordinator.in_flight() == 0 {
            run.coordinator.start_epoch_now(now, &mut steps);
        }
        if is_ending {
            // The earlier app master may have died while it waited for their acknowledgement.
            self.broadcast(&Message::Committed { term: self.log.term(), epoch }, out);
        }
        self.perform_steps(steps, out);
    }
}
