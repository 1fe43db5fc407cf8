//! The sink of Iceberg with Apache's own catalog, and the example that uses all three connectors.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use gear_node::prelude::{EventTime, Record, iceberg, kit};
use gear_tests::cluster::{Cluster, kill};
use gear_tests::process::{Dice, Room};
use gear_tests::services::{BUCKET, Kind, PASSWORD, Services};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::items::{COLUMNS, COPY, Items, ROWS};
use super::spark::WRITES;
use super::{Shop, TABLES};

/// The first app of a cluster.
const APP: &str = "1";
pub(super) const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const ORDERS: &str = env!("CARGO_BIN_EXE_job_orders");

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
struct Click {
    sizes: Vec<Option<u32>>,
    tags: BTreeMap<String, f64>,
    n: u64,
    shop: Option<String>,
    #[serde(deserialize_with = "time_of_text")]
    at: EventTime,
}

/// With it, only serializing shows that a field is a time.
fn time_of_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<EventTime, D::Error> {
    let text = serde_json::Value::String(String::deserialize(from)?);
    EventTime::deserialize(text).map_err(serde::de::Error::custom)
}

fn click(n: u64) -> Click {
    Click {
        sizes: [Some(7), None][..n as usize % 3].to_vec(),
        tags: BTreeMap::from([("a".into(), 0.5)]),
        n,
        shop: n.is_multiple_of(2).then(|| "a/é".into()),
        at: EventTime::from_seconds(n as i64 % 3 * 3_600 - 1),
    }
}

/// What pyiceberg prints, as a line of JSON for each row.
pub(super) fn python<T: DeserializeOwned>(services: &Services, arguments: &[&str]) -> Vec<T> {
    let mut command = Command::new(gear_tests::root().join("tests/tables/iceberg"));
    command.env("CATALOG_URL", services.catalog_url()).envs(services.s3_variables());
    let output = command.args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
}

