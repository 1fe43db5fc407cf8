//! A user's job as the work of a simulated cluster.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::{Replacing, SimulatedClock, StandIns, output_lines};
use gear_core::app::Guarantee;
use gear_core::app::capture::Capture;
use gear_core::common::dag::Partitioner;
use gear_core::common::escape::one_line;
use gear_core::dataplane::stand_in::ErasedType;
use gear_core::dsl::{App, Job, ModelOp, Settings, SinkInfo};
use gear_core::protocol::control::{AppSpec, LaunchOrder};
use gear_core::time::{Duration, Time, WallTime};

use super::expect::{
    Expect, Lines, all_differences, all_lines, bad_record, differences, modelled_disk, records,
    with_files,
};
use super::journal::{Journal, SharedJournal};
use super::purity::Digests;
use super::run::{Run, Scrutiny};
use super::{Cluster, Describe, NAME, Replay};
use crate::cluster::simulation::Timeline;
use crate::cluster::{Faults, Jobs, Output, Wanted, Work, or_none, spec};
use crate::direct::catch;
use crate::workload::CALENDAR;
use crate::workload::pace::Pace;

/// A source spreads its input over this many time slices.
const TURNS: usize = 150;
/// The most time slices between two records of a small input.
const PAUSE_MAX: usize = 30;
/// The binary of the version that replaces the job.
const NEXT: &[u8] = b"next";
/// Another day, and another time of the day in each unit.
const ANOTHER_DAY: Duration = Duration::from_millis(((25 * 60 + 1) * 60 + 1) * 1_000 + 1);

/// What a cluster runs, and the expected output.
pub(super) struct UserWork<'a, O> {
    pub(super) cluster: &'a Cluster<'a, O>,
    /// The input files, without models of servers: each run needs its own.
    pub(super) files: ModelDisk,
    pub(super) stand_ins: StandIns,
    /// The operators of all versions, each behind those that it reads.
    pub(super) operators: Vec<(String, ModelOp)>,
    /// The folders whose files have a header, with its number of lines.
    headers: Vec<(String, usize)>,
    /// The type of the records of each source and sink.
    pub(super) types: BTreeMap<String, ErasedType>,
    /// The output of the reference model, if that is expected.
    pub(super) modelled: Option<Lines>,
    /// That of each operator in the model.
    pub(super) first_digests: Digests,
    /// A run without faults, if its output is expected.
    pub(super) reference: Option<Run>,
    /// The folders and sinks that the function of a test gets also if they are empty.
    pub(super) places: Vec<String>,
    /// How many records the input has.
    pub(super) records: usize,
}

/// The work of one run.
pub(super) struct Judged<'a, O> {
    pub(super) work: &'a UserWork<'a, O>,
    /// The seed of the lags of replaced sources, if they have any.
    pub(super) lags: Option<u64>,
    /// The index of the replaced source that comes before all others, if one does.
    pub(super) first_source: Option<usize>,
    /// How many times as long as usual the input lasts; none if it comes at once.
    pub(super) slowdown: Option<usize>,
    pub(super) is_live: bool,
    pub(super) scrutiny: Scrutiny,
    pub(super) journal: SharedJournal,
    pub(super) verdict: Cell<Option<Verdict>>,
    pub(super) timeline: Cell<Timeline>,
}

/// The output of a run that has come to its end.
pub(super) struct Verdict {
    /// What is compared with the expected lines.
    pub(super) lines: Lines,
    /// The records of the sinks that have a judge of their own.
    judged: Lines,
    pub(super) flaw: Option<Flaw>,
}

impl Verdict {
    /// All lines and records, sorted.
    pub(super) fn output(&self) -> Vec<String> {
        all_lines(&self.lines.clone().into_iter().chain(self.judged.clone()).collect())
    }
}

/// Which expectation of the test a run has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    BadRecord,
    /// The lines differ from the expected ones.
    Differs,
    /// A function of the test refuses the output.
    Refused,
    /// A process has state at the end of the input.
    StateLeft,
}

impl<O> UserWork<'_, O> {
    /// The output of the run without faults, if that is expected.
    pub(super) fn faultless(&self) -> Option<&Lines> {
        Some(&self.reference.as_ref()?.verdict.as_ref()?.lines)
    }

    /// The lines that are expected, sorted.
    pub(super) fn expected_lines(&self) -> Option<Vec<String>> {
        match (self.faultless().or(self.modelled.as_ref()), &self.cluster.expect) {
            (Some(lines), _) => Some(all_lines(lines)),
            (None, Expect::Given(given)) => {
                Some(all_lines(&[(String::new(), given.clone())].into()))
            }
            (None, _) => None,
        }
    }

    /// What the wall clock shows when a run begins.
    pub(super) fn calendar(&self) -> WallTime {
        self.stand_ins.capture().map_or(CALENDAR, |it| it.wall)
    }

    /// True if records get the time at which they are read. Then no two runs have the same output.
    pub(super) fn is_in_processing_time(&self) -> bool {
        self.operators.iter().any(|(_, op)| matches!(op, ModelOp::Arrival))
    }
}

