//! The store of a rig, as operators read it within a call.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::request::{BlockingRanges, Ranges};

thread_local! {
    static OBJECTS: RefCell<BTreeMap<String, Vec<u8>>> = RefCell::default();
    pub(super) static READS: Cell<u64> = const { Cell::new(0) };
    /// The reply to each read, in place of the right one.
    pub(super) static REPLY: RefCell<Option<StoreReply>> = const { RefCell::new(None) };
}

pub(crate) struct Lent;

impl Lent {
    pub(crate) fn during<R>(store: &mut BTreeMap<String, Vec<u8>>, step: impl FnOnce() -> R) -> R {
        OBJECTS.set(std::mem::take(store));
        let result = step();
        *store = OBJECTS.take();
        result
    }
}

impl BlockingRanges for Lent {
    fn read(&self, ranges: Ranges) -> StoreReply {
        READS.set(READS.get() + 1);
        let request = StoreRequest::ReadRanges(ranges);
        let wrong = REPLY.with_borrow(Clone::clone);
        wrong.unwrap_or_else(|| OBJECTS.with_borrow_mut(|objects| request.perform(objects)))
    }
}
