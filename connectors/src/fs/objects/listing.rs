//! Lists the objects that a pattern stands for.

use std::sync::PoisonError;

use gear_core::api::FileInfo;
use glob::{MatchOptions, Pattern};
use object_store::list::PaginatedListOptions;
use object_store::path::Error::{BadSegment, EmptySegment};
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStoreExt as _};

use super::bucket::Bucket;
use crate::common::random::mix;
use crate::fs::hidden::{is_below_hidden, is_skipped};
use crate::fs::local::LISTED_FILES_MAX;

/// The keys in a page of S3.
const PAGE_KEYS: usize = 1_000;
/// The most patterns that a bucket remembers as folders.
const FOLDERS_MAX: usize = 1_024;

/// The objects of a name, a folder or a glob; one more than the limit at most.
pub(super) async fn find(bucket: &Bucket, pattern: &str) -> Result<Vec<FileInfo>, Error> {
    let url = |key: &str| format!("{}/{key}", bucket.url);
    let folders = || bucket.folders.lock().unwrap_or_else(PoisonError::into_inner);
    // A name may have the characters of a glob.
    if let Ok(path) = Path::parse(pattern)
        && !pattern.is_empty()
        && !folders().contains(pattern)
        && let Ok(meta) = bucket.store.head(&path).await
        && meta.size > 0
    {
        return Ok(vec![info(url(path.as_ref()), &meta)]);
    }
    let wild = pattern.find(['*', '?', '[']).zip(Pattern::new(pattern).ok());
    let folder = wild.as_ref().map_or(pattern, |(at, _)| {
        pattern[..*at].rsplit_once('/').map_or("", |(folder, _)| folder)
    });
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    let matches = |name: &str| match &wild {
        None => name.get(folder.len()..).is_some_and(|below| !is_below_hidden(below)),
        // A folder that matches stands for all below it.
        Some((_, glob)) => {
            let mut ends = name.match_indices('/').map(|(end, _)| end).chain([name.len()]);
            ends.any(|end| glob.matches_with(&name[..end], options)) && !is_skipped(pattern, name)
        }
    };
    let prefix = Some(format!("{}/", Path::parse(folder)?)).filter(|it| it != "/");
    let (mut next, mut found) = (Some(PaginatedListOptions::default()), Vec::new());
    // A server that ignores the offset would give the same odd key for ever.
    let mut last_odd = String::new();
    while let Some(options) = next.take().filter(|_| found.len() <= LISTED_FILES_MAX) {
        let keys = options.max_keys.unwrap_or(PAGE_KEYS);
        next = match bucket.pages.list_paginated(prefix.as_deref(), options.clone()).await {
            Ok(page) => {
                // Consoles and Hadoop make empty objects that stand for folders.
                let own = page
                    .result
                    .objects
                    .iter()
                    .filter(|it| it.size > 0 && matches(it.location.as_ref()));
                found.extend(own.map(|meta| info(url(meta.location.as_ref()), meta)));
                let (page_token, max_keys) = (
                    page.page_token.filter(|it| !it.is_empty()),
                    Some(2 * keys).filter(|it| *it < PAGE_KEYS),
                );
                page_token.is_some().then(|| PaginatedListOptions {
                    page_token,
                    max_keys,
                    ..Default::default()
                })
            }
            // The library refuses a whole page for one odd key, so shorter pages single it out.
            Err(Error::InvalidPath { .. }) if keys > 1 => {
                Some(PaginatedListOptions { max_keys: Some(keys.div_ceil(4)), ..options })
            }
            Err(Error::InvalidPath { source: EmptySegment { path } | BadSegment { path, .. } })
                if last_odd < path =>
            {
                last_odd.clone_from(&path);
                // It is listed, so that a source says that it cannot be read.
                let odd = FileInfo { path: url(&path), len: 1, identity: 1, version: 0 };
                found.extend((matches(&path) && !path.ends_with('/')).then_some(odd));
                Some(PaginatedListOptions { offset: Some(path), page_token: None, ..options })
            }
            Err(error) => return Err(error),
        };
    }
    if !found.is_empty() && folders().len() < FOLDERS_MAX {
        folders().insert(pattern.to_owned());
    }
    Ok(found)
}

pub(super) fn info(path: String, meta: &ObjectMeta) -> FileInfo {
    // Lists and heads differ in the quotes around the tag.
    let tag = meta.e_tag.as_deref().unwrap_or_default().trim_matches('"');
    let hash = |text: &str| u64::from(crc32c::crc32c(text.as_bytes()));
    // 0 means that no file is known.
    let identity = mix((hash(&path) << 32 | hash(tag)) ^ meta.size).max(1);
    FileInfo { path, len: meta.size, identity, version: 0 }
}
