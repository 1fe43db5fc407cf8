//! Output that waits to be written to Kafka. Its segments are in the checkpoint store, and also in
//! memory while there is room.

use std::collections::VecDeque;

use gear_core::protocol::message::ObjectRef;
use gear_core::time::Time;

use super::mark::{Mark, SinkProgress};
use super::state::{IdState, SinkState, StateWriter};
use crate::common::segment::Segment;

/// The output of a task in one epoch.
#[derive(Clone, Debug)]
pub(super) struct Output {
    pub(super) epoch: u64,
    pub(super) segments: Vec<Segment>,
    /// When the task heard that the epoch has committed.
    pub(super) since: Option<Time>,
}

/// A transactional id, with the output that waits to be written under it.
#[derive(Clone, Debug)]
pub(super) struct Id {
    pub(super) name: String,
    pub(super) topic: String,
    pub(super) lineage: u64,
    /// The progress of an earlier lineage, which is repeated in each mark.
    pub(super) before: Option<SinkProgress>,
    /// True if this lineage has not written a mark yet.
    pub(super) fresh: bool,
    /// All output up to this epoch has been written, except for what is in `outputs`.
    pub(super) known: u64,
    pub(super) outputs: VecDeque<Output>,
    /// The number of the current producer. It is ready if `fenced`.
    pub(super) producer: u32,
    pub(super) fenced: bool,
    /// True once the current producer has read the mark.
    pub(super) mark_read: bool,
    /// How many segments of the first output have been committed by earlier transactions.
    pub(super) done: usize,
    /// How many segments of the first output have been sent, including those.
    pub(super) sent: usize,
    /// Commit what was sent before sending more.
    pub(super) ending: bool,
    /// How many segments a transaction may have.
    pub(super) most: usize,
    /// How many transactions this producer has committed.
    pub(super) commits: u32,
    /// When the open transaction was started.
    pub(super) began: Option<Time>,
    /// Write a mark even if there is no output.
    pub(super) unmarked: bool,
    pub(super) marked_at: Time,
    /// Another app may still be writing this output. Until this time its producer is not fenced.
    pub(super) spared_until: Option<Time>,
    /// Another app has made this id, so the attempts in its mark are not those of this app.
    pub(super) is_foreign: bool,
}

impl Id {
    pub(super) fn new(name: String, topic: String, lineage: u64, now: Time) -> Self {
        Self {
            name,
            topic,
            lineage,
            before: None,
            fresh: true,
            known: 0,
            outputs: VecDeque::new(),
            producer: 0,
            fenced: false,
            mark_read: false,
            done: 0,
            sent: 0,
            ending: false,
            most: usize::MAX,
            commits: 0,
            began: None,
            unmarked: false,
            marked_at: now,
            spared_until: None,
            is_foreign: false,
        }
    }

    /// Restores an id from the saved state of a committed epoch.
    fn restored(
        of: IdState,
        epoch: u64,
        objects: &mut impl Iterator<Item = ObjectRef>,
        now: Time,
    ) -> Result<Self, String> {
        let mut id = Self::new(of.name, of.topic, of.lineage, now);
        (id.fresh, id.known) = (false, epoch);
        for (epoch, count) in of.outputs {
            let segments = Segment::restore(&mut *objects, count).ok_or(
                "output that the saved state of a Kafka sink refers to is missing; restore the \
                 checkpoint store, or start over with --fresh",
            )?;
            id.outputs.push_back(Output { epoch, segments, since: Some(now) });
        }
        Ok(id)
    }

    /// Restores the ids of a saved state, whose output is in these objects, and the task that has
    /// written it.
    pub(super) fn of_state(
        bytes: &[u8],
        objects: &[ObjectRef],
        now: Time,
    ) -> Result<(Vec<Self>, Option<StateWriter>), String> {
        let SinkState { epoch, ids, writer } = SinkState::decode(bytes)?;
        let mut objects = objects.iter().cloned();
        let restored = |of| Self::restored(of, epoch, &mut objects, now);
        let ids = ids.into_iter().map(restored).collect::<Result<_, _>>()?;
        Ok((ids, writer))
    }

