//! HDFS as a [`FileSystem`]. A build without the feature `hdfs` knows its paths and capabilities
//! too, because simulators have a model of it. There, each use of a real file names the feature.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use gear_core::api::Files;

use super::CONTINUED_FILES_MAX;
use super::location::{Location, SCHEME};
use crate::fs::{Capabilities, FileSystem, Performer, Tell};

#[cfg(not(feature = "hdfs"))]
const ABSENT: crate::fs::Absent = crate::fs::Absent { name: "HDFS", feature: "hdfs" };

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
            renames: true,
        }
    }

    fn normalise(&self, folder: String) -> String {
        Location::parse(&folder).map_or(folder, |at| at.url(&at.path))
    }

    #[cfg(feature = "hdfs")]
    fn files(&self, _: Option<&str>, tell: Tell) -> Box<dyn Files + Send> {
        Box::new(super::HdfsFiles::new(tell))
    }

    #[cfg(feature = "hdfs")]
    fn performer(&self, tell: Tell, ended: Arc<AtomicBool>) -> Performer {
        let mut performer = super::HdfsPerformer::new(tell, ended);
        Box::new(move |request| performer.perform(request))
    }

    #[cfg(not(feature = "hdfs"))]
    fn files(&self, _: Option<&str>, _: Tell) -> Box<dyn Files + Send> {
        Box::new(ABSENT)
    }

    #[cfg(not(feature = "hdfs"))]
    fn performer(&self, _: Tell, _: Arc<AtomicBool>) -> Performer {
        ABSENT.performer()
    }
}
