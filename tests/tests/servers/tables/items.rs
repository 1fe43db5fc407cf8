//! The table `items` with its copy, for tests that change the database.

use std::ops::Deref;
use std::process::Command;

use gear_tests::process::Running;
use gear_tests::services::Kind;

use super::{PUBLICATION, Shop, TABLES};

/// The columns of the job's type.
pub(super) const COLUMNS: &str = "id bigint PRIMARY KEY, name text, user_id bigint";
pub(super) const COPY: &str = r#""items copy""#;
pub(super) const HISTORY: &str = r#""items history""#;
pub(super) const ROWS: &str = "INSERT INTO items VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', 3)";
pub(super) const PUBLISH: &str =
    "CREATE PUBLICATION PUB FOR TABLE items WITH (publish_via_partition_root)";
pub(super) const UPDATE: &str = "UPDATE items SET user_id = user_id + 1";
/// The options that repair a copy, and how a message names them.
pub(super) const REPAIR: [&str; 2] = ["--fresh", "--replace-rows"];
pub(super) const ADVICE: &str = "`--fresh --replace-rows`";

pub(super) struct Items(pub(super) Shop);

impl Deref for Items {
    type Target = Shop;

    fn deref(&self) -> &Shop {
        &self.0
    }
}

impl Items {
    /// A database with the copy, and with what these statements make. `PUB` is the publication.
    pub(super) fn new(name: &str, statements: &str) -> Self {
        Self::on(Kind::Postgres, name, statements)
    }

    pub(super) fn on(kind: Kind, name: &str, statements: &str) -> Self {
        let items = Self(Shop::new(kind, TABLES, name));
        items.run(&format!(
            "CREATE TABLE {COPY} ({COLUMNS});
             CREATE TABLE {HISTORY} (at timestamptz, key text, before bigint, after bigint);
             {statements}"
        ));
        items
    }

    /// With three rows in a table that the source keeps.
    pub(super) fn plain(name: &str) -> Self {
        Self::new(name, &format!("CREATE TABLE items ({COLUMNS}); {ROWS}; {PUBLISH}"))
    }

    /// With three rows in a published table of these columns.
    pub(super) fn published(name: &str, before: &str, columns: &str) -> Self {
        let full = "ALTER TABLE items REPLICA IDENTITY FULL";
        let table = format!("{before}; CREATE TABLE items ({columns}); {full}; {ROWS}");
        Self::new(name, &format!("{table}; CREATE PUBLICATION PUB FOR TABLE items"))
    }

    #[track_caller]
    pub(super) fn run(&self, statements: &str) -> String {
        self.sql(&statements.replace("PUB ", &format!("{PUBLICATION} ")))
    }

    pub(super) fn job(&self, options: &[&str]) -> Running {
        self.room.start(&[&[&*self.url, "items", "--epoch-interval=100ms"], options].concat())
    }

    /// A job that also appends each change to the table `shop.<database>` of Iceberg, and keeps a
    /// copy in `rows.<database>`.
    pub(super) fn job_with_lake(&self, catalog: &str, options: &[&str]) -> Running {
        let own = [&*self.url, "items", "--epoch-interval=100ms", "--lake", catalog];
        let mut command = self.room.command(&[&own, options].concat());
        command.envs(self.services.s3_variables()).env("AWS_REGION", "us-east-1");
        self.room.start_command(command)
    }

    /// Waits until the copy has the rows of a query.
    #[track_caller]
    pub(super) fn await_rows(&self, job: &mut Running, query: &str) {
        let copy = format!("TABLE {COPY}");
        assert!(job.wait_until(|| self.difference(query, &copy) == "0"), "{}", job.err());
    }

    #[track_caller]
    pub(super) fn await_equal(&self, job: &mut Running) {
        self.await_rows(job, "SELECT id::bigint, name::text, user_id::bigint FROM items");
    }

    /// A job that has made the copy equal.
    #[track_caller]
    pub(super) fn copied(&self, options: &[&str]) -> Running {
        let mut job = self.job(options);
        self.await_equal(&mut job);
        job
    }

    /// Adds the rows from 4 to this id.
    pub(super) fn fill(&self, last: u32) {
        self.sql(&format!("INSERT INTO items SELECT i, i, i FROM generate_series(4, {last}) i"));
    }

    /// How many rows of the copy meet a condition.
    pub(super) fn count(&self, condition: &str) -> u32 {
        self.sql(&format!("SELECT count(*) FROM {COPY} WHERE {condition}")).parse().unwrap()
    }

    /// Saves the copy with its marks, as a backup of its database would.
    pub(super) fn back_up_copy(&self) {
        self.sql(&format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; CREATE TABLE old_rows AS TABLE {COPY};
             CREATE TABLE old_marks AS SELECT * FROM gear_marks WHERE target = '{COPY}'::regclass;
             COMMIT"
        ));
    }

    pub(super) fn restore_copy(&self) {
        self.sql(&format!(
            "BEGIN; SET session_replication_role = replica; LOCK gear_marks; DELETE FROM {COPY};
             DELETE FROM gear_marks WHERE target = '{COPY}'::regclass;
             INSERT INTO {COPY} TABLE old_rows; INSERT INTO gear_marks TABLE old_marks; COMMIT"
        ));
    }

    /// Runs a command in the folder of the job.
    pub(super) fn shell(&self, command: &str) {
        assert!(self.client("sh").args(["-c", command]).status().unwrap().success());
    }

    /// True if a job that adds new rows and takes old ones away has the count and sum of a table.
    pub(super) fn has_total(&self, table: &str) -> bool {
        let got = format!(
            "SELECT count(after) - count(before), coalesce(sum(after), 0) - coalesce(sum(before), 0)
             FROM {HISTORY} WHERE key LIKE '{table}/%'"
        );
        self.difference(
            &got,
            &format!("SELECT count(*), coalesce(sum(user_id::int), 0) FROM {table}"),
        ) == "0"
    }

    /// The changes that do not begin with the row that the one before has left.
    pub(super) fn wrong_old_rows(&self) -> String {
        self.sql(&format!(
            "SELECT * FROM (SELECT *, lag(after) OVER (PARTITION BY key ORDER BY at) FROM {HISTORY}
             WHERE key LIKE 'items/%') h WHERE before IS DISTINCT FROM lag LIMIT 9"
        ))
    }

    /// Calls a function when the server has noticed that the job is gone.
    pub(super) fn with_free_slot(&self, call: &str) {
        while self.sql("SELECT count(*) FROM pg_replication_slots WHERE active") != "0" {}
        self.sql(&format!("SELECT {call}"));
    }

    /// Runs a command in the folder of the server while that is down.
    pub(super) fn while_down(&self, command: &str) {
        let services = &self.services;
        services.kill("postgres").unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(services.folder().join("postgres"));
        assert!(shell.status().unwrap().success());
        services.start_again("postgres").unwrap();
        while self.sql("SELECT pg_is_in_recovery()") == "t" {}
    }

    pub(super) fn is_version_18(&self) -> bool {
        self.sql("SELECT current_setting('server_version_num')::int >= 180000") == "t"
    }
}
