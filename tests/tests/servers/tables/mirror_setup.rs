//! What `gear-mirror` says before its first copy.

use super::mirror::{Mirror, PUBLISH};

/// Each of these tables has made PostgreSQL refuse updates, once it was published.
const ODD_TABLES: [(&str, &str); 6] = [
    ("deferred", "(id int PRIMARY KEY DEFERRABLE, n int)"),
    ("keyless", "(id int, n int)"),
    ("nothing", "(id int PRIMARY KEY, n int); ALTER TABLE @ REPLICA IDENTITY NOTHING"),
    (
        "unindexed",
        "(id int NOT NULL, n int); CREATE UNIQUE INDEX @_id ON @ (id);
         ALTER TABLE @ REPLICA IDENTITY USING INDEX @_id; DROP INDEX @_id",
    ),
    (
        "split",
        "(id int, n int) PARTITION BY RANGE (id); CREATE TABLE @_rest PARTITION OF @ DEFAULT",
    ),
    ("computed", "(id int, n int, twice int GENERATED ALWAYS AS (2 * n) STORED)"),
];

/// The statements for each of these tables, whose name stands for `@`.
fn for_each(prefix: &str, statements: impl Fn(&str) -> String) -> String {
    let named = |(name, form)| statements(form).replace('@', &format!("{prefix}_{name}")) + ";";
    ODD_TABLES.into_iter().map(named).collect()
}

fn create(prefix: &str) -> String {
    for_each(prefix, |form| format!("CREATE TABLE @ {form}; INSERT INTO @ VALUES (1), (2)"))
}

fn change(prefix: &str) -> String {
    for_each(prefix, |_| "UPDATE @ SET n = 7; DELETE FROM @ WHERE id = 1".into())
}

fn dry_run(mirror: &Mirror) -> String {
    let done = mirror.start(&["--dry-run"]).wait().ok();
    assert_eq!(
        mirror
            .shop
            .sql("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"),
        ""
    );
    done.out
}

#[test]
fn after_the_statements_of_a_dry_run_the_application_can_change_each_table() {
    let plain = "CREATE TABLE \"a\nb\" (id int PRIMARY KEY);
        CREATE TABLE plain (id bigint PRIMARY KEY, prices numeric(4, 2)[])";
    let mirror = Mirror::new("reviewed", &format!("{} {plain}", create("first")));
    let script = dry_run(&mirror);
    let listed = "-- public.plain\n--   id: long, key\n--   prices: list<decimal(4, 2)>\n";
    assert!(script.contains(listed) && script.contains("first_deferred, no key"), "{script}");
    assert!(script.lines().all(|it| it.starts_with("-- ") || it.ends_with(';')), "{script}");
    mirror.shop.sql(&format!("{script}; {}; {}", change("first"), create("later")));

    let script = dry_run(&mirror);
    assert!(script.ends_with("Statements that the database needs: 0\n"), "{script}");
    let additions = script.lines().filter(|it| it.starts_with("-- ALTER") && it.contains("later_"));
    mirror.shop.sql(&String::from_iter(additions.map(|it| &it[2..])));
    mirror.shop.sql(&change("later"));
    let published =
        "SELECT count(*) FROM pg_publication_tables WHERE tablename ~ '^(first|later)_'";
    assert_eq!(mirror.shop.sql(published), (2 * ODD_TABLES.len()).to_string());
}

#[test]
fn a_misspelled_table_to_skip_is_not_copied() {
    let mirror = Mirror::new("misspelled", &format!("CREATE TABLE secrets (n int); {PUBLISH}"));
    mirror.start(&["--skip=public.secret"]).wait().refused(&["`--skip` names `public.secret`"]);
}

#[test]
fn many_statements_are_left_to_the_dry_run() {
    let tables = (0..30).map(|it| format!("CREATE TABLE t{it} (id int PRIMARY KEY);"));
    let mirror = Mirror::new("large_schema", &String::from_iter(tables));
    mirror.start(&[]).wait().refused(&["add `--dry-run`, which prints the 31 statements"]);
}
