//! The scenarios, by name.

use gear_core::time::Duration;

use crate::cluster::{self, FaultKind, Faults, Planned, Replaces, Setup, Swarm, Wanted};
use crate::direct;
use crate::large;
use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::Seeded;
use crate::turmoil;

/// A kind of run. The seed decides everything else about it.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// A description in one line.
    pub about: &'static str,
    /// Runs a seed.
    pub run: fn(u64, &Wanted, &Options) -> Report,
    /// True if faults and machines can be removed from it.
    pub shrinks: bool,
}

/// All scenarios. If this were a constant, each program that uses it would compile the engine
/// again, for the functions in it. A static is compiled even if nothing uses it, so the unit tests
/// get an empty one, which saves minutes. Tests that need a scenario or a [`Swarm`] are in the
/// package `sim`.
pub static SCENARIOS: &[Scenario] = if cfg!(test) { &[] } else { ALL };

const ALL: &[Scenario] = &[
    Scenario {
        name: direct::NAME,
        about: "one process: an app master and its executors",
        run: |seed, _, options| direct::run(seed, options),
        shrinks: false,
    },
    Scenario {
        name: direct::TOPICS_NAME,
        about: "one process with a job from Kafka to Kafka, whose parallelism changes at restarts",
        run: |seed, _, options| direct::run_topics(seed, options),
        shrinks: false,
    },
    Scenario {
        name: direct::LOGS_NAME,
        about: "one process that follows logs while they are rotated",
        run: |seed, _, options| direct::run_logs(seed, options),
        shrinks: false,
    },
    Scenario {
        name: direct::BACKFILL_NAME,
        about: "one process that reads history in the order of its time, with little memory",
        run: |seed, _, options| direct::run_backfill(seed, options),
        shrinks: false,
    },
    Scenario {
        name: direct::DISORDER_NAME,
        about: "one process whose operators get their input in any order, and often late",
        run: |seed, _, options| direct::run_disorder(seed, options),
        shrinks: false,
    },
    Scenario {
        name: large::NAME,
        about: "one process whose tasks have memory for only a few keys of their state",
        run: |seed, _, options| large::run(seed, options),
        shrinks: false,
    },
    Scenario {
        name: large::CLUSTER_NAME,
        about: "the cluster with such tasks, which are also updated and scaled",
        run: large::run_cluster,
        shrinks: true,
    },
    Scenario {
        name: cluster::NAME,
        about: "masters, workers and apps on machines, with all kinds of faults",
        run: cluster::run,
        shrinks: true,
    },
    Scenario {
        name: cluster::TOPICS_NAME,
        about: "the cluster with a job from Kafka to Kafka, and faults of brokers",
        run: cluster::run_topics,
        shrinks: true,
    },
    Scenario {
        name: cluster::FOLDERS_NAME,
        about: "the cluster with a job that writes to an HDFS, and faults of HDFS",
        run: cluster::run_folders,
        shrinks: true,
    },
    Scenario {
        name: cluster::UPDATES_NAME,
        about: "the cluster with jobs that are updated, scaled and rolled back while they run",
        run: cluster::run_updates,
        shrinks: true,
    },
    Scenario {
        name: cluster::PARTS_NAME,
        about: "as `updates`, but new code replaces a part of a job while the rest runs on",
        run: cluster::run_parts,
        shrinks: true,
    },
    Scenario {
        name: cluster::CHANGES_NAME,
        about: "as `updates`, but any part is replaced or scaled, also of jobs with Kafka or HDFS",
        run: cluster::run_changes,
        shrinks: true,
    },
    Scenario {
        name: cluster::OVERLOAD_NAME,
        about: "the cluster with a job whose functions are too slow for its input",
        run: cluster::run_overload,
        shrinks: true,
    },
    Scenario {
        name: cluster::autoscaling::NAME,
        about: "the cluster with a job that has a range of executors, and a load that changes",
        run: cluster::autoscaling::run,
        shrinks: false,
    },
    Scenario {
        name: cluster::memory::NAME,
        about: "the cluster with a hard memory budget, and ten times as much state that expires",
        run: cluster::memory::run,
        shrinks: false,
    },
    Scenario {
        name: crate::founding::NAME,
        about: "nodes found a cluster while power fails and data folders are lost",
        run: |seed, _, options| crate::founding::run(seed, options),
        shrinks: false,
    },
    Scenario {
        name: cluster::TABLES_NAME,
        about: "the cluster with a job whose operators read a table, and which is scaled",
        run: cluster::run_tables,
        shrinks: true,
    },
    Scenario {
        name: cluster::KIT_NAME,
        about: "the cluster with connectors of the kit and an object store, updated and scaled",
        run: cluster::run_kit,
        shrinks: true,
    },
    Scenario {
        name: turmoil::NAME,
        about: "the cluster in the event loop of production, over simulated sockets",
        run: turmoil::run,
        shrinks: true,
    },
    Scenario {
        name: "leader-lost",
        about: "the leader is lost again and again, and the app does not notice",
        run: |seed, wanted, options| scripted("leader-lost", seed, wanted, options, leader_lost),
        shrinks: true,
    },
    Scenario {
        name: "executor-lost",
        about: "an executor is lost, and another one while the tasks roll back",
        run: |seed, wanted, options| {
            scripted("executor-lost", seed, wanted, options, executor_lost)
        },
        shrinks: true,
    },
    Scenario {
        name: "retry-budget",
        about: "executors are lost for minutes, and the app is never given up",
        run: retry_budget,
        shrinks: true,
    },
    Scenario {
        name: "idle-source",
        about: "a source has nothing to read for a long time, and epochs still commit",
        run: idle_source,
        shrinks: true,
    },
    Scenario {
        name: "masters-down",
        about: "all masters are down for a long time, and epochs still commit",
        run: masters_down,
        shrinks: true,
    },
    Scenario {
        name: CUT_OFF,
        about: "an app master is cut off with an executor, and both sides roll tasks back",
        run: app_master_cut_off::<Seeded>,
        shrinks: true,
    },
    Scenario {
        name: cluster::defect::NAME,
        about: "a machine lacks the store, the ports of jobs or large packets, and work moves away",
        run: cluster::defect::run::<Seeded>,
        shrinks: false,
    },
    Scenario {
        name: SCALED,
        about: "apps get another parallelism while they run, and lose processes meanwhile",
        run: scaled,
        shrinks: true,
    },
    Scenario {
        name: SAVEPOINTS,
        about: "apps start from savepoints of others, beside them or after their end",
        run: from_savepoints,
        shrinks: true,
    },
    Scenario {
        name: TOPICS_INHERITED,
        about: "apps that write to Kafka are killed, and others go on from their last epoch",
        run: topics_inherited,
        shrinks: true,
    },
    Scenario {
        name: TOPICS_GROW,
        about: "topics get more partitions while executors are lost, and each record arrives once",
        run: topics_grow,
        shrinks: true,
    },
    Scenario {
        name: DAG_VERSION,
        about: "each leader is lost right after it has acknowledged an app, and the app runs",
        run: dag_version_after_leader_loss::<Seeded>,
        shrinks: true,
    },
    Scenario {
        name: MANY_UPDATES,
        about: "an app is updated again and again, and loses its leader and app master each time",
        run: many_updates,
        shrinks: true,
    },
];

