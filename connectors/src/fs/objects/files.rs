//! Objects as files, for sources. Requests run in the background. If an answer is not there after a
//! moment, a call returns an error that asks the caller to try again.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind, Level, Notice};
use object_store::{Error, GetOptions, ObjectMeta, ObjectStoreExt as _};
use tokio::task::JoinHandle;

use super::bucket::{Bucket, failed};
use super::listing::{find, info};
use crate::common::runtime;
use crate::fs::local::{LISTED_FILES_MAX, too_many_files};
use crate::fs::output_folders;
use crate::fs::{Tell, io_error};

/// How long a call waits for a new request. The task's thread does nothing else meanwhile.
const PATIENCE: Duration = Duration::from_millis(500);
/// The sizes of ranges. The first is small, because a probe wants only a few lines. Each further
/// one is twice as large.
const RANGE_BYTES_MIN: u64 = 256 * 1_024;
const RANGE_BYTES_MAX: u64 = 8 * 1_024 * 1_024;
/// Ranges that are fetched or kept for one object.
const RANGES_MAX: usize = 3;
/// The objects of which a thread keeps the status, and those of which it keeps ranges.
const SEEN_MAX: usize = 4_096;
const READ_MAX: usize = 8;
/// How long the status of an object counts. A read of an object that was replaced since fails.
const SEEN_FOR: Duration = Duration::from_secs(10);
/// Interval between notices that objects are unavailable. Sources wait for them without a limit.
const NOTICE_INTERVAL: Duration = Duration::from_secs(60);

/// A request in the background, which ends when this is dropped.
struct Asked<T> {
    task: JoinHandle<Result<T, Error>>,
    patience: Duration,
}

impl<T: Send + 'static> Asked<T> {
    fn new(request: impl Future<Output = Result<T, Error>> + Send + 'static) -> Self {
        Self { task: runtime::spawn(request), patience: PATIENCE }
    }

    /// The answer, if it comes soon. Only the first call waits.
    fn answer(&mut self, waited: &mut Duration) -> Option<Result<T, Error>> {
        let (began, patience) = (Instant::now(), std::mem::take(&mut self.patience));
        let joined = runtime::wait_until(Pin::new(&mut self.task), began + patience);
        *waited += began.elapsed();
        joined.map(|joined| joined.unwrap_or_else(|source| Err(Error::JoinError { source })))
    }
}

impl<T> Drop for Asked<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A range of an object.
struct Piece {
    start: u64,
    end: u64,
    content: Result<Bytes, Asked<Bytes>>,
}

/// Ranges of one version of an object, without a gap.
struct Read {
    url: String,
    meta: ObjectMeta,
    pieces: VecDeque<Piece>,
}

impl Read {
    /// True if one request fetches all of it.
    const fn is_small(&self) -> bool {
        self.meta.size <= RANGE_BYTES_MIN
    }

    fn ask(&mut self, bucket: &Bucket, start: u64, len: u64) {
        let start = if self.is_small() { 0 } else { start };
        let end = self.meta.size.min(start + len.clamp(RANGE_BYTES_MIN, RANGE_BYTES_MAX));
        let (store, path) = (bucket.store.clone(), self.meta.location.clone());
        let options = GetOptions::new().with_range(Some(start..end));
        let options = options.with_if_match(self.meta.e_tag.clone());
        let asked = Asked::new(async move { store.get_opts(&path, options).await?.bytes().await });
        self.pieces.push_back(Piece { start, end, content: Err(asked) });
    }

    /// Makes the piece at `offset` the first one, and fetches ahead of a reader that continues.
    fn seek(&mut self, bucket: &Bucket, offset: u64, wanted: u64) {
        let index = self.pieces.iter().position(|it| (it.start..it.end).contains(&offset));
        let last = self.pieces.back().map(|last| (last.end, last.end - last.start));
        self.pieces.drain(..index.unwrap_or(self.pieces.len()));
        let goes_on = match (index, last) {
            (Some(index), _) => index > 0,
            (None, Some((end, len))) if end == offset => {
                self.ask(bucket, offset, wanted.max(2 * len));
                true
            }
            (None, _) => {
                self.ask(bucket, offset, wanted);
                false
            }
        };
        while let Some(&Piece { start, end, .. }) = self.pieces.back()
            && goes_on
            && end < self.meta.size
            && self.pieces.len() < RANGES_MAX
        {
            self.ask(bucket, end, 2 * (end - start));
        }
    }
}

/// Reads the objects of all buckets for one thread.
pub(super) struct ObjectFiles {
    tell: Tell,
    seen: BTreeMap<String, (ObjectMeta, Instant)>,
    asked: BTreeMap<String, Asked<ObjectMeta>>,
    /// The one that was used last comes first.
    reads: VecDeque<Read>,
    noticed: Option<Instant>,
    waited: Duration,
}

