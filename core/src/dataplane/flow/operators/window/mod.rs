//! Event-time windows over keyed streams whose bounds do not depend on the records, with lateness
//! and a late output.

mod ahead;
pub mod gaps;
mod journal;
mod opens;
mod paged_sessions;
mod pane;
mod parts;
mod snapshot;
pub(super) mod spans;
pub mod triggers;

use alloc::collections::VecDeque;
use alloc::string::String;
use core::marker::PhantomData;
use core::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

use self::pane::Pane;
use self::parts::PaneParts;
use crate::api::key::Key;
use crate::api::record::{Meta, Record};
use crate::api::state::State;
use crate::api::window::Firing;
pub use crate::api::window::Window;
use crate::common::fault::Fault;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::stateful::{
    EmittedRecords, MissedResults, StatefulOperator, one_by_one,
};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::operators::aggregate::mergeable::WindowAggregator;
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{
    AHEAD, EntryHandle, EntryWeight, PendingSlides, PerWindow, UndoMode,
};
use crate::time::{Duration, EventTime};
pub use spans::Spans;
use spans::even;
use triggers::{EmittedSoFar, Results};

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
pub(crate) use crate::dataplane::flow::logic::stateful::SIDE_PORT as LATE_PORT;

/// What had been emitted of a pane before a record, and the aggregator's mark if it has one.
type PaneUndo = (EmittedSoFar, Option<usize>);

type PaneStore<K, V> = PerWindow<K, Pane<V>, PaneUndo>;

/// A value for each key and window.
pub(crate) struct WindowStep<T: Record, K: Key, KF, A: WindowAggregator<T>, R> {
    key: KF,
    aggregator: A,
    results: R,
    spans: Spans,
    store: PaneStore<K, A::Value>,
    /// The window that a record had last, if windows do not overlap.
    near: Option<Window>,
    /// What open windows do not have yet; none if each record is added to each of its windows.
    slides: Option<PendingSlides<K, Pane<A::Value>>>,
    /// Windows to emit or to remove since the clock last advanced.
    due: VecDeque<DueWindow>,
    /// A seeded bug.
    forgets_slides: bool,
    types: PhantomData<fn(T)>,
}

/// A window that is over.
#[derive(Clone, Copy, Debug)]
struct DueWindow {
    bounds: Window,
    /// Its panes are emitted.
    fires: bool,
    /// It takes no late records any more, so its panes are removed.
    drops: bool,
}

/// Adds the record at `offset` of its batch to a pane. If `is_undone`, a panic takes that back.
#[inline(always)]
fn add_to_pane<'s, T: Record, K: Key, A: WindowAggregator<T>>(
    store: &'s mut PaneStore<K, A::Value>,
    aggregator: &A,
    pane: EntryHandle,
    offset: usize,
    view: T::View<'_>,
    is_undone: bool,
) -> &'s mut Pane<A::Value> {
    let keep = |pane: &Pane<A::Value>| match aggregator.mark(&pane.value) {
        _ if !is_undone => UndoMode::Nothing,
        Some(mark) => UndoMode::Mark((pane.emission, Some(mark))),
        None => UndoMode::Copy { offset, mark: Some((pane.emission, None)) },
    };
    let pane = if A::HAS_PARTS {
        // A few such panes can outgrow the memory before a snapshot measures them.
        let value = &mut store.change_value(pane, keep).value;
        let before = value.heap_bytes();
        aggregator.add(value, view);
        let now = value.heap_bytes();
        store.note_heap(pane, before, now);
        store.value_mut(pane)
    } else {
        let pane = store.change_value(pane, keep);
        aggregator.add(&mut pane.value, view);
        pane
    };
    // Even an open window may have been emitted, when it was shorter: a zone's rules can change.
    pane.emission.fired = false;
    pane
}