#[test]
fn the_sink_passes_the_check_of_the_kit_beside_another_writer() {
    let shop = Shop::new(Kind::Tables, ORDERS, "lake");
    let (services, catalog) = (&*shop.services, iceberg::rest(shop.services.catalog_url()));
    // This process has no keys for S3, so the table is on the disk.
    let folder = shop.room.path("clicks").display().to_string();
    python::<()>(services, &["create", "a.b.clicks", &folder]);
    let read = |filter| python::<Click>(services, &["read", "a.b.clicks", filter]);
    let ours = async || {
        let clicks = read("n >= 0");
        assert!(clicks.iter().all(|it| *it == click(it.n)), "{clicks:?}");
        clicks.iter().map(|it| it.n).collect()
    };
    let writer = || catalog.table("a.b.clicks").append::<Click>().into_writer().unwrap();
    kit::check_sink(writer, click, ours);

    // Readers skip files by partitions and by bounds.
    let all = read("n >= 0");
    let count = |passes: fn(&Click) -> bool| all.iter().filter(|it| passes(it)).count();
    assert_eq!(read("n >= 0 AND at < '1970-01-01T00:00:00'").len(), count(|it| it.at.0 < 0));
    assert_eq!(read("n >= 0 AND shop = 'a/é'").len(), count(|it| it.shop.is_some()));
    assert_eq!(read("n >= 9 AND n <= 10 AND shop IS NULL"), [click(9)]);
    assert_eq!(python::<serde_json::Value>(services, &["read", "a.b.clicks", "n < 0"]).len(), 1);
    let files = python::<usize>(services, &["files", "a.b.clicks", "n = 3"]);
    assert!(matches!(files[..], [1..=4]), "{files:?}");
    // The table wants three manifests merged, and the other writer has one.
    let counts = python::<usize>(services, &["manifests", "a.b.clicks"]);
    assert!(counts[0] <= 4 && counts[1] >= 10, "{counts:?}");
    python::<()>(services, &["append", "a.b.clicks"]);
    assert_eq!(read("n >= 0").len(), all.len());
    let empty = || _ = python::<()>(services, &["delete", "a.b.clicks"]);
    empty();
    kit::check_changed_sink(writer, click, ours, async || empty());
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
struct Sale {
    n: u64,
    day: String,
    id: Option<String>,
    small: String,
    middle: Option<String>,
    large: Vec<String>,
}

fn sale(n: u64) -> Sale {
    Sale {
        n,
        day: ["1969-12-31", "2026-11-20"][n as usize % 2].into(),
        id: (n % 3 == 1).then(|| format!("ff000000-0000-4000-8000-{n:012x}")),
        small: format!("-{}.05", n % 100),
        middle: (n % 5 < 3).then(|| format!("{}.999", 10_u64.pow(15) - 1 - n % 1_000)),
        large: vec![format!("-{}.{:010}", "9".repeat(28), n % 1_000); n as usize % 3],
    }
}

#[test]
fn dates_decimals_and_uuids_keep_their_values() {
    let shop = Shop::new(Kind::Tables, ORDERS, "sales");
    let (services, catalog) = (&*shop.services, iceberg::rest(shop.services.catalog_url()));
    python::<()>(services, &["create", "c.sales", &shop.room.path("sales").to_string_lossy()]);
    let read = |filter| python::<Sale>(services, &["read", "c.sales", filter]);
    let table = catalog.table("c.sales").column("day", "date").column("id", "uuid");
    let table = table.column("small", "decimal(4, 2)").column("middle", "decimal(18, 3)");
    let table = table.column("large.element", "decimal(38, 10)");
    let all = async || {
        let sales = read("n >= 0");
        assert!(sales.iter().all(|it| *it == sale(it.n)), "{sales:?}");
        sales.iter().map(|it| it.n).collect()
    };
    kit::check_sink(|| table.clone().append::<Sale>().into_writer().unwrap(), sale, all);
    let passes = |it: &Sale| it.n.is_multiple_of(2) && it.n % 100 > 6;
    let count = read("n >= 0").into_iter().filter(passes).count();
    assert!(count > 0 && read("day < '1970-01-01' AND small < -7.00").len() == count);
}

#[derive(Debug, Deserialize)]
struct History {
    at: EventTime,
    id: i64,
    before: Option<i64>,
    after: Option<i64>,
}

#[test]
fn the_example_has_each_change_once_and_the_totals_of_sql_after_kills_and_changes() {
    let shop = Shop::new(Kind::Tables, ORDERS, "shop");
    let read = |name| std::fs::read_to_string(gear_tests::root().join("tests/tables").join(name));
    shop.sql(&read("shop.sql").unwrap());
    let (services, mut cluster) = (&*shop.services, Cluster::new(NODE, 1));
    cluster.keep_checkpoints_at(&format!("s3://{BUCKET}/example"), &services.s3_variables());
    cluster.set_variable("AWS_REGION", "us-east-1");
    cluster.start_nodes(1);
    let password = shop.room.path("password").display().to_string();
    let (url, catalog) = (&*shop.url, services.catalog_url());
    let job = ["--database", url, "--password-file", &password, "--catalog", catalog];
    let job = [&job[..], &["--epoch-interval=200ms", "--parallelism=2"]].concat();
    let (room, at, mut dice) = (Room::new(NODE), cluster.serves(0).to_string(), Dice::new());
    let run = |words: &[&str]| room.run(&[&words[..1], &["--cluster", &at], &words[1..]].concat());
    shop.while_writing(&read("writes.sql").unwrap(), || {
        let app = cluster.submit(Path::new(ORDERS), 2, &job);
        for step in ["scale", "postgres", "node", "catalog", "update", "s3", "node"] {
            cluster.wait_for_epochs(app, 10 + dice.below(15));
            match step {
                "scale" => _ = run(&["scale", APP, "customer-of-order=3"]).ok(),
                "update" => {
                    let job = [&job[..6], &["--epoch-interval=300ms", "--parallelism=2"]].concat();
                    let _ = run(&[&["update", APP, "--"], &job[..]].concat()).ok();
                }
                "node" => {
                    cluster.children(0).into_keys().for_each(kill);
                    cluster.kill_node(0);
                    cluster.start_node(0);
                    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(0));
                }
                server => {
                    services.kill(server).and_then(|()| services.start_again(server)).unwrap()
                }
            }
        }
    });
    let sums =
        "SELECT region, sum(cents) FROM orders JOIN customers c ON c.id = customer GROUP BY 1";
    let is_right = || shop.difference(sums, "SELECT * FROM totals WHERE cents <> 0") == "0";
    cluster.wait_for("the totals are right", |_| is_right());
    let orders = shop.sql("SELECT id, cents FROM orders ORDER BY id");
    let has_all = || {
        let (mut history, mut rows) =
            (python::<History>(&shop.services, &["read", "shop.history"]), BTreeMap::new());
        history.sort_by_key(|it| it.at);
        for change in &history {
            let before = rows.remove(&change.id);
            rows.extend(change.after.map(|cents| (change.id, cents)));
            assert_eq!(change.before, before, "{change:?}");
        }
        let lines: Vec<_> = rows.iter().map(|(id, cents)| format!("{id}|{cents}")).collect();
        lines.join("\n") == orders
    };
    cluster.wait_for("Iceberg has all changes", |_| has_all());
    assert!(!(cluster.logs() + &run(&["app", APP]).ok().out).contains(PASSWORD));
}

