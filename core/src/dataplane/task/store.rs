//! How a task repeats requests to the checkpoint store.
//!
//! A running task waits for the store without a limit ([`ObjectCalls`]), because a store that is
//! full or unreachable may work again later. A read that a restore or a user waits for is given up
//! after some tries ([`ObjectFetch`]). Each try has its own token, so that late answers are
//! ignored.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::common::backoff::Backoff;
use crate::common::limits::{STORE_BACKOFF_MAX, STORE_BACKOFF_MIN, STORE_RETRIES_MAX};
use crate::effect::Effect;
use crate::id::Token;
use crate::request::{Blob, Level, Notice, Ranges, StoreReply, StoreRequest};
use crate::time::Time;

const BACKOFF: Backoff = Backoff::new(STORE_BACKOFF_MIN, STORE_BACKOFF_MAX);

/// A request for an object, with what its sender needs to handle the answer.
pub(super) struct ObjectCall<P> {
    pub(super) purpose: P,
    pub(super) name: String,
    /// What is written; none for a read.
    pub(super) bytes: Option<Blob>,
}

struct OpenCall<P> {
    token: Token,
    request: ObjectCall<P>,
    /// What is read in place of a whole object.
    ranges: Option<Ranges>,
    /// How many tries have failed.
    failed: u32,
    /// The time of the next try; none while a try is under way.
    due: Option<Time>,
}

/// Requests that are repeated until the store has answered them for good.
pub(super) struct ObjectCalls<P> {
    open: Vec<OpenCall<P>>,
    /// What waits for these requests, for a warning.
    waiter: &'static str,
    /// What a warning calls them, if not by their names.
    named: Option<&'static str>,
}

impl<P> ObjectCalls<P> {
    pub(super) const fn new(waiter: &'static str) -> Self {
        Self { open: Vec::new(), waiter, named: None }
    }

    pub(super) const fn naming(mut self, named: &'static str) -> Self {
        self.named = Some(named);
        self
    }

    /// Adds a request, which the next [`Self::send`] sends.
    pub(super) fn add(&mut self, token: Token, purpose: P, name: String, bytes: Option<Blob>) {
        let request = ObjectCall { purpose, name, bytes };
        self.open.push(OpenCall { token, request, ranges: None, failed: 0, due: Some(Time::ZERO) });
    }

    /// The same for a read of ranges, which has no name.
    pub(super) fn add_ranges(&mut self, token: Token, purpose: P, ranges: Ranges) {
        let request = ObjectCall { purpose, name: String::new(), bytes: None };
        let ranges = Some(ranges);
        self.open.push(OpenCall { token, request, ranges, failed: 0, due: Some(Time::ZERO) });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.open.iter().any(|open| open.token == token)
    }

    /// The requests that have not ended.
    pub(super) fn iter(&self) -> impl Iterator<Item = &ObjectCall<P>> {
        self.open.iter().map(|open| &open.request)
    }

    /// The bytes that are not stored yet.
    pub(super) fn allocated(&self) -> usize {
        self.open.iter().filter_map(|open| Some(open.request.bytes.as_ref()?.len())).sum()
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        self.open.iter().filter_map(|open| open.due).min()
    }

    /// Sends the requests that are due.
    pub(super) fn send(&mut self, now: Time, fx: &mut Vec<Effect>) {
        for OpenCall { token, request, ranges, due, .. } in &mut self.open {
            if due.take_if(|due| *due <= now).is_some() {
                let name = request.name.clone();
                let request = match (&request.bytes, ranges) {
                    (Some(bytes), _) => StoreRequest::Put { name, bytes: bytes.clone() },
                    (None, Some(ranges)) => StoreRequest::ReadRanges(ranges.clone()),
                    (None, None) => StoreRequest::Get { name },
                };
                fx.push(Effect::Store { token: *token, request });
            }
        }
    }

    /// The request that a reply ends; none if it is repeated under the next token, or unknown.
    pub(super) fn on_reply(
        &mut self,
        now: Time,
        token: Token,
        reply: &StoreReply,
        next_token: impl FnOnce() -> Token,
        fx: &mut Vec<Effect>,
    ) -> Option<ObjectCall<P>> {
        let at = self.open.iter().position(|open| open.token == token)?;
        let OpenCall { request, ranges, failed, .. } = self.open.remove(at);
        let StoreReply::Failed { reason, retriable: true } = reply else { return Some(request) };
        let failed = failed.saturating_add(1);
        if failed == STORE_RETRIES_MAX {
            let text = format!(
                "the checkpoint store has refused {} {failed} times in a row ({reason}): {} waits \
                 until it is taken",
                self.named.unwrap_or(&request.name),
                self.waiter
            );
            fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
        }
        let due = Some(now + BACKOFF.pause(failed));
        self.open.push(OpenCall { token: next_token(), request, ranges, failed, due });
        None
    }
}

/// The tries to read one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ObjectFetch {
    /// The token of the try that is under way.
    token: Option<Token>,
    failed: u32,
    not_before: Time,
}

impl ObjectFetch {
    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.token == Some(token)
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        self.token.is_none().then_some(self.not_before)
    }

    /// Requests the object if a try is due.
    pub(super) fn send(
        &mut self,
        now: Time,
        name: &str,
        next_token: impl FnOnce() -> Token,
        fx: &mut Vec<Effect>,
    ) {
        if self.next_retry().is_some_and(|due| due <= now) {
            let token = *self.token.insert(next_token());
            fx.push(Effect::Store { token, request: StoreRequest::Get { name: name.into() } });
        }
    }

    /// Takes the answer to a try. True if no further try follows.
    pub(super) fn ends_with(&mut self, now: Time, reply: &StoreReply) -> bool {
        self.token = None;
        self.failed += 1;
        self.not_before = now + BACKOFF.pause(self.failed);
        self.failed > STORE_RETRIES_MAX
            || !matches!(reply, StoreReply::Failed { retriable: true, .. })
    }
}

/// The error for a reply that does not fit its request.
pub(super) fn misdirected(reply: &StoreReply) -> String {
    format!("the checkpoint store gave an answer to another request: {reply}")
}
