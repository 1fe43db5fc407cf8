//! Reads the partitions of a file source that one task has.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_core::api::Record;
use gear_core::api::source::{Advance, Probed, ReadOrder, Samples, Source, SourceContext};
use gear_core::flow::chain::push::Meta;
use gear_core::message::Partition;
use gear_core::time::{EventTime, Time, WallTime};

use super::order::Order;
use super::partition::{Part, ReadError};
use super::patterns::Patterns;
use super::probe::{Prober, TakeSample};
use super::turn::Turn;
use crate::faults::{Fault, Faults, NoFaults};
use crate::files::follow::Following;
use crate::files::follow::discovery::Lister;
use crate::files::follow::rotation::{ListingCache, is_one_of_log};
use crate::files::follow::tail::{Scope, Tail};
use crate::files::text::decoded::Coded;
use crate::files::text::kind::Encoding;
use crate::files::text::layout::{Detect, Layout};
use crate::files::text::lines::{Line, Lines, NextLine};
use crate::files::text::records::Framing;
use crate::files::text::warnings::{WarningsGiven, hint_for_long};
use crate::files::{CHUNK_BYTES, COUNTED_BYTES_MAX, MALFORMED_BYTES_KEPT};
use crate::hdfs::is_hdfs;

/// Reads the partitions of one task: followed files in turn and all others one after the other, or
/// in the order of their event time.
pub struct FilesReader<L: Line + ?Sized = str, F: Faults = NoFaults> {
    pub(crate) parts: Vec<Part>,
    /// The partition whose lines are in the buffer, as an index into `parts`.
    pub(crate) part: usize,
    /// Offset in the file at which the buffer begins.
    pub(crate) base: u64,
    pub(crate) lines: Lines,
    pub(crate) line_bytes_max: usize,
    pub(crate) encoding: Encoding,
    pub(crate) framing: Framing,
    /// The source gives the header of a file with each of its rows.
    pub(crate) has_header: bool,
    /// Finds out how each file is written, for a source of typed records. It then takes the place
    /// of `framing`, and rows are given without their header.
    pub(crate) detect: Option<Detect>,
    /// The path and the layout of the last split that was begun. The next is often of the same
    /// file.
    pub(crate) last_layout: Option<(String, Arc<Layout>)>,
    /// The current row behind its header.
    pub(crate) named: Lines,
    pub(crate) patterns: Patterns,
    pub(crate) folders: ListingCache,
    /// The files in the positions of the first version of Gear, which had no partition for some old
    /// files.
    pub(crate) earlier: BTreeSet<u64>,
    /// The number of the partition that stands for later files, if this task has it.
    pub(crate) discovery: Option<usize>,
    /// What the engine has to know before the next record. A new partition may take the number of
    /// one that is forgotten.
    pub(crate) pending: VecDeque<(Advance, Option<u32>)>,
    /// The number that the last new partition has taken.
    pub(crate) taken: Option<u32>,
    /// The numbers of forgotten partitions.
    pub(crate) free: Vec<u32>,
    /// What the user has to know; at most one for each partition.
    pub(crate) notices: Vec<String>,
    pub(crate) told: WarningsGiven,
    /// Bytes of the lines that earlier buffers held.
    pub(crate) read: u64,
    /// Since when the files have been unavailable.
    pub(super) unavailable_since: Option<Time>,
    /// When the user is told again that files are unavailable.
    pub(super) notice_at: Option<Time>,
    pub(super) turn: Turn,
    /// Which partitions come first; `None` unless the engine has said so.
    pub(crate) order: Option<Order>,
    /// About how much text the buffer gets at a time.
    pub(crate) piece_bytes: usize,
    /// Takes samples until the first record is read.
    pub(super) prober: Option<Box<Prober<L, F>>>,
    /// True for the reader of a prober: its messages are dropped, and it may miss records.
    pub(crate) takes_samples: bool,
    /// It has failed, and no later try can succeed.
    is_lost: bool,
    kind: PhantomData<fn() -> (*const L, F)>,
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    pub(crate) fn new(
        patterns: &[String],
        line_bytes_max: usize,
        encoding: Encoding,
        framing: Framing,
        has_header: bool,
    ) -> Self {
        Self {
            parts: Vec::new(),
            part: 0,
            base: 0,
            lines: Lines::new(),
            line_bytes_max,
            encoding,
            framing,
            has_header,
            detect: None,
            last_layout: None,
            named: Lines::new(),
            patterns: Patterns::new(patterns),
            folders: ListingCache::default(),
            earlier: BTreeSet::new(),
            discovery: None,
            pending: VecDeque::new(),
            taken: None,
            free: Vec::new(),
            notices: Vec::new(),
            told: WarningsGiven::default(),
            read: 0,
            unavailable_since: None,
            notice_at: None,
            turn: Turn::default(),
            order: None,
            piece_bytes: CHUNK_BYTES,
            prober: None,
            takes_samples: false,
            is_lost: false,
            kind: PhantomData,
        }
    }

