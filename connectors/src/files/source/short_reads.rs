//! Files whose reads are short. Through them, the code that reads records takes a small piece of a
//! file instead of a chunk, whatever its format and compression are.

use gear_core::api::files::FileTimes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Duration;

/// Passes the calls of a source on to other files, and shortens its reads.
pub(crate) struct ShortReads<'a> {
    files: &'a mut dyn Files,
    /// The most bytes that one read gives.
    most: usize,
    /// True if the end of a file is reported as an outage.
    hides_end: bool,
    /// How many bytes all reads have given.
    pub(crate) read: u64,
    /// True if a read has met an end that is hidden.
    pub(super) has_met_end: bool,
}

impl<'a> ShortReads<'a> {
    pub(crate) fn new(files: &'a mut dyn Files, most: usize) -> Self {
        Self { files, most, hides_end: false, read: 0, has_met_end: false }
    }

    /// For a file that `may_grow`: its unfinished last line must not count as a record.
    pub(super) const fn hiding_end(mut self, may_grow: bool) -> Self {
        self.hides_end = may_grow;
        self
    }
}

impl Files for ShortReads<'_> {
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
        let len = buffer.len().min(self.most);
        let read = self.files.read_at(path, offset, &mut buffer[..len])?;
        self.read += read as u64;
        if read == 0 && self.hides_end {
            self.has_met_end = true;
            let (path, reason) = (path.to_owned(), "the rest is not written yet".to_owned());
            return Err(IoError { path, reason, kind: IoErrorKind::Unavailable });
        }
        Ok(read)
    }

    fn times(&mut self, path: &str) -> Option<FileTimes> {
        self.files.times(path)
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        self.files.earlier_identities(file)
    }

    fn waited(&self) -> Duration {
        self.files.waited()
    }
}
