//! What hosted catalogs need. No request here falls back on the keys of the environment, which
//! would ask a metadata service.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, channel};

use gear_connectors::internal::call;

use super::*;
use crate::client::login_advice;
use crate::commit::now_ms;
use crate::vended::{Grants, KeyOffer};

fn keys(id: &str) -> Value {
    json!({"s3.access-key-id": id, "s3.secret-access-key": "hush", "s3.session-token": "hush"})
}

/// A server of S3 that refuses some keys. It tells the key of each request, and if it has a token.
fn bucket(refuses: fn(&str) -> bool) -> (String, Receiver<(String, bool)>) {
    let ((sender, requests), mut objects) = (channel(), BTreeSet::new());
    let url = listen(move |head, _| {
        let key = head.iter().find_map(|it| it.split_once("Credential=")?.1.split('/').next());
        let has_token = head.iter().any(|it| it.starts_with("x-amz-security-token"));
        let _ = sender.send((key.unwrap().to_owned(), has_token));
        match refuses(key.unwrap()) {
            true => (400, "<Error><Code>ExpiredToken</Code><Token-0>hush</Token-0></Error>".into()),
            false => (if objects.insert(head[0].clone()) { 200 } else { 412 }, Value::Null),
        }
    });
    (url, requests)
}

/// A table on that server, whose catalog adds `more(n)` to its `n`th answer.
fn vending(bucket: String, more: impl Fn(u32) -> (u16, Value) + Send + 'static) -> Table {
    let (mut table, mut loads) = (table(tempfile::tempdir().unwrap().path()), 0);
    table["location"] = "s3a://lake/a/b".into();
    let url = listen(move |head, _| {
        if !head.iter().any(|it| it == "x-iceberg-access-delegation: vended-credentials") {
            return (200, json!({"defaults": {"s3.endpoint": bucket}}));
        }
        loads += 1;
        let (status, mut answer) = more(loads);
        answer["metadata"] = table.clone();
        (status, answer)
    });
    rest(url).vended_credentials().table("a.b")
}

fn check(table: Table) -> Result<(), String> {
    let writer = table.append::<Click>().into_writer().unwrap();
    call(TIMEOUT, writer.check()).map_err(|it| it.to_string())
}

#[test]
fn the_keys_with_the_longest_prefix_count_and_inherit_no_token() {
    let (url, requests) = bucket(|_| false);
    let lasting = json!({"s3.access-key-id": "table", "s3.secret-access-key": "hush"});
    let all =
        [("s3", keys("all")), ("s3a://lake/a/b", lasting), ("s3://lake/a/b/data", keys("data"))];
    let all = all.map(|(prefix, config)| json!({"prefix": prefix, "config": config}));
    let answer = json!({"config": keys("general"), "storage-credentials": all});
    assert_eq!(check(vending(url, move |_| (200, answer.clone()))), Ok(()));
    assert_eq!(BTreeSet::from_iter(requests.try_iter()), [("table".into(), false)].into());
}

#[test]
fn refused_keys_are_renewed_once_and_never_shown() {
    let numbered = |load| (200, json!({"config": keys(&format!("key{load}"))}));
    assert_eq!(check(vending(bucket(|key| key == "key1").0, numbered)), Ok(()));
    let (url, requests) = bucket(|_| true);
    let said = check(vending(url, numbered)).unwrap_err();
    assert!(said.contains("the catalog has handed these keys out"), "{said}");
    assert!(!said.contains("hush") && !said.contains("environment"), "{said}");
    assert_eq!(Vec::from_iter(requests.try_iter().map(|it| it.0)), ["key1", "key2"]);
}

#[test]
fn keys_are_renewed_before_their_end_and_stay_if_that_fails() {
    // The answer to the second load, and the keys that count then.
    for (status, config, used) in
        [(200, keys("new"), "new"), (503, keys("new"), "old"), (200, json!({}), "old")]
    {
        let (url, requests) = bucket(|_| false);
        let table = vending(url, move |load| {
            let mut old = keys("old");
            old["s3.session-token-expires-at-ms"] = (now_ms() + 60_000).to_string().into();
            if load == 1 {
                (200, json!({"config": old}))
            } else {
                (status, json!({"config": config}))
            }
        });
        let write = async {
            let session = Session::open(&table, true).await?;
            let storage = session.load(None).await?.storage;
            session.vendor.as_ref().unwrap().let_time_pass().await;
            storage.create("s3://lake/a/b/file".into(), Vec::new()).await
        };
        assert_eq!(call(TIMEOUT, write), Ok(()));
        assert_eq!(requests.try_recv().unwrap().0, used);
    }
}

fn grants(config: Value) -> Grants {
    let offer = KeyOffer { config, ..KeyOffer::default() };
    Grants::of(&offer, &rest("https://catalog.example"), [&Value::Null; 2], 1_000)
}

#[test]
fn keys_last_until_five_minutes_before_their_end_or_for_half_of_a_short_time() {
    for (end, seconds) in
        [("3601000", Some(3_300)), ("61000", Some(30)), ("0", None), ("-1", None), ("soon", None)]
    {
        let mut config = keys("id");
        config["s3.session-token-expires-at-ms"] = end.into();
        assert_eq!(grants(config).lifetime, seconds.map(Duration::from_secs), "{end}");
    }
}

