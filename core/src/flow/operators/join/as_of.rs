//! Joins as of a time: each left record gets the newest right record of its key that is not later.
//!
//! The records of a key and a time wait in a row until the clock has passed them. So the result
//! does not depend on which input is ahead. Then the right one becomes the newest of its key, and
//! the left ones are emitted with it.
//!
//! A right record that comes after the clock has passed its time becomes the newest, too, unless
//! there is a newer one. Otherwise a table would lack this change until the next one of its key.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::either::Either;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Meta, Record, Ref};
use crate::api::state::State;
use crate::flow::chain::push::Push;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, Stateful, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::operators::join::interval::{Matching, convert, decode, encode};
use crate::flow::operators::process::keyed_states::view;
use crate::flow::state::EntryId;
use crate::flow::state::clocks::LAST;
use crate::flow::state::growth::Blob;
use crate::flow::state::keyed::rows::{Row, RowValue, Rows};
use crate::limits::RECORDS_PER_SLICE;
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
    /// The left records, each encoded behind its length.
    lefts: Blob,
}

impl Moment {
    fn add(&mut self, at: EventTime, is_right: bool, record: &[u8]) {
        if is_right {
            self.right = Some((at, record.to_vec()));
        } else {
            Ref::<[u8]>::encode(&record, &mut self.lefts.bytes);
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
        let lefts = Blob::load(input)?;
        // A damaged list must not be found when it is too late to refuse it.
        let mut rest = lefts.bytes.as_slice();
        while !rest.is_empty() {
            Ref::<[u8]>::decode(&mut rest)?;
        }
        Ok(Self { right, lefts })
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
        let mut converted = Self::default();
        if let Some((at, right)) = &self.right {
            converted.right = Some((*at, convert(true, right, records)?));
        }
        let mut rest = self.lefts.bytes.as_slice();
        while !rest.is_empty() {
            let left = convert(false, Ref::<[u8]>::decode(&mut rest)?, records)?;
            Ref::<[u8]>::encode(&left.as_slice(), &mut converted.lefts.bytes);
        }
        Ok(converted)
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
    /// A row of which only a part of the left records has been emitted, and where to go on.
    emitting: Option<(EntryId, usize)>,
    types: PhantomData<fn(T, U) -> M>,
}

/// A join as of a time, and the chain behind it.
pub(crate) type AsOfLogic<T, U, K, KF, M, P> = Stateful<AsOfStep<T, U, K, KF, M>, P>;

impl<T, U, K, KF, M, P> AsOfLogic<T, U, K, KF, M, P>
where
    T: Record,
    U: Record,
    K: Key,
    KF: KeyFn<Either<T, U>, K>,
    M: Matching<T, U>,
    P: Push<M::Out>,
{
    pub(crate) fn new(
        name: Arc<str>,
        key: KF,
        within: Option<Duration>,
        late_port: bool,
        groups: (Range<u32>, u32),
        next: P,
    ) -> Self {
        let shape = String::from("a join as of a time");
        let step = AsOfStep {
            key,
            within,
            rows: Rows::new(groups, shape).holding::<Either<T, U>>(),
            encoded: Vec::new(),
            emitting: None,
            types: PhantomData,
        };
        Self::drive(name, step, late_port, next)
    }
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
    let (newest, row, _) = rows.table.get_or_insert_with(hash, &(NEWEST, key), make);
    // Late records do not come in the order of time, nor do rows that are due after a restart.
    if row.value.right.as_ref().is_some_and(|(before, _)| *before > at) {
        return false;
    }
    row.value.right = Some((at, right));
    if let Some(span) = within {
        rows.wake(newest, at + span + TWO_MICROS);
    }
    true
}

impl<T, U, K: Key, KF, M> AsOfStep<T, U, K, KF, M> {
    /// The clock has passed a row: makes its right record the newest one of its key, which is at
    /// hand.
    fn pass(&mut self, id: EntryId, hash: u64) {
        let right = self.rows.table.value(id).and_then(|row| row.value.right.clone());
        let Some((at, right)) = right else { return };
        renew(&mut self.rows, self.within, hash, view::<K>(&self.encoded), at, right);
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
    type Saved = Rows<Place<K>, Moment>;

    fn saved(&self) -> &Self::Saved {
        &self.rows
    }

    fn saved_mut(&mut self) -> &mut Self::Saved {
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
        let clock = rows.clocks.of(hash);
        encoded.clear();
        let is_right = encode::<T, U>(view, encoded);
        if meta.at < clock {
            // Left records that are on time can still get it.
            let has_partners = is_right && within.is_none_or(|span| meta.at + span >= clock);
            if !has_partners || !renew(rows, *within, hash, key, meta.at, encoded.clone()) {
                rows.late += 1;
                out.push_side(meta.at, view);
            }
            return;
        }
        let at = meta.at.min(LAST);
        let place = ((false, at), key);
        let make = || Row::new(Moment::default());
        let (id, row, inserted) = rows.table.get_or_insert_with(hash, &place, make);
        row.value.add(at, is_right, encoded);
        if inserted {
            rows.wake(id, at + MICRO);
        }
    }

    /// Nothing: only the key function is the job's, and it comes before all else.
    fn take_back(&mut self, _: Option<&Work>) {}

    /// Emits some left records of one key and time, or forgets the newest right one of a key.
    fn due(&mut self, out: &mut Emitted<M::Out, Self::Side>, _: &Cx<'_>) -> Result<bool, String> {
        let begun = self.emitting.take();
        let next = begun.or_else(|| Some((self.rows.next_due()?, 0)));
        let Some((id, from)) = next else { return Ok(false) };
        let ((is_newest, at), _) = self.rows.table.key(id);
        if is_newest {
            let newest = self.rows.table.value(id);
            let over = newest.and_then(|row| Self::over(self.within, &row.value));
            // At the end, left records may still wait for it.
            let Some(over) = over else { return Ok(true) };
            // If the clock has advanced far at once, left records that may get it still wait.
            let next = self.rows.waiting().next().map_or(EventTime::MAX, |(next, _)| next);
            let reached = self.rows.clocks.of_group(id.group).min(next);
            if over > reached {
                self.rows.wake(id, over);
            } else {
                self.rows.remove(id);
            }
            return Ok(true);
        }
        self.encoded.clear();
        K::encode(&self.rows.table.key(id).1, &mut self.encoded);
        let hash = K::hash(&view::<K>(&self.encoded), 0);
        if from == 0 {
            self.pass(id, hash);
        }
        let place = (NEWEST, view::<K>(&self.encoded));
        let newest = self.rows.table.get(hash, &place);
        let newest = newest.and_then(|(_, row)| row.value.right.as_ref());
        let is_near = |since: EventTime| self.within.is_none_or(|span| since + span >= at);
        let newest = newest.filter(|(since, _)| is_near(*since));
        let Some(row) = self.rows.table.value(id) else { return Ok(true) };
        let lefts = &row.value.lefts.bytes;
        let mut rest = lefts.get(from..).unwrap_or_default();
        for _ in 0..RECORDS_PER_SLICE {
            if rest.is_empty() {
                break;
            }
            let left = Ref::<[u8]>::decode(&mut rest).expect("the join encoded it");
            let left = decode::<T>(left);
            if let Some((_, right)) = newest {
                out.push(at, &M::pair(left, decode::<U>(right)));
            } else if let Some(alone) = M::left(left) {
                out.push(at, &alone);
            }
        }
        if rest.is_empty() {
            self.rows.remove(id);
        } else {
            self.emitting = Some((id, lefts.len() - rest.len()));
        }
        Ok(true)
    }

    fn owns(&self, view: &<Self::In as Record>::View<'_>) -> bool {
        self.rows.table.owns(K::hash(&self.key.key(view), 0))
    }

    fn start(&mut self, _: &mut Emitted<M::Out, Self::Side>, _: &Cx<'_>) {
        let within = self.within;
        self.rows.start(|((is_newest, at), _), moment| match is_newest {
            false => at + MICRO,
            true => Self::over(within, moment).unwrap_or(EventTime::MAX),
        });
    }

    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|((is_newest, at), _), moment| {
            let has_result = !is_newest && !moment.lefts.bytes.is_empty();
            has_result.then_some(at + MICRO)
        })
    }
}
