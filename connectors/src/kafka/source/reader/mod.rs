//! Reads the partitions of one task.

mod access;
mod current;
mod discovery;
mod ends;
mod lag;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::marker::PhantomData;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use gear_core::api::Record;
use gear_core::api::source::{Advance, ConnectorFigure, ReadOrder, Source, SourceContext};
use gear_core::common::backoff::Backoff;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::protocol::message::Partition;
use gear_core::time::{Duration, EventTime, Time};

use self::access::Access;
use self::ends::EndRequests;
use super::Plan;
use super::decide::{
    Bounds, CannotContinue, Decision, LastKnown, Shorter, chosen, decide, fingerprint, micros,
    start_millis,
};
use super::held::{Held, Released};
use super::part::{Part, State, bounds};
use super::position::Progress;
use super::shape::Shape;
use crate::common::faults::{Fault, Faults, NoFaults};
use crate::kafka::error::KafkaError;
use crate::kafka::port::TopicPartition;
use crate::kafka::port::{Batch, Consumer, Entry, Event, FoundOffset, OffsetSpec, Parts, Request};
use crate::kafka::record::{Headers, Message};

/// Polling interval if there are no events: shorter than people notice, and long enough that an
/// idle job uses almost no processor time.
const POLL: Duration = Duration::from_millis(2);
/// Pauses before a request without an answer is sent again.
const BACK_OFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// How long a cluster may not know a topic or a partition, or may have fewer records than were
/// read. A broker that has just started learns within seconds what it has.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// Interval between notices about the same problem.
const NOTICE_EVERY: Duration = Duration::from_secs(60);
/// How many events a task takes before it looks at other work.
const EVENTS_PER_SLICE: usize = 16;
/// The number of no partition.
const NO_PARTITION: u32 = u32::MAX;

/// Reads the partitions of one task through a consumer.
pub struct KafkaReader<S: Shape, F: Faults = NoFaults> {
    plan: Arc<Plan>,
    consumer: Option<Box<dyn Consumer>>,
    parts: Vec<Part>,
    /// The topics whose new partitions this task takes over, with the index of the entry in `parts`
    /// that stands for them.
    growing: BTreeMap<String, usize>,
    batch: Batch,
    /// True if the batch is one of the consumer, which gets it back.
    is_lent: bool,
    held: Held,
    /// The next entry of the batch; the one before it is the current record.
    cursor: usize,
    /// Records of this partition before this offset need no further checks.
    plain: u32,
    plain_before: u64,
    round: u64,
    offset_request: OffsetRequest,
    ends: EndRequests,
    /// Where a source that reads to the end stops. The consumer would name the first record of an
    /// open transaction, although committed records can follow that.
    last_ends: EndRequests,
    discover_at: Time,
    discovering: bool,
    /// Events to return before the next record.
    pending: VecDeque<Advance>,
    notices: VecDeque<String>,
    /// The last problem that the user was told, and when.
    told: Option<(Discriminant<KafkaError>, Time)>,
    access: Access,
    read: u64,
    /// It begins behind everything that its partitions hold now. True until it also knows all of
    /// these partitions.
    skips: bool,
    /// A position cannot be used, or what follows it is gone. No later try can change that.
    is_lost: bool,
    kind: PhantomData<fn() -> (S, F)>,
}

/// The requests about the offsets of partitions.
#[derive(Debug, Default)]
struct OffsetRequest {
    /// The partitions of the request that was sent, in its order.
    asked: Option<Vec<usize>>,
    /// The partitions for the next request.
    wanted: BTreeSet<usize>,
    at: Time,
    failures: u32,
}

