//! Reports of app masters: outcomes, commits, executors that were given up.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::autoscaling::ScalingLog;
use super::versions::handover::awaits_executors;
use super::{COMMITTED_INTERVAL, LeaderView, StateChange, WorkerReports};
use crate::cluster::crdt::{Max, Register};
use crate::cluster::master::MasterEffect;
use crate::cluster::master::state::{App, State};
use crate::common::collect::CollectMap;
use crate::id::{AppId, AppTerm, Epoch, ExecutorId};
use crate::protocol::control::{AppOutcome, AppReport, Demand, FoundEpoch, ProcessId, Role};
use crate::request::{Level, Notice};
use crate::time::Time;

/// The last report that this leader got from an app master.
#[derive(Clone, Debug)]
pub(super) struct LastReport {
    pub(super) at: Time,
    pub(super) term: AppTerm,
    number: u64,
    /// The app's executors that the app master has given up, and when this leader first heard so.
    pub(super) lost: BTreeMap<ExecutorId, Time>,
    pub(super) found: FoundEpoch,
    pub(super) committed: Epoch,
    records: u64,
    is_on_probation: bool,
    pub(super) outcome: Option<AppOutcome>,
    /// What keeps the app from going on; empty if nothing does.
    pub(super) trouble: String,
    pub(super) is_in_outage: bool,
    pub(super) demand: Option<Demand>,
    pub(super) decisions: ScalingLog,
}

/// The last report on each app that has not ended.
#[derive(Clone, Debug, Default)]
pub(super) struct AppReports(BTreeMap<AppId, LastReport>);

impl AppReports {
    /// Stores a report. Only the app master with the last granted term may report on its app.
    /// Returns true if the report calls for a decision.
    #[inline]
    pub(super) fn take_app_report(
        &mut self,
        workers: &WorkerReports,
        now: Time,
        report: AppReport,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) -> bool {
        let AppReport {
            app: id,
            term,
            number,
            lost,
            committed,
            records,
            is_on_probation,
            found,
            trouble,
            is_in_outage,
            demand,
            outcome,
        } = report;
        let Some(app) = state.app(id).filter(|app| app.outcome.is_none() && app.term() == term)
        else {
            return false;
        };
        let before = self.0.get(&id).filter(|heard| heard.term == term);
        if before.is_some_and(|heard| heard.number >= number) {
            return false;
        }
        // A leader that did not start this app master may have stored its own epochs already.
        let process = ProcessId { app: id, role: Role::AppMaster(term) };
        let is_news = match before {
            Some(heard) => heard.found.epoch == Epoch(0),
            None => workers.has_assigned(process),
        };
        if is_news && found.epoch > Epoch(0) && found.epoch < app.committed.0 {
            let text = format!(
                "{id} `{}` continues from {}, but {} had committed: the checkpoint store \
                 has lost the later epochs, for example because an older copy was restored. Output \
                 that the app has written since then can be there twice",
                app.spec().name,
                found.epoch,
                app.committed.0
            );
            out.push(MasterEffect::Notice(Notice { level: Level::Warning, text }));
        }
        let owned = |executor: &ExecutorId| app.executors.get(executor.0.into()).is_some();
        let since = |executor: &ExecutorId| before?.lost.get(executor).copied();
        let lost = lost
            .into_iter()
            .filter(owned)
            .map(|executor| (executor, since(&executor).unwrap_or(now)))
            .collect_map();
        let is_urgent = !lost.is_empty() || outcome.is_some();
        let mut decisions = self.0.remove(&id).map(|it| it.decisions).unwrap_or_default();
        if let Some(text) = demand.as_ref().and_then(|demand| decisions.add(now, term, demand)) {
            let text = format!("{id} `{}`: autoscaling: {text}", app.spec().name);
            out.push(MasterEffect::Notice(Notice { level: Level::Info, text }));
        }
        let at = now;
        let heard = LastReport {
            at,
            term,
            number,
            lost,
            found,
            committed,
            records,
            is_on_probation,
            outcome,
            trouble,
            is_in_outage,
            demand: demand.map(|it| *it),
            decisions,
        };
        self.0.insert(id, heard);
        is_urgent
    }

    /// The last report of the app master with this term, if there is one.
    pub(super) fn heard_master(&self, id: AppId, term: AppTerm) -> Option<&LastReport> {
        self.0.get(&id).filter(|heard| heard.term == term)
    }

    /// The last committed epoch that was reported to this leader; 0 if none was.
    pub(super) fn heard_committed(&self, id: AppId) -> Epoch {
        self.0.get(&id).map_or(Epoch(0), |heard| heard.committed)
    }

    /// True if the app's epochs have not shown yet that it works, as far as this leader has heard.
    pub(super) fn is_on_probation(&self, id: AppId) -> bool {
        self.0.get(&id).is_some_and(|heard| heard.is_on_probation)
    }

    /// The records that an app had read up to this epoch; none before its first report.
    pub(super) fn heard_records(&self, id: AppId) -> Option<u64> {
        self.0.get(&id).map(|heard| heard.records)
    }

    /// The last committed epoch of an app. If the app continues another one, the first epoch that
    /// it reports is not its own: it has found this epoch in the commit log. So the report counts
    /// only when the state contains the epoch. The same change credits the epoch to the app before,
    /// if that one had not reported it.
    pub(super) fn last_committed(&self, id: AppId, app: &App) -> Epoch {
        let stored = app.committed.0;
        let has_found = app.submission().after.is_some() && stored == Epoch(0);
        if has_found { stored } else { stored.max(self.heard_committed(id)) }
    }

    /// Forgets the apps that have ended.
    #[inline]
    pub(super) fn retain(&mut self, running: &BTreeSet<AppId>) {
        self.0.retain(|app, _| running.contains(app));
    }
}

/// Copies commits and outcomes into the state. `noted` is when commits were last copied.
pub(super) fn take_app_reports(view: &LeaderView<'_>, noted: &mut Time, change: &mut StateChange) {
    let note = view.now.since(*noted) >= COMMITTED_INTERVAL;
    for (id, app) in view.state.running() {
        let Some(heard) = view.apps.heard_master(id, app.term()) else { continue };
        let mut change_of_app = App::default();
        let is_first = app.submission().after.is_some() && app.committed.0 == Epoch(0);
        let note = note || is_first || heard.outcome.is_some();
        if heard.committed > app.committed.0
            && note
            && !(is_first && view.versions.may_be_inherited(id, app, heard, change))
        {
            change_of_app.committed = Max(heard.committed);
            if is_first {
                view.versions.credit_earlier(id, app, heard.found, change);
            }
        }
        let ends = |outcome: &AppOutcome| {
            let hands_over = *outcome == AppOutcome::Stopped;
            !(change.ends(id) || hands_over && awaits_executors(view, id, app))
        };
        if let Some(outcome) = heard.outcome.clone().filter(ends) {
            let name = &app.spec().name;
            let (level, text) = match &outcome {
                AppOutcome::Finished => (Level::Info, format!("{id} `{name}` has finished")),
                AppOutcome::Stopped => (Level::Info, format!("{id} `{name}` has stopped")),
                AppOutcome::Killed => (Level::Info, format!("{id} `{name}` was killed")),
                AppOutcome::Failed { reason } => {
                    (Level::Error, format!("{id} `{name}` has failed: {reason}"))
                }
            };
            change_of_app.outcome = Some(Register::new(change.stamp, outcome));
            change.notice(level, text);
        }
        if change_of_app != App::default() {
            change.app(id, &change_of_app);
        }
    }
    if note {
        *noted = view.now;
    }
}
