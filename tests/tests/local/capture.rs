//! `--capture`, and tests that start from a capture.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use gear_core::app::capture::Capture;
use gear_node::BadRecord;
use gear_node::prelude::*;
use gear_node::testing::Harness;
use gear_tests::process::Room;

use crate::accounts::{self, Options, PROGRAM};

/// Why a job with these sources of `T`, and without state, cannot start from a capture.
fn refusal<T: Owned + Default + Sync>(capture: &Path, sources: [&'static str; 2]) -> String {
    let setup = Harness::setup(move |app| {
        for name in sources {
            let records = app.source(name, generate::from_fn(1, 1, |_| T::default()));
            records.sink(&format!("{name}-out"), blackhole::sink());
        }
        Ok(())
    });
    setup.capture(capture).start().err().expect("it is refused").to_string()
}

#[test]
fn a_panic_on_built_up_state_comes_back_without_the_app_and_its_input() {
    let room = Room::new(PROGRAM);
    accounts::fail_and_capture(&room, &[], |input, partition, line| {
        fs::create_dir_all(room.path(input)).unwrap();
        let path = room.path(&format!("{input}/{partition}.log"));
        writeln!(File::options().create(true).append(true).open(path).unwrap(), "{line}").unwrap();
    });
    let _ = room.run(&["--capture=bug"]).refused(&["bug holds a capture already"]);
    let _ = room.run(&["--capture=x", "--capture-state=9"]).refused(&["with --capture-state"]);
    let _ = room.run(&["--capture=x", "--capture-from=minutes"]).refused(&["neither a commit log"]);
    let _ = room.run(&["--capture=x", "--state=typo"]).refused(&["typo cannot be captured"]);
    assert!(!room.path("x").exists() && !room.path("typo").exists());
    let from = format!("--capture-from=file://{}", room.path("gear-state/accounts").display());
    let other = Room::new(env!("CARGO_BIN_EXE_job_late_events"));
    let _ =
        other.run(&["--capture=x", &from]).refused(&["belongs to `accounts`, which has no source"]);

    // A node asks a program for its description before it starts an app.
    let mut submit = room.command(&["--capture=x"]);
    submit.env("GEAR_DESCRIBE", "1");
    let _ = room.start_command(submit).wait().refused(&["unexpected argument '--capture'"]);
    let last = room.files("gear-state/accounts/log").into_keys().next_back().unwrap();
    room.write(&format!("gear-state/accounts/log/{last}"), "damaged");
    let _ = room.run(&["--capture=x"]).refused(&[&last]);

    let moved = other.path("moved");
    fs::rename(room.path("bug"), &moved).unwrap();
    drop(room);
    accounts::debug(&moved, &Options::default());

    let (file, sources) = (moved.join("capture.bin"), ["payments", "refunds"]);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o077, 0);
    for (message, says) in [
        (refusal::<String>(&moved, ["a", "b"]), "no source `payments`, only `a`, `b`"),
        (refusal::<u64>(&moved, sources), "yields `u64`, but its input has `str`"),
        (refusal::<String>(&moved, sources), "no operator `balance`"),
    ] {
        assert!(message.contains("capture of `accounts`") && message.contains(says), "{message}");
    }
    File::options().write(true).open(&file).unwrap().set_len(99).unwrap();
    let message = refusal::<String>(&moved, sources);
    assert!(message.contains("moved cannot be read: it is damaged"), "{message}");
}

#[test]
fn a_job_that_fails_before_its_first_epoch_is_captured_from_the_start_up_to_a_size() {
    let room = Room::new(PROGRAM);
    let line = "{\"second\": 1, \"account\": \"ann\", \"cents\": 600}\n";
    room.write("payments/all.log", line.repeat(10_000));
    room.write("refunds/none.log", "");
    let _ = room.run(&["--on-bad-record=fail", "--epoch-interval=0"]).refused(&["1200 cents"]);
    let says = ["captured the start", "--capture-input takes more"];
    let _ = room.run(&["--capture=bug", "--capture-input=10K"]).ok().says(&says);
    let _ = room.run(&["--capture=none", "--capture-input=0"]).ok().says(&["has no input of `"]);
    assert!(fs::metadata(room.path("bug/capture.bin")).unwrap().len() < 10_240);
    let setup = Harness::setup_with(Options::default(), accounts::job).capture(room.path("bug"));
    let message = accounts::failure(|| setup.on_bad_record(BadRecord::Fail).start().unwrap().run());
    assert!(message.contains("ann has 1200 cents"), "{message}");
}

