//! Windows whose bounds follow from their records: sessions and count windows.
//!
//! Each key has a row with its windows, in the order of time. Sessions of a key are always at least
//! the gap apart: a record that comes between two of them makes them one.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use arrayvec::ArrayVec;

use crate::api::key::Key;
use crate::api::record::{Meta, Record, encoded};
use crate::api::window::{Firing, Window};
use crate::common::fault::Fault;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, MissedResults, StatefulOperator};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::operators::aggregate::mergeable::MergingAggregator;
use crate::dataplane::flow::operators::window::journal::UndoJournals;
use crate::dataplane::flow::operators::window::opens::{KeyWindow, KeyWindows};
use crate::dataplane::flow::operators::window::paged_sessions::{PagedSessions, weigh};
use crate::dataplane::flow::operators::window::spans::saved_span;
use crate::dataplane::flow::operators::window::triggers::{EmittedSoFar, Results};
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{EntryHandle, RowFormat, RowStore, TimedRow, UndoMode};
use crate::time::{Duration, EventTime, MICRO};

const HAS_VALUE: &str = "invariant: a record that touches a window without a value is late";

/// What ends a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bounds {
    /// A time without records.
    Gap {
        /// Records that are less than this apart belong together.
        gap: Duration,
        /// How long behind its end a session still takes records.
        lateness: Duration,
    },
    /// This number of records.
    Records(u64),
}

impl Bounds {
    fn describe(self) -> String {
        match self {
            Self::Gap { gap, .. } => format!("sessions with a gap of {}", saved_span(gap)),
            Self::Records(number) => format!("windows of {number} records"),
        }
    }

    /// True if a record belongs to a window, or makes it one with others.
    fn touches<V>(self, open: &KeyWindow<V>, at: EventTime) -> bool {
        match self {
            Self::Gap { gap, .. } => {
                let nearest = at.clamp(open.first, open.last);
                at == nearest || u128::from(at.0.abs_diff(nearest.0)) < gap.as_micros()
            }
            Self::Records(_) => true,
        }
    }

    /// Where the windows begin that a record touches.
    pub(super) fn touched_firsts<V>(
        self,
        opens: &KeyWindows<V>,
        at: EventTime,
    ) -> ArrayVec<EventTime, 2> {
        firsts(&touched(self, opens, at))
    }

    /// True if a window ends with this number of records.
    const fn is_full(self, records: u64) -> bool {
        matches!(self, Self::Records(most) if records >= most)
    }

    /// The end of a window: the first time behind it.
    pub(super) fn end<V>(self, open: &KeyWindow<V>) -> EventTime {
        match self {
            Self::Gap { gap, .. } => open.last + gap,
            Self::Records(_) => open.last + MICRO,
        }
    }

    /// The gap and the lateness. Count windows have neither: they are due at the end of the input.
    pub(super) const fn spans(self) -> (Duration, Duration) {
        match self {
            Self::Gap { gap, lateness } => (gap, lateness),
            Self::Records(_) => (Duration::ZERO, Duration::ZERO),
        }
    }

    /// When a window has something to do next: to be emitted, to be over, or to be forgotten.
    pub(super) fn next_due<V>(self, open: &KeyWindow<V>) -> EventTime {
        let Self::Gap { gap, lateness } = self else { return EventTime::MAX };
        match (open.emission.fired, &open.value) {
            (false, _) => self.end(open),
            (true, Some(_)) => self.end(open) + lateness,
            (true, None) => self.end(open) + lateness + gap,
        }
    }

    /// When one of the windows of a key has something to do next. All that was due at the time
    /// `clock` is done.
    fn wake<V>(self, opens: &KeyWindows<V>, clock: EventTime) -> EventTime {
        let Self::Gap { gap, lateness } = self else { return EventTime::MAX };
        let next = |behind_end: Duration| {
            let mut times =
                opens.since(clock - behind_end - gap).map(|it| self.end(it) + behind_end);
            times.find(|at| *at > clock)
        };
        let phases = [Duration::ZERO, lateness, lateness.saturating_add(gap)];
        phases.into_iter().filter_map(next).min().unwrap_or(EventTime::MAX)
    }

