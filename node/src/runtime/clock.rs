//! The time of the machine's clock, for records that have no time of their own.

use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::time::EventTime;

use crate::runtime::drivers::clock::wall;

/// The time that the machine's clock shows, for records that have no time of their own:
/// `.timed("now", Watermarks::monotonic(), |_| now())`.
///
/// It is the time at which a record is processed. So a job that reads the same input again gives
/// the records other times, and a job that resumes after a crash does so for the records that it
/// reads again. In a [`Harness`](crate::job::testing::Harness) and on a simulated cluster, it is
/// the time of the test.
///
/// For windows in processing time, write `.watermarks(Watermarks::wall_clock())` instead: event
/// time then also continues when no record comes.
#[must_use]
pub fn now() -> EventTime {
    EventTime(SimulatedClock::now().unwrap_or_else(wall).0)
}

#[cfg(test)]
mod tests {
    use gear_core::time::WallTime;

    use super::*;

    #[test]
    fn a_test_sets_the_time_until_it_ends() {
        const YEAR_2020: EventTime = EventTime::from_seconds(1_577_836_800);
        assert!(now() > YEAR_2020);
        {
            let _outer = SimulatedClock::show(WallTime(5));
            drop(SimulatedClock::show(WallTime(7)));
            assert_eq!(now(), EventTime(5));
        }
        assert!(now() > YEAR_2020);
    }
}