impl<T, K, KF, A, R> WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: WindowAggregator<T>,
    R: Results<K, A::Out>,
{
    pub(crate) fn new(
        key: KF,
        aggregator: A,
        results: R,
        spans: Spans,
        groups: (Range<u32>, u32),
    ) -> Self {
        let (size, slide) = spans.shape();
        let slides = PendingSlides::of(size, slide, groups.0.clone(), groups.1);
        Self {
            key,
            aggregator,
            store: PaneStore::new(groups, spans.clone()).with_pace(results.span()),
            results,
            spans,
            near: None,
            // An early result needs the value of its window after each record.
            slides: slides.filter(|_| A::COMBINES && !R::IS_EARLY),
            due: VecDeque::new(),
            forgets_slides: false,
            types: PhantomData,
        }
    }

    /// Adds a record only to its slide, if none of its windows is over. False if it has to be added
    /// to each window.
    #[inline(always)]
    fn add_to_slide(&mut self, at: EventTime, view: &T::View<'_>) -> bool {
        let Self { key, aggregator, spans, store, slides, .. } = self;
        let Some(slides) = slides.as_mut().filter(|_| !store.is_lsm()) else { return false };
        let key = key.key(view);
        let hash = K::hash(&key, 0);
        let slide = slides.slide_at(at, || spans.holding(at).latest());
        let Some(slide) = slide.filter(|it| it.end > store.clocks().time_of_key(hash)) else {
            return false;
        };
        let first = || Pane::new(aggregator.first(view.clone()));
        if let Some(pane) = slides.value(slide, hash, &key, first) {
            aggregator.add(&mut pane.value, view.clone());
        } else if slides.is_full() {
            self.pass_slides(EventTime::MAX);
        }
        true
    }

    /// Adds to the windows what they do not have yet of the slides that have ended at this time.
    fn pass_slides(&mut self, at: EventTime) {
        let Self { aggregator, slides, store, .. } = self;
        if let Some(slides) = slides {
            slides.pass_to_windows(at, store, |pane, slide| {
                aggregator.combine(&mut pane.value, &slide.value)
            });
        }
    }

    /// Joins the parts of a pane whose window has ended, or emits its last result without that.
    #[cold]
    fn end_parts(
        store: &mut PaneStore<K, A::Value>,
        pane: EntryHandle,
        bounds: Window,
        is_last: bool,
        out: &mut EmittedRecords<R::Out, T>,
    ) {
        let mut parts = PaneParts::of(store, pane);
        let shown = if A::HAS_PARTS && is_last { parts.take_result::<T, A>() } else { None };
        let Some(shown) = shown else { return parts.join() };
        let firing = store.value_mut(pane).emission.fire();
        out.push(EventTime(bounds.end.0 - 1), &R::result(store.key(pane).1, bounds, shown, firing));
    }

    /// Emits the value of a pane that stays, unless that was done before.
    fn emit(
        store: &mut PaneStore<K, A::Value>,
        aggregator: &A,
        pane: EntryHandle,
        bounds: Window,
        is_early: bool,
        out: &mut EmittedRecords<R::Out, T>,
    ) {
        let EmittedSoFar { fired, unseen, .. } = store.value(pane).emission;
        if fired || is_early && unseen == 0 {
            return;
        }
        let Pane { value, emission } = store.value_mut(pane);
        let firing = if is_early { Firing::Early } else { emission.fire() };
        emission.unseen = 0;
        let shown = aggregator.show(value.clone());
        out.push(EventTime(bounds.end.0 - 1), &R::result(store.key(pane).1, bounds, shown, firing));
    }
}

