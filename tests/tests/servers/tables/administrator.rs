//! A random administrator. A seed draws a schedule of writes, migrations and crashes, and one rule
//! holds: the copy equals the source, or the job has said why not. A schedule without harm must not
//! stop the job. The servers are real, because a model would share the beliefs of the connector.
//!
//! With kept rows the rule is stricter: the copies and the totals are right after each schedule.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use gear_tests::process::{Dice, Running};
use gear_tests::services::Kind;
use serde::Deserialize;

use super::iceberg::python;
use super::items::{COLUMNS, COPY, HISTORY, Items};

/// Enough for back-pressure in the snapshot.
const ROWS: u64 = 6_000;
/// Rows up to this id are never deleted, so the rows that refer to their copies must stay.
const LASTING: u64 = 20;
const LOW: &str = "CREATE TABLE low PARTITION OF second FOR VALUES FROM (0) TO (3000)";

enum Action {
    Sql(String),
    Wait(u64),
    Kill,
    /// Kills the job as soon as it has got some changes of a second read.
    KillInResync,
    /// Drops the slot and writes, while the job is stopped.
    DropSlot,
    Crash,
    /// The server begins a new timeline, as a promoted standby does.
    Promote,
    /// The server goes back to a copy of its disk, while the job is stopped.
    Restore,
    /// Another program appends to the table of Iceberg, and expires its snapshots.
    Meddle,
    /// The catalog carries out the next commit, and its answer is lost.
    LoseAnswer,
}

fn harmless(dice: &mut Dice, has_lake: bool) -> Action {
    let table = ["items", "second"][dice.below(2) as usize];
    let (id, other) = (LASTING + 1 + dice.below(ROWS - LASTING), ROWS + dice.below(1 << 40));
    let (one, two) = (1 + dice.below(LASTING), id);
    Action::Sql(match dice.below(if has_lake { 34 } else { 28 }) {
        0..3 => format!("UPDATE {table} SET user_id = user_id + 1 WHERE id % 50 = {}", id % 50),
        3 => format!("DELETE FROM {table} WHERE id BETWEEN {id} AND {id} + 30"),
        4 => format!(
            "INSERT INTO {table} (id, name, user_id)
             SELECT i, i, 0 FROM generate_series({other}, {other} + 99) i"
        ),
        5 => format!("UPDATE {table} SET id = {other} WHERE id = {id}"),
        6..9 => format!(
            "DO $$ DECLARE a text := (SELECT name FROM items WHERE id = {one});
               b text := (SELECT name FROM items WHERE id = {two}); BEGIN
               UPDATE items SET name = NULL WHERE id = {one};
               UPDATE items SET name = a WHERE id = {two};
               UPDATE items SET name = b WHERE id = {one}; END $$"
        ),
        9 => format!("VACUUM FULL {table}"),
        10..13 => format!("ALTER TABLE {table} ADD c{other} float DEFAULT random()"),
        13 => format!("ALTER TABLE {table} ALTER user_id TYPE bigint"),
        14 => format!("ALTER TABLE {table} ALTER user_id SET DEFAULT {id}"),
        15 => format!("BEGIN; LOCK {COPY}; SELECT pg_sleep(0.4); COMMIT"),
        16 => "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
               WHERE application_name ~ '^gear'"
            .into(),
        17..22 => return Action::Wait(dice.below(600)),
        22..26 => return Action::Kill,
        26 => return Action::Crash,
        27 => return Action::Promote,
        28..30 => return Action::Meddle,
        _ => return Action::LoseAnswer,
    })
}

/// An action that the job cannot follow, and what the job has to say then.
fn harmful(dice: &mut Dice) -> (Action, &'static [&'static str]) {
    let (sql, says): (&str, &[&str]) = match dice.below(8) {
        0 => (
            "ALTER TABLE items ADD next bigint; UPDATE items SET next = user_id + 1; BEGIN;
             ALTER TABLE items DROP user_id; ALTER TABLE items RENAME next TO user_id; COMMIT",
            &["`user_id`"],
        ),
        1 => ("ALTER TABLE items ALTER user_id TYPE bigint USING user_id + 1", &["USING"]),
        2 => (
            "BEGIN; ALTER TABLE items RENAME user_id TO x; UPDATE items SET x = x + 1;
             ALTER TABLE items RENAME x TO user_id; COMMIT",
            &["`user_id`"],
        ),
        3 => ("TRUNCATE second", &["`.ignore_truncate()`"]),
        4 => (
            "ALTER PUBLICATION PUB DROP TABLE second; UPDATE second SET user_id = -1;
             ALTER PUBLICATION PUB ADD TABLE second",
            &["publication"],
        ),
        5 => ("UPDATE items SET user_id = -99 WHERE id % 7 = 0 AND id < 99", &["check constraint"]),
        _ => return (Action::Restore, &["backup that lacks changes", "has lost rows"]),
    };
    (Action::Sql(sql.into()), says)
}

