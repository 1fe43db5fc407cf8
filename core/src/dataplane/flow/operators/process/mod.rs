//! The logic of a [`Process`]: its calls, with the state of one key at hand.

pub(super) mod keyed_states;
mod paged;
mod released;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::key::Key;
use crate::api::process::forgotten::ExpiredDeletes;
use crate::api::process::ties::TieWarning;
use crate::api::process::{
    KeyLifetime, KeyedStates, Process, ProcessContext, RequeuedRecords, States, Timer,
    is_bookkeeping,
};
use crate::api::record::{Malformed, Meta, Record, take_len};
use crate::api::table::TableCopy;
use crate::common::limits::TIMERS_IN_A_ROW_MAX;
use crate::dataplane::flow::chain::tail::KeyFn;
pub(crate) use crate::dataplane::flow::logic::stateful::SIDE_PORT;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, MissedResults, StatefulOperator};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::outputs::observer::debug_text;
use crate::dataplane::flow::state::clocks::{GroupClocks, LAST};
use crate::dataplane::flow::state::growth::EncodedValue;
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::saved::{LoadedMeta, OperatorState, SnapshotMeta};
use crate::dataplane::flow::state::{Cache, EntryHandle, SnapshotReader};
use crate::time::{EventTime, WallTime};
use keyed_states::{AtKey, NamedStates, ProcessStore, StateKey, view};
use paged::PagedKey;
use released::ReleasedRecords;

const STATES: &str = "states";

