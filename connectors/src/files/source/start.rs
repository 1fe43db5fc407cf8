//! Where the partitions of a source begin that follows files.
//!
//! The start of the job lists the files once for all tasks, and names the file with which each
//! partition begins. So a log may be rotated at any moment after that: its task looks for this file
//! as it does after a restart, also if it has not read anything yet. If it runs on another machine,
//! which has other files with the same names, it begins with those.

use gear_core::api::Files;
use gear_core::api::source::begins_at;
use gear_core::time::Time;

use super::position::tail_position;
use crate::files::follow::discovery::{IDENTITY_MIN, New};
use crate::files::follow::history::History;
use crate::files::follow::listing::ListingCache;
use crate::files::follow::names::LogName;
use crate::files::follow::patterns::Patterns;
use crate::files::follow::tail::{Scope, Tail};
use crate::files::partition::name;
use crate::fs::ONCE;
use crate::fs::capabilities;

/// The name of the partition of a file that is there when the job starts, with the position at
/// which it begins.
pub(crate) fn name_at_start(
    new: &New,
    patterns: &Patterns,
    folders: &mut ListingCache,
    files: &mut dyn Files,
) -> String {
    let file = &new.file;
    // Earlier versions gave the same names, so a job continues with its positions.
    let name = name(&file.path, 0, (file.len == ONCE).then_some(ONCE));
    if file.len == ONCE || !capabilities(&file.path).keeps_identity {
        return name;
    }
    // A file that the user has named can be missing.
    let here = Some(file).filter(|file| file.identity >= IDENTITY_MIN);
    // If its folder cannot be listed, the partition begins with the file that its task finds.
    let Ok(mut log) = folders.log(&file.path, here, Time::ZERO, files) else { return name };
    log.keep_own(patterns, None, false, here);
    let mut tail = Tail::new(&name, &file.path);
    if new.is_alone && LogName::numbered(&file.path).is_some() {
        tail.scope = Scope::BESIDE_LOG;
    }
    tail.history = History::new(None, None, Some(folders.machine(files)));
    tail.begin_with(&log, log.first(patterns, here));
    begins_at(&name, &tail_position(&tail, &[]))
}
