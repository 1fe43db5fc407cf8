//! Windows whose bounds follow from the records: sessions and count windows.

use alloc::vec::Vec;

use crate::api::key::Key;
use crate::api::record::{Owned, Record};
use crate::api::state::State;
use crate::api::window::Window;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::mergeable::{
    DistinctCount, FoldMerge, ListAggregator, Top,
};
use crate::dataplane::flow::operators::aggregate::{Count, Fold, Reduce};
use crate::dataplane::flow::operators::window::gaps::Bounds;
use crate::dsl::chain::{Flow, Sessions};
use crate::dsl::keyed::KeyedStream;
use crate::dsl::stream::Stream;
use crate::dsl::window::WindowKind;
use crate::time::Duration;

/// Sessions: records of a key that are less than a gap apart belong together.
///
/// A session goes from its first record to a gap after its last one. It is over when the clock has
/// reached that time.
///
/// Records that are exactly a gap apart belong to two sessions. A record is late if the watermark
/// has reached the end of the session that it would begin, or if it is less than `gap` away from a
/// session that is over. So the sessions of a key never overlap.
///
/// **State.** A value for each open session. When a session is over, its bounds stay for another
/// `gap`.
///
/// **Cost.** The work for a record hardly depends on the other sessions of its key, in any order of
/// arrival. If `fold` collects records, its second function can get a short session first and a
/// long one second: add the shorter to the longer.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    gap: Duration,
    lateness: Duration,
}

impl Session {
    /// Sessions that end when a key has had no record for this time.
    #[must_use]
    pub const fn gap(gap: Duration) -> Self {
        Self { gap, lateness: Duration::ZERO }
    }

    /// How long after its end a session still accepts records. For each of them, the session emits
    /// its new value, with its new bounds.
    ///
    /// If its new end is still to come, it emits the value then.
    #[must_use]
    pub const fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.lateness = lateness;
        self
    }
}

/// Count windows: each has a number of records of a key, whatever their times are.
///
/// The `Window` of a result goes from the time of its earliest record to that of its latest one.
/// The stream needs no event time. Which records are in a window depends on the order in which they
/// arrive.
///
/// A window stays open while the watermark passes its records. So an early result, or one at the
/// end of the input, has the event time of the last watermark if that is later than its records. It
/// is then not late for the next operator.
#[derive(Clone, Copy, Debug)]
pub struct Records(u64);

impl Records {
    /// Windows that end with this number of records. What is left at the end of the input is a
    /// window, too.
    #[must_use]
    pub const fn of(number: u64) -> Self {
        Self(number)
    }
}

/// A keyed stream, grouped into windows whose bounds follow from the records. `B` says how:
/// [`Session`] or [`Records`].
pub struct SessionStream<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>, B> {
    keyed: KeyedStream<K, T, C, KF>,
    kind: B,
}

macro_rules! kind {
    ($kind:ident, $self:ident => $bounds:expr) => {
        impl From<$kind> for Bounds {
            fn from($self: $kind) -> Self {
                $bounds
            }
        }

        impl WindowKind for $kind {
            type Grouped<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> =
                SessionStream<K, T, C, KF, Self>;

            fn group<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>>(
                self,
                keyed: KeyedStream<K, T, C, KF>,
            ) -> SessionStream<K, T, C, KF, Self> {
                SessionStream { keyed, kind: self }
            }
        }
    };
}
kind!(Session, it => Self::Gap { gap: it.gap, lateness: it.lateness });
kind!(Records, it => Self::Records(it.0));

