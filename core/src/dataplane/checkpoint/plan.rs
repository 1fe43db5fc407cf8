//! What an app master has to know about its app before it starts.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crate::api::operator::StateScope;
use crate::api::source::{EarlierPlace, Partition};
use crate::common::dag::graph::joined_tasks;
use crate::common::dag::{Edge, Graph};
use crate::common::limits::{EPOCH_INTERVAL_DEFAULT, KEY_GROUPS_DEFAULT};
use crate::dataplane::checkpoint::record::{EpochRecord, Identity, TaskKey};
use crate::id::{AppTerm, ExecutorId, ProcessorId, TaskId};
use crate::time::Duration;

/// An app, as its app master runs it.
#[derive(Clone, Debug)]
pub struct AppPlan {
    /// The job to which the state in the store belongs. Its `app` is the name of the app.
    pub identity: Identity,
    /// Differs between any two app masters of the app. The driver draws it.
    pub incarnation: u64,
    /// The term that the masters have granted; none if only the commit log decides who leads.
    pub term: Option<AppTerm>,
    /// Written to the records of epochs. It is 1 as long as the processors have the numbers of
    /// tasks that the job asks for.
    pub dag_version: u64,
    /// Identifies the program and its arguments. If the parallelism was changed while the job ran,
    /// it continues only with the same ones.
    pub program: u64,
    /// The processors that this version replaces, if it takes executors of the version before over.
    pub replaced: BTreeSet<String>,
    /// Key groups for a start without state. Otherwise the number in the last record counts.
    pub key_groups: u32,
    /// The digest of the job's graph. Executors refuse tasks if their own graph has another one;
    /// without a digest they do not compare.
    pub graph: Option<u64>,
    /// The nodes of the DAG.
    pub processors: Vec<ProcessorPlan>,
    /// The streams between them.
    pub edges: Vec<Edge>,
    /// The executors on which the tasks run.
    pub placement: Placement,
    /// Time between the starts of two epochs. With none or zero, only the last epoch is started,
    /// and the first one of a new version.
    pub epoch_interval: Option<Duration>,
    /// What the output can be after failures.
    pub guarantee: Guarantee,
    /// True if the user accepts to lose the state of operators that the job no longer has.
    pub drop_state: bool,
    /// True if the user accepts to continue from the epoch before a damaged record, although output
    /// may be repeated.
    pub fall_back: bool,
    /// True if the user accepts that sinks meet output which the state does not know.
    pub write_again: bool,
    /// True if the user accepts results that lack late records, which stay in the quarantine.
    pub keep_late: bool,
    /// The same for the records that the job refuses.
    pub keep_refused: bool,
    /// True if the user wants all bounded sources to be read in any order.
    pub in_any_order: bool,
    /// True if all tasks can start again without a trace before the first commit: each source
    /// rewinds, and no sink writes before a commit.
    pub can_repeat: bool,
    /// The savepoint from which the app starts if its log contains no epoch: a folder of the
    /// checkpoint store.
    pub from: Option<String>,
    /// What the sinks continue of the output of the savepoint's app, and what the partitions of
    /// sources have to know of each other.
    pub heirs: RestoreHooks,
}

/// Says what a sink continues of a sink state in a savepoint, as `SinkConnector::inherit` does.
type InheritFn = dyn Fn(&[u8], bool) -> Result<Option<Vec<u8>>, String> + Send + Sync;

/// Says what is left of a sink state once its output is visible, as `SinkConnector::forget_visible`
/// does.
type ForgetFn = dyn Fn(&[u8]) -> Result<Vec<u8>, String> + Send + Sync;

/// Changes the partitions of an epoch, as `SourceConnector::reconcile` does.
type ReconcileFn = dyn Fn(Vec<&mut Partition>) + Send + Sync;

/// Says where a source has read before, as `SourceConnector::earlier_place` does.
type EarlierPlaceFn = dyn Fn(&[Partition]) -> Option<EarlierPlace> + Send + Sync;

/// Knows for each sink what it continues of the output of another app, and of its own. Lets the
/// partitions of each source know what the others have seen.
#[derive(Clone, Default)]
pub struct RestoreHooks {
    inherit: BTreeMap<String, Arc<InheritFn>>,
    forget: BTreeMap<String, Arc<ForgetFn>>,
    reconcile: BTreeMap<String, Arc<ReconcileFn>>,
    pub(crate) earlier_places: BTreeMap<String, Arc<EarlierPlaceFn>>,
    /// For a second run of a finished job: the new partitions of each source.
    pub(crate) added: BTreeMap<String, Vec<String>>,
}

