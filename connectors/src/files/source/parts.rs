//! The partitions of one task, which begin and end as files appear and become quiet.

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::ops::Deref;

use gear_core::api::FileInfo;
use gear_core::api::source::{ARRIVALS, Advance, SourceContext};
use gear_core::time::Time;

use super::part::Part;
use super::split::Split;
use crate::common::faults::{Fault, Faults};
use crate::files::FOLLOWED_FILES_KEPT;
use crate::files::arrivals::{Arrivals, is_object};
use crate::files::follow::discovery::{DiscoveredFiles, GONE_FOR, New};
use crate::files::follow::following::Following;
use crate::files::follow::lister::Lister;
use crate::files::follow::listing::ListingCache;
use crate::files::follow::patterns::Patterns;
use crate::files::follow::tail::{Scope, Tail};
use crate::files::text::error::ReadError;
use crate::files::text::options::TextOptions;
use crate::files::text::warnings::Warnings;
use crate::fs::ONCE;
use crate::fs::capabilities;

/// This many quiet logs are read at once if the watermark waits for that. More keep their turns.
const ASKED_AT_ONCE: usize = 64;

/// The partitions by their numbers, and what the followed ones among them share.
#[derive(Default)]
pub(crate) struct Parts {
    parts: Vec<Part>,
    /// The number of the partition whose lines are in the buffer.
    current: usize,
    patterns: Patterns,
    /// Those of them that are not in an object store.
    of_logs: Vec<String>,
    pub(super) arrivals: Arrivals,
    folders: ListingCache,
    /// The files in the positions of the first version of Gear, which had no partition for some old
    /// files.
    earlier: BTreeSet<u64>,
    /// The number of the partition that stands for later files, if this task has it.
    discovery: Option<usize>,
    /// What the engine has to know before the next record. A new partition may take the number of
    /// one that is forgotten.
    pending: VecDeque<(Advance, Option<u32>)>,
    /// The number that the last new partition has taken.
    taken: Option<u32>,
    /// The numbers of forgotten partitions.
    free: Vec<u32>,
}

impl Deref for Parts {
    type Target = [Part];

    #[inline]
    fn deref(&self) -> &[Part] {
        &self.parts
    }
}

impl Parts {
    pub(crate) fn new(patterns: &[String], arrivals: Arrivals) -> Self {
        let of_logs = patterns.iter().filter(|it| !is_object(it)).cloned().collect();
        Self { patterns: Patterns::new(patterns), of_logs, arrivals, ..Self::default() }
    }

    pub(crate) fn open(&mut self, parts: Vec<Part>, now: Time) {
        (self.parts, self.current) = (parts, 0);
        self.open_tails(now);
        self.inherit_objects();
        self.open_discovery();
    }

    /// The number of the current partition.
    #[inline]
    pub(crate) const fn number(&self) -> usize {
        self.current
    }

    pub(crate) const fn turn_to(&mut self, number: usize) {
        self.current = number;
    }

    #[inline]
    pub(crate) fn current(&self) -> &Part {
        &self.parts[self.current]
    }

    pub(crate) fn current_mut(&mut self) -> &mut Part {
        &mut self.parts[self.current]
    }

    pub(crate) const fn patterns(&self) -> &Patterns {
        &self.patterns
    }

    pub(crate) const fn taken_number(&self) -> Option<u32> {
        self.taken
    }

    /// The report of a malformed record at this offset of the current file.
    pub(crate) fn malformed(&self, at: u64, bytes: Vec<u8>, reason: String) -> Advance {
        let position = format!("{}:{at}", self.current().cursor().path);
        Advance::Malformed { partition: self.current as u32, position, bytes, reason }
    }

    /// When the folders are listed again at the earliest.
    pub(crate) fn next_list(&self) -> Time {
        self.folders.next_list()
    }

    /// False if files may not be known yet, or wait until their folder has been listed.
    pub(crate) fn are_all_known(&self) -> bool {
        let is_known = |part: &Part| match part {
            Part::Tail(tail) => tail.missed.is_none(),
            Part::Discovery(it) => it.lister.has_listed && it.known.is_complete(),
            Part::Split(_) | Part::Arrivals | Part::Free => true,
        };
        self.pending.is_empty() && self.arrivals.is_caught_up() && self.parts.iter().all(is_known)
    }

    /// See `Source::ask_for_ends`.
    pub(crate) fn ask_for_ends(&mut self, numbers: &[u32]) {
        let are_few = numbers.len() <= ASKED_AT_ONCE;
        for number in numbers {
            match self.parts.get_mut(*number as usize) {
                Some(Part::Tail(tail)) => {
                    tail.polling.is_asked = true;
                    if are_few && !capabilities(&tail.cursor.path).is_remote {
                        tail.polling.look_at = Time::ZERO;
                    }
                }
                Some(Part::Discovery(discovery)) => discovery.lister.ask(),
                Some(Part::Arrivals) => self.arrivals.ask_for_end(),
                Some(Part::Split(_) | Part::Free) | None => {}
            }
        }
    }

