//! Drivers for files of the operating system.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use gear_core::api::files::FileTimes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use gear_core::time::WallTime;
use rustix::fs::{major, minor};
use rustix::io::Errno;

use crate::common::random::mix;
use crate::fs::ONCE;
use crate::fs::durable::{self, SHARED_FOLDER};
use crate::fs::identity;
use crate::fs::io_error;
use crate::fs::stale_copies::Continued;

mod claims;
pub(crate) mod find;
mod input_sync;
pub(crate) mod mounts;
pub(crate) mod once;
mod publish;
mod system;
mod write_back;

pub(crate) use claims::{Claim, Claims};
pub use claims::{OwnerLock, lock_for, set_owner};
use once::Once;
use publish::publish;
pub(crate) use system::Local;
use write_back::WriteBack;

/// How many files a driver keeps open.
pub const OPEN_FILES_MAX: usize = 64;
/// How many files all drivers of a process keep open, apart from one of each. A process can usually
/// have 1,024, and each thread has a driver.
pub(crate) const ALL_OPEN_FILES_MAX: usize = 512;
/// The exit status of a program that a closed pipe has ended, as shells show it: 128 + SIGPIPE.
const BROKEN_PIPE: i32 = 141;
/// How many bytes are copied at a time.
const COPY_BYTES: usize = 256 * 1_024;
/// How many files are remembered that `stat` has seen. The unit tests have fewer files.
const SEEN_MAX: usize = if cfg!(test) { 100 } else { 100_000 };
/// How many files one pattern may match. Their positions have to fit into an epoch's record.
pub(crate) const LISTED_FILES_MAX: usize = 1_000_000;

/// Reads local files, for sources.
///
/// `read_at` reads the file that the last `stat` of the path saw, even if another file has taken
/// the name since. If the old file is not open any more, the result is `NotFound`, or the other
/// file if this path was not seen for long.
#[derive(Debug, Default)]
pub(crate) struct LocalFiles {
    open: Handles,
    /// The identity that `stat` saw last, for at most [`SEEN_MAX`] paths: a followed folder can get
    /// new files for years.
    seen: BTreeMap<String, u64>,
    /// Pipes that are being read: at most one for each pattern of a source.
    once: BTreeMap<String, Once>,
    /// See [`Files::set_portable_identities`].
    are_portable: bool,
    claims: Claims,
}

/// Carries out the requests of sinks, in the order of the calls.
#[derive(Debug, Default)]
pub(crate) struct IoPerformer {
    open: Handles,
    /// Staged files whose names are durable. Their folder need not be synced at every barrier.
    named: BTreeSet<String>,
    continued: Continued,
    write_back: WriteBack,
}

/// Open files by path. When there are too many, the least recently used one is closed.
#[derive(Debug, Default)]
struct Handles {
    files: BTreeMap<String, (Handle, u64)>,
    uses: u64,
}

/// How many [`Handle`]s this process has.
static HANDLES: AtomicUsize = AtomicUsize::new(0);

/// An open file.
#[derive(Debug)]
struct Handle(File);

