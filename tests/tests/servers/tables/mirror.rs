//! `gear-mirror`. psycopg and pyiceberg compare its tables with their copies.

use std::collections::BTreeMap;
use std::process::Command;

use gear_tests::cluster::{Cluster, kill};
use gear_tests::process::{Dice, Room, Running};
use gear_tests::services::{BUCKET, Kind, PASSWORD};
use serde_json::{Value, json};

use super::Shop;
use super::iceberg::{NODE, python};

const MIRROR: &str = env!("CARGO_BIN_EXE_mirror_program");
pub(super) const PUBLISH: &str = "CREATE PUBLICATION lake FOR TABLES IN SCHEMA public";

pub(super) struct Mirror {
    pub(super) shop: Shop,
    name: &'static str,
}

impl Mirror {
    pub(super) fn new(name: &'static str, statements: &str) -> Self {
        let shop = Shop::new(Kind::Tables, MIRROR, name);
        shop.sql(statements);
        Self { shop, name }
    }

    pub(super) fn command(&self, url: &str, catalog: &str, options: &[&str]) -> Command {
        let ends = ["--from", url, "--to", catalog, "--publication=lake"];
        let own = ["--password-file=password", "--epoch-interval=100ms", "--commit-every=500ms"];
        self.shop.room.command(&[&ends[..], &own, options].concat())
    }

    pub(super) fn start_as(&self, url: &str, catalog: &str, options: &[&str]) -> Running {
        let mut command = self.command(url, catalog, options);
        command.envs(self.shop.services.s3_variables()).env("AWS_REGION", "us-east-1");
        self.shop.room.start_command(command)
    }

    pub(super) fn start(&self, options: &[&str]) -> Running {
        self.start_as(&self.shop.url, self.shop.services.catalog_url(), options)
    }

    fn script(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(gear_tests::root().join("tests/tables/iceberg"));
        command.env("CATALOG_URL", self.shop.services.catalog_url()).env("PGPASSWORD", PASSWORD);
        command.envs(self.shop.services.s3_variables()).arg("mirror").args(arguments);
        command
    }

    /// Waits until each published table is current, with equal names, types and values.
    #[track_caller]
    fn compare(&self, log: impl FnOnce() -> String) {
        let output = self.script(&["compare", &self.shop.url]).output().unwrap();
        assert!(output.status.success(), "{}{}", log(), String::from_utf8_lossy(&output.stderr));
    }

    #[track_caller]
    pub(super) fn await_equal(&self, job: &Running) {
        self.compare(|| job.err());
    }

    #[track_caller]
    pub(super) fn follow(&self, job: &Running, statements: &str) {
        self.shop.sql(statements);
        self.await_equal(job);
    }

    pub(super) fn iceberg(&self, action: &str, table: &str) -> Vec<Value> {
        python(&self.shop.services, &[action, &format!("{}_public.{table}", self.name)])
    }

    fn state(&self, table: &str) -> String {
        let name = format!("{}_public.{table}", self.name);
        let mut all: Vec<BTreeMap<String, String>> =
            python(&self.shop.services, &["mirror", "properties", &name]);
        all[0].remove("gear.mirror.state").unwrap()
    }
}

