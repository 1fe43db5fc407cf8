//! A shop's clicks and sales, which the job makes up itself. It prints the best sellers of
//! each ten seconds when they have committed, until you press Ctrl-C.
//!
//! `cargo run --release -p gear-node --example demo -- --dashboard`

use gear_node::prelude::*;

const PRODUCTS: u64 = 50;
/// One click in this many is bad, to show the quarantine.
const BAD_EVERY: u64 = 500_000;
const SALES: &str = "out/demo/sales";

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
    let clicks = numbers.map(|number, random| Click {
        user: random % 100_000,
        product: if number % BAD_EVERY == 1_000 { 404 } else { (random >> 20) % PRODUCTS },
        cents: (random >> 32).is_multiple_of(20).then_some(100 + (random >> 40) % 5_000),
    });
    let clicks = app.source("clicks", clicks).watermarks(Watermarks::wall_clock());
    let clicks = clicks.parse("check", check).fork();
    let revenues = clicks
        .clone()
        .filter_map("purchases", |click| Some((click.product, click.cents?)))
        .key_by(|(product, _)| *product)
        .window(Tumbling::of(seconds(10)))
        .fold("revenue", 0, |sum: &mut u64, (_, cents)| *sum += cents)
        .fork();
    revenues
        .clone()
        .map("sale", |(product, window, cents)| format!("{} {product} {cents}", window.start))
        .sink("sales", files::lines_sink::<String>(SALES).roll_after(Duration::ZERO));
    revenues
        .key_by(|_| ())
        .window(Tumbling::of(seconds(10)))
        .top("best-sellers", 3, |(_, _, cents)| *cents)
        .map("report", |((), window, best)| report(window, &best))
        .sink("screen", stdout::lines::<String>());
    clicks
        .key_by(|click| click.user)
        .window(Session::gap(seconds(5)))
        .count("sessions")
        .filter("long", |(_, _, clicks)| *clicks >= 8)
        .map("visit", |(user, session, clicks)| format!("{} {user} {clicks}", session.start))
        .sink("visits", files::lines_sink::<String>("out/demo/visits"));
    Ok(())
}

/// An error quarantines the click, and the job continues.
fn check(click: &Click) -> std::result::Result<Click, String> {
    if click.product >= PRODUCTS {
        return Err(format!("product {} is unknown; the demo does this on purpose", click.product));
    }
    if let Some(cents) = click.cents {
        histogram("purchase_cents").observe(cents);
    }
    Ok(click.clone())
}

fn report(window: Window, best: &[(u64, Window, u64)]) -> String {
    let best = best.iter().map(|(product, _, cents)| format!("#{product} ${}", cents / 100));
    let best = best.collect::<Vec<_>>().join(", ");
    format!("{} best sellers: {best} (all products: {SALES})", window.start)
}
