//! The turmoil simulator: whole processes in the event loop of production, over simulated sockets.
//! Each machine has a disk of its own.
//!
//! This is the second simulator of a whole cluster. It is slower than the direct one, but only here
//! the event loop, its buffers and its tasks take part. Jobs, faults and rules are the same.

mod backend;
mod children;
mod drivers;
mod gate;
mod links;
mod machine;
mod process;
mod shared;
#[cfg(test)]
mod sockets_tests;
mod stage;
#[cfg(test)]
mod stage_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod toy;
mod transport;

use crate::cluster::simulation::{Ending, Run};
use crate::cluster::{Assembly, Real, Setup, Swarm, Wanted, Work};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::trace::Trace;
use stage::Stage;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "turmoil";

/// Runs a seed.
pub(crate) fn run(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw(seed);
    let setup = Setup::draw(seed, swarm.slots(), wanted);
    let run = || simulate(&setup, &Real::<Seeded>::new(&swarm), &swarm, options);
    let mut report = choosing(seed, run);
    report.scenario = NAME;
    report.about = format!("{}; {}", setup.describe(), swarm.describe());
    report.changes = wanted.arguments();
    report
}

/// Runs a cluster and judges its output.
#[must_use]
pub(crate) fn simulate(
    setup: &Setup,
    assembly: &dyn Assembly,
    work: &dyn Work,
    options: &Options,
) -> Report {
    simulate_until(Ending::Core, setup, assembly, work, options)
}

/// Runs a cluster with this ending, and judges its output.
pub(crate) fn simulate_until(
    ending: Ending,
    setup: &Setup,
    assembly: &dyn Assembly,
    work: &dyn Work,
    options: &Options,
) -> Report {
    let trace = Trace::new(options.keep, options.print);
    let mut stage = Stage::new(setup, assembly, work, trace);
    stage.run_phases(ending);
    let mut simulation = stage.simulation();
    let records = if simulation.is_wrong() { 0 } else { simulation.judge(work) };
    simulation.report(work, records)
}
