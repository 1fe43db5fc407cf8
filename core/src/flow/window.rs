//! Event-time windows over keyed streams whose bounds do not depend on the records, with lateness
//! and a late output.

mod pane;
mod snapshot;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use self::pane::Pane;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Meta, Record};
use crate::api::state::State;
use crate::api::window::Firing;
pub use crate::api::window::Window;
use crate::fault::Fault;
use crate::flow::clocks::GroupClocks;
use crate::flow::copies::Copies;
use crate::flow::early::{Emission, Pace, Results};
use crate::flow::logic::{Cx, Work};
use crate::flow::merging::Shown;
use crate::flow::push::Push;
use crate::flow::slides::Slides;
pub use crate::flow::spans::Spans;
use crate::flow::spans::even;
use crate::flow::state::{AHEAD, Cursor, EntryId, Table};
use crate::flow::stateful::{Emitted, Stateful, Step};
use crate::flow::tail::KeyFn;
use crate::limits::RECORDS_PER_SLICE;
use crate::time::{Duration, EventTime, WallTime};

/// The windows that a record belongs to: `[start, start + size)` for each start that is a multiple
/// of `slide` (from 1970) and whose window holds the record's event time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Windows {
    /// The length of a window.
    pub size: Duration,
    /// The distance between two windows; equal to `size` for tumbling ones.
    pub slide: Duration,
    /// How long behind its end a window still takes records.
    pub lateness: Duration,
}

impl Windows {
    /// The starts of the windows that hold `at`, from the latest to the earliest.
    pub fn starts(self, at: EventTime) -> impl Iterator<Item = EventTime> {
        even(self, Duration::ZERO, at).map(|window| window.start)
    }

    /// The end of the window that starts at `start`: the first time that is not in it.
    #[must_use]
    pub fn end(self, start: EventTime) -> EventTime {
        start + self.size
    }
}

/// The port of the records that came too late for all of their windows.
pub(crate) use crate::flow::stateful::SIDE_PORT as LATE_PORT;

/// A value for each key and window.
pub(crate) struct WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    A: Shown<T>,
{
    name: Arc<str>,
    key: KF,
    aggregator: A,
    results: R,
    spans: Spans,
    table: Table<Scoped<EventTime, K>, Pane<A::Value>>,
    /// The entries of each open window, by its start; built again from the table on a restore.
    open: BTreeMap<EventTime, Vec<EntryId>>,
    clocks: GroupClocks,
    /// The window of a calendar that a record had last.
    near: Option<Window>,
    /// What open windows do not have yet; none if each record is added to each of its windows.
    slides: Option<Slides<K, A::Value>>,
    /// Windows to emit or to remove since the clock last advanced.
    due: VecDeque<Due>,
    /// Panes that had not been emitted when the task started, although their windows were over.
    overdue: Vec<EntryId>,
    /// When early results are due by the wall clock.
    pace: Pace,
    late: u64,
    /// The clocks at the barrier and the shape of the windows, encoded for the snapshot.
    saved_meta: Vec<u8>,
    /// The panes that the present record has changed, and how to undo that.
    undo: Vec<(EventTime, EntryId, Before<A::Value>)>,
    copies: Copies<A::Value>,
    /// A seeded bug.
    forgets_slides: bool,
    types: PhantomData<fn(T)>,
}

/// A pane before the present record.
enum Before<V> {
    /// There was none.
    Missing,
    /// Its value has grown since, and can be cut.
    Marked { emission: Emission, mark: usize },
    /// Its value is in the copies.
    Copied { emission: Emission },
    /// It was this one.
    Whole(Pane<V>),
}

/// A window that is over.
#[derive(Clone, Copy, Debug)]
struct Due {
    start: EventTime,
    /// The panes before this one are done.
    from: usize,
    /// Its panes are emitted.
    fires: bool,
    /// It takes no late records any more, so its panes are removed.
    drops: bool,
}

/// Windows at the head of a task.
pub(crate) type WindowLogic<T, K, KF, A, R, P> = Stateful<WindowStep<T, K, KF, A, R>, P>;

