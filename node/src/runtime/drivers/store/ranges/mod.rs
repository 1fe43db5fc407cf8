//! Answers reads of [`Ranges`], with which a task loads a state that is larger than its memory.
//!
//! A store in a local folder is read in place. Of other stores, a process keeps a [`Cache`].

mod blocking;
mod cache;
mod files;
mod folder;
pub(super) mod remote;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use gear_core::dataplane::checkpoint::retention::is_sst_file;
use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::request::{ObjectRanges, Ranges};
use object_store::ObjectStore;
use object_store::path::Path as ObjectPath;

use super::{CheckpointStore, perform_for_job};
use crate::runtime::drivers::allocator;
use cache::Cache;
use files::OpenFiles;

/// The name of the cache folder, in the data folder of a node or the state folder of a job.
pub(crate) const CACHE_NAME: &str = "state-cache";

/// The folder of an app in the checkpoint store, as its running tasks use it.
#[derive(Clone)]
pub(crate) struct JobStore {
    objects: Arc<dyn ObjectStore>,
    parts: Parts,
}

/// Where the SST files of a state are read.
#[derive(Clone)]
enum Parts {
    InPlace(Arc<OpenFiles>),
    Cached(Arc<Cache>),
}

impl JobStore {
    /// The store whose objects are the files in this folder.
    pub(crate) fn local(objects: Arc<dyn ObjectStore>, folder: &Path) -> Self {
        // A function of the job may change the working folder.
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.into());
        let path = move |object: &ObjectRanges| path_in(&folder, &object.name);
        Self { objects, parts: Parts::InPlace(OpenFiles::new(Box::new(path), |_| {})) }
    }

    /// The objects below `prefix` in a store. Unless that is a local folder, SST files are kept in
    /// `cache`.
    pub(super) fn within(store: &CheckpointStore, prefix: &str, cache: Option<PathBuf>) -> Self {
        let objects = store.below(prefix);
        if let Some(folder) = store.folder() {
            return Self::local(objects, &path_in(&folder, prefix));
        }
        let owner = format!("{}/{prefix}", store.url());
        let folder = cache.map(|root| folder::Folder::new(root, &owner));
        Self { parts: Parts::Cached(Cache::new(Arc::clone(&objects), folder)), objects }
    }

    /// Its objects, for requests that do not concern SST files.
    pub(crate) const fn objects(&self) -> &Arc<dyn ObjectStore> {
        &self.objects
    }

    /// True if [`Self::perform`] needs no runtime for this request. Without one, it then blocks.
    pub(crate) fn needs_no_runtime(&self, request: &StoreRequest) -> bool {
        let is_plain = match request {
            StoreRequest::Put { name, .. } => !is_sst_file(name),
            StoreRequest::Create { .. } | StoreRequest::Delete { .. } => true,
            _ => false,
        };
        is_plain && self.is_local()
    }

    pub(crate) const fn is_local(&self) -> bool {
        matches!(self.parts, Parts::InPlace(_))
    }

    /// Performs a request of a job. Each read of files has a thread of its own while it lasts, so
    /// that the large reads of a merge do not delay a load.
    pub(crate) async fn perform(&self, request: StoreRequest) -> StoreReply {
        if let Parts::Cached(cache) = &self.parts {
            cache.keep_tidy();
        }
        let is_sst = matches!(&request, StoreRequest::Put { name, .. } if is_sst_file(name));
        if is_sst || matches!(request, StoreRequest::ReadRanges(_)) {
            allocator::trim_soon();
        }
        match (request, &self.parts) {
            (StoreRequest::ReadRanges(read), Parts::InPlace(it)) => read_in_place(it, read).await,
            (StoreRequest::ReadRanges(read), Parts::Cached(cache)) => cache.read(read).await,
            (StoreRequest::Put { name, bytes }, Parts::Cached(cache)) if is_sst => {
                let request = StoreRequest::Put { name: name.clone(), bytes: bytes.clone() };
                let reply = perform_for_job(&*self.objects, request).await;
                if reply == StoreReply::Done {
                    cache.keep(name, bytes).await;
                }
                reply
            }
            (request, _) => perform_for_job(&*self.objects, request).await,
        }
    }

    /// Removes the copies of an app that will not read its state again.
    pub(crate) fn clear_cache(&self) {
        if let Parts::Cached(cache) = &self.parts {
            cache.clear();
        }
    }
}

/// The file of an object in a folder. The encoding of its name keeps it inside.
fn path_in(folder: &Path, name: &str) -> PathBuf {
    folder.join(ObjectPath::from(name).as_ref())
}

async fn read_in_place(files: &Arc<OpenFiles>, read: Ranges) -> StoreReply {
    let answer = match Answer::new(read) {
        Ok(answer) => answer,
        Err(reply) => return reply,
    };
    let (answer, failures) = match files.read(answer).await {
        Ok(read) => read,
        Err(reply) => return reply,
    };
    let Some((number, error)) = failures.first() else { return StoreReply::Bytes(answer.bytes) };
    let name = &answer.read.objects[*number].name;
    if files::is_lacking(error) {
        return Ranges::lacks(name);
    }
    StoreReply::Failed { reason: format!("{name} cannot be read: {error}"), retriable: true }
}

/// A read, and room for its bytes.
struct Answer {
    read: Ranges,
    bytes: Vec<u8>,
    /// Where the bytes of each object begin.
    starts: Vec<usize>,
}

impl Answer {
    /// Refuses a range that ends behind its object, before it takes memory.
    fn new(read: Ranges) -> Result<Self, StoreReply> {
        let (mut starts, mut len) = (Vec::with_capacity(read.objects.len()), 0);
        for object in &read.objects {
            if object.ranges.iter().any(|range| range.end > object.len) {
                return Err(Ranges::lacks(&object.name));
            }
            starts.push(len);
            len += object.ranges.iter().map(|it| (it.end - it.start) as usize).sum::<usize>();
        }
        Ok(Self { read, bytes: vec![0; len], starts })
    }

    /// The ranges of an object that are not empty.
    fn pieces(&self, number: usize) -> Vec<Piece> {
        let mut at = self.starts[number];
        let pieces = self.read.objects[number].ranges.iter().map(|range| {
            let piece = Piece { offset: range.start, at, len: (range.end - range.start) as usize };
            at += piece.len;
            piece
        });
        pieces.filter(|piece| piece.len > 0).collect()
    }
}

/// Some bytes of an object.
#[derive(Clone, Copy)]
struct Piece {
    /// Where they are in the object.
    offset: u64,
    /// Where they go in the answer.
    at: usize,
    len: usize,
}

impl Piece {
    const fn end(self) -> u64 {
        self.offset + self.len as u64
    }

    fn room(self, answer: &mut [u8]) -> &mut [u8] {
        &mut answer[self.at..self.at + self.len]
    }
}
