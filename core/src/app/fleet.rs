//! The executors of an app on a cluster: which were granted, which are up, and which tasks they
//! run.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use crate::common::collect::CollectMap;
use crate::id::{ExecutorId, TaskId};
use crate::protocol::control::Address;
use crate::time::{Duration, Time};

/// How long an app master waits for the wanted number of executors, and for reports of executors
/// that may already run tasks. Then it continues with those that it has. A process starts in much
/// less than a second, so this time is for workers that are overloaded or gone.
pub(crate) const EXECUTORS_WAIT: Duration = Duration::from_secs(10);
/// How long the tasks of a lost executor wait for its replacement. Then the remaining executors
/// take them. A live worker starts a process in less time.
pub(crate) const REPLACEMENT_WAIT: Duration = Duration::from_secs(1);

/// The executors of an app. Each task belongs to a seat, and each executor takes a seat.
#[derive(Clone, Debug)]
pub(super) struct ExecutorFleet {
    /// The executors that the masters have granted; none until the first orders arrive.
    granted: Option<BTreeSet<ExecutorId>>,
    up: BTreeMap<ExecutorId, LiveExecutor>,
    /// Executors that are lost for good.
    lost: BTreeSet<ExecutorId>,
    /// Executors that the leader wants back. They are the last to get a seat.
    leaving: BTreeSet<ExecutorId>,
    seats: Vec<Option<ExecutorId>>,
    /// When the wait for executors ends; none if it has ended.
    until: Option<Time>,
    /// As [`EXECUTORS_WAIT`].
    executors_wait: Duration,
    /// As [`REPLACEMENT_WAIT`].
    replacement_wait: Duration,
}

#[derive(Clone, Debug)]
struct LiveExecutor {
    address: Address,
    /// True if the executor has reported what it runs.
    reported: bool,
}

impl ExecutorFleet {
    pub(super) fn new(wanted: u32, executors_wait: Duration, replacement_wait: Duration) -> Self {
        Self {
            granted: None,
            up: BTreeMap::new(),
            lost: BTreeSet::new(),
            leaving: BTreeSet::new(),
            seats: vec![None; wanted.max(1) as usize],
            until: None,
            executors_wait,
            replacement_wait,
        }
    }

    pub(super) fn set_granted(&mut self, granted: BTreeSet<ExecutorId>) {
        self.granted = Some(granted);
    }

    pub(super) fn set_leaving(&mut self, leaving: &BTreeSet<ExecutorId>) {
        self.leaving.clone_from(leaving);
    }

    /// The link with an executor is up; false if this was known.
    pub(super) fn mark_up(&mut self, executor: ExecutorId, address: Address) -> bool {
        let is_new = !self.lost.contains(&executor) && !self.up.contains_key(&executor);
        if is_new {
            self.up.insert(executor, LiveExecutor { address, reported: false });
        }
        is_new
    }

    /// An executor is lost; false if this was known.
    pub(super) fn mark_lost(&mut self, now: Time, executor: ExecutorId) -> bool {
        if !self.lost.insert(executor) {
            return false;
        }
        self.up.remove(&executor);
        for seat in &mut self.seats {
            if *seat == Some(executor) {
                *seat = None;
                self.until = Some((now + self.replacement_wait).max(self.until.unwrap_or(now)));
            }
        }
        self.sit_down();
        true
    }

    /// An executor has reported what it runs, and can be used from now on. False if it is not up,
    /// or has reported before.
    pub(super) fn mark_reported(&mut self, executor: ExecutorId) -> bool {
        let Some(up) = self.up.get_mut(&executor) else { return false };
        let is_first = !core::mem::replace(&mut up.reported, true);
        self.sit_down();
        is_first
    }

    /// Gives the free seats to executors without one, in the order of their ids.
    fn sit_down(&mut self) {
        let sits = |executor: &ExecutorId| self.seats.contains(&Some(*executor));
        let mut standing: Vec<_> = self.usable_executors().filter(|it| !sits(it)).collect();
        standing.sort_by_key(|executor| self.leaving.contains(executor));
        let vacant = self.seats.iter_mut().filter(|seat| seat.is_none());
        for (seat, executor) in vacant.zip(standing) {
            *seat = Some(executor);
        }
    }

