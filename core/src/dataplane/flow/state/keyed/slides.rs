//! Records of overlapping windows that are put together before each window gets them.
//!
//! A *slide* is the time between the starts of two windows. The records of a key in one slide are
//! in the same windows, so they only change the value of the slide. The windows get that value
//! before anything reads them: when one of them is over, and when a snapshot begins. So the stored
//! state has only windows.

use core::ops::Range;

use arrayvec::ArrayVec;

use super::PerWindow;
use crate::api::key::Key;
use crate::api::state::State;
use crate::api::window::Window;
use crate::dataplane::flow::state::panes::{PaneTables, WindowId};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::AHEAD;
use crate::protocol::batch::inlined;
use crate::time::EventTime;

/// The most panes that wait for the value of a slide. The task does nothing else while they get
/// their values, which takes a few milliseconds for this number.
const PANES_WAITING_MAX: usize = 128 * 1_024;
/// With more windows for each record, too few values could wait.
const WINDOWS_MAX: usize = PANES_WAITING_MAX / 4;

/// The values that the windows do not have yet, by slide and key.
pub(crate) struct PendingSlides<K: Key, V: State> {
    /// How many windows have a record.
    windows: i64,
    /// How long a slide is, in microseconds.
    length: i64,
    values: PaneTables<K, V>,
    /// How many more values may wait.
    room: usize,
    /// The slide that a record had last.
    near: Option<Window>,
}

impl<K: Key, V: State> PendingSlides<K, V> {
    /// None if a record is in only one window, or if the records of a slide can be in different
    /// windows. `size` is the length of a window and `slide` that of a slide, in microseconds.
    pub(crate) fn of(size: u64, slide: u64, groups: Range<u32>, total_groups: u32) -> Option<Self> {
        if size.checked_rem(slide)? != 0 || i64::try_from(size).is_err() {
            return None;
        }
        let windows = usize::try_from(size / slide).ok()?;
        (2..=WINDOWS_MAX).contains(&windows).then(|| Self {
            windows: windows as i64,
            length: slide as i64,
            values: PaneTables::new(groups, total_groups),
            room: PANES_WAITING_MAX / windows,
            near: None,
        })
    }

    /// The slide that holds a time. It ends with the earliest of its windows. None near the ends of
    /// time, where windows are cut. `latest` gives the latest window that holds the time.
    #[inline(always)]
    pub(crate) fn slide_at(
        &mut self,
        at: EventTime,
        latest: impl FnOnce() -> Option<Window>,
    ) -> Option<Window> {
        if self.near.is_none_or(|slide| !slide.contains(at)) {
            let size = self.windows * self.length;
            let start = latest()?.start;
            start.0.checked_sub(size).and(start.0.checked_add(size))?;
            self.near = Some(Window { start, end: EventTime(start.0 + self.length) });
        }
        self.near
    }

    /// The value of a key in a slide; none if it had none, and has got the one of `first` now.
    #[inline(always)]
    pub(crate) fn value(
        &mut self,
        slide: Window,
        hash: u64,
        key: &K::View<'_>,
        first: impl FnOnce() -> V,
    ) -> Option<&mut V> {
        let slide = self.values.open_window(slide.start);
        let (id, is_new) = self.values.find_or_insert_with(slide, hash, key, first);
        self.room -= usize::from(is_new);
        if is_new { None } else { self.values.value_mut(id) }
    }

    /// True if no further key can get a value before [`Self::pass_to_windows`].
    #[inline(always)]
    pub(crate) const fn is_full(&self) -> bool {
        self.room == 0
    }

    /// Gives the windows the values of the slides that have ended at this time. `combine` adds such
    /// a value to that of a window.
    #[cold]
    pub(crate) fn pass_to_windows<M>(
        &mut self,
        at: EventTime,
        store: &mut PerWindow<K, V, M>,
        combine: impl Fn(&mut V, &V),
    ) {
        let panes = &mut store.storage;
        while let Some((start, slide)) =
            self.first_slide().filter(|it| it.0.0 + self.length <= at.0)
        {
            for back in 0..self.windows {
                let window = panes.open_window(EventTime(start.0 - back * self.length));
                self.add_to(slide, window, panes, &combine);
            }
            for number in 0..self.values.end_of_panes(slide) {
                self.room += usize::from(self.values.take(slide.pane(number)).is_some());
            }
            self.values.remove_window(slide);
        }
    }

    fn first_slide(&self) -> Option<(EventTime, WindowId)> {
        self.values.windows().next()
    }

