//! New partitions of the input that appear while a job runs. Such a job never ends, so the
//! simulator watches it until it has processed the whole input.

use gear_core::cluster::host::Faults;
use gear_core::time::{Duration, Time};

use super::process::built;
use super::world::{Event, World};

/// The next partition appears within this time, in nanoseconds.
const GROWS_WITHIN: u64 = 200_000_000;
/// How often the simulator checks whether the whole input is processed.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How long the job runs on after that. A record that comes twice comes late.
const GOES_ON: Duration = Duration::from_millis(300);

impl<F: Faults> World<'_, F> {
    /// Starts to add partitions, if the input of the job grows.
    pub(super) fn begin_growth(&mut self) {
        if self.config.topics.is_some_and(|topics| topics.grows) {
            self.grow_later();
            self.at(self.now + LOOK_EVERY, 0, Event::Look);
        }
    }

    fn grow_later(&mut self) {
        let at = Time(self.now.0 + 1 + self.additions.below(GROWS_WITHIN));
        self.at(at, 0, Event::Grow);
    }

    /// Adds a partition to the input.
    pub(super) fn grow(&mut self) {
        let (Some(brokers), Some(topics)) = (&self.brokers, &self.config.topics) else { return };
        let sources = self.config.sources.as_slice();
        if topics.grow(brokers.cluster(), sources, &mut self.additions) {
            self.count("a partition turned up");
            self.grow_later();
        }
    }

    /// Ends the run soon if the job has processed its whole input. Otherwise plans the next check.
    pub(super) fn look_whether_through(&mut self) {
        let (Some(brokers), Some(topics)) = (&self.brokers, &self.config.topics) else { return };
        let (sources, build) = (&self.config.sources, || built(self.config, self.backfill, 0));
        if topics.is_through(brokers, sources, build, &self.commits, &self.store) {
            self.at(self.now + GOES_ON, 0, Event::Leave);
        } else {
            self.at(self.now + LOOK_EVERY, 0, Event::Look);
        }
    }
}
