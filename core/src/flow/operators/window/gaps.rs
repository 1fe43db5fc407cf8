//! Windows whose bounds follow from their records: sessions and count windows.
//!
//! Each key has a row with its windows, in the order of time. Sessions of a key are always at least
//! the gap apart: a record that comes between two of them makes them one.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::conversion::{Conversion, Nothing, StoredType, skip_state};
use crate::api::key::Key;
use crate::api::record::{Malformed, Meta, Record};
use crate::api::state::State;
use crate::api::window::{Firing, Window};
use crate::fault::Fault;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::operators::aggregate::mergeable::Merging;
use crate::flow::operators::window::spans::saved_span;
use crate::flow::operators::window::triggers::{Emission, Results};
use crate::flow::state::saved::Snapshotted;
use crate::flow::state::{Handle, Keep, Row, RowValue, Rows, Shape};
use crate::time::{Duration, EventTime, MICRO};

/// What ends a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bounds {
    /// A time without records.
    Gap {
        /// Records that are less than this apart belong together.
        gap: Duration,
        /// How long behind its end a session still takes records.
        lateness: Duration,
    },
    /// This number of records.
    Records(u64),
}

impl Bounds {
    fn describe(self) -> String {
        match self {
            Self::Gap { gap, .. } => format!("sessions with a gap of {}", saved_span(gap)),
            Self::Records(number) => format!("windows of {number} records"),
        }
    }

    /// True if a record belongs to a window, or makes it one with others.
    fn touches<V>(self, open: &Open<V>, at: EventTime) -> bool {
        match self {
            Self::Gap { gap, .. } => {
                let nearest = at.clamp(open.first, open.last);
                at == nearest || u128::from(at.0.abs_diff(nearest.0)) < gap.as_micros()
            }
            Self::Records(_) => true,
        }
    }

    /// True if a window ends with this number of records.
    const fn is_full(self, records: u64) -> bool {
        matches!(self, Self::Records(most) if records >= most)
    }

    /// The end of a window: the first time behind it.
    fn end<V>(self, open: &Open<V>) -> EventTime {
        match self {
            Self::Gap { gap, .. } => open.last + gap,
            Self::Records(_) => open.last + MICRO,
        }
    }

    /// The event time of a result that no record has caused. A count window stays open while the
    /// watermark passes its records: with their time, its result would be late.
    fn time_of(self, window: Window, watermark: EventTime) -> EventTime {
        let last = EventTime(window.end.0 - 1);
        match self {
            Self::Gap { .. } => last,
            Self::Records(_) => last.max(watermark),
        }
    }
}

/// A window of a key.
#[derive(Clone, Debug)]
pub(crate) struct Open<V> {
    first: EventTime,
    last: EventTime,
    records: u64,
    emission: Emission,
    /// None when it is over: then only its bounds are kept, so that no other session can touch it.
    value: Option<V>,
}

impl<V: State> State for Open<V> {
    fn save(&self, out: &mut Vec<u8>) {
        <(EventTime, EventTime, u64)>::encode(&(self.first, self.last, self.records), out);
        self.emission.save(self.value.is_some(), out);
        if let Some(value) = &self.value {
            value.save(out);
        }
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let (first, last, records) = <(EventTime, EventTime, u64)>::decode(input)?;
        let (emission, has_value) = Emission::load(input)?;
        let value = has_value.then(|| V::load(input)).transpose()?;
        Ok(Self { first, last, records, emission, value })
    }

    fn heap_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, State::heap_bytes)
    }

    fn state_name(out: &mut String) {
        V::state_name(out);
    }
}

/// The windows of a key, in the order of time.
#[derive(Clone, Debug)]
pub(crate) struct Opens<V>(Vec<Open<V>>);

impl<V: State> State for Opens<V> {
    fn save(&self, out: &mut Vec<u8>) {
        u64::encode(&(self.0.len() as u64), out);
        self.0.iter().for_each(|open| open.save(out));
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        (0..u64::decode(input)?).map(|_| Open::load(input)).collect::<Result<_, _>>().map(Self)
    }

    fn heap_bytes(&self) -> usize {
        let own = self.0.capacity() * size_of::<Open<V>>();
        own + self.0.iter().map(State::heap_bytes).sum::<usize>()
    }

    fn state_name(out: &mut String) {
        out.push_str("sessions ");
        V::state_name(out);
    }

    fn state_fields(out: &mut String) {
        out.push_str("sessions ");
        V::state_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("sessions ")?;
        let value = V::stored_state(stored)?;
        if value.is_same() {
            return Some(Conversion::Same(skip_state::<Self>));
        }
        Some(Conversion::Other(Box::new(move |input, out| {
            let count = u64::decode(input)?;
            u64::encode(&count, out);
            (0..count).try_for_each(|_| {
                let before = *input;
                let open = Open::<Nothing>::load(input)?;
                out.extend_from_slice(&before[..before.len() - input.len()]);
                if open.value.is_some() { value.apply(input, out) } else { Ok(()) }
            })
        })))
    }

