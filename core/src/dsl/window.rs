//! The windows that a job can use.

use alloc::vec::Vec;

use crate::api::key::Key;
use crate::api::record::{Owned, Record};
use crate::api::state::State;
use crate::api::window::{Calendar, Window};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::mergeable::{DistinctCount, ListAggregator, Top};
use crate::dataplane::flow::operators::aggregate::{Count, Fold, Reduce};
use crate::dataplane::flow::operators::window::{Spans, Windows};
use crate::dsl::chain::{Flow, Windowed};
use crate::dsl::keyed::KeyedStream;
use crate::dsl::stream::Stream;
use crate::time::{Duration, hours};

/// A kind of windows, for [`KeyedStream::window`].
///
/// * [`Tumbling`]: windows of one length that follow each other.
/// * [`Sliding`]: windows of one length that overlap.
/// * [`TimeWindows`]: either of them with an offset, or the windows of a [`Calendar`].
/// * [`Days`](crate::dsl::Days), [`Weeks`](crate::dsl::Weeks) and [`Months`](crate::dsl::Months):
///   those of a time zone.
/// * [`Session`](crate::dsl::Session): a window ends when a key has had no record for a time.
/// * [`Records`](crate::dsl::Records): a window ends with a number of records.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not describe windows",
    label = "not windows",
    note = "take `Tumbling::of(minutes(1))`, `Sliding`, `Session` or `Records`, `Days::in_zone` of \
            a time zone, or `TimeWindows::of` a calendar"
)]
pub trait WindowKind {
    /// The stream that is grouped into such windows.
    type Grouped<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>>;

    /// Groups a stream.
    fn group<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>>(
        self,
        keyed: KeyedStream<K, T, C, KF>,
    ) -> Self::Grouped<K, T, C, KF>;
}

impl<W: Into<Windows>> WindowKind for W {
    type Grouped<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> =
        WindowedStream<K, T, C, KF>;

    fn group<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>>(
        self,
        keyed: KeyedStream<K, T, C, KF>,
    ) -> WindowedStream<K, T, C, KF> {
        WindowedStream { keyed, spans: self.into().into() }
    }
}

impl WindowKind for TimeWindows {
    type Grouped<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> =
        WindowedStream<K, T, C, KF>;

    fn group<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>>(
        self,
        keyed: KeyedStream<K, T, C, KF>,
    ) -> WindowedStream<K, T, C, KF> {
        WindowedStream { keyed, spans: self.0 }
    }
}

/// Windows that begin at other times than the multiples of their length: with an offset, or as a
/// [`Calendar`] says.
#[derive(Clone, Debug)]
pub struct TimeWindows(pub(crate) Spans);

impl TimeWindows {
    /// The windows of a calendar.
    #[must_use]
    pub fn of(calendar: impl Calendar) -> Self {
        let calendar = alloc::sync::Arc::new(calendar);
        Self(Spans::Calendar { calendar, lateness: Duration::ZERO })
    }

    /// How long after its end a window still accepts records. For each of them, the window emits
    /// its new value.
    #[must_use]
    pub const fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.0.set_lateness(lateness);
        self
    }

    /// As [`Sliding::with_gaps`], for windows with an offset.
    #[must_use]
    pub const fn with_gaps(mut self) -> Self {
        if let Spans::Even { allows_gaps, .. } = &mut self.0 {
            *allows_gaps = true;
        }
        self
    }

    fn moved(windows: Windows, offset: Duration) -> Self {
        let slide = windows.slide.as_nanos().max(1);
        let nanos = u64::try_from(offset.as_nanos() % slide).unwrap_or(0);
        Self(Spans::Even { windows, offset: Duration::from_nanos(nanos), allows_gaps: false })
    }
}

/// Windows that follow each other without overlap.
#[derive(Clone, Copy, Debug)]
pub struct Tumbling(Windows);