/// A process and its state.
pub(crate) struct ProcessStep<R: Process, KF> {
    name: Arc<str>,
    process: R,
    key: KF,
    declared: States,
    /// The states that the process had in an earlier version.
    removed: Vec<u16>,
    /// The state with records that wait for the watermark, if it has one.
    waiting: Option<u16>,
    /// True if such records were restored, and are of a type that cannot be converted.
    has_unreadable: bool,
    states: NamedStates<R::Key>,
    again: RequeuedRecords,
    forgotten: ExpiredDeletes,
    ties: TieWarning,
    released: ReleasedRecords,
    /// The released record at hand, with its time.
    at_hand: Option<(EventTime, Vec<u8>)>,
    /// The key at hand, encoded.
    encoded: Vec<u8>,
    scratch: Vec<u8>,
    /// The timer at hand.
    timer: Timer,
    /// It has fired since [`StatefulOperator::take_fired_timer`] was called.
    has_fired: bool,
    /// Its call has more to emit.
    more: bool,
    /// How many more event timers may be due after the end of the input; none before it.
    timers_left: Option<u64>,
    /// Why timers of event time wait for the end of the input, and what to do about it; none if
    /// they do not, or if the user knows.
    timers_wait: Option<String>,
    /// What the user should know, and does not yet.
    notice: Option<String>,
    /// True until a record is behind the clock. Gear's own processes count such records as late.
    pub(crate) looks_for_straggler: bool,
    /// True once an event timer has fired.
    has_event_timers: bool,
    straggler: Option<String>,
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> ProcessStep<R, KF> {
    pub(crate) fn new(
        name: Arc<str>,
        mut process: R,
        key: KF,
        timers_wait: Option<String>,
        groups: (Range<u32>, u32),
    ) -> Self {
        let mut declared = States::default();
        process.open(&mut declared);
        Self {
            name,
            process,
            key,
            removed: declared.all_removed(),
            waiting: declared.of_waiting(),
            has_unreadable: false,
            states: NamedStates::new(groups, declared.clone()),
            declared,
            again: RequeuedRecords::default(),
            forgotten: ExpiredDeletes::at_start(EventTime::MIN),
            ties: TieWarning::default(),
            released: ReleasedRecords::default(),
            at_hand: None,
            encoded: Vec::new(),
            scratch: Vec::new(),
            timer: Timer::Event(EventTime::MIN),
            has_fired: false,
            more: false,
            timers_left: None,
            timers_wait,
            notice: None,
            looks_for_straggler: false,
            has_event_timers: false,
            straggler: None,
        }
    }

    /// Runs `call` with the state of the encoded key.
    fn at_key(
        &mut self,
        at: EventTime,
        wall: WallTime,
        hash: u64,
        out: &mut EmittedRecords<R::Out, R::Side>,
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
        let (watermark, mut late) = (self.states.store.clocks().time_of_key(hash), None);
        let (has_pages, key) = (self.states.store.has_pages(), self.encoded.as_slice());
        let root = &mut AtKey { states: &mut self.states, key, hash };
        let mut paged;
        let states: &mut dyn KeyedStates = if has_pages {
            paged = PagedKey::new(root, &self.declared, key, hash);
            &mut paged
        } else {
            root
        };
        let mut cx = ProcessContext {
            at,
            watermark,
            wall,
            overdue: None,
            states: RefCell::new(states),
            emit: &mut emit,
            side: &mut emit_side,
            scratch: &mut self.scratch,
            late: &mut late,
            more: &mut self.more,
            again: &mut self.again,
            forgotten: &mut self.forgotten,
            ties: &mut self.ties,
        };
        call(&mut self.process, view::<R::Key>(&self.encoded), &mut cx);
        if let Some(late) = late {
            self.states.store.count_late(1);
            let late = R::Side::decode(&mut late.as_slice()).expect("it was just encoded");
            out.push_late(at, &late, MissedResults::Before(watermark));
        }
        if let Some(times) = self.again.hold.take() {
            self.states.store.hold_watermark(times);
        }
        if !self.again.records.is_empty() {
            self.released.add(&self.encoded, core::mem::take(&mut self.again.records));
        }
    }

    /// Moves an entry of a large map or list to pages.
    #[cold]
    fn split(&mut self, entry: EntryHandle) {
        self.encoded.clear();
        let (state, field, hash) = {
            let ((state, field), key) = self.states.store.key(entry);
            R::Key::encode(&key, &mut self.encoded);
            (state, field.to_vec(), R::Key::hash(&key, 0))
        };
        let (value, key) = (self.states.store.take(entry), self.encoded.as_slice());
        let root = &mut AtKey { states: &mut self.states, key, hash };
        let mut paged = PagedKey::new(root, &self.declared, key, hash);
        paged.split(state, &field, &value.bytes);
    }

    /// Gives the process the next released record, unless a timer comes before that. False if it
    /// has got none.
    fn release(&mut self, out: &mut EmittedRecords<R::Out, R::Side>, wall: WallTime) -> bool {
        let Some(turn) = self.released.next_turn() else { return false };
        let store = &self.states.store;
        // At the end of time, the timer of a value cannot be later than its records.
        let until = turn.min(store.clocks().now()).min(LAST);
        if store.next_wake().is_some_and(|timer| timer <= until) {
            return false;
        }
        self.at_hand = self.released.pop(&mut self.encoded);
        let Some((at, record)) = self.at_hand.clone() else { return false };
        let hash = R::Key::hash(&view::<R::Key>(&self.encoded), 0);
        self.again.is_at_hand = true;
        self.at_key(at, wall, hash, out, |process, _, cx| {
            let record = <R::In as Record>::decode(&mut record.as_slice());
            process.on_record(record.expect("invariant: the process encoded it"), cx);
        });
        (self.again.is_at_hand, self.at_hand) = (false, None);
        true
    }

    /// Notes once that timers of event time wait for the end of the input. One that is set to that
    /// time does so on purpose.
    fn check_timers(&mut self) {
        let next = || self.states.store.next_wake();
        let has_to_tell = |_: &mut String| next().is_some_and(|at| at < EventTime::MAX);
        if let Some(why) = self.timers_wait.take_if(has_to_tell) {
            let text = format!("it sets timers of event time, but {why}, or use set_wall_timer");
            self.notice = Some(text);
        }
    }

    /// A record is behind the clock. Timers that a batch run would call after it may have fired.
    #[cold]
    fn on_straggler(&mut self, at: EventTime) {
        if self.has_event_timers || self.states.store.next_wake().is_some() {
            let clock = self.states.store.clocks().now();
            self.looks_for_straggler = false;
            self.straggler =
                Some(format!("a record of {at} has come after the timers up to {clock} had fired"));
        }
    }

    /// Calls the timer at hand, whose key is encoded.
    fn fire(&mut self, out: &mut EmittedRecords<R::Out, R::Side>, now: WallTime) {
        let hash = R::Key::hash(&view::<R::Key>(&self.encoded), 0);
        let overdue = self.states.store.overdue();
        match self.timer {
            Timer::Event(at) => self.at_key(at, now, hash, out, |process, key, cx| {
                cx.overdue = overdue;
                process.on_event_timer(at, key, cx);
            }),
            Timer::Wall(at) => {
                let clock = self.states.store.clocks().time_of_key(hash);
                self.at_key(clock, now, hash, out, |process, key, cx| {
                    cx.overdue = overdue;
                    process.on_wall_timer(at, key, cx);
                });
            }
        }
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> StatefulOperator for ProcessStep<R, KF> {
    type In = R::In;
    type Out = R::Out;
    type Side = R::Side;
    type Key = R::Key;
    type Store = ProcessStore<R::Key>;

    fn waits_for_clock(&self) -> bool {
        self.states.store.next_wake().is_some()
    }

    fn passed_on(&self, at: EventTime) -> EventTime {
        self.states.store.clocks().passed_on(at)
    }

    fn store(&self) -> &Self::Store {
        &self.states.store
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.states.store
    }

    #[inline(always)]
    fn begin(&mut self) {
        self.states.begin();
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &<R::In as Record>::View<'_>,
        out: &mut EmittedRecords<R::Out, R::Side>,
        cx: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let hash = R::Key::hash(&key, 0);
        self.encoded.clear();
        R::Key::encode(&key, &mut self.encoded);
        self.at_key(meta.at, cx.wall, hash, out, |process, _, cx| {
            process.on_record(view.clone(), cx);
        });
        if self.looks_for_straggler && meta.at < self.states.store.clocks().time_of_key(hash) {
            self.on_straggler(meta.at);
        }
    }

    /// No later record overtakes those that were released.
    #[inline(always)]
    fn ends_slice(&self) -> bool {
        self.released.next_turn().is_some()
    }

    fn undo_call(&mut self, _: Option<&Work>) {
        self.states.undo_call();
        self.more = false;
        self.again = RequeuedRecords::default();
    }

    fn due(
        &mut self,
        out: &mut EmittedRecords<R::Out, R::Side>,
        cx: &Cx<'_>,
    ) -> Result<bool, String> {
        if self.has_unreadable {
            return Err(format!(
                "{}: its input has another type now, and saved records of the earlier type still \
                 wait for the watermark; keep that type under another name and convert it, as in \
                 `#[record(version = 2, was = OrderV1)]`, or give the operator another name and \
                 start with --drop-state",
                self.name
            ));
        }
        if let Some(entry) = self.states.store.next_to_split() {
            self.states.store.set_moving(true);
            self.split(entry);
            self.states.store.set_moving(false);
            return Ok(true);
        }
        if self.more {
            self.fire(out, cx.wall);
            return Ok(true);
        }
        if self.release(out, cx.wall) {
            return Ok(true);
        }
        let store = &mut self.states.store;
        let timers = store.timer_count() as u64;
        let Some(timer) = store.take_timer(cx.wall, &mut self.encoded) else {
            // Other keys may be loaded next, with timers of their own. Those of pages were counted.
            self.timers_left.take_if(|_| store.horizon() == EventTime::MAX);
            self.check_timers();
            return Ok(false);
        };
        if store.clocks().now() == EventTime::MAX && matches!(timer, Timer::Event(_)) {
            let left = self.timers_left.get_or_insert_with(|| {
                (timers + store.pages().map_or(0, |pages| pages.most()) + 1) * TIMERS_IN_A_ROW_MAX
            });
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
        (self.timer, self.has_fired) = (timer, true);
        self.has_event_timers |= matches!(timer, Timer::Event(_));
        self.fire(out, cx.wall);
        Ok(true)
    }

    fn due_at(&self) -> Option<EventTime> {
        Some(self.store().clocks().now())
    }

    fn take_due_record(&mut self) -> Option<(EventTime, Vec<u8>)> {
        self.at_hand.take()
    }

    fn key_of<'r>(
        &self,
        view: &'r <R::In as Record>::View<'_>,
    ) -> Option<<R::Key as Record>::View<'r>> {
        Some(self.key.key(view))
    }

    fn take_fired_timer(&mut self) -> Option<(String, Timer)> {
        let has_fired = core::mem::take(&mut self.has_fired);
        has_fired.then(|| (debug_text(&view::<R::Key>(&self.encoded)), self.timer))
    }

    fn state_left(&mut self) -> Option<Vec<(String, String)>> {
        let store = &mut self.states.store;
        let (waiting, mut left) = (store.hashes_with_timers(), Vec::new());
        for entry in store.restored_entries() {
            let ((state, field), key) = store.key(entry);
            if !is_bookkeeping(field) && waiting.binary_search(&R::Key::hash(&key, 0)).is_err() {
                let (name, _) = &self.declared.declared[usize::from(state)];
                left.push((debug_text(&key), name.clone()));
            }
        }
        Some(left)
    }

    fn start(&mut self, _: &mut EmittedRecords<R::Out, R::Side>, _: &Cx<'_>) {
        self.forgotten = ExpiredDeletes::at_start(self.states.store.clocks().furthest_time());
    }

    fn find_large_keys(&mut self, group: usize, limits: Paging) -> bool {
        let (declared, store) = (&self.declared, &mut self.states.store);
        // A compaction lets a key expire only as a whole.
        if declared.lifetime.is_some() {
            return false;
        }
        // Released records cannot wait until the timers before them are loaded.
        let has_timers = self.waiting.is_none() && store.find_many_timers(group, limits);
        store.find_large(group, limits, |((state, field), _), value| {
            paged::weigh(declared, state, field, value.bytes.len())
        }) || has_timers
    }

    fn has_gap_to_repair(&self) -> bool {
        self.states.store.has_gap()
    }

    fn repair(&mut self) {
        let store = &mut self.states.store;
        // An object with values of these states ends the chain: see `DeclaredType::conversion`.
        if !self.removed.is_empty() && !store.continues_chain() {
            store.discard_where(|((state, _), _)| self.removed.contains(&state));
        }
        if store.has_gap() {
            // A record that is lost may have ended their wait, and their results may be written.
            store.discard_where(|((state, _), _)| Some(state) == self.waiting);
        }
        if self.waiting.is_some() && !store.continues_chain() {
            self.has_unreadable |= store.restored_entries().into_iter().any(|entry| {
                let ((state, _), _) = store.key(entry);
                Some(state) == self.waiting && store.value(entry).bytes.is_empty()
            });
            store.retain_imported(|((state, _), _), page| {
                self.has_unreadable |= Some(state) == self.waiting && page == [0];
                true
            });
        }
    }

    /// Only with a time to live: what the timers of other processes are for is not known.
    fn next_result(&self) -> Option<EventTime> {
        self.waiting.and_then(|_| self.states.store.next_wake()).filter(|at| *at < EventTime::MAX)
    }

    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        self.process.table()
    }

    fn take_straggler(&mut self) -> Option<String> {
        self.straggler.take()
    }

    fn notice(&mut self) -> Option<String> {
        self.notice
            .take()
            .or_else(|| self.forgotten.take_notice())
            .or_else(|| self.ties.take_notice())
    }
}

impl<K: Key> SnapshotMeta<StateKey<K>, EncodedValue> for States {
    fn section(&self) -> &'static str {
        STATES
    }