/// The scenario with this name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Scenario> {
    SCENARIOS.iter().find(|scenario| scenario.name == name)
}

/// Runs a seed of the scenario with this name, with all the faults that the seed draws.
///
/// # Panics
/// If no scenario has this name.
#[must_use]
pub fn run(name: &str, seed: u64, options: &Options) -> Report {
    let scenario = find(name).unwrap_or_else(|| panic!("there is no scenario `{name}`"));
    (scenario.run)(seed, &Wanted::default(), options)
}

/// A cluster of three masters and three workers, with only the faults of a script.
fn scripted(
    name: &'static str,
    seed: u64,
    wanted: &Wanted,
    options: &Options,
    script: fn(&mut Setup, &mut Random),
) -> Report {
    let swarm = Swarm::draw(seed).undisturbed(None);
    scripted_with::<Seeded>(name, seed, swarm, wanted, options, script)
}

/// A script lasts longer than other runs. More epochs than these would cost most of its time, and
/// show little.
const EPOCHS_MAX: u32 = 250;

/// The same for a given workload, with or without a bug in the engine.
fn scripted_with<F: gear_core::cluster::host::Faults>(
    name: &'static str,
    seed: u64,
    mut swarm: Swarm,
    wanted: &Wanted,
    options: &Options,
    script: fn(&mut Setup, &mut Random),
) -> Report {
    let faults = Faults::only(&[FaultKind::Chop, FaultKind::StoreStragglers]);
    let plain = Wanted {
        masters: wanted.masters.or(Some(3)),
        workers: wanted.workers.or(Some(3)),
        faults: Some(faults),
        ..wanted.clone()
    };
    let mut setup = Setup::draw(seed, swarm.slots(), &plain);
    script(&mut setup, &mut Part::Script.random(seed));
    let numbered = setup.planned.iter().enumerate();
    let left = numbered.filter(|(index, _)| !wanted.without.contains(index));
    setup.planned = left.map(|(_, planned)| *planned).collect();
    swarm = swarm.at_intervals_from(setup.safety / EPOCHS_MAX);
    cluster::run_setup::<F>(name, &setup, &swarm, wanted, options)
}

