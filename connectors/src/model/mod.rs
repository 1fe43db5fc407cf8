//! An in-memory disk that can crash, fill up and fail; the same seed gives the same behaviour.

pub mod stand_ins;

use std::any::Any;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind, IoRequest};

use crate::common::random::{SplitMix, mix};
use crate::driver::Registry;
use crate::fs::hidden::{is_below_hidden, is_skipped};
use crate::fs::identity::{identity, of_inode};
use crate::fs::local::{not_a_folder, occupied};
use crate::fs::{io_error, receipts};
use crate::kafka::model::ModelConsumers;

mod leases;
mod servers;

use leases::Leases;
use servers::Connections;

/// Files in memory. A crash may lose what was not synced.
///
/// A crash keeps everything that was synced and a random part of the rest. Of the unsynced bytes
/// after the synced ones it keeps a prefix, in which some may have become zeros. Of the names that
/// were created or removed without a sync it keeps some.
#[derive(Clone, Debug)]
pub struct ModelDisk {
    random: SplitMix,
    files: BTreeMap<u64, Content>,
    next_file: u64,
    names: BTreeMap<String, u64>,
    synced_names: BTreeMap<String, u64>,
    /// The files that the current process has synced and not published.
    staged: BTreeSet<String>,
    /// The [receipts] of pending files. They are durable, and no list shows them.
    receipts: BTreeSet<String>,
    /// The file that `stat` saw under a path. Reads continue with it, like reads of an open file,
    /// even if another file has taken the name.
    opened: BTreeMap<String, u64>,
    /// The number that the machine has given to the file system.
    number: u64,
    printed: Vec<u8>,
    written: u64,
    capacity: u64,
    requests: u64,
    faults: BTreeMap<u64, IoErrorKind>,
    /// How many more requests are answered before the answer to one is lost.
    loses_answer_in: Option<u64>,
    available: bool,
    /// How much of each file readers can see, in thousandths.
    shown: u64,
    /// Of 1,000 reads, this many are delayed; the others may return fewer bytes.
    late: u64,
    leases: Option<Leases>,
    registry: Registry,
    connections: Connections,
}

#[derive(Clone, Debug, Default)]
struct Content {
    now: Vec<u8>,
    synced: Vec<u8>,
    /// Up to this offset both are the same.
    clean: usize,
}

