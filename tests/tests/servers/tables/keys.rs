//! The source and the sink identify a row in different ways.

use super::items::{COLUMNS, COPY, Items, PUBLISH, REPAIR, ROWS};

/// Each row gets the name of the next one, and the last row that of the first.
const ROTATE: &str = "UPDATE items SET name = next FROM (SELECT id AS own,
    coalesce(lead(name) OVER w, first_value(name) OVER w) AS next FROM items
    WINDOW w AS (ORDER BY id)) n WHERE id = own";

/// A table with unique names, and a copy that is altered in this way.
fn named(database: &str, altered: &str) -> Items {
    Items::new(
        database,
        &format!(
            "CREATE EXTENSION citext; CREATE TABLE items ({COLUMNS}, UNIQUE (name) DEFERRABLE);
             {ROWS}; {PUBLISH}; ALTER TABLE {COPY} {altered}"
        ),
    )
}

fn by_name(database: &str, kind: &str) -> Items {
    let key = r#"DROP CONSTRAINT "items copy_pkey", ADD PRIMARY KEY (name)"#;
    named(database, &format!("ALTER name TYPE {kind}, {key}"))
}

/// Rotates the names while the job streams, and then while its slot is gone.
fn rotate(items: &Items, options: &[&str]) {
    items.fill(3_000);
    let mut job = items.copied(&[]);
    let swap = "UPDATE items SET name = translate(name, 'ab', 'ba') WHERE id < 3";
    for statement in [swap, ROTATE] {
        items.sql(statement);
        items.await_equal(&mut job);
    }
    drop(job);
    items.with_free_slot("pg_drop_replication_slot(current_database())");
    items.sql(&format!("DELETE FROM items WHERE id % 100 = 0; {ROTATE}"));
    items.copied(options).wait_for_err("0 inserted, 2970 updated, 30 deleted");
}

#[test]
fn rows_exchange_the_values_that_are_the_key_of_the_sink() {
    for identity in ["default", "full"] {
        let items = by_name(&format!("other_key_{identity}"), "text");
        items.sql(&format!("ALTER TABLE items REPLICA IDENTITY {identity}"));
        rotate(&items, &["--cost=300"]);
    }
}

#[test]
fn rows_exchange_the_values_of_a_second_unique_index_of_the_sink() {
    for (name, null) in [("second_index", "DROP"), ("second_key", "SET")] {
        let items = named(name, &format!("ADD UNIQUE (name), ALTER name {null} NOT NULL"));
        rotate(&items, &["--cost=1000"]);
        assert_eq!(items.sql("SELECT count(*) FROM gear_waiting"), "0");
    }
}

#[test]
fn a_repair_does_not_delete_rows_that_have_exchanged_their_unique_values() {
    let items = named("referred", "ADD UNIQUE (name), ALTER name SET NOT NULL");
    items.sql(&format!(
        "INSERT INTO {COPY} TABLE items; CREATE TABLE child AS SELECT id FROM items; {ROTATE};
         ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES {COPY} ON DELETE CASCADE"
    ));
    drop(items.copied(&REPAIR));
    assert_eq!(items.sql("SELECT count(*) FROM child"), "3");
}

#[test]
fn a_partial_index_protects_the_key_of_the_sink_and_without_any_the_job_warns() {
    let items = by_name("unprotected", "text");
    items.sql("ALTER TABLE items DROP CONSTRAINT items_name_key");
    let mut job = items.copied(&[]);
    // An epoch can end between two of the updates.
    items.fill(100);
    items.sql(ROTATE);
    job.wait_for_err("two different rows have had the key");
    drop(job);
    drop(items.copied(&REPAIR));
    items.with_free_slot("pg_drop_replication_slot(current_database())");
    items.sql(&format!("{ROTATE}; CREATE UNIQUE INDEX ON items (name) WHERE name IS NOT NULL"));
    let job = items.copied(&[]);
    assert!(!job.err().contains("two different rows"), "{}", job.err());
}

#[test]
fn a_key_changes_to_a_spelling_that_is_the_same_for_the_database() {
    let items = by_name("spelled", "citext");
    let mut job = items.copied(&[]);
    for statements in [
        "UPDATE items SET name = upper(name)",
        "UPDATE items SET name = lower(name); UPDATE items SET name = upper(name) WHERE id = 1",
        "DELETE FROM items WHERE id = 2; INSERT INTO items VALUES (4, 'B', 4)",
    ] {
        items.sql(&format!("BEGIN; {statements}; COMMIT"));
        items.await_equal(&mut job);
    }
    assert!(!job.err().contains("WARN"), "{}", job.err());
    items.sql("INSERT INTO items VALUES (5, 'C', 5)");
    job.wait_for_err("the keys (C) and (c) are equal");
}
