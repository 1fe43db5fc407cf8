//! The partitions of one task of a kit's source. A partition's position is that of the last record
//! which the task has taken, not of the last one which its reader has pushed.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use gear_core::api::Record;
use gear_core::api::record::Meta;
use gear_core::api::source::{Advance, ConnectorFigure, Partition, Source, SourceContext};
use gear_core::id::Epoch;
use gear_core::time::{Duration, EventTime, Time};

use super::Reader;
use super::output::{Output, ReadItem, ReadQueue, SharedQueue};
use super::reporter::Reporter;
use super::state::QueuedState;
use crate::common::runtime::Polled;
use crate::common::versioned;
use crate::kit::{Failure, Outage};

const TAG: u8 = b'R';
const VERSION: u8 = 1;
/// Polling intervals: shortly after a reader has done something, and when all have long been quiet.
const BUSY_POLL: Duration = Duration::from_millis(1);
const QUIET_POLL: Duration = Duration::from_millis(10);
const QUIET_AFTER: Duration = Duration::from_millis(200);
/// The positions of this many epochs wait to be released. Without more, releases only come later.
const SAVED_MAX: usize = 16;

type ReaderCall = Polled<Result<(), Failure>>;

struct PartitionReader<P> {
    name: String,
    position: Option<P>,
    /// How often the position has moved in this start, and how often up to the released one.
    moves: u64,
    released: u64,
    state: ReaderState,
    queue: SharedQueue<P>,
    releasing: Option<ReaderCall>,
    outage: Outage,
    reporter: Reporter,
}

enum ReaderState {
    /// The next read begins at this time.
    Waiting(Time),
    Reading(ReaderCall),
    /// The read has returned. That counts when the task has taken what was pushed before.
    Returned(Result<(), Failure>),
    Done,
}

/// The position of each partition at a barrier, with its number of moves.
type SavedPositions<P> = Vec<(u64, Option<P>)>;

/// Reads the partitions of one task of a [`KitSource`](super::KitSource).
pub struct KitReader<R: Reader> {
    reader: Arc<R>,
    parts: Vec<PartitionReader<R::Position>>,
    /// The partition whose turn it is, and what its reader has pushed.
    turn: usize,
    queue: ReadQueue<R::Position>,
    current: Range<usize>,
    saved: VecDeque<(Epoch, SavedPositions<R::Position>)>,
    /// When a reader has last done something.
    active: Time,
    bytes: u64,
    notices: VecDeque<String>,
    is_stopped: bool,
}

impl<R: Reader> KitReader<R> {
    pub(super) fn new(reader: Arc<R>) -> Self {
        Self {
            reader,
            parts: Vec::new(),
            turn: 0,
            queue: ReadQueue::default(),
            current: 0..0,
            saved: VecDeque::new(),
            active: Time::ZERO,
            bytes: 0,
            notices: VecDeque::new(),
            is_stopped: false,
        }
    }

    /// Takes the next item of the queue that the engine has to hear of.
    #[inline]
    fn next_item(&mut self, now: Time) -> Option<Advance> {
        while !self.queue.items.is_empty() {
            if self.queue.state.as_mut().is_some_and(|state| !state.take_item()) {
                return Some(Advance::Wait(now));
            }
            let (position, item) = self.queue.items.pop_front()?;
            let advance = match item {
                ReadItem::Nothing => None,
                ReadItem::Record(range) => {
                    self.current = range;
                    Some(Advance::Record)
                }
                ReadItem::Malformed(bytes, reason) => {
                    let (partition, position) = (self.turn as u32, format!("{position:?}"));
                    Some(Advance::Malformed { partition, position, bytes, reason })
                }
            };
            let part = &mut self.parts[self.turn];
            (part.position, part.moves) = (Some(position), part.moves + 1);
            if advance.is_some() {
                return advance;
            }
        }
        None
    }

