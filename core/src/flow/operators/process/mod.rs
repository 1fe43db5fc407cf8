//! The logic of a [`Process`]: its calls, with the state of one key at hand.

pub(super) mod keyed_states;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::key::Key;
use crate::api::process::{Process, ProcessContext, States};
use crate::api::record::{Malformed, Meta, Record};
use crate::flow::chain::push::Push;
use crate::flow::chain::tail::KeyFn;
pub(crate) use crate::flow::logic::stateful::SIDE_PORT;
use crate::flow::logic::stateful::{Emitted, Stateful, StatefulOperator};
use crate::flow::logic::{Captured, Cx, SnapshotOrder, Work};
use crate::flow::state::clocks::GroupClocks;
use crate::flow::state::saved::{Snapshotted, check_kind, restore};
use crate::flow::state::{SnapshotReader, SnapshotWriter};
use crate::id::Epoch;
use crate::limits::TIMERS_IN_A_ROW_MAX;
use crate::time::{EventTime, WallTime};
use keyed_states::{AtKey, DueTimer, Tables, view};

const STATES: &str = "states";
const TIMERS: &str = "timers";

/// A process and its state.
pub(crate) struct ProcessStep<R: Process, KF> {
    name: Arc<str>,
    process: R,
    key: KF,
    declared: States,
    tables: Tables<R::Key>,
    /// The key at hand, encoded.
    encoded: Vec<u8>,
    scratch: Vec<u8>,
    clocks: GroupClocks,
    /// The timer at hand: whether it is one of the wall clock, and its time.
    timer: (bool, i64),
    /// Its call has more to emit.
    more: bool,
    /// Timers that an earlier task may have called, because it was ahead; the earliest is the last.
    overdue: Vec<DueTimer>,
    saved_meta: Vec<u8>,
    /// The snapshot writes the states; the timers follow.
    writing_states: bool,
    /// How many more event timers may be due after the end of the input; none before it.
    timers_left: Option<u64>,
    /// Records that came too late.
    late: u64,
    /// Why timers of event time wait for the end of the input, and what to do about it; none if
    /// they do not, or if the user knows.
    timers_wait: Option<String>,
    /// What the user should know, and does not yet.
    notice: Option<String>,
}

/// A process at the head of a task.
pub(crate) type ProcessLogic<R, KF, P> = Stateful<ProcessStep<R, KF>, P>;

impl<R: Process, KF: KeyFn<R::In, R::Key>, P: Push<R::Out>> ProcessLogic<R, KF, P> {
    pub(crate) fn new(
        name: Arc<str>,
        mut process: R,
        key: KF,
        timers_wait: Option<String>,
        has_side: bool,
        groups: (Range<u32>, u32),
        next: P,
    ) -> Self {
        let mut declared = States::default();
        process.open(&mut declared);
        let step = ProcessStep {
            name: Arc::clone(&name),
            process,
            key,
            declared,
            clocks: GroupClocks::new(groups.clone()),
            tables: Tables::new(groups.0, groups.1),
            encoded: Vec::new(),
            scratch: Vec::new(),
            timer: (false, 0),
            more: false,
            overdue: Vec::new(),
            saved_meta: Vec::new(),
            writing_states: false,
            timers_left: None,
            late: 0,
            timers_wait,
            notice: None,
        };
        Self::drive(name, step, has_side, next)
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> ProcessStep<R, KF> {
    /// Runs `call` with the state of the encoded key.
    fn at_key(
        &mut self,
        at: EventTime,
        wall: WallTime,
        hash: u64,
        out: &mut Emitted<R::Out, R::Side>,
        call: impl FnOnce(
            &mut R,
            <R::Key as Record>::View<'_>,
            &mut ProcessContext<'_, R::Out, R::Side>,
        ),
    ) {
        let (records, mut side) = out.outputs();
        let mut emit = |at: EventTime, record: <R::Out as Record>::View<'_>| {
            records.push::<R::Out>(at, &record);
        };
        let mut emit_side = |at: EventTime, record: <R::Side as Record>::View<'_>| {
            if let Some(side) = &mut side {
                side.push::<R::Side>(at, &record);
            }
        };
        let mut states = AtKey { tables: &mut self.tables, key: &self.encoded, hash };
        let mut cx = ProcessContext {
            at,
            watermark: self.clocks.of(hash),
            wall,
            states: &mut states,
            emit: &mut emit,
            side: &mut emit_side,
            scratch: &mut self.scratch,
            late: &mut self.late,
            more: &mut self.more,
        };
        call(&mut self.process, view::<R::Key>(&self.encoded), &mut cx);
    }

