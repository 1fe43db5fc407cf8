//! The outputs of a task: lanes that gather records, channels with credit, and items to send.

mod counts;
pub mod dead_letters;
mod delay;
mod emitted;
pub mod layouts;
#[doc(hidden)]
pub mod observer;
mod refused;
mod rewired;
mod slices;
#[cfg(test)]
mod tests;
mod windows;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use self::counts::CombinedCounts;
use self::delay::DelayWindow;
pub(crate) use self::delay::{DelayBounds, ReaderKind};
use self::layouts::Layouts;
use self::observer::TestHooks;
use crate::api::record::{Meta, Record};
use crate::common::dag::Partitioner;
use crate::common::limits::{
    BATCH_BYTES, BATCH_BYTES_MIN, CHANNEL_WINDOW_BYTES, CHANNEL_WINDOW_BYTES_MAX,
    OPEN_BATCHES_BYTES, POOL_BUFFERS_MAX,
};
use crate::dataplane::flow::chain::push::{Pause, Quarantined};
use crate::dataplane::flow::outputs::dead_letters::DeadLetterLog;
use crate::id::ChannelId;
use crate::protocol::batch::{Batch, Mark};
use crate::protocol::message::{Barrier, EpochStart, Item};
use crate::time::{EventTime, Time, WallTime};

/// One edge of an output port. A port has one edge that chooses a channel for each record, or any
/// number of edges that all get the same batches.
#[derive(Clone, Debug)]
pub struct OutputEdge {
    /// How the edge chooses among its channels.
    pub partitioner: Partitioner,
    /// Its channels, by receiving task.
    pub channels: Vec<ChannelId>,
}

/// Everything a task sends.
#[derive(Debug, Default)]
pub struct Outputs {
    ports: Vec<OutputPort>,
    channels: Vec<OutputChannel>,
    /// Channels without credit; while there is one, the task waits.
    exhausted: usize,
    /// The same for edges whose windows by delay are full, unless the task overdraws them.
    delayed: usize,
    /// The full edges that allow an overdraft, and whether the task makes use of it.
    delayed_by_services: usize,
    is_overdrawing: bool,
    /// True if a reader has ever been late with a batch.
    was_congested: bool,
    /// The uids of the job's processors that ask a service.
    pub(crate) asking: Vec<String>,
    ready: VecDeque<(usize, Item)>,
    pool: Vec<Vec<u8>>,
    /// Counts the input records, so that a lane knows which of its records the present one emitted.
    record: u64,
    /// The present slice ends when `record` is this number.
    slice_end: u64,
    /// What `record` was when the present step began.
    step_began: u64,
    /// The step ends when `record` is this number; none if it has no limit.
    step_end: Option<u64>,
    /// When the step began.
    now: Time,
    quarantined: Vec<(u64, Quarantined)>,
    /// The names of a source's partitions: a quarantined record says where it came from.
    partitions: Vec<String>,
    /// The operators whose dead letters are read, with the ports of these.
    dead_letters: Vec<(String, usize)>,
    letters: DeadLetterLog,
    /// The operators whose records replace rows in a sink, so that a replay would undo newer ones.
    pub(crate) before_upserts: alloc::sync::Arc<alloc::collections::BTreeSet<String>>,
    /// The fields of the records that were quarantined here.
    pub(crate) layouts: Layouts,
    counts: CombinedCounts,
    watermark: Option<EventTime>,
    /// The readers have got [`Item::Loaded`].
    is_loaded: bool,
    /// There are new readers, who know nothing of the clock.
    repeats: bool,
    sent: u64,
    sent_bytes: u64,
    /// While the driver asks for a pause, there is no room.
    pub(crate) pause: Option<Pause>,
    pub(crate) hooks: TestHooks,
}

#[derive(Debug)]
struct OutputPort {
    lanes: Vec<OutputLane>,
    edges: Vec<EdgeSender>,
    timed: bool,
}

/// A batch to which records are added. It is sealed only between two input records, so that the
/// output of a record can be removed if its operator panics.
#[derive(Debug)]
struct OutputLane {
    batch: Batch,
    /// Batches that became full while one input record emitted its output, each with the number of
    /// that record.
    full: Vec<(u64, Batch)>,
    mark: Mark,
    record: u64,
    /// A batch with this many bytes is full.
    full_bytes: usize,
    /// So is a batch with more records than this.
    open_records: u32,
    /// Bytes for which the next batch gets room.
    room: usize,
    /// Changes when records leave the batch, so that their places are void; 0 if none are known.
    version: u64,
}

