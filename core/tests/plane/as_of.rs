//! Joins as of a time, against a look at all right records.

use std::collections::BTreeMap;

use gear_core::api::Either;
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::chain::push::QuarantineCause;
use gear_core::dataplane::flow::operators::join::interval::Partners;
use gear_core::dsl::{App, AsOf, JobError, Settings, Within};
use gear_core::time::{Duration, hours};
use proptest::prelude::*;

use crate::joins::{Both, Event, Found, Run, deleting, plane, steps, take};
use crate::rig::{Nothing, drain, endless, nothing, restore, timeless};

fn as_of(within: Option<i64>) -> AsOf {
    let within = within.map(|span| Duration::from_micros(span as u64));
    within.map_or(AsOf::event_time(), |span| AsOf::event_time().within(span))
}

/// The right records of each key: the time of each, and that of the clock when it came.
type Rights = BTreeMap<u8, Vec<(i64, i64, Event)>>;

/// The result of a left record; none if it has no partner and `kind` leaves those out.
fn result(
    rights: &Rights,
    within: Option<i64>,
    kind: usize,
    every: Option<u32>,
    at: i64,
    left: Event,
) -> Option<Found> {
    let rights = rights.get(&left.0).into_iter().flatten();
    // One that comes late counts only for left records that the clock has not passed.
    let before = rights.filter(|(other, clock, _)| *other <= at && *clock <= at);
    // Of several at one time, the one that came last counts.
    let newest = before.max_by_key(|(other, ..)| *other);
    let near = newest.filter(|(other, ..)| within.is_none_or(|span| other + span >= at));
    let number = near.map(|(.., event)| event.1);
    let number = number.filter(|number| every.is_none_or(|every| !number.is_multiple_of(every)));
    (number.is_some() || kind == 1).then_some((at, Some(left.1), number))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn each_left_record_gets_the_newest_right_one(
        within in prop::option::of(0..60_i64),
        kind in 0..2_usize,
        every in prop::option::of(2..5_u32),
        steps in steps(-30..40),
    ) {
        let mut run = Run::new(deleting(as_of(within), kind, every));
        let (mut lefts, mut rights) = (Vec::new(), Rights::new());
        for step in steps {
            let clock = run.clock;
            run.step(step, |at, is_right, event| {
                if !is_right {
                    lefts.extend((at >= clock).then_some((at, event)));
                    return at >= clock;
                }
                let rights = rights.entry(event.0).or_default();
                let is_old = rights.iter().any(|(other, ..)| at < *other && *other < clock);
                let has_partners = within.is_none_or(|span| at + span >= clock);
                let is_taken = at >= clock || has_partners && !is_old;
                rights.extend(is_taken.then_some((at, clock, event)));
                is_taken
            });
            // What comes for the times before the clock changes no result.
            let due = lefts.iter().filter(|(at, _)| *at < run.clock);
            let due = due.filter_map(|(at, it)| result(&rights, within, kind, every, *at, *it));
            let due = due.count();
            prop_assert_eq!(run.got.len(), due, "at {}", run.clock);
        }
        let (got, late, expected_late) = run.end();
        let expected = lefts.into_iter();
        let expected = expected.filter_map(|(at, it)| result(&rights, within, kind, every, at, it));
        let mut expected: Vec<Found> = expected.collect();
        expected.sort_unstable();
        prop_assert_eq!(got, expected);
        prop_assert_eq!(late, expected_late);
    }
}

#[test]
fn a_right_record_that_comes_late_counts_for_the_left_ones_that_follow() {
    let (left, right) = (Either::Left, Either::Right);
    let mut rig = plane(as_of(Some(20)), 1).task("w", 1);
    rig.batch::<Both>(0, &[(10, right((1, 1))), (20, left((1, 2)))]);
    rig.watermark(0, 30);
    rig.settle();
    let older = [(12, right((1, 4))), (5, right((2, 5)))];
    let lefts = [(30, left((1, 6))), (30, left((2, 7))), (29, left((1, 8)))];
    rig.batch::<Both>(0, &[(15, right((1, 3)))]);
    rig.batch::<Both>(0, &older);
    rig.batch::<Both>(0, &lefts);
    rig.end();
    let (mut found, late) = take(&mut [rig]);
    found.sort_unstable();
    assert_eq!(found, [(20, Some(2), Some(1)), (30, Some(6), Some(3)), (30, Some(7), None)]);
    assert_eq!(late, [4, 5, 8], "there is a newer one, it is too old, and it is a left one");
}