impl Handle {
    fn new(file: File) -> Self {
        HANDLES.fetch_add(1, Ordering::Relaxed);
        Self(file)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        HANDLES.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Handles {
    fn get(&mut self, path: &str, open: impl Fn() -> io::Result<File>) -> io::Result<&File> {
        self.uses += 1;
        if !self.files.contains_key(path) {
            let file = match open() {
                Err(error) if has_too_many(&error) && !self.files.is_empty() => {
                    self.files.clear();
                    open()?
                }
                file => file?,
            };
            self.insert(path, file);
        }
        let entry = self.files.get_mut(path).expect("it is there or was put there");
        entry.1 = self.uses;
        Ok(&entry.0.0)
    }

    fn insert(&mut self, path: &str, file: File) {
        let all = HANDLES.load(Ordering::Relaxed);
        if self.files.len() >= OPEN_FILES_MAX || all >= ALL_OPEN_FILES_MAX {
            let oldest = self.files.iter().min_by_key(|(_, (_, used))| *used);
            if let Some(path) = oldest.map(|(path, _)| path.clone()) {
                self.files.remove(&path);
            }
        }
        self.files.insert(path.to_owned(), (Handle::new(file), self.uses));
    }

    fn forget(&mut self, path: &str) {
        self.files.remove(path);
    }
}

impl Files for LocalFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        let (paths, is_named) = find::find(pattern, LISTED_FILES_MAX)?;
        let mut found = Vec::with_capacity(paths.len());
        for path in &paths {
            match info(utf8(path)?, self.are_portable) {
                // It was renamed or removed after the folder was listed.
                Err(error) if error.kind == IoErrorKind::NotFound && !is_named => {}
                info => found.push(info?),
            }
        }
        Ok(without_links(found))
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        let folder = path.rfind('/').map_or("", |end| &path[..=end]);
        let from = if folder.is_empty() { "." } else { folder };
        let mut found = Vec::new();
        for entry in fs::read_dir(from).map_err(|error| cannot_read(from, &error))? {
            let entry = entry.map_err(|error| cannot_read(from, &error))?;
            // A link is a second name of a file, which has its own. A file may be gone by now.
            let file = entry.metadata().ok().filter(Metadata::is_file);
            if let (Some(name), Some(file)) = (entry.file_name().to_str(), file) {
                found.push(of_file(&format!("{folder}{name}"), &file, self.are_portable));
            }
        }
        Ok(found)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        let info = info(path, self.are_portable)?;
        let stale = self.open.files.get(path).is_some_and(|(file, _)| {
            !file.0.metadata().is_ok_and(|metadata| has_identity(&metadata, info.identity))
        });
        if stale {
            self.open.forget(path);
        }
        match self.seen.get_mut(path) {
            Some(seen) => *seen = info.identity,
            None => {
                if self.seen.len() >= SEEN_MAX {
                    self.seen.retain(|path, _| self.open.files.contains_key(path));
                }
                self.seen.insert(path.to_owned(), info.identity);
            }
        }
        Ok(info)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        if !self.open.files.contains_key(path) && once::may_wait(path) {
            return self.read_once(path, buffer).map_err(|error| failed(path, &error));
        }
        let mut is_stale = false;
        loop {
            let seen = self.seen.get(path);
            let file = self.open.get(path, || {
                let file = File::open(path)?;
                let same = seen.is_none_or(|seen| {
                    file.metadata().is_ok_and(|metadata| has_identity(&metadata, *seen))
                });
                if same { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
            });
            match file.and_then(|file| file.read_at(buffer, offset)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // On NFS, another machine has removed the file, or its server was restarted. Its
                // path says which.
                Err(error) if !is_stale && is(&error, Errno::STALE) => {
                    is_stale = true;
                    self.open.forget(path);
                }
                other => return other.map_err(|error| cannot_read(path, &error)),
            }
        }
    }

    fn times(&mut self, path: &str) -> Option<FileTimes> {
        let metadata = fs::metadata(path).ok()?;
        let micros = |seconds: i64, nanos: i64| {
            WallTime(seconds.saturating_mul(1_000_000).saturating_add(nanos / 1_000))
        };
        let written = micros(metadata.mtime(), metadata.mtime_nsec());
        let changed = micros(metadata.ctime(), metadata.ctime_nsec());
        let created = match created(&metadata) {
            0 => None,
            nanos => Some(WallTime((nanos / 1_000) as i64)),
        };
        // A time in the future says nothing about when the file was written.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        let is_past = |time: WallTime| i128::from(time.0) <= now.as_micros() as i128;
        let is_sound = is_past(written) && is_past(changed);
        is_sound.then_some(FileTimes { written, changed, created })
    }

    fn sync_soon(&mut self, path: &str) {
        input_sync::request(path);
    }

    fn set_portable_identities(&mut self, are_portable: bool) -> bool {
        std::mem::replace(&mut self.are_portable, are_portable)
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        let metadata = fs::metadata(&file.path).ok().filter(|it| has_identity(it, file.identity));
        metadata.map_or_else(Vec::new, |it| vec![hash_of(&it, created(&it)), hash_of(&it, 0)])
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn std::any::Any> {
        if kind == claims::SERVICE { Some(&mut self.claims) } else { None }
    }
}

impl LocalFiles {
    fn new(owner: Option<&str>) -> Self {
        Self { claims: Claims::new(owner.map(Into::into)), ..Self::default() }
    }

    fn read_once(&mut self, path: &str, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.once.contains_key(path) {
            self.once.insert(path.to_owned(), Once::open(path)?);
        }
        let read = self.once.get_mut(path).map_or(Ok(0), |once| once.read(buffer));
        if read.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock) {
            // Its thread has ended. The next attempt must not take this for the end of the pipe.
            self.once.remove(path);
        }
        read
    }
}

fn utf8(path: &Path) -> Result<&str, IoError> {
    let reason = "the file's name is not UTF-8; rename it";
    path.to_str().ok_or_else(|| io_error(&path.to_string_lossy(), reason, IoErrorKind::Other))
}

fn info(path: &str, is_portable: bool) -> Result<FileInfo, IoError> {
    let found = if path == "-" { None } else { Some(fs::metadata(path)) };
    let found = found.transpose().map_err(|error| failed(path, &error))?;
    let Some(metadata) = found.filter(|metadata| !once::is_stream(metadata)) else {
        let identity = mix(u64::from(crc32c::crc32c(path.as_bytes())));
        return Ok(FileInfo { path: path.to_owned(), len: ONCE, identity, version: 0 });
    };
    if !metadata.is_file() {
        let reason = "this is neither a file nor a pipe; name a file, a folder or a pattern";
        return Err(io_error(path, reason, IoErrorKind::Other));
    }
    let file = of_file(path, &metadata, is_portable);
    Ok(if once::is_from_kernel(&metadata) { FileInfo { len: ONCE, ..file } } else { file })
}

/// Removes links to files that are in the same list: the file's own name does not change when the
/// link gets another target.
fn without_links(found: Vec<FileInfo>) -> Vec<FileInfo> {
    let is_link =
        |file: &FileInfo| fs::symlink_metadata(&file.path).is_ok_and(|it| it.is_symlink());
    let mut names: BTreeMap<u64, usize> = BTreeMap::new();
    for file in &found {
        *names.entry(file.identity).or_default() += 1;
    }
    let mut listed = BTreeSet::new();
    for file in &found {
        if names[&file.identity] > 1 && !is_link(file) {
            listed.insert(file.identity);
        }
    }
    let is_needed = |file: &FileInfo| !listed.contains(&file.identity) || !is_link(file);
    found.into_iter().filter(is_needed).collect()
}

fn of_file(path: &str, metadata: &Metadata, is_portable: bool) -> FileInfo {
    let identity = identity_of(metadata, is_portable);
    // The first release of Gear hashed the number of the file system as well.
    let earlier = mix(mix(mix(metadata.dev()) ^ metadata.ino()) ^ created(metadata));
    FileInfo { path: path.to_owned(), len: metadata.len(), identity, version: identity ^ earlier }
}

fn identity_of(metadata: &Metadata, is_portable: bool) -> u64 {
    if is_portable {
        identity::of_inode(metadata.ino(), created(metadata), number_of(metadata.dev()))
    } else {
        hash_of(metadata, created(metadata))
    }
}

/// The usual identity. Sources of users store it, so it must never change.
fn hash_of(metadata: &Metadata, created: u64) -> u64 {
    identity::identity(mix(mix(metadata.ino()) ^ created), number_of(metadata.dev()))
}

/// True if this is the file's identity, of either kind.
fn has_identity(metadata: &Metadata, identity: u64) -> bool {
    identity_of(metadata, true) == identity || identity_of(metadata, false) == identity
}

/// The number of a file system. A machine counts the disks of each kind from the beginning, so the
/// kind is in it as well.
fn number_of(device: u64) -> u64 {
    // On macOS, it has 32 bits.
    let device = device as rustix::fs::Dev;
    u64::from(minor(device) ^ (major(device) << 8))
}

/// When the file was created, in nanoseconds since 1970; 0 if the file system does not tell.
fn created(metadata: &Metadata) -> u64 {
    let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    created.map_or(0, |span| span.as_nanos() as u64)
}

fn failed(path: &str, error: &io::Error) -> IoError {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => IoErrorKind::NotFound,
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => IoErrorKind::Denied,
        io::ErrorKind::WouldBlock => IoErrorKind::Unavailable,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => IoErrorKind::Full,
        _ => IoErrorKind::Other,
    };
    let mut reason = error.to_string();
    if kind == IoErrorKind::NotFound {
        reason.push_str(&start_of(path));
    }
    IoError { path: path.to_owned(), reason, kind }
}

