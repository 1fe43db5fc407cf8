//! The versions that an app has had, and the way back to one of them.

use axum::Json;
use axum::extract::{Path, State};
use gear_core::control::{AppSpec, AppStatus, EarlierVersions, Reply, Request, Wish};
use gear_core::id::{AppId, RequestId};

use super::versions::{Version, without_consents};
use crate::cluster::api::Api;
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::errors::{Code, Problem};
use crate::cluster::api::http::extract::{Forwarded, Idempotency, Json as Body};
use crate::cluster::api::types::{AppState, AppSummary, RollbackRequest, Submitted, VersionInfo};
use crate::cluster::security::hex;

/// The versions of an app among all apps, the oldest first: the apps that have used its state. If
/// the app comes with the numbers of tasks that it got while it ran, its version has them too.
pub(crate) fn of_app(app: &AppStatus, all: &[AppStatus]) -> Vec<VersionInfo> {
    let mut earlier = EarlierVersions::default();
    let versions = all.iter().filter(|it| it.spec.state == app.spec.state);
    let version = |it: &AppStatus| {
        let spec = if it.app == app.app { &app.spec } else { &it.spec };
        let AppSummary { app, state, reason, committed, .. } = AppSummary::from(it);
        let worked = earlier.add(it.app, it.committed);
        // If it has replaced only a part, all of it can run again.
        let AppSpec { binary, arguments, executors, .. } = spec.whole();
        // The next version may be given these arguments, and needs consents of its own.
        let (binary, arguments) = (hex(&binary), without_consents(&arguments));
        VersionInfo { app, binary, arguments, executors, state, reason, committed, worked }
    };
    versions.map(version).collect()
}

/// The version that still runs while an app prepares to take over from it.
pub(crate) fn runs_on<'a>(app: &AppStatus, all: &'a [AppStatus]) -> Option<&'a AppStatus> {
    if app.app_master.is_some() {
        return None;
    }
    let mut before = all.iter().filter(|it| it.app < app.app && it.spec.state == app.spec.state);
    before.rfind(|it| it.outcome.is_none() && it.wish == Wish::Run)
}

/// True if two versions have the same program, arguments and number of executors.
fn is_same(one: &VersionInfo, other: &VersionInfo) -> bool {
    (&one.binary, &one.arguments, one.executors)
        == (&other.binary, &other.arguments, other.executors)
}

/// The last version before this one that differs from it and has worked.
fn last_other<'a>(now: &VersionInfo, versions: &'a [VersionInfo]) -> Option<&'a VersionInfo> {
    versions.iter().rfind(|it| it.app < now.app && it.worked && !is_same(it, now))
}

/// The last change of an app if it was taken back already: the new version has failed before its
/// first epoch, or was called off. A script may then ask for a rollback as well, and would get a
/// version that is too old.
fn taken_back<'a>(now: &VersionInfo, versions: &'a [VersionInfo]) -> Option<&'a VersionInfo> {
    let last = versions.last().filter(|_| !now.state.has_ended())?;
    let to = last_other(now, versions);
    // If a rollback has failed itself, it can be repeated.
    let is_change = |it: &VersionInfo| {
        !it.worked && it.state.has_ended() && to.is_none_or(|to| !is_same(to, it))
    };
    if last.app > now.app {
        return is_change(last).then_some(last);
    }
    // The masters run the version before it again, under another number.
    let failed = versions.iter().rfind(|it| it.app < now.app)?;
    let before = versions.iter().rfind(|it| it.app < failed.app && it.worked)?;
    let is_back = failed.state == AppState::Failed && is_same(before, now);
    (is_back && is_change(failed)).then_some(failed)
}

