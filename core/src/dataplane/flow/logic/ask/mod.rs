//! An operator that asks a service about each record.
//!
//! What it has asked is not part of an epoch, so no epoch waits for an answer. Its snapshot holds
//! the records without an answer, and after a restore it asks again. So a service is asked at least
//! once about each record, and each record continues once.

mod flakiness;
mod flow_control;
mod held;
mod remembered;
mod requests;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::record::{Meta, Record, encoded};
use crate::api::sink::Answered;
use crate::api::source::ConnectorFigure;
use crate::common::limits::{
    BATCH_BYTES, QUESTION_RETRIES_DEFAULT, QUESTION_TIMEOUT_DEFAULT, QUESTIONS_AT_ONCE_DEFAULT,
};
use crate::dataplane::flow::chain::push::{Guard, Push, Quarantined, ReplayOutcome};
use crate::dataplane::flow::chain::segment::ChainSegment;
use crate::dataplane::flow::logic::{
    Assignment, Cx, Logic, SnapshotOrder, SnapshotOutline, Work, run_alone,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::{SnapshotReader, SnapshotWriter};
use crate::id::{Epoch, Token};
use crate::protocol::batch::Batch;
use crate::protocol::metrics::{ANSWERED_REQUESTS, OPEN_REQUESTS, WAITING_RECORDS};
use crate::request::{Blob, IoError, Service, answer_now};
use crate::time::{Duration, EventTime, Time};
use requests::{AnsweredRecord, AskRequests};

/// Makes the encoded request about an encoded record.
pub(crate) type RequestFn = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// What an operator asks, whom, and how.
#[derive(Clone)]
pub(crate) struct AskConfig {
    pub(crate) service: Arc<dyn Service>,
    /// What the service is asked about a record, and the output is the record with the answer. If
    /// the job has given none, the record is the request, and the output is the answer.
    pub(crate) subject: Option<RequestFn>,
    /// The most requests that a task has under way.
    pub(crate) at_once: usize,
    /// True if records continue in the order in which they came.
    pub(crate) in_order: bool,
    /// How long the service has to answer.
    pub(crate) timeout: Duration,
    /// How often a request is repeated that has failed.
    pub(crate) retries: u32,
    /// How many answers are remembered, and for how long.
    pub(crate) remembered: Option<(usize, Duration)>,
}

impl AskConfig {
    pub(crate) fn new(service: Arc<dyn Service>, subject: Option<RequestFn>) -> Self {
        Self {
            service,
            subject,
            at_once: QUESTIONS_AT_ONCE_DEFAULT,
            in_order: true,
            timeout: QUESTION_TIMEOUT_DEFAULT,
            retries: QUESTION_RETRIES_DEFAULT,
            remembered: None,
        }
    }

    /// The encoded request about a record.
    fn request(&self, record: &Blob) -> Blob {
        self.subject.as_ref().map_or_else(|| record.clone(), |subject| subject(record).into())
    }

    /// The encoded output for a record.
    fn output(&self, record: &[u8], answer: Blob) -> Blob {
        match self.subject {
            // A pair is encoded as its parts, one behind the other.
            Some(_) => [record, &*answer].concat().into(),
            None => answer,
        }
    }

    /// The output for a record if the service answers at once, for the reference model.
    pub(crate) fn model(&self, record: &[u8]) -> Result<Vec<u8>, String> {
        let answer = answer_now(&*self.service, &self.request(&record.to_vec().into()))?;
        Ok(self.output(record, answer.into()).to_vec())
    }
}

/// What a panic interrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AskCall {
    /// Nothing that can be left out.
    Other,
    /// The function that makes the request about this record.
    Request(u64),
    /// The chain behind the operator.
    Chain,
}

/// An operator that asks a service, and the chain behind it.
pub(crate) struct AskLogic<T: Record, O, P> {
    name: Arc<str>,
    requests: AskRequests<T>,
    /// Output that the chain has not taken yet.
    output: Batch,
    /// Bytes of it that the chain has taken.
    taken: usize,
    chain: ChainSegment<O, P>,
    running: AskCall,
    /// The inputs have ended.
    has_ended: bool,
    /// The app has been stopped. What comes now comes again when it continues.
    is_stopped: bool,
}

impl<T: Record, O: Record, P: Push<O>> AskLogic<T, O, P> {
    /// The operator `name` in front of the chain `next`. `groups` are the key groups of its task,
    /// and the number of those of the app.
    pub(crate) fn new(name: Arc<str>, ask: AskConfig, groups: (Range<u32>, u32), next: P) -> Self {
        Self {
            requests: AskRequests::new(Arc::clone(&name), ask, groups),
            name,
            output: Batch::new(Vec::new(), true),
            taken: 0,
            chain: ChainSegment::new(next),
            running: AskCall::Other,
            has_ended: false,
            is_stopped: false,
        }
    }

    /// Runs the output through the chain; true if all of it went and there is room for more.
    fn pass_on(&mut self) -> Result<bool, String> {
        self.running = AskCall::Chain;
        let has_room = self.chain.pass_on(&mut self.output, &mut self.taken)?;
        self.running = AskCall::Other;
        Ok(has_room)
    }

    /// Sends the requests for which there is room.
    fn ask(&mut self, cx: &mut Cx<'_>) {
        while let Some(number) = self.requests.next_to_ask() {
            self.running = AskCall::Request(number);
            let request = self.requests.request(number);
            self.running = AskCall::Other;
            self.requests.send(number, request, cx.now, cx.io);
        }
    }

