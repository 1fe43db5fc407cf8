//! Event-time windows over keyed streams whose bounds do not depend on the records, with lateness
//! and a late output.

mod ahead;
pub mod gaps;
pub(crate) mod pane;
mod snapshot;
pub(crate) mod spans;
pub mod triggers;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use self::ahead::Prepared;
use self::pane::Pane;
use crate::api::key::Key;
use crate::api::record::{Meta, Record};
use crate::api::state::State;
use crate::api::window::Firing;
pub use crate::api::window::Window;
use crate::fault::Fault;
use crate::flow::chain::push::Push;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, Stateful, StatefulOperator, one_by_one};
use crate::flow::logic::{Cx, Work};
use crate::flow::operators::aggregate::mergeable::Shown;
use crate::flow::state::clocks::GroupClocks;
use crate::flow::state::copies::Copies;
use crate::flow::state::keyed::slides::Slides;
use crate::flow::state::{AHEAD, EntryId, Panes, WindowId};
use crate::limits::RECORDS_PER_SLICE;
use crate::time::{Duration, EventTime, WallTime};
pub use spans::Spans;
use spans::even;
use triggers::{Emission, Pace, Results};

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
    #[inline]
    #[must_use]
    pub fn end(self, start: EventTime) -> EventTime {
        start + self.size
    }
}

/// The port of the records that came too late for all of their windows.
pub(crate) use crate::flow::logic::stateful::SIDE_PORT as LATE_PORT;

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
    panes: Panes<K, Pane<A::Value>>,
    clocks: GroupClocks,
    /// The window that a record had last, if windows do not overlap.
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
    /// The panes that were made for the records at hand, in the order of these.
    prepared: Vec<Prepared>,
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

