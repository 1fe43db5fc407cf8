//! Changes of one key and time count in the order of their files, with any number of tasks.

use gear_tests::process::Room;

const CHANGES: &str = env!("CARGO_BIN_EXE_job_changes");
const TABLES: [&str; 3] = ["total", "foreign", "as-of"];
const IDS: u64 = 4_000;
const TIE: &str = "have the same event time";

fn change(at: impl std::fmt::Display, id: u64, amount: u64) -> String {
    format!("{{\"at\":{at},\"id\":{id},\"amount\":{amount}}}\n")
}

/// A change of each id in this second, in the order of the ids or against it.
fn changes(second: u64, amount: u64, is_backwards: bool) -> String {
    let id = |place| if is_backwards { IDS - 1 - place } else { place };
    (0..IDS).map(|place| change(1_700_000_000 + second, id(place), amount)).collect()
}

/// In each input, the last change of an id has the amount 1.
fn inputs() -> Room {
    let room = Room::new(CHANGES);
    let (made, changed) = (changes(60, 100, false), changes(60, 1, true));
    room.write("ids.json", changes(61, 0, false));
    room.write("one.json", made.clone() + &changed);
    room.write("rolled/9.json", made);
    // This file begins earlier in time, and `10` is before `9` as a text.
    room.write("rolled/10.json", changes(0, 7, false) + &changed);
    room
}

#[test]
fn the_place_in_the_file_decides_and_then_the_name_of_the_file() {
    let room = inputs();
    for (table, input) in TABLES.into_iter().flat_map(|it| [(it, "one.json"), (it, "rolled")]) {
        let ended = room.run(&[table, input, "--fresh", "--parallelism", "3"]).ok();
        assert_eq!(room.lines("out"), [IDS.to_string()], "{table} of {input}");
        assert!(!ended.err.contains(TIE), "{ended:?}");
    }
}

#[test]
fn a_table_that_several_tasks_read_tells_of_a_tie_once() {
    let room = inputs();
    for table in TABLES {
        for (input, ties) in [("one.json", 1), ("ids.json", 0)] {
            let ended =
                room.run(&[table, input, "--fresh", "--readers", "2", "--parallelism", "1"]);
            assert_eq!(ended.clone().ok().err.matches(TIE).count(), ties, "{ended:?}");
        }
    }
}

#[test]
fn a_run_fails_only_if_its_source_refuses_all_records() {
    let room = Room::new(CHANGES);
    room.write("in/a.json", change("\"noon\"", 1, 5) + &change("\"noon\"", 2, 5));
    let ended = room.run(&["total", "in", "--parallelism", "2"]);
    let _ = ended.refused(&["`changes` has refused all of its 2 records", "expected i64"]);
    room.write("in/b.json", change(1_700_000_000, 1, 5));
    assert_eq!(room.run(&["total", "in", "--fresh"]).incomplete().summary("quarantined"), 2);
}

#[test]
fn a_job_without_results_leaves_its_folder() {
    let room = Room::new(CHANGES);
    room.write("none.json", "");
    let _ = room.run(&["total", "none.json"]).ok();
    assert!(room.path("out").is_dir() && room.lines("out").is_empty());
}