/// Says where a relative path starts. On a cluster this is not the folder in which the user wrote
/// it.
fn start_of(path: &str) -> String {
    match std::env::current_dir() {
        Ok(folder) if Path::new(path).is_relative() => {
            format!(" (relative to {}, where this process runs)", folder.display())
        }
        _ => String::new(),
    }
}

fn is(error: &io::Error, errno: Errno) -> bool {
    error.raw_os_error() == Some(errno.raw_os_error())
}

/// True if standard output cannot be written because its reader has gone: the next program in a
/// pipe has ended, or the terminal is closed.
#[must_use]
pub fn is_unread(error: &io::Error) -> bool {
    // A damaged disk gives the same error as a closed terminal, but accepts an empty text.
    let is_closed = || rustix::io::write(io::stdout(), &[]) == Err(Errno::IO);
    error.kind() == io::ErrorKind::BrokenPipe || is(error, Errno::IO) && is_closed()
}

/// True if this process or this machine has too many open files.
fn has_too_many(error: &io::Error) -> bool {
    is(error, Errno::MFILE) || is(error, Errno::NFILE)
}

/// The error of a file or folder that cannot be read. If too many files are open, another try can
/// help, because some of them are soon closed.
fn cannot_read(path: &str, error: &io::Error) -> IoError {
    let failed = failed(path, error);
    let kind = if has_too_many(error) { IoErrorKind::Unavailable } else { failed.kind };
    IoError { kind, ..failed }
}

