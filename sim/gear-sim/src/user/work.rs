//! A user's job as the work of a simulated cluster.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_connectors::stand_ins::{Replacing, SimulatedClock, StandIns, output_lines};
use gear_core::app::Guarantee;
use gear_core::capture::Capture;
use gear_core::control::{AppSpec, LaunchOrder};
use gear_core::dsl::{App, Job, ModelOp, Settings};
use gear_core::stand_in::ErasedType;
use gear_core::time::Duration;

use super::expect::{
    Expect, Lines, all_differences, bad_record, differences, modelled_disk, records, with_files,
};
use super::{Cluster, Describe, NAME, Replay};
use crate::cluster::{Faults, Jobs, Output, Wanted, Work, spec};
use crate::direct::catch;
use crate::report::Options;
use crate::workload::CALENDAR;
use crate::workload::pace::Pace;

/// A source spreads its input over this many time slices.
const TURNS: usize = 150;
/// The most time slices between two records of a small input.
const PAUSE_MAX: usize = 30;
/// The binary of the version that replaces the job.
const NEXT: &[u8] = b"next";
/// What a difference from a run without faults can mean.
const NOT_MODELLED: &str = "that is compared with a run without faults; if the output may depend \
                            on the order of records, check it with .expect_output(..)";

/// What a cluster runs, and the expected output.
pub(super) struct UserWork<'a, O> {
    cluster: &'a Cluster<'a, O>,
    /// The input files, without models of servers: each run needs its own.
    files: ModelDisk,
    stand_ins: StandIns,
    /// The type of the records of each source and sink.
    pub(super) types: BTreeMap<String, ErasedType>,
    /// The output of the reference model, if that is expected.
    modelled: Option<Lines>,
    /// The output of a run without faults, if that is expected.
    pub(super) faultless: Option<Lines>,
    /// How many records the input has.
    pub(super) records: usize,
}

/// The work of one run.
pub(super) struct Judged<'a, O> {
    pub(super) work: &'a UserWork<'a, O>,
    /// The seed of the lags of replaced sources, if they have any.
    pub(super) lags: Option<u64>,
    pub(super) verdict: Cell<Option<Verdict>>,
}

/// The output of a run that has come to its end.
pub(super) struct Verdict {
    lines: Lines,
    pub(super) flaw: Option<Flaw>,
}

/// Which expectation of the test a run has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    BadRecord,
    /// The lines differ from the expected ones.
    Differs,
    /// A function of the test refuses the output.
    Refused,
}

impl<'a, O: Clone + Sync> UserWork<'a, O> {
    /// Builds each version of the job once, to check it and to get the expected output.
    pub(super) fn new(cluster: &'a Cluster<'a, O>) -> Result<Self, String> {
        Self::with_input(cluster, cluster.files.clone(), cluster.stand_ins.clone())
    }

    /// As [`Self::new`], with other input than that of the test.
    pub(super) fn with_input(
        cluster: &'a Cluster<'a, O>,
        files: ModelDisk,
        stand_ins: StandIns,
    ) -> Result<Self, String> {
        let _clock = SimulatedClock::show(stand_ins.capture().map_or(CALENDAR, |it| it.wall));
        let (replacing, types) = (stand_ins.replacing(None), BTreeMap::new());
        let mut work =
            Self { cluster, files, stand_ins, types, modelled: None, faultless: None, records: 0 };
        let job = work.build(&cluster.describe, &replacing)?;
        let next = cluster.next.as_ref().map(|next| work.build(next, &replacing)).transpose()?;
        let versions: Vec<&Job> = [&job].into_iter().chain(&next).collect();
        replacing.check(&versions, &work.disk())?;
        cluster.judges.iter().try_for_each(|it| replacing.check_output(&it.sink, it.records))?;
        (work.types, work.records) = (replacing.types(), records(&job, &work.disk())?);
        let mut sinks = versions.iter().flat_map(|job| &job.sinks);
        let is_judged = sinks.all(|sink| cluster.judges.iter().any(|it| it.sink == sink.name));
        if matches!(cluster.expect, Expect::Model) && !is_judged {
            work.find_expected(&versions)?;
        }
        Ok(work)
    }

    fn find_expected(&mut self, versions: &[&Job]) -> Result<(), String> {
        let operators = || versions.iter().flat_map(|job| &job.model.nodes).map(|node| &node.op);
        // The model begins without state. In processing time, no two runs have the same output.
        let is_unknown = self.stand_ins.savepoint().is_some()
            || operators().any(|it| matches!(it, ModelOp::Opaque));
        if is_unknown && !operators().any(|it| matches!(it, ModelOp::Arrival)) {
            return self.expect_faultless();
        }
        for job in versions {
            let lines = self.compared(&modelled_disk(job, &self.disk())?);
            if !all_differences(self.modelled.get_or_insert_with(|| lines.clone()), &lines)
                .is_empty()
            {
                return Err("the two versions write different lines, and the time of the change \
                            decides which of them there are: check the output with .expect(...)"
                    .into());
            }
        }
        Ok(())
    }

    /// Expects the output of a run without faults from now on.
    pub(super) fn expect_faultless(&mut self) -> Result<(), String> {
        let run = self.cluster.run(self, without_faults(), &Options::default());
        let failed = || format!("it fails without any fault: {}", run.report.violations.join("; "));
        self.faultless = Some(run.verdict.ok_or_else(failed)?.lines);
        Ok(())
    }

