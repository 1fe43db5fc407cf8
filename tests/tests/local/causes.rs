//! A failed simulation names the kind of fault and its operator, with an example that repeats.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use gear_connectors::kit;
use gear_node::prelude::*;
use gear_node::testing::Harness;
use gear_node::{BadRecord, NoOptions};
use gear_sim::{Cluster, Recording, Seeds};
use gear_tests::size;

use crate::accounts::failure;

/// A door is opened or closed. The job reports a door that is closed within half a minute.
#[derive(Clone, Debug, Record)]
struct Event {
    second: i64,
    door: u64,
    is_open: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Bug {
    #[default]
    None,
    Field,
    Static,
    Now,
    TrustsTimer,
    Unsorted,
    Random,
    Leak,
    Panic,
    OtherState,
}

static OPENED: Mutex<BTreeMap<u64, EventTime>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
struct Doors {
    bug: Bug,
    opened: ValueState<EventTime>,
    field: BTreeMap<u64, EventTime>,
}

impl Process for Doors {
    type Key = u64;
    type In = Event;
    type Out = i64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.opened = states.value(if self.bug == Bug::OtherState { "since" } else { "opened" });
    }

    fn on_record(&mut self, event: Event, cx: &mut ProcessContext<'_, i64, ()>) {
        let at = if self.bug == Bug::Now { now() } else { cx.at };
        let opened = match self.bug {
            Bug::Field => self.field.remove(&event.door),
            Bug::Static => OPENED.lock().expect("no panic").remove(&event.door),
            _ => cx.get(self.opened),
        };
        assert!(self.bug != Bug::Panic || opened.is_some() || event.is_open, "it was not open");
        let is_recent = |opened| self.bug == Bug::TrustsTimer || at < opened + seconds(30);
        if !event.is_open && opened.is_some_and(is_recent) {
            cx.emit(event.second);
        }
        cx.clear(self.opened);
        opened.inspect(|opened| cx.clear_event_timer(*opened + seconds(30)));
        if event.is_open {
            self.field.insert(event.door, at);
            OPENED
                .lock()
                .expect("no panic")
                .extend((self.bug == Bug::Static).then_some((event.door, at)));
            cx.set(self.opened, &at);
            if !matches!(self.bug, Bug::Leak | Bug::Now) {
                cx.set_event_timer(at + seconds(30));
            }
        }
    }

    fn on_event_timer(&mut self, _: EventTime, _: u64, cx: &mut ProcessContext<'_, i64, ()>) {
        cx.clear(self.opened);
    }
}

/// `notify` is a side effect of each report.
fn job(
    bug: Bug,
    notify: impl Fn() + Clone + Send + Sync + 'static,
) -> impl Fn(&mut App) -> Result<()> + Sync {
    move |app| {
        let events = app
            .source("events", generate::from_fn(0, 1, event))
            .timed("time", Watermarks::bounded(seconds(1)), |it| EventTime::from_seconds(it.second))
            .fork();
        let events = match bug {
            Bug::Unsorted => events,
            _ => events.key_by(|it| it.door).in_order("sorted").fork(),
        };
        let notify = notify.clone();
        events
            .key_by(|it| it.door)
            .process("doors", Doors { bug, ..Doors::default() })
            .map("report", move |second| {
                notify();
                if bug == Bug::Random { RandomState::new().hash_one(0) as i64 } else { second }
            })
            .sink("out", blackhole::sink());
        Ok(())
    }
}

/// Each of four doors is closed, and then opened and closed in turns: two of them after 20 seconds,
/// and two after 40. The last event of each opens it.
fn event(number: u64) -> Event {
    let (door, turn) = (number % 4, (number / 4) as i64);
    let open_for = if door < 2 { 20 } else { 40 };
    let second = (turn + 1) / 2 * 60 + if turn % 2 == 0 { open_for } else { 0 } + door as i64;
    Event { second, door, is_open: turn % 2 == 1 }
}

/// The events in two partitions, each in the order of its time.
fn events(partition_of: fn(&Event) -> bool) -> Recording {
    let mut all: Vec<Event> = (0..size(24, 600)).map(event).collect();
    all.sort_by_key(|it| it.second);
    let (one, other): (Vec<_>, Vec<_>) = all.into_iter().partition(partition_of);
    Recording::partitions([one, other])
}

fn cluster(bug: Bug) -> Cluster<'static, NoOptions> {
    let by_door = |it: &Event| it.door.is_multiple_of(2);
    let input = if bug == Bug::Unsorted { events(|it| it.is_open) } else { events(by_door) };
    Cluster::new(job(bug, || {})).masters(1).workers(2).input("events", input).output("out")
}

