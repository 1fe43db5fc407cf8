//! How the tasks of a job continue from the last committed epoch, even if the job has changed its
//! shape.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::history::{DamagedRecord, History};
use super::record::{EpochRecord, TaskKey, object_name};
use crate::api::key::groups_of_task;
use crate::api::operator::StateScope;
use crate::api::sink::{ObjectRef, Pending};
use crate::api::source::{
    ARRIVALS, Partition, WHOLE_SOURCE, called, group, grows, is_real_partition,
};
use crate::common::limits::EPOCHS_SKIPPED_AT_FALL_BACK;
use crate::dataplane::checkpoint::plan::{AppPlan, Guarantee, ProcessorPlan};
use crate::id::{Epoch, LogNumber, TaskId};
use crate::protocol::message::{TaskDeployment, TaskSnapshot};

/// The epoch from which an app continues.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreChoice {
    /// The epoch; none for a start without state.
    pub record: Option<Box<EpochRecord>>,
    /// A damaged record after this epoch, which is skipped.
    pub passed_over: Option<DamagedRecord>,
}

/// Why an app cannot continue from its log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The last record cannot be read, and the sinks may already have made later output visible.
    #[error(
        "the last record of the commit log, `{object}`, is damaged: {reason}. {before}, but sinks \
         may have made later output visible already, and would repeat it. Restore the object from \
         a backup, or continue from the epoch before with `--fall-back`, or discard all state with \
         `--fresh`"
    )]
    Damaged {
        /// The object.
        object: String,
        /// What is wrong with it.
        reason: String,
        /// Which earlier record the app could continue from.
        before: String,
    },
    /// The job no longer has a processor that has left something behind.
    #[error(
        "the saved state holds the operator `{uid}`, which the job no longer has: give an operator \
         that name again, or continue without its state with `--drop-state`, or start over with \
         `--fresh`"
    )]
    MissingProcessor {
        /// The operator's name.
        uid: String,
    },
    /// The job no longer has a sink whose committed output may not be visible.
    #[error(
        "the saved state holds output of the sink `{uid}`, which the job no longer has, and this \
         output may not have been delivered: start the job once more with that sink and stop it, \
         or lose the output with `--drop-state`"
    )]
    #[non_exhaustive]
    MissingSink {
        /// The sink's name.
        uid: String,
    },
    /// A source would read input for which the state has the position under another name.
    #[error(
        "the source `{uid}` would read `{partition}` again, which the job has read as `{earlier}`, \
         so its records would count twice: give the source its earlier name. If that is meant, add \
         `--write-again`"
    )]
    RenamedSource {
        /// The source's name now.
        uid: String,
        /// Its name in the saved state.
        earlier: String,
        /// A partition or a folder that both read.
        partition: String,
    },
    /// A source names none of the input that it has read.
    #[error(
        "the source `{uid}` has read `{earlier}`, and now names other input. If that is a copy, \
         its records would count twice: give it the earlier path. If the input is new, add \
         `--write-again`"
    )]
    MovedInput {
        /// The source's name.
        uid: String,
        /// Where it has read.
        earlier: String,
    },
    /// The record contradicts itself.
    #[error(
        "the record of {epoch} does not name every task of `{uid}` once: it was not written by \
         this program; discard the state with `--fresh`"
    )]
    Inconsistent {
        /// The epoch.
        epoch: Epoch,
        /// The operator's name.
        uid: String,
    },
}

