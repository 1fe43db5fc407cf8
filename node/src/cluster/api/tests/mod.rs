//! Tests of the endpoints, without sockets where possible.

mod activity;
pub(crate) mod answering;
pub(crate) mod double;
mod forwarding;
mod incidents;
mod jobs;
mod quarantine;
mod roles;
mod savepoints;
mod sockets;
mod ui;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use futures_util::StreamExt as _;
use gear_core::cluster::host::process::Answer;
use gear_core::dataplane::checkpoint::record::{Fence, Identity, Record};
use gear_core::id::{AppId, AppTerm, Epoch, NodeId};
use gear_core::protocol::control::{AppOutcome, ClientRequest as AskOperator, DesiredState, Reply};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::routes::router;
use crate::cluster::api::KnownNode;
use crate::cluster::security::Access;
use double::{Double, FINISHED, RUNNING, TOO_LATE, api};

fn open(double: &Arc<Double>) -> Router {
    router(api(double, Access::everybody(), None))
}

async fn ask(router: &Router, request: Request<Body>) -> (StatusCode, Value) {
    let response = router.clone().oneshot(request).await.expect("it always answers");
    let status = response.status();
    let bytes = axum::body::to_bytes(response.into_body(), 1 << 24).await.expect("it ends");
    let text = String::from_utf8_lossy(&bytes).into_owned();
    (status, serde_json::from_slice(&bytes).unwrap_or(Value::String(text)))
}

fn request(method: &str, path: &str, body: impl Into<Body>) -> Request<Body> {
    let request = Request::builder().method(method).uri(path);
    request.header("content-type", "application/json").body(body.into()).expect("it is one")
}

async fn get(router: &Router, path: &str) -> (StatusCode, Value) {
    ask(router, request("GET", path, Body::empty())).await
}

async fn send(router: &Router, method: &str, path: &str, body: &Value) -> (StatusCode, Value) {
    ask(router, request(method, path, body.to_string())).await
}

#[tokio::test]
async fn an_app_is_found_by_number_and_by_name() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    for name in ["1", "words"] {
        let (status, app) = get(&router, &format!("/api/v1/apps/{name}")).await;
        assert_eq!(status, StatusCode::OK, "{app}");
        assert_eq!(app["summary"]["state"], "running");
        assert_eq!(app["live"]["records"], 1_000);
        assert_eq!(app["live"]["tasks"][0]["records_in"], 7);
        assert_eq!(app["processes"][0]["term"], 2);
    }
    let (status, problem) = get(&router, "/api/v1/apps/unknown").await;
    assert_eq!((status, &problem["code"]), (StatusCode::NOT_FOUND, &json!("not_found")));
    assert!(problem["detail"].as_str().is_some_and(|it| it.contains("gear-node apps")));
    let (_, app) = get(&router, "/api/v1/apps/2").await;
    assert_eq!(app["live"], Value::Null);
    assert!(app["live_missing"].as_str().is_some_and(|it| it.contains("ended")), "{app}");
}

