//! How a reader skips what it does not give: bytes that are not a line of its partition, lines that
//! are too long, and files that cannot be followed.

use gear_core::api::source::SourceContext;
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time};

use super::cursor::Passing;
use super::fill::{Fill, append};
use super::partition::{Part, ReadError, read_error};
use super::reader::FilesReader;
use crate::faults::Faults;
use crate::files::follow::tail::TAIL_BYTES;
use crate::files::text::kind::Form;
use crate::files::text::lines::Line;
use crate::files::{MALFORMED_BYTES_KEPT, PASSED_PER_TURN};

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// True for a followed file that the user has not named: it is in a folder, or it is a rotated
    /// one. If it cannot be read, the job goes on with the others.
    pub(super) fn may_skip(&self, number: usize) -> bool {
        let cursor = self.parts[number].tail().map(|tail| &tail.cursor);
        cursor.is_some_and(|it| it.at != it.path || !self.patterns.name(&it.path))
    }

    /// Tells the user once that this user may not read a followed file, and returns when to look at
    /// it again. `slowest` is the longest time between two looks.
    pub(super) fn wait_for_right(
        &mut self,
        number: usize,
        error: &IoError,
        now: Time,
        slowest: Duration,
    ) -> Time {
        let Some(tail) = self.parts[number].tail_mut() else { return now };
        if !std::mem::replace(&mut tail.warned.denied, true) {
            self.notices.push(format!(
                "{error}; the source reads the file as soon as this user has the right to do so"
            ));
        }
        tail.rest(now, slowest);
        tail.look_at
    }

    /// Skips a followed file that is not text. After a rotated one, the log goes on.
    pub(super) fn skip_refused(
        &mut self,
        kind: &str,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let cursor = self.parts[self.part].cursor_mut();
        let path = &cursor.at;
        self.notices.push(format!("{path} is {kind}. It has no lines to follow, so it is skipped"));
        if cursor.at == cursor.path {
            cursor.done = true;
            return Ok(Fill::Nothing);
        }
        let file = cx.files.stat(&cursor.at).map_err(|error| read_error(error, 0))?;
        (cursor.offset, cursor.form) = (file.len, Some(Form::Plain { mark: 0 }));
        self.at_end(&[], cx)
    }

    /// Skips the line that belongs to the previous partition. False if that line reaches to the end
    /// of this partition.
    pub(crate) fn begin(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, ReadError> {
        let part = &mut self.parts[self.part];
        let (start, end) = (part.start(), part.end().unwrap_or(u64::MAX));
        // If the byte before the partition is a line break, a line begins exactly at its start.
        let mut at = start.saturating_sub(1);
        while at + 1 < end {
            buffer.clear();
            let ended = append(part, at, buffer, cx)?;
            let Part::Split(split) = part else { break };
            if let Some(newline) = memchr::memchr(b'\n', buffer) {
                let offset = at + newline as u64 + 1;
                self.read += offset.min(end) - start.min(offset);
                (split.cursor.offset, split.begun) = (offset, true);
                buffer.clear();
                return Ok(offset < end);
            }
            if ended {
                split.check(at, cx.files)?;
                split.check_readable(at)?;
                break;
            }
            at += buffer.len() as u64;
        }
        buffer.clear();
        self.read += end.saturating_sub(start);
        Ok(false)
    }

    /// Skips a line that is too long, and keeps its beginning for the report. This may take several
    /// turns.
    pub(super) fn pass_line(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let number = self.part;
        let start = self.parts[number].cursor().offset;
        let mut passing =
            self.parts[number].cursor_mut().passing.take().unwrap_or_else(|| Passing {
                at: start + buffer.len() as u64,
                kept: buffer[..buffer.len().min(MALFORMED_BYTES_KEPT)].to_vec(),
                tail: buffer[buffer.len().saturating_sub(TAIL_BYTES)..].to_vec(),
            });
        let until = passing.at + PASSED_PER_TURN;
        loop {
            buffer.clear();
            let part = &mut self.parts[number];
            if passing.at >= until {
                part.cursor_mut().passing = Some(passing);
                return Ok(Fill::Later);
            }
            let ended = append(part, passing.at, buffer, cx)?;
            let newline = memchr::memchr(b'\n', buffer);
            let read = newline.map_or(buffer.len(), |newline| newline + 1);
            passing.at += read as u64;
            // The last piece of the line may be shorter than the tail.
            let tail = &mut passing.tail;
            tail.extend_from_slice(&buffer[read.saturating_sub(TAIL_BYTES)..read]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            if newline.is_some() {
                break;
            }
            if let Some(split) = part.split().filter(|_| ended) {
                split.check_readable(passing.at)?;
                break;
            }
            if ended {
                // The line has no end yet, or it was the last one before a rotation.
                let kept = passing.kept.clone();
                part.cursor_mut().passing = Some(passing);
                match self.at_end(&kept, cx)? {
                    Fill::Lines => {}
                    other => return Ok(other),
                }
                let Some(rest) = self.parts[number].cursor_mut().passing.take() else {
                    return Ok(Fill::Again);
                };
                passing = rest;
                break;
            }
        }
        let Passing { at, kept, tail } = passing;
        let part = &mut self.parts[number];
        if let Some(log) = part.tail_mut() {
            // The last bytes do not follow the offset, so the fingerprint gets the first ones.
            log.fingerprint = log.fingerprint_with(&kept);
            log.note_read(&tail);
        }
        part.cursor_mut().offset = at;
        self.read += at - start;
        let reason = self.too_long(&kept);
        Ok(Fill::Passed(self.malformed_at(start, kept, reason)))
    }
}