    fn next_due(&mut self, wall: WallTime) -> Option<DueTimer> {
        while let Some(timer) = self.overdue.pop() {
            // Another timer may have cleared it.
            if self.tables.due.contains(&timer) {
                return Some(timer);
            }
        }
        self.tables.next_due(self.clocks.now(), wall)
    }

    /// Notes once that timers of event time wait for the end of the input. One that is set to that
    /// time does so on purpose.
    fn check_timers(&mut self) {
        let waits = |timer: &DueTimer| !timer.0 && timer.1 < i64::MAX;
        let has_to_tell = |_: &mut String| self.tables.due.first().is_some_and(waits);
        if let Some(why) = self.timers_wait.take_if(has_to_tell) {
            let text = format!("it sets timers of event time, but {why}, or use set_wall_timer");
            self.notice = Some(text);
        }
    }

    /// Calls the timer at hand, whose key is encoded.
    fn fire(&mut self, out: &mut Emitted<R::Out, R::Side>, now: WallTime) {
        let hash = R::Key::hash(&view::<R::Key>(&self.encoded), 0);
        let (wall, at) = self.timer;
        let event_at = if wall { self.clocks.of(hash) } else { EventTime(at) };
        self.at_key(event_at, now, hash, out, |process, key, cx| {
            if wall {
                process.on_wall_timer(WallTime(at), key, cx);
            } else {
                process.on_event_timer(EventTime(at), key, cx);
            }
        });
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> StatefulOperator for ProcessStep<R, KF> {
    type In = R::In;
    type Out = R::Out;
    type Side = R::Side;
    type Saved = Self;

    fn waits_for_clock(&self) -> bool {
        self.tables.next_due(EventTime::MAX, WallTime(i64::MIN)).is_some()
    }

    fn saved(&self) -> &Self {
        self
    }

    fn saved_mut(&mut self) -> &mut Self {
        self
    }

    #[inline(always)]
    fn begin(&mut self) {
        self.tables.begin();
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &<R::In as Record>::View<'_>,
        out: &mut Emitted<R::Out, R::Side>,
        cx: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let hash = R::Key::hash(&key, 0);
        self.encoded.clear();
        R::Key::encode(&key, &mut self.encoded);
        self.at_key(meta.at, cx.wall, hash, out, |process, _, cx| {
            process.on_record(view.clone(), cx);
        });
    }

    fn take_back(&mut self, _: Option<&Work>) {
        self.tables.take_back();
        self.more = false;
    }

    fn due(&mut self, out: &mut Emitted<R::Out, R::Side>, cx: &Cx<'_>) -> Result<bool, String> {
        if self.more {
            self.fire(out, cx.wall);
            return Ok(true);
        }
        let Some(timer) = self.next_due(cx.wall) else {
            self.check_timers();
            return Ok(false);
        };
        if self.clocks.now() == EventTime::MAX && !timer.0 {
            let most = (self.tables.timers.len() as u64 + 1) * TIMERS_IN_A_ROW_MAX;
            let left = self.timers_left.get_or_insert(most);
            if *left == 0 {
                return Err(format!(
                    "{}: after the end of the input, its event timers set new ones again and \
                     again, and each is due at once; set none if `cx.watermark` is \
                     `EventTime::MAX`",
                    self.name
                ));
            }
            *left -= 1;
        }
        self.tables.take_timer(timer, &mut self.encoded);
        self.timer = (timer.0, timer.1);
        self.fire(out, cx.wall);
        Ok(true)
    }

    fn due_at(&self) -> Option<EventTime> {
        Some(self.clocks.now())
    }

    fn owns(&self, view: &<R::In as Record>::View<'_>) -> bool {
        self.tables.states.owns(R::Key::hash(&self.key.key(view), 0))
    }

    fn start(&mut self, _: &mut Emitted<R::Out, R::Side>, _: &Cx<'_>) {
        self.clocks.start();
        let removed = self.declared.all_removed();
        // An object with values of these states ends the chain: see `DeclaredType::conversion`.
        if !removed.is_empty() && !self.tables.states.continues_chain() {
            self.tables.forget(&removed);
        }
        self.tables.find_timers();
        // At the start, a job that runs at most once drops the results.
        let clocks = &self.clocks;
        let was_due =
            |(wall, at, id): &&DueTimer| !wall && EventTime(*at) <= clocks.of_group(id.group);
        self.overdue = self.tables.due.iter().rev().filter(was_due).copied().collect();
    }

    fn notice(&mut self) -> Option<String> {
        self.notice.take()
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.tables.next_wall().map(|(_, at, _)| WallTime(at))
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> Snapshotted for ProcessStep<R, KF> {
    fn advance(&mut self, at: EventTime) {
        self.clocks.advance(at);
    }

    fn restore(
        &mut self,
        name: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        check_kind(object, STATES)?;
        let mut meta = object.meta();
        let malformed = |malformed: Malformed| malformed.to_string();
        let clock = EventTime::decode(&mut meta).map_err(malformed)?;
        let before = Vec::<(String, String)>::decode(&mut meta).map_err(malformed)?;
        compare(name, &before, &self.declared.declared)?;
        if meta.is_empty() && self.declared.has_fields() {
            self.tables.states.end_chain();
        }
        let conversions = self.declared.conversions(name, &before, &mut meta)?;
        if !meta.is_empty() {
            self.clocks.restore(&mut meta)?;
        } else if let Some(section) = object.section(STATES) {
            self.clocks.restore_one(&section.groups, clock);
        }
        let restored = self.tables.restore(object, STATES, &conversions);
        restored.map_err(|error| error.to_string())?;
        self.tables.states.restored(epoch);
        restore(&mut self.tables.timers, object, TIMERS, epoch)
    }

    fn continues_chain(&self) -> bool {
        self.tables.states.continues_chain() && self.tables.timers.continues_chain()
    }

    fn restored(&mut self, epoch: Epoch) {
        self.tables.states.restored(epoch);
        self.tables.timers.restored(epoch);
    }

    fn claim(&mut self, at: EventTime) {
        self.clocks.claim(at);
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> Captured {
        let is_split = self.clocks.is_split();
        self.saved_meta.clear();
        EventTime::encode(&self.clocks.saved(), &mut self.saved_meta);
        self.declared.save(is_split, &mut self.saved_meta);
        if is_split {
            self.clocks.save(&mut self.saved_meta);
        }
        if snapshot.last {
            return Captured::default();
        }
        self.writing_states = true;
        self.tables.states.begin_snapshot(snapshot.epoch, snapshot.base);
        self.tables.timers.begin_snapshot(snapshot.epoch, snapshot.base);
        Captured { state: true, ..Captured::default() }
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        out.set_meta(&self.saved_meta);
        if self.writing_states {
            self.writing_states = !self.tables.states.write_snapshot(STATES, entries, out);
            return false;
        }
        self.tables.timers.write_snapshot(TIMERS, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        self.tables.states.committed(epoch);
        self.tables.timers.committed(epoch);
    }

    fn allocated(&self) -> usize {
        self.tables.allocated()
    }

    fn late(&self) -> u64 {
        self.late
    }
}

/// State is read by its number: the declarations have to be those of the snapshot, or more.
fn compare(
    operator: &str,
    before: &[(String, String)],
    now: &[(String, String)],
) -> Result<(), String> {
    for (number, (name, types)) in before.iter().enumerate() {
        match now.get(number) {
            // Its type is compared when its values are read.
            Some((other, _)) if other == name => {}
            Some((other, found)) => {
                return Err([
                    operator,
                    ": state ",
                    name,
                    " was saved as ",
                    types,
                    ", and is now declared as ",
                    other,
                    ": ",
                    found,
                    "; declare it as it was, or call `removed` in its place, and put new states \
                     behind the others; or start with --fresh",
                ]
                .concat());
            }
            None => {
                return Err([
                    operator,
                    ": state ",
                    name,
                    " (",
                    types,
                    ") was saved and is no longer declared; declare it, or call `removed` in its \
                     place, or start with --fresh",
                ]
                .concat());
            }
        }
    }
    Ok(())
}