#[tokio::test]
async fn everything_that_looks_on_answers() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    for (path, pointer, expected) in [
        ("/api/v1/cluster", "/cluster", json!("00000000000000c1")),
        ("/api/v1/cluster", "/capacity/slots", json!(4)),
        ("/api/v1/nodes", "/0/leads", json!(true)),
        ("/api/v1/nodes", "/0/certificate_expires_at", json!(1_900_000_000)),
        ("/api/v1/nodes/127.0.0.1:7400", "/node", json!("1")),
        ("/api/v1/workers/1", "/labels/zone", json!("a")),
        ("/api/v1/voters", "/voters/0/leads", json!(true)),
        ("/api/v1/apps", "/1/state", json!("finished")),
        ("/api/v1/apps/1/executors", "/0/tasks/0/processor", json!("lines")),
        ("/api/v1/apps/1/executors/1", "/process/state", json!("running")),
        ("/api/v1/apps/1/stalling", "/0/task", json!("p0[0]")),
        ("/api/v1/apps/1/errors", "/failures", json!([])),
        ("/api/v1/apps/1/savepoints", "", json!([])),
        ("/api/v1/apps/1/quarantine", "/records", json!(0)),
        ("/api/v1/apps/1/logs?bytes=5", "/logs/0/text", json!("hello")),
        ("/api/v1/metrics?name=gear_app_committed_epoch", "/0/samples/0/value", json!(9.0)),
        ("/api/v1/metrics?name=gear_app_state", "/0/samples/0/labels/name", json!("words")),
        ("/api/v1/whoami", "/role", json!("admin")),
        ("/ready", "/ready", json!(true)),
        ("/health", "/version", json!(*crate::cluster::version::VERSION)),
    ] {
        let (status, value) = get(&router, path).await;
        assert_eq!(status, StatusCode::OK, "{path}: {value}");
        assert_eq!(value.pointer(pointer), Some(&expected), "{path}: {value}");
    }
    let (status, text) = get(&router, "/metrics").await;
    assert_eq!(status, StatusCode::OK);
    assert!(text.as_str().is_some_and(|it| it.contains("gear_master_term 3")), "{text}");
    for missing in
        ["/api/v1/apps/1/executors/7", "/api/v1/nodes/7", "/api/v1/workers/7", "/api/v1/moon"]
    {
        assert_eq!(get(&router, missing).await.0, StatusCode::NOT_FOUND, "{missing}");
    }
    let (status, problem) = send(&router, "PATCH", "/api/v1/apps", &json!({})).await;
    assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED, "{problem}");
    assert_eq!(problem["code"], "no_such_method");
}

#[tokio::test]
async fn an_answer_that_may_be_out_of_date_says_so_in_a_header() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    for is_stale in [true, false] {
        double.is_stale.store(is_stale, std::sync::atomic::Ordering::Relaxed);
        for list in ["apps", "apps/1", "cluster", "nodes", "voters", "workers"] {
            let asked = request("GET", &format!("/api/v1/{list}"), Body::empty());
            let response = router.clone().oneshot(asked).await.expect("it always answers");
            assert_eq!(response.headers().contains_key("x-gear-stale"), is_stale, "{list}");
        }
    }
}

#[tokio::test]
async fn a_node_is_ready_when_the_leader_can_give_it_work() {
    // The masters know only the worker of node 1.
    let (status, ready) = get(&open(&Arc::new(Double::new(2))), "/ready").await;
    assert_eq!((status, &ready["ready"]), (StatusCode::SERVICE_UNAVAILABLE, &json!(false)));
    assert!(ready["reason"].as_str().is_some_and(|it| it.contains("worker")), "{ready}");
    let double = Arc::new(Double::new(1));
    let waits = "the cluster is not formed yet: 1 of 3 masters are running";
    *double.waits.lock().expect("not poisoned") = waits.into();
    let (status, ready) = get(&open(&double), "/ready").await;
    assert_eq!((status, &ready["reason"]), (StatusCode::SERVICE_UNAVAILABLE, &json!(waits)));
}

#[tokio::test]
async fn what_is_wanted_reaches_the_masters() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let stop = send(&router, "POST", "/api/v1/apps/words/stop", &json!({})).await;
    assert_eq!(stop.0, StatusCode::OK, "{}", stop.1);
    let again = send(&router, "POST", "/api/v1/apps/words/stop", &json!({})).await;
    assert_eq!(again.0, StatusCode::CONFLICT, "it has stopped: {}", again.1);
    let (status, problem) = send(&router, "POST", "/api/v1/apps/1/restart", &json!({})).await;
    assert_eq!(status, StatusCode::CONFLICT, "it would start over: {problem}");
    assert!(problem["detail"].to_string().contains("`apps/app-1`"), "{problem}");
    double.write_log(RUNNING, Epoch(9));
    let (status, new) = send(&router, "POST", "/api/v1/apps/1/restart", &json!({})).await;
    assert_eq!((status, &new["app"]), (StatusCode::OK, &json!(3)));
    send(&router, "POST", "/api/v1/nodes/1/drain", &json!({})).await;
    send(&router, "POST", "/api/v1/nodes/1/undrain", &json!({})).await;
    let voters = json!({"voters": [{"node": "1", "address": ""}, {"node": "9", "address": "a:1"}]});
    let (status, done) = send(&router, "PUT", "/api/v1/voters", &voters).await;
    assert_eq!(status, StatusCode::OK, "{done}");
    let asked = double.asked.lock().expect("not poisoned");
    let asked: Vec<_> = asked.iter().map(|(_, request)| request.clone()).collect();
    let app = RUNNING;
    assert_eq!(asked[0], AskOperator::Wish { app, wish: DesiredState::Stop });
    assert_eq!(asked[1], AskOperator::Restart { app });
    let node = NodeId(1);
    assert_eq!(asked[2], AskOperator::Drain { node, drains: true });
    assert_eq!(asked[3], AskOperator::Drain { node, drains: false });
    assert!(matches!(&asked[4], AskOperator::Voters { voters } if voters.len() == 2), "{asked:?}");
}