#[test]
fn each_type_keeps_its_values_in_the_copy_and_in_the_stream() {
    let rows = r#"INSERT INTO kinds VALUES (ID, true, -32768, 0.1, 'NaN', -0.05, 1e37, 1.50, 1200,
        '0001-01-01', '9999-12-31 23:59:59.999999', '1969-12-31 23:59:59.5+02', gen_random_uuid(),
        '\x00ff', '{1,NULL}', '{"a,\"}",NULL,"NULL",""}', '{1.5}', '{"2027-01-05 01:02:03+00"}',
        '{"a": [1]}', '1 day', 'ok', 2.5, E'\t\\\n', '(1,2)', '{{1,2},{3,4}}'::text, 'a');
        INSERT INTO kinds (id) VALUES (-ID)"#;
    let mirror = Mirror::new(
        "kinds",
        &format!(
            "CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN price AS numeric(5, 1);
             CREATE TABLE kinds (id bigint PRIMARY KEY, a bool, b int2, c float4, d float8,
               e numeric(4, 2), f numeric(38), g numeric, h numeric(2, -2), i date, j timestamp,
               k timestamptz, l uuid, m bytea, n int[], o text[], p numeric(3, 1)[],
               q timestamptz[], r jsonb, s interval, t mood, u price, v text, w point, x text,
               y char(3), z int GENERATED ALWAYS AS (1) STORED);
             CREATE TABLE keys (a float8, b uuid, c numeric(30, 2), d date, e bytea, f bool,
               g timestamp, n int, PRIMARY KEY (g, f, e, d, c, b, a));
             INSERT INTO keys SELECT i / 3.0, gen_random_uuid(), -i, '2027-01-05', '\\x01', true,
               '2027-01-05', i FROM generate_series(1, 9) i;
             {}; {PUBLISH}",
            rows.replace("ID", "1")
        ),
    );
    let job = mirror.start(&[]);
    mirror.await_equal(&job);
    let change = "UPDATE keys SET n = 0 WHERE n = 3; DELETE FROM keys WHERE n = 4";
    mirror.follow(&job, &format!("{}; {change}", rows.replace("ID", "2")));
    job.kill().says(&["public.kinds: the column `z` is left out"]);
}

/// Each of these has gone wrong in another product.
#[test]
fn the_copies_follow_the_migrations_that_users_have_reported() {
    let mirror = Mirror::new(
        "reported",
        &format!(
            "CREATE TABLE events (id int PRIMARY KEY, n int, large jsonb, empty text, blob bytea);
             ALTER TABLE events ALTER large SET STORAGE EXTERNAL;
             INSERT INTO events SELECT i, i, to_jsonb(repeat('x', 9000)), NULL, '\\x01'
               FROM generate_series(1, 9) i;
             CREATE TABLE history (n int); INSERT INTO history VALUES (1), (1), (2);
             CREATE SCHEMA other; CREATE TABLE other.later AS SELECT 1 id; {PUBLISH}"
        ),
    );
    let job = mirror.start(&[]);
    mirror.await_equal(&job);
    for statements in [
        // datazip-inc/olake 984 and 389
        "UPDATE events SET n = 0 WHERE id = 1; UPDATE events SET id = 20 WHERE id = 2",
        // risingwavelabs/risingwave 23320 and 25911
        "ALTER TABLE events ADD status text DEFAULT 'new'",
        // apache/flink-cdc 4360
        "BEGIN; INSERT INTO events VALUES (10); ALTER TABLE events ADD more int;
         UPDATE events SET more = 1 WHERE id = 10; COMMIT",
        // airbytehq/airbyte 74723
        "ALTER TABLE events ALTER id TYPE bigint; UPDATE events SET n = -1 WHERE id = 3",
        "ALTER TABLE events ALTER id TYPE text",
        // apache/paimon 1076
        "ALTER TABLE events RENAME n TO number",
        // apache/auron 2321
        "ALTER TABLE events DROP number; ALTER TABLE events ADD number int",
        // xtdb/xtdb 5497
        "ALTER PUBLICATION lake ADD TABLE other.later",
        // viggy28/streambed 2
        "TRUNCATE history; INSERT INTO history VALUES (3), (3)",
        "CREATE TABLE days (id int PRIMARY KEY) PARTITION BY RANGE (id);
         CREATE TABLE rest PARTITION OF days DEFAULT; INSERT INTO days VALUES (1);
         ALTER PUBLICATION lake SET (publish_via_partition_root)",
        "ALTER TABLE days ADD status text DEFAULT 'new'",
        // Now no partition says that older rows have the default.
        "BEGIN; ALTER TABLE days ADD late text DEFAULT 'new'; CLUSTER rest USING rest_pkey;
         CREATE TABLE teens PARTITION OF days FOR VALUES FROM (13) TO (20); COMMIT",
        "CREATE TYPE pair AS (a int); ALTER TABLE events ADD pair pair DEFAULT ROW(1)",
        "ALTER TYPE pair ADD ATTRIBUTE b int",
        "CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN moods AS mood[];
         CREATE TYPE nest AS (moods moods, pair pair);
         ALTER TABLE events ADD nest nest DEFAULT ROW('{ok}', ROW(1, 2))",
        "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'",
        "ALTER TYPE pair DROP ATTRIBUTE b",
        "ALTER PUBLICATION lake SET (publish = 'insert, update, delete')",
        "TRUNCATE other.later",
        // pgEdge/coldfront 66
        r#"CREATE TABLE "Events" (id int PRIMARY KEY); INSERT INTO "Events" VALUES (1)"#,
        r#"CREATE TABLE "../a'b\c%20" ("x.y" int PRIMARY KEY, "; DROP" int)"#,
    ] {
        mirror.follow(&job, statements);
    }
    let mut job = job;
    mirror.shop.sql("ALTER PUBLICATION lake SET (publish = 'insert'); DROP TABLE history");
    job.wait_for_err("public.history: it is not mirrored any more");
    assert_eq!((&*mirror.state("history"), mirror.iceberg("read", "history").len()), ("ended", 2));
    assert!(job.wait_until(|| mirror.state("events") == "stale"));
}

