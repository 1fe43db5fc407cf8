//! The source shares its database with an application, and with the tables of others.

use std::process::Stdio;

use super::items::{COLUMNS, Items, ROWS, UPDATE};

#[test]
fn a_migration_does_not_wait_for_a_snapshot() {
    let items = Items::plain("polite");
    // More than the buffers between the server and the job take.
    items.sql("INSERT INTO items SELECT i, repeat('x', 900), i FROM generate_series(4, 90000) i");
    for migration in ["ALTER TABLE items ADD more int", "CREATE INDEX CONCURRENTLY ON items (id)"] {
        let (before, mut job) = (items.count("true"), items.job(&["--cost=2000", "--history"]));
        assert!(job.wait_until(|| items.count("true") > before + 1_000), "{}", job.err());
        items.sql(&format!("SET lock_timeout = '10s'; {migration}; {UPDATE} WHERE id % 999 = 1"));
        job.wait_for_err("lets it pass");
    }
    let mut job = items.copied(&["--history"]);
    assert!(job.wait_until(|| items.has_total("items")), "{}", job.err());
}

#[test]
fn in_a_publication_of_all_tables_others_may_be_locked_and_a_load_may_be_unlogged() {
    let tables = format!("CREATE TABLE items ({COLUMNS}); {ROWS}; CREATE TABLE other ()");
    let items =
        Items::new("all_tables", &format!("{tables}; CREATE PUBLICATION PUB FOR ALL TABLES"));
    drop(items.copied(&[]));
    let mut psql = items.client("psql");
    psql.args(["-Xq", "-c", "BEGIN; LOCK other", "-f-", &items.url]).stdin(Stdio::piped());
    let mut psql = psql.spawn().unwrap();
    while items.sql("SELECT count(*) FROM pg_locks WHERE relation = 'other'::regclass") == "0" {}
    items.sql(UPDATE);
    let mut job = items.copied(&[]);
    assert!(psql.wait().unwrap().success() && !job.err().contains("WARN"), "{}", job.err());
    items.sql(&format!(
        "BEGIN; ALTER TABLE items SET UNLOGGED; {UPDATE}; ALTER TABLE items SET LOGGED; COMMIT"
    ));
    items.await_equal(&mut job);
}
