//! Runs a user's own job on a simulated cluster, in an ordinary test.
//!
//! ```ignore
//! #[test]
//! fn survives_anything() {
//!     gear_sim::Cluster::new(my_job)
//!         .file("in/words.txt", "to be or not to be")
//!         .check(gear_sim::Seeds::first(1_000));
//! }
//! ```
//!
//! [`Cluster::changes_to`] replaces the job by another version while it runs.
//!
//! [`Cluster::turmoil`] runs the same job in the event loop of production, over simulated sockets.
//! A seed then takes about a hundred times as long.

#[cfg(test)]
mod at_most_once;
mod drivers;
mod expect;
mod failure;
mod input;
mod seeds;
mod stand_ins;
#[cfg(test)]
mod tests;
mod work;

use std::cell::Cell;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use gear_connectors::model::ModelDisk;
use gear_connectors::stand_ins::{SimulatedClock, StandIns};
use gear_core::app::Guarantee;
use gear_core::dsl::App;
use gear_core::time::Duration;

use crate::cluster::simulation::Ending;
use crate::cluster::{self, FaultKind, Faults, Jobs, Real, Setup, Wanted, or_none};
use crate::direct::ASKED;
use crate::report::{Ensemble, Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::sweep::{Limits, sweep};
use crate::turmoil;
use crate::workload::CALENDAR;
use drivers::ServerModel;
use expect::Expect;
pub(crate) use expect::lines;
pub use expect::{Difference, Lines, compare, modelled};
pub use seeds::{Replay, Seeds};
use stand_ins::OutputJudge;
use work::{Judged, UserWork, Verdict};

/// The name of a user's job in the simulator.
const NAME: &str = "job";
/// For how long faults happen, from the start of the tasks: about as long as the input lasts.
const SAFETY: Duration = Duration::from_secs(1);
/// The longest time that an executor's time slice takes. It is long, so that the job still reads
/// its input while faults happen.
const TURN: Duration = Duration::from_millis(10);
/// The most runs for shrinking a failure.
const SHRINK_RUNS: u32 = 60;

type Describe<'a, O> = Box<dyn Fn(&mut App<O>) -> Result<(), String> + Sync + 'a>;

fn described<'a, O, E: Display>(
    job: impl Fn(&mut App<O>) -> Result<(), E> + Sync + 'a,
) -> Describe<'a, O> {
    Box::new(move |app| job(app).map_err(|error| error.to_string()))
}

/// A simulated cluster for a job.
pub struct Cluster<'a, O = ()> {
    describe: Describe<'a, O>,
    /// The version that replaces the job while it runs, if there is one.
    next: Option<Describe<'a, O>>,
    options: O,
    masters: usize,
    workers: usize,
    executors: u32,
    parallelism: u32,
    epoch_interval: Duration,
    guarantee: Guarantee,
    faults: Faults,
    files: ModelDisk,
    servers: Vec<Box<dyn ServerModel + 'a>>,
    stand_ins: StandIns,
    expect: Expect<'a>,
    judges: Vec<OutputJudge<'a>>,
    allows_bad_records: bool,
    trace: Option<PathBuf>,
    turmoil: bool,
    /// The most runs for shrinking a failure.
    shrink_runs: u32,
}

impl<'a, O: Clone + Default + Sync> Cluster<'a, O> {
    /// A cluster of three masters and four workers that runs a job on two executors, with the
    /// default values of its options. Each process calls the function, as each process of a real
    /// cluster runs the job's binary.
    pub fn new<E: Display>(job: impl Fn(&mut App<O>) -> Result<(), E> + Sync + 'a) -> Self {
        Self::with_options(O::default(), job)
    }
}

impl<'a, O: Clone + Sync> Cluster<'a, O> {
    /// Like [`Self::new`], with these options.
    pub fn with_options<E: Display>(
        options: O,
        job: impl Fn(&mut App<O>) -> Result<(), E> + Sync + 'a,
    ) -> Self {
        Self {
            describe: described(job),
            next: None,
            options,
            masters: 3,
            workers: 4,
            executors: 2,
            parallelism: 2,
            epoch_interval: Duration::from_millis(200),
            guarantee: Guarantee::ExactlyOnce,
            faults: Faults::all(),
            files: ModelDisk::new(0),
            servers: Vec::new(),
            stand_ins: StandIns::default(),
            expect: Expect::Model,
            judges: Vec::new(),
            allows_bad_records: true,
            trace: None,
            turmoil: false,
            shrink_runs: SHRINK_RUNS,
        }
    }

