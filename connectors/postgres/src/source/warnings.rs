//! Warnings about a state that lasts.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use gear_connectors::kit::Reporter;

/// The warnings that still hold. A new connection does not repeat them.
#[derive(Default)]
pub(super) struct LastingWarnings(Mutex<BTreeSet<String>>);

impl LastingWarnings {
    /// Shows those of the present warnings that are new.
    pub(super) fn show(&self, present: Vec<String>, reporter: &Reporter) {
        let mut shown = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        present.iter().filter(|it| !shown.contains(*it)).for_each(|it| reporter.warn(it));
        *shown = present.into_iter().collect();
    }
}