impl<V: State> Before<V> {
    /// How the next change of a pane can be undone. For [`Self::Copied`], the caller keeps a copy.
    #[inline(always)]
    fn of<T: Record, A: Shown<T, Value = V>>(pane: &Pane<V>, aggregator: &A) -> Self {
        if let Some(mark) = aggregator.mark(&pane.value) {
            Self::Marked { emission: pane.emission, mark }
        } else if Copies::<V>::NEEDED {
            Self::Copied { emission: pane.emission }
        } else {
            Self::Whole(pane.clone())
        }
    }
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
        // An early result needs the value of its window after each record.
        let slides = Slides::of(&spans, groups.0.clone(), groups.1);
        let slides = slides.filter(|_| A::COMBINES && !R::IS_EARLY);
        let step = WindowStep {
            name: Arc::clone(&name),
            key,
            pace: Pace::new(results.span()),
            slides,
            aggregator,
            results,
            spans,
            panes: Panes::new(groups.0.clone(), groups.1),
            clocks: GroupClocks::new(groups),
            near: None,
            due: VecDeque::new(),
            overdue: Vec::new(),
            late: 0,
            saved_meta: Vec::new(),
            undo: Vec::new(),
            copies: Copies::new(),
            prepared: Vec::new(),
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
    /// Adds a record only to its slide, if none of its windows is over. False if it has to be added
    /// to each window.
    #[inline(always)]
    fn add_to_slide(&mut self, at: EventTime, view: &T::View<'_>) -> bool {
        let Self { key, aggregator, spans, clocks, slides, .. } = self;
        let Some(slides) = slides else { return false };
        let key = key.key(view);
        let hash = K::hash(&key, 0);
        let slide = slides.holding(spans, at).filter(|slide| slide.end > clocks.of(hash));
        let Some(slide) = slide else { return false };
        if let Some(value) = slides.value(slide, hash, &key, || aggregator.first(view.clone())) {
            aggregator.add(value, view.clone());
        } else if slides.is_full() {
            self.pass_slides(EventTime::MAX);
        }
        true
    }

    /// Adds to the windows what they do not have yet of the slides that have ended at this time.
    fn pass_slides(&mut self, at: EventTime) {
        let Self { aggregator, slides, panes, .. } = self;
        if let Some(slides) = slides {
            slides.pass(at, panes, |value, others| aggregator.combine(value, others));
        }
    }

    /// The value of a pane before the present record.
    fn value_before(&mut self, id: EntryId, start: EventTime, work: &Work) -> A::Value {
        let Self { key, aggregator, spans, panes, .. } = self;
        self.copies.restore::<T>(id, work, |value, at, view| {
            if spans.holding(at).any(|other| other.start == start) {
                let key = key.key(view);
                if panes.find(WindowId::of(id), K::hash(&key, 0), &key) == Some(id) {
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
        let fired = fire(&mut self.panes, id, is_early);
        let Some((start, key, value, firing)) = fired else { return };
        let bounds = self.spans.starting(start);
        let result = R::result(key, bounds, self.aggregator.show(value), firing);
        out.push(EventTime(bounds.end.0 - 1), &result);
    }
}

/// Marks a pane as emitted, and gives what is emitted: its window, key and value, and which result
/// it is. None if there is nothing to emit.
fn fire<K: Key, V: State>(
    panes: &mut Panes<K, Pane<V>>,
    id: EntryId,
    is_early: bool,
) -> Option<(EventTime, K::View<'_>, V, Firing)> {
    let Emission { fired, unseen, .. } = panes.value(id)?.emission;
    if fired || is_early && unseen == 0 {
        return None;
    }
    let Pane { value, emission } = panes.value_mut(id)?;
    let firing = if is_early { Firing::Early } else { emission.fire() };
    emission.unseen = 0;
    let value = value.clone();
    let (start, key) = panes.key(id);
    Some((start, key, value, firing))
}

impl<T, K, KF, A, R> StatefulOperator for WindowStep<T, K, KF, A, R>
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
        if A::COMBINES && self.add_to_slide(meta.at, view) {
            return;
        }
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let windows = self.spans.holding_near(meta.at, &mut self.near);
        let clock = self.clocks.of(hash);
        let lateness = self.spans.lateness();
        if !self.spans.is_disjoint() {
            // What the look-ups read of the index arrives at the same time.
            for window in windows.clone().take(AHEAD) {
                if let Some(window) = self.panes.window(window.start) {
                    self.panes.request(window, hash);
                }
            }
        }
        for (number, bounds) in windows.enumerate() {
            let start = bounds.start;
            if bounds.end + lateness <= clock {
                // Earlier windows are over as well. What lies between two windows is not late.
                if number == 0 {
                    self.late += self.aggregator.records(view);
                    out.push_side(meta.at, view);
                }
                break;
            }
            let window = self.panes.open_window(start);
            let (id, first) = self.panes.find_or_insert_with(window, hash, &key, || Pane {
                value: self.aggregator.first(view.clone()),
                emission: Emission::default(),
            });
            let pane = self.panes.value_mut(id).expect("it was found just now");
            let (aggregator, results) = (&self.aggregator, &self.results);
            let holds = |value: &A::Value| aggregator.peek(value, &|shown| results.holds(shown));
            let held = R::IS_EARLY && !first && holds(&pane.value);
            if first {
                self.undo.push((start, id, Before::Missing));
            } else {
                let before = Before::of::<T, A>(pane, &self.aggregator);
                if matches!(before, Before::Copied { .. }) {
                    self.copies.keep(id, offset, &pane.value);
                }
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
            out.push(at, &R::result(key.clone(), bounds, shown, firing));
        }
    }

    fn take_back(&mut self, work: Option<&Work>) {
        for (start, id, before) in core::mem::take(&mut self.undo) {
            let before = match (before, work) {
                (Before::Marked { emission, mark }, _) => {
                    if let Some(pane) = self.panes.value_mut(id) {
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
                    self.panes.take(id);
                    continue;
                }
            };
            if let Some(pane) = self.panes.value_mut(id) {
                *pane = before;
            }
        }
        let done = work.map_or(0, |work| work.cursor);
        while let Some(Prepared { record_end, id }) = self.prepared.pop() {
            if record_end > done {
                self.panes.take(id);
            }
        }
    }

    fn begin_work(&mut self) {
        self.copies.clear();
    }

    #[inline(always)]
    fn slice(
        &mut self,
        work: &mut Work,
        out: &mut Emitted<Self::Out, T>,
        cx: &Cx<'_>,
    ) -> Result<(), String> {
        if R::IS_EARLY || !self.spans.is_disjoint() {
            return one_by_one(self, work, out, cx);
        }
        for _ in 0..RECORDS_PER_SLICE / AHEAD {
            if !self.some(work, out, cx)? {
                break;
            }
        }
        Ok(())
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
        let Some(window) = self.panes.window(start) else { return Ok(true) };
        let end = self.panes.end(window).min(from + RECORDS_PER_SLICE);
        for id in (from..end).map(|number| window.pane(number)) {
            if drops {
                let pane = self.panes.take(id).filter(|pane| fires && !pane.emission.fired);
                let Some(Pane { value, mut emission }) = pane else { continue };
                let (shown, (_, key)) = (self.aggregator.show(value), self.panes.key(id));
                out.push(at, &R::result(key, bounds, shown, emission.fire()));
            } else if let Some((_, key, value, firing)) = fire(&mut self.panes, id, false) {
                out.push(at, &R::result(key, bounds, self.aggregator.show(value), firing));
            }
        }
        if end < self.panes.end(window) {
            self.due.push_front(Due { from: end, ..due });
        } else if drops {
            self.panes.remove_window(window);
        }
        Ok(true)
    }

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.panes.owns(K::hash(&self.key.key(view), 0))
    }

    fn spoil(&mut self, fault: Fault) {
        let forget: fn(&mut Emission) = match fault {
            Fault::ForgetEmitted => |emission: &mut Emission| *emission = Emission::default(),
            Fault::ForgetEarlyCounts => |emission: &mut Emission| emission.unseen = 0,
            Fault::ForgetClock => return self.clocks.forget(),
            Fault::ForgetTombstones => return self.panes.forget_tombstones(),
            Fault::ForgetSlides => {
                self.forgets_slides = true;
                return;
            }
            _ => return,
        };
        self.panes.change_all(|pane| forget(&mut pane.emission));
    }

    fn start(&mut self, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        self.clocks.start();
        self.panes.start();
        for (start, window) in self.panes.windows() {
            let end = self.spans.starting(start).end;
            for id in (0..self.panes.end(window)).map(|number| window.pane(number)) {
                let Some(Pane { emission, .. }) = self.panes.value(id) else { continue };
                if emission.unseen > 0 {
                    self.pace.note(id);
                }
                // A job that runs at most once may have emitted it after the snapshot: its output
                // is dropped. Otherwise, the rules of a time zone have changed, and the window ends
                // earlier.
                if !emission.fired && end <= self.clocks.of_group(self.panes.key_group(id)) {
                    self.overdue.push(id);
                }
            }
        }
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.pace.next_timer()
    }

    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        let open = self.panes.windows().find_map(|(start, window)| {
            let (end, keys) = (self.spans.starting(start).end, self.panes.keys(window));
            (end > self.clocks.now() && keys > 0).then_some((end, keys))
        });
        let of_slides = self.slides.as_ref().and_then(|slides| slides.earliest(&self.panes));
        // Of two with the same end, the first one has all keys.
        let (end, keys) = of_slides.into_iter().chain(open).min_by_key(|(end, _)| *end)?;
        Some((end, Some(keys as u64)))
    }

    fn on_watermark(&mut self, at: EventTime, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        let Some(before) = self.clocks.advance(at) else { return };
        self.pass_slides(at);
        for (start, _) in self.panes.windows() {
            let end = self.spans.starting(start).end;
            if end > at {
                break;
            }
            let (fires, drops) = (end > before, end + self.spans.lateness() <= at);
            if fires || drops {
                self.due.push_back(Due { start, from: 0, fires, drops });
            }
        }
    }
}
