//! Slows a task down when its compactions fall behind, before a write stall stops it for seconds.

use crate::dataplane::flow::state::lsm::CompactionPolicy;

/// For each key that is loaded, compactions owe one more with this many more sorted runs. A steeper
/// price keeps the sorted runs fewer, but writes each entry more often.
const RUNS_PER_KEY: usize = 2;

/// Each key that is loaded may be written, so compactions have to take some keys for it first.
#[derive(Default)]
pub(super) struct WriteThrottle {
    /// The keys that compactions have to take before the next load.
    debt: usize,
}

impl WriteThrottle {
    /// The price of a key rises with the number of sorted runs, until that number stops growing.
    pub(super) const fn note_load(&mut self, keys: usize, tree: usize, rules: CompactionPolicy) {
        self.debt = (keys * tree.saturating_sub(rules.slowdown_trigger())).div_ceil(RUNS_PER_KEY);
    }

    pub(super) const fn note_compacted(&mut self, keys: usize) {
        self.debt = self.debt.saturating_sub(keys);
    }

    pub(super) const fn has_debt(&self) -> bool {
        self.debt > 0
    }
}
