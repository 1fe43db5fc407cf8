//! Joins by a foreign key: two tables, of which the rows of the left one name a row of the right
//! one.
//!
//! [`LeftRows`] has the left rows by their own key. It tells the tasks of the foreign keys what has
//! changed: also that a row is gone, because it names another row now. [`ForeignKeyJoin`] has the
//! rows of both tables by the foreign key, and emits those that have changed. Its results go to
//! [`NewestResults`](super::newest::NewestResults).
//!
//! The first two wait until the clock has passed a time, and then apply all changes of this time.
//! So the result does not depend on which table is ahead. The order in which records come counts
//! only for those of one key and time.
//!
//! A row that comes after the clock has passed its time is a change at the time of the clock,
//! unless a newer one of its key is known. So its results are not late for the next operator.

use alloc::vec::Vec;
use core::iter::repeat_n;
use core::marker::PhantomData;

use crate::api::either::Either;
use crate::api::key::Key;
use crate::api::process::{MapState, Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record, encoded};
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::join::newest::{RowVersion, VersionedRow};
use crate::dataplane::flow::operators::join::table::{IsDeleteFn, RowArrivals};
use crate::dataplane::flow::state::clocks::LAST;
use crate::time::{Duration, EventTime, MICRO};

/// What has become of a left row: the foreign key, the row's own key, and the row. Without the row,
/// it does not have this foreign key any more. Without its own key, it came too late. A row that
/// deletes its key has the foreign key of the row before, if there was one.
pub(crate) type LeftChange<F, P, T> = (F, Option<P>, Option<T>);

/// Makes the result of a left key, if it has one. Gets the key, its row unless that was deleted,
/// and the right row that this names.
pub(crate) type PairFn<P, T, U, O> = fn(P, Option<T>, Option<U>) -> Option<O>;

fn is_deleted<T>(deletes: Option<&IsDeleteFn<T>>, row: &T) -> bool {
    deletes.is_some_and(|deletes| deletes(row))
}

/// True if a row could bring a deleted key back.
fn can_return<T>(deletes: Option<&IsDeleteFn<T>>, row: &T) -> bool {
    deletes.is_some_and(|deletes| !deletes(row))
}

/// The foreign key of a [`LeftChange`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForeignKey;

impl<F: Key + Owned, P: Owned, T: Owned> KeyFn<LeftChange<F, P, T>, F> for ForeignKey {
    fn key<'r>(&self, view: &'r <LeftChange<F, P, T> as Record>::View<'_>) -> F::View<'r> {
        view.0.clone()
    }
}

/// For how long a row counts if no newer one comes.
#[derive(Clone, Copy, Debug)]
struct RowExpiry {
    after: Option<Duration>,
    /// When the key is woken to look whether its row is over.
    next: ValueState<EventTime>,
}

impl RowExpiry {
    fn new(after: Option<Duration>) -> Self {
        Self { after: after.map(|after| after.max(MICRO)), next: ValueState::default() }
    }

    /// True if a row of the time `since` does not count any more.
    fn is_over(self, since: EventTime, at: EventTime) -> bool {
        self.after.is_some_and(|after| since + after <= at)
    }

    /// Wakes the key when its row of the time `since` is over, unless that happens before. There is
    /// at most one such timer for each key.
    fn watch<O: Record, S: Record>(
        self,
        since: Option<EventTime>,
        at: EventTime,
        cx: &mut ProcessContext<'_, O, S>,
    ) {
        let Some(after) = self.after else { return };
        let Some(since) = since else { return cx.clear(self.next) };
        if cx.get(self.next).is_none_or(|next| next <= at) {
            let next = since + after;
            cx.set(self.next, &next);
            cx.set_event_timer(next + MICRO);
        }
    }
}

