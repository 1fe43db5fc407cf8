//! Tests that the dashboard is served, and that its made answers are like those of the REST API.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use serde_json::Value;
use tower::ServiceExt as _;

use super::super::routes::{openapi, router};
use super::double::{Double, api};
use super::{open, request};
use crate::cluster::api::{Api, Peers, WebOrigins};
use crate::cluster::security::{Access, ClusterKey, NodeToken};

#[tokio::test]
async fn the_dashboard_is_served_with_a_strict_policy() {
    let router = open(&Arc::new(Double::new(1)));
    for (path, kind) in [
        ("/", "text/html; charset=utf-8"),
        ("/ui/main.js", "text/javascript; charset=utf-8"),
        ("/ui/base/view.js", "text/javascript; charset=utf-8"),
        ("/ui/style/base.css", "text/css; charset=utf-8"),
        ("/ui/icon.svg", "image/svg+xml"),
    ] {
        let ask = |known: Option<&str>| {
            let mut request = request("GET", path, Body::empty());
            if let Some(tag) = known {
                let tag = tag.parse().expect("it came from a header");
                request.headers_mut().insert("if-none-match", tag);
            }
            router.clone().oneshot(request)
        };
        let response = ask(None).await.expect("it always answers");
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        let headers = response.headers().clone();
        assert_eq!(headers["content-type"], kind, "{path}");
        assert_eq!(headers["x-content-type-options"], "nosniff");
        assert_eq!(headers["referrer-policy"], "no-referrer");
        let policy = headers["content-security-policy"].to_str().expect("it is text");
        assert!(policy.contains("default-src 'none'; script-src 'self'; "), "{policy}");
        assert!(!policy.contains("unsafe"), "{policy}");
        let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.expect("it ends");
        assert!(!body.is_empty(), "{path}");
        // A browser that has the file is told that it is still the same.
        let tag = headers["etag"].to_str().expect("it is text");
        let again = ask(Some(tag)).await.expect("it always answers");
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED, "{path}");
        let old = ask(Some("\"0\"")).await.expect("it always answers");
        assert_eq!(old.status(), StatusCode::OK, "{path}");
    }
    for missing in ["/ui/", "/ui/moon.js", "/ui/../Cargo.toml", "/ui/tests/server.js"] {
        let response = router.clone().oneshot(request("GET", missing, Body::empty())).await;
        let status = response.expect("it always answers").status();
        assert_eq!(status, StatusCode::NOT_FOUND, "{missing}");
    }
}

/// A foreign page could otherwise load the dashboard under its own name, and act through it.
#[tokio::test]
async fn the_dashboard_is_kept_from_unknown_names_where_no_token_is_needed() {
    let double = Arc::new(Double::new(1));
    let node = NodeToken::of(&ClusterKey::new(*b"key"));
    let closed = Access::new(None, Some(&node), false).expect("there is no file");
    for (access, host, expected) in [
        (Access::everybody(), "evil.example", StatusCode::MISDIRECTED_REQUEST),
        (Access::everybody(), "localhost:7480", StatusCode::OK),
        // People have no token yet when they open the page, which asks for one.
        (closed, "gear.example", StatusCode::OK),
    ] {
        let router = router(api(&double, access, None));
        for path in ["/", "/ui/main.js"] {
            let mut request = request("GET", path, Body::empty());
            request.headers_mut().insert("host", host.parse().expect("it is one"));
            let response = router.clone().oneshot(request).await.expect("it always answers");
            assert_eq!(response.status(), expected, "{host} {path}");
        }
    }
}

/// Elements of the dashboard in a page of another site read the answers of the node.
#[tokio::test]
async fn pages_of_named_origins_read_and_change_nothing() {
    let mut origins = WebOrigins::default();
    origins.add_origin("https://a.example").expect("it is one");
    let peers = Peers::new(None, None).expect("no file is read");
    let access = Access::everybody();
    let router = router(Api::with_origins(Arc::new(Double::new(1)), access, peers, origins));
    let ask = async |method: &str, path: &str, origin: &str| {
        let mut request = request(method, path, Body::empty());
        for (name, value) in [
            ("origin", origin),
            ("sec-fetch-site", "cross-site"),
            ("access-control-request-method", "GET"),
        ] {
            request.headers_mut().insert(name, value.parse().expect("it is one"));
        }
        let response = router.clone().oneshot(request).await.expect("it always answers");
        let allowed = response.headers().get("access-control-allow-origin");
        let allowed = allowed.map(|it| it.to_str().expect("it is text").to_owned());
        (response.status(), allowed)
    };
    let named = "https://a.example";
    for path in ["/ui/embed.js", "/api/v1/apps"] {
        let shared = Some(named.to_owned());
        assert_eq!(ask("GET", path, named).await, (StatusCode::OK, shared.clone()), "{path}");
        assert_eq!(ask("OPTIONS", path, named).await, (StatusCode::NO_CONTENT, shared), "{path}");
    }
    assert_eq!(ask("POST", "/api/v1/apps/1/stop", named).await.0, StatusCode::FORBIDDEN);
    let foreign = ask("GET", "/api/v1/apps", "https://b.example").await;
    assert_eq!(foreign, (StatusCode::FORBIDDEN, None));
}

/// The browser tests run with answers that are stored beside the pages. A field that the REST API
/// renames or removes must fail here, because those tests would not notice it.
#[test]
fn the_made_answers_of_the_browser_tests_have_the_fields_of_the_api() {
    let document = serde_json::to_value(openapi()).expect("plain data");
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/tests/answers");
    let mut checked = 0;
    for entry in std::fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("it can be read").path();
        let name = path.file_stem().and_then(|it| it.to_str()).expect("names are UTF-8");
        let text = std::fs::read_to_string(&path).expect("it can be read");
        let answer: Value = serde_json::from_str(&text).expect("it is JSON");
        let schema = &document["components"]["schemas"][name];
        assert!(schema.is_object(), "the API has no type {name}");
        let mut missing = Vec::new();
        check(&document, schema, &answer, name, &mut missing);
        assert!(missing.is_empty(), "{}: {missing:?}", path.display());
        checked += 1;
    }
    assert!(checked > 10, "{checked}");
}

/// Notes the fields of a value that its schema does not have, and values of other types.
fn check(document: &Value, schema: &Value, value: &Value, at: &str, missing: &mut Vec<String>) {
    if let Some(reference) = schema["$ref"].as_str() {
        let known = document.pointer(reference.trim_start_matches('#'));
        return check(document, known.expect("another test checks it"), value, at, missing);
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        let fits = |choice: &Value| {
            let mut found = Vec::new();
            check(document, choice, value, at, &mut found);
            found.is_empty()
        };
        if !choices.iter().any(fits) {
            missing.push(format!("{at} fits no choice"));
        }
        return;
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let allows = |it: &Value| it == kind || (it == "number" && kind == "integer");
    let is_allowed = match &schema["type"] {
        Value::Array(kinds) => kinds.iter().any(allows),
        Value::Null => true,
        one => allows(one),
    };
    if !is_allowed {
        missing.push(format!("{at} is of the type {kind}"));
    }
    match value {
        Value::Array(items) => {
            for item in items {
                check(document, &schema["items"], item, at, missing);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let at = format!("{at}.{name}");
                let known = schema["properties"].get(name);
                match known.or_else(|| schema.get("additionalProperties")) {
                    Some(known) => check(document, known, field, &at, missing),
                    None => missing.push(at),
                }
            }
        }
        _ => {}
    }
}
