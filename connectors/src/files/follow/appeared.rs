//! How a reader begins files, also those that appear while it follows a folder, and ends those that
//! have been quiet for long.

use gear_core::api::source::{Advance, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::Time;

use super::discovery::{DiscoveredFiles, GONE_FOR, New, WasRead};
use super::fingerprint::Fingerprint;
use super::identity::is_among;
use super::rotation::Log;
use super::tail::{Scope, TAIL_BYTES, Tail, TailState};
use super::{Following, bytes_at, is_at};
use crate::faults::{Fault, Faults};
use crate::files::FOLLOWED_FILES_KEPT;
use crate::files::source::partition::{ONCE, Part};
use crate::files::source::reader::FilesReader;
use crate::files::source::split::Split;
use crate::files::text::lines::Line;
use crate::files::text::warnings::doubt;
use crate::hdfs::is_hdfs;

impl Tail {
    /// Goes on where an earlier partition has ended, or at the beginning if the file was truncated
    /// since. False if the file cannot be read now.
    fn resume(&mut self, file: &FileInfo, read: WasRead, files: &mut dyn Files) -> bool {
        if !is_at(file, files).unwrap_or(false) {
            return false;
        }
        let len = if read.is_coded { 0 } else { read.offset.min(TAIL_BYTES as u64) };
        let Ok(tail) = bytes_at(&file.path, read.offset - len, len as usize, files) else {
            return false;
        };
        if crc32c::crc32c(&tail) == read.tail {
            let raw = if read.is_coded { 0 } else { read.offset };
            let Ok(fingerprint) = Fingerprint::read(&file.path, raw, files) else { return false };
            self.fingerprint = fingerprint;
            (self.cursor.identity, self.cursor.offset, self.last_bytes) =
                (Some(file.identity), read.offset, tail);
            self.cursor.is_coded = read.is_coded;
        }
        true
    }

    /// Begins with this file of a log, whatever name it gets before it is read.
    pub(super) fn begin_with(&mut self, log: &Log, first: usize) {
        self.cursor.identity = log.files.get(first).map(|log| log.file.identity);
        self.set_before(log.before(first));
    }

    /// How far the file was read, if it is still there; `None` if this is not known for sure.
    fn was_read(&self) -> Option<(u64, WasRead)> {
        let is_it = matches!(self.state, TailState::Reading)
            && self.cursor.at == self.cursor.path
            && !self.cursor.done;
        // The bytes before the offset are not all known if the file has a byte-order mark.
        let is_whole = self.cursor.is_coded
            || self.last_bytes.len() as u64 == self.cursor.offset.min(TAIL_BYTES as u64);
        let tail = crc32c::crc32c(&self.last_bytes);
        let (len, offset, is_coded) = (self.end_len, self.cursor.offset, self.cursor.is_coded);
        let identity = self.cursor.identity.filter(|_| is_it && is_whole)?;
        Some((identity, WasRead { len, offset, is_coded, tail }))
    }
}

impl<F: Faults> Following<'_, F> {
    /// Begins the first file of a log of which only the name is known: the log was missing when the
    /// job started, or this machine has other files than the one that has listed them. An earlier
    /// version of Gear may also have saved the position before it had seen the log.
    pub(super) fn begin_log(
        &mut self,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let (log, asked) = self.ask(here, cx)?;
        self.settle(asked, true)?;
        let tail = &mut *self.tail;
        let first = match &tail.before {
            Some(_) => tail.place(log.rotated()),
            None => log.first(self.patterns, here),
        };
        if here.is_none() && first == log.rotated().len() {
            // The log is read from its next file on, also if that is soon rotated.
            tail.forget(log.before(first));
            return Ok(());
        }
        self.begin_file(&log, first, cx)
    }

    /// True if an earlier version of Gear has begun the file of a new partition under another name.
    pub(super) fn was_begun_before(&mut self, file: &FileInfo) -> bool {
        let Scope::BesideLog { in_doubt: in_doubt @ true, .. } = &mut self.tail.scope else {
            return false;
        };
        *in_doubt = false;
        let was_begun = is_among(self.earlier, file);
        if !was_begun {
            self.notices.push(doubt(&self.tail.cursor.path));
        }
        was_begun
    }
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Looks for files that have appeared, and returns what the engine has to know.
    pub(crate) fn appeared(&mut self, cx: &mut SourceContext<'_>) -> Option<Advance> {
        if let Some(number) = self.discovery
            && self.pending.is_empty()
            && let Part::Discovery(discovery) = &mut self.parts[number]
            && let Some(found) =
                discovery.lister.list(&self.patterns.texts, cx.now, cx.files, &mut self.notices)
        {
            let mut known = std::mem::take(&mut discovery.known);
            self.add_found(found, &mut known, cx);
            if let Part::Discovery(discovery) = &mut self.parts[number] {
                discovery.known = known;
            }
        }
        let (advance, taken) = self.pending.pop_front()?;
        self.taken = taken;
        Some(advance)
    }

    /// Begins and ends partitions, as a new list of the patterns demands.
    fn add_found(
        &mut self,
        found: Vec<FileInfo>,
        known: &mut DiscoveredFiles,
        cx: &mut SourceContext<'_>,
    ) {
        if F::has(Fault::TakeRenamedForNew) {
            known.forget_identities();
        }
        // If all files are gone at once, their folder is away and will return.
        if found.is_empty() {
            return;
        }
        if !F::has(Fault::CompareFileSystems) {
            known.recognise(&found);
        }
        for new in known.add(&self.patterns, found, cx.now, &mut self.folders, cx.files) {
            self.begin_part(&new, known, cx);
        }
        self.end_parts(known, cx.now);
    }

    /// Begins a partition for a file that has appeared, or that has grown after its partition had
    /// ended.
    fn begin_part(&mut self, new: &New, known: &mut DiscoveredFiles, cx: &mut SourceContext<'_>) {
        let (name, file) = (new.name(), &new.file);
        let mut cursors = self.parts.iter().filter_map(Part::file);
        if new.in_doubt && cursors.any(|cursor| cursor.identity == Some(file.identity)) {
            return;
        }
        let part = if file.len == ONCE {
            Split::new(&name, &file.path, 0, ONCE).into()
        } else {
            let Some(tail) = self.new_tail(new, known, cx) else { return known.put_off(file) };
            tail.into()
        };
        if new.in_doubt {
            self.notices.push(doubt(&file.path));
        }
        let taken = self.free.pop();
        match taken.and_then(|number| self.parts.get_mut(number as usize)) {
            Some(free) => *free = part,
            None => self.parts.push(part),
        }
        self.pending.push_back((Advance::NewPartition(name), taken));
    }

    /// The tail for a new file. `None` if the file has to wait for the next list.
    fn new_tail(
        &mut self,
        new: &New,
        known: &mut DiscoveredFiles,
        cx: &mut SourceContext<'_>,
    ) -> Option<Tail> {
        let New { ref file, read, is_alone, .. } = *new;
        let mut tail = if is_alone {
            Tail::alone(&file.path, file.identity)
        } else {
            Tail::new(&new.name(), &file.path)
        };
        tail.last_data_at = cx.now;
        if !is_hdfs(&file.path) && !is_alone {
            let log = self.folders.log(&file.path, Some(file), cx.now, cx.files);
            // If its folder has not been listed yet, the file is looked at again with the next list
            // of the patterns.
            let Ok(mut log) = log else { return None };
            log.keep_own(&self.patterns, None, false, Some(file));
            // Rotated files that have or had a partition were read there.
            let rotated = log.rotated();
            let last = rotated.iter().rposition(|log| known.is_old(&log.file));
            if let Some(last) = last {
                tail.set_before(log.before(last + 1));
            }
            // The log had a partition, and has got more lines before it was rotated. A file with a
            // number before its extension gets one again.
            if let Some(last) = last.filter(|_| read.is_none() && !log.is_numbered)
                && let Some(read) = known.was_read(&rotated[last].file)
                && read.len != rotated[last].file.len
                && tail.resume(&rotated[last].file, read, cx.files)
            {
                tail.set_before(log.before(last));
                known.resume(rotated[last].file.identity);
            } else if read.is_none()
                && self.folders.has(&file.path, file.identity)
                && !F::has(Fault::BeginAtEnd)
            {
                let first = || log.first(&self.patterns, Some(file));
                tail.begin_with(&log, last.map_or_else(first, |last| last + 1));
            }
        }
        if let Some(read) = read {
            if !tail.resume(file, read, cx.files) {
                return None;
            }
            tail.before.get_or_insert_default();
            known.resume(file.identity);
        }
        Some(tail)
    }

    /// Ends the partitions of files that will most likely have no further line, so that a folder
    /// costs no more with each file that it has ever had. If such a file grows after all, it gets a
    /// partition again.
    fn end_parts(&mut self, known: &mut DiscoveredFiles, now: Time) {
        let read = self.parts.iter().filter_map(Part::tail).filter(|it| !it.cursor.done).count();
        let mut excess = read.saturating_sub(FOLLOWED_FILES_KEPT);
        for (number, part) in self.parts.iter_mut().enumerate() {
            // The lines of the current partition may not have been given yet.
            let Some(tail) = part.tail().filter(|_| number != self.part) else { continue };
            let (path, done) = (&tail.cursor.path, tail.cursor.done);
            let is_quiet = !done && now.since(tail.last_data_at) >= GONE_FOR;
            let read = tail.was_read().filter(|_| is_quiet && excess > 0);
            let is_gone = tail.state.is_gone() && !known.is_listed(path);
            if !done && read.is_none() && !(is_quiet && is_gone) {
                continue;
            }
            if !done {
                excess = excess.saturating_sub(1);
                self.pending.push_back((Advance::PartitionEnd(number as u32), None));
            }
            known.end(path, read);
            *part = Part::Free;
            self.free.push(number as u32);
        }
    }
}
