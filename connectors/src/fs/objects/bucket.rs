//! The bucket of a URL, and its client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gear_core::effect::{IoError, IoErrorKind};
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{Error, ObjectStore};

use super::{AZURE, Cloud, GCS, S3, WITHHELD_VARIABLES, clients, describe, is_too_large};
use crate::common::runtime;
use crate::fs::io_error;

/// The clients of the process, by bucket and timeout. A job names few buckets.
type Clients = BTreeMap<(String, Option<Duration>), Bucket>;
static CLIENTS: Mutex<Clients> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
pub(super) struct Bucket {
    /// The scheme and the bucket's name.
    pub(super) url: String,
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) pages: Arc<dyn PaginatedListStore>,
    /// Patterns that have turned out not to be the name of an object.
    pub(super) folders: Arc<Mutex<BTreeSet<String>>>,
}

impl Bucket {
    /// The bucket of a URL, and the rest of it as it is written: as for the tools of the clouds,
    /// a `%` there is a character of the name. `timeout` limits each request.
    pub(super) fn of(url: &str, timeout: Option<Duration>) -> Result<(Self, &str), IoError> {
        let (cloud, bucket, key) = split(url)?;
        let mut all = CLIENTS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.get(&(bucket.clone(), timeout)) {
            return Ok((known.clone(), key));
        }
        fn shared(
            store: impl ObjectStore + PaginatedListStore,
        ) -> (Arc<dyn ObjectStore>, Arc<dyn PaginatedListStore>) {
            let store = Arc::new(store);
            (store.clone(), store)
        }
        let opened = runtime::within(|| match cloud.absent.feature {
            #[cfg(feature = "s3")]
            "s3" => Some(clients::s3(&bucket, timeout).map(shared)),
            #[cfg(feature = "gcs")]
            "gcs" => Some(clients::gcs(&bucket, timeout).map(shared)),
            #[cfg(feature = "azure")]
            "azure" => Some(clients::azure(&bucket, timeout).map(shared)),
            _ => None,
        });
        let opened = opened.ok_or_else(|| cloud.absent.error(url))?;
        let failed = |reason: String| io_error(url, reason + &withheld(url), IoErrorKind::Other);
        let (store, pages) = opened.map_err(failed)?;
        let new = Self { url: bucket.clone(), store, pages, folders: Arc::default() };
        Ok((all.entry((bucket, timeout)).or_insert(new).clone(), key))
    }

    /// The bucket and the object of a URL.
    pub(super) fn object(url: &str, timeout: Option<Duration>) -> Result<(Self, Path), IoError> {
        let (bucket, key) = Self::of(url, timeout)?;
        Ok((bucket, path_of(url, key)?))
    }
}

/// The cloud of a URL, its scheme with the name of the bucket, and the rest.
pub(super) fn split(url: &str) -> Result<(Cloud, String, &str), IoError> {
    let cloud = [S3, GCS, AZURE].into_iter().find(|cloud| url.starts_with(cloud.scheme));
    let cloud = cloud.expect("the scheme has chosen this file system");
    let rest = &url[cloud.scheme.len()..];
    let (name, key) = rest.split_once('/').unwrap_or((rest, ""));
    if name.is_empty() || name.contains(['@', ':', '?', '#']) {
        // The rest of the URL may have a secret.
        let reason = "the URL needs the name of a bucket, and keys come from the environment";
        return Err(io_error(cloud.scheme, reason, IoErrorKind::Other));
    }
    let bucket = format!("{}{name}", cloud.scheme);
    Ok((cloud, bucket, key))
}

/// The object with this key.
pub(super) fn path_of(url: &str, key: &str) -> Result<Path, IoError> {
    let reason = "Gear cannot use a key with `//`, a part `.` or `..`, or a control character; \
                  give the object another name";
    Path::parse(key)
        .map_err(|_| io_error(&url.escape_debug().to_string(), reason, IoErrorKind::Other))
}

/// The error for a request about this URL.
pub(super) fn failed(url: &str, error: &Error) -> IoError {
    let reason = describe(error);
    let kind = match error {
        Error::NotFound { .. } => IoErrorKind::NotFound,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => IoErrorKind::Denied,
        Error::InvalidPath { .. } | Error::NotSupported { .. } | Error::NotImplemented { .. } => {
            IoErrorKind::Other
        }
        _ if is_too_large(&reason) => IoErrorKind::Other,
        _ => super::errors::kind_of_text(&reason),
    };
    io_error(
        url,
        if kind == IoErrorKind::NotFound { reason } else { reason + &withheld(url) },
        kind,
    )
}

/// Says that the node of this job has variables for the cloud of a URL which the job has not got.
pub(super) fn withheld(url: &str) -> String {
    let all = std::env::var(WITHHELD_VARIABLES).unwrap_or_default();
    let cloud = [S3, GCS, AZURE].into_iter().find(|cloud| url.starts_with(cloud.scheme));
    let is_its = |name: &&str| cloud.as_ref().is_some_and(|it| name.starts_with(it.variables));
    let names: Vec<&str> = all.split(',').filter(is_its).collect();
    if names.is_empty() {
        return String::new();
    }
    format!(
        ". The node has {}, but passes such variables to jobs only if its checkpoints are in this \
         cloud: start it with --pass-variables, or give the keys to the node's user in a file, \
         such as ~/.aws/credentials",
        names.join(", ")
    )
}
