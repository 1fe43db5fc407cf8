//! Which value of its key a record belongs to, and when that value expires.
//!
//! Records of a key that are less than the time to live apart belong to one value, in whatever
//! order they come. Two values of a `fold` cannot be made one, and what a `scan` has emitted cannot
//! be taken back. So a key has one *present* value. Its first record begins that, and each record
//! that continues it, forwards or backwards, is added at once.
//!
//! Any other record waits, until further ones connect it with the present value, or until the
//! watermark shows that none can:
//!
//! - A later value begins when the present one has expired, and the watermark is less than the time
//!   to live before it. So none of its results is late.
//! - An earlier value is known only when it expires. If the operator has results for single
//!   records, a *watermark hold* keeps them from being late.

mod older;
mod waiting;

use alloc::vec::Vec;

use self::older::OlderValues;
pub(crate) use self::waiting::BucketContent;
use self::waiting::{KeyBuckets, TimeBucket};
use crate::api::process::{KeyLifetime, ProcessContext, States, Timer, ValueState};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::state::lsm::lazy_expiry::round_watermark;
use crate::time::{Duration, EventTime, WallTime, hours, micros, minutes};

/// A record that is further ahead of the machine's clock probably has a wrong time.
const CLOCK_SKEW_MAX: Duration = minutes(1);
/// The same until the first watermark shows whether the whole stream is ahead of that clock.
const FIRST_CLOCK_SKEW_MAX: Duration = hours(10 * 365 * 24);

/// The time by which values expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiryClock {
    /// Event time.
    Watermark,
    /// The wall clock, in a stream without event time.
    Wall,
}

/// The times of the first and of the last of some records, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RecordTimes {
    first: i64,
    last: i64,
}

impl RecordTimes {
    const fn at(now: i64) -> Self {
        Self { first: now, last: now }
    }

    fn join(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), last: self.last.max(other.last) }
    }
}

/// When values expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueExpiry {
    pub(crate) time_to_live: Duration,
    pub(crate) clock: ExpiryClock,
    /// True if a record that is a time to live behind the watermark never begins a value.
    pub(crate) is_strict: bool,
}

impl ValueExpiry {
    /// The time of the record at hand.
    pub(crate) fn now<O: Record, S: Record>(self, cx: &ProcessContext<'_, O, S>) -> i64 {
        if self.clock == ExpiryClock::Wall { cx.wall.0 } else { cx.at.0 }
    }

    /// The time to live in microseconds. A record at the watermark is not late, so a value outlives
    /// that.
    fn span(self) -> i64 {
        micros(self.time_to_live).max(i64::from(self.clock == ExpiryClock::Watermark))
    }

    /// True if a record of the time `now` belongs to a value with these times.
    fn covers(self, times: RecordTimes, now: i64) -> bool {
        let nearest = now.clamp(times.first, times.last);
        now == nearest || now.abs_diff(nearest) < self.span().unsigned_abs()
    }

    /// True if records with these times belong to one value.
    fn connects(self, one: RecordTimes, other: RecordTimes) -> bool {
        self.covers(one, one.first.clamp(other.first, other.last))
    }

    /// The watermark from which on no punctual record can begin a value before the time `now`.
    fn opens_at(self, now: i64) -> i64 {
        now.saturating_sub(self.span() - 1)
    }

    /// A time to live after this time.
    fn after(self, at: i64) -> i64 {
        at.saturating_add(self.span())
    }

    /// A key has one timer for each time, whatever it was set for. So timers of event time are not
    /// cleared: one that is out of date finds nothing to do.
    fn set_timer<O: Record, S: Record>(self, at: i64, cx: &mut ProcessContext<'_, O, S>) {
        cx.states.get_mut().set_timer(self.timer(at));
    }

    fn timer(self, at: i64) -> Timer {
        if self.clock == ExpiryClock::Wall {
            Timer::Wall(WallTime(at))
        } else {
            Timer::Event(EventTime(at))
        }
    }
}

/// True if the record at hand is far ahead of the machine's clock, and its stream is not. If it
/// began a value, all other records of its key would wait, and hold the watermark.
fn is_from_the_future<O: Record, T: Record>(cx: &ProcessContext<'_, O, T>) -> bool {
    let skew = if cx.watermark == EventTime::MIN { FIRST_CLOCK_SKEW_MAX } else { CLOCK_SKEW_MAX };
    let present = EventTime(cx.wall.0) + skew;
    cx.watermark <= present && present < cx.at
}

