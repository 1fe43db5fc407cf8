//! Joins as of a time: each left record gets the newest right record of its key that is not later.
//!
//! The records of a key and a time wait in a row until the clock has passed them. So the result
//! does not depend on which input is ahead. Then the right one becomes the newest of its key, and
//! the left ones are emitted with it.
//!
//! A right record that comes after the clock has passed its time becomes the newest, too, unless
//! there is a newer one. Otherwise a table would lack this change until the next one of its key.

use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::either::Either;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Meta, Record, Ref};
use crate::api::state::State;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::Cx;
use crate::flow::logic::stateful::{Emitted, StatefulOperator};
use crate::flow::operators::join::interval::{Matching, convert, decode, encode};
use crate::flow::operators::process::keyed_states::view;
use crate::flow::operators::sorted::Together;
use crate::flow::state::clocks::LAST;
use crate::flow::state::{Row, RowValue, Rows, Shape};
use crate::time::{Duration, EventTime, MICRO};

/// A left record is looked at a microsecond after its time. So the right one that it may get stays
/// for two.
const TWO_MICROS: Duration = Duration::from_micros(2);

/// What a key has at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Moment {
    /// The right record, encoded, and its time. Of several at one time, the one that came last
    /// counts.
    right: Option<(EventTime, Vec<u8>)>,
    lefts: Together,
}

impl Moment {
    fn add(&mut self, at: EventTime, is_right: bool, record: &[u8]) {
        if is_right {
            self.right = Some((at, record.to_vec()));
        } else {
            self.lefts.push(record);
        }
    }
}

impl State for Moment {
    fn save(&self, out: &mut Vec<u8>) {
        bool::encode(&self.right.is_some(), out);
        if let Some((at, right)) = &self.right {
            EventTime::encode(at, out);
            Ref::<[u8]>::encode(&right.as_slice(), out);
        }
        self.lefts.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let right = match bool::decode(input)? {
            false => None,
            true => Some((EventTime::decode(input)?, Ref::<[u8]>::decode(input)?.to_vec())),
        };
        Ok(Self { right, lefts: Together::load(input)? })
    }

    fn heap_bytes(&self) -> usize {
        self.lefts.heap_bytes() + self.right.as_ref().map_or(0, |(_, right)| right.capacity())
    }

    fn state_name(out: &mut String) {
        out.push_str("moment");
    }

    fn note_epoch(&mut self, epoch: u32) {
        self.lefts.note_epoch(epoch);
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let lefts = self.lefts.growth_since(epoch)?;
        Some(Self { right: self.right.clone(), lefts })
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.right = growth.right;
        self.lefts.grow(growth.lefts)
    }
}

/// Where a key has its newest right record, or what waits at a time.
type Place<K> = Scoped<(bool, EventTime), K>;

/// The place of the newest right record that the clock has passed.
const NEWEST: (bool, EventTime) = (true, EventTime::MIN);

impl<K: Key> RowValue<Place<K>> for Moment {
    fn convert(
        self,
        _: &<Place<K> as Record>::View<'_>,
        records: &Conversion,
    ) -> Result<Self, Malformed> {
        let right = self.right.map(|(at, right)| convert(true, &right, records).map(|it| (at, it)));
        let lefts = self.lefts.converted(|left| convert(false, left, records))?;
        Ok(Self { right: right.transpose()?, lefts })
    }
}

/// A join as of a time, at the head of a task.
pub(crate) struct AsOfStep<T, U, K: Key, KF, M> {
    key: KF,
    /// How much earlier the right record may be; none if that does not matter.
    within: Option<Duration>,
    rows: Rows<Place<K>, Moment>,
    /// The record at hand, or the key of the row at hand, encoded.
    encoded: Vec<u8>,
    /// Where to go on in a row of which only a part of the left records has been emitted.
    from: usize,
    types: PhantomData<fn(T, U) -> M>,
}

/// Makes a right record that the clock has passed the newest one of its key. Returns false if there
/// is a newer one. Of several at one time, the one that came last counts.
fn renew<K: Key>(
    rows: &mut Rows<Place<K>, Moment>,
    within: Option<Duration>,
    hash: u64,
    key: K::View<'_>,
    at: EventTime,
    right: Vec<u8>,
) -> bool {
    let make = || Row::new(Moment::default());
    let (newest, row, _) = rows.get_or_insert_with(hash, &(NEWEST, key), make);
    // Late records do not come in the order of time, nor do rows that are due after a restart.
    if row.value.right.as_ref().is_some_and(|(before, _)| *before > at) {
        return false;
    }
    row.value.right = Some((at, right));
    if let Some(span) = within {
        rows.wake_at(newest, at + span + TWO_MICROS);
    }
    true
}

