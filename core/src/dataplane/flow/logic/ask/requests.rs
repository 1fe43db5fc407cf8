//! What an operator decides about its requests: when to send one, what to do without an answer, and
//! in which order the answers continue.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use super::AskConfig;
use super::flakiness::ServiceFlakiness;
use super::flow_control::FlowControl;
use super::held::{AskedRecord, ExtraTries, HeldRecord};
use super::remembered::AnswerCache;
use crate::api::key::Key as _;
use crate::api::record::Record;
use crate::api::sink::{Answered, IoQueue};
use crate::common::backoff::Backoff;
use crate::common::limits::{
    ASKED_BYTES_BEFORE_BARRIER_MAX, QUESTION_BACKOFF_MAX, QUESTION_BACKOFF_MIN,
    SERVICE_SILENT_MAX_AT_END,
};
use crate::dataplane::flow::logic::{SnapshotOrder, SnapshotOutline};
use crate::dataplane::flow::state::saved::{begin_table_snapshot, restore};
use crate::dataplane::flow::state::{EntryId, SnapshotReader, SnapshotWriter, Table};
use crate::id::{Epoch, Token};
use crate::protocol::metrics::{REQUESTS_BUSY, RESPONSE_TIME, SERVICE_SILENCE};
use crate::request::{Blob, FirstAnswer, IoError, IoRequest, Question};
use crate::time::{Duration, EventTime, Time};

/// The name of the records in a snapshot.
const SECTION: &str = "asked";
/// Bytes that the engine needs for a record that it holds, besides its encoding.
const OVERHEAD: usize = 256;
/// Watermarks that wait for answers. Beyond that, those in the middle are left out.
const WATERMARKS_MAX: usize = 64;
/// When this many requests in a row have failed, the service may be down, and the user is told.
const FAILED_IN_A_ROW: u32 = 20;
/// If the input ends with this many records without an answer, the service is to blame.
const UNANSWERED_MAX: usize = 20;
/// The same for a service that has never answered. One or two records can be bad ones that happen
/// to be all that a task gets.
const UNANSWERED_MAX_AT_FIRST: usize = 3;
/// The advice for a service whose errors are its answers.
const NO_RESULT: &str = "If this error says that the service knows nothing of a record, let the \
                         function return `Ok(None)` instead";
/// The shortest pause of a request that waits for a silent service.
const SILENT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// A request under way.
struct OpenQuestion {
    /// The number of its record.
    number: u64,
    request: Question,
    /// When it was asked, or will be.
    asked_at: Time,
    /// How many answers the service had given when this request failed for the first time.
    answers: u64,
    /// True if it began again, after a pause, because the service was silent.
    is_put_off: bool,
}

/// A record that continues.
pub(super) struct AnsweredRecord {
    /// Its event time.
    pub(super) at: EventTime,
    /// The input channel from which it came.
    pub(super) channel: u32,
    /// Its encoding.
    pub(super) record: Blob,
    /// The encoded output, or why there is no answer.
    pub(super) output: Result<Blob, String>,
}

/// The records of a task that wait for answers, and its requests.
pub(super) struct AskRequests<T: Record> {
    operator: Arc<str>,
    ask: AskConfig,
    /// All records, with numbers that rise in the order in which they came.
    held: BTreeMap<u64, HeldRecord<T>>,
    /// The last of these numbers.
    last: u64,
    /// Those that a snapshot has. Most records continue before their epoch ends, and never get
    /// here. Each has a number of its own, whose key group belongs to the task: so the records go
    /// to other tasks with their groups if the parallelism changes.
    records: Table<u64, AskedRecord<T>>,
    /// The last number in the table.
    last_saved: u64,
    /// Those about which no request was sent yet.
    waiting: VecDeque<u64>,
    /// True if some of these stand behind later ones.
    is_reordered: bool,
    asked: BTreeMap<Token, OpenQuestion>,
    /// Records with an answer, in the order of the answers; empty if the records keep their order.
    done: VecDeque<u64>,
    floors: BTreeSet<(EventTime, u64)>,
    remembered: AnswerCache,
    /// Bytes of the records and their answers.
    bytes: usize,
    /// The watermark of the task.
    clock: EventTime,
    /// Watermarks that were not passed on yet, the lowest first.
    watermarks: VecDeque<EventTime>,
    /// How many requests the service has answered.
    answers: u64,
    /// How many it had answered when the last records of the input were found to be to blame.
    blamed_records_at: Option<u64>,
    flow: FlowControl,
    flakiness: ServiceFlakiness,
    /// How many have failed since the last answer.
    failed_in_a_row: u32,
    /// The last two records whose requests have failed, the latest first, and when.
    last_failed: [Option<(u64, Time)>; 2],
    /// When the first of those in a row failed.
    failing_since: Time,
    /// When the service answered again after it had been silent.
    works_since: Time,
    /// When the input ended.
    ended_at: Option<Time>,
    /// False if a record does not wait for a service that answers nothing.
    is_patient: bool,
    /// True if the user knows that requests have failed since the last answer.
    has_warned: bool,
    /// When a request with a known answer was last sent, to find out whether the service works.
    checked: Time,
    /// True if the job runs at most once: then nothing is asked again.
    at_most_once: bool,
}