impl RestoreHooks {
    /// Adds a sink.
    pub fn insert(&mut self, uid: String, inherit: Arc<InheritFn>) {
        self.inherit.insert(uid, inherit);
    }

    /// Sets what a sink keeps of its own state once the output of the sink state is visible. By
    /// default, this is what it would continue for another app.
    pub(crate) fn set_forget(&mut self, uid: String, forget: Arc<ForgetFn>) {
        self.forget.insert(uid, forget);
    }

    /// Sets how the partitions of a source learn what the others have seen.
    pub(crate) fn set_reconcile(&mut self, uid: String, reconcile: Arc<ReconcileFn>) {
        self.reconcile.insert(uid, reconcile);
    }

    /// What the sink continues of this sink state, as `SinkConnector::inherit` says.
    ///
    /// # Errors
    /// Why the sink state cannot be used.
    pub fn inherit(
        &self,
        uid: &str,
        sink_state: &[u8],
        visible: bool,
    ) -> Result<Option<Vec<u8>>, String> {
        match self.inherit.get(uid) {
            Some(inherit) => inherit(sink_state, visible),
            None => Ok((!visible).then(|| sink_state.to_vec())),
        }
    }

    /// Removes from the sink states of an epoch what the sinks have made visible. This must be all
    /// of the epoch's output. Other programs may have moved or removed these files since, and
    /// brokers may have forgotten that they have these records, so the sinks must not look for
    /// them.
    pub(crate) fn forget_visible(&self, record: &mut EpochRecord) {
        for (key, task) in record.tasks.iter_mut().filter(|(_, task)| !task.pending.is_empty()) {
            let rest = match self.forget.get(&key.uid) {
                Some(forget) => forget(&task.pending).ok(),
                // A sink that would continue nothing for another app still needs its own state.
                None => self.inherit(&key.uid, &task.pending, true).ok().flatten(),
            };
            if let Some(sink_state) = rest {
                task.pending = sink_state;
            }
        }
    }

    /// True if a finished job runs a second time, for input that is new.
    #[must_use]
    pub fn has_added(&self) -> bool {
        !self.added.is_empty()
    }

    /// Turns the last epoch of a finished job into that of a stopped one, which has yet to read the
    /// new partitions.
    pub(crate) fn reopen(&self, record: &mut EpochRecord) {
        if !record.finished || !self.has_added() {
            return;
        }
        (record.finished, record.stopped) = (false, true);
        for (key, task) in &mut record.tasks {
            let added = self.added.get(&key.uid);
            task.finished = added.is_some_and(Vec::is_empty);
            let new = |name: &String| Partition { name: name.clone(), position: None, done: false };
            task.partitions.extend(added.filter(|_| key.index == 0).into_iter().flatten().map(new));
        }
    }

    /// Lets the partitions of each source know what the others had seen by this epoch.
    pub(crate) fn reconcile_partitions(&self, record: &mut EpochRecord) {
        for (uid, reconcile) in &self.reconcile {
            let tasks = record.tasks.iter_mut().filter(|(key, _)| key.uid == *uid);
            reconcile(tasks.flat_map(|(_, task)| &mut task.partitions).collect());
        }
    }
}

impl fmt::Debug for RestoreHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.inherit.keys()).finish()
    }
}

impl AppPlan {
    /// An app without processors, and with the default settings.
    #[must_use]
    pub fn new(identity: Identity, incarnation: u64) -> Self {
        Self {
            identity,
            incarnation,
            term: None,
            dag_version: 1,
            program: 0,
            replaced: BTreeSet::new(),
            key_groups: KEY_GROUPS_DEFAULT,
            graph: None,
            processors: Vec::new(),
            edges: Vec::new(),
            placement: Placement::default(),
            epoch_interval: Some(EPOCH_INTERVAL_DEFAULT),
            guarantee: Guarantee::default(),
            drop_state: false,
            fall_back: false,
            write_again: false,
            keep_late: false,
            keep_refused: false,
            in_any_order: false,
            can_repeat: false,
            from: None,
            heirs: RestoreHooks::default(),
        }
    }

    /// Every task, processor by processor.
    pub fn tasks(&self) -> impl Iterator<Item = (TaskId, &ProcessorPlan)> {
        self.processors.iter().flat_map(|processor| {
            let task = |index| TaskId { processor: processor.id, index };
            (0..processor.parallelism).map(move |index| (task(index), processor))
        })
    }

