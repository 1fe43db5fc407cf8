//! History of any length is read in bounded memory, and files in another order lose no record.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use gear_tests::history::{BEGIN, daily_logs, rows};
use gear_tests::process::{Ended, Room};

const BACKFILL: &str = env!("CARGO_BIN_EXE_job_backfill");

/// The bytes of the files below a folder. Some of them are removed while it is listed.
fn size(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        _ => size(&entry.path()),
    };
    entries.map(of).sum()
}

/// Runs a job to its end, and returns the most bytes that its state folder has had.
fn run(room: &Room, arguments: &str) -> (Ended, u64) {
    let mut running = room.start(&arguments.split(' ').collect::<Vec<_>>());
    let mut stored = 0;
    running.wait_until(|| {
        stored = stored.max(size(&room.path("gear-state")));
        false
    });
    (running.wait(), stored)
}

#[test]
fn sessions_over_300_daily_logs_need_little_memory_if_they_are_read_in_time_order() {
    let room = Room::new(BACKFILL);
    let sessions = daily_logs(&room.path("in"), 300, gear_tests::size(500, 1_500));
    let memory = gear_tests::size("24M", "64M");
    let (ended, _) = run(&room, &format!("in/*.log --parallelism 2 --memory {memory} --sorted"));
    assert!(!ended.err.contains("does not fit into the memory"), "{ended:?}");
    assert!(!ended.clone().ok().err.contains("in_any_order"), "{ended:?}");
    let lines = room.lines("out");
    assert_eq!(lines.len() as u64, sessions);
    assert!(lines.iter().all(|line| line.ends_with(" 2")), "each session has both of its records");
}

#[test]
fn sessions_over_daily_logs_in_an_unknown_order_outgrow_the_memory_and_are_right() {
    let room = Room::new(BACKFILL);
    let sessions = daily_logs(&room.path("in"), 12, 1_000);
    let _ = run(&room, "in/*.log --parallelism 1 --memory 2M").0.ok();
    let lines = room.lines("out");
    assert_eq!(lines.len() as u64, sessions);
    assert!(lines.iter().all(|line| line.ends_with(" 2")), "each session has both of its records");
}

#[test]
fn a_hundred_logs_that_overlap_in_time_are_right_with_little_memory() {
    let (room, lines) = (Room::new(BACKFILL), gear_tests::size(600, 6_000));
    for log in 0..100 {
        let line = |line: u64| format!("{}\tu{log}-{}\n", BEGIN + line * 300 + log, line / 2);
        room.write(&format!("in/{log}.log"), (0..lines).map(line).collect::<String>());
    }
    let _ = run(&room, "in/*.log --sorted --parallelism 2 --memory 8M").0.ok();
    let sessions = room.lines("out");
    assert_eq!(sessions.len() as u64, 50 * lines);
    assert!(sessions.iter().all(|it| it.ends_with(" 2")), "each session has both of its records");
}

#[test]
fn followed_logs_of_past_days_do_not_each_take_the_idle_time() {
    let room = Room::new(BACKFILL);
    let sessions = daily_logs(&room.path("in"), 100, 1_500);
    for log in fs::read_dir(room.path("in")).unwrap() {
        let log = fs::File::options().append(true).open(log.unwrap().path()).unwrap();
        log.set_modified(SystemTime::now() - Duration::from_secs(86_400)).unwrap();
    }
    let arguments = ["in/*.log", "--sorted", "--follow", "--parallelism", "2", "--memory", "12M"];
    let mut running = room.start(&arguments);
    // The last days fit into the memory, so they wait for the idle time.
    let is_far = || room.path("out").exists() && room.lines("out").len() as u64 > sessions / 2;
    assert!(running.wait_until(is_far), "{}", running.err());
    assert!(room.lines("out").iter().all(|line| line.ends_with(" 2")), "no record was late");
}

#[test]
fn a_join_of_sorted_files_stores_little_even_for_ten_times_the_input() {
    let stored = gear_tests::size([25_000, 250_000], [60_000, 600_000]).map(|views| {
        let room = Room::new(BACKFILL);
        room.write("views", rows(0..views, 1));
        room.write("clicks", rows(0..views, 10));
        let arguments = "clicks views --sorted --split 8000000 --parallelism 2 --memory 16M";
        let (ended, stored) = run(&room, arguments);
        let _ = ended.ok();
        assert_eq!(room.lines("out").len() as u64, views / 10);
        stored
    });
    // The longer run has more epochs, so it comes closer to the most that such a job stores.
    assert!(stored.iter().all(|bytes| *bytes < 12 << 20), "{stored:?} bytes");
}