    fn note_epoch(&mut self, epoch: u32) {
        let values = self.0.iter_mut().filter_map(|open| open.value.as_mut());
        values.for_each(|value| value.note_epoch(epoch));
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let mut growths = self.0.iter().map(|open| open.value.as_ref()?.growth_since(epoch));
        // Most values are saved as a whole, and then nothing is copied here.
        let known = growths.by_ref().enumerate().find_map(|(place, it)| Some((place, it?)));
        let (place, growth) = known?;
        let growths = (0..place).map(|_| None).chain([Some(growth)]).chain(growths);
        let opens = self.0.iter().zip(growths).map(|(open, growth)| {
            if growth.is_none() {
                return open.clone();
            }
            let Open { first, last, records, .. } = *open;
            let emission = Emission { is_growth: true, ..open.emission };
            Open { first, last, records, emission, value: growth }
        });
        Some(Self(opens.collect()))
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        let mut before = core::mem::replace(&mut self.0, growth.0);
        for open in self.0.iter_mut().filter(|open| open.emission.is_growth) {
            open.emission.is_growth = false;
            // A session only gets longer. If it meets later ones, it adds their values to its own.
            // So it goes on with the value of the first one that lies in it.
            let first = before.iter_mut().find(|earlier| earlier.first >= open.first);
            let value = first.and_then(|earlier| earlier.value.take());
            let (Some(mut value), Some(added)) = (value, open.value.take()) else {
                return Err(Malformed::new("session"));
            };
            value.grow(added)?;
            open.value = Some(value);
        }
        Ok(())
    }
}

impl<K: Key, V: State> RowValue<K> for Opens<V> {}

/// What has become of a record.
enum Added<V> {
    /// It is in a window that goes on.
    Kept,
    /// It came too late.
    Late,
    /// Its window has to be emitted now.
    Shown(Window, V, Firing),
}

/// The windows that a record touches: they are neighbours. If there are none, the place of a new
/// one.
fn touched<V>(bounds: Bounds, opens: &[Open<V>], at: EventTime) -> Range<usize> {
    // A key can have thousands of sessions while the clock stands still.
    let start = opens.partition_point(|open| open.last < at && !bounds.touches(open, at));
    let more = opens[start..].iter().take_while(|open| bounds.touches(open, at)).count();
    start..start + more
}

/// Adds a record to the windows of its key. It depends on nothing but its arguments, so that it can
/// be repeated when a panic is undone.
fn add<T, K, A, R>(
    bounds: Bounds,
    aggregator: &A,
    results: &R,
    opens: &mut Vec<Open<A::Value>>,
    at: EventTime,
    clock: EventTime,
    view: T::View<'_>,
) -> Added<A::Value>
where
    T: Record,
    K: Key,
    A: Merging<T>,
    R: Results<K, A::Out>,
{
    // A session of its own would be over, so it does not extend another one either.
    if let Bounds::Gap { gap, lateness } = bounds
        && at + gap + lateness <= clock
    {
        return Added::Late;
    }
    let places = touched(bounds, opens, at);
    if opens[places.clone()].iter().any(|open| open.value.is_none()) {
        return Added::Late;
    }
    let holds = |value: &A::Value| aggregator.peek(value, &|shown| results.holds(shown));
    let is_held = |open: &Open<A::Value>| open.value.as_ref().is_some_and(holds);
    let held = R::IS_EARLY && opens[places.clone()].iter().any(is_held);
    let place = places.start;
    if places.is_empty() {
        let (value, emission) = (Some(aggregator.first(view)), Emission::default());
        opens.insert(place, Open { first: at, last: at, records: 1, emission, value });
    } else {
        let later: Vec<_> = opens.drain(place + 1..places.end).collect();
        let open = &mut opens[place];
        let Some(value) = &mut open.value else { unreachable!("it was looked for above") };
        aggregator.add(value, view);
        open.records += 1;
        (open.first, open.last) = (open.first.min(at), open.last.max(at));
        for other in later {
            open.records += other.records;
            open.last = open.last.max(other.last);
            open.emission.absorb(other.emission);
            if let Some(later) = other.value {
                aggregator.merge(value, later);
            }
        }
    }
    let open = &mut opens[place];
    let window = Window { start: open.first, end: bounds.end(open) };
    if bounds.is_full(open.records) {
        let value = opens.remove(place).value;
        return value.map_or(Added::Kept, |value| Added::Shown(window, value, Firing::Last));
    }
    let Some(value) = &open.value else { unreachable!("it was looked for above") };
    if matches!(bounds, Bounds::Gap { .. }) && window.end <= clock {
        return Added::Shown(window, value.clone(), open.emission.fire());
    }
    // A session that was emitted goes on if its end has moved behind the clock.
    open.emission.fired = false;
    let is_due = |unseen| results.is_enough(unseen) || !held && holds(value);
    if R::IS_EARLY && open.emission.count(is_due) {
        return Added::Shown(window, value.clone(), Firing::Early);
    }
    Added::Kept
}

