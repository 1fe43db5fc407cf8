//! Sample records, from which the engine learns at which event time a partition begins, and whether
//! it is in the order of its time.
//!
//! A [`Prober`] has a reader of its own, and opens it on a split that begins at each place. So
//! samples are framed, decoded and put behind their header like all records, and the reader of the
//! task keeps its positions and its notices.

use gear_core::api::source::{Advance, Probed, Source, SourceContext};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;
use gear_core::time::EventTime;

use super::part::Part;
use super::short_reads::ShortReads;
use crate::files::UNAVAILABLE_POLL;
use crate::files::follow::listing::{ListingCache, LogFile};
use crate::files::follow::tail::Tail;
use crate::files::partition::name;
use crate::files::text::access::look;
use crate::fs::capabilities;
use crate::fs::identity::is_of_restored;

/// Bytes per read: a few dozen records of the usual size.
pub(super) const READ_BYTES: usize = 8 * 1_024;
/// How many places are probed behind the first one.
const FURTHER_PLACES: u32 = 4;
/// The most bytes of records that are given from one place.
const GIVEN_BYTES_MAX: usize = 256 * 1_024;
/// A place is left when this much was read there: more than a block of bzip2 or the longest line.
const READ_BYTES_MAX: u64 = 2 * 1_024 * 1_024;

/// A reader from which samples are taken.
pub(crate) trait Sampled: Source {
    /// The offset behind the current record in the current file.
    fn offset(&self) -> u64;

    /// The length of the current record.
    fn record_bytes(&self) -> usize;
}

/// Takes the current record of a reader as a sample from a place. True if it wants the next one
/// too.
pub(crate) type TakeSample<'a, R> = dyn FnMut(u32, Meta, &R) -> bool + 'a;

/// Takes samples from one partition after the other.
pub(crate) struct Prober<R> {
    reader: R,
    folders: ListingCache,
    /// The probe that had to wait.
    waiting: Option<Probe>,
}

/// The bytes of a file from which the samples of a partition come, and how far they are taken.
struct Probe {
    partition: u32,
    path: String,
    start: u64,
    end: u64,
    /// True for a followed file whose last line may be unfinished.
    may_grow: bool,
    has_sample: bool,
    place: Place,
}

/// The place at which samples are being taken.
#[derive(Default)]
struct Place {
    number: u32,
    /// Bytes that were read from the file here.
    read: u64,
    /// Bytes of the records that were found here.
    given: usize,
}

/// Why no further sample comes from a place.
enum Left {
    Enough,
    /// The partition has no more records.
    AtEnd,
    /// The probe cannot continue now.
    Stopped(Probed),
}

impl Probe {
    fn new(partition: u32, path: &str, start: u64, end: u64, may_grow: bool) -> Self {
        let (path, place) = (path.to_owned(), Place::default());
        Self { partition, path, start, end, may_grow, has_sample: false, place }
    }

    /// The number and the offset of the next place that is not before the offset `reached`.
    fn next_place(&self, reached: u64) -> Option<(u32, u64)> {
        let step = self.end.saturating_sub(self.start) / u64::from(FURTHER_PLACES);
        let offset = |number: u32| match number {
            FURTHER_PLACES => self.end - (step / 2).min(READ_BYTES as u64),
            _ => self.start + step * u64::from(number),
        };
        let mut places = (self.place.number + 1..=FURTHER_PLACES).map(|it| (it, offset(it)));
        places.find(|(_, offset)| (reached..self.end).contains(offset))
    }
}

impl<R: Sampled> Prober<R> {
    /// `reader` has the options of the source, and no partitions.
    pub(crate) fn new(reader: R) -> Self {
        Self { reader, folders: ListingCache::default(), waiting: None }
    }

    /// Gives samples of the partition with this number, or continues with them. If it `scans`, all
    /// records are samples.
    pub(crate) fn probe(
        &mut self,
        number: u32,
        part: &Part,
        scans: bool,
        take: &mut TakeSample<'_, R>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let waiting = self.waiting.take().filter(|probe| probe.partition == number);
        let mut probe = match waiting.map_or_else(|| self.begin(number, part, cx), Ok) {
            Ok(probe) => probe,
            Err(probed) => return probed,
        };
        loop {
            match self.sample(&mut probe, take, cx) {
                Left::Stopped(probed) => {
                    self.waiting = matches!(probed, Probed::Later(_)).then_some(probe);
                    return probed;
                }
                Left::Enough if scans => {
                    self.waiting = Some(Probe { place: Place::default(), ..probe });
                    return Probed::Later(cx.now);
                }
                Left::AtEnd if probe.has_sample || part.split().is_some() => return Probed::Done,
                // The first record is further on, or in the next file of the log.
                _ if !probe.has_sample => return Probed::Unknown,
                Left::AtEnd | Left::Enough => {}
            }
            let Some((place, offset)) = probe.next_place(self.reader.offset()) else {
                return Probed::Done;
            };
            // In a file that cannot be entered in the middle, such a split ends at once.
            probe.place = Place { number: place, ..Place::default() };
            if !self.open(Partition::new(&name(&probe.path, offset, Some(probe.end))), cx) {
                return Probed::Unknown;
            }
        }
    }

