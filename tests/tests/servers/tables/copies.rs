//! The sinks and targets as teams have them: with unique columns, foreign keys and a pool.

use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use gear_tests::services::{Kind, PASSWORD};

use super::iceberg::python;
use super::items::{COLUMNS, COPY, Items, ROWS};

/// The statements that publish these tables.
fn published(tables: &str) -> String {
    let full = |table| format!("ALTER TABLE {table} REPLICA IDENTITY FULL;");
    tables.split(", ").map(full).collect::<String>() + "CREATE PUBLICATION PUB FOR TABLE " + tables
}

#[test]
fn a_unique_value_passes_from_row_to_row_without_a_temporary_table() {
    let items = Items::published("unique_names", "", &COLUMNS.replace("text", "text UNIQUE"));
    items.sql(&format!(
        "ALTER TABLE {COPY} ADD UNIQUE (name);
         INSERT INTO items SELECT i, i, i FROM generate_series(4, 3000) i"
    ));
    let mut job = items.job(&[]);
    let rename = |pairs: &[(u32, &str)]| {
        let one =
            |(id, name): &(_, _)| format!("UPDATE items SET name = '{name}' WHERE id = {id};");
        pairs.iter().map(one).collect::<String>()
    };
    for statements in [
        "",
        "DELETE FROM items WHERE id = 9; INSERT INTO items VALUES (0, '9')",
        &rename(&[(8, "old"), (7, "8"), (8, "older")]),
        &rename(&[(1, "spare"), (2, "a"), (1, "b")]),
        "UPDATE items SET id = -id WHERE id > 2900",
        "UPDATE items SET name = '-' || name; UPDATE items SET name = 3001 - id WHERE id > 9",
    ] {
        items.sql(&format!("BEGIN; {statements}; COMMIT"));
        items.await_equal(&mut job);
    }
    assert_eq!(items.sql("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'pg_temp%'"), "0");
}

#[test]
fn a_unique_value_passes_to_a_row_that_an_interrupted_snapshot_has_not_read_yet() {
    let items = Items::published("resumed", "", COLUMNS);
    items.sql(&format!(
        "ALTER TABLE {COPY} ADD UNIQUE (name);
         INSERT INTO items SELECT i, i, i FROM generate_series(4, 6000) i"
    ));
    let copied = || items.sql(&format!("SELECT count(*) FROM {COPY}")).parse::<u32>().unwrap();
    for (id, name) in [(1, "a"), (2, "b")] {
        let (before, mut job) = (copied(), items.job(&["--cost=2000"]));
        assert!(job.wait_until(|| copied() > before + 100), "{}", job.err());
        drop(job);
        items.sql(&format!(
            "DELETE FROM items WHERE id = {id};
             UPDATE items SET name = '{name}' WHERE id = 5000 + {id}"
        ));
    }
    items.await_equal(&mut items.job(&[]));
}

#[test]
fn copies_with_a_foreign_key_between_them_are_told_to_write_as_replicas() {
    let items = Items::new(
        "linked",
        &format!(
            r#"CREATE TABLE items ({COLUMNS}); CREATE TABLE users ({COLUMNS}); {ROWS};
               CREATE TABLE "users copy" ({COLUMNS}); {};
               ALTER TABLE {COPY} ADD FOREIGN KEY (user_id) REFERENCES "users copy";"#,
            published("items, users")
        ),
    );
    // These rows are only early, so they do not belong among the rejects.
    let _ = items.job(&["--also=users", "--rejects"]).wait().refused(&["`.as_replica()`"]);
    items.await_equal(&mut items.job(&["--also=users", "--rejects", "--replica"]));
    assert_eq!(items.sql("SELECT count(*) FROM refused"), "0");
}

