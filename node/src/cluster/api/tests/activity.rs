//! What an app does, and what it did.

use std::sync::Arc;

use axum::http::StatusCode;
use gear_core::id::ProcessorId;
use gear_core::protocol::control::AppOutcome;
use gear_core::protocol::metrics::{AppFigures, ProcessorFigures, ProcessorKind, Stage};
use serde_json::json;

use super::double::{Double, api, figures, keep_job};
use super::{get, open, router};
use crate::cluster::api::Digest;
use crate::cluster::security::Access;

#[tokio::test]
async fn a_view_has_all_processors_and_the_tasks_of_the_one_that_is_named() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let (status, problem) = get(&router, "/api/v1/apps/words/view").await;
    assert_eq!(status, StatusCode::CONFLICT, "it has not reported: {problem}");
    let (id, uid, kind) = (ProcessorId(0), "lines".to_owned(), ProcessorKind::Source);
    let processors = vec![ProcessorFigures { id, uid, parallelism: 1, kind }];
    double.recorder.take(&AppFigures { processors, ..figures() });
    let (status, view) = get(&router, "/api/v1/apps/words/view").await;
    assert_eq!((status, &view["committed"]), (StatusCode::OK, &json!(9)), "{view}");
    assert_eq!(view["processors"][0]["name"], "lines");
    assert_eq!(view["processors"][0]["records_in_per_second"], json!(null), "it has just begun");
    assert_eq!(view["tasks"], json!([]));
    let (_, view) = get(&router, "/api/v1/apps/words/view?tasks=lines").await;
    assert_eq!(view["tasks"][0]["records_in"], 7, "{view}");
    for path in ["history", "history?processor=lines"] {
        let (_, history) = get(&router, &format!("/api/v1/apps/words/{path}")).await;
        assert_eq!(history["at"].as_array().map(Vec::len), Some(1), "{history}");
        assert_eq!(history["queue_bytes"], json!([0.0]), "{history}");
    }
    for path in ["view?tasks=other", "history?processor=other"] {
        let (status, problem) = get(&router, &format!("/api/v1/apps/words/{path}")).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{problem}");
    }
}

#[tokio::test]
async fn an_app_whose_tasks_are_down_keeps_its_state_and_gets_another_condition() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    double.recorder.take(&AppFigures { stage: Stage::Deploying, recoveries: 1, ..figures() });
    let (listed, detail) =
        (get(&router, "/api/v1/apps").await, get(&router, "/api/v1/apps/1").await);
    for app in [&listed.1[0], &detail.1["summary"]] {
        assert_eq!((&app["state"], &app["condition"]), (&json!("running"), &json!("recovering")));
        assert_eq!(app["halt"], json!({"cause": "failure", "seconds": 0}));
    }
    assert_eq!(listed.1[1]["condition"], "finished");
}

#[tokio::test]
async fn the_list_is_never_older_than_what_was_read_about_one_app() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    for (stage, expected) in [(Stage::Deploying, "starting"), (Stage::Running, "running")] {
        double.recorder.take(&AppFigures { stage, ..figures() });
        assert_eq!(get(&router, "/api/v1/apps/1").await.1["summary"]["condition"], expected);
        assert_eq!(get(&router, "/api/v1/apps").await.1[0]["condition"], expected);
    }
}

#[tokio::test]
async fn an_app_says_what_it_waits_for_whatever_its_state() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let router = router(api.clone());
    let (status, problem) = get(&router, "/api/v1/apps/words/why").await;
    assert_eq!(status, StatusCode::CONFLICT, "its program is missing: {problem}");
    let digest = Digest::from_bytes(&[0xab; 32]).expect("it has 32 bytes");
    keep_job(&api, digest, &["--fast"], &[]);
    let text = async || get(&router, "/api/v1/apps/words/why").await.1["text"].clone();
    assert_eq!(text().await, "no window waits for event time");
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        apps[0].executors.clear();
        apps[0].waiting = "no node has a free slot".into();
    }
    assert_eq!(text().await, "app 1 waits for its processes: no node has a free slot");
    double.apps.lock().expect("not poisoned")[0].outcome = Some(AppOutcome::Stopped);
    assert_eq!(text().await, "nothing waits: app 1 is stopped");
}
