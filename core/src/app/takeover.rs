//! How an app master finds out from the executors which tasks of an earlier app master still run,
//! and takes over those that fit the last committed epoch.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use super::master::{AppMaster, AssignedBy, notice};
use super::outcome::Outcome;
use super::regions::RegionPhase;
use crate::common::collect::CollectMap;
use crate::common::fault::{Fault, Faults};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, ExecutorId, TaskId};
use crate::protocol::message::{Deployment, Message, TaskPhase, TaskReport};
use crate::request::Level;
use crate::time::Time;

/// The reports of all executors.
type ExecutorReports = BTreeMap<ExecutorId, Vec<TaskReport>>;
/// Where each task of a region runs, and its report.
type RunningTasks<'r> = BTreeMap<TaskId, (ExecutorId, &'r TaskReport)>;

impl<F: Faults> AppMaster<F> {
    /// An executor reports what it runs.
    pub(super) fn on_report(
        &mut self,
        executor: ExecutorId,
        term: AppTerm,
        tasks: Vec<TaskReport>,
        out: &mut Vec<Effect>,
    ) {
        let (Some(fleet), Some(run)) = (&mut self.fleet, &mut self.run) else { return };
        if term != self.log.term() || !fleet.mark_reported(executor) {
            return;
        }
        match &mut run.reports {
            Some(reports) => {
                reports.insert(executor, tasks);
            }
            None => self.drop_stale(executor, &tasks, out),
        }
    }

    /// Updates an executor's report with a message that a task sent after this report, and before
    /// the app master has decided which tasks it takes over. Messages about open epochs and commits
    /// can be ignored: open epochs will be given up, and commits are repeated.
    pub(super) fn update_report(&mut self, executor: ExecutorId, message: Message) {
        let Some((task, attempt)) = task_of_message(&message) else { return };
        let reports = self.run.as_mut().and_then(|run| run.reports.as_mut());
        let Some(reports) = reports.and_then(|reports| reports.get_mut(&executor)) else { return };
        let mut reports = reports.iter_mut();
        let report = reports.find(|report| report.task == task && report.attempt == attempt);
        let Some(report) = report else { return };
        match message {
            Message::Ready { .. } => report.phase = TaskPhase::Ready,
            Message::Finished { after, snapshot, .. } => {
                report.phase = TaskPhase::Ended;
                report.finished = Some((after, snapshot));
                report.heard = report.heard.max(after.next());
            }
            Message::Snapshot { epoch, .. } => report.heard = report.heard.max(epoch),
            Message::Failed { reason, .. } | Message::FailedForGood { reason, .. } => {
                report.phase = TaskPhase::Failed { reason }
            }
            _ => {}
        }
    }

    /// Decides which tasks are taken over, as soon as all executors have reported or the wait is
    /// over. True if this is decided.
    pub(super) fn decide_takeover(&mut self, now: Time, out: &mut Vec<Effect>) -> bool {
        let (Some(fleet), Some(run)) = (&mut self.fleet, &mut self.run) else { return true };
        if run.reports.is_none() {
            return true;
        }
        let is_waiting = fleet.is_unheard() && fleet.wait_deadline().is_some();
        let any = fleet.usable_executors().next().is_some();
        if !fleet.is_granted() || (is_waiting && !(F::has(Fault::TakeOverWithoutReports) && any)) {
            return false;
        }
        let reports = run.reports.take().expect("it was just seen");
        fleet.seat_again();
        let mut found: Vec<Option<RunningTasks<'_>>> = self
            .tasks
            .regions
            .iter()
            .map(|region| self.running_tasks(&region.tasks, &reports))
            .collect();
        let is_evident = found.iter().flatten().flat_map(BTreeMap::values);
        let is_evident = is_evident.into_iter().any(|(_, report)| self.took_part(report));
        let in_part = !is_evident && found.iter().any(Option::is_none);
        if in_part && !F::has(Fault::TakeOverWithoutReports) {
            // Nothing shows that partitions are dealt as in the record, so they can only be dealt
            // again as a whole.
            found.iter_mut().for_each(|found| *found = None);
        }
        self.take_over(now, &found, is_evident, out);
        for (executor, tasks) in &reports {
            self.drop_stale(*executor, tasks, out);
        }
        self.repeat_last_commit(out);
        // A request may have come while the executors reported.
        self.list_quarantine(now, out);
        true
    }

