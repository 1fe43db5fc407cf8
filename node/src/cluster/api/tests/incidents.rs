//! What has happened, and who did it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use axum::http::StatusCode;
use gear_core::id::{AppId, Epoch, ExecutorId, MasterTerm, NodeId};
use gear_core::protocol::control::{self, ProcessId, RemovalReason};
use gear_core::protocol::metrics::AppFigures;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::double::{Double, api, figures};
use super::{ask, get, open, request, router, send};
use crate::cluster::api::HOP_HEADER;
use crate::cluster::security::{Access, Role, TokenFile};

/// The texts of all incidents of one kind.
fn texts<'a>(of: &'a Value, kind: &str) -> Vec<&'a str> {
    let all = of["incidents"].as_array().expect("there is a list").iter();
    let chosen = all.filter(|it| it["kind"] == kind);
    chosen.map(|it| it["text"].as_str().expect("it is a text")).collect()
}

#[tokio::test]
async fn ends_roll_backs_and_actions_are_listed_by_app() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    double.recorder.take(&figures());
    double.recorder.take(&AppFigures { recoveries: 1, committed: Epoch(10), ..figures() });
    for (path, body) in [
        ("/api/v1/apps/words/savepoints", json!({"name": "before"})),
        ("/api/v1/apps/1/quarantine/replay", json!({})),
        ("/api/v1/apps/1/quarantine/drop", json!({})),
        ("/api/v1/nodes/1/drain", json!({})),
        // This only says what would change.
        ("/api/v1/apps/words/rollback/preview", json!({})),
        ("/api/v1/apps/words/stop", json!({})),
        ("/api/v1/apps/words/restart", json!({})),
    ] {
        if path.ends_with("/restart") {
            double.write_log(AppId(1), Epoch(9));
        }
        let (status, done) = send(&router, "POST", path, &body).await;
        assert_eq!(status, StatusCode::OK, "{path}: {done}");
    }
    // It has stopped already.
    let (status, _) = send(&router, "POST", "/api/v1/apps/1/stop", &json!({})).await;
    assert_eq!(status, StatusCode::CONFLICT);
    let (_, all) = get(&router, "/api/v1/incidents").await;
    let mut actions = texts(&all, "action");
    actions.sort_unstable();
    let expected = [
        "3 quarantined records were replayed",
        "4 quarantined records were deleted",
        "`words` was started as app 3",
        "app 1 is stopping after one last epoch",
        "node 127.0.0.1:7400 is draining",
        "the savepoint `before` was taken",
    ];
    assert_eq!(actions, expected);
    let (_, of_app) = get(&router, "/api/v1/incidents?app=1").await;
    assert_eq!(texts(&of_app, "action").len(), 4, "{of_app}");
    assert_eq!(texts(&of_app, "roll_back"), ["tasks were rolled back to epoch 10"]);
    assert_eq!(texts(&of_app, "exit"), ["it was killed"]);
    let exit = of_app["incidents"].as_array().and_then(|all| all.last()).expect("there are some");
    assert_eq!((&exit["process"], &exit["at"]), (&json!("executor 7"), &json!(5.0)), "{exit}");
    let (_, of_other) = get(&router, "/api/v1/incidents?app=old").await;
    assert_eq!(of_other, json!({"incidents": [], "missing": []}));
}

#[tokio::test]
async fn the_leader_says_why_a_node_gets_no_work_and_why_a_process_has_ended() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let end = async |executor, removal| {
        let process =
            ProcessId { app: AppId(1), role: control::Role::Executor(ExecutorId(executor)) };
        double.health.lock().expect("not poisoned").removed = vec![(process, removal)];
        let exit = get(&router, "/api/v1/incidents").await.1["incidents"][0].take();
        json!([exit["text"], exit["planned"]])
    };
    let moved = || RemovalReason::Moved(NodeId(1));
    let text = "its work has moved to node 127.0.0.1:7400; it was killed";
    assert_eq!(end(7, moved()).await, json!([text, true]));
    assert_eq!(end(8, moved()).await, json!(["it was killed", false]));
    let lost = RemovalReason::Lost("its app master has given it up".into());
    assert_eq!(end(7, lost).await, json!(["it was killed", false]), "its own reason says more");
    double.health.lock().expect("not poisoned").shunned.insert(NodeId(3), "no store".into());
    let (_, shunned) = get(&router, "/api/v1/shunned").await;
    assert_eq!(shunned, json!([{"node": "3", "reason": "no store"}]));
}