    /// Gives all seats again, in the order of the executors' ids and not in that of their reports.
    /// So an executor can foresee which tasks it will get. Called before the first task is placed.
    pub(super) fn seat_again(&mut self) {
        self.seats.fill(None);
        self.sit_down();
    }

    /// Changes the number of seats, while no task runs. The newest executors lose theirs.
    pub(super) fn resize(&mut self, seats: u32) {
        if self.seats.len() != seats as usize {
            self.seats.resize(seats as usize, None);
            self.seat_again();
        }
    }

    pub(super) fn has_vacant_seat(&self) -> bool {
        self.seats.contains(&None)
    }

    /// Starts to wait for executors.
    pub(super) fn begin_wait(&mut self, now: Time) {
        self.until = Some(now + self.executors_wait);
    }

    /// When the wait ends, if it has not.
    pub(super) const fn wait_deadline(&self) -> Option<Time> {
        self.until
    }

    /// A deadline may have come.
    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.until = self.until.filter(|until| *until > now);
    }

    /// True if an executor that may run tasks of an earlier app master has not reported yet.
    pub(super) fn is_unheard(&self) -> bool {
        let Some(granted) = &self.granted else { return true };
        let is_heard = |executor: &ExecutorId| {
            self.lost.contains(executor) || self.up.get(executor).is_some_and(|up| up.reported)
        };
        !granted.iter().all(is_heard) || self.up.values().any(|up| !up.reported)
    }

    /// True if the masters have said which executors the app has.
    pub(super) const fn is_granted(&self) -> bool {
        self.granted.is_some()
    }

    /// True if tasks can be placed now: every seat is taken, or the wait is over and there is at
    /// least one executor.
    pub(super) fn is_ready(&self) -> bool {
        !self.has_vacant_seat()
            || (self.until.is_none() && self.usable_executors().next().is_some())
    }

    /// The executor that runs a task: the one on the task's seat, or one of the others if this seat
    /// is free. `parallelism` is that of its processor.
    pub(super) fn executor_of(&self, task: TaskId, parallelism: u32) -> ExecutorId {
        let seats = self.seats.len();
        let number = number_of(task, parallelism, seats);
        self.seats[number % seats].unwrap_or_else(|| {
            let left: Vec<_> = self.usable_executors().collect();
            left[(number / seats + number % seats) % left.len()]
        })
    }

    /// As [`Self::executor_of`], on an executor that may run the task. There has to be one.
    pub(super) fn place_among(
        &self,
        task: TaskId,
        parallelism: u32,
        may: impl Fn(ExecutorId) -> bool,
    ) -> ExecutorId {
        let first = self.executor_of(task, parallelism);
        if may(first) {
            return first;
        }
        let left: Vec<_> = self.usable_executors().filter(|executor| may(*executor)).collect();
        left[number_of(task, parallelism, self.seats.len()) % left.len()]
    }

    /// The executors that can get tasks.
    pub(super) fn usable_executors(&self) -> impl Iterator<Item = ExecutorId> + '_ {
        self.up.iter().filter(|(_, up)| up.reported).map(|(executor, _)| *executor)
    }

    /// All executors whose links are up.
    pub(super) fn connected_executors(&self) -> impl Iterator<Item = ExecutorId> + '_ {
        self.up.keys().copied()
    }

    pub(super) fn address(&self, executor: ExecutorId) -> Option<&Address> {
        self.up.get(&executor).map(|up| &up.address)
    }

    /// The addresses of all executors whose links are up.
    pub(super) fn addresses(&self) -> BTreeMap<ExecutorId, Address> {
        self.up.iter().map(|(executor, up)| (*executor, up.address.clone())).collect_map()
    }
}

/// Tasks take the seats in the order of this number. If the tasks of a processor fill all seats
/// equally, they begin at the first one. So tasks with the same index share an executor, as with
/// Flink's slot sharing, and records between them stay in the process. Other processors begin at
/// different seats, so that each executor gets work.
const fn number_of(task: TaskId, parallelism: u32, seats: usize) -> usize {
    let is_even = (parallelism as usize).is_multiple_of(seats);
    task.index as usize + if is_even { 0 } else { task.processor.0 as usize }
}

