//! Tables in whole jobs: rows in any order, deletions, and totals.

use std::collections::BTreeMap;

use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input, Output};
use gear_sim::Random;

/// A key and a value; none if the key is deleted. The value of an order is its customer.
type Row = (u64, Option<u64>);
/// The newest row of each key, and its time.
type Newest = BTreeMap<u64, (EventTime, Option<u64>)>;

const fn at(seconds: i64) -> EventTime {
    EventTime::from_seconds(seconds)
}

/// Orders with their customers, and the sum of the orders' keys for each value of a customer.
struct Shop {
    tables: [Input<Row>; 2],
    /// Each order, with the value of its customer.
    changes: Output<Row>,
    totals: Output<(u64, u64)>,
    job: Harness,
}

impl Shop {
    fn new() -> Self {
        let tables = [Input::<Row>::new(), Input::<Row>::new()];
        let (changes, totals) = (Output::<Row>::new(), Output::<(u64, u64)>::new());
        let job = Harness::new({
            let (tables, changes, totals) = (tables.clone(), changes.clone(), totals.clone());
            move |app| {
                let mut read = |name: &str, input: &Input<Row>| {
                    let source = app.source(name, testing::input(input));
                    source.watermarks(input.watermarks()).key_by(|row: &Row| row.0)
                };
                let (orders, customers) = (read("orders", &tables[0]), read("people", &tables[1]));
                let joined = orders
                    .join_foreign(customers, |order: &Row| order.1.unwrap_or_default())
                    .with_deletions(|order| order.1.is_none(), |customer| customer.1.is_none())
                    .inner("joined")
                    .map("value", |(order, pair)| (order, pair.and_then(|(_, other)| other.1)))
                    .fork();
                joined.clone().sink("changes", testing::output(&changes));
                joined
                    .key_by(|row: &Row| row.0)
                    .total("totals", |(order, value): Row| Some((value?, order)))
                    .sink("out", testing::output(&totals));
                Ok(())
            }
        });
        Self { tables, changes, totals, job: job.expect("the job is valid") }
    }

    /// Moves both watermarks, and gives the results of the join that this causes.
    fn pass(&mut self, seconds: i64) -> Vec<Row> {
        self.tables.iter().for_each(|table| table.watermark(at(seconds)));
        self.job.run();
        self.changes.take()
    }
}

#[test]
fn results_of_deleted_rows_are_taken_back_and_older_rows_do_not_bring_them_back() {
    let mut shop = Shop::new();
    let [orders, customers] = shop.tables.clone();
    customers.push((7, Some(70)), at(1));
    orders.push((1, Some(7)), at(2));
    customers.push((7, None), at(5));
    assert_eq!(shop.pass(10), [(1, Some(70)), (1, None)]);
    customers.push((7, Some(71)), at(4));
    assert_eq!(shop.pass(20), [], "the deletion is newer");
    customers.push((7, Some(72)), at(6));
    assert_eq!(shop.pass(30), [(1, Some(72))]);
    orders.push((1, None), at(8));
    assert_eq!(shop.pass(40), [(1, None)]);
    orders.push((1, Some(7)), at(7));
    customers.push((7, Some(73)), at(41));
    assert_eq!(shop.pass(50), [], "the order is gone");
    assert_eq!(shop.job.late("joined"), 2);

    // After a day, nothing is known of the order, and the job says what that means.
    assert_eq!(shop.pass(90_000), []);
    orders.push((2, Some(7)), at(9));
    assert_eq!(shop.pass(90_001), [(2, Some(73))]);
    assert_eq!(returned(&shop.job), 0, "that row is newer than all deletions");
    orders.push((1, Some(7)), at(7));
    assert_eq!(shop.pass(90_002), [(1, Some(73))]);
    assert_eq!(returned(&shop.job), 1);
    customers.push((8, Some(80)), at(4));
    assert_eq!(shop.pass(90_003), []);
    assert_eq!(returned(&shop.job), 2, "the right table has forgotten a later deletion, too");
}

/// How often a job has warned that a deleted key may be back.
fn returned(job: &Harness) -> usize {
    job.notices().iter().filter(|it| it.text.contains("brought a deleted key back")).count()
}

#[test]
fn a_total_warns_about_a_row_that_is_older_than_a_forgotten_deletion() {
    for crashes in [false, true] {
        let (input, output) = (Input::<Row>::new(), Output::<((), u64)>::new());
        let mut job = Harness::new({
            let input = input.clone();
            move |app| {
                app.source("rows", testing::input(&input))
                    .watermarks(input.watermarks())
                    .key_by(|row: &Row| row.0)
                    .total("sum", |(_, value): Row| Some(((), value?)))
                    .sink("out", testing::output(&output));
                Ok(())
            }
        })
        .expect("the job is valid");
        input.push((1, None), at(5));
        input.push((1, Some(3)), at(4));
        job.run();
        input.watermark(at(90_000));
        job.epoch();
        if crashes {
            job.crash_and_restore();
        }
        assert_eq!(returned(&job), 0);
        input.push((1, Some(3)), at(4));
        job.run();
        assert_eq!(returned(&job), 1);
    }
}

