//! `gear-node state` on the state folder of a job in one process.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;

use gear_core::dataplane::flow::state::lsm;
use gear_tests::process::{Ended, Room, Running};
use serde_json::Value;

const KEPT: &str = env!("CARGO_BIN_EXE_job_kept");
const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const FOLDER: &str = "gear-state/kept";

fn state(room: &Room, arguments: &[&str]) -> Ended {
    let mut command = Command::new(NODE);
    command.current_dir(room.path("")).arg("state").args(arguments);
    room.start_command(command).wait()
}

/// What an operator keeps for a key, with shorter times.
fn of_key(room: &Room, operator: &str, key: &str) -> String {
    let out = state(room, &[FOLDER, operator, "--key", key]).out;
    let lines: Vec<&str> = out.lines().skip(1).collect();
    lines.join("; ").replace("1970-01-01T", "").replace('"', "")
}

fn all(room: &Room, folder: &str, operator: &str) -> Vec<Value> {
    let out = state(room, &[folder, operator, "--all"]).ok().out;
    out.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect()
}

/// Appends lines to the input, and waits until an epoch has this count for `ann`.
fn feed(room: &Room, job: &mut Running, lines: &str, count: u64) {
    feed_until(room, job, lines, "ann", count);
}

fn feed_until(room: &Room, job: &mut Running, lines: &str, user: &str, count: u64) {
    let file = OpenOptions::new().append(true).open(room.path("in.txt"));
    file.and_then(|mut file| file.write_all(lines.as_bytes())).expect("it can be written");
    let is_saved = || of_key(room, "count", user) == format!("value: {count}");
    assert!(job.wait_until(is_saved), "{}", job.err());
}

/// A job that has saved its state in several epochs, so that its snapshots build on each other.
fn running(others: u64, tasks: &str, memory: &str) -> (Room, Running) {
    let room = Room::new(KEPT);
    room.write("in.txt", "");
    let mut job =
        room.start(&["--parallelism", tasks, "--epoch-interval", "200ms", "--memory", memory]);
    // In portions, so that no single wait is long on a busy machine.
    for first in (0..others).step_by(4_000) {
        let users = first..others.min(first + 4_000);
        let last = format!("user-{}", users.end - 1);
        let lines: String = users.map(|it| format!("user-{it} {}\n", it % 500)).collect();
        feed_until(&room, &mut job, &lines, &last, 1);
    }
    feed(&room, &mut job, "bob 5\nann 10\n", 1);
    feed(&room, &mut job, "ann 20\n", 2);
    feed(&room, &mut job, "bob -1\nann 130\n", 3);
    (room, job)
}

/// All files of the job's tasks.
fn objects(room: &Room) -> Vec<PathBuf> {
    let (mut folders, mut objects) = (vec![room.path(FOLDER).join("state")], Vec::new());
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).expect("it is a folder").flatten().map(|it| it.path()) {
            if path.is_dir() { folders.push(path) } else { objects.push(path) }
        }
    }
    objects
}

#[test]
fn each_operator_shows_what_it_keeps_for_a_key() {
    let (room, _job) = running(500, "2", "1G");
    check_all(&room, 500);
}

#[test]
fn state_that_is_larger_than_memory_is_shown_in_the_same_way() {
    // The state of this many users does not fit into this memory.
    let (users, tasks, memory) = gear_tests::size((10_000, "1", "16M"), (20_000, "2", "32M"));
    let (room, _job) = running(users, tasks, memory);
    let is_sst_file = |path: &PathBuf| {
        let name = path.strip_prefix(room.path(FOLDER)).expect("it is below the folder");
        name.to_str().is_some_and(|name| name.starts_with("state/own-") && lsm::is_sst_file(name))
    };
    assert!(objects(&room).iter().any(is_sst_file), "the state is not in an LSM tree");
    check_all(&room, users);
}

#[test]
fn a_key_that_is_split_into_pages_is_shown_as_a_whole_also_after_a_kill() {
    let lines = |numbers: std::ops::Range<u64>| -> String {
        // Sessions of a few records, and one that is too long for a page.
        let second = |it: u64| if it.is_multiple_of(5) { 0 } else { it * 7_919 % 700 * 61 + 3_600 };
        numbers.map(|it| format!("ann {}\n", second(it))).collect()
    };
    let others = |part: u64| -> String {
        (part * 600..(part + 1) * 600).map(|it| format!("{it:02000} 1\n")).collect()
    };
    let operators = ["own", "as-of", "sessions", "hours"];
    let has_pages = |room: &Room, operator: &str| {
        let paged = [lsm::PAGES_VERSION, lsm::LSM_FORMATS[3]].map(|it| it as u8);
        objects(room).iter().any(|path| {
            path.to_string_lossy().contains(&format!("state/{operator}-"))
                && fs::read(path).is_ok_and(|it| paged.iter().any(|own| it.get(4) == Some(own)))
        })
    };
    let [little, ample] = ["24M", "1G"].map(|memory| {
        let room = Room::new(KEPT);
        room.write("in.txt", "");
        let arguments = ["--parallelism=1", "--epoch-interval=200ms", "--memory", memory];
        let mut job = room.start(&arguments);
        feed(&room, &mut job, &[lines(0..1_500), others(0), lines(1_500..2_000)].concat(), 2_000);
        // A task splits a key only when it exceeds its share of the memory. That share depends on
        // how far the other tasks are, so the state grows until each task has exceeded it.
        for part in 1..10 {
            if memory == "1G" || operators.iter().all(|it| has_pages(&room, it)) {
                break;
            }
            feed_until(&room, &mut job, &(others(part) + "bob 1\n"), "bob", part);
        }
        let _ = job.kill();
        let mut job = room.start(&arguments);
        feed(&room, &mut job, &lines(2_000..2_500), 2_500);
        let _ = job.kill();
        operators.map(|operator| {
            assert_eq!(has_pages(&room, operator), memory == "24M", "{operator}");
            let mut parts: Vec<_> =
                of_key(&room, operator, "ann").split("; ").map(String::from).collect();
            parts.sort();
            parts
        })
    });
    assert!(little == ample && ample.iter().all(|parts| parts.len() > 10));
}