/// Actions that send no changes, for kept tables. `second` has the partitions `low` and `high`.
fn unseen(dice: &mut Dice) -> Vec<Action> {
    let (table, id) = (["items", "second"][dice.below(2) as usize], dice.below(1 << 40));
    let fill = "INSERT INTO second (id, user_id) SELECT i, 1 FROM generate_series(1, 900) i";
    let sql = match dice.below(10) {
        0 => format!(
            "ALTER TABLE {table} ADD next bigint; UPDATE {table} SET next = user_id + 1;
             ALTER TABLE {table} DROP user_id; ALTER TABLE {table} RENAME next TO user_id"
        ),
        1 | 2 => format!("ALTER TABLE {table} ALTER user_id TYPE bigint USING user_id + 1"),
        3 => format!(
            "ALTER TABLE {table} RENAME user_id TO x; UPDATE {table} SET x = x + 1;
             ALTER TABLE {table} RENAME x TO user_id"
        ),
        4 => format!("TRUNCATE {}; {fill}", ["second", "low"][dice.below(2) as usize]),
        5 => format!("DROP TABLE low; {LOW}; {fill}"),
        6 => "ALTER TABLE second DETACH PARTITION high; UPDATE high SET user_id = user_id + 1;
              ALTER TABLE second ATTACH PARTITION high DEFAULT"
            .into(),
        7 => format!(
            "ALTER PUBLICATION PUB DROP TABLE {table}; DELETE FROM {table} WHERE id % 99 = 77;
             UPDATE {table} SET user_id = user_id + 1; ALTER PUBLICATION PUB ADD TABLE {table}"
        ),
        8 => format!(
            "CREATE TABLE t{id} (LIKE items INCLUDING ALL); ALTER PUBLICATION PUB ADD TABLE t{id};
             INSERT INTO t{id} SELECT id, name FROM items WHERE id % 99 <> 88;
             UPDATE t{id} SET user_id = {}; DROP TABLE items; ALTER TABLE t{id} RENAME TO items",
            id % 99
        ),
        _ => return vec![Action::DropSlot, Action::KillInResync],
    };
    let kill = (dice.below(2) == 0).then_some(Action::KillInResync);
    [Action::Sql(sql)].into_iter().chain(kill).collect()
}

/// Copies bytes as long as they pass.
fn pass(mut from: TcpStream, mut to: TcpStream, passes: impl Fn(&[u8]) -> bool + Send + 'static) {
    thread::spawn(move || {
        let mut bytes = vec![0; 65_536];
        while let Ok(len @ 1..) = from.read(&mut bytes)
            && passes(&bytes[..len])
            && to.write_all(&bytes[..len]).is_ok()
        {}
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Passes connections on to the catalog, and cuts one behind a commit when it is told to.
fn proxy(catalog: &str, loses: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let address = catalog.trim_start_matches("http://").to_owned();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&address).unwrap();
            let (loses, is_lost) = (Arc::clone(&loses), Arc::new(AtomicBool::new(false)));
            let noted = Arc::clone(&is_lost);
            let request = move |bytes: &[u8]| {
                if bytes.starts_with(b"POST") && loses.swap(false, Ordering::SeqCst) {
                    noted.store(true, Ordering::SeqCst);
                }
                true
            };
            pass(client.try_clone().unwrap(), server.try_clone().unwrap(), request);
            pass(server, client, move |_| !is_lost.load(Ordering::SeqCst));
        }
    });
    url
}

struct Run {
    items: Items,
    name: String,
    cost: String,
    is_kept: bool,
    /// The URL of the proxy, if the job has a table of Iceberg.
    lake: Option<String>,
    loses: Arc<AtomicBool>,
    /// What the earlier processes of the job have said.
    said: String,
}