    /// Lets the reader of the present partition continue. True if the partition has just ended.
    fn poll(&mut self, now: Time) -> Result<bool, String> {
        let part = &mut self.parts[self.turn];
        if let Some(released) = part.releasing.as_mut().and_then(Polled::poll) {
            part.releasing = None;
            if let Err(failure) = released {
                part.released = 0;
                self.on_failure(&failure, now)?;
                return Ok(false);
            }
        }
        if matches!(part.state, ReaderState::Waiting(at) if at <= now) {
            let (reader, name) = (Arc::clone(&self.reader), part.name.clone());
            let after = part.position.clone();
            let mut out = Output { queue: part.queue.share(), reporter: part.reporter.clone() };
            let read = async move { reader.read(&name, after, &mut out).await };
            part.state = ReaderState::Reading(Polled::new(read));
        }
        if let ReaderState::Reading(read) = &mut part.state
            && read.is_woken()
        {
            self.active = now;
            if let Some(mut state) = self.queue.state.take() {
                state.begin_queue();
                part.queue.lock().state = Some(state);
            }
            if let Some(returned) = read.poll() {
                part.state = ReaderState::Returned(returned);
            }
            self.queue.records.clear();
            std::mem::swap(&mut self.queue, &mut *part.queue.lock());
            self.bytes += self.queue.records.len() as u64;
            if !self.queue.items.is_empty() {
                part.outage.end();
                return Ok(false);
            }
        }
        let ReaderState::Returned(returned) = &part.state else { return Ok(false) };
        let next = match returned.clone() {
            Ok(()) => ReaderState::Done,
            Err(failure) => ReaderState::Waiting(self.on_failure(&failure, now)?),
        };
        let has_ended = matches!(next, ReaderState::Done);
        self.parts[self.turn].state = next;
        Ok(has_ended)
    }

    /// Returns when the present partition tries again.
    fn on_failure(&mut self, failure: &Failure, now: Time) -> Result<Time, String> {
        let PartitionReader { name, outage, .. } = &mut self.parts[self.turn];
        if failure.is_final() {
            self.is_stopped = true;
            return Err(format!("the partition `{name}`: {failure}"));
        }
        let (at, warns) = outage.fail(now);
        // One outage usually hits all partitions.
        if warns && self.notices.is_empty() {
            let text = format!("the partition `{name}`: {failure}; the source keeps trying");
            self.notices.push_back(text);
        }
        Ok(at)
    }
}