#[test]
fn a_join_of_one_key_whose_history_is_unsorted_and_larger_than_the_memory_is_right() {
    let (room, rows, text) =
        (Room::new(BACKFILL), gear_tests::size(4_000, 40_000), "x".repeat(1_000));
    for (side, factor) in [("views", 7_919), ("clicks", 6_007)] {
        let line = |row: u64| format!("{}\tone\t{text}\n", BEGIN + row * factor % rows * 10);
        room.write(side, (0..rows).map(line).collect::<String>());
    }
    let (ended, _) = run(&room, "clicks views --bound 1000000 --parallelism 1 --memory 4M");
    let _ = ended.ok().says(&["does not fit into the memory"]);
    let mut pairs = room.lines("out");
    pairs.sort_unstable();
    assert!(pairs.into_iter().eq((0..rows).map(|row| format!("one {0} {0}", BEGIN + row * 10))));
}

#[test]
fn a_job_that_loads_large_keys_again_and_again_says_so() {
    let room = Room::new(BACKFILL);
    let line =
        |row: u64| format!("{}\t{}\n", BEGIN + row, format!("{:02}", row % 40).repeat(70_000));
    room.write("log", (0..240).map(line).collect::<String>());
    let ended = run(&room, "log --parallelism 1 --memory 6M").0.ok();
    assert_eq!(ended.err.matches("loads large keys again and again").count(), 1, "{}", ended.err);
    let sessions = room.lines("out");
    assert!(sessions.len() == 40 && sessions.iter().all(|line| line.ends_with(" 6")));
}

#[test]
fn a_file_waits_for_a_pipe_that_stalls() {
    const ROWS: u64 = 200_000;
    let room = Room::new(BACKFILL);
    room.write("rows", rows(0..ROWS, 1));
    let arguments = ["/dev/stdin", "rows", "--sorted", "--parallelism", "1", "--memory", "32M"];
    let mut command = room.command(&arguments);
    let (reader, mut pipe) = std::io::pipe().unwrap();
    command.stdin(Stdio::from(reader));
    let mut running = room.start_command(command);
    pipe.write_all(rows(0..1_000, 1).as_bytes()).unwrap();
    let warning = "of left has nothing to read and holds the watermark back";
    let errors = room.path(".process-1.err");
    let is_warned = || fs::read_to_string(&errors).unwrap().contains(warning);
    assert!(running.wait_until(is_warned), "{}", running.err());
    pipe.write_all(rows(1_000..ROWS, 1).as_bytes()).unwrap();
    drop(pipe);
    let _ = running.wait().ok();
    assert_eq!(room.lines("out").len() as u64, ROWS);
}

/// Lines of keys that each have a record in every hour, sorted by key.
fn by_key(keys: std::ops::Range<u64>, hours: u64) -> String {
    let mut text = String::new();
    for key in keys {
        for hour in 0..hours {
            writeln!(text, "{}\tk{key}", BEGIN + hour * 3_600).expect("a text takes any line");
        }
    }
    text
}

#[test]
fn files_that_are_sorted_by_key_lose_no_record_and_are_named_once() {
    let room = Room::new(BACKFILL);
    (0..4).for_each(|it| room.write(&format!("in/{it}.log"), by_key(it * 9..it * 9 + 9, 1_000)));
    // A probe meets these lines first: one is refused, and the other one panics.
    room.write("in/bad.log", format!("none\n5\n{}", by_key(36..37, 1_000)));
    let ended = run(&room, "in/*.log --sorted --parallelism 2").0.incomplete();
    assert_eq!(room.lines("out").len(), 37_000);
    assert_eq!(ended.summary("quarantined"), 2, "{ended:?}");
    assert_eq!(ended.err.matches("is not in the order of its time").count(), 1, "{ended:?}");
}

/// A sorted log with one record, near its end, that is a day too old.
fn with_straggler() -> String {
    let early = format!("{}\tearly\n", BEGIN - 100_000);
    [rows(0..90_000, 1), early, rows(90_000..100_000, 1)].concat()
}

#[test]
fn a_file_that_only_seemed_sorted_is_read_a_second_time() {
    let room = Room::new(BACKFILL);
    room.write("log", with_straggler());
    for options in ["--sorted --parallelism 1", "--parallelism 2 --split 100000"] {
        // Without epochs, the first one cannot come before the straggler on a slow machine.
        let ended = run(&room, &format!("log --fresh --epoch-interval 0s {options}")).0.ok();
        assert_eq!((room.lines("out").len(), ended.summary("quarantined")), (100_001, 0));
        assert!(!options.contains("sorted") || ended.err.contains("reads its input again"));
    }
    for advised in ["--any-order", "--sorted --bound 101000", "--sorted --in-any-order"] {
        let ended = run(&room, &format!("log --fresh --parallelism 1 {advised}")).0.ok();
        assert!(!ended.err.contains("WARN"), "{ended:?}");
        assert_eq!(room.lines("out").len(), 100_001, "{advised}");
    }
}

