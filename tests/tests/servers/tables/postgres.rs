//! The sinks and the source of PostgreSQL.

use gear_node::prelude::postgres::Change;
use gear_node::prelude::{EventTime, Record, kit};
use gear_tests::process::{Dice, Running};
use gear_tests::services::{Kind, PASSWORD};

use super::{PUBLICATION, Shop, TABLES};

/// The job gets the name without these quotes.
const TABLE: &str = r#""My.""T'; --""#;
const COPY: &str = r#""My.""T'; -- copy""#;
const HISTORY: &str = r#""My.""T'; -- history""#;
const NAME: &str = r#""The ""Name""""#;

#[derive(Clone, Debug, serde::Deserialize, serde::Serialize, Record)]
struct Numbered {
    n: u64,
}

/// A table with this many rows, whose keys are not in the order of their bytes.
fn shop(name: &str, rows: u32) -> Shop {
    let shop = Shop::new(Kind::Postgres, TABLES, name);
    shop.sql(&format!(
        r#"CREATE TABLE {TABLE} (n bigint NOT NULL, part int, {NAME} text COLLATE "en-x-icu",
             unread text, PRIMARY KEY ({NAME}, part));
           CREATE TABLE {COPY} (LIKE {TABLE} INCLUDING ALL);
           CREATE TABLE {HISTORY} (at timestamptz, key text, before bigint, after bigint);
           CREATE FUNCTION name(i int) RETURNS text
             RETURN chr(65 + i % 26 + i % 2 * 32) || E'\t\\' || i;
           INSERT INTO {TABLE} SELECT 0, i % 3, name(i) FROM generate_series(1, {rows}) i;
           ALTER TABLE {TABLE} REPLICA IDENTITY FULL;
           CREATE PUBLICATION {PUBLICATION} FOR TABLE {TABLE};"#
    ));
    shop
}

impl Shop {
    fn start(&self, options: &[&str]) -> Running {
        self.room.start(&[&[&*self.url, "My.\"T'; --", "--epoch-interval=100ms"], options].concat())
    }

    /// Waits until the copy equals the table.
    #[track_caller]
    fn await_copy(&self, job: &mut Running) {
        let (table, copy) = (format!("TABLE {TABLE}"), format!("TABLE {COPY}"));
        assert!(job.wait_until(|| self.difference(&table, &copy) == "0"), "{}", job.err());
    }

    fn history(&self) -> u32 {
        self.sql(&format!("SELECT count(*) FROM {HISTORY}")).parse().unwrap()
    }

    /// Starts the job, and kills it when it has copied all.
    #[track_caller]
    fn catch_up(&self, options: &[&str]) {
        let mut job = self.start(options);
        self.await_copy(&mut job);
        let _ = job.kill();
    }
}

#[test]
fn the_sink_and_the_source_pass_the_checks_of_the_kit() {
    let shop = Shop::new(Kind::Postgres, TABLES, "kit");
    shop.sql(
        "CREATE TABLE written (n bigint); CREATE TABLE read (n bigint PRIMARY KEY);
         ALTER TABLE read REPLICA IDENTITY FULL; CREATE PUBLICATION p FOR TABLE read;",
    );
    let database = shop.database();
    let writer = || database.append::<Numbered>("written").into_writer().unwrap();
    let written =
        async || shop.sql("TABLE written").lines().map(|it| it.parse().unwrap()).collect();
    kit::check_sink(writer, |n| Numbered { n }, written);
    for removal in ["TRUNCATE written", "DROP TABLE written; CREATE TABLE written (n bigint)"] {
        shop.sql("TRUNCATE written");
        kit::check_changed_sink(
            writer,
            |n| Numbered { n },
            written,
            async || _ = shop.sql(removal),
        );
    }
    let changes = || database.changes("p").table("read", |it: Change<Numbered>, _| it.row().n);
    kit::check_source(
        || changes().slot("kit").into_reader().unwrap(),
        async |it| {
            _ = shop.sql(&format!(
                "INSERT INTO read SELECT generate_series({}, {})",
                it.start,
                it.end - 1
            ))
        },
        |n| *n,
    );
}

