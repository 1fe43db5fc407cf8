//! Spark reads and changes the tables of Iceberg that Gear writes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use gear_node::prelude::{EventTime, Record, iceberg, kit};
use gear_tests::process::{Dice, Room};
use gear_tests::services::{Kind, Services};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::iceberg::python;
use super::items::{COLUMNS, Items};
use super::mirror::{Mirror, PUBLISH};

struct Spark(Child);

impl Spark {
    fn start(services: &Services) -> Self {
        let mut command = Command::new(gear_tests::root().join("tests/tables/spark"));
        command.env("CATALOG_URL", services.catalog_url()).envs(services.s3_variables());
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn try_sql(&mut self, statement: &str) -> Result<Vec<Value>, String> {
        writeln!(self.0.stdin.as_mut().unwrap(), "{}", statement.replace('\n', " ")).unwrap();
        let answer = BufReader::new(self.0.stdout.as_mut().unwrap()).lines().next();
        serde_json::from_str(&answer.expect("Spark has ended").unwrap()).unwrap()
    }

    /// False if another commit has come first.
    fn wins(&mut self, statement: &str) -> bool {
        let Err(said) = self.try_sql(statement) else { return true };
        let conflicts = ["ValidationException", "CommitFailedException"];
        assert!(conflicts.iter().any(|it| said.contains(it)), "{statement}: {said}");
        false
    }

    #[track_caller]
    fn sql(&mut self, statement: &str) -> Vec<Value> {
        self.try_sql(statement).unwrap()
    }
}

impl Drop for Spark {
    /// It ends with its input.
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}

pub(super) const WRITES: &str = r"\set id random(1, 6000)
    \set other random(1, 6000)
    INSERT INTO items VALUES (:id, 'é' || :other, 0)
      ON CONFLICT (id) DO UPDATE SET user_id = items.user_id + 1, name = NULL;
    DELETE FROM items WHERE id = :other AND id % 3 = 0;
    UPDATE items SET id = 6000 + txid_current() WHERE id = :other AND id % 30 = 1;";

/// Each moves rows or their deletes, and together they change no value.
const MAINTENANCE: [&str; 7] = [
    "CALL system.rewrite_data_files(table => 'rows.beside', options => map('rewrite-all', 'true'))",
    "UPDATE rows.beside SET name = name WHERE id % 7 = 0",
    "INSERT INTO rows.beside VALUES (-1, 'a', 1), (-2, 'b', 2)",
    "DELETE FROM rows.beside WHERE id < 0",
    "CALL system.rewrite_position_delete_files('rows.beside', map('rewrite-all', 'true'))",
    "CALL system.rewrite_manifests('rows.beside')",
    "CALL system.expire_snapshots('rows.beside', TIMESTAMP '2999-01-01 00:00:00')",
];

/// The table gets them one after the other, so it has files of several specs. Updates move rows.
/// The partition of null comes last: Spark's rewrite of delete files mistakes it for that of the
/// first spec.
const PARTITIONS: [&str; 5] = [
    "ADD PARTITION FIELD bucket(3, user_id) AS part",
    "ADD PARTITION FIELD truncate(3000, id)",
    "DROP PARTITION FIELD part",
    "ADD PARTITION FIELD user_id",
    "ADD PARTITION FIELD truncate(1, name)",
];

#[test]
fn a_copy_has_the_rows_of_postgres_after_kills_and_the_maintenance_of_spark() {
    let table = format!(
        "CREATE TABLE items ({COLUMNS}); CREATE PUBLICATION PUB FOR TABLE items;
         INSERT INTO items SELECT i, i, 0 FROM generate_series(1, 5000) i"
    );
    let (items, mut dice) = (Items::on(Kind::Tables, "beside", &table), Dice::new());
    let start = |tasks: u64| {
        items.job_with_lake(items.services.catalog_url(), &[&format!("--parallelism={tasks}")])
    };
    let mut spark = Spark::start(&items.services);
    spark.sql("CREATE NAMESPACE IF NOT EXISTS rows");
    spark.sql(
        "CREATE TABLE rows.beside (id bigint, name string, user_id bigint) TBLPROPERTIES (
           'write.update.mode' = 'merge-on-read', 'write.delete.mode' = 'merge-on-read',
           'write.delete.granularity' = 'partition', 'commit.retry.num-retries' = '1')",
    );
    let doubles = "SELECT id FROM rows.beside WHERE id > 0 GROUP BY id HAVING count(*) > 1";
    items.while_writing(WRITES, || {
        for (round, statement) in MAINTENANCE.into_iter().enumerate() {
            if let Some(change) = round.checked_sub(1).and_then(|it| PARTITIONS.get(it)) {
                spark.sql(&format!("ALTER TABLE rows.beside {change}"));
            }
            let mut job = start(1 + dice.below(3));
            for _ in 0..2 + dice.below(3) {
                let before = spark.sql("TABLE rows.beside.refs");
                assert!(
                    job.wait_until(|| spark.sql("TABLE rows.beside.refs") != before),
                    "{}",
                    job.err()
                );
            }
            // Beside the job, Spark may lose the race for the commit.
            println!("{statement}: {}", spark.wins(statement));
            assert_eq!(spark.sql(doubles), [(); 0].map(Value::from));
            assert!(!job.has_ended(), "{}", job.err());
            let _ = job.kill();
            // The catalog may still carry out the last commit of the job.
            assert!(spark.wins(statement) || spark.wins(statement), "{statement}");
        }
    });
    spark.sql("ALTER TABLE rows.beside RENAME COLUMN user_id TO owner");
    items.sql("UPDATE items SET user_id = -user_id WHERE id % 2 = 0");
    let query = "SELECT id, name, user_id AS owner FROM items";
    let expected = items.sql(&format!("SELECT json_agg(t ORDER BY id) FROM ({query}) t"));
    let (expected, mut job): (Vec<Value>, _) = (serde_json::from_str(&expected).unwrap(), start(2));
    assert!(
        job.wait_until(|| spark.sql("TABLE rows.beside ORDER BY id") == expected),
        "{}",
        job.err()
    );
    let mut found = python::<Value>(&items.services, &["read", "rows.beside"]);
    found.sort_by_key(|it| it["id"].as_i64());
    assert!(found == expected && !job.err().contains("not compacted"), "{}", job.err());

