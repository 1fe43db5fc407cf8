//! The graphs that the DSL builds, and its mistakes.

use gear_core::api::Firing;
use gear_core::clock::Watermarks;
use gear_core::common::dag::Partitioner;
use gear_core::common::limits::KEY_GROUPS_DEFAULT;
use gear_core::dsl::{
    App, AsOf, Job, JobError, Session, Settings, Sliding, Stream, TimeWindows, Tumbling,
};
use gear_core::time::{Duration, EventTime};

use crate::rig::{Nothing, drain, endless, nothing, timeless};

fn app(parallelism: u32) -> App {
    App::new("graphs", (), Settings { parallelism, key_groups: KEY_GROUPS_DEFAULT })
}

/// The edges as `from.output -> to`, with their partitioners.
fn edges(job: &Job) -> Vec<(String, Partitioner)> {
    let name = |id| job.graph.name_of(id);
    let edges = job.graph.edges.iter().map(|edge| {
        let output = if edge.output == 0 { String::new() } else { format!(".{}", edge.output) };
        (format!("{}{output} -> {}", name(edge.from), name(edge.to)), edge.partitioner.clone())
    });
    let mut edges: Vec<_> = edges.collect();
    edges.sort_by(|one, other| one.0.cmp(&other.0));
    edges
}

fn errors(app: App) -> Vec<JobError> {
    app.finish().err().unwrap_or_default()
}

fn mistakes(app: App) -> Vec<String> {
    let errors: Vec<JobError> = app.finish().err().expect("a mistake");
    errors.iter().map(ToString::to_string).collect()
}

fn assert_says(mistakes: &[String], words: &[&str]) {
    let says = |text: &&String| words.iter().all(|word| text.contains(word));
    assert!(mistakes.iter().any(|text| says(&text)), "{words:?} are not in {mistakes:#?}");
}

#[test]
fn a_union_is_read_over_one_edge_from_each_stream() {
    let mut app = app(2);
    let one = app.source("one", nothing::<u64>()).map("a", |number| number);
    let two = app.source("two", nothing::<u64>()).set_parallelism(1);
    one.union("both", two).map("m", |number| number).sink("out", drain());
    let job = app.finish().expect("a job");
    use Partitioner::{Forward, Rebalance};
    let expected = [("m -> out", Forward), ("one -> m", Forward), ("two -> m", Rebalance)];
    assert_eq!(edges(&job), expected.map(|(text, by)| (text.to_owned(), by)));
    assert_eq!(job.warnings, []);
}

#[test]
fn a_branch_is_an_output_of_its_own_that_needs_a_reader() {
    let branches = |reads_odd: bool| {
        let mut app = app(1);
        let source = app.source("one", nothing::<u64>());
        let (even, odd) = source.branch("parity", |number| number % 2 == 0);
        even.sink("even", drain());
        if reads_odd {
            odd.sink("odd", drain());
        }
        app
    };
    assert_says(
        &mistakes(branches(false)),
        &["the output `branch1` of `one`", "blackhole::sink()"],
    );
    let job = branches(true).finish().expect("a job");
    let expected = ["one -> even", "one.1 -> odd"].map(|it| (it.to_owned(), Partitioner::Forward));
    assert_eq!(edges(&job), expected);
    let parity = &job.graph.processors[0];
    assert_eq!(parity.operators, ["one", "parity"]);
    assert_eq!(parity.outputs.len(), 2);
}

#[test]
fn a_fork_is_read_as_often_as_it_is_cloned() {
    let mut app = app(1);
    let forked = app.source("one", nothing::<u64>()).map("m", |number| number).fork();
    forked.clone().sink("first", drain());
    forked.clone().filter("f", |_| true).sink("second", drain());
    forked.key_by(|number| *number).count("c").sink("third", drain());
    let job = app.finish().expect("a job");
    let edges = edges(&job);
    let from_one = edges.iter().filter(|(text, _)| text.starts_with("one"));
    assert_eq!(from_one.count(), 4, "one that only passes on to the key: {edges:?}");
    let sinks = edges.iter().filter(|(text, _)| text.ends_with("first") || text.ends_with("third"));
    assert_eq!(sinks.count(), 2, "{edges:?}");
}