/// Checks that a test fails with this first line and a short example, whose calls fail in the same
/// way. Returns the message.
fn assert_found<'a>(cluster: impl Fn() -> Cluster<'a, NoOptions>, first_line: &str) -> String {
    let message = failure(|| cluster().check(Seeds::first(100)));
    assert!(message.starts_with(first_line) && message.lines().count() <= 22, "{message}");
    let between = |start, end| {
        message.rsplit_once(start).and_then(|it| it.1.split_once(end)).expect(&message).0
    };
    let indexes: Vec<usize> =
        serde_json::from_str(between(r#".only_records("events", "#, ")")).expect(&message);
    assert!(indexes.len() <= 10, "{message}");
    let replay = Seeds::replay(between("replay(\"", "\""));
    let again = failure(|| cluster().only_records("events", indexes).check(replay));
    assert!(again.starts_with(first_line), "{message}\n{again}");
    message
}

#[test]
fn the_job_without_a_bug_passes_and_leaves_no_state() {
    let cluster = cluster(Bug::None).expect_no_bad_records().expect_no_state_left("doors");
    assert!(cluster.check(Seeds::first(size(5, 200))).records > 0);
}

#[test]
fn state_in_a_field_shows_after_a_roll_back() {
    let first = "the job keeps state outside the engine in `doors`";
    let message = assert_found(|| cluster(Bug::Field), first);
    assert!(
        message.contains("roll back to") && message.contains("`doors` gets Event"),
        "{message}"
    );
}

#[test]
fn the_wall_clock_shows_after_a_long_outage() {
    let first = "the output depends on the wall clock in `doors`";
    assert!(assert_found(|| cluster(Bug::Now), first).contains("stands still for 90 minutes"));
}

#[test]
fn a_record_that_overtakes_a_timer_or_another_record_is_named() {
    let first = "the output depends on the order of records and timers in `doors`";
    assert!(assert_found(|| cluster(Bug::TrustsTimer), first).contains(": the timer of 1970-"));
    let message = assert_found(|| cluster(Bug::Unsorted), "the output depends on the order of rec");
    assert!(message.contains("first in another run: "), "{message}");
}

#[test]
fn chance_is_found_in_a_fused_function_and_in_a_static_variable() {
    let first = "the job is not deterministic: the same seed gives different results in";
    assert_found(|| cluster(Bug::Random), &format!("{first} `report`"));
    // The first event of a door meets what the last one has left in the run before.
    let message = failure(|| cluster(Bug::Static).check(Seeds::first(2)));
    assert!(message.starts_with(&format!("{first} `doors`")), "{message}");
    assert!(message.contains("static variable"), "{message}");
    // A replay needs a new process, in which the variable is empty.
    assert!((1..=10).any(|it| message.contains(&format!("fails with {it} of"))), "{message}");
}

#[test]
fn state_that_is_left_is_named_with_its_key() {
    let leaking = || cluster(Bug::Leak).expect_no_state_left("doors");
    let message = assert_found(leaking, "the job leaks state in `doors`");
    assert!(message.contains("`doors` still has `opened` for the key "), "{message}");
    let misspelt = cluster(Bug::Leak).expect_no_state_left("door");
    let message = failure(|| misspelt.check(Seeds::first(1)));
    assert!(
        message.starts_with("`door` is not a process") && message.contains("`doors`"),
        "{message}"
    );

    let setup = Harness::setup(job(Bug::Leak, || {})).input("events", events(|it| it.is_open));
    let mut test = setup.output("out").start().unwrap();
    test.run();
    assert!(test.is_finished());
    assert_eq!(test.value::<u64, EventTime>("doors", "opened").len(), 4);
    for (operator, state, says) in [
        ("doors", "open", "`doors` has no state `open`, only `opened`"),
        ("door", "opened", "the job has no operator `door`, only `"),
        ("report", "opened", "it is fused with `doors`"),
        ("out", "opened", "`out` keeps no state"),
    ] {
        let message = failure(|| test.value::<u64, EventTime>(operator, state));
        assert!(message.contains(says), "{message}");
    }
    for (message, says) in [
        (failure(|| test.state::<u64, u64>("doors")), "read these with `value`"),
        (failure(|| test.list::<u64, EventTime>("doors", "opened")), "as `value "),
        (failure(|| test.value::<u64, u64>("doors", "opened")), "the test reads `value u64`"),
    ] {
        assert!(message.contains(says), "{message}");
    }
    assert!(failure(|| test.late("door")).contains("no operator `door`"));
}

#[test]
fn a_mock_counts_the_side_effects_of_each_run() {
    let calls = Arc::new(Mutex::new(0));
    let cluster = |resets| {
        let (notified, calls) = (Arc::clone(&calls), &calls);
        let job = job(Bug::None, move || *notified.lock().unwrap() += 1);
        let cluster = Cluster::new(job).masters(1).input("events", events(|it| it.door < 2));
        let cluster = cluster.expect_output("out", move |reports: Vec<i64>| {
            let calls = std::mem::take(&mut *calls.lock().unwrap());
            if calls == reports.len() { Ok(()) } else { Err(format!("{calls} calls")) }
        });
        if resets { cluster.before_each_run(|| *calls.lock().unwrap() = 0) } else { cluster }
    };
    cluster(false).faults(gear_sim::Faults::none()).check(Seeds::first(8));
    assert_found(|| cluster(true), "the job repeats a side effect");
}

#[test]
fn a_version_that_cannot_read_the_state_fails_with_the_error_of_the_job() {
    let changed = cluster(Bug::None).changes_to(job(Bug::OtherState, || {}));
    let message = failure(|| changed.check(Seeds::first(20)));
    let first = message.lines().next().unwrap();
    assert!(
        first.starts_with("the job fails: ") && first.contains("declared as since"),
        "{message}"
    );
    assert!(!message.contains('{') && message.lines().count() <= 22, "{message}");
}

const PANIC: &str = "the job panics in `doors` at tests/tests/local/causes.rs:";

#[test]
fn a_panic_has_its_line_operator_key_and_record() {
    let message = assert_found(|| cluster(Bug::Panic).expect_no_bad_records(), PANIC);
    let setup = Harness::setup(job(Bug::Panic, || {})).input("events", [event(3)]).output("out");
    let of_harness = failure(|| setup.on_bad_record(BadRecord::Fail).start().unwrap().run());
    assert!(message.contains("it was not open\n  key: "), "{message}");
    let rest = "it was not open\n  key: 3\n  record: Event { second: 43, door: 3, is_open: false }";
    assert!(of_harness.starts_with(PANIC) && of_harness.contains(rest), "{of_harness}");
}

#[test]
fn a_panic_that_only_a_late_record_causes_is_found() {
    let job = |app: &mut App| -> Result<()> {
        let sorted = app
            .source("events", generate::from_fn(0, 1, event))
            .timed("time", Watermarks::bounded(seconds(1)), |it| EventTime::from_seconds(it.second))
            .key_by(|it| it.door)
            .in_order("sorted");
        let late = sorted.late().map("late", |_| -> u64 { panic!("it is late") });
        late.sink("lost", blackhole::sink());
        sorted.sink("out", blackhole::sink());
        Ok(())
    };
    let cluster = Cluster::new(job).masters(1).input("events", [40, 80, 0].map(event));
    let message = failure(|| cluster.expect_no_bad_records().check(Seeds::first(4)));
    assert!(message.starts_with("the job panics in `late`"), "{message}");
}

/// A server that stores each batch that it gets, also one that it has.
#[derive(Clone, Default)]
struct Careless(Arc<Mutex<Vec<String>>>);

impl kit::Writer for Careless {
    type In = Event;

    fn place(&self) -> String {
        "server".into()
    }

    fn encode(&self, event: &Event, out: &mut Vec<u8>) -> Result<(), kit::Refused> {
        out.extend(format!("{}\n", event.second).bytes());
        Ok(())
    }

    async fn deliver(&self, batch: &kit::Batch<'_>) -> Result<(), kit::Failure> {
        let rows = String::from_utf8_lossy(batch.bytes());
        self.0.lock().expect("no panic").extend(rows.lines().map(String::from));
        Ok(())
    }
}

#[test]
fn a_sink_that_is_not_idempotent_has_a_short_example() {
    let job = |app: &mut App| -> Result<()> {
        let sink = kit::sink(Careless::default());
        app.source("events", generate::from_fn(0, 1, event)).sink("out", sink);
        Ok(())
    };
    let cluster = || {
        Cluster::new(job).input("events", (0..size(100, 600)).map(event)).driver(
            || kit::Deliverer::new(Careless::default()),
            |model| model.writer().0.lock().unwrap().clone(),
        )
    };
    assert_found(cluster, "a sink is not idempotent");
}

/// The next test reads what this one prints.
#[test]
fn a_test_passes_in_spite_of_a_panic_only_if_it_says_so() {
    let check = |cluster: Cluster<'_, NoOptions>| {
        cluster.input("events", [event(0)]).check(Seeds::first(1))
    };
    let harness = || {
        let setup = Harness::setup(job(Bug::Panic, || {})).input("events", [event(1)]);
        let mut test = setup.output("out").start().unwrap();
        test.run();
        test
    };
    assert_eq!(check(cluster(Bug::Panic).allow_bad_records()).records, 0);
    assert_eq!(harness().quarantined().len(), 1);
    for message in [failure(|| check(cluster(Bug::Panic))), failure(|| drop(harness()))] {
        assert!(message.starts_with(PANIC), "{message}");
    }
}

#[test]
fn correct_sums_are_told_which_call_they_need_and_then_pass() {
    let job = |app: &mut App| -> Result<()> {
        app.source("events", generate::from_fn(0, 1, event))
            .key_by(|it| it.door)
            .fold("sum", 0.0, |sum: &mut f64, it| *sum += it.second as f64 / 7.0)
            .updates()
            .sink("out", blackhole::sink());
        Ok(())
    };
    let running = || Cluster::new(job).masters(1).input("events", events(|it| it.is_open));
    let first = "the output depends on the order of records in `sum`";
    assert!(assert_found(|| running().output("out"), first).contains(".upsert_output("));
    let last = || running().upsert_output("out", |(door, _): &(u64, f64)| *door);
    let message = failure(|| last().check(Seeds::first(100)));
    assert!(message.contains(".float_tolerance(1e-9)"), "{message}");
    assert_eq!(last().float_tolerance(1e-9).check(Seeds::first(size(5, 100))).failures.len(), 0);
}
