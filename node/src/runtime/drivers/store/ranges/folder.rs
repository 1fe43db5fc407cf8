//! The files of the cache folder. All functions block.
//!
//! Each app has a folder in it, in which the copy of an SST file is `<name>.<length>.<checksum>`.
//! The processes of a node share it without locks: a copy appears by a rename and never changes,
//! and the loss of one only costs time. Copies are not synced, because tasks check each block.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use gear_core::dataplane::checkpoint::retention::STATE;
use gear_core::request::ObjectRanges;
use xxhash_rust::xxh3::xxh3_64;

use super::path_in;

/// The name of an app's folder begins with this. Nothing else in the cache folder is touched.
const APP: &str = "parts-";
/// The name of a file that is being written ends with this.
const UNFINISHED: &str = ".new";
/// This fraction of the disk stays free: below it, Kubernetes evicts pods.
const FREE_FRACTION: u64 = 10;
/// On a large disk that others have nearly filled, the cache may still have this size,
const SMALL_CACHE_BYTES: i128 = 1 << 30;
/// provided that this much stays free.
const FREE_BYTES_MIN: i128 = 4 << 30;
/// When the disk is short, this many bytes more are freed, so that not each copy needs a search.
const SLACK_BYTES: u64 = 256 * 1_024 * 1_024;
/// A copy that was used within this time does not give way to another. Otherwise, a state that is
/// larger than the disk would be fetched over and over.
pub(super) const IN_USE: Duration = Duration::from_secs(120);
/// An app that has not run on this node for so long loses its copies.
pub(super) const ABANDONED: Duration = Duration::from_secs(60 * 60);

/// The copies of one app.
#[derive(Clone)]
pub(super) struct Folder {
    /// The cache folder.
    pub(super) root: PathBuf,
    pub(super) app: PathBuf,
    /// How many bytes more may be written to a cache folder of this size; negative if its disk is
    /// short.
    pub(super) room: fn(&Path, u64) -> io::Result<i128>,
}

/// A file in the cache folder.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) len: u64,
    unused: Duration,
}

impl Found {
    /// The last part of its object's encoded name; none if it is being written.
    pub(super) fn object(&self) -> Option<&str> {
        let name = self.path.file_name()?.to_str().filter(|it| !it.ends_with(UNFINISHED))?;
        name.rsplitn(3, '.').nth(2)
    }
}

impl Folder {
    /// `owner` tells the app from all others that may use `root`.
    pub(super) fn new(root: PathBuf, owner: &str) -> Self {
        let app = root.join(format!("{APP}{:016x}", xxh3_64(owner.as_bytes())));
        Self { root, app, room }
    }

    pub(super) fn path_of(&self, object: &ObjectRanges) -> PathBuf {
        path_in(&self.app, &format!("{}.{}.{:08x}", object.name, object.len, object.crc))
    }

    /// Makes room for the copy of an object, and begins to write it.
    pub(super) fn create(&self, object: &ObjectRanges) -> io::Result<NewCopy> {
        let path = self.path_of(object);
        let folder = path.parent().unwrap_or(&self.app);
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        self.make_room(object.len)?;
        let random = RandomState::new().hash_one(std::process::id());
        let unfinished = folder.join(format!("{random:016x}{UNFINISHED}"));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        Ok(NewCopy { file, unfinished, path })
    }

    /// Removes the least used copies of all apps until this many bytes can be written.
    pub(super) fn make_room(&self, bytes: u64) -> io::Result<()> {
        // Usually there is room whatever the size of the cache, so it need not be listed.
        if (self.room)(&self.root, u64::MAX)? >= i128::from(bytes) {
            return Ok(());
        }
        let mut all: Vec<Found> = self.apps().flat_map(|app| tasks(&app)).flat_map(files).collect();
        let cached = all.iter().map(|it| it.len).sum();
        let mut lacking = i128::from(bytes) - (self.room)(&self.root, cached)?;
        if lacking <= 0 {
            return Ok(());
        }
        all.sort_by_key(|it| std::cmp::Reverse(it.unused));
        // A disk that is short needs room more than the job needs speed.
        let is_short = |lacking| lacking > i128::from(bytes);
        for found in all {
            if lacking <= -i128::from(SLACK_BYTES) || found.unused < IN_USE && !is_short(lacking) {
                break;
            }
            if fs::remove_file(&found.path).is_ok() {
                lacking -= i128::from(found.len);
            }
        }
        if lacking > 0 {
            let text = "its disk is nearly full";
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        Ok(())
    }

    fn apps(&self) -> impl Iterator<Item = PathBuf> {
        let is_app = |name: &str| name.strip_prefix(APP).is_some_and(|hash| hash.len() == 16);
        entries(&self.root)
            .filter(move |it| it.file_name().and_then(|it| it.to_str()).is_some_and(is_app))
    }

    /// Removes what crashes and other apps have left. Returns the copies of this app, by the
    /// folders of its tasks; none if another process has done this within `pause`.
    pub(super) fn tidy(&self, pause: Duration) -> Vec<(PathBuf, Vec<Found>)> {
        let unused_of = |path: &Path| fs::metadata(path).map(|it| unused(&it)).unwrap_or_default();
        // Whatever fails here is tried again the next time.
        for app in self.apps().filter(|app| *app != self.app && unused_of(app) >= ABANDONED) {
            let _ = fs::remove_dir_all(app);
        }
        if unused_of(&self.app) < pause {
            return Vec::new();
        }
        let _ = File::open(&self.app).map(|folder| mark_used(&folder));
        let _ = self.make_room(0);
        let copies = tasks(&self.app).map(|task| {
            let (copies, unfinished): (_, Vec<_>) =
                files(task.clone()).partition(|it| it.object().is_some());
            for found in unfinished.iter().filter(|it| it.unused >= IN_USE) {
                let _ = fs::remove_file(&found.path);
            }
            (task, copies)
        });
        copies.filter(|(_, copies)| !copies.is_empty()).collect()
    }
}

/// A copy that is being written. Unless it is finished, it leaves nothing.
pub(super) struct NewCopy {
    file: File,
    unfinished: PathBuf,
    path: PathBuf,
}

impl NewCopy {
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        fs::rename(&self.unfinished, &self.path)
    }
}

impl Drop for NewCopy {
    fn drop(&mut self) {
        // This fails if it was finished.
        let _ = fs::remove_file(&self.unfinished);
    }
}

/// The time of a file's last change stands for its last use: many systems do not record reads.
pub(super) fn mark_used(file: &File) {
    // If this fails, the copy goes earlier.
    let _ = file.set_modified(SystemTime::now());
}

fn unused(metadata: &fs::Metadata) -> Duration {
    metadata.modified().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
}

fn room(folder: &Path, cached: u64) -> io::Result<i128> {
    let disk = rustix::fs::statvfs(folder)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok(above_reserve(bytes(disk.f_bavail), bytes(disk.f_blocks), cached))
}

pub(super) fn above_reserve(free: u64, capacity: u64, cached: u64) -> i128 {
    let free = i128::from(free);
    let for_small_cache = (SMALL_CACHE_BYTES - i128::from(cached)).min(free - FREE_BYTES_MIN);
    (free - i128::from(capacity / FREE_FRACTION)).max(for_small_cache)
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn tasks(app: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    entries(&app.join(STATE))
}

fn files(task: PathBuf) -> impl Iterator<Item = Found> {
    entries(&task).filter_map(|path| {
        let metadata = fs::symlink_metadata(&path).ok()?;
        Some(Found { path, len: metadata.len(), unused: unused(&metadata) })
    })
}
