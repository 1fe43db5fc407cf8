//! A test of a job is not silent about a panic, and raises no false alarm.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use gear_core::app::capture::Capture;
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_node::prelude::*;
use gear_node::testing::{Harness, Input};
use gear_node::{BadRecord, NoOptions};
use gear_sim::{Cluster, Faults, Recording, Seeds};
use gear_tests::process::Room;

use crate::accounts::{self, Options, failure};

const PLACE: &str = " at tests/tests/local/verdicts.rs:";

fn numbers(app: &mut App) -> Stream<u64, impl Flow<Out = u64> + use<>> {
    app.source("in", generate::from_fn(0, 1, |number| number))
}

/// A job that reads `in` and writes `out`.
macro_rules! job {
    (|$numbers:ident| $results:expr) => {
        |app: &mut App| -> Result<()> {
            let $numbers = numbers(app);
            $results.sink("out", blackhole::sink());
            Ok(())
        }
    };
}

fn cluster(job: fn(&mut App) -> Result<()>) -> Cluster<'static, NoOptions> {
    let input = Recording::partitions([[0_u64, 2, 4], [1, 3, 5]]);
    Cluster::new(job).masters(1).workers(1).faults(Faults::none()).input("in", input)
}

fn strict(job: fn(&mut App) -> Result<()>) -> Harness {
    let setup = Harness::setup(job).input("in", [2_u64, 3]).output("out");
    setup.on_bad_record(BadRecord::Fail).start().expect("the job is valid")
}

fn assert_says(message: &str, first: &str, later: &[&str]) {
    assert!(message.starts_with(first) && later.iter().all(|it| message.contains(it)), "{message}");
}

fn refuse_three(number: u64) -> u64 {
    assert!(number != 3, "it is three");
    number
}

#[test]
fn a_panic_in_a_key_function_or_a_request_is_named() {
    let keyed = job!(|numbers| numbers.key_by(|it| refuse_three(*it)).count("count"));
    let check = || cluster(keyed).output("out").expect_no_bad_records().check(Seeds::first(1));
    assert_says(&failure(check), "the job panics in `exchange after in`", &[PLACE, "record: 3"]);
    let asks = job!(|numbers| numbers.ask("user", async |it| Ok::<_, String>(refuse_three(it))));
    let blocks = job!(|all| all.ask_blocking("user", |it| Ok::<_, String>(refuse_three(it))));
    for job in [asks, blocks] {
        let message = failure(|| strict(job).run());
        assert_says(&message, "the job panics in `user`", &[PLACE, "three\n  record: 3"]);
    }
}

#[test]
fn the_first_panic_of_a_record_is_shown_and_not_its_effect() {
    let job = job!(|numbers| {
        let lock = Arc::new(Mutex::new(()));
        numbers.map("locked", move |it| (lock.lock().unwrap(), refuse_three(it)).1)
    });
    let message = failure(|| strict(job).run());
    assert!(message.lines().next().unwrap().ends_with("it is three"), "{message}");
}

/// The next test reads what this one prints.
#[test]
fn tests_pass_with_warnings() {
    let once = job!(|numbers| {
        let is_loaded = Arc::new(AtomicBool::new(false));
        numbers
            .map("lazy", move |it| is_loaded.swap(true, Ordering::Relaxed).then_some(it).unwrap())
    });
    let letters = job!(|numbers| {
        let (good, letters) = numbers.map("three", refuse_three).dead_letters();
        letters.map("why", |it| it.reason.to_owned()).sink("dead", files::lines_sink("dead"));
        good
    });
    let allowed = cluster(letters).output("out").allow_bad_records();
    assert_eq!(allowed.check(Seeds::first(1)).records, 6);
    // Elsewhere the warnings would be noise.
    if std::env::args().any(|it| it == "--exact") {
        strict(once).run();
        strict(letters).run();
        cluster(letters).output("out").expect_no_bad_records().check(Seeds::first(1));
        pass_with_a_capture_that_tries_nothing();
    }
}

#[test]
fn a_test_fails_that_would_check_nothing() {
    let same = job!(|numbers| numbers.map("same", |it| it));
    assert_says(&failure(|| strict(same).lines("put")), "no sink writes to `put`", &["`out`"]);
    assert_says(&failure(|| strict(same).clock("ni")), "the job has no operator `ni`", &["`in`"]);
    let message = failure(|| strict(same).metrics().counter("typo"));
    assert_says(&message, "the job has recorded no metric `typo`", &[".add(0)"]);
    let prints = |app: &mut App| -> Result<()> {
        numbers(app).sink("out", stdout::lines());
        Ok(())
    };
    let message = failure(|| cluster(prints).check(Seeds::first(1)));
    assert_says(&message, "what `out` prints cannot be checked", &[".output(\"out\")"]);
}

