//! Joins as of a time: each left record gets the newest right record of its key that is not later.
//!
//! The records of a key and a time wait in a row until the clock has passed them. So the result
//! does not depend on which input is ahead. Then the right one becomes the newest of its key, and
//! the left ones are emitted with it.
//!
//! A right record that comes after the clock has passed its time becomes the newest, too, unless
//! there is a newer one. Otherwise a table would lack this change until the next one of its key.
//! If left records that would have got it were emitted before, the quarantine has it, too.
//!
//! If many rows of a key wait while the memory is short, each becomes a page until it is due.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::Conversion;
use crate::api::either::Either;
use crate::api::key::{Key, Scoped};
use crate::api::process::forgotten::{DELETION_KEPT, ExpiredDeletes};
use crate::api::process::ties::TieWarning;
use crate::api::record::{Malformed, Meta, Record, Ref, encoded as encoding};
use crate::api::state::State;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::Cx;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, MissedResults, StatefulOperator};
use crate::dataplane::flow::operators::join::interval::{JoinResults, convert, decode, encode};
use crate::dataplane::flow::operators::process::keyed_states::view;
use crate::dataplane::flow::operators::sorted::SameTimeRecords;
use crate::dataplane::flow::state::clocks::LAST;
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind, Pager, Paging, TAIL};
use crate::dataplane::flow::state::{
    EntryHandle, EntryWeight, RowFormat, RowStore, RowValue, TimePeriods, TimedRow,
};
use crate::time::{Duration, EventTime, MICRO};

/// A left record is looked at a microsecond after its time. So the right one that it may get stays
/// for two.
const TWO_MICROS: Duration = Duration::from_micros(2);

/// The number of times in [`MissedUpdates`]. With more keys than that, a row may be reported
/// although the results that were out had other keys.
const EMITTED_TIMES: usize = 4_096;

const AGE_UNKNOWN: &str = "`.within(..)` needs the age of each row of the table, which the first \
    snapshot of a database does not tell. Give the rows the time of one of their columns with \
    `.timed(..)`, or remove `.within(..)`";

/// True for an encoded right record that deletes its key.
pub(crate) type DeletesEncoded = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// What a right record says about its key.
#[derive(Clone, Debug)]
enum RightVersion {
    /// The record, encoded.
    Row(Vec<u8>),
    /// The key has no row. That is remembered until this time, unless rows expire.
    Deleted(EventTime),
}

impl RightVersion {
    /// When a right record of the time `at` is of no use any more; none if it stays until the end.
    fn over(&self, at: EventTime, within: Option<Duration>) -> Option<EventTime> {
        let over = match (within, self) {
            (Some(span), _) => at + span + TWO_MICROS,
            (None, Self::Deleted(until)) => *until,
            (None, Self::Row(_)) => return None,
        };
        Some(over).filter(|over| *over < EventTime::MAX)
    }
}

/// What a key has at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct AsOfEntry {
    /// The right record, and its time. Of several at one time, the one that came last counts.
    right: Option<(EventTime, RightVersion)>,
    lefts: SameTimeRecords,
}

impl AsOfEntry {
    /// The right record and its time, unless it deletes the key.
    fn row(&self) -> Option<(EventTime, &Vec<u8>)> {
        match &self.right {
            Some((at, RightVersion::Row(row))) => Some((*at, row)),
            _ => None,
        }
    }

    /// True if it has a right record of this time that says something else.
    fn has_other(&self, at: EventTime, right: &RightVersion) -> bool {
        let row = if let RightVersion::Row(row) = right { Some((at, row)) } else { None };
        self.right.as_ref().is_some_and(|(since, _)| *since == at) && self.row() != row
    }

    /// As [`RightVersion::over`].
    fn over(&self, within: Option<Duration>) -> Option<EventTime> {
        self.right.as_ref().and_then(|(at, right)| right.over(*at, within))
    }
}

