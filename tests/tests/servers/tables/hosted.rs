//! Signed requests and vended keys, behind a proxy that checks each signature with botocore.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use gear_tests::process::{Room, Running};
use gear_tests::services::{BUCKET, Services};

use super::iceberg::{is_copy, items, python};
use super::items::{Items, UPDATE};
use super::mirror::{Mirror, PUBLISH};

const WAREHOUSE: &str = "--warehouse=arn:aws:s3tables:eu-west-1:111122223333:bucket/the lake";
const GLUE: &str = "--glue=eu-west-1";
/// How each secret and each session token of the proxy begins.
const SECRETS: [&str; 2] = ["secret-of-", "token-of-"];

/// `tests/tables/hosted.py`.
struct Proxy {
    process: Child,
    url: String,
}

impl Proxy {
    fn start(services: &Services) -> Self {
        let mut command = Command::new(gear_tests::root().join("tests/tables/iceberg"));
        command.env("CATALOG_URL", services.catalog_url()).envs(services.s3_variables());
        let command = command.arg("hosted").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let url = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Self { process, url }
    }

    /// How often it has given each kind of answer.
    fn get(&self, path: &str) -> BTreeMap<String, u32> {
        let curl = Command::new("curl").args(["-sf", &format!("{}/{path}", self.url)]).output();
        serde_json::from_slice(&curl.unwrap().stdout).unwrap()
    }

    fn job(&self, items: &Items, options: &[&str]) -> Running {
        let lake = format!("--lake={}/iceberg", self.url);
        let own = [&*items.url, "items", "--epoch-interval=100ms", "--expire=1", &lake, WAREHOUSE];
        self.start_job(&items.room, items.room.command(&[&own, options].concat()))
    }

    /// The job's own keys are good for the catalog, and not for files.
    fn start_job(&self, room: &Room, mut command: Command) -> Running {
        command.envs([
            ("AWS_ACCESS_KEY_ID", "signer"),
            ("AWS_SECRET_ACCESS_KEY", "secret-of-signer"),
            ("AWS_SESSION_TOKEN", "token-of-signer"),
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_ALLOW_HTTP", "true"),
        ]);
        room.start_command(command)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // This closes its input.
        let _ = self.process.wait();
    }
}

#[track_caller]
fn assert_no_secret(text: &str) {
    assert!(!SECRETS.iter().any(|it| text.contains(it)), "{text}");
}

#[test]
fn a_catalog_like_glue_gets_each_row_once_with_keys_that_expire_in_each_delivery() {
    let items = items("hosted");
    let (proxy, location) =
        (Proxy::start(&items.services), format!("--location=s3a://{BUCKET}/tables/"));
    let refused = |options: &[&str], says| {
        assert_no_secret(&proxy.job(&items, options).wait().refused(&[says]).err);
    };
    refused(&[&location], "call `.sigv4(service, region)`");
    refused(&["--glue=us-east-2", &location], "does not match.); look at the service and region");
    refused(&[GLUE], "name it with `.location(..)`");
    let wrong_signatures = proxy.get("counts")["InvalidSignatureException"];

    let copy = |change| {
        let mut job = proxy.job(&items, &[GLUE, &location]);
        items.await_equal(&mut job);
        for _ in 0..3 {
            items.sql(change);
            assert!(job.wait_until(|| is_copy(&items, "my lake.rows.hosted")), "{}", job.err());
        }
        assert_no_secret(&job.err());
        job
    };
    assert!(!copy(UPDATE).err().contains("hands out no keys"));
    let mut job = copy(UPDATE);
    let logged = || python::<serde_json::Value>(&items.services, &["read", "shop.hosted"]).len();
    assert!(job.wait_until(|| logged() >= 3 * 7), "{}", job.err());
    assert_eq!(logged(), 3 * 7);
    drop(job);
    let counts = proxy.get("counts");
    assert!(counts["ExpiredToken"] >= 6, "{counts:?}");
    assert!(!counts.contains_key("AccessDenied") && !counts.contains_key("SignatureDoesNotMatch"));
    assert_eq!(counts["InvalidSignatureException"], wrong_signatures);
    assert!(items.services.bucket().join("tables/my_x20lake.rows/hosted/data").is_dir());
    let mut stored = Vec::new();
    gear_tests::walk_all(&items.room.path("gear-state"), &mut stored);
    for file in stored {
        assert_no_secret(&String::from_utf8_lossy(&std::fs::read(file).unwrap()));
    }

    proxy.get("vend/no");
    copy(UPDATE).wait_for_err("hands out no keys for the table `my lake.rows.hosted`");
}

#[test]
fn the_mirror_signs_its_requests_and_writes_each_table_with_its_own_keys() {
    let table =
        |name| format!("CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1);");
    let mirror = Mirror::new("signed", &format!("{}{}{PUBLISH}", table("a"), table(r#""b c""#)));
    let (proxy, location) =
        (Proxy::start(&mirror.shop.services), format!("--location=s3://{BUCKET}/tables"));
    let start = |options: &[&str]| {
        let options = [&[WAREHOUSE, "--vended-credentials", "--keep-history=1s"], options].concat();
        let catalog = format!("{}/iceberg", proxy.url);
        proxy.start_job(&mirror.shop.room, mirror.command(&mirror.shop.url, &catalog, &options))
    };
    let sign = "--sigv4=glue:eu-west-1";
    start(&[&location]).wait().refused(&["add `--sigv4 SERVICE:REGION`"]);
    start(&[sign]).wait().refused(&["name it with `--location`"]);
    let job = start(&[sign, &location]);
    mirror.await_equal(&job);
    mirror.follow(&job, r#"ALTER TABLE a ADD n int DEFAULT 1; UPDATE "b c" SET id = 2"#);
    assert_no_secret(&job.kill().err);
    let counts = Vec::from_iter(proxy.get("counts").into_keys());
    let refusals = ["ExpiredToken", "InvalidInputException", "MissingAuthenticationTokenException"];
    assert_eq!(counts, [&refusals[..], &["signed"]].concat());
}
