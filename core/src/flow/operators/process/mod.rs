//! The logic of a [`Process`]: its calls, with the state of one key at hand.

pub(super) mod keyed_states;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::key::Key;
use crate::api::process::{Process, ProcessContext, States, Timer, is_bookkeeping};
use crate::api::record::{Malformed, Meta, Record};
use crate::flow::chain::tail::KeyFn;
pub(crate) use crate::flow::logic::stateful::SIDE_PORT;
use crate::flow::logic::stateful::{Emitted, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::state::SnapshotReader;
use crate::flow::state::clocks::GroupClocks;
use crate::flow::state::growth::Blob;
use crate::flow::state::saved::{Format, Loaded, Snapshotted};
use crate::limits::TIMERS_IN_A_ROW_MAX;
use crate::time::{EventTime, WallTime};
use keyed_states::{AtKey, NamedStates, StateKey, Store, view};

const STATES: &str = "states";

/// A process and its state.
pub(crate) struct ProcessStep<R: Process, KF> {
    name: Arc<str>,
    process: R,
    key: KF,
    /// The states that the process had in an earlier version.
    removed: Vec<u16>,
    states: NamedStates<R::Key>,
    /// The key at hand, encoded.
    encoded: Vec<u8>,
    scratch: Vec<u8>,
    /// The timer at hand.
    timer: Timer,
    /// Its call has more to emit.
    more: bool,
    /// How many more event timers may be due after the end of the input; none before it.
    timers_left: Option<u64>,
    /// Why timers of event time wait for the end of the input, and what to do about it; none if
    /// they do not, or if the user knows.
    timers_wait: Option<String>,
    /// What the user should know, and does not yet.
    notice: Option<String>,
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
            states: NamedStates::new(groups, declared),
            encoded: Vec::new(),
            scratch: Vec::new(),
            timer: Timer::Event(EventTime::MIN),
            more: false,
            timers_left: None,
            timers_wait,
            notice: None,
        }
    }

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
        let (watermark, mut late) = (self.states.store.clocks().of(hash), 0);
        let mut states = AtKey { states: &mut self.states, key: &self.encoded, hash };
        let mut cx = ProcessContext {
            at,
            watermark,
            wall,
            states: &mut states,
            emit: &mut emit,
            side: &mut emit_side,
            scratch: &mut self.scratch,
            late: &mut late,
            more: &mut self.more,
        };
        call(&mut self.process, view::<R::Key>(&self.encoded), &mut cx);
        self.states.store.count_late(late);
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

    /// Calls the timer at hand, whose key is encoded.
    fn fire(&mut self, out: &mut Emitted<R::Out, R::Side>, now: WallTime) {
        let hash = R::Key::hash(&view::<R::Key>(&self.encoded), 0);
        match self.timer {
            Timer::Event(at) => self.at_key(at, now, hash, out, |process, key, cx| {
                process.on_event_timer(at, key, cx);
            }),
            Timer::Wall(at) => {
                let clock = self.states.store.clocks().of(hash);
                self.at_key(clock, now, hash, out, |process, key, cx| {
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
    type Store = Store<R::Key>;

    fn waits_for_clock(&self) -> bool {
        self.states.store.next_wake().is_some()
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
        self.states.take_back();
        self.more = false;
    }

    fn due(&mut self, out: &mut Emitted<R::Out, R::Side>, cx: &Cx<'_>) -> Result<bool, String> {
        if self.more {
            self.fire(out, cx.wall);
            return Ok(true);
        }
        let store = &mut self.states.store;
        let timers = store.timer_count() as u64;
        let Some(timer) = store.take_timer(cx.wall, &mut self.encoded) else {
            self.check_timers();
            return Ok(false);
        };
        if store.clocks().now() == EventTime::MAX && matches!(timer, Timer::Event(_)) {
            let left = self.timers_left.get_or_insert((timers + 1) * TIMERS_IN_A_ROW_MAX);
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
        self.timer = timer;
        self.fire(out, cx.wall);
        Ok(true)
    }

    fn due_at(&self) -> Option<EventTime> {
        Some(self.store().clocks().now())
    }

    fn owns(&self, view: &<R::In as Record>::View<'_>) -> bool {
        self.store().clocks().owns(R::Key::hash(&self.key.key(view), 0))
    }

    fn start(&mut self, _: &mut Emitted<R::Out, R::Side>, _: &Cx<'_>) {
        let store = &mut self.states.store;
        // An object with values of these states ends the chain: see `DeclaredType::conversion`.
        if !self.removed.is_empty() && !store.continues_chain() {
            store.discard_where(|((state, _), _)| self.removed.contains(&state));
        }
    }

    fn notice(&mut self) -> Option<String> {
        self.notice.take()
    }
}

impl<K: Key> Format<StateKey<K>, Blob> for States {
    fn section(&self) -> &'static str {
        STATES
    }

    fn save(&self, clocks: &GroupClocks, _: bool, out: &mut Vec<u8>) {
        EventTime::encode(&clocks.saved(), out);
        Self::save(self, clocks.is_split(), out);
        if clocks.is_split() {
            clocks.save(out);
        }
    }

    fn load(
        &self,
        operator: &str,
        object: &SnapshotReader<'_>,
        clocks: &mut GroupClocks,
    ) -> Result<Loaded, String> {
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
        Ok(Loaded { conversions, lacks_fields, has_gap: false })
    }

    /// There is a conversion for each state that the object has.
    fn convert(
        &self,
        ((state, field), _): &<StateKey<K> as Record>::View<'_>,
        value: Blob,
        conversions: &[Conversion],
    ) -> Result<Blob, Malformed> {
        let conversion = conversions.get(usize::from(*state));
        let conversion = conversion.filter(|it| !it.is_same() && !is_bookkeeping(field));
        let Some(conversion) = conversion else { return Ok(value) };
        let (mut input, mut converted) = (value.bytes.as_slice(), Vec::new());
        // A list has several.
        while !input.is_empty() {
            conversion.apply(&mut input, &mut converted)?;
        }
        Ok(Blob::new(converted))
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
                     put new states behind the others; or start with --fresh"
                ));
            }
            None => {
                return Err(format!(
                    "{operator}: state {name} ({types}) was saved and is no longer declared; \
                     declare it, or call `removed` in its place, or start with --fresh"
                ));
            }
        }
    }
    Ok(())
}