    /// Replaces the job by another version while it runs, at a random time. As after
    /// `gear-node update`, the new version continues from the last epoch of the old one. It has the
    /// same options.
    ///
    /// Which version processes a record depends on the time of the change. So the reference model
    /// knows the output only if both versions write the same lines. If they do not, set a function
    /// that checks the output with [`Self::expect`].
    #[must_use]
    pub fn changes_to<E: Display>(
        mut self,
        job: impl Fn(&mut App<O>) -> Result<(), E> + Sync + 'a,
    ) -> Self {
        self.next = Some(described(job));
        self
    }

    /// The number of masters, in addition to the workers. It must be odd.
    #[must_use]
    pub const fn masters(mut self, masters: usize) -> Self {
        self.masters = masters;
        self
    }

    /// The number of nodes that run the job.
    #[must_use]
    pub const fn workers(mut self, workers: usize) -> Self {
        self.workers = workers;
        self
    }

    /// The number of the job's executors.
    #[must_use]
    pub const fn executors(mut self, executors: u32) -> Self {
        self.executors = executors;
        self
    }

    /// The number of tasks for each processor that does not set its own parallelism.
    #[must_use]
    pub const fn parallelism(mut self, parallelism: u32) -> Self {
        self.parallelism = parallelism;
        self
    }

    /// The time between two epochs.
    #[must_use]
    pub const fn epoch_interval(mut self, interval: Duration) -> Self {
        self.epoch_interval = interval;
        self
    }

    /// What the output can be after failures, by default exactly once. For any other guarantee, set
    /// the function that checks the output with [`Self::expect`].
    #[must_use]
    pub const fn guarantee(mut self, guarantee: Guarantee) -> Self {
        self.guarantee = guarantee;
        self
    }

    /// The kinds of faults that may happen, by default all. Each seed draws some of them. With
    /// [`FaultKind::PowerLoss`] or [`FaultKind::Isolate`], some machines never come back.
    #[must_use]
    pub const fn faults(mut self, faults: Faults) -> Self {
        self.faults = faults;
        self
    }

    /// Adds a file that the job can read.
    #[must_use]
    pub fn file(mut self, path: &str, content: impl Into<Vec<u8>>) -> Self {
        self.files.put(path, content);
        self
    }

    /// Sets the lines that all output files together must hold, in any order. By default, the
    /// reference model decides that, or a run without faults if the model does not know an
    /// operator.
    #[must_use]
    pub fn expect_lines<L: Into<String>>(mut self, lines: impl IntoIterator<Item = L>) -> Self {
        self.expect = Expect::Given(lines.into_iter().map(Into::into).collect());
        self
    }