#[test]
fn each_change_arrives_once_whatever_is_killed_in_the_snapshot_and_after_it() {
    const ROWS: u32 = 6_000;
    let shop = shop("killed", ROWS);
    let script = format!(
        "\\set i random(1, {ROWS})\n\\set j random(1, {ROWS})\n\\set k random(1, {ROWS})\nBEGIN;
         LOCK {TABLE} IN EXCLUSIVE MODE;
         UPDATE {TABLE} SET n = n + 1 WHERE {NAME} IN (name(:i), name(:j));
         UPDATE {TABLE} SET {NAME} = name(:j), part = txid_current()
           WHERE {NAME} = name(:k) AND part = 1;
         DELETE FROM {TABLE} WHERE {NAME} = name(:i) AND part = 2;
         INSERT INTO {TABLE} VALUES (7, -txid_current(), name(:k));\nCOMMIT;\n"
    );
    let mut dice = Dice::new();
    shop.while_writing(&script, || {
        for tasks in ["1", "3", "2", "1", "2", "3", "2"] {
            let until = shop.history() + 700 + dice.below(600) as u32;
            let mut job = shop.start(&["--cost=300", "--parallelism", tasks]);
            if tasks == "3" {
                assert!(job.wait_until(|| shop.history() + 500 >= until), "{}", job.err());
                shop.crash();
            }
            assert!(job.wait_until(|| shop.history() >= until), "{}", job.err());
            let _ = job.kill();
        }
    });
    let mut job = shop.start(&["--parallelism=2"]);
    shop.await_copy(&mut job);
    let last = format!("SELECT DISTINCT ON (key) key, after FROM {HISTORY} ORDER BY key, at DESC");
    let last = format!("SELECT * FROM ({last}) l WHERE after IS NOT NULL");
    let rows = format!("SELECT {NAME} || '/' || part, n FROM {TABLE}");
    assert!(job.wait_until(|| shop.difference(&last, &rows) == "0"), "{}", job.err());
    // Each change begins with the row that the one before it has left.
    let previous = "lag(after) OVER (PARTITION BY key ORDER BY at) AS previous";
    let wrong = format!("SELECT * FROM (SELECT *, {previous} FROM {HISTORY}) h");
    assert_eq!(shop.sql(&format!("{wrong} WHERE before IS DISTINCT FROM previous LIMIT 9")), "");
    assert_ne!(shop.sql(&format!("SELECT count(*) FROM {HISTORY} WHERE after IS NULL")), "0");

    // The slot also lets go of what other tables have written.
    let end = shop.sql("CREATE TABLE other AS SELECT 1; SELECT pg_current_wal_flush_lsn()");
    let has_moved =
        format!("SELECT bool_and(confirmed_flush_lsn >= '{end}') FROM pg_replication_slots");
    assert!(job.wait_until(|| shop.sql(&has_moved) == "t"), "{}", job.err());
    assert_eq!(job.kill().err.find("quarantined"), None);
}

#[test]
fn each_common_type_keeps_its_value_in_the_snapshot_and_in_changes_over_tls() {
    let shop = Shop::new(Kind::Postgres, TABLES, "types");
    let rows = |id: u32| {
        format!(
            r#"INSERT INTO types VALUES ({id}, '123456789012345678901234567890.000000001',
                 18446744073709551615, 0.1, 1e-300, true, '2026-11-20 09:00:00.123456+01',
                 '0001-01-01 00:00', '9999-12-31', '1 year -2 days 03:04:05.6',
                 '{{"a" : [1, "\\"]}}',
                 '{{"width": 1.5, "tags": {{"\"é\n": ["a\tb"]}}}}',
                 ARRAY['', NULL, 'NULL', E'a,"b"\\ {{}}\n'], '{{{{1,2}},{{3,-4}}}}',
                 '{{infinity,2026-01-01}}',
                 '\x00ff5c0a', gen_random_uuid(), 'Glad',
                 (SELECT string_agg(md5(i::text), E'\r\n\\.\n') FROM generate_series(1, 30000) i)),
               ({id} + 1, 'NaN', 0, 'NaN', '-Infinity', false, 'infinity', '-infinity', 'infinity',
                 '0', 'null', NULL, '{{}}', '{{}}', '{{}}', '', NULL, 'Sad', '\N');
               INSERT INTO types (id) VALUES ({id} + 2);"#
        )
    };
    shop.sql(&format!(
        r#"CREATE TYPE mood AS ENUM ('Sad', 'Glad');
           CREATE TABLE types (id smallint PRIMARY KEY, exact numeric, whole numeric(22, 2),
             single real, double float8, yes bool, zoned timestamptz, plain timestamp, day date,
             span interval, document json, size jsonb, texts text[], grid int[],
             times timestamptz[], bytes bytea, uuid uuid, mood mood, large text);
           CREATE TABLE "types copy" (LIKE types INCLUDING ALL);
           ALTER TABLE types REPLICA IDENTITY FULL;
           CREATE PUBLICATION {PUBLICATION} FOR TABLE types;
           {}
           ALTER DATABASE types SET TimeZone = 'Asia/Kolkata';
           ALTER DATABASE types SET DateStyle = 'German';
           ALTER DATABASE types SET bytea_output = 'escape';"#,
        rows(10)
    ));
    let ca = shop.services.folder().join("postgres/server.crt").display().to_string();
    let mut job = shop.room.start(&[&*shop.url, "types", "--epoch-interval=100ms", "--ca", &ca]);
    let texts = |table: &str| format!("SELECT t::text FROM {table} t");
    let is_equal = || shop.difference(&texts("types"), &texts("\"types copy\"")) == "0";
    assert!(job.wait_until(is_equal), "{}", job.err());
    let encrypted = "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)";
    assert_eq!(shop.sql(&format!("{encrypted} WHERE application_name = 'gear'")), "t");
    shop.sql(
        &(rows(20) + "UPDATE types SET yes = NOT yes; UPDATE types SET id = 1 WHERE id = 10;"),
    );
    assert!(job.wait_until(is_equal), "{}", job.err());
}

