//! Joins of two keyed streams. A pair is emitted when its second record comes, and a record without
//! a partner when none can follow any more. In a window, both have the last time of the window.
//!
//! The records of a key lie in rows: one for each side and slice of time. A slice is an eighth of
//! the span in which partners lie, so a look-up reads ten rows at most, and a row is removed as a
//! whole when its last partner is over.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::{Range, RangeInclusive};

use crate::api::conversion::Conversion;
use crate::api::either::Either;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Meta, Owned, Record};
use crate::common::fault::Fault;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::Cx;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, MissedResults, StatefulOperator};
use crate::dataplane::flow::operators::join::buffer::{BufferOffset, BufferedRecord, JoinBuffer};
use crate::dataplane::flow::operators::window::Spans;
use crate::dataplane::flow::operators::window::spans::saved_span;
use crate::dataplane::flow::state::{RowFormat, RowStore, RowValue, TimePeriods, TimedRow};
use crate::time::{Duration, EventTime, MICRO};

/// Slices of the span in which the partners of a record lie.
const SLICES: u64 = 8;
/// In an LSM tree, this many such spans are loaded together, so most records need one period.
const SPANS_PER_PERIOD: u32 = 4;

/// The last time in a window with this end. The end of time is in the last window.
const fn last_before(end: EventTime) -> EventTime {
    if end.0 == i64::MAX { end } else { EventTime(end.0 - 1) }
}

/// Which records of one key are partners.
#[derive(Clone, Debug)]
pub enum Partners {
    /// The right record is at most so much earlier or later than the left one.
    Within {
        /// How much earlier it may be.
        before: Duration,
        /// How much later it may be.
        after: Duration,
    },
    /// Both are in one window.
    Window(Spans),
    /// The right record is the newest one that is not later than the left one.
    AsOf {
        /// How much earlier it may be; none if that does not matter.
        within: Option<Duration>,
    },
}

impl Partners {
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Within { before, after } => {
                format!(
                    "partners from {} before to {} after",
                    saved_span(*before),
                    saved_span(*after)
                )
            }
            Self::Window(spans) => format!("partners in {}", spans.describe()),
            Self::AsOf { .. } => String::from("partners as of a time"),
        }
    }

    /// The first and the last time of the partners of a record; none if it can have none.
    #[inline]
    fn of(&self, is_right: bool, at: EventTime) -> Option<(EventTime, EventTime)> {
        match self {
            Self::Within { before, after } if is_right => Some((at - *after, at + *before)),
            Self::Within { before, after } => Some((at - *before, at + *after)),
            Self::Window(spans) => {
                let window = spans.holding(at).next()?;
                Some((window.start, last_before(window.end)))
            }
            // An operator of its own finds them.
            Self::AsOf { .. } => None,
        }
    }

    /// The length of a slice; none if a window is one.
    fn width(&self) -> Option<i64> {
        let Self::Within { before, after } = self else { return None };
        let span = before.saturating_add(*after).as_micros() / u128::from(SLICES);
        Some(i64::try_from(span).unwrap_or(i64::MAX).max(1))
    }

    fn periods(&self) -> TimePeriods {
        match self {
            Self::Within { before, after } => {
                let span = before.saturating_add(*after).saturating_mul(SPANS_PER_PERIOD);
                TimePeriods::of(span)
            }
            Self::Window(spans) => spans.periods(),
            Self::AsOf { .. } => TimePeriods::SHORT,
        }
    }

    /// The slice of a time, by its first time.
    #[inline]
    fn slice(&self, at: EventTime) -> EventTime {
        match (self, self.width()) {
            (Self::Window(spans), _) => spans.holding(at).next().map_or(at, |window| window.start),
            (_, Some(width)) => EventTime(at.0.saturating_sub(at.0.rem_euclid(width))),
            _ => at,
        }
    }

    /// The last time of a slice.
    fn end(&self, slice: EventTime) -> EventTime {
        match (self, self.width()) {
            (Self::Window(spans), _) => last_before(spans.starting(slice).end),
            (_, Some(width)) => EventTime(slice.0.saturating_add(width - 1)),
            _ => slice,
        }
    }

    /// For how many microseconds a row may stay when it is over: an eighth of the span or window.
    fn grace(&self, slice: EventTime) -> i64 {
        self.width().unwrap_or_else(|| self.end(slice).0.saturating_sub(slice.0) / SLICES as i64)
    }

    /// The last time at which a record of a side can have a partner.
    fn last(&self, is_right: bool, at: EventTime) -> EventTime {
        self.of(is_right, at).map_or(at, |(_, last)| last)
    }
}

