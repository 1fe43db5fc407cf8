//! The logic of a source's task: the source, and the chain behind it.

mod feeding;
mod first_snapshot;
mod lead;
mod pacer;
mod pacing;
mod places;
mod positions;
mod probes;
mod ranking;
mod sequence;
mod slices;
mod standing;
mod start;
mod watermark;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::record::Meta;
use crate::api::source::{ConnectorFigure, Source, SourceConnector, SourceContext, TimeOrder};
use crate::common::limits::{PACE_REPEAT, RECORDS_PER_SLICE, SLICES_PER_TURN};
use crate::dataplane::flow::chain::push::{Guard, Push, Quarantined, REPLAYED, ReplayOutcome};
use crate::dataplane::flow::logic::at_most_once::{ReadClaims, put_claim};
use crate::dataplane::flow::logic::{
    Assignment, Cx, KEEPS_NO_STATE, Logic, PollResult, SnapshotOrder, SnapshotOutline, Work,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{Cache, SnapshotReader, SnapshotWriter, SourceState};
use crate::dataplane::stand_in::{AnyReader, SourceOrStandIn};
use crate::id::Epoch;
use crate::protocol::pace::{LeadLimit, SourceClock, SourceStanding};
use crate::time::{Duration, EventTime, Time, WallTime};

pub use feeding::TableFeeding;
use feeding::TableLoad;
use first_snapshot::FirstSnapshot;
use pacer::ReadPacer;
use places::RecordLocator;
pub(crate) use positions::change_as_given;
use positions::{PositionOrder, PositionTimes, put_times};
pub use positions::{as_given, claim_of, is_in_any_order};
use probes::SourceProbes;
use sequence::SequenceCheck;

/// A source and the chain behind it.
pub(crate) struct SourceLogic<S, P> {
    name: Arc<str>,
    source: SourceOrStandIn<S, AnyReader>,
    next: P,
    partitions: Vec<String>,
    places: RecordLocator,
    /// The chain is processing a record, which has to run again if it panics.
    pushing: bool,
    records: u64,
    watermark_at: Time,
    /// How many records had been read then.
    watermark_records: u64,
    /// What the clock on the wall showed at [`Time::ZERO`].
    wall_at_zero: WallTime,
    /// When the task last ran.
    ran_at: Time,
    /// What followers know of it, as of its last watermark.
    clock: SourceClock,
    /// The source has had no record ready since it was last asked for the ends of partitions.
    has_rested: bool,
    /// The source has not had a turn since it was asked.
    has_asked: bool,
    /// When the last time slice was, if the source had more to read then, and how long the pause
    /// after it has to be to count. The partitions were not silent in this pause.
    busy: Option<(Time, Duration)>,
    /// There may be more partitions later.
    discovers: bool,
    /// It is known to end. A connector that says nothing about itself may be endless.
    is_bounded: bool,
    /// The app master has it read in any order.
    in_any_order: bool,
    /// It can return to a position.
    rewinds: bool,
    /// What it may read, if the job runs at most once.
    claims: Option<ReadClaims>,
    probes: SourceProbes,
    /// The partitions whose probes were not in the order of their time.
    unsorted: Vec<u32>,
    pacer: ReadPacer,
    /// Takes the place of the pacer's order if the records are the changes of a table.
    sequence: Option<SequenceCheck>,
    feeding: TableFeeding,
    /// None unless the source has yet to say that its table is loaded.
    table_load: Option<TableLoad>,
    first_snapshot: FirstSnapshot,
    /// True if the source reads no files.
    is_stream: bool,
    has_started: bool,
    /// The first partition that has not been read to its end since the start; `None` once all have.
    first_behind: Option<u32>,
    /// Its backlog replaces the rows of tables.
    is_first_copy: bool,
    /// The last epoch of which the task has heard that it has committed.
    committed: Epoch,
}

/// A pause between two time slices of a busy source counts as back-pressure if it is longer than
/// this.
const BACK_PRESSURE_MIN: Duration = Duration::from_millis(10);

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    pub(crate) fn new<C>(
        name: Arc<str>,
        connector: &C,
        stand_in: Option<AnyReader>,
        mut next: P,
    ) -> Self
    where
        C: SourceConnector<Source = S>,
    {
        let follows_records = next.clocks().is_some_and(|clocks| clocks.follows_records());
        match (next.clocks().filter(|_| follows_records), connector.time_order()) {
            (Some(clocks), TimeOrder::Unsorted) => clocks.assume_unsorted(),
            (Some(clocks), TimeOrder::Indexed) => clocks.trust_statistics(),
            _ => {}
        }
        let clock = next.clocks().map_or(SourceClock::NoWatermarks, |it| standing::clock_of(it));
        let discovers = stand_in.is_none() && connector.discovers();
        let rewinds = stand_in.is_some() || connector.rewinds();
        Self {
            name,
            source: stand_in.map_or_else(
                || SourceOrStandIn::Real(connector.source()),
                SourceOrStandIn::StandIn,
            ),
            next,
            partitions: Vec::new(),
            places: RecordLocator::default(),
            pushing: false,
            records: 0,
            watermark_at: Time::ZERO,
            watermark_records: 0,
            wall_at_zero: WallTime(0),
            ran_at: Time::ZERO,
            clock,
            has_rested: false,
            has_asked: false,
            busy: None,
            discovers,
            rewinds,
            is_bounded: connector.is_bounded(),
            in_any_order: false,
            claims: None,
            probes: SourceProbes::default(),
            unsorted: Vec::new(),
            pacer: ReadPacer::new(connector.time_order(), follows_records),
            sequence: None,
            feeding: TableFeeding::Nothing,
            table_load: None,
            first_snapshot: FirstSnapshot::default(),
            is_stream: connector.time_order() == TimeOrder::Stream,
            has_started: false,
            first_behind: Some(0),
            is_first_copy: false,
            committed: Epoch(0),
        }
    }

    fn used_state(&mut self) -> Option<&mut SourceState> {
        SourceState::of_mut(&mut self.source).filter(|state| state.is_used)
    }

    fn note_time(&mut self, cx: &Cx<'_>) {
        self.ran_at = cx.now;
        self.wall_at_zero = WallTime(cx.wall.0.saturating_sub(micros(cx.now)));
    }

    /// Reads several slices.
    fn turn(&mut self, cx: &mut Cx<'_>) -> Result<PollResult, String> {
        if let Some(until) = cx.files.pauses_until() {
            // As without room for its records, its partitions are not silent meanwhile.
            self.busy = Some((cx.now, Duration::ZERO));
            if let Some(clocks) = self.next.clocks().filter(|_| cx.files.is_live()) {
                clocks.settle(cx.now, true);
                self.watermark(cx.now, true);
            }
            return Ok(PollResult::Wait(until));
        }
        if let Some(clocks) = self.next.clocks() {
            clocks.tick(cx.now, cx.wall);
        }
        for _ in 0..SLICES_PER_TURN {
            if !self.next.outputs().has_room() {
                return Ok(PollResult::More);
            }
            if self.pacer.is_active() && !self.keep_pace(cx.now) {
                // Its partitions are not silent meanwhile. A new limit wakes the task.
                self.busy = Some((cx.now, Duration::ZERO));
                return Ok(PollResult::Wait(cx.now + PACE_REPEAT));
            }
            self.has_asked = false;
            if let Some(sequence) = &mut self.sequence {
                sequence.tell(&self.partitions, &mut self.source);
            }
            match self.slice(cx)? {
                None => {}
                Some(PollResult::Wait(until)) => return Ok(self.rest(until, cx.now)),
                Some(polled) => return Ok(polled),
            }
            // A full batch is sent at once: its reader processes it while the next one fills.
            let few = cx.files.records_per_turn() <= RECORDS_PER_SLICE;
            let outputs = self.next.outputs();
            if few || outputs.has_ready() || outputs.has_to_pause() {
                break;
            }
        }
        self.pacer.end_turn(false);
        self.watermark(cx.now, false);
        Ok(PollResult::More)
    }

    /// The source has no record now, and wants to be asked again at `until`.
    fn rest(&mut self, until: Time, now: Time) -> PollResult {
        self.probes.end_listing();
        let is_busy = until <= now || self.waits_for_epoch();
        if is_busy {
            // It can be busy for long in many short time slices, so each pause counts.
            self.busy = Some((now, Duration::ZERO));
        } else if let Some(first) = self.first_behind.filter(|_| self.source.is_caught_up()) {
            // Busy partitions may never be at their ends all at once.
            let mut rest = first..self.partitions.len() as u32;
            self.first_behind = rest.find(|partition| self.source.is_unread(*partition));
        }
        self.has_rested |= !is_busy;
        self.note_slice();
        let reads_others = self.pacer.end_turn(!is_busy);
        let Some(clocks) = self.next.clocks() else {
            self.watermark(now, true);
            return PollResult::Wait(if self.has_asked { now } else { until });
        };
        let has_read_all = !is_busy && self.pacer.waits_since().is_none();
        if is_busy {
            clocks.on_busy();
        } else if self.source.is_caught_up() {
            if has_read_all {
                clocks.on_caught_up();
            }
            if self.discovers && self.pacer.is_sorted() {
                clocks
                    .release_unsorted(|it| !self.pacer.is_paused(it) && !self.source.is_unread(it));
            }
        }
        self.pacer.pass_over(now, clocks, |partition| self.source.is_unread(partition));
        clocks.settle(now, has_read_all);
        let lowest = self.pacer.lowest();
        self.leave_finished(now);
        self.watermark(now, true);
        // If the lowest partition has become idle, another one may be read now.
        let has_other = self.pacer.waits_since().is_some() && self.pacer.lowest() != lowest;
        if reads_others || has_other || self.has_asked {
            return PollResult::Wait(now);
        }
        let due = self.next.clocks().into_iter().flat_map(|clocks| {
            [clocks.next_idle(), clocks.next_settle(now), clocks.next_step(now)]
        });
        PollResult::Wait(due.flatten().fold(until, Time::min))
    }
}