#[test]
fn the_quarantine_keeps_a_row_that_came_after_results_of_its_key() {
    let plane = plane(as_of(None), 1);
    let mut rig = plane.task("w", 1);
    rig.batch::<Both>(0, &[(20, Either::Left((1, 1)))]);
    rig.watermark(0, 30);
    rig.settle();
    // No result had the second key, and the last row is later than the result of its key.
    let rows = [(10, 2), (10, 1), (20, 1), (21, 1)].map(|(at, key)| (at, Both::Right((key, 0))));
    rig.batch::<Both>(0, &rows);
    rig.barrier(0, 1, None);
    rig.settle();
    let kept = rig.all_quarantined().into_iter().map(|it| (it.at.0, it.cause));
    assert_eq!(Vec::from_iter(kept), [10, 20].map(|at| (at, QuarantineCause::PartlyLate)));

    let mut rig = plane.start("w", 1, restore(1, &[&rig]));
    rig.batch::<Both>(0, &[(22, Either::Right((1, 0)))]);
    rig.barrier(0, 2, None);
    rig.settle();
    assert_eq!(
        rig.snapshots[&2].recent.late.count, 1,
        "results may have been out before the restart"
    );
}

#[test]
fn a_deleted_row_is_forgotten_after_a_day() {
    let day = hours(24).as_micros() as i64;
    let plane = deleting(as_of(None), 1, Some(2));
    let mut rig = plane.task("w", 1);
    let rows =
        |at, number| (0..=255).map(|key| (at, Both::Right((key, number)))).collect::<Vec<_>>();
    rig.batch::<Both>(0, &rows(1, 1));
    rig.batch::<Both>(0, &rows(5, 2));
    rig.watermark(0, 10);
    rig.barrier(0, 1, None);
    rig.settle();
    let mut rig = plane.start("w", 1, restore(1, &[&rig]));
    rig.batch::<Both>(0, &[(3, Either::Right((7, 3))), (10, Either::Left((7, 4)))]);
    rig.watermark(0, day + 10);
    rig.barrier(0, 2, None);
    rig.settle();
    let saved: u64 = rig.snapshots[&2].chain.iter().map(|object| object.len).sum();
    assert!(saved < 250, "{saved} bytes of nothing");
    let restarted = plane.start("w", 1, restore(2, &[&rig]));
    let mut rigs = [rig, restarted];
    assert_eq!(take(&mut rigs), (vec![(10, Some(4), None)], vec![3]));
    for mut rig in rigs {
        let mut warns = |at, key| {
            rig.batch::<Both>(0, &[(at, Either::Right((key, 3)))]);
            rig.settle();
            rig.notices.iter().any(|text| text.contains("may have brought a deleted key back"))
        };
        assert!(!warns(11, 8), "it is newer than all deletions");
        assert!(warns(3, 7));
    }
}

#[test]
fn deletions_in_a_join_without_a_table_are_refused() {
    let mut app = App::new("joins", (), Settings::default());
    let mut side = |name: &str| {
        let source = app.source(name, nothing::<Event>()).watermarks(Watermarks::monotonic());
        source.key_by(|event: &Event| event.0)
    };
    let (left, right) = (side("orders"), side("rates"));
    let joined = left.join(right, Within::of(hours(1))).with_deletions(|_| true);
    joined.inner("rate").sink("out", drain());
    assert_eq!(app.finish().err(), Some(vec![JobError::DeletionsWithoutTable("rate".into())]));
}

#[test]
fn a_right_record_is_a_partner_however_far_the_clock_advances_at_once() {
    let mut rig = plane(as_of(Some(5)), 0).task("w", 1);
    let (right, left) = (Either::Right, Either::Left);
    rig.batch::<Both>(0, &[(0, right((1, 1))), (4, right((1, 2))), (8, left((1, 3)))]);
    rig.watermark(0, 40);
    rig.settle();
    assert_eq!(take(&mut [rig]).0, [(8, Some(3), Some(2))]);
}

