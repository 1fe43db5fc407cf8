//! Merges the small objects of the quarantine.
//!
//! A task writes an object for each epoch in which it has quarantined a record. With a few late
//! records in each second, a day would leave 86,400 objects for each savepoint to copy. So the app
//! master copies their records into one object. That enters the quarantine with the epoch with
//! which the others leave it, so each epoch has each record once.
//!
//! The objects of a [series](series_of) are merged from the oldest on, without a gap. Only then can
//! the index forget them.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::api::sink::ObjectRef;
use crate::common::fault::{Faults, Rare};
use crate::dataplane::checkpoint::quarantine::{QuarantineIndex, series_of};
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::dataplane::checkpoint::requests::{RetryPolicy, StoreCalls};
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::outputs::layouts::Layouts;
use crate::dataplane::task::{decode_quarantine_with_layouts, encode_quarantine_with_layouts};
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::request::{StoreReply, StoreRequest};
use crate::time::{Duration, Time, seconds};

/// Separates its tokens from those of the other parts of the app master.
const LANE: u64 = 6;
/// A series is merged when it has this many new objects that are smaller than [`SMALL_BYTES`].
pub(super) const MERGED_OBJECTS: usize = 500;
const SMALL_BYTES: u64 = 64 * 1_024;
/// A merged object takes no further one when it has this size.
const MERGED_BYTES: usize = 4 * 1_024 * 1_024;
/// For how long objects stay after their merge, because a user's request may have listed them.
pub(super) const READERS_WAIT: Duration = seconds(60);

#[derive(Clone, Debug)]
pub(super) struct QuarantineMerger {
    pub(super) requests: StoreCalls<MergeCall>,
    /// How many small objects each series has got since its last merge.
    counts: BTreeMap<String, usize>,
    merge: Option<Merge>,
    /// How many written objects have not entered the quarantine. The next ones are in another
    /// series, or the index would hold those too.
    given_up: u32,
    /// The objects that have left, and when they may be deleted.
    replaced: VecDeque<(Time, Vec<String>)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum MergeCall {
    List,
    Read,
    Write,
    Delete,
}

/// The merge of one series. It can make several objects, one after the other.
#[derive(Clone, Debug, Default)]
struct Merge {
    series: String,
    unread: VecDeque<String>,
    /// The objects that the next merged one replaces, and their content.
    read: Vec<String>,
    bytes: usize,
    entries: Vec<Quarantined>,
    layouts: Layouts,
    /// The name of the merged object, once it is being written.
    name: String,
    phase: MergePhase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum MergePhase {
    #[default]
    Copying,
    /// The object waits for an epoch.
    Written,
    /// The epoch with the object is being appended.
    Entering,
}

impl QuarantineMerger {
    pub(super) fn new() -> Self {
        let (requests, counts, replaced) =
            (StoreCalls::new(LANE), BTreeMap::new(), VecDeque::new());
        Self { requests, counts, merge: None, given_up: 0, replaced }
    }

    /// A task's snapshot names an object. `index` does not have the objects of this epoch yet.
    pub(super) fn count(&mut self, object: &ObjectRef, index: &QuarantineIndex) {
        let is_new = !index.holds(&object.name) && !index.is_out(&object.name);
        if let Some(series) = series_of(&object.name).filter(|_| is_new && object.len < SMALL_BYTES)
        {
            *self.counts.entry(series.to_string()).or_default() += 1;
        }
    }

    /// The objects that must not be deleted yet, although they have left the quarantine.
    pub(super) fn pinned_objects(&self) -> impl Iterator<Item = &str> {
        self.replaced.iter().flat_map(|(_, names)| names).map(String::as_str)
    }

    /// Lets a written object replace the others, in the index of the epoch that is about to be
    /// appended. No task may be replaying any of them. False if nothing has changed.
    pub(super) fn replace_with(
        &mut self,
        epoch: Epoch,
        index: &mut QuarantineIndex,
        out: &mut Vec<Effect>,
    ) -> bool {
        let Some(merge) = self.merge.as_mut().filter(|it| it.phase == MergePhase::Written) else {
            return false;
        };
        // A user may have replayed or dropped records since they were read.
        if !merge.read.iter().all(|object| index.holds(object)) {
            self.give_up(out);
            return false;
        }
        merge.read.iter().for_each(|object| index.take_out(object, epoch));
        index.put(&merge.name);
        merge.phase = MergePhase::Entering;
        true
    }

