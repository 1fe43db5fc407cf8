//! Which folders records may choose.
//!
//! A folder is made only when its first file becomes visible, after the commit. If that failed, the
//! job could neither continue nor go back. So a record whose folder cannot be made is refused
//! before it is written.

use std::time::Duration;

use gear_core::api::Files;
use gear_core::time::Time;

use super::own_folders::prefixes_in;
use super::state::{Names, epoch_in};
use crate::files::WAITED_PER_TURN;
use crate::fs::capabilities;
use crate::fs::hidden::is_hidden;

/// The longest name of a folder that file systems accept, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The longest path that records can choose, in bytes. File systems accept 4,096 for a whole path.
const PATH_BYTES_MAX: usize = 2_048;
/// The most names in such a path. HDFS accepts 1,000 for a whole path.
const DEPTH_MAX: usize = 512;
/// A folder at the top of a disk that only an administrator may use.
const LOST_AND_FOUND: &str = "lost+found";

/// Decides for one task whether it begins a file in a folder that a record has chosen.
#[derive(Debug)]
pub(super) struct Admission {
    names: Names,
    /// How the names of files begin that this sink writes, and others that share its folder.
    prefixes: Vec<String>,
    /// The time of the present time slice, and how long calls had waited for servers before it.
    turn: (Time, Duration),
    /// The first folder that was noted.
    first: Option<String>,
    has_warned: bool,
}

impl Admission {
    pub(super) fn new(names: &Names) -> Self {
        Self {
            names: names.clone(),
            prefixes: prefixes_in(&names.folder),
            turn: (Time::MAX, Duration::ZERO),
            first: None,
            has_warned: false,
        }
    }

    /// Why a record cannot choose this folder, and what to do.
    pub(super) fn refusal(
        &mut self,
        folder: &str,
        now: Time,
        files: &mut dyn Files,
    ) -> Option<String> {
        let reason = self.wrong_name(folder).or_else(|| {
            let file = self.file_in_the_way(folder, now, files)?;
            let file = file.escape_debug();
            Some(format!("`{file}` is a file; move it away, or choose another folder"))
        })?;
        Some(format!("a record cannot choose the folder `{}`: {reason}", folder.escape_debug()))
    }

    /// Notes a folder that gets a file. Returns a warning, once, if paths have different numbers of
    /// names: nothing else shows that a `/` came from a key and not from the program.
    pub(super) fn note(&mut self, folder: &str) -> Option<String> {
        let first = self.first.get_or_insert_with(|| folder.to_owned());
        if self.has_warned || depth(first) == depth(folder) {
            return None;
        }
        self.has_warned = true;
        Some(format!(
            "records have chosen the folders `{}` and `{}` in `{}`, which are not equally deep; if \
             a `/` comes from a key, its records can be below the folder of another key: build \
             the path with `files::Folder`, which escapes each name",
            first.escape_debug(),
            folder.escape_debug(),
            self.names.folder
        ))
    }

    /// Why a folder is outside the sink's own, is skipped by its readers, is not accepted by the
    /// file system, or can get in the way of a later file.
    fn wrong_name(&self, folder: &str) -> Option<String> {
        if folder.len() > PATH_BYTES_MAX || depth(folder) > DEPTH_MAX {
            return Some(format!(
                "a path can have {PATH_BYTES_MAX} bytes and {DEPTH_MAX} names; choose a shorter one"
            ));
        }
        let allows_colons = capabilities(&self.names.folder).allows_colons;
        let is_name = |name: &str| {
            (1..=NAME_BYTES_MAX).contains(&name.len())
                && !name.starts_with('.')
                && !is_hidden(name)
                && !name.contains(|c: char| c.is_ascii_control() || (!allows_colons && c == ':'))
        };
        if !folder.split('/').all(is_name) {
            let colons = if allows_colons { "" } else { " or colons" };
            return Some(format!(
                "each name in the path needs 1 to {NAME_BYTES_MAX} bytes, and must not begin with \
                 `.` or `_` or have control characters{colons}; `files::Folder` escapes such names"
            ));
        }
        if folder.split('/').next() == Some(LOST_AND_FOUND) {
            return Some(format!(
                "`{LOST_AND_FOUND}` belongs to the file system; choose another name"
            ));
        }
        let is_of_file =
            |name: &&str| self.prefixes.iter().any(|prefix| epoch_in(name, prefix).is_some());
        let name = folder.split('/').find(is_of_file)?.escape_debug();
        Some(format!(
            "`{name}` is a name for the output files; put the key behind the name of a column, as \
             `files::Folder::new().column(..)` does"
        ))
    }

    /// The file that has the name of one of the folders which have to be made.
    fn file_in_the_way(
        &mut self,
        folder: &str,
        now: Time,
        files: &mut dyn Files,
    ) -> Option<String> {
        // An object and a folder can have the same name.
        if !capabilities(&self.names.folder).renames {
            return None;
        }
        if self.turn.0 != now {
            self.turn = (now, files.waited());
        }
        // The prefix may itself have a folder.
        let below = format!("{folder}/{}", self.names.prefix);
        for (end, _) in below.match_indices('/') {
            // A slow server must neither silence the executor nor have a record refused.
            if files.waited().saturating_sub(self.turn.1) >= WAITED_PER_TURN {
                break;
            }
            let path = format!("{}/{}", self.names.folder, &below[..end]);
            if files.stat(&path).is_ok() {
                return Some(path);
            }
        }
        None
    }
}

/// How many names a path has.
fn depth(folder: &str) -> usize {
    folder.split('/').count()
}
