//! The source and tables as teams have them: it gets them right, or it says why not.

use super::items::{COLUMNS, COPY, Items, ROWS};

const FULL: &str = "ALTER TABLE items REPLICA IDENTITY FULL";
const PARTITIONED: &str = "CREATE TABLE items (id bigint PRIMARY KEY, name text, user_id bigint)
    PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF items FOR VALUES FROM (0) TO (10)";

#[test]
fn the_application_can_write_after_all_advice() {
    let table = format!("CREATE TABLE items ({COLUMNS}, secret text)");
    let generated = |kind: &str| {
        format!("CREATE TABLE items ({COLUMNS}, twice bigint GENERATED ALWAYS AS (2 * id) {kind})")
    };
    let other = "CREATE PUBLICATION other FOR TABLE";
    let mut cases = vec![
        (format!("{table}; CREATE PUBLICATION PUB FOR TABLE items (id, name, user_id)"), "list of"),
        (format!("{table}; {other} items (id, name)"), "`other` has a list of columns"),
        (format!("{PARTITIONED}; {other} low (id)"), "`other` has a list of columns"),
        (format!("{table}; {other} items (id) WITH (publish = 'insert')"), ""),
        (format!("{PARTITIONED}; CREATE PUBLICATION PUB FOR TABLE items"), "other subscribers"),
        (generated("STORED"), ""),
    ];
    if Items::new("advice", "").is_version_18() {
        cases.push((generated("VIRTUAL"), "is virtual"));
        cases.push((format!("{}; {other} items", generated("STORED")), "generated columns out"));
    }
    for (number, (statements, refusal)) in cases.iter().enumerate() {
        let items = Items::new(&format!("advice{number}"), &format!("{statements}; {ROWS}"));
        // With `.ignore_truncate()`, no rows are kept.
        let said = items.job(&["--lenient"]).wait().refused(&[refusal]).err;
        assert_eq!(said.contains("run: "), refusal.is_empty(), "{statements}: {said}");
        if refusal.is_empty() {
            items.follow_advice(&said);
        }
        // Kept rows need no full identity, so only a publication's setting is still in the way.
        let works = *refusal != "other subscribers";
        if works && !refusal.is_empty() && !statements.contains("PUB ") {
            items.follow_advice(&items.job(&[]).wait().err);
        }
        let mut job = items.job(&[]);
        items.sql("UPDATE items SET user_id = 7; DELETE FROM items WHERE id = 1");
        if works {
            items.await_equal(&mut job);
        }
    }
}

#[test]
fn a_table_whose_copy_would_be_wrong_is_refused_but_one_that_is_being_read_only_warns() {
    let unlogged = "CREATE UNLOGGED TABLE high PARTITION OF items FOR VALUES FROM (10) TO (20)";
    let (table, publication) =
        (format!("CREATE TABLE items ({COLUMNS})"), "CREATE PUBLICATION PUB");
    let child = "CREATE TABLE child () INHERITS (items)";
    for (number, (statements, says)) in [
        (table.replace("KEY", "KEY DEFERRABLE"), "`DEFERRABLE`"),
        (table.replace("TABLE", "UNLOGGED TABLE"), "items is unlogged"),
        (format!("{PARTITIONED}; {unlogged}"), "high is unlogged"),
        (format!("{table}; {child}"), "child inherits from"),
        (
            table.replace("user_id bigint", "user_id int GENERATED ALWAYS AS (1) STORED"),
            "generated",
        ),
        (
            format!("{table}; {publication} FOR TABLE items (id, name) WITH (publish = 'insert')"),
            "`user_id` of",
        ),
    ]
    .iter()
    .enumerate()
    {
        let items = Items::new(&format!("refused{number}"), statements);
        let _ = items.job(&[]).wait().refused(&[says]);
    }
    let items = Items::published("tolerated", "", COLUMNS);
    items.await_equal(&mut items.job(&[]));
    items.sql(&format!("{child}; UPDATE items SET user_id = 7"));
    let mut job = items.job(&[]);
    job.wait_for_err("child inherits from");
    items.await_equal(&mut job);
}

