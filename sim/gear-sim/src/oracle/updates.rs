//! What a client got acknowledged is never forgotten, and a repeated request has only one effect.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::id::{AppId, Epoch, RequestId};
use gear_core::protocol::control::{AppOutcome, AppSpec, DesiredState};

use super::outcomes::Outcomes;
use crate::cluster::KnownApp;

/// What an app says that fails because an earlier version had an operator that it lacks. All state
/// of the simulated jobs is in operators that every version has. So this is right only if an
/// earlier version was killed or has failed, and has left output of its own sinks that is not
/// visible.
const MISSES_OPERATOR: &str = "which the job no longer has";
/// What the masters say of an app whose processes they have replaced too often.
const LOSES_PROCESSES: &str = "times in a row without progress";

/// What an operator has asked for in place of an app.
#[derive(Clone, Debug)]
struct Change {
    old: AppId,
    /// The new version; `None` if the app is only to be restarted.
    spec: Option<AppSpec>,
}

/// What clients were told, and what leaders knew.
#[derive(Clone, Debug, Default)]
pub struct Updates {
    /// The app and the spec of each acknowledged submission.
    submitted: BTreeMap<RequestId, (AppId, AppSpec)>,
    /// What each request of an operator was to replace, whether or not it was acknowledged.
    changes: BTreeMap<RequestId, Change>,
    /// The binaries that cannot start.
    broken: BTreeSet<Vec<u8>>,
    /// Apps that were to replace one that ran, after a version that had committed an epoch.
    replacing: BTreeSet<(AppId, RequestId)>,
    /// The new app of each acknowledged restart or update.
    restarted: BTreeMap<RequestId, AppId>,
    /// The strongest wish that was acknowledged for each app.
    wishes: BTreeMap<AppId, DesiredState>,
    /// The spec of each app, as a leader knew it first or a worker launched it first.
    known: BTreeMap<AppId, AppSpec>,
    /// New versions that have failed while the one before ran on.
    never_began: BTreeSet<AppId>,
    /// How apps have ended.
    pub outcomes: Outcomes,
}

