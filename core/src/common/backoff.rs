//! Exponential back-off between retries.

use crate::time::Duration;

/// Pauses between retries that double from the first to the longest.
///
/// They have no jitter, because `core` draws no random numbers.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    /// Pauses that begin with `first` and never exceed `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// The pause that no other exceeds.
    #[must_use]
    pub const fn longest(self) -> Duration {
        self.longest
    }

    /// The pause that follows this many earlier pauses in a row.
    #[must_use]
    pub fn pause(self, earlier: u32) -> Duration {
        self.longest.min(self.first.saturating_mul(2_u32.saturating_pow(earlier)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_however_many_retries_fail() {
        let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
        let pauses = [0, 1, 3, 4, 32, u32::MAX].map(|earlier| backoff.pause(earlier).as_millis());
        assert_eq!(pauses, [100, 200, 800, 1000, 1000, 1000]);
    }
}
