//! The metrics that the functions of a job record.

use std::collections::BTreeMap;

use gear_core::id::AppId;
use gear_core::protocol::metrics::ProcessFigures;
use gear_core::protocol::metrics::own::{OwnReport, Series, SeriesValue, own_series};

use super::families::{Families, Label};

const HELP: &str = "A metric that the functions of the job record";

pub(crate) fn collect(all: &mut Families, app: AppId, figures: &ProcessFigures) {
    let app = app.0.to_string();
    for (task, figures) in &figures.tasks {
        let index = task.index.to_string();
        let task: [Label<'_>; 3] = [("app", &app), ("processor", &figures.uid), ("task", &index)];
        let refused = figures.own.refused;
        if refused > 0 {
            let help = "Values of the job's own metrics that the task has left out";
            all.counter("gear_task_refused_metric_values_total", help, &task, refused as f64);
        }
        put_all(all, &task, &figures.own);
    }
}

fn put_all(all: &mut Families, task: &[Label<'_>], report: &OwnReport) {
    // A series must come only once. `late-events` and `late_events` have one name here, and
    // Prometheus takes an empty label for a missing one.
    let mut named = BTreeMap::<_, SeriesValue>::new();
    for series in own_series([report]) {
        let (name, Series { mut labels, value, .. }) = (name(&series), series);
        labels.retain(|_, value| !value.is_empty());
        let key = (name, labels, matches!(value, SeriesValue::Gauge(_)));
        named.entry(key).and_modify(|sum| sum.add(&value)).or_insert(value);
    }
    for ((name, labels, _), value) in &named {
        let own = labels.iter().map(|(label, value)| (label.as_str(), value.as_str()));
        put(all, name, &task.iter().copied().chain(own).collect::<Vec<_>>(), value);
    }
}

/// The name of a series for Prometheus.
fn name(series: &Series) -> String {
    let name = series.name.replace(['-', '.'], "_");
    match series.value {
        SeriesValue::Counter(_) if !name.ends_with("_total") => format!("gear_job_{name}_total"),
        _ => format!("gear_job_{name}"),
    }
}

fn put(all: &mut Families, name: &str, labels: &[Label<'_>], value: &SeriesValue) {
    match value {
        SeriesValue::Counter(count) => all.counter(name, HELP, labels, *count as f64),
        SeriesValue::Gauge(value) => all.gauge(name, HELP, labels, *value),
        SeriesValue::Histogram(buckets) => {
            let counts = buckets.counts.iter().copied();
            let above = counts.clone().find(|(bound, _)| *bound == f64::INFINITY);
            let (bounded, above) =
                (counts.filter(|it| it.0.is_finite()), above.unwrap_or_default());
            all.histogram(name, HELP, labels, bounded, above.1, buckets.sum);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use gear_core::protocol::metrics::own::{OwnMetrics, SeriesKey};

    use super::*;

    #[test]
    fn no_series_appears_twice() {
        let mut own = OwnMetrics::default();
        let mut without_country = SeriesKey::new("a");
        without_country.label("country", &"");
        for key in [SeriesKey::new("a"), without_country, SeriesKey::new("a.total")] {
            own.count(&key, 1);
        }
        for name in ["a_total", "b-count", "a_b_sum"] {
            own.set(&SeriesKey::new(name), 1.0);
        }
        for name in ["b", "a.b"] {
            own.observe(&SeriesKey::new(name), &[1.0], 1.0);
        }
        let mut all = Families::new(100);
        put_all(&mut all, &[], &own.report());
        let text = prometheus::TextEncoder::new().encode_to_string(&all.finish()).unwrap();
        let samples: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let series: BTreeSet<_> = samples.iter().map(|line| line.split(' ').next()).collect();
        assert_eq!(series.len(), samples.len(), "{text}");
        assert!(samples.contains(&"gear_job_a_total 3") && !text.contains("country"), "{text}");
        assert!(samples.contains(&"gear_metrics_dropped_series 3"), "{text}");
    }
}
