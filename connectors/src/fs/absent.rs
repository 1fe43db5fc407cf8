//! Stands for a file system that this program was built without.

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};

use super::{Performer, io_error};

/// Refuses each request, and names the feature.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absent {
    pub(crate) name: &'static str,
    pub(crate) feature: &'static str,
}

impl Absent {
    pub(crate) fn error(self, path: &str) -> IoError {
        let Self { name, feature } = self;
        let reason = format!(
            "this program was built without {name}; build the job with `cargo build --features \
             gear-node/{feature}`"
        );
        io_error(path, reason, IoErrorKind::Other)
    }

    #[cfg_attr(all(feature = "cloud", feature = "hdfs"), expect(dead_code, reason = "none lacks"))]
    pub(crate) fn performer(self) -> Performer {
        Box::new(move |request| Err(self.error(crate::fs::subject(request))))
    }
}

impl Files for Absent {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        Err(self.error(pattern))
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        Err(self.error(path))
    }

    fn read_at(&mut self, path: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
        Err(self.error(path))
    }
}