    /// An epoch has committed. Continues the merge, or begins one.
    pub(super) fn on_committed<F: Faults>(
        &mut self,
        now: Time,
        last: &EpochRecord,
        out: &mut Vec<Effect>,
    ) {
        let (objects, wait) = F::choose(
            Rare::QuarantineMerge,
            (MERGED_OBJECTS, READERS_WAIT),
            &[(2, Duration::ZERO)],
        );
        if let Some(merge) = self.merge.take_if(|it| it.phase == MergePhase::Entering) {
            let Merge { series, unread, read, .. } = merge;
            self.replaced.push_back((now + wait, read));
            self.merge = Some(Merge { series, unread, ..Merge::default() });
            self.copy_on(last, out);
        }
        while self.replaced.pop_front_if(|(until, _)| *until <= now).is_some() {}
        if self.merge.is_none()
            && let Some((series, _)) = self.counts.extract_if(.., |_, it| *it >= objects).next()
        {
            let list = StoreRequest::List { prefix: format!("{}/", folder_of(&series)) };
            self.requests.issue(MergeCall::List, list, RetryPolicy::Bounded, out);
            self.merge = Some(Merge { series, ..Merge::default() });
        }
    }

    /// Takes an answer of the store. What fails is left to a later merge: it only costs space.
    pub(super) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        last: &EpochRecord,
        out: &mut Vec<Effect>,
    ) {
        let Some((call, reply)) = self.requests.take_answer(now, token, reply, out) else { return };
        let Some(merge) = &mut self.merge else { return };
        match (call, reply) {
            (MergeCall::Delete, _) => return,
            (MergeCall::Write, StoreReply::Done) => return merge.phase = MergePhase::Written,
            (MergeCall::Write, _) => return self.give_up(out),
            (MergeCall::List, StoreReply::Names(mut names)) => {
                names.retain(|it| series_of(it) == Some(&merge.series) && last.aside.holds(it));
                merge.unread = names.into();
            }
            (MergeCall::Read, StoreReply::Bytes(bytes))
                if let Ok((entries, layouts)) = decode_quarantine_with_layouts(&bytes) =>
            {
                merge.read.extend(merge.unread.pop_front());
                merge.bytes += bytes.len();
                merge.entries.extend(entries);
                merge.layouts.adopt(&layouts);
            }
            (MergeCall::List | MergeCall::Read, _) => merge.unread.clear(),
        }
        self.copy_on(last, out);
    }

    /// Reads the next object, or writes what has been read.
    fn copy_on(&mut self, last: &EpochRecord, out: &mut Vec<Effect>) {
        let Some(merge) = &mut self.merge else { return };
        if let Some(name) = merge.unread.front().filter(|_| merge.bytes < MERGED_BYTES) {
            let get = StoreRequest::Get { name: name.clone() };
            self.requests.issue(MergeCall::Read, get, RetryPolicy::Bounded, out);
        } else if merge.read.is_empty() {
            self.merge = None;
        } else {
            let (folder, term, epoch) = (folder_of(&merge.series), last.term.0, last.epoch.0);
            merge.name = format!("{folder}/t{term:010}-m{}-e{epoch:010}", self.given_up);
            let entries = core::mem::take(&mut merge.entries);
            let bytes = encode_quarantine_with_layouts(&entries, &merge.layouts).into();
            let put = StoreRequest::Put { name: merge.name.clone(), bytes };
            self.requests.issue(MergeCall::Write, put, RetryPolicy::Bounded, out);
        }
    }

    fn give_up(&mut self, out: &mut Vec<Effect>) {
        let Some(Merge { name, .. }) = self.merge.take() else { return };
        self.given_up += 1;
        let delete = StoreRequest::Delete { name };
        self.requests.issue(MergeCall::Delete, delete, RetryPolicy::Bounded, out);
    }
}

/// The folder of the task that has written a series.
fn folder_of(series: &str) -> &str {
    series.rsplit_once('/').map_or(series, |(folder, _)| folder)
}
