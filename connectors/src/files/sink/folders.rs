//! A file sink whose records choose their folders: each folder has a writer of its own.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::sync::Arc;

use gear_core::api::files::NoFiles;
use gear_core::api::sink::{
    Answered, ObjectRef, Sink, SinkConnector, SinkContext, SinkTarget, SinkTask, Waiting,
};
use gear_core::api::{Files, Record};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoError, IoRequest};
use gear_core::id::{Epoch, Token};
use gear_core::protocol::message::Pending;

use super::FilesSink;
use super::writer::{FilesWriter, Protocol, complete};
use crate::common::faults::{Fault, Faults, NoFaults};
use crate::files::sink::admission::Admission;
use crate::files::sink::at_most_once::DirectFile;
use crate::files::sink::state::{Closed, Divided, Names, Open, SinkState};
use crate::files::{FOLDERS_MAX, WRITE_BYTES};
use crate::fs::capabilities;
use crate::fs::hidden::is_hidden;
use crate::fs::output_folders::OutputFolder;

/// Bytes that the writers of a task collect together before all of them request their writes.
const BUFFERED_BYTES_MAX: usize = 32 * WRITE_BYTES;

/// Appends the folder that a record chooses.
pub(super) type Choose<T> = dyn for<'a> Fn(&<T as Record>::View<'a>, &mut String) + Send + Sync;

/// A [`FilesSink`] that writes each record to a folder which the record chooses; made by
/// [`FilesSink::folder_by`].
pub struct FoldersSink<T: Record, F: Faults = NoFaults> {
    files: FilesSink<T, F>,
    choose: Arc<Choose<T>>,
}

impl<T: Record, F: Faults> FilesSink<T, F> {
    /// Writes each record to a folder below the sink's own: `f` returns its name, or a path such as
    /// `day=2026-11-20/shop=7`. Call it last, and name the type of the records:
    /// `files::json::<Click>("clicks").folder_by(|click| click.shop)`.
    ///
    /// Each `/` makes a further folder. If names are texts from records, return a
    /// [`Folder`](super::Folder), which escapes them.
    ///
    /// In each folder, files are closed and become visible as without this call. A record is
    /// quarantined if it chooses a folder outside the sink's own, one that readers skip, or one
    /// that has the name of a file.
    #[must_use]
    pub fn folder_by<N: Display>(
        self,
        f: impl for<'a> Fn(&T::View<'a>) -> N + Send + Sync + 'static,
    ) -> FoldersSink<T, F> {
        let choose = choose::<T>(move |view, folder| {
            // Writing to a `String` cannot fail; only the name's own `Display` could return an
            // error.
            let _ = write!(folder, "{}", f(view));
        });
        let output = OutputFolder::new(&self.names.folder, &self.names.prefix, true);
        FoldersSink { files: Self { output, ..self }, choose }
    }
}

fn choose<T: Record>(
    f: impl for<'a> Fn(&T::View<'a>, &mut String) + Send + Sync + 'static,
) -> Arc<Choose<T>> {
    Arc::new(f)
}

impl<T: Record, F: Faults> fmt::Debug for FoldersSink<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FoldersSink").field("files", &self.files).finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> SinkConnector for FoldersSink<T, F> {
    type Sink = FoldersWriter<T, F>;

    fn kind(&self) -> Option<&'static str> {
        self.files.kind()
    }

    fn sink(&self, task: &SinkTask) -> FoldersWriter<T, F> {
        let mut root = self.files.sink(task);
        if let Protocol::WriteAhead(batched) = &mut root.protocol {
            batched.divide(Arc::clone(&self.choose));
        }
        FoldersWriter {
            root,
            choose: Arc::clone(&self.choose),
            admission: Admission::new(&self.files.names),
            writers: BTreeMap::new(),
            open_max: capabilities(&self.files.names.folder).continued_files_max,
            folder: String::new(),
            buffered: 0,
            begun: 0,
            barriers: 0,
            awaited: None,
        }
    }

    fn transactional(&self) -> bool {
        true
    }

    fn header_lines(&self) -> usize {
        self.files.header_lines()
    }

    fn place(&self) -> Option<String> {
        self.files.place()
    }

    fn target(&self) -> Option<SinkTarget> {
        self.files.target()
    }

    fn clean_up(&self) {
        self.files.clean_up();
    }

    /// As for a sink with one folder.
    fn inherit(&self, state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        if self.files.is_batched() {
            return self.files.inherit(state, visible);
        }
        let mut state = Divided::decode(state)?;
        let is_same = state.root.names.shares_files_with(&self.files.names);
        if !is_same && !F::has(Fault::InheritOpenFiles) {
            return Ok(None);
        }
        if visible {
            state.root.closed.clear();
            state.folders.values_mut().for_each(|folder| folder.closed.clear());
        }
        state.encode().map(Some)
    }

    /// As for a sink with one folder.
    fn forget_visible(&self, state: &[u8]) -> Result<Vec<u8>, String> {
        if self.files.is_batched() {
            return self.files.forget_visible(state);
        }
        let mut state = Divided::decode(state)?;
        state.root.closed.clear();
        state.folders.values_mut().for_each(|folder| folder.closed.clear());
        state.encode()
    }
}

