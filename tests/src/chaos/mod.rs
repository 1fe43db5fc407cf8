//! Chaos on real processes. Failures hit a cluster while it runs a job, and the job's output is
//! compared with the simulator's reference model.

mod changes;
mod endless;
mod held;
pub mod job;
pub mod large;
pub mod measure;
pub mod plan;
mod report;
pub mod updates;
mod watch;
mod world;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use gear_core::protocol::control::AppOutcome;

pub use endless::Endless;
pub use report::Report;
use world::World;

/// How long the job may take to end after the last failure, in addition to the time for its
/// remaining input.
const DRAIN_PATIENCE: Duration = Duration::from_secs(180);

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Chaos {
    /// The program that runs nodes.
    pub node: PathBuf,
    /// The job's binary.
    pub job: PathBuf,
    /// Everything depends on this seed, except for the exact moments.
    pub seed: u64,
    /// How long failures happen.
    pub lasts: Duration,
    /// The number of nodes, three of which are masters.
    pub nodes: usize,
    /// The number of the job's executors.
    pub executors: u32,
    /// Records a second from each of the job's two sources.
    pub rate: u64,
}

impl Chaos {
    /// The default settings.
    #[must_use]
    pub fn new(node: &Path, job: &Path, seed: u64, lasts: Duration) -> Self {
        let (node, job) = (node.to_owned(), job.to_owned());
        Self { node, job, seed, lasts, nodes: 5, executors: 3, rate: 500 }
    }

    /// Runs the job and the failures, prints the progress, and returns the result.
    ///
    /// # Panics
    /// If the cluster does not start or does not accept requests.
    #[must_use]
    pub fn run(&self) -> Report {
        let began = Instant::now();
        let mut world = World::start(self);
        println!(
            "chaos: seed {}, {} nodes, {} s of faults, in {}",
            self.seed,
            self.nodes,
            self.lasts.as_secs(),
            world.folder().display()
        );
        for step in plan::plan(self.seed, self.lasts) {
            world.wait(step.after);
            world.apply(&step);
        }
        world.heal();
        let mut report = world.report();
        let options = world.give_end();
        let outcome = world.drain(self.lasts + DRAIN_PATIENCE);
        report.took = began.elapsed();
        report.seed = self.seed;
        match outcome {
            Some(AppOutcome::Finished) => {
                report.difference = job::compare(&job::expected(&options), Path::new(&options.out));
            }
            Some(other) => report.failures.push(format!("the job did not finish: {other:?}")),
            None => report.failures.push("the job did not end after the last failure".into()),
        }
        if report.is_good() {
            world.discard();
        } else {
            report.kept = Some(world.folder());
        }
        report
    }
}