impl<O> Cluster<'_, O> {
    /// The processes that should have no state at the end and have some, each with its entries.
    pub(super) fn leaks<'j>(
        &self,
        journal: &'j Journal,
    ) -> impl Iterator<Item = (&'j String, &'j Vec<(String, String)>)> {
        let left = journal.state_left.iter().filter(|(_, entries)| !entries.is_empty());
        left.filter(|(process, _)| self.without_state_left.contains(*process))
    }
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
        let mut work = Self {
            cluster,
            files,
            stand_ins,
            operators: Vec::new(),
            headers: Vec::new(),
            types: BTreeMap::new(),
            modelled: None,
            first_digests: Digests::default(),
            reference: None,
            places: Vec::new(),
            records: 0,
        };
        let (_clock, replacing) =
            (SimulatedClock::show(work.calendar()), work.stand_ins.replacing(None));
        let job = work.build(&cluster.describe, &replacing)?;
        let next = cluster.next.as_ref().map(|next| work.build(next, &replacing)).transpose()?;
        let versions: Vec<&Job> = [&job].into_iter().chain(&next).collect();
        replacing.check(&versions, &work.disk())?;
        cluster.judges.iter().try_for_each(|it| replacing.check_output(&it.sink, it.records))?;
        cluster.upserts.iter().try_for_each(|it| replacing.check_output(&it.sink, it.records))?;
        (work.types, work.records) = (replacing.types(), records(&job, &work.disk())?);
        let nodes = versions.iter().flat_map(|job| &job.model.nodes);
        work.operators = nodes.map(|node| (node.name.clone(), node.op.clone())).collect();
        let mut sinks = versions.iter().flat_map(|job| &job.sinks);
        // A function of the test gets the files as they are.
        if !matches!(cluster.expect, Expect::Judge(_)) {
            let header = |it: &SinkInfo| Some((it.connector.place()?, it.connector.header_lines()));
            work.headers = sinks.clone().filter_map(header).filter(|it| it.1 > 0).collect();
        }
        let is_judged = sinks.all(|sink| cluster.judges.iter().any(|it| it.sink == sink.name));
        if matches!(cluster.expect, Expect::Model) && !is_judged {
            work.find_expected(&versions)?;
        }
        Ok(work)
    }

    fn find_expected(&mut self, versions: &[&Job]) -> Result<(), String> {
        // The model begins without state, and has no tasks that each get a copy of a record.
        let mut edges = versions.iter().flat_map(|job| &job.graph.edges);
        let is_unknown = self.stand_ins.savepoint().is_some()
            || edges.any(|edge| edge.partitioner == Partitioner::Broadcast)
            || self.operators.iter().any(|(_, op)| matches!(op, ModelOp::Opaque));
        if is_unknown && !self.is_in_processing_time() {
            self.expect_faultless();
            return Ok(());
        }
        for job in versions {
            self.cluster.begin_run();
            // Only the engine knows what follows from each panic, such as one of a key function.
            let Ok(modelled) = catch(|| modelled_disk(job, &self.disk())) else {
                self.modelled = None;
                self.expect_faultless();
                return Ok(());
            };
            let (disk, digests) = modelled?;
            let lines = self.compared(&disk);
            let Some(first) = &self.modelled else {
                (self.modelled, self.first_digests) = (Some(lines), digests);
                continue;
            };
            if !all_differences(first, &lines, self.cluster.float_tolerance).is_empty() {
                return Err("the two versions write different lines, and the time of the change \
                            decides which of them there are: check the output with .expect(...)"
                    .into());
            }
        }
        Ok(())
    }

    /// Expects the output of a run without faults from now on. False if that run does not end.
    pub(super) fn expect_faultless(&mut self) -> bool {
        self.reference = Some(self.cluster.run_with(self, without_faults(), Scrutiny::Calls));
        self.faultless().is_some()
    }

    /// The job as it is before any change.
    pub(super) fn first_version(&self) -> Result<Job, String> {
        self.build(&self.cluster.describe, &self.stand_ins.replacing(None))
    }

    /// The lines that are compared: with those on the servers beside a disk, and without those that
    /// have a judge of their own.
    fn compared(&self, disk: &ModelDisk) -> Lines {
        let mut replaced = output_lines(disk);
        replaced.retain(|sink, _| self.cluster.judges.iter().all(|judge| judge.sink != *sink));
        for upsert in &self.cluster.upserts {
            replaced.entry(upsert.sink.clone()).and_modify(|rows| *rows = (upsert.rows)(disk));
        }
        let mut lines = with_files(replaced, disk, &self.files, &self.headers);
        self.cluster.servers.iter().for_each(|server| server.add_output(disk, &mut lines));
        self.places.iter().for_each(|place| _ = lines.entry(place.clone()).or_default());
        lines
    }

    pub(super) fn disk(&self) -> ModelDisk {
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
        let tolerance = self.cluster.float_tolerance;
        if let Expect::Given(_) = self.cluster.expect {
            let expected = self.expected_lines().unwrap_or_default();
            return differences("the output", &expected, &all_lines(found), tolerance);
        }
        let expected = self.faultless().or(self.modelled.as_ref());
        expected.map(|lines| all_differences(lines, found, tolerance)).unwrap_or_default()
    }

    /// What is wrong with the state that processes have at the end.
    fn state_left(&self, journal: &Journal) -> Vec<String> {
        let names = self.cluster.without_state_left.iter();
        let unknown = names.filter(|name| !journal.state_left.contains_key(*name)).map(|name| {
            let known = journal.state_left.keys().map(|it| format!("`{it}`"));
            let known = or_none(known.collect::<Vec<_>>().join(", "));
            format!("`{name}` is not a process whose state can be looked at; these are: {known}")
        });
        let leaks = self.cluster.leaks(journal).map(|(process, entries)| {
            let (key, state) = &entries[0];
            one_line(format_args!("at the end, `{process}` still has `{state}` for the key {key}"))
        });
        unknown.chain(leaks).collect()
    }

    /// The first expectation that the output misses, and how.
    fn flaw(
        &self,
        found: &Lines,
        output: &Output<'_>,
        journal: &Journal,
    ) -> Option<(Flaw, Vec<String>)> {
        let Cluster { allows_bad_records, judges, expect, .. } = self.cluster;
        let such = |flaw, wrong: Vec<String>| (!wrong.is_empty()).then_some((flaw, wrong));
        let bad = (!allows_bad_records).then(|| bad_record(output.store));
        let compared = such(Flaw::BadRecord, Vec::from_iter(bad.flatten()))
            .or_else(|| such(Flaw::StateLeft, self.state_left(journal)))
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

impl<'a, O: Clone + Sync> Judged<'a, O> {
    fn build(&self, describe: &Describe<'a, O>) -> Result<Job, String> {
        let mut stand_ins = self.work.stand_ins.clone();
        let first = self.first_source.and_then(|index| stand_ins.recordings.keys().nth(index));
        stand_ins.first_source = first.cloned();
        let mut job = self.work.build(describe, &stand_ins.replacing(self.lags))?;
        stand_ins.capture().inspect(|capture| capture.give_quarantined(&mut job));
        self.journal.follow(&mut job, self.scrutiny != Scrutiny::Output);
        Ok(job)
    }
}

impl<O: Clone + Sync> Jobs for Judged<'_, O> {
    fn job(&self, _: u64) -> Result<Job, String> {
        let Cluster { describe, next, .. } = self.work.cluster;
        let is_next = self.scrutiny == Scrutiny::CallsOfOneVersion { is_next: true };
        self.build(next.as_ref().filter(|_| is_next).unwrap_or(describe))
    }

    fn job_for(&self, process: u64, order: &LaunchOrder) -> Result<Job, String> {
        match &self.work.cluster.next {
            Some(next) if order.spec.binary == NEXT => self.build(next),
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

    fn calendar(&self) -> WallTime {
        let is_later = self.scrutiny == Scrutiny::CallsOnAnotherDay;
        self.work.calendar() + ANOTHER_DAY * u32::from(is_later)
    }

    fn on_step(&self, now: Time) {
        if self.scrutiny != Scrutiny::Output {
            self.journal.lock().now = now;
        }
    }

    fn on_end(&self, timeline: &Timeline) {
        self.timeline.set(timeline.clone());
    }

    fn records_per_turn(&self) -> usize {
        self.slowdown.map_or(usize::MAX, |times| self.work.records.div_ceil(TURNS * times).max(1))
    }

    fn pace(&self) -> Pace {
        // Without pauses, a small input would be over before the first fault.
        let reads = (self.work.records + self.work.files.names().count()).max(1);
        let times = self.slowdown.unwrap_or(0);
        Pace::once_in(1 + (TURNS * times / reads).min(PAUSE_MAX * times) as u64)
    }

    fn is_live(&self) -> bool {
        self.is_live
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
        let compared = self.work.compared(output.disk);
        let count = compared.values().map(|lines| lines.len() as u64).sum();
        let (flaw, wrong) = self.work.flaw(&compared, output, &self.journal.lock()).unzip();
        let has_judges = !self.work.cluster.judges.is_empty();
        let mut judged = if has_judges { output_lines(output.disk) } else { Lines::new() };
        judged.retain(|sink, _| !compared.contains_key(sink));
        self.verdict.set(Some(Verdict { lines: compared, judged, flaw }));
        (wrong.unwrap_or_default(), count)
    }
}
