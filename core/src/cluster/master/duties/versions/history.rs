//! What the versions of each app have committed, and so which of them have worked.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::cluster::master::duties::{AppReports, StateChange};
use crate::cluster::master::state::{App, State};
use crate::id::{AppId, Epoch};
use crate::protocol::control::EarlierVersions;

/// The versions of all apps, as one decision finds them.
pub(in crate::cluster::master::duties) struct VersionIndex<'a> {
    state: &'a State,
    apps: &'a AppReports,
    /// The versions of each app, in their order, by the state folder that they share. To search all
    /// apps for them would take too long, because every app needs them.
    folders: BTreeMap<&'a str, Vec<AppId>>,
}

impl<'a> VersionIndex<'a> {
    pub(in crate::cluster::master::duties) fn new(state: &'a State, apps: &'a AppReports) -> Self {
        let mut folders: BTreeMap<&str, Vec<AppId>> = BTreeMap::new();
        for (id, app) in state.apps() {
            folders.entry(&app.spec().state).or_default().push(id);
        }
        Self { state, apps, folders }
    }

    /// Whether the app has replaced a version that ran, and has not committed an epoch since. Then
    /// there is a version to which the masters can return.
    pub(super) fn is_on_trial(&self, id: AppId, app: &App, change: &StateChange) -> bool {
        self.fallback(id, app, change).is_some()
    }

    /// The version to which the masters return if the app fails now; none if the app is not on
    /// trial.
    pub(super) fn fallback(&self, id: AppId, app: &App, change: &StateChange) -> Option<AppId> {
        let earlier = self.replaced(id, app, change)?;
        earlier.worked.filter(|_| self.committed(id, change) <= earlier.epoch)
    }

    /// As [`Self::fallback`], also for an app whose epochs have had no records that it accepts. No
    /// room is reserved for this return, because an idle app can be on probation for days.
    pub(super) fn return_target(
        &self,
        id: AppId,
        app: &App,
        change: &StateChange,
    ) -> Option<AppId> {
        match self.apps.is_on_probation(id) {
            true => self.replaced(id, app, change)?.worked,
            false => self.fallback(id, app, change),
        }
    }

    /// What the versions before an app have left, if it has replaced one that ran.
    fn replaced(&self, id: AppId, app: &App, change: &StateChange) -> Option<EarlierVersions> {
        let submission = app.submission();
        let has_replaced = submission.after.is_some() && self.state.has_done(submission.request);
        has_replaced.then(|| self.earlier(id, app, change))
    }

    /// Whether the app has committed an epoch that no version before it had.
    pub(super) fn has_worked(&self, id: AppId, app: &App, change: &StateChange) -> bool {
        self.committed(id, change) > self.earlier(id, app, change).epoch
    }

    /// Whether the program of an app has worked with its present arguments, in this app or in one
    /// before it. If the app is on trial, the version to which the masters return is the better
    /// choice.
    pub(in crate::cluster::master::duties) fn is_proven(
        &self,
        id: AppId,
        app: &App,
        change: &StateChange,
    ) -> bool {
        if self.is_on_trial(id, app, change) {
            return false;
        }
        let worked = self.earlier(id, app, change).worked.and_then(|it| self.state.app(it));
        self.has_worked(id, app, change)
            || worked.is_some_and(|worked| worked.spec().job() == app.spec().job())
    }

    /// The last committed epoch of an app, as far as it is known.
    pub(super) fn committed(&self, id: AppId, change: &StateChange) -> Epoch {
        let known = self.state.app(id).map(|app| self.apps.last_committed(id, app));
        let noted = change.delta.app(id).map(|app| app.committed.0);
        known.max(noted).unwrap_or_default()
    }

    /// The apps that have used the state of an app before it, in their order.
    pub(super) fn versions_before(
        &self,
        id: AppId,
        app: &App,
    ) -> impl DoubleEndedIterator<Item = (AppId, &'a App)> {
        let versions = self.folders.get(app.spec().state.as_str()).into_iter().flatten().copied();
        let before = versions.filter(move |version| *version < id);
        before.filter_map(move |version| Some((version, self.state.app(version)?)))
    }

    /// What the versions of an app before it have left. All versions use the same state folder.
    pub(super) fn earlier(&self, id: AppId, app: &App, change: &StateChange) -> EarlierVersions {
        let mut earlier = EarlierVersions::default();
        for (before, _) in self.versions_before(id, app) {
            earlier.add(before, self.committed(before, change));
        }
        earlier
    }

    /// The apps that have ended and that a later one may need: the one whose state it continues,
    /// and the last version that worked, to which the masters may return.
    pub(in crate::cluster::master::duties) fn needed(
        &self,
        change: &StateChange,
    ) -> BTreeSet<AppId> {
        let mut folders: BTreeMap<&str, EarlierVersions> = BTreeMap::new();
        let mut needed = BTreeSet::new();
        for (id, app) in self.state.apps() {
            let earlier = folders.entry(&app.spec().state).or_default();
            if app.outcome.is_none() {
                needed.extend(app.submission().after);
                needed.extend(earlier.worked);
            }
            earlier.add(id, self.committed(id, change));
        }
        needed
    }
}