/// Which results a join has, and what they look like.
pub trait JoinResults<T: Record, U: Record>: Send + Sync + 'static {
    /// A result.
    type Out: Record;

    /// Two partners.
    fn pair<'a>(left: T::View<'a>, right: U::View<'a>) -> <Self::Out as Record>::View<'a>;

    /// A left record without a partner; none if it has no result.
    fn left(_left: T::View<'_>) -> Option<<Self::Out as Record>::View<'_>> {
        None
    }

    /// A right record without a partner; none if it has no result.
    fn right(_right: U::View<'_>) -> Option<<Self::Out as Record>::View<'_>> {
        None
    }

    /// Which results it has.
    const KIND: JoinKind;
}

/// Which results a join has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// Pairs.
    Inner,
    /// Pairs, and left records without a partner.
    Left,
    /// Pairs, and records of both sides without a partner.
    Outer,
}

impl JoinKind {
    /// True if records of this side have a result without a partner.
    #[must_use]
    pub const fn alone(self, is_right: bool) -> bool {
        match self {
            Self::Inner => false,
            Self::Left => !is_right,
            Self::Outer => true,
        }
    }
}

/// Only pairs.
#[derive(Clone, Copy, Debug)]
pub struct Inner;

/// Pairs, and left records without a partner.
#[derive(Clone, Copy, Debug)]
pub struct Left;

/// Pairs, and records of both sides without a partner.
#[derive(Clone, Copy, Debug)]
pub struct Outer;

impl<T: Record, U: Record> JoinResults<T, U> for Inner {
    type Out = (T, U);

    fn pair<'a>(left: T::View<'a>, right: U::View<'a>) -> (T::View<'a>, U::View<'a>) {
        (left, right)
    }

    const KIND: JoinKind = JoinKind::Inner;
}

impl<T: Record, U: Owned> JoinResults<T, U> for Left {
    type Out = (T, Option<U>);

    fn pair<'a>(left: T::View<'a>, right: U::View<'a>) -> (T::View<'a>, Option<U>) {
        (left, Some(right))
    }

    fn left(left: T::View<'_>) -> Option<(T::View<'_>, Option<U>)> {
        Some((left, None))
    }

    const KIND: JoinKind = JoinKind::Left;
}

impl<T: Owned, U: Owned> JoinResults<T, U> for Outer {
    type Out = (Option<T>, Option<U>);

    fn pair<'a>(left: T::View<'a>, right: U::View<'a>) -> <Self::Out as Record>::View<'a> {
        (Some(left), Some(right))
    }

    fn left(left: T::View<'_>) -> Option<<Self::Out as Record>::View<'_>> {
        Some((Some(left), None))
    }

    fn right(right: U::View<'_>) -> Option<<Self::Out as Record>::View<'_>> {
        Some((None, Some(right)))
    }

    const KIND: JoinKind = JoinKind::Outer;
}

/// Appends the encoding of a record without its side. True if it is a right one.
#[inline]
pub(crate) fn encode<T: Record, U: Record>(
    record: &Either<T::View<'_>, U::View<'_>>,
    out: &mut Vec<u8>,
) -> bool {
    match record {
        Either::Left(left) => {
            T::encode(left, out);
            false
        }
        Either::Right(right) => {
            U::encode(right, out);
            true
        }
    }
}

pub(crate) fn decode<T: Record>(mut bytes: &[u8]) -> T::View<'_> {
    T::decode(&mut bytes).expect("the join encoded it")
}

/// Converts what [`encode`] has written for a record of one side. `records` is the conversion of
/// the [`Either`].
pub(crate) fn convert(
    is_right: bool,
    record: &[u8],
    records: &Conversion,
) -> Result<Vec<u8>, Malformed> {
    let with_side = [&[u8::from(is_right)][..], record].concat();
    let mut converted = Vec::new();
    records.apply(&mut with_side.as_slice(), &mut converted)?;
    Ok(converted.split_off(1))
}

type SliceKey<K> = Scoped<(bool, EventTime), K>;

impl<K: Key> RowValue<SliceKey<K>> for JoinBuffer {
    fn time(((_, slice), _): &<SliceKey<K> as Record>::View<'_>) -> EventTime {
        *slice
    }