impl Tumbling {
    /// Windows of this length. Each begins at a multiple of it since 1970-01-01 00:00 UTC. So
    /// windows of seven days begin on a Thursday: for weeks, use [`Self::weeks`]. Months have no
    /// fixed length: for these, use [`Months`](crate::dsl::Months).
    #[must_use]
    pub const fn of(size: Duration) -> Self {
        Self(Windows { size, slide: size, lateness: Duration::ZERO })
    }

    /// Weeks that begin on Monday at 00:00 UTC.
    #[must_use]
    pub fn weeks() -> TimeWindows {
        // 1970 began on a Thursday.
        Self::of(hours(7 * 24)).offset(hours(4 * 24))
    }

    /// Lets the windows begin later by this time: `Tumbling::of(hours(24)).offset(hours(6))` are
    /// days that begin at 06:00 UTC.
    ///
    /// Hours are the same in most time zones. Where they begin at half past, as in India, write
    /// `Tumbling::of(hours(1)).offset(minutes(30))`.
    #[must_use]
    pub fn offset(self, offset: Duration) -> TimeWindows {
        TimeWindows::moved(self.0, offset)
    }

    /// How long after its end a window still accepts records. For each of them, the window emits
    /// its new value.
    #[must_use]
    pub const fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.0.lateness = lateness;
        self
    }
}

/// Windows that overlap.
#[derive(Clone, Copy, Debug)]
pub struct Sliding(Windows);

impl Sliding {
    /// Windows of length `size`. One begins at each multiple of `slide` since 1970-01-01 00:00 UTC.
    /// `Sliding::of(minutes(5), seconds(10))` are the last five minutes, every ten seconds.
    ///
    /// A `slide` that is longer than `size` needs [`Self::with_gaps`], because the two times are
    /// easily swapped.
    #[must_use]
    pub const fn of(size: Duration, slide: Duration) -> Self {
        Self(Windows { size, slide, lateness: Duration::ZERO })
    }

    /// Allows a `slide` that is longer than `size`, which leaves gaps between the windows. A record
    /// in a gap does not count, and is not late.
    #[must_use]
    pub fn with_gaps(self) -> TimeWindows {
        TimeWindows::from(self).with_gaps()
    }

    /// Lets the windows begin later by this time.
    #[must_use]
    pub fn offset(self, offset: Duration) -> TimeWindows {
        TimeWindows::moved(self.0, offset)
    }

    /// How long after its end a window still accepts records. For each of them, the window emits
    /// its new value.
    #[must_use]
    pub const fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.0.lateness = lateness;
        self
    }
}

impl From<Tumbling> for Windows {
    fn from(windows: Tumbling) -> Self {
        windows.0
    }
}

impl From<Sliding> for Windows {
    fn from(windows: Sliding) -> Self {
        windows.0
    }
}

impl From<Windows> for TimeWindows {
    fn from(windows: Windows) -> Self {
        Self(windows.into())
    }
}

impl From<Tumbling> for TimeWindows {
    fn from(windows: Tumbling) -> Self {
        windows.0.into()
    }
}

impl From<Sliding> for TimeWindows {
    fn from(windows: Sliding) -> Self {
        windows.0.into()
    }
}

