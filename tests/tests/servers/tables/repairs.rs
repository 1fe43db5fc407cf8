//! Targets and sources that are not as the job has left them, and `--replace-rows`.

use serde_json::Value;

use super::iceberg::{self, is_copy, python};
use super::items::{ADVICE, COLUMNS, COPY, HISTORY, Items, PUBLISH, REPAIR, UPDATE};

const CHANGES: &str = "DELETE FROM items WHERE id = 2; INSERT INTO items VALUES (0, 'new', 0)";

#[test]
fn a_restored_copy_stops_the_job_and_keeps_its_rows_during_an_interrupted_repair() {
    let items = Items::plain("restored_copy");
    items.fill(6_000);
    let mut job = items.copied(&[]);
    items.back_up_copy();
    items.sql(CHANGES);
    items.await_equal(&mut job);
    items.restore_copy();
    items.sql(UPDATE);
    let _ = job.wait().refused(&["has lost rows", ADVICE]);
    let _ = items.job(&[]).wait().refused(&["has lost rows", ADVICE]);

    let mut job = items.job(&[&REPAIR[..], &["--cost=2000", "--parallelism=3"]].concat());
    assert!(job.wait_until(|| items.count("user_id > id") > 0), "{}", job.err());
    drop(job);
    assert_eq!(items.count("id > 0"), 6_000);
    items.sql("DELETE FROM items WHERE id IN (1, 5999)");
    let _ = items.job(&[]).wait().refused(&["give the job --replace-rows again"]);
    drop(items.copied(&["--replace-rows", "--parallelism=2"]));
    assert_eq!(items.sql("SELECT count(*) FROM pg_class WHERE relname ~ '^gear_stale'"), "0");

    // With state, the option replaces nothing, and the owner's own changes are allowed.
    items.sql(&format!("TRUNCATE {COPY}; INSERT INTO {COPY} VALUES (-1); {UPDATE}"));
    let mut job = items.job(&["--replace-rows"]);
    items.await_rows(&mut job, "TABLE items UNION ALL SELECT -1, NULL, NULL");
    assert!(!job.err().contains("WARN"), "{}", job.err());
    drop(job);
    items.sql("DELETE FROM items");
    drop(items.copied(&REPAIR));
}

#[test]
fn a_copy_that_was_made_again_or_is_another_one_is_noticed_without_a_change() {
    let items = Items::plain("recreated");
    let job = items.copied(&[]);
    job.interrupt();
    let _ = job.wait();
    let create = format!("CREATE TABLE {COPY} ({COLUMNS})");
    items.sql(&format!("DROP TABLE {COPY}; {create}"));
    let _ = items.job(&[]).wait().refused(&["dropped and created again", ADVICE]);
    let job = items.copied(&REPAIR);
    job.interrupt();
    let _ = job.wait();
    items.sql(&format!("CREATE DATABASE elsewhere;\n\\c elsewhere\n{create}"));
    let target = items.services.postgres_url("elsewhere");
    let _ = items.job(&["--target", &target]).wait().refused(&["only later changes", ADVICE]);
}

#[test]
fn one_statement_accepts_a_loss_and_a_start_without_state_is_refused() {
    let items = Items::plain("accepted");
    let mut job = items.copied(&[]);
    for _ in 0..2 {
        items.sql(&format!("DELETE FROM gear_marks; {UPDATE}"));
        let said = job.wait().refused(&["has lost rows"]).err;
        items.sql(said.split('`').find(|it| it.starts_with("INSERT")).unwrap());
        job = items.copied(&["--parallelism=4"]);
    }
    drop(job);
    let _ = items.job(&["--fresh"]).wait().refused(&["has rows from before", ADVICE]);
    items.sql(UPDATE);
    drop(items.copied(&["--fresh", "--write-again"]));
}

#[test]
fn a_second_start_appends_no_row_twice() {
    let items = Items::plain("second_start");
    let appended = |rows: &str| items.sql(&format!("SELECT count(*) FROM {HISTORY}")) == rows;
    let start = |options: &[&str], rows: &str| {
        let mut job = items.with_history(options);
        assert!(job.wait_until(|| appended(rows)), "{}", job.err());
    };
    start(&[], "3");
    let _ = items.with_history(&REPAIR).wait().refused(&["a second time", "--write-again"]);
    // The refusal has left the state alone.
    items.sql("INSERT INTO items VALUES (4, 'd', 4); DELETE FROM items WHERE id = 4");
    start(&[], "5");
    items.sql(&format!(
        "CREATE TABLE new AS TABLE {HISTORY}; DROP TABLE {HISTORY};
         ALTER TABLE new RENAME TO {HISTORY}"
    ));
    let elsewhere = items.with_history(&["--state=elsewhere", "--replace-rows"]);
    let _ = elsewhere.wait().refused(&["a second time"]);
    items.sql(&format!("TRUNCATE {HISTORY}"));
    start(&REPAIR, "3");
    start(&[&REPAIR[..], &["--write-again"]].concat(), "6");
}

#[test]
fn a_repair_does_not_empty_a_copy_because_the_rows_do_not_fit() {
    let items = Items::plain("spoiled_repair");
    drop(items.copied(&[]));
    items.sql("ALTER TABLE items ALTER user_id TYPE numeric USING user_id + 0.5");
    for options in [&REPAIR, &REPAIR[1..]] {
        let _ = items.job(options).wait().refused(&["3 of 3 rows of `items`", "user_id", ADVICE]);
        assert_eq!(items.count("true"), 3);
    }
}

