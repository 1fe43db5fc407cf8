//! Which quarantined records a capture gets.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::api::record::type_name;
use crate::common::escape::one_line;
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dsl::Job;

/// How many objects are searched. Most may hold only what a source could not read.
const OBJECTS_MAX: usize = 1_000;

/// Searches the quarantine for the last records that a test can give to their operators again.
#[doc(hidden)]
pub struct QuarantineSearch<'a> {
    job: &'a Job,
    /// The objects that are left, the oldest first.
    objects: Vec<String>,
    wanted: usize,
    /// The newest first.
    found: Vec<Quarantined>,
    /// For each operator, how many of its records a test cannot repeat, and the last one's error.
    left_out: BTreeMap<String, (u32, String)>,
}

impl<'a> QuarantineSearch<'a> {
    /// Begins to look for `wanted` records in those of these objects that count as of the epoch.
    #[must_use]
    pub fn new(job: &'a Job, epoch: &EpochRecord, mut objects: Vec<String>, wanted: usize) -> Self {
        objects.retain(|name| epoch.aside.holds(name));
        objects.sort_by_cached_key(|name| epoch.aside.entered(name));
        objects.drain(..objects.len().saturating_sub(OBJECTS_MAX));
        Self { job, objects, wanted, found: Vec::new(), left_out: BTreeMap::new() }
    }

    /// The object to read next, unless the search is over.
    pub fn next_object(&mut self) -> Option<String> {
        self.objects.pop().filter(|_| self.found.len() < self.wanted)
    }

    /// Takes the records of that object. Decoders and sinks do not run in a test, and a timer that
    /// has panicked is gone. A late record would only be late again.
    pub fn add(&mut self, entries: Vec<Quarantined>) {
        let Job { sources, sinks, .. } = self.job;
        for entry in entries.into_iter().rev().filter(|entry| !entry.is_late()) {
            let mut ends = sources.iter().map(|it| &it.name).chain(sinks.iter().map(|it| &it.name));
            let is_timer = entry.record == type_name::<()>();
            if entry.cut || is_timer || ends.any(|name| *name == entry.operator) {
                self.left_out.entry(entry.operator).or_insert((0, entry.error)).0 += 1;
            } else if self.found.len() < self.wanted {
                self.found.push(entry);
            }
        }
    }

    /// What the user has to know about the records that were left out.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.left_out.iter().map(|(operator, (count, error))| {
            one_line(format_args!(
                "the capture lacks {count} of the records or timers that `{operator}` has \
                 quarantined, because a test cannot repeat them from this epoch; \
                 --show-quarantine prints them, and an earlier capture has their input. The last \
                 error: {error}"
            ))
        })
    }

    /// The records, the oldest first.
    #[must_use]
    pub fn finish(mut self) -> Vec<Quarantined> {
        self.found.reverse();
        self.found
    }
}
