//! A source of typed records: a source of lines, and a format that decodes them.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use gear_core::api::source::{
    Advance, ConnectorFigure, EarlierPlace, Probed, ReadOrder, Samples, Source, SourceConnector,
    SourceContext, TimeOrder,
};
use gear_core::api::{FileInfo, Files};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::protocol::message::Partition;
use gear_core::time::WallTime;
use serde::Deserialize;

use super::connector::FilesSource;
use super::reader::FilesReader;
use crate::codecs::doubts::{begin_record, check_times};
use crate::codecs::guard::{SKIPPED_PER_TURN, guarded, panic_reason};
use crate::codecs::lending::{Arena, Decodable, Lender};
use crate::files::MALFORMED_BYTES_KEPT;
use crate::files::text::error::ReadError;
use crate::files::text::kind::Encoding;
use crate::files::text::layout::{Layout, Rest};
use crate::forward;

/// How far into a file a refused record gets the number of its line, and not only its byte. The
/// file is read again for it, and there can be many such records.
const NUMBERED_BYTES_MAX: u64 = 4 * 1_024 * 1_024;

/// A format of files, with the options of the job. Each task has a copy.
pub(crate) trait RecordFormat: Clone + Send + Sync + RefUnwindSafe + 'static {
    /// True if a file cannot be decoded without its beginning.
    const HAS_HEADER: bool;

    /// See [`crate::files::text::layout::Detect`].
    fn detect<T: Decodable>(
        &self,
        text: &[u8],
        rest: Rest,
        first_files: &[Layout],
    ) -> Result<Option<Layout>, String>;

    /// Decodes a record of a file with this layout, and gives it to `take`. A returned record would
    /// be copied from one enum to the next, and each copy would stall store forwarding.
    fn decode<'de, V: Deserialize<'de>>(
        &mut self,
        text: &'de str,
        layout: &Layout,
        lender: Lender<'de>,
        take: impl FnOnce(V),
    ) -> Result<(), NoRecord>;

    /// Decodes what the quarantine has of a record: see [`RecordsReader::kept`].
    fn decode_kept<'de, T: Decodable>(
        &self,
        text: &'de str,
        lender: Lender<'de>,
    ) -> Result<T::View<'de>, String>;
}

/// Why a piece of a file does not become a record.
#[derive(Debug)]
pub(crate) enum NoRecord {
    /// It has no value, and is left out.
    Blank,
    /// It is quarantined.
    Malformed(String),
    /// The job has to change before it can read this file, so it ends.
    #[cfg_attr(not(feature = "csv"), expect(dead_code, reason = "JSON is never ambiguous"))]
    WholeFile(String),
    /// It is quarantined for the first reason. Below a gap, the second one ends the job.
    #[cfg_attr(not(feature = "csv"), expect(dead_code, reason = "JSON has no header"))]
    MaybeHeader(String, String),
}

/// Reads files of the format `F` as records of the type `T`; made by `json::source` and
/// `csv::source` of [`formats`](crate::formats).
///
/// A record that does not decode is quarantined, with its file and its line. The files are taken
/// for logs: each is in the order of its time, and the earliest are read first.
pub struct RecordsSource<T, F> {
    files: FilesSource,
    pub(crate) format: F,
    records: PhantomData<fn() -> T>,
}

impl<T, F> RecordsSource<T, F> {
    pub(crate) fn new(patterns: Vec<String>, format: F) -> Self {
        Self { files: FilesSource::new(patterns).in_time_order(), format, records: PhantomData }
    }

    /// Keeps reading what is appended to the files, and files that appear later: see
    /// [`FilesSource::follow`].
    #[must_use]
    pub fn follow(self) -> Self {
        Self { files: self.files.follow(), ..self }
    }

    /// Only warns if a followed object gets other content, which is then not read.
    #[must_use]
    pub fn ignore_replaced(self) -> Self {
        Self { files: self.files.ignore_replaced(), ..self }
    }

    /// Reads a rewritten file again: see [`FilesSource::reread_replaced`].
    #[must_use]
    pub fn reread_replaced(self) -> Self {
        Self { files: self.files.reread_replaced(), ..self }
    }

    /// The files are not in the order of their time, but for example in that of their keys: see
    /// [`FilesSource::in_any_order`].
    #[must_use]
    pub fn in_any_order(self) -> Self {
        Self { files: self.files.in_any_order(), ..self }
    }

    /// The encoding of files without a byte-order mark, by default UTF-8.
    #[must_use]
    pub fn encoding(self, encoding: Encoding) -> Self {
        Self { files: self.files.encoding(encoding), ..self }
    }

    /// Size of a partition in bytes: see [`FilesSource::split_bytes`].
    #[must_use]
    pub fn split_bytes(self, bytes: u64) -> Self {
        Self { files: self.files.split_bytes(bytes), ..self }
    }