impl<T: Record, U: Record, K: Key, KF, M> AsOfStep<T, U, K, KF, M> {
    pub(crate) fn new(key: KF, within: Option<Duration>, groups: (Range<u32>, u32)) -> Self {
        let rows = Rows::new(groups, Shape::holding::<Either<T, U>>("a join as of a time".into()));
        Self { key, within, rows, encoded: Vec::new(), from: 0, types: PhantomData }
    }

    /// When the newest right record of a key cannot be a partner any more; none if it stays until
    /// the end.
    fn over(within: Option<Duration>, newest: &Moment) -> Option<EventTime> {
        let (at, _) = newest.right.as_ref()?;
        Some(*at + within? + TWO_MICROS).filter(|over| *over < EventTime::MAX)
    }
}

impl<T, U, K, KF, M> StatefulOperator for AsOfStep<T, U, K, KF, M>
where
    T: Record,
    U: Record,
    K: Key,
    KF: KeyFn<Either<T, U>, K>,
    M: Matching<T, U>,
{
    type In = Either<T, U>;
    type Out = M::Out;
    type Side = Either<T, U>;
    type Store = Rows<Place<K>, Moment>;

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
        out: &mut Emitted<M::Out, Self::Side>,
        _: &Cx<'_>,
    ) {
        let Self { rows, encoded, within, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let clock = rows.clocks().of(hash);
        encoded.clear();
        let is_right = encode::<T, U>(view, encoded);
        if meta.at < clock {
            // Left records that are on time can still get it.
            let has_partners = is_right && within.is_none_or(|span| meta.at + span >= clock);
            if !has_partners || !renew(rows, *within, hash, key, meta.at, encoded.clone()) {
                rows.count_late(1);
                out.push_side(meta.at, view);
            }
            return;
        }
        let at = meta.at.min(LAST);
        let place = ((false, at), key);
        let make = || Row::new(Moment::default());
        let (entry, row, inserted) = rows.get_or_insert_with(hash, &place, make);
        row.value.add(at, is_right, encoded);
        if inserted {
            rows.wake_at(entry, at + MICRO);
        }
    }

    /// Emits some left records of one key and time, or forgets the newest right one of a key.
    fn due(&mut self, out: &mut Emitted<M::Out, Self::Side>, _: &Cx<'_>) -> Result<bool, String> {
        let Self { rows, encoded, within, .. } = self;
        let from = core::mem::take(&mut self.from);
        let Some(entry) = rows.next_due() else { return Ok(false) };
        let ((is_newest, at), _) = rows.key(entry);
        if is_newest {
            // At the end, left records may still wait for it.
            let Some(over) = Self::over(*within, &rows.value(entry).value) else { return Ok(true) };
            // If the clock has advanced far at once, left records that may get it still wait.
            if over > rows.clock_of(entry).min(rows.next_wake().unwrap_or(EventTime::MAX)) {
                rows.wake_at(entry, over);
            } else {
                rows.discard(entry);
            }
            return Ok(true);
        }
        encoded.clear();
        K::encode(&rows.key(entry).1, encoded);
        let hash = K::hash(&view::<K>(encoded), 0);
        // The clock has passed the row, so its right record becomes the newest one.
        if from == 0
            && let Some((at, right)) = rows.value(entry).value.right.clone()
        {
            renew(rows, *within, hash, view::<K>(encoded), at, right);
        }
        let newest = rows.get(hash, &(NEWEST, view::<K>(encoded)));
        let newest = newest.and_then(|(_, row)| row.value.right.as_ref());
        let newest = newest.filter(|(since, _)| within.is_none_or(|span| *since + span >= at));
        let rest = rows.value(entry).value.lefts.some(from, |left| {
            let left = decode::<T>(left);
            if let Some((_, right)) = newest {
                out.push(at, &M::pair(left, decode::<U>(right)));
            } else if let Some(alone) = M::left(left) {
                out.push(at, &alone);
            }
        });
        if let Some(rest) = rest {
            self.from = rest;
            rows.resume_later(entry);
        } else {
            rows.discard(entry);
        }
        Ok(true)
    }

    fn owns(&self, view: &<Self::In as Record>::View<'_>) -> bool {
        self.rows.clocks().owns(K::hash(&self.key.key(view), 0))
    }

    fn start(&mut self, _: &mut Emitted<M::Out, Self::Side>, _: &Cx<'_>) {
        let within = self.within;
        self.rows.wake_restored(|((is_newest, at), _), row, _| match is_newest {
            false => Some(at + MICRO),
            true => Self::over(within, &row.value).or(Some(EventTime::MAX)),
        });
    }

    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|((is_newest, at), _), moment| {
            let has_result = !is_newest && !moment.lefts.is_empty();
            has_result.then_some(at + MICRO)
        })
    }
}