impl ModelDisk {
    /// An empty disk.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            random: SplitMix(seed),
            files: BTreeMap::new(),
            next_file: 1,
            names: BTreeMap::new(),
            synced_names: BTreeMap::new(),
            staged: BTreeSet::new(),
            receipts: BTreeSet::new(),
            opened: BTreeMap::new(),
            number: 0,
            printed: Vec::new(),
            written: 0,
            capacity: u64::MAX,
            requests: 0,
            faults: BTreeMap::new(),
            loses_answer_in: None,
            available: true,
            shown: 1_000,
            late: 0,
            leases: None,
            registry: Registry::empty(),
            connections: Connections::new(),
        }
    }

    /// An empty HDFS with the driver of one process; a crash is a crash of that process.
    ///
    /// Names are durable as soon as they are answered. An open file has a lease. Its bytes cannot
    /// be read until it is closed, or until another process recovers the lease, which keeps what
    /// was synced and a random part of what followed. The fenced writer still accepts bytes, but
    /// its syncs fail.
    #[must_use]
    pub fn hdfs(seed: u64) -> Self {
        Self { leases: Some(Leases::new()), ..Self::new(seed) }
    }

    /// Lets the readers of this disk also read from this Kafka cluster.
    pub fn offer_kafka(&mut self, consumers: ModelConsumers) {
        self.offer(consumers);
    }

    /// Creates a whole, synced file. It replaces a file with the same name and has another
    /// identity.
    pub fn put(&mut self, path: &str, bytes: impl Into<Vec<u8>>) {
        let id = self.create(path);
        self.files.insert(id, Content { now: bytes.into(), ..Content::default() });
        self.sync(path, id);
    }

    /// Appends to a file and syncs it; creates the file if it is missing.
    pub fn append(&mut self, path: &str, bytes: &[u8]) {
        let id = self.names.get(path).copied().unwrap_or_else(|| self.create(path));
        self.files.entry(id).or_default().now.extend_from_slice(bytes);
        self.sync(path, id);
    }

    /// Appends to a file as most loggers do, so that a crash can lose these bytes.
    #[cfg(test)]
    pub(crate) fn append_unsynced(&mut self, path: &str, bytes: &[u8]) {
        if !self.names.contains_key(path) {
            self.put(path, []);
        }
        self.files.entry(self.names[path]).or_default().now.extend_from_slice(bytes);
    }

    /// Truncates a file and syncs it.
    pub fn truncate(&mut self, path: &str, len: usize) {
        if let Some(&id) = self.names.get(path)
            && let Some(content) = self.files.get_mut(&id)
        {
            content.now.truncate(len);
            content.clean = content.clean.min(len);
            self.sync(path, id);
        }
    }

    /// Removes a file, durably.
    pub fn remove(&mut self, path: &str) {
        self.names.remove(path);
        self.synced_names.remove(path);
    }

    /// Renames a file, durably.
    pub fn rename(&mut self, from: &str, to: &str) {
        if let Some(id) = self.names.remove(from) {
            self.names.insert(to.to_owned(), id);
            self.synced_names.remove(from);
            self.sync(to, id);
        }
    }

    /// The content of a file.
    #[must_use]
    pub fn content(&self, path: &str) -> Option<&[u8]> {
        Some(&self.files.get(self.names.get(path)?)?.now)
    }

    /// The names of all files, in order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.keys().map(String::as_str)
    }

    /// The paths and texts of the files below a folder, in order, without those that a name with a
    /// dot hides there, such as staged output. `""` stands for all folders. Bytes that are not
    /// UTF-8 become U+FFFD.
    pub fn visible(&self, folder: &str) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
        let folder = folder.trim_end_matches('/');
        let is_hidden = |name: &str| name.starts_with('.') && !matches!(name, "." | "..");
        self.names().filter_map(move |path| {
            let below = path.strip_prefix(folder)?;
            let is_inside = folder.is_empty() || below.starts_with('/');
            let content = self.content(path).filter(|_| !below.split('/').any(is_hidden));
            Some((path, String::from_utf8_lossy(content.filter(|_| is_inside)?)))
        })
    }

    /// Everything that was printed.
    #[must_use]
    pub fn printed(&self) -> &[u8] {
        &self.printed
    }

    /// How many requests succeeded or failed.
    #[must_use]
    pub const fn requests(&self) -> u64 {
        self.requests
    }

    /// The disk is full after this many more bytes. The write that fills it is written as far as it
    /// fits.
    #[cfg(test)]
    pub(crate) const fn set_room(&mut self, bytes: u64) {
        self.capacity = self.written.saturating_add(bytes);
    }

    /// The `nth` request, counted from 1, fails without any effect.
    #[cfg(test)]
    pub(crate) fn fail_at(&mut self, nth: u64, kind: IoErrorKind) {
        self.faults.insert(nth, kind);
    }

    /// After this many more requests, one is carried out but fails, because its answer is lost.
    #[cfg(test)]
    pub(crate) const fn lose_answer_in(&mut self, requests: u64) {
        self.loses_answer_in = Some(requests);
    }

    /// Sets whether the disk answers.
    #[cfg(test)]
    pub(crate) const fn set_available(&mut self, available: bool) {
        self.available = available;
    }

    /// Shows readers only this many thousandths of each file; the rest has not reached them yet.
    pub fn show(&mut self, permille: u64) {
        self.shown = permille.min(1_000);
    }

    /// Delays this many of 1,000 reads: the reader has to try again. Some of the other reads return
    /// only a part of what was asked for.
    pub const fn read_late(&mut self, permille: u64) {
        self.late = permille;
    }

    /// True if this is an HDFS.
    #[must_use]
    pub const fn is_hdfs(&self) -> bool {
        self.leases.is_some()
    }

    /// The current process. A crash starts the next one.
    ///
    /// # Panics
    /// If this is not an HDFS: on a local disk a crash leaves no process that still writes.
    #[must_use]
    pub fn process(&self) -> u64 {
        self.leases.as_ref().expect("it is an HDFS").process
    }

    /// Carries out a request of a process that the others consider dead.
    ///
    /// # Errors
    /// As [`Self::perform`].
    ///
    /// # Panics
    /// As [`Self::process`].
    pub fn perform_as(&mut self, process: u64, request: &IoRequest) -> Result<(), IoError> {
        let leases = self.leases.as_mut().expect("it is an HDFS");
        let now = std::mem::replace(&mut leases.process, process);
        let result = self.perform(request);
        self.leases.as_mut().expect("it was one above").process = now;
        result
    }

    /// True if a process has opened this file for reading.
    #[must_use]
    pub fn is_opened(&self, path: &str) -> bool {
        self.opened.contains_key(path)
    }

    /// Closes the files that are open for reading, as the end of their process does.
    pub fn close(&mut self) {
        self.opened.clear();
    }

    /// Gives the file system another number, as it has on another machine, or after a restart.
    /// Every third machine does not tell when files were created.
    pub const fn mount_again(&mut self) {
        self.number += 1;
    }

    /// Loses some of what was not synced.
    #[inline]
    pub fn crash(&mut self) {
        if let Some(leases) = &mut self.leases {
            leases.process += 1;
            self.opened.clear();
            return;
        }
        let paths: BTreeSet<String> =
            self.names.keys().chain(self.synced_names.keys()).cloned().collect();
        for path in paths {
            let (now, synced) = (self.names.get(&path), self.synced_names.get(&path));
            if now != synced && self.random.below(2) == 0 {
                match synced {
                    Some(id) => self.names.insert(path, *id),
                    None => self.names.remove(&path),
                };
            }
        }
        self.synced_names = self.names.clone();
        self.staged.clear();
        self.opened.clear();
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        self.files.retain(|id, _| named.contains(id));
        for content in self.files.values_mut() {
            content.crash(&mut self.random);
        }
    }

    /// Carries out a request of a sink.
    ///
    /// # Errors
    /// The error of a real disk, or one that `fail_at` or `set_room` has caused.
    pub fn perform(&mut self, request: &IoRequest) -> Result<(), IoError> {
        self.requests += 1;
        if let Some(kind) = self.faults.remove(&self.requests) {
            return Err(io_error("model", "the model was told to fail this request", kind));
        }
        self.check_available("model")?;
        let result = match self.leases {
            None => self.perform_locally(request),
            Some(_) => self.perform_remotely(request),
        };
        if let Some(requests) = self.loses_answer_in.take() {
            let Some(fewer) = requests.checked_sub(1) else {
                result?;
                return Err(io_error("model", "the answer was lost", IoErrorKind::Unavailable));
            };
            self.loses_answer_in = Some(fewer);
        }
        result
    }

    fn perform_locally(&mut self, request: &IoRequest) -> Result<(), IoError> {
        match request {
            IoRequest::Write { path, offset, bytes } => self.write(path, *offset, bytes),
            IoRequest::Sync { path } => {
                let id = self.id(path)?;
                self.sync(path, id);
                self.staged.insert(path.clone());
                Ok(())
            }
            IoRequest::CopyPrefix { from, to, len, crc } => {
                let prefix = self.checked_prefix(from, *len, *crc)?;
                self.write(to, 0, &prefix)?;
                let id = self.id(to)?;
                self.sync(to, id);
                Ok(())
            }
            IoRequest::Publish { from, to } => self.publish(from, to),
            IoRequest::Remove { path } => {
                self.names.remove(path);
                self.staged.remove(path);
                self.receipts.remove(path);
                Ok(())
            }
            IoRequest::Print { bytes } => {
                self.printed.extend_from_slice(bytes);
                Ok(())
            }
            IoRequest::Call { service, .. } => {
                Err(io_error(service, "a disk is not a server", IoErrorKind::Other))
            }
            IoRequest::Ask(question) => Err(crate::common::errors::misdirected(question)),
        }
    }

    /// The first `len` bytes of a file, if they have this checksum.
    fn checked_prefix(&self, path: &str, len: u64, crc: u32) -> Result<Vec<u8>, IoError> {
        let content = self.content(path).ok_or_else(|| missing(path))?;
        match usize::try_from(len).ok().and_then(|len| content.get(..len)) {
            Some(prefix) if crc32c::crc32c(prefix) == crc => Ok(prefix.to_vec()),
            _ => Err(io_error(path, "the content is not what was written", IoErrorKind::Damaged)),
        }
    }

    fn check_available(&self, path: &str) -> Result<(), IoError> {
        if self.available {
            return Ok(());
        }
        Err(io_error(path, "no server answers", IoErrorKind::Unavailable))
    }

    fn create(&mut self, path: &str) -> u64 {
        let id = self.next_file;
        self.next_file += 1;
        self.files.insert(id, Content::default());
        self.names.insert(path.to_owned(), id);
        id
    }

    fn id(&self, path: &str) -> Result<u64, IoError> {
        self.names.get(path).copied().ok_or_else(|| missing(path))
    }

    fn sync(&mut self, path: &str, id: u64) {
        if let Some(content) = self.files.get_mut(&id) {
            content.sync();
        }
        self.synced_names.insert(path.to_owned(), id);
    }

    fn write(&mut self, path: &str, offset: u64, bytes: &[u8]) -> Result<(), IoError> {
        let id = match self.names.get(path) {
            None if offset == 0 => self.create(path),
            _ => self.id(path)?,
        };
        let room = usize::try_from(self.capacity - self.written).unwrap_or(usize::MAX);
        let fits = bytes.len().min(room);
        self.written += fits as u64;
        let content = self.files.entry(id).or_default();
        if offset == 0 {
            content.now.clear();
            content.clean = 0;
        }
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        if from > content.now.len() {
            let reason = "the file is shorter than what was written";
            return Err(io_error(path, reason, IoErrorKind::Damaged));
        }
        let overlap = fits.min(content.now.len() - from);
        content.now[from..from + overlap].copy_from_slice(&bytes[..overlap]);
        content.now.extend_from_slice(&bytes[overlap..fits]);
        content.clean = content.clean.min(from);
        if fits < bytes.len() {
            return Err(io_error(path, "no space left on the device", IoErrorKind::Full));
        }
        Ok(())
    }

    /// Fails if a file cannot get this name, because no name is that of a file and of a folder.
    fn check_place(&self, path: &str) -> Result<(), IoError> {
        let mut above = path.match_indices('/').map(|(end, _)| &path[..end]);
        if let Some(file) = above.find(|folder| self.names.contains_key(*folder)) {
            return Err(not_a_folder(file));
        }
        // `0` is the character after `/`.
        let mut below = self.names.range(format!("{path}/")..format!("{path}0"));
        if below.next().is_some() { Err(occupied(path)) } else { Ok(()) }
    }

    fn publish(&mut self, from: &str, to: &str) -> Result<(), IoError> {
        let receipt = receipts::receipt_of(from);
        match (self.names.get(from).copied(), self.names.get(to).copied()) {
            (None, None)
                if let Some(receipt) =
                    receipt.as_ref().filter(|it| !self.receipts.contains(*it)) =>
            {
                Err(receipts::lost(from, receipt))
            }
            (None, None) if self.staged.contains(from) => Err(missing(from)),
            // An earlier attempt has published it, and its reader may have taken it since.
            (None, _) => Ok(()),
            (Some(from_id), Some(to_id)) if from_id != to_id => {
                Err(io_error(to, "a file of this name exists", IoErrorKind::Other))
            }
            (Some(id), _) => {
                self.check_place(to)?;
                self.names.remove(from);
                self.synced_names.remove(from);
                self.staged.remove(from);
                self.receipts.extend(receipt);
                self.names.insert(to.to_owned(), id);
                // The name is durable, but the content is what was synced. So a sink that forgets
                // to sync loses it in a crash.
                self.synced_names.insert(to.to_owned(), id);
                Ok(())
            }
        }
    }

    fn info(&self, path: &str, id: u64) -> FileInfo {
        let is_open = self.leases.as_ref().is_some_and(|leases| leases.is_open(id));
        let len = self.files.get(&id).map_or(0, |content| {
            let known = if is_open { &content.synced } else { &content.now };
            known.len() as u64
        });
        let created = if self.number % 3 == 2 { 0 } else { id };
        let identity = of_inode(id, created, self.number);
        // As with real files, the first release of Gear has saved another hash.
        FileInfo { path: path.to_owned(), len, identity, version: identity ^ mix(mix(id)) }
    }
}