/// A fault that begins at `at` and lasts for `lasts`, both in milliseconds.
fn planned(kind: FaultKind, at: u64, lasts: u64, random: &mut Random) -> Planned {
    let (at, lasts) = (Duration::from_millis(at), Duration::from_millis(lasts));
    Planned { at, kind, lasts, salt: random.next() }
}

fn leader_lost(setup: &mut Setup, random: &mut Random) {
    setup.safety = Duration::from_secs(20);
    let mut at = 300;
    while at < 18_000 {
        let lasts = random.between(100, 3_000);
        setup.planned.push(planned(FaultKind::KillLeader, at, lasts, random));
        at += random.between(1_000, 6_000);
    }
}

fn executor_lost(setup: &mut Setup, random: &mut Random) {
    setup.safety = Duration::from_secs(12);
    setup.rates.ambush_executor = 1_000;
    for _ in 0..3 {
        let at = random.between(1_000, 10_000);
        setup.planned.push(planned(FaultKind::KillExecutor, at, 0, random));
    }
    setup.planned.sort_by_key(|planned| planned.at);
}

/// The longest partition of the scenario [`retry_budget`] has at least this many rows. Then there
/// is a new one every 18 seconds, in which at most five executors are lost.
const STEADY_ROWS: usize = 20;

/// Executors are lost for minutes, while the input grows: only new records give the budget back.
fn retry_budget(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let is_steady =
        |swarm: &Swarm| swarm.interval().is_some() && swarm.longest_partition() >= STEADY_ROWS;
    let mut workloads = (0..).map(|shift| Swarm::draw(seed.wrapping_add(shift)).undisturbed(None));
    let swarm = workloads.find(is_steady).expect("some seed has enough input");
    scripted_with::<Seeded>("retry-budget", seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(240);
        let mut at = 1_000;
        while at < 235_000 {
            setup.planned.push(planned(FaultKind::KillExecutor, at, 0, random));
            at += random.between(4_000, 10_000);
        }
    })
}

/// A source without input. Enough epochs must still commit.
fn idle_source(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let report = scripted("idle-source", seed, wanted, options, |setup, _| {
        setup.safety = Duration::from_secs(30);
        setup.feeds = false;
    });
    enough_epochs(report, Duration::from_secs(15), seed)
}

fn masters_down(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let report = scripted("masters-down", seed, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(30);
        setup.planned.push(planned(FaultKind::KillMasters, 4_000, 20_000, random));
    });
    let name = "an epoch committed while all masters were down";
    let committed = report.rare.get(name).copied().unwrap_or(0);
    let mut report = enough_epochs(report, Duration::from_secs(15), seed);
    if committed == 0 && Swarm::draw(seed).interval().is_some() && report.violations.is_empty() {
        report.violations.push("no epoch committed while all masters were down".into());
    }
    report
}

/// The name of the scenario [`app_master_cut_off`].
const CUT_OFF: &str = "app-master-cut-off";

