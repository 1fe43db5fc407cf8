//! Finds out where partitions end now, for
//! [`Source::ask_for_ends`](gear_core::api::source::Source::ask_for_ends), and for a source that
//! reads to the end.
//!
//! The requests have a client of their own. A broker answers the requests of a connection in turn,
//! so on that of the consumer they would wait behind a fetch that finds no records.

use std::collections::{BTreeMap, VecDeque};

use gear_core::api::source::SourceContext;
use gear_core::time::{Duration, Time};

use super::{BACK_OFF, KafkaReader, POLL};
use crate::common::faults::Faults;
use crate::kafka::error::KafkaError;
use crate::kafka::port::{Consumer, Event, FoundOffset, OffsetSpec, Request};
use crate::kafka::source::part::{Part, State};
use crate::kafka::source::{Plan, Shape, consumers};

/// A broker nearby answers sooner than the reader usually polls, and paused sources may wait for
/// that. So it polls at this interval, for this long after a request.
const QUICK_POLL: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(5));

/// The partitions whose ends the engine or the reader wants to know.
#[derive(Default)]
pub(super) struct EndRequests {
    /// Made for the first request, because many tasks never have one.
    client: Option<Box<dyn Consumer>>,
    /// The answer for each entry of `parts`: the offset behind its last record. For an entry that
    /// stands for later partitions, it is the number of partitions that the topic has.
    ends: BTreeMap<usize, Option<u64>>,
    /// The entries of each request that was sent. A request has none if it is too old to count.
    sent: VecDeque<Vec<usize>>,
    sent_at: Time,
    /// When the next request may be sent.
    at: Time,
    failures: u32,
}

impl EndRequests {
    pub(super) fn ask(&mut self, partitions: &[u32]) {
        self.ends = partitions.iter().map(|number| (*number as usize, None)).collect();
        self.sent.iter_mut().for_each(Vec::clear);
    }

    /// Where the brokers have said that a partition of the last request ends.
    pub(super) fn answer(&self, number: usize) -> Option<u64> {
        *self.ends.get(&number)?
    }

    /// How long a reader without records waits before it looks again.
    pub(super) fn poll_interval(&self, now: Time) -> Duration {
        let (interval, lasts) = QUICK_POLL;
        if !self.sent.is_empty() && now.since(self.sent_at) < lasts { interval } else { POLL }
    }

    /// The next request gets a new client, which reads its certificates again.
    pub(super) fn drop_client(&mut self) {
        self.client = None;
        self.sent.clear();
    }

    fn fail(&mut self, now: Time) {
        self.at = now + BACK_OFF.pause(self.failures);
        self.failures += 1;
    }

    /// Takes the answer to the oldest request, and returns an error in it.
    fn take_answer(
        &mut self,
        mut found: impl Iterator<Item = FoundOffset>,
        now: Time,
    ) -> Option<KafkaError> {
        let (mut is_complete, mut error) = (true, None);
        for number in self.sent.pop_front().unwrap_or_default() {
            let end = found.next().and_then(|it| it.map_err(|it| error = Some(it)).ok()?);
            is_complete &= end.is_some();
            self.ends.insert(number, end);
        }
        if is_complete {
            self.failures = 0;
        } else {
            self.fail(now);
        }
        error
    }

    /// Takes the events of the client, and returns the last error among them.
    fn listen(&mut self, now: Time) -> Option<KafkaError> {
        let mut error = None;
        while let Some(event) = self.client.as_mut().and_then(|client| client.poll()) {
            match event {
                Event::Topics(counts) => {
                    let counts = counts.into_iter().map(|it| it.map(|count| Some(count.into())));
                    error = self.take_answer(counts, now).or(error);
                }
                Event::Offsets(found) => {
                    error = self.take_answer(found.into_iter().flatten(), now).or(error);
                }
                Event::Trouble(trouble) => error = Some(trouble),
                Event::Failed(failure) => {
                    self.drop_client();
                    self.fail(now);
                    error = Some(failure);
                }
                _ => {}
            }
        }
        error
    }

