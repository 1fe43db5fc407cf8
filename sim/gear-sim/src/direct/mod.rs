//! The direct simulator: one app master and its executors in one process, driven by a seeded queue
//! of events. The process can crash between any two effects.

mod backfill;
mod config;
mod crashes;
mod disk;
mod growth;
mod guard;
mod logs;
mod process;
mod requests;
mod retention;
mod store;
pub(crate) mod trace;
mod world;

use std::borrow::Cow;
use std::collections::BTreeMap;

use gear_core::app::{Failure, NextRun, Outcome};
use gear_core::cluster::host::Faults;

use crate::oracle::arrivals;
use crate::oracle::result::Committed;
use crate::random::Part;
use crate::report::add_counts;
pub use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::trace::Trace;
use crate::workload::build::Judged;
use crate::workload::source::Entry;
use crate::workload::stamps::read_at;
use crate::workload::{folders, sink, sum, topics};
use backfill::Backfill;
pub use config::Config;
pub use disk::{Disk, Lost};
pub(crate) use guard::{Catch, catch, describe_panic};
pub(crate) use requests::{ASKED, answer};
pub use store::Store;
use world::World;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "embedded";

/// Runs a seed.
pub(crate) fn run(seed: u64, options: &Options) -> Report {
    run_config::<Seeded>(NAME, &Config::draw(seed).with_pauses().with_arrivals(), options)
}

/// The scenario of one process that reads and writes topics of Kafka.
pub(crate) const TOPICS_NAME: &str = "kafka-embedded";

/// Runs a seed of a job from Kafka to Kafka.
pub(crate) fn run_topics(seed: u64, options: &Options) -> Report {
    run_config::<Seeded>(TOPICS_NAME, &Config::draw_topics::<Seeded>(seed), options)
}

/// The scenario of one process that follows logs.
pub(crate) const LOGS_NAME: &str = "logs";

/// Runs a seed of a job that follows logs while they are rotated.
pub(crate) fn run_logs(seed: u64, options: &Options) -> Report {
    run_config::<Seeded>(LOGS_NAME, &Config::draw_logs::<Seeded>(seed), options)
}

/// The scenario of one process that reads history with little memory.
pub(crate) const BACKFILL_NAME: &str = "backfill";

/// Runs a seed of a job whose input is much larger than its memory budget.
pub(crate) fn run_backfill(seed: u64, options: &Options) -> Report {
    let (config, backfill) = Backfill::draw(seed);
    choosing(seed, || run_chosen::<Seeded>(BACKFILL_NAME, &config, Some(&backfill), options))
}

/// The scenario of one process whose operators get their input in any order.
pub(crate) const DISORDER_NAME: &str = "disorder";

/// Runs a seed of a job whose output must follow from the records that it has not reported as late.
pub(crate) fn run_disorder(seed: u64, options: &Options) -> Report {
    run_config::<Seeded>(DISORDER_NAME, &Config::draw_disorder(seed).with_pauses(), options)
}

fn run_config<F: Faults>(scenario: &'static str, config: &Config, options: &Options) -> Report {
    choosing(config.seed, || run_chosen::<F>(scenario, config, None, options))
}

fn run_chosen<F: Faults>(
    scenario: &'static str,
    config: &Config,
    backfill: Option<&Backfill>,
    options: &Options,
) -> Report {
    let seed = config.seed;
    let mut world: World<'_, F> =
        World::new(config, backfill, Trace::new(options.keep, options.print));
    let mut report = Report { seed, scenario, ..Report::default() };
    report.about = config.plan.describe();
    world.run();
    if world.violations.is_empty() {
        judge(config, &mut world, &mut report);
    }
    report.recoveries = world.processes().saturating_sub(1);
    report.epochs = world.commits.epochs();
    report.events = world.events;
    report.hash = world.trace.hash();
    report.trace = world.trace.take_text();
    report.simulated = world.now.since(gear_core::time::Time::ZERO);
    report.fired = std::mem::take(&mut world.fired);
    report.rare = std::mem::take(&mut world.rare);
    add_counts(&mut report.rare, world.commits.rare());
    report.crashes = std::mem::take(&mut world.crashes_at).pairs;
    report.violations.append(&mut world.violations);
    report
}