/// How the windows of a key are cut back to what they were before a record.
pub(crate) enum Mark {
    /// A window begins at this place and changes no other one. If the record panicked first, there
    /// are still only the others.
    Begun { place: usize, others: usize },
    /// One window grows.
    Grown { place: usize, before: (EventTime, EventTime, u64, Emission), mark: usize },
}

/// The windows of each key.
pub(crate) struct SessionStep<T: Record, K: Key, KF, A: Merging<T>, R> {
    key: KF,
    aggregator: A,
    results: R,
    bounds: Bounds,
    rows: Rows<K, Opens<A::Value>, Mark>,
    /// The last watermark before the present one. What the task has passed on is not later.
    passed: EventTime,
    types: PhantomData<fn(T)>,
}

impl<T, K, KF, A, R> SessionStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    A: Merging<T>,
    R: Results<K, A::Out>,
{
    pub(crate) fn new(
        key: KF,
        aggregator: A,
        results: R,
        bounds: Bounds,
        groups: (Range<u32>, u32),
    ) -> Self {
        let rows = Rows::new(groups, Shape::new(bounds.describe())).paced(results.span());
        Self { key, aggregator, results, bounds, rows, passed: EventTime::MIN, types: PhantomData }
    }

    /// Emits the windows of one key that have changed and are not over.
    fn emit_early(&mut self, entry: Handle, out: &mut Emitted<R::Out, T>) {
        let mut changed = Vec::new();
        for open in &mut self.rows.value_mut(entry).value.0 {
            if core::mem::take(&mut open.emission.unseen) > 0
                && let Some(value) = &open.value
            {
                let window = Window { start: open.first, end: self.bounds.end(open) };
                changed.push((window, value.clone()));
            }
        }
        for (window, value) in changed {
            let (key, shown) = (self.rows.key(entry), self.aggregator.show(value));
            let result = R::result(key, window, shown, Firing::Early);
            out.push(self.bounds.time_of(window, self.rows.clocks().now()), &result);
        }
    }
}

/// When a row has something to do next.
fn wake<V>(bounds: Bounds, opens: &[Open<V>], clock: EventTime) -> EventTime {
    let Bounds::Gap { gap, lateness } = bounds else { return EventTime::MAX };
    let mut next = EventTime::MAX;
    for open in opens {
        let due = match (open.emission.fired, &open.value) {
            (false, _) => bounds.end(open),
            (true, Some(_)) => bounds.end(open) + lateness,
            (true, None) => bounds.end(open) + lateness + gap,
        };
        if due <= clock {
            continue;
        }
        next = next.min(due);
        if !open.emission.fired {
            // Those that follow end later.
            break;
        }
    }
    next
}

