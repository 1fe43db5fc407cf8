//! What the releases have written is read, and jobs continue from it. The scripts `fixtures` and
//! `fixtures-of` in `tests/upgrade` have made the files with the programs of these releases.

use std::fmt::Debug;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::ops::RangeInclusive;
use std::process::Command;

use gear_core::protocol::link::handshake::{Hello, Refusal, Welcome};
use gear_core::protocol::wire::message::HEADER_BYTES;
use gear_core::protocol::wire::{decode_message, encode_message};
use gear_tests::process::Room;
use gear_tests::released::{LATER_RELEASES, RELEASES_WITH_FILES, SECOND, corrected};
use serde::Serialize;
use serde::de::DeserializeOwned;

#[path = "../../upgrade/pages.rs"]
#[expect(dead_code, reason = "its `main` is for the program")]
mod pages;

const JOB: &str = env!("CARGO_BIN_EXE_job_released");
const LARGE: &str = env!("CARGO_BIN_EXE_job_released_large");
const LONG_KEYS: &str = env!("CARGO_BIN_EXE_job_released_long_keys");
const PAGES: &str = env!("CARGO_BIN_EXE_job_released_pages");
const STAGED: &str = env!("CARGO_BIN_EXE_job_released_staged");
const OPERATORS: &str = env!("CARGO_BIN_EXE_job_operators");

/// A folder with the files of a fixture.
fn room(program: &'static str, fixture: &str) -> Room {
    let room = Room::new(program);
    unpack(&room, fixture);
    room
}

fn unpack(room: &Room, fixture: &str) {
    let path = gear_tests::root().join(format!("tests/fixtures/released/{fixture}.tar.gz"));
    let status = Command::new("tar").arg("-xzf").arg(&path).arg("-C").arg(room.path("")).status();
    assert!(status.expect("the command `tar` could not be started").success(), "{fixture}");
}

fn sorted(room: &Room, folder: &str) -> Vec<String> {
    let mut lines = room.lines(folder);
    lines.sort_unstable();
    lines
}

/// The sinks of the job, apart from one that gets no records.
const SINKS: [&str; 6] = ["minutes", "regular", "texts", "total", "windows", "words"];

#[test]
fn the_handshakes_of_the_releases_are_read_and_written_unchanged() {
    fn check<T: Serialize + DeserializeOwned + Debug>(content: &[u8]) {
        let mut message = vec![1, 0, 0, 0];
        let sum = crc32c::crc32c_append(crc32c::crc32c(&message), content);
        message.extend_from_slice(&sum.to_le_bytes());
        message.extend_from_slice(content);
        let value = decode_message::<T>(0, &message).expect("it is read");
        let again = encode_message(0, &value).expect("it is written");
        assert_eq!(&again[HEADER_BYTES..], content, "{value:?}");
    }
    let read = |name: &str| {
        let path = gear_tests::root().join("tests/fixtures/released").join(name);
        fs::read_to_string(path).expect("the fixture is there")
    };
    let messages = ["", "de59f94f/", "137cd92b/", "1bc25d99/"]
        .map(|it| read(&format!("{it}messages.txt")))
        .concat();
    for line in messages.lines() {
        println!("{line}");
        let (name, digits) = line.split_once(' ').expect("a name and a value");
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("a byte");
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        match name {
            "Hello" => check::<Hello>(&bytes),
            "Welcome" => check::<Welcome>(&bytes),
            "Refusal" => check::<Refusal>(&bytes),
            // The tests of the masters migrate it.
            "State" => {}
            _ => panic!("a type without a check: {name}"),
        }
    }
    assert!(messages.lines().count() > 50, "too few messages");
}

#[test]
fn a_job_with_all_kinds_of_state_continues() {
    let finished = room(JOB, "events-finished");
    let before = finished.files("out");
    let _ = finished.run(&["--events", "20000"]).ok();
    assert!(finished.files("out") == before, "a finished job has changed its output");

    let half = room(JOB, "events-half");
    let _ = half.run(&["--events", "20000", "--rate", "5000", "--parallelism", "2"]).ok();
    let fresh = Room::new(JOB);
    let _ = fresh.run(&["--events", "20000"]).ok();
    for sink in SINKS {
        let folder = format!("out/{sink}");
        let expected = sorted(&finished, &folder);
        assert!(!expected.is_empty(), "{sink}");
        assert!(sorted(&half, &folder) == expected, "{sink} after the upgrade");
        assert!(sorted(&fresh, &folder) == expected, "{sink} of the present version");
    }
}

