//! All to all: each executor has a source and a sink, and each source sends to all sinks in turn.

use gear_core::api::Ref;
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dsl::App;
use gear_core::id::Epoch;
use gear_core::protocol::message::Pending;

use super::{EPOCHS, MEASURED, Printed, rate, records, run_job};
use crate::latency::nanos;
use crate::threads::{Hundred, expected, number};

/// What is in front of the number of executors in the name of the job.
pub(super) const JOB: &str = "mesh-";

/// The job with this many tasks of each processor, which has to be a power of two.
pub(super) fn describe(app: &mut App, tasks: u32) {
    let each = records() / u64::from(tasks);
    assert!(tasks.is_power_of_two() && each.is_multiple_of(tasks.into()), "the parts are equal");
    app.source("records", Hundred::new(each).partitions(tasks))
        .set_parallelism(tasks)
        .partition_by("in-turn", |record, tasks| number(record) as usize & (tasks - 1))
        .set_parallelism(tasks)
        .sink("span", Span);
}

/// M records/s of all executors together, from the first record at a sink to the last one.
pub(super) fn measure(transport: &str, executors: u32) -> f64 {
    let Printed { values, used, .. } =
        run_job(&format!("{JOB}{executors}"), transport, EPOCHS, executors);
    assert_eq!(values.len(), 2 * executors as usize, "each sink has all its records");
    let first = values.iter().copied().fold(f64::INFINITY, f64::min);
    let last = values.iter().copied().fold(0.0, f64::max);
    // They share two cores.
    rate(last - first, &[used.iter().sum::<f64>() / 2.0])
}

/// A sink that checks its records, and prints the seconds at which its first and last one came.
struct Span;

impl SinkConnector for Span {
    type Sink = SpanSink;

    fn sink(&self, task: &SinkTask) -> SpanSink {
        let tasks = u64::from(task.parallelism);
        let of_each = records() / tasks / tasks;
        // Each source sends the numbers `index`, `index + tasks`, and so on.
        let sum = tasks * (tasks * expected(of_each) + u64::from(task.index) * of_each);
        SpanSink { all: of_each * tasks, records: 0, missing: sum, first: 0 }
    }

    fn transactional(&self) -> bool {
        true
    }
}

struct SpanSink {
    all: u64,
    records: u64,
    /// The sum of the numbers that have not come yet.
    missing: u64,
    first: u64,
}

impl Sink for SpanSink {
    type In = Ref<[u8]>;

    fn open(&mut self, _: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    #[inline(always)]
    fn write(&mut self, _: Meta, view: &[u8], _: &mut SinkContext<'_>) -> Result<(), String> {
        if self.records == 0 {
            self.first = nanos();
        }
        self.records += 1;
        self.missing = self.missing.wrapping_sub(number(view));
        if self.records == self.all {
            println!("{MEASURED}{} {}", self.first as f64 / 1e9, nanos() as f64 / 1e9);
        }
        Ok(())
    }

    fn prepare(
        &mut self,
        _: Epoch,
        last: bool,
        _: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        if last && (self.records, self.missing) != (self.all, 0) {
            return Err("records were lost or repeated".into());
        }
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }
}