    /// Takes the answers that have come, and asks for the ends that are still unknown. Returns the
    /// last error.
    fn request(
        &mut self,
        parts: &[Part],
        plan: &Plan,
        cx: &mut SourceContext<'_>,
    ) -> Option<KafkaError> {
        let mut error = self.listen(cx.now);
        if !self.sent.is_empty() || cx.now < self.at || self.is_answered() {
            return error;
        }
        if self.client.is_none() {
            // Records count that an open transaction hides, because they are written already.
            let client = plan.settings().map_err(KafkaError::from).and_then(|mut settings| {
                settings.set("isolation.level", "read_uncommitted");
                consumers(cx.files)?.consumer(&settings)
            });
            self.client = client.map_err(|it| error = Some(it)).ok();
        }
        let Some(client) = &mut self.client else {
            self.fail(cx.now);
            return error;
        };
        let unknown = self.ends.iter().filter(|(_, end)| end.is_none()).map(|(it, _)| *it);
        let (later, present): (Vec<_>, Vec<_>) =
            unknown.partition(|number| matches!(parts[*number].state, State::Later(_)));
        let of = |number: &usize| parts[*number].partition.clone();
        self.sent_at = cx.now;
        if !later.is_empty() {
            client.ask(Request::Topics(later.iter().map(|it| of(it).topic).collect()));
            self.sent.push_back(later);
        }
        if !present.is_empty() {
            let partitions = present.iter().map(of).collect();
            client.ask(Request::Offsets(vec![(OffsetSpec::Latest, partitions)]));
            self.sent.push_back(present);
        }
        error
    }

    fn is_answered(&self) -> bool {
        self.ends.values().all(Option::is_some)
    }

    /// Asks for the end of one more partition.
    pub(super) fn add(&mut self, number: usize) {
        self.ends.insert(number, None);
    }

    /// True if the end of this partition is wanted, and not known yet.
    pub(super) fn awaits(&self, number: usize) -> bool {
        self.ends.get(&number) == Some(&None)
    }

    /// True until the brokers have answered, or have failed to.
    pub(super) fn is_first_try(&self) -> bool {
        self.failures == 0 && !self.is_answered()
    }
}

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    /// Takes the answers that have come, and asks for the ends that are still unknown.
    pub(super) fn request_ends(&mut self, cx: &mut SourceContext<'_>) {
        if !self.last_ends.is_answered() {
            if let Some(error) = self.last_ends.request(&self.parts, &self.plan, cx) {
                self.warn(&error, cx.now);
            }
            if self.last_ends.is_answered() {
                self.last_ends.drop_client();
            }
        }
        self.ends.ends.retain(|number, _| self.parts.get(*number).is_some_and(|it| !it.done));
        if self.ends.is_answered() {
            return;
        }
        if let Some(error) = self.ends.request(&self.parts, &self.plan, cx) {
            self.warn(&error, cx.now);
        }
        if self.misses_partitions() {
            self.discover_at = cx.now;
        }
    }

    /// True if an answer has shown partitions that the reader has not found yet.
    pub(super) fn misses_partitions(&self) -> bool {
        self.ends.ends.iter().any(|(number, count)| {
            let state = self.parts.get(*number).map(|part| &part.state);
            matches!(state, Some(State::Later(next)) if Some(u64::from(*next)) < *count)
        })
    }

    /// True if the engine has got all that this entry of `parts` had when it asked.
    pub(super) fn has_reached_end(&self, number: usize) -> bool {
        let part = self.parts.get(number).filter(|part| !part.done);
        let (Some(part), Some(end)) = (part, self.ends.ends.get(&number)) else { return true };
        end.is_some_and(|end| match part.state {
            State::Later(next) => u64::from(next) >= end && self.pending.is_empty(),
            _ => self.lag_before(end, number, part) == Some(0),
        })
    }
}