/// The visible lines of the sinks that `is_chosen` names, each after the name of its sink.
fn results(room: &Room, is_chosen: impl Fn(&str) -> bool) -> Vec<String> {
    let sinks = fs::read_dir(room.path("out")).expect("the fixture has output").flatten();
    let sinks = sinks.map(|sink| sink.file_name().to_string_lossy().into_owned());
    let mut lines = Vec::new();
    for sink in sinks.filter(|sink| is_chosen(sink)) {
        lines.extend(visible(room, &format!("out/{sink}")).iter().map(|it| format!("{sink} {it}")));
    }
    lines.sort_unstable();
    lines
}

/// The visible lines below a folder, to which a job may be writing.
fn visible(room: &Room, folder: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(room.path(folder)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        if entry.path().is_dir() {
            lines.extend(visible(room, &format!("{folder}/{name}")));
        } else {
            let text = fs::read_to_string(entry.path()).expect("a visible file stays");
            lines.extend(text.lines().map(str::to_owned));
        }
    }
    lines
}

fn expected_by(release: &str, file: &str) -> String {
    let text = fs::read_to_string(room(OPERATORS, &format!("{release}/expected")).path(file));
    text.expect("the fixture has the file")
}

/// Compares the output of the sinks that `is_chosen` names with the corrected lines that a release
/// has written to this file, after it continued from its fixture `operators`.
fn assert_same(room: &Room, release: &str, file: &str, is_chosen: fn(&str) -> bool) {
    let (found, fixture) = (&results(room, is_chosen), expected_by(release, file));
    let expected = corrected(release, &fixture, found).into_iter().filter(|line| is_chosen(line));
    let expected = &expected.map(str::to_owned).collect::<Vec<_>>();
    let only = |one: &[String], other: &[String]| -> Vec<String> {
        one.iter().filter(|line| other.binary_search(line).is_err()).take(30).cloned().collect()
    };
    assert!(
        found == expected,
        "{release}: {} lines instead of {}\nmissing: {:#?}\nunexpected: {:#?}",
        found.len(),
        expected.len(),
        only(expected, found),
        only(found, expected)
    );
}

/// True for the sinks, and their lines, whose operators wait for the machine's clock.
fn is_wall(sink: &str) -> bool {
    sink.starts_with("wall-")
}

#[test]
fn every_keyed_operator_of_the_later_releases_continues_with_fewer_or_more_tasks() {
    for (release, parallelism) in LATER_RELEASES.into_iter().flat_map(|it| [(it, "1"), (it, "3")]) {
        let room = room(OPERATORS, &format!("{release}/operators"));
        let _ = room.run(&["--parallelism", parallelism, "--keep-late"]).ok();
        assert_same(&room, release, "all.txt", |it| !is_wall(it));
    }
}

#[test]
fn timers_of_the_later_releases_fire_and_their_state_survives_further_epochs() {
    for release in LATER_RELEASES {
        let room = room(OPERATORS, &format!("{release}/operators"));
        let timers = expected_by(release, "due.txt").lines().filter(|line| is_wall(line)).count();
        let mut paused =
            room.start(&["--pause", "--parallelism", "2", "--epoch-interval", "200ms"]);
        let has_fired = paused.wait_until(|| results(&room, is_wall).len() >= timers);
        assert!(has_fired, "{}", paused.kill().err);
        let _ = paused.kill();
        assert_same(&room, release, "due.txt", is_wall);

        let _ = room.run(&["--parallelism", "2", "--keep-late"]).ok();
        assert_same(&room, release, "all.txt", |_| true);
    }
}

#[test]
fn large_state_a_position_of_the_kit_and_staged_output_of_the_fourth_release_continue() {
    let text = |lines: &mut dyn Iterator<Item = String>| {
        let mut lines: Vec<_> = lines.collect();
        lines.sort_unstable();
        lines
    };
    let numbers = text(&mut (0..6_000).map(|number| number.to_string()));
    let sums = text(&mut (0..2_000).map(|key| format!("{key} {} 1024", 3 * key + 6_000)));
    let expired = text(&mut (0..6_000).map(|number| format!("{} {number} 1024", number % 2_000)));
    for options in [["--parallelism=3", "--memory=12M"], ["--parallelism=1", "--memory=256M"]] {
        let room = room(LARGE, "137cd92b/large");
        let said = room.run(&options).ok().err;
        assert!(said.contains("goes on from epoch"), "{said}");
        assert!(sorted(&room, "out/sums") == sums, "{options:?}");
        assert!(sorted(&room, "out/expiring") == expired, "{options:?}");
        assert!(sorted(&room, "out/batches") == numbers, "{options:?}");
        let whole = Command::new("gzip").arg("-dcr").arg(room.path("out/whole")).output();
        let whole = String::from_utf8(whole.expect("`gzip` can be started").stdout);
        assert!(text(&mut whole.expect("it is text").lines().map(str::to_owned)) == numbers);
    }
}

