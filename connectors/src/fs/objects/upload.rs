//! Writes objects. Each is one request, which creates it only if it does not exist. So a file
//! appears whole, a repeat changes nothing, and nothing has to be renamed or cleaned up.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::try_join_all;
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload};

use super::bucket::{Bucket, failed, path_of, split};
use super::errors::without_advice;
use super::{AZURE, GCS, S3, is_undecided};
use crate::common::runtime;
use crate::fs::io_error;

/// The limit for one upload. A file of 128 MiB needs half a megabyte a second then.
pub const TIMEOUT: Option<Duration> = Some(Duration::from_secs(300));

/// True for the URL of an object.
pub fn is_object(url: &str) -> bool {
    [S3, GCS, AZURE].iter().any(|cloud| url.starts_with(cloud.scheme))
}

/// Requests for objects. By default they have the keys of the environment.
#[derive(Clone, Default)]
pub struct ObjectAccess {
    vended: Option<Arc<VendedClients>>,
}

type Opener = Box<dyn Fn(&str) -> Result<Arc<dyn ObjectStore>, String> + Send + Sync>;

/// The clients with the keys of one table, by bucket. No other table may get them.
struct VendedClients {
    open: Opener,
    opened: Mutex<BTreeMap<String, Arc<dyn ObjectStore>>>,
}

impl ObjectAccess {
    /// Requests through the clients that `open` makes for the URLs of buckets.
    #[cfg(feature = "s3")]
    pub(super) fn with_client<S: ObjectStore>(
        open: impl Fn(&str) -> Result<S, String> + Send + Sync + 'static,
    ) -> Self {
        let open: Opener = Box::new(move |bucket| Ok(Arc::new(open(bucket)?)));
        Self { vended: Some(Arc::new(VendedClients { open, opened: Mutex::default() })) }
    }

    /// True if its keys are not those of the environment.
    #[must_use]
    pub const fn is_vended(&self) -> bool {
        self.vended.is_some()
    }

    fn object(
        &self,
        url: &str,
        timeout: Option<Duration>,
    ) -> Result<(Arc<dyn ObjectStore>, Path), IoError> {
        let Some(clients) = &self.vended else {
            return Bucket::object(url, timeout).map(|(bucket, path)| (bucket.store, path));
        };
        let (_, bucket, key) = split(url)?;
        let mut opened = clients.opened.lock().unwrap_or_else(PoisonError::into_inner);
        if !opened.contains_key(&bucket) {
            let new = runtime::within(|| (clients.open)(&bucket));
            opened.insert(bucket.clone(), new.map_err(|it| io_error(url, it, IoErrorKind::Other))?);
        }
        Ok((Arc::clone(&opened[&bucket]), path_of(url, key)?))
    }

    fn failed(&self, url: &str, error: &Error) -> IoError {
        let failure = failed(url, error);
        if !self.is_vended() || failure.kind != IoErrorKind::Denied {
            return failure;
        }
        let advice = "; the catalog has handed these keys out: look at what it lets the job do";
        IoError { reason: without_advice(error) + advice, ..failure }
    }

    /// Creates an object. False if there is one with this name.
    pub async fn create(
        &self,
        url: &str,
        bytes: PutPayload,
        timeout: Option<Duration>,
    ) -> Result<bool, IoError> {
        let (store, path) = self.object(url, timeout)?;
        match store.put_opts(&path, bytes, PutMode::Create.into()).await {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { source, .. }) if !is_undecided(&*source) => Ok(false),
            Err(Error::AlreadyExists { .. }) if store.head(&path).await.is_ok() => Ok(false),
            Err(error) => Err(self.failed(url, &error)),
        }
    }

    /// Reads a whole object.
    pub async fn read(&self, url: &str) -> Result<Vec<u8>, IoError> {
        let (store, path) = self.object(url, TIMEOUT)?;
        let read = async { store.get(&path).await?.bytes().await };
        read.await.map(Vec::from).map_err(|error| self.failed(url, &error))
    }

    /// Reads these bytes of an object.
    pub async fn read_range(&self, url: &str, range: Range<u64>) -> Result<Vec<u8>, IoError> {
        let (store, path) = self.object(url, TIMEOUT)?;
        store.get_range(&path, range).await.map(Vec::from).map_err(|it| self.failed(url, &it))
    }

    /// Deletes an object, unless it is gone.
    pub async fn delete(&self, url: &str) -> Result<(), IoError> {
        let (store, path) = self.object(url, None)?;
        match store.delete(&path).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(url, &error)),
        }
    }

    /// Makes sure that it can create objects, and that the server refuses to replace them. `url`
    /// must be a new name.
    pub async fn probe(&self, url: &str) -> Result<(), IoError> {
        self.create(url, PutPayload::new(), None).await?;
        let is_replaced = self.create(url, PutPayload::new(), None).await?;
        // A job that only adds files needs no right to delete any.
        let _ = self.delete(url).await;
        if is_replaced {
            let reason = "the server replaces an object although it was told not to \
                          (`If-None-Match`); update the server, or write to another one";
            return Err(io_error(url, reason, IoErrorKind::Other));
        }
        Ok(())
    }
}

/// Creates these objects side by side, unless they exist.
pub(crate) fn create_all(objects: Vec<(String, Vec<u8>)>) -> Result<(), IoError> {
    let access = &ObjectAccess::default();
    let create =
        async |(url, bytes): (String, Vec<u8>)| access.create(&url, bytes.into(), TIMEOUT).await;
    runtime::wait(try_join_all(objects.into_iter().map(create))).map(drop)
}

/// Waits for [`ObjectAccess::probe`].
pub(crate) fn probe(url: &str) -> Result<(), IoError> {
    runtime::wait(ObjectAccess::default().probe(url))
}

/// Carries out the only request for files that an object store can.
pub(super) fn perform(request: &IoRequest) -> Result<(), IoError> {
    match request {
        IoRequest::Remove { path } => runtime::wait(ObjectAccess::default().delete(path)),
        other => {
            let reason = "an object can only be written whole; use a sink of `files`";
            Err(io_error(crate::fs::subject(other), reason, IoErrorKind::Other))
        }
    }
}