impl<T, K, KF, A, R> StatefulOperator for SessionStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Merging<T>,
    R: Results<K, A::Out>,
{
    type In = T;
    type Out = R::Out;
    type Side = T;
    type Store = Rows<K, Opens<A::Value>, Mark>;

    fn store(&self) -> &Self::Store {
        &self.rows
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.rows
    }

    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut Emitted<Self::Out, T>,
        _: &Cx<'_>,
    ) {
        let Self { aggregator, results, bounds, rows, .. } = self;
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let clock = rows.clocks().of(hash);
        let make = || Row::new(Opens(Vec::new()));
        let (entry, row, inserted) = rows.update(hash, &key, make, |row| {
            let opens = &row.value.0;
            let places = touched(*bounds, opens, meta.at);
            let place = places.start;
            // A window that becomes full is gone, and cannot be cut.
            let only = opens.get(place).filter(|_| places.len() == 1);
            let only = only.filter(|open| !bounds.is_full(open.records + 1));
            match only.and_then(|open| Some((open, aggregator.mark(open.value.as_ref()?)?))) {
                Some((open, mark)) => {
                    let before = (open.first, open.last, open.records, open.emission);
                    Keep::Mark(Mark::Grown { place, before, mark })
                }
                None if places.is_empty() => Keep::Mark(Mark::Begun { place, others: opens.len() }),
                None => Keep::Copy { offset, mark: None },
            }
        });
        let opens = &mut row.value.0;
        let added =
            add::<T, K, A, R>(*bounds, aggregator, results, opens, meta.at, clock, view.clone());
        let is_empty = opens.is_empty();
        let due = wake(*bounds, opens, clock);
        match added {
            Added::Kept => rows.note_changed(entry),
            Added::Late => {
                rows.count_late(1);
                out.push_side(meta.at, view);
            }
            Added::Shown(window, value, firing) => {
                let result = R::result(key, window, aggregator.show(value), firing);
                out.push(EventTime(window.end.0 - 1), &result);
            }
        }
        if is_empty {
            rows.remove(entry);
        } else if inserted || due < EventTime::MAX {
            rows.wake_at(entry, due);
        }
    }

    fn take_back(&mut self, work: Option<&Work>) {
        let Self { key, aggregator, results, bounds, rows, .. } = self;
        let cut = |row: &mut Row<Opens<A::Value>>, mark| match mark {
            Mark::Begun { place, others } if row.value.0.len() > others => {
                row.value.0.remove(place);
            }
            Mark::Begun { .. } => {}
            Mark::Grown { place, before, mark } => {
                let open = &mut row.value.0[place];
                (open.first, open.last, open.records, open.emission) = before;
                if let Some(value) = &mut open.value {
                    aggregator.cut(value, mark);
                }
            }
        };
        rows.take_back::<T>(work, cut, |rows, entry, row, at, view| {
            let key = key.key(view);
            let hash = K::hash(&key, 0);
            if rows.get(hash, &key).is_some_and(|(other, _)| other == entry) {
                let (opens, clock) = (&mut row.value.0, rows.clocks().of(hash));
                add::<T, K, A, R>(*bounds, aggregator, results, opens, at, clock, view.clone());
            }
        });
    }

    /// Looks at the windows of one key.
    fn due(&mut self, out: &mut Emitted<Self::Out, T>, cx: &Cx<'_>) -> Result<bool, String> {
        let Some(entry) = self.rows.next_due() else {
            let Some(entry) = self.rows.next_changed(cx.wall) else { return Ok(false) };
            self.emit_early(entry, out);
            return Ok(true);
        };
        let (bounds, clock) = (self.bounds, self.rows.clock_of(entry));
        let mut opens = core::mem::take(&mut self.rows.value_mut(entry).value.0);
        let (lateness, gap) = match bounds {
            Bounds::Gap { gap, lateness } => (lateness, gap),
            Bounds::Records(_) => (Duration::ZERO, Duration::ZERO),
        };
        for open in &mut opens {
            let end = bounds.end(open);
            if end > clock {
                continue;
            }
            let is_over = end + lateness <= clock;
            if !open.emission.fired {
                let firing = open.emission.fire();
                let value = if is_over { open.value.take() } else { open.value.clone() };
                if let Some(value) = value {
                    let window = Window { start: open.first, end };
                    let shown = self.aggregator.show(value);
                    let result = R::result(self.rows.key(entry), window, shown, firing);
                    out.push(bounds.time_of(window, self.passed), &result);
                }
            }
            if is_over {
                open.value = None;
            }
        }
        // A record that touches a session that is over is late. After another gap, each record that
        // could do so is late by itself.
        opens.retain(|open| bounds.end(open) + lateness + gap > clock);
        if opens.is_empty() {
            self.rows.discard(entry);
            return Ok(true);
        }
        let due = wake(bounds, &opens, clock);
        self.rows.value_mut(entry).value.0 = opens;
        self.rows.wake_at(entry, due);
        Ok(true)
    }

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.rows.clocks().owns(K::hash(&self.key.key(view), 0))
    }

    fn on_watermark(&mut self, at: EventTime, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        if at > self.rows.clocks().now() {
            self.passed = self.rows.clocks().now();
        }
        self.rows.advance(at);
    }

    fn spoil(&mut self, fault: Fault) {
        if fault == Fault::ForgetSessionEnds {
            let forget = |open: &mut Open<A::Value>| open.last = open.first;
            self.rows.change_all(|row| row.value.0.iter_mut().for_each(forget));
        }
    }

    fn start(&mut self, _: &mut Emitted<Self::Out, T>, _: &Cx<'_>) {
        let bounds = self.bounds;
        if matches!(bounds, Bounds::Records(_)) && self.rows.has_gap() {
            // A window with these records may have become full, and may have been emitted.
            self.rows.discard_where(|_| true);
        }
        self.rows.wake_restored(|_, row, _| Some(wake(bounds, &row.value.0, EventTime::MIN)));
        self.rows.note_restored(|row| row.value.0.iter().any(|open| open.emission.unseen > 0));
    }

    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        if matches!(self.bounds, Bounds::Records(_)) {
            return None;
        }
        let end = self.rows.next_result(|_, opens| {
            let open = opens.0.iter().filter(|open| !open.emission.fired);
            open.map(|open| self.bounds.end(open)).min()
        });
        end.map(|end| (end, None))
    }
}
