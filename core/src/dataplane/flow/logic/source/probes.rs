//! Finds out where the partitions of a source begin in event time.
//!
//! Before any of them is read, samples show that for those that are sorted. For the others, only a
//! *scan* of all their records does, unless the source has statistics. A scan reads them twice, so
//! it waits until memory is short.

use crate::api::record::{Meta, Record};
use crate::api::source::{Probed, Samples, Source, SourceContext};
use crate::clock::{PartitionClocks, PartitionProbe};
use crate::common::limits::{PROBED_PER_SLICE, SAMPLES_FIRST, SAMPLES_FURTHER};
use crate::dataplane::flow::chain::push::{Guard, Push, guarded};
use crate::dataplane::flow::logic::PollResult;

/// How far the probes of a task are.
#[derive(Debug, Default)]
pub(super) struct SourceProbes {
    /// The first partition that has not been probed.
    next: u32,
    /// Its samples so far, if the source had to wait for more.
    begun: Option<ProbeResult>,
    /// True from the first pressure on.
    scans: bool,
    listing: Option<FileListing>,
}

/// New files. None is probed before all are known, or its watermark would pass the others.
#[derive(Debug, PartialEq, Eq)]
enum FileListing {
    Partial,
    Whole,
}

#[derive(Debug)]
struct ProbeResult {
    probe: PartitionProbe,
    /// The place of the last sample, and how many samples of this place had an event time.
    place: (u32, usize),
}

/// Runs samples through the chain up to its watermarks.
struct ProbeRunner<'a, P> {
    chain: &'a mut P,
    guard: &'a mut dyn Guard,
    sampled: &'a mut ProbeResult,
    wants_all: bool,
}

impl<T: Record, P: Push<T>> Samples<T> for ProbeRunner<'_, P> {
    fn take(&mut self, place: u32, meta: Meta, record: T::View<'_>) -> bool {
        let ProbeResult { probe, place: (last, timed) } = &mut *self.sampled;
        if core::mem::replace(last, place) != place {
            *timed = 0;
        }
        let mut take = |at| {
            probe.take(at, place == 0);
            *timed += 1;
        };
        // A record that panics says nothing. It is quarantined when the source reads it.
        let _ = guarded(self.guard, || self.chain.probe(meta, record, &mut take));
        self.wants_all || *timed < if place == 0 { SAMPLES_FIRST } else { SAMPLES_FURTHER }
    }
}

impl SourceProbes {
    pub(super) const fn note_new_file(&mut self) {
        self.listing = Some(FileListing::Partial);
    }

    /// The source waits, so it has announced all new files.
    pub(super) fn end_listing(&mut self) {
        self.listing = self.listing.take().and(Some(FileListing::Whole));
    }

    /// True if the probes begin again, for new files.
    pub(super) fn take_listing(&mut self) -> bool {
        let is_whole = self.listing == Some(FileListing::Whole);
        if is_whole {
            *self = Self::default();
        }
        is_whole
    }

    /// Memory is short. True if there are partitions to scan now.
    pub(super) fn begin_scans(&mut self, clocks: &PartitionClocks) -> bool {
        let begins = !self.scans
            && self.listing.is_none()
            && (0..clocks.count()).any(|it| clocks.needs_scan(it));
        if begins {
            *self = Self { scans: true, ..Self::default() };
        }
        begins
    }

    /// Probes some partitions. Returns none when all have been probed.
    pub(super) fn turn<S: Source, P: Push<S::Out>>(
        &mut self,
        source: &mut S,
        chain: &mut P,
        guard: &mut dyn Guard,
        cx: &mut SourceContext<'_>,
    ) -> Option<PollResult> {
        let waited = cx.files.waited();
        let is_indexed = !self.scans && chain.clocks()?.trusts_statistics();
        let is_needed = match self.scans || is_indexed {
            true => PartitionClocks::needs_scan,
            false => PartitionClocks::needs_probe,
        };
        let look = if self.scans { S::scan } else { S::probe };
        for _ in 0..PROBED_PER_SLICE {
            let clocks = chain.clocks()?;
            let partition = (self.next..clocks.count()).find(|it| is_needed(clocks, *it))?;
            let new = || ProbeResult { probe: clocks.probe(), place: (0, 0) };
            let mut sampled = self.begun.take().unwrap_or_else(new);
            let mut sampler =
                ProbeRunner { chain, guard, sampled: &mut sampled, wants_all: self.scans };
            match look(source, partition, &mut sampler, cx) {
                Probed::Done if is_indexed => {
                    chain.clocks()?.set_earliest(partition, source.earliest(partition));
                }
                Probed::Done => chain.clocks()?.learn(partition, &sampled.probe),
                Probed::Unknown => {}
                Probed::Later(until) => {
                    (self.next, self.begun) = (partition, Some(sampled));
                    return Some(PollResult::Wait(until));
                }
            }
            self.next = partition + 1;
            // Waits for a server must not add up in one time slice.
            if cx.files.waited() != waited || !chain.outputs().has_room() {
                break;
            }
        }
        Some(PollResult::More)
    }
}