#[tokio::test]
async fn a_silent_node_can_be_forgotten_and_gossip_does_not_bring_it_back() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let forget = |node: u64| format!("/api/v1/nodes/{node}/forget");
    let (status, problem) = send(&router, "POST", &forget(1), &json!({})).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("still answers"), "{problem}");
    {
        // Gossip names a node for up to an hour after its last message.
        let mut nodes = double.nodes.lock().expect("not poisoned");
        nodes[0].suspected = true;
        let gone = KnownNode { node: NodeId(9), ..nodes[0].clone() };
        nodes.push(gone);
    }
    let (_, nodes) = ask(&router, request("GET", "/api/v1/nodes", Body::empty())).await;
    let listed: Vec<_> = nodes.as_array().into_iter().flatten().map(|it| &it["node"]).collect();
    assert_eq!(listed, [&json!("1")], "the masters do not know node 9");
    assert_eq!(send(&router, "POST", &forget(9), &json!({})).await.0, StatusCode::NOT_FOUND);
    let (status, done) = send(&router, "POST", &forget(1), &json!({})).await;
    assert_eq!(status, StatusCode::OK, "{done}");
    let asked = double.asked.lock().expect("not poisoned");
    assert!(matches!(&asked[..], [(_, AskOperator::Forget { node: NodeId(1) })]), "{asked:?}");
}

#[tokio::test]
async fn a_refusal_says_why_and_is_told_from_a_missing_leader() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    for (answer, status, code) in [
        (
            Answer::Reply(Reply::Refused { reason: "no, since".into() }),
            StatusCode::CONFLICT,
            "refused",
        ),
        (
            Answer::Reply(Reply::NotLeader { leader: None }),
            StatusCode::SERVICE_UNAVAILABLE,
            "no_leader",
        ),
        (
            Answer::Refused { reason: "there is no leader".into() },
            StatusCode::SERVICE_UNAVAILABLE,
            "no_leader",
        ),
    ] {
        *double.refuses.lock().expect("not poisoned") = Some(answer);
        let (got, problem) = send(&router, "POST", "/api/v1/nodes/1/drain", &json!({})).await;
        assert_eq!((got, &problem["code"]), (status, &json!(code)), "{problem}");
    }
}

