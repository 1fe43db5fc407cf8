//! The logic of a sink's task: it gives each record to the connector and requests its I/O.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::record::Meta;
use crate::api::sink::{Answered, Sink, SinkConnector, SinkContext, SinkTask, Waiting};
use crate::common::limits::SINK_BYTES_OUTSTANDING_MAX;
use crate::dataplane::flow::chain::push::{Guard, Quarantined, ReplayOutcome, guarded};
use crate::dataplane::flow::logic::{
    Assignment, Cx, Logic, SnapshotOrder, SnapshotOutline, Work, run_alone,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::stand_in::{AnyWriter, NewWriter, SourceOrStandIn};
use crate::id::{Epoch, Token};
use crate::protocol::tail::{OutputTail, TailRecord};
use crate::request::IoError;

/// A sink's outstanding writes may take this fraction of its memory, and at least this many bytes.
const OUTSTANDING_PARTS: usize = 4;
const OUTSTANDING_BYTES_MIN: usize = 256 * 1_024;

/// A sink behind its input.
pub(crate) struct SinkLogic<S> {
    name: Arc<str>,
    sink: SourceOrStandIn<S, AnyWriter>,
    /// Creates the sink that takes the place of this one if the job runs at most once.
    at_most_once: Box<dyn Fn() -> SourceOrStandIn<S, AnyWriter> + Send>,
    outputs: Outputs,
    tail: OutputTail,
}

impl<S: Sink> SinkLogic<S> {
    pub(crate) fn new<C>(
        name: Arc<str>,
        connector: &Arc<C>,
        stand_in: Option<NewWriter>,
        task: SinkTask,
        outputs: Outputs,
    ) -> Self
    where
        C: SinkConnector<Sink = S>,
    {
        let connector = Arc::clone(connector);
        let new = move |at_most_once| match &stand_in {
            Some(new) => SourceOrStandIn::StandIn(new(&task, at_most_once)),
            None if at_most_once => SourceOrStandIn::Real(connector.sink_at_most_once(&task)),
            None => SourceOrStandIn::Real(connector.sink(&task)),
        };
        let (sink, at_most_once) = (new(false), Box::new(move || new(true)));
        Self { name, sink, at_most_once, outputs, tail: OutputTail::default() }
    }

    fn context<'c>(cx: &'c mut Cx<'_>) -> SinkContext<'c> {
        SinkContext { now: cx.now, wall: cx.wall, io: cx.io }
    }

    fn takes(&self, cx: &Cx<'_>) -> bool {
        let part = cx.io.memory().map_or(usize::MAX, |bytes| bytes / OUTSTANDING_PARTS);
        let most = part.clamp(OUTSTANDING_BYTES_MIN, SINK_BYTES_OUTSTANDING_MAX);
        self.sink.has_room() && cx.io.bytes_outstanding() <= most
    }

    fn keep_if_done(&mut self, work: &mut Work, cx: &Cx<'_>) {
        if work.is_done() {
            self.tail.keep(&mut work.batch, cx.wall);
        }
    }

    fn slice(&mut self, work: &mut Work, cx: &mut Cx<'_>) -> Result<(), String> {
        let mut context = SinkContext { now: cx.now, wall: cx.wall, io: cx.io };
        let mut reader = work.batch.reader(work.cursor);
        let mut record = None;
        for _ in 0..self.outputs.slice_records() {
            match reader.next_into::<S::In>(&mut record) {
                Ok(Some(at)) => {
                    self.outputs.begin_record();
                    let meta = Meta { at, partition: work.channel };
                    if let Some(view) = record.take_if(|it| !self.sink.write_ref(it, &mut context))
                    {
                        self.sink.write_with_files(meta, view, &mut context, cx.files)?;
                    }
                    if let Some(reason) = context.io.take_refused() {
                        let (_, view, _) = work.batch.record_at::<S::In>(work.cursor)?;
                        self.outputs.quarantine::<S::In>(&self.name, meta, &view, reason);
                    }
                    work.cursor = work.batch.len() - reader.remaining();
                }
                Ok(None) => break,
                Err(malformed) => return Err(malformed.to_string()),
            }
        }
        Ok(())
    }
}

impl<S: Sink> Logic for SinkLogic<S> {
    fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    fn run_at_most_once(&mut self) {
        self.sink = (self.at_most_once)();
    }

    fn may_start(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<bool, String> {
        self.sink.check(&assignment.pending, cx.io.passed(), cx.files)
    }

    fn start(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String> {
        self.sink.open(&assignment.pending, &mut Self::context(cx))
    }

    fn drain(&mut self, cx: &mut Cx<'_>) -> Result<bool, String> {
        Ok(self.sink.is_open() && self.takes(cx))
    }

    fn work(&mut self, work: &mut Work, cx: &mut Cx<'_>) -> Result<(), String> {
        while !work.is_done() && self.takes(cx) && self.outputs.has_room() {
            self.slice(work, cx)?;
        }
        self.keep_if_done(work, cx);
        Ok(())
    }

    fn rerun(
        &mut self,
        work: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<(), String> {
        let work = work.ok_or(panic)?;
        let (at, view, behind) = work.batch.record_at::<S::In>(work.cursor)?;
        let meta = Meta { at, partition: work.channel };
        self.outputs.cut();
        self.outputs.note_refused_record(&view);
        let mut context = SinkContext { now: cx.now, wall: cx.wall, io: cx.io };
        let write = || self.sink.write_with_files(meta, view.clone(), &mut context, cx.files);
        match guarded(guard, write) {
            Ok(written) => {
                written?;
                if let Some(reason) = context.io.take_refused() {
                    self.outputs.quarantine::<S::In>(&self.name, meta, &view, reason);
                }
            }
            Err(panic) => self.outputs.quarantine::<S::In>(&self.name, meta, &view, panic),
        }
        drop(view);
        work.cursor = behind;
        self.keep_if_done(work, cx);
        Ok(())
    }

    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        if *self.name != *entry.operator {
            return Ok(ReplayOutcome::Missing);
        }
        cx.io.is_replaying = true;
        let outcome = run_alone::<S::In, _>(self, entry, guard, cx, |_, _| true);
        cx.io.is_replaying = false;
        outcome
    }

    fn tail(&self, task: u32) -> Vec<TailRecord> {
        self.tail.records::<S::In>(task)
    }

    fn idle(&mut self, cx: &mut Cx<'_>) {
        self.sink.idle(&mut Self::context(cx));
    }

    fn begin_snapshot(
        &mut self,
        snapshot: SnapshotOrder,
        cx: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        let last = snapshot.last || snapshot.stop;
        let mut context = Self::context(cx);
        context.io.set_stopping(snapshot.stop);
        let pending = self.sink.prepare(snapshot.epoch, last, &mut context)?;
        Ok(SnapshotOutline { pending, objects: self.sink.objects(), ..SnapshotOutline::default() })
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut Cx<'_>,
    ) -> Result<Answered, String> {
        self.sink.answered(token, result, &mut Self::context(cx))
    }

    fn waiting(&self) -> Waiting {
        self.sink.waiting()
    }

    fn committed(&mut self, epoch: Epoch, cx: &mut Cx<'_>) -> Result<(), String> {
        self.sink.commit(epoch, &mut Self::context(cx))
    }
}
