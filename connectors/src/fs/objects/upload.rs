//! Writes objects. Each is one request, which creates it only if it does not exist. So a file
//! appears whole, a repeat changes nothing, and nothing has to be renamed or cleaned up.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use object_store::{Error, ObjectStoreExt as _, PutMode};

use super::bucket::{Bucket, failed};
use super::{AZURE, GCS, S3, is_undecided};
use crate::fs::io_error;
use crate::runtime;

/// The limit for one upload. A file of 128 MiB needs half a megabyte a second then.
pub const TIMEOUT: Option<Duration> = Some(Duration::from_secs(300));

/// True for the URL of an object.
pub fn is_object(url: &str) -> bool {
    [S3, GCS, AZURE].iter().any(|cloud| url.starts_with(cloud.scheme))
}

/// Creates an object. False if there is one with this name.
pub async fn create(url: &str, bytes: Vec<u8>, timeout: Option<Duration>) -> Result<bool, IoError> {
    let (bucket, path) = Bucket::object(url, timeout)?;
    match bucket.store.put_opts(&path, bytes.into(), PutMode::Create.into()).await {
        Ok(_) => Ok(true),
        Err(Error::AlreadyExists { source, .. }) if !is_undecided(&*source) => Ok(false),
        Err(Error::AlreadyExists { .. }) if bucket.store.head(&path).await.is_ok() => Ok(false),
        Err(error) => Err(failed(url, &error)),
    }
}

/// Reads a whole object.
pub async fn read(url: &str) -> Result<Vec<u8>, IoError> {
    let (bucket, path) = Bucket::object(url, TIMEOUT)?;
    let read = async { bucket.store.get(&path).await?.bytes().await };
    read.await.map(Vec::from).map_err(|error| failed(url, &error))
}

/// Reads these bytes of an object.
pub async fn read_range(url: &str, range: Range<u64>) -> Result<Vec<u8>, IoError> {
    let (bucket, path) = Bucket::object(url, TIMEOUT)?;
    bucket.store.get_range(&path, range).await.map(Vec::from).map_err(|error| failed(url, &error))
}

/// Creates these objects side by side, unless they exist.
pub(crate) fn create_all(objects: Vec<(String, Vec<u8>)>) -> Result<(), IoError> {
    let uploads = objects.into_iter().map(async |(url, bytes)| create(&url, bytes, TIMEOUT).await);
    runtime::wait(try_join_all(uploads)).map(drop)
}

/// Makes sure that this process can create objects, and that the server refuses to replace them.
/// `url` must be a new name.
pub fn probe(url: &str) -> Result<(), IoError> {
    let is_replaced = runtime::wait(async {
        create(url, Vec::new(), None).await?;
        create(url, Vec::new(), None).await
    })?;
    // A job that only adds files needs no right to delete any.
    let _ = runtime::wait(delete(url));
    if is_replaced {
        let reason = "the server replaces an object although it was told not to \
                      (`If-None-Match`); update the server, or write to another one";
        return Err(io_error(url, reason, IoErrorKind::Other));
    }
    Ok(())
}

/// Deletes an object, unless it is gone.
pub async fn delete(url: &str) -> Result<(), IoError> {
    let (bucket, path) = Bucket::object(url, None)?;
    match bucket.store.delete(&path).await {
        Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(failed(url, &error)),
    }
}

/// Carries out the only request for files that an object store can.
pub(super) fn perform(request: &IoRequest) -> Result<(), IoError> {
    match request {
        IoRequest::Remove { path } => runtime::wait(delete(path)),
        other => {
            let reason = "an object can only be written whole; use a sink of `files`";
            Err(io_error(crate::fs::subject(other), reason, IoErrorKind::Other))
        }
    }
}