    /// The event time of a result that no record has caused. A count window stays open while the
    /// watermark passes its records: with their time, its result would be late.
    fn time_of(self, window: Window, watermark: EventTime) -> EventTime {
        let last = EventTime(window.end.0 - 1);
        match self {
            Self::Gap { .. } => last,
            Self::Records(_) => last.max(watermark),
        }
    }
}

/// What has become of a record.
enum AddOutcome<V> {
    /// It is in a window that continues.
    Kept,
    /// It came too late.
    Late,
    /// Its window has to be emitted now.
    Shown(Window, V, Firing),
}

/// The windows that a record touches. Sessions are the gap apart, so these are at most the one
/// before it and the one behind it.
fn touched<V>(bounds: Bounds, opens: &KeyWindows<V>, at: EventTime) -> ArrayVec<&KeyWindow<V>, 2> {
    opens.since(at).take(2).filter(|open| bounds.touches(open, at)).collect()
}

fn firsts<V>(opens: &[&KeyWindow<V>]) -> ArrayVec<EventTime, 2> {
    opens.iter().map(|open| open.first).collect()
}

/// Adds a record to the windows of its key. It depends on nothing but its arguments, so that it can
/// be repeated when a panic is undone. Also returns when its window has something to do next.
fn add<T, K, A, R>(
    bounds: Bounds,
    aggregator: &A,
    results: &R,
    opens: &mut KeyWindows<A::Value>,
    at: EventTime,
    clock: EventTime,
    view: T::View<'_>,
) -> (AddOutcome<A::Value>, EventTime)
where
    T: Record,
    K: Key,
    A: MergingAggregator<T>,
    R: Results<K, A::Out>,
{
    // A session of its own would be over, so it does not extend another one either.
    if let Bounds::Gap { gap, lateness } = bounds
        && at + gap + lateness <= clock
    {
        return (AddOutcome::Late, EventTime::MAX);
    }
    let near = touched(bounds, opens, at);
    if near.iter().any(|open| open.value.is_none()) {
        return (AddOutcome::Late, EventTime::MAX);
    }
    let holds = |value: &A::Value| aggregator.peek(value, &|shown| results.holds(shown));
    let held = R::IS_EARLY && near.iter().any(|open| open.value.as_ref().is_some_and(holds));
    let begins = firsts(&near);
    drop(near);
    let open = if let Some(&first) = begins.first() {
        let Some(value) = &mut opens.get_mut(first).value else { unreachable!("{HAS_VALUE}") };
        aggregator.add(value, view);
        let later = begins.get(1).and_then(|first| opens.remove(*first));
        let open = opens.move_start(first, first.min(at));
        (open.records, open.last) = (open.records + 1, open.last.max(at));
        if let Some(KeyWindow { last, records, emission, value: Some(later), .. }) = later
            && let Some(value) = &mut open.value
        {
            (open.records, open.last) = (open.records + records, last);
            open.emission.absorb(emission);
            if R::IS_EARLY {
                aggregator.merge(value, later);
            } else {
                aggregator.merge_unseen(value, later);
            }
        }
        open
    } else {
        let (value, emission) = (Some(aggregator.first(view)), EmittedSoFar::default());
        let journal = opens.journal;
        opens.insert(KeyWindow { first: at, last: at, records: 1, emission, value, journal });
        opens.get_mut(at)
    };
    let window = Window { start: open.first, end: bounds.end(open) };
    if bounds.is_full(open.records) {
        let value = opens.remove(window.start).and_then(|open| open.value);
        let shown = value.map(|value| AddOutcome::Shown(window, value, Firing::Last));
        return (shown.unwrap_or(AddOutcome::Kept), EventTime::MAX);
    }
    let Some(value) = &open.value else { unreachable!("{HAS_VALUE}") };
    let is_due = |unseen| results.is_enough(unseen) || !held && holds(value);
    let added = if matches!(bounds, Bounds::Gap { .. }) && window.end <= clock {
        AddOutcome::Shown(window, value.clone(), open.emission.fire())
    } else {
        // A session that was emitted continues if its end has moved behind the clock.
        open.emission.fired = false;
        let is_shown = R::IS_EARLY && open.emission.count(is_due);
        if is_shown {
            AddOutcome::Shown(window, value.clone(), Firing::Early)
        } else {
            AddOutcome::Kept
        }
    };
    (added, bounds.next_due(open))
}

