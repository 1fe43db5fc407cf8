//! Reads the ranges of files that one task has: one after the other, or as the engine orders them.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;

use gear_connectors::formats::Decodable;
use gear_connectors::internal::{Arena, Arrivals, Doubts, begin_record, check_times, versioned};
use gear_core::api::record::Meta;
use gear_core::api::source::{
    ARRIVALS, Advance, ConnectorFigure, Partition, Probed, ReadOrder, Samples, Source,
    SourceContext,
};
use gear_core::effect::IoErrorKind;
use gear_core::time::{Duration, EventTime};

use super::file::{Pause, Position, Range, ReadOptions};
use super::follow::Following;

pub(crate) const TAG: u8 = b'Q';
const VERSION: u8 = 3;
/// Interval between looks for the answer of a server, or for the end of a pause.
const POLL: Duration = Duration::from_millis(10);
/// The rows that a scan gives in one time slice.
const SCANNED_ROWS: usize = 4_096;

pub(crate) fn encode(position: &Position) -> Vec<u8> {
    versioned::encode(TAG, VERSION, position).expect("postcard encodes numbers")
}

pub(crate) fn decode_position(what: &str, bytes: &[u8]) -> Result<Position, String> {
    match bytes.get(1) {
        Some(1 | 2) => crate::migrate::position(what, bytes),
        _ => versioned::decode(TAG, VERSION, what, bytes),
    }
}

/// The file of a partition, the index of its range, and its position.
pub(crate) fn decode(partition: &Partition) -> Result<(&str, Option<u64>, Position), String> {
    let what = format!("the position of `{}`", partition.name);
    if let Some(path) = Arrivals::path_of(&partition.name) {
        let saved = partition.position.as_deref().filter(|it| !it.is_empty());
        let position = saved.map(|it| decode_position(&what, it)).transpose()?;
        return Ok((path, None, position.unwrap_or_default()));
    }
    let saved = partition.position.as_deref().unwrap_or_default();
    let position = decode_position(&what, saved)?;
    let parts = partition.name.rsplit_once('#');
    let parts = parts.and_then(|(path, index)| Some((path, Some(index.parse().ok()?), position)));
    parts.ok_or_else(|| versioned::damaged(&what))
}

#[cold]
fn warn_of_null_as_text(range: &Range, doubts: &mut Doubts) {
    let Some(field) = &range.assembly().null_as_text else { return };
    doubts.once(&format!("{field}=NULL"), || {
        Some(format!(
            "the field `{field}` gets the text `NULL` from the folder of `{}`. DuckDB up to 1.4 \
             writes this name for null: if that is meant, write the files with a later version, or \
             map the text in the job",
            range.path.escape_debug()
        ))
    });
}

/// Reads the partitions of a [`ParquetSource`](super::ParquetSource) that one task has.
pub struct ParquetReader<T> {
    options: ReadOptions,
    following: Option<Following>,
    partitions: Vec<Partition>,
    /// The partitions before this one are done.
    unfinished: usize,
    /// The partition that is being read.
    number: usize,
    range: Option<(Range, Position)>,
    /// The partitions that come first, and whether the others are paused.
    order: Vec<u32>,
    pauses_others: bool,
    /// True at the start, after the end of a partition, and after the engine has changed the order.
    must_choose: bool,
    /// The scan that is under way.
    scanned: Option<(u32, Range, Position)>,
    /// The last probe, until the task reads on. Ranges of the same file share its footer.
    probed: Option<(u32, Range, Position)>,
    arena: Arena,
    records: PhantomData<fn() -> T>,
    /// The bytes of the ranges that are done.
    bytes: u64,
    is_refused: bool,
    doubts: Doubts,
    /// True until a record of the present range is decoded.
    is_first: bool,
}

impl<T> fmt::Debug for ParquetReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParquetReader").field("number", &self.number).finish_non_exhaustive()
    }
}

