//! Savepoints are deleted unless something needs them, and keep apps that the masters have lost.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use axum::http::StatusCode;
use gear_core::common::limits::TERMS_PER_APP;
use gear_core::dataplane::checkpoint::{EpochRecord, Record};
use gear_core::id::{AppId, AppTerm, Epoch};
use serde_json::json;

use super::double::{Double, FINISHED, RUNNING};
use super::{open, send};

#[tokio::test]
async fn a_savepoint_is_deleted_unless_an_app_starts_from_it_or_it_is_being_taken() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let folder = double.folder.path().join("checkpoints/apps/app-1/savepoints");
    for name in ["a", "ab"] {
        fs::create_dir_all(folder.join(name)).expect("it is ours");
        fs::write(folder.join(name).join("state"), "1").expect("it is ours");
    }
    let delete = async || {
        let path = "/api/v1/apps/words/savepoints/a";
        let (status, answer) = send(&router, "DELETE", path, &json!({})).await;
        (status, answer.to_string())
    };
    let (status, problem) = delete().await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("may still be taken"), "{problem}");
    fs::write(folder.join("a/record"), "1").expect("it is ours");
    let set = |from: Option<&str>| {
        let mut apps = double.apps.lock().expect("not poisoned");
        let app = apps.iter_mut().find(|it| it.app == RUNNING).expect("it is there");
        (app.spec.from, app.committed) = (from.map(str::to_owned), Epoch(0));
    };
    set(Some("app-1/savepoints/a"));
    let (status, problem) = delete().await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("app 1 starts from the savepoint"), "{problem}");
    set(None);
    let (status, done) = delete().await;
    assert_eq!(status, StatusCode::OK, "{done}");
    assert!(!folder.join("a/record").exists() && !folder.join("a/state").exists());
    assert!(folder.join("ab/state").exists(), "this is another savepoint");
    assert_eq!(delete().await.0, StatusCode::NOT_FOUND);
    // What an interrupted copy has left can be deleted later.
    fs::create_dir_all(folder.join("a")).expect("it is ours");
    let left = fs::File::create(folder.join("a/state")).expect("it is ours");
    left.set_modified(SystemTime::now() - Duration::from_secs(3_600)).expect("it is ours");
    assert_eq!(delete().await.0, StatusCode::OK);
}

#[tokio::test]
async fn the_state_of_an_app_is_deleted_when_nothing_needs_it() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    [RUNNING, FINISHED].iter().for_each(|app| double.write_log(*app, Epoch(9)));
    let ask = async |method: &str, path: &str| {
        let body = json!({"name": "last"});
        let (status, answer) = send(&router, method, &format!("/api/v1/apps/{path}"), &body).await;
        (status, answer.to_string())
    };
    let (status, problem) = ask("DELETE", "words/state").await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("`gear-node stop 1` first"), "{problem}");
    assert_eq!(ask("POST", "old/savepoints").await.0, StatusCode::OK);
    let (status, problem) = ask("DELETE", "old/state").await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("`gear-node savepoint old` lists them"), "{problem}");
    assert_eq!(ask("DELETE", "old/savepoints/last").await.0, StatusCode::OK);
    double.is_stale.store(true, Ordering::Relaxed);
    assert_eq!(ask("DELETE", "old/state").await.0, StatusCode::SERVICE_UNAVAILABLE);
    double.is_stale.store(false, Ordering::Relaxed);
    let (status, done) = ask("DELETE", "old/state").await;
    assert_eq!(status, StatusCode::OK, "{done}");
    assert_eq!(ask("DELETE", "old/state").await.0, StatusCode::NOT_FOUND);
    let (status, problem) = ask("POST", "old/restart").await;
    assert_eq!(status, StatusCode::CONFLICT, "it would start over: {problem}");
    let log = |app: u64| double.folder.path().join(format!("checkpoints/apps/app-{app}/log"));
    let records = fs::read_dir(log(1)).expect("it is there").count();
    assert_eq!((records, log(2).join("0000000001").exists()), (1, false));
}

#[tokio::test]
async fn an_app_that_the_masters_have_lost_is_kept_under_the_name_of_its_folder() {
    const LOST: AppId = AppId(9);
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let take = async |app: &str, name: &str| {
        let path = format!("/api/v1/apps/{app}/savepoints");
        send(&router, "POST", &path, &json!({"name": name})).await
    };
    assert_eq!(take("app-9", "a").await.0, StatusCode::NOT_FOUND);
    let term = AppTerm(LOST.0 * TERMS_PER_APP);
    let record = EpochRecord { epoch: Epoch(7), term, ..EpochRecord::default() };
    double.write_record(LOST, &Record::Epoch(record));
    for (app, name) in [("app-9", "a"), ("9", "b")] {
        let (status, taken) = take(app, name).await;
        assert_eq!((status, &taken["epoch"]), (StatusCode::OK, &json!(7)), "{taken}");
        assert_eq!(taken["from"], format!("app-9/savepoints/{name}"));
        assert!(taken["note"].to_string().contains("it has the state of"), "{taken}");
    }
    // The masters grant lower terms than this app has had, so it cannot resume in its folder.
    let body = json!({"binary": "0".repeat(64)});
    let (status, problem) = send(&router, "POST", "/api/v1/apps/9/continue", &body).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("gear-node savepoint app-9 NAME"), "{problem}");
    // The state of an app that the masters know is kept under that app.
    double.write_log(RUNNING, Epoch(7));
    let (status, problem) = take("app-1", "a").await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("app 1 uses the state"), "{problem}");
}
