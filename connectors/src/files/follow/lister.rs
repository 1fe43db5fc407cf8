//! Lists the patterns of a source that follows files.

use std::time::Duration;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Time;

use crate::files::sink::own_folders::leave_out;
use crate::files::text::error::is_missing;
use crate::files::text::warnings::Warnings;

/// How often the patterns are listed, if they stand for few files.
pub(super) const LIST_EVERY: Duration = Duration::from_secs(1);
/// Each time there are this many files more, the interval grows by the same time: listing them may
/// take a tenth of it.
const LISTED_PER_SECOND: usize = 10_000;
/// How often to ask for a list that is not complete.
const LIST_POLL: Duration = Duration::from_millis(50);

/// Lists the patterns of a source now and then.
#[derive(Debug, Default)]
pub(crate) struct Lister {
    /// When to list next.
    at: Time,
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
}

impl Lister {
    /// When [`Self::list`] has something to do.
    pub(crate) const fn next_due(&self) -> Time {
        self.at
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
        while let Some(pattern) = patterns.get(self.next) {
            match files.list_soon(pattern) {
                Ok(Some(listed)) => self.found.0.extend(listed),
                Ok(None) => {
                    self.at = now + LIST_POLL;
                    return None;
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
        self.next = 0;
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
        Some(found)
    }
}
