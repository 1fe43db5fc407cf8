//! Metrics of the tasks and links of executors.

use std::collections::BTreeMap;
use std::time::SystemTime;

use gear_core::dataplane::task::{LATENCY_BOUNDS, Latency};
use gear_core::id::AppId;
use gear_core::protocol::control::Peer;
use gear_core::protocol::metrics::{AuditFigures, LinkFigures, ProcessFigures, TaskFigures};
use gear_core::time::EventTime;

use super::families::{Families, Label};
use crate::dashboard::activity::{MetricKind, TASK_METRICS, since_epoch};

pub(crate) fn collect(
    all: &mut Families,
    app: AppId,
    process: &str,
    figures: &ProcessFigures,
    now: SystemTime,
) {
    let app = app.0.to_string();
    for (task, figures) in &figures.tasks {
        let index = task.index.to_string();
        let labels: &[Label<'_>] = &[("app", &app), ("processor", &figures.uid), ("task", &index)];
        for metric in TASK_METRICS {
            let Some(value) = (metric.value)(figures) else { continue };
            match metric.kind {
                MetricKind::Counter => all.counter(metric.name, metric.help, labels, value),
                MetricKind::Gauge => all.gauge(metric.name, metric.help, labels, value),
            }
        }
        latency(all, labels, &figures.latency);
        connector(all, labels, figures);
        let (clock, lag) = ("gear_task_watermark_seconds", "gear_task_watermark_lag_seconds");
        watermark(all, clock, lag, labels, figures.watermark, now);
    }
    if let Some(sample) = figures.tasks.values().find_map(|task| task.sample) {
        let help = "Seconds during which the executor worked, for its tasks and its links";
        let labels: &[Label<'_>] = &[("app", &app), ("process", process)];
        all.counter(
            "gear_executor_busy_seconds_total",
            help,
            labels,
            sample.executor_busy.as_secs_f64(),
        );
    }
    links(all, &[("app", &app)], process, &figures.links);
}

/// The metrics of connectors, such as the lag of a Kafka source in each partition.
fn connector(all: &mut Families, task: &[Label<'_>], of: &TaskFigures) {
    let help = "A metric of a connector: the label `figure` names it, and `of` says what it \
                describes";
    for figure in &of.connector {
        let more = [("figure", figure.name.as_str()), ("of", figure.of.as_str())];
        let labels: Vec<Label<'_>> = task.iter().copied().chain(more).collect();
        all.gauge("gear_connector", help, &labels, figure.value as f64);
    }
}

/// The latency from the sources to a task; none for a source itself.
fn latency(all: &mut Families, task: &[Label<'_>], of: &Latency) {
    if of.count() == 0 {
        return;
    }
    let help = "Time from a source to a task's input, measured once per epoch and input with the \
                epoch's barrier, which waits in the same queues as records; between two machines \
                it is only as exact as their clocks agree";
    let counts = LATENCY_BOUNDS.iter().zip(of.counts);
    let counts = counts.map(|(micros, count)| (*micros as f64 / 1e6, count));
    let sum = of.sum.as_secs_f64();
    all.histogram("gear_task_latency_seconds", help, task, counts, of.longer, sum);
}

/// A watermark and its lag; none before the first event and after the last.
pub(crate) fn watermark(
    all: &mut Families,
    clock: &'static str,
    lag: &'static str,
    labels: &[Label<'_>],
    time: EventTime,
    now: SystemTime,
) {
    if time == EventTime::MIN || time == EventTime::MAX {
        return;
    }
    let seconds = time.0 as f64 / 1e6;
    all.gauge(
        clock,
        "Event time that the watermark has reached, in seconds since 1970",
        labels,
        seconds,
    );
    let help = "How far the watermark is behind this machine's clock";
    all.gauge(lag, help, labels, since_epoch(now) - seconds);
}

/// The results of the audit, of one link or of all links of an app.
pub(crate) fn audit(
    all: &mut Families,
    names: [&'static str; 3],
    labels: &[Label<'_>],
    figures: AuditFigures,
) {
    let [checked, gaps, duplicates] = names;
    let help = "Checks that compared what was sent over a channel in an epoch with what arrived";
    all.counter(checked, help, labels, figures.checked as f64);
    let help = "Frames that arrived after missing ones, and checks that failed";
    all.counter(gaps, help, labels, figures.gaps as f64);
    let help = "Frames that arrived twice; the second one was dropped";
    all.counter(duplicates, help, labels, figures.duplicates as f64);
}

const LINK_AUDIT: [&str; 3] = [
    "gear_link_audit_checked_total",
    "gear_link_audit_gaps_total",
    "gear_link_audit_duplicates_total",
];

pub(crate) fn links(
    all: &mut Families,
    app: &[Label<'_>],
    process: &str,
    figures: &BTreeMap<Peer, LinkFigures>,
) {
    for (peer, figures) in figures {
        let peer = match peer {
            Peer::Node(_) => "node".to_owned(),
            Peer::AppMaster(..) => "app_master".to_owned(),
            Peer::Executor(_, executor) => format!("executor_{}", executor.0),
            Peer::Client(_) => "client".to_owned(),
        };
        let labels: Vec<Label<'_>> =
            app.iter().copied().chain([("process", process), ("peer", peer.as_str())]).collect();
        let mut count = |name, help, value: u64| all.counter(name, help, &labels, value as f64);
        let help = "How often a link was connected again";
        count("gear_link_reconnects_total", help, figures.reconnects);
        count("gear_link_bytes_in_total", "Bytes that were received over a link", figures.bytes_in);
        let help = "Bytes that were sent over a link";
        count("gear_link_bytes_out_total", help, figures.bytes_out);
        audit(all, LINK_AUDIT, &labels, figures.audit);
    }
}