    /// Opens the reader at the position of a partition. The error is the result of a probe that has
    /// nothing to read.
    fn begin(
        &mut self,
        number: u32,
        part: &Part,
        cx: &mut SourceContext<'_>,
    ) -> Result<Probe, Probed> {
        let stopped = |error: &IoError, now| match error.kind {
            IoErrorKind::Unavailable => Probed::Later(now + UNAVAILABLE_POLL),
            _ => Probed::Unknown,
        };
        let (probe, first) = match part {
            Part::Split(split) if split.is_once() => return Err(Probed::Unknown),
            Part::Split(split) if split.is_object => {
                let (path, from) = (&split.cursor.path, split.cursor.offset);
                let len = cx.files.stat(path).map_err(|error| stopped(&error, cx.now))?.len;
                let first = Partition { name: name(path, 0, Some(len)), ..part.partition(&[]) };
                (Probe::new(number, path, from, len, false), first)
            }
            Part::Split(split) => {
                let (path, from) = (&split.cursor.path, split.cursor.offset);
                (Probe::new(number, path, from, split.end, false), part.partition(&[]))
            }
            Part::Tail(tail) => {
                let log = first_file(tail, &mut self.folders, cx);
                let log = log.map_err(|error| stopped(&error, cx.now))?.ok_or(Probed::Unknown)?;
                let (path, len) = (&log.file.path, log.file.len);
                let probe = Probe::new(number, path, 0, len, !log.is_compressed);
                (probe, Partition::new(&name(path, 0, Some(len))))
            }
            Part::Discovery(_) | Part::Arrivals | Part::Free => return Err(Probed::Done),
        };
        if self.open(first, cx) { Ok(probe) } else { Err(Probed::Unknown) }
    }

    fn open(&mut self, split: Partition, cx: &mut SourceContext<'_>) -> bool {
        while self.reader.notice().is_some() {}
        self.reader.open(&[split], cx).is_ok()
    }

    /// Gives the records of the present place.
    fn sample(
        &mut self,
        probe: &mut Probe,
        take: &mut TakeSample<'_, R>,
        cx: &mut SourceContext<'_>,
    ) -> Left {
        let (place, now, wall) = (&mut probe.place, cx.now, cx.wall);
        while place.given < GIVEN_BYTES_MAX && place.read < READ_BYTES_MAX {
            let mut files = ShortReads::new(cx.files, READ_BYTES).hiding_end(probe.may_grow);
            let advance = self.reader.advance(&mut SourceContext { now, wall, files: &mut files });
            place.read += files.read;
            match advance {
                Ok(Advance::Record) => {
                    let meta = Meta { at: EventTime::MIN, partition: probe.partition };
                    probe.has_sample = true;
                    if !take(place.number, meta, &self.reader) {
                        break;
                    }
                }
                Ok(Advance::Malformed { .. } | Advance::NewPartition(_)) => {}
                Ok(Advance::Wait(_)) if files.has_met_end => return Left::AtEnd,
                Ok(Advance::Wait(until)) => return Left::Stopped(Probed::Later(until)),
                Ok(Advance::PartitionEnd(_) | Advance::End) => return Left::AtEnd,
                Err(_) => return Left::Stopped(Probed::Unknown),
            }
            place.given += self.reader.record_bytes() + 1;
        }
        Left::Enough
    }
}

/// The file with whose first line a tail begins. `None` if only reading can show that.
fn first_file(
    tail: &Tail,
    folders: &mut ListingCache,
    cx: &mut SourceContext<'_>,
) -> Result<Option<LogFile>, IoError> {
    let path = &tail.cursor.path;
    if tail.cursor.offset > 0 {
        return Ok(None);
    }
    let here = look(path, cx.files)?;
    if !capabilities(path).keeps_identity {
        return Ok(here.map(LogFile::plain));
    }
    let Some(identity) = tail.cursor.identity else { return Ok(None) };
    let log = folders.log(path, here.as_ref(), cx.now, cx.files)?;
    let mut is_its = |file: &_| is_of_restored(identity, file, cx.files);
    if let Some(old) = log.rotated().iter().find(|old| is_its(&old.file)) {
        return Ok(Some(old.clone()));
    }
    // If the log has been copied and truncated, its first lines are in the copy.
    let has_own_old_files = !log.is_numbered || tail.history.mark().is_some();
    let may_be_copied =
        has_own_old_files && tail.history.place(log.rotated()) < log.rotated().len();
    Ok(here.filter(|here| is_its(here) && !may_be_copied).map(LogFile::named))
}