#[tokio::test]
async fn each_change_of_the_leader_is_listed_once() {
    let double = Arc::new(Double::new(1));
    for (term, at) in [(3, 70), (3, 75), (5, 80)] {
        double.led.note(MasterTerm(term), SystemTime::UNIX_EPOCH + Duration::from_secs(at));
    }
    let router = open(&double);
    let (_, all) = get(&router, "/api/v1/incidents").await;
    let led = [5, 3].map(|term| format!("its master became the leader in term {term}"));
    assert_eq!(texts(&all, "leader"), led, "{all}");
    let (_, of_app) = get(&router, "/api/v1/incidents?app=1").await;
    assert_eq!(texts(&of_app, "leader").len(), 0, "{of_app}");
}

#[tokio::test]
async fn a_change_that_is_called_off_starts_nothing() {
    let double = Arc::new(Double::new(1));
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        let mut next = apps[0].clone();
        (next.app, next.app_master) = (AppId(3), None);
        apps.push(next);
    }
    let router = open(&double);
    let (status, done) = send(&router, "POST", "/api/v1/apps/words/rollback", &json!({})).await;
    assert_eq!((status, &done["app"]), (StatusCode::OK, &json!(1)), "{done}");
    let (_, all) = get(&router, "/api/v1/incidents").await;
    let text = "a change of `words` was called off, and app 1 runs on";
    assert_eq!(texts(&all, "action"), [text]);
    // Who has called it off has not submitted the old version.
    assert_eq!(get(&router, "/api/v1/dates").await.1, json!([]));
}

/// If the first answer was lost, the new app has the name when the client repeats its request.
#[tokio::test]
async fn a_repeated_request_says_again_that_the_app_was_started() {
    let double = Arc::new(Double::new(1));
    double.apps.lock().expect("not poisoned")[0].app = AppId(3);
    let router = open(&double);
    let (status, done) = send(&router, "POST", "/api/v1/apps/words/restart", &json!({})).await;
    assert_eq!((status, &done["app"]), (StatusCode::OK, &json!(3)), "{done}");
    let (_, all) = get(&router, "/api/v1/incidents?app=3").await;
    assert_eq!(texts(&all, "action"), ["`words` was started as app 3"]);
}

#[tokio::test]
async fn an_action_has_the_name_of_the_token() {
    let folder = TempDir::new().expect("there is a folder");
    let file = TokenFile::at(folder.path().join("tokens.json"));
    let token = file.create("anna", Role::Operator).expect("it is made");
    let access = Access::new(Some(file), None, false).expect("it can be read");
    let router = router(api(&Arc::new(Double::new(1)), access, None));
    for (method, path) in [("DELETE", "/api/v1/apps/words"), ("GET", "/api/v1/incidents")] {
        let mut request = request(method, path, Body::empty());
        let value = format!("Bearer {token}").parse().expect("it is one");
        request.headers_mut().insert("authorization", value);
        // Only if a node sends this header, another node has noted the request.
        request.headers_mut().insert(HOP_HEADER, "1".parse().expect("it is one"));
        let (status, answer) = ask(&router, request).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        if method == "GET" {
            let killed = &answer["incidents"][0];
            assert_eq!((&killed["by"], &killed["app"]), (&json!("anna"), &json!(1)), "{answer}");
            assert_eq!(killed["text"], "app 1 is being killed");
        }
    }
}