impl<T, K, KF, A, R, P> WindowLogic<T, K, KF, A, R, P>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Shown<T>,
    R: Results<K, A::Out>,
    P: Push<R::Out>,
{
    pub(crate) fn new(
        name: Arc<str>,
        key: KF,
        aggregator: A,
        results: R,
        spans: Spans,
        groups: (Range<u32>, u32),
        mut next: P,
    ) -> Self {
        let late_port = next.outputs().has_readers(LATE_PORT);
        let step = WindowStep {
            name: Arc::clone(&name),
            key,
            pace: Pace::new(results.span()),
            // An early result needs the value of its window after each record.
            slides: if A::COMBINES && !R::IS_EARLY { Slides::of(&spans) } else { None },
            aggregator,
            results,
            spans,
            table: Table::new(groups.0.clone(), groups.1),
            open: BTreeMap::new(),
            clocks: GroupClocks::new(groups),
            near: None,
            due: VecDeque::new(),
            overdue: Vec::new(),
            late: 0,
            saved_meta: Vec::new(),
            undo: Vec::new(),
            copies: Copies::new(),
            forgets_slides: false,
            types: PhantomData,
        };
        Self::drive(name, step, late_port, next)
    }
}

impl<T, K, KF, A, R> WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Shown<T>,
{
    /// Adds a record only to its slide, if the windows of that are known. False if it has to be
    /// added to each window.
    #[inline(always)]
    fn add_to_slide(
        &mut self,
        latest: Option<Window>,
        hash: u64,
        key: &K::View<'_>,
        view: &T::View<'_>,
    ) -> bool {
        let Self { aggregator, slides, table, .. } = self;
        let (Some(slides), Some(latest)) = (slides, latest) else { return false };
        let Some(ahead) = slides.enter(hash, latest.start, key) else {
            slides.give_way(|id, value| add_others::<T, K, A>(table, aggregator, id, value));
            return false;
        };
        if let Some(value) = ahead {
            aggregator.add(value, view.clone());
        } else {
            *ahead = Some(aggregator.first(view.clone()));
        }
        true
    }

    /// Adds to the open windows what they do not have yet.
    fn complete(&mut self) {
        let Self { aggregator, slides, table, .. } = self;
        if let Some(slides) = slides {
            slides.complete(|id, value| add_others::<T, K, A>(table, aggregator, id, value));
        }
    }

    /// The value of a pane before the present record.
    fn value_before(&mut self, id: EntryId, start: EventTime, work: &Work) -> A::Value {
        let Self { key, aggregator, spans, table, .. } = self;
        self.copies.restore::<T>(id, work, |value, at, view| {
            if spans.holding(at).any(|other| other.start == start) {
                let key = key.key(view);
                let pane = table.get(K::hash(&key, 0), &(start, key));
                if pane.is_some_and(|(other, _)| other == id) {
                    aggregator.add(value, view.clone());
                }
            }
        })
    }
}

impl<T, K, KF, A, R> WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    A: Shown<T>,
    R: Results<K, A::Out>,
{
    /// Emits the value of a pane, unless that was done before.
    fn emit(&mut self, id: EntryId, is_early: bool, out: &mut Emitted<R::Out, T>) {
        let fired = fire(&mut self.table, id, is_early);
        let Some((start, key, value, firing)) = fired else { return };
        let bounds = self.spans.starting(start);
        let result = R::result(key, bounds, self.aggregator.show(value), firing);
        out.push(EventTime(bounds.end.0 - 1), &result);
    }
}

/// Adds the value of other records to a pane.
fn add_others<T: Record, K: Key, A: Shown<T>>(
    table: &mut Table<Scoped<EventTime, K>, Pane<A::Value>>,
    aggregator: &A,
    id: EntryId,
    value: &A::Value,
) {
    if let Some(pane) = table.value_mut(id) {
        aggregator.combine(&mut pane.value, value);
    }
}

/// Marks a pane as emitted, and gives what is emitted: its window, key and value, and which result
/// it is. None if there is nothing to emit.
fn fire<K: Key, V: State>(
    table: &mut Table<Scoped<EventTime, K>, Pane<V>>,
    id: EntryId,
    is_early: bool,
) -> Option<(EventTime, K::View<'_>, V, Firing)> {
    let Emission { fired, unseen, .. } = table.value(id)?.emission;
    if fired || is_early && unseen == 0 {
        return None;
    }
    let Pane { value, emission } = table.value_mut(id)?;
    let firing = if is_early { Firing::Early } else { emission.fire() };
    emission.unseen = 0;
    let value = value.clone();
    let (start, key) = table.key(id);
    Some((start, key, value, firing))
}