#[tokio::test]
async fn a_savepoint_is_taken_and_listed() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let path = "/api/v1/apps/words/savepoints";
    let (status, taken) = send(&router, "POST", path, &json!({"name": "before"})).await;
    assert_eq!((status, &taken["epoch"]), (StatusCode::OK, &json!(10)), "{taken}");
    let folder = double.folder.path().join("checkpoints/apps/app-1/savepoints/before");
    std::fs::create_dir_all(&folder).expect("it is ours");
    std::fs::write(folder.join("1"), "12345").expect("it is ours");
    let (_, list) = get(&router, path).await;
    assert_eq!(list[0]["name"], "before");
    assert_eq!((&list[0]["objects"], &list[0]["bytes"]), (&json!(1), &json!(5)));
    assert_eq!(list[0]["from"], taken["from"]);
    assert_eq!(list[0]["complete"], false, "an interrupted copy has no record");
    std::fs::write(folder.join("record"), "").expect("it is ours");
    assert_eq!(get(&router, path).await.1[0]["complete"], true);
    let (status, _) = send(&router, "POST", path, &json!({"name": "../x"})).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn the_last_epoch_of_an_app_that_has_ended_is_kept_and_found_by_its_name() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let submit = async |from: &str| {
        let body = json!({"binary": "0".repeat(64), "from": from});
        send(&router, "POST", "/api/v1/apps", &body).await
    };
    let (status, problem) = submit("last").await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(
        problem["detail"].to_string().contains("no savepoint `last`, and no other"),
        "{problem}"
    );
    let path = "/api/v1/apps/old/savepoints";
    let (status, problem) = send(&router, "POST", path, &json!({"name": "last"})).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("committed no epoch"), "{problem}");
    double.write_log(FINISHED, Epoch(7));
    let (status, taken) = send(&router, "POST", path, &json!({"name": "last"})).await;
    assert_eq!((status, &taken["epoch"]), (StatusCode::OK, &json!(7)), "{taken}");
    let (_, problem) = submit("lost").await;
    let folder = taken["from"].as_str().expect("it is text");
    assert!(problem["detail"].to_string().contains(&format!("there are {folder}")), "{problem}");
    // The savepoint is found, and the binary is not.
    for from in ["last", folder] {
        assert_eq!(submit(from).await.0, StatusCode::NOT_FOUND);
    }
}

#[tokio::test]
async fn a_savepoint_of_an_app_that_ends_meanwhile_is_of_its_last_epoch() {
    let double = Arc::new(Double::new(1));
    double.write_log(RUNNING, Epoch(12));
    let path = "/api/v1/apps/words/savepoints";
    let (status, taken) = send(&open(&double), "POST", path, &json!({"name": TOO_LATE})).await;
    assert_eq!((status, &taken["epoch"]), (StatusCode::OK, &json!(12)), "{taken}");
}

#[tokio::test]
async fn a_name_does_not_mean_a_version_that_was_given_up_before_it_began() {
    let double = Arc::new(Double::new(1));
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        let mut given_up = apps[0].clone();
        (given_up.app, given_up.term) = (AppId(3), AppTerm(0));
        given_up.outcome = Some(AppOutcome::Failed { reason: "a panic".into() });
        apps[0].outcome = Some(AppOutcome::Stopped);
        apps.push(given_up);
    }
    let (_, app) = get(&open(&double), "/api/v1/apps/words").await;
    assert_eq!(app["summary"]["app"], 1, "{app}");
}

#[tokio::test]
async fn a_savepoint_of_a_killed_app_says_that_output_may_be_hidden() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    double.write_log(FINISHED, Epoch(7));
    double.apps.lock().expect("not poisoned")[1].outcome = Some(AppOutcome::Killed);
    let path = "/api/v1/apps/old/savepoints";
    let (status, taken) = send(&router, "POST", path, &json!({"name": "last"})).await;
    assert_eq!(status, StatusCode::OK, "{taken}");
    let note = taken["note"].as_str().unwrap_or_default();
    assert!(note.contains("app 2 was killed") && note.contains("restart 2"), "{taken}");
}

#[tokio::test]
async fn only_an_app_that_has_ended_is_continued_by_another() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let submit = async |app: &str| {
        let body = json!({"binary": "0".repeat(64)});
        send(&router, "POST", &format!("/api/v1/apps/{app}/continue"), &body).await
    };
    let (status, problem) = submit("words").await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["detail"].to_string().contains("`gear-node stop 1` first"), "{problem}");
    let (_, problem) = submit("7").await;
    assert!(problem["detail"].to_string().contains("there is no app `7`"), "{problem}");
    // The masters have forgotten this one, and it had not committed an epoch.
    let (term, identity) = (AppTerm(1), Identity::default());
    double.write_record(AppId(7), &Record::Fence(Fence { term, incarnation: 1, identity }));
    let (_, problem) = submit("7").await;
    assert!(problem["detail"].to_string().contains("there is no app `7`"), "{problem}");
    for (app, folder) in [("old", FINISHED), ("7", AppId(7))] {
        double.write_log(folder, Epoch(9));
        // The app is accepted, and the binary is not there.
        let (status, problem) = submit(app).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{problem}");
        assert!(problem["detail"].to_string().contains("binary"), "{problem}");
    }
}