#[test]
fn a_job_that_goes_on_is_captured_with_its_quarantine_or_from_an_earlier_point() {
    let room = Room::new(PROGRAM);
    room.write("payments/all.log", "");
    room.write("refunds/none.log", "");
    // The job has read a payment when the minute before it has its line.
    let pay = |minute: usize, cents: i64| {
        let line = |second, cents| {
            format!("{{\"second\": {second}, \"account\": \"ann\", \"cents\": {cents}}}\n")
        };
        let text = line(60 * minute, cents) + &line(60 * (minute + 1), 0);
        let mut log = File::options().append(true).open(room.path("payments/all.log")).unwrap();
        log.write_all(text.as_bytes()).unwrap();
    };
    let mut running = room.start(&["--epoch-interval=20ms", "--parallelism=2"]);
    pay(0, 1_000);
    assert!(running.wait_until(|| room.lines("minutes").len() == 1), "{}", running.err());
    let _ = room.run(&["--savepoint=before"]).ok().says(&["gear-state/accounts/savepoints/before"]);
    let _ = room.run(&["--savepoint=before"]).refused(&["exists already"]);
    let _ = room.run(&["--savepoint=../x"]).refused(&["not a valid name"]);
    pay(1, 1);
    assert!(running.wait_until(|| room.lines("minutes").len() == 2), "{}", running.err());
    drop(running);

    let capture = |name: &str, more: &[&str]| {
        let folder = format!("--capture={name}");
        room.run(&[&[folder.as_str(), "--capture-wait=100ms"], more].concat()).ok()
    };
    let _ = capture("last", &[]).says(&["1 quarantined records", "--capture-from-start"]);
    let _ = capture("saved", &["--capture-from=gear-state/accounts/savepoints/before"]);
    let _ = capture("start", &["--capture-from-start"]).says(&["captured the start"]);
    let _ = capture("clean", &["--capture-quarantine=0"]);
    let mut objects = Vec::new();
    gear_tests::walk_all(&room.path("gear-state/accounts/quarantine"), &mut objects);
    objects.iter().for_each(|object| fs::write(object, "damaged").unwrap());
    let _ = capture("damaged", &[]).says(&["the capture lacks bad records", "captured epoch"]);
    let harness = |name, mended| {
        let setup = Harness::setup_with(Options { mended, ..Options::default() }, accounts::job);
        let setup = setup.capture(room.path(name)).parallelism(3);
        setup.on_bad_record(BadRecord::Fail).start().unwrap()
    };
    harness("clean", 0).run();
    // A key function panics in the exchange, which is not an operator of the graph.
    let setup = Harness::setup_with(Options::default(), accounts::job).capture(room.path("last"));
    let mut test = setup.start().unwrap();
    test.epoch();
    let mut refused = test.quarantined();
    refused[0].operator = "exchange after payments.fork.bookings".into();
    let last = Capture::decode(&fs::read(room.path("last/capture.bin")).unwrap()).unwrap();
    room.write("key/capture.bin", last.with_quarantined(refused).encode());
    for name in ["last", "key", "saved", "start"] {
        let message = accounts::failure(|| harness(name, 0).run());
        assert!(message.contains("ann has 1001 cents\n  key: \"ann\""), "{name}: {message}");
        // The record counts once, before and after an epoch.
        let mut test = harness(name, 1);
        for _ in 0..2 {
            test.run();
            test.crash_and_restore();
            test.epoch();
        }
        assert_eq!(test.state::<String, i64>("balance"), [("ann".into(), 1_001)], "{name}");
    }
    let options = Options { mended: 1, ..Options::default() };
    let cluster =
        gear_sim::Cluster::with_options(options, accounts::job).capture(room.path("last"));
    let is_once = |all: Vec<(String, i64)>| (all[0].1 == 1_001).then_some(()).ok_or("it is not");
    cluster
        .expect_output("balances", is_once)
        .check(gear_sim::Seeds::first(gear_tests::size(4, 100)));
}

#[test]
fn a_capture_names_the_quarantined_records_that_it_lacks() {
    let room = Room::new(PROGRAM);
    let line = |second| format!("{{\"second\": {second}, \"account\": \"a\", \"cents\": 0}}\n");
    room.write("payments/all.log", [line(0).as_bytes(), b"\xff\n", line(60).as_bytes()].concat());
    room.write("refunds/none.log", "");
    let mut running = room.start(&["--epoch-interval=20ms"]);
    assert!(running.wait_until(|| room.lines("minutes").len() == 1), "{}", running.err());
    drop(running);
    let says = ["the capture lacks 1 of the records or timers that `payments` has", "UTF-8"];
    let _ = room.run(&["--capture=bug", "--capture-wait=100ms"]).ok().says(&says);
}