    drop(job);
    let mut job = items.job_with_lake(items.services.catalog_url(), &["--expire=1"]);
    let snapshots = "SELECT snapshot_id FROM rows.beside.snapshots";
    let old = spark.sql(snapshots);
    let have_expired = || {
        items.sql("UPDATE items SET name = name WHERE id % 100 = 2");
        spark.sql(snapshots).iter().all(|it| !old.contains(it))
    };
    assert!(job.wait_until(have_expired) && !job.err().contains("expir"), "{}", job.err());
    drop(job);
    assert!(spark.sql("TABLE rows.beside ORDER BY id") == expected);
}

#[test]
fn spark_reads_and_compacts_a_copy_of_the_mirror_through_migrations() {
    let mirror = Mirror::new(
        "compacted",
        &format!(
            "CREATE TABLE items (id int PRIMARY KEY, name text, user_id int);
             INSERT INTO items SELECT i, i, 0 FROM generate_series(1, 5000) i; {PUBLISH}"
        ),
    );
    let (mut job, mut spark) = (mirror.start(&[]), Spark::start(&mirror.shop.services));
    mirror.await_equal(&job);
    let maintenance =
        |index: usize| MAINTENANCE[index].replace("rows.beside", "compacted_public.items");
    for (migration, statement) in [
        ("ALTER TABLE items ADD tags text[] DEFAULT '{a,NULL}'", maintenance(0)),
        ("ALTER TABLE items ALTER id TYPE bigint", maintenance(4)),
        ("ALTER TABLE items RENAME tags TO labels", maintenance(0)),
        ("ALTER TABLE items ALTER labels DROP DEFAULT, ALTER labels TYPE text", maintenance(5)),
        ("TRUNCATE items; INSERT INTO items VALUES (-1)", maintenance(0)),
        ("ALTER TABLE items DROP labels", maintenance(6)),
    ] {
        mirror.shop.while_writing(WRITES, || {
            mirror.shop.sql(migration);
            println!("{statement}: {}", spark.wins(&statement));
        });
        mirror.await_equal(&job);
        assert!(spark.wins(&statement) || spark.wins(&statement), "{statement}");
        let expected = mirror.shop.sql("SELECT json_agg(items ORDER BY id) FROM items");
        let expected: Vec<Value> = serde_json::from_str(&expected).unwrap();
        assert!(spark.sql("TABLE compacted_public.items ORDER BY id") == expected, "{migration}");
    }
    mirror.follow(&job, "DELETE FROM items WHERE id % 2 = 0");
    assert!(!job.has_ended() && !job.err().contains("another program"), "{}", job.err());
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Sale {
    n: u64,
    at: EventTime,
    day: String,
    name: Option<String>,
    size: i32,
    price: String,
}

#[test]
fn rows_are_in_the_partitions_that_spark_computes() {
    let items = Items::on(Kind::Tables, "transforms", "");
    let mut spark = Spark::start(&items.services);
    let transforms = [
        ("at_month", "months(at)"),
        ("day_year", "years(day)"),
        ("name_bucket", "bucket(5, name)"),
        ("name_trunc", "truncate(2, name)"),
        ("size_bucket", "bucket(16, size)"),
        ("size_trunc", "truncate(10, size)"),
        ("price_bucket", "bucket(7, price)"),
        ("price_trunc", "truncate(50, price)"),
    ];
    // This process has no keys for S3, so the table is on the disk.
    spark.sql("CREATE NAMESPACE t");
    spark.sql(&format!(
        "CREATE TABLE t.sales (n bigint, at timestamp, day date, name string, size int,
           price decimal(20, 2)) PARTITIONED BY ({}) LOCATION 'file:{}'
           TBLPROPERTIES ('commit.manifest.min-count-to-merge' = '3')",
        transforms.map(|it| it.1).join(", "),
        items.room.path("sales").display()
    ));
    let sale = |n: u64| {
        let size = (n % 5) as i32 * 64 - 129;
        let name = (size > -100).then(|| format!("é{}", "😀".repeat(n as usize % 5)));
        let (day, price) = (format!("{}-12-31", 1970 + size), format!("{size}.28"));
        Sale { n, at: EventTime::from_seconds(i64::from(size) * 86_400), day, name, size, price }
    };
    let table = iceberg::rest(items.services.catalog_url()).table("t.sales");
    let table = table.column("day", "date").column("price", "decimal(20, 2)");
    let read = |filter| python::<Sale>(&items.services, &["read", "t.sales", filter]);
    let writer = || table.clone().append::<Sale>().into_writer().unwrap();
    kit::check_sink(writer, sale, async || read("true").iter().map(|it| it.n).collect());
    let same = transforms.map(|(name, call)| format!("_partition.{name} <=> system.{call}"));
    let same = spark.sql(&format!("SELECT DISTINCT {} AS same FROM t.sales", same.join(" AND ")));
    assert_eq!(same, [json!({"same": true})]);
    // Readers skip manifests and files by their bounds.
    let filter = "price = -1.28 AND size = -1 AND day = '1969-12-31'";
    let counts =
        [read(filter).len(), spark.sql(&format!("SELECT n FROM t.sales WHERE {filter}")).len()];
    assert_eq!(counts, [read("true").len() / 5; 2]);
}

/// Spark skips pages by the page index, so a wrong one would lose rows in silence.
#[test]
fn spark_filters_a_parquet_file_of_many_pages() {
    let items = Items::on(Kind::Tables, "pages", "");
    let writer = Room::new(env!("CARGO_BIN_EXE_job_lake"));
    let _ = writer.run(&["archive", "snappy", "lake", "--count=60000", "--parallelism=1"]).ok();
    let mut spark = Spark::start(&items.services);
    let folder = writer.path("lake");
    spark.sql(&format!(
        "CREATE TEMP VIEW clicks USING parquet OPTIONS (path '{}')",
        folder.display()
    ));
    for (filter, count, sizes) in [
        ("true", 60_000, 60_000),
        ("id >= 41001 AND id < 41010", 9, 9),
        ("page = '/41006'", 1, 2),
        ("page IS NULL", 30_000, 30_000),
        ("at = timestamp_seconds(1795161600 + 86400)", 20_000, 20_000),
    ] {
        let sums = "count(*) AS count, sum(size(sizes)) AS sizes";
        let found = spark.sql(&format!("SELECT {sums} FROM clicks WHERE {filter}"));
        assert_eq!(found, [json!({"count": count, "sizes": sizes})], "{filter}");
    }
}
