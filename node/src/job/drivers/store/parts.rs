//! Moves large objects in parts. S3 accepts at most 5 GB in one request, and a request has to end
//! within its timeout.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use super::copies::PARTS_MAX;

/// Size of a part, in bytes. With the default timeout of 30 s, a line of 10 Mbit/s is enough.
/// Larger parts would not be faster, and S3 accepts no smaller ones than 5 MiB.
pub(super) const PART_BYTES: usize = 32 * 1_024 * 1_024;
/// Parts that are on their way at the same time, to overlap the round trips.
const PARTS_AT_ONCE: usize = 4;

/// A store that moves objects of more than one part in parts.
#[derive(Debug)]
pub(super) struct InParts<S> {
    store: Arc<S>,
    part_bytes: usize,
}

impl<S: ObjectStore> InParts<S> {
    pub(super) fn new(store: S, part_bytes: usize) -> Self {
        Self { store: Arc::new(store), part_bytes }
    }

    /// The content in parts of equal size, except for the last one.
    fn split(&self, content: &Bytes) -> impl Iterator<Item = Bytes> {
        let size = self.part_bytes.max(content.len().div_ceil(PARTS_MAX));
        let parts = (0..content.len()).step_by(size);
        parts.map(move |at| content.slice(at..content.len().min(at + size)))
    }
}

impl<S: ObjectStore> fmt::Display for InParts<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

#[async_trait::async_trait]
impl<S: ObjectStore> ObjectStore for InParts<S> {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        // An upload in parts cannot be told to replace nothing. Only records of a commit log need
        // that, and they are small.
        if payload.content_length() <= self.part_bytes || options.mode != PutMode::Overwrite {
            return self.store.put_opts(location, payload, options).await;
        }
        let PutOptions { tags, attributes, extensions, .. } = options;
        let options = PutMultipartOptions { tags, attributes, extensions };
        let mut upload = self.store.put_multipart_opts(location, options).await?;
        let content = Bytes::from(payload);
        let parts: Vec<_> = self.split(&content).map(|it| upload.put_part(it.into())).collect();
        let sent = stream::iter(parts).buffer_unordered(PARTS_AT_ONCE).try_collect::<()>().await;
        let done = match sent {
            Ok(()) => upload.complete().await,
            Err(error) => Err(error),
        };
        if done.is_err() {
            // If this fails, the parts remain until a rule of the bucket removes them.
            let _ = upload.abort().await;
        }
        done
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(location, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let is_whole = options.range.is_none() && !options.head;
        let mut found = self.store.get_opts(location, options.clone()).await?;
        let (size, part_bytes) = (found.meta.size, self.part_bytes as u64);
        if !is_whole || size <= part_bytes {
            return Ok(found);
        }
        // This replaces the answer to the first request, whose content has not been read.
        let (store, location) = (Arc::clone(&self.store), location.clone());
        let parts = (0..size).step_by(self.part_bytes).map(move |at| {
            let (store, location) = (Arc::clone(&store), location.clone());
            let range = Some((at..size.min(at + part_bytes)).into());
            let options = GetOptions { range, ..options.clone() };
            async move { store.get_opts(&location, options).await?.bytes().await }
        });
        let parts = stream::iter(parts).buffered(PARTS_AT_ONCE);
        found.payload = GetResultPayload::Stream(parts.boxed());
        Ok(found)
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.store.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt as _;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn an_object_of_any_size_arrives_as_it_is() {
        let store = InParts::new(InMemory::new(), 10);
        for size in [0, 1, 9, 10, 11, 20, 99, 100, 101, 25_000] {
            let content: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            let name = Path::from(format!("state/{size}"));
            for _ in 0..2 {
                store.put(&name, content.clone().into()).await.unwrap();
                let found = store.get(&name).await.unwrap().bytes().await.unwrap();
                assert_eq!(found, content, "{size}");
            }
            assert_eq!(store.head(&name).await.unwrap().size, size);
        }
    }

    #[test]
    fn an_object_has_no_more_and_no_smaller_parts_than_a_store_accepts() {
        const { assert!(PART_BYTES >= 5 * 1_024 * 1_024, "the smallest part of S3") };
        let store = InParts::new(InMemory::new(), 10);
        let sizes = |len| -> Vec<usize> {
            store.split(&Bytes::from(vec![0; len])).map(|part| part.len()).collect()
        };
        assert_eq!(sizes(25), [10, 10, 5]);
        assert_eq!(sizes(10 * PARTS_MAX).len(), PARTS_MAX);
        let larger = sizes(10 * PARTS_MAX + 1);
        assert!(larger.len() <= PARTS_MAX && larger.iter().sum::<usize>() == 10 * PARTS_MAX + 1);
    }
}
