//! Reads the partitions of a file source that one task has.
//!
//! The reader gives the lines of its buffer. When that is empty, the `Scheduler` chooses one of the
//! `Parts`, and a `Filler` reads from it.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;

use gear_core::api::Record;
use gear_core::api::source::{
    Advance, ConnectorFigure, Probed, ReadOrder, Samples, Source, SourceContext,
};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::protocol::message::Partition;
use gear_core::time::{EventTime, WallTime};

use super::fill::Filler;
use super::part::Part;
use super::parts::Parts;
use super::portable;
use super::probe::{self, Prober, Sampled, TakeSample};
use super::schedule::Scheduler;
use crate::common::faults::{Fault, Faults, NoFaults};
use crate::files::arrivals::Arrivals;
use crate::files::text::cursor::Cursor;
use crate::files::text::error::ReadError;
use crate::files::text::header::{self, Row};
use crate::files::text::lines::{Line, Lines, NextLine};
use crate::files::text::options::TextOptions;
use crate::files::text::warnings::Warnings;
use crate::files::{CHUNK_BYTES, MALFORMED_BYTES_KEPT};

/// Reads the partitions of one task: followed files in turn and all others one after the other, or
/// in the order of their event time.
pub struct FilesReader<L: Line + ?Sized = str, F: Faults = NoFaults> {
    parts: Parts,
    scheduler: Scheduler,
    options: TextOptions,
    warnings: Warnings,
    pub(super) lines: Lines,
    /// Offset in the file at which `lines` begins.
    base: u64,
    /// The current row behind its header.
    named: Lines,
    /// Bytes of the lines that earlier buffers held.
    read: u64,
    /// Takes samples until the buffer is filled again.
    prober: Option<Box<Prober<Self>>>,
    /// True after an error that no retry can repair, such as a replaced input file.
    has_failed_for_good: bool,
    kind: PhantomData<fn() -> (*const L, F)>,
}

impl<L: Line + ?Sized, F: Faults> fmt::Debug for FilesReader<L, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilesReader").field("parts", &&self.parts()[..]).finish_non_exhaustive()
    }
}

impl<L: Line + ?Sized, F: Faults> Source for FilesReader<L, F> {
    type Out = L::Out;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        let parts = portable::with_files(cx.files, |files| {
            partitions.iter().map(|it| Part::open(it, files)).collect::<Result<Vec<_>, _>>()
        });
        let parts = parts.map_err(|error| self.failed(error))?;
        for (partition, _) in partitions.iter().zip(&parts).filter(|it| it.1.is_of_arrivals()) {
            self.parts.arrivals.open(partition).map_err(|it| self.failed(ReadError::Final(it)))?;
        }
        self.parts.open(parts, cx.now);
        self.base = 0;
        self.lines.take();
        let lost = self.parts.iter().find(|it| self.options.has_header && it.has_lost_header());
        let Some(path) = lost.map(|part| &part.cursor().path) else { return Ok(()) };
        Err(self.failed(ReadError::Final(format!(
            "{path} cannot be read again, and the names of its columns are in the part that the \
             job has read already; start over with --fresh"
        ))))
    }

    fn has_failed_for_good(&self) -> bool {
        self.has_failed_for_good
    }

    fn is_read_once(&self, partition: u32) -> bool {
        self.parts.get(partition as usize).is_some_and(Part::is_once)
    }

    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<L::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        self.probe_with(partition, false, cx, &mut |at, meta, it| {
            samples.take(at, meta, it.current().1)
        })
    }

    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<L::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        self.probe_with(partition, true, cx, &mut |at, meta, it| {
            samples.take(at, meta, it.current().1)
        })
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.scheduler.set_order(order);
        self.parts.arrivals.keeps_order = order.is_strict;
        true
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        match self.lines.advance::<L>(self.options.line_bytes_max) {
            NextLine::Line if self.options.has_header => self.with_header(cx),
            NextLine::Line => Ok(Advance::Record),
            found => self.without_line(found, cx),
        }
    }

    #[inline]
    fn current(&self) -> (Meta, <L::Out as Record>::View<'_>) {
        let is_named = self.options.has_header && self.options.detect.is_none();
        (self.meta(), L::view(if is_named { &self.named } else { &self.lines }))
    }

    fn positions(&self) -> Vec<Partition> {
        let is_ahead = F::has(Fault::PositionOfReadAhead);
        let read = if is_ahead { self.lines.owned_bytes() } else { self.lines.read() };
        let position = |(number, part): (usize, &Part)| {
            part.partition(if number == self.parts.number() { read } else { &[] })
        };
        let mut positions = self.parts.iter().enumerate().map(position).collect();
        self.parts.arrivals.save(&mut positions);
        positions
    }

    fn keyed_state(&self) -> Option<&dyn Any> {
        self.parts.arrivals.keyed_state()
    }

    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        self.parts.arrivals.keyed_state_mut()
    }

    fn unreadable_input(&self) -> Option<String> {
        self.parts.arrivals.unreadable_input()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.parts.arrivals.figures()
    }

    fn is_unread(&self, partition: u32) -> bool {
        let part = self.parts.get(partition as usize).filter(|part| !part.is_done());
        part.is_some_and(|part| match part {
            part if part.is_of_arrivals() => !self.parts.arrivals.is_caught_up(),
            Part::Split(split) => partition as usize != self.parts.number() && !split.is_once(),
            part => self.scheduler.has_passed_over(part),
        })
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.parts.ask_for_ends(partitions);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        self.parts.is_read_through(partition as usize)
    }

    fn lacks_file(&self) -> bool {
        self.parts.lacks_file()
    }

    fn silent_since(&self, partition: u32) -> Option<WallTime> {
        self.parts.get(partition as usize)?.tail()?.polling.silent_since
    }

    fn taken_number(&self) -> Option<u32> {
        self.parts.taken_number()
    }

    fn is_caught_up(&self) -> bool {
        !self.scheduler.is_in_outage() && self.parts.are_all_known()
    }

    fn bytes_read(&self) -> u64 {
        let cursor = self.parts.get(self.parts.number()).and_then(Part::file);
        let is_coded = cursor.is_some_and(|cursor| cursor.coded.is_some());
        self.read + if is_coded { 0 } else { self.lines.consumed() as u64 }
    }

    fn notice(&mut self) -> Option<String> {
        self.warnings.pop().or_else(|| self.parts.arrivals.notice())
    }
}