    /// Longest record in bytes, by default 1 MiB. A longer one is quarantined, cut to its
    /// beginning.
    #[must_use]
    pub fn line_bytes_max(self, bytes: usize) -> Self {
        Self { files: self.files.line_bytes_max(bytes), ..self }
    }
}

impl<T, F> fmt::Debug for RecordsSource<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordsSource").field("files", &self.files).finish_non_exhaustive()
    }
}

impl<T: Decodable, F: RecordFormat> SourceConnector for RecordsSource<T, F> {
    type Source = RecordsReader<T, F>;

    forward! { files:
        fn kind(&self) -> Option<&'static str>;
        fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError>;
        fn is_sequential(&self) -> bool;
        fn discovers(&self) -> bool;
        fn rewinds(&self) -> bool;
        fn reads_stdin(&self) -> bool;
        fn has_event_time(&self) -> bool;
        fn time_order(&self) -> TimeOrder;
        fn changed(&self, read: &[Partition], finished: WallTime, files: &mut dyn Files)
            -> Result<Option<String>, IoError>;
        fn added(&self, read: &[Partition], finished: WallTime, files: &mut dyn Files)
            -> Result<Vec<String>, IoError>;
        fn reconcile(&self, partitions: &mut [Partition]);
        fn earlier_place(&self, saved: &[Partition]) -> Option<EarlierPlace>;
        fn distributed_files(&self, files: &mut dyn Files) -> Vec<FileInfo>;
        fn total_bytes(&self, files: &mut dyn Files) -> Option<u64>;
    }

    fn source(&self) -> RecordsReader<T, F> {
        let (mut options, format) = (self.files.text_options(), self.format.clone());
        options.has_header = F::HAS_HEADER;
        options.detect =
            Some(Arc::new(move |text, rest, first| format.detect::<T>(text, rest, first)));
        options.patterns.clone_from(&self.files.patterns);
        let (kept_max, patterns) = (options.line_bytes_max, &self.files.patterns);
        let lines = FilesReader::new(patterns, self.files.arrivals(), options);
        RecordsReader {
            lines,
            kept_max,
            format: self.format.clone(),
            arena: Arena::default(),
            records: PhantomData,
        }
    }

    fn is_typed(&self) -> bool {
        true
    }
}

/// Reads the partitions of a [`RecordsSource`] that one task has.
pub struct RecordsReader<T, F> {
    lines: FilesReader,
    /// The quarantine has the whole line if it is shorter than this, unless it has been cut.
    kept_max: usize,
    format: F,
    arena: Arena,
    records: PhantomData<fn() -> T>,
}

impl<T, F> fmt::Debug for RecordsReader<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordsReader").field("lines", &self.lines).finish_non_exhaustive()
    }
}

/// Decodes the current line of a reader, and gives the record to `take`. A panic of the record's
/// type refuses the line. A panic of `take` is left to the task, which finds its operator.
#[inline(always)]
fn decode_with<'de, V: Deserialize<'de>>(
    lines: &'de FilesReader,
    format: &mut impl RecordFormat,
    arena: &'de Arena,
    take: impl FnOnce(V),
) -> Result<(), NoRecord> {
    let layout =
        lines.cursor().layout.as_deref().expect("a file has its layout before it has a line");
    let (mut is_decoded, mut times) = (false, Ok(()));
    begin_record();
    let outcome = catch_unwind(AssertUnwindSafe(
        #[inline(always)]
        || {
            format.decode(
                lines.current().1,
                layout,
                arena.lender(),
                #[inline(always)]
                |record| {
                    (is_decoded, times) = (true, check_times());
                    if times.is_ok() {
                        take(record);
                    }
                },
            )
        },
    ));
    match outcome {
        Ok(outcome) => outcome.and(times.map_err(NoRecord::Malformed)),
        Err(panic) if is_decoded => resume_unwind(panic),
        Err(panic) => Err(NoRecord::Malformed(panic_reason(&*panic))),
    }
}

/// The record in the current line of a reader.
fn decode<'de, V: Deserialize<'de>>(
    lines: &'de FilesReader,
    format: &mut impl RecordFormat,
    arena: &'de Arena,
) -> Option<V> {
    let mut decoded = None;
    decode_with(lines, format, arena, |record| decoded = Some(record)).ok().and(decoded)
}

/// Gives the lines that are records as samples.
fn sampler<T: Decodable>(
    format: &mut impl RecordFormat,
    samples: &mut dyn Samples<T>,
) -> impl FnMut(u32, Meta, &FilesReader) -> bool {
    |place, meta, lines| {
        decode(lines, format, &Arena::default()).is_none_or(|it| samples.take(place, meta, it))
    }
}

