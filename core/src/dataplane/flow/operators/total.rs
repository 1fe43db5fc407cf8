//! Totals over records that replace each other.
//!
//! [`RowSummands`] has what each row adds to a total, by the key of the row. It tells the tasks of
//! the totals what to take back and what to add, and [`Replace`] does that. The changes of a row go
//! through one channel, so nothing is taken back before it was added.

use core::marker::PhantomData;
use core::ops::{Add, Sub};

use crate::api::key::Key;
use crate::api::process::forgotten::DELETION_KEPT;
use crate::api::process::{Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record, encoded};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::Aggregator;
use crate::time::{Duration, EventTime};

/// A number that a total can take back exactly, such as an integer.
#[diagnostic::on_unimplemented(
    message = "a total cannot take `{Self}` back exactly",
    note = "add up whole numbers, such as cents: with floating point, a rounding error would stay \
            in the total for ever"
)]
pub trait Amount: Owned + Copy + Default + Ord + Add<Output = Self> + Sub<Output = Self> {}

impl<V: Owned + Copy + Default + Ord + Add<Output = V> + Sub<Output = V>> Amount for V {}

/// The key of the total to which a row belongs, and what it adds; none if it belongs to no total.
pub(crate) type Summand<G, V> = Option<(G, V)>;

/// The key of a total, what is taken back from it, and what is added.
pub(crate) type TotalDelta<G, V> = (G, V, V);

/// Which record of a key is the newest, and for how long it can be replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowReplacement {
    /// True if it is the one with the latest event time, and not the one that came last.
    pub(crate) by_time: bool,
    /// True if records of one key and time can overtake each other.
    pub(crate) has_ties: bool,
    pub(crate) has_watermarks: bool,
    pub(crate) time_to_live: Option<Duration>,
}

impl RowReplacement {
    /// Gives a row the part of a record of the time `at`, and emits how the totals change. Returns
    /// false if the row has a newer part.
    pub(crate) fn replace<G: Owned, V: Amount>(
        self,
        row: &mut Option<(EventTime, Summand<G, V>)>,
        at: EventTime,
        part: Summand<G, V>,
        mut emit: impl FnMut(TotalDelta<G, V>),
    ) -> bool {
        let since = row.as_ref().map_or(at, |(since, _)| *since);
        if self.by_time && since > at {
            return false;
        }
        let before = row.replace((since.max(at), part.clone()));
        match (before.and_then(|(_, part)| part), part) {
            // One change, so that the total never lacks the row.
            (Some((from, old)), Some((to, new))) if encoded::<G>(&from) == encoded::<G>(&to) => {
                if old != new {
                    emit((to, old, new));
                }
            }
            (before, part) => {
                if let Some((from, old)) = before {
                    emit((from, old, V::default()));
                }
                if let Some((to, new)) = part {
                    emit((to, V::default(), new));
                }
            }
        }
        true
    }
}

/// What each row adds to a total.
pub(crate) struct RowSummands<K, T, G, V, F> {
    rule: RowReplacement,
    part: F,
    /// The latest time of the row, and its part.
    row: ValueState<(EventTime, Summand<G, V>)>,
    /// When the row is forgotten.
    until: ValueState<EventTime>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T, G, V, F> RowSummands<K, T, G, V, F> {
    pub(crate) fn new(rule: RowReplacement, part: F) -> Self {
        let (row, until) = (ValueState::default(), ValueState::default());
        Self { rule, part, row, until, types: PhantomData }
    }
}

impl<K, T, G, V, F: Clone> Clone for RowSummands<K, T, G, V, F> {
    fn clone(&self) -> Self {
        Self { part: self.part.clone(), ..*self }
    }
}

impl<K, T, G, V, F> Process for RowSummands<K, T, G, V, F>
where
    K: Key,
    T: Record,
    G: Owned,
    V: Amount,
    F: Fn(T::View<'_>) -> Option<(G, V)> + Clone + Send + Sync + 'static,
{
    type Key = K;
    type In = T;
    type Out = TotalDelta<G, V>;
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.row = states.value("row");
        self.until = states.value("until");
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, Self::Out, T>) {
        let (at, mut row) = (cx.at, cx.get(self.row));
        let can_expire = self.rule.has_watermarks && cx.watermark < EventTime::MAX;
        let is_old = self.rule.time_to_live.is_some_and(|span| at + span <= cx.watermark);
        if can_expire && is_old && row.is_none() {
            // What it replaces may be forgotten, and would stay in the total beside it.
            return cx.push_late(&record);
        }
        let part = (self.part)(record);
        if self.rule.by_time && self.rule.time_to_live.is_none() && row.is_none() && part.is_some()
        {
            cx.forgotten.note_row(at);
        }
        let is_tie = self.rule.has_ties && row.as_ref().is_some_and(|(since, _)| *since == at);
        let emit = |change| {
            if is_tie {
                cx.ties.note(at);
            }
            cx.emit(change);
        };
        if !self.rule.replace::<G, V>(&mut row, at, part, emit) {
            return;
        }
        if let Some(until) = cx.get(self.until) {
            cx.clear_event_timer(until);
            cx.clear(self.until);
        }
        // The time of a deleted row matters only if an older record can follow.
        let has_time = self.rule.by_time && at > EventTime::MIN;
        let Some(row) = row.filter(|(_, part)| part.is_some() || has_time) else {
            return cx.clear(self.row);
        };
        cx.set(self.row, &row);
        let kept = self.rule.time_to_live.or_else(|| row.1.is_none().then_some(DELETION_KEPT));
        if let Some(kept) = kept.filter(|_| can_expire) {
            let until = row.0.max(cx.watermark) + kept;
            cx.set(self.until, &until);
            cx.set_event_timer(until);
        }
    }

    fn on_event_timer(
        &mut self,
        at: EventTime,
        _: K::View<'_>,
        cx: &mut ProcessContext<'_, Self::Out, T>,
    ) {
        // Records can follow the last watermark: what an operator emits at the end of its input.
        if cx.watermark < EventTime::MAX && cx.get(self.until) == Some(at) {
            if let Some((since, None)) = cx.get(self.row) {
                cx.forgotten.note_deletion(since);
            }
            cx.clear(self.row);
            cx.clear(self.until);
        }
    }
}

/// The key of the total that a [`TotalDelta`] is for.
#[derive(Clone, Copy, Debug)]
pub struct KeyOfTotal;

impl<G: Key + Owned, V: Amount> KeyFn<TotalDelta<G, V>, G> for KeyOfTotal {
    fn key<'r>(&self, view: &'r <TotalDelta<G, V> as Record>::View<'_>) -> G::View<'r> {
        view.0.clone()
    }
}

/// Takes the old amount of a row back, and adds its new one.
#[derive(Clone, Copy, Debug)]
pub struct Replace;

impl<G: Owned, V: Amount> Aggregator<TotalDelta<G, V>> for Replace {
    type Value = V;

    fn first(&self, (_, old, new): <TotalDelta<G, V> as Record>::View<'_>) -> V {
        new - old
    }

    fn add(&self, total: &mut V, (_, old, new): <TotalDelta<G, V> as Record>::View<'_>) {
        *total = *total - old + new;
    }
}