impl<L: Line + ?Sized, F: Faults> Sampled for FilesReader<L, F> {
    fn offset(&self) -> u64 {
        self.cursor().offset + self.lines.consumed() as u64
    }

    fn record_bytes(&self) -> usize {
        self.lines.line().len()
    }
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    pub(crate) fn new(patterns: &[String], arrivals: Arrivals, options: TextOptions) -> Self {
        Self {
            parts: Parts::new(patterns, arrivals),
            scheduler: Scheduler::default(),
            options,
            warnings: Warnings::default(),
            lines: Lines::default(),
            base: 0,
            named: Lines::default(),
            read: 0,
            prober: None,
            has_failed_for_good: false,
            kind: PhantomData,
        }
    }

    pub(super) const fn parts(&self) -> &Parts {
        &self.parts
    }

    /// The place in the current file.
    #[inline]
    pub(super) fn cursor(&self) -> &Cursor {
        self.parts.current().cursor()
    }

    /// As [`Source::probe`] or [`Source::scan`], with a function that finds samples in a reader.
    pub(super) fn probe_with(
        &mut self,
        partition: u32,
        scans: bool,
        cx: &mut SourceContext<'_>,
        take: &mut TakeSample<'_, Self>,
    ) -> Probed {
        let Some(part) = self.parts.get(partition as usize) else { return Probed::Unknown };
        let new = || {
            Box::new(Prober::new(Self::new(&[], Arrivals::default(), self.options.for_samples())))
        };
        let prober = self.prober.get_or_insert_with(new);
        portable::with_context(cx, |cx| prober.probe(partition, part, scans, take, cx))
    }

    /// Gives the current row, or the next one of the buffer, behind the header of its file.
    #[inline]
    fn with_header(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        loop {
            let (cursor, line, at) = (self.cursor(), self.lines.line(), self.line_offset());
            let framing = self.options.framing_of(cursor);
            let is_ordinary =
                cursor.header.as_ref().is_some_and(|it| it.is_ordinary(line, at, framing));
            if is_ordinary || self.has_values(cx)? {
                if self.options.detect.is_none() {
                    let mut record = self.named.take();
                    header::join(self.cursor().header.as_ref(), self.lines.line(), &mut record);
                    self.named.put_line::<L>(record);
                }
                return Ok(Advance::Record);
            }
            match self.lines.advance::<L>(self.options.line_bytes_max) {
                NextLine::Line => {}
                // There may be very many files without a row, and other tasks have their turn.
                NextLine::Nothing => return Ok(Advance::Wait(cx.now)),
                found => return self.without_line(found, cx),
            }
        }
    }