#[tokio::test]
async fn garbage_is_answered_by_a_problem_and_changes_nothing() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let digest = "0".repeat(64);
    let binary = format!("/api/v1/binaries/{digest}");
    for (method, path) in [
        ("POST", "/api/v1/apps"),
        ("PUT", "/api/v1/voters"),
        ("POST", "/api/v1/apps/1/savepoints"),
        ("PUT", binary.as_str()),
        ("PUT", "/api/v1/binaries/..%2f..%2fetc"),
    ] {
        let deep = "[".repeat(100_000);
        for body in [
            "",
            "{}",
            "null",
            "[]",
            "{\"voters\": 3}",
            "\u{0}\u{1}",
            "{\"name\": \"a/b\"}",
            "{\"unknown\": 1}",
            &deep,
        ] {
            let (status, problem) = ask(&router, request(method, path, body.to_owned())).await;
            assert!(status.is_client_error(), "{method} {path} {body}: {status} {problem}");
            let detail = problem["detail"].as_str().unwrap_or_default();
            assert!(!detail.is_empty(), "{method} {path} {body}: {problem}");
        }
    }
    let large = format!("{{\"name\": \"{}\"}}", "x".repeat(super::BODY_BYTES_MAX));
    let (status, problem) = ask(&router, request("POST", "/api/v1/apps/1/savepoints", large)).await;
    assert_eq!((status, &problem["code"]), (StatusCode::PAYLOAD_TOO_LARGE, &json!("too_large")));
    assert!(double.asked.lock().expect("not poisoned").is_empty());
    let left = std::fs::read_dir(double.folder.path().join("binaries")).expect("it is ours");
    assert_eq!(left.count(), 0);
}

#[tokio::test]
async fn what_is_given_again_is_counted_and_what_stays_has_a_reason() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let path = "/api/v1/apps/1/quarantine/replay";
    let (status, replayed) = send(&router, "POST", path, &json!({})).await;
    assert_eq!(status, StatusCode::OK, "{replayed}");
    let reasons = json!({"they were too long to be kept whole": 1});
    let expected = json!({"replayed": 3, "refused": 0, "kept": 1, "reasons": reasons, "epoch": 10,
        "late": 0,
        "cut": false});
    assert_eq!(replayed, expected);
}

#[tokio::test]
async fn events_begin_with_everything() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let request = request("GET", "/api/v1/events", Body::empty());
    let response = router.oneshot(request).await.expect("it always answers");
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    assert_eq!(response.headers()["x-accel-buffering"], "no", "nginx would collect them");
    let mut chunks = response.into_body().into_data_stream();
    let mut text = String::new();
    while text.matches("data:").count() < 3 {
        let chunk = chunks.next().await.expect("it goes on").expect("it is whole");
        text.push_str(&String::from_utf8_lossy(&chunk));
    }
    for part in ["{\"cluster\":", "{\"nodes\":", "{\"apps\":"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[tokio::test]
async fn a_page_of_another_origin_is_kept_out() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let mut foreign = request("DELETE", "/api/v1/apps/1", Body::empty());
    foreign.headers_mut().insert("origin", "http://evil.example".parse().expect("it is one"));
    let (status, problem) = ask(&router, foreign).await;
    assert_eq!((status, &problem["code"]), (StatusCode::FORBIDDEN, &json!("foreign_origin")));
    assert!(double.asked.lock().expect("not poisoned").is_empty());
}

