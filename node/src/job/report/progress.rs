//! The progress display on a terminal while a job runs.

use std::io::{IsTerminal as _, stdin};
use std::time::{Duration, Instant};

use gear_core::dataplane::task::Figures;
use gear_core::dsl::Job;
use gear_core::effect::Level;
use gear_core::id::{Epoch, TaskId};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::job::options::RuntimeOptions;
use crate::runtime::print;

/// A progress bar on standard error, which is hidden if that is not a terminal.
pub(crate) struct Progress {
    bar: ProgressBar,
    /// When the bar appears; none if it is there, or never appears.
    appears: Option<Instant>,
    quiet: bool,
}

/// Shorter runs have no bar: what a function of the job prints would leave a copy of it behind.
const APPEARS_AFTER: Duration = Duration::from_secs(1);

const BAR: &str = "{spinner} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}  {msg}";
const SPINNER: &str = "{spinner} {elapsed}  {msg}";

impl Progress {
    pub(crate) fn new(job: &Job, total_bytes: Option<u64>, options: &RuntimeOptions) -> Self {
        let style = style(if total_bytes.is_some() { BAR } else { SPINNER });
        let hidden = ProgressDrawTarget::hidden();
        let bar = ProgressBar::with_draw_target(total_bytes, hidden).with_style(style);
        let has_bar = !options.quiet && !uses_terminal(job);
        let appears = has_bar.then(|| Instant::now() + APPEARS_AFTER);
        Self { bar, appears, quiet: options.quiet }
    }

    /// Draws the bar, if it is shown. Only then does this ask for the metrics of the tasks.
    pub(crate) fn draw<M>(&mut self, committed: Option<Epoch>, metrics: M)
    where
        M: FnOnce() -> Vec<(TaskId, Figures)>,
    {
        if self.appears.is_some_and(|at| at <= Instant::now()) {
            self.appears = None;
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        if self.bar.is_hidden() {
            return;
        }
        let figures = metrics();
        let sources = || figures.iter().map(|(_, figures)| figures).filter(|f| f.is_source);
        let bytes: u64 = sources().map(|figures| figures.bytes_in).sum();
        let records: u64 = sources().map(|figures| figures.records_in).sum();
        let committed = committed.unwrap_or_default().0;
        self.bar.set_position(bytes);
        let aside = figures.iter().map(|(_, figures)| figures.quarantined).sum::<u64>();
        self.bar.set_message(format!("{records} records, {committed} epochs, {aside} quarantined"));
        self.bar.tick();
    }

    /// Prints a message for the user that is not an error.
    pub(crate) fn say(&self, text: &str) {
        if !self.quiet {
            self.bar.suspend(|| print::tell(text));
        }
    }

    /// Prints or logs a notice of the engine.
    pub(crate) fn notice(&self, level: Level, text: &str) {
        print::before_quoting_records(level);
        match level {
            Level::Info => self.say(text),
            Level::Warning => self.bar.suspend(|| print::notice(level, text)),
            // An error ends the job, and is printed at the end.
            Level::Error => print::notice(Level::Info, text),
        }
    }

    pub(crate) fn finish(&self) {
        self.bar.finish_and_clear();
    }
}

/// True if the job reads what a user types on the terminal, or if its output appears there. The bar
/// would erase what is typed, and leave copies of itself between the lines of the output.
fn uses_terminal(job: &Job) -> bool {
    let reads = job.sources.iter().any(|source| source.connector.reads_stdin());
    let writes = job.sinks.iter().any(|sink| sink.connector.writes_stdout());
    // In `job | less` and `job | grep`, the other program shows the output.
    let is_file = || std::fs::metadata("/dev/fd/1").is_ok_and(|out| out.is_file());
    reads && stdin().is_terminal() || writes && !is_file()
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template is a constant")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_bar_asks_for_no_metrics() {
        let mut progress = Progress { bar: ProgressBar::hidden(), appears: None, quiet: false };
        progress.draw(Some(Epoch(1)), || unreachable!("the user does not see them"));
    }
}
