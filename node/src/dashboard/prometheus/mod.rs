//! The metrics of apps and their tasks for Prometheus, as a node and a job in one process serve
//! them.

pub(crate) mod apps;
mod families;
pub(crate) mod own;
pub(crate) mod tasks;

use std::time::SystemTime;

use gear_core::protocol::metrics::AppFigures;
use prometheus::{Encoder as _, TextEncoder};

pub(crate) use families::Families;
#[cfg(feature = "server")]
pub(crate) use families::Label;

/// The content type of the text format.
pub(crate) const CONTENT_TYPE: &str = prometheus::TEXT_FORMAT;
/// Maximum number of series in one answer. Further ones are left out and counted, so that a job
/// with very many tasks cannot overload the collector.
pub(crate) const SERIES_MAX: usize = 100_000;

/// The metrics of a job in one process, from the last report of its app master.
pub(crate) fn of_job(report: Option<&AppFigures>) -> Result<Vec<u8>, prometheus::Error> {
    let (mut all, now) = (Families::new(SERIES_MAX), SystemTime::now());
    if let Some(report) = report {
        apps::collect(&mut all, report, now);
        for figures in report.executors.values() {
            // Threads have no links, so nothing has the name of their process.
            tasks::collect(&mut all, report.app, "", figures, now);
        }
        for figures in report.executors.values() {
            own::collect(&mut all, report.app, figures);
        }
    }
    let mut text = Vec::new();
    TextEncoder::new().encode(&all.finish(), &mut text)?;
    Ok(text)
}
