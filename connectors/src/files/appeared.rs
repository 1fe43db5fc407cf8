//! How a reader begins files, also those that appear while it follows a folder, and ends those that
//! have been quiet for long.

use gear_core::api::source::{Advance, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::Time;

use super::FOLLOWED_FILES_KEPT;
use super::discovery::{GONE_FOR, Known, New, WasRead};
use super::fingerprint::Fingerprint;
use super::follow::{bytes_at, is_at};
use super::identity::is_among;
use super::lines::Line;
use super::partition::{ONCE, Part, TAIL_BYTES};
use super::reader::FilesReader;
use super::rotation::Log;
use crate::faults::{Fault, Faults};
use crate::hdfs::is_hdfs;

impl Part {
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
            (self.identity, self.offset, self.tail) = (Some(file.identity), read.offset, tail);
            self.is_coded = read.is_coded;
        }
        true
    }

    /// Begins with this file of a log, whatever name it gets before it is read.
    pub(super) fn begin_with(&mut self, log: &Log, first: usize) {
        self.identity = log.files.get(first).map(|log| log.file.identity);
        self.set_before(log.before(first));
    }

    /// How far the file was read, if it is still there; `None` if this is not known for sure.
    fn was_read(&self) -> Option<(u64, WasRead)> {
        let is_it = self.is_found && self.at == self.path && !self.is_gone && !self.done;
        // The bytes before the offset are not all known if the file has a byte-order mark.
        let is_whole =
            self.is_coded || self.tail.len() as u64 == self.offset.min(TAIL_BYTES as u64);
        let tail = crc32c::crc32c(&self.tail);
        let (len, offset, is_coded) = (self.end_len, self.offset, self.is_coded);
        let identity = self.identity.filter(|_| is_it && is_whole && self.next.is_none())?;
        Some((identity, WasRead { len, offset, is_coded, tail }))
    }
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Looks for files that have appeared, and returns what the engine has to know.
    pub(super) fn appeared(&mut self, cx: &mut SourceContext<'_>) -> Option<Advance> {
        if let Some(discovery) = &mut self.discovery
            && self.pending.is_empty()
            && let Some(found) =
                discovery.list(&self.patterns.texts, cx.now, cx.files, &mut self.notices)
        {
            let place = discovery.number;
            if let Some(mut known) = self.parts[place].known.take() {
                if F::has(Fault::TakeRenamedForNew) {
                    known.forget_identities();
                }
                // If all files are gone at once, their folder is away and will return.
                if !found.is_empty() {
                    if !F::has(Fault::CompareFileSystems) {
                        known.recognise(&found);
                    }
                    let folders = &mut self.folders;
                    let new = known.add(&self.patterns, found, cx.now, folders, cx.files);
                    for new in new {
                        self.begin_part(new, &mut known, cx);
                    }
                    self.end_parts(&mut known, place, cx.now);
                }
                self.parts[place].known = Some(known);
            }
        }
        let (advance, taken) = self.pending.pop_front()?;
        self.taken = taken;
        Some(advance)
    }

    /// Begins the first file of a log of which only the name is known: the log was missing when the
    /// job started, or this machine has other files than the one that has listed them. An earlier
    /// version of Gear may also have saved the position before it had seen the log.
    pub(super) fn begin_log(
        &mut self,
        number: usize,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let (log, asked) = self.ask(number, here, cx)?;
        self.settle(number, asked, true)?;
        let part = &mut self.parts[number];
        let first = match &part.before {
            Some(_) => part.place(log.rotated()),
            None => log.first(&self.patterns, here),
        };
        if here.is_none() && first == log.rotated().len() {
            // The log is read from its next file on, also if that is soon rotated.
            part.forget(log.before(first));
            return Ok(());
        }
        self.begin_file(number, &log, first, cx)
    }

    /// True if an earlier version of Gear has begun the file of a new partition under another name.
    pub(super) fn was_begun_before(&mut self, number: usize, file: &FileInfo) -> bool {
        let part = &mut self.parts[number];
        if !std::mem::take(&mut part.in_doubt) {
            return false;
        }
        let was_begun = is_among(&self.earlier, file);
        if !was_begun {
            let path = part.path.clone();
            self.tell_of_doubt(&path);
        }
        was_begun
    }

    /// Begins a partition for a file that has appeared, or that has grown after its partition had
    /// ended.
    fn begin_part(&mut self, new: New, known: &mut Known, cx: &mut SourceContext<'_>) {
        let name = new.name();
        let New { file, read, is_alone, in_doubt } = new;
        if in_doubt && self.parts.iter().any(|part| part.identity == Some(file.identity)) {
            return;
        }
        let mut part = if is_alone {
            Part::alone(&file.path, file.identity)
        } else {
            Part::new(&name, &file.path, 0, (file.len == ONCE).then_some(ONCE))
        };
        part.heard = cx.now;
        if !is_hdfs(&file.path) && !is_alone {
            let log = self.folders.log(&file.path, Some(&file), cx.now, cx.files);
            // If its folder has not been listed yet, the file is looked at again with the next list
            // of the patterns.
            let Ok(mut log) = log else { return known.put_off(&file) };
            log.keep_own(&self.patterns, None, false, Some(&file));
            // Rotated files that have or had a partition were read there.
            let rotated = log.rotated();
            let last = rotated.iter().rposition(|log| known.is_old(&log.file));
            if let Some(last) = last {
                part.set_before(log.before(last + 1));
            }
            // The log had a partition, and has got more lines before it was rotated. A file with a
            // number before its extension gets one again.
            if let Some(last) = last.filter(|_| read.is_none() && !log.is_numbered)
                && let Some(read) = known.was_read(&rotated[last].file)
                && read.len != rotated[last].file.len
                && part.resume(&rotated[last].file, read, cx.files)
            {
                part.set_before(log.before(last));
                known.resume(rotated[last].file.identity);
            } else if read.is_none()
                && self.folders.has(&file.path, file.identity)
                && !F::has(Fault::BeginAtEnd)
            {
                let first = || log.first(&self.patterns, Some(&file));
                part.begin_with(&log, last.map_or_else(first, |last| last + 1));
            }
        }
        if let Some(read) = read {
            if !part.resume(&file, read, cx.files) {
                return known.put_off(&file);
            }
            part.before.get_or_insert_default();
            known.resume(file.identity);
        }
        if in_doubt {
            self.tell_of_doubt(&file.path);
        }
        // What was counted may be in the file of the partition that had this number before.
        self.counted = (0, 0, 0);
        let taken = self.free.pop();
        match taken.and_then(|number| self.parts.get_mut(number as usize)) {
            Some(free) => *free = part,
            None => self.parts.push(part),
        }
        self.pending.push_back((Advance::NewPartition(name), taken));
    }

    /// Ends the partitions of files that will most likely have no further line, so that a folder
    /// costs no more with each file that it has ever had. If such a file grows after all, it gets a
    /// partition again.
    fn end_parts(&mut self, known: &mut Known, place: usize, now: Time) {
        let is_followed = |part: &Part| part.end.is_none() && !part.is_free();
        let read = self.parts.iter().filter(|part| is_followed(part) && !part.done).count();
        // One of them stands for the files that appear later.
        let mut excess = read.saturating_sub(FOLLOWED_FILES_KEPT + 1);
        for (number, part) in self.parts.iter_mut().enumerate() {
            // The lines of the current partition may not have been given yet.
            if !is_followed(part) || number == place || number == self.part {
                continue;
            }
            let is_quiet = !part.done && now.since(part.heard) >= GONE_FOR;
            let read = part.was_read().filter(|_| is_quiet && excess > 0);
            let is_gone = part.is_gone && !known.is_listed(&part.path);
            if !part.done && read.is_none() && !(is_quiet && is_gone) {
                continue;
            }
            if !part.done {
                excess = excess.saturating_sub(1);
                self.pending.push_back((Advance::PartitionEnd(number as u32), None));
            }
            known.end(&part.path, read);
            *part = Part::free();
            self.free.push(number as u32);
        }
    }
}