#[test]
fn a_test_fails_whose_job_refuses_records_unless_it_expects_them() {
    let parses = job!(|numbers| numbers.parse("parse", |it| u8::try_from(*it + 300)));
    let first = "`parse` has quarantined a record";
    let message = failure(|| cluster(parses).output("out").check(Seeds::first(1)));
    assert_says(&message, first, &[".allow_bad_records()"]);
    assert_eq!(cluster(parses).output("out").allow_bad_records().check(Seeds::first(1)).records, 0);
    let setup = || Harness::setup(parses).pushed_input("in", &pushed(3));
    assert_says(&failure(|| setup().start().unwrap().run()), first, &["BadRecord::Keep"]);
    let looks_early = || {
        let mut job = setup().start().unwrap();
        job.run();
        assert_eq!(job.quarantined(), [], "no epoch has committed");
    };
    assert_says(&failure(looks_early), first, &["after an epoch"]);
    setup().on_bad_record(BadRecord::Keep).start().unwrap().run();
    let mut looks = setup().start().unwrap();
    looks.epoch();
    assert_eq!(looks.quarantined().len(), 1);
}

#[test]
fn a_test_fails_whose_job_still_waits_for_a_service() {
    let fails = job!(|numbers| numbers.ask("user", async |_| Err::<u64, _>("it is away")));
    let setup = || Harness::setup(fails).pushed_input("in", &pushed(3));
    let message = failure(|| setup().start().unwrap().run());
    assert_says(&message, "a record still waits in `user`", &["it is away"]);
    setup().on_bad_record(BadRecord::Keep).start().unwrap().run();
}

fn pushed(number: u64) -> Input<u64> {
    let input = Input::new();
    input.push(number, EventTime::MIN);
    input
}

/// It has no input, and its record from the quarantine belongs to a window that has closed.
fn pass_with_a_capture_that_tries_nothing() {
    let room = Room::new(accounts::PROGRAM);
    let start = || Harness::setup_with(Options::default(), accounts::job).capture(room.path("bug"));
    let fixture = include_bytes!("../../../fuzz/corpus/capture_decode/accounts");
    room.write("bug/capture.bin", fixture);
    let mut first = start().start().expect("the capture fits");
    first.epoch();
    let record = first.quarantined().remove(0);
    let at = EventTime::from_seconds(-3_600);
    let late = Quarantined { operator: "count".into(), at, ..record };
    let mut capture = Capture::decode(fixture).expect("it is whole").with_quarantined(vec![late]);
    capture.inputs.values_mut().for_each(|input| *input = input.only(&[]));
    room.write("bug/capture.bin", capture.encode());
    start().on_bad_record(BadRecord::Fail).start().expect("the capture fits").run();
    let cluster = Cluster::with_options(Options::default(), accounts::job);
    cluster.capture(room.path("bug")).expect_no_bad_records().check(Seeds::first(1));
}

#[test]
fn each_of_these_warnings_is_printed() {
    let name = "verdicts::tests_pass_with_warnings";
    let ran = Command::new(std::env::current_exe().unwrap()).args(["--exact", name]).output();
    let ran = ran.unwrap();
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{said}");
    for (text, times) in [
        ("record: 2\n  a second attempt with the same record has worked", 1),
        ("record: 3\n  the record became a dead letter", 2),
        ("`count` has quarantined does not run again, because it is late by now", 2),
        ("no input follows the epoch of the capture", 1),
    ] {
        assert_eq!(said.matches(text).count(), times, "{text}: {said}");
    }
}

#[test]
fn headers_and_broadcasts_raise_no_false_alarm() {
    let with_header = |app: &mut App| -> Result<()> {
        numbers(app).sink("out", files::lines_sink("out").header("number\n"));
        Ok(())
    };
    assert_eq!(cluster(with_header).check(Seeds::first(2)).records, 2 * 7);
    let copies = job!(|all| all.broadcast().map("copy", |it| it).key_by(|_| ()).count("count"));
    assert_eq!(cluster(copies).output("out").check(Seeds::first(2)).records, 2);
}

#[test]
fn a_version_that_writes_other_records_is_named() {
    let old = job!(|numbers| numbers.key_by(|it| *it).fold("sum", 0, |sum, it| *sum += it));
    let new = job!(|numbers| numbers.key_by(|it| *it).fold("sum", 0, |sum, it| *sum += 100 * it));
    // The model does not know a broadcast, so it cannot compare the versions before they run.
    let with_unknown = |job: fn(&mut App) -> Result<()>| {
        move |app: &mut App| -> Result<()> {
            let other = app.source("other", generate::from_fn(0, 1, |number| number));
            other.broadcast().map("copy", |it| it).sink("copies", blackhole::sink());
            job(app)
        }
    };
    let cluster = Cluster::new(with_unknown(old)).changes_to(with_unknown(new)).masters(1);
    let check = || cluster.input("in", 0..10_u64).output("out").check(Seeds::first(20));
    let first = "the new version writes other records than the old one in `sum`";
    assert_says(&failure(check), first, &[".expect_output("]);
}

