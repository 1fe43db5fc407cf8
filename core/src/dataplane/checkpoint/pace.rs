//! How quickly epochs follow each other after the start of an app that runs at most once.

use crate::time::Duration;

/// The time until the next epoch. It doubles with each one until it is that of the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EpochRampUp(Duration);

impl EpochRampUp {
    /// The pace after a start.
    pub(super) const START: Self = Self(Duration::from_millis(10));

    /// The time from the epoch that starts now to the next one. `interval` is that of the user.
    pub(super) fn next_wait(&mut self, interval: Duration) -> Duration {
        let wait = interval.min(self.0);
        self.0 = wait * 2;
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_slow_down_to_the_interval_of_the_user() {
        let mut pace = EpochRampUp::START;
        let waits = [0; 5].map(|_| pace.next_wait(Duration::from_millis(50)).as_millis());
        assert_eq!(waits, [10, 20, 40, 50, 50]);
    }
}
