//! The store as operators read it within a call, for the pages of large keys.

use std::cell::RefCell;
use std::sync::Arc;

use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::request::{BlockingRanges, Ranges};

use crate::direct::Store;
use crate::large::fails_page;

/// What a failed read says. A job in one process ends with that, and is started again.
pub(crate) const OUTAGE: &str = "the simulated store has been away for too long";

thread_local! {
    /// The store of the process that takes a step, and whether it has faults.
    static LENT: RefCell<Option<(Store, bool)>> = const { RefCell::new(None) };
}

/// Lets the tasks read this store during `step`, which must not panic.
pub(crate) fn with_store<R>(store: &mut Store, has_faults: bool, step: impl FnOnce() -> R) -> R {
    LENT.set(Some((std::mem::take(store), has_faults)));
    let result = step();
    (*store, _) = LENT.take().expect("steps do not nest");
    result
}

/// What a guard gives its tasks.
pub(crate) fn reader() -> Arc<dyn BlockingRanges> {
    Arc::new(Lent)
}

struct Lent;

impl BlockingRanges for Lent {
    fn read(&self, ranges: Ranges) -> StoreReply {
        LENT.with_borrow_mut(|lent| {
            let (store, has_faults) = lent.as_mut().expect("the simulator has lent its store");
            if *has_faults && fails_page() {
                return StoreReply::Failed { reason: OUTAGE.into(), retriable: true };
            }
            store.perform(&StoreRequest::ReadRanges(ranges))
        })
    }
}