#[test]
fn a_capture_from_the_start_that_fails_speaks_of_no_epoch() {
    let room = Room::new(env!("CARGO_BIN_EXE_job_lake"));
    room.write("lake/cut.parquet", "PAR1 and no end");
    let arguments = ["read", "parquet", "lake", "--capture=bug", "--capture-from-start"];
    let run = room.run(&arguments).refused(&["cut.parquet", "correct the input or the job"]);
    assert!(!run.err.contains("epoch"), "{}", run.err);
}

#[test]
fn a_capture_in_the_first_format_stays_readable() {
    let room = Room::new(PROGRAM);
    room.write("bug/capture.bin", include_bytes!("../../../fuzz/corpus/capture_decode/accounts"));
    let setup = Harness::setup_with(Options::default(), accounts::job).capture(room.path("bug"));
    let mut test = setup.start().unwrap();
    test.epoch();
    let [panic, malformed] = &test.quarantined()[..] else { panic!("two records are bad") };
    assert!(panic.error.contains("ann has 1001 cents") && malformed.bytes == [0xff]);
}

#[test]
fn state_that_is_larger_than_the_memory_is_captured_while_its_job_runs() {
    let (room, count) = (Room::new(PROGRAM), gear_tests::size(3_000, 30_000));
    let line = |second, account, cents| {
        format!("{{\"second\": {second}, \"account\": \"{account:02000}\", \"cents\": {cents}}}\n")
    };
    let lines: String = (0..count).map(|account| line(1, account, 1)).collect();
    room.write("payments/all.log", lines + &line(60, 7, 5));
    room.write("refunds/none.log", "");
    let mut running = room.start(&["--memory=8M", "--parallelism=1", "--epoch-interval=20ms"]);
    running.wait_for_err("does not fit into the memory");
    let _ = room.run(&["--capture=bug", "--capture-input=1G"]).ok();
    assert!(running.wait_until(|| !room.lines("minutes").is_empty()), "{}", running.err());
    let _ = room.run(&["--capture=later", "--capture-input=0"]).ok();
    drop(running);

    let judge = |balances: Vec<(String, i64)>| {
        let found = (balances.len() as i64, balances.iter().map(|it| it.1).sum());
        if found == (count, count + 5) { Ok(()) } else { Err(format!("{found:?}")) }
    };
    for capture in ["bug", "later"].map(|name| room.path(name)) {
        let setup = Harness::setup_with(Options::default(), accounts::job).capture(&capture);
        let mut test = setup.parallelism(2).start().unwrap();
        test.epoch();
        assert_eq!(judge(test.state("balance")), Ok(()));
        let message = accounts::failure(|| test.state::<String, f64>("balance"));
        assert!(message.contains("i64"), "{message}");
    }
    let cluster = gear_sim::Cluster::new(accounts::job).capture(room.path("later"));
    let cluster = cluster.expect_output("balances", judge).expect_lines(["[1,1]"]);
    cluster.check(gear_sim::Seeds::first(gear_tests::size(1, 8)));
}

#[test]
fn a_harness_reads_the_pages_of_a_set_that_is_larger_than_the_memory() {
    let room = Room::new(PROGRAM);
    let line = |second, account| {
        format!("{{\"second\": {second}, \"account\": \"{account:02000}\", \"cents\": 1}}\n")
    };
    let lines: String = (0..4_000).map(|it| line(1, it % 3_500)).collect();
    room.write("payments/all.log", lines + &line(60, 7));
    room.write("refunds/none.log", "");
    let arguments = ["--daily", "--memory=6M", "--parallelism=1", "--epoch-interval=20ms"];
    let mut running = room.start(&arguments);
    assert!(running.wait_until(|| !room.lines("minutes").is_empty()), "{}", running.err());
    drop(running);
    let mut log = File::options().append(true).open(room.path("payments/all.log")).unwrap();
    // Event time does not follow a single record that is a day ahead.
    log.write_all(line(90_000, 7).repeat(200).as_bytes()).unwrap();
    let _ = room.run(&["--daily", "--capture=day"]).ok();

    let setup = Harness::setup_with(Options { daily: true, ..Options::default() }, accounts::job);
    let mut test = setup.capture(room.path("day")).output("days").start().unwrap();
    test.run();
    test.epoch();
    assert_eq!(test.output::<u64>("days"), [3_500]);
}
