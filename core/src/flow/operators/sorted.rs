//! The records of each key in the order of event time, however several inputs deliver them. A
//! record waits until the clock has passed it: then no earlier one can follow.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Meta, Record, Ref};
use crate::api::state::State;
use crate::fault::Fault;
use crate::flow::chain::push::Push;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, Stateful, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::operators::join::interval::decode;
use crate::flow::state::EntryId;
use crate::flow::state::clocks::LAST;
use crate::flow::state::growth::Blob;
use crate::flow::state::keyed::rows::{Row, RowValue, Rows};
use crate::limits::RECORDS_PER_SLICE;
use crate::time::{EventTime, MICRO};

/// The records of a key that have one time, each encoded behind its length, in the order in which
/// they came.
#[derive(Clone, Debug, Default)]
pub(crate) struct Together(Blob);

impl State for Together {
    fn save(&self, out: &mut Vec<u8>) {
        self.0.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let records = Blob::load(input)?;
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

type Place<K> = Scoped<EventTime, K>;

impl<K: Key> RowValue<Place<K>> for Together {
    fn convert(
        self,
        _: &<Place<K> as Record>::View<'_>,
        records: &Conversion,
    ) -> Result<Self, Malformed> {
        let mut converted = Self::default();
        let mut rest = self.0.bytes.as_slice();
        while !rest.is_empty() {
            let (mut before, mut after) = (Ref::<[u8]>::decode(&mut rest)?, Vec::new());
            records.apply(&mut before, &mut after)?;
            Ref::<[u8]>::encode(&after.as_slice(), &mut converted.0.bytes);
        }
        Ok(converted)
    }
}

/// Puts records in order, at the head of a task.
pub(crate) struct OrderStep<T, K: Key, KF> {
    key: KF,
    rows: Rows<Place<K>, Together>,
    /// The record at hand, encoded.
    encoded: Vec<u8>,
    /// A row of which only a part has been emitted, and where to go on.
    emitting: Option<(EntryId, usize)>,
    /// A seeded bug: restored records do not wait for the clock.
    passes_before_clock: bool,
    types: PhantomData<fn(T)>,
}

/// Records in order, and the chain behind them.
pub(crate) type OrderLogic<T, K, KF, P> = Stateful<OrderStep<T, K, KF>, P>;

impl<T, K, KF, P> OrderLogic<T, K, KF, P>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    P: Push<T>,
{
    pub(crate) fn new(
        name: Arc<str>,
        key: KF,
        late_port: bool,
        groups: (Range<u32>, u32),
        next: P,
    ) -> Self {
        let shape = String::from("records in order");
        let step = OrderStep {
            key,
            rows: Rows::new(groups, shape).holding::<T>(),
            encoded: Vec::new(),
            emitting: None,
            passes_before_clock: false,
            types: PhantomData,
        };
        Self::drive(name, step, late_port, next)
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
    type Saved = Rows<Place<K>, Together>;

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
        view: &T::View<'_>,
        out: &mut Emitted<T, T>,
        _: &Cx<'_>,
    ) {
        let Self { rows, encoded, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        if meta.at < rows.clocks.of(hash) {
            rows.late += 1;
            out.push_side(meta.at, view);
            return;
        }
        encoded.clear();
        T::encode(view, encoded);
        let at = meta.at.min(LAST);
        let make = || Row::new(Together::default());
        let (id, row, inserted) = rows.table.get_or_insert_with(hash, &(at, key), make);
        Ref::<[u8]>::encode(&encoded.as_slice(), &mut row.value.0.bytes);
        if inserted {
            rows.wake(id, at + MICRO);
        }
    }

    /// Nothing: only the key function is the job's, and it comes before all else.
    fn take_back(&mut self, _: Option<&Work>) {}

    /// Emits some records of one key and time.
    fn due(&mut self, out: &mut Emitted<T, T>, _: &Cx<'_>) -> Result<bool, String> {
        let begun = self.emitting.take();
        let next = begun.or_else(|| Some((self.rows.next_due()?, 0)));
        let Some((id, from)) = next else { return Ok(false) };
        let Some(row) = self.rows.table.value(id) else { return Ok(true) };
        let (at, _) = self.rows.table.key(id);
        let records = &row.value.0.bytes;
        let mut rest = records.get(from..).unwrap_or_default();
        for _ in 0..RECORDS_PER_SLICE {
            if rest.is_empty() {
                break;
            }
            let record = Ref::<[u8]>::decode(&mut rest).expect("the operator encoded it");
            out.push(at, &decode::<T>(record));
        }
        if rest.is_empty() {
            self.rows.remove(id);
        } else {
            self.emitting = Some((id, records.len() - rest.len()));
        }
        Ok(true)
    }

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.rows.table.owns(K::hash(&self.key.key(view), 0))
    }

    fn spoil(&mut self, fault: Fault) {
        self.passes_before_clock = fault == Fault::PassBeforeClock;
    }

    fn start(&mut self, _: &mut Emitted<T, T>, _: &Cx<'_>) {
        let early = self.passes_before_clock;
        self.rows.start(|(at, _), _| if early { EventTime::MIN } else { at + MICRO });
    }

    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|(at, _), _| Some(at + MICRO))
    }
}