/// Chooses the last committed epoch, or the one before a damaged record if this is harmless. The
/// latter gets a number above that of the lost epoch, whose output may be visible.
///
/// # Errors
/// [`RecoveryError::Damaged`] if it may not be harmless, and the user has not accepted this.
pub fn choose(history: &History, plan: &AppPlan) -> Result<RestoreChoice, RecoveryError> {
    let record = history.epochs.last().map(|(number, record)| (*number, record));
    let last = record.map_or(LogNumber(0), |(number, _)| number);
    let damaged = history.damaged.iter().rfind(|damaged| damaged.number > last);
    if let Some(damaged) = damaged {
        let is_safe = plan.guarantee == Guarantee::AtLeastOnce
            || !plan.processors.iter().any(|processor| processor.sink)
            // After the end of a finished app, no epoch commits.
            || record.is_some_and(|(_, record)| record.finished) && !plan.heirs.has_added();
        if !is_safe && !plan.fall_back {
            let before = match record {
                Some((_, record)) => alloc::format!("The record of {} is intact", record.epoch),
                None => "There is no earlier record".to_string(),
            };
            return Err(RecoveryError::Damaged {
                object: object_name(damaged.number),
                reason: damaged.error.to_string(),
                before,
            });
        }
    }
    let record = record.map(|(_, record)| {
        let mut record = Box::new(record.clone());
        // When an epoch commits, its own output is not visible yet. A later record says when it is.
        let closed = history.closed.unwrap_or_default().min(record.epoch);
        record.sinks_committed = record.sinks_committed.max(closed);
        plan.heirs.reopen(&mut record);
        if damaged.is_some() && !record.finished && plan.processors.iter().any(|it| it.sink) {
            let is_visible = record.sinks_committed >= record.epoch;
            record.epoch = Epoch(record.epoch.0.saturating_add(EPOCHS_SKIPPED_AT_FALL_BACK));
            if is_visible {
                record.sinks_committed = record.epoch;
            }
        }
        record
    });
    Ok(RestoreChoice { record, passed_over: damaged.cloned() })
}

/// The tasks of every processor of the plan, and the state from which they continue.
///
/// # Errors
/// [`RecoveryError`] if the record does not fit the plan.
pub fn deploy(
    record: Option<&EpochRecord>,
    plan: &AppPlan,
) -> Result<Vec<TaskDeployment>, RecoveryError> {
    let old = match record {
        Some(record) => by_processor(record)?,
        None => BTreeMap::new(),
    };
    let known: BTreeSet<&str> =
        plan.processors.iter().map(|processor| processor.uid.as_str()).collect();
    let is_visible = record.is_some_and(|record| record.sinks_committed >= record.epoch);
    let left = record.map(|record| left_behind(record, is_visible)).unwrap_or_default();
    let missing = left.into_iter().find(|(uid, _)| !known.contains(uid));
    if let Some((uid, left)) = missing.filter(|_| !plan.drop_state) {
        let uid = uid.to_string();
        return Err(if left.output {
            RecoveryError::MissingSink { uid }
        } else {
            RecoveryError::MissingProcessor { uid }
        });
    }
    let key_groups = record.map_or(plan.key_groups, |record| record.key_groups);
    let mut tasks = Vec::new();
    for processor in &plan.processors {
        let old = old.get(processor.uid.as_str()).map(Vec::as_slice).unwrap_or_default();
        let mut new = deploy_processor(processor, old, key_groups);
        for sink_state in new.iter_mut().flat_map(|task| &mut task.pending) {
            let (uid, parallelism) = (processor.uid.clone(), old.len() as u32);
            let key = TaskKey { uid, index: sink_state.index, parallelism };
            let objects = record.and_then(|record| record.output.get(&key));
            sink_state.objects = objects.cloned().unwrap_or_default();
        }
        tasks.append(&mut new);
    }
    Ok(tasks)
}

/// The tasks of every processor of the plan, as they were at an epoch that these same tasks have
/// committed. Each gets its own partitions, state and sink state, so that some of them can roll
/// back while the others continue.
///
/// # Errors
/// [`RecoveryError::Inconsistent`] if the shape of the record differs from that of the plan.
pub(crate) fn redeploy(
    record: &EpochRecord,
    plan: &AppPlan,
) -> Result<Vec<TaskDeployment>, RecoveryError> {
    let again = |(task, processor): (TaskId, &ProcessorPlan)| {
        let (epoch, uid) = (record.epoch, &processor.uid);
        own_part(record, task, processor)
            .ok_or_else(|| RecoveryError::Inconsistent { epoch, uid: uid.clone() })
    };
    plan.tasks().map(again).collect()
}

