//! Jobs that are described before they run.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use serde_json::json;

use super::double::{Double, api};
use super::{ask, open, request, router, send};
use crate::cluster::api::Digest;
use crate::cluster::security::Access;
use crate::job::process::{JobOption, Outline};

#[tokio::test]
async fn a_job_that_rejects_its_arguments_still_has_options() {
    let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
    // Any program will do, because the outline of its job is known.
    let mut upload = api.backend().binaries().upload().expect("it is ours");
    upload.write(&std::fs::read("/bin/true").expect("it is there")).expect("there is room");
    let digest = Digest::from_bytes(&upload.finish().expect("it is a program"));
    let digest = digest.expect("it has 32 bytes");
    let path = format!("/api/v1/binaries/{digest}/describe");
    let router = router(api.clone());
    let (status, problem) = send(&router, "POST", &path, &json!({})).await;
    let expected = (StatusCode::UNPROCESSABLE_ENTITY, &json!("bad_job"));
    assert_eq!((status, &problem["code"]), expected, "{problem}");
    let option = JobOption { option: Some("--out".into()), ..JobOption::default() };
    let (name, engine, options) = ("words".to_owned(), "0.1.0".to_owned(), vec![option]);
    api.describer().keep_outline(digest, Outline { name, engine, options });
    let (status, job) = send(&router, "POST", &path, &json!({"arguments": ["x"]})).await;
    assert_eq!((status, &job["name"]), (StatusCode::OK, &json!("words")), "{job}");
    assert_eq!((&job["options"][0]["option"], &job["graph"]), (&json!("--out"), &json!(null)));
    assert!(job["problems"][0].as_str().is_some_and(|it| it.contains("not a Gear job")), "{job}");
}

#[tokio::test]
async fn a_binary_gets_its_name_from_the_node() {
    let router = open(&Arc::new(Double::new(1)));
    let binary = std::fs::read("/bin/true").expect("every Linux has it");
    let digest = Digest::of_file("/bin/true".as_ref()).expect("it is there");
    let (status, uploaded) = ask(&router, request("POST", "/api/v1/binaries", binary)).await;
    assert_eq!((status, uploaded), (StatusCode::OK, json!({"sha256": digest.to_string()})));
    let known = request("GET", &format!("/api/v1/binaries/{digest}"), Body::empty());
    assert_eq!(ask(&router, known).await.0, StatusCode::OK);
    let (status, problem) = ask(&router, request("POST", "/api/v1/binaries", "no program")).await;
    let expected = (StatusCode::UNPROCESSABLE_ENTITY, &json!("bad_binary"));
    assert_eq!((status, &problem["code"]), expected, "{problem}");
}