pub(super) fn items(name: &str) -> Items {
    let table = format!("CREATE TABLE items ({COLUMNS}); CREATE PUBLICATION PUB FOR TABLE items");
    Items::on(Kind::Tables, name, &format!("{table}; {ROWS}"))
}

pub(super) fn is_copy(items: &Items, table: &str) -> bool {
    let mut rows = python::<serde_json::Value>(&items.services, &["read", table]);
    rows.sort_by_key(|it| it["id"].as_i64());
    let expected = items.sql("SELECT json_agg(t ORDER BY id) FROM items t");
    rows == serde_json::from_str::<Vec<serde_json::Value>>(&expected).unwrap()
}

#[test]
fn a_copy_that_was_dropped_while_its_job_was_down_is_not_made_again_in_part() {
    let items = items("dropped");
    let start = |options: &[&str]| items.job_with_lake(items.services.catalog_url(), options);
    let copy = |options: &[&str], change| {
        items.sql(change);
        let mut job = start(options);
        items.await_equal(&mut job);
        assert!(job.wait_until(|| is_copy(&items, "rows.dropped")), "{}", job.err());
        let logged = || python::<serde_json::Value>(&items.services, &["read", "shop.dropped"]);
        assert!(job.wait_until(|| !logged().is_empty()), "{}", job.err());
        assert!(!job.err().contains("only later rows"), "{}", job.err());
    };
    copy(&[], "");
    copy(&[], "UPDATE items SET user_id = 7");
    python::<()>(&items.services, &["remove", "shop.dropped"]);
    start(&[]).wait_for_err("only later rows");
    python::<()>(&items.services, &["remove", "rows.dropped"]);
    let _ = start(&[]).wait().refused(&["rows.dropped", "was dropped", "--fresh"]);
    copy(&["--fresh"], r#"TRUNCATE "items copy"; UPDATE items SET user_id = 8 WHERE id = 1"#);
    items.sql(r#"TRUNCATE "items copy""#);
    python::<()>(&items.services, &["remove", "shop.dropped"]);
    let _ = start(&["--fresh"]).wait().refused(&["rows.dropped", "has rows from before"]);
    let narrow = ["--fresh", "--narrow", "--write-again"];
    let _ = start(&narrow).wait().refused(&["would set `user_id` to null"]);
}

#[test]
fn a_copy_on_a_cluster_has_the_rows_of_postgres_after_kills_and_changes() {
    let (items, mut cluster) = (items("clustered"), Cluster::new(NODE, 1));
    let (url, catalog) = (&*items.url, items.services.catalog_url());
    cluster.keep_checkpoints_at(&format!("s3://{BUCKET}/copy"), &items.services.s3_variables());
    cluster.set_variable("AWS_REGION", "us-east-1");
    cluster.start_nodes(1);
    let password = items.room.path("password").display().to_string();
    let job = [url, "items", "--password", &password, "--lake", catalog, "--epoch-interval=200ms"];
    let (room, at, mut dice) = (Room::new(NODE), cluster.serves(0).to_string(), Dice::new());
    items.while_writing(WRITES, || {
        let mut app = cluster.submit(Path::new(TABLES), 2, &job);
        for executors in ["3", "1..3"] {
            cluster.wait_for_epochs(app, 10 + dice.below(15));
            cluster.children(0).into_keys().for_each(kill);
            cluster.wait_for_epochs(app, 10);
            let number = app.0.to_string();
            let _ = room.run(&["scale", "--cluster", &at, &number, "--executors", executors]).ok();
            app.0 += 1;
        }
        cluster.wait_for_epochs(app, 10);
    });
    cluster.wait_for("the copy is right", |_| is_copy(&items, "rows.clustered"));

    let _ = room.run(&["stop", "--cluster", &at, "3"]).ok();
    items.sql("DELETE FROM items WHERE id % 2 = 0");
    // The job also appends each change to a table, which has the rows of the first app.
    let again = [&job[..], &["--replace-rows", "--write-again"]].concat();
    cluster.submit(Path::new(TABLES), 2, &again);
    cluster.wait_for("the rows are replaced", |_| {
        items.difference("TABLE items", &format!("TABLE {COPY}")) == "0"
            && is_copy(&items, "rows.clustered")
    });
}