/// A keyed stream, grouped into windows.
///
/// The event time of a result is one microsecond before `window.end`, so the results can go into
/// another window. A `Window` can be a key, too: `.key_by(|(_, window, _)| *window)` brings the
/// results of one window together.
///
/// **Cost.** `count`, `fold` and `reduce` update the value with each record, and do not keep the
/// records. `gather` keeps them, and `distinct_count` keeps the different values. A sliding window
/// has `size / slide` values for each key. `count` updates only one value for most records, if
/// `size` is a multiple of `slide` and there are no early results. All other operators update
/// `size / slide` values for each record. If these are many, combine the records in tumbling
/// windows of the length `slide` first, and their results in the sliding ones.
///
/// Each open window has a hash table of its own, so a task pauses while one with millions of keys
/// grows.
///
/// A record of sliding windows is late only if all its windows are over. Otherwise it counts in
/// those that are open.
pub struct WindowedStream<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> {
    pub(crate) keyed: KeyedStream<K, T, C, KF>,
    pub(crate) spans: Spans,
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> WindowedStream<K, T, C, KF> {
    /// Counts the records of each key and window. Emits each count when the window is over.
    pub fn count(self, name: &str) -> Stream<(K, Window, u64), Windowed<T, K, KF, Count>> {
        self.keyed.windowed(name, self.spans, Count)
    }

    /// Folds the records of each key and window into a value that begins as `initial`. Emits each
    /// value when the window is over.
    pub fn fold<A, F>(
        self,
        name: &str,
        initial: A,
        f: F,
    ) -> Stream<(K, Window, A), Windowed<T, K, KF, Fold<A, F>>>
    where
        A: State + Owned + Sync,
        F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    {
        self.keyed.windowed(name, self.spans, Fold { initial, f })
    }

    /// Keeps the records of each key and window, in the order in which they came. Emits them when
    /// the window is over.
    pub fn gather(
        self,
        name: &str,
    ) -> Stream<(K, Window, Vec<T>), Windowed<T, K, KF, ListAggregator>>
    where
        T: Owned,
    {
        self.keyed.windowed(name, self.spans, ListAggregator)
    }

    /// Counts the different values that `of` gives for the records of each key and window. Emits
    /// each count when the window is over. Each value is kept until then.
    pub fn distinct_count<V, F>(
        self,
        name: &str,
        of: F,
    ) -> Stream<(K, Window, u64), Windowed<T, K, KF, DistinctCount<F>>>
    where
        V: Owned + Ord,
        F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    {
        self.keyed.windowed(name, self.spans, DistinctCount { of })
    }

    /// Keeps the `most` records of each key and window with the highest ranks. Emits them when the
    /// window is over, the highest one first.
    ///
    /// A tie never makes the list longer, as with `ROW_NUMBER()` in SQL. The encoded bytes of the
    /// records break it, so each run has the same result. To break it yourself, return a tuple such
    /// as `(count, Reverse(name))`.
    ///
    /// The rank `R` of `.top` is a type with an order, such as an integer or a tuple. For a float,
    /// return `(it * 100.0) as i64`. To get the lowest records, return `std::cmp::Reverse(it)`.
    pub fn top<R, F>(
        self,
        name: &str,
        most: usize,
        rank: F,
    ) -> Stream<(K, Window, Vec<T>), Windowed<T, K, KF, Top<F>>>
    where
        T: Owned,
        R: Ord,
        F: Fn(&T) -> R + Clone + Send + Sync + 'static,
    {
        self.keyed.windowed(name, self.spans, Top { most, rank })
    }

    /// Combines the records of each key and window into one: `f` gets the result so far and the
    /// next record. Emits each result when the window is over.
    pub fn reduce<F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<(K, Window, T), Windowed<T, K, KF, Reduce<F>>>
    where
        T: Owned,
        F: Fn(T, T) -> T + Clone + Send + Sync + 'static,
    {
        self.keyed.windowed(name, self.spans, Reduce { f })
    }
}

/// No type has this trait. It gives the compiler a message for `.window` without a key.
#[diagnostic::on_unimplemented(
    message = "a window needs a key: call `.key_by(..)` before `.window(..)`",
    label = "this stream has no key",
    note = "for one window over all records, as with `windowAll` in Flink, write `.key_by(|_| ())`"
)]
pub trait WindowWithoutKey {
    /// It stays unknown, which keeps the calls behind the window from causing further errors.
    type Grouped;
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    // With `&mut self`, the compiler prefers a method `window` that a job has added with a trait.
    #[doc(hidden)]
    pub fn window<W: WindowWithoutKey>(&mut self, _: W) -> W::Grouped {
        unreachable!("no type has this trait")
    }
}
