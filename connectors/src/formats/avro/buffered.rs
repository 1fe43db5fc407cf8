//! Logical types that serde buffers before it knows their target.
//!
//! For `#[serde(flatten)]` and for tagged and untagged enums, serde first asks for any value, and
//! gives that to the field's type later. An integer needs the number of a time, but an `EventTime`
//! would take the same number for microseconds. A `String` needs the digits of a decimal, but bytes
//! would take these for its encoding. Serde does not say which type waits, so the record is decoded
//! again with other values in that place. Nothing is remembered: in an enum, the next record can
//! have another target for the same field.

use std::mem::discriminant;

use super::logical::Logical;

/// A type that takes the first of these and not the second is a time.
const TIME: Offer = Offer::Text("2000-01-01T00:00:00Z");
const NOT_A_TIME: Offer = Offer::Text("?");
/// A type that takes this is not a text.
const NOT_UTF_8: Offer = Offer::Bytes(b"\xff");

/// What to give to a type that asks for any value.
#[derive(Clone, Copy)]
pub(super) enum Offer {
    /// The number or the bytes.
    Written,
    /// The value as text.
    Converted,
    /// A trial.
    Text(&'static str),
    /// A trial.
    Bytes(&'static [u8]),
}

/// The offers while a record is decoded once.
#[derive(Clone, Default)]
pub(super) struct Offers {
    /// The parts of the schema that do not get the usual offer.
    chosen: Vec<(usize, Offer)>,
    /// True if the usual offer for bytes is not text.
    keeps_bytes: bool,
    /// The parts that have got the usual offer.
    open: Vec<(usize, Logical)>,
}

impl Offers {
    pub(super) fn of(&mut self, part: usize, logical: Logical) -> Offer {
        if let Some((_, offer)) = self.chosen.iter().find(|(chosen, _)| *chosen == part) {
            return *offer;
        }
        if !self.open.iter().any(|(open, _)| *open == part) {
            self.open.push((part, logical));
        }
        if self.keeps_bytes || logical.is_time() { Offer::Written } else { Offer::Converted }
    }
}

/// Decodes a record with `pass`; several times if serde buffers a value of a logical type.
#[inline]
pub(super) fn decode<V, E>(pass: impl Fn(&mut Offers) -> Result<V, E>) -> Result<V, E> {
    let mut offers = Offers::default();
    let decoded = pass(&mut offers);
    if offers.open.is_empty() { decoded } else { by_trials(decoded, offers, &pass) }
}

fn by_trials<V, E>(
    first: Result<V, E>,
    mut offers: Offers,
    pass: &impl Fn(&mut Offers) -> Result<V, E>,
) -> Result<V, E> {
    let value = match first {
        Ok(value) => value,
        Err(error) => {
            // Some types take only bytes.
            offers.keeps_bytes = true;
            pass(&mut offers).map_err(|_| error)?
        }
    };
    let open = std::mem::take(&mut offers.open);
    // An untagged enum that does not take a value goes on to its next variant.
    let takes = |part, offer| {
        let mut trial = Offers { chosen: vec![(part, offer)], ..offers.clone() };
        pass(&mut trial).is_ok_and(|other| discriminant(&other) == discriminant(&value))
    };
    let choose = |(part, logical): (usize, Logical)| {
        if logical.is_time() {
            (takes(part, TIME) && !takes(part, NOT_A_TIME)).then_some((part, Offer::Converted))
        } else {
            (!offers.keeps_bytes && takes(part, NOT_UTF_8)).then_some((part, Offer::Written))
        }
    };
    let chosen: Vec<_> = open.into_iter().filter_map(choose).collect();
    if chosen.is_empty() { Ok(value) } else { pass(&mut Offers { chosen, ..offers }) }
}
