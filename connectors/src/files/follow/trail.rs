//! Finds out up to which line a log is still as it was read.
//!
//! Few programs sync their logs. So a power cut can take lines away that the job has counted, and
//! the program then writes other lines in their place. The length of the file does not show where
//! these begin. A checksum of each of the last lines does.

use std::collections::{BTreeSet, VecDeque};

use gear_core::api::Files;
use gear_core::effect::IoError;
use gear_core::time::Duration;

use crate::files::CHUNK_BYTES;
use crate::files::text::access::bytes_at;

/// The most lines that the trail of one log has. Each adds about four bytes to every checkpoint.
pub(crate) const LINES_MAX: usize = 2_048;
/// The lines that the logs of one task share, and the fewest that each of them gets.
const TASK_LINES: usize = 4 * LINES_MAX;
const LINES_MIN: usize = 16;
/// How many lines of a full buffer are marked. The reader is behind then, and has no time to lose.
const BACKLOG_LINES: usize = 128;
/// Linux writes a changed page to the disk within 35 seconds, unless it was told otherwise.
pub(crate) const WRITTEN_BACK_WITHIN: Duration = Duration::from_secs(60);
/// A mark stands for at most this many bytes at the end of its line.
const MARK_BYTES: usize = 4_096;
/// The witness lies behind this offset, where no header or banner reaches.
const WITNESS_FROM: u64 = 8 * 1_024;
/// A file that begins with fewer of the bytes that were read may only have the same header.
const COMMON_BYTES_MIN: u64 = 64;
/// Up to this many bytes, the same holds unless they are most of what was read.
const BANNER_BYTES_MAX: u64 = 1_024;

/// How many of its last lines the trail of a quiet log keeps. They tell an edited copy of it.
const SETTLED_LINES: usize = 8;
/// An edited copy has this many of the seven pairs of those lines: an edit of one line breaks two.
const EDITED_PAIRS_MIN: usize = 2;
/// They are looked for up to this many bytes before and behind their old place.
const EDITED_SHIFT_MAX: u64 = 1_024 * 1_024;

/// What a position has in the place of a missing shift.
const NO_SHIFT: u8 = u8::MAX;

/// The checksum of a line that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    /// The offset behind the line.
    end: u64,
    pub(super) len: u16,
    checksum: u16,
}

impl Mark {
    fn of(line: &[u8], end: u64) -> Self {
        let last = &line[line.len().saturating_sub(MARK_BYTES)..];
        Self { end, len: last.len() as u16, checksum: crc32c::crc32c(last) as u16 }
    }

    pub(super) fn fits(self, line: &[u8]) -> bool {
        Self::of(line, self.end) == self
    }

    pub(super) const fn start(self) -> u64 {
        self.end - self.len as u64
    }

    /// Appends the mark as its distance from an earlier offset, which is short.
    fn write(self, from: u64, mut bytes: Vec<u8>) -> Vec<u8> {
        let fields = (self.start() - from, self.len, self.checksum.to_le_bytes());
        postcard::to_extend(&fields, &mut bytes).expect("it is a few numbers");
        bytes
    }

    fn parse(from: u64, bytes: &[u8]) -> Option<(Self, &[u8])> {
        let ((gap, len, checksum), rest) =
            postcard::take_from_bytes::<(u64, u16, _)>(bytes).ok()?;
        let end = from.checked_add(gap)?.checked_add(len.into())?;
        Some((Self { end, len, checksum: u16::from_le_bytes(checksum) }, rest))
    }
}

/// How much a file has of what was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// The lines up to this offset. What follows has not been read.
    UpTo(u64),
    /// Its beginning, but none of the lines of the trail.
    Beginning,
    /// Nothing that tells it from another file.
    Nothing,
}

/// The checksums of the last lines that were read of a file. Offsets are those of the cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trail {
    /// In the order of the file. No record lies between two of them.
    marks: VecDeque<Mark>,
    /// An early line. It tells a log that has lost more than the trail from a truncated one.
    witness: Option<Mark>,
    /// How many bytes the file has in front of the offsets: the byte-order mark of decoded text.
    /// `None` if the file has the text in another encoding, or compressed.
    shift: Option<u8>,
    /// Among how many partitions [`TASK_LINES`] are shared.
    shared_by: usize,
    /// The lines since the last sync; `None` until the reader has caught up with the file.
    unsynced: Option<usize>,
}