impl ObjectFiles {
    pub(super) fn new(tell: Tell) -> Self {
        let (seen, asked, reads) = (BTreeMap::new(), BTreeMap::new(), VecDeque::new());
        Self { tell, seen, asked, reads, noticed: None, waited: Duration::ZERO }
    }

    fn meta(&mut self, url: &str) -> Result<ObjectMeta, IoError> {
        if let Some((meta, _)) = self.seen.get(url).filter(|(_, at)| at.elapsed() < SEEN_FOR) {
            return Ok(meta.clone());
        }
        if self.seen.len() + self.asked.len() >= SEEN_MAX {
            self.seen.clear();
            self.asked.retain(|other, _| other == url);
        }
        let (bucket, path) = Bucket::object(url, None)?;
        let head = || Asked::new(async move { bucket.store.head(&path).await });
        let asked = self.asked.entry(url.to_owned()).or_insert_with(head);
        let answer = asked.answer(&mut self.waited).ok_or_else(|| late(url))?;
        self.asked.remove(url);
        let meta = answer.map_err(|error| self.failed(url, &error))?;
        self.seen.insert(url.to_owned(), (meta.clone(), Instant::now()));
        Ok(meta)
    }

    /// Converts an error. If it is temporary, the user gets a notice now and then.
    fn failed(&mut self, url: &str, error: &Error) -> IoError {
        if matches!(error, Error::Precondition { .. }) {
            self.seen.remove(url);
            let reason = "it was replaced while the job read it";
            return io_error(url, reason, IoErrorKind::Damaged);
        }
        let error = failed(url, error);
        let is_due = self.noticed.is_none_or(|at| at.elapsed() > NOTICE_INTERVAL);
        if error.kind == IoErrorKind::Unavailable && is_due {
            self.noticed = Some(Instant::now());
            (self.tell)(Notice { level: Level::Warning, text: format!("{error}; retrying") });
        }
        error
    }
}

fn late(url: &str) -> IoError {
    io_error(url, "the server has not answered yet", IoErrorKind::Unavailable)
}

impl Files for ObjectFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        let (bucket, key) = Bucket::of(pattern, None)?;
        let began = Instant::now();
        let found = runtime::wait(find(&bucket, key.trim_end_matches('/')));
        self.waited += began.elapsed();
        let mut found = found.map_err(|error| failed(pattern, &error))?;
        if found.len() > LISTED_FILES_MAX {
            return Err(too_many_files(pattern, LISTED_FILES_MAX));
        }
        if found.is_empty() {
            let reason = "no object has this name or matches this pattern; names that begin with \
                          `.` or `_` are skipped";
            return Err(io_error(pattern, reason, IoErrorKind::NotFound));
        }
        // Servers promise no order.
        found.sort_by(|one, other| one.path.cmp(&other.path));
        output_folders::leave_out_unnamed(pattern, &mut found);
        Ok(found)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.meta(path).map(|meta| info(path.to_owned(), &meta))
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        let known = self.reads.iter().position(|read| read.url == path);
        // The version that the caller has seen last is the one that it expects.
        let meta = match (self.seen.get(path), known) {
            (Some((meta, _)), _) => meta.clone(),
            (None, Some(known)) => self.reads[known].meta.clone(),
            (None, None) => self.meta(path)?,
        };
        let known = known.and_then(|known| self.reads.remove(known));
        if offset >= meta.size || buffer.is_empty() {
            // A reader comes to the end of a small object several times: for its kind, its layout
            // and its records.
            known.filter(Read::is_small).into_iter().for_each(|it| self.reads.push_front(it));
            return Ok(0);
        }
        let mut read = known.filter(|read| read.meta.e_tag == meta.e_tag).unwrap_or_else(|| Read {
            url: path.to_owned(),
            meta,
            pieces: VecDeque::new(),
        });
        read.seek(&Bucket::of(path, None)?.0, offset, buffer.len() as u64);
        let piece = read.pieces.front_mut().expect("it has just been asked for");
        if let Err(asked) = &mut piece.content
            && let Some(answer) = asked.answer(&mut self.waited)
        {
            piece.content = Ok(answer.map_err(|error| self.failed(path, &error))?);
        }
        let copied = piece.content.as_ref().ok().map(|bytes| {
            let rest = bytes.get((offset - piece.start) as usize..).unwrap_or_default();
            let len = rest.len().min(buffer.len());
            buffer[..len].copy_from_slice(&rest[..len]);
            len
        });
        self.reads.truncate(READ_MAX - 1);
        self.reads.push_front(read);
        copied.ok_or_else(|| late(path))
    }

    fn waited(&self) -> Duration {
        self.waited
    }
}
