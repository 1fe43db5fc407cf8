//! A committed staged file is damaged, emptied or removed while its task restarts. An operator puts
//! it back when the job has named it. A sink that does not check gives wrong output instead.

use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use gear_core::id::AppId;

use super::fault::FaultKind;
use super::remote::LOST_MAX;
use super::world::World;

/// One of this many staged files is hit, in the runs that lose writers.
const ONE_IN: u32 = 8;

/// The operator's backup of the file that is damaged.
pub(crate) struct StagedBackup {
    home: AppId,
    path: String,
    bytes: Vec<u8>,
}

impl World<'_> {
    /// May damage the file that a request is about to publish. Returns the error of that request.
    pub(super) fn damage_staged(&mut self, home: AppId, request: &IoRequest) -> Option<IoError> {
        let IoRequest::Publish { from: path, .. } = request else { return None };
        let disk = &mut self.services.get_mut(&home)?.disk;
        // The name decides, so that the other faults of a seed stay the same.
        let drawn = crc32c::crc32c_append(self.setup.seed as u32, path.as_bytes());
        // No sink can notice damage that comes after its check.
        let is_due =
            self.writers_lost == 0 && drawn.is_multiple_of(ONE_IN) && !disk.is_opened(path);
        let bytes = disk.content(path).filter(|_| is_due)?.to_vec();
        match drawn / ONE_IN % 3 {
            0 => disk.remove(path),
            1 => disk.put(path, []),
            _ => disk.put(path, Vec::from_iter(bytes.iter().map(|byte| byte ^ 1))),
        }
        // The task fails twice: now, and when it finds the damage.
        self.writers_lost = LOST_MAX;
        self.count(FaultKind::WriterLost);
        self.staged_backup = Some(StagedBackup { home, path: path.clone(), bytes });
        let (path, kind) = ("model".to_owned(), IoErrorKind::Unavailable);
        Some(IoError { path, reason: "its disk has failed".to_owned(), kind })
    }

    /// The operator reads a message of a job.
    pub(super) fn restore_staged(&mut self, text: &str) {
        if let Some(backup) = self.staged_backup.take_if(|backup| text.contains(&backup.path))
            && let Some(services) = self.services.get_mut(&backup.home)
        {
            services.disk.put(&backup.path, backup.bytes);
            self.count(FaultKind::WriterLost);
            self.seen("a damaged staged file was named and put back");
        }
    }
}