/// The tasks of every processor of the plan, as they were at an epoch that was committed with other
/// numbers of tasks. Those processors for which `keeps` is true and that have as many tasks as then
/// get their own parts, as `redeploy` gives them, so that some of these tasks can continue while
/// others start. The tasks of the others share what there is, as after [`deploy`].
///
/// # Errors
/// [`RecoveryError`] if the record does not fit the plan.
pub fn rescale(
    record: &EpochRecord,
    plan: &AppPlan,
    keeps: impl Fn(&ProcessorPlan) -> bool,
) -> Result<Vec<TaskDeployment>, RecoveryError> {
    let shared = deploy(Some(record), plan)?.into_iter().zip(plan.tasks());
    let part = |(shared, (task, processor)): (TaskDeployment, (TaskId, &ProcessorPlan))| {
        let own = keeps(processor).then(|| own_part(record, task, processor));
        own.flatten().unwrap_or(shared)
    };
    Ok(shared.map(part).collect())
}

/// The part of the record that belongs to this task; none if its processor had another number of
/// tasks.
fn own_part(
    record: &EpochRecord,
    task: TaskId,
    processor: &ProcessorPlan,
) -> Option<TaskDeployment> {
    let (uid, parallelism) = (processor.uid.clone(), processor.parallelism);
    let key = TaskKey { uid, index: task.index, parallelism };
    let own = record.tasks.get(&key)?;
    let objects = record.output.get(&key).cloned().unwrap_or_default();
    let sink_state = Pending { index: task.index, bytes: own.pending.clone(), objects };
    Some(TaskDeployment {
        task,
        in_any_order: false,
        may_write_again: false,
        is_on_probation: false,
        finished: own.finished,
        partitions: own.partitions.clone(),
        restore: [own.chain.clone()].into_iter().filter(|chain| !chain.is_empty()).collect(),
        pending: [sink_state]
            .into_iter()
            .filter(|sink_state| !sink_state.bytes.is_empty())
            .collect(),
        records: own.records,
        quarantined: own.quarantined,
    })
}

/// What the tasks of a processor have left for those that continue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftBehind {
    /// Bytes of their state.
    pub state: u64,
    /// Partitions of a source, with the positions that it has reached.
    pub partitions: usize,
    /// True if a sink has output that is not visible yet.
    pub output: bool,
}

/// What an epoch holds, by processor. Those that hold nothing are left out: a job can continue
/// without them. `is_visible` is true if the whole output of the epoch is visible.
#[must_use]
pub fn left_behind(record: &EpochRecord, is_visible: bool) -> BTreeMap<&str, LeftBehind> {
    let mut left: BTreeMap<&str, LeftBehind> = BTreeMap::new();
    for (key, task) in &record.tasks {
        let output = !task.pending.is_empty() && !is_visible;
        if task.chain.is_empty() && task.partitions.is_empty() && !output {
            continue;
        }
        let left = left.entry(&key.uid).or_default();
        left.state += task.chain.iter().map(|object| object.len).sum::<u64>();
        left.partitions += task.partitions.iter().filter(|it| is_real_partition(&it.name)).count();
        left.output |= output;
    }
    left
}

type OldSnapshots<'a> = BTreeMap<&'a str, Vec<&'a TaskSnapshot>>;

/// The snapshots of each processor's tasks, by index.
fn by_processor(record: &EpochRecord) -> Result<OldSnapshots<'_>, RecoveryError> {
    let mut old = OldSnapshots::new();
    let mut last: Option<&TaskKey> = None;
    // The record is sorted by uid, then by index.
    for (key, snapshot) in &record.tasks {
        let snapshots = old.entry(key.uid.as_str()).or_default();
        let fits = key.index as usize == snapshots.len()
            && last.is_none_or(|last| last.uid != key.uid || last.parallelism == key.parallelism);
        if !fits {
            return Err(RecoveryError::Inconsistent { epoch: record.epoch, uid: key.uid.clone() });
        }
        snapshots.push(snapshot);
        last = Some(key);
    }
    let short =
        record.tasks.keys().find(|key| old[key.uid.as_str()].len() as u32 != key.parallelism);
    match short {
        Some(key) => Err(RecoveryError::Inconsistent { epoch: record.epoch, uid: key.uid.clone() }),
        None => Ok(old),
    }
}

