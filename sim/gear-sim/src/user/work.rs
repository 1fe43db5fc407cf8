//! A user's job as the work of a simulated cluster.

use std::sync::{Mutex, PoisonError};

use gear_connectors::model::ModelDisk;
use gear_core::app::Guarantee;
use gear_core::control::{AppSpec, LaunchOrder};
use gear_core::dsl::{App, Job, Settings};
use gear_core::limits::KEY_GROUPS_DEFAULT;
use gear_core::time::Duration;

use super::expect::{Expect, Lines, all_differences, differences, lines, modelled, records};
use super::{Cluster, Describe, NAME};
use crate::cluster::{Jobs, Output, Work, spec};
use crate::workload::pace::Pace;

/// A source spreads its input over this many time slices.
const TURNS: usize = 150;
/// The most time slices between two records of a small input.
const PAUSE_MAX: usize = 30;
/// The binary of the version that replaces the job.
const NEXT: &[u8] = b"next";

/// What a cluster runs, and the expected output.
pub(super) struct UserWork<'a, O> {
    cluster: &'a Cluster<'a, O>,
    /// The input files, without models of servers: each run needs its own.
    files: ModelDisk,
    /// The output of the reference model, if that is expected.
    modelled: Lines,
    /// The lines that are expected instead of those of the test, because the input is smaller.
    pub(super) reference: Option<Vec<String>>,
    records_per_turn: usize,
    pace: Pace,
    verdict: Mutex<Option<Verdict>>,
}

/// The output of a run that has come to its end.
pub(super) struct Verdict {
    pub(super) lines: Lines,
    pub(super) is_wrong: bool,
}

impl<'a, O: Clone + Sync> UserWork<'a, O> {
    /// Builds each version of the job once, to check it and to get the model's output.
    pub(super) fn new(cluster: &'a Cluster<'a, O>) -> Result<Self, String> {
        Self::with_files(cluster, cluster.files.clone())
    }

    /// As [`Self::new`], with other input than that of the test.
    pub(super) fn with_files(
        cluster: &'a Cluster<'a, O>,
        files: ModelDisk,
    ) -> Result<Self, String> {
        let mut work = Self {
            cluster,
            files,
            modelled: Lines::new(),
            reference: None,
            records_per_turn: 1,
            pace: Pace::ALL,
            verdict: Mutex::default(),
        };
        let job = work.build(&cluster.describe)?;
        let next = cluster.next.as_ref().map(|next| work.build(next)).transpose()?;
        if let Expect::Model = cluster.expect {
            work.modelled = work.model_output(&job)?;
            let next = next.map(|next| work.model_output(&next)).transpose()?;
            let differs = |next: &Lines| !all_differences(&work.modelled, next).is_empty();
            if next.as_ref().is_some_and(differs) {
                return Err("the two versions write different lines, and the time of the change \
                            decides which of them there are: check the output with .expect(...)"
                    .into());
            }
        }
        let records = records(&job, &work.files())?;
        work.records_per_turn = records.div_ceil(TURNS).max(1);
        // Without pauses, a small input would be over before the first fault.
        let reads = (records + work.files.names().count()).max(1);
        work.pace = Pace::once_in(1 + (TURNS / reads).min(PAUSE_MAX) as u64);
        Ok(work)
    }

    /// Takes the verdict on the run that was judged last.
    pub(super) fn take_verdict(&self) -> Option<Verdict> {
        self.verdict.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// The output of a job according to the reference model.
    fn model_output(&self, job: &Job) -> Result<Lines, String> {
        let disk = self.files();
        Ok(self.with_servers(modelled(job, &disk)?, &disk))
    }

    /// Adds the output on the servers beside a disk to the lines of its files.
    fn with_servers(&self, mut lines: Lines, disk: &ModelDisk) -> Lines {
        self.cluster.servers.iter().for_each(|server| server.add_output(disk, &mut lines));
        lines
    }

    fn build(&self, describe: &Describe<'a, O>) -> Result<Job, String> {
        let Cluster { parallelism, options, .. } = self.cluster;
        let settings = Settings { parallelism: *parallelism, key_groups: KEY_GROUPS_DEFAULT };
        let mut app = App::new(NAME, options.clone(), settings);
        describe(&mut app)?;
        app.finish()
            .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }
}

impl<O: Clone + Sync> Jobs for UserWork<'_, O> {
    fn job(&self, _: u64) -> Result<Job, String> {
        self.build(&self.cluster.describe)
    }

    fn job_for(&self, process: u64, order: &LaunchOrder) -> Result<Job, String> {
        match &self.cluster.next {
            Some(next) if order.spec.binary == NEXT => self.build(next),
            _ => self.job(process),
        }
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(self.cluster.epoch_interval)
    }

    fn guarantee(&self) -> Guarantee {
        self.cluster.guarantee
    }
}

impl<O: Clone + Sync> Work for UserWork<'_, O> {
    fn specs(&self) -> Vec<AppSpec> {
        vec![spec(NAME, self.cluster.executors)]
    }

    fn version(&self, of: &AppSpec, _: u64, _: bool) -> Option<AppSpec> {
        let is_there = self.cluster.next.is_some() && of.binary != NEXT;
        is_there.then(|| AppSpec { binary: NEXT.into(), ..of.clone() })
    }

    fn files(&self) -> ModelDisk {
        let mut disk = self.files.clone();
        self.cluster.servers.iter().for_each(|server| server.offer(&mut disk));
        disk
    }

    fn records_per_turn(&self) -> usize {
        self.records_per_turn
    }

    fn pace(&self) -> Pace {
        self.pace
    }

    fn is_timed(&self) -> bool {
        !self.cluster.turmoil
    }

    fn is_narrated(&self) -> bool {
        true
    }

    fn feed(&self, _: u64) {}

    fn punctual(&self) -> bool {
        false
    }

    fn judge(&self, output: &Output<'_>) -> (Vec<String>, u64) {
        let found = self.with_servers(lines(output.disk, &self.files), output.disk);
        let count = found.values().map(|lines| lines.len() as u64).sum();
        let wrong = match &self.cluster.expect {
            Expect::Model => all_differences(&self.modelled, &found),
            Expect::Given(expected) => {
                let found: Vec<String> = found.values().flatten().cloned().collect();
                differences("the output", self.reference.as_ref().unwrap_or(expected), &found)
            }
            Expect::Judge(judge) => judge(&found, output).err().into_iter().collect(),
        };
        let verdict = Verdict { lines: found, is_wrong: !wrong.is_empty() };
        *self.verdict.lock().unwrap_or_else(PoisonError::into_inner) = Some(verdict);
        (wrong, count)
    }
}