#[test]
fn a_key_is_an_edge_by_hash_and_a_late_output_one_of_its_own() {
    let mut app = app(3);
    let timed = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
    let keyed = timed.key_by(|number| number % 5);
    let counts = keyed.window(Tumbling::of(Duration::from_secs(1))).count("c");
    counts.late().sink("late", drain());
    counts.sink("out", drain());
    let job = app.finish().expect("a job");
    use Partitioner::{Forward, Hash};
    let expected = [("c -> out", Forward), ("c.1 -> late", Forward), ("one -> c", Hash)];
    assert_eq!(edges(&job), expected.map(|(text, by)| (text.to_owned(), by)));
    assert!(job.graph.edges.iter().all(|edge| edge.timed));
}

#[test]
fn exchanges_say_how() {
    let mut app = app(2);
    let stream = app.source("one", nothing::<u64>()).broadcast().map("b", |number| number);
    let stream = stream.partition_by("own", |_, _| 0).map("p", |number| number);
    stream.rebalance().map("r", |number| number).global().sink("out", drain());
    let job = app.finish().expect("a job");
    let by: Vec<_> = edges(&job).into_iter().map(|(_, by)| by).collect();
    for partitioner in [
        Partitioner::Broadcast,
        Partitioner::Custom("own".to_owned()),
        Partitioner::Rebalance,
        Partitioner::Global,
    ] {
        assert!(by.contains(&partitioner), "{partitioner:?} in {by:?}");
    }
    assert_eq!(job.graph.processors.last().map(|sink| sink.parallelism), Some(1));
}

#[test]
fn two_operators_of_one_name_are_refused_by_it() {
    let mut app = app(1);
    let stream = app.source("one", nothing::<u64>()).map("same", |number| number);
    stream.filter("same", |_| true).sink("one", drain());
    let mistakes = mistakes(app);
    assert_says(&mistakes, &["named `same`, one behind `one` and one behind `same`", "its own"]);
    assert_says(&mistakes, &["named `one`, one as a source and one behind `same`"]);
}

#[test]
fn a_window_needs_event_time_and_a_length() {
    let mut app = app(1);
    let keyed = app.source("one", nothing::<u64>()).key_by(|number| *number);
    keyed.window(Sliding::of(Duration::from_secs(1), Duration::ZERO)).count("w").sink("o", drain());
    let keyed = app.source("two", nothing::<u64>()).key_by(|number| *number);
    keyed.window(Tumbling::of(Duration::from_nanos(999))).count("v").sink("p", drain());
    let mistakes = mistakes(app);
    for name in ["w", "v"] {
        assert_says(&mistakes, &[&format!("`{name}` needs the event time"), ".timed(...)"]);
        assert_says(&mistakes, &[&format!("`{name}` has windows of no length"), "one microsecond"]);
    }
}

#[test]
fn windows_with_gaps_between_them_are_refused() {
    let [second, minute] = [1, 60].map(Duration::from_secs);
    let gaps = |window: &str| JobError::WindowsWithGaps { window: window.to_owned() };
    let is_refused = |windows: TimeWindows| {
        let mut app = app(1);
        let timed = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
        timed.key_by(|number| *number).window(windows).count("counts").sink("out", drain());
        errors(app).contains(&gaps("counts"))
    };
    assert!(is_refused(Sliding::of(second, minute).into()));
    assert!(is_refused(Sliding::of(second, minute).offset(second)));
    assert!(!is_refused(Sliding::of(minute, second).into()));
    assert!(!is_refused(Tumbling::of(minute).into()));
    assert!(!is_refused(Sliding::of(second, minute).with_gaps()));
    assert!(!is_refused(Sliding::of(second, minute).offset(second).with_gaps()));

    let mut joined = app(1);
    let mut numbers = |name: &str| {
        let source = joined.source(name, nothing::<u64>());
        source.watermarks(Watermarks::monotonic()).key_by(|number| *number)
    };
    let (one, two) = (numbers("one"), numbers("two"));
    let windows = Sliding::of(second, minute).offset(second);
    one.join(two, windows).inner("pairs").sink("out", drain());
    assert!(errors(joined).contains(&gaps("pairs")));
}

