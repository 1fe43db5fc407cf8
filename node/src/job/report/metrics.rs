//! The job's own metrics at the end of a run, which may be too short for Prometheus to see them.

use std::collections::BTreeMap;

use gear_core::id::TaskId;
use gear_core::protocol::metrics::TaskFigures;
use gear_core::protocol::metrics::own::{Series, SeriesValue, own_series};

/// The most series that are shown: about a screen.
const LINES_MAX: usize = 20;

/// A line for each series, added up over all tasks.
pub(crate) fn summary(tasks: &BTreeMap<TaskId, TaskFigures>) -> Vec<String> {
    let mut all = own_series(tasks.values().map(|task| &task.own));
    // A metric with many labels must not hide the others.
    all.sort_by_key(|series| !series.labels.is_empty());
    let mut lines: Vec<String> = all.iter().take(LINES_MAX).map(line).collect();
    if all.len() > LINES_MAX {
        let more = all.len() - LINES_MAX;
        lines.push(format!("{more} more series: `--dashboard` shows all while the job runs"));
    }
    lines
}

fn line(Series { name, labels, value, .. }: &Series) -> String {
    let labels: String = labels.iter().map(|(label, value)| format!(" {label}={value}")).collect();
    let value = match value {
        SeriesValue::Counter(count) => count.to_string(),
        SeriesValue::Gauge(value) => value.to_string(),
        SeriesValue::Histogram(buckets) => {
            let count = buckets.count();
            let mean = buckets.sum / count.max(1) as f64;
            let most = buckets.quantile(0.99).filter(|bound| bound.is_finite());
            let most = most.map(|bound| format!(", 99 % up to {bound}")).unwrap_or_default();
            format!("count {count}, mean {mean:.3}{most}")
        }
        _ => String::new(),
    };
    format!("metric {name}{labels}: {value}")
}
