//! The rules that must hold, one per module.

pub mod arrivals;
pub mod at_most_once;
pub mod attempts;
pub mod audit;
mod chains;
pub mod channels;
pub mod clocks;
pub mod commits;
pub mod credit;
pub mod deadlines;
pub mod fences;
pub mod gone;
pub mod leaders;
pub(crate) mod lookups;
pub mod marks;
pub mod orders;
pub mod outcomes;
pub mod output;
pub mod quarantine;
pub mod reads;
pub mod result;
pub mod savepoints;
pub(crate) mod tables;
pub mod topics;
pub mod updates;
pub mod voids;
pub mod watch;
mod watermarks;

use std::collections::BTreeMap;
use std::ops::Range;

/// How often each thing occurs.
pub(crate) fn counted<T: Ord>(things: impl IntoIterator<Item = T>) -> BTreeMap<T, i64> {
    let mut counts = BTreeMap::new();
    for thing in things {
        *counts.entry(thing).or_default() += 1;
    }
    counts
}

/// What was found without what came again: each thing at most as often as it is wanted, and at
/// least once.
pub(crate) fn once<T: Ord + Clone>(found: Vec<T>, wanted: &[T]) -> Vec<T> {
    let wanted = counted(wanted);
    let mut once = Vec::new();
    for (thing, count) in counted(found) {
        let most = wanted.get(&thing).copied().unwrap_or(1);
        once.extend(std::iter::repeat_n(thing, count.min(most) as usize));
    }
    once
}

/// The longest ranges of indexes at which `hold` is true.
pub(crate) fn runs(hold: impl Iterator<Item = bool>) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for (index, _) in hold.enumerate().filter(|(_, holds)| *holds) {
        match runs.last_mut() {
            Some(run) if run.end == index => run.end += 1,
            _ => runs.push(index..index + 1),
        }
    }
    runs
}