    fn lifetime(&self) -> Option<KeyLifetime> {
        self.lifetime
    }

    /// Reads only the number of the state from the key, because a merge asks for each entry.
    fn last_record(&self, mut key: &[u8], mut value: &[u8]) -> Result<Option<i64>, Malformed> {
        if Some(u16::decode(&mut key)?) != self.lifetime.map(|it| it.last) {
            return Ok(None);
        }
        take_len(&mut value, "state")?;
        i64::decode(&mut value).map(Some)
    }

    fn save(&self, clocks: &GroupClocks, has_gap: bool, out: &mut Vec<u8>) {
        EventTime::encode(&clocks.saved_clock(), out);
        let has_gap = has_gap && self.of_waiting().is_some();
        // Each of the optional parts needs those before it.
        let has_holds = !clocks.holds.is_empty();
        let has_clocks = clocks.is_split() || has_gap || has_holds;
        Self::save(self, has_clocks, out);
        if has_clocks {
            clocks.save(out);
        }
        if has_gap || has_holds {
            bool::encode(&has_gap, out);
        }
        if has_holds {
            clocks.holds.save(out);
        }
    }

    fn load(
        &self,
        operator: &str,
        object: &SnapshotReader<'_>,
        clocks: &mut GroupClocks,
    ) -> Result<LoadedMeta, String> {
        let mut meta = object.meta();
        let malformed = |malformed: Malformed| malformed.to_string();
        let clock = EventTime::decode(&mut meta).map_err(malformed)?;
        let before = Vec::<(String, String)>::decode(&mut meta).map_err(malformed)?;
        compare(operator, &before, &self.declared)?;
        let lacks_fields = meta.is_empty() && self.has_fields();
        let conversions = self.conversions(operator, &before, &mut meta)?;
        if !meta.is_empty() {
            clocks.restore(&mut meta)?;
        } else if let Some(section) = object.section(STATES) {
            clocks.restore_one(&section.groups, clock);
        }
        let has_gap = !meta.is_empty() && bool::decode(&mut meta).map_err(malformed)?;
        if !meta.is_empty() {
            clocks.holds.restore(&mut meta).map_err(malformed)?;
        }
        Ok(LoadedMeta { conversions, lacks_fields, has_gap })
    }

