//! Gives a test access to the metrics that the functions of its job record.

use std::collections::BTreeSet;

use gear_core::protocol::metrics::own::{Buckets, Series, SeriesValue, own_series};

use super::Harness;

/// The counters, gauges and histograms of a job, added up over its tasks; made by
/// [`Harness::metrics`].
#[derive(Clone, Debug, PartialEq)]
pub struct Metrics {
    series: Vec<Series>,
    /// The names of all metrics, also of those from before a crash, or with other labels.
    names: BTreeSet<String>,
}

impl Harness {
    /// What the functions of the job have recorded since its last start:
    /// `job.metrics().counter("bad_lines")`.
    pub fn metrics(&mut self) -> Metrics {
        let tasks = self.executor.task_figures();
        let series = own_series(tasks.values().map(|task| &task.own));
        self.metric_names.extend(series.iter().map(|it| it.name.clone()));
        Metrics { series, names: self.metric_names.clone() }
    }
}

impl Metrics {
    /// Only the series in which a label has this value.
    #[must_use]
    pub fn label(&self, name: &str, value: impl ToString) -> Self {
        let value = value.to_string();
        let has_it = |series: &&Series| series.labels.get(name) == Some(&value);
        Self {
            series: self.series.iter().filter(has_it).cloned().collect(),
            names: self.names.clone(),
        }
    }

    /// The sum of all series of a counter; 0 if none has the labels.
    ///
    /// # Panics
    /// If the job has not recorded this name, which may be misspelt. To test that a counter stays
    /// at 0, let the job call `.add(0)`.
    #[must_use]
    pub fn counter(&self, name: &str) -> u64 {
        assert!(
            self.names.contains(name),
            "the job has recorded no metric `{name}`, only {:?}; to test that a counter stays at \
             0, let the job call .add(0)",
            self.names
        );
        match self.sum(name) {
            Some(SeriesValue::Counter(count)) => count,
            _ => 0,
        }
    }

    /// The sum of all series of a gauge; none if it was never set.
    #[must_use]
    pub fn gauge(&self, name: &str) -> Option<f64> {
        match self.sum(name) {
            Some(SeriesValue::Gauge(value)) => Some(value),
            _ => None,
        }
    }

    /// The values of all series of a histogram.
    #[must_use]
    pub fn histogram(&self, name: &str) -> Buckets {
        match self.sum(name) {
            Some(SeriesValue::Histogram(buckets)) => buckets,
            _ => Buckets::default(),
        }
    }

    /// Every series, in the order of names and labels.
    #[must_use]
    pub fn all(&self) -> &[Series] {
        &self.series
    }

    fn sum(&self, name: &str) -> Option<SeriesValue> {
        let mut series = self.series.iter().filter(|series| series.name == name);
        let mut sum = series.next()?.value.clone();
        series.for_each(|more| sum.add(&more.value));
        Some(sum)
    }
}