/// What the job `pages` emits when it has all numbers.
const SUMS_OF_PAGES: [u64; 4] = [179_400, 179_700, 180_000, 180_300];

#[test]
fn pages_followed_files_and_the_quarantine_of_the_fifth_release_continue() {
    let room = room(PAGES, "1bc25d99/pages");
    fs::rename(room.path("later"), room.path("in/later")).expect("the fixture has more input");
    let mut job = room.start(&["--parallelism=3", "--memory=64M", "--quarantine=refused"]);
    let numbers = |folder| {
        let mut found: Vec<u64> = room.lines(folder).iter().flat_map(|it| it.parse()).collect();
        found.sort_unstable();
        found
    };
    let has_all = job.wait_until(|| visible(&room, "out/sums").len() >= SUMS_OF_PAGES.len());
    assert!(has_all, "{}", job.kill().err);
    job.interrupt();
    let _ = job.wait();
    assert_eq!(numbers("out/sums"), SUMS_OF_PAGES);
    assert_eq!(numbers("out/numbers"), Vec::from_iter((0..1_200).filter(|it| *it != 7)));
    assert!(matches!(&room.lines("refused")[..], [line] if line.contains("seven")));
}

#[test]
fn staged_parquet_rows_of_the_fifth_release_are_delivered_despite_kills_inside_blocks() {
    deliver_staged_parquet("1bc25d99/staged");
}

#[test]
fn staged_parquet_pages_of_the_sixth_release_are_delivered_despite_kills() {
    deliver_staged_parquet("200734c2/staged");
}

fn deliver_staged_parquet(fixture: &str) {
    let (room, mut dice) = (room(STAGED, fixture), gear_tests::process::Dice::new());
    for slow in [&["--slow"][..], &[], &[]] {
        let job = room.start(&[slow, &["--parallelism=2", "--epoch-interval=20ms"]].concat());
        std::thread::sleep(std::time::Duration::from_millis(dice.below(300)));
        let _ = job.kill();
    }
    let _ = room.run(&["--parallelism=1"]).ok();
    for folder in ["out/plain", "out/divided"] {
        let reader = Room::new(STAGED);
        let _ = reader.run(&["--check", &room.path(folder).to_string_lossy()]).ok();
        let mut numbers: Vec<u64> =
            reader.lines("numbers").iter().flat_map(|it| it.parse()).collect();
        numbers.sort_unstable();
        assert!(numbers.iter().copied().eq(0..20_000_u64), "{folder} has {}", numbers.len());
    }
}

/// The fixture has snapshots 7 and 8, a position 9 in a log, and file sinks 2.
#[test]
fn long_keys_and_a_followed_log_of_the_sixth_release_continue() {
    let room = room(LONG_KEYS, "200734c2/long-keys");
    let later: String = (2_000..4_000).map(|number| format!("{number}\n")).collect();
    let log = OpenOptions::new().append(true).open(room.path("numbers.log"));
    log.and_then(|mut log| log.write_all(later.as_bytes())).expect("the log can grow");
    let mut job = room.start(&["--parallelism=3", "--memory=64M"]);
    let has_all = job.wait_until(|| visible(&room, "out/paged").len() >= 4);
    assert!(has_all, "{}", job.kill().err);
    job.interrupt();
    job.wait().says(&["goes on from epoch"]);
    let numbers = |folder| {
        let mut found: Vec<u64> = room.lines(folder).iter().flat_map(|it| it.parse()).collect();
        found.sort_unstable();
        found
    };
    assert_eq!(numbers("out/numbers"), Vec::from_iter(0..4_000));
    assert_eq!(numbers("out/small"), Vec::from_iter((0..2_000).map(|key| 2 * key + 2_000)));
    assert_eq!(numbers("out/paged"), [1_998_000, 1_999_000, 2_000_000, 2_001_000]);
}

