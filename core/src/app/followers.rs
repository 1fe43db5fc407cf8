//! Tells source tasks without an active partition how far their watermark may go.
//!
//! No task's clock passes the watermark of any of its channels, because records or results may be
//! on their way there. So a source task whose partitions are all idle must not stand still. It
//! *follows* other source tasks, with ordinary watermarks, and the app master gives it its target:
//!
//! 1. If another task of its source has an active partition, the lowest watermark of those.
//! 2. Otherwise the lowest one among the sources that it meets at an operator with a clock.
//! 3. If none of these has an active partition, the highest watermark that their records have
//!    given.
//! 4. For the table of a join as of a time, once all input that it is joined with has ended: the
//!    end of time. Otherwise the last results would wait for the next change of the table.
//!
//! Any other target is one that a record has given, or `advance_after`, before the follower asks
//! its source. So a report that is out of date delays results, and changes none.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::late::clocks_behind;
use super::tasks::DeployedTasks;
use crate::clock::LAST;
use crate::common::dag::graph::timed_upstream;
use crate::common::limits::{FOLLOWED_REPORT_EVERY, FOLLOWED_REPORT_EVERY_MAX};
use crate::dataplane::checkpoint::plan::{AppPlan, ProcessorPlan};
use crate::id::{ExecutorId, ProcessorId, TaskId};
use crate::protocol::pace::{FollowOrder, SourceClock};
use crate::time::{Duration, EventTime};

/// The clocks of several source tasks.
#[derive(Clone, Copy)]
struct SourceClocks {
    /// The lowest watermark of their active partitions.
    candidate: Option<EventTime>,
    highest: EventTime,
}

impl SourceClocks {
    fn of(clocks: impl Iterator<Item = SourceClock>) -> Self {
        let mut all = Self { candidate: None, highest: EventTime::MIN };
        for clock in clocks {
            match clock {
                SourceClock::NoWatermarks => {}
                SourceClock::Active(at) => {
                    all.candidate = Some(all.candidate.map_or(at, |lowest| lowest.min(at)));
                }
                SourceClock::Follows(at) | SourceClock::Ended(at) => {
                    all.highest = all.highest.max(at);
                }
            }
        }
        all
    }
}

/// The orders for the executors that have a follower, or a task that one follows. `clocks` has each
/// source task that runs.
pub(super) fn follow_orders(
    plan: &AppPlan,
    tasks: &DeployedTasks,
    clocks: &BTreeMap<TaskId, SourceClock>,
) -> BTreeMap<ExecutorId, FollowOrder> {
    let of = |sources: &BTreeSet<ProcessorId>| {
        let theirs = clocks.iter().filter(|(task, _)| sources.contains(&task.processor));
        SourceClocks::of(theirs.map(|(_, clock)| *clock))
    };
    let mut orders: BTreeMap<ExecutorId, FollowOrder> = BTreeMap::new();
    let mut targets: BTreeMap<ProcessorId, EventTime> = BTreeMap::new();
    let mut followed = BTreeSet::new();
    for (task, _) in clocks.iter().filter(|(_, clock)| clock.follows()) {
        let target = *targets.entry(task.processor).or_insert_with(|| {
            let own = of(&BTreeSet::from([task.processor]));
            followed.insert(task.processor);
            own.candidate.unwrap_or_else(|| {
                let met = met_by(plan, task.processor);
                let others = of(&met);
                let is_over = has_joined_all(plan, task.processor, &met, clocks);
                followed.extend(met);
                if is_over {
                    return LAST;
                }
                others.candidate.unwrap_or(others.highest).max(own.highest)
            })
        });
        let order = orders.entry(tasks.placement[task]).or_default();
        order.targets.push((*task, tasks.attempts[task], target));
    }
    let followed = clocks.keys().filter(|task| followed.contains(&task.processor));
    let executors: Vec<_> = followed.map(|task| tasks.placement[task]).collect();
    // The reports of one executor keep nothing else waiting, and a harness lets no time pass.
    let report_every = match executors.iter().all(|it| *it == executors[0]) {
        true => Duration::ZERO,
        false => FOLLOWED_REPORT_EVERY_MAX.min(FOLLOWED_REPORT_EVERY * executors.len() as u32),
    };
    for executor in executors {
        orders.entry(executor).or_default().report_every = report_every;
    }
    orders
}