/// Where a record belongs.
enum ExpiryTarget {
    /// To the value of its key.
    Present,
    /// It begins that value.
    First,
    /// To the older value whose last record has this time.
    Older(i64),
    /// That is not known yet.
    Waiting,
    /// To a value that has expired, or that can no longer begin.
    Late,
}

/// The values of a key, and when each of them expires. The second output of its operator has the
/// late records.
///
/// The names and the order of the states are stored with every checkpoint.
#[derive(Clone, Copy)]
pub(crate) struct ExpiringValues<V> {
    pub(crate) expiry: ValueExpiry,
    /// What is kept of the records that wait.
    pub(crate) keeps: BucketContent,
    /// Adds up two values, if their records may have been kept as [`BucketContent::Value`].
    pub(crate) combine: Option<fn(&mut V, V)>,
    /// True if the operator has results with the times of single records.
    pub(crate) emits_updates: bool,
    /// The latest time of a record of the present value.
    last: ValueState<i64>,
    /// The earliest one, if it is another.
    first: ValueState<i64>,
    /// The present value; none if values are only about time.
    value: Option<ValueState<V>>,
    older: OlderValues<V>,
    /// When the value before has expired: a tombstone, by which its records are late.
    expired: ValueState<i64>,
    waiting: KeyBuckets<V>,
    /// The times of the waiting records that the watermark is passing before the present value.
    earlier: ValueState<(i64, i64)>,
}

impl<V: Owned> ExpiringValues<V> {
    pub(crate) fn new(expiry: ValueExpiry, keeps: BucketContent) -> Self {
        Self {
            expiry,
            keeps,
            combine: None,
            emits_updates: true,
            last: ValueState::default(),
            first: ValueState::default(),
            value: None,
            older: OlderValues::new(expiry),
            expired: ValueState::default(),
            waiting: KeyBuckets::new(expiry),
            earlier: ValueState::default(),
        }
    }

    /// Declares the states. `T` is the type of the records. `own` declares those that the operator
    /// has had since before records waited: snapshots have them at this place.
    pub(crate) fn open<T: Record>(&mut self, states: &mut States, own: impl FnOnce(&mut States)) {
        let has_values = self.keeps != BucketContent::First;
        self.last = states.value("last");
        self.value = has_values.then(|| states.value("value"));
        self.first = states.value("first");
        self.older.open(has_values, states);
        own(states);
        if self.expiry.clock == ExpiryClock::Watermark {
            self.expired = states.value("expired");
            self.waiting.open::<T>(states);
            self.earlier = states.value("earlier");
        }
        let (span, is_wall) = (self.expiry.span(), self.expiry.clock == ExpiryClock::Wall);
        states.lifetime =
            self.is_quiet().then_some(KeyLifetime { last: self.last.id, span, is_wall });
    }

    /// True if to expire is only to forget. Another version of the job may emit values that this
    /// one does not, so there must be none.
    fn is_quiet(&self) -> bool {
        self.value.is_none()
    }

    /// Sets the timer of an expiry. Records that wait need it to run in time.
    fn expire_at<O: Record, T: Record>(
        &self,
        at: i64,
        has_waiting: bool,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        if self.is_quiet() && !has_waiting {
            cx.states.get_mut().set_quiet_timer(self.expiry.timer(at));
        } else {
            self.expiry.set_timer(at, cx);
        }
    }

