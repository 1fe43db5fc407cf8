//! A file sink whose records choose their folders: each folder has a writer of its own.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::sync::Arc;

use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::{Files, Record};
use gear_core::effect::IoRequest;
use gear_core::flow::chain::push::Meta;
use gear_core::id::Epoch;
use gear_core::message::Pending;

use super::{FilesSink, FilesWriter, complete};
use crate::faults::{Fault, Faults, NoFaults};
use crate::files::sink::account::{Account, Closed, Divided, Names, Open};
use crate::files::sink::at_most_once::DirectFile;
use crate::files::sink::own_folders::OutputFolder;
use crate::files::source::hidden::is_hidden;
use crate::files::{FOLDERS_MAX, WRITE_BYTES};
use crate::fs::capabilities;

/// Bytes that the writers of a task collect together before all of them request their writes.
const BUFFERED_BYTES_MAX: usize = 32 * WRITE_BYTES;
/// The longest name of a folder that file systems accept, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The longest path that records can choose, in bytes. File systems accept 4,096 for a whole path.
const PATH_BYTES_MAX: usize = 2_048;

/// Appends the folder that a record chooses.
type Choose<T> = dyn for<'a> Fn(&<T as Record>::View<'a>, &mut String) + Send + Sync;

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
    /// In each folder, files are closed and become visible as without this call. A record that
    /// chooses a folder outside the sink's own, or one that readers skip, is quarantined.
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
        let output = OutputFolder::new(&self.names, true);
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
        Some("files")
    }

    fn sink(&self, task: &SinkTask) -> FoldersWriter<T, F> {
        FoldersWriter {
            root: self.files.sink(task),
            choose: Arc::clone(&self.choose),
            writers: BTreeMap::new(),
            open_max: capabilities(&self.files.names.folder).continued_files_max,
            folder: String::new(),
            buffered: 0,
            begun: 0,
        }
    }

    fn transactional(&self) -> bool {
        true
    }

    fn place(&self) -> Option<String> {
        self.files.place()
    }

    /// As for a sink with one folder.
    fn inherit(&self, account: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        let mut account = Divided::decode(account)?;
        let is_same = account.root.names.shares_files_with(&self.files.names);
        if !is_same && !F::has(Fault::InheritOpenFiles) {
            return Ok(None);
        }
        if visible {
            account.root.closed.clear();
            account.folders.values_mut().for_each(|folder| folder.closed.clear());
        }
        account.encode().map(Some)
    }

    /// As for a sink with one folder.
    fn forget_visible(&self, account: &[u8]) -> Result<Vec<u8>, String> {
        let mut account = Divided::decode(account)?;
        account.root.closed.clear();
        account.folders.values_mut().for_each(|folder| folder.closed.clear());
        account.encode()
    }
}

/// Writes the files of one task, in the folders that the records choose.
pub struct FoldersWriter<T: Record, F: Faults = NoFaults> {
    /// The writer for the sink's own folder. It completes the files of a sink whose records did not
    /// choose yet.
    root: FilesWriter<T, F>,
    choose: Arc<Choose<T>>,
    /// One for each folder with output that is not visible yet.
    writers: BTreeMap<String, FilesWriter<T, F>>,
    /// How many of them may have an open file. A server may keep resources for each. The files of
    /// the others are closed as soon as they are written.
    open_max: usize,
    /// The folder of the present record.
    folder: String,
    /// Bytes that the writers have collected.
    buffered: usize,
    /// How many writers have begun since the start.
    begun: u64,
}

