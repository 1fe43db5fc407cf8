//! Tells a race with a migration from an error that lasts.

use std::sync::{Mutex, MutexGuard, PoisonError};

use gear_connectors::kit::Failure;

use crate::sqlstate::{ACCESS_CLASS, INTERNAL_CLASS, INVALID_SCHEMA_NAME};

/// A table can go, or lose its rights, between any two statements about it.
pub(super) const CODES: [&str; 3] = [ACCESS_CLASS, INTERNAL_CLASS, INVALID_SCHEMA_NAME];
/// No migration gives this many reads in a row the same error.
const TRIES_MAX: u32 = 8;

/// The failure of the last reads, and how many of them have had it in a row.
#[derive(Default)]
pub(super) struct MigrationRaces(Mutex<Option<(Failure, u32)>>);

impl MigrationRaces {
    fn last(&self) -> MutexGuard<'_, Option<(Failure, u32)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The mirror has got on with its work.
    pub(super) fn reset(&self) {
        *self.last() = None;
    }

    /// The next read sees the end of a migration, so a failure that keeps coming is not a race.
    pub(super) fn judge(&self, failure: Failure) -> Failure {
        let mut last = self.last();
        let tries = 1 + last.take().filter(|it| it.0 == failure).map_or(0, |it| it.1);
        *last = Some((failure.clone(), tries));
        if tries < TRIES_MAX { Failure::again(failure) } else { failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_failure_again_and_again_stops_the_mirror() {
        let races = MigrationRaces::default();
        let stops = |table: u32| races.judge(Failure::stop(table)).is_final();
        assert!(!(0..100).any(stops), "a migration drops one table after the other");
        assert!((0..100).all(|_| (races.reset(), !stops(0)).1), "it drops one table each night");
        assert_eq!((1..100).find(|_| stops(1)), Some(TRIES_MAX));
    }
}