/// True if a source is only the table of joins, and all other input that it meets has ended.
fn has_joined_all(
    plan: &AppPlan,
    source: ProcessorId,
    met: &BTreeSet<ProcessorId>,
    clocks: &BTreeMap<TaskId, SourceClock>,
) -> bool {
    let has_ended = |input: &ProcessorPlan| {
        // A task that is not deployed has no clock, and may have more to read.
        let mut own = (0..input.parallelism).map(|index| TaskId { processor: input.id, index });
        input.is_bounded && own.all(|it| matches!(clocks.get(&it), Some(SourceClock::Ended(_))))
    };
    let sources = || plan.processors.iter().filter(|it| it.source && met.contains(&it.id));
    sources().any(|it| it.id == source && it.is_join_table)
        && sources().any(|it| !it.is_join_table)
        && sources().all(|it| it.is_join_table || has_ended(it))
}

/// The processors before any operator with a clock that this source also comes before.
fn met_by(plan: &AppPlan, source: ProcessorId) -> BTreeSet<ProcessorId> {
    clocks_behind(plan, source).flat_map(|it| timed_upstream(&plan.edges, it.id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::dag::{Edge, Partitioner};
    use crate::dataplane::checkpoint::record::Identity;
    use crate::id::Attempt;
    use crate::protocol::pace::SourceClock::{Active, Ended, Follows, NoWatermarks};

    /// The target of the first task. Sources 0 and 1 meet at a join, and meet source 2 only at the
    /// sink.
    fn target(clocks: &[(u32, fn(EventTime) -> SourceClock, i64)]) -> i64 {
        let mut plan = AppPlan::new(Identity::default(), 1);
        for (id, has_clock) in [(3, true), (4, false)] {
            let id = ProcessorId(id);
            plan.processors.push(ProcessorPlan { id, has_clock, ..ProcessorPlan::default() });
        }
        for (from, to) in [(0, 3), (1, 3), (3, 4), (2, 4)] {
            let (from, to, partitioner) = (ProcessorId(from), ProcessorId(to), Partitioner::Hash);
            plan.edges.push(Edge { from, output: 0, to, input: 0, partitioner, timed: true });
        }
        let (mut tasks, mut all) = (DeployedTasks::default(), BTreeMap::new());
        for (index, (processor, clock, at)) in (0..).zip(clocks) {
            let task = TaskId { processor: ProcessorId(*processor), index };
            tasks.placement.insert(task, ExecutorId(0));
            tasks.attempts.insert(task, Attempt(1));
            all.insert(task, clock(EventTime(*at)));
        }
        follow_orders(&plan, &tasks, &all)[&ExecutorId(0)].targets[0].2.0
    }

    #[test]
    fn a_follower_goes_with_its_own_source_before_any_other() {
        assert_eq!(
            target(&[(0, Follows, 5), (0, Active, 40), (0, Active, 30), (1, Active, 9)]),
            30
        );
    }

    #[test]
    fn a_silent_source_goes_with_the_slowest_that_it_meets_at_an_operator_with_a_clock() {
        assert_eq!(
            target(&[(0, Follows, 5), (1, Active, 40), (1, Active, 30), (2, Active, 9)]),
            30
        );
        assert_eq!(target(&[(0, Follows, 5), (2, Active, 90)]), 5);
        assert_eq!(target(&[(0, Follows, 5), (0, Follows, 20), (1, Active, 9)]), 20);
    }

    #[test]
    fn a_table_has_joined_all_only_when_each_task_of_the_history_has_ended() {
        let (table, history) = (ProcessorId(0), ProcessorId(1));
        let source = ProcessorPlan { source: true, parallelism: 2, ..ProcessorPlan::default() };
        let mut plan = AppPlan::new(Identity::default(), 1);
        plan.processors.push(ProcessorPlan { id: table, is_join_table: true, ..source.clone() });
        plan.processors.push(ProcessorPlan { id: history, is_bounded: true, ..source });
        let is_over = |ended: u32| {
            let tasks = (0..ended).map(|index| TaskId { processor: history, index });
            let clocks = tasks.map(|task| (task, Ended(EventTime(7)))).collect();
            has_joined_all(&plan, table, &BTreeSet::from([table, history]), &clocks)
        };
        assert_eq!([0, 1, 2].map(is_over), [false, false, true]);
    }

    #[test]
    fn if_all_are_silent_they_go_to_the_highest_watermark() {
        let without: fn(EventTime) -> SourceClock = |_| NoWatermarks;
        assert_eq!(target(&[(0, Follows, 5), (1, Follows, 40), (1, without, 0)]), 40);
        assert_eq!(target(&[(0, Follows, 5), (1, Ended, 70), (2, Ended, 90)]), 70);
    }
}