    /// A reader that finds the same records in a file as this one.
    fn for_probes(&self) -> Self {
        let Self { line_bytes_max, encoding, framing, has_header, .. } = *self;
        let reader = Self::new(&[], line_bytes_max, encoding, framing, has_header);
        Self { takes_samples: true, detect: self.detect.clone(), ..reader }
    }
}

impl<L: Line + ?Sized, F: Faults> fmt::Debug for FilesReader<L, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilesReader").field("parts", &self.parts).finish_non_exhaustive()
    }
}

impl<L: Line + ?Sized, F: Faults> Source for FilesReader<L, F> {
    type Out = L::Out;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        let parts = partitions.iter().map(|it| Part::open(it, cx.files)).collect::<Result<_, _>>();
        self.parts = parts.map_err(|error| self.failed(error))?;
        (self.part, self.base) = (0, 0);
        self.lines.take();
        if let Some(part) = self.parts.iter().find(|it| self.has_header && it.has_lost_header()) {
            self.is_lost = true;
            return Err(format!(
                "{} cannot be read again, and the names of its columns are in the part that the \
                 job has read already; start over with --fresh",
                part.cursor().path
            ));
        }
        self.open_tails(cx.now);
        self.open_discovery();
        Ok(())
    }

    fn has_failed_for_good(&self) -> bool {
        self.is_lost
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
        self.probe_with(partition, cx, &mut |place, meta, reader| {
            samples.take(place, meta, reader.current().1)
        })
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.order.get_or_insert_default().set(order);
        true
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.next_record(cx)
    }

    #[inline]
    fn current(&self) -> (Meta, <L::Out as Record>::View<'_>) {
        let lines =
            if self.has_header && self.detect.is_none() { &self.named } else { &self.lines };
        (self.meta(), L::view(lines))
    }

    fn positions(&self) -> Vec<Partition> {
        let is_ahead = F::has(Fault::PositionOfReadAhead);
        let read = if is_ahead { self.lines.owned_bytes() } else { self.lines.read() };
        let position = |(number, part): (usize, &Part)| {
            part.partition(if number == self.part { read } else { &[] })
        };
        self.parts.iter().enumerate().map(position).collect()
    }

    fn is_unread(&self, partition: u32) -> bool {
        let part = self.parts.get(partition as usize).filter(|part| !part.is_done());
        part.is_some_and(|part| match part {
            Part::Split(split) => partition as usize != self.part && !split.is_once(),
            // Without an order, all followed files are looked at again and again.
            part => self.order.as_ref().is_some_and(|order| order.has_passed_over(part)),
        })
    }

    fn silent_since(&self, partition: u32) -> Option<WallTime> {
        self.parts.get(partition as usize)?.tail()?.silent_since
    }

    fn taken_number(&self) -> Option<u32> {
        self.taken
    }

    /// Files may be away, may not be known yet, or may wait until their folder has been listed.
    fn is_caught_up(&self) -> bool {
        let is_known = |part: &Part| match part {
            Part::Tail(tail) => tail.missed.is_none(),
            Part::Discovery(discovery) => discovery.known.is_complete(),
            Part::Split(_) | Part::Free => true,
        };
        self.unavailable_since.is_none()
            && self.pending.is_empty()
            && self.lister().is_none_or(Lister::has_listed)
            && self.parts.iter().all(is_known)
    }

    fn bytes_read(&self) -> u64 {
        let cursor = self.parts.get(self.part).and_then(Part::file);
        let is_coded = cursor.is_some_and(|cursor| cursor.coded.is_some());
        self.read + if is_coded { 0 } else { self.lines.consumed() as u64 }
    }

    fn notice(&mut self) -> Option<String> {
        self.notices.pop()
    }
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// As [`Source::probe`], with a function that finds each sample in a reader.
    pub(super) fn probe_with(
        &mut self,
        partition: u32,
        cx: &mut SourceContext<'_>,
        take: &mut TakeSample<'_, L, F>,
    ) -> Probed {
        let Some(part) = self.parts.get(partition as usize) else { return Probed::Unknown };
        let prober = self.prober.take().unwrap_or_else(|| Box::new(Prober::new(self.for_probes())));
        self.prober.insert(prober).probe(partition, part, take, cx)
    }

    /// Prepares the followed files that [`Source::open`] has restored.
    fn open_tails(&mut self, now: Time) {
        for tail in self.parts.iter_mut().filter_map(Part::tail_mut) {
            tail.last_data_at = now;
            // The source follows the log too, and another file soon has the name of a rotated one.
            if is_one_of_log(&self.patterns, &tail.cursor.path) {
                tail.keep_to_one_file();
            }
        }
        let is_earlier = |tail: &&Tail| {
            tail.before.is_none() && !tail.cursor.done && !is_hdfs(&tail.cursor.path)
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
        let others = self.parts.iter().filter(|part| !part.tail().is_some_and(Tail::is_alone));
        let paths: Vec<String> = others.filter_map(Part::file).map(|it| it.path.clone()).collect();
        if let Part::Discovery(discovery) = &mut self.parts[number] {
            discovery.known.add_paths(paths.iter().map(String::as_str));
        }
    }

    /// The offset behind the current record in the current file.
    pub(crate) fn offset(&self) -> u64 {
        let cursor = self.parts.get(self.part).and_then(Part::file);
        cursor.map_or(0, |cursor| cursor.offset) + self.lines.consumed() as u64
    }

    pub(crate) fn lister(&self) -> Option<&Lister> {
        match &self.parts[self.discovery?] {
            Part::Discovery(discovery) => Some(&discovery.lister),
            _ => None,
        }
    }

    /// What follows the log of the current partition; `None` unless that is a tail.
    pub(super) fn following(&mut self) -> Option<Following<'_, F>> {
        Some(Following {
            number: self.part,
            tail: self.parts[self.part].tail_mut()?,
            patterns: &self.patterns,
            folders: &mut self.folders,
            earlier: &self.earlier,
            pending: &mut self.pending,
            notices: &mut self.notices,
            told: &mut self.told,
            faults: PhantomData,
        })
    }

    #[inline]
    pub(super) fn next_record(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        match self.lines.advance::<L>(self.line_bytes_max) {
            NextLine::Line if self.has_header => self.with_header(cx),
            NextLine::Line => Ok(Advance::Record),
            found => self.without_line(found, cx),
        }
    }

    #[cold]
    pub(crate) fn without_line(
        &mut self,
        found: NextLine,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        match found {
            NextLine::Line => Ok(Advance::Record),
            NextLine::NotUtf8 => {
                let reason = self.not_utf8(cx);
                Ok(self.malformed(reason))
            }
            NextLine::TooLong => Ok(self.malformed(self.too_long(self.lines.line()))),
            NextLine::Nothing => self.refill(cx),
        }
    }

    pub(super) fn too_long(&self, line: &[u8]) -> String {
        format!(
            "the line is longer than {} bytes; `.line_bytes_max(..)` of the source sets this \
             limit{}",
            self.line_bytes_max,
            hint_for_long(line, self.framing())
        )
    }

    fn not_utf8(&mut self, cx: &mut SourceContext<'_>) -> String {
        let line = self.current_line(cx);
        format!(
            "{line} is not UTF-8; if the file has another encoding, name it with `.encoding(..)` \
             of the source, or convert the file with `iconv`"
        )
    }

    /// Where the current line comes from.
    #[inline]
    pub(crate) const fn meta(&self) -> Meta {
        Meta { at: EventTime::MIN, partition: self.part as u32 }
    }

    /// Where the current line begins in the text of its file.
    #[inline]
    pub(crate) fn line_offset(&self) -> u64 {
        self.base + self.lines.line_start() as u64
    }

    /// The current line and its file, for messages.
    pub(crate) fn current_line(&mut self, cx: &mut SourceContext<'_>) -> String {
        let at = self.line_offset();
        let number = self.line_number(at, cx);
        let path = &self.parts[self.part].cursor().path;
        match number {
            Some(number) => format!("line {number} of {path}"),
            None => format!("the line at byte {at} of {path}"),
        }
    }

    /// The number of the line at this offset, counted from 1. `None` if too much of the file would
    /// have to be read for it, or if the file is unavailable.
    pub(super) fn line_number(&mut self, at: u64, cx: &mut SourceContext<'_>) -> Option<u64> {
        let cursor = self.parts.get_mut(self.part).filter(|_| !self.takes_samples)?.cursor_mut();
        let coded = cursor.coded.as_deref();
        if let Some(before) = coded.and_then(Coded::lines_before) {
            return Some(before + self.lines.breaks_before() + 1);
        }
        let at = at + coded.map_or(0, Coded::mark);
        let (mut offset, mut breaks) = if cursor.counted.0 > at { (0, 0) } else { cursor.counted };
        if at - offset > COUNTED_BYTES_MAX {
            return None;
        }
        let most = |offset| usize::try_from(at - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let mut buffer = vec![0; most(offset)];
        while offset < at {
            let wanted = most(offset);
            let read = cx.files.read_at(&cursor.at, offset, &mut buffer[..wanted]).ok()?;
            if read == 0 {
                return None;
            }
            breaks += memchr::memchr_iter(b'\n', &buffer[..read]).count() as u64;
            offset += read as u64;
        }
        cursor.counted = (offset, breaks);
        Some(breaks + 1)
    }

    /// Reports the current line as malformed.
    fn malformed(&self, reason: String) -> Advance {
        let at = self.line_offset();
        let line = self.lines.line();
        self.malformed_at(at, line[..line.len().min(MALFORMED_BYTES_KEPT)].to_vec(), reason)
    }

    pub(super) fn malformed_at(&self, at: u64, bytes: Vec<u8>, reason: String) -> Advance {
        let position = format!("{}:{at}", self.parts[self.part].cursor().path);
        Advance::Malformed { partition: self.part as u32, position, bytes, reason }
    }

    /// The text of an error, for the user. Notes whether another try can help.
    pub(crate) fn failed(&mut self, error: ReadError) -> String {
        self.is_lost |= matches!(error, ReadError::Final(_));
        error.text()
    }
}
