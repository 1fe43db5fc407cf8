//! Changes of one key and time count in the order of their files, with any number of tasks.

use gear_tests::process::Room;

const CHANGES: &str = env!("CARGO_BIN_EXE_job_changes");
const TABLES: [&str; 3] = ["total", "foreign", "as-of"];
const IDS: u64 = 4_000;
const HEADER: &str = "at,id,amount\n";
const TIE: &str = "have the same event time";

/// A change of each id in this second, in the order of the ids or against it.
fn changes(second: u64, amount: u64, is_backwards: bool) -> String {
    let id = |place| if is_backwards { IDS - 1 - place } else { place };
    (0..IDS).map(|place| format!("{},{},{amount}\n", 1_700_000_000 + second, id(place))).collect()
}

/// In each input, the last change of an id has the amount 1.
fn inputs() -> Room {
    let room = Room::new(CHANGES);
    let (made, changed) = (changes(60, 100, false), changes(60, 1, true));
    room.write("ids.csv", [HEADER, &changes(61, 0, false)].concat());
    room.write("one.csv", [HEADER, &made, &changed].concat());
    room.write("rolled/9.csv", [HEADER, &made].concat());
    // This file begins earlier in time, and `10` is before `9` as a text.
    room.write("rolled/10.csv", [HEADER, &changes(0, 7, false), &changed].concat());
    room
}

#[test]
fn the_place_in_the_file_decides_and_then_the_name_of_the_file() {
    let room = inputs();
    for (table, input) in TABLES.into_iter().flat_map(|it| [(it, "one.csv"), (it, "rolled")]) {
        let ended = room.run(&[table, input, "--fresh", "--parallelism", "3"]).ok();
        assert_eq!(room.lines("out"), [IDS.to_string()], "{table} of {input}");
        assert!(!ended.err.contains(TIE), "{ended:?}");
    }
}

#[test]
fn a_table_that_several_tasks_read_tells_of_a_tie_once() {
    let room = inputs();
    for table in TABLES {
        for (input, ties) in [("one.csv", 1), ("ids.csv", 0)] {
            let ended =
                room.run(&[table, input, "--fresh", "--readers", "2", "--parallelism", "1"]);
            assert_eq!(ended.clone().ok().err.matches(TIE).count(), ties, "{ended:?}");
        }
    }
}

#[test]
fn a_run_fails_only_if_its_source_refuses_all_records() {
    let room = Room::new(CHANGES);
    room.write("in/a.csv", [HEADER, "noon,1,5\nnight,2,5\n"].concat());
    let ended = room.run(&["total", "in", "--parallelism", "2"]);
    let _ = ended.refused(&["`changes` has refused all of its 2 records", "field 1 (at)"]);
    room.write("in/b.csv", [HEADER, "1700000000,1,5\n"].concat());
    assert_eq!(room.run(&["total", "in", "--fresh"]).ok().summary("quarantined"), 2);
}

#[test]
fn a_job_without_results_leaves_its_folder() {
    let room = Room::new(CHANGES);
    room.write("none.csv", HEADER);
    let _ = room.run(&["total", "none.csv"]).ok();
    assert!(room.path("out").is_dir() && room.lines("out").is_empty());
}
