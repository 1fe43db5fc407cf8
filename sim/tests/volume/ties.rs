//! Logs of changes in which most changes of a row have the same time as another one. The place in
//! the file, and then the number in its name, says which one counts, whatever fails meanwhile.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use gear_connectors::files;
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, AsOf};
use gear_core::time::{EventTime, seconds};
use gear_sim::{Cluster, Random, Seeds};

use crate::seeds::share;

const ROWS: u64 = 40;
/// No change is as late as this second.
const END: i64 = 1_000;
/// Each log is run with this many seeds of faults.
const SEEDS_OF_LOG: u64 = 4;

/// The operator that keeps the table.
#[derive(Clone, Copy)]
enum Table {
    Total,
    Foreign,
    AsOf,
}

/// The second, the row and the amount in a line.
fn change(line: &str) -> (i64, u64, u64) {
    let mut numbers = line.split(' ').map(|it| it.parse::<u64>().expect("the test wrote it"));
    let mut next = || numbers.next().expect("a line has three numbers");
    (next().cast_signed(), next(), next())
}

/// Writes the sum of the latest amounts.
fn job(app: &mut App, table: Table, split_bytes: u64) {
    let mut read = |name: &str| {
        app.source(name, files::source([name]).in_time_order().split_bytes(split_bytes))
            .map(&format!("{name}-parse"), change)
            .timed(&format!("{name}-time"), Watermarks::bounded(seconds(2)), |(at, ..)| {
                EventTime::from_seconds(*at)
            })
            .key_by(|(_, row, _)| *row)
    };
    let changes = read("changes");
    let sums = match table {
        Table::Total => changes.total("sum", |(.., amount)| Some((0_u8, amount))).fork(),
        Table::Foreign => changes
            .join_foreign(read("rows"), |(_, row, _)| *row)
            .inner("joined")
            .key_by(|((_, row, _), _)| *row)
            .total("sum", |((.., amount), _)| Some((0_u8, amount)))
            .fork(),
        Table::AsOf => read("rows")
            .join(changes, AsOf::event_time())
            .inner("joined")
            .key_by(|_| 0_u8)
            .fold("sum", 0_u64, |sum, (_, (.., amount))| *sum += amount)
            .fork(),
    };
    sums.map("line", |(_, sum)| sum).sink("out", files::lines_sink::<u64>("out"));
}

#[test]
fn the_last_of_several_changes_with_one_time_counts() {
    for seed in 0..3 * share(40) {
        let random = &mut Random::new(seed);
        let table = [Table::Total, Table::Foreign, Table::AsOf][seed as usize % 3];
        let split_bytes = random.pick(&[300, 5_000, 1 << 20]);
        let mut cluster = Cluster::new(move |app| {
            job(app, table, split_bytes);
            Ok::<_, String>(())
        });
        let (mut latest, mut at) = (BTreeMap::new(), 0);
        let files = random.pick(&[1, 3, 12]);
        for file in 1..=files {
            let mut text = String::new();
            for _ in 0..6_000 / files {
                at += i64::from(random.permille(1));
                let (row, amount) = (random.below(ROWS), random.between(1, 1_000_000));
                latest.insert(row, amount);
                writeln!(text, "{at} {row} {amount}").unwrap();
            }
            cluster = cluster.file(&format!("changes/log-{file}"), text);
        }
        let rows: Vec<String> = (0..ROWS).map(|row| format!("{END} {row} 0")).collect();
        cluster
            .file("rows/all", rows.join("\n"))
            .parallelism(random.between(2, 5) as u32)
            .expect_lines([latest.values().sum::<u64>().to_string()])
            .check(Seeds::Range(seed * SEEDS_OF_LOG..(seed + 1) * SEEDS_OF_LOG));
    }
}