fn deploy_processor(
    processor: &ProcessorPlan,
    old: &[&TaskSnapshot],
    key_groups: u32,
) -> Vec<TaskDeployment> {
    let (partitions, discovered) = partitions_of(processor, old);
    let had_finished = !old.is_empty() && old.iter().all(|snapshot| snapshot.finished);
    // Tasks keep their input if there are as many as before, except for the partitions of sources.
    // One that has ended must not end again: its last output has been committed.
    let keeps = !processor.source && old.len() == processor.parallelism as usize;
    let new = |(index, partitions)| TaskDeployment {
        task: TaskId { processor: processor.id, index },
        in_any_order: false,
        may_write_again: false,
        is_on_probation: false,
        // A partition that has appeared since then has to be read.
        finished: (had_finished || keeps && old[index as usize].finished) && !discovered,
        partitions,
        restore: chains_of(index, processor, old, key_groups),
        pending: pending_of(index, processor.parallelism, old),
        // These counts belong to the whole processor: the first task continues from the sum.
        records: if index == 0 { old.iter().map(|snapshot| snapshot.records).sum() } else { 0 },
        quarantined: if index == 0 {
            old.iter().map(|snapshot| snapshot.quarantined).sum()
        } else {
            0
        },
    };
    let shares = assign_partitions(partitions, processor.parallelism);
    (0..processor.parallelism).zip(shares).map(new).collect()
}

/// All partitions of a source, by name, and whether any of them is new to a source that had already
/// started.
fn partitions_of(processor: &ProcessorPlan, old: &[&TaskSnapshot]) -> (Vec<Partition>, bool) {
    if !processor.source {
        return (Vec::new(), false);
    }
    let mut partitions: BTreeMap<&str, Partition> = BTreeMap::new();
    for partition in old.iter().flat_map(|snapshot| &snapshot.partitions) {
        partitions.insert(&partition.name, partition.clone());
    }
    let before = partitions.len();
    // A source reads the partitions that exist when it starts, unless it looks for new ones.
    if old.is_empty() || processor.discovers {
        let growing: BTreeSet<String> =
            partitions.keys().filter_map(|name| Some(grows(name)?.0.into())).collect();
        let all_grow = growing.iter().any(|group| group.starts_with(WHOLE_SOURCE));
        for new in &processor.partitions {
            // The task that begins the partition takes the position out of the name.
            let name = called(new);
            // The reader of the growing partition finds it, or has already found it.
            if all_grow || group(name).is_some_and(|group| growing.contains(group)) {
                continue;
            }
            let new = Partition { name: new.clone(), position: None, done: false };
            partitions.entry(name).or_insert(new);
        }
    }
    let discovered = !old.is_empty() && partitions.len() > before;
    (partitions.into_values().collect(), discovered)
}

/// Distributes partitions to tasks in the order of their names. First come those that still have to
/// be read, so that the numbers of two tasks differ by at most one. Then come the names that stand
/// for later partitions, and those that are done, which are only remembered.
fn assign_partitions(partitions: Vec<Partition>, parallelism: u32) -> Vec<Vec<Partition>> {
    let mut shares = vec![Vec::new(); parallelism as usize];
    let (done, mut open): (Vec<_>, Vec<_>) =
        partitions.into_iter().partition(|partition| partition.done);
    let mut first = 0;
    if open.iter().any(|partition| called(&partition.name) == ARRIVALS) {
        shares[0].extend(open.extract_if(.., |partition| grows(called(&partition.name)).is_some()));
        // This task holds the watermark afterwards, so it gets the last file: usually the newest.
        first = shares.len() + 1 - open.len() % shares.len();
    }
    let is_real = |it: &Partition| !it.done && grows(called(&it.name)).is_none();
    let mut turns = [first + open.iter().filter(|it| is_real(it)).count(), first];
    for partition in open.into_iter().chain(done) {
        let turn = &mut turns[usize::from(is_real(&partition))];
        shares[*turn % parallelism as usize].push(partition);
        *turn += 1;
    }
    shares
}