/// How the windows of a key are taken back to what they were before a record.
pub(crate) enum WindowUndo {
    /// A window begins at this time and changes no other one, unless the record panics first.
    Begun(EventTime),
    /// The window that the record at this time is in grows.
    Grown { at: EventTime, before: (EventTime, EventTime, u64, EmittedSoFar), mark: usize },
    /// The journal of the key has the change. The clock of the key is at this time.
    InJournal(EventTime),
}

/// The mark for a record whose change can be cut back. `is_seen` says of a window whether code of
/// the job sees its value at once, and may panic when it is too late for that.
fn mark<T: Record, A: MergingAggregator<T>>(
    bounds: Bounds,
    aggregator: &A,
    touched: &[&KeyWindow<A::Value>],
    at: EventTime,
    is_seen: impl Fn(&KeyWindow<A::Value>) -> bool,
) -> Option<WindowUndo> {
    let open = match touched {
        [] => return Some(WindowUndo::Begun(at)),
        // A window that becomes full is gone.
        [open] if !bounds.is_full(open.records + 1) => open,
        [open, later] if !is_seen(later) => open,
        _ => return None,
    };
    let mark = aggregator.mark(open.value.as_ref()?)?;
    Some(WindowUndo::Grown {
        at,
        before: (open.first, open.last, open.records, open.emission),
        mark,
    })
}

/// The windows of each key.
pub(crate) struct SessionStep<T: Record, K: Key, KF, A: MergingAggregator<T>, R> {
    key: KF,
    aggregator: A,
    results: R,
    bounds: Bounds,
    rows: RowStore<K, KeyWindows<A::Value>, WindowUndo>,
    journals: UndoJournals<A::Value>,
    /// The last watermark before the present one. What the task has passed on is not later.
    passed: EventTime,
    types: PhantomData<fn(T)>,
}

impl<T, K, KF, A, R> SessionStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    A: MergingAggregator<T>,
    R: Results<K, A::Out>,
{
    pub(crate) fn new(
        key: KF,
        aggregator: A,
        results: R,
        bounds: Bounds,
        groups: (Range<u32>, u32),
    ) -> Self {
        let rows =
            RowStore::new(groups, RowFormat::new(bounds.describe())).with_pace(results.span());
        let (journals, passed) = (UndoJournals::new(), EventTime::MIN);
        Self { key, aggregator, results, bounds, rows, journals, passed, types: PhantomData }
    }

    /// Emits the windows of one key that have changed and are not over.
    fn emit_early(&mut self, entry: EntryHandle, out: &mut EmittedRecords<R::Out, T>) {
        let mut changed = Vec::new();
        for open in self.rows.value_mut(entry).value.iter_mut() {
            if core::mem::take(&mut open.emission.unseen) > 0
                && let Some(value) = &open.value
            {
                let window = Window { start: open.first, end: self.bounds.end(open) };
                changed.push((window, value.clone()));
            }
        }
        for (window, value) in changed {
            let (key, shown) = (self.rows.key(entry), self.aggregator.show(value));
            let result = R::result(key, window, shown, Firing::Early);
            out.push(self.bounds.time_of(window, self.rows.clocks().now()), &result);
        }
    }
}

