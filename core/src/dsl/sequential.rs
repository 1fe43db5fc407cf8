//! The changes of a table keep the order of their input, because one task reads them.
//!
//! Change logs have times in seconds, so the order has to decide between changes of one key and
//! time. With several reading tasks, each record and each row in state would need its place in the
//! input. The operators of the table still run in parallel.

use alloc::vec::Vec;

use crate::api::key::Key;
use crate::api::record::Record;
use crate::dsl::builder::Builder;
use crate::dsl::chain::Flow;
use crate::dsl::keyed::KeyedStream;
use crate::flow::chain::tail::KeyFn;

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF> {
    /// Lets the records reach the next operator in the order of their input. False if that has
    /// none, if other tasks are in between, or if the author wants several tasks to read.
    pub(super) fn keep_order(&mut self) -> bool {
        let (mut builder, draft) = (self.stream.builder.borrow_mut(), &mut self.stream.draft);
        let is_possible = self.more.is_none() && draft.parallelism.is_none_or(|tasks| tasks == 1);
        let is_kept = builder.sequential.get_mut(&draft.id).filter(|_| is_possible);
        let Some(is_kept) = is_kept else { return false };
        (*is_kept, draft.parallelism) = (true, Some(1));
        true
    }
}

impl Builder {
    /// Tells the tasks of these sources so.
    pub(super) fn prepare_sequential(&mut self) {
        let kept = self.sequential.iter().filter(|(_, is_kept)| **is_kept);
        for source in kept.map(|(source, _)| *source).collect::<Vec<_>>() {
            self.prepare_tasks(source, |logic, task| logic.keep_order(task.parallelism));
        }
    }
}