    fn convert(
        self,
        key: &<SliceKey<K> as Record>::View<'_>,
        records: &Conversion,
    ) -> Result<Self, Malformed> {
        let ((is_right, _), _) = key;
        self.converted(|record| convert(*is_right, record, records))
    }
}

/// A join at the head of a task.
pub(crate) struct JoinStep<T, U, K: Key, KF, M> {
    key: KF,
    partners: Partners,
    rows: RowStore<SliceKey<K>, JoinBuffer>,
    /// The record at hand, encoded.
    encoded: Vec<u8>,
    /// Records that need no result of their own any more: the slice, and the position in its row.
    met: Vec<(EventTime, BufferOffset)>,
    /// Where to continue in a row of which only a part has been looked at, and when that part is
    /// due.
    looking: Option<(BufferOffset, EventTime)>,
    types: PhantomData<fn(T, U) -> M>,
}

impl<T, U, K, KF, M> JoinStep<T, U, K, KF, M>
where
    T: Record,
    U: Record,
    K: Key,
    M: JoinResults<T, U>,
{
    pub(crate) fn new(key: KF, partners: Partners, groups: (Range<u32>, u32)) -> Self {
        let shape = RowFormat::of_records::<Either<T, U>>(partners.describe());
        let rows = RowStore::new(groups, shape.in_periods(partners.periods()));
        let (encoded, met) = (Vec::new(), Vec::new());
        Self { key, partners, rows, encoded, met, looking: None, types: PhantomData }
    }

    /// When a record without a partner is emitted, or else when its row is removed.
    fn due_of(partners: &Partners, is_right: bool, waiter: &BufferedRecord<'_>) -> EventTime {
        if waiter.met || !M::KIND.alone(is_right) {
            return EventTime::MAX;
        }
        partners.last(is_right, waiter.at) + MICRO
    }

    /// When no record of a row can have a partner any more.
    fn over(partners: &Partners, is_right: bool, slice: EventTime) -> EventTime {
        partners.last(is_right, partners.end(slice)) + MICRO
    }
}

impl<T, U, K, KF, M> StatefulOperator for JoinStep<T, U, K, KF, M>
where
    T: Record,
    U: Record,
    K: Key,
    KF: KeyFn<Either<T, U>, K>,
    M: JoinResults<T, U>,
{
    type In = Either<T, U>;
    type Out = M::Out;
    type Side = Either<T, U>;
    type Key = K;
    type Store = RowStore<SliceKey<K>, JoinBuffer>;

    fn store(&self) -> &Self::Store {
        &self.rows
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.rows
    }

    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &<Self::In as Record>::View<'_>,
        out: &mut EmittedRecords<M::Out, Self::Side>,
        _: &Cx<'_>,
    ) {
        let Self { partners, rows, encoded, met, .. } = self;
        let key = self.key.key(view);
        let span = partners.of(matches!(view, Either::Right(_)), meta.at);
        let hash = K::hash(&key, 0);
        // A window keeps its records until it is over. So one that is behind the clock still finds
        // all of its partners, and all results get the last time of the window: they are the same
        // however far the clock is.
        let is_window = matches!(partners, Partners::Window(_));
        let window_last = span.filter(|_| is_window).map(|(_, last)| last);
        let clock = rows.clocks().time_of_key(hash);
        if window_last.unwrap_or(meta.at) < clock {
            rows.count_late(1);
            out.push_late(meta.at, view, MissedResults::Before(clock));
            return;
        }
        encoded.clear();
        let is_right = encode::<T, U>(view, encoded);
        met.clear();
        let mut found = false;
        let mut slice = span.map(|(first, _)| partners.slice(first));
        while let (Some(start), Some((first, last))) = (slice, span) {
            let place = ((!is_right, start), key.clone());
            if let Some((_, row)) = rows.get(hash, &place) {
                for waiter in row.value.iter().filter(|it| first <= it.at && it.at <= last) {
                    found = true;
                    if M::KIND.alone(!is_right) && !waiter.met {
                        met.push((start, waiter.position));
                    }
                    let (left, right) = match is_right {
                        false => (encoded.as_slice(), waiter.bytes),
                        true => (waiter.bytes, encoded.as_slice()),
                    };
                    let pair = M::pair(decode::<T>(left), decode::<U>(right));
                    out.push(window_last.unwrap_or(meta.at.max(waiter.at)), &pair);
                }
            }
            let end = partners.end(start);
            slice = (end < last).then(|| partners.slice(end + MICRO));
        }
        for met in met.chunk_by(|one, other| one.0 == other.0) {
            if let Some((entry, _)) = rows.get(hash, &((!is_right, met[0].0), key.clone())) {
                let waiting = &mut rows.value_mut(entry).value;
                met.iter().for_each(|(_, position)| waiting.meet(*position));
            }
        }
        let start = partners.slice(meta.at);
        let make = || TimedRow::new(JoinBuffer::default());
        let place = ((is_right, start), key);
        let (entry, row, inserted) = rows.get_or_insert_with(hash, &place, make);
        row.value.push(meta.at, found, encoded);
        let alone = !found && M::KIND.alone(is_right);
        if inserted || alone {
            let due = match alone {
                true => partners.last(is_right, meta.at) + MICRO,
                false => rows.staggered_time(entry, Self::over(partners, is_right, start), || {
                    partners.grace(start)
                }),
            };
            rows.wake_at(entry, due);
        }
    }

