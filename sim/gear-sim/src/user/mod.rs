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

mod advice;
#[cfg(test)]
mod at_most_once;
mod cause;
mod check;
mod drill;
mod drivers;
mod expect;
mod failure;
mod floats;
mod input;
mod journal;
mod keys;
mod purity;
mod run;
mod seeds;
mod stand_ins;
#[cfg(test)]
mod tests;
mod work;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::StandIns;
use gear_core::app::Guarantee;
use gear_core::dsl::App;
use gear_core::time::Duration;

#[cfg(doc)]
use crate::cluster::FaultKind;
use crate::cluster::{self, Faults};
use drivers::ServerModel;
use expect::Expect;
pub(crate) use expect::lines;
pub use expect::{Difference, Lines, compare, modelled};
pub use seeds::{Replay, Seeds};
use stand_ins::{OutputJudge, UpsertOutput};

/// The name of a user's job in the simulator.
const NAME: &str = "job";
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
    upserts: Vec<UpsertOutput<'a>>,
    float_tolerance: Option<f64>,
    allows_bad_records: bool,
    /// The processes that must have no state at the end.
    without_state_left: BTreeSet<String>,
    before_each_run: Option<Box<dyn Fn() + Sync + 'a>>,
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
            upserts: Vec::new(),
            float_tolerance: None,
            allows_bad_records: false,
            without_state_left: BTreeSet::new(),
            before_each_run: None,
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
    /// [`FaultKind::PowerLoss`] or [`FaultKind::Isolate`], some machines never come back. With
    /// [`FaultKind::ClockJump`], the job also stands still for 90 minutes of the wall clock, unless
    /// it runs in processing time.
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

    /// Calls this function before each run, for example to reset a mock that counts the side
    /// effects of the job. The function of [`Self::expect`] then sees those of one run. Seeds run
    /// one after the other.
    #[must_use]
    pub fn before_each_run(mut self, call: impl Fn() + Sync + 'a) -> Self {
        self.before_each_run = Some(Box::new(call));
        self
    }

    /// Lets the floating-point numbers of the output differ from the expected ones by this share of
    /// their size, and those below 1 by this amount. A sum of floats depends on the order of its
    /// terms; `1e-9` suits `f64`.
    #[must_use]
    pub const fn float_tolerance(mut self, tolerance: f64) -> Self {
        self.float_tolerance = Some(tolerance);
        self
    }

    /// Fails a run in which this [`Process`](gear_core::api::Process) still has state when the
    /// input has ended and all event timers have fired. In production, such state would grow for
    /// ever. Keys that wait for a timer of the wall clock do not count.
    #[must_use]
    pub fn expect_no_state_left(mut self, process: &str) -> Self {
        self.without_state_left.insert(process.to_owned());
        self
    }
}
