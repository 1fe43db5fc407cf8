//! HDFS as a [`FileSystem`]. A build without the feature `hdfs` knows its paths and capabilities
//! too, because simulators have a model of it. There, each use of a real file names the feature.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use gear_core::api::Files;

use super::CONTINUED_FILES_MAX;
use super::location::{Location, SCHEME};
use crate::driver::Registry;
use crate::fs::{Capabilities, FileSystem, Performer, Tell};

/// The file system of the paths that begin with `hdfs://`.
pub(crate) struct HdfsSystem;

impl FileSystem for HdfsSystem {
    fn scheme(&self) -> &'static str {
        SCHEME
    }

    fn capabilities(&self) -> &'static Capabilities {
        &Capabilities {
            is_remote: true,
            keeps_identity: false,
            only_grows: true,
            // Each place of a probe opens the file.
            split_bytes_min: 32 * 1_024 * 1_024,
            has_leases: true,
            continued_files_max: CONTINUED_FILES_MAX,
            allows_colons: false,
        }
    }

    fn normalise(&self, folder: String) -> String {
        Location::parse(&folder).map_or(folder, |at| at.url(&at.path))
    }

    #[cfg(feature = "hdfs")]
    fn files(&self, _: &Registry, tell: Tell) -> Box<dyn Files + Send> {
        Box::new(super::HdfsFiles::new(tell))
    }

    #[cfg(feature = "hdfs")]
    fn performer(&self, tell: Tell, ended: Arc<AtomicBool>) -> Performer {
        let mut performer = super::HdfsPerformer::new(tell, ended);
        Box::new(move |request| performer.perform(request))
    }

    #[cfg(not(feature = "hdfs"))]
    fn files(&self, _: &Registry, _: Tell) -> Box<dyn Files + Send> {
        Box::new(absent::Absent)
    }

    #[cfg(not(feature = "hdfs"))]
    fn performer(&self, _: Tell, _: Arc<AtomicBool>) -> Performer {
        Box::new(|request| absent::refuse(crate::schemes::subject(request)))
    }
}

#[cfg(not(feature = "hdfs"))]
mod absent {
    use gear_core::api::{FileInfo, Files};
    use gear_core::effect::{IoError, IoErrorKind};

    pub(super) struct Absent;

    pub(super) fn refuse<T>(path: &str) -> Result<T, IoError> {
        let reason = "this program was built without HDFS; build the job with `cargo build \
                      --features gear-node/hdfs`";
        Err(IoError { path: path.to_owned(), reason: reason.to_owned(), kind: IoErrorKind::Other })
    }

    impl Files for Absent {
        fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
            refuse(pattern)
        }

        fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
            refuse(path)
        }

        fn read_at(&mut self, path: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
            refuse(path)
        }
    }
}