/// Writes the files of one task, in the folders that the records choose.
pub struct FoldersWriter<T: Record, F: Faults = NoFaults> {
    /// The writer for the sink's own folder. It completes the files of a sink whose records did not
    /// choose yet. If files are written whole, it writes those of all folders.
    root: FilesWriter<T, F>,
    choose: Arc<Choose<T>>,
    admission: Admission,
    /// One for each folder with output that is not visible yet.
    writers: BTreeMap<String, Chosen<T, F>>,
    /// How many of them may have an open file. A server may keep resources for each. The files of
    /// the others are closed as soon as they are written.
    open_max: usize,
    /// The folder of the present record.
    folder: String,
    /// Bytes that the writers have collected.
    buffered: usize,
    /// How many writers have begun since the start.
    begun: u64,
    /// How many barriers have passed since the start.
    barriers: u64,
    /// The request before whose answer the task takes no more records.
    awaited: Option<Token>,
}

/// The writer of a folder, and how much it was used.
struct Chosen<T: Record, F: Faults> {
    writer: FilesWriter<T, F>,
    /// How many barriers had passed before its last record.
    barriers: u64,
    /// How many records it has got since the last of these barriers.
    records: u64,
}

impl<T: Record, F: Faults> Chosen<T, F> {
    const fn note_record(&mut self, barriers: u64) {
        self.records = if self.barriers == barriers { self.records + 1 } else { 1 };
        self.barriers = barriers;
    }

    /// The files with the highest ranks stay open at a barrier.
    const fn rank(&self) -> (bool, u64, u64, bool) {
        let is_open = self.writer.open.is_some();
        (is_open || self.writer.buffered > 0, self.barriers, self.records, is_open)
    }
}

