//! A job as the processes of a cluster run it.

use std::collections::BTreeSet;

use gear_core::api::Files;
use gear_core::app::{AppPlan, Guarantee, Placement, plan_job};
use gear_core::dataplane::checkpoint::Identity;
use gear_core::dataplane::executor::Program;
use gear_core::dataplane::task::{QuarantinePolicy, TaskOptions};
use gear_core::dsl::Job;
use gear_core::id::ProcessorId;
use gear_core::protocol::control::{AppSpec, LaunchOrder, Resources};
use gear_core::time::Duration;

use super::subject::Work;

/// What the processes of a cluster run.
pub trait Jobs: Work {
    /// The job, as the process with this number builds it. Each process has its own number.
    ///
    /// # Errors
    /// Why it cannot be built.
    fn job(&self, process: u64) -> Result<Job, String>;

    /// The job, as a process with this order builds it. Versions of an app can differ, and an app
    /// that continues another one may have another parallelism.
    ///
    /// # Errors
    /// Why this process cannot start.
    fn job_for(&self, process: u64, order: &LaunchOrder) -> Result<Job, String> {
        let _ = order;
        self.job(process)
    }

    /// The processors that follow the number of executors, if the app has a range.
    fn followers(&self) -> BTreeSet<ProcessorId> {
        BTreeSet::new()
    }

    /// Time between two epochs; none for no epoch but the last.
    fn epoch_interval(&self) -> Option<Duration>;

    /// The memory budget of each executor in bytes; 0 for no limit.
    fn memory(&self) -> usize {
        0
    }

    /// What the output can be after failures.
    fn guarantee(&self) -> Guarantee {
        Guarantee::ExactlyOnce
    }
}

/// The specification of an app with this many executors, as a client submits it.
#[must_use]
pub fn spec(name: &str, executors: u32) -> AppSpec {
    let one = Resources { slots: 1, memory: 1 << 20 };
    AppSpec {
        name: name.to_owned(),
        binary: name.as_bytes().to_vec(),
        executors,
        executor: one,
        app_master: one,
        strategy: "spread".into(),
        ..AppSpec::default()
    }
}

/// How an executor runs a job.
#[must_use]
pub fn program(job: Job) -> Program {
    let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
    Program { graph: job.graph, factories: job.factories, options }
}

/// How an executor runs a job with this guarantee.
#[must_use]
pub(super) fn program_with(job: Job, guarantee: Guarantee) -> Program {
    let mut program = program(job);
    program.options.align = guarantee == Guarantee::ExactlyOnce;
    if guarantee == Guarantee::AtMostOnce { program.at_most_once() } else { program }
}

/// How an app master runs a job.
///
/// # Errors
/// Why a source cannot be read.
pub(crate) fn app_plan(
    job: &Job,
    spec: &AppSpec,
    jobs: &dyn Jobs,
    files: &mut dyn Files,
) -> Result<AppPlan, String> {
    let identity = Identity { app: spec.name.clone(), digest: 1, arguments: String::new() };
    let placement = Placement::on_executors(&job.graph, spec.executors);
    let plan = plan_job(job, identity, 0, placement, files);
    let mut plan = plan.map_err(|error| error.to_string())?;
    plan.epoch_interval = jobs.epoch_interval();
    plan.guarantee = jobs.guarantee();
    // The checks compare the output, and say themselves if late records have changed it.
    (plan.keep_late, plan.keep_refused) = (true, true);
    Ok(plan)
}
