//! Catches the panics of simulated jobs without printing them.

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use gear_connectors::model::stand_ins::{JobPanic, note_panic};
use gear_core::dataplane::flow::chain::push::Guard;
use gear_core::request::BlockingRanges;

thread_local! {
    static SILENT: Cell<u32> = const { Cell::new(0) };
}

/// Runs `call` without printing its panic.
///
/// # Errors
/// The message of the panic.
pub(crate) fn catch<R>(call: impl FnOnce() -> R) -> Result<R, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let loud = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if SILENT.get() == 0 {
                loud(info);
            } else {
                note_panic(info);
            }
        }));
    });
    SILENT.set(SILENT.get() + 1);
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    SILENT.set(SILENT.get() - 1);
    result.map_err(|payload| message(payload.as_ref()))
}

/// Describes a panic that has ended a process, such as one in `Process::open`.
pub(crate) fn describe_panic(process: &str, message: &str) -> String {
    let place = JobPanic::take(message).map(|it| format!(" at {}", it.place));
    format!("{process} panicked{}: {message}", place.unwrap_or_default())
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".into())
}

/// The guard of simulated tasks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Catch;

impl Guard for Catch {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        catch(call)
    }

    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        Some(crate::pages::reader())
    }
}