    /// The number of tasks of each processor.
    pub(crate) fn parallelism(&self) -> Vec<u32> {
        self.processors.iter().map(|processor| processor.parallelism).collect()
    }

    /// Gives the processors these numbers of tasks, in the order of the processors.
    pub(crate) fn set_parallelism(&mut self, parallelism: &[u32]) {
        for (processor, tasks) in self.processors.iter_mut().zip(parallelism) {
            processor.parallelism = *tasks;
        }
        let tasks = |id| self.processor(id).map_or(0, |processor| processor.parallelism);
        let joined = joined_tasks(&self.edges, tasks).collect();
        if let Placement::Executors { channels, .. } = &mut self.placement {
            *channels = joined;
        }
    }

    /// A processor of the plan.
    pub(crate) fn processor(&self, id: ProcessorId) -> Option<&ProcessorPlan> {
        self.processors.iter().find(|processor| processor.id == id)
    }

    /// The task as the log names it, if the task exists.
    pub(crate) fn key(&self, task: TaskId) -> Option<TaskKey> {
        let ProcessorPlan { uid, parallelism, .. } = self.processor(task.processor)?;
        let (uid, parallelism) = (uid.clone(), *parallelism);
        (task.index < parallelism).then_some(TaskKey { uid, index: task.index, parallelism })
    }

    /// The name of a task's processor, if there is such a task.
    pub(crate) fn uid(&self, task: TaskId) -> Option<String> {
        self.key(task).map(|key| key.uid)
    }

    /// The name of a task's folder in each kind of folder of the store.
    pub(crate) fn folder(&self, task: TaskId) -> String {
        let uid = self.processor(task.processor).map_or("", |processor| &processor.uid);
        format!("{uid}-{}", task.index)
    }
}

/// The executors on which the tasks of an app run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Executors that run from the beginning to the end: the executor of every task.
    Fixed(Vec<(TaskId, ExecutorId)>),
    /// Executors that can be lost and replaced, as the masters grant them.
    Executors {
        /// How many the app wants.
        wanted: u32,
        /// Every pair of tasks that a channel joins. Joined tasks roll back together.
        channels: Vec<(TaskId, TaskId)>,
    },
}

impl Placement {
    /// Runs the tasks on this number of threads of one process. Tasks with the same index share a
    /// thread if their processors have at least as many tasks as there are threads. All other tasks
    /// take the threads in turn, so that a pipeline of single tasks uses every thread.
    #[must_use]
    pub fn on_threads(graph: &Graph, threads: u32) -> Self {
        let mut next = 0;
        let mut placement = Vec::new();
        for (processor, described) in graph.with_ids() {
            let offset = if described.parallelism >= threads {
                0
            } else {
                next += described.parallelism;
                next - described.parallelism
            };
            for index in 0..described.parallelism {
                let executor = ExecutorId((index + offset) % threads);
                placement.push((TaskId { processor, index }, executor));
            }
        }
        Self::Fixed(placement)
    }

    /// Runs the tasks on this number of executors of a cluster.
    #[must_use]
    pub fn on_executors(graph: &Graph, wanted: u32) -> Self {
        Self::Executors { wanted, channels: graph.joined_tasks().collect() }
    }
}

impl Default for Placement {
    fn default() -> Self {
        Self::Fixed(Vec::new())
    }
}

/// One node of the DAG.
#[derive(Clone, Debug, Default)]
pub struct ProcessorPlan {
    /// Its place in the graph.
    pub id: ProcessorId,
    /// Its stable name. Its state is stored under it.
    pub uid: String,
    /// How many tasks it has.
    pub parallelism: u32,
    /// True if it reads from outside.
    pub source: bool,
    /// True if it is a transactional sink. Each of its tasks, finished or not, answers every
    /// `Committed` with a `SinkCommitted` of the same epoch, as soon as all output up to it is
    /// visible.
    pub sink: bool,
    /// The partitions that a source has at the start.
    pub partitions: Vec<String>,
    /// True if the source also reads partitions that appear later.
    pub discovers: bool,
    /// True for a source that decodes its input to a type of the job.
    pub is_typed: bool,
    /// True if it has an operator whose results can depend on event time.
    pub has_clock: bool,
    /// True if the job reads its late records.
    pub reads_late: bool,
    /// True for a source that ends, and that can be read again.
    pub is_bounded: bool,
    /// True for a source that reads files which it cannot read again, and which may never end.
    pub is_pipe: bool,
    /// True for a source whose event time matters only to joins as of a time, as their table.
    pub is_join_table: bool,
    /// True for a source with watermarks.
    pub has_watermarks: bool,
    /// Which tasks get the state of earlier ones if the parallelism has changed; none if the state
    /// belongs to keys, and goes where its key groups go.
    pub state: Option<StateScope>,
}