#[test]
fn totals_are_those_of_the_newest_rows_in_any_order_and_after_crashes() {
    for seed in 0..40 {
        let (mut random, mut shop) = (Random::new(seed), Shop::new());
        let (mut newest, mut clocks) = ([Newest::new(), Newest::new()], [0_i64; 2]);
        for _ in 0..120 {
            let side = random.place(2);
            let time = at(clocks[side] + random.below(60) as i64 - 40);
            let key = 1 + random.below(5);
            let value = random.permille(750).then(|| 1 + random.below(5));
            shop.tables[side].push((key, value), time);
            if newest[side].get(&key).is_none_or(|(since, _)| *since <= time) {
                newest[side].insert(key, (time, value));
            }
            match random.below(40) {
                0 => shop.job.crash_and_restore_with(1 + random.below(3) as u32),
                1 | 2 => _ = shop.job.epoch(),
                3..16 => {
                    clocks[side] += random.below(15) as i64;
                    shop.tables[side].watermark(at(clocks[side]));
                    shop.job.run();
                }
                _ => {}
            }
        }
        shop.tables.iter().for_each(Input::end);
        shop.job.run();
        // Some changes come behind the watermark.
        shop.job.late("joined");

        let [orders, customers] = newest;
        let mut expected = BTreeMap::<u64, u64>::new();
        for (order, (_, customer)) in orders {
            if let Some(value) = customer.and_then(|customer| customers.get(&customer)?.1) {
                *expected.entry(value).or_default() += order;
            }
        }
        let totals = shop.totals.take().into_iter().filter(|(_, total)| *total > 0);
        assert_eq!(totals.collect::<BTreeMap<_, _>>(), expected, "seed {seed}");
    }
}

#[test]
fn a_total_of_updates_takes_the_last_one_although_its_time_is_earlier() {
    let (input, output) = (Input::<u64>::new(), Output::<(u64, u64)>::new());
    let mut job = Harness::new({
        let (input, output) = (input.clone(), output.clone());
        move |app| {
            app.source("clicks", testing::input(&input))
                .watermarks(input.watermarks())
                .key_by(|user| *user)
                .count("counts")
                .updates()
                .key_by(|(user, _)| *user)
                .total("users", |(_, clicks)| Some((clicks, 1_u64)))
                .updates()
                .sink("out", testing::output(&output));
            Ok(())
        }
    })
    .expect("the job is valid");
    for (user, second) in [(7, 20), (8, 30), (7, 10)] {
        input.push(user, at(second));
    }
    job.run();
    assert_eq!(output.take(), [(1, 1), (1, 2), (1, 1), (2, 1)]);
    let notices: Vec<_> = job.notices().iter().map(|notice| &notice.text).collect();
    assert!(!notices.iter().any(|text| text.contains("adds them up")), "{notices:?}");
}

#[test]
fn a_correction_replaces_the_count_of_its_window_in_a_total() {
    let (input, output) = (Input::<u64>::new(), Output::<(u64, u64)>::new());
    let mut job = Harness::new({
        let (input, output) = (input.clone(), output.clone());
        move |app| {
            app.source("clicks", testing::input(&input))
                .watermarks(input.watermarks())
                .key_by(|page| *page)
                .window(Tumbling::of(minutes(1)).allowed_lateness(minutes(5)))
                .count("per-minute")
                .key_by(|(page, window, _)| (*page, *window))
                .time_to_live(minutes(10))
                .total("per-page", |(page, _, count)| Some((page, count)))
                .updates()
                .sink("out", testing::output(&output));
            Ok(())
        }
    })
    .expect("the job is valid");
    input.push(7, at(10));
    input.push(7, at(20));
    input.watermark(at(60));
    job.epoch();
    job.crash_and_restore();
    input.push(7, at(30));
    input.push(7, at(70));
    job.run();
    input.watermark(at(120));
    job.run();
    assert_eq!(output.take(), [(7, 2), (7, 3), (7, 4)]);
    input.watermark(at(1_000));
    job.run();
    assert_eq!(output.take(), [], "the parts of forgotten windows stay in the total");
}

#[test]
fn a_total_with_a_time_to_live_reads_both_inputs_and_adds_no_forgotten_row_twice() {
    for times in [[0, 16, 8], [0, 8, 16]] {
        let inputs = [Input::<u64>::new(), Input::<u64>::new()];
        let output = Output::<(bool, u64)>::new();
        let mut job = Harness::new({
            let (inputs, output) = (inputs.clone(), output.clone());
            move |app| {
                let mut read = |name: &str, input: &Input<u64>| {
                    let source = app.source(name, testing::input(input));
                    source.watermarks(input.watermarks()).key_by(|key: &u64| *key)
                };
                let (left, right) = (read("left", &inputs[0]), read("right", &inputs[1]));
                left.either(right)
                    .time_to_live(seconds(10))
                    .total("keys", |key| Some((matches!(key, Either::Right(_)), 1_u64)))
                    .sink("out", testing::output(&output));
                Ok(())
            }
        })
        .expect("the job is valid");
        for time in times {
            inputs[0].push(1, at(time));
        }
        inputs[1].push(2, at(0));
        job.run();
        inputs.iter().for_each(|input| input.watermark(at(100)));
        job.run();
        inputs[0].push(1, at(12));
        job.run();
        assert_eq!(job.late("keys.rows"), 1);
        inputs.iter().for_each(Input::end);
        job.run();
        let mut totals = output.take();
        totals.sort_unstable();
        assert_eq!(totals, [(false, 1), (true, 1)], "{times:?}");
    }
}