impl<T: Record, F: Faults> fmt::Debug for FoldersWriter<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FoldersWriter")
            .field("root", &self.root)
            .field("folders", &self.writers.keys())
            .finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> Sink for FoldersWriter<T, F> {
    type In = T;

    fn check(
        &mut self,
        pending: &[Pending],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let Names { folder, prefix, .. } = &self.root.names;
        if is_hidden(prefix) {
            return Err(format!(
                "the files of the sink in `{folder}` would begin with `{prefix}`, which hides them \
                 from their readers: choose another one with .prefix(...)"
            ));
        }
        if self.root.protocol.write_ahead_log().is_some() {
            return self.root.check(pending, restored, files);
        }
        let states = pending.iter().map(|pending| Divided::decode(&pending.bytes));
        let states: Vec<Divided> = states.collect::<Result<_, _>>()?;
        let roots: Vec<SinkState> = states.iter().map(|state| state.root.clone()).collect();
        let all = states.iter().flat_map(|state| state.folders.values()).chain(&roots);
        Ok(self.root.check_folder(&roots, restored, true, files)?
            && self.root.check_staged(&Vec::from_iter(all), restored, files)?)
    }

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        if self.root.protocol.write_ahead_log().is_some() {
            return self.root.open(pending, cx);
        }
        let mut roots = Vec::new();
        let mut folders: BTreeMap<String, Vec<(u32, SinkState)>> = BTreeMap::new();
        for pending in pending {
            let mut state = Divided::decode(&pending.bytes)?;
            let all = state.folders.values_mut().chain([&mut state.root]);
            all.for_each(|state| self.root.start_check.forget_published(state));
            self.root.clear_after(state.folders.values().chain([&state.root]), cx);
            roots.push((pending.index, state.root));
            for (folder, state) in state.folders {
                folders.entry(folder).or_default().push((pending.index, state));
            }
        }
        self.root.resume(roots, cx);
        for (folder, states) in folders {
            let mut chosen = self.begin(&folder);
            chosen.writer.resume(states, cx);
            self.root.superseded.adopt(&mut chosen.writer.superseded);
            self.writers.insert(folder, chosen);
        }
        Ok(())
    }

    fn is_open(&self) -> bool {
        self.root.is_open()
    }

    fn has_room(&self) -> bool {
        self.awaited.is_none() && self.root.has_room()
    }

    fn write(
        &mut self,
        meta: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.write_with_files(meta, view, cx, &mut NoFiles)
    }

    #[inline]
    fn write_ref(&mut self, view: &T::View<'_>, cx: &mut SinkContext<'_>) -> bool {
        self.root.protocol.write_ahead_log().is_some() && self.root.write_ref(view, cx)
    }

    fn write_with_files(
        &mut self,
        meta: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
        files: &mut dyn Files,
    ) -> Result<(), String> {
        if let Protocol::WriteAhead(batched) = &mut self.root.protocol {
            batched.write(view, cx, files);
            return Ok(());
        }
        self.folder.clear();
        (self.choose)(&view, &mut self.folder);
        let (chosen, is_new) = match self.writers.get_mut(&self.folder) {
            Some(chosen) => (chosen, false),
            None => {
                if let Some(reason) = self.admission.refusal(&self.folder, cx.now, files) {
                    cx.io.refuse(reason);
                    return Ok(());
                }
                if let Some(warning) = self.admission.note(&self.folder) {
                    cx.io.warn(warning);
                }
                let folder = self.folder.clone();
                let chosen = self.begin(&folder);
                (self.writers.entry(folder).or_insert(chosen), true)
            }
        };
        chosen.note_record(self.barriers);
        let writer = &mut chosen.writer;
        let (before, was_open) = (writer.buffered, writer.open.is_some());
        writer.write(meta, view, cx)?;
        self.buffered = self.buffered + writer.buffered - before;
        let has_begun = !was_open && writer.open.is_some();
        if has_begun
            && self.writers.len() > self.open_max
            && self.open_files() > self.open_max
            && let Some(chosen) = self.writers.get_mut(&self.folder)
        {
            chosen.writer.close_early(cx);
        }
        if is_new && self.begun.is_multiple_of(FOLDERS_MAX as u64) {
            self.wait_for_disk(cx);
        } else if self.buffered >= BUFFERED_BYTES_MAX {
            self.flush(cx);
        }
        Ok(())
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        if self.root.protocol.write_ahead_log().is_some() {
            return self.root.prepare(epoch, last, cx);
        }
        self.root.keep_folder(last);
        let mut state =
            Divided { root: self.root.settle(epoch, last, cx)?, folders: BTreeMap::new() };
        let kept = if last { 0 } else { self.open_max.min(FOLDERS_MAX) };
        let mut ranked: Vec<_> = self.writers.iter_mut().collect();
        ranked.sort_by_key(|(_, chosen)| Reverse(chosen.rank()));
        // Files are closed before others are begun in their place.
        for (place, (folder, chosen)) in ranked.into_iter().enumerate().rev() {
            let writer = &mut chosen.writer;
            writer.name_early(epoch);
            let files = writer.settle(epoch, place >= kept, cx)?;
            if let Some(file) = files.closed.last().filter(|file| file.epoch == epoch) {
                complete(&file.staged, file.len, cx.io);
            }
            // Many folders get no more records, and their room is needed for others.
            writer.buffer = Vec::new();
            if files.open.is_some() || !files.closed.is_empty() {
                state.folders.insert(folder.clone(), files);
            }
        }
        self.buffered = 0;
        self.barriers += 1;
        state.encode()
    }

    fn objects(&self) -> Vec<ObjectRef> {
        self.root.objects()
    }

    fn waiting(&self) -> Waiting {
        self.root.waiting()
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        self.awaited = self.awaited.filter(|awaited| *awaited != token);
        self.root.answered(token, result, cx)
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        for chosen in self.writers.values_mut() {
            chosen.writer.publish_until(epoch, cx);
            self.root.superseded.adopt(&mut chosen.writer.superseded);
        }
        self.writers.retain(|_, chosen| !chosen.writer.is_done());
        self.root.commit(epoch, cx)
    }
}

