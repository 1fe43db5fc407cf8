use proptest::prelude::*;

use super::*;

fn key(name: &'static str, labels: &[(&str, &str)]) -> SeriesKey {
    let mut key = SeriesKey::new(name);
    labels.iter().for_each(|(label, value)| key.label(label, value));
    key
}

fn values(of: &OwnMetrics) -> Vec<SeriesValue> {
    own_series([&of.report()]).into_iter().map(|series| series.value).collect()
}

#[test]
fn a_report_has_what_was_recorded_on_all_threads() {
    let (mut own, mut asked) = (OwnMetrics::default(), OwnMetrics::default());
    for (table, value) in [(&mut own, 1.0), (&mut asked, 7.5)] {
        table.count(&key("a", &[("x", "1"), ("y", "=\n")]), 2);
        table.count(&key("a", &[("y", "=\n"), ("x", "1")]), 1);
        table.set(&key("b", &[]), -value);
        table.observe(&key("c", &[]), &[1.0, 5.0], value);
    }
    own.absorb(asked);
    let counts = [(1.0, 1), (5.0, 0), (f64::INFINITY, 1)].into();
    let buckets = Buckets { counts, sum: 8.5 };
    assert_eq!([0.5, 0.99].map(|it| buckets.quantile(it)), [Some(1.0), Some(f64::INFINITY)]);
    let expected =
        [SeriesValue::Counter(6), SeriesValue::Gauge(-7.5), SeriesValue::Histogram(buckets)];
    assert_eq!(values(&own), expected);
    assert_eq!(own_series([&own.report()])[0].labels["y"], "=\u{fffd}");
    assert_eq!(own.take_warning(), None);
}

#[test]
fn a_full_table_goes_on_with_its_series_and_warns_once() {
    let mut own = OwnMetrics::of_one_among(1_000);
    own.count(&key("first", &[]), 1);
    for user in 0..100 {
        own.count(&key("clicks", &[("user", &format!("{user}"))]), 1);
    }
    own.count(&key("first", &[]), 1);
    let values = values(&own);
    assert_eq!((values.len(), values.last()), (50, Some(&SeriesValue::Counter(2))));
    assert_eq!(own.report().refused, 51);
    let warning = own.take_warning().expect("it is full");
    assert!(warning.contains("limit of 50 series") && warning.contains("`clicks` has 49"));
    assert_eq!(own.take_warning(), None);
}

#[test]
fn a_metric_with_too_many_labels_does_not_hide_those_that_come_later() {
    let mut own = OwnMetrics::default();
    for user in 0..10_000 {
        let user = format!("{user}");
        own.count(&key("clicks", &[("user", &user)]), 1);
        if user.len() > 3 && user.starts_with('9') {
            own.count(&key("bad", &[]), 1);
            own.count(&key("by-kind", &[("kind", &user[3..])]), 1);
            own.observe(&key("size", &[]), DEFAULT_BOUNDS, 1.0);
            own.count(&key("views", &[("user", &user)]), 1);
        }
    }
    let all = own_series([&own.report()]);
    let of = |name| all.iter().filter(|it| it.name == name).map(|it| &it.value).collect::<Vec<_>>();
    assert_eq!(of("bad"), [&SeriesValue::Counter(1_000)]);
    assert_eq!(of("by-kind"), [&SeriesValue::Counter(100); 10]);
    assert!(matches!(of("size")[..], [SeriesValue::Histogram(it)] if it.count() == 1_000));
    assert_eq!(all.len() + DEFAULT_BOUNDS.len() + 2, TASK_SERIES_MAX);
    assert!(of("views").len() < of("clicks").len());
}

#[test]
fn a_wrong_value_is_left_out_with_its_reason() {
    let cases: [(fn(&mut OwnMetrics), &str); 11] = [
        (|it| it.count(&key("bad lines", &[]), 1), "the name of a metric"),
        (|it| it.count(&key("", &[]), 1), "the name of a metric"),
        (|it| it.count(&key("a", &[("task", "1")]), 1), "the name of a label"),
        (|it| it.count(&key("a", &[("x", "1"), ("x", "2")]), 1), "the name of a label"),
        (|it| it.count(&key("a", &[("x", &"y".repeat(200))]), 1), "more than 200 bytes"),
        (|it| it.observe(&key("a", &[]), &[2.0, 1.0], 1.0), "finite and rise"),
        (|it| it.count(&key("there", &[]), 1), "another kind"),
        (|it| it.set(&key("there", &[("x", "1")]), 1.0), "another kind"),
        (|it| it.observe(&key("there", &[]), &[1.0], 1.0), "other buckets"),
        (|it| it.observe(&key("there", &[]), &[2.0], f64::NAN), "not a number"),
        (|it| it.set(&key("a", &[]), f64::INFINITY), "infinite"),
    ];
    for (record, reason) in cases {
        let mut own = OwnMetrics::default();
        own.observe(&key("there", &[]), &[2.0], 1.0);
        let before = values(&own);
        record(&mut own);
        assert_eq!((values(&own), own.report().refused), (before, 1), "{reason}");
        let warning = own.take_warning().unwrap_or_default();
        assert!(warning.contains(reason), "{warning}");
    }
}

proptest! {
    /// A node writes these names into its answer to Prometheus as they are.
    #[test]
    fn a_report_from_anywhere_gives_only_valid_names(
        name in "[a-c\" \n{]{0,3}",
        label in "[a\"}]{0,2}",
    ) {
        let (labels, value) = ([(label, String::new())].into(), SeriesValue::Counter(1));
        let report = OwnReport { series: [Series { name, labels, value }].into(), refused: 0 };
        for series in own_series([&report]) {
            prop_assert!(series.name.bytes().all(|byte| byte.is_ascii_lowercase()));
            prop_assert!(series.labels.keys().all(|label| is_label(label)));
        }
    }
}
