//! The first order of each customer: once wrong, once right.
//!
//! The wrong job remembers its customers in a variable of its own. It passes every ordinary test.
//! Only a crash shows that the engine does not save that variable.
//!
//! `cargo test -p sim --example first_orders`

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use gear_connectors::files;
use gear_core::api::Ref;
use gear_core::dsl::App;
use gear_sim::{Cluster, Faults, Seeds};

/// The customer of an order, its first word.
fn customer(order: &str) -> &str {
    order.split(' ').next().unwrap_or_default()
}

/// Remembers the customers in a variable of its own.
fn forgetful(app: &mut App) -> Result<(), String> {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    app.source("orders", files::source(["in/orders.txt"]))
        .flat_map::<Ref<str>, _>("first", move |order, out| {
            let mut seen = seen.lock().expect("no panic while it is locked");
            if seen.insert(customer(order).to_owned()) {
                out.push(order);
            }
        })
        .sink("first-orders", files::lines_sink::<Ref<str>>("out"));
    Ok(())
}

/// Keeps the customers in the engine's state.
fn correct(app: &mut App) -> Result<(), String> {
    app.source("orders", files::source(["in/orders.txt"]))
        .key_by_ref(|order| customer(order))
        .distinct("first")
        .sink("first-orders", files::lines_sink::<Ref<str>>("out"));
    Ok(())
}

/// 600 orders of 150 customers.
fn orders() -> String {
    (0..600_u64).map(|number| format!("customer-{} order-{number}\n", number * 7 % 150)).collect()
}

fn cluster(job: fn(&mut App) -> Result<(), String>) -> Cluster<'static> {
    Cluster::new(job)
        .masters(3)
        .workers(4)
        .parallelism(1)
        .file("in/orders.txt", orders())
        .faults(Faults::all())
}

/// How many seeds run over sockets. Each takes about a second.
#[cfg(test)]
const SOCKETS_SEEDS: u64 = 12;
/// How many seeds over sockets it takes until one loses an executor that has read a part of the
/// input.
#[cfg(test)]
const FORGETFUL_SEEDS: u64 = 40;

fn main() {
    let all = cluster(correct).check(Seeds::first(100));
    println!("right in {} seeds, with these faults: {:?}", all.seeds, all.fired);
    // This panics, and the message names the seed.
    cluster(forgetful).check(Seeds::first(100));
}

#[test]
fn state_in_the_engine_survives() {
    let all = cluster(correct).check(Seeds::first(100));
    assert!(all.fired.contains_key("ambush-commit"), "{:?}", all.fired);
    assert!(all.rare.contains_key("fewer epochs than usual could be open"), "{:?}", all.rare);
    if std::env::var("GEAR_TEST_SIZE").is_ok_and(|size| size == "full") {
        cluster(correct).check(Seeds::Range(100..200));
    }
}

#[test]
fn state_in_the_engine_survives_over_sockets() {
    let all = cluster(correct).turmoil().check(Seeds::first(SOCKETS_SEEDS));
    assert!(all.epochs > 0 && all.records > 0 && all.recoveries > 0, "{all:?}");
}

#[test]
fn state_outside_of_the_engine_does_not_survive_over_sockets() {
    let check = || cluster(forgetful).turmoil().check(Seeds::first(FORGETFUL_SEEDS));
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(check));
    let panic = panic.expect_err("a crash forgets the customers");
    let message = panic.downcast_ref::<String>().expect("the panic has a message");
    assert!(message.contains("out holds `customer-"), "{message}");
}

#[test]
fn state_outside_of_the_engine_does_not() {
    let check = || cluster(forgetful).check(Seeds::first(200));
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(check));
    let panic = panic.expect_err("a crash forgets the customers");
    let message = panic.downcast_ref::<String>().expect("the panic has a message");
    assert!(message.contains("out holds `customer-"), "{message}");
    let orders = message.lines().find(|line| line.contains(".file(")).expect("the input is shrunk");
    assert!(orders.matches("order-").count() <= 10 && message.lines().count() <= 25, "{message}");
    // The printed code runs that seed again, and it fails again.
    let code = message.split("Seeds::replay(\"").nth(1).and_then(|it| it.split('"').next());
    let code = code.expect("the message has a replay code").to_owned();
    let again = move || cluster(forgetful).check(Seeds::replay(&code));
    let panic =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(again)).expect_err("it fails again");
    let message = panic.downcast_ref::<String>().expect("the panic has a message");
    assert!(message.contains("roll back") && !message.contains("it also fails"), "{message}");
}