    /// Looks at some records of a row.
    fn due(
        &mut self,
        out: &mut EmittedRecords<M::Out, Self::Side>,
        _: &Cx<'_>,
    ) -> Result<bool, String> {
        let (mut from, mut wake) =
            self.looking.take().unwrap_or((BufferOffset::default(), EventTime::MAX));
        let Some(entry) = self.rows.next_due() else { return Ok(false) };
        let clock = self.rows.clock_of(entry);
        let is_due = |at: EventTime| at <= clock;
        let ((is_right, slice), _) = self.rows.key(entry);
        let row = self.rows.value(entry);
        self.met.clear();
        let mut is_whole = false;
        for _ in 0..RECORDS_PER_SLICE {
            let Some(waiter) = row.value.read(from) else {
                is_whole = true;
                break;
            };
            from = waiter.behind;
            let due = Self::due_of(&self.partners, is_right, &waiter);
            if !is_due(due) || waiter.met || !M::KIND.alone(is_right) {
                wake = wake.min(due);
                continue;
            }
            let lone = match is_right {
                false => M::left(decode::<T>(waiter.bytes)),
                true => M::right(decode::<U>(waiter.bytes)),
            };
            if let Some(lone) = lone {
                out.push(self.partners.last(is_right, waiter.at), &lone);
            }
            self.met.push((slice, waiter.position));
        }
        let over = Self::over(&self.partners, is_right, slice);
        if is_whole && is_due(over) {
            self.rows.discard(entry);
            return Ok(true);
        }
        self.met.iter().for_each(|(_, position)| self.rows.value_mut(entry).value.meet(*position));
        if is_whole {
            let over = self.rows.staggered_time(entry, over, || self.partners.grace(slice));
            self.rows.wake_at(entry, wake.min(over));
        } else {
            self.looking = Some((from, wake));
            self.rows.resume_later(entry);
        }
        Ok(true)
    }

    fn key_of<'r>(&self, view: &'r <Self::In as Record>::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn times(
        &self,
        at: EventTime,
        view: &<Self::In as Record>::View<'_>,
    ) -> RangeInclusive<EventTime> {
        let span = self.partners.of(matches!(view, Either::Right(_)), at);
        let (first, last) = span.unwrap_or((at, at));
        self.partners.slice(first)..=self.partners.slice(last)
    }

    fn before_layers(&mut self) {
        let partners = &self.partners;
        self.rows.stagger_all(|((is_right, slice), _), waiting| {
            let has_result = M::KIND.alone(is_right) && waiting.iter().any(|it| !it.met);
            (!has_result).then(|| partners.grace(slice))
        });
    }

    fn spoil(&mut self, fault: Fault) {
        if fault == Fault::ConfusePartners {
            self.rows.change_all(|row| row.value.confuse());
        }
    }

    fn has_gap_to_repair(&self) -> bool {
        M::KIND != JoinKind::Inner && self.rows.has_gap()
    }

    fn repair(&mut self) {
        if self.has_gap_to_repair() {
            // A partner may have come since, and the pair may have been emitted.
            self.rows.change_all(|row| row.value.meet_all());
        }
    }

    fn start(&mut self, _: &mut EmittedRecords<M::Out, Self::Side>, _: &Cx<'_>) {
        let partners = &self.partners;
        self.rows.wake_restored(|((is_right, slice), _), waiting| {
            let due = waiting.iter().map(|it| Self::due_of(partners, is_right, &it));
            due.chain([Self::over(partners, is_right, slice)]).min()
        });
    }

    /// Only records without a partner wait for event time.
    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|((is_right, _), _), waiting| {
            if !M::KIND.alone(is_right) {
                return None;
            }
            // A row can have very many records, and this is only for the metrics.
            let records = waiting.iter().take(RECORDS_PER_SLICE);
            let due = records.map(|it| Self::due_of(&self.partners, is_right, &it)).min();
            due.filter(|due| *due < EventTime::MAX)
        })
    }
}
