//! Catches panics of the user's code.

use std::any::Any;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{Arc, Mutex, Once, PoisonError};

use gear_connectors::formats::refusal::is_refusal;
use gear_connectors::model::stand_ins::note_panic;
use gear_core::dataplane::flow::chain::push::{Guard, Pause};
use gear_core::effect::Level;
use gear_core::id::TaskId;
use gear_core::protocol::metrics::own::OwnMetrics;
use gear_core::request::BlockingRanges;
use gear_core::time::Time;

use super::clock;
use crate::runtime::metrics::recording;
use crate::runtime::print::notice;

/// How many places of panics are named: more than a person would correct before the next run.
const PLACES_MAX: usize = 100;

thread_local! {
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs the user's code, and turns a panic in it into an error. The log names each place that has
/// panicked, once.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchPanic;

impl CatchPanic {
    /// Creates a guard. The first one silences the panic messages of guarded code, because these
    /// panics are reported with their record.
    #[must_use]
    pub fn new() -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |info| {
                if !GUARDED.get() {
                    before(info);
                } else if !is_refusal() {
                    note_panic(info);
                    name_place(info);
                }
            }));
        });
        Self
    }
}

impl Guard for CatchPanic {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        let outer = GUARDED.replace(true);
        let result = catch_unwind(AssertUnwindSafe(call));
        GUARDED.set(outer);
        result.map_err(|panic| message(panic.as_ref()))
    }

    fn swap_metrics(&mut self, metrics: &mut Option<Box<OwnMetrics>>) {
        recording::swap(metrics);
    }

    fn metrics_of_questions(&mut self, task: TaskId) -> Option<OwnMetrics> {
        recording::take_asked(task)
    }
}

/// The guard of an executor's thread. It also tells the executor how long its tasks take, and when
/// one of them has to pause.
pub(crate) struct TimedGuard {
    inner: CatchPanic,
    pause: Pause,
    pages: Arc<dyn BlockingRanges>,
}

impl TimedGuard {
    pub(crate) fn new(pause: Pause, pages: Arc<dyn BlockingRanges>) -> Self {
        Self { inner: CatchPanic::new(), pause, pages }
    }
}

impl Guard for TimedGuard {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        self.inner.run(call)
    }

    fn now(&self) -> Option<Time> {
        Some(clock::now())
    }

    fn spills_state(&self) -> bool {
        true
    }

    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        Some(Arc::clone(&self.pages))
    }

    fn pause(&self) -> Option<&Pause> {
        Some(&self.pause)
    }

    fn swap_metrics(&mut self, metrics: &mut Option<Box<OwnMetrics>>) {
        self.inner.swap_metrics(metrics);
    }

    fn metrics_of_questions(&mut self, task: TaskId) -> Option<OwnMetrics> {
        self.inner.metrics_of_questions(task)
    }
}

/// Logs where the code has panicked, once for each place. What is told about the record has only
/// the message, and a function that is wrong can panic at each record.
fn name_place(panic: &PanicHookInfo<'_>) {
    static NAMED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let Some(location) = panic.location().map(ToString::to_string) else { return };
    let is_new = {
        let mut named = NAMED.lock().unwrap_or_else(PoisonError::into_inner);
        named.len() < PLACES_MAX && named.insert(location.clone())
    };
    if is_new {
        let why = message(panic.payload());
        let what = "a function of the job has panicked for the first time at";
        notice(Level::Warning, &format!("{what} {location}: {why}"));
    }
}

fn message(panic: &(dyn Any + Send)) -> String {
    if let Some(text) = panic.downcast_ref::<&str>() {
        (*text).to_string()
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text.clone()
    } else {
        "panicked without a message".into()
    }
}

/// True if this program was built to unwind. If a panic aborts the process instead, no record can
/// be quarantined.
#[must_use]
pub(crate) const fn unwinds() -> bool {
    cfg!(panic = "unwind")
}
