//! The stand-in for the machine's clock, which the functions of a job read with `now()`.

use std::cell::Cell;

use gear_core::time::WallTime;

thread_local! {
    static SHOWN: Cell<Option<WallTime>> = const { Cell::new(None) };
}

/// Until this is dropped, a test decides the time on this thread.
#[derive(Debug)]
pub struct SimulatedClock(Option<WallTime>);

impl SimulatedClock {
    /// Begins with this time.
    #[must_use]
    pub fn show(wall: WallTime) -> Self {
        Self(SHOWN.replace(Some(wall)))
    }

    /// Sets the clock of this thread, if a test has one.
    pub fn set(wall: WallTime) {
        SHOWN.set(SHOWN.get().and(Some(wall)));
    }

    /// Its time, if a test has one.
    #[inline]
    #[must_use]
    pub fn now() -> Option<WallTime> {
        SHOWN.get()
    }
}

impl Drop for SimulatedClock {
    fn drop(&mut self) {
        SHOWN.set(self.0);
    }
}