/// What to do with the current record.
enum Check {
    Take,
    Skip,
}

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        Self {
            plan,
            consumer: None,
            parts: Vec::new(),
            growing: BTreeMap::new(),
            batch: Batch::default(),
            is_lent: false,
            held: Held::default(),
            cursor: 0,
            plain: NO_PARTITION,
            plain_before: 0,
            round: 0,
            offset_request: OffsetRequest::default(),
            ends: EndRequests::default(),
            last_ends: EndRequests::default(),
            discover_at: Time::ZERO,
            discovering: false,
            pending: VecDeque::new(),
            notices: VecDeque::new(),
            told: None,
            access: Access::default(),
            read: 0,
            skips: false,
            is_lost: false,
            kind: PhantomData,
        }
    }

    fn add_partition(&mut self, partition: &Partition) -> Result<(), String> {
        let (mut part, number) = (Part::restored::<F>(partition)?, self.parts.len());
        if !partition.done && !self.plan.topics.contains(&part.partition.topic) {
            return Err(format!(
                "the job has read `{}` before, but the source does not read its topic any more; \
                 add the topic again, give the source a new name, or start over with --fresh",
                partition.name
            ));
        }
        // A source that reads to the end ignores partitions that are added later.
        part.done |= self.plan.until_end && matches!(part.state, State::Later(_));
        match part.state {
            State::Later(_) => {
                // This entry never has records, so it must not hold back the watermark.
                self.pending.push_back(Advance::PartitionEnd(number as u32));
                if !part.done {
                    self.growing.insert(part.partition.topic.clone(), number);
                }
            }
            _ if part.done => {}
            _ => {
                self.offset_request.wanted.insert(number);
                if self.plan.until_end && self.plan.committed {
                    self.last_ends.add(number);
                }
            }
        }
        part.state = match part.state {
            State::Asking(known) if self.skips => State::Asking(known.or_more()),
            state => state,
        };
        self.parts.push(part);
        Ok(())
    }

    /// Finds the next record if it needs checks, or if the batch is empty.
    #[cold]
    fn without_record(
        &mut self,
        cx: &mut SourceContext<'_>,
        is_ready: &mut dyn FnMut(&str, Parts<'_>) -> bool,
    ) -> Result<Advance, String> {
        let mut events = 0;
        loop {
            if let Some(advance) = self.pending.pop_front() {
                return Ok(advance);
            }
            let Some(&entry) = self.batch.entries().get(self.cursor) else {
                // Limits the length of a time slice, even if none of the events has a record for
                // the job.
                events += 1;
                match self.refill(cx, events)? {
                    Some(advance) => return Ok(advance),
                    None => continue,
                }
            };
            if !is_ready(self.topic(entry.number), self.batch.parts(&entry)) {
                return Ok(Advance::Wait(cx.now + POLL));
            }
            self.update_progress(entry.number);
            match self.check(entry)? {
                Check::Skip => self.cursor += 1,
                Check::Take => {
                    self.cursor += 1;
                    return Ok(self.given());
                }
            }
        }
    }

    /// Includes the records up to the current one in the progress of their partition.
    fn update_progress(&mut self, next: u32) {
        let Some((number, progress)) = self.progress_at_hand() else { return };
        if number as u32 == next && self.plain == next {
            return;
        }
        self.parts[number].state = State::Reading(progress);
        if self.plain != next {
            self.plain = NO_PARTITION;
        }
    }

    /// The partition of the current record, and its progress including that record.
    fn progress_at_hand(&self) -> Option<(usize, Progress)> {
        let entry = self.cursor.checked_sub(1).and_then(|at| self.batch.entries().get(at))?;
        self.progress_with(entry)
    }

    /// The same for any record of the batch.
    fn progress_with(&self, entry: &Entry) -> Option<(usize, Progress)> {
        let number = entry.number as usize;
        let State::Reading(progress) = &self.parts.get(number)?.state else { return None };
        if entry.offset < progress.next || progress.end.is_some_and(|end| entry.offset >= end) {
            return None;
        }
        let Parts { key, value, .. } = self.batch.parts(entry);
        let last = Some(fingerprint(entry.offset, entry.timestamp, key, value));
        Some((number, Progress { next: entry.offset + 1, last, ..progress.clone() }))
    }

    /// Checks a record, and decides whether to take or to skip it.
    fn check(&mut self, entry: Entry) -> Result<Check, String> {
        let number = entry.number as usize;
        let Some(part) = self.parts.get_mut(number).filter(|part| !part.done) else {
            return Ok(Check::Skip);
        };
        let State::Reading(progress) = &mut part.state else { return Ok(Check::Skip) };
        if entry.offset + 1 >= progress.next {
            // The log reaches the position again, so the next doubt gets the whole patience.
            (part.missing_since, part.is_beyond) = (None, false);
        }
        if let Some(verify) = part.verify.take()
            && verify.offset == entry.offset
        {
            let Parts { key, value, .. } = self.batch.parts(&entry);
            if verify != fingerprint(entry.offset, entry.timestamp, key, value) {
                part.state = State::Asking(LastKnown::Replaced(progress.clone()));
                self.offset_request.wanted.insert(number);
            }
            return Ok(Check::Skip);
        }
        if entry.offset < progress.next {
            return Ok(Check::Skip);
        }
        if progress.end.is_some_and(|end| entry.offset >= end) {
            self.finish(number);
            return Ok(Check::Skip);
        }
        if progress.not_before.is_some_and(|time| entry.timestamp < time) {
            progress.next = entry.offset + 1;
            return Ok(Check::Skip);
        }
        progress.not_before = None;
        let last = progress.end.map_or(u64::MAX, |end| end - 1);
        (self.plain, self.plain_before) = (entry.number, last);
        if entry.offset == last {
            self.finish(number);
        }
        Ok(Check::Take)
    }

    /// Marks a partition as finished, because it was read to its end.
    fn finish(&mut self, number: usize) {
        self.parts[number].done = true;
        self.pending.push_back(Advance::PartitionEnd(number as u32));
        if let Some(consumer) = &mut self.consumer {
            consumer.ask(Request::Stop { round: self.round, number: number as u32 });
        }
    }

    /// Handles the next event, after the batch has been read, and sends requests that are due.
    /// `None` if there may be a record now.
    fn refill(
        &mut self,
        cx: &mut SourceContext<'_>,
        events: usize,
    ) -> Result<Option<Advance>, String> {
        self.update_progress(NO_PARTITION);
        if !self.batch.entries().is_empty() {
            self.read += self.batch.bytes() as u64;
            self.replace_batch(Batch::default(), false);
        }
        if self.parts.iter().all(|part| part.done) {
            self.consumer = None;
            self.ends.drop_client();
            return Ok(Some(Advance::End));
        }
        if events > EVENTS_PER_SLICE {
            return Ok(Some(Advance::Wait(cx.now)));
        }
        if let Some(at) = self.renew_client(cx) {
            return Ok(Some(Advance::Wait(at)));
        }
        self.request_ends(cx);
        self.ask(cx.now);
        let Some(consumer) = &mut self.consumer else { return Ok(Some(Advance::End)) };
        if let Some(numbers) = self.held.changed_pauses(self.parts.len()) {
            consumer.pause(self.round, &numbers);
        }
        if let Some(released) = self.held.release() {
            match released {
                Released::Records(batch) => self.replace_batch(batch, false),
                Released::Reached { number, offset } => self.reached(number as usize, offset),
            }
            return Ok(None);
        }
        let Some(event) = consumer.poll() else {
            return Ok(Some(Advance::Wait(cx.now + self.ends.poll_interval(cx.now))));
        };
        self.handle(event, cx.now)?;
        Ok(None)
    }

    /// Replaces the batch, and returns the old one to the consumer if it has come from there.
    fn replace_batch(&mut self, next: Batch, is_lent: bool) {
        let batch = std::mem::replace(&mut self.batch, next);
        self.cursor = 0;
        if std::mem::replace(&mut self.is_lent, is_lent)
            && let Some(consumer) = &mut self.consumer
        {
            consumer.give_back(batch);
        }
    }

    /// Sends the requests that are due.
    fn ask(&mut self, now: Time) {
        let Some(consumer) = &mut self.consumer else { return };
        let offset_request = &mut self.offset_request;
        if offset_request.asked.is_none()
            && !offset_request.wanted.is_empty()
            && now >= offset_request.at
            && !self.last_ends.is_first_try()
        {
            let asked: Vec<_> = std::mem::take(&mut offset_request.wanted).into_iter().collect();
            let of: Vec<_> = asked.iter().map(|it| self.parts[*it].partition.clone()).collect();
            // The end comes first. Records that arrive between the answers are then after it, so
            // none of them is skipped.
            let mut places =
                vec![(OffsetSpec::Latest, of.clone()), (OffsetSpec::Earliest, of.clone())];
            if let Some(time) = start_millis(&self.plan.start) {
                places.push((OffsetSpec::At(time), of));
            }
            consumer.ask(Request::Offsets(places));
            offset_request.asked = Some(asked);
        }
        if !self.growing.is_empty() && !self.discovering && now >= self.discover_at {
            consumer.ask(Request::Topics(self.growing.keys().cloned().collect()));
            self.discovering = true;
        }
    }

    fn handle(&mut self, event: Event, now: Time) -> Result<(), String> {
        match event {
            Event::Topics(counts) => self.discovered(counts, now),
            Event::Offsets(found) => self.answered(found, now),
            Event::Batch(batch) => {
                if batch.round == self.round {
                    if !batch.entries().is_empty() {
                        self.access.works();
                        self.access.unreachable_at = None;
                    }
                    self.compare_topic_ids(batch.topic_ids());
                }
                if batch.round == self.round && !self.held.hold(&batch) {
                    self.replace_batch(batch, true);
                } else if let Some(consumer) = &mut self.consumer {
                    consumer.give_back(batch);
                }
                Ok(())
            }
            Event::Reached { round, number, offset } => {
                if round == self.round && !self.held.hold_reached(number, offset) {
                    self.access.works();
                    self.reached(number as usize, offset);
                    let awaited = self.ends.answer(number as usize);
                    let awaited = awaited.or(self.last_ends.answer(number as usize));
                    let part = self.parts.get_mut(number as usize);
                    self.notices.extend(part.and_then(|part| part.warn_if_hidden(offset, awaited)));
                }
                Ok(())
            }
            Event::Ends { round, ends } => {
                if round == self.round {
                    if !ends.is_empty() {
                        self.access.works();
                    }
                    for (number, end) in ends {
                        if let Some(part) = self.parts.get_mut(number as usize) {
                            part.note_end(end);
                        }
                        if F::has(Fault::EndForPosition) {
                            self.reached(number as usize, end);
                        }
                    }
                }
                Ok(())
            }
            Event::OutOfRange { round } => {
                if round == self.round {
                    self.look_again(now);
                }
                Ok(())
            }
            Event::Trouble(error) => {
                self.trouble(&error, now);
                Ok(())
            }
            Event::Failed(error) => self.give_up(&error, now),
        }
    }

    /// All records of a partition before this offset were given.
    ///
    /// The offset may be later than the last record, because markers at the ends of transactions
    /// take offsets too. Without them, a topic that was read to its end and then emptied by
    /// retention would look as if unread records were missing.
    fn reached(&mut self, number: usize, offset: u64) {
        let part = self.parts.get_mut(number).filter(|part| !part.done);
        let Some(State::Reading(progress)) = part.map(|part| &mut part.state) else { return };
        let end = progress.end.unwrap_or(u64::MAX);
        progress.next = progress.next.max(offset.min(end));
        if offset >= end {
            self.finish(number);
        }
    }

    /// Asks again for the offsets of all partitions that are being read.
    fn look_again(&mut self, now: Time) {
        for (number, part) in self.parts.iter_mut().enumerate() {
            if let (false, State::Reading(progress)) = (part.done, &part.state) {
                let read = LastKnown::Read(progress.clone());
                let forgets = F::has(Fault::BeginAnewOutOfRange);
                part.state = State::Asking(if forgets { LastKnown::Nothing } else { read });
                self.offset_request.wanted.insert(number);
            }
        }
        self.plain = NO_PARTITION;
        self.offset_request.at = now + BACK_OFF.pause(0);
    }

    /// Tells the user about a temporary problem, but not too often.
    fn trouble(&mut self, error: &KafkaError, now: Time) {
        if matches!(error, KafkaError::Unreachable { .. }) {
            self.access.unreachable_at = Some(now);
        }
        self.warn(error, now);
    }

    /// Tells the user of an error, unless the last notice was about the same kind.
    fn warn(&mut self, error: &KafkaError, now: Time) {
        let kind = discriminant(error);
        if self.told.is_none_or(|(told, at)| told != kind || now.since(at) >= NOTICE_EVERY) {
            self.told = Some((kind, now));
            self.notices.push_back(format!("{error}; the source keeps trying"));
        }
    }

    fn answered(&mut self, found: Vec<Vec<FoundOffset>>, now: Time) -> Result<(), String> {
        let asked = self.offset_request.asked.take().unwrap_or_default();
        let mut found = found.into_iter().map(Vec::into_iter);
        let (mut high, mut low, mut at) = (found.next(), found.next(), found.next());
        let next = |of: &mut Option<std::vec::IntoIter<FoundOffset>>| of.as_mut()?.next();
        let mut decided = false;
        let mut failed = false;
        for number in asked {
            let bounds = bounds(next(&mut high), next(&mut low), next(&mut at));
            let settled = match bounds {
                None => false,
                Some(Ok(bounds)) => self.decide(number, bounds, now)?,
                Some(Err(error)) => {
                    self.missing(number, error, now)?;
                    false
                }
            };
            decided |= settled;
            if !settled {
                failed = true;
                self.offset_request.wanted.insert(number);
            }
        }
        self.offset_request.failures = if failed { self.offset_request.failures + 1 } else { 0 };
        if failed {
            self.offset_request.at = now + BACK_OFF.pause(self.offset_request.failures);
        }
        if decided {
            self.fetch();
        }
        Ok(())
    }

    /// Decides where to continue in a partition; false if the decision has to wait.
    fn decide(&mut self, number: usize, bounds: Bounds, now: Time) -> Result<bool, String> {
        let cluster = self.consumer.as_mut().and_then(|consumer| consumer.cluster_id());
        let part = &mut self.parts[number];
        let State::Asking(known) = &mut part.state else { return Ok(true) };
        if let LastKnown::Read(progress) = known
            && let (Some(saved), Some(here)) = (&part.cluster, &cluster)
            && saved != here
        {
            *known = LastKnown::Elsewhere(progress.clone(), saved.clone());
        }
        let patient = part.missing_since.is_none_or(|since| now.since(since) < PATIENCE);
        // If the offset was fetched before, the log does not have it.
        let was_fetched = std::mem::take(&mut part.is_beyond);
        let Plan { start, when_gone, until_end, committed, .. } = &*self.plan;
        let shorter = match patient {
            true => Shorter::Wait,
            false if *committed && !was_fetched => Shorter::Fetch,
            false => Shorter::Lost,
        };
        let when_gone = chosen::<F>(*when_gone);
        match decide(&part.partition, known, start, when_gone, bounds, shorter) {
            Err(CannotContinue::Lost(reason)) => {
                self.is_lost = true;
                Err(reason)
            }
            Err(CannotContinue::Shrunk) => {
                part.missing_since.get_or_insert(now);
                Ok(false)
            }
            Ok(_) if self.last_ends.awaits(number) => Ok(false),
            Ok(Decision { mut progress, from: _, verify, notice, is_given_up }) => {
                // After a change of the job, a source that used to read to the end may now read
                // without one.
                let last = self.last_ends.answer(number).unwrap_or(0).max(bounds.high);
                progress.end = until_end.then(|| progress.end.unwrap_or(last));
                let at_end = progress.end.is_some_and(|end| progress.next >= end);
                part.is_beyond = progress.next > bounds.high;
                if !part.is_beyond {
                    part.missing_since = None;
                }
                part.state = State::Reading(progress);
                part.verify = verify;
                part.cluster = cluster.or(part.cluster.take());
                if is_given_up {
                    part.topic_id = None;
                }
                part.end = Some(bounds.high);
                self.notices.extend(notice.filter(|_| !F::has(Fault::PassUntold)));
                if at_end {
                    self.finish(number);
                }
                Ok(true)
            }
        }
    }

    /// Starts to read all partitions whose offset is known.
    fn fetch(&mut self) {
        self.round += 1;
        self.held.clear();
        self.plain = NO_PARTITION;
        let parts = self.parts.iter().enumerate();
        let from = parts.filter_map(|(number, part)| part.fetch(number as u32)).collect();
        if let Some(consumer) = &mut self.consumer {
            consumer.ask(Request::Fetch { round: self.round, from, ends: true });
        }
    }
}

