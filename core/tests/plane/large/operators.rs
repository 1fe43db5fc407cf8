//! Gear's own operators give the same results when their keys are split into pages.

use gear_core::dsl::{AsOf, Session, Sliding};

use super::script::{Script, number};
use super::*;

/// A key and a number.
type Row = (u64, u64);

/// A record of one of eight keys, too many for the memory. A few are late, and most are far ahead.
fn row(draw: &mut u64, now: i64) -> (i64, u64, Row) {
    let (key, ahead) = (number(draw, 8), [30, 300, 300][number(draw, 3) as usize]);
    (now + 10 * number(draw, ahead) as i64 - 50, key, (key, number(draw, 40)))
}

fn left_or_right(draw: &mut u64, now: i64) -> (i64, u64, Either<Row, Row>) {
    let (at, key, row) = row(draw, now);
    (at, key, if row.1 % 3 == 0 { Either::Right(row) } else { Either::Left(row) })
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

fn sets(lateness: u64) -> Plane {
    Plane::of(true, |rows: Stream<Row>| {
        let windows = rows.key_by(|it| it.0).window(sliding(lateness));
        windows.distinct_count("s", |it| it.1.to_string().repeat(9)).sink("out", drain());
    })
}

#[test]
fn stored_pages_of_each_operator_are_found() {
    let (rows, both) = (Script::new(1, row), Script::new(1, left_or_right));
    assert!(both.continues_from_fixture::<(Row, Option<Row>)>(&as_of(None), "as_of"));
    assert!(rows.continues_from_fixture::<(u64, Window, Row)>(&sessions(9, 0), "sessions"));
    assert!(rows.continues_from_fixture::<(u64, Window, u64)>(&sets(0), "sets"));
}

/// A task takes over key groups that are ahead of it, while their timers have a backlog.
fn after_scaling<T: Owned, O: Owned>(plane: &Plane, record: fn(Row) -> T) -> Vec<i64> {
    LIMITS.set(Some(1));
    let group = |key: &u64| key_group(u64::hash(key, 0), KEY_GROUPS_DEFAULT);
    let mut keys = (0..).filter(|key| group(key) >= KEY_GROUPS_DEFAULT / 2);
    let key = keys.next().expect("half of them are");
    let mut rigs = [0, 1].map(|task| plane.start_one_of("s", task, 2, 1, Restore::default()));
    // The other keys make the memory short.
    let others = keys.take(30).map(|key| (70_000, record((key, 1))));
    for it in (0..500).map(|at| (at * 37 % 500 * 100, record((key, 1)))).chain(others) {
        rigs[1].batch::<T>(0, &[it]);
        rigs[1].settle();
    }
    rigs[1].watermark(0, 60_000);
    rigs.iter_mut().for_each(|rig| commit(rig, 1));
    let mut rig = plane.start("s", 1, restore(1, &rigs.each_ref()));
    rig.settle();
    rig.records::<O>(0).into_iter().map(|(at, _)| at / 100).collect()
}

#[test]
fn the_backlog_of_key_groups_that_are_ahead_runs_at_once_and_in_order() {
    for times in [
        after_scaling::<Either<Row, Row>, (Row, Option<Row>)>(&as_of(None), Either::Left),
        after_scaling::<Row, (u64, Window, Row)>(&sessions(9, 0), |row| row),
    ] {
        assert!(times.len() > 250 && times.iter().copied().eq(times[0]..500), "{times:?}");
    }
}

/// A value whose encoding panics if it is true.
#[derive(Clone, Debug)]
struct Brittle(bool);

impl Record for Brittle {
    type View<'a> = Self;

    fn encode(value: &Self, _: &mut Vec<u8>) {
        assert!(!value.0, "it cannot be encoded");
    }

    fn decode<'a>(_: &mut &'a [u8]) -> Result<Self::View<'a>, gear_core::api::Malformed> {
        Ok(Self(false))
    }

    fn type_name(out: &mut String) {
        out.push_str("Brittle");
    }
}

#[test]
fn a_panic_while_a_session_moves_to_its_page_fails_the_task() {
    three_keys();
    let plane = Plane::of(true, |values: Stream<(u64, Brittle)>| {
        let sessions = values.key_by(|it| it.0).window(Session::gap(Duration::from_micros(1)));
        sessions.reduce("s", |it, _| (it.0, Brittle(true))).sink("out", drain());
    });
    let mut rig = plane.task("s", 1);
    let all = (0..100).map(|at| (at * 100, (at as u64 % 10, Brittle(false))));
    rig.batch::<(u64, Brittle)>(0, &all.collect::<Vec<_>>());
    commit(&mut rig, 1);
    rig.batch::<(u64, Brittle)>(0, &[(300, (3, Brittle(false)))]);
    rig.settle();
    assert!(rig.failed.is_some_and(|error| error.contains("it cannot be encoded")));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn joins_as_of_a_time(seed: u64, within in prop::option::of(1..300_u64)) {
        let script = Script::new(seed, left_or_right);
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
        let plane = sets(lateness);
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