#[test]
fn a_field_finds_its_column_in_any_case_and_what_a_copy_will_lack_is_told() {
    let items = Items::published("alike", "", r#""ID" int PRIMARY KEY, other text, "userId" int"#);
    items.run("ALTER PUBLICATION PUB SET (publish = 'insert, update, truncate')");
    let _ = items.job(&[]).wait().refused(&["leaves `delete` out", "allow_partial_publication"]);
    let (mut job, rows) = (items.job(&["--lenient"]), r#"SELECT "ID", NULL, "userId" FROM items"#);
    items.await_rows(&mut job, rows);
    items.sql(r#"UPDATE items SET "userId" = 7"#);
    items.await_rows(&mut job, rows);
    assert_eq!(job.err().matches("no column for the optional field `name`,").count(), 1);
}

#[test]
fn a_migration_that_changes_values_unseen_stops_the_job_whether_it_runs_or_not() {
    let swap = "ALTER TABLE items ADD next bigint; UPDATE items SET next = 100 * user_id;
        BEGIN; ALTER TABLE items DROP user_id; ALTER TABLE items RENAME next TO user_id; COMMIT";
    let cases = [
        (swap, "has another column under the name `user_id`"),
        ("ALTER TABLE items ALTER user_id TYPE bigint USING 100 * user_id", "ALTER TYPE .. USING"),
        ("ALTER TABLE items ALTER user_id TYPE text USING -user_id", "`user_id` was altered"),
        ("ALTER TYPE letter RENAME VALUE 'a' TO 'z'", "a label of its enum"),
        ("ALTER TABLE items DROP name", "has lost the column `name`"),
        ("ALTER TABLE items DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (name)", "another primary"),
        (
            "BEGIN; CREATE TABLE new (LIKE items INCLUDING ALL);
             ALTER PUBLICATION PUB ADD TABLE new; ALTER TABLE new REPLICA IDENTITY FULL;
             ALTER TABLE items RENAME TO old; ALTER TABLE new RENAME TO items; COMMIT",
            "another table has got its name",
        ),
    ];
    for (number, (statements, says)) in cases.into_iter().enumerate() {
        let letters = "CREATE TYPE letter AS ENUM ('a', 'b', 'c')";
        let columns = COLUMNS.replace("text", "letter");
        let items = Items::published(&format!("unseen{number}"), letters, &columns);
        let mut job = items.job(&[]);
        items.await_equal(&mut job);
        items.run(statements);
        let _ = job.wait().refused(&[says]);
        let _ = items.job(&[]).wait().refused(&[says]);
        if number == 0 {
            let mut job = items.job(&["--lenient"]);
            job.wait_for_err(says);
            items.sql("UPDATE items SET name = 'c'");
            items.await_equal(&mut job);
            drop(job);
            items.sql("UPDATE items SET name = 'b'");
            items.await_equal(&mut items.job(&[]));
        }
    }
}

#[test]
fn ordinary_migrations_and_maintenance_go_on() {
    let items = Items::published("ordinary", "", "id int PRIMARY KEY, name varchar(9), x int");
    let mut job = items.job(&[]);
    items.await_rows(&mut job, "SELECT id, name, NULL FROM items");
    for statements in [
        "ALTER TABLE items ADD user_id int",
        "VACUUM FULL items",
        "ALTER TABLE items ALTER name TYPE varchar(20), ALTER name SET NOT NULL",
        "CLUSTER items USING items_pkey",
        "ALTER TABLE items ALTER name SET DEFAULT 'x'",
        "ALTER TABLE items ALTER name TYPE text",
        "ALTER TABLE items DROP x, ADD y float DEFAULT random()",
    ] {
        items.sql(statements);
        let update = "UPDATE items SET user_id = coalesce(user_id, 0) + 1";
        items.sql(update);
        items.await_equal(&mut job);
        // An altered column and the next rewrite would together look like `USING`, which stops the
        // job. A start reads the catalog, so the job sees each migration alone.
        job.kill();
        job = items.job(&[]);
        items.sql(update);
        items.await_equal(&mut job);
    }
}

#[test]
fn the_copy_has_the_rows_that_decode() {
    let items = Items::published("decoded", "", "id int PRIMARY KEY, name text, user_id text");
    items.sql("UPDATE items SET user_id = 'bad' WHERE id = 1");
    let (mut job, good) =
        (items.job(&[]), "SELECT id, name, user_id::int FROM items WHERE user_id < 'a'");
    for statements in [
        "",
        "UPDATE items SET user_id = '7' WHERE id = 1",
        "UPDATE items SET user_id = 'bad' WHERE id > 1",
        "UPDATE items SET name = 'x'; UPDATE items SET user_id = '8', id = 4 WHERE id = 3",
        "DELETE FROM items WHERE id < 3",
    ] {
        items.sql(statements);
        items.await_rows(&mut job, good);
    }
    job.wait_for_err("that does not decode was deleted");
    job.interrupt();
    let ended = job.wait();
    assert!((ended.out + &ended.err).contains("5 quarantined"), "{}", ended.err);
}

#[test]
fn partitions_are_checked_also_for_the_time_in_which_the_job_was_stopped() {
    let via_root = "CREATE PUBLICATION PUB FOR TABLE items WITH (publish_via_partition_root)";
    let low = FULL.replace("items", "low");
    let items = Items::new("stopped", &format!("{PARTITIONED}; {FULL}; {low}; {via_root}; {ROWS}"));
    // Its rows are not kept, as in the state of a release.
    items.await_equal(&mut items.job(&["--lenient"]));
    let new = |name: &str| {
        format!(
            "CREATE TABLE {name} PARTITION OF items FOR VALUES FROM (10) TO (20);
             INSERT INTO items VALUES (11, 'k', 11), (12, 'l', 12)"
        )
    };
    items.sql(&format!("TRUNCATE low; {}; DROP TABLE brief", new("brief")));
    let mut job = items.job(&[]);
    job.wait_for_err("low was rewritten or truncated");
    job.wait_for_err("brief was detached or dropped");

    // The server sends this delete as a whole row, with nulls.
    items.sql(&format!("{}; DELETE FROM {COPY} WHERE id < 10", new("high")));
    job.wait_for_err("`ALTER TABLE high REPLICA IDENTITY FULL`");
    items.await_equal(&mut job);
    items.sql("DELETE FROM items WHERE id = 11");
    let _ = job.wait().refused(&["without its old row"]);
}
