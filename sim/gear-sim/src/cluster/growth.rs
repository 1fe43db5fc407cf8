//! New partitions of the input that appear while apps run. Such apps never end, so the simulator
//! watches them until they have processed the whole input.

use gear_core::id::AppId;
use gear_core::time::{Duration, Time};

use super::world::{Event, World};

/// The next partition appears within this time, in nanoseconds.
const GROWS_WITHIN: u64 = 3_000_000_000;
/// How long apps run on after they have processed everything. A record that comes twice comes late.
const GOES_ON: Duration = Duration::from_secs(1);
/// The rare state in which the input gets another partition.
const TURNED_UP: &str = "a partition turned up";

impl World<'_> {
    /// Plans the next partition, if the input of the app grows.
    pub(crate) fn grow_later(&mut self, home: AppId) {
        if self.work.goes_on() {
            let at = Time(self.now.0 + 1 + self.random.growth.below(GROWS_WITHIN));
            self.push(at, Event::Grow { home });
        }
    }

    /// Adds a partition to the input.
    pub(crate) fn grow(&mut self, home: AppId) {
        let services = self.services.get(&home);
        let Some(brokers) = services.and_then(|it| it.brokers.as_ref()) else { return };
        if self.work.grow(brokers.cluster(), &mut self.random.growth) {
            self.trace.write(self.now, || format!("a partition turns up for {home}"));
            self.seen(TURNED_UP);
            self.grow_later(home);
        }
    }

    /// Lets apps that have processed their whole input run on for a while.
    pub(crate) fn go_on(&mut self) {
        if self.work.goes_on() {
            self.run_until(self.now + GOES_ON, |_| false);
        }
    }
}