    /// See `Source::is_read_through`.
    pub(crate) fn is_read_through(&self, number: usize) -> Option<bool> {
        Some(match self.parts.get(number)? {
            part if part.is_done() => true,
            // Nothing says what the writer of a pipe has yet to write.
            part if part.is_once() => return None,
            Part::Split(_) | Part::Free => false,
            Part::Tail(tail) => !tail.polling.is_asked,
            Part::Discovery(it) => {
                it.lister.has_answered() && it.known.is_complete() && self.pending.is_empty()
            }
            Part::Arrivals => self.arrivals.is_read_through(),
        })
    }

    /// For `Source::lacks_file`. A path is a partition even while no file has it.
    pub(crate) fn lacks_file(&self) -> bool {
        self.parts.iter().all(|part| match part {
            Part::Tail(tail) => !tail.state.is_found(),
            Part::Discovery(_) | Part::Arrivals => true,
            Part::Split(_) | Part::Free => false,
        })
    }

    /// True if the current file is a followed one that the user has not named: it is in a folder,
    /// or it is a rotated one. If it cannot be read, the job continues with the others.
    pub(crate) fn may_skip(&self) -> bool {
        let cursor = self.current().tail().map(|tail| &tail.cursor);
        cursor.is_some_and(|it| it.at != it.path || !self.patterns.name(&it.path))
    }

    /// Prepares the followed files whose positions have been restored.
    fn open_tails(&mut self, now: Time) {
        for tail in self.parts.iter_mut().filter_map(Part::tail_mut) {
            tail.polling.note_data(now);
            // The source follows the log too, and another file soon has the name of a rotated one.
            if self.patterns.have_log_of(&tail.cursor.path) {
                tail.keep_to_one_file();
            }
        }
        let is_earlier = |tail: &&Tail| {
            tail.history.before().is_none()
                && !tail.cursor.done
                && capabilities(&tail.cursor.path).keeps_identity
        };
        let earlier = self.parts.iter().filter_map(Part::tail).filter(is_earlier);
        self.earlier = earlier.filter_map(|tail| tail.cursor.identity).collect();
        for tail in self.parts.iter_mut().filter_map(Part::tail_mut) {
            if let Scope::BesideLog { in_doubt, .. } = &mut tail.scope {
                *in_doubt = !self.earlier.is_empty() && tail.cursor.offset == 0;
            }
        }
    }

    /// Prepares the search for later files, if this task has the partition that stands for them.
    fn open_discovery(&mut self) {
        self.discovery = self.parts.iter().position(|part| matches!(part, Part::Discovery(_)));
        let Some(number) = self.discovery else { return };
        // This partition never has lines, so it must not hold back the watermark.
        self.pending.push_back((Advance::PartitionEnd(number as u32), None));
        // Earlier versions of Gear read some files that the list does not have.
        let others = self
            .parts
            .iter()
            .filter(|part| !part.tail().is_some_and(Tail::is_alone) && !part.is_of_arrivals());
        let paths: Vec<String> = others.filter_map(Part::file).map(|it| it.path.clone()).collect();
        if let Part::Discovery(discovery) = &mut self.parts[number] {
            discovery.known.add_paths(paths.iter().map(String::as_str));
        }
    }

    pub(crate) fn lister(&self) -> Option<&Lister> {
        match &self.parts[self.discovery?] {
            Part::Discovery(discovery) => Some(&discovery.lister),
            _ => None,
        }
    }