impl<T: Decodable> ParquetReader<T> {
    pub(crate) fn new(options: ReadOptions, following: Option<Following>) -> Self {
        Self {
            options,
            following,
            partitions: Vec::new(),
            unfinished: 0,
            number: 0,
            range: None,
            order: Vec::new(),
            pauses_others: false,
            must_choose: true,
            scanned: None,
            probed: None,
            arena: Arena::default(),
            records: PhantomData,
            bytes: 0,
            is_refused: false,
            doubts: Doubts::default(),
            is_first: true,
        }
    }

    #[inline]
    const fn meta(&self) -> Meta {
        Meta { at: EventTime::MIN, partition: self.number as u32 }
    }

    fn arrivals(&self) -> Option<&Arrivals> {
        self.following.as_ref().map(|it| &it.arrivals)
    }

    /// A partition, from where the task has left it.
    fn begin(&self, number: usize) -> Result<(Range, Position), String> {
        let (path, index, position) = decode(&self.partitions[number])?;
        Ok((Range::new(path.into(), index, self.options.clone()), position))
    }

    /// Saves the position of the present partition, and frees its row group.
    fn leave(&mut self) {
        if let Some((range, position)) = self.range.take() {
            self.partitions[self.number].position = Some(encode(&position));
            self.bytes += range.bytes_read();
        }
    }

