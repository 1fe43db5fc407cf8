//! Expiry and compactions slow the records of a large state down, but do not stop them.

use gear_core::protocol::message::Item;

use super::*;

const MANY: u64 = 5 * KEYS;

thread_local! {
    static COUNTED: Cell<u64> = const { Cell::new(0) };
}

/// Emits the count of each key when it expires by the wall clock.
fn expiring(span: i64) -> Plane {
    Plane::of(false, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|key| *key).time_to_live(Duration::from_micros(span as u64));
        let count = |count: &mut u64, _| {
            COUNTED.set(COUNTED.get() + 1);
            *count += 1;
        };
        keyed.fold("s", 0, count).sink("out", drain());
    })
}

/// A task in which this many keys have just come due.
fn with_backlog(plane: &Plane, keys: u64) -> Rig {
    let mut rig = plane.task("s", 1);
    rig.batch::<u64>(0, &(0..keys).map(|key| (0, key)).collect::<Vec<_>>());
    commit(&mut rig, 1);
    rig.wall = WallTime(SPAN);
    rig
}

/// The loads in which all keys expire, while the clock often steps back to this time.
fn loads_with_steps_back(to: i64) -> Option<u64> {
    LIMITS.set(Some(1));
    let mut rig = with_backlog(&expiring(SPAN), MANY);
    for step in 0..=2_000 {
        rig.wall = WallTime(if step % 50 > 40 { to } else { SPAN + 1 });
        rig.step();
    }
    rig.settle();
    assert_eq!(rig.records::<(u64, u64)>(0).len() as u64, MANY);
    figure(&mut rig, "state_loads")
}

#[test]
fn a_step_back_of_the_wall_clock_repeats_only_the_wakes_that_it_passes() {
    let steady = loads_with_steps_back(SPAN + 1);
    assert_eq!(loads_with_steps_back(SPAN), steady);
    assert!(loads_with_steps_back(SPAN - 1) > steady);
}

#[test]
fn a_backlog_of_expiry_takes_one_load_between_two_turns_of_the_records() {
    const KEYS_PER_LOAD: u64 = 50;
    LIMITS.set(Some(2));
    let mut rig = with_backlog(&expiring(SPAN), 5 * MANY);
    rig.batch::<u64>(0, &(5 * MANY..10 * MANY).map(|key| (0, key)).collect::<Vec<_>>());
    let mut at_turns = std::collections::BTreeMap::new();
    while rig.step() {
        at_turns.entry(COUNTED.get()).or_insert(figure(&mut rig, "state_loads"));
    }
    let loads: Vec<u64> = at_turns.into_values().flatten().collect();
    let most = loads.array_windows().map(|[one, next]| next - one).max();
    // The records have a load of their own, too.
    assert!(most.is_some_and(|it| it <= 2 * KEYS_PER_LOAD), "{loads:?}");
    assert_eq!(rig.records::<(u64, u64)>(0).len() as u64, 5 * MANY);
}

#[test]
fn records_and_barriers_do_not_wait_for_the_expiry_of_other_keys_by_the_wall_clock() {
    LIMITS.set(Some(1));
    let plane = Plane::of(false, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|key| *key).time_to_live(Duration::from_micros(SPAN as u64));
        keyed.count("s").sink("out", drain());
    });
    let mut first = with_backlog(&plane, MANY);
    first.batch::<u64>(0, &[(0, 7)]);
    commit(&mut first, 2);
    assert_eq!(first.records::<(u64, u64)>(0).len() as u64, MANY);
    // What a restored task emits had not expired before the barrier.
    let mut second = plane.start("s", 1, Restore { wall: first.wall, ..restore(2, &[&first]) });
    second.settle();
    let rest = second.records::<(u64, u64)>(0);
    assert!(rest.len() as u64 > MANY / 2, "{}", rest.len());
    assert!(rest.iter().all(|(_, (key, count))| *key != 7 && *count == 1), "{rest:?}");
    second.end();
    assert!(matches!(second.records::<(u64, u64)>(0)[..], [(_, (7, 1))]));
}

#[test]
fn records_get_their_turn_if_keys_expire_as_fast_as_they_are_loaded() {
    const LONG: i64 = 1_000;
    LIMITS.set(Some(2));
    let mut rig = expiring(LONG).task("s", 1);
    for key in 0..MANY {
        rig.wall = WallTime(key as i64);
        rig.batch::<u64>(0, &[(0, key)]);
        rig.settle();
    }
    let counted: Vec<u64> = (0..60)
        .map(|round| {
            rig.wall = WallTime(LONG + round);
            rig.batch::<u64>(0, &[(0, MANY)]);
            rig.round_trip();
            COUNTED.get()
        })
        .collect();
    assert!(counted.chunk_by(u64::eq).all(|pause| pause.len() < 8), "{counted:?}");
}

#[test]
fn compactions_that_fall_behind_slow_new_keys_down_without_a_stall() {
    LIMITS.set(Some(1));
    let mut rig = expiring(SPAN).task("s", 1);
    let mut counted = Vec::new();
    let records: Vec<_> = (0..10 * MANY).map(|key| (0, key)).collect();
    // While all keys are in memory, a task takes hundreds of records in one step.
    rig.batch::<u64>(0, &records[..50]);
    rig.settle();
    rig.batch::<u64>(0, &records[50..]);
    while rig.round_trip() && COUNTED.get() < 10 * MANY {
        counted.push(COUNTED.get());
    }
    let pause = counted.chunk_by(u64::eq).map(<[_]>::len).max();
    assert!(pause < Some(20), "{pause:?} round trips");
    assert_eq!(COUNTED.get(), 10 * MANY);
}

#[test]
fn the_rows_of_a_join_expire_in_turns_and_find_no_partner_meanwhile() {
    let span = Duration::from_micros(800);
    // Both with the time at which the rows of the time 0 are over.
    for (plane, over) in
        [(joins::plane(Within::after(span), 0), 900), (joins::plane(Tumbling::of(span), 0), 800)]
    {
        LIMITS.set(Some(1));
        let mut rig = plane.task("w", 1);
        // The first half comes before the task has an LSM tree.
        let left: Vec<_> = (0..=u8::MAX).map(|key| (0, Either::Left((key, 0)))).collect();
        for half in left.chunks(128) {
            rig.batch::<joins::Both>(0, half);
            rig.settle();
        }
        let mut loads = vec![figure(&mut rig, "state_loads").expect("it has an LSM tree")];
        for at in (over..over + 50).step_by(10) {
            advance(&mut rig, true, at);
            loads.extend(figure(&mut rig, "state_loads"));
        }
        assert!(
            loads.array_windows().all(|[one, next]| (1..64).contains(&(next - one))),
            "{loads:?}"
        );
        let right: Vec<_> = (0..=u8::MAX).map(|key| (over + 40, Either::Right((key, 1)))).collect();
        rig.batch::<joins::Both>(0, &right);
        rig.end();
        assert!(!rig.out.iter().any(|(_, item)| matches!(item, Item::Batch(_))));
        assert!(rig.finished.is_some());
    }
}