impl<K, T, C, KF, B> SessionStream<K, T, C, KF, B>
where
    K: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, K>,
    B: Into<Bounds>,
{
    /// Counts the records of each window. Emits each count when the window is over.
    pub fn count(self, name: &str) -> Stream<(K, Window, u64), Sessions<T, K, KF, Count>> {
        self.keyed.sessions(name, self.kind.into(), Count)
    }

    /// Keeps the records of each window, in the order in which they came. Emits them when the
    /// window is over.
    pub fn gather(
        self,
        name: &str,
    ) -> Stream<(K, Window, Vec<T>), Sessions<T, K, KF, ListAggregator>>
    where
        T: Owned,
    {
        self.keyed.sessions(name, self.kind.into(), ListAggregator)
    }

    /// Counts the different values that `of` gives for the records of each key and window. Emits
    /// each count when the window is over. Each value is kept until then.
    pub fn distinct_count<V, F>(
        self,
        name: &str,
        of: F,
    ) -> Stream<(K, Window, u64), Sessions<T, K, KF, DistinctCount<F>>>
    where
        V: Owned + Ord,
        F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    {
        self.keyed.sessions(name, self.kind.into(), DistinctCount { of })
    }

    /// Keeps the `most` records of each key and window with the highest ranks. Emits them when the
    /// window is over, the highest one first; records of one rank are in the order of their bytes.
    pub fn top<R, F>(
        self,
        name: &str,
        most: usize,
        rank: F,
    ) -> Stream<(K, Window, Vec<T>), Sessions<T, K, KF, Top<F>>>
    where
        T: Owned,
        R: Ord,
        F: Fn(&T) -> R + Clone + Send + Sync + 'static,
    {
        self.keyed.sessions(name, self.kind.into(), Top { most, rank })
    }

    /// Combines the records of each window into one: `f` gets the result so far and the next
    /// record, or two results that have become one. Emits each result when the window is over.
    pub fn reduce<F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<(K, Window, T), Sessions<T, K, KF, Reduce<F>>>
    where
        T: Owned,
        F: Fn(T, T) -> T + Clone + Send + Sync + 'static,
    {
        self.keyed.sessions(name, self.kind.into(), Reduce { f })
    }
}

impl<K, T, C, KF> SessionStream<K, T, C, KF, Session>
where
    K: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, K>,
{
    /// Folds the records of each session into a value that begins as `initial`. Emits each value
    /// when the session is over.
    ///
    /// A record that comes between two sessions makes them one: `merge` then adds the value of the
    /// later one to that of the earlier one.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source, Window};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::{App, Session};
    /// # use gear_core::time::{minutes, seconds};
    /// # fn job<S, D>(app: &mut App, payments: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, u64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, Window, u64)>>,
    /// # {
    /// app.source("payments", payments)
    ///     .watermarks(Watermarks::bounded(seconds(5)))
    ///     .key_by(|(card, _)| *card)
    ///     .window(Session::gap(minutes(30)))
    ///     .fold("spent", 0, |sum, (_, cents)| *sum += cents, |sum, later| *sum += later)
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn fold<A, F, M>(
        self,
        name: &str,
        initial: A,
        f: F,
        merge: M,
    ) -> Stream<(K, Window, A), Sessions<T, K, KF, FoldMerge<A, F, M>>>
    where
        A: State + Owned + Sync,
        F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
        M: Fn(&mut A, A) + Clone + Send + Sync + 'static,
    {
        let aggregator = FoldMerge { fold: Fold { initial, f }, merge };
        self.keyed.sessions(name, self.kind.into(), aggregator)
    }
}

/// Two count windows never become one.
type NeverMerge<A> = fn(&mut A, A);

impl<K, T, C, KF> SessionStream<K, T, C, KF, Records>
where
    K: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, K>,
{
    /// Folds the records of each window into a value that begins as `initial`. Emits each value
    /// with the last record of the window.
    pub fn fold<A, F>(
        self,
        name: &str,
        initial: A,
        f: F,
    ) -> Stream<(K, Window, A), Sessions<T, K, KF, FoldMerge<A, F, NeverMerge<A>>>>
    where
        A: State + Owned + Sync,
        F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    {
        let merge: NeverMerge<A> = |_, _| {};
        let aggregator = FoldMerge { fold: Fold { initial, f }, merge };
        self.keyed.sessions(name, self.kind.into(), aggregator)
    }
}
