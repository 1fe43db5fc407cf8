//! The way back to an earlier version of an app.

use axum::Json;
use axum::extract::{Path, State};
use gear_core::cluster::change::{ChangeRequest, Versions};
use gear_core::id::{AppId, RequestId};
use gear_core::protocol::control::{AppStatus, ClientRequest, Reply};

use super::planning::refused;
use super::versions::{change, repeated};
use crate::cluster::api::Api;
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::extract::{Forwarded, Idempotency, Json as Body};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{RollbackRequest, Submitted};

/// [`Versions::kept`] for the app that the user calls `name`.
pub(super) fn kept(
    name: &str,
    versions: &Versions<'_>,
    to: Option<AppId>,
) -> Result<Option<AppId>, Problem> {
    versions.kept(to, name.parse::<u64>().is_ok()).map_err(|it| refused(&it))
}

/// Lets the version before an app run on, if the app still prepares to take over from it. None
/// if it does not.
async fn call_off(
    api: &Api,
    id: Option<RequestId>,
    app: &AppStatus,
) -> Result<Option<Submitted>, Problem> {
    match api.ask_once(id, ClientRequest::CallOff { app: app.app }).await {
        Ok(Reply::Submitted { app: old }) => {
            // If the request is repeated, the name means the old version again.
            let note = match old == app.app {
                true => String::new(),
                false => format!("{} was called off before it began", app.app),
            };
            let (app, name) = (old.0, app.name.clone());
            Ok(Some(Submitted { app, name, note, ..Submitted::default() }))
        }
        Err(problem) if problem.code != Code::Refused => Err(problem),
        _ => Ok(None),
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
    let (versions, to) = (Versions::of(&app, &all), request.to.map(AppId));
    if let Err(problem) = kept(&name, &versions, to) {
        return repeated(&api, id, &app, problem).await;
    }
    if versions.may_call_off(to)
        && let Some(old) = call_off(&api, id, &app).await?
    {
        return Ok(Json(old));
    }
    change(&api, id, app, &ChangeRequest::Rollback(to), forwarded).await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::id::NodeId;
    use gear_core::protocol::control::AppOutcome;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, running, versions};
    use crate::cluster::security::Access;

    /// The first app with the binary to which a rollback returns.
    fn earlier(app: &AppStatus, all: &[AppStatus], to: Option<u64>) -> Result<u64, Problem> {
        let next = ChangeRequest::Rollback(to.map(AppId)).next_version(app, all);
        let next = next.map_err(|it| refused(&it))?;
        Ok(all.iter().find(|it| it.spec.binary == next.binary).expect("it has run").app.0)
    }

    #[test]
    fn a_version_has_worked_if_it_has_committed_a_later_epoch_than_those_before() {
        let mut apps = versions(&[(1, 5), (2, 5), (3, 9), (3, 0)]);
        apps[0].spec.state = "app-7".into();
        let of = |app: &AppStatus| -> Vec<(u64, bool)> {
            Versions::of(app, &apps).all.iter().map(|it| (it.status.app.0, it.worked)).collect()
        };
        assert_eq!(of(&apps[0]), [(1, true)], "the others have another state");
        assert_eq!(of(&apps[3]), [(2, true), (3, true), (4, false)]);
    }

    #[test]
    fn a_size_that_the_app_has_chosen_makes_no_version_to_return_to() {
        let mut apps = versions(&[(1, 5), (2, 7), (2, 9)]);
        for (size, app) in (2..).zip(&mut apps) {
            app.spec = app.spec.resized(size, "1..8".parse().ok());
        }
        assert_eq!(earlier(&apps[2], &apps, None).ok(), Some(1));
    }

    #[test]
    fn an_app_returns_to_the_last_other_version_that_worked() {
        let apps = versions(&[(1, 5), (2, 7), (3, 7), (4, 9), (4, 12)]);
        let to = |to| earlier(&apps[4], &apps, to).map_err(|it| it.code);
        assert_eq!(to(None), Ok(2), "app 3 has not worked, and app 4 was the same");
        assert_eq!(to(Some(3)), Ok(3));
        assert_eq!(to(Some(4)), Err(Code::Refused));
        let first = earlier(&apps[0], &apps, None).map_err(|it| it.code);
        assert_eq!(first, Err(Code::Refused));
    }

    #[test]
    fn an_app_with_a_range_returns_with_its_present_size() {
        let mut apps = versions(&[(1, 5), (2, 7)]);
        apps[0].spec = apps[0].spec.resized(2, "2..8".parse().ok());
        for (present, expected) in [(6, 6), (12, 8)] {
            apps[1].spec = apps[1].spec.resized(present, "1..16".parse().ok());
            let next = ChangeRequest::Rollback(None).next_version(&apps[1], &apps).unwrap();
            assert_eq!((next.executors, next.range()), (expected, apps[0].spec.range()));
        }
    }

    #[test]
    fn a_rollback_after_a_change_that_was_taken_back_does_not_go_too_far() {
        let back = |versions: &[AppStatus], now: usize, to| {
            earlier(&versions[now], versions, to).map_err(|it| it.detail)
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
        assert!(
            asked.iter().all(|(_, it)| *it == ClientRequest::CallOff { app: AppId(3) }),
            "{asked:?}"
        );
    }
}
