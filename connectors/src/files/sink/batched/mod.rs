//! Files that are written whole: objects, compressed files and Parquet.
//!
//! None of them can be continued after a crash. So their records wait in the checkpoint store as a
//! batch of [the kit](crate::kit), which spans many epochs. Its delivery makes one file for each
//! folder. The name of a file has the id of the batch, so an object that exists is done. A file
//! that can be renamed is done if its batch has a receipt: see [`publisher`].

mod blocks;
mod driver;
mod layout;
mod publisher;
#[cfg(feature = "rows")]
mod rows;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::sink::{IoQueue, Pending, SinkContext, SinkTask, Waiting};
use gear_core::api::{Files, Record};
use gear_core::id::Epoch;

use super::admission::Admission;
use super::folders::Choose;
use super::state::{Names, SinkState};
use super::{FilesSink, FilesWriter};
use crate::codecs::format::Format;
use crate::common::faults::Faults;
use crate::kit::sink::batches::{BatchSettings, OpenBatches};
use crate::kit::sink::state::SinkState as BatchSinkState;
use blocks::BlockStaging;
pub use blocks::{BLOCK_BYTES, BLOCK_ROWS, BlockEncoder};
pub(crate) use driver::{SERVICE, WholeFiles, as_text};
pub use layout::Compression;
use layout::Layout;
pub(crate) use layout::Packing;
pub(crate) use rows::Plan;
#[cfg(feature = "rows")]
pub use rows::RowFiles;
#[cfg(feature = "rows")]
pub(crate) use rows::{Columns, register};

#[cfg(not(feature = "rows"))]
mod rows {
    use super::layout::StagedFile;
    use super::{BlockEncoder, Compression, NO_PARQUET};

    pub(crate) type Plan = std::convert::Infallible;

    pub(super) fn encoder(_: &[u8]) -> Option<Box<dyn BlockEncoder>> {
        None
    }

    pub(super) fn pack(
        schema: &[u8],
        _: &str,
        _: Option<Compression>,
        file: &StagedFile<'_>,
    ) -> Result<Vec<u8>, String> {
        as_json(schema, file)
    }

    pub(super) fn as_json(_: &[u8], _: &StagedFile<'_>) -> Result<Vec<u8>, String> {
        Err(NO_PARQUET.into())
    }
}

const NO_PARQUET: &str = "output for Parquet waits, and no sink of this job can write it. If the \
    job was changed, run its earlier version until the files are written";
/// Default age at which a file is closed.
const ROLL_AFTER_DEFAULT: Duration = Duration::from_secs(60);
/// A task remembers this many folders that records may choose. With more, it ends its batch, which
/// bounds the files of one delivery.
const FOLDERS_MAX: usize = 10_000;

/// Tells the files of one sink from those of others.
pub(super) fn place(names: &Names) -> String {
    format!("{}/{}", names.folder, names.prefix)
}

/// What the saved state of such a sink says about its files, and whether records choose their
/// folders. `None` for the state of another sink.
pub(super) fn state_of(bytes: &[u8]) -> Option<(SinkState, bool)> {
    let BatchSinkState { epoch, layout, output_id: mount, .. } =
        BatchSinkState::decode(bytes).ok()?;
    let Layout { names, is_divided, .. } = Layout::decode(&layout).ok()?;
    let state = SinkState { epoch, names, generation: 0, closed: Vec::new(), open: None, mount };
    Some((state, is_divided))
}

/// The output of one task.
pub(super) struct Batched<T: Record, F> {
    pub(super) batches: OpenBatches<F>,
    layout: Layout,
    format: Format<T>,
    division: Option<Division<T>>,
    /// Only for Parquet in one folder: other rows are divided when they are delivered.
    blocks: Option<BlockStaging>,
}

/// The folders that records choose.
struct Division<T: Record> {
    choose: Arc<Choose<T>>,
    admission: Admission,
    admitted: HashSet<String>,
    /// The folder of the present record, and the last one that was admitted.
    folder: String,
    last: Option<String>,
}

impl<T: Record, F: Faults> Batched<T, F> {
    pub(super) fn new(sink: &FilesSink<T, F>, task: &SinkTask) -> Self {
        let layout = Layout::new(sink.names.clone(), sink.packing.clone());
        let batching = BatchSettings {
            service: SERVICE.to_owned(),
            place: place(&sink.names),
            bytes: sink.roll_bytes,
            age: sink.roll_after.unwrap_or(ROLL_AFTER_DEFAULT),
        };
        let batches = OpenBatches::new(batching, layout.encode(), task);
        let encoder = sink.packing.schema.iter().flatten().find_map(|it| rows::encoder(it));
        let blocks = encoder.map(|encoder| BlockStaging::new(encoder, sink.roll_bytes));
        Self { batches, layout, format: sink.format.clone(), division: None, blocks }
    }