#[test]
fn what_is_missing_stops_the_job_at_its_start_with_the_remedy_and_without_secrets() {
    let shop = shop("missing", 1);
    let refused = |options: &[&str], says: &[&str]| {
        let ended = shop.start(&[options, &["--fresh"]].concat()).wait().refused(says);
        assert!(![PASSWORD, "sesame"].iter().any(|it| ended.err.contains(it)), "{ended:?}");
        ended.err
    };
    shop.room.write("wrong", "sesame");
    refused(&["--password=wrong"], &["password authentication failed", "127.0.0.1"]);
    let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
    shop.room.write("other", other.cert.pem());
    refused(&["--ca=other"], &["not trusted", ".ca_file(..)"]);
    // The same server, by a name that its certificate lacks.
    let own = shop.services.folder().join("postgres/server.crt").display().to_string();
    let start = |mode: &str, ca: &str| {
        let url = format!("{}?sslmode={mode}", shop.url.replace("127.0.0.1", "[::ffff:7f00:1]"));
        shop.room.start(&[&url, "missing", "--ca", ca, "--fresh"]).wait()
    };
    let _ = start("verify-full", &own).refused(&["not trusted", "verify-ca"]);
    let _ = start("verify-ca", "other").refused(&["not trusted"]);
    let _ = start("verify-ca", &own).refused(&["does not exist"]);
    shop.sql(&format!("ALTER TABLE {HISTORY} ALTER at TYPE int USING 0"));
    refused(&[], &["the column `at` has the type integer"]);
    shop.sql(&format!(
        "ALTER TABLE {HISTORY} ALTER at TYPE timestamptz USING NULL; DROP PUBLICATION {PUBLICATION};
         ALTER TABLE {TABLE} REPLICA IDENTITY DEFAULT"
    ));
    let said = refused(&[], &["the database is not ready"]);
    shop.follow_advice(&said);
    shop.catch_up(&["--fresh"]);
}

#[test]
fn a_refused_row_a_truncate_and_a_new_schema_stop_the_job_unless_it_has_chosen_to_go_on() {
    let shop = shop("lenient", 100);
    shop.catch_up(&[]);
    for (statements, says) in [
        (format!("ALTER TABLE {HISTORY} ADD CHECK (after <> 13)"), ".rejects("),
        (format!("ALTER TABLE {TABLE} ALTER n TYPE numeric"), "`.ignore_schema_changes()`"),
        (format!("TRUNCATE {TABLE}, {COPY}"), "`.ignore_truncate()`"),
        (
            format!(
                "ALTER PUBLICATION {PUBLICATION} DROP TABLE {TABLE};
                 ALTER PUBLICATION {PUBLICATION} ADD TABLE {TABLE}"
            ),
            "added again",
        ),
    ] {
        let rows = "SELECT i, txid_current(), i FROM generate_series(1, 20) i";
        shop.sql(&format!("{statements}; INSERT INTO {TABLE} {rows}"));
        let _ = shop.start(&[]).wait().refused(&[says]);
        let (before, mut job) = (shop.history(), shop.start(&["--lenient"]));
        shop.await_copy(&mut job);
        assert!(job.wait_until(|| shop.history() > before), "{}", job.err());
        job.interrupt();
        let _ = job.wait();
    }
    assert_eq!(shop.history(), 100 + 4 * 19);
    assert_eq!(shop.sql("SELECT count(*) FROM refused WHERE line LIKE E'%\\t13'"), "4");

    // The source remembers what it has passed, and minds only the columns that the job reads.
    let update = format!("UPDATE {TABLE} SET n = n + 100");
    shop.sql(&format!("ALTER TABLE {TABLE} ALTER unread TYPE varchar(3); {update}"));
    shop.catch_up(&[]);
    let rename = |from, to| format!("ALTER TABLE {TABLE} RENAME {from} TO {to}");
    shop.sql(&[rename("n", "m"), format!("UPDATE {TABLE} SET m = 1"), rename("m", "n")].join(";"));
    let _ = shop.start(&[]).wait().refused(&["has lost the column `n`"]);
}

