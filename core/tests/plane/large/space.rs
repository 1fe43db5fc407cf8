//! The store has little more than the state.

use super::*;

fn sst_bytes(rig: &Rig) -> usize {
    rig.store.iter().filter(|(name, _)| is_sst_file(name)).map(|(_, bytes)| bytes.len()).sum()
}

#[test]
fn sst_files_that_are_replaced_within_their_epoch_are_deleted_at_once() {
    three_keys();
    let mut rig = counts().task("s", 1);
    give_all(&mut rig, |_| 0);
    let once = sst_bytes(&rig);
    (0..30).for_each(|_| give_all(&mut rig, |_| 0));
    assert!(once > 0 && sst_bytes(&rig) < 3 * once, "{once}, then {}", sst_bytes(&rig));
    commit(&mut rig, 1);
    let mut rig = counts().start("s", 1, restore(1, &[&rig]));
    give_all(&mut rig, |_| 0);
    let counts = rig.records::<(u64, u64)>(0);
    assert!(counts.len() == KEYS as usize && counts.iter().all(|(_, (_, count))| *count == 32));
}

#[test]
fn a_long_key_is_stored_once_for_its_states_and_timers() {
    const KEY_BYTES: usize = 500;
    let plane = Plane::of(true, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|key| format!("{key:KEY_BYTES$}"));
        let counts = keyed.time_to_live(Duration::from_secs(9)).count("s").updates();
        counts.map("count", |(_, count)| count).sink("out", drain());
    });
    always_in_lsm();
    let mut rig = plane.task("s", 1);
    give_all(&mut rig, |_| 0);
    commit(&mut rig, 1);
    assert!(sst_bytes(&rig) < KEYS as usize * KEY_BYTES * 3 / 2, "{}", sst_bytes(&rig));
    assert_eq!(format(&rig, 1), LSM_FORMATS[2]);

    // This task writes no entry, and its manifest still names those files.
    let mut rig = plane.start("s", 1, restore(1, &[&rig]));
    commit(&mut rig, 2);
    assert_eq!(format(&rig, 2), LSM_FORMATS[2]);
    give_all(&mut rig, |_| 1);
    assert_eq!(rig.records::<u64>(0), [(1, 2); KEYS as usize]);
}
