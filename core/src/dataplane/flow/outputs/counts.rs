//! Counts that are added up in the batch that is being filled.
//!
//! Nothing waits outside the batches. So watermarks, barriers and back-pressure need no rule for
//! these counts: a count can grow until its batch is sealed, and no longer.

use alloc::vec::Vec;

use super::Outputs;
use crate::api::record::{Meta, Record};
use crate::api::window::Window;
use crate::time::EventTime;

/// Entries of a direct-mapped cache of counts: about as many as there are in a batch. A key that
/// is evicted gets a second count in the batch.
const PLACES: usize = 4_096;
/// Bytes of a count, and of an event time.
const WORD: usize = size_of::<u64>();

/// Where the count of a key is.
#[derive(Clone, Copy, Debug, Default)]
struct CountSlot {
    /// The version of its lane.
    version: u64,
    /// Where the key begins in the batch. Its time is before it, and its count behind it.
    key: u32,
    /// A part of the hash: most other keys are told apart without a look at the batch.
    tag: u32,
}

/// The counts in the open batches of the first port.
#[derive(Debug, Default)]
pub(super) struct CombinedCounts {
    /// Empty before the first count.
    places: Vec<CountSlot>,
    /// The last version that a lane has got.
    versions: u64,
    /// The encoding of the key at hand.
    key: Vec<u8>,
    /// The input record that has last raised a count.
    record: u64,
    /// The lane of each count that it has raised, and where that is in the batch.
    raised: Vec<(usize, usize)>,
}

impl CombinedCounts {
    pub(super) fn allocated(&self) -> usize {
        self.places.capacity() * size_of::<CountSlot>()
            + self.key.capacity()
            + self.raised.capacity() * size_of::<(usize, usize)>()
    }
}

/// Adds to the count with which the bytes begin, if there is one.
#[inline(always)]
fn add(bytes: &mut [u8], more: i64) {
    if let Some(count) = bytes.first_chunk_mut() {
        *count = u64::from_le_bytes(*count).wrapping_add_signed(more).to_le_bytes();
    }
}

impl Outputs {
    /// Counts a record in a lane of the first port, whose records are `(K, u64)`. It raises an
    /// earlier count of its key whose time is in `span`, or appends a new one.
    #[inline(always)]
    pub(crate) fn count<K: Record>(
        &mut self,
        lane: usize,
        meta: Meta,
        span: Window,
        hash: u64,
        key: K::View<'_>,
    ) {
        /// An odd number whose bits are evenly distributed.
        const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
        let hash = hash ^ ((span.start.0 as u64).wrapping_mul(FACTOR) >> u32::BITS);
        let (number, tag) = (hash as usize % PLACES, (hash / PLACES as u64) as u32);
        let place = self.counts.places.get(number).filter(|place| place.tag == tag).copied();
        if place.is_some_and(|place| self.raise::<K>(lane, place, span, &key)) {
            return;
        }
        self.counts.key.clear();
        K::encode(&key, &mut self.counts.key);
        self.push::<(K, u64)>(0, lane, meta, &(key, 1));
        let (counts, lane) = (&mut self.counts, &mut self.ports[0].lanes[lane]);
        if lane.version == 0 {
            counts.places.resize(PLACES, CountSlot::default());
            counts.versions += 1;
            lane.version = counts.versions;
        }
        let key = (lane.batch.len() - WORD - counts.key.len()) as u32;
        counts.places[number] = CountSlot { version: lane.version, key, tag };
    }

    /// Raises the count at a place by one. False if it is not that of this key and span.
    #[inline(always)]
    fn raise<K: Record>(
        &mut self,
        number: usize,
        place: CountSlot,
        span: Window,
        key: &K::View<'_>,
    ) -> bool {
        let (counts, port) = (&mut self.counts, &mut self.ports[0]);
        let lane = &mut port.lanes[number];
        if lane.version == 0 || place.version != lane.version {
            return false;
        }
        counts.key.clear();
        K::encode(key, &mut counts.key);
        let (before, bytes) = lane.batch.bytes().split_at(place.key as usize);
        let time = before.last_chunk().filter(|_| port.timed).map(|it| i64::from_le_bytes(*it));
        // No encoding is the beginning of another one.
        if !bytes.starts_with(&counts.key) || time.is_some_and(|it| !span.contains(EventTime(it))) {
            return false;
        }
        if lane.record != self.record {
            // As after a new count, the batch is not sent before this record is done.
            (lane.record, lane.mark) = (self.record, lane.batch.mark());
        }
        if counts.record != self.record {
            counts.record = self.record;
            counts.raised.clear();
        }
        let at = place.key as usize + counts.key.len();
        // A batch that was begun during this record is dropped as a whole if the record panics.
        if lane.full.last().is_none_or(|(record, _)| *record != self.record) {
            counts.raised.push((number, at));
        }
        add(&mut lane.batch.bytes_mut()[at..], 1);
        true
    }

    /// Takes back what the present input record has added to earlier counts. Its own counts have
    /// been cut off.
    pub(super) fn lower_counts(&mut self) {
        if self.counts.record == self.record {
            for (lane, at) in self.counts.raised.drain(..) {
                let bytes = self.ports[0].lanes[lane].batch.bytes_mut();
                add(bytes.get_mut(at..).unwrap_or_default(), -1);
            }
        }
    }
}