impl<T: Record, F: Faults> fmt::Debug for FoldersWriter<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FoldersWriter")
            .field("root", &self.root)
            .field("writers", &self.writers)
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
        let accounts = pending.iter().map(|pending| Ok(Divided::decode(&pending.bytes)?.root));
        let accounts: Vec<Account> = accounts.collect::<Result<_, String>>()?;
        self.root.check_folder(&accounts, restored, true, files)
    }

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        let mut roots = Vec::new();
        let mut folders: BTreeMap<String, Vec<(u32, Account)>> = BTreeMap::new();
        for pending in pending {
            let account = Divided::decode(&pending.bytes)?;
            self.root.clear_after(account.folders.values().chain([&account.root]), cx);
            roots.push((pending.index, account.root));
            for (folder, account) in account.folders {
                folders.entry(folder).or_default().push((pending.index, account));
            }
        }
        self.root.go_on(roots, cx);
        for (folder, accounts) in folders {
            let mut writer = self.begin(&folder);
            writer.go_on(accounts, cx);
            self.writers.insert(folder, writer);
        }
        Ok(())
    }

    fn write(
        &mut self,
        meta: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.folder.clear();
        (self.choose)(&view, &mut self.folder);
        let writer = match self.writers.get_mut(&self.folder) {
            Some(writer) => writer,
            None => {
                if let Some(reason) = self.refuses() {
                    cx.io.refuse(reason);
                    return Ok(());
                }
                let folder = self.folder.clone();
                let writer = self.begin(&folder);
                self.writers.entry(folder).or_insert(writer)
            }
        };
        let (before, was_open) = (writer.buffered, writer.open.is_some());
        writer.write(meta, view, cx)?;
        self.buffered = self.buffered + writer.buffered - before;
        let has_begun = !was_open && writer.open.is_some();
        if has_begun
            && self.open_files() > self.open_max
            && let Some(writer) = self.writers.get_mut(&self.folder)
        {
            writer.close_early(cx);
        }
        if self.buffered >= BUFFERED_BYTES_MAX {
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
        let mut account =
            Divided { root: self.root.settle(epoch, last, cx)?, folders: BTreeMap::new() };
        let mut open = self.open_files();
        let begins = |writer: &&FilesWriter<T, F>| writer.open.is_none() && writer.buffered > 0;
        let mut wanted = open + self.writers.values().filter(begins).count();
        for (folder, writer) in &mut self.writers {
            writer.name_early(epoch);
            let was_open = writer.open.is_some();
            // A file that got nothing in this epoch makes room for another one.
            let is_idle = !writer.unsynced && writer.buffered == 0;
            let stays = match was_open {
                true => open <= self.open_max && !(is_idle && wanted > self.open_max),
                false => open < self.open_max,
            };
            let files = writer.settle(epoch, last || !stays, cx)?;
            match (was_open, files.open.is_some()) {
                (true, false) => (open, wanted) = (open - 1, wanted - 1),
                (false, true) => open += 1,
                _ => {}
            }
            if let Some(file) = files.closed.last().filter(|file| file.epoch == epoch) {
                complete(&file.staged, file.len, cx.io);
            }
            // Many folders get no more records, and their room is needed for others.
            writer.buffer = Vec::new();
            if files.open.is_some() || !files.closed.is_empty() {
                account.folders.insert(folder.clone(), files);
            }
        }
        self.buffered = 0;
        account.encode()
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        self.root.commit(epoch, cx)?;
        for writer in self.writers.values_mut() {
            writer.commit(epoch, cx)?;
        }
        self.writers.retain(|_, writer| !writer.is_done());
        Ok(())
    }
}

impl<T: Record, F: Faults> FoldersWriter<T, F> {
    /// A writer for a folder.
    fn begin(&mut self, folder: &str) -> FilesWriter<T, F> {
        self.begun += 1;
        self.root.below(folder, self.begun)
    }

    /// How many folders have an open file.
    fn open_files(&self) -> usize {
        self.writers.values().filter(|writer| writer.open.is_some()).count()
    }

    /// Requests writes of all that the writers have collected.
    fn flush(&mut self, cx: &mut SinkContext<'_>) {
        let mut open = self.open_files();
        for writer in self.writers.values_mut() {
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

    /// Why the present record cannot begin a file in the folder that it has chosen.
    fn refuses(&self) -> Option<String> {
        let folder = self.folder.escape_debug();
        let allows_colons = capabilities(&self.root.names.folder).allows_colons;
        if !is_possible(&self.folder, allows_colons) {
            let colons = if allows_colons { "" } else { " or have colons" };
            return Some(format!(
                "a record cannot choose the folder `{folder}`: each name in the path needs 1 to \
                 {NAME_BYTES_MAX} bytes, and must not begin with `.` or `_`{colons}"
            ));
        }
        (self.writers.len() >= FOLDERS_MAX).then(|| {
            format!(
                "this task already writes to {FOLDERS_MAX} folders, and cannot begin a file in \
                 `{folder}`: let the records choose fewer folders, such as days instead of hours"
            )
        })
    }
}

/// True if a folder is below the sink's own, if its readers do not skip it, and if a file system
/// accepts its name.
fn is_possible(folder: &str, allows_colons: bool) -> bool {
    let is_name = |name: &str| {
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && !name.starts_with('.')
            && !is_hidden(name)
            && !name.contains(|c: char| c.is_control() || (!allows_colons && c == ':'))
    };
    folder.len() <= PATH_BYTES_MAX && folder.split('/').all(is_name)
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
        !has_files && self.superseded.is_empty() && self.buffered == 0
    }
}