impl<R: Reader> Source for KitReader<R> {
    type Out = R::Out;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        for Partition { name, position, done } in partitions {
            let what = format!("the position of `{name}`");
            let position = position.as_ref().map(|it| versioned::decode(TAG, VERSION, &what, it));
            self.parts.push(PartitionReader {
                name: name.clone(),
                position: position.transpose().inspect_err(|_| self.is_stopped = true)?,
                moves: 0,
                released: 0,
                state: if *done { ReaderState::Done } else { ReaderState::Waiting(cx.now) },
                queue: SharedQueue::new(),
                releasing: None,
                outage: Outage::default(),
                reporter: Reporter::default(),
            });
        }
        Ok(())
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        for _ in 0..self.parts.len() {
            if let Some(advance) = self.next_item(cx.now) {
                return Ok(advance);
            }
            self.turn = (self.turn + 1) % self.parts.len();
            if self.poll(cx.now)? {
                return Ok(Advance::PartitionEnd(self.turn as u32));
            }
        }
        if let Some(advance) = self.next_item(cx.now) {
            return Ok(advance);
        }
        if self.parts.iter().all(|part| matches!(part.state, ReaderState::Done)) {
            return Ok(Advance::End);
        }
        let can_go_on = |it: &ReaderState| matches!(it, ReaderState::Reading(it) if it.is_woken());
        Ok(Advance::Wait(match cx.now.since(self.active) {
            _ if self.parts.iter().any(|it| can_go_on(&it.state)) => cx.now,
            quiet if quiet < QUIET_AFTER => cx.now + BUSY_POLL,
            _ => cx.now + QUIET_POLL,
        }))
    }

    #[inline]
    fn current(&self) -> (Meta, <R::Out as Record>::View<'_>) {
        let view = R::Out::decode(&mut &self.queue.records[self.current.clone()]);
        let meta = Meta { at: EventTime::MIN, partition: self.turn as u32 };
        (meta, view.expect("the record was encoded when it was pushed"))
    }

    fn positions(&self) -> Vec<Partition> {
        let encode = |position: &R::Position| {
            versioned::encode(TAG, VERSION, position).expect("postcard encodes the position's type")
        };
        let saved = |part: &PartitionReader<_>| Partition {
            name: part.name.clone(),
            position: part.position.as_ref().map(encode),
            done: matches!(part.state, ReaderState::Done),
        };
        self.parts.iter().map(saved).collect()
    }

    fn saved(&mut self, epoch: Epoch) {
        if self.saved.len() < SAVED_MAX {
            let positions = self.parts.iter().map(|part| (part.moves, part.position.clone()));
            self.saved.push_back((epoch, positions.collect()));
        }
    }

    fn released(&mut self, epoch: Epoch) {
        let count = self.saved.partition_point(|(saved, _)| *saved <= epoch);
        let Some((_, positions)) = self.saved.drain(..count).next_back() else { return };
        for (part, (moves, position)) in self.parts.iter_mut().zip(positions) {
            let is_due = moves > part.released && part.releasing.is_none();
            let Some(position) = position.filter(|_| is_due) else { continue };
            let (reader, name) = (Arc::clone(&self.reader), part.name.clone());
            part.released = moves;
            part.releasing =
                Some(Polled::new(async move { reader.release(&name, position).await }));
        }
    }

    fn keyed_state(&self) -> Option<&dyn Any> {
        self.queue.state.as_ref().map(|queued| &queued.state as _)
    }

    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        let new = || Box::new(QueuedState::new());
        self.reader.keeps_state().then(|| &mut self.queue.state.get_or_insert_with(new).state as _)
    }

    fn has_failed_for_good(&self) -> bool {
        self.is_stopped
    }

    fn is_caught_up(&self) -> bool {
        !self.parts.iter().any(|part| part.is_away())
    }

    fn is_in_snapshot(&self) -> Option<bool> {
        let mut read = self.parts.iter().filter(|part| !matches!(part.state, ReaderState::Done));
        read.try_fold(false, |any, it| {
            Some(any | self.reader.is_in_snapshot(it.position.as_ref())?)
        })
    }

    fn snapshot_time(&self) -> Option<EventTime> {
        self.reader.snapshot_time(self.parts.get(self.turn)?.position.as_ref()?)
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.parts.get(partition as usize).is_some_and(PartitionReader::is_away)
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        let parts = partitions.iter().filter_map(|it| self.parts.get(*it as usize));
        parts
            .filter(|_| self.reader.reports_ends())
            .for_each(|it| it.reporter.reports().asked += 1);
    }

    fn set_epochs_held(&mut self, are_held: bool) {
        self.parts.iter().for_each(|it| it.reporter.reports().are_epochs_held = are_held);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        let part = self.parts.get(partition as usize)?;
        let has_items = partition as usize == self.turn && !self.queue.items.is_empty();
        Some(match &part.state {
            ReaderState::Done => true,
            ReaderState::Waiting(_) | ReaderState::Returned(_) => false,
            ReaderState::Reading(_) if part.reporter.end_request().is_some() => false,
            ReaderState::Reading(read) => {
                let is_in_snapshot = self.reader.is_in_snapshot(part.position.as_ref());
                !read.is_woken() && !has_items && !part.is_away() && is_in_snapshot != Some(true)
            }
        })
    }

    fn bytes_read(&self) -> u64 {
        self.bytes
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        let mut figures = Vec::new();
        for part in &self.parts {
            let reports = part.reporter.reports();
            let mut add = |name: &str, of: &str, value| {
                figures.push(ConnectorFigure { name: name.into(), of: of.into(), value });
            };
            reports.gauges.iter().for_each(|(name, value)| add(name, &part.name, *value));
            for (name, values) in &reports.labelled {
                values.iter().for_each(|(of, value)| add(name, of, *value));
            }
        }
        figures
    }

    fn notice(&mut self) -> Option<String> {
        let reported = |part: &PartitionReader<_>| part.reporter.reports().warnings.pop_front();
        self.notices.pop_front().or_else(|| self.parts.iter().find_map(reported))
    }
}

impl<P> PartitionReader<P> {
    /// True if it waits after a failure, or if its reader says that it is behind.
    fn is_away(&self) -> bool {
        self.outage.lasts() && matches!(self.state, ReaderState::Waiting(_))
            || self.reporter.reports().is_behind
    }
}

impl<R: Reader> fmt::Debug for KitReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KitReader").field("partitions", &self.parts.len()).finish_non_exhaustive()
    }
}
