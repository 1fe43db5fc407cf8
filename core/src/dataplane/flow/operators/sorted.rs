//! The records of each key in the order of event time, however several inputs deliver them. A
//! record waits until the clock has passed it: then no earlier one can follow.

use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Meta, Record, Ref};
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::Cx;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, MissedResults, StatefulOperator};
use crate::dataplane::flow::operators::join::interval::decode;
use crate::dataplane::flow::state::clocks::LAST;
use crate::dataplane::flow::state::growth::EncodedValue;
use crate::dataplane::flow::state::{RowFormat, RowStore, RowValue, TimePeriods, TimedRow};
use crate::time::{EventTime, MICRO};

/// Records of a key that have one time, each encoded behind its length, in the order in which they
/// came.
#[derive(Clone, Debug, Default)]
pub(crate) struct SameTimeRecords(EncodedValue);

impl SameTimeRecords {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.bytes.is_empty()
    }

    pub(crate) fn push(&mut self, record: &[u8]) {
        Ref::<[u8]>::encode(&record, &mut self.0.bytes);
    }

    /// Gives a slice of the records to `each`, from the byte `from` on. Returns where the rest
    /// begins, if there is one.
    pub(crate) fn some(&self, from: usize, mut each: impl FnMut(&[u8])) -> Option<usize> {
        let mut rest = self.0.bytes.get(from..)?;
        for _ in 0..RECORDS_PER_SLICE {
            if rest.is_empty() {
                break;
            }
            each(Ref::<[u8]>::decode(&mut rest).expect("the operator encoded it"));
        }
        (!rest.is_empty()).then_some(self.0.bytes.len() - rest.len())
    }

    /// The list with other records in place of these.
    pub(crate) fn converted(
        &self,
        convert: impl Fn(&[u8]) -> Result<Vec<u8>, Malformed>,
    ) -> Result<Self, Malformed> {
        let (mut converted, mut rest) = (Self::default(), self.0.bytes.as_slice());
        while !rest.is_empty() {
            converted.push(&convert(Ref::<[u8]>::decode(&mut rest)?)?);
        }
        Ok(converted)
    }
}

impl State for SameTimeRecords {
    fn save(&self, out: &mut Vec<u8>) {
        self.0.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let records = EncodedValue::load(input)?;
        // A damaged list must not be found when it is too late to refuse it.
        let mut rest = records.bytes.as_slice();
        while !rest.is_empty() {
            Ref::<[u8]>::decode(&mut rest)?;
        }
        Ok(Self(records))
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    fn state_name(out: &mut String) {
        out.push_str("together");
    }

    fn note_epoch(&mut self, epoch: u32) {
        self.0.note_epoch(epoch);
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        self.0.growth_since(epoch).map(Self)
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.0.grow(growth.0)
    }
}

type TimeKey<K> = Scoped<EventTime, K>;

impl<K: Key> RowValue<TimeKey<K>> for SameTimeRecords {
    fn time((at, _): &<TimeKey<K> as Record>::View<'_>) -> EventTime {
        *at
    }

    fn convert(
        self,
        _: &<TimeKey<K> as Record>::View<'_>,
        records: &Conversion,
    ) -> Result<Self, Malformed> {
        self.converted(|mut before| {
            let mut after = Vec::new();
            records.apply(&mut before, &mut after).map(|()| after)
        })
    }
}

/// Puts records in order, at the head of a task.
pub(crate) struct OrderStep<T, K: Key, KF> {
    key: KF,
    rows: RowStore<TimeKey<K>, SameTimeRecords>,
    /// The record at hand, encoded.
    encoded: Vec<u8>,
    /// Where to continue in a row of which only a part has been emitted.
    from: usize,
    /// A seeded bug: restored records do not wait for the clock.
    passes_before_clock: bool,
    types: PhantomData<fn(T)>,
}

impl<T: Record, K: Key, KF> OrderStep<T, K, KF> {
    pub(crate) fn new(key: KF, groups: (Range<u32>, u32)) -> Self {
        let shape = RowFormat::of_records::<T>("records in order".into());
        let rows = RowStore::new(groups, shape.in_periods(TimePeriods::SHORT));
        let (encoded, types) = (Vec::new(), PhantomData);
        Self { key, rows, encoded, from: 0, passes_before_clock: false, types }
    }
}

impl<T, K, KF> StatefulOperator for OrderStep<T, K, KF>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
{
    type In = T;
    type Out = T;
    type Side = T;
    type Key = K;
    type Store = RowStore<TimeKey<K>, SameTimeRecords>;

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
        view: &T::View<'_>,
        out: &mut EmittedRecords<T, T>,
        _: &Cx<'_>,
    ) {
        let Self { rows, encoded, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let clock = rows.clocks().time_of_key(hash);
        if meta.at < clock {
            rows.count_late(1);
            out.push_late(meta.at, view, MissedResults::Before(clock));
            return;
        }
        encoded.clear();
        T::encode(view, encoded);
        let at = meta.at.min(LAST);
        let make = || TimedRow::new(SameTimeRecords::default());
        let (entry, row, inserted) = rows.get_or_insert_with(hash, &(at, key), make);
        row.value.push(encoded);
        if inserted {
            rows.wake_at(entry, at + MICRO);
        }
    }

    /// Emits some records of one key and time.
    fn due(&mut self, out: &mut EmittedRecords<T, T>, _: &Cx<'_>) -> Result<bool, String> {
        let from = core::mem::take(&mut self.from);
        let Some(entry) = self.rows.next_due() else { return Ok(false) };
        let (at, _) = self.rows.key(entry);
        let emit = |record: &[u8]| out.push(at, &decode::<T>(record));
        if let Some(rest) = self.rows.value(entry).value.some(from, emit) {
            self.from = rest;
            self.rows.resume_later(entry);
        } else {
            self.rows.discard(entry);
        }
        Ok(true)
    }

    fn may_overtake_timers(&self, at: EventTime) -> bool {
        at >= self.rows.clocks().furthest_time()
    }

    fn key_of<'r>(&self, view: &'r T::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn spoil(&mut self, fault: Fault) {
        self.passes_before_clock = fault == Fault::PassBeforeClock;
    }

    fn start(&mut self, _: &mut EmittedRecords<T, T>, _: &Cx<'_>) {
        let early = self.passes_before_clock;
        self.rows.wake_restored(|(at, _), _| Some(if early { EventTime::MIN } else { at + MICRO }));
    }

    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|(at, _), _| Some(at + MICRO))
    }
}