/// readysettech/readyset 1169
#[test]
fn a_column_becomes_a_text_when_iceberg_cannot_hold_one_of_its_values() {
    let mirror = Mirror::new(
        "misfits",
        &format!(
            "CREATE TABLE odd (id date PRIMARY KEY, day date, price numeric(4, 2), grid int[]);
             INSERT INTO odd VALUES ('2027-01-05', '0044-03-15 BC', 1.5, '{{{{1}}}}'),
               ('infinity', NULL, NULL, NULL);
             CREATE TABLE log (day date, n int); INSERT INTO log VALUES ('2027-01-05', 1);
             {PUBLISH}"
        ),
    );
    let has = |job: &mut Running, table, rows: &[Value]| {
        let is_equal = || {
            let found = mirror.iceberg("read", table);
            found.len() == rows.len() && rows.iter().all(|it| found.contains(it))
        };
        assert!(job.wait_until(|| mirror.state(table) == "current" && is_equal()), "{}", job.err());
    };
    let odd = |price: &str| {
        let first =
            json!({"id": "2027-01-05", "day": "0044-03-15 BC", "price": price, "grid": "{{1}}"});
        [first, json!({"id": "infinity", "day": null, "price": null, "grid": null})]
    };
    let mut job = mirror.start(&["--as-text=public.log.n"]);
    job.wait_for_err("public.odd: cop");
    has(&mut job, "odd", &odd("1.50"));
    mirror.shop.sql(
        "UPDATE odd SET price = 'NaN' WHERE price = 1.5; INSERT INTO log VALUES ('-infinity', 2)",
    );
    has(&mut job, "odd", &odd("NaN"));
    let log = [json!({"day": "2027-01-05", "n": "1"}), json!({"day": "-infinity", "n": "2"})];
    has(&mut job, "log", &log);
    job.kill().says(&["the column `price` has `NaN`"]);

    // The column stays a text, also after a start in which it has no such value.
    mirror.shop.sql("UPDATE odd SET price = 2 WHERE price = 'NaN'");
    let mut job = mirror.start(&["--as-text=public.log.n"]);
    has(&mut job, "odd", &odd("2.00"));
    assert!(!job.err().contains("reading `public.odd` again"), "{}", job.err());
}

/// estuary/connectors 460
#[test]
fn the_advice_makes_a_database_ready_and_keeps_its_deletes_working() {
    let mirror = Mirror::new(
        "unready",
        "CREATE ROLE reader LOGIN PASSWORD 'known-to-every-test'; CREATE SCHEMA sales;
         CREATE TABLE sales.log (n int); INSERT INTO sales.log VALUES (1), (2);
         CREATE TABLE days (id int PRIMARY KEY) PARTITION BY RANGE (id);
         CREATE TABLE rest PARTITION OF days DEFAULT; INSERT INTO days VALUES (1), (2);
         ALTER TABLE days ENABLE ROW LEVEL SECURITY",
    );
    let url = mirror.shop.url.replace("gear@", "reader@");
    let mut job = mirror.start_as(&url, mirror.shop.services.catalog_url(), &[]);
    job.wait_for_err("run: ");
    mirror.shop.follow_advice(&job.err());
    job.wait().refused(&["the database is not ready"]);
    let mut job = mirror.start_as(&url, mirror.shop.services.catalog_url(), &[]);
    mirror.await_equal(&job);
    mirror.follow(&job, "DELETE FROM sales.log WHERE n = 1; DELETE FROM days WHERE id = 1");
    assert!(job.err().lines().any(|it| it.contains("INFO") && it.contains("copied 2 rows")));
    mirror.shop.sql("CREATE TABLE secret AS SELECT 1 n; ALTER PUBLICATION lake ADD TABLE secret");
    job.wait_for_err("public.secret: the user cannot read it");
    mirror.shop.follow_advice(&job.err());
    mirror.await_equal(&job);
    mirror.shop.sql(
        "ALTER ROLE reader NOREPLICATION;
         SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'reader'",
    );
    job.wait().refused(&["ALTER ROLE .. REPLICATION", "keeps trying"]);
}