#[test]
fn early_results_need_a_time_or_a_number() {
    let mut app = app(1);
    let timed = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic()).fork();
    let count = |name: &str| {
        let keyed = timed.clone().key_by(|number| *number);
        keyed.window(Tumbling::of(Duration::from_secs(1))).count(name)
    };
    count("time").early_every(Duration::from_nanos(999)).sink("a", drain());
    count("number").early_records(0).sink("b", drain());
    count("right").early_every(Duration::from_micros(1)).early_records(1).sink("c", drain());
    let mistakes = mistakes(app);
    assert_eq!(mistakes.len(), 2, "{mistakes:?}");
    for name in ["time", "number"] {
        assert_says(&mistakes, &[&format!("`{name}` would emit early results"), "at least one"]);
    }
}

#[test]
fn a_window_behind_a_union_waits_for_a_side_without_watermarks() {
    let union = |other: Nothing<u64>, timed: bool| {
        let mut app = app(1);
        let one = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
        let two = app.source("two", other);
        let all = if timed {
            one.union("all", two.timed("time", Watermarks::monotonic(), |_| EventTime(0)))
        } else {
            one.union("all", two)
        };
        (app, all.map("m", |number| number))
    };
    let window = Tumbling::of(Duration::from_secs(1));
    let (app, all) = union(endless(), false);
    all.key_by(|_| ()).window(window).count("counts").sink("out", drain());
    assert_says(&mistakes(app), &["`counts` needs event time", "`all`", "`two`"]);
    let (app, all) = union(nothing(), false);
    all.key_by(|_| ()).window(window).count("counts").sink("out", drain());
    let warnings = app.finish().expect("its input ends, and then it gives its results").warnings;
    let warnings: Vec<_> = warnings.iter().map(ToString::to_string).collect();
    assert_says(&warnings, &["`counts` gives no result before `two` has ended", "`all`"]);
    let (app, all) = union(endless(), true);
    all.key_by(|_| ()).window(window).count("counts").sink("out", drain());
    assert!(app.finish().is_ok());
    let (app, all) = union(endless(), false);
    all.sink("out", drain());
    assert!(app.finish().is_ok(), "without a window nothing waits for the clock");
}

#[test]
fn keys_that_never_expire_behind_a_union_are_refused() {
    let refusals = |other: Nothing<u64>| {
        let mut app = app(1);
        let one = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
        let all = one.union("all", app.source("two", other)).map("m", |number| number);
        let keyed = all.key_by(|number| *number).time_to_live(Duration::from_secs(1));
        keyed.distinct("once").sink("out", drain());
        errors(app)
    };
    assert_eq!(refusals(nothing()), [], "they expire when the other side has ended");
    let [operator, union, without] = ["once", "all", "two"].map(str::to_owned);
    let expected = JobError::NeverForgotten { operator, union, without };
    assert!(expected.to_string().contains("`two` has no watermarks and no end"));
    assert_eq!(refusals(endless()), [expected]);
}

#[test]
fn keys_that_expire_by_another_time_than_the_job_sets_are_refused() {
    let refusals = |watermarks: Option<Watermarks>| {
        let mut app = app(1);
        let timed = app.source("one", nothing::<u64>()).event_time("time", |_| EventTime(0));
        let stream = match watermarks {
            Some(watermarks) => timed.watermarks(watermarks).fork(),
            None => timed.fork(),
        };
        let keyed = stream.key_by(|number| *number).time_to_live(Duration::from_secs(1));
        keyed.count("counts").updates().sink("out", drain());
        errors(app)
    };
    assert_eq!(refusals(Some(Watermarks::monotonic())), []);
    let [operator, time] = ["counts", "time"].map(str::to_owned);
    assert_eq!(refusals(None), [JobError::ForgottenByClock { operator, time }]);
}

