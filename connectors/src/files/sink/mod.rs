//! The file sink: output is staged, synced at each barrier, and renamed after the commit.
//!
//! [`FilesSink`] has the options, and makes a [`FilesWriter`] for each task.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::Record;
use gear_core::api::sink::{SinkConnector, SinkTarget, SinkTask};
use gear_core::effect::IoRequest;

use super::{ROLL_AFTER_DEFAULT, ROLL_BYTES_DEFAULT};
use crate::codecs::format::Format;
use crate::common::faults::{Fault, Faults, NoFaults};
use crate::fs::output_folders::OutputFolder;
use crate::fs::{self, capabilities, receipts};
use crate::kit::sink::state::SinkState as BatchSinkState;
use at_most_once::Direct;
use batched::{Batched, Compression, Packing, Plan};
use state::{Names, SinkState};
use writer::Protocol;
#[cfg(feature = "rows")]
use {crate::codecs::avro::typed::Typed, batched::Columns};

mod admission;
mod at_most_once;
pub(crate) mod batched;
mod escaped;
mod folders;
mod migrate;
pub(crate) mod own_folders;
mod owner;
mod start_check;
pub(crate) mod state;
mod superseded;
#[cfg(test)]
mod tests;
mod writer;

pub use escaped::Folder;
pub use folders::{FoldersSink, FoldersWriter};
pub use owner::check_unstaged;
pub use writer::FilesWriter;

/// Writes files that become visible when their epoch commits; made by [`super::sink`] and
/// [`super::lines_sink`].
///
/// A file is called `<folder>/<prefix>-<task>-<epoch><suffix>`, where the epoch is the one in which
/// it was closed. Files that are not visible yet are in `<folder>/.staged`.
///
/// Files in an object store, compressed files and Parquet are written whole: their records wait in
/// the checkpoint store until the file is closed. Their names have more behind the epoch.
pub struct FilesSink<T: Record, F: Faults = NoFaults> {
    names: Names,
    /// Keeps the job from reading this folder as input.
    output: OutputFolder,
    roll_bytes: u64,
    roll_after: Option<Duration>,
    format: Format<T>,
    packing: Packing,
    /// Makes the format for rows of another schema.
    row_format: Option<fn(Plan) -> Format<T>>,
    faults: PhantomData<fn() -> F>,
}

impl<T: Record, F: Faults> FilesSink<T, F> {
    pub(crate) fn new(folder: String, format: Format<T>) -> Self {
        let folder = fs::of(&folder).normalise(folder);
        let trimmed = folder.trim_end_matches('/');
        let folder = if trimmed.is_empty() && !folder.is_empty() { "/" } else { trimmed };
        let folder = if folder.is_empty() { "." } else { folder };
        let names =
            Names { folder: folder.to_owned(), prefix: "part".to_owned(), suffix: String::new() };
        let output = OutputFolder::new(&names.folder, &names.prefix, false);
        let (roll_bytes, packing) = (ROLL_BYTES_DEFAULT, Packing::default());
        let (roll_after, faults) = (None, PhantomData);
        Self { names, output, roll_bytes, roll_after, format, packing, row_format: None, faults }
    }

    /// A sink that stages rows of this schema, and whose files `files` makes of them.
    #[cfg(feature = "rows")]
    #[doc(hidden)]
    pub fn of_rows(
        folder: String,
        format: fn(Plan) -> Format<T>,
        typed: Result<Typed, String>,
        files: &'static dyn batched::RowFiles,
    ) -> Self {
        batched::register(files);
        let schema = Some(typed.map(|typed| Columns { typed, omits_partitions: true }.encode()));
        let (packing, plain) =
            (Packing { compression: None, schema }, Self::new(folder, format(Plan::default())));
        Self { packing, row_format: Some(format), ..plain }.with_columns(|_| Ok(()))
    }