/// The seat of a task whose processor has this parallelism, if there are this many seats. The
/// executors of an app sit in the order of their ids.
pub(crate) const fn seat_among(task: TaskId, parallelism: u32, seats: usize) -> usize {
    number_of(task, parallelism, seats) % seats
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ProcessorId;
    use crate::time::seconds;

    fn fleet(wanted: u32, there: u32) -> ExecutorFleet {
        let mut fleet = ExecutorFleet::new(wanted, EXECUTORS_WAIT, REPLACEMENT_WAIT);
        fleet.begin_wait(Time::ZERO);
        for executor in (0..there).map(ExecutorId) {
            assert!(fleet.mark_up(executor, Address::default()));
            assert!(fleet.mark_reported(executor));
        }
        fleet
    }

    fn places(fleet: &ExecutorFleet) -> Vec<u32> {
        let task = |index| TaskId { processor: ProcessorId(1), index };
        (0..8).map(|index| fleet.executor_of(task(index), 11).0).collect()
    }

    #[test]
    fn tasks_are_spread_and_stay_where_nobody_was_lost() {
        let mut fleet = fleet(4, 4);
        assert!(fleet.is_ready());
        assert_eq!(places(&fleet), [1, 2, 3, 0, 1, 2, 3, 0]);
        assert!(fleet.mark_lost(Time::ZERO, ExecutorId(2)));
        assert!(!fleet.is_ready());
        fleet.handle_timeout(Time::ZERO + EXECUTORS_WAIT);
        assert!(fleet.is_ready());
        assert_eq!(places(&fleet), [1, 3, 3, 0, 1, 0, 3, 0]);
        assert!(fleet.mark_up(ExecutorId(7), Address::default()));
        assert!(fleet.mark_reported(ExecutorId(7)));
        assert_eq!(places(&fleet), [1, 7, 3, 0, 1, 7, 3, 0]);
    }

    #[test]
    fn tasks_with_one_index_share_an_executor_if_all_get_as_many() {
        let mut fleet = fleet(3, 3);
        let places = |fleet: &ExecutorFleet, processor| -> Vec<u32> {
            let task = |index| TaskId { processor: ProcessorId(processor), index };
            (0..6).map(|index| fleet.executor_of(task(index), 6).0).collect()
        };
        assert_eq!([1, 2].map(|it| places(&fleet, it)), [[0, 1, 2, 0, 1, 2]; 2]);
        assert!(fleet.mark_lost(Time::ZERO, ExecutorId(1)));
        assert_eq!([1, 2].map(|it| places(&fleet, it)), [[0, 2, 2, 0, 0, 2]; 2]);
    }

    #[test]
    fn executors_sit_in_the_order_of_their_ids() {
        let mut fleet = ExecutorFleet::new(3, EXECUTORS_WAIT, REPLACEMENT_WAIT);
        for executor in [5, 1, 2].map(ExecutorId) {
            assert!(fleet.mark_up(executor, Address::default()) && fleet.mark_reported(executor));
        }
        assert_eq!(places(&fleet)[..3], [1, 2, 5]);
        fleet.seat_again();
        assert_eq!(places(&fleet)[..3], [2, 5, 1]);
    }

    #[test]
    fn who_is_lost_stays_lost() {
        let mut fleet = fleet(1, 1);
        assert!(fleet.mark_lost(Time::ZERO, ExecutorId(0)));
        assert!(!fleet.mark_lost(Time::ZERO, ExecutorId(0)));
        assert!(!fleet.mark_up(ExecutorId(0), Address::default()));
        assert!(!fleet.mark_reported(ExecutorId(0)));
        // Without executors, no tasks can be placed, however long it takes.
        fleet.handle_timeout(Time::ZERO + seconds(100));
        assert!(!fleet.is_ready() && fleet.wait_deadline().is_none());
    }

    #[test]
    fn everybody_who_was_granted_is_heard_or_lost() {
        let mut fleet = ExecutorFleet::new(2, EXECUTORS_WAIT, REPLACEMENT_WAIT);
        assert!(fleet.is_unheard());
        fleet.set_granted([ExecutorId(0), ExecutorId(1)].into());
        fleet.mark_up(ExecutorId(0), Address::default());
        fleet.mark_reported(ExecutorId(0));
        assert!(fleet.is_unheard());
        fleet.mark_lost(Time::ZERO, ExecutorId(1));
        assert!(!fleet.is_unheard());
    }
}
