//! Syncs large files in the background while they grow. Writes wait behind the sync at the end of
//! an epoch, so that should have little left to do. `sync_file_range` would leave the bytes in the
//! cache of the disk or of the hypervisor.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::thread::Builder;

use gear_core::effect::IoError;

use super::failed;

/// A sync starts whenever a file has filled a piece of this size.
const PIECE_BYTES: u64 = 4 << 20;
/// The most syncs that run at once.
const THREADS_MAX: usize = 4;

/// The syncs that may be running or have failed, by path. Linux reports a failed write-back only
/// once, so the next sync of that file would succeed although bytes are lost.
#[derive(Debug, Default)]
pub(super) struct WriteBack(BTreeMap<String, Arc<OnceLock<Result<(), IoError>>>>);

impl WriteBack {
    pub(super) fn on_write(&mut self, path: &str, file: &File, written: Range<u64>) {
        // A file that is written as a whole is synced next anyway.
        if written.start == 0 || written.start / PIECE_BYTES == written.end / PIECE_BYTES {
            return;
        }
        self.0.retain(|_, result| !matches!(result.get(), Some(Ok(()))));
        let running = self.0.values().filter(|result| result.get().is_none()).count();
        if running < THREADS_MAX && !self.0.contains_key(path) {
            // Without a thread or a descriptor, the last sync only takes longer.
            let _ = self.start(path, file);
        }
    }

    fn start(&mut self, path: &str, file: &File) -> io::Result<()> {
        let result = Arc::new(OnceLock::new());
        let (file, name, shared) = (file.try_clone()?, path.to_owned(), Arc::clone(&result));
        let sync = move || shared.set(file.sync_data().map_err(|error| failed(&name, &error)));
        Builder::new().name("gear-write-back".into()).spawn(sync)?;
        self.0.insert(path.to_owned(), result);
        Ok(())
    }

    /// Waits for the sync of this file. After a failure, it fails until the file is forgotten.
    pub(super) fn wait(&self, path: &str) -> Result<(), IoError> {
        self.0.get(path).map_or(Ok(()), |result| result.wait().clone())
    }

    pub(super) fn forget(&mut self, path: &str) {
        self.0.remove(path);
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::super::IoPerformer;
    use super::*;

    #[test]
    fn a_failure_in_the_background_fails_each_later_sync_of_that_file() {
        let (folder, mut performer) = (tempfile::tempdir().unwrap(), IoPerformer::default());
        let [path, other] = &["a", "b"].map(|it| folder.path().join(it).display().to_string());
        let piece = vec![1; PIECE_BYTES as usize];
        performer.write(path, 0, b"a").unwrap();
        // A pipe cannot be synced.
        let pipe = File::from(OwnedFd::from(io::pipe().unwrap().1));
        performer.write_back.on_write(path, &pipe, 1..PIECE_BYTES);
        assert_eq!(performer.sync(path).unwrap_err().path, *path);
        performer.write(path, 1, &piece).unwrap();
        performer.write(other, 0, b"b").unwrap();
        performer.write(other, 1, &piece).unwrap();
        assert!(performer.sync(path).is_err() && performer.sync(other).is_ok());
        performer.write(path, 0, b"a new file").unwrap();
        performer.sync(path).unwrap();
    }
}
