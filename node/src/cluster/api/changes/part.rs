//! Another version of a part of an app. The rest runs on in the executors that there are.

use axum::Json;
use axum::extract::{Path, State};
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::protocol::control::AppStatus;
use serde_json::json;

use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::extract::Forwarded;
use crate::cluster::api::{Api, REQUEST_TIME_MAX};
use crate::cluster::types::Done;
use crate::cluster::types::errors::Problem;

/// Asks the app master of an app to leave its executors to the next version.
pub(super) async fn leave_executors(
    api: &Api,
    app: &AppStatus,
    forwarded: Forwarded,
) -> Result<Done, Problem> {
    let (process, elsewhere) = api.app_master(app)?;
    if let Some(node) = elsewhere {
        let (path, body) = ("executors/leave", json!({}));
        let left = api.others().forward(node, app.app, forwarded, path, &body, REQUEST_TIME_MAX);
        return left.await;
    }
    match api.backend().command(process, Command::Leave).await {
        Answer::Done => Ok(Done { done: format!("{} leaves its executors", app.app) }),
        other => Err(Problem::of_answer(&other)),
    }
}

/// Lets the executors of an app continue in the version that replaces it next. Nodes ask each other
/// for this when an update names a part of the app.
#[utoipa::path(post, path = "/apps/{app}/executors/leave", operation_id = "leave_executors",
    tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn leave(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Json<Done>, Problem> {
    let app = api.app(&app).await?;
    leave_executors(&api, &app, forwarded).await.map(Json)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::cluster::change::StreamTypes;
    use gear_core::protocol::control::{ClientRequest, ReplacedPart};

    use super::*;
    use crate::cluster::api::changes::versions::update;
    use crate::cluster::api::http::extract::{Idempotency, Json as Body};
    use crate::cluster::api::tests::double::{Double, api, keep_job, known_job};
    use crate::cluster::security::Access;
    use crate::cluster::types::UpdateRequest;

    #[tokio::test]
    async fn only_what_differs_is_replaced() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        keep_job(&api, binary, &["--fast"], &[("count", 2)]);
        keep_job(&api, binary, &["--alarm"], &[("count", 2), ("alarm", 3)]);
        let ask = async |only: &str| {
            let arguments = Some(vec!["--alarm".to_owned()]);
            let only = vec![only.to_owned()];
            let request = Body(UpdateRequest { arguments, only, ..UpdateRequest::default() });
            let (app, key) = (Path("words".to_owned()), Idempotency(None));
            let done = update(State(api.clone()), app, Forwarded(false), key, request).await;
            done.map(|it| it.0.app).map_err(|it| it.detail)
        };
        let unknown = ask("alarm").await.expect_err("nothing is known of its records");
        assert!(unknown.contains("what its streams carry: leave out --only"), "{unknown}");
        for argument in ["--fast", "--alarm"] {
            let key = (binary, vec![argument.to_owned()]);
            api.describer().keep_streams(key, StreamTypes::default());
        }
        let other = ask("count").await.expect_err("the alarm is new");
        assert!(other.contains("also differ in alarm"), "{other}");
        assert_eq!(ask("alarm").await, Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, ClientRequest::Update { spec, .. })) = asked.last() else {
            panic!("{asked:?}")
        };
        // The app has one executor, and gets one more.
        let part = ReplacedPart { processors: ["alarm".to_owned()].into(), executors: 1 };
        assert_eq!((spec.part.clone(), spec.executors), (Some(part), 2));
        assert_eq!(spec.arguments, ["--alarm"]);
    }
}