impl State for AsOfEntry {
    fn save(&self, out: &mut Vec<u8>) {
        match &self.right {
            None => out.push(0),
            Some((at, RightVersion::Row(row))) => {
                out.push(1);
                EventTime::encode(at, out);
                Ref::<[u8]>::encode(&row.as_slice(), out);
            }
            Some((at, RightVersion::Deleted(until))) => {
                out.push(2);
                EventTime::encode(at, out);
                EventTime::encode(until, out);
            }
        }
        self.lefts.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let right = match u8::decode(input)? {
            0 => None,
            1 => Some((
                EventTime::decode(input)?,
                RightVersion::Row(Ref::<[u8]>::decode(input)?.to_vec()),
            )),
            2 => {
                Some((EventTime::decode(input)?, RightVersion::Deleted(EventTime::decode(input)?)))
            }
            _ => return Err(Malformed::new("join")),
        };
        Ok(Self { right, lefts: SameTimeRecords::load(input)? })
    }

    fn heap_bytes(&self) -> usize {
        self.lefts.heap_bytes() + self.row().map_or(0, |(_, row)| row.capacity())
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
        self.right = growth.right.or(self.right.take());
        self.lefts.grow(growth.lefts)
    }
}

/// Where a key has its newest right record, or what waits at a time.
type AsOfKey<K> = Scoped<(bool, EventTime), K>;

/// The place of the newest right record that the clock has passed.
const NEWEST: (bool, EventTime) = (true, EventTime::MIN);

impl<K: Key> RowValue<AsOfKey<K>> for AsOfEntry {
    fn convert(
        self,
        _: &<AsOfKey<K> as Record>::View<'_>,
        records: &Conversion,
    ) -> Result<Self, Malformed> {
        let right = match self.right {
            Some((at, RightVersion::Row(row))) => {
                Some((at, RightVersion::Row(convert(true, &row, records)?)))
            }
            other => other,
        };
        let lefts = self.lefts.converted(|left| convert(false, left, records))?;
        Ok(Self { right, lefts })
    }
}

/// Finds the right records that come after results which they would have changed.
///
/// A time for each key would be state that grows with the left keys. So keys share a fixed number
/// of times, which are not saved.
struct MissedUpdates {
    /// The latest time of an emitted left record, by the hash of its key.
    emitted: Vec<Option<EventTime>>,
    /// The clock at the start. Earlier left records may have been emitted before.
    started: EventTime,
}

impl MissedUpdates {
    fn new() -> Self {
        let emitted = alloc::vec![None; EMITTED_TIMES];
        Self { emitted, started: EventTime::MIN }
    }

    /// A left record of this time was emitted, or dropped because it has no partner.
    fn note_left(&mut self, hash: u64, at: EventTime) {
        let latest = &mut self.emitted[hash as usize % EMITTED_TIMES];
        *latest = Some(at).max(*latest);
    }

    /// True if results that are out may lack a right record of this time.
    fn has_missed(&self, hash: u64, at: EventTime) -> bool {
        at < self.started || Some(at) <= self.emitted[hash as usize % EMITTED_TIMES]
    }
}

/// A join as of a time, at the head of a task.
pub(crate) struct AsOfStep<T, U, K: Key, KF, M> {
    key: KF,
    /// How much earlier the right record may be; none if that does not matter.
    within: Option<Duration>,
    deletes: Option<DeletesEncoded>,
    rows: RowStore<AsOfKey<K>, AsOfEntry>,
    missed: MissedUpdates,
    forgotten: ExpiredDeletes,
    /// None if the right records come in the order of their input.
    ties: Option<TieWarning>,
    /// The record at hand, or the key of the row at hand, encoded.
    encoded: Vec<u8>,
    /// Where to continue in a row of which only a part of the left records has been emitted.
    from: usize,
    types: PhantomData<fn(T, U) -> M>,
}

/// Makes a right record that the clock has passed the newest one of its key. Returns false if there
/// is a newer one. Of several at one time, the one that came last counts.
fn renew<K: Key>(
    rows: &mut RowStore<AsOfKey<K>, AsOfEntry>,
    within: Option<Duration>,
    hash: u64,
    key: K::View<'_>,
    at: EventTime,
    right: RightVersion,
) -> bool {
    let make = || TimedRow::new(AsOfEntry::default());
    let (newest, row, _) = rows.get_or_insert_with(hash, &(NEWEST, key), make);
    // Late records do not come in the order of time, nor do rows that are due after a restart.
    if row.value.right.as_ref().is_some_and(|(before, _)| *before > at) {
        return false;
    }
    row.value.right = Some((at, right));
    if let Some(over) = row.value.over(within) {
        rows.wake_at(newest, over);
    }
    true
}

