//! Which results a window gives: one when it is over, or also earlier ones.
//!
//! An early result is due after a number of records, when a condition begins to hold, or at the
//! multiples of a span of the wall clock. What has been emitted is a part of the state, so no
//! result is missing or repeated after a restart. Timers are not: at the start, what was due
//! meanwhile is emitted once, and then the next multiple counts.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::record::{Malformed, Owned, Record};
use crate::api::window::{Firing, Window};
use crate::time::Duration;

/// Which results a window gives, and what they look like.
pub trait Results<K: Record, V: Owned>: Clone + Send + Sync + 'static {
    /// A result.
    type Out: Record;

    /// True if there may be early results.
    const IS_EARLY: bool;

    /// A result.
    fn result(
        key: K::View<'_>,
        window: Window,
        value: V,
        firing: Firing,
    ) -> <Self::Out as Record>::View<'_>;

    /// The same windows, with results that say which one they are.
    fn early(self) -> Early<V>;

    /// The time between two early results, if there are any by the wall clock.
    fn span(&self) -> Option<Duration> {
        None
    }

    /// True if an early result is due after this number of records.
    fn is_enough(&self, _records: u32) -> bool {
        false
    }

    /// True if the author's condition holds for a value. An early result is due when it begins to.
    fn holds(&self, _value: &V) -> bool {
        false
    }
}

/// A result when the window is over, and one for each late record.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl<K: Record, V: Owned> Results<K, V> for Plain {
    type Out = (K, Window, V);

    const IS_EARLY: bool = false;

    #[inline(always)]
    fn result(key: K::View<'_>, window: Window, value: V, _: Firing) -> (K::View<'_>, Window, V) {
        (key, window, value)
    }

    fn early(self) -> Early<V> {
        Early { every: None, records: None, when: None }
    }
}

/// A condition on a value.
pub(crate) type TriggerFn<V> = Arc<dyn Fn(&V) -> bool + Send + Sync>;

/// Early results, too. Each result says which one it is.
#[derive(Clone)]
pub struct Early<V> {
    pub(crate) every: Option<Duration>,
    pub(crate) records: Option<u32>,
    pub(crate) when: Option<TriggerFn<V>>,
}

impl<K: Record, V: Owned> Results<K, V> for Early<V> {
    type Out = (K, Window, V, Firing);

    const IS_EARLY: bool = true;

    fn result(
        key: K::View<'_>,
        window: Window,
        value: V,
        firing: Firing,
    ) -> (K::View<'_>, Window, V, Firing) {
        (key, window, value, firing)
    }

    fn early(self) -> Self {
        self
    }

    fn span(&self) -> Option<Duration> {
        self.every
    }

    fn is_enough(&self, records: u32) -> bool {
        self.records.is_some_and(|enough| records >= enough)
    }

    fn holds(&self, value: &V) -> bool {
        self.when.as_ref().is_some_and(|holds| holds(value))
    }
}

/// What has been emitted of a window's value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EmittedSoFar {
    /// The present value has been emitted after the end of the window.
    pub(crate) fired: bool,
    /// An earlier value has been emitted after the end: the next one corrects it.
    pub(crate) corrects: bool,
    /// Records since the last early result; always 0 if the window gives none.
    pub(crate) unseen: u32,
    /// Only in a snapshot: the value is what was added to that of an earlier epoch.
    pub(crate) is_growth: bool,
}

/// The bits of the byte that is saved. The first release has written only the first.
const FIRED: u8 = 1;
const HAS_VALUE: u8 = 2;
const CORRECTS: u8 = 4;
const HAS_UNSEEN: u8 = 8;
const IS_GROWTH: u8 = 16;
const KNOWN: u8 = FIRED | HAS_VALUE | CORRECTS | HAS_UNSEEN | IS_GROWTH;

impl EmittedSoFar {
    /// The value is emitted after the end of its window. Gives which result that is.
    #[inline]
    pub(crate) const fn fire(&mut self) -> Firing {
        let firing = if self.corrects { Firing::Late } else { Firing::Last };
        *self = Self { fired: true, corrects: true, unseen: 0, is_growth: false };
        firing
    }

    /// Counts a record of a window that is not over. `is_due` gets the records since the last early
    /// result, and says whether another one is due. Returns that answer.
    #[inline]
    pub(crate) fn count(&mut self, is_due: impl FnOnce(u32) -> bool) -> bool {
        let unseen = self.unseen.saturating_add(1);
        let is_due = is_due(unseen);
        self.unseen = if is_due { 0 } else { unseen };
        is_due
    }

    /// The window has become one with another one, which was emitted as far as this says.
    pub(crate) const fn absorb(&mut self, other: Self) {
        self.corrects |= other.corrects;
        self.unseen = self.unseen.saturating_add(other.unseen);
    }

    /// Appends it, together with a flag of the owner.
    #[inline]
    pub(crate) fn save(self, has_value: bool, out: &mut Vec<u8>) {
        // A value that was emitted is corrected by the next one, so that needs no bit of its own.
        let bits = [
            (self.fired, FIRED),
            (has_value, HAS_VALUE),
            (self.corrects && !self.fired, CORRECTS),
            (self.unseen > 0, HAS_UNSEEN),
            (self.is_growth, IS_GROWTH),
        ];
        out.push(bits.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum());
        if self.unseen > 0 {
            u32::encode(&self.unseen, out);
        }
    }

    /// Takes what [`Self::save`] has written.
    pub(crate) fn load(input: &mut &[u8]) -> Result<(Self, bool), Malformed> {
        let bits = u8::decode(input)?;
        if bits & !KNOWN != 0 {
            return Err(Malformed::new("window"));
        }
        let fired = bits & FIRED != 0;
        let corrects = fired || bits & CORRECTS != 0;
        let unseen = if bits & HAS_UNSEEN == 0 { 0 } else { u32::decode(input)? };
        let is_growth = bits & IS_GROWTH != 0;
        Ok((Self { fired, corrects, unseen, is_growth }, bits & HAS_VALUE != 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_emitted_is_saved_as_in_the_first_release() {
        let saved = |emission: EmittedSoFar, has_value| {
            let mut bytes = Vec::new();
            emission.save(has_value, &mut bytes);
            let (read, value) = EmittedSoFar::load(&mut &*bytes).expect("it was saved");
            assert_eq!((read.fired, read.unseen), (emission.fired, emission.unseen));
            assert_eq!((read.corrects, value), (emission.corrects, has_value));
            bytes
        };
        let mut emission = EmittedSoFar::default();
        assert_eq!(saved(emission, false), [0]);
        assert_eq!(emission.fire(), Firing::Last);
        assert_eq!([false, true].map(|has_value| saved(emission, has_value)), [[1], [3]]);
        assert_eq!(emission.fire(), Firing::Late);
        emission.fired = false;
        emission.unseen = 258;
        assert_eq!(saved(emission, false), [12, 2, 1, 0, 0]);
        assert!(EmittedSoFar::load(&mut &[32][..]).is_err());
    }
}
