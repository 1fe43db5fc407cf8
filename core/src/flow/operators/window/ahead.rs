//! Records of windows that do not overlap, several at a time.
//!
//! The panes of all of them are looked up first, so that the look-ups wait for memory together.
//! After that no key borrows from a record any more, and the function of the job gets the record
//! itself instead of a copy.

use alloc::string::{String, ToString};

use arrayvec::ArrayVec;

use super::pane::Pane;
use super::{Before, WindowStep};
use crate::api::key::Key;
use crate::api::record::{Meta, Record};
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::operators::aggregate::mergeable::Shown;
use crate::flow::operators::window::triggers::{Emission, Results};
use crate::flow::state::{AHEAD, EntryId, WindowId};
use crate::time::EventTime;

/// A pane that was made for a record before the record is added to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prepared {
    /// Where the record ends in its batch.
    pub(super) record_end: usize,
    pub(super) id: EntryId,
}

/// A record that has been taken from its batch.
struct Taken<V> {
    at: EventTime,
    view: V,
    /// Where it ends in its batch.
    end: usize,
}

/// The look-up of a record's pane.
struct Probe<V> {
    /// Which of the taken records it is.
    number: usize,
    window: WindowId,
    hash: u64,
    key: V,
}

impl<T, K, KF, A, R> WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Shown<T>,
    R: Results<K, A::Out>,
{
    /// Processes the next records of a batch. False after the last one.
    ///
    /// If a key function panics, the records before it have not been added and come again.
    #[inline]
    pub(super) fn some(
        &mut self,
        work: &mut Work,
        out: &mut Emitted<R::Out, T>,
        cx: &Cx<'_>,
    ) -> Result<bool, String> {
        out.begin();
        self.begin();
        let mut reader = work.batch.reader(work.cursor);
        let mut records = ArrayVec::<_, AHEAD>::new();
        while !records.is_full() {
            let next = reader.next::<T>().map_err(|malformed| malformed.to_string())?;
            let Some((at, view)) = next else { break };
            records.push(Taken { at, view, end: work.batch.len() - reader.remaining() });
        }
        let has_more = records.is_full();
        let panes = self.open_panes(&records);
        for (Taken { at, view, end }, pane) in records.drain(..).zip(panes) {
            out.begin();
            self.begin();
            if let Some(id) = pane {
                self.add_to_open(id, work.cursor, view);
            } else {
                self.record_apart(
                    Meta { at, partition: work.channel },
                    work.cursor,
                    &view,
                    out,
                    cx,
                );
            }
            work.cursor = end;
        }
        self.prepared.clear();
        Ok(has_more)
    }

    /// The pane of each record. None if its window is over, or if the pane cannot be made without
    /// the record.
    #[inline(always)]
    fn open_panes(&mut self, records: &[Taken<T::View<'_>>]) -> [Option<EntryId>; AHEAD] {
        let mut probes = ArrayVec::<_, AHEAD>::new();
        for (number, record) in records.iter().enumerate() {
            let Some(bounds) = self.spans.only_near(record.at, &mut self.near) else { continue };
            let key = self.key.key(&record.view);
            let hash = K::hash(&key, 0);
            if bounds.end > self.clocks.of(hash) {
                let window = self.panes.open_window(bounds.start);
                self.panes.request(window, hash);
                probes.push(Probe { number, window, hash, key });
            }
        }
        probes.iter().for_each(|probe| self.panes.request_pane(probe.window, probe.hash));
        let mut panes = [None; AHEAD];
        for Probe { number, window, hash, key } in &probes {
            let Some(value) = self.aggregator.empty() else {
                panes[*number] = self.panes.find(*window, *hash, key);
                continue;
            };
            let pane = || Pane { value, emission: Emission::default() };
            let (id, is_new) = self.panes.find_or_insert_with(*window, *hash, key, pane);
            if is_new {
                self.prepared.push(Prepared { record_end: records[*number].end, id });
            }
            panes[*number] = Some(id);
        }
        panes
    }

    /// Adds the record at `offset` of its batch to a pane whose window is not over.
    #[inline(always)]
    fn add_to_open(&mut self, id: EntryId, offset: usize, view: T::View<'_>) {
        let start = self.panes.start_of(id);
        let pane = self.panes.value_mut(id).expect("no pane is removed between two records");
        // Any other value stays as it is if the function panics.
        if A::ADDS_IN_PLACE {
            let before = Before::of::<T, A>(pane, &self.aggregator);
            if matches!(before, Before::Copied { .. }) {
                self.copies.keep(id, offset, &pane.value);
            }
            self.undo.push((start, id, before));
        }
        self.aggregator.add(&mut pane.value, view);
        // It was emitted if its window was shorter: the rules of a zone can change.
        pane.emission.fired = false;
    }

    /// Not inlined, so that the loop over the usual records stays short.
    #[inline(never)]
    fn record_apart(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut Emitted<R::Out, T>,
        cx: &Cx<'_>,
    ) {
        self.record(meta, offset, view, out, cx);
    }
}