    /// The lines that are compared: with those on the servers beside a disk, and without those that
    /// have a judge of their own.
    fn compared(&self, disk: &ModelDisk) -> Lines {
        let mut replaced = output_lines(disk);
        replaced.retain(|sink, _| self.cluster.judges.iter().all(|judge| judge.sink != *sink));
        let mut lines = with_files(replaced, disk, &self.files);
        self.cluster.servers.iter().for_each(|server| server.add_output(disk, &mut lines));
        lines
    }

    fn disk(&self) -> ModelDisk {
        let mut disk = self.files.clone();
        self.cluster.servers.iter().for_each(|server| server.offer(&mut disk));
        disk
    }

    fn build(&self, describe: &Describe<'a, O>, replacing: &Rc<Replacing>) -> Result<Job, String> {
        let Cluster { parallelism, options, .. } = self.cluster;
        let settings =
            Settings { parallelism: *parallelism, key_groups: self.stand_ins.key_groups() };
        let mut app = App::new(NAME, options.clone(), settings);
        app.set_replacer(Rc::clone(replacing) as _);
        describe(&mut app)?;
        app.finish()
            .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    fn differences(&self, found: &Lines) -> Vec<String> {
        let all = |lines: &Lines| lines.values().flatten().cloned().collect::<Vec<_>>();
        match (&self.cluster.expect, &self.faultless) {
            (Expect::Given(given), None) => differences("the output", given, &all(found)),
            (Expect::Given(_), Some(lines)) => differences("the output", &all(lines), &all(found)),
            (_, Some(lines)) => {
                let mut wrong = all_differences(lines, found);
                wrong.extend((!wrong.is_empty()).then(|| NOT_MODELLED.to_owned()));
                wrong
            }
            _ => self.modelled.iter().flat_map(|lines| all_differences(lines, found)).collect(),
        }
    }

    /// The first expectation that the output misses, and how.
    fn flaw(&self, found: &Lines, output: &Output<'_>) -> Option<(Flaw, Vec<String>)> {
        let Cluster { allows_bad_records, judges, expect, .. } = self.cluster;
        let such = |flaw, wrong: Vec<String>| (!wrong.is_empty()).then_some((flaw, wrong));
        let bad = if *allows_bad_records { None } else { bad_record(output.store) };
        let compared = such(Flaw::BadRecord, Vec::from_iter(bad))
            .or_else(|| such(Flaw::Differs, self.differences(found)));
        compared.or_else(|| {
            // An `assert!` in a judge would otherwise hide the seed.
            let judged = judges.iter().map(|judge| catch(|| (judge.check)(output.disk)));
            let whole = if let Expect::Judge(judge) = expect {
                Some(catch(|| judge(found, output)))
            } else {
                None
            };
            such(Flaw::Refused, judged.chain(whole).filter_map(|it| it.flatten().err()).collect())
        })
    }
}

/// The run that stands for all of those without faults.
pub(super) fn without_faults() -> Replay {
    Replay { seed: 0, wanted: Wanted { off: Faults::all(), ..Wanted::default() } }
}

impl<O: Clone + Sync> Jobs for Judged<'_, O> {
    fn job(&self, _: u64) -> Result<Job, String> {
        self.work.build(&self.work.cluster.describe, &self.work.stand_ins.replacing(self.lags))
    }

    fn job_for(&self, process: u64, order: &LaunchOrder) -> Result<Job, String> {
        match &self.work.cluster.next {
            Some(next) if order.spec.binary == NEXT => {
                self.work.build(next, &self.work.stand_ins.replacing(self.lags))
            }
            _ => self.job(process),
        }
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(self.work.cluster.epoch_interval)
    }

    fn guarantee(&self) -> Guarantee {
        self.work.cluster.guarantee
    }
}

impl<O: Clone + Sync> Work for Judged<'_, O> {
    fn specs(&self) -> Vec<AppSpec> {
        let from = self.work.stand_ins.savepoint();
        vec![AppSpec { from, ..spec(NAME, self.work.cluster.executors) }]
    }

    fn version(&self, of: &AppSpec, _: u64, _: bool) -> Option<AppSpec> {
        let is_there = self.work.cluster.next.is_some() && of.binary != NEXT;
        is_there.then(|| AppSpec { binary: NEXT.into(), ..of.clone() })
    }

    fn files(&self) -> ModelDisk {
        self.work.disk()
    }

    fn capture(&self) -> Option<Arc<Capture>> {
        self.work.stand_ins.capture().cloned()
    }

    fn records_per_turn(&self) -> usize {
        self.work.records.div_ceil(TURNS).max(1)
    }

    fn pace(&self) -> Pace {
        // Without pauses, a small input would be over before the first fault.
        let reads = (self.work.records + self.work.files.names().count()).max(1);
        Pace::once_in(1 + (TURNS / reads).min(PAUSE_MAX) as u64)
    }

    fn is_timed(&self) -> bool {
        !self.work.cluster.turmoil
    }

    fn is_narrated(&self) -> bool {
        true
    }

    fn feed(&self, _: u64) {}

    fn punctual(&self) -> bool {
        false
    }

    fn judge(&self, output: &Output<'_>) -> (Vec<String>, u64) {
        let lines = self.work.compared(output.disk);
        let count = lines.values().map(|lines| lines.len() as u64).sum();
        let (flaw, wrong) = self.work.flaw(&lines, output).unzip();
        self.verdict.set(Some(Verdict { lines, flaw }));
        (wrong.unwrap_or_default(), count)
    }
}
