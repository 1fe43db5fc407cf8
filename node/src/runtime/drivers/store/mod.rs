//! Opens checkpoint stores by their URL, and performs requests on them.

use std::fs::DirEntry;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use gear_connectors::internal::durable;
use gear_connectors::objects::{describe, is_too_large, is_undecided};
use gear_core::effect::{Blob, StoreReply, StoreRequest};
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::prefix::PrefixStore;
use object_store::{
    Error, GetResultPayload, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions, PutPayload,
};
use rustix::io::Errno;
use url::Url;

mod cloud;
mod copies;
#[cfg(feature = "hdfs")]
mod hdfs;
#[cfg(any(test, feature = "s3", feature = "gcs", feature = "azure"))]
mod parts;
mod ranges;
#[cfg(test)]
mod tests;

#[cfg(feature = "server")]
pub(crate) use cloud::environment;
pub(crate) use ranges::{CACHE_NAME, JobStore};

/// How long the probe waits for a store that does not answer. It is short, because a user is
/// waiting for the result.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(8);
/// Time between two attempts.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// The object with the id of the store.
const ID: &str = "store-id";

/// Why a checkpoint store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL is not that of a supported store.
    #[error(
        "{url} is not the URL of a checkpoint store ({reason}): give a folder that all nodes \
         share, such as file:///mnt/gear"
    )]
    Url {
        /// What was given.
        url: String,
        /// What is wrong with it.
        reason: String,
    },
    /// This build does not support this kind of store.
    #[error(
        "{url}: this build has no {kind} support: build gear-node, and the jobs that it is to run, \
         with --features {feature}, or give a folder that all nodes share, such as file:///mnt/gear"
    )]
    Feature {
        /// What was given.
        url: String,
        /// The kind of store.
        kind: &'static str,
        /// The feature of the build that supports it.
        feature: &'static str,
    },
    /// It cannot be opened.
    #[error("the checkpoint store {url} cannot be opened: {reason}")]
    Open {
        /// The store.
        url: String,
        /// The error.
        reason: String,
    },
    /// The store does not do what a commit log needs.
    #[error(
        "the checkpoint store {url} cannot keep checkpoints: {reason}; every node must be able to \
         reach it, and it must support conditional writes: create an object only if it does not \
         exist"
    )]
    Probe {
        /// The store.
        url: String,
        /// What it did wrong.
        reason: String,
    },
}

/// The checkpoint store of a cluster, with a folder for each app.
#[derive(Clone, Debug)]
pub struct CheckpointStore {
    url: String,
    objects: Arc<dyn ObjectStore>,
}

impl CheckpointStore {
    /// Opens a store by its URL. A local folder is created if it does not exist. Credentials and
    /// other settings of a cloud store come from the environment.
    ///
    /// # Errors
    /// [`StoreError`], for the user.
    pub fn open(url: &str) -> Result<Self, StoreError> {
        let wrong = |reason: String| StoreError::Url { url: url.into(), reason };
        let parsed = Url::parse(url).map_err(|error| wrong(error.to_string()))?;
        match parsed.scheme() {
            "file" => {}
            #[cfg(feature = "hdfs")]
            "hdfs" => return Ok(Self { url: url.into(), objects: Arc::new(hdfs::open(url)?) }),
            #[cfg(not(feature = "hdfs"))]
            "hdfs" => {
                let url = url.into();
                return Err(StoreError::Feature { url, kind: "HDFS", feature: "hdfs" });
            }
            _ => return Ok(Self { url: url.into(), objects: cloud::open(&parsed)? }),
        }
        let folder: PathBuf =
            parsed.to_file_path().map_err(|()| wrong("its path is not absolute".into()))?;
        let failed = |reason: String| StoreError::Open { url: url.into(), reason };
        let is_own = |name: &str| [ID, "probes"].contains(&name);
        durable::create_private_parts(&folder, &["apps", "jobs"], is_own)
            .map_err(|error| failed(error.to_string()))?;
        let objects = local(&folder).map_err(|error| failed(describe(&error)))?;
        Ok(Self { url: url.into(), objects })
    }