    /// Adds a record to its value: `add` gets that, or none if the record begins one. If values are
    /// only about time, it is called only for such a record.
    ///
    /// A record that has to wait comes to the operator again when its value is known.
    pub(crate) fn record<'v, O: Record, T: Record>(
        &self,
        cx: &mut ProcessContext<'_, O, T>,
        record: T::View<'v>,
        add: impl FnOnce(Option<V>, T::View<'v>) -> V,
    ) {
        let now = self.expiry.now(cx);
        let place = match self.expiry.clock {
            ExpiryClock::Watermark if self.keeps == BucketContent::First && cx.again.is_at_hand => {
                ExpiryTarget::First
            }
            ExpiryClock::Watermark => self.place(now, cx),
            ExpiryClock::Wall => self.place_on_arrival(now, cx),
        };
        match (place, self.value) {
            (ExpiryTarget::Present | ExpiryTarget::First, Some(state)) => {
                let value = add(cx.get(state), record);
                cx.set(state, &value);
            }
            (ExpiryTarget::First, None) => _ = add(None, record),
            (ExpiryTarget::Present, None) => {}
            (ExpiryTarget::Older(last), _) => {
                self.older.change(last, cx, |value| add(value, record))
            }
            (ExpiryTarget::Waiting, _) => self.waiting.add(cx, self.keeps, record, add),
            (ExpiryTarget::Late, _) => cx.push_late(&record),
        }
    }