/// A batch gets at least this part of the room of a full one.
const ROOM_PARTS: usize = 16;

/// The room for the next batch of a lane, after one with `len` bytes. Most batches for many readers
/// are sent long before they are full, so each gets about the room that the last one needed. If it
/// needs more, its buffer doubles up to the size for a full one.
fn room_after(len: usize, full_bytes: usize) -> usize {
    // The record that fills a batch is still added to it.
    let most = full_bytes + full_bytes / 16;
    if full_bytes == BATCH_BYTES {
        return most;
    }
    let part = most / ROOM_PARTS;
    most.min(part * len.div_ceil(part).next_power_of_two())
}

impl OutputLane {
    fn new(timed: bool, full_bytes: usize) -> Self {
        Self {
            batch: Batch::new(Vec::new(), timed),
            full: Vec::new(),
            mark: Mark::default(),
            record: 0,
            full_bytes,
            open_records: u32::MAX - 1,
            // A guess: nothing was sent yet.
            room: room_after(full_bytes / 4, full_bytes),
            version: 0,
        }
    }

    fn allocated(&self) -> usize {
        let full = self.full.iter().map(|(_, batch)| batch.allocated());
        self.batch.allocated() + full.sum::<usize>()
    }
}

#[derive(Debug)]
struct EdgeSender {
    /// Each channel has a lane of its own, instead of one lane for all channels.
    by_lane: bool,
    broadcast: bool,
    channels: Vec<usize>,
    next: usize,
    /// Its channels whose window by delay is full, and those whose window is in use.
    delayed: usize,
    in_use: usize,
    allows_overdraft: bool,
}

#[derive(Debug)]
struct OutputChannel {
    id: ChannelId,
    /// The port and the lane whose batches it gets.
    lane: (usize, usize),
    /// Its edge among those of the port.
    edge: usize,
    credit: i64,
    /// None if only credit limits what is in flight.
    window: Option<DelayWindow>,
    /// True if it counts in [`EdgeSender::delayed`], and in [`EdgeSender::in_use`].
    is_delayed: bool,
    is_in_use: bool,
    records: u64,
}

impl Outputs {
    /// Outputs of these ports, each with its edges.
    ///
    /// # Panics
    /// If a port that is partitioned by record has edges to different numbers of tasks. The
    /// validation of the graph refuses that.
    #[must_use]
    pub fn new(ports: Vec<(bool, Vec<OutputEdge>)>) -> Self {
        let mut outputs = Self { record: 1, ..Self::default() };
        for (timed, edges) in ports {
            let by_lane = edges
                .iter()
                .any(|edge| matches!(edge.partitioner, Partitioner::Hash | Partitioner::Custom(_)));
            let tasks = edges.first().map_or(0, |edge| edge.channels.len());
            let equal = edges.iter().all(|edge| edge.channels.len() == tasks);
            assert!(!by_lane || equal, "the readers of a port by key have equally many tasks");
            let lanes = if by_lane { edges[0].channels.len() } else { 1 };
            let share = OPEN_BATCHES_BYTES / lanes.max(1);
            let full_bytes = share.clamp(BATCH_BYTES_MIN, BATCH_BYTES);
            let port = outputs.ports.len();
            let edges = edges
                .into_iter()
                .enumerate()
                .map(|(number, edge)| EdgeSender {
                    by_lane,
                    broadcast: edge.partitioner == Partitioner::Broadcast,
                    next: 0,
                    delayed: 0,
                    in_use: 0,
                    allows_overdraft: false,
                    channels: (edge.channels.into_iter().enumerate())
                        .map(|(lane, id)| (id, if by_lane { lane } else { 0 }))
                        .map(|(id, lane)| outputs.open(id, (port, lane), number))
                        .collect(),
                })
                .collect();
            let lanes = (0..lanes).map(|_| OutputLane::new(timed, full_bytes)).collect();
            outputs.ports.push(OutputPort { lanes, edges, timed });
        }
        outputs
    }

