//! Tests every endpoint with every role, and the OpenAPI document.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::StatusCode;
use futures_util::StreamExt as _;
use tempfile::TempDir;
use tokio::time::timeout;
use tower::ServiceExt as _;

use super::super::routes::{openapi, router};
use super::double::{Double, api};
use super::request;
use crate::cluster::reference_tests::{assert_generated, codes, table};
use crate::cluster::security::{Access, ClusterKey, NodeToken, Role, TokenFile};

/// Every endpoint, and the lowest role that may use it; none if no token is needed.
const ENDPOINTS: &[(&str, &str, Option<Role>)] = &[
    ("GET", "/health", None),
    ("GET", "/ready", None),
    ("GET", "/metrics", Some(Role::Viewer)),
    ("GET", "/api/v1/version", None),
    ("GET", "/api/v1/openapi.json", None),
    ("GET", "/api/v1/whoami", Some(Role::Viewer)),
    ("GET", "/api/v1/cluster", Some(Role::Viewer)),
    ("GET", "/api/v1/nodes", Some(Role::Viewer)),
    ("GET", "/api/v1/nodes/{node}", Some(Role::Viewer)),
    ("GET", "/api/v1/nodes/{node}/processes", Some(Role::Viewer)),
    ("POST", "/api/v1/nodes/{node}/drain", Some(Role::Operator)),
    ("POST", "/api/v1/nodes/{node}/undrain", Some(Role::Operator)),
    ("POST", "/api/v1/nodes/{node}/readmit", Some(Role::Admin)),
    ("POST", "/api/v1/nodes/{node}/forget", Some(Role::Admin)),
    ("GET", "/api/v1/shunned", Some(Role::Viewer)),
    ("GET", "/api/v1/checkup", Some(Role::Viewer)),
    ("GET", "/api/v1/checkup/node", Some(Role::Viewer)),
    ("GET", "/api/v1/checkup/echo", Some(Role::Viewer)),
    ("GET", "/api/v1/workers", Some(Role::Viewer)),
    ("GET", "/api/v1/workers/{node}", Some(Role::Viewer)),
    ("GET", "/api/v1/voters", Some(Role::Viewer)),
    ("PUT", "/api/v1/voters", Some(Role::Admin)),
    ("GET", "/api/v1/apps", Some(Role::Viewer)),
    ("POST", "/api/v1/apps", Some(Role::Admin)),
    ("POST", "/api/v1/apply", Some(Role::Admin)),
    ("POST", "/api/v1/apps/{app}/continue", Some(Role::Admin)),
    ("GET", "/api/v1/apps/{app}", Some(Role::Viewer)),
    ("DELETE", "/api/v1/apps/{app}", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/live", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/view", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/history", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/metrics", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/executors", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/executors/{executor}", Some(Role::Viewer)),
    ("POST", "/api/v1/apps/{app}/executors/leave", Some(Role::Admin)),
    ("GET", "/api/v1/apps/{app}/dag", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/stalling", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/why", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/errors", Some(Role::Viewer)),
    ("POST", "/api/v1/apps/{app}/stop", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/restart", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/rollback", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/rollback/preview", Some(Role::Operator)),
    ("GET", "/api/v1/autoscaling", Some(Role::Viewer)),
    ("POST", "/api/v1/apps/{app}/hold", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/release", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/autoscale", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/autoscale/preview", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/scale", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/scale/preview", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/update", Some(Role::Admin)),
    ("POST", "/api/v1/apps/{app}/update/preview", Some(Role::Admin)),
    ("GET", "/api/v1/apps/{app}/versions", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/savepoints", Some(Role::Viewer)),
    ("POST", "/api/v1/apps/{app}/savepoints", Some(Role::Operator)),
    ("DELETE", "/api/v1/apps/{app}/savepoints/{name}", Some(Role::Operator)),
    ("DELETE", "/api/v1/apps/{app}/state", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/quarantine", Some(Role::Viewer)),
    ("GET", "/api/v1/apps/{app}/quarantine/records", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/output", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/state/{operator}", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/state/{operator}/all", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/quarantine/replay", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/quarantine/drop", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/quarantine/groups/{group}/replay", Some(Role::Operator)),
    ("POST", "/api/v1/apps/{app}/quarantine/groups/{group}/drop", Some(Role::Operator)),
    ("GET", "/api/v1/apps/{app}/logs", Some(Role::Operator)),
    ("GET", "/api/v1/activity", Some(Role::Viewer)),
    ("GET", "/api/v1/dates", Some(Role::Viewer)),
    ("GET", "/api/v1/incidents", Some(Role::Viewer)),
    ("GET", "/api/v1/metrics", Some(Role::Viewer)),
    ("GET", "/api/v1/checkpoints/probes/{probe}", Some(Role::Admin)),
    ("POST", "/api/v1/folders/probes/{probe}", Some(Role::Admin)),
    ("GET", "/api/v1/events", Some(Role::Viewer)),
    ("GET", "/api/v1/binaries/{sha256}", Some(Role::Admin)),
    ("PUT", "/api/v1/binaries/{sha256}", Some(Role::Admin)),
    ("POST", "/api/v1/binaries", Some(Role::Admin)),
    ("POST", "/api/v1/binaries/{sha256}/describe", Some(Role::Admin)),
];

#[test]
fn the_document_has_every_endpoint_and_no_other() {
    let document = serde_json::to_value(openapi()).expect("plain data");
    let paths = document["paths"].as_object().expect("it has paths");
    let documented = paths.iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().expect("a path has methods").keys();
        methods.map(move |method| (method.to_uppercase(), path.clone()))
    });
    let documented: BTreeSet<(String, String)> = documented.collect();
    let known = ENDPOINTS.iter().map(|(method, path, _)| ((*method).into(), (*path).into()));
    assert_eq!(documented, known.collect());
    assert!(document.pointer("/components/schemas/Problem").is_some());
    assert!(document.pointer("/components/securitySchemes/token").is_some());
    let mut ids = BTreeSet::new();
    for (path, methods) in paths {
        for (method, endpoint) in methods.as_object().expect("a path has methods") {
            assert!(endpoint["summary"].is_string() || endpoint["description"].is_string());
            // Generated clients name their methods after it.
            assert!(ids.insert(endpoint["operationId"].to_string()), "{method} {path}");
            for response in endpoint["responses"].as_object().expect("it answers").values() {
                assert!(response["description"].is_string(), "{method} {path}");
            }
        }
    }
}

#[test]
fn the_reference_page_has_the_endpoints_of_the_document() {
    let document = serde_json::to_value(openapi()).expect("plain data");
    let mut endpoints = ENDPOINTS.to_vec();
    endpoints.sort_by_key(|(method, path, _)| (*path, *method));
    let rows = endpoints.into_iter().map(|(method, path, role)| {
        let endpoint = &document["paths"][path][method.to_lowercase()];
        let parameters = endpoint["parameters"].as_array().into_iter().flatten();
        let query =
            parameters.filter(|it| it["in"] == "query").filter_map(|it| it["name"].as_str());
        let summary = endpoint["summary"].as_str().expect("it has one");
        [format!("`{method} {path}`"), codes(query), codes(role), summary.into()]
    });
    assert_generated("rest.md", "routes", &table(["Route", "Query", "Role", "What it does"], rows));
}

/// A broken reference would make the document unusable for programs.
#[test]
fn the_document_s_references_lead_somewhere() {
    let document = serde_json::to_value(openapi()).expect("plain data");
    let text = document.to_string();
    let references = text.split("\"$ref\":\"#").skip(1);
    let references: BTreeSet<&str> =
        references.map(|it| it.split('"').next().expect("it ends")).collect();
    assert!(references.len() > 20, "{references:?}");
    for reference in references {
        assert!(document.pointer(reference).is_some(), "{reference}");
    }
}

#[tokio::test]
async fn each_role_may_do_what_it_may_and_nothing_else() {
    let folder = TempDir::new().expect("there is a folder");
    let file = TokenFile::at(folder.path().join("tokens.json"));
    let node = NodeToken::of(&ClusterKey::new(*b"key"));
    let mut tokens = vec![(None, None)];
    for role in [Role::Viewer, Role::Operator, Role::Admin] {
        let token = file.create(&role.to_string(), role).expect("it is made");
        tokens.push((Some(role), Some(token)));
    }
    tokens.push((Some(Role::Node), Some(node.secret().to_owned())));
    for (method, path, least) in ENDPOINTS {
        let path = path
            .replace("{app}", "1")
            .replace("{node}", "1")
            .replace("{executor}", "1")
            .replace("{name}", "1")
            .replace("{group}", "1")
            .replace("{operator}", "count")
            .replace("{probe}", "1")
            .replace("{sha256}", &"0".repeat(64));
        for (role, token) in &tokens {
            // Each request gets a new simulated node, because some requests change it.
            let access = Access::new(Some(file.clone()), Some(&node), false);
            let access = access.expect("it can be read");
            let double = Arc::new(Double::new(1));
            let router = router(api(&double, access, None));
            let mut request = request(method, &path, Body::from("{}"));
            if let Some(token) = token {
                let value = format!("Bearer {token}").parse().expect("it is one");
                request.headers_mut().insert("authorization", value);
            }
            let status = router.oneshot(request).await.expect("it always answers").status();
            let expected = match (least, role) {
                (Some(_), None) => Some(StatusCode::UNAUTHORIZED),
                (Some(least), Some(role)) if role < least => Some(StatusCode::FORBIDDEN),
                _ => None,
            };
            match expected {
                Some(expected) => assert_eq!(status, expected, "{method} {path} as {role:?}"),
                None => {
                    let kept_out = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
                    assert!(!kept_out.contains(&status), "{method} {path} as {role:?}: {status}");
                }
            }
            if expected.is_some() {
                assert!(double.asked.lock().expect("not poisoned").is_empty(), "{method} {path}");
            }
        }
    }
}

#[tokio::test]
async fn a_viewer_sees_no_reason_of_a_failure_because_it_can_quote_a_record() {
    use futures_util::StreamExt as _;
    let folder = TempDir::new().expect("there is a folder");
    let file = TokenFile::at(folder.path().join("tokens.json"));
    for role in [Role::Viewer, Role::Operator] {
        let token = file.create(&role.to_string(), role).expect("it is made");
        let double = Arc::new(Double::new(1));
        let failed = gear_core::protocol::control::AppOutcome::Failed { reason: "s3cr3t".into() };
        double.apps.lock().expect("not poisoned")[0].outcome = Some(failed);
        let access = Access::new(Some(file.clone()), None, false).expect("it can be read");
        let router = router(api(&double, access, None));
        for path in ["apps", "apps/1", "apps/1/versions", "apps/1/errors", "events"] {
            let mut request = request("GET", &format!("/api/v1/{path}"), Body::empty());
            let value = format!("Bearer {token}").parse().expect("it is one");
            request.headers_mut().insert("authorization", value);
            let body = router.clone().oneshot(request).await.expect("it answers").into_body();
            // The apps are the third event.
            let last = body.into_data_stream().take(3).collect::<Vec<_>>().await.pop();
            let last = last.expect("it has a body").expect("it is whole");
            let says = if role == Role::Viewer { "only the role `operator`" } else { "s3cr3t" };
            let body = String::from_utf8_lossy(&last);
            assert!(body.contains(says), "{path} as {role}: {body}");
            assert_eq!(body.contains("s3cr3t"), role == Role::Operator, "{path}: {body}");
        }
    }
}

#[tokio::test]
async fn a_viewer_sees_the_names_of_options_and_not_their_values() {
    let folder = TempDir::new().expect("there is a folder");
    let file = TokenFile::at(folder.path().join("tokens.json"));
    let given = "--parallelism 2 --key s3cr3t --token=s3cr3t -ks3cr3t s3cr3t -- --s3cr3t";
    let masked = "--parallelism 2 --key *** --token=*** *** *** -- ***";
    for (role, expected) in [(Role::Viewer, masked), (Role::Operator, given)] {
        let token = file.create(&role.to_string(), role).expect("it is made");
        let double = Arc::new(Double::new(1));
        let arguments = given.split(' ').map(str::to_owned).collect();
        double.apps.lock().expect("not poisoned")[0].spec.arguments = arguments;
        let access = Access::new(Some(file.clone()), None, false).expect("it can be read");
        let router = router(api(&double, access, None));
        for path in ["/api/v1/apps/1", "/api/v1/apps/1/versions"] {
            let mut request = request("GET", path, Body::empty());
            let value = format!("Bearer {token}").parse().expect("it is one");
            request.headers_mut().insert("authorization", value);
            let body = router.clone().oneshot(request).await.expect("it answers").into_body();
            let body = axum::body::to_bytes(body, usize::MAX).await.expect("it is whole");
            let body = String::from_utf8_lossy(&body).replace(r#"",""#, " ");
            assert!(body.contains(expected), "{path} as {role}: {body}");
        }
    }
}

#[tokio::test]
async fn an_unknown_token_is_no_token_even_where_none_is_needed() {
    let double = Arc::new(Double::new(1));
    let router = router(api(&double, Access::everybody(), None));
    let mut request = request("GET", "/api/v1/apps", Body::empty());
    let value = "Bearer gear_1".parse().expect("it is one");
    request.headers_mut().insert("authorization", value);
    let response = router.oneshot(request).await.expect("it always answers");
    assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(response.headers()["www-authenticate"], "Bearer");
}

/// A page stays connected for hours.
#[tokio::test]
async fn a_token_that_is_revoked_gets_no_further_events() {
    const TIME_MAX: Duration = Duration::from_secs(30);
    let folder = TempDir::new().expect("there is a folder");
    let file = TokenFile::at(folder.path().join("tokens.json"));
    let token = file.create("anna", Role::Viewer).expect("it is made");
    let access = Access::new(Some(file.clone()), None, false).expect("it can be read");
    let double = Arc::new(Double::new(1));
    let router = router(api(&double, access, None));
    let mut request = request("GET", "/api/v1/events", Body::empty());
    let value = format!("Bearer {token}").parse().expect("it is one");
    request.headers_mut().insert("authorization", value);
    let response = router.oneshot(request).await.expect("it always answers");
    assert_eq!(response.status(), StatusCode::OK);
    let mut events = response.into_body().into_data_stream();
    assert!(events.next().await.is_some(), "the token is valid");

    assert!(file.revoke("anna").expect("it can be written"));
    let began = Instant::now();
    for number in 0.. {
        // The file gets another time of its last change, and the app another epoch.
        file.create(&format!("token-{number}"), Role::Viewer).expect("it is made");
        double.apps.lock().expect("not poisoned")[0].committed.0 += 1;
        if let Ok(None) = timeout(Duration::from_millis(200), events.next()).await {
            return;
        }
        assert!(began.elapsed() < TIME_MAX, "it still gets events");
    }
}