#[test]
fn a_total_that_cannot_know_the_newest_record_is_refused() {
    let refusals = |rebalances: bool| {
        let mut app = app(2);
        let counts =
            app.source("one", nothing::<u64>()).key_by(|it| *it).count("n").updates().fork();
        let counts = if rebalances { counts.rebalance() } else { counts };
        let counts = counts.map("same", |it| it).key_by(|it| it.0);
        counts.total("sum", |(_, count)| Some(((), count))).sink("out", drain());
        errors(app)
    };
    assert_eq!(refusals(false), []);
    let found = refusals(true);
    assert!(matches!(found[..], [JobError::OvertakingRecords { .. }]), "{found:?}");

    let mut app = app(1);
    let source = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
    let sessions = source.key_by(|it| *it).window(Session::gap(Duration::from_secs(1)));
    let counts = sessions.count("n").early_records(1).key_by(|it| (it.0, it.1));
    counts.total("sum", |it| Some(((), it.2))).sink("out", drain());
    let [total, window] = ["sum", "n"].map(str::to_owned);
    let found = errors(app);
    assert_eq!(found, [JobError::ChangingWindows { total, window }]);
}

#[test]
fn keys_that_are_forgotten_at_once_are_refused() {
    let refused = |after: Duration| {
        let mut app = app(1);
        let mut numbers = |name: &str| {
            let source = app.source(name, nothing::<u64>());
            source.watermarks(Watermarks::monotonic()).key_by(|number| *number)
        };
        let (one, two, three) = (numbers("one"), numbers("two"), numbers("three"));
        one.time_to_live(after).count("counts").sink("out", drain());
        let joined = two.join_foreign(three, |number| *number).time_to_live(after);
        joined.inner("pairs").sink("pairs-out", drain());
        let refusals = errors(app);
        ["counts", "pairs"].map(|operator| {
            let operator = operator.to_owned();
            refusals.contains(&JobError::ForgottenAtOnce { operator })
        })
    };
    assert_eq!(refused(Duration::ZERO), [true; 2]);
    assert_eq!(refused(Duration::from_nanos(999)), [true; 2], "it is rounded down");
    assert_eq!(refused(Duration::from_micros(1)), [false; 2]);
}

#[test]
fn event_times_that_the_watermarks_do_not_follow_are_refused() {
    let refusals = |build: fn(App) -> App| errors(build(app(1)));
    let swapped = refusals(|mut app| {
        let source = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
        source.event_time("time", |_| EventTime(0)).sink("out", drain());
        app
    });
    let [error] = swapped.as_slice() else { panic!("{swapped:?}") };
    let text = error.to_string();
    assert!(text.contains("`time`") && text.contains(".timed(...)"), "{text}");
    let unused = refusals(|mut app| {
        let source = app.source("one", nothing::<u64>());
        source.timed("time", Watermarks::wall_clock(), |_| EventTime(0)).sink("out", drain());
        app
    });
    assert_eq!(unused, [JobError::TimeOfWallClock { operator: "time".to_owned() }]);
    let right = refusals(|mut app| {
        let source = app.source("one", nothing::<u64>());
        source.timed("time", Watermarks::monotonic(), |_| EventTime(0)).sink("out", drain());
        app
    });
    assert_eq!(right, []);
}

#[test]
fn watermarks_of_records_without_event_time_are_refused() {
    let refusals = |watermarks: Watermarks| {
        let mut app = app(1);
        let lines = app.source("lines", timeless::<u64>()).map("m", |number| number);
        lines.watermarks(watermarks).sink("out", drain());
        errors(app)
    };
    let still = refusals(Watermarks::monotonic());
    assert_eq!(still, [JobError::NoEventTime { source_name: "lines".to_owned() }]);
    assert!(still[0].to_string().contains("call .timed(...) instead of .watermarks(...)"));
    assert_eq!(refusals(Watermarks::wall_clock()), []);
    assert_eq!(refusals(Watermarks::none()), []);

    let mut right = app(1);
    let lines = right.source("lines", timeless::<u64>());
    lines.timed("time", Watermarks::monotonic(), |_| EventTime(0)).sink("out", drain());
    assert_eq!(errors(right), []);

    let mut swapped = app(1);
    let lines = swapped.source("lines", timeless::<u64>()).watermarks(Watermarks::monotonic());
    lines.event_time("time", |_| EventTime(0)).sink("out", drain());
    let refusals = errors(swapped);
    assert_eq!(refusals, [JobError::TimeBehindWatermarks { operator: "time".to_owned() }]);
}

