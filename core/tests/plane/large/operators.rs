//! Gear's own operators give the same results when their keys are split into pages.

use gear_core::dsl::{AsOf, Session, Sliding};

use super::script::{Script, number};
use super::*;

/// A key and a number.
type Row = (u64, u64);

/// A record of one of three keys. A few are late, and most are far ahead.
fn row(draw: &mut u64, now: i64) -> (i64, u64, Row) {
    let (key, ahead) = (number(draw, 3), [30, 300, 300][number(draw, 3) as usize]);
    (now + 10 * number(draw, ahead) as i64 - 50, key, (key, number(draw, 40)))
}

fn as_of(within: Option<u64>) -> Plane {
    let settings = Settings { parallelism: 1, key_groups: KEY_GROUPS_DEFAULT };
    let mut app = App::new("plane", (), settings);
    let [left, right] = ["left", "right"].map(|name| {
        app.source(name, endless::<Row>()).watermarks(Watermarks::monotonic()).key_by(|it| it.0)
    });
    let kind = AsOf::event_time();
    let kind = within.map_or(kind, |micros| kind.within(Duration::from_micros(micros)));
    left.join(right, kind).left("s").sink("out", drain());
    Plane { job: app.finish().expect("it is a job") }
}

/// The order of its records changes the value of a session, and some of them panic.
fn sessions(gap: u64, lateness: u64) -> Plane {
    Plane::of(true, |rows: Stream<Row>| {
        let [gap, lateness] = [gap, lateness].map(Duration::from_micros);
        let sessions = rows.key_by(|it| it.0).window(Session::gap(gap).allowed_lateness(lateness));
        let reduce = |one: Row, next: Row| {
            assert_ne!(next.1, 7, "it is refused");
            (one.0, u64::hash(&one.1, next.1))
        };
        sessions.reduce("s", reduce).sink("out", drain());
    })
}

fn sliding(lateness: u64) -> Sliding {
    let [size, slide, lateness] = [2_000, 1_000, lateness].map(Duration::from_micros);
    Sliding::of(size, slide).allowed_lateness(lateness)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn joins_as_of_a_time(seed: u64, within in prop::option::of(1..300_u64)) {
        let script = Script::<Either<Row, Row>>::new(seed, |draw, now| {
            let (at, key, row) = row(draw, now);
            (at, key, if row.1 % 3 == 0 { Either::Right(row) } else { Either::Left(row) })
        });
        let key = |it: &(Row, Option<Row>)| it.0.0;
        prop_assert!(script.is_the_same_whatever_the_memory(&as_of(within), key));
    }

    #[test]
    fn sessions_in_any_order(
        seed: u64,
        gap in 2..40_u64,
        lateness in prop_oneof![0..1_u64, 1..99_u64],
    ) {
        let script = Script::new(seed, |draw, now| match row(draw, now) {
            // These make a session that is too long for the lowest level.
            (_, 0, row) if row.1 > 3 => (3_000 + (number(draw, 25) * (gap - 1)) as i64, 0, row),
            other => other,
        });
        let key = |it: &(u64, Window, Row)| it.0;
        prop_assert!(script.is_the_same_whatever_the_memory(&sessions(gap, lateness), key));
    }

    #[test]
    fn sets_in_windows(seed: u64, lateness in prop_oneof![0..1_u64, 1..999_u64]) {
        let plane = Plane::of(true, |rows: Stream<Row>| {
            let windows = rows.key_by(|it| it.0).window(sliding(lateness));
            windows.distinct_count("s", |it| it.1.to_string().repeat(9)).sink("out", drain());
        });
        let key = |it: &(u64, Window, u64)| it.0;
        prop_assert!(Script::new(seed, row).is_the_same_whatever_the_memory(&plane, key));
    }

    #[test]
    fn lists_in_windows(seed: u64, lateness in prop_oneof![0..1_u64, 1..999_u64]) {
        let plane = Plane::of(true, |rows: Stream<Row>| {
            rows.key_by(|it| it.0).window(sliding(lateness)).gather("s").sink("out", drain());
        });
        let key = |it: &(u64, Window, Vec<Row>)| it.0;
        prop_assert!(Script::new(seed, row).is_the_same_whatever_the_memory(&plane, key));
    }
}
