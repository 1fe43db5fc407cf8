//! What can go wrong in a connector, and how long the kit waits before it tries again.

use std::error::Error;
use std::fmt;
use std::pin::pin;
use std::time::Instant;

use gear_core::common::backoff::Backoff;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::{Duration, Time};

use crate::common::errors::with_causes;
use crate::common::runtime::{wait_until, within};

/// Pauses between tries.
const BACK_OFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// The failure in a row that causes the first warning. One lost connection is not news.
const WARNED_FAILURE: u32 = 2;
/// Interval between warnings about one outage.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Why a call to a server has failed. `?` turns any error into [`Failure::again`].
///
/// Users read its text, so leave secrets out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    reason: String,
    is_final: bool,
}

impl Failure {
    /// The same call can succeed later. The kit repeats it after growing pauses, and warns.
    pub fn again(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), is_final: false }
    }

    /// A person has to act, so the job stops. Say what to do.
    pub fn stop(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), is_final: true }
    }

    /// True if it was made by [`Self::stop`].
    #[must_use]
    pub const fn is_final(&self) -> bool {
        self.is_final
    }

    /// Says which server it is about.
    #[must_use]
    pub fn of(self, server: impl fmt::Display) -> Self {
        Self { reason: format!("{server}: {}", self.reason), ..self }
    }

    /// The answer of a driver that talks to this place.
    pub(crate) fn into_io_error(self, location: &str) -> IoError {
        let kind = if self.is_final { IoErrorKind::Other } else { IoErrorKind::Unavailable };
        IoError { path: location.to_owned(), reason: self.reason, kind }
    }
}

impl<E: Into<Box<dyn Error>>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::again(with_causes(&*error.into()))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// Why a record can never be written. It is quarantined. `?` and `.into()` make one of any error
/// or text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    pub(crate) reason: String,
    pub(crate) keeps_output: bool,
}

impl Refused {
    /// What the writer has appended is delivered in place of the record, such as the deletion of
    /// its key. A replay from the quarantine that is refused again delivers nothing.
    #[must_use]
    pub fn keep_output(self) -> Self {
        Self { keeps_output: true, ..self }
    }
}

impl<E: Into<Box<dyn Error>>> From<E> for Refused {
    fn from(error: E) -> Self {
        Self { reason: with_causes(&*error.into()), keeps_output: false }
    }
}

/// Waits for a call to a server, but not longer than `limit`.
pub fn call<T>(
    limit: Duration,
    future: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    // Some clients need the runtime when they are dropped.
    let result = within(|| wait_until(pin!(future), Instant::now() + limit));
    result.unwrap_or_else(|| {
        Err(Failure::again(format_args!("no answer came within {} s", limit.as_secs_f32())))
    })
}

/// The failures of a server since its last success.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outage {
    failures: u32,
    warned: Option<Time>,
}

impl Outage {
    /// Notes a failure. Returns when to try again, and true if the user should get a warning.
    pub fn fail(&mut self, now: Time) -> (Time, bool) {
        let at = now + BACK_OFF.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        let warns = self.failures >= WARNED_FAILURE
            && self.warned.is_none_or(|warned| now.since(warned) >= WARN_EVERY);
        if warns {
            self.warned = Some(now);
        }
        (at, warns)
    }

    /// Notes a success.
    pub const fn end(&mut self) {
        self.failures = 0;
    }

    /// True if the last call has failed.
    pub const fn lasts(&self) -> bool {
        self.failures > 0
    }
}
