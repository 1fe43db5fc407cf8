//! Requests to the checkpoint store. They are repeated with growing waits until the store answers.

use alloc::format;
use alloc::vec::Vec;

use crate::common::backoff::Backoff;
use crate::common::limits::{STORE_BACKOFF_MAX, STORE_BACKOFF_MIN, STORE_RETRIES_MAX};
use crate::effect::Effect;
use crate::id::Token;
use crate::request::{Level, Notice, StoreReply, StoreRequest};
use crate::time::{Duration, Time};

/// Parts of an app master that send requests. Each has tokens of its own.
pub(crate) const LANES: u64 = 7;
const _: () = assert!(STORE_RETRIES_MAX > 0);

/// How long a failing request is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// [`STORE_RETRIES_MAX`] times.
    Bounded,
    /// For ever: an epoch may become old, but this never fails the job.
    Endless,
}

/// The requests of one part of the app master, each with its purpose.
#[derive(Clone, Debug)]
pub(crate) struct StoreCalls<P> {
    /// The part to which they belong. It keeps their tokens apart from those of the others.
    lane: u64,
    issued: u64,
    /// In the order of their tokens.
    open: Vec<(Token, PendingCall<P>)>,
}

#[derive(Clone, Debug)]
struct PendingCall<P> {
    purpose: P,
    request: StoreRequest,
    patience: RetryPolicy,
    tries: u32,
    /// When to repeat the request; none while it waits for an answer.
    retry_at: Option<Time>,
}

impl<P> StoreCalls<P> {
    pub(crate) fn new(lane: u64) -> Self {
        Self::continuing_after(lane, 0)
    }

    /// Continues after other requests of the same lane, of which `issued` were sent. Late answers
    /// to those are ignored.
    pub(crate) fn continuing_after(lane: u64, issued: u64) -> Self {
        assert!(lane < LANES);
        Self { lane, issued, open: Vec::new() }
    }

    /// How many requests were sent.
    pub(crate) const fn issued(&self) -> u64 {
        self.issued
    }

    /// True if the token belongs to this lane.
    pub(crate) fn owns_token(&self, token: Token) -> bool {
        token.0 % LANES == self.lane
    }

    /// How many requests have no final answer.
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn issue(
        &mut self,
        purpose: P,
        request: StoreRequest,
        patience: RetryPolicy,
        out: &mut Vec<Effect>,
    ) {
        let open = PendingCall { purpose, request, patience, tries: 0, retry_at: None };
        self.send(open, out);
    }

    fn send(&mut self, mut open: PendingCall<P>, out: &mut Vec<Effect>) {
        // Every try has its own token, so that a late answer to an earlier try is ignored.
        let token = Token(self.issued * LANES + self.lane);
        self.issued += 1;
        open.tries = open.tries.saturating_add(1);
        open.retry_at = None;
        out.push(Effect::Store { token, request: open.request.clone() });
        assert!(self.open.last().is_none_or(|(last, _)| *last < token), "a token is issued once");
        self.open.push((token, open));
    }

    /// The purpose and the final answer of a request; none if the request will be repeated, or if
    /// the answer came twice.
    pub(crate) fn take_answer(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        out: &mut Vec<Effect>,
    ) -> Option<(P, StoreReply)> {
        let at = self.open.binary_search_by_key(&token, |(token, _)| *token).ok()?;
        let (_, open) = &mut self.open[at];
        if open.retry_at.is_some() {
            // The same failure was reported twice.
            return None;
        }
        let StoreReply::Failed { reason, retriable: true } = &reply else {
            return Some((self.open.remove(at).1.purpose, reply));
        };
        if open.tries == STORE_RETRIES_MAX {
            if open.patience == RetryPolicy::Bounded {
                return Some((self.open.remove(at).1.purpose, reply));
            }
            let text = format!(
                "the checkpoint store has failed {} times in a row ({reason}): nothing is \
                 committed until it answers",
                open.tries
            );
            out.push(Effect::Notice(Notice { level: Level::Warning, text }));
        }
        open.retry_at = Some(now + wait_after(open.tries));
        None
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.open.iter().filter_map(|(_, open)| open.retry_at).min()
    }

    /// Repeats the requests that are due.
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        let is_due = |open: &PendingCall<P>| open.retry_at.is_some_and(|at| at <= now);
        let due: Vec<_> = self.open.extract_if(.., |(_, open)| is_due(open)).collect();
        for (_, open) in due {
            self.send(open, out);
        }
    }
}

fn wait_after(tries: u32) -> Duration {
    Backoff::new(STORE_BACKOFF_MIN, STORE_BACKOFF_MAX).pause(tries.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> StoreReply {
        StoreReply::Failed { reason: "busy".into(), retriable: true }
    }

    fn token(out: &[Effect]) -> Token {
        let last = out.iter().rev().find_map(|effect| match effect {
            Effect::Store { token, .. } => Some(*token),
            _ => None,
        });
        last.expect("a request was issued")
    }

    #[test]
    fn a_failing_request_is_repeated_a_bounded_number_of_times() {
        let mut requests = StoreCalls::new(0);
        let mut out = Vec::new();
        let request = StoreRequest::Get { name: "x".into() };
        requests.issue("why", request, RetryPolicy::Bounded, &mut out);
        let mut now = Time::ZERO;
        for _ in 1..STORE_RETRIES_MAX {
            assert_eq!(requests.take_answer(now, token(&out), failed(), &mut Vec::new()), None);
            // An answer that comes twice counts once.
            assert_eq!(requests.take_answer(now, token(&out), failed(), &mut Vec::new()), None);
            now = requests.next_timeout().expect("it waits");
            requests.handle_timeout(now, &mut out);
        }
        let end = requests.take_answer(now, token(&out), failed(), &mut Vec::new());
        assert_eq!(end, Some(("why", failed())));
        assert_eq!(out.len(), STORE_RETRIES_MAX as usize);
        assert_eq!(requests.len(), 0);
    }

    #[test]
    fn endless_patience_says_once_that_it_waits() {
        let mut requests = StoreCalls::new(1);
        let mut out = Vec::new();
        let request = StoreRequest::Get { name: "x".into() };
        requests.issue((), request, RetryPolicy::Endless, &mut out);
        let mut now = Time::ZERO;
        for _ in 0..3 * STORE_RETRIES_MAX {
            assert!(requests.owns_token(token(&out)));
            let answered = token(&out);
            assert_eq!(requests.take_answer(now, answered, failed(), &mut out), None);
            now = requests.next_timeout().expect("it waits");
            requests.handle_timeout(now, &mut out);
        }
        let notices = out.iter().filter(|effect| matches!(effect, Effect::Notice(_))).count();
        assert_eq!(notices, 1);
    }
}