/// The version to which an app returns.
pub(crate) fn earlier(
    app: &AppStatus,
    all: &[AppStatus],
    to: Option<u64>,
) -> Result<VersionInfo, Problem> {
    let id = app.app;
    let versions = of_app(app, all);
    let now = versions.iter().find(|it| it.app == id.0).cloned().unwrap_or_default();
    let refused = |what: String| Problem::new(Code::Refused, what);
    if let Some(to) = to {
        let mut before = versions.iter().filter(|it| it.app < id.0 && !is_same(it, &now));
        return before.find(|it| it.app == to).cloned().ok_or_else(|| {
            refused(format!(
                "app {to} is not an earlier version of {id}, or does not differ from it: \
                 `gear-node versions {}` lists the versions",
                id.0
            ))
        });
    }
    let found = last_other(&now, &versions);
    if let Some(change) = taken_back(&now, &versions) {
        let further = found.map(|it| {
            format!(
                "; `gear-node rollback {} --to {}` returns to an even earlier one",
                id.0, it.app
            )
        });
        return Err(refused(format!(
            "nothing has to be taken back: app {} has ended before its first epoch, and {id} runs \
             the version before it{}",
            change.app,
            further.unwrap_or_default()
        )));
    }
    found.cloned().ok_or_else(|| {
        refused(format!(
            "no earlier version of {id} that differs from it has committed an epoch: `gear-node \
             versions {}` lists the versions, and --to chooses one",
            id.0
        ))
    })
}

/// The version that runs on if a rollback calls off a change that is being prepared. None without
/// such a change, or if the user wants another version. `name` is what the user calls the app.
///
/// # Errors
/// If that change is a rollback itself, and the user may only have repeated the command.
pub(crate) fn kept<'a>(
    name: &str,
    app: &AppStatus,
    all: &'a [AppStatus],
    to: Option<u64>,
) -> Result<Option<&'a AppStatus>, Problem> {
    let old = runs_on(app, all).filter(|old| to.is_none_or(|to| to == old.app.0));
    let Some(old) = old else { return Ok(None) };
    let versions = of_app(old, all);
    let find = |id: AppId| versions.iter().find(|it| it.app == id.0);
    let returns = find(old.app).zip(find(app.app)).is_some_and(|(now, next)| {
        last_other(now, &versions).is_some_and(|earlier| is_same(earlier, next))
    });
    // The number of the version that prepares can only mean that this one is not wanted.
    if to.is_some() || name.parse::<u64>().is_ok() || !returns {
        return Ok(Some(old));
    }
    let what = format!(
        "{} prepares to return to an earlier version already: wait until it runs, or let {} run on \
         with `gear-node rollback {}`",
        app.app, old.app, app.app.0
    );
    Err(Problem::new(Code::Refused, what))
}

impl Api {
    /// Lets the version before an app run on, if the app still prepares to take over from it. None
    /// if it does not.
    async fn call_off(
        &self,
        id: Option<RequestId>,
        app: &AppStatus,
    ) -> Result<Option<Submitted>, Problem> {
        match self.ask_once(id, Request::CallOff { app: app.app }).await {
            Ok(Reply::Submitted { app: old }) => {
                // If the request is repeated, the name means the old version again.
                let note = match old == app.app {
                    true => String::new(),
                    false => format!("{} was called off before it began", app.app),
                };
                let (app, name) = (old.0, app.name.clone());
                Ok(Some(Submitted { app, name, note, ..Submitted::default() }))
            }
            // A leader of an earlier version refuses this, too.
            Err(problem) if problem.code != Code::Refused => Err(problem),
            _ => Ok(None),
        }
    }
}

