//! One read of SST files, from its request to its checked answer.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::super::error::TaskError;
use super::super::store::{ObjectCalls, misdirected};
use crate::dataplane::flow::state::lsm::{FAILURES_MAX, FetchedBlocks, LsmTree, SstRead};
use crate::effect::Effect;
use crate::id::Token;
use crate::request::StoreReply;
use crate::time::Time;

pub(super) struct SstFetch {
    requests: ObjectCalls<()>,
    read: Option<SstRead>,
    reply: Option<Result<Vec<u8>, String>>,
    failures: u32,
}

impl SstFetch {
    pub(super) const fn new() -> Self {
        let requests = ObjectCalls::new("the task").naming("a read of the state");
        Self { requests, read: None, reply: None, failures: 0 }
    }

    /// True from [`Self::start`] until [`Self::take_answer`] has got the reply.
    pub(super) const fn is_open(&self) -> bool {
        self.read.is_some()
    }

    pub(super) const fn waits_for_store(&self) -> bool {
        self.read.is_some() && self.reply.is_none()
    }

    pub(super) fn allocated(&self) -> usize {
        self.read.as_ref().map_or(0, |read| read.bytes() as usize)
    }

    pub(super) fn start(&mut self, read: SstRead, token: impl FnOnce() -> Token) {
        match read.ranges(self.failures > 0) {
            Some(ranges) => self.requests.add_ranges(token(), (), ranges),
            None => self.reply = Some(Ok(Vec::new())),
        }
        self.read = Some(read);
    }

    pub(super) fn send(&mut self, now: Time, fx: &mut Vec<Effect>) {
        self.requests.send(now, fx);
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        self.requests.next_retry()
    }

    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.requests.owns_token(token)
    }

    /// Takes a reply. A store that does not answer is asked again without a limit.
    pub(super) fn on_reply(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        next_token: impl FnOnce() -> Token,
        fx: &mut Vec<Effect>,
    ) {
        if self.requests.on_reply(now, token, &reply, next_token, fx).is_some() {
            self.reply = Some(match reply {
                StoreReply::Bytes(bytes) => Ok(bytes),
                StoreReply::Failed { reason, .. } => Err(reason),
                other => Err(misdirected(&other)),
            });
        }
    }

    /// The read counts as if it had found nothing: a seeded bug.
    pub(super) fn find_nothing(&mut self) {
        self.read = self.read.take().map(|read| SstRead::of(Vec::new(), read.covers));
        *self = Self { reply: Some(Ok(Vec::new())), read: self.read.take(), ..Self::new() };
    }

    /// The answer, if it has come and is intact. After a failure the read has to be planned again.
    pub(super) fn take_answer(
        &mut self,
        tree: &mut LsmTree,
    ) -> Result<Option<FetchedBlocks>, TaskError> {
        let Some((reply, read)) = self.reply.take().and_then(|it| Some((it, self.read.take()?)))
        else {
            return Ok(None);
        };
        let answer = reply.and_then(|bytes| tree.take_answer(read, bytes));
        self.failures = if answer.is_ok() { 0 } else { self.failures + 1 };
        match answer {
            Err(reason) if self.failures >= FAILURES_MAX => Err(unreadable(&reason)),
            answer => Ok(answer.ok()),
        }
    }
}

pub(super) fn unreadable(reason: &str) -> TaskError {
    let text = format!(
        "its state cannot be read from the checkpoint store: {reason}; restore that object from a \
         backup, start from a savepoint, or start over with --fresh"
    );
    text.into()
}
