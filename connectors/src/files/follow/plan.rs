//! Decides where a tail continues when its log has changed. Nothing here reads a file.
//!
//! One rule leads: a file continues a partition if it has the partition's identity, or else the
//! bytes that the partition has read. Names choose the candidates and order them. They decide alone
//! only where nothing is known of those bytes.
//!
//! If [`plan`] lacks a fact about a file, its only step is a [`Probe`]. The caller adds the answer
//! and plans again. So a plan costs only the requests that it needs.

use std::collections::BTreeSet;

use gear_core::api::FileInfo;
use gear_core::time::{Duration, Time};

use super::listing::{ListingCache, Log, LogFile};
use super::names::{LogName, Style};
use super::patterns::Patterns;
use super::tail::{Next, PendingListing, Scope, Tail};
use crate::common::faults::{Fault, Faults};
use crate::fs::identity::is_among;

/// How many files are compared to find the one that a partition was reading.
const COMPARED_MAX: usize = 8;
/// A program truncates a log at most this long after it has copied it.
const TRUNCATED_WITHIN: Duration = Duration::from_secs(5);

/// Why a tail needs a plan.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// Only the name of the log is known. Which file comes first?
    Begin,
    /// The file was missing or has changed. Where is it?
    Find,
    /// The file with the identity `known` has ended, and does not have the log's name. What comes
    /// next? `unfinished` is the length of a last line without an end.
    Leave { known: Option<u64>, unfinished: usize },
    /// Nothing has been read of the file. Are its first lines in a copy now?
    IsCopied,
}

/// A question to the file system, whose answer is yes or no.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// The open file still has the last bytes that were read.
    IsAsRead,
    /// This file has the first and the last bytes that were read.
    HasReadBytes(LogFile),
    /// This file has what was read, except for the last lines.
    HasLostEnd(LogFile),
    /// The log does not begin like its copy.
    IsTruncatedAfter {
        log: FileInfo,
        copy: LogFile,
    },
    /// The first file was written to after the second one.
    IsWrittenAfter(String, String),
    /// This file was last written to when the current one was.
    IsUntouched(String),
    Exists(String),
    /// This file is where it was listed.
    IsStillAt(FileInfo),
    /// The current file still has the log's name. If not, the plan waits for the next list.
    HasItsName,
}

/// What a reader does for a tail. A list of identities has the files before the one that is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Answer this, and plan again.
    Probe(Probe),
    /// Plan again after the next list of the folder.
    AwaitListing(PendingListing),
    /// The next plan has the same request, so the same list answers it.
    KeepRequest(PendingListing),
    /// Read on in the open file.
    Stay,
    /// Read on in this file, behind what was read.
    ContinueIn(LogFile),
    /// Read this file from its beginning.
    Begin(LogFile, Vec<u64>),
    /// Read the current file to its end once more, and then the next one.
    Drain(Next),
    /// Give up the current file, and wait for the one that follows these.
    Forget(Vec<u64>),
    /// Look for the current file again later.
    Lose,
    /// Note the end of the current file, and whether the whole log is gone.
    ReachEnd {
        is_gone: bool,
    },
    /// End the partition.
    End,
    /// It is decided whether an earlier version of Gear has begun the file.
    EndDoubt,
    Warn(Warning),
}

/// What the user has to know of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Warning {
    Truncated,
    Removed,
    MayComeTwice,
    /// The file has got another number, and will be read again under that name.
    Renumbered,
}

/// All that a plan knows.
pub(crate) struct Situation<'a> {
    pub(crate) tail: &'a Tail,
    /// The file that has the log's name.
    pub(crate) here: Option<&'a FileInfo>,
    pub(crate) log: &'a Log,
    /// When the tail began to ask for the files of its log.
    pub(crate) asked: PendingListing,
    pub(crate) folders: &'a ListingCache,
    pub(crate) patterns: &'a Patterns,
    /// The files in positions of the first version of Gear.
    pub(crate) earlier: &'a BTreeSet<u64>,
    pub(crate) now: Time,
    /// The answers so far.
    pub(crate) probes: &'a [(Probe, bool)],
}