/// Replaces an app by an earlier version, which continues from the present state. It does not undo
/// what the later version has written. If the app has not begun, because the version before it
/// still runs, that version runs on under its number.
#[utoipa::path(post, path = "/apps/{app}/rollback", tag = TAG, request_body = RollbackRequest,
    params(("app" = String, Path), ("idempotency-key" = Option<String>, Header)),
    responses((status = 200, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn rollback(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    Idempotency(id): Idempotency,
    Body(request): Body<RollbackRequest>,
) -> Result<Json<Submitted>, Problem> {
    let name = app;
    let app = api.app(&name).await?;
    let (all, _) = api.apps().await?;
    if let Err(problem) = kept(&name, &app, &all, request.to) {
        return api.repeated(id, &app, problem).await;
    }
    // The leader knows best whether a change is being prepared. If the request is repeated, the
    // name means the version that runs on.
    let is_meant = |to: u64| runs_on(&app, &all).unwrap_or(&app).app.0 == to;
    if request.to.is_none_or(is_meant)
        && let Some(old) = api.call_off(id, &app).await?
    {
        return Ok(Json(old));
    }
    let app = api.as_scaled(app).await?;
    match Version::earlier(&app, &all, request) {
        Ok(version) => api.replace(id, &app, &version, forwarded).await,
        Err(problem) => api.repeated(id, &app, problem).await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::control::AppOutcome;
    use gear_core::id::NodeId;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, running, versions};
    use crate::cluster::security::Access;

    #[test]
    fn a_version_has_worked_if_it_has_committed_a_later_epoch_than_those_before() {
        let mut apps = versions(&[(1, 5), (2, 5), (3, 9), (3, 0)]);
        apps[0].spec.state = "app-7".into();
        let of = |app: &AppStatus| -> Vec<(u64, bool)> {
            of_app(app, &apps).iter().map(|it| (it.app, it.worked)).collect()
        };
        assert_eq!(of(&apps[0]), [(1, true)], "the others have another state");
        assert_eq!(of(&apps[3]), [(2, true), (3, true), (4, false)]);
    }

    #[test]
    fn an_app_returns_to_the_last_other_version_that_worked() {
        let apps = versions(&[(1, 5), (2, 7), (3, 7), (4, 9), (4, 12)]);
        let to = |to| earlier(&apps[4], &apps, to).map(|it| it.app).map_err(|it| it.code);
        assert_eq!(to(None), Ok(2), "app 3 has not worked, and app 4 was the same");
        assert_eq!(to(Some(3)), Ok(3));
        assert_eq!(to(Some(4)), Err(Code::Refused));
        let first = earlier(&apps[0], &apps, None).map_err(|it| it.code);
        assert_eq!(first, Err(Code::Refused));
    }

    #[test]
    fn a_rollback_after_a_change_that_was_taken_back_does_not_go_too_far() {
        let back = |versions: &[AppStatus], now: usize, to| {
            earlier(&versions[now], versions, to).map(|it| it.app).map_err(|it| it.detail)
        };
        let stopped = || Some(AppOutcome::Stopped);
        let failed = || Some(AppOutcome::Failed { reason: "a panic".into() });
        for outcome in [failed(), Some(AppOutcome::Killed)] {
            // App 3 has never begun, so app 2 runs on.
            let mut apps = versions(&[(1, 5), (2, 7), (3, 0)]);
            (apps[0].outcome, apps[2].outcome) = (stopped(), outcome);
            let refused = back(&apps, 1, None).expect_err("app 1 is too old");
            assert!(refused.contains("and app 2 runs the version before it"), "{refused}");
            assert!(refused.contains("`gear-node rollback 2 --to 1`"), "{refused}");
            assert_eq!(back(&apps, 1, Some(1)), Ok(1));
        }
        // App 3 had begun, so the version of app 2 runs again as app 4.
        let mut apps = versions(&[(1, 5), (2, 7), (3, 0), (2, 7)]);
        (apps[0].outcome, apps[1].outcome, apps[2].outcome) = (stopped(), stopped(), failed());
        let refused = back(&apps, 3, None).expect_err("app 1 is too old");
        assert!(refused.contains("`gear-node rollback 4 --to 1`"), "{refused}");
        // The next update has worked.
        let mut apps = versions(&[(1, 5), (2, 7), (3, 0), (4, 9)]);
        (apps[0].outcome, apps[1].outcome, apps[2].outcome) = (stopped(), stopped(), failed());
        assert_eq!(back(&apps, 3, None), Ok(2));
        // A rollback has failed, and can be repeated.
        let mut apps = versions(&[(1, 5), (2, 7), (1, 0)]);
        (apps[0].outcome, apps[2].outcome) = (stopped(), failed());
        assert_eq!(back(&apps, 1, None), Ok(1));
    }

    #[tokio::test]
    async fn a_rollback_that_is_given_twice_is_not_called_off() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        // App 2 is to return to the version of app 1.
        let mut apps = versions(&[(1, 5), (2, 7), (1, 0)]);
        (apps[0].outcome, apps[2].app_master) = (Some(AppOutcome::Stopped), None);
        *double.apps.lock().expect("not poisoned") = apps;
        let ask = async |name: &str, to| {
            let (state, app) = (State(api.clone()), Path(name.to_owned()));
            let (no, key) = (Forwarded(false), Idempotency(None));
            let done = rollback(state, app, no, key, Body(RollbackRequest { to })).await;
            done.map(|it| it.0.note).map_err(|it| it.detail)
        };
        let refused = ask("words", None).await.expect_err("it returns already");
        assert!(refused.contains("let app 2 run on with `gear-node rollback 3`"), "{refused}");
        let (state, app) = (State(api.clone()), Path("words".to_owned()));
        let request = Body(RollbackRequest::default());
        let preview = crate::cluster::api::changes::preview::rollback(state, app, request).await;
        assert_eq!(preview.map(|it| it.0.problems), Ok(vec![refused]));
        assert_eq!(double.asked.lock().expect("not poisoned").len(), 0, "nothing has changed");
        for (name, to) in [("3", None), ("words", Some(2))] {
            let note = ask(name, to).await;
            assert_eq!(note.as_deref(), Ok("app 3 was called off before it began"));
        }
    }

    #[tokio::test]
    async fn the_number_of_another_app_calls_nothing_off() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let new = AppStatus { app: AppId(3), app_master: None, ..running(NodeId(1)) };
        let mut other = AppStatus { app: AppId(4), name: "other".into(), ..running(NodeId(1)) };
        other.spec.state = "app-4".into();
        double.apps.lock().expect("not poisoned").extend([new, other]);
        let (state, app) = (State(api), Path("words".to_owned()));
        let (no, key) = (Forwarded(false), Idempotency(None));
        let request = Body(RollbackRequest { to: Some(4) });
        let refused = rollback(state, app, no, key, request).await.map(|it| it.0.app);
        assert_eq!(refused.map_err(|it| it.code), Err(Code::Refused));
        assert_eq!(double.asked.lock().expect("not poisoned").len(), 0, "app 3 still prepares");
    }

    #[tokio::test]
    async fn a_rollback_calls_off_a_change_that_is_being_prepared() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let new = AppStatus { app: AppId(3), app_master: None, ..running(NodeId(1)) };
        double.apps.lock().expect("not poisoned").push(new);
        for to in [None, Some(1)] {
            let (state, app) = (State(api.clone()), Path("words".to_owned()));
            let preview = crate::cluster::api::changes::preview::rollback(
                state,
                app,
                Body(RollbackRequest { to }),
            )
            .await;
            let notes = preview.map(|it| it.0.notes);
            let note = "app 3 has not started yet: it is called off, and app 1 keeps running";
            assert_eq!(notes, Ok(vec![note.to_owned()]));
            let (state, app) = (State(api.clone()), Path("words".to_owned()));
            let (no, key) = (Forwarded(false), Idempotency(None));
            let done = rollback(state, app, no, key, Body(RollbackRequest { to })).await;
            assert_eq!(done.map(|it| it.0.app), Ok(1));
        }
        let asked = double.asked.lock().expect("not poisoned");
        assert!(asked.iter().all(|(_, it)| *it == Request::CallOff { app: AppId(3) }), "{asked:?}");
    }
}
