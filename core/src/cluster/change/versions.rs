//! The versions that an app has had, and the one to which a rollback returns.

use alloc::vec::Vec;

use super::ChangeRefusal;
use super::request::inherited;
use crate::id::AppId;
use crate::protocol::control::{AppOutcome, AppSpec, AppStatus, DesiredState, EarlierVersions};

/// One of the apps that have used the same state.
#[derive(Clone, Debug)]
pub struct Version<'a> {
    /// What the masters know about it.
    pub status: &'a AppStatus,
    /// How it would run again. Versions differ only in binary, arguments and executors.
    pub spec: AppSpec,
    /// True if it has committed an epoch of its own.
    pub worked: bool,
}

/// The size that an app has chosen within its range does not make it another version.
fn is_same(one: &AppSpec, other: &AppSpec) -> bool {
    match (one.range(), other.range()) {
        (None, None) => one == other,
        (first, second) => one.resized(0, first) == other.resized(0, second),
    }
}

/// The versions of an app.
#[derive(Clone, Debug)]
pub struct Versions<'a> {
    app: &'a AppStatus,
    /// All of them, the oldest first.
    pub all: Vec<Version<'a>>,
}

impl<'a> Versions<'a> {
    /// The versions of an app among all apps. If the app comes with the numbers of tasks that it
    /// got while it ran, its version has them too.
    #[must_use]
    pub fn of(app: &'a AppStatus, all: &'a [AppStatus]) -> Self {
        let mut earlier = EarlierVersions::default();
        let all = all.iter().filter(|it| it.spec.state == app.spec.state).map(|status| {
            let own = if status.app == app.app { &app.spec } else { &status.spec };
            let AppSpec { binary, arguments, executors, .. } = inherited(own);
            let spec = AppSpec { binary, arguments, executors, ..app.spec.clone() };
            Version { status, spec, worked: earlier.add(status.app, status.committed) }
        });
        Self { app, all: all.collect() }
    }

    fn running(&self) -> impl Iterator<Item = &'a AppStatus> {
        let all = self.all.iter().map(|it| it.status);
        all.filter(|it| it.outcome.is_none() && it.wish == DesiredState::Run)
    }

    /// True while the app is being replaced or ended.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        let live = self.all.iter().filter(|it| it.status.outcome.is_none()).count();
        live > 1 || live > self.running().count()
    }

    /// The version that still runs while the app prepares to take over from it.
    #[must_use]
    pub fn predecessor(&self) -> Option<&'a AppStatus> {
        self.running().filter(|it| it.app < self.app.app && self.app.app_master.is_none()).last()
    }

    /// The later version that runs, or prepares to take over.
    #[must_use]
    pub fn successor(&self) -> Option<AppId> {
        self.running().map(|it| it.app).find(|it| *it > self.app.app)
    }

    /// The version that runs on if a rollback to `to` calls off a change that is being prepared.
    /// `by_number` is true if the user has given the number of the app, and not its name.
    ///
    /// # Errors
    /// If that change is a rollback itself, and the user may only have repeated the command.
    pub fn kept(&self, to: Option<AppId>, by_number: bool) -> Result<Option<AppId>, ChangeRefusal> {
        let old = self.predecessor().filter(|old| to.is_none_or(|to| to == old.app));
        let Some(old) = old else { return Ok(None) };
        let returns =
            self.last_other(old).is_some_and(|it| is_same(&it.spec, &inherited(&self.app.spec)));
        // The number of the version that prepares can only mean that this one is not wanted.
        if returns && to.is_none() && !by_number {
            return Err(ChangeRefusal::ReturnsAlready(self.app.app, old.app));
        }
        Ok(Some(old.app))
    }

    /// True if a rollback to `to` first asks the leader to call off a change. The leader knows best
    /// whether one is being prepared. In a repeated request, the app is the version that runs on.
    #[must_use]
    pub fn may_call_off(&self, to: Option<AppId>) -> bool {
        to.is_none_or(|to| self.predecessor().unwrap_or(self.app).app == to)
    }

    /// The version to which the app returns.
    pub(super) fn earlier(&self, to: Option<AppId>) -> Result<&Version<'a>, ChangeRefusal> {
        let (app, now) = (self.app.app, inherited(&self.app.spec));
        if let Some(to) = to {
            let found = self.all.iter().find(|it| it.status.app == to);
            return found
                .filter(|it| to < app && !is_same(&it.spec, &now))
                .ok_or(ChangeRefusal::NotEarlier(to, app));
        }
        let found = self.last_other(self.app);
        // If a rollback has failed itself, it can be repeated.
        match self.taken_back(&now).filter(|it| found.is_none_or(|to| !is_same(&to.spec, &it.spec)))
        {
            Some(it) => {
                Err(ChangeRefusal::TakenBack(it.status.app, app, found.map(|it| it.status.app)))
            }
            None => found.ok_or(ChangeRefusal::NoEarlier(app)),
        }
    }

    /// The last version before this one that differs from it and has worked.
    fn last_other(&self, of: &AppStatus) -> Option<&Version<'a>> {
        let now = self.all.iter().find(|it| it.status.app == of.app)?;
        self.all
            .iter()
            .rfind(|it| it.status.app < of.app && it.worked && !is_same(&it.spec, &now.spec))
    }

    /// The last change if it was taken back already: the new version has failed before its first
    /// epoch, or was called off. A script that asks for a rollback too would go back too far.
    fn taken_back(&self, now: &AppSpec) -> Option<&Version<'a>> {
        let last = self.all.last().filter(|_| self.app.outcome.is_none())?;
        if last.status.app > self.app.app {
            return (!last.worked && last.status.outcome.is_some()).then_some(last);
        }
        // The masters run the version before it again, under another number.
        let failed = self.all.iter().rfind(|it| it.status.app < self.app.app)?;
        let before = self.all.iter().rfind(|it| it.status.app < failed.status.app && it.worked)?;
        let has_failed = matches!(failed.status.outcome, Some(AppOutcome::Failed { .. }));
        (has_failed && !failed.worked && is_same(&before.spec, now)).then_some(failed)
    }
}
