//! The logic of a low-level [`Operator`].

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::api::operator::{Operator, OperatorContext};
use crate::api::record::{Malformed, Meta, Record, put_len, take, take_len};
use crate::dataplane::flow::logic::stateful::{EmittedRecords, StatefulOperator};
use crate::dataplane::flow::logic::{Cx, SnapshotOrder, SnapshotOutline, Work};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::saved::{OTHER_KIND, OperatorState};
use crate::dataplane::flow::state::{SnapshotReader, SnapshotWriter};
use crate::id::Epoch;
use crate::time::{EventTime, WallTime};

/// An operator and its timers.
pub(crate) struct OperatorStep<R: Operator> {
    operator: R,
    /// Takes the records that the operator itself quarantines, until its call has returned.
    side: Outputs,
    due: BTreeSet<WallTime>,
    /// Timers that the present call has set.
    set: Vec<WallTime>,
    /// The last watermark.
    clock: EventTime,
    snapshot: Vec<u8>,
}

impl<R: Operator> OperatorStep<R> {
    pub(crate) fn new(operator: R) -> Self {
        Self {
            operator,
            side: Outputs::default(),
            due: BTreeSet::new(),
            set: Vec::new(),
            clock: EventTime::MIN,
            snapshot: Vec::new(),
        }
    }

    fn call(
        &mut self,
        at: EventTime,
        channel: u32,
        out: &mut EmittedRecords<R::Out, ()>,
        cx: &Cx<'_>,
        call: impl FnOnce(&mut R, &mut OperatorContext<'_, R::Out>),
    ) {
        let mut emit = |meta: Meta, record: <R::Out as Record>::View<'_>| {
            out.push(meta.at, &record);
        };
        let mut context = OperatorContext {
            now: cx.now,
            wall: cx.wall,
            at,
            channel,
            timers: &mut self.set,
            emit: &mut emit,
            side: &mut self.side,
        };
        call(&mut self.operator, &mut context);
        self.due.extend(self.set.drain(..));
    }
}

impl<R: Operator> StatefulOperator for OperatorStep<R> {
    type In = R::In;
    type Out = R::Out;
    type Side = ();
    type Key = ();
    type Store = Self;

    fn waits_for_clock(&self) -> bool {
        false
    }

    fn store(&self) -> &Self {
        self
    }

    fn store_mut(&mut self) -> &mut Self {
        self
    }

    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &<R::In as Record>::View<'_>,
        out: &mut EmittedRecords<R::Out, ()>,
        cx: &Cx<'_>,
    ) {
        self.call(meta.at, meta.partition, out, cx, |operator, context| {
            operator.on_record(view.clone(), context);
        });
    }

    /// What the operator changed in itself stays: [`Operator::on_record`] says so.
    fn undo_call(&mut self, _: Option<&Work>) {
        self.side.cut();
        self.set.clear();
    }

    /// Every record: they have no keys.
    fn key_of<'r>(&self, _: &'r <R::In as Record>::View<'_>) -> Option<<() as Record>::View<'r>> {
        None
    }

    #[inline(always)]
    fn flush(&mut self, outputs: &mut Outputs) {
        if self.side.has_quarantined() {
            outputs.begin_record();
            outputs.adopt_quarantined(&mut self.side);
        }
    }

    fn start(&mut self, out: &mut EmittedRecords<R::Out, ()>, cx: &Cx<'_>) {
        self.call(EventTime::MIN, 0, out, cx, |operator, context| operator.on_start(context));
    }

    fn on_watermark(&mut self, at: EventTime, out: &mut EmittedRecords<R::Out, ()>, cx: &Cx<'_>) {
        self.clock = at;
        self.call(at, 0, out, cx, |operator, context| operator.on_watermark(at, context));
    }

    fn on_timer(&mut self, out: &mut EmittedRecords<R::Out, ()>, cx: &Cx<'_>) {
        // If each of them sets another one that is due at once, the task has to get on with its
        // records in between.
        for _ in 0..self.due.range(..=cx.wall).count() {
            let Some(at) = self.due.pop_first() else { return };
            // Without the time of the clock, windows would take what it emits for late.
            self.call(self.clock, 0, out, cx, |operator, context| operator.on_timer(at, context));
        }
    }

    fn on_end(&mut self, out: &mut EmittedRecords<R::Out, ()>, cx: &Cx<'_>) {
        self.call(EventTime::MAX, 0, out, cx, |operator, context| operator.on_stop(context));
    }
}

impl<R: Operator> OperatorState for OperatorStep<R> {
    fn restore(&mut self, _: &str, object: &SnapshotReader<'_>, _: Epoch) -> Result<(), String> {
        if !object.sections().is_empty() {
            return Err(OTHER_KIND.into());
        }
        let mut meta = object.meta();
        let malformed = |malformed: Malformed| malformed.to_string();
        let len = take_len(&mut meta, "timers").map_err(malformed)?;
        for _ in 0..len {
            self.due.insert(WallTime::decode(&mut meta).map_err(malformed)?);
        }
        let len = take_len(&mut meta, "operator state").map_err(malformed)?;
        let state = take(&mut meta, len, "operator state").map_err(malformed)?;
        self.operator.restore(state)
    }

    /// It writes its whole state in each epoch.
    fn continues_chain(&self) -> bool {
        false
    }

    fn restored(&mut self, _: Epoch) {}

    #[inline(always)]
    fn begin_call(&mut self) {
        self.side.begin_record();
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.due.first().copied()
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> SnapshotOutline {
        if snapshot.last {
            return SnapshotOutline::default();
        }
        let mut state = Vec::new();
        self.operator.snapshot(&mut state);
        self.snapshot.clear();
        put_len(self.due.len(), &mut self.snapshot);
        for at in &self.due {
            WallTime::encode(at, &mut self.snapshot);
        }
        put_len(state.len(), &mut self.snapshot);
        self.snapshot.extend_from_slice(&state);
        SnapshotOutline { state: true, whole: true, ..SnapshotOutline::default() }
    }

    fn write_snapshot(&mut self, _: usize, out: &mut SnapshotWriter) -> bool {
        out.set_meta(&self.snapshot);
        true
    }

    fn allocated(&self) -> usize {
        self.snapshot.capacity()
    }
}
