//! Which objects of the quarantine count: those that committed epochs have added and not removed.
//!
//! The existence of an object proves nothing. It may be left from an attempt that was given up, or
//! its records may have returned to the streams. So the record of each epoch says which objects
//! count, and an object enters or leaves the quarantine with the epoch that has the effects of its
//! records.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};

use serde::{Deserialize, Serialize};

use crate::common::collect::CollectMap;
use crate::id::Epoch;

/// The objects of the quarantine as of an epoch.
///
/// The epochs of an attempt commit in order, and what an attempt had not committed when it was
/// given up never commits. So for each attempt it is enough to know the last epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantineIndex {
    /// The range of epochs whose objects count, for each attempt of a task. The key is the name of
    /// the attempt's objects, up to the epoch in it. An empty name stands for all attempts.
    kept: BTreeMap<String, EpochSpan>,
    /// The objects that have left, by the same names: the epoch of each object, and the epoch with
    /// which its records left. They are [forgotten](Self::forget) when the objects are deleted.
    gone: BTreeMap<String, BTreeMap<Epoch, Epoch>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct EpochSpan {
    /// All objects up to this epoch have left for ever. A very late write of the store must not
    /// bring one back.
    behind: Epoch,
    /// The last epoch in which records were quarantined.
    to: Epoch,
}

impl EpochSpan {
    fn covers(self, epoch: Epoch) -> bool {
        self.behind < epoch && epoch <= self.to
    }
}

impl QuarantineIndex {
    /// Adds an object that an epoch names which is being committed.
    pub fn put(&mut self, object: &str) {
        let Some((by, epoch)) = parse_name(object) else { return };
        let span = self.kept.entry(by.to_string()).or_default();
        span.to = epoch.max(span.to);
    }

    /// Removes an object: its records leave with the epoch `with`. If they have left before, this
    /// changes nothing: a task that has ended repeats it in each epoch.
    pub fn take_out(&mut self, object: &str, with: Epoch) {
        let Some((by, epoch)) = parse_name(object).filter(|_| self.holds(object)) else { return };
        self.gone.entry(by.to_string()).or_default().insert(epoch, with);
    }

    /// True if the records of this object are in the quarantine.
    #[must_use]
    pub fn holds(&self, object: &str) -> bool {
        self.entered(object).is_some()
    }

    /// The epoch with which the records of this object entered the quarantine, if they are in it.
    #[must_use]
    pub fn entered(&self, object: &str) -> Option<Epoch> {
        let (by, epoch) = parse_name(object)?;
        let covers = |by| self.kept.get(by).is_some_and(|span: &EpochSpan| span.covers(epoch));
        ((covers(by) || covers("")) && !self.is_out(object)).then_some(epoch)
    }

    /// An object in the quarantine that is not among these names, which are all that exist. The
    /// index knows only the last object of each attempt by its name.
    #[must_use]
    pub fn lost(&self, names: &[String]) -> Option<String> {
        let names: BTreeSet<&String> = names.iter().collect();
        let known = self.kept.iter().filter(|(by, _)| !by.is_empty());
        known.map(|(by, span)| name(by, span.to)).find(|it| self.holds(it) && !names.contains(it))
    }

    /// True if the records of this object have left, even if the index has forgotten when. False if
    /// it has [forgotten the attempt](Self::forget_attempts).
    #[must_use]
    pub(crate) fn is_out(&self, object: &str) -> bool {
        let Some((by, epoch)) = parse_name(object) else { return false };
        let forgotten = self.kept.get(by).is_some_and(|span| epoch <= span.behind);
        forgotten || self.left(object).is_some()
    }