    /// Lets records choose their folders.
    pub(super) fn divide(&mut self, choose: Arc<Choose<T>>) {
        let (admission, admitted) = (Admission::new(&self.layout.names), HashSet::new());
        let folder = String::new();
        self.division = Some(Division { choose, admission, admitted, folder, last: None });
        (self.layout.is_divided, self.blocks) = (true, None);
    }

    #[inline]
    pub(super) fn write(
        &mut self,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
        files: &mut dyn Files,
    ) {
        if let Some(division) = &mut self.division
            && !division.chooses_last(&view)
        {
            if division.admitted.len() >= FOLDERS_MAX {
                division.admitted.clear();
                self.batches.close(cx);
            }
            if !division.admit(cx, files) {
                return;
            }
        }
        self.append(cx, |format, out, io| format.write(view, out, io));
    }

    /// See [`gear_core::api::Sink::write_ref`]. A new folder needs [`Self::write`] too.
    #[inline]
    pub(super) fn write_ref(&mut self, view: &T::View<'_>, cx: &mut SinkContext<'_>) -> bool {
        let is_admitted =
            |it: &mut Division<T>| it.chooses_last(view) || it.admitted.contains(&it.folder);
        let can = self.format.takes_references() && self.division.as_mut().is_none_or(is_admitted);
        if can {
            self.append(cx, |format, out, io| _ = format.write_ref(view, out, io));
        }
        can
    }

    #[inline]
    fn append(
        &mut self,
        cx: &mut SinkContext<'_>,
        write: impl FnOnce(&Format<T>, &mut Vec<u8>, &mut IoQueue),
    ) {
        let Self { batches, format, division, blocks, .. } = self;
        let out = blocks.as_mut().map_or_else(|| batches.buffer(), BlockStaging::buffer);
        let folder = division.as_ref().map(|it| it.folder.as_str());
        if layout::append(out, folder, |out| write(format, out, cx.io)) {
            match blocks {
                Some(blocks) => blocks.note_record(batches, cx),
                None => batches.note_record(cx),
            }
        }
    }

    pub(super) fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        // A format may have learnt it from its first record.
        self.format.header().clone_into(&mut self.layout.header);
        self.layout.has_blocks = self.blocks.as_ref().is_some_and(|it| it.has_made_blocks);
        self.batches.layout = self.layout.encode();
        self.blocks.iter_mut().for_each(|it| it.stage_rows(&mut self.batches, cx));
        let state = self.batches.prepare(epoch, last, cx);
        self.blocks.iter_mut().for_each(|it| it.follow(&self.batches));
        state
    }

    pub(super) fn waiting(&self) -> Waiting {
        let mut waiting = self.batches.waiting();
        self.blocks.iter().for_each(|it| it.add_to(&mut waiting));
        waiting
    }
}

impl<T: Record> Division<T> {
    /// Lets a record choose the present folder. True if that was the last one to be admitted.
    #[inline]
    fn chooses_last(&mut self, view: &T::View<'_>) -> bool {
        self.folder.clear();
        (self.choose)(view, &mut self.folder);
        self.last.as_ref() == Some(&self.folder)
    }

    /// True if a record may choose the present folder. Otherwise the record is refused.
    fn admit(&mut self, cx: &mut SinkContext<'_>, files: &mut dyn Files) -> bool {
        if !self.admitted.contains(&self.folder) {
            if let Some(reason) = self.admission.refusal(&self.folder, cx.now, files) {
                cx.io.refuse(reason);
                return false;
            }
            self.admission.note(&self.folder).into_iter().for_each(|text| cx.io.warn(text));
            self.admitted.insert(self.folder.clone());
        }
        self.last.get_or_insert_default().clone_from(&self.folder);
        true
    }
}

impl<T: Record, F: Faults> FilesWriter<T, F> {
    /// Makes sure that the records can be written, and that the folder is the job's own.
    pub(super) fn check_batched(
        &mut self,
        pending: &[Pending],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let layout = &self.protocol.write_ahead_log().expect("its files are written whole").layout;
        if let Some(Err(reason)) = &layout.packing.schema {
            return Err(reason.clone());
        }
        let is_divided = layout.is_divided;
        let states = pending.iter().filter_map(|pending| state_of(&pending.bytes));
        let states: Vec<SinkState> = states.map(|(state, _)| state).collect();
        self.check_folder(&states, restored, is_divided, files)
    }
}