impl Updates {
    /// A client got the acknowledgement that its submission is this app.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn submitted(&mut self, id: RequestId, app: AppId, spec: &AppSpec) -> Result<(), String> {
        let before = self.submitted.entry(id).or_insert((app, spec.clone())).0;
        if before != app {
            return Err(format!("updates: {id} is {before} and then {app}"));
        }
        let other = self.submitted.iter().find(|(other, (its, _))| **other != id && *its == app);
        match other {
            Some((other, _)) => Err(format!("updates: {id} and {other} are both {app}")),
            None => Ok(()),
        }
    }

    /// An operator asks to restart an app.
    pub(crate) fn restart_asked(&mut self, id: RequestId, old: AppId) {
        self.changes.insert(id, Change { old, spec: None });
    }

    /// An operator asks to replace an app by another version. `starts` is false if that cannot
    /// start.
    pub(crate) fn update_asked(&mut self, id: RequestId, old: AppId, spec: &AppSpec, starts: bool) {
        if !starts {
            self.broken.insert(spec.binary.clone());
        }
        self.changes.insert(id, Change { old, spec: Some(spec.clone()) });
    }

    /// An operator got the acknowledgement that an app was restarted or updated under a new id.
    ///
    /// # Errors
    /// The rule that is broken.
    pub(crate) fn restarted(
        &mut self,
        id: RequestId,
        old: AppId,
        app: AppId,
    ) -> Result<(), String> {
        if app <= old {
            return Err(format!("updates: {app} is to continue {old}, which has a later id"));
        }
        let before = *self.restarted.entry(id).or_insert(app);
        let mut others = self.restarted.iter().filter(|(other, _)| **other != id);
        let submitted = self.submitted.values().any(|(its, _)| *its == app);
        if before != app || submitted || others.any(|(_, its)| *its == app) {
            return Err(format!("updates: {id} starts {app} again, which it has not created"));
        }
        Ok(())
    }

    /// The latest app of each name, as far as a leader knew it. One that has failed before it began
    /// does not count.
    pub fn latest(&self) -> impl Iterator<Item = AppId> {
        let apps = self.known.iter().filter(|(app, _)| !self.never_began.contains(app));
        let apps = apps.map(|(app, spec)| (spec.name.as_str(), *app));
        apps.collect::<BTreeMap<&str, AppId>>().into_values()
    }

    /// The spec of an app, as a leader knew it first or a worker launched it first.
    #[must_use]
    pub fn spec(&self, app: AppId) -> Option<&AppSpec> {
        self.known.get(&app)
    }

    /// The specs of all apps that have had this name.
    #[must_use]
    pub fn specs(&self, name: &str) -> BTreeMap<AppId, AppSpec> {
        let named = self.known.iter().filter(|(_, spec)| spec.name == name);
        named.map(|(app, spec)| (*app, spec.clone())).collect()
    }

    /// How many apps have had the name of this one before it.
    #[must_use]
    pub(crate) fn changes_until(&self, app: AppId) -> usize {
        let Some(spec) = self.known.get(&app) else { return 0 };
        self.known.range(..app).filter(|(_, other)| other.name == spec.name).count()
    }

    /// The last version of an app, if an operator has asked for any. It may have failed before one
    /// of its processes was there, but not while the version before ran on.
    #[must_use]
    pub(crate) fn last_version(&self, app: AppId) -> AppId {
        let is_update = |change: &Change| change.spec.is_some();
        let Some(spec) = self.known.get(&app).filter(|_| self.changes.values().any(is_update))
        else {
            return app;
        };
        let named = self.known.iter().filter(|(_, other)| other.name == spec.name);
        let mut named = named.map(|(other, _)| *other);
        named.rfind(|other| !self.never_began.contains(other)).unwrap_or(app)
    }

    /// True if an operator was told that this app is another version.
    #[must_use]
    pub fn is_update(&self, app: AppId) -> bool {
        let is_update =
            |id: &RequestId| self.changes.get(id).is_some_and(|change| change.spec.is_some());
        self.restarted.iter().any(|(id, fresh)| *fresh == app && is_update(id))
    }

    /// True if this submission was acknowledged before.
    #[must_use]
    pub fn knows(&self, id: RequestId) -> bool {
        self.submitted.contains_key(&id)
    }

    /// A client got the acknowledgement of its wish.
    pub(crate) fn wished(&mut self, app: AppId, wish: DesiredState) {
        let before = self.wishes.entry(app).or_default();
        *before = wish.max(*before);
    }

    /// A worker launches a process of an app with this spec.
    ///
    /// # Errors
    /// The rule that is broken.
    pub(crate) fn launched(&mut self, app: AppId, spec: &AppSpec) -> Result<(), String> {
        let submitted = self.submitted.values().find(|(its, _)| *its == app);
        let before = self.known.entry(app).or_insert_with(|| spec.clone());
        match submitted
            .map(|(_, spec)| spec)
            .into_iter()
            .chain([&*before])
            .find(|it| !same(it, spec))
        {
            Some(other) => Err(format!("updates: {app} is {other:?}, but runs as {spec:?}")),
            None => Ok(()),
        }
    }

    /// Judges the apps that an acting leader knows.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn leader(&mut self, known: &BTreeMap<AppId, KnownApp>) -> Result<(), String> {
        for (id, (app, spec)) in &self.submitted {
            match known.get(app) {
                None => return Err(format!("updates: {app} of {id} is lost")),
                Some(there) if !same(&there.spec, spec) => {
                    let there = &there.spec;
                    return Err(format!("updates: {app} is {there:?}, and was {spec:?}"));
                }
                Some(there) if there.request != *id => {
                    return Err(format!("updates: {app} of {id} belongs to {}", there.request));
                }
                Some(_) => {}
            }
        }
        for (id, app) in &self.restarted {
            match known.get(app) {
                None => return Err(format!("updates: {app}, started again by {id}, is lost")),
                Some(there) if there.request != *id => {
                    return Err(format!("updates: {app} of {id} belongs to {}", there.request));
                }
                Some(_) => {}
            }
        }
        for (app, wish) in &self.wishes {
            let now = known.get(app).map(|app| app.wish);
            if now.is_some_and(|now| now < *wish) {
                return Err(format!("updates: the wish {wish:?} of {app} has become {now:?}"));
            }
        }
        for (app, there) in known {
            if replaces_running(*app, there, known) {
                self.replacing.insert((*app, there.request));
            }
            if self.may_fail(*app, there, known) {
                self.outcomes.may_be_given_up(*app);
            }
            if !there.began && matches!(there.outcome, Some(AppOutcome::Failed { .. })) {
                self.never_began.insert(*app);
            }
            self.knows_app(*app, there)?;
        }
        self.names_are_distinct(known)
    }

    /// True if it is right that an app has failed. A new version may lose its processes too often
    /// before its first epoch if the version before runs on, if the masters return to an earlier
    /// one, or if its user has ended it. One that cannot start has to fail, even if no earlier one
    /// has worked. All versions have the same input and state, so any other reason is wrong.
    fn may_fail(&self, app: AppId, there: &KnownApp, known: &BTreeMap<AppId, KnownApp>) -> bool {
        let Some(AppOutcome::Failed { reason }) = &there.outcome else { return false };
        let is_next = |other: &KnownApp| other.after == Some(app);
        let is_followed =
            !there.began || known.values().any(is_next) || there.wish > DesiredState::Run;
        let ended_early = |other: &KnownApp| {
            let early =
                matches!(other.outcome, Some(AppOutcome::Killed | AppOutcome::Failed { .. }));
            early && other.spec.name == there.spec.name
        };
        let misses = reason.contains(MISSES_OPERATOR)
            && known.range(..app).any(|(_, other)| ended_early(other));
        let is_update = self.changes.get(&there.request).is_some_and(|it| it.spec.is_some());
        let can_return = is_update && self.replacing.contains(&(app, there.request));
        self.broken.contains(&there.spec.binary) && !can_return
            || misses
            || self.is_new_version(app, known) && is_followed && reason.contains(LOSES_PROCESSES)
    }

    /// True if an operator has asked for this version, and perhaps to restart it since.
    fn is_new_version(&self, app: AppId, known: &BTreeMap<AppId, KnownApp>) -> bool {
        let change = known.get(&app).and_then(|there| self.changes.get(&there.request));
        change.is_some_and(|Change { old, spec }| {
            spec.is_some() || *old < app && self.is_new_version(*old, known)
        })
    }

    /// The failed version that the masters have replaced by this app.
    fn returns_from(&self, there: &KnownApp, known: &BTreeMap<AppId, KnownApp>) -> Option<AppId> {
        let failed = there.after?;
        let has_failed = |app: &&KnownApp| matches!(app.outcome, Some(AppOutcome::Failed { .. }));
        known.get(&failed).filter(has_failed)?;
        self.is_new_version(failed, known).then_some(failed)
    }

    /// Checks that no request has created two apps, and that two apps have the same name only if
    /// one takes the place of the other. A restarted app must have the same spec as the app before
    /// it, an updated one the spec that was asked for, and one to which the masters return that of
    /// an earlier version which can start. Apart from these two, no app of that name may run.
    fn names_are_distinct(&self, known: &BTreeMap<AppId, KnownApp>) -> Result<(), String> {
        let mut requests = BTreeMap::new();
        let mut first: BTreeMap<&str, AppId> = BTreeMap::new();
        let mut running: BTreeMap<&str, AppId> = BTreeMap::new();
        let mut returns: BTreeMap<AppId, &AppId> = BTreeMap::new();
        for (app, there) in known {
            let (name, id) = (there.spec.name.as_str(), there.request);
            if let Some(other) = requests.insert(id, app) {
                return Err(format!("updates: {id} has created both {other} and {app}"));
            }
            let change = self.changes.get(&id);
            let returns_from = match change {
                Some(_) => None,
                None => self.returns_from(there, known),
            };
            if let Some(failed) = returns_from
                && let Some(other) = returns.insert(failed, app)
            {
                return Err(format!("updates: {other} and {app} both replace {failed}"));
            }
            let old = change.map(|change| change.old).or(returns_from);
            if there.after != old {
                let after = there.after;
                return Err(format!("updates: {app} continues {after:?}, expected {old:?}"));
            }
            if let Some(old) = old {
                let is_it = |spec: &AppSpec| same(spec, &there.spec);
                let fits = match change.and_then(|change| change.spec.as_ref()) {
                    Some(asked) => is_version(asked, &there.spec),
                    None if returns_from.is_some() => {
                        let can_start = !self.broken.contains(&there.spec.binary);
                        can_start && self.known.range(..old).any(|(_, spec)| is_it(spec))
                    }
                    None => self.known.get(&old).is_some_and(is_it),
                };
                if old >= *app || !fits {
                    let spec = &there.spec;
                    let epochs: Vec<_> = known.iter().map(|(id, it)| (id, it.committed)).collect();
                    return Err(format!(
                        "updates: {app} does not replace {old}: {spec:?}; committed: {epochs:?}"
                    ));
                }
            } else if let Some(other) = first.insert(name, *app) {
                return Err(format!("updates: two apps are called `{name}`: {other} and {app}"));
            }
            if there.outcome.is_none()
                && let Some(other) = running.insert(name, *app)
                && there.after != Some(other)
            {
                return Err(format!("updates: {other} and {app} both run as `{name}`"));
            }
        }
        Ok(())
    }

    fn knows_app(&mut self, app: AppId, there: &KnownApp) -> Result<(), String> {
        let before = self.known.entry(app).or_insert_with(|| there.spec.clone());
        if !same(before, &there.spec) {
            return Err(format!("updates: {app} was {before:?} and is {:?}", there.spec));
        }
        self.outcomes.leader(app, there.outcome.as_ref())
    }

    /// All apps of acknowledged submissions.
    pub fn apps(&self) -> impl Iterator<Item = AppId> {
        self.submitted.values().map(|(app, _)| *app)
    }
}