    /// The URL of a local folder.
    ///
    /// # Panics
    /// If the path is not absolute.
    #[must_use]
    pub fn url_of(folder: &Path) -> String {
        Url::from_file_path(folder).expect("the path is absolute").into()
    }

    /// Its URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The folder of an app, by the `state` of its spec.
    #[must_use]
    pub fn app(&self, state: &str) -> Arc<dyn ObjectStore> {
        self.below(&format!("apps/{state}"))
    }

    /// The same for its tasks, which keep copies of SST files in `cache` if they need them.
    pub(crate) fn running_app(&self, state: &str, cache: Option<PathBuf>) -> JobStore {
        JobStore::within(self, &format!("apps/{state}"), cache)
    }

    /// The folder of a job that runs in one process, by its name.
    #[must_use]
    pub fn job(&self, name: &str) -> Arc<dyn ObjectStore> {
        self.below(&format!("jobs/{name}"))
    }

    /// The same for its tasks, which keep copies of SST files in `cache` if they need them.
    pub(crate) fn running_job(&self, name: &str, cache: PathBuf) -> JobStore {
        JobStore::within(self, &format!("jobs/{name}"), Some(cache))
    }

    /// The folders of all apps, each named by the `state` of its spec.
    #[must_use]
    pub fn apps(&self) -> Arc<dyn ObjectStore> {
        self.below("apps")
    }

    /// All of its objects.
    pub(crate) fn root(self) -> Arc<dyn ObjectStore> {
        self.objects
    }

    fn below(&self, prefix: &str) -> Arc<dyn ObjectStore> {
        Arc::new(PrefixStore::new(Arc::clone(&self.objects), prefix))
    }

    /// Its folder, if it is a local one.
    fn folder(&self) -> Option<PathBuf> {
        Url::parse(&self.url).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
    }

    /// Performs a request whose names are relative to the whole store.
    #[cfg(feature = "server")]
    pub(crate) async fn perform(&self, request: StoreRequest) -> StoreReply {
        perform(&*self.objects, request).await
    }

    /// Whether an app of a cluster has written to the store.
    ///
    /// # Errors
    /// What the store says instead.
    pub async fn has_apps(&self) -> Result<bool, String> {
        let listed = self.apps().list_with_delimiter(None).await;
        Ok(!listed.map_err(|error| describe(&error))?.common_prefixes.is_empty())
    }

    /// Removes what interrupted writes of apps have left in a store that is a folder: files that
    /// were not changed within `unused`. Other stores have rules for that.
    ///
    /// # Errors
    /// That of the operating system.
    #[cfg(feature = "server")]
    pub(crate) fn sweep_apps(&self, unused: Duration) -> std::io::Result<()> {
        let Some(folder) = self.folder() else { return Ok(()) };
        match sweep(&folder.join("apps"), unused) {
            // No app has written yet.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            swept => swept,
        }
    }

    /// Removes the folders that deleted objects have left at and below this path, in a store that
    /// is a folder. Nothing may write there meanwhile.
    pub(crate) async fn remove_empty_folders(&self, below: &str) {
        let Some(folder) = self.folder().map(|folder| folder.join(below)) else { return };
        let _ = tokio::task::spawn_blocking(move || remove_if_empty(&folder)).await;
    }

    /// The id of the store. A copy of its content has the same one. A store without an id gets
    /// `new`, if that is given.
    ///
    /// # Errors
    /// What the store says instead.
    pub async fn id(&self, new: Option<&str>) -> Result<Option<String>, String> {
        let store: &dyn ObjectStore = &*self.objects;
        let get = || StoreRequest::Get { name: ID.to_owned() };
        let mut found = perform(store, get()).await;
        if let (StoreReply::Missing, Some(new)) = (&found, new) {
            let (name, bytes) = (ID.to_owned(), Blob::from(new.as_bytes().to_vec()));
            match perform(store, StoreRequest::Create { name, bytes }).await {
                // Another node may have been faster, so the id is read again.
                StoreReply::Done | StoreReply::Exists => found = perform(store, get()).await,
                reply => return Err(reply.to_string()),
            }
        }
        match found {
            StoreReply::Missing => Ok(None),
            StoreReply::Bytes(id) => Ok(Some(String::from_utf8_lossy(&id).into_owned())),
            reply => Err(reply.to_string()),
        }
    }

