//! A job's command line after it was parsed: what builds, plans and runs the job.

use std::collections::{BTreeMap, BTreeSet};

use clap::parser::ValueSource;
use clap::{ArgMatches, ValueEnum as _};
use gear_connectors::driver::Registry;
use gear_core::app::{AppPlan, Placement};
use gear_core::common::collect::CollectMap;
use gear_core::common::dag::{fit_to_range, scale};
use gear_core::dataplane::executor::Program;
use gear_core::dsl::{Job, Settings};
use gear_core::id::ProcessorId;
use gear_core::protocol::control::ExecutorRange;

use crate::job::capture::CaptureOptions;
use crate::job::embedded::{self, Arguments};
use crate::job::options::{GuaranteeOption, Result, RuntimeOptions};
use crate::job::savepoint::SavepointOption;

/// A parsed command line. The types of the job are hidden behind functions, so that the code that
/// runs a job is compiled once and not again for every job.
pub(crate) struct ParsedCommand<'a> {
    pub(super) command: fn() -> clap::Command,
    pub(super) matches: ArgMatches,
    /// The job's own options.
    pub(super) options: Arguments,
    pub(super) runtime: RuntimeOptions,
    pub(super) range: Option<ExecutorRange>,
    pub(super) capture: Option<CaptureOptions>,
    pub(super) savepoint: Option<SavepointOption>,
    pub(super) describe: Box<Describe<'a>>,
}

/// Describes the job of this name.
type Describe<'a> = dyn Fn(&str, Settings) -> Result<Job> + 'a;

impl ParsedCommand<'_> {
    /// The arguments, with all options that were taken from the environment or from this machine,
    /// so that they mean the same on another machine.
    pub(crate) fn resolved(&self, given: impl Iterator<Item = String>) -> Vec<String> {
        let mut resolved = Vec::new();
        for argument in (self.command)().get_arguments() {
            let id = argument.get_id().as_str();
            let Some(long) = argument.get_long() else { continue };
            if self.matches.value_source(id) != Some(ValueSource::EnvVariable) {
                continue;
            }
            if argument.get_action().takes_values() {
                for value in self.matches.get_raw(id).into_iter().flatten() {
                    resolved.push(format!("--{long}={}", value.to_string_lossy()));
                }
            } else if self.matches.get_flag(id) {
                resolved.push(format!("--{long}"));
            }
        }
        if self.runtime.parallelism.is_none() {
            resolved.push(format!("--parallelism={}", self.parallelism()));
        }
        resolved.extend(given);
        resolved
    }

    /// Number of tasks of each processor that does not set its own.
    pub(crate) fn parallelism(&self) -> u32 {
        let first = self.range.map(|range| range.clamp(self.runtime.parallelism.unwrap_or(0)));
        first.unwrap_or_else(|| self.runtime.parallelism())
    }

    /// Builds the job.
    pub(crate) fn build(&self, name: &str) -> Result<Job> {
        self.build_for_range(name).map(|(job, _)| job)
    }

    /// The job, and the processors that follow its number of executors, if it has a range.
    pub(crate) fn build_for_range(&self, name: &str) -> Result<(Job, BTreeSet<ProcessorId>)> {
        let RuntimeOptions { key_groups, guarantee, .. } = self.runtime;
        let build = |parallelism| -> Result<Job> {
            let mut job = (self.describe)(name, Settings { parallelism, key_groups })?;
            scale(&mut job.graph, &self.runtime.parallelism_of)?;
            Ok(job)
        };
        let Some(range @ ExecutorRange { min, max, .. }) = self.range else {
            return Ok((build(self.parallelism())?, BTreeSet::new()));
        };
        let refused =
            |why: &str| Err(format!("the job cannot have {range} executors: {why}").into());
        if max > key_groups {
            return refused(&format!("it has only {key_groups} key groups, see --key-groups"));
        }
        if guarantee == Some(GuaranteeOption::AtMostOnce) {
            return refused("it runs at most once, so give it a fixed number");
        }
        let (mut job, lowest) = (build(max)?, build(min)?);
        if let Some(source) = job.sources.iter().find(|source| !source.connector.rewinds()) {
            return refused(&format!(
                "`{}` cannot rewind, so each step would lose input",
                source.name
            ));
        }
        let followers = fit_to_range(&mut job.graph, &lowest.graph, min..=max, self.parallelism())?;
        Ok((job, followers))
    }

    /// The options that count for every task, each with its value in effect.
    pub(crate) fn options_of_tasks(&self) -> BTreeMap<String, String> {
        let RuntimeOptions { guarantee, on_bad_record, .. } = &self.runtime;
        let guarantee = guarantee.unwrap_or(GuaranteeOption::ExactlyOnce);
        let values = [
            ("--guarantee", guarantee.to_possible_value()),
            ("--on-bad-record", on_bad_record.to_possible_value()),
        ];
        let named = values.into_iter().filter_map(|(option, value)| Some((option, value?)));
        named.map(|(option, value)| (option.to_owned(), value.get_name().to_owned())).collect_map()
    }

    /// How executors run the job.
    pub(crate) fn program(&self, job: &Job) -> Program {
        embedded::program(job, &self.runtime)
    }

    /// How an app master runs the job on a cluster.
    pub(crate) fn plan(
        &self,
        job: &Job,
        registry: &Registry,
        executors: u32,
    ) -> Result<AppPlan, embedded::RunError> {
        let mut files = crate::runtime::drivers::files(registry);
        let identity = self.options.identity(&job.graph.name);
        let mut plan = embedded::plan(job, identity, &self.runtime, &mut files)?;
        plan.placement = Placement::on_executors(&job.graph, executors);
        Ok(plan)
    }
}