#[test]
fn a_capture_of_the_fifth_release_runs_in_a_test() {
    let room = room(PAGES, "1bc25d99/pages");
    let setup = gear_node::testing::Harness::setup(pages::job).capture(room.path("capture"));
    let mut test = setup.output("sums").start().expect("the capture fits its job");
    test.epoch();
    let mut sums = test.output::<u64>("sums");
    sums.sort_unstable();
    assert_eq!(sums, SUMS_OF_PAGES);
}

fn assert_each_once(lines: &[String], last: u32) {
    let mut numbers: Vec<u32> = lines.iter().map(|it| it.parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=last));
}

/// Unpacked files have other inodes. Puts the identities that the release would have given
/// them into the commit log, in place of those that the fixture's files had.
fn give_identities(room: &Room, release: &str) {
    use gear_core::api::Files as _;

    let had: [(&str, u64, u64); 4] = [
        ("in/numbers.csv", 0x5ad1_8b0a_aa61_2e00, 0x0130_d1d1_81e4_7e00),
        ("in/numbers.gz", 0x5402_8a6d_86ec_ee00, 0x0130_d1cd_c896_fe00),
        ("in/numbers.json", 0x98f6_4c38_2523_5e00, 0x0130_d1cf_6a08_1e00),
        ("in/split/a.txt", 0x273c_44e1_2dbf_ce00, 0x0130_d1c8_fdec_fe00),
    ];
    let had =
        had.map(|(name, second, third)| (name, if release == SECOND { second } else { third }));
    let mut files = gear_connectors::driver::os::OsFiles::default();
    files.set_portable_identities(release != SECOND);
    for entry in fs::read_dir(room.path("gear-state/operators/log")).expect("there is a log") {
        let path = entry.expect("the log can be listed").path();
        let mut record = fs::read(&path).expect("the record can be read");
        for (name, had) in had {
            let file = files.stat(&room.path(name).to_string_lossy()).expect("it was unpacked");
            let has = file.identity;
            while let Some(at) = record.windows(8).position(|it| it == had.to_le_bytes()) {
                record[at..at + 8].copy_from_slice(&has.to_le_bytes());
            }
        }
        let sum = crc32c::crc32c(&record[12..]);
        record[8..12].copy_from_slice(&sum.to_le_bytes());
        fs::write(&path, record).expect("the record can be written");
    }
}

#[test]
fn files_that_the_later_releases_have_partly_read_are_read_to_their_ends() {
    for release in RELEASES_WITH_FILES {
        let room = room(OPERATORS, &format!("{release}/files"));
        give_identities(&room, release);
        let _ = room.run(&["--read", "in", "--parallelism", "3"]).ok();
        for sink in ["split", "gzip", "json", "csv"] {
            // Most records have no number, and give an empty line.
            let mut lines = visible(&room, &format!("out/{sink}"));
            assert_eq!(lines.len(), 100_000, "{sink} of {release}");
            lines.retain(|line| !line.is_empty());
            assert_each_once(&lines, 200);
        }
    }
}

#[test]
fn logs_that_the_later_releases_have_followed_are_followed_through_a_rotation() {
    RELEASES_WITH_FILES.into_iter().for_each(follow_through_a_rotation);
}

fn follow_through_a_rotation(release: &str) {
    let room = room(OPERATORS, &format!("{release}/logs"));
    let numbers =
        |all: RangeInclusive<u32>| all.map(|it| it.to_string() + "\n").collect::<String>();
    let append = |log: &str, text: &str| {
        let file = OpenOptions::new().append(true).create(true).open(room.path(log));
        file.and_then(|mut file| file.write_all(text.as_bytes())).expect("the log can grow");
    };
    // The log ends with the first two digits of 401.
    append("logs/other.log", "1\n");
    append("logs/app.log", &numbers(402..=500));
    let mut job = room.start(&["--follow", "logs", "--epoch-interval", "100ms"]);
    assert!(job.wait_until(|| visible(&room, "out").len() >= 500), "{}", job.kill().err);

    for (from, to) in [(".2", ".3"), (".1", ".2"), ("", ".1")] {
        let path = |suffix| room.path(&format!("logs/app.log{suffix}"));
        fs::rename(path(from), path(to)).expect("the fixture has the log");
    }
    append("logs/app.log", &numbers(501..=600));
    let has_all = job.wait_until(|| visible(&room, "out").iter().any(|line| line == "600"));
    assert!(has_all, "{}", job.kill().err);
    job.interrupt();
    let _ = job.wait();
    assert_each_once(&visible(&room, "out"), 600);
}