/// Compares the committed output with that of the model.
fn judge<F: Faults>(config: &Config, world: &mut World<'_, F>, report: &mut Report) {
    let mut random = Part::EmbeddedEnd.random(config.seed);
    let mut built = process::built(config, world.backfill, 0);
    let failures = ["page unread", "crash", "zombie", "disk refuses"];
    if !failures.iter().any(|what| world.fired.contains_key(what)) {
        // Without a failure, nothing comes again: a stop takes a last epoch.
        built.at_least_once = false;
        for judged in &mut built.sinks {
            if let Judged::Repeated { sink } = judged {
                *judged = Judged::Exact { sink: std::mem::take(sink) };
            }
        }
    }
    // A job that chose to fail has only a part of its output.
    let part = matches!(world.finished, Some(Outcome::Failed(_)));
    world.outlive();
    // Visible output must survive a loss of power.
    world.disk.lose_power(&mut random);
    let before = read(config, world, &mut report.violations);
    report.records = before.values().map(|rows| rows.len() as u64).sum();
    let aside = world.commits.quarantine_entries(&world.store).unwrap_or_else(|violation| {
        report.violations.push(violation);
        Vec::new()
    });
    let (late, aside): (Vec<_>, Vec<_>) = aside.into_iter().partition(|entry| entry.is_late());
    // The model runs the job of the first process. Later processes can have another version of it.
    let aside: Vec<_> = aside.into_iter().map(sum::in_first_version).collect();
    let sources = match &world.programs {
        Some(programs) => Cow::Owned(programs.written(&config.sources)),
        None => Cow::Borrowed(&config.sources),
    };
    let bytes = match config.logs {
        Some(_) => Some(folders::line as fn(&Entry) -> Vec<u8>),
        None => config.topics.map(|_| topics::value as fn(&Entry) -> Vec<u8>),
    };
    let committed = Committed {
        built: &built,
        sources: &sources,
        bytes,
        overtaken: world.brokers.as_ref().map(|brokers| &brokers.overtaken),
        found: &before,
        aside: &aside,
        late: &late,
        part,
    };
    if matches!(world.finished, Some(Outcome::Failed(Failure::LateInBoundedInput { .. }))) {
        // The results that were out lack the straggler.
        *world.rare.entry("a job has failed at a straggler").or_default() += 1;
    } else {
        report.violations.extend(committed.judge());
    }
    if world.commits.has_second_pass {
        *world.rare.entry("a job has taken a second pass").or_default() += 1;
    }
    let is_punctual = config.plan.punctual && !world.backfill.is_some_and(Backfill::may_keep_late);
    let reported = committed.reported();
    if reported.has_partly_late() {
        if is_punctual {
            report.violations.push("late: a result lacks a record, but no input was late".into());
        }
        *world.rare.entry("a record was late for some of its results").or_default() += 1;
    }
    if let Some(late) = reported.first() {
        if is_punctual {
            report.violations.push(format!("late: {late}, although no input was late"));
        }
        *world.rare.entry("a record was reported as late").or_default() += 1;
    }
    if config.watermarks.is_wall_clock() {
        let read_at = read_at(&before);
        let [first, last] = process::calendars(world.now);
        report.violations.extend(arrivals::judge(&config.sources, &read_at, first, last));
    }
    let ends = !part && config.logs.is_none() && !config.topics.is_some_and(|topics| topics.grows);
    if report.violations.is_empty() && ends && random.permille(250) {
        let next = world.next_run();
        if next != Ok(NextRun::Continue) {
            let text = format!("a finished job with the same input is started again: {next:?}");
            report.violations.push(text);
        }
        let outcome = world.run_again();
        if !matches!(outcome, Some(Outcome::AlreadyFinished { .. })) {
            let text = format!("a finished job was started again and ended with {outcome:?}");
            report.violations.push(text);
        }
        if read(config, world, &mut report.violations) != before {
            report.violations.push("a finished job changed its output when started again".into());
        }
    }
}

/// The committed rows of each sink.
fn read<F: Faults>(
    config: &Config,
    world: &World<'_, F>,
    violations: &mut Vec<String>,
) -> BTreeMap<String, Vec<Vec<u8>>> {
    if let (Some(brokers), Some(topics)) = (&world.brokers, &config.topics) {
        brokers.expire_all();
        let built = process::built(config, world.backfill, 0);
        let (found, wrong) = topics::found(topics, brokers.cluster(), &built, &config.sources);
        violations.extend(wrong);
        return found;
    }
    let mut sinks: BTreeMap<String, Vec<Vec<u8>>> = BTreeMap::new();
    for (path, bytes) in world.disk.below(sink::OUT) {
        let name: Vec<&str> = path[sink::OUT.len()..].split('-').collect();
        let rows = sinks.entry(name[..2].join("-")).or_default();
        match sink::rows_of(path, bytes) {
            Ok(more) => rows.extend(more),
            Err(error) => violations.push(format!("{path}: {error}")),
        }
    }
    sinks
}
