//! Which tasks of an app that runs at most once have nothing more to do after a failure.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::common::collect::CollectMap;
use crate::common::dag::{Partitioner, TABLE_INPUT};
use crate::dataplane::checkpoint::plan::{AppPlan, ProcessorPlan};
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::id::{ProcessorId, TaskId};
use crate::protocol::message::TaskDeployment;

/// Ends the tasks whose whole input had been read in the epoch from which they continue. A source
/// lets its stream end as soon as such an epoch has committed, so that what its readers write at
/// the end may have been written. They must not write it again.
///
/// Returns those that had state: what they would have written at the end may be missing.
pub(crate) fn end_finished_tasks(
    plan: &AppPlan,
    record: &EpochRecord,
    tasks: &mut [TaskDeployment],
) -> Vec<TaskId> {
    let ended = ended_inputs(plan, record);
    let has_ended = |TaskId { processor, index }: TaskId| {
        let is_source = plan.processor(processor).is_some_and(|it| it.source);
        ended.get(&processor).is_some_and(|tasks| match is_source {
            // A single task may have got partitions that another one had not read.
            true => tasks.iter().all(|ended| *ended),
            false => tasks[index as usize],
        })
    };
    // A table is needed after the end of its input, and writes nothing then.
    let is_table = |task: TaskId| {
        plan.edges.iter().any(|edge| edge.from == task.processor && edge.input == TABLE_INPUT)
    };
    let mut silent = Vec::new();
    for task in tasks.iter_mut().filter(|task| has_ended(task.task) && !is_table(task.task)) {
        if !task.finished && !task.restore.is_empty() {
            silent.push(task.task);
        }
        task.finished = true;
        task.restore.clear();
    }
    silent
}

/// Whether the input of each task had ended, by processor.
fn ended_inputs(plan: &AppPlan, record: &EpochRecord) -> BTreeMap<ProcessorId, Vec<bool>> {
    let sources = plan.processors.iter().filter(|processor| processor.source);
    let mut ended = sources.map(|it| (it.id, were_read(it, record))).collect_map();
    // Each of the others follows those that feed it.
    loop {
        let feeds = |id: ProcessorId| plan.edges.iter().filter(move |edge| edge.to == id);
        let is_next = |it: &&ProcessorPlan| {
            !ended.contains_key(&it.id)
                && feeds(it.id).next().is_some()
                && feeds(it.id).all(|edge| ended.contains_key(&edge.from))
        };
        let Some(next) = plan.processors.iter().find(is_next) else { return ended };
        let has_ended = |index: u32| {
            feeds(next.id).all(|edge| match edge.partitioner {
                Partitioner::Forward => ended[&edge.from][index as usize],
                _ => ended[&edge.from].iter().all(|ended| *ended),
            })
        };
        let tasks = (0..next.parallelism).map(has_ended).collect();
        ended.insert(next.id, tasks);
    }
}

/// Whether each task of a source had read all of its partitions.
fn were_read(source: &ProcessorPlan, record: &EpochRecord) -> Vec<bool> {
    let own = record.tasks.iter().filter(|(key, _)| key.uid == source.uid);
    let own: Vec<bool> =
        own.map(|(_, task)| task.partitions.iter().all(|partition| partition.done)).collect();
    let count = source.parallelism as usize;
    if own.len() == count && !source.discovers {
        return own;
    }
    // The source has another number of tasks now, or may find more to read.
    let all = !source.discovers && !own.is_empty() && own.iter().all(|read| *read);
    vec![all; count]
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::api::source::Partition;
    use crate::common::dag::Edge;
    use crate::dataplane::checkpoint::record::Identity;
    use crate::protocol::message::TaskSnapshot;

    /// The first processors are sources.
    fn plan(sources: u32, parallelism: u32, edges: &[(u32, u32, Partitioner)]) -> AppPlan {
        let mut plan = AppPlan::new(Identity::default(), 1);
        let last = edges.iter().map(|(_, to, _)| *to).max().unwrap_or_default();
        let processor = |id: u32| ProcessorPlan {
            id: ProcessorId(id),
            uid: id.to_string(),
            parallelism,
            source: id < sources,
            ..ProcessorPlan::default()
        };
        plan.processors = (0..=last).map(processor).collect();
        let edge = |(from, to, partitioner): &(u32, u32, Partitioner)| Edge {
            from: ProcessorId(*from),
            output: 0,
            to: ProcessorId(*to),
            input: 0,
            partitioner: partitioner.clone(),
            timed: false,
        };
        plan.edges = edges.iter().map(edge).collect();
        plan
    }

    /// An epoch in which these tasks of the sources had read their partitions.
    fn record(plan: &AppPlan, read: &[&[bool]]) -> EpochRecord {
        let mut record = EpochRecord::default();
        for (task, _) in plan.tasks() {
            let read = read.get(task.processor.0 as usize).map(|read| read[task.index as usize]);
            let partition = |done| Partition { name: "p".into(), position: None, done };
            let partitions = read.map(partition).into_iter().collect();
            let snapshot = TaskSnapshot { partitions, ..TaskSnapshot::default() };
            record.tasks.insert(plan.key(task).expect("it is in the plan"), snapshot);
        }
        record
    }

    /// The tasks that end, each as its processor and its index.
    fn ended(plan: &AppPlan, record: &EpochRecord) -> Vec<(u32, u32)> {
        let deployment = |task| TaskDeployment {
            task,
            in_any_order: false,
            may_write_again: false,
            is_on_probation: false,
            finished: false,
            partitions: vec![],
            restore: vec![vec![]],
            pending: vec![],
            records: 0,
            quarantined: 0,
        };
        let mut tasks: Vec<_> = plan.tasks().map(|(task, _)| deployment(task)).collect();
        let silent = end_finished_tasks(plan, record, &mut tasks);
        assert!(tasks.iter().all(|task| task.finished == task.restore.is_empty()));
        let ended: Vec<_> = tasks.iter().filter(|task| task.finished).collect();
        assert!(ended.iter().map(|task| &task.task).eq(&silent));
        assert!(
            end_finished_tasks(plan, record, &mut tasks).is_empty(),
            "they had finished before"
        );
        silent.into_iter().map(|task| (task.processor.0, task.index)).collect()
    }

    #[test]
    fn tasks_end_if_all_sources_that_feed_them_have_been_read() {
        // Two sources, each with an operator of its own, and a union of these.
        let edges = [(0, 2), (1, 3), (2, 4), (3, 4)];
        let plan = plan(2, 1, &edges.map(|(from, to)| (from, to, Partitioner::Hash)));
        let ended = |read: [bool; 2]| ended(&plan, &record(&plan, &[&read[..1], &read[1..]]));
        assert_eq!(ended([true, false]), [(0, 0), (2, 0)]);
        assert_eq!(ended([true, true]), [(0, 0), (1, 0), (2, 0), (3, 0), (4, 0)]);
        assert_eq!(ended([false, false]), []);
    }

    #[test]
    fn a_task_ends_with_the_only_task_that_feeds_it() {
        let edges = [(0, 1, Partitioner::Forward), (1, 2, Partitioner::Hash)];
        let two = plan(1, 2, &edges);
        assert_eq!(ended(&two, &record(&two, &[&[true, false]])), [(1, 0)]);
        assert_eq!(ended(&two, &record(&two, &[&[true, true]])).len(), 6);
        // Their state and their partitions go to other tasks.
        let three = plan(1, 3, &edges);
        assert_eq!(ended(&three, &record(&two, &[&[true, false]])), []);
        assert_eq!(ended(&three, &record(&two, &[&[true, true]])).len(), 9);
    }
}