impl<T, K, KF, A, R> Step for WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Shown<T>,
    R: Results<K, A::Out>,
{
    type In = T;
    type Out = R::Out;
    type Side = T;
    type Saved = Self;

    fn saved(&self) -> &Self {
        self
    }

    fn saved_mut(&mut self) -> &mut Self {
        self
    }

    #[inline(always)]
    fn begin(&mut self) {
        self.undo.clear();
        self.copies.begin();
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut Emitted<Self::Out, T>,
        _: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let windows = self.spans.holding_near(meta.at, &mut self.near);
        if self.add_to_slide(windows.latest(), hash, &key, view) {
            return;
        }
        let clock = self.clocks.of(hash);
        let lateness = self.spans.lateness();
        let mut pane_key = (meta.at, key);
        if self.slides.is_some() {
            // What the look-ups read of the index arrives at the same time.
            for window in windows.clone().take(AHEAD) {
                pane_key.0 = window.start;
                self.table.request(hash, &pane_key);
            }
        }
        for (number, bounds) in windows.enumerate() {
            let start = bounds.start;
            if bounds.end + lateness <= clock {
                // Earlier windows are over as well. What lies between two windows is not late.
                if number == 0 {
                    self.late += 1;
                    out.push_side(meta.at, view);
                }
                break;
            }
            pane_key.0 = start;
            let mut first = false;
            let (id, pane, _) = self.table.get_or_insert_with(hash, &pane_key, || {
                first = true;
                let value = self.aggregator.first(view.clone());
                Pane { value, emission: Emission::default() }
            });
            let (aggregator, results) = (&self.aggregator, &self.results);
            let holds = |value: &A::Value| aggregator.peek(value, &|shown| results.holds(shown));
            let held = R::IS_EARLY && !first && holds(&pane.value);
            if first {
                self.open.entry(start).or_default().push(id);
                self.undo.push((start, id, Before::Missing));
            } else {
                let before = if let Some(mark) = self.aggregator.mark(&pane.value) {
                    Before::Marked { emission: pane.emission, mark }
                } else if Copies::<A::Value>::NEEDED {
                    self.copies.keep(id, offset, &pane.value);
                    Before::Copied { emission: pane.emission }
                } else {
                    Before::Whole(pane.clone())
                };
                self.undo.push((start, id, before));
                self.aggregator.add(&mut pane.value, view.clone());
            }
            let firing = if bounds.end <= clock {
                pane.emission.fire()
            } else {
                // It was emitted if its window was shorter: the rules of a zone can change.
                pane.emission.fired = false;
                if !R::IS_EARLY {
                    continue;
                }
                let unseen = pane.emission.unseen.saturating_add(1);
                let is_due = results.is_enough(unseen) || !held && holds(&pane.value);
                pane.emission.unseen = if is_due { 0 } else { unseen };
                if !is_due {
                    // After the first record since the last result, it is noted.
                    if unseen == 1 {
                        self.pace.note(id);
                    }
                    continue;
                }
                Firing::Early
            };
            let shown = self.aggregator.show(pane.value.clone());
            let at = EventTime(bounds.end.0 - 1);
            out.push(at, &R::result(pane_key.1.clone(), bounds, shown, firing));
        }
        if let Some(slides) = &mut self.slides
            && let [(latest, ..), .., (earliest, ..)] = self.undo.as_slice()
            && self.spans.starting(*earliest).end > clock
        {
            slides.know(*latest, &pane_key.1, self.undo.iter().map(|(_, id, _)| *id));
        }
    }

    fn take_back(&mut self, work: Option<&Work>) {
        for (start, id, before) in core::mem::take(&mut self.undo) {
            let before = match (before, work) {
                (Before::Marked { emission, mark }, _) => {
                    if let Some(pane) = self.table.value_mut(id) {
                        self.aggregator.cut(&mut pane.value, mark);
                        pane.emission = emission;
                    }
                    continue;
                }
                (Before::Whole(pane), _) => pane,
                (Before::Copied { emission }, Some(work)) => {
                    Pane { value: self.value_before(id, start, work), emission }
                }
                (Before::Missing | Before::Copied { .. }, _) => {
                    self.table.remove_id(id);
                    if let Some(ids) = self.open.get_mut(&start) {
                        ids.retain(|other| *other != id);
                    }
                    continue;
                }
            };
            if let Some(pane) = self.table.value_mut(id) {
                *pane = before;
            }
        }
    }

    fn begin_work(&mut self) {
        self.copies.clear();
    }

    /// Emits some panes of a window, removes them, or both.
    fn due(&mut self, out: &mut Emitted<Self::Out, T>, cx: &Cx<'_>) -> Result<bool, String> {
        if !self.overdue.is_empty() {
            let from = self.overdue.len().saturating_sub(RECORDS_PER_SLICE);
            let ids: Vec<EntryId> = self.overdue.drain(from..).collect();
            ids.into_iter().for_each(|id| self.emit(id, false, out));
            return Ok(true);
        }
        let Some(due) = self.due.pop_front() else {
            let next = if R::IS_EARLY { self.pace.next_due(cx.wall) } else { None };
            let Some(id) = next else { return Ok(false) };
            self.emit(id, true, out);
            return Ok(true);
        };
        let Due { start, from, fires, drops } = due;
        let bounds = self.spans.starting(start);
        let at = EventTime(bounds.end.0 - 1);
        let Some(ids) = self.open.get(&start) else { return Ok(true) };
        let end = ids.len().min(from + RECORDS_PER_SLICE);
        let some = &ids[from..end];
        if drops && !R::IS_EARLY {
            self.table.discard(some, |(_, key), mut pane| {
                if fires && !pane.emission.fired {
                    let firing = pane.emission.fire();
                    let shown = self.aggregator.show(pane.value);
                    out.push(at, &R::result(key, bounds, shown, firing));
                }
            });
        } else {
            for id in some {
                if fires && let Some((_, key, value, firing)) = fire(&mut self.table, *id, false) {
                    let shown = self.aggregator.show(value);
                    out.push(at, &R::result(key, bounds, shown, firing));
                }
                if drops {
                    // An early result may be due for this place, so no other pane may get it yet.
                    self.table.remove_id(*id);
                }
            }
        }
        if end < ids.len() {
            self.due.push_front(Due { from: end, ..due });
        } else if drops {
            self.open.remove(&start);
        }
        Ok(true)
    }

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.table.owns(K::hash(&self.key.key(view), 0))
    }

    fn spoil(&mut self, fault: Fault) {
        let forget: fn(&mut Emission) = match fault {
            Fault::ForgetEmitted => |emission: &mut Emission| *emission = Emission::default(),
            Fault::ForgetEarlyCounts => |emission: &mut Emission| emission.unseen = 0,
            Fault::ForgetClock => return self.clocks.forget(),
            Fault::ForgetTombstones => return self.table.forget_tombstones(),
            Fault::ForgetSlides => {
                self.forgets_slides = true;
                return;
            }
            _ => return,
        };
        self.table.change_all(|pane| forget(&mut pane.emission));
    }

    fn start(&mut self, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        self.clocks.start();
        let mut cursor = Cursor::default();
        while let Some((id, (start, _), pane)) = self.table.next_entry(&mut cursor) {
            self.open.entry(start).or_default().push(id);
            if pane.emission.unseen > 0 {
                self.pace.note(id);
            }
        }
        // A job that runs at most once may have emitted them after the snapshot: their output is
        // dropped. Otherwise, the rules of a time zone have changed, and the window ends earlier.
        for (start, ids) in &self.open {
            let end = self.spans.starting(*start).end;
            let over = ids.iter().filter(|id| end <= self.clocks.of_group(id.group));
            let is_waiting =
                |id: &&EntryId| self.table.value(**id).is_some_and(|pane| !pane.emission.fired);
            self.overdue.extend(over.filter(is_waiting));
        }
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.pace.next_timer()
    }

    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        let ends = self.open.iter().map(|(start, ids)| (self.spans.starting(*start).end, ids));
        let mut open = ends.filter(|(end, ids)| *end > self.clocks.now() && !ids.is_empty());
        open.next().map(|(end, ids)| (end, Some(ids.len() as u64)))
    }

    fn on_watermark(&mut self, at: EventTime, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        let Some(before) = self.clocks.advance(at) else { return };
        let due = self.due.len();
        for &start in self.open.keys() {
            let end = self.spans.starting(start).end;
            if end > at {
                break;
            }
            let (fires, drops) = (end > before, end + self.spans.lateness() <= at);
            if fires || drops {
                self.due.push_back(Due { start, from: 0, fires, drops });
            }
        }
        if self.due.len() > due {
            let Self { aggregator, slides, table, .. } = self;
            if let Some(slides) = slides {
                slides.pass(at, |id, value| add_others::<T, K, A>(table, aggregator, id, value));
            }
        }
    }
}