/// The page for what waits at a time before [`LAST`].
fn page_at<K: Key>(
    rows: &mut RowStore<AsOfKey<K>, AsOfEntry>,
    hash: u64,
    at: EventTime,
    key: &[u8],
) -> PageId {
    PageId::new(rows.pager().hash_at(hash, TimePeriods::SHORT, at), PageKind::Part, TAIL, key)
}

/// Turns a row into a page.
#[cold]
fn split<K: Key>(rows: &mut RowStore<AsOfKey<K>, AsOfEntry>, entry: EntryHandle) {
    let (hash, at, place) = {
        let place = rows.key(entry);
        (K::hash(&place.1, 0), place.0.1, encoding::<AsOfKey<K>>(&place))
    };
    let (id, row) = (page_at(rows, hash, at, &place), rows.take(entry));
    rows.pager().append(hash, id, &row.value, at + MICRO);
}

/// The next row that is due. It may have been a page.
fn next_due<K: Key>(
    rows: &mut RowStore<AsOfKey<K>, AsOfEntry>,
    place: &mut Vec<u8>,
) -> Option<EntryHandle> {
    let Some(moment) = rows.next_due_page(place) else { return rows.next_due() };
    let place = view::<AsOfKey<K>>(place);
    Some(rows.get_or_insert_with(K::hash(&place.1, 0), &place, || TimedRow::new(moment)).0)
}

impl<T: Record, U: Record, K: Key, KF, M> AsOfStep<T, U, K, KF, M> {
    pub(crate) fn new(
        key: KF,
        within: Option<Duration>,
        deletes: Option<DeletesEncoded>,
        is_in_order: bool,
        groups: (Range<u32>, u32),
    ) -> Self {
        let rows = RowStore::new(
            groups,
            RowFormat::of_records::<Either<T, U>>("a join as of a time".into()),
        );
        let (missed, encoded) = (MissedUpdates::new(), Vec::new());
        let forgotten = ExpiredDeletes::at_start(EventTime::MIN);
        let ties = (!is_in_order).then(TieWarning::default);
        Self {
            key,
            within,
            deletes,
            rows,
            missed,
            forgotten,
            ties,
            encoded,
            from: 0,
            types: PhantomData,
        }
    }

    /// Lets a right record wait in a page, or else the encoded left one.
    #[cold]
    fn wait_in_page(
        &mut self,
        hash: u64,
        at: EventTime,
        place: &[u8],
        right: Option<RightVersion>,
    ) {
        let id = page_at(&mut self.rows, hash, at, place);
        let (mut pager, mut moment) = (self.rows.pager(), AsOfEntry::default());
        let Some(right) = right else {
            moment.lefts.push(&self.encoded);
            return pager.append(hash, id, &moment, at + MICRO);
        };
        moment = pager.value(&id).unwrap_or(moment);
        self.ties.iter_mut().filter(|_| moment.has_other(at, &right)).for_each(|it| it.note(at));
        moment.right = Some((at, right));
        pager.set_counted(Pager::waking(hash), id, Some(Page::of(&moment, Some(at + MICRO))));
    }
}

