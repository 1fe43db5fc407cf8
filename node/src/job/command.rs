//! The command line of a job's binary.

use std::fmt::Debug;
use std::process::ExitCode;

use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Parser};
use gear_connectors::driver::os::is_unread;
use gear_core::common::dag::{explain_dot, explain_text};
use gear_core::dsl::{App, Job, Settings};
use gear_core::protocol::control::ExecutorRange;

use crate::job::capture::CaptureOptions;
use crate::job::embedded::{self, Arguments, VaryingOption};
use crate::job::options::{Explain, Result, RuntimeOptions, has_room_for, with_room};
use crate::job::parsed::ParsedCommand;
use crate::job::process::{self, JobQuestion};
use crate::job::replace_rows::{self, ReplaceRows};
use crate::job::report::Report;
use crate::job::savepoint::SavepointOption;
use crate::runtime::drivers::CHILD;
use crate::runtime::drivers::guard::CatchPanic;
use crate::runtime::print::log::start_logging;
use crate::runtime::{print, quarantine};

/// The exit code of a job that has finished, and whose results lack quarantined records.
const INCOMPLETE: u8 = 3;

/// The options type of a job without options of its own.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct NoOptions {}

#[derive(Parser)]
struct Cli<O: Args> {
    #[command(flatten)]
    job: O,
    #[command(flatten)]
    runtime: RuntimeOptions,
    /// What `gear-node submit --executors 2..16` passes on.
    #[arg(long, hide = true)]
    autoscale_executors: Option<ExecutorRange>,
}

