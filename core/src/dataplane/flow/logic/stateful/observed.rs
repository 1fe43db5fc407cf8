//! What an operator with state shows to the observer of a test.

use alloc::string::String;

use super::{StatefulLogic, StatefulOperator};
use crate::api::record::{Record, encoded};
use crate::dataplane::flow::chain::push::{Guard, Push, guarded};
use crate::dataplane::flow::logic::{Logic, Work};
use crate::dataplane::flow::outputs::observer::{Call, Observation, debug_text};
use crate::dataplane::flow::state::saved::OperatorState;

impl<S: StatefulOperator, P: Push<S::Out>> StatefulLogic<S, P> {
    #[inline(always)]
    pub(super) fn follows_calls(&mut self) -> bool {
        self.chain.next.outputs().follows_calls()
    }

    fn key_text(&self, view: &<S::In as Record>::View<'_>) -> Option<String> {
        self.step.key_of(view).map(|key| debug_text(&key))
    }

    fn observe(&mut self, call: Call<'_>) {
        self.chain.next.outputs().observe(Observation::Call(&self.name, call));
    }

    /// Shows the records of the present slice.
    #[cold]
    pub(super) fn observe_records(&mut self, work: &Work) {
        let (mut cursor, late) = self.slice_began;
        while cursor < work.cursor
            && let Ok((_, view, behind)) = work.batch.record_at::<S::In>(cursor)
        {
            self.observe(Call::Record(self.key_text(&view), &encoded::<S::In>(&view), &view));
            cursor = behind;
        }
        if self.late() > late {
            self.observe(Call::Late);
        }
    }

    #[cold]
    pub(super) fn observe_timer(&mut self) {
        if let Some((key, timer)) = self.step.take_fired_timer() {
            self.observe(Call::Timer(key, timer));
        }
    }

    /// Shows what the operator has emitted since the last call.
    #[cold]
    pub(super) fn observe_emitted(&mut self) {
        while self.observed < self.emitted.records.len()
            && let Ok((at, view, behind)) = self.emitted.records.record_at::<S::Out>(self.observed)
        {
            let bytes = encoded::<S::Out>(&view);
            let call = Call::Emitted(at, &bytes, &view);
            self.chain.next.outputs().observe(Observation::Call(&self.name, call));
            self.observed = behind;
        }
    }

    /// This record is about to be quarantined.
    #[cold]
    pub(super) fn note_refused_key(
        &mut self,
        view: &<S::In as Record>::View<'_>,
        guard: &mut dyn Guard,
    ) {
        if self.outputs().is_observed() {
            let key = guarded(guard, || self.key_text(view)).ok().flatten();
            self.outputs().note_refused_key(key);
        }
    }

    /// The timer that has fired last is about to be quarantined.
    #[cold]
    pub(super) fn note_refused_timer(&mut self, guard: &mut dyn Guard) {
        if self.outputs().is_observed() {
            let fired = guarded(guard, || self.step.take_fired_timer()).ok().flatten();
            self.outputs().note_refused_key(fired.map(|(key, _)| key));
        }
    }

    /// A snapshot begins. True if it is the last one, and is to have the state all the same.
    #[cold]
    pub(super) fn observe_snapshot(&mut self, is_last: bool) -> bool {
        if self.late() > 0 {
            self.outputs().observe(Observation::HadLateRecords);
        }
        // Of an LSM tree, the task has only a part at hand.
        if !is_last || !self.step.store().is_in_memory() {
            return false;
        }
        if let Some(entries) = &self.step.state_left() {
            let left = Observation::StateLeft { operator: &self.name, entries };
            self.chain.next.outputs().observe(left);
        }
        self.outputs().keeps_last_state()
    }
}
