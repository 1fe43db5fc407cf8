//! One run of a user's job.

use std::cell::Cell;

use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::time::Duration;

use super::drill::Drill;
use super::journal::{Journal, SharedJournal};
use super::work::{Flaw, Judged, UserWork, Verdict, without_faults};
use super::{Cluster, Replay};
use crate::cluster::simulation::{Ending, Timeline};
use crate::cluster::{self, Faults, Jobs, Real, Setup, Wanted, or_none};
use crate::direct::{ASKED, catch, describe_panic};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, choosing};
use crate::turmoil;

/// For how long faults happen, from the start of the tasks: about as long as the input lasts.
const SAFETY: Duration = Duration::from_secs(1);
/// The longest time that an executor's time slice takes. It is long, so that the job still reads
/// its input while faults happen.
const TURN: Duration = Duration::from_millis(10);

/// In some runs with an update, the input lasts this many times as long. A small one would end
/// before the next version has started.
const UPDATE_SLOWDOWN: usize = 4;

/// How closely a run is looked at.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scrutiny {
    Output,
    /// Its journal has the calls of the operators.
    Calls,
    /// The same, and it begins at another time of the wall clock.
    CallsOnAnotherDay,
    /// The same for one of two versions, without an update.
    CallsOfOneVersion {
        is_next: bool,
    },
}

/// A run of a job.
#[derive(Default)]
pub(super) struct Run {
    pub(super) replay: Replay,
    /// The cluster, and the counts of its faults.
    pub(super) summary: String,
    pub(super) report: Report,
    /// `None` if the job has not come to its end, or has broken another rule.
    pub(super) verdict: Option<Verdict>,
    pub(super) journal: Journal,
    pub(super) timeline: Timeline,
}

impl Run {
    pub(super) fn flaw(&self) -> Option<Flaw> {
        self.verdict.as_ref()?.flaw
    }

    /// All lines and records that it has written, sorted.
    pub(super) fn output(&self) -> Vec<String> {
        self.verdict.as_ref().map(Verdict::output).unwrap_or_default()
    }

    /// True if it has ended as the other run has, whatever the test says of that.
    pub(super) fn has_output_of(&self, other: &Self) -> bool {
        let output = |run: &'_ Self| run.verdict.as_ref().map(Verdict::output);
        let has_panic = |run: &Self| run.journal.refused.first_panic().is_some();
        output(self) == output(other) && has_panic(self) == has_panic(other)
    }
}