/// The left rows by their own key.
#[derive(Clone)]
pub(crate) struct LeftRows<P, T, F, G> {
    foreign: G,
    deletes: Option<IsDeleteFn<T>>,
    expiry: RowExpiry,
    /// The rows that the clock has not passed, with their foreign keys, by time.
    waiting: MapState<EventTime, (F, T)>,
    /// The time and the foreign key of the newest row that it has passed.
    last: ValueState<(EventTime, F)>,
    arrivals: RowArrivals<(F, T)>,
    types: PhantomData<fn() -> P>,
}

impl<P, T: Owned, F: Owned, G> LeftRows<P, T, F, G> {
    pub(crate) fn new(
        foreign: G,
        deletes: Option<IsDeleteFn<T>>,
        time_to_live: Option<Duration>,
        is_in_order: bool,
    ) -> Self {
        Self {
            foreign,
            deletes,
            expiry: RowExpiry::new(time_to_live),
            waiting: MapState::default(),
            last: ValueState::default(),
            arrivals: RowArrivals::new(time_to_live, is_in_order),
            types: PhantomData,
        }
    }
}

impl<P, T, F, G> Process for LeftRows<P, T, F, G>
where
    P: Key + Owned,
    T: Owned,
    F: Key + Owned,
    G: Fn(&T) -> F + Clone + Send + Sync + 'static,
{
    type Key = P;
    type In = T;
    type Out = LeftChange<F, P, T>;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.waiting = states.map("waiting");
        self.last = states.value("last");
        self.expiry.next = states.value("expiry");
        self.arrivals.open(states);
    }

    fn on_record(&mut self, row: T, cx: &mut ProcessContext<'_, Self::Out, ()>) {
        let foreign = (self.foreign)(&row);
        // If the job's function panics, it does so here, where the row can be quarantined.
        let can_return = can_return(self.deletes.as_ref(), &row);
        if cx.at < cx.watermark {
            let since = cx.get(self.last).map(|(since, _)| since);
            if let Some((foreign, row)) = self.arrivals.offer((foreign, row), since, can_return, cx)
            {
                cx.emit((foreign, None, Some(row)));
            }
            return;
        }
        let at = cx.at.min(LAST);
        cx.push_at(self.waiting, &at, &(foreign, row));
        cx.set_event_timer(at + MICRO);
    }

    fn on_event_timer(
        &mut self,
        now: EventTime,
        key: P,
        cx: &mut ProcessContext<'_, Self::Out, ()>,
    ) {
        let at = now - MICRO;
        let last = cx.get(self.last);
        let overdue = self.arrivals.pass(at, cx);
        let newest = self.arrivals.last(cx.take_at(self.waiting, &at), at, cx).or(overdue);
        let Some((since, (foreign, row))) = newest else {
            let over = last.clone().filter(|(since, _)| self.expiry.is_over(*since, at));
            let since = last.filter(|_| over.is_none()).map(|(since, _)| since);
            if let Some((_, foreign)) = over {
                cx.clear(self.last);
                cx.emit_at(at, (foreign, Some(key), None));
            }
            return self.expiry.watch(since, at, cx);
        };
        if is_deleted(self.deletes.as_ref(), &row) {
            cx.clear(self.last);
            self.arrivals.delete(since, at, cx);
            cx.emit_at(at, (last.map_or(foreign, |(_, before)| before), Some(key), Some(row)));
            return self.expiry.watch(None, at, cx);
        }
        let moved = last.filter(|(_, before)| encoded::<F>(before) != encoded::<F>(&foreign));
        if let Some((_, before)) = moved {
            cx.emit_at(at, (before, Some(key.clone()), None));
        }
        cx.set(self.last, &(since, foreign.clone()));
        cx.emit_at(at, (foreign, Some(key), Some(row)));
        self.expiry.watch(Some(since), at, cx);
    }
}

/// What [`ForeignKeyJoin`] has not applied yet: a left row, or that it is gone; or a right row.
type PendingRow<P, T, U> = Either<(P, Option<T>), U>;

