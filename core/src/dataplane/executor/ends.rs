//! Finds the task at one end of a channel.
//!
//! A stream by key has a channel for each pair of tasks, so an executor can have 100,000 of them.
//! But a task numbers its channels of an edge in the order of the tasks at their other ends. So one
//! entry stands for all of these, and the table stays in the processor's cache.

use alloc::collections::BTreeMap;

use crate::id::ChannelId;

/// A channel as one of its ends sees it: the edge, the index of its task, and that of the peer.
type ChannelEnd = (u32, u32, u32);

/// Channels of a task and an edge whose numbers follow each other, as those of their peers do.
#[derive(Clone, Copy, Debug)]
struct ChannelRange {
    /// The index of the task in the executor.
    place: usize,
    /// The slot or input of the first channel.
    first: usize,
    len: usize,
}

/// The sending or the receiving ends of the channels in an executor.
#[derive(Debug)]
pub(super) struct ChannelEnds {
    sends: bool,
    /// Each run, by its first channel.
    runs: BTreeMap<ChannelEnd, ChannelRange>,
}

impl ChannelEnds {
    pub(super) const fn senders() -> Self {
        Self { sends: true, runs: BTreeMap::new() }
    }

    pub(super) const fn receivers() -> Self {
        Self { sends: false, runs: BTreeMap::new() }
    }

    const fn seen(&self, ChannelId { edge, from, to }: ChannelId) -> ChannelEnd {
        if self.sends { (edge, from, to) } else { (edge, to, from) }
    }

    /// Adds the channels of a task, in the order of its slots or inputs.
    pub(super) fn add(&mut self, place: usize, channels: impl IntoIterator<Item = ChannelId>) {
        let mut open: Option<(ChannelEnd, ChannelRange)> = None;
        for (number, channel) in channels.into_iter().enumerate() {
            let seen = self.seen(channel);
            match &mut open {
                Some((start, run)) if distance(*start, seen) == Some(run.len) => run.len += 1,
                _ => self
                    .runs
                    .extend(open.replace((seen, ChannelRange { place, first: number, len: 1 }))),
            }
        }
        self.runs.extend(open);
    }

    /// The index of the task at this end of a channel, and its slot or input for the channel.
    pub(super) fn get(&self, channel: ChannelId) -> Option<(usize, usize)> {
        let seen = self.seen(channel);
        let (start, run) = self.runs.range(..=seen).next_back()?;
        let further = distance(*start, seen).filter(|further| *further < run.len)?;
        Some((run.place, run.first + further))
    }

    /// The channels that end here.
    pub(super) fn channels(&self) -> impl Iterator<Item = ChannelId> {
        self.runs.iter().flat_map(move |(&(edge, own, first), run)| {
            (first..first + run.len as u32).map(move |peer| {
                let (from, to) = if self.sends { (own, peer) } else { (peer, own) };
                ChannelId { edge, from, to }
            })
        })
    }

    pub(super) fn clear(&mut self) {
        self.runs.clear();
    }
}

/// How many peers after the channel `start` the other one comes, if edge and task are the same.
fn distance(start: ChannelEnd, (edge, own, peer): ChannelEnd) -> Option<usize> {
    let further = peer.checked_sub(start.2).filter(|_| (start.0, start.1) == (edge, own))?;
    Some(further as usize)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_channels_of_a_task_and_an_edge_take_one_entry() {
        let mut senders = ChannelEnds::senders();
        senders.add(7, (0..1_000).map(|to| ChannelId { edge: 1, from: 3, to }));
        assert_eq!((senders.runs.len(), senders.channels().count()), (1, 1_000));
        assert_eq!(senders.get(ChannelId { edge: 1, from: 3, to: 999 }), Some((7, 999)));
    }

    proptest! {
        #[test]
        fn exactly_the_channels_that_were_added_are_found(
            sends: bool,
            owners in proptest::collection::vec(0..3_usize, 32),
        ) {
            let channel = |n: u32| ChannelId { edge: n / 16, from: n / 4 % 4, to: n % 4 };
            let mut ends = if sends { ChannelEnds::senders() } else { ChannelEnds::receivers() };
            let mut expected = BTreeMap::new();
            // The channels of the third owner end elsewhere.
            for index in 0..2 {
                let own = (0..32).filter(|n| owners[*n as usize] == index);
                let mut own: Vec<ChannelId> = own.map(channel).collect();
                own.sort_by_key(|it| ends.seen(*it));
                expected.extend(own.iter().enumerate().map(|(at, it)| (*it, (index, at))));
                ends.add(index, own);
            }
            let mut all: Vec<ChannelId> = ends.channels().collect();
            all.sort();
            prop_assert!(all.iter().eq(expected.keys()));
            for channel in (0..48).map(channel) {
                prop_assert_eq!(ends.get(channel), expected.get(&channel).copied());
            }
        }
    }
}