#[test]
fn operators_that_wait_for_an_event_time_which_never_moves_are_refused() {
    let second = Duration::from_secs(1);
    let is_refused = |source: Nothing<u64>, watermarks: Watermarks| {
        let mut app = app(1);
        let numbers = app.source("one", source).watermarks(watermarks).fork();
        let keyed = || numbers.clone().key_by(|number| *number);
        keyed().window(Tumbling::of(second)).count("counts").sink("out", drain());
        keyed().time_to_live(second).distinct("once").sink("once-out", drain());
        let early = keyed().window(Tumbling::of(second)).count("early").early_records(1);
        early.sink("early-out", drain());
        let refusals = errors(app);
        assert!(refusals.iter().all(|it| !it.to_string().contains("`early`")), "{refusals:?}");
        ["counts", "once"].map(|operator| {
            let [operator, source_name] = [operator, "one"].map(str::to_owned);
            refusals.contains(&JobError::TimeNeverMoves { operator, source_name })
        })
    };
    assert_eq!(is_refused(endless(), Watermarks::none()), [true; 2]);
    assert_eq!(is_refused(nothing(), Watermarks::none()), [false; 2], "the end moves it");
    assert_eq!(is_refused(endless(), Watermarks::monotonic()), [false; 2]);
    assert_eq!(is_refused(endless(), Watermarks::wall_clock()), [false; 2]);
}

#[test]
fn an_aggregate_of_results_that_come_more_than_once_is_refused() {
    let second = Duration::from_secs(1);
    let counts = |app: &mut App, lateness| {
        let timed = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
        let windows = Tumbling::of(second).allowed_lateness(lateness);
        timed.key_by(|number| *number).window(windows).count("first")
    };
    let is_refused = |app: App| {
        let [aggregate, window] = ["second", "first"].map(str::to_owned);
        let error = JobError::RepeatedResults { aggregate, window };
        errors(app).contains(&error)
    };
    let mut late = app(1);
    let numbers = counts(&mut late, second).map("m", |(_, _, count)| count);
    let windows = Tumbling::of(second).allowed_lateness(second);
    numbers.key_by(|_| ()).window(windows).count("second").sink("out", drain());
    assert!(is_refused(late));
    let mut once = app(1);
    counts(&mut once, Duration::ZERO).key_by(|_| ()).count("second").sink("out", drain());
    assert!(!is_refused(once));
    let mut early = app(1);
    counts(&mut early, second).firings().key_by(|_| ()).count("second").sink("out", drain());
    assert!(is_refused(early));
    let mut last = app(1);
    let results = counts(&mut last, second).firings();
    let results = results.filter("last", |(.., firing)| *firing == Firing::Last);
    results.key_by(|_| ()).count("second").sink("out", drain());
    assert!(!is_refused(last));
}

#[test]
fn an_aggregate_of_values_that_replace_each_other_is_refused() {
    let second = Duration::from_secs(1);
    let counts =
        |app: &mut App| app.source("one", nothing::<u64>()).key_by(|number| *number).count("first");
    let is_refused = |app: App| {
        let [aggregate, table] = ["second", "first"].map(str::to_owned);
        let error = JobError::ReplacedValues { aggregate, table };
        errors(app).contains(&error)
    };
    let mut each = app(1);
    counts(&mut each).updates().key_by(|_| ()).count("second").sink("out", drain());
    assert!(is_refused(each));
    let mut paced = app(1);
    counts(&mut paced).updates_every(second).key_by(|_| ()).count("second").sink("out", drain());
    assert!(is_refused(paced));
    let mut expiring = app(1);
    let keyed = expiring.source("one", nothing::<u64>()).key_by(|number| *number);
    let updates = keyed.time_to_live(second).count("first").updates();
    updates.key_by(|_| ()).count("second").sink("out", drain());
    assert!(is_refused(expiring));
    let mut mapped = app(1);
    let values = counts(&mut mapped).updates().map("value", |(_, count)| count);
    values.key_by(|_| ()).count("second").sink("out", drain());
    assert!(is_refused(mapped));
    let mut meant = app(1);
    let changes = counts(&mut meant).updates().key_by(|_| ()).append_only();
    changes.count("second").sink("out", drain());
    assert_eq!(errors(meant), []);
    let mut once = app(1);
    counts(&mut once).key_by(|_| ()).count("second").sink("out", drain());
    assert!(!is_refused(once));
    let mut chosen = app(1);
    let tenth = counts(&mut chosen).updates().filter("tenth", |(_, count)| *count == 10);
    tenth.key_by(|_| ()).count("second").sink("out", drain());
    assert!(!is_refused(chosen), "each number passes once");
}