impl<O: Clone + Sync> Cluster<'_, O> {
    pub(super) fn setup(&self, seed: u64, wanted: &Wanted) -> Setup {
        let wanted = Wanted {
            masters: wanted.masters.or(Some(self.masters)),
            workers: wanted.workers.or(Some(self.workers)),
            faults: Some(self.faults),
            safety: Some(SAFETY),
            turn: Some(TURN),
            ..wanted.clone()
        };
        let setup = Setup::draw(seed, self.executors + 1, &wanted);
        match Drill::of(seed) {
            Some((drill, _)) => drill.plan(setup, self.allowed_faults(&wanted), &wanted),
            None => setup,
        }
    }

    fn allowed_faults(&self, wanted: &Wanted) -> Faults {
        wanted.off.kinds().fold(self.faults, Faults::without)
    }

    /// The functions of the job are about to get the input from its beginning.
    pub(super) fn begin_run(&self) {
        self.before_each_run.iter().for_each(|call| call());
    }

    pub(super) fn run_once(&self, work: &UserWork<'_, O>, replay: Replay) -> Run {
        self.run_with(work, replay, Scrutiny::Output)
    }

    pub(super) fn run_with(
        &self,
        work: &UserWork<'_, O>,
        replay: Replay,
        scrutiny: Scrutiny,
    ) -> Run {
        self.run(work, replay, scrutiny, &Options::default())
    }

    pub(super) fn run(
        &self,
        work: &UserWork<'_, O>,
        replay: Replay,
        scrutiny: Scrutiny,
        options: &Options,
    ) -> Run {
        // In a backlog, event time begins only with a hundred records of each partition, so the
        // timers of a small input would all fire at its end.
        let drill = Drill::of(replay.seed).map(|(drill, _)| drill);
        let is_live = drill.is_some() || replay.seed % 4 == 2;
        let run = self.run_as(work, replay, scrutiny, is_live, options);
        // A small input may be in any order, so late records excuse other output. They excuse a
        // panic or a leak only in files, which production never reads as a live stream.
        let is_excused = match run.flaw() {
            Some(Flaw::Differs | Flaw::Refused) => true,
            _ => !run.report.violations.is_empty() && work.stand_ins.recordings.is_empty(),
        };
        if is_live && run.journal.had_late_records && is_excused && drill != Some(Drill::Late) {
            return self.run_as(work, run.replay, scrutiny, false, options);
        }
        // The masters have returned to the old version, whose output is right. That is the fault of
        // the new one only if it also happens without faults.
        if run.timeline.is_given_up && run.report.violations.is_empty() {
            let replay = Replay { seed: run.replay.seed, ..without_faults() };
            let mut calm = self.run_as(work, replay, scrutiny, is_live, options);
            if calm.timeline.is_given_up {
                calm.report.violations.push("the new version was given up".to_owned());
                return Run { verdict: None, ..calm };
            }
        }
        run
    }

    fn run_as(
        &self,
        work: &UserWork<'_, O>,
        replay: Replay,
        scrutiny: Scrutiny,
        is_live: bool,
        options: &Options,
    ) -> Run {
        let setup = self.setup(replay.seed, &replay.wanted);
        let (allowed, drill) = (self.allowed_faults(&replay.wanted), Drill::of(replay.seed));
        let has_update =
            self.next.is_some() && !matches!(scrutiny, Scrutiny::CallsOfOneVersion { .. });
        let setup = if has_update { setup.with_next_version(allowed) } else { setup };
        let has_outage = drill.is_none() && !work.is_in_processing_time();
        let setup = if has_outage { setup.with_long_outage() } else { setup };
        let slowdown =
            if self.next.is_some() && replay.seed.is_multiple_of(3) { UPDATE_SLOWDOWN } else { 1 };
        let work = Judged {
            work,
            lags: Some(replay.seed).filter(|seed| seed % 2 == 1 && drill.is_none()),
            first_source: drill.filter(|it| it.0 == Drill::Ahead).map(|it| it.1 as usize),
            slowdown: drill.map_or(Some(slowdown), |(drill, _)| drill.slowdown()),
            is_live,
            scrutiny,
            journal: SharedJournal::default(),
            verdict: Cell::new(None),
            timeline: Cell::default(),
        };
        self.begin_run();
        let (summary, report) = simulate_job(self.turmoil, setup, allowed, &work, options);
        let (verdict, timeline) = (work.verdict.take(), work.timeline.take());
        let journal = std::mem::take(&mut *work.journal.lock());
        Run { replay, summary, report, verdict, journal, timeline }
    }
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
    let _clock = SimulatedClock::show(job.calendar());
    let simulate = if over_sockets { turmoil::simulate_until } else { cluster::simulate_until };
    let real =
        Real::<Seeded>::new(job).with_probe_ports(!over_sockets).with_watchdogs(job.is_timed());
    let run = || simulate(Ending::Within(allowed), &setup, &real, job, options);
    // Some choices give up on a slow peer early, which a test without faults does not expect.
    let report =
        catch(|| if allowed == Faults::none() { run() } else { choosing(setup.seed, run) });
    // A new version converts state while its process is made, before that has a guard.
    let report = report.unwrap_or_else(|panic| Report {
        violations: vec![describe_panic("a process", &panic)],
        ..Report::default()
    });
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