impl Trail {
    pub(crate) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub(crate) const fn share(&mut self, partitions: usize) {
        self.shared_by = partitions;
    }

    fn lines_max(&self) -> usize {
        (TASK_LINES / self.shared_by.max(1)).clamp(LINES_MIN, LINES_MAX)
    }

    /// Adds the lines that were read at this offset, which is `shift` bytes further in the file.
    pub(crate) fn add(&mut self, offset: u64, shift: Option<u8>, read: &[u8]) {
        let Some((_, without_last_break)) = read.split_last() else { return };
        self.shift = shift;
        if self.witness.is_none() {
            self.witness = witness_in(offset, read);
        }
        let is_full = read.len() + MARK_BYTES >= CHUNK_BYTES;
        let most = self.lines_max().min(if is_full { BACKLOG_LINES } else { usize::MAX });
        let breaks = memchr::memrchr_iter(b'\n', without_last_break).map(|at| at + 1);
        let starts: Vec<usize> = breaks.chain([0]).take(most).collect();
        if starts.last() != Some(&0) || self.marks.back().is_some_and(|last| last.end > offset) {
            self.marks.clear();
        }
        let dropped = (self.marks.len() + starts.len()).saturating_sub(self.lines_max());
        self.marks.drain(..dropped);
        for (number, &start) in starts.iter().enumerate().rev() {
            let end = number.checked_sub(1).map_or(read.len(), |later| starts[later]);
            self.marks.push_back(Mark::of(&read[start..end], offset + end as u64));
        }
        if let Some(unsynced) = &mut self.unsynced {
            *unsynced += if is_full { LINES_MAX } else { starts.len() };
        }
    }

    /// Notes the end of the file. True if it has to be synced, before lines that a power cut can
    /// take leave the trail.
    pub(crate) fn reach_end(&mut self) -> bool {
        let is_due = self.unsynced.is_some_and(|lines| lines >= self.lines_max() / 2);
        if is_due || self.unsynced.is_none() {
            self.unsynced = Some(0);
        }
        is_due
    }

    /// Keeps only the last lines, because all are on the disk.
    pub(crate) fn settle(&mut self) {
        if self.marks.len() > SETTLED_LINES {
            self.marks = self.marks.split_off(self.marks.len() - SETTLED_LINES);
            self.unsynced = Some(0);
        }
    }

    /// True if another file has several of the last lines, at about the same place. Lines that
    /// repeat count once, because each file of such a log has them.
    pub(crate) fn is_edited_in(&self, path: &str, files: &mut dyn Files) -> Result<bool, IoError> {
        let (Some(first), Some(last)) = (self.marks.front(), self.marks.back()) else {
            return Ok(false);
        };
        let sum = |mark: Mark| (mark.len, mark.checksum);
        let skipped = self.marks.len().saturating_sub(SETTLED_LINES);
        let read: Vec<_> = self.marks.iter().skip(skipped).copied().map(sum).collect();
        let distinct = BTreeSet::from_iter(&read);
        let is_short = skipped == 0 && first.start() == 0;
        let from = last.end.saturating_sub(EDITED_SHIFT_MAX);
        let len = files.stat(path)?.len.min(last.end + EDITED_SHIFT_MAX).saturating_sub(from);
        let text = bytes_at(path, from, len as usize, files)?;
        let lines = text.split_inclusive(|byte| *byte == b'\n').map(|line| sum(Mark::of(line, 0)));
        let lines: Vec<_> = lines.collect();
        if is_short {
            // An edit may leave no pair of so few lines. One equal line may be a header.
            let begin = &lines[..lines.len().min(2 * SETTLED_LINES)];
            let kept = distinct.iter().filter(|it| begin.contains(it)).count();
            return Ok(kept > 1 && 2 * kept > distinct.len());
        }
        // Among thousands of lines, single checksums are equal by chance, but pairs are not.
        let pairs: BTreeSet<&[_; 2]> = read.array_windows().collect();
        let found: BTreeSet<_> = lines.array_windows().filter(|it| pairs.contains(it)).collect();
        Ok(2 * distinct.len() > SETTLED_LINES && found.len() >= EDITED_PAIRS_MIN)
    }

    /// Forgets the lines behind an offset.
    pub(crate) fn cut(&mut self, offset: u64) {
        self.marks.retain(|mark| mark.end <= offset);
        self.witness.take_if(|witness| witness.end > offset);
    }

