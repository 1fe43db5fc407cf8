//! What the engine adds to the position of a partition: its event times.

use alloc::vec::Vec;

use crate::api::source::Partition;
use crate::common::limits::JUMP_RECORDS;
use crate::dataplane::flow::logic::at_most_once::take_claim;
use crate::time::EventTime;

/// The event times of a partition, which its position contains behind what the source gave. So the
/// watermark does not go back after a recovery, and a far record moves it no sooner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PositionTimes {
    pub(super) maximum: EventTime,
    /// The records that are too far ahead to move it.
    pub(super) waiting: Vec<EventTime>,
    /// The partition was idle. Not saved if records wait.
    pub(super) is_idle: bool,
    /// Any other than the declared one is saved in place of `waiting` and `is_idle`.
    pub(super) order: PositionOrder,
}

/// What the engine knows about the order of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PositionOrder {
    AsDeclared,
    /// It holds the watermark back until it has been read.
    Unsorted,
    /// So do all partitions of its source, because the app master has that read in any order.
    SourceUnsorted,
}

impl PositionOrder {
    pub(super) const fn of(is_source_unsorted: bool, is_unsorted: bool) -> Self {
        match (is_source_unsorted, is_unsorted) {
            (true, _) => Self::SourceUnsorted,
            (false, true) => Self::Unsorted,
            (false, false) => Self::AsDeclared,
        }
    }
}

/// The last byte of a position says what stands before it.
const WITHOUT_TIMES: u8 = 0;
/// The largest event time.
const WITH_MAXIMUM: u8 = 1;
/// The event times that wait, the largest event time, and the number of those that wait as `u16`.
const WITH_WAITING: u8 = 2;
/// The largest event time of a partition that was idle. 3 stands for a claim.
const WHILE_IDLE: u8 = 4;
/// The largest event time of a partition with [`PositionOrder::Unsorted`].
const WHILE_UNSORTED: u8 = 5;
/// The same for [`PositionOrder::SourceUnsorted`].
const WHILE_SOURCE_UNSORTED: u8 = 6;

pub(super) fn put_times(partition: &mut Partition, times: Option<PositionTimes>) {
    let Some(position) = &mut partition.position else { return };
    let Some(PositionTimes { maximum, waiting, is_idle, order }) = times else {
        return position.push(WITHOUT_TIMES);
    };
    if order != PositionOrder::AsDeclared {
        position.extend_from_slice(&maximum.0.to_le_bytes());
        let is_alone = order == PositionOrder::Unsorted;
        return position.push(if is_alone { WHILE_UNSORTED } else { WHILE_SOURCE_UNSORTED });
    }
    let all = waiting.iter().chain([&maximum]);
    all.for_each(|at| position.extend_from_slice(&at.0.to_le_bytes()));
    if waiting.is_empty() {
        return position.push(if is_idle { WHILE_IDLE } else { WITH_MAXIMUM });
    }
    position.extend_from_slice(&(waiting.len() as u16).to_le_bytes());
    position.push(WITH_WAITING);
}

/// A partition of an epoch's record, with its position as the source gave it.
#[must_use]
pub fn as_given(mut partition: Partition) -> Partition {
    take_claim(&mut partition);
    if let Some(position) = &mut partition.position {
        take_times(position);
    }
    partition
}

/// Lets a source change the positions of these partitions, which it gets as it gave them. What the
/// engine has added to the positions stays.
pub(crate) fn change_as_given(
    partitions: Vec<&mut Partition>,
    change: impl FnOnce(&mut [Partition]),
) {
    let mut given: Vec<Partition> = partitions.iter().map(|it| as_given((**it).clone())).collect();
    let len = |partition: &Partition| partition.position.as_ref().map_or(0, Vec::len);
    let lens: Vec<usize> = given.iter().map(len).collect();
    change(&mut given);
    for ((partition, given), len) in partitions.into_iter().zip(given).zip(lens) {
        if let Some(position) = &mut partition.position
            && let Some(changed) = given.position
        {
            position.splice(..len, changed);
        }
    }
}

/// How many records of this partition an epoch of a job that runs at most once claims: if the job
/// continues from this epoch after a failure, it skips them.
#[must_use]
pub fn claim_of(partition: &Partition) -> u64 {
    take_claim(&mut partition.clone())
}