impl<T, U, K, KF, M> StatefulOperator for AsOfStep<T, U, K, KF, M>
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
    type Store = RowStore<AsOfKey<K>, AsOfEntry>;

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
        let Self { rows, encoded, within, deletes, missed, forgotten, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let clock = rows.clocks().time_of_key(hash);
        encoded.clear();
        let right = encode::<T, U>(view, encoded).then(|| {
            if deletes.as_ref().is_some_and(|deletes| deletes(encoded.as_slice())) {
                RightVersion::Deleted(meta.at.max(clock) + DELETION_KEPT)
            } else {
                RightVersion::Row(encoded.clone())
            }
        });
        if let Some((ties, right)) = self.ties.as_mut().zip(right.as_ref()) {
            let place = if meta.at < clock { NEWEST } else { (false, meta.at) };
            let known = rows.get(hash, &(place, key.clone()));
            if known.is_some_and(|(_, row)| row.value.has_other(meta.at, right)) {
                ties.note(meta.at);
            }
        }
        if meta.at < clock {
            // Left records that are on time can still get it.
            let right = right.filter(|_| within.is_none_or(|span| meta.at + span >= clock));
            // With a span, a row that is older than a forgotten deletion is too old.
            let can_return = deletes.is_some()
                && matches!((&right, *within), (Some(RightVersion::Row(_)), None));
            if can_return && rows.get(hash, &(NEWEST, key.clone())).is_none() {
                forgotten.note_row(meta.at);
            }
            if !right.is_some_and(|right| renew(rows, *within, hash, key, meta.at, right)) {
                rows.count_late(1);
                out.push_late(meta.at, view, MissedResults::Before(clock));
            } else if missed.has_missed(hash, meta.at) {
                rows.count_late(1);
                out.push_late(meta.at, view, MissedResults::JoinedBefore(clock));
            }
            return;
        }
        let at = meta.at.min(LAST);
        let place = ((false, at), key);
        if at < LAST && rows.has_waking_pages(hash) {
            return self.wait_in_page(hash, at, &encoding::<AsOfKey<K>>(&place), right);
        }
        let make = || TimedRow::new(AsOfEntry::default());
        let (entry, row, inserted) = rows.get_or_insert_with(hash, &place, make);
        match right {
            Some(right) => row.value.right = Some((at, right)),
            None => row.value.lefts.push(encoded),
        }
        if inserted {
            rows.wake_at(entry, at + MICRO);
        }
    }

    /// Emits some left records of one key and time, or forgets the newest right one of a key.
    fn due(
        &mut self,
        out: &mut EmittedRecords<M::Out, Self::Side>,
        _: &Cx<'_>,
    ) -> Result<bool, String> {
        let Self { rows, encoded, within, missed, forgotten, .. } = self;
        let from = core::mem::take(&mut self.from);
        if let Some(entry) = rows.next_to_split() {
            split(rows, entry);
            return Ok(true);
        }
        let Some(entry) = next_due(rows, encoded) else { return Ok(false) };
        let ((is_newest, at), _) = rows.key(entry);
        if is_newest {
            // At the end, left records may still wait for it.
            let Some(over) = rows.value(entry).value.over(*within) else { return Ok(true) };
            // If the clock has advanced far at once, left records that may get it still wait.
            let next = rows.next_wake().unwrap_or(EventTime::MAX).min(rows.horizon());
            if over > rows.clock_of(entry).min(next) {
                rows.wake_at(entry, over);
            } else {
                if let Some((since, RightVersion::Deleted(_))) = rows.value(entry).value.right {
                    forgotten.note_deletion(since);
                }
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
            if at == EventTime::MIN && within.is_some() {
                return Err(AGE_UNKNOWN.into());
            }
            renew(rows, *within, hash, view::<K>(encoded), at, right);
        }
        if !rows.value(entry).value.lefts.is_empty() {
            missed.note_left(hash, at);
        }
        let newest = rows.get(hash, &(NEWEST, view::<K>(encoded)));
        let newest = newest.and_then(|(_, row)| row.value.row());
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

    fn may_overtake_timers(&self, at: EventTime) -> bool {
        at >= self.rows.clocks().furthest_time()
    }

    fn find_large_keys(&mut self, group: usize, limits: Paging) -> bool {
        self.rows.find_large(group, limits, |((is_newest, at), _), row| {
            let weight = EntryWeight { collection: 0, entries: 1, bytes: row.heap_bytes() };
            (!is_newest && at < LAST).then_some(weight)
        })
    }

    fn key_of<'r>(&self, view: &'r <Self::In as Record>::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn start(&mut self, _: &mut EmittedRecords<M::Out, Self::Side>, _: &Cx<'_>) {
        let within = self.within;
        self.missed.started = self.rows.clocks().furthest_time();
        self.forgotten = ExpiredDeletes::at_start(self.rows.clocks().furthest_time());
        self.rows.wake_restored(|((is_newest, at), _), moment| match is_newest {
            false => Some(at + MICRO),
            true => moment.over(within).or(Some(EventTime::MAX)),
        });
    }

    fn notice(&mut self) -> Option<String> {
        self.forgotten.take_notice().or_else(|| self.ties.as_mut()?.take_notice())
    }

    fn next_result(&self) -> Option<EventTime> {
        self.rows.next_result(|((is_newest, at), _), moment| {
            let has_result = !is_newest && !moment.lefts.is_empty();
            has_result.then_some(at + MICRO)
        })
    }
}