impl<S: Source, P: Push<S::Out>> Logic for SourceLogic<S, P> {
    fn outputs(&mut self) -> &mut Outputs {
        self.next.outputs()
    }

    fn feed_table(&mut self, feeding: TableFeeding) {
        self.feeding = feeding;
    }

    fn keep_order(&mut self, tasks: u32) {
        self.sequence = Some(SequenceCheck::new(tasks));
    }

    fn join_as_table(&mut self, is_backdated: bool) {
        (self.first_snapshot.is_joined, self.first_snapshot.is_backdated) = (true, is_backdated);
    }

    fn begin_first_copy(&mut self) {
        self.is_first_copy = true;
    }

    fn end_first_copy(&mut self) -> bool {
        core::mem::take(&mut self.is_first_copy)
    }

    fn is_in_backlog(&self) -> bool {
        self.source.is_in_snapshot().unwrap_or(self.first_behind.is_some())
    }

    fn holds_epochs(&self) -> bool {
        matches!(self.feeding, TableFeeding::FirstContents | TableFeeding::WholeInput)
    }

    fn run_at_most_once(&mut self) {
        // A change that is lost would be missing for ever, and one that comes again does no harm.
        if self.feeding != TableFeeding::Nothing {
            return;
        }
        // A source that follows files beside a pipe cannot tell which lines of them are old.
        let has_claims = self.rewinds || !self.discovers;
        self.claims = has_claims.then(|| ReadClaims::new(self.discovers, self.rewinds));
    }

