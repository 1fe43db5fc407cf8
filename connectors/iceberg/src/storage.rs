//! The files of a table: in an object store, or on a disk that all processes share.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use gear_connectors::internal::REPAIR;
use gear_connectors::internal::durable::{self, SHARED_FOLDER};
use gear_connectors::internal::objects;
use gear_connectors::kit::Failure;
use gear_core::effect::{IoError, IoErrorKind};

enum Place<'a> {
    Object(String),
    File(&'a Path),
}

fn place(url: &str) -> Result<Place<'_>, Failure> {
    // Hadoop's programs have other names for S3.
    let s3 = ["s3a://", "s3n://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    match (s3, url.strip_prefix("file:").unwrap_or(url)) {
        (Some(rest), _) => Ok(Place::Object(format!("s3://{rest}"))),
        _ if objects::is_object(url) => Ok(Place::Object(url.to_owned())),
        (_, path) if path.starts_with('/') => Ok(Place::File(Path::new(path))),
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

/// Stores a file under a new name. It counts only when a snapshot names it.
pub(crate) async fn create(url: String, bytes: Vec<u8>) -> Result<(), Failure> {
    match place(&url)? {
        Place::Object(url) => {
            objects::create(&url, bytes, objects::TIMEOUT).await.map(drop).map_err(failure)
        }
        Place::File(path) => {
            let folder = path.parent().unwrap_or(path);
            let written = durable::create_folder(folder, SHARED_FOLDER)
                .and_then(|()| durable::create_new(path, &bytes));
            written.map_err(on(&url))
        }
    }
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

pub(crate) async fn read(url: &str) -> Result<Vec<u8>, Failure> {
    match place(url)? {
        Place::Object(url) => objects::read(&url).await.map_err(unread_object),
        Place::File(path) => fs::read(path).map_err(|error| unread_file(url, error)),
    }
}

pub(crate) async fn read_range(url: &str, range: Range<u64>) -> Result<Vec<u8>, Failure> {
    match place(url)? {
        Place::Object(url) => objects::read_range(&url, range).await.map_err(unread_object),
        Place::File(path) => {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let read =
                fs::File::open(path).and_then(|it| it.read_exact_at(&mut bytes, range.start));
            read.map(|()| bytes).map_err(|error| unread_file(url, error))
        }
    }
}

/// Deletes a file, unless it is gone.
pub(crate) async fn delete(url: &str) -> Result<(), Failure> {
    match place(url)? {
        Place::Object(url) => objects::delete(&url).await.map_err(failure),
        Place::File(path) => match fs::remove_file(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            deleted => deleted.map_err(on(url)),
        },
    }
}

/// Makes sure that this process can write to a folder of the table.
pub(crate) async fn probe(folder: &str) -> Result<(), Failure> {
    let url = format!("{folder}/.probe-{:x}", super::commit::random());
    match place(&url)? {
        Place::Object(url) => objects::probe(&url).map_err(|error| match error.kind {
            IoErrorKind::Unavailable => Failure::again(error),
            _ => Failure::stop(error),
        }),
        // The catalog has made this folder. Without it, this host has another disk.
        Place::File(path) if !path.parent().is_some_and(Path::is_dir) => Err(Failure::stop(
            format_args!("{folder} does not exist on this host; mount the table's disk"),
        )),
        Place::File(path) => {
            create(url.clone(), Vec::new()).await.map_err(Failure::stop)?;
            fs::remove_file(path).map_err(on(&url))
        }
    }
}