    /// Adds the values of a slide to one of its windows. Each loop requests from memory what the
    /// next one reads.
    fn add_to(
        &self,
        slide: WindowId,
        window: WindowId,
        panes: &mut PaneTables<K, V>,
        combine: impl Fn(&mut V, &V),
    ) {
        let end = self.values.end_of_panes(slide);
        for from in (0..end).step_by(AHEAD) {
            let mut hashes = ArrayVec::<_, AHEAD>::new();
            for number in from..end.min(from + AHEAD) {
                let hash = self.values.hash(slide.pane(number));
                panes.prefetch(window, hash);
                inlined::push(&mut hashes, hash);
            }
            hashes.iter().for_each(|hash| panes.prefetch_pane(window, *hash));
            for (number, hash) in (from..).zip(&hashes) {
                let Some(value) = self.values.value(slide.pane(number)) else { continue };
                let (_, key) = self.values.key(slide.pane(number));
                if let (id, false) =
                    panes.find_or_insert_with(window, *hash, &key, || value.clone())
                    && let Some(pane) = panes.value_mut(id)
                {
                    combine(pane, value);
                }
            }
        }
    }

    /// The end of the earliest window for which values wait, and how many keys it has with these.
    pub(crate) fn earliest_window<M>(
        &self,
        store: &PerWindow<K, V, M>,
    ) -> Option<(EventTime, usize)> {
        let panes = &store.storage;
        let (start, slide) = self.first_slide()?;
        let earliest = EventTime(start.0 - (self.windows - 1) * self.length);
        let mut keys = self.values.key_count(slide);
        if let Some((_, window)) = panes.windows().find(|(other, _)| *other == earliest) {
            let ids = (0..self.values.end_of_panes(slide)).map(|number| slide.pane(number));
            let has = |id| panes.find(window, self.values.hash(id), &self.values.key(id).1);
            keys = keys + panes.key_count(window) - ids.filter_map(has).count();
        }
        Some((EventTime(start.0 + self.length), keys))
    }

    /// Bytes of memory.
    pub(crate) fn allocated(&self) -> usize {
        self.values.allocated()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::dataplane::flow::operators::window::{Spans, Windows};
    use crate::dataplane::flow::state::saved::NoMeta;
    use crate::time::{Duration, hours, minutes, seconds};

    const fn second(second: i64) -> EventTime {
        EventTime::from_seconds(second)
    }

    fn of(size: Duration, slide: Duration) -> (Spans, Option<PendingSlides<u64, u64>>) {
        let spans = Spans::from(Windows { size, slide, lateness: Duration::ZERO });
        let (size, slide) = spans.shape();
        (spans, PendingSlides::of(size, slide, 0..1, 1))
    }

    #[test]
    fn records_of_one_slide_are_in_the_same_windows() {
        let known = |size, slide| of(size, slide).1.map(|slides| (slides.windows, slides.room));
        assert_eq!(known(seconds(10), seconds(2)), Some((5, 26_214)));
        assert_eq!(known(hours(1), minutes(1)), Some((60, 2_184)));
        assert_eq!(known(hours(4), seconds(1)), Some((14_400, 9)));
        assert_eq!(known(hours(24), seconds(1)), None, "there are too many");
        assert_eq!(known(seconds(10), seconds(3)), None, "some have a window more");
        assert_eq!(known(seconds(10), seconds(10)), None, "each record is in only one");
        assert_eq!(known(seconds(2), seconds(10)), None);
        assert_eq!(known(seconds(2), Duration::ZERO), None);
        assert_eq!(known(Duration::from_micros(1 << 63), Duration::from_micros(1 << 62)), None);
    }

    #[test]
    fn each_window_gets_the_value_of_a_slide_once() {
        let (spans, slides) = of(seconds(10), seconds(5));
        let mut slides = slides.expect("they overlap");
        let mut store = PerWindow::<u64, u64, ()>::new((0..1, 1), NoMeta);
        let room = slides.room;
        for (at, key) in [(1, 7), (4, 7), (5, 7), (6, 8)] {
            let slide = slides.slide_at(second(at), || spans.holding(second(at)).latest());
            let slide = slide.expect("it is far from the ends");
            if let Some(count) = slides.value(slide, u64::hash(&key, 0), &key, || 1) {
                *count += 1;
            }
        }
        let mut pass = |at| {
            slides.pass_to_windows(at, &mut store, |count, more| *count += more);
            let panes = store.restored_entries().into_iter();
            let counts = panes.map(|pane| (store.key(pane).0.as_seconds(), *store.value(pane)));
            (counts.collect::<Vec<_>>(), slides.earliest_window(&store))
        };
        assert_eq!(pass(EventTime(second(5).0 - 1)), ([].into(), Some((second(5), 1))));
        assert_eq!(pass(second(5)), ([(-5, 2), (0, 2)].into(), Some((second(10), 2))));
        let all = [(-5, 2), (0, 3), (0, 1), (5, 1), (5, 1)];
        assert_eq!(pass(EventTime::MAX), (all.into(), None));
        assert_eq!(pass(EventTime::MAX), (all.into(), None));
        assert_eq!(slides.room, room);
        assert_eq!(
            [EventTime::MIN, EventTime::MAX]
                .map(|at| slides.slide_at(at, || spans.holding(at).latest())),
            [None; 2]
        );
    }
}