impl<T, F> RecordsReader<T, F> {
    /// What the quarantine keeps of the current line: the line behind the header of its file.
    fn kept(&self) -> Vec<u8> {
        let header = self.lines.cursor().layout.as_ref().and_then(|layout| layout.header.as_ref());
        let mut kept = header.map(|header| header.row().to_vec()).unwrap_or_default();
        kept.extend((!kept.is_empty()).then_some(b'\n'));
        kept.extend_from_slice(self.lines.current().1.as_bytes());
        kept
    }

    /// What the engine hears of a line that is not a record; nothing if it is blank.
    #[cold]
    fn refuse(
        &mut self,
        why: NoRecord,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Advance>, String> {
        let (reason, is_final) = match why {
            NoRecord::Blank => return Ok(None),
            NoRecord::MaybeHeader(_, reason) if self.lines.lines.follows_gap() => (reason, true),
            NoRecord::Malformed(reason) | NoRecord::MaybeHeader(reason, _) => (reason, false),
            NoRecord::WholeFile(reason) => (reason, true),
        };
        let at = self.lines.line_offset();
        let number = (at <= NUMBERED_BYTES_MAX).then(|| self.lines.line_number(at, cx)).flatten();
        let place = number.map_or_else(|| format!("byte {at}"), |number| format!("line {number}"));
        // In backquotes, the name does not make a group of its own in the quarantine.
        let path = &self.lines.cursor().path;
        let reason = format!("{place} of `{path}`: {reason}");
        if is_final {
            return Err(self.lines.failed(ReadError::Final(reason)));
        }
        Ok(Some(self.lines.parts().malformed(at, self.kept(), reason)))
    }

    fn decode_kept<'a>(
        &self,
        bytes: &'a [u8],
        lender: Lender<'a>,
    ) -> Option<Result<T::View<'a>, String>>
    where
        T: Decodable,
        F: RecordFormat,
    {
        // The beginning of a long line could be taken for a whole row.
        let is_whole = bytes.len() < self.kept_max && bytes.len() != MALFORMED_BYTES_KEPT;
        let text = str::from_utf8(bytes).ok().filter(|_| is_whole)?;
        begin_record();
        let decoded = guarded(|| self.format.decode_kept::<T>(text, lender)).flatten();
        Some(decoded.and_then(|record| check_times().map(|()| record)))
    }
}

impl<T: Decodable, F: RecordFormat> Source for RecordsReader<T, F> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        self.lines.open(partitions, cx)
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        Arena::advance(self, cx, |reader| &mut reader.arena)
    }

    #[inline(always)]
    fn advance_with(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, T::View<'_>),
    ) -> Result<Advance, String> {
        for _ in 0..SKIPPED_PER_TURN {
            match self.lines.advance(cx)? {
                Advance::Record => {}
                other => return Ok(other),
            }
            self.arena.clear();
            let decoded = decode_with(
                &self.lines,
                &mut self.format,
                &self.arena,
                #[inline(always)]
                |record| take(self.lines.meta(), record),
            );
            let Err(why) = decoded else { return Ok(Advance::Record) };
            if let Some(advance) = self.refuse(why, cx)? {
                return Ok(advance);
            }
        }
        Ok(Advance::Wait(cx.now))
    }

    fn current(&self) -> (Meta, T::View<'_>) {
        let again = || decode(&self.lines, &mut self.format.clone(), &self.arena);
        (self.lines.meta(), self.arena.current::<T>(again))
    }

    fn decode_again<'a>(&self, bytes: &'a [u8]) -> Option<Result<T::View<'a>, String>> {
        self.decode_kept(bytes, Lender::LEAKING)
    }

    fn decode_again_borrowed<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> Option<Result<T::View<'a>, String>> {
        self.arena.clear();
        self.decode_kept(bytes, self.arena.lender())
    }

    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<T>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        self.lines.probe_with(partition, false, cx, &mut sampler(&mut self.format, samples))
    }

    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<T>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        self.lines.probe_with(partition, true, cx, &mut sampler(&mut self.format, samples))
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.lines.set_order(order)
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.lines.ask_for_ends(partitions);
    }

    forward! { lines:
        fn positions(&self) -> Vec<Partition>;
        fn has_failed_for_good(&self) -> bool;
        fn is_read_once(&self, partition: u32) -> bool;
        fn is_unread(&self, partition: u32) -> bool;
        fn is_read_through(&self, partition: u32) -> Option<bool>;
        fn lacks_file(&self) -> bool;
        fn silent_since(&self, partition: u32) -> Option<WallTime>;
        fn taken_number(&self) -> Option<u32>;
        fn is_caught_up(&self) -> bool;
        fn bytes_read(&self) -> u64;
        fn keyed_state(&self) -> Option<&dyn Any>;
        fn unreadable_input(&self) -> Option<String>;
        fn figures(&self) -> Vec<ConnectorFigure>;
    }

    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        self.lines.keyed_state_mut()
    }

    fn notice(&mut self) -> Option<String> {
        self.lines.notice()
    }
}