    /// Checks that the store does what a commit log needs, with a test object of this name, which
    /// no other probe may use. If the store does not answer, the probe retries for a few seconds.
    ///
    /// # Errors
    /// [`StoreError::Probe`] if it does not.
    pub async fn probe(&self, name: &str) -> Result<(), StoreError> {
        let store: &dyn ObjectStore = &*self.objects;
        let wrong = |reason| StoreError::Probe { url: self.url.clone(), reason };
        let prefix = format!("probes/{name}");
        let object = format!("{prefix}/object");
        let create = |content: &[u8]| StoreRequest::Create {
            name: object.clone(),
            bytes: Blob::from(content.to_vec()),
        };
        let get = || StoreRequest::Get { name: object.clone() };
        let list = || StoreRequest::List { prefix: format!("{prefix}/") };
        let delete = || StoreRequest::Delete { name: object.clone() };
        let began = Instant::now();
        loop {
            match perform(store, get()).await {
                StoreReply::Missing => break,
                StoreReply::Failed { retriable: true, .. } if began.elapsed() < PROBE_WAIT_MAX => {
                    tokio::time::sleep(PROBE_PAUSE).await;
                }
                StoreReply::Failed { reason, .. } => {
                    return Err(wrong(format!("asked for an object: {reason}")));
                }
                reply => {
                    let reason = format!("asked for an object that does not exist: {reply}");
                    return Err(wrong(reason));
                }
            }
        }
        let steps = [
            ("create an object", create(b"first"), StoreReply::Done),
            ("refuse to create it again", create(b"second"), StoreReply::Exists),
            ("read it back", get(), StoreReply::Bytes(b"first".to_vec())),
            ("list it", list(), StoreReply::Names(vec![object.clone()])),
            ("remove it", delete(), StoreReply::Done),
            ("find it removed", get(), StoreReply::Missing),
        ];
        for (what, request, wanted) in steps {
            let reply = perform(store, request).await;
            if reply != wanted {
                return Err(wrong(match reply {
                    StoreReply::Failed { reason, .. } => format!("asked to {what}: {reason}"),
                    StoreReply::Done if wanted == StoreReply::Exists => {
                        format!("asked to {what}: it replaced the object")
                    }
                    reply => format!("asked to {what}: {reply}"),
                }));
            }
        }
        self.remove_empty_folders(&prefix).await;
        Ok(())
    }

    /// Writes an object under this name, which other nodes look for.
    ///
    /// # Errors
    /// [`StoreError::Probe`] if the store does not create it.
    pub async fn leave(&self, name: &str) -> Result<(), StoreError> {
        let (name, bytes) = (left(name), Blob::from(Vec::new()));
        match perform(&*self.objects, StoreRequest::Create { name, bytes }).await {
            StoreReply::Done => Ok(()),
            reply => {
                let reason = format!("asked to create an object: {reply}");
                Err(StoreError::Probe { url: self.url.clone(), reason })
            }
        }
    }

    /// Whether a node has written an object under this name with [`Self::leave`].
    pub async fn finds(&self, name: &str) -> bool {
        let found = perform(&*self.objects, StoreRequest::Get { name: left(name) }).await;
        matches!(found, StoreReply::Bytes(_))
    }

    /// Removes the object that [`Self::leave`] has written under this name.
    pub async fn clear(&self, name: &str) {
        // If this fails, an empty object remains, which does no harm.
        let _ = perform(&*self.objects, StoreRequest::Delete { name: left(name) }).await;
        self.remove_empty_folders(&format!("probes/{name}")).await;
    }
}

/// The path of the object that other nodes look for.
fn left(name: &str) -> String {
    format!("probes/{name}/left")
}

/// A store in a local folder. A write is durable when it has been answered.
pub(crate) fn local(folder: &Path) -> Result<Arc<dyn ObjectStore>, Error> {
    Ok(Arc::new(LocalFileSystem::new_with_prefix(folder)?.with_fsync(true)))
}