impl Content {
    fn sync(&mut self) {
        self.synced.truncate(self.clean);
        self.synced.extend_from_slice(&self.now[self.clean..]);
        self.clean = self.now.len();
    }

    #[inline]
    fn crash(&mut self, random: &mut SplitMix) {
        let grown = self.now.len() > self.synced.len() && self.clean == self.synced.len();
        if grown {
            let unsynced = (self.now.len() - self.clean) as u64;
            let kept = self.clean + random.below(unsynced + 1) as usize;
            self.now.truncate(kept);
            if random.below(4) == 0 && kept > self.clean {
                // The new length reached the disk, but the bytes did not.
                let zeros = self.clean + random.below((kept - self.clean) as u64) as usize;
                self.now[zeros..].fill(0);
            }
        } else if self.clean < self.synced.len() && random.below(2) == 0 {
            self.now.clone_from(&self.synced);
        }
        self.clean = self.clean.min(self.now.len());
        self.sync();
    }
}

fn missing(path: &str) -> IoError {
    io_error(path, "no such file", IoErrorKind::NotFound)
}

impl Files for ModelDisk {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        if let Some(id) = self.names.get(pattern) {
            return Ok(vec![self.info(pattern, *id)]);
        }
        let folder = format!("{}/", pattern.trim_end_matches('/'));
        let glob = glob::Pattern::new(pattern).ok();
        let matches = |path: &str| {
            path == pattern
                || path.strip_prefix(&folder).is_some_and(|below| !is_below_hidden(below))
                || glob.as_ref().is_some_and(|glob| glob.matches(path))
                    && !is_skipped(pattern, path)
        };
        let found = self.names.iter().filter(|(path, _)| matches(path));
        let found: Vec<_> = found.map(|(path, id)| self.info(path, *id)).collect();
        // A folder may be empty, apart from hidden files.
        let is_folder = self.names.keys().any(|path| path.starts_with(&folder));
        if found.is_empty() && !is_folder {
            // The author of a test may have this file on the disk of the machine.
            let reason = "the disk of the test has no such file: give it one with `.file(..)`";
            return Err(io_error(pattern, reason, IoErrorKind::NotFound));
        }
        Ok(found)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        let folder = path.rfind('/').map_or("", |end| &path[..=end]);
        let is_there = |path: &str| path.strip_prefix(folder).is_some_and(|it| !it.contains('/'));
        let found = self.names.iter().filter(|(path, _)| is_there(path));
        Ok(found.map(|(path, id)| self.info(path, *id)).collect())
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.check_available(path)?;
        let id = self.id(path)?;
        self.opened.insert(path.to_owned(), id);
        Ok(self.info(path, id))
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.check_available(path)?;
        let id = self.opened.get(path).or_else(|| self.names.get(path));
        if id.is_some_and(|id| self.leases.as_ref().is_some_and(|it| it.is_open(*id))) {
            return Ok(0);
        }
        let content = id.and_then(|id| self.files.get(id)).ok_or_else(|| missing(path))?;
        // Only input arrives bit by bit.
        let shown = if path.contains("/.staged/") { 1_000 } else { self.shown };
        let shown = (content.now.len() as u64 * shown / 1_000) as usize;
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(content.now.len());
        let is_late = self.late > 0 && self.random.below(1_000) < self.late;
        if is_late || from >= shown && from < content.now.len() {
            return Err(io_error(path, "the data has not arrived yet", IoErrorKind::Unavailable));
        }
        let rest = &content.now[from..shown.max(from)];
        let mut len = rest.len().min(buffer.len());
        if self.late > 0 && len > 1 && self.random.below(2) == 0 {
            len = 1 + self.random.below(len as u64) as usize;
        }
        buffer[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    fn sync_soon(&mut self, path: &str) {
        if let Ok(id) = self.id(path) {
            self.sync(path, id);
        }
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        let id = self.names.get(&file.path).copied();
        let id = id.filter(|id| self.info(&file.path, *id).identity == file.identity);
        id.map(|id| identity(mix(id), self.number)).into_iter().collect()
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn Any> {
        self.registry.service(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &str, offset: u64, bytes: &[u8]) -> IoRequest {
        IoRequest::Write { path: path.to_owned(), offset, bytes: bytes.to_vec() }
    }

    #[test]
    fn a_crash_keeps_what_was_synced() {
        let mut lost = false;
        for seed in 0..200 {
            let mut disk = ModelDisk::new(seed);
            disk.perform(&write("f/a", 0, b"synced")).unwrap();
            disk.perform(&IoRequest::Sync { path: "f/a".to_owned() }).unwrap();
            disk.perform(&write("f/a", 6, b"unsynced")).unwrap();
            disk.perform(&write("f/b", 0, b"x")).unwrap();
            disk.crash();
            assert!(disk.content("f/a").unwrap().starts_with(b"synced"));
            lost |= disk.content("f/a").unwrap() == b"synced" && disk.content("f/b").is_none();
        }
        assert!(lost, "what is not synced can be lost");
    }

    #[test]
    fn a_full_disk_and_a_fault_are_errors() {
        let mut disk = ModelDisk::new(1);
        disk.set_room(3);
        let full = disk.perform(&write("a", 0, b"1234")).unwrap_err();
        assert_eq!((full.kind, disk.content("a")), (IoErrorKind::Full, Some(&b"123"[..])));
        disk.set_room(100);
        disk.fail_at(2, IoErrorKind::Denied);
        assert_eq!(disk.perform(&write("a", 3, b"4")).unwrap_err().kind, IoErrorKind::Denied);
        disk.perform(&write("a", 3, b"4")).unwrap();
        assert_eq!(disk.content("a"), Some(&b"1234"[..]));
    }
}