#[test]
fn an_offer_that_cannot_be_used_is_refused_with_its_reason() {
    let with = |name: &str, value: &str| {
        let mut config = keys("id");
        config[name] = value.into();
        config
    };
    for (config, url, says) in [
        (json!({"s3.remote-signing-enabled": "true"}), "s3://b/f", "remote signing"),
        (json!({"s3.signer": "S3V4RestSigner"}), "s3://b/f", "remote signing"),
        (json!({"gcs.oauth2.token": "hush"}), "gs://b/f", "only for S3"),
        (with("s3.session-token", "hush\n"), "s3://b/f", "control character"),
        (with("client.region", "evil.example/"), "s3://b/f", "their region"),
        (with("s3.sse.type", "other"), "s3://b/f", "unknown encryption"),
        (with("s3.endpoint", "minio:9000"), "s3://b/f", "their endpoint"),
    ] {
        let said = grants(config).access(url).err().unwrap();
        assert!(said.contains(says) && !said.contains("hush"), "{said}");
    }
    assert!(grants(with("s3.signer", "any")).access("s3://b/f").unwrap().is_vended());
    assert!(!grants(keys("id")).access("gs://b/f").unwrap().is_vended());
    assert!(!grants(json!([1])).access("s3://b/f").unwrap().is_vended());
}

#[test]
fn a_new_table_is_below_the_location_whatever_its_name() {
    let (sender, bodies) = channel();
    let url = listen(move |_, body| {
        let _ = serde_json::from_str::<Value>(body).map(|it| sender.send(it));
        (200, json!({}))
    });
    let table = rest(url).location("s3a://lake/tables/").table("a b.c.é/%_d-1");
    call(TIMEOUT, async { Session::open(&table, true).await?.create(json!({})).await }).unwrap();
    let body = bodies.try_recv().unwrap();
    assert_eq!(body["location"], "s3://lake/tables/a_x20b.c/_xE9_x2F_x25_d-1");
    assert_eq!(body["stage-create"], false);
}

#[test]
fn what_aws_calls_a_bad_request_can_pass() {
    for (kind, is_final) in
        [("ThrottlingException", false), ("ExpiredTokenException", false), ("Other", true)]
    {
        let url = listen(move |_, _| (400, json!({"error": {"message": "no", "type": kind}})));
        let table = rest(url).table("a.b");
        let failure = call(TIMEOUT, Session::open(&table, true)).err().unwrap();
        assert_eq!(failure.is_final(), is_final, "{failure}");
    }
}

#[test]
fn a_refusal_by_glue_or_s3_tables_names_the_signature() {
    for (host, is_aws) in [
        ("glue.eu-west-1.amazonaws.com", true),
        ("vpce-1.s3tables.eu-west-1.vpce.amazonaws.com", true),
        ("polaris.eu-west-1.elb.amazonaws.com", false),
        ("glue.example", false),
    ] {
        let advice = login_advice(&rest(format!("https://{host}/iceberg")), false);
        assert_eq!(advice.contains("`.sigv4("), is_aws, "{host}");
    }
}

#[test]
fn files_get_the_encryption_that_comes_with_the_keys() {
    let ((sender, heads), mut objects) = (channel(), BTreeSet::new());
    let url = listen(move |head, _| {
        let _ = sender.send(head.to_vec());
        (if objects.insert(head[0].clone()) { 200 } else { 412 }, Value::Null)
    });
    let mut config = keys("id");
    (config["s3.sse.type"], config["s3.sse.key"]) = ("kms".into(), "alias/lake".into());
    config["s3.path-style-access"] = "false".into();
    assert_eq!(check(vending(url, move |_| (200, json!({"config": config})))), Ok(()));
    let head = heads.try_recv().unwrap();
    assert!(head[0].starts_with("PUT /lake/"), "an address has no subdomains: {head:?}");
    assert!(head.contains(&"x-amz-server-side-encryption-aws-kms-key-id: alias/lake".into()));
}

#[test]
fn a_token_that_expires_during_a_batch_is_replaced() {
    let (folder, mut logins) = (tempfile::tempdir().unwrap(), 0);
    let (secret, metadata) = (folder.path().join("secret"), table(folder.path()));
    std::fs::write(&secret, "hush").unwrap();
    let url = listen(move |head, _| {
        if head[0].contains("/login") {
            logins += 1;
            return (200, json!({"access_token": format!("token{logins}")}));
        }
        let has_expired = head.iter().any(|it| it.ends_with("token1"));
        match head[0].contains("/tables/") {
            true if has_expired => (401, json!({"error": {"message": "expired"}})),
            true => (200, json!({"metadata": metadata})),
            false => (200, json!({})),
        }
    });
    let table = rest(&url).oauth(&format!("{url}/login"), "id", secret, "catalog").table("a.b");
    let found = call(TIMEOUT, async { Session::open(&table, true).await?.find().await });
    assert!(found.unwrap().is_some());
}

#[test]
fn upserts_into_unity_catalog_are_refused_at_the_start() {
    let catalog = rest("http://127.0.0.1:1/api/2.1/unity-catalog/iceberg-rest");
    let refusal = catalog.check_takes_upserts().unwrap_err();
    assert!(refusal.is_final() && refusal.to_string().contains("only `.append`"), "{refusal}");
}