#[test]
fn no_value_is_cut_and_a_running_job_tells_of_each_kind_of_refused_row() {
    let items = Items::published("cut", "CREATE DOMAIN short AS varchar(2)", COLUMNS);
    items.sql(&format!(
        "ALTER TABLE {COPY} ALTER name TYPE short, ALTER user_id TYPE smallint,
           ALTER id ADD GENERATED ALWAYS AS IDENTITY;
         INSERT INTO items VALUES (4, 'long', 4), (5, 'e', 50000), (6, 'longer', 6)"
    ));
    let _ = items.job(&[]).wait().refused(&["too long", "the row is", "long\\t4", ".rejects("]);
    let mut job = items.job(&["--rejects"]);
    items.await_rows(&mut job, "SELECT * FROM items WHERE id < 4");
    job.wait_for_err("2 rows of one kind so far, which `refused` has instead: value too long");
    job.wait_for_err("has refused a row so far");
    items.sql("UPDATE items SET name = 'ok', user_id = 1");
    items.await_equal(&mut job);
}

#[test]
fn the_next_version_goes_on_after_a_column_of_the_target_was_dropped() {
    let table = format!("CREATE TABLE items ({COLUMNS}); {ROWS}; {}", published("items"));
    let items = Items::on(Kind::Tables, "narrowed", &table);
    let (services, catalog) = (&*items.services, items.services.catalog_url());
    let logged = || python::<serde_json::Value>(services, &["read", "shop.narrowed"]).len();
    let mut job = items.job_with_lake(catalog, &[]);
    items.await_equal(&mut job);
    assert!(job.wait_until(|| logged() == 3), "{}", job.err());
    python::<()>(services, &["drop", "shop.narrowed", "after.user_id"]);
    items.sql("INSERT INTO items VALUES (4, 'd', 4)");
    let _ = job.wait().refused(&["user_id"]);
    let mut job = items.job_with_lake(catalog, &["--narrow"]);
    job.wait_for_err("staged rows with `user_id`");
    assert!(job.wait_until(|| logged() == 4), "{}", job.err());
    drop(job);

    let mut job = items.job(&["--fresh"]);
    items.sql("UPDATE items SET user_id = 7");
    items.await_equal(&mut job);
    items.sql(&format!("ALTER TABLE {COPY} DROP user_id; UPDATE items SET name = 'x'"));
    let _ = job.wait().refused(&["user_id"]);
    let mut job = items.job(&["--narrow"]);
    job.wait_for_err("staged rows with `user_id`");
    items.await_rows(&mut job, "SELECT id, name FROM items");
}

#[test]
fn a_sink_behind_a_pool_of_transactions_leaves_no_settings_to_other_clients() {
    if !std::path::Path::new("/usr/sbin/pgbouncer").exists() {
        return gear_tests::skip("PgBouncer is not installed");
    }
    let items = Items::published("pooled", "", COLUMNS);
    let server = items.sql("SHOW port");
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let owner = if std::fs::metadata(items.room.path("")).unwrap().uid() == 0 {
        "user = nobody"
    } else {
        ""
    };
    items.room.write(
        "pool.ini",
        format!(
            "[databases]\n* = host=127.0.0.1 port={server} user=gear password={PASSWORD}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = any\npool_mode = transaction\ndefault_pool_size = 1\n\
             server_lifetime = 1\n{owner}\n"
        ),
    );
    let mut command = Command::new("/usr/sbin/pgbouncer");
    command.arg(items.room.path("pool.ini"));
    let mut pool = items.room.start_command(command);
    assert!(pool.wait_until(|| TcpStream::connect(("127.0.0.1", port)).is_ok()), "{}", pool.err());
    let url = format!("postgres://gear@127.0.0.1:{port}/pooled");
    let mut job = items.job(&["--target", &url, "--rejects"]);
    for _ in 0..8 {
        items.sql("UPDATE items SET user_id = user_id + 1");
        items.await_equal(&mut job);
        let set = "SELECT name FROM pg_settings WHERE source = 'session' AND name ~ 'timeout|sync'";
        let asked = items.client("psql").args(["-XAtc", set, &url]).output().unwrap();
        assert!(asked.status.success() && asked.stdout.is_empty(), "{asked:?}");
    }
    assert!(!job.err().contains("warning"), "{}", job.err());
}