/// True if the source of this partition of an epoch's record was read in any order.
#[must_use]
pub fn is_in_any_order(partition: &Partition) -> bool {
    let mut partition = partition.clone();
    take_claim(&mut partition);
    let times = partition.position.as_mut().and_then(take_times);
    times.is_some_and(|times| times.order == PositionOrder::SourceUnsorted)
}

pub(super) fn take_times(position: &mut Vec<u8>) -> Option<PositionTimes> {
    let last = position.pop()?;
    let waiting = match last {
        WITHOUT_TIMES => return None,
        WITH_WAITING => {
            let (rest, count) = position.split_last_chunk::<2>()?;
            let (rest, count) = (rest.len(), u16::from_le_bytes(*count));
            position.truncate(rest);
            usize::from(count)
        }
        _ => 0,
    };
    let rest = position.len().checked_sub((waiting + 1) * size_of::<i64>())?;
    let (times, _) = position[rest..].as_chunks();
    let mut times: Vec<_> = times.iter().map(|at| EventTime(i64::from_le_bytes(*at))).collect();
    position.truncate(rest);
    let order = PositionOrder::of(last == WHILE_SOURCE_UNSORTED, last == WHILE_UNSORTED);
    Some(PositionTimes {
        maximum: times.pop()?,
        waiting: times,
        is_idle: last == WHILE_IDLE,
        order,
    })
}

const _: () = assert!(JUMP_RECORDS <= u16::MAX as usize, "their number is stored as u16");

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::dataplane::flow::logic::at_most_once::put_claim;

    #[test]
    fn what_is_added_to_a_position_is_taken_away() {
        let given = Partition { name: "p".into(), position: Some(vec![7, 8, 9]), done: false };
        let waiting = [vec![], vec![EventTime(4)], vec![EventTime(4); JUMP_RECORDS]];
        let new = |waiting| PositionTimes {
            maximum: EventTime(-5),
            waiting,
            is_idle: false,
            order: PositionOrder::AsDeclared,
        };
        let idle = PositionTimes { is_idle: true, ..new(vec![]) };
        let [one, all] = [PositionOrder::Unsorted, PositionOrder::SourceUnsorted]
            .map(|order| PositionTimes { order, ..new(vec![]) });
        for times in waiting.map(new).into_iter().chain([idle, one, all]).map(Some).chain([None]) {
            let mut partition = given.clone();
            put_times(&mut partition, times.clone());
            assert_ne!(partition, given);
            assert_eq!(as_given(partition.clone()), given);
            assert_eq!(partition.position.as_mut().and_then(take_times), times);
        }
        let fresh = Partition { position: None, ..given };
        assert_eq!(as_given(fresh.clone()), fresh);
    }

    #[test]
    fn a_source_changes_a_position_without_what_was_added_to_it() {
        let times = || {
            let waiting = vec![EventTime(4)];
            Some(PositionTimes {
                maximum: EventTime(-5),
                waiting,
                is_idle: false,
                order: PositionOrder::AsDeclared,
            })
        };
        for claim in [0, 3] {
            let saved = |position| {
                let mut partition = Partition { name: "p".into(), position, done: false };
                put_times(&mut partition, times());
                put_claim(&mut partition, claim);
                partition
            };
            let [mut one, mut unread] = [saved(Some(vec![7, 8, 9])), saved(None)];
            change_as_given(vec![&mut one, &mut unread], |partitions| {
                let positions = partitions.iter().map(|partition| partition.position.clone());
                assert_eq!(positions.collect::<Vec<_>>(), [Some(vec![7, 8, 9]), None]);
                partitions[0].position = Some(vec![1]);
            });
            assert_eq!([one, unread], [saved(Some(vec![1])), saved(None)]);
        }
    }

    #[test]
    fn positions_of_earlier_versions_are_read() {
        let mut position = vec![7, 8, 9, 2, 1, 0, 0, 0, 0, 0, 0, 1];
        let times = PositionTimes {
            maximum: EventTime(258),
            waiting: vec![],
            is_idle: false,
            order: PositionOrder::AsDeclared,
        };
        assert_eq!((take_times(&mut position), position), (Some(times), vec![7, 8, 9]));
        let mut position = vec![7, 0];
        assert_eq!((take_times(&mut position), position), (None, vec![7]));
    }
}
