//! Streams and windows whose results are not what their author may expect.

use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::common::dag::Kind;
use crate::dsl::builder::{DraftProcessor, JobError, SharedBuilder};
use crate::dsl::chain::FromInput;
use crate::dsl::model::ModelOp;
use crate::dsl::stream::Stream;
use crate::dsl::window::{Sliding, TimeWindows, Tumbling};
use crate::time::{EventTime, hours, minutes, seconds};

/// The stream of a source that is never read.
fn source(builder: &SharedBuilder) -> Stream<(u64, u64)> {
    let (id, node) = {
        let mut builder = builder.borrow_mut();
        (builder.reserve(), builder.node("in", Vec::new(), String::new(), ModelOp::Source))
    };
    let draft = DraftProcessor {
        id,
        uid: "in".to_string(),
        kind: Kind::Source,
        operators: Vec::from(["in".to_string()]),
        input: None,
        extra: Vec::new(),
        upstream: Vec::new(),
        dead_letters: Vec::new(),
        parallelism: None,
        timed: false,
        has_times: true,
        is_append_only: false,
        node,
    };
    Stream { builder: Rc::clone(builder), flow: FromInput(PhantomData), draft }
}

#[test]
fn the_highest_of_values_that_replace_each_other_are_refused() {
    let builder = SharedBuilder::default();
    let counts = source(&builder).key_by(|it| it.0).count("counts").updates().fork();
    let all = || counts.clone().key_by(|_| ());
    drop(all().top("highest", 3, |(_, count)| *count));
    drop(all().time_to_live(seconds(1)).top("highest-of-second", 3, |(_, count)| *count));
    drop(all().time_to_live(seconds(1)).count("changes-of-second"));
    // What a function makes of them is up to its author.
    drop(all().time_to_live(seconds(1)).scan("newest", 0_u64, |_, count| Some(count)));
    let expected = ["highest", "highest-of-second", "changes-of-second"].map(|aggregate| {
        let [aggregate, table] = [aggregate, "counts"].map(str::to_string);
        JobError::ReplacedValues { aggregate, table }
    });
    assert_eq!(builder.borrow().errors, expected);
}

/// The beginnings of the windows that hold 2026-11-20 08:00 UTC, a Friday.
fn starts(windows: impl Into<TimeWindows>) -> Vec<String> {
    let TimeWindows(spans) = windows.into();
    let holding = spans.holding(EventTime::from_seconds(1_795_161_600));
    holding.map(|window| window.start.to_string()).collect()
}

#[test]
fn seven_days_begin_on_a_thursday_and_weeks_on_a_monday() {
    assert_eq!(starts(Tumbling::of(hours(7 * 24))), ["2026-11-19T00:00:00Z"]);
    assert_eq!(starts(Tumbling::weeks()), ["2026-11-16T00:00:00Z"]);
}

#[test]
fn windows_that_are_shorter_than_their_distance_have_gaps() {
    let five_minutes = minutes(5);
    assert_eq!(starts(Sliding::of(five_minutes, seconds(10))).len(), 30);
    assert_eq!(starts(Sliding::of(seconds(10), five_minutes)), ["2026-11-20T08:00:00Z"]);
    let windows = Sliding::of(seconds(10), five_minutes).offset(seconds(10));
    assert!(starts(windows).is_empty());
}
