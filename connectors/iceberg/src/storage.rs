//! The files of a table: in an object store, or on a disk that all processes share.

use std::borrow::Cow;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use gear_connectors::internal::REPAIR;
use gear_connectors::internal::durable::{self, SHARED_FOLDER};
use gear_connectors::internal::objects::{self, ObjectAccess, PutPayload};
use gear_connectors::kit::Failure;
use gear_core::effect::{IoError, IoErrorKind};

use super::vended::CredentialVendor;

enum FileLocation<'a> {
    Object(Cow<'a, str>),
    File(&'a Path),
}

/// Hadoop's programs have other names for S3.
pub(crate) fn with_s3_scheme(url: &str) -> Cow<'_, str> {
    let rest = ["s3a://", "s3n://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    rest.map_or(url.into(), |rest| format!("s3://{rest}").into())
}

fn locate(url: &str) -> Result<FileLocation<'_>, Failure> {
    match (with_s3_scheme(url), url.strip_prefix("file:").unwrap_or(url)) {
        (url, _) if objects::is_object(&url) => Ok(FileLocation::Object(url)),
        (_, path) if path.starts_with('/') => Ok(FileLocation::File(Path::new(path))),
        _ => Err(Failure::stop(format_args!("the sink cannot reach {url}: use s3:, gs: or file:"))),
    }
}

/// Keys that were right at the start may have expired, and a person can renew them.
fn failure(error: IoError) -> Failure {
    if error.kind == IoErrorKind::Other { Failure::stop(error) } else { Failure::again(error) }
}

fn on(url: &str) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::again(format_args!("{url}: {error}"))
}

/// An expiry may just have deleted a file, which the next try then does not need.
fn unread(failure: Failure, is_missing: bool) -> Failure {
    if !is_missing {
        return failure;
    }
    Failure::again(format_args!(
        "{failure}; if the table has lost this file, restore it, or {REPAIR}"
    ))
}

fn unread_object(error: IoError) -> Failure {
    let is_missing = error.kind == IoErrorKind::NotFound;
    unread(failure(error), is_missing)
}

fn unread_file(url: &str, error: std::io::Error) -> Failure {
    let is_missing = error.kind() == std::io::ErrorKind::NotFound;
    unread(on(url)(error), is_missing)
}

/// Reads and writes the files of one table, by default with the keys of the environment.
#[derive(Clone, Default)]
pub(crate) struct Storage {
    vendor: Option<Arc<CredentialVendor>>,
}

impl Storage {
    pub(crate) const fn new(vendor: Option<Arc<CredentialVendor>>) -> Self {
        Self { vendor }
    }

    /// Makes a request for an object. Not all catalogs say when their keys end, so a refusal gets
    /// one more try with new keys.
    async fn request<T>(
        &self,
        url: &str,
        call: impl AsyncFn(&ObjectAccess) -> Result<T, IoError>,
    ) -> Result<Result<T, IoError>, Failure> {
        let Some(vendor) = &self.vendor else { return Ok(call(&ObjectAccess::default()).await) };
        let (access, generation) = vendor.access(url, None).await?;
        Ok(match call(&access).await {
            Err(error) if error.kind == IoErrorKind::Denied && access.is_vended() => {
                call(&vendor.access(url, Some(generation)).await?.0).await
            }
            result => result,
        })
    }

    /// True if the job wants keys from the catalog, which has sent none for this folder.
    pub(crate) async fn lacks_vended_keys(&self, folder: &str) -> Result<bool, Failure> {
        match (&self.vendor, locate(folder)?) {
            (Some(vendor), FileLocation::Object(url)) => {
                Ok(!vendor.access(&format!("{url}/"), None).await?.0.is_vended())
            }
            _ => Ok(false),
        }
    }

    /// Stores a file under a new name. It counts only when a snapshot names it.
    pub(crate) async fn create(&self, url: String, bytes: Vec<u8>) -> Result<(), Failure> {
        match locate(&url)? {
            FileLocation::Object(url) => {
                let bytes = PutPayload::from(bytes);
                let create = async |it: &ObjectAccess| {
                    it.create(&url, bytes.clone(), objects::TIMEOUT).await
                };
                self.request(&url, create).await?.map(drop).map_err(failure)
            }
            FileLocation::File(path) => {
                let folder = path.parent().unwrap_or(path);
                let written = durable::create_folder(folder, SHARED_FOLDER)
                    .and_then(|()| durable::create_new(path, &bytes));
                written.map_err(on(&url))
            }
        }
    }

    pub(crate) async fn read(&self, url: &str) -> Result<Vec<u8>, Failure> {
        match locate(url)? {
            FileLocation::Object(url) => {
                self.request(&url, async |it| it.read(&url).await).await?.map_err(unread_object)
            }
            FileLocation::File(path) => fs::read(path).map_err(|error| unread_file(url, error)),
        }
    }

    pub(crate) async fn read_range(
        &self,
        url: &str,
        range: Range<u64>,
    ) -> Result<Vec<u8>, Failure> {
        match locate(url)? {
            FileLocation::Object(url) => {
                let read = async |it: &ObjectAccess| it.read_range(&url, range.clone()).await;
                self.request(&url, read).await?.map_err(unread_object)
            }
            FileLocation::File(path) => {
                let mut bytes = vec![0; (range.end - range.start) as usize];
                let read =
                    fs::File::open(path).and_then(|it| it.read_exact_at(&mut bytes, range.start));
                read.map(|()| bytes).map_err(|error| unread_file(url, error))
            }
        }
    }

    /// Deletes a file, unless it is gone.
    pub(crate) async fn delete(&self, url: &str) -> Result<(), Failure> {
        match locate(url)? {
            FileLocation::Object(url) => {
                self.request(&url, async |it| it.delete(&url).await).await?.map_err(failure)
            }
            FileLocation::File(path) => match fs::remove_file(path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                deleted => deleted.map_err(on(url)),
            },
        }
    }

    /// Makes sure that this process can write to a folder of the table.
    pub(crate) async fn probe(&self, folder: &str) -> Result<(), Failure> {
        // The table buckets of SeaweedFS refuse a name that begins with a dot.
        let url = format!("{folder}/gear-probe-{:x}", super::commit::random());
        match locate(&url)? {
            FileLocation::Object(url) => {
                let probed = self.request(&url, async |it| it.probe(&url).await).await?;
                probed.map_err(|error| match error.kind {
                    IoErrorKind::Unavailable => Failure::again(error),
                    _ => Failure::stop(error),
                })
            }
            // The catalog has made this folder. Without it, this host has another disk.
            FileLocation::File(path) if !path.parent().is_some_and(Path::is_dir) => {
                Err(Failure::stop(format_args!(
                    "{folder} does not exist on this host; mount the table's disk"
                )))
            }
            FileLocation::File(path) => {
                self.create(url.clone(), Vec::new()).await.map_err(Failure::stop)?;
                fs::remove_file(path).map_err(on(&url))
            }
        }
    }
}