/// The error of a visible name that another file has.
pub(crate) fn occupied(path: &str) -> IoError {
    let reason = "a file of this name exists that this job did not write; move it away";
    io_error(path, reason, IoErrorKind::Other)
}

/// The error of a file whose name a sink needs for a folder.
pub(crate) fn not_a_folder(path: &str) -> IoError {
    let reason = "this is a file, and the job needs a folder of this name for its output; move it \
                  away and start again, nothing that has committed is lost";
    io_error(path, reason, IoErrorKind::Other)
}

/// The error of a pattern that matches more than `max` files.
pub(crate) fn too_many_files(pattern: &str, max: usize) -> IoError {
    let reason = format!("there are more than {max} files; choose fewer");
    io_error(pattern, reason, IoErrorKind::Other)
}

pub(crate) fn damaged(path: &str, reason: String) -> IoError {
    IoError { path: path.to_owned(), reason, kind: IoErrorKind::Damaged }
}

/// The error of a staged file that is not there: another program has moved or removed it.
pub(crate) fn taken(path: &str) -> IoError {
    let reason = "the file was moved or removed before the job could make it visible";
    damaged(path, reason.to_owned())
}

/// Carries out one request, without keeping files open.
///
/// # Errors
/// [`IoError`]; the request may or may not have taken effect.
pub fn perform(request: &IoRequest) -> Result<(), IoError> {
    IoPerformer::default().perform(request)
}

impl IoPerformer {
    /// Carries out one request.
    ///
    /// # Errors
    /// [`IoError`]; the request may or may not have taken effect.
    pub(crate) fn perform(&mut self, request: &IoRequest) -> Result<(), IoError> {
        match request {
            IoRequest::Write { path, offset, bytes } => self.write(path, *offset, bytes),
            IoRequest::Sync { path } => self.sync(path),
            IoRequest::CopyPrefix { from, to, len, crc } => self.copy(from, to, *len, *crc),
            IoRequest::Publish { from, to } => {
                self.open.forget(from);
                publish(from, to, self.named.contains(from))?;
                self.named.remove(from);
                // In this order, no failure of the machine leaves the file without a name. If the
                // staged name came back, the file would be published again.
                sync_parent(to).or_else(ignore_missing)?;
                sync_parent(from).or_else(ignore_missing)
            }
            IoRequest::Remove { path } => self.remove(path),
            IoRequest::Print { bytes } => {
                let mut out = io::stdout().lock();
                let result = out.write_all(bytes).and_then(|()| out.flush());
                if result.as_ref().is_err_and(is_unread) {
                    // As in `job | head`: the reader has seen enough. The job ends like any other
                    // program in a pipe, and can resume from its last epoch.
                    std::process::exit(BROKEN_PIPE);
                }
                result.map_err(|error| failed("standard output", &error))
            }
            IoRequest::Call { service, .. } => Err(crate::common::errors::missing(service)),
            IoRequest::Ask(question) => Err(crate::common::errors::misdirected(question)),
        }
    }