impl Run {
    fn new(seed: u64, has_lake: bool, cost: u64, is_kept: bool) -> Self {
        let table = |name| {
            format!(
                "CREATE TABLE {name} (id bigint PRIMARY KEY, name text UNIQUE, user_id int);
                 INSERT INTO {name} SELECT i, i, 0 FROM generate_series(1, {ROWS}) i;
                 ALTER TABLE {name} REPLICA IDENTITY FULL;"
            )
        };
        let statements = format!(
            r#"{}{} CREATE PUBLICATION PUB FOR TABLE items, second;
               ALTER TABLE {COPY} ADD UNIQUE (name), ADD CHECK (user_id > -50);
               CREATE TABLE "second copy" (LIKE {COPY} INCLUDING ALL);
               CREATE TABLE child (id bigint REFERENCES {COPY} ON DELETE CASCADE);
               CREATE TABLE adopted (id bigint);
               CREATE FUNCTION adopt() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
                 INSERT INTO child VALUES (new.id); INSERT INTO adopted VALUES (new.id);
                 RETURN NULL; END';
               CREATE TRIGGER adopt AFTER INSERT ON {COPY} FOR EACH ROW
                 WHEN (new.id <= {LASTING}) EXECUTE FUNCTION adopt();
               ALTER SYSTEM SET restore_command = 'false'"#,
            table("items"),
            table("second")
        );
        let (name, loses) = (format!("schedule{seed}_{is_kept}"), Arc::default());
        let items =
            Items::on(if has_lake { Kind::Tables } else { Kind::Postgres }, &name, &statements);
        if is_kept {
            // A second read does not know in which order rows have exchanged their unique values.
            items.run(&format!(
                r#"DROP TABLE second; CREATE TABLE second ({COLUMNS}) PARTITION BY RANGE (id);
                   {LOW}; CREATE TABLE high PARTITION OF second DEFAULT;
                   INSERT INTO second TABLE items; ALTER PUBLICATION PUB ADD TABLE second;
                   ALTER PUBLICATION PUB SET (publish_via_partition_root);
                   ALTER TABLE {COPY} DROP CONSTRAINT "items copy_name_key";
                   ALTER TABLE items DROP CONSTRAINT items_name_key, REPLICA IDENTITY {},
                     ALTER name SET STORAGE EXTERNAL;
                   UPDATE items SET name = repeat('x', 2500) || id WHERE id % 8 = 0"#,
                if seed.is_multiple_of(4) { "FULL" } else { "DEFAULT" }
            ));
        }
        let lake = has_lake.then(|| proxy(items.services.catalog_url(), Arc::clone(&loses)));
        Self {
            items,
            name,
            cost: format!("--cost={cost}"),
            is_kept,
            lake,
            loses,
            said: String::new(),
        }
    }

    fn start(&self) -> Running {
        let mut options = vec!["--also=second", "--rejects", &self.cost];
        if self.is_kept {
            options.extend(["--keep", "--history"]);
        }
        match &self.lake {
            Some(url) => self.items.job_with_lake(url, &options),
            None => self.items.job(&options),
        }
    }

    fn carry_out(&mut self, action: &Action, mut job: Running) -> Running {
        let note = |text: &str| println!("-- {text}");
        match action {
            Action::Sql(sql) => {
                println!("{sql};");
                self.items.run(sql);
            }
            Action::Wait(millis) => {
                note(&format!("wait for {millis} ms"));
                thread::sleep(Duration::from_millis(*millis));
            }
            // A job that has stopped by itself stays so.
            Action::Kill if job.has_ended() => {}
            Action::Kill => {
                note("kill the job, and start it again");
                self.said += &job.kill().err;
                return self.start();
            }
            Action::KillInResync => {
                note("wait for the next changes, at most for 4 s");
                let count = || self.items.sql(&format!("SELECT count(*) FROM {HISTORY}"));
                let (before, began) = (count(), Instant::now());
                job.wait_until(|| count() != before || began.elapsed().as_secs() >= 4);
                return self.carry_out(&Action::Kill, job);
            }
            Action::DropSlot if job.has_ended() => {}
            Action::DropSlot => {
                note("kill the job, drop its slot, write, and start it again");
                self.said += &job.kill().err;
                self.items.with_free_slot("pg_drop_replication_slot(current_database())");
                self.items.sql("UPDATE items SET user_id = 9; DELETE FROM second WHERE id % 9 = 0");
                return self.start();
            }
            Action::Crash => {
                note("kill the server");
                self.items.while_down("true");
            }
            Action::Promote => {
                note("begin a new timeline");
                self.items.while_down("touch data/recovery.signal");
            }
            Action::Restore => {
                note("copy the disk, write, stop the job, restore the copy, and start the job");
                self.items.while_down("cp -a data backup");
                self.items.sql("UPDATE second SET user_id = user_id + 1; VACUUM FULL second");
                self.items.sql("UPDATE items SET user_id = user_id + 1");
                assert!(job.wait_until(|| self.is_equal()), "{}", job.err());
                job.interrupt();
                self.said += &job.wait().err;
                self.items.while_down("rm -r data && mv backup data");
                self.items.sql("UPDATE items SET user_id = -2 WHERE id = 1");
                // Once the log is as long as it was, nothing tells that it is another one.
                job = self.start();
                job.wait_until(|| self.is_equal());
            }
            Action::Meddle => {
                note("append to the table of Iceberg, and expire its snapshots");
                python::<()>(&self.items.services, &["meddle", &format!("shop.{}", self.name)]);
            }
            Action::LoseAnswer => {
                note("lose the answer to the next commit");
                self.loses.store(true, Ordering::SeqCst);
            }
        }
        job
    }

