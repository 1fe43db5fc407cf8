//! The metrics of a task.

use alloc::string::String;
use alloc::vec::Vec;

use super::{RunState, Task};
use crate::api::ConnectorFigure;
use crate::api::sink::IoQueue;
use crate::api::source::IDLE;
use crate::common::fault::Faults;
use crate::dataplane::flow::chain::push::{Guard, guarded};
use crate::dataplane::flow::outputs::dead_letters::DeadLetters;
use crate::effect::Effect;
use crate::protocol::metrics::Figures;
use crate::protocol::tail::TailRecord;
use crate::request::{Level, Notice};
use crate::time::{Duration, Time};

/// Most metrics of its connector that a task reports: enough for the partitions of a topic, and few
/// enough for a report.
const CONNECTOR_METRICS_MAX: usize = 1_000;

impl<F: Faults> Task<F> {
    /// Shows the notices of its connector to the user.
    pub(super) fn show_notices(&mut self, fx: &mut Vec<Effect>) {
        while let Some(said) = self.logic.notice() {
            let text = [self.info.uid.as_str(), ": ", &said].concat();
            fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
        }
    }

    /// The metrics of its connector, behind those of the partitions' event time.
    pub fn connector_figures(&mut self) -> Vec<ConnectorFigure> {
        let mut figures = self.logic.clock_figures();
        if self.logic.outputs().is_loaded() || self.follows() {
            figures.push(ConnectorFigure { name: IDLE.into(), of: String::new(), value: 1 });
        }
        figures.extend(self.lsm_metrics());
        figures.extend(self.logic.figures());
        figures.truncate(CONNECTOR_METRICS_MAX);
        figures
    }

    /// The time that it has spent in its time slices; none if its driver has no clock.
    pub(crate) fn busy_time(&self) -> Option<Duration> {
        self.steps.map(|steps| steps.busy)
    }

    /// How long a source has waited for input.
    pub(crate) fn starved_time(&self, now: Time) -> Duration {
        self.starved.total_until(now)
    }

    /// The times of an operator's service, as metrics.
    pub(crate) fn service_figures(&self, now: Time) -> impl Iterator<Item = ConnectorFigure> {
        self.logic.service_times(now).into_iter().flatten().map(|(name, time)| ConnectorFigure {
            name: name.into(),
            of: String::new(),
            value: time.as_micros() as u64,
        })
    }

    /// Bytes of state, of the batches that wait at the inputs, and of the outputs' buffers.
    pub fn allocated(&mut self) -> usize {
        self.logic.state_bytes()
            + self.table_bytes()
            + self.snapshots.allocated()
            + self.large.allocated()
            + self.gate.queued.bytes
            + self.logic.outputs().allocated()
            + self.io.bytes_outstanding()
            + self.logic.waiting().allocated
    }

    /// The queue of its I/O, if it is a sink.
    pub(crate) fn sink_io(&mut self) -> Option<&mut IoQueue> {
        self.is_sink.then_some(&mut self.io)
    }

    /// The last records of a sink; none if the job's `Debug` panics.
    pub(crate) fn tail(&self, guard: &mut dyn Guard) -> Vec<TailRecord> {
        guarded(guard, || self.logic.tail(self.id().index)).unwrap_or_default()
    }

    /// The dead letters of the task since it started, by operator.
    pub fn dead_letters(&mut self) -> &[DeadLetters] {
        self.logic.outputs().dead_letters()
    }

    /// The counts of the task.
    pub fn figures(&mut self) -> Figures {
        let (records_read, bytes_read) = self.logic.read();
        let (epoch, snapshot, snapshot_bytes) = self.snapshots.last_report();
        let waiting = self.logic.waiting();
        Figures {
            records_in: if self.is_source { records_read } else { self.gate.records_in },
            records_this_run: records_read.saturating_sub(self.records_before),
            bytes_in: if self.is_source { bytes_read } else { self.gate.bytes_in },
            records_out: self.logic.outputs().sent(),
            bytes_out: self.logic.outputs().sent_bytes(),
            queue_bytes: self.gate.queued.bytes as u64,
            credit_bytes: self.logic.outputs().least_credit(),
            blocked: self.blocked.total_until(self.now),
            epoch,
            snapshot,
            snapshot_bytes,
            quarantined: self.snapshots.quarantined(),
            late: self.logic.late(),
            latency: self.latency,
            state_bytes: (self.logic.state_bytes() + self.table_bytes()) as u64,
            output_bytes: waiting.bytes,
            output_age: waiting.since.map_or(Duration::ZERO, |since| self.now.since(since)),
            clock: self.logic.outputs().clock(),
            ended: matches!(self.phase, RunState::Ended),
            is_source: self.is_source,
        }
    }
}