/// The complete `main` of a job's binary: parses the command line, then runs the job or explains
/// it.
pub fn main<O, F>(name: &'static str, job: F) -> ExitCode
where
    O: Args + Clone + Debug,
    F: Fn(&mut App<O>) -> Result<()>,
{
    JobMain::new(name, job).run()
}

/// Like [`main`], but also calls `after` with the job's options when the job has finished, in this
/// run or in an earlier one.
pub fn main_with<O, F, A>(name: &'static str, job: F, after: A) -> ExitCode
where
    O: Args + Clone + Debug,
    F: Fn(&mut App<O>) -> Result<()>,
    A: FnOnce(&O, &Report) -> Result<()>,
{
    JobMain::new(name, job).after(after).run()
}

/// What the author adds to the end of a job.
type AfterJob<'a, O> = dyn FnOnce(&O, &Report) -> Result<()> + 'a;

/// The `main` of a job's binary, for a job that needs more than [`main`] offers.
pub struct JobMain<'a, O, F> {
    name: &'static str,
    job: F,
    after: Box<AfterJob<'a, O>>,
    varying: Vec<VaryingOption>,
}

impl<O, F> Debug for JobMain<'_, O, F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobMain").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<'a, O, F> JobMain<'a, O, F>
where
    O: Args + Clone + Debug,
    F: Fn(&mut App<O>) -> Result<()>,
{
    /// The binary of the job with this name.
    pub fn new(name: &'static str, job: F) -> Self {
        Self { name, job, after: Box::new(|_, _| Ok(())), varying: Vec::new() }
    }

    /// Calls `after` with the job's options when the job has finished, in this run or in an earlier
    /// one. What it prints is the job's output. If it returns an error because the reader of
    /// standard output has gone, as in `job | head`, the program ends without a message.
    #[must_use]
    pub fn after(mut self, after: impl FnOnce(&O, &Report) -> Result<()> + 'a) -> Self {
        self.after = Box::new(after);
        self
    }

    /// Names an option that only changes what [`Self::after`] prints, by its field. It may be
    /// different each time: any other option belongs to the job, whose state cannot be used with
    /// another value.
    #[must_use]
    pub fn display_option(mut self, field: &'static str) -> Self {
        self.varying.push(VaryingOption::Display(field));
        self
    }

    /// Names an option that only says how to reach a server, by its field: an address, a user, or a
    /// file with a certificate or a password. It may be different each time the job is started.
    ///
    /// The job continues from its state with the new value. If the state belongs to another Kafka
    /// cluster than the one that answers, the source and the sink notice it by the cluster's id.
    #[must_use]
    pub fn connection_option(mut self, field: &'static str) -> Self {
        self.varying.push(VaryingOption::Connection(field));
        self
    }

    /// Parses the command line, then runs the job or explains it.
    pub fn run(self) -> ExitCode {
        let Self { name, job, after, varying } = self;
        print::tell_panics();
        if std::env::var_os(CHILD).is_some() {
            return process::run(name, &|arguments| {
                let words = std::iter::once(name).chain(arguments.iter().map(String::as_str));
                let matches = command_of::<O>(name).try_get_matches_from(words)?;
                let cli = Cli::from_arg_matches(&matches)?;
                Ok(ParsedCommand::new(cli, matches, &varying, &job))
            });
        }
        // Panics of the job's operators are handled first, so this comes before the next line.
        let _ = CatchPanic::new();
        print::forgive_failed_prints();
        // The outline needs no arguments, so it comes before they are parsed.
        if JobQuestion::asked() == Some(JobQuestion::Outline) {
            return process::print_outline(name, &command_of::<O>(name));
        }
        let command = command_of::<O>(name);
        // A node asks for the description, and must refuse these options before it starts an app.
        let is_own = JobQuestion::asked().is_none();
        let can_capture = is_own && has_room_for::<CaptureOptions>(&command);
        let command = if can_capture { CaptureOptions::augment_args(command) } else { command };
        let can_save = can_capture && has_room_for::<SavepointOption>(&command);
        let command = if can_save { SavepointOption::augment_args(command) } else { command };
        let matches = command.try_get_matches();
        let matches = matches.unwrap_or_else(|error| print::exit_with(&error));
        let cli = match Cli::<O>::from_arg_matches(&matches) {
            Ok(cli) => cli,
            Err(error) => print::exit_with(&error),
        };
        let capture = can_capture.then(|| CaptureOptions::from_arg_matches(&matches)).transpose();
        let capture = capture.unwrap_or_else(|error| print::exit_with(&error));
        let savepoint = can_save.then(|| SavepointOption::from_arg_matches(&matches)).transpose();
        let savepoint = savepoint.unwrap_or_else(|error| print::exit_with(&error));
        let options = cli.job.clone();
        let after = |report: &Report| after(&options, report);
        let parsed = ParsedCommand::new(cli, matches, &varying, &job);
        ParsedCommand { capture, savepoint, ..parsed }.run(name, Box::new(after))
    }
}

fn command_of<O: Args>(name: &'static str) -> clap::Command {
    let about = format!("The job {name}, run by Gear in this process");
    with_room::<ReplaceRows>(Cli::<O>::command().name(name).about(about))
}

/// What a job's binary does when the job has finished.
type After<'a> = dyn FnOnce(&Report) -> Result<()> + 'a;

impl<'a> ParsedCommand<'a> {
    fn new<O, F>(
        cli: Cli<O>,
        matches: ArgMatches,
        varying: &[VaryingOption],
        describe: &'a F,
    ) -> Self
    where
        O: Args + Clone + Debug + 'a,
        F: Fn(&mut App<O>) -> Result<()>,
    {
        let Cli { job, runtime, autoscale_executors: range } = cli;
        let options = Arguments::new(format!("{job:?}"), &command_of::<O>(""), &matches, varying);
        let replaces_rows = replace_rows::is_given(&matches);
        let describe = move |app: &mut App<O>| match replaces_rows {
            true => Ok(replace_rows::check(app.replacing_rows(describe)?)?),
            false => describe(app),
        };
        Self {
            command: || command_of::<O>(""),
            matches,
            options,
            runtime,
            range,
            capture: None,
            savepoint: None,
            describe: Box::new(move |name, settings| build(name, job.clone(), settings, describe)),
        }
    }

    /// Runs the job in this process, explains it or describes it.
    fn run(self, name: &str, after: Box<After<'_>>) -> ExitCode {
        start_logging(&self.runtime.log);
        if let Some(question) = JobQuestion::asked() {
            return process::answer(question, name, &self);
        }
        match self.start(name) {
            Ok(None) => ExitCode::SUCCESS,
            Ok(Some(report)) => self.finish(name, &report, after),
            Err(error) => failed(name, error.as_ref()),
        }
    }

    fn start(&self, name: &str) -> Result<Option<Report>> {
        if self.runtime.show_quarantine {
            let store = embedded::open_store(
                name,
                &embedded::state_folder(name, &self.runtime),
                &self.runtime,
            )?;
            quarantine::write(store.objects().as_ref(), &mut std::io::stdout().lock())??;
            return Ok(None);
        }
        if let Some(option) = self.options.unknown_option() {
            return Err(format!("`{option}`: the job has no such option").into());
        }
        if self.range.is_some() && self.runtime.explain.is_none() {
            return Err("a range of executors needs a cluster: see `gear-node submit`".into());
        }
        let job = self.build(name)?;
        let saved = self.savepoint.as_ref().map(|it| it.run(name, &self.runtime)).transpose()?;
        let captured = self.capture.as_ref().map(|it| it.run(&job, &self.runtime)).transpose()?;
        if saved == Some(true) || captured == Some(true) {
            return Ok(None);
        }
        for warning in &job.warnings {
            tracing::warn!(target: "gear", "{warning}");
        }
        match self.runtime.explain {
            Some(Explain::Text) => print::show(explain_text(&job.graph))?,
            Some(Explain::Dot) => print::show(explain_dot(&job.graph))?,
            None => {
                embedded::stop_on_interrupt();
                return Ok(Some(embedded::run_with(&job, &self.options, &self.runtime)?));
            }
        }
        Ok(None)
    }

    fn finish(&self, name: &str, report: &Report, after: Box<After<'_>>) -> ExitCode {
        let stopped = matches!(report.outcome, gear_core::app::Outcome::Stopped { .. });
        if !stopped && let Err(error) = after(report) {
            return failed(name, error.as_ref());
        }
        if !self.runtime.quiet {
            print::tell(report.summary());
        }
        // Records that are missing in the result are worth a message in any case.
        report.refused_lines().iter().for_each(print::tell);
        if report.refused.iter().any(|refused| !refused.are_dead_letters) {
            match &report.quarantine_file {
                Some(file) => {
                    print::tell(format_args!("all quarantined records are in {}", file.display()));
                }
                // The command itself may have secrets, which must not reach a log.
                None => print::tell("to see all quarantined records, add --show-quarantine"),
            }
        }
        if let Some(failure) = report.incomplete(&self.runtime) {
            print::tell(format_args!("{name}: {failure}"));
            return ExitCode::from(INCOMPLETE);
        }
        // The exit code by which a shell reports a process that an interrupt has ended.
        if stopped { ExitCode::from(130) } else { ExitCode::SUCCESS }
    }
}

/// Ends the program with an error. It says nothing if the reader of standard output has gone, as in
/// `job | head` or when the terminal is closed.
fn failed(name: &str, error: &(dyn std::error::Error + 'static)) -> ExitCode {
    if error.downcast_ref::<std::io::Error>().is_some_and(is_unread) {
        return ExitCode::from(print::BROKEN_PIPE);
    }
    print::tell(format_args!("{name}: {error}"));
    ExitCode::FAILURE
}

/// Describes a job and checks it.
///
/// # Errors
/// The error that the function returned, or all mistakes in the job.
pub fn build<O, F>(name: &str, options: O, settings: Settings, describe: F) -> Result<Job>
where
    F: Fn(&mut App<O>) -> Result<()>,
{
    let mut app = App::new(name, options, settings);
    describe(&mut app)?;
    let job = app.finish().map_err(|errors| {
        let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
        lines.join("\n")
    })?;
    super::targets::check_files(&job)?;
    Ok(job)
}