    /// Looks at the mark of another app, which may still be running. Returns true if all output is
    /// in Kafka, so nothing is left to do for this id.
    pub(super) fn is_written_by(&mut self, mark: Option<Mark>) -> bool {
        let written = mark.and_then(|mark| mark.of(self.lineage)).map(|mark| mark.epoch);
        if written < self.outputs.back().map(|output| output.epoch) {
            return false;
        }
        self.outputs.clear();
        (self.fenced, self.mark_read) = (true, true);
        true
    }

    /// True if another sink, which started later than this lineage, has written the mark. An
    /// earlier attempt of this task does not count, because the clock of its machine may have been
    /// ahead.
    pub(super) const fn is_older(&self, mark: Mark, attempt: u64) -> bool {
        mark.own.lineage > self.lineage && mark.own.attempt >= attempt
    }

    pub(super) fn state(&self) -> IdState {
        let outputs =
            self.outputs.iter().map(|output| (output.epoch, output.segments.len() as u32));
        IdState {
            name: self.name.clone(),
            topic: self.topic.clone(),
            lineage: self.lineage,
            outputs: outputs.collect(),
        }
    }

    /// The output to write next.
    pub(super) fn due(&self) -> Option<&Output> {
        self.outputs.front().filter(|output| output.since.is_some())
    }

    /// The last epoch whose output may be in Kafka.
    pub(super) fn highest(&self) -> u64 {
        let due = self.outputs.iter().rfind(|output| output.since.is_some());
        due.map_or(self.known, |output| output.epoch.max(self.known))
    }

    /// The segment to send next.
    pub(super) fn next_mut(&mut self) -> Option<&mut Segment> {
        let sent = self.sent;
        let due = self.outputs.front_mut().filter(|output| output.since.is_some());
        due.and_then(|output| output.segments.get_mut(sent))
    }

    /// Counts the segment as sent. If the transaction fails, the content is fetched again.
    pub(super) fn note_sent(&mut self) {
        if let Some(segment) = self.next_mut() {
            segment.spill();
        }
        self.sent += 1;
    }

    /// Removes the output of committed epochs up to this one, because it is in Kafka.
    pub(super) fn produced(&mut self, epoch: u64) {
        while self.due().is_some_and(|output| output.epoch <= epoch) {
            self.outputs.pop_front();
        }
        self.set_done(0);
    }

    /// The first `done` segments of the first output are in Kafka.
    pub(super) const fn set_done(&mut self, done: usize) {
        (self.done, self.sent, self.ending, self.began) = (done, done, false, None);
    }

    /// Continues after the progress that a mark of this lineage records. False if it refers to
    /// output that does not exist.
    pub(super) fn continue_after(&mut self, progress: SinkProgress) -> bool {
        self.produced(progress.epoch);
        let count = progress.segments as usize;
        let is_partly_done =
            |due: &Output| due.epoch == progress.last() && due.segments.len() >= count;
        let is_there = count == 0 || self.due().is_some_and(is_partly_done);
        if is_there {
            self.set_done(count);
        }
        is_there
    }

    /// The mark for everything that has been sent.
    pub(super) fn mark(&self, attempt: u64) -> Mark {
        let (epoch, segments) = match self.due() {
            None => (self.known, 0),
            Some(due) if self.sent < due.segments.len() => {
                (due.epoch.saturating_sub(1), self.sent as u32)
            }
            Some(due) => (due.epoch, 0),
        };
        let own = SinkProgress { epoch, segments, lineage: self.lineage, attempt };
        Mark { own, before: self.before }
    }

    /// Gives up the current producer.
    pub(super) const fn lose(&mut self) {
        (self.fenced, self.mark_read) = (false, false);
        self.set_done(0);
        self.commits = 0;
        self.producer += 1;
    }

    pub(super) fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.outputs.iter().flat_map(|output| &output.segments)
    }

    pub(super) fn segments_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Segment> {
        self.outputs.iter_mut().flat_map(|output| &mut output.segments)
    }
}

/// Releases the content of segments, starting with those that are written last, until the memory is
/// within the budget.
pub(super) fn spill<'a>(
    segments: impl DoubleEndedIterator<Item = &'a mut Segment>,
    allocated: usize,
    budget: usize,
) {
    let mut left = allocated;
    for segment in segments.rev() {
        if left <= budget {
            return;
        }
        left -= segment.spill();
    }
}