    /// Finds the value of a record by its event time, and notes that time.
    fn place<O: Record, T: Record>(
        &self,
        now: i64,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> ExpiryTarget {
        let (expiry, watermark) = (self.expiry, cx.watermark.0);
        let has_waiting = self.has_waiting(cx);
        let present = self.times(cx);
        if present.is_some_and(|times| (times.first..=times.last).contains(&now)) {
            return ExpiryTarget::Present;
        }
        let is_behind = now < watermark && !cx.again.is_at_hand;
        let is_too_old = is_behind && expiry.after(now) <= watermark;
        // The first value of the key that has not expired.
        let next = if is_behind { self.earlier(cx).or(present) } else { None };
        let is_inside = next.is_some_and(|next| now >= next.first);
        if is_behind && cx.get(self.expired).is_some_and(|at| now < at)
            || is_too_old && !is_inside && (next.is_some() || expiry.is_strict)
        {
            return ExpiryTarget::Late;
        }
        if let Some(times) = present.filter(|times| expiry.covers(*times, now)) {
            self.grow(present, times.join(RecordTimes::at(now)), has_waiting, cx);
            return ExpiryTarget::Present;
        }
        if let Some(last) = self.older.extend(now, cx) {
            return ExpiryTarget::Older(last);
        }
        let has_begun = |next: RecordTimes| expiry.opens_at(next.first) <= watermark;
        if !is_inside && next.is_some_and(|next| has_begun(next) && !expiry.covers(next, now)) {
            return ExpiryTarget::Late;
        }
        if present.is_some()
            || expiry.opens_at(now) > watermark && (has_waiting || is_from_the_future(cx))
        {
            return ExpiryTarget::Waiting;
        }
        if is_too_old {
            cx.forgotten.note_key(cx.at, cx.watermark);
        }
        self.grow(None, RecordTimes::at(now), has_waiting, cx);
        ExpiryTarget::First
    }

    /// The same if no watermark says what can still come. A clock that is set back does not make a
    /// record belong to another value.
    fn place_on_arrival<O: Record, T: Record>(
        &self,
        now: i64,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> ExpiryTarget {
        let present = self.times(cx);
        if let Some(times) = present {
            if now < times.last || self.expiry.covers(times, now) {
                self.grow(present, times.join(RecordTimes::at(now)), false, cx);
                return ExpiryTarget::Present;
            }
            self.put_aside(times, cx);
        }
        self.grow(None, RecordTimes::at(now), false, cx);
        if self.expiry.clock == ExpiryClock::Wall && !self.is_quiet() {
            // No timer of the wall clock comes due after the end of the input.
            cx.set_event_timer(EventTime::MAX);
        }
        ExpiryTarget::First
    }

    /// The times of the present value.
    fn times<O: Record, T: Record>(&self, cx: &ProcessContext<'_, O, T>) -> Option<RecordTimes> {
        let last = cx.get(self.last)?;
        Some(RecordTimes { first: cx.get(self.first).unwrap_or(last), last })
    }

    fn earlier<O: Record, T: Record>(&self, cx: &ProcessContext<'_, O, T>) -> Option<RecordTimes> {
        cx.get(self.earlier).map(|(first, last)| RecordTimes { first, last })
    }

    /// Gives the present value these times, and the waiting records that then belong to it. It
    /// begins if it had no times `before`.
    fn grow<O: Record, T: Record>(
        &self,
        before: Option<RecordTimes>,
        mut times: RecordTimes,
        has_waiting: bool,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        if has_waiting {
            let buckets;
            (times, buckets) = self.waiting.connected(times, cx);
            if !buckets.is_empty() && self.earlier(cx).is_some_and(|it| it.last >= times.first) {
                cx.clear(self.earlier);
            }
            self.take_in(buckets, false, cx);
        }
        if before.is_none_or(|before| before.last != times.last) {
            cx.set(self.last, &times.last);
        }
        let stored = before.filter(|before| before.first < before.last).map(|before| before.first);
        if times.first < times.last && stored != Some(times.first) {
            cx.set(self.first, &times.first);
        }
        if before.is_none() {
            self.expire_at(self.expiry.after(times.last), has_waiting, cx);
        }
    }

    /// Moves the records of buckets to the present value, which they may begin.
    fn take_in<O: Record, T: Record>(
        &self,
        buckets: Vec<TimeBucket>,
        begins: bool,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        let part = self.release(buckets, begins, cx);
        if part.is_some()
            && let Some(state) = self.value
            && let Some(value) = self.combined(cx.get(state), part)
        {
            cx.set(state, &value);
        }
    }

    /// Removes the buckets of one value, which they may begin. Their records come to the operator
    /// again, or are in the returned value.
    fn release<O: Record, T: Record>(
        &self,
        buckets: Vec<TimeBucket>,
        begins: bool,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> Option<V> {
        let (others, mut value) = (cx.again.records.len(), None);
        for bucket in buckets {
            value = self.combined(value, self.waiting.take(bucket, cx));
        }
        if self.keeps == BucketContent::First {
            cx.again.records[others..].sort_unstable();
            cx.again.records.truncate(others + usize::from(begins));
        }
        value
    }

    fn combined(&self, mut value: Option<V>, part: Option<V>) -> Option<V> {
        if let (Some(value), Some(combine)) = (&mut value, self.combine) {
            part.into_iter().for_each(|part| combine(value, part));
        } else if value.is_none() {
            return part;
        }
        value
    }

    /// Removes the present value.
    fn take<O: Record, T: Record>(&self, cx: &mut ProcessContext<'_, O, T>) -> Option<V> {
        cx.clear(self.last);
        cx.clear(self.first);
        let state = self.value?;
        let value = cx.get(state);
        cx.clear(state);
        value
    }

    /// Makes the present value an older one.
    fn put_aside<O: Record, T: Record>(
        &self,
        times: RecordTimes,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        let value = self.take(cx);
        self.older.insert(times, value, cx);
    }

    /// True if records of the key wait.
    fn has_waiting<O: Record, T: Record>(&self, cx: &mut ProcessContext<'_, O, T>) -> bool {
        let width = self.waiting.width(cx);
        if width.is_some_and(|width| width != self.expiry.span()) {
            self.end_waiting(cx);
            return false;
        }
        width.is_some()
    }

    /// The job now has another time to live, by which it would not find the buckets. So their
    /// records go to the values that they form as far as is known.
    #[cold]
    fn end_waiting<O: Record, T: Record>(&self, cx: &mut ProcessContext<'_, O, T>) {
        cx.clear(self.earlier);
        let present = self.times(cx);
        let mut parts: Vec<_> =
            self.waiting.all(cx).into_iter().map(|bucket| (bucket.times, Some(bucket))).collect();
        parts.extend(present.map(|times| (times, None)));
        parts.sort_by_key(|(times, _)| *times);
        for value in parts.chunk_by(|one, next| self.expiry.connects(one.0, next.0)) {
            let times = value.iter().fold(value[0].0, |times, part| times.join(part.0));
            let buckets: Vec<TimeBucket> = value.iter().filter_map(|part| part.1).collect();
            if buckets.len() < value.len() {
                self.grow(present, times, false, cx);
                self.take_in(buckets, false, cx);
            } else {
                self.older.insert(times, self.release(buckets, true, cx), cx);
            }
        }
    }

    /// A timer of the time `at` is due: removes the values that have expired and gives them, an
    /// older one first. At the end of the input all values expire.
    pub(crate) fn expire<O: Record, T: Record>(
        &self,
        at: i64,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> Vec<V> {
        if let Some(then) = cx.overdue.filter(|then| then.span != self.expiry.span()) {
            // A longer time to live must not bring back the keys that had expired before.
            let time_to_live = Duration::from_micros(then.span.unsigned_abs());
            let expiry = ValueExpiry { time_to_live, ..self.expiry };
            let (older, waiting) = (self.older.with(expiry), self.waiting.with(expiry));
            return Self { expiry, older, waiting, ..*self }.remove_expired(at, cx);
        }
        self.remove_expired(at, cx)
    }

    fn remove_expired<O: Record, T: Record>(
        &self,
        at: i64,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> Vec<V> {
        let (expiry, mut expired) = (self.expiry, Vec::new());
        let has_waiting = expiry.clock == ExpiryClock::Watermark && self.has_waiting(cx);
        let mut has_expired = self.older.expire(at, &mut expired, cx);
        if let Some(last) = cx.get(self.last) {
            let has_ended = expiry.clock == ExpiryClock::Wall && cx.watermark == EventTime::MAX;
            if expiry.after(last) > at && !has_ended {
                // Records have come since the timer was set.
                self.expire_at(expiry.after(last), has_waiting, cx);
            } else {
                has_expired = true;
                expired.extend(self.take(cx));
                if expiry.clock == ExpiryClock::Wall {
                    cx.clear_event_timer(EventTime::MAX);
                    cx.clear_wall_timer(WallTime(expiry.after(last)));
                }
            }
        }
        if expiry.clock == ExpiryClock::Watermark {
            self.remember_expiry(at, has_expired, cx);
        }
        if has_waiting {
            self.pass_waiting(at, cx);
        }
        expired
    }

    /// The watermark has reached `at`: the first records that wait begin the next value, or are
    /// followed until they have expired if they are before the present one.
    fn pass_waiting<O: Record, T: Record>(&self, at: i64, cx: &mut ProcessContext<'_, O, T>) {
        let open = |cx: &ProcessContext<'_, O, T>| Some(self.waiting.open_at(at, cx)?.times);
        let Some(first) = self.earlier(cx).or_else(|| open(cx)) else { return };
        match self.times(cx) {
            None => {
                let (times, buckets) = self.waiting.connected(first, cx);
                self.take_in(buckets, true, cx);
                self.grow(None, times, false, cx);
                if self.is_quiet() && self.has_waiting(cx) {
                    self.expiry.set_timer(self.expiry.after(times.last), cx);
                }
            }
            Some(present) if first.last < present.first => self.follow_earlier(first, at, cx),
            Some(_) => {}
        }
    }

    /// Keeps the records that are connected with these times until they expire. No record can then
    /// connect them with the present value, so they are a value of their own.
    fn follow_earlier<O: Record, T: Record>(
        &self,
        known: RecordTimes,
        at: i64,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        let (times, _) = self.waiting.connected(known, cx);
        let expires = self.expiry.after(times.last);
        if expires > at {
            cx.set(self.earlier, &(times.first, times.last));
            self.expiry.set_timer(expires, cx);
            if self.emits_updates {
                cx.again.hold = Some(EventTime(times.first)..EventTime(expires));
            }
            return;
        }
        cx.clear(self.earlier);
        let (_, buckets) = self.waiting.connected(RecordTimes::at(times.last), cx);
        // Its timer is due at once, and also passes the records that wait next.
        self.older.insert(times, self.release(buckets, true, cx), cx);
    }

    /// Notes if a value has expired `at` this time. That is forgotten when the watermark has
    /// advanced by another time to live.
    fn remember_expiry<O: Record, T: Record>(
        &self,
        at: i64,
        has_expired: bool,
        cx: &mut ProcessContext<'_, O, T>,
    ) {
        if has_expired && cx.watermark < EventTime::MAX {
            cx.set(self.expired, &at);
            let since = cx.overdue.map_or(cx.watermark.0, |then| then.watermark);
            // Keys in memory are rounded like the others, so that both have the same results.
            let since =
                if self.is_quiet() { round_watermark(since, self.expiry.span()) } else { since };
            self.expire_at(self.expiry.after(at.max(since)), false, cx);
        } else if let Some(expired) = cx.get(self.expired) {
            match self.expiry.after(expired) {
                until if until <= at => cx.clear(self.expired),
                // The job may have had a shorter time to live.
                until => self.expire_at(until, false, cx),
            }
        }
    }
}
