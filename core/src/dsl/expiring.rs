//! Keyed aggregates whose keys are forgotten when nothing has come for them for a time.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::Process;
use crate::api::record::{Owned, Record};
use crate::api::state::State;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::distinct_count::DistinctCounter;
use crate::dataplane::flow::operators::aggregate::expiry::{ExpiryClock, ValueExpiry};
use crate::dataplane::flow::operators::aggregate::scan::{RunningTop, Scan};
use crate::dataplane::flow::operators::aggregate::ttl::{
    Expiring, ExpiringDistinct, ExpiringUpdates,
};
use crate::dataplane::flow::operators::aggregate::{Aggregator, Count, Fold, Reduce};
use crate::dsl::chain::{Flow, Processed, WithLate};
use crate::dsl::keyed::KeyedStream;
use crate::dsl::model::ModelOp;
use crate::dsl::stream::Stream;
use crate::time::Duration;

/// A keyed stream whose state has a time to live.
///
/// Time is event time if the stream has watermarks, otherwise the wall clock. Records of a key that
/// are less than the time to live apart belong to one value, in whatever order they arrive. A value
/// is emitted when the stream's time has reached its expiry, or at the end of the input.
///
/// The first record of a key begins a value at once. A record that does not continue that value
/// waits until it is known whether it begins another one. A record for a value that has expired is
/// late: it is counted, and `.late()` has it.
///
/// By the machine's clock, nothing expires while a job reads the records of a month in a minute,
/// and `distinct` passes each key once. So a job is refused that has `.event_time(..)` before it,
/// and no watermarks.
///
/// # Records out of order
/// Take a time to live of 10 s, and a key with a record at 20. This happens to a record at:
///
/// - 12 or 28: It is added at once.
/// - 36: It waits. A record at 28 would connect both to one value. Otherwise it begins the next
///   value, when the watermark has reached 30 and the first has expired.
/// - 5: It waits for a record that connects it, such as 12, or until its own value expires at 15.
///   `distinct`, `scan`, `top` and `.updates()` hold their watermark back meanwhile, so their
///   results are not late. If the watermark has passed 5 already, the record is late.
/// - 25, after the value has expired: It is late. It changes nothing, is counted, and goes to
///   `.late()`.
///
/// Records that wait take memory: `count` without `.updates()` keeps only numbers, `distinct` one
/// record for each `span`, and the others all of them. A first record also waits if it is ahead of
/// the machine's clock and its stream is not. Within a value, records are not sorted: use
/// `.in_order(..)` for that.
///
/// After its value has expired at 30, the key stays until 40, to recognize late records. Then Gear
/// cannot tell it from a new key. So if a record at 25 arrives when the watermark is at 45, it
/// begins a new value, and the job warns. With [`Self::strict`], or if all input ends, it is late
/// instead.
pub struct ExpiringStream<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> {
    pub(crate) keyed: KeyedStream<K, T, C, KF>,
    pub(crate) after: Duration,
    pub(crate) is_strict: bool,
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> ExpiringStream<K, T, C, KF> {
    /// Treats a record as late if it is the time to live or more behind the watermark, and its key
    /// has no value. Without this, it begins one, although its key may have been forgotten: so
    /// `distinct` loses no new key, but can pass a very late duplicate.
    #[must_use]
    pub const fn strict(mut self) -> Self {
        self.is_strict = true;
        self
    }

    /// Runs a process that forgets keys. `process` gets when they expire.
    fn forgetting<R>(
        self,
        name: &str,
        process: impl FnOnce(ValueExpiry) -> R,
    ) -> Stream<R::Out, WithLate<R, KF>>
    where
        R: Process<Key = K, In = T, Side = T>,
    {
        let Self { keyed, after, is_strict } = self;
        keyed.stream.builder.borrow_mut().check_time_to_live(name, after);
        keyed.stream.builder.borrow_mut().check_expiry(name, &keyed.stream.draft);
        let clock =
            if keyed.stream.draft.timed { ExpiryClock::Watermark } else { ExpiryClock::Wall };
        // Input that ends gives the results of a batch run, or fails.
        let builder = keyed.stream.builder.borrow();
        let ends = builder.sources_before(keyed.stream.draft.node.0).all(|it| it.is_bounded);
        drop(builder);
        let is_strict = is_strict || ends;
        let process = process(ValueExpiry { time_to_live: after, clock, is_strict });
        let mut stream = keyed.with_late(name, process, ModelOp::Opaque);
        // The author does not set its timers, and knows from the check if they wait.
        stream.flow.processed.timers_wait = None;
        stream
    }

    fn aggregate<A>(
        self,
        name: &str,
        aggregator: A,
    ) -> Stream<(K, A::Value), WithLate<Expiring<K, T, A>, KF>>
    where
        A: Aggregator<T>,
        A::Value: Owned,
    {
        self.keyed.check_results(name);
        self.forgetting(name, |expiry| Expiring::new(aggregator, expiry))
    }

    /// Counts the records of each key.
    pub fn count(self, name: &str) -> Stream<(K, u64), WithLate<Expiring<K, T, Count>, KF>> {
        self.keyed.check_results(name);
        let add: fn(&mut u64, u64) = |count, more| *count += more;
        self.forgetting(name, |expiry| Expiring::<K, T, Count>::new(Count, expiry).combining(add))
    }

    /// Folds the records of each key into a value that begins as `initial`. The value is decoded
    /// and encoded for each record, so a large one is slow.
    pub fn fold<A, F>(
        self,
        name: &str,
        initial: A,
        f: F,
    ) -> Stream<(K, A), WithLate<Expiring<K, T, Fold<A, F>>, KF>>
    where
        A: State + Owned + Sync,
        F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    {
        self.aggregate(name, Fold { initial, f })
    }

    /// Combines the records of each key into one: `f` gets the result so far and the next record.
    pub fn reduce<F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<(K, T), WithLate<Expiring<K, T, Reduce<F>>, KF>>
    where
        T: Owned,
        F: Fn(T, T) -> T + Clone + Send + Sync + 'static,
    {
        self.aggregate(name, Reduce { f })
    }

    /// As [`KeyedStream::scan`], with a state that is forgotten when the key has expired.
    pub fn scan<S, U, I, F>(
        self,
        name: &str,
        initial: S,
        f: F,
    ) -> Stream<U, WithLate<Scan<K, T, S, U, F>, KF>>
    where
        S: Owned + Sync,
        U: Owned,
        I: IntoIterator<Item = U>,
        F: Fn(&mut S, T::View<'_>) -> I + Clone + Send + Sync + 'static,
    {
        self.forgetting(name, |expiry| Scan::expiring(initial, f, expiry))
    }

    /// As [`KeyedStream::top`], with ranks that are forgotten when the key has expired.
    pub fn top<R, F>(
        self,
        name: &str,
        most: usize,
        rank: F,
    ) -> Stream<T, WithLate<RunningTop<K, T, R, F>, KF>>
    where
        R: Owned + Ord,
        F: Fn(&T::View<'_>) -> R + Clone + Send + Sync + 'static,
    {
        self.keyed.check_results(name);
        self.forgetting(name, |expiry| RunningTop::expiring(most, rank, expiry))
    }

    /// Counts the different values that `of` gives for the records of each key. Emits the count
    /// when the key expires, or after each new value with [`Stream::updates`]. When the key has
    /// expired, its values are forgotten.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::minutes;
    /// # fn job<S, D>(app: &mut App, clicks: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, String)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, u64)>>,
    /// # {
    /// // How many different pages each user has seen in a visit.
    /// app.source("clicks", clicks)
    ///     .key_by(|(user, _)| *user)
    ///     .time_to_live(minutes(30))
    ///     .distinct_count("pages", |(_, page)| page.clone())
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn distinct_count<V, F>(
        self,
        name: &str,
        of: F,
    ) -> Stream<(K, u64), WithLate<DistinctCounter<K, T, V, F, KF>, KF>>
    where
        V: Owned,
        F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    {
        let key = self.keyed.key.clone();
        self.forgetting(name, |expiry| DistinctCounter::new(of, key, expiry))
    }

    /// Passes on the first record of each key, and the first one after the key has expired.
    pub fn distinct(self, name: &str) -> Stream<T, WithLate<ExpiringDistinct<K, T>, KF>> {
        self.forgetting(name, ExpiringDistinct::new)
    }
}

impl<T, K, KF, A> Stream<(K, A::Value), WithLate<Expiring<K, T, A>, KF>>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    /// Emits the value after each record, instead of once when it expires.
    /// Each result has the event time of its record.
    pub fn updates(self) -> Stream<(K, A::Value), WithLate<ExpiringUpdates<K, T, A, KF>, KF>> {
        let Self { builder, flow, draft } = self;
        builder.borrow_mut().note_updates(draft.node);
        let Processed { name, process, key, timers_wait, .. } = flow.processed;
        let process = ExpiringUpdates::new(process, key.clone());
        let processed =
            Processed { name, process, key, timers_wait, is_of_job: false, types: PhantomData };
        Stream { builder, flow: WithLate { processed, types: PhantomData }, draft }
    }
}

impl<T, K, V, F, KF> Stream<(K, u64), WithLate<DistinctCounter<K, T, V, F, KF>, KF>>
where
    T: Record,
    K: Key,
    V: Owned,
    F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    KF: KeyFn<T, K>,
{
    /// Emits the count after each new value, instead of once when the key expires.
    #[must_use]
    pub fn updates(mut self) -> Self {
        self.builder.borrow_mut().note_updates(self.draft.node);
        self.flow.processed.process.updates = true;
        self
    }
}