    /// The running tasks of a region, if all of them run and fit the last committed epoch.
    fn running_tasks<'r>(
        &self,
        tasks: &BTreeSet<TaskId>,
        reports: &'r ExecutorReports,
    ) -> Option<RunningTasks<'r>> {
        let all = reports
            .iter()
            .flat_map(|(executor, reports)| reports.iter().map(|report| (*executor, report)));
        let ours = all.filter(|(_, report)| tasks.contains(&report.task));
        let ours: Vec<(ExecutorId, &TaskReport)> = ours.collect();
        // A task of an earlier attempt was left behind when its region was rolled back.
        let attempt = ours.iter().map(|(_, report)| report.attempt).max()?;
        let ours = ours.into_iter().filter(|(_, report)| report.attempt == attempt);
        let found: RunningTasks<'_> = ours.map(|place| (place.1.task, place)).collect_map();
        if F::has(Fault::TakeOverWithoutReports) {
            return Some(found);
        }
        let phases = |wanted: fn(&TaskPhase) -> bool| {
            found.values().filter(|(_, report)| wanted(&report.phase)).count()
        };
        let begun = phases(|phase| matches!(phase, TaskPhase::Running | TaskPhase::Ended));
        let restoring = phases(|phase| *phase == TaskPhase::Restoring);
        let fits = found.len() == tasks.len()
            && (begun == 0 || restoring == 0)
            && found.values().all(|(_, report)| self.fits_last_epoch(report));
        fits.then_some(found)
    }

    /// True if a task's state continues from the last committed epoch: the task was restored from
    /// this epoch, or took part in it. If an earlier app master was about to deploy the task again,
    /// only the new attempt fits, because that app master may still deploy it. If the records of
    /// such attempts cannot be read, no task fits.
    fn fits_last_epoch(&self, report: &TaskReport) -> bool {
        let run = self.run.as_ref().expect("the log has been read");
        let is_whole = !matches!(report.phase, TaskPhase::Failed { .. });
        let Some(key) = self.plan.key(report.task) else { return false };
        let attempted = run.attempted.get(&key);
        is_whole
            && !run.blind
            && (F::has(Fault::ForgetParallelism)
                || self.scaling.allows_attempt(&key, report.attempt))
            && attempted.is_none_or(|attempted| report.attempt >= *attempted)
            && (report.restored == run.coordinator.committed() || self.took_part(report))
    }

    /// True if this attempt of the task took part in the last committed epoch.
    fn took_part(&self, report: &TaskReport) -> bool {
        let run = self.run.as_ref().expect("the log has been read");
        let (Some(record), Some(key)) = (&run.last, self.plan.key(report.task)) else {
            return false;
        };
        record.tasks.get(&key).is_some_and(|part| part.attempt == report.attempt)
    }

    /// Takes over the regions that were found; the others stay down.
    fn take_over(
        &mut self,
        now: Time,
        found: &[Option<RunningTasks<'_>>],
        is_evident: bool,
        out: &mut Vec<Effect>,
    ) {
        let mut attempts = BTreeSet::new();
        let mut least = self.log.term();
        for (place, found) in found.iter().enumerate() {
            let Some(found) = found else { continue };
            let mut unready = BTreeSet::new();
            for (task, (executor, report)) in found {
                attempts.insert(report.attempt);
                least = least.min(report.term);
                self.adopt_task(now, *task, *executor, report);
                if report.phase == TaskPhase::Restoring {
                    unready.insert(*task);
                }
            }
            self.tasks.regions[place].set_state(RegionPhase::Deploying { unready });
        }
        let run = self.run.as_mut().expect("the log has been read");
        run.retention.start(least, false, out);
        if attempts.is_empty() {
            return;
        }
        run.has_run = true;
        self.replays.on_takeover();
        run.layout = if is_evident { AssignedBy::Record } else { AssignedBy::Foreign };
        let taken = found.iter().flatten().count();
        let text = format!(
            "{taken} of {} regions run and are taken over in {}",
            self.tasks.regions.len(),
            self.log.term()
        );
        notice(Level::Info, text, out);
        for attempt in attempts {
            self.start_ready(attempt, out);
        }
    }

    /// Takes over a running task.
    fn adopt_task(&mut self, now: Time, task: TaskId, executor: ExecutorId, report: &TaskReport) {
        self.tasks.placement.insert(task, executor);
        self.tasks.attempts.insert(task, report.attempt);
        let run = self.run.as_mut().expect("the log has been read");
        run.retention.deployed(self.plan.folder(task), report.attempt, report.restored);
        run.coordinator.skip(report.heard);
        if let Some((after, snapshot)) = &report.finished {
            run.count(task, snapshot);
            let (mut steps, snapshot) = (Vec::new(), snapshot.clone());
            run.coordinator.handle_finished(now, task, *after, snapshot, &mut steps);
            assert!(steps.is_empty(), "nothing is done before all regions run");
        }
        if report.stopped {
            // The user had asked for a stop, and sources read nothing more.
            self.stop_asked = true;
            let mut steps = Vec::new();
            run.coordinator.handle_stop(now, &mut steps);
            assert!(steps.is_empty(), "nothing is done before all regions run");
        }
    }

    /// Repeats the last commit for tasks that may not know it. Ends an app that had to stop and
    /// does not run, unless its last output is still hidden: then its tasks run for one more epoch.
    fn repeat_last_commit(&mut self, out: &mut Vec<Effect>) {
        let run = self.run.as_ref().expect("the log has been read");
        let epoch = run.coordinator.committed();
        let some = (epoch > Epoch(0)).then_some(epoch);
        if run.has_run {
            if some.is_some() {
                self.broadcast(&Message::Committed { term: self.log.term(), epoch }, out);
            }
        } else if self.stop_asked && run.is_at_rest() {
            self.end_app(Outcome::Stopped { epoch: some }, out);
        }
    }

    /// Lets an executor drop tasks that it should not run. Before that it must not learn of a
    /// commit, because a sink that was left behind could make its own output visible.
    fn drop_stale(&mut self, executor: ExecutorId, tasks: &[TaskReport], out: &mut Vec<Effect>) {
        let run = self.run.as_mut().expect("the log has been read");
        // Tasks of the version before that have paused come too late after the first deployment.
        if self.tasks.has_deployed(run) && !self.inheritance.take_paused(executor).is_empty() {
            let deployment = self.empty_deployment();
            self.send_deployment(executor, deployment, &BTreeMap::new(), out);
        }
        let is_stale = |report: &&TaskReport| {
            !self.tasks.is_current(report.task, report.attempt)
                || self.tasks.placement.get(&report.task) != Some(&executor)
        };
        let stale: Vec<TaskId> = tasks.iter().filter(is_stale).map(|report| report.task).collect();
        let mut down = Vec::new();
        let mut regions: BTreeSet<usize> = BTreeSet::new();
        for task in stale {
            match (self.tasks.region_of(task), self.tasks.attempts.contains_key(&task)) {
                (Some(place), true) => {
                    regions.insert(place);
                }
                _ => down.push(task),
            }
        }
        for place in regions {
            let region = &self.tasks.regions[place];
            let attempt = self.tasks.attempt_of(region).unwrap_or_default();
            let deployment =
                self.deployment_message(attempt, region.tasks.iter().copied(), Vec::new());
            self.send_deployment(executor, deployment, &BTreeMap::new(), out);
        }
        if !down.is_empty() {
            let placement = down.into_iter().map(|task| (task, executor)).collect();
            let addresses = BTreeMap::new();
            let deployment = Deployment { placement, addresses, ..self.empty_deployment() };
            self.send_deployment(executor, deployment, &BTreeMap::new(), out);
        }
    }

    /// A deployment without tasks. Its attempt is higher than all earlier ones, and lower than the
    /// one in which regions come up again.
    fn empty_deployment(&mut self) -> Deployment {
        let run = self.run.as_mut().expect("the log has been read");
        let attempt = run.attempt.next();
        run.attempt = attempt;
        self.deployment_message(attempt, core::iter::empty(), Vec::new())
    }
}

/// The task that a message is about, and its attempt.
pub(super) fn task_of_message(message: &Message) -> Option<(TaskId, Attempt)> {
    match message {
        Message::Ready { task, attempt }
        | Message::Snapshot { task, attempt, .. }
        | Message::Finished { task, attempt, .. }
        | Message::SinkCommitted { task, attempt, .. }
        | Message::Replayed { task, attempt, .. }
        | Message::Straggler { task, attempt, .. }
        | Message::LoadsTable { task, attempt }
        | Message::Failed { task, attempt, .. }
        | Message::FailedForGood { task, attempt, .. } => Some((*task, *attempt)),
        _ => None,
    }
}