#[test]
fn a_new_publication_that_a_running_job_has_passed_does_not_stop_the_next_start() {
    let shop = shop("republished", 10);
    let update = format!("UPDATE {TABLE} SET n = n + 1");
    let mut job = shop.start(&["--lenient"]);
    shop.await_copy(&mut job);
    let sender = || shop.sql("SELECT active_pid FROM pg_replication_slots WHERE active");
    assert!(job.wait_until(|| !sender().is_empty()), "{}", job.err());
    let before = sender();
    shop.sql(&format!(
        "BEGIN; ALTER PUBLICATION {PUBLICATION} DROP TABLE {TABLE};
         ALTER PUBLICATION {PUBLICATION} ADD TABLE {TABLE}; COMMIT"
    ));
    assert!(job.wait_until(|| sender() != before), "{}", job.err());
    shop.sql(&update);
    shop.await_copy(&mut job);
    let _ = job.kill();
    shop.sql(&update);
    shop.catch_up(&[]);
}

#[test]
fn a_position_or_a_table_that_is_gone_stops_the_job() {
    let shop = shop("gone", 10);
    let update = format!("UPDATE {TABLE} SET n = n + 1;");
    let free = "SELECT count(*) FROM pg_replication_slots WHERE active";
    let again = |table| {
        format!(
            "CREATE TABLE new (LIKE {table} INCLUDING ALL); DROP TABLE {table};
             ALTER TABLE new RENAME TO {table}; {update}"
        )
    };
    for (statements, says) in [
        (
            format!("{update} SELECT pg_replication_slot_advance('gone', pg_current_wal_lsn())"),
            "has forgotten",
        ),
        ("SELECT pg_drop_replication_slot('gone')".into(), "the slot is gone"),
    ] {
        shop.sql(&update);
        shop.catch_up(&["--fresh", "--write-again"]);
        while shop.sql(free) != "0" {}
        shop.sql(&statements);
        let _ = shop.start(&[]).wait().refused(&[says, "--fresh"]);
    }
    for (statements, says) in [
        (format!("DELETE FROM gear_marks; {update}"), "has lost rows"),
        (again(COPY), "dropped and created again"),
        (again(TABLE), "was dropped"),
    ] {
        shop.sql(&update);
        let mut job = shop.start(&["--fresh", "--write-again"]);
        shop.await_copy(&mut job);
        shop.sql(&statements);
        let _ = job.wait().refused(&[says]);
    }
}

#[test]
fn a_table_that_is_rewritten_while_it_waits_for_its_snapshot_keeps_its_rows() {
    let shop = shop("rewritten", 6_000);
    shop.sql(&format!(
        "CREATE TABLE second (LIKE {TABLE} INCLUDING ALL); ALTER TABLE second REPLICA IDENTITY FULL;
         INSERT INTO second SELECT 0, 7, name(i) FROM generate_series(1, 10) i;
         ALTER PUBLICATION {PUBLICATION} ADD TABLE second"
    ));
    let mut job = shop.start(&["--also=second", "--cost=1000"]);
    assert!(job.wait_until(|| shop.history() > 0), "{}", job.err());
    shop.sql("ALTER TABLE second ADD c float DEFAULT random()");
    assert!(job.wait_until(|| shop.history() == 6_010), "{}", job.err());
}

#[test]
fn a_job_that_takes_no_records_does_not_keep_the_server_from_shutting_down() {
    let shop = shop("stalled", 1);
    shop.catch_up(&[]);
    let is_read =
        || shop.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'stalled'");
    while is_read() == "t" {}
    shop.sql(&format!("INSERT INTO {TABLE} SELECT 0, 7, name(i) FROM generate_series(1, 5000) i"));
    let mut job = shop.start(&["--cost=1000000"]);
    let has_sent = "SELECT sent_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication";
    assert!(job.wait_until(|| shop.sql(has_sent) == "t"), "{}", job.err());
    // A shutdown first ends these sessions, and then waits for those that replicate.
    shop.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE application_name = 'gear' AND backend_type = 'client backend'",
    );
    assert!(job.wait_until(|| is_read() == "f"), "{}", job.err());
}