fn check_all(room: &Room, others: u64) {
    let each = |name: &str| {
        let times = [("00:00:10", 10), ("00:00:20", 20), ("00:02:10", 130)];
        times.map(|(at, second)| format!("{name} {at}Z: [ann,{second}]")).join("; ")
    };
    let both = format!("{}; {}", each("left"), each("right"));
    assert_eq!(of_key(room, "sorted", "ann"), each("record"), "times are in their order");
    for (operator, expected) in [
        ("last", "value: {user:ann,second:130}"),
        ("distinct", "value: 3"),
        (
            "minutes",
            "window {start:00:00:00Z,end:00:01:00Z}: 2; window {start:00:02:00Z,end:00:03:00Z}: 1",
        ),
        ("hours", "window {start:00:00:00Z,end:01:00:00Z}: [[ann,10],[ann,20],[ann,130]]"),
        (
            "sessions",
            "session {first:00:00:10Z,last:00:00:20Z,records:2}: [[ann,10],[ann,20]]; \
             session {first:00:02:10Z,last:00:02:10Z,records:1}: [[ann,130]]",
        ),
        ("near", &both),
        ("as-of", &both),
        (
            "own",
            "last: {user:ann,second:130}; all: [10,20,130]; by-minute 0: true; by-minute 2: true; \
             event timer: 01:00:00Z",
        ),
        ("known.table", "value: 130"),
    ] {
        let parts = |text: &str| {
            let mut parts: Vec<String> = text.split("; ").map(str::to_owned).collect();
            parts.sort();
            parts
        };
        assert_eq!(parts(&of_key(room, operator, "ann")), parts(expected), "{operator}");
    }
    let removed = state(room, &[FOLDER, "own", "--key", "bob"]).ok();
    assert!(removed.out.starts_with("`own` has no state for the key bob in epoch "), "{removed:?}");
    let counts = all(room, FOLDER, "count");
    let sum: u64 = counts.iter().filter_map(|line| line["value"].as_u64()).sum();
    assert_eq!((counts.len() as u64, sum), (others + 2, others + 5));
    assert_eq!(all(room, FOLDER, "odd").len(), 501);
}

#[test]
fn a_key_is_found_in_each_state_that_a_release_has_saved() {
    let room = Room::new(KEPT);
    let fixture = gear_tests::root().join("tests/fixtures/released/de59f94f/operators.tar.gz");
    let status = Command::new("tar").arg("-xzf").arg(fixture).arg("-C").arg(room.path("")).status();
    assert!(status.expect("the command `tar` could not be started").success());
    let folder = "gear-state/operators";
    let operators = "as-of count days distinct early fold foreign in-order offset process records \
                     reduce same-window scan session-gather session-top session-values sliding";
    for operator in operators.split(' ') {
        let lines = all(&room, folder, operator);
        let key = &lines[0]["key"];
        let found = state(&room, &[folder, operator, "--key", &key.to_string(), "--json"]).ok();
        let found: Value = serde_json::from_str(&found.out).expect("it is JSON");
        let entries = found["entries"].as_array().expect("it is a list").iter();
        let expected = lines.iter().filter(|line| line["key"] == *key);
        assert!(entries.map(|it| &it["value"]).eq(expected.map(|it| &it["value"])), "{operator}");
        assert!(lines.iter().all(|line| line["value"]["bytes"].is_null()), "{operator}");
    }
}

#[test]
fn what_cannot_be_read_is_never_taken_for_a_key_without_state() {
    let (room, job) = running(500, "2", "1G");
    job.interrupt();
    let _ = job.wait();
    let refused = |arguments: &[&str], code, text| {
        let ended = state(&room, arguments).says(&[text]);
        assert_eq!((ended.code, ended.out.as_str()), (Some(code), ""), "{ended:?}");
    };
    refused(&[FOLDER, "cuont", "--all"], 5, "the operators with state are `as-of`, `count`, ");
    refused(&[FOLDER, "count"], 2, "--key");
    refused(&[FOLDER, "odd", "--key", "ann"], 1, "`ann` is not a key of `odd`, whose keys look");
    refused(&[FOLDER, "odd", "--key", "10"], 1, "is written by hand");
    refused(&[FOLDER, "count", "--all", "--savepoint", "../log"], 5, "no complete savepoint");
    refused(&["./gear-state", "count", "--all"], 5, "is not the state folder of a job");

    let objects = objects(&room);
    for path in &objects {
        let mut bytes = fs::read(path).expect("it is a file");
        bytes[30] ^= 1;
        fs::write(path, bytes).expect("it can be written");
    }
    refused(&[FOLDER, "count", "--key", "ann"], 1, "cannot be read: it is not what was written");
    objects.iter().for_each(|path| fs::remove_file(path).expect("it is a file"));
    refused(&[FOLDER, "count", "--key", "ann"], 1, "cannot be read: it is missing");
}
