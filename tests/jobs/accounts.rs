//! A job with two bugs, for the tests of captures. One needs the state that an account has built
//! up, and the other a debit that overtakes the refund which covers it.

use std::process::ExitCode;

use gear_node::core::api::{Source, SourceConnector};
use gear_node::prelude::*;

#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct Options {
    /// Read the topics `payments` and `refunds`, instead of following the folders of these names
    #[arg(long)]
    pub(crate) brokers: Option<String>,

    /// How many of the bugs are mended
    #[arg(long, default_value_t = 0)]
    pub(crate) mended: u8,

    /// Also count the accounts that pay on each day
    #[arg(long)]
    pub(crate) daily: bool,

    /// What no capture may hold
    #[arg(long)]
    pub(crate) password: Option<String>,
}

#[derive(Clone, Debug, serde::Deserialize, Record)]
struct Booking {
    second: i64,
    account: String,
    cents: i64,
}

pub(crate) fn job(app: &mut App<Options>) -> Result<()> {
    match app.options().brokers.clone() {
        Some(brokers) => book(app, |topic| kafka::source(&brokers, [topic]).text()),
        None => book(app, |folder| files::source([folder]).follow()),
    }
    Ok(())
}

fn book<S>(app: &mut App<Options>, source: impl Fn(&str) -> S)
where
    S: SourceConnector<Source: Source<Out = Ref<str>>>,
{
    let mended = app.options().mended;
    let [payments, refunds] = ["payments", "refunds"].map(|name| {
        let time = |it: &Booking| EventTime::from_seconds(it.second);
        app.source(name, source(name))
            .parse(&format!("parse-{name}"), |line| json::decode::<Booking>(line))
            .timed(&format!("time-{name}"), Watermarks::monotonic(), time)
            .fork()
    });
    let minutes = payments.clone().key_by(|_| 0_u8).window(Tumbling::of(minutes(1))).count("count");
    minutes
        .map("minute", |(_, window, count)| (window.start.0 / 60_000_000, count))
        .sink("minutes", files::json("minutes").roll_bytes(1));
    if app.options().daily {
        let days = payments.clone().key_by(|_| 0_u8).window(Tumbling::of(hours(24)));
        let payers = days.distinct_count("payers", |it| it.account.clone());
        payers.map("day", |(.., count)| count).sink("days", files::json("days"));
    }
    payments
        .union("bookings", refunds)
        .key_by(|it| it.account.clone())
        .fold("balance", 0, move |balance: &mut i64, it| {
            let next = *balance + it.cents;
            assert!(mended >= 1 || next <= 1_000, "{} has {next} cents", it.account);
            assert!(mended >= 2 || next >= 0, "{} is overdrawn", it.account);
            *balance = next;
        })
        .only_at_end()
        .sink("balances", files::json("balances"));
}

fn main() -> ExitCode {
    gear_node::main("accounts", job)
}
