//! State that an executor has read before its tasks are deployed.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Program;
use super::wiring::task_parts;
use crate::api::sink::ObjectRef;
use crate::dataplane::flow::logic::Logic;
use crate::dataplane::flow::outputs::observer::preparing;
use crate::dataplane::flow::state::{LastObjects, SnapshotReader};
use crate::id::{AppTerm, Attempt, Epoch, TaskId};
use crate::protocol::message::TaskDeployment;

/// State that an executor has read before its tasks are deployed, for each task that it will
/// probably get.
///
/// A task uses it only if it continues from the same objects, and perhaps from later ones of the
/// same chain. These it reads itself. So a wrong guess costs time, but never changes a result.
pub struct PreparedState {
    program: Arc<Program>,
    key_groups: u32,
    tasks: BTreeMap<TaskId, PreparedTask>,
}

/// The state of a task.
pub(super) struct PreparedTask {
    /// Its operators, which have not started.
    pub(super) logic: Box<dyn Logic>,
    /// The objects that they have read, in this order.
    pub(super) objects: Vec<ObjectRef>,
    /// The digest of everything in the last object except its tables.
    pub(super) meta: u64,
    /// The contents of the last objects.
    pub(super) last: LastObjects,
}

impl PreparedState {
    /// No state yet. The executor has to run this very program.
    #[must_use]
    pub const fn new(program: Arc<Program>) -> Self {
        Self { program, key_groups: 0, tasks: BTreeMap::new() }
    }

    /// The app has this number of key groups.
    pub(crate) fn set_key_groups(&mut self, key_groups: u32) {
        if self.key_groups != key_groups {
            self.key_groups = key_groups;
            self.tasks.clear();
        }
    }

    /// The objects of a chain that the task's operators have not read. If they have read others,
    /// these are forgotten.
    pub(crate) fn missing_objects<'a>(
        &mut self,
        task: TaskId,
        chain: &'a [ObjectRef],
    ) -> &'a [ObjectRef] {
        let read = self.tasks.get(&task).map_or(0, |it| it.objects.len());
        let begins = |it: &PreparedTask| chain.starts_with(&it.objects);
        if self.tasks.get(&task).is_none_or(begins) {
            return &chain[read..];
        }
        self.discard_state(task);
        chain
    }

    /// Gives a task's operators the next object of their chain. False if they cannot continue with
    /// it: then the task has to read its state itself.
    pub(crate) fn read(&mut self, task: TaskId, object: ObjectRef, bytes: &[u8]) -> bool {
        if !object.is_intact(bytes) {
            return false;
        }
        let Ok(reader) = SnapshotReader::open(bytes) else { return false };
        if reader.sections().is_empty() {
            // An operator that writes its state itself is not created early: it may need something
            // that the version before still uses.
            return false;
        }
        let (program, key_groups) = (&self.program, self.key_groups);
        let prepared = self.tasks.entry(task).or_insert_with(|| {
            let logic = task_parts(program, task, AppTerm(0), Attempt(0), key_groups, 0).logic;
            PreparedTask { logic, objects: Vec::new(), meta: 0, last: LastObjects::default() }
        });
        let is_read = preparing(&mut *prepared.logic, |it| it.restore(&reader, Epoch(0))).is_ok();
        // The first object has the whole state, and is never merged.
        if !prepared.objects.is_empty() {
            prepared.last.push(&object.name, bytes.len(), || bytes.to_vec().into());
        }
        prepared.objects.push(object);
        prepared.meta = reader.meta_digest();
        // Otherwise its types or key groups have changed, and the next snapshot is a full one.
        is_read && prepared.logic.continues_chain()
    }

    /// Drops what a task's operators have read.
    pub(crate) fn discard_state(&mut self, task: TaskId) {
        self.tasks.remove(&task);
    }

    /// Bytes of memory in use.
    pub(crate) fn allocated(&self) -> usize {
        self.tasks.values().map(|it| it.logic.state_bytes() + it.last.bytes()).sum()
    }

    /// The operators of a task that is deployed, if its only chain begins with the objects that
    /// they have read.
    pub(super) fn take_operators(
        &mut self,
        program: &Arc<Program>,
        task: &TaskDeployment,
        key_groups: u32,
    ) -> Option<PreparedTask> {
        let prepared = self.tasks.remove(&task.task)?;
        let [chain] = &task.restore[..] else { return None };
        let fits = Arc::ptr_eq(program, &self.program)
            && key_groups == self.key_groups
            && chain.starts_with(&prepared.objects);
        fits.then_some(prepared)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use core::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::api::files::NoFiles;
    use crate::common::dag::Graph;
    use crate::dataplane::executor::Executor;
    use crate::dataplane::executor::endless::EndlessSource;
    use crate::dataplane::flow::chain::push::Guard;
    use crate::dataplane::flow::outputs::Outputs;
    use crate::dataplane::task::{QuarantinePolicy, TaskOptions, World};
    use crate::id::{ExecutorId, ProcessorId};
    use crate::protocol::message::{Deployment, Input, Message};
    use crate::request::Place;
    use crate::time::{Time, WallTime};

    /// Whether some task has its turn, and whether one had it when the operators were dropped.
    #[derive(Default)]
    struct Turns {
        has_one: AtomicBool,
        had_one: AtomicBool,
    }

    impl Guard for Arc<Turns> {
        fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
            call();
            Ok(())
        }

        fn turn_of(&mut self, task: Option<TaskId>) {
            self.has_one.store(task.is_some(), Ordering::Relaxed);
        }
    }

    /// Is dropped with the operators.
    struct Watched(Arc<Turns>);

    impl Drop for Watched {
        fn drop(&mut self) {
            self.0.had_one.store(self.0.has_one.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// Outside of a time slice, an executor that takes long to drop state seems to be lost.
    #[test]
    fn what_no_task_uses_is_dropped_within_a_turn() {
        let turns = Arc::new(Turns::default());
        let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
        let program = Arc::new(Program { graph: Graph::default(), factories: Vec::new(), options });
        let task = TaskId { processor: ProcessorId(0), index: 0 };
        let held = Watched(Arc::clone(&turns));
        let logic = Box::new(EndlessSource::new(Outputs::new(Vec::new()), held));
        let mut state = PreparedState::new(Arc::clone(&program));
        let last = LastObjects::default();
        state.tasks.insert(task, PreparedTask { logic, objects: Vec::new(), meta: 0, last });
        let mut executor: Executor = Executor::new(ExecutorId(0), program, 0);
        executor.prepare(Some(state));
        let deployment = Deployment {
            term: AppTerm(1),
            attempt: Attempt(1),
            epoch: Epoch(1),
            key_groups: 16,
            graph: None,
            placement: [(task, ExecutorId(1))].into(),
            addresses: BTreeMap::new(),
            tasks: Vec::new(),
        };
        let (mut files, mut guard) = (NoFiles, Arc::clone(&turns));
        let (now, wall) = (Time::ZERO, WallTime(0));
        let mut world = World { now, wall, files: &mut files, guard: &mut guard };
        let message = Message::Deploy(deployment);
        let input = Input::Message { from: Place::AppMaster, message };
        executor.handle(input, &mut world, &mut Vec::new());
        assert!(turns.had_one.load(Ordering::Relaxed));
    }
}