    fn is_equal(&self) -> bool {
        let is_copied = |table| {
            let rows = format!("SELECT id, name, user_id FROM {table}");
            self.items.difference(&rows, &format!("TABLE \"{table} copy\"")) == "0"
        };
        ["items", "second"]
            .into_iter()
            .all(|it| is_copied(it) && (!self.is_kept || self.items.has_total(it)))
    }

    /// True if the changes in Iceberg follow each other, and lead to the rows of the table, and
    /// if the copy in Iceberg has these rows.
    fn is_logged(&self) -> bool {
        #[derive(PartialEq, Deserialize)]
        struct Item {
            id: i64,
            name: Option<String>,
            user_id: Option<i64>,
        }
        #[derive(Deserialize)]
        struct Logged {
            at: gear_node::prelude::EventTime,
            before: Option<Item>,
            after: Option<Item>,
        }
        let mut all =
            python::<Logged>(&self.items.services, &["read", &format!("shop.{}", self.name)]);
        all.sort_by_key(|it| it.at);
        let mut rows = BTreeMap::new();
        for Logged { before, after, .. } in all {
            if before.as_ref().or(after.as_ref()).and_then(|it| rows.remove(&it.id)) != before {
                return false;
            }
            rows.extend(after.map(|it| (it.id, it)));
        }
        let table = self.items.sql("SELECT json_agg(items ORDER BY id) FROM items");
        let table: Vec<Item> = serde_json::from_str(&table).unwrap();
        let mut copy =
            python::<Item>(&self.items.services, &["read", &format!("rows.{}", self.name)]);
        copy.sort_by_key(|it| it.id);
        rows.values().eq(&table) && copy == table
    }
}

/// Prints the schedule while it runs. Its timing does not repeat exactly.
fn run(seed: u64, is_kept: bool) {
    let mut dice = Dice::of(seed);
    let (has_lake, cost) = (seed % 10 == 3, dice.below(3).min(1) * 150);
    let mut actions: Vec<_> =
        (0..6 + dice.below(10)).map(|_| harmless(&mut dice, has_lake)).collect();
    let mut reasons: &[&str] = &[];
    if is_kept {
        let mut has_lost_slot = false;
        for _ in 0..1 + dice.below(3) {
            let (more, at) = (unseen(&mut dice), dice.below(actions.len() as u64) as usize);
            // A second loss may come during the second read, which stops the job.
            if !matches!(more[0], Action::DropSlot) || !std::mem::replace(&mut has_lost_slot, true)
            {
                actions.splice(at..at, more);
            }
        }
    } else if dice.below(5) < 2 {
        let harm;
        (harm, reasons) = harmful(&mut dice);
        actions.insert(dice.below(actions.len() as u64) as usize, harm);
    }
    println!("\n-- GEAR_TEST_SEED={seed}");
    let mut run = Run::new(seed, has_lake, cost, is_kept);
    let mut job = run.start();
    let has_begun = || run.items.sql(&format!("SELECT EXISTS (TABLE {COPY})")) == "t";
    assert!(job.wait_until(has_begun), "{}", job.err());
    for action in &actions {
        job = run.carry_out(action, job);
    }
    // The copy can be equal by chance, while changes are still on their way.
    run.items.sql("INSERT INTO items (id, name, user_id) VALUES (1::bigint << 50, 'last', 0)");
    let is_right = |said: &str| {
        let said =
            [&run.said, said, &run.items.sql("SELECT DISTINCT reason FROM refused")].concat();
        reasons.iter().any(|it| said.contains(it))
            || run.is_equal() && (!has_lake || run.is_logged())
    };
    let said = job.err_file();
    let holds = job.wait_until(|| is_right(&std::fs::read_to_string(&said).unwrap()));
    assert!(holds && !(reasons.is_empty() && job.has_ended()), "{}{}", run.said, job.err());
    assert_eq!(run.items.difference("TABLE child", "TABLE adopted"), "0", "an update has deleted");
    assert_eq!(run.items.wrong_old_rows(), "");
    drop(job);
    while run.items.sql("SELECT count(*) FROM pg_replication_slots WHERE active") != "0" {}
    run.items.sql(&format!("\\c postgres\nDROP DATABASE {} WITH (FORCE)", run.name));
}

fn run_schedules(is_kept: bool) {
    let count = std::env::var("GEAR_SCHEDULES").map_or(5, |it| it.parse().unwrap());
    (0..count).for_each(|number| run(Dice::seed() + number, is_kept));
}

#[test]
fn the_copy_equals_the_source_or_the_job_has_said_why_not() {
    run_schedules(false);
}

#[test]
fn with_kept_rows_the_copy_and_the_total_equal_the_source() {
    run_schedules(true);
}