#[test]
fn a_job_that_goes_back_to_older_state_stops_because_its_tables_are_ahead() {
    let items = iceberg::items("older");
    let start = |options: &[&str]| items.job_with_lake(items.services.catalog_url(), options);
    let copy = |options: &[&str]| {
        let mut job = start(options);
        items.await_equal(&mut job);
        assert!(job.wait_until(|| is_copy(&items, "rows.older")), "{}", job.err());
    };
    copy(&[]);
    python::<()>(&items.services, &["analyze", "rows.older"]);
    items.shell("cp -a gear-state older");
    items.sql(CHANGES);
    copy(&[]);
    items.sql("DELETE FROM items WHERE id = 0");
    items.shell("rm -r gear-state && mv older gear-state");
    let _ = start(&["--again=1"]).wait().refused(&["is ahead of the job", "--write-again"]);
    let _ = start(&REPAIR).wait().refused(&["shop.older", "a second time"]);
    copy(&[&REPAIR[..], &["--write-again"]].concat());
}

#[test]
fn a_rollback_in_iceberg_stops_the_job_and_readers_see_the_repair_at_once() {
    let items = iceberg::items("rolled");
    items.fill(6_000);
    let start = |options: &[&str]| items.job_with_lake(items.services.catalog_url(), options);
    let ask = |action| python::<Value>(&items.services, &[action, "rows.rolled"]);
    let mut job = start(&[]);
    for statements in ["", CHANGES] {
        items.sql(statements);
        items.await_equal(&mut job);
        assert!(job.wait_until(|| is_copy(&items, "rows.rolled")), "{}", job.err());
    }
    ask("undo");
    items.sql(UPDATE);
    let _ = job.wait().refused(&["rows.rolled", "was rolled back", ADVICE]);

    let (before, mut job) =
        (ask("read"), start(&[&REPAIR[..], &["--cost=5000", "--write-again"]].concat()));
    assert!(job.wait_until(|| ask("refs").len() == 2), "{}", job.err());
    drop(job);
    assert!(ask("read") == before);
    let mut job = start(&["--replace-rows", "--write-again"]);
    assert!(job.wait_until(|| ask("refs") == ["main"]), "{}", job.err());
    assert!(is_copy(&items, "rows.rolled"));
    items.sql(UPDATE);
    assert!(job.wait_until(|| is_copy(&items, "rows.rolled")), "{}", job.err());
}

#[test]
fn a_source_that_was_restored_with_its_slot_is_noticed_when_its_log_is_long_again() {
    let items = Items::plain("disk_image");
    drop(items.copied(&[]));
    items.while_down("cp -a data backup");
    items.sql(CHANGES);
    drop(items.copied(&[]));
    let rows = items.sql("SELECT json_agg(t) FROM gear_marks t");
    items.while_down("rm -r data && mv backup data");
    // The target stands for one on another server, which has lost nothing.
    items.sql(&format!(
        "{}; DELETE FROM gear_marks;
         INSERT INTO gear_marks SELECT * FROM json_populate_recordset(NULL::gear_marks, '{rows}');
         {UPDATE}; CREATE TABLE long AS SELECT generate_series(1, 100000); SELECT pg_switch_wal()",
        CHANGES.replace("items", COPY)
    ));
    for _ in 0..2 {
        let _ = items.job(&[]).wait().refused(&["backup that lacks changes", "--replace-rows"]);
    }
    drop(items.copied(&["--again=1"]));
}

#[test]
fn a_source_that_was_restored_from_a_dump_empties_no_copy_without_consent() {
    let items = Items::plain("dumped");
    drop(items.copied(&[]));
    items.run(&format!(
        "DROP PUBLICATION PUB ; DROP TABLE items; CREATE TABLE items ({COLUMNS});
         INSERT INTO items VALUES (1); {PUBLISH}"
    ));
    let _ = items.job(&[]).wait().refused(&["restore of a dump", "read_again"]);
    assert_eq!(items.count("true"), 3);
    drop(items.copied(&["--again=1"]));
}

#[test]
fn a_repair_tells_of_a_table_that_deletes_more_or_less_than_its_old_rows() {
    let items = Items::plain("self_willed");
    items.sql(&format!(
        "ALTER TABLE {COPY} SET UNLOGGED;
         ALTER TABLE {COPY} ADD UNIQUE (name),
           ADD FOREIGN KEY (user_id) REFERENCES {COPY} ON DELETE CASCADE;
         INSERT INTO {COPY} VALUES (9, 'b', 9), (2, 'x', 9); UPDATE items SET user_id = 2"
    ));
    let _ = items.job(&REPAIR).wait().refused(&["is unlogged", "SET LOGGED"]);
    items.sql(&format!("ALTER TABLE {COPY} SET LOGGED"));
    let _ = items.job(&REPAIR).wait().refused(&["`.as_replica()`"]);
    drop(items.copied(&["--replace-rows", "--replica"]));
    items.sql(&format!(
        "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE TRIGGER keep BEFORE DELETE ON {COPY} FOR EACH ROW EXECUTE FUNCTION keep();
         DELETE FROM items WHERE id = 3"
    ));
    items.job(&REPAIR).wait_for_err("has kept 1 of the old rows");
}
