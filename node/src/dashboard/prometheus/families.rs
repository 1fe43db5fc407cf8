//! Collects metric families.

use std::collections::BTreeMap;

use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType,
};

/// A label and its value.
pub(crate) type Label<'a> = (&'a str, &'a str);

/// Metric families by name, with a limit for the number of all series.
#[derive(Debug)]
pub(crate) struct Families {
    all: BTreeMap<String, MetricFamily>,
    room: usize,
    dropped: u64,
}

impl Families {
    pub(crate) fn new(series_max: usize) -> Self {
        Self { all: BTreeMap::new(), room: series_max, dropped: 0 }
    }

    /// Two jobs can give one name to metrics of different kinds. And the series of a histogram
    /// have further names, which a gauge can have too.
    fn is_taken(&self, kind: MetricType, name: &str) -> bool {
        let kind_of = |name: &str| self.all.get(name).map(MetricFamily::get_field_type);
        if let Some(other) = kind_of(name) {
            return other != kind;
        }
        ["_bucket", "_count", "_sum"].iter().any(|end| {
            name.strip_suffix(end).and_then(kind_of) == Some(MetricType::HISTOGRAM)
                || kind == MetricType::HISTOGRAM && kind_of(&[name, end].concat()).is_some()
        })
    }

    fn add(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &'static str,
        labels: &[Label<'_>],
    ) -> Option<&mut Metric> {
        if self.room == 0 || self.is_taken(kind, name) {
            self.dropped += 1;
            return None;
        }
        self.room -= 1;
        let family = self.all.entry(name.into()).or_insert_with(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.into());
            family.set_help(help.into());
            family.set_field_type(kind);
            family
        });
        let pair = |&(name, value): &Label<'_>| {
            let mut pair = LabelPair::default();
            pair.set_name(name.into());
            pair.set_value(value.into());
            pair
        };
        let metric = Metric::from_label(labels.iter().map(pair).collect());
        family.mut_metric().push(metric);
        family.mut_metric().last_mut()
    }

    /// Adds a counter: a value that only rises while its owner runs.
    pub(crate) fn counter(
        &mut self,
        name: &str,
        help: &'static str,
        labels: &[Label<'_>],
        value: f64,
    ) {
        debug_assert!(name.ends_with("_total"), "{name} is a counter");
        if let Some(metric) = self.add(MetricType::COUNTER, name, help, labels) {
            let mut counter = Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        }
    }

    /// Adds a gauge: a value that can rise and fall.
    pub(crate) fn gauge(
        &mut self,
        name: &str,
        help: &'static str,
        labels: &[Label<'_>],
        value: f64,
    ) {
        if let Some(metric) = self.add(MetricType::GAUGE, name, help, labels) {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
    }

    /// Adds a histogram. `counts` has, for each upper bound, the number of values up to it and
    /// above the bound before. `longer` is the number of values above all bounds, and `sum` that of
    /// all values.
    pub(crate) fn histogram(
        &mut self,
        name: &str,
        help: &'static str,
        labels: &[Label<'_>],
        counts: impl Iterator<Item = (f64, u64)>,
        longer: u64,
        sum: f64,
    ) {
        let mut buckets = Vec::new();
        let mut count = 0;
        for (bound, more) in counts {
            count += more;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(bound);
            bucket.set_cumulative_count(count);
            buckets.push(bucket);
        }
        // Each bucket is a series of its own, and so are the infinite bucket, the count and the
        // sum.
        let series = buckets.len() + 2;
        if let Some(metric) = self.add(MetricType::HISTOGRAM, name, help, labels) {
            let mut histogram = Histogram::default();
            histogram.set_sample_count(count + longer);
            histogram.set_sample_sum(sum);
            histogram.set_bucket(buckets);
            metric.set_histogram(histogram);
            self.room = self.room.saturating_sub(series);
        }
    }

    pub(crate) fn finish(mut self) -> Vec<MetricFamily> {
        // This metric must always fit.
        self.room = 1;
        let dropped = self.dropped as f64;
        let help = "Series that this answer leaves out because there are too many, or because \
                    a metric of another kind has their name";
        self.gauge("gear_metrics_dropped_series", help, &[], dropped);
        self.all.into_values().collect()
    }
}