impl<S: Shape, F: Faults> Source for KafkaReader<S, F> {
    type Out = S::Out;

    fn skip_to_end(&mut self) -> bool {
        self.skips = true;
        true
    }

    fn is_caught_up(&self) -> bool {
        let may_be_read = |part: &Part| {
            matches!(part.state, State::Asking(LastKnown::MayBeRead(_))) && !part.done
        };
        !self.skips && !self.parts.iter().any(may_be_read)
    }

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        for partition in partitions {
            self.add_partition(partition).inspect_err(|_| self.is_lost = true)?;
        }
        // Another task looks for the partitions that were added meanwhile.
        self.skips &= !self.growing.is_empty();
        if self.parts.iter().all(|part| part.done) {
            return Ok(());
        }
        self.consumer = Some(self.client(cx.files).map_err(|error| error.to_string())?);
        Ok(())
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.held.set_order(order);
        true
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.advance_if(cx, |_, _| true)
    }

    fn has_failed_for_good(&self) -> bool {
        self.is_lost
    }

    #[inline]
    fn current(&self) -> (Meta, <S::Out as Record>::View<'_>) {
        let entry = &self.batch.entries()[self.cursor - 1];
        let (meta, Parts { key, value, headers }) = self.current_parts();
        let timestamp = micros(entry.timestamp).map(EventTime);
        let TopicPartition { topic, partition } = &self.parts[entry.number as usize].partition;
        let message = Message {
            key,
            value,
            timestamp,
            headers: Headers::trusted(headers.unwrap_or_default()),
            topic,
            partition: *partition,
            offset: entry.offset,
        };
        (meta, S::view(message))
    }

    fn positions(&self) -> Vec<Partition> {
        let fetched = self.batch.entries().last().filter(|_| F::has(Fault::PositionsOfFetched));
        let mut at_hand =
            fetched.map_or_else(|| self.progress_at_hand(), |entry| self.progress_with(entry));
        let positions = self.parts.iter().enumerate().map(|(number, part)| {
            let progress = at_hand.take_if(|(it, _)| *it == number).map(|(_, progress)| progress);
            Partition {
                name: part.name.clone(),
                position: part.saved(progress).map(|saved| saved.encode()),
                done: part.done,
            }
        });
        positions.collect()
    }

    fn is_unread(&self, partition: u32) -> bool {
        let number = partition as usize;
        let is_read = |part: &&Part| !part.done && !matches!(part.state, State::Later(_));
        let part = self.parts.get(number).filter(is_read);
        // Until the cluster has said where the partition ends, there may be records.
        part.is_some_and(|part| {
            let waits = self.held.is_paused(partition) || self.held.has(partition);
            let is_placed = matches!(part.state, State::Reading(_)) && !part.is_beyond;
            waits || !is_placed || self.lag(number, part) != Some(0)
        })
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.ends.ask(partitions);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        Some(self.has_reached_end(partition as usize))
    }

    fn bytes_read(&self) -> u64 {
        self.read
    }

    fn notice(&mut self) -> Option<String> {
        self.notices.pop_front()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.lag_metrics()
    }
}

impl<S: Shape, F: Faults> fmt::Debug for KafkaReader<S, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaReader").field("parts", &self.parts).finish_non_exhaustive()
    }
}