impl<T: Record, F: Faults> FoldersWriter<T, F> {
    /// A writer for a folder.
    fn begin(&mut self, folder: &str) -> Chosen<T, F> {
        self.begun += 1;
        Chosen { writer: self.root.below(folder, self.begun), barriers: 0, records: 0 }
    }

    /// How many folders have an open file.
    fn open_files(&self) -> usize {
        self.writers.values().filter(|chosen| chosen.writer.open.is_some()).count()
    }

    /// Requests writes of all that the writers have collected.
    fn flush(&mut self, cx: &mut SinkContext<'_>) {
        let mut open = self.open_files();
        for Chosen { writer, .. } in self.writers.values_mut() {
            let was_open = writer.open.is_some();
            writer.flush(cx);
            writer.buffer = Vec::new();
            if was_open || writer.open.is_none() {
                continue;
            }
            if open < self.open_max {
                open += 1;
            } else {
                writer.close_early(cx);
            }
        }
        self.buffered = 0;
    }

    /// Takes no more records until all that the writers have collected is written. Short records
    /// could otherwise begin millions of files in one epoch, each with a writer in memory, before
    /// their bytes are enough to hold up the task.
    fn wait_for_disk(&mut self, cx: &mut SinkContext<'_>) {
        let before = cx.io.mark();
        self.flush(cx);
        if cx.io.mark() != before {
            self.awaited = Some(cx.io.mark());
        }
    }
}

impl<T: Record, F: Faults> FilesWriter<T, F> {
    /// A writer with the same settings, for a folder below this one. It is the one with this number
    /// since the start.
    fn below(&self, folder: &str, number: u64) -> Self {
        let Self { roll_bytes, roll_after, index, attempt, generation, barrier, .. } = *self;
        let prefix = format!("{folder}/{}", self.names.prefix);
        let names = Names { prefix, ..self.names.clone() };
        let new = Self::new(names, self.format.clone(), index, attempt);
        // The staged files of all writers are in one folder.
        let (root, staged) = (Some(self.names.clone()), number << 32);
        Self { root, roll_bytes, roll_after, generation, staged, barrier, ..new }
    }

    /// Closes the open file before the next barrier.
    fn close_early(&mut self, cx: &mut SinkContext<'_>) {
        let Some(Open { staged, len, crc, .. }) = self.open.take() else { return };
        if std::mem::take(&mut self.unsynced) {
            cx.io.submit(IoRequest::Sync { path: staged.clone() });
        }
        complete(&staged, len, cx.io);
        // The next barrier sets the epoch and the name.
        let (epoch, visible) = (Epoch(0), String::new());
        self.adopted.push(Closed { epoch, staged, visible, len, crc });
    }

    /// Names the files that were closed early. An epoch can have several of them, as in a job that
    /// runs at most once, so their names are made in the same way.
    fn name_early(&mut self, epoch: Epoch) {
        let Self { names, index, generation, attempt, adopted, .. } = self;
        let unnamed = adopted.iter_mut().filter(|file| file.visible.is_empty());
        for (number, file) in (1..).zip(unnamed) {
            let early = DirectFile { generation: *generation, attempt: *attempt, number };
            file.visible = names.direct(*index, epoch, early);
        }
    }

    /// True if all its output is visible.
    fn is_done(&self) -> bool {
        let has_files = self.open.is_some() || !self.adopted.is_empty() || !self.closed.is_empty();
        !has_files && self.buffered == 0
    }
}