impl<T, K, KF, A, R> StatefulOperator for SessionStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: MergingAggregator<T>,
    R: Results<K, A::Out>,
{
    type In = T;
    type Out = R::Out;
    type Side = T;
    type Key = K;
    type Store = RowStore<K, KeyWindows<A::Value>, WindowUndo>;

    fn store(&self) -> &Self::Store {
        &self.rows
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.rows
    }

    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut EmittedRecords<Self::Out, T>,
        _: &Cx<'_>,
    ) {
        let Self { aggregator, results, bounds, rows, journals, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let clock = rows.clocks().time_of_key(hash);
        journals.begin();
        let split_key = rows.has_waking_pages(hash).then(|| encoded::<K>(&key));
        if let Some(key) = &split_key {
            PagedSessions::new(rows, *bounds, key.clone()).page_in(meta.at);
        }
        let make = || TimedRow::new(KeyWindows::new());
        let (entry, row, inserted) = rows.update(hash, &key, make, |row| {
            let opens = &mut row.value;
            let near = touched(*bounds, opens, meta.at);
            let is_seen = |open: &KeyWindow<A::Value>| R::IS_EARLY || bounds.end(open) <= clock;
            if !journals.has(opens)
                && let Some(mark) = mark::<T, A>(*bounds, aggregator, &near, meta.at, is_seen)
            {
                return UndoMode::Mark(mark);
            }
            let begins = firsts(&near);
            drop(near);
            journals.keep(opens, &begins, offset);
            UndoMode::Mark(WindowUndo::InJournal(clock))
        });
        let (before, opens) = (row.value.own_bytes(), &mut row.value);
        let (added, due) =
            add::<T, K, A, R>(*bounds, aggregator, results, opens, meta.at, clock, view.clone());
        let (is_empty, now) = (opens.is_empty(), opens.own_bytes());
        // The next insertion measures a new row.
        if now != before && (!inserted || split_key.is_some()) {
            rows.note_heap(entry, before, now);
        }
        match added {
            AddOutcome::Kept => rows.note_changed(entry),
            AddOutcome::Late => {
                rows.count_late(1);
                out.push_late(meta.at, view, MissedResults::Before(clock));
            }
            AddOutcome::Shown(window, value, firing) => {
                let result = R::result(key, window, aggregator.show(value), firing);
                out.push(EventTime(window.end.0 - 1), &result);
            }
        }
        if is_empty {
            rows.remove(entry);
        } else if inserted || due < EventTime::MAX {
            rows.wake_among_pages(entry, due);
        }
        if let Some(key) = split_key.filter(|_| !is_empty) {
            // The next record must not be undone by repeating this one.
            rows.value_mut(entry).value.journal = 0;
            rows.begin_call();
            PagedSessions::new(rows, *bounds, key).page_back(entry, meta.at);
        }
    }

    fn begin_work(&mut self) {
        self.rows.begin_work();
        self.journals.clear();
    }

    fn undo_call(&mut self, work: Option<&Work>) {
        let Self { key, aggregator, results, bounds, rows, journals, .. } = self;
        let cut = |row: &mut TimedRow<KeyWindows<A::Value>>, mark| match (mark, &mut row.value) {
            (WindowUndo::Begun(at), opens) => _ = opens.remove(at),
            (WindowUndo::Grown { at, before, mark }, opens) => {
                let first = bounds.touched_firsts(opens, at)[0];
                let open = opens.move_start(first, before.0);
                (_, open.last, open.records, open.emission) = before;
                if let Some(value) = &mut open.value {
                    aggregator.cut(value, mark);
                }
            }
            (WindowUndo::InJournal(clock), opens) => {
                let work = work.expect("invariant: only a record has a mark");
                let read = |offset| work.batch.record_at::<T>(offset).expect("it was read before");
                let own = encoded::<K>(&key.key(&read(work.cursor).1));
                let mut offset = journals.restore(opens);
                while offset < work.cursor {
                    let (at, view, behind) = read(offset);
                    if encoded::<K>(&key.key(&view)) == own {
                        add::<T, K, A, R>(*bounds, aggregator, results, opens, at, clock, view);
                    }
                    offset = behind;
                }
            }
        };
        rows.undo_call::<T>(work, cut, |_, _, _, _, _| {});
        // The record may be quarantined, and must not be added again after another panic.
        journals.clear();
    }

    /// Looks at the windows of one key.
    fn due(&mut self, out: &mut EmittedRecords<Self::Out, T>, cx: &Cx<'_>) -> Result<bool, String> {
        if self.rows.has_pages() && PagedSessions::step(&mut self.rows, self.bounds) {
            self.journals.clear();
            return Ok(true);
        }
        let Some(entry) = self.rows.next_due() else {
            let Some(entry) = self.rows.next_changed(cx.wall) else { return Ok(false) };
            self.journals.clear();
            self.emit_early(entry, out);
            return Ok(true);
        };
        self.journals.clear();
        let (bounds, clock) = (self.bounds, self.rows.clock_before_pages(entry));
        let (gap, lateness) = bounds.spans();
        let mut opens =
            core::mem::replace(&mut self.rows.value_mut(entry).value, KeyWindows::new());
        let done = core::mem::replace(&mut opens.done, clock);
        for open in opens.since_mut(done - gap).take_while(|open| bounds.end(open) <= clock) {
            if open.emission.fired {
                continue;
            }
            let (end, firing) = (bounds.end(open), open.emission.fire());
            let value =
                if end + lateness <= clock { open.value.take() } else { open.value.clone() };
            if let Some(value) = value {
                let window = Window { start: open.first, end };
                let shown = self.aggregator.show(value);
                let result = R::result(self.rows.key(entry), window, shown, firing);
                out.push(bounds.time_of(window, self.passed), &result);
            }
        }
        let over = opens.since_mut(done - lateness - gap);
        over.take_while(|open| bounds.end(open) + lateness <= clock).for_each(|it| it.value = None);
        // A record that touches a session that is over is late. After another gap, each record that
        // could do so is late by itself.
        let gone = opens.iter().take_while(|open| bounds.end(open) + lateness + gap <= clock);
        let gone: Vec<_> = gone.map(|open| open.first).collect();
        gone.into_iter().for_each(|first| _ = opens.remove(first));
        if opens.is_empty() {
            self.rows.discard(entry);
            return Ok(true);
        }
        let due = bounds.wake(&opens, clock);
        self.rows.value_mut(entry).value = opens;
        self.rows.wake_among_pages(entry, due);
        Ok(true)
    }

    fn find_large_keys(&mut self, group: usize, limits: Paging) -> bool {
        self.rows.find_large(group, limits, |_, row| weigh(self.bounds, &row.value))
    }

    fn key_of<'r>(&self, view: &'r T::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn on_watermark(&mut self, at: EventTime, _: &mut EmittedRecords<Self::Out, T>, _: &Cx<'_>) {
        if at > self.rows.clocks().now() {
            self.passed = self.rows.clocks().now();
        }
        self.rows.advance(at);
    }

    fn spoil(&mut self, fault: Fault) {
        if fault == Fault::ForgetSessionEnds {
            let forget = |open: &mut KeyWindow<A::Value>| open.last = open.first;
            self.rows.change_all(|row| row.value.iter_mut().for_each(forget));
        }
    }

    fn has_gap_to_repair(&self) -> bool {
        matches!(self.bounds, Bounds::Records(_)) && self.rows.has_gap()
    }

    fn repair(&mut self) {
        if self.has_gap_to_repair() {
            // A window with these records may have become full, and may have been emitted.
            self.rows.discard_where(|_| true);
        }
    }

    fn start(&mut self, _: &mut EmittedRecords<Self::Out, T>, _: &Cx<'_>) {
        let bounds = self.bounds;
        self.rows.wake_restored(|_, opens| opens.iter().map(|open| bounds.next_due(open)).min());
        self.rows.note_restored();
    }

    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        if matches!(self.bounds, Bounds::Records(_)) {
            return None;
        }
        let end = self.rows.next_result(|_, opens| {
            let mut recent = opens.since(opens.done - self.bounds.spans().0);
            recent.find(|open| !open.emission.fired).map(|open| self.bounds.end(open))
        });
        end.map(|end| (end, None))
    }
}