    /// False if the current line is blank, a hint, a title, or the header. A header in another
    /// order is an error, because a partition that begins after it cannot know it.
    #[cold]
    fn has_values(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, String> {
        let (at, framing) = (self.line_offset(), self.options.framing_of(self.cursor()));
        let header = &mut self.parts.current_mut().cursor_mut().header;
        let row = header::classify(header, self.lines.line(), at, framing);
        if row != Row::Reordered {
            return Ok(row == Row::Values);
        }
        let line = self.current_line(cx);
        Err(self.failed(ReadError::Final(format!(
            "{line} has the names of the columns in another order than the first row, as after \
             `cat` of several files, so the values behind it would get wrong names; give the \
             source each of these files, and start over with --fresh"
        ))))
    }

    #[cold]
    fn without_line(
        &mut self,
        found: NextLine,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        let reason = match found {
            NextLine::Line => return Ok(Advance::Record),
            NextLine::Nothing => return portable::with_context(cx, |cx| self.refill(cx)),
            NextLine::TooLong => self.options.too_long(self.cursor(), self.lines.line()),
            NextLine::NotUtf8 => format!(
                "{} is not UTF-8; if the file has another encoding, name it with `.encoding(..)` \
                 of the source, or convert the file with `iconv`",
                self.current_line(cx)
            ),
        };
        let line = self.lines.line();
        let most = if found == NextLine::TooLong { MALFORMED_BYTES_KEPT } else { usize::MAX };
        let kept = line[..line.len().min(most)].to_vec();
        Ok(self.parts.malformed(self.line_offset(), kept, reason))
    }

    /// Fills the empty buffer from the next partition that has lines.
    fn refill(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.prober = None;
        let appeared = self.parts.appeared::<F>(&mut self.warnings, cx);
        if let Some(advance) = appeared.map_err(|error| self.failed(error))? {
            return Ok(advance);
        }
        self.read = self.bytes_read();
        if !self.parts.is_empty() {
            let partitions = self.parts.len();
            let part = self.parts.current_mut();
            if let Some(tail) = part.tail_mut() {
                tail.read.trail.share(partitions);
            }
            part.pass(self.lines.read());
        }
        let mut buffer = self.lines.take();
        let Self { parts, options, warnings, read, kind, .. } = self;
        let piece_bytes = if options.takes_samples { probe::READ_BYTES } else { CHUNK_BYTES };
        let filler = &mut Filler { parts, options, warnings, read, piece_bytes, kind: *kind };
        let found = self.scheduler.search(filler, &mut buffer, cx);
        let Some(advance) = found.map_err(|error| self.failed(error))? else {
            self.begin_lines(buffer, cx);
            return self.advance(cx);
        };
        buffer.clear();
        self.lines.put::<L>(buffer, 0);
        Ok(advance)
    }

    /// Takes the lines that were read from the current partition.
    fn begin_lines(&mut self, buffer: Vec<u8>, cx: &SourceContext<'_>) {
        let part = self.parts.current_mut();
        if part.start() == 0 {
            let framing = self.options.framing_of(part.cursor());
            self.warnings.check_beginning::<L>(part.cursor(), framing, &buffer);
        }
        // If the columns have names, rows with other numbers of fields are refused.
        if !self.options.has_header {
            self.warnings.check_fields(part.cursor());
        }
        if let Some(tail) = part.tail_mut() {
            tail.polling.note_data(cx.now);
        }
        self.base = part.cursor().offset;
        let name = crc32c::crc32c(part.cursor().path.as_bytes());
        let file = u64::from(name) ^ part.tail().and_then(|it| it.cursor.identity).unwrap_or(0);
        (self.lines.file, self.named.file) = (file, file);
        let end = part.end().filter(|_| part.cursor().coded.is_none()).unwrap_or(u64::MAX);
        // Its first line may begin with zeros that reach into the next partition.
        self.lines.put::<L>(buffer, end.saturating_sub(self.base).max(1));
        if let Some(coded) = &mut part.cursor_mut().coded {
            self.lines.set_records(coded.take_records());
        }
    }

    /// Where the current line comes from.
    #[inline]
    pub(crate) const fn meta(&self) -> Meta {
        Meta { at: EventTime::MIN, partition: self.parts.number() as u32 }
    }

    /// Where the current line begins in the text of its file.
    #[inline]
    pub(crate) fn line_offset(&self) -> u64 {
        self.base + self.lines.line_start() as u64
    }

    /// The current line and its file, for messages.
    fn current_line(&mut self, cx: &mut SourceContext<'_>) -> String {
        let at = self.line_offset();
        let number = self.line_number(at, cx);
        let path = &self.cursor().path;
        match number {
            Some(number) => format!("line {number} of {path}"),
            None => format!("the line at byte {at} of {path}"),
        }
    }

    /// The text of an error, for the user. Notes whether another try can help.
    pub(crate) fn failed(&mut self, error: ReadError) -> String {
        self.has_failed_for_good |= error.is_final();
        error.text()
    }

    /// The number of the line at this offset of the current file: see [`Cursor::line_number`].
    pub(super) fn line_number(&mut self, at: u64, cx: &mut SourceContext<'_>) -> Option<u64> {
        let cursor =
            (!self.options.takes_samples).then(|| self.parts.current_mut().cursor_mut())?;
        cursor.line_number(at, &mut self.lines, cx.files)
    }
}
