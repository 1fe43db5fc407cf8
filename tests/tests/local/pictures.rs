//! The pictures in `docs/images` show what jobs do.

use gear_node::prelude::*;
use gear_node::testing::Harness;

/// A name, and the time in seconds.
type Row = (String, i64);

/// The lines of a job that `$steps` makes of the files `left` and `right`.
macro_rules! lines {
    ($left:expr, $right:expr, |$read:ident| $steps:expr) => {{
        let job = |app: &mut App| {
            let mut $read = |name: &str| {
                let time = |row: &Row| EventTime::from_seconds(row.1);
                let rows = app.source(name, json::source::<Row>([name]));
                rows.timed(&format!("{name}-time"), Watermarks::monotonic(), time)
            };
            $steps.sink("out", files::lines_sink::<String>("out"));
            Ok(())
        };
        let setup = Harness::setup(job).file("left", file(&$left)).file("right", file(&$right));
        let mut test = setup.start().expect("the job is valid");
        test.run();
        test.lines("out").join(", ")
    }};
}

fn file(rows: &[(&str, i64)]) -> String {
    rows.iter().map(|(name, second)| format!("[\"{name}\", {second}]\n")).collect()
}

#[test]
fn windows() {
    let rows = [6, 8, 12, 19, 21].map(|second| ("", second));
    macro_rules! counts {
        ($windows:expr) => {
            lines!(rows, [], |read| {
                let counts = read("left").key_by(|_| ()).window($windows).count("counts");
                counts.map("line", |(_, it, count)| format!("{}: {count}", it.start.as_seconds()))
            })
        };
    }
    assert_eq!(counts!(Tumbling::of(seconds(10))), "0: 2, 10: 2, 20: 1");
    assert_eq!(counts!(Sliding::of(seconds(10), seconds(5))), "0: 2, 5: 3, 10: 2, 15: 2, 20: 1");
    assert_eq!(counts!(Session::gap(seconds(5))), "6: 3, 19: 2");
    assert_eq!(counts!(Records::of(2)), "6: 2, 12: 2, 21: 1");
}

#[test]
fn joins_by_time() {
    macro_rules! pairs {
        ($partners:expr) => {
            lines!([("a", 10), ("b", 22)], [("x", 12), ("y", 18), ("z", 25)], |read| {
                let (left, right) = (read("left").key_by(|_| ()), read("right").key_by(|_| ()));
                let pairs = left.join(right, $partners).inner("pairs");
                pairs.map("line", |(left, right)| left.0 + &right.0)
            })
        };
    }
    assert_eq!(pairs!(Within::after(seconds(5))), "ax, bz");
    assert_eq!(pairs!(Tumbling::of(seconds(10))), "ax, ay, bz");
    assert_eq!(pairs!(AsOf::event_time()), "by");
}

#[test]
fn a_join_by_a_foreign_key() {
    let customers = [("7 Ann", 1), ("8 Bob", 1), ("7 Anna", 3), ("7 Ann", 5)];
    let names = lines!([("7", 2), ("8", 4)], customers, |read| {
        let customers = read("right").key_by(|row| row.0[..1].to_owned());
        let pairs = read("left").key_by(|_| 1_u64).join_foreign(customers, |order| order.0.clone());
        pairs.inner("names").map("name", |(_, customer)| customer.0[2..].to_owned())
    });
    assert_eq!(names, "Ann, Anna, Bob");
}