impl<T, K, KF, A, R> StatefulOperator for WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: WindowAggregator<T>,
    R: Results<K, A::Out>,
{
    type In = T;
    type Out = R::Out;
    type Side = T;
    type Key = K;
    type Store = PaneStore<K, A::Value>;

    fn store(&self) -> &Self::Store {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.store
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut EmittedRecords<Self::Out, T>,
        _: &Cx<'_>,
    ) {
        if A::COMBINES && self.add_to_slide(meta.at, view) {
            return;
        }
        let Self { aggregator, results, spans, store, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let windows = spans.holding_near(meta.at, &mut self.near);
        let (clock, lateness) = (store.clocks().time_of_key(hash), spans.lateness());
        if !spans.is_disjoint() {
            // What the look-ups read of the index arrives at the same time.
            for window in windows.clone().take(AHEAD) {
                store.prefetch(window.start, hash);
            }
        }
        for (number, bounds) in windows.enumerate() {
            if bounds.end + lateness <= clock {
                // Earlier windows are over as well. What lies between two windows is not late.
                store.count_late(aggregator.records(view));
                if number == 0 {
                    out.push_late(meta.at, view, MissedResults::AllWindows(bounds));
                } else {
                    out.push_late(meta.at, view, MissedResults::SomeWindows(bounds));
                }
                break;
            }
            let first = || Pane::new(aggregator.first(view.clone()));
            let (pane, is_new) = store.find_or_insert_with(bounds.start, hash, &key, first);
            if (R::IS_EARLY || bounds.end <= clock) && store.has_pages() {
                PaneParts::of(store, pane).join();
            }
            let holds = |value: &A::Value| aggregator.peek(value, &|shown| results.holds(shown));
            let held = R::IS_EARLY && !is_new && holds(&store.value(pane).value);
            let Pane { value, emission } = if is_new {
                store.value_mut(pane)
            } else {
                add_to_pane(store, aggregator, pane, offset, view.clone(), true)
            };
            let firing = if bounds.end <= clock {
                emission.fire()
            } else if !R::IS_EARLY {
                continue;
            } else if emission.count(|unseen| results.is_enough(unseen) || !held && holds(value)) {
                Firing::Early
            } else {
                // After the first record since the last result, it is noted.
                if emission.unseen == 1 {
                    store.note_changed(pane);
                }
                continue;
            };
            let shown = aggregator.show(value.clone());
            out.push(EventTime(bounds.end.0 - 1), &R::result(key.clone(), bounds, shown, firing));
        }
    }

    fn undo_call(&mut self, work: Option<&Work>) {
        let Self { key, aggregator, spans, store, .. } = self;
        let cut = |pane: &mut Pane<A::Value>, (emission, mark): PaneUndo| {
            pane.emission = emission;
            if let Some(mark) = mark {
                aggregator.cut(&mut pane.value, mark);
            }
        };
        store.undo_call::<T>(work, cut, |store, pane, copy, at, view| {
            let (start, _) = store.key(pane);
            if spans.holding(at).any(|it| it.start == start) && store.has_key(pane, &key.key(view))
            {
                aggregator.add(&mut copy.value, view.clone());
            }
        });
    }

    #[inline(always)]
    fn slice(
        &mut self,
        work: &mut Work,
        out: &mut EmittedRecords<Self::Out, T>,
        cx: &Cx<'_>,
    ) -> Result<(), String> {
        if R::IS_EARLY || !self.spans.is_disjoint() || self.store.is_lsm() {
            return one_by_one(self, work, out, cx);
        }
        for _ in 0..out.slice.div_ceil(AHEAD) {
            if !self.some(work, out, cx)? {
                break;
            }
        }
        Ok(())
    }

    /// Emits some panes of a window, removes them, or both.
    fn due(&mut self, out: &mut EmittedRecords<Self::Out, T>, cx: &Cx<'_>) -> Result<bool, String> {
        let Self { aggregator, spans, store, .. } = self;
        if A::HAS_PARTS
            && let Some(pane) = store.next_to_split()
        {
            PaneParts::of(store, pane).split::<T, A>();
            return Ok(true);
        }
        if let Some((_, pane)) = store.next_woken() {
            let (bounds, clock) = (spans.starting(store.key(pane).0), store.clock_of(pane));
            if bounds.end <= clock {
                if store.has_pages() {
                    Self::end_parts(
                        store,
                        pane,
                        bounds,
                        bounds.end + spans.lateness() <= clock,
                        out,
                    );
                }
                Self::emit(store, aggregator, pane, bounds, false, out);
            }
            if store.is_lsm() && bounds.end + spans.lateness() <= clock {
                store.discard_pane(pane);
            } else if store.is_lsm() {
                store.schedule_pane(pane);
            }
            return Ok(true);
        }
        let Some(&DueWindow { bounds, fires, drops }) = self.due.front() else {
            let Some(pane) = store.next_changed(cx.wall) else { return Ok(false) };
            let bounds = spans.starting(store.key(pane).0);
            Self::emit(store, aggregator, pane, bounds, true, out);
            return Ok(true);
        };
        let is_done = if drops {
            store.drain_panes(bounds.start, |store, pane, Pane { value, mut emission }| {
                if fires && !emission.fired {
                    let (shown, (_, key)) = (aggregator.show(value), store.key(pane));
                    let result = R::result(key, bounds, shown, emission.fire());
                    out.push(EventTime(bounds.end.0 - 1), &result);
                }
            })
        } else {
            store.visit_panes(bounds.start, |store, pane| {
                Self::emit(store, aggregator, pane, bounds, false, out);
            })
        };
        if is_done {
            self.due.pop_front();
        }
        Ok(true)
    }

    fn may_overtake_timers(&self, at: EventTime) -> bool {
        !R::IS_EARLY && at >= self.store.clocks().furthest_time()
    }

    fn find_large_keys(&mut self, group: usize, limits: Paging) -> bool {
        A::HAS_PARTS
            && !R::IS_EARLY
            && self.store.find_large(group, limits, |(start, _), pane| {
                let weight =
                    EntryWeight { collection: start.0, entries: 0, bytes: pane.heap_bytes() };
                (!pane.emission.fired && pane.emission.unseen == 0).then_some(weight)
            })
    }

    fn key_of<'r>(&self, view: &'r T::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn times(&self, at: EventTime, _: &T::View<'_>) -> RangeInclusive<EventTime> {
        let mut starts = self.spans.holding_near(at, &mut { self.near }).map(|it| it.start);
        let latest = starts.next().unwrap_or(at);
        starts.last().unwrap_or(latest)..=latest
    }

    fn spoil(&mut self, fault: Fault) {
        match fault {
            Fault::ForgetEmitted => {
                self.store.change_all(|it| it.emission = EmittedSoFar::default())
            }
            Fault::ForgetEarlyCounts => self.store.change_all(|it| it.emission.unseen = 0),
            Fault::ForgetSlides => self.forgets_slides = true,
            _ => self.store.inject_bug(fault),
        }
    }

    fn start(&mut self, _: &mut EmittedRecords<Self::Out, T>, _: &Cx<'_>) {
        self.store.note_restored();
        let mut last: Option<Window> = None;
        self.store.wake_restored(|start, pane, clock| {
            last = last.filter(|window| window.start == start);
            let end = last.get_or_insert_with(|| self.spans.starting(start)).end;
            // A job that runs at most once may have emitted it after the snapshot: its output is
            // dropped. Otherwise, the rules of a time zone have changed, and the window ends
            // earlier.
            (!pane.emission.fired && end <= clock).then_some(end)
        });
    }

    fn before_snapshot(&mut self) {
        if !self.forgets_slides {
            self.pass_slides(EventTime::MAX);
        }
    }

    fn allocated(&self) -> usize {
        self.store.allocated() + self.slides.as_ref().map_or(0, PendingSlides::allocated)
    }

    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        if self.store.is_lsm() {
            // If a lateness ends first, this gives the window that is open by then.
            let windows = self.spans.holding(EventTime(self.store.next_wake_in_lsm()?.0 - 1));
            return Some((windows.last()?.end, None));
        }
        let open = self.store.windows().find_map(|(start, keys)| {
            let end = self.spans.starting(start).end;
            (end > self.store.clocks().now() && keys > 0).then_some((end, keys))
        });
        let of_slides = self.slides.as_ref().and_then(|slides| slides.earliest_window(&self.store));
        // Of two with the same end, the first one has all keys.
        let (end, keys) = of_slides.into_iter().chain(open).min_by_key(|(end, _)| *end)?;
        Some((end, Some(keys as u64)))
    }

    fn on_watermark(&mut self, at: EventTime, _: &mut EmittedRecords<Self::Out, T>, _: &Cx<'_>) {
        let before = self.store.clocks().now();
        if at <= before {
            return;
        }
        self.store.advance(at);
        self.pass_slides(at);
        let windows = self.store.windows().map(|(start, _)| self.spans.starting(start));
        for bounds in windows.take_while(|bounds| bounds.end <= at) {
            let (fires, drops) = (bounds.end > before, bounds.end + self.spans.lateness() <= at);
            if fires || drops {
                self.due.push_back(DueWindow { bounds, fires, drops });
            }
        }
    }
}
