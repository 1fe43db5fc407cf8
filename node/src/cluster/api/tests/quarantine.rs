//! Quarantined records are listed, read and deleted.

use std::path::PathBuf;
use std::sync::Arc;

use axum::http::StatusCode;
use gear_core::dataplane::checkpoint::QuarantineIndex;
use gear_core::dataplane::checkpoint::record::{EpochRecord, Record, TaskKey, object_name};
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::task::encode_quarantine;
use gear_core::id::{AppId, AppTerm, Epoch, LogNumber, NodeId};
use gear_core::protocol::control::{AppOutcome, AppStatus};
use gear_core::protocol::message::{ObjectRef, TaskSnapshot};
use gear_core::time::EventTime;
use serde_json::{Value, json};

use super::double::{Double, RUNNING, api, known_job, running};
use super::{get, open, router, send};
use crate::cluster::security::Access;

/// Quarantines records like a task does, and returns the name of their object.
fn put_aside(double: &Double, epoch: u64, records: usize) -> String {
    let entry = Quarantined {
        operator: "parse".into(),
        partition: "in.txt".into(),
        at: EventTime::MIN,
        record: "str".into(),
        bytes: b"x".to_vec(),
        error: "it is not a number".into(),
        ..Quarantined::default()
    };
    let name = format!("quarantine/parse-0/t1-a1-e{epoch:010}");
    let path = folder(double).join(&name);
    std::fs::create_dir_all(path.parent().expect("it is in one")).expect("it is ours");
    std::fs::write(path, encode_quarantine(&vec![entry; records])).expect("it is ours");
    name
}

fn folder(double: &Double) -> PathBuf {
    double.folder.path().join("checkpoints/apps/app-1")
}

/// Commits an epoch that names an object.
fn commit(double: &Double, epoch: u64, name: &str) {
    let object = ObjectRef { name: name.into(), len: 0, crc: 0 };
    let snapshot = TaskSnapshot { quarantine: vec![object], ..TaskSnapshot::default() };
    let key = TaskKey { uid: "parse".into(), index: 0, parallelism: 1 };
    let mut aside = QuarantineIndex::default();
    aside.put(name);
    let record = Record::Epoch(EpochRecord {
        aside,
        term: AppTerm(1),
        epoch: Epoch(epoch),
        tasks: [(key, snapshot)].into(),
        ..EpochRecord::default()
    });
    let path = folder(double).join(object_name(LogNumber(epoch)));
    std::fs::create_dir_all(path.parent().expect("it is in one")).expect("it is ours");
    std::fs::write(path, record.encode()).expect("it is ours");
}

#[tokio::test]
async fn what_an_epoch_says_is_listed_and_of_an_ended_app_forgotten() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let path = "/api/v1/apps/1/quarantine";
    let (old, last, open) =
        (put_aside(&double, 3, 2), put_aside(&double, 9, 1), put_aside(&double, 10, 4));
    commit(&double, 9, &last);
    let (_, summary) = get(&router, path).await;
    assert_eq!(summary["records"], 3, "epoch 10 has not committed: {summary}");
    let id = summary.pointer("/groups/0/id").and_then(Value::as_str).expect("it has an id");
    let group = json!({"id": id, "operator": "parse", "error": "it is not a number", "records": 3});
    assert_eq!(summary["groups"], json!([group]));
    for (query, expected) in
        [("", 3), ("?limit=2", 2), ("?operator=parse&limit=3", 3), ("?operator=other", 0)]
    {
        let (_, records) = get(&router, &format!("{path}/records{query}")).await;
        let lines = records.as_str().map(|text| text.lines().count());
        assert_eq!(lines, Some(expected), "{query}: {records}");
    }
    let drop = format!("{path}/drop");
    // While an app runs, its app master deletes the records with an epoch.
    let (status, dropped) = send(&router, "POST", &drop, &json!({})).await;
    assert_eq!(status, StatusCode::OK, "{dropped}");
    assert_eq!(dropped, json!({"records": 4, "objects": 2, "cut": false}));
    let is_there = |name: &str| folder(&double).join(name).exists();
    assert!(is_there(&old) && is_there(&last) && is_there(&open));
    for app in double.apps.lock().expect("not poisoned").iter_mut() {
        if app.app == RUNNING {
            app.outcome = Some(AppOutcome::Stopped);
        }
    }
    let (_, dropped) = send(&router, "POST", &drop, &json!({})).await;
    assert_eq!(dropped, json!({"records": 3, "objects": 2, "cut": false}));
    assert!(!is_there(&old) && !is_there(&last), "they are deleted");
    assert!(is_there(&open), "what has not committed may be taken back");
    let (_, again) = send(&router, "POST", &drop, &json!({})).await;
    assert_eq!(again["records"], 0);
}