/// A browser sends a page's requests to the address that its name has at that moment, and takes
/// both headers from the name.
#[tokio::test]
async fn a_page_whose_name_was_pointed_to_this_machine_is_kept_out() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let digest = "0".repeat(64);
    let sent = |method: &str, path: &str, host: &str| {
        let mut request = request(method, path, "{}");
        let headers = request.headers_mut();
        headers.insert("host", host.parse().expect("it is one"));
        headers.insert("origin", format!("http://{host}").parse().expect("it is one"));
        request
    };
    let binary = format!("/api/v1/binaries/{digest}");
    for (method, path) in
        [("POST", "/api/v1/apps"), ("PUT", &binary), ("GET", "/api/v1/apps"), ("GET", "/metrics")]
    {
        for host in ["evil.example", "evil.example:7480"] {
            let (status, problem) = ask(&router, sent(method, path, host)).await;
            let expected = (StatusCode::MISDIRECTED_REQUEST, &json!("unknown_host"));
            assert_eq!((status, &problem["code"]), expected, "{method} {path}: {problem}");
            let detail = problem["detail"].as_str().unwrap_or_default();
            assert!(detail.contains(&format!("--http-origin http://{host}")), "{detail}");
        }
    }
    assert!(double.asked.lock().expect("not poisoned").is_empty());
    for host in ["127.0.0.1:7480", "[::1]:7480", "localhost:7480", "10.1.2.3:7480"] {
        for path in ["/api/v1/apps", "/metrics", "/health", "/ready"] {
            assert_eq!(ask(&router, sent("GET", path, host)).await.0, StatusCode::OK, "{host}");
        }
    }
    // A load balancer may check a node by its name.
    for path in ["/health", "/ready"] {
        assert_eq!(ask(&router, sent("GET", path, "gear.example")).await.0, StatusCode::OK);
    }
}

/// A page of another owner cannot know a token.
#[tokio::test]
async fn with_a_token_a_node_is_reached_by_any_name() {
    let double = Arc::new(Double::new(1));
    let key = crate::cluster::security::ClusterKey::new(*b"key");
    let node = crate::cluster::security::NodeToken::of(&key);
    let access = Access::new(None, Some(&node), true).expect("there is no file");
    let router = router(api(&double, access, None));
    let mut named = request("GET", "/api/v1/apps", Body::empty());
    named.headers_mut().insert("host", "gear.example".parse().expect("it is one"));
    let token = format!("Bearer {}", node.secret()).parse().expect("it is one");
    named.headers_mut().insert("authorization", token);
    assert_eq!(ask(&router, named).await.0, StatusCode::OK);
}

#[tokio::test]
async fn a_binary_that_is_none_of_this_machine_is_refused() {
    use sha2::Digest as _;

    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let name = crate::cluster::security::hex(&sha2::Sha256::digest(b"no program"));
    let path = format!("/api/v1/binaries/{name}");
    let (status, problem) = ask(&router, request("PUT", &path, "no program")).await;
    assert_eq!(
        (status, &problem["code"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("bad_binary"))
    );
    assert_eq!(get(&router, &path).await.0, StatusCode::NOT_FOUND);
    let submit = json!({"binary": name});
    let (status, problem) = send(&router, "POST", "/api/v1/apps", &submit).await;
    assert_eq!(status, StatusCode::NOT_FOUND, "{problem}");
}

/// `/bin/true` is a program for this machine, but not a job.
#[tokio::test]
async fn a_binary_is_kept_served_and_asked_for_its_job() {
    let double = Arc::new(Double::new(1));
    let router = open(&double);
    let binary = std::fs::read("/bin/true").expect("every Linux has it");
    let name = super::Digest::of_file(std::path::Path::new("/bin/true")).expect("it is there");
    let path = format!("/api/v1/binaries/{name}");
    for _ in 0..2 {
        let (status, done) = ask(&router, request("PUT", &path, binary.clone())).await;
        assert_eq!(status, StatusCode::OK, "{done}");
    }
    let response = router.clone().oneshot(request("GET", &path, Body::empty())).await;
    let body = response.expect("it always answers").into_body();
    let bytes = axum::body::to_bytes(body, 1 << 24).await.expect("it ends");
    assert!(bytes == binary, "it came back changed");
    let submit = json!({"binary": name.to_string(), "arguments": ["x"]});
    let (status, problem) = send(&router, "POST", "/api/v1/apps", &submit).await;
    assert_eq!((status, &problem["code"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!("bad_job")));
    assert!(double.asked.lock().expect("not poisoned").is_empty());
}
