//! Copy-on-write during a flush keeps to the memory of its task.

use gear_core::dsl::Session;

use super::*;

thread_local! {
    static COPIES: Cell<u64> = const { Cell::new(0) };
}

#[derive(Debug, Record)]
struct Large {
    bytes: Vec<u8>,
}

impl Clone for Large {
    fn clone(&self) -> Self {
        COPIES.set(COPIES.get() + 1);
        Self { bytes: self.bytes.clone() }
    }
}

fn sessions(limits: usize) -> Plane {
    LIMITS.set(Some(limits));
    Plane::of(true, |numbers: Stream<u64>| {
        let sessions = numbers.key_by(|key| *key).window(Session::gap(Duration::from_secs(1)));
        let first = Large { bytes: vec![0; 20_000] };
        let counts = sessions.fold("s", first, |it, _| it.bytes[0] += 1, |_, _| unreachable!());
        counts.map("count", |(.., it)| it.bytes[0]).sink("out", drain());
    })
}

/// How many values are copied if each key has a record right behind a barrier.
fn copied_for_a_flush(limits: usize) -> u64 {
    let plane = sessions(limits);
    let copies = |rig: &mut Rig| {
        COPIES.set(0);
        give_all(rig, |_| 0);
        COPIES.get()
    };
    let mut rig = plane.task("s", 1);
    copies(&mut rig);
    let for_undo = copies(&mut rig);
    rig.barrier(0, 1, None);
    let all = copies(&mut rig);
    assert!(has_lsm(&rig, 1));
    for (mut rig, count) in [(plane.start("s", 1, restore(1, &[&rig])), 2), (rig, 3)] {
        rig.end();
        let counts: Vec<u8> = rig.records::<u8>(0).iter().map(|(_, count)| *count).collect();
        assert_eq!(counts, [count; KEYS as usize]);
    }
    all - for_undo
}

#[test]
fn records_wait_for_a_flush_only_if_their_copies_do_not_fit() {
    let (short, ample) = (copied_for_a_flush(2), copied_for_a_flush(3));
    assert!(short < KEYS / 4 && ample > KEYS * 3 / 4, "{short} and {ample} copies");
}

/// The most values that one step copies if all sessions end right behind a barrier.
fn copied_by_timers(limits: usize) -> u64 {
    let (mut rig, mut most) = (sessions(limits).task("s", 1), 0);
    give_all(&mut rig, |_| 0);
    COPIES.set(0);
    rig.barrier(0, 1, None);
    rig.watermark(0, 5_000_000);
    while rig.step() {
        most = most.max(COPIES.take());
    }
    assert_eq!(rig.records::<u8>(0).len(), KEYS as usize);
    most
}

#[test]
fn timers_wait_for_a_flush_only_if_their_copies_do_not_fit() {
    let (short, ample) = (copied_by_timers(2), copied_by_timers(3));
    assert!(short < KEYS / 4 && ample > KEYS * 3 / 4, "{short} and {ample} copies");
}
