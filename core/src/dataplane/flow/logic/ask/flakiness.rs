//! Tells a service that fails at random from one that refuses certain records.
//!
//! If a service answers a record that it has just refused while it answered others, its failures
//! say little about the records. The longer such a run of failures was, the more attempts each
//! record needs before it is to blame.

use alloc::collections::VecDeque;
use alloc::string::String;

use crate::time::{Duration, Time};

/// A record gets this many further attempts for each failure of the longest run with an answer.
const ATTEMPTS_PER_FAILURE: u32 = 16;
/// How long such a run counts.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// How long a record gets these attempts. One that times out would otherwise take hours.
const PATIENCE_MAX: Duration = Duration::from_secs(300);
/// How many errors are remembered that have passed.
const PASSED_ERRORS_MAX: usize = 8;

/// The failed attempts of one record.
#[derive(Default)]
pub(super) struct FailureRun {
    attempts: u32,
    /// Those before which the service had answered another record. An outage adds none.
    among_answers: u32,
    /// When the first one failed, and how many answers the service had given at the last one.
    seen: Option<(Time, u64)>,
    /// How many further attempts the record has been granted.
    granted: u32,
    first_error: Option<String>,
}

impl FailureRun {
    /// An attempt has failed when the service had given this many answers.
    pub(super) fn add(&mut self, answers: u64, error: &str, now: Time) {
        self.first_error.get_or_insert_with(|| error.into());
        let (since, before) = self.seen.unwrap_or((now, answers));
        self.attempts = self.attempts.saturating_add(1);
        self.among_answers = self.among_answers.saturating_add(u32::from(answers > before));
        self.seen = Some((since, answers));
    }
}

/// The longest recent run of failures that has ended with an answer.
#[derive(Default)]
pub(super) struct ServiceFlakiness {
    longest: u32,
    until: Time,
    /// When the latest request was sent that the service has answered.
    worked_at: Time,
    /// The last errors after which the same record has got an answer.
    passed_errors: VecDeque<String>,
}

impl ServiceFlakiness {
    /// The record with these failures has got the answer to a request of `asked_at`.
    pub(super) fn on_answer(&mut self, run: &FailureRun, asked_at: Time, now: Time) {
        if let Some(error) = run.first_error.as_ref().filter(|it| !self.passed_errors.contains(it))
        {
            self.passed_errors.truncate(PASSED_ERRORS_MAX - 1);
            self.passed_errors.push_front(error.clone());
        }
        self.worked_at = self.worked_at.max(asked_at);
        if run.among_answers >= self.longest_at(now) {
            (self.longest, self.until) = (run.among_answers, now + REMEMBERED_FOR);
        }
    }

    /// True if a record has failed while the service worked, and not with an error that has passed
    /// for another record. Such a record is not a sign of an outage.
    pub(super) fn has_refused(&self, run: &FailureRun) -> bool {
        run.seen.is_some_and(|(since, _)| since < self.worked_at)
            && run.first_error.as_ref().is_some_and(|it| !self.passed_errors.contains(it))
    }

    /// True if a record that has used up its `retries` may only have had bad luck.
    pub(super) fn excuses(&self, run: &mut FailureRun, retries: u32, now: Time) -> bool {
        run.granted = run.granted.max(self.longest_at(now).saturating_mul(ATTEMPTS_PER_FAILURE));
        let is_recent = run.seen.is_some_and(|(since, _)| now.since(since) < PATIENCE_MAX);
        is_recent && run.granted > 0 && run.attempts <= retries.saturating_add(run.granted)
    }

    fn longest_at(&self, now: Time) -> u32 {
        if now < self.until { self.longest } else { 0 }
    }
}