    /// Sets a function that checks the output. Its error says what is wrong.
    #[must_use]
    pub fn expect<E: Display>(
        mut self,
        judge: impl Fn(&Lines) -> Result<(), E> + Sync + 'a,
    ) -> Self {
        let judge = move |lines: &Lines, _: &cluster::Output<'_>| {
            judge(lines).map_err(|error| error.to_string())
        };
        self.expect = Expect::Judge(Box::new(judge));
        self
    }

    /// As [`Self::expect`], with a function that also sees how the run went.
    #[cfg(test)]
    fn expect_of_run(
        mut self,
        judge: impl Fn(&Lines, &cluster::Output<'_>) -> Result<(), String> + Sync + 'a,
    ) -> Self {
        self.expect = Expect::Judge(Box::new(judge));
        self
    }

    /// Reports a failing run as it is.
    #[cfg(test)]
    const fn unshrunk(mut self) -> Self {
        self.shrink_runs = 0;
        self
    }

    /// Runs the job in the event loop of production over simulated sockets instead of the direct
    /// simulator. There a connection is a stream of bytes that can be cut anywhere. Machines,
    /// faults and checks are the same. A seed takes about a second, and does not give the same run
    /// as in the direct simulator.
    #[must_use]
    pub const fn turmoil(mut self) -> Self {
        self.turmoil = true;
        self
    }

    /// Writes every step to a file, if only one seed runs.
    #[must_use]
    pub fn trace(mut self, file: impl AsRef<Path>) -> Self {
        self.trace = Some(file.as_ref().to_owned());
        self
    }

    /// Runs the seeds and returns a summary.
    ///
    /// # Panics
    /// If the output of a seed is wrong, or if no fault or no change of the job happened. The
    /// message names the seed, says what differs, and how to run it again. It has a timeline of the
    /// run, or of one with less input if that fails too.
    ///
    /// The input is shrunk only for wrong output or a bad record, and not with [`Seeds::replay`] or
    /// [`Self::turmoil`], nor if a function of the test has refused the output. With
    /// [`Self::expect_lines`], the right output of fewer lines is that of a run without faults.
    /// Files that are not UTF-8 stay whole.
    pub fn check(&self, seeds: Seeds) -> Ensemble {
        let work = match UserWork::new(self) {
            Ok(work) => work,
            Err(error) => panic!("the job cannot be simulated: {error}"),
        };
        let is_replay = matches!(seeds, Seeds::Replay(_));
        let (range, wanted) = match seeds {
            Seeds::Range(range) => (range, Wanted::default()),
            Seeds::Replay(replay) => (replay.seed..replay.seed + 1, replay.wanted),
        };
        assert!(
            !self.turmoil || self.next.is_none(),
            "over sockets, jobs cannot be changed yet: leave out .turmoil() or .changes_to(...)"
        );
        let alone = range.end - range.start == 1;
        let options = Options { keep: self.trace.is_some() && alone, print: false };
        // One failure is enough. Seeds are judged in their order, so it is always the same one.
        let limits = Limits { failures: 1, ..Limits::default() };
        let all = sweep(
            range,
            &limits,
            |seed| self.run(&work, Replay { seed, wanted: wanted.clone() }, &options).report,
            |report| {
                if let Some(file) = self.trace.as_ref().filter(|_| alone)
                    && let Err(error) = std::fs::write(file, report.trace.join("\n"))
                {
                    eprintln!("{}: {error}", file.display());
                }
            },
        );
        if let Some(seed) = all.failures.keys().next().copied() {
            panic!("{}", self.explain(&work, Replay { seed, wanted }, is_replay));
        }
        assert!(
            all.seeds < FAULTLESS_MAX || !all.fired.is_empty() || self.faults == Faults::none(),
            "no fault happened in {} seeds, so they prove nothing: give the job more input, so \
             that it runs longer",
            all.seeds
        );
        let has_changed = all.fired.contains_key(FaultKind::UpdateApp.name());
        assert!(
            all.seeds < FAULTLESS_MAX || has_changed || self.next.is_none(),
            "the job was never changed in {} seeds: give it more input, so that it runs longer",
            all.seeds
        );
        all
    }

    fn setup(&self, seed: u64, wanted: &Wanted) -> Setup {
        let wanted = Wanted {
            masters: wanted.masters.or(Some(self.masters)),
            workers: wanted.workers.or(Some(self.workers)),
            faults: Some(self.faults),
            safety: Some(SAFETY),
            turn: Some(TURN),
            ..wanted.clone()
        };
        Setup::draw(seed, self.executors + 1, &wanted)
    }

    fn run(&self, work: &UserWork<'_, O>, replay: Replay, options: &Options) -> Run {
        let setup = self.setup(replay.seed, &replay.wanted);
        let allowed = replay.wanted.off.kinds().fold(self.faults, Faults::without);
        let setup = if self.next.is_some() { setup.with_next_version(allowed) } else { setup };
        let lags = Some(replay.seed).filter(|seed| seed % 2 == 1);
        let work = Judged { work, lags, verdict: Cell::new(None) };
        let (summary, report) = simulate_job(self.turmoil, setup, allowed, &work, options);
        Run { replay, summary, report, verdict: work.verdict.take() }
    }
}

/// A run of a job.
struct Run {
    replay: Replay,
    /// The cluster, and the counts of its faults.
    summary: String,
    /// Its description is the timeline.
    report: Report,
    /// `None` if the job has not come to its end, or has broken another rule.
    verdict: Option<Verdict>,
}

/// Runs a job of any type, with no other faults than the `allowed` ones. So the engine is compiled
/// with this package, and not again with each program that tests a job. Returns the summary too.
#[inline(never)]
fn simulate_job(
    over_sockets: bool,
    mut setup: Setup,
    allowed: Faults,
    job: &dyn Jobs,
    options: &Options,
) -> (String, Report) {
    let _clock = SimulatedClock::show(CALENDAR);
    let simulate = if over_sockets { turmoil::simulate_until } else { cluster::simulate_until };
    let real =
        Real::<Seeded>::new(job).with_probe_ports(!over_sockets).with_watchdogs(job.is_timed());
    let run = || simulate(Ending::Within(allowed), &setup, &real, job, options);
    // Some choices give up on a slow peer early, which a test without faults does not expect.
    let report = if allowed == Faults::none() { run() } else { choosing(setup.seed, run) };
    // The last machines may be lost by a kind of fault that the seed has not drawn.
    let fired = allowed.kinds().filter(|kind| report.fired.contains_key(kind.name()));
    setup.faults = fired.fold(setup.faults, Faults::with);
    let counts = report.fired.iter().map(|(kind, count)| format!("{kind} ({count})"));
    let mut counts: Vec<String> = counts.collect();
    if report.rare.contains_key(ASKED) {
        counts.push("timeouts of random requests to services, as in every run".into());
    }
    let counts = or_none(counts.join(", "));
    (format!("{}\nfaults that happened: {counts}", setup.describe()), report)
}

/// With fewer seeds than this, a check passes even if no fault or no change happened.
const FAULTLESS_MAX: u64 = 20;
