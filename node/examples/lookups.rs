//! Looks up the customer of each order in a database that answers slowly.
//!
//! `cargo run --release -p gear-node --example lookups -- --orders 20000`
//!
//! An answer takes five milliseconds, so 20,000 of them would take 100 seconds one after the other.
//! Each task sends 100 requests at a time, and remembers the answers. The database does not know
//! some of the customers. Their orders go to a folder of their own, after three more attempts.

use std::process::ExitCode;
use std::thread::sleep;

use gear_node::prelude::*;

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Total number of orders
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    pub orders: u64,

    /// Folder for the results
    #[arg(long, value_name = "DIR", default_value = "out/lookups")]
    pub out: String,
}

/// A connection to the database, which answers one request at a time. It stands for a type such as
/// `postgres::Client`.
struct Connection;

impl Connection {
    fn open() -> Result<Self, String> {
        sleep(millis(20));
        Ok(Self)
    }

    fn country(&mut self, customer: u64) -> Result<String, String> {
        sleep(millis(5));
        match customer % 100 {
            0 => Err(format!("there is no customer {customer}")),
            rest => Ok(["Chile", "Ghana", "Japan", "Malta"][rest as usize % 4].to_owned()),
        }
    }
}

fn main() -> ExitCode {
    gear_node::main("lookups", job)
}

/// Writes each order with the country of its customer.
pub fn job(app: &mut App<Options>) -> Result<()> {
    let Options { orders, out } = app.options().clone();
    let (known, unknown) = app
        .source("orders", generate::from_fn(orders, 4, |order| (order, order % 1_000)))
        .about(|(_, customer)| *customer)
        .ask_with("countries", Connection::open, |database, customer| database.country(customer))
        .unordered()
        .remember(10_000, minutes(1))
        .dead_letters();
    known
        .map("line", |((order, customer), country)| format!("{order}\t{customer}\t{country}"))
        .sink("known", files::lines_sink(format!("{out}/known")));
    unknown
        .map("reason", |letter| letter.reason.to_owned())
        .sink("unknown", files::lines_sink(format!("{out}/unknown")));
    Ok(())
}
