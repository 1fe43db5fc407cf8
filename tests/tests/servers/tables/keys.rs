//! The source and the sink identify a row in different ways.

use super::items::{COLUMNS, COPY, Items, PUBLISH, ROWS};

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
    rotate(&by_name("other_key", "text"), &["--cost=300"]);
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