    /// Makes it the trail of a compressed copy, whose text lacks this many bytes in front.
    pub(crate) fn move_to_compressed(&mut self, lacking: u64) {
        self.shift = None;
        for mark in self.marks.iter_mut().chain(&mut self.witness) {
            mark.end -= lacking.min(mark.start());
        }
    }

    pub(crate) const fn shift(&self) -> Option<u8> {
        self.shift
    }

    /// All marks with the witness, in the order of the file.
    pub(super) fn all_marks(&self) -> Vec<Mark> {
        let mut all = Vec::from_iter(self.marks.iter().copied());
        if let Some(witness) = self.witness {
            all.insert(all.partition_point(|it| it.start() < witness.start()), witness);
        }
        all
    }

    /// False if a file lacks the last line, and that shows without decoding it.
    pub(crate) fn ends_in(&self, path: &str, files: &mut dyn Files) -> Result<bool, IoError> {
        let Some((last, shift)) = self.marks.back().zip(self.shift) else { return Ok(true) };
        let at = last.start().saturating_add(shift.into());
        Ok(last.fits(&bytes_at(path, at, last.len.into(), files)?))
    }

    /// How much a file has of what was read. `found` says which of [`Self::all_marks`] it has.
    pub(super) fn kept(&self, found: &[bool]) -> Kept {
        let mut found = found.to_vec();
        let place = self.all_marks().iter().position(|it| Some(*it) == self.witness);
        let is_witnessed = place.map(|place| found.remove(place));
        let common = self.marks.iter().zip(found).take_while(|(_, is_found)| *is_found).last();
        let common = common.map(|(mark, _)| mark.end);
        let witness = self.witness.filter(|it| common.is_none_or(|common| it.end <= common));
        let is_witnessed = witness.and(is_witnessed);
        let read = self.marks.back().map_or(0, |last| last.end);
        let least = (read / 2).clamp(COMMON_BYTES_MIN, BANNER_BYTES_MAX);
        match (common, is_witnessed) {
            (Some(common), None | Some(true)) if common >= least => Kept::UpTo(common),
            (None, Some(true)) => Kept::Beginning,
            _ => Kept::Nothing,
        }
    }

    /// Appends the trail to a position: the shift, whether there is a witness, the number of the
    /// other marks, and all of them.
    pub(crate) fn write(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        bytes.extend([self.shift.unwrap_or(NO_SHIFT), u8::from(self.witness.is_some())]);
        bytes.extend((self.marks.len() as u16).to_le_bytes());
        let bytes = self.witness.iter().fold(bytes, |bytes, witness| witness.write(0, bytes));
        let next = |(from, bytes), mark: &Mark| (mark.end, mark.write(from, bytes));
        self.marks.iter().fold((0, bytes), next).1
    }

    /// What [`Self::write`] has appended, and the bytes behind it. `None` if it is damaged.
    pub(crate) fn parse(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (&[shift, has_witness, low, high], mut rest) = bytes.split_first_chunk()?;
        let mut next = |from| {
            let (mark, behind) = Mark::parse(from, rest)?;
            rest = behind;
            Some(mark)
        };
        let witness = if has_witness == 0 { None } else { Some(next(0)?) };
        let mut marks = VecDeque::<Mark>::new();
        for _ in 0..u16::from_le_bytes([low, high]) {
            marks.push_back(next(marks.back().map_or(0, |last| last.end))?);
        }
        let shift = Some(shift).filter(|it| *it != NO_SHIFT);
        Some((Self { marks, witness, shift, ..Self::default() }, rest))
    }
}

/// The first whole line of `read` that lies behind [`WITNESS_FROM`].
fn witness_in(offset: u64, read: &[u8]) -> Option<Mark> {
    let behind_break = |from| Some(from + memchr::memchr(b'\n', read.get(from..)?)? + 1);
    let start = match WITNESS_FROM.checked_sub(offset) {
        Some(ahead) if ahead > 0 => behind_break(ahead as usize)?,
        _ => 0,
    };
    // An empty line is in many files at the same place.
    let start = start + (read.len() - start - read[start..].trim_ascii_start().len());
    let end = behind_break(start).unwrap_or(read.len());
    (start < end).then(|| Mark::of(&read[start..end], offset + end as u64))
}