#[test]
fn a_job_fails_whose_results_lack_a_record_of_a_pipe() {
    let room = Room::new(BACKFILL);
    let run = |options: &[&str]| {
        let mut command = room.command(&[&["/dev/stdin", "--parallelism", "1"], options].concat());
        let (reader, mut pipe) = std::io::pipe().unwrap();
        command.stdin(Stdio::from(reader));
        let mut running = room.start_command(command);
        pipe.write_all(rows(0..1_000_000, 100).as_bytes()).unwrap();
        assert!(running.wait_until(|| room.path("out").exists() && !room.lines("out").is_empty()));
        writeln!(pipe, "{}\tearly", BEGIN - 100_000).unwrap();
        drop(pipe);
        running.wait()
    };
    let _ = run(&[]).refused(&["the results of `sessions` lack late records", "`--keep-late`"]);
    assert_eq!(room.lines("out").len(), 10_000);
    let _ = room.run(&["/dev/stdin", "--show-quarantine"]).ok().out.find("early").unwrap();
    for folder in ["out", "gear-state"] {
        fs::remove_dir_all(room.path(folder)).unwrap();
    }
    let _ = run(&["--keep-late"]).ok().says(&["1 quarantined record of `sessions`"]);
}

#[test]
fn a_pipe_in_any_order_loses_no_record() {
    let room = Room::new(BACKFILL);
    let mut command = room.command(&["/dev/stdin", "--in-any-order"]);
    let (reader, mut pipe) = std::io::pipe().unwrap();
    command.stdin(Stdio::from(reader));
    let running = room.start_command(command);
    pipe.write_all(with_straggler().as_bytes()).unwrap();
    drop(pipe);
    let _ = running.wait().ok();
    assert_eq!(room.lines("out").len(), 100_001);
}

#[test]
fn in_any_order_no_record_of_a_file_is_late_whether_it_is_compressed_or_followed() {
    let (room, text) = (Room::new(BACKFILL), by_key(0..30, 1_000));
    room.write("log", &text);
    room.write("packed", &text);
    assert!(Command::new("gzip").arg(room.path("packed")).status().unwrap().success());
    for input in ["log", "log --split 100000", "packed.gz"] {
        let ended = run(&room, &format!("{input} --fresh --any-order --parallelism 2")).0.ok();
        assert!(!ended.err.contains("WARN"), "{ended:?}");
        assert_eq!(room.lines("out").len(), 30_000, "{input}");
    }
    let mut running = room.start(&["log", "--fresh", "--any-order", "--follow", "--out", "live"]);
    // The sessions of the last hour stay open.
    let has_all = || room.path("live").exists() && room.lines("live").len() == 30 * 999;
    assert!(running.wait_until(has_all), "{}", running.err());
}

/// Runs the job on daily logs whose lines `reorder` has moved, and demands that its state fits.
fn reordered_logs_need_little_memory(options: &str, reorder: fn(&mut [&str])) {
    let room = Room::new(BACKFILL);
    let sessions = daily_logs(&room.path("in"), 150, gear_tests::size(700, 2_000));
    for log in (0..150).map(|day| format!("in/{day:03}.log")) {
        let text = fs::read_to_string(room.path(&log)).expect("it was just written");
        let mut lines: Vec<&str> = text.lines().collect();
        reorder(&mut lines);
        room.write(&log, lines.join("\n"));
    }
    let memory = gear_tests::size("16M", "32M");
    let (ended, _) = run(&room, &format!("in/*.log --parallelism 2 --memory {memory} {options}"));
    assert!(!ended.clone().ok().err.contains("does not fit into the memory"), "{ended:?}");
    let lines = room.lines("out");
    assert_eq!(lines.len() as u64, sessions);
    assert!(lines.iter().all(|line| line.ends_with(" 2")), "each session has both of its records");
}

#[test]
fn daily_logs_with_the_newest_line_first_need_little_memory() {
    reordered_logs_need_little_memory("--sorted", |lines| lines.reverse());
}

#[test]
fn daily_logs_that_are_slightly_out_of_order_need_little_memory() {
    reordered_logs_need_little_memory("--sorted", |it| it.chunks_mut(5).for_each(<[_]>::reverse));
}

#[test]
fn daily_logs_that_are_sorted_by_user_need_little_memory_in_any_order() {
    reordered_logs_need_little_memory("--any-order", |it| it.sort_by_key(|line| &line[11..]));
}

#[test]
fn windows_over_parquet_follow_the_statistics_and_wrong_ones_are_reported() {
    let writer = Room::new(env!("CARGO_BIN_EXE_job_lake"));
    let _ = writer.run(&["write", "parquet", "lake", "--count=9000"]).ok();
    for (column, says) in [("at", ""), ("id", "by the statistics"), ("t", "no such column")] {
        let room = Room::new(env!("CARGO_BIN_EXE_job_lake"));
        let ended = room.run(&["days", column, &writer.path("lake").to_string_lossy()]).ok();
        assert_eq!(ended.err.contains("WARN"), !says.is_empty(), "{ended:?}");
        let _ = ended.says(&[says]);
        assert_eq!(room.lines("ids").len(), 9_000);
    }
}