    fn open(&mut self, id: ChannelId, lane: (usize, usize), edge: usize) -> usize {
        self.channels.push(OutputChannel {
            id,
            lane,
            edge,
            credit: CHANNEL_WINDOW_BYTES as i64,
            window: None,
            is_delayed: false,
            is_in_use: false,
            records: 0,
        });
        self.channels.len() - 1
    }

    /// The channels, by slot.
    pub fn channels(&self) -> impl Iterator<Item = ChannelId> + '_ {
        self.channels.iter().map(|channel| channel.id)
    }

    /// True if an operator reads this port.
    #[must_use]
    pub fn has_readers(&self, port: usize) -> bool {
        self.ports.get(port).is_some_and(|port| !port.edges.is_empty())
    }

    /// The lanes of a port: the tasks among which a partitioner chooses.
    #[inline(always)]
    #[must_use]
    pub fn lanes(&self, port: usize) -> usize {
        self.ports[port].lanes.len()
    }

    /// The lanes of the port that has the most.
    pub(crate) fn most_lanes(&self) -> usize {
        self.ports.iter().map(|port| port.lanes.len()).max().unwrap_or(0)
    }

    /// What follows belongs to the next input record.
    #[inline(always)]
    pub(crate) fn begin_record(&mut self) {
        self.record += 1;
    }

    /// Appends a record to a lane.
    #[inline(always)]
    pub fn push<T: Record>(&mut self, port: usize, lane: usize, meta: Meta, view: &T::View<'_>) {
        let record = self.record;
        let mut place = &mut self.ports[port].lanes[lane];
        // One comparison finds both a batch without records and one with too many.
        let has_some = place.batch.count().wrapping_sub(1) < place.open_records;
        if place.batch.len() >= place.full_bytes || !has_some {
            place = self.make_room(port, lane);
        }
        if place.record != record {
            (place.record, place.mark) = (record, place.batch.mark());
        }
        place.batch.push_ahead::<T>(meta.at, view);
    }

    /// Takes all records out of a batch for the first lane, without decoding them. False if they
    /// have to be pushed one by one, because the readers need other or smaller batches.
    pub(crate) fn push_batch(&mut self, batch: &mut Batch) -> bool {
        let timed = self.ports[0].timed;
        if batch.is_timed() != timed || batch.count() > self.batch_records(0, 0) {
            return false;
        }
        self.count_for_step(batch.count() as usize);
        let lane = &self.ports[0].lanes[0];
        if 2 * batch.len() >= lane.full_bytes {
            // To join it with others would save less than the copy costs.
            self.seal(0, 0);
            let spare = Batch::new(self.pool.pop().unwrap_or_default(), timed);
            self.distribute(0, 0, core::mem::replace(batch, spare));
            return true;
        }
        let records = lane.batch.count().saturating_add(batch.count());
        if lane.batch.is_empty()
            || lane.batch.len() + batch.len() > lane.full_bytes
            || records - 1 > lane.open_records
        {
            self.renew(0, 0);
        }
        self.ports[0].lanes[0].batch.append(batch);
        true
    }

    /// Prepares a lane that is full or empty for the next record.
    #[cold]
    fn make_room(&mut self, port: usize, lane: usize) -> &mut OutputLane {
        let place = &self.ports[port].lanes[lane];
        if place.record != self.record {
            self.renew(port, lane);
        } else if place.batch.len() >= place.full_bytes {
            self.split(port, lane);
        }
        &mut self.ports[port].lanes[lane]
    }

    /// Begins another batch in the middle of a record's output: one record can emit more than a
    /// link carries at once.
    fn split(&mut self, port: usize, lane: usize) {
        let record = self.record;
        let empty = self.empty_batch(port, lane);
        let place = &mut self.ports[port].lanes[lane];
        let full = core::mem::replace(&mut place.batch, empty);
        place.full.push((record, full));
        place.version = 0;
    }

    fn empty_batch(&mut self, port: usize, lane: usize) -> Batch {
        let buffer = self.pool.pop().unwrap_or_default();
        let mut batch = Batch::new(buffer, self.ports[port].timed);
        batch.reserve(self.ports[port].lanes[lane].room);
        batch
    }

    /// Seals a full lane and gives an empty one a buffer.
    fn renew(&mut self, port: usize, lane: usize) {
        if !self.ports[port].lanes[lane].batch.is_empty() {
            self.seal(port, lane);
        }
        self.ports[port].lanes[lane].batch = self.empty_batch(port, lane);
        self.ports[port].lanes[lane].open_records = self.batch_records(port, lane) - 1;
    }

    fn seal(&mut self, port: usize, lane: usize) {
        let timed = self.ports[port].timed;
        let place = &mut self.ports[port].lanes[lane];
        if place.batch.is_empty() {
            return;
        }
        let last = core::mem::replace(&mut place.batch, Batch::new(Vec::new(), timed));
        (place.mark, place.version) = (Mark::default(), 0);
        place.room = room_after(last.len(), place.full_bytes);
        for (_, full) in core::mem::take(&mut place.full) {
            self.distribute(port, lane, full);
        }
        self.distribute(port, lane, last);
    }

    /// Sends a batch to the readers of its port.
    fn distribute(&mut self, port: usize, lane: usize, batch: Batch) {
        self.sent += u64::from(batch.count());
        let mut batch = Some(batch);
        let mut targets: Vec<usize> = Vec::new();
        let edges = &mut self.ports[port].edges;
        if let [edge] = edges.as_mut_slice()
            && !edge.broadcast
        {
            let slot = edge.target(lane, &self.channels);
            if let Some(batch) = batch.take() {
                self.send(slot, batch);
            }
            return;
        }
        for edge in edges {
            if edge.broadcast {
                targets.extend(&edge.channels);
            } else {
                targets.push(edge.target(lane, &self.channels));
            }
        }
        let Some(last) = targets.pop() else { return };
        for slot in targets {
            let copy = batch.clone().expect("taken below only");
            self.send(slot, copy);
        }
        if let Some(batch) = batch.take() {
            self.send(last, batch);
        }
    }

    fn send(&mut self, slot: usize, batch: Batch) {
        let channel = &mut self.channels[slot];
        let had = channel.credit > 0;
        channel.credit -= batch.len() as i64;
        channel.records += u64::from(batch.count());
        self.sent_bytes += batch.len() as u64;
        if had && channel.credit <= 0 {
            self.exhausted += 1;
            // The rest of a slice of large records could be many times the window.
            self.slice_end = 0;
        }
        if let Some(window) = &mut channel.window {
            window.sent(self.now, batch.len() as u64, u64::from(batch.count()));
            self.judge_delay(slot, self.now);
        }
        self.ready.push_back((slot, Item::Batch(batch)));
    }

    /// True if something waits to be taken.
    #[inline(always)]
    #[must_use]
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// True if every channel may take another batch, and the time slice of the task may continue.
    #[inline(always)]
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.exhausted + self.delayed == 0 && self.ready.len() < READY_MAX && !self.has_to_pause()
    }

    /// Returns the credit of a batch that was read, and its buffer.
    pub fn credit(&mut self, slot: usize, bytes: u64, buffer: Vec<u8>) {
        let channel = &mut self.channels[slot];
        let had = channel.credit > 0;
        channel.credit += bytes as i64;
        let most = CHANNEL_WINDOW_BYTES_MAX as i64;
        assert!(channel.credit <= most, "more credit than any window");
        if !had && channel.credit > 0 {
            self.exhausted -= 1;
        }
        if buffer.capacity() > 0
            && buffer.capacity() <= 4 * BATCH_BYTES
            && self.pool.len() < POOL_BUFFERS_MAX
        {
            self.pool.push(buffer);
        }
    }

    /// Seals every lane, so that its records are sent at once.
    pub fn flush(&mut self) {
        for port in 0..self.ports.len() {
            for lane in 0..self.ports[port].lanes.len() {
                self.seal(port, lane);
            }
        }
    }

    /// Sends a watermark after what was emitted, if it is later than the one before.
    pub fn watermark(&mut self, at: EventTime) {
        if self.watermark < Some(at) {
            self.watermark = Some(at);
            self.everywhere(&Item::Watermark(at));
        }
    }

    /// The last watermark that was sent.
    #[must_use]
    pub fn clock(&self) -> EventTime {
        self.watermark.unwrap_or(EventTime::MIN)
    }

    /// True after [`Self::loaded`].
    pub(crate) const fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Tells the readers, once, that they have got the first contents of a table.
    pub(crate) fn loaded(&mut self) {
        if !core::mem::replace(&mut self.is_loaded, true) {
            self.everywhere(&Item::Loaded);
        }
    }

    /// Sends a [`Barrier`] with these fields after what was emitted.
    pub fn barrier(&mut self, start: EpochStart, born: WallTime, is_backlog: bool) {
        self.flush();
        for slot in 0..self.channels.len() {
            let records = core::mem::take(&mut self.channels[slot].records);
            self.ready
                .push_back((slot, Item::Barrier(Barrier { start, records, born, is_backlog })));
        }
    }

    /// Sends the end of the stream after what was emitted.
    pub fn end(&mut self) {
        self.everywhere(&Item::End);
    }

    fn everywhere(&mut self, item: &Item) {
        self.flush();
        for slot in 0..self.channels.len() {
            self.ready.push_back((slot, item.clone()));
        }
    }

    /// The next item to send, with the slot of its channel.
    pub fn take_ready(&mut self) -> Option<(usize, Item)> {
        self.ready.pop_front()
    }

    /// Removes everything that the present input record has emitted and quarantined.
    pub fn cut(&mut self) {
        let record = self.record;
        for lane in self.ports.iter_mut().flat_map(|port| &mut port.lanes) {
            if lane.record == record {
                // The mark is in the batch that was open when the record began.
                if let Some(first) = lane.full.iter().position(|(of, _)| *of == record) {
                    lane.batch = lane.full.swap_remove(first).1;
                    lane.full.truncate(first);
                }
                lane.batch.cut(lane.mark);
                lane.version = 0;
            }
        }
        self.lower_counts();
        self.quarantined.retain(|(of, _)| *of != record);
        self.letters.cut(record);
    }

    /// Records sent since the start; a record that goes to several edges counts once.
    #[must_use]
    pub const fn sent(&self) -> u64 {
        self.sent
    }

    /// Bytes of the records that were sent; those of a record that goes to several edges count for
    /// each of them.
    #[must_use]
    pub(crate) const fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    /// The bytes that can be sent at once over the channel with the least credit; none if there is
    /// no channel.
    #[must_use]
    pub(crate) fn least_credit(&self) -> Option<u64> {
        let credit = self.channels.iter().map(|channel| channel.credit).min()?;
        Some(if self.is_delayed() { 0 } else { u64::try_from(credit).unwrap_or(0) })
    }

    /// Bytes of memory in the buffers.
    #[must_use]
    pub fn allocated(&self) -> usize {
        let lanes = self.ports.iter().flat_map(|port| &port.lanes);
        self.pool.iter().map(Vec::capacity).sum::<usize>()
            + lanes.map(OutputLane::allocated).sum::<usize>()
            + self.counts.allocated()
    }
}