/// The wait before a request is repeated that has failed this many times before.
fn pause(failures: u32) -> Duration {
    Backoff::new(QUESTION_BACKOFF_MIN, QUESTION_BACKOFF_MAX).pause(failures)
}

impl<T: Record> AskRequests<T> {
    pub(super) fn new(operator: Arc<str>, ask: AskConfig, groups: (Range<u32>, u32)) -> Self {
        Self {
            operator,
            held: BTreeMap::new(),
            last: 0,
            records: Table::new(groups.0, groups.1),
            last_saved: 0,
            waiting: VecDeque::new(),
            is_reordered: false,
            asked: BTreeMap::new(),
            done: VecDeque::new(),
            floors: BTreeSet::new(),
            remembered: AnswerCache::new(ask.remembered),
            flow: FlowControl::new(ask.at_once, ask.timeout),
            flakiness: ServiceFlakiness::default(),
            ask,
            bytes: 0,
            clock: EventTime::MIN,
            watermarks: VecDeque::new(),
            answers: 0,
            blamed_records_at: None,
            failed_in_a_row: 0,
            last_failed: [None; 2],
            failing_since: Time::ZERO,
            works_since: Time::ZERO,
            ended_at: None,
            is_patient: true,
            has_warned: false,
            checked: Time::ZERO,
            at_most_once: false,
        }
    }

    pub(super) const fn run_at_most_once(&mut self) {
        self.at_most_once = true;
    }

    /// The job reads the records that are refused. For some jobs, an error is the answer that there
    /// is nothing to find, so a record does not wait after its last try.
    pub(super) const fn refuse_at_once(&mut self) {
        self.is_patient = false;
    }

    /// The input has ended. No further record can show that the service works.
    pub(super) const fn end(&mut self, now: Time) {
        self.ended_at = Some(now);
    }

