//! Small requests about one file, which may be renamed at any moment.

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};

use crate::fs::capabilities;

/// The file that has this path at the moment. Unlike `stat`, this leaves an open file open.
pub(crate) fn look(path: &str, files: &mut dyn Files) -> Result<Option<FileInfo>, IoError> {
    let found = if capabilities(path).is_remote {
        files.stat(path).map(|file| vec![file])
    } else {
        files.list(path)
    };
    match found {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        found => Ok(found?.into_iter().find(|file| file.path == path)),
    }
}

/// Reads `len` bytes, or those that there are.
pub fn bytes_at(
    path: &str,
    offset: u64,
    len: usize,
    files: &mut dyn Files,
) -> Result<Vec<u8>, IoError> {
    let (mut found, mut read) = (vec![0; len], 0);
    while read < len {
        match files.read_at(path, offset + read as u64, &mut found[read..]) {
            Ok(0) => break,
            Ok(more) => read += more,
            // The file has been renamed in the meantime.
            Err(error) if error.kind == IoErrorKind::NotFound => break,
            Err(error) => return Err(error),
        }
    }
    found.truncate(read);
    Ok(found)
}

/// True if a file is still where it was listed. From then on it is the one that is read there.
pub(crate) fn is_at(file: &FileInfo, files: &mut dyn Files) -> Result<bool, IoError> {
    match files.stat(&file.path) {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(false),
        found => Ok(found?.identity == file.identity),
    }
}

/// True if a file was written to after another one. False if the file system does not tell.
pub(crate) fn is_written_after(path: &str, other: &str, files: &mut dyn Files) -> bool {
    let mut written = |path: &str| files.times(path).map(|times| times.written);
    let (this, other) = (written(path), written(other));
    this.zip(other).is_some_and(|(this, other)| this > other)
}