type JoinContext<'a, P, T, U, O> = ProcessContext<'a, VersionedRow<P, O>, Either<T, U>>;

/// The rows of both tables by the foreign key.
pub(crate) struct ForeignKeyJoin<F, P, T, U, O> {
    pairing: PairFn<P, T, U, O>,
    left_deletes: Option<IsDeleteFn<T>>,
    right_deletes: Option<IsDeleteFn<U>>,
    expiry: RowExpiry,
    /// The changes that the clock has not passed, by time.
    waiting: MapState<EventTime, PendingRow<P, T, U>>,
    /// The left rows with this foreign key, by their own key.
    rows: MapState<P, T>,
    /// The version of each of these rows. Those that a release has saved lack it.
    versions: MapState<P, RowVersion>,
    /// The versions of the left rows that wait, in their order.
    waiting_versions: MapState<EventTime, RowVersion>,
    /// The newest right row, and its time.
    other: ValueState<(EventTime, U)>,
    arrivals: RowArrivals<U>,
    /// The keys of the left rows that the timer at hand emits, encoded, and where to continue.
    changed: (Vec<u8>, usize),
    types: PhantomData<fn() -> F>,
}

impl<F, P: Owned, T: Owned, U: Owned, O: Owned> ForeignKeyJoin<F, P, T, U, O> {
    pub(crate) fn new(
        pairing: PairFn<P, T, U, O>,
        left_deletes: Option<IsDeleteFn<T>>,
        right_deletes: Option<IsDeleteFn<U>>,
        time_to_live: Option<Duration>,
        is_in_order: bool,
    ) -> Self {
        Self {
            pairing,
            left_deletes,
            right_deletes,
            expiry: RowExpiry::new(time_to_live),
            waiting: MapState::default(),
            rows: MapState::default(),
            versions: MapState::default(),
            waiting_versions: MapState::default(),
            other: ValueState::default(),
            arrivals: RowArrivals::new(time_to_live, is_in_order),
            changed: (Vec::new(), 0),
            types: PhantomData,
        }
    }

    /// Removes a left row.
    fn remove(&self, key: &P, cx: &mut JoinContext<'_, P, T, U, O>) {
        cx.map_remove(self.rows, key);
        cx.map_remove(self.versions, key);
    }

    /// Applies all changes of a time, and notes the left rows that have new results.
    fn apply(&mut self, at: EventTime, cx: &mut JoinContext<'_, P, T, U, O>) {
        let (overdue, mut others, mut changed) =
            (self.arrivals.pass(at, cx), Vec::new(), Vec::new());
        let changes = cx.take_at(self.waiting, &at);
        let versions = cx.take_at(self.waiting_versions, &at);
        // Rows that a release has saved come first, and have no version.
        let rows = changes.iter().filter(|it| matches!(it, Either::Left((_, Some(_))))).count();
        let mut versions = repeat_n(at, rows.saturating_sub(versions.len())).chain(versions);
        for change in changes {
            match change {
                Either::Left((key, None)) => self.remove(&key, cx),
                Either::Left((key, Some(row))) => {
                    cx.map_set(self.rows, &key, &row);
                    cx.map_set(self.versions, &key, &versions.next().unwrap_or(at));
                    P::encode(&key, &mut changed);
                }
                Either::Right(row) => others.push(row),
            }
        }
        let newest = self.arrivals.last(others, at, cx).or(overdue);
        let is_new = newest.is_some();
        let before = || cx.get(self.other).filter(|(since, _)| !self.expiry.is_over(*since, at));
        let mut other = newest.or_else(before);
        let deletes = self.right_deletes.as_ref();
        if let Some((since, _)) = other.take_if(|(_, row)| is_deleted(deletes, &*row)) {
            self.arrivals.delete(since, at, cx);
        }
        match &other {
            None => cx.clear(self.other),
            Some(other) if is_new => cx.set(self.other, other),
            Some(_) => {}
        }
        self.expiry.watch(other.as_ref().map(|(since, _)| *since), at, cx);
        if is_new {
            changed.clear();
            cx.map_keys(self.rows).iter().for_each(|key| P::encode(key, &mut changed));
        }
        self.changed = (changed, 0);
    }
}

