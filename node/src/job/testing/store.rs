//! The checkpoint store of a harness. Its tasks also read it within their calls, if a capture has
//! large keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_core::dataplane::flow::chain::push::Guard;
use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::id::TaskId;
use gear_core::protocol::metrics::own::OwnMetrics;
use gear_core::request::{BlockingRanges, Ranges};

use crate::runtime::drivers::guard::CatchPanic;

/// Objects by their names.
pub(super) struct Store(Mutex<BTreeMap<String, Vec<u8>>>);

impl Store {
    pub(super) fn new(objects: BTreeMap<String, Vec<u8>>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(objects)))
    }

    pub(super) fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BlockingRanges for Store {
    fn read(&self, ranges: Ranges) -> StoreReply {
        StoreRequest::ReadRanges(ranges).perform(&mut self.objects())
    }
}

/// Catches panics, and gives tasks this store.
pub(super) struct StoreGuard<'a>(pub(super) &'a Arc<Store>);

impl Guard for StoreGuard<'_> {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        CatchPanic::new().run(call)
    }

    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        Some(Arc::<Store>::clone(self.0))
    }

    fn swap_metrics(&mut self, metrics: &mut Option<Box<OwnMetrics>>) {
        CatchPanic.swap_metrics(metrics);
    }

    fn metrics_of_questions(&mut self, task: TaskId) -> Option<OwnMetrics> {
        CatchPanic.metrics_of_questions(task)
    }
}
