//! The pauses of production's sources. In them, barriers come between what a source has fetched and
//! what it gives.

use gear_core::dataplane::executor::Activity;
use gear_core::time::Time;

use super::world::World;

/// What the sources of a process may read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reads {
    /// The most records in one time slice.
    pub(crate) records: usize,
    /// Until when they read nothing, if they pause.
    pub(crate) pauses_until: Option<Time>,
    /// True if they have caught up with a live stream in a pause.
    pub(crate) is_live: bool,
}

impl Reads {
    /// This many records in each time slice.
    pub(crate) const fn up_to(records: usize) -> Self {
        Self { records, pauses_until: None, is_live: false }
    }
}

impl World<'_> {
    /// What the sources of a process may read at this time of its machine's clock.
    pub(super) fn reads(&self, process: usize, now: Time) -> Reads {
        let (pace, turn) = (self.work.pace(), self.setup.slow.turn);
        let most = self.work.records_per_turn();
        let until = self.processes[process].backend.reads_at;
        let pauses_until = (until > now).then_some(until);
        Reads {
            records: pace.records(0, turn).min(most),
            pauses_until,
            is_live: self.work.is_live(),
        }
    }

    /// Gives an executor its turn. If one of its sources has read, they all pause after it. A time
    /// slice for a barrier must not count, or frequent epochs could take every time slice between
    /// two pauses.
    pub(super) fn give_turn(&mut self, process: usize) -> Activity {
        let activity = self.step(process, |subject, world, fx| subject.turn(world, fx));
        let (now, pause) = (self.local(process), self.work.pace().pause(self.setup.slow.turn));
        let hosted = &mut self.processes[process];
        if hosted.backend.has_read.take() {
            hosted.backend.reads_at = now + pause;
        }
        activity
    }
}
