//! The direct simulator of a whole cluster: machines with disks and clocks, a network between them,
//! the processes on them, and the faults of all these.
//!
//! It drives the same processes as production, as [`gear_core::cluster::host::process::Process`]es,
//! and knows nothing about the content of their messages.

pub(crate) mod autoscaling;
mod brokers;
mod changes;
mod client;
mod clock;
mod conn;
pub(crate) mod defect;
mod disk;
mod disk_requests;
mod fault;
mod growth;
mod heirs;
mod hosted;
mod jobs;
mod kit;
pub(crate) mod memory;
mod nemesis;
mod network;
mod numbers;
mod operator;
mod overload;
mod pauses;
mod phases;
mod real;
mod remote;
mod retention;
mod services;
mod setup;
pub(crate) mod simulation;
mod source_state;
mod staged_damage;
mod subject;
mod swarm;
mod tables;
#[cfg(test)]
mod tests;
mod threads;
mod trace;
mod versions;
mod world;

pub(crate) use brokers::Brokers;
pub use client::Client;
pub(crate) use fault::{Doom, Planned};
pub use fault::{FaultKind, Faults};
pub use jobs::{Jobs, program, spec};
pub(crate) use kit::{KIT_NAME, run_kit};
pub(crate) use overload::{OVERLOAD_NAME, run_overload};
pub(crate) use pauses::Reads;
pub(crate) use real::Real;
pub(crate) use services::{AppServices, Paced};
pub(crate) use setup::{CHANGES_PATIENCE, LONG_OUTAGE, Rates, or_none};
pub use setup::{Setup, Slow, Wanted};
pub(crate) use simulation::ACKNOWLEDGER_LOST;
pub use subject::{Answer, Output, Work};
pub(crate) use subject::{
    AppLook, Assembly, Channels, ChildStart, ClientStart, ExecutorLook, KnownApp, KnownCluster,
    Look, NodeLook, NodeStart, Subject, TaskLook,
};
pub use swarm::Swarm;
pub(crate) use tables::{TABLES_NAME, run_tables};
pub(crate) use versions::Replaces;

use std::rc::Rc;

use crate::random::Part;
use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::trace::Trace;
use simulation::Ending;
use world::{Queue, World};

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
    let queue = Queue::new(assembly, setup.machines.len());
    World::new(Rc::new(setup.clone()), work, work, queue, trace).run(ending)
}

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "cluster";

/// Runs a seed.
pub(crate) fn run(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw(seed).with_pauses();
    let setup = Setup::draw(seed, swarm.slots(), wanted);
    run_setup::<Seeded>(NAME, &setup, &swarm, wanted, options)
}

/// The scenario of a cluster whose apps read and write topics of Kafka.
pub(crate) const TOPICS_NAME: &str = "kafka";

/// Runs a seed of a job from Kafka to Kafka.
pub(crate) fn run_topics(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_topics::<Seeded>(seed);
    let setup = Setup::draw_with_brokers(seed, swarm.slots(), wanted);
    run_setup::<Seeded>(TOPICS_NAME, &setup, &swarm, wanted, options)
}

/// The scenario of a cluster whose apps write to an HDFS.
pub(crate) const FOLDERS_NAME: &str = "hdfs";

/// Runs a seed of a job that writes to an HDFS.
pub(crate) fn run_folders(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_folders::<Seeded>(seed);
    let setup = Setup::draw_with_hdfs(seed, swarm.slots(), wanted);
    run_setup::<Seeded>(FOLDERS_NAME, &setup, &swarm, wanted, options)
}

/// The scenario of a cluster whose apps an operator changes while they run.
pub(crate) const UPDATES_NAME: &str = "updates";
/// The scenario in which an operator replaces parts of apps.
pub(crate) const PARTS_NAME: &str = "parts";

/// Runs a seed of a job that is updated, scaled and rolled back.
pub(crate) fn run_updates(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_changes(seed).with_pauses();
    let setup = Setup::draw_with_changes(seed, swarm.slots(), wanted);
    run_setup::<Seeded>(UPDATES_NAME, &setup, &swarm, wanted, options)
}

/// Runs a seed in which an operator replaces a part of each app, and the rest runs on.
pub(crate) fn run_parts(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_parts(seed).with_pauses();
    let setup = Setup::draw_with_changes(seed, swarm.slots(), wanted);
    run_setup::<Seeded>(PARTS_NAME, &setup, &swarm, wanted, options)
}

/// The scenario in which an operator changes apps in all ways, one after the other.
pub(crate) const CHANGES_NAME: &str = "changes";

/// Runs a seed in which apps get other numbers of tasks while they run, and new versions that
/// replace any part of them. Some of the apps use Kafka, and some an HDFS.
pub(crate) fn run_changes(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let (swarm, services) = match Part::ChangedServices.random(seed).below(5) {
        0 => (Swarm::draw_from_kafka::<Seeded>(seed, false), FaultKind::BROKERS),
        1 => (Swarm::draw_folders::<Seeded>(seed), FaultKind::HDFS),
        _ => (Swarm::draw(seed).with_pauses(), [].as_slice()),
    };
    let swarm = swarm.changing(Replaces::Any);
    let setup = Setup::draw_with_all_changes(seed, swarm.slots(), services, wanted);
    run_setup::<Seeded>(CHANGES_NAME, &setup, &swarm, wanted, options)
}

/// Runs a given setup and workload.
pub(crate) fn run_setup<F: gear_core::cluster::host::Faults>(
    scenario: &'static str,
    setup: &Setup,
    swarm: &Swarm,
    wanted: &Wanted,
    options: &Options,
) -> Report {
    let real = Real::<F>::new(swarm).with_probe_ports(true);
    let real = real.with_watchdogs(swarm.is_timed());
    let run = || simulate(setup, &real, swarm, options);
    let mut report = choosing(setup.seed, run);
    report.scenario = scenario;
    report.about = format!("{}; {}", setup.describe(), swarm.describe());
    report.changes = wanted.arguments();
    report
}
