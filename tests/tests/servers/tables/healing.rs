//! Tables without `REPLICA IDENTITY FULL`, whose rows the source keeps, and tables without a key.

use gear_tests::process::Running;

use super::items::{COLUMNS, COPY, HISTORY, Items, PUBLISH, ROWS, UPDATE};

/// A text that is stored apart from its row (TOAST).
const LARGE: &str = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 300) i)";
const CONSENT: &str = "`.read_again(\"a new label\")`";

impl Items {
    pub(super) fn with_history(&self, options: &[&str]) -> Running {
        self.job(&[&["--history"], options].concat())
    }

    /// Waits until the copy and the total are right, and checks the old rows.
    #[track_caller]
    fn await_healed(&self, job: &mut Running) {
        self.await_equal(job);
        assert!(job.wait_until(|| self.has_total("items")), "{}", job.err());
        assert_eq!(self.wrong_old_rows(), "");
    }

    #[track_caller]
    fn healed(&self, options: &[&str]) -> Running {
        let mut job = self.with_history(options);
        self.await_healed(&mut job);
        job
    }

    /// Carries out each step, and waits until the job has said this, and has healed.
    #[track_caller]
    fn follow(&self, job: &mut Running, steps: &[(&str, &str)]) {
        for (statements, says) in steps {
            let (before, said) = (job.err().len(), job.err_file());
            self.run(statements);
            let has_said = || std::fs::read_to_string(&said).unwrap()[before..].contains(says);
            assert!(job.wait_until(has_said), "{statements}: {}", job.err());
            self.await_healed(job);
        }
    }
}

#[test]
fn changes_have_whole_rows_with_their_large_values_and_need_no_second_read() {
    let items = Items::plain("whole");
    let mut job = items.healed(&[]);
    let insert = format!("BEGIN; INSERT INTO items VALUES (4, {LARGE}, 4); {UPDATE}; COMMIT");
    items.follow(
        &mut job,
        &[
            (&insert, ""),
            ("UPDATE items SET id = id + 10; DELETE FROM items WHERE id = 11", ""),
            (&format!("ALTER TABLE items REPLICA IDENTITY FULL; {UPDATE}"), ""),
            (&format!("ALTER TABLE items REPLICA IDENTITY DEFAULT, ADD x int; {UPDATE}"), ""),
            (&format!("VACUUM FULL items; ALTER TABLE items DROP x; {UPDATE}"), ""),
        ],
    );
    assert!(!job.err().contains("again"), "{}", job.err());
    drop(job);
    items.sql("UPDATE items SET id = id + 10");
    let mut job = items.healed(&["--parallelism=3"]);
    let reload = format!("BEGIN; {UPDATE}; TRUNCATE items; {ROWS}; COMMIT");
    items.follow(&mut job, &[(&reload, "was truncated: 3 deleted")]);
    assert!(!job.err().contains("again"), "{}", job.err());
}

#[test]
fn a_key_may_be_large_or_an_index_and_a_publication_may_filter_rows_and_columns() {
    let items = Items::new(
        "unusual",
        &format!(
            "CREATE TABLE items (id bigint, name text NOT NULL UNIQUE, user_id bigint);
         ALTER TABLE items REPLICA IDENTITY USING INDEX items_name_key,
           ALTER name SET STORAGE EXTERNAL;
         {ROWS}, (4, left({LARGE}, 2500), 4); {PUBLISH}"
        ),
    );
    let mut job = items.healed(&[]);
    items.follow(&mut job, &[(UPDATE, ""), ("DELETE FROM items WHERE id > 2", "")]);
    assert!(!job.err().contains("again"), "{}", job.err());
    drop((job, items));

    let items = Items::new(
        "filtered",
        &format!(
            "CREATE TABLE items ({COLUMNS}, secret text); {ROWS}, (14, {LARGE}, 4);
         CREATE PUBLICATION PUB FOR TABLE items (id, name, user_id) WHERE (id < 10)"
        ),
    );
    let mut job = items.job(&[]);
    for statements in ["", UPDATE, "UPDATE items SET id = (id + 10) % 20 WHERE id > 2"] {
        items.sql(statements);
        items.await_rows(&mut job, "SELECT id, name, user_id FROM items WHERE id < 10");
    }
}

