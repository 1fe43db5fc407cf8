//! Output files of a job that runs at most once: they are written under their visible names, and do
//! not wait for an epoch.

use std::fmt;

use gear_core::api::sink::SinkContext;
use gear_core::effect::IoRequest;
use gear_core::id::{Attempt, Epoch};
use gear_core::time::WallTime;

use super::state::Names;

/// What tells files of a task apart that have the same epoch in their names: see [`Names::direct`].
/// No two starts of a task share a generation and an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DirectFile {
    pub(crate) generation: u64,
    pub(crate) attempt: Attempt,
    /// Counts the files of this start.
    pub(crate) number: u64,
}

impl fmt::Display for DirectFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{}", self.generation, self.attempt.0, self.number)
    }
}

impl DirectFile {
    /// Reads what [`fmt::Display`] has written.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let mut hex = || u64::from_str_radix(parts.next()?, 16).ok();
        let (generation, attempt) = (hex()?, Attempt(hex()?));
        let number = parts.next()?.parse().ok()?;
        let found = Self { generation, attempt, number };
        // Numbers can be written in several ways, and the sink uses only one.
        (found.to_string() == text).then_some(found)
    }
}

/// The visible file that a task is writing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Direct {
    /// The last committed epoch that the task knows. It is part of the names, so that later runs of
    /// the job find their own files.
    pub(crate) committed: Epoch,
    /// How many files were begun since the start.
    begun: u64,
    open: Option<Growing>,
    unsynced: bool,
}

#[derive(Clone, Debug)]
struct Growing {
    path: String,
    len: u64,
    since: WallTime,
}

impl Direct {
    /// False if the next write begins a file.
    pub(crate) const fn has_file(&self) -> bool {
        self.open.is_some()
    }

    /// Writes to the open file, or begins one.
    pub(crate) fn write(
        &mut self,
        names: &Names,
        index: u32,
        generation: u64,
        attempt: Attempt,
        bytes: Vec<u8>,
        cx: &mut SinkContext<'_>,
    ) {
        let Self { committed, begun, open, unsynced } = self;
        let file = open.get_or_insert_with(|| {
            *begun += 1;
            let file = DirectFile { generation, attempt, number: *begun };
            Growing { path: names.direct(index, *committed, file), len: 0, since: cx.wall }
        });
        let (path, offset) = (file.path.clone(), file.len);
        file.len += bytes.len() as u64;
        *unsynced = true;
        cx.io.submit(IoRequest::Write { path, offset, bytes });
    }

    /// Makes the file durable, so that a loss of power costs nothing from before the last epoch.
    /// Closes it if `is_complete` says so, given its length and when it was begun.
    pub(crate) fn barrier(
        &mut self,
        is_complete: impl Fn(u64, WallTime) -> bool,
        cx: &mut SinkContext<'_>,
    ) {
        let Some(Growing { path, len, since }) = &self.open else { return };
        let is_complete = is_complete(*len, *since);
        if std::mem::take(&mut self.unsynced) {
            cx.io.submit(IoRequest::Sync { path: path.clone() });
        }
        if is_complete {
            self.open = None;
        }
    }
}