    /// Chooses the partition to read, or returns that the task ends or waits. It leaves a row
    /// group half read only for a pause, because it then has to decode it again.
    #[cold]
    fn choose(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<Advance>, String> {
        self.probed = None;
        if let Some(following) = &mut self.following
            && let Some(advance) = following.poll(&mut self.partitions, cx)?
        {
            self.unfinished = 0;
            return Ok(Some(advance));
        }
        let is_open = |number: &usize| {
            self.partitions.get(*number).is_some_and(|it| !it.done && it.name != ARRIVALS)
        };
        let Some(unfinished) = (self.unfinished..self.partitions.len()).find(is_open) else {
            let due = self.arrivals().and_then(Arrivals::due);
            return Ok(Some(due.map_or(Advance::End, Advance::Wait)));
        };
        let may_continue = !self.pauses_others || self.order.contains(&(self.number as u32));
        let first = self.order.iter().map(|number| *number as usize).find(is_open);
        let yields = |range: &Range| first.is_some_and(|it| it != self.number) && range.may_yield();
        if self.range.as_ref().is_none_or(|(range, _)| yields(range)) || !may_continue {
            let Some(next) = first.or((!self.pauses_others).then_some(unfinished)) else {
                return Ok(Some(Advance::Wait(cx.now + POLL)));
            };
            self.leave();
            (self.number, self.range, self.is_first) = (next, Some(self.begin(next)?), true);
        }
        (self.unfinished, self.must_choose) = (unfinished, false);
        Ok(None)
    }

    #[cold]
    fn without_row(&mut self, pause: Pause, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let (range, position) = self.range.as_ref().expect("a range has paused");
        let failure = match pause {
            Pause::Busy => {
                self.must_choose |= range.may_yield();
                return Ok(Advance::Wait(cx.now));
            }
            Pause::Io(error) if error.kind == IoErrorKind::Unavailable => {
                return Ok(Advance::Wait(cx.now + POLL));
            }
            Pause::Io(error) => Some(error.to_string()),
            Pause::Refused(reason) => {
                self.is_refused = self.following.is_none();
                Some(format!("the file `{}` cannot be read: {reason}", range.path.escape_debug()))
            }
            Pause::End => None,
        };
        let partition = &mut self.partitions[self.number];
        match (&mut self.following, failure) {
            (None, None) => {}
            (None, Some(reason)) => return Err(reason),
            (Some(following), None) => {
                partition.name = String::new();
                following.arrivals.end(&range.path);
            }
            (Some(following), Some(reason)) => {
                // Without a position, a corrected file can take its place.
                let position = (position.group > 0 || position.rows > 0).then(|| encode(position));
                let name = std::mem::take(&mut partition.name);
                following.arrivals.fail(Partition { name, position, done: false }, &reason, cx)?;
            }
        }
        self.leave();
        (self.partitions[self.number].done, self.must_choose) = (true, true);
        Ok(Advance::PartitionEnd(self.number as u32))
    }

    /// The quarantine gets the row as JSON.
    #[cold]
    fn malformed(&self, reason: &str) -> Advance {
        let (range, Position { group, rows, .. }) = self.range.as_ref().expect("it has a row");
        let lender = self.arena.lender();
        let bytes = match range.whole_record::<serde_json::Value>(lender) {
            Ok(json) => json.to_string().into(),
            Err(_) => range.whole_row(lender).to_vec(),
        };
        let position = format!("row {rows} of row group {}", group + 1);
        let reason = format!("{position} of `{}`: {reason}", range.path);
        Advance::Malformed { partition: self.number as u32, position, bytes, reason }
    }
}

impl<T: Decodable> Source for ParquetReader<T> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        for partition in partitions {
            let was_followed =
                partition.name == ARRIVALS || Arrivals::path_of(&partition.name).is_some();
            if was_followed != self.following.is_some() {
                self.is_refused = true;
                let reason = "`.follow()` was added or removed, so the saved positions do not fit; \
                              undo that, or start over with --fresh";
                return Err(reason.to_owned());
            }
            self.following.iter_mut().try_for_each(|it| it.arrivals.open(partition))?;
        }
        self.partitions = partitions.to_vec();
        Ok(())
    }

    fn probe(
        &mut self,
        partition: u32,
        _: &mut dyn Samples<T>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let (Some(column), Ok((mut range, mut position))) =
            (&self.options.time_column, self.begin(partition as usize))
        else {
            return Probed::Unknown;
        };
        if let Some((_, last, at)) = self.probed.take().filter(|it| it.1.path == range.path) {
            let index = std::mem::replace(&mut range, last).index;
            (range.index, position.len) = (index, at.len);
        }
        let probed = match range.open::<T::View<'static>>(&mut position, cx.files) {
            Ok(()) => Probed::Done,
            Err(Pause::Busy) => Probed::Later(cx.now),
            Err(Pause::Io(error)) if error.kind == IoErrorKind::Unavailable => {
                Probed::Later(cx.now + POLL)
            }
            Err(Pause::End | Pause::Io(_) | Pause::Refused(_)) => return Probed::Unknown,
        };
        if let Some(lack) = range.lack_of_statistics() {
            self.doubts.once(lack, || {
                Some(format!(
                    "the time column `{}` is of no use in `{}`: {lack}. Windows stay open until \
                     such files have been read",
                    column.name.escape_debug(),
                    range.path.escape_debug()
                ))
            });
        }
        self.probed = Some((partition, range, position));
        probed
    }

    fn earliest(&self, partition: u32) -> Option<EventTime> {
        match (&self.probed, &self.range) {
            (Some((probed, range, at)), _) if *probed == partition => range.earliest(at),
            (_, Some((range, at))) if self.number == partition as usize => range.earliest(at),
            _ => None,
        }
    }

    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<T>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        let (mut range, mut position) = match self.scanned.take() {
            Some((scanned, range, position)) if scanned == partition => (range, position),
            _ => match self.begin(partition as usize) {
                Ok(begun) => begun,
                Err(_) => return Probed::Unknown,
            },
        };
        let (mut arena, mut at) = (Arena::default(), cx.now);
        for _ in 0..SCANNED_ROWS {
            arena.clear();
            let found = match range.advance::<T::View<'static>>(&mut position, cx.files) {
                Ok(()) => range.record(arena.lender()).ok(),
                Err(Pause::Busy) => break,
                Err(Pause::End) => return Probed::Done,
                Err(Pause::Io(error)) if error.kind == IoErrorKind::Unavailable => {
                    at = cx.now + POLL;
                    break;
                }
                Err(Pause::Io(_) | Pause::Refused(_)) => return Probed::Unknown,
            };
            if let Some(record) = found {
                samples.take(0, Meta { at: EventTime::MIN, partition }, record);
            }
        }
        self.scanned = Some((partition, range, position));
        Probed::Later(at)
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        order.partitions.clone_into(&mut self.order);
        (self.pauses_others, self.must_choose) = (order.pauses_others, true);
        self.following.iter_mut().for_each(|it| it.arrivals.keeps_order = order.is_strict);
        true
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
        if self.must_choose
            && let Some(advance) = self.choose(cx)?
        {
            return Ok(advance);
        }
        let meta = self.meta();
        let (range, position) = self.range.as_mut().expect("a partition has been chosen");
        if let Err(pause) = range.advance::<T::View<'static>>(position, cx.files) {
            return self.without_row(pause, cx);
        }
        self.arena.clear();
        begin_record();
        let decoded = range.record(self.arena.lender());
        let reason = match decoded.and_then(|record| check_times().map(|()| record)) {
            Ok(record) => {
                let input = || format!("`{}`", range.path.escape_debug());
                if std::mem::take(&mut self.is_first) {
                    self.doubts.lacks(&range.assembly().plan.lacking::<T::View<'_>>(), input());
                    warn_of_null_as_text(range, &mut self.doubts);
                }
                take(meta, record);
                return Ok(Advance::Record);
            }
            Err(reason) => reason,
        };
        Ok(self.malformed(&reason))
    }

    fn current(&self) -> (Meta, T::View<'_>) {
        let again = || self.range.as_ref()?.0.record(self.arena.lender()).ok();
        (self.meta(), self.arena.current::<T>(again))
    }

    fn positions(&self) -> Vec<Partition> {
        let mut partitions = self.partitions.clone();
        if let Some((_, position)) = &self.range {
            partitions[self.number].position = Some(encode(position));
        }
        self.arrivals().inspect(|it| it.save(&mut partitions));
        partitions
    }

    fn keyed_state(&self) -> Option<&dyn Any> {
        self.arrivals()?.keyed_state()
    }

    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        self.following.as_mut()?.arrivals.keyed_state_mut()
    }

    fn taken_number(&self) -> Option<u32> {
        self.following.as_ref()?.taken
    }

    fn is_caught_up(&self) -> bool {
        self.arrivals().is_none_or(Arrivals::is_caught_up)
    }

    fn unreadable_input(&self) -> Option<String> {
        self.arrivals()?.unreadable_input()
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.arrivals().map(Arrivals::figures).unwrap_or_default()
    }

    fn notice(&mut self) -> Option<String> {
        self.doubts.take().or_else(|| self.following.as_mut()?.arrivals.notice())
    }

    fn has_failed_for_good(&self) -> bool {
        self.is_refused
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.partitions.get(partition as usize).is_some_and(|partition| !partition.done)
            && !self.arrivals().is_some_and(Arrivals::is_caught_up)
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        let mut asked = partitions.iter().filter_map(|it| self.partitions.get(*it as usize));
        if let Some(following) = &mut self.following
            && asked.any(|partition| partition.name == ARRIVALS)
        {
            following.arrivals.ask_for_end();
        }
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        let partition = self.partitions.get(partition as usize)?;
        let arrivals = self.arrivals().filter(|_| partition.name == ARRIVALS);
        Some(arrivals.map_or(partition.done, Arrivals::is_read_through))
    }

    fn lacks_file(&self) -> bool {
        self.partitions.iter().all(|partition| partition.name == ARRIVALS)
    }

    fn bytes_read(&self) -> u64 {
        self.bytes + self.range.as_ref().map_or(0, |(range, _)| range.bytes_read())
    }
}