#[test]
fn the_advice_on_an_order_fits_the_job() {
    let message = |job| failure(|| cluster(job).output("out").check(Seeds::first(20)));
    let first = "the output depends on the order of records in `sum`";
    let last = message(job!(|numbers| numbers.key_by(|_| ()).reduce("sum", |_, last| last)));
    assert_says(&last, first, &[".in_order("]);
    let sums_of_sums = message(job!(|numbers| {
        let sums = numbers.key_by(|_| ()).fold("sum", 0, |sum, it| *sum += it).updates();
        sums.key_by(|_| ()).append_only().fold("all", 0, |all, (_, sum)| *all += sum)
    }));
    assert_says(&sums_of_sums, first, &["`all` takes each as a new record: .total("]);
}

#[test]
fn a_race_with_a_table_stays_a_race_in_its_example() {
    let job = |app: &mut App| -> Result<()> {
        let rows = app.source("rows", generate::from_fn(0, 1, |key| (key, Some(key))));
        let found =
            numbers(app).with_table(rows).without_waiting().map("find", |key, table| table[&key]);
        found.sink("out", blackhole::sink());
        Ok(())
    };
    let cluster = cluster(job).input("rows", (0..6_u64).map(|key| (key, Some(key)))).output("out");
    let message = failure(|| cluster.expect_no_bad_records().check(Seeds::first(20)));
    assert_says(&message, "the job panics in `find`", &[".without_waiting()"]);
    assert!(!message.contains(".only_records(\"rows\", [])"), "{message}");
}

#[test]
fn a_panic_in_one_order_is_found_whichever_order_the_run_without_faults_has() {
    for deposit in [0, 1] {
        let job = move |app: &mut App| -> Result<()> {
            let account = numbers(app).broadcast().map("copy", |it| it).key_by(|_| ());
            let balance = account.fold("balance", false, move |has_money, number| {
                *has_money |= number == deposit;
                assert!(*has_money, "it is overdrawn");
            });
            balance.sink("out", blackhole::sink());
            Ok(())
        };
        let cluster = Cluster::new(job).input("in", Recording::partitions([[0_u64], [1]]));
        let message = failure(|| cluster.output("out").check(Seeds::first(20)));
        assert_says(&message, "the job panics in `balance`", &["it is overdrawn"]);
    }
}

#[test]
fn the_model_sorts_what_a_job_sorts() {
    let job = |app: &mut App| -> Result<()> {
        let time = |it: &u64| EventTime::from_seconds(*it as i64);
        let sorted = numbers(app).timed("time", Watermarks::monotonic(), time).key_by(|_| ());
        let sums = sorted.in_order("sorted").key_by(|_| ()).scan("sums", 0, |sum, number| {
            *sum += number;
            Some(*sum)
        });
        sums.sink("out", blackhole::sink());
        Ok(())
    };
    assert_eq!(cluster(job).output("out").check(Seeds::first(4)).records, 4 * 6);
}

/// Emits the last number of a key a moment after the first one.
#[derive(Clone, Default)]
struct Debounce {
    last: ValueState<u64>,
    panics: bool,
}

impl Process for Debounce {
    type Key = ();
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        assert!(!self.panics, "it has no settings");
        self.last = states.value("last");
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.set(self.last, &number);
        cx.set_wall_timer(cx.wall + millis(100));
    }

    fn on_wall_timer(&mut self, _: WallTime, (): (), cx: &mut ProcessContext<'_, u64, ()>) {
        cx.get(self.last).inspect(|last| cx.emit(*last));
    }
}

#[test]
fn a_wall_timer_and_a_panic_at_the_start_are_named_with_their_operator() {
    let message = |job| failure(|| cluster(job).output("out").check(Seeds::first(20)));
    let timed = job!(|all| all.key_by(|_| ()).process("calm", Debounce::default()));
    let first = "the output depends on the wall clock in `calm`";
    assert_says(&message(timed), first, &["wall timer"]);
    let broken =
        job!(|all| all.key_by(|_| ()).process("calm", Debounce { panics: true, ..<_>::default() }));
    let first = "the job fails while `calm` opens or restores its state";
    assert_says(&message(broken), first, &[PLACE, "it has no settings"]);
}

#[test]
fn partitions_that_pause_for_longer_than_the_idle_time_change_no_window() {
    let job = job!(|numbers| {
        let watermarks = Watermarks::monotonic().idle_after(hours(1));
        let timed = numbers.timed("time", watermarks, |it| EventTime::from_seconds(*it as i64));
        timed.key_by(|_| ()).window(Tumbling::of(seconds(2))).count("pairs")
    });
    cluster(job).output("out").expect_no_bad_records().check(Seeds::first(8));
}
