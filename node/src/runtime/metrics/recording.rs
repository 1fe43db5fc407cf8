//! Where the metrics of a job's functions go: to the table that their thread has at the moment.
//!
//! An executor lends its thread the table of a task for each time slice, so recording takes no
//! lock.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use gear_core::id::TaskId;
use gear_core::protocol::metrics::own::OwnMetrics;

/// What the requests of an executor's tasks have recorded, until the tasks take it.
type Asked = Arc<Mutex<BTreeMap<TaskId, OwnMetrics>>>;

thread_local! {
    static CURRENT: RefCell<Option<Box<OwnMetrics>>> = const { RefCell::new(None) };
    static ASKED: Asked = Asked::default();
}

/// Records to the table of this thread. Outside of a task, nothing ever reads that table.
#[inline(always)]
pub(super) fn record(change: impl FnOnce(&mut OwnMetrics)) {
    // This fails in a destructor that runs while the thread ends.
    let _ = CURRENT.try_with(|current| change(current.borrow_mut().get_or_insert_default()));
}

/// Exchanges these metrics with the table of this thread.
pub(crate) fn swap(metrics: &mut Option<Box<OwnMetrics>>) {
    CURRENT.with_borrow_mut(|current| std::mem::swap(current, metrics));
}

/// Takes what the requests of a task of this thread have recorded.
pub(crate) fn take_asked(task: TaskId) -> Option<OwnMetrics> {
    ASKED.with(|asked| asked.lock().unwrap_or_else(PoisonError::into_inner).remove(&task))
}

/// The task for which another thread asks a service.
#[derive(Clone)]
pub(crate) struct Asker {
    task: TaskId,
    asked: Asked,
}

impl Asker {
    /// A task of the calling thread.
    pub(crate) fn new(task: TaskId) -> Self {
        Self { task, asked: ASKED.with(Arc::clone) }
    }

    /// Runs a function of the job, and keeps what it records for the task.
    pub(crate) fn records<R>(&self, call: impl FnOnce() -> R) -> R {
        let mut metrics = None;
        swap(&mut metrics);
        let result = call();
        swap(&mut metrics);
        if let Some(metrics) = metrics {
            let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
            asked.entry(self.task).or_default().absorb(*metrics);
        }
        result
    }
}