#[test]
fn a_partitioned_table_without_kept_rows_gets_warnings_about_what_no_change_tells() {
    let shop = shop("divided", 0);
    shop.sql(&format!(
        "DROP TABLE {TABLE};
         CREATE TABLE {TABLE} (LIKE {COPY} INCLUDING ALL) PARTITION BY LIST (part);
         CREATE TABLE one PARTITION OF {TABLE} FOR VALUES IN (1);
         CREATE TABLE two PARTITION OF {TABLE} FOR VALUES IN (2);
         CREATE TABLE three (LIKE {COPY} INCLUDING ALL); INSERT INTO three VALUES (0, 3, 'c');
         INSERT INTO {TABLE} VALUES (0, 1, 'a'), (0, 2, 'b')"
    ));
    let said = shop.start(&["--lenient"]).wait().refused(&["the database is not ready"]).err;
    shop.follow_advice(&said);
    let mut job = shop.start(&["--lenient"]);
    shop.await_copy(&mut job);
    shop.sql(&format!("UPDATE {TABLE} SET n = n + 1; UPDATE {TABLE} SET part = 3 - part"));
    shop.await_copy(&mut job);
    shop.sql(&format!(
        "TRUNCATE one; DROP TABLE two; ALTER TABLE {TABLE} ATTACH PARTITION three FOR VALUES IN (3)"
    ));
    for says in [
        "one was rewritten or truncated",
        "two was detached or dropped",
        "three was attached",
        "`ALTER TABLE three REPLICA IDENTITY FULL`",
    ] {
        job.wait_for_err(says);
    }
}

#[test]
fn an_update_deletes_nothing_although_the_server_refuses_it_or_one_beside_it() {
    let shop = shop("cascade", 40);
    shop.catch_up(&["--lenient"]);
    shop.sql(&format!(
        "CREATE TABLE child AS SELECT {NAME}, part FROM {COPY};
         ALTER TABLE child ADD FOREIGN KEY ({NAME}, part) REFERENCES {COPY} ON DELETE CASCADE;
         ALTER TABLE {COPY} ADD CHECK (n <> 13);
         UPDATE {TABLE} SET n = CASE WHEN {NAME} = name(7) THEN 13 ELSE 1 END"
    ));
    let mut job = shop.start(&["--lenient"]);
    let copied = || shop.sql(&format!("SELECT sum(n), (SELECT count(*) FROM refused) FROM {COPY}"));
    assert!(job.wait_until(|| copied() == "39|1"), "{}", job.err());
    assert_eq!(shop.sql("SELECT count(*) FROM child"), "40");
}

#[test]
fn a_capture_confirms_nothing_and_leaves_the_slot_to_a_running_job() {
    let shop = shop("captured", 100);
    shop.catch_up(&[]);
    shop.sql(&format!("UPDATE {TABLE} SET n = 1 WHERE part = 0"));
    let slot = || {
        shop.sql(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots \
             WHERE database = current_database()",
        )
    };
    let before = (slot(), shop.history());
    let _ = shop.start(&["--capture=stopped"]).wait().ok().says(&[": 33 records follow"]);
    assert_eq!((slot(), shop.history()), before);
    let bytes = std::fs::read(shop.room.path("stopped/capture.bin")).unwrap();
    let text = String::from_utf8_lossy(&bytes);
    assert!(!text.contains(PASSWORD) && !text.contains("postgres://"));

    let mut job = shop.start(&[]);
    shop.await_copy(&mut job);
    let says = ["cannot be read again", "slot", "never use --fresh", "stop the app first"];
    let _ = shop.start(&["--capture=running"]).wait().refused(&says);
    shop.sql(&format!("UPDATE {TABLE} SET n = 2"));
    shop.await_copy(&mut job);
}

#[test]
fn a_time_with_its_own_deserializer_is_a_time() {
    #[derive(Clone, Debug, serde::Deserialize, serde::Serialize, Record)]
    struct Timed {
        #[serde(deserialize_with = "from_seconds")]
        at: EventTime,
    }
    fn from_seconds<'de, D: serde::Deserializer<'de>>(from: D) -> Result<EventTime, D::Error> {
        serde::Deserialize::deserialize(from).map(EventTime::from_seconds)
    }
    let shop = Shop::new(Kind::Postgres, TABLES, "timed");
    shop.sql("CREATE TABLE written (at timestamptz)");
    let seconds = "SELECT extract(epoch FROM at)::bigint FROM written";
    kit::check_sink(
        || shop.database().append::<Timed>("written").into_writer().unwrap(),
        |n| Timed { at: EventTime::from_seconds(n as i64) },
        async || shop.sql(seconds).lines().map(|it| it.parse().unwrap()).collect(),
    );
}
