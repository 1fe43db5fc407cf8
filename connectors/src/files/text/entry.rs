//! Enters a file of CSV in the middle, so that several tasks can share it.
//!
//! A line break may be inside of a quoted field, and the bytes behind it do not show that. So the
//! text in front of the place is read from every state in which a row can be. Nearly any quoted
//! field brings these readings to the same state, which is then certain. If the text has no such
//! field, only a row longer than the limit could be open all the time, and the partition that has
//! such a row ends the job. Otherwise the file is read from its beginning.

use gear_core::api::Files;
use gear_core::effect::IoError;

use super::lines::read_into;
use super::records::Cutter;
use crate::files::CHUNK_BYTES;

/// How much text is tried first. In a file with quotes, this has some.
const NEAR_BYTES: u64 = 4 * 1_024;

/// The search for the state of a cutter at an offset in the text.
pub(crate) struct Entry {
    /// The cutter at the beginning of the text.
    first: Cutter,
    target: u64,
    /// No row with a line break is so long.
    row_bytes: u64,
    /// How much text in front of the target is being read.
    back: u64,
    /// The offset that the readings have reached.
    at: u64,
    readings: Vec<Reading>,
}

/// The text, read from one possible state.
struct Reading {
    cutter: Cutter,
    has_ended_a_row: bool,
}

impl Entry {
    /// Without `line_bytes_max` the result is only likely, and comes from a few KiB.
    pub(crate) fn new(first: Cutter, target: u64, line_bytes_max: Option<usize>) -> Self {
        // The reader notices a row beyond the limit only between two chunks.
        let longest = |max| (max as u64).saturating_add(2 * CHUNK_BYTES as u64);
        let row_bytes = line_bytes_max.map_or(NEAR_BYTES, longest);
        let mut entry = Self { first, target, row_bytes, back: 0, at: 0, readings: Vec::new() };
        entry.go_back(NEAR_BYTES);
        entry
    }

    fn go_back(&mut self, back: u64) {
        (self.back, self.at) = (back, self.target.saturating_sub(back));
        let cutters =
            if self.at == 0 { vec![self.first.clone()] } else { self.first.in_any_state() };
        let reading = |cutter| Reading { cutter, has_ended_a_row: false };
        self.readings = cutters.into_iter().map(reading).collect();
    }

    /// Reads one more chunk, and returns the cutter at the target if it is known then. The text
    /// begins `mark` bytes into the file.
    pub(crate) fn step(
        &mut self,
        path: &str,
        mark: u64,
        buffer: &mut Vec<u8>,
        files: &mut dyn Files,
    ) -> Result<Option<Cutter>, IoError> {
        let wanted = (self.target - self.at).min(CHUNK_BYTES as u64) as usize;
        buffer.clear();
        read_into(buffer, wanted, |room| files.read_at(path, mark + self.at, room))?;
        // Most readings agree after a few bytes.
        let (beginning, rest) = buffer.split_at(buffer.len().min(16));
        self.read(beginning);
        self.read(rest);
        // A range that begins behind the end of the text has no rows.
        self.at = if buffer.is_empty() { self.target } else { self.at + buffer.len() as u64 };
        buffer.clear();
        if self.at < self.target {
            return Ok(None);
        }
        if self.readings.len() > 1 && self.back >= self.row_bytes {
            self.readings.retain(|reading| reading.has_ended_a_row);
        }
        match &self.readings[..] {
            [reading] => return Ok(Some(reading.cutter.clone())),
            _ => self.go_back(if self.back < self.row_bytes { self.row_bytes } else { u64::MAX }),
        }
        Ok(None)
    }

    fn read(&mut self, text: &[u8]) {
        // Without quotes, the last line shows as much as all of them.
        let last_line = memchr::memrchr(b'\n', text).filter(|_| !self.first.finds_quote(text));
        let text = &text[last_line.unwrap_or(0)..];
        for mut reading in std::mem::take(&mut self.readings) {
            let mut rest = text;
            while let Some((byte, behind)) = rest[reading.cutter.skip(rest, false)..].split_first()
            {
                reading.has_ended_a_row |=
                    reading.cutter.step(*byte).is_ok() && reading.cutter.is_between_rows();
                rest = behind;
            }
            match self.readings.iter_mut().find(|other| other.cutter.agrees(&reading.cutter)) {
                Some(other) => other.has_ended_a_row |= reading.has_ended_a_row,
                None => self.readings.push(reading),
            }
        }
    }
}