/// True if an app waits for the end of another one, and an earlier version has committed an epoch.
fn replaces_running(app: AppId, there: &KnownApp, known: &BTreeMap<AppId, KnownApp>) -> bool {
    let old = there.after.and_then(|old| known.get(&old));
    let has_worked =
        |other: &KnownApp| other.spec.name == there.spec.name && other.committed > Epoch(0);
    there.outcome.is_none()
        && old.is_some_and(|old| old.outcome.is_none())
        && known.range(..app).any(|(_, other)| has_worked(other))
}

/// As [`same`] for a new version, whose size the leader chooses within its range.
fn is_version(asked: &AppSpec, there: &AppSpec) -> bool {
    let sized = asked.range().map(|range| asked.resized(there.executors, Some(range)));
    same(asked, there) || sized.is_some_and(|it| same(&it, there))
}

/// True if both specs mean the same submission. A leader fills in where the state is. It also turns
/// the update of a part into one of the whole app, if the old version has ended.
fn same(one: &AppSpec, other: &AppSpec) -> bool {
    let (one, other) = (one.whole(), other.whole());
    if one.state.is_empty() == other.state.is_empty() {
        return one == other;
    }
    let bare = |spec: &AppSpec| AppSpec { state: String::new(), ..spec.clone() };
    bare(&one) == bare(&other)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Why the masters give an app up.
    const FAILED: &str = "an executor has failed 3 times in a row without progress in between";

    fn request(number: u64) -> RequestId {
        RequestId { client: 1, number }
    }

    fn spec(name: &str) -> AppSpec {
        AppSpec { name: name.into(), ..AppSpec::default() }
    }

    /// Apps by id and name. Each was created by the request with the same number.
    fn known(apps: &[(u64, &str)]) -> BTreeMap<AppId, KnownApp> {
        let app = |id: u64, name: &str| {
            let (request, spec) = (request(id), spec(name));
            KnownApp { request, spec, began: true, ..KnownApp::default() }
        };
        apps.iter().map(|(id, name)| (AppId(*id), app(*id, name))).collect()
    }

    /// App 1, and app 2, which is its restart.
    fn again() -> BTreeMap<AppId, KnownApp> {
        let mut apps = known(&[(1, "a"), (2, "a")]);
        apps.get_mut(&AppId(2)).expect("it was just made").after = Some(AppId(1));
        apps
    }

    #[test]
    fn an_app_that_is_started_again_is_one_and_stays() {
        let mut updates = Updates::default();
        updates.leader(&known(&[(1, "a")])).unwrap();
        assert!(updates.clone().leader(&again()).is_err(), "no operator asked for it");
        updates.restart_asked(request(2), AppId(1));
        updates.leader(&again()).expect("it may be done");
        updates.leader(&known(&[(1, "a")])).expect("it may be lost");
        updates.restarted(request(2), AppId(1), AppId(2)).unwrap();
        assert!(updates.restarted(request(2), AppId(1), AppId(3)).is_err(), "it is app 2");
        updates.leader(&again()).unwrap();
        assert!(updates.leader(&known(&[(1, "a")])).is_err(), "app 2 is lost");
        let mut twice = again();
        let third = KnownApp { request: request(2), ..twice[&AppId(2)].clone() };
        twice.insert(AppId(3), third);
        assert!(updates.clone().leader(&twice).is_err(), "one request has brought two");
        let mut other = again();
        other.get_mut(&AppId(2)).expect("it is there").spec.executors = 7;
        assert!(updates.clone().leader(&other).is_err(), "it is another");
        assert_eq!(updates.latest().collect::<Vec<_>>(), [AppId(2)]);
    }

    #[test]
    fn no_third_app_runs_beside_one_that_takes_the_place_of_another() {
        let mut updates = Updates::default();
        updates.restart_asked(request(2), AppId(1));
        updates.restart_asked(request(3), AppId(1));
        let mut apps = again();
        let third = KnownApp { request: request(3), ..apps[&AppId(2)].clone() };
        apps.insert(AppId(3), third);
        assert!(updates.clone().leader(&apps).is_err(), "apps 2 and 3 both run");
        for app in [1, 2] {
            apps.get_mut(&AppId(app)).expect("it is there").outcome = Some(AppOutcome::Stopped);
        }
        updates.leader(&apps).expect("the others have ended");
    }

    /// App 1, app 2 with another spec, and a third app that takes its place.
    fn updated(outcome: Option<AppOutcome>, third: &str) -> BTreeMap<AppId, KnownApp> {
        let mut apps = known(&[(1, "a"), (2, "a"), (3, "a")]);
        for (app, before) in [(2, 1), (3, 2)] {
            apps.get_mut(&AppId(app)).expect("it was just made").after = Some(AppId(before));
        }
        let second = apps.get_mut(&AppId(2)).expect("it was just made");
        second.outcome = outcome;
        second.spec.binary = b"second".to_vec();
        apps.get_mut(&AppId(3)).expect("it was just made").spec.binary = third.into();
        apps.get_mut(&AppId(1)).expect("it was just made").outcome = Some(AppOutcome::Stopped);
        apps
    }

    #[test]
    fn only_a_failed_update_brings_an_earlier_version_back_and_only_once() {
        let failed = Some(AppOutcome::Failed { reason: FAILED.into() });
        let mut asked = Updates::default();
        asked.leader(&known(&[(1, "a")])).unwrap();
        let second = AppSpec { binary: b"second".to_vec(), ..spec("a") };
        asked.update_asked(request(2), AppId(1), &second, false);
        asked.restarted(request(2), AppId(1), AppId(2)).unwrap();
        assert!(asked.is_update(AppId(2)) && !asked.is_update(AppId(1)));
        let judge = |apps: &BTreeMap<AppId, KnownApp>| asked.clone().leader(apps);
        judge(&updated(failed.clone(), "")).expect("the first version runs again");
        assert!(judge(&updated(failed.clone(), "other")).is_err(), "that is another one");
        assert!(judge(&updated(failed.clone(), "second")).is_err(), "that one cannot start");
        assert!(judge(&updated(Some(AppOutcome::Stopped), "")).is_err(), "it has not failed");
        let mut twice = updated(failed.clone(), "");
        let fourth = KnownApp { request: request(4), ..twice[&AppId(3)].clone() };
        twice.insert(AppId(4), fourth);
        assert!(judge(&twice).is_err(), "two apps replace it");
        let mut alone = updated(failed, "");
        alone.remove(&AppId(3));
        judge(&alone).expect("it cannot start, and there was no epoch to return to");
        let mut good = Updates::default();
        good.leader(&known(&[(1, "a")])).unwrap();
        good.update_asked(request(2), AppId(1), &second, true);
        assert!(good.leader(&alone).is_err(), "it can start, and was given up for nothing");
        assert_eq!(asked.last_version(AppId(1)), AppId(1));
    }

    #[test]
    fn a_version_that_fails_is_replaced_if_an_earlier_one_has_worked() {
        for (committed, is_right) in [(0, true), (5, false)] {
            let mut updates = Updates::default();
            let second = AppSpec { binary: b"second".to_vec(), ..spec("a") };
            updates.update_asked(request(2), AppId(1), &second, false);
            let mut apps = updated(None, "");
            apps.remove(&AppId(3));
            let first = apps.get_mut(&AppId(1)).expect("it is there");
            (first.outcome, first.committed) = (None, Epoch(committed));
            updates.leader(&apps).expect("the second version waits for the end of the first");
            let mut end = |app, outcome| {
                apps.get_mut(&AppId(app)).expect("it is there").outcome = Some(outcome);
                updates.leader(&apps)
            };
            end(1, AppOutcome::Stopped).expect("it was told to stop");
            let failed = AppOutcome::Failed { reason: FAILED.into() };
            assert_eq!(end(2, failed).is_ok(), is_right, "after epoch {committed}");
        }
    }

    #[test]
    fn a_version_that_fails_before_it_begins_leaves_the_one_before() {
        let mut updates = Updates::default();
        updates.leader(&known(&[(1, "a")])).unwrap();
        let second = AppSpec { binary: b"second".to_vec(), ..spec("a") };
        updates.update_asked(request(2), AppId(1), &second, true);
        let mut apps = updated(Some(AppOutcome::Failed { reason: FAILED.into() }), "");
        apps.remove(&AppId(3));
        apps.get_mut(&AppId(1)).expect("it is there").outcome = None;
        assert!(updates.clone().leader(&apps).is_err(), "it has begun, and nothing replaces it");
        apps.get_mut(&AppId(2)).expect("it is there").began = false;
        updates.leader(&apps).expect("the first version runs on");
        assert_eq!(updates.latest().collect::<Vec<_>>(), [AppId(1)]);
        assert_eq!(updates.last_version(AppId(1)), AppId(1));
    }

    #[test]
    fn an_earlier_version_comes_back_also_after_a_restart_of_the_new_one() {
        let mut updates = Updates::default();
        updates.leader(&known(&[(1, "a")])).unwrap();
        let second = AppSpec { binary: b"second".to_vec(), ..spec("a") };
        updates.update_asked(request(2), AppId(1), &second, true);
        updates.restart_asked(request(3), AppId(2));
        let mut apps = updated(Some(AppOutcome::Stopped), "second");
        let fourth = KnownApp {
            request: request(4),
            after: Some(AppId(3)),
            outcome: None,
            ..apps[&AppId(1)].clone()
        };
        apps.insert(AppId(4), fourth);
        assert!(updates.clone().leader(&apps).is_err(), "the third app has not failed");
        let mut end = |reason: &str| {
            let failed = AppOutcome::Failed { reason: reason.into() };
            apps.get_mut(&AppId(3)).expect("it is there").outcome = Some(failed);
            updates.clone().leader(&apps)
        };
        end(FAILED).expect("the first version runs again");
        assert!(end("the saved state does not fit").is_err(), "this version can go on from it");
    }

    #[test]
    fn what_was_acknowledged_and_is_gone_is_seen() {
        let mut updates = Updates::default();
        updates.leader(&known(&[])).unwrap();
        updates.submitted(request(1), AppId(1), &spec("a")).unwrap();
        updates.leader(&known(&[(1, "a"), (2, "b")])).unwrap();
        assert!(updates.leader(&known(&[(2, "b")])).is_err(), "app 1 is lost");
        assert!(updates.leader(&known(&[(1, "c")])).is_err(), "app 1 is another");
        assert!(updates.leader(&known(&[(1, "a"), (3, "a")])).is_err(), "one name twice");
    }

    #[test]
    fn another_version_of_what_was_acknowledged_is_seen() {
        let mut updates = Updates::default();
        let second = AppSpec { arguments: vec!["--version=2".into()], ..spec("a") };
        updates.submitted(request(1), AppId(1), &second).unwrap();
        let filled_in = AppSpec { state: "app-1".into(), ..second.clone() };
        updates.launched(AppId(1), &filled_in).unwrap();
        assert!(updates.launched(AppId(1), &spec("a")).is_err(), "the first version runs");
        assert!(updates.leader(&known(&[(1, "a")])).is_err(), "a leader knows the first version");
        let app = KnownApp { request: request(1), spec: filled_in, ..KnownApp::default() };
        updates.leader(&[(AppId(1), app)].into()).unwrap();
    }

    #[test]
    fn a_repeated_request_is_one_app() {
        let mut updates = Updates::default();
        updates.submitted(request(1), AppId(1), &spec("a")).unwrap();
        updates.submitted(request(1), AppId(1), &spec("a")).unwrap();
        assert!(updates.submitted(request(1), AppId(2), &spec("a")).is_err());
        assert!(updates.submitted(request(2), AppId(1), &spec("b")).is_err());
    }

    #[test]
    fn a_wish_is_kept() {
        let mut updates = Updates::default();
        updates.wished(AppId(1), DesiredState::Stop);
        let mut apps = known(&[(1, "a")]);
        assert!(updates.leader(&apps).is_err());
        apps.get_mut(&AppId(1)).expect("it was just made").wish = DesiredState::Kill;
        updates.leader(&apps).unwrap();
    }
}
