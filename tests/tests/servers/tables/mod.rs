//! Tables of PostgreSQL and of Iceberg. `psql` and pyiceberg read what Gear has written.

#![allow(clippy::unwrap_used, reason = "the helpers of tests may panic as the tests do")]

mod administrator;
mod copies;
mod guest;
mod healing;
mod hosted;
mod iceberg;
mod items;
mod joins;
mod keys;
mod migrations;
mod mirror;
mod mirror_setup;
mod mirror_upkeep;
mod postgres;
mod repairs;
mod schedule;
mod spark;

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use gear_node::prelude::postgres::{Database, connect};
use gear_tests::process::Room;
use gear_tests::services::{Kind, Lease, PASSWORD, lease_of};

const TABLES: &str = env!("CARGO_BIN_EXE_job_tables");
/// The publication that this job reads.
const PUBLICATION: &str = r#""It's ""all""""#;

/// A new database, and a folder with its password.
struct Shop {
    services: Lease,
    room: Room,
    url: String,
}

impl Shop {
    fn new(kind: Kind, program: &'static str, name: &str) -> Self {
        let (services, room) = (lease_of(kind, Duration::from_secs(600)), Room::new(program));
        room.write("password", format!("{PASSWORD}\n"));
        let mut shop = Self { url: services.postgres_url("postgres"), services, room };
        shop.sql(&format!("CREATE DATABASE {name}"));
        shop.url = shop.services.postgres_url(name);
        shop
    }

    fn database(&self) -> Database {
        connect(&self.url).password_file(self.room.path("password"))
    }

    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PGPASSWORD", PASSWORD).env("PGTZ", "UTC").current_dir(self.room.path(""));
        command
    }

    /// What `psql` prints.
    #[track_caller]
    fn sql(&self, statements: &str) -> String {
        let mut psql = self.client("psql");
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", &self.url]).stdin(Stdio::piped());
        let mut psql = psql.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        psql.stdin.take().unwrap().write_all(statements.as_bytes()).unwrap();
        let output = psql.wait_with_output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    /// Runs the statements that a job has printed.
    #[track_caller]
    fn follow_advice(&self, said: &str) {
        let (_, statements) = said.split_once("run: ").unwrap();
        self.sql(&statements[..=statements.lines().next().unwrap().rfind(';').unwrap()]);
    }

    /// How many rows only one of two queries has.
    fn difference(&self, one: &str, other: &str) -> String {
        self.sql(&format!(
            "SELECT count(*) FROM ((({one}) EXCEPT ALL ({other})) \
             UNION ALL (({other}) EXCEPT ALL ({one}))) d"
        ))
    }

    /// Lets `pgbench` run a script while `test` runs, also after a crash of the server.
    fn while_writing(&self, script: &str, test: impl FnOnce()) {
        struct End<'a>(&'a AtomicBool);
        impl Drop for End<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        self.room.write("script", script);
        let (has_ended, mut bench) = (AtomicBool::new(false), self.client("pgbench"));
        bench.args(["-n", "-c2", "-T1", "-R150", "-fscript", &self.url]);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !has_ended.load(Ordering::Relaxed) {
                    if !bench.output().unwrap().status.success() {
                        thread::sleep(Duration::from_millis(100));
                    }
                }
            });
            let _end = End(&has_ended);
            test();
        });
    }

    fn crash(&self) {
        self.services.kill("postgres").unwrap();
        self.services.start_again("postgres").unwrap();
    }
}

impl Drop for Shop {
    /// The server has few slots.
    fn drop(&mut self) {
        let free =
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active";
        let _ = self.client("psql").args(["-Xc", free, &self.url]).output();
    }
}
