//! Lists the patterns of a source that follows files.

use std::collections::BTreeSet;
use std::time::Duration;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Time;

use crate::files::arrivals::is_object;
use crate::files::sink::own_folders::leave_out;
use crate::files::text::error::is_missing;
use crate::files::text::warnings::Warnings;
use crate::fs::capabilities;

/// How often the patterns are listed, if they stand for few files.
pub(super) const LIST_EVERY: Duration = Duration::from_secs(1);
/// Each time there are this many files more, the interval grows by the same time: listing them may
/// take a tenth of it.
const LISTED_PER_SECOND: usize = 10_000;
/// How often to ask for a list that is not complete.
const LIST_POLL: Duration = Duration::from_millis(50);
/// Fewer local files than this are listed again at once if the watermark waits for that.
const LISTED_AT_ONCE: usize = 100;
/// After a quiet time, this many lists may follow each other without a pause.
const LISTS_IN_A_ROW: u32 = 4;
/// The shortest time between two lists of a file system on a server, on average.
const REMOTE_PAUSE: Duration = Duration::from_millis(100);

/// How far a request of the engine for a new list has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ListRequest {
    #[default]
    Answered,
    /// No list has begun since the request.
    Waiting,
    Begun,
}

/// Lists the patterns of a source now and then.
#[derive(Debug, Default)]
pub(crate) struct Lister {
    /// When to list next.
    at: Time,
    /// When to list next if the engine asks for it.
    soonest: Time,
    /// When the shortest pauses of all lists so far would be over.
    paid_until: Time,
    request: ListRequest,
    /// A list has begun, and is not complete.
    is_listing: bool,
    /// True once [`Self::list`] has returned the files that were there at the start.
    pub(crate) has_listed: bool,
    /// False if a pattern of the last list has failed.
    pub(crate) is_complete: bool,
    /// Why the server has not answered since then.
    pub(crate) outage: Option<IoError>,
    /// The last trouble that the user was told of.
    trouble: String,
    /// What the patterns before `next` have given, and what is wrong with one of them.
    found: (Vec<FileInfo>, String),
    /// The pattern to list next.
    next: usize,
    /// The patterns that are folders, and have had files.
    folders: BTreeSet<usize>,
}

impl Lister {
    /// When [`Self::list`] has something to do.
    pub(crate) const fn next_due(&self) -> Time {
        self.at
    }

    /// The engine waits for a list that begins after this call.
    pub(crate) fn ask(&mut self) {
        self.request = ListRequest::Waiting;
        if !self.is_listing {
            self.at = self.at.min(self.soonest);
        }
    }

    /// True once [`Self::list`] has returned the list that the engine has asked for.
    pub(crate) fn has_answered(&self) -> bool {
        self.request == ListRequest::Answered
    }

