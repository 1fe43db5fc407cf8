//! Tests of real processes whose subject is time, such as a lease or the pace of epochs. They run
//! one at a time, and need a machine without other work.

mod leases;
mod overload;
mod voters;

use std::sync::{Mutex, MutexGuard, PoisonError};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");

/// Keeps the other tests waiting while the result is held.
fn alone() -> MutexGuard<'static, ()> {
    static MACHINE: Mutex<()> = Mutex::new(());
    MACHINE.lock().unwrap_or_else(PoisonError::into_inner)
}