    fn write(&mut self, path: &str, offset: u64, bytes: &[u8]) -> Result<(), IoError> {
        if offset == 0 {
            self.forget(path);
            let file = create(path)?;
            self.open.insert(path, file);
        }
        let file = self.open.get(path, || OpenOptions::new().write(true).read(true).open(path));
        let file = file.map_err(|error| failed(path, &error))?;
        if offset > 0 {
            let len = file.metadata().map_err(|error| failed(path, &error))?.len();
            if len < offset {
                let reason = format!("the file has {len} bytes, but the job had written {offset}");
                return Err(damaged(path, reason));
            }
        }
        file.write_all_at(bytes, offset).map_err(|error| failed(path, &error))?;
        self.write_back.on_write(path, file, offset..offset + bytes.len() as u64);
        Ok(())
    }

    fn sync(&mut self, path: &str) -> Result<(), IoError> {
        let file = self.open.get(path, || OpenOptions::new().write(true).open(path));
        let result = file.and_then(File::sync_data);
        result.map_err(|error| failed(path, &error))?;
        self.write_back.wait(path)?;
        if !self.named.contains(path) {
            sync_parent(path)?;
            self.named.insert(path.to_owned());
        }
        Ok(())
    }

    /// Copies the first bytes of a file with which a task continues.
    fn copy(&mut self, from: &str, to: &str, len: u64, crc: u32) -> Result<(), IoError> {
        if let Some(earlier) = self.continued.replace(from, to) {
            // If this fails, the copy stays there.
            let _ = self.remove(&earlier);
        }
        self.forget(to);
        let copied = copy_prefix(from, to, len, crc).and_then(|()| sync_parent(to));
        if copied.is_err() {
            // On a full disk, each further start would leave a part of the file.
            let _ = fs::remove_file(to);
        }
        copied
    }

    fn remove(&mut self, path: &str) -> Result<(), IoError> {
        self.forget(path);
        self.continued.forget(path);
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path, &error)),
            _ => Ok(()),
        }
    }

    /// Forgets the file: from now on the name belongs to another file or to none.
    fn forget(&mut self, path: &str) {
        self.open.forget(path);
        self.named.remove(path);
        self.write_back.forget(path);
    }
}

/// Creates an empty file, and the folders above it.
fn create(path: &str) -> Result<File, IoError> {
    let open = || OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path);
    let file = match open() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_parent(path)?;
            open()
        }
        other => other,
    };
    file.map_err(|error| failed(path, &error))
}

/// Creates the folders above a file, durably.
fn create_parent(path: &str) -> Result<(), IoError> {
    let parent = parent(path);
    durable::create_folder(parent, SHARED_FOLDER).map_err(|error| {
        in_the_way(path).unwrap_or_else(|| failed(&parent.to_string_lossy(), &error))
    })
}

/// The error of a file that has the name of one of the folders above this path.
fn in_the_way(path: &str) -> Option<IoError> {
    let nearest = parent(path).ancestors().find(|it| it.symlink_metadata().is_ok())?;
    (!nearest.is_dir()).then(|| not_a_folder(&nearest.to_string_lossy()))
}

fn parent(path: &str) -> &Path {
    durable::folder_of(Path::new(path))
}

fn sync_parent(path: &str) -> Result<(), IoError> {
    let synced = durable::sync_name(Path::new(path));
    synced.map_err(|error| failed(&parent(path).to_string_lossy(), &error))
}

fn copy_prefix(from: &str, to: &str, len: u64, crc: u32) -> Result<(), IoError> {
    let source = File::open(from).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            let missing = taken(from);
            IoError { reason: missing.reason + &start_of(from), ..missing }
        }
        _ => failed(from, &error),
    })?;
    let mut source = source.take(len);
    let mut target = create(to)?;
    let mut buffer = vec![0; COPY_BYTES];
    let (mut found, mut copied) = (0, 0);
    loop {
        let read = match source.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(failed(from, &error)),
        };
        target.write_all(&buffer[..read]).map_err(|error| failed(to, &error))?;
        found = crc32c::crc32c_append(found, &buffer[..read]);
        copied += read as u64;
    }
    if copied != len || found != crc {
        let reason = format!("the first {len} bytes are not the ones that the job wrote");
        return Err(damaged(from, reason));
    }
    target.sync_all().map_err(|error| failed(to, &error))
}

/// The reader of an output folder may also remove the folder.
fn ignore_missing(error: IoError) -> Result<(), IoError> {
    if error.kind == IoErrorKind::NotFound { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests;