#[test]
fn an_aggregate_over_updates_is_refused_behind_a_join_unless_they_are_its_table() {
    let is_refused = |are_left: bool| {
        let mut app = app(1);
        let mut numbers = |name: &str| {
            app.source(name, nothing::<u64>()).watermarks(Watermarks::monotonic()).key_by(|it| *it)
        };
        let counts = numbers("one").count("first").updates().key_by(|it| it.0);
        let (others, time) = (numbers("two"), AsOf::event_time());
        if are_left {
            let pairs = counts.join(others, time).inner("join");
            pairs.key_by(|_| ()).count("second").sink("out", drain());
        } else {
            let pairs = others.join(counts, time).inner("join");
            pairs.key_by(|_| ()).count("second").sink("out", drain());
        }
        let [aggregate, table] = ["second", "first"].map(str::to_owned);
        errors(app).contains(&JobError::ReplacedValues { aggregate, table })
    };
    assert!(is_refused(true) && !is_refused(false));
}

#[test]
fn a_window_of_records_without_event_time_is_refused() {
    let windows = || Tumbling::of(Duration::from_secs(10));
    let timed =
        |app: &mut App| app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
    let mut joined = app(1);
    let plain = joined.source("two", timeless::<u64>());
    let both = timed(&mut joined).union("both", plain).key_by(|it| *it);
    both.window(windows()).count("windows").sink("out", drain());
    assert_says(&mistakes(joined), &["`windows` gets the records of `two`", ".timed("]);
    let mut counted = app(1);
    let counts = timed(&mut counted).key_by(|it| *it).count("counts").key_by(|_| ());
    counts.window(windows()).count("windows").sink("out", drain());
    assert_says(&mistakes(counted), &["`windows` gets the records of `counts`"]);
}

#[test]
fn a_sink_or_an_aggregate_that_gets_copies_is_refused() {
    let refusals = |build: fn(Stream<u64>)| {
        let mut app = app(1);
        build(app.source("one", nothing::<u64>()).broadcast());
        errors(app)
    };
    let copies = |operator: &str| JobError::RepeatedRecords { operator: operator.to_owned() };
    assert_eq!(refusals(|all| all.sink("out", drain())), [copies("out")]);
    assert_eq!(
        refusals(|all| all.key_by(|number| *number).count("counts").sink("out", drain())),
        [copies("counts")]
    );
    assert!(copies("out").to_string().contains("`out` gets as many copies of each record"));

    let one_task = refusals(|all| all.set_parallelism(1).sink("out", drain()));
    assert_eq!(one_task, []);
    let own = refusals(|all| all.filter("own", |_| true).sink("out", drain()));
    assert_eq!(own, [], "the operator between them may choose among the copies");
    let once = refusals(|all| all.key_by(|number| *number).distinct("once").sink("out", drain()));
    assert_eq!(once, []);
}

#[test]
fn an_aggregate_that_waits_for_an_end_which_never_comes_is_refused() {
    let refusals = |source: Nothing<u64>, updates: bool| {
        let mut app = app(1);
        let counts = app.source("one", source).key_by(|number| *number).count("counts");
        let counts = if updates { counts.updates() } else { counts };
        counts.sink("out", drain());
        errors(app)
    };
    assert_eq!(refusals(nothing(), false), []);
    assert_eq!(refusals(endless(), true), []);
    let mut kept = app(1);
    let counts = kept.source("one", endless::<u64>()).key_by(|number| *number).count("counts");
    counts.only_at_end().sink("out", drain());
    assert_eq!(errors(kept), []);
    let never = refusals(endless(), false);
    let [error] = never.as_slice() else { panic!("{never:?}") };
    let text = error.to_string();
    assert!(text.contains("`counts`") && text.contains("`one` has no end; add .updates()"));
}

