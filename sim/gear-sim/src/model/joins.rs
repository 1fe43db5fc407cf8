//! Joins: loops over all records of a key.

use std::collections::BTreeMap;

use gear_core::flow::operators::join::interval::{JoinKind, Partners};
use gear_core::time::EventTime;

use super::{Key, LAST, Record, starts};

/// The times from the first to the last at which a record of a side can have a partner.
fn span(partners: &Partners, is_right: bool, at: i64) -> (i64, i64) {
    match partners {
        Partners::Within { before, after } => {
            let (before, after) = (before.as_micros() as i64, after.as_micros() as i64);
            let (before, after) = if is_right { (after, before) } else { (before, after) };
            (at.saturating_sub(before), at.saturating_add(after))
        }
        Partners::Window(spans) => {
            // The end of time is in the last window.
            let last = |end: i64| if end == i64::MAX { end } else { end - 1 };
            starts(spans, at).first().map_or((at, at), |(start, end)| (*start, last(*end)))
        }
        Partners::AsOf { .. } => unreachable!("its partners depend on the other records"),
    }
}

/// All pairs, and the records without a partner, as far as the join has them.
pub(super) fn join(
    key: &Key,
    partners: &Partners,
    kind: JoinKind,
    input: Vec<Record>,
) -> Vec<Record> {
    let latest = if matches!(partners, Partners::AsOf { .. }) { LAST } else { EventTime::MAX };
    let mut keys: BTreeMap<Vec<u8>, [Vec<Record>; 2]> = BTreeMap::new();
    for (at, bytes) in input {
        // The first byte says from which side a record comes.
        let side = usize::from(bytes[0]);
        keys.entry(key(&bytes)).or_default()[side].push((at.min(latest), bytes[1..].to_vec()));
    }
    // A side that can be missing is an `Option`.
    let row = |left: Option<&[u8]>, right: Option<&[u8]>| {
        let mut bytes = Vec::new();
        for (side, is_option) in [(left, kind == JoinKind::Outer), (right, kind != JoinKind::Inner)]
        {
            if is_option {
                bytes.push(u8::from(side.is_some()));
            }
            bytes.extend_from_slice(side.unwrap_or_default());
        }
        bytes
    };
    let mut results = Vec::new();
    for [left, right] in keys.into_values() {
        if let Partners::AsOf { within } = partners {
            for (at, one) in &left {
                let before = right.iter().filter(|(other, _)| other <= at);
                // Of several at one time, the one that came last counts.
                let newest = before.max_by_key(|(other, _)| *other);
                let is_near = |since: EventTime| within.is_none_or(|span| since + span >= *at);
                match newest.filter(|(since, _)| is_near(*since)) {
                    Some((_, other)) => results.push((*at, row(Some(one), Some(other)))),
                    None if kind != JoinKind::Inner => results.push((*at, row(Some(one), None))),
                    None => {}
                }
            }
            continue;
        }
        let mut met = vec![false; right.len()];
        for (at, one) in &left {
            let (first, last) = span(partners, false, at.0);
            let mut is_alone = true;
            for ((other_at, other), met) in right.iter().zip(&mut met) {
                if (first..=last).contains(&other_at.0) {
                    (is_alone, *met) = (false, true);
                    // All results of a window have its last time.
                    let is_window = matches!(partners, Partners::Window(_));
                    let at = if is_window { EventTime(last) } else { *at.max(other_at) };
                    results.push((at, row(Some(one), Some(other))));
                }
            }
            if is_alone && kind != JoinKind::Inner {
                results.push((EventTime(last), row(Some(one), None)));
            }
        }
        let lone = right.iter().zip(met).filter(|(_, met)| !met && kind == JoinKind::Outer);
        for ((at, other), _) in lone {
            results.push((EventTime(span(partners, true, at.0).1), row(None, Some(other))));
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use gear_core::flow::operators::window::Windows;
    use gear_core::time::Duration;

    use super::*;

    #[test]
    fn no_partner_is_beyond_the_ends_of_time() {
        let micros = Duration::from_micros;
        let within = Partners::Within { before: micros(5), after: micros(9) };
        assert_eq!(span(&within, false, i64::MAX - 1), (i64::MAX - 6, i64::MAX));
        assert_eq!(span(&within, true, i64::MIN + 2), (i64::MIN, i64::MIN + 7));
        let windows = Windows { size: micros(10), slide: micros(10), lateness: Duration::ZERO };
        let window = Partners::Window(windows.into());
        assert_eq!(span(&window, false, 25), (20, 29));
        assert_eq!(span(&window, false, i64::MAX), (i64::MAX - 7, i64::MAX));
    }
}