#[test]
fn migrations_that_send_no_changes_heal() {
    let items = Items::plain("migrated");
    items.follow(
        &mut items.healed(&[]),
        &[
            (
                "ALTER TABLE items ALTER user_id TYPE int USING user_id * id",
                "0 inserted, 2 updated",
            ),
            ("ALTER TABLE items ALTER user_id TYPE bigint", "0 inserted, 0 updated, 0 deleted"),
            (
                "ALTER TABLE items ADD next bigint; UPDATE items SET next = 100 * user_id; BEGIN;
          ALTER TABLE items DROP user_id; ALTER TABLE items RENAME next TO user_id; COMMIT",
                "3 updated",
            ),
            ("ALTER TABLE items DROP name, ADD name text DEFAULT 'x'", "`name`"),
            (
                "BEGIN; ALTER TABLE items RENAME user_id TO x; UPDATE items SET x = x + 1;
          ALTER TABLE items RENAME x TO user_id; COMMIT",
                "`user_id`",
            ),
            (
                "ALTER TABLE items ALTER id TYPE bigint USING id + 1",
                "1 inserted, 2 updated, 1 deleted",
            ),
            (
                "CREATE TABLE new (LIKE items INCLUDING ALL); ALTER PUBLICATION PUB ADD TABLE new;
          INSERT INTO new SELECT * FROM items WHERE id > 2; ALTER TABLE items RENAME TO old;
          TRUNCATE old; SELECT pg_sleep(1); ALTER TABLE new RENAME TO items",
                "0 inserted, 0 updated, 1 deleted",
            ),
            (
                &format!(
                    "ALTER PUBLICATION PUB DROP TABLE items; {UPDATE};
                   ALTER PUBLICATION PUB ADD TABLE items"
                ),
                "out of the publication",
            ),
            (UPDATE, ""),
        ],
    );
}

#[test]
fn partitions_come_and_go() {
    let part = |name: &str, from: u32| format!("{name} FOR VALUES FROM ({from}) TO ({from} + 10)");
    let create = |name, from| format!("CREATE TABLE {name} PARTITION OF {}", part("items", from));
    let attach = |name, from| format!("ALTER TABLE items ATTACH PARTITION {}", part(name, from));
    let items = Items::new(
        "monthly",
        &format!(
            "CREATE TABLE items ({COLUMNS}) PARTITION BY RANGE (id);
         ALTER TABLE items REPLICA IDENTITY FULL; {}; {ROWS}, (4, {LARGE}, 4); {PUBLISH}",
            create("one", 0)
        ),
    );
    let mut job = items.healed(&[]);
    let next = format!("{}; UPDATE items SET id = id + 10 WHERE id > 2", create("two", 10));
    items.follow(&mut job, &[(&next, ""), ("UPDATE items SET id = 15 WHERE id = 14", "")]);
    assert!(!job.err().contains("again"), "{}", job.err());
    let load = "CREATE TABLE three (LIKE items); INSERT INTO three VALUES (21, 'u', 21)";
    let edit = "ALTER TABLE items DETACH PARTITION two; UPDATE two SET user_id = 7";
    items.follow(
        &mut job,
        &[
            (&format!("BEGIN; {load}; {}; COMMIT", attach("three", 20)), "three was attached"),
            (&format!("BEGIN; {edit}; {}; COMMIT", attach("two", 10)), "two was attached again"),
            ("TRUNCATE one", "2 deleted"),
            ("DROP TABLE two", "two was detached or dropped"),
        ],
    );
    drop(job);
    items.sql(&format!("{}; INSERT INTO items VALUES (11); DROP TABLE brief", create("brief", 10)));
    let mut job = items.with_history(&[]);
    job.wait_for_err("brief was detached or dropped");
    items.follow(&mut job, &[(UPDATE, "")]);
}

#[test]
fn a_new_field_gets_its_values_and_a_renamed_one_keeps_them() {
    let items = Items::plain("fields");
    items.await_rows(
        &mut items.with_history(&["--read-as=narrow"]),
        "SELECT id, name, 0 FROM items",
    );
    items.sql("DELETE FROM items WHERE id = 1");
    let mut job = items.healed(&["--read-as=strict"]);
    job.wait_for_err("null, zero or empty in old rows; check totals");
    items.sql("ALTER TABLE items RENAME user_id TO owner");
    let _ = job.wait().refused(&["lacks the column `user_id`"]);
    items.sql("UPDATE items SET owner = 7 WHERE id = 2");
    let mut job = items.with_history(&["--read-as=renamed"]);
    job.wait_for_err("0 inserted, 0 updated, 0 deleted");
    items.await_rows(&mut job, "TABLE items");
    drop(job);
    items.sql(&format!("ALTER TABLE items RENAME owner TO user_id; {UPDATE}"));
    items.healed(&["--read-as=strict"]);
}