#[tokio::test]
async fn a_group_leaves_the_quarantine_of_a_running_app() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let binary = known_job(&api, &["--fast"]).to_bytes();
    double.apps.lock().expect("not poisoned")[0].spec.binary = binary;
    let router = router(api);
    let ask = async |app: u64, what: &str| {
        let path = format!("/api/v1/apps/{app}/quarantine/groups/{what}");
        send(&router, "POST", &path, &json!({})).await
    };
    let reasons = json!({"their task has ended": 2});
    let (status, replayed) = ask(1, "00ff/replay").await;
    assert_eq!(status, StatusCode::OK, "{replayed}");
    assert_eq!((&replayed["replayed"], &replayed["reasons"]), (&json!(3), &reasons));
    let (status, dropped) = ask(1, "00ff/drop").await;
    assert_eq!(status, StatusCode::OK, "{dropped}");
    assert_eq!((&dropped["records"], &dropped["reasons"]), (&json!(4), &reasons));
    let (status, problem) = ask(2, "00ff/drop").await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("delete all records"), "{problem}");
    assert_eq!(ask(1, "all/drop").await.0, StatusCode::NOT_FOUND, "it is not an id");
}

#[tokio::test]
async fn only_a_running_app_replays_and_others_say_what_to_do() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let ask = async |app: u64| {
        let path = format!("/api/v1/apps/{app}/quarantine/replay");
        let (status, problem) = send(&router, "POST", &path, &json!({})).await;
        (status, problem["detail"].to_string())
    };
    let (status, problem) = ask(2).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("`gear-node quarantine 2 --download FILE`"), "{problem}");
    double.apps.lock().expect("not poisoned")[0].outcome = Some(AppOutcome::Stopped);
    let (status, problem) = ask(1).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("`gear-node restart 1` first"), "{problem}");
    let next = AppStatus { app: AppId(3), ..running(NodeId(1)) };
    double.apps.lock().expect("not poisoned").push(next);
    let (status, problem) = ask(1).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem.contains("send the request to app 3"), "{problem}");
}

#[tokio::test]
async fn a_name_means_the_version_that_works_while_the_next_one_prepares() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let binary = known_job(&api, &["--fast"]).to_bytes();
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        apps[0].spec.binary = binary;
        apps.push(AppStatus { app: AppId(3), app_master: None, ..running(NodeId(1)) });
    }
    let router = router(api);
    let (name, empty) = (json!({"name": "before-update"}), json!({}));
    for (path, body) in [
        ("savepoints", &name),
        ("quarantine/replay", &empty),
        ("quarantine/drop", &empty),
        ("quarantine/groups/00ff/replay", &empty),
        ("quarantine/groups/00ff/drop", &empty),
    ] {
        let (status, done) =
            send(&router, "POST", &format!("/api/v1/apps/words/{path}"), body).await;
        assert_eq!(status, StatusCode::OK, "{path}: {done}");
    }
    let (status, problem) = send(&router, "POST", "/api/v1/apps/3/savepoints", &name).await;
    assert_eq!(status, StatusCode::CONFLICT, "it has not begun: {problem}");
}
