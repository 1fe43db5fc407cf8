//! Times that serde buffers before it knows their target.
//!
//! For `#[serde(flatten)]` and for untagged enums, serde first asks for any value, and gives that
//! to the field's type later. An integer needs the number of a time. An `EventTime` would take the
//! same number for microseconds, so it needs text. Serde does not say which of them waits, so the
//! first record with such a field is decoded with texts in its place: a type that takes a time, but
//! not any text, is a time.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

/// The texts of the two trials.
const TIME: &str = "2000-01-01T00:00:00Z";
const NOT_A_TIME: &str = "?";

/// For a part of a schema and the name of a decoded type: true if the part's target is a time.
#[derive(Debug, Default)]
pub(super) struct Targets(RwLock<BTreeMap<(usize, &'static str), bool>>);

/// What to give to a type that asks for any value.
pub(super) enum Offer {
    Number,
    Time,
    Trial(&'static str),
}

/// The offers while one record is decoded.
pub(super) struct Offers {
    decoded: &'static str,
    trial: Option<(usize, &'static str)>,
    /// The parts that were offered as numbers because their targets are not known yet.
    unknown: Vec<usize>,
}

impl Offers {
    pub(super) fn of(&mut self, targets: &Targets, part: usize) -> Offer {
        if let Some((_, text)) = self.trial.filter(|(tried, _)| *tried == part) {
            return Offer::Trial(text);
        }
        let targets = targets.0.read().unwrap_or_else(PoisonError::into_inner);
        match targets.get(&(part, self.decoded)) {
            Some(true) => return Offer::Time,
            None if !self.unknown.contains(&part) => self.unknown.push(part),
            Some(false) | None => {}
        }
        Offer::Number
    }
}

impl Targets {
    /// Decodes a record with `pass`; several times if a target is not known yet.
    #[inline]
    pub(super) fn decode<V, E>(&self, pass: impl Fn(&mut Offers) -> Result<V, E>) -> Result<V, E> {
        let decoded = std::any::type_name::<V>();
        let offers = |trial| Offers { decoded, trial, unknown: Vec::new() };
        let mut first = offers(None);
        let value = pass(&mut first)?;
        if first.unknown.is_empty() {
            return Ok(value);
        }
        for part in first.unknown {
            let takes = |text| pass(&mut offers(Some((part, text)))).is_ok();
            let is_time = takes(TIME) && !takes(NOT_A_TIME);
            self.0.write().unwrap_or_else(PoisonError::into_inner).insert((part, decoded), is_time);
        }
        pass(&mut offers(None))
    }
}
