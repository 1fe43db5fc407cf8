//! A random administrator. A seed draws a schedule of writes, migrations and crashes, and one rule
//! holds: the copy equals the source, or the job has said why not. A schedule without harm must not
//! stop the job. The servers are real, because a model would share the beliefs of the connector.
//!
//! With kept rows, only harm to a target counts as harm. After any harm, the repair has to make the
//! copies and the totals right.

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
use super::items::{ADVICE, COLUMNS, COPY, HISTORY, Items, REPAIR, UPDATE};
use super::schedule::{Action, LASTING, LOW, ROWS, Schedule};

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

fn note(text: &str) {
    println!("-- {text}");
}

struct Run {
    items: Items,
    name: String,
    options: Vec<String>,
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
            items.run(&format!(
                r#"DROP TABLE second; CREATE TABLE second ({COLUMNS}) PARTITION BY RANGE (id);
                   {LOW}; CREATE TABLE high PARTITION OF second DEFAULT;
                   INSERT INTO second TABLE items; ALTER PUBLICATION PUB ADD TABLE second;
                   ALTER PUBLICATION PUB SET (publish_via_partition_root);
                   ALTER TABLE items REPLICA IDENTITY {}, ALTER name SET STORAGE EXTERNAL;
                   UPDATE items SET name = repeat('x', 2500) || id WHERE id % 8 = 0"#,
                if seed.is_multiple_of(4) { "FULL" } else { "DEFAULT" }
            ));
        }
        let lake = has_lake.then(|| proxy(items.services.catalog_url(), Arc::clone(&loses)));
        Self {
            items,
            name,
            options: vec![format!("--cost={cost}")],
            is_kept,
            lake,
            loses,
            said: String::new(),
        }
    }

    fn start(&self) -> Running {
        self.start_with(&[])
    }

    fn start_with(&self, more: &[&str]) -> Running {
        let mut options = [&["--also=second", "--rejects"], more].concat();
        options.extend(self.options.iter().map(String::as_str));
        if self.is_kept {
            options.extend(["--keep", "--history"]);
        }
        match &self.lake {
            Some(url) => self.items.job_with_lake(url, &options),
            None => self.items.job(&options),
        }
    }

    fn carry_out(&mut self, action: &Action, mut job: Running) -> Running {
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
                return self.start();
            }
            Action::Meddle => {
                note("append to the table of Iceberg, and expire its snapshots");
                python::<()>(&self.items.services, &["meddle", &format!("shop.{}", self.name)]);
            }
            Action::LoseAnswer => {
                note("lose the answer to the next commit");
                self.loses.store(true, Ordering::SeqCst);
            }
            Action::RestoreCopy => {
                note("save the copy, write, and restore it");
                self.items.back_up_copy();
                self.write(&mut job);
                self.items.restore_copy();
            }
            Action::RecreateCopy => {
                note("write, drop the second copy, create it again, and write");
                self.write(&mut job);
                self.items.sql(&format!(
                    r#"BEGIN; DROP TABLE "second copy"; CREATE TABLE "second copy" ({COLUMNS});
                       COMMIT; INSERT INTO second (id, user_id) VALUES (1::bigint << 50, 0)"#
                ));
            }
            Action::RollBack => return self.roll_back(job),
            Action::OlderState => return self.go_back(job),
        }
        job
    }

    /// Makes changes that the copies get.
    fn write(&self, job: &mut Running) {
        self.items.sql(&format!("{UPDATE} WHERE id < 99; DELETE FROM items WHERE id = 99"));
        self.await_right(job);
    }

    fn await_right(&self, job: &mut Running) {
        assert!(job.wait_until(|| self.is_right()), "{}{}", self.said, job.err());
    }

    fn roll_back(&mut self, mut job: Running) -> Running {
        note("write twice, stop the job, roll the copy in Iceberg back, and start the job");
        (0..2).for_each(|_| self.write(&mut job));
        job.interrupt();
        self.said += &job.wait().err;
        python::<()>(&self.items.services, &["undo", &format!("rows.{}", self.name)]);
        self.start()
    }

    fn go_back(&mut self, job: Running) -> Running {
        note("save the state, insert a row, stop the job, delete the row, and go back");
        self.said += &job.kill().err;
        self.items.shell("cp -a gear-state older");
        self.items.sql("INSERT INTO items (id, user_id) VALUES (1::bigint << 52, 0)");
        self.write(&mut self.start());
        self.items.sql("DELETE FROM items WHERE id = 1::bigint << 52");
        self.items.shell("rm -r gear-state && mv older gear-state");
        self.options.extend(self.is_kept.then(|| "--again=older".into()));
        self.start()
    }

    /// Follows the advice of the job, and interrupts that.
    fn repair(&mut self, job: Running) -> Running {
        note("repair the copies, and kill the job at its first batch");
        self.said += &job.kill().err;
        // What is appended would have all rows twice.
        self.items.sql(&format!(
            r#"TRUNCATE {HISTORY}; ALTER TABLE {COPY} DROP CONSTRAINT "items copy_user_id_check""#
        ));
        if self.lake.is_some() {
            python::<()>(&self.items.services, &["remove", &format!("shop.{}", self.name)]);
        }
        self.items.sql(&format!(
            "DELETE FROM items WHERE id % 99 = 66; UPDATE items SET user_id = -7 WHERE id = 1; \
             INSERT INTO {COPY} VALUES (1::bigint << 51)"
        ));
        let mut job = self.start_with(&REPAIR);
        assert!(job.wait_until(|| self.items.count("user_id = -7") > 0), "{}", job.err());
        self.said += &job.kill().err;
        let mut job = self.start_with(&["--replace-rows"]);
        self.await_right(&mut job);
        job
    }

    fn is_right(&self) -> bool {
        self.is_equal() && (self.lake.is_none() || self.is_logged())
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
    let Schedule { actions, reasons, has_lake, cost } = Schedule::of(seed, is_kept);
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
        reasons.iter().any(|it| said.contains(it)) || run.is_right()
    };
    let said = job.err_file();
    let holds = job.wait_until(|| is_right(&std::fs::read_to_string(&said).unwrap()));
    assert!(holds && !(reasons.is_empty() && job.has_ended()), "{}{}", run.said, job.err());
    if reasons.is_empty() {
        let said = run.said.clone() + &job.err();
        assert!(!said.contains(ADVICE), "a false alarm: {said}");
    } else {
        job = run.repair(job);
    }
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
