//! Undoes what a call of an operator had changed when it panicked.

use alloc::vec::Vec;
use core::mem;

use super::{Handle, Keyed, handle};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::Record;
use crate::api::state::State;
use crate::flow::logic::Work;
use crate::flow::state::copies::Copies;
use crate::flow::state::storage::Storage;
use crate::flow::state::table::EntryId;
use crate::time::EventTime;

/// What the store keeps to undo the change of a value.
pub(crate) enum Keep<M> {
    /// Nothing: a panic leaves the value as it was.
    Nothing,
    /// A mark to which the operator can cut the value back, such as the length of a list.
    Mark(M),
    /// A copy. A value that owns memory is copied once in a batch, and after a panic the operator
    /// adds the records since then again. `offset` is where the present record begins in the batch.
    /// `mark` is for a part of the value that adding the records does not restore.
    Copy { offset: usize, mark: Option<M> },
}

/// What has happened to an entry.
pub(super) enum Undo<V, M> {
    Inserted,
    Removed(V),
    Replaced(V),
    Marked(M),
    /// The value is in the copies.
    Copied(Option<M>),
    TimerSet(Timer),
    TimerCleared(Timer),
}

pub(super) struct UndoLog<V, M> {
    /// The changes of the present call. Each relies on those before it.
    changes: Vec<(EntryId, Undo<V, M>)>,
    copies: Copies<V>,
    /// Entries that were inserted ahead of their record, with the end of that record in its batch.
    ahead: Vec<(usize, EntryId)>,
}

impl<V: State, M> UndoLog<V, M> {
    pub(super) const fn new() -> Self {
        Self { changes: Vec::new(), copies: Copies::new(), ahead: Vec::new() }
    }

    pub(super) fn begin_work(&mut self) {
        self.forget_copies();
        self.begin_ahead();
    }

    #[inline(always)]
    pub(super) fn begin_call(&mut self) {
        self.changes.clear();
        self.copies.begin_record();
    }

    /// A value may change in the middle of a batch, and not by a record. So adding the records to
    /// its copy would not restore it.
    #[inline(always)]
    pub(super) fn forget_copies(&mut self) {
        self.copies.clear();
    }

    /// All records for which entries were inserted ahead are done.
    #[inline(always)]
    pub(super) fn begin_ahead(&mut self) {
        self.ahead.clear();
    }

    #[inline(always)]
    pub(super) fn inserted_ahead(&mut self, id: EntryId, record_end: usize) {
        self.ahead.push((record_end, id));
    }

    #[inline(always)]
    pub(super) fn push(&mut self, id: EntryId, undo: Undo<V, M>) {
        self.changes.push((id, undo));
    }

    #[inline(always)]
    pub(super) fn keep_for_undo(&mut self, id: EntryId, value: &V, keep: Keep<M>) {
        match keep {
            Keep::Nothing => {}
            Keep::Mark(mark) => self.push(id, Undo::Marked(mark)),
            Keep::Copy { offset, mark } if Copies::<V>::NEEDED => {
                self.copies.copy_before_change(id, offset, value);
                self.push(id, Undo::Copied(mark));
            }
            Keep::Copy { .. } => self.push(id, Undo::Replaced(value.clone())),
        }
    }
}

impl<S: Storage, M, T: Key> Keyed<S, M, T> {
    /// Undoes what the present call has changed. The cursor of `work` stands at its record. A
    /// timer has no `work`.
    ///
    /// `cut` takes a value back to a mark. `add` gets the copy of an entry's value and each record
    /// since that copy, and adds those that belong to the entry.
    pub(crate) fn undo_call<R: Record>(
        &mut self,
        work: Option<&Work>,
        mut cut: impl FnMut(&mut S::Value, M),
        mut add: impl FnMut(&Self, Handle, &mut S::Value, EventTime, &R::View<'_>),
    ) {
        let mut log = mem::replace(&mut self.undo, UndoLog::new());
        for (id, undo) in log.changes.drain(..).rev() {
            let entry = handle(id);
            match undo {
                Undo::Inserted => _ = self.storage.take(id),
                Undo::Removed(value) => self.storage.put_back(id, value),
                Undo::Replaced(value) => *self.value_mut(entry) = value,
                Undo::Marked(mark) => cut(self.value_mut(entry), mark),
                Undo::Copied(mark) => {
                    let work = work.expect("invariant: only a record has a value copied");
                    let mut value = log.copies.restore::<R>(id, work, |value, at, view| {
                        add(self, entry, value, at, view);
                    });
                    if let Some(mark) = mark {
                        cut(&mut value, mark);
                    }
                    *self.value_mut(entry) = value;
                }
                Undo::TimerSet(timer) => self.remove_timer(timer, id),
                Undo::TimerCleared(timer) => {
                    self.timers().put_back(id, true);
                    self.time_index.insert(timer, id);
                }
            }
        }
        let done = work.map_or(0, |work| work.cursor);
        for (_, id) in log.ahead.drain(..).filter(|(record_end, _)| *record_end > done) {
            self.storage.take(id);
        }
        self.undo = log;
    }

    /// Bytes that the present call keeps in marks and in values, to be undone.
    #[cfg(test)]
    pub(crate) fn kept_bytes(&self, of_mark: impl Fn(&M) -> usize) -> usize {
        let bytes = |(_, undo): &(_, Undo<S::Value, M>)| match undo {
            Undo::Removed(value) | Undo::Replaced(value) => value.heap_bytes(),
            Undo::Marked(mark) => of_mark(mark),
            _ => 0,
        };
        self.undo.changes.iter().map(bytes).sum()
    }
}