    /// For each attempt, the epoch up to which all of its objects are deleted. `names` are all
    /// objects that exist. Pass the result to [`Self::forget`] as soon as the epochs have committed
    /// that removed these objects.
    #[must_use]
    pub fn emptied<'a>(&self, names: impl Iterator<Item = &'a str>) -> BTreeMap<String, Epoch> {
        let mut first: BTreeMap<&str, Epoch> = BTreeMap::new();
        for (by, epoch) in names.filter_map(parse_name) {
            let known = first.entry(by).or_insert(epoch);
            *known = epoch.min(*known);
        }
        let up_to = self.gone.keys().filter_map(|by| {
            let to = self.kept.get(by)?.to;
            let before =
                first.get(by.as_str()).map_or(to, |first| Epoch(first.0.saturating_sub(1)));
            Some((by.clone(), to.min(before)))
        });
        up_to.collect_map()
    }

    /// Forgets when the objects of an attempt left, up to an epoch. It only keeps that none of them
    /// counts.
    pub fn forget(&mut self, by: &str, up_to: Epoch) {
        let Some(span) = self.kept.get_mut(by) else { return };
        span.behind = span.behind.max(up_to.min(span.to));
        let behind = span.behind;
        if let Some(gone) = self.gone.get_mut(by) {
            gone.retain(|epoch, _| *epoch > behind);
            if gone.is_empty() {
                self.gone.remove(by);
            }
        }
    }

    /// Forgets the attempts of which nothing is left, and for which `is_over` is true. It gets the
    /// name of the attempt's last object, and is true if no later epoch can name an object of this
    /// attempt. Such an object would count again.
    pub(crate) fn forget_attempts(&mut self, is_over: impl Fn(&str) -> bool) {
        // Without their entries, the objects of these attempts would count under the empty name.
        if self.kept.contains_key("") {
            return;
        }
        let gone = &self.gone;
        self.kept.retain(|by, span| {
            let is_empty = span.behind >= span.to && !gone.contains_key(by);
            !(is_empty && is_over(&name(by, span.to)))
        });
    }

    /// The epoch with which the records of this object left; none if they have not left.
    #[must_use]
    pub fn left(&self, object: &str) -> Option<Epoch> {
        let (by, epoch) = parse_name(object)?;
        self.gone.get(by)?.get(&epoch).copied()
    }

    /// The objects that left with an epoch.
    pub fn taken_out(&self, with: Epoch) -> impl Iterator<Item = String> + '_ {
        let of = move |(by, gone): (&String, &BTreeMap<Epoch, Epoch>)| {
            let by = by.clone();
            let gone = gone.iter().filter(move |(_, left)| **left == with);
            let names = gone.map(move |(epoch, _)| name(&by, *epoch));
            names.collect::<alloc::vec::Vec<_>>()
        };
        self.gone.iter().flat_map(of)
    }
}

/// The name of the object that an attempt wrote in an epoch.
fn name(by: &str, epoch: Epoch) -> String {
    format!("{by}-e{:010}", epoch.0)
}

/// What the name of an object shares with the others that one attempt has written at its barriers.
pub(crate) fn series_of(object: &str) -> Option<&str> {
    parse_name(object).map(|(by, _)| by)
}

