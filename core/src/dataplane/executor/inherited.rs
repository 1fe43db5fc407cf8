//! An executor that resumes in another version of its app. Its program runs the processors that
//! this version has not replaced.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Executor, Program};
use crate::common::dag::part::has_same_streams;
use crate::common::dag::{Edge, Graph, Kind, Processor};
use crate::common::fault::Faults;
use crate::dataplane::flow::logic::{Factory, Logic, TaskInfo};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::task::Task;
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, TaskId};
use crate::protocol::message::{Message, PausedTask};
use crate::request::Place;

/// What an executor has from the version of the app that launched it.
pub(super) struct InheritedLayout {
    /// The job as its own program describes it.
    program: Arc<Program>,
    /// True until the first deployment of the present version. The tasks have their numbers in the
    /// version before until then, and do nothing.
    pauses: bool,
}

/// What `Message::Shape` says about the deployment that follows.
pub(super) struct DeploymentShape {
    pub(super) attempt: Attempt,
    pub(super) processors: Vec<(String, u32)>,
    pub(super) edges: Vec<Edge>,
}

impl<F: Faults> Executor<F> {
    /// From now on, the executor works for another version of the app. Its tasks wait until the app
    /// master of that version says which of them continue.
    pub(crate) fn leave_version(&mut self) {
        let program = match self.heritage.take() {
            Some(heritage) => heritage.program,
            None => Arc::clone(self.asked.as_ref().unwrap_or(&self.program)),
        };
        self.heritage = Some(InheritedLayout { program, pauses: true });
        (self.parallelism, self.shape) = (None, None);
        self.early.clear();
    }

    /// True while its tasks belong to the version before.
    pub(super) fn is_paused(&self) -> bool {
        self.heritage.as_ref().is_some_and(|heritage| heritage.pauses)
    }

    /// Tells a new app master what this executor can run, and what has paused here.
    pub(super) fn tell_heritage(&self, term: AppTerm, fx: &mut Vec<Effect>) {
        let Some(InheritedLayout { program, pauses }) = &self.heritage else { return };
        let paused = |task: &Task<F>, attempt: Attempt| {
            let TaskInfo { uid, task, parallelism, .. } = task.info();
            let (uid, index, parallelism) = (uid.clone(), task.index, *parallelism);
            PausedTask { uid, index, parallelism, attempt }
        };
        let tasks = self.tasks.iter().filter(|_| *pauses);
        let tasks = tasks.map(|there| paused(&there.task, there.attempt)).collect();
        let knows = program.graph.processors.iter().map(|it| it.uid.clone()).collect();
        let message = Message::Inherited { term, knows, tasks };
        fx.push(Effect::Send { to: Place::AppMaster, message });
    }

    /// Follows the shape that was announced for this attempt. In the first deployment of a version,
    /// the tasks that have paused get their numbers in it, and those that would read or write other
    /// streams are dropped. True if this is the first one.
    pub(super) fn take_shape(&mut self, attempt: Attempt) -> bool {
        let Some(shape) = self.shape.take_if(|shape| shape.attempt == attempt) else {
            return false;
        };
        let Some(heritage) = &mut self.heritage else { return false };
        let program = program_with_graph(&heritage.program, shape);
        let is_first = core::mem::replace(&mut heritage.pauses, false);
        if is_first {
            let before = &self.program.graph;
            self.tasks.retain_mut(|there| renumber(&mut there.task, before, &program.graph));
            self.placement.clear();
        }
        (self.program, self.asked) = (Arc::new(program), None);
        is_first
    }
}

/// Gives a task that has paused its number in another graph. False if it cannot continue there.
fn renumber<F: Faults>(task: &mut Task<F>, before: &Graph, now: &Graph) -> bool {
    let TaskInfo { uid, task: was, .. } = task.info();
    let Some(processor) = now.find(uid) else { return false };
    let (old, is) = (was.processor, TaskId { processor, index: was.index });
    let same = has_same_streams((before, old), (now, processor));
    if same {
        task.renumber(is);
    }
    same
}

/// A program with the processors and streams of another version. It can run those processors that
/// it has itself.
fn program_with_graph(own: &Program, shape: DeploymentShape) -> Program {
    let (mut processors, mut factories) = (Vec::new(), Vec::new());
    for (uid, parallelism) in shape.processors {
        let index = own.graph.find(&uid).map(|id| id.0 as usize);
        processors.push(match index {
            Some(index) => Processor { parallelism, ..own.graph.processors[index].clone() },
            None => Processor {
                uid,
                kind: Kind::Operator,
                operators: Vec::new(),
                parallelism,
                inputs: Vec::new(),
                outputs: Vec::new(),
            },
        });
        factories
            .push(index.map_or_else(unknown_factory, |index| Arc::clone(&own.factories[index])));
    }
    let graph = Graph { processors, edges: shape.edges, ..own.graph.clone() };
    Program { graph, factories, options: own.options }
}

