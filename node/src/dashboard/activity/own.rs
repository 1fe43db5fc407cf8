//! The metrics that the functions of a job record, as REST has them.

use std::collections::BTreeMap;

use gear_core::protocol::metrics::AppFigures;
use gear_core::protocol::metrics::own::{OwnReport, Series, SeriesValue, own_series};
use serde::{Deserialize, Serialize};

use super::figures::current_tasks;

/// The metrics that the functions of a job record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppMetrics {
    /// The series of each processor.
    pub series: Vec<OwnMetric>,
    /// Values that tasks have left out, for example because they have too many series. The log
    /// says why.
    pub refused: u64,
}

/// A series of a job's own metric, added up over the tasks of a processor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct OwnMetric {
    /// The name of the metric.
    pub name: String,
    /// The values of its labels.
    pub labels: BTreeMap<String, String>,
    /// The processor whose functions record it.
    pub processor: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// The value of a counter or a gauge; the number of values of a histogram.
    pub value: f64,
    /// The mean of a histogram's values.
    pub mean: Option<f64>,
    /// The lowest bound of a histogram that half of its values do not exceed, if there is one.
    pub p50: Option<f64>,
    /// The same for 99 % of its values.
    pub p99: Option<f64>,
}

impl OwnMetric {
    fn new(processor: &str, Series { name, labels, value, .. }: Series) -> Option<Self> {
        let of = |kind: &str, value: f64| {
            let (processor, kind) = (processor.into(), kind.into());
            Self { name, labels, processor, kind, value, ..Self::default() }
        };
        let metric = match value {
            SeriesValue::Counter(count) => of("counter", count as f64),
            SeriesValue::Gauge(value) => of("gauge", value),
            SeriesValue::Histogram(buckets) => {
                let count = buckets.count() as f64;
                let bound = |share| buckets.quantile(share).filter(|bound| bound.is_finite());
                let mean = Some(buckets.sum / count).filter(|mean| mean.is_finite());
                Self { mean, p50: bound(0.5), p99: bound(0.99), ..of("histogram", count) }
            }
            _ => return None,
        };
        // JSON cannot say that a sum has overflowed.
        metric.value.is_finite().then_some(metric)
    }
}

impl From<&AppFigures> for AppMetrics {
    fn from(of: &AppFigures) -> Self {
        let mut processors = BTreeMap::<&str, Vec<&OwnReport>>::new();
        for (_, _, task) in current_tasks(of) {
            processors.entry(&task.uid).or_default().push(&task.own);
        }
        let refused =
            processors.values().flatten().map(|it| it.refused).fold(0, u64::saturating_add);
        let series = processors.into_iter().flat_map(|(processor, reports)| {
            own_series(reports).into_iter().filter_map(move |it| OwnMetric::new(processor, it))
        });
        Self { series: series.collect(), refused }
    }
}