    /// Converts a field to a type of Parquet that Rust lacks: `date`, `uuid`, or a decimal such as
    /// `decimal(12, 2)`. A record whose value does not fit is quarantined.
    ///
    /// A `String` can become any of them, an `EventTime` a date in UTC, and a number a decimal. A
    /// field inside others has a path such as `lines.element.price`.
    #[cfg(feature = "rows")]
    #[must_use]
    pub fn column(self, field: &str, kind: &str) -> Self {
        self.with_columns(|it| it.typed.declare(field, kind))
    }

    /// Writes a column of Parquet also if a folder such as `shop=north` has its value, for programs
    /// that load single files. pandas and pyarrow cannot read such files as one table.
    #[cfg(feature = "rows")]
    #[must_use]
    pub fn keep_partition_columns(self) -> Self {
        self.with_columns(|it| {
            it.omits_partitions = false;
            Ok(())
        })
    }

    /// After an error the job does not start.
    #[cfg(feature = "rows")]
    fn with_columns(mut self, change: impl FnOnce(&mut Columns) -> Result<(), String>) -> Self {
        let changed = || {
            let found = self.row_format.zip(self.packing.schema.take());
            let (format, schema) = found.ok_or("only `files::parquet` has options for columns")?;
            let mut columns = Columns::decode(&schema?)?;
            change(&mut columns)?;
            self.format = format(columns.typed.plan());
            Ok(columns.encode())
        };
        self.packing.schema = Some(changed());
        self
    }

    /// Compresses each file with gzip, and adds `.gz` to its name. Parquet compresses its pages.
    #[must_use]
    pub const fn gzip(mut self) -> Self {
        self.packing.compression = Some(Compression::Gzip);
        self
    }

    /// Compresses each file with zstd, and adds `.zst` to its name. Parquet compresses its pages.
    ///
    /// Needs the feature `zstd`, which `parquet` and those of the clouds include.
    #[cfg(feature = "zstd")]
    #[must_use]
    pub const fn zstd(mut self) -> Self {
        self.packing.compression = Some(Compression::Zstd);
        self
    }

    /// True if its files are written whole.
    fn is_batched(&self) -> bool {
        self.packing != Packing::default() || !capabilities(&self.names.folder).renames
    }

    /// Prefix of the file names, by default `part`. Two sinks that share a folder need different
    /// prefixes.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.names.prefix = prefix.into();
        self.output = OutputFolder::new(&self.names.folder, &self.names.prefix, false);
        self
    }

    /// Suffix of the file names, such as `.tsv`; none by default.
    #[must_use]
    pub fn suffix(mut self, suffix: impl Into<String>) -> Self {
        self.names.suffix = suffix.into();
        self
    }

    /// Begins each file with these bytes, which include their line break.
    #[must_use]
    pub fn header(mut self, header: impl Into<Vec<u8>>) -> Self {
        self.format = self.format.with_header(header.into());
        self
    }

    /// Quarantines a record that would not be read back as one line, above all a text with a line
    /// break. That is the default, except for a sink with a function of your own.
    #[must_use]
    pub fn strict_lines(mut self) -> Self {
        self.format = self.format.with_strict_lines();
        self
    }

    /// Closes a file at the first epoch at which it has this many bytes.
    #[must_use]
    pub const fn roll_bytes(mut self, bytes: u64) -> Self {
        self.roll_bytes = bytes;
        self
    }

    /// Closes a file at the first epoch at which its oldest record is this old, in wall-clock time.
    /// So a committed record becomes visible within this time, by default 8 s, and a minute for
    /// files that are written whole. A longer time makes fewer and larger files.
    #[must_use]
    pub const fn roll_after(mut self, age: Duration) -> Self {
        self.roll_after = Some(age);
        self
    }

    /// The same sink with other seeded bugs, for a simulator.
    #[must_use]
    pub fn with_faults<G: Faults>(self) -> FilesSink<T, G> {
        let Self { names, output, roll_bytes, roll_after, format, packing, row_format, .. } = self;
        let faults = PhantomData;
        FilesSink { names, output, roll_bytes, roll_after, format, packing, row_format, faults }
    }
}