    fn start(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String> {
        self.has_started = true;
        SourceState::of_mut(&mut self.source).into_iter().for_each(|state| state.store.start());
        self.open(assignment, cx)
    }

    fn cache(&mut self) -> Option<&mut dyn Cache> {
        let state =
            SourceState::of_mut(&mut self.source).filter(|it| it.is_used || !self.has_started);
        state?.store.cache()
    }

    fn drain(&mut self, _: &mut Cx<'_>) -> Result<bool, String> {
        self.used_state().into_iter().for_each(SourceState::keep_loaded_page);
        Ok(true)
    }

    fn restore(&mut self, object: &SnapshotReader<'_>, epoch: Epoch) -> Result<(), String> {
        let state = SourceState::of_mut(&mut self.source).ok_or(KEEPS_NO_STATE)?;
        state.is_used = true;
        state.store.restore(&self.name, object, epoch)
    }

    fn continues_chain(&self) -> bool {
        SourceState::of(&self.source).is_some_and(|it| it.is_used && it.store.continues_chain())
    }

    fn restored(&mut self, epoch: Epoch) {
        self.used_state().into_iter().for_each(|state| state.store.restored(epoch));
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.used_state().is_none_or(|state| state.store.write_snapshot(entries, out))
    }

    fn state_bytes(&self) -> usize {
        SourceState::of(&self.source).filter(|it| it.is_used).map_or(0, |it| it.store.allocated())
    }

    fn probe(&mut self, guard: &mut dyn Guard, cx: &mut Cx<'_>) -> Option<PollResult> {
        if !self.pacer.is_sorted() {
            return None;
        }
        self.note_time(cx);
        // The partitions are not silent meanwhile.
        self.busy.get_or_insert((cx.now, Duration::ZERO));
        if let Some(until) = cx.files.pauses_until() {
            return Some(PollResult::Wait(until));
        }
        let mut context = SourceContext { now: cx.now, wall: cx.wall, files: cx.files };
        let polled = self.probes.turn(&mut self.source, &mut self.next, guard, &mut context);
        let clocks = self.next.clocks().filter(|_| polled.is_none());
        let Some(clocks) = clocks else { return polled };
        // A first snapshot holds the watermark back in any order, which needs no warning.
        self.unsorted = clocks.found_unsorted().filter(|_| !self.first_snapshot.lasts).collect();
        self.pacer.refresh(clocks);
        None
    }

    fn take_unprobed(&mut self) -> bool {
        self.probes.take_listing()
    }

    fn set_limit(&mut self, limit: Option<LeadLimit>) -> bool {
        // The other sources may be waiting for the table.
        let limit = limit.filter(|_| self.feeding == TableFeeding::Nothing);
        let sent = self.next.outputs().emitted();
        self.next.clocks().filter(|clocks| clocks.follows_records()).is_some_and(|clocks| {
            self.pacer.set_limit(limit, sent, clocks);
            self.pacer.is_limited() && self.probes.begin_scans(clocks)
        })
    }

    fn standing(&mut self) -> SourceStanding {
        self.own_standing()
    }

    fn source_clock(&self) -> SourceClock {
        self.clock
    }

    fn highest_watermark(&mut self) -> EventTime {
        self.next.clocks().map_or(EventTime::MIN, |clocks| clocks.highest())
    }

    fn follow(&mut self, target: EventTime) {
        self.next.clocks().into_iter().for_each(|clocks| clocks.follow(target));
    }

    fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.pacer.has_news)
    }

    fn take_straggler(&mut self) -> Option<String> {
        let found = self.next.clocks().filter(|_| self.is_bounded)?.take_straggler()?;
        Some(found.describe(&self.name, &self.partition_name(found.partition)))
    }

    fn poll(&mut self, cx: &mut Cx<'_>) -> Result<PollResult, String> {
        self.note_time(cx);
        if let Some((since, least)) = self.busy.take()
            && cx.now.since(since) > least
            && let Some(clocks) = self.next.clocks()
        {
            clocks.on_back_pressure(cx.now.since(since));
        }
        let polled = self.turn(cx)?;
        if let Some(wrong) = self.next.clocks().and_then(|clocks| clocks.certain_wrong_unit()) {
            let partition = self.partitions.get(wrong.partition() as usize);
            let what = wrong.describe(partition.map_or("", String::as_str));
            return Err(what + ". If the time is right, add `.any_jump()` to the watermarks");
        }
        if polled == PollResult::More {
            self.busy = Some((cx.now, BACK_PRESSURE_MIN));
        }
        Ok(polled)
    }

    fn waits_for_epoch(&self) -> bool {
        self.claims.as_ref().is_some_and(ReadClaims::is_waiting)
    }

    fn has_failed_for_good(&self) -> bool {
        self.source.has_failed_for_good()
    }

    fn rerun(
        &mut self,
        _: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<(), String> {
        if !core::mem::take(&mut self.pushing) {
            return Err(panic);
        }
        let (meta, view) = self.source.current();
        self.next.outputs().cut();
        self.next.outputs().note_refused_record(&view);
        self.next.push_guarded(meta, view, guard);
        if let Some(clocks) = self.next.clocks() {
            clocks.number(self.places.number(self.records));
        }
        Ok(())
    }

    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        // Only bytes that a source could not read have a position.
        if *self.name == *entry.operator && !entry.position.is_empty() {
            let Some(decoded) = self.source.decode_again_borrowed(&entry.bytes) else {
                return Ok(ReplayOutcome::Unread);
            };
            self.next.outputs().begin_record();
            let Quarantined { partition, position, at, record, bytes, .. } = entry.clone();
            match decoded {
                Ok(view) => self.next.push_guarded(Meta { at, partition: REPLAYED }, view, guard),
                Err(why) => {
                    let outputs = self.next.outputs();
                    outputs
                        .quarantine_bytes(&self.name, partition, position, at, record, bytes, why);
                }
            }
            return Ok(ReplayOutcome::Taken);
        }
        Ok(self.next.enter(entry, guard))
    }

    fn begin_snapshot(
        &mut self,
        order: SnapshotOrder,
        cx: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        // Only a time slice finds out whether a partition is silent: there may have been no room
        // for its records since the last one.
        self.watermark(self.watermark_at, true);
        if order.stop {
            // If the task continues later, its partitions were not silent in the meantime.
            self.busy.get_or_insert((cx.now, Duration::ZERO));
        }
        let mut partitions = self.source.positions();
        self.source.saved(order.epoch);
        let claims = self.claims.as_mut();
        let claims = claims.map(|it| it.claim(order, cx.now, &mut partitions, &self.source));
        for (number, partition) in partitions.iter_mut().enumerate() {
            // The engine may not have heard yet that another partition has this number.
            let is_known = self.partitions.get(number) == Some(&partition.name);
            let times = self.next.clocks().filter(|_| is_known).and_then(|clocks| {
                let number = number as u32;
                let (maximum, is_idle) = (clocks.latest(number)?, clocks.was_idle(number));
                let order = PositionOrder::of(self.in_any_order, clocks.is_unsorted(number));
                let waiting = clocks.waiting(number).collect();
                Some(PositionTimes { maximum, waiting, is_idle, order })
            });
            put_times(partition, times);
        }
        for (partition, claim) in partitions.iter_mut().zip(claims.into_iter().flatten()) {
            put_claim(partition, claim);
        }
        partitions.retain(|partition| !partition.name.is_empty());
        let state = self.used_state().map(|state| state.store.begin_snapshot(order));
        Ok(SnapshotOutline { partitions, ..state.unwrap_or_default() })
    }

    fn committed(&mut self, epoch: Epoch, _: &mut Cx<'_>) -> Result<(), String> {
        if let Some(claims) = &mut self.claims {
            claims.committed(epoch);
        }
        self.used_state().into_iter().for_each(|state| state.store.committed(epoch));
        // The epoch with the number before may have been cancelled.
        if epoch > self.committed {
            self.source.released(core::mem::replace(&mut self.committed, epoch));
        }
        Ok(())
    }

    fn read(&self) -> (u64, u64) {
        (self.records, self.source.bytes_read())
    }

    fn notice(&mut self) -> Option<String> {
        if let Some(clocks) = self.next.clocks()
            && let Some(far) = clocks.take_far()
        {
            let partition = self.partitions.get(far.partition as usize);
            return Some(far.describe(partition.map_or("", String::as_str), clocks.clock()));
        }
        if let Some(wrong) = self.next.clocks().and_then(|clocks| clocks.take_wrong_unit()) {
            let partition = self.partitions.get(wrong.partition() as usize);
            return Some(wrong.describe(partition.map_or("", String::as_str)));
        }
        if let Some(early) = self.next.clocks().and_then(|clocks| clocks.take_early()) {
            let partition = self.partitions.get(early.partition as usize);
            return Some(early.describe(partition.map_or("", String::as_str)));
        }
        if let Some(notice) = self.claims.as_mut().and_then(|claims| claims.notice(&self.name)) {
            return Some(notice);
        }
        self.sequence.as_mut().and_then(|it| it.notice.take()).or_else(|| self.source.notice())
    }

    fn unreadable_input(&self) -> Option<String> {
        self.source.unreadable_input()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.source.figures()
    }

    fn clock_figures(&mut self) -> Vec<ConnectorFigure> {
        self.partition_metrics()
    }
}

/// A monotonic time in microseconds.
const fn micros(time: Time) -> i64 {
    (time.0 / 1_000) as i64
}