    /// The files of all patterns, if it is time to list them and the list is complete.
    pub(crate) fn list(
        &mut self,
        patterns: &[String],
        now: Time,
        files: &mut dyn Files,
        warnings: &mut Warnings,
    ) -> Option<Vec<FileInfo>> {
        if now < self.at {
            return None;
        }
        if !std::mem::replace(&mut self.is_listing, true) && self.request == ListRequest::Waiting {
            self.request = ListRequest::Begun;
        }
        while let Some(pattern) = patterns.get(self.next) {
            match files.list_soon(pattern) {
                Ok(Some(listed)) => {
                    // An object store has no folders, only names with a common beginning.
                    if listed.iter().any(|file| file.path != *pattern) && !is_object(pattern) {
                        self.folders.insert(self.next);
                    }
                    self.found.0.extend(listed);
                }
                Ok(None) => {
                    self.at = now + LIST_POLL;
                    return None;
                }
                // Its disk may be away, with files that must not be late when it is back.
                Err(error) if is_missing(&error) && self.folders.contains(&self.next) => {
                    self.found.1 = format!("{pattern} is gone; event time waits until it is back");
                }
                Err(error) if is_missing(&error) => {}
                Err(error) if error.kind == IoErrorKind::Unavailable => {
                    (self.at, self.outage) = (now + LIST_EVERY, Some(error));
                    return None;
                }
                Err(error) => {
                    self.found.1 = format!("{error}; meanwhile {pattern} gives no new files");
                }
            }
            self.next += 1;
        }
        (self.next, self.is_listing) = (0, false);
        let (mut found, mut trouble) = std::mem::take(&mut self.found);
        (self.is_complete, self.outage) = (trouble.is_empty(), None);
        let has_own = leave_out(patterns, &mut found);
        if found.is_empty()
            && !patterns.is_empty()
            && trouble.is_empty()
            && (has_own || !self.has_listed)
        {
            let what = if has_own {
                "there is only output of this job, which the source leaves out; if it is input \
                 too, name the files, as in `out/part-*`"
            } else {
                "there is no file yet; the source waits for one"
            };
            trouble = format!("{}: {what}", patterns.join(", "));
        }
        self.has_listed = true;
        if !trouble.is_empty() && trouble != self.trouble {
            warnings.push(trouble.clone());
        }
        self.trouble = trouble;
        self.at = now + LIST_EVERY * (1 + found.len() / LISTED_PER_SECOND) as u32;
        let pause = shortest_pause(patterns, found.len());
        self.paid_until = (self.paid_until.max(now) + pause).min(now + pause * LISTS_IN_A_ROW);
        let advance = (pause * (LISTS_IN_A_ROW - 1)).as_nanos() as u64;
        self.soonest = self.at.min(Time(self.paid_until.0.saturating_sub(advance)));
        match self.request {
            ListRequest::Waiting => self.at = self.soonest,
            ListRequest::Begun if self.is_complete => self.request = ListRequest::Answered,
            // The pattern that has failed may have new files. The next usual list tries again.
            ListRequest::Begun => self.request = ListRequest::Waiting,
            ListRequest::Answered => {}
        }
        Some(found)
    }
}

/// The shortest time between two lists of this many files, on average.
fn shortest_pause(patterns: &[String], files: usize) -> Duration {
    let counted = if files < LISTED_AT_ONCE { 0 } else { files };
    let pause = LIST_EVERY * counted as u32 / LISTED_PER_SECOND as u32;
    if patterns.iter().any(|pattern| is_object(pattern)) {
        // An object store bills each request.
        pause + LIST_EVERY
    } else if patterns.iter().any(|pattern| capabilities(pattern).is_remote) {
        pause + REMOTE_PAUSE
    } else {
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::io_error;

    /// An empty folder, which can be listed if this is true.
    struct Folder(bool);

    impl Files for Folder {
        fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
            if self.0 { Ok(Vec::new()) } else { Err(io_error(pattern, "no", IoErrorKind::Denied)) }
        }

        fn stat(&mut self, _: &str) -> Result<FileInfo, IoError> {
            unreachable!("it has no file")
        }

        fn read_at(&mut self, _: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
            unreachable!("it has no file")
        }
    }

    #[test]
    fn a_list_whose_pattern_has_failed_does_not_answer_the_engine() {
        let (mut lister, patterns) = (Lister::default(), ["in".to_owned()]);
        lister.ask();
        for is_readable in [false, false, true] {
            let now = lister.next_due();
            lister.list(&patterns, now, &mut Folder(is_readable), &mut Warnings::default());
            assert_eq!(lister.has_answered(), is_readable);
            assert_eq!(lister.next_due(), now + LIST_EVERY, "it does not list without a pause");
        }
    }

    #[test]
    fn a_folder_that_is_away_is_not_taken_for_an_empty_one() {
        let room = tempfile::tempdir().unwrap();
        let [folder, away] = ["in", "away"].map(|name| room.path().join(name));
        let (mut lister, patterns) = (Lister::default(), [folder.display().to_string()]);
        let mut is_answered = || {
            lister.ask();
            let (now, mut files) = (lister.next_due(), crate::driver::os::OsFiles::default());
            lister.list(&patterns, now, &mut files, &mut Warnings::default());
            lister.has_answered()
        };
        assert!(is_answered(), "it has never been there");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("a.txt"), "a").unwrap();
        assert!(is_answered());
        std::fs::rename(&folder, &away).unwrap();
        assert!(!is_answered());
        std::fs::rename(&away, &folder).unwrap();
        assert!(is_answered());
    }
}
