//! Syncs busy logs that other programs write, so that a power cut takes few lines that were read.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Builder};
use std::time::{Duration, Instant};

use rustix::fs::{Mode, OFlags};

/// The most files that wait. Each is asked for again when it has grown further.
const WAITING_MAX: usize = 4_096;
/// The pause after a sync is this many times as long as the sync: checkpoints need the same disk.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The paths that wait, and `None` while no thread works on them.
static WAITING: Mutex<Option<VecDeque<String>>> = Mutex::new(None);

fn waiting() -> MutexGuard<'static, Option<VecDeque<String>>> {
    WAITING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// See [`Files::sync_soon`](gear_core::api::Files::sync_soon).
pub(super) fn request(path: &str) {
    let mut waiting = waiting();
    if waiting.is_none() && Builder::new().name("gear-input-sync".into()).spawn(work).is_err() {
        return;
    }
    let paths = waiting.get_or_insert_default();
    if paths.len() < WAITING_MAX && !paths.iter().any(|it| it == path) {
        paths.push_back(path.to_owned());
    }
}

fn next() -> Option<String> {
    let mut waiting = waiting();
    let path = waiting.as_mut()?.pop_front();
    waiting.take_if(|_| path.is_none());
    path
}

fn work() {
    while let Some(path) = next() {
        let begun = Instant::now();
        // The file is another program's, so its errors are too. A pipe may have its name by now.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if let Ok(file) = rustix::fs::open(path, flags, Mode::empty()) {
            let _ = std::fs::File::from(file).sync_data();
        }
        thread::sleep(PAUSE_MIN.max(begun.elapsed() * PAUSE_FACTOR));
    }
}
