//! The series of a task as it reports them, and their sums over tasks.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{MetricEntry, MetricValue, OwnMetrics, is_label, is_name, pairs};
use crate::common::collect::CollectMap;

/// What the functions of a job have recorded in one task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OwnReport {
    /// Its series, in no order.
    pub series: Vec<Series>,
    /// How many values the task has left out.
    pub refused: u64,
}

// A task refuses NaN, so each report that it makes equals itself.
impl Eq for OwnReport {}

/// A counter, gauge or histogram of a job, with one value for each of its labels.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Series {
    /// The name of the metric, as the job has written it.
    pub name: String,
    /// The values of its labels, by their names.
    pub labels: BTreeMap<String, String>,
    /// What was recorded.
    pub value: SeriesValue,
}

/// What a series has recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SeriesValue {
    /// The sum of what was added.
    Counter(u64),
    /// The last value that was set.
    Gauge(f64),
    /// The values that were observed.
    Histogram(Buckets),
}

/// The values of a histogram.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Buckets {
    /// Each upper bound, with the number of values up to it and above the bound before. The last
    /// bound is infinite.
    pub counts: Vec<(f64, u64)>,
    /// The sum of all values.
    pub sum: f64,
}

impl Buckets {
    /// How many values there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().fold(0, |all, (_, count)| all.saturating_add(*count))
    }

    /// The lowest bound that this share of the values does not exceed; none without values.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let (wanted, mut seen) = (share * self.count() as f64, 0.0);
        let bucket = self.counts.iter().find(|(_, count)| {
            seen += *count as f64;
            seen > 0.0 && seen >= wanted
        });
        bucket.map(|(bound, _)| *bound)
    }

    fn add(&mut self, bound: f64, count: u64) {
        match self.counts.binary_search_by(|(other, _)| other.total_cmp(&bound)) {
            Ok(at) => self.counts[at].1 = self.counts[at].1.saturating_add(count),
            Err(at) => self.counts.insert(at, (bound, count)),
        }
    }
}

impl SeriesValue {
    /// Adds another value to this one. One of another kind is left out.
    pub fn add(&mut self, other: &Self) {
        match (self, other) {
            (Self::Counter(count), Self::Counter(more)) => *count = count.saturating_add(*more),
            (Self::Gauge(value), Self::Gauge(more)) => *value += more,
            (Self::Histogram(buckets), Self::Histogram(more)) => {
                more.counts.iter().for_each(|(bound, count)| buckets.add(*bound, *count));
                buckets.sum += more.sum;
            }
            _ => {}
        }
    }
}

impl OwnMetrics {
    /// Its series at this moment.
    #[must_use]
    pub fn report(&self) -> OwnReport {
        OwnReport { series: self.entries.iter().map(series).collect(), refused: self.refused }
    }
}

fn series(entry: &MetricEntry) -> Series {
    let label =
        |(name, value): (&str, &str)| (name.into(), value.replace(char::is_control, "\u{fffd}"));
    let value = match &entry.value {
        MetricValue::Counter(count) => SeriesValue::Counter(*count),
        MetricValue::Gauge(value) => SeriesValue::Gauge(*value),
        MetricValue::Histogram { bounds, counts, sum } => {
            let bounds = bounds.iter().copied().chain([f64::INFINITY]);
            let counts = bounds.zip(counts.iter().copied()).collect();
            SeriesValue::Histogram(Buckets { counts, sum: *sum })
        }
    };
    Series { name: entry.name.into(), labels: pairs(&entry.labels).map(label).collect_map(), value }
}

/// The series of these tasks, added up, in the order of their names and labels. A report comes
/// from another process, so series with invalid names are left out.
pub fn own_series<'a>(reports: impl IntoIterator<Item = &'a OwnReport>) -> Vec<Series> {
    let is_valid = |it: &&Series| is_name(&it.name) && it.labels.keys().all(|it| is_label(it));
    let mut all = BTreeMap::<_, Series>::new();
    for series in reports.into_iter().flat_map(|it| &it.series).filter(is_valid) {
        let sum = all.entry((&series.name, &series.labels));
        sum.and_modify(|sum| sum.value.add(&series.value)).or_insert_with(|| series.clone());
    }
    all.into_values().collect()
}