impl<F, P, T, U, O> Clone for ForeignKeyJoin<F, P, T, U, O> {
    fn clone(&self) -> Self {
        Self {
            left_deletes: self.left_deletes.clone(),
            right_deletes: self.right_deletes.clone(),
            changed: (Vec::new(), 0),
            ..*self
        }
    }
}

impl<F, P, T, U, O> Process for ForeignKeyJoin<F, P, T, U, O>
where
    F: Key + Owned,
    P: Key + Owned,
    T: Owned,
    U: Owned,
    O: Owned,
{
    type Key = F;
    type In = Either<LeftChange<F, P, T>, U>;
    type Out = VersionedRow<P, O>;
    type Side = Either<T, U>;

    fn open(&mut self, states: &mut States) {
        self.waiting = states.map("waiting");
        self.rows = states.map("rows");
        self.other = states.value("other");
        self.expiry.next = states.value("expiry");
        self.arrivals.open(states);
        self.versions = states.map("versions");
        self.waiting_versions = states.map("waiting versions");
    }

    fn on_record(
        &mut self,
        record: <Self::In as Record>::View<'_>,
        cx: &mut JoinContext<'_, P, T, U, O>,
    ) {
        let change: PendingRow<P, T, U> = match record {
            Either::Left((_, Some(key), row)) => Either::Left((key, row)),
            Either::Left((_, None, row)) => {
                return row.into_iter().for_each(|row| cx.push_late(&Either::Left(row)));
            }
            Either::Right(row) => {
                // If the job's function panics, it does so here, where the row can be quarantined.
                let can_return = can_return(self.right_deletes.as_ref(), &row);
                if cx.at < cx.watermark {
                    let since = cx.get(self.other).map(|(since, _)| since);
                    if let Some(row) = self.arrivals.offer(row, since, can_return, cx) {
                        cx.push_late(&Either::Right(row));
                    }
                    return;
                }
                Either::Right(row)
            }
        };
        // The row of a left table can be behind this clock. A result must not be earlier than
        // the one that it replaces.
        let at = cx.at.max(cx.watermark).min(LAST);
        cx.push_at(self.waiting, &at, &change);
        if matches!(change, Either::Left((_, Some(_)))) {
            let version = cx.at;
            cx.push_at(self.waiting_versions, &at, &version);
        }
        cx.set_event_timer(at + MICRO);
    }

    fn on_event_timer(&mut self, now: EventTime, _: F, cx: &mut JoinContext<'_, P, T, U, O>) {
        let at = now - MICRO;
        // Any number of left rows can name the same right one, so their results come in slices.
        if !core::mem::take(cx.more) {
            self.apply(at, cx);
        }
        let other = cx.get(self.other).map(|(_, other)| other);
        let (changed, next) = &self.changed;
        let mut rest = &changed[*next..];
        for _ in 0..RECORDS_PER_SLICE {
            if rest.is_empty() {
                break;
            }
            let key = P::decode(&mut rest).expect("the join encoded it");
            let Some(row) = cx.map_get(self.rows, &key) else { continue };
            let row = Some(row).filter(|row| !is_deleted(self.left_deletes.as_ref(), row));
            let version = cx.map_get(self.versions, &key).unwrap_or(RowVersion::MIN);
            let deletes = row.is_none();
            if deletes {
                self.remove(&key, cx);
            }
            if let Some(result) = (self.pairing)(key.clone(), row, other.clone()) {
                cx.emit_at(at, (key, version, deletes, result));
            }
        }
        *cx.more = !rest.is_empty();
        self.changed.1 = changed.len() - rest.len();
    }
}
