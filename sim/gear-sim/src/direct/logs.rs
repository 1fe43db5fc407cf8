//! Logs that are written and rotated while a job follows them, and while it does not run. Such a
//! job never ends by itself: the user stops it once every line has arrived, and some time has
//! passed in which a line could arrive twice. If a process is lost in that time, its lines have to
//! arrive again first.

use gear_connectors::model::ModelDisk;
use gear_core::cluster::host::Faults;
use gear_core::effect::Place;
use gear_core::protocol::message::Input;
use gear_core::time::Duration;

use super::world::{Event, World};
use crate::workload::logs::Counts;
use crate::workload::sink;

/// How often the simulator checks whether every line has arrived.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long the job runs on after that. New files are looked for every second.
const GOES_ON: Duration = Duration::from_millis(1_500);
/// After this time without a change, the job is stopped in any case. Missing lines are lost.
const PATIENCE: Duration = Duration::from_secs(30);
/// The programs do at most this much while the job does not run.
const STEPS_MAX: u64 = 12;
const END_LOST: &str = "a log has lost its end";

impl<F: Faults> World<'_, F> {
    /// Starts the programs, if the job follows their logs.
    pub(super) fn begin_logs(&mut self) {
        if self.programs.is_some() {
            self.write_later();
            self.at(self.now + LOOK_EVERY, 0, Event::Look);
        }
    }

    fn write_later(&mut self) {
        let pause = self.programs.as_mut().map(|programs| programs.pause());
        self.at(self.now + pause.unwrap_or_default(), 0, Event::Write);
    }

    /// A program writes to its log, or the log is rotated.
    pub(super) fn write(&mut self) {
        if self.write_once() {
            self.write_later();
        }
    }

    fn write_once(&mut self) -> bool {
        let Some(mut programs) = self.programs.take() else { return false };
        let mut files = std::mem::replace(&mut self.files, ModelDisk::new(0));
        programs.now = self.now;
        let happened = programs.step(&mut files, || self.arrived(None));
        (self.programs, self.files) = (Some(programs), files);
        let Some(what) = happened else { return false };
        self.last_change = self.now;
        self.trace.note(self.now, what, &[]);
        *self.fired.entry(what).or_default() += 1;
        true
    }

    /// The programs write on while the job does not run.
    pub(super) fn write_meanwhile(&mut self) {
        self.last_change = self.now;
        if self.programs.is_some() {
            self.set_down(true);
            (0..self.additions.below(STEPS_MAX)).for_each(|_| {
                self.write_once();
            });
            self.set_down(false);
        }
    }

    /// The power goes, and logs lose lines that the job has counted.
    pub(super) fn lose_ends_of_logs(&mut self) {
        let Some(mut programs) = self.programs.take() else { return };
        let arrived = self.arrived(None);
        programs.now = self.now;
        if programs.lose_power(&mut self.files, &arrived) {
            self.trace.note(self.now, END_LOST, &[]);
            self.count(END_LOST);
        }
        self.programs = Some(programs);
    }

    fn set_down(&mut self, is_down: bool) {
        if let Some(programs) = &mut self.programs {
            programs.set_down(is_down);
        }
    }

    /// Stops the job soon if every line has arrived. Otherwise plans the next check.
    pub(super) fn look_for_lines(&mut self) {
        let (programs, process) = (self.programs.as_ref(), self.current);
        let is_through = programs.is_some_and(|it| it.are_through(|| self.arrived(Some(process))));
        if is_through || self.now > self.last_change + PATIENCE {
            self.at(self.now + GOES_ON, process, Event::Leave);
        } else {
            self.at(self.now + LOOK_EVERY, 0, Event::Look);
        }
    }

    /// The user stops the job for good, if this process still runs it. Otherwise lines that had not
    /// committed are gone with the process, and the next one has to read them again.
    pub(super) fn leave(&mut self, process: u64) {
        if process != self.current {
            self.look_for_lines();
            return;
        }
        // The process may also be lost before it has stopped.
        self.at(self.now + GOES_ON, process, Event::Leave);
        if self.leaves != Some(process) {
            self.leaves = Some(process);
            self.hear(process, Place::AppMaster, Input::Stop);
        }
    }

    /// The rows in the visible output files and in those that this process is writing, and the
    /// records in the quarantine. What lost processes were writing may never become visible.
    fn arrived(&self, writer: Option<u64>) -> Counts {
        let files = self.disk.below("").filter(|(path, _)| {
            path.starts_with(sink::OUT) || writer.is_some_and(|it| sink::is_staged_by(it, path))
        });
        // A visible file that ends within a row is reported at the end.
        let rows = files.flat_map(|(_, bytes)| sink::rows(bytes).unwrap_or_default());
        let aside = self.commits.quarantined(&self.store).unwrap_or_default();
        let mut arrived = Counts::new();
        for row in rows.chain(aside.into_iter().map(|(_, bytes)| bytes)) {
            *arrived.entry(row).or_default() += 1;
        }
        arrived
    }
}