/// The attempt that wrote an object, as the name begins, and the epoch in the name.
fn parse_name(object: &str) -> Option<(&str, Epoch)> {
    let (by, epoch) = object.rsplit_once("-e")?;
    Some((by, Epoch(epoch.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    fn object(attempt: u64, epoch: u64) -> String {
        format!("quarantine/a-e7-0/t0000000001-a{attempt}-e{epoch:010}")
    }

    #[test]
    fn what_an_attempt_had_not_committed_never_counts() {
        let mut aside = QuarantineIndex::default();
        assert!(!aside.holds(&object(1, 5)), "no epoch has named it");
        aside.put(&object(1, 5));
        assert!(aside.holds(&object(1, 5)));
        // Left by an attempt that was rolled back to epoch 7. Later objects belong to another
        // attempt.
        aside.put(&object(2, 12));
        assert!(!aside.holds(&object(1, 8)));
        assert!(aside.holds(&object(2, 12)) && !aside.holds("quarantine/notes.txt"));
    }

    #[test]
    fn an_object_is_lost_if_it_counts_and_does_not_exist() {
        let mut aside = QuarantineIndex::default();
        aside.put(&object(1, 5));
        assert_eq!((aside.lost(&[object(1, 5)]), aside.lost(&[])), (None, Some(object(1, 5))));
        aside.take_out(&object(1, 5), Epoch(6));
        assert_eq!(aside.lost(&[]), None);
    }

    #[test]
    fn what_was_taken_out_never_comes_back() {
        let mut aside = QuarantineIndex::default();
        aside.put(&object(1, 5));
        aside.put(&object(1, 6));
        aside.take_out(&object(1, 5), Epoch(8));
        // A task that has ended repeats this in each epoch.
        aside.take_out(&object(1, 5), Epoch(9));
        aside.put(&object(1, 5));
        assert!(!aside.holds(&object(1, 5)) && aside.holds(&object(1, 6)));
        assert_eq!(aside.left(&object(1, 5)), Some(Epoch(8)));
        assert!(aside.taken_out(Epoch(8)).eq([object(1, 5)]));
        assert_eq!(aside.taken_out(Epoch(9)).count(), 0);
    }

    #[test]
    fn what_is_deleted_is_forgotten_and_never_comes_back() {
        let mut aside = QuarantineIndex::default();
        for epoch in [5, 6, 8, 9] {
            aside.put(&object(1, epoch));
        }
        for epoch in [5, 6, 9] {
            aside.take_out(&object(1, epoch), Epoch(10));
        }
        // The object still exists, so neither it nor any later one can be forgotten.
        let (sixth, eighth) = (object(1, 6), object(1, 8));
        let emptied = aside.emptied([sixth.as_str(), &eighth, "quarantine/notes.txt"].into_iter());
        assert!(emptied.values().eq([&Epoch(5)]), "{emptied:?}");
        let emptied = aside.emptied([eighth.as_str()].into_iter());
        let mut later = aside.clone();
        emptied.iter().for_each(|(by, epoch)| later.forget(by, *epoch));
        assert_eq!(later.gone.values().map(BTreeMap::len).sum::<usize>(), 1, "{later:?}");
        for aside in [&mut aside, &mut later] {
            // A task that has ended repeats both in each epoch.
            aside.put(&object(1, 5));
            aside.take_out(&object(1, 5), Epoch(11));
            let held: Vec<u64> = (4..12).filter(|epoch| aside.holds(&object(1, *epoch))).collect();
            assert!([vec![8], vec![4, 7, 8]].contains(&held), "{held:?}");
            assert!([5, 6, 9].into_iter().all(|epoch| aside.is_out(&object(1, epoch))));
        }
        aside.take_out(&eighth, Epoch(12));
        let emptied = aside.emptied(core::iter::empty());
        emptied.iter().for_each(|(by, epoch)| aside.forget(by, *epoch));
        assert!(aside.gone.is_empty(), "{aside:?}");
        aside.put(&object(1, 13));
        let held = (0..20).filter(|epoch| aside.holds(&object(1, *epoch)));
        assert!(held.eq(10..=13), "only later objects can count");
    }

    #[test]
    fn attempts_of_which_nothing_is_left_take_no_room() {
        const ATTEMPTS: u64 = 35_000;
        let mut aside = QuarantineIndex::default();
        for attempt in 0..ATTEMPTS {
            aside.put(&object(attempt, 5));
            aside.take_out(&object(attempt, 5), Epoch(6));
        }
        aside.put(&object(0, 7));
        let (held, last) = (object(0, 7), object(ATTEMPTS - 1, 5));
        let emptied = aside.emptied([held.as_str()].into_iter());
        emptied.iter().for_each(|(by, epoch)| aside.forget(by, *epoch));
        let bytes = |aside: &QuarantineIndex| postcard::to_vec(aside).expect("encodes").len();
        assert!(bytes(&aside) > 1_000_000);
        aside.forget_attempts(|object| object != last);
        assert!(bytes(&aside) < 1_000, "{aside:?}");
        assert!(aside.holds(&held) && aside.is_out(&last));
        // A task that has ended repeats this, and a very late write may bring the object back.
        aside.take_out(&object(1, 5), Epoch(9));
        assert!(!aside.holds(&object(1, 5)) && !aside.is_out(&object(1, 5)));
    }

    #[test]
    fn a_record_that_does_not_say_means_everything_up_to_it() {
        let span = EpochSpan { behind: Epoch(0), to: Epoch(5) };
        let mut aside = QuarantineIndex {
            kept: BTreeMap::from([(String::new(), span)]),
            gone: BTreeMap::new(),
        };
        assert!(aside.holds(&object(1, 5)) && !aside.holds(&object(1, 6)));
        aside.take_out(&object(1, 4), Epoch(9));
        assert!(!aside.holds(&object(1, 4)));
        aside.put(&object(2, 4));
        aside.take_out(&object(2, 4), Epoch(9));
        aside.forget("quarantine/a-e7-0/t0000000001-a2", Epoch(4));
        aside.forget_attempts(|_| true);
        assert!(!aside.holds(&object(2, 4)), "it would count again without its attempt");
    }
}