/// Where the current file of a tail is. The number is that of the next file of the log.
enum Place {
    In(LogFile, usize),
    Gone(usize),
}

/// A result, or the step that has to come before it can be known.
type Known<T> = Result<T, Box<Step>>;

/// The steps that answer a request.
pub(crate) fn plan<F: Faults>(request: Request, situation: &Situation<'_>) -> Vec<Step> {
    let steps = match request {
        Request::Begin => situation.begin_log(),
        Request::Find => situation.find::<F>(),
        Request::Leave { known, unfinished } => situation.leave::<F>(known, unfinished),
        Request::IsCopied => situation.check_copied::<F>(),
    };
    steps.unwrap_or_else(|first| vec![*first])
}

impl Situation<'_> {
    fn probe(&self, probe: Probe) -> Known<bool> {
        let answer = self.probes.iter().find(|(asked, _)| *asked == probe);
        answer.map(|(_, answer)| *answer).ok_or_else(|| Box::new(Step::Probe(probe)))
    }

    fn has_read_bytes(&self, file: &LogFile) -> Known<bool> {
        self.probe(Probe::HasReadBytes(file.clone()))
    }

    fn is_truncated_after(&self, log: &FileInfo, copy: &LogFile) -> Known<bool> {
        self.probe(Probe::IsTruncatedAfter { log: log.clone(), copy: copy.clone() })
    }

    /// The current file, if it has the log's name.
    fn own_here(&self) -> Option<&FileInfo> {
        self.here.filter(|here| self.tail.cursor.identity == Some(here.identity))
    }

    fn before(&self, place: usize) -> Vec<u64> {
        self.log.before(place).collect()
    }

    /// Accepts an answer from the list of a folder if it `is_clear` and the list has the log's
    /// present file. Any other answer counts only if the list was begun after the request, because
    /// files may have been renamed since.
    fn settle(&self, is_clear: bool) -> Known<()> {
        let path = &self.tail.cursor.path;
        let is_present = self.asked.here.is_none_or(|here| self.folders.has(path, here));
        let counts = is_clear && is_present || self.folders.is_younger(path, self.asked.lists);
        if counts { Ok(()) } else { Err(Box::new(Step::AwaitListing(self.asked))) }
    }

    /// Begins a log that was missing when the job started, or that another machine has listed.
    fn begin_log(&self) -> Known<Vec<Step>> {
        self.settle(true)?;
        let first = match self.tail.history.before() {
            Some(_) => self.tail.history.place(self.log.rotated()),
            None => self.log.first(self.patterns, self.here),
        };
        if self.here.is_none() && first == self.log.rotated().len() {
            // The log is read from its next file on, also if that is soon rotated.
            return Ok(vec![Step::Forget(self.before(first))]);
        }
        Ok(self.begin_file(first)?.into_iter().collect())
    }

    /// Begins a file of the log, if it is there.
    fn begin_file(&self, place: usize) -> Known<Option<Step>> {
        let Some(file) = self.log.files.get(place) else { return Ok(None) };
        let is_there = self.probe(Probe::IsStillAt(file.file.clone()))?;
        Ok(is_there.then(|| Step::Begin(file.clone(), self.before(place))))
    }

    fn find<F: Faults>(&self) -> Known<Vec<Step>> {
        let (tail, place) = (self.tail, self.place::<F>()?);
        if tail.cursor.identity.is_none() {
            // Another machine has listed other files than this one has.
            return self.begin_log();
        }
        let in_doubt = matches!(tail.scope, Scope::BesideLog { in_doubt: true, .. });
        Ok(match place {
            Place::In(file, _) if !in_doubt => vec![Step::ContinueIn(file)],
            // An earlier version of Gear has begun the file under another name.
            Place::In(file, _) if is_among(self.earlier, &file.file) => {
                vec![Step::EndDoubt, Step::End]
            }
            Place::In(file, _) => {
                vec![Step::EndDoubt, Step::Warn(Warning::MayComeTwice), Step::ContinueIn(file)]
            }
            // Its folder may be away, as before a disk is mounted. Then the file continues.
            Place::Gone(next) if self.here.is_none() && next == self.log.files.len() => {
                vec![Step::Lose]
            }
            Place::Gone(next) => self.replace(next)?,
        })
    }

    /// Continues without the current file. `next` is the place of the file that followed it.
    fn replace(&self, next: usize) -> Known<Vec<Step>> {
        let tail = self.tail;
        // A file that was restored from a backup has another identity.
        if let Some(same) = self.here.cloned().map(LogFile::plain)
            && tail.read.is_telling()
            && !tail.is_alone()
            && self.has_read_bytes(&same)?
        {
            return Ok(vec![Step::ContinueIn(same)]);
        }
        let is_here = self.own_here().is_some();
        // The file has lost its end in a power cut, and may have been copied since.
        let copy = self.log.rotated().get(next).cloned();
        for file in copy.into_iter().chain(self.own_here().cloned().map(LogFile::plain)) {
            if tail.read.is_restored && self.probe(Probe::HasLostEnd(file.clone()))? {
                return Ok(vec![Step::ContinueIn(file)]);
            }
        }
        let warning = if is_here { Warning::Truncated } else { Warning::Removed };
        let mut steps = Vec::from_iter((tail.cursor.offset > 0).then_some(Step::Warn(warning)));
        if tail.is_alone() && !is_here {
            // Another file of this name has a partition of its own.
            steps.extend(self.here.map(|_| Step::End));
            steps.push(Step::Lose);
        } else if self.belongs_to_log()? {
            // The partition of that log reads the file that has this name now.
            steps.extend([Step::End, Step::Lose]);
        } else {
            steps.push(Step::Forget(self.before(next)));
            steps.extend(self.begin_file(next)?);
        }
        Ok(steps)
    }

    fn leave<F: Faults>(&self, known: Option<u64>, unfinished: usize) -> Known<Vec<Step>> {
        let (tail, place) = (self.tail, self.place::<F>()?);
        let is_gone = matches!(place, Place::Gone(_));
        let mut steps = vec![Step::ReachEnd { is_gone: is_gone && self.here.is_none() }];
        match place {
            // It may have more lines than could be read under the old name, or before its file
            // system was mounted again.
            Place::In(file, _)
                if file.file.path != tail.cursor.at || tail.cursor.identity != known =>
            {
                steps.push(Step::ContinueIn(file))
            }
            // Another partition reads the file that has this name now, or those that follow.
            _ if tail.is_alone() && is_gone && self.here.is_some() || self.belongs_to_log()? => {
                steps.push(Step::End)
            }
            Place::In(_, next) | Place::Gone(next) => {
                let Some(file) = self.next_file(next)? else { return Ok(steps) };
                steps.extend(self.is_renumbered().then_some(Step::Warn(Warning::Renumbered)));
                steps.push(if F::has(Fault::LeaveRestOfRotated) {
                    Step::Begin(file.clone(), self.before(next))
                } else {
                    let may_be_copy = is_gone && self.may_be_copied_to(&file.file, unfinished)?;
                    Step::Drain(Next::new(file.clone(), self.before(next), may_be_copy))
                });
            }
        }
        Ok(steps)
    }

    /// The file at this place in the log, if it is time to continue with it.
    fn next_file(&self, next: usize) -> Known<Option<&LogFile>> {
        let Some(file) = self.log.files.get(next).filter(|_| !self.tail.is_alone()) else {
            return Ok(None);
        };
        // As long as the last file is empty, its program may still write to the old one.
        let waits =
            next + 1 == self.log.files.len() && (file.file.len == 0 || self.may_be_truncated()?);
        Ok((!waits).then_some(file))
    }

    /// True if the tail has just read what may be a copy of a log that is still to be truncated.
    /// Until then the log has the same lines, and perhaps more. Another log can begin with the same
    /// lines, so the tail only waits, and skips nothing.
    fn may_be_truncated(&self) -> Known<bool> {
        let (tail, [.., copy, here]) = (self.tail, &self.log.files[..]) else { return Ok(false) };
        Ok(tail.polling.quiet_for(self.now) < TRUNCATED_WITHIN
            && here.file.path == tail.cursor.path
            && tail.read.is_telling()
            && tail.cursor.identity == Some(copy.file.identity)
            && !copy.is_compressed
            && self.has_read_bytes(here)?
            && !self.is_truncated_after(&here.file, copy)?)
    }

    /// True if a file with the name of the current one, which is gone, may be a copy of it that has
    /// grown. `rsync` replaces a log like this.
    fn may_be_copied_to(&self, file: &FileInfo, unfinished: usize) -> Known<bool> {
        let len = self.tail.cursor.offset + unfinished as u64;
        // A copy of the same length can be a report that is written again and again. But if nothing
        // was written, its file system has only given the file another inode.
        Ok(self.tail.cursor.at == file.path
            && self.tail.read.is_telling()
            && (file.len > len
                || file.len == len && self.probe(Probe::IsUntouched(file.path.clone()))?))
    }

    /// True if a file such as `app.0.log` has become `app.1.log`, which the source follows too.
    fn is_renumbered(&self) -> bool {
        let (path, at) = (&self.tail.cursor.path, &self.tail.cursor.at);
        let names = LogName::numbered(path).zip(LogName::numbered(at));
        path != at
            && names.is_some_and(|(was, is)| was.log == is.log)
            && self.patterns.stand_for(at)
    }

    /// True if the partition has the name of an old file, and the source follows its log too.
    fn belongs_to_log(&self) -> Known<bool> {
        let (path, at) = (&self.tail.cursor.path, &self.tail.cursor.at);
        let name = LogName::parse(path).filter(|name| self.patterns.stand_for(&name.log));
        let Some(LogName { log, age, style, .. }) = name else { return Ok(false) };
        let exists = |path: &str| self.probe(Probe::Exists(path.to_owned()));
        Ok(match style {
            // Until the program opens its next file, no file has the log's name. But a rotation has
            // given the partition's file an older name.
            Style::Suffix => {
                LogName::suffixed(at).is_some_and(|now| now.log == log && now.age.is_older(&age))
                    || exists(&log)?
            }
            // The user may have left the old files of the log out since the partition began.
            Style::Numbered(_) if !self.patterns.stand_for(path) => true,
            // The log may be away for a moment while it is rotated.
            Style::Numbered(_) => {
                self.folders.listed_log_of(path).is_some()
                    && (exists(&log)? || self.tail.is_beside_log() && exists(path)?)
            }
            Style::OnlyOld => false,
        })
    }

    fn check_copied<F: Faults>(&self) -> Known<Vec<Step>> {
        let place = self.place::<F>()?;
        let is_it = |here: &&FileInfo| match &place {
            Place::In(it, _) => it.file.identity == here.identity,
            _ => false,
        };
        let Some(here) = self.here.filter(is_it) else {
            return Ok(vec![Step::KeepRequest(self.asked)]);
        };
        // The copy may be younger than the list of its folder. A log that has not been rotated yet
        // does not wait for the next list if it has lines.
        self.settle(here.len > 0 && self.tail.history.before().is_none_or(<[u64]>::is_empty))?;
        Ok(vec![Step::Stay])
    }

    /// Where the current file is, by a list that is young enough.
    fn place<F: Faults>(&self) -> Known<Place> {
        let (log, mut place) = (self.log, self.locate::<F>()?);
        self.settle(matches!(place, Place::In(..)))?;
        match &mut place {
            // A log that was renamed after its folder had been listed only seems to be truncated.
            Place::Gone(_) if self.own_here().is_some() => _ = self.probe(Probe::HasItsName)?,
            // If a person has saved an old file, the numbers seem to count the other way. Those
            // behind a date can do so as well. A compressed file has a later time than its lines.
            Place::In(file, next) if log.is_numbered && !file.is_compressed => {
                let is_known =
                    self.tail.history.before().unwrap_or_default().iter().any(|it| log.has(*it));
                if let Some(later) =
                    log.rotated().get(*next).filter(|_| log.is_dated() || !is_known)
                    && self.probe(Probe::IsWrittenAfter(
                        file.file.path.clone(),
                        later.file.path.clone(),
                    ))?
                {
                    *next = log.rotated().len();
                }
            }
            _ => {}
        }
        Ok(place)
    }

    /// Looks for the current file by its identity, and then by the bytes that were read.
    fn locate<F: Faults>(&self) -> Known<Place> {
        let (tail, rotated) = (self.tail, self.log.rotated());
        let Some(identity) = tail.cursor.identity else { return Ok(Place::Gone(0)) };
        let in_log =
            |here: &FileInfo| Place::In(LogFile::plain(here.clone()), self.log.files.len());
        if let Some(here) = self.here.filter(|_| F::has(Fault::FollowName)) {
            return Ok(in_log(here));
        }
        if let Some(place) = rotated.iter().position(|old| old.file.identity == identity) {
            return Ok(Place::In(rotated[place].clone(), place + 1));
        }
        let place = tail.history.place(rotated);
        let mut intact = None;
        if let Some(here) = self.own_here() {
            // The log may also have been copied and truncated, and have grown again.
            intact = (!tail.is_beyond(here) && self.probe(Probe::IsAsRead)?).then_some(here);
            let is_known = tail.cursor.offset == 0 || !tail.read.last_bytes().is_empty();
            let is_copied = match rotated[place..].iter().find(|old| is_known && old.file.len > 0) {
                Some(copy) if copy.is_compressed => tail.cursor.offset == 0,
                Some(copy) => self.is_truncated_after(here, copy)?,
                None => false,
            };
            if intact.is_some() && !is_copied {
                return Ok(in_log(here));
            }
        } else if let Some(moved) = self.folders.find(&tail.cursor.path, identity) {
            return Ok(Place::In(LogFile::named(moved.clone()), place));
        }
        // A file that has the name of a rotated one need not be a copy.
        let otherwise = || intact.map_or(Place::Gone(place), in_log);
        Ok(self.locate_copy::<F>(place)?.unwrap_or_else(otherwise))
    }

    /// Looks for a copy of the current file, which may be compressed. `place` is where the file
    /// belongs among the rotated ones.
    fn locate_copy<F: Faults>(&self, place: usize) -> Known<Option<Place>> {
        let (tail, rotated) = (self.tail, self.log.rotated());
        let has_bytes = !tail.read.last_bytes().is_empty();
        if tail.is_alone() || LogName::numbered(&tail.cursor.path).is_some() {
            let found = self.folders.compressed(&tail.cursor.at, tail.is_beside_log() && has_bytes);
            for file in found.into_iter().take(COMPARED_MAX) {
                if self.has_read_bytes(file)? {
                    return Ok(Some(Place::In(file.clone(), place)));
                }
            }
        }
        let is_lost = tail.history.has_lost_all(rotated);
        let from = if tail.history.before().is_none() && self.own_here().is_some() {
            // An earlier version of Gear did not note which files were there. Then a truncated log
            // was most likely copied to its youngest rotated file.
            rotated.len().saturating_sub(1)
        } else if is_lost {
            // The file is one of the youngest, or it was removed with the others.
            rotated.len().saturating_sub(COMPARED_MAX)
        } else {
            place
        };
        for (place, old) in rotated.iter().enumerate().skip(from).take(COMPARED_MAX) {
            if tail.cursor.offset > 0 && old.is_unreadable() {
                // It cannot be compared. Most likely it is the file that was being read.
                return Ok(Some(Place::Gone(place + 1)));
            }
            let bug =
                if old.is_compressed { Fault::OverlookCompressed } else { Fault::OverlookCopies };
            let is_it = if has_bytes {
                !F::has(bug) && self.has_read_bytes(old)?
            } else {
                !is_lost
                    && place == from
                    && (old.is_compressed || old.file.len >= tail.cursor.offset)
            };
            if is_it {
                return Ok(Some(Place::In(old.clone(), place + 1)));
            }
        }
        Ok(None)
    }
}