/// What the output of an app can be after failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Guarantee {
    /// The output of some run without failures.
    #[default]
    ExactlyOnce,
    /// Nothing is missing, but something may be repeated.
    AtLeastOnce,
    /// Nothing is repeated, but something may be missing. Output does not wait for its epoch.
    AtMostOnce,
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::common::dag::{Kind, Processor};
    use crate::protocol::message::TaskSnapshot;

    /// The thread of each task, processor by processor.
    fn threads(parallelism: &[u32], threads: u32) -> Vec<u32> {
        let processor = |parallelism: &u32| Processor {
            uid: String::new(),
            kind: Kind::Operator,
            operators: Vec::new(),
            parallelism: *parallelism,
            inputs: Vec::new(),
            outputs: Vec::new(),
        };
        let processors = parallelism.iter().map(processor).collect();
        let graph = Graph { processors, ..Graph::default() };
        let Placement::Fixed(placement) = Placement::on_threads(&graph, threads) else {
            panic!("threads do not come and go")
        };
        placement.into_iter().map(|(_, executor)| executor.0).collect()
    }

    #[test]
    fn single_tasks_take_the_threads_in_turn() {
        assert_eq!(threads(&[1, 1, 1], 2), vec![0, 1, 0]);
        assert_eq!(threads(&[1, 2, 1], 4), vec![0, 1, 2, 3]);
    }

    #[test]
    fn a_sink_says_itself_what_it_keeps_of_visible_output() {
        let key = |uid: &str| TaskKey { uid: uid.into(), index: 0, parallelism: 1 };
        let prepared = TaskSnapshot { pending: vec![1], ..TaskSnapshot::default() };
        let tasks = ["both", "inherits", "neither"].map(|uid| (key(uid), prepared.clone()));
        let mut record = EpochRecord { tasks: tasks.into(), ..EpochRecord::default() };
        let mut heirs = RestoreHooks::default();
        for uid in ["both", "inherits"] {
            let inherit = |_: &[u8], visible: bool| -> Result<Option<Vec<u8>>, String> {
                Ok(visible.then(|| vec![2]))
            };
            heirs.insert(uid.into(), Arc::new(inherit));
        }
        let forget = |_: &[u8]| -> Result<Vec<u8>, String> { Ok(vec![3]) };
        heirs.set_forget("both".into(), Arc::new(forget));
        heirs.forget_visible(&mut record);
        let left: Vec<u8> = record.tasks.values().flat_map(|task| task.pending.clone()).collect();
        assert_eq!(left, [3, 2, 1]);
    }

    #[test]
    fn all_partitions_of_a_source_are_reconciled_together() {
        let partition = |name: &str| Partition { name: name.into(), position: None, done: false };
        let task = |uid: &str, index, names: &[&str]| {
            let partitions = names.iter().map(|name| partition(name)).collect();
            let key = TaskKey { uid: uid.into(), index, parallelism: 2 };
            (key, TaskSnapshot { partitions, ..TaskSnapshot::default() })
        };
        let tasks = [task("a", 0, &["1", "2"]), task("a", 1, &["3"]), task("b", 0, &["4"])];
        let mut record = EpochRecord { tasks: tasks.into(), ..EpochRecord::default() };
        let mut heirs = RestoreHooks::default();
        let reconcile = |partitions: Vec<&mut Partition>| {
            let count = partitions.len() as u8;
            partitions.into_iter().for_each(|partition| partition.position = Some(vec![count]));
        };
        heirs.set_reconcile("a".into(), Arc::new(reconcile));
        heirs.reconcile_partitions(&mut record);
        let partitions = record.tasks.into_values().flat_map(|task| task.partitions);
        let positions: Vec<_> = partitions.map(|partition| partition.position).collect();
        assert_eq!(positions, [Some(vec![3]), Some(vec![3]), Some(vec![3]), None]);
    }

    #[test]
    fn tasks_of_one_index_share_a_thread() {
        assert_eq!(threads(&[2, 4, 2], 2), vec![0, 1, 0, 1, 0, 1, 0, 1]);
    }
}
