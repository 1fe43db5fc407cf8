//! A shop's clicks and sales, which the job makes up itself. It runs until you press Ctrl-C.
//!
//! `cargo run --release -p gear-node --example demo -- --dashboard`

use gear_node::prelude::*;

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Clicks per second
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    rate: u64,
}

#[derive(Clone, Debug, Record)]
struct Click {
    user: u64,
    product: u64,
    /// What the user has paid, if the click was a purchase.
    cents: Option<u64>,
}

fn main() -> std::process::ExitCode {
    gear_node::main("demo", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    let numbers = generate::source().partitions(240).rate(app.options().rate);
    let clicks = numbers.map(|_, random| Click {
        user: random % 100_000,
        product: (random >> 20) % 50,
        cents: (random >> 32).is_multiple_of(20).then_some(100 + (random >> 40) % 5_000),
    });
    let clicks = app.source("clicks", clicks).watermarks(Watermarks::wall_clock()).fork();
    clicks
        .clone()
        .filter_map("purchases", |click| Some((click.product, click.cents?)))
        .key_by(|(product, _)| *product)
        .window(Tumbling::of(seconds(10)))
        .fold("revenue", 0, |sum: &mut u64, (_, cents)| *sum += cents)
        .map("sale", |(product, window, cents)| format!("{} {product} {cents}", window.start))
        .sink("sales", files::lines_sink::<String>("out/demo/sales"));
    clicks
        .key_by(|click| click.user)
        .window(Session::gap(seconds(5)))
        .count("sessions")
        .filter("long", |(_, _, clicks)| *clicks >= 8)
        .map("visit", |(user, session, clicks)| format!("{} {user} {clicks}", session.start))
        .sink("visits", files::lines_sink::<String>("out/demo/visits"));
    Ok(())
}
