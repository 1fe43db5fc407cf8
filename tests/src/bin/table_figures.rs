//! Gear's side of `tests/tables/figures.py`, which times it.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_node::prelude::postgres::Change;
use gear_node::prelude::*;

/// About 100 bytes as text.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
struct Order {
    id: u64,
    customer: u64,
    cents: u64,
    at: EventTime,
    note: String,
}

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// `append`, `upsert`, `read`, `delay`, `watch`, `copy`, `rows`, `iceberg` or `parquet`
    action: String,
    /// The database, the catalog, or the folder
    url: String,
    /// The records to write, or to read before the process ends
    count: u64,
    /// The table of Iceberg for `copy` and `rows`
    #[arg(long, default_value = "a.copy")]
    table: String,
    /// `rows` updates random ones of this many rows
    #[arg(long)]
    among: Option<u64>,
    /// The rows of a day. Nine of ten updates then hit the last day
    #[arg(long)]
    daily: Option<u64>,
    /// The table has a partition for each day
    #[arg(long)]
    by_day: bool,
    #[arg(long, default_value_t = 0)]
    seed: u64,
    #[arg(long, default_value_t = 128 << 20)]
    batch_bytes: u64,
}

fn order(id: u64) -> Order {
    let at = EventTime(1_795_161_600_000_000 + id as i64 * 1_001);
    let note = format!(
        "{:016x} is the code of the parcel for {id}",
        id.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    );
    Order { id, customer: id % 10_007, cents: id % 99_991, at, note }
}

fn main() -> ExitCode {
    gear_node::JobMain::new("figures", job).display_option("count").run()
}

fn job(app: &mut App<Options>) -> Result<()> {
    static READ: AtomicU64 = AtomicU64::new(0);
    let Options { action, url, count, table, among, daily, by_day, seed, batch_bytes } =
        app.options().clone();
    let database = postgres::connect(&url).password_file("password");
    if action == "read" {
        let changes = database.changes("figures").table("orders", |it: Change<Order>, _| it);
        let end = move |_: &_| {
            if READ.fetch_add(1, Ordering::Relaxed) + 1 == count {
                std::process::exit(0);
            }
        };
        app.source("orders", changes.slot("gear"))
            .inspect("end", end)
            .sink("out", blackhole::sink());
        return Ok(());
    }
    if action == "watch" {
        let changes = (0..count).fold(database.changes("figures"), |changes, number| {
            changes.table(&format!("t{number}"), |it: Change<Order>, _| it)
        });
        app.source("orders", changes.slot("gear")).sink("out", blackhole::sink());
        return Ok(());
    }
    let catalog = iceberg::rest(std::env::var("CATALOG_URL").unwrap_or_default());
    let table = catalog.table(&table).create().key(["id"]);
    let table = if by_day { table.by_day("at") } else { table };
    if action == "copy" {
        let changes = database.changes("figures").table("orders", |it: Change<Order>, _| it);
        // The script then stops the job, which commits its last batch.
        let end = move |_: &_| {
            if READ.fetch_add(1, Ordering::Relaxed) + 1 == count {
                println!("all read");
            }
        };
        app.source("orders", changes.slot("gear"))
            .inspect("end", end)
            .sink("out", table.apply::<Order>());
        return Ok(());
    }
    if action == "rows" {
        let row = move |n: u64| {
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, n));
            let order = order(match (among, daily) {
                (Some(rows), Some(daily)) if !n.is_multiple_of(10) => rows - 1 - hash % daily,
                _ => among.map_or(n, |rows| hash % rows),
            });
            let spread = |daily| EventTime::from_seconds((order.id * 86_400 / daily) as i64);
            Order { at: daily.map_or(order.at, spread), ..order }
        };
        let orders = app.source("orders", generate::from_fn(count, 1, row));
        orders.sink("out", table.upsert::<Order>().batch_bytes(batch_bytes));
        return Ok(());
    }
    if action == "delay" {
        // Prints by how many microseconds the job is behind each new row of `ticks`.
        let changes = database.changes("figures").table("orders", |_: Change<Order>, _| None);
        let changes = changes.table("ticks", |it: Change<Order>, _| Some(it.row().at));
        let print = |at: &Option<EventTime>| {
            if let (Some(at), Ok(now)) = (at, std::time::UNIX_EPOCH.elapsed()) {
                println!("{}", now.as_micros() as i64 - at.0);
            }
        };
        app.source("orders", changes.slot("gear"))
            .inspect("end", print)
            .sink("out", blackhole::sink());
        return Ok(());
    }
    let orders = app.source("orders", generate::from_fn(count, 1, order));
    match action.as_str() {
        "append" => orders.sink("out", database.append::<Order>("orders")),
        "upsert" => orders.sink("out", database.upsert::<Order>("orders")),
        "iceberg" => {
            orders.sink("out", iceberg::rest(url).table("a.orders").create().append::<Order>())
        }
        _ => orders.sink("out", files::parquet::<Order>(url)),
    }
    Ok(())
}