/// Again and again, an app master is cut off together with an executor of its app. It rolls tasks
/// back there, while its successor takes the same tasks over in their present state.
#[must_use]
pub(crate) fn app_master_cut_off<F: gear_core::cluster::host::Faults>(
    seed: u64,
    wanted: &Wanted,
    options: &Options,
) -> Report {
    let swarm = Swarm::draw(seed).undisturbed(None);
    scripted_with::<F>(CUT_OFF, seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(30);
        let mut at = random.between(500, 3_000);
        while at < 28_000 {
            // The replacement of a killed executor has no tasks yet.
            if random.permille(700) {
                setup.planned.push(planned(FaultKind::KillExecutor, at, 0, random));
                at += random.between(500, 2_500);
            }
            let lasts = random.between(500, 6_000);
            setup.planned.push(planned(FaultKind::CutOffAppMaster, at, lasts, random));
            at += lasts + random.between(500, 3_000);
        }
    })
}

/// The name of the scenario [`scaled`].
const SCALED: &str = "scaled";

/// Again and again, an operator changes the number of tasks of a running app. Soon after some of
/// these commands, a process of an app is lost, or is cut off from its app master.
fn scaled(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw(seed).with_pauses().undisturbed(None);
    scripted_with::<Seeded>(SCALED, seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(20);
        setup.rates.ambush_app_master = random.pick(&[0, 50, 200]);
        setup.rates.ambush_update = 500;
        let mut at = random.between(500, 2_000);
        while at < 18_000 {
            setup.planned.push(planned(FaultKind::ScaleTasks, at, 0, random));
            if random.permille(400) {
                let kinds =
                    [FaultKind::KillAppMaster, FaultKind::KillExecutor, FaultKind::CutOffAppMaster];
                let (kind, lasts) = (random.pick(&kinds), random.between(500, 4_000));
                let soon = at + random.between(1, 600);
                setup.planned.push(planned(kind, soon, lasts, random));
            }
            at += random.between(700, 3_000);
        }
        setup.planned.sort_by_key(|planned| planned.at);
    })
}

/// The name of the scenario [`from_savepoints`].
const SAVEPOINTS: &str = "savepoints";

/// Again and again, an operator takes a savepoint of an app, and sometimes submits the same job
/// from there. Soon after some of these commands, a process of an app is lost. If the user has
/// stopped the app, another one resumes from its last epoch, in the same place.
fn from_savepoints(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_heirs::<Seeded>(seed);
    scripted_with::<Seeded>(SAVEPOINTS, seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(13);
        // Before that, the app has not started or has no epoch.
        let mut at = random.between(2_500, 4_500);
        while at < 12_000 {
            setup.planned.push(planned(FaultKind::Savepoint, at, 0, random));
            if random.permille(400) {
                let kind = random.pick(&[FaultKind::KillAppMaster, FaultKind::KillExecutor]);
                let soon = at + random.between(1, 1_000);
                setup.planned.push(planned(kind, soon, 0, random));
            }
            at += random.between(1_000, 3_000);
        }
        setup.planned.sort_by_key(|planned| planned.at);
    })
}

/// The name of the scenario [`topics_inherited`].
const TOPICS_INHERITED: &str = "topics-inherited";

/// A user kills an app that writes to Kafka, and an operator starts the same job from its last
/// epoch. The brokers are often away, so the app may have left output that is not in Kafka yet. The
/// new app has to write it, and must not write anything twice.
fn topics_inherited(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_killed::<Seeded>(seed);
    scripted_with::<Seeded>(TOPICS_INHERITED, seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(20);
        // No producer breaks: the model would also break the check of how far another app has
        // written, for which a real driver needs no producer.
        setup.rates.broker_refuses = random.pick(&[0, 20, 200]);
        setup.rates.broker_lost_replies = random.pick(&[0, 20, 200]);
        // Before that, the app has not started or has no epoch.
        let mut at = random.between(2_500, 4_500);
        while at < 19_000 {
            setup.planned.push(planned(FaultKind::Savepoint, at, 0, random));
            if random.permille(400) {
                let lasts = random.between(500, 3_000);
                let soon = at + random.between(1, 1_000);
                setup.planned.push(planned(FaultKind::BrokerOutage, soon, lasts, random));
            }
            if random.permille(300) {
                let kind = random.pick(&[FaultKind::KillAppMaster, FaultKind::KillExecutor]);
                let soon = at + random.between(1, 1_000);
                setup.planned.push(planned(kind, soon, 0, random));
            }
            at += random.between(1_000, 3_000);
        }
        setup.planned.sort_by_key(|planned| planned.at);
    })
}