/// Removes the files of writes that a crash has interrupted, if they were not changed within
/// `unused`. If that is zero, only a process that has exclusive use of the folder may call this.
///
/// # Errors
/// If the folder cannot be read, or the last error of an entry. The others are removed anyway.
pub(crate) fn sweep(folder: &Path, unused: Duration) -> std::io::Result<()> {
    let mut swept = Ok(());
    for entry in std::fs::read_dir(folder).map_err(at(folder))? {
        match sweep_entry(&entry?, unused) {
            // Its write has just ended, or its app was deleted.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => swept = Err(error),
            Ok(()) => {}
        }
    }
    swept
}

/// Removes a folder that has only other such folders. One that stays does no harm.
fn remove_if_empty(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_if_empty(&entry.path());
        }
    }
    let _ = std::fs::remove_dir(folder);
}

fn sweep_entry(entry: &DirEntry, unused: Duration) -> std::io::Result<()> {
    let path = entry.path();
    if entry.file_type()?.is_dir() {
        return sweep(&path, unused);
    }
    if entry.file_name().to_str().is_some_and(is_unfinished) {
        // A time in the future counts as just now.
        let age = entry.metadata()?.modified()?.elapsed().unwrap_or_default();
        if age >= unused {
            std::fs::remove_file(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

/// True for a file in which the store has begun to write an object: it writes `NAME#1`, and then
/// renames that. The names of snapshots and records end with a number of ten digits, and those of
/// output with another number behind it. Users may have other files with a `#` in a folder that
/// Gear shares with them, and these must stay.
fn is_unfinished(name: &str) -> bool {
    let digits = |text: &str| text.bytes().rev().take_while(u8::is_ascii_digit).count();
    let is_number = |text: &str| !text.is_empty() && digits(text) == text.len();
    name.rsplit_once('#').is_some_and(|(object, write)| {
        let output = object.rsplit_once('-').filter(|(_, number)| is_number(number));
        let epoch = output.map_or(object, |(epoch, _)| epoch);
        is_number(write) && (digits(object) >= 10 || digits(epoch) >= 10)
    })
}

/// Adds the path to an error.
fn at(path: &Path) -> impl Fn(std::io::Error) -> std::io::Error {
    move |error| std::io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// A runtime that performs requests on the thread which waits for them.
pub(crate) fn local_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Performs one request.
pub(crate) async fn perform(store: &dyn ObjectStore, request: StoreRequest) -> StoreReply {
    attempt_boxed(store, request).await.unwrap_or_else(|error| failed(&error))
}

/// Performs a request of a job. The store was probed before the job started, so a refusal may pass:
/// keys are renewed, rights come back, and clocks are set. The job repeats the request.
pub(crate) async fn perform_for_job(store: &dyn ObjectStore, request: StoreRequest) -> StoreReply {
    attempt_boxed(store, request).await.unwrap_or_else(|error| failed_for_job(&error))
}

/// Without the box, each codegen unit that awaits this large future would compile it again.
#[inline(never)]
fn attempt_boxed(
    store: &dyn ObjectStore,
    request: StoreRequest,
) -> BoxFuture<'_, Result<StoreReply, Error>> {
    Box::pin(attempt(store, request))
}

async fn attempt(store: &dyn ObjectStore, request: StoreRequest) -> Result<StoreReply, Error> {
    match request {
        StoreRequest::ReadRanges(read) => Ok(ranges::remote::read(store, read).await),
        StoreRequest::Put { name, bytes } => put(store, &name, bytes, PutMode::Overwrite).await,
        StoreRequest::Create { name, bytes } => put(store, &name, bytes, PutMode::Create).await,
        StoreRequest::Get { name } => match get(store, &name).await {
            Err(Error::NotFound { .. }) => Ok(StoreReply::Missing),
            result => result.map(StoreReply::Bytes),
        },
        StoreRequest::List { prefix } => list(store, &prefix).await.map(StoreReply::Names),
        StoreRequest::Delete { name } => match store.delete(&name.into()).await {
            Err(Error::NotFound { .. }) => Ok(StoreReply::Done),
            result => result.map(|()| StoreReply::Done),
        },
        StoreRequest::Copy { from, to } => {
            let copied = copies::copy(store, &from.into(), &to.into(), copies::PART_BYTES).await?;
            Ok(copied.map_or(StoreReply::Missing, |(len, crc)| StoreReply::Copied { len, crc }))
        }
    }
}

async fn put(
    store: &dyn ObjectStore,
    name: &str,
    bytes: Blob,
    mode: PutMode,
) -> Result<StoreReply, Error> {
    let is_created = mode == PutMode::Create;
    let options = PutOptions { mode, ..PutOptions::default() };
    let payload = PutPayload::from(Bytes::from_owner(bytes));
    match store.put_opts(&name.into(), payload, options).await {
        Ok(_) => Ok(StoreReply::Done),
        Err(Error::AlreadyExists { source, .. }) if is_undecided(&*source) => {
            Ok(StoreReply::Failed { reason: describe(&*source), retriable: true })
        }
        Err(Error::AlreadyExists { .. }) => Ok(StoreReply::Exists),
        Err(error) if is_created && lacks_links(&error) => Ok(StoreReply::Failed {
            reason: format!(
                "{}; the file system of this folder has no hard links, but the commit log needs \
                 them: choose a folder on another one",
                describe(&error)
            ),
            retriable: false,
        }),
        Err(error) => Err(error),
    }
}

/// True if a local folder could not create an object because its file system has no hard links.
fn lacks_links(error: &Error) -> bool {
    let first = error as &(dyn std::error::Error + 'static);
    let errors = std::iter::successors(Some(first), |error| (**error).source());
    let mut codes = errors.filter_map(|it| it.downcast_ref::<std::io::Error>()?.raw_os_error());
    let refused = [Errno::PERM, Errno::OPNOTSUPP, Errno::NOSYS].map(Errno::raw_os_error);
    codes.any(|code| refused.contains(&code))
}

async fn get(store: &dyn ObjectStore, name: &str) -> Result<Vec<u8>, Error> {
    let found = store.get(&name.into()).await?;
    let GetResultPayload::File(mut file, path) = found.payload else {
        // This does not copy the buffer, which can hold the whole state of a task.
        return Ok(found.bytes().await?.into());
    };
    // The library would first fill the buffer with zeros, one by one.
    let mut read = move || {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map(|_| bytes).map_err(at(&path))
    };
    let bytes = match tokio::runtime::Handle::try_current() {
        Ok(runtime) => runtime.spawn_blocking(read).await?,
        Err(_) => read(),
    };
    bytes.map_err(|error| Error::Generic { store: "LocalFileSystem", source: error.into() })
}

async fn list(store: &dyn ObjectStore, prefix: &str) -> Result<Vec<String>, Error> {
    let found: Vec<_> = store.list(Some(&prefix.into())).try_collect().await?;
    let mut names: Vec<String> = found.iter().map(|object| name_of(&object.location)).collect();
    names.sort();
    Ok(names)
}

/// The name under which an object was stored. The name of an operator can have letters that are not
/// in ASCII, and the client library encodes them with percent signs in the object's path.
pub(crate) fn name_of(path: &ObjectPath) -> String {
    let name = ObjectPath::from_url_path(path).map(String::from).unwrap_or_default();
    // Other programs may have written the percent signs themselves.
    if ObjectPath::from(name.as_str()) == *path { name } else { path.to_string() }
}

fn failed_for_job(error: &Error) -> StoreReply {
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            StoreReply::Failed { reason: describe(error), retriable: true }
        }
        error => failed(error),
    }
}

fn failed(error: &Error) -> StoreReply {
    let reason = describe(error);
    // Missing permissions and unsupported operations do not go away with a retry, and neither does
    // the limit for the size of an object.
    let is_final = matches!(
        error,
        Error::NotSupported { .. }
            | Error::NotImplemented { .. }
            | Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::InvalidPath { .. }
    );
    let retriable = !is_final && !is_too_large(&reason);
    StoreReply::Failed { reason, retriable }
}
