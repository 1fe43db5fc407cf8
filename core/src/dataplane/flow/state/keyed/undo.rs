//! Undoes what a call of an operator had changed when it panicked.

use alloc::vec::Vec;
use core::mem;

use super::{EntryHandle, KeyedStore, handle};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::Record;
use crate::api::state::State;
use crate::dataplane::flow::logic::Work;
use crate::dataplane::flow::state::copies::UndoCopies;
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::EntryId;
use crate::time::EventTime;

/// What the store keeps to undo the change of a value.
pub(crate) enum UndoMode<M> {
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
pub(super) enum UndoEntry<V, M> {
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
    changes: Vec<(EntryId, UndoEntry<V, M>)>,
    copies: UndoCopies<V>,
    /// Entries that were inserted ahead of their record, with the end of that record in its batch.
    ahead: Vec<(usize, EntryId)>,
}

impl<V: State, M> UndoLog<V, M> {
    pub(super) const fn new() -> Self {
        Self { changes: Vec::new(), copies: UndoCopies::new(), ahead: Vec::new() }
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
    pub(super) fn push(&mut self, id: EntryId, undo: UndoEntry<V, M>) {
        self.changes.push((id, undo));
    }

    #[inline(always)]
    pub(super) fn keep_for_undo(&mut self, id: EntryId, value: &V, keep: UndoMode<M>) {
        match keep {
            UndoMode::Nothing => {}
            UndoMode::Mark(mark) => self.push(id, UndoEntry::Marked(mark)),
            UndoMode::Copy { offset, mark } if UndoCopies::<V>::NEEDED => {
                self.copies.copy_before_change(id, offset, value);
                self.push(id, UndoEntry::Copied(mark));
            }
            UndoMode::Copy { .. } => self.push(id, UndoEntry::Replaced(value.clone())),
        }
    }
}

impl<S: EntryStorage, M, T: Key> KeyedStore<S, M, T> {
    /// Undoes what the present call has changed. The cursor of `work` stands at its record. A
    /// timer has no `work`.
    ///
    /// `cut` takes a value back to a mark. `add` gets the copy of an entry's value and each record
    /// since that copy, and adds those that belong to the entry.
    pub(crate) fn undo_call<R: Record>(
        &mut self,
        work: Option<&Work>,
        mut cut: impl FnMut(&mut S::Value, M),
        mut add: impl FnMut(&Self, EntryHandle, &mut S::Value, EventTime, &R::View<'_>),
    ) {
        let mut log = mem::replace(&mut self.undo, UndoLog::new());
        for (id, undo) in log.changes.drain(..).rev() {
            let entry = handle(id);
            match undo {
                UndoEntry::Inserted => _ = self.storage.take(id),
                UndoEntry::Removed(value) => self.storage.put_back(id, value),
                UndoEntry::Replaced(value) => *self.value_mut(entry) = value,
                UndoEntry::Marked(mark) => cut(self.value_mut(entry), mark),
                UndoEntry::Copied(mark) => {
                    let work = work.expect("invariant: only a record has a value copied");
                    let mut value = log.copies.restore::<R>(id, work, |value, at, view| {
                        add(self, entry, value, at, view);
                    });
                    if let Some(mark) = mark {
                        cut(&mut value, mark);
                    }
                    *self.value_mut(entry) = value;
                }
                UndoEntry::TimerSet(timer) => self.remove_timer(timer, id),
                UndoEntry::TimerCleared(timer) => {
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
        let bytes = |(_, undo): &(_, UndoEntry<S::Value, M>)| match undo {
            UndoEntry::Removed(value) | UndoEntry::Replaced(value) => value.heap_bytes(),
            UndoEntry::Marked(mark) => of_mark(mark),
            _ => 0,
        };
        self.undo.changes.iter().map(bytes).sum()
    }
}
