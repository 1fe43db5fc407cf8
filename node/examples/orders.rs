//! Follows orders and their customers in PostgreSQL. The total of each region goes back to
//! PostgreSQL, and each change of an order goes to Iceberg. `tests/tables/demo` starts the servers
//! and this job.

use std::path::PathBuf;
use std::process::ExitCode;

use gear_node::prelude::postgres::Change;
use gear_node::prelude::*;
use serde::{Deserialize, Serialize};

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// The database, as postgres://user@host:5432/name
    #[arg(long, value_name = "URL")]
    pub database: String,

    /// The file with the user's password
    #[arg(long, value_name = "FILE")]
    pub password_file: PathBuf,

    /// Iceberg's REST catalog
    #[arg(long, value_name = "URL")]
    pub catalog: String,
}

#[derive(Clone, Debug, Deserialize, Record)]
struct Order {
    id: i64,
    customer: i64,
    cents: i64,
}

#[derive(Clone, Debug, Deserialize, Record)]
struct Customer {
    id: i64,
    region: String,
}

#[derive(Clone, Debug, Record)]
enum Event {
    Order(EventTime, Change<Order>),
    Customer(EventTime, Change<Customer>),
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Total {
    region: String,
    cents: i64,
}

/// A change of an order. An insert has no cents before, and a delete none after.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct History {
    at: EventTime,
    id: i64,
    before: Option<i64>,
    after: Option<i64>,
}

fn main() -> ExitCode {
    gear_node::main("orders", job)
}

/// Keeps the totals and the history.
pub fn job(app: &mut App<Options>) -> Result<()> {
    let Options { database, password_file, catalog } = app.options().clone();
    let shop = postgres::connect(database).password_file(password_file);
    let changes = shop
        .changes("for_gear")
        .table("customers", |change, at| Event::Customer(at, change))
        .table("orders", |change, at| Event::Order(at, change));
    // The join waits for the watermark, which must also move while no row changes.
    let events = app
        .source("shop", changes.slot("gear_orders"))
        .timed("time", Watermarks::monotonic().advance_after(seconds(1)), |event| match event {
            Event::Order(at, _) | Event::Customer(at, _) => *at,
        })
        .fork();
    let orders = events.clone().filter_map("orders", |event| match event {
        Event::Order(at, change) => Some((at, change)),
        Event::Customer(..) => None,
    });
    let customers = events.filter_map("customers", |event| match event {
        Event::Customer(_, change) => Some(change),
        Event::Order(..) => None,
    });

    let (orders, table) = (orders.fork(), iceberg::rest(catalog).table("shop.history"));
    let history = |(at, change): (EventTime, Change<Order>)| History {
        at,
        id: change.row().id,
        before: change.before().map(|order| order.cents),
        after: change.after().map(|order| order.cents),
    };
    let lake = table.create().by_day("at").append::<History>().batch_after(seconds(5));
    orders.clone().map("describe", history).sink("history", lake);

    orders
        .key_by(|(_, order)| order.row().id)
        .join_foreign(customers.key_by(|it| it.row().id), |(_, order)| order.row().customer)
        .with_deletions(|(_, order)| order.after().is_none(), |it| it.after().is_none())
        .inner("customer-of-order")
        .key_by(|(order, _)| *order)
        .total("by-region", |(_, pair)| {
            pair.map(|((_, order), customer)| (customer.row().region.clone(), order.row().cents))
        })
        .updates()
        .map("total", |(region, cents)| Total { region, cents })
        .sink("totals", shop.upsert::<Total>("totals"));
    Ok(())
}
