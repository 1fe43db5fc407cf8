//! Ordinary events in a database, after which `gear-mirror` needs no person.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

use super::mirror::{Mirror, PUBLISH};

const ITEMS: &str =
    "CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1), (2), (3)";

#[test]
fn changes_are_not_missed_while_a_table_is_out_of_its_publication() {
    let mirror = Mirror::new(
        "wandering",
        &format!(
            "{ITEMS}; CREATE SCHEMA away; {PUBLISH};
             CREATE TABLE away.days (id int PRIMARY KEY) PARTITION BY RANGE (id);
             CREATE TABLE away.rest PARTITION OF away.days DEFAULT;
             INSERT INTO away.days VALUES (1), (2), (3); ALTER PUBLICATION lake ADD TABLE away.days"
        ),
    );
    let job = mirror.start(&[]);
    mirror.await_equal(&job);
    for statements in [
        "ALTER TABLE items SET SCHEMA away; DELETE FROM away.items WHERE id = 1;
         ALTER TABLE away.items SET SCHEMA public",
        "ALTER TABLE away.days DETACH PARTITION away.rest; DELETE FROM away.rest WHERE id = 1;
         ALTER TABLE away.days ATTACH PARTITION away.rest DEFAULT",
        "ALTER PUBLICATION lake DROP TABLE away.days; DELETE FROM away.days WHERE id = 2;
         ALTER PUBLICATION lake ADD TABLE away.days",
        "ALTER PUBLICATION lake SET (publish = 'insert'); DELETE FROM items WHERE id = 2;
         ALTER PUBLICATION lake SET (publish = 'insert, update, delete, truncate')",
    ] {
        mirror.follow(&job, &format!("BEGIN; {statements}; COMMIT"));
    }
    let mut job = job;
    mirror.shop.sql("CREATE TABLE away.child () INHERITS (items)");
    job.wait_for_err("public.items: away.child inherits from it and is not mirrored");
}

#[test]
fn changes_go_on_while_the_copy_of_another_table_waits_for_a_lock() {
    let mirror = Mirror::new("locked", &format!("{ITEMS}; CREATE TABLE busy (n int); {PUBLISH}"));
    let mut job = mirror.start(&[]);
    mirror.await_equal(&job);
    let mut psql = mirror.shop.client("psql");
    psql.args(["-Xq", "-c", "BEGIN; LOCK busy", "-f-", &mirror.shop.url]).stdin(Stdio::piped());
    let mut psql = psql.spawn().unwrap();
    let locks = "SELECT count(*) FROM pg_locks WHERE relation = 'busy'::regclass AND granted \
        AND mode = 'AccessExclusiveLock'";
    assert!(job.wait_until(|| mirror.shop.sql(locks) == "1"));
    mirror.shop.sql("CREATE TABLE later AS SELECT 1 n");
    job.wait_for_err("has to wait");
    mirror.shop.sql("INSERT INTO items VALUES (4)");
    assert!(job.wait_until(|| mirror.iceberg("read", "items").len() == 4), "{}", job.err());
    assert!(psql.wait().unwrap().success());
    mirror.await_equal(&job);
}

/// A proxy before a server. When the number rises, it forgets its connections and keeps them open.
fn forgetful_proxy(server: String) -> (String, Arc<AtomicU32>) {
    let (listener, generation) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::default());
    let proxy = (listener.local_addr().unwrap().to_string(), Arc::clone(&generation));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&server) else { continue };
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                let generation: Arc<AtomicU32> = Arc::clone(&generation);
                let (born, mut bytes) = (generation.load(Ordering::Relaxed), [0; 8_192]);
                let is_known = move || generation.load(Ordering::Relaxed) == born;
                thread::spawn(move || {
                    while let Ok(len @ 1..) = from.read(&mut bytes) {
                        let _ = is_known().then(|| to.write_all(&bytes[..len]));
                    }
                    let _ = is_known().then(|| to.shutdown(Shutdown::Both));
                });
            }
        }
    });
    proxy
}

/// risingwavelabs/risingwave 25199
#[test]
fn the_mirror_connects_again_when_its_connections_go_silent() {
    let mirror = Mirror::new("silent", &format!("{ITEMS}; {PUBLISH}"));
    let url = &mirror.shop.url;
    let server = url.split(['@', '/']).nth(3).unwrap();
    let (proxy, generation) = forgetful_proxy(server.to_owned());
    let url = url.replace(server, &proxy);
    let job = mirror.start_as(&url, mirror.shop.services.catalog_url(), &[]);
    mirror.await_equal(&job);
    generation.fetch_add(1, Ordering::Relaxed);
    mirror.follow(&job, "DELETE FROM items WHERE id = 1");
}