    fn has_checks(&self) -> bool {
        self.checks_fields()
    }

    fn check(
        &self,
        ((state, field), _): &<StateKey<K> as Record>::View<'_>,
        value: &EncodedValue,
    ) -> Result<(), Malformed> {
        self.check_field(*state, field, value.bytes.as_slice())
    }

    /// There is a conversion for each state that the object has.
    fn convert(
        &self,
        ((state, field), _): &<StateKey<K> as Record>::View<'_>,
        value: EncodedValue,
        conversions: &[Conversion],
    ) -> Result<EncodedValue, Malformed> {
        let conversion = conversions.get(usize::from(*state));
        let conversion = conversion.filter(|it| !it.is_same() && !is_bookkeeping(field));
        let Some(conversion) = conversion else { return Ok(value) };
        let (mut input, mut converted) = (value.bytes.as_slice(), Vec::new());
        // A list has several.
        while !input.is_empty() {
            conversion.apply(&mut input, &mut converted)?;
        }
        Ok(EncodedValue::new(converted))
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
                return Err(format!(
                    "{operator}: state {name} was saved as {types}, and is now declared as \
                     {other}: {found}; declare it as it was, or call `removed` in its place, and \
                     put new states behind the others; or give the operator another name, and add \
                     the argument --drop-state"
                ));
            }
            None => {
                return Err(format!(
                    "{operator}: state {name} ({types}) was saved and is no longer declared; \
                     declare it, or call `removed` in its place, or give the operator another \
                     name, and add the argument --drop-state"
                ));
            }
        }
    }
    Ok(())
}