#[test]
fn a_renamed_column_or_a_publication_without_deletes_stops_the_job_before_its_copy_is_wrong() {
    let items = Items::plain("stopping");
    let job = items.copied(&[]);
    items.sql("ALTER TABLE items RENAME name TO title; INSERT INTO items VALUES (4, 'd', 4)");
    let _ = job.wait().refused(&["has got the name `title`", r#"alias = "title""#]);
    assert_eq!(items.count("name IS NULL"), 0);
    items.sql("ALTER TABLE items RENAME title TO name");
    items.run("ALTER PUBLICATION PUB SET TABLE items (id, user_id)");
    let _ = items.job(&[]).wait().refused(&["`name` of `items` is not published any more"]);
    items.run("ALTER PUBLICATION PUB SET TABLE items");
    drop(items.copied(&[]));
    let mut job = items.copied(&[]);
    items.run("ALTER PUBLICATION PUB SET (publish = 'insert, update, delete')");
    job.wait_for_err("is published in another way");
    items.sql("TRUNCATE items; INSERT INTO items VALUES (1), (2)");
    items.await_equal(&mut job);
    items.run("ALTER PUBLICATION PUB SET (publish = 'insert, update'); DELETE FROM items");
    let _ = job.wait().refused(&["leaves `delete` out", "read_again"]);
    items.run("ALTER PUBLICATION PUB SET (publish = 'insert, update, delete')");
    drop(items.copied(&["--again=1"]));
}

#[test]
fn a_lost_slot_heals_and_a_table_that_returns_to_the_job_begins_anew() {
    let items = Items::plain("slotless");
    items.run(&format!(
        "CREATE TABLE second ({COLUMNS}); CREATE TABLE \"second copy\" ({COLUMNS});
         INSERT INTO second TABLE items; ALTER PUBLICATION PUB ADD TABLE second"
    ));
    let is_copied = || items.difference("TABLE second", "TABLE \"second copy\"") == "0";
    assert!(items.healed(&["--also=second"]).wait_until(is_copied));
    items.with_free_slot("pg_drop_replication_slot(current_database())");
    items.sql(&format!("DELETE FROM items WHERE id = 1; {UPDATE}; TRUNCATE \"second copy\""));
    let mut job = items.healed(&["--drop-state"]);
    job.wait_for_err("0 inserted, 2 updated, 1 deleted");
    items.follow(&mut job, &[(UPDATE, "")]);
    drop(job);

    let limit =
        |size| format!("ALTER SYSTEM SET max_slot_wal_keep_size = {size}; SELECT pg_reload_conf()");
    items.sql(&limit(0));
    while items.sql("SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'slotless'")
        != "lost"
    {
        items.sql(&format!("{UPDATE}; SELECT pg_switch_wal(); CHECKPOINT"));
    }
    items.sql(&limit(-1));
    assert!(items.healed(&["--also=second"]).wait_until(is_copied));
}

#[test]
fn what_could_empty_a_copy_needs_consent() {
    let items = Items::plain("consent");
    items.healed(&["--again=first"]);
    items.sql("DELETE FROM items WHERE id = 1");
    items.with_free_slot("pg_replication_slot_advance('consent', pg_current_wal_lsn())");
    let _ = items.with_history(&["--again=first"]).wait().refused(&["has forgotten", CONSENT]);
    let job = items.healed(&["--again=slot"]);

    items.sql(&format!(
        "ALTER TABLE items DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (name); {UPDATE}"
    ));
    let _ = job.wait().refused(&["another primary key", CONSENT]);
    let job = items.healed(&["--again=key"]);

    items.sql("ALTER TABLE items ALTER user_id TYPE text USING 'u' || user_id");
    let _ = job.wait().refused(&["2 of the 2 rows", CONSENT]);
    let _ = items.with_history(&[]).wait().refused(&["2 of the 2 rows"]);
    assert_eq!(items.sql(&format!("SELECT count(*) FROM {COPY}")), "2");
    let mut job = items.with_history(&["--again=type"]);
    items.await_rows(&mut job, &format!("TABLE {COPY} LIMIT 0"));
    items.follow(&mut job, &[("UPDATE items SET user_id = id", "")]);
    items.sql("DROP TABLE items");
    let _ = job.wait().refused(&["does not exist"]);
}

#[test]
fn with_consent_the_job_follows_a_restored_backup() {
    let items = Items::plain("restored");
    items.healed(&[]);
    items.while_down("cp -a data backup");
    items.sql(&format!("SELECT pg_switch_wal(); {UPDATE}; UPDATE items SET id = 9 WHERE id = 1"));
    items.healed(&[]);
    // The targets stay as they are, as on a server of their own.
    let targets = |way| {
        (0..)
            .zip([COPY, HISTORY, "gear_marks"])
            .map(|(file, it)| format!("\\copy {it} {way} t{file}\n"))
            .collect::<String>()
    };
    items.sql(&targets("TO"));
    items.while_down("rm -r data && mv backup data");
    items.sql(&format!("TRUNCATE {COPY}, {HISTORY}, gear_marks;\n{}", targets("FROM")));
    let _ = items.with_history(&[]).wait().refused(&["backup that lacks changes", CONSENT]);
    items.healed(&["--again=restored"]).wait_for_err("1 inserted, 2 updated, 1 deleted");
    items.sql(UPDATE);
    items.follow(&mut items.healed(&[]), &[(UPDATE, "")]);
}

#[test]
fn the_job_waits_for_a_server_that_cannot_decode_in_recovery() {
    let items = Items::plain("recovering");
    items.healed(&[]);
    items.services.kill("postgres").unwrap();
    std::fs::write(items.services.folder().join("postgres/data/standby.signal"), "").unwrap();
    items.services.start_again("postgres").unwrap();
    let mut job = items.with_history(&[]);
    if items.sql("SELECT current_setting('server_version_num')::int < 160000") == "t" {
        job.wait_for_err("it is a standby");
    }
    items.sql("SELECT pg_promote()");
    items.follow(&mut job, &[(UPDATE, "")]);
}

#[test]
fn changes_pass_while_an_open_transaction_delays_the_second_read() {
    let items = Items::plain("delayed");
    let mut job = items.healed(&[]);
    let mut open = items.client("psql");
    let sleep = "SELECT pg_sleep(60) WHERE txid_current() > 0";
    let mut open =
        open.args(["-Xqc", sleep, &items.url]).stderr(std::process::Stdio::null()).spawn().unwrap();
    let sleeper = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    assert!(job.wait_until(|| items.sql(&format!("SELECT 1 {sleeper}")) == "1"));
    items.follow(
        &mut job,
        &[
            ("ALTER TABLE items ALTER user_id TYPE int", "again has to wait"),
            (UPDATE, ""),
            (&format!("SELECT pg_cancel_backend(pid) {sleeper}"), "was read again"),
        ],
    );
    open.wait().unwrap();
}

#[test]
fn rows_beyond_the_memory_heal_across_kills_and_can_be_captured() {
    let (items, count) = (Items::plain("beyond"), gear_tests::size(20_000, 200_000));
    items.sql(&format!(
        "INSERT INTO items SELECT i, repeat(md5(i::text), 20), i
        FROM generate_series(4, {count}) i"
    ));
    let options = ["--memory=16M", "--parallelism=1"];
    items.healed(&options).wait_for_err("does not fit into the memory");
    items.sql(&format!("{UPDATE} WHERE id % 100 = 0"));
    let says = format!(": {} records follow", count / 100);
    let _ = items.with_history(&["--capture=bug"]).wait().ok().says(&[&says]);
    items.with_free_slot("pg_drop_replication_slot(current_database())");
    items.sql(&format!("DELETE FROM items WHERE id % 3 = 0; {UPDATE} WHERE id % 3 = 1"));
    items.while_writing(&format!("\\set i random(1, {count})\n{UPDATE} WHERE id = :i"), || {
        for step in 1..6 {
            let mut job = items.with_history(&options);
            let is_there = format!("SELECT count(*) > {count} * 1.{step} FROM {HISTORY}");
            assert!(job.wait_until(|| items.sql(&is_there) == "t"), "{}", job.err());
        }
    });
    items.follow(&mut items.healed(&options), &[("TRUNCATE items", "was truncated")]);
}

#[test]
fn each_row_of_a_table_without_a_key_counts_once_across_kills() {
    for identity in ["DEFAULT", "FULL"] {
        let name = "(ARRAY[NULL, '', 'é', 'Z', E'a\\tb'])[1 + i % 5]";
        let items = Items::new(
            &format!("log_{}", identity.to_lowercase()),
            &format!(
                "CREATE TABLE items (name text, id bigint, user_id bigint, unread json);
             ALTER TABLE items REPLICA IDENTITY {identity}; {PUBLISH};
             INSERT INTO items SELECT {name}, i % 23, 1 FROM generate_series(1, 6000) i"
            ),
        );
        let mut script = format!(
            "\\set i random(1, 999)\nINSERT INTO items
            SELECT {name}, i % 29, 1 FROM (SELECT :i i) r;"
        );
        if identity == "FULL" {
            script += "UPDATE items SET id = :i % 31, name = 'M' WHERE
                ctid = (SELECT ctid FROM items WHERE id = :i % 23 LIMIT 1);";
        }
        items.while_writing(&script, || {
            for step in 1..5 {
                let mut job = items.with_history(&["--cost=200"]);
                let is_there = format!("SELECT count(*) > {step} * 1100 FROM {HISTORY}");
                assert!(job.wait_until(|| items.sql(&is_there) == "t"), "{}", job.err());
            }
        });
        let table = "SELECT 'items/' || id, count(*) FROM items GROUP BY id";
        let got = format!(
            "SELECT key, count(after) - count(before) FROM {HISTORY}
            GROUP BY key HAVING count(after) <> count(before)"
        );
        let mut job = items.with_history(&[]);
        assert!(job.wait_until(|| items.difference(table, &got) == "0"), "{}", job.err());
    }
}

#[test]
fn a_publication_that_was_made_again_is_a_lost_slot() {
    let items = Items::plain("made_again");
    let mut job = items.healed(&[]);
    let again = |id| {
        format!("DROP PUBLICATION PUB ; {UPDATE}; DELETE FROM items WHERE id = {id}; {PUBLISH}")
    };
    items.follow(&mut job, &[(&again(1), "was read again"), (UPDATE, "")]);
    drop(job);
    items.run(&again(2));
    items.follow(&mut items.healed(&[]), &[(UPDATE, "")]);
}

#[test]
fn a_job_begins_to_keep_rows_later_while_they_change() {
    let items = Items::published("adopted", "", COLUMNS);
    items.fill(6_000);
    drop(items.healed(&[]));
    items.while_writing(super::spark::WRITES, || {
        items.with_history(&["--keep"]).wait_for_err("has its rows kept from now on");
        let mut job = items.with_history(&["--keep", "--again=1"]);
        job.wait_for_err("was read again: 0 inserted, 0 updated, 0 deleted");
        job.interrupt();
        let _ = job.wait();
    });
    let mut job = items.healed(&["--keep"]);
    let default = format!("ALTER TABLE items REPLICA IDENTITY DEFAULT; {UPDATE}");
    items.follow(&mut job, &[(&default, ""), ("TRUNCATE items", "was truncated")]);
}

#[test]
fn a_job_keeps_rows_when_the_owner_takes_the_full_identity_back() {
    const DEFAULT: &str = "ALTER TABLE items REPLICA IDENTITY DEFAULT";
    let items = Items::published("taken_back", "", COLUMNS);
    items.follow(&mut items.healed(&[]), &[(DEFAULT, "was read again"), (UPDATE, "")]);
    drop(items);
    for is_running in [true, false] {
        let items = Items::published(&format!("taken_back_{is_running}"), "", COLUMNS);
        items.sql(&format!("UPDATE items SET name = {LARGE}"));
        let job = items.copied(&[]);
        let job = is_running.then_some(job);
        items.sql(&format!("BEGIN; {DEFAULT}; DELETE FROM items WHERE id = 1; {UPDATE}; COMMIT"));
        let mut job = job.unwrap_or_else(|| items.job(&[]));
        items.await_equal(&mut job);
        job.wait_for_err("of their old rows only the key is right");
    }
}
