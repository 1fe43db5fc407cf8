//! Writes rows to data files of a bounded size.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_connectors::kit::Failure;
use gear_parquet::write::{FileWriter, GROUP_BYTES};

use super::{FILES_AT_ONCE, scan};
use crate::data::{Files, columns};
use crate::entry::ContentFile;
use crate::partition::PartitionTuple;

/// A file ends with the row group that brings it to this many bytes. It is in memory until then.
const FILE_BYTES: usize = if cfg!(test) { 2_000 } else { 48 * 1_024 * 1_024 };
/// The most rows of a row group. A change reads the keys of its whole group.
pub(super) const GROUP_ROWS: usize = if cfg!(test) { 7 } else { 1_024 * 1_024 };
/// With less memory than this, files would get too many.
pub(crate) const MEMORY_MIN: usize = 16 * 1_024 * 1_024;

/// The bytes of the rows of a row group, and of a file.
#[derive(Clone, Copy)]
pub(super) struct Sizes {
    pub(super) group: usize,
    pub(super) file: usize,
}

impl Sizes {
    /// A compaction holds a file and about four row groups: one as it is stored, one as rows, their
    /// sorted keys, and their new pages.
    pub(super) fn within(memory: Option<usize>) -> Self {
        let half = memory.unwrap_or(usize::MAX).max(MEMORY_MIN) / 2;
        Self { group: GROUP_BYTES.min(half / 4), file: FILE_BYTES.min(half) }
    }

    /// Writes the files of several partitions. Those with few bytes of rows mostly wait for the
    /// store, so they run side by side, and together hold no more than one large one.
    pub(super) async fn write_each<T>(
        self,
        partitions: impl IntoIterator<Item = T>,
        bytes: impl Fn(&T) -> usize,
        write: impl AsyncFn(T) -> Result<Vec<ContentFile>, Failure>,
    ) -> Result<Vec<ContentFile>, Failure> {
        let (small, large): (Vec<_>, Vec<_>) =
            partitions.into_iter().partition(|it| bytes(it) <= self.group / FILES_AT_ONCE);
        let mut files = Vec::new();
        for (some, at_once) in [(small, FILES_AT_ONCE), (large, 1)] {
            let writes = stream::iter(some).map(|it| write(it)).buffered(at_once);
            files.extend(writes.try_concat().await?);
        }
        Ok(files)
    }
}

pub(super) struct RollingWriter<'a> {
    sizes: Sizes,
    files: &'a Files,
    /// Begins the URL of each file.
    prefix: String,
    open: Option<FileWriter>,
    stored: Vec<ContentFile>,
}

impl<'a> RollingWriter<'a> {
    pub(super) const fn new(files: &'a Files, prefix: String, sizes: Sizes) -> Self {
        Self { sizes, files, prefix, open: None, stored: Vec::new() }
    }

    /// Adds row groups with these rows.
    pub(super) async fn write(&mut self, rows: impl Iterator<Item = &[u8]>) -> Result<(), Failure> {
        let mut rows = rows.peekable();
        while let Some(first) = rows.next() {
            let (mut group, mut bytes) = (vec![first], first.len());
            while let Some(row) =
                rows.next_if(|it| group.len() < GROUP_ROWS && bytes + it.len() <= self.sizes.group)
            {
                bytes += row.len();
                group.push(row);
            }
            let begin = || FileWriter::new(&self.files.typed, &self.files.ids, &[], None);
            let file = self.open.take().map_or_else(begin, Ok).map_err(Failure::stop)?;
            let file = self.open.insert(file);
            file.write(&[], &group).map_err(Failure::stop)?;
            if file.bytes() >= self.sizes.file {
                self.roll().await?;
            }
        }
        Ok(())
    }

    async fn roll(&mut self) -> Result<(), Failure> {
        let Some(file) = self.open.take() else { return Ok(()) };
        let (bytes, footer) = file.finish().map_err(Failure::stop)?;
        let url = format!("{}-{}.parquet", self.prefix, self.stored.len());
        let (rows, columns) =
            (footer.file_metadata().num_rows(), columns(&self.files.typed, &footer));
        self.stored.push(ContentFile::of_data(url.clone(), rows, bytes.len(), &columns));
        scan::store(&self.files.storage, url, bytes).await
    }

    /// The files, all of whose rows belong to this partition.
    pub(super) async fn finish(
        mut self,
        partition: &PartitionTuple,
    ) -> Result<Vec<ContentFile>, Failure> {
        self.roll().await?;
        Ok(self.stored.into_iter().map(|it| it.in_partition(partition)).collect())
    }
}