/// The name of the scenario [`topics_grow`].
const TOPICS_GROW: &str = "topics-grow";

/// Executors are lost while topics get more partitions. The regions that roll back must read the
/// same partitions as before, because the others run on with theirs.
fn topics_grow(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw_growing::<Seeded>(seed);
    scripted_with::<Seeded>(TOPICS_GROW, seed, swarm, wanted, options, |setup, random| {
        setup.safety = Duration::from_secs(14);
        // Before that, the app has not started or has no epoch.
        let mut at = random.between(3_000, 5_000);
        while at < 13_000 {
            setup.planned.push(planned(FaultKind::KillExecutor, at, 0, random));
            at += random.between(1_000, 3_000);
        }
    })
}

/// The name of the scenario [`dag_version_after_leader_loss`].
const DAG_VERSION: &str = "dag-version-after-leader-loss";

/// How many apps are submitted, one after the other, each to another leader.
const SUBMISSIONS: u32 = 3;

/// Repeats a failure of Gearpump: a user's change was acknowledged, the leader was lost, and its
/// successor continued with the version before. Here, each leader that acknowledges a submission is
/// lost right after the client got the answer, and some leaders are cut off from the others before.
/// Every later leader must know exactly what was submitted, and every worker must launch it. Each
/// submission must count once, and the committed output must be right.
#[must_use]
pub(crate) fn dag_version_after_leader_loss<F: gear_core::cluster::host::Faults>(
    seed: u64,
    wanted: &Wanted,
    options: &Options,
) -> Report {
    let swarm = Swarm::draw(seed).undisturbed(Some(SUBMISSIONS));
    let mut report =
        scripted_with::<F>(DAG_VERSION, seed, swarm, wanted, options, |setup, random| {
            setup.safety = Duration::from_secs(20);
            setup.rates.strike_acknowledger = 1_000;
            setup.rates.resubmit = 300;
            let mut at = random.between(300, 1_500);
            while at < 10_000 {
                let lasts = random.between(200, 1_500);
                setup.planned.push(planned(FaultKind::Isolate, at, lasts, random));
                at += lasts + random.between(200, 1_500);
            }
        });
    if !report.rare.contains_key(cluster::ACKNOWLEDGER_LOST) && report.violations.is_empty() {
        report.violations.push("no leader was lost with what it had acknowledged".into());
    }
    report
}

/// The name of the scenario [`many_updates`].
const MANY_UPDATES: &str = "many-updates";

/// Repeats four failures of Gearpump's changes: the old graph ran again after a failover, sources
/// could not be replaced, an app failed after its fifth change, and a change that had failed was
/// not taken back. Here, seven versions replace any part of an app, and some cannot start. Each
/// leader that acknowledges one is lost at once, and an app master a little later.
fn many_updates(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let swarm = Swarm::draw(seed).undisturbed(Some(1)).changing(Replaces::Any);
    scripted_with::<Seeded>(MANY_UPDATES, seed, swarm, wanted, options, |setup, random| {
        setup.rates.strike_acknowledger = 1_000;
        setup.patience = cluster::CHANGES_PATIENCE;
        let mut at = 0;
        for _ in 0..7 {
            at += random.between(4_000, 6_000);
            setup.planned.push(planned(FaultKind::UpdateApp, at, 0, random));
            let later = at + random.between(500, 4_000);
            setup.planned.push(planned(FaultKind::KillAppMaster, later, 0, random));
        }
        setup.safety = Duration::from_millis(at + 4_000);
    })
}

/// Requires that enough epochs have committed within `span`.
fn enough_epochs(mut report: Report, span: Duration, seed: u64) -> Report {
    let Some(interval) = Swarm::draw(seed).interval() else { return report };
    // An epoch begins when the one before is complete, and a slow one takes several intervals.
    let least = span.as_millis() / interval.max(Duration::from_secs(1)).as_millis() / 2;
    if u128::from(report.epochs) < least && report.violations.is_empty() {
        let epochs = report.epochs;
        report.violations.push(format!("only {epochs} epochs committed, of at least {least}"));
    }
    report
}