    /// What follows the log of the current partition; `None` unless that is a tail.
    pub(super) fn following<'a, F>(
        &'a mut self,
        warnings: &'a mut Warnings,
        options: &TextOptions,
    ) -> Option<Following<'a, F>> {
        Some(Following {
            encoding: options.encoding,
            rereads_replaced: options.rereads_replaced,
            number: self.current,
            tail: self.parts[self.current].tail_mut()?,
            patterns: &self.patterns,
            folders: &mut self.folders,
            earlier: &self.earlier,
            pending: &mut self.pending,
            warnings,
            faults: PhantomData,
        })
    }

    /// Looks for files that have appeared, and returns what the engine has to know.
    pub(crate) fn appeared<F: Faults>(
        &mut self,
        warnings: &mut Warnings,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Advance>, ReadError> {
        if self.pending.is_empty() {
            self.begin_objects(cx)?;
        }
        if let Some(number) = self.discovery
            && self.pending.is_empty()
            && let Part::Discovery(discovery) = &mut self.parts[number]
            && let Some(found) = discovery.lister.list(&self.of_logs, cx.now, cx.files, warnings)
        {
            let mut known = std::mem::take(&mut discovery.known);
            self.add_found::<F>(found, &mut known, warnings, cx);
            if let Part::Discovery(discovery) = &mut self.parts[number] {
                discovery.known = known;
            }
        }
        let Some((advance, taken)) = self.pending.pop_front() else { return Ok(None) };
        self.taken = taken;
        Ok(Some(advance))
    }

    /// In the release 137cd92b, the search for logs has found the objects too.
    fn inherit_objects(&mut self) {
        if !self.arrivals.has_patterns() || self.parts.iter().any(|it| matches!(it, Part::Arrivals))
        {
            return;
        }
        let search = self.parts.iter_mut().find(|it| matches!(it, Part::Discovery(_)));
        let Some(Part::Discovery(search)) = search else { return };
        self.arrivals
            .inherit(search.known.paths.numbers().chain(search.known.read.keys()).copied());
        if self.of_logs.is_empty() {
            search.known = DiscoveredFiles::default();
        }
        self.add(ARRIVALS.to_owned(), Part::Arrivals);
    }

    fn begin_objects(&mut self, cx: &mut SourceContext<'_>) -> Result<(), ReadError> {
        let new = self.arrivals.poll(cx).map_err(ReadError::Final)?;
        if new.is_empty() && !self.arrivals.waits_for_state() {
            return Ok(());
        }
        // They are read in the order of their numbers, which should be that of their names.
        self.free.sort_unstable_by_key(|number| std::cmp::Reverse(*number));
        for partition in new {
            let part = Part::saved(&partition)?;
            let is_first = self.current().file().is_none();
            let number = self.add(partition.name, part);
            self.current = if is_first { number } else { self.current };
        }
        self.pending.push_back((Advance::Wait(cx.now), None));
        Ok(())
    }

    /// Forgets the current object, which has been read or cannot be.
    pub(super) fn end_object(
        &mut self,
        error: Option<ReadError>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        let part = std::mem::replace(self.current_mut(), Part::Free);
        self.free.push(self.current as u32);
        if let Some(error) = error {
            let mut partition = part.partition(&[]);
            // Without a position, a corrected object can take its place.
            partition.position.take_if(|_| part.cursor().offset == 0);
            let reason = if self.arrivals.keeps_order { error.text() } else { error.reason() };
            self.arrivals.fail(partition, &reason, cx)?;
        } else {
            self.arrivals.end(&part.cursor().path);
        }
        Ok(Advance::PartitionEnd(self.current as u32))
    }

    /// Begins and ends partitions, as a new list of the patterns demands.
    fn add_found<F: Faults>(
        &mut self,
        found: Vec<FileInfo>,
        known: &mut DiscoveredFiles,
        warnings: &mut Warnings,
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
            known.recognise(&found, cx.files);
        }
        for new in known.add(&self.patterns, found, cx.now, &mut self.folders, cx.files) {
            if self.begin_part::<F>(&new, known, cx) && new.in_doubt {
                warnings.doubt(&new.file.path);
            }
        }
        self.end_parts(known, cx.now);
    }

    /// Begins a partition for a file that has appeared, or that has grown after its partition had
    /// ended. False if it does not get one now.
    fn begin_part<F: Faults>(
        &mut self,
        new: &New,
        known: &mut DiscoveredFiles,
        cx: &mut SourceContext<'_>,
    ) -> bool {
        let (name, file) = (new.name(), &new.file);
        let mut cursors = self.parts.iter().filter_map(Part::file);
        if new.in_doubt && cursors.any(|cursor| cursor.identity == Some(file.identity)) {
            return false;
        }
        let part = if file.len == ONCE {
            Split::new(&name, &file.path, 0, ONCE).into()
        } else {
            let Some(tail) = known.new_tail::<F>(new, &self.patterns, &mut self.folders, cx) else {
                known.put_off(file);
                return false;
            };
            tail.into()
        };
        self.add(name, part);
        true
    }

    /// Returns the number of the new partition.
    fn add(&mut self, name: String, part: Part) -> usize {
        let taken = self.free.pop();
        match taken.and_then(|number| self.parts.get_mut(number as usize)) {
            Some(free) => *free = part,
            None => self.parts.push(part),
        }
        self.pending.push_back((Advance::NewPartition(name), taken));
        taken.map_or(self.parts.len() - 1, |number| number as usize)
    }

    /// Ends the partitions of files that will most likely have no further line, so that a folder
    /// costs no more with each file that it has ever had. If such a file grows after all, it gets a
    /// partition again.
    fn end_parts(&mut self, known: &mut DiscoveredFiles, now: Time) {
        let read = self.parts.iter().filter_map(Part::tail).filter(|it| !it.cursor.done).count();
        let mut excess = read.saturating_sub(FOLLOWED_FILES_KEPT);
        for (number, part) in self.parts.iter_mut().enumerate() {
            // The lines of the current partition may not have been given yet.
            let Some(tail) = part.tail().filter(|_| number != self.current) else { continue };
            let (path, done) = (&tail.cursor.path, tail.cursor.done);
            let is_quiet = !done && tail.polling.quiet_for(now) >= GONE_FOR;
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
