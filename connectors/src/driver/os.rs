//! The files of this machine.

use std::any::Any;

use gear_core::api::files::FileTimes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;

use crate::driver::Registry;
use crate::fs::local::LocalFiles;
pub use crate::fs::local::{OPEN_FILES_MAX, is_unread, perform, set_owner};

/// Local files and the clients of the built-in drivers, for a source that runs without a job.
///
/// `read_at` reads the file that the last `stat` of the path saw, even if another file has taken
/// the name since.
#[derive(Debug, Default)]
pub struct OsFiles {
    files: LocalFiles,
    registry: Registry,
}

impl Files for OsFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.files.list(pattern)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        self.files.beside(path)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.files.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.files.read_at(path, offset, buffer)
    }

    fn times(&mut self, path: &str) -> Option<FileTimes> {
        self.files.times(path)
    }

    fn sync_soon(&mut self, path: &str) {
        self.files.sync_soon(path);
    }

    fn set_portable_identities(&mut self, are_portable: bool) -> bool {
        self.files.set_portable_identities(are_portable)
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        self.files.earlier_identities(file)
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn Any> {
        self.files.service(kind).or_else(|| self.registry.service(kind))
    }
}
