//! The writer without transactions. It sends records as they arrive, and the barrier waits until
//! the cluster has them. If a producer fails, the next one sends its records again, so the
//! guarantee is at least once. In a job that runs at most once, it leaves them out instead.

use std::collections::VecDeque;

use gear_core::api::Record;
use gear_core::api::sink::{Answered, SinkContext, Waiting};
use gear_core::common::limits::SINK_BYTES_OUTSTANDING_MAX;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{Blob, IoError};
use gear_core::id::{Attempt, Token};

use super::client::{Client, call, unexpected_reply};
use super::command::{Command, Reply, Session, decode};
use super::segment::Records;

/// How many bytes of records are sent at a time while records keep arriving.
const SEND_BYTES: usize = 1_024 * 1_024;

/// Writes the records of one task without transactions.
pub(super) struct Plain<T: Record> {
    client: Client<T>,
    attempt: Attempt,
    /// Records that the cluster may have are not sent again.
    at_most_once: bool,
    producer: u32,
    has_producer: bool,
    /// Records that the cluster may not have yet, oldest first.
    unflushed: VecDeque<Blob>,
    /// How many of them the current producer has received.
    sent: usize,
    /// A barrier waits for a flush that has not begun.
    flush: bool,
    outstanding: Option<(Token, RequestKind)>,
    open: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Describe,
    Open,
    Send,
    Flush,
}

impl<T: Record> Plain<T> {
    pub(super) const fn new(client: Client<T>, attempt: Attempt, at_most_once: bool) -> Self {
        Self {
            client,
            attempt,
            at_most_once,
            producer: 0,
            has_producer: false,
            unflushed: VecDeque::new(),
            sent: 0,
            flush: false,
            outstanding: None,
            open: false,
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.open
    }

    /// The waiting output has to fit into memory.
    pub(super) fn has_room(&self) -> bool {
        self.allocated() <= SINK_BYTES_OUTSTANDING_MAX
    }

    fn allocated(&self) -> usize {
        self.client.buffer.len() + self.unflushed.iter().map(|bytes| bytes.len()).sum::<usize>()
    }

    pub(super) fn open(&mut self, cx: &mut SinkContext<'_>) {
        self.send_next_request(cx);
    }

    #[inline]
    pub(super) fn write(&mut self, meta: Meta, view: T::View<'_>, cx: &mut SinkContext<'_>) {
        self.client.write(meta, view, cx);
        if self.client.buffer.len() >= SEND_BYTES {
            self.idle(cx);
        }
    }

    /// Sends the buffered records.
    pub(super) fn idle(&mut self, cx: &mut SinkContext<'_>) {
        self.unflushed.extend(self.client.cut());
        self.send_next_request(cx);
    }

    pub(super) fn prepare(&mut self, cx: &mut SinkContext<'_>) {
        self.flush = true;
        self.client.plan_refresh(cx.now);
        self.idle(cx);
    }

    pub(super) fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        let Some((_, kind)) = self.outstanding.filter(|(sent, _)| *sent == token) else {
            return Ok(Answered::Done);
        };
        let at = match result {
            Err(_) if kind == RequestKind::Describe && self.client.keeps_topic(cx.now) => cx.now,
            Err(error) => match self.client.renew_at(&error, self.client.has_written, cx) {
                Some(at) => {
                    self.lose(kind, &error.reason, cx);
                    at
                }
                // The producer may have carried out the command, so it gets the same one again.
                None => {
                    let at = self.client.retry_at(&error, cx)?;
                    return Ok(Answered::Again { request: self.request(kind).into(), at });
                }
            },
            Ok(bytes) => {
                self.client.reset_backoff();
                let reply = decode(&bytes).map_err(|error| error.to_string())?;
                self.handle_reply(kind, reply, cx)?
            }
        };
        if kind == RequestKind::Flush && !self.flush {
            // The barrier has waited for the flush, and not for the records that came after it.
            self.outstanding = None;
            self.send_next_request(cx);
            return Ok(Answered::Done);
        }
        let Some(kind) = self.next_kind() else {
            (self.outstanding, self.open) = (None, true);
            self.client.rest();
            return Ok(Answered::Done);
        };
        self.begin(token, kind);
        Ok(Answered::Again { request: self.request(kind).into(), at })
    }

    pub(super) fn waiting(&self) -> Waiting {
        let allocated = self.allocated();
        Waiting { bytes: allocated as u64, allocated, since: None }
    }