#[test]
fn an_error_that_each_copy_of_a_table_meets_stops_the_mirror() {
    let mirror = Mirror::new(
        "damaged",
        &format!(
            "CREATE TABLE a (id int PRIMARY KEY, large text); ALTER TABLE a ALTER large SET STORAGE
               EXTERNAL; INSERT INTO a VALUES (1, repeat('x', 9000));
             SELECT reltoastrelid::regclass toast FROM pg_class WHERE relname = 'a' \\gset
             UPDATE pg_class SET relkind = 'r' WHERE oid = :'toast'::regclass; DELETE FROM :toast;
             UPDATE pg_class SET relkind = 't' WHERE oid = :'toast'::regclass;
             CREATE TABLE b (note text); {PUBLISH}"
        ),
    );
    mirror.start(&[]).wait().refused(&["for toast value", "that is in `public.a`"]);
    let mut job = mirror.start(&["--skip=public.a"]);
    mirror.shop.sql("INSERT INTO b VALUES ('goes on')");
    job.wait_for_err("public.a: it is not mirrored any more");
    assert!(job.wait_until(|| mirror.iceberg("read", "b") == [json!({"note": "goes on"})]));
}

#[test]
fn a_message_names_the_option_and_not_the_method() {
    let (room, catalog) = (Room::new(MIRROR), "--to=http://127.0.0.1:1");
    let run = |url| room.run(&["--from", url, "--publication=lake", catalog]);
    run("postgres://gear:sesame@127.0.0.1:1/shop").refused(&["give it with `--password-file`"]);
    run("postgres://gear@127.0.0.1:1/shop?sslkey=a").refused(&["`--ca-file`"]);
}

#[test]
fn on_a_cluster_the_mirror_survives_a_kill_and_refuses_another_prefix() {
    let mirror = Mirror::new("applied", &format!("CREATE TABLE a (id int PRIMARY KEY); {PUBLISH}"));
    let (Shop { services, room, url }, mut cluster) = (&mirror.shop, Cluster::new(NODE, 1));
    cluster.keep_checkpoints_at(&format!("s3://{BUCKET}/applied"), &services.s3_variables());
    cluster.set_variable("AWS_REGION", "us-east-1");
    cluster.start_nodes(1);
    let (client, at) = (Room::new(NODE), cluster.serves(0).to_string());
    let password = format!("--password-file={}", room.path("password").display());
    let apply = |option: &str| {
        let own = ["apply", "--cluster", &at, "--name=shop", MIRROR, "--", "--from", url];
        let job = ["--to", services.catalog_url(), "--publication=lake", "--epoch-interval=200ms"];
        client.run(&[&own[..], &job, &[&password, "--commit-every=500ms", option]].concat())
    };
    let follow = |cluster: &Cluster, statements| {
        mirror.shop.sql(statements);
        mirror.compare(|| cluster.logs());
    };
    let _ = apply("--keep-history=1h").ok();
    follow(&cluster, "INSERT INTO a VALUES (1)");
    cluster.children(0).into_keys().for_each(kill);
    follow(&cluster, "ALTER TABLE a ADD status text DEFAULT 'new'");
    apply("--prefix=other").refused(&["the state belongs to a mirror with `--prefix applied"]);
    let _ = apply("--keep-history=2h").ok();
    follow(&cluster, "INSERT INTO a VALUES (2); CREATE TABLE b AS SELECT 1 id");
    assert_eq!(
        mirror.shop.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ 'other'"),
        "0"
    );
}