#[test]
fn a_right_record_is_a_partner_at_the_end_of_time_after_a_restart() {
    const END: i64 = i64::MAX;
    for within in [None, Some(10)] {
        let plane = plane(as_of(within), 0);
        let mut before = plane.task("w", 1);
        before.batch::<Both>(0, &[(END - 5, Either::Right((1, 1)))]);
        before.watermark(0, END - 2);
        before.settle();
        before.barrier(0, 1, None);
        before.settle();
        let mut rig = plane.start("w", 1, restore(1, &[&before]));
        rig.batch::<Both>(0, &[(END - 1, Either::Left((1, 2)))]);
        rig.end();
        assert_eq!(take(&mut [rig]).0, [(END - 1, Some(2), Some(1))], "{within:?}");
    }
}

#[test]
fn records_at_the_end_of_time_get_those_that_came_just_before() {
    const END: i64 = i64::MAX;
    let mut rig = plane(as_of(None), 0).task("w", 1);
    rig.batch::<Both>(0, &[(END, Either::Left((1, 1))), (END - 1, Either::Right((1, 2)))]);
    rig.end();
    assert_eq!(take(&mut [rig]).0, [(END - 1, Some(1), Some(2))]);
}

#[test]
fn a_right_record_that_is_too_old_to_be_a_partner_is_forgotten() {
    let saved = |within| {
        let mut rig = plane(as_of(within), 0).task("w", 1);
        let right = |number: u32| (i64::from(number % 50), Either::Right((number as u8, number)));
        rig.batch::<Both>(0, &(0..2_000).map(right).collect::<Vec<_>>());
        [1, 60, 200].map(|at| {
            rig.watermark(0, at);
            rig.barrier(0, at as u64, None);
            rig.settle();
            rig.snapshots[&(at as u64)].chain.iter().map(|object| object.len).sum::<u64>()
        })
    };
    let [all, newest, none] = saved(Some(100));
    assert!(newest < all / 2, "{newest} bytes of {all}: each key has one record");
    assert!(none < 200, "{none} bytes of nothing");
    let [_, newest, later] = saved(None);
    assert!(later.abs_diff(newest) < 200, "{newest} and {later} bytes: nothing follows");
}

#[test]
fn a_right_record_without_a_time_is_earlier_than_all_left_ones() {
    let mut rig = plane(as_of(None), 0).task("w", 1);
    rig.batch::<Both>(0, &[(-5, Either::Left((1, 1))), (i64::MIN, Either::Right((1, 2)))]);
    rig.end();
    assert_eq!(take(&mut [rig]).0, [(-5, Some(1), Some(2))]);
}

#[test]
fn a_table_that_ends_needs_no_watermarks() {
    let built = |table: Nothing<Event>, partners: Partners| {
        let mut app = App::new("joins", (), Settings::default());
        let rates = app.source("rates", table).key_by(|event: &Event| event.0);
        let orders = app.source("orders", nothing::<Event>()).watermarks(Watermarks::monotonic());
        let orders = orders.key_by(|event: &Event| event.0);
        let pairs = orders.join(rates, partners).left("rate");
        pairs.late().sink("late", drain());
        pairs.sink("out", drain());
        let texts = |errors: Vec<JobError>| errors.iter().map(ToString::to_string).collect();
        app.finish().map(|job| job.warnings).map_err::<Vec<String>, _>(texts)
    };
    assert_eq!(built(nothing(), as_of(None).into()), Ok(vec![]));
    let near = Within::of(Duration::from_micros(5));
    for errors in [built(endless(), as_of(None).into()), built(nothing(), near.into())] {
        let errors = errors.expect_err("no result would come");
        assert!(errors.len() == 1 && errors[0].contains("`rates` has no watermarks"), "{errors:?}");
    }
    assert_eq!(built(timeless(), as_of(None).into()), Ok(vec![]));
    let errors = built(timeless(), as_of(Some(5)).into()).expect_err("nothing would be near");
    assert!(errors.len() == 1 && errors[0].contains("of `rates` have no event time"), "{errors:?}");
}

#[test]
fn an_outer_join_as_of_a_time_is_refused() {
    let mut app = App::new("joins", (), Settings::default());
    let mut side = |name: &str| {
        let source = app.source(name, nothing::<Event>()).watermarks(Watermarks::monotonic());
        source.key_by(|event: &Event| event.0)
    };
    let (left, right) = (side("orders"), side("rates"));
    left.join(right, AsOf::event_time()).outer("rate").sink("out", drain());
    let errors = app.finish().err().unwrap_or_default();
    let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert!(texts.len() == 1 && texts[0].contains("call .left(...)"), "{texts:?}");
}