    /// Collects the output for records with an answer, and quarantines those that will never have
    /// one. False if it has found neither.
    fn collect(&mut self) -> Result<bool, String> {
        let mut is_found = false;
        while self.output.len() < BATCH_BYTES
            && let Some(AnsweredRecord { at, channel, record, output }) = self.requests.next_done()
        {
            is_found = true;
            match output {
                Ok(output) => {
                    let mut bytes: &[u8] = &output;
                    let view = O::decode(&mut bytes).map_err(|malformed| malformed.to_string())?;
                    self.output.push::<O>(at, &view);
                }
                Err(reason) => {
                    let mut bytes: &[u8] = &record;
                    let view = T::decode(&mut bytes).map_err(|malformed| malformed.to_string())?;
                    let outputs = self.chain.next.outputs();
                    outputs.begin_record();
                    let meta = Meta { at, partition: channel };
                    outputs.quarantine::<T>(&self.name, meta, &view, reason);
                }
            }
        }
        Ok(is_found)
    }
}

impl<T: Record, O: Record, P: Push<O>> Logic for AskLogic<T, O, P> {
    fn outputs(&mut self) -> &mut Outputs {
        self.chain.next.outputs()
    }

    fn run_at_most_once(&mut self) {
        self.requests.run_at_most_once();
    }

    /// The task itself passes no watermark on: [`Self::drain`] does, behind the records that are
    /// held.
    fn advance_to(&mut self, at: EventTime) -> Option<EventTime> {
        self.requests.advance(at);
        None
    }

    fn reached(&self, at: EventTime) -> EventTime {
        self.requests.reached(at)
    }

    fn is_held_back(&self) -> bool {
        !self.requests.is_empty()
    }

    fn goes_on(&self) -> bool {
        // After a stop, answers are dropped. The next task asks again.
        false
    }

    fn held_bytes(&self) -> usize {
        self.requests.held_bytes()
    }

    fn saturated_until(&self) -> Option<Time> {
        self.requests.saturated_until()
    }

    fn service_times(&self, now: Time) -> Option<[(&'static str, Duration); 3]> {
        Some(self.requests.service_times(now))
    }

    fn start(&mut self, assignment: &Assignment, _: &mut Cx<'_>) -> Result<(), String> {
        if !self.requests.has_key_groups() {
            return Err(format!(
                "{} has more tasks than the app has key groups, whose number is fixed with the \
                 first epoch: lower its parallelism, or start over with --fresh",
                self.name
            ));
        }
        if self.chain.next.outputs().has_dead_letters(&self.name) {
            self.requests.refuse_at_once();
        }
        if !assignment.forgets_questions {
            self.requests.resume();
        }
        Ok(())
    }

    fn drain(&mut self, cx: &mut Cx<'_>) -> Result<bool, String> {
        if self.is_stopped {
            return Ok(true);
        }
        loop {
            if !self.pass_on()? {
                return Ok(false);
            }
            self.ask(cx);
            if !self.collect()? {
                break;
            }
        }
        let watermark = self.requests.next_watermark();
        let outputs = self.chain.next.outputs();
        if let Some(at) = watermark {
            outputs.watermark(at);
        }
        let is_complete = !self.has_ended || self.requests.is_empty();
        if !is_complete {
            outputs.flush();
        }
        Ok(is_complete)
    }

    /// Takes records until the service has enough, and at least one. So the sender hears of a batch
    /// as late as from a slow function. The requests follow when the task looks for more to do.
    fn work(&mut self, work: &mut Work, cx: &mut Cx<'_>) -> Result<(), String> {
        let mut reader = work.batch.reader(work.cursor);
        while let Some((at, view)) =
            reader.next::<T>().map_err(|malformed| malformed.to_string())?
        {
            self.requests.take(at, work.channel, encoded::<T>(&view));
            if self.requests.saturated_until().is_some_and(|until| until > cx.now) {
                break;
            }
        }
        work.cursor = work.batch.len() - reader.remaining();
        Ok(())
    }

    fn rerun(
        &mut self,
        _: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<(), String> {
        match core::mem::replace(&mut self.running, AskCall::Other) {
            AskCall::Other => Err(panic),
            AskCall::Chain => self.chain.rerun(&self.output, &mut self.taken, 0, guard),
            AskCall::Request(number) => {
                self.requests.finish(number, Err(panic));
                Ok(())
            }
        }
    }

    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        if *self.name != *entry.operator {
            return Ok(self.chain.next.enter(entry, guard));
        }
        run_alone::<T, _>(self, entry, guard, cx, |_, _| true)
    }

    fn on_end(&mut self, cx: &mut Cx<'_>) -> Result<(), String> {
        self.has_ended = true;
        self.requests.end(cx.now);
        Ok(())
    }

    fn restore(&mut self, object: &SnapshotReader<'_>, epoch: Epoch) -> Result<(), String> {
        self.requests.restore(object, epoch)
    }

    fn begin_snapshot(
        &mut self,
        snapshot: SnapshotOrder,
        _: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        self.is_stopped |= snapshot.stop;
        Ok(self.requests.begin_snapshot(snapshot))
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.requests.write_snapshot(entries, out)
    }

    fn committed(&mut self, epoch: Epoch, _: &mut Cx<'_>) -> Result<(), String> {
        self.requests.committed(epoch);
        Ok(())
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut Cx<'_>,
    ) -> Result<Answered, String> {
        self.requests.answered(token, result, cx.now, cx.io)
    }

    fn state_bytes(&self) -> usize {
        self.requests.allocated() + self.output.allocated()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        let (records, requests) = self.requests.counts();
        let figure = |(name, value): (&str, u64)| ConnectorFigure {
            name: name.to_string(),
            of: self.name.to_string(),
            value,
        };
        let answers = (ANSWERED_REQUESTS, self.requests.answers());
        [(WAITING_RECORDS, records as u64), (OPEN_REQUESTS, requests as u64), answers]
            .map(figure)
            .into()
    }
}