impl<T: Record, F: Faults> fmt::Debug for FilesSink<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilesSink")
            .field("names", &self.names)
            .field("output", &self.output)
            .finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> SinkConnector for FilesSink<T, F> {
    type Sink = FilesWriter<T, F>;

    fn kind(&self) -> Option<&'static str> {
        Some(if self.is_batched() { "whole files" } else { "files" })
    }

    fn sink(&self, task: &SinkTask) -> FilesWriter<T, F> {
        let new =
            FilesWriter::new(self.names.clone(), self.format.clone(), task.index, task.attempt);
        let roll_after = self.roll_after.unwrap_or(ROLL_AFTER_DEFAULT);
        let protocol = match self.is_batched() {
            true => Protocol::WriteAhead(Box::new(Batched::new(self, task))),
            false => Protocol::Rename,
        };
        let (roll_bytes, parallelism) = (self.roll_bytes, task.parallelism);
        FilesWriter { roll_bytes, roll_after, protocol, parallelism, ..new }
    }

    /// On a file system with leases, only the epochs close files, and others see an open one as
    /// empty. So output appears there as in any other job.
    fn sink_at_most_once(&self, task: &SinkTask) -> FilesWriter<T, F> {
        if capabilities(&self.names.folder).has_leases || self.is_batched() {
            return self.sink(task);
        }
        FilesWriter { protocol: Protocol::Direct(Direct::default()), ..self.sink(task) }
    }

    fn transactional(&self) -> bool {
        true
    }

    /// A format may learn its one line from the first record.
    fn header_lines(&self) -> usize {
        let lines = self.format.header().split_inclusive(|byte| *byte == b'\n').count();
        lines.max(self.format.has_header().into())
    }

    fn place(&self) -> Option<String> {
        Some(self.names.folder.clone())
    }

    fn target(&self) -> Option<SinkTarget> {
        let folder = self.names.folder.trim_start_matches("./").to_owned();
        Some(SinkTarget::Files { folder, prefix: self.names.prefix.clone() })
    }

    /// Removes the receipts. If that fails, they only take room.
    fn clean_up(&self) {
        let folder = self.names.staged_folder();
        let system = fs::of(&folder);
        if !system.capabilities().renames {
            return;
        }
        let found = system.files(None, drop).beside_blocking(&format!("{folder}/"));
        // The job has ended, so nothing is retried.
        let mut perform = system.performer(drop, Arc::new(true.into()));
        for path in found.into_iter().flatten().map(|file| file.path) {
            if receipts::subject_of(&path).is_some() && self.names.parse_staged(&path).is_some() {
                let _ = perform(&IoRequest::Remove { path });
            }
        }
        if !system.capabilities().is_remote {
            let _ = std::fs::remove_dir(folder);
        }
    }

    /// A savepoint's sink state names files of another app. Only an app that writes to the same
    /// folder continues them, because it may do so only when the other app has ended. Otherwise
    /// they stay with the other app, which makes them visible.
    fn inherit(&self, state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        if self.is_batched() {
            return BatchSinkState::inherit(state, &batched::place(&self.names), visible);
        }
        let mut state = SinkState::decode(state)?;
        if !state.names.shares_files_with(&self.names) && !F::has(Fault::InheritOpenFiles) {
            return Ok(None);
        }
        if visible {
            // These files may have been moved or read and removed since.
            state.closed.clear();
        }
        state.encode().map(Some)
    }

    /// Also if the sink writes to another folder now: the file system with the old one may be gone.
    fn forget_visible(&self, state: &[u8]) -> Result<Vec<u8>, String> {
        if self.is_batched() {
            return BatchSinkState::without_sealed(state);
        }
        let mut state = SinkState::decode(state)?;
        state.closed.clear();
        state.encode()
    }
}
