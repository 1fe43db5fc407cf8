//! Runs the seeds of a test, and gives its verdict.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use gear_connectors::model::stand_ins::{RefusedRecord, warn_in_test};
use gear_core::dsl::SinkInfo;

use super::drill::Drill;
use super::run::{Run, Scrutiny};
use super::work::{Flaw, UserWork, without_faults};
use super::{Cluster, Replay, Seeds};
use crate::cluster::{FaultKind, Faults, Wanted};
use crate::report::{Ensemble, Options, Report};
use crate::sweep::{Limits, sweep};

/// With fewer seeds than this, a check passes even if no fault or no change happened.
const FAULTLESS_MAX: u64 = 20;
/// How often a replay has to pass. A job that depends on chance may be right by luck.
pub(super) const REPLAYS: usize = 10;

/// What the seeds of a check have shown.
struct Sweep {
    all: Ensemble,
    /// The run of the first seed that has failed.
    failed: Option<Run>,
    /// The first panic of the first seed that has had one.
    panic: Option<RefusedRecord>,
}

impl<O: Clone + Sync> Cluster<'_, O> {
    /// Runs the seeds and returns a summary.
    ///
    /// # Panics
    /// If the output of a seed is wrong or cannot be checked, if the job has quarantined a record
    /// that the test does not [allow](Self::allow_bad_records), or if no fault or no change of the
    /// job happened. The first line of the message names the kind of fault, which further runs have
    /// found out. The rest has the calls that repeat the failure with few records, and a timeline.
    ///
    /// The input is not shrunk with [`Seeds::replay`] or [`Self::turmoil`], nor if the job fails.
    /// With [`Self::expect_lines`], the right output of fewer lines is that of a run without
    /// faults. A function of the test has to accept that run. Files that are not UTF-8 stay whole.
    #[track_caller]
    pub fn check(&self, seeds: Seeds) -> Ensemble {
        let work = match UserWork::new(self) {
            Ok(work) => work,
            Err(error) => panic!("the job cannot be simulated: {error}"),
        };
        let mut sinks = work.first_version().into_iter().flat_map(|job| job.sinks);
        if let Some(SinkInfo { name, .. }) = sinks.find(|it| it.connector.writes_stdout()) {
            panic!("what `{name}` prints cannot be checked: add .output(\"{name}\")");
        }
        let is_replay = matches!(seeds, Seeds::Replay(_));
        let (range, wanted) = match seeds {
            Seeds::Range(range) => (range, Wanted::default()),
            Seeds::Replay(replay) => (replay.seed..replay.seed + 1, replay.wanted),
        };
        assert!(
            !self.turmoil || self.next.is_none(),
            "over sockets, jobs cannot be changed yet: leave out .turmoil() or .changes_to(...)"
        );
        if let Some(reference) = work.reference.as_ref().filter(|it| it.verdict.is_none()) {
            let cause = self.find_cause(&work, reference);
            panic!("{}\n  that is so without any fault", cause.lines.join("\n  "));
        }
        let sweep_with = |threads| self.sweep(&work, range.clone(), &wanted, threads);
        let threads = if self.before_each_run.is_some() { 1 } else { Limits::default().threads };
        let mut swept = sweep_with(threads);
        if threads > 1 && swept.failed.as_ref().is_some_and(|it| self.was_disturbed(&work, it)) {
            swept = sweep_with(1);
        }
        for _ in (1..REPLAYS).filter(|_| is_replay && !self.turmoil) {
            swept = if swept.failed.is_some() { swept } else { sweep_with(1) };
        }
        let Sweep { all, mut failed, panic } = swept;
        // If the run without faults has refused a record, its output is not the right one.
        let has_bad_record = |run: &Run| run.flaw() == Some(Flaw::BadRecord);
        if work.reference.as_ref().is_some_and(has_bad_record)
            && !failed.as_ref().is_some_and(has_bad_record)
        {
            failed = Some(self.run_once(&work, without_faults()));
        }
        if let Some(failed) = failed {
            let is_misspelt = failed.flaw() == Some(Flaw::StateLeft)
                && self.leaks(&failed.journal).next().is_none();
            assert!(!is_misspelt, "{}", failed.report.violations.join("\n"));
            panic!("{}", self.explain(&work, failed, is_replay));
        }
        self.assert_faults(&all);
        if let Some(panic) = panic.filter(|_| !self.allows_bad_records) {
            panic.warn(".allow_bad_records()");
        }
        if self.stand_ins.capture().is_some() {
            self.run_once(&work, without_faults()).journal.refused.warn_if_not_repeated();
            if work.records == 0 {
                warn_in_test(
                    "no input follows the epoch of the capture, so only its state and its \
                     quarantined records were tried: capture from an earlier savepoint",
                );
            }
        }
        all
    }

    fn sweep(
        &self,
        work: &UserWork<'_, O>,
        seeds: Range<u64>,
        wanted: &Wanted,
        threads: usize,
    ) -> Sweep {
        let trace = self.trace.as_ref().filter(|_| seeds.end - seeds.start == 1);
        let options = Options { keep: trace.is_some(), print: false };
        let (failed, panics) = (Mutex::new(BTreeMap::new()), Mutex::new(BTreeMap::new()));
        let has_drills = *wanted == Wanted::default()
            && seeds.end - seeds.start > 1
            && !(self.turmoil || self.next.is_some() || work.is_in_processing_time());
        let replay = |seed| {
            let drill = Drill::instead_of(seed, self.faults).filter(|_| has_drills);
            drill.unwrap_or_else(|| Replay { seed, wanted: wanted.clone() })
        };
        let run = |seed| {
            let run = self.run(work, replay(seed), Scrutiny::Output, &options);
            keep_first(&panics, seed, run.journal.refused.first_panic());
            let report = Report { seed, ..run.report.clone() };
            keep_first(&failed, seed, (!report.violations.is_empty()).then_some(run));
            report
        };
        // One failure is enough. Seeds are judged in their order, so it is always the same one.
        let all = sweep(seeds, &Limits { threads, until: None, failures: 1 }, run, |report| {
            if let Some(file) = trace
                && let Err(error) = std::fs::write(file, report.trace.join("\n"))
            {
                eprintln!("{}: {error}", file.display());
            }
        });
        let (mut failed, panics) = (into_map(failed), into_map(panics));
        // A seed also fails if its second run is another one.
        let failed = all.failures.keys().next().map(|seed| {
            let again = || self.run_once(work, replay(*seed));
            failed.remove(seed).unwrap_or_else(again)
        });
        Sweep { all, failed, panic: panics.into_values().next() }
    }

    /// True if a function of the test has refused a run only while other seeds ran beside it. It
    /// then looks at something that they share, such as a mock in a static variable.
    fn was_disturbed(&self, work: &UserWork<'_, O>, failed: &Run) -> bool {
        failed.flaw() == Some(Flaw::Refused) && {
            let alone = self.run_once(work, failed.replay.clone());
            alone.report.violations.is_empty() && alone.has_output_of(failed)
        }
    }

    fn assert_faults(&self, all: &Ensemble) {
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
    }
}

/// Keeps the value of the lowest seed.
fn keep_first<T>(map: &Mutex<BTreeMap<u64, T>>, seed: u64, value: Option<T>) {
    let mut map = map.lock().unwrap_or_else(PoisonError::into_inner);
    map.extend(value.map(|value| (seed, value)));
    if map.len() > 1 {
        map.pop_last();
    }
}

fn into_map<T>(map: Mutex<BTreeMap<u64, T>>) -> BTreeMap<u64, T> {
    map.into_inner().unwrap_or_else(PoisonError::into_inner)
}