    fn begin(&mut self, token: Token, kind: RequestKind) {
        // A barrier that arrives during a flush needs another one.
        self.flush &= kind != RequestKind::Flush;
        self.outstanding = Some((token, kind));
    }

    fn send_next_request(&mut self, cx: &mut SinkContext<'_>) {
        if self.outstanding.is_none()
            && let Some(kind) = self.next_kind()
        {
            self.begin(cx.io.submit(self.request(kind)), kind);
        }
    }

    /// Gives up a producer that has failed during a request.
    fn lose(&mut self, kind: RequestKind, reason: &str, cx: &mut SinkContext<'_>) {
        if self.at_most_once {
            self.leave_out(kind, reason, cx);
        }
        (self.has_producer, self.sent) = (false, 0);
        self.producer += 1;
        self.flush |= kind == RequestKind::Flush;
    }

    /// Forgets the records that the lost producer had received, because the cluster may have them.
    fn leave_out(&mut self, kind: RequestKind, reason: &str, cx: &mut SinkContext<'_>) {
        let received = self.sent + usize::from(kind == RequestKind::Send);
        let received = received.min(self.unflushed.len());
        let records = self.unflushed.drain(..received).map(|segment| count(&segment));
        let records: usize = records.sum();
        if records > 0 {
            let topic = &self.client.topic;
            cx.io.warn(format!(
                "up to {records} records are missing in the topic `{topic}`: the connection broke \
                 while they were being sent ({reason}), and the job runs at most once"
            ));
        }
    }

    fn next_kind(&self) -> Option<RequestKind> {
        if !self.client.is_described() {
            return Some(RequestKind::Describe);
        }
        if !self.has_producer {
            return Some(RequestKind::Open);
        }
        if self.sent < self.unflushed.len() {
            return Some(RequestKind::Send);
        }
        // Records are only released by a flush, so a flush is needed now and then.
        if !self.unflushed.is_empty() {
            let flush = self.flush || self.allocated() > SINK_BYTES_OUTSTANDING_MAX / 2;
            return flush.then_some(RequestKind::Flush);
        }
        self.client.is_refresh_due().then_some(RequestKind::Describe)
    }

    fn request(&self, kind: RequestKind) -> gear_core::effect::IoRequest {
        let session = Session { attempt: self.attempt.0, number: self.producer };
        let mut body = Blob::default();
        let command = match kind {
            RequestKind::Describe => self.client.describe(),
            RequestKind::Open => {
                Command::Open { session, settings: self.client.values(), id: None }
            }
            RequestKind::Send => {
                body = self.unflushed.get(self.sent).cloned().unwrap_or_default();
                let (topic, number) = (self.client.topic.clone(), self.sent as u32);
                Command::Send { session, id: None, topic, number }
            }
            RequestKind::Flush => Command::Flush { session },
        };
        call(&command, body)
    }

    /// Handles a reply; returns the earliest time for the next command.
    fn handle_reply(
        &mut self,
        kind: RequestKind,
        reply: Reply,
        cx: &mut SinkContext<'_>,
    ) -> Result<gear_core::time::Time, String> {
        match (kind, reply) {
            (RequestKind::Describe, reply) => {
                let described = reply.described().map_err(|reply| unexpected_reply(&reply))?;
                if self.client.set_topic(described, cx)? {
                    // No producer has records now.
                    self.has_producer = false;
                    self.producer += 1;
                }
            }
            (RequestKind::Open, Reply::Done) => (self.has_producer, self.sent) = (true, 0),
            (RequestKind::Send, Reply::Done) => self.sent += 1,
            (RequestKind::Flush, Reply::Done) => {
                self.client.written(true);
                // Records that came during the flush have not been sent yet.
                self.unflushed.drain(..self.sent);
                self.sent = 0;
            }
            (RequestKind::Open | RequestKind::Send | RequestKind::Flush, Reply::Lost(reason)) => {
                self.lose(kind, &reason, cx);
                return Ok(self.client.producer_lost(&reason, cx));
            }
            // The record is in no committed epoch. The next attempt reads the topic's settings
            // again and quarantines it.
            (_, Reply::Refused(reason)) => {
                return Err(format!(
                    "the topic `{}` refuses a record: {reason}",
                    self.client.topic
                ));
            }
            (_, reply) => return Err(unexpected_reply(&reply)),
        }
        Ok(cx.now)
    }
}

/// How many records a segment has.
fn count(segment: &[u8]) -> usize {
    let mut count = 0;
    if let Ok(mut records) = Records::new(segment, 0) {
        while let Ok(Some(_)) = records.take_next() {
            count += 1;
        }
    }
    count
}