fn unknown_factory() -> Factory {
    Arc::new(|task: &TaskInfo, _: Outputs| -> Box<dyn Logic> {
        unreachable!("`{}` runs in executors that know it", task.uid)
    })
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::vec;

    use super::*;
    use crate::api::files::NoFiles;
    use crate::dataplane::executor::Activity;
    use crate::dataplane::executor::endless::EndlessSource;
    use crate::dataplane::flow::chain::push::Unguarded;
    use crate::dataplane::task::{QuarantinePolicy, TaskOptions, World};
    use crate::id::{Epoch, ExecutorId, ProcessorId};
    use crate::protocol::message::{Deployment, Input, TaskDeployment};
    use crate::time::{Time, WallTime};

    /// A program with processors of these names, each with one task.
    fn program(names: &[&str], factory: &Factory) -> Program {
        let processor = |uid: &&str| Processor {
            uid: (*uid).into(),
            kind: Kind::Operator,
            operators: vec![(*uid).into()],
            parallelism: 1,
            inputs: Vec::new(),
            outputs: Vec::new(),
        };
        let processors = names.iter().map(processor).collect();
        Program {
            graph: Graph { processors, ..Graph::default() },
            factories: names.iter().map(|_| Arc::clone(factory)).collect(),
            options: TaskOptions { align: true, quarantine: QuarantinePolicy::Keep },
        }
    }

    #[test]
    fn a_program_runs_what_it_knows_under_other_numbers() {
        let own = program(&["read", "count"], &unknown_factory());
        let (attempt, edges) = (Attempt(1), Vec::new());
        let processors = vec![("rank".into(), 2), ("count".into(), 3)];
        let program = program_with_graph(&own, DeploymentShape { attempt, processors, edges });
        let known = |it: &Processor| (it.parallelism, it.operators.len());
        let known: Vec<_> = program.graph.processors.iter().map(known).collect();
        assert_eq!((known, program.factories.len()), (vec![(2, 0), (3, 1)], 2));
    }

    const TERM: AppTerm = AppTerm(1);

    /// An executor whose program only reads.
    fn reader() -> Executor {
        let factory: Factory = Arc::new(|_: &TaskInfo, outputs| -> Box<dyn Logic> {
            Box::new(EndlessSource::new(outputs, ()))
        });
        Executor::new(ExecutorId(0), Arc::new(program(&["read"], &factory)), 0)
    }

    fn with<R>(act: impl FnOnce(&mut World<'_>, &mut Vec<Effect>) -> R) -> R {
        let (mut files, mut guard) = (NoFiles, Unguarded);
        let (now, wall) = (Time::ZERO, WallTime(0));
        act(&mut World { now, wall, files: &mut files, guard: &mut guard }, &mut Vec::new())
    }

    fn say(executor: &mut Executor, message: Message) {
        let input = Input::Message { from: Place::AppMaster, message };
        with(|world, fx| executor.handle(input, world, fx));
    }

    /// Gives the processor this many tasks, all of them here.
    fn deploy(executor: &mut Executor, attempt: Attempt, tasks: u32) {
        let (term, edges) = (TERM, Vec::new());
        let processors = vec![("read".into(), tasks)];
        say(executor, Message::Shape { term, attempt, processors, edges });
        let new = |index| TaskDeployment {
            task: TaskId { processor: ProcessorId(0), index },
            in_any_order: false,
            may_write_again: false,
            is_on_probation: false,
            finished: false,
            partitions: Vec::new(),
            restore: Vec::new(),
            pending: Vec::new(),
            records: 0,
            quarantined: 0,
        };
        let tasks: Vec<TaskDeployment> = (0..tasks).map(new).collect();
        let deployment = Deployment {
            term,
            attempt,
            epoch: Epoch(0),
            key_groups: 16,
            graph: None,
            placement: tasks.iter().map(|it| (it.task, ExecutorId(0))).collect(),
            addresses: BTreeMap::new(),
            tasks,
        };
        say(executor, Message::Deploy(deployment));
    }

    #[test]
    fn tasks_wait_until_the_next_version_says_which_of_them_go_on() {
        let mut executor = reader();
        deploy(&mut executor, Attempt(1), 1);
        let turn = |executor: &mut Executor| with(|world, fx| executor.run(world, fx));
        turn(&mut executor);
        say(&mut executor, Message::Run { term: TERM, attempt: Attempt(1) });
        assert_eq!(turn(&mut executor), Activity::Busy);
        // The version before may have lost it, and so may not have stopped its tasks.
        executor.leave_version();
        assert_eq!(turn(&mut executor), Activity::Idle(None));
        deploy(&mut executor, Attempt(2), 1);
        turn(&mut executor);
        say(&mut executor, Message::Run { term: TERM, attempt: Attempt(2) });
        assert_eq!(turn(&mut executor), Activity::Busy);
    }

    #[test]
    fn no_task_stays_that_the_next_shape_does_not_have() {
        let mut executor = reader();
        executor.leave_version();
        deploy(&mut executor, Attempt(1), 3);
        assert_eq!(executor.task_count(), 3);
        deploy(&mut executor, Attempt(2), 2);
        assert_eq!(executor.task_count(), 2);
    }
}
