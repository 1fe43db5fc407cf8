//! Timeouts for calls to HDFS, and the pauses between retries.

use std::time::Duration;

use gear_core::common::backoff::Backoff;

use super::{CALL_MAX_DEFAULT, START_WAIT_MAX, WAIT_MAX_DEFAULT};

/// The first pause: a name node that was only busy answers the next attempt.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause, so that a service that is back is noticed soon.
const PAUSE_MAX: Duration = Duration::from_secs(2);

const CALL_VARIABLE: &str = "GEAR_HDFS_CALL_SECONDS";
const WAIT_VARIABLE: &str = "GEAR_HDFS_WAIT_SECONDS";

/// A time limit in the environment that is not valid.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{variable}={value} is not a time limit; set a number of seconds, at least 1, such as 20")]
pub struct LimitError {
    variable: &'static str,
    value: String,
}

/// Time limits for HDFS.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The timeout of one call.
    pub call: Duration,
    /// How long temporary failures are retried.
    pub wait: Duration,
}

impl Limits {
    /// Reads `GEAR_HDFS_CALL_SECONDS` and `GEAR_HDFS_WAIT_SECONDS` from the environment.
    ///
    /// # Errors
    /// [`LimitError`] if a value is not valid.
    pub fn from_environment() -> Result<Self, LimitError> {
        Self::from(|variable| std::env::var_os(variable).map(|it| it.to_string_lossy().into()))
    }

    fn from(value: impl Fn(&str) -> Option<String>) -> Result<Self, LimitError> {
        let seconds = |variable, default| match value(variable) {
            None => Ok(default),
            Some(value) => match value.parse() {
                Ok(seconds @ 1..) => Ok(Duration::from_secs(seconds)),
                _ => Err(LimitError { variable, value }),
            },
        };
        Ok(Self {
            call: seconds(CALL_VARIABLE, CALL_MAX_DEFAULT)?,
            wait: seconds(WAIT_VARIABLE, WAIT_MAX_DEFAULT)?,
        })
    }

    /// How long a starting job retries.
    #[must_use]
    pub fn start(&self) -> Duration {
        self.wait.min(START_WAIT_MAX)
    }
}

/// The pauses between the retries of one request.
#[derive(Clone, Debug)]
pub(crate) struct Retries {
    total: Duration,
    waits: u32,
}

impl Retries {
    pub(crate) const fn new(total: Duration) -> Self {
        Self { total, waits: 0 }
    }

    /// The pause before the next attempt, `since` the first one; `None` if the time for retries is
    /// over.
    pub(crate) fn pause(&mut self, since: Duration) -> Option<Duration> {
        let left = self.total.checked_sub(since).filter(|left| !left.is_zero())?;
        let pause = Backoff::new(PAUSE_MIN, PAUSE_MAX).pause(self.waits).min(left);
        self.waits += 1;
        Some(pause)
    }

    /// True once, after a few attempts: the user should be told.
    pub(crate) const fn should_notify(&self) -> bool {
        self.waits == 3
    }

    /// True if the user has been told.
    pub(crate) const fn has_notified(&self) -> bool {
        self.waits >= 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_a_bound_and_end_with_the_total() {
        let total = Duration::from_secs(10);
        let mut retries = Retries::new(total);
        let (mut since, mut waits, mut told) = (Duration::ZERO, Vec::new(), 0);
        while let Some(pause) = retries.pause(since) {
            told += u32::from(retries.should_notify());
            waits.push(pause.as_millis());
            since += pause;
        }
        assert_eq!(waits, [100, 200, 400, 800, 1_600, 2_000, 2_000, 2_000, 900]);
        assert_eq!((since, told, retries.has_notified()), (total, 1, true));
    }

    #[test]
    fn calls_that_take_the_whole_time_leave_none_to_wait() {
        let mut retries = Retries::new(Duration::from_secs(1));
        assert_eq!(retries.pause(Duration::from_secs(1)), None);
        assert!(!retries.has_notified());
    }

    #[test]
    fn limits_come_from_the_environment_and_are_checked() {
        let none = Limits::from(|_| None).unwrap();
        assert_eq!(none, Limits { call: CALL_MAX_DEFAULT, wait: WAIT_MAX_DEFAULT });
        assert_eq!(none.start(), START_WAIT_MAX);
        let set = Limits::from(|name| (name == WAIT_VARIABLE).then(|| "5".to_owned())).unwrap();
        assert_eq!((set.wait.as_secs(), set.start().as_secs()), (5, 5));
        for wrong in ["0", "", "-1", "5s"] {
            let error = Limits::from(|_| Some(wrong.to_owned())).unwrap_err().to_string();
            assert!(error.contains(CALL_VARIABLE) && error.contains("seconds"), "{error}");
        }
    }
}
