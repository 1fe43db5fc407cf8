//! The folders to which the jobs of this process write. A source does not read them if it only
//! finds them below its own folder: a job that runs in the folder of its input would otherwise read
//! its own output.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// Where each sink writes. Each removes its entry when it is dropped, which bounds the list by the
/// sinks of the running jobs. The list is not in the registry of a job, because a connector that
/// wraps a file sink hides that sink from the job.
static SINKS: Mutex<Vec<Place>> = Mutex::new(Vec::new());

/// The files of a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) folder: String,
    /// How the names of the files begin, in the folder or below it.
    pub(crate) prefix: String,
    /// The files are in folders that the records choose.
    pub(crate) is_divided: bool,
}

/// A folder that is an output for as long as this value lives.
#[derive(Debug)]
pub(crate) struct OutputFolder(Place);

impl OutputFolder {
    pub(crate) fn new(folder: &str, prefix: &str, is_divided: bool) -> Self {
        let place = Place { folder: folder.to_owned(), prefix: prefix.to_owned(), is_divided };
        SINKS.lock().unwrap_or_else(PoisonError::into_inner).push(place.clone());
        Self(place)
    }
}

impl Drop for OutputFolder {
    fn drop(&mut self) {
        let mut sinks = SINKS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = sinks.iter().position(|place| *place == self.0) {
            sinks.swap_remove(at);
        }
    }
}

pub(crate) fn sinks() -> Vec<Place> {
    SINKS.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// All output folders of the process, as the jobs name them.
pub(crate) fn folders() -> BTreeSet<String> {
    sinks().into_iter().map(|place| place.folder).collect()
}

/// Leaves out the files in output folders, unless the pattern is in that folder. For file systems
/// without links.
#[cfg(any(feature = "cloud", feature = "hdfs"))]
pub(crate) fn leave_out_unnamed(pattern: &str, found: &mut Vec<gear_core::api::FileInfo>) {
    for folder in folders().into_iter().map(|folder| format!("{folder}/")) {
        if !format!("{pattern}/").starts_with(&folder) {
            found.retain(|file| !file.path.starts_with(&folder));
        }
    }
}