#[test]
fn an_operator_that_does_not_run_is_named() {
    let mut with_sink = app(1);
    let numbers = with_sink.source("one", nothing::<u64>()).fork();
    numbers.clone().sink("out", drain());
    drop(numbers.map("a", |number| number).filter("b", |_| true));
    assert_eq!(errors(with_sink), [JobError::LeftOut("b".to_owned())]);

    let mut without_sink = app(1);
    drop(without_sink.source("one", nothing::<u64>()).map("a", |number| number));
    let found = mistakes(without_sink);
    assert_says(&found, &["`a` does not run, because nothing reads its output", ".sink(...)"]);
    assert_eq!(found.len(), 1, "{found:?}");

    let mut only_late = app(1);
    let timed = only_late.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
    let windows = timed.key_by(|_| ()).window(Tumbling::of(Duration::from_secs(1)));
    windows.count("counts").late().sink("late", drain());
    let found = mistakes(only_late);
    assert_says(&found, &["`counts` does not run", "blackhole::sink()"]);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_says(&mistakes(app(1)), &["the job has no source; add one"]);
}

#[test]
fn a_source_that_does_not_run_is_named() {
    let mut app = app(1);
    drop(app.source("unread", nothing::<u64>()).watermarks(Watermarks::wall_clock()));
    app.source("one", nothing::<u64>()).sink("out", drain());
    assert_eq!(errors(app), [JobError::LeftOut("unread".to_owned())]);
}

#[test]
fn new_event_times_behind_the_source_are_refused_before_a_live_window() {
    let refusals = |source: Nothing<u64>, reads_late: bool| {
        let mut app = app(1);
        let numbers = app.source("one", source).watermarks(Watermarks::monotonic()).rebalance();
        let keyed = numbers.event_time("again", |_| EventTime(0)).key_by(|_| ());
        let counts = keyed.window(Tumbling::of(Duration::from_secs(1))).count("counts");
        if reads_late {
            counts.late().sink("late", drain());
        }
        counts.sink("out", drain());
        errors(app)
    };
    let [operator, reader] = ["again", "counts"].map(str::to_owned);
    assert_eq!(
        refusals(endless(), false),
        [JobError::TimeChangedBehindSource { operator, reader }]
    );
    assert_eq!(refusals(endless(), true), []);
}

#[test]
fn watermarks_belong_behind_a_source() {
    let mut app = app(1);
    let far = app.source("one", nothing::<u64>()).rebalance().map("m", |number| number);
    far.watermarks(Watermarks::monotonic()).sink("out", drain());
    assert_says(&mistakes(app), &["near `m`", "move .watermarks(...) up"]);
    let mut app = self::app(1);
    let near = app.source("one", nothing::<u64>()).map("m", |number| number);
    near.watermarks(Watermarks::monotonic()).sink("out", drain());
    assert!(app.finish().is_ok());
}

#[test]
fn a_stream_gets_watermarks_only_once() {
    let mut app = app(1);
    let source = app.source("one", nothing::<u64>()).watermarks(Watermarks::monotonic());
    let timed = source.timed("time", Watermarks::monotonic(), |_| EventTime(0));
    timed.sink("out", drain());
    assert_says(&mistakes(app), &["the stream of `one` gets watermarks twice", "only once"]);
}

#[test]
fn a_parallelism_that_cannot_be_is_refused_by_name() {
    for parallelism in [0, KEY_GROUPS_DEFAULT + 1] {
        let mut app = app(1);
        let stream = app.source("one", nothing::<u64>()).map("m", |number| number);
        stream.set_parallelism(parallelism).sink("out", drain());
        assert_says(&mistakes(app), &["one", &parallelism.to_string()]);
    }
}

#[test]
fn a_function_distributes_a_stream_for_several_readers_with_equally_many_tasks() {
    for (parallelism, fits) in [(3, true), (2, false)] {
        let mut app = app(3);
        let numbers = app.source("one", nothing::<u64>()).map("a", |number| number);
        let stream = numbers.partition_by("own", |number, tasks| *number as usize % tasks).fork();
        stream.clone().map("m", |number| number).sink("out", drain());
        stream.map("n", |number| number).set_parallelism(parallelism).sink("other", drain());
        if fits {
            assert_eq!(edges(&app.finish().expect("a job")).len(), 4);
        } else {
            assert_says(&mistakes(app), &["`one`", "m and n", "different numbers of tasks"]);
        }
    }
}