/// PeerDB-io/peerdb 1750
#[test]
fn a_copy_goes_on_after_each_kill_within_little_memory() {
    let mirror = Mirror::new(
        "interrupted",
        &format!(
            "CREATE TABLE large (id text PRIMARY KEY, n int, note text);
             INSERT INTO large SELECT md5(i::text), i, repeat('x', 300)
               FROM generate_series(1, 150000) i;
             CREATE TABLE log AS SELECT i / 3 n, repeat('x', 300) FROM generate_series(1, 90000) i;
             {PUBLISH}"
        ),
    );
    let script = "\\set n random(1, 150000)\nUPDATE large SET n = n + 1 WHERE id = md5(:n::text);
        INSERT INTO log VALUES (:n / 5, 'new');";
    let mut starts = 0;
    mirror.shop.while_writing(script, || {
        while starts == 0 || ["large", "log"].iter().any(|it| mirror.state(it) != "current") {
            let mut job = mirror.start(&["--memory=48M"]);
            // Each start gets more epochs, so the copies end on a machine of any speed.
            let before = if starts == 0 { 0 } else { mirror.shop.room.last_record("gear-mirror") };
            job.wait_for_err(if starts == 0 { "public.log: cop" } else { "" });
            assert!(job.wait_until(
                || mirror.shop.room.last_record("gear-mirror") > before + 10 * (1 + starts)
            ));
            job.kill();
            starts += 1;
        }
    });
    assert!(starts > 1, "no kill has hit a copy");
    mirror.await_equal(&mirror.start(&["--memory=48M"]));
}

#[test]
fn a_copy_that_was_changed_is_noticed_and_both_remedies_repair_it() {
    let table =
        |name| format!("CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1);");
    let mirror = Mirror::new("meddled", &format!("{}{}{PUBLISH}", table("a"), table("b")));
    let job = mirror.start(&[]);
    mirror.await_equal(&job);
    mirror.start(&["--state=second"]).wait().refused(&["this mirror has no state"]);
    let mut second = mirror.start(&["--state=second", "--replace-rows"]);
    second.wait_for_err("another process uses the slot");
    second.kill();
    mirror.follow(&job, "INSERT INTO a VALUES (2)");
    job.interrupt();
    let _ = job.wait();
    mirror.iceberg("undo", "a");
    mirror.start(&[]).wait().refused(&["meddled_public.a", "was rolled back", "`--skip public.a`"]);
    let mut job = mirror.start(&["--skip=public.a"]);
    job.wait_for_err("public.a: it is not mirrored any more");
    job.interrupt();
    let _ = job.wait();
    let job = mirror.start(&[]);
    mirror.await_equal(&job);
    job.interrupt();
    let _ = job.wait();
    let alias = mirror.shop.services.catalog_url().replace("127.0.0.1", "localhost");
    let job = mirror.start_as(&mirror.shop.url, &alias, &[]);
    mirror.follow(&job, "INSERT INTO b VALUES (2)");
    job.kill();

    mirror.iceberg("delete", "b");
    let mut job = mirror.start(&[]);
    job.wait_for_err("another program has changed rows of meddled_public.b");
    assert_eq!(mirror.state("b"), "stale");
    job.kill();
    mirror.start(&["--fresh", "--slot=other"]).wait().refused(&["belongs to the mirror of"]);
    mirror.await_equal(&mirror.start(&["--fresh", "--slot=other", "--replace-rows"]));
}

#[test]
fn the_copies_are_equal_after_each_schedule_of_a_random_administrator() {
    let count = std::env::var("GEAR_SCHEDULES").map_or(8, |it| it.parse().unwrap());
    // A lease has a time limit.
    for first in (0..count).step_by(20) {
        let shop = Shop::new(Kind::Tables, MIRROR, &format!("schedules{first}"));
        let (seed, count) = (1_000 * Dice::seed() + first, (count - first).min(20));
        let mirror = Mirror { shop, name: "" };
        let arguments =
            ["schedules", MIRROR, &mirror.shop.url, &seed.to_string(), &count.to_string()];
        let output = mirror.script(&arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