/// The state of every old task that this task replaces: those that had at least one of its key
/// groups or, if the state has no keys, those that [`ProcessorPlan::state`] gives to this task.
fn chains_of(
    index: u32,
    processor: &ProcessorPlan,
    old: &[&TaskSnapshot],
    key_groups: u32,
) -> Vec<Vec<ObjectRef>> {
    let parallelism = processor.parallelism;
    let ours = groups_of_task(index, parallelism, key_groups);
    let before = old.len() as u32;
    let is_replaced = |old_index: u32| match processor.state {
        // A source with state has one partition, which its first task gets.
        _ if before == parallelism || processor.source => old_index == index,
        Some(StateScope::OneTask) => old_index % parallelism == index,
        Some(StateScope::EveryTask) => true,
        Some(StateScope::KeyGroups) | None => {
            let theirs = groups_of_task(old_index, before, key_groups);
            theirs.start < ours.end && ours.start < theirs.end
        }
    };
    let needed = (0..before).zip(old).filter(|(old_index, _)| is_replaced(*old_index));
    let chains = needed.map(|(_, snapshot)| snapshot.chain.clone());
    chains.filter(|chain| !chain.is_empty()).collect()
}

/// The output that old tasks of a sink had prepared. Exactly one new task commits each part again.
fn pending_of(index: u32, parallelism: u32, old: &[&TaskSnapshot]) -> Vec<Pending> {
    let pending = (0_u32..).zip(old).filter(|(_, snapshot)| !snapshot.pending.is_empty());
    let ours = pending.filter(|(old_index, _)| old_index % parallelism == index);
    let sink_state = |(index, snapshot): (u32, &&TaskSnapshot)| Pending {
        index,
        bytes: snapshot.pending.clone(),
        objects: Vec::new(),
    };
    ours.map(sink_state).collect()
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::api::source::begins_at;
    use crate::dataplane::checkpoint::record::Identity;
    use crate::id::ProcessorId;

    fn source(parallelism: u32, partitions: &[&str], discovers: bool) -> ProcessorPlan {
        ProcessorPlan {
            id: ProcessorId(0),
            uid: "read".into(),
            parallelism,
            source: true,
            sink: false,
            partitions: partitions.iter().map(ToString::to_string).collect(),
            discovers,
            is_typed: false,
            has_clock: false,
            is_bounded: false,
            is_pipe: false,
            is_join_table: false,
            has_watermarks: false,
            reads_late: false,
            state: None,
        }
    }

    fn partition(name: &str, done: bool) -> Partition {
        Partition { name: name.into(), position: Some(name.as_bytes().to_vec()), done }
    }

    fn chained(index: usize) -> TaskSnapshot {
        let object = ObjectRef { name: format!("state/x-{index}/t1-e1"), len: 1, crc: 1 };
        TaskSnapshot { chain: [object].into(), pending: [index as u8].into(), ..Default::default() }
    }

    fn names(task: &TaskDeployment) -> Vec<&str> {
        task.partitions.iter().map(|partition| partition.name.as_str()).collect()
    }

    #[test]
    fn partitions_are_dealt_evenly_and_done_ones_are_remembered() {
        let old = TaskSnapshot {
            partitions: [("a", true), ("b", false), ("c", true), ("d", false), ("e", false)]
                .map(|(name, done)| partition(name, done))
                .into(),
            ..TaskSnapshot::default()
        };
        let tasks = deploy_processor(&source(2, &["b", "f"], false), &[&old], 1_024);
        assert_eq!(names(&tasks[0]), ["b", "e", "c"]);
        assert_eq!(names(&tasks[1]), ["d", "a"]);
        assert_eq!(tasks[0].partitions[0].position, Some(b"b".to_vec()));
    }

    #[test]
    fn the_first_task_finds_new_files_and_reads_the_last_one() {
        let tasks = deploy_processor(&source(3, &["!", "*#0+", ARRIVALS, "a"], true), &[], 1_024);
        assert_eq!(names(&tasks[0]), ["*#0+", ARRIVALS, "a"]);
        assert_eq!(names(&tasks[2]), ["!"]);
    }

    #[test]
    fn a_new_partition_is_read_only_by_a_source_that_discovers() {
        let partitions = [partition("a", true)].into();
        let old = TaskSnapshot { finished: true, partitions, ..TaskSnapshot::default() };
        let settled = deploy_processor(&source(1, &["a", "b"], false), &[&old], 1_024);
        assert_eq!((names(&settled[0]), settled[0].finished), (["a"].into(), true));
        let growing = deploy_processor(&source(1, &["a", "b"], true), &[&old], 1_024);
        assert_eq!((names(&growing[0]), growing[0].finished), (["b", "a"].into(), false));
    }

    #[test]
    fn the_name_for_later_partitions_takes_no_task_from_a_real_one() {
        let all = ["t#0", "t#1", "t#10+", "t#2"];
        let tasks = deploy_processor(&source(3, &all, true), &[], 1_024);
        let shares: Vec<_> = tasks.iter().map(names).collect();
        assert_eq!(shares, [&["t#0", "t#10+"][..], &["t#1"], &["t#2"]]);
    }

    #[test]
    fn new_names_of_a_group_are_left_to_the_partition_that_grows() {
        let partitions = [partition("t#0", false), partition("t#1+", false)].into();
        let old = TaskSnapshot { partitions, ..TaskSnapshot::default() };
        let now = ["t#0", "t#1", "t#2+", "u#0", "u#1+"];
        let tasks = deploy_processor(&source(1, &now, true), &[&old], 1_024);
        assert_eq!(names(&tasks[0]), ["t#0", "t#1+", "u#0", "u#1+"]);
        let partitions = [partition("t#0", false), partition("*#1+", false)].into();
        let old = TaskSnapshot { partitions, ..TaskSnapshot::default() };
        let tasks = deploy_processor(&source(1, &now, true), &[&old], 1_024);
        assert_eq!(names(&tasks[0]), ["*#1+", "t#0"]);
    }

    #[test]
    fn a_partition_begins_at_the_position_in_its_name_only_if_it_is_new() {
        let now = [begins_at("a", &[0, 35, 255]), begins_at("b", &[7])];
        let now = [now[0].as_str(), now[1].as_str()];
        let partitions = [partition("a", false)].into();
        let old = TaskSnapshot { partitions, ..TaskSnapshot::default() };
        let tasks = deploy_processor(&source(1, &now, true), &[&old], 1_024);
        assert_eq!(tasks[0].partitions[0], partition("a", false));
        let given = |name: &str, position: &[u8]| {
            let (name, position) = (name.into(), Some(position.to_vec()));
            Partition { name, position, done: false }
        };
        assert_eq!(Partition::new(&tasks[0].partitions[1].name), given("b", &[7]));
        let tasks = deploy_processor(&source(1, &now, true), &[], 1_024);
        assert_eq!(Partition::new(&tasks[0].partitions[0].name), given("a", &[0, 35, 255]));
        for name in ["a#0-", "a\0b"] {
            assert_eq!(Partition::new(name), Partition { position: None, ..given(name, &[]) });
        }
    }

    #[test]
    fn each_key_group_and_each_sink_state_is_restored_once_at_any_parallelism() {
        for (before, after) in [(1, 1), (2, 3), (3, 2), (5, 1), (1, 7), (4, 4)] {
            let old: Vec<_> = (0..before).map(chained).collect();
            let old: Vec<_> = old.iter().collect();
            let processor =
                ProcessorPlan { parallelism: after, source: false, ..source(1, &[], false) };
            let tasks = deploy_processor(&processor, &old, 64);
            assert_eq!(tasks.len(), after as usize);
            for group in 0..64 {
                let owner = crate::api::key::task_of_group(group, after, 64) as usize;
                let holder = crate::api::key::task_of_group(group, before as u32, 64) as usize;
                let needed = &old[holder].chain;
                assert!(tasks[owner].restore.contains(needed), "{before} to {after}: {group}");
            }
            let mut sink_states: Vec<u32> =
                tasks.iter().flat_map(|task| &task.pending).map(|pending| pending.index).collect();
            sink_states.sort_unstable();
            assert_eq!(sink_states, (0..before as u32).collect::<Vec<_>>());
        }
    }

    #[test]
    fn state_without_keys_reaches_the_tasks_that_its_scope_names() {
        // For each task, the old tasks whose state it gets.
        let given = |state, before: usize, after: u32| -> Vec<Vec<u8>> {
            let old: Vec<_> = (0..before).map(chained).collect();
            let old: Vec<_> = old.iter().collect();
            let processor =
                ProcessorPlan { source: false, state: Some(state), ..source(after, &[], false) };
            let tasks = deploy_processor(&processor, &old, 64);
            let from = |chain: &Vec<ObjectRef>| {
                (0..before as u8).find(|from| chained((*from).into()).chain == *chain)
            };
            tasks.iter().map(|task| task.restore.iter().filter_map(from).collect()).collect()
        };
        assert_eq!(given(StateScope::KeyGroups, 1, 3), [[0], [0], [0]]);
        assert_eq!(given(StateScope::KeyGroups, 3, 2), [[0, 1], [1, 2]]);
        assert_eq!(given(StateScope::KeyGroups, 2, 3), [vec![0], vec![0, 1], vec![1]]);
        assert_eq!(given(StateScope::KeyGroups, 2, 2), [[0], [1]]);
        let nothing = Vec::new;
        assert_eq!(given(StateScope::OneTask, 1, 3), [vec![0], nothing(), nothing()]);
        assert_eq!(given(StateScope::OneTask, 3, 2), [vec![0, 2], vec![1]]);
        assert_eq!(given(StateScope::OneTask, 2, 2), [vec![0], vec![1]]);
        assert_eq!(given(StateScope::EveryTask, 2, 3), [[0, 1], [0, 1], [0, 1]]);
        assert_eq!(given(StateScope::EveryTask, 2, 2), [vec![0], vec![1]]);
    }

    #[test]
    fn tasks_are_restored_as_finished_if_they_or_all_had() {
        let ended = TaskSnapshot { finished: true, ..TaskSnapshot::default() };
        let processor = ProcessorPlan { source: false, ..source(3, &[], false) };
        let all = deploy_processor(&processor, &[&ended, &ended], 64);
        assert!(all.iter().all(|task| task.finished));
        let some = deploy_processor(&processor, &[&ended, &TaskSnapshot::default()], 64);
        assert!(some.iter().all(|task| !task.finished));
        let as_many = ProcessorPlan { parallelism: 2, ..processor };
        let kept = deploy_processor(&as_many, &[&ended, &TaskSnapshot::default()], 64);
        assert_eq!(kept.iter().map(|task| task.finished).collect::<Vec<_>>(), [true, false]);
    }

    #[test]
    fn only_a_processor_that_holds_something_has_to_stay() {
        let state = || chained(0).chain;
        let partitions = || [partition("a", false)].into();
        for (task, visible, may_go) in [
            (TaskSnapshot::default(), 0, true),
            (TaskSnapshot { finished: true, records: 5, ..TaskSnapshot::default() }, 0, true),
            (TaskSnapshot { chain: state(), ..TaskSnapshot::default() }, 7, false),
            (TaskSnapshot { partitions: partitions(), ..TaskSnapshot::default() }, 7, false),
            (TaskSnapshot { pending: [1].into(), ..TaskSnapshot::default() }, 6, false),
            (TaskSnapshot { pending: [1].into(), ..TaskSnapshot::default() }, 7, true),
        ] {
            let key = TaskKey { uid: "gone".into(), index: 0, parallelism: 1 };
            let tasks = [(key, task)].into();
            let record = EpochRecord { epoch: Epoch(7), tasks, ..EpochRecord::default() };
            let closed = (visible > 0).then_some(Epoch(visible));
            let epochs = [(LogNumber(3), record)].into();
            let history = History { epochs, closed, ..History::default() };
            let mut plan = AppPlan::new(Identity::default(), 1);
            plan.processors.push(source(1, &[], false));
            let chosen = choose(&history, &plan).expect("nothing is damaged");
            let deployed = deploy(chosen.record.as_deref(), &plan);
            assert_eq!(deployed.is_ok(), may_go, "{history:?}: {deployed:?}");
            let record = chosen.record.as_deref().expect("there is an epoch");
            let left = left_behind(record, visible == 7);
            assert_eq!(left.is_empty(), may_go, "{left:?}");
            let is_sink = matches!(deployed, Err(RecoveryError::MissingSink { .. }));
            assert_eq!(is_sink, left.values().any(|left| left.output), "{deployed:?}");
            // Each object of these tests has one byte.
            let objects: usize = record.tasks.values().map(|task| task.chain.len()).sum();
            assert_eq!(left.get("gone").map_or(0, |left| left.state), objects as u64);
            plan.drop_state = true;
            assert!(deploy(chosen.record.as_deref(), &plan).is_ok());
        }
    }

    #[test]
    fn the_name_for_later_partitions_is_not_counted_as_one() {
        let partitions = ["clicks#0", "clicks#1", "clicks#2+"].map(Partition::new).into();
        let key = TaskKey { uid: "clicks".into(), index: 0, parallelism: 1 };
        let tasks = [(key, TaskSnapshot { partitions, ..TaskSnapshot::default() })].into();
        let record = EpochRecord { tasks, ..EpochRecord::default() };
        assert_eq!(left_behind(&record, true)["clicks"].partitions, 2);
    }

    #[test]
    fn only_a_processor_with_another_number_of_tasks_is_dealt_again() {
        // By name, the partitions would go to the tasks in turn.
        let read = [["b", "c"], ["a", "d"]].map(|pair| TaskSnapshot {
            partitions: pair.map(|name| partition(name, false)).into(),
            ..TaskSnapshot::default()
        });
        let key = |uid: &str, index, parallelism| TaskKey { uid: uid.into(), index, parallelism };
        let tasks = (0..).zip(read).map(|(index, task)| (key("read", index, 2), task));
        let counted = (0..2).map(|index| (key("count", index, 2), chained(index as usize)));
        let tasks = tasks.chain(counted).collect();
        let record = EpochRecord { tasks, key_groups: 64, ..EpochRecord::default() };
        let mut plan = AppPlan::new(Identity::default(), 1);
        let count = ProcessorPlan {
            id: ProcessorId(1),
            uid: "count".into(),
            source: false,
            ..source(1, &[], false)
        };
        plan.processors = [source(2, &[], false), count].into();
        assert!(redeploy(&record, &plan).is_err(), "it has no part for the only task of `count`");
        let deployed = rescale(&record, &plan, |_| true).expect("it fits");
        let read: Vec<_> = deployed[..2].iter().map(names).collect();
        assert_eq!(read, [["b", "c"], ["a", "d"]]);
        let chains: Vec<_> = (0..2).map(|index| chained(index).chain).collect();
        assert_eq!((deployed.len(), &deployed[2].restore), (3, &chains));
    }

    #[test]
    fn a_record_that_misses_a_task_is_refused() {
        let mut record = EpochRecord::default();
        let key = TaskKey { uid: "x".into(), index: 1, parallelism: 2 };
        record.tasks.insert(key, TaskSnapshot::default());
        assert!(matches!(by_processor(&record), Err(RecoveryError::Inconsistent { .. })));
        let key = TaskKey { uid: "x".into(), index: 0, parallelism: 2 };
        record.tasks.insert(key, TaskSnapshot::default());
        assert_eq!(by_processor(&record).map(|old| old["x"].len()), Ok(2));
    }
}