/// Items that can wait to be sent: the driver takes them after each slice.
const READY_MAX: usize = 4_096;

impl EdgeSender {
    /// The place among its channels of the one that gets the lane's next batch. Channels without a
    /// lane of their own take turns. While one of them is full, only idle readers get a batch.
    fn turn(&self, lane: usize, channels: &[OutputChannel]) -> usize {
        if self.by_lane {
            return lane;
        }
        let mut places = (self.next..self.channels.len()).chain(0..self.next);
        let has_turn = |it: &usize| self.delayed == 0 || !channels[self.channels[*it]].is_in_use;
        places.find(has_turn).unwrap_or(self.next)
    }

    /// The slot of that channel. The turn passes on.
    fn target(&mut self, lane: usize, channels: &[OutputChannel]) -> usize {
        if self.by_lane {
            return self.channels[lane];
        }
        self.next = self.turn(lane, channels);
        let (slot, after) = (self.channels[self.next], (self.next + 1) % self.channels.len());
        // Batches differ in size, so equal turns could leave a reader without work. Its channel
        // keeps the turn while only the window of the next one is half full.
        let is_half_full =
            |slot: usize| channels[slot].window.as_ref().map(DelayWindow::is_half_full);
        if (is_half_full(slot), is_half_full(self.channels[after])) != (Some(false), Some(true)) {
            self.next = after;
        }
        slot
    }

    /// True if its next batch has to wait for a window by delay.
    const fn is_delayed(&self) -> bool {
        let has_no_choice = self.by_lane || self.broadcast || self.in_use == self.channels.len();
        self.delayed > 0 && has_no_choice
    }
}