    /// True if no record is held.
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// How many records are held, and how many requests are under way.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.held.len(), self.asked.len())
    }

    /// How many requests the service has answered.
    pub(super) const fn answers(&self) -> u64 {
        self.answers
    }

    /// What autoscaling has to know about the service, as metrics.
    pub(super) fn service_times(&self, now: Time) -> [(&'static str, Duration); 3] {
        let open = self.asked.len();
        let is_failing = self.failed_in_a_row as usize >= open.clamp(2, FAILED_IN_A_ROW as usize);
        let waits = open > 0 && self.is_patient;
        [
            (REQUESTS_BUSY, self.flow.busy_until(now, open)),
            (RESPONSE_TIME, self.flow.response_time()),
            (SERVICE_SILENCE, self.flow.silence(now, is_failing) * u32::from(waits)),
        ]
    }

    /// Until when further records would only wait. If requests fail, only further records can show
    /// whether the service is down or refuses these.
    pub(super) fn saturated_until(&self) -> Option<Time> {
        let waiting = self.waiting.len().saturating_sub(self.failed_in_a_row as usize);
        self.flow.saturated_until(waiting).filter(|_| !self.is_silent())
    }

    /// Bytes of the records that are held, and of their answers.
    pub(super) const fn held_bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of memory in use.
    pub(super) const fn allocated(&self) -> usize {
        self.records.allocated() + self.bytes + self.remembered.allocated()
    }

    /// Takes a record.
    pub(super) fn take(&mut self, at: EventTime, channel: u32, bytes: Vec<u8>) {
        let record = AskedRecord { at, bytes: bytes.into(), types: PhantomData };
        self.flow.on_record(self.waiting.len());
        // A record that is late already holds nothing back.
        self.hold(record, None, channel, at.max(self.clock));
    }

    fn hold(
        &mut self,
        record: AskedRecord<T>,
        saved: Option<EntryId>,
        channel: u32,
        floor: EventTime,
    ) {
        self.last += 1;
        self.bytes += record.bytes.len() + OVERHEAD;
        let (answer, extra) = (None, ExtraTries::default());
        let held = HeldRecord { record, saved, floor, channel, answer, extra };
        self.held.insert(self.last, held);
        self.floors.insert((floor, self.last));
        self.waiting.push_back(self.last);
    }

    /// True if the task has key groups, under which its records can be saved.
    pub(super) fn has_key_groups(&self) -> bool {
        !self.records.groups().is_empty()
    }

    /// After a restore: asks again about the records that had no answer.
    pub(super) fn resume(&mut self) {
        let mut found = Vec::new();
        self.records.for_each(|id, number, record| found.push((number, id, record.clone())));
        found.sort_unstable_by_key(|(number, ..)| *number);
        for (number, id, record) in found {
            self.last_saved = number;
            let at = record.at;
            self.hold(record, Some(id), 0, at);
        }
    }

    /// Puts the records into the table that are not there.
    fn save_held(&mut self) {
        for held in self.held.values_mut().filter(|held| held.saved.is_none()) {
            let hash = loop {
                self.last_saved += 1;
                let hash = u64::hash(&self.last_saved, 0);
                if self.records.owns(hash) {
                    break hash;
                }
            };
            let record = || held.record.clone();
            let (id, ..) = self.records.get_or_insert_with(hash, &self.last_saved, record);
            held.saved = Some(id);
        }
    }

    /// The next record about which the service can be asked now.
    pub(super) fn next_to_ask(&mut self) -> Option<u64> {
        if self.asked.len() >= self.ask.at_once {
            return None;
        }
        self.waiting.pop_front()
    }

    /// The request about a record. This may call a function of the job.
    pub(super) fn request(&self, number: u64) -> Blob {
        let held = self.held.get(&number).expect("a record is held until it goes on");
        self.ask.request(&held.record.bytes)
    }

    /// Asks, unless the answer is known.
    pub(super) fn send(&mut self, number: u64, content: Blob, now: Time, io: &mut IoQueue) {
        if let Some(answer) = self.remembered.find(&content, now)
            && !self.has_to_check(now)
        {
            self.flow.on_result(Duration::ZERO);
            return self.finish(number, Ok(answer));
        }
        let is_last = self.held.get(&number).is_some_and(|it| it.extra.is_last(self.answers));
        let failures = if is_last { self.ask.retries } else { 0 };
        let request = Question {
            operator: Arc::clone(&self.operator),
            content,
            timeout: self.ask.timeout,
            failures,
            is_last: failures == self.ask.retries,
            service: Arc::clone(&self.ask.service),
        };
        if self.asked.is_empty() && self.failed_in_a_row == 0 {
            self.flow.on_first_request(now);
        }
        self.flow.on_request(now, self.asked.len());
        if self.answers == 0 && self.is_patient && io.first_answer == FirstAnswer::NotAwaited {
            io.first_answer = FirstAnswer::Awaited;
        }
        let token = io.ask(request.clone());
        let open = OpenQuestion {
            number,
            request,
            asked_at: now,
            answers: self.answers,
            is_put_off: false,
        };
        self.asked.insert(token, open);
    }

    /// True if the service may be down, and records wait for it.
    const fn is_silent(&self) -> bool {
        self.failed_in_a_row >= FAILED_IN_A_ROW && self.is_patient
    }

    /// True if a request with a known answer should be sent all the same. It may be the only one
    /// that can show that the service works, and that the others fail because of their records.
    fn has_to_check(&mut self, now: Time) -> bool {
        let is_due = self.is_silent() && now.since(self.checked) >= QUESTION_BACKOFF_MIN;
        if is_due {
            self.checked = now;
        }
        is_due
    }

    /// An answer has come, or a request has failed. If it is repeated, it stays under way. The
    /// error says that the service was down at the end of the input.
    pub(super) fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        now: Time,
        io: &mut IoQueue,
    ) -> Result<Answered, String> {
        self.flow.on_request(now, self.asked.len());
        let Some(mut open) = self.asked.remove(&token) else { return Ok(Answered::Done) };
        let reason = match result {
            Ok(answer) => {
                let answer = Blob::from(answer);
                self.flow.on_answer(now, now.since(open.asked_at), self.is_silent());
                self.flow.on_result(now.since(open.asked_at));
                if core::mem::take(&mut self.has_warned) {
                    self.works_since = now;
                }
                if core::mem::take(&mut self.is_reordered) {
                    // Output and watermarks wait for the oldest records.
                    self.waiting.make_contiguous().sort_unstable();
                }
                if let Some(held) = self.held.get(&open.number) {
                    self.flakiness.on_answer(&held.extra.failures, open.asked_at, now);
                }
                self.answers += 1;
                (self.failed_in_a_row, io.first_answer) = (0, FirstAnswer::NotAwaited);
                self.remembered.add(&open.request.content, &answer, now);
                self.finish(open.number, Ok(answer));
                return Ok(Answered::Done);
            }
            Err(error) => error.reason,
        };
        self.note_failure(open.number, &reason, now, io);
        if let Some(answer) = self.remembered.find(&open.request.content, now) {
            self.finish(open.number, Ok(answer));
            return Ok(Answered::Done);
        }
        if open.request.failures == 0 {
            open.answers = self.answers;
            if let Some(held) = self.held.get_mut(&open.number) {
                held.extra.answers_at_first_failure.get_or_insert(self.answers);
            }
        }
        if !open.request.is_last {
            let (at, failures) = (now + pause(open.request.failures), open.request.failures + 1);
            return Ok(self.repeat(token, open, failures, at));
        }
        if !self.waits_for_service(&open, &reason, now, io)? {
            if self.gives_way(open.number) || self.tries_in_overload(open.number, now) {
                self.queue_again(open.number);
            } else if self.may_be_unlucky(open.number, now) {
                let at = now + pause(open.request.failures);
                return Ok(self.repeat(token, open, 0, at));
            } else {
                self.flow.on_result(now.since(open.asked_at));
                self.finish(open.number, Err(reason));
            }
            return Ok(Answered::Done);
        }
        if open.is_put_off && !self.waiting.is_empty() {
            // The service may refuse only this record, and have an answer for another one.
            self.queue_again(open.number);
            return Ok(Answered::Done);
        }
        open.is_put_off = true;
        // So a short outage does not cost the longest pause.
        let pause =
            (now.since(self.failing_since) / 2).clamp(SILENT_PAUSE_MIN, QUESTION_BACKOFF_MAX);
        Ok(self.repeat(token, open, 0, now + pause))
    }

    /// Lets the records that wait try first, until the service has answered one.
    fn queue_again(&mut self, number: u64) {
        self.waiting.push_back(number);
        self.is_reordered = true;
    }

    /// Asks again at this time. `failures` is how often the request has failed before.
    fn repeat(
        &mut self,
        token: Token,
        mut open: OpenQuestion,
        failures: u32,
        at: Time,
    ) -> Answered {
        open.asked_at = at;
        open.request.failures = failures;
        open.request.is_last = failures >= self.ask.retries;
        let request = IoRequest::Ask(open.request.clone()).into();
        self.asked.insert(token, open);
        Answered::Again { request, at }
    }

    /// True if a record waits that has not failed yet.
    fn has_untried(&self) -> bool {
        self.waiting.iter().filter_map(|it| self.held.get(it)).any(|it| it.extra.gave_way.is_none())
    }

    /// True if a record whose tries are used up lets others try first, because an outage may have
    /// just begun: too few requests have failed so far, or the last answers overtook its failure.
    fn gives_way(&mut self, number: u64) -> bool {
        let may_be_down = self.is_patient && self.failed_in_a_row > self.ask.retries;
        may_be_down
            && self.has_untried()
            && self.held.get_mut(&number).is_some_and(|it| it.extra.give_way(self.answers))
    }

    /// True if a record whose tries are used up gets another one, because the service refuses
    /// others too, as one does at its limit of connections or of requests. That try takes the place
    /// of the next request that is answered, for which the service has had room.
    fn tries_in_overload(&mut self, number: u64, now: Time) -> bool {
        let others_fail =
            self.last_failed[1].is_some_and(|it| now.since(it.1) < QUESTION_BACKOFF_MAX);
        let may_repeat = self.ask.retries > 0 && self.is_patient;
        (may_repeat && others_fail && self.answers > 0)
            && self.has_untried()
            && self.held.get_mut(&number).is_some_and(|it| it.extra.try_in_overload(self.answers))
    }

    /// True if a record whose tries are used up begins again, because the service fails at random.
    fn may_be_unlucky(&mut self, number: u64, now: Time) -> bool {
        let retries = self.ask.retries;
        let held = self.held.get_mut(&number).filter(|_| retries > 0 && self.is_patient);
        held.is_some_and(|it| self.flakiness.excuses(&mut it.extra.failures, retries, now))
    }

    /// True if a record whose tries are used up is not to blame, because the service has answered
    /// nothing since the first of them failed, or only after the last one had begun.
    fn waits_for_service(
        &mut self,
        open: &OpenQuestion,
        reason: &str,
        now: Time,
        io: &mut IoQueue,
    ) -> Result<bool, String> {
        let at_first = self.held.get(&open.number).and_then(|it| it.extra.answers_at_first_failure);
        // A record that has not been tried shows sooner whether the service works.
        let is_unproven = at_first == Some(self.answers) && !self.has_untried();
        let is_silent = is_unproven || self.is_silent() && self.answers == open.answers;
        if !self.is_patient || !is_silent && open.asked_at >= self.works_since {
            return Ok(false);
        }
        // At the end all records wait at the same time, because the job waits for the last one.
        let since = self.ended_at.map_or(now, |ended| ended.max(self.failing_since));
        if now.since(since) >= SERVICE_SILENT_MAX_AT_END {
            if !self.is_outage_at_end() {
                return Ok(false);
            }
            return Err(format!(
                "the input has ended, and the service of `{}` has answered none of the last {} \
                 records for {} seconds, the last time with: {reason}. Start the job again when \
                 the service works. {NO_RESULT}",
                self.operator,
                self.asked.len() + self.waiting.len() + 1,
                SERVICE_SILENT_MAX_AT_END.as_secs()
            ));
        }
        self.held.get_mut(&open.number).into_iter().for_each(|it| it.extra.is_put_off = true);
        if is_silent {
            self.warn(reason, io);
        }
        Ok(true)
    }

    /// True if the service is to blame, because many of the last records have no answer.
    fn is_outage_at_end(&mut self) -> bool {
        // Only another answer can change the verdict, and the count reads all records.
        if self.blamed_records_at == Some(self.answers) {
            return false;
        }
        let most = if self.answers == 0 { UNANSWERED_MAX_AT_FIRST } else { UNANSWERED_MAX };
        let is_sign = |it: &&HeldRecord<T>| {
            it.answer.is_none() && !self.flakiness.has_refused(&it.extra.failures)
        };
        let is_outage = self.held.values().filter(is_sign).nth(most - 1).is_some();
        self.blamed_records_at = (!is_outage).then_some(self.answers);
        is_outage
    }

    /// Counts a failure, and tells the user if there are many.
    fn note_failure(&mut self, number: u64, reason: &str, now: Time, io: &mut IoQueue) {
        if let Some(other) = self.last_failed[0].replace((number, now)).filter(|it| it.0 != number)
        {
            self.last_failed[1] = Some(other);
        }
        if let Some(held) = self.held.get_mut(&number) {
            held.extra.failures.add(self.answers, reason, now);
        }
        if self.failed_in_a_row == 0 {
            self.failing_since = now;
        }
        self.failed_in_a_row = self.failed_in_a_row.saturating_add(1);
        if self.failed_in_a_row == FAILED_IN_A_ROW {
            self.warn(reason, io);
        }
    }

    /// Tells the user once that the service may be down.
    fn warn(&mut self, reason: &str, io: &mut IoQueue) {
        if core::mem::replace(&mut self.has_warned, true) {
            return;
        }
        if io.first_answer == FirstAnswer::Awaited {
            io.first_answer = FirstAnswer::Missing(reason.into());
        }
        let then = match self.is_patient {
            false => "a record becomes a dead letter after its last try".to_string(),
            true => format!(
                "records wait here until the service answers, or for {} seconds at the end of the \
                 input, and epochs wait if a task holds {} MiB of them. {NO_RESULT}",
                SERVICE_SILENT_MAX_AT_END.as_secs(),
                ASKED_BYTES_BEFORE_BARRIER_MAX >> 20,
            ),
        };
        let failed = self.failed_in_a_row;
        io.warn(format!(
            "{failed} requests to its service have failed in a row, retries included, the last one \
             with: {reason}; {then}"
        ));
    }

    /// The record has an answer, or will never have one.
    pub(super) fn finish(&mut self, number: u64, answer: Result<Blob, String>) {
        let Some(held) = self.held.get_mut(&number) else { return };
        self.bytes += answer.as_ref().map_or(0, |answer| answer.len());
        held.answer = Some(answer);
        if !self.ask.in_order {
            self.done.push_back(number);
        }
    }

    /// The next record that continues.
    pub(super) fn next_done(&mut self) -> Option<AnsweredRecord> {
        let number = if self.ask.in_order {
            let (number, first) = self.held.first_key_value()?;
            first.answer.is_some().then_some(*number)?
        } else {
            self.done.pop_front()?
        };
        let HeldRecord { record, saved, floor, channel, answer, .. } = self.held.remove(&number)?;
        self.floors.remove(&(floor, number));
        if let Some(id) = saved {
            self.records.remove_id(id);
        }
        let AskedRecord { at, bytes: record, .. } = record;
        let answer = answer?;
        let answered = answer.as_ref().map_or(0, |answer| answer.len());
        self.bytes -= record.len() + OVERHEAD + answered;
        let output = answer.map(|answer| self.ask.output(&record, answer));
        Some(AnsweredRecord { at, channel, record, output })
    }

    /// The watermark of the task has advanced.
    pub(super) fn advance(&mut self, at: EventTime) {
        if at <= self.clock {
            return;
        }
        self.clock = at;
        if self.watermarks.len() == WATERMARKS_MAX {
            self.watermarks.pop_back();
        }
        self.watermarks.push_back(at);
    }

    /// The event time that no record that is held goes below.
    fn floor(&self) -> EventTime {
        self.floors.first().map_or(EventTime::MAX, |(at, _)| *at)
    }

    /// The latest watermark that can be passed on now, so that no answer makes its record late.
    pub(super) fn next_watermark(&mut self) -> Option<EventTime> {
        let floor = self.floor();
        let mut passed = None;
        while self.watermarks.front().is_some_and(|at| *at <= floor) {
            passed = self.watermarks.pop_front();
        }
        passed
    }

    /// The event time that the operator has reached if the task's watermark is `at`.
    pub(super) fn reached(&self, at: EventTime) -> EventTime {
        at.min(self.floor())
    }

    pub(super) fn restore(
        &mut self,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        restore(&mut self.records, object, SECTION, epoch)
            .map_err(|error| format!("{}: {error}", self.operator))
    }

    pub(super) fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> SnapshotOutline {
        // A job that runs at most once continues with these records only if nothing has failed.
        if self.at_most_once && !snapshot.stop {
            return SnapshotOutline::default();
        }
        self.save_held();
        begin_table_snapshot(&mut self.records, snapshot)
    }

    pub(super) fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.records.write_snapshot(SECTION, entries, out)
    }

    pub(super) fn committed(&mut self, epoch: Epoch) {
        self.records.committed(epoch);
    }
}
